//! Who is in the cluster, who is up, and what they agreed.
//!
//! For: [`Cluster`], the one value by which the rest of the node meets Raft, leases, liveness and membership.
//! Not here: data. This room runs on a thread of its own (and Raft on another), so that data never delays it.
//! Next: `start` puts it together; `heartbeat`, `probe`, `reach` and `canvass` run on every node, `coordinator` and `inquiry`
//! act on the leader; `lease`, `evidence`, `liveness`, `membership` and `handed_over` decide, and are pure.

mod ask;
mod canvass;
mod control;
mod coordinator;
mod evidence;
pub mod handed_over;
mod heartbeat;
pub mod identity;
mod inquiry;
mod intention;
mod join;
pub mod lease;
pub mod liveness;
mod meet;
pub mod membership;
mod probe;
mod reach;
mod reform;
pub mod seek;
mod shared;
mod start;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::id::{ClusterId, Epoch, Incarnation, NodeId};
use korum_protocol::map::{Addresses, ClusterMap, LossPolicy, MapChange, View};
use korum_protocol::peer::message::{ControlReply, ControlRequest};
use tokio::sync::{oneshot, watch};

use crate::env::Clock;
use crate::executor::lock;
use crate::net::peer::{LocalPeer, NodeTls, OnConnection, PeerEvent, PeerRpc, Trouble};
use korum_raft::{Consensus, ProposeError};
use lease::{Lease, Timing};
use liveness::Why;
use shared::Shared;

pub use meet::MeetError;
pub use reform::{ReformError, Reformed};
pub use shared::peer_address;
pub use start::StartError;

/// Raft's part of the data directory.
pub(crate) const RAFT_DIR: &str = "raft";

/// Longest time to tell the leader that this node stops.
const LEAVE: Duration = Duration::from_secs(2);
/// So long it waits before that until the others have heard that it has handed over; its writers wait meanwhile.
const HANDED_OVER: Duration = Duration::from_millis(100);
/// Longest time for another node to say that its scripts are told to end.
const KILL: Duration = Duration::from_secs(1);

/// One run of a node.
pub type Run = (NodeId, Incarnation);

/// How this node takes part.
#[derive(Clone)]
pub struct ClusterOptions {
    /// The data directory.
    pub dir: PathBuf,
    /// Where the peer port listens, as `host:port`; port 0 takes a free one.
    pub listen: String,
    /// What other nodes and clients use; a peer port of 0 stands for the one that is listened on.
    pub addresses: Addresses,
    /// Nodes of the cluster to join, as `host:port` of a peer or client port. Empty: create a cluster, or come
    /// back to the one that the data directory belongs to.
    pub join: Vec<String>,
    /// How long to try to join.
    pub join_timeout: Duration,
    /// Failure domain; may be empty.
    pub zone: String,
    /// Share of the data, 1..=16.
    pub weight: u8,
    /// How many databases clients choose from: as on all other nodes.
    pub databases: u16,
    /// Partitions of a cluster that is created.
    pub partitions: u32,
    /// Copies in a cluster that is created.
    pub replication: u8,
    /// What a cluster that is created does with lost partitions.
    pub loss_policy: LossPolicy,
    /// The clocks of liveness; the same on all nodes.
    pub timing: Timing,
    /// Longest time to open a connection for requests to another node.
    pub connect_timeout: Duration,
    /// What all nodes of the cluster know and nobody else does.
    pub secret: Option<Bytes>,
    /// TLS with other nodes.
    pub tls: NodeTls,
    /// Newest version of the peer protocol that is spoken with other nodes.
    pub peer_version: u8,
}

/// Whom to tell.
#[derive(Clone)]
pub struct Callbacks {
    /// Takes over accepted `Replication` and `Forward` connections; must not block. See
    /// [`crate::net::peer::PeerConnection::rebind`].
    pub on_connection: OnConnection,
    /// This run of the node was marked down and a newer one begins: everything it held belongs to others.
    /// Called before the new run is registered, so before it can get a lease.
    pub on_reincarnation: Arc<dyn Fn(Incarnation) + Send + Sync>,
    /// Takes up the copies that the last run of this node has left to this one, if there are any. Called when the data
    /// directory is this process's, before anybody hears of it. May block on the disk.
    pub recall: Recall,
}

/// See [`Callbacks::recall`].
pub type Recall = Arc<dyn Fn(NodeId, Incarnation) -> io::Result<Option<Legacy>> + Send + Sync>;

/// What a run of a node has left to the next one: all its copies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Legacy {
    /// Which run.
    pub run: Incarnation,
    /// The epoch of the last map that showed it up, and was in force there.
    pub seen: Epoch,
}

/// How the node stands in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// Not heard by a leader yet.
    Starting,
    /// This run is being made known.
    Registering,
    /// The leader grants leases (whether one is valid now, the lease says).
    Serving,
    /// The map does not know this node any more.
    Forgotten,
    /// It gave up its cluster, of which it was the only node, to join another: opened again, the data directory
    /// makes it a new node.
    GivenUp,
    /// The quorum was re-formed without this node: the others do not talk to it any more.
    LeftBehind,
    /// It stops.
    Left,
}

/// This node's place in its cluster. Dropping it stops everything at once, as a crash would.
pub struct Cluster {
    shared: Arc<Shared>,
    runtime: tokio::runtime::Handle,
    stop: Mutex<Option<oneshot::Sender<()>>>,
    ended: watch::Receiver<bool>,
}

impl Cluster {
    /// Opens the data directory and takes part: creates a cluster, joins one, or comes back to one.
    ///
    /// Returns when the map knows this node (a node that comes back: at once). It holds no lease yet.
    ///
    /// # Errors
    /// See [`StartError`]; its text says what to do.
    pub async fn start(
        options: ClusterOptions,
        clock: Clock,
        callbacks: Callbacks,
    ) -> Result<Arc<Self>, StartError> {
        start::start(options, clock, callbacks).await
    }

    /// The latest agreed map that this node applied, and each one after it.
    #[must_use]
    pub fn views(&self) -> watch::Receiver<Option<Arc<View>>> {
        self.shared.consensus.views()
    }

    /// This node.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.shared.me()
    }

    /// Which run of it this is; grows when the node finds that it was marked down.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.shared.local.incarnation()
    }

    /// The cluster.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.shared.local.cluster_id()
    }

    /// Who leads, as known here: a hint.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        *self.shared.consensus.leader().borrow()
    }

    /// Raft's term, as known here.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.shared.consensus.term()
    }

    /// How this node stands.
    #[must_use]
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.shared.standing.subscribe()
    }

    /// Permission to serve.
    #[must_use]
    pub fn lease(&self) -> &Arc<Lease> {
        &self.shared.lease
    }

    /// This node's side of handshakes, for dialing peers.
    #[must_use]
    pub fn local_peer(&self) -> &Arc<LocalPeer> {
        &self.shared.local
    }

    /// Request-reply calls to peers.
    #[must_use]
    pub fn rpc(&self) -> &Arc<PeerRpc> {
        &self.shared.rpc
    }

    /// The agreement itself, for what this facade does not offer (voters, metrics).
    #[must_use]
    pub fn consensus(&self) -> &Arc<Consensus> {
        &self.shared.consensus
    }

    /// Waits until Raft has stopped, and says why. Unasked, it stops when the disk fails: the node cannot go on.
    pub async fn ended(&self) -> String {
        self.shared.consensus.ended().await
    }

    /// Proposes a change to the leader, wherever it is, and gives the epoch after it (which this node may not have
    /// applied yet). Safe to drop, but the change may be agreed all the same.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] when it may or may not have been agreed (also when a repetition was refused as
    /// outdated: the first attempt may be why); [`ProposeError::NotLeader`] when nothing was done by the deadline.
    pub async fn propose(&self, change: MapChange, deadline: Duration) -> Result<Epoch, ProposeError> {
        let shared = Arc::clone(&self.shared);
        let work = self.runtime.spawn(async move { ask::propose(&shared, change, deadline).await });
        work.await.unwrap_or_else(|_| Err(ProposeError::Unknown("this node is stopping".into())))
    }

    /// An epoch whose map has every change that was answered, at any node, before this call; this node may not have
    /// applied it yet. Costs a round trip to the leader and no entry in its log. `None` if no leader told it by the
    /// deadline. Safe to drop.
    pub async fn agreed_epoch(&self, deadline: Duration) -> Option<Epoch> {
        let shared = Arc::clone(&self.shared);
        let work = async move { tokio::time::timeout(deadline, heartbeat::agreed_epoch(&shared)).await };
        self.runtime.spawn(work).await.ok()?.ok()
    }

    /// Brings this node and the one at `address` (`host:port`; of its peer port, or of any port) into one cluster.
    /// Returns when one of the two has begun to join: this node, if it is alone and the other is not, else the other.
    /// Safe to drop, but it may go on all the same.
    ///
    /// # Errors
    /// When neither may: only a node that is alone and empty joins.
    pub async fn meet(&self, address: String, is_peer_port: bool) -> Result<(), MeetError> {
        let work = self.runtime.spawn(meet::meet(Arc::clone(&self.shared), address, is_peer_port, false));
        work.await.unwrap_or_else(|_| Err(MeetError::Passing("this node is stopping".into())))
    }

    /// Re-forms a quorum that is lost for good from this node and the others that answer. The nodes that do not answer
    /// must never come back with their data directories: `docs/operations.md` says why.
    ///
    /// # Errors
    /// When there is a quorum, or another survivor knows more, or not all is done in time.
    pub async fn reform(&self) -> Result<Reformed, ReformError> {
        let work = self.runtime.spawn(reform::reform(Arc::clone(&self.shared)));
        work.await.unwrap_or_else(|_| Err(ReformError::Unfinished("this node is stopping".into())))
    }

    /// From now on a node that is down for so long no longer counts. It is the leader's time that does.
    pub fn set_rereplicate_after(&self, time: Duration) {
        self.shared.rereplicate_after_ms.store(time.as_millis() as u64, Relaxed);
    }

    /// Tells how to see whether this node holds any key. Until then it does not give itself up to join another.
    pub fn tell_holds_keys(&self, holds_keys: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.shared.holds_keys.set(Box::new(holds_keys));
    }

    /// Who of these nodes does not reach whom, where one of the two votes; the first miss of each. They are asked to try,
    /// which takes a second or so if one is silent; not while some are of an earlier release. `None` if too many ask at once.
    pub async fn misses_among(&self, nodes: Vec<NodeId>) -> Option<Vec<seek::Miss>> {
        let shared = Arc::clone(&self.shared);
        self.runtime.spawn(async move { seek::misses(&shared, &nodes).await }).await.ok()?
    }

    /// Tells how to end the scripts, or the functions, that run at this node: whether there were some.
    pub fn tell_kills(&self, kill: impl Fn(bool) -> bool + Send + Sync + 'static) {
        let _ = self.shared.kill_scripts.set(Box::new(kill));
    }

    /// Ends the scripts, or the functions, that run at other nodes; whether there were some at those that answer. It
    /// does not travel with data: a thread that runs a script for long answers nothing else.
    pub async fn kill_elsewhere(&self, functions: bool) -> bool {
        let shared = Arc::clone(&self.shared);
        let work = self.runtime.spawn(async move {
            let nodes = shared.view().map(|view| view.map.nodes.clone()).unwrap_or_default();
            let others = nodes.iter().filter(|(node, record)| **node != shared.me() && record.is_up());
            let mut asked = tokio::task::JoinSet::new();
            for (node, record) in others {
                let (shared, node) = (Arc::clone(&shared), *node);
                let address = shared::peer_address(&record.addresses);
                asked.spawn(async move {
                    let request = ControlRequest::KillScripts { functions };
                    let answer = ask::exchange(&shared, node, &address, request, KILL).await;
                    matches!(answer, Ok(ControlReply::Killed { some: true }))
                });
            }
            asked.join_all().await.contains(&true)
        });
        work.await.unwrap_or(false)
    }

    /// Peer addresses of the cluster that the node of this data directory joined, or is to join, after it gave up its
    /// own. Blocks on the disk.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn seeds_in(dir: &Path) -> Result<Vec<String>, StartError> {
        let intention = intention::Intention::read(dir)?;
        Ok(intention.map(|intention| intention.seeds).unwrap_or_default())
    }

    /// A data connection to a node broke: look now whether it is gone.
    pub fn suspect(&self, node: NodeId, incarnation: Incarnation) {
        self.shared.report(PeerEvent { node, incarnation: Some(incarnation), trouble: Trouble::Broken });
    }

    /// The epoch up to which the map is no news here: an earlier run has seen it, or it is from before this node.
    #[must_use]
    pub fn known_epoch(&self) -> Epoch {
        Epoch(self.shared.known_epoch.load(Relaxed))
    }

    /// Is no other node up, as far as the map says? Then nobody can take over.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        let is_other = |node: &NodeId| *node != self.id();
        let view = self.shared.view();
        !view.is_some_and(|view| view.map.nodes.iter().any(|(node, record)| is_other(node) && record.is_up()))
    }

    /// Is what an earlier run left on the disk still, since this one has not taken part?
    #[must_use]
    pub fn has_legacy(&self) -> bool {
        self.shared.legacy_left().is_some()
    }

    /// The partitions have the roles that a map gives to this run.
    pub fn note_roles(&self, run: Incarnation, seen: Epoch) {
        let mut in_memory = lock(&self.shared.in_memory);
        // A later run may have found that these copies are of no use.
        if run == self.shared.local.incarnation() {
            *in_memory = Some(Legacy { run, seen });
        }
    }

    /// What the store could leave to a later run; `None` if it has nothing that a map may count on.
    #[must_use]
    pub fn in_memory(&self) -> Option<Legacy> {
        *lock(&self.shared.in_memory)
    }

    /// Returns when there is no such legacy: what is acknowledged from then on is not undone by another start.
    pub async fn has_begun(&self) {
        let _ = self.shared.standing.subscribe().wait_for(|_| !self.has_legacy()).await;
    }

    /// Gives the lease back for good: what is executed from now on is not answered.
    pub fn stop_serving(&self) {
        self.shared.standing.send_replace(Standing::Left);
        self.shared.lease.give_back();
    }

    /// Tells the nodes that are up that all that this run has answered is on its other holders, unless there are none for
    /// some of it. Takes a round trip, and a tenth of a second at most.
    pub async fn say_handed_over(&self) {
        let shared = Arc::clone(&self.shared);
        let telling = self.runtime.spawn(async move { ask::say_handed_over(&shared).await });
        let _ = tokio::time::timeout(HANDED_OVER, telling).await;
    }

    /// To be called before `new` is in force at this node in place of `old`.
    pub fn note_ended_runs(&self, old: &View, new: &ClusterMap) {
        lock(&self.shared.handed_over).follow(old, new);
    }

    /// Has this run ended by `map`, perhaps with writes that its replicas did not have?
    #[must_use]
    pub fn has_failed(&self, map: &ClusterMap, run @ (node, incarnation): Run) -> bool {
        !map.is_up_as(node, incarnation) && !lock(&self.shared.handed_over).contains(run)
    }

    /// Serves no more, and tells the leader, so that others take over at once. The map is followed on, so that
    /// this node can see who does; [`Cluster::shutdown`] ends that. False if nobody else is up.
    /// `why`: [`Why::Rests`] if its copies will be there for its next run, so that what only it holds waits for that;
    /// else [`Why::Left`].
    pub async fn leave(&self, why: Why) -> bool {
        self.stop_serving();
        let others = !self.is_alone();
        let shared = Arc::clone(&self.shared);
        let told = self.runtime.spawn(async move {
            let request = ask::farewell(&shared, why);
            // Whoever leads next has to know it too, and the present leader may hang.
            let telling = tokio::spawn({
                let (shared, request) = (Arc::clone(&shared), request.clone());
                let leader = *shared.consensus.leader().borrow();
                async move { ask::tell_all(&shared, &request, leader).await }
            });
            if !others || !ask::leave(&shared, &request, LEAVE).await {
                let _ = telling.await;
                ask::tell_all(&shared, &request, None).await;
            }
        });
        let _ = told.await;
        others
    }

    /// Tells all nodes once more that this one [leaves](Self::leave): who has started since would give its copies up.
    pub async fn repeat_farewell(&self, why: Why) {
        let shared = Arc::clone(&self.shared);
        let telling = async move { ask::tell_all(&shared, &ask::farewell(&shared, why), None).await };
        let _ = self.runtime.spawn(telling).await;
    }

    /// Answers the proposals that it has taken, and stops; the others find out by themselves. Waits until all is written.
    /// The data directory is free when what is returned is dropped.
    pub async fn shutdown(&self) -> Option<identity::Identity> {
        self.stop_serving();
        control::retire(&self.shared).await;
        drop(lock(&self.stop).take());
        let mut ended = self.ended.clone();
        let _ = ended.wait_for(|ended| *ended).await;
        self.shared.rpc.close();
        self.shared.consensus.shutdown().await;
        self.shared.rpc.close();
        lock(&self.shared.identity).take()
    }
}
