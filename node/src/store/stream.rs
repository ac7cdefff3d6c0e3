//! Copying a partition to another node, a bounded piece at a time.
//!
//! For: writing a range of hash order, or single places of it, as full states, and making them equal to what was
//! written.
//! Not here: pace, order and the live effects between the pieces (`rebalance`, `replication`).

use std::cell::OnceCell;

use korum_protocol::rope::Rope;
use smallvec::SmallVec;

use super::entry::{EntryRef, likely_len};
use super::garbage::{Garbage, LARGE_VALUE_BYTES};
use super::keyspace::{Keyspace, Place};
use super::parts::{PartsId, is_parted};
use super::position::{HashPosition, HashRange};
use super::segment::SEGMENT_ENTRIES_MAX;
use super::served::Service;
use super::source::Source;
use super::value::ValueRef;
use crate::replication::effect::{Effect, EffectError};

/// Full states that were received, and checked.
struct States<'a> {
    /// As they came.
    all: Vec<(Place<'a>, Effect<'a>)>,
    /// About what their entries take.
    bytes: usize,
    /// Their keys, sorted; a copy that is new never asks.
    keys: OnceCell<Vec<(HashPosition, &'a [u8])>>,
}

impl States<'_> {
    fn contain(&self, position: HashPosition, key: &[u8]) -> bool {
        let keys = self.keys.get_or_init(|| {
            let mut keys: Vec<_> = self.all.iter().map(|(place, _)| (place.position, place.key)).collect();
            keys.sort_unstable();
            keys
        });
        keys.binary_search(&(position, key)).is_ok()
    }
}

/// What [`Keyspace::read_chunk`] has written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Chunk {
    /// All entries of this range were written.
    pub range: HashRange,
    /// How many they were.
    pub entries: u32,
    /// Where to go on; `None` at the end.
    pub next: Option<HashPosition>,
}

impl Chunk {
    fn new(range: HashRange, entries: u32) -> Self {
        Self { range, entries, next: (range.until < HashPosition::END).then_some(range.until) }
    }
}

impl Keyspace {
    /// Appends the full state of the entries from `from` on to `out`, until `budget_bytes` are reached or the
    /// segment of `from` ends; at least one position, so that a stream always progresses. Large strings are not
    /// copied but shared, so that the time under the lock does not grow with them; before a large collection it stops,
    /// which is to be read in parts ([`Self::begin_parts`]).
    pub fn read_chunk(&mut self, from: HashPosition, budget_bytes: usize, out: &mut Rope) -> Chunk {
        let until = self.share_large(from);
        let parted = self.first_parted(from, budget_bytes).filter(|parted| *parted > from);
        let until = parted.map_or(until, |parted| until.min(parted));
        let range = HashRange { from, until };
        let likely = self.table.segment(from).map_or(0, |(_, segment)| segment.living_bytes());
        out.copied_mut().reserve(likely.min(budget_bytes));
        self.read_segment(range, budget_bytes, out)
            .unwrap_or_else(|| self.read_sorted(range, budget_bytes, out))
    }

    /// The first large collection of the segment of `from`, there or behind.
    fn first_parted(&self, from: HashPosition, chunk_bytes: usize) -> Option<HashPosition> {
        let (_, segment) = self.table.segment(from).filter(|(_, segment)| segment.has_wide())?;
        let parted = segment.iter().filter(|entry| is_parted(*entry, chunk_bytes));
        parted.map(|entry| self.hash_position(entry.key())).filter(|position| *position >= from).min()
    }

    /// Appends the full state of the entries at `position` to `out`. A collection of which all `parts` were read is only
    /// named; its copying ends with that.
    pub fn read_place(&mut self, position: HashPosition, parts: Option<PartsId>, out: &mut Rope) -> Chunk {
        let parted = parts.and_then(|id| self.end_parts(id));
        self.share_large_at(position);
        let mut entries = 0;
        for entry in self.table.at(position) {
            entries += 1;
            if parted.as_deref() == Some(entry.key()) {
                let (key, deadline_ms) = (entry.key(), entry.deadline_ms());
                Effect::Parted { key, deadline_ms }.encode(out.copied_mut());
            } else {
                write(entry, out);
            }
        }
        Chunk::new(HashRange::place(position), entries)
    }

    /// Does no key stand there?
    #[must_use]
    pub fn is_vacant(&self, position: HashPosition) -> bool {
        self.table.at(position).next().is_none()
    }

    /// Appends the full state of the entries at `places` to `out` and returns their number; `None`, with anything
    /// in `out`, if they take more than `budget_bytes`. Large strings are shared.
    pub fn read_places(
        &mut self,
        places: &[HashPosition],
        budget_bytes: usize,
        out: &mut Rope,
    ) -> Option<u64> {
        let (start, mut count) = (out.mark(), 0);
        for &position in places {
            self.share_large_at(position);
            for entry in self.table.at(position) {
                let is_collection = !matches!(entry.value(), ValueRef::String(_));
                if is_collection && entry.heap_bytes() > budget_bytes {
                    return None;
                }
                write(entry, out);
                count += 1;
            }
            if out.len_since(start) > budget_bytes {
                return None;
            }
        }
        Some(count)
    }

    fn share_large_at(&mut self, position: HashPosition) {
        let is_large =
            |entry: &EntryRef<'_>| entry.heap_bytes() >= LARGE_VALUE_BYTES && entry.to_shared().is_none();
        let large: SmallVec<[Box<[u8]>; 1]> =
            self.table.at(position).filter(is_large).map(|entry| entry.key().into()).collect();
        for key in &large {
            self.share(Place { key, position });
        }
    }

    /// Lets the large values of the segment of `from` be shared; returns where the segment ends.
    fn share_large(&mut self, from: HashPosition) -> HashPosition {
        let Some((range, segment)) = self.table.segment(from) else { return HashPosition::END };
        if !segment.has_wide() {
            return range.until;
        }
        let large: Vec<Box<[u8]>> = segment
            .iter()
            .filter(|entry| entry.heap_bytes() >= LARGE_VALUE_BYTES && entry.to_shared().is_none())
            .map(|entry| entry.key().into())
            .collect();
        for key in &large {
            self.share(self.place(key));
        }
        range.until
    }

    /// Writes a range that is a whole segment and fits the budget, as most do. Its entries need neither be hashed nor
    /// sorted, and stand in the copy as they do here, the oldest first.
    fn read_segment(&self, range: HashRange, budget_bytes: usize, out: &mut Rope) -> Option<Chunk> {
        let (own, segment) = self.table.segment(range.from)?;
        if own != range || segment.entry_bytes() > budget_bytes || segment.len() > SEGMENT_ENTRIES_MAX {
            return None;
        }
        let start = out.mark();
        segment.fetch_entries();
        segment.iter().for_each(|entry| write(entry, out));
        if out.len_since(start) > budget_bytes {
            out.truncate(start);
            return None;
        }
        Some(Chunk::new(range, segment.len() as u32))
    }

    /// Writes the entries of a range within one segment in hash order, until the budget is reached.
    fn read_sorted(&self, range: HashRange, budget_bytes: usize, out: &mut Rope) -> Chunk {
        let (start, mut entries, mut last) = (out.mark(), 0, None);
        for (position, entry) in self.sorted(range.from) {
            if position >= range.until {
                break;
            }
            let is_full = out.len_since(start) >= budget_bytes || entries as usize >= SEGMENT_ENTRIES_MAX;
            // Entries of one position are never parted.
            if is_full && last.is_some_and(|last| last != position) {
                return Chunk::new(HashRange { until: position, ..range }, entries);
            }
            write(entry, out);
            (entries, last) = (entries + 1, Some(position));
        }
        Chunk::new(range, entries)
    }

    /// Makes the content of `range` equal to a chunk: keys and services that are not in it are removed.
    ///
    /// # Errors
    /// When `entries` are not full states of keys of the range, or services are of elsewhere; then nothing has
    /// changed.
    pub fn apply_chunk(
        &mut self,
        range: HashRange,
        services: &[Service],
        entries: &[u8],
        source: &Source,
        garbage: &mut Garbage,
    ) -> Result<(), EffectError> {
        let states = self.states_in(entries, |position| range.contains(position))?;
        if !services.iter().all(|service| range.contains(service.place)) {
            return Err(EffectError::NotOfChunk);
        }
        self.served.replace(range, services);
        if range == HashRange::ALL && entries.is_empty() && !self.is_empty() {
            garbage.absorb(&mut self.clear());
        }
        let mut at = range.from;
        while at < range.until
            && let Some((segment, _)) = self.table.segment(at)
        {
            let gone: Vec<(HashPosition, Box<[u8]>)> = self
                .rest_of_segment(at)
                .into_iter()
                .filter(|(position, entry)| {
                    *position < range.until && !states.contain(*position, entry.key())
                })
                .map(|(position, entry)| (position, entry.key().into()))
                .collect();
            for (position, key) in &gone {
                self.remove(Place { key, position: *position }, garbage);
            }
            // A removal may have merged the segment with its neighbours: its end is still a border or lies inside.
            at = segment.until;
        }
        self.table.reserve(range, states.all.len(), states.bytes);
        self.apply_states(&states, source, garbage);
        // Parts of what the primary has not copied to the end.
        self.drop_arriving(garbage);
        Ok(())
    }

    /// Makes the content of `places`, which are in order, equal to what [`Self::read_places`] wrote: keys and services
    /// that are not in it are removed.
    ///
    /// # Errors
    /// When `entries` are not full states of keys of the places, or services are of elsewhere; then nothing has
    /// changed.
    pub fn apply_places(
        &mut self,
        places: &[HashPosition],
        services: &[Service],
        entries: &[u8],
        source: &Source,
        garbage: &mut Garbage,
    ) -> Result<(), EffectError> {
        let belongs = |position: HashPosition| places.binary_search(&position).is_ok();
        let states = self.states_in(entries, belongs)?;
        if !services.iter().all(|service| belongs(service.place)) {
            return Err(EffectError::NotOfChunk);
        }
        self.served.replace_at(places, services);
        for &position in places {
            let gone: SmallVec<[Box<[u8]>; 1]> = self
                .table
                .at(position)
                .filter(|entry| !states.contain(position, entry.key()))
                .map(|entry| entry.key().into())
                .collect();
            for key in &gone {
                self.remove(Place { key, position }, garbage);
            }
        }
        self.apply_states(&states, source, garbage);
        Ok(())
    }

    /// Reads full states; an error if there is anything else, or a key that does not belong there.
    fn states_in<'a>(
        &self,
        mut entries: &'a [u8],
        belongs: impl Fn(HashPosition) -> bool,
    ) -> Result<States<'a>, EffectError> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        while !entries.is_empty() {
            let state = Effect::decode(&mut entries)?;
            let (key, value, deadline_ms) = match state {
                Effect::Set { key, value, deadline_ms } => (key, Some(value), deadline_ms),
                Effect::Collection { key, deadline_ms, .. } => (key, None, deadline_ms),
                Effect::Parted { key, deadline_ms } if self.arriving_key() == Some(key) => {
                    (key, None, deadline_ms)
                }
                _ => return Err(EffectError::NotOfChunk),
            };
            let position = self.hash_position(key);
            if !belongs(position) {
                return Err(EffectError::NotOfChunk);
            }
            all.push((Place { key, position }, state));
            bytes += likely_len(key, value, deadline_ms);
        }
        Ok(States { all, bytes, keys: OnceCell::new() })
    }

    fn apply_states(&mut self, states: &States<'_>, source: &Source, garbage: &mut Garbage) {
        states.all.iter().for_each(|(place, state)| self.apply_at(*place, state, source, garbage));
    }
}

/// Appends an entry's full state; a value that can be shared is.
fn write(entry: EntryRef<'_>, out: &mut Rope) {
    let (key, value, deadline_ms) = (entry.key(), entry.value(), entry.deadline_ms());
    match entry.to_shared() {
        Some(shared) => Effect::encode_held(key, shared, deadline_ms, out),
        None => Effect::Set { key, value, deadline_ms }.encode(out.copied_mut()),
    }
}
