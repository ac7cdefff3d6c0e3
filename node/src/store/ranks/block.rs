//! Some hundred items of an order.
//!
//! For: a removal that moves the items on its nearer side, so that taking the first one, as queues do, moves none.
//! Not here: which block an item is in (`ranks`).

use std::ops::Range;

use super::Ranked;
use crate::store::gather::{Mover, Scattered};
use crate::store::growth::clone_with_room;

/// Most items of a block.
pub(super) const BLOCK_ITEMS_MAX: usize = 256;

/// Items in order.
#[derive(Debug)]
pub(super) struct Block {
    /// As in `row`, which a search would have to fetch for each block that it asks.
    last: Ranked,
    /// So many at the front of `row` are gone.
    gone: u32,
    /// With room for all that it may have; the first block of all grows to that.
    row: Vec<Ranked>,
}

impl Block {
    /// Of these items, at least one, with room for so many.
    pub(super) fn of(items: &[Ranked], room: usize) -> Self {
        let mut block = Self { last: items[0], gone: 0, row: Vec::with_capacity(room) };
        block.append(items);
        block
    }

    #[inline]
    pub(super) fn items(&self) -> &[Ranked] {
        &self.row[self.gone as usize..]
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.row.len() - self.gone as usize
    }

    #[inline]
    pub(super) fn last(&self) -> Ranked {
        self.last
    }

    /// Items that fit its allocation.
    pub(super) fn room(&self) -> usize {
        self.row.capacity()
    }

    /// The items that move when the one at this offset goes.
    pub(super) fn nearer_side(&self, offset: usize) -> &[Ranked] {
        let (before, behind) = self.items().split_at(offset);
        if before.len() < behind.len() { before } else { behind }
    }

    /// Gives an item another number.
    pub(super) fn renumber(&mut self, offset: usize, number: u32) {
        self.row[self.gone as usize + offset].item = number;
        if offset + 1 == self.len() {
            self.last.item = number;
        }
    }

    /// The same with all.
    pub(super) fn renumber_all(&mut self, number: impl Fn(u32) -> u32) {
        self.row[self.gone as usize..].iter_mut().for_each(|ranked| ranked.item = number(ranked.item));
        self.note_last();
    }

    /// Adds an item to one that is not full.
    pub(super) fn insert(&mut self, offset: usize, item: Ranked) {
        let first = self.gone as usize;
        if first > 0 && 2 * offset < self.len() {
            self.row.copy_within(first..first + offset, first - 1);
            self.row[first - 1 + offset] = item;
            self.gone -= 1;
        } else {
            self.make_room(1);
            self.row.insert(self.gone as usize + offset, item);
            self.note_last();
        }
    }

    /// Inserts an item into a full one; gives the second half.
    pub(super) fn halve(&mut self, offset: usize, item: Ranked) -> Self {
        let half = BLOCK_ITEMS_MAX / 2;
        let mut rest = Self::of(&self.items()[half..], BLOCK_ITEMS_MAX);
        self.remove(half..self.len());
        let (block, offset) = if offset > half { (&mut rest, offset - half) } else { (self, offset) };
        block.insert(offset, item);
        rest
    }

    /// Adds items behind its own.
    pub(super) fn append(&mut self, items: &[Ranked]) {
        self.make_room(items.len());
        self.row.extend_from_slice(items);
        self.note_last();
    }

    /// Removes the items at these offsets.
    pub(super) fn remove(&mut self, offsets: Range<usize>) {
        let first = self.gone as usize;
        if offsets.start < self.len() - offsets.end {
            self.row.copy_within(first..first + offsets.start, first + offsets.len());
            self.gone += offsets.len() as u32;
        } else {
            self.row.drain(first + offsets.start..first + offsets.end);
            self.note_last();
        }
    }

    /// Takes back the room at its front, if so many do not fit behind its items.
    fn make_room(&mut self, more: usize) {
        if self.row.len() + more > self.room() {
            self.row.drain(..std::mem::take(&mut self.gone) as usize);
        }
    }

    fn note_last(&mut self) {
        self.last = self.items().last().copied().unwrap_or(self.last);
    }
}

impl Clone for Block {
    fn clone(&self) -> Self {
        Self { row: clone_with_room(&self.row), ..*self }
    }
}

impl Scattered for Block {
    fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.row);
    }
}
