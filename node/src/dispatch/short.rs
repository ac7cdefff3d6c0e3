//! Rows of `GET` and `SET` of short strings, also with a time to live, of `DEL` and of `EXISTS`: what caches are asked most.
//!
//! For: running them with no step that only other commands need. The partitions of a row are held together
//! (`store::row`), and a command runs at once if nothing but the string itself has to be looked at or changed. The first
//! for which that is not so ends the row with nothing done, and goes the way of all others (`batch`). What another node
//! serves is left to it at once.
//! Not here: knowing such requests (`korum_protocol::resp::short`), whether the connection is in a state in which they
//! may run so (`net::connection`).
//!
//! What is promised is what `Batch::execute_for` promises: the lease was valid when the batch began, the primary admits
//! the command under its partition's lock, and the answer waits for the copies.

use std::num::NonZeroU64;
use std::ops::Range;

use korum_protocol::command::{CommandId, lookup};
use korum_protocol::id::{NodeId, Position};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{ReplyWriter, Short};
use smallvec::SmallVec;

use super::batch::Batch;
use super::caller::Caller;
use super::parts::{Operation, TaskRequest};
use super::route::Port;
use super::track;
use crate::env::witness;
use crate::executor::worker_number;
use crate::node::Node;
use crate::replication::credit::Balance;
use crate::replication::effect::Effects;
use crate::replication::history::History;
use crate::replication::primary::{Admission, Primary};
use crate::store::allocator::fitting;
use crate::store::database::{presumed, split};
use crate::store::keyspace::{Place, Seen, seconds};
use crate::store::limit::Room;
use crate::store::partition::Role;
use crate::store::partitions::Held;
use crate::store::row::{AT_ONCE, ROW_BYTES};
use crate::store::{Classes, HashPosition, Keyspace, StringRef, ValueRef, near};

/// Short requests that follow each other, each with its place in the batch's input.
pub type Requests<'a> = SmallVec<[(Range<usize>, Short<'a>); AT_ONCE]>;

/// Where their keys stand.
pub(super) type Places = SmallVec<[(PartitionId, HashPosition); AT_ONCE]>;

/// Where those keys stand that this node serves.
pub fn places_here(
    requests: &Requests<'_>,
    database: u8,
    node: &Node,
    view: &View,
) -> impl Iterator<Item = (PartitionId, HashPosition)> {
    requests.iter().filter_map(move |(_, request)| find(request, database, node, view).ok())
}

/// Where the key of a request stands, or else the partition, which this node does not serve.
#[inline(always)]
fn find(
    request: &Short<'_>,
    database: u8,
    node: &Node,
    view: &View,
) -> Result<(PartitionId, HashPosition), PartitionId> {
    let (store, id) = (node.store(), view.partition_of_slot(slot_of(request.key)));
    if !store.is_served(id) {
        fetch_route(view, id);
        return Err(id);
    }
    // It comes while the next keys are hashed.
    store.fetch(id, request.writes());
    Ok((id, store.presumed_position(database, request.key)))
}

/// Asks for who serves a partition: the map is too large to stay in a processor's caches.
#[inline]
pub fn fetch_route(view: &View, id: PartitionId) {
    near::fetch(&view.row(id).primary, size_of::<Option<NodeId>>());
}

impl Batch {
    /// May the next requests run as short ones at all? To be asked before they are looked at.
    #[must_use]
    pub fn takes_short_rows(&self, caller: Caller) -> bool {
        // Behind what waits here, the general way keeps the order.
        let is_free = self.run.is_some() && self.blocked.is_empty();
        // A write that is left to another node may cause an event there, which must not overtake a message before it.
        let notices = &self.effects.notices;
        let is_told = notices.wants_any() && (notices.wants(Classes::MISS) || self.has_published());
        is_free && caller.marks_access && !is_told
    }

    /// May a string of so many bytes be written in a row, as far as others go? It causes no event that is wanted, and
    /// the copies have room.
    #[inline]
    pub(super) fn may_write(&self, node: &Node, id: PartitionId, bytes: usize, has_deadline: bool) -> bool {
        let wants = |class| self.effects.notices.wants(class);
        let is_told =
            wants(Classes::STRING) || wants(Classes::NEW) || has_deadline && wants(Classes::GENERIC);
        !is_told && node.room_on_copies(id, bytes) == Room::Enough
    }

    /// Runs requests that their client has the right to, or leaves them to the node that serves them, up to the first
    /// that is not as simple as it looked; how many those are. Only where [`Self::takes_short_rows`].
    pub fn run_short(&mut self, node: &Node, view: &View, requests: &Requests<'_>, caller: Caller) -> usize {
        debug_assert!(self.takes_short_rows(caller));
        // Asked once: a map may come in force meanwhile.
        let (mut found, mut here, mut written) = ([Err(0); AT_ONCE], Places::new(), None);
        for ((_, request), found) in requests.iter().zip(&mut found) {
            *found = find(request, caller.database, node, view);
            let Ok(place) = *found else { continue };
            here.push(place);
            if let Some(value) = request.value {
                let bytes = request.key.len() + fitting(value.len());
                *written.get_or_insert(0) += bytes;
                if !self.may_write(node, place.0, bytes, request.ttl_ms.is_some()) {
                    return 0;
                }
            }
        }
        if requests.is_empty() || written.is_some_and(|bytes| node.room_for_row(bytes) != Room::Enough) {
            return 0;
        }
        let writes = written.is_some() || requests.iter().any(|(_, request)| request.removes());
        let mut row = node.store().hold(&here, writes);
        if self.is_given_up() {
            return 0;
        }
        let (mut count, mut left, full) = (0, 0, self.out.len() + ROW_BYTES);
        let mut changed = [false; AT_ONCE];
        let is_of_another = |id| view.row(id).primary.is_some_and(|primary| primary != node.id());
        for ((range, request), found) in requests.iter().zip(&found) {
            let (id, position) = match *found {
                // Roles are ahead of the batch's map, by which an earlier command may have been left to another node.
                Ok((id, _)) if self.has_tasks() && is_of_another(id) => break,
                Ok(place) => place,
                Err(id) if caller.port == Port::Client && is_of_another(id) => {
                    self.open(range.clone(), caller);
                    self.called(request.command, None);
                    let spec = lookup(request.name().as_bytes()).expect("every node knows them");
                    self.postpone(spec, id, TaskRequest::Whole, false);
                    left += 1;
                    continue;
                }
                Err(_) => break,
            };
            let mut spare = None;
            let place = Place { key: presumed(caller.database, request.key, &mut spare), position };
            let Some(partition) = row.partition(count) else { break };
            self.open(range.clone(), caller);
            if request.command == CommandId::MGet {
                self.reply(caller.version).array(1);
            }
            let has_changed = match request.value {
                None if request.removes() => self.delete(node, partition, id, place, caller),
                None if request.command == CommandId::Exists => {
                    self.exists(node, partition, id, place, caller).map(|is_there| {
                        self.reply(caller.version).integer(is_there.into());
                        false
                    })
                }
                None => self.get(node, partition, id, place, caller).then_some(false),
                Some(value) => self.set(node, partition, id, place, value, request.ttl_ms).then_some(true),
            };
            let Some(has_changed) = has_changed else {
                self.take_back();
                break;
            };
            if request.value.is_some() {
                self.out.extend_from_slice(b"+OK\r\n");
            } else if request.removes() {
                self.reply(caller.version).integer(has_changed.into());
            }
            changed[count + left] = has_changed;
            count += 1;
            self.called(request.command, None);
            if self.out.len() >= full {
                break;
            }
        }
        if writes {
            let written = requests.iter().zip(changed).filter(|(_, has_changed)| *has_changed);
            track::announce_row(node, written.map(|((_, request), _)| request.key));
        }
        drop(row);
        self.short += count;
        self.discard_garbage(node);
        count + left
    }

    /// How many have run in rows.
    #[must_use]
    pub fn short_len(&self) -> usize {
        self.short
    }

    /// Nothing but short requests has run: once that is settled, the replies stand as they are to be sent.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.short == self.commands.len()
    }

    /// Answers the value of a key, for the command opened last; false, with nothing done, if there is more to it.
    #[inline(always)]
    pub(super) fn get(
        &mut self,
        node: &Node,
        partition: &mut Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        caller: Caller,
    ) -> bool {
        let partition = &mut **partition;
        let Some(primary) = admitting_reads(&partition.role, &partition.keyspace, caller.database, place)
        else {
            return false;
        };
        let mut reply = ReplyWriter::holding(&mut self.out, caller.version);
        // What has expired is left to the general way, which waits where it cannot be removed.
        let found = partition.keyspace.read_short(place, self.means.now_ms);
        let is_found = matches!(found, Seen::String(_));
        match found {
            Seen::String(StringRef::Integer(number)) => reply.bulk_integer(number),
            Seen::String(StringRef::Bytes(bytes) | StringRef::Raw(bytes)) => reply.bulk(bytes),
            Seen::Nothing => reply.null(),
            Seen::Other => return false,
        }
        self.means.looks.found(is_found);
        let position = self.settle_read(primary, &partition.history, caller);
        self.note(node, place.key, id, position, false);
        true
    }

    /// Reads that a key is not there, for the command opened last; false, with nothing done, if it may be.
    #[inline]
    pub(super) fn miss(
        &mut self,
        node: &Node,
        partition: &Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        caller: Caller,
    ) -> bool {
        partition.keyspace.lacks(place) && self.rely_on(node, partition, id, place, caller)
    }

    /// Reads whether a key is there, the same; `None` with nothing done.
    #[inline(never)]
    pub(super) fn exists(
        &mut self,
        node: &Node,
        partition: &Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        caller: Caller,
    ) -> Option<bool> {
        let is_there = partition.keyspace.has_undue(place, self.means.now_ms)?;
        self.rely_on(node, partition, id, place, caller).then(|| {
            self.means.looks.found(is_there);
            is_there
        })
    }

    /// Makes a look at a key a read of the command opened last; false if the partition admits none now.
    #[inline]
    fn rely_on(
        &mut self,
        node: &Node,
        partition: &Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        caller: Caller,
    ) -> bool {
        let primary = admitting_reads(&partition.role, &partition.keyspace, caller.database, place);
        let Some(primary) = primary else { return false };
        let position = self.settle_read(primary, &partition.history, caller);
        self.note(node, place.key, id, position, false);
        true
    }

    /// Has the answer wait for the copies of what was read; where the partition stands.
    #[inline(always)]
    fn settle_read(&mut self, primary: &Primary, history: &History, caller: Caller) -> Position {
        if caller.is_strong {
            primary.settlement(&mut self.waits);
        }
        Position { era: primary.era, sequence: witness::seen(|| history.sequence()) }
    }

    /// A write of `value`, the same, but it writes no answer, and tells no cache ([`track::announce_row`]). Only where
    /// there is room.
    #[inline(always)]
    pub(super) fn set(
        &mut self,
        node: &Node,
        held: &mut Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        value: &[u8],
        ttl_ms: Option<NonZeroU64>,
    ) -> bool {
        let (value, now_ms) = (ValueRef::string(value), self.means.now_ms);
        let deadline_ms = ttl_ms.map(|ttl_ms| now_ms + ttl_ms.get());
        self.write(
            node,
            held,
            id,
            place,
            #[inline(always)]
            |keyspace, effects| {
                if effects.notices.wants_any() && keyspace.is_due(place, now_ms) {
                    return false;
                }
                keyspace.tick(seconds(now_ms));
                keyspace.put(place, value, deadline_ms, effects.garbage_mut());
                true
            },
            |effects| effects.set(place, value, deadline_ms),
        )
    }

    /// The removal of a key, the same: whether it was there, or `None` with nothing done.
    #[inline(never)]
    pub(super) fn delete(
        &mut self,
        node: &Node,
        held: &mut Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        caller: Caller,
    ) -> Option<bool> {
        if self.miss(node, held, id, place, caller) {
            return Some(false);
        }
        let now_ms = self.means.now_ms;
        let remove = |keyspace: &mut Keyspace, effects: &mut Effects| {
            !effects.notices.wants(Classes::GENERIC)
                && keyspace.remove_undue(place, now_ms, effects.garbage_mut())
        };
        self.write(node, held, id, place, remove, |effects| effects.delete(place)).then_some(true)
    }

    /// Has `change` write a key, if the partition takes that now and nobody waits there, and `record` tell the copies. False
    /// if nothing was done, by either's word.
    #[inline(always)]
    fn write(
        &mut self,
        node: &Node,
        held: &mut Held<'_>,
        id: PartitionId,
        place: Place<'_>,
        change: impl FnOnce(&mut Keyspace, &mut Effects) -> bool,
        record: impl FnOnce(&mut Effects),
    ) -> bool {
        let partition = &mut **held;
        let Role::Primary(primary) = &mut partition.role else { return false };
        let (keyspace, history) = (&mut partition.keyspace, &mut partition.history);
        let before = keyspace.table_bytes() + history.memory_bytes();
        if !primary.waiting.is_empty()
            || self.last().caller.spared.is_some()
            || primary.admits(true) != Admission::Ready
            || !primary.has_credit(Balance::Good)
            || !keyspace.databases.is_presumed_rightly(self.last().caller.database, place.key)
            || !change(keyspace, &mut self.effects)
        {
            return false;
        }
        if primary.is_followed() {
            self.effects.begin(true, false);
            record(&mut self.effects);
            primary.replicate(id, history, keyspace, &self.effects);
            if self.last().caller.is_strong {
                primary.settlement(&mut self.waits);
            }
        } else {
            keyspace.keep_parts(|_| false);
            history.step(Some(place.position));
        }
        let position = Position { era: primary.era, sequence: history.sequence() };
        if keyspace.table_bytes() + history.memory_bytes() != before {
            held.count();
        }
        self.note(node, place.key, id, position, true);
        true
    }

    /// The command opened last has run on a key.
    #[inline(always)]
    fn note(&mut self, node: &Node, key: &[u8], partition: PartitionId, position: Position, is_write: bool) {
        self.operations.push(Operation { command: self.commands.len() - 1, partition, position, is_write });
        (self.executed_by, self.is_confirmed) = (self.run, false);
        if self.sampler.is_due(&mut self.means.random) {
            let (database, name) = split(key);
            node.stats.of(worker_number()).note_key(name, database, node.clock().now());
        }
    }
}

/// The primary of a partition, if that is this node and a key of a database may be read at the place that is presumed.
#[inline]
pub(super) fn admitting_reads<'a>(
    role: &'a Role,
    keyspace: &Keyspace,
    database: u8,
    place: Place<'_>,
) -> Option<&'a Primary> {
    let Role::Primary(primary) = role else { return None };
    let admits = primary.admits(false) == Admission::Ready;
    (admits && keyspace.databases.is_presumed_rightly(database, place.key)).then_some(primary)
}
