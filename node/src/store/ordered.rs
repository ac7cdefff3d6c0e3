//! Values in the order of their keys.
//!
//! For: what a tree of the standard library would hold, whose nodes can neither be counted nor moved (`gather`), and take
//! the room of eleven items for one.
//! Not here: items by rank (`ranks`), or by name alone (`members`).
//!
//! Items stand in a row of blocks. A search is two binary ones; a change moves the items of one block, and the nearer end
//! of the row when a block comes or goes.

use std::borrow::Borrow;
use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use super::allocator::fitting;
use super::gather::Mover;
use super::growth::{clone_with_room, joining, reserve_one};

/// Most items of a block: the longest still make a short allocation.
const BLOCK_ITEMS: usize = 64;
/// Neighbours of at most so many together become one; less than a full one, which the next item would take apart again.
const JOINED_ITEMS: usize = BLOCK_ITEMS * 3 / 4;

/// A map. Two are equal if their items are, and a clone takes as much room as the original.
#[derive(Debug)]
pub(super) struct Ordered<K, V>(Form<(K, V)>);

#[derive(Debug)]
enum Form<T> {
    /// Its room follows its length.
    One(Vec<T>),
    Many(Box<Row<T>>),
}

#[derive(Debug)]
struct Row<T> {
    /// Two or more; none is empty, and each has room for [`BLOCK_ITEMS`].
    blocks: VecDeque<Vec<T>>,
    len: usize,
}

/// Where an item stands, or belongs. Only that behind all items is at the end of its block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Spot {
    block: usize,
    offset: usize,
}

/// Some items, from both ends.
#[derive(Clone)]
pub(super) struct Range<'a, K, V> {
    of: &'a Ordered<K, V>,
    front: Spot,
    back: Spot,
}

/// All items, from both ends.
pub(super) struct Items<'a, K, V> {
    range: Range<'a, K, V>,
    len: usize,
}

impl<T> Row<T> {
    fn insert(&mut self, Spot { block, offset }: Spot, item: T) {
        self.len += 1;
        let items = &mut self.blocks[block];
        if items.len() < BLOCK_ITEMS {
            return items.insert(offset, item);
        }
        // What comes in order leaves full blocks behind.
        let kept = if offset == BLOCK_ITEMS { offset } else { BLOCK_ITEMS / 2 };
        let mut next = Vec::with_capacity(BLOCK_ITEMS);
        next.extend(items.drain(kept..));
        match offset.checked_sub(kept) {
            Some(offset) => next.insert(offset, item),
            None => items.insert(offset, item),
        }
        self.blocks.insert(block + 1, next);
    }

    fn remove(&mut self, Spot { block, offset }: Spot) -> T {
        self.len -= 1;
        let item = self.blocks[block].remove(offset);
        if self.blocks[block].is_empty() {
            self.blocks.remove(block);
        } else if let Some(later) =
            joining(self.blocks.len(), block, |at| self.blocks[at].len(), JOINED_ITEMS)
        {
            let items = self.blocks.remove(later).unwrap_or_default();
            self.blocks[later - 1].extend(items);
        }
        if self.blocks.capacity() > 4 * self.blocks.len() {
            self.blocks.shrink_to(2 * self.blocks.len());
        }
        item
    }
}

impl<K, V> Ordered<K, V> {
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::One(items) => items.len(),
            Form::Many(row) => row.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn iter(&self) -> Items<'_, K, V> {
        Items { range: Range { of: self, front: Spot::default(), back: self.end() }, len: self.len() }
    }

    pub fn first(&self) -> Option<&(K, V)> {
        self.block(0).first()
    }

    pub fn last(&self) -> Option<&(K, V)> {
        self.block(self.end().block).last()
    }

    pub fn last_mut(&mut self) -> Option<(&K, &mut V)> {
        self.block_mut(self.end().block).last_mut().map(|(key, value)| (&*key, value))
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.take(Spot::default()))
    }

    /// What it holds on the heap, without what its items hold there, bytes.
    pub fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::One(items) => fitting(items.capacity() * size_of::<(K, V)>()),
            Form::Many(row) => {
                let each = fitting(BLOCK_ITEMS * size_of::<(K, V)>()) + size_of::<Vec<()>>();
                fitting(size_of::<Row<()>>()) + row.blocks.len() * each
            }
        }
    }

    /// Moves its blocks, if they are scattered; not what its items hold elsewhere.
    pub fn gather(&mut self, mover: &mut Mover) {
        self.gather_blocks(mover, |block, mover| mover.row(block));
    }

    /// The same, and `inner` moves that. Keys have to stay equal.
    pub fn gather_with(&mut self, mover: &mut Mover, mut inner: impl FnMut(&mut (K, V), &mut Mover)) {
        self.gather_blocks(mover, |block, mover| {
            mover.row(block);
            mover.each(block, &mut inner);
        });
    }

    fn gather_blocks(&mut self, mover: &mut Mover, mut block: impl FnMut(&mut Vec<(K, V)>, &mut Mover)) {
        match &mut self.0 {
            Form::One(items) => block(items, mover),
            Form::Many(row) => {
                let blocks = &mut mover.boxed(row).blocks;
                mover.queue(blocks);
                mover.each(blocks, block);
            }
        }
    }

    fn block(&self, number: usize) -> &[(K, V)] {
        match &self.0 {
            Form::One(items) => items,
            Form::Many(row) => &row.blocks[number],
        }
    }

    fn block_mut(&mut self, number: usize) -> &mut [(K, V)] {
        match &mut self.0 {
            Form::One(items) => items,
            Form::Many(row) => &mut row.blocks[number],
        }
    }

    fn end(&self) -> Spot {
        let block = if let Form::Many(row) = &self.0 { row.blocks.len() - 1 } else { 0 };
        Spot { block, offset: self.block(block).len() }
    }

    /// The spot of the first key for which `is_before` is not true. Queues ask for both ends most.
    fn spot(&self, is_before: impl Fn(&K) -> bool) -> Spot {
        if self.last().is_none_or(|(key, _)| is_before(key)) {
            return self.end();
        }
        let ends_before = |items: &Vec<(K, V)>| is_before(&items[items.len() - 1].0);
        let block = match &self.0 {
            Form::Many(row) if ends_before(&row.blocks[0]) => row.blocks.partition_point(ends_before),
            Form::One(_) | Form::Many(_) => 0,
        };
        Spot { block, offset: self.block(block).partition_point(|(key, _)| is_before(key)) }
    }

    fn put(&mut self, spot: Spot, item: (K, V)) {
        match &mut self.0 {
            Form::One(items) if items.len() < BLOCK_ITEMS => {
                reserve_one(items);
                items.insert(spot.offset, item);
            }
            Form::One(items) => {
                let mut row = Row { len: items.len(), blocks: [std::mem::take(items)].into() };
                row.insert(spot, item);
                self.0 = Form::Many(Box::new(row));
            }
            Form::Many(row) => row.insert(spot, item),
        }
    }

    fn take(&mut self, spot: Spot) -> (K, V) {
        match &mut self.0 {
            Form::One(items) => {
                let item = items.remove(spot.offset);
                if items.capacity() > 4 * items.len() {
                    items.shrink_to(2 * items.len());
                }
                item
            }
            Form::Many(row) => {
                let item = row.remove(spot);
                if row.blocks.len() == 1 {
                    self.0 = Form::One(std::mem::take(&mut row.blocks[0]));
                }
                item
            }
        }
    }
}

impl<K: Ord, V> Ordered<K, V> {
    /// A key as it is kept, and its value.
    pub fn item<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|spot| &self.block(spot.block)[spot.offset])
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.item(key).map(|(_, value)| value)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|spot| &mut self.block_mut(spot.block)[spot.offset].1)
    }

    /// Gives the value that the key had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(spot) => Some(std::mem::replace(&mut self.block_mut(spot.block)[spot.offset].1, value)),
            Err(spot) => {
                self.put(spot, (key, value));
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|spot| self.take(spot).1)
    }

    /// The items with such keys; none if the range ends before it begins.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Range<'_, K, V> {
        let front = match keys.start_bound() {
            Bound::Included(start) => self.spot(|key| key < start),
            Bound::Excluded(start) => self.spot(|key| key <= start),
            Bound::Unbounded => Spot::default(),
        };
        let back = match keys.end_bound() {
            Bound::Included(end) => self.spot(|key| key <= end),
            Bound::Excluded(end) => self.spot(|key| key < end),
            Bound::Unbounded => self.end(),
        };
        Range { of: self, front, back }
    }

    /// Where a key is; else where it belongs.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Spot, Spot>
    where
        K: Borrow<Q>,
    {
        let spot = self.spot(|found| found.borrow() < key);
        let is_there =
            self.block(spot.block).get(spot.offset).is_some_and(|(found, _)| found.borrow() == key);
        if is_there { Ok(spot) } else { Err(spot) }
    }
}

impl<T> Default for Row<T> {
    fn default() -> Self {
        Self { blocks: VecDeque::new(), len: 0 }
    }
}

impl<K, V> Default for Ordered<K, V> {
    fn default() -> Self {
        Self(Form::One(Vec::new()))
    }
}

impl<K: Clone, V: Clone> Clone for Ordered<K, V> {
    fn clone(&self) -> Self {
        Self(match &self.0 {
            Form::One(items) => Form::One(clone_with_room(items)),
            Form::Many(row) => Form::Many(Box::new(Row {
                blocks: row.blocks.iter().map(clone_with_room).collect(),
                len: row.len,
            })),
        })
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Ordered<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for Ordered<K, V> {}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        (self.front < self.back).then(|| {
            let Spot { block, offset } = self.front;
            let items = self.of.block(block);
            self.front = if offset + 1 < items.len() {
                Spot { block, offset: offset + 1 }
            } else {
                Spot { block: block + 1, offset: 0 }
            };
            &items[offset]
        })
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        (self.front < self.back).then(|| {
            if self.back.offset == 0 {
                self.back.block -= 1;
                self.back.offset = self.of.block(self.back.block).len();
            }
            self.back.offset -= 1;
            &self.of.block(self.back.block)[self.back.offset]
        })
    }
}

impl<'a, K, V> Iterator for Items<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        self.range.next().inspect(|_| self.len -= 1)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl<K, V> DoubleEndedIterator for Items<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.range.next_back().inspect(|_| self.len -= 1)
    }
}

impl<K, V> ExactSizeIterator for Items<'_, K, V> {}

#[cfg(test)]
mod tests;
