//! Segments as logs: overwriting, compaction, splits and merges, what is due, and what it all takes.

use std::collections::BTreeMap;

use proptest::prelude::*;
use rand::SeedableRng;

use super::{Content, SEED, content, key, put};
use crate::env::random::Random;
use crate::replication::effect::Effects;
use crate::store::database::stored;
use crate::store::evict::{Hand, Policy, Wish};
use crate::store::{Change, Collection, Garbage, HashChange, Keyspace, Value, ValueRef};

/// What may happen; numbers name keys, and lengths are those of values.
#[derive(Clone, Debug)]
enum Step {
    Put(u32, usize, Option<u64>),
    PutMany(u32, usize, Option<u64>),
    Deadline(u32, Option<u64>),
    Append(u32, usize),
    Field(u32, u8, Option<u64>),
    Remove(u32),
    RemoveMany(u32),
    Evict(u64, &'static str, f64),
    Sweep(u64),
    ClearRoom,
}

fn step() -> impl Strategy<Value = Step> {
    let number = || 0..2500u32;
    let len = || prop_oneof![4 => 0..100usize, 1 => 0..700usize];
    let deadline = || proptest::option::of(0..1000u64);
    let policy =
        || prop::sample::select(vec!["allkeys-lru", "volatile-lfu", "allkeys-random", "volatile-ttl"]);
    prop_oneof![
        8 => (number(), len(), deadline()).prop_map(|(n, l, d)| Step::Put(n, l, d)),
        4 => (number(), len(), deadline()).prop_map(|(n, l, d)| Step::PutMany(n, l, d)),
        4 => (number(), deadline()).prop_map(|(n, d)| Step::Deadline(n, d)),
        3 => (number(), 0..30usize).prop_map(|(n, l)| Step::Append(n, l)),
        3 => (number(), any::<u8>(), deadline()).prop_map(|(n, f, d)| Step::Field(n, f, d)),
        4 => number().prop_map(Step::Remove),
        2 => number().prop_map(Step::RemoveMany),
        2 => (any::<u64>(), policy(), 0.0..1.0).prop_map(|(at, policy, share)| Step::Evict(at, policy, share)),
        3 => (0..200u64).prop_map(Step::Sweep),
        1 => Just(Step::ClearRoom),
    ]
}

fn name(number: u32) -> Vec<u8> {
    stored(if number.is_multiple_of(7) { 3 } else { 0 }, &key(number)).into_owned()
}

/// As a `Keyspace`, but simple.
type Model = BTreeMap<Vec<u8>, (Value, Option<u64>)>;

fn first_due((value, deadline): &(Value, Option<u64>)) -> Option<u64> {
    let field = if let Value::Hash(hash) = value { hash.view().next_deadline() } else { None };
    field.into_iter().chain(*deadline).min()
}

fn is_over((value, deadline): &(Value, Option<u64>), now_ms: u64) -> bool {
    deadline.is_some_and(|deadline| deadline < now_ms)
        || matches!(value, Value::Hash(hash) if hash.view().is_over(now_ms))
}

fn set(keyspace: &mut Keyspace, model: &mut Model, number: u32, len: usize, deadline: Option<u64>) {
    let bytes = vec![b'a' + (number % 20) as u8; len];
    let value = ValueRef::string(&bytes);
    keyspace.put(keyspace.place(&name(number)), value, deadline, &mut Garbage::default());
    model.insert(name(number), (value.to_value(), deadline));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn segments_do_what_a_map_does(steps in proptest::collection::vec(step(), 1..60)) {
        let mut keyspace = Keyspace::new(SEED);
        let mut model = Model::new();
        let mut now_ms = 1;
        for step in steps {
            let garbage = &mut Garbage::default();
            match step {
                Step::Put(number, len, deadline) => {
                    set(&mut keyspace, &mut model, number, len, deadline.map(|ms| now_ms + ms));
                }
                Step::PutMany(count, len, deadline) => (0..count).for_each(|number| {
                    let deadline = deadline.map(|ms| now_ms + ms + u64::from(number % 50));
                    set(&mut keyspace, &mut model, number, len + number as usize % 3, deadline);
                }),
                Step::Deadline(number, deadline) => {
                    let (name, deadline) = (name(number), deadline.map(|ms| now_ms + ms));
                    let is_there = keyspace.set_deadline(keyspace.place(&name), deadline);
                    prop_assert_eq!(is_there, model.contains_key(&name));
                    model.entry(name).and_modify(|entry| entry.1 = deadline);
                }
                Step::Append(number, len) => {
                    let name = name(number);
                    if let Some((Value::String(string), _)) = model.get_mut(&name) {
                        string.raw_mut().extend(vec![b'z'; len]);
                        keyspace.append(keyspace.place(&name), &vec![b'z'; len]);
                    }
                }
                Step::Field(number, field, deadline_ms) => {
                    let (name, field) = (format!("hash:{}", number % 50).into_bytes(), &[field % 8][..]);
                    let deadline_ms = deadline_ms.map(|ms| now_ms + ms);
                    let empty = || (super::super::Kind::Hash.empty(), None);
                    let entry = model.entry(name.clone()).or_insert_with(empty);
                    for change in [HashChange::Set { field, value: b"v".into() }, HashChange::Deadline { field, deadline_ms }] {
                        let change = Change::Hash(change);
                        change.apply(&mut entry.0);
                        keyspace.change_collection(keyspace.place(&name), &change, garbage);
                    }
                }
                Step::Remove(number) => {
                    let is_there = keyspace.remove(keyspace.place(&name(number)), garbage);
                    prop_assert_eq!(is_there, model.remove(&name(number)).is_some());
                }
                Step::RemoveMany(count) => (0..count).for_each(|number| {
                    keyspace.remove(keyspace.place(&name(number)), garbage);
                    model.remove(&name(number));
                }),
                Step::Evict(seed, policy, share) => {
                    let policy = Policy::named(policy).expect("it makes room");
                    let mut effects = Effects::new(true);
                    let wish = Wish { policy, share, bytes_max: usize::MAX, now_ms };
                    let mut hand = Hand::new(Random::seed_from_u64(seed));
                    let visits = (0..=seed % 4).map(|_| hand.visit(&mut keyspace, &wish, &mut effects).evicted);
                    let evicted: usize = visits.sum();
                    let before = model.len();
                    model.retain(|name, entry| {
                        let is_there = keyspace.contains(name);
                        assert!(is_there || !policy.is_volatile || entry.1.is_some());
                        is_there
                    });
                    prop_assert_eq!((before - model.len(), effects.count()), (evicted, evicted));
                }
                Step::Sweep(later) => {
                    now_ms += later;
                    let mut effects = Effects::new(true);
                    while !keyspace.sweep(now_ms, 7, &mut effects).is_done {
                        keyspace.check();
                    }
                    model.retain(|_, entry| !is_over(entry, now_ms));
                    for (value, _) in model.values_mut() {
                        if let Value::Hash(hash) = value {
                            for field in hash.view().due(now_ms, usize::MAX) {
                                hash.apply(&HashChange::Delete { field: &field.item() });
                            }
                        }
                    }
                    prop_assert!(keyspace.next_deadline().is_none_or(|deadline| deadline >= now_ms));
                }
                Step::ClearRoom => {
                    keyspace.clear_room(3, garbage);
                    model.retain(|name, _| super::split(name).0 != 3);
                }
            }
            keyspace.check();
            prop_assert_eq!(keyspace.len(), model.len());
            // Never too late.
            let due = model.values().filter_map(first_due).min();
            prop_assert!(due.is_none_or(|due| keyspace.next_deadline().is_some_and(|bound| bound <= due)));
        }
        prop_assert_eq!(content(&keyspace), Content::from_iter(model));
    }
}

#[test]
fn a_small_key_costs_little_beside_itself() {
    const KEYS: usize = 300_000;
    for (value_len, deadline_ms, most) in [(8, None, 24), (64, None, 24), (8, Some(1), 32), (64, Some(1), 32)]
    {
        let mut partitions: Vec<Keyspace> = (0..64).map(|_| Keyspace::new(SEED)).collect();
        let value = vec![b'v'; value_len];
        for number in 0..KEYS {
            let keyspace = &mut partitions[number % 64];
            let key = format!("key:{number:012}");
            let deadline_ms = deadline_ms.map(|ms: u64| ms + number as u64);
            let place = keyspace.place(key.as_bytes());
            keyspace.put(place, ValueRef::string(&value), deadline_ms, &mut Garbage::default());
        }
        let bytes: usize =
            partitions.iter().map(|keyspace| keyspace.memory_bytes() + size_of::<Keyspace>()).sum();
        let beside = bytes as f64 / KEYS as f64 - (16 + value_len) as f64;
        assert!(beside < f64::from(most), "{beside} bytes beside a value of {value_len}, {deadline_ms:?}");
    }
}

#[test]
fn overwriting_with_other_lengths_does_not_grow_a_segment() {
    let mut keyspace = Keyspace::new(SEED);
    let mut most = 0;
    for round in 0..200_u32 {
        for number in 0..100 {
            let bytes = vec![b'x'; 30 + (round * 7 + number) as usize % 60];
            keyspace.put(
                keyspace.place(&key(number)),
                ValueRef::string(&bytes),
                None,
                &mut Garbage::default(),
            );
        }
        keyspace.check();
        most = most.max(keyspace.memory_bytes());
    }
    assert!(most < 100 * 90 * 3 / 2, "{most}");
}

#[test]
fn what_ends_is_swept_in_pieces_that_go_on_where_they_stopped() {
    let mut keyspace = Keyspace::new(SEED);
    for number in 0..20_000 {
        put(&mut keyspace, &key(number), 1, Some(if number % 100 == 0 { 10 } else { 1000 }));
    }
    let mut effects = Effects::new(true);
    assert!(keyspace.sweep(10, 64, &mut effects).is_done, "a key lives through its last millisecond");
    let (mut removed, mut pieces, mut looked) = (0, 0, 0);
    loop {
        let swept = keyspace.sweep(11, 64, &mut effects);
        assert!(swept.removed <= 64 && swept.looked < 4096 + 1000);
        (removed, looked, pieces) = (removed + swept.removed, looked + swept.looked, pieces + 1);
        keyspace.check();
        if swept.is_done {
            break;
        }
    }
    assert_eq!((removed, keyspace.next_deadline()), (200, Some(1000)));
    assert!((4..12).contains(&pieces) && looked < 2 * 20_000, "{pieces} pieces, {looked} looks");
    // A later deadline is known only when the bound has passed.
    assert!(keyspace.set_deadline(keyspace.place(&key(1)), Some(20)));
    assert_eq!(keyspace.next_deadline(), Some(20));
    assert!(keyspace.set_deadline(keyspace.place(&key(1)), None));
    assert_eq!(keyspace.sweep(30, 64, &mut effects).removed, 0);
}

#[test]
fn keys_that_end_one_at_a_time_are_found_without_a_walk_for_each() {
    const KEYS: u32 = 10_000;
    let looks_for_each = |deadline: fn(u32) -> Option<u64>, ttl_ms: u64| {
        let mut keyspace = Keyspace::new(SEED);
        (0..KEYS).for_each(|number| put(&mut keyspace, &key(number), 1, deadline(number)));
        let (mut removed, mut looked) = (0, 0);
        for now in 1..=KEYS {
            put(&mut keyspace, &key(KEYS + now), 1, Some(u64::from(now) + ttl_ms));
            let swept = keyspace.sweep(now.into(), 64, &mut Effects::new(true));
            (removed, looked) = (removed + swept.removed, looked + swept.looked);
        }
        keyspace.check();
        assert!(keyspace.next_deadline() >= Some(KEYS.into()), "all that is due has gone");
        looked / removed
    };
    // A walk would be some hundred looks; each sweep takes one at every segment.
    let (alike, among_lasting) =
        (looks_for_each(|number| Some(number.into()), KEYS.into()), looks_for_each(|_| None, 50));
    assert!(alike.max(among_lasting) < 80, "{alike}, {among_lasting}");
}
