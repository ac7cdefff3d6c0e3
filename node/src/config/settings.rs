//! The list of all settings: data, not code.
//!
//! For: giving every setting one name in the file (`[network] cluster_port`), as a flag (`--cluster-port`), in the
//! environment (`KORUM_CLUSTER_PORT`) and for `CONFIG GET`. All of these, `--help` and `SETTINGS.md` are made of it.
//! Not here: reading of values (`value`, `form`), the order of the sources (`load`), names of Redis that mean nothing
//! here (`parameter`).
//!
//! A line is: field, name, kind, `live` if `CONFIG SET` may change it, what it takes, what it does.
//! Whoever reads a live setting asks `node.config()` each time; what else a new value wants done, `dispatch::settings`
//! does. `KORUM_WRITE=1 cargo test -p korum-node settings` writes `SETTINGS.md` anew.

use std::time::Duration;

use korum_protocol::limits::REPLICATION_MAX;
use korum_protocol::map::{DATABASES_MAX, LossPolicy};
use korum_protocol::peer::frame::{VERSION, VERSION_MIN};

use super::allowed::Allowed;
use super::derive::THREADS_MAX;
use super::form::*;
use super::live::POLICIES;
use super::value::*;
use super::{Config, Consistency, LogFormat};

/// One setting.
pub struct Setting {
    /// Table of the file it stands in.
    pub section: &'static str,
    /// Its name in that table.
    pub key: &'static str,
    /// Its name for `CONFIG`, and its long flag, without dashes.
    pub flag: &'static str,
    /// What it does, for `--help`.
    pub help: &'static str,
    /// May change while the node runs.
    pub is_live: bool,
    /// How its value is written.
    pub kind: Kind,
    read: fn(&mut Config, &str) -> Result<(), Allowed>,
    show: fn(&Config) -> Option<toml::Value>,
    plain: fn(&Config) -> String,
}

impl Setting {
    /// The setting that is called so, in whatever case.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.flag.eq_ignore_ascii_case(name))
    }

    /// Its name in the environment.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("KORUM_{}", self.flag.replace('-', "_").to_ascii_uppercase())
    }

    /// Reads a text into the config.
    ///
    /// # Errors
    /// What is allowed.
    pub fn read(&self, config: &mut Config, text: &str) -> Result<(), Allowed> {
        let unit = match self.kind {
            Kind::Seconds => "s",
            Kind::Millis => "ms",
            _ => "",
        };
        let is_bare = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_bare && !unit.is_empty() {
            return (self.read)(config, &format!("{text}{unit}"));
        }
        (self.read)(config, text)
    }

    /// Its value for the file; `None` where there is nothing to say, or nobody is to read it.
    #[must_use]
    pub fn show(&self, config: &Config) -> Option<toml::Value> {
        (self.show)(config)
    }

    /// Its value as `CONFIG GET` tells it. A secret is told where it can be changed: who may ask may change it.
    #[must_use]
    pub fn plain(&self, config: &Config) -> String {
        let text = (self.plain)(config);
        match self.kind {
            Kind::Secret if !self.is_live => String::new(),
            Kind::Seconds | Kind::Millis => {
                let ms = time(&text).as_ref().map_or(0, Duration::as_millis) as u64;
                ms.div_ceil(self.kind.unit_ms()).to_string()
            }
            _ => text,
        }
    }

    /// What it takes, for the page.
    #[cfg(test)]
    pub fn allowed(&self) -> Option<Allowed> {
        // No value has a zero byte in it.
        (self.read)(&mut Config::default(), "\0").err()
    }
}

/// How a value is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// As it is.
    One,
    /// May be repeated on the command line.
    Many,
    /// May be given without a value, which means yes.
    Switch,
    /// Never quoted in errors, nor printed.
    Secret,
    /// A time; a bare number is of seconds, as Redis has it.
    Seconds,
    /// A time; a bare number is of milliseconds, as Redis has it.
    Millis,
    /// In parts; those that are not named stay as they are.
    Parts,
}

impl Kind {
    /// What a bare number stands for, ms; 0 where it is none of time.
    #[must_use]
    pub fn unit_ms(self) -> u64 {
        match self {
            Kind::Seconds => 1000,
            Kind::Millis => 1,
            Kind::One | Kind::Many | Kind::Switch | Kind::Secret | Kind::Parts => 0,
        }
    }
}

macro_rules! is_live {
    () => {
        false
    };
    (live) => {
        true
    };
}

macro_rules! settings {
    ($($section:ident . $key:ident $flag:literal $kind:ident $($live:ident)? ($read:expr) $help:literal;)*) => {
        /// All settings, in the order in which they are printed.
        pub static SETTINGS: &[Setting] = &[$(Setting {
            section: stringify!($section),
            key: stringify!($key),
            flag: $flag,
            help: $help,
            is_live: is_live!($($live)?),
            kind: Kind::$kind,
            read: |config, text| {
                config.$section.$key = $read(text)?;
                Ok(())
            },
            show: |config| config.$section.$key.show(),
            plain: |config| config.$section.$key.plain(),
        },)*];
    };
}

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
/// Longest time in seconds that Redis takes, ms.
const LONG: u64 = i32::MAX as u64 * 1000;
const GIB: u64 = 1 << 30;
pub(super) const LOSS: &[(&str, LossPolicy)] =
    &[("empty", LossPolicy::Empty), ("refuse", LossPolicy::Refuse)];
const CONSISTENCY: &[(&str, Consistency)] = &[("strong", Consistency::Strong), ("async", Consistency::Async)];
const FORMATS: &[(&str, LogFormat)] = &[("text", LogFormat::Text), ("json", LogFormat::Json)];

fn policy(text: &str) -> Result<String, Allowed> {
    let found = POLICIES.iter().find(|name| name.eq_ignore_ascii_case(text));
    found.map(|name| (*name).to_owned()).ok_or_else(|| Allowed::OneOf(POLICIES.to_vec()))
}

settings! {
    network.bind "bind" Many (addresses) "Address to listen on; repeat for several";
    network.port "port" One (number(0, 65535)) "Client port; 0 turns it off, where there is a tls-port";
    network.cluster_port "cluster-port" One (number(0, 65535)) "Port for cluster-aware clients: port + 10000 unless given, 0 turns it off";
    network.peer_port "peer-port" One (number(1, 65535)) "Port for other nodes: port + 20000 unless given";
    network.http_port "http-port" One (number(0, 65535)) "Port for metrics, health checks and a page to look at: 0 turns it off";
    network.http_open_metrics "http-open-metrics" Switch live (yes_no) "Tell metrics without the password of requirepass";
    network.announce_host "announce-host" One (host) "Host that clients are told, and other nodes too unless there is another for them";
    network.announce_peer_host "announce-peer-host" One (host) "Host that other nodes are told, where it is another than that for clients";
    network.announce_port "announce-port" One (number(0, 65535)) "Client port that others are told: 0 means the one listened on";
    network.announce_cluster_port "announce-cluster-port" One (number(0, 65535)) "Cluster port that clients are told: 0 means the one listened on";
    network.announce_peer_port "announce-peer-port" One (number(0, 65535)) "Peer port that other nodes are told: 0 means the one listened on";
    network.maxclients "maxclients" One live (number(1, 1_000_000)) "Most client connections";
    network.timeout "timeout" Seconds live (duration(0, LONG)) "Close a client that is idle for this long; 0 means never";
    network.tcp_keepalive "tcp-keepalive" Seconds live (duration(0, LONG)) "Ask a client that is silent for this long whether its machine is there; 0 turns that off";
    network.connect_timeout "connect-timeout" One live (duration(10, HOUR)) "Longest wait for a connection to another node";
    network.requirepass "requirepass" Secret live (secret) "Password that clients give with AUTH";

    tls.port "tls-port" One (number(0, 65535)) "Client port with TLS: 0 turns it off";
    tls.cluster_port "tls-cluster-port" One (number(0, 65535)) "Port with TLS for cluster-aware clients: tls-port + 10000 unless given, 0 turns it off";
    tls.announce_port "announce-tls-port" One (number(0, 65535)) "Client port with TLS that others are told: 0 means the one listened on";
    tls.announce_cluster_port "announce-tls-cluster-port" One (number(0, 65535)) "Cluster port with TLS that clients are told: 0 means the one listened on";
    tls.cert_file "tls-cert-file" One live (path_or_none) "File with the certificate of this node (PEM)";
    tls.key_file "tls-key-file" One live (path_or_none) "File with the key of that certificate (PEM)";
    tls.ca_cert_file "tls-ca-cert-file" One live (path_or_none) "File with the authorities that clients and other nodes have their certificates from (PEM)";
    tls.auth_clients "tls-auth-clients" One live (one_of(AuthClients::WORDS)) "Clients with TLS show a certificate: yes, no or optional";
    tls.auth_clients_user "tls-auth-clients-user" One live (one_of(CertificateUser::WORDS)) "CN: a client is the user that its certificate's common name says";
    tls.cluster "tls-cluster" Switch (yes_no) "Speak TLS with the other nodes; the same on all of them";
    tls.http "tls-http" Switch (yes_no) "Speak TLS on the port for metrics, health checks and the page";

    storage.dir "dir" One (path) "Data directory: a per-user one for this port unless given";
    storage.save_on_stop "save-on-stop" Switch live (yes_no) "Write the data to the data directory at a planned stop, for the next start";
    storage.shutdown_timeout "shutdown-timeout" Seconds live (duration(0, LONG)) "Longest time to write the data at a planned stop";

    cluster.join "join" Many (host_ports) "Client address of a node whose cluster to join; repeat for several";
    cluster.partitions "partitions" One (power_of_two(64, 16384)) "Number of partitions of a new cluster";
    cluster.replication "replication" One (number(1, u64::from(REPLICATION_MAX))) "Copies of each partition in a new cluster";
    cluster.zone "zone" One (label) "Failure domain of this node";
    cluster.weight "weight" One (number(1, 16)) "Share of the data that this node takes";
    cluster.secret "secret" Secret (secret) "What nodes prove to each other (better: --secret-file)";
    cluster.secret_file "secret-file" One (path) "File that holds the secret";
    cluster.peer_version "peer-version" One (number(u64::from(VERSION_MIN), u64::from(VERSION))) "Newest version of the protocol between nodes to speak; lower it only to try an upgrade";
    cluster.loss_policy "loss-policy" One (one_of(LOSS)) "What a partition does when all its copies are gone: empty or refuse";
    cluster.rereplicate_after "rereplicate-after" One live (duration(0, 30 * DAY)) "Copy what a dead node held after this time";
    cluster.replica_timeout "replica-timeout" One live (duration(50, HOUR)) "Drop a replica that does not acknowledge for this long";
    cluster.consistency "consistency" One live (one_of(CONSISTENCY)) "Answer writes when all copies have them (strong) or the primary alone (async)";
    cluster.cross_slot_transactions "cross-slot-transactions" Switch live (yes_no) "Run a MULTI whose keys are in several slots as one atomic unit for each slot";
    cluster.topology_replicas "topology-replicas" Switch live (yes_no) "List replicas in CLUSTER SLOTS and SHARDS";

    timing.heartbeat "heartbeat" One (duration(5, HOUR)) "Distance of heartbeats to the leader";
    timing.lease "lease" One (duration(20, HOUR)) "How long a node may serve after a heartbeat";
    timing.drift_margin "drift-margin" One (duration(0, HOUR)) "Fixed margin for clocks of different speed";
    timing.drift_percent "drift-percent" One (number(0, 100)) "Proportional margin, percent of the lease";
    timing.confirm_window "confirm-window" One (duration(5, HOUR)) "A leader grants leases while a quorum confirmed it within this time";
    timing.raft_heartbeat "raft-heartbeat" One (duration(5, HOUR)) "Distance of Raft heartbeats";
    timing.raft_election "raft-election" One (duration(20, HOUR)) "Shortest Raft election timeout";
    timing.trust_refusals "trust-refusals" Switch (yes_no) "Take a node for dead when its peer port refuses connections, without waiting for its lease";

    limits.maxmemory "maxmemory" One live (bytes(0, i64::MAX as u64)) "Memory for data; 0 sets no limit";
    limits.maxmemory_policy "maxmemory-policy" One live (policy) "What gives way when maxmemory is reached";
    limits.proto_max_bulk_len "proto-max-bulk-len" One live (bytes(1 << 20, GIB / 2)) "Longest string of a request";
    limits.client_query_buffer_limit "client-query-buffer-limit" One live (bytes(1 << 20, 4 * GIB)) "Most bytes of a connection that are not yet parsed";
    limits.client_output_buffer_limit "client-output-buffer-limit" Parts live (output_limits) "Close a client that leaves so many bytes unread, or so many for some seconds";
    limits.maxmemory_clients "maxmemory-clients" One live (share) "Memory for requests and replies of all clients; beyond it those that hold most are closed; 0 sets no limit";
    limits.tracking_table_max_keys "tracking-table-max-keys" One live (number(0, i64::MAX as u64)) "Most keys that clients may keep (CLIENT TRACKING), within a sixteenth of maxmemory; 0 sets no other limit";
    limits.lua_time_limit "lua-time-limit" Millis live (duration(1, LONG)) "End a script that runs for longer";
    limits.backlog "repl-backlog-size" One live (bytes(0, i64::MAX as u64)) "Memory for what brings a copy that was away up to date, a sixteenth of maxmemory at most; 0: it is streamed";
    limits.databases "databases" One (number(1, u64::from(DATABASES_MAX))) "Databases that clients choose from with SELECT";
    limits.threads "threads" One (number(1, THREADS_MAX)) "Worker threads. Unless given: one per core, but beyond two only one per 16mb of maxmemory at the start";
    limits.adaptive_threads "adaptive-threads" Switch live (yes_no) "Move connections from overloaded workers to idle ones, and to fewer workers while they lack processors";
    limits.request_timeout "request-timeout" One live (duration(10, HOUR)) "Longest wait of a request for other nodes; a second more for every 8 MB that it carries";

    rebalance.bytes_per_second "rebalance-bytes-per-second" One live (bytes(0, i64::MAX as u64)) "Most bytes that a node streams to another each second; 0 sets no limit";
    rebalance.concurrent_partitions "rebalance-concurrent-partitions" One live (number(1, 4096)) "Most partitions that a node brings to one target at a time";

    log.level "log-level" One live (level) "error, warn, info, debug, trace, or filters of tracing";
    log.slowlog_log_slower_than "slowlog-log-slower-than" One live (signed(-1, i64::MAX)) "Log commands that take more microseconds (SLOWLOG); -1 turns that off";
    log.slowlog_max_len "slowlog-max-len" One live (number(0, 65_536)) "Slow commands that are kept";
    log.latency_monitor_threshold "latency-monitor-threshold" Millis live (duration(0, LONG)) "Note what takes as long (LATENCY); 0 turns that off";
    log.latency_tracking "latency-tracking" Switch live (yes_no) "Count how long commands take";
    log.latency_tracking_info_percentiles "latency-tracking-info-percentiles" One live (percentiles) "What INFO latencystats tells of these times";
    log.notify_keyspace_events "notify-keyspace-events" One live (events) "Which changes of keys are published";
    log.format "log-format" One (one_of(FORMATS)) "How a log line looks: text or json";
}
