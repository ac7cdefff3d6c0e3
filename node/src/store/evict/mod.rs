//! Which keys go when memory is short.
//!
//! For: the policies, and making room by one of them. Pure: chance and time come in as arguments.
//! Not here: when that is done, and how much (`limit`).
//!
//! A `hand` goes round through all segments, as that of a clock, and gives each key a *coldness*. Those go that are among
//! the coldest of all that it has seen lately (`threshold`), however few keys their own segment has.
//!
//! **By use**, coldness is the time since the last use over the number of uses (`heat`), more for large keys and less for
//! small ones; after Hyperbolic Caching (Blankstein et al., USENIX ATC 2017). As in S3-FIFO (Yang et al., SOSP 2023), a key
//! that is never used goes soon, and one that comes back is known (`ghost`). A read sets one bit, and moves nothing.

mod census;
mod ghost;
mod hand;
mod heat;
mod threshold;

use super::EntryRef;
use super::reserved::is_reserved;

pub(super) use ghost::Ghost;
pub use hand::{Hand, ROUND_SHARE, Visit, Wish};
pub(super) use heat::Heat;

/// What goes first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// What is used least, of late.
    Use,
    /// Any.
    Chance,
    /// What ends first.
    Deadline,
}

/// How room is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    /// What goes first.
    pub order: Order,
    /// Only keys with a deadline go.
    pub is_volatile: bool,
}

impl Policy {
    /// The policy of a name of `maxmemory-policy`; `None` if nothing goes.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let (keys, order) = name.split_once('-')?;
        let order = match order {
            "random" => Order::Chance,
            "ttl" => Order::Deadline,
            _ => Order::Use,
        };
        Some(Self { order, is_volatile: keys == "volatile" })
    }

    #[inline]
    fn lets_go(self, key: &[u8], entry: EntryRef<'_>) -> bool {
        (!self.is_volatile || entry.deadline_ms().is_some()) && !is_reserved(key)
    }
}

#[cfg(test)]
mod tests;
