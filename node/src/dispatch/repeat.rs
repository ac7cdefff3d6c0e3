//! Commands of a batch that are run once more.
//!
//! For: what only read, and whose reply may be outdated by now, wherever its partition is.
//! Not here: who decides that (`settle`), putting the new replies in (`net::connection`).

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use korum_protocol::command::{Flags, resolve};
use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::batch::Batch;
use super::caller::Caller;
use super::finish::LOOK_AGAIN;
use super::forwarded::is_unit;
use super::parts::{Task, TaskRequest, TaskState};
use super::{everywhere, own};
use crate::env::Tick;
use crate::env::random::random;
use crate::node::Node;

impl Batch {
    /// Runs the commands of `to_repeat` once more, each in a batch of its own, wherever they belong now.
    /// Their replies, by command; and those that were composed of others.
    pub async fn repeat(&mut self, node: &Arc<Node>, input: &[u8], deadline: Tick) -> HashMap<usize, Rope> {
        if let Some(replies) = self.late_replies.take() {
            return replies;
        }
        let commands: Vec<usize> = self.to_repeat().collect();
        if commands.is_empty() {
            return HashMap::new();
        }
        // Seldom needed, and half of what each connection's task would take.
        Box::pin(self.repeat_these(commands, node, input, deadline)).await
    }

    async fn repeat_these(
        &mut self,
        commands: Vec<usize>,
        node: &Arc<Node>,
        input: &[u8],
        deadline: Tick,
    ) -> HashMap<usize, Rope> {
        let (mut replies, overtakers) = (HashMap::new(), self.overtakers());
        for command in commands {
            if self.is_overtaken(command, &overtakers) {
                continue;
            }
            let (range, caller) = self.request(command);
            let mut batch = Batch::new(random());
            if let Some((partition, request)) = self.internal_of(command) {
                if let Some(reply) =
                    repeat_internal(&mut batch, node, partition, request, caller, deadline).await
                {
                    self.written.extend(batch.async_writes(node));
                    replies.insert(command, reply);
                }
                continue;
            }
            let mut reader = self.reader();
            let Some((args, _)) = reader.first(&input[range.clone()]) else { continue };
            let Ok(spec) = resolve(&args) else { continue };
            while node.clock().now() < deadline {
                batch.begin(node);
                batch.set_source(self.means.source.clone());
                batch.kept.clone_from(&self.kept);
                batch.open(range.clone(), caller);
                let view = node.view();
                let is_known = batch.run(node, &view, spec, &args, caller)
                    || everywhere::run(&mut batch, node, &view, spec, &args, caller);
                if !is_known {
                    break;
                }
                batch.finish(node, input, deadline).await;
                if batch.to_repeat().next().is_none() {
                    self.written.extend(batch.async_writes(node));
                    let mut reply = Rope::new();
                    batch.assemble(&mut reply, |_| None);
                    replies.insert(command, reply);
                    break;
                }
                node.changed_within(LOOK_AGAIN).await;
            }
        }
        replies
    }

    /// The request that stands for a whole command, and its partition: `EXEC`, `WATCH`, `EVAL`.
    fn internal_of(&self, command: usize) -> Option<(PartitionId, Bytes)> {
        if let Some((_, partition, request)) = self.own.reads.iter().find(|(read, ..)| *read == command) {
            return Some((*partition, request.clone()));
        }
        let task = self.tasks.iter().find(|task| task.command == command)?;
        match &task.request {
            TaskRequest::Part(request) if is_unit(task.spec.id) => Some((task.partition, request.clone())),
            TaskRequest::Part(_) | TaskRequest::Whole | TaskRequest::Words(_) => None,
        }
    }

    /// A later command of the batch stands, on a partition that this one is about: run again, it would come behind that.
    fn is_overtaken(&self, command: usize, overtakers: &Overtakers) -> bool {
        let executed = self.operations.iter().filter(|it| it.command == command).map(|it| it.partition);
        let tasks = self.tasks.iter().filter(|it| it.command == command).map(|it| it.partition);
        executed.chain(tasks).any(|partition| overtakers.follow(command, partition))
    }

    /// Which commands may have written so far.
    pub(super) fn writers(&self) -> Overtakers {
        self.writers_and(|_| false)
    }

    /// Those, and all others that have their answer.
    fn overtakers(&self) -> Overtakers {
        self.writers_and(|command| self.commands[command].failure.is_none())
    }

    fn writers_and(&self, counts: impl Fn(usize) -> bool) -> Overtakers {
        let may_have = |it: &&Task| {
            it.state != TaskState::Pending && (it.spec.flags.contains(Flags::WRITE) || counts(it.command))
        };
        let here = self
            .operations
            .iter()
            .filter(|it| it.is_write || counts(it.command))
            .map(|it| (it.partition, it.command));
        let elsewhere = self.tasks.iter().filter(may_have).map(|it| (it.partition, it.command));
        let mut all = Vec::with_capacity(self.operations.len() + self.tasks.len());
        all.extend(here.chain(elsewhere));
        all.sort_unstable();
        Overtakers(all)
    }
}

/// Partitions, and commands of a batch that no earlier one may come behind there; sorted.
pub(super) struct Overtakers(Vec<(PartitionId, usize)>);

impl Overtakers {
    /// Is a later command than this among those of the partition?
    pub(super) fn follow(&self, command: usize, partition: PartitionId) -> bool {
        let next = self.0.partition_point(|&other| other <= (partition, command));
        self.0.get(next).is_some_and(|&(other, _)| other == partition)
    }
}

/// Runs a request of Korum's own in `batch`, wherever its partition is now; `None` if it could not be run in time.
///
/// Dropping it loses the reply, never a write.
pub(super) async fn repeat_internal(
    batch: &mut Batch,
    node: &Arc<Node>,
    partition: PartitionId,
    request: Bytes,
    caller: Caller,
    deadline: Tick,
) -> Option<Rope> {
    while node.clock().now() < deadline {
        batch.begin(node);
        batch.open(0..0, caller);
        own::submit(batch, node, &node.view(), partition, request.clone(), caller);
        batch.finish(node, &[], deadline).await;
        if batch.to_repeat().next().is_none() {
            let mut reply = Rope::new();
            batch.assemble(&mut reply, |_| None);
            return Some(reply);
        }
        node.changed_within(LOOK_AGAIN).await;
    }
    None
}
