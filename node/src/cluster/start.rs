//! From options to a running [`Cluster`].
//!
//! For: the order in which the parts are put together, and which of the three beginnings applies:
//! create, join, or come back.
//! Not here: what the parts do.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use korum_protocol::id::{ClusterId, Epoch, Incarnation, NodeId};
use korum_protocol::map::{MapChange, View};
use korum_protocol::peer::message::{ControlRequest, Purpose};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::identity::{Identity, IdentityError, mint};
use super::join::JoinError;
use super::lease::Lease;
use super::shared::{About, Leading, Shared, peer_address};
use super::{Callbacks, Cluster, ClusterOptions, RAFT_DIR, Standing};
use super::{control, coordinator, heartbeat, join, meet, probe, reach};
use crate::env::Clock;
use crate::executor::{blocking, lock};
use crate::net::peer::{LocalPeer, PeerEvent, PeerHandlers, PeerRpc, PeerServer};
use crate::net::port::{self, PortError};
use korum_raft::{Consensus, Options, ProposeError, RaftTransport};

/// Hints that wait to be looked at; more are not worth keeping, since each makes the node look at all of a peer.
const EVENTS_MAX: usize = 1024;
/// Longest time for the map to arrive that knows a node which has just joined, or was just created.
const FIRST_VIEW: Duration = Duration::from_secs(10);
/// Longest time for the map of an earlier run to be read back when nothing else says which cluster this is.
const OLD_VIEW: Duration = Duration::from_secs(2);

/// Longest time for what still blocks on the disk when the room ends.
#[cfg(not(feature = "sim"))]
const END: Duration = Duration::from_secs(1);

/// Why a node cannot take part.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The peer port cannot be opened.
    #[error(transparent)]
    Port(#[from] PortError),
    /// Raft's files cannot be used.
    #[error(
        "cannot open the Raft log in {}: {source}; let the user that runs this node read and write there, on a disk with room",
        dir.display()
    )]
    Raft {
        /// Where they are.
        dir: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A file cannot be used. The text names it and says what to do.
    #[error(transparent)]
    Damaged(io::Error),
    /// The identity belongs to a cluster but the Raft log is gone.
    #[error(
        "the data directory belongs to a member of a cluster but its Raft log is missing: empty the directory, so that this node joins as a new one, and forget the old one"
    )]
    LogMissing,
    /// A join was begun and not finished.
    #[error(
        "this node began to join a cluster and did not finish: start it with --join, or empty its data directory"
    )]
    HalfJoined,
    /// The cluster did not take this node.
    #[error("cannot join: {0}; name the address of a node that runs, its client port or its peer port")]
    Join(String),
    /// What this node had begun to join became another cluster. All is as if it had not begun: start again.
    #[error("cannot join: the addresses lead to another cluster than a moment ago; give those of one")]
    ClusterGone,
    /// The cluster was not created.
    #[error("cannot create the cluster: {0}; start the node again")]
    Create(#[source] ProposeError),
    /// The map that knows this node did not arrive.
    #[error(
        "joined, but the cluster map did not arrive in time: is the peer port reachable from the other nodes?"
    )]
    NoMap,
    /// The system gives no thread, or one has failed.
    #[error("the system refused what a node needs to take part: {0}")]
    Io(#[from] io::Error),
}

/// Starts on a thread of its own.
pub(super) async fn start(
    options: ClusterOptions,
    clock: Clock,
    callbacks: Callbacks,
) -> Result<Arc<Cluster>, StartError> {
    let (started, wait) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let (has_ended, ended) = watch::channel(false);
    let live = async move {
        let mut started = started;
        let built = tokio::select! {
            biased;
            built = build(options, clock, callbacks) => built,
            // Nobody waits for it any more.
            () = started.closed() => return None,
        };
        match built {
            Ok(shared) => {
                // If nobody waits any more, the stop sender is gone as well.
                let _ = started.send(Ok((shared, tokio::runtime::Handle::current())));
                let _ = stopped.await;
                None
            }
            Err(error) => Some((started, error)),
        }
    };
    run(live, move |failed| {
        // The port is free when the caller hears of it.
        if let Some((started, error)) = failed {
            let _ = started.send(Err(error));
        }
        has_ended.send_replace(true);
    })?;
    let died = || StartError::Io(io::Error::other("the cluster thread ended while it started"));
    let (shared, runtime) = wait.await.map_err(|_| died())??;
    Ok(Arc::new(Cluster { shared, runtime, stop: Mutex::new(Some(stop)), ended }))
}

/// Runs the room on a thread of its own.
#[cfg(not(feature = "sim"))]
fn run<T: 'static>(
    live: impl Future<Output = T> + Send + 'static,
    ended: impl FnOnce(T) + Send + 'static,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name("korum-cluster".into()).spawn(move || {
        let end = runtime.block_on(live);
        // All tasks of this room end here, and with them its sockets.
        runtime.shutdown_timeout(END);
        ended(end);
    })?;
    Ok(())
}

/// Runs the room on the present runtime: in a simulation one thread runs everything, and ends a node as a whole.
#[cfg(feature = "sim")]
fn run<T: Send + 'static>(
    live: impl Future<Output = T> + Send + 'static,
    ended: impl FnOnce(T) + Send + 'static,
) -> io::Result<()> {
    drop(tokio::spawn(async move { ended(live.await) }));
    Ok(())
}

async fn build(
    options: ClusterOptions,
    clock: Clock,
    callbacks: Callbacks,
) -> Result<Arc<Shared>, StartError> {
    let dir = options.dir.clone();
    let identity = blocking(move || Identity::open(&dir)).await.map_err(io::Error::other)??;
    let listener = port::open(options.listen.clone(), "peer-port").await?;
    let mut addresses = options.addresses.clone();
    if addresses.peer == 0 {
        addresses.peer = listener.local_addr()?.port();
    }
    let (me, incarnation) = (identity.node(), identity.incarnation());
    let recall = Arc::clone(&callbacks.recall);
    let legacy = blocking(move || recall(me, incarnation)).await.map_err(io::Error::other)?;
    let legacy = legacy.map_err(StartError::Damaged)?;
    let address = peer_address(&addresses);
    let secret = options.secret.clone();
    let local = LocalPeer::new(me, incarnation, identity.cluster_id(), address.clone(), secret);
    let local = Arc::new(local.with_tls(options.tls.clone()).with_version(options.peer_version));
    let (events, receive_events) = mpsc::channel::<PeerEvent>(EVENTS_MAX);
    let report = {
        let events = events.clone();
        move |event| drop(events.try_send(event))
    };
    let rpc = PeerRpc::new(Arc::clone(&local), clock.clone(), Arc::new(report), options.connect_timeout);
    let rpc = Arc::new(rpc);
    let raft = Options {
        me,
        dir: options.dir.join(RAFT_DIR),
        heartbeat: options.timing.raft_heartbeat,
        election: options.timing.raft_election,
    };
    let transport: Arc<dyn RaftTransport> = Arc::<PeerRpc>::clone(&rpc);
    let consensus = Consensus::open(raft, transport).await.map_err(|source| match source.kind() {
        io::ErrorKind::InvalidData => StartError::Damaged(source),
        _ => StartError::Raft { dir: options.dir.join(RAFT_DIR), source },
    })?;
    let pristine = consensus.is_pristine();
    // Everything that an earlier run knew to be agreed is in it already, and nothing else.
    let known_epoch = consensus.views().borrow().as_ref().map_or(0, |view| view.map.epoch.0);
    let shared = Arc::new(Shared {
        clock,
        timing: options.timing,
        rereplicate_after_ms: AtomicU64::new(options.timing.rereplicate_after.as_millis() as u64),
        local,
        rpc,
        consensus,
        lease: Arc::new(Lease::default()),
        callbacks,
        about: About {
            addresses,
            zone: options.zone.clone(),
            weight: options.weight,
            databases: options.databases,
        },
        dir: options.dir.clone(),
        holds_keys: OnceLock::new(),
        kill_scripts: OnceLock::new(),
        meeting: AtomicBool::new(false),
        seeds: options.join.clone(),
        identity: Mutex::new(Some(identity)),
        legacy,
        has_forgotten_legacy: AtomicBool::new(false),
        in_memory: Mutex::new(legacy),
        has_told_of_another: AtomicBool::new(false),
        known_epoch: AtomicU64::new(known_epoch),
        leading: Mutex::new(Leading::default()),
        evidence: Mutex::default(),
        askers: Mutex::default(),
        seeking: tokio::sync::Mutex::default(),
        hint: Mutex::default(),
        refused: AtomicU32::new(0),
        standing: watch::channel(Standing::Starting).0,
        beat: Notify::new(),
        look: Notify::new(),
        confirm: Notify::new(),
        events,
        answering: Default::default(),
        handed_over: Mutex::default(),
    });
    lock(&shared.leading).watch.was_stopped = shared.legacy.is_some();
    tokio::spawn(
        PeerServer::new(shared.clock.clone(), Arc::clone(&shared.local), handlers(&shared)).run(listener),
    );
    tokio::spawn(follow_views(Arc::clone(&shared)));
    let came_back = shared.local.cluster_id().is_some();
    let begun = async {
        let cluster_id = begin(&shared, &options, pristine, address).await?;
        shared.local.set_cluster_id(cluster_id);
        tokio::spawn(coordinator::run(Arc::clone(&shared)));
        tokio::spawn(coordinator::confirm(Arc::clone(&shared)));
        // Before the disk has the identity: a disk may be slow, and a node that is silent is marked down.
        tokio::spawn(heartbeat::run(Arc::clone(&shared)));
        tokio::spawn(probe::run(Arc::clone(&shared), receive_events));
        save_identity(&shared, cluster_id).await
    };
    if let Err(error) = begun.await {
        // Raft's thread and the directory's lock must be free when the caller hears of it.
        shared.consensus.shutdown().await;
        lock(&shared.identity).take();
        return Err(error);
    }
    if came_back && !options.join.is_empty() {
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            if view_with_me(&shared, FIRST_VIEW).await.is_some() {
                meet::join_late(shared, options.join, options.join_timeout).await;
            }
        });
    }
    Ok(shared)
}

/// Which cluster this is: a new one, one that took this node, or that of an earlier run.
async fn begin(
    shared: &Arc<Shared>,
    options: &ClusterOptions,
    pristine: bool,
    address: String,
) -> Result<ClusterId, StartError> {
    match (shared.local.cluster_id(), pristine) {
        (Some(_), true) => Err(StartError::LogMissing),
        (Some(cluster_id), false) => Ok(cluster_id),
        (None, true) if options.join.is_empty() => create(shared, options, address).await,
        (None, true) => join_cluster(shared, options).await,
        (None, false) => match view_with_me(shared, OLD_VIEW).await {
            Some(view) => Ok(view.map.formation()),
            None if options.join.is_empty() => Err(StartError::HalfJoined),
            None => join_cluster(shared, options).await,
        },
    }
}

async fn save_identity(shared: &Arc<Shared>, cluster_id: ClusterId) -> Result<(), StartError> {
    let on_disk = Arc::clone(shared);
    let saved = blocking(move || {
        lock(&on_disk.identity).as_mut().map_or(Ok(()), |identity| identity.set_cluster_id(cluster_id))
    });
    let refused = |source| IdentityError::Io { what: "write to", dir: shared.dir.clone(), source };
    Ok(saved.await.map_err(io::Error::other)?.map_err(refused)?)
}

async fn create(shared: &Shared, options: &ClusterOptions, address: String) -> Result<ClusterId, StartError> {
    let cluster_id = ClusterId(mint());
    let first = MapChange::Create {
        cluster_id,
        partitions: options.partitions,
        replication: options.replication,
        placement_seed: mint(),
        loss_policy: options.loss_policy,
        node: shared.me(),
        registration: shared.registration(),
    };
    let epoch = shared.consensus.create(address, first).await.map_err(StartError::Create)?;
    tracing::info!(cluster = %format_args!("{:016x}", cluster_id.0), %epoch, "created a cluster");
    Ok(cluster_id)
}

/// The node's membership is on its own disk when this returns: only then may its identity say so.
async fn join_cluster(shared: &Shared, options: &ClusterOptions) -> Result<ClusterId, StartError> {
    let request = ControlRequest::Join {
        node: shared.me(),
        registration: shared.registration(),
        databases: options.databases,
    };
    let limit = options.join_timeout;
    // The log of an earlier attempt belongs to one cluster and to no other.
    if let Some(view) = shared.view() {
        shared.local.set_cluster_id(view.map.formation());
    }
    let is_pristine = || shared.consensus.is_pristine();
    let joined = join::join(&shared.local, &options.join, &request, &shared.clock, limit, is_pristine).await;
    let epoch: Epoch = joined.map_err(|error| match error {
        JoinError::Failed(why) => StartError::Join(why),
        JoinError::ClusterGone => StartError::ClusterGone,
    })?;
    let view = view_with_me(shared, FIRST_VIEW).await.ok_or(StartError::NoMap)?;
    shared.known_epoch.store(view.map.epoch.0, Relaxed);
    tracing::info!(%epoch, "joined a cluster");
    Ok(view.map.formation())
}

async fn view_with_me(shared: &Shared, limit: Duration) -> Option<Arc<View>> {
    let mut views = shared.consensus.views();
    let knows_me = |view: &Option<Arc<View>>| {
        view.as_ref().is_some_and(|view| view.map.nodes.contains_key(&shared.me()))
    };
    timeout(limit, views.wait_for(knows_me)).await.ok()?.ok()?.clone()
}

fn handlers(shared: &Arc<Shared>) -> PeerHandlers {
    let (raft, control, peers, events) =
        (Arc::clone(shared), Arc::clone(shared), Arc::clone(shared), Arc::clone(shared));
    PeerHandlers {
        raft: Arc::new(move |peer, request| {
            let shared = Arc::clone(&raft);
            reach::note(&shared, peer.node);
            Box::pin(async move {
                if reach::is_shunned(&shared, peer.node) {
                    return Consensus::refusal("who asks cannot be reached");
                }
                shared.consensus.handle(request).await
            })
        }),
        control: Arc::new(move |peer, request| {
            let shared = Arc::clone(&control);
            reach::note(&shared, peer.node);
            Box::pin(
                async move { control::handle(&shared, peer.node, peer.cluster_id.is_some(), request).await },
            )
        }),
        data: Arc::clone(&shared.callbacks.on_connection),
        on_peer: Arc::new(move |peer, purpose, opened| {
            let is_watched = matches!(purpose, Purpose::Raft | Purpose::Control);
            if is_watched || opened {
                let watch = &mut lock(&peers.leading).watch;
                if is_watched {
                    watch.link(peer.node, peer.incarnation, opened);
                }
                if opened && peer.cluster_id.is_some() {
                    watch.meet(peer.node, peer.incarnation, peer.version, peers.clock.now());
                }
            }
            if opened {
                // One that asks to join is not believed before it has been reached there.
                if peer.cluster_id.is_some() {
                    peers.rpc.learn(peer.node, &peer.address);
                }
                peers.rpc.revive(peer.node);
            } else {
                peers.look.notify_one();
            }
        }),
        on_event: Arc::new(move |event| events.report(event)),
    }
}

/// Keeps the address book and the evidence in step with the map.
async fn follow_views(shared: Arc<Shared>) {
    let mut views = shared.consensus.views();
    let mut known = std::collections::BTreeMap::<NodeId, (String, Incarnation, bool)>::new();
    let mut known_version = 0;
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(view) = view {
            shared.local.known_as(view.map.formation());
            let version = view.map.version();
            if version > known_version {
                known_version = version;
                shared.local.raise_version(version);
                let on_disk = Arc::clone(&shared);
                let kept = blocking(move || {
                    lock(&on_disk.identity).as_mut().map_or(Ok(()), |it| it.raise_version(version))
                });
                if let Err(error) = kept.await.map_err(io::Error::other).and_then(|kept| kept) {
                    tracing::warn!(%error, "an earlier release could start in this data directory, and would damage it");
                }
            }
            known.retain(|node, _| {
                let stays = view.map.nodes.contains_key(node);
                if !stays {
                    shared.rpc.forget(*node);
                    lock(&shared.askers).remove(node);
                    lock(&shared.evidence).clear(*node);
                }
                stays
            });
            for (node, record) in view.map.nodes.iter().filter(|(node, _)| **node != shared.me()) {
                let now = (peer_address(&record.addresses), record.incarnation, record.is_up());
                if known.get(node) == Some(&now) {
                    continue;
                }
                // What a node said itself since is newer than a map that has not changed.
                if known.get(node).is_none_or(|before| before.0 != now.0) {
                    shared.rpc.learn(*node, &now.0);
                }
                lock(&shared.evidence).clear(*node);
                known.insert(*node, now);
            }
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}
