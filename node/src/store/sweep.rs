//! Ending what is due, a bounded piece at a time.
//!
//! For: removing keys and fields whose deadline has passed, though nobody asks for them.
//! Not here: finding them (`dues`), when that is done (`expire`), hiding them from readers (`keyspace`).

use super::agenda::NEVER;
use super::dues::{Found, Search};
use super::keyspace::{Keyspace, Place};
use super::position::HashPosition;
use crate::replication::effect::Effects;

/// Entries looked at in one piece: some ten microseconds.
const LOOKED_MAX: usize = 4096;

/// What [`Keyspace::sweep`] has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Swept {
    /// Keys and fields that were removed.
    pub removed: usize,
    /// Entries that were looked at for it.
    pub looked: usize,
    /// Everything that was due is gone.
    pub is_done: bool,
}

impl Swept {
    /// There was nothing to do.
    pub const NOTHING: Self = Self { removed: 0, looked: 0, is_done: true };
}

impl Keyspace {
    /// A moment before which nothing is due, Unix ms: the earliest deadline, or an earlier moment.
    #[must_use]
    pub fn next_deadline(&self) -> Option<u64> {
        Some(self.table.dues.soonest).filter(|soonest| *soonest < NEVER)
    }

    /// Has a key ended, or a field of it, and is still there?
    #[must_use]
    pub fn is_due(&self, place: Place<'_>, now_ms: u64) -> bool {
        self.table
            .find(place.position, place.key)
            .is_some_and(|slot| self.table.get(slot).first_due() < now_ms)
    }

    /// Removes up to about `budget` expired keys and fields, and records it. It goes on where it has stopped. On
    /// primaries only.
    pub fn sweep(&mut self, now_ms: u64, budget: usize, effects: &mut Effects) -> Swept {
        if self.table.dues.soonest >= now_ms {
            return Swept::NOTHING;
        }
        let (mut search, mut removed) = (Search { now_ms, most: budget, found: Vec::new(), looked: 0 }, 0);
        while let Some((range, _)) = self.table.segment(self.table.dues.at)
            && let Some(segment) = self.table.segment_index(range.from)
        {
            if removed >= budget || search.looked >= LOOKED_MAX {
                return Swept { removed, looked: search.looked, is_done: false };
            }
            search.looked += 1;
            let soonest = self.table.soonest(segment);
            if soonest >= now_ms {
                self.table.dues.ahead = self.table.dues.ahead.min(soonest);
                self.table.dues.at = range.until;
                continue;
            }
            search.most = budget - removed;
            self.table.search(segment, &mut search);
            removed += self.end_found(&mut search, effects);
        }
        let dues = &mut self.table.dues;
        dues.soonest = dues.ahead;
        (dues.at, dues.ahead) = (HashPosition::START, NEVER);
        Swept { removed, looked: search.looked, is_done: true }
    }

    /// Removes what a search has found, of each hash a field at least; how many keys and fields that were.
    fn end_found(&mut self, search: &mut Search, effects: &mut Effects) -> usize {
        let (now_ms, budget, mut removed) = (search.now_ms, search.most, 0);
        for Found { key, is_over } in search.found.drain(..) {
            let place = self.place(&key);
            if is_over {
                // Whoever looks at it removes it.
                self.look(place, now_ms, effects);
                removed += 1;
            } else {
                removed += self.end_fields(place, now_ms, budget.saturating_sub(removed).max(1), effects);
            }
        }
        removed
    }
}
