//! Multi-key commands whose keys live apart, on the client port.
//!
//! For: running `MGET`, `DEL`, `EXISTS`, `TOUCH`, `UNLINK` and `MSET` key by key, each where it lives.
//! Each part is atomic; the whole is not, as with any Redis Cluster client.
//! An `MGET` that has copied much leaves its other keys as tasks, which run with rests between them (`finish`).
//! Not here: what the parts answer together (`assemble`).

use std::ops::Range;

use bytes::BytesMut;
use korum_protocol::command::{CommandId, CommandSpec, Flags};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::Args;
use korum_protocol::resp::decode::encode_request;
use korum_protocol::rope::Rope;

use smallvec::SmallVec;

use super::assemble::{element, integer};
use super::batch::{Batch, COPIED_BYTES_MAX};
use super::caller::Caller;
use super::parts::{Combine, Into, Task, TaskRequest, TaskState};
use super::room::longest_answer;
use super::route::NOT_SERVED;
use crate::node::Node;
use crate::store::row::AT_ONCE;

/// Splits the opened command, whose keys are in different slots.
pub(super) fn split(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
) {
    let is_mset = spec.id == CommandId::MSet;
    let width = if is_mset { 2 } else { 1 };
    let is_mget = spec.id == CommandId::MGet;
    if is_mset && args.len().is_multiple_of(2) {
        batch.reply(caller.version).error("ERR wrong number of arguments for 'mset' command");
        return;
    }
    let keys = (1..args.len()).step_by(width);
    let partitions: SmallVec<[PartitionId; AT_ONCE]> =
        keys.clone().map(|at| view.partition_of_slot(slot_of(&args[at]))).collect();
    if partitions.iter().any(|id| view.row(*id).primary.is_none()) {
        batch.reply(caller.version).error(NOT_SERVED);
        return;
    }
    if is_mget {
        batch.reply(caller.version).array(args.len() - 1);
    }
    let (mut sum, start, longest) = (0, batch.last().start, longest_answer(node));
    for (number, (first, &partition)) in keys.zip(&partitions).enumerate() {
        if number.is_multiple_of(AT_ONCE) {
            let next = partitions[number..].iter().zip((first..).step_by(width)).take(AT_ONCE);
            let here = next.filter(|(id, _)| node.store().is_served(**id));
            let wanted: SmallVec<[_; AT_ONCE]> =
                here.map(|(id, at)| (*id, node.store().position(&args[at]))).collect();
            node.store().warm(&wanted, spec.flags.contains(Flags::WRITE));
        }
        let ranges = [0, first, first + width - 1].map(|at| args.ranges()[at].clone());
        let part = args.pick(&ranges[..=width]);
        let is_here = view.row(partition).primary == Some(node.id());
        batch.scratch.clear();
        if is_here && is_mget && batch.out.copied_since(start).len() >= COPIED_BYTES_MAX {
            batch.block(partition);
            batch.is_resting = true;
        }
        if is_here && batch.execute(node, partition, spec, &part, caller, Into::Scratch) {
            if is_mget {
                let (from, until) = (element(&batch.scratch), batch.scratch.mark());
                batch.out.append_part(&batch.scratch, from, until);
                if batch.out.len_since(start) > longest {
                    return batch.refuse_as_too_large(batch.commands.len() - 1);
                }
            } else if batch.scratch.copied().starts_with(b"-") {
                // As of a part that ran elsewhere: it is the command's answer.
                batch.postpone(spec, partition, TaskRequest::Whole, false);
                batch.answer_last();
            } else {
                sum += integer(batch.scratch.copied()).unwrap_or(0);
            }
        } else {
            let request = match part.get(width) {
                Some(value) if is_mset && batch.means.source.position(value).is_some() => {
                    let start = batch.last().request.start;
                    let in_input = |range: &Range<usize>| start + range.start..start + range.end;
                    TaskRequest::Words(ranges[..=width].iter().map(in_input).collect())
                }
                _ => {
                    let words: SmallVec<[&[u8]; 3]> = part.iter().collect();
                    let mut request = BytesMut::new();
                    encode_request(&words, &mut request);
                    TaskRequest::Part(request.freeze())
                }
            };
            batch.postpone(spec, partition, request, is_mget);
        }
    }
    batch.scratch.clear();
    batch.last().combine = match spec.id {
        CommandId::MGet => Combine::InPlace,
        CommandId::MSet => Combine::AllOk,
        _ => Combine::Sum(sum),
    };
}

impl Batch {
    /// Gives up each `MGET` whose tasks have brought more than a reply may have. None may be on its way.
    pub(super) fn bound_values(&mut self, node: &Node) {
        if self.task_bytes == 0 {
            return;
        }
        let longest = longest_answer(node);
        if self.task_bytes + self.out.len() <= longest {
            return;
        }
        let is_too_large = |tasks: &&[Task]| {
            let command = tasks[0].command;
            let here = |at: usize| self.commands.get(at).map_or(0, |it| self.out.len_since(it.start));
            let brought: usize = tasks.iter().map(Task::reply_bytes).sum();
            tasks[0].is_element && here(command) - here(command + 1) + brought > longest
        };
        let by_command = self.tasks.chunk_by(|one, next| one.command == next.command);
        let commands: Vec<usize> = by_command.filter(is_too_large).map(|tasks| tasks[0].command).collect();
        commands.into_iter().for_each(|command| self.refuse_as_too_large(command));
    }

    /// An `MGET` reads no more, and is answered with an error.
    fn refuse_as_too_large(&mut self, command: usize) {
        for task in self.tasks.iter_mut().filter(|task| task.command == command) {
            self.task_bytes = self.task_bytes.saturating_sub(task.reply_bytes());
            task.state = TaskState::Done(Rope::new());
        }
        self.commands[command].combine = Combine::TooLarge;
    }
}
