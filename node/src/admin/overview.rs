//! What `INFO` and `DBSIZE` want to know of a map.
//!
//! For: going through its rows once for each epoch, however often clients ask.
//! Not here: how partitions are counted (`status`), their keys (`store::ledger`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use fixedbitset::FixedBitSet;
use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::View;

use super::status::{self, Counts};
use crate::executor::lock;

/// Of one map.
pub struct Overview {
    epoch: Epoch,
    /// Its partitions, counted for this node.
    pub counts: Counts,
    served: BTreeMap<NodeId, FixedBitSet>,
}

impl Overview {
    fn of(view: &View, me: NodeId) -> Self {
        let mut served = BTreeMap::<_, FixedBitSet>::new();
        for (id, row) in view.table.rows.iter().enumerate() {
            if let Some(primary) = row.primary {
                served.entry(primary).or_default().grow_and_insert(id);
            }
        }
        Self { epoch: view.map.epoch, counts: status::count(view, me), served }
    }

    /// The partitions of which a node is the primary.
    #[must_use]
    pub fn served_by(&self, node: NodeId) -> &FixedBitSet {
        static NONE: FixedBitSet = FixedBitSet::new();
        self.served.get(&node).unwrap_or(&NONE)
    }
}

/// The overview of the map that was asked about last.
pub struct OverviewCache {
    me: NodeId,
    last: Mutex<Option<Arc<Overview>>>,
}

impl OverviewCache {
    /// An empty cache of the node `me`.
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self { me, last: Mutex::default() }
    }

    /// The overview of this view.
    pub fn of(&self, view: &View) -> Arc<Overview> {
        let mut last = lock(&self.last);
        last.take_if(|overview| overview.epoch != view.map.epoch);
        Arc::clone(last.get_or_insert_with(|| Arc::new(Overview::of(view, self.me))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::test_maps::{single, split};

    #[test]
    fn it_is_made_once_for_each_map() {
        let (cache, alone, shared) = (OverviewCache::new(NodeId(2)), single(64), split(64));
        let first = cache.of(&alone);
        assert!(Arc::ptr_eq(&first, &cache.of(&alone)));
        assert_eq!([1, 2].map(|node| first.served_by(NodeId(node)).count_ones(..)), [64, 0]);
        let second = cache.of(&shared);
        assert_eq!((first.counts.holder, second.counts.holder), (0, 64));
        for (id, node) in (0..64).flat_map(|id| [(id, NodeId(1)), (id, NodeId(2))]) {
            assert_eq!(second.served_by(node).contains(id.into()), shared.row(id).primary == Some(node));
        }
    }
}
