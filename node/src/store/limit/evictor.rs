//! Makes room, a segment at a time, wherever this node is primary.
//!
//! For: going on through the partitions, for a bounded time at once, on any number of threads.
//! Not here: how much has to go (`limit`, `peers`), which keys do (`evict`), what a whole round has seen (`rounds`).
//!
//! Its lock is held to borrow a hand and to bring it back, never during a visit.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use korum_protocol::id::NodeId;
use korum_protocol::map::PartitionId;

use super::rounds::{Outlook, Rounds, Tally};
use crate::admin::stats::Counter;
use crate::dispatch::{events, track};
use crate::env::random::random;
use crate::executor::{lock, worker_number};
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::store::evict::{Dial, Hand, Policy, Visit, Wish};
use crate::store::partition::{Partition, Role};
use crate::store::row::AT_ONCE;

/// Looks at a key or a partition in one step, some hundred microseconds.
const LOOKS: usize = 8192;
/// A key that goes takes as long as so many looks.
const LOOKS_PER_EVICTION: usize = 16;
/// So often a lock is tried. Whoever has it for longer than that runs a slow command.
const TRIES: usize = 100;
/// So much of what has gone beyond need counts for later, bytes: by then the room of a larger value is taken again.
const CREDIT_MAX: u64 = 2 << 20;
/// While keys that go have more bytes on average, one thread evicts at a time: else each would take one, where one is
/// enough for all.
const SMALL_BYTES_MAX: u64 = 64 << 10;

/// Where evicting goes on.
pub(super) struct Evictor {
    /// Only what this other node has a copy of goes.
    copied_by: Option<NodeId>,
    desk: Mutex<Desk>,
    /// A hand has come back.
    returned: Condvar,
}

/// What a thread does that gets no hand, since others make room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IfBusy {
    /// It waits for the steps of others, as for a lock.
    Wait,
    /// It makes none.
    Leave,
}

/// What the threads share.
struct Desk {
    dial: Dial,
    #[expect(clippy::vec_box, reason = "they are handed on")]
    effects: Vec<Box<Effects>>,
    /// Hands that are lent.
    lent: usize,
    /// Threads that wait for one.
    waiting: usize,
    /// The last step has found keys, and small ones.
    is_plenty: bool,
    rounds: Option<Rounds>,
    /// What has gone beyond what was due, bytes: keys go as a whole.
    credit: u64,
}

/// What a thread has borrowed.
struct Loan {
    hand: Box<Hand>,
    effects: Box<Effects>,
    /// What it has found with that hand.
    tally: Tally,
}

/// How far a step has come.
#[derive(Default)]
struct Step {
    /// Bytes that are to be free, and those that are.
    wanted: u64,
    freed: u64,
    evicted: u64,
    looks: usize,
}

/// Why a partition is left out.
enum Skip {
    /// None of its keys is for this evictor.
    Nothing,
    /// A slow command holds it, it takes no writes at the moment, or their effects would not get to the copy.
    NotNow,
}

impl Step {
    fn is_over(&self) -> bool {
        self.freed >= self.wanted || self.looks >= LOOKS
    }

    fn has_found_plenty(&self) -> bool {
        self.freed < self.evicted * SMALL_BYTES_MAX
    }
}

impl Desk {
    fn new() -> Self {
        let dial = Dial::new(random());
        Self { dial, effects: Vec::new(), lent: 0, waiting: 0, is_plenty: false, rounds: None, credit: 0 }
    }

    /// Takes credit for so many bytes at most; how many.
    fn draw(&mut self, bytes: u64) -> u64 {
        let drawn = self.credit.min(bytes);
        self.credit -= drawn;
        drawn
    }

    /// A hand for one of so many partitions; there always is one while no other is lent.
    fn lend(&mut self, partitions: usize) -> Option<Loan> {
        if self.lent > 0 && !self.is_plenty {
            return None;
        }
        let until = self.rounds.as_ref().map_or(usize::MAX, |rounds| rounds.until(partitions));
        let hand = self.dial.lend(partitions, until)?;
        self.lent += 1;
        let effects = self.effects.pop().unwrap_or_else(|| Box::new(Effects::new(true)));
        Some(Loan { hand, effects, tally: Tally::default() })
    }

    /// It comes back while so many bytes are wanted.
    fn take_back(&mut self, Loan { hand, effects, tally }: Loan, partitions: usize, wanted: u64) {
        let stint = hand.stint_number();
        self.dial.take_back(hand);
        self.effects.push(effects);
        self.lent -= 1;
        if let Some(rounds) = &mut self.rounds {
            rounds.note(stint, tally);
            rounds.pass(self.dial.ended(), partitions, wanted);
        }
    }
}

impl Evictor {
    /// Of what this node is primary of; of that only what `copied_by` has a copy of, if it is given.
    pub(super) fn new(copied_by: Option<NodeId>) -> Self {
        Self { copied_by, desk: Mutex::new(Desk::new()), returned: Condvar::new() }
    }

    /// Room is wanted from now on, more than a step or two will make: what a whole round finds is noted.
    pub(super) fn begin(&self) {
        let mut desk = lock(&self.desk);
        desk.rounds = Some(Rounds::from_stint(desk.dial.dealt()));
    }

    /// There is room again, or none to be made.
    pub(super) fn end(&self) {
        lock(&self.desk).rounds = None;
    }

    /// What the last whole round since the beginning has seen.
    pub(super) fn outlook(&self) -> Option<Outlook> {
        lock(&self.desk).rounds.as_ref()?.outlook()
    }

    /// Frees so many bytes, as far as one step does; how many of them it has.
    pub(super) fn pay(&self, node: &Node, policy: Policy, due: u64, if_busy: IfBusy) -> u64 {
        let (mut desk, mut step) = (lock(&self.desk), Step::default());
        let mut owed = due - desk.draw(due);
        while owed > 0 {
            let before = step.freed;
            step.wanted = before + owed;
            desk = self.go_on(desk, node, policy, &mut step);
            let paid = owed.min(step.freed - before);
            (owed, desk.credit) = (owed - paid, CREDIT_MAX.min(desk.credit + step.freed - before - paid));
            if step.is_over() || if_busy == IfBusy::Leave {
                break;
            }
            desk = self.wait(desk);
            // What the other one took may be enough for both.
            owed -= desk.draw(owed);
        }
        due - owed
    }

    /// Evicts until `excess` bytes are free, for a bounded time; bytes that are. If it has to wait for others it returns
    /// then, since they may have made the room.
    pub(super) fn evict(&self, node: &Node, policy: Policy, excess: u64) -> u64 {
        let mut step = Step { wanted: excess, ..Step::default() };
        let desk = self.go_on(lock(&self.desk), node, policy, &mut step);
        if !step.is_over() {
            drop(self.wait(desk));
        }
        step.freed
    }

    /// Until the step is over, or there is no hand for it.
    fn go_on<'a>(
        &'a self,
        mut desk: MutexGuard<'a, Desk>,
        node: &Node,
        policy: Policy,
        step: &mut Step,
    ) -> MutexGuard<'a, Desk> {
        let (wanted, partitions) = (step.wanted, node.store().len());
        let share = Rounds::share(desk.rounds.as_ref(), wanted, node.store().counted_bytes());
        while !step.is_over()
            && let Some(mut loan) = desk.lend(partitions)
        {
            drop(desk);
            let (bytes_max, now_ms) = (wanted.max(CREDIT_MAX) as usize, node.clock().wall_ms());
            self.work(node, &Wish { policy, share, bytes_max, now_ms }, &mut loan, step);
            desk = lock(&self.desk);
            desk.take_back(loan, partitions, wanted);
            if step.is_over() {
                desk.is_plenty = step.has_found_plenty();
            }
            if desk.waiting > 0 && (desk.is_plenty || step.is_over()) {
                self.returned.notify_all();
            }
        }
        desk
    }

    /// Until a hand that is lent has come back.
    fn wait<'a>(&self, mut desk: MutexGuard<'a, Desk>) -> MutexGuard<'a, Desk> {
        desk.waiting += 1;
        desk = self.returned.wait(desk).unwrap_or_else(PoisonError::into_inner);
        desk.waiting -= 1;
        desk
    }

    /// Visits segments until the step is over, or the hand's stint.
    fn work(&self, node: &Node, wish: &Wish, loan: &mut Loan, step: &mut Step) {
        let is_leased = node.is_leased();
        while let Some(id) = loan.hand.partition().filter(|_| !step.is_over()) {
            let (visit, bytes) = self.visit(node, wish, loan, id, is_leased).unwrap_or_else(|skip| {
                match skip {
                    Skip::Nothing => loan.hand.leave(),
                    Skip::NotNow => {
                        loan.hand.break_off();
                        loan.tally.is_blind = true;
                    }
                }
                (Visit::default(), 0)
            });
            step.freed += bytes;
            step.evicted += visit.evicted as u64;
            step.looks += 1 + visit.keys + visit.evicted * LOOKS_PER_EVICTION;
            let left = (visit.bytes as u64).saturating_sub(bytes);
            if left > 0 {
                loan.tally.may_go += node.limit.overhead.freed_by(left, node.store().counted_bytes());
            }
            loan.tally.freed += bytes;
        }
    }

    /// Makes room in the segment whose turn it is; also the bytes that are free now.
    fn visit(
        &self,
        node: &Node,
        wish: &Wish,
        Loan { hand, effects, tally }: &mut Loan,
        id: usize,
        is_leased: bool,
    ) -> Result<(Visit, u64), Skip> {
        if id.is_multiple_of(AT_ONCE) && hand.is_at_start() {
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
        tally.is_blind |= hand.resume();
        hand.spared = node.limit.pins.of(id);
        effects.begin(primary.is_followed(), node.clients.tracker.is_wanted());
        effects.notices.want(node.live.notify_classes());
        let before = keyspace.memory_bytes();
        let visit = hand.visit(keyspace, wish, effects);
        let freed = before.saturating_sub(keyspace.memory_bytes());
        primary.report_uses(id, &hand.report);
        if visit.evicted == 0 {
            return Ok((visit, freed as u64));
        }
        if effects.count() > 0 {
            primary.replicate(id, history, keyspace, effects);
        }
        events::announce(node, effects, &keyspace.databases);
        track::announce(node, effects, None);
        drop(guard);
        node.limit.ration.note_evicted(freed as u64);
        node.discard(effects.take_garbage());
        node.stats.of(worker_number()).add(Counter::Evicted, visit.evicted as u64);
        Ok((visit, freed as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITIONS: usize = 48;

    fn finish(desk: &mut Desk, mut loan: Loan, may_go: u64) {
        while loan.hand.partition().is_some() {
            loan.hand.leave();
        }
        loan.tally.may_go = may_go;
        desk.take_back(loan, PARTITIONS, 0);
    }

    #[test]
    fn several_threads_evict_at_once_only_while_small_keys_are_found() {
        let found = |evicted, freed| Step { evicted, freed, ..Step::default() }.has_found_plenty();
        assert_eq!(
            [found(7, 700), found(1, 1 << 20), found(0, 0), found(0, 500)],
            [true, false, false, false]
        );
        let mut desk = Desk::new();
        let _first = desk.lend(PARTITIONS).expect("no other is lent");
        assert!(desk.lend(PARTITIONS).is_none());
        desk.is_plenty = true;
        assert_eq!(desk.lend(PARTITIONS).and_then(|loan| loan.hand.partition()), Some(16));
    }

    #[test]
    fn nothing_is_concluded_before_the_slowest_hand_has_ended_its_part_of_the_round() {
        let mut desk = Desk { is_plenty: true, rounds: Some(Rounds::from_stint(0)), ..Desk::new() };
        let outlook = |desk: &Desk| desk.rounds.as_ref().and_then(Rounds::outlook).map(|it| it.may_go);
        let [first, slow, last] = [(); 3].map(|()| desk.lend(PARTITIONS).expect("there are three stints"));
        finish(&mut desk, first, 1);
        finish(&mut desk, last, 2);
        assert!(desk.lend(PARTITIONS).is_none(), "the first would count twice");
        assert_eq!(outlook(&desk), None);
        finish(&mut desk, slow, 1000);
        assert_eq!(outlook(&desk), Some(1003));
        assert!(desk.lend(PARTITIONS).is_some());
    }
}
