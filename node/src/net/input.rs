//! The buffer into which a connection reads.
//!
//! For: knowing what it was made for, for as long as it is the same one.
//! Not here: when it grows and by how much (`large`, `connection::wide`).

use std::ops::{Deref, DerefMut};

use bytes::BytesMut;

use super::connection::READ_BYTES;

/// With less room a read is not worth its call, bytes.
const ROOM_MIN: usize = READ_BYTES / 8;

/// Requests that have come and are not answered.
#[derive(Default)]
pub(super) struct Input {
    bytes: BytesMut,
    shape: Shape,
}

/// What a buffer was made for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Shape {
    #[default]
    Usual,
    /// For many requests that will wait together.
    Wide,
    /// For the request with which it begins, so that the value in that may keep it.
    Fitted,
}

impl Input {
    pub fn is(&self, shape: Shape) -> bool {
        self.shape == shape
    }

    /// Begins an empty buffer of so many bytes, and gives the old one.
    pub fn renew(&mut self, shape: Shape, room: usize) -> BytesMut {
        self.shape = shape;
        std::mem::replace(&mut self.bytes, BytesMut::with_capacity(room))
    }

    /// Moves what has come to a buffer that has no room for more.
    pub fn shrink(&mut self) {
        *self = Self { bytes: BytesMut::from(&self.bytes[..]), shape: Shape::Usual };
    }

    /// Gives a wide one back: to be done before the client is waited for.
    pub fn narrow(&mut self) {
        if self.is(Shape::Wide) {
            self.shrink();
        }
    }

    /// Makes room for so many bytes more, or for many more, so that it is not fitted any longer.
    pub fn grow(&mut self, more: usize) {
        self.bytes.reserve(more);
        if self.is(Shape::Fitted) {
            self.shape = Shape::Usual;
        }
    }

    /// Has an empty one filled from its front again, which is still in the processor's caches. False if it has too little
    /// room for a read.
    #[inline]
    pub fn rewind(&mut self) -> bool {
        let spare = self.capacity() - self.len();
        self.is_empty() && self.try_reclaim(spare.max(ROOM_MIN) + 1) || spare >= ROOM_MIN
    }
}

impl Deref for Input {
    type Target = BytesMut;

    fn deref(&self) -> &BytesMut {
        &self.bytes
    }
}

impl DerefMut for Input {
    fn deref_mut(&mut self) -> &mut BytesMut {
        &mut self.bytes
    }
}
