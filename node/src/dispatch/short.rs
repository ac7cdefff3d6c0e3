//! Rows of `GET`, `MGET` and `SET`, also with a time to live, of short strings: what caches are asked most.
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
    store.fetch(id, request.value.is_some());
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
        let mut row = node.store().hold(&here, written.is_some());
        if self.is_given_up() {
            return 0;
        }
        let (mut count, mut left, full) = (0, 0, self.out.len() + ROW_BYTES);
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
            let is_done = match request.value {
                None => self.get(node, partition, id, place, caller),
                Some(value) => self.set(node, partition, id, place, value, request.ttl_ms),
            };
            if !is_done {
                self.take_back();
                break;
            }
            if request.value.is_some() {
                self.out.extend_from_slice(b"+OK\r\n");
            }
            count += 1;
            self.called(request.command, None);
            if self.out.len() >= full {
                break;
            }
        }
        if written.is_some() {
            let done = requests.iter().zip(&found).take(count + left);
            let writes = done.filter(|((_, request), found)| request.value.is_some() && found.is_ok());
            track::announce_row(node, writes.map(|((_, request), _)| request.key));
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
        if caller.is_strong {
            primary.settlement(&mut self.waits);
        }
        let sequence = witness::seen(|| partition.history.sequence());
        let position = Position { era: primary.era, sequence };
        self.note(node, place.key, id, position, false);
        true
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
        let partition = &mut **held;
        let Role::Primary(primary) = &mut partition.role else { return false };
        if !primary.waiting.is_empty()
            || self.last().caller.spared.is_some()
            || primary.admits(true) != Admission::Ready
            || !primary.has_credit(Balance::Good)
            || !partition.keyspace.databases.is_presumed_rightly(self.last().caller.database, place.key)
            || self.effects.notices.wants_any() && partition.keyspace.is_due(place, self.means.now_ms)
        {
            return false;
        }
        let (keyspace, history) = (&mut partition.keyspace, &mut partition.history);
        let value = ValueRef::string(value);
        let deadline_ms = ttl_ms.map(|ttl_ms| self.means.now_ms + ttl_ms.get());
        let before = keyspace.table_bytes() + history.memory_bytes();
        keyspace.tick(seconds(self.means.now_ms));
        keyspace.put(place, value, deadline_ms, self.effects.garbage_mut());
        if primary.is_followed() {
            self.effects.begin(true, false);
            self.effects.set(place, value, deadline_ms);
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
