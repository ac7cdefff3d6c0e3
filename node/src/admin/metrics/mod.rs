//! What a node measures, in the form that Prometheus reads.
//!
//! For: the page of one node, and the page of all nodes.
//! Not here: counting (`stats`, `command_stats`), who may read it (`web`).
//! Next: `list` has every metric, `samples` writes them, `merge` joins the pages of several nodes.

mod list;
mod merge;
mod samples;

use std::collections::BTreeMap;
use std::time::Duration;

use korum_protocol::id::NodeId;

use super::health;
use super::info::{InfoSnapshot, Needs};
use super::snapshot;
use crate::dispatch::Port;
use crate::node::Node;
use samples::Samples;

pub use list::METRICS;
pub use merge::merge;

/// How a metric behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Only grows, until the process or its statistics begin anew.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Times, counted by classes.
    Histogram,
}

/// One metric.
pub struct Metric {
    /// Its name; by Prometheus' rules with the unit, and `_total` for a counter.
    pub name: &'static str,
    /// How it behaves.
    pub kind: Kind,
    /// What tells its samples apart.
    pub labels: &'static [&'static str],
    /// What it says, in one sentence.
    pub help: &'static str,
    /// Writes its samples.
    tell: fn(&Figures, &mut Samples<'_>),
}

/// What is known of the way to one peer.
struct Way {
    peer: String,
    unacknowledged: u64,
    pending_bytes: usize,
    acknowledgement: Duration,
}

/// Everything that the metrics are read from, at one moment.
pub struct Figures {
    info: InfoSnapshot,
    /// Keys of the partitions of which this node is primary.
    keys: usize,
    is_ready: bool,
    ways: Vec<Way>,
}

impl Figures {
    /// The figures of this moment; may take each partition's lock for a look.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let view = node.view();
        let served =
            node.store().measures().into_iter().filter(|(id, _)| view.row(*id).primary == Some(node.id()));
        let keys = served.map(|(_, measures)| measures.keys).sum();
        let address = |peer: NodeId| view.map.nodes.get(&peer).map(super::status::client_address);
        let ways = node.links().all();
        let ways = ways.iter().filter(|link| !link.is_broken()).map(|link| Way {
            peer: address(link.peer).unwrap_or_else(|| link.peer.to_string()),
            unacknowledged: link.unacknowledged(),
            pending_bytes: link.pending_bytes(),
            acknowledgement: link.stopwatch.took(),
        });
        Self {
            info: snapshot::info(node, Port::Cluster, BTreeMap::new(), Needs::ALL),
            keys,
            is_ready: health::readiness(node).is_ok(),
            ways: ways.collect(),
        }
    }
}

/// The page of these figures.
#[must_use]
pub fn page(figures: &Figures) -> String {
    let mut page = String::new();
    for metric in METRICS {
        (metric.tell)(figures, &mut Samples::begin(metric, &mut page));
    }
    page
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
