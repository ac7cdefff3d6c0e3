//! Large collections in parts: what arrives is equal, in the same order, whatever changes meanwhile.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::*;
use crate::store::collection::Change;
use crate::store::edits::Edit;
use crate::store::hash::HashChange;
use crate::store::list::ListChange;
use crate::store::set::SetChange;
use crate::store::sorted_set::SortedSetChange;
use crate::store::xstream::{Deliveries, Fields, Ids, Stream, StreamChange};
use crate::store::{Collection, Item, Kind, Score, Source};

const KEY: &[u8] = b"collection";

/// What happens beside changes of the collection.
#[derive(Clone, Copy, Debug)]
enum Event {
    Edit(Edit),
    Delete,
    Replace,
    Deadline(u64),
    Clear,
}

fn edits(kind: Kind, count: usize) -> impl Strategy<Value = Vec<Edit>> {
    let edit = (any::<u8>(), 0..48u8).prop_map(move |(what, item)| Edit { kind, what, item, number: 0 });
    proptest::collection::vec(edit, 0..count)
}

fn events(kind: Kind) -> impl Strategy<Value = Vec<Event>> {
    let edit = (any::<u8>(), 0..48u8)
        .prop_map(move |(what, item)| Event::Edit(Edit { kind, what, item, number: 0 }));
    let event = prop_oneof![
        60 => edit,
        1 => Just(Event::Delete),
        1 => Just(Event::Replace),
        1 => (1..9u64).prop_map(Event::Deadline),
        1 => Just(Event::Clear),
    ];
    proptest::collection::vec(event, 0..200)
}

fn state(keyspace: &Keyspace) -> Vec<u8> {
    let mut out = BytesMut::new();
    if let Some(entry) = keyspace.peek(KEY, 0) {
        let deadline_ms = entry.deadline_ms();
        Effect::Set { key: KEY, value: entry.value(), deadline_ms }.encode(&mut out);
    }
    out.to_vec()
}

/// A node and one that is being brought its content.
struct Pair {
    primary: Keyspace,
    target: Keyspace,
    next: HashPosition,
    parts: Option<PartsId>,
    number: u64,
    /// Parts that were sent.
    sent: usize,
}

impl Pair {
    fn new(kind: Kind, before: Vec<Edit>) -> Self {
        let (mut primary, mut target) = (Keyspace::new(7), Keyspace::new(7));
        let mut value = kind.empty_table();
        let mut number = 0;
        for edit in before {
            number += 1;
            Edit { number, ..edit }.with(|change| change.apply(&mut value));
        }
        let mut garbage = Garbage::default();
        if !value.is_over() {
            primary.put_value(primary.place(KEY), value, None, &mut garbage);
        }
        // The target has something else there, and more.
        for key in [KEY, b"stale"] {
            target.put(target.place(key), ValueRef::string(b"former"), None, &mut garbage);
        }
        Self { primary, target, next: HashPosition::START, parts: None, number, sent: 0 }
    }

    fn take(&mut self, begins: bool, part: &[u8]) {
        self.target
            .apply_part(begins, part, &Source::none(), &mut Garbage::default())
            .expect("the next part");
    }

    /// As `Primary::catch_up` does it. True at the end.
    fn catch_up(&mut self, budget: usize) -> bool {
        self.parts = self.parts.filter(|&id| self.primary.has_parts(id));
        let begins = self.parts.is_none();
        if begins {
            self.parts = self.primary.begin_parts(self.next, Budget::of_chunks(budget));
        }
        let mut entries = Rope::new();
        let chunk = if let Some(id) = self.parts {
            let mut part = Rope::new();
            let is_last = self.primary.read_part(id, budget, &mut part, |_| true).expect("it is there");
            self.take(begins, &part.into_bytes());
            self.sent += 1;
            if !is_last {
                return false;
            }
            self.parts = None;
            self.primary.read_place(self.next, Some(id), &mut entries)
        } else {
            self.primary.read_chunk(self.next, budget, &mut entries)
        };
        let bytes: Bytes = entries.into_bytes();
        let mut garbage = Garbage::default();
        self.target.apply_chunk(chunk.range, &[], &bytes, &Source::none(), &mut garbage).expect("a chunk");
        self.target.check();
        self.next = chunk.range.until;
        chunk.next.is_none()
    }

    fn pass(&mut self, effect: &Effect<'_>) {
        if effect.key().is_none_or(|key| self.primary.hash_position(key) < self.next) {
            self.target.apply(effect, &Source::none(), &mut Garbage::default());
        }
    }

    fn event(&mut self, event: Event) {
        self.number += 1;
        let (number, mut garbage) = (self.number, Garbage::default());
        let place = self.primary.place(KEY);
        match event {
            Event::Edit(edit) => Edit { number, ..edit }.with(|change| {
                self.primary.change_collection(place, change, &mut garbage);
                self.pass(&Effect::Change { key: KEY, change: *change });
            }),
            Event::Delete => {
                self.primary.remove(place, &mut garbage);
                self.pass(&Effect::Delete { key: KEY });
            }
            Event::Replace => {
                self.primary.put(place, ValueRef::string(b"7"), None, &mut garbage);
                self.pass(&Effect::Set { key: KEY, value: ValueRef::string(b"7"), deadline_ms: None });
            }
            Event::Deadline(deadline) => {
                let deadline_ms = Some(deadline);
                self.primary.set_deadline(place, deadline_ms);
                self.pass(&Effect::Deadline { key: KEY, deadline_ms });
            }
            Event::Clear => {
                let _ = self.primary.clear();
                self.pass(&Effect::Clear);
            }
        }
        self.primary.check();
        let changes =
            self.parts.and_then(|id| self.primary.take_part_changes(id, |_| !number.is_multiple_of(7)));
        if let Some(changes) = changes {
            self.take(false, &changes.into_bytes());
        }
    }

    /// Copies everything while things happen; how many parts there were.
    fn copy(mut self, budget: usize, events: Vec<Event>, at_once: usize) -> usize {
        let mut events = events.into_iter();
        while !self.catch_up(budget) {
            for event in events.by_ref().take(at_once) {
                self.event(event);
            }
        }
        events.for_each(|event| self.event(event));
        assert_eq!(state(&self.target), state(&self.primary), "in the same order");
        assert_eq!(self.target.len(), self.primary.len());
        assert!(self.primary.leaving.is_empty() && self.target.arriving.is_none());
        self.sent
    }
}

fn kinds() -> impl Strategy<Value = Kind> {
    proptest::sample::select(Kind::ALL.to_vec())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_collection_arrives_in_order_although_it_is_written(
        (before, events) in kinds().prop_flat_map(|kind| (edits(kind, 150), events(kind))),
        kind_budget in 1..24usize,
        at_once in 0..6usize,
    ) {
        // All edits are of one kind.
        let kind = events
            .iter()
            .find_map(|event| if let Event::Edit(edit) = event { Some(edit.kind) } else { None })
            .or(before.first().map(|edit| edit.kind))
            .unwrap_or(Kind::List);
        Pair::new(kind, before).copy(kind_budget, events, at_once);
    }
}

#[test]
fn a_part_is_as_large_as_it_should_be() {
    for kind in Kind::ALL {
        let adds = match kind {
            Kind::List => 11,
            Kind::Stream => 15,
            Kind::Hash | Kind::Set | Kind::SortedSet => 5,
        };
        let before = (0..240).map(|item| Edit { kind, what: adds, item, number: 0 }).collect();
        let sent = Pair::new(kind, before).copy(500, Vec::new(), 0);
        assert!((4..=240).contains(&sent), "{kind:?}: {sent} parts");
    }
}

#[test]
fn a_copying_ends_although_far_more_is_appended_than_parts_hold() {
    for (kind, what) in [(Kind::List, 11), (Kind::Stream, 15)] {
        let appends = (0..48).cycle().map(|item| Edit { kind, what, item, number: 0 });
        let alone = Pair::new(kind, appends.clone().take(1000).collect()).copy(200, Vec::new(), 0);
        let events = appends.clone().map(Event::Edit).take(50_000).collect();
        let beside = Pair::new(kind, appends.take(1000).collect()).copy(200, events, 100);
        assert!(beside <= 2 * alone, "{kind:?}: {beside} parts, and {alone} where nothing is written");
    }
}

/// A list of these items, of which a first part has left.
struct Queue {
    keyspace: Keyspace,
    id: PartsId,
}

impl Queue {
    fn of(lengths: impl IntoIterator<Item = usize>) -> Self {
        let mut queue = Self { keyspace: Keyspace::new(7), id: PartsId(0) };
        lengths.into_iter().for_each(|length| queue.push(length));
        let position = queue.keyspace.hash_position(KEY);
        queue.id = queue.keyspace.begin_parts(position, Budget::of_chunks(100)).expect("a large list");
        queue.keyspace.read_part(queue.id, 100, &mut Rope::new(), |_| true);
        queue
    }

    fn push(&mut self, length: usize) {
        let item = vec![b'x'; length];
        let change = Change::List(ListChange::PushBack { item: Item::from(&item[..]) });
        self.keyspace.change_collection(self.keyspace.place(KEY), &change, &mut Garbage::default());
    }

    /// The bytes that a write takes along which appends `length`, where there is `room`.
    fn along(&mut self, length: usize, room: usize) -> usize {
        self.push(length);
        self.keyspace.take_part_changes(self.id, |bytes| bytes <= room).map_or(0, |changes| changes.len())
    }
}

#[test]
fn what_found_no_room_is_made_up_for_by_several_writes() {
    let mut queue = Queue::of(vec![1000; 5000]);
    assert!((0..2500).all(|_| queue.along(1000, 0) == 0));
    let kib = [(); 4].map(|()| queue.along(1000, usize::MAX) >> 10);
    assert!(matches!(kib, [1024..=1026, 1024..=1026, 390..=405, 0..=2]), "{kib:?}");
}

#[test]
fn a_long_item_is_taken_along_when_as_much_was_appended_and_it_fits() {
    let first_along = |room| {
        let mut queue = Queue::of([200, 100_000, 200]);
        (1..=1000).find(|_| queue.along(998, room) > 0)
    };
    assert!(matches!(first_along(usize::MAX), Some(100..=102)));
    assert_eq!(first_along(100_000), None);
    // What is wanted fits, but not the part with its last item.
    assert_eq!(first_along(101_100), None);
}

/// Appends, deliveries and acknowledgements; now and then anything.
fn edits_of_a_group(count: Range<usize>) -> impl Strategy<Value = Vec<Edit>> {
    let what = prop_oneof![2 => Just(15), 2 => Just(5), 8 => Just(6), 2 => Just(7), 1 => any::<u8>()];
    let edit = (what, 0..48u8).prop_map(|(what, item)| Edit { kind: Kind::Stream, what, item, number: 0 });
    proptest::collection::vec(edit, count)
}

proptest! {
    #[test]
    fn pending_entries_arrive_a_few_at_a_time_although_they_are_claimed_and_acknowledged(
        before in edits_of_a_group(200..300), events in edits_of_a_group(0..400), budget in 1..200usize, at_once in 0..6usize,
    ) {
        let begin = [(15, 4), (4, 0)].map(|(what, item)| Edit { kind: Kind::Stream, what, item, number: 0 });
        let pair = Pair::new(Kind::Stream, begin.into_iter().chain(before).collect());
        pair.copy(budget, events.into_iter().map(Event::Edit).collect(), at_once);
    }
}

#[test]
fn no_part_holds_all_that_is_pending_in_large_groups() {
    let mut stream = Stream::default();
    let ids: Vec<_> = (1..=3000).map(|ms| StreamId::new(ms, 0).to_bytes()).collect();
    for (group, ids) in [(b"a", &ids[1000..]), (b"b", &ids[..]), (b"c", &ids[..1500])] {
        let (consumer, deliveries, ids) = (b"one", Deliveries::More, Ids::new(ids));
        stream.apply(&StreamChange::SetGroup { group, last_id: StreamId::MIN, entries_read: None });
        stream.apply(&StreamChange::See { group, consumer, now_ms: 1, is_active: true });
        stream.apply(&StreamChange::Deliver { group, consumer, time_ms: 1, deliveries, ids });
    }
    let mut pair = Pair::new(Kind::Stream, Vec::new());
    let value = Value::Stream(Box::new(stream));
    pair.primary.put_value(pair.primary.place(KEY), value, None, &mut Garbage::default());
    let parts = pair.copy(4600, Vec::new(), 0);
    assert!((60..=70).contains(&parts), "{parts} parts for 6500 entries, of which a hundred fit");
}

#[test]
fn what_is_no_part_of_what_arrives_is_refused() {
    let mut target = Keyspace::new(7);
    let mut garbage = Garbage::default();
    let change = Change::Set(SetChange::Add { member: b"m".into() });
    let mut bytes = BytesMut::new();
    Effect::Change { key: KEY, change }.encode(&mut bytes);
    assert!(target.apply_part(false, &bytes, &Source::none(), &mut garbage).is_err(), "nothing arrives");
    assert!(target.apply_part(true, &bytes, &Source::none(), &mut garbage).is_err(), "it begins with items");
    let mut named = BytesMut::new();
    Effect::Parted { key: KEY, deadline_ms: None }.encode(&mut named);
    let range = crate::store::HashRange::ALL;
    assert!(target.apply_chunk(range, &[], &named, &Source::none(), &mut garbage).is_err());
    let mut set = crate::store::Set::table();
    set.add(b"one");
    let mut first = BytesMut::new();
    Effect::Set { key: KEY, value: ValueRef::Set(set.view()), deadline_ms: None }.encode(&mut first);
    target.apply_part(true, &first, &Source::none(), &mut garbage).unwrap();
    target.apply_part(false, &bytes, &Source::none(), &mut garbage).unwrap();
    let mut other = BytesMut::new();
    Effect::Change { key: b"other", change }.encode(&mut other);
    assert!(target.apply_part(false, &other, &Source::none(), &mut garbage).is_err());
    target.apply_chunk(range, &[], &named, &Source::none(), &mut garbage).unwrap();
    assert_eq!(target.peek(KEY, 0).map(EntryRef::value).map(|value| value.encoding()), Some("hashtable"));
    // It has its place: nothing arrives any more.
    assert!(target.apply_part(false, &bytes, &Source::none(), &mut garbage).is_err());
}

#[test]
fn a_command_that_changes_too_much_ends_a_copying() {
    // With the member that takes its place, a removal is 2 KB.
    for (limit, removals, goes_on) in
        [(0, 7_000, true), (0, 18_000, false), (128 << 20, 900, true), (128 << 20, 1_100, false)]
    {
        let mut primary = Keyspace::new(7);
        let mut garbage = Garbage::default();
        let place = primary.place(KEY);
        let mut set = crate::store::Set::table();
        let member = |number: u32| [&number.to_le_bytes()[..], &[7; 1000]].concat();
        (0..20_000).for_each(|number| set.add(&member(number)));
        primary.put_value(place, Value::Set(Box::new(set)), None, &mut garbage);
        let id = primary
            .begin_parts(place.position, Budget::of_chunks(1 << 10).within(limit))
            .expect("it is large");
        for _ in 0..9_000 {
            primary.read_part(id, 1 << 10, &mut Rope::new(), |_| true).expect("it is there");
        }
        for number in 0..removals {
            let name = member(number);
            let change = Change::Set(SetChange::Remove { member: Item::Plain(&name) });
            primary.change_collection(place, &change, &mut garbage);
        }
        assert_eq!(primary.has_parts(id), goes_on, "{removals} removals under a limit of {limit}");
    }
}

/// A collection of these items; each field has a deadline, but for the last.
fn collection_of(kind: Kind, items: &[&[u8]]) -> Value {
    let mut value = kind.empty_table();
    for (number, &bytes) in (1..).zip(items) {
        let (item, field) = (Item::Plain(bytes), &[number][..]);
        let fields = Fields::encode([field, bytes].into_iter());
        let fields = Fields::from_bytes(&fields).expect("one pair");
        let change = match kind {
            Kind::Hash => Change::Hash(HashChange::Set { field, value: item }),
            Kind::List => Change::List(ListChange::PushBack { item }),
            Kind::Set => Change::Set(SetChange::Add { member: item }),
            Kind::SortedSet => Change::SortedSet(SortedSetChange::Put { member: item, score: Score::ONE }),
            Kind::Stream => Change::Stream(StreamChange::Add { id: StreamId::new(number.into(), 0), fields }),
        };
        change.apply(&mut value);
        let deadline_ms = (usize::from(number) < items.len()).then_some(1 << 50);
        Change::Hash(HashChange::Deadline { field, deadline_ms }).apply(&mut value);
    }
    value
}

#[test]
fn long_items_arrive_in_their_places_and_neither_node_copies_them() {
    let [first, second, third] = [1, 2, 3].map(|byte| vec![byte; korum_protocol::rope::HELD_BYTES_MIN]);
    for kind in Kind::ALL {
        let value = collection_of(kind, &[&first, b"short", &second, &third, b""]);
        let (mut pair, mut part) = (Pair::new(kind, Vec::new()), Rope::new());
        put_part(&mut part, KEY, value.as_ref(), Prefix::Items(0), 1 << 10);
        assert!(part.len() > first.len() && part.copied().len() < 200, "{kind:?}");

        let (source, mut garbage) = (Source::of(part.into_bytes()), Garbage::default());
        pair.target.apply_part(true, source.buffer(), &source, &mut garbage).expect("a part");
        assert!(!source.buffer().is_unique(), "{kind:?} does not keep the buffer");
        let Ok(Effect::Collection { state, .. }) = Effect::decode(&mut &source.buffer()[..]) else {
            panic!("a part is a state")
        };
        assert_eq!(state.long_items().count(), 1);

        pair.primary.put_value(pair.primary.place(KEY), value, None, &mut garbage);
        assert_eq!(pair.copy(1 << 10, Vec::new(), 0), 4 + usize::from(kind == Kind::Stream), "{kind:?}");
    }
}
