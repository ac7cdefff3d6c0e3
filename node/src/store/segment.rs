//! A segment: the entries whose positions share their top bits, as a small log with an index.
//!
//! For: finding, writing and removing entries of one segment.
//! Not here: clearing dead ones away (`compact`), splitting it in two (`split`), what eviction does (`pass`),
//! which segments there are (`table`), the bytes of an entry (`entry`).
//!
//! ```text
//! index (hash -> offset)  -->  arena: entry, entry, dead, entry …  -->  wide values
//! ```
//! Entries stand in the order in which they were written, the oldest first. One that is removed or written anew stays as
//! a dead one until an eighth of the arena is dead; then the others move together, in their order.

mod compact;
mod pass;
mod split;

use std::ops::Range;

use super::agenda::NEVER;
use super::allocator::SHORT_BYTES_MAX;
use super::arena::Arena;
use super::entry::{self, Draft, EntryRef, Outline, Taken};
use super::gather::Mover;
use super::index::{Index, REFERENCES_MAX, Reference};
use super::keyspace::{Seen, seconds};
use super::near;
use super::position::HashPosition;
use super::value::{StringRef, Value, ValueRef};
use super::wide::WideValues;

/// Most entries of a segment.
pub(super) const SEGMENT_ENTRIES_MAX: usize = REFERENCES_MAX;
/// A segment is split before its living entries take more, bytes: with those that are dead it has 64 KiB.
pub(super) const SEGMENT_BYTES_MAX: usize = 56 << 10;
/// Two neighbours merge at this sum: half of what a segment has at least when it splits, so that the two do not alternate.
pub(super) const MERGE_ENTRIES_MAX: usize = SEGMENT_ENTRIES_MAX / 4;
/// The same, of the bytes of their entries.
pub(super) const MERGE_BYTES_MAX: usize = SEGMENT_BYTES_MAX / 4;
/// A directory never has more than 2^20 places (600 million entries); behind that segments just grow.
pub(super) const DEPTH_MAX: u32 = 20;
/// An arena that has grown so far because its segment cannot be split takes no more values, bytes: they are kept beside
/// it, so that it has room for a hundred million entries.
const PACKED_ARENA_MAX: usize = 1 << 29;
/// What is asked for of an entry, bytes: a key of 16 bytes with a value of 64 takes 87.
const FETCHED_BYTES: usize = 88;

/// What finding an entry needs stands in the first line of a cache: the index and the arena's first chunk.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Segment {
    index: Index,
    arena: Arena,
    /// How many top bits of their positions its entries share.
    pub(super) depth: u32,
    /// Bytes of dead entries.
    dead: u32,
    /// No deadline of a key or of a field lies before this moment, Unix ms, unless it is listed (`dues`).
    pub(super) horizon: u64,
    wide: WideValues,
}

const _: () = assert!(size_of::<Segment>() <= 2 * near::LINE_BYTES);

impl Segment {
    pub(super) fn new(depth: u32) -> Self {
        Self {
            index: Index::default(),
            depth,
            dead: 0,
            horizon: NEVER,
            arena: Arena::default(),
            wide: WideValues::default(),
        }
    }

    /// Gives an empty one room for so many entries of so many bytes together.
    pub(super) fn reserve(&mut self, entries: usize, bytes: usize) {
        debug_assert!(self.index.is_empty());
        self.index = Index::with_room(entries.min(SEGMENT_ENTRIES_MAX));
        self.arena = Arena::with_room(bytes.min(SEGMENT_BYTES_MAX));
    }

    /// Are values kept beside the arena? Only such ones are large.
    pub(super) fn has_wide(&self) -> bool {
        self.wide.len() > 0
    }

    /// Asks for all entries: where one begins is known only when the one before it was read.
    pub(super) fn fetch_entries(&self) {
        self.index.iter().for_each(|reference| near::fetch_line(self.arena.at(reference.offset())));
    }

    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    /// Bytes of its living entries, without what is kept beside them.
    pub(super) fn living_bytes(&self) -> usize {
        self.arena.used() - self.dead as usize
    }

    /// What its living entries take, bytes.
    pub(super) fn entry_bytes(&self) -> usize {
        self.living_bytes() + self.wide.heap_bytes()
    }

    /// All allocations, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.index.heap_bytes() + self.arena.heap_bytes() + self.wide.heap_bytes()
    }

    /// What the index takes of them.
    #[cfg(test)]
    pub(super) fn index_bytes(&self) -> usize {
        self.index.heap_bytes()
    }

    /// The entry that begins at this offset of the arena.
    #[inline]
    pub(super) fn at(&self, offset: usize) -> EntryRef<'_> {
        EntryRef::new(self.arena.at(offset), &self.wide)
    }

    /// The bucket of the entry of `key`.
    #[inline(always)]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        self.index.find(
            hash,
            #[inline(always)]
            |reference| self.at(reference.offset()).is_of(key),
        )
    }

    fn reference(&self, bucket: usize) -> Reference {
        self.index.get(bucket).expect("a bucket is used at once")
    }

    /// The entry in a bucket that [`Self::find`] gave.
    #[inline]
    pub(super) fn get(&self, bucket: usize) -> EntryRef<'_> {
        self.at(self.reference(bucket).offset())
    }

    /// The entry in any bucket, of [`Self::buckets`].
    pub(super) fn at_bucket(&self, bucket: usize) -> Option<EntryRef<'_>> {
        self.index.get(bucket).map(|reference| self.at(reference.offset()))
    }

    pub(super) fn buckets(&self) -> usize {
        self.index.places()
    }

    /// All entries, the oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.living().map(|(_, entry)| entry)
    }

    /// Asks for the line of the index in which this hash is, and for where the chunks are.
    #[inline]
    pub(super) fn fetch_index(&self, hash: u64) {
        if !self.index.is_empty() {
            near::fetch_line(self.index.first_line(hash));
            self.arena.fetch_chunks();
        }
    }

    /// The entries with this hash, and some others.
    pub(super) fn iter_hash(&self, hash: u64) -> impl Iterator<Item = EntryRef<'_>> {
        self.index.iter_hash(hash).map(|reference| self.at(reference.offset()))
    }

    /// Asks for the entry that most likely has this hash; false if there is none.
    #[inline]
    pub(super) fn fetch_entry(&self, hash: u64) -> bool {
        let likeliest = self.index.likeliest(hash);
        likeliest.inspect(|reference| near::fetch(self.arena.at(reference.offset()), FETCHED_BYTES)).is_some()
    }

    /// Does that entry, if there is one, have much more than was asked for?
    #[inline]
    pub(super) fn is_long(&self, hash: u64) -> Option<bool> {
        let entry = self.at(self.index.likeliest(hash)?.offset());
        Some(entry.packed_len() > FETCHED_BYTES + near::LINE_BYTES || entry.wide_number().is_some())
    }

    /// Asks for all of it; if its value is kept elsewhere, for where that is listed, which is returned.
    #[inline]
    pub(super) fn fetch_rest(&self, hash: u64) -> Option<(&WideValues, u32)> {
        let offset = self.index.likeliest(hash)?.offset();
        let entry = self.at(offset);
        let Some(number) = entry.wide_number() else {
            near::fetch(self.arena.at(offset), entry.packed_len());
            return None;
        };
        self.wide.fetch_room(number);
        Some((&self.wide, number))
    }

    /// Asks for the place of a new entry.
    pub(super) fn fetch_end(&self) {
        near::fetch(self.arena.end(), FETCHED_BYTES);
        self.wide.fetch_free();
    }

    /// All entries, with their places in the arena.
    fn living(&self) -> impl Iterator<Item = (Range<usize>, EntryRef<'_>)> {
        let mut at = 0;
        std::iter::from_fn(move || {
            loop {
                let offset = self.arena.next(at)?;
                let entry = self.at(offset);
                at = offset + entry.packed_len();
                if !entry.is_dead() {
                    return Some((offset..at, entry));
                }
            }
        })
    }

    /// The string of `key`, with its access marked and counted as a use, if nothing about it is due, and it has at most
    /// [`SHORT_BYTES_MAX`].
    #[inline(always)]
    pub(super) fn read_short(&mut self, hash: u64, key: &[u8], now_ms: u64) -> Seen<'_> {
        let Some(offset) = self.index.likeliest(hash).map(Reference::offset) else { return Seen::Nothing };
        if let Some(string) = self.at(offset).living_string_of(key, now_ms) {
            let entry = self.arena.at_mut(offset);
            entry::touch(entry, seconds(now_ms));
            return Seen::String(StringRef::Bytes(&entry[string]));
        }
        self.read_any_short(hash, key, now_ms)
    }

    /// The same for an entry that is not the likeliest, or whose string does not lie in it.
    #[inline(never)]
    fn read_any_short(&mut self, hash: u64, key: &[u8], now_ms: u64) -> Seen<'_> {
        let Some(place) = self.find(hash, key) else { return Seen::Nothing };
        let entry = self.get(place);
        let is_short = matches!(entry.value(), ValueRef::String(string) if string.len() <= SHORT_BYTES_MAX);
        if !is_short || entry.is_expired(now_ms) {
            return Seen::Other;
        }
        match self.touch(place, seconds(now_ms)).value() {
            ValueRef::String(string) => Seen::String(string),
            _ => Seen::Other,
        }
    }

    /// Marks an access, and counts it as a use.
    #[inline]
    pub(super) fn touch(&mut self, bucket: usize, access: u32) -> EntryRef<'_> {
        let entry = self.arena.at_mut(self.reference(bucket).offset());
        entry::touch(entry, access);
        EntryRef::new(entry, &self.wide)
    }

    /// Marks an access that is no use.
    pub(super) fn set_access(&mut self, bucket: usize, access: u32) {
        let offset = self.reference(bucket).offset();
        entry::set_access(self.arena.at_mut(offset), access);
    }

    /// Writes an entry behind all others and returns its offset.
    fn append(&mut self, draft: Draft<'_>) -> usize {
        let draft = if self.arena.used() > PACKED_ARENA_MAX { draft.widened() } else { draft };
        let (offset, place) = self.arena.push(draft.packed_len());
        draft.write(place, &mut self.wide);
        offset
    }

    /// Writes an entry whose key is not there.
    pub(super) fn insert(&mut self, seed: u64, hash: u64, draft: Draft<'_>) {
        let offset = self.append(draft);
        if self.index.len() == self.index.room() {
            self.fetch_entries();
        }
        self.index.insert(hash, Reference::new(offset), hashes(seed, &self.arena, &self.wide));
    }

    /// Overwrites an entry in its place, if there is room; see [`Draft::overwrite`].
    #[inline(always)]
    pub(super) fn overwrite<'a>(
        &mut self,
        bucket: usize,
        draft: Draft<'a>,
    ) -> Result<Option<Value>, Draft<'a>> {
        let offset = self.reference(bucket).offset();
        draft.overwrite(self.arena.at_mut(offset), &mut self.wide)
    }

    /// Writes an entry anew, behind all others; the old value is returned if it was kept beside the arena.
    pub(super) fn replace(&mut self, bucket: usize, mut draft: Draft<'_>) -> Option<Value> {
        let reference = self.reference(bucket);
        draft.heat = self.get(bucket).heat();
        draft.was_used |= self.get(bucket).was_used();
        let old = self.bury(reference.offset());
        let offset = self.append(draft);
        self.refer(bucket, Reference::new(offset));
        self.tidy();
        old
    }

    fn refer(&mut self, bucket: usize, reference: Reference) {
        if let Some(place) = self.index.get_mut(bucket) {
            *place = reference;
        }
    }

    /// Changes the deadline in place, if there is room.
    pub(super) fn set_deadline(&mut self, bucket: usize, deadline_ms: Option<u64>) -> bool {
        let offset = self.reference(bucket).offset();
        entry::set_deadline(self.arena.at_mut(offset), deadline_ms)
    }

    /// Writes an entry anew with another deadline.
    pub(super) fn move_deadline(&mut self, bucket: usize, deadline_ms: Option<u64>) {
        let key: Box<[u8]> = self.get(bucket).key().into();
        let access = self.get(bucket).access();
        let value = self.take_value(bucket);
        Draft::with(&key, value, deadline_ms, access, |draft| self.replace(bucket, draft));
    }

    /// Changes the value of an entry, which is kept beside the arena under this number.
    pub(super) fn change<R>(&mut self, number: u32, change: impl FnOnce(&mut Value) -> R) -> R {
        self.wide.change(number, |wide| change(wide.value_mut()))
    }

    /// The value of an entry that is removed or written anew at once.
    fn take_value(&mut self, bucket: usize) -> Value {
        match self.get(bucket).wide_number().and_then(|number| self.wide.remove(number)) {
            Some(wide) => wide.into_value(),
            None => self.get(bucket).to_value(),
        }
    }

    /// Removes an entry; its value is returned if it was kept beside the arena.
    pub(super) fn remove(&mut self, seed: u64, hash: u64, bucket: usize) -> Option<Value> {
        let reference = self.reference(bucket);
        self.index.remove(hash, bucket);
        let old = self.bury(reference.offset());
        self.tidy();
        self.index.shrink(hashes(seed, &self.arena, &self.wide));
        old
    }

    /// Removes an entry and hands out what it held.
    pub(super) fn take(&mut self, seed: u64, hash: u64, bucket: usize) -> Taken {
        let deadline_ms = self.get(bucket).deadline_ms();
        let value = self.take_value(bucket);
        self.remove(seed, hash, bucket);
        Taken { value, deadline_ms }
    }

    /// Its bytes are of no use any more.
    fn bury(&mut self, offset: usize) -> Option<Value> {
        let entry = self.at(offset);
        let (len, number) = (entry.packed_len(), entry.wide_number());
        entry::bury(self.arena.at_mut(offset));
        self.dead += len as u32;
        number.and_then(|number| self.wide.remove(number)).map(|wide| wide.into_value())
    }

    /// Moves allocations that are scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        self.index.gather(mover);
        self.arena.gather(mover);
        self.wide.gather(mover);
    }

    /// Derives every relation again.
    ///
    /// # Panics
    /// When one does not hold.
    pub(super) fn check(&self) {
        let (mut living, mut used, mut at, mut wide) = (0, 0, 0, 0);
        while let Some(offset) = self.arena.next(at) {
            let entry = self.at(offset);
            at = offset + entry.packed_len();
            used += entry.packed_len();
            if entry.is_dead() {
                continue;
            }
            living += 1;
            assert!(
                offset >= self.arena.bookmark() || entry.is_lasting(),
                "no deadline is before the bookmark"
            );
            let Outline { key, packed_len, heap_bytes } = entry.outline();
            assert_eq!((key, packed_len, heap_bytes), (entry.key(), entry.packed_len(), entry.heap_bytes()));
            if let Some(number) = entry.wide_number() {
                assert!(self.wide.get(number).is_some(), "a value is where its entry says");
                wide += 1;
            }
        }
        assert_eq!((living, used), (self.index.len(), self.arena.used()), "entries and bytes of the arena");
        assert_eq!(wide, self.wide.len(), "values beside the arena");
        let referred: usize =
            self.index.iter().map(|reference| self.at(reference.offset()).packed_len()).sum();
        assert_eq!(referred, self.living_bytes(), "living bytes");
        assert!(self.index.iter().all(|reference| !self.at(reference.offset()).is_dead()));
        self.wide.check();
        self.arena.check();
    }
}

fn hash_of(seed: u64, entry: EntryRef<'_>) -> u64 {
    HashPosition::of(seed, entry.key()).table_hash()
}

/// The hash of what a reference leads to, for an index whose references have to move.
fn hashes(seed: u64, arena: &Arena, wide: &WideValues) -> impl Fn(Reference) -> u64 {
    move |reference| hash_of(seed, EntryRef::new(arena.at(reference.offset()), wide))
}
