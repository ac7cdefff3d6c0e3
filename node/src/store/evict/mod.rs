//! Which keys go when memory is short.
//!
//! For: the policies, and making room by one of them. Pure: chance and time come in as arguments.
//! Not here: when that is done, and how much (`limit`).
//!
//! A `hand` goes round through all segments, as that of a clock, and gives each key a *coldness*. Those go that are among
//! the coldest of all that it has seen lately (`threshold`), however few keys their own segment has. Where several threads make
//! room at once, each has a hand, and they share the way (`dial`).
//!
//! **By use**, coldness is the time since the last use over the number of uses (`heat`), more for large keys and less for
//! small ones; after Hyperbolic Caching (Blankstein et al., USENIX ATC 2017). As in S3-FIFO (Yang et al., SOSP 2023), a key
//! that is never used goes soon, unless such keys are missed (`trial`), and one that comes back is known (`ghost`).
//! Uses count less while they tell little (`tenure`). A read sets one bit, and moves nothing. Copies see no reads, and are told (`uses`).

mod census;
mod dial;
mod ghost;
mod hand;
mod heat;
mod regret;
mod tenure;
mod threshold;
mod trial;
mod uses;

use super::reserved::is_reserved;
use super::{EntryRef, Garbage, HashRange, Keyspace};

pub use dial::Dial;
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

    /// Which part of a partition's bytes was used or may not go, up to 1, as far as its largest segment tells.
    #[must_use]
    pub fn kept_part(self, keyspace: &Keyspace) -> f64 {
        let Some(segment) = keyspace.table.largest_segment() else { return 0.0 };
        let is_kept = |entry: &EntryRef<'_>| {
            self.order == Order::Use && entry.heat().uses() > 0 || !self.lets_go(entry.key(), *entry)
        };
        let kept: usize = segment.iter().filter(is_kept).map(EntryRef::heap_bytes).sum();
        kept as f64 / segment.entry_bytes().max(1) as f64
    }

    /// Removes all keys of a range that may go, or of those all that have expired by some Unix ms; how many. No copy is told.
    pub fn clear(self, keyspace: &mut Keyspace, range: HashRange, expired_by: Option<u64>) -> usize {
        let goes = |entry: EntryRef<'_>| {
            self.lets_go(entry.key(), entry) && expired_by.is_none_or(|ms| entry.is_expired(ms))
        };
        keyspace.remove_between(range, goes, &mut Garbage::default())
    }

    /// Drops what has arrived of a collection, if that may go whatever its deadline will be; whether it did.
    pub fn evict_arriving(self, keyspace: &mut Keyspace) -> bool {
        let may_go = !self.is_volatile && keyspace.arriving_key().is_some_and(|key| !is_reserved(key));
        if may_go {
            keyspace.drop_arriving(&mut Garbage::default());
        }
        may_go
    }

    /// How many keys of a partition may go.
    fn count(self, keyspace: &Keyspace) -> usize {
        if self.is_volatile {
            keyspace.counts().map(|(_, count)| count.expires).sum()
        } else {
            keyspace.len()
        }
    }

    #[inline]
    fn lets_go(self, key: &[u8], entry: EntryRef<'_>) -> bool {
        (!self.is_volatile || entry.deadline_ms().is_some()) && !is_reserved(key)
    }
}

#[cfg(test)]
mod tests;
