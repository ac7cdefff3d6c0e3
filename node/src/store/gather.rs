//! Moving together what is left after other values have gone.
//!
//! For: memory that the allocator can give back. It gives back whole pages, of 64 KiB and more; where most of a page has
//! been removed or evicted, the rest still holds it. What stands there is copied, and the allocator finds a place for it,
//! if it can in a page that it has. Among long allocations it gives back all of a gap but its ends, so gaps are made fewer.
//! Not here: how much is wasted (`limit`), what is moved and how (`mover`).

mod mover;

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::{PartitionId, Row};

pub use self::mover::{Mover, Scattered};
use super::allocator::{self, GAP_BYTES_MIN, SLAB_BYTES};
use super::limit::again::Again;
use super::partition::Partition;
use super::partitions::Held;
use super::value::{StringValue, Value};
use crate::admin::status::is_moving;
use crate::executor::let_others_go_first;
use crate::node::Node;

/// Items and allocations looked at in one step: up to a millisecond.
const LOOKS: usize = 6144;
/// Far from a limit a step is made in so many pieces: a worker that wakes meanwhile may have to wait for this processor.
/// New maps and clients wait for one slice of the scheduler at most.
const PIECES: usize = 6;
/// Pause behind each step, in which others have the processor, unless memory is short and much is wasted, or a write waits or
/// soon will.
const PAUSE: Duration = Duration::from_millis(1);
/// That much is much, in 1/1024 of the data.
const WASTE_MUCH: u64 = 96;
/// So much may be wasted until moves have ended: more than a node of three frees for a fourth.
const WASTE_WHILE_MOVING: u64 = 512;
/// If it has changed by less since the last round, that was in vain.
const WASTE_STEP: u64 = 16;
/// So was one that has left less than this part of the pages.
const LEFT_PART: usize = 128;
/// Gaps that a walk could not close count less by this part in each round: what was in its way may be gone.
const LASTING_FADES: u64 = 8;
/// While waste stays the same, rounds get rarer by what one takes; by this part of it while writes are slowed down for them,
/// or soon will be.
const HURRY: u32 = 8;

/// Gathers whenever that gives memory back. Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let (mut again, mut took) = (Again::new(node.clock().now()), PAUSE);
    // Buffers come and go: after a round in vain only more waste than that had is news, unless memory is short.
    let (mut in_vain, mut lasting_gaps) = (0, 0);
    loop {
        node.limit.overhead.wasteful().await;
        let (waste, began) = (node.limit.overhead.waste(), node.clock().now());
        // Partitions that leave make new gaps, and their streams need the processor.
        let is_early = !node.is_half_full() && waste <= WASTE_WHILE_MOVING && has_moves(&node);
        let seen = if node.is_half_full() { waste } else { waste.max(in_vain) };
        let hurries = node.limit.ration.is_on() || node.is_nearly_swollen() && in_vain == 0;
        let rest = if hurries { took / HURRY } else { took };
        if !is_early && again.is_due(began, seen, WASTE_STEP, rest) {
            in_vain = if round(&node, &mut lasting_gaps).await { 0 } else { seen };
            took = PAUSE.max(node.clock().now().since(began));
        }
    }
}

/// Is a partition on its way from this node, or to it?
fn has_moves(node: &Node) -> bool {
    let view = node.view_guard();
    let is_mine = |row: &Row| row.holders.contains(&node.id()) || row.replica_set.contains(&node.id());
    view.exceptions().any(|(_, row)| is_mine(row) && is_moving(&view, row))
}

/// Goes through everything to leave slabs and to count; false if that was in vain. Pages of mimalloc take a second walk, for
/// which they need clearly more gaps than those that were `lasting` behind one in vain, bytes.
async fn round(node: &Node, lasting: &mut u64) -> bool {
    node.limit.note_gathering();
    let (mut mover, waste) = (Mover::out_of(allocator::begin_leaving()), node.limit.overhead.waste());
    walk(node, &mut mover).await;
    let leaving = &mover.leaving;
    let (slabs_left, pages) = (allocator::count_emptied(leaving), mover.pages().count());
    node.limit.overhead.note_gaps(leaving.gaps + mover.gaps(), node.store().counted_bytes(), waste);
    let worth = (leaving.used + pages).div_ceil(LEFT_PART);
    let (gaps, mut pages_left) = (mover.thin_gaps(), 0);
    *lasting = gaps.min(*lasting - *lasting / LASTING_FADES);
    if gaps - *lasting >= (worth * SLAB_BYTES) as u64 {
        allocator::give_back();
        mover.begin_moving();
        walk(node, &mut mover).await;
        pages_left = pages.saturating_sub(mover.pages().count());
        *lasting = if pages_left < worth { mover.thin_gaps() } else { 0 };
    }
    // What was left belongs to the threads that had asked for it.
    node.executor().on_each(allocator::tidy);
    allocator::give_gaps_back();
    let left = (slabs_left + pages_left) * SLAB_BYTES;
    node.note_gathered(left);
    left + mover.closed * GAP_BYTES_MIN >= worth * SLAB_BYTES + allocator::long_bytes() as usize / LEFT_PART
}

async fn walk(node: &Node, mover: &mut Mover) {
    let mut pieces = 0;
    for id in 0..node.store().len() {
        while !mover.visit(lock(node, id as PartitionId).await.as_deref_mut()) {
            let is_calm = !node.is_half_full();
            mover.refresh(if is_calm { LOOKS / PIECES } else { LOOKS });
            pieces += 1;
            if node.limit.is_awaited()
                || node.is_nearly_swollen()
                || node.limit.ration.is_on()
                || !is_calm && node.limit.overhead.waste() > WASTE_MUCH
            {
                tokio::task::yield_now().await;
            } else if is_calm && pieces % PIECES != 0 {
                let_others_go_first();
                tokio::task::yield_now().await;
            } else {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Far from a limit it is tried twice: a worker that was let go first may have it. What a slow command holds has its turn in
/// another round.
async fn lock(node: &Node, id: PartitionId) -> Option<Held<'_>> {
    if let Some(held) = node.store().try_lock(id) {
        return Some(held);
    }
    if !node.is_half_full() {
        tokio::time::sleep(PAUSE).await;
    }
    node.store().try_lock(id)
}

impl Scattered for Partition {
    fn gather(&mut self, mover: &mut Mover) {
        self.keyspace.table.gather(mover);
        self.keyspace.ghost.gather(mover);
        self.keyspace.served.gather(mover);
        self.history.gather(mover);
    }
}

impl Scattered for Value {
    fn gather(&mut self, mover: &mut Mover) {
        match self {
            Self::String(StringValue::Integer(_)) => {}
            Self::String(StringValue::Bytes(bytes)) => mover.bytes(bytes),
            Self::String(StringValue::Raw(bytes)) => mover.row(bytes),
            Self::Hash(hash) => mover.boxed(hash).gather(mover),
            Self::List(list) => mover.boxed(list).gather(mover),
            Self::Stream(stream) => mover.boxed(stream).gather(mover),
            Self::Set(set) => mover.boxed(set).gather(mover),
            Self::SortedSet(set) => mover.boxed(set).gather(mover),
        }
    }
}

#[cfg(test)]
mod tests;
