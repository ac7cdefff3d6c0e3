//! The room of blocks whose accounts do not look at each.
//!
//! For: keeping it what it is taken to be. A clone of a `Vec` has no room to spare, and then doubles from any length.
//! Not here: the blocks (`members`, `ordered`, `ranks`).

/// A clone that has as much room.
pub(super) fn clone_with_room<T: Clone>(items: &Vec<T>) -> Vec<T> {
    let mut clone = Vec::with_capacity(items.capacity());
    clone.extend_from_slice(items);
    clone
}

/// Among so many blocks, the later one of two neighbours that together have so many items at `most`, and of which one stands
/// `at` this place.
pub(super) fn joining(blocks: usize, at: usize, len: impl Fn(usize) -> usize, most: usize) -> Option<usize> {
    (at.max(1)..blocks.min(at + 2)).find(|&later| len(later - 1) + len(later) <= most)
}

/// Makes room for one more, up to a power of two.
pub(super) fn reserve_one<T>(items: &mut Vec<T>) {
    items.reserve_exact((items.len() + 1).next_power_of_two() - items.len());
}
