//! A buffer for a reply that is not written where it is sent from.
//!
//! For: what a script gets from a command, answers whose head is known last, and what other nodes are told of a write, without
//! an allocation for each.
//! Not here: the replies of a batch (`dispatch::batch`).

use std::cell::Cell;
use std::mem::take;

use bytes::BytesMut;
use korum_protocol::rope::Rope;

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

impl Slate {
    /// Lends it as a rope, of which no part may be kept.
    pub fn lend(mut self, write: impl FnOnce(&mut Rope)) {
        let mut rope = Rope::new();
        *rope.copied_mut() = take(&mut self.bytes);
        write(&mut rope);
        self.bytes = take(rope.copied_mut());
    }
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
