//! How long a key stays that was never used.
//!
//! For: keys that are written long before they are first read, such as results of jobs and one-time passwords. A short trial
//! keeps scans out, and would lose these. So it grows while keys that went unused are missed far more often than others, and
//! shrinks again when they are not; ARC weighs its ghosts in a like way (Megiddo and Modha, FAST 2003).
//! Not here: knowing that a key is missed (`ghost`), what a trial does to coldness (`heat`).

use super::Heat;

/// The trial doubles with so many steps.
const STEPS_PER_DOUBLING: u8 = 4;
/// Up to eight times the shortest: an unused key then stays longer than one that was used once, and not as long as the others.
const STEPS_MAX: u8 = 3 * STEPS_PER_DOUBLING;
/// It grows by so many steps in a round, and shrinks by one.
const STEPS_UP: u8 = 2;
/// Unused keys have to be missed so many times as often as others, and by this share of them more. A key that comes back
/// counts as used, so a first miss also buys hits.
const MISSED_TIMES: f64 = 2.0;
const MISSED_MORE: f64 = 0.05;
/// Fewer unused keys that went tell nothing.
const GONE_MIN: u32 = 32;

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
}

impl Trial {
    /// How fast unused keys age: 1 with the shortest trial, down to an eighth.
    pub fn pace(&self) -> f32 {
        (-f32::from(self.steps) / f32::from(STEPS_PER_DOUBLING)).exp2()
    }

    /// A round has ended.
    pub fn weigh(&mut self) {
        let Regrets { unused, used } = &mut self.regrets;
        if unused.gone < GONE_MIN {
            return;
        }
        self.steps = if unused.share() > MISSED_TIMES * used.share() + MISSED_MORE {
            STEPS_MAX.min(self.steps + STEPS_UP)
        } else {
            self.steps.saturating_sub(1)
        };
        while used.gone > unused.gone {
            *used = Regret { gone: used.gone / 2, missed: used.missed / 2 };
        }
        *unused = Regret::default();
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
        assert_eq!(pace_after(trial, 20, (1000, 500), (1000, 100)), 0.125);
        assert_eq!(pace_after(trial, 4, (1000, 0), (0, 0)), 0.25);
        assert_eq!(pace_after(trial, 20, (1000, 0), (0, 0)), 1.0);
    }

    #[test]
    fn it_stays_short_where_all_are_missed_alike_also_when_used_ones_cease_to_go() {
        let trial = &mut Trial::default();
        assert_eq!(pace_after(trial, 10, (1000, 700), (500, 300)), 1.0);
        assert_eq!(pace_after(trial, 100, (1000, 700), (0, 0)), 1.0);
    }

    #[test]
    fn few_keys_count_only_when_they_have_added_up() {
        let trial = &mut Trial::default();
        assert_eq!(pace_after(trial, 3, (10, 10), (0, 0)), 1.0);
        assert!(pace_after(trial, 1, (10, 10), (0, 0)) < 1.0);
    }
}
