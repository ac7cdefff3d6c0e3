//! A command meets its partition, of which this node is the primary.
//!
//! For: whether it may run now, running it under the lock, sending its effects to the copies, and noting what its answer
//! waits for.
//! Not here: where it belongs (`place`), room for it (`room`), what it does (`execute`), the waiting itself (`finish`),
//! rows (`short`).

use std::time::Duration;

use korum_protocol::command::{CommandId, CommandSpec, Flags};
use korum_protocol::id::{Epoch, Position};
use korum_protocol::map::PartitionId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::resp::{Args, ReplyWriter};

use super::batch::Batch;
use super::blocking::park::{self, Ground, Outcome};
use super::caller::{Caller, Spared};
use super::forwarded::is_unit;
use super::parts::{Into, Operation};
use super::room::{Need, RoomMade, Which, allowance, allowance_of, room_for, scratch_of_request};
use super::route::Port;
use super::turn::Wanted;
use super::{events, execute, functions, notable, track};
use crate::admin::stats::Counter;
use crate::command::growth::{growth_on, may_grow};
use crate::command::records::keeps_records;
use crate::command::{LENGTHY, Names, Prospect};
use crate::executor::worker_number;
use crate::node::Node;
use crate::replication::credit::Balance;
use crate::replication::effect::Reach;
use crate::replication::link::{Lane, Link};
use crate::replication::primary::{Admission, Primary};
use crate::store::Keyspace;
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::limit::{Attempt, Denied, Leeway, Room, Stretch};
use crate::store::partition::Role;
use crate::store::partitions::Held;

/// What an effect takes at least. Not all can be foreseen: whoever looks at a hash removes fields that have ended.
const EFFECT: Duration = Duration::from_nanos(250);

/// A command of the batch, the partition that it is to run on, and where its reply goes.
struct Visit<'a> {
    command: usize,
    id: PartitionId,
    spec: &'static CommandSpec,
    args: &'a Args<'a>,
    caller: Caller,
    into: Into,
    /// [What it is known to bring](Batch::known_bytes).
    known: Option<usize>,
    may_take_long: bool,
}

/// What a command may do to its partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Any,
    /// It may not even remove what has expired.
    ReadOnly,
}

impl Batch {
    /// Runs a command on a partition of this node, for the command opened last; false, with nothing
    /// done, if it cannot run now. Later commands on the partition then wait behind it.
    pub(super) fn execute(
        &mut self,
        node: &Node,
        partition: PartitionId,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
        into: Into,
    ) -> bool {
        let command = self.commands.len() - 1;
        self.execute_for(node, command, partition, spec, args, caller, into)
    }

    /// The same, for any command of the batch.
    #[expect(clippy::too_many_arguments, reason = "the one place where a command meets its partition")]
    pub(super) fn execute_for(
        &mut self,
        node: &Node,
        command: usize,
        id: PartitionId,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
        into: Into,
    ) -> bool {
        if self.must_wait(node, (command, id), spec, args, caller) {
            self.block(id);
            return false;
        }
        let known = self.known_bytes(node, id, spec, args, caller);
        let made = self.room_made_for((command, id));
        match known.map_or(Room::Enough, |known| room_for(node, id, spec, args, caller, known, made)) {
            Room::Enough => self.means.is_full = false,
            Room::Later => {
                self.block(id);
                return false;
            }
            Room::None(why) if self.is_refusable((command, id), spec) => {
                let out = match into {
                    Into::Out => &mut self.out,
                    Into::Scratch => &mut self.scratch,
                };
                ReplyWriter::holding(out, caller.version).error(why);
                self.spend_room((command, id));
                return true;
            }
            // What it runs is asked, command by command.
            Room::None(_) => self.means.is_full = true,
        }
        if is_unit(spec.id) {
            self.means.growth_max = node.room_at_most();
        }
        let visit =
            Visit { command, id, spec, args, caller, into, known, may_take_long: self.turn.is_some() };
        let has_run = if let Some(turn) = self.turn.take() {
            node.store().hold_for_long(turn, |held| {
                self.means.now_ms = node.clock().wall_ms();
                self.execute_weighed(node, held, &visit)
            })
        } else if let Some(mut held) = self.lock_for(node, id, spec) {
            self.execute_weighed(node, &mut held, &visit)
        } else {
            self.wanted.get_or_insert(Wanted { partition: id, lengthy: None, need: None });
            false
        };
        if !has_run {
            self.block(id);
            return false;
        }
        self.spend_room((command, id));
        if self.sampler.is_due(&mut self.means.random) {
            notable::note_keys(node, spec, args, caller.database);
        }
        self.effects.end();
        self.discard_garbage(node);
        true
    }

    /// Locks a partition, unless it is occupied. The time is read anew if that took some, and for scripts and transactions:
    /// another worker's may have just seen a later one, and for a key it must not run backwards.
    #[inline]
    fn lock_for<'n>(&mut self, node: &'n Node, id: PartitionId, spec: &CommandSpec) -> Option<Held<'n>> {
        let at_once = if is_unit(spec.id) { None } else { node.store().try_lock(id) };
        at_once.or_else(|| {
            node.store().lock_unless_occupied(id).inspect(|_| self.means.now_ms = node.clock().wall_ms())
        })
    }

    /// Hands on the large values that its commands have removed. To be called without any partition's lock.
    #[inline]
    pub(super) fn discard_garbage(&mut self, node: &Node) {
        if self.effects.has_garbage() {
            node.discard(self.effects.take_garbage());
        }
    }

    /// As [`Self::execute_held`]; under a memory limit a write has leeway, and what it has brought is noted.
    #[inline]
    fn execute_weighed(&mut self, node: &Node, held: &mut Held<'_>, visit: &Visit<'_>) -> bool {
        let limit = node.live.maxmemory();
        let Some(known) = visit.known.filter(|_| limit > 0) else {
            return self.execute_held(node, held, visit, None);
        };
        let foreseen = held.keyspace.memory_bytes() + known;
        let which = (visit.command, visit.id);
        let scratch = self.room_made_for(which).map_or(0, |made| made.scratch.bytes());
        let asked = self.scratch_asked_by(which);
        let attempt =
            if visit.may_take_long { asked.map_or(Attempt::Lengthy, Attempt::Again) } else { Attempt::Quick };
        let stretch =
            Stretch::new(node, foreseen + scratch + scratch_of_request(visit.spec, visit.args), attempt);
        let has_run = self.execute_held(node, held, visit, Some(&stretch));
        if let Some(Denied::Later(more)) = stretch.denial() {
            self.outgrown.push((which, scratch.max(asked.unwrap_or(0)) + more));
            self.spend_room(which);
            self.wanted.get_or_insert(Wanted { partition: visit.id, lengthy: None, need: None });
        }
        if has_run {
            let (id, surplus) = (visit.spec.id, held.keyspace.memory_bytes().saturating_sub(foreseen));
            node.limit.surplus.note(id, surplus, limit);
            node.limit.ration.note_growth(surplus);
            if visit.may_take_long {
                node.limit.lengthy_surplus.note(id, surplus, limit);
            }
        }
        has_run
    }

    /// What is done under the lock.
    fn execute_held(
        &mut self,
        node: &Node,
        guard: &mut Held<'_>,
        visit: &Visit<'_>,
        leeway: Option<&dyn Leeway>,
    ) -> bool {
        let &Visit { command, id, spec, args, caller, into, may_take_long, .. } = visit;
        let is_write = spec.flags.contains(Flags::WRITE);
        if self.is_given_up() {
            return false;
        }
        let (partition, worst) = (&mut **guard, self.worst_credit(visit));
        let admitted = match &mut partition.role {
            Role::Primary(primary) if worst < Balance::Spent && !primary.has_credit(worst) => None,
            Role::Primary(primary) => {
                self.access(primary, &partition.keyspace, is_write).map(|access| (primary, access))
            }
            Role::Replica { .. } | Role::Target { .. } | Role::Absent => None,
        };
        let Some((primary, access)) = admitted else {
            if let Some(primary) = guard.as_primary_mut() {
                primary
                    .hold_up_unless(|link| !link.is_full(Lane::Small) && link.has_credit(Lane::Small, worst));
            }
            return false;
        };
        let (keyspace, is_followed) = (&partition.keyspace, primary.is_followed());
        let reach = if is_write { primary.reach() } else { Reach::Nothing };
        let names = Names::of(&keyspace.databases, caller);
        if !may_take_long {
            let (reputation, now_ms) = (&node.scripts.reputation, self.means.now_ms);
            let prospect =
                Prospect { spec, args, names: &names, keyspace, reputation, now_ms, is_followed, reach };
            if self.stands_in_line(node, visit, &prospect, primary) {
                return false;
            }
        }
        let parking = self.parking.take();
        if park::was_served(parking.as_ref(), &partition.keyspace) {
            self.parked = Some(Outcome::ServedBefore);
            return true;
        }
        self.effects.begin(is_followed, node.clients.tracker.is_wanted());
        self.effects.set_read_only(access == Access::ReadOnly);
        (self.effects.are_lengthy, self.effects.reach) = (may_take_long, reach);
        self.effects.may_patch = is_write && primary.may_patch();
        self.means.looks.prepare(spec, caller.marks_access);
        let out = match into {
            Into::Out => &mut self.out,
            Into::Scratch => &mut self.scratch,
        };
        let start = out.mark();
        let reply = ReplyWriter::holding(out, caller.version);
        let mut call =
            self.means.call(node, *args, &names, &mut partition.keyspace, &mut self.effects, reply);
        (call.leeway, call.allowance) = (leeway, allowance_of(node, spec, args));
        execute::run_on(spec.id, &mut call, &mut partition.history);
        if let Some(denial) = leeway.and_then(Leeway::denial) {
            debug_assert_eq!(self.effects.count(), 0, "what has written is not denied");
            self.effects.notices.clear();
            if denial != Denied::NoRoom {
                out.truncate(start);
                self.parking = parking;
                return false;
            }
        }
        if let Some(parking) = parking {
            let (keyspace, now_ms) = (&mut partition.keyspace, self.means.now_ms);
            if park::is_nothing(out.copied_since(start)) {
                self.parked = Some(parking.park(id, primary, keyspace, spec, args, caller, now_ms));
            } else {
                parking.note_served(spec, args, &names, keyspace, &mut self.effects);
            }
        }
        let has_effects = self.effects.count() > 0;
        self.effort += EFFECT * self.effects.steps() as u32;
        let mut waited = Vec::new();
        if is_write && has_effects && !primary.waiting.is_empty() && park::may_serve(spec.id) {
            let mut ground = Ground {
                keyspace: &mut partition.keyspace,
                now_ms: self.means.now_ms,
                allowance: allowance(node),
                leeway,
                random: &mut self.means.random,
                effects: &mut self.effects,
                looks: &mut self.means.looks,
                scripts: &node.scripts,
            };
            waited = park::run_waiting(primary, &mut ground);
        }
        if has_effects {
            primary.replicate(id, &mut partition.history, &mut partition.keyspace, &self.effects);
        }
        let has_published = self.effects.notices.has_messages();
        // What those who waited have changed is not the caller's doing.
        self.announce(node, &partition.keyspace, caller.spared.filter(|_| waited.is_empty()));
        // A read that only removed what had expired may be done again.
        let (is_command_write, is_write) = (is_write, is_write && has_effects || has_published);
        if caller.is_strong {
            primary.settlement(&mut self.waits);
        }
        let position = Position { era: primary.era, sequence: partition.history.sequence() };
        self.operations.push(Operation { command, partition: id, position, is_write });
        let is_confirmed = !waited.is_empty() && node.leased_run_at(node.clock().now()) == self.run;
        waited.into_iter().for_each(|one| one.answer(primary, position, self.run, is_confirmed));
        (self.executed_by, self.is_confirmed) = (self.run, false);
        if !has_effects && !is_command_write && spec.id != CommandId::KorumWatch {
            guard.spare_the_count();
        }
        true
    }

    /// Tells listeners, caches and counters what a command has done. Under the lock, so that what happens to a key is told in
    /// its order.
    #[inline]
    fn announce(&mut self, node: &Node, keyspace: &Keyspace, mut spared: Option<Spared>) {
        self.receipts.note(node, &self.effects.notices);
        events::announce(node, &mut self.effects, &keyspace.databases);
        if self.effects.has_expiry() {
            node.stats.of(worker_number()).add(Counter::Expired, self.effects.expired_count());
            spared = None;
        }
        track::announce(node, &mut self.effects, spared);
    }

    /// What a command may do now; `None` if it has to wait.
    #[inline]
    fn access(&self, primary: &Primary, keyspace: &Keyspace, is_write: bool) -> Option<Access> {
        if primary.admits(true) == Admission::Ready {
            return Some(Access::Any);
        }
        // While a copy is away nothing may change: what has expired stays hidden only where all remove it, so whoever may
        // meet it waits.
        let is_due = keyspace.next_deadline().is_some_and(|due| self.means.now_ms > due);
        (!is_write && !is_due && primary.admits(false) == Admission::Ready).then_some(Access::ReadOnly)
    }

    /// Does it need another thread, or room that is made first? Then the batch wants that; else its time counts as effort.
    #[inline]
    fn stands_in_line(
        &mut self,
        node: &Node,
        visit: &Visit<'_>,
        prospect: &Prospect<'_>,
        primary: &Primary,
    ) -> bool {
        let (which, time) = ((visit.command, visit.id), prospect.time(&self.means.source));
        let asked = self.scratch_asked_by(which).or((time >= LENGTHY).then_some(0));
        let need = match self.room_made_for(which) {
            Some(_) => None,
            None => Need::of(node, which, prospect, primary, visit.known, asked),
        };
        if asked.is_none() && need.is_none() {
            self.effort += time;
            return false;
        }
        self.wanted.get_or_insert(Wanted {
            partition: visit.id,
            lengthy: asked.map(|_| visit.command),
            need,
        });
        true
    }

    /// With how little of the credit of short writes a command runs. A forwarded one is sent again for each attempt, and would
    /// seldom come at the right moment: the second half is for those. Large writes have a credit of their own.
    #[inline]
    fn worst_credit(&self, &Visit { command, id, spec, args, caller, .. }: &Visit<'_>) -> Balance {
        let is_large = args.bytes() >= PIECE_BYTES || self.is_promised((command, id));
        if !spec.flags.contains(Flags::WRITE) || self.is_overdue || is_large {
            Balance::Spent
        } else if caller.port == Port::Forwarded {
            Balance::Low
        } else {
            Balance::Good
        }
    }

    /// What is asked before room is made for a command: each attempt would make it again.
    #[inline]
    fn must_wait(
        &self,
        node: &Node,
        which @ (_, id): Which,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        // Its user's rights are of a map that is not here yet: what it runs could not be checked.
        let is_early =
            || caller.user != Epoch(0) && is_unit(spec.id) && node.view_guard().map.epoch < caller.user;
        // What it writes may be as large as what it was given.
        let is_long = spec.flags.contains(Flags::WRITE) && args.bytes() > SHORT_BYTES_MAX;
        self.run.is_none()
            || !self.blocked.is_empty() && self.blocked.contains(&id)
            || is_early()
            || functions::must_wait(node, spec, args)
            || is_long && !self.links_take_long(node, which, args.bytes(), caller)
    }

    #[inline]
    fn room_made_for(&self, which: Which) -> Option<&RoomMade> {
        self.room_made.as_ref().filter(|made| made.which == which)
    }

    #[inline]
    fn is_promised(&self, which: Which) -> bool {
        self.room_made_for(which).is_some_and(|made| made.promises.are_complete())
    }

    /// Is it not run at all without room? Any single command that has asked for scratch is one that adds.
    fn is_refusable(&self, which: Which, spec: &CommandSpec) -> bool {
        spec.flags.contains(Flags::DENYOOM) || !is_unit(spec.id) && self.scratch_asked_by(which).is_some()
    }

    #[inline]
    fn scratch_asked_by(&self, which: Which) -> Option<usize> {
        self.outgrown.iter().rfind(|(outgrown, _)| *outgrown == which).map(|&(_, bytes)| bytes)
    }

    #[inline]
    fn spend_room(&mut self, which: Which) {
        self.room_made.take_if(|made| made.which == which);
    }

    /// Is there room for a long write of so many bytes on the way to the copies, and there?
    #[inline(never)]
    fn links_take_long(&self, node: &Node, which @ (_, id): Which, bytes: usize, caller: Caller) -> bool {
        let is_large = bytes >= PIECE_BYTES;
        // A large write that is forwarded would be sent again for each attempt, and seldom come at the right moment.
        let goes_anyway =
            self.is_overdue || is_large && caller.port == Port::Forwarded || self.is_promised(which);
        let is_welcome = |link: &Link| {
            !link.is_paused_for(bytes, node.clock().now()) && (!is_large || link.ask_for_credit())
        };
        let has_room =
            |link: &Link| !(is_large && link.is_full(Lane::Large)) && (goes_anyway || is_welcome(link));
        // Who finds the partition occupied is asked again in its turn.
        let Some(mut held) = node.store().lock_unless_occupied(id) else { return true };
        held.spare_the_count();
        held.as_primary_mut().is_none_or(|primary| !primary.hold_up_unless(has_room))
    }

    /// What the command may write, bytes: as much as it was given, and what strings grow by. `None` if it needs no room.
    #[inline]
    fn known_bytes(
        &self,
        node: &Node,
        id: PartitionId,
        spec: &CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> Option<usize> {
        let may_add = spec.flags.contains(Flags::DENYOOM) || is_unit(spec.id) || keeps_records(spec.id);
        if !spec.flags.contains(Flags::WRITE) || !may_add {
            return None;
        }
        let grows = may_grow(spec.id, args);
        Some(args.bytes() + if grows { self.growth(node, id, spec, args, caller) } else { 0 })
    }

    fn growth(
        &self,
        node: &Node,
        id: PartitionId,
        spec: &CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) -> usize {
        // Who finds the partition occupied is asked again in its turn.
        let store = node.store();
        let held = if self.turn.is_some() { Some(store.lock(id)) } else { store.lock_unless_occupied(id) };
        let Some(mut held) = held else { return 0 };
        held.spare_the_count();
        let names = Names::of(&held.keyspace.databases, caller);
        growth_on(spec.id, args, &names, &held, self.means.now_ms)
    }

    /// Later commands on a partition wait behind one that cannot run now.
    pub(super) fn block(&mut self, id: PartitionId) {
        if !self.blocked.contains(&id) {
            self.blocked.push(id);
        }
    }
}
