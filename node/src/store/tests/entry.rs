//! Entries in a segment against their parts.

use proptest::prelude::*;

use crate::store::entry::Draft;
use crate::store::position::HashPosition;
use crate::store::segment::Segment;
use crate::store::xstream::StreamChange;
use crate::store::{
    Change, HashChange, Kind, ListChange, Score, SetChange, SortedSetChange, StringValue, Value,
};

const SEED: u64 = 1;

fn value() -> impl Strategy<Value = Value> {
    let number = prop_oneof![any::<i64>(), any::<i16>().prop_map(i64::from), Just(0), Just(i64::MIN)];
    let len = || prop_oneof![0..40usize, 200..300usize, 400..700usize];
    let bytes = || len().prop_flat_map(|len| proptest::collection::vec(any::<u8>(), len));
    prop_oneof![
        number.prop_map(|number| Value::String(StringValue::Integer(number))),
        bytes().prop_map(|bytes| Value::String(StringValue::Bytes(bytes.into()))),
        bytes().prop_map(|bytes| Value::String(StringValue::Raw(bytes))),
        (proptest::sample::select(Kind::ALL.to_vec()), 1..40u32, any::<bool>()).prop_map(collection),
    ]
}

/// A collection of so many items, which are integers or not.
fn collection((kind, count, has_integers): (Kind, u32, bool)) -> Value {
    let mut value = kind.empty();
    for number in 0..count {
        let item = format!("{}{}", if has_integers { "" } else { "item " }, number * 999).into_bytes();
        let item = &item[..];
        let change = match kind {
            Kind::Hash => Change::Hash(HashChange::Set { field: item, value: item.into() }),
            Kind::List => Change::List(ListChange::PushBack { item: item.into() }),
            Kind::Set => Change::Set(SetChange::Add { member: item.into() }),
            Kind::SortedSet => {
                Change::SortedSet(SortedSetChange::Put { member: item.into(), score: Score::ONE })
            }
            Kind::Stream => Change::Stream(StreamChange::DestroyGroup { group: item }),
        };
        change.apply(&mut value);
    }
    value
}

fn deadline() -> impl Strategy<Value = Option<u64>> {
    let edges = [0, (1 << 48) - 2, (1 << 48) - 1, 1 << 48, u64::MAX];
    proptest::option::of(prop_oneof![any::<u64>(), 0..1u64 << 42, proptest::sample::select(edges.to_vec())])
}

proptest! {
    #[test]
    fn an_entry_gives_back_what_was_put_in(
        key in prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..20),
            proptest::collection::vec(any::<u8>(), 250..260),
            proptest::collection::vec(any::<u8>(), 380..600),
        ],
        steps in proptest::collection::vec((value(), deadline(), any::<u32>(), 0..7u8, any::<bool>()), 1..9),
    ) {
        let hash = HashPosition::of(SEED, &key).table_hash();
        let mut segment = Segment::new(0);
        let (mut value, mut deadline, mut access, ..) = steps[0].clone();
        segment.insert(SEED, hash, Draft::of(&key, value.as_ref(), deadline, access));
        for (new_value, new_deadline, new_access, kind, is_roomy) in &steps {
            let bucket = segment.find(hash, &key).expect("it is there");
            match kind {
                0..=2 => {
                    let draft = Draft::of(&key, new_value.as_ref(), *new_deadline, *new_access);
                    let draft = Draft { is_roomy: *is_roomy, ..draft };
                    if let Err(draft) = segment.overwrite(bucket, draft) {
                        segment.replace(bucket, draft);
                    }
                    (value, deadline, access) = (new_value.clone(), *new_deadline, *new_access);
                }
                3 | 4 => {
                    if !segment.set_deadline(bucket, *new_deadline) {
                        segment.move_deadline(bucket, *new_deadline);
                    }
                    deadline = *new_deadline;
                }
                5 => {
                    segment.touch(bucket, *new_access);
                    access = *new_access;
                }
                _ => {
                    if let Some(number) = segment.get(bucket).wide_number() {
                        segment.change(number, |found| assert_eq!(found, &value));
                    }
                }
            }
            segment.check();
            let entry = segment.get(segment.find(hash, &key).expect("it stays"));
            prop_assert_eq!(entry.key(), &key[..]);
            prop_assert_eq!(entry.value(), value.as_ref());
            prop_assert_eq!(entry.deadline_ms(), deadline);
            prop_assert_eq!(entry.access(), access & 0xFF_FFFF);
            prop_assert_eq!(&entry.to_value(), &value);
        }
        let bucket = segment.find(hash, &key).expect("it stays");
        let taken = segment.take(SEED, hash, bucket);
        prop_assert_eq!((taken.value, taken.deadline_ms), (value, deadline));
        segment.check();
        prop_assert_eq!(segment.heap_bytes() - segment.index_bytes(), 0);
    }
}
