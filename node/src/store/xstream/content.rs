//! The bytes of a block.
//!
//! For: short ones that grow in place, and long ones that a message to or from another node shares with the stream.
//! Not here: what they mean (`block`).

use std::ops::Deref;

use bytes::Bytes;
use korum_protocol::rope::HELD_BYTES_MIN;

use crate::store::allocator::fitting;
use crate::store::item::Item;

/// The bytes of a block, its own or shared. Two are equal if their bytes are.
#[derive(Clone, Debug)]
pub(super) enum Content {
    /// Copied with each clone.
    Own(Vec<u8>),
    /// Boxed, so that a block is no larger for it.
    Held(Box<Bytes>),
}

impl Default for Content {
    fn default() -> Self {
        Self::Own(Vec::new())
    }
}

impl Content {
    /// What it holds on the heap, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        fitting(if let Self::Own(bytes) = self { bytes.capacity() } else { self.len() })
    }

    /// Its bytes, as readers get them.
    pub(super) fn item(&self) -> Item<'_> {
        match self {
            Self::Own(bytes) => Item::Plain(bytes),
            Self::Held(bytes) => Item::Held(bytes),
        }
    }

    /// Its bytes, to be changed: held ones are copied for that.
    pub(super) fn to_mut(&mut self) -> &mut Vec<u8> {
        if let Self::Held(bytes) = self {
            *self = Self::Own(bytes.to_vec());
        }
        let Self::Own(bytes) = self else { unreachable!("it was just made so") };
        bytes
    }

    /// Long bytes are held from now on.
    pub(super) fn hold_if_long(&mut self) {
        if let Self::Own(bytes) = self
            && bytes.len() >= HELD_BYTES_MIN
        {
            *self = Self::Held(Box::new(std::mem::take(bytes).into()));
        }
    }
}

impl Deref for Content {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Held(bytes) => bytes,
        }
    }
}

impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        self.item() == other.item()
    }
}

impl Eq for Content {}
