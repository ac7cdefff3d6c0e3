//! A node from start to end: opens everything in order, runs until it is told to stop, leaves.
//!
//! For: which task runs on which thread, and in what order things start and stop.
//! Not here: what the tasks do.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use korum_protocol::id::Incarnation;
use korum_protocol::map::{Addresses, View};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::admin::service;
use crate::admin::stats::Counter;
use crate::cluster::lease::Timing;
use crate::cluster::liveness::Why;
use crate::cluster::{Callbacks, Cluster, ClusterOptions, Legacy, RAFT_DIR, Recall, Standing, StartError};
use crate::config::Config;
use crate::dispatch::blocking::tend;
use crate::dispatch::{functions, track};
use crate::env::Clock;
use crate::executor::{Executor, blocking, worker_number};
use crate::net::forward;
use crate::net::http::Door;
use crate::net::listener::Entrance;
use crate::net::peer::{NodeTls, PeerConnection, Purpose};
use crate::net::port::{self, PortError};
use crate::net::session::PortKind;
use crate::net::tls::{Tls, TlsError};
use crate::node::Node;
use crate::rebalance::execute;
use crate::replication::follow;
use crate::replication::primary::Waits;
use crate::saved::copies::SaveError;
use crate::saved::{self, Recalled};
use crate::store::keyspace::seconds;
use crate::store::{Store, expire, gather, limit};

/// Accepted data connections that may wait until the node is ready to serve them.
const ACCEPTED_MAX: usize = 1024;
/// How long to try to join before giving up. A node that was running when it was told to join (`CLUSTER MEET`) goes on
/// trying: nobody starts it again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time, when a node leaves, for what it executed to be acknowledged by the other holders.
const SETTLE_WAIT: Duration = Duration::from_millis(500);
/// Longest time for the map that names others as primaries.
const REPLACED_WAIT: Duration = Duration::from_secs(1);
/// Longest time for connections to end.
const CLOSE_WAIT: Duration = Duration::from_secs(1);
/// Descriptors beside those of clients: peers, files, Raft.
const OTHER_DESCRIPTORS: u64 = 1024;

/// Why the node does not run.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The cluster could not be opened or joined.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A port is taken, or not allowed.
    #[error(transparent)]
    Port(#[from] PortError),
    /// TLS is wanted and cannot be had.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Raft cannot write its log any more, or found it to contradict itself.
    #[error(
        "the agreement on the cluster map ended: {0}; see to the data directory's disk and start the node again"
    )]
    AgreementEnded(String),
    /// An operator re-formed the cluster's quorum without this node.
    #[error(
        "the cluster was re-formed without this node, which holds nothing of it any more: empty the data directory and start the node with --join"
    )]
    LeftBehind,
    /// It ended as it was told to, and what only it had is gone.
    #[error(
        "the data of this node is lost: no other node has all of it, and it could not be saved ({0}); \
         korum restore brings back a backup"
    )]
    DataLost(#[from] SaveError),
    /// Clients need a password, and nodes nothing.
    #[error(
        "requirepass would protect nothing: whoever reaches the peer port {0} joins as a node, and reads and changes \
         everything; give all nodes one secret (--secret-file FILE), or have them speak TLS (--tls-cluster yes)"
    )]
    OpenToNodes(u16),
    /// The system gives no thread, signal or poller.
    #[error("the system refused what a node needs: {0}")]
    System(#[from] io::Error),
}

/// Runs a node until `SIGTERM`, `SIGINT` or `SHUTDOWN`. To be called on the control runtime.
/// `on_ready` is shown the node once it accepts connections.
///
/// # Errors
/// When it cannot start; its text says what to do.
pub async fn run(config: Config, clock: Clock, on_ready: impl Fn(&Arc<Node>)) -> Result<(), ServerError> {
    refuse_strangers(&config)?;
    limit::choose_pages(config.limits.maxmemory);
    raise_descriptor_limit(u64::from(config.network.maxclients) + OTHER_DESCRIPTORS);
    let tls = if config.tls.is_on() { Some(open_tls(&config, &clock).await?) } else { None };
    let mut entrances = listen(&config, tls.as_ref()).await?;
    let mut signals = Signals::new()?;
    let door = Arc::new(Door::default());
    // It tells already while the node starts and joins that the process lives.
    let mut beside = open_door(&config, &door, tls.as_ref()).await?;
    if let Some(tls) = &tls {
        beside.spawn(Arc::clone(tls).watch());
    }
    let on_ready = |node: &Arc<Node>| {
        door.show(Some(Arc::clone(node)));
        on_ready(node);
    };
    // A node that gave up its cluster to join another is a new node: everything but its ports begins anew.
    while live(&config, &clock, tls.as_ref(), &mut entrances, &mut signals, on_ready).await? == End::Anew {
        door.show(None);
    }
    Ok(())
}

/// A new cluster does not begin with a password that strangers get round. One that exists goes on, since its nodes could not
/// be given a secret one after the other.
fn refuse_strangers(config: &Config) -> Result<(), ServerError> {
    let (network, cluster) = (&config.network, &config.cluster);
    let is_reached = network.bind.iter().any(|address| !address.is_loopback());
    if !is_reached || config.tls.cluster || !cluster.secret.is_empty() {
        return Ok(());
    }
    let port = network.peer_port;
    let is_new = || cluster.join.is_empty() && !config.storage.dir.join(RAFT_DIR).exists();
    if !network.requirepass.is_empty() && is_new() {
        return Err(ServerError::OpenToNodes(port));
    }
    tracing::warn!(
        port,
        "whoever reaches the peer port joins as a node, and reads and changes everything: give all nodes one secret \
         (--secret-file), or have them speak TLS (--tls-cluster)"
    );
    Ok(())
}

async fn open_tls(config: &Config, clock: &Clock) -> Result<Arc<Tls>, ServerError> {
    let (settings, clock) = (config.tls.clone(), clock.clone());
    Ok(blocking(move || Tls::open(&settings, &clock)).await.map_err(io::Error::other)??)
}

/// Accepts connections on the HTTP port, if there is one, until it is dropped.
async fn open_door(
    config: &Config,
    door: &Arc<Door>,
    tls: Option<&Arc<Tls>>,
) -> Result<JoinSet<()>, ServerError> {
    let (network, mut acceptors) = (&config.network, JoinSet::new());
    for &ip in network.bind.iter().filter(|_| network.http_port != 0) {
        let listener = port::open(SocketAddr::new(ip, network.http_port).to_string(), "http-port").await?;
        let tls = tls.filter(|_| config.tls.http).cloned();
        acceptors.spawn(Arc::clone(door).accept(listener, tls));
    }
    Ok(acceptors)
}

/// How the life of a node ended.
#[derive(PartialEq, Eq)]
enum End {
    /// The process ends too.
    Final,
    /// The data directory makes it a new node.
    Anew,
}

async fn live(
    config: &Config,
    clock: &Clock,
    tls: Option<&Arc<Tls>>,
    entrances: &mut Vec<Entrance>,
    signals: &mut Signals,
    on_ready: impl Fn(&Arc<Node>),
) -> Result<End, ServerError> {
    let executor = Executor::start(usize::from(config.limits.threads))?;
    let (accepted, waiting) = mpsc::channel(ACCEPTED_MAX);
    let (recalled, recall) = recalling(config, clock);
    let callbacks = Callbacks {
        on_connection: Arc::new(move |connection, purpose| {
            // When too many wait, the peer finds the connection closed and dials again.
            let _ = accepted.try_send((connection, purpose));
        }),
        on_reincarnation: Arc::new(|incarnation: Incarnation| {
            tracing::warn!(%incarnation, "this node was marked down; it comes back as a new run and catches up");
        }),
        recall,
    };
    let met = Cluster::seeds_in(&config.storage.dir)?;
    let has_met = !met.is_empty();
    let options = options(config, tls, met);
    let cluster = tokio::select! {
        cluster = Cluster::start(options, clock.clone(), callbacks) => match cluster {
            // Where it was told to join, somebody joined another cluster first.
            Err(StartError::ClusterGone) if has_met => return Ok(End::Anew),
            cluster => cluster?,
        },
        () = signals.asked() => {
            saved::is_told_to_end(&config.storage.dir);
            return Ok(End::Final);
        }
    };
    let mut views = cluster.views();
    let Ok(first) = views.wait_for(Option::is_some).await.map(|view| view.clone()) else {
        return Err(io::Error::other("the agreement thread ended").into());
    };
    let first = first.expect("waited for it");
    let copies = recalled.lock().unwrap_or_else(PoisonError::into_inner).take();
    let node = Node::new(config, clock.clone(), Arc::clone(&cluster), Arc::clone(&executor), &first, copies)?;

    if let Some(tls) = tls {
        node.live.speaks_tls(Arc::clone(tls));
        // What holds for the whole cluster was taken over before TLS was there.
        let moved = Arc::clone(&node);
        blocking(move || moved.live.renew_tls()).await.map_err(io::Error::other)?;
    }

    // They end with this life.
    let mut tasks = JoinSet::new();
    tasks.spawn(adopt_views(Arc::clone(&node), views));
    tasks.spawn(serve_peers(Arc::clone(&node), waiting));
    // Not on a worker, where a slow script would hold it up, and with it whoever waits for room elsewhere.
    tasks.spawn(limit::run(Arc::clone(&node)));
    executor.spawn_aside(execute::run(Arc::clone(&node)));
    executor.spawn_aside(gather::run(Arc::clone(&node)));
    executor.spawn(expire::run(Arc::clone(&node)));
    executor.spawn(tend::run(Arc::clone(&node)));
    tasks.spawn(track::guard(Arc::clone(&node)));
    tasks.spawn(functions::keep(Arc::clone(&node)));
    tasks.spawn(sample_stats(Arc::clone(&node)));
    tasks.spawn(service::watch(Arc::clone(&node)));
    let mut acceptors = JoinSet::new();
    for entrance in &*entrances {
        acceptors.spawn(entrance.clone().accept(Arc::clone(&node)));
    }
    tracing::info!(
        node = %node.id(),
        port = node.config().network.port,
        cluster_port = node.config().network.cluster_port,
        peer_port = node.config().network.peer_port,
        tls_port = node.config().tls.port,
        dir = %node.config().storage.dir.display(),
        "ready to accept connections"
    );
    if node.gate().is_open() && node.config().network.bind.iter().any(|address| !address.is_loopback()) {
        tracing::warn!(
            "clients need no password here, and other machines reach this node: set requirepass, or ACL SETUSER default \
             >PASSWORD for the whole cluster"
        );
    }
    on_ready(&node);
    let stop = until_stopped(&node, signals).await;
    if stop == Stop::Asked {
        // Whoever asked: a SHUTDOWN that fails now changes nothing any more.
        node.shutdown.send_replace(true);
        take_part(&node).await;
    }
    // A run that never took part has served nothing: what the one before left is still there, and still good.
    let ending = node.ending.get().copied().unwrap_or_default();
    let saves = stop == Stop::Asked && node.is_known() && ending.saves(&node.config());
    let mut is_taken_over = true;
    drop(acceptors);
    if stop != Stop::GivenUp {
        // Who dials now is refused, and goes elsewhere.
        entrances.clear();
    }
    let mut outcome = match stop {
        Stop::Asked => {
            tracing::info!("leaving");
            // What an earlier run left is as good as what this one would leave.
            let rests = saves || node.cluster().has_legacy();
            is_taken_over = hand_over(&node, if rests { Why::Rests } else { Why::Left }).await;
            Ok(End::Final)
        }
        Stop::Forgotten => {
            let dir = node.config().storage.dir.display().to_string();
            tracing::info!(
                %dir,
                "this node has left the cluster and holds nothing any more; to add it again, empty its directory and \
                 start it with --join"
            );
            Ok(End::Final)
        }
        Stop::GivenUp => Ok(End::Anew),
        Stop::LeftBehind => Err(ServerError::LeftBehind),
        Stop::AgreementEnded(reason) => Err(ServerError::AgreementEnded(reason)),
    };
    if outcome.is_ok() {
        node.departure.send_replace(true);
        let _ = timeout(CLOSE_WAIT, node.departure.closed()).await;
        close_clients(&node).await;
        let directory = cluster.shutdown().await;
        // Without the lease, which ended with the cluster room, nobody is answered a change that is made from here on.
        executor.stop();
        // Nor does it acknowledge anything that it does not save.
        node.sources().end();
        drop(tasks);
        if saves && let Err(error) = saved::leave(&node).await {
            if is_taken_over || !node.store().holds_keys() {
                tracing::warn!(%error, "did not save the copies: the next start has to copy them from other nodes");
            } else if ending.force {
                tracing::error!(%error, "the data of this node is lost, as SHUTDOWN FORCE accepts");
            } else {
                outcome = Err(error.into());
            }
        }
        drop(directory);
    }
    executor.stop();
    outcome
}

/// A run that registers has removed what the one before left, so it has to take part before it can leave that in turn.
/// Waits for it, for a bounded time.
async fn take_part(node: &Node) {
    let end = node.clock().now() + REPLACED_WAIT;
    let is_coming = || {
        let standing = *node.cluster().standing().borrow();
        !node.is_known() && matches!(standing, Standing::Registering | Standing::Serving)
    };
    while is_coming() && node.clock().now() < end {
        node.changed_within(Duration::from_millis(20)).await;
    }
}

/// Where the copies of the last run come to lie, and what finds them.
fn recalling(config: &Config, clock: &Clock) -> (Arc<Mutex<Option<Store>>>, Recall) {
    let recalled = Arc::new(Mutex::new(None));
    let (slot, clock) = (Arc::clone(&recalled), clock.clone());
    let (dir, backlog_bytes) = (config.storage.dir.clone(), config.limits.backlog as usize);
    let recall = move |node, run| {
        let second = seconds(clock.wall_ms());
        let Some(Recalled { author, store }) = saved::recall(&dir, node, run, backlog_bytes, second)? else {
            return Ok(None);
        };
        *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(store);
        Ok(Some(Legacy { run: author.run, seen: author.epoch }))
    };
    (recalled, Arc::new(recall))
}

/// Lets others take over without an error on any client port: what was executed here is settled and answered, what
/// was not waits, and is forwarded as soon as the map names another primary. False if nobody else has some of it.
async fn hand_over(node: &Arc<Node>, why: Why) -> bool {
    node.stop_executing();
    let mut waits = Waits::default();
    node.store().for_each(|_, partition| {
        if let Some(primary) = partition.as_primary() {
            primary.settlement(&mut waits);
        }
    });
    let _ = timeout(SETTLE_WAIT, waits.all()).await;
    if !node.cluster().leave(why).await {
        return false;
    }
    let (id, mut views) = (node.id(), node.cluster().views());
    let is_replaced = |view: &Option<Arc<View>>| {
        view.as_ref().is_some_and(|view| view.map.nodes.get(&id).is_none_or(|record| !record.is_up()))
    };
    let replaced = timeout(REPLACED_WAIT, views.wait_for(is_replaced)).await;
    matches!(&replaced, Ok(Ok(view)) if view.as_ref().is_some_and(|view| !view.holds(id)))
}

/// Every connection is answered what it has asked, and closed.
async fn close_clients(node: &Node) {
    node.clients.kill_all();
    let _ = timeout(CLOSE_WAIT, async {
        while !node.clients.is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}

/// Rates are of the last second; and clients are looked for that do not read what they listen to, or are silent.
async fn sample_stats(node: Arc<Node>) {
    let mut known_refused = 0;
    loop {
        let now = node.clock().now();
        node.stats.sample(now);
        let limits = node.config().limits.client_output_buffer_limit;
        let overruns = node.clients.close_overruns(&limits.messages(), &limits.replies(), now);
        node.stats.of(worker_number()).add(Counter::OutputOverruns, overruns as u64);
        let refused = node.stats.totals().get(Counter::RejectedConnections);
        if overruns > 0 {
            tracing::warn!(overruns, "closed clients that do not read (client-output-buffer-limit)");
        }
        if refused > known_refused {
            let maxclients = node.live.maxclients();
            tracing::warn!(
                refused = refused - known_refused,
                maxclients,
                "refused clients: there are too many"
            );
            known_refused = refused;
        }
        node.clients.wake_silent(now, node.live.timeout());
        node.links().all().iter().for_each(|link| link.stopwatch.arm());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn adopt_views(node: Arc<Node>, mut views: watch::Receiver<Option<Arc<View>>>) {
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(view) = view {
            node.adopt(&view);
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}

async fn serve_peers(node: Arc<Node>, mut accepted: mpsc::Receiver<(PeerConnection, Purpose)>) {
    while let Some((connection, purpose)) = accepted.recv().await {
        let served = Arc::clone(&node);
        // Here, where they come in order.
        let turn = (purpose == Purpose::Replication).then(|| node.sources().begin(connection.peer.node));
        node.spawn_where_free(async move {
            match (connection.rebind(), purpose) {
                (Ok(connection), Purpose::Replication) => {
                    if let Some(turn) = turn {
                        served.cluster().has_begun().await;
                        follow::follow(served, connection, turn).await;
                    }
                }
                (Ok(connection), Purpose::Forward) => forward::serve(served, connection).await,
                (Ok(_), Purpose::Raft | Purpose::Control) | (Err(_), _) => {}
            }
        });
    }
}

/// Why the node ends.
#[derive(PartialEq, Eq)]
enum Stop {
    /// A signal or `SHUTDOWN`.
    Asked,
    /// It was drained or forgotten: the map does not know it any more.
    Forgotten,
    /// It gave up its own cluster to join another.
    GivenUp,
    /// The quorum was re-formed without it.
    LeftBehind,
    /// Raft cannot go on, and why.
    AgreementEnded(String),
}

/// The signals that ask a process to end. Taken once: afterwards they end nothing by themselves.
#[cfg(not(feature = "sim"))]
struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

#[cfg(not(feature = "sim"))]
impl Signals {
    fn new() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};

        let terminate = signal(SignalKind::terminate())?;
        Ok(Self { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Waits for one of them.
    async fn asked(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// A simulation uses [`Node::shutdown`].
#[cfg(feature = "sim")]
struct Signals;

#[cfg(feature = "sim")]
impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self)
    }

    async fn asked(&mut self) {
        std::future::pending().await
    }
}

async fn until_stopped(node: &Node, signals: &mut Signals) -> Stop {
    let mut asked = node.shutdown.subscribe();
    let mut standing = node.cluster().standing();
    let has_ended = |standing: &Standing| {
        matches!(standing, Standing::Forgotten | Standing::GivenUp | Standing::LeftBehind)
    };
    tokio::select! {
        () = signals.asked() => Stop::Asked,
        _ = asked.wait_for(|&is_asked| is_asked) => Stop::Asked,
        reason = node.cluster().ended() => Stop::AgreementEnded(reason),
        standing = standing.wait_for(has_ended) => match standing.as_deref() {
            Ok(Standing::GivenUp) => Stop::GivenUp,
            Ok(Standing::LeftBehind) => Stop::LeftBehind,
            _ => Stop::Forgotten,
        },
    }
}

async fn listen(config: &Config, tls: Option<&Arc<Tls>>) -> Result<Vec<Entrance>, ServerError> {
    let network = &config.network;
    let ports = [
        (network.port, PortKind::Client, None, "port"),
        (network.cluster_port, PortKind::Cluster, None, "cluster-port"),
        (config.tls.port, PortKind::Client, tls, "tls-port"),
        (config.tls.cluster_port, PortKind::Cluster, tls, "tls-cluster-port"),
    ];
    let mut entrances = Vec::new();
    for (number, port, tls, setting) in ports.into_iter().filter(|(number, ..)| *number != 0) {
        for &ip in &network.bind {
            let listener = Arc::new(port::open(SocketAddr::new(ip, number).to_string(), setting).await?);
            entrances.push(Entrance { listener, port, tls: tls.cloned() });
        }
    }
    Ok(entrances)
}

/// `met`: where the node of the data directory was told to join while it ran.
fn options(config: &Config, tls: Option<&Arc<Tls>>, met: Vec<String>) -> ClusterOptions {
    let (network, cluster, timing) = (&config.network, &config.cluster, &config.timing);
    let join_timeout = if met.is_empty() { JOIN_TIMEOUT } else { Duration::MAX };
    let join: Vec<String> = met.into_iter().chain(cluster.join.iter().map(ToString::to_string)).collect();
    let bind = network.bind.first().copied().unwrap_or(IpAddr::from([127, 0, 0, 1]));
    ClusterOptions {
        dir: config.storage.dir.clone(),
        listen: SocketAddr::new(bind, network.peer_port).to_string(),
        addresses: Addresses {
            host: announced_host(config, bind, join.first()),
            peer_host: network.announce_peer_host.clone(),
            client: announced_port(network.announce_port, network.port),
            cluster: announced_port(network.announce_cluster_port, network.cluster_port),
            peer: announced_port(network.announce_peer_port, network.peer_port),
            client_tls: announced_port(config.tls.announce_port, config.tls.port),
            cluster_tls: announced_port(config.tls.announce_cluster_port, config.tls.cluster_port),
        },
        join,
        join_timeout,
        zone: cluster.zone.clone(),
        weight: cluster.weight,
        databases: config.limits.databases,
        partitions: cluster.partitions,
        replication: cluster.replication,
        loss_policy: cluster.loss_policy,
        timing: Timing {
            heartbeat: timing.heartbeat,
            lease: timing.lease,
            confirm_window: timing.confirm_window,
            drift_permille: u32::from(timing.drift_percent) * 10,
            drift_fixed: timing.drift_margin,
            rereplicate_after: cluster.rereplicate_after,
            raft_heartbeat: timing.raft_heartbeat,
            raft_election: timing.raft_election,
            ..Timing::default()
        },
        connect_timeout: network.connect_timeout,
        tls: NodeTls { own: tls.cloned(), is_between_nodes: config.tls.cluster },
        peer_version: cluster.peer_version,
        secret: (!cluster.secret.is_empty()).then(|| cluster.secret.0.clone().into()),
    }
}

/// What others are told: what was set, else what is listened on. A port that is off stays so.
fn announced_port(set: u16, listened: u16) -> u16 {
    if set == 0 || listened == 0 { listened } else { set }
}

/// What others are told: what was set, else the address that is listened on, else the one that leads to
/// the cluster that is joined.
fn announced_host(config: &Config, bind: IpAddr, seed: Option<&String>) -> String {
    if !config.network.announce_host.is_empty() {
        return config.network.announce_host.clone();
    }
    if !bind.is_unspecified() {
        return bind.to_string();
    }
    let towards = seed.and_then(|seed| {
        let socket = UdpSocket::bind((bind, 0)).ok()?;
        // Connecting a datagram socket sends nothing; it only picks the way.
        socket.connect(seed).ok()?;
        Some(socket.local_addr().ok()?.ip().to_string())
    });
    towards.unwrap_or_else(|| {
        tracing::warn!(
            "listening on all addresses, announcing 127.0.0.1: set --announce-host for other machines"
        );
        "127.0.0.1".to_owned()
    })
}

fn raise_descriptor_limit(wanted: u64) {
    match rlimit::increase_nofile_limit(wanted) {
        Ok(limit) if limit < wanted => {
            tracing::warn!(limit, wanted, "fewer file descriptors than maxclients needs; raise ulimit -n");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot raise the limit of file descriptors"),
    }
}
