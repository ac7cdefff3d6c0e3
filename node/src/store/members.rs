//! Items that are found by their names, in the order in which they came.
//!
//! For: large hashes, sets and sorted sets, and whatever else may grow to millions of names: it grows and shrinks by a
//! bounded step at a time, so that nobody waits while a table is made anew.
//! Not here: finding them (`places`), blocks of strings (`shelves`), what those are (`hash`, `set`, `sorted_set`), the
//! keys of a partition (`table`).
//!
//! Items stand in blocks, in order. That follows from the changes alone, so it is the same on all copies: the last item
//! takes the place of one that is removed.

mod bucket;
mod places;
mod shelves;

use std::ops::Deref;
use std::sync::Arc;

use smallvec::SmallVec;

use self::places::{Places, give_back, hash_of};
pub use self::shelves::{Layout, Loose, Shelved, Shelves};
use super::equal::are_equal;
use super::gather::{Mover, Scattered};
use super::growth::reserve_one;
use super::near;
use crate::executor::pause_in_freeing;

/// Items of a block. With more, blocks would stand in larger pages of the allocator, which seldom become free as a whole.
const BLOCK_ITEMS: usize = 256;
/// Blocks that are dropped without a pause: some tenths of a millisecond.
const DROPPED_BLOCKS: usize = 16;
/// Fewer items may all be in a cache of the processor, and nothing is asked for by name: that means hashing it once more.
pub const NAMES_FETCHED_FROM: usize = 16_384;
/// Nor is it for a longer name, bytes.
const FETCHED_NAME_BYTES_MAX: usize = 512;
/// A removal asks for the place of the item that is the last one so many removals later.
const REMOVALS_AHEAD: usize = 4;
/// What `Arc` keeps beside a value: two counts.
const ALLOCATED_BYTES: usize = 2 * size_of::<usize>();

/// Up to some hundred items in a row: strings on [`Shelves`], or a `Vec` of names with values.
pub trait Block: Default + Clone {
    /// One of them, taken out.
    type Item;

    /// Their number.
    fn count(&self) -> usize;

    /// The name of one that is there.
    fn name(&self, at: usize) -> &[u8];

    /// Adds one at the end.
    fn add(&mut self, item: Self::Item);

    /// Takes the last one.
    fn take_last(&mut self) -> Option<Self::Item>;

    /// Puts one in the place of another, which is there.
    fn exchange(&mut self, at: usize, item: Self::Item) -> Self::Item;

    /// What it holds on the heap, bytes; O(1).
    fn heap_bytes(&self) -> usize;
}

/// Items with different names.
///
/// A clone shares blocks and places with the original, as long as neither changes them.
#[derive(Clone, Debug, Default)]
pub struct Members<B> {
    /// All full but the last, which is not empty.
    blocks: SmallVec<[Arc<B>; 1]>,
    /// What those hold on the heap, bytes.
    block_bytes: usize,
    len: usize,
    places: Places,
}

impl<B> Drop for Members<B> {
    fn drop(&mut self) {
        while self.blocks.len() > DROPPED_BLOCKS {
            self.blocks.truncate(self.blocks.len() - DROPPED_BLOCKS);
            pause_in_freeing();
        }
    }
}

impl<B: Block> Members<B> {
    /// An empty one that is about to get so many items.
    #[must_use]
    pub fn with_room(count: usize) -> Self {
        Self { blocks: SmallVec::new(), block_bytes: 0, len: 0, places: Places::with_room(count) }
    }

    /// Number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// No items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Does a clone have blocks of it too? By a look at three of them; those at its end are changed first.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        (1..4)
            .filter_map(|quarter| self.blocks.get(self.blocks.len() * quarter / 4))
            .any(|block| Arc::strong_count(block) > 1)
    }

    /// The block of the item with this index, and its place there.
    #[inline]
    fn locate(&self, index: usize) -> Option<(&B, usize)> {
        (index < self.len).then(|| (&*self.blocks[index / BLOCK_ITEMS], index % BLOCK_ITEMS))
    }

    #[inline]
    fn name(&self, index: usize) -> Option<&[u8]> {
        self.locate(index).map(|(block, at)| block.name(at))
    }

    /// Works on the block of an index, with the place there; the account follows.
    fn on<R>(&mut self, index: usize, work: impl FnOnce(&mut B, usize) -> R) -> R {
        let block = &mut self.blocks[index / BLOCK_ITEMS];
        let before = block.heap_bytes();
        let block = Arc::make_mut(block);
        let result = work(block, index % BLOCK_ITEMS);
        self.block_bytes = self.block_bytes + block.heap_bytes() - before;
        result
    }

    /// The index of the item with this name.
    #[must_use]
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        self.places.find(hash_of(name), |index| self.name(index).is_some_and(|found| are_equal(found, name)))
    }

    /// Adds an item whose name is not there yet, behind all others; its index.
    pub fn push(&mut self, item: B::Item) -> usize {
        let index = self.len();
        if index.is_multiple_of(BLOCK_ITEMS) {
            self.blocks.push(Arc::default());
        }
        let hash = self.on(index, |block, at| {
            block.add(item);
            hash_of(block.name(at))
        });
        self.len += 1;
        self.places.push(hash, self.len);
        index
    }

    /// Puts an item of the same name in the place of the one with this index, which is there.
    pub fn replace(&mut self, index: usize, item: B::Item) {
        self.on(index, |block, at| drop(block.exchange(at, item)));
    }

    /// Removes the item with this index; the last one takes its place.
    pub fn swap_remove(&mut self, index: usize) -> Option<B::Item> {
        let hash = hash_of(self.name(index)?);
        let last = self.len() - 1;
        let moved = self.on(last, |block, _| block.take_last())?;
        self.len = last;
        if last.is_multiple_of(BLOCK_ITEMS) {
            self.block_bytes -= self.blocks.pop()?.heap_bytes();
            give_back(&mut self.blocks);
        }
        self.places.remove(hash, index, last);
        self.fetch_place(last.saturating_sub(REMOVALS_AHEAD));
        if index == last {
            return Some(moved);
        }
        let removed = self.on(index, |block, at| block.exchange(at, moved));
        self.places.redirect(hash_of(self.name(index)?), last, index);
        Some(removed)
    }

    /// Asks for what finds the item with this index, which is read for that.
    pub fn fetch_place(&self, index: usize) {
        if self.len >= NAMES_FETCHED_FROM {
            self.name(index).and_then(|name| self.fetch_place_of(name));
        }
    }

    /// The same by a name; its hash, unless it is too long.
    #[inline]
    fn fetch_place_of(&self, name: &[u8]) -> Option<u32> {
        (name.len() <= FETCHED_NAME_BYTES_MAX).then(|| hash_of(name)).inspect(|&hash| self.places.fetch(hash))
    }

    /// What it holds on the heap, as far as its blocks tell, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let row = if self.blocks.spilled() { self.blocks.capacity() } else { 0 };
        self.block_bytes
            + self.blocks.len() * (ALLOCATED_BYTES + size_of::<B>())
            + row * size_of::<usize>()
            + self.places.heap_bytes()
    }
}

impl<L: Layout> Members<Shelves<L>> {
    /// The string with this index.
    #[must_use]
    #[inline]
    pub fn get(&self, index: usize) -> Option<Shelved<'_>> {
        self.locate(index).map(|(block, at)| block.get(at))
    }

    /// Asks for the strings with these indexes, a [`near::Row`] of them. Each step waits for what the one before it has asked for.
    #[inline]
    pub fn fetch(&self, indexes: impl Iterator<Item = usize> + Clone) {
        if self.blocks.len() > 1 {
            let places = indexes.filter_map(|index| self.locate(index));
            places.clone().for_each(|(block, at)| block.fetch_shelf(at));
            places.for_each(|(block, at)| block.fetch_string(at));
        }
    }

    /// The same for those that most likely have these names, and for what finds them.
    #[inline]
    pub fn fetch_named<'n>(&self, names: impl Iterator<Item = &'n [u8]>) {
        if self.len >= NAMES_FETCHED_FROM {
            let hashes: near::Row<_> = names.filter_map(|name| self.fetch_place_of(name)).collect();
            let indexes: near::Row<_> =
                hashes.iter().filter_map(|&hash| self.places.find(hash, |_| true)).collect();
            self.fetch(indexes.iter().copied());
        }
    }

    /// Writes into the string with this index, which is there, `from` a byte on; its name has to stay.
    pub fn overwrite(&mut self, index: usize, from: usize, bytes: &[u8]) {
        self.on(index, |block, at| block.get_mut(at)[from..][..bytes.len()].copy_from_slice(bytes));
    }

    /// All strings, in order.
    pub fn iter(&self) -> impl Iterator<Item = Shelved<'_>> {
        self.blocks.iter().flat_map(|block| (0..block.count()).map(|at| block.get(at)))
    }
}

impl<N: Deref<Target = [u8]> + Clone, V: Clone> Members<Vec<(N, V)>> {
    /// The item with this index, which is there.
    #[must_use]
    pub fn item(&self, index: usize) -> &(N, V) {
        &self.blocks[index / BLOCK_ITEMS][index % BLOCK_ITEMS]
    }

    /// All items, in order.
    pub fn items(&self) -> impl Iterator<Item = &(N, V)> {
        self.blocks.iter().flat_map(|block| block.iter())
    }

    /// The value with this index, which is there, to be changed.
    pub fn value_mut(&mut self, index: usize) -> &mut V {
        // A clone of the block has other room.
        self.on(index, |_, _| ());
        &mut Arc::make_mut(&mut self.blocks[index / BLOCK_ITEMS])[index % BLOCK_ITEMS].1
    }

    /// All items, in order, taken out.
    pub fn into_items(mut self) -> impl Iterator<Item = (N, V)> {
        std::mem::take(&mut self.blocks).into_iter().flat_map(Arc::unwrap_or_clone)
    }
}

impl<N: Deref<Target = [u8]> + Clone, V: Clone> Block for Vec<(N, V)> {
    type Item = (N, V);

    fn count(&self) -> usize {
        self.len()
    }

    fn name(&self, at: usize) -> &[u8] {
        &self[at].0
    }

    fn add(&mut self, item: (N, V)) {
        reserve_one(self);
        self.push(item);
    }

    fn take_last(&mut self) -> Option<(N, V)> {
        pop_and_shrink(self)
    }

    fn exchange(&mut self, at: usize, item: (N, V)) -> (N, V) {
        std::mem::replace(&mut self[at], item)
    }

    /// Without what names and values hold.
    fn heap_bytes(&self) -> usize {
        self.capacity() * size_of::<(N, V)>()
    }
}

fn pop_and_shrink<T>(row: &mut Vec<T>) -> Option<T> {
    let last = row.pop();
    if row.capacity() > 4 * row.len().max(2) {
        row.shrink_to(2 * row.len());
    }
    last
}

impl<L: Layout> Scattered for Members<Shelves<L>> {
    fn gather(&mut self, mover: &mut Mover) {
        mover.small_row(&mut self.blocks);
        mover.each(&mut self.blocks, |block, mover| {
            if let Some(block) = mover.shared(block) {
                block.gather(mover);
            }
        });
        self.places.gather(mover);
    }
}

#[cfg(test)]
mod tests;
