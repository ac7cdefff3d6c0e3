//! Commands that would run between batches, where they need not wait.
//!
//! For: a blocking pop that finds an item, and `WATCH`, on a partition of this node: as a part of their batch, so that a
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
use super::route::{Route, route};
use super::transaction::apart::note_watched;
use crate::command::unit::put_watch;
use crate::node::Node;

/// A longer request is not tried, bytes: the attempt may be in vain.
const REQUEST_BYTES_MAX: usize = 4096;

/// Is a command worth an attempt, whose request has so many bytes?
#[must_use]
pub fn is_tried(id: CommandId, bytes: usize) -> bool {
    use CommandId::*;
    matches!(id, Watch | BlPop | BrPop | BlMove | BrPopLPush | BlMPop | BzPopMin | BzPopMax | BzMPop)
        && bytes <= REQUEST_BYTES_MAX
}

impl Batch {
    /// Opens and runs a command that [is tried](is_tried). If that gives false, it has removed nothing but what had expired,
    /// and is no part of the batch, which has to end before it.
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
        let Some(partition) = partition_here(node, view, spec, args, caller) else { return false };
        self.open(request, caller);
        let has_run = match spec.id {
            CommandId::Watch => self.watch(node, partition, args.tail(1), caller, asker),
            _ => self.pop(node, partition, spec, args, caller),
        };
        if has_run {
            self.called(spec.id, None);
        } else {
            self.wanted = None;
            self.take_back();
        }
        has_run
    }

    fn pop(
        &mut self,
        node: &Node,
        partition: PartitionId,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        let (start, before) = (self.out.mark(), self.operations.len());
        let is_served = |reply: &[u8]| !is_nothing(reply) && !reply.starts_with(b"-");
        // It does not overtake what runs elsewhere, nor does its item wait for that.
        let has_run = !self.has_tasks() && self.execute(node, partition, spec, args, caller, Into::Out);
        if !has_run || !is_served(self.out.copied_since(start)) {
            self.operations.truncate(before);
            return false;
        }
        // Even a move that has left its list as it was is not repeated as a read: it would not wait then.
        self.operations[before..].iter_mut().for_each(|operation| operation.is_write = true);
        self.put_off(spec, partition);
        true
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
