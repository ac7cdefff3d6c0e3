//! Who is left of the cluster?
//!
//! For: asking every node that may belong to it, and then each survivor whether it reaches one that this node does not.
//! Not here: what follows from the answers (`judge`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::peer::message::{ControlReply, ControlRequest, Purpose, Survivor};
use tokio::task::JoinSet;

use super::judge::{Answer, judge};
use crate::cluster::ask::exchange;
use crate::cluster::shared::{Shared, peer_address};
use crate::net::peer::{DialError, PeerError, RpcError};

/// Longest time for one node to answer.
pub(super) const ASK: Duration = Duration::from_secs(1);
/// Longest time for a survivor to find a lost node; less than [`ASK`], in which it has to answer.
const DIAL: Duration = Duration::from_millis(700);

/// Who is there.
pub(super) struct Survey {
    /// Survivors beside this node, and where they are reached.
    pub survivors: Vec<(NodeId, String)>,
    /// Nodes that nobody reaches.
    pub lost: BTreeSet<NodeId>,
}

/// Asks everybody. Refuses, with what to do instead, where this node must not or need not re-form the quorum.
pub(super) async fn survey(shared: &Arc<Shared>, view: &View) -> Result<Survey, String> {
    let mine = standing(shared);
    if mine.is_leased {
        return Err("the cluster has a quorum: there is nothing to re-form".into());
    }
    let raft = shared.consensus.voters();
    let members = raft.voters.union(&raft.learners).chain(view.map.nodes.keys());
    let members: BTreeSet<NodeId> = members.copied().filter(|node| *node != shared.me()).collect();
    // Who joined while this node was cut off is no member for all that it knows, but has dialed it since.
    let heard_of = shared.rpc.known().into_iter().filter(|node| *node != shared.me());
    let (mut addresses, mut answers) = (BTreeMap::new(), BTreeMap::new());
    for node in heard_of.chain(members.iter().copied()) {
        let known = view.map.nodes.get(&node).map(|record| peer_address(&record.addresses));
        match shared.rpc.address_of(node).or(known) {
            Some(address) => drop(addresses.insert(node, address)),
            None => drop(answers.insert(node, Answer::Gone)),
        }
    }
    let is_settled = shared.local.cluster_id() == Some(view.map.formation());
    let replies = ask_all(shared, &addresses, &ControlRequest::ReformAsk).await;
    answers.extend(replies.into_iter().map(|(node, reply)| (node, understand(reply, is_settled))));
    // Of the others only a survivor counts: they may have left long ago.
    answers.retain(|node, answer| members.contains(node) || matches!(answer, Answer::There(_)));
    addresses.retain(|node, _| answers.contains_key(node));
    judge(shared.me(), &mine, &answers, &shared.consensus.electorates())?;

    let lost: BTreeSet<NodeId> =
        answers.iter().filter(|(_, answer)| **answer == Answer::Gone).map(|(node, _)| *node).collect();
    addresses.retain(|node, _| !lost.contains(node));
    for (node, reply) in ask_all(shared, &addresses, &ControlRequest::ReformSeek { lost: lost.clone() }).await
    {
        match reply {
            Ok(ControlReply::ReformSought { found: None }) => {}
            Ok(ControlReply::ReformSought { found: Some(found) }) => {
                return Err(format!(
                    "node {found} is not lost, node {node} reaches it: let this node reach it, too, or end it first"
                ));
            }
            Ok(other) => return Err(format!("node {node} answers what does not belong there: {other:?}")),
            Err(error) => {
                return Err(format!("node {node} has just been there, and is not now ({error}): ask again"));
            }
        }
    }
    if shared.lease.is_valid(shared.clock.now()) {
        return Err("the cluster has a quorum again: there is nothing to re-form".into());
    }
    Ok(Survey { survivors: addresses.into_iter().collect(), lost })
}

/// How this node stands.
pub(super) fn standing(shared: &Shared) -> Survivor {
    Survivor {
        last: shared.consensus.last_entry(),
        votes: shared.consensus.voters().voters.contains(&shared.me()),
        is_leased: shared.lease.is_valid(shared.clock.now()),
    }
}

/// Another survivor takes these for lost: says if one of them is there.
pub(super) async fn seek(shared: &Arc<Shared>, lost: BTreeSet<NodeId>) -> Option<NodeId> {
    let mut dials = JoinSet::new();
    for node in lost.into_iter().filter(|node| *node != shared.me()) {
        let shared = Arc::clone(shared);
        dials.spawn(async move {
            let is_there = match shared.rpc.probe(node, Purpose::Control, DIAL).await {
                Some(Err(error)) => !is_gone(&error),
                Some(Ok(_)) => true,
                None => false,
            };
            is_there.then_some(node)
        });
    }
    dials.join_all().await.into_iter().flatten().min()
}

/// The same question to all of them, at once.
async fn ask_all(
    shared: &Arc<Shared>,
    nodes: &BTreeMap<NodeId, String>,
    question: &ControlRequest,
) -> BTreeMap<NodeId, Result<ControlReply, RpcError>> {
    let mut questions = JoinSet::new();
    for (&node, address) in nodes {
        let (shared, address, question) = (Arc::clone(shared), address.clone(), question.clone());
        questions.spawn(async move {
            shared.rpc.revive(node);
            (node, exchange(&shared, node, &address, question, ASK).await)
        });
    }
    questions.join_all().await.into_iter().collect()
}

/// What a node's reply says of it. `is_settled`: this node has taken part in no re-forming that was not ended.
fn understand(reply: Result<ControlReply, RpcError>, is_settled: bool) -> Answer {
    let aside = Answer::Aside;
    match reply {
        Ok(ControlReply::ReformStanding(survivor)) => Answer::There(survivor),
        Ok(ControlReply::Refused(why)) => aside(format!("does not take part: {why}")),
        Ok(other) => aside(format!("answers what does not belong there: {other:?}")),
        Err(RpcError::Dial { source, .. }) if is_gone(&source) => Answer::Gone,
        // It began, this node followed, and it went no further.
        Err(RpcError::Dial { source, .. }) if matches!(*source, DialError::WrongCluster) && !is_settled => {
            aside(
                "has not ended a re-forming that this node follows: ask there; if it refuses, end it first"
                    .into(),
            )
        }
        Err(RpcError::Dial { source, .. }) => {
            aside(format!("is there and does not take part ({source}): end it first"))
        }
        Err(error @ (RpcError::BackingOff(_) | RpcError::GivenUp(_))) => {
            aside(format!("was not asked ({error}): ask again"))
        }
        Err(error @ (RpcError::Broken(_) | RpcError::Timeout)) => {
            aside(format!("took the question and did not answer it ({error}): end it first"))
        }
    }
}

/// Is this what is found where a node is lost? Anything else was said by a living one.
fn is_gone(error: &DialError) -> bool {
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
