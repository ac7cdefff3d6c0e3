//! Lists: items in order.
//!
//! For: the data of `LPUSH` and kin; short ones in one packed block, longer ones in a row of blocks.
//! Not here: what a command means (`command::list`), bytes between nodes (`replication::effect`).

use std::ops::Range;

use super::allocator::roomy;
use super::block::BlockRef;
use super::blocks::{BLOCK_BYTES, Blocks, fill};
use super::collection::Collection;
use super::extent::Extent;
use super::gather::{Mover, Scattered};
use super::item::Item;
use super::packed::{Packed, PackedRef, Word, text_bytes};
use super::source::Source;
use super::value::ValueRef;
use super::workbench;

/// A row of blocks becomes one block again when its items take no more than this, bytes: half of a block, so that a
/// list does not go to and fro.
const PACKED_AGAIN_BYTES: usize = BLOCK_BYTES / 2;

/// A list. Two are equal if they have the same items in the same order.
#[derive(Clone, Debug, Default)]
pub struct List(Form);

#[derive(Clone, Debug)]
enum Form {
    Packed(Packed),
    Blocks(Box<Blocks>),
}

/// What happens to a list. What is out of its bounds does nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListChange<'a> {
    /// An item comes before all others.
    PushFront {
        /// The item.
        item: Item<'a>,
    },
    /// An item comes behind all others.
    PushBack {
        /// The item.
        item: Item<'a>,
    },
    /// The first items are gone.
    PopFront {
        /// How many.
        count: usize,
    },
    /// The last items are gone.
    PopBack {
        /// How many.
        count: usize,
    },
    /// There is another item in this place.
    Set {
        /// The place.
        index: usize,
        /// The item.
        item: Item<'a>,
    },
    /// An item comes before the one in this place.
    Insert {
        /// The place.
        index: usize,
        /// The item.
        item: Item<'a>,
    },
    /// Items that are equal to this one are gone.
    RemoveEqual {
        /// The item.
        item: &'a [u8],
        /// How many at most.
        limit: usize,
        /// The last ones, not the first.
        from_back: bool,
    },
}

impl Default for Form {
    fn default() -> Self {
        Self::Packed(Packed::default())
    }
}

/// A list, borrowed: from its owner, or from the entry in which it lies.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a>(FormRef<'a>);

#[derive(Clone, Copy, Debug)]
enum FormRef<'a> {
    Packed(PackedRef<'a>),
    Blocks(&'a Blocks),
}

/// Where some items that follow each other lie in a list, and in its copies while none is changed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Span {
    block: usize,
    /// Items of that block before them.
    offset: usize,
    len: usize,
}

impl<'a> From<PackedRef<'a>> for ListRef<'a> {
    fn from(items: PackedRef<'a>) -> Self {
        Self(FormRef::Packed(items))
    }
}

impl<'a> ListRef<'a> {
    /// Its items, if it is short.
    #[must_use]
    pub fn packed(self) -> Option<PackedRef<'a>> {
        if let FormRef::Packed(packed) = self.0 { Some(packed) } else { None }
    }

    /// An owned copy; blocks are shared until one of the two changes them.
    #[must_use]
    pub fn to_list(self) -> List {
        List(match self.0 {
            FormRef::Packed(packed) => Form::Packed(packed.to_packed()),
            FormRef::Blocks(blocks) => Form::Blocks(Box::new(blocks.clone())),
        })
    }

    /// Number of items.
    #[must_use]
    pub fn len(self) -> usize {
        match self.0 {
            FormRef::Packed(packed) => packed.len(),
            FormRef::Blocks(blocks) => blocks.len(),
        }
    }

    /// No items.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The item with this index.
    #[must_use]
    pub fn get(self, index: usize) -> Option<Item<'a>> {
        match self.0 {
            FormRef::Packed(packed) => packed.get(index).map(Item::from),
            FormRef::Blocks(blocks) => blocks.get(index),
        }
    }

    /// From this one on; one that is packed has only the first.
    fn blocks(self, first: usize) -> impl DoubleEndedIterator<Item = BlockRef<'a>> {
        let (packed, row) = match self.0 {
            FormRef::Packed(packed) => (Some(packed.into()), None),
            FormRef::Blocks(blocks) => (None, Some(blocks.row(first))),
        };
        packed.into_iter().chain(row.into_iter().flatten())
    }

    /// Finds the items with these indexes; O(N) with N blocks to the nearer end.
    #[must_use]
    pub fn span(self, indexes: Range<usize>) -> Span {
        let (block, offset) = match self.0 {
            FormRef::Packed(_) => (0, indexes.start),
            FormRef::Blocks(blocks) => blocks.locate(indexes.start),
        };
        Span { block, offset, len: indexes.len() }
    }

    /// Of those, by the whole blocks in which they lie.
    #[must_use]
    pub fn extent(self, span: Span) -> Extent {
        let mut left = span.offset + span.len;
        let blocks = self.blocks(span.block).take_while(|block| {
            let is_needed = left > 0;
            left = left.saturating_sub(block.len());
            is_needed
        });
        Extent { items: span.len, bytes: blocks.map(|block| block.packed.bytes().len()).sum() }
    }

    /// Those, as far as they are there, block by block.
    pub fn blocks_of(self, span: Span) -> impl Iterator<Item = BlockRef<'a>> {
        let Span { block: first, mut offset, len: mut left } = span;
        self.blocks(first).map_while(move |block| {
            let block = (left > 0).then(|| block.tail(std::mem::take(&mut offset)).front(left))?;
            left -= block.len();
            Some(block)
        })
    }

    /// The items from index `start` on.
    pub fn items_from(self, start: usize) -> impl Iterator<Item = Item<'a>> {
        self.blocks_of(self.span(start..self.len())).flat_map(BlockRef::iter)
    }

    /// The items, in order; from either end.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = Item<'a>> {
        self.blocks(0).flat_map(BlockRef::iter)
    }

    /// Whether each of them is equal to `item`.
    pub fn are_equal_to(self, item: &[u8]) -> impl DoubleEndedIterator<Item = bool> {
        let item = Word::from(item);
        self.blocks(0).flat_map(BlockRef::words).map(move |found| found == item)
    }

    /// Bytes of all items as texts with their lengths, at most.
    #[must_use]
    pub fn text_bytes(self) -> usize {
        text_bytes(self.len(), self.item_bytes())
    }

    /// Bytes of all items as they are packed.
    #[must_use]
    pub fn item_bytes(self) -> usize {
        match self.0 {
            FormRef::Packed(packed) => packed.bytes().len(),
            FormRef::Blocks(blocks) => blocks.bytes(),
        }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self.0 {
            FormRef::Packed(_) => "listpack",
            FormRef::Blocks(_) => "quicklist",
        }
    }
}

impl Collection for List {
    type Ref<'a> = ListRef<'a>;

    fn of(value: ValueRef<'_>) -> Option<ListRef<'_>> {
        if let ValueRef::List(list) = value { Some(list) } else { None }
    }

    fn view(&self) -> ListRef<'_> {
        ListRef(match &self.0 {
            Form::Packed(packed) => FormRef::Packed(packed.as_ref()),
            Form::Blocks(blocks) => FormRef::Blocks(blocks),
        })
    }

    fn count(found: ListRef<'_>) -> usize {
        found.len()
    }

    fn shared(found: ListRef<'_>) -> Option<Self> {
        Some(found.to_list())
    }
}

impl From<Packed> for List {
    fn from(items: Packed) -> Self {
        Self(Form::Packed(items))
    }
}

impl List {
    /// Does what a primary did.
    pub fn apply(&mut self, change: &ListChange<'_>) {
        match *change {
            ListChange::PushFront { item } => self.insert(0, item),
            ListChange::PushBack { item } => self.insert(usize::MAX, item),
            ListChange::Insert { index, item } => self.insert(index, item),
            ListChange::Set { index, item } => self.replace(index, item),
            ListChange::PopFront { count } => match &mut self.0 {
                Form::Packed(packed) => packed.remove(0, count),
                Form::Blocks(blocks) => blocks.pop_front(count),
            },
            ListChange::PopBack { count } => match &mut self.0 {
                Form::Packed(packed) => packed.remove(packed.len().saturating_sub(count), count),
                Form::Blocks(blocks) => blocks.pop_back(count),
            },
            ListChange::RemoveEqual { item, limit, from_back } => match &mut self.0 {
                Form::Packed(packed) => packed.remove_equal(item.into(), limit, from_back),
                Form::Blocks(blocks) => blocks.remove_equal(item, limit, from_back),
            },
        }
        if let Form::Blocks(blocks) = &self.0
            && blocks.bytes() <= PACKED_AGAIN_BYTES
        {
            self.pack();
        }
    }

    /// Adds strings behind its items, a block at a time. Long ones that `source` allows to keep are not copied.
    pub fn extend<'a>(&mut self, strings: impl Iterator<Item = &'a [u8]>, source: &Source) {
        let mut strings = strings.peekable();
        while let Some(string) = strings.next() {
            source.as_item(string, |item| self.insert(usize::MAX, item));
            match &mut self.0 {
                Form::Packed(packed) => fill(packed, &mut strings),
                Form::Blocks(blocks) => blocks.fill_last(&mut strings),
            }
        }
    }

    fn insert(&mut self, index: usize, item: Item<'_>) {
        let word = Word::from(&*item);
        match &mut self.0 {
            Form::Packed(packed) if packed.bytes() + word.packed_bytes() <= BLOCK_BYTES => {
                packed.insert(index, [word]);
            }
            _ => self.blocks_mut().insert(index, item),
        }
    }

    fn replace(&mut self, index: usize, item: Item<'_>) {
        let word = Word::from(&*item);
        match &mut self.0 {
            Form::Packed(packed) if packed.bytes() + word.packed_bytes() <= BLOCK_BYTES => {
                packed.replace(index, word);
            }
            _ => self.blocks_mut().replace(index, item),
        }
    }

    /// The blocks, which it becomes if it is packed.
    fn blocks_mut(&mut self) -> &mut Blocks {
        if let Form::Packed(packed) = &mut self.0 {
            let buffer = packed.buffer_mut();
            workbench::keep_buffer(buffer);
            buffer.shrink_to(roomy(buffer.len()));
            self.0 = Form::Blocks(Box::new(Blocks::from(std::mem::take(packed))));
        }
        match &mut self.0 {
            Form::Blocks(blocks) => blocks,
            Form::Packed(_) => unreachable!("it was unpacked above"),
        }
    }

    fn pack(&mut self) {
        if let Form::Blocks(blocks) = &self.0 {
            self.0 = Form::Packed(blocks.to_packed());
        }
    }

    /// Where its items are, while they are packed.
    pub(super) fn buffer_mut(&mut self) -> Option<&mut Vec<u8>> {
        if let Form::Packed(packed) = &mut self.0 { Some(packed.buffer_mut()) } else { None }
    }

    /// What it holds on the heap, itself included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.0 {
                Form::Packed(packed) => packed.heap_bytes(),
                Form::Blocks(blocks) => size_of::<Blocks>() + blocks.heap_bytes(),
            }
    }
}

impl Scattered for List {
    fn gather(&mut self, mover: &mut Mover) {
        match &mut self.0 {
            Form::Packed(packed) => packed.gather(mover),
            Form::Blocks(blocks) => mover.boxed(blocks).gather(mover),
        }
    }
}

impl PartialEq for ListRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for ListRef<'_> {}

impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.view() == other.view()
    }
}

impl Eq for List {}

#[cfg(test)]
mod tests;
