//! Values that are made of items.
//!
//! For: what all collections share: how a key of one is changed, walked, and carried to another node.
//! Not here: each of them (`hash` and its neighbours), the bytes of effects (`replication::effect`).
//! Next: a new kind is a variant of [`Kind`], [`Change`], `Value` and `ValueRef`; the compiler asks for the rest.

use super::allocator::roomy;
use super::blocks::BLOCK_BYTES;
use super::entry::Draft;
use super::garbage::Garbage;
use super::hash::{Hash, HashChange};
use super::item::Item;
use super::keyspace::{Keyspace, Place};
use super::list::{List, ListChange};
use super::parts::{self, Leaving};
use super::set::{Set, SetChange};
use super::sorted_set::{SortedSet, SortedSetChange};
use super::source::Source;
use super::value::{Value, ValueRef};
use super::workbench;
use super::xstream::StreamChange;

/// What a member of a collection takes beside its state, bytes.
pub const MEMBER_BYTES: usize = 32;

/// The kinds of collections; the number is their byte between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Kind {
    /// Items in order.
    List = 1,
    /// Members, each once.
    Set = 2,
    /// Members with scores.
    SortedSet = 3,
    /// Fields with values.
    Hash = 4,
    /// Entries in the order of their ids.
    Stream = 15,
}

/// What happens inside a collection: decided by a primary, done by every copy in the same way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change<'a> {
    /// To a hash.
    Hash(HashChange<'a>),
    /// To a list.
    List(ListChange<'a>),
    /// To a stream.
    Stream(StreamChange<'a>),
    /// To a set.
    Set(SetChange<'a>),
    /// To a sorted set.
    SortedSet(SortedSetChange<'a>),
}

/// A collection, seen from a value.
pub trait Collection: Sized {
    /// It, borrowed.
    type Ref<'a>: Copy;

    /// The collection that a value is, if it is of this kind.
    fn of(value: ValueRef<'_>) -> Option<Self::Ref<'_>>;

    /// This one, borrowed.
    fn view(&self) -> Self::Ref<'_>;

    /// Number of its items.
    fn count(found: Self::Ref<'_>) -> usize;

    /// The same collection as it is now, to be read while others change it, if that costs nothing to speak of: what is
    /// changed meanwhile is copied first, a block at a time.
    fn shared(found: Self::Ref<'_>) -> Option<Self>;
}

impl ValueRef<'_> {
    /// The same collection as it is now, to be read while others change it; `None` if that costs something, or if it is
    /// none.
    #[must_use]
    pub fn shared(self) -> Option<Value> {
        match self {
            Self::Hash(hash) => Hash::shared(hash).map(|hash| Value::Hash(Box::new(hash))),
            Self::List(list) => List::shared(list).map(|list| Value::List(Box::new(list))),
            Self::Set(set) => Set::shared(set).map(|set| Value::Set(Box::new(set))),
            Self::SortedSet(set) => SortedSet::shared(set).map(|set| Value::SortedSet(Box::new(set))),
            Self::Stream(_) | Self::String(_) => None,
        }
    }

    /// Asks for the memory of the fields or members with these names, a [`super::near::Row`] of them.
    #[inline]
    pub fn fetch<'n>(self, names: impl Iterator<Item = &'n [u8]> + Clone) {
        match self {
            Self::Hash(hash) => hash.fetch(names),
            Self::Set(set) => set.fetch(names),
            Self::SortedSet(set) => set.fetch(names),
            Self::List(_) | Self::Stream(_) | Self::String(_) => {}
        }
    }

    /// Would a change of an item, wherever it is, likely have to copy its block first? O(1).
    #[must_use]
    pub fn is_shared(self) -> bool {
        match self {
            Self::Hash(hash) => hash.is_shared(),
            Self::Set(set) => set.is_shared(),
            Self::SortedSet(set) => set.is_shared(),
            Self::List(_) | Self::Stream(_) | Self::String(_) => false,
        }
    }
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::List, Self::Hash, Self::Stream, Self::Set, Self::SortedSet];

    /// An empty collection of this kind.
    #[must_use]
    pub fn empty(self) -> Value {
        match self {
            Self::Hash => Value::Hash(Box::default()),
            Self::List => Value::List(Box::default()),
            Self::Stream => Value::Stream(Box::default()),
            Self::Set => Value::Set(Box::default()),
            Self::SortedSet => Value::SortedSet(Box::default()),
        }
    }
}

impl Kind {
    /// An empty collection of this kind, in the form that large ones have.
    #[must_use]
    pub fn empty_table(self) -> Value {
        match self {
            Self::Hash => Value::Hash(Box::new(Hash::table())),
            Self::Set => Value::Set(Box::new(Set::table())),
            Self::SortedSet => Value::SortedSet(Box::new(SortedSet::table())),
            Self::List | Self::Stream => self.empty(),
        }
    }
}

impl<'a> Change<'a> {
    /// What kind of collection it happens to.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Hash(_) => Kind::Hash,
            Self::List(_) => Kind::List,
            Self::Stream(_) => Kind::Stream,
            Self::Set(_) => Kind::Set,
            Self::SortedSet(_) => Kind::SortedSet,
        }
    }

    /// The item that it brings, if that is long.
    #[must_use]
    pub fn long_item(mut self) -> Option<Item<'a>> {
        self.item_mut().copied().filter(|item| item.is_long())
    }

    /// May it add a member, or a field?
    #[must_use]
    pub fn brings_member(self) -> bool {
        matches!(
            self,
            Self::Hash(HashChange::Set { .. } | HashChange::Update { .. })
                | Self::Set(SetChange::Add { .. })
                | Self::SortedSet(SortedSetChange::Put { .. })
        )
    }

    /// How many pending entries, or deadlines of fields, it may make.
    #[must_use]
    pub fn records(self) -> usize {
        match self {
            Self::Stream(StreamChange::Deliver { ids, .. }) => ids.len(),
            Self::Hash(HashChange::Deadline { deadline_ms: Some(_), .. }) => 1,
            _ => 0,
        }
    }

    /// The member, field or item that it removes. That is only looked for, so nobody copies it.
    #[must_use]
    pub fn sought(self) -> Option<Item<'a>> {
        match self {
            Self::Hash(HashChange::Delete { field: name })
            | Self::List(ListChange::RemoveEqual { item: name, .. }) => Some(Item::Plain(name)),
            _ => self.removed_member(),
        }
    }

    /// The same, if it is a member of a set or a sorted set.
    #[must_use]
    pub fn removed_member(self) -> Option<Item<'a>> {
        match self {
            Self::Set(SetChange::Remove { member }) | Self::SortedSet(SortedSetChange::Remove { member }) => {
                Some(member)
            }
            _ => None,
        }
    }

    /// Lets `work` have it with its long item held: as a part of `source`, if it is not held yet.
    #[inline]
    pub fn held<R>(self, source: &Source, work: impl FnOnce(Change<'_>) -> R) -> R {
        let Some(Item::Plain(long)) = self.long_item() else { return work(self) };
        source.as_item(long, |held| {
            let mut change: Change<'_> = self;
            change.item_mut().into_iter().for_each(|item| *item = held);
            work(change)
        })
    }

    fn item_mut(&mut self) -> Option<&mut Item<'a>> {
        match self {
            Self::Hash(HashChange::Set { value: item, .. } | HashChange::Update { value: item, .. })
            | Self::Set(SetChange::Add { member: item })
            | Self::SortedSet(SortedSetChange::Put { member: item, .. })
            | Self::List(
                ListChange::PushFront { item }
                | ListChange::PushBack { item }
                | ListChange::Set { item, .. }
                | ListChange::Insert { item, .. },
            ) => Some(item),
            _ => None,
        }
    }

    /// Changes `value`. A value of another kind stays.
    pub(super) fn apply(&self, value: &mut Value) {
        match (self, value) {
            (Self::Hash(change), Value::Hash(hash)) => hash.apply(change),
            (Self::List(change), Value::List(list)) => list.apply(change),
            (Self::Stream(change), Value::Stream(stream)) => stream.apply(change),
            (Self::Set(change), Value::Set(set)) => set.apply(change),
            (Self::SortedSet(change), Value::SortedSet(set)) => set.apply(change),
            (Self::Hash(_) | Self::List(_) | Self::Stream(_) | Self::Set(_) | Self::SortedSet(_), _) => {}
        }
    }
}

impl Value {
    /// Is it a collection of which nothing is left, so that its key ends?
    #[must_use]
    pub fn is_over(&self) -> bool {
        match self.as_ref() {
            ValueRef::Hash(hash) => hash.is_empty(),
            ValueRef::List(list) => list.is_empty(),
            ValueRef::Set(set) => set.is_empty(),
            ValueRef::SortedSet(set) => set.is_empty(),
            // An empty stream stays: its last id must not be given out again.
            ValueRef::Stream(_) | ValueRef::String(_) => false,
        }
    }

    /// An empty collection, when `fill` has put items of about so many packed bytes into it. Its buffer does not grow a
    /// step at a time meanwhile, and ends with no more room than if it had.
    #[must_use]
    pub fn filled(mut self, bytes: usize, fill: impl FnOnce(&mut Self)) -> Self {
        if let Some(buffer) = workbench::buffer_of(&mut self) {
            // No more, since a larger one may not stay packed.
            buffer.reserve_exact(roomy(bytes.min(BLOCK_BYTES)));
        }
        fill(&mut self);
        if let Some(buffer) = workbench::buffer_of(&mut self) {
            buffer.shrink_to(roomy(buffer.len()));
        }
        self
    }
}

/// A collection that is being changed.
#[derive(Debug)]
pub struct Open<'o> {
    key: &'o [u8],
    value: &'o mut Value,
    leaving: &'o mut Vec<Leaving>,
    is_changed: bool,
}

impl Open<'_> {
    /// As it is now.
    #[must_use]
    pub fn value(&self) -> ValueRef<'_> {
        self.value.as_ref()
    }

    /// The same, if it is of this kind.
    #[must_use]
    pub fn view<C: Collection>(&self) -> Option<C::Ref<'_>> {
        C::of(self.value())
    }

    /// Changes it.
    pub fn change(&mut self, change: &Change<'_>) {
        self.bring(change, false);
    }

    /// The same. A member or a field that `is_new` is not searched for, and would be there twice if it was not.
    pub fn bring(&mut self, change: &Change<'_>, is_new: bool) {
        parts::follow(self.leaving, self.key, self.value.as_ref(), change);
        match (*change, &mut *self.value, is_new) {
            (Change::Hash(HashChange::Set { field, value }), Value::Hash(hash), true) => {
                hash.set(field, value, true)
            }
            (Change::Set(SetChange::Add { member }), Value::Set(set), true) => set.keep(member, true),
            (Change::SortedSet(SortedSetChange::Put { member, score }), Value::SortedSet(set), true) => {
                set.keep(member, score, true);
            }
            (_, value, _) => change.apply(value),
        }
        self.is_changed = true;
    }

    /// The sorted set that it is, to be changed at once; `None` while single changes may have to be followed (`parts`).
    pub(super) fn sorted_set_mut(&mut self) -> Option<&mut SortedSet> {
        let (Value::SortedSet(set), []) = (&mut *self.value, &self.leaving[..]) else { return None };
        self.is_changed = true;
        Some(set)
    }
}

impl Keyspace {
    /// Opens the collection of a key, so that it is changed as a whole, however many changes that takes; a missing one is
    /// created first, and an empty one is removed.
    pub fn open_collection<R>(
        &mut self,
        place: Place<'_>,
        kind: Kind,
        garbage: &mut Garbage,
        edit: impl FnOnce(&mut Open<'_>) -> R,
    ) -> R {
        let (key, leaving) = (place.key, &mut self.leaving);
        let Some(slot) = self.table.find(place.position, key) else {
            let mut value = workbench::lend_empty(kind);
            let result = edit(&mut Open { key, value: &mut value, leaving, is_changed: false });
            if value.is_over() {
                workbench::put_back(value);
            } else {
                Draft::with_lent(key, value, None, self.second, |draft| self.write(place, draft, garbage));
            }
            return result;
        };
        let (result, is_over) = self.table.change(place, slot, |value| {
            let mut open = Open { key, value, leaving, is_changed: false };
            let (result, is_changed) = (edit(&mut open), open.is_changed);
            let is_over = is_changed && value.is_over();
            ((result, is_over), is_changed && !is_over)
        });
        if is_over {
            self.remove(place, garbage);
        }
        result
    }

    /// Changes the collection of a key; see [`Self::open_collection`].
    pub fn change_collection(&mut self, place: Place<'_>, change: &Change<'_>, garbage: &mut Garbage) {
        self.open_collection(place, change.kind(), garbage, |open| open.change(change));
    }
}

/// The next items of a walk over a collection, by their indexes in its order, and the cursor to go on with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// Which items come next.
    pub indexes: std::ops::Range<usize>,
    /// Where to go on; 0 at the end.
    pub next: u64,
}

impl Scan {
    /// All of `len` items at once.
    #[must_use]
    pub fn whole(len: usize) -> Self {
        Self { indexes: 0..len, next: 0 }
    }

    /// About `count` of `len` items in an order of which a removal moves the last item into the gap. Items below
    /// the cursor are still to come, and whatever moves, moves down: so what stays is seen at least once.
    #[must_use]
    pub fn downwards(len: usize, cursor: u64, count: usize) -> Self {
        let end = match usize::try_from(cursor) {
            Ok(0) | Err(_) => len,
            Ok(cursor) => cursor.min(len),
        };
        let start = end.saturating_sub(count.max(1));
        Self { indexes: start..end, next: start as u64 }
    }

    /// Its items: the first of `all` if it begins with them, else each by its index. Packed ones are found by index only
    /// by passing the others.
    pub fn items<T>(
        &self,
        mut all: impl Iterator<Item = T>,
        nth: impl Fn(usize) -> Option<T>,
    ) -> impl Iterator<Item = T> {
        self.indexes
            .clone()
            .filter_map(move |index| if self.indexes.start == 0 { all.next() } else { nth(index) })
    }
}
