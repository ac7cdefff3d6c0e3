//! Which runs have ended without taking a write with them?
//!
//! For: telling a failover from a planned end, which the map does not. Pure: maps and what nodes said, to yes or no.
//! Not here: who has written where (`dispatch::written`), saying so when a node stops (`server::stop`).

use std::collections::VecDeque;

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::{ClusterMap, View};

use super::Run;

/// Runs that are remembered: two rolling restarts of a large cluster. Older ones count as failed.
const RUNS_MAX: usize = 256;

/// The run that a map knows of one of its nodes.
#[must_use]
pub fn run_of(map: &ClusterMap, node: NodeId) -> Run {
    (node, map.nodes.get(&node).map_or(Incarnation(0), |record| record.incarnation))
}

/// The last runs of which all that they executed was on all holders when they ended.
#[derive(Default)]
pub struct HandedOver(VecDeque<Run>);

impl HandedOver {
    /// This run has said so, and executes nothing any more.
    pub fn note(&mut self, run: Run) {
        if !self.contains(run) {
            self.0.truncate(RUNS_MAX - 1);
            self.0.push_front(run);
        }
    }

    /// Notes the runs that end between two maps and were primary of nothing: a cutover waits for all acknowledgements.
    pub fn follow(&mut self, old: &View, new: &ClusterMap) {
        for (&node, record) in old.map.nodes.iter().filter(|(_, record)| record.is_up()) {
            let has_ended = !new.is_up_as(node, record.incarnation);
            if has_ended && old.table.rows.iter().all(|row| row.primary != Some(node)) {
                self.note((node, record.incarnation));
            }
        }
    }

    /// Is this one of them?
    #[must_use]
    pub fn contains(&self, run: Run) -> bool {
        self.0.contains(&run)
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::map::MapChange;

    use super::*;
    use crate::command::test_maps::{after, caught_up, join, split};

    #[test]
    fn a_primary_that_ends_has_handed_over_only_if_it_has_said_so() {
        let before = split(64);
        let (run @ (node, incarnation), mut known) = (run_of(&before.map, NodeId(2)), HandedOver::default());
        let down = after(&before, &[MapChange::MarkDown { node, incarnation }]);
        known.follow(&before, &down.map);
        assert!(!known.contains(run));
        known.note(run);
        assert!(known.contains(run));
        (0..RUNS_MAX as u64).for_each(|number| known.note((NodeId(100 + number), incarnation)));
        assert!(!known.contains(run), "what is forgotten is not vouched for");
    }

    #[test]
    fn a_node_that_was_seen_drained_has_handed_over() {
        let before = caught_up(&after(&split(64), &join(3)));
        let (run @ (node, _), mut known) = (run_of(&before.map, NodeId(2)), HandedOver::default());
        let drained = caught_up(&after(&before, &[MapChange::Drain { node }]));
        let gone = after(&drained, &[MapChange::Forget { node }]);
        known.follow(&before, &gone.map);
        assert!(!known.contains(run), "nothing shows how its partitions have left it");
        known.follow(&drained, &gone.map);
        assert!(known.contains(run));
    }
}
