//! A block of the strings of a large collection.
//!
//! For: keeping short ones side by side, with three bytes beside each: an allocation for each, and a pointer to that, would
//! take some twenty-five.
//! Not here: which blocks there are (`members`), what a string says (`hash::field`, `set`, `sorted_set`).
//!
//! A shelf has 32 strings. A change of one's length moves those behind it there, 7 KiB at most. A shelf that gets a longer
//! string keeps each apart from then on.

use std::marker::PhantomData;
use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use super::{Block, pop_and_shrink};
use crate::store::allocator::{SHORT_BYTES_MAX, fitting, roomy};
use crate::store::gather::{Mover, Scattered};
use crate::store::growth::{clone_with_room, reserve_one};
use crate::store::item::Item;
use crate::store::near;
use crate::store::text::Text;

const SHELF_ITEMS: usize = 32;
/// Longest string that stands beside others, bytes: so the allocation of a shelf is one that `gather` moves.
const JOINED_BYTES_MAX: usize = SHORT_BYTES_MAX / SHELF_ITEMS;

/// What the strings of a kind of collection are made of.
pub trait Layout: Default + Clone {
    /// The part by which one is found.
    fn name(string: Shelved<'_>) -> &[u8];
}

/// A string in its place.
#[derive(Clone, Copy, Debug)]
pub struct Shelved<'a> {
    /// All of it, but for a long item at its end.
    pub bytes: &'a [u8],
    /// That item.
    pub tail: Option<&'a Bytes>,
}

/// A string on its way to a place, or from one. A short one takes no allocation.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is only handed on")]
pub enum Loose {
    /// One that may stand beside others.
    Short(SmallVec<[u8; 256]>),
    /// Of any length.
    Apart(Text),
}

/// Strings in a row. A clone has as much room.
#[derive(Debug, Default)]
pub struct Shelves<L> {
    /// All full but the last, which is not empty.
    row: Vec<Shelf>,
    len: u32,
    /// What the shelves hold on the heap, bytes.
    heap: usize,
    layout: PhantomData<L>,
}

#[derive(Debug)]
enum Shelf {
    Joined(Joined),
    Apart(Vec<Text>),
}

#[derive(Debug, Default)]
struct Joined {
    bytes: Vec<u8>,
    /// Of each string; those that are not there are empty.
    ends: [u16; SHELF_ITEMS],
}

impl<'a> Shelved<'a> {
    /// The item at its end, which begins at this byte.
    #[must_use]
    #[inline]
    pub fn item_from(self, start: usize) -> Item<'a> {
        Item::new(&self.bytes[start..], self.tail)
    }

    /// The bytes of that item.
    #[must_use]
    #[inline]
    pub fn bytes_from(self, start: usize) -> &'a [u8] {
        self.tail.map_or(&self.bytes[start..], |tail| tail)
    }
}

impl Loose {
    /// Some bytes, and an item behind them, which is not copied if it is long and held.
    #[must_use]
    #[inline]
    pub fn new(front: &[&[u8]], item: Item<'_>) -> Self {
        if item.is_long() {
            return Self::Apart(Text::with_tail(front.concat(), item.to_bytes()));
        }
        let parts = || front.iter().copied().chain([item.bytes()]);
        let mut bytes = SmallVec::with_capacity(parts().map(<[u8]>::len).sum());
        parts().for_each(|part| bytes.extend_from_slice(part));
        if bytes.len() <= JOINED_BYTES_MAX {
            Self::Short(bytes)
        } else {
            Self::Apart(bytes.into_vec().into())
        }
    }

    /// Its bytes, if they may stand beside others.
    fn short(&self) -> Option<&[u8]> {
        match self {
            Self::Short(bytes) => Some(bytes),
            Self::Apart(text) => (text.tail().is_none() && text.len() <= JOINED_BYTES_MAX).then_some(text),
        }
    }

    fn into_text(self) -> Text {
        match self {
            Self::Short(bytes) => bytes[..].into(),
            Self::Apart(text) => text,
        }
    }
}

impl Joined {
    #[inline]
    fn place(&self, at: usize) -> Range<usize> {
        at.checked_sub(1).map_or(0, |before| self.ends[before].into())..self.ends[at].into()
    }

    /// Does a string fit behind so many, with no change of its allocation? The last one may leave room to be given back.
    #[inline]
    fn has_room(&self, count: usize, new: &[u8]) -> bool {
        count + 1 < SHELF_ITEMS && self.bytes.len() + new.len() <= self.bytes.capacity()
    }

    /// Puts one there.
    #[inline]
    fn push(&mut self, count: usize, new: &[u8]) {
        self.bytes.extend_from_slice(new);
        self.ends[count..].fill(self.bytes.len() as u16);
    }

    /// Makes the string at a place another; `is_full`: it has all of its strings then.
    fn set(&mut self, at: usize, new: &[u8], is_full: bool) {
        let (old, end) = (self.place(at), self.bytes.len());
        let total = end - old.len() + new.len();
        if total > self.bytes.capacity() {
            self.bytes.reserve_exact(if is_full { fitting(total) } else { roomy(total) } - end);
        }
        if total != end {
            self.bytes.resize(total.max(end), 0);
            self.bytes.copy_within(old.end..end, old.start + new.len());
            self.bytes.truncate(total);
            let more = total.wrapping_sub(end) as u16;
            self.ends[at..].iter_mut().for_each(|end| *end = end.wrapping_add(more));
        }
        self.bytes[old.start..][..new.len()].copy_from_slice(new);
        if self.bytes.capacity() > if is_full { fitting(total + total / 16) } else { 4 * total.max(16) } {
            self.bytes.shrink_to(fitting(total));
        }
    }
}

impl<L> Shelves<L> {
    /// The string at a place that there is.
    #[inline]
    pub(super) fn get(&self, at: usize) -> Shelved<'_> {
        match (&self.row[at / SHELF_ITEMS], at % SHELF_ITEMS) {
            (Shelf::Joined(joined), at) => Shelved { bytes: &joined.bytes[joined.place(at)], tail: None },
            (Shelf::Apart(texts), at) => Shelved { bytes: &texts[at], tail: texts[at].tail() },
        }
    }

    /// Asks for what tells where that string is.
    #[inline]
    pub(super) fn fetch_shelf(&self, at: usize) {
        near::fetch(self.row.as_ptr().wrapping_add(at / SHELF_ITEMS), size_of::<Shelf>());
    }

    /// Asks for its beginning; of one that is kept apart, for what leads there.
    #[inline]
    pub(super) fn fetch_string(&self, at: usize) {
        match (&self.row[at / SHELF_ITEMS], at % SHELF_ITEMS) {
            (Shelf::Joined(joined), at) => {
                let place = joined.place(at);
                near::fetch(
                    joined.bytes.as_ptr().wrapping_add(place.start),
                    place.len().clamp(1, near::LINE_BYTES),
                );
            }
            (Shelf::Apart(texts), at) => near::fetch_line(texts.as_ptr().wrapping_add(at)),
        }
    }

    /// Its bytes, to be changed.
    pub(super) fn get_mut(&mut self, at: usize) -> &mut [u8] {
        match (&mut self.row[at / SHELF_ITEMS], at % SHELF_ITEMS) {
            (Shelf::Joined(joined), at) => {
                let place = joined.place(at);
                &mut joined.bytes[place]
            }
            (Shelf::Apart(texts), at) => texts[at].to_mut(),
        }
    }

    /// Puts a string at a place, or takes away the last one; what was there, which is empty at a new place. `len` is
    /// what it will be.
    fn put(&mut self, at: usize, new: Option<Loose>) -> Loose {
        let (first, shelf) = (at - at % SHELF_ITEMS, &mut self.row[at / SHELF_ITEMS]);
        let (at, count) = (at - first, SHELF_ITEMS.min(self.len as usize - first));
        self.heap -= shelf.room_bytes();
        if let Shelf::Joined(joined) = shelf
            && new.as_ref().is_some_and(|new| new.short().is_none())
        {
            let mut texts = Vec::with_capacity(count.next_power_of_two());
            texts.extend((0..count).map(|at| Text::from(&joined.bytes[joined.place(at)])));
            self.heap += texts.iter().map(Text::heap_bytes).sum::<usize>();
            *shelf = Shelf::Apart(texts);
        }
        let old = match shelf {
            Shelf::Joined(joined) => {
                let old = SmallVec::from_slice(&joined.bytes[joined.place(at)]);
                joined.set(at, new.as_ref().and_then(Loose::short).unwrap_or_default(), count == SHELF_ITEMS);
                Loose::Short(old)
            }
            Shelf::Apart(texts) => {
                if at == texts.len() {
                    reserve_one(texts);
                    texts.push(Text::default());
                }
                let old = match new {
                    Some(new) => std::mem::replace(&mut texts[at], new.into_text()),
                    None => pop_and_shrink(texts).unwrap_or_default(),
                };
                self.heap = self.heap + texts.get(at).map_or(0, Text::heap_bytes) - old.heap_bytes();
                Loose::Apart(old)
            }
        };
        self.heap += shelf.room_bytes();
        old
    }
}

impl Shelf {
    /// Its own allocation, bytes.
    fn room_bytes(&self) -> usize {
        match self {
            Self::Joined(joined) => joined.bytes.capacity(),
            Self::Apart(texts) => texts.capacity() * size_of::<Text>(),
        }
    }
}

impl<L: Layout> Block for Shelves<L> {
    type Item = Loose;

    #[inline]
    fn count(&self) -> usize {
        self.len as usize
    }

    #[inline]
    fn name(&self, at: usize) -> &[u8] {
        L::name(self.get(at))
    }

    fn add(&mut self, item: Loose) {
        if self.count().is_multiple_of(SHELF_ITEMS) {
            reserve_one(&mut self.row);
            self.row.push(Shelf::Joined(Joined::default()));
        }
        let at = self.count();
        self.len += 1;
        match (self.row.last_mut(), item.short()) {
            (Some(Shelf::Joined(joined)), Some(short)) if joined.has_room(at % SHELF_ITEMS, short) => {
                joined.push(at % SHELF_ITEMS, short);
            }
            _ => drop(self.put(at, Some(item))),
        }
    }

    fn take_last(&mut self) -> Option<Loose> {
        self.len = self.len.checked_sub(1)?;
        let last = self.put(self.count(), None);
        if self.count().is_multiple_of(SHELF_ITEMS) {
            self.heap -= self.row.pop()?.room_bytes();
        }
        Some(last)
    }

    fn exchange(&mut self, at: usize, item: Loose) -> Loose {
        self.put(at, Some(item))
    }

    fn heap_bytes(&self) -> usize {
        self.heap + self.row.capacity() * size_of::<Shelf>()
    }
}

impl<L> Clone for Shelves<L> {
    fn clone(&self) -> Self {
        Self { row: clone_with_room(&self.row), ..*self }
    }
}

impl Clone for Shelf {
    fn clone(&self) -> Self {
        match self {
            Self::Joined(joined) => Self::Joined(Joined { bytes: clone_with_room(&joined.bytes), ..*joined }),
            Self::Apart(texts) => Self::Apart(clone_with_room(texts)),
        }
    }
}

impl<L> Scattered for Shelves<L> {
    fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.row);
        mover.each(&mut self.row, |shelf, mover| match shelf {
            Shelf::Joined(joined) => mover.row(&mut joined.bytes),
            Shelf::Apart(texts) => {
                mover.row(texts);
                mover.each(texts, Text::gather);
            }
        });
    }
}

#[cfg(test)]
impl<L> Shelves<L> {
    /// Panics unless its account is right.
    pub(super) fn check(&self) {
        let texts =
            self.row.iter().flat_map(|it| if let Shelf::Apart(texts) = it { &texts[..] } else { &[] });
        let rooms: usize = self.row.iter().map(Shelf::room_bytes).sum();
        assert_eq!(self.heap, rooms + texts.map(Text::heap_bytes).sum::<usize>());
        assert_eq!(self.row.len(), (self.len as usize).div_ceil(SHELF_ITEMS));
    }
}
