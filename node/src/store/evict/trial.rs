//! How long a key stays that was never used.
//!
//! For: keys that are written long before they are first read, such as results of jobs and one-time passwords. A short trial
//! keeps scans out, and would lose these. So it grows while keys that went unused are missed far more often than others, and
//! shrinks again when they are not; ARC weighs its ghosts in a like way (Megiddo and Modha, FAST 2003).
//! Reads that come too late for any trial would keep it long, and cost the used keys: then it is given up for a while.
//! Not here: knowing that a key is missed (`ghost`), what a trial does to coldness (`heat`).

use super::Heat;

/// Regrets are counted of one key among so many: a miss of any other touches no memory for that.
pub(super) const SAMPLE_PART: u64 = 8;
/// The trial doubles with so many steps.
const STEPS_PER_DOUBLING: u8 = 4;
/// Up to 32 times the shortest: an unused key then stays as long as the most used ones. With less, a late read that the cache
/// could wait for is not reached, and used keys have gone for nothing.
const STEPS_MAX: u8 = 5 * STEPS_PER_DOUBLING;
/// It grows by so many steps in a round, and shrinks by one.
const STEPS_UP: u8 = 2;
/// Unused keys have to be missed so many times as often as others, and by this share of them more. A key that comes back
/// counts as used, so a first miss also buys hits.
const MISSED_TIMES: f64 = 2.0;
const MISSED_MORE: f64 = 0.05;
/// Fewer unused keys that went tell nothing.
const GONE_MIN: u32 = 32;
/// A round with a trial in its upper half is futile if so many unused keys are missed for each that was saved.
const MISSED_PER_SAVED: u64 = 4;
/// It is given up behind so many: more than it takes to grow, and then to fill the cache with unused keys.
const FUTILE_ROUNDS_MAX: u8 = 32;
/// For so many rounds, or until unused keys are hardly missed any more: used ones that were lost may take a hundred to settle again.
const REST_ROUNDS: u16 = 1024;

/// Keys that were evicted, and how many were asked for afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Regret {
    gone: u32,
    missed: u32,
}

impl Regret {
    fn add(&mut self, more: Self) {
        self.gone = self.gone.saturating_add(more.gone);
        self.missed = self.missed.saturating_add(more.missed);
    }

    /// The same share, of so many keys at most.
    fn within(mut self, gone_max: u32) -> Self {
        while self.gone > gone_max {
            self = Self { gone: self.gone / 2, missed: self.missed / 2 };
        }
        self
    }

    fn share(self) -> f64 {
        f64::from(self.missed) / (f64::from(self.gone) + 1.0)
    }
}

/// That of keys that went unused, and that of the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Regrets {
    unused: Regret,
    used: Regret,
}

impl Regrets {
    /// A key with this heat was evicted.
    pub fn note_gone(&mut self, heat: Heat) {
        self.of(heat).add(Regret { gone: 1, missed: 0 });
    }

    /// One that went with this heat was asked for.
    pub fn note_missed(&mut self, heat: Heat) {
        self.of(heat).add(Regret { gone: 0, missed: 1 });
    }

    /// Takes over all that `other` has counted.
    pub fn absorb(&mut self, other: &mut Self) {
        let other = std::mem::take(other);
        self.unused.add(other.unused);
        self.used.add(other.used);
    }

    fn of(&mut self, heat: Heat) -> &mut Regret {
        if heat.uses() == 0 { &mut self.unused } else { &mut self.used }
    }
}

/// How long it is now; the shortest at first.
#[derive(Debug, Default)]
pub(super) struct Trial {
    steps: u8,
    /// What has become of keys since it was last weighed; of used ones also earlier, where few of them go.
    pub regrets: Regrets,
    /// Keys that were [saved](Heat::is_saved_by_use) since then.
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

    /// A round has ended.
    pub fn weigh(&mut self) {
        let Regrets { unused, used } = self.regrets;
        if unused.gone < GONE_MIN {
            return;
        }
        let is_futile = u64::from(unused.missed) * SAMPLE_PART > self.saved * MISSED_PER_SAVED;
        (self.regrets, self.saved) =
            (Regrets { unused: Regret::default(), used: used.within(unused.gone) }, 0);
        if self.rest > 0 {
            self.rest = if unused.share() > MISSED_MORE { self.rest - 1 } else { self.rest / 2 };
            return;
        }
        let is_wanted = unused.share() > MISSED_TIMES * used.share() + MISSED_MORE;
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
        let [unused, used] = [unused, used].map(|(gone, missed)| Regret { gone, missed });
        for _ in 0..rounds {
            trial.regrets.absorb(&mut Regrets { unused, used });
            trial.weigh();
        }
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
