//! States read back as what they were written of.

use super::*;
use crate::store::xstream::{Fields, StreamChange, StreamId};
use crate::store::{HashChange, List, ListChange, SetChange, SortedSetChange};
use proptest::prelude::*;

fn read_back(value: &Value) -> Value {
    let mut out = BytesMut::new();
    put(&mut out, value.as_ref());
    let mut input = &out[..];
    let state = State::take(&mut input).expect("it was just written");
    assert!(input.is_empty());
    for len in 0..out.len() {
        assert!(State::take(&mut &out[..len]).is_err(), "a part is not a state");
    }
    let mut again = BytesMut::new();
    state.put(&mut again);
    assert_eq!(again, out);
    state.to_value(&Source::none())
}

proptest! {
    #[test]
    fn a_hash_reads_back(
        pairs in proptest::collection::hash_map(any::<Vec<u8>>(), any::<(Vec<u8>, Option<u64>)>(), 1..50),
    ) {
        let mut hash = Hash::default();
        for (field, (value, deadline)) in &pairs {
            hash.apply(&HashChange::Set { field, value: value.into() });
            let deadline_ms = deadline.filter(|deadline| *deadline < u64::MAX);
            hash.apply(&HashChange::Deadline { field, deadline_ms });
        }
        let value = Value::Hash(Box::new(hash));
        prop_assert_eq!(read_back(&value), value);
    }

    #[test]
    fn a_list_reads_back(items in proptest::collection::vec(any::<Vec<u8>>(), 1..50)) {
        let mut list = List::default();
        items.iter().for_each(|item| list.apply(&ListChange::PushBack { item: item.into() }));
        let value = Value::List(Box::new(list));
        prop_assert_eq!(read_back(&value), value);
    }

    #[test]
    fn a_set_reads_back(members in proptest::collection::btree_set(any::<Vec<u8>>(), 1..30)) {
        let mut set = Set::default();
        members.iter().for_each(|member| set.add(member));
        let value = Value::Set(Box::new(set));
        prop_assert_eq!(read_back(&value), value);
    }

    #[test]
    fn a_stream_reads_back(
        values in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..99), 0..250), group: Vec<u8>,
    ) {
        let mut stream = Stream::default();
        for (number, value) in values.iter().enumerate() {
            let bytes = Fields::encode([&group[..], value].into_iter());
            let fields = Fields::from_bytes(&bytes).expect("one pair");
            stream.apply(&StreamChange::Add { id: StreamId::new(number as u64, 7), fields });
        }
        let (last_id, group, consumer) = (stream.last_id(), &group[..], &group[..]);
        stream.apply(&StreamChange::SetGroup { group, last_id, entries_read: None });
        stream.apply(&StreamChange::See { group, consumer, now_ms: 3, is_active: true });
        let value = Value::Stream(Box::new(stream));
        prop_assert_eq!(read_back(&value), value);
    }

    #[test]
    fn a_sorted_set_reads_back(pairs in proptest::collection::hash_map(any::<Vec<u8>>(), any::<f64>(), 1..30)) {
        let mut set = SortedSet::default();
        for (member, score) in &pairs {
            set.put(member, Score::new(*score).unwrap_or_default());
        }
        let value = Value::SortedSet(Box::new(set));
        prop_assert_eq!(read_back(&value), value);
    }

    #[test]
    fn any_bytes_are_a_state_or_an_error(bytes: Vec<u8>) {
        for kind in Kind::ALL {
            let input = [&[kind as u8][..], &bytes].concat();
            if let Ok(state) = State::take(&mut &input[..]) {
                let _ = state.to_value(&Source::none());
            }
        }
    }
}

/// The value and a copy made of its state change in the same way; then the bytes must be the same.
fn assert_stay_equal(mut value: Value, change: impl Fn(&mut Value)) {
    let mut copy = read_back(&value);
    let bytes = [&mut value, &mut copy].map(|value| {
        change(value);
        let mut bytes = BytesMut::new();
        put(&mut bytes, value.as_ref());
        bytes
    });
    assert_eq!(bytes[0], bytes[1]);
}

#[test]
fn what_has_shrunk_keeps_the_order_of_its_form() {
    let mut set = Set::default();
    ["3", "two"].iter().for_each(|member| set.add(member.as_bytes()));
    set.apply(&SetChange::Remove { member: b"two".into() });
    assert_stay_equal(Value::Set(Box::new(set)), |value| {
        let Value::Set(set) = value else { unreachable!() };
        set.add(b"1");
    });
    let names: Vec<String> = (0..600).map(|number| format!("m{number}")).collect();
    let (mut set, mut hash, mut sorted) = (Set::default(), Hash::default(), SortedSet::default());
    for member in names.iter().map(String::as_bytes) {
        set.add(member);
        hash.apply(&HashChange::Set { field: member, value: member.into() });
        sorted.put(member, Score::default());
    }
    for member in names[..590].iter().map(String::as_bytes) {
        set.apply(&SetChange::Remove { member: member.into() });
        hash.apply(&HashChange::Delete { field: member });
        sorted.apply(&SortedSetChange::Remove { member: member.into() });
    }
    let values = [Value::Set(Box::new(set)), Value::Hash(Box::new(hash)), Value::SortedSet(Box::new(sorted))];
    for value in values {
        assert_stay_equal(value, |value| {
            let member = names[592].as_bytes();
            match value {
                Value::Set(set) => set.apply(&SetChange::Remove { member: member.into() }),
                Value::Hash(hash) => hash.apply(&HashChange::Delete { field: member }),
                Value::SortedSet(set) => set.apply(&SortedSetChange::Remove { member: member.into() }),
                _ => unreachable!(),
            }
        });
    }
}

/// Some come twice; there are integers, and now and then one that ends the packed forms, or is kept apart.
fn names() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let number = || (0..3000_u32).prop_map(|number| number.to_string().into_bytes());
    let short = move || prop_oneof![number(), number().prop_map(|digits| [b"member:", &digits[..]].concat())];
    let long = proptest::sample::select(&[65, 127, 8190, 70_000][..]).prop_map(|len| vec![b'l'; len]);
    let count = || prop_oneof![1..40_usize, 120..136_usize, 500..1200_usize];
    prop_oneof![
        count().prop_flat_map(move |count| proptest::collection::vec(number(), count)),
        count().prop_flat_map(move |count| proptest::collection::vec(short(), count)),
        count().prop_flat_map(move |count| {
            proptest::collection::vec(prop_oneof![100 => short(), 1 => long.clone()], count)
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn what_is_made_at_once_is_what_changes_make(names in names(), form in 0..=FORM_MAX) {
        for kind in [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet] {
            let mut changed = match kind {
                Kind::Set => Value::Set(Box::new(Set::in_form(form, 0))),
                _ if form == 0 => kind.empty(),
                _ => kind.empty_table(),
            };
            let (mut bytes, is_paired) = (BytesMut::new(), matches!(kind, Kind::Hash | Kind::SortedSet));
            head(&mut bytes, kind, form, names.len() << u8::from(is_paired));
            for (name, number) in names.iter().zip((0..7).cycle()) {
                let score = Score::new(number.into()).expect("a number");
                put_bytes(&mut bytes, name);
                if is_paired {
                    put_bytes(&mut bytes, &score.to_bytes());
                }
                match &mut changed {
                    Value::Hash(hash) => hash.set(name, (&score.to_bytes()).into(), false),
                    Value::List(list) => list.apply(&ListChange::PushBack { item: name.into() }),
                    Value::Set(set) => set.add(name),
                    Value::SortedSet(set) => set.put(name, score),
                    _ => unreachable!(),
                }
            }
            let made = State::take(&mut &bytes[..]).expect("a state").to_value(&Source::none());
            let [one, other] = [&made, &changed].map(|value| {
                let mut bytes = BytesMut::new();
                put(&mut bytes, value.as_ref());
                bytes
            });
            prop_assert!(one == other, "{kind:?}");
            if let (ValueRef::SortedSet(one), ValueRef::SortedSet(other)) = (made.as_ref(), changed.as_ref()) {
                prop_assert!(one.upwards(0).eq(other.upwards(0)));
            }
        }
    }
}

#[test]
fn a_list_that_outgrows_its_first_block_early_keeps_no_room_there() {
    let mut list = List::default();
    for item in [&b"a"[..], &[b'l'; 8300]] {
        list.apply(&ListChange::PushBack { item: item.into() });
    }
    let value = Value::List(Box::new(list));
    assert_eq!(read_back(&value).heap_bytes(), value.heap_bytes());
}

#[test]
fn a_name_that_comes_twice_is_there_once() {
    let score = &Score::ONE.to_bytes()[..];
    for (kind, item) in
        [(Kind::Hash, &[b"a", score][..]), (Kind::Set, &[b"a"]), (Kind::SortedSet, &[b"a", score])]
    {
        let [once, twice] = [1, 2].map(|times| {
            let mut bytes = BytesMut::new();
            head(&mut bytes, kind, 0, times * item.len());
            item.repeat(times).iter().for_each(|part| put_bytes(&mut bytes, part));
            let state = State::take(&mut &bytes[..]).expect("a state");
            let (mut value, mut out) = (state.to_value(&Source::none()), BytesMut::new());
            assert!(times == 1 || state.append_to(&mut value, &Source::none()));
            put(&mut out, value.as_ref());
            out
        });
        assert_eq!(once, twice, "{kind:?}");
    }
}

#[test]
fn a_score_is_a_number() {
    for (score, is_one) in [(f64::INFINITY, true), (-0.0, true), (f64::NAN, false)] {
        let mut bytes = BytesMut::new();
        head(&mut bytes, Kind::SortedSet, 0, 2);
        put_bytes(&mut bytes, b"m");
        put_bytes(&mut bytes, &score.to_le_bytes());
        assert_eq!(State::take(&mut &bytes[..]).is_ok(), is_one);
    }
    assert!(State::take(&mut &b"\x03\x02\x01m\x07seven..."[..]).is_err());
}
