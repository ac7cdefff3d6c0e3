//! An order of items by rank.
//!
//! For: sorted sets: which item has which rank, and where one belongs, for any number of items.
//! Not here: the items and how they compare: they are numbers with a score here, and callers say which come before a
//! place.
//!
//! Items stand in blocks, blocks in chunks, both with bounded lengths; so a search looks at the last items of some
//! chunks and blocks, a rank adds up their lengths, and a change moves a block's items. An item takes 12 bytes, and
//! half as much for the room that blocks leave: with its score beside it, a search reads nothing else but where scores
//! are equal.

use std::sync::Arc;

use super::gather::{Mover, Scattered};
use super::growth::{clone_with_room, joining};
use super::near;
use super::score::Score;

/// Most items of a block.
const BLOCK_ITEMS_MAX: usize = 256;
/// Most blocks of a chunk.
const CHUNK_BLOCKS_MAX: usize = 128;

/// An item and its score, without room between them.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
pub struct Ranked {
    /// What it is ranked by first.
    pub score: Score,
    /// Its number.
    pub item: u32,
}

/// Items in order. A clone shares chunks with the original, as long as neither changes them.
#[derive(Clone, Debug, Default)]
pub struct Ranks {
    chunks: Vec<Arc<Chunk>>,
    blocks: usize,
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    /// Items of all its blocks.
    len: usize,
    blocks: Vec<Block>,
}

#[derive(Debug)]
struct Block {
    /// As in `items`, which a search would have to fetch for each block that it asks.
    last: Ranked,
    /// Never empty, with room for all that it may have; the first block of all grows to that.
    items: Vec<Ranked>,
}

/// Where an item stands, or belongs.
#[derive(Clone, Copy, Debug)]
struct Spot {
    chunk: usize,
    block: usize,
    offset: usize,
}

impl Block {
    /// Of these items, at least one.
    fn of(items: &[Ranked]) -> Self {
        let mut block = Self { last: items[0], items: Vec::with_capacity(BLOCK_ITEMS_MAX) };
        block.edit(|all| all.extend_from_slice(items));
        block
    }

    fn len(&self) -> usize {
        self.items.len()
    }

    /// Inserts an item into a full one; gives the second half.
    fn halve(&mut self, offset: usize, item: Ranked) -> Self {
        let half = BLOCK_ITEMS_MAX / 2;
        let mut rest = Self::of(&self.items[half..]);
        self.edit(|items| items.truncate(half));
        let (block, offset) = if offset > half { (&mut rest, offset - half) } else { (self, offset) };
        block.edit(|items| items.insert(offset, item));
        rest
    }

    fn edit<R>(&mut self, edit: impl FnOnce(&mut Vec<Ranked>) -> R) -> R {
        let result = edit(&mut self.items);
        self.last = self.items.last().copied().unwrap_or(self.last);
        result
    }
}

impl Clone for Block {
    fn clone(&self) -> Self {
        Self { last: self.last, items: clone_with_room(&self.items) }
    }
}

impl Ranks {
    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let room = if self.blocks == 1 { self.chunks[0].blocks[0].items.capacity() } else { BLOCK_ITEMS_MAX };
        self.blocks * (room * size_of::<Ranked>() + size_of::<Block>())
            + self.chunks.capacity() * (size_of::<Chunk>() + 3 * size_of::<usize>())
    }

    /// The block of the first item for which `is_before` is not true, or the last one: where it begins, and its items.
    fn find_block(&self, mut is_before: impl FnMut(Ranked) -> bool) -> Option<(Spot, &[Ranked])> {
        let mut ends_before = |block: &Block| is_before(block.last);
        let (_, others) = self.chunks.split_last()?;
        let chunk = others.partition_point(|chunk| chunk.blocks.last().is_some_and(&mut ends_before));
        let blocks = &self.chunks[chunk].blocks;
        let block = blocks[..blocks.len() - 1].partition_point(ends_before);
        let items = &blocks[block].items[..];
        // All at once: each step of a search would wait for a line of its own.
        near::fetch(items, size_of_val(items));
        Some((Spot { chunk, block, offset: 0 }, items))
    }

    /// The spot of that item; behind the last one if it is true for all. `None` if there are no items.
    fn find(&self, mut is_before: impl FnMut(Ranked) -> bool) -> Option<Spot> {
        let (first, items) = self.find_block(&mut is_before)?;
        Some(Spot { offset: items.partition_point(|&item| is_before(item)), ..first })
    }

    /// The spot of an item, if it is there; `is_before` tells those that come before it. In its block it is known by its number,
    /// which is at hand, while what orders equal scores lies elsewhere for each.
    fn find_item(&self, wanted: Ranked, is_before: impl FnMut(Ranked) -> bool) -> Option<Spot> {
        let (first, items) = self.find_block(is_before)?;
        let lower = items.partition_point(|item| { item.score }.get() < { wanted.score }.get());
        let offset = lower + items[lower..].iter().position(|item| item.item == wanted.item)?;
        Some(Spot { offset, ..first })
    }

    /// Items before a spot.
    fn rank(&self, Spot { chunk, block, offset }: Spot) -> usize {
        let chunks: usize = self.chunks[..chunk].iter().map(|chunk| chunk.len).sum();
        chunks + self.chunks[chunk].blocks[..block].iter().map(Block::len).sum::<usize>() + offset
    }

    /// The spot of a rank that there is.
    fn spot(&self, rank: usize) -> Option<Spot> {
        let mut left = rank;
        for (chunk, within) in self.chunks.iter().enumerate() {
            if left >= within.len {
                left -= within.len;
                continue;
            }
            for (block, Block { items, .. }) in within.blocks.iter().enumerate() {
                if left < items.len() {
                    return Some(Spot { chunk, block, offset: left });
                }
                left -= items.len();
            }
        }
        None
    }

    /// How many items come before the first one for which `is_before` is not true.
    #[must_use]
    pub fn partition_point(&self, is_before: impl FnMut(Ranked) -> bool) -> usize {
        self.find(is_before).map_or(0, |spot| self.rank(spot))
    }

    /// The rank of an item, if it is there; `is_before` tells those that come before it, here and below.
    #[must_use]
    pub fn rank_of(&self, item: Ranked, is_before: impl FnMut(Ranked) -> bool) -> Option<usize> {
        self.find_item(item, is_before).map(|spot| self.rank(spot))
    }

    /// The score of the first item.
    pub(super) fn lowest(&self) -> Option<Score> {
        self.chunks.first().map(|chunk| chunk.blocks[0].items[0].score)
    }

    /// The items from `rank` on, upwards.
    pub fn upwards(&self, rank: usize) -> impl Iterator<Item = u32> {
        let spot = self.spot(rank);
        let chunk = spot.map(|spot| &self.chunks[spot.chunk].blocks);
        let first =
            spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block].items[spot.offset..]);
        let rest = spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block + 1..]);
        let others = spot.map_or(&[][..], |spot| &self.chunks[spot.chunk + 1..]);
        let others = others.iter().flat_map(|chunk| &chunk.blocks);
        first.iter().chain(rest.iter().chain(others).flat_map(|block| &block.items)).map(|ranked| ranked.item)
    }

    /// The items from `rank` on, downwards.
    pub fn downwards(&self, rank: usize) -> impl Iterator<Item = u32> {
        let spot = self.spot(rank);
        let chunk = spot.map(|spot| &self.chunks[spot.chunk].blocks);
        let first =
            spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block].items[..=spot.offset]);
        let rest = spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[..spot.block]);
        let others = spot.map_or(&[][..], |spot| &self.chunks[..spot.chunk]);
        let others = others.iter().rev().flat_map(|chunk| chunk.blocks.iter().rev());
        first
            .iter()
            .rev()
            .chain(rest.iter().rev().chain(others).flat_map(|block| block.items.iter().rev()))
            .map(|ranked| ranked.item)
    }

    /// Adds an item behind all for which `is_before` is true.
    pub fn insert(&mut self, item: Ranked, is_before: impl FnMut(Ranked) -> bool) {
        let Some(Spot { chunk: at, block, offset }) = self.find(is_before) else {
            let blocks = vec![Block { last: item, items: vec![item] }];
            *self = Self { chunks: vec![Arc::new(Chunk { len: 1, blocks })], blocks: 1 };
            return;
        };
        let chunk = Arc::make_mut(&mut self.chunks[at]);
        // What comes in order leaves full blocks and chunks behind.
        let is_last = offset == chunk.blocks[block].len();
        if chunk.blocks[block].len() < BLOCK_ITEMS_MAX {
            chunk.blocks[block].edit(|items| items.insert(offset, item));
        } else {
            let next = if is_last { Block::of(&[item]) } else { chunk.blocks[block].halve(offset, item) };
            chunk.blocks.insert(block + 1, next);
            self.blocks += 1;
        }
        chunk.len += 1;
        if chunk.blocks.len() > CHUNK_BLOCKS_MAX {
            let blocks =
                chunk.blocks.split_off(if is_last { CHUNK_BLOCKS_MAX } else { CHUNK_BLOCKS_MAX / 2 });
            let len = blocks.iter().map(Block::len).sum();
            chunk.len -= len;
            self.chunks.insert(at + 1, Arc::new(Chunk { len, blocks }));
        }
    }

    /// Gives an item another number.
    pub fn renumber(&mut self, item: Ranked, number: u32, is_before: impl FnMut(Ranked) -> bool) {
        let Some(spot) = self.find_item(item, is_before) else { return };
        let block = &mut Arc::make_mut(&mut self.chunks[spot.chunk]).blocks[spot.block];
        block.edit(|items| items[spot.offset].item = number);
    }

    /// Removes an item.
    pub fn remove(&mut self, item: Ranked, is_before: impl FnMut(Ranked) -> bool) {
        let Some(Spot { chunk: at, block, offset }) = self.find_item(item, is_before) else { return };
        let Chunk { len, blocks } = Arc::make_mut(&mut self.chunks[at]);
        blocks[block].edit(|items| items.remove(offset));
        *len -= 1;
        if blocks[block].items.is_empty() {
            blocks.remove(block);
        } else if let Some(later) = joining(blocks.len(), block, |at| blocks[at].len(), BLOCK_ITEMS_MAX / 2) {
            let next = blocks.remove(later);
            blocks[later - 1].edit(|items| items.extend_from_slice(&next.items));
        } else {
            return;
        }
        self.blocks -= 1;
        self.tidy(at);
    }

    /// Ends a chunk without blocks, and joins a small one with a neighbour.
    fn tidy(&mut self, at: usize) {
        if self.chunks[at].blocks.is_empty() {
            self.chunks.remove(at);
        } else if let Some(later) =
            joining(self.chunks.len(), at, |at| self.chunks[at].blocks.len(), CHUNK_BLOCKS_MAX / 2)
        {
            let next = Arc::unwrap_or_clone(self.chunks.remove(later));
            let chunk = Arc::make_mut(&mut self.chunks[later - 1]);
            chunk.len += next.len;
            chunk.blocks.extend(next.blocks);
        }
    }

    #[cfg(test)]
    fn check(&self) {
        let blocks: Vec<_> = self.chunks.iter().flat_map(|chunk| &chunk.blocks).collect();
        assert!(blocks.iter().all(|block| (1..=BLOCK_ITEMS_MAX).contains(&block.len())));
        assert!(blocks.len() == 1 || blocks.iter().all(|block| block.items.capacity() == BLOCK_ITEMS_MAX));
        assert!(
            blocks.iter().all(|block| block.items.last().is_some_and(|last| last.item == block.last.item))
        );
        assert!(self.chunks.iter().all(|chunk| (1..=CHUNK_BLOCKS_MAX).contains(&chunk.blocks.len())));
        assert!(
            self.chunks.iter().all(|chunk| chunk.len == chunk.blocks.iter().map(Block::len).sum::<usize>())
        );
        assert_eq!(self.blocks, blocks.len());
    }
}

impl Scattered for Ranks {
    fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.chunks);
        mover.each(&mut self.chunks, |chunk, mover| {
            if let Some(chunk) = mover.shared(chunk) {
                mover.row(&mut chunk.blocks);
                mover.each(&mut chunk.blocks, |block, mover| mover.row(&mut block.items));
            }
        });
    }
}

#[cfg(test)]
mod tests;
