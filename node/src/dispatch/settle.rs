//! May what was executed here be answered?
//!
//! For: waiting until it is on every holder, and until the lease under which it was executed is known to hold.
//! Not here: what waits (`replication::waits`), what runs elsewhere (`remote`).

use korum_protocol::command::Flags;
use tokio::time::timeout;

use super::batch::Batch;
use super::finish::LOOK_AGAIN;
use super::forwarded::is_unit;
use super::parts::{Failure, Operation, Task, TaskRequest};
use crate::env::Tick;
use crate::env::mistake::{Mistake, makes};
use crate::env::witness::{self, Answered};
use crate::net::herald;
use crate::node::Node;
use crate::replication::primary::{Settlement, Waits};
use crate::store::partition::Role;

impl Batch {
    /// Will its answer wait for something, as it seems now?
    #[must_use]
    pub fn has_to_wait(&self) -> bool {
        self.has_tasks() || self.has_published() || !self.waits.is_empty() || self.receipts.are_needed()
    }

    /// Nothing to wait for: no receipts or listeners, what was executed is on every holder, and the lease held `done_at`,
    /// a look at the clock after the last operation was executed.
    #[must_use]
    pub fn is_settled(&self, node: &Node, done_at: Tick) -> bool {
        let is_settled = self.waits.are_acknowledged()
            && !self.receipts.are_needed()
            && self.behind_listeners.is_none()
            && self.run.is_some()
            && self.is_leased_at(node, done_at);
        if is_settled {
            self.tell(node);
        }
        is_settled
    }

    /// Waits for the acknowledgements of a batch that another node forwarded; what could not run here
    /// stays undone.
    pub async fn settle_forwarded(&mut self, node: &Node, deadline: Tick) {
        self.confirm(node);
        self.settle(node, deadline).await;
        self.write_later(node, deadline).await;
        herald::wait_at(self.behind_listeners.take()).await;
        self.hold_lease(node, deadline).await;
        self.tell(node);
        self.receipts.wait(node, deadline).await;
    }

    /// Waits until what was executed here is on every holder.
    pub(super) async fn settle(&mut self, node: &Node, deadline: Tick) {
        self.receipts.ask(node);
        if self.waits.is_empty() {
            return;
        }
        let left = deadline.since(node.clock().now());
        let waits = std::mem::take(&mut self.waits);
        if timeout(left, waits.all()).await == Ok(true) {
            return;
        }
        // A link broke or a copy is no longer asked for.
        let is_strong = |at: &usize| self.commands[self.operations[*at].command].caller.is_strong;
        let mut open: Vec<usize> = (0..self.operations.len()).filter(is_strong).collect();
        while !open.is_empty() {
            open = self.settle_anew(node, open, &waits, deadline).await;
        }
    }

    /// Waits for what the partitions of these operations are missing now, and not for later writes: a busy one always
    /// misses some. Gives those that need another look. `asked`: what the whole batch waited for when it was executed.
    async fn settle_anew(
        &mut self,
        node: &Node,
        open: Vec<usize>,
        asked: &Waits,
        deadline: Tick,
    ) -> Vec<usize> {
        let left = || deadline.since(node.clock().now());
        let (mut looks, is_last) = (Vec::new(), left().is_zero());
        for at in open {
            let (operation, mut waits) = (&self.operations[at], Waits::default());
            let settlement = match &node.store().lock_in_turn(operation.partition).await.role {
                Role::Primary(primary) if primary.era == operation.position.era => {
                    Some(primary.settlement(&mut waits))
                }
                Role::Primary(_) | Role::Replica { .. } | Role::Target { .. } | Role::Absent => None,
            };
            looks.push((at, settlement, waits));
        }
        let (mut open, mut needs_agreement) = (Vec::new(), false);
        for (at, settlement, waits) in looks {
            let is_settled = match settlement {
                Some(Settlement::Done) => true,
                Some(Settlement::Acknowledgements) => timeout(left(), waits.all()).await == Ok(true),
                Some(Settlement::Agreement) => false,
                // Handed over, most likely: what all copies have that had to then, whoever is primary now has too.
                None => timeout(left(), asked.acknowledged()).await == Ok(true),
            };
            match settlement {
                _ if is_settled => {}
                Some(_) if !is_last => open.push(at),
                _ => self.fail_operation(at),
            }
            needs_agreement |= settlement == Some(Settlement::Agreement);
        }
        if needs_agreement {
            node.changed_within(LOOK_AGAIN.min(left())).await;
        }
        open
    }

    /// To be called without a pause after operations were executed: was the lease still valid then?
    pub fn confirm(&mut self, node: &Node) {
        self.is_confirmed |= self.is_leased(node);
    }

    /// The run that executed the batch may serve at this moment.
    fn is_leased(&self, node: &Node) -> bool {
        // Without operations the clock is not asked.
        self.operations.is_empty() || self.is_leased_at(node, node.clock().now())
    }

    fn is_leased_at(&self, node: &Node, now: Tick) -> bool {
        self.operations.is_empty() || node.leased_run_at(now) == self.executed_by
    }

    /// Waits until the lease under which the batch was executed is valid, as it nearly always is. A process that
    /// was stopped in between, perhaps for long, must not hand out what it read, and a write to an only copy may
    /// be on no copy any more.
    ///
    /// A lease that ran out and was granted again to the same run vouches for everything in between: nobody else
    /// can have served what this run is primary of without the run having been marked down. A lease of a later
    /// run says nothing about what an earlier one has executed.
    ///
    /// A node that leaves gave its lease back itself. What it had executed by then, under a lease that was valid
    /// afterwards, stands in front of whatever its successors execute, and is answered.
    pub(super) async fn hold_lease(&mut self, node: &Node, deadline: Tick) {
        while !self.is_leased(node) && !makes(Mistake::LeaseNotRechecked) {
            if node.is_leaving() && self.is_confirmed {
                return;
            }
            let may_return = self.executed_by.is_some_and(|run| node.may_be_leased_again(run));
            if !may_return || node.clock().now() >= deadline {
                return self.fail_operations();
            }
            node.changed_within(LOOK_AGAIN).await;
        }
    }

    pub(super) fn fail_operations(&mut self) {
        (0..self.operations.len()).for_each(|at| self.fail_operation(at));
    }

    fn fail_operation(&mut self, at: usize) {
        let Operation { command, is_write, .. } = self.operations[at];
        let is_judged = self.commands[command].failure == Some(Failure::Again);
        let may_repeat = !is_write && (is_judged || !self.writes_in_any_part(command));
        self.commands[command].fail(if may_repeat { Failure::Again } else { Failure::Unknown });
    }

    /// A command is repeated as a whole: a `DEL` that found nothing here may delete elsewhere, or have.
    fn writes_in_any_part(&self, command: usize) -> bool {
        let is_part = |task: &Task| !matches!(task.request, TaskRequest::Whole) && !is_unit(task.spec.id);
        self.writes(command, self.tasks.iter().filter(|task| task.command == command && is_part(task)))
    }

    /// Has a command changed something here, or may one of these tasks of it?
    pub(super) fn writes<'t>(&self, command: usize, mut tasks: impl Iterator<Item = &'t Task>) -> bool {
        self.operations.iter().any(|it| it.command == command && it.is_write)
            || tasks.any(|task| task.spec.flags.contains(Flags::WRITE))
    }

    /// Tells a simulation what is answered.
    pub(super) fn tell(&self, node: &Node) {
        witness::answers(|| {
            let is_leased = self.is_leased(node) || node.is_leaving() && self.is_confirmed;
            let is_answered = |it: &&Operation| {
                let command = &self.commands[it.command];
                command.failure.is_none() && command.caller.is_strong
            };
            self.operations.iter().filter(is_answered).map(move |it| Answered {
                node: node.id(),
                partition: it.partition,
                position: it.position,
                is_leased,
            })
        });
    }
}
