//! A batch's tasks on other nodes.
//!
//! For: which tasks go to which node, in which frames, and what their answers mean.
//! Not here: the connection to other nodes (`net::forward`), when that is done (`finish`).

use bytes::BytesMut;
use korum_protocol::command::Flags;
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::resp::reply::encode_header;
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};
use smallvec::SmallVec;

use super::batch::Batch;
use super::brief;
use super::caller::Caller;
use super::finish::LOOK_AGAIN;
use super::parts::{Failure, Task, TaskRequest, TaskState};
use super::route::Port;
use crate::admin::stats::Counter;
use crate::cluster::Run;
use crate::cluster::handed_over::run_of;
use crate::env::Tick;
use crate::executor::worker_number;
use crate::net::forward::{Answer, FRAME_BYTES, ForwardError, Pending, REQUEST_HEADER_BYTES, Terms};
use crate::net::portion::PORTION_BYTES_MAX;
use crate::node::Node;

/// Room that a frame of requests has at first, bytes: more is grown into.
const FIRST_BYTES: usize = 4 << 10;
/// Nodes that a batch asks without an allocation for their list.
const TARGETS: usize = 2;

/// Numbers of tasks; those of a short pipeline take no allocation.
type Tasks = SmallVec<[usize; 12]>;

/// What is to be sent to one node in one round.
struct Frame {
    target: NodeId,
    caller: Caller,
    requests: Rope,
    tasks: Tasks,
    /// A task did not fit, and none may overtake it.
    is_full: bool,
}

/// What was sent to one node in one round.
pub(super) struct Sent {
    tasks: Tasks,
    pending: Pending,
    /// To whom, if it is to answer without waiting for its replicas.
    async_to: Option<Run>,
}

impl Batch {
    /// Sends pending tasks to the nodes of their partitions, in one frame for each node: as many as are of the same kind
    /// of caller and fit a frame that is not cut, or one that is longer. The others wait for the next round: the other
    /// node may hand something of this one back, and then they must not overtake it. With `only_for`, no nodes are
    /// asked but those of that command. Together they are to answer with about `portion` bytes at most.
    pub(super) fn send(
        &mut self,
        node: &Node,
        view: &View,
        input: &[u8],
        only_for: Option<usize>,
        portion: usize,
    ) -> SmallVec<[Sent; TARGETS]> {
        let mut frames = SmallVec::<[Frame; TARGETS]>::new();
        for (at, task) in self.tasks.iter().enumerate() {
            let caller = &self.commands[task.command].caller;
            let target = view.row(task.partition).primary.filter(|&primary| primary != node.id());
            let (TaskState::Pending, Port::Client, Some(target)) = (&task.state, caller.port, target) else {
                continue;
            };
            let size = self.request_bytes(at);
            let frame = match frames.iter_mut().find(|frame| frame.target == target) {
                Some(frame) => {
                    frame.is_full |= frame.caller != *caller
                        || REQUEST_HEADER_BYTES + frame.requests.len() + size > FRAME_BYTES;
                    frame
                }
                None if only_for.is_some_and(|command| command != task.command) => continue,
                None => {
                    // Room for as many like it as there may be.
                    let room = (size * (self.tasks.len() - at)).min(FIRST_BYTES);
                    let (requests, tasks) = (BytesMut::with_capacity(room).into(), Tasks::new());
                    frames.push(Frame { target, caller: *caller, requests, tasks, is_full: false });
                    frames.last_mut().expect("it was just added")
                }
            };
            if !frame.is_full {
                self.encode_task(at, input, &mut frame.requests);
                frame.tasks.push(at);
            }
        }
        let portion = (portion < PORTION_BYTES_MAX).then(|| portion / frames.len().max(1));
        let send = |Frame { target, caller, requests, tasks, .. }| {
            tasks.iter().for_each(|&at| self.tasks[at].state = TaskState::Sent);
            node.stats.of(worker_number()).add(Counter::Forwarded, tasks.len() as u64);
            // The reply of one command is written as a whole anyway.
            let command = |at: &usize| self.tasks[*at].command;
            let portion = portion.filter(|_| tasks.first().map(command) != tasks.last().map(command));
            let since = if tasks.iter().any(|&at| self.tasks[at].is_brief()) { brief::SINCE } else { 0 };
            let pending = node.forwards_for_keys().send_on(
                Terms { portion, since },
                target,
                caller.to_bytes(),
                requests,
                tasks.len(),
            );
            let async_to = (!caller.is_strong).then(|| run_of(&view.map, target));
            Sent { tasks, pending, async_to }
        };
        frames.into_iter().map(send).collect()
    }

    /// Is a task for another node?
    #[must_use]
    pub fn asks_others(&self, node: &Node, view: &View) -> bool {
        self.tasks.iter().any(|task| view.row(task.partition).primary != Some(node.id()))
    }

    /// How many of its tasks only read.
    #[must_use]
    pub fn reading_tasks(&self) -> usize {
        self.tasks.iter().filter(|task| task.only_reads()).count()
    }

    /// What those that have their replies have brought on average, bytes.
    #[must_use]
    pub fn bytes_of_a_read(&self) -> Option<usize> {
        let replies = self
            .tasks
            .iter()
            .filter(|task| task.only_reads())
            .map(Task::reply_bytes)
            .filter(|&bytes| bytes > 0);
        let (count, bytes) = replies.fold((0, 0), |(count, all), bytes| (count + 1, all + bytes));
        bytes.checked_div(count)
    }

    /// Bytes of a task's request, or a few more.
    fn request_bytes(&self, at: usize) -> usize {
        let task = &self.tasks[at];
        match &task.request {
            TaskRequest::Whole => self.commands[task.command].request.len(),
            TaskRequest::Part(part) => part.len(),
            TaskRequest::Words(words) => words.iter().map(|word| word.len() + 16).sum::<usize>() + 16,
        }
    }

    /// Appends a task's request; long strings that may be lent are not copied.
    pub(super) fn encode_task(&self, at: usize, input: &[u8], out: &mut Rope) {
        let task = &self.tasks[at];
        match &task.request {
            TaskRequest::Whole => {
                let request = &input[self.commands[task.command].request.clone()];
                if request.len() < HELD_BYTES_MIN {
                    out.extend_from_slice(request);
                } else {
                    out.push(self.means.source.lend(request));
                }
            }
            TaskRequest::Part(part) => out.push(part.clone()),
            TaskRequest::Words(words) => {
                encode_header(b'*', words.len(), out.copied_mut());
                for word in words {
                    encode_header(b'$', word.len(), out.copied_mut());
                    out.push(self.means.source.lend(&input[word.clone()]));
                    out.extend_from_slice(b"\r\n");
                }
            }
        }
    }

    /// Takes the answers of one round. True if any command was executed.
    pub(super) async fn receive(&mut self, node: &Node, round: Sent, deadline: Tick) -> bool {
        let mut answers = match round.pending.wait_until(node.clock(), deadline + LOOK_AGAIN).await {
            Ok(answers) => answers,
            Err(error) => {
                // The answers of other nodes put the deadline off, but not for who has let it pass.
                let is_in_time = node.clock().now() < deadline;
                for &at in &round.tasks {
                    let is_read = self.tasks[at].only_reads();
                    if error == ForwardError::NotSent || (is_read && is_in_time) {
                        self.tasks[at].state = TaskState::Pending;
                        if error == ForwardError::NotSent && node.forwards().has_older(brief::SINCE) {
                            self.tasks[at].spell_out(node);
                        }
                    } else {
                        self.fail_task(at, if is_read { Failure::Down } else { Failure::Unknown });
                    }
                }
                self.give_up_overtaken(&round.tasks);
                return false;
            }
        };
        let mut has_progressed = false;
        for &at in &round.tasks {
            match answers.next() {
                Some(Answer::Reply(reply)) => {
                    has_progressed = true;
                    if let Some(run) = round.async_to
                        && self.tasks[at].spec.flags.contains(Flags::WRITE)
                    {
                        self.written.push((self.tasks[at].partition, run));
                    }
                    self.tasks[at].state = self.count_reply(at, reply);
                }
                Some(Answer::NotExecuted) => self.tasks[at].state = TaskState::Pending,
                Some(Answer::Unknown) | None => self.fail_task(at, Failure::Unknown),
            }
        }
        self.give_up_overtaken(&round.tasks);
        self.spell_out_first(node, &round.tasks);
        has_progressed
    }

    /// The first task that has come back may have lacked its script; the others only stood behind it.
    fn spell_out_first(&mut self, node: &Node, tasks: &[usize]) {
        if let Some(&at) = tasks.iter().find(|&&at| self.tasks[at].state == TaskState::Pending) {
            self.tasks[at].spell_out(node);
        }
    }

    /// Sent again, a read would see what a later command of its own connection has written.
    fn give_up_overtaken(&mut self, tasks: &[usize]) {
        let mut writers = None;
        for &at in tasks {
            let task = &self.tasks[at];
            if task.state == TaskState::Pending
                && writers.get_or_insert_with(|| self.writers()).follow(task.command, task.partition)
            {
                self.fail_task(at, Failure::Down);
            }
        }
    }
}
