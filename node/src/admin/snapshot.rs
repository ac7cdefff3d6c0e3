//! Collects the figures of one moment.
//!
//! For: filling what `info`, `status` and `CLUSTER LINKS` show from the running node.
//! Not here: how they are shown.

use std::collections::BTreeMap;
use std::sync::Arc;

use korum_protocol::id::NodeId;
use korum_protocol::map::View;

use super::info::{InfoSnapshot, Needs};
use super::process;
use super::process::ProcessFigures;
use super::stats::Counter;
use super::status::{Counts, NodeState};
use crate::command::cluster::Link;
use crate::command::memory::MemoryFigures;
use crate::config::live::POLICIES;
use crate::dispatch::Port;
use crate::dispatch::sizes::Size;
use crate::net::pubsub::Topic;
use crate::net::session::PortKind;
use crate::node::Node;
use crate::store::partition::Measures;

/// What the node knows beside the map.
#[must_use]
pub fn state(node: &Node, view: &View) -> NodeState {
    let now = node.clock().now();
    let lease = node.cluster().lease();
    // One that leads and gets no lease has lost its majority.
    let leads_nobody = |leader: &NodeId| *leader == node.id() && !lease.is_valid(now);
    let mut state = NodeState {
        me: node.id(),
        peer_address: node.local_peer().address.clone(),
        lease_left: lease.is_valid(now).then(|| lease.until().since(now)),
        term: node.cluster().term(),
        leader: node.cluster().leader().filter(|leader| !leads_nobody(leader)),
        electorates: node.cluster().consensus().electorates(),
        ..NodeState::default()
    };
    for link in node.links().all() {
        state.linked.insert(link.peer);
        state.lag_effects = state.lag_effects.max(link.unacknowledged());
    }
    for (id, _) in view.exceptions().filter(|(_, row)| row.primary == Some(node.id())) {
        let Some(partition) = node.store().lock_unless_occupied(id) else { continue };
        let copies = partition.as_primary().map(|primary| &primary.copies[..]).unwrap_or_default();
        state.streaming += copies.iter().filter(|copy| copy.is_catching_up()).count();
    }
    let totals = node.stats.totals();
    state.streamed_bytes = totals.get(Counter::StreamedBytes);
    state.streamed_keys = totals.get(Counter::StreamedKeys);
    state.streaming_bytes_per_second = totals.streamed_bytes_per_second as u64;
    state
}

/// Open replication links.
#[must_use]
pub fn links(node: &Node) -> Vec<Link> {
    let link = |link: &Arc<crate::replication::link::Link>| Link {
        outgoing: true,
        node: link.peer,
        created_ms: 0,
        send_buffer_allocated: link.pending_bytes(),
        send_buffer_used: link.pending_bytes(),
    };
    node.links().all().iter().map(link).collect()
}

/// What `MEMORY STATS` shows.
#[must_use]
pub fn memory(node: &Node) -> MemoryFigures {
    let process = process::figures();
    let (resident, resident_peak) = (process.resident_bytes, process.resident_peak_bytes);
    let total = node.store().total();
    let (data, keys) = (total.data_bytes as u64, total.keys as u64);
    MemoryFigures { resident, resident_peak, data, keys }
}

/// Which percentiles of the times of commands are told.
fn percentiles(node: &Node) -> Vec<f64> {
    let config = node.config();
    let text = &config.log.latency_tracking_info_percentiles;
    text.split(' ').filter_map(|word| word.parse().ok()).collect()
}

/// What `INFO` shows, with nothing for what it does not need; `databases` as large as this port sees them.
#[must_use]
pub fn info(node: &Node, port: Port, databases: BTreeMap<u8, Size>, needs: Needs) -> InfoSnapshot {
    let functions = node.scripts.functions.latest();
    let view = node.view();
    let total = if needs.measures { node.store().total() } else { Measures::default() };
    let (map, config) = (&view.map, node.config());
    let (network, tls) = (&config.network, &config.tls);
    let either = |plain: u16, with_tls: u16| if plain == 0 { with_tls } else { plain };
    let port = if port == Port::Cluster { PortKind::Cluster } else { PortKind::Client };
    InfoSnapshot {
        port,
        tcp_port: match port {
            PortKind::Cluster => either(network.cluster_port, tls.cluster_port),
            PortKind::Client => either(network.port, tls.port),
        },
        run_id: node.run_id(),
        uptime: node.uptime(),
        wall_us: node.clock().wall_us(),
        threads: usize::from(node.config().limits.threads),
        workers_on_duty: node.crew.on_duty(),
        config_file: config.file.display().to_string(),
        process: if needs.process { process::figures() } else { ProcessFigures::default() },
        totals: node.stats.totals(),
        commands: if needs.commands { node.stats.commands() } else { BTreeMap::new() },
        percentiles: percentiles(node),
        clients: node.clients.len(),
        blocked_clients: node.clients.blocked(),
        clients_bytes: if needs.clients { node.clients.memory(node.clock().now()) } else { 0 },
        parked: node.parked.commands(),
        expiry_lag: node.expiry.lag(node.clock().now()),
        served: total.served,
        tracking: node.clients.tracker.figures(),
        topics: Topic::ALL.map(|topic| node.clients.hub.len(topic)),
        maxclients: node.live.maxclients(),
        data_bytes: total.data_bytes as u64,
        used_bytes: node.used_memory(),
        used_peak_bytes: node.limit.peak(),
        scripts: node.scripts.sizes(),
        functions: (functions.functions(), functions.libraries.len()),
        maxmemory: node.live.maxmemory(),
        maxmemory_policy: POLICIES[node.live.policy()],
        backlog_bytes: total.backlog_bytes as u64,
        backlog_max: node.config().limits.backlog_bytes() as u64,
        databases,
        counts: if needs.counts { node.overviews.of(&view).counts } else { Counts::default() },
        partitions: map.partitions,
        replication: map.replication,
        nodes: (map.nodes.len(), map.nodes.values().filter(|record| record.is_up()).count()),
        epoch: map.epoch,
        lost_total: map.lost_total,
        state: state(node, &view),
    }
}
