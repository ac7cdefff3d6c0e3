//! The ledger beside a look at every partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Acquire, Release};

use korum_protocol::id::Epoch;
use korum_protocol::map::DatabaseOrder;
use proptest::prelude::*;

use super::*;
use crate::replication::primary::Primary;
use crate::store::database::stored;
use crate::store::{Databases, Garbage, Role, ValueRef, reserved};

const PARTITIONS: PartitionId = 70;

fn primaries() -> Store {
    let store = Store::new(PARTITIONS.into(), 7, 0);
    store.for_each(|_, partition| partition.role = Role::Primary(Primary::new(Epoch(1))));
    store
}

fn put(partition: &mut Partition, database: u8, number: usize, deadline_ms: Option<u64>) {
    let name = number.to_string();
    let key = stored(database, name.as_bytes());
    let place = partition.keyspace.place(&key);
    partition.keyspace.put(place, ValueRef::string(b"value"), deadline_ms, &mut Garbage::default());
}

fn multiples(of: usize) -> FixedBitSet {
    (0..PARTITIONS.into()).step_by(of).collect()
}

/// By a look at each partition.
fn count_by_hand(store: &Store, wanted: &FixedBitSet) -> Counted {
    let (mut partitions, mut sums) = (FixedBitSet::with_capacity(store.len()), BTreeMap::<_, Count>::new());
    store.for_each(|id, partition| {
        if wanted.contains(id.into()) && partition.as_primary().is_some() {
            partitions.insert(id.into());
            for database in 0..3 {
                let keyspace = &partition.keyspace;
                *sums.entry(database).or_default() += keyspace.count(keyspace.databases.room(database));
            }
        }
    });
    Counted { partitions, databases: sums.into_iter().filter(|(_, count)| count.keys > 0).collect() }
}

#[derive(Clone, Debug)]
enum Step {
    Put(u8, usize, Option<u64>),
    Clear,
    Swap,
    Serve(bool),
    /// Those whose number is a multiple of this are wanted.
    Count(usize),
    Measure,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (prop_oneof![0..3u8, Just(reserved::ROOM)], 0..4usize, prop::option::of(1..1000u64)).prop_map(|(a, b, c)| Step::Put(a, b, c)),
        1 => Just(Step::Clear),
        1 => Just(Step::Swap),
        1 => any::<bool>().prop_map(Step::Serve),
        2 => (1..4usize).prop_map(Step::Count),
        1 => Just(Step::Measure),
    ]
}

proptest! {
    /// The twin is looked at: a look at the store itself would mark all of it.
    #[test]
    fn it_tells_what_a_look_at_each_partition_would(steps in prop::collection::vec((60..PARTITIONS, step()), 0..60)) {
        let (store, twin) = (primaries(), primaries());
        for (id, step) in steps {
            let both = |change: &dyn Fn(&mut Partition)| [&store, &twin].map(|it| change(&mut it.lock(id)));
            match step {
                Step::Put(database, number, deadline_ms) => _ = both(&|it| put(it, database, number, deadline_ms)),
                Step::Clear => _ = both(&|it| drop(it.keyspace.clear())),
                Step::Swap => {
                    let order = DatabaseOrder::default().swapped(0, 2);
                    both(&|it| it.keyspace.databases = Databases::new(16, order.clone()));
                }
                Step::Serve(true) => _ = both(&|it| it.role = Role::Primary(Primary::new(Epoch(2)))),
                Step::Serve(false) => _ = both(&|it| it.role = Role::Absent),
                Step::Count(each) => {
                    prop_assert_eq!(store.count_keys(&multiples(each)), count_by_hand(&twin, &multiples(each)));
                }
                Step::Measure => {
                    let seen = Vec::from_iter((0..PARTITIONS).map(|id| (id, twin.lock(id).measures())));
                    let sum = |part: fn(&Measures) -> usize| seen.iter().map(|(_, it)| part(it)).sum::<usize>();
                    let total = store.total();
                    prop_assert_eq!((total.keys, total.data_bytes), (sum(|it| it.keys), sum(|it| it.data_bytes)));
                    prop_assert_eq!(store.measures(), seen);
                }
            }
        }
    }
}

#[test]
fn each_figure_of_a_sum_follows_its_part() {
    let of = |n| Measures { keys: n, data_bytes: 2 * n, backlog_bytes: 3 * n, served: 4 * n, sequence: 0 };
    let mut sum = of(10);
    sum.exchange(of(7), of(2));
    assert_eq!(sum, of(5));
}

#[test]
fn a_partition_that_nobody_has_locked_is_as_it_was_made() {
    let store = Store::new(1, 7, 1 << 20);
    assert_eq!(store.total(), store.lock(0).measures());
}

#[test]
fn only_what_was_locked_since_is_looked_at_again() {
    let store = primaries();
    let stale = || Vec::from_iter((0..PARTITIONS).filter(|&id| store.ledger.stale.has(id)));
    assert_eq!((store.total().keys, stale()), (0, vec![]));
    put(&mut store.lock(3), 0, 0, None);
    put(&mut store.try_lock(65).unwrap(), 0, 0, None);
    assert_eq!(stale(), [3, 65]);
    assert_eq!((store.total().keys, stale()), (2, vec![]));
}

#[tokio::test]
async fn a_partition_that_is_held_for_long_is_left_and_counted_when_it_is_free() {
    let store = primaries();
    put(&mut store.lock(5), 0, 0, None);
    let count = || {
        let counted = store.count_keys(&multiples(1));
        (Vec::from_iter(counted.partitions.zeroes()), counted.databases.first().map(|(_, count)| count.keys))
    };
    store.hold_for_long(store.occupy(5).await, |held| {
        assert_eq!((count(), store.total().keys), ((vec![5], None), 1));
        put(held, 0, 1, None);
    });
    assert_eq!(count(), (vec![], Some(2)));
}

#[tokio::test]
async fn who_has_heard_of_a_key_counts_it_once_while_others_write_count_and_stand_in_line() {
    const KEYS: usize = 20_000;
    let (store, written) = (primaries(), AtomicUsize::new(0));
    let _turn = store.occupy(0).await;
    let count = || {
        let (heard, counted) = (written.load(Acquire), store.total().keys);
        assert!((heard..=written.load(Acquire)).contains(&counted), "{counted} after {heard}");
    };
    std::thread::scope(|scope| {
        let writer = Arc::new(scope.spawn(|| {
            for number in 0..KEYS {
                let mut partition = store.lock(number as PartitionId % 3);
                put(&mut partition, 0, number, None);
                // Under the lock, as a client that waits is answered.
                written.store(number + 1, Release);
            }
        }));
        for writer in [Arc::clone(&writer), writer] {
            scope.spawn(move || {
                while !writer.is_finished() {
                    count();
                }
            });
        }
    });
    assert_eq!(store.total().keys, KEYS);
}
