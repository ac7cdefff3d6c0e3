//! Effects read back as they were written, and any bytes are an effect or an error.

use super::*;
use crate::store::keyspace::Place;
use crate::store::picks::Pick;
use crate::store::{HashChange, ListChange, Score, SetChange, SortedSetChange, StringRef};
use proptest::prelude::*;

/// A member `m` comes to a set, and the one at index 0 goes.
const STEPS: [u8; 10] = [CHANGE, 2, 1, 1, b'm', REMOVED, 4, 0, 1, 0];

/// One of each kind, of values and changes too.
pub fn effects<'a>(key: &'a [u8], bytes: &'a [u8], number: i64, deadline: Option<u64>) -> Vec<Effect<'a>> {
    let value = |string| Effect::Set { key, value: ValueRef::String(string), deadline_ms: deadline };
    let index = number.unsigned_abs() as usize;
    let list = |change| Effect::Change { key, change: Change::List(change) };
    let removed = |pick| Effect::Removed { key, picks: Picks { pick, count: index / 2 } };
    let score = Score::new(number as f64).unwrap();
    vec![
        value(StringRef::Integer(number)),
        value(StringRef::Bytes(bytes)),
        value(StringRef::Raw(bytes)),
        Effect::Parted { key, deadline_ms: deadline },
        Effect::Delete { key },
        Effect::Deadline { key, deadline_ms: deadline },
        Effect::Append { key, tail: bytes },
        Effect::Overwrite { key, offset: number.unsigned_abs() as usize, bytes },
        Effect::Change { key, change: Change::Hash(HashChange::Set { field: key, value: bytes.into() }) },
        Effect::Change { key, change: Change::Hash(HashChange::Delete { field: bytes }) },
        Effect::Change {
            key,
            change: Change::Hash(HashChange::Deadline { field: bytes, deadline_ms: deadline }),
        },
        list(ListChange::PushFront { item: bytes.into() }),
        list(ListChange::PushBack { item: bytes.into() }),
        list(ListChange::PopFront { count: index }),
        list(ListChange::PopBack { count: index }),
        list(ListChange::Set { index, item: bytes.into() }),
        list(ListChange::Insert { index, item: bytes.into() }),
        list(ListChange::RemoveEqual { item: bytes, limit: index, from_back: false }),
        list(ListChange::RemoveEqual { item: bytes, limit: index, from_back: true }),
        Effect::Served { key, token: Token { node: number as u64, booth: 1, number: index as u64 } },
        Effect::Change { key, change: Change::Set(SetChange::Add { member: bytes.into() }) },
        Effect::Change { key, change: Change::Set(SetChange::Remove { member: bytes.into() }) },
        Effect::Change {
            key,
            change: Change::SortedSet(SortedSetChange::Put { member: bytes.into(), score }),
        },
        Effect::Change { key, change: Change::SortedSet(SortedSetChange::Remove { member: bytes.into() }) },
        Effect::Clear,
        Effect::ClearRoom { room: number as u8 },
        Effect::ClearPart {
            room: number as u8,
            range: HashRange { from: HashPosition::START, until: HashPosition::new(index as u64) },
        },
        Effect::Carried { key, from: bytes, stays: false },
        Effect::Carried { key, from: bytes, stays: true },
        removed(Pick::Rank(index)),
        removed(Pick::Highest),
        removed(Pick::Drawn(number as u64)),
        removed(Pick::Index(index)),
        Effect::Lent { key, from: bytes, index },
        Effect::Series { key, series: Series::take(&mut &STEPS[..]).unwrap() },
        Effect::Splice { key, offset: index, length: index / 2, bytes },
        Effect::Change { key, change: Change::Hash(HashChange::Update { field: key, value: bytes.into() }) },
    ]
}

proptest! {
    #[test]
    fn an_effect_reads_back_and_no_part_of_it_does(
        key: Vec<u8>, bytes: Vec<u8>, number: i64, deadline: Option<u64>,
    ) {
        for effect in effects(&key, &bytes, number, deadline) {
            let mut out = BytesMut::new();
            effect.encode(&mut out);
            let mut input = &out[..];
            prop_assert_eq!(Effect::decode(&mut input), Ok(effect));
            prop_assert!(input.is_empty());
            for len in 0..out.len() {
                prop_assert_eq!(Effect::decode(&mut &out[..len]), Err(EffectError::Truncated));
            }
        }
    }

    #[test]
    fn any_bytes_are_an_effect_or_an_error(bytes: Vec<u8>) {
        let mut input = &bytes[..];
        while !input.is_empty() && Effect::decode(&mut input).is_ok() {}
    }
}

#[test]
fn numbers_past_64_bits_are_refused() {
    let mut input = [vec![DEADLINE, 0], vec![0xff; 9], vec![0x02]].concat();
    assert_eq!(Effect::decode(&mut &input[..]), Err(EffectError::TooLarge));
    *input.last_mut().unwrap() = 0x01;
    assert_eq!(
        Effect::decode(&mut &input[..]),
        Ok(Effect::Deadline { key: b"", deadline_ms: Some(u64::MAX) })
    );
}

#[test]
fn effects_that_are_not_recorded_are_still_noted() {
    let place = Place { key: b"k", position: HashPosition::START };
    for recording in [false, true] {
        let mut effects = Effects::new(recording);
        effects.delete(place);
        effects.cleared();
        assert_eq!(effects.count(), 2);
        let all: Vec<_> = effects.iter().map(|(position, part)| (position, part.len())).collect();
        let lengths = if recording { [3, 1] } else { [0, 0] };
        assert_eq!(all, [(Some(HashPosition::START), lengths[0]), (None, lengths[1])]);
        assert!(effects.places().eq([Some(HashPosition::START), None]));
        effects.clear();
        assert_eq!((effects.count(), effects.rope().len()), (0, 0));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_series_stands_for_the_effects_that_it_joins(
        steps in proptest::collection::vec((0..2_usize, 0..6_u8, 0..3_usize), 1..60),
    ) {
        let source = Source::of(vec![7; 300_000].into());
        // Two keys of one place.
        let places = [&b"a"[..], b"b"].map(|key| Place { key, position: HashPosition::START });
        let [single, joined] = [Reach::Nothing, Reach::Key].map(|reach| {
            let mut effects = Effects::new(true);
            effects.reach = reach;
            for &(place, what, length) in [(0, 0, 2)].iter().chain(&steps) {
                let item = source.buffer()[..[1, 30_000, 300_000][length]].into();
                match what {
                    4 => effects.removed(places[place], Picks { pick: Pick::Highest, count: length }),
                    5 => effects.delete(places[place]),
                    _ => effects.change_from(places[place], Change::List(ListChange::PushBack { item }), &source),
                }
            }
            for (_, part) in effects.iter() {
                let bytes = part.into_bytes();
                let mut input = &bytes[..];
                assert!(Effect::decode(&mut input).is_ok() && input.is_empty());
            }
            effects.rope().clone().into_bytes()
        });
        prop_assert!(Effect::each(&joined).eq(Effect::each(&single)));
        prop_assert_eq!(Effect::each(&joined).count(), 1 + steps.len());
    }
}
