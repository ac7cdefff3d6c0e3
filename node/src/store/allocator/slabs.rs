//! Which blocks of which slabs are free.
//!
//! For: the sizes of blocks, a block of a size, giving it back, and what the system may have back. Pure.
//! Not here: memory, locks (`pool`).
//!
//! ```text
//! fresh ──▶ with gaps ◀──▶ full
//!   ▲          ▲ │
//!   │          │ ▼
//! spared ◀──── empty
//! ```
//! A slab has blocks of one size until it is empty. The one that was full last is filled first: so single gaps close at
//! once, and slabs that have been thinning out for long get empty. Those that are to be left are filled last.

use std::ops::Range;

use super::{SHORT_BYTES_MAX, TINY_BYTES_MAX};
use crate::store::near::LINE_BYTES;

/// Bytes of a slab: those of a page of mimalloc, so that `gather` counts both alike.
pub const SLAB_BYTES: usize = 64 << 10;
/// All numbers of classes are below this; not each is one.
pub const CLASSES: usize = SHORT_BYTES_MAX / LINE_BYTES + 1;
/// Smaller gaps of a slab have hardly a whole page of the system, bytes.
const GAPS_BYTES_MIN: usize = SLAB_BYTES / 4;
const NONE: u32 = u32::MAX;

const _: () = assert!(SLAB_BYTES / (TINY_BYTES_MAX + 1) < u128::BITS as usize);

/// A size of blocks, in lines of a cache: the largest of which as many fit into a slab.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Class(u8);

/// For each number of lines.
static CLASS_OF: [Class; CLASSES] = {
    let (mut all, mut lines) = ([Class(0); _], 1);
    while lines < CLASSES {
        let largest = SLAB_BYTES / LINE_BYTES / (SLAB_BYTES / LINE_BYTES / lines);
        all[lines] = Class(if largest < CLASSES { largest } else { CLASSES - 1 } as u8);
        lines += 1;
    }
    all
};

impl Class {
    /// For more than [`TINY_BYTES_MAX`] bytes, up to [`SHORT_BYTES_MAX`].
    #[inline]
    pub fn of(bytes: usize) -> Self {
        CLASS_OF[bytes.div_ceil(LINE_BYTES)]
    }

    #[inline]
    pub fn number(self) -> usize {
        self.0.into()
    }

    #[inline]
    pub fn bytes(self) -> usize {
        self.number() * LINE_BYTES
    }

    /// A bit for each block of a slab.
    fn all_blocks(self) -> u128 {
        u128::MAX >> (u128::BITS - SLAB_BYTES as u32 / self.bytes() as u32)
    }
}

/// What is known of a slab; zeros for one that was never used.
#[derive(Clone, Copy, Default, Debug)]
pub struct Slab {
    /// A bit for each block that is free.
    free: u128,
    /// Its neighbours in its list.
    before: u32,
    after: u32,
    class: u8,
    is_empty: bool,
    /// No block was freed since the system got the memory of its gaps.
    is_hollow: bool,
}

/// A slab that is used, and has gaps.
#[derive(Clone, Copy, Debug)]
pub struct Thin {
    pub number: u32,
    pub class: Class,
    /// Blocks.
    pub free: u8,
}

impl Thin {
    /// What is free, bytes.
    pub fn gaps(self) -> usize {
        usize::from(self.free) * self.class.bytes()
    }
}

/// The free blocks of a slab, taken out for the system to have their memory.
pub struct Gaps {
    number: usize,
    class: Class,
    blocks: u128,
}

impl Gaps {
    /// The offsets of those that are neighbours.
    pub fn runs(&self) -> impl Iterator<Item = Range<usize>> {
        let (mut rest, offset) =
            (self.blocks, |block: u32| self.number * SLAB_BYTES + block as usize * self.class.bytes());
        std::iter::from_fn(move || {
            let start = rest.trailing_zeros();
            let end = start + rest.checked_shr(start)?.trailing_ones();
            rest &= u128::MAX << end;
            Some(offset(start)..offset(end))
        })
    }
}

/// Slabs that are linked by their records.
#[derive(Clone, Copy)]
struct List {
    first: u32,
    last: u32,
    len: u32,
}

impl List {
    const EMPTY: Self = Self { first: NONE, last: NONE, len: 0 };

    fn first(self) -> Option<usize> {
        (self.len > 0).then_some(self.first as usize)
    }

    fn push(&mut self, slabs: &mut [Slab], number: usize) {
        let after = self.first;
        self.join(slabs, NONE, number as u32);
        self.join(slabs, number as u32, after);
        self.len += 1;
    }

    fn push_last(&mut self, slabs: &mut [Slab], number: usize) {
        self.join(slabs, self.last, number as u32);
        self.join(slabs, number as u32, NONE);
        self.len += 1;
    }

    fn remove(&mut self, slabs: &mut [Slab], number: usize) {
        let Slab { before, after, .. } = slabs[number];
        self.join(slabs, before, after);
        self.len -= 1;
    }

    /// Makes neighbours of two slabs, or of one and an end of the list.
    fn join(&mut self, slabs: &mut [Slab], before: u32, after: u32) {
        *slabs.get_mut(before as usize).map_or(&mut self.first, |slab| &mut slab.after) = after;
        *slabs.get_mut(after as usize).map_or(&mut self.last, |slab| &mut slab.before) = before;
    }

    fn pop(&mut self, slabs: &mut [Slab]) -> Option<usize> {
        self.first().inspect(|&first| self.remove(slabs, first))
    }
}

/// The slabs of a pool. A block is known by its offset, bytes.
pub struct Slabs<'a> {
    all: &'a mut [Slab],
    /// Those from this number on were never used.
    begun: usize,
    with_gaps: [List; CLASSES],
    /// These may have memory.
    empty: List,
    /// These have none.
    fresh: List,
}

impl<'a> Slabs<'a> {
    /// Without any.
    pub const fn new() -> Self {
        let none = List::EMPTY;
        Self { all: &mut [], begun: 0, with_gaps: [none; _], empty: none, fresh: none }
    }

    /// There are more: the present records, and zeros behind them.
    pub fn grow(&mut self, all: &'a mut [Slab]) {
        self.all = all;
    }

    /// How many were ever used: the first so many.
    pub fn begun(&self) -> usize {
        self.begun
    }

    /// How many are empty, and may have memory.
    pub fn empty(&self) -> usize {
        self.empty.len as usize
    }

    /// How many are neither empty nor fresh.
    pub fn used(&self) -> usize {
        self.begun - self.empty() - self.fresh.len as usize
    }

    /// Is there a block of this class without another slab?
    pub fn has_gaps(&self, class: Class) -> bool {
        self.with_gaps[class.number()].len > 0
    }

    /// A block; none if that takes a slab more than there are.
    pub fn take(&mut self, class: Class) -> Option<usize> {
        let number = self.with_gaps[class.number()].first().or_else(|| self.open(class))?;
        let free = &mut self.all[number].free;
        let block = free.trailing_zeros() as usize;
        *free &= *free - 1;
        if *free == 0 {
            self.with_gaps[class.number()].remove(self.all, number);
        }
        Some(number * SLAB_BYTES + block * class.bytes())
    }

    /// A block that was taken is free.
    pub fn give(&mut self, offset: usize) {
        let number = offset / SLAB_BYTES;
        let slab = &mut self.all[number];
        slab.is_hollow = false;
        let class = Class(slab.class);
        self.free(Gaps { number, class, blocks: 1 << ((offset % SLAB_BYTES) as u32 / class.bytes() as u32) });
    }

    /// The slab of a number below [`Self::begun`], if it is used and has gaps.
    pub fn thin(&self, number: usize) -> Option<Thin> {
        let (free, class) = (self.all[number].free, Class(self.all[number].class));
        let is_thin = free != 0 && !self.is_unused(number);
        is_thin.then(|| Thin { number: number as u32, class, free: free.count_ones() as u8 })
    }

    /// Has the slab of such a number no block that is taken?
    pub fn is_unused(&self, number: usize) -> bool {
        self.all[number].free == Class(self.all[number].class).all_blocks()
    }

    /// Its gaps, if it has any, are filled behind all others of their size.
    pub fn defer(&mut self, number: usize) {
        if let Some(Thin { class, .. }) = self.thin(number) {
            self.with_gaps[class.number()].remove(self.all, number);
            self.with_gaps[class.number()].push_last(self.all, number);
        }
    }

    /// Takes out the gaps of the first of these slabs that is in use, and has large ones that may have memory.
    pub fn take_gaps(&mut self, numbers: &mut Range<usize>) -> Option<Gaps> {
        let number = numbers.find(|&number| {
            !self.all[number].is_hollow && self.thin(number).is_some_and(|it| it.gaps() >= GAPS_BYTES_MIN)
        })?;
        let slab = &mut self.all[number];
        slab.is_hollow = true;
        let gaps = Gaps { number, class: Class(slab.class), blocks: std::mem::take(&mut slab.free) };
        self.with_gaps[gaps.class.number()].remove(self.all, number);
        Some(gaps)
    }

    /// They can be used again; behind all others, since they have no memory.
    pub fn give_gaps(&mut self, gaps: Gaps) {
        let number = gaps.number;
        self.free(gaps);
        self.defer(number);
    }

    #[inline]
    fn free(&mut self, Gaps { number, class, blocks }: Gaps) {
        let before = self.all[number].free;
        if before & blocks != 0 {
            // Freed twice. A panic would allocate, under the lock of the pool.
            std::process::abort();
        }
        self.all[number].free |= blocks;
        if before == 0 {
            self.with_gaps[class.number()].push(self.all, number);
        } else if before | blocks == class.all_blocks() {
            self.all[number].is_empty = true;
            self.with_gaps[class.number()].remove(self.all, number);
            self.empty.push(self.all, number);
        }
    }

    /// Takes out empty slabs that are neighbours, so many at `most`, for the system to have their memory.
    pub fn spare(&mut self, most: usize) -> Option<Range<usize>> {
        let found = self.empty.first().filter(|_| most > 0)?;
        let is_empty = |slab: &&Slab| slab.is_empty;
        let start = found - self.all[..found].iter().rev().take(most - 1).take_while(is_empty).count();
        let end = start + self.all[start..].iter().take(most).take_while(is_empty).count();
        for number in start..end {
            self.all[number].is_empty = false;
            self.empty.remove(self.all, number);
        }
        Some(start..end)
    }

    /// Those that were spared can be used again.
    pub fn restore(&mut self, spared: Range<usize>) {
        spared.rev().for_each(|number| self.fresh.push(self.all, number));
    }

    /// Gives a class another slab, if possible one that has memory.
    fn open(&mut self, class: Class) -> Option<usize> {
        let number = self.empty.pop(self.all).or_else(|| self.fresh.pop(self.all)).unwrap_or(self.begun);
        *self.all.get_mut(number)? = Slab { free: class.all_blocks(), class: class.0, ..Slab::default() };
        self.begun = self.begun.max(number + 1);
        self.with_gaps[class.number()].push(self.all, number);
        Some(number)
    }
}

#[cfg(test)]
mod tests;
