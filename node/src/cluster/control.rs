//! Answers to control requests.
//!
//! For: the leader's side of heartbeats, joins and proposals, and every node's side of "who leads?".
//! Not here: the leader's own initiative (`coordinator`), judgement (`liveness`, `lease`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::apply::SETTING_VERSION;
use korum_protocol::map::{ClusterMap, Liveness, LossPolicy, MapChange, Refusal, Registration, View};
use korum_protocol::peer::message::{
    ControlReply, ControlRequest, EVIDENCE_MAX, Evidence, Heartbeat, HeartbeatReply, LeaderHint, Purpose,
};
use korum_protocol::peer::wire::{decode, encode};
use tokio::time::{sleep, timeout};

use super::Run;
use super::coordinator::has_only_copies;
use super::liveness::Why;
use super::shared::{Shared, peer_address};
use super::{canvass, meet, reach, reform, seek};
use crate::executor::lock;
use crate::net::peer::{PeerEvent, Trouble};
use korum_raft::ProposeError;

/// Longest time for a node to show that it is there, before it takes over from one that stops.
const HEIR: Duration = Duration::from_millis(100);
/// Longest time until those that are not are marked down: a little more than a silent node is waited for that has only
/// copies.
const HEIRS_GONE: Duration = Duration::from_secs(6);
/// Pause between looks whether it is a node's turn to be marked down.
const TURN: Duration = Duration::from_millis(1);
/// Longest time to reach a node at the address that it registers.
const REACH: Duration = Duration::from_secs(1);
/// Longest time that a leader who goes waits for agreements under way; without a quorum they do not come.
const LAST_ANSWERS: Duration = Duration::from_millis(500);
/// For so long it takes no others then: more than going takes, less than a proposal may. If it still leads, it is needed.
const RETIRED: Duration = Duration::from_secs(1);
/// A map that stands still for so long, and so many leases, is stuck: longer than a snapshot takes, or a slow disk. Nobody
/// would serve what its node is given.
const STUCK: Duration = Duration::from_secs(5);
const STUCK_LEASES: u32 = 4;

/// Decodes, answers, encodes.
pub(super) async fn handle(shared: &Arc<Shared>, from: NodeId, is_member: bool, request: Bytes) -> Bytes {
    let reply = match decode::<ControlRequest>(&request) {
        Ok(ControlRequest::Meet { seeds, databases }) => match differs(shared, databases) {
            Some(refusal) => ControlReply::Refused(refusal),
            None => meet::asked(shared, from, seeds).await,
        },
        Ok(ControlRequest::MayJoin { address, databases }) => match differs(shared, databases) {
            Some(refusal) => ControlReply::Refused(refusal),
            None => meet::may_join(shared, from, &address).await,
        },
        Ok(ControlRequest::ReformFollow { formation }) => {
            reform::follow(shared, from, is_member, formation).await
        }
        Ok(ControlRequest::ReformSeek { lost }) => reform::seek(shared, lost).await,
        Ok(request) => answer(shared, from, request).await,
        Err(error) => ControlReply::Refused(Refusal::Forbidden(error.to_string())),
    };
    encode(&reply)
}

/// Answers a request of `from`, which may be this node itself.
pub(super) async fn answer(shared: &Shared, from: NodeId, request: ControlRequest) -> ControlReply {
    match request {
        ControlRequest::WhoLeads => ControlReply::NotLeader(who_leads(shared)),
        ControlRequest::Heartbeat(beat) if beat.node != from => not_yours(),
        ControlRequest::Heartbeat(beat) => ControlReply::Heartbeat(heartbeat(shared, &beat)),
        ControlRequest::Evidence(evidence) => {
            take_evidence(shared, &evidence);
            ControlReply::Noted
        }
        ControlRequest::Join { node, .. }
        | ControlRequest::Leave { node, .. }
        | ControlRequest::Rest { node, .. }
            if node != from =>
        {
            not_yours()
        }
        ControlRequest::Join { node, registration, databases } => match differs(shared, databases) {
            Some(refusal) => ControlReply::Refused(refusal),
            None => join(shared, node, registration).await,
        },
        ControlRequest::CompareSettings { databases } => {
            differs(shared, databases).map_or(ControlReply::Noted, ControlReply::Refused)
        }
        ControlRequest::KillScripts { functions } => {
            ControlReply::Killed { some: shared.kill_scripts.get().is_some_and(|kill| kill(functions)) }
        }
        ControlRequest::Leave { node, incarnation } => leave(shared, node, incarnation, Why::Left).await,
        ControlRequest::Rest { node, incarnation } => leave(shared, node, incarnation, Why::Rests).await,
        ControlRequest::HandedOver { incarnation } => {
            lock(&shared.handed_over).note((from, incarnation));
            ControlReply::Noted
        }
        ControlRequest::Propose(change) => propose(shared, from, change).await,
        ControlRequest::ReformAsk => reform::standing(shared),
        ControlRequest::Canvass { leader, incarnation } => {
            ControlReply::Ballot(canvass::answer(shared, leader, incarnation))
        }
        ControlRequest::Inquire { node, incarnation } => {
            ControlReply::Whereabouts(seek::find(shared, (node, incarnation)).await)
        }
        ControlRequest::Meet { .. }
        | ControlRequest::MayJoin { .. }
        | ControlRequest::ReformFollow { .. }
        | ControlRequest::ReformSeek { .. } => not_yours(),
    }
}

/// A database that some nodes have and others do not would be there or not by where a client is connected.
fn differs(shared: &Shared, databases: u16) -> Option<Refusal> {
    let here = shared.about.databases;
    (databases != here).then(|| {
        Refusal::Forbidden(format!(
            "all nodes of a cluster have the same number of databases: that node has {databases}, the cluster \
             {here}; start it with --databases {here}"
        ))
    })
}

/// Who leads. A leader without a quorum's word may have been replaced, and does not name itself.
fn who_leads(shared: &Shared) -> LeaderHint {
    let is_confirmed = || lock(&shared.leading).grants.is_confirmed(&shared.timing, shared.clock.now());
    if shared.leads() && !is_confirmed() {
        return LeaderHint { leader: None, address: None };
    }
    shared.leader_hint()
}

fn leaders_own() -> ControlReply {
    ControlReply::Refused(Refusal::Forbidden("only the leader decides that".into()))
}

fn not_yours() -> ControlReply {
    ControlReply::Refused(Refusal::Forbidden("a node speaks for itself only".into()))
}

fn heartbeat(shared: &Shared, beat: &Heartbeat) -> HeartbeatReply {
    if !shared.leads() {
        return HeartbeatReply::NotLeader(shared.leader_hint());
    }
    take_evidence(shared, &beat.evidence);
    let (now, term) = (shared.clock.now(), shared.consensus.term());
    let mut leading = lock(&shared.leading);
    // A leader without a quorum's word may be an old one with an old map: it tells nobody anything.
    let current = leading.grants.leading().is_some_and(|(known, _)| known == term);
    let Some(view) = shared.view().filter(|_| current && leading.grants.is_confirmed(&shared.timing, now))
    else {
        // A run that is far ahead of the map would make all before it look ended.
        let known = shared.view().and_then(|view| Some(view.map.nodes.get(&beat.node)?.incarnation.0));
        if current && known.is_none_or(|known| beat.incarnation.0.saturating_sub(known) <= 1) {
            leading.watch.heard(beat.node, beat.incarnation, beat.epoch, now);
        }
        return HeartbeatReply::NotConfirmed;
    };
    let Some(record) = view.map.nodes.get(&beat.node) else { return HeartbeatReply::Unknown };
    let known = record.incarnation;
    if beat.incarnation > known {
        return HeartbeatReply::NotRegistered;
    }
    if beat.incarnation < known || matches!(record.liveness, Liveness::Down { .. }) {
        leading.woken.insert(beat.node, beat.incarnation);
        return HeartbeatReply::MarkedDown { known };
    }
    let lag = leading.watch.note_lag(beat.node, beat.incarnation, beat.epoch, view.map.epoch, now);
    let is_stuck = lag >= STUCK.max(STUCK_LEASES * shared.timing.lease);
    // Unheard, it is marked down. What nobody else has is better out of reach than lost.
    if (is_stuck || reach::is_shunned(shared, beat.node)) && !has_only_copies(&view, beat.node) {
        return HeartbeatReply::NotConfirmed;
    }
    leading.watch.heard(beat.node, beat.incarnation, beat.epoch, now);
    match leading.grants.grant(beat.node, beat.incarnation, &shared.timing, now) {
        Some(lease) => HeartbeatReply::Granted { lease_ms: lease.as_millis() as u32, epoch: view.map.epoch },
        None => HeartbeatReply::NotConfirmed,
    }
}

/// What peers saw makes this node look itself.
fn take_evidence(shared: &Shared, evidence: &[Evidence]) {
    for Evidence { node, incarnation, .. } in evidence.iter().take(EVIDENCE_MAX) {
        shared.report(PeerEvent { node: *node, incarnation: Some(*incarnation), trouble: Trouble::Refused });
    }
}

async fn join(shared: &Shared, node: NodeId, registration: Registration) -> ControlReply {
    let Some(view) = shared.view().filter(|_| shared.leads()) else { return not_leader(shared) };
    let cluster_id = view.map.formation();
    if let Some(known) = view.map.nodes.get(&node) {
        // A join whose answer was lost, or a node that stopped halfway through one.
        return match known.incarnation.cmp(&registration.incarnation) {
            std::cmp::Ordering::Less => {
                let address = peer_address(&registration.addresses);
                let change = MapChange::Register { node, registration };
                match register(shared, node, address, change).await {
                    ControlReply::Proposed { epoch } => ControlReply::Joined { cluster_id, epoch },
                    other => other,
                }
            }
            _ => ControlReply::Joined { cluster_id, epoch: view.map.epoch },
        };
    }
    let address = peer_address(&registration.addresses);
    if let Some(refusal) = displaces_only_copies(&view, &address) {
        return ControlReply::Refused(refusal);
    }
    if let Some(refusal) = unreachable(shared, node, &address).await {
        return refusal;
    }
    {
        let mut leading = lock(&shared.leading);
        if leading.given_up {
            return ControlReply::Unknown("this node is about to join another cluster".into());
        }
        if !leading.joining.insert(node) {
            return ControlReply::Unknown("a join of this node is under way".into());
        }
    }
    let under_way = Joining { shared, node };
    let joined = async {
        shared.consensus.add_learner(node, address.clone()).await?;
        shared.consensus.propose(MapChange::Join { node, registration }).await
    };
    let result = joined.await;
    drop(under_way);
    shared.look.notify_one();
    match result {
        Ok(epoch) => ControlReply::Joined { cluster_id, epoch },
        Err(error) => failed(shared, error),
    }
}

/// A new node at the address of another one tells that its disk is lost. It may as well not be mounted: where losses are
/// refused, an operator decides.
fn displaces_only_copies(view: &View, address: &str) -> Option<Refusal> {
    let mut nodes = view.map.nodes.iter().filter(|_| view.map.loss_policy == LossPolicy::Refuse);
    let (former, _) = nodes
        .find(|(node, record)| peer_address(&record.addresses) == address && has_only_copies(view, **node))?;
    Some(Refusal::Forbidden(format!(
        "node {former} had this address, and holds what no running node does: start it with its data directory, or \
         give that up with KORUM FORGET {former}"
    )))
}

/// A join that is under way, until it has ended or whoever asked has gone: its answer is dropped with the connection.
struct Joining<'a> {
    shared: &'a Shared,
    node: NodeId,
}

impl Drop for Joining<'_> {
    fn drop(&mut self) {
        lock(&self.shared.leading).joining.remove(&self.node);
    }
}

/// A node must answer at the address that it registers: nobody could reach it otherwise, and a wrong one may be
/// another node's.
async fn unreachable(shared: &Shared, node: NodeId, address: &str) -> Option<ControlReply> {
    if node == shared.me() {
        return None;
    }
    let request = encode(&ControlRequest::WhoLeads);
    let error = shared.rpc.call(node, address, Purpose::Control, request, REACH).await.err()?;
    let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
    Some(ControlReply::Refused(Refusal::Forbidden(format!(
        "the leader cannot reach this node at its advertised peer address {address} ({error}{cause})"
    ))))
}

async fn propose(shared: &Shared, from: NodeId, change: MapChange) -> ControlReply {
    if !shared.leads() {
        return not_leader(shared);
    }
    match change {
        MapChange::Register { node, .. } | MapChange::Resume { node, .. } if node != from => not_yours(),
        MapChange::Register { node, ref registration } => {
            let address = peer_address(&registration.addresses);
            register(shared, node, address, change).await
        }
        MapChange::Resume { node, registration, run, seen } => {
            {
                let mut leading = lock(&shared.leading);
                leading.watch.was_stopped |= leading.woken.get(&node) != Some(&run);
            }
            if timeout(REACH, shared.consensus.log_applied()).await.is_err() {
                return ControlReply::Unknown(
                    "no quorum has agreed on what the leader was told before".into(),
                );
            }
            // Who has the copies of a run has not taken part since. If the map knows a later one, that was registered by a
            // start that ended before it did, and the copies are as good as its own.
            let known = shared.view().and_then(|view| Some(view.map.nodes.get(&node)?.incarnation));
            let run =
                known.filter(|known| *known < registration.incarnation).map_or(run, |known| known.max(run));
            let address = peer_address(&registration.addresses);
            register(shared, node, address, MapChange::Resume { node, registration, run, seen }).await
        }
        MapChange::MarkDown { .. }
        | MapChange::Rest { .. }
        | MapChange::Exclude { .. }
        | MapChange::Admit { .. }
        | MapChange::Join { .. }
        | MapChange::Create { .. } => leaders_own(),
        MapChange::Set { ref name, .. } if name == SETTING_VERSION => leaders_own(),
        change => agree(shared, change).await,
    }
}

/// `change` makes a new run of a known node known, at this address.
async fn register(shared: &Shared, node: NodeId, address: String, change: MapChange) -> ControlReply {
    let known = shared.view().and_then(|view| address_in(&view.map, node));
    if (known.as_ref() != Some(&address) || reach::is_shunned(shared, node))
        && let Some(refusal) = unreachable(shared, node, &address).await
    {
        return refusal;
    }
    shared.rpc.learn(node, &address);
    agree(shared, change).await
}

fn address_in(map: &ClusterMap, node: NodeId) -> Option<String> {
    map.nodes.get(&node).map(|record| peer_address(&record.addresses))
}

async fn leave(shared: &Shared, node: NodeId, incarnation: Incarnation, why: Why) -> ControlReply {
    if why == Why::Rests {
        lock(&shared.leading).watch.rests(node, incarnation);
    }
    tokio::select! {
        biased;
        // A slow heir may wake with an election: its heartbeats go elsewhere then.
        () = shared.follows() => return not_leader(shared),
        () = see_heirs(shared, node) => {}
    }
    let turn = Departing::begin(shared, node, incarnation).await;
    {
        let mut leading = lock(&shared.leading);
        leading.grants.returned(node, incarnation);
        leading.watch.left(node, incarnation, why);
    }
    let Some(view) = shared.view() else { return not_leader(shared) };
    let reply = agree(shared, why.change(&view.map, node, incarnation)).await;
    drop(turn);
    reply
}

/// A node's turn to be marked down, until that is agreed or whoever asked has gone: one after the other, since it depends on
/// what the others leave to whom.
struct Departing<'a> {
    shared: &'a Shared,
    run: Run,
}

impl<'a> Departing<'a> {
    async fn begin(shared: &'a Shared, node: NodeId, incarnation: Incarnation) -> Self {
        let run = (node, incarnation);
        loop {
            {
                let proposing = &mut lock(&shared.leading).proposing;
                if proposing.is_empty() {
                    proposing.insert(run);
                    return Self { shared, run };
                }
            }
            sleep(TURN).await;
        }
    }
}

impl Drop for Departing<'_> {
    fn drop(&mut self) {
        lock(&self.shared.leading).proposing.remove(&self.run);
        self.shared.look.notify_one();
    }
}

/// Who takes over has to be there. One that ended a moment ago and is still shown up would be left as the only holder of
/// what both had: so it is marked down first, unless it shows that it was only slow. For a bounded time.
async fn see_heirs(shared: &Shared, leaving: NodeId) {
    let Some(view) = shared.view() else { return };
    let mut missing = Vec::new();
    for (&node, record) in view.map.nodes.iter().filter(|(node, record)| **node != leaving && record.is_up())
    {
        if !is_there(shared, node, record.incarnation).await {
            let incarnation = record.incarnation;
            if node != shared.me() {
                shared.report(PeerEvent { node, incarnation: Some(incarnation), trouble: Trouble::Broken });
            }
            missing.push((node, incarnation));
        }
    }
    let missed = shared.clock.now();
    let all = async {
        for (node, run) in &missing {
            while shared.view().is_some_and(|view| view.map.is_up_as(*node, *run)) {
                reach::note_waiting(shared, leaving);
                // A heartbeat alone may have been under way when it ended.
                let is_heard = lock(&shared.leading).watch.has_heard_since(*node, *run, missed);
                if is_heard && is_there(shared, *node, *run).await {
                    break;
                }
                sleep(TURN).await;
            }
        }
    };
    let _ = timeout(HEIRS_GONE, all).await;
}

/// Does this run answer? A later one of its node may have begun empty.
async fn is_there(shared: &Shared, node: NodeId, run: Incarnation) -> bool {
    if node == shared.me() {
        return run == shared.local.incarnation();
    }
    if !seek::answers(shared, node, HEIR).await {
        return false;
    }
    let is_linked = {
        let watch = &lock(&shared.leading).watch;
        watch.is_linked(node, run) && !watch.is_succeeded(node, run)
    };
    is_linked
        || matches!(shared.rpc.probe(node, Purpose::Control, 3 * HEIR).await, Some(Ok(found)) if found == run)
}

/// Takes no proposals for a while, and returns when those that it has taken are answered: for a leader that is about to go.
/// Whoever lost an answer could not tell whether a change was their own.
pub(super) async fn retire(shared: &Shared) {
    lock(&shared.leading).retired_until = shared.clock.now() + RETIRED;
    let _ = timeout(LAST_ANSWERS, shared.answering.write()).await;
}

async fn agree(shared: &Shared, change: MapChange) -> ControlReply {
    let _answering = shared.answering.read().await;
    if shared.clock.now() < lock(&shared.leading).retired_until {
        return ControlReply::NotLeader(LeaderHint { leader: None, address: None });
    }
    match shared.consensus.propose(change).await {
        Ok(epoch) => ControlReply::Proposed { epoch },
        Err(error) => failed(shared, error),
    }
}

fn failed(shared: &Shared, error: ProposeError) -> ControlReply {
    match error {
        ProposeError::Refused(refusal) => ControlReply::Refused(refusal),
        ProposeError::Unknown(reason) => ControlReply::Unknown(reason),
        _ => not_leader(shared),
    }
}

fn not_leader(shared: &Shared) -> ControlReply {
    ControlReply::NotLeader(shared.leader_hint())
}
