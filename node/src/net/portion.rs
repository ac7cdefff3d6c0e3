//! How much one connection may gather at a time, by what all others hold.
//!
//! For: slowing many greedy clients down before any has to be closed: a portion shrinks with the bytes that wait for
//! slow readers, and with the batches that wait for other nodes, whose replies may all come at once.
//! Not here: closing them all the same (`hoard`), keeping to a portion (`connection`, `dispatch::finish`).

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::executor::worker_number;
use crate::node::Node;

/// Replies that a batch may always gather, bytes: with fewer, calls of the system would be most of the work.
pub const PORTION_BYTES_MIN: usize = 32 << 10;
/// And at most, unless one reply is longer.
pub const PORTION_BYTES_MAX: usize = 16 << 20;
/// The least for a batch of another node: more than the replies to a frame of messages, which nobody would send again.
const WHOLE_BYTES_MIN: usize = 1 << 20;
/// Portions are cut from this part of `maxmemory-clients`; the rest is for requests, messages and the least portions.
const BUDGET_PART: u64 = 2;
/// A portion is this part of what is free of that: a batch holds up to three.
const FREE_PART: usize = 8;
/// So many batches that wait share nothing yet.
const COMPANY: usize = 2;

/// What the connections of a node hold.
pub struct Portions {
    /// Bytes of those whose sockets take no more.
    held: Arc<Count>,
    /// Batches that wait, of each worker.
    waiting: Box<[Count]>,
}

#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with another
pub(super) struct Count(AtomicUsize);

/// A part of such a count, until it is dropped.
pub(super) struct Claim<C: Deref<Target = Count>> {
    count: C,
    part: usize,
}

/// Bytes that a connection holds.
pub(super) type Holding = Claim<Arc<Count>>;

impl Portions {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self { held: Arc::default(), waiting: (0..workers.max(1)).map(|_| Count::default()).collect() }
    }

    /// A connection waits for its socket with so many bytes. Less than a portion touches nothing that workers share.
    pub(super) fn hold(&self, bytes: usize) -> Option<Holding> {
        (bytes >= PORTION_BYTES_MIN).then(|| Claim::of(Arc::clone(&self.held), bytes))
    }

    /// Those of all.
    pub(super) fn held_bytes(&self) -> usize {
        self.held.0.load(Relaxed)
    }

    /// A batch of this worker waits.
    pub(super) fn wait(&self) -> Claim<&Count> {
        Claim::of(&self.waiting[worker_number()], 1)
    }

    /// How many of this worker do.
    pub(super) fn waiting(&self) -> usize {
        self.waiting[worker_number()].0.load(Relaxed)
    }

    /// Where clients may hold `budget` bytes, and 0 sets no limit.
    fn portion(&self, budget: u64) -> usize {
        if budget == 0 {
            return PORTION_BYTES_MAX;
        }
        let free = ((budget / BUDGET_PART) as usize).saturating_sub(self.held_bytes());
        let crowd = self.waiting().saturating_sub(1) * self.waiting.len();
        (free / FREE_PART / (1 + crowd / COMPANY)).clamp(PORTION_BYTES_MIN, PORTION_BYTES_MAX)
    }
}

impl Node {
    /// Bytes of replies after which a batch asks for no more until they are written.
    pub(super) fn portion(&self) -> usize {
        let turn = if self.live.maxmemory() > 0 { self.hauls.portion() } else { usize::MAX };
        self.portions.portion(self.live.maxmemory_clients()).min(turn)
    }

    /// The same for a batch of another node, whose clients are not slowed down for those of this one.
    pub(super) fn whole_portion(&self) -> usize {
        match (self.live.maxmemory_clients() / BUDGET_PART) as usize / FREE_PART {
            0 => PORTION_BYTES_MAX,
            bytes => bytes.clamp(WHOLE_BYTES_MIN, PORTION_BYTES_MAX),
        }
    }
}

impl<C: Deref<Target = Count>> Claim<C> {
    fn of(count: C, part: usize) -> Self {
        count.0.fetch_add(part, Relaxed);
        Self { count, part }
    }
}

impl<C: Deref<Target = Count>> Drop for Claim<C> {
    fn drop(&mut self) {
        self.count.0.fetch_sub(self.part, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: usize = 32 << 20;

    #[test]
    fn a_hundred_that_come_at_once_or_stay_one_after_the_other_keep_to_the_budget() {
        let portions = Portions::new(1);
        let portion = || portions.portion(BUDGET as u64);
        let at_once: Vec<_> = (0..100).map(|_| (portions.wait(), portion())).collect();
        assert!(at_once.into_iter().map(|(_, bytes)| bytes).sum::<usize>() < BUDGET);

        let slow: Vec<_> = (0..100).filter_map(|_| portions.hold(3 * portion())).collect();
        assert_eq!((portion(), portions.portion(0)), (PORTION_BYTES_MIN, PORTION_BYTES_MAX));
        assert!(slow.into_iter().map(|claim| claim.part).sum::<usize>() < BUDGET);
        assert_eq!(portion(), BUDGET / 16);
    }
}
