//! What a batch waits for before it is answered.
//!
//! For: sending tasks to where they run, waiting once for acknowledgements and forwarded replies,
//! and running again what could not run yet, until nothing is open or the deadline has passed; then what
//! has waited for all that: messages, and the replies of transactions that are made of several.
//! Not here: execution (`batch`), other nodes (`remote`), acknowledgements and leases (`settle`), reads that are
//! run once more (`repeat`), lengthy commands (`turn`).

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::command::key_positions;
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};

use super::batch::{Batch, COPIED_BYTES_MAX};
use super::forwarded::is_unit;
use super::parts::{Counted, Failure, Into, TaskRequest, TaskState};
use super::publish::{self, Published};
use super::route::{Port, moved};
use crate::env::Tick;
use crate::executor::{Effort, blocking};
use crate::net::herald;
use crate::node::Node;
use crate::store::Source;
use crate::store::limit::Answering;

/// Longest pause before a batch looks again whether its tasks can run: changes wake it at once, this
/// only bounds what a missed one costs.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// The first pause; each is twice as long as the one before. What another node waits for does not wake this one, and a
/// partition that is handed over is served again after a few milliseconds.
const LOOK_SOON: Duration = Duration::from_millis(1);
/// For this part of its time a batch waits for credit (`replication::credit`). Those who wait have no order, and a replica
/// that is above its limit for a moment is better than a write that fails.
const CREDIT_PART: u32 = 3;
/// For this part of the time that is left a long answer waits for its turn: it has to be written and sent too.
const ANSWER_PART: u32 = 3;

impl Batch {
    /// Waits for everything that the batch's replies depend on. `input` holds its requests. Gives the deadline, which
    /// every round moves on in which other nodes have answered something.
    ///
    /// Dropping this loses the replies, never the writes.
    pub async fn finish(&mut self, node: &Arc<Node>, input: &[u8], deadline: Tick) -> Tick {
        self.finish_part(node, input, deadline, usize::MAX).await
    }

    /// The same, but it returns once it holds `most` bytes of replies of tasks and some can be written. Then it
    /// [is unfinished](Self::is_unfinished), and this is to be called again behind [`Self::forget_replies`].
    pub async fn finish_part(
        &mut self,
        node: &Arc<Node>,
        input: &[u8],
        mut deadline: Tick,
        most: usize,
    ) -> Tick {
        let mut published = std::mem::take(&mut self.published);
        if !published.is_empty() && published.iter().all(|it| it.stage != publish::Stage::Held) {
            let counts;
            let run = self.run_tasks(node, input, deadline, most);
            (counts, deadline) = tokio::join!(publish::spread(node, &published), run);
            self.count_receivers(&std::mem::take(&mut published), &counts);
        } else {
            deadline = self.run_tasks(node, input, deadline, most).await;
        }
        herald::wait_at(self.behind_listeners.take()).await;
        self.hold_lease(node, deadline).await;
        self.tell(node);
        // Behind that, so that a lease that ends meanwhile costs no answer.
        self.receipts.wait(node, deadline).await;
        if !published.is_empty() || !self.composed.is_empty() {
            self.bound_composed(most);
            Box::pin(self.publish_late(node, input, deadline, published)).await;
        }
        deadline
    }

    /// Sends what was `published` behind commands that were not done then, and are now; then transactions can be composed.
    async fn publish_late(
        &mut self,
        node: &Arc<Node>,
        input: &[u8],
        deadline: Tick,
        mut published: Vec<Published>,
    ) {
        self.published = published.split_off(published.partition_point(|it| it.command < self.part.end));
        let mut late = self.repeat(node, input, deadline).await;
        let answered = self.answer_units(&mut late, &mut published).await;
        let counts = publish::spread(node, &published).await;
        self.count_receivers(&published, &counts);
        self.compose(answered, &mut late).await;
        self.late_replies = Some(late);
    }

    /// Are there commands behind those whose replies can be put together?
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.part.end < self.commands.len()
    }

    /// Were some of its replies put together before the others?
    #[must_use]
    pub fn has_parts(&self) -> bool {
        self.part.start > 0
    }

    /// Bytes of the replies that it holds and has not put together: of all, or of a later part.
    #[must_use]
    pub fn unfinished_bytes(&self) -> usize {
        self.out.short_bytes() + if self.tasks.is_empty() { 0 } else { self.task_bytes }
    }

    /// Runs what is not done yet, and waits for what was done to be on every holder.
    async fn run_tasks(&mut self, node: &Arc<Node>, input: &[u8], mut deadline: Tick, most: usize) -> Tick {
        let joined = self.join_request().await;
        let began = node.clock().now();
        if let Some(bytes) = joined {
            deadline = deadline.max(began + node.config().limits.patience(bytes));
            self.run_pending(node, input);
        }
        let patience = deadline.since(began);
        let (mut pause, mut has_progressed) = (LOOK_SOON, true);
        loop {
            self.confirm(node);
            self.run_with_rests(node, input).await;
            let view = node.view();
            // Replies that cannot be written yet would add up. While a node does not answer, that has to be.
            let is_full = has_progressed && self.task_bytes >= most;
            let sent = self.send(node, &view, input, is_full.then(|| self.first_pending()).flatten(), most);
            self.settle(node, deadline).await;
            has_progressed = false;
            for round in sent {
                has_progressed |= self.receive(node, round, deadline).await;
            }
            self.bound_values(node);
            let Some(pending) = self.first_pending() else { break };
            if self.wants_turn() {
                self.take_turn(node, input).await;
                if !self.wants_turn() && self.has_pending() {
                    // Other parts of its command may be lengthy too.
                    self.run_pending(node, input);
                }
                deadline = deadline.max(node.clock().now() + patience);
                continue;
            }
            if self.task_bytes >= most && self.beginning_of(pending) > self.part.start {
                self.part.end = self.beginning_of(pending);
                break;
            }
            if has_progressed || is_full {
                // Who hands back what comes behind slow reads works on them, one after the other; or some were not asked.
                deadline = deadline.max(node.clock().now() + patience);
            } else if node.clock().now() >= deadline {
                self.give_up();
                break;
            } else {
                node.changed_within(pause).await;
                pause = (2 * pause).min(LOOK_AGAIN);
            }
            self.is_overdue = node.clock().now().since(began) > patience / CREDIT_PART;
            self.run_pending(node, input);
        }
        self.room_made = None;
        if joined.is_some() {
            // It has closed the batch, so it was kept last.
            self.kept.pop();
            self.means.source = Source::none();
        }
        self.write_later(node, deadline).await;
        deadline
    }

    /// Goes on with what was left only so that others get the thread.
    async fn run_with_rests(&mut self, node: &Node, input: &[u8]) {
        while std::mem::take(&mut self.is_resting) {
            tokio::task::yield_now().await;
            let began = node.clock().now();
            self.run_pending(node, input);
            self.confirm(node);
            self.bound_values(node);
            // One that has copied so much has ended its batch.
            self.add_time(self.commands.len() - 1, node.clock().now().since(began));
        }
    }

    /// A command has taken so much longer than is known, unless it was counted already.
    pub(super) fn add_time(&mut self, command: usize, took: Duration) {
        let command = self.end_of(command);
        match self.late.last_mut() {
            _ if self.commands[command].counted != Counted::Nothing => {}
            Some((last, all)) if *last == command => *all += took,
            _ => self.late.push((command, took)),
        }
    }

    /// Has the replies written that take long, one after the other, where nobody waits for that. Under a memory limit
    /// each may have to wait for its turn, for a part of the time until `deadline`.
    pub(super) async fn write_later(&mut self, node: &Node, deadline: Tick) {
        for (task, later) in std::mem::take(&mut self.later) {
            let patience = deadline.since(node.clock().now()) / ANSWER_PART;
            // Boxed, or each connection would hold its room.
            let turn = Box::pin(Answering::begin(node, later.bytes, patience)).await;
            let began = node.clock().now();
            let written = blocking(move || later.write()).await;
            self.add_time(self.tasks[task].command, node.clock().now().since(began));
            if let (Some(turn), Ok(reply)) = (turn, &written) {
                turn.end(reply.len());
            }
            match written {
                Ok(reply) => self.tasks[task].state = TaskState::Done(reply),
                Err(_) => self.fail_task(task, Failure::Down),
            }
        }
    }

    pub(super) fn has_pending(&self) -> bool {
        self.first_pending().is_some()
    }

    /// The first command of which something is still to be run or sent.
    fn first_pending(&self) -> Option<usize> {
        self.tasks.iter().find(|task| task.state == TaskState::Pending).map(|task| task.command)
    }

    pub(super) fn fail_task(&mut self, at: usize, failure: Failure) {
        let command = self.tasks[at].command;
        self.tasks[at].state = TaskState::Failed;
        self.commands[command].fail(failure);
    }

    fn give_up(&mut self) {
        for at in 0..self.tasks.len() {
            if self.tasks[at].state == TaskState::Pending {
                self.fail_task(at, Failure::Down);
            }
        }
    }

    /// To be called before tasks are run after a pause.
    pub(super) fn begin_again(&mut self, node: &Node) {
        self.blocked.clear();
        self.look_at_clock(node, node.clock().now());
        if self.run.is_some() && self.run != self.executed_by {
            // What an earlier run of this node has executed, the lease of this one does not vouch for.
            self.fail_operations();
        }
    }

    /// Runs pending tasks that this node may run by now, in order, until the values of an `MGET`, or the units of a
    /// transaction, ask for a rest.
    pub(super) fn run_pending(&mut self, node: &Node, input: &[u8]) {
        self.begin_again(node);
        let mut reader = self.reader();
        let (view, mut copied, tired) = (node.view(), 0, self.effort + Effort::MAX);
        for at in 0..self.tasks.len() {
            let task = &self.tasks[at];
            if task.state != TaskState::Pending {
                continue;
            }
            let (command, partition, spec) = (task.command, task.partition, task.spec);
            let caller = self.commands[command].caller;
            let primary = view.row(partition).primary;
            match primary {
                Some(primary) if primary != node.id() && caller.port != Port::Cluster => continue,
                Some(_) => {}
                None => {
                    self.fail_task(at, Failure::Down);
                    continue;
                }
            }
            let (part, words);
            let args = match &task.request {
                TaskRequest::Words(ranges) => {
                    words = ranges.clone();
                    Args::new(input, &words)
                }
                request => {
                    let bytes = match request {
                        TaskRequest::Part(bytes) => {
                            part = bytes.clone();
                            &part[..]
                        }
                        TaskRequest::Whole | TaskRequest::Words(_) => {
                            &input[self.commands[command].request.clone()]
                        }
                    };
                    reader.of_task(bytes)
                }
            };
            if let Some(primary) = primary.filter(|&primary| primary != node.id()) {
                self.redirect(&view, at, &args, primary);
                continue;
            }
            self.scratch.clear();
            if self.execute_for(node, command, partition, spec, &args, caller, Into::Scratch) {
                let reply = self.own.take_reply(&mut self.scratch);
                copied += if self.tasks[at].is_element { reply.copied().len() } else { 0 };
                self.take_reply(at, reply);
                if copied >= COPIED_BYTES_MAX || self.commands[command].is_inner && self.effort >= tired {
                    self.is_resting = true;
                    return;
                }
            }
        }
    }

    /// Answers a task of the cluster port with the redirection to the partition's new primary.
    fn redirect(&mut self, view: &View, at: usize, args: &Args<'_>, primary: NodeId) {
        let spec = self.tasks[at].spec;
        let key = key_positions(spec, args).ok().and_then(|mut keys| keys.next());
        let named = || std::str::from_utf8(args.get(2)?).ok()?.parse().ok();
        let slot = match key {
            Some(key) => slot_of(&args[key]),
            None if is_unit(spec.id) => named().unwrap_or_default(),
            // A part of a flush or a scan: its client would ask another node for all of that.
            None if matches!(self.tasks[at].request, TaskRequest::Part(_)) => {
                return self.fail_task(at, Failure::Down);
            }
            None => 0,
        };
        let with_tls = self.commands[self.tasks[at].command].caller.with_tls;
        let mut reply = BytesMut::new();
        ReplyWriter::new(&mut reply, ProtocolVersion::Resp2).error(&moved(view, slot, primary, with_tls));
        self.tasks[at].state = TaskState::Done(reply[..].into());
    }
}
