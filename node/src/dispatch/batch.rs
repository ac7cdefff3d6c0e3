//! The commands of one read buffer, executed together and answered in order.
//!
//! For: the replies of what has run here at once, without an await and without an allocation for a command;
//! remembering what has to run elsewhere or later as tasks.
//! Not here: where a command runs (`place`), a command under its partition's lock (`local`), waiting (`finish`), putting
//! the answer together (`assemble`), splitting (`split`), what other nodes send (`forwarded`).
//!
//! A command's reply stands in `out` from its start to the next command's start. A task's reply is
//! put in at the task's place, or combined with the others of its command.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::command::CommandSpec;
use korum_protocol::id::Incarnation;
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::map::PartitionId;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter, Request};
use korum_protocol::rope::Rope;

use super::blocking::park::{Outcome, Parking};
use super::caller::Caller;
use super::events;
use super::means::Means;
use super::notable::Sampler;
use super::own::{Own, Unjoined};
use super::parts::{Combine, CommandReply, Counted, Failure, Operation, Task, TaskRequest, TaskState};
use super::publish::Published;
use super::receipts::Receipts;
use super::room::{RoomMade, Which, allowance};
use super::slices::ARGUMENTS_MAX;
use super::transaction::Composed;
use super::turn::{Patron, Wanted};
use crate::cluster::Run;
use crate::command::{Call, Later, Looks, Names};
use crate::env::Tick;
use crate::env::random::Random;
use crate::executor::{Effort, worker_number};
use crate::net::herald;
use crate::net::peer::Tenure;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::replication::primary::Waits;
use crate::store::line::Turn;
use crate::store::{Keyspace, Source};

pub(super) const KEY_TOO_LONG: &str = "ERR the key is too long; keys have at most 16 MB";

/// Effort between two looks at the clock. A write may take a hundred times what was foreseen, when it has to copy a piece
/// of a collection that somebody reads.
const TIMED_EFFORT: Duration = Duration::from_micros(20);

/// Bytes of the values of an `MGET` that are copied in one go: about a millisecond.
pub(super) const COPIED_BYTES_MAX: usize = 512 << 10;
/// Beyond those, its values are held from so many bytes on; shorter ones add up to as much again in a slice.
const HELD_ELEMENT_BYTES_MIN: usize = COPIED_BYTES_MAX / ARGUMENTS_MAX;

/// Bytes of such values and of replies from other nodes that one batch holds, two of the longest; what does not fit is
/// replaced by an error.
const TASK_BYTES_MAX: usize = 2 * BULK_BYTES_MAX;
const TOO_MUCH: &[u8] = b"-ERR the replies are too large; ask for less at a time\r\n";

/// The state of one batch; reused, so that its buffers stay.
pub struct Batch {
    pub(super) out: Rope,
    pub(super) commands: Vec<CommandReply>,
    pub(super) tasks: Vec<Task>,
    pub(super) operations: Vec<Operation>,
    /// What was published and is not everywhere yet.
    pub(super) published: Vec<Published>,
    /// Transactions that are several of its commands, until they have their replies.
    pub(super) composed: Vec<Composed>,
    /// Their replies, and those of commands that were run once more for them, until they are [asked for](Self::repeat).
    pub(super) late_replies: Option<HashMap<usize, Rope>>,
    /// It has published to many, while those of an earlier message were not all woken.
    pub(super) behind_listeners: Option<herald::Place>,
    /// For what its scripts have published.
    pub(super) receipts: Receipts,
    pub(super) waits: Waits,
    /// Partitions with a command that could not run yet: later commands on them wait behind it.
    pub(super) blocked: Vec<PartitionId>,
    pub(super) scratch: Rope,
    /// Bytes of the replies of tasks that it holds.
    pub(super) task_bytes: usize,
    /// The commands whose replies are put together next; all, unless it [is answered in parts](Self::finish_part).
    pub(super) part: Range<usize>,
    /// How long its commands have taken, as far as that was foreseen or measured.
    pub(super) effort: Duration,
    /// When it began, and at what effort the clock is asked how much that really is.
    pub(super) timed: (Tick, Duration),
    /// The command that is run next waits if it finds nothing.
    pub(super) parking: Option<Parking>,
    /// What came of that.
    pub(super) parked: Option<Outcome>,
    /// What it lends to the commands that it runs.
    pub(super) means: Means,
    pub(super) effects: Effects,
    /// Its large requests.
    pub(super) kept: Vec<Arc<Request>>,
    /// Answers that are still to be written, each for a task.
    pub(super) later: Vec<(usize, Later)>,
    /// The requests that this node has written for it.
    pub(super) own: Own,
    /// Of the last task.
    pub(super) unjoined: Option<Unjoined>,
    /// The first command that stands in line.
    pub(super) wanted: Option<Wanted>,
    /// At the partition of what is run next, on a thread on which that may take long.
    pub(super) turn: Option<Turn>,
    /// For the command that waited for room last, until it has run or the batch waits no more.
    pub(super) room_made: Option<RoomMade>,
    /// Commands that were given up for want of room, and the scratch that each needs, bytes.
    pub(super) outgrown: Vec<(Which, usize)>,
    /// Of a forwarded batch that goes on later.
    pub(super) patron: Option<Patron>,
    /// Of the connection on which forwarded requests have come.
    pub(super) tenure: Option<Tenure>,
    /// Commands that were put off and are not counted yet, and how long they took.
    pub(super) late: Vec<(usize, Duration)>,
    /// Commands that ran in rows (`short`): their replies are where they belong, and no errors.
    pub(super) short: usize,
    pub(super) sampler: Sampler,
    /// A command asked for the weaker promise.
    pub(super) has_async: bool,
    /// Writes with that promise that are not among its operations: answered by other nodes, or run once more.
    pub(super) written: Vec<(PartitionId, Run)>,
    /// It has waited for so long that it does not wait for credit any more.
    pub(super) is_overdue: bool,
    /// It has left tasks only so that others get the thread.
    pub(super) is_resting: bool,
    /// Which run of this node may serve, at the last look at the clock.
    pub(super) run: Option<Incarnation>,
    /// Under whose lease the last operation was executed.
    pub(super) executed_by: Option<Incarnation>,
    /// The lease was still valid after the last operation had been executed.
    pub(super) is_confirmed: bool,
}

impl Batch {
    /// An empty batch.
    #[must_use]
    pub fn new(mut random: Random) -> Self {
        let sampler = Sampler::new(&mut random);
        Self {
            out: Rope::new(),
            commands: Vec::new(),
            tasks: Vec::new(),
            operations: Vec::new(),
            published: Vec::new(),
            composed: Vec::new(),
            late_replies: None,
            behind_listeners: None,
            receipts: Receipts::None,
            waits: Waits::default(),
            blocked: Vec::new(),
            scratch: Rope::new(),
            task_bytes: 0,
            part: 0..usize::MAX,
            effort: Duration::ZERO,
            timed: Default::default(),
            parking: None,
            parked: None,
            means: Means {
                now_ms: 0,
                random,
                looks: Looks::default(),
                is_full: false,
                growth_max: u64::MAX,
                source: Source::none(),
                later: None,
            },
            effects: Effects::default(),
            kept: Vec::new(),
            later: Vec::new(),
            own: Own::default(),
            unjoined: None,
            wanted: None,
            turn: None,
            room_made: None,
            outgrown: Vec::new(),
            patron: None,
            tenure: None,
            late: Vec::new(),
            short: 0,
            sampler,
            has_async: false,
            written: Vec::new(),
            is_overdue: false,
            is_resting: false,
            run: None,
            executed_by: None,
            is_confirmed: false,
        }
    }

    /// Forgets the last batch and reads the clock for the next.
    pub fn begin(&mut self, node: &Node) {
        self.begin_at(node, node.clock().now());
    }

    /// The same at `now`, a moment at which the caller has just looked at the clock.
    pub fn begin_at(&mut self, node: &Node, now: Tick) {
        self.clear();
        self.timed = (now, TIMED_EFFORT);
        self.look_at_clock(node, now);
    }

    fn clear(&mut self) {
        self.out.clear();
        self.commands.clear();
        self.tasks.clear();
        self.kept.clear();
        self.later.clear();
        self.own.reads.clear();
        self.unjoined = None;
        self.wanted = None;
        self.room_made = None;
        self.outgrown.clear();
        self.late.clear();
        self.operations.clear();
        self.published.clear();
        self.composed.clear();
        self.late_replies = None;
        self.behind_listeners = None;
        self.receipts = Receipts::None;
        self.waits.clear();
        self.blocked.clear();
        self.task_bytes = 0;
        self.part = 0..usize::MAX;
        self.effort = Duration::ZERO;
        self.short = 0;
        self.has_async = false;
        self.written.clear();
        self.is_overdue = false;
        self.is_resting = false;
        self.executed_by = None;
    }

    /// Reads wall clock and lease anew, at `now`.
    pub(super) fn look_at_clock(&mut self, node: &Node, now: Tick) {
        self.means.now_ms = node.clock().wall_ms();
        self.run = node.leased_run_at(now).filter(|_| !node.is_leaving());
        self.effects.notices.want(node.live.notify_classes());
    }

    /// Forgets the last batch, which may be the last for hours: room for more than so many bytes of replies is freed.
    pub fn put_away(&mut self, kept_bytes: usize) {
        self.clear();
        if self.out.capacity() + self.scratch.capacity() > kept_bytes {
            self.give_back_buffers();
        }
    }

    /// Frees the room for replies, unless there are some.
    pub fn free_spare_room(&mut self) {
        if self.out.is_empty() {
            self.out = Rope::new();
        }
    }

    fn give_back_buffers(&mut self) {
        self.out = Rope::new();
        self.scratch = Rope::new();
        self.commands = Vec::new();
        self.tasks = Vec::new();
        self.own = Own::default();
        self.operations = Vec::new();
        self.written = Vec::new();
        self.published = Vec::new();
    }

    /// Tells, after [`Self::begin`], what the requests of the batch are parts of.
    pub fn set_source(&mut self, source: Source) {
        self.means.source = source;
    }

    /// Nothing more of it will run: it holds neither that source any longer nor what it was to [keep](Self::keep).
    pub fn let_go(&mut self) {
        self.means.source = Source::none();
        self.kept.clear();
    }

    /// What has been done on partitions so far, or left as tasks, whichever is more.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.tasks.len().max(self.operations.len())
    }

    /// Something does not run here, or not yet.
    #[must_use]
    pub fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Where the request of the last command ends in the batch's input.
    #[must_use]
    pub fn input_end(&self) -> usize {
        self.commands.last().map_or(0, |last| last.request.end)
    }

    /// Number of commands taken.
    #[must_use]
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// No command yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Bytes of replies so far.
    #[must_use]
    pub fn reply_bytes(&self) -> usize {
        self.out.len()
    }

    /// Opens the next command, whose request stands at `request` in the batch's input.
    #[inline]
    pub fn open(&mut self, request: Range<usize>, caller: Caller) {
        let start = self.out.mark();
        self.has_async |= !caller.is_strong;
        self.commands.push(CommandReply {
            start,
            request,
            caller,
            combine: Combine::InPlace,
            failure: None,
            is_muted: false,
            is_inner: false,
            counted: Counted::Nothing,
        });
    }

    /// The command that was opened last, which has neither tasks nor operations, is no part of the batch after all.
    pub(super) fn take_back(&mut self) {
        let undone = self.commands.pop().expect("a command was opened");
        self.out.truncate(undone.start);
    }

    /// Throws the reply of the command that was opened last away.
    pub fn mute(&mut self) {
        self.last().is_muted = true;
    }

    /// Tells the node's counters what was looked up.
    pub fn count_looks(&mut self, node: &Node) {
        let (hits, misses) = self.means.looks.take();
        if hits | misses > 0 {
            node.stats.of(worker_number()).add_looks(hits, misses);
        }
        self.means.looks.count_parts(&node.stats.of(worker_number()).commands);
    }

    /// A writer for the reply of the command that was opened last.
    pub fn reply(&mut self, version: ProtocolVersion) -> ReplyWriter<'_> {
        ReplyWriter::holding(&mut self.out, version)
    }

    pub(super) fn last(&mut self) -> &mut CommandReply {
        self.commands.last_mut().expect("a command was opened")
    }

    /// The command opened last is not run: its sender is to try again.
    pub fn hand_back(&mut self) {
        self.last().failure = Some(Failure::Again);
    }

    /// Is the sender of the command opened last to try it again?
    #[must_use]
    pub fn is_handed_back(&self) -> bool {
        self.commands.last().is_some_and(|command| command.failure == Some(Failure::Again))
    }

    /// Leaves a place for the reply of something that cannot run here and now.
    pub(super) fn postpone(
        &mut self,
        spec: &'static CommandSpec,
        partition: PartitionId,
        request: TaskRequest,
        is_element: bool,
    ) {
        let (command, at) = (self.commands.len() - 1, self.out.mark());
        let state = TaskState::Pending;
        self.tasks.push(Task { command, at, is_element, request, spec, partition, state });
    }

    /// Leaves a place for the reply of the command that has just run, if that is still to be written.
    pub(super) fn put_off(&mut self, spec: &'static CommandSpec, partition: PartitionId) {
        if self.means.later.is_some() {
            self.postpone(spec, partition, TaskRequest::Whole, false);
            self.take_reply(self.tasks.len() - 1, Rope::new());
        }
    }

    /// The command of a task has just run; `reply`, unless that is still to be written.
    pub(super) fn take_reply(&mut self, task: usize, reply: Rope) {
        self.tasks[task].state = match self.means.later.take() {
            Some(later) => {
                self.later.push((task, later));
                TaskState::Sent
            }
            None if self.tasks[task].is_element => self.count_reply(task, reply),
            None => TaskState::Done(reply),
        };
    }

    /// Counts a reply of another node, or a value of an `MGET`. Of many values each is held, so that putting them together
    /// copies little.
    pub(super) fn count_reply(&mut self, task: usize, reply: Rope) -> TaskState {
        if self.task_bytes + reply.len() > TASK_BYTES_MAX {
            return TaskState::Done(TOO_MUCH.into());
        }
        self.task_bytes += reply.len();
        let is_held =
            self.tasks[task].is_element && self.task_bytes + self.out.copied().len() > COPIED_BYTES_MAX;
        TaskState::Done(if is_held {
            reply.into_held_from(HELD_ELEMENT_BYTES_MIN).with_head()
        } else {
            reply
        })
    }

    /// Will the last command run later or on another thread, or have its reply written there? It is counted and measured then.
    #[must_use]
    pub fn is_put_off(&self) -> bool {
        !self.later.is_empty()
            || self.is_resting
            || self.wanted.as_ref().is_some_and(|wanted| wanted.lengthy.is_some())
            || self.unjoined.as_ref().is_some_and(|unjoined| unjoined.is_here)
    }

    /// It takes no more commands: they would overtake the last one, or be held up by it.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        !self.later.is_empty() || self.is_resting || self.wants_turn() || self.unjoined.is_some()
    }

    /// How long its commands and the copying of their replies have taken, as far as is known without a look at the clock.
    #[must_use]
    pub fn effort(&self) -> Duration {
        self.effort + Duration::from_nanos(self.out.copied().len() as u64)
    }

    /// Its commands together have taken long: it takes no more, so that others get the thread.
    #[must_use]
    pub fn is_tired(&mut self, node: &Node) -> bool {
        let (began, due) = &mut self.timed;
        if self.effort >= *due {
            self.effort = node.clock().now().since(*began);
            *due = self.effort + TIMED_EFFORT;
        }
        self.effort() >= Effort::MAX
    }

    /// The command opened last has taken so long, if it was measured.
    pub fn took(&mut self, time: Option<Duration>) {
        self.effort += time.unwrap_or_default();
    }

    /// The requests that were put off, and how long they took.
    pub fn written_late(&self) -> impl Iterator<Item = (Range<usize>, Duration)> {
        self.late.iter().map(|(command, took)| (self.commands[*command].request.clone(), *took))
    }

    /// What was postponed last has run already: its reply is in `scratch`.
    pub(super) fn answer_last(&mut self) {
        let reply = self.own.take_reply(&mut self.scratch);
        if let Some(task) = self.tasks.last_mut() {
            task.state = TaskState::Done(reply);
        }
    }

    /// Is this the reply to what was postponed last, for the command opened last?
    pub(super) fn has_answered_last(&self, reply: &[u8]) -> bool {
        let last = self.tasks.last().filter(|task| task.command == self.commands.len() - 1);
        last.is_some_and(|task| matches!(&task.state, TaskState::Done(done) if done.copied() == reply))
    }

    /// Runs something that is about no keys for the opened command, here: in place of a partition it gets an empty one.
    pub(super) fn run_apart(
        &mut self,
        node: &Node,
        args: &Args<'_>,
        caller: Caller,
        run: impl FnOnce(&mut Call<'_>),
    ) {
        let (mut keyspace, mut effects) = (Keyspace::new(0), Effects::new(false));
        let reply = ReplyWriter::holding(&mut self.out, caller.version);
        let databases = node.databases();
        let names = Names::of(&databases, caller);
        let call = self.means.call(node, *args, &names, &mut keyspace, &mut effects, reply);
        run(&mut Call { allowance: allowance(node), ..call });
        self.receipts.note(node, &effects.notices);
        events::announce(node, &mut effects, &databases);
    }
}
