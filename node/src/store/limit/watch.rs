//! Looks at resident memory.
//!
//! For: how often, and what follows from them: what data loses to the allocator, and having it give back what is free.
//! Also when `shares` are found anew.
//! Not here: how that counts (`overhead`), pages that are nearly free (`gather`).
//!
//! A client that writes a gigabyte in a second writes ten megabytes between two looks. So they are frequent where there is
//! little room left, or soon will be.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Excess;
use super::again::Again;
use super::overhead::{DATA_MIN, tolerance};
use super::pages::LargePages;
use super::ration::{Strain, growth_max};
use super::shares::Shares;
use super::shedding::Shedding;
use super::vacancy::Vacancy;
use crate::admin::process;
use crate::env::Tick;
use crate::net::hoard::Hoard;
use crate::node::Node;
use crate::replication::link::Lane;
use crate::store::allocator;

/// Distance of two looks, each of which counts.
const LOOK: Duration = Duration::from_millis(100);
/// Distance of two looks near the limit, which count while too much is resident.
const LOOK_NEAR: Duration = Duration::from_millis(10);
/// That near is within this part of the limit, and so much above it is too much.
const NEAR_PART: u64 = 32;
/// So much growth is always expected, bytes: what short writes that begin all at once add between two looks that are not near.
const GROWTH_BYTES_MIN: u64 = 24 << 20;
/// While buffers hold more than this part of the data, nothing is to be learned of the allocator: what they take in all is
/// known roughly, and data must not go for the rest of it.
const HELD_PART: u64 = 8;
/// When more is resident than is needed, by this part of the data, threads take back what others have freed of their
/// memory.
const TIDY_PART: u64 = 32;
/// What is resident beside long allocations is taken to fall by this part of the limit at most, from look to look.
const FALL_PART: u64 = 256;
/// What was freed of long allocations stays resident for one or two looks that count: this part of the limit at most,
const LINGERING_PART: u64 = 32;
/// and so many bytes.
const LINGERING_BYTES_MAX: u64 = 64 << 20;
/// So many of those stay also while too much is resident, unless a write waits for that: about what the buffers of a worker's
/// forwarded replies differ by from one moment to the next.
const SURE_BYTES_MAX: u64 = 3 << 20;
/// So much stays free however much is unwanted, bytes: those gaps may be among short allocations, and a ceiling that is
/// reached makes the pager hurry.
const UNPRESSED_BYTES: u64 = 256 << 10;
/// After so long far above the limit all primaries give in full, unless any key may go: well before writes are
/// refused (`PATIENCE`).
const STUCK: Duration = Duration::from_millis(500);

/// What earlier looks have seen.
pub(super) struct Watch {
    /// The last that counted.
    counted: Option<Tick>,
    growth: Growth,
    hoard: Hoard,
    /// What clients and links held then, bytes.
    held: u64,
    /// What is resident beside long allocations, bytes.
    beside_long: u64,
    losses: VecDeque<u64>,
    shedding: Option<Shedding>,
    vacancy: Vacancy,
    strain: Strain,
    tidy: Again,
    pages: LargePages,
    weighed: Tick,
    /// When the node was last seen not to be far above its limit.
    at_ease: Tick,
    /// The limit at the last look, bytes.
    limit: u64,
}

/// How fast resident memory grows.
#[derive(Default)]
struct Growth {
    /// What was resident at a look, bytes, and when.
    seen: Option<(u64, Tick)>,
    /// What is to be expected until the next look that is not near, bytes: twice what came since the last.
    bytes: u64,
}

impl Growth {
    fn note(&mut self, resident: u64, now: Tick) {
        if self.seen.is_none_or(|(_, at)| now.since(at) >= LOOK) {
            self.bytes = self.seen.map_or(0, |(before, _)| 2 * resident.saturating_sub(before));
            self.seen = Some((resident, now));
        }
    }

    /// How long it is to the next look; all figures are bytes, and a limit of 0 is none.
    fn pause(&self, resident: u64, used: u64, limit: u64) -> Duration {
        // A full node whose gaps were just closed has less resident than it uses, and evicting makes new ones at once.
        let expected = resident.max(used) + self.bytes.max(GROWTH_BYTES_MIN);
        if limit > 0 && expected > limit - limit / NEAR_PART { LOOK_NEAR } else { LOOK }
    }
}

impl Watch {
    pub(super) fn new(now: Tick) -> Self {
        Self {
            counted: None,
            growth: Growth::default(),
            hoard: Hoard::default(),
            held: 0,
            beside_long: 0,
            losses: VecDeque::new(),
            shedding: None,
            vacancy: Vacancy::default(),
            strain: Strain::default(),
            tidy: Again::new(now),
            pages: LargePages::default(),
            weighed: Tick::default(),
            at_ease: now,
            limit: 0,
        }
    }

    /// A look; returns how long it is to the next.
    pub(super) fn look(&mut self, node: &Node, now: Tick) -> Duration {
        let (resident, limit) = (process::resident_bytes(), node.live.maxmemory());
        let (data, is_pressing) =
            (node.store().counted_bytes(), node.excess(0).is_some_and(Excess::is_pressing));
        if std::mem::replace(&mut self.limit, limit) != limit {
            warn_if_too_small(node, limit);
            self.shedding = is_pressing.then(|| Shedding::begin(data, now));
        }
        self.shedding.take_if(|shedding| shedding.is_over(data, is_pressing, now));
        let taken = resident.saturating_sub(self.held) + node.limit.overhead.reserved(data, limit);
        node.limit.brim.note(node, resident, now);
        node.limit.swell.note(taken, limit, now);
        let written = self.strain.look(taken, limit, now, node.limit.is_gathering.load(Relaxed));
        if node.limit.ration.renew(written) | node.limit.ration.move_mark(data, growth_max(taken, limit)) {
            node.notify_changed();
        }
        let near = limit / NEAR_PART;
        self.growth.note(resident, now);
        let expected = taken + self.growth.bytes / 2;
        // A long value may have to wait with less than that.
        let is_felt = node.limit.swell.is_felt() || node.limit.is_awaited();
        let is_swollen = limit > 0 && (expected > limit + near || is_felt);
        if is_swollen || self.counted.is_none_or(|last| now.since(last) >= LOOK) {
            self.counted = Some(now);
            self.count(node, resident, now, is_swollen);
        }
        self.growth.pause(resident.max(taken), node.used_memory(), limit)
    }

    fn count(&mut self, node: &Node, resident: u64, now: Tick, is_swollen: bool) {
        let (data, limit) = (node.store().counted_bytes(), node.live.maxmemory());
        let lasting = resident.saturating_sub(allocator::lingering_bytes());
        // What clients and links hold is none of data's, and pushes none out.
        let unexplained = lasting.saturating_sub(node.limit.overhead.used(data, 0));
        // Large values that wait are shared with the store.
        let on_links: u64 = node.links().all().iter().map(|link| link.pending_in(Lane::Small) as u64).sum();
        self.held = (self.hoard.look(node, unexplained) + on_links).min(unexplained);
        node.limit.brim.excuse(self.hoard.beside_writes().min(unexplained));
        node.limit.answers.excuse(self.hoard.overdue());
        let replies = (node.kits.roomy_bytes() + node.hauls.bytes()).min(node.limit.swell.buffers_max(limit));
        let passing = node.limit.in_transit.load(Relaxed) + node.limit.answers.bytes() + replies;
        let buffers = (self.held + passing).min(unexplained);
        // Moving short allocations does nothing about what is kept for long ones.
        let short = (resident - buffers).saturating_sub(allocator::kept_bytes());
        if !node.limit.overhead.note_waste(short, data, node.clients.len()) {
            node.limit.swell.note_closed(0, limit, now);
        }
        let may_learn = self.shedding.is_none() && buffers <= data.max(DATA_MIN) / HELD_PART;
        let unwanted = if may_learn { self.learn(node, lasting - buffers, data) } else { 0 };
        self.pages.follow(data, allocator::long_bytes(), resident, limit);
        let ceiling =
            self.long_ceiling(resident + node.limit.overhead.reserved(data, limit), unwanted, limit);
        let_linger(node, limit);
        allocator::keep_within(if is_swollen { 0 } else { ceiling });
        allocator::give_back();
        let over = lasting.saturating_sub(self.held + node.limit.overhead.base() + data);
        let part = data.max(DATA_MIN) / TIDY_PART;
        // It takes up to a millisecond for each GiB of data.
        let pause = if is_swollen { LOOK_NEAR } else { LOOK } * (1 + (data >> 30) as u32);
        if over > part && self.tidy.is_due(now, over, part / 2, pause) {
            if is_swollen {
                node.kits.tidy();
            }
            node.executor().on_each(allocator::tidy);
        }
        node.limit.peak.fetch_max(node.used_memory(), Relaxed);
    }

    /// So many bytes are resident beside buffers and what lingers. Room that data has left is no loss while that keeps to the limit.
    /// Gives the bytes of that room if it does not: more keys would go for them, unless the system has them first.
    fn learn(&mut self, node: &Node, resident: u64, data: u64) -> u64 {
        let (overhead, vacant) = (&node.limit.overhead, self.vacancy.look(resident, data));
        let is_within = resident + overhead.reserved(data, self.limit) <= self.limit + tolerance(self.limit);
        let most = if node.limit.is_gathering.load(Relaxed) && node.limit.ration.is_on() && node.may_evict() {
            overhead.thinned_out(data)
        } else {
            u64::MAX
        };
        overhead.learn(most.min(resident - if is_within { vacant } else { 0 }), data, &mut self.losses);
        if is_within { 0 } else { vacant }
    }

    /// What long allocations may take with what is kept free for them, bytes. Those of clients count: what makes way for
    /// them here is no data. So many bytes of what is kept are `unwanted`.
    fn long_ceiling(&mut self, resident: u64, unwanted: u64, limit: u64) -> u64 {
        if limit == 0 {
            return u64::MAX;
        }
        let (taken, kept) = (allocator::long_bytes(), allocator::kept_bytes());
        // It seems less while room for a long value is not filled yet.
        let seen = resident.saturating_sub(taken + kept);
        self.beside_long = seen.max(self.beside_long.min(limit).saturating_sub(limit / FALL_PART));
        let ceiling = (limit + limit / NEAR_PART).saturating_sub(self.beside_long);
        if unwanted > 0 {
            ceiling.min(taken + kept.saturating_sub(unwanted).max(UNPRESSED_BYTES))
        } else {
            ceiling
        }
    }

    /// Finds out whose data fills the node, now and then and with each map, while it is nearly full.
    pub(super) fn weigh(&mut self, node: &Node, now: Tick) {
        let awaited = node.limit.here.expected();
        if !node.excess(awaited).is_some_and(Excess::is_pressing) {
            self.at_ease = now;
        }
        let near = (node.live.maxmemory() / NEAR_PART) as usize;
        let is_old =
            now.since(self.weighed) >= LOOK || node.limit.shares.load().epoch != node.view_guard().map.epoch;
        if is_old && node.excess(awaited + near).is_some() {
            let mut shares = Shares::of(node.store(), &node.view(), node.id(), node.policy());
            shares.is_stuck =
                now.since(self.at_ease) > STUCK && node.policy().is_none_or(|policy| policy.is_volatile);
            node.limit.shares.store(Arc::new(shares));
            self.weighed = now;
        }
    }
}

fn let_linger(node: &Node, limit: u64) {
    let bytes = if limit == 0 { u64::MAX } else { limit / LINGERING_PART }.min(LINGERING_BYTES_MAX);
    let writes_wait = node.limit.swell.is_felt() || node.limit.is_awaited() || node.limit.ration.is_on();
    allocator::let_linger(bytes, if writes_wait { 0 } else { bytes.min(SURE_BYTES_MAX) });
}

fn warn_if_too_small(node: &Node, limit: u64) {
    if limit > 0 && node.limit.overhead.outgrows(limit) {
        tracing::warn!(
            maxmemory = limit,
            own = node.limit.overhead.base(),
            "maxmemory is too small for what the node needs itself, so more will be resident; give it 64mb at least"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_are_frequent_at_a_node_that_is_full_or_could_be_by_the_next() {
        let pause = |figures_mib: [u64; 4]| {
            let [resident, used, bytes, limit] = figures_mib.map(|mib| mib << 20);
            Growth { seen: None, bytes }.pause(resident, used, limit)
        };
        assert_eq!([[900, 900, 0, 1000], [900, 900, 99, 0], [30, 30, 0, 64]].map(pause), [LOOK; 3]);
        assert_eq!([[900, 999, 0, 1000], [900, 900, 99, 1000], [50, 50, 0, 64]].map(pause), [LOOK_NEAR; 3]);
    }
}
