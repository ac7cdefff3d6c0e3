//! How a copy's content came about: the positions that it went through, and where its last effects took place.
//!
//! For: finding out what two copies differ in. Each has gone a *path*, one era after the other; up to the last
//! position that lies on both paths they had the same content, and since then each has changed only at the places
//! that its *backlog* names. So the present state of those places brings one copy to where the other stands, whether
//! it is behind, ahead or both.
//! Not here: who tells whom (`primary`, `replica`), what stands at a place (`store::stream`), watched places (`untouched`).

use std::collections::VecDeque;

use korum_protocol::id::{Epoch, Position};
use smallvec::SmallVec;

use super::untouched::Untouched;
use crate::store::HashPosition;
use crate::store::gather::Mover;

/// The last position of each era that a copy went through, oldest first; the last one is where it stands.
pub type Path = SmallVec<[Position; 2]>;

/// Eras of a path that are remembered: what lies further back is streamed.
pub const PATH_MAX: usize = 8;
/// There is room for one watched place beside so many effects of the backlog, which take more memory than it does.
const EFFECTS_PER_WATCHED: usize = 8;
/// Watched places that are remembered at most: each new one is compared with all.
const PLACES_MAX: usize = 256;
/// A watch lasts for so many laps: the first may be nearly over, and it may begin behind effects that are not counted yet.
const WATCHED_LAPS: u8 = 3;

/// One copy's path and backlog.
#[derive(Debug, Default)]
pub struct History {
    /// Empty: nothing is known of the content.
    path: Path,
    /// Where the last effects took place, the latest at the end; each counts one position.
    backlog: VecDeque<HashPosition>,
    /// Of the era in which it stands.
    untouched: Option<Box<Untouched>>,
    /// Most effects that are remembered.
    backlog_max: u32,
    /// Others may have copies that are to be brought up to date one day.
    is_kept: bool,
    /// After so many laps of the backlog it no longer reaches back to where somebody began to watch.
    watched_laps: u8,
}

impl History {
    /// Of a copy of which nothing is known, and which will remember so many effects.
    #[must_use]
    pub fn new(backlog_max: usize) -> Self {
        let mut history = Self::default();
        history.set_backlog_max(backlog_max);
        history
    }

    /// From now on it remembers so many effects.
    pub fn set_backlog_max(&mut self, backlog_max: usize) {
        if backlog_max < self.backlog_max as usize {
            self.untouched = None;
        }
        self.backlog_max = backlog_max.try_into().unwrap_or(u32::MAX);
        if self.backlog.capacity() > backlog_max {
            self.backlog.drain(..self.backlog.len().saturating_sub(backlog_max));
            self.backlog.shrink_to_fit();
        }
    }

    /// How far the copy has come; `None` while it is incomplete or nothing is known of it.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.path.last().copied()
    }

    /// Effects of the era in which the copy stands.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.path.last().map_or(0, |last| last.sequence)
    }

    /// The positions that it went through.
    #[must_use]
    pub fn path(&self) -> &[Position] {
        &self.path
    }

    /// Memory of the backlog and of watched places, bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.backlog.capacity() * size_of::<HashPosition>()
            + self.untouched.as_deref().map_or(0, Untouched::memory_bytes)
    }

    /// Moves the backlog, if it is scattered.
    pub fn gather(&mut self, mover: &mut Mover) {
        mover.queue(&mut self.backlog);
    }

    /// Effects are remembered, or (where there is nobody who could have missed them) not.
    pub fn keep(&mut self, is_kept: bool) {
        if self.is_kept && !is_kept && self.watched_laps == 0 {
            self.backlog = VecDeque::new();
        }
        self.is_kept = is_kept;
    }

    /// A key is watched: effects are remembered, whether or not others have copies, for as long as they can lead back here.
    pub fn watch(&mut self) {
        self.watched_laps = WATCHED_LAPS;
    }

    /// The same, for the key at a place from a `sequence` of this era on, which is not in the past. Of that place it tries to
    /// know also what the backlog no longer does.
    pub fn watch_place(&mut self, place: HashPosition, sequence: u64) {
        self.watch();
        let most = (self.backlog_max as usize / EFFECTS_PER_WATCHED).min(PLACES_MAX);
        self.untouched.get_or_insert_default().watch(place, sequence, most);
    }

    /// Certainly no effect took place at `place` since `position`. False on any doubt: the position is not on this
    /// path, nothing reaches back to it, something happened everywhere.
    #[must_use]
    pub fn is_untouched_since(&self, position: Position, place: HashPosition) -> bool {
        let first = self.untouched.as_ref().and_then(|untouched| untouched.since(place));
        let covers = |(first, now): (u64, Position)| {
            now.era == position.era && (first..=now.sequence).contains(&position.sequence)
        };
        first.zip(self.position()).is_some_and(covers)
            || self.since(position).is_some_and(|mut places| places.all(|touched| touched != place))
    }

    /// This copy is its partition's primary from now on: its content is where the era begins.
    pub fn begin(&mut self, era: Epoch) {
        // An era without effects lies on the path at its own beginning, where the one before it ended.
        let mut is_first = true;
        self.path.retain(|end| std::mem::take(&mut is_first) || end.sequence > 0);
        if self.path.len() >= PATH_MAX {
            self.path.remove(0);
        }
        self.path.push(Position { era, sequence: 0 });
        self.untouched = None;
    }

    /// An effect took place at `place`; `None`: everywhere.
    #[inline]
    pub fn step(&mut self, place: Option<HashPosition>) {
        let Some(last) = self.path.last_mut() else { return };
        last.sequence += 1;
        if let Some(untouched) = &mut self.untouched {
            untouched.touch(place, last.sequence);
        }
        if self.watched_laps > 0 && last.sequence.is_multiple_of(self.backlog_max.into()) {
            self.watched_laps -= 1;
            if self.watched_laps == 0 && !self.is_kept {
                self.backlog = VecDeque::new();
            }
        }
        match place {
            Some(place) if (self.is_kept || self.watched_laps > 0) && self.backlog_max > 0 => {
                self.remember(place);
            }
            _ => self.backlog.clear(),
        }
    }

    /// The content is not that of any position any more.
    pub fn forget(&mut self) {
        self.path.clear();
        (self.backlog, self.untouched) = (VecDeque::new(), None);
    }

    /// The content was replaced by that of a copy with this path.
    pub fn replace(&mut self, path: &[Position]) {
        self.forget();
        self.path.extend_from_slice(path);
    }

    /// Where the last effects took place, as far as they are remembered, the latest at the end.
    pub fn backlog(&self) -> impl ExactSizeIterator<Item = HashPosition> {
        self.backlog.iter().copied()
    }

    /// The end of the backlog, behind which the next effect is remembered.
    #[must_use]
    pub fn last_step(&self) -> Option<&HashPosition> {
        self.backlog.back()
    }

    /// The content is again that of a copy that had this path and this backlog.
    pub fn resume(&mut self, path: &[Position], backlog: &[HashPosition]) {
        self.replace(path);
        self.remember_last(backlog);
    }

    /// The last position that lies on this path and on another.
    ///
    /// In one era one primary hands out the numbers, and it began at one position: two paths through the same era
    /// agree up to the shorter part of it.
    #[must_use]
    pub fn common(&self, other: &[Position]) -> Option<Position> {
        let in_both = |own: &Position| {
            let theirs = other.iter().find(|theirs| theirs.era == own.era)?;
            Some(Position { era: own.era, sequence: own.sequence.min(theirs.sequence) })
        };
        self.path.iter().rev().find_map(in_both)
    }

    /// Where the effects since a position of this path took place, in order; `None` where the backlog does not
    /// reach back.
    #[must_use]
    pub fn since(&self, position: Position) -> Option<impl ExactSizeIterator<Item = HashPosition>> {
        let steps = self.steps_since(position)?;
        let start = self.backlog.len().checked_sub(steps)?;
        Some(self.backlog.range(start..).copied())
    }

    fn steps_since(&self, position: Position) -> Option<usize> {
        let at = self.path.iter().rposition(|end| end.era == position.era)?;
        let first = self.path[at].sequence.checked_sub(position.sequence)?;
        let later = self.path[at + 1..].iter().map(|end| end.sequence);
        usize::try_from(later.fold(first, u64::saturating_add)).ok()
    }

    /// The copy has left its own path at `common` and follows another's from there, whose effects since then took
    /// place at `steps`.
    pub fn follow(&mut self, common: Position, path: &[Position], steps: &[HashPosition]) {
        let own = self.steps_since(common).unwrap_or(usize::MAX);
        self.backlog.truncate(self.backlog.len().saturating_sub(own));
        self.untouched = None;
        self.path.clear();
        self.path.extend_from_slice(path);
        self.remember_last(steps);
    }

    fn remember_last(&mut self, steps: &[HashPosition]) {
        for &step in &steps[steps.len().saturating_sub(self.backlog_max as usize)..] {
            self.remember(step);
        }
    }

    fn remember(&mut self, place: HashPosition) {
        let most = self.backlog_max as usize;
        if self.backlog.len() >= most {
            self.backlog.pop_front();
        } else if self.backlog.len() == self.backlog.capacity() {
            // Twice as much, but never more than may be kept.
            let more = self.backlog.len().max(4).min(most - self.backlog.len());
            self.backlog.reserve_exact(more);
        }
        self.backlog.push_back(place);
    }
}

#[cfg(test)]
#[path = "history_tests.rs"]
mod tests;
