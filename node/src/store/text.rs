//! Strings in collections.
//!
//! For: copying a block of items that others still read, in a time that does not depend on how long the items are.
//! Not here: strings that are values of keys (`value`).

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::allocator::fitting;
use super::gather::{Mover, Scattered};

/// From this length on a string is shared with its clones, bytes: then what that takes beside it hardly counts.
const SHARED_BYTES_MIN: usize = 512;

/// A string that never grows. A clone of a long one shares its bytes.
#[derive(Clone, Debug)]
pub enum Text {
    /// Copied with each clone.
    Short(Box<[u8]>),
    /// Shared by all clones.
    Long(Arc<Long>),
}

/// What clones share.
#[derive(Clone, Debug)]
pub enum Long {
    /// The string.
    Whole(Box<[u8]>),
    /// The string, and another behind it that readers may hold on to.
    WithTail(Box<(Box<[u8]>, Bytes)>),
}

impl Default for Text {
    fn default() -> Self {
        Self::Short(Box::default())
    }
}

impl Default for Long {
    fn default() -> Self {
        Self::Whole(Box::default())
    }
}

impl From<Vec<u8>> for Text {
    fn from(bytes: Vec<u8>) -> Self {
        let is_long = bytes.len() >= SHARED_BYTES_MIN;
        let bytes = bytes.into_boxed_slice();
        if is_long { Self::Long(Arc::new(Long::Whole(bytes))) } else { Self::Short(bytes) }
    }
}

impl From<&[u8]> for Text {
    fn from(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(long) => match &**long {
                Long::Whole(bytes) => bytes,
                Long::WithTail(both) => &both.0,
            },
        }
    }
}

impl Text {
    /// A string with another behind it, which is not copied.
    #[must_use]
    pub fn with_tail(bytes: Vec<u8>, tail: Bytes) -> Self {
        Self::Long(Arc::new(Long::WithTail(Box::new((bytes.into(), tail)))))
    }

    /// That other string.
    #[must_use]
    pub fn tail(&self) -> Option<&Bytes> {
        let Self::Long(long) = self else { return None };
        if let Long::WithTail(both) = &**long { Some(&both.1) } else { None }
    }

    /// The bytes before that, to be changed in place; they are copied while a clone has them.
    pub fn to_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(long) => match Arc::make_mut(long) {
                Long::Whole(bytes) => bytes,
                Long::WithTail(both) => &mut both.0,
            },
        }
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        /// The counts of an [`Arc`], and the slice in it.
        const SHARED_BYTES: usize = 4 * size_of::<usize>();
        let shared = if let Self::Long(_) = self { SHARED_BYTES } else { 0 };
        shared + fitting(self.len() + self.tail().map_or(0, Bytes::len))
    }
}

impl Scattered for Text {
    fn gather(&mut self, mover: &mut Mover) {
        match self {
            Self::Short(bytes) => mover.slice(bytes),
            Self::Long(long) => {
                if let Some(Long::Whole(bytes)) = mover.shared(long) {
                    mover.slice(bytes);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_ones_are_shared_and_none_takes_more_than_a_boxed_slice() {
        assert_eq!([size_of::<Text>(), size_of::<Long>()], [size_of::<Box<[u8]>>(); 2]);
        for length in [0, SHARED_BYTES_MIN - 1, SHARED_BYTES_MIN, 100_000] {
            let bytes = vec![7; length];
            let mut text = Text::from(&bytes[..]);
            let clone = text.clone();
            assert_eq!((&text[..], &clone[..]), (&bytes[..], &bytes[..]));
            let is_shared = length >= SHARED_BYTES_MIN;
            assert_eq!(text.as_ptr() == clone.as_ptr() && length > 0, is_shared);
            text.to_mut().fill(8);
            assert_eq!((&text[..], &clone[..]), (&vec![8; length][..], &bytes[..]));
        }
    }
}
