//! Whether a node serves.
//!
//! For: the run of it that may, and holding commands back while it leaves.
//! Not here: how leases are given (`cluster`), the roles of its partitions (`adopt`).

use std::sync::atomic::Ordering::{Acquire, Release};

use korum_protocol::id::Incarnation;

use super::Node;
use crate::env::Tick;

impl Node {
    /// May this node serve at this moment, as far as its lease goes?
    #[must_use]
    pub fn is_leased(&self) -> bool {
        self.leased_run().is_some()
    }

    /// The run of this node that may serve at this moment. A lease is of no use before the map that shows
    /// this run up is in force here: until then the partitions have the roles of an earlier run. And what an
    /// earlier run has executed, a later one must not answer.
    #[must_use]
    pub fn leased_run(&self) -> Option<Incarnation> {
        self.leased_run_at(self.clock.now())
    }

    /// The same at `now`, a moment at which the caller has just looked at the clock.
    #[must_use]
    pub fn leased_run_at(&self, now: Tick) -> Option<Incarnation> {
        self.adopted_run().filter(|_| self.cluster.lease().is_valid(now))
    }

    /// From now on commands with keys are not executed here: they wait for whoever serves next. What was executed
    /// is still answered. Those that wait for something to come are handed back.
    pub fn stop_executing(&self) {
        self.is_leaving.store(true, Release);
        self.store.for_each(|_, partition| {
            if let Some(primary) = partition.as_primary_mut() {
                primary.waiting.clear();
            }
        });
    }

    /// Commands with keys wait, and once this returns nothing changes here any more, until [`Self::go_on`]. Waits for
    /// those that are being executed, so it may block.
    pub fn hold_still(&self) {
        self.is_leaving.store(true, Release);
        self.store.for_each(|_, partition| {
            // For a batch that had begun before.
            if let Some(primary) = partition.as_primary_mut() {
                primary.frozen = Some(primary.membership_epoch);
            }
        });
    }

    /// This node does not leave after all: what waits is executed.
    pub fn go_on(&self) {
        self.store.for_each(|_, partition| {
            if let Some(primary) = partition.as_primary_mut() {
                primary.thaw();
            }
        });
        self.is_leaving.store(false, Release);
        self.notify_changed();
    }

    /// Commands with keys are not executed any more.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Acquire)
    }

    /// A lease of this run that is not valid now may become so.
    #[must_use]
    pub fn may_be_leased_again(&self, run: Incarnation) -> bool {
        self.adopted_run() == Some(run) && !self.cluster.lease().is_given_back()
    }

    /// The present run of this node, once the map that shows it up is in force here.
    fn adopted_run(&self) -> Option<Incarnation> {
        let run = self.adopted_run.load(Acquire);
        (run != 0 && run == self.local_peer().incarnation().0).then_some(Incarnation(run))
    }

    /// The map in force knows this run of the node, so its users are not those of an earlier one.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.adopted_run().is_some()
    }
}
