//! All partitions of a node, a lock each.
//!
//! For: the one place that takes partition locks. Nobody who holds one waits for another, and none is held across an
//! await.
//! Not here: partitions that are held for long (`line`), how large they are (`ledger`).

use std::mem::offset_of;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, OnceLock, TryLockError};

use korum_protocol::map::PartitionId;

use super::database::presumed;
use super::keyspace::{KEYSPACE_WRITTEN_BYTES, Keyspace};
use super::ledger::Ledger;
use super::line::Line;
use super::marks::Marks;
use super::near;
use super::partition::{Partition, Role};
use super::position::HashPosition;
use crate::executor::lock;
use crate::replication::history::History;

/// A partition and its lock, from the beginning of a cache's line on.
#[repr(align(64))]
struct Locked(Mutex<Partition>);

/// Where the keyspace stands in that, behind the lock's own bytes.
const KEYSPACE_AT: usize = align_of::<Partition>() + offset_of!(Partition, keyspace);

/// The partitions, by number.
pub struct Store {
    partitions: Box<[Locked]>,
    /// Which of them this node serves.
    served: Marks,
    pub(super) ledger: Ledger,
    /// Who occupies each, and who waits for that; made when it is needed.
    lines: Box<[OnceLock<Box<Line>>]>,
    seed: u64,
    /// Memory of all entries and backlogs, bytes.
    counted_bytes: AtomicUsize,
}

/// A partition whose lock is held; what was changed about its memory is counted at the end.
pub struct Held<'a> {
    partition: MutexGuard<'a, Partition>,
    /// The store's count.
    counted_bytes: &'a AtomicUsize,
    is_counted: bool,
}

impl Held<'_> {
    /// Nothing that takes memory is changed: there will be nothing to be counted.
    #[inline]
    pub fn spare_the_count(&mut self) {
        self.is_counted = false;
    }

    /// Something that takes memory is changed after all.
    #[inline]
    pub fn count(&mut self) {
        self.is_counted = true;
    }

    #[inline(never)]
    fn settle_the_count(&mut self) {
        let now = self.partition.keyspace.memory_bytes() + self.partition.history.memory_bytes();
        let before = self.partition.counted_bytes;
        if now != before {
            self.partition.counted_bytes = now;
            // Modulo 2^64 a smaller one is added just as well.
            self.counted_bytes.fetch_add(now.wrapping_sub(before), Relaxed);
        }
    }
}

impl Deref for Held<'_> {
    type Target = Partition;

    #[inline]
    fn deref(&self) -> &Partition {
        &self.partition
    }
}

impl DerefMut for Held<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Partition {
        &mut self.partition
    }
}

impl Drop for Held<'_> {
    #[inline(always)]
    fn drop(&mut self) {
        if self.is_counted {
            self.settle_the_count();
        }
    }
}

impl Store {
    /// `count` empty partitions, whose hash order depends on `seed`: the same on all nodes of a cluster. Their
    /// backlogs take up to `backlog_bytes` together.
    #[must_use]
    pub fn new(count: u32, seed: u64, backlog_bytes: usize) -> Self {
        let backlog_max = effects_each(backlog_bytes, count as usize);
        let partition =
            |_| Locked(Mutex::new(Partition::new(Keyspace::new(seed), History::new(backlog_max))));
        Self {
            partitions: (0..count).map(partition).collect(),
            served: Marks::new(count),
            ledger: Ledger::new(count),
            lines: (0..count).map(|_| OnceLock::new()).collect(),
            seed,
            counted_bytes: AtomicUsize::new(0),
        }
    }

    /// Where a stored key stands in hash order, in whatever partition.
    #[must_use]
    #[inline]
    pub fn position(&self, key: &[u8]) -> HashPosition {
        HashPosition::of(self.seed, key)
    }

    /// The same for a key of a database, as it is [`presumed`] to be stored.
    #[must_use]
    #[inline]
    pub fn presumed_position(&self, database: u8, key: &[u8]) -> HashPosition {
        self.position(presumed(database, key, &mut None))
    }

    /// What the order of keys depends on.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Number of partitions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// There are always some; for symmetry with `len`.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Memory of all entries and backlogs, bytes; not what changes under a lock at this moment.
    #[must_use]
    pub fn counted_bytes(&self) -> u64 {
        self.counted_bytes.load(Relaxed) as u64
    }

    /// Does this node most likely serve the partition? Its role says so for certain.
    #[inline]
    #[must_use]
    pub fn is_served(&self, id: PartitionId) -> bool {
        self.served.has(id)
    }

    /// From now on this node serves the partition, or does not.
    pub fn note_served(&self, id: PartitionId, is_served: bool) {
        self.served.set(id, is_served);
    }

    #[inline]
    fn held<'a>(&'a self, id: PartitionId, partition: MutexGuard<'a, Partition>) -> Held<'a> {
        self.ledger.touch(id);
        Held { partition, counted_bytes: &self.counted_bytes, is_counted: true }
    }

    /// Takes a partition's lock, for a bounded time. `id` is below `len`.
    #[inline]
    pub fn lock(&self, id: PartitionId) -> Held<'_> {
        self.held(id, lock(&self.partitions[usize::from(id)].0))
    }

    /// The same, if nobody has it: for what can be done later, when a slow command has it.
    #[inline]
    pub fn try_lock(&self, id: PartitionId) -> Option<Held<'_>> {
        self.try_lock_unmarked(id).map(|partition| self.held(id, partition))
    }

    /// A look that leaves no mark in the ledger; false if somebody has the lock.
    #[inline]
    pub(super) fn try_look(&self, id: PartitionId, look: impl FnOnce(&Partition)) -> bool {
        self.try_lock_unmarked(id).map(|partition| look(&partition)).is_some()
    }

    #[inline]
    fn try_lock_unmarked(&self, id: PartitionId) -> Option<MutexGuard<'_, Partition>> {
        match self.partitions[usize::from(id)].0.try_lock() {
            Ok(partition) => Some(partition),
            Err(TryLockError::Poisoned(partition)) => Some(partition.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    #[inline]
    pub(super) fn line(&self, id: PartitionId) -> &OnceLock<Box<Line>> {
        &self.lines[usize::from(id)]
    }

    /// Asks for what short commands read of a partition, and for what they change of it if that `is_written`.
    #[inline]
    pub fn fetch(&self, id: PartitionId, is_written: bool) {
        let first = (&raw const self.partitions[usize::from(id)]).cast::<u8>();
        if is_written {
            self.fetch_front(id);
        } else {
            near::fetch_line(first);
            near::fetch_line(first.wrapping_add(KEYSPACE_AT));
        }
    }

    /// The same for a command of any kind. That is many lines: ask while the next key is hashed, not for a row at once.
    #[inline]
    pub fn fetch_for_any(&self, id: PartitionId, is_written: bool) {
        if is_written { self.fetch_whole(id) } else { self.fetch_front(id) }
    }

    /// Asks for what a short write changes, and any other read looks at: how far the partition has come, and how large it is.
    #[inline]
    fn fetch_front(&self, id: PartitionId) {
        near::fetch(&raw const self.partitions[usize::from(id)], KEYSPACE_AT + KEYSPACE_WRITTEN_BYTES);
    }

    /// Asks for all of a partition: counting its memory looks everywhere.
    #[inline]
    pub(super) fn fetch_whole(&self, id: PartitionId) {
        near::fetch(&raw const self.partitions[usize::from(id)], size_of::<Locked>());
    }

    /// Is there any key, expired or not?
    #[must_use]
    pub fn holds_keys(&self) -> bool {
        (0..self.len()).any(|id| !self.lock(id as PartitionId).keyspace.is_empty())
    }

    /// Visits all partitions, one lock at a time, however long somebody holds it: not for workers.
    pub fn for_each(&self, mut visit: impl FnMut(PartitionId, &mut Partition)) {
        for id in 0..self.len() {
            let id = id as PartitionId;
            visit(id, &mut self.lock(id));
        }
    }

    /// From now on backlogs take up to so many bytes together. They are asked for under each partition's lock, so that
    /// of two changes at once the later one stays everywhere.
    pub fn set_backlog(&self, bytes: impl Fn() -> usize) {
        self.for_each(|_, partition| {
            partition.history.set_backlog_max(effects_each(bytes(), self.len()));
        });
    }

    /// Keys of a database, or of all, per partition, by a few of those that this node holds.
    #[must_use]
    pub fn keys_per_partition(&self, database: Option<u8>) -> f64 {
        const SAMPLES: usize = 32;
        // So few tell enough if each has as many keys.
        const DENSE_SAMPLES: usize = 4;
        let step = (self.len() / 256).max(1);
        let (mut keys, mut count, mut fewest) = (0, 0, usize::MAX);
        for id in (0..self.len()).step_by(step) {
            let Some(partition) = self.lock_unless_occupied(id as PartitionId) else { continue };
            if matches!(partition.role, Role::Primary(_) | Role::Replica { .. }) {
                let keyspace = &partition.keyspace;
                let own =
                    database.map_or(keyspace.len(), |it| keyspace.count(keyspace.databases.room(it)).keys);
                (keys, count, fewest) = (keys + own, count + 1, fewest.min(own));
            }
            if count == SAMPLES || count.min(fewest) >= DENSE_SAMPLES {
                break;
            }
        }
        if count == 0 { 0.0 } else { keys as f64 / count as f64 }
    }
}

/// Effects that each partition remembers, if all backlogs take so many bytes.
fn effects_each(backlog_bytes: usize, partitions: usize) -> usize {
    backlog_bytes / partitions.max(1) / size_of::<HashPosition>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn what_finds_a_key_is_in_the_line_that_is_asked_for() {
        let store = Store::new(1, 7, 0);
        let held = store.lock(0);
        assert_eq!((&raw const held.keyspace).addr() - store.partitions.as_ptr().addr(), KEYSPACE_AT);
        assert_eq!(KEYSPACE_AT % near::LINE_BYTES + offset_of!(Keyspace, table.depth), near::LINE_BYTES);
    }
}
