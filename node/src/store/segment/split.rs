//! One segment becomes two, and two become one.
//!
//! For: when one is to be split, and taking entries over.
//! Not here: which are neighbours, and the directory that leads to them (`table`).

use super::{DEPTH_MAX, SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX, Segment, hash_of, hashes};
use crate::store::entry;
use crate::store::index::Reference;
use crate::store::position::HashPosition;

impl Segment {
    /// Whether it is to be split before an entry of `more` bytes is written anew.
    pub(in crate::store) fn is_full(&self, more: usize) -> bool {
        self.living_bytes() + more > SEGMENT_BYTES_MAX && self.depth < DEPTH_MAX
    }

    /// Whether it is to be split before a new entry of `more` bytes, with this hash, is written.
    ///
    /// All segments of a node grow alike, and clients would wait if all split at once. So the hash draws lots, which makes
    /// every point from half full to full equally likely.
    pub(in crate::store) fn is_ripe(&self, more: usize, hash: u64) -> bool {
        let (len, bytes) = (self.len(), self.living_bytes());
        if len < SEGMENT_ENTRIES_MAX / 2 && bytes < SEGMENT_BYTES_MAX / 2 {
            return false;
        }
        let fitting =
            SEGMENT_ENTRIES_MAX.saturating_sub(len).min(SEGMENT_BYTES_MAX.saturating_sub(bytes) / more);
        // What room was reserved for comes without a split.
        let is_drawn = !self.arena.expects_more() && (hash as u32).is_multiple_of(fitting as u32 + 1);
        (fitting == 0 || is_drawn) && self.depth < DEPTH_MAX
    }

    /// Splits it by the bit of positions behind `depth - 1` bits.
    pub(in crate::store) fn split(mut self, seed: u64, depth: u32) -> [Self; 2] {
        self.fetch_entries();
        let all: Vec<(usize, HashPosition)> =
            self.living().map(|(place, entry)| (place.start, HashPosition::of(seed, entry.key()))).collect();
        let (mut lens, mut bytes) = ([0; 2], [0; 2]);
        for &(offset, position) in &all {
            let side = position.prefix(depth) & 1;
            lens[side] += 1;
            bytes[side] += self.at(offset).packed_len();
        }
        let mut halves = [0, 1].map(|side| {
            let mut half = Self::new(depth);
            half.reserve(lens[side], bytes[side]);
            half
        });
        for (offset, position) in all {
            let hash = position.table_hash();
            halves[position.prefix(depth) & 1].adopt(seed, hash, &mut self, offset);
        }
        halves
    }

    /// Takes all entries of its neighbour over.
    pub(in crate::store) fn absorb(&mut self, seed: u64, mut neighbour: Self) {
        let offsets: Vec<usize> = neighbour.living().map(|(place, _)| place.start).collect();
        for offset in offsets {
            let hash = hash_of(seed, neighbour.at(offset));
            self.adopt(seed, hash, &mut neighbour, offset);
        }
    }

    /// Takes an entry of another segment over.
    fn adopt(&mut self, seed: u64, hash: u64, source: &mut Segment, offset: usize) {
        let entry = source.at(offset);
        let (number, bytes) = (entry.wide_number(), entry.packed());
        self.horizon = self.horizon.min(entry.first_due());
        let (moved, place) = self.arena.push(bytes.len());
        place.copy_from_slice(bytes);
        if let Some(kept) = number.and_then(|number| source.wide.remove(number)) {
            entry::set_number(place, self.wide.insert(kept));
        }
        self.index.insert(hash, Reference::new(moved), hashes(seed, &self.arena, &self.wide));
    }
}
