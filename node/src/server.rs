//! A node from start to end: opens everything in order, runs until it is told to stop, leaves.
//!
//! For: which task runs on which thread, and in what order things start and stop.
//! Not here: what the tasks do, what is opened (`open`) and taken up (`recall`), taking leave (`stop`).

mod open;
mod recall;
mod stop;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::Incarnation;
use korum_protocol::map::View;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::open::{listen, open_door, open_tls, options, raise_descriptor_limit, refuse_strangers};
use self::recall::recalling;
use self::stop::{Signals, Stop, close_clients, hand_over, take_part, until_stopped};
use crate::admin::service;
use crate::admin::stats::Counter;
use crate::cluster::liveness::Why;
use crate::cluster::{Callbacks, Cluster, StartError};
use crate::config::Config;
use crate::dispatch::blocking::tend;
use crate::dispatch::{copy_reads, functions, track};
use crate::env::Clock;
use crate::executor::{Executor, blocking, lock, worker_number};
use crate::net::connection::round;
use crate::net::herald;
use crate::net::http::Door;
use crate::net::listener::Entrance;
use crate::net::peer::{Latest, PeerConnection, Purpose};
use crate::net::port::PortError;
use crate::net::tls::{Tls, TlsError};
use crate::net::{crew, forward};
use crate::node::Node;
use crate::rebalance::execute;
use crate::replication::follow;
use crate::saved;
use crate::saved::copies::SaveError;
use crate::store::{expire, gather, limit, reclaim};

/// Accepted data connections that may wait until the node is ready to serve them.
const ACCEPTED_MAX: usize = 1024;
/// How often a join begins again because it has met another cluster: its addresses may be those of two.
const JOINS_MAX: usize = 32;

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
    raise_descriptor_limit(&config);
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
    let mut joins = 0..JOINS_MAX;
    loop {
        match live(&config, &clock, tls.as_ref(), &mut entrances, &mut signals, on_ready).await {
            Ok(End::Anew) => door.show(None),
            // Where it was told to join, somebody joined another cluster first, or re-formed the quorum.
            Err(ServerError::Start(StartError::ClusterGone)) if joins.next().is_some() => {}
            ended => return ended.map(drop),
        }
    }
}

/// How the life of a node ended.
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
    let executor = Executor::start(usize::from(config.limits.threads), config.tls.has_clients())?;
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
    let options = options(config, tls, Cluster::seeds_in(&config.storage.dir)?);
    let cluster = tokio::select! {
        cluster = Cluster::start(options, clock.clone(), callbacks) => cluster?,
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
    let copies = lock(&recalled).take();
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
    // In turns with that: evicting makes the gaps that this closes, and must not outrun it on a busy machine.
    tasks.spawn(gather::run(Arc::clone(&node)));
    tasks.spawn(reclaim::run(Arc::clone(&node)));
    executor.spawn_aside(execute::run(Arc::clone(&node)));
    executor.spawn_on_each(|worker| round::run(Arc::clone(&node), worker));
    executor.spawn_on_each(|worker| herald::run(Arc::clone(&node), worker));
    tasks.spawn(crew::run(Arc::clone(&node)));
    executor.spawn(expire::run(Arc::clone(&node)));
    executor.spawn_aside(tend::run(Arc::clone(&node)));
    tasks.spawn(track::guard(Arc::clone(&node)));
    tasks.spawn(copy_reads::tell(Arc::clone(&node)));
    tasks.spawn(functions::keep(Arc::clone(&node)));
    tasks.spawn(sample_stats(Arc::clone(&node)));
    tasks.spawn(service::watch(Arc::clone(&node)));
    let mut acceptors = JoinSet::new();
    for entrance in &*entrances {
        entrance.open(&node, &mut acceptors);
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
    let ending = node.ending.get().copied().unwrap_or_default();
    let saves = stop == Stop::Asked && cluster.in_memory().is_some() && ending.saves(&node.config());
    let mut is_taken_over = true;
    drop(acceptors);
    if stop != Stop::GivenUp {
        // Who dials now is refused, and goes elsewhere.
        entrances.drain(..).for_each(|entrance| entrance.acceptor.close());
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
            node.stop_executing();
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
        if let Some(timeout) = node.live.timeout() {
            node.clients.wake_silent(now, timeout);
        }
        node.kits.tidy();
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
    let forwarders = Latest::default();
    while let Some((connection, purpose)) = accepted.recv().await {
        let served = Arc::clone(&node);
        // Here, where they come in order.
        let tenure = match purpose {
            Purpose::Replication => node.sources().begin(connection.peer.node),
            Purpose::Forward => forwarders.begin(connection.peer.node),
            Purpose::Raft | Purpose::Control => continue,
        };
        node.spawn_where_free(async move {
            let Ok(connection) = connection.rebind() else { return };
            if purpose == Purpose::Replication {
                served.cluster().has_begun().await;
                follow::follow(served, connection, tenure).await;
            } else {
                forward::serve(served, connection, tenure).await;
            }
        });
    }
}
