//! Deriving every relation of the store again.
//!
//! For: tests and simulations, after each step.

use super::counts::Counts;
use super::database;
use super::keyspace::Keyspace;
use super::position::HashPosition;
use super::segment::{DEPTH_MAX, SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX};
use super::table::Table;

impl Keyspace {
    /// Derives every account and index again.
    ///
    /// # Panics
    /// When one does not hold. For tests and simulations.
    pub fn check(&self) {
        self.table.check();
        let mut counts = Counts::default();
        let mut at = HashPosition::START;
        while let Some((range, segment)) = self.table.segment(at) {
            for entry in segment.iter() {
                let room = database::split(entry.key()).0;
                counts.add(room);
                counts.move_deadline(room, None, entry.deadline_ms());
            }
            at = range.until;
        }
        assert_eq!(self.counts, counts, "keys of each room, and their deadlines");
    }
}

impl Table {
    /// Derives every relation again.
    ///
    /// # Panics
    /// When one does not hold.
    pub(super) fn check(&self) {
        if self.len == 0 {
            assert!(self.directory.is_empty() && self.segments.is_empty() && self.free.is_empty());
            assert_eq!((self.depth, self.deepest, self.segment_bytes), (0, 0, 0));
            return;
        }
        assert_eq!(self.directory.len(), 1 << self.depth);
        let (mut at, mut len, mut used, mut deepest, mut bytes) = (HashPosition::START, 0, 0, 0, 0);
        while let Some((range, segment)) = self.segment(at) {
            let index = self.segment_index(at).expect("it was just found");
            let depth = segment.depth;
            assert_eq!(range.from, at, "segments follow each other");
            let width = self.depth - depth;
            let first = at.prefix(depth) << width;
            assert!(self.directory[first..first + (1 << width)].iter().all(|&place| place as usize == index));
            assert!(segment.len() <= SEGMENT_ENTRIES_MAX || depth == DEPTH_MAX);
            assert!(segment.living_bytes() <= SEGMENT_BYTES_MAX || depth == DEPTH_MAX);
            segment.check();
            assert!(self.dues.soonest <= self.soonest(index), "nothing is due before the soonest");
            let is_ahead = range.until > self.dues.at;
            assert!(is_ahead || self.dues.ahead <= self.soonest(index), "nor before what the search knows");
            for entry in segment.iter() {
                let position = HashPosition::of(self.seed, entry.key());
                assert!(range.contains(position), "an entry is in its segment");
                assert!(self.find(position, entry.key()).is_some(), "an entry is found");
                let known = segment.horizon.min(self.dues.agenda(index).due_at(position));
                assert!(known <= entry.first_due(), "what is due before the horizon is listed");
            }
            deepest += usize::from(depth == self.depth);
            bytes += segment.heap_bytes();
            len += segment.len();
            used += 1;
            at = range.until;
        }
        assert_eq!(at, HashPosition::END);
        assert_eq!((self.len, self.deepest, self.segment_bytes), (len, deepest, bytes));
        assert_eq!(self.segments.len(), used + self.free.len());
    }
}
