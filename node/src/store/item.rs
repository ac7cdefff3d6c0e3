//! An item of a list, a member, or the value of a field, as readers get it.
//!
//! For: answering with a long one, and handing it to copies, without copying it under a partition's lock.
//! Not here: where it is kept (`packed`, `blocks`, `members`), where it comes from (`source`).

use std::borrow::{Borrow, Cow};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use bytes::Bytes;
use korum_protocol::rope::HELD_BYTES_MIN;
use smallvec::SmallVec;

use super::integer::INTEGER_TEXT_MAX;
use super::value::StringRef;

/// A string in a collection, borrowed. Two are equal if their bytes are.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// It stands among others.
    Plain(&'a [u8]),
    /// It stands apart, and can be held on to.
    Held(&'a Bytes),
    /// It is kept as an integer (`packed`).
    Digits(Digits),
}

/// The text of an integer.
#[derive(Clone, Copy)]
#[repr(align(8))] // else an item is moved in pieces that straddle those in which it was written, for which a processor stalls
pub struct Digits {
    /// It stands at their beginning.
    bytes: [u8; INTEGER_TEXT_MAX],
    len: u8,
}

impl From<i64> for Digits {
    #[inline]
    fn from(number: i64) -> Self {
        let (mut bytes, mut digits) = ([0; _], itoa::Buffer::new());
        let text = digits.format(number).as_bytes();
        bytes[..text.len()].copy_from_slice(text);
        Self { bytes, len: text.len() as u8 }
    }
}

impl<'a> Item<'a> {
    /// These bytes; `held`: the same, if the caller has them so.
    #[must_use]
    pub fn new(bytes: &'a [u8], held: Option<&'a Bytes>) -> Self {
        held.map_or(Self::Plain(bytes), Self::Held)
    }

    /// Its bytes.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Plain(bytes) => bytes,
            Self::Held(bytes) => bytes,
            Self::Digits(Digits { bytes, len }) => &bytes[..usize::from(*len)],
        }
    }

    /// The same where they stand; an integer has none there.
    #[must_use]
    pub fn borrowed(self) -> Option<&'a [u8]> {
        match self {
            Self::Plain(bytes) => Some(bytes),
            Self::Held(bytes) => Some(bytes),
            Self::Digits(_) => None,
        }
    }

    /// Its bytes, for as long as they are needed: shared, or else a copy.
    #[must_use]
    pub fn to_bytes(self) -> Bytes {
        if let Self::Held(bytes) = self { bytes.clone() } else { Bytes::copy_from_slice(&self) }
    }

    /// Is it so long that collections keep it apart?
    #[must_use]
    pub fn is_long(self) -> bool {
        self.len() >= HELD_BYTES_MIN
    }
}

impl<'a, T: AsRef<[u8]> + ?Sized> From<&'a T> for Item<'a> {
    fn from(bytes: &'a T) -> Self {
        Self::Plain(bytes.as_ref())
    }
}

impl<'a> From<StringRef<'a>> for Item<'a> {
    #[inline]
    fn from(string: StringRef<'a>) -> Self {
        match string {
            StringRef::Integer(number) => Self::Digits(number.into()),
            StringRef::Bytes(bytes) | StringRef::Raw(bytes) => Self::Plain(bytes),
        }
    }
}

impl<'a> From<Item<'a>> for Cow<'a, [u8]> {
    fn from(item: Item<'a>) -> Self {
        item.borrowed().map_or_else(|| item.to_vec().into(), Cow::Borrowed)
    }
}

impl PartialEq for Item<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Hash for Item<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes().hash(state);
    }
}

impl Borrow<[u8]> for Item<'_> {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Eq for Item<'_> {}

impl fmt::Debug for Item<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bytes().fmt(formatter)
    }
}

impl Deref for Item<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes()
    }
}

/// An item that outlasts its removal. A short one takes no allocation, and one that is held is not copied.
#[derive(Debug)]
pub enum OwnedItem {
    /// A copy; members of small sets fit in place.
    Plain(SmallVec<[u8; 64]>),
    /// Shared with where it was.
    Held(Bytes),
}

impl OwnedItem {
    /// It, borrowed.
    #[must_use]
    pub fn item(&self) -> Item<'_> {
        match self {
            Self::Plain(bytes) => Item::Plain(bytes),
            Self::Held(bytes) => Item::Held(bytes),
        }
    }
}

impl From<Item<'_>> for OwnedItem {
    fn from(item: Item<'_>) -> Self {
        match item {
            Item::Plain(_) | Item::Digits(_) if !item.is_long() => Self::Plain(SmallVec::from_slice(&item)),
            _ => Self::Held(item.to_bytes()),
        }
    }
}
