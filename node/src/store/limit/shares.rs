//! Whose data fills this node.
//!
//! For: how much each primary, this node among them, is to give of the room that is missing here.
//! Not here: giving it (`here`, `peers`).
//!
//! Each primary evicts for itself, and knows nothing of how old the keys of the others are. If all gave the same, the one
//! that is a little quicker would in the end have no key here. So whose partitions are smaller than the others gives less.
//! One partition may be large for another reason: a hash tag or a collection that is in use, or has to stay. That counts less.

use std::collections::BTreeMap;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::{PartitionId, View};

use crate::store::Store;
use crate::store::evict::Policy;
use crate::store::row::AT_ONCE;

/// A partition is outsized with this part of a node's data, and so many times the usual size.
const OUTSIZED_PART: usize = 64;
const OUTSIZED_TIMES: usize = 8;
/// What is kept of such a one counts by this much. By nothing, one that grows would push out all keys of other primaries.
const KEPT_WEIGHT: f64 = 0.25;

/// What a node held at one moment. Where nothing is known, all give the same.
#[derive(Default)]
pub(super) struct Shares {
    by_primary: BTreeMap<NodeId, Tally>,
    all: Tally,
    /// About what was in partitions of other primaries whose locks were taken, bytes. It may be most of the data. Nothing that
    /// is held counts for prices, since other keys would go for it.
    held_copies: usize,
    /// Of the map by which they were found.
    pub(super) epoch: Epoch,
    /// Those who should give have not for a while: their keys may have to stay.
    pub(super) is_stuck: bool,
}

#[derive(Clone, Copy, Default)]
struct Tally {
    partitions: usize,
    bytes: usize,
    /// The same, as they count for prices.
    weight: f64,
}

impl Shares {
    /// Of the store of the node `me`. Tries the lock of each partition that it has, unless it is the primary of all.
    pub(super) fn of(store: &Store, view: &View, me: NodeId, policy: Option<Policy>) -> Self {
        let mut shares = Self { epoch: view.map.epoch, ..Self::default() };
        let primaries = primaries_of_copies(view, me);
        if primaries.iter().all(|(_, primary)| *primary == Some(me)) {
            return shares;
        }
        let data = store.counted_bytes() as usize;
        let outsized = (data / OUTSIZED_PART).max(OUTSIZED_TIMES * data / primaries.len());
        let (mut unseen, mut busy, mut busy_copies) = (data, 0, 0);
        for row in primaries.chunks(AT_ONCE) {
            row.iter().for_each(|&(id, _)| store.fetch_whole(id));
            for &(id, primary) in row {
                let Some(mut held) = store.try_lock(id) else {
                    busy += 1;
                    busy_copies += usize::from(primary != Some(me));
                    continue;
                };
                held.spare_the_count();
                unseen = unseen.saturating_sub(held.counted_bytes);
                let Some(primary) = primary else { continue };
                let bytes = held.keyspace.memory_bytes();
                let has_nothing = held.keyspace.is_empty() && held.keyspace.arriving_key().is_none();
                if has_nothing && !view.row(id).holders.contains(&me) {
                    continue;
                }
                let kept = policy.filter(|_| bytes > outsized).map_or(0.0, |it| it.kept_part(&held.keyspace));
                shares.add(primary, bytes, kept);
            }
        }
        shares.held_copies = unseen / busy.max(1) * busy_copies;
        shares
    }

    fn add(&mut self, primary: NodeId, bytes: usize, kept_part: f64) {
        for tally in [self.by_primary.entry(primary).or_default(), &mut self.all] {
            tally.partitions += 1;
            tally.bytes += bytes;
            tally.weight += bytes as f64 * (1.0 - kept_part * (1.0 - KEPT_WEIGHT));
        }
    }

    /// The part of the bytes that are of this primary, up to 1.
    pub(super) fn part(&self, primary: NodeId) -> f64 {
        let bytes = self.by_primary.get(&primary).map_or(0, |tally| tally.bytes);
        let all = self.all.bytes + self.held_copies;
        if all == 0 { 1.0 } else { bytes as f64 / all as f64 }
    }

    /// How many times the usual this primary gives: 1 if its partitions are as large as all are on average.
    pub(super) fn price(&self, primary: NodeId) -> f64 {
        let Some(tally) = self.by_primary.get(&primary).filter(|_| self.all.bytes > 0) else { return 1.0 };
        let size = tally.weight / self.all.weight * self.all.partitions as f64 / tally.partitions as f64;
        // Steep, since one primary may hear of a shortage ten times as often as another.
        size.powi(4).max(if self.is_stuck { 1.0 } else { 0.0 })
    }
}

/// The partitions that a node holds or is to hold, each with its primary: what catches up takes room too.
fn primaries_of_copies(view: &View, node: NodeId) -> Vec<(PartitionId, Option<NodeId>)> {
    let rows = view.table.rows.iter().enumerate();
    rows.filter(|(_, row)| row.holders.contains(&node) || row.replica_set.contains(&node))
        .map(|(id, row)| (id as PartitionId, row.primary))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::test_maps::{after, join, single, split};
    use crate::store::{Garbage, ValueRef};

    #[test]
    fn what_a_node_is_still_catching_up_with_is_data_of_other_primaries() {
        let view = after(&single(64), &join(2));
        let expected: Vec<_> = (0..64).map(|id| (id, Some(NodeId(1)))).collect();
        assert_eq!(primaries_of_copies(&view, NodeId(2)), expected);
    }

    #[test]
    fn a_copy_that_somebody_holds_is_not_taken_for_own_data_and_raises_no_price() {
        let ([me, other], view, store) = ([1, 2].map(NodeId), split(64), Store::new(64, 7, 0));
        let copies = primaries_of_copies(&view, me);
        let [own, theirs] = [me, other].map(|node| {
            copies.iter().find(|(_, primary)| *primary == Some(node)).expect("each is the primary of some").0
        });
        for (id, bytes) in [(own, 100_000), (theirs, 900_000)] {
            let keyspace = &mut store.lock(id).keyspace;
            keyspace.put(
                keyspace.place(b"key"),
                ValueRef::string(&vec![0; bytes]),
                None,
                &mut Garbage::default(),
            );
        }
        let while_held = |id| {
            let _held = store.lock(id);
            Shares::of(&store, &view, me, None)
        };
        let part = while_held(theirs).part(me);
        assert!((0.09..0.11).contains(&part), "{part}");
        assert_eq!([while_held(theirs).price(other), while_held(own).price(me)], [0.0; 2]);
    }

    #[test]
    fn whose_partitions_are_smaller_gives_less_until_the_others_fail_to() {
        let ([small, usual, large, unknown], mut shares) = ([1, 2, 3, 4].map(NodeId), Shares::default());
        assert_eq!((shares.part(small), shares.price(small)), (1.0, 1.0));
        for (primary, bytes) in [(small, 50), (usual, 100), (usual, 100), (large, 150)] {
            shares.add(primary, bytes, 0.0);
        }
        assert_eq!([small, usual, unknown].map(|it| shares.part(it)), [0.125, 0.5, 0.0]);
        assert_eq!([usual, unknown].map(|it| shares.price(it)), [1.0, 1.0]);
        assert!(shares.price(small) < 0.1 && shares.price(large) > 2.0);
        shares.is_stuck = true;
        assert_eq!(shares.price(small), 1.0);
    }

    #[test]
    fn what_is_kept_raises_a_price_less() {
        let ([hot, cold], mut shares) = ([1, 2].map(NodeId), Shares::default());
        shares.add(hot, 400, 1.0);
        shares.add(cold, 100, 0.0);
        assert_eq!([shares.price(hot), shares.price(cold), shares.part(hot)], [1.0, 1.0, 0.8]);
    }
}
