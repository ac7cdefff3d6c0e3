//! What one node has: keys, memory, and how large the partitions are that it serves.
//!
//! For: `KORUM LOAD`, which tools ask of every node; the map tells where partitions are, this how much they are.
//! Not here: the state of the cluster (`status`).

use korum_protocol::map::PartitionId;

use super::json::{Object, list};
use super::stats::Counter;
use crate::node::Node;
use crate::store::partition::Measures;

/// How large a partition is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    /// Which one.
    pub partition: PartitionId,
    /// Its keys, of all databases.
    pub keys: usize,
    /// What its entries take in memory, bytes: about what a copy of it costs to send.
    pub bytes: usize,
    /// How many changes it has had since its present primary serves it: what it grows by tells how hot it is.
    pub changes: u64,
}

/// The figures of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Load {
    /// Memory that `maxmemory` bounds, bytes.
    pub used_bytes: u64,
    /// The bound; 0 means that there is none.
    pub max_bytes: u64,
    /// How fast it may stream partitions; 0 sets no limit.
    pub rebalance_bytes_per_second: u64,
    /// Commands executed in the last second.
    pub commands_per_second: u64,
    /// Keys that went because memory was short, since its process began.
    pub evicted_keys: u64,
    /// Seconds since its process began.
    pub uptime_s: u64,
    /// What its clock shows, Unix ms.
    pub time_ms: u64,
    /// The partitions of which it is the primary and that have keys, by number.
    pub sizes: Vec<Size>,
}

impl Load {
    /// The figures of this moment; takes each partition's lock for a look or two.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let (view, mut sizes) = (node.view(), Vec::new());
        for (partition, Measures { keys, sequence, .. }) in node.store().measures() {
            if keys > 0 && view.row(partition).primary == Some(node.id()) {
                sizes.push(Size {
                    partition,
                    keys,
                    bytes: node.store().entry_bytes(partition),
                    changes: sequence,
                });
            }
        }
        let totals = node.stats.totals();
        Self {
            used_bytes: node.used_memory(),
            max_bytes: node.live.maxmemory(),
            rebalance_bytes_per_second: node.config().rebalance.bytes_per_second,
            commands_per_second: totals.commands_per_second as u64,
            evicted_keys: totals.get(Counter::Evicted),
            uptime_s: node.uptime().as_secs(),
            time_ms: node.clock().wall_ms(),
            sizes,
        }
    }

    /// The answer; with the partitions one by one if `each`: number, keys, bytes, changes.
    #[must_use]
    pub fn json(&self, each: bool) -> String {
        let object = Object::new()
            .raw("keys", self.sizes.iter().map(|size| size.keys).sum::<usize>())
            .raw("bytes", self.sizes.iter().map(|size| size.bytes).sum::<usize>())
            .raw("used_memory", self.used_bytes)
            .raw("maxmemory", self.max_bytes)
            .raw("rebalance_bytes_per_second", self.rebalance_bytes_per_second)
            .raw("commands_per_second", self.commands_per_second)
            .raw("evicted_keys", self.evicted_keys)
            .raw("uptime_s", self.uptime_s)
            .raw("time_ms", self.time_ms);
        if !each {
            return object.end();
        }
        let sizes = self.sizes.iter().map(|Size { partition, keys, bytes, changes }| {
            format!("[{partition},{keys},{bytes},{changes}]")
        });
        object.raw("partitions", list(sizes)).end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_summed_up_and_listed_if_asked_for() {
        let size = |partition, keys| Size { partition, keys, bytes: keys * 10, changes: 1 };
        let load = Load { used_bytes: 99, sizes: vec![size(3, 2), size(4095, 5)], ..Load::default() };
        let sums = r#"{"keys":7,"bytes":70,"used_memory":99,"maxmemory":0,"rebalance_bytes_per_second":0,"commands_per_second":0,"evicted_keys":0,"uptime_s":0,"time_ms":0"#;
        assert_eq!(load.json(false), format!("{sums}}}"));
        assert_eq!(load.json(true), format!("{sums},\"partitions\":[[3,2,20,1],[4095,5,50,1]]}}"));
    }
}
