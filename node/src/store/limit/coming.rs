//! Long values that are on their way to the store.
//!
//! For: making room while they arrive, and not only behind them, and knowing early that there will be none. Of a copy, or a
//! write that is forwarded, the sender has all and this node will keep it: it is data from its first piece on.
//! Not here: how much counts of a client's write, which may never be whole (`net::inflow`); waiting for the room (`brim`).

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use korum_protocol::peer::piece::Begun;
use tokio::time::{Instant, sleep, sleep_until};

use super::{BRIM_LOOK, Inlet, OUT_OF_MEMORY, Passing, Room};
use crate::node::Node;

/// Values of which nothing has come for so long do not count, until more comes: their sender may be gone.
pub const LAPSE: Duration = Duration::from_secs(1);
/// The longest wait to learn whether enough keys may go.
pub(super) const SEARCH_WAIT: Duration = Duration::from_secs(1);

/// Bytes that count against the limit until this is dropped.
pub struct Coming<N: Deref<Target = Node> = Arc<Node>> {
    node: N,
    bytes: u64,
}

impl<N: Deref<Target = Node>> Coming<N> {
    /// So many are on their way to the store.
    #[must_use]
    pub fn new(node: &N, bytes: usize) -> Self
    where
        N: Clone,
    {
        let mut coming = Self { node: node.clone(), bytes: 0 };
        coming.set(bytes);
        coming
    }

    /// Now it is so many. True if room is missing for what is new of them.
    pub fn set(&mut self, bytes: usize) -> bool {
        let bytes = if self.node.live.maxmemory() > 0 { bytes as u64 } else { 0 };
        let before = std::mem::replace(&mut self.bytes, bytes);
        // Modulo 2^64 a smaller one is added just as well.
        self.node.limit.coming.fetch_add(bytes.wrapping_sub(before), Relaxed);
        let is_short = bytes > before && self.node.excess(0).is_some();
        if is_short {
            self.node.limit.here.ask();
        }
        is_short
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Can there be room if so many are on their way in the end? If not, their write is to be refused without being kept.
    ///
    /// Under a policy for keys with a deadline only making the room tells, and that is waited for: bytes that counted in
    /// vain would cost all such keys, and have other writes refused.
    pub async fn may_grow_to(&self, bytes: usize) -> bool {
        let (clock, began) = (self.node.clock(), self.node.clock().now());
        loop {
            match self.node.room_ahead(bytes, self.bytes()) {
                Room::Later if clock.now().since(began) < SEARCH_WAIT => sleep(BRIM_LOOK).await,
                Room::Later | Room::Enough => return true,
                Room::None(_) => return false,
            }
        }
    }
}

impl Node {
    /// Whether there can be room for so many bytes, of which some are `counted` as coming already.
    pub(super) fn room_ahead(&self, bytes: usize, counted: usize) -> Room {
        if self.live.maxmemory() == 0 || self.spare_beside(counted) >= bytes as u64 {
            return Room::Enough;
        }
        let Some(policy) = self.policy().filter(|_| bytes as u64 <= self.room_for_data()) else {
            return Room::None(OUT_OF_MEMORY);
        };
        let rest = bytes.saturating_sub(counted);
        let excess = self.excess(rest).filter(|_| policy.is_volatile);
        excess.map_or(Room::Enough, |excess| self.limit.here.room(self, policy, rest, excess))
    }

    /// Bytes that may be taken without any key going, beside what is on its way; so many of that are the asker's `own`.
    pub(super) fn spare_beside(&self, own: usize) -> u64 {
        let limit = self.live.maxmemory();
        let (used, coming) = self.used_and_coming();
        let others = coming.saturating_sub(own as u64);
        limit.saturating_add(Inlet::Client.allowance(limit)).saturating_sub(used + others)
    }
}

impl<N: Deref<Target = Node>> Drop for Coming<N> {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The long frames of one connection that are not whole yet.
pub struct Arrivals {
    coming: Coming,
    passing: Passing<Arc<Node>>,
    /// Bytes that were announced and that had come at the last note.
    seen: (usize, usize),
    /// When that was news.
    heard: Instant,
    inlet: Inlet,
}

impl Arrivals {
    /// None so far.
    #[must_use]
    pub fn at(node: &Arc<Node>, inlet: Inlet) -> Self {
        Self {
            coming: Coming::new(node, 0),
            passing: Passing::new(Arc::clone(node)),
            seen: (0, 0),
            heard: Instant::now(),
            inlet,
        }
    }

    /// These are under way now; true if room is missing for one that is new.
    #[inline]
    pub fn note<'a>(&mut self, frames: impl Iterator<Item = Begun<'a>>) -> bool {
        let seen = frames.fold((0, 0), |(total, come), it| (total + it.total, come + it.front.len()));
        if seen == self.seen {
            return false;
        }
        self.seen = seen;
        self.passing.set(seen.1);
        self.heard = Instant::now();
        self.coming.set(seen.0)
    }

    /// As [`Coming::may_grow_to`], for so many bytes of frames together.
    pub async fn may_grow_to(&self, bytes: usize) -> bool {
        bytes == 0 || self.coming.may_grow_to(bytes).await
    }

    /// Do any count?
    #[must_use]
    pub fn count(&self) -> bool {
        self.coming.bytes > 0
    }

    /// Bytes that have come of them, if any count.
    #[must_use]
    pub fn come(&self) -> Option<u64> {
        self.count().then_some(self.seen.1 as u64)
    }

    /// Is no more of them to come for now? As [`Node::holds_back`].
    pub fn are_held(&mut self) -> bool {
        let are_held = self.count() && self.coming.node.holds_back(self.inlet);
        if are_held {
            // That is no silence of their sender's.
            self.heard = Instant::now();
        }
        are_held
    }

    /// Waits until nothing more has come of them for too long; then they do not count. Safe to cancel.
    pub async fn lapse(&mut self) {
        sleep_until(self.heard + LAPSE).await;
        self.coming.set(0);
    }
}
