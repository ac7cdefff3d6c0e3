//! Everything that is counted is seen once, however often the mover gets tired, and stays what it was.

use korum_protocol::id::Epoch;

use super::*;
use crate::replication::history::History;
use crate::store::edits::Edit;
use crate::store::evict::Heat;
use crate::store::{Garbage, Keyspace, Kind, ValueRef};

/// Counts and moves with so many looks at a time; the bytes that were seen.
fn seen(whole: &mut impl Scattered, looks: usize) -> usize {
    let mut mover = Mover::default();
    let [counted, moved] = [(); 2].map(|()| {
        while !mover.visit(Some(&mut *whole)) {
            mover.refresh(looks);
        }
        mover.begin_moving();
        mover.pages().sum()
    });
    assert_eq!(counted, moved);
    counted
}

fn assert_seen(whole: &mut impl Scattered, counted: usize) {
    let all = seen(whole, usize::MAX);
    assert!(counted <= all && all <= counted + counted / 8 + 64, "{all} of {counted} bytes");
    assert_eq!([1, 7].map(|looks| seen(whole, looks)), [all; 2]);
}

#[test]
fn of_a_partition() {
    for (key_bytes, value_bytes) in [(8, 8), (8, 300), (8, 600), (600, 8)] {
        let mut partition = Partition::new(Keyspace::new(7), History::new(32));
        let Partition { keyspace, history, .. } = &mut partition;
        history.keep(true);
        history.begin(Epoch(1));
        for number in 0..40 {
            let key = vec![number; key_bytes];
            let place = keyspace.place(&key);
            keyspace.put(place, ValueRef::string(&vec![b'v'; value_bytes]), None, &mut Garbage::default());
            keyspace.ghost.note(place.position, Heat::default(), 40);
            history.step(Some(place.position));
        }
        let held =
            |partition: &Partition| partition.keyspace.memory_bytes() + partition.history.memory_bytes();
        let (counted, backlog) = (held(&partition), partition.history.backlog().collect::<Vec<_>>());
        assert_seen(&mut partition, counted);
        partition.keyspace.check();
        assert!(held(&partition) == counted && partition.history.backlog().eq(backlog));
    }
}

#[test]
fn of_each_kind_of_collection_and_of_its_copy() {
    for (kind, items) in Kind::ALL.into_iter().flat_map(|kind| [(kind, 3), (kind, 100)]) {
        let [mut value, same] = [(); 2].map(|()| {
            let mut value = kind.empty();
            // Items, deadlines of fields; entries, a group, consumers, deliveries.
            for (item, what) in (1..items).flat_map(|item| [11, 68, 101, 118, 43].map(|what| (item, what))) {
                Edit { kind, what, item, number: 2 * u64::from(item) }
                    .with(|change| change.apply(&mut value));
            }
            value
        });
        let mut copy = value.clone();
        Mover::separate(&mut copy);
        let counted = copy.heap_bytes();
        assert_seen(&mut copy, counted);
        assert_seen(&mut value, same.heap_bytes());
        assert_eq!(copy, same);
        assert_eq!((value.heap_bytes(), &value), (same.heap_bytes(), &same));
    }
}
