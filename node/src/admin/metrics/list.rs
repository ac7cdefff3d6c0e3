//! The list of all metrics: data, not code.
//!
//! For: every metric's name, kind, labels and meaning, and where it is read. `METRICS.md` is made from it.
//! Not here: the figures (`Figures`), the format (`samples`).

use std::collections::BTreeMap;

use korum_protocol::command::table;

use super::{Figures, Kind, Metric};
use crate::admin::histogram::Distribution;
use crate::admin::stats::Counter::*;

macro_rules! metrics {
    ($($kind:ident $name:literal [$($label:literal)*] $help:literal |$it:pat_param, $out:ident| $tell:expr;)*) => {
        /// All metrics, in the order in which they are written.
        pub static METRICS: &[Metric] = &[$(Metric {
            name: $name,
            kind: Kind::$kind,
            labels: &[$($label),*],
            help: $help,
            tell: |$it, $out| $tell,
        },)*];
    };
}

metrics! {
    Gauge "korum_up" [] "1 while the node answers; on the page of all nodes 0 for one that does not." |_, out| out.one(1);
    Gauge "korum_build_info" ["version"] "Always 1; the label says which version runs." |_, out| out.of(&[env!("CARGO_PKG_VERSION")], 1);
    Gauge "korum_uptime_seconds" [] "Time since the node began." |it, out| out.one(it.info.uptime.as_secs_f64());
    Counter "process_cpu_seconds_total" [] "Processor time of the process, in user code and in the kernel." |it, out| out.one(it.info.process.user_seconds + it.info.process.system_seconds);
    Gauge "process_resident_memory_bytes" [] "Resident memory of the process." |it, out| out.one(it.info.process.resident_bytes);

    Gauge "korum_clients" [] "Client connections." |it, out| out.one(it.info.clients);
    Gauge "korum_clients_max" [] "Most client connections that are let in." |it, out| out.one(it.info.maxclients);
    Gauge "korum_clients_blocked" [] "Clients that wait for something to come." |it, out| out.one(it.info.blocked_clients);
    Counter "korum_connections_total" [] "Client connections accepted." |it, out| out.one(it.info.totals.get(Connections));
    Counter "korum_connections_rejected_total" [] "Client connections refused because there were too many." |it, out| out.one(it.info.totals.get(RejectedConnections));
    Counter "korum_clients_overrun_total" [] "Clients closed because they did not read what was sent to them." |it, out| out.one(it.info.totals.get(OutputOverruns));
    Counter "korum_clients_evicted_total" [] "Clients closed because all together held too much memory." |it, out| out.one(it.info.totals.get(EvictedClients));
    Gauge "korum_workers_on_duty" [] "Worker threads that serve clients: fewer than the setting threads while they lack processors." |it, out| out.one(it.info.workers_on_duty);
    Counter "korum_connections_moved_total" [] "Times that a client's connection went to another worker thread." |it, out| out.one(it.info.totals.get(MovedConnections));
    Counter "korum_received_bytes_total" [] "Bytes read from clients." |it, out| out.one(it.info.totals.get(BytesIn));
    Counter "korum_sent_bytes_total" [] "Bytes written to clients." |it, out| out.one(it.info.totals.get(BytesOut));

    Counter "korum_commands_total" [] "Commands executed." |it, out| out.one(it.info.totals.get(Commands));
    Counter "korum_commands_forwarded_total" [] "Commands of clients that were sent on to the node that serves their keys." |it, out| out.one(it.info.totals.get(Forwarded));
    Counter "korum_commands_redirected_total" [] "Commands answered with MOVED." |it, out| out.one(it.info.totals.get(Redirected));
    Counter "korum_commands_rejected_total" [] "Commands refused before they were executed." |it, out| out.one(it.info.totals.get(Rejected));
    Counter "korum_commands_unknown_total" [] "Writes answered with UNKNOWN: they may or may not be kept." |it, out| out.one(it.info.totals.get(Unknown));
    Counter "korum_command_calls_total" ["command"] "Calls of each command." |it, out| it.info.commands.iter().for_each(|(name, row)| out.of(&[name], row.calls));
    Counter "korum_error_replies_total" ["error"] "Error replies to clients, by their first word." |it, out| it.info.totals.errors.iter().for_each(|(error, count)| out.of(&[error], count));
    Histogram "korum_command_duration_seconds" ["family"] "How long a worker was busy with a command, by the family of commands; without waits for other nodes." |it, out| {
        for (family, (times, sum_ns)) in by_family(it) {
            out.times(&[family], &times, sum_ns);
        }
    };

    Gauge "korum_keys" [] "Keys that this node serves: the sum over all nodes counts each once." |it, out| out.one(it.keys);
    Counter "korum_key_hits_total" [] "Keys that were looked up and found." |it, out| out.one(it.info.totals.get(Hits));
    Counter "korum_key_misses_total" [] "Keys that were looked up and not found." |it, out| out.one(it.info.totals.get(Misses));
    Gauge "korum_key_hit_ratio" [] "Part of the keys looked up that were found, since the node began; absent before the first." |it, out| {
        let (hits, misses) = (it.info.totals.get(Hits), it.info.totals.get(Misses));
        if hits + misses > 0 {
            out.one(hits as f64 / (hits + misses) as f64);
        }
    };
    Counter "korum_keys_expired_total" [] "Keys removed because their time was over." |it, out| out.one(it.info.totals.get(Expired));
    Gauge "korum_expiry_lag_seconds" [] "Longest time for which a partition was not searched for expired keys: about 1, and more while very many expire." |it, out| out.one(it.info.expiry_lag.as_secs_f64());
    Counter "korum_keys_evicted_total" [] "Keys removed to make room." |it, out| out.one(it.info.totals.get(Evicted));

    Gauge "korum_memory_used_bytes" [] "Memory that maxmemory bounds." |it, out| out.one(it.info.used_bytes);
    Gauge "korum_memory_max_bytes" [] "The bound, maxmemory; 0 if there is none." |it, out| out.one(it.info.maxmemory);
    Gauge "korum_memory_bytes" ["kind"] "Memory by what it is for: data, those of copies included; backlog, which brings copies up to date; scripts." |it, out| {
        out.of(&["data"], it.info.data_bytes);
        out.of(&["backlog"], it.info.backlog_bytes);
        out.of(&["scripts"], it.info.scripts.1);
    };

    Counter "korum_replication_received_bytes_total" [] "Bytes of changes and streams received from other nodes." |it, out| out.one(it.info.totals.get(ReplicationBytesIn));
    Counter "korum_replication_sent_bytes_total" [] "Bytes of changes and streams sent to other nodes." |it, out| out.one(it.info.totals.get(ReplicationBytesOut));
    Gauge "korum_replication_lag_messages" ["peer"] "Changes for a peer that it has not acknowledged yet." |it, out| it.ways.iter().for_each(|way| out.of(&[&way.peer], way.unacknowledged));
    Gauge "korum_replication_pending_bytes" ["peer"] "Bytes for a peer that are not written to its connection yet." |it, out| it.ways.iter().for_each(|way| out.of(&[&way.peer], way.pending_bytes));
    Gauge "korum_replication_acknowledgement_seconds" ["peer"] "Time from the sending of a change to its acknowledgement, of the latest that was measured: one a second." |it, out| it.ways.iter().for_each(|way| out.of(&[&way.peer], way.acknowledgement.as_secs_f64()));

    Gauge "korum_ready" [] "1 if /health/ready says so: the node has a lease and has caught up." |it, out| out.one(u8::from(it.is_ready));
    Gauge "korum_lease_remaining_seconds" [] "How long the node may still serve without another heartbeat; 0 without a lease." |it, out| out.one(it.info.state.lease_left.unwrap_or_default().as_secs_f64());
    Gauge "korum_map_epoch" [] "Version of the cluster map in force at this node." |it, out| out.one(it.info.epoch);
    Gauge "korum_raft_term" [] "Raft's term." |it, out| out.one(it.info.state.term);
    Gauge "korum_raft_leader" [] "1 if this node leads Raft: the sum over all nodes is 1." |it, out| out.one(u8::from(it.info.state.leader == Some(it.info.state.me)));
    Gauge "korum_raft_leader_known" [] "1 if this node knows who leads." |it, out| out.one(u8::from(it.info.state.leader.is_some()));
    Gauge "korum_raft_voter" [] "1 if this node votes." |it, out| out.one(u8::from(it.info.state.voters().contains(&it.info.state.me)));
    Gauge "korum_nodes" ["liveness"] "Nodes of the cluster that are up or down, as this node sees it." |it, out| {
        let (all, up) = it.info.nodes;
        out.of(&["up"], up);
        out.of(&["down"], all - up);
    };

    Gauge "korum_partitions" [] "Partitions of the cluster." |it, out| out.one(it.info.partitions);
    Gauge "korum_partitions_primary" [] "Partitions that this node serves." |it, out| out.one(it.info.counts.primary);
    Gauge "korum_partitions_held" [] "Partitions of which this node has a copy, those that it serves included." |it, out| out.one(it.info.counts.holder);
    Gauge "korum_partitions_moving" [] "Partitions of the cluster that are on their way to another node." |it, out| out.one(it.info.counts.moving);
    Gauge "korum_partitions_waiting" [] "Partitions of the cluster whose missing copy is on a node that is down." |it, out| out.one(it.info.counts.waiting);
    Gauge "korum_partitions_short" [] "Partitions of the cluster with fewer copies than wanted." |it, out| out.one(it.info.counts.short);
    Gauge "korum_partitions_lost" [] "Partitions of the cluster that nobody serves, since all their copies are gone or with nodes that were stopped, or that the leader does not reach." |it, out| out.one(it.info.counts.lost);
    Counter "korum_partitions_lost_total" [] "How often a partition has lost all its copies, since the cluster was created." |it, out| out.one(it.info.lost_total);
    Gauge "korum_moves_streaming" [] "Partitions that this node is streaming to others." |it, out| out.one(it.info.state.streaming);
    Counter "korum_moves_sent_bytes_total" [] "Bytes of partitions that this node has streamed to others." |it, out| out.one(it.info.totals.get(StreamedBytes));
    Counter "korum_moves_sent_keys_total" [] "Keys of partitions that this node has streamed to others." |it, out| out.one(it.info.totals.get(StreamedKeys));
    Counter "korum_copies_streamed_total" [] "Copies that this node has sent to others as a whole." |it, out| out.one(it.info.totals.get(Streams));
    Counter "korum_copies_repaired_total" [] "Copies at other nodes that this node has brought up to date by what they had missed." |it, out| out.one(it.info.totals.get(Repairs));
}

/// Times of the commands of each family, and how long all took, in nanoseconds.
fn by_family(it: &Figures) -> BTreeMap<&'static str, (Distribution, u64)> {
    let mut families: BTreeMap<_, (Distribution, u64)> = BTreeMap::new();
    for (name, row) in it.info.commands.iter().filter(|(_, row)| row.times.total() > 0) {
        let container = name.split('|').next().unwrap_or(name);
        let Some(spec) = table::lookup(container.as_bytes()) else { continue };
        let (times, sum_ns) = families.entry(spec.group.name()).or_default();
        times.add_all(&row.times);
        *sum_ns += row.nanos;
    }
    families
}
