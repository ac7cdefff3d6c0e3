//! What is saved comes back equal, or not at all.

use std::collections::BTreeMap;

use bytes::BytesMut;
use korum_protocol::id::{Epoch, Position};
use korum_protocol::map::PartitionId;
use korum_protocol::records::{RecordReader, RecordWriter};
use proptest::prelude::*;

use super::copies::{check, write};
use super::*;
use crate::replication::effect::Effect;
use crate::store::edits::Edit;
use crate::store::evict::Policy;
use crate::store::reserved::FUNCTIONS;
use crate::store::{Garbage, HashPosition, Kind, StringRef, ValueRef};

const PARTITIONS: u32 = 3;
const BACKLOG_BYTES: usize = 3 * 8 * 4;
const NODE: NodeId = NodeId(7);

fn author(run: u64) -> Author {
    Author { node: NODE, run: Incarnation(run), epoch: Epoch(9), seed: 5, partitions: PARTITIONS }
}

/// A store with some strings and a collection of each kind; the last partition is not complete.
fn filled(edits: &[(u8, u8, u8)], deadline_ms: Option<u64>) -> Store {
    let store = Store::new(PARTITIONS, 5, BACKLOG_BYTES);
    for id in 0..PARTITIONS as PartitionId {
        let mut guard = store.lock(id);
        let (mut garbage, partition) = (Garbage::default(), &mut *guard);
        if id + 1 < PARTITIONS as PartitionId {
            partition.history.resume(&[Position { era: Epoch(4), sequence: 2 }], &[]);
            partition.history.keep(true);
        }
        for (number, &(kind, what, item)) in edits.iter().enumerate() {
            let name = format!("{id}:{}", item % 5);
            let value = ValueRef::String(StringRef::Bytes(name.as_bytes()));
            let place = partition.keyspace.place(name.as_bytes());
            partition.keyspace.put(place, value, deadline_ms, &mut garbage);
            partition.history.step(Some(place.position));
            let kind = Kind::ALL[usize::from(kind) % Kind::ALL.len()];
            let key = format!("{id}:{kind:?}");
            let place = partition.keyspace.place(key.as_bytes());
            Edit { kind, what, item, number: number as u64 }.with(|change| {
                partition.keyspace.change_collection(place, change, &mut garbage);
            });
            partition.history.step(Some(place.position));
        }
    }
    store
}

fn file(store: &Store, chunk_bytes: usize, run: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(store, &author(run), chunk_bytes, &mut bytes, || false).expect("memory takes all");
    bytes
}

fn records_of(file: &[u8]) -> Vec<(u8, Vec<u8>)> {
    let mut reader = RecordReader::begin(file).unwrap();
    std::iter::from_fn(|| reader.read().unwrap()).collect()
}

/// All that a partition has, as bytes: states of its keys, path, backlog.
fn all_of(store: &Store, id: PartitionId) -> (Vec<u8>, Vec<Position>, Vec<HashPosition>) {
    let partition = store.lock(id);
    let mut states = BytesMut::new();
    for entry in partition.keyspace.scan(HashPosition::START, usize::MAX).entries {
        let (key, value, deadline_ms) = (entry.key(), entry.value(), entry.deadline_ms());
        Effect::Set { key, value, deadline_ms }.encode(&mut states);
    }
    (states.to_vec(), partition.history.path().to_vec(), partition.history.backlog().collect())
}

/// State and deadline of each key.
fn keys_of(store: &Store, id: PartitionId) -> BTreeMap<Vec<u8>, (BytesMut, Option<u64>)> {
    let (partition, mut keys) = (store.lock(id), BTreeMap::new());
    for entry in partition.keyspace.scan(HashPosition::START, usize::MAX).entries {
        let (key, value, deadline_ms, mut state) =
            (entry.key(), entry.value(), entry.deadline_ms(), BytesMut::new());
        Effect::Set { key, value, deadline_ms }.encode(&mut state);
        keys.insert(key.to_vec(), (state, deadline_ms));
    }
    keys
}

proptest! {
    #[test]
    fn copies_read_back_with_path_and_backlog_and_no_damaged_byte_passes(
        edits in proptest::collection::vec(any::<(u8, u8, u8)>(), 0..120),
        deadline_ms in proptest::option::of(0..1u64 << 40),
        chunk_bytes in prop_oneof![Just(1), Just(200), Just(1 << 16)],
        at: prop::sample::Index,
    ) {
        let store = filled(&edits, deadline_ms);
        let mut bytes = file(&store, chunk_bytes, 1);
        let reading = Reading::begin(&bytes[..]).unwrap();
        prop_assert_eq!(reading.author(), &author(1));
        let copy = Store::new(PARTITIONS, 5, BACKLOG_BYTES);
        let volume = reading.load(&copy, 0, None).unwrap();
        prop_assert_eq!(volume.partitions, 2 + usize::from(!edits.is_empty()));
        // Also the one of which is not known how far it has come.
        prop_assert!(copy.lock(2).history.position().is_none());
        for id in 0..3 {
            prop_assert_eq!(all_of(&copy, id), all_of(&store, id));
        }
        prop_assert!(check(&bytes[..at.index(bytes.len())]).is_err());
        let at = at.index(bytes.len());
        bytes[at] ^= 4;
        prop_assert!(check(&bytes).is_err());
    }

    #[test]
    fn copies_keep_to_their_quota_and_one_that_has_lost_a_key_has_no_position(
        edits in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..120),
        deadline_ms in proptest::option::of(0..1u64 << 40),
        chunk_bytes in prop_oneof![Just(1), Just(200), Just(1 << 16)],
        policy in proptest::sample::select(&["allkeys-lru", "volatile-lru", "volatile-ttl"][..]),
        (tenths, now_ms) in (0..30u64, 0..1u64 << 40),
    ) {
        let (store, policy) = (filled(&edits, deadline_ms), Policy::named(policy).unwrap());
        {
            let keyspace = &mut store.lock(1).keyspace;
            let value = ValueRef::String(StringRef::Bytes(b"code"));
            keyspace.put(keyspace.place(FUNCTIONS), value, None, &mut Garbage::default());
        }
        let (bytes, copy) = (store.counted_bytes() * tenths / 10, Store::new(PARTITIONS, 5, BACKLOG_BYTES));
        let file = file(&store, chunk_bytes, 1);
        let quota = Quota { whole_bytes: bytes, thinned_bytes: bytes / 2, policy };
        let volume = Reading::begin(&file[..]).unwrap().load(&copy, now_ms, Some(quota)).unwrap();
        let (mut lost, mut could_go) = (0, 0);
        for id in 0..3 {
            let (before, kept) = (keys_of(&store, id), keys_of(&copy, id));
            prop_assert!(kept.iter().all(|(key, state)| before.get(key) == Some(state)));
            let may_go = |key: &Vec<u8>| key != FUNCTIONS && (!policy.is_volatile || before[key].1.is_some());
            prop_assert!(before.keys().all(|key| kept.contains_key(key) || may_go(key)));
            if kept == before {
                prop_assert_eq!(all_of(&copy, id), all_of(&store, id));
            } else {
                prop_assert!(copy.lock(id).history.position().is_none());
            }
            lost += before.len() - kept.len();
            could_go += kept.keys().filter(|key| may_go(key)).count();
        }
        prop_assert_eq!(volume.left_out, lost);
        prop_assert!(copy.counted_bytes() <= bytes + BACKLOG_BYTES as u64 || could_go == 0);
        prop_assert!(lost == 0 || tenths < 20);
    }

    #[test]
    fn any_records_are_copies_or_an_error(
        records in proptest::collection::vec((2..5u8, proptest::collection::vec(any::<u8>(), 0..60)), 0..4),
        cut: prop::sample::Index,
    ) {
        // Their checksums are right, so the records themselves are looked at: made up, and cut off ones.
        let store = filled(&[(0, 200, 3), (1, 7, 8)], None);
        let mut source = records_of(&file(&store, 200, 1));
        let last = source.len() - 1;
        let (kind, body) = &source[1 + cut.index(last)];
        let part = (*kind, body[..cut.index(body.len() + 1)].to_vec());
        source.truncate(1 + cut.index(last));
        source.push(part);
        source.extend(records);
        let mut writer = RecordWriter::begin(Vec::new()).unwrap();
        for (kind, body) in &source {
            writer.write(*kind, &[body]).unwrap();
        }
        let _ = check(&writer.end().unwrap());
    }
}

/// Leaves a file as run 5, and lets a later run find it. It is there until that run forgets it, if it is of any use.
fn found(change: impl FnOnce(&mut Vec<u8>), node: NodeId, run: u64) -> Option<Recalled> {
    let dir = tempfile::tempdir().unwrap();
    let mut bytes = file(&filled(&[(0, 200, 3)], None), 200, 5);
    change(&mut bytes);
    fs::write(dir.path().join(FILE), &bytes).unwrap();
    fs::write(dir.path().join(UNFINISHED), b"half").unwrap();
    let recalled = recall(dir.path(), node, Incarnation(run), Terms::default).expect("it can be opened");
    let files = || fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(files(), usize::from(recalled.is_some()));
    forget(dir.path()).unwrap();
    forget(dir.path()).unwrap();
    assert_eq!(files(), 0);
    recalled
}

#[test]
fn keys_that_have_expired_go_first_and_by_their_deadlines_those_that_are_next() {
    const NOW_MS: u64 = 1 << 40;
    const DEADLINES_MS: [u64; 3] = [NOW_MS - 1, NOW_MS + 60_000, NOW_MS + 3_600_000];
    let (store, value) = (Store::new(PARTITIONS, 5, BACKLOG_BYTES), [0; 1000]);
    for (id, number) in (0..3).flat_map(|id| (0..300).map(move |number| (id, number))) {
        let (keyspace, key) = (&mut store.lock(id).keyspace, number.to_string());
        let deadline_ms = DEADLINES_MS[number % 3];
        let value = ValueRef::String(StringRef::Bytes(&value));
        keyspace.put(keyspace.place(key.as_bytes()), value, Some(deadline_ms), &mut Garbage::default());
    }
    let file = file(&store, 10_000, 1);
    // How many are kept that have expired, expire soon, and later.
    let kept = |policy, tenths| {
        let (bytes, copy) = (store.counted_bytes() * tenths / 10, Store::new(PARTITIONS, 5, BACKLOG_BYTES));
        let policy = Policy::named(policy).unwrap();
        let quota = Quota { whole_bytes: bytes, thinned_bytes: bytes, policy };
        Reading::begin(&file[..]).unwrap().load(&copy, NOW_MS, Some(quota)).unwrap();
        assert!(copy.counted_bytes() <= bytes + BACKLOG_BYTES as u64);
        let keys: Vec<_> = (0..3).flat_map(|id| keys_of(&copy, id).into_values()).collect();
        DEADLINES_MS.map(|deadline| keys.iter().filter(|(_, ms)| *ms == Some(deadline)).count())
    };
    assert!(matches!(kept("allkeys-lru", 8), [_, 300, 300]));
    assert!(matches!(kept("volatile-ttl", 5), [0, _, 300]));
    assert!(matches!(kept("volatile-ttl", 2), [0, 0, 100..300]));
}

#[test]
fn a_file_is_used_once_and_only_by_the_next_run_of_its_node() {
    let recalled = found(|_| (), NODE, 6).expect("it is whole");
    assert_eq!(recalled.author, author(5));
    assert!(recalled.store.holds_keys());
    assert!(found(|_| (), NodeId(8), 6).is_none(), "another node's");
    assert!(found(|_| (), NODE, 5).is_none(), "a run does not find what it left itself");
    assert!(found(|_| (), NODE, 60).is_some(), "however many starts have not come so far");
    assert!(found(|bytes| bytes[60] ^= 1, NODE, 6).is_none(), "damaged");
    assert!(found(|bytes| bytes.truncate(100), NODE, 6).is_none(), "cut off");
    assert!(found(Vec::clear, NODE, 6).is_none(), "empty");
    let nothing = tempfile::tempdir().unwrap();
    assert!(recall(nothing.path(), NODE, Incarnation(6), Terms::default).expect("no trouble").is_none());
}

#[test]
fn who_is_late_saves_nothing() {
    let store = filled(&[(0, 200, 3)], None);
    let late = write(&store, &author(1), 200, Vec::new(), || true);
    assert!(matches!(late, Err(SaveError::Late)));
}

#[test]
fn a_file_that_ends_each_start_is_given_up() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(FILE), file(&filled(&[(0, 200, 3)], None), 200, 5)).unwrap();
    fs::write(dir.path().join(ATTEMPTS), b"..").unwrap();
    let recall = || recall(dir.path(), NODE, Incarnation(9), Terms::default).expect("it can be opened");
    assert!(recall().is_some() && !dir.path().join(ATTEMPTS).exists());
    fs::write(dir.path().join(ATTEMPTS), b"...").unwrap();
    is_told_to_end(dir.path());
    assert!(recall().is_some(), "who was told to end has not failed");
    fs::write(dir.path().join(ATTEMPTS), b"...").unwrap();
    assert!(recall().is_none() && fs::read_dir(dir.path()).unwrap().count() == 0);
}

#[test]
fn an_error_of_the_disk_ends_each_start_and_leaves_the_file() {
    let dir = tempfile::tempdir().unwrap();
    // A directory can be opened, and not read.
    std::os::unix::fs::symlink(dir.path(), dir.path().join(FILE)).unwrap();
    for _ in 0..=ATTEMPTS_MAX {
        assert!(recall(dir.path(), NODE, Incarnation(9), Terms::default).is_err());
    }
    assert!(dir.path().join(FILE).exists());
}
