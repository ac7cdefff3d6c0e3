//! The cluster as it is found through any of its nodes.
//!
//! For: the map, a door to it, and questions to all nodes at once.
//! Not here: what is made of the answers (each subcommand).

use std::collections::BTreeMap;
use std::fmt::Display;

use korum_protocol::id::NodeId;
use korum_protocol::map::{ClusterMap, NodeRecord, View};
use korum_protocol::peer::wire;
use korum_protocol::resp::decode::Reply;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::args::{Access, full_address};
use crate::failure::Failure;
use crate::node::Node;

/// The first byte of `KORUM MAP`'s answer that this program understands.
const MAP_VERSION: u8 = 1;

/// The map of a cluster, and a node that answers.
pub struct Cluster {
    /// How nodes are reached.
    pub access: Access,
    /// The node that gave the map; it speaks for the cluster.
    pub door: Node,
    /// The map, with its table.
    pub view: View,
}

/// Why keys may be missing though every request was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Loss {
    /// All copies of some were gone.
    #[error("the cluster has lost partitions meanwhile")]
    Partitions,
    /// Some keys went by the old numbers, some by the new ones.
    #[error("databases were swapped meanwhile")]
    Swap,
    /// It cannot be asked.
    #[error("no node tells whether partitions were lost meanwhile")]
    Unknown,
}

impl Loss {
    /// Is it known that the work has to begin anew?
    pub fn is_certain(self) -> bool {
        !matches!(self, Self::Unknown)
    }
}

/// Counts of evicted keys, by node.
pub struct Evicted(BTreeMap<NodeId, u64>);

impl Evicted {
    /// How many have gone since then at least: a node that has ended took its count with it.
    pub fn since(&self, before: &Self) -> u64 {
        let at = |(id, &now): (&NodeId, &u64)| Some(now.checked_sub(*before.0.get(id)?).unwrap_or(now));
        self.0.iter().filter_map(at).sum()
    }
}

impl Cluster {
    /// Finds the cluster through the first address that answers.
    ///
    /// # Errors
    /// `Unavailable` with what each address said.
    pub async fn open(access: &Access) -> Result<Self, Failure> {
        let mut door = open_door(access).await?;
        let view = map(&mut door).await?;
        Ok(Self { access: access.clone(), door, view })
    }

    /// Looks at the map again; goes through another node if this one is gone.
    ///
    /// # Errors
    /// `Unavailable` when no node that is known answers.
    pub async fn refresh(&mut self) -> Result<(), Failure> {
        let view = self.look_again().await?;
        // A node that was cut off may know less than the one before.
        if view.map.epoch >= self.view.map.epoch {
            self.view = view;
        }
        Ok(())
    }

    async fn look_again(&mut self) -> Result<View, Failure> {
        if let Ok(view) = map(&mut self.door).await {
            return Ok(view);
        }
        let mut access = self.access.clone();
        access.nodes.extend(self.view.map.nodes.values().filter(|node| node.is_up()).map(address));
        self.door = open_door(&access).await?;
        map(&mut self.door).await
    }

    /// What it has lost since the map that is held here. A node that comes back empty answers as if nothing had happened.
    pub async fn loss(&mut self) -> Option<Loss> {
        let Ok(now) = self.look_again().await else { return Some(Loss::Unknown) };
        let (then, now) = (&self.view.map, &now.map);
        (now.cluster_id != then.cluster_id || now.lost_total > then.lost_total)
            .then_some(Loss::Partitions)
            .or((now.databases().swaps() > then.databases().swaps()).then_some(Loss::Swap))
    }

    /// Asks every node that is up, all at once, and returns the answers of those that gave one.
    pub async fn ask_all(&self, words: &'static [&'static str]) -> BTreeMap<NodeId, Value> {
        let mut asked = JoinSet::new();
        for (&id, record) in self.view.map.nodes.iter().filter(|(_, record)| record.is_up()) {
            let (address, access) = (address(record), self.access.clone());
            asked.spawn(async move {
                let answer = Node::connect(&address, &access).await.ok()?.json(words).await.ok()?;
                Some((id, answer))
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    /// Keys that went because memory was short, at each node that answers, since it was started.
    pub async fn evicted(&self) -> Evicted {
        let loads = self.ask_all(&["KORUM", "LOAD"]).await;
        Evicted(loads.iter().filter_map(|(&id, load)| Some((id, load["evicted_keys"].as_u64()?))).collect())
    }

    /// The node that is called so; a port alone is one of this machine.
    ///
    /// # Errors
    /// `Usage` when there is none, or several.
    pub fn find(&self, name: &str) -> Result<NodeId, Failure> {
        let map = &self.view.map;
        let found = map.find(name).or_else(|error| map.find(&full_address(name)).map_err(|_| error));
        found.map_err(|error| Failure::Usage(format!("{error}; `korum status` lists the nodes")))
    }
}

/// Where a node answers to operators: its client port, as others reach it.
pub fn address(record: &NodeRecord) -> String {
    host_port(&record.addresses.host, record.addresses.client)
}

/// `host:port`, as this program takes it back: an IPv6 address in brackets.
pub fn host_port(host: &str, port: impl Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The first digits of an id: enough to tell nodes apart, and to name one.
pub fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

/// A connection to the first address that answers.
///
/// # Errors
/// `Unavailable` with what each address said; `Refused` when a node does not want us.
pub async fn open_door(access: &Access) -> Result<Node, Failure> {
    let mut met = Vec::new();
    for address in access.addresses() {
        match Node::connect(&address, access).await {
            Err(Failure::Unavailable(why) | Failure::Unknown(why)) => met.push(why),
            other => return other,
        }
    }
    let met = met.join("; ");
    Err(Failure::Unavailable(format!(
        "no node answers ({met}); name one that runs with --node HOST:PORT, or in KORUM_NODE"
    )))
}

async fn map(door: &mut Node) -> Result<View, Failure> {
    let reply = door.call(&["KORUM", "MAP"]).await?;
    let Reply::Bulk(bytes) = &reply else {
        return Err(Failure::Unavailable(format!("{} knows no map yet; try again", door.address)));
    };
    let Some((&MAP_VERSION, map)) = bytes.split_first() else {
        return Err(Failure::Refused("its map has another version; use the `korum` of that version".into()));
    };
    let wrong = |what: String| Failure::Refused(format!("the map of {} is broken: {what}", door.address));
    let map: ClusterMap = wire::decode(map).map_err(|error| wrong(error.to_string()))?;
    View::checked(map).map_err(|violations| wrong(violations.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_ended_or_begun_again_hides_no_evictions_of_others() {
        let counts = |counts: &[u64]| Evicted((1..).map(NodeId).zip(counts.iter().copied()).collect());
        assert_eq!(counts(&[120, 3]).since(&counts(&[100, 100, 100])), 23);
    }
}
