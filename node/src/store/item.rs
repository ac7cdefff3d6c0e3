//! An item of a list, a member, or the value of a field, as readers get it.
//!
//! For: answering with a long one, and handing it to copies, without copying it under a partition's lock.
//! Not here: where it is kept (`blocks`, `member`, `hash::field`), where it comes from (`source`).

use std::fmt;
use std::ops::Deref;

use bytes::Bytes;
use korum_protocol::rope::HELD_BYTES_MIN;
use smallvec::SmallVec;

/// A string in a collection, borrowed. Two are equal if their bytes are.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// It stands among others.
    Plain(&'a [u8]),
    /// It stands apart, and can be held on to.
    Held(&'a Bytes),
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
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Self::Plain(bytes) => bytes,
            Self::Held(bytes) => bytes,
        }
    }

    /// Its bytes, for as long as they are needed: shared, or else a copy.
    #[must_use]
    pub fn to_bytes(self) -> Bytes {
        match self {
            Self::Plain(bytes) => Bytes::copy_from_slice(bytes),
            Self::Held(bytes) => bytes.clone(),
        }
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

impl PartialEq for Item<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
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
            Item::Plain(bytes) if !item.is_long() => Self::Plain(SmallVec::from_slice(bytes)),
            _ => Self::Held(item.to_bytes()),
        }
    }
}
