//! Byte strings, one after the other, in one allocation.
//!
//! For: small collections, and the blocks of large lists: two bytes beside each short item, and integers in less than
//! their digits; owned ([`Packed`]), or lying anywhere ([`PackedRef`]).
//! Not here: the bytes of one item (`word`), what the items mean (`hash`, `list`, `set`, `sorted_set`).
//!
//! A walk can begin at either end. Walking is linear: callers keep these short.

mod word;

use std::ops::Range;

pub use self::word::{Word, text_bytes};
use super::allocator::roomy;
use super::equal::are_equal;
use super::gather::Mover;
use super::workbench::trim;

/// What is found by its name among so many takes no longer than in a hash table that is not in the processor's caches.
const FLAT_GROUPS_MAX: usize = 32;
/// About so many bytes: above that its room is rounded up by nearly as much as a table takes.
const FLAT_BYTES_MAX: usize = 1 << 10;

/// Are so many named groups of items, of so many bytes, few enough to be kept *flat*: packed, in place of a hash table,
/// which would take 400 bytes for itself?
pub(super) fn fits_flat(groups: usize, bytes: usize) -> bool {
    groups <= FLAT_GROUPS_MAX && bytes <= FLAT_BYTES_MAX
}

/// Has a hash table shrunk so far that it is to be flat again? To be asked with the item that goes, which may come back.
pub(super) fn fits_flat_again(groups: usize, bytes: usize) -> bool {
    fits_flat(2 * groups, 2 * bytes)
}

/// A sequence of byte strings. Equal if the items are.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Packed {
    bytes: Vec<u8>,
    len: u32,
}

/// The same, borrowed.
#[derive(Clone, Copy, Debug)]
pub struct PackedRef<'a> {
    bytes: &'a [u8],
    len: u32,
}

/// The items, from both ends.
#[derive(Clone, Debug)]
pub struct Items<'a> {
    bytes: &'a [u8],
    front: usize,
    back: usize,
    len: usize,
}

impl<'a> PackedRef<'a> {
    /// No items.
    pub const EMPTY: Self = Self { bytes: &[], len: 0 };

    /// `len` items, whose bytes are these.
    #[must_use]
    pub fn new(bytes: &'a [u8], len: usize) -> Self {
        Self { bytes, len: len as u32 }
    }

    /// Number of items.
    #[must_use]
    pub fn len(self) -> usize {
        self.len as usize
    }

    /// No items.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len == 0
    }

    /// All items with their lengths.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Bytes of all items as texts with their lengths, at most.
    #[must_use]
    pub fn text_bytes(self) -> usize {
        text_bytes(self.len(), self.bytes.len())
    }

    /// The items, from the first on.
    #[must_use]
    pub fn iter(self) -> Items<'a> {
        Items { bytes: self.bytes, front: 0, back: self.bytes.len(), len: self.len() }
    }

    /// The item with this index, from the nearer end.
    #[must_use]
    pub fn get(self, index: usize) -> Option<Word<'a>> {
        self.place(index).map(|place| Word::read(&self.bytes[place]))
    }

    /// The pair with this number, of items that stand in pairs.
    #[must_use]
    pub fn pair(self, number: usize) -> Option<(Word<'a>, Word<'a>)> {
        self.tail(2 * number).pairs().next()
    }

    /// All such pairs.
    pub fn pairs(self) -> impl Iterator<Item = (Word<'a>, Word<'a>)> {
        let mut items = self.iter();
        std::iter::from_fn(
            #[inline(always)]
            move || Some((items.next()?, items.next()?)),
        )
    }

    /// The first so many items, of which there are as many.
    #[must_use]
    pub fn front(self, count: usize) -> Self {
        Self::new(&self.bytes[..self.front_bytes(count)], count)
    }

    /// The items from this index on, which is found from the nearer end.
    #[must_use]
    pub fn tail(self, index: usize) -> Self {
        self.place(index)
            .map_or(Self::EMPTY, |place| Self::new(&self.bytes[place.start..], self.len() - index))
    }

    /// The number of the group that begins with an item, of groups of so many.
    #[must_use]
    pub fn position<const GROUP: usize>(self, item: &[u8]) -> Option<usize> {
        self.behind::<GROUP>(item.into()).map(|rest| (self.len() - rest.len - 1) / GROUP)
    }

    /// The second of the pair that begins with an item.
    #[must_use]
    pub fn partner(self, item: &[u8]) -> Option<Word<'a>> {
        self.behind::<2>(item.into())?.next()
    }

    /// The items behind this one, which begins a group of so many.
    #[inline(always)]
    fn behind<const GROUP: usize>(self, word: Word<'_>) -> Option<Items<'a>> {
        // Most are short texts, which are compared where they stand.
        match word {
            Word::Text(text) if text.len() < word::LONG.into() => {
                self.behind_first::<GROUP>(word, |found| are_equal(&found[1..][..text.len()], text))
            }
            _ => self.behind_first::<GROUP>(word, |found| Word::read(found) == word),
        }
    }

    /// `is_it` is asked of those that begin as `like` does, and are as long.
    #[inline(always)]
    fn behind_first<const GROUP: usize>(
        self,
        like: Word<'_>,
        is_it: impl Fn(&[u8]) -> bool,
    ) -> Option<Items<'a>> {
        let (head, bytes, mut items) = (like.head(), like.packed_bytes(), self.iter());
        loop {
            let found = self.bytes.get(items.front..items.front + bytes)?;
            if found[0] == head
                && (head != word::LONG || word::measure(head, || [found[1], found[2]]) == bytes)
            {
                // By a length that is known already: among names of one length no step waits for the one before it.
                (items.front, items.len) = (items.front + bytes, items.len - 1);
                if is_it(found) {
                    return Some(items);
                }
            } else {
                items.next_place()?;
            }
            for _ in 1..GROUP {
                items.next_place();
            }
        }
    }

    /// An owned copy.
    #[must_use]
    pub fn to_packed(self) -> Packed {
        Packed { bytes: self.bytes.to_vec(), len: self.len }
    }

    /// The same in the room of this buffer.
    pub(super) fn copy_into(self, mut bytes: Vec<u8>) -> Packed {
        self.bytes.clone_into(&mut bytes);
        Packed { bytes, len: self.len }
    }

    /// Bytes of the first so many items.
    fn front_bytes(self, count: usize) -> usize {
        self.place(count).map_or(self.bytes.len(), |place| place.start)
    }

    /// Where the item with this index is.
    fn place(self, index: usize) -> Option<Range<usize>> {
        if index >= self.len() {
            return None;
        }
        let mut items = self.iter();
        if index < self.len() / 2 {
            (0..=index).map_while(|_| items.next_place()).last()
        } else {
            (index..self.len()).map_while(|_| items.next_back_place()).last()
        }
    }
}

impl Packed {
    /// The items, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> PackedRef<'_> {
        PackedRef { bytes: &self.bytes, len: self.len }
    }

    /// Number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// No items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    /// Bytes that all items take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Its bytes, to be moved into other room.
    pub(super) fn buffer_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Moves its allocation, if that is scattered.
    pub fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.bytes);
    }

    /// The items, from the first on.
    #[must_use]
    pub fn iter(&self) -> Items<'_> {
        self.as_ref().iter()
    }

    /// The item with this index, from the nearer end.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<Word<'_>> {
        self.as_ref().get(index)
    }

    /// Where the item with this index begins; the end if there is none.
    fn start(&self, index: usize) -> usize {
        self.as_ref().front_bytes(index)
    }

    /// Adds items before the one with index `index`; at the end if there is none.
    pub fn insert<const COUNT: usize>(&mut self, index: usize, items: [Word<'_>; COUNT]) {
        if index >= self.len() {
            return items.into_iter().for_each(|item| self.push(item));
        }
        let mut at = self.start(index);
        self.splice(at, 0, items.iter().map(|item| item.packed_bytes()).sum());
        for item in items {
            let end = at + item.packed_bytes();
            item.write(&mut self.bytes[at..end]);
            at = end;
        }
        self.len += COUNT as u32;
    }

    /// Adds an item at the end.
    #[inline]
    pub fn push(&mut self, item: Word<'_>) {
        self.reserve(item.packed_bytes());
        item.append_to(&mut self.bytes);
        self.len += 1;
    }

    /// Puts another item in the place of the one with this index, which is there.
    pub fn replace(&mut self, index: usize, item: Word<'_>) {
        let Some(old) = self.as_ref().place(index) else { return };
        if old.len() != item.packed_bytes() {
            self.splice(old.start, old.len(), item.packed_bytes());
        }
        item.write(&mut self.bytes[old.start..][..item.packed_bytes()]);
    }

    /// Removes `count` items from `index` on, or as many as there are.
    pub fn remove(&mut self, index: usize, count: usize) {
        let count = count.min(self.len().saturating_sub(index));
        if count > 0 {
            let start = self.start(index);
            let end = start + PackedRef::new(&self.bytes[start..], self.len() - index).front_bytes(count);
            self.splice(start, end - start, 0);
            self.len -= count as u32;
        }
    }

    /// Removes the group with this number, of groups of so many items; the last one takes its place.
    pub fn swap_remove(&mut self, number: usize, group: usize) {
        self.remove(number * group, group);
        if number * group < self.len() {
            let (start, last) = (self.start(number * group), self.start(self.len() - group));
            self.bytes[start..].rotate_left(last - start);
        }
    }

    /// Splits off all items from `index` on.
    #[must_use]
    pub fn split_off(&mut self, index: usize) -> Self {
        let at = self.start(index);
        let rest =
            Self { bytes: self.bytes[at..].to_vec(), len: (self.len() - index.min(self.len())) as u32 };
        self.splice(at, self.bytes.len() - at, 0);
        self.len -= rest.len;
        rest
    }

    /// Removes the items that are equal to `item`, at most `limit` of them: the first ones, or the last ones.
    pub fn remove_equal(&mut self, item: Word<'_>, limit: usize, from_back: bool) {
        let (mut from, mut left) = (0, limit);
        if from_back {
            let mut items = self.iter();
            items.by_ref().rev().filter(|found| *found == item).take(limit).for_each(drop);
            from = items.back;
        }
        let mut to = from;
        while left > 0 && from < self.bytes.len() {
            let found = PackedRef::new(&self.bytes[from..], 1).iter().next().expect("an item begins there");
            let bytes = found.packed_bytes();
            if found == item {
                (self.len, left) = (self.len - 1, left - 1);
            } else {
                if to < from {
                    self.bytes.copy_within(from..from + bytes, to);
                }
                to += bytes;
            }
            from += bytes;
        }
        self.splice(to, from - to, 0);
    }

    /// Appends all items of `other`.
    pub fn append(&mut self, other: &Self) {
        let at = self.bytes.len();
        self.splice(at, 0, other.bytes.len());
        self.bytes[at..].copy_from_slice(&other.bytes);
        self.len += other.len;
    }

    /// Has room for so many bytes behind its items.
    #[inline]
    fn reserve(&mut self, more: usize) {
        let end = self.bytes.len();
        if end + more > self.bytes.capacity() {
            self.bytes.reserve_exact(roomy(end + more) - end);
        }
    }

    /// Makes `new` bytes of room where `old` bytes were.
    fn splice(&mut self, at: usize, old: usize, new: usize) {
        let (end, total) = (self.bytes.len(), self.bytes.len() - old + new);
        if new > old {
            self.reserve(new - old);
            self.bytes.resize(total, 0);
            self.bytes.copy_within(at + old..end, at + new);
        } else {
            self.bytes.copy_within(at + old..end, at + new);
            self.bytes.truncate(total);
            trim(&mut self.bytes);
        }
    }
}

impl<'a> FromIterator<&'a [u8]> for Packed {
    fn from_iter<T: IntoIterator<Item = &'a [u8]>>(items: T) -> Self {
        let mut packed = Self::default();
        items.into_iter().for_each(|item| packed.push(item.into()));
        packed
    }
}

impl Items<'_> {
    #[inline(always)]
    fn next_place(&mut self) -> Option<Range<usize>> {
        self.len = self.len.checked_sub(1)?;
        let (bytes, start) = (self.bytes, self.front);
        self.front += word::measure(bytes[start], || [bytes[start + 1], bytes[start + 2]]);
        Some(start..self.front)
    }

    #[inline(always)]
    fn next_back_place(&mut self) -> Option<Range<usize>> {
        self.len = self.len.checked_sub(1)?;
        let (bytes, end) = (self.bytes, self.back);
        self.back -= word::measure(bytes[end - 1], || [bytes[end - 3], bytes[end - 2]]);
        Some(self.back..end)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Word<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Word<'a>> {
        self.next_place().map(|place| Word::read(&self.bytes[place]))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl DoubleEndedIterator for Items<'_> {
    #[inline(always)]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.next_back_place().map(|place| Word::read(&self.bytes[place]))
    }
}

impl ExactSizeIterator for Items<'_> {}

#[cfg(test)]
mod tests;
