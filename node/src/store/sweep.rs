//! Ending what is due, a bounded piece at a time.
//!
//! For: removing keys and fields whose deadline has passed, though nobody asks for them.
//! Not here: when that is done (`expire`), hiding them from readers (`keyspace`).
//!
//! Nothing lists deadlines. Each segment knows a moment before which nothing of it is due, and so does the table of all
//! segments. Where the moment has passed, the segment is walked once: what is due goes, and the rest tells the next
//! moment. It may be too early, after a removal or a later deadline; it is never too late.

use smallvec::SmallVec;

use super::keyspace::Keyspace;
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
        Some(self.table.dues.soonest).filter(|soonest| *soonest < u64::MAX)
    }

    /// Removes up to about `budget` expired keys and fields, and records it. It goes on where it has stopped. On
    /// primaries only.
    pub fn sweep(&mut self, now_ms: u64, budget: usize, effects: &mut Effects) -> Swept {
        let (mut removed, mut looked) = (0, 0);
        if self.table.dues.soonest >= now_ms {
            return Swept::NOTHING;
        }
        while let Some((range, segment)) = self.table.segment(self.table.dues.at) {
            if removed >= budget || looked >= LOOKED_MAX {
                return Swept { removed, looked, is_done: false };
            }
            looked += 1;
            if segment.soonest >= now_ms {
                self.table.dues.ahead = self.table.dues.ahead.min(segment.soonest);
                self.table.dues.at = range.until;
                continue;
            }
            looked += segment.len();
            let at = self.table.dues.at;
            removed += self.sweep_segment(at, now_ms, budget - removed, effects);
        }
        let dues = &mut self.table.dues;
        dues.soonest = dues.ahead;
        (dues.at, dues.ahead) = (HashPosition::START, u64::MAX);
        Swept { removed, looked, is_done: true }
    }

    /// Removes what is due of the segment of `at`, up to about `budget`; how much that was.
    fn sweep_segment(
        &mut self,
        at: HashPosition,
        now_ms: u64,
        budget: usize,
        effects: &mut Effects,
    ) -> usize {
        let Some((_, segment)) = self.table.segment(at) else { return 0 };
        let (mut soonest, mut removed) = (u64::MAX, 0);
        let mut due: Vec<(SmallVec<[u8; 32]>, bool)> = Vec::new();
        for entry in segment.iter() {
            let first = entry.first_due();
            if first < now_ms && due.len() < budget {
                due.push((entry.key().into(), entry.is_expired(now_ms)));
            } else {
                soonest = soonest.min(first);
            }
        }
        // What is left of a hash is told by the change to it.
        self.table.set_soonest(at, soonest);
        for (key, is_over) in &due {
            let place = self.place(key);
            if *is_over {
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
