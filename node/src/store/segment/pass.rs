//! What eviction does in a segment.
//!
//! For: going through its entries, the oldest first, and giving them their heat.
//! Not here: what heat means, and which keys go (`evict`).

use super::Segment;
use crate::store::entry::{self, EntryRef, Outline};
use crate::store::evict::Heat;
use crate::store::index::Reference;
use crate::store::near;
use crate::store::position::HashPosition;

/// What a pass asks for at once, bytes: about the longest entry, and fewer lines than a core has under way.
const AHEAD_BYTES: usize = 512;

impl Segment {
    /// Asks for what a [pass](Self::pass) begins with: so many bytes at most of each allocation.
    pub(in crate::store) fn fetch_front(&self, most: usize) {
        self.arena.fetch_front(most);
        self.wide.fetch_front(most);
        self.index.fetch_front(most);
    }

    /// The offset before which no entry can have a deadline, and how many were looked at to find it. Where only keys with
    /// one are evicted, the others gather at the front.
    pub(in crate::store) fn skip_lasting(&mut self) -> (usize, usize) {
        let (mut end, mut looked) = (self.arena.bookmark(), 0);
        while let Some(offset) = self.arena.next(end)
            && let entry = self.at(offset)
            && (entry.is_dead() || entry.is_lasting())
        {
            (end, looked) = (offset + entry.packed_len(), looked + 1);
            self.arena.set_bookmark(end);
        }
        (end, looked)
    }

    /// The bucket of an entry at a position.
    pub(in crate::store) fn bucket_at(&self, seed: u64, position: HashPosition) -> Option<usize> {
        let is_there =
            |reference: Reference| HashPosition::of(seed, self.at(reference.offset()).key()) == position;
        self.index.find(position.table_hash(), is_there)
    }

    /// Gives heat and access mark to the entry at a position, if there is one.
    pub(in crate::store) fn set_heat(&mut self, seed: u64, position: HashPosition, heat: Heat, access: u32) {
        if let Some(bucket) = self.bucket_at(seed, position) {
            let entry = self.arena.at_mut(self.reference(bucket).offset());
            entry::set_heat(entry, heat);
            entry::set_access(entry, access);
        }
    }

    /// Shows the entries `from` an offset on with their offsets, the oldest first, and gives each the heat that is returned for it.
    #[inline]
    pub(in crate::store) fn pass(
        &mut self,
        from: usize,
        mut heat_of: impl FnMut(usize, EntryRef<'_>, Outline<'_>) -> Heat,
    ) {
        if from == 0 {
            self.fetch_front(usize::MAX);
        }
        let mut end = from;
        while let Some(start) = self.arena.next(end) {
            let (ahead, mut fetched, mut at) = (self.arena.next_chunk(start), 0, 0);
            let chunk = self.arena.rest_of_chunk(start);
            while let Some(entry) = EntryRef::first_of(&chunk[at..], &self.wide) {
                if entry.is_dead() {
                    at += entry.packed_len();
                    continue;
                }
                let outline = entry.outline();
                let (len, heat) = (outline.packed_len, heat_of(start + at, entry, outline));
                entry::set_heat(&mut chunk[at..], heat);
                at += len;
                // The next chunk comes at the pace at which this one is read.
                if let Some(ahead) = ahead.filter(|_| at > fetched) {
                    near::fetch(ahead.wrapping_add(fetched), AHEAD_BYTES);
                    fetched += AHEAD_BYTES;
                }
            }
            end = start + at;
        }
    }
}
