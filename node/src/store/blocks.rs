//! Byte strings in a row of packed blocks.
//!
//! For: long lists: both ends at once, the middle by walking over blocks.
//! Not here: short lists (`packed`), one block (`block`), what lists are for (`list`).
//!
//! A block takes 8 KiB at most, or a single longer item. No block is empty. What moves when something is put in or
//! taken out is at most a block, and the row of blocks, which has a pointer for each.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::sync::Arc;

use smallvec::SmallVec;

use super::block::{Block, BlockRef};
use super::gather::{Mover, Scattered};
use super::item::Item;
use super::packed::{Packed, Word};

/// Most bytes of the items of one block: Redis' default (`list-max-listpack-size -2`). Large enough that the row is
/// short, small enough that moving one costs little.
pub const BLOCK_BYTES: usize = 8 << 10;
/// Two neighbours of at most so many bytes together become one. Less than [`BLOCK_BYTES`], so that what was put
/// together is not taken apart by the next item.
const MERGED_BYTES: usize = BLOCK_BYTES * 3 / 4;

/// So many blocks are tidied one by one: each that goes moves up to half of the row.
const TIDIED_MAX: usize = 64;

/// A sequence of byte strings. A clone shares blocks with the original, as long as neither changes them.
#[derive(Clone, Debug, Default)]
pub struct Blocks {
    row: VecDeque<Arc<Block>>,
    /// Number of items.
    len: usize,
    /// Bytes of all items.
    bytes: usize,
    /// What the blocks hold on the heap, bytes.
    heap: usize,
}

/// Takes strings into a block, as long as it has room for them.
pub(super) fn fill<'a>(block: &mut Packed, strings: &mut Peekable<impl Iterator<Item = &'a [u8]>>) {
    while let Some(word) = strings.peek().map(|&string| Word::from(string))
        && block.bytes() + word.packed_bytes() <= BLOCK_BYTES
    {
        block.push(word);
        strings.next();
    }
}

impl From<Packed> for Blocks {
    fn from(block: Packed) -> Self {
        let mut blocks = Self::default();
        if !block.is_empty() {
            blocks.put_block(0, Arc::new(block.into()));
        }
        blocks
    }
}

impl Blocks {
    /// Number of items.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Bytes that all items take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.heap
            + self.row.len() * size_of::<(Block, [usize; 2])>()
            + self.row.capacity() * size_of::<usize>()
    }

    /// The blocks from this one on, in order.
    #[must_use]
    pub(super) fn row(&self, first: usize) -> impl DoubleEndedIterator<Item = BlockRef<'_>> {
        self.row.range(first..).map(|block| Block::as_ref(block))
    }

    /// All items, of which none is long, in one block.
    #[must_use]
    pub fn to_packed(&self) -> Packed {
        let mut all = Packed::default();
        self.row.iter().for_each(|block| all.append(&block.packed));
        all
    }

    /// The block and the place in it of the item with this index, from the nearer end; beyond the last block's items if there is none.
    #[must_use]
    pub fn locate(&self, index: usize) -> (usize, usize) {
        if index < self.len / 2 {
            let mut before = 0;
            for (block, items) in self.row.iter().enumerate() {
                if index < before + items.len() {
                    return (block, index - before);
                }
                before += items.len();
            }
        } else {
            let mut before = self.len;
            for (block, items) in self.row.iter().enumerate().rev() {
                before -= items.len();
                if index >= before {
                    return (block, index - before);
                }
            }
        }
        (self.row.len(), 0)
    }

    /// The item with this index.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<Item<'_>> {
        let (block, offset) = self.locate(index);
        Block::as_ref(self.row.get(block)?).get(offset)
    }

    /// Adds an item before the one with index `index`; at the end if there is none.
    pub fn insert(&mut self, index: usize, item: Item<'_>) {
        let word = Word::from(&*item);
        let (mut block, mut offset) = if index == 0 {
            (0, 0)
        } else if index < self.len {
            self.locate(index)
        } else {
            let last = self.row.len().saturating_sub(1);
            (last, self.row.get(last).map_or(0, |block| block.len()))
        };
        if offset == 0 && block > 0 && !self.has_room(block, word) {
            block -= 1;
            offset = self.row[block].len();
        }
        if self.has_room(block, word) {
            return self.edit(block, |items| items.packed.insert(offset, [word]));
        }
        let new = Arc::new(Block::from(item));
        if self.row.is_empty() || offset == 0 {
            return self.put_block(block, new);
        }
        if offset < self.row[block].len() {
            let rest = self.edit(block, |items| items.packed.split_off(offset));
            self.put_block(block + 1, Arc::new(rest.into()));
        }
        self.put_block(block + 1, new);
        // What was taken apart may now have room for the item, or for its other neighbours.
        (block..block + 3).rev().for_each(|block| self.tidy(block));
    }

    /// Takes strings into its last block, as long as that has room for them.
    pub(super) fn fill_last<'a>(&mut self, strings: &mut Peekable<impl Iterator<Item = &'a [u8]>>) {
        if let Some(last) = self.row.len().checked_sub(1)
            && strings.peek().is_some_and(|&next| self.has_room(last, next.into()))
        {
            self.edit(last, |items| fill(&mut items.packed, strings));
        }
    }

    /// Puts another item in the place of the one with this index, if there is one.
    pub fn replace(&mut self, index: usize, item: Item<'_>) {
        if index >= self.len {
            return;
        }
        let (block, offset) = self.locate(index);
        let (items, word) = (&self.row[block], Word::from(&*item));
        let old = items.packed.get(offset).map_or(0, Word::packed_bytes);
        if items.len() == 1 {
            self.edit(block, |items| *items = item.into());
        } else if items.bytes() - old + word.packed_bytes() <= BLOCK_BYTES {
            self.edit(block, |items| items.packed.replace(offset, word));
        } else {
            self.edit(block, |items| items.packed.remove(offset, 1));
            return self.insert(index, item);
        }
        self.tidy(block);
    }

    /// Removes the first items, `count` or as many as there are.
    pub fn pop_front(&mut self, mut count: usize) {
        while let Some(length) = self.row.front().map(|block| block.len()).filter(|_| count > 0) {
            if length <= count {
                self.drop_block(0);
            } else {
                self.edit(0, |items| items.packed.remove(0, count));
            }
            count -= length.min(count);
        }
        self.shrink();
    }

    /// Removes the last items, `count` or as many as there are.
    pub fn pop_back(&mut self, mut count: usize) {
        while let Some(length) = self.row.back().map(|block| block.len()).filter(|_| count > 0) {
            let last = self.row.len() - 1;
            if length <= count {
                self.drop_block(last);
            } else {
                self.edit(last, |items| items.packed.remove(length - count, count));
            }
            count -= length.min(count);
        }
        self.shrink();
    }

    /// Removes the items that are equal to `item`, at most `limit`: the first ones, or the last ones.
    pub fn remove_equal(&mut self, item: &[u8], limit: usize, from_back: bool) {
        let (item, mut left, mut touched) = (Word::from(item), limit, SmallVec::<[usize; 4]>::new());
        for step in 0..self.row.len() {
            if left == 0 {
                break;
            }
            let block = if from_back { self.row.len() - 1 - step } else { step };
            if self.row[block].has(item, from_back) {
                let before = self.len;
                self.edit(block, |items| items.remove_equal(item, left, from_back));
                touched.push(block);
                left -= before - self.len;
            }
        }
        if touched.len() > TIDIED_MAX {
            self.tidy_all();
        } else {
            touched.sort_unstable();
            touched.into_iter().rev().for_each(|block| self.tidy(block));
        }
        self.shrink();
    }

    fn has_room(&self, block: usize, word: Word<'_>) -> bool {
        self.row.get(block).is_some_and(|items| items.bytes() + word.packed_bytes() <= BLOCK_BYTES)
    }

    /// Changes a block, with the accounts.
    fn edit<R>(&mut self, block: usize, edit: impl FnOnce(&mut Block) -> R) -> R {
        // Before it may be cloned: a clone has less room.
        let items = &mut self.row[block];
        let (len, bytes, heap) = (items.len(), items.bytes(), items.heap_bytes());
        let items = Arc::make_mut(items);
        let result = edit(items);
        self.len = self.len + items.len() - len;
        self.bytes = self.bytes + items.bytes() - bytes;
        self.heap = self.heap + items.heap_bytes() - heap;
        result
    }

    fn put_block(&mut self, block: usize, items: Arc<Block>) {
        self.len += items.len();
        self.bytes += items.bytes();
        self.heap += items.heap_bytes();
        self.row.insert(block, items);
    }

    fn drop_block(&mut self, block: usize) -> Arc<Block> {
        let items = self.row.remove(block).expect("the block was found in the row");
        self.len -= items.len();
        self.bytes -= items.bytes();
        self.heap -= items.heap_bytes();
        items
    }

    /// Drops an empty block; puts a small one together with its neighbours.
    fn tidy(&mut self, block: usize) {
        if self.row.get(block).is_some_and(|items| items.is_empty()) {
            self.drop_block(block);
        }
        for first in [block, block.wrapping_sub(1)] {
            let both = self.row.get(first).zip(self.row.get(first.wrapping_add(1)));
            if both.is_some_and(|(one, other)| one.bytes() + other.bytes() <= MERGED_BYTES) {
                let other = self.drop_block(first + 1);
                self.edit(first, |items| items.packed.append(&other.packed));
            }
        }
    }

    /// As [`Self::tidy`], for all blocks at once.
    fn tidy_all(&mut self) {
        let old = std::mem::take(self);
        for items in old.row {
            match self.row.back() {
                _ if items.is_empty() => {}
                Some(last) if last.bytes() + items.bytes() <= MERGED_BYTES => {
                    self.edit(self.row.len() - 1, |last| last.packed.append(&items.packed));
                }
                _ => self.put_block(self.row.len(), items),
            }
        }
    }

    fn shrink(&mut self) {
        if self.row.capacity() > 4 * self.row.len().max(8) {
            self.row.shrink_to(2 * self.row.len());
        }
    }
}

impl Scattered for Blocks {
    fn gather(&mut self, mover: &mut Mover) {
        mover.queue(&mut self.row);
        mover.each(&mut self.row, |block, mover| {
            // One that is separated has less room.
            self.heap -= block.heap_bytes();
            if let Some(block) = mover.shared(block) {
                block.packed.gather(mover);
            }
            self.heap += block.heap_bytes();
        });
    }
}

#[cfg(test)]
impl Blocks {
    /// Derives again what is kept.
    pub fn check(&self) {
        assert_eq!(self.len, self.row.iter().map(|block| block.len()).sum::<usize>());
        assert_eq!(self.bytes, self.row.iter().map(|block| block.bytes()).sum::<usize>());
        assert_eq!(self.heap, self.row.iter().map(|block| block.heap_bytes()).sum::<usize>());
        for items in &self.row {
            assert!(!items.is_empty());
            assert!(items.len() == 1 || items.bytes() <= BLOCK_BYTES);
        }
    }
}
