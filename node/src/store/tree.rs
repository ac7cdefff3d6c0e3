//! What a tree of the standard library takes.
//!
//! For: counting it against the memory limit. Its nodes have room for eleven items, so one item takes as much as these.

use super::allocator::fitting;

/// Items of a node (`CAPACITY` in the standard library's `btree`).
const NODE_ITEMS: usize = 11;
/// What a node has beside them, bytes: its parent, its place there, its length.
const NODE_HEAD_BYTES: usize = 12;

/// About what a tree of so many keys and values holds on the heap, bytes. One that has become empty keeps a node, which is
/// not counted: it is to be replaced by a new one.
pub(super) fn bytes<K, V>(len: usize) -> usize {
    let node = fitting(NODE_HEAD_BYTES + NODE_ITEMS * (size_of::<K>() + size_of::<V>()));
    match len {
        0 => 0,
        1..=NODE_ITEMS => node,
        // Those that come in order leave six in each, and a seventh in the node above.
        _ => node + node * len / 6,
    }
}
