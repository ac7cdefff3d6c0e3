//! One item of those that are packed.
//!
//! For: its bytes, which tell their number at both ends, so that a walk can begin at either.
//! Not here: rows of them (`packed`).
//!
//! ```text
//! text of under 127 bytes   length | text | length
//! longer text               127 | length 2 | text | length 2 | 127
//! integer                   1nnnllll | n bytes | 1nnnhhhh      zigzag, little-endian; its first byte is hhhhllll
//! ```
//! So an integer takes 2 bytes up to 127, 4 up to eight million, 7 as a Unix time in ms, and 9 at most.

use korum_protocol::rope::HELD_BYTES_MIN;

use crate::store::equal::are_equal;
use crate::store::integer::{self, INTEGER_TEXT_MAX};
use crate::store::item::Item;
use crate::store::value::StringRef;

/// The first byte of a longer text; below it stands the length of a shorter one.
pub(super) const LONG: u8 = 0x7f;
const INTEGER: u8 = 0x80;
/// Bytes before a longer text, and behind it.
const LONG_EDGE: usize = 3;

// No longer item is packed.
const _: () = assert!(HELD_BYTES_MIN - 1 <= u16::MAX as usize);

/// An item as it is packed. Strings become words by [`From`], so that equal ones are equal words.
#[derive(Clone, Copy, Eq, Debug)]
pub enum Word<'a> {
    /// It stands for its decimal digits.
    Integer(i64),
    /// Any other string; one that is written has under 64 KiB.
    Text(&'a [u8]),
}

impl<'a> From<&'a [u8]> for Word<'a> {
    #[inline]
    fn from(text: &'a [u8]) -> Self {
        integer::parse(text).map_or(Self::Text(text), Self::Integer)
    }
}

impl<'a> From<Word<'a>> for Item<'a> {
    #[inline]
    fn from(word: Word<'a>) -> Self {
        StringRef::from(word).into()
    }
}

impl<'a> From<Word<'a>> for StringRef<'a> {
    #[inline]
    fn from(word: Word<'a>) -> Self {
        match word {
            Word::Text(text) => Self::Bytes(text),
            Word::Integer(number) => Self::Integer(number),
        }
    }
}

impl PartialEq for Word<'_> {
    #[inline(always)]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Text(one), Self::Text(other)) => are_equal(one, other),
            (Self::Integer(one), Self::Integer(other)) => one == other,
            _ => false,
        }
    }
}

/// Numbers near zero, of either sign, become small ones.
fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63).cast_unsigned()
}

/// Bytes between the first and the last of such a number.
fn middle_bytes(zigzag: u64) -> usize {
    ((zigzag | 1).ilog2() / u8::BITS) as usize
}

impl<'a> Word<'a> {
    /// What it takes, bytes.
    #[must_use]
    #[inline]
    pub fn packed_bytes(self) -> usize {
        match self {
            Self::Text(text) => text.len() + if text.len() < LONG.into() { 2 } else { 2 * LONG_EDGE },
            Self::Integer(number) => 2 + middle_bytes(zigzag(number)),
        }
    }

    /// The first of them, by which most others differ from it.
    #[inline]
    pub(super) fn head(self) -> u8 {
        match self {
            Self::Text(text) => text.len().min(LONG.into()) as u8,
            Self::Integer(number) => {
                INTEGER | (middle_bytes(zigzag(number)) as u8) << 4 | zigzag(number) as u8 & 0xf
            }
        }
    }

    /// Writes it into `room`, which has exactly its [bytes](Self::packed_bytes).
    pub(super) fn write(self, room: &mut [u8]) {
        let [first, middle @ .., last] = room else { unreachable!("each has two ends") };
        (*first, *last) = (self.head(), self.head());
        match (self, middle) {
            (Self::Integer(number), middle) => {
                let bytes = zigzag(number).to_le_bytes();
                *last = *last & 0xf0 | bytes[0] >> 4;
                middle.iter_mut().zip(&bytes[1..]).for_each(|(place, byte)| *place = *byte);
            }
            (Self::Text(text), [low, high, middle @ .., low_again, high_again]) if *first == LONG => {
                [*low, *high] = u16::try_from(text.len()).expect("no longer item is packed").to_le_bytes();
                (*low_again, *high_again) = (*low, *high);
                middle.copy_from_slice(text);
            }
            (Self::Text(text), middle) => middle.copy_from_slice(text),
        }
    }

    /// Writes it behind others.
    #[inline]
    pub(super) fn append_to(self, bytes: &mut Vec<u8>) {
        match self {
            Self::Text(text) if text.len() < LONG.into() => {
                bytes.push(self.head());
                bytes.extend_from_slice(text);
                bytes.push(self.head());
            }
            _ => {
                let end = bytes.len();
                bytes.resize(end + self.packed_bytes(), 0);
                self.write(&mut bytes[end..]);
            }
        }
    }

    /// The one that has exactly these bytes.
    #[inline(always)]
    pub(super) fn read(bytes: &'a [u8]) -> Self {
        let [first, ref middle @ .., last] = *bytes else { unreachable!("each has two ends") };
        match first {
            ..LONG => Self::Text(middle),
            INTEGER.. => {
                let upper = middle.iter().rfold(0, |upper, &byte| upper << u8::BITS | u64::from(byte));
                let zigzag = upper << u8::BITS | u64::from(last << 4 | first & 0xf);
                Self::Integer((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
            }
            LONG => Self::Text(&bytes[LONG_EDGE..bytes.len() - LONG_EDGE]),
        }
    }
}

/// Bytes of the item that has this `edge` at one of its ends; beside that of a longer text stands its `length`.
#[inline(always)]
pub(super) fn measure(edge: u8, length: impl FnOnce() -> [u8; 2]) -> usize {
    match edge {
        ..LONG => 2 + usize::from(edge),
        INTEGER.. => 2 + usize::from(edge >> 4 & 7),
        LONG => 2 * LONG_EDGE + usize::from(u16::from_le_bytes(length())),
    }
}

/// What so many items, which are packed in so many bytes, take at most as texts with their lengths. That is for integers: texts
/// take no more than they are packed in.
#[must_use]
pub fn text_bytes(items: usize, packed_bytes: usize) -> usize {
    const MORE_EACH: usize = INTEGER_TEXT_MAX + 1 - (1 + size_of::<i64>());
    packed_bytes + (MORE_EACH * items).min(packed_bytes * 3 / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_take_what_their_size_needs_and_other_spellings_stay_texts() {
        let texts = ["0", "-128", "127", "128", "8000000", "1800000000000", "-9223372036854775808"];
        assert_eq!(texts.map(|text| Word::from(text.as_bytes()).packed_bytes()), [2, 2, 2, 3, 4, 7, 9]);
        for text in texts {
            assert!(text.len() < text_bytes(1, Word::from(text.as_bytes()).packed_bytes()), "{text}");
        }
        for text in ["", "007", "-0", "+1", "1.0", "9223372036854775808"].map(str::as_bytes) {
            assert_eq!(Word::from(text), Word::Text(text));
        }
    }
}
