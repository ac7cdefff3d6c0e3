//! Whose turn it is, where several threads make room at once.
//!
//! For: one way round through all partitions that any number of hands go together, so that every key ages alike.
//! Not here: a visit (`hand`), locks, and whether another hand is wanted (`limit::evictor`).
//!
//! A round is cut into *stints* of a few partitions, which are dealt in their order and numbered without end. A hand that
//! comes back in the middle of its stint is lent first: so a single one passes all partitions in their order.

use std::collections::BTreeMap;

use rand::SeedableRng;

use super::hand::{Hand, Stint};
use super::heat::Cooling;
use super::regret::Regrets;
use super::tenure::Tenure;
use super::threshold::Threshold;
use super::trial::Trial;
use crate::env::random::Random;
use crate::store::position::HashPosition;
use crate::store::row::AT_ONCE;

/// Partitions of a stint: those that are brought nearer together.
const STINT_PARTITIONS: usize = AT_ONCE;

/// Where evicting goes on, and the hands that are not lent.
pub struct Dial {
    /// The number of the next stint.
    dealt: usize,
    /// The numbers of those that have not ended, ascending.
    open: Vec<usize>,
    /// Those in the middle of a stint stand last.
    #[expect(clippy::vec_box, reason = "they are handed on")]
    idle: Vec<Box<Hand>>,
    /// Where hands were in partitions that they left before their end, outside of open stints.
    broken_off: BTreeMap<usize, HashPosition>,
    /// Of all stints that have ended.
    threshold: Threshold,
    /// Of those that have in this round.
    regrets: Regrets,
    trial: Trial,
    tenure: Tenure,
    random: Random,
}

impl Dial {
    /// At the first partition.
    #[must_use]
    pub fn new(random: Random) -> Self {
        Self {
            dealt: 0,
            open: Vec::new(),
            idle: Vec::new(),
            broken_off: BTreeMap::new(),
            threshold: Threshold::default(),
            regrets: Regrets::default(),
            trial: Trial::default(),
            tenure: Tenure::default(),
            random,
        }
    }

    /// Stints of a round through so many partitions.
    #[must_use]
    pub fn stints(partitions: usize) -> usize {
        partitions.div_ceil(STINT_PARTITIONS)
    }

    /// The number of the next stint that is dealt.
    #[must_use]
    pub fn dealt(&self) -> usize {
        self.dealt
    }

    /// All stints before the one with this number have ended.
    #[must_use]
    pub fn ended(&self) -> usize {
        self.open.first().copied().unwrap_or(self.dealt)
    }

    /// A hand with a partition to visit, one of so many; no stint from the number `until` on is dealt for that.
    ///
    /// `None` if lent ones have to go on first. Nobody overtakes a stint of the round before: a partition with a large
    /// hash tag takes long, and its keys would age more slowly than the others.
    pub fn lend(&mut self, partitions: usize, until: usize) -> Option<Box<Hand>> {
        if let Some(hand) = self.idle.pop_if(|hand| hand.partition().is_some()) {
            return Some(hand);
        }
        let (number, stints) = (self.dealt, Self::stints(partitions));
        if number >= until.min(self.ended() + stints) {
            return None;
        }
        let first = number % stints * STINT_PARTITIONS;
        let partitions = first..partitions.min(first + STINT_PARTITIONS);
        let broken_off = self.broken_off.extract_if(partitions.clone(), |_, _| true).collect();
        let mut hand =
            self.idle.pop().unwrap_or_else(|| Box::new(Hand::new(Random::from_rng(&mut self.random))));
        if first == 0 {
            self.threshold.fade();
            let regrets = std::mem::take(&mut self.regrets);
            self.trial.weigh(regrets);
            self.tenure.weigh(regrets);
        }
        hand.cooling = Cooling::new(self.trial.pace(), self.tenure.worth());
        hand.threshold.learn(&self.threshold);
        hand.stint = Stint { number, round: number / stints, partitions, broken_off };
        self.open.push(number);
        self.dealt += 1;
        Some(hand)
    }

    /// A hand comes back, at the end of its stint or before.
    pub fn take_back(&mut self, mut hand: Box<Hand>) {
        if hand.partition().is_some() {
            return self.idle.push(hand);
        }
        hand.threshold.tell(&mut self.threshold);
        self.regrets.absorb(&mut hand.regrets);
        self.trial.saved += std::mem::take(&mut hand.saved);
        self.open.retain(|&number| number != hand.stint.number);
        self.broken_off.extend(std::mem::take(&mut hand.stint.broken_off));
        self.idle.insert(self.idle.partition_point(|idle| idle.partition().is_none()), hand);
    }
}

#[cfg(test)]
mod tests {
    use rand::RngExt;

    use super::*;

    fn dial() -> Dial {
        Dial::new(Random::seed_from_u64(1))
    }

    #[test]
    fn a_single_hand_passes_all_partitions_in_their_order() {
        let mut dial = dial();
        for turn in 0..100 {
            let mut hand = dial.lend(40, usize::MAX).expect("no other is lent");
            assert_eq!(hand.partition(), Some(turn % 40));
            hand.leave();
            dial.take_back(hand);
        }
        assert_eq!(dial.idle.len(), 1);
    }

    #[test]
    fn however_threads_take_turns_no_partition_is_visited_by_two_or_falls_behind() {
        for (seed, partitions) in [1, 16, 17, 100].into_iter().enumerate() {
            let (mut dial, mut random) = (dial(), Random::seed_from_u64(seed as u64));
            let (mut threads, mut passes) = ([const { None::<Box<Hand>> }; 5], vec![0; partitions]);
            for _ in 0..20_000 {
                // The first thread is far slower than the others.
                let thread = if random.random_ratio(1, 300) { 0 } else { random.random_range(1..5) };
                match threads[thread].take() {
                    None => threads[thread] = dial.lend(partitions, usize::MAX),
                    Some(mut hand) => {
                        let id = hand.partition().expect("it was lent for one");
                        assert!(threads.iter().flatten().all(|other| other.partition() != Some(id)));
                        passes[id] += 1;
                        hand.leave();
                        dial.take_back(hand);
                    }
                }
                assert!(passes.iter().max().unwrap() - passes.iter().min().unwrap() <= 2, "{passes:?}");
            }
            assert!(passes[0] > 5, "{passes:?}");
            assert!(dial.idle.len() + threads.iter().flatten().count() <= threads.len());
        }
    }

    #[test]
    fn stints_that_were_dealt_go_on_while_further_ones_are_held_back() {
        let mut dial = dial();
        let [first, mut second] = [(); 2].map(|()| dial.lend(100, 2).expect("two may be dealt"));
        assert!(dial.lend(100, 2).is_none());
        dial.take_back(first);
        while second.partition().is_some() {
            second.leave();
        }
        dial.take_back(second);
        assert_eq!((dial.ended(), dial.dealt()), (0, 2));
        assert_eq!(dial.lend(100, 2).and_then(|hand| hand.partition()), Some(0));
    }
}
