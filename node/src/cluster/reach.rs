//! Who can dial, and cannot be dialed?
//!
//! For: a peer port that is closed, as by a wrong rule of a firewall. Raft and heartbeats each go on connections of who
//! asks, so such a node could lead and find all others silent, or keep its lease with a map that stands still.
//! Not here: nodes that say nothing (`liveness`), processes that are gone (`probe`).
//! Rule: who asks, and has not answered for a while, is asked back. If that is in vain it is shunned until it answers: Raft
//! does not hear it, and it gets no lease. So it is like a node that is cut off.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::NodeId;
use tokio::time::{sleep, timeout};

use super::lease::Grants;
use super::seek::answers;
use super::shared::Shared;
use crate::env::Tick;
use crate::executor::lock;

/// Lately is within this part of a lease: several heartbeats, and well before anybody is marked down for silence.
const LATELY_PART: u32 = 2;

/// What this node knows of the nodes of its map that have asked it something.
pub(super) type Askers = BTreeMap<NodeId, Asker>;

#[derive(Default)]
pub(super) struct Asker {
    asked: Tick,
    is_asked_back: bool,
    /// When it was last asked back in vain.
    missed: Option<Tick>,
}

/// A request of this node has come.
pub(super) fn note(shared: &Arc<Shared>, node: NodeId) {
    if !shared.view().is_some_and(|view| view.map.nodes.contains_key(&node)) {
        return;
    }
    let now = shared.clock.now();
    let has_answered = shared.rpc.answered(node).is_some_and(|at| now.since(at) <= lately(shared));
    let mut askers = lock(&shared.askers);
    let asker = askers.entry(node).or_default();
    asker.asked = now;
    if !has_answered && !std::mem::replace(&mut asker.is_asked_back, true) {
        // It ends by itself within a lease.
        tokio::spawn(ask_back(Arc::clone(shared), node));
    }
}

/// This node waits for an answer, and says nothing else meanwhile.
pub(super) fn note_waiting(shared: &Shared, node: NodeId) {
    lock(&shared.askers).entry(node).and_modify(|asker| asker.asked = shared.clock.now());
}

/// Was it asked back in vain, and has answered nothing since?
pub(super) fn is_shunned(shared: &Shared, node: NodeId) -> bool {
    let missed = lock(&shared.askers).get(&node).and_then(|asker| asker.missed);
    missed > shared.rpc.answered(node)
}

/// Has no quorum reached this node for so long a `time`, all of which it has led?
pub(super) fn is_deaf(shared: &Shared, grants: &Grants, time: Duration) -> bool {
    grants.leading().is_some_and(|(_, since)| shared.clock.now().since(since) > time)
        && !shared.consensus.is_quorum(|node| has_asked(shared, node, time))
}

/// Has a request of this node come `within` so long a time, heard or not?
pub(super) fn has_asked(shared: &Shared, node: NodeId, within: Duration) -> bool {
    lock(&shared.askers).get(&node).is_some_and(|asker| shared.clock.now().since(asker.asked) <= within)
}

/// Within so long a node that is there is heard.
pub(super) fn lately(shared: &Shared) -> Duration {
    (shared.timing.lease / LATELY_PART).max(shared.timing.heartbeat * 3 / 2)
}

async fn ask_back(shared: Arc<Shared>, node: NodeId) {
    let (began, patience) = (shared.clock.now(), shared.timing.lease);
    shared.rpc.revive(node);
    let asking = async {
        while !answers(&shared, node, lately(&shared)).await {
            sleep(shared.timing.heartbeat).await;
        }
    };
    // One that has ceased to ask meanwhile is only silent.
    let is_missed = timeout(patience, asking).await.is_err()
        && shared.rpc.answered(node) < Some(began)
        && has_asked(&shared, node, lately(&shared));
    if is_missed && !is_shunned(&shared, node) {
        tracing::warn!(
            ?node,
            address = shared.rpc.address_of(node),
            "a node reaches this one and is not reached itself, so it counts as cut off: open its peer port"
        );
    }
    if let Some(asker) = lock(&shared.askers).get_mut(&node) {
        asker.is_asked_back = false;
        asker.missed = asker.missed.max(is_missed.then_some(began));
    }
}
