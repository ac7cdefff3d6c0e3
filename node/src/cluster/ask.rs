//! Requests to the leader, wherever it is.
//!
//! For: finding the leader, and proposing from any node.
//! Not here: answering (`control`), when to propose what.
//! Rule: an outcome that is unknown is said to be unknown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::apply::REST_SINCE;
use korum_protocol::map::{MapChange, Refusal, View};
use korum_protocol::peer::message::{ControlReply, ControlRequest, LeaderHint, Purpose};
use korum_protocol::peer::wire::{decode, encode};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Standing;
use super::control;
use super::coordinator::has_only_copies;
use super::heartbeat::stand;
use super::join::peer_port;
use super::liveness::Why;
use super::shared::{Hint, Shared};
use crate::executor::lock;
use crate::net::peer::{DialError, RpcError, dial};
use korum_raft::ProposeError;

/// The first version of the peer protocol that knows [`ControlRequest::HandedOver`].
const HANDED_OVER_SINCE: u8 = 24;
/// Pause between attempts while nobody leads: a small part of an election.
const PAUSE: Duration = Duration::from_millis(20);
/// Longest time for one attempt at a proposal; Raft's own limit is below it.
const ATTEMPT: Duration = Duration::from_secs(3);
/// Rounds, without a leader, in which members answered that they belong to another cluster, after which this node
/// believes it: several times what re-forming a quorum takes from the first survivor to the last.
const REFUSED_MAX: u32 = 10;
/// Longest time for a leader to answer that a node stops. It may hang, and another one be elected meanwhile.
const LEAVE: Duration = Duration::from_millis(500);
/// Longest time for the answer of a leader that was replaced: well within the silence that the new one allows.
const LAST_ANSWER: Duration = Duration::from_millis(250);
/// Longest time to tell one node something.
const TELL: Duration = Duration::from_millis(250);
/// Longest time to ask one node who leads.
const WHO_LEADS: Duration = Duration::from_millis(250);

/// Why the leader did not answer.
#[derive(Debug)]
pub(super) enum NoAnswer {
    /// Nothing was done.
    NotDone,
    /// The request may have been carried out.
    Unknown(String),
}

/// One attempt to ask whoever leads.
pub(super) async fn ask_leader(
    shared: &Shared,
    request: ControlRequest,
    limit: Duration,
) -> Result<ControlReply, NoAnswer> {
    let hinted = lock(&shared.hint).clone();
    let known = *shared.consensus.leader().borrow();
    let target = match (hinted, known) {
        // A node that was just asked knows better than this one, until this one hears of another leader.
        (Some(Hint { leader, address, instead_of }), known)
            if known.is_none() || known == Some(leader) || known == instead_of =>
        {
            Some((leader, address))
        }
        (_, Some(leader)) => {
            *lock(&shared.hint) = None;
            Some((leader, shared.rpc.address_of(leader).unwrap_or_default()))
        }
        (_, None) => None,
    };
    let Some((leader, address)) = target else { return Err(NoAnswer::NotDone) };
    let reply = if leader == shared.me() {
        control::answer(shared, leader, request).await
    } else {
        let answer = tokio::select! {
            biased;
            answer = exchange(shared, leader, &address, request, limit) => answer,
            Some(()) = replaced(shared, [Some(leader), known]) => {
                return Err(NoAnswer::Unknown("the leader was replaced, and did not answer".into()));
            }
        };
        match answer {
            Ok(reply) => reply,
            Err(error) => {
                *lock(&shared.hint) = None;
                return Err(if error.is_unknown() {
                    NoAnswer::Unknown(error.to_string())
                } else {
                    NoAnswer::NotDone
                });
            }
        }
    };
    let hint = match &reply {
        ControlReply::NotLeader(hint)
        | ControlReply::Heartbeat(korum_protocol::peer::message::HeartbeatReply::NotLeader(hint)) => hint,
        _ => return Ok(reply),
    };
    follow(shared, leader, hint);
    Ok(reply)
}

/// Returns a while after somebody else than these is known to lead; `None` if Raft has ended.
async fn replaced(shared: &Shared, former: [Option<NodeId>; 2]) -> Option<()> {
    let mut leader = shared.consensus.leader();
    leader.wait_for(|leader| leader.is_some() && !former.contains(leader)).await.ok()?;
    sleep(LAST_ANSWER).await;
    Some(())
}

fn follow(shared: &Shared, asked: NodeId, hint: &LeaderHint) {
    let next = match (hint.leader, &hint.address) {
        (Some(leader), Some(address)) if leader != asked => {
            Some(Hint { leader, address: address.clone(), instead_of: None })
        }
        _ => None,
    };
    *lock(&shared.hint) = next;
}

/// One question to one node.
pub(super) async fn exchange(
    shared: &Shared,
    target: NodeId,
    address: &str,
    request: ControlRequest,
    limit: Duration,
) -> Result<ControlReply, RpcError> {
    let reply = shared.rpc.call(target, address, Purpose::Control, encode(&request), limit).await?;
    decode(&reply).map_err(|error| RpcError::Broken(crate::net::peer::PeerError::Protocol(error.to_string())))
}

/// Asks the nodes of the map, and the seeds, who leads, until one is found that says so of itself. Whom others name may
/// have been replaced, and would keep this node away from the one that leads.
pub(super) async fn find_leader(shared: &Shared) {
    let instead_of = *shared.consensus.leader().borrow();
    let mut is_refused = false;
    let nodes: Vec<NodeId> =
        shared.view().map(|view| view.map.nodes.keys().copied().collect()).unwrap_or_default();
    let others = nodes.into_iter().filter(|node| *node != shared.me());
    for (node, address) in others.filter_map(|node| Some((node, shared.rpc.address_of(node)?))) {
        match who_leads(shared, node, address).await {
            Asked::Named(leader, address) => {
                let says_so = async || match who_leads(shared, leader, address.clone()).await {
                    Asked::Named(named, _) => named == leader,
                    Asked::Nothing | Asked::OtherCluster => false,
                };
                if leader == node || says_so().await {
                    shared.refused.store(0, Ordering::Relaxed);
                    return *lock(&shared.hint) = Some(Hint { leader, address, instead_of });
                }
            }
            Asked::OtherCluster => is_refused = true,
            Asked::Nothing => {}
        }
        if *shared.consensus.leader().borrow() != instead_of {
            return;
        }
    }
    // A member of this cluster, under its own id, says that it is of another one. A node that follows a re-forming of
    // which its map does not know yet is told so too, by those who have not heard of it.
    let is_settled =
        shared.view().is_some_and(|view| shared.local.cluster_id() == Some(view.map.formation()));
    if !is_settled {
        shared.refused.store(0, Ordering::Relaxed);
    } else if is_refused && shared.refused.fetch_add(1, Ordering::Relaxed) + 1 >= REFUSED_MAX {
        shared.lease.revoke(shared.clock.now());
        stand(shared, Standing::LeftBehind);
    }
    // Seeds are asked by address: whoever answers tells its id, and both sides learn the other's new address.
    for seed in &shared.seeds {
        let Ok(address) = peer_port(&shared.local, seed).await else { continue };
        match dial(&shared.local, &address, None, Purpose::Control, WHO_LEADS).await {
            Ok(connection) => {
                let node = connection.peer.node;
                // Another name for the same place would end the dials that are under way there.
                if !matches!(shared.rpc.probe(node, Purpose::Control, WHO_LEADS).await, Some(Ok(_))) {
                    shared.rpc.learn(node, &address);
                }
            }
            Err(DialError::WrongCluster) if !shared.has_told_of_another.swap(true, Ordering::Relaxed) => {
                tracing::warn!(
                    join = %seed,
                    dir = %shared.dir.display(),
                    "--join leads to another cluster than that of this node's data directory; to join it, stop this node \
                     and empty the directory"
                );
            }
            Err(_) => {}
        }
    }
}

/// What says that this run stops.
pub(super) fn farewell(shared: &Shared, why: Why) -> ControlRequest {
    let (node, incarnation) = (shared.me(), shared.local.incarnation());
    if why == Why::Rests && shared.view().is_some_and(|view| view.map.version() >= REST_SINCE) {
        ControlRequest::Rest { node, incarnation }
    } else {
        ControlRequest::Leave { node, incarnation }
    }
}

/// Has the leader agree that this node stops; false if that took too long.
pub(super) async fn leave(shared: &Shared, request: &ControlRequest, limit: Duration) -> bool {
    let (mut end, mut led) = (shared.clock.now() + limit, shared.leads());
    while shared.clock.now() < end {
        match ask_leader(shared, request.clone(), limit.min(LEAVE)).await {
            Ok(ControlReply::Proposed { .. }) => {
                // A leader may be the only one to know that it was agreed; those who answer this know too, and need no
                // election to find out.
                if shared.leads() {
                    let _ = shared.consensus.confirm_leadership().await;
                }
                return true;
            }
            Ok(ControlReply::Refused(_)) => return true,
            // It may have spent all the time waiting for its heirs.
            _ if led && !shared.leads() => (end, led) = (shared.clock.now() + limit, false),
            _ => sleep(PAUSE).await,
        }
    }
    false
}

/// See [`super::Cluster::say_handed_over`].
pub(super) async fn say_handed_over(shared: &Arc<Shared>) {
    let (me, incarnation) = (shared.me(), shared.local.incarnation());
    // A run that was marked down has nothing left to settle, whatever it has lost.
    let may_say = |view: &Arc<View>| view.map.is_up_as(me, incarnation) && !has_only_copies(view, me);
    let Some(view) = shared.view().filter(may_say) else { return };
    lock(&shared.handed_over).note((me, incarnation));
    if view.map.version() >= HANDED_OVER_SINCE {
        let up = view.map.nodes.keys().copied().filter(|&node| view.map.is_up(node));
        tell(shared, &ControlRequest::HandedOver { incarnation }, up).await;
    }
}

/// Says something to every other node of the map but one, whether or not it is shown up: who has just come back may lead
/// next.
pub(super) async fn tell_all(shared: &Arc<Shared>, request: &ControlRequest, but: Option<NodeId>) {
    let nodes = shared.view().map(|view| view.map.nodes.clone()).unwrap_or_default();
    tell(shared, request, nodes.into_keys().filter(|node| Some(*node) != but)).await;
}

async fn tell(shared: &Arc<Shared>, request: &ControlRequest, nodes: impl Iterator<Item = NodeId>) {
    let mut told = JoinSet::new();
    for node in nodes.filter(|node| *node != shared.me()) {
        let Some(address) = shared.rpc.address_of(node) else { continue };
        shared.rpc.revive(node);
        let (shared, request) = (Arc::clone(shared), request.clone());
        told.spawn(async move { drop(exchange(&shared, node, &address, request, TELL).await) });
    }
    while told.join_next().await.is_some() {}
}

/// What a node says when it is asked who leads.
enum Asked {
    /// This one, which is reached there.
    Named(NodeId, String),
    /// Nothing that helps.
    Nothing,
    /// It belongs to another cluster.
    OtherCluster,
}

/// Whom a node names as the leader. It names itself only while a quorum confirms it.
async fn who_leads(shared: &Shared, node: NodeId, address: String) -> Asked {
    let hint = match exchange(shared, node, &address, ControlRequest::WhoLeads, WHO_LEADS).await {
        Ok(ControlReply::NotLeader(hint)) => hint,
        Err(RpcError::Dial { source, .. }) if matches!(*source, DialError::WrongCluster) => {
            return Asked::OtherCluster;
        }
        _ => return Asked::Nothing,
    };
    let Some(leader) = hint.leader.filter(|leader| *leader != shared.me()) else { return Asked::Nothing };
    // A leader does not tell its own address: it is the one that was asked.
    match hint.address.or((leader == node).then_some(address)) {
        Some(address) => Asked::Named(leader, address),
        None => Asked::Nothing,
    }
}

/// Proposes a change to whoever leads.
pub(super) async fn propose(
    shared: &Shared,
    change: MapChange,
    deadline: Duration,
) -> Result<Epoch, ProposeError> {
    let end = shared.clock.now() + deadline;
    // An earlier attempt whose outcome is unknown. Changes are conditional, so that trying again is safe.
    let mut unknown: Option<String> = None;
    loop {
        let left = Duration::from_nanos(end.0.saturating_sub(shared.clock.now().0));
        if left.is_zero() {
            return Err(match unknown {
                Some(reason) => ProposeError::Unknown(reason),
                None => ProposeError::NotLeader { leader: *shared.consensus.leader().borrow() },
            });
        }
        let request = ControlRequest::Propose(change.clone());
        match ask_leader(shared, request, left.min(ATTEMPT)).await {
            Ok(ControlReply::Proposed { epoch }) => return Ok(epoch),
            Ok(ControlReply::Refused(refusal)) => {
                return Err(match (unknown, &refusal) {
                    (Some(reason), Refusal::Outdated { reason: now, .. }) => {
                        ProposeError::Unknown(format!("{reason}; a second attempt was answered: {now}"))
                    }
                    _ => ProposeError::Refused(refusal),
                });
            }
            Ok(ControlReply::Unknown(reason)) | Err(NoAnswer::Unknown(reason)) => unknown = Some(reason),
            Ok(ControlReply::NotLeader(_)) if lock(&shared.hint).is_some() => continue,
            Ok(_) | Err(NoAnswer::NotDone) => {}
        }
        sleep(PAUSE.min(left)).await;
    }
}
