//! Under a memory limit, connections that fetch much from other nodes take turns.
//!
//! For: hundreds of deep pipelines, or of `MGET`s of long values. Each such *haul* holds its replies several times while it
//! waits, however small its portion is. In line a connection holds no replies, and those that ask for little pass.
//! Not here: the order of the line (`dock`), how much one batch may gather (`portion`), requests that stay unread
//! (`throng`), replies that wait for a client (`jam`).
//!
//! The length of a reply is not known before it comes: a connection is expected to read what it has read last.

mod dock;

use std::sync::Arc;

use korum_protocol::command::{CommandSpec, Flags, key_positions, resolve};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, Parsed};

use self::dock::Dock;
pub(super) use self::dock::Haul;
use super::Connection;
use super::between::runs_between;
use super::throng::WEIGHT_MAX;
use crate::admin::stats::Counter;
use crate::dispatch::glance::SIGHTS_BYTES_MAX;
use crate::executor::worker_number;
use crate::net::large::LARGE_REQUEST_BYTES;
use crate::net::session::PortKind;
use crate::store::limit::of_buffers;

/// Replies that are a haul, bytes: fewer take less than the kit of their connection.
const HAUL_BYTES_MIN: usize = 16 << 10;
/// What a haul takes beside its replies, bytes: its kit.
const KIT_BYTES: usize = 96 << 10;
/// Replies are there so many times: in frames, and put together.
const COPIES: usize = 2;
/// The hauls of all workers have so many tenths of the room for buffers.
const BUFFER_TENTHS: u64 = 2;
/// And this part of what is not used of the limit.
const FREE_PART: u64 = 4;
/// So many of a worker may be under way however large they are: one slow read holds nobody up.
const HAULS_MIN: usize = 4;
/// The portion of a batch while others stand in line, bytes.
const TURN_BYTES: usize = 128 << 10;
/// A key counts for so many bytes more than its reply: its request, and its place in a batch.
const TASK_BYTES: usize = 192;
/// What a key is taken to bring to a connection that has read none of another node, bytes: a `GET` is no haul, a pipeline is.
const UNKNOWN_READ_BYTES: usize = 4 << 10;

/// The hauls of each worker; or its uploads (`upload`).
pub struct Hauls(Box<[Arc<Dock>]>);

impl Hauls {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Arc::default()).collect())
    }

    /// About what all take that are under way, bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|dock| dock.bytes() as u64).sum()
    }

    /// The most that a batch of this worker may gather for the sake of those in line, bytes.
    pub(in crate::net) fn portion(&self) -> usize {
        if self.dock().has_line() { TURN_BYTES } else { usize::MAX }
    }

    /// Begins one with so many bytes of replies or requests, where so many are `used` of a `limit`.
    pub(super) fn begin(&self, bytes: usize, used: u64, limit: u64) -> Haul {
        let room = of_buffers(limit, BUFFER_TENTHS) + limit.saturating_sub(used) / FREE_PART;
        let bytes = KIT_BYTES + COPIES * bytes;
        let weight = bytes as u64 * (WEIGHT_MAX * self.0.len()) as u64 / room;
        self.dock().begin(bytes, (weight as usize).min(WEIGHT_MAX / HAULS_MIN))
    }

    pub(super) fn dock(&self) -> &Arc<Dock> {
        &self.0[worker_number()]
    }
}

impl Connection {
    /// What its next batch is expected to bring from other nodes, up to a turn's bytes, if it has to [wait](Self::wait_to_haul) for that.
    #[inline]
    pub(super) fn haul_to_wait_for(&self) -> Option<usize> {
        let may_wait = self.node.live.maxmemory() > 0
            && self.session.port != PortKind::Cluster
            && self.haul.is_none()
            && self.node.hauls.dock().has_line()
            && self.output.len() + self.jam.unsent.bytes() == 0
            && !self.is_midway();
        may_wait.then(|| self.asked_bytes()).filter(|&bytes| bytes >= HAUL_BYTES_MIN)
    }

    fn asked_bytes(&self) -> usize {
        let (front, mut bytes) = (&self.input[..self.input.len().min(LARGE_REQUEST_BYTES)], 0);
        let view = self.node.view_guard();
        let is_away = |slot| !self.node.store().is_served(view.partition_of_slot(slot));
        let caller = self.session.caller(self.node.config().cluster.consistency);
        let ends_batch = |spec: &_, args: &Args<'_>| runs_between(spec, args, caller, &self.session);
        for keys in reads(front, is_away, ends_batch).take(self.commands_max) {
            bytes += self.bytes_of(keys);
            if bytes >= TURN_BYTES {
                return TURN_BYTES;
            }
        }
        bytes
    }

    /// Waits for its turn, and begins a haul of so many bytes. Messages wait too, as they would for its batch.
    /// True if it may join a round then: it is as if that had just read its requests.
    pub(super) async fn wait_to_haul(&mut self, bytes: usize) -> bool {
        self.node.stats.of(worker_number()).add_own(Counter::HaulsDelayed, 1);
        self.travel_light();
        tokio::select! {
            biased;
            () = self.place.client.killed() => {}
            () = self.node.hauls.dock().turn(bytes, || false) => {}
        }
        self.expect_haul(bytes);
        self.borrow_kit();
        self.needs_no_kit() && !self.place.client.is_killed()
    }

    /// To be done when other nodes have answered its batch.
    pub(super) fn note_reads(&mut self) {
        if self.node.live.maxmemory() > 0 {
            self.read_bytes = self.batch.bytes_of_a_read().or(self.read_bytes);
        }
    }

    /// Its replies have come, or count as its own.
    #[inline]
    pub(super) fn end_haul(&mut self) {
        self.haul = None;
    }

    /// To be done when a batch has been taken.
    #[inline]
    pub(super) fn expect_haul_of_batch(&mut self) {
        self.end_haul();
        if self.batch.has_tasks() && self.node.live.maxmemory() > 0 {
            self.expect_haul(self.batch.reply_bytes() + self.bytes_to_come());
        }
    }

    /// What other nodes are expected to answer to its batch at once.
    fn bytes_to_come(&self) -> usize {
        let reads = self.batch.reading_tasks();
        let all = match self.read_bytes {
            Some(_) => self.bytes_of(reads),
            None if reads == 0 => 0,
            // Each node has about as many of its keys as this one.
            None => self.batch.reply_bytes() * self.node.view_guard().map.nodes.len().saturating_sub(1),
        };
        let portion = || self.node.portion().max(self.read_bytes.unwrap_or(0));
        // The reply to one command comes as a whole.
        if self.batch.len() > 1 && all >= HAUL_BYTES_MIN { all.min(portion()) } else { all }
    }

    /// The same when it has begun a trip for so many keys, some of them at other nodes.
    #[inline]
    pub(super) fn expect_haul_of_trip(&mut self, keys: usize) {
        self.expect_haul(self.bytes_of(keys).min(SIGHTS_BYTES_MAX));
    }

    /// What reading so many keys is expected to take.
    fn bytes_of(&self, keys: usize) -> usize {
        keys * (TASK_BYTES + self.read_bytes.unwrap_or(UNKNOWN_READ_BYTES))
    }

    /// So many bytes of replies are expected, some of them from other nodes.
    #[inline]
    fn expect_haul(&mut self, bytes: usize) {
        let (node, limit) = (&self.node, self.node.live.maxmemory());
        self.haul = (bytes >= HAUL_BYTES_MIN && limit > 0)
            .then(|| node.hauls.begin(bytes, node.used_memory(), limit));
    }
}

/// For each whole request up to one that ends a batch, how many reads of slots that are away it brings.
fn reads(
    mut input: &[u8],
    is_away: impl Fn(u16) -> bool,
    ends_batch: impl Fn(&CommandSpec, &Args<'_>) -> bool,
) -> impl Iterator<Item = usize> {
    let mut parser = RequestParser::default();
    std::iter::from_fn(move || {
        let Ok(Parsed::Request { consumed }) = parser.parse(input) else { return None };
        let args = parser.args(input.split_off(..consumed)?);
        let Ok(spec) = resolve(&args) else { return Some(0) };
        if ends_batch(spec, &args) {
            return None;
        }
        let keys = key_positions(spec, &args).ok().filter(|_| spec.flags.contains(Flags::READONLY));
        let (slots, mut last) = (keys.into_iter().flatten().map(|at| slot_of(&args[at])), None);
        // A command whose keys are in one slot is a single read.
        Some(slots.filter(|&slot| last.replace(slot) != Some(slot) && is_away(slot)).count())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::gate::testing::gate;
    use crate::config::Consistency;
    use crate::net::session::Session;

    #[test]
    fn only_what_the_next_batch_reads_of_other_nodes_is_expected_to_bring_something() {
        let session = Session::new(1, PortKind::Client, &gate("", &[]));
        let caller = session.caller(Consistency::Strong);
        let ends_batch = |spec: &_, args: &Args<'_>| runs_between(spec, args, caller, &session);
        let is_away = |slot| slot != slot_of(b"own");
        let reads = |input: &str| Vec::from_iter(reads(input.as_bytes(), is_away, ends_batch));
        assert_eq!(reads("GET a\nGET own\nSET b long\nPING\nNOTHING x\nGET\nGET cut"), [1, 0, 0, 0, 0, 0]);
        assert_eq!(reads("MGET a own b c\nMGET {a}1 {a}2\nWAIT 0 0\nGET a\n"), [3, 1]);
        assert_eq!(reads("GET a\nBLPOP a 0\nGET a\n"), [1]);
    }

    #[test]
    fn they_fill_their_room_by_their_bytes_but_never_with_fewer_than_four() {
        let until_full = |(bytes, used_mib, limit_mib): (usize, u64, u64)| {
            let hauls = Hauls::new(1);
            let begin = || hauls.begin(bytes, used_mib << 20, limit_mib << 20);
            let under_way = Vec::from_iter(std::iter::from_fn(|| (!hauls.dock().has_line()).then(begin)));
            (under_way.len(), hauls.bytes() >> 20)
        };
        let cases =
            [(100_000, 96, 96), (100_000, 56, 96), (100_000, 1000, 1000), (1 << 20, 96, 96), (100_000, 9, 1)];
        assert_eq!(cases.map(until_full), [(7, 1), (42, 11), (71, 20), (4, 8), (7, 1)]);
    }
}
