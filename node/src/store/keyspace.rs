//! The keys of one partition: the door to the store.
//!
//! For: reading, writing and expiring entries, with accounts that are always current.
//! Not here: who may do so (roles), what a command means, what is told to replicas of a command
//! (`command::Call`, which records an effect for every change it makes here).
//! Next: `scan` walks it, `stream` copies it, `random` picks from it, `sweep` ends what is due.

use std::mem::offset_of;

use bytes::Bytes;

use super::collection::Change;
use super::counts::{Count, Counts};
use super::database::{self, Databases};
use super::entry::{Draft, EntryRef, PACKED_BYTES_MAX, Taken};
use super::evict::Ghost;
use super::garbage::{Garbage, LARGE_VALUE_BYTES};
use super::hash::HashChange;
use super::item::OwnedItem;
use super::near;
use super::notice::Classes;
use super::parts::{Arriving, Leaving};
use super::position::HashPosition;
use super::served::Served;
use super::table::{Slot, Table};
use super::value::{StringRef, Value, ValueRef};
use crate::replication::effect::Effects;

/// Fields of one hash that are removed at once when they have ended; readers do not see the rest of them either.
const FIELDS_AT_ONCE: usize = 64;

/// A key together with its position, so that it is hashed once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place<'k> {
    /// The key.
    pub key: &'k [u8],
    /// Where it stands in hash order.
    pub position: HashPosition,
}

/// What a look for a short string has found.
pub enum Seen<'a> {
    /// One.
    String(StringRef<'a>),
    /// No entry.
    Nothing,
    /// Something else, or something of which a part has to be removed first. Its access is not marked.
    Other,
}

impl<'k> Place<'k> {
    /// The key as clients know it.
    #[must_use]
    pub fn name(&self) -> &'k [u8] {
        database::split(self.key).1
    }
}

/// What is read and changed of a keyspace where a string is set, from its beginning on, bytes.
pub(super) const KEYSPACE_WRITTEN_BYTES: usize = offset_of!(Keyspace, leaving) + size_of::<Vec<Leaving>>();

/// All entries of a partition. Pure data: time comes in as an argument.
///
/// What every command looks at stands first.
#[derive(Debug)]
#[repr(C)]
pub struct Keyspace {
    /// Which databases there are, and which rooms they have, as the map in force says.
    pub databases: Databases,
    pub(super) table: Table,
    /// Unix seconds, as far as it was told: the access mark of what is applied from a stream.
    pub(super) second: u32,
    /// Large collections that are being copied to other nodes.
    pub(super) leaving: Vec<Leaving>,
    /// How many keys each room has.
    pub(super) counts: Counts,
    /// How many have been.
    pub(super) parts_begun: u64,
    /// The large collection that is being copied to here.
    pub(super) arriving: Option<Box<Arriving>>,
    /// What will replace all entries (`staged`).
    pub(super) staged: Option<Box<Self>>,
    /// Keys that were evicted a short while ago.
    pub(super) ghost: Ghost,
    /// Which commands that waited here for clients of other nodes have been served.
    pub served: Served,
}

impl Keyspace {
    /// An empty one, without an allocation. All nodes of a cluster use the same seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            table: Table::new(seed),
            counts: Counts::default(),
            second: 0,
            leaving: Vec::new(),
            parts_begun: 0,
            arriving: None,
            staged: None,
            ghost: Ghost::default(),
            served: Served::default(),
            databases: Databases::default(),
        }
    }

    /// An empty one of the same partition.
    pub(super) fn empty_twin(&self) -> Self {
        Self { second: self.second, databases: self.databases.clone(), ..Self::new(self.table.seed()) }
    }

    /// Tells the time, in Unix seconds, for access marks only.
    pub fn tick(&mut self, second: u32) {
        self.second = second;
    }

    /// Asks for what a new key changes and looks at, beside what any write does.
    #[inline]
    pub(super) fn fetch_accounts(&self) {
        near::fetch(&self.counts, size_of::<Self>() - offset_of!(Self, counts));
    }

    /// Where `key` stands.
    #[must_use]
    pub fn hash_position(&self, key: &[u8]) -> HashPosition {
        HashPosition::of(self.table.seed(), key)
    }

    /// `key` with its position.
    #[must_use]
    pub fn place<'k>(&self, key: &'k [u8]) -> Place<'k> {
        Place { key, position: self.hash_position(key) }
    }

    /// Number of keys, those that are expired and not yet removed included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// No keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// The keys of a room.
    #[must_use]
    pub fn count(&self, room: u8) -> Count {
        self.counts.of(room)
    }

    /// The keys of all rooms that have some.
    pub fn counts(&self) -> impl Iterator<Item = (u8, Count)> {
        self.counts.iter()
    }

    /// All memory held, bytes, estimated only inside collections; O(1).
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.own_bytes() + self.staged.as_deref().map_or(0, Self::own_bytes)
    }

    fn own_bytes(&self) -> usize {
        let arriving = self.arriving.as_ref().map_or(0, |arriving| arriving.heap_bytes());
        self.table.memory_bytes() + arriving + self.served.memory_bytes() + self.ghost.heap_bytes()
    }

    /// Memory of the entries and of what finds them, bytes; O(1).
    #[must_use]
    pub fn table_bytes(&self) -> usize {
        self.table.memory_bytes()
    }

    /// What the entries take, bytes: about what a copy of them costs to send. O(N) with some thousand entries each.
    #[must_use]
    pub fn entry_bytes(&self) -> usize {
        self.table.entry_bytes()
    }

    /// The entry of `key` unless it is expired; changes nothing (for replicas, and for looking only).
    #[must_use]
    pub fn peek(&self, key: &[u8], now_ms: u64) -> Option<EntryRef<'_>> {
        let slot = self.table.find(self.hash_position(key), key)?;
        Some(self.table.get(slot)).filter(|entry| !entry.is_expired(now_ms))
    }

    /// Whether `key` has an entry, expired or not.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        !self.lacks(self.place(key))
    }

    /// The slot of a living entry; an expired one is removed, and its `Delete` recorded.
    fn living(&mut self, place: Place<'_>, now_ms: u64, effects: &mut Effects) -> Option<Slot> {
        let slot = self.table.find(place.position, place.key)?;
        let entry = self.table.get(slot);
        if !entry.is_expired(now_ms) {
            if entry.has_ended_fields(now_ms) {
                // A command may look once for each of its arguments.
                let most = if effects.steps() < FIELDS_AT_ONCE { FIELDS_AT_ONCE } else { 0 };
                self.end_fields(place, now_ms, most, effects);
            }
            return Some(slot);
        }
        if !effects.is_read_only() {
            self.end(place, slot, now_ms, effects);
        }
        None
    }

    /// Removes an entry that has expired, by its own deadline or with its last field, and records it.
    fn end(&mut self, place: Place<'_>, slot: Slot, now_ms: u64, effects: &mut Effects) {
        if self.table.get(slot).deadline_ms().is_some_and(|deadline| now_ms > deadline) {
            effects.expired(place);
        } else {
            effects.fields_ended(place);
            effects.notices.add(Classes::GENERIC, "del", place.key);
            effects.delete(place);
        }
        self.remove_slot(place, slot, effects.garbage_mut());
    }

    /// Removes at `most` so many fields of a hash that have ended, unless effects are read-only, and hides the rest; returns how many
    /// were removed. One field at least has not ended.
    pub(super) fn end_fields(
        &mut self,
        place: Place<'_>,
        now_ms: u64,
        most: usize,
        effects: &mut Effects,
    ) -> usize {
        let Some(slot) = self.table.find(place.position, place.key) else { return 0 };
        let due = match self.table.get(slot).value() {
            ValueRef::Hash(hash) if !effects.is_read_only() => hash.due(now_ms, most),
            _ => Vec::new(),
        };
        for field in due.iter().map(OwnedItem::item) {
            let change = Change::Hash(HashChange::Delete { field: &field });
            self.change_collection(place, &change, effects.garbage_mut());
            effects.change(place, change);
        }
        if !due.is_empty() {
            effects.fields_ended(place);
        }
        self.change(place, |value| {
            if let Value::Hash(hash) = value {
                hash.hide(now_ms);
            }
        });
        due.len()
    }

    /// The living entry of a key, without marking an access. On primaries an expired entry is removed, and
    /// its `Delete` recorded; with read-only effects (on replicas) it is hidden.
    pub fn look(&mut self, place: Place<'_>, now_ms: u64, effects: &mut Effects) -> Option<EntryRef<'_>> {
        let slot = self.living(place, now_ms, effects)?;
        Some(self.table.get(slot))
    }

    /// As [`Self::look`], and marks an access, or a miss.
    pub fn read(&mut self, place: Place<'_>, now_ms: u64, effects: &mut Effects) -> Option<EntryRef<'_>> {
        let Some(slot) = self.living(place, now_ms, effects) else {
            self.ghost.note_miss(place.position);
            return None;
        };
        Some(self.table.touch(slot, seconds(now_ms)))
    }

    /// As [`Self::read`], for a string of at most [`SHORT_BYTES_MAX`](super::allocator::SHORT_BYTES_MAX).
    #[inline]
    pub fn read_short(&mut self, place: Place<'_>, now_ms: u64) -> Seen<'_> {
        let seen = self.table.read_short(place.position, place.key, now_ms);
        if matches!(seen, Seen::Nothing) {
            self.ghost.note_miss(place.position);
        }
        seen
    }

    /// Is nothing there, not even what has expired?
    #[must_use]
    #[inline]
    pub fn lacks(&self, place: Place<'_>) -> bool {
        self.table.find(place.position, place.key).is_none()
    }

    /// Is a key there? `None` if it, or one of its fields, has expired and is not removed yet.
    #[must_use]
    #[inline]
    pub fn has_undue(&self, place: Place<'_>, now_ms: u64) -> Option<bool> {
        let Some(slot) = self.table.find(place.position, place.key) else { return Some(false) };
        (self.table.get(slot).first_due() >= now_ms).then_some(true)
    }

    /// Changes the living value of `place` in place.
    pub fn change<R>(&mut self, place: Place<'_>, change: impl FnOnce(&mut Value) -> R) -> Option<R> {
        let slot = self.table.find(place.position, place.key)?;
        Some(self.table.change(place, slot, |value| (change(value), true)))
    }

    /// A long string, to hold on to without copying it; `None` for any other.
    pub fn share(&mut self, place: Place<'_>) -> Option<Bytes> {
        let slot = self.table.find(place.position, place.key)?;
        if self.table.get(slot).heap_bytes() < LARGE_VALUE_BYTES {
            return None;
        }
        if let Some(shared) = self.table.get(slot).to_shared() {
            return Some(shared);
        }
        // A string that was changed in place becomes one that is not changed any more.
        self.change(place, |value| if let Value::String(string) = value { string.share() } else { None });
        self.table.get(slot).to_shared()
    }

    /// Marks an access at a second of the caller's choice, as `RESTORE IDLETIME` does.
    pub fn set_access(&mut self, place: Place<'_>, second: u32) {
        if let Some(slot) = self.table.find(place.position, place.key) {
            self.table.set_access(slot, second);
        }
    }

    /// Sets value and deadline of a key, whatever was there. A large old value becomes garbage.
    pub fn put(
        &mut self,
        place: Place<'_>,
        value: ValueRef<'_>,
        deadline_ms: Option<u64>,
        garbage: &mut Garbage,
    ) {
        if let ValueRef::String(StringRef::Bytes(bytes)) = value
            && (PACKED_BYTES_MAX..LARGE_VALUE_BYTES).contains(&bytes.len())
            && let Some(value) = self.table.refill(place, bytes)
        {
            return self.put_value(place, value, deadline_ms, garbage);
        }
        self.write(place, Draft::of(place.key, value, deadline_ms, self.second), garbage);
    }

    /// As [`Self::put`], for a value that is handed over.
    pub fn put_value(
        &mut self,
        place: Place<'_>,
        value: Value,
        deadline_ms: Option<u64>,
        garbage: &mut Garbage,
    ) {
        let access = self.second;
        Draft::with(place.key, value, deadline_ms, access, |draft| self.write(place, draft, garbage));
    }

    #[inline(always)]
    pub(super) fn write(&mut self, place: Place<'_>, mut draft: Draft<'_>, garbage: &mut Garbage) {
        let (room, new) = (database::split(place.key).0, draft.deadline_ms);
        let Some(slot) = self.table.find(place.position, place.key) else {
            self.counts.add(room);
            self.counts.move_deadline(room, None, new);
            draft.heat = self.ghost.take(place.position);
            return self.table.insert(place.position, draft);
        };
        self.end_parts_of(place.key);
        let old = self.table.get(slot).deadline_ms();
        if let Some(value) = self.table.replace(place.position, slot, draft) {
            garbage.add(value);
        }
        self.counts.move_deadline(room, old, new);
    }

    /// Sets or takes away the deadline of a key; whether there was the key.
    pub fn set_deadline(&mut self, place: Place<'_>, deadline_ms: Option<u64>) -> bool {
        let Some(slot) = self.table.find(place.position, place.key) else { return false };
        let old = self.table.get(slot).deadline_ms();
        self.table.set_deadline(place.position, slot, deadline_ms);
        self.counts.move_deadline(database::split(place.key).0, old, deadline_ms);
        true
    }

    /// Removes a key; whether it was there. A large value becomes garbage.
    pub fn remove(&mut self, place: Place<'_>, garbage: &mut Garbage) -> bool {
        let Some(slot) = self.table.find(place.position, place.key) else { return false };
        self.remove_slot(place, slot, garbage);
        true
    }

    /// The same, unless its time is over, or that of one of its fields.
    #[inline]
    pub fn remove_undue(&mut self, place: Place<'_>, now_ms: u64, garbage: &mut Garbage) -> bool {
        let slot = self.table.find(place.position, place.key);
        let Some(slot) = slot.filter(|&slot| self.table.get(slot).first_due() >= now_ms) else {
            return false;
        };
        self.remove_slot(place, slot, garbage);
        true
    }

    fn remove_slot(&mut self, place: Place<'_>, slot: Slot, garbage: &mut Garbage) {
        self.leave(place, slot);
        if let Some(value) = self.table.remove(place.position, slot) {
            garbage.add(value);
        }
    }

    /// Removes a key and hands out what it held.
    pub fn take(&mut self, place: Place<'_>) -> Option<Taken> {
        let slot = self.table.find(place.position, place.key)?;
        self.leave(place, slot);
        Some(self.table.take(place.position, slot))
    }

    /// A key is about to be removed.
    fn leave(&mut self, place: Place<'_>, slot: Slot) {
        self.ghost.fit(self.table.len() - 1);
        self.end_parts_of(place.key);
        let (room, deadline_ms) = (database::split(place.key).0, self.table.get(slot).deadline_ms());
        self.counts.move_deadline(room, deadline_ms, None);
        self.counts.remove(room);
    }

    /// Removes everything; what was there is returned, to be dropped where nobody waits.
    #[must_use = "dropping the garbage may take long"]
    pub fn clear(&mut self) -> Garbage {
        let mut empty = self.empty_twin();
        empty.served = std::mem::take(&mut self.served);
        empty.parts_begun = self.parts_begun;
        let mut garbage = Garbage::default();
        self.drop_unfinished(&mut garbage);
        let old = std::mem::replace(self, empty);
        garbage.add_table(old.table);
        garbage
    }

    /// Removes all keys of a room: as long as it has keys, a look at every key of the partition.
    pub fn clear_room(&mut self, room: u8, garbage: &mut Garbage) {
        let keys = self.counts.of(room).keys;
        if keys == self.len() {
            // What arrives has no place yet, and may be of another room.
            let arriving = self.arriving.take();
            garbage.absorb(&mut self.clear());
            self.arriving = arriving;
            return;
        }
        let mut at = HashPosition::START;
        while self.counts.of(room).keys > 0
            && let Some((segment, entries)) = self.table.segment(at)
        {
            let gone: Vec<Box<[u8]>> = entries
                .iter()
                .filter(|entry| database::split(entry.key()).0 == room)
                .map(|entry| entry.key().into())
                .collect();
            for key in &gone {
                self.remove(self.place(key), garbage);
            }
            // A removal may have merged the segment with its neighbours: its end is still a border or lies inside.
            at = segment.until;
        }
    }
}

/// The access mark of a moment: Unix seconds, until 2106.
pub(crate) fn seconds(now_ms: u64) -> u32 {
    (now_ms / 1000) as u32
}
