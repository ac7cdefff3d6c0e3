//! Removing a range of ranks from a table.
//!
//! For: leaving it as if one member had gone after the other, which copies of other releases do, without a search through
//! the order for each, and with the memory of several asked for at once.
//! Not here: which ranks (`picks`).

use std::ops::Range;

use smallvec::SmallVec;

use super::{Pair, Table};
use crate::store::near;
use crate::store::ranks::Ranked;

/// So many members go without an allocation.
const FEW: usize = 64;
/// One piece has up to this part of all members, so what is noted of it is half a byte for each.
const PIECE_PART: usize = 16;
/// To find a member in the order takes as long as to pass so many there.
const PASSED_FOR_ONE: usize = 64;

/// The last members of a table, each of which is removed or takes the place of one that is. Until all are gone, the order
/// has them by their *numbers*, the indexes that they had before.
struct Tail {
    /// The members before them, none of which moves.
    kept: u32,
    /// For each of their numbers the index now; `GONE` if it was removed.
    indexes: SmallVec<[u32; FEW]>,
    /// For each of those indexes that is left, the number of the member there.
    numbers: SmallVec<[u32; FEW]>,
}

const GONE: u32 = u32::MAX;

impl Tail {
    /// The last `count` of `len` members.
    fn new(len: usize, count: usize) -> Self {
        let numbers = (len - count) as u32..len as u32;
        Self { kept: numbers.start, indexes: numbers.clone().collect(), numbers: numbers.collect() }
    }

    /// Where any member is now.
    #[inline]
    fn index(&self, number: u32) -> u32 {
        number.checked_sub(self.kept).map_or(number, |behind| self.indexes[behind as usize])
    }

    /// A member goes, and the last one takes its place; the index of that place.
    fn remove(&mut self, number: u32) -> u32 {
        let index = self.index(number);
        let last = self.numbers.pop().expect("it has one for each that goes");
        self.indexes[(last - self.kept) as usize] = index;
        if let Some(there) = index.checked_sub(self.kept).and_then(|at| self.numbers.get_mut(at as usize)) {
            *there = last;
        }
        if let Some(behind) = number.checked_sub(self.kept) {
            self.indexes[behind as usize] = GONE;
        }
        index
    }

    /// Number and index of those that are left.
    fn moved(&self) -> impl Iterator<Item = (u32, u32)> {
        (self.kept..).zip(self.indexes.iter().copied()).filter(|&(_, index)| index != GONE)
    }
}

impl Table {
    /// As [`super::SortedSet::cut`].
    pub(super) fn cut(&mut self, ranks: Range<usize>, downwards: bool, mut see: impl FnMut(Pair<'_>)) {
        let mut left = ranks.len();
        while left > 0 {
            let count = left.min(FEW.max(self.members.len() / PIECE_PART));
            left -= count;
            let first = if downwards { ranks.start + left } else { ranks.start };
            let tail = self.take_members(first..first + count, downwards, &mut see);
            self.ranks.cut(first..first + count);
            self.renumber(&tail);
        }
    }

    /// Removes members from the table alone.
    fn take_members(&mut self, ranks: Range<usize>, downwards: bool, mut see: impl FnMut(Pair<'_>)) -> Tail {
        let mut tail = Tail::new(self.members.len(), ranks.len());
        for numbers in near::rows(self.ranks.walk(ranks, downwards)) {
            let indexes = numbers.iter().map(|&number| tail.index(number) as usize);
            self.members.fetch(indexes.clone());
            indexes.for_each(|index| self.members.fetch_place(index));
            for number in numbers {
                let index = tail.remove(number);
                let pair = self.pair(index).expect("the order has the members of the table");
                let bytes = pair.0.len();
                see(pair);
                self.bytes -= bytes;
                self.members.swap_remove(index as usize);
            }
        }
        tail
    }

    /// Tells the order where the members of a tail are now.
    fn renumber(&mut self, tail: &Tail) {
        if tail.moved().count() * PASSED_FOR_ONE >= self.members.len() {
            return self.ranks.renumber_all(|number| tail.index(number));
        }
        for moved in near::rows(tail.moved()) {
            let approach = |(number, index)| {
                let (member, score) = self.pair(index)?;
                let is_before = |other: Ranked| {
                    self.is_before(Ranked { item: tail.index(other.item), ..other }, score, &member)
                };
                Some((self.ranks.approach(Ranked { score, item: number }, is_before)?, index))
            };
            let guesses: near::Row<_> = moved.into_iter().filter_map(approach).collect();
            guesses.into_iter().for_each(|(guess, index)| self.ranks.renumber(guess, index));
        }
    }
}
