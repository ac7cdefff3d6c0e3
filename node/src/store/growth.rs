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

/// Makes room for one more, up to a power of two.
pub(super) fn reserve_one<T>(items: &mut Vec<T>) {
    items.reserve_exact((items.len() + 1).next_power_of_two() - items.len());
}
