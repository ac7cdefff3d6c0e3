//! What a connection has written with the weaker promise.
//!
//! For: the partitions that `WAIT` has to ask, and the runs whose failure would have taken such a write with it.
//! Not here: asking and counting (`wait`), which runs have failed (`cluster::handed_over`).

use fixedbitset::FixedBitSet;
use korum_protocol::command::Flags;
use korum_protocol::map::{PartitionId, View};

use super::batch::Batch;
use super::parts::Task;
use crate::cluster::Run;
use crate::node::Node;

/// Writes that were answered by their primaries alone. A bit for each partition, since every such write passes here.
#[derive(Clone, Default, Debug)]
pub struct Written {
    /// Where, until a `WAIT` has seen them on all holders.
    open: FixedBitSet,
    /// Who has executed those that no `WAIT` has seen on a replica; at most one for each start of a node while the
    /// connection lasts.
    runs: Vec<Run>,
    /// Where a `WAIT` has seen them there.
    settled: FixedBitSet,
}

impl Written {
    /// One write.
    pub(super) fn add(&mut self, partition: PartitionId, run: Run) {
        self.open.grow_and_insert(partition.into());
        self.add_run(run);
    }

    fn add_run(&mut self, run: Run) {
        if !self.runs.contains(&run) {
            self.runs.push(run);
        }
    }

    /// All that commands of a finished batch may have written, here or elsewhere.
    #[inline]
    pub fn add_batch(&mut self, node: &Node, batch: &Batch) {
        if !batch.has_async {
            return;
        }
        batch.async_writes(node).for_each(|(partition, run)| self.add(partition, run));
        // Also those whose outcome is unknown.
        let writes = |task: &&Task| task.spec.flags.contains(Flags::WRITE) && batch.is_async(task.command);
        batch.tasks.iter().filter(writes).for_each(|task| self.open.grow_and_insert(task.partition.into()));
    }

    /// The open writes of a single command.
    pub(super) fn append(&mut self, more: Self) {
        self.open.union_with(&more.open);
        more.runs.into_iter().for_each(|run| self.add_run(run));
    }

    /// Is there a write that no `WAIT` has seen on all holders?
    pub(super) fn has_open(&self) -> bool {
        !self.open.is_clear()
    }

    /// The partitions of those.
    pub(super) fn open(&self) -> impl Iterator<Item = PartitionId> {
        self.open.ones().map(|bit| bit as PartitionId)
    }

    /// The partitions of the others.
    pub(super) fn settled(&self) -> impl Iterator<Item = PartitionId> {
        self.settled.ones().map(|bit| bit as PartitionId)
    }

    /// The open writes are on all holders.
    pub(super) fn settle(&mut self) {
        self.settled.union_with(&self.open);
        self.open.clear();
    }

    /// All writes are on a replica too, if none is open.
    pub(super) fn note_copied(&mut self) {
        if !self.has_open() {
            self.runs.clear();
        }
    }

    /// Has a primary failed that had some of these writes alone?
    pub(super) fn may_be_lost(&self, node: &Node, view: &View) -> bool {
        self.runs.iter().any(|&run| node.cluster().has_failed(&view.map, run))
    }

    /// As [`Self::may_be_lost`], and of these primaries for the last time.
    pub(super) fn forget_lost(&mut self, node: &Node, view: &View) -> bool {
        let before = self.runs.len();
        self.runs.retain(|&run| !node.cluster().has_failed(&view.map, run));
        self.runs.len() < before
    }
}

impl Batch {
    /// Where its commands with the weaker promise have written, and who has executed that.
    pub(super) fn async_writes(&self, node: &Node) -> impl Iterator<Item = (PartitionId, Run)> {
        let me = self.executed_by.map(|incarnation| (node.id(), incarnation));
        let here = self.operations.iter().filter(|it| it.is_write && self.is_async(it.command));
        here.filter_map(move |it| Some((it.partition, me?))).chain(self.written.iter().copied())
    }

    fn is_async(&self, command: usize) -> bool {
        !self.commands[command].caller.is_strong
    }
}
