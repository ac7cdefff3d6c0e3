//! Makes room, a segment at a time, wherever this node is primary.
//!
//! For: going round through the partitions, for a bounded time at once, and what a whole round has seen that may go.
//! Not here: how much has to go (`limit`, `peers`), which keys do (`evict`).

use korum_protocol::id::NodeId;
use korum_protocol::map::PartitionId;

use crate::admin::stats::Counter;
use crate::dispatch::{publish, track};
use crate::env::random::random;
use crate::executor::worker_number;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::store::evict::{Hand, Policy, ROUND_SHARE, Visit, Wish};
use crate::store::partition::{Partition, Role};
use crate::store::row::AT_ONCE;

/// By this factor more is taken than is wanted, if a round finds as much as the last: keys differ in size.
const SPARE: f64 = 1.5;
/// The most that goes in one round: if all keys went until it is enough, the hot ones would go too.
const SHARE_MAX: f64 = 0.5;
/// Looks at a key or a partition in one step, some hundred microseconds.
const LOOKS: usize = 8192;
/// A key that goes takes as long as so many looks.
const LOOKS_PER_EVICTION: usize = 16;
/// So often a lock is tried. Whoever has it for longer than that runs a slow command.
const TRIES: usize = 100;
/// So much of what has gone beyond need counts for later, bytes: by then the room of a larger value is taken again.
const CREDIT_MAX: u64 = 2 << 20;

/// Where evicting goes on.
pub(super) struct Evictor {
    /// Only what this other node has a copy of goes.
    copied_by: Option<NodeId>,
    effects: Effects,
    hand: Hand,
    rounds: Option<Rounds>,
    /// What has gone beyond what was due, bytes: keys go as a whole.
    credit: u64,
}

/// Why a partition is left out.
enum Skip {
    /// None of its keys is for this evictor.
    Nothing,
    /// A slow command holds it, it takes no writes at the moment, or their effects would not get to the copy.
    NotNow,
}

/// What the last round has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Outlook {
    /// What may still go, bytes.
    pub(super) may_go: u64,
    /// It has seen all of every partition.
    pub(super) is_whole: bool,
    /// Rounds since room was wanted.
    pub(super) rounds: u32,
}

/// A look at everything, again and again, for as long as room is wanted.
#[derive(Default)]
struct Rounds {
    /// Those that have ended.
    ended: u32,
    /// Ends of partitions that were passed in this one. The first begins at the first of them.
    passed: usize,
    /// What this one has seen that may still go, bytes.
    may_go: u64,
    /// What this one has freed, bytes.
    freed: u64,
    /// A partition could not be seen in this one, or not all of it.
    is_blind: bool,
    outlook: Option<Outlook>,
    /// So many whole ones in a row have freed less than was still wanted: each doubles the share that goes.
    scarce: u8,
}

impl Rounds {
    /// The end of a partition, one of so many, while so much is wanted.
    fn pass(&mut self, partitions: usize, wanted: u64) {
        let has_begun = self.passed > 0;
        self.passed += 1;
        if self.passed > partitions {
            self.ended += 1;
            self.outlook =
                Some(Outlook { may_go: self.may_go, is_whole: !self.is_blind, rounds: self.ended });
            self.scarce =
                if self.freed < wanted { self.scarce.saturating_add((!self.is_blind).into()) } else { 0 };
            // This end is the next one's beginning.
            self.passed = 1;
        }
        if !has_begun || self.passed == 1 {
            (self.may_go, self.freed, self.is_blind) = (0, 0, false);
        }
    }
}

impl Evictor {
    /// Of what this node is primary of; of that only what `copied_by` has a copy of, if it is given.
    pub(super) fn new(copied_by: Option<NodeId>) -> Self {
        Self { copied_by, effects: Effects::new(true), hand: Hand::new(random()), rounds: None, credit: 0 }
    }

    /// Room is wanted from now on, more than a step or two will make: what a whole round finds is noted.
    pub(super) fn begin(&mut self) {
        self.rounds = Some(Rounds::default());
    }

    /// There is room again, or none to be made.
    pub(super) fn end(&mut self) {
        self.rounds = None;
    }

    /// What the last whole round since the beginning has seen.
    pub(super) fn outlook(&self) -> Option<Outlook> {
        self.rounds.as_ref()?.outlook
    }

    /// Frees so many bytes, as far as one step does; how many of them it has.
    pub(super) fn pay(&mut self, node: &Node, policy: Policy, due: u64) -> u64 {
        if due > self.credit {
            self.credit += self.evict(node, policy, due - self.credit);
        }
        let paid = self.credit.min(due);
        self.credit = CREDIT_MAX.min(self.credit - paid);
        paid
    }

    /// Evicts until `excess` bytes are free, for a bounded time; bytes that are.
    pub(super) fn evict(&mut self, node: &Node, policy: Policy, excess: u64) -> u64 {
        let may_go = self
            .outlook()
            .map_or(u64::MAX, |outlook| outlook.may_go)
            .min(node.store().counted_bytes())
            .max(1);
        let urgency = f64::from(self.rounds.as_ref().map_or(0, |rounds| rounds.scarce)).exp2();
        let wish = Wish {
            policy,
            share: ((SPARE * excess as f64 / may_go as f64).max(ROUND_SHARE) * urgency).min(SHARE_MAX),
            bytes_max: excess.max(CREDIT_MAX) as usize,
            now_ms: node.clock().wall_ms(),
        };
        let (mut freed, mut looks, is_leased) = (0, 0, node.is_leased());
        while freed < excess && looks < LOOKS {
            let (visit, bytes) = self.visit(node, &wish, is_leased).unwrap_or_else(|skip| {
                match skip {
                    Skip::Nothing => self.hand.leave(),
                    Skip::NotNow => {
                        self.hand.break_off();
                        self.note_blind();
                    }
                }
                (Visit::default(), 0)
            });
            freed += bytes;
            looks += 1 + visit.keys + visit.evicted * LOOKS_PER_EVICTION;
            if let Some(rounds) = &mut self.rounds {
                let left = (visit.bytes as u64).saturating_sub(bytes);
                rounds.may_go += node.limit.overhead.freed_by(left, node.store().counted_bytes());
                rounds.freed += bytes;
                if self.hand.is_at_start() {
                    rounds.pass(node.store().len(), excess);
                }
            }
        }
        freed
    }

    /// Makes room in the segment whose turn it is; also the bytes that are free now.
    fn visit(&mut self, node: &Node, wish: &Wish, is_leased: bool) -> Result<(Visit, u64), Skip> {
        let id = self.hand.partition(node.store().len());
        if id.is_multiple_of(AT_ONCE) && self.hand.is_at_start() {
            node.store().warm_fronts(id);
        }
        let id = id as PartitionId;
        if !node.store().is_served(id) {
            return Err(Skip::Nothing);
        }
        let tried = (0..TRIES).find_map(|_| {
            std::hint::spin_loop();
            node.store().try_lock(id)
        });
        let mut guard = tried.ok_or(Skip::NotNow)?;
        if guard.keyspace.is_empty() {
            guard.spare_the_count();
            return Err(Skip::Nothing);
        }
        let partition = &mut *guard;
        let Partition { role: Role::Primary(primary), history, keyspace, .. } = partition else {
            return Err(Skip::Nothing);
        };
        let is_copied = |by: NodeId| primary.copies.iter().any(|copy| copy.node == by && !copy.is_unsent());
        if !self.copied_by.is_none_or(is_copied) {
            return Err(Skip::Nothing);
        }
        let is_stuck =
            |by: NodeId| primary.copies.iter().any(|copy| copy.node == by && copy.is_behind_brim());
        if self.copied_by.is_some_and(is_stuck) || !is_leased || !primary.ask_to_remove() {
            return Err(Skip::NotNow);
        }
        if self.hand.resume() {
            self.note_blind();
        }
        self.hand.spared = node.limit.pins.of(id);
        let effects = &mut self.effects;
        effects.begin(primary.is_followed(), node.clients.tracker.is_wanted());
        effects.notices.want(node.live.notify_classes());
        let before = keyspace.memory_bytes();
        let visit = self.hand.visit(keyspace, wish, effects);
        let freed = before.saturating_sub(keyspace.memory_bytes());
        primary.report_uses(id, &self.hand.report);
        if visit.evicted == 0 {
            return Ok((visit, freed as u64));
        }
        if effects.count() > 0 {
            primary.replicate(id, history, keyspace, effects);
        }
        publish::announce(node, effects, &keyspace.databases);
        track::announce(node, effects, None);
        drop(guard);
        node.discard(effects.take_garbage());
        node.stats.of(worker_number()).add(Counter::Evicted, visit.evicted as u64);
        Ok((visit, freed as u64))
    }

    fn note_blind(&mut self) {
        if let Some(rounds) = &mut self.rounds {
            rounds.is_blind = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_has_seen_everything_once_and_tells_whether_something_was_held() {
        // The rest of the partition at which it began counts nothing, since all of it comes later.
        let mut rounds = Rounds { may_go: 1000, ..Rounds::default() };
        let mut pass = |bytes, is_blind| {
            rounds.may_go += bytes;
            rounds.is_blind |= is_blind;
            rounds.pass(3, 0);
            rounds.outlook.map(|outlook| (outlook.may_go, outlook.is_whole))
        };
        let first = [pass(1, false), pass(10, false), pass(20, false), pass(30, false)];
        assert_eq!(first, [None, None, None, Some((60, true))]);
        assert_eq!([pass(1, true), pass(1, false), pass(1, false)][2], Some((3, false)));
        assert_eq!([pass(2, false), pass(2, false), pass(2, false)][2], Some((6, true)));
    }
}
