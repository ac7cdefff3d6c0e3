//! Long values that are on their way to the store.
//!
//! For: making room while they arrive, and not only behind them. Of a copy, or a write that is forwarded, the sender has all
//! and this node will keep it: it is data from its first piece on.
//! Not here: how much counts of a client's write, which may never be whole (`net::inflow`); waiting for the room (`brim`).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use korum_protocol::peer::piece::Begun;
use tokio::time::{Instant, sleep_until};

use super::Inlet;
use crate::node::Node;

/// Values of which nothing has come for so long do not count, until more comes: their sender may be gone.
pub const LAPSE: Duration = Duration::from_secs(1);

/// Bytes that count against the limit until this is dropped. Where no key may go there are none: nothing could be done
/// ahead.
pub struct Coming {
    node: Arc<Node>,
    bytes: u64,
}

impl Coming {
    /// So many are on their way to the store.
    #[must_use]
    pub fn new(node: &Arc<Node>, bytes: usize) -> Self {
        let mut coming = Self { node: Arc::clone(node), bytes: 0 };
        coming.set(bytes);
        coming
    }

    /// Now it is so many. True if room is missing for what is new of them.
    pub fn set(&mut self, bytes: usize) -> bool {
        let bytes = if self.node.policy().is_some() { bytes as u64 } else { 0 };
        let before = std::mem::replace(&mut self.bytes, bytes);
        // Modulo 2^64 a smaller one is added just as well.
        self.node.limit.coming.fetch_add(bytes.wrapping_sub(before), Relaxed);
        let is_short = bytes > before && self.node.excess(0).is_some();
        if is_short {
            self.node.limit.here.ask();
        }
        is_short
    }
}

impl Drop for Coming {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The long frames of one connection that are not whole yet.
pub struct Arrivals {
    coming: Coming,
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
        Self { coming: Coming::new(node, 0), seen: (0, 0), heard: Instant::now(), inlet }
    }

    /// These are under way now; true if room is missing for one that is new.
    #[inline]
    pub fn note<'a>(&mut self, frames: impl Iterator<Item = Begun<'a>>) -> bool {
        let seen = frames.fold((0, 0), |(total, come), it| (total + it.total, come + it.front.len()));
        if seen == self.seen {
            return false;
        }
        let (_, come) = std::mem::replace(&mut self.seen, seen);
        self.coming.node.limit.arrived.fetch_add((seen.1 as u64).wrapping_sub(come as u64), Relaxed);
        self.heard = Instant::now();
        self.coming.set(seen.0)
    }

    /// Do any count?
    #[must_use]
    pub fn count(&self) -> bool {
        self.coming.bytes > 0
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

impl Drop for Arrivals {
    fn drop(&mut self) {
        self.note(std::iter::empty());
    }
}
