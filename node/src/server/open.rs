//! What a node opens before it lives, by its settings.
//!
//! For: ports, TLS, descriptors, and what the cluster is told of this node.
//! Not here: the order of it (`server`).

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::Addresses;
use tokio::task::JoinSet;

use super::ServerError;
use crate::cluster::lease::Timing;
use crate::cluster::{ClusterOptions, RAFT_DIR};
use crate::config::Config;
use crate::env::Clock;
use crate::executor::blocking;
use crate::net::http::Door;
use crate::net::listener::Entrance;
use crate::net::peer::NodeTls;
use crate::net::port;
use crate::net::session::PortKind;
use crate::net::tls::Tls;

/// How long to try to join before giving up. A node that was running when it was told to join (`CLUSTER MEET`) goes on
/// trying: nobody starts it again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Descriptors beside those of clients: peers, files, Raft.
const OTHER_DESCRIPTORS: u64 = 1024;

/// A new cluster does not begin with a password that strangers get round. One that exists goes on, since its nodes could not
/// be given a secret one after the other.
pub(super) fn refuse_strangers(config: &Config) -> Result<(), ServerError> {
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

pub(super) async fn open_tls(config: &Config, clock: &Clock) -> Result<Arc<Tls>, ServerError> {
    let (settings, clock) = (config.tls.clone(), clock.clone());
    Ok(blocking(move || Tls::open(&settings, &clock)).await.map_err(io::Error::other)??)
}

/// Accepts connections on the HTTP port, if there is one, until it is dropped.
pub(super) async fn open_door(
    config: &Config,
    door: &Arc<Door>,
    tls: Option<&Arc<Tls>>,
) -> Result<JoinSet<()>, ServerError> {
    let (network, mut acceptors) = (&config.network, JoinSet::new());
    for acceptor in port::open_to_clients(network, network.http_port, "http-port").await? {
        let tls = tls.filter(|_| config.tls.http).cloned();
        acceptors.spawn(Arc::clone(door).accept(acceptor, tls));
    }
    Ok(acceptors)
}

pub(super) async fn listen(config: &Config, tls: Option<&Arc<Tls>>) -> Result<Vec<Entrance>, ServerError> {
    let network = &config.network;
    let ports = [
        (network.port, PortKind::Client, None, "port"),
        (network.cluster_port, PortKind::Cluster, None, "cluster-port"),
        (config.tls.port, PortKind::Client, tls, "tls-port"),
        (config.tls.cluster_port, PortKind::Cluster, tls, "tls-cluster-port"),
    ];
    let mut entrances = Vec::new();
    for (number, port, tls, setting) in ports {
        for acceptor in port::open_to_clients(network, number, setting).await? {
            entrances.push(Entrance { acceptor: Arc::new(acceptor), port, tls: tls.cloned() });
        }
    }
    Ok(entrances)
}

/// `met`: where the node of the data directory was told to join while it ran.
pub(super) fn options(config: &Config, tls: Option<&Arc<Tls>>, met: Vec<String>) -> ClusterOptions {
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
            trusts_refusals: timing.trust_refusals,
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

pub(super) fn raise_descriptor_limit(config: &Config) {
    let wanted = u64::from(config.network.maxclients) + OTHER_DESCRIPTORS;
    match rlimit::increase_nofile_limit(wanted) {
        Ok(limit) if limit < wanted => {
            tracing::warn!(limit, wanted, "fewer file descriptors than maxclients needs; raise ulimit -n");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot raise the limit of file descriptors"),
    }
}
