//! Copies that are read under a lower limit than they were written.
//!
//! For: leaving keys out, as far as the policy lets them go, before they take memory that the node may not have.
//! Not here: eviction in a node that runs (`store::limit`).
//!
//! Keys that have expired go first, and with `volatile-ttl` those that expire next. The file does not tell which of the others
//! were used, so those go that were read last: that leaves no gaps, and most partitions either whole or empty. One that has
//! lost a key is at no position any more: its other holders are compared with nothing, and one side is streamed anew before
//! anybody is answered.

use std::collections::HashSet;
use std::time::Duration;

use korum_protocol::map::PartitionId;

use crate::store::evict::{Order, Policy};
use crate::store::{HashRange, Store, allocator};

/// How far ahead deadlines are looked for when no key has expired, and how far at most.
const HORIZONS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(400 * 86_400));
/// So many times further than before.
const HORIZON_GROWTH: u32 = 4;
/// When so many bytes have gone, the system gets them back: what is read next may be of other sizes.
const FREED_BYTES_MAX: u64 = 2 << 20;

/// What the copies of a node may take, in bytes as a store counts them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota {
    /// So many are taken up as they are.
    pub whole_bytes: u64,
    /// So many are left of more.
    pub thinned_bytes: u64,
    /// Which keys may go.
    pub policy: Policy,
}

/// Where keys lie that were read together.
type Chunk = (PartitionId, HashRange);

/// Keeps a store that is being read within its quota, if it has one.
#[derive(Default)]
pub(super) struct Thinning {
    quota: Option<Quota>,
    /// Unix ms.
    now_ms: u64,
    /// Chunks that may have keys to lose, the latest at the end.
    chunks: Vec<Chunk>,
    /// So many of the first have none that expires within the horizon.
    swept: usize,
    horizon: Duration,
    thinned: HashSet<PartitionId>,
    /// The collection whose parts are being read is left out.
    is_skipping: bool,
    keys: usize,
    /// Since the system was given anything back.
    freed_bytes: u64,
}

impl Thinning {
    pub(super) fn new(quota: Option<Quota>, now_ms: u64) -> Self {
        Self { quota, now_ms, ..Self::default() }
    }

    /// Is the next record of no use? So it is for the parts of a collection that is left out, and for the chunk that names it.
    pub(super) fn is_skipping(&self) -> bool {
        self.is_skipping
    }

    /// Has a partition lost keys?
    pub(super) fn has_thinned(&self, id: PartitionId) -> bool {
        self.thinned.contains(&id)
    }

    /// How many were left out.
    pub(super) fn keys(&self) -> usize {
        self.keys
    }

    /// A part of a collection was read. No key beyond the horizon goes for it: it may not fit even when all have gone.
    pub(super) fn note_part(&mut self, store: &Store, id: PartitionId) {
        let Some(Quota { policy, .. }) = self.quota else { return };
        while self.is_over(store) {
            if !self.sweep(store, policy) {
                let drop = || usize::from(policy.evict_arriving(&mut store.lock(id).keyspace));
                self.is_skipping = self.lose(store, id, drop);
                return;
            }
        }
    }

    /// A chunk was read.
    pub(super) fn note_chunk(&mut self, store: &Store, id: PartitionId, range: HashRange) {
        self.is_skipping = false;
        let Some(Quota { policy, .. }) = self.quota else { return };
        self.chunks.push((id, range));
        // What all earlier chunks have lost goes before any of them loses more.
        if !self.horizon.is_zero() {
            self.clear(store, policy, (id, range), Some(self.horizon / HORIZON_GROWTH));
        }
        while self.is_over(store) {
            if self.sweep(store, policy) {
                continue;
            }
            if policy.order == Order::Deadline && self.horizon < HORIZONS.1 {
                (self.horizon, self.swept) = (HORIZONS.0.max(self.horizon * HORIZON_GROWTH), 0);
                continue;
            }
            let Some(last) = self.chunks.pop() else { return };
            self.swept -= 1;
            self.clear(store, policy, last, None);
        }
    }

    fn is_over(&self, store: &Store) -> bool {
        let bytes_max = |quota: Quota| if self.keys == 0 { quota.whole_bytes } else { quota.thinned_bytes };
        self.quota.is_some_and(|quota| store.counted_bytes() > bytes_max(quota))
    }

    /// Removes what expires within the horizon from one more chunk; false if there is none.
    fn sweep(&mut self, store: &Store, policy: Policy) -> bool {
        let Some(&chunk) = self.chunks.get(self.swept) else { return false };
        self.swept += 1;
        self.clear(store, policy, chunk, Some(self.horizon));
        true
    }

    /// Removes the keys of a chunk that may go, or those of them that expire `within` some time.
    fn clear(&mut self, store: &Store, policy: Policy, (id, range): Chunk, within: Option<Duration>) {
        let expired_by = within.map(|time| self.now_ms + time.as_millis() as u64);
        self.lose(store, id, || policy.clear(&mut store.lock(id).keyspace, range, expired_by));
    }

    /// Has keys of a partition removed, by what tells their number; whether there were any.
    fn lose(&mut self, store: &Store, id: PartitionId, remove: impl FnOnce() -> usize) -> bool {
        let (before, keys) = (store.counted_bytes(), remove());
        if keys == 0 {
            return false;
        }
        store.lock(id).history.forget();
        self.thinned.insert(id);
        self.keys += keys;
        self.freed_bytes += before.saturating_sub(store.counted_bytes());
        if self.freed_bytes > FREED_BYTES_MAX {
            self.freed_bytes = 0;
            allocator::tidy();
        }
        true
    }
}
