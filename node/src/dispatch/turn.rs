//! Lengthy commands run on another thread, and those who need their partition meanwhile stand in line.
//!
//! For: a worker that goes on serving all other partitions. A command that is lengthy, or finds its partition occupied by
//! one, is left as a task and ends its batch; here it gets its turn, behind those who stood in line before.
//! So is a long write for which room has to be made first, here or at its copies.
//! Not here: which commands are lengthy (`command::lengthy`), the line itself (`store::line`), that room (`room`), running
//! (`local`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::batch::Batch;
use super::forwarded::is_unit;
use super::parts::{Into, Task, TaskState};
use super::room::{Need, RoomMade};
use crate::env::random::random;
use crate::executor::blocking;
use crate::net::peer::Tenure;
use crate::node::Node;
use crate::store::line::Turn;

/// What a batch stands in line for.
pub(super) struct Wanted {
    pub partition: PartitionId,
    /// The command that needs another thread there, if one does.
    pub lengthy: Option<usize>,
    /// Room that a command needs first. Without either, the partition was occupied, or a command was given up.
    pub need: Option<Need>,
}

/// What it has waited for.
struct Ready {
    turn: Turn,
    room: Option<RoomMade>,
}

impl Wanted {
    async fn wait(&self, node: &Arc<Node>) -> Ready {
        // Before the partition is occupied, whose keys may be those that have to go.
        let room = match &self.need {
            Some(need) => Some(Box::pin(need.meet(node)).await),
            None => None,
        };
        // Its room stays empty while it waits, and others would have more keys go for theirs.
        let turn = if room.as_ref().is_some_and(|room| room.scratch.bytes() > 0) {
            node.store().occupy_ahead(self.partition).await
        } else {
            node.store().occupy(self.partition).await
        };
        Ready { turn, room }
    }
}

/// The node that waits for a forwarded batch. Once it has told its client that the outcome is unknown, the batch must not
/// run any more: it would come behind that client's next commands.
pub struct Patron {
    /// The batch's number on its connection.
    pub id: u64,
    /// Batches up to this number are given up.
    pub given_up: Arc<AtomicU64>,
}

impl Patron {
    fn has_given_up(&self) -> bool {
        self.id <= self.given_up.load(SeqCst)
    }
}

impl Batch {
    /// For what comes on a forward connection: nothing of it runs once that is not its peer's latest.
    #[must_use]
    pub fn within(mut self, tenure: Tenure) -> Self {
        self.tenure = Some(tenure);
        self
    }

    /// To be asked under a partition's lock: what its client says next may be there already.
    #[inline]
    pub(super) fn is_given_up(&self) -> bool {
        self.patron.as_ref().is_some_and(Patron::has_given_up)
            || self.tenure.as_ref().is_some_and(Tenure::is_over)
    }

    /// For a forwarded one that goes on later: what its `patron` gives up meanwhile stays undone.
    pub fn set_patron(&mut self, patron: Patron) {
        self.patron = Some(patron);
    }

    /// Takes all turns that it wants.
    pub async fn take_turns(&mut self, node: &Arc<Node>, input: &[u8]) {
        while self.wants_turn() {
            self.take_turn(node, input).await;
        }
        self.room_made = None;
    }

    /// The same until it `leaves` the line; what has begun by then runs to its end.
    pub async fn take_turns_until(
        &mut self,
        node: &Arc<Node>,
        input: &[u8],
        mut leaves: impl Future + Unpin,
    ) {
        while let Some(wanted) = self.take_wanted() {
            tokio::select! {
                biased;
                _ = &mut leaves => break,
                ready = wanted.wait(node) => self.use_turn(node, input, &wanted, ready).await,
            }
        }
        self.room_made = None;
    }

    /// Does something of it stand in line?
    #[must_use]
    pub fn wants_turn(&self) -> bool {
        self.wanted.is_some()
    }

    /// Waits for that turn, for as long as those before it take, and runs what stood in line. `input` holds the batch's
    /// requests. It may want another one afterwards.
    ///
    /// Dropping this leaves an empty batch, and a lengthy command that has begun runs to its end, in its turn.
    pub(super) async fn take_turn(&mut self, node: &Arc<Node>, input: &[u8]) {
        let Some(wanted) = self.take_wanted() else { return };
        let ready = wanted.wait(node).await;
        self.use_turn(node, input, &wanted, ready).await;
    }

    fn take_wanted(&mut self) -> Option<Wanted> {
        let wanted = self.wanted.take()?;
        if wanted.need.is_some() {
            // Else it would wait for turns that it holds itself.
            self.room_made = None;
        }
        Some(wanted)
    }

    /// The task that needs another thread, unless it was sent to another node under a newer map.
    fn lengthy_task(&self, &Wanted { partition, lengthy, .. }: &Wanted) -> Option<usize> {
        self.tasks.iter().position(|task| {
            (Some(task.command), task.partition) == (lengthy, partition) && task.state == TaskState::Pending
        })
    }

    async fn use_turn(&mut self, node: &Arc<Node>, input: &[u8], wanted: &Wanted, ready: Ready) {
        let Ready { turn, room } = ready;
        self.room_made = room.or(self.room_made.take());
        if wanted.lengthy.is_none() {
            return self.run_pending(node, input);
        }
        let Some(task) = self.lengthy_task(wanted) else { return };
        let may_be_script = is_unit(self.tasks[task].spec.id);
        let interpreter = if may_be_script { node.executor().interpreter().await } else { None };
        let mut request = Rope::new();
        self.encode_task(task, input, &mut request);
        let (mut batch, node) = (std::mem::replace(self, Self::new(random())), Arc::clone(node));
        let run = blocking(move || {
            batch.run_lengthy(&node, turn, task, &request.into_bytes());
            drop(interpreter);
            batch
        });
        *self = run.await.expect("that thread ends only with this one");
    }

    /// Runs a task, on a thread that serves nobody else. If it cannot run now, it stays pending.
    fn run_lengthy(&mut self, node: &Node, turn: Turn, task: usize, request: &[u8]) {
        let mut reader = self.reader();
        let args = reader.of_task(request);
        let Task { command, partition, spec, .. } = self.tasks[task];
        let (caller, began) = (self.commands[command].caller, node.clock().now());
        self.begin_again(node);
        self.scratch.clear();
        self.turn = Some(turn);
        let has_run = self.execute_for(node, command, partition, spec, &args, caller, Into::Scratch);
        self.turn = None;
        if !has_run {
            return;
        }
        let reply = std::mem::take(&mut self.scratch).into_held();
        self.tasks[task].state =
            TaskState::Done(self.means.later.take().map_or(reply, |later| later.write()));
        self.add_time(command, node.clock().now().since(began));
        // The worker would need long to give back what they have grown to.
        self.effects = Default::default();
    }
}
