//! A buffer for a reply that is not written where it is sent from.
//!
//! For: what a script gets from a command, and answers whose head is known last, without an allocation for each.
//! Not here: the replies of a batch (`dispatch::batch`).

use std::cell::Cell;
use std::mem::take;

use bytes::BytesMut;

/// A thread keeps no more room than this, bytes: beside writing so much an allocation does not count.
const KEPT_BYTES_MAX: usize = 16 << 10;

thread_local! {
    static KEPT: Cell<BytesMut> = Cell::default();
}

/// An empty buffer, which is its thread's again when this is dropped.
pub struct Slate {
    /// To be appended to. Whoever splits it takes it out first: a part would keep the whole.
    pub bytes: BytesMut,
}

impl Default for Slate {
    fn default() -> Self {
        Self { bytes: KEPT.take() }
    }
}

impl Drop for Slate {
    fn drop(&mut self) {
        if self.bytes.capacity() <= KEPT_BYTES_MAX {
            self.bytes.clear();
            KEPT.set(take(&mut self.bytes));
        }
    }
}
