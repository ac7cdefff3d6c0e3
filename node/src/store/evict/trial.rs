//! How long a key stays that was never used.
//!
//! For: keys that are written long before they are first read, such as results of jobs and one-time passwords. A short trial
//! keeps scans out, and would lose these. So it grows while keys that went unused are missed far more often than others, and
//! shrinks again when they are not; ARC weighs its ghosts in a like way (Megiddo and Modha, FAST 2003).
//! Reads that come too late for any trial would keep it long, and cost the used keys: then it is given up for a while.
//! Not here: counting that (`regret`), keys that were used (`tenure`), what a trial does to coldness (`heat`).

use super::regret::{Regret, Regrets, SAMPLE_PART};

/// The trial doubles with so many steps.
const STEPS_PER_DOUBLING: u8 = 4;
/// Up to 32 times the shortest: an unused key then stays as long as the most used ones. With less, a late read that the cache
/// could wait for is not reached, and used keys have gone for nothing.
const STEPS_MAX: u8 = 5 * STEPS_PER_DOUBLING;
/// It grows by so many steps in a round, and shrinks by one.
const STEPS_UP: u8 = 2;
/// A round with a trial in its upper half is futile if so many unused keys are missed for each that was saved.
const MISSED_PER_SAVED: u64 = 4;
/// It is given up behind so many: more than it takes to grow, and then to fill the cache with unused keys.
const FUTILE_ROUNDS_MAX: u8 = 32;
/// For so many rounds, or until unused keys are hardly missed any more: used ones that were lost may take a hundred to settle again.
const REST_ROUNDS: u16 = 1024;

/// How long it is now; the shortest at first.
#[derive(Debug, Default)]
pub(super) struct Trial {
    steps: u8,
    /// Of unused keys, since it was last weighed.
    unused: Regret,
    /// Of the others; also earlier, where few of them go.
    used: Regret,
    /// Keys that were [saved](super::Heat::is_saved_by_use) since then.
    pub saved: u64,
    futile_rounds: u8,
    /// Rounds for which it is still given up.
    rest: u16,
}

impl Trial {
    /// How fast unused keys age: 1 with the shortest trial, down to a 32nd.
    pub fn pace(&self) -> f32 {
        (-f32::from(self.steps) / f32::from(STEPS_PER_DOUBLING)).exp2()
    }

    /// A round has ended with these regrets.
    pub fn weigh(&mut self, round: Regrets) {
        self.unused += round.unused;
        self.used += round.seldom + round.often;
        let Self { unused, used, .. } = *self;
        if !unused.is_telling() {
            return;
        }
        let is_futile = u64::from(unused.missed) * SAMPLE_PART > self.saved * MISSED_PER_SAVED;
        (self.unused, self.used, self.saved) = (Regret::default(), used.within(unused.gone), 0);
        if self.rest > 0 {
            self.rest = if unused.outweighs(Regret::default()) { self.rest - 1 } else { self.rest / 2 };
            return;
        }
        let is_wanted = unused.outweighs(used);
        self.steps =
            if is_wanted { STEPS_MAX.min(self.steps + STEPS_UP) } else { self.steps.saturating_sub(1) };
        let is_futile = is_futile && self.steps > STEPS_MAX / 2;
        self.futile_rounds =
            if is_futile { self.futile_rounds + 1 } else { self.futile_rounds.saturating_sub(1) };
        if self.futile_rounds == FUTILE_ROUNDS_MAX {
            (self.steps, self.futile_rounds, self.rest) = (0, 0, REST_ROUNDS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pace behind so many rounds, in each of which so many keys went and were missed: unused ones, and others.
    fn pace_after(trial: &mut Trial, rounds: usize, unused: (u32, u32), used: (u32, u32)) -> f32 {
        let [unused, seldom] = [unused, used].map(|(gone, missed)| Regret { gone, missed });
        (0..rounds).for_each(|_| trial.weigh(Regrets { unused, seldom, ..Regrets::default() }));
        trial.pace()
    }

    #[test]
    fn it_grows_while_unused_keys_are_missed_far_more_than_others_and_shrinks_more_slowly() {
        let trial = &mut Trial::default();
        assert_eq!(pace_after(trial, 2, (1000, 500), (1000, 100)), 0.5);
        assert_eq!(pace_after(trial, 20, (1000, 500), (1000, 100)), 1.0 / 32.0);
        assert_eq!(pace_after(trial, 4, (1000, 0), (0, 0)), 1.0 / 16.0);
        assert_eq!(pace_after(trial, 20, (1000, 0), (0, 0)), 1.0);
    }

    #[test]
    fn it_stays_short_where_all_are_missed_alike_also_when_used_ones_cease_to_go() {
        let trial = &mut Trial::default();
        assert_eq!(pace_after(trial, 10, (1000, 700), (500, 300)), 1.0);
        assert_eq!(pace_after(trial, 100, (1000, 700), (0, 0)), 1.0);
    }

    #[test]
    fn a_long_one_that_saves_hardly_any_is_given_up_until_such_keys_have_ceased_to_be_missed() {
        let (futile, useful) = (&mut Trial::default(), &mut Trial::default());
        for _ in 0..100 {
            (futile.saved, useful.saved) = (100, 2000);
            pace_after(futile, 1, (1000, 500), (0, 0));
            pace_after(useful, 1, (1000, 500), (0, 0));
        }
        assert_eq!([futile.pace(), useful.pace()], [1.0, 1.0 / 32.0]);
        pace_after(futile, 10, (1000, 0), (0, 0));
        assert_eq!(pace_after(futile, 2, (1000, 500), (0, 0)), 0.5);
    }

    #[test]
    fn few_keys_count_only_when_they_have_added_up() {
        let trial = &mut Trial::default();
        assert_eq!(pace_after(trial, 3, (10, 10), (0, 0)), 1.0);
        assert!(pace_after(trial, 1, (10, 10), (0, 0)) < 1.0);
    }
}
