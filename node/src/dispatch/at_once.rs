//! Commands that would run between batches, where they need not wait.
//!
//! For: a blocking pop or `XREADGROUP` that finds an item, and `WATCH`, on partitions of this node: as a part of their batch, so that a
//! pipeline of them is waited for and written once.
//! Not here: their long ways (`blocking`, `transaction::apart`).

use std::ops::Range;

use korum_protocol::command::{CommandId, CommandSpec, key_positions};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::Args;

use super::batch::Batch;
use super::blocking::park::is_nothing;
use super::caller::Caller;
use super::keyless::Asker;
use super::own;
use super::parts::Into;
use super::route::{Port, Route, route};
use super::transaction::apart::note_watched;
use crate::command::stream;
use crate::command::unit::put_watch;
use crate::node::Node;

/// A longer request is not tried, bytes: the attempt may be in vain.
const REQUEST_BYTES_MAX: usize = 4096;

/// What an attempt has found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Popped {
    Item,
    Nothing,
    /// It could not run now, or has an error: the long way tells.
    Unknown,
}

/// Is a command worth an attempt, whose request has so many bytes?
#[must_use]
pub fn is_tried(id: CommandId, args: &Args<'_>, bytes: usize) -> bool {
    use CommandId::*;
    let is_one = match id {
        Watch | BlPop | BrPop | BlMove | BrPopLPush | BlMPop | BzPopMin | BzPopMax | BzMPop => true,
        XReadGroup => stream::may_wait(args, true),
        _ => false,
    };
    is_one && bytes <= REQUEST_BYTES_MAX
}

impl Batch {
    /// Opens and runs a command that [is tried](is_tried). If that gives false, it has done nothing that it would not do
    /// again, and is no part of the batch, which has to end before it.
    pub fn run_at_once(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        (request, args): (Range<usize>, &Args<'_>),
        caller: Caller,
        asker: &mut Asker<'_>,
    ) -> bool {
        debug_assert!(!self.is_closed());
        let partition = partition_here(node, view, spec, args, caller);
        if partition.is_none() && !is_popped_by_key(spec.id, caller) {
            return false;
        }
        self.open(request, caller);
        let has_run = match (spec.id, partition) {
            (CommandId::Watch, Some(partition)) => self.watch(node, partition, args.tail(1), caller, asker),
            (_, Some(partition)) => self.pop(node, partition, spec, args, caller) == Popped::Item,
            (_, None) => self.pop_first(node, view, spec, args, caller),
        };
        if has_run {
            self.called(spec.id, None);
        } else {
            self.wanted = None;
            self.take_back();
        }
        has_run
    }

    /// Tries the keys one after the other, for as long as they are served here and have nothing.
    fn pop_first(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        let timeout = args.len() - 1;
        for key in 1..timeout {
            let Route::Here(partition) = route(view, node.id(), caller.port, [slot_of(&args[key])]) else {
                break;
            };
            let ranges = [0, key, timeout].map(|at| args.ranges()[at].clone());
            match self.pop(node, partition, spec, &args.pick(&ranges), caller) {
                Popped::Nothing => {}
                popped => return popped == Popped::Item,
            }
        }
        false
    }

    /// Only with an item is there a reply.
    fn pop(
        &mut self,
        node: &Node,
        partition: PartitionId,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> Popped {
        let (start, before) = (self.out.mark(), self.operations.len());
        // It does not overtake what runs elsewhere, nor does its item wait for that.
        let has_run = !self.has_tasks() && self.execute(node, partition, spec, args, caller, Into::Out);
        let popped = match self.out.copied_since(start) {
            reply if !has_run || reply.starts_with(b"-") => Popped::Unknown,
            reply if is_nothing(reply) => Popped::Nothing,
            _ => Popped::Item,
        };
        if popped != Popped::Item {
            self.operations.truncate(before);
            self.out.truncate(start);
            return popped;
        }
        // Even a move that has left its list as it was is not repeated as a read: it would not wait then.
        self.operations[before..].iter_mut().for_each(|operation| operation.is_write = true);
        self.put_off(spec, partition);
        Popped::Item
    }

    fn watch(
        &mut self,
        node: &Node,
        partition: PartitionId,
        keys: Args<'_>,
        caller: Caller,
        asker: &mut Asker<'_>,
    ) -> bool {
        let (slot, before) = (slot_of(&keys[0]), self.operations.len());
        if !own::run_into_scratch(self, node, partition, caller, |request| {
            put_watch(slot, keys.iter(), request)
        }) {
            return false;
        }
        // Nothing has to vouch for a position afterwards: one that is outdated, or that no successor has reached, can only
        // call `EXEC` off.
        self.operations.truncate(before);
        match note_watched(self.scratch.copied(), slot, keys.iter(), caller, asker) {
            Ok(()) => self.reply(caller.version).ok(),
            Err(text) => self.reply(caller.version).error_bytes(&text),
        }
        true
    }
}

/// May its keys be of several slots, and is it nothing but those and a timeout?
fn is_popped_by_key(id: CommandId, caller: Caller) -> bool {
    use CommandId::*;
    caller.port == Port::Client && matches!(id, BlPop | BrPop | BzPopMin | BzPopMax)
}

/// That of a command's keys, if they have one slot, which this node serves.
fn partition_here(
    node: &Node,
    view: &View,
    spec: &CommandSpec,
    args: &Args<'_>,
    caller: Caller,
) -> Option<PartitionId> {
    let mut slots = key_positions(spec, args).ok()?.map(|at| slot_of(&args[at])).peekable();
    slots.peek()?;
    if let Route::Here(partition) = route(view, node.id(), caller.port, slots) {
        Some(partition)
    } else {
        None
    }
}
