//! Who reaches whom, right now?
//!
//! For: having a node dial others on request: before a quorum is re-formed without them (`reform`), and before an operator
//! stops a node on which the rest may depend. A link that carries nothing does not show that it has fallen silent.
//! Not here: what follows from it (`reform::judge`, `admin::stop`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::NodeId;
use korum_protocol::peer::message::{ControlReply, ControlRequest, Purpose};
use tokio::task::JoinSet;

use super::ask::exchange;
use super::shared::Shared;
use crate::net::peer::{DialError, PeerError};

/// Bounds of the time in which a node answers whom it has found.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(4);
/// So many tenths of it are for its dials.
const DIAL_TENTHS: u32 = 7;

/// A node that has tried in vain to reach another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Miss {
    /// Who has tried.
    pub source: NodeId,
    /// Who has not answered.
    pub target: NodeId,
}

/// Longest time for a node to answer whom it has found. Where leases are long, so are round trips.
pub(super) fn patience(shared: &Shared) -> Duration {
    shared.timing.lease.clamp(PATIENCE_MIN, PATIENCE_MAX)
}

/// Longest time for its own dials meanwhile.
pub(super) fn dial_time(shared: &Shared) -> Duration {
    patience(shared) * DIAL_TENTHS / 10
}

/// One of these nodes that is there, if any is.
pub(super) async fn seek(shared: &Arc<Shared>, nodes: BTreeSet<NodeId>) -> Option<NodeId> {
    let (mut dials, limit) = (JoinSet::new(), dial_time(shared));
    for node in nodes.into_iter().filter(|node| *node != shared.me()) {
        let shared = Arc::clone(shared);
        dials.spawn(async move {
            let is_there = match shared.rpc.probe(node, Purpose::Control, limit).await {
                Some(Err(error)) => !is_gone(&error),
                Some(Ok(_)) => true,
                None => false,
            };
            is_there.then_some(node)
        });
    }
    dials.join_all().await.into_iter().flatten().min()
}

/// Has all `nodes` dial the `voters` among them, any of which may come to lead, and those dial all; the first miss of each.
/// One that does not answer the question is a miss of this node.
pub(super) async fn misses(shared: &Arc<Shared>, nodes: &[NodeId], voters: &BTreeSet<NodeId>) -> Vec<Miss> {
    let _turn = shared.seeking.lock().await;
    let mut questions = JoinSet::new();
    for &source in nodes {
        let matters =
            |target: &NodeId| *target != source && (voters.contains(&source) || voters.contains(target));
        let targets = nodes.iter().copied().filter(matters).collect();
        questions.spawn(first_miss(Arc::clone(shared), source, targets));
    }
    let misses: BTreeSet<Miss> = questions.join_all().await.into_iter().flatten().collect();
    misses.into_iter().collect()
}

async fn first_miss(shared: Arc<Shared>, source: NodeId, targets: Vec<NodeId>) -> Option<Miss> {
    for target in targets {
        match reaches(&shared, source, target).await {
            Some(true) => {}
            Some(false) => return Some(Miss { source, target }),
            None => return Some(Miss { source: shared.me(), target: source }),
        }
    }
    None
}

/// `None` if `source` does not say.
async fn reaches(shared: &Arc<Shared>, source: NodeId, target: NodeId) -> Option<bool> {
    let nodes = BTreeSet::from([target]);
    if source == shared.me() {
        return Some(seek(shared, nodes).await.is_some());
    }
    shared.rpc.revive(source);
    let address = shared.rpc.address_of(source)?;
    match exchange(shared, source, &address, ControlRequest::Seek { nodes }, patience(shared)).await {
        Ok(ControlReply::Sought { found }) => Some(found.is_some()),
        Ok(_) | Err(_) => None,
    }
}

/// Is this what is found where a node is lost? Anything else was said by a living one.
pub(super) fn is_gone(error: &DialError) -> bool {
    match error {
        DialError::Refused
        | DialError::Timeout
        | DialError::Unreachable(_)
        | DialError::WrongPeer { .. }
        | DialError::Protocol(PeerError::Truncated | PeerError::Io(_)) => true,
        // Somebody spoke, if nothing that this node understands; and a living node's certificate may have ended, or this
        // one's own.
        DialError::Protocol(_) | DialError::Tls(_) => false,
        DialError::WrongCluster | DialError::Unauthorized | DialError::Rejected(_) => false,
    }
}
