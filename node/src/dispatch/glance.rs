//! A glance: the values of many keys, each at once or not at all.
//!
//! For: answering the `GET`s of many clients together, those of this node and those of others, so that none of them waits
//! for another. What cannot be told at once is refused, and its client asks in the general way: a key that is not served
//! here, whose partition is locked or has a write that not all copies have, or that holds anything but a short string;
//! and those for whose values its frame has no room.
//! Not here: whose keys they are (`net::connection::relay`), their way to another node (`net::forward`).
//!
//! What is told is what a strong `GET` tells: the lease was valid before and after, and every holder has what was seen.
//!
//! ```text
//! keys    (slot u16 | length u16 | key)*  a key as it is stored unless databases were swapped (`store::database`)
//! sights  (length u16 | value)*        one for each key; the lengths 0xFFFF (no such key) and 0xFFFE (refused) have no value
//! ```

use bytes::{BufMut, BytesMut};
use korum_protocol::id::Position;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::placement::slot::SLOTS;

use super::notable::Sampler;
use super::short::admitting_reads;
use crate::env::Tick;
use crate::env::random::{Random, random};
use crate::env::witness::{self, Answered};
use crate::executor::worker_number;
use crate::node::Node;
use crate::replication::primary::{Settlement, Waits};
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::database::split;
use crate::store::keyspace::{Place, Seen};
use crate::store::partition::Partition;
use crate::store::row::{AT_ONCE, ROW_BYTES};
use crate::store::{Classes, HashPosition};

/// Most keys of a glance: whole rows, for which values of 1 KiB have room.
pub const KEYS_MAX: usize = 15 * AT_ONCE;
/// Longest value that it tells, bytes.
pub const VALUE_BYTES_MAX: usize = SHORT_BYTES_MAX;
/// Behind so many bytes of sights the other keys are refused: with the last value and those, a frame is not cut.
pub const SIGHTS_BYTES_MAX: usize = PIECE_BYTES - VALUE_BYTES_MAX - SPARE_BYTES;
/// Room for heads and refusals.
const SPARE_BYTES: usize = 1 << 10;

/// The version of the peer protocol from which on keys tell their database. Earlier nodes refuse such keys, and send those of
/// database 0 as they are, however they begin.
const DATABASES_SINCE: u8 = 22;

const NOTHING: u16 = u16::MAX;
const REFUSED: u16 = u16::MAX - 1;

const _: () = assert!(VALUE_BYTES_MAX < REFUSED as usize);
const _: () = assert!(KEYS_MAX * size_of::<u16>() < SPARE_BYTES / 2);

/// What a glance says of one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sight<'a> {
    /// Its value.
    Value(&'a [u8]),
    /// There is no such key.
    Nothing,
    /// It has to be asked for in the general way.
    Refused,
}

impl<'a> Sight<'a> {
    /// Takes the one that `sights` begin with; `None` if they begin with no whole one.
    #[inline]
    pub fn take(sights: &mut &'a [u8]) -> Option<Self> {
        match take_number(sights)? {
            NOTHING => Some(Self::Nothing),
            REFUSED => Some(Self::Refused),
            length => sights.split_off(..usize::from(length)).map(Self::Value),
        }
    }

    /// Appends it; a value has at most [`VALUE_BYTES_MAX`] bytes.
    #[inline(always)]
    pub fn put(self, sights: &mut BytesMut) {
        match self {
            Self::Value(value) => {
                sights.extend_from_slice(&(value.len() as u16).to_be_bytes());
                sights.extend_from_slice(value);
            }
            Self::Nothing => sights.put_u16(NOTHING),
            Self::Refused => sights.put_u16(REFUSED),
        }
    }
}

/// Adds the key of a short request (`korum_protocol::resp::short`), which is in this slot, behind its
/// [mark](crate::store::database::mark_of).
#[inline]
pub fn put_key(keys: &mut Vec<u8>, slot: u16, mark: Option<[u8; 2]>, key: &[u8]) {
    let length = mark.map_or(0, |mark| mark.len()) + key.len();
    keys.extend_from_slice(&(u32::from(slot) << 16 | length as u32).to_be_bytes());
    if let Some(mark) = mark {
        keys.extend_from_slice(&mark);
    }
    keys.extend_from_slice(key);
}

/// Takes the slot and the key that `keys` begin with; `None`, and nothing, if they begin with no whole one.
#[inline]
pub fn take_key<'a>(keys: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let mut rest = *keys;
    let (slot, length) = (take_number(&mut rest).filter(|&slot| slot < SLOTS)?, take_number(&mut rest)?);
    let key = rest.split_off(..usize::from(length))?;
    *keys = rest;
    Some((slot, key))
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<u16> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u16::from_be_bytes(*number))
}

/// Does this node answer glances? Not while somebody wants to know of single commands, or of keys that are missed.
#[must_use]
pub fn is_possible(node: &Node) -> bool {
    !node.live.measures(true) && !node.live.notify_classes().contains(Classes::MISS)
}

/// Counts sights as hits and misses of this node.
pub fn count(node: &Node, mut sights: &[u8]) {
    let (mut hits, mut misses) = (0, 0);
    while let Some(sight) = Sight::take(&mut sights) {
        hits += u64::from(matches!(sight, Sight::Value(_)));
        misses += u64::from(sight == Sight::Nothing);
    }
    node.stats.of(worker_number()).add_looks(hits, misses);
}

/// The end of a [look](Glancer::look).
pub struct Looked {
    /// A look at the clock behind the last key.
    pub at: Tick,
    /// As when it began; else nothing may be told of what was seen.
    pub has_same_lease: bool,
}

/// Answers glances.
pub struct Glancer {
    random: Random,
    sampler: Sampler,
    /// Nobody waits for these: a key that adds one is refused.
    waits: Waits,
    has_databases: bool,
    /// Bytes of sights for each byte of keys, in the last glance.
    spread: usize,
}

impl Default for Glancer {
    fn default() -> Self {
        Self::new(DATABASES_SINCE)
    }
}

impl Glancer {
    /// For a node that speaks this version.
    #[must_use]
    pub fn new(version: u8) -> Self {
        let (mut random, has_databases) = (random(), version >= DATABASES_SINCE);
        Self { sampler: Sampler::new(&mut random), random, waits: Waits::default(), has_databases, spread: 0 }
    }

    /// Bytes that the sights of these keys mostly fit in.
    #[must_use]
    pub fn room_for(&self, keys: &[u8]) -> usize {
        (keys.len() * (self.spread + self.spread / 4 + 2)).min(SIGHTS_BYTES_MAX)
    }

    /// Appends what is seen of `keys` to `sights`. `began`: a look at the clock a moment ago; gives one that is taken
    /// behind the last key.
    ///
    /// # Errors
    /// When the keys are malformed, or more than [`KEYS_MAX`].
    pub fn answer(
        &mut self,
        node: &Node,
        mut keys: &[u8],
        began: Tick,
        sights: &mut BytesMut,
    ) -> Result<Tick, &'static str> {
        let (start, asked) = (sights.len(), keys.len());
        let mut count = 0;
        let whole = std::iter::from_fn(|| take_key(&mut keys)).inspect(|_| count += 1);
        let Looked { at, has_same_lease } =
            self.look(node, whole.take(KEYS_MAX), began, sights, |sight, to| sight.put(to));
        if !keys.is_empty() {
            return Err(if count == KEYS_MAX { "too many keys for a glance" } else { "malformed keys" });
        }
        self.spread = (sights.len() - start) / asked.max(1);
        if !has_same_lease {
            sights.truncate(start);
            (0..count).for_each(|_| Sight::Refused.put(sights));
        }
        Ok(at)
    }

    /// Has what is seen of each key, which is in its slot, `put` into `out`, in any form. Behind [`SIGHTS_BYTES_MAX`] of
    /// that they are refused.
    #[inline]
    pub fn look<'k>(
        &mut self,
        node: &Node,
        mut keys: impl Iterator<Item = (u16, &'k [u8])>,
        began: Tick,
        out: &mut BytesMut,
        mut put: impl FnMut(Sight<'_>, &mut BytesMut),
    ) -> Looked {
        let run = node.leased_run_at(began).filter(|_| !node.is_leaving() && is_possible(node));
        let (view, full) = (node.view_guard(), out.len() + SIGHTS_BYTES_MAX);
        let mut row = Asked::at(node.clock().wall_ms());
        while row.fill(node, &view, &mut keys) {
            let mut done = 0;
            while done < row.count && run.is_some() && out.len() < full {
                let until = full.min(out.len() + ROW_BYTES);
                done += self.read(node, &row, done, out, until, &mut put);
            }
            (done..row.count).for_each(|_| put(Sight::Refused, out));
        }
        let at = node.clock().now();
        Looked { at, has_same_lease: node.leased_run_at(at) == run }
    }

    /// Looks at the keys of a row `from` one on, `until` there are so many bytes in `out`; at how many.
    #[inline]
    fn read(
        &mut self,
        node: &Node,
        row: &Asked<'_>,
        from: usize,
        out: &mut BytesMut,
        until: usize,
        put: &mut impl FnMut(Sight<'_>, &mut BytesMut),
    ) -> usize {
        let (keys, places) = (&row.keys[from..row.count], &row.places[from..row.count]);
        let mut held = node.store().hold(places, false);
        for (at, (&key, &(id, position))) in keys.iter().zip(places).enumerate() {
            if out.len() >= until {
                return at;
            }
            let (place, mut digits) = (Place { key, position }, itoa::Buffer::new());
            let settled = held.partition(at).and_then(|it| Some((self.settled_position(it, place)?, it)));
            let Some((position, partition)) = settled else {
                put(Sight::Refused, out);
                continue;
            };
            let sight = match partition.keyspace.read_short(place, row.now_ms) {
                Seen::String(string) => Sight::Value(string.spelled(&mut digits)),
                Seen::Nothing => Sight::Nothing,
                Seen::Other => Sight::Refused,
            };
            put(sight, out);
            witness::answers(|| {
                let is_leased = node.leased_run_at(node.clock().now()).is_some();
                [Answered { node: node.id(), partition: id, position, is_leased }]
            });
            if self.sampler.is_due(&mut self.random) {
                let (database, name) = split(key);
                node.stats.of(worker_number()).note_key(name, database, node.clock().now());
            }
        }
        keys.len()
    }

    /// Where a partition stands, if this node is its primary and a read of the key has nothing to wait for.
    #[inline]
    fn settled_position(&mut self, partition: &Partition, place: Place<'_>) -> Option<Position> {
        let database = if self.has_databases { split(place.key).0 } else { 0 };
        let primary = admitting_reads(&partition.role, &partition.keyspace, database, place)?;
        if primary.settlement(&mut self.waits) != Settlement::Done {
            self.waits.clear();
            return None;
        }
        Some(Position { era: primary.era, sequence: witness::seen(|| partition.history.sequence()) })
    }
}

/// The keys of a row, and where they stand.
struct Asked<'a> {
    /// Unix ms.
    now_ms: u64,
    /// So many of the following are there.
    count: usize,
    keys: [&'a [u8]; AT_ONCE],
    places: [(PartitionId, HashPosition); AT_ONCE],
}

impl<'a> Asked<'a> {
    fn at(now_ms: u64) -> Self {
        Self { now_ms, count: 0, keys: [&[]; _], places: [(0, HashPosition::START); _] }
    }

    /// Takes the next keys in place of those before; false if there are none.
    #[inline]
    fn fill(&mut self, node: &Node, view: &View, keys: &mut impl Iterator<Item = (u16, &'a [u8])>) -> bool {
        self.count = 0;
        while self.count < AT_ONCE
            && let Some((slot, key)) = keys.next()
        {
            let id = view.partition_of_slot(slot);
            // It comes while the next keys are hashed.
            node.store().fetch(id, false);
            (self.keys[self.count], self.places[self.count]) = (key, (id, node.store().position(key)));
            self.count += 1;
        }
        self.count > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_sights_keep_their_form() {
        let (mut keys, mut sights) = (Vec::new(), BytesMut::new());
        put_key(&mut keys, 0x1234, None, b"key");
        assert_eq!(keys, b"\x12\x34\0\x03key");
        assert_eq!(take_key(&mut &keys[..]), Some((0x1234, &b"key"[..])));
        put_key(&mut keys, 1, Some([0xFF, 3]), b"k");
        assert_eq!(&keys[7..], b"\0\x01\0\x03\xFF\x03k");
        let all = [Sight::Value(b"ab"), Sight::Nothing, Sight::Refused, Sight::Value(b"")];
        all.iter().for_each(|sight| sight.put(&mut sights));
        assert_eq!(&sights[..], b"\0\x02ab\xFF\xFF\xFF\xFE\0\0");
        let mut rest = &sights[..];
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| Sight::take(&mut rest))), all);
    }

    #[test]
    fn what_is_cut_or_in_no_slot_is_nothing() {
        for end in 0..7 {
            let mut cut = &b"\x12\x34\0\x03key"[..end];
            assert_eq!((take_key(&mut cut), cut.len()), (None, end));
        }
        assert!((0..4).all(|end| Sight::take(&mut &b"\0\x02ab"[..end]).is_none()));
        assert_eq!(take_key(&mut &b"\x40\0\0\x01k"[..]), None);
    }
}
