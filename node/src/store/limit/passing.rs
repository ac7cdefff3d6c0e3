//! Long frames on their way from one node to another.
//!
//! For: telling them apart from what the allocator loses on data, so that they push none out.
//! Not here: those that a client of this node holds (`net::hoard`), room for values that will be stored (`coming`).

use std::ops::Deref;
use std::sync::atomic::Ordering::Relaxed;

use crate::node::Node;

/// Bytes of them that one connection holds, until this is dropped.
pub struct Passing<N: Deref<Target = Node>> {
    node: N,
    bytes: u64,
}

impl<N: Deref<Target = Node>> Passing<N> {
    /// None yet.
    #[must_use]
    pub fn new(node: N) -> Self {
        Self { node, bytes: 0 }
    }

    /// It holds so many now.
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes as u64);
        if self.bytes != before {
            self.node.limit.in_transit.fetch_add(self.bytes.wrapping_sub(before), Relaxed);
        }
    }
}

impl<N: Deref<Target = Node>> Drop for Passing<N> {
    fn drop(&mut self) {
        self.set(0);
    }
}
