//! A block of a long list.
//!
//! For: items that are packed, or a single long one that readers may hold on to.
//! Not here: how full blocks are, and their row (`blocks`).

use bytes::Bytes;

use super::allocator::fitting;
use super::item::Item;
use super::packed::{Packed, PackedRef, Word};

/// Items in order. One that has a long item has no other.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// The short ones.
    pub(super) packed: Packed,
    long: Option<Box<Bytes>>,
}

/// The same, borrowed; a short list is one too.
#[derive(Clone, Copy, Debug)]
pub struct BlockRef<'a> {
    /// The short items.
    pub packed: PackedRef<'a>,
    /// The long one.
    pub long: Option<&'a Bytes>,
}

impl From<Packed> for Block {
    fn from(packed: Packed) -> Self {
        Self { packed, long: None }
    }
}

impl From<Item<'_>> for Block {
    fn from(item: Item<'_>) -> Self {
        if item.is_long() {
            Self { packed: Packed::default(), long: Some(Box::new(item.to_bytes())) }
        } else {
            Packed::from_iter([item.bytes()]).into()
        }
    }
}

impl<'a> From<PackedRef<'a>> for BlockRef<'a> {
    fn from(packed: PackedRef<'a>) -> Self {
        Self { packed, long: None }
    }
}

impl Block {
    /// Is an item equal to this one? It is looked for from either end.
    pub(super) fn has(&self, item: Word<'_>, from_back: bool) -> bool {
        let mut items = self.as_ref().words();
        let is_equal = |found| found == item;
        if from_back { items.rev().any(is_equal) } else { items.any(is_equal) }
    }

    /// As [`Packed::remove_equal`], where one item at least is equal: so a long one goes.
    pub(super) fn remove_equal(&mut self, item: Word<'_>, limit: usize, from_back: bool) {
        self.long = None;
        self.packed.remove_equal(item, limit, from_back);
    }

    pub(super) fn as_ref(&self) -> BlockRef<'_> {
        BlockRef { packed: self.packed.as_ref(), long: self.long.as_deref() }
    }

    pub(super) fn len(&self) -> usize {
        self.as_ref().len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What its items would take if they were packed, bytes.
    pub(super) fn bytes(&self) -> usize {
        self.long.as_ref().map_or(self.packed.bytes(), |long| Word::Text(long).packed_bytes())
    }

    /// What it holds on the heap, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.long.as_ref().map_or(self.packed.heap_bytes(), |long| size_of::<Bytes>() + fitting(long.len()))
    }
}

impl<'a> BlockRef<'a> {
    pub(super) fn get(self, index: usize) -> Option<Item<'a>> {
        self.long.filter(|_| index == 0).map(Item::Held).or_else(|| self.packed.get(index).map(Item::from))
    }

    /// The items from this index on.
    pub(super) fn tail(self, index: usize) -> Self {
        Self { packed: self.packed.tail(index), long: self.long.filter(|_| index == 0) }
    }

    pub(super) fn len(self) -> usize {
        self.packed.len() + usize::from(self.long.is_some())
    }

    /// The first so many items, at least one, or all.
    pub(super) fn front(self, count: usize) -> Self {
        Self { packed: self.packed.front(count.min(self.packed.len())), ..self }
    }

    /// The items; a long one is not held.
    pub fn words(self) -> impl DoubleEndedIterator<Item = Word<'a>> {
        self.packed.iter().chain(self.long.map(|long| Word::Text(long)))
    }

    pub(super) fn iter(self) -> impl DoubleEndedIterator<Item = Item<'a>> {
        self.packed.iter().map(Item::from).chain(self.long.map(Item::Held))
    }
}
