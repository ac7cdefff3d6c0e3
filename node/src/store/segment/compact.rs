//! Clearing the dead entries of a segment away.
//!
//! For: when that is worth while, and moving the living ones together, in their order.
//! Not here: moving allocations together (`gather`).

use super::Segment;
use crate::store::arena::Arena;
use crate::store::entry::{self, EntryRef};
use crate::store::moves::Moves;
use crate::store::wide::WideValues;

/// So many dead bytes are not worth moving anything.
const DEAD_BYTES_MIN: usize = 256;

impl Segment {
    /// Moves the living entries together when much is dead.
    pub(super) fn tidy(&mut self) {
        let dead = self.dead as usize;
        if dead > DEAD_BYTES_MIN.max(self.arena.used() / 8) || self.wide.is_sparse() || self.index.is_empty()
        {
            self.compact();
        }
    }

    /// Moves the living entries together if what is dead is more than a `part` of all that they take; their bytes if so.
    pub(in crate::store) fn compact_dead(&mut self, part: usize) -> usize {
        if part * self.dead as usize <= self.entry_bytes() {
            return 0;
        }
        self.compact();
        self.living_bytes()
    }

    fn compact(&mut self) {
        if self.index.is_empty() {
            (self.arena, self.wide, self.dead) = (Arena::default(), WideValues::default(), 0);
            return;
        }
        if self.wide.is_sparse() {
            self.renumber();
        }
        let (mut at, mut end, mut moves) = (0, 0, Moves::default());
        while let Some(offset) = self.arena.next(at) {
            let (room, mut run) = (self.arena.room(end), 0);
            let rest = self.arena.rest_of_chunk(offset);
            while let Some(entry) = EntryRef::first_of(&rest[run..], &self.wide).filter(|it| !it.is_dead())
                && let longer = run + entry.packed_len()
                && (run == 0 || longer <= room)
            {
                run = longer;
            }
            if run == 0 {
                at = offset + self.at(offset).packed_len();
            } else {
                at = offset + run;
                moves.add(offset..at, self.arena.slide(offset..at, &mut end));
            }
        }
        self.arena.truncate(end, self.living_bytes());
        self.dead = 0;
        self.index.redirect(moves.redirection());
    }

    /// Keeps the values beside the arena close together.
    fn renumber(&mut self) {
        let mut wide = WideValues::default();
        let places: Vec<usize> = self.living().map(|(place, _)| place.start).collect();
        for offset in places {
            if let Some(kept) = self.at(offset).wide_number().and_then(|number| self.wide.remove(number)) {
                entry::set_number(self.arena.at_mut(offset), wide.insert(kept));
            }
        }
        self.wide = wide;
    }
}
