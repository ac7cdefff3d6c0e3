//! How often and how long ago a key was used, in one byte.
//!
//! For: what the hand keeps in each entry. Time is counted in its rounds, so it means the same at any pace and size.
//! Not here: what is cold enough to go (`threshold`).
//!
//! ```text
//! uses 3 | step of its age 5
//! ```

/// Bits of the number of uses.
pub(super) const USES_BITS: u32 = 3;
const USES_MAX: u8 = (1 << USES_BITS) - 1;
const STEP_BITS: u32 = u8::BITS - USES_BITS;
/// How often the hand has come by since the last use, for each step. Distances are powers of two.
const AGES: [u16; 1 << STEP_BITS] = [
    0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 18, 20, 24, 28, 32, 40, 48, 64, 80, 96, 128,
    192, 256, 512, 1024,
];
/// For so many uses it counts that a key was missed. With fewer, a hot set that has moved is followed more slowly.
const RETURN_USES: u8 = 3;
/// Each use lets a key stay for so many more lifetimes of one that was never used.
const LIVES_PER_USE: f32 = 4.5;
/// From this age on a key that was never used cools ever faster, so a scan pushes out itself: in the shortest `trial`.
const TRIAL_ROUNDS: f32 = 1.25;

/// How fast keys cool, by their uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cooling([f32; 1 << USES_BITS]);

impl Cooling {
    /// Unused keys age at the `pace` of their `trial`; each use behind the first has this `worth` (`tenure`). Both are up to 1.
    pub fn new(pace: f32, worth: f32) -> Self {
        Self(std::array::from_fn(|uses| match uses {
            0 => pace,
            _ => (1.0 + LIVES_PER_USE * (1.0 + worth * (uses - 1) as f32)).recip(),
        }))
    }
}

/// What is known of the uses of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::store) struct Heat(pub u8);

impl Heat {
    fn new(uses: u8, step: usize) -> Self {
        Self(uses.min(USES_MAX) << STEP_BITS | step as u8)
    }

    /// Of a key that is wanted again after it was evicted with so many uses: that counts as some more.
    ///
    /// One with the uses of an earlier return, or one more, begins anew: staying longer has not helped it. Else all keys of
    /// a loop that is larger than the cache would end up alike, and each would go just before it is wanted. That they may
    /// have been real uses cannot be told, and costs less.
    pub(super) fn returned(uses: u8) -> Self {
        let came_too_late_again = (RETURN_USES..=RETURN_USES + 1).contains(&uses);
        Self::new(if came_too_late_again { 0 } else { uses + RETURN_USES }, 0)
    }

    /// For a copy: its age will be told by its access mark, when a hand first comes by there.
    pub(super) fn unseen(uses: u8) -> Self {
        Self::new(uses, 0)
    }

    /// Are copies to hear of it, if it was this `before` the hand came by? Of the first, third and seventh use they are.
    #[inline]
    pub(super) fn is_news(self, before: Self) -> bool {
        let told = if before.is_unseen() { 0 } else { before.uses() };
        self.uses() > told && (told == 0 || (self.uses() + 1).is_power_of_two())
    }

    /// Rounds in which it was used, up to seven: a burst counts once.
    pub const fn uses(self) -> u8 {
        self.0 >> STEP_BITS
    }

    const fn step(self) -> usize {
        self.0 as usize % AGES.len()
    }

    /// Has the hand never come by?
    pub(super) fn is_unseen(self) -> bool {
        self.step() == 0
    }

    /// So many rounds older, as far as steps tell.
    pub(super) fn older(self, rounds: usize) -> Self {
        let age = usize::from(AGES[self.step()]) + rounds;
        Self::new(self.uses(), AGES.partition_point(|&step| usize::from(step) <= age) - 1)
    }

    /// Was it written or used in the round that has just ended?
    pub(super) fn is_fresh(self) -> bool {
        self.step() <= 1
    }

    /// Would a use now be the first, and come when the shortest trial is about over?
    #[inline]
    pub(super) fn is_saved_by_use(self) -> bool {
        self.uses() == 0 && self.step() > 1
    }

    /// When the hand has come by once more. `turn` rises by one each time, from any number.
    #[inline]
    pub(super) fn passed(self, was_used: bool, turn: usize) -> Self {
        let step = self.step();
        if was_used {
            // Who returns has had its use of this round.
            return Self::new(if self.is_unseen() { self.uses().max(1) } else { self.uses() + 1 }, 1);
        }
        let is_due = AGES.get(step + 1).is_some_and(|next| turn & usize::from(next - AGES[step] - 1) == 0);
        Self(self.0 + u8::from(is_due))
    }

    /// The higher, the sooner it goes: its age over what its uses have earned. Of a key that the hand has passed.
    #[inline]
    pub(super) fn coldness(self, cooling: &Cooling) -> f32 {
        // The last use was somewhere in its round.
        let age = (f32::from(AGES[self.step()]) - 0.5) * cooling.0[usize::from(self.uses())];
        if self.uses() == 0 { age * (age * TRIAL_ROUNDS.recip()).max(1.0) } else { age }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_about_the_rounds_that_have_passed_and_uses_stay() {
        for first in 0..300 {
            let mut heat = Heat::unseen(4);
            for rounds in 1..=1000 {
                heat = heat.passed(false, first + rounds);
                let age = usize::from(AGES[heat.step()]);
                assert!(rounds / 2 <= age && age <= 8 * rounds, "{age} after {rounds}");
                assert!(rounds > 16 || age == rounds);
                assert_eq!(heat.uses(), 4);
            }
        }
    }

    #[test]
    fn a_use_warms_and_a_round_without_one_does_not() {
        for heat in (0..=u8::MAX).map(Heat).filter(|heat| heat.step() > 0) {
            let [used, unused] = [true, false].map(|was_used| heat.passed(was_used, 0));
            let [usual, flat, slow] =
                [(1.0, 1.0), (1.0, 0.0), (1.0 / 32.0, 1.0)].map(|it| Cooling::new(it.0, it.1));
            assert!([usual, flat].iter().all(|it| used.coldness(it) <= heat.coldness(it)));
            assert!([usual, flat, slow].iter().all(|it| heat.coldness(it) <= unused.coldness(it)));
            assert_eq!(used.uses(), USES_MAX.min(heat.uses() + 1));
        }
    }
}
