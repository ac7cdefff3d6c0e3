//! Clearing dead entries away while memory is short.
//!
//! For: the room of keys that were deleted or have expired. A segment by itself waits until an eighth of it is dead, for
//! which a full node would evict living keys, or refuse writes.
//! Not here: moving the entries of a segment (`segment`), or allocations (`gather`).

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::position::{HashPosition, HashRange};
use crate::node::Node;

/// Between two rounds.
const REST: Duration = Duration::from_secs(1);
/// Behind each step, in which others have the processor.
const PAUSE: Duration = Duration::from_millis(1);
/// Bytes of entries that are moved in one step: some hundred microseconds.
const STEP_BYTES: usize = 512 << 10;
/// A look at a segment takes as long as moving so many.
const LOOK_BYTES: usize = 128;
/// Memory is short where less than this part of the limit is free.
const SHORT_PART: u64 = 16;
/// This part of a segment may be dead then: each byte that is won moves so many.
const DEAD_PART: usize = 32;
/// Writes are about to be refused where no key may go, and less than this part of the limit is free.
const LAST_PART: u64 = 256;
/// This part of a segment may be dead then.
const DEAD_PART_AT_LAST: usize = 256;

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    loop {
        tokio::time::sleep(REST).await;
        let limit = node.live.maxmemory();
        let free = limit.saturating_sub(node.used_memory());
        if free < limit / SHORT_PART {
            let is_last = !node.may_evict() && free < limit / LAST_PART;
            round(&node, if is_last { DEAD_PART_AT_LAST } else { DEAD_PART }).await;
        }
    }
}

async fn round(node: &Node, part: usize) {
    let mut left = STEP_BYTES;
    for id in (0..node.store().len()).map(|id| id as PartitionId) {
        let mut at = HashPosition::START;
        while !step(node, id, &mut at, part, &mut left) {
            left = STEP_BYTES;
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Leaves no more than a `part` dead in the segments from `at` on, while bytes are `left`. True at the end of the partition,
/// or if somebody holds that: it has its turn in another round.
fn step(node: &Node, id: PartitionId, at: &mut HashPosition, part: usize, left: &mut usize) -> bool {
    let Some(mut held) = node.store().try_lock(id) else { return true };
    let table = &mut held.keyspace.table;
    while let Some((HashRange { until, .. }, _)) = table.segment(*at) {
        if *left == 0 {
            return false;
        }
        *left = left.saturating_sub(LOOK_BYTES + table.compact(*at, part));
        *at = until;
    }
    true
}
