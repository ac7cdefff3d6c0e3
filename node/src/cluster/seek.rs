//! Who reaches whom, right now?
//!
//! For: trying a link, and having another node try one: before the leader gives a node up (`inquiry`), and before an operator
//! stops one on which the rest may depend. A link that carries nothing does not show that it has fallen silent.
//! Not here: what follows from it (`coordinator`, `admin::stop`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::NodeId;
use korum_protocol::peer::message::{ControlReply, ControlRequest, Purpose, Whereabouts};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Run;
use super::ask::exchange;
use super::shared::{Shared, peer_address};
use crate::executor::lock;

/// The first version of the peer protocol that knows [`ControlRequest::Inquire`].
pub(super) const INQUIRE_SINCE: u8 = 26;
/// Bounds of the time in which a node says what it has found: well over a handshake, and less than clients wait.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(4);
/// Fifths of that time for a question on a connection that is there, and for a new one; the last is for the answer's way.
const ASK_FIFTHS: u32 = 1;
const DIAL_FIFTHS: u32 = 3;

/// A node that has tried in vain to reach another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Miss {
    /// Who has tried.
    pub source: NodeId,
    /// Who has not answered.
    pub target: NodeId,
}

/// Longest time for a node to say what it has found. Where leases are long, so are round trips.
pub(super) fn patience(shared: &Shared) -> Duration {
    shared.timing.lease.clamp(PATIENCE_MIN, PATIENCE_MAX)
}

/// Does some run of a node answer in time, on a connection that is kept if there is one?
pub(super) async fn answers(shared: &Shared, node: NodeId, limit: Duration) -> bool {
    let in_map = || Some(peer_address(&shared.view()?.map.nodes.get(&node)?.addresses));
    let address = shared.rpc.address_of(node).or_else(in_map).unwrap_or_default();
    exchange(shared, node, &address, ControlRequest::WhoLeads, limit).await.is_ok()
}

/// What this node finds of a run of another one.
pub(super) async fn find(shared: &Shared, (node, incarnation): Run) -> Whereabouts {
    let fifth = patience(shared) / 5;
    // Not a dial each time: one that finds no room in the pool is closed, which makes the other end look too.
    let is_reached = answers(shared, node, fifth * ASK_FIFTHS).await
        || matches!(shared.rpc.probe(node, Purpose::Control, fifth * DIAL_FIFTHS).await, Some(Ok(_)));
    if is_reached {
        Whereabouts::Reached
    } else if lock(&shared.leading).watch.takes_for_resting(node, incarnation) {
        Whereabouts::Rests
    } else {
        Whereabouts::Unknown
    }
}

/// What `source`, which may be this node, [finds](find) of a run; `None` if it does not say.
pub(super) async fn found_by(shared: &Shared, source: NodeId, run: Run) -> Option<Whereabouts> {
    if source == shared.me() {
        return Some(find(shared, run).await);
    }
    shared.rpc.revive(source);
    let question = ControlRequest::Inquire { node: run.0, incarnation: run.1 };
    match exchange(shared, source, &shared.rpc.address_of(source)?, question, patience(shared)).await {
        Ok(ControlReply::Whereabouts(whereabouts)) => Some(whereabouts),
        Ok(_) | Err(_) => None,
    }
}

/// See [`super::Cluster::misses_among`].
pub(super) async fn misses(shared: &Arc<Shared>, nodes: &[NodeId]) -> Option<Vec<Miss>> {
    let _turn = timeout(PATIENCE_MAX, shared.seeking.lock()).await.ok()?;
    let (view, voters) = (shared.view()?, shared.consensus.voters().voters);
    if view.map.version() < INQUIRE_SINCE {
        return Some(Vec::new());
    }
    let mut questions = JoinSet::new();
    for &source in nodes {
        // Any voter may come to lead.
        let matters =
            |target: &&NodeId| **target != source && (voters.contains(&source) || voters.contains(target));
        let run_of = |target: &NodeId| Some((*target, view.map.nodes.get(target)?.incarnation));
        let targets = nodes.iter().filter(matters).filter_map(run_of).collect();
        questions.spawn(first_miss(Arc::clone(shared), source, targets));
    }
    let misses: BTreeSet<Miss> = questions.join_all().await.into_iter().flatten().collect();
    Some(misses.into_iter().collect())
}

/// A `source` that does not answer is a miss of this node.
async fn first_miss(shared: Arc<Shared>, source: NodeId, targets: Vec<Run>) -> Option<Miss> {
    for run @ (target, _) in targets {
        match found_by(&shared, source, run).await {
            Some(Whereabouts::Reached) => {}
            Some(Whereabouts::Rests | Whereabouts::Unknown) => return Some(Miss { source, target }),
            None => return Some(Miss { source: shared.me(), target: source }),
        }
    }
    None
}
