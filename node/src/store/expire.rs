//! Removes expired keys in the background.
//!
//! For: freeing what nobody reads any more. Only primaries do; their copies are told by effects.
//! Not here: hiding expired keys from readers, which commands do themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::partition::{Partition, Role};
use super::{Garbage, Swept};
use crate::admin::stats::Counter;
use crate::dispatch::{events, track};
use crate::env::Tick;
use crate::executor::{Effort, worker_number};
use crate::node::Node;
use crate::replication::effect::Effects;

/// Distance of two rounds.
const ROUND: Duration = Duration::from_millis(100);
/// Rounds in which every partition is visited once: an expired key that nobody asks for stays a second at most,
/// if few expire at once, and an idle node hardly works.
const ROUNDS: usize = 10;
/// Keys removed under one lock: some ten microseconds.
const KEYS_AT_ONCE: usize = 64;
/// It works so many times as long as a connection before it lets others go: there is one of it, and many of those.
const TURNS: u32 = 2;

/// How far the rounds of a node have come: every partition has had its turn since this moment, unless it is 0.
#[derive(Default)]
pub struct Expiry(AtomicU64);

impl Expiry {
    /// For how long a partition has waited for its turn at most.
    #[must_use]
    pub fn lag(&self, now: Tick) -> Duration {
        match self.0.load(Relaxed) {
            0 => Duration::ZERO,
            since => now.since(Tick(since)),
        }
    }
}

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let (mut effects, mut effort) = (Effects::new(true), Effort::default());
    let mut began = [node.clock().now(); ROUNDS];
    for round in (0..ROUNDS).cycle() {
        node.expiry.0.store(began[round].0, Relaxed);
        tokio::time::sleep(ROUND).await;
        if !node.live.expires_actively() {
            continue;
        }
        began[round] = node.clock().now();
        let ids = (round..node.store().len()).step_by(ROUNDS).map(|id| id as PartitionId);
        // One that has come just now has its turn a second later.
        for id in ids.filter(|&id| node.store().is_served(id)) {
            loop {
                let swept = sweep(&node, id, &mut effects, &mut effort);
                effort.rest().await;
                if swept.is_done {
                    break;
                }
            }
        }
    }
}

fn sweep(node: &Node, id: PartitionId, effects: &mut Effects, effort: &mut Effort) -> Swept {
    // What a slow command holds is swept another time.
    let Some(mut guard) = node.store().try_lock(id) else { return Swept::NOTHING };
    if guard.keyspace.next_deadline().is_none_or(|deadline| deadline >= node.clock().wall_ms()) {
        guard.spare_the_count();
        return Swept::NOTHING;
    }
    let partition = &mut *guard;
    let Partition { role: Role::Primary(primary), history, keyspace, .. } = partition else {
        return Swept::NOTHING;
    };
    if !node.is_leased() || !primary.ask_to_remove() {
        return Swept::NOTHING;
    }
    let began = node.clock().now();
    effects.begin(primary.is_followed(), node.clients.tracker.is_wanted());
    effects.notices.want(node.live.notify_classes());
    let swept = keyspace.sweep(node.clock().wall_ms(), KEYS_AT_ONCE, effects);
    if effects.count() > 0 {
        primary.replicate(id, history, keyspace, effects);
    }
    events::announce(node, effects, &keyspace.databases);
    track::announce(node, effects, None);
    drop(guard);
    let garbage: Garbage = effects.take_garbage();
    node.discard(garbage);
    node.stats.of(worker_number()).add(Counter::Expired, effects.expired_count());
    effort.add(node.clock().now().since(began) / TURNS);
    swept
}
