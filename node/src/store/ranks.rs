//! An order of items by rank.
//!
//! For: sorted sets: which item has which rank, and where one belongs, for any number of items.
//! Not here: the items and how they compare: they are numbers with a score here, and callers say which come before a
//! place.
//!
//! Items stand in blocks, blocks in chunks, both with bounded lengths; so a search looks at the last items of some
//! chunks and blocks, a rank adds up their lengths, and a change moves items of one block. An item takes 12 bytes, and
//! half as much for the room that blocks leave: with its score beside it, a search reads nothing else but where scores
//! are equal.

mod block;

use std::ops::Range;
use std::sync::Arc;

use either::Either::{Left, Right};

use self::block::{BLOCK_ITEMS_MAX, Block};
use super::gather::{Mover, Scattered};
use super::growth::joining;
use super::near;
use super::score::Score;

/// Most blocks of a chunk.
const CHUNK_BLOCKS_MAX: usize = 128;
/// So many items on either side of a guess are asked for: among scores that came by chance, few guesses are further off.
const GUESSED_ITEMS: usize = 16;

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
    /// None is empty.
    blocks: Vec<Block>,
}

/// Where an item stands, or belongs.
#[derive(Clone, Copy, Debug)]
struct Spot {
    chunk: usize,
    block: usize,
    offset: usize,
}

/// The block of an item, and about where it stands there. It holds until an item comes or goes.
#[derive(Clone, Copy, Debug)]
pub struct Guess {
    wanted: Ranked,
    near: Spot,
}

impl Ranks {
    /// Of items that are in order. Blocks and chunks are full, as if they had come one by one.
    #[must_use]
    pub fn of(items: &[Ranked]) -> Self {
        let room = items.len().next_power_of_two().min(BLOCK_ITEMS_MAX);
        let chunk = |items: &[Ranked]| {
            let blocks = items.chunks(BLOCK_ITEMS_MAX).map(|items| Block::of(items, room)).collect();
            Arc::new(Chunk { len: items.len(), blocks })
        };
        let chunks = items.chunks(CHUNK_BLOCKS_MAX * BLOCK_ITEMS_MAX).map(chunk).collect();
        Self { chunks, blocks: items.len().div_ceil(BLOCK_ITEMS_MAX) }
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let room = if self.blocks == 1 { self.chunks[0].blocks[0].room() } else { BLOCK_ITEMS_MAX };
        self.blocks * (room * size_of::<Ranked>() + size_of::<Block>())
            + self.chunks.capacity() * (size_of::<Chunk>() + 3 * size_of::<usize>())
    }

    /// The chunk and the block of the first item for which `is_before` is not true, or the last ones.
    fn find_block(&self, mut is_before: impl FnMut(Ranked) -> bool) -> Option<(usize, usize)> {
        let mut ends_before = |block: &Block| is_before(block.last());
        let (_, others) = self.chunks.split_last()?;
        let chunk = others.partition_point(|chunk| chunk.blocks.last().is_some_and(&mut ends_before));
        let blocks = &self.chunks[chunk].blocks;
        Some((chunk, blocks[..blocks.len() - 1].partition_point(ends_before)))
    }

    /// The spot of that item; behind the last one if it is true for all. `None` if there are no items.
    fn find(&self, mut is_before: impl FnMut(Ranked) -> bool) -> Option<Spot> {
        let (chunk, block) = self.find_block(&mut is_before)?;
        let items = self.chunks[chunk].blocks[block].items();
        // All at once: each step of a search would wait for a line of its own.
        near::fetch(items, size_of_val(items));
        Some(Spot { chunk, block, offset: items.partition_point(|&item| is_before(item)) })
    }

    /// The spot behind all items, if the last one `is_before`.
    fn behind_all(&self, is_before: impl FnOnce(Ranked) -> bool) -> Option<Spot> {
        let blocks = &self.chunks.last()?.blocks;
        let last = blocks.last().filter(|block| is_before(block.last()))?;
        Some(Spot { chunk: self.chunks.len() - 1, block: blocks.len() - 1, offset: last.len() })
    }

    /// Where an item stands if the scores of its block are evenly spread; asks for the memory there, and does not wait for it.
    /// `is_before` tells the items that come before it. `None` if there are no items.
    #[must_use]
    pub fn approach(&self, wanted: Ranked, is_before: impl FnMut(Ranked) -> bool) -> Option<Guess> {
        let (chunk, block) = self.find_block(is_before)?;
        let blocks = &self.chunks[chunk].blocks;
        let (items, last) = (blocks[block].items(), blocks[block].last());
        let before = block.checked_sub(1).map_or_else(|| items[0], |before| blocks[before].last());
        let [low, score, high] = [before.score, wanted.score, last.score].map(Score::get);
        let share = (score - low) / (high - low);
        let offset = ((share * items.len() as f64) as usize).min(items.len() - 1);
        // Equal scores tell nothing, nor do infinite ones.
        let around = if share.is_nan() { items.len() } else { GUESSED_ITEMS };
        let likely = &items[offset.saturating_sub(around)..items.len().min(offset + around)];
        near::fetch(likely, size_of_val(likely));
        Some(Guess { wanted, near: Spot { chunk, block, offset } })
    }

    /// The spot of an item, if it is there. In its block it is known by its number, which is at hand, while what orders equal
    /// scores lies elsewhere for each.
    fn settle(&self, Guess { wanted, near }: Guess) -> Option<Spot> {
        let (before, behind) = self.chunks[near.chunk].blocks[near.block].items().split_at(near.offset);
        let is_it = |found: &Ranked| found.item == wanted.item;
        let mut upwards = behind.iter().take_while(|found| { found.score }.get() <= { wanted.score }.get());
        let offset =
            upwards.position(is_it).map(|at| near.offset + at).or_else(|| before.iter().rposition(is_it))?;
        Some(Spot { offset, ..near })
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
            for (block, items) in within.blocks.iter().enumerate() {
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

    /// The rank of an item, if it is there.
    #[must_use]
    pub fn rank_of(&self, item: Guess) -> Option<usize> {
        self.settle(item).map(|spot| self.rank(spot))
    }

    /// The score of the first item.
    pub(super) fn lowest(&self) -> Option<Score> {
        self.chunks.first().map(|chunk| chunk.blocks[0].items()[0].score)
    }

    /// The items of ranks that there are, in either direction.
    pub fn walk(&self, ranks: Range<usize>, downwards: bool) -> impl Iterator<Item = u32> {
        if downwards {
            Left(self.downwards(ranks.end.saturating_sub(1)).take(ranks.len()))
        } else {
            Right(self.upwards(ranks.start).take(ranks.len()))
        }
    }

    /// The items from `rank` on, upwards.
    fn upwards(&self, rank: usize) -> impl Iterator<Item = u32> {
        let spot = self.spot(rank);
        let chunk = spot.map(|spot| &self.chunks[spot.chunk].blocks);
        let first =
            spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block].items()[spot.offset..]);
        let rest = spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block + 1..]);
        let others = spot.map_or(&[][..], |spot| &self.chunks[spot.chunk + 1..]);
        let others = others.iter().flat_map(|chunk| &chunk.blocks);
        first.iter().chain(rest.iter().chain(others).flat_map(Block::items)).map(|ranked| ranked.item)
    }

    /// The items from `rank` on, downwards.
    fn downwards(&self, rank: usize) -> impl Iterator<Item = u32> {
        let spot = self.spot(rank);
        let chunk = spot.map(|spot| &self.chunks[spot.chunk].blocks);
        let first =
            spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[spot.block].items()[..=spot.offset]);
        let rest = spot.zip(chunk).map_or(&[][..], |(spot, blocks)| &blocks[..spot.block]);
        let others = spot.map_or(&[][..], |spot| &self.chunks[..spot.chunk]);
        let others = others.iter().rev().flat_map(|chunk| chunk.blocks.iter().rev());
        first
            .iter()
            .rev()
            .chain(rest.iter().rev().chain(others).flat_map(|block| block.items().iter().rev()))
            .map(|ranked| ranked.item)
    }

    /// Adds an item behind all for which `is_before` is true.
    pub fn insert(&mut self, item: Ranked, mut is_before: impl FnMut(Ranked) -> bool) {
        // Most come behind all others, as with scores that are times.
        let spot = self.behind_all(&mut is_before).or_else(|| self.find(is_before));
        let Some(Spot { chunk: at, block, offset }) = spot else {
            *self = Self::of(&[item]);
            return;
        };
        let chunk = Arc::make_mut(&mut self.chunks[at]);
        // What comes in order leaves full blocks and chunks behind.
        let is_last = offset == chunk.blocks[block].len();
        if chunk.blocks[block].len() < BLOCK_ITEMS_MAX {
            chunk.blocks[block].insert(offset, item);
        } else {
            let next = if is_last {
                Block::of(&[item], BLOCK_ITEMS_MAX)
            } else {
                chunk.blocks[block].halve(offset, item)
            };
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
    pub fn renumber(&mut self, item: Guess, number: u32) {
        let Some(spot) = self.settle(item) else { return };
        Arc::make_mut(&mut self.chunks[spot.chunk]).blocks[spot.block].renumber(spot.offset, number);
    }

    /// Gives all items other numbers, or the same. A chunk that a clone has too is copied only if it changes.
    pub fn renumber_all(&mut self, number: impl Fn(u32) -> u32) {
        for chunk in &mut self.chunks {
            let mut items = chunk.blocks.iter().flat_map(Block::items);
            if Arc::strong_count(chunk) == 1 || items.any(|ranked| number(ranked.item) != ranked.item) {
                Arc::make_mut(chunk).blocks.iter_mut().for_each(|block| block.renumber_all(&number));
            }
        }
    }

    /// Removes an item; its `heir` gets its number.
    pub fn swap_remove(&mut self, item: Guess, heir: Option<Guess>) {
        let Guess { near, wanted } = item;
        let moving = self.chunks[near.chunk].blocks[near.block].nearer_side(near.offset);
        near::fetch(moving, size_of_val(moving));
        let Some(spot) = self.settle(item) else { return };
        if let Some(heir) = heir {
            self.renumber(heir, wanted.item);
        }
        self.remove_from(spot, 1);
    }

    /// Removes the items of these ranks.
    pub fn cut(&mut self, ranks: Range<usize>) {
        let mut left = ranks.len();
        while left > 0
            && let Some(spot) = self.spot(ranks.start)
        {
            let count = left.min(self.chunks[spot.chunk].blocks[spot.block].len() - spot.offset);
            self.remove_from(spot, count);
            left -= count;
        }
    }

    /// Removes so many items of one block.
    fn remove_from(&mut self, Spot { chunk: at, block, offset }: Spot, count: usize) {
        let Chunk { len, blocks } = Arc::make_mut(&mut self.chunks[at]);
        blocks[block].remove(offset..offset + count);
        *len -= count;
        if blocks[block].len() == 0 {
            blocks.remove(block);
        } else if let Some(later) = joining(blocks.len(), block, |at| blocks[at].len(), BLOCK_ITEMS_MAX / 2) {
            let next = blocks.remove(later);
            blocks[later - 1].append(next.items());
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
        assert!(blocks.len() == 1 || blocks.iter().all(|block| block.room() == BLOCK_ITEMS_MAX));
        assert!(
            blocks
                .iter()
                .all(|block| block.items().last().is_some_and(|last| last.item == block.last().item))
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
                mover.each(&mut chunk.blocks, Block::gather);
            }
        });
    }
}

#[cfg(test)]
mod tests;
