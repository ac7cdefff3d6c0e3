//! What counts against a memory limit beside data.
//!
//! For: what the node needs itself, what its allocator loses, and the room of buffers; figures in, figures out.
//! Not here: when resident memory is looked at (`watch`), what is done about waste (`store::gather`).
//!
//! Used memory is what the node needs without data, its data and backlogs, and what the allocator loses on these. Data and
//! backlogs are counted exactly, with every change. The loss is measured: resident memory against what is counted, the
//! least of the last looks, so that buffers that come and go push no data out. They have the tenth above the limit; where
//! that is too little, the rest is reserved below it. Only for a large write that is on its way to the store do keys go
//! ahead. A limit that is too small for the node itself cannot be kept anyway, and leaves room for data.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::Notify;

/// So much of any limit is for data, bytes, and a quarter of the rest, whatever the node needs itself.
const ROOM_MIN: u64 = 8 << 20;
/// What is resident above the limit while values of 1 MB are on their way from clients and from two primaries, bytes.
const BUFFER_BYTES: u64 = 9 << 20;
/// Looks of which the least counts.
const LOOKS: usize = 30;
/// Less data loses about as much as so many bytes do: pages that are begun, and what the node has come to need.
pub(super) const DATA_MIN: u64 = 32 << 20;
/// What is wasted from which on what is left is moved together, in 1/1024 of the data.
const WASTE_MIN: u64 = 48;
/// The same with less data than [`DATA_MIN`], in 1/1024 of that: more than a node takes for itself after its start.
const WASTE_MIN_OF_LITTLE: u64 = 256;
/// What a connection takes at least, bytes: moving data does nothing about that.
const CONNECTION_BYTES: u64 = 5 << 10;
/// The most that an allocator is taken to lose, in 1/1024 of the data.
const LOSS_MAX: u64 = 512;
/// With so much of it even the pages of mimalloc have gaps enough to be left (`store::gather`).
const LOSS_THIN: u64 = 128;
/// By so much of that at most it rises between two looks. What is not counted and stays for half a second pushes data out
/// while too much is resident.
const LOSS_STEP: u64 = 8;

/// What has been learned of it.
#[derive(Default)]
pub struct Overhead {
    /// What the process needs without data, bytes.
    base: AtomicU64,
    /// What the allocator loses, in 1/1024 of the data, or of [`DATA_MIN`] where there is less.
    loss: AtomicU64,
    /// The same at the last look, without what is kept free for long allocations.
    waste: AtomicU64,
    /// Of that, what was no gaps when those were counted last: buffers, and what the node has come to need.
    beside_gaps: AtomicU64,
    /// Much was wasted at a look.
    wasteful: Notify,
}

impl Overhead {
    /// Of a process that needs so many bytes without data.
    pub(super) fn new(base: u64) -> Self {
        Self { base: AtomicU64::new(base), ..Self::default() }
    }

    /// What the process needs without data, bytes.
    pub(super) fn base(&self) -> u64 {
        self.base.load(Relaxed)
    }

    /// Is a limit of so many bytes too small for all of that to count?
    pub(super) fn outgrows(&self, limit: u64) -> bool {
        self.base() + reserve(limit) > beside_max(limit)
    }

    /// Memory that is used with so much data, bytes, under a limit of so many; 0 is none.
    pub(super) fn used(&self, data: u64, limit: u64) -> u64 {
        let overhead = self.beside(data);
        data + if limit == 0 { overhead } else { (overhead + reserve(limit)).min(beside_max(limit)) }
    }

    /// What the node and its allocator need beside so much data, bytes.
    fn beside(&self, data: u64) -> u64 {
        self.base() + data.max(DATA_MIN) * self.loss.load(Relaxed) / 1024
    }

    /// What the allocator has lost on so much data at the last look, and does not count yet, bytes.
    pub(super) fn unlearned(&self, data: u64) -> u64 {
        data.max(DATA_MIN) * self.waste().saturating_sub(self.loss.load(Relaxed)) / 1024
    }

    /// The most that is taken to be resident with so much data while its gaps are being closed and writes wait for that,
    /// bytes. Keys that went for more would only leave more gaps, for which more would go.
    pub(super) fn thinned_out(&self, data: u64) -> u64 {
        let loss = self.loss.load(Relaxed).max(self.beside_gaps.load(Relaxed) + LOSS_THIN);
        data + self.base() + data.max(DATA_MIN) * loss / 1024
    }

    /// So many bytes of gaps were counted among so much data, beginning when there was so much [waste](Self::waste).
    pub fn note_gaps(&self, gaps: u64, data: u64, waste: u64) {
        self.beside_gaps.store(waste.saturating_sub(gaps * 1024 / data.max(DATA_MIN)), Relaxed);
    }

    /// What counts as used and is kept free for buffers, bytes.
    pub(super) fn reserved(&self, data: u64, limit: u64) -> u64 {
        reserve(limit).min(beside_max(limit).saturating_sub(self.beside(data)))
    }

    /// By how much less is used when so many `bytes` of the data go.
    pub(super) fn freed_by(&self, bytes: u64, data: u64) -> u64 {
        let left = data.saturating_sub(bytes);
        bytes + (data.max(DATA_MIN) - left.max(DATA_MIN)) * self.loss.load(Relaxed) / 1024
    }

    /// What the allocator has lost at the last look, beside what is kept free for long allocations: in 1/1024 of the data,
    /// or of 32 MiB where there is little.
    #[must_use]
    pub fn waste(&self) -> u64 {
        self.waste.load(Relaxed)
    }

    /// Waits until so much is wasted that it is worth while to do something about it.
    pub async fn wasteful(&self) {
        self.wasteful.notified().await;
    }

    /// What is lost of so much resident memory with so much data, in the unit of [`Self::waste`].
    fn lost(&self, resident: u64, data: u64) -> u64 {
        resident.saturating_sub(self.base() + data) * 1024 / data.max(DATA_MIN)
    }

    /// So many bytes are resident beside buffers, with so much data and so many clients. True if much is wasted.
    pub(super) fn note_waste(&self, resident: u64, data: u64, clients: usize) -> bool {
        self.waste.store(self.lost(resident, data), Relaxed);
        let gaps = self.lost(resident.saturating_sub(clients as u64 * CONNECTION_BYTES), data);
        let is_much = gaps > if data < DATA_MIN { WASTE_MIN_OF_LITTLE } else { WASTE_MIN };
        if is_much {
            self.wasteful.notify_one();
        }
        is_much
    }

    /// Resident memory was looked at, with so much data; `looks`: the losses of the last looks.
    pub(super) fn learn(&self, resident: u64, data: u64, looks: &mut VecDeque<u64>) {
        let loss = self.lost(resident, data);
        // With less in memory than there is data, a part of it lies in swap: that tells nothing of the rest.
        if data < DATA_MIN && resident > data {
            self.base.fetch_min(resident - data, Relaxed);
        }
        // No loss pushes data below that. Looks at an empty node would be the least until it is full.
        if data < ROOM_MIN {
            looks.clear();
            return self.loss.store(0, Relaxed);
        }
        if looks.len() == LOOKS {
            looks.pop_front();
        }
        looks.push_back(loss.min(LOSS_MAX));
        let least = looks.iter().copied().min().unwrap_or(0);
        // A step at a time, so that nothing has to go at once.
        self.loss.store(least.min(self.loss.load(Relaxed) + LOSS_STEP), Relaxed);
    }
}

/// What buffers need of a limit, beside the tenth above it, bytes.
fn reserve(limit: u64) -> u64 {
    BUFFER_BYTES.saturating_sub(limit / 10)
}

/// What may stay resident above a limit, bytes: a quarter of what buffers leave of the tenth.
pub(super) fn tolerance(limit: u64) -> u64 {
    (limit / 10).saturating_sub(BUFFER_BYTES) / 4
}

/// So many tenths of the room that buffers have under a limit, bytes.
#[must_use]
pub fn of_buffers(limit: u64, tenths: u64) -> u64 {
    (limit / 10 + reserve(limit)) / 10 * tenths
}

/// The most that counts against a limit beside data, bytes.
fn beside_max(limit: u64) -> u64 {
    limit.saturating_sub(ROOM_MIN) / 4 * 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_limit_leaves_more_for_data_and_from_some_size_on_the_node_counts_in_full() {
        let overhead = Overhead::new(24 << 20);
        let room = |mib: u64| mib - (overhead.used(0, mib << 20) >> 20);
        assert_eq!([1, 8, 12, 24, 40, 60, 100].map(room), [1, 8, 9, 12, 16, 33, 76]);
        assert_eq!([0, 40, 44, 60, 100].map(|mib| overhead.reserved(0, mib << 20) >> 20), [0, 0, 3, 3, 0]);
    }

    #[test]
    fn what_stays_resident_is_used_unless_the_node_is_nearly_empty_or_its_limit_too_small() {
        let (overhead, mut looks) = (Overhead::new(16 << 20), VecDeque::new());
        let mut used_at = |data: u64| {
            (0..2 * LOOKS).for_each(|_| overhead.learn((16 + data + 4) << 20, data << 20, &mut looks));
            [0, 32].map(|mib| (overhead.used(data << 20, mib << 20) >> 20) - data)
        };
        assert_eq!([4, 12, 64, 30, 4].map(&mut used_at), [[16, 18], [20, 18], [20, 18], [20, 18], [16, 18]]);
    }

    #[test]
    fn while_gaps_are_being_closed_only_they_count_less() {
        let (overhead, data) = (Overhead::new(0), 64 << 20);
        let counted = |gaps: u64| {
            overhead.note_gaps(gaps << 20, data, overhead.lost(data + (24 << 20), data));
            (overhead.thinned_out(data) - data) >> 20
        };
        assert_eq!([30, 24, 16, 8].map(counted), [8, 8, 16, 24]);
    }

    #[test]
    fn what_the_node_needs_itself_is_never_nothing() {
        let overhead = Overhead::new(8 << 20);
        let mut looks = VecDeque::new();
        overhead.learn(0, 0, &mut looks);
        overhead.learn(1 << 20, 2 << 20, &mut looks);
        assert_eq!(overhead.used(0, 0), 8 << 20);
        overhead.learn(3 << 20, 2 << 20, &mut looks);
        assert_eq!(overhead.used(0, 0), 1 << 20);
    }
}
