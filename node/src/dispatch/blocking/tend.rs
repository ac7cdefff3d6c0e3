//! What is known of served commands does not grow without end.
//!
//! For: forgetting what no node can ask for any more, and a bound on all of it together.
//! Not here: the services themselves (`store::served`).
//!
//! A booth has one command at a time (`booths`), so nobody asks for any but its last. For that one:
//!
//! | of a node that | can ask for a service |
//! |---|---|
//! | is up, in the same run, since before the service grew old | no: it asks as soon as its connection breaks, which it notices within half a minute |
//! | is down in the map, or was | yes: its process may only stand still, with its clients |
//! | is not in the map | no: it ends when it learns that |

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::PartitionId;

use crate::env::Tick;
use crate::node::Node;
use crate::store::served::Served;

/// Distance of two looks at how many services there are.
const LOOK: Duration = Duration::from_secs(1);
/// After this time a service is old: far more than a connection that is dead can go unnoticed.
const OLD: Duration = Duration::from_mins(5);
/// Services of all partitions of a node: some 50 MiB. So many are there only when as many clients have waited at
/// once; then the oldest are forgotten first.
const SERVICES_MAX: usize = 1 << 18;

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let mut runs = Runs::default();
    let (mut aged, mut left) = (node.clock().now(), 0);
    loop {
        tokio::time::sleep(LOOK).await;
        let now = node.clock().now();
        let view = node.view();
        let members = view.map.nodes.iter();
        runs.see(members.map(|(id, record)| (*id, record.is_up().then_some(record.incarnation))), now);
        let is_time = now.since(aged) >= OLD;
        if is_time {
            aged = now;
        }
        let mut count = 0;
        visit(&node, |served| {
            if is_time {
                served.forget_old(|id| runs.cannot_ask(NodeId(id), now));
            }
            count += served.len();
        })
        .await;
        // Only when they have doubled, so that a look at each costs little beside serving it.
        left = if count > SERVICES_MAX.min(2 * left) { forget_over(&node).await } else { left.min(count) };
        if left > SERVICES_MAX {
            tracing::warn!(count = left, "too many served commands are remembered; the oldest are forgotten");
            node.store().change_each(|_, partition| partition.keyspace.served.forget_half());
        }
    }
}

/// Forgets all but the last command of each booth; how many services are left, without those that came meanwhile.
async fn forget_over(node: &Node) -> usize {
    let (mut last, mut left) = (HashMap::new(), 0);
    visit(node, |served| {
        for token in served.tokens() {
            let number = last.entry(token.series()).or_insert(token.number);
            *number = token.number.max(*number);
        }
    })
    .await;
    visit(node, |served| {
        served.forget_over(|token| last.get(&token.series()).is_some_and(|&last| token.number < last));
        left += served.tokens().filter(|token| last.get(&token.series()) == Some(&token.number)).count();
    })
    .await;
    left
}

/// Visits the partitions that know of services. What a slow command holds is looked at another time.
async fn visit(node: &Node, mut look: impl FnMut(&mut Served)) {
    for id in 0..node.store().len() {
        match node.store().try_lock(id as PartitionId) {
            None => continue,
            Some(mut partition) if partition.keyspace.served.is_empty() => {
                partition.spare_the_count();
                continue;
            }
            Some(mut partition) => look(&mut partition.keyspace.served),
        }
        tokio::task::yield_now().await;
    }
}

/// Since when each node is up in its present run; `None`: it is down.
#[derive(Default)]
struct Runs(HashMap<NodeId, Option<(Incarnation, Tick)>>);

impl Runs {
    fn see(&mut self, members: impl Iterator<Item = (NodeId, Option<Incarnation>)>, now: Tick) {
        let before = std::mem::take(&mut self.0);
        let since = |id: NodeId, run: Incarnation| match before.get(&id) {
            Some(Some((then, since))) if *then == run => *since,
            _ => now,
        };
        self.0 = members.map(|(id, run)| (id, run.map(|run| (run, since(id, run))))).collect();
    }

    /// About what was served before [`OLD`].
    fn cannot_ask(&self, node: NodeId, now: Tick) -> bool {
        match self.0.get(&node) {
            None => true,
            Some(None) => false,
            Some(Some((_, since))) => now.since(*since) >= OLD,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_was_up_for_long_or_is_gone_cannot_ask() {
        let (one, two, start) = (NodeId(1), NodeId(2), Tick(1_000_000_000_000));
        let mut runs = Runs::default();
        runs.see([(one, Some(Incarnation(5))), (two, Some(Incarnation(5)))].into_iter(), start);
        assert!(!runs.cannot_ask(one, start) && runs.cannot_ask(NodeId(3), start));
        let later = start + OLD;
        runs.see([(one, Some(Incarnation(5))), (two, Some(Incarnation(6)))].into_iter(), later);
        assert!(runs.cannot_ask(one, later) && !runs.cannot_ask(two, later));
        runs.see([(one, None)].into_iter(), later);
        assert!(!runs.cannot_ask(one, later) && runs.cannot_ask(two, later));
    }
}
