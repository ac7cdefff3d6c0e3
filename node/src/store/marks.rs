//! A bit for each partition, which all threads read without a lock.
//!
//! For: saying where to look; all of them fit into a few lines of a cache.
//! Not here: what a mark means (`partitions`, `ledger`).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use korum_protocol::map::PartitionId;

const WORD_BITS: usize = u64::BITS as usize;

/// They put nothing in order: the locks of partitions do.
pub(super) struct Marks(Box<[AtomicU64]>);

impl Marks {
    /// For so many partitions, none of which is marked.
    pub(super) fn new(count: u32) -> Self {
        Self((0..count.div_ceil(u64::BITS)).map(|_| AtomicU64::new(0)).collect())
    }

    #[inline]
    pub(super) fn has(&self, id: PartitionId) -> bool {
        let (word, bit) = self.place(id);
        word.load(Relaxed) & bit != 0
    }

    pub(super) fn set(&self, id: PartitionId, is_marked: bool) {
        let (word, bit) = self.place(id);
        if is_marked {
            word.fetch_or(bit, Relaxed);
        } else {
            word.fetch_and(!bit, Relaxed);
        }
    }

    /// Takes all marks away; each is gone before its partition is visited.
    pub(super) fn take_each(&self, mut visit: impl FnMut(PartitionId)) {
        // A word that is only read stays in the caches of the other threads.
        for (at, word) in self.0.iter().enumerate().filter(|(_, word)| word.load(Relaxed) != 0) {
            let mut bits = word.swap(0, Relaxed);
            while bits != 0 {
                visit((at * WORD_BITS + bits.trailing_zeros() as usize) as PartitionId);
                bits &= bits - 1;
            }
        }
    }

    #[inline]
    fn place(&self, id: PartitionId) -> (&AtomicU64, u64) {
        (&self.0[usize::from(id) / WORD_BITS], 1 << (usize::from(id) % WORD_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_marked_or_not_for_itself() {
        let marks = Marks::new(128);
        for id in [0, 63, 64, 127] {
            marks.set(id, true);
        }
        for id in [63, 1] {
            marks.set(id, false);
        }
        assert_eq!(Vec::from_iter((0..128).filter(|&id| marks.has(id))), [0, 64, 127]);
        let mut taken = Vec::new();
        for _ in 0..2 {
            marks.take_each(|id| taken.push(id));
        }
        assert_eq!(taken, [0, 64, 127]);
    }
}
