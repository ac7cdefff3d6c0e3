//! Long answers on their way from one node to another.
//!
//! For: telling them apart from what the allocator loses on data, so that they push none out.
//! Not here: those that a client of this node holds (`net::hoard`), values that will be stored (`coming`).

use std::sync::atomic::Ordering::Relaxed;

use crate::node::Node;

/// Bytes of answers that one connection holds, until this is dropped.
pub struct Passing<'a> {
    node: &'a Node,
    bytes: u64,
}

impl<'a> Passing<'a> {
    /// None yet.
    #[must_use]
    pub fn new(node: &'a Node) -> Self {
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

impl Drop for Passing<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}
