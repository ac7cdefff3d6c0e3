//! A command of a batch goes where its keys are.
//!
//! For: finding its keys, and doing what their route says: run it here, leave it as a task, split it, or answer an error.
//! Not here: the route itself (`route`), running (`local`), splitting (`split`), what a batch keeps (`batch`).

use korum_protocol::command::{CommandSpec, Flags, key_positions};
use korum_protocol::limits::KEY_BYTES_MAX;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{Args, ReplyWriter};

use super::batch::{Batch, KEY_TOO_LONG};
use super::caller::Caller;
use super::parts::{Failure, Into, TaskRequest};
use super::room::allowance_of;
use super::route::{NOT_SERVED, Port, Route, moved, route};
use super::{execute, split};
use crate::command::{LENGTHY, Names, Prospect, key};
use crate::node::Node;
use crate::replication::effect::{Effects, Reach};
use crate::store::partition::Role;

impl Batch {
    /// Runs the opened command, which is plain and has its key in this slot.
    pub fn run_plain(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
        slot: u16,
    ) {
        self.place(node, view, spec, args, caller, [slot]);
    }

    /// Runs the opened command if it is about keys. False if it is not.
    pub fn run(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        if spec.first_key == 1 && spec.last_key == 1 && !spec.flags.contains(Flags::MOVABLEKEYS) {
            if args[1].len() > KEY_BYTES_MAX {
                self.reply(caller.version).error(KEY_TOO_LONG);
                return true;
            }
            let slot = slot_of(&args[1]);
            self.place(node, view, spec, args, caller, [slot]);
            return true;
        }
        if key::is_debug_object(spec, args) {
            self.place(node, view, spec, args, caller, [slot_of(&args[2])]);
            return true;
        }
        let Ok(keys) = key_positions(spec, args) else {
            self.refuse(node, spec, args, caller);
            return true;
        };
        if keys.clone().next().is_none() {
            let needs_keys = !spec.keys.is_empty() && !spec.flags.contains(Flags::NO_MANDATORY_KEYS);
            if needs_keys {
                self.refuse(node, spec, args, caller);
            }
            return needs_keys;
        }
        if keys.clone().any(|at| args[at].len() > KEY_BYTES_MAX) {
            self.reply(caller.version).error(KEY_TOO_LONG);
            return true;
        }
        let slots = keys.map(|at| slot_of(&args[at]));
        let is_split = caller.port == Port::Client
            && spec.flags.contains(Flags::SPLIT)
            && matches!(route(view, node.id(), caller.port, slots.clone()), Route::CrossSlot);
        if is_split {
            split::split(self, node, view, spec, args, caller);
        } else {
            self.place(node, view, spec, args, caller, slots);
        }
        true
    }

    /// Answers a command whose keys cannot be found, in its own words: run on no keys at all, it comes upon what is
    /// wrong with its arguments.
    fn refuse(&mut self, node: &Node, spec: &'static CommandSpec, args: &Args<'_>, caller: Caller) {
        let start = self.out.mark();
        self.run_apart(node, args, caller, |call| execute::run(spec.id, call));
        if self.out.copied_since(start).first() != Some(&b'-') {
            self.out.truncate(start);
            self.reply(caller.version).error("ERR Invalid arguments specified for command");
        }
    }

    /// Runs the opened command where its slots are.
    fn place(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
        slots: impl IntoIterator<Item = u16>,
    ) {
        match route(view, node.id(), caller.port, slots) {
            Route::Here(partition) => {
                if !self.execute(node, partition, spec, args, caller, Into::Out) {
                    self.postpone(spec, partition, TaskRequest::Whole, false);
                } else {
                    self.put_off(spec, partition);
                }
            }
            Route::Forward(_, partition) => self.postpone(spec, partition, TaskRequest::Whole, false),
            Route::Elsewhere => {
                self.last().failure = Some(Failure::Again);
            }
            Route::Moved(slot, _)
                if self.read_copy(node, view.partition_of_slot(slot), spec, args, caller) =>
            {
                self.put_off(spec, view.partition_of_slot(slot));
            }
            Route::Moved(slot, primary) => {
                let text = moved(view, slot, primary, caller.with_tls);
                self.reply(caller.version).error(&text);
            }
            Route::CrossSlot => {
                self.reply(caller.version).error("CROSSSLOT Keys in request don't hash to the same slot")
            }
            Route::Down(_) => self.reply(caller.version).error(NOT_SERVED),
        }
    }

    /// Runs a command that only reads on this node's copy of a partition of another primary, for a caller who
    /// takes what may be a little older. False, with nothing done, when that is not possible; what is lengthy is left to the
    /// primary, which has turns for it.
    fn read_copy(
        &mut self,
        node: &Node,
        id: PartitionId,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        if !caller.reads_copies || self.run.is_none() || !spec.flags.contains(Flags::READONLY) {
            return false;
        }
        let Some(mut partition) = node.store().lock_unless_occupied(id) else { return false };
        if !matches!(partition.role, Role::Replica { .. }) {
            return false;
        }
        let (keyspace, reputation) = (&partition.keyspace, &node.scripts.reputation);
        let names = Names::of(&keyspace.databases, caller);
        let now_ms = self.means.now_ms;
        let time = Prospect {
            spec,
            args,
            names: &names,
            keyspace,
            reputation,
            now_ms,
            is_followed: false,
            reach: Reach::Nothing,
        }
        .time(&self.means.source);
        if time >= LENGTHY {
            return false;
        }
        self.effort += time;
        self.means.looks.prepare(spec, caller.marks_access);
        self.means.looks.first_reads = node.may_evict().then(Default::default);
        let (effects, reply) =
            (&mut Effects::read_only(), ReplyWriter::holding(&mut self.out, caller.version));
        let mut call = self.means.call(node, *args, &names, &mut partition.keyspace, effects, reply);
        call.allowance = allowance_of(node, spec, args);
        execute::run(spec.id, &mut call);
        drop(partition);
        node.copy_reads.note(id, &self.means.looks.first_reads.take().unwrap_or_default());
        true
    }
}
