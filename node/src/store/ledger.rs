//! How large each partition was at the last look, the sums of that, and which have been locked since.
//!
//! For: `INFO`, `DBSIZE` and metrics. They look only at partitions whose lock somebody has taken since the last time, so that
//! asking often costs little.
//! Not here: the figures themselves (`partition`, `counts`), sums over the cluster (`dispatch::sizes`).
//!
//! A partition is marked whenever its lock is taken, before anything of it is changed: who has seen a change finds the
//! mark, or figures that have the change. Who holds the ledger's lock waits for no partition.

use std::sync::{Mutex, MutexGuard};

use fixedbitset::FixedBitSet;
use korum_protocol::map::PartitionId;
use smallvec::SmallVec;

use super::counts::Count;
use super::marks::Marks;
use super::partition::{Measures, Partition};
use super::partitions::Store;
use crate::executor::lock;

/// Of all partitions of a store.
pub(super) struct Ledger {
    book: Mutex<Book>,
    /// Whose figures may be outdated. Marks are taken away under the book's lock.
    stale: Marks,
}

struct Book {
    /// By partition.
    figures: Box<[Figures]>,
    /// The sum of their measures.
    total: Measures,
    /// The sums of their keys, by database.
    keys: Vec<Count>,
    /// Of which this node is the primary.
    primaries: FixedBitSet,
}

/// Of one partition.
#[derive(Default)]
struct Figures {
    measures: Measures,
    /// Of each database that has some; none unless this node is the primary.
    keys: SmallVec<[(u8, Count); 1]>,
}

/// The keys of some partitions.
#[derive(PartialEq, Eq, Debug)]
pub struct Counted {
    /// Of which.
    pub partitions: FixedBitSet,
    /// Of each database that has some.
    pub databases: Vec<(u8, Count)>,
}

impl Ledger {
    /// For so many partitions, which are empty and have no role.
    pub(super) fn new(count: u32) -> Self {
        let book = Book {
            figures: (0..count).map(|_| Figures::default()).collect(),
            total: Measures::default(),
            keys: Vec::new(),
            primaries: FixedBitSet::with_capacity(count as usize),
        };
        Self { book: Mutex::new(book), stale: Marks::new(count) }
    }

    /// The lock of a partition has been taken.
    #[inline]
    pub(super) fn touch(&self, id: PartitionId) {
        if !self.stale.has(id) {
            self.stale.set(id, true);
        }
    }

    /// Writes down how large a partition is.
    pub(super) fn note(&self, id: PartitionId, partition: &Partition) {
        lock(&self.book).note(id, partition);
    }
}

impl Book {
    #[inline]
    fn note(&mut self, id: PartitionId, partition: &Partition) {
        let (figures, measures) = (&mut self.figures[usize::from(id)], partition.measures());
        self.total.exchange(std::mem::replace(&mut figures.measures, measures), measures);
        for &(database, count) in &figures.keys {
            self.keys[usize::from(database)] -= count;
        }
        figures.keys.clear();
        let is_primary = partition.as_primary().is_some();
        self.primaries.set(id.into(), is_primary);
        if is_primary {
            partition.keyspace.visible_counts().for_each(|(database, count)| {
                figures.keys.push((database, count));
                if self.keys.len() <= database.into() {
                    self.keys.resize(usize::from(database) + 1, Count::default());
                }
                self.keys[usize::from(database)] += count;
            });
        }
    }
}

impl Store {
    /// How large each partition is; of one that is held for long, how large it was before.
    #[must_use]
    pub fn measures(&self) -> Vec<(PartitionId, Measures)> {
        let (book, _) = self.look_again();
        (0..).zip(book.figures.iter().map(|figures| figures.measures)).collect()
    }

    /// The same, of all together; its `sequence` is 0.
    #[must_use]
    pub fn total(&self) -> Measures {
        self.look_again().0.total
    }

    /// The keys of those `wanted` partitions of which this node is the primary, and which nobody holds for long.
    #[must_use]
    pub fn count_keys(&self, wanted: &FixedBitSet) -> Counted {
        let (book, held_for_long) = self.look_again();
        let mut partitions = book.primaries.clone();
        partitions.intersect_with(wanted);
        held_for_long.into_iter().for_each(|id| partitions.remove(id.into()));
        let mut keys = book.keys.clone();
        let others = book.primaries.difference(&partitions);
        for &(database, count) in others.flat_map(|id| &book.figures[id].keys) {
            keys[usize::from(database)] -= count;
        }
        let databases = (0..=u8::MAX).zip(keys).filter(|(_, count)| count.keys > 0).collect();
        Counted { partitions, databases }
    }

    /// The book, up to date but for the partitions that are held for long; and these.
    fn look_again(&self) -> (MutexGuard<'_, Book>, Vec<PartitionId>) {
        let (ledger, mut busy, mut held_for_long) = (&self.ledger, Vec::new(), Vec::new());
        let mut book = lock(&ledger.book);
        ledger.stale.take_each(|id| {
            if !self.try_look(id, |partition| book.note(id, partition)) {
                ledger.stale.set(id, true);
                busy.push(id);
            }
        });
        drop(book);
        for id in busy {
            if self.read(id, |partition| ledger.note(id, partition)).is_err() {
                held_for_long.push(id);
            }
        }
        (lock(&ledger.book), held_for_long)
    }
}

#[cfg(test)]
mod tests;
