//! Multi-key commands whose keys live apart, on the client port.
//!
//! For: running `MGET`, `DEL`, `EXISTS`, `TOUCH`, `UNLINK` and `MSET` key by key, each where it lives.
//! Each part is atomic; the whole is not, as with any Redis Cluster client.
//! An `MGET` that has copied much leaves its other keys as tasks, which run with rests between them (`finish`).
//! Not here: what the parts answer together (`assemble`).

use std::ops::Range;
use std::time::Duration;

use korum_protocol::command::{CommandId, CommandSpec, Flags};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::Args;
use korum_protocol::rope::Rope;

use smallvec::SmallVec;

use super::assemble::{element, integer};
use super::batch::{Batch, COPIED_BYTES_MAX};
use super::caller::Caller;
use super::parts::{Combine, Into, Task, TaskRequest, TaskState};
use super::room::longest_answer;
use super::route::NOT_SERVED;
use super::short::{Places, fetch_route};
use super::track;
use crate::node::Node;
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::database::presumed;
use crate::store::keyspace::Place;
use crate::store::limit::Room;
use crate::store::partitions::Store;
use crate::store::row::{AT_ONCE, ROW_BYTES};

/// What a key takes that is read in a row, with its share of the parsing.
const READ: Duration = Duration::from_nanos(400);
/// The same of one that is written.
const WRITE: Duration = Duration::from_nanos(800);

/// So few keys gain nothing by being fetched together: they are with those of the commands around them.
pub const KEYS_AHEAD_MAX: usize = 2;

/// Splits the opened command, whose keys are in different slots.
pub(super) fn split(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
) {
    let (is_mget, width) = (spec.id == CommandId::MGet, spec.key_width());
    if !(args.len() - 1).is_multiple_of(width) {
        batch.reply(caller.version).error("ERR wrong number of arguments for 'mset' command");
        return;
    }
    let key = |at| {
        let partition = view.partition_of_slot(slot_of(&args[at]));
        fetch_route(view, partition);
        Key { at, partition }
    };
    let keys: SmallVec<[Key; AT_ONCE]> = (1..args.len()).step_by(width).map(key).collect();
    if keys.iter().any(|key| view.row(key.partition).primary.is_none()) {
        batch.reply(caller.version).error(NOT_SERVED);
        return;
    }
    let whole = Whole { node, view, spec, args, caller, width };
    if is_mget {
        whole.read(batch, &keys);
    } else {
        whole.sum_up(batch, &keys);
    }
    batch.scratch.clear();
}

/// The command that is split.
struct Whole<'a> {
    node: &'a Node,
    view: &'a View,
    spec: &'static CommandSpec,
    args: &'a Args<'a>,
    caller: Caller,
    /// Arguments that each key has, itself included.
    width: usize,
}

/// One of its keys.
#[derive(Clone, Copy)]
struct Key {
    /// Among the arguments.
    at: usize,
    partition: PartitionId,
}

impl Whole<'_> {
    /// Runs an `MGET`.
    fn read(&self, batch: &mut Batch, keys: &[Key]) {
        batch.reply(self.caller.version).array(keys.len());
        let (start, longest) = (batch.last().start, longest_answer(self.node));
        let has_copied_much = |batch: &Batch| batch.out.copied_since(start).len() >= COPIED_BYTES_MAX;
        for keys in keys.chunks(AT_ONCE) {
            let (mut done, mut is_full) = (0, true);
            // Behind a row that has ended for its bytes comes another: the general way copies each value twice.
            while is_full && done < keys.len() && !has_copied_much(batch) {
                let start = batch.out.len();
                done += self.run_row(batch, &keys[done..]);
                is_full = is_row_full(batch, start);
            }
            let mut rest = keys[done..].iter();
            while batch.out.len_since(start) <= longest
                && let Some(&key) = rest.next()
            {
                if self.is_here(key) && has_copied_much(batch) {
                    batch.block(key.partition);
                    batch.is_resting = true;
                }
                if self.run(batch, key) {
                    let (from, until) = (element(&batch.scratch), batch.scratch.mark());
                    batch.out.append_part(&batch.scratch, from, until);
                }
            }
            if batch.out.len_since(start) > longest {
                return batch.refuse_as_too_large(batch.commands.len() - 1);
            }
        }
    }

    /// Reads or writes keys as a row of `GET`s or `SET`s would (`short`), up to the first of which that is not possible;
    /// how many those are.
    fn run_row(&self, batch: &mut Batch, keys: &[Key]) -> usize {
        let (places, is_write) = (self.places_here(keys, Store::fetch), self.is_write());
        let may_run = batch.takes_short_rows(self.caller) && (!is_write || self.may_write_row(batch, keys));
        // Held in any case, which brings the keys nearer.
        let mut row = self.node.store().hold(&places, is_write);
        if !may_run || batch.is_given_up() {
            return 0;
        }
        let (mut count, mut done, start) = (0, keys.len(), batch.out.len());
        for (at, &key) in keys.iter().enumerate() {
            if !self.is_here(key) {
                self.postpone(batch, key);
                continue;
            }
            let mut spare = None;
            let place = Place {
                key: presumed(self.caller.database, &self.args[key.at], &mut spare),
                position: places[count].1,
            };
            let has_run = row.partition(count).filter(|_| !is_row_full(batch, start)).is_some_and(|held| {
                if is_write {
                    batch.set(self.node, held, key.partition, place, &self.args[key.at + 1], None)
                } else {
                    batch.get(self.node, held, key.partition, place, self.caller)
                }
            });
            if !has_run {
                done = at;
                break;
            }
            count += 1;
            batch.effort += if is_write { WRITE } else { READ };
        }
        if is_write {
            let written = keys[..done].iter().filter(|key| self.is_here(**key));
            track::announce_row(self.node, written.map(|key| &self.args[key.at]));
        }
        done
    }

    /// Are these pairs of an `MSET` one short write together, and is there room for those that this node serves?
    fn may_write_row(&self, batch: &Batch, keys: &[Key]) -> bool {
        let bytes = |key: &Key| self.ranges(*key).iter().map(Range::len).sum();
        let here = || keys.iter().filter(|key| self.is_here(**key));
        here().next().is_some()
            && keys.iter().map(bytes).sum::<usize>() <= SHORT_BYTES_MAX
            && here().all(|key| batch.may_write(self.node, key.partition, bytes(key), false))
            && self.node.room(here().map(bytes).sum(), 0) == Room::Enough
    }

    /// Runs any other, whose parts answer numbers or `OK`.
    fn sum_up(&self, batch: &mut Batch, keys: &[Key]) {
        let (mut sum, tasks) = (0, batch.tasks.len());
        for keys in keys.chunks(AT_ONCE) {
            let mut are_done = [false; AT_ONCE];
            if self.spec.id == CommandId::MSet {
                are_done[..self.run_row(batch, keys)].fill(true);
            } else if keys.len() > KEYS_AHEAD_MAX {
                sum += self.count_row(batch, keys, &mut are_done);
            }
            batch.discard_garbage(self.node);
            for (&key, _) in keys.iter().zip(are_done).filter(|(_, is_done)| !is_done) {
                if !self.run(batch, key) {
                    continue;
                }
                if batch.scratch.copied().starts_with(b"-") {
                    // As of a part that ran elsewhere: it is the command's answer.
                    batch.postpone(self.spec, key.partition, TaskRequest::Whole, false);
                    batch.answer_last();
                } else {
                    sum += integer(batch.scratch.copied()).unwrap_or(0);
                }
            }
        }
        match (self.spec.id, batch.tasks.len() > tasks) {
            (CommandId::MSet, true) => batch.last().combine = Combine::AllOk,
            (CommandId::MSet, false) => batch.reply(self.caller.version).ok(),
            (_, true) => batch.last().combine = Combine::Sum(sum),
            (_, false) => batch.reply(self.caller.version).integer(sum),
        }
    }

    /// Removes or finds keys as a row of `DEL`s or `EXISTS` would, and marks those as done; how many were there. Of a `TOUCH`
    /// only the missing ones are done. The others are brought nearer.
    fn count_row(&self, batch: &mut Batch, keys: &[Key], are_done: &mut [bool]) -> i64 {
        let (node, caller) = (self.node, self.caller);
        let places = self.places_here(keys, Store::fetch_for_any);
        let mut row = node.store().hold(&places, self.is_write());
        if !batch.takes_short_rows(caller) || batch.is_given_up() {
            return 0;
        }
        let (mut removed, mut found) = (SmallVec::<[&[u8]; AT_ONCE]>::new(), 0);
        let here = keys.iter().zip(are_done).filter(|(key, _)| self.is_here(**key));
        for (at, (key, is_done)) in here.enumerate() {
            let (Some(held), mut spare) = (row.partition(at), None) else { continue };
            let name = &self.args[key.at];
            let place = Place { key: presumed(caller.database, name, &mut spare), position: places[at].1 };
            if self.is_write() {
                let Some(was_there) = batch.delete(node, held, key.partition, place, caller) else {
                    continue;
                };
                removed.extend(was_there.then_some(name));
            } else if self.spec.id == CommandId::Exists {
                let Some(is_there) = batch.exists(node, held, key.partition, place, caller) else {
                    continue;
                };
                found += usize::from(is_there);
            } else if batch.miss(node, held, key.partition, place, caller) {
                batch.means.looks.found(false);
            } else {
                continue;
            }
            *is_done = true;
            batch.effort += if self.is_write() { WRITE } else { READ };
        }
        track::announce_row(node, removed.iter().copied());
        (removed.len() + found) as i64
    }

    /// Runs the part of a key, whose reply is in the batch's scratch then; false if it is left as a task.
    fn run(&self, batch: &mut Batch, key: Key) -> bool {
        let ranges = self.ranges(key);
        let part = self.args.pick(&ranges[..=self.width]);
        batch.scratch.clear();
        let has_run = self.is_here(key)
            && batch.execute(self.node, key.partition, self.spec, &part, self.caller, Into::Scratch);
        if !has_run {
            self.postpone(batch, key);
        }
        has_run
    }

    fn postpone(&self, batch: &mut Batch, key: Key) {
        let ranges = &self.ranges(key)[..=self.width];
        let part = self.args.pick(ranges);
        let request = match part.get(2) {
            Some(value) if batch.means.source.position(value).is_some() => {
                let start = batch.last().request.start;
                let in_input = |range: &Range<usize>| start + range.start..start + range.end;
                TaskRequest::Words(ranges.iter().map(in_input).collect())
            }
            _ => TaskRequest::Part(batch.own.encode(&part)),
        };
        batch.postpone(self.spec, key.partition, request, self.spec.id == CommandId::MGet);
    }

    /// Where the command's name, a key and its last argument stand.
    fn ranges(&self, key: Key) -> [Range<usize>; 3] {
        [0, key.at, key.at + self.width - 1].map(|at| self.args.ranges()[at].clone())
    }

    fn is_write(&self) -> bool {
        self.spec.flags.contains(Flags::WRITE)
    }

    fn is_here(&self, key: Key) -> bool {
        self.view.row(key.partition).primary == Some(self.node.id())
    }

    /// Where those keys stand that this node serves; their partitions are asked for by `fetch`.
    fn places_here(&self, keys: &[Key], fetch: impl Fn(&Store, PartitionId, bool)) -> Places {
        let store = self.node.store();
        let place = |key: &Key| {
            fetch(store, key.partition, self.is_write());
            (key.partition, store.presumed_position(self.caller.database, &self.args[key.at]))
        };
        keys.iter().filter(|key| self.is_here(**key)).map(place).collect()
    }
}

/// Has a row copied enough, whose replies begin behind so many bytes?
fn is_row_full(batch: &Batch, start: usize) -> bool {
    batch.out.len() >= start + ROW_BYTES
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
