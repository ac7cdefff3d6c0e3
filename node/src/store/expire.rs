//! Removes expired keys in the background.
//!
//! For: freeing what nobody reads any more. Only primaries do; their copies are told by effects.
//! Not here: hiding expired keys from readers, which commands do themselves.

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::partition::{Partition, Role};
use super::{Garbage, Swept};
use crate::admin::stats::Counter;
use crate::dispatch::{publish, track};
use crate::executor::worker_number;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::replication::primary::Admission;

/// Distance of two rounds.
const ROUND: Duration = Duration::from_millis(100);
/// Rounds in which every partition is visited once: an expired key that nobody asks for stays a second at most,
/// if few expire at once, and an idle node hardly works.
const ROUNDS: usize = 10;
/// Keys removed under one lock: some ten microseconds.
const KEYS_AT_ONCE: usize = 64;
/// Keys removed before other tasks of the thread get their turn.
const KEYS_BEFORE_PAUSE: usize = 2048;
/// Entries that are looked at in about the time in which one is removed.
const LOOKS_PER_KEY: usize = 32;

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let mut effects = Effects::new(true);
    for round in (0..ROUNDS).cycle() {
        tokio::time::sleep(ROUND).await;
        if !node.live.expires_actively() {
            continue;
        }
        let mut left = KEYS_BEFORE_PAUSE;
        for id in (round..node.store().len()).step_by(ROUNDS) {
            let id = id as PartitionId;
            loop {
                let swept = sweep(&node, id, &mut effects);
                left = left.saturating_sub(swept.removed + swept.looked / LOOKS_PER_KEY);
                if left == 0 {
                    left = KEYS_BEFORE_PAUSE;
                    tokio::task::yield_now().await;
                }
                if swept.is_done {
                    break;
                }
            }
        }
    }
}

fn sweep(node: &Node, id: PartitionId, effects: &mut Effects) -> Swept {
    let now_ms = node.clock().wall_ms();
    // What a slow command holds is swept another time.
    let Some(mut guard) = node.store().try_lock(id) else { return Swept::NOTHING };
    let partition = &mut *guard;
    partition.keyspace.tick((now_ms / 1000) as u32);
    let Partition { role: Role::Primary(primary), history, keyspace, .. } = partition else {
        return Swept::NOTHING;
    };
    let is_due = keyspace.next_deadline().is_some_and(|deadline| deadline < now_ms);
    if !is_due || !node.is_leased() || primary.admits(true) != Admission::Ready {
        return Swept::NOTHING;
    }
    effects.begin(primary.is_followed(), node.clients.tracker.is_wanted());
    effects.notices.want(node.live.notify_classes());
    let swept = keyspace.sweep(now_ms, KEYS_AT_ONCE, effects);
    if effects.count() > 0 {
        primary.replicate(id, history, keyspace, effects);
    }
    publish::announce(node, effects, &keyspace.databases);
    track::announce(node, effects, None);
    drop(guard);
    let garbage: Garbage = effects.take_garbage();
    node.discard(garbage);
    node.stats.of(worker_number()).add(Counter::Expired, swept.removed as u64);
    swept
}
