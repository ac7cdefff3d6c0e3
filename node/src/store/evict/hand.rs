//! Goes through segments, and takes the coldest keys out.
//!
//! For: the way through a few partitions, and one visit of a segment.
//! Not here: which partitions those are (`dial`); locks, roles and how much has to go (`limit::evictor`).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use korum_protocol::rope::Rope;
use rand::RngExt;
use smallvec::SmallVec;

use super::census::Census;
use super::heat::Cooling;
use super::regret::Regrets;
use super::threshold::Threshold;
use super::{Heat, Order, Policy, uses};
use crate::env::random::Random;
use crate::replication::effect::Effects;
use crate::store::entry::Outline;
use crate::store::keyspace::{Keyspace, seconds};
use crate::store::notice::Classes;
use crate::store::position::HashPosition;
use crate::store::segment::Segment;

/// This part of a segment may be dead behind a visit.
const DEAD_PART: usize = 64;
/// The share of all keys that goes in a round, unless more is wanted. A smaller one tells ages more finely, and more
/// keys are looked at for each that goes. Half of this one spares hardly a miss (`benches/hits.rs`).
pub const ROUND_SHARE: f64 = 1.0 / 8.0;
/// A segment loses so many times its share at most, and so many keys more: the threshold lags when all keys age alike.
const OVER_SHARE: f64 = 2.0;
/// So many times sooner or later at most a key goes for being larger or smaller than usual.
const SIZE_WEIGHT_MAX: f32 = 4.0;

/// What visits are to do.
#[derive(Clone, Copy, Debug)]
pub struct Wish {
    /// How.
    pub policy: Policy,
    /// Which share of all keys is to go in a round, up to 1.
    pub share: f64,
    /// A visit ends when so much has gone, bytes.
    pub bytes_max: usize,
    /// Unix ms.
    pub now_ms: u64,
}

/// What one visit of a segment has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Visit {
    /// Keys that were looked at.
    pub keys: usize,
    /// Keys that went.
    pub evicted: usize,
    /// What the keys took that may go, with their part of index and ghost, bytes.
    pub bytes: usize,
}

/// A key that may go.
struct Candidate {
    coldness: f32,
    offset: u32,
}

/// A hand's part of a round.
#[derive(Default)]
pub(super) struct Stint {
    pub number: usize,
    pub round: usize,
    /// Those that are still to come, the one whose turn it is first.
    pub partitions: Range<usize>,
    /// Where a hand was in those that it left before their end.
    pub broken_off: BTreeMap<usize, HashPosition>,
}

/// Where one thread goes on with evicting, and what it has seen.
pub struct Hand {
    pub(super) stint: Stint,
    at: HashPosition,
    pub(super) threshold: Threshold,
    /// As it was when its stint began.
    pub(super) cooling: Cooling,
    /// What ghosts have told it in its stint.
    pub(super) regrets: Regrets,
    /// Keys that it has found [saved](Heat::is_saved_by_use) in its stint.
    pub(super) saved: u64,
    census: Census,
    /// The part of a key that should have gone from earlier segments.
    owed: f64,
    /// Of the segment that is visited.
    candidates: Vec<Candidate>,
    /// Keys that do not go in the next visits.
    pub spared: Vec<Bytes>,
    /// What the last visit has to tell copies of the uses of keys (`uses`), if its effects are recorded.
    pub report: Rope,
    random: Random,
}

impl Hand {
    /// It has seen nothing, and has no stint.
    #[must_use]
    pub fn new(random: Random) -> Self {
        Self {
            stint: Stint::default(),
            at: HashPosition::START,
            threshold: Threshold::default(),
            cooling: Cooling::new(1.0, 1.0),
            regrets: Regrets::default(),
            saved: 0,
            census: Census::default(),
            owed: 0.0,
            candidates: Vec::new(),
            spared: Vec::new(),
            report: Rope::new(),
            random,
        }
    }

    /// The number of its last stint.
    #[must_use]
    pub fn stint_number(&self) -> usize {
        self.stint.number
    }

    /// Whose turn it is, unless its stint has ended.
    #[must_use]
    pub fn partition(&self) -> Option<usize> {
        self.stint.partitions.clone().next()
    }

    /// Is all of that partition still to come?
    #[must_use]
    pub fn is_at_start(&self) -> bool {
        self.at == HashPosition::START
    }

    /// Skips what it has passed of that partition before it broke off; true if there is any such. Else the keys at
    /// the front of one that is often held would age faster than the others.
    pub fn resume(&mut self) -> bool {
        self.stint.broken_off.remove(&self.stint.partitions.start).map(|at| self.at = at).is_some()
    }

    /// Goes on to the next partition, and leaves the rest of this one for the next round.
    pub fn break_off(&mut self) {
        if !self.is_at_start() {
            self.stint.broken_off.insert(self.stint.partitions.start, self.at);
        }
        self.advance();
    }

    /// Goes on to the next partition: nothing of this one is to go.
    pub fn leave(&mut self) {
        self.stint.broken_off.remove(&self.stint.partitions.start);
        self.advance();
    }

    fn advance(&mut self) {
        self.stint.partitions.start += 1;
        self.at = HashPosition::START;
    }

    /// Makes room in the next segment of the partition whose turn it is, records it, and goes on. On primaries only.
    pub fn visit(&mut self, keyspace: &mut Keyspace, wish: &Wish, effects: &mut Effects) -> Visit {
        let until = keyspace.table.segment(self.at).map_or(HashPosition::END, |(range, _)| range.until);
        let (mut visit, ghost_each) =
            (Visit::default(), keyspace.ghost.heap_bytes() / keyspace.table.len().max(1));
        let reports = effects.is_recording() && wish.policy.order == Order::Use;
        let seed = reports.then(|| keyspace.table.seed());
        self.report.clear();
        if let Some(segment) = keyspace.table.segment_mut(self.at) {
            let beside_each =
                ghost_each + (segment.heap_bytes() - segment.entry_bytes()) / segment.len().max(1);
            visit = self.judge(segment, wish, seed);
            visit.bytes += beside_each * self.candidates.len();
            self.choose(segment, wish);
            let mut bytes = 0;
            let chosen = self.candidates.iter().map(|candidate| segment.at(candidate.offset as usize));
            let victims: SmallVec<[_; 4]> = chosen
                .take_while(|entry| {
                    let is_needed = bytes < wish.bytes_max;
                    bytes += entry.heap_bytes();
                    is_needed
                })
                // The allocator writes there when it is freed.
                .inspect(|entry| entry.fetch_value())
                .map(|entry| (SmallVec::<[u8; 32]>::from_slice(entry.key()), entry.heat()))
                .collect();
            for (key, heat) in &victims {
                let place = keyspace.place(key);
                keyspace.remove(place, effects.garbage_mut());
                effects.notices.add(Classes::EVICTED, "evicted", key);
                effects.delete(place);
                if wish.policy.order == Order::Use {
                    keyspace.ghost.note(place.position, *heat, wish.policy.count(keyspace));
                }
            }
            self.regrets.absorb(&mut keyspace.ghost.regrets);
            visit.evicted = victims.len();
            keyspace.table.compact(self.at, DEAD_PART);
        }
        self.at = until;
        if until == HashPosition::END {
            self.advance();
        }
        visit
    }

    /// Ages the keys of a segment; those that may go become the candidates. With the `seed` of positions, uses are reported.
    fn judge(&mut self, segment: &mut Segment, wish: &Wish, seed: Option<u64>) -> Visit {
        self.threshold.follow(Some(wish.policy));
        // High ages take their steps in different rounds in different partitions.
        let turn = self.stint.round + self.stint.partitions.start;
        let (usual, now) = (self.census, seconds(wish.now_ms));
        let (keys_per_byte, mut keys, mut all_bytes, mut bytes) = (usual.keys_per_byte(), 0, 0, 0);
        self.candidates.clear();
        let (from, skipped) = if wish.policy.is_volatile { segment.skip_lasting() } else { (0, 0) };
        segment.pass(from, |offset, entry, Outline { key, heap_bytes: size, .. }| {
            let may_go = wish.policy.lets_go(key, entry) && !self.spared.iter().any(|it| it == key);
            let mut heat = entry.heat().passed(entry.was_used(), turn);
            (keys, all_bytes) = (keys + 1, all_bytes + size);
            self.saved += u64::from(entry.was_used() && entry.heat().is_saved_by_use());
            if let Some(seed) = seed.filter(|_| heat.is_news(entry.heat())) {
                uses::put(self.report.copied_mut(), HashPosition::of(seed, key), Heat::unseen(heat.uses()));
            }
            let mut is_fresh = heat.is_fresh();
            if entry.heat().is_unseen() {
                let idle_seconds = entry.idle_seconds(now);
                self.census.count_stranger(idle_seconds);
                heat = heat.older(usual.missed_rounds(idle_seconds));
                // A second may have begun just now.
                is_fresh = heat.is_fresh() || idle_seconds <= 1;
            }
            if may_go {
                let coldness = match wish.policy.order {
                    Order::Use => {
                        heat.coldness(&self.cooling) * weight(size as f32 * keys_per_byte, is_fresh)
                    }
                    Order::Chance => self.random.random(),
                    Order::Deadline => {
                        let left_ms = entry.deadline_ms().unwrap_or(u64::MAX).saturating_sub(wish.now_ms);
                        1.0 / (1.0 + left_ms as f32)
                    }
                };
                self.candidates.push(Candidate { coldness, offset: offset as u32 });
                bytes += size;
            }
            heat
        });
        self.threshold.note(self.candidates.iter().map(|candidate| candidate.coldness));
        self.census.count(keys, all_bytes);
        self.census.fade();
        Visit { keys: keys + skipped, bytes, evicted: 0 }
    }

    /// Keeps the candidates that are to go, the coldest first.
    fn choose(&mut self, segment: &Segment, wish: &Wish) {
        self.threshold.aim(wish.share);
        let most = OVER_SHARE * (wish.share * self.candidates.len() as f64 + 1.0);
        self.candidates.retain(|candidate| self.threshold.is_reached_by(candidate.coldness));
        let beyond = self.candidates.iter().map(|it| self.threshold.part_beyond(it.coldness)).sum();
        let idle = |it: &Candidate| segment.at(it.offset as usize).idle_seconds(seconds(wish.now_ms));
        self.candidates.sort_by(|one, other| {
            other.coldness.total_cmp(&one.coldness).then_with(|| idle(other).cmp(&idle(one)))
        });
        let due = self.owed + most.min(beyond);
        self.candidates.truncate(due as usize);
        self.owed = due.fract();
    }
}

/// So many times sooner a key goes for having so many times the usual size; one that was just used does not go for it.
#[inline]
fn weight(relative_size: f32, is_fresh: bool) -> f32 {
    relative_size.clamp(1.0 / SIZE_WEIGHT_MAX, if is_fresh { 1.0 } else { SIZE_WEIGHT_MAX })
}
