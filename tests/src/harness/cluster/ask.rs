//! What the nodes of a cluster say of themselves.
//!
//! For: who serves a key, figures, and waiting until they say that they are ready.
//! Not here: starting and ending them (`cluster`).

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use super::{Cluster, PATIENCE};
use crate::harness::resp::{Connection, Reply};
use crate::harness::wait;

impl Cluster {
    /// A [figure](Connection::figure) of all running nodes together.
    #[must_use]
    pub fn figure(&self, name: &str) -> u64 {
        self.running().into_iter().map(|index| self.client(index).figure(name)).sum()
    }

    /// The place of the node that serves a key, as `CLUSTER SLOTS` says.
    #[must_use]
    pub fn primary_of(&self, key: &str) -> usize {
        let mut connection = self.client(self.running()[0]);
        let slot =
            connection.call(&format!("CLUSTER KEYSLOT {key}")).expect("a slot").integer().expect("a number");
        let slots = connection.call("CLUSTER SLOTS").expect("the slots");
        let port = slots.items().iter().find_map(|range| match range.items() {
            [Reply::Integer(first), Reply::Integer(last), primary, ..]
                if (*first..=*last).contains(&slot) =>
            {
                primary.items()[1].integer()
            }
            _ => None,
        });
        self.nodes
            .iter()
            .position(|node| Some(i64::from(node.cluster)) == port)
            .expect("a primary of the slot")
    }

    /// The first key of `prefix` and a number that this node serves.
    #[must_use]
    pub fn key_of(&self, prefix: &str, primary: usize) -> String {
        let mut keys = (0..).map(|number| format!("{prefix}{number}"));
        keys.find(|key| self.primary_of(key) == primary).expect("numbers do not end")
    }

    /// The node's id, 40 hex digits.
    #[must_use]
    pub fn id(&self, index: usize) -> String {
        self.client(index).call("CLUSTER MYID").expect("an id").text()
    }

    /// Waits until the node answers PING.
    pub fn wait_answering(&self, index: usize) {
        let address = SocketAddr::from(([127, 0, 0, 1], self.nodes[index].client));
        wait::until(&format!("node {index} answers"), PATIENCE, || {
            self.assert_alive(index);
            TcpStream::connect(address).map_err(|error| error.to_string())?;
            let mut connection =
                Connection::open(address, Duration::from_secs(1)).map_err(|e| e.to_string())?;
            let reply = connection.call("PING").map_err(|error| error.to_string())?;
            if reply.text() == "PONG" { Ok(()) } else { Err(format!("{reply:?}")) }
        });
    }

    /// Waits until every running node says: all running nodes up, one epoch, every slot served, nothing moving, no
    /// voter missing.
    pub fn wait_ready(&self, limit: Duration) {
        wait::until("the cluster is ready", limit, || {
            self.running().into_iter().for_each(|index| self.assert_alive(index));
            self.ready()
        });
    }

    /// Panics when a node that should run has ended by itself.
    fn assert_alive(&self, index: usize) {
        // our own child that has ended is a zombie until we wait for it
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid(index))).unwrap_or_default();
        assert!(!stat.is_empty() && !stat.contains(") Z "), "node {index} ended by itself");
    }

    /// Is it ready, or why not?
    ///
    /// # Errors
    /// The first thing that is not as it will be.
    pub fn ready(&self) -> Result<(), String> {
        ready(&self.running().into_iter().map(|index| self.nodes[index].client).collect::<Vec<_>>())
    }

    /// `KORUM STATUS JSON` of one node, after `CLUSTER INFO` said ok.
    ///
    /// # Errors
    /// When the node does not answer, or its state is not ok.
    pub fn status(&self, index: usize) -> Result<Value, String> {
        status(self.nodes[index].client)
    }
}

/// As [`Cluster::ready`], of the nodes with these client ports.
///
/// # Errors
/// The same.
pub fn ready(ports: &[u16]) -> Result<(), String> {
    let mut epochs = BTreeSet::new();
    for &port in ports {
        let status = status(port).map_err(|error| format!("the node of port {port}: {error}"))?;
        let up = status["nodes"].as_array().into_iter().flatten().filter(|node| is_up(node)).count();
        if up != ports.len() {
            return Err(format!("the node of port {port} sees {up} nodes up of {}", ports.len()));
        }
        let moving = moving(&status);
        if moving != 0 {
            return Err(format!("the node of port {port} sees {moving} partitions moving"));
        }
        if let Some(missing @ 1..) = status["voters_missing"].as_u64() {
            return Err(format!("the node of port {port} sees {missing} voters missing"));
        }
        epochs.insert(status["epoch"].as_u64());
    }
    if epochs.len() == 1 { Ok(()) } else { Err(format!("epochs {epochs:?}")) }
}

fn status(port: u16) -> Result<Value, String> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let mut connection = Connection::open(address, Duration::from_secs(1)).map_err(|e| e.to_string())?;
    let info = connection.call("CLUSTER INFO").map_err(|error| error.to_string())?.text();
    if !info.contains("cluster_state:ok") {
        return Err(info.lines().next().unwrap_or("no CLUSTER INFO").to_owned());
    }
    let text = connection.call("KORUM STATUS JSON").map_err(|error| error.to_string())?.text();
    serde_json::from_str(&text).map_err(|error| format!("KORUM STATUS JSON: {error}: {text}"))
}

/// Up, and a member.
fn is_up(node: &Value) -> bool {
    node["state"] == "up" || node["state"] == "leaving"
}

/// How many partitions have holders that differ from their replica set.
fn moving(status: &Value) -> u64 {
    status["moving"].as_u64().unwrap_or(0)
}
