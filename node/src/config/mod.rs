//! What an operator may set, one struct per concern.
//!
//! For: a checked [`Config`] from flags, environment and file, and what `CONFIG GET` and `CONFIG SET` speak of.
//! Not here: anything that acts on a setting.
//! Next: `settings` is the list of all settings, `load` joins the sources, `derive` completes and checks,
//! `live` is the config of a running node.
//!
//! A new setting is a field here with its default, and a line in `settings`.

mod allowed;
mod derive;
pub mod form;
pub mod live;
mod load;
mod parameter;
pub mod rewrite;
mod settings;
pub mod value;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use korum_protocol::limits;
use korum_protocol::map::LossPolicy;
use korum_protocol::peer::frame::VERSION;

use crate::cluster::lease;
use crate::replication::primary::CHUNK_BYTES;

pub use form::{OutputLimits, Share};
pub use load::{Action, ConfigError};
pub use value::{AuthClients, CertificateUser, Consistency, HostPort, LogFormat, Secret};

/// Distance from the client port to the cluster port, unless one is given.
pub const CLUSTER_PORT_OFFSET: u16 = 10_000;
/// Distance from the client port to the peer port, unless one is given.
pub const PEER_PORT_OFFSET: u16 = 20_000;
/// The part of the memory limit that each of these takes at most, since no eviction makes them smaller: backlogs, the
/// names of keys that clients keep; and scripts half of it.
const BESIDE_PART: u64 = 16;

/// Everything that can be set. Complete and checked when it comes from [`Config::load`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Config {
    /// The file that it was read from; empty if from none.
    pub file: PathBuf,
    /// The settings that stood in it, by flag.
    pub in_file: BTreeSet<&'static str>,
    /// Where it listens, and whom it lets in.
    pub network: Network,
    /// The same with TLS.
    pub tls: TlsSettings,
    /// Where it keeps what must survive a restart.
    pub storage: Storage,
    /// Its place in a cluster.
    pub cluster: Cluster,
    /// How fast failures are seen.
    pub timing: Timing,
    /// What it never goes over.
    pub limits: Limits,
    /// How fast data moves.
    pub rebalance: Rebalance,
    /// What it tells of itself.
    pub log: Log,
}

/// Where a node listens, and whom it lets in.
#[derive(Clone, PartialEq, Debug)]
pub struct Network {
    /// Addresses to listen on.
    pub bind: Vec<IpAddr>,
    /// Client port; 0 turns it off.
    pub port: u16,
    /// Cluster port; 0 turns it off.
    pub cluster_port: u16,
    /// Peer port.
    pub peer_port: u16,
    /// Port for metrics, health checks and the page; 0 turns it off.
    pub http_port: u16,
    /// Metrics are told without the password.
    pub http_open_metrics: bool,
    /// Host that clients are told; empty when it has to be found out at start.
    pub announce_host: String,
    /// Host that other nodes are told; empty when it is the same.
    pub announce_peer_host: String,
    /// Client port that others are told, where addresses are translated on the way; 0 means [`Network::port`].
    pub announce_port: u16,
    /// The same for the cluster port; without effect while that is turned off.
    pub announce_cluster_port: u16,
    /// The same for the peer port.
    pub announce_peer_port: u16,
    /// Most client connections, over both client-facing ports.
    pub maxclients: u32,
    /// An idle client is closed after this; zero means never.
    pub timeout: Duration,
    /// Distance of TCP keep-alive probes; zero turns them off.
    pub tcp_keepalive: Duration,
    /// Longest wait for a connection to another node.
    pub connect_timeout: Duration,
    /// Password of the default user; empty when none is asked for.
    pub requirepass: Secret,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            // Loopback: a cache without a password must be opened to the network on purpose.
            bind: vec![IpAddr::V4(Ipv4Addr::LOCALHOST)],
            port: 6379,
            cluster_port: 6379 + CLUSTER_PORT_OFFSET,
            peer_port: 6379 + PEER_PORT_OFFSET,
            // Off: a node opens no port that nobody asked for.
            http_port: 0,
            http_open_metrics: false,
            announce_host: String::new(),
            announce_peer_host: String::new(),
            announce_port: 0,
            announce_cluster_port: 0,
            announce_peer_port: 0,
            maxclients: 10_000,
            timeout: Duration::ZERO,
            tcp_keepalive: Duration::from_secs(300),
            connect_timeout: Duration::from_secs(1),
            requirepass: Secret::default(),
        }
    }
}

/// Where a node speaks TLS, who it is there, and whom it trusts.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TlsSettings {
    /// Client port with TLS; 0 turns it off.
    pub port: u16,
    /// Cluster port with TLS; 0 turns it off.
    pub cluster_port: u16,
    /// Client port with TLS that others are told, where addresses are translated on the way; 0 means [`TlsSettings::port`].
    pub announce_port: u16,
    /// The same for the cluster port with TLS.
    pub announce_cluster_port: u16,
    /// File with this node's certificate and those between it and the authority, PEM.
    pub cert_file: PathBuf,
    /// File with the key of that certificate, PEM.
    pub key_file: PathBuf,
    /// File with the certificates of the authorities that clients and other nodes are trusted by, PEM.
    pub ca_cert_file: PathBuf,
    /// Whether clients show a certificate.
    pub auth_clients: AuthClients,
    /// Which user a client is that has shown one.
    pub auth_clients_user: CertificateUser,
    /// The peer port speaks TLS, and so do connections to the other nodes' peer ports.
    pub cluster: bool,
    /// The HTTP port speaks TLS.
    pub http: bool,
}

impl TlsSettings {
    /// Is there anything that speaks TLS?
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.has_clients() || self.cluster || self.http
    }

    /// Is there a port at which clients speak it?
    #[must_use]
    pub fn has_clients(&self) -> bool {
        self.port != 0 || self.cluster_port != 0
    }
}

/// Where a node keeps what must survive a restart: its identity, the Raft log, and its copies after a planned stop.
#[derive(Clone, PartialEq, Debug)]
pub struct Storage {
    /// Data directory; created when missing.
    pub dir: PathBuf,
    /// A planned stop writes the copies there, for the next start.
    pub save_on_stop: bool,
    /// Longest time for that; then the next start has to copy from other nodes.
    pub shutdown_timeout: Duration,
}

impl Default for Storage {
    fn default() -> Self {
        // As long as container engines wait before they end a process the hard way.
        Self { dir: PathBuf::new(), save_on_stop: true, shutdown_timeout: Duration::from_secs(10) }
    }
}

/// A node's place in a cluster. What is marked *creation* counts only when a new cluster is made.
#[derive(Clone, PartialEq, Debug)]
pub struct Cluster {
    /// Nodes of the cluster to join; empty starts or continues a cluster of its own.
    pub join: Vec<HostPort>,
    /// Number of partitions, a power of two in 64..=16384 (creation).
    pub partitions: u32,
    /// Wanted copies of each partition (creation).
    pub replication: u8,
    /// Failure domain; equal labels share one.
    pub zone: String,
    /// Share of the data, 1..=16.
    pub weight: u8,
    /// What peers prove to know; empty when the peer port asks for nothing.
    pub secret: Secret,
    /// File that holds the secret.
    pub secret_file: PathBuf,
    /// What happens to a partition whose holders are all gone (creation).
    pub loss_policy: LossPolicy,
    /// Newest version of the peer protocol that it speaks with other nodes.
    pub peer_version: u8,
    /// A node that is down for this long is no longer counted on.
    pub rereplicate_after: Duration,
    /// A replica that does not acknowledge for this long is dropped from its partitions.
    pub replica_timeout: Duration,
    /// When a write is answered.
    pub consistency: Consistency,
    /// A transaction on the client port whose keys are in several slots is run as a unit for each, not refused.
    pub cross_slot_transactions: bool,
    /// `CLUSTER SLOTS`, `SHARDS` and `NODES` list replicas too.
    pub topology_replicas: bool,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            join: Vec::new(),
            partitions: 4096,
            replication: 2,
            zone: String::new(),
            weight: 1,
            secret: Secret::default(),
            secret_file: PathBuf::new(),
            loss_policy: LossPolicy::Empty,
            peer_version: VERSION,
            rereplicate_after: lease::Timing::default().rereplicate_after,
            replica_timeout: Duration::from_secs(2),
            consistency: Consistency::Strong,
            cross_slot_transactions: false,
            topology_replicas: false,
        }
    }
}

/// How fast failures are seen. Smaller is faster, and takes pauses of the machine for failures sooner.
#[derive(Clone, PartialEq, Debug)]
pub struct Timing {
    /// Distance of the heartbeats to the leader.
    pub heartbeat: Duration,
    /// How long a granted lease lasts, from the moment its heartbeat was sent.
    pub lease: Duration,
    /// Fixed part of the margin for clocks that run at different speeds.
    pub drift_margin: Duration,
    /// Proportional part of that margin, percent of the lease.
    pub drift_percent: u8,
    /// A leader grants leases only while a quorum confirmed it within this time.
    pub confirm_window: Duration,
    /// Distance of Raft's own heartbeats, and the longest time for one of its requests: a busy machine
    /// of two cores keeps to it, and a silent leader is still replaced in well under two seconds.
    pub raft_heartbeat: Duration,
    /// Shortest election timeout; the longest is half as long again.
    pub raft_election: Duration,
    /// A node whose peer port refuses is replaced at once; not for networks that reset and refuse for a living one.
    pub trust_refusals: bool,
}

impl Default for Timing {
    fn default() -> Self {
        let usual = lease::Timing::default();
        Self {
            heartbeat: usual.heartbeat,
            lease: usual.lease,
            drift_margin: usual.drift_fixed,
            drift_percent: (usual.drift_permille / 10) as u8,
            confirm_window: usual.confirm_window,
            raft_heartbeat: usual.raft_heartbeat,
            raft_election: usual.raft_election,
            trust_refusals: usual.trusts_refusals,
        }
    }
}

/// What a node never goes over.
#[derive(Clone, PartialEq, Debug)]
pub struct Limits {
    /// Memory for data, bytes; 0 sets no limit.
    pub maxmemory: u64,
    /// What gives way when it is reached: one of [`live::POLICIES`].
    pub maxmemory_policy: String,
    /// Longest bulk string of a request, bytes.
    pub proto_max_bulk_len: u64,
    /// Most unparsed bytes of one connection.
    pub client_query_buffer_limit: u64,
    /// Most unsent bytes of one connection; a client that does not read is closed.
    pub client_output_buffer_limit: OutputLimits,
    /// Most memory for requests and replies of all clients; those that hold most are closed.
    pub maxmemory_clients: Share,
    /// Most keys that clients may keep and are remembered for; 0 sets no limit.
    pub tracking_table_max_keys: u64,
    /// A script that runs for longer is ended.
    pub lua_time_limit: Duration,
    /// Memory for the backlogs of all partitions, bytes; 0 keeps none. See [`Self::backlog_bytes`].
    pub backlog: u64,
    /// Databases that clients choose from with `SELECT`.
    pub databases: u16,
    /// Worker threads; the number of cores, unless given.
    pub threads: u16,
    /// Connections go to other workers as the load asks for it (`net::crew`).
    pub adaptive_threads: bool,
    /// Longest wait for acknowledgements, forwards and frozen partitions before a request is answered with an error.
    pub request_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            maxmemory: 0,
            maxmemory_policy: "noeviction".to_owned(),
            proto_max_bulk_len: limits::BULK_BYTES_MAX as u64,
            client_query_buffer_limit: limits::QUERY_BUFFER_BYTES_MAX as u64,
            client_output_buffer_limit: OutputLimits::default(),
            // Many slow clients with a reply of some MiB each; more than that is an attack, or a mistake.
            maxmemory_clients: Share::Percent(25),
            tracking_table_max_keys: 1_000_000,
            lua_time_limit: crate::script::cache::TIME_LIMIT,
            // Half a minute of 70,000 writes per second: until then a copy that was away may come back.
            backlog: 16 << 20,
            databases: crate::store::database::DATABASES,
            threads: 0,
            adaptive_threads: true,
            request_timeout: Duration::from_secs(5),
        }
    }
}

impl Limits {
    /// What the backlogs of all partitions may take together, bytes.
    #[must_use]
    pub fn backlog_bytes(&self) -> usize {
        self.beside_keys_bytes().min(self.backlog as usize)
    }

    /// What the scripts that are kept may take, bytes.
    #[must_use]
    pub fn script_bytes(&self) -> usize {
        self.beside_keys_bytes() / 2
    }

    /// What any one thing may take that is kept beside the keys, bytes.
    #[must_use]
    pub fn beside_keys_bytes(&self) -> usize {
        if self.maxmemory == 0 { usize::MAX } else { (self.maxmemory / BESIDE_PART) as usize }
    }

    /// Longest wait for other nodes of a request that carries so many bytes.
    #[must_use]
    pub fn patience(&self, bytes: usize) -> Duration {
        self.request_timeout + transfer_time(bytes)
    }
}

/// How long so many bytes may be on their way to another node: 8 MB a second come through a slow network, and while the
/// system has to find memory for them.
#[must_use]
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 / 8)
}

/// How fast data moves between nodes.
#[derive(Clone, PartialEq, Debug)]
pub struct Rebalance {
    /// Most bytes that one node sends to another each second; 0 sets no limit.
    pub bytes_per_second: u64,
    /// Most partitions that one node brings to the same target at a time, from the first question to the cutover.
    pub concurrent_partitions: u16,
    /// Bytes of what is read of a partition at once; a collection of some times as many is sent in parts. Not a setting:
    /// simulations take small ones, so that their small collections are large.
    pub chunk_bytes: usize,
}

impl Default for Rebalance {
    fn default() -> Self {
        // Slow enough for clients not to notice it much on small machines; several nodes bring data to one at a time.
        Self { bytes_per_second: 16 << 20, concurrent_partitions: 512, chunk_bytes: CHUNK_BYTES }
    }
}

/// What a node tells of itself.
#[derive(Clone, PartialEq, Debug)]
pub struct Log {
    /// A level (`info`) or filters of tracing (`korum_node=debug,openraft=warn`).
    pub level: String,
    /// Commands that take more microseconds are logged as slow; -1 turns that off.
    pub slowlog_log_slower_than: i64,
    /// Slow commands that are kept.
    pub slowlog_max_len: u32,
    /// What takes as long is noted as a delay; zero turns that off.
    pub latency_monitor_threshold: Duration,
    /// It is counted how long commands take.
    pub latency_tracking: bool,
    /// Which percentiles of that are told, with blanks between them.
    pub latency_tracking_info_percentiles: String,
    /// Events of keys that are published: Redis' letters.
    pub notify_keyspace_events: String,
    /// How a line looks.
    pub format: LogFormat,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            level: "info".to_owned(),
            slowlog_log_slower_than: 10_000,
            slowlog_max_len: 128,
            latency_monitor_threshold: Duration::ZERO,
            latency_tracking: true,
            latency_tracking_info_percentiles: "50 99 99.9".to_owned(),
            notify_keyspace_events: String::new(),
            format: LogFormat::Text,
        }
    }
}

#[cfg(test)]
#[path = "page_tests.rs"]
mod settings_page;
