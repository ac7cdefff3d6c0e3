//! What the tasks of this room share.
//!
//! For: one value that every task holds; the mutexes in it are short and never held across an await.
//! Not here: anything that decides.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::{Addresses, Registration, View};
use korum_protocol::peer::message::LeaderHint;
use tokio::sync::{Notify, RwLock, mpsc, watch};

use super::Run;
use super::evidence::EvidenceLog;
use super::handed_over::HandedOver;
use super::identity::Identity;
use super::inquiry::Inquiries;
use super::lease::{Grants, Lease, Timing};
use super::liveness::Watch;
use super::reach::Askers;
use super::{Callbacks, Legacy, Standing};
use crate::env::{Clock, Tick};
use crate::net::peer::{LocalPeer, PeerEvent, PeerRpc};
use korum_raft::Consensus;

/// Everything that the tasks of the cluster room know together.
pub(super) struct Shared {
    pub clock: Clock,
    pub timing: Timing,
    /// [`Timing::rereplicate_after`] as it is now, ms: it may change while the node runs.
    pub rereplicate_after_ms: AtomicU64,
    pub local: Arc<LocalPeer>,
    pub rpc: Arc<PeerRpc>,
    pub consensus: Arc<Consensus>,
    pub lease: Arc<Lease>,
    pub callbacks: Callbacks,
    /// What this node registers; the incarnation is the local peer's.
    pub about: About,
    /// The data directory.
    pub dir: PathBuf,
    /// Does this node hold any key? Set once the rooms of data are there.
    pub holds_keys: OnceLock<HoldsKeys>,
    /// Ends the scripts, or the functions, that run here; whether there were some. Set as that.
    pub kill_scripts: OnceLock<KillScripts>,
    /// A `CLUSTER MEET` is asked or answered here: one at a time, so that no two nodes give themselves up to each
    /// other.
    pub meeting: AtomicBool,
    /// Peer addresses to find the cluster by when the map's are out of date.
    pub seeds: Vec<String>,
    /// Taken when the node stops, which unlocks the data directory.
    pub identity: Mutex<Option<Identity>>,
    /// What the last run of this node has left to this one.
    pub legacy: Option<Legacy>,
    /// That is removed from the disk.
    pub has_forgotten_legacy: AtomicBool,
    /// Whose copies the store has: those of the last run that took part, of this process or of the one before.
    pub in_memory: Mutex<Option<Legacy>>,
    /// The log says that `--join` leads to another cluster.
    pub has_told_of_another: AtomicBool,
    /// The epoch up to which the map is no news here: an earlier run has seen it, or it is from before this node.
    pub known_epoch: AtomicU64,
    /// What this node knows as leader.
    pub leading: Mutex<Leading>,
    /// Each proposal that this node takes holds it until it is answered.
    pub answering: RwLock<()>,
    /// What this node has seen of others.
    pub evidence: Mutex<EvidenceLog>,
    /// Which of their runs have ended in good order.
    pub handed_over: Mutex<HandedOver>,
    /// Who reaches this node, and is not reached.
    pub askers: Mutex<Askers>,
    /// Held while others dial each other for this node: however many clients ask, heartbeats are not delayed.
    pub seeking: tokio::sync::Mutex<()>,
    /// Whom another node named as the leader, when Raft does not know.
    pub hint: Mutex<Option<Hint>>,
    /// Rounds of questions in which members said that they belong to another cluster.
    pub refused: AtomicU32,
    pub standing: watch::Sender<Standing>,
    /// Heartbeat now.
    pub beat: Notify,
    /// Judge now.
    pub look: Notify,
    /// Confirm leadership now.
    pub confirm: Notify,
    pub events: mpsc::Sender<PeerEvent>,
}

/// Looks at every partition: does this node hold any key?
pub(super) type HoldsKeys = Box<dyn Fn() -> bool + Send + Sync>;
/// Of functions, else of scripts.
pub(super) type KillScripts = Box<dyn Fn(bool) -> bool + Send + Sync>;

/// Whom another node named as the leader.
#[derive(Clone)]
pub(super) struct Hint {
    pub leader: NodeId,
    pub address: String,
    /// Whom this node knew as the leader, in vain, when it asked. A node that Raft has taken out hears of nobody else.
    pub instead_of: Option<NodeId>,
}

/// What a node says of itself, whichever run it is.
pub(super) struct About {
    pub addresses: Addresses,
    pub zone: String,
    pub weight: u8,
    /// How many databases its clients choose from.
    pub databases: u16,
}

/// What a leader knows.
#[derive(Default)]
pub(super) struct Leading {
    pub grants: Grants,
    pub watch: Watch,
    /// Nodes whose join is under way.
    pub joining: BTreeSet<NodeId>,
    /// Runs that were told that they are marked down: their nodes come back without having been stopped.
    pub woken: BTreeMap<NodeId, Incarnation>,
    /// This node gives its cluster up to join another: nobody joins it any more.
    pub given_up: bool,
    /// Runs whose end (or exclusion) is being proposed.
    pub proposing: BTreeSet<Run>,
    /// What others know of those that this node does not hear.
    pub inquiries: Inquiries,
    /// A step of membership is under way.
    pub stepping: bool,
    /// Until then it takes no proposals: it is about to go.
    pub retired_until: Tick,
}

impl Shared {
    /// What the last run left on the disk, until this one takes part.
    pub fn legacy_left(&self) -> Option<Legacy> {
        self.legacy.filter(|_| !self.has_forgotten_legacy.load(Relaxed))
    }

    pub fn me(&self) -> NodeId {
        self.local.node
    }

    pub fn view(&self) -> Option<Arc<View>> {
        self.consensus.views().borrow().clone()
    }

    pub fn leads(&self) -> bool {
        *self.consensus.leader().borrow() == Some(self.me())
    }

    /// Returns when this node does not lead.
    pub async fn follows(&self) {
        let _ = self.consensus.leader().wait_for(|leader| *leader != Some(self.me())).await;
    }

    /// Who leads, as this node would tell another one.
    pub fn leader_hint(&self) -> LeaderHint {
        let leader = *self.consensus.leader().borrow();
        LeaderHint { leader, address: leader.and_then(|leader| self.rpc.address_of(leader)) }
    }

    pub fn registration(&self) -> Registration {
        Registration {
            addresses: self.about.addresses.clone(),
            zone: self.about.zone.clone(),
            weight: self.about.weight,
            incarnation: self.local.incarnation(),
        }
    }

    /// Something was seen of a peer. A full queue loses hints only: leases decide without them.
    pub fn report(&self, event: PeerEvent) {
        let _ = self.events.try_send(event);
    }
}

/// `host:port` of a node's peer port.
pub fn peer_address(addresses: &Addresses) -> String {
    let (host, peer) = (addresses.host_for_peers(), addresses.peer);
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{peer}")
    } else {
        format!("{host}:{peer}")
    }
}
