//! Short transactions that publish, or have keys of several slots, among the other commands of a batch.
//!
//! For: letting those of a connection that many share wait for other nodes together. Each unit and each message is an
//! *inner* command of the batch, which settles, fails and is repeated by itself; the reply of `EXEC` is composed of theirs.
//! Not here: those that have to run between batches (`apart`, `several`), what they become (`several::Plan`).

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use korum_protocol::command::CommandId;
use korum_protocol::map::View;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::Rope;

use super::super::batch::Batch;
use super::super::caller::Caller;
use super::super::keyless::Asker;
use super::super::own::submit_written;
use super::super::parts::{Combine, Task};
use super::super::publish::Published;
use super::apart::{Keyless, array, in_one_piece};
use super::queue::Taken;
use super::several::{self, Place, Plan};
use super::{CROSS_SLOT, begin, take};
use crate::node::Node;

/// A transaction as commands of a batch: its units, then its messages, and behind them its `EXEC`.
pub(in crate::dispatch) struct Composed {
    taken: Arc<Taken>,
    places: Vec<Place>,
    units: Range<usize>,
    exec: usize,
}

/// The same, when its units have answered.
pub(in crate::dispatch) struct Answered(Composed, Vec<Bytes>);

impl Composed {
    fn messages(&self) -> Range<usize> {
        self.units.end..self.exec
    }
}

/// Runs the `EXEC` that was opened last, of a transaction that [suits](super::Transaction::suits_a_batch).
pub(super) fn run(batch: &mut Batch, node: &Node, view: &View, caller: Caller, asker: &mut Asker<'_>) {
    let taken = if asker.session.transaction.is_crossing() && several::is_wanted(node, caller) {
        take(asker)
    } else {
        begin(node, view, caller, asker).map(|(taken, _)| taken)
    };
    let planned =
        taken.and_then(|taken| Ok((Plan::of(&taken, &node.databases()).or(Err(CROSS_SLOT))?, taken)));
    let (Plan { units, places }, taken) = match planned {
        Ok(planned) => planned,
        Err(text) => return batch.reply(caller.version).error(&text),
    };
    let request = batch.last().request.clone();
    batch.take_back();
    let open_inner = |batch: &mut Batch| {
        batch.open(request.clone(), caller);
        batch.last().is_inner = true;
    };
    let first = batch.len();
    for unit in &units {
        open_inner(batch);
        let partition = view.partition_of_slot(unit.slot);
        if batch.len() > first + 1 && batch.is_tired(node) {
            batch.block(partition);
            batch.is_resting = true;
        }
        submit_written(batch, node, view, partition, caller, |out| unit.put(&taken, out));
    }
    let (units, mut parser) = (first..batch.len(), RequestParser::unlimited());
    for message in taken.commands().iter().filter(|command| command.slot.is_none()) {
        let message = taken.request(message).into_bytes();
        let args = parser.whole(&message).expect("a request that was parsed before it was queued");
        open_inner(batch);
        // Behind the tasks of the units it is held back until those are done.
        batch.publish(node, view, false, &args, caller);
    }
    batch.composed.push(Composed { taken: Arc::new(taken), places, units, exec: batch.len() });
    batch.open(request, caller);
    batch.last().combine = Combine::Composed;
}

impl Batch {
    /// Number of commands that its client has sent, before it is finished.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.len() - self.composed.iter().map(|it| it.exec - it.units.start).sum::<usize>()
    }

    /// The first inner command of the transaction to which a command belongs; else itself.
    pub(in crate::dispatch) fn beginning_of(&self, command: usize) -> usize {
        command - self.commands[..command].iter().rev().take_while(|it| it.is_inner).count()
    }

    /// The `EXEC` to which an inner command belongs; else itself.
    pub(in crate::dispatch) fn end_of(&self, command: usize) -> usize {
        command + self.commands[command..].iter().take_while(|it| it.is_inner).count()
    }

    /// Composing copies replies that are only held so far: transactions behind `most` bytes of those are left to a later part.
    pub(in crate::dispatch) fn bound_composed(&mut self, most: usize) {
        let mut bytes = 0;
        let behind = self.composed.iter().find(|it| {
            let before = bytes;
            bytes += self.tasks_of(it.units.clone()).iter().map(Task::reply_bytes).sum::<usize>();
            before >= most.max(1)
        });
        self.part.end = self.part.end.min(behind.map_or(usize::MAX, |it| it.units.start));
    }

    /// Takes the replies of the units that are done, from among the `late` ones if they were repeated. A transaction of one slot
    /// that was not executed has its answer there with that, and its messages are taken out of `published`; the others are returned.
    pub(in crate::dispatch) async fn answer_units(
        &mut self,
        late: &mut HashMap<usize, Rope>,
        published: &mut Vec<Published>,
    ) -> Vec<Answered> {
        let later = self.composed.split_off(self.composed.partition_point(|it| it.exec < self.part.end));
        let mut answered = Vec::new();
        for composed in std::mem::replace(&mut self.composed, later) {
            let mut replies = Vec::with_capacity(composed.units.len());
            for unit in composed.units.clone() {
                replies.push(in_one_piece(late.remove(&unit).unwrap_or_else(|| self.reply_to(unit))).await);
            }
            match &replies[..] {
                [refusal] if composed.taken.slot().is_ok() && array(refusal).is_none() => {
                    published.retain(|it| !composed.messages().contains(&it.command));
                    late.insert(composed.exec, refusal[..].into());
                }
                _ => answered.push(Answered(composed, replies)),
            }
        }
        answered
    }

    /// Adds the answers of those to the `late` ones, when their messages are counted.
    pub(in crate::dispatch) async fn compose(
        &mut self,
        answered: Vec<Answered>,
        late: &mut HashMap<usize, Rope>,
    ) {
        for Answered(composed, replies) in answered {
            let mut own = Keyless::default();
            for message in composed.messages() {
                own.push(self.reply_to(message));
                self.means.looks.ran(CommandId::Publish, false);
            }
            let Composed { taken, places, exec, .. } = composed;
            let answers = replies.into_iter().map(|reply| (reply, Vec::new())).collect();
            let whole = several::reply(taken, places, answers, own, self.commands[exec].caller).await;
            late.insert(exec, whole);
        }
    }
}
