//! Values that lie in their entry.
//!
//! For: short strings and small collections as the bytes of an entry, and back.
//! Not here: which of them are short enough (`entry`), what is kept elsewhere (`wide`).
//!
//! ```text
//! a string as it was set   its bytes, or those of the integer that it is
//! any other value          shape 1 | number of items 1 | spare 1 | content | spare bytes
//! ```
//! The content of a collection is what `packed` and `int_set` have. Spare bytes are for values that were changed: while
//! they have room, the next change does not move the entry.

use super::hash::SmallHash;
use super::int_set::IntSetRef;
use super::packed::PackedRef;
use super::set::SmallSet;
use super::value::{StringRef, ValueRef};

/// What the bytes of a value are, as its entry says it: a string as it was set.
pub(super) const BYTES: u8 = 1;
/// An integer.
pub(super) const INTEGER: u8 = 2;
/// A value that says itself what it is.
pub(super) const SHAPED: u8 = 3;

const RAW: u8 = 0;
const HASH: u8 = 1;
const LIST: u8 = 2;
const SET: u8 = 3;
const SORTED_SET: u8 = 4;
const FLAT_HASH: u8 = 5;
const FLAT_SET: u8 = 6;
/// A set of integers, with the bytes of each added.
const INTEGERS: u8 = 8;
/// Bytes before the content of a value with a shape.
const HEAD_BYTES: usize = 3;

/// A value that may lie in its entry.
#[derive(Clone, Copy, Debug)]
pub(super) enum Inline<'a> {
    /// A string as it was set.
    Bytes(&'a [u8]),
    Integer(i64),
    /// Shape, number of items, and content.
    Shaped(u8, u8, &'a [u8]),
}

/// Bytes that a number takes.
fn integer_len(number: i64) -> usize {
    (65 - (number ^ (number >> 63)).leading_zeros() as usize).div_ceil(8)
}

fn integer(bytes: &[u8]) -> i64 {
    let sign = bytes.last().map_or(0, |last| if last & 0x80 != 0 { 0xFF } else { 0 });
    let mut eight = [sign; 8];
    eight[..bytes.len()].copy_from_slice(bytes);
    i64::from_le_bytes(eight)
}

impl<'a> Inline<'a> {
    /// A value, if it is nothing but a string or a few items.
    #[inline(always)]
    pub(super) fn of(value: ValueRef<'a>) -> Option<Self> {
        let packed = |shape, items: PackedRef<'a>| {
            Some(Self::Shaped(shape, u8::try_from(items.len()).ok()?, items.bytes()))
        };
        match value {
            ValueRef::String(StringRef::Bytes(bytes)) => Some(Self::Bytes(bytes)),
            ValueRef::String(StringRef::Integer(number)) => Some(Self::Integer(number)),
            ValueRef::String(StringRef::Raw(bytes)) => Some(Self::Shaped(RAW, 0, bytes)),
            ValueRef::Hash(hash) => match hash.small()? {
                SmallHash::Packed(items) => packed(HASH, items),
                SmallHash::Flat(items) => packed(FLAT_HASH, items),
            },
            ValueRef::List(list) => packed(LIST, list.packed()?),
            ValueRef::Set(set) => match set.small()? {
                SmallSet::Integers(integers) => {
                    Some(Self::Shaped(INTEGERS + integers.width() as u8, 0, integers.bytes()))
                }
                SmallSet::Packed(members) => packed(SET, members),
                SmallSet::Flat(members) => packed(FLAT_SET, members),
            },
            ValueRef::SortedSet(set) => packed(SORTED_SET, set.packed()?),
            ValueRef::Stream(_) => None,
        }
    }

    /// The one whose bytes these are, which are of this kind.
    #[inline]
    pub(super) fn read(kind: u8, bytes: &'a [u8]) -> Self {
        match kind {
            BYTES => Self::Bytes(bytes),
            INTEGER => Self::Integer(integer(bytes)),
            _ => Self::Shaped(bytes[0], bytes[1], &bytes[HEAD_BYTES..bytes.len() - usize::from(bytes[2])]),
        }
    }

    /// The value that it is.
    #[inline]
    pub(super) fn value(self) -> ValueRef<'a> {
        let (shape, count, content) = match self {
            Self::Bytes(bytes) => return ValueRef::String(StringRef::Bytes(bytes)),
            Self::Integer(number) => return ValueRef::String(StringRef::Integer(number)),
            Self::Shaped(shape, count, content) => (shape, count, content),
        };
        let packed = PackedRef::new(content, usize::from(count));
        match shape {
            RAW => ValueRef::String(StringRef::Raw(content)),
            HASH => ValueRef::Hash(SmallHash::Packed(packed).into()),
            FLAT_HASH => ValueRef::Hash(SmallHash::Flat(packed).into()),
            LIST => ValueRef::List(packed.into()),
            SET => ValueRef::Set(SmallSet::Packed(packed).into()),
            FLAT_SET => ValueRef::Set(SmallSet::Flat(packed).into()),
            SORTED_SET => ValueRef::SortedSet(packed.into()),
            integers => {
                let integers = IntSetRef::new(content, usize::from(integers - INTEGERS));
                ValueRef::Set(SmallSet::Integers(integers).into())
            }
        }
    }

    /// What [`Self::read`] has to be told.
    pub(super) fn kind(self) -> u8 {
        match self {
            Self::Bytes(_) => BYTES,
            Self::Integer(_) => INTEGER,
            Self::Shaped(..) => SHAPED,
        }
    }

    /// Bytes that it takes at least.
    pub(super) fn len(self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Integer(number) => integer_len(number),
            Self::Shaped(.., content) => HEAD_BYTES + content.len(),
        }
    }

    /// Spare bytes that it gets when it was changed.
    pub(super) fn spare(self) -> usize {
        match self {
            Self::Shaped(.., content) => content.len() / 4,
            _ => 0,
        }
    }

    /// May it be written where a value of `room` bytes was?
    pub(super) fn fits(self, room: usize) -> bool {
        let Some(over) = room.checked_sub(self.len()) else { return false };
        match self {
            Self::Bytes(_) => over == 0,
            Self::Integer(_) => room <= size_of::<i64>(),
            Self::Shaped(..) => over <= (2 * self.spare() + HEAD_BYTES).min(u8::MAX.into()),
        }
    }

    /// Writes it into `place`, in which it fits.
    pub(super) fn write(self, place: &mut [u8]) {
        match self {
            Self::Bytes(bytes) => place.copy_from_slice(bytes),
            Self::Integer(number) => place.copy_from_slice(&number.to_le_bytes()[..place.len()]),
            Self::Shaped(shape, count, content) => {
                let spare = place.len() - self.len();
                place[..HEAD_BYTES].copy_from_slice(&[shape, count, spare as u8]);
                place[HEAD_BYTES..][..content.len()].copy_from_slice(content);
            }
        }
    }
}
