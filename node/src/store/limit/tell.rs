//! What a node tells the primaries of its copies about its memory.
//!
//! For: how much they should evict for it, how short it is, and how much they may have under way.
//! Not here: the message (`replication::answer`), what a primary does about it (`peers`).

use korum_protocol::id::NodeId;

use super::of_buffers;
use crate::node::Node;
use crate::replication::answer::{Degree, Shortage};

/// A node is full when data has taken so many tenths of the room of buffers. Writes take five at most, so one that they have
/// filled gets back all that it had before a new start, and so does one that takes its place.
const FULL_TENTHS: u64 = 6;
/// With so many it is overfull: writes to its unfinished copies would take it beyond the tenth.
const OVERFULL_TENTHS: u64 = 8;
/// The part of the limit that primaries are asked for at once. Several may hear it, so what goes may be more.
const ASKED_PART: u64 = 256;
/// Or this part of what is too much, if that is more, as when the limit was lowered.
const ASKED_EXCESS_PART: u64 = 16;

impl Node {
    /// What a primary is told of this node, which has copies of its partitions.
    #[must_use]
    pub fn shortage(&self, primary: NodeId) -> Option<Shortage> {
        let excess = self.excess(self.limit.here.expected())?;
        let usual = excess.bytes.min(excess.limit / ASKED_PART).max(excess.bytes / ASKED_EXCESS_PART);
        let bytes = ((usual as f64 * self.limit.shares.load().price(primary).min(1.0)) as u64).max(1);
        let degree = match self.used_memory().saturating_sub(excess.limit) {
            over if over > of_buffers(excess.limit, OVERFULL_TENTHS) => Degree::Overfull,
            over if over > of_buffers(excess.limit, FULL_TENTHS) => Degree::Full,
            _ if excess.is_pressing() || self.limit.is_awaited() => Degree::Pressing,
            _ => Degree::Slight,
        };
        Some(Shortage { bytes, degree })
    }

    /// Bytes of writes that each primary may have under way to this node; `None` without a limit.
    #[must_use]
    pub fn credit(&self) -> Option<u64> {
        let limit = Some(self.live.maxmemory()).filter(|&limit| limit > 0)?;
        let primaries = self.view_guard().map.nodes.len().saturating_sub(1).max(1);
        Some(self.limit.swell.spare(limit) / primaries as u64)
    }
}
