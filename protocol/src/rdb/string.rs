//! Strings, lengths and numbers of the format.
//!
//! For: writing and reading them; nothing is allocated that the input does not hold, but what is compressed (`lzf` bounds it).
//! Not here: what they are parts of (`form`, `items`, `stream`).
//!
//! ```text
//! string  = length bytes | 11000000 int8 | 11000001 int16 | 11000010 int32
//!         | 11000011 compressed-length length LZF-bytes
//! length  = 00llllll | 01llllll l8 | 10000000 l32 (big-endian) | 10000001 l64 (big-endian)
//! ```

use std::borrow::Cow;

use super::{RdbError, lzf};
use crate::limits::BULK_BYTES_MAX;

/// An item of a small collection, as it is packed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Packed<'a> {
    /// Written as a number.
    Integer(i64),
    /// Any other.
    Bytes(Cow<'a, [u8]>),
}

impl<'a> Packed<'a> {
    /// Its text.
    #[must_use]
    pub fn text(self) -> Cow<'a, [u8]> {
        match self {
            Self::Integer(number) => Cow::Owned(number.to_string().into_bytes()),
            Self::Bytes(bytes) => bytes,
        }
    }

    /// The number that it is written as.
    ///
    /// # Errors
    /// When it is not one.
    pub fn integer(&self) -> Result<i64, RdbError> {
        match self {
            Self::Integer(number) => Ok(*number),
            Self::Bytes(_) => Err(RdbError::Content),
        }
    }
}

/// Appends a string; short if it is known to spell a small integer.
pub fn write(out: &mut Vec<u8>, bytes: &[u8], spells: Option<i64>) {
    if let Some(number) = spells {
        if let Ok(number) = i8::try_from(number) {
            return out.extend_from_slice(&[0xc0, number as u8]);
        }
        if let Ok(number) = i16::try_from(number) {
            out.push(0xc1);
            return out.extend_from_slice(&number.to_le_bytes());
        }
        if let Ok(number) = i32::try_from(number) {
            out.push(0xc2);
            return out.extend_from_slice(&number.to_le_bytes());
        }
    }
    out.reserve(bytes.len() + 16);
    write_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a length, or any number.
pub fn write_length(out: &mut Vec<u8>, length: u64) {
    match length {
        0..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend_from_slice(&[0x40 | (length >> 8) as u8, length as u8]),
        0x4000..=0xffff_ffff => {
            out.push(0x80);
            out.extend_from_slice(&(length as u32).to_be_bytes());
        }
        _ => {
            out.push(0x81);
            out.extend_from_slice(&length.to_be_bytes());
        }
    }
}

/// A length, or the special encoding of a string.
enum Length {
    Plain(u64),
    Encoded(u8),
}

/// What the first bytes say, and how many they are; `None` when there are too few.
fn either(input: &[u8]) -> Result<Option<(Length, usize)>, RdbError> {
    let Some((&first, rest)) = input.split_first() else { return Ok(None) };
    let low = first & 0x3f;
    let number = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum << 8 | u64::from(*digit));
    let digits = match (first >> 6, first) {
        (0, _) => 0,
        (1, _) => 1,
        (2, 0x80) => 4,
        (2, 0x81) => 8,
        (2, _) => return Err(RdbError::Content),
        _ => return Ok(Some((Length::Encoded(low), 1))),
    };
    let above = if first < 0x80 { u64::from(low) << (8 * digits) } else { 0 };
    Ok(rest.get(..digits).map(|digits| (Length::Plain(above | number(digits)), 1 + digits.len())))
}

/// The number that is written as a length at the beginning, and how many bytes it takes; `None` when there are too few.
///
/// # Errors
/// When there is none.
pub fn length(input: &[u8]) -> Result<Option<(u64, usize)>, RdbError> {
    match either(input)? {
        Some((Length::Plain(number), len)) => Ok(Some((number, len))),
        Some((Length::Encoded(_), _)) => Err(RdbError::Content),
        None => Ok(None),
    }
}

/// How many bytes the string at the beginning takes, those that are still to come too; `None` when there are too few
/// to tell.
///
/// # Errors
/// When there is none, or it is longer than a value may be.
pub fn text_bytes(input: &[u8]) -> Result<Option<usize>, RdbError> {
    let bounded = |len: u64| match usize::try_from(len) {
        Ok(len) if len <= BULK_BYTES_MAX => Ok(len),
        _ => Err(RdbError::Content),
    };
    let Some((first, head)) = either(input)? else { return Ok(None) };
    Ok(Some(match first {
        Length::Plain(len) => head + bounded(len)?,
        Length::Encoded(0) => head + 1,
        Length::Encoded(1) => head + 2,
        Length::Encoded(2) => head + 4,
        Length::Encoded(3) => {
            let Some((compressed, more)) = length(&input[head..])? else { return Ok(None) };
            let Some((len, last)) = length(&input[head + more..])? else { return Ok(None) };
            bounded(len)?;
            head + more + last + bounded(compressed)?
        }
        Length::Encoded(_) => return Err(RdbError::Content),
    }))
}

/// About how many bytes a whole string has when it is read.
pub(super) fn unpacked_bytes(mut string: &[u8]) -> usize {
    let packed = string.len();
    let Ok(Length::Encoded(3)) = read_either(&mut string) else { return packed };
    let claimed = read_length(&mut string).and_then(|_| read_length(&mut string));
    claimed.ok().filter(|&bytes| lzf::may_hold(string, bytes)).unwrap_or(packed)
}

/// Takes `len` bytes.
///
/// # Errors
/// When there are not as many.
pub fn take<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8], RdbError> {
    let (bytes, rest) = input.split_at_checked(len).ok_or(RdbError::Content)?;
    *input = rest;
    Ok(bytes)
}

/// Takes `N` bytes.
///
/// # Errors
/// When there are not as many.
pub fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], RdbError> {
    let (bytes, rest) = input.split_first_chunk().ok_or(RdbError::Content)?;
    *input = rest;
    Ok(*bytes)
}

/// Takes a signed integer of `width` bytes, at most 8, the lowest first.
///
/// # Errors
/// When there are not as many.
pub fn signed<'a>(input: &mut &[u8], width: usize) -> Result<Packed<'a>, RdbError> {
    let bytes = take(input, width)?;
    let number = bytes.iter().rev().fold(0_u64, |sum, byte| sum << 8 | u64::from(*byte));
    let unused = 64 - 8 * width as u32;
    Ok(Packed::Integer((number << unused) as i64 >> unused))
}

fn read_either(input: &mut &[u8]) -> Result<Length, RdbError> {
    let (first, len) = either(input)?.ok_or(RdbError::Content)?;
    *input = &input[len..];
    Ok(first)
}

/// Takes any number that was written as a length.
///
/// # Errors
/// When there is none.
pub fn read_number(input: &mut &[u8]) -> Result<u64, RdbError> {
    match read_either(input)? {
        Length::Plain(length) => Ok(length),
        Length::Encoded(_) => Err(RdbError::Content),
    }
}

/// Takes a length.
///
/// # Errors
/// When there is none.
pub fn read_length(input: &mut &[u8]) -> Result<usize, RdbError> {
    usize::try_from(read_number(input)?).map_err(|_| RdbError::Content)
}

/// Takes a string.
///
/// # Errors
/// When there is none.
pub fn read<'a>(input: &mut &'a [u8]) -> Result<Cow<'a, [u8]>, RdbError> {
    let width = match read_either(input)? {
        Length::Plain(length) => {
            let length = usize::try_from(length).map_err(|_| RdbError::Content)?;
            return take(input, length).map(Cow::Borrowed);
        }
        Length::Encoded(0) => 1,
        Length::Encoded(1) => 2,
        Length::Encoded(2) => 4,
        Length::Encoded(3) => {
            let compressed = read_length(input)?;
            let length = read_length(input)?;
            if length > BULK_BYTES_MAX {
                return Err(RdbError::Content);
            }
            let bytes = lzf::decompress(take(input, compressed)?, length).ok_or(RdbError::Content)?;
            return Ok(Cow::Owned(bytes));
        }
        Length::Encoded(_) => return Err(RdbError::Content),
    };
    Ok(signed(input, width)?.text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_lengths_are_written_and_read() {
        for length in [0u64, 0x3f, 0x40, 0x3fff, 0x4000, 0xffff_ffff, 0x1_0000_0000, u64::MAX] {
            let mut out = Vec::new();
            write_length(&mut out, length);
            let mut input = &out[..];
            assert_eq!(read_number(&mut input), Ok(length));
            assert!(input.is_empty());
            assert_eq!(super::length(&out), Ok(Some((length, out.len()))));
            assert_eq!(super::length(&out[..out.len() - 1]), Ok(None));
        }
    }
}
