//! How many of the keys that went were asked for afterwards.
//!
//! For: counting them by how much they had been used, and comparing two kinds.
//! Not here: knowing that a key is missed (`ghost`), what follows from it (`trial`, `tenure`).

use std::ops::{Add, AddAssign};

use super::Heat;

/// Regrets are counted of one key among so many: a miss of any other touches no memory for that.
pub(super) const SAMPLE_PART: u64 = 8;
/// Fewer keys that went tell nothing.
const GONE_MIN: u32 = 32;
/// Keys have to be missed so many times as often as others to be preferred, and by this share of them more. A key that comes
/// back counts as used, so a first miss also buys hits.
const MISSED_TIMES: f64 = 2.0;
const MISSED_MORE: f64 = 0.05;
/// With so many uses a key was used often: more than its return alone gives it.
const OFTEN_USES: u8 = 4;

/// Keys that were evicted, and how many were asked for afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Regret {
    pub gone: u32,
    pub missed: u32,
}

impl Add for Regret {
    type Output = Self;

    fn add(self, more: Self) -> Self {
        Self { gone: self.gone.saturating_add(more.gone), missed: self.missed.saturating_add(more.missed) }
    }
}

impl AddAssign for Regret {
    fn add_assign(&mut self, more: Self) {
        *self = *self + more;
    }
}

impl Regret {
    /// Have enough gone to judge by?
    pub fn is_telling(self) -> bool {
        self.gone >= GONE_MIN
    }

    /// The same share, of so many keys at most.
    pub fn within(mut self, gone_max: u32) -> Self {
        while self.gone > gone_max {
            self = Self { gone: self.gone / 2, missed: self.missed / 2 };
        }
        self
    }

    /// Are these keys missed far more often than the `others`?
    pub fn outweighs(self, others: Self) -> bool {
        self.share() > MISSED_TIMES * others.share() + MISSED_MORE
    }

    fn share(self) -> f64 {
        f64::from(self.missed) / (f64::from(self.gone) + 1.0)
    }
}

/// Those of keys that were never used, seldom, and often.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Regrets {
    pub unused: Regret,
    pub seldom: Regret,
    pub often: Regret,
}

impl Regrets {
    /// A key with this heat was evicted.
    pub fn note_gone(&mut self, heat: Heat) {
        *self.of(heat) += Regret { gone: 1, missed: 0 };
    }

    /// One that went with this heat was asked for.
    pub fn note_missed(&mut self, heat: Heat) {
        *self.of(heat) += Regret { gone: 0, missed: 1 };
    }

    /// Takes over all that `other` has counted.
    pub fn absorb(&mut self, other: &mut Self) {
        let other = std::mem::take(other);
        self.unused += other.unused;
        self.seldom += other.seldom;
        self.often += other.often;
    }

    fn of(&mut self, heat: Heat) -> &mut Regret {
        match heat.uses() {
            0 => &mut self.unused,
            1..OFTEN_USES => &mut self.seldom,
            OFTEN_USES.. => &mut self.often,
        }
    }
}
