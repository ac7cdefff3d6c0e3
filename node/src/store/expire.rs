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
use crate::executor::{Effort, worker_number};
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
/// It works so many times as long as a connection before it lets others go: there is one of it, and many of those.
const TURNS: u32 = 2;

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let (mut effects, mut effort) = (Effects::new(true), Effort::default());
    for round in (0..ROUNDS).cycle() {
        tokio::time::sleep(ROUND).await;
        if !node.live.expires_actively() {
            continue;
        }
        for id in (round..node.store().len()).step_by(ROUNDS) {
            loop {
                let swept = sweep(&node, id as PartitionId, &mut effects, &mut effort);
                effort.rest().await;
                if swept.is_done {
                    break;
                }
            }
        }
    }
}

fn sweep(node: &Node, id: PartitionId, effects: &mut Effects, effort: &mut Effort) -> Swept {
    let now_ms = node.clock().wall_ms();
    // What a slow command holds is swept another time.
    let Some(mut guard) = node.store().try_lock(id) else { return Swept::NOTHING };
    let partition = &mut *guard;
    let Partition { role: Role::Primary(primary), history, keyspace, .. } = partition else {
        return Swept::NOTHING;
    };
    let is_due = keyspace.next_deadline().is_some_and(|deadline| deadline < now_ms);
    if !is_due || !node.is_leased() || primary.admits(true) != Admission::Ready {
        return Swept::NOTHING;
    }
    let began = node.clock().now();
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
    node.stats.of(worker_number()).add(Counter::Expired, effects.expired_count());
    effort.add(node.clock().now().since(began) / TURNS);
    swept
}
