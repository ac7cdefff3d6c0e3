//! What a node tells the primaries of its copies about its memory.
//!
//! For: how much they should evict for it, how short it is, and how much they may have under way.
//! Not here: the message (`replication::answer`), what a primary does about it (`peers`).

use korum_protocol::id::NodeId;

use super::Excess;
use super::overhead::of_buffers;
use crate::node::Node;
use crate::replication::answer::{Degree, MIDDLING_ONLY, Shortage};

/// A node is full when data has taken so many tenths of the room of buffers. Writes take five at most, so one that they have
/// filled gets back all that it had before a new start, and so does one that takes its place.
const FULL_TENTHS: u64 = 6;
/// With so many it is overfull: primaries give up those of its copies that nobody waits for.
const OVERFULL_TENTHS: u64 = 7;
/// What they have sent before they hear of that may take it to so many.
const FLOODED_TENTHS: u64 = 8;
/// The part of the limit that primaries are asked for at once. Several may hear it, so what goes may be more.
const ASKED_PART: u64 = 256;
/// Or this part of what is too much, if that is more, as when the limit was lowered.
const ASKED_EXCESS_PART: u64 = 16;

impl Excess {
    /// What a primary gives of it in one step, bytes.
    pub(super) fn asked_at_once(self) -> u64 {
        self.bytes.min(self.limit / ASKED_PART).max(self.bytes / ASKED_EXCESS_PART)
    }
}

impl Node {
    /// What a primary is told of this node, which has copies of its partitions.
    #[must_use]
    pub fn shortage(&self, primary: NodeId) -> Option<Shortage> {
        let excess = self.excess(self.limit.here.expected())?;
        let bytes = ((excess.asked_at_once() as f64 * self.limit.shares.load().price(primary).min(1.0))
            as u64)
            .max(1);
        // Where no key may go, nothing makes up for a loss that counts only some seconds later.
        let unlearned = if self.policy().is_none() {
            self.limit.overhead.unlearned(self.store().counted_bytes())
        } else {
            0
        };
        let degree = if self.passes(FULL_TENTHS, unlearned as usize) {
            if self.is_overfull() { Degree::Overfull } else { Degree::Full }
        } else if excess.is_pressing() || self.limit.is_awaited() {
            Degree::Pressing
        } else {
            Degree::Slight
        };
        Some(Shortage { bytes, degree })
    }

    /// Is its shortage of [`Degree::Overfull`]?
    #[must_use]
    pub fn is_overfull(&self) -> bool {
        self.passes(OVERFULL_TENTHS, 0)
    }

    /// Would so many more bytes leave too little of the tenth above the limit for buffers?
    #[must_use]
    pub fn is_flooded_by(&self, bytes: usize) -> bool {
        self.passes(FLOODED_TENTHS, bytes)
    }

    /// Would data, with `more` bytes, take over so many tenths of the room of buffers?
    fn passes(&self, tenths: u64, more: usize) -> bool {
        let limit = self.live.maxmemory();
        limit > 0 && (self.used_memory() + more as u64).saturating_sub(limit) > of_buffers(limit, tenths)
    }

    /// Bytes of writes that each primary may have under way to this node; `None` without a limit.
    #[must_use]
    pub fn credit(&self) -> Option<u64> {
        let limit = Some(self.live.maxmemory()).filter(|&limit| limit > 0)?;
        let primaries = self.view_guard().map.nodes.len().saturating_sub(1).max(1);
        // With none at all, middling values pause too; among them those that this node has forwarded, and holds meanwhile.
        let least = if self.limit.swell.takes_middling(limit) { MIDDLING_ONLY } else { 0 };
        Some((self.limit.swell.spare(limit) / primaries as u64).max(least))
    }
}
