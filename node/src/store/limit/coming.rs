//! Long values that are on their way from other nodes: copies, and writes that are forwarded.
//!
//! For: making room while they arrive, and not only behind them. The sender has all of such a value and this node will
//! keep it, so it is data from its first piece on.
//! Not here: requests of clients, which may never be whole, and so push nothing out.

use std::sync::atomic::Ordering::Relaxed;

use crate::node::Node;

/// What one connection has announced, and is not in the store yet. It counts until this is dropped.
pub struct Coming<'a> {
    node: &'a Node,
    bytes: u64,
}

impl<'a> Coming<'a> {
    /// Nothing so far.
    #[must_use]
    pub fn to(node: &'a Node) -> Self {
        Self { node, bytes: 0 }
    }

    /// So many bytes are on their way now; true if room is missing for what is new of them. Where no key may go, there is
    /// nothing to be done ahead.
    #[inline]
    pub fn set(&mut self, bytes: usize) -> bool {
        let bytes = if bytes > 0 && self.node.policy().is_some() { bytes as u64 } else { 0 };
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return false;
        }
        // Modulo 2^64 a smaller one is added just as well.
        self.node.limit.coming.fetch_add(bytes.wrapping_sub(before), Relaxed);
        let is_short = bytes > before && self.node.excess(0).is_some();
        if is_short {
            self.node.limit.here.ask();
        }
        is_short
    }
}

impl Drop for Coming<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}
