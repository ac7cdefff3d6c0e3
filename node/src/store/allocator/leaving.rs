//! Which slabs are to be left, so that their memory can be given back.
//!
//! For: choosing the emptiest of each size, as many as fit into the gaps of the others: then about as much is copied as is
//! freed, however evenly eviction has thinned them out. Pure.
//! Not here: finding them, and keeping new blocks out of them (`pool`); moving what they hold (`gather`).

use std::cmp::Reverse;

use super::slabs::{CLASSES, SLAB_BYTES, Thin};

/// Some slabs of the pool, and how that was when they were chosen.
#[derive(Debug, Default)]
pub struct Leaving {
    /// By the numbers of slabs.
    is_chosen: Vec<bool>,
    /// All slabs that were used.
    pub used: usize,
    /// What was free in these, bytes.
    pub gaps: u64,
}

/// The slabs with gaps, by their class.
pub(super) struct Survey([Vec<Thin>; CLASSES]);

impl Survey {
    pub fn new() -> Self {
        Self([const { Vec::new() }; _])
    }

    pub fn note(&mut self, slab: Thin) {
        self.0[slab.class.number()].push(slab);
    }

    /// Of a pool in which so many slabs are `used`, and all have numbers below `begun`.
    pub fn choose(self, used: usize, begun: usize) -> Leaving {
        let mut leaving = Leaving { is_chosen: vec![false; begun], used, gaps: 0 };
        for mut slabs in self.0 {
            let Some(bytes) = slabs.first().map(|slab| slab.class.bytes()) else { continue };
            let free: usize = slabs.iter().map(|slab| usize::from(slab.free)).sum();
            // Fewer than there are, since none is empty.
            let count = free / (SLAB_BYTES / bytes);
            let (emptiest, ..) = slabs.select_nth_unstable_by_key(count, |slab| Reverse(slab.free));
            emptiest.iter().for_each(|slab| leaving.is_chosen[slab.number as usize] = true);
            leaving.gaps += (free * bytes) as u64;
        }
        leaving
    }
}

impl Leaving {
    /// Is the slab of this number one of them?
    #[inline]
    #[must_use]
    pub fn has(&self, slab: usize) -> bool {
        self.is_chosen.get(slab).is_some_and(|&is_chosen| is_chosen)
    }

    /// Their numbers.
    pub(super) fn slabs(&self) -> impl Iterator<Item = usize> {
        (0..self.is_chosen.len()).filter(|&slab| self.is_chosen[slab])
    }
}
