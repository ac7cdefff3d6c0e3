//! One node, put together: what its rooms share.
//!
//! For: the snapshot of the map that everyone routes by, the store, the links, and the signals between them.
//! Not here: decisions. Each has its room.

mod adopt;
mod catch_up;
mod serving;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Acquire};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::View;
use rand::Rng;
use tokio::sync::{Notify, watch};

use crate::acl::{AclLog, Gate};
use crate::admin::chronicle::Chronicle;
use crate::admin::overview::OverviewCache;
use crate::admin::slowlog::{Latency, SlowLog};
use crate::admin::stats::Stats;
use crate::cluster::{Cluster, peer_address};
use crate::command::server::Shutdown;
use crate::command::topology::TopologyCache;
use crate::config::Config;
use crate::config::live::Live;
use crate::dispatch::blocking::booths::Booths;
use crate::dispatch::blocking::lookouts::Lookouts;
use crate::dispatch::blocking::park::Gauge;
use crate::dispatch::copy_reads::CopyReads;
use crate::env::random::random;
use crate::env::{Clock, Tick};
use crate::executor::Executor;
use crate::net::clients::Registry;
use crate::net::closing::Closing;
use crate::net::connection::haul::Hauls;
use crate::net::connection::kit::Kits;
use crate::net::connection::round::Rounds;
use crate::net::crew::Crew;
use crate::net::forward::Forwards;
use crate::net::herald::Heralds;
use crate::net::peer::Latest;
use crate::net::peer::LocalPeer;
use crate::net::portion::Portions;
use crate::replication::links::Links;
use crate::saved::Left;
use crate::script::Scripts;
use crate::script::runs::Kind;
use crate::store::expire::Expiry;
use crate::store::limit::{Base, Limit};
use crate::store::{Databases, Garbage, Janitor, Store};

/// A running node.
pub struct Node {
    id: NodeId,
    clock: Clock,
    started: Tick,
    cluster: Arc<Cluster>,
    executor: Arc<Executor>,
    store: Store,
    janitor: Janitor,
    /// The memory limit.
    pub limit: Limit,
    links: Links,
    sources: Latest,
    forwards: Forwards,
    view: ArcSwap<View>,
    /// The epoch of the newest map that this node has begun to adopt.
    speaking: AtomicU64,
    /// The run of this node that the map in force shows up; 0 if none.
    adopted_run: AtomicU64,
    is_leaving: AtomicBool,
    epochs: watch::Sender<Epoch>,
    changed: Notify,
    keepers: Mutex<HashMap<NodeId, Incarnation>>,
    run_id: u64,
    /// Topology replies.
    pub topology: TopologyCache,
    /// What `INFO` and `DBSIZE` know of the map.
    pub overviews: OverviewCache,
    /// All client connections.
    pub clients: Arc<Registry>,
    /// How many commands wait here for something to come.
    pub parked: Arc<Gauge>,
    /// What commands of its clients take that wait for very many slots.
    pub wide_waits: Arc<Gauge>,
    /// How far the search for expired keys has come.
    pub expiry: Expiry,
    /// Under which names those of its own clients are known elsewhere.
    pub booths: Booths,
    /// Which of them watch for others.
    pub lookouts: Lookouts,
    /// What was read at its copies, until their primaries are told.
    pub copy_reads: CopyReads,
    /// Its settings.
    pub live: Live,
    /// What is counted.
    pub stats: Stats,
    /// Which worker serves which connection.
    pub crew: Crew,
    /// Listeners, and clients that have waited, who are still to be woken.
    pub heralds: Heralds,
    /// What the connections of each worker do together.
    pub rounds: Rounds,
    /// Those that fetch much from other nodes.
    pub hauls: Hauls,
    /// The same of those that send much.
    pub uploads: Hauls,
    /// The buffers that no connection needs at the moment.
    pub kits: Kits,
    /// The sockets of those that have ended.
    pub closing: Closing,
    /// What they hold while they wait.
    pub portions: Portions,
    /// Held while `KORUM PLAN` computes: many at once would take the threads that long requests need.
    pub planning: Arc<tokio::sync::Mutex<()>>,
    /// Commands that took long.
    pub slowlog: SlowLog,
    /// Delays.
    pub latency: Latency,
    /// What has happened to the cluster, and whether this run of the node has had all its copies.
    pub chronicle: Chronicle,
    /// Asks the process to end.
    pub shutdown: watch::Sender<bool>,
    /// How `SHUTDOWN` wants that done; unset where nobody said it.
    pub ending: OnceLock<Shutdown>,
    /// What this process has left to the next one.
    pub left: Left,
    /// What was denied.
    pub acl_log: Arc<AclLog>,
    /// What it knows of scripts.
    pub scripts: Arc<Scripts>,
    /// True when others serve what this node served: connections on which peers forward end in good order.
    pub departure: watch::Sender<bool>,
}

impl Node {
    /// A node that knows `view` and has adopted nothing yet. `recalled` are the copies that its last run has left,
    /// and what it was to need without them.
    ///
    /// # Errors
    /// When the system gives no thread, or the copies are of another cluster.
    pub fn new(
        config: &Config,
        clock: Clock,
        cluster: Arc<Cluster>,
        executor: Arc<Executor>,
        view: &Arc<View>,
        recalled: Option<(Store, Base)>,
    ) -> std::io::Result<Arc<Self>> {
        let seed = view.map.placement_seed ^ view.map.cluster_id.0;
        let (recalled, base) = recalled.unzip();
        let store =
            recalled.unwrap_or_else(|| Store::new(view.map.partitions, seed, config.limits.backlog_bytes()));
        if (store.seed(), store.len()) != (seed, view.map.partitions as usize) {
            return Err(std::io::Error::other(
                "the saved copies are of another cluster; start again without them",
            ));
        }
        let mut nothing = View::clone(view);
        nothing.map.epoch = Epoch(0);
        nothing.table.rows.iter_mut().for_each(|row| {
            (row.primary, row.era) = (None, Epoch(0));
            row.holders.clear();
            row.replica_set.clear();
        });
        let (live, scripts) = (Live::new(config), Arc::<Scripts>::default());
        let (limit, workers) = (Limit::new(store.counted_bytes(), base), usize::from(config.limits.threads));
        let node = Self {
            id: cluster.id(),
            started: clock.now(),
            store,
            janitor: Janitor::start()?,
            limit,
            links: Links::default(),
            sources: Latest::default(),
            speaking: AtomicU64::new(0),
            adopted_run: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
            forwards: Forwards::default(),
            view: ArcSwap::from_pointee(nothing),
            epochs: watch::channel(Epoch(0)).0,
            changed: Notify::new(),
            keepers: Mutex::default(),
            clients: Arc::default(),
            parked: Arc::default(),
            wide_waits: Arc::default(),
            expiry: Expiry::default(),
            booths: Booths::default(),
            lookouts: Lookouts::default(),
            copy_reads: CopyReads::new(workers),
            live,
            planning: Arc::default(),
            slowlog: SlowLog::default(),
            latency: Latency::default(),
            chronicle: Chronicle::default(),
            stats: Stats::new(workers),
            portions: Portions::new(workers),
            kits: Kits::new(workers),
            closing: Closing::new(workers),
            crew: Crew::new(workers),
            heralds: Heralds::new(workers),
            rounds: Rounds::new(workers),
            hauls: Hauls::new(workers),
            uploads: Hauls::new(workers),
            overviews: OverviewCache::new(cluster.id()),
            topology: TopologyCache::new(cluster.id()),
            run_id: random().next_u64(),
            shutdown: watch::channel(false).0,
            ending: OnceLock::new(),
            left: Left::default(),
            acl_log: Arc::clone(&scripts.denials),
            scripts,
            departure: watch::channel(false).0,
            clock,
            cluster,
            executor,
        };
        node.scripts.set_time_limit(config.limits.lua_time_limit);
        node.scripts.set_room(config.limits.script_bytes());
        let node = Arc::new(node);
        let store = Arc::downgrade(&node);
        node.cluster.tell_holds_keys(move || store.upgrade().is_none_or(|node| node.store.holds_keys()));
        let scripts = Arc::clone(&node.scripts);
        node.cluster.tell_kills(move |functions| {
            scripts.runs.kill(if functions { Kind::Function } else { Kind::Script })
        });
        node.adopt(view);
        Ok(node)
    }

    /// Who it is.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Its settings at this moment. To be asked anew each time: they may change.
    #[must_use]
    pub fn config(&self) -> arc_swap::Guard<Arc<Config>> {
        self.live.config()
    }

    /// Its clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// How long it has been running.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.clock.now().since(self.started)
    }

    /// Membership, leases and proposals.
    #[must_use]
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Where tasks run.
    #[must_use]
    pub fn executor(&self) -> &Arc<Executor> {
        &self.executor
    }

    /// Runs a task on the next worker in turn that is not busy with a slow script: so whoever wants to end the script
    /// is heard, unless all workers are.
    pub fn spawn_where_free<F>(&self, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let now = self.clock.now();
        self.executor.spawn_where(|worker| !self.scripts.runs.is_slow(worker, now), task);
    }

    /// A name of this run of the process, 40 hexadecimal digits.
    #[must_use]
    pub fn run_id(&self) -> String {
        NodeId(self.run_id).to_string()
    }

    /// All partitions.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Replication links.
    #[must_use]
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Forward connections.
    #[must_use]
    pub fn forwards(&self) -> &Forwards {
        &self.forwards
    }

    /// The same for commands of clients with keys: none before this run's first lease, or `request-timeout` after its last,
    /// unless it is stopping. Its map may be old then, and the users in it may have lost their rights.
    #[must_use]
    pub fn forwards_for_keys(&self) -> &Forwards {
        static NONE: LazyLock<Forwards> = LazyLock::new(Forwards::default);
        let until = self.cluster.lease().until();
        let is_in_touch = until > Tick(0) && self.clock.now() < until + self.config().limits.request_timeout;
        if is_in_touch || self.is_leaving() { &self.forwards } else { &NONE }
    }

    /// What it says of itself to peers.
    #[must_use]
    pub fn local_peer(&self) -> &Arc<LocalPeer> {
        self.cluster.local_peer()
    }

    /// The map in force here.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// The same for a moment: counts no reference, so that threads do not meet at the count.
    #[must_use]
    pub fn view_guard(&self) -> arc_swap::Guard<Arc<View>> {
        self.view.load()
    }

    /// Tells the epoch of each map that comes in force.
    #[must_use]
    pub fn watch_view(&self) -> watch::Receiver<Epoch> {
        self.epochs.subscribe()
    }

    /// The epoch that a peer's map must have reached to understand what this node says.
    #[must_use]
    pub fn speaking_epoch(&self) -> Epoch {
        Epoch(self.speaking.load(Acquire))
    }

    /// Connections on which this node follows others.
    #[must_use]
    pub fn sources(&self) -> &Latest {
        &self.sources
    }

    /// When a short request that begins now is answered at the latest.
    #[must_use]
    pub fn request_deadline(&self) -> Tick {
        self.clock.now() + self.config().limits.patience(0)
    }

    /// The peer address of a run of a node, while the map shows that run up.
    #[must_use]
    pub fn peer_address(&self, peer: NodeId, incarnation: Incarnation) -> Option<String> {
        let view = self.view();
        view.map.is_up_as(peer, incarnation).then(|| peer_address(&view.map.nodes[&peer].addresses))
    }

    /// Waits until the map no longer shows that run of a peer up.
    pub async fn until_gone(&self, peer: NodeId, incarnation: Incarnation) {
        let mut epochs = self.watch_view();
        while self.peer_address(peer, incarnation).is_some() && epochs.changed().await.is_ok() {}
    }

    /// A connection to a peer broke: is its process still there?
    pub fn suspect(&self, peer: NodeId, incarnation: Incarnation) {
        self.cluster.suspect(peer, incarnation);
    }

    /// Waits until the map in force here has reached `epoch`; `None` when it does not within `wait`.
    pub async fn reached(&self, epoch: Epoch, wait: Duration) -> Option<()> {
        if self.view.load().map.epoch >= epoch {
            return Some(());
        }
        self.adopted(epoch, wait).await
    }

    /// The same until clients have been told what follows from that map, too.
    pub async fn adopted(&self, epoch: Epoch, wait: Duration) -> Option<()> {
        let mut epochs = self.watch_view();
        let reached = epochs.wait_for(|&present| present >= epoch);
        tokio::time::timeout(wait, reached).await.ok()?.ok()?;
        Some(())
    }

    /// Something happened that a waiting request may have waited for.
    pub fn notify_changed(&self) {
        self.changed.notify_waiters();
    }

    /// Waits for such a thing, at most for `wait`. It counts from this call on, also before that is awaited.
    pub fn changed_within(&self, wait: Duration) -> impl Future<Output = ()> {
        let changed = self.changed.notified();
        // Time that runs out is as good a reason to look again.
        async move { tokio::time::timeout(wait, changed).await.unwrap_or_default() }
    }

    /// Drops content that is no longer wanted, somewhere where it stalls nobody.
    pub fn discard(&self, garbage: Garbage) {
        self.janitor.drop_later(garbage);
    }

    /// Who is let in here.
    #[must_use]
    pub fn gate(&self) -> Gate {
        Gate::new(&self.view.load().users, self.config().network.requirepass.0.clone())
    }

    /// Which databases there are, and which rooms they have, as the map in force says.
    #[must_use]
    pub fn databases(&self) -> Databases {
        Databases::new(self.config().limits.databases, self.view.load().map.databases())
    }
}
