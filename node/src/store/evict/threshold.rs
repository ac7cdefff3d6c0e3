//! How cold a key has to be to go.
//!
//! For: one order over all segments without a list of all keys: a histogram of what the hand has seen lately tells
//! whether a key is among the coldest of the node.
//! Not here: what makes a key cold (`evict`, `heat`).
//!
//! Each hand has one, and tells the common one of its `dial` what it has seen: by its own stint alone, the keys of a large
//! hash tag would be compared only with each other.

use super::Policy;

/// A grade is the exponent of a coldness and three more bits: eight grades from one power of two to the next.
const GRADE_SHIFT: u32 = f32::MANTISSA_DIGITS - 4;
const GRADES: usize = 1 << (u32::BITS - 1 - GRADE_SHIFT);
/// Most keys that are remembered. What was seen may be out of date, and the hand passes about so many in vain then.
const SEEN_MAX: u32 = 1 << 20;

/// A coldness, to within an eighth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Grade(usize);

impl Grade {
    fn of(coldness: f32) -> Self {
        Self((coldness.abs().to_bits() >> GRADE_SHIFT) as usize)
    }
}

/// A quantile of the keys that were seen lately.
#[derive(Debug)]
pub(super) struct Threshold {
    /// By which they were judged.
    policy: Option<Policy>,
    /// Keys, by grade.
    counts: Box<[u32; GRADES]>,
    /// Those that it has noted and not told, if it `has_news`.
    news: Box<[u32; GRADES]>,
    has_news: bool,
    seen: u32,
    /// The grade of which some keys go, and which part of them.
    border: Grade,
    part: f64,
    /// Keys of the grades above it.
    colder: u32,
}

impl Default for Threshold {
    fn default() -> Self {
        let (counts, news) = (Box::new([0; GRADES]), Box::new([0; GRADES]));
        Self { policy: None, counts, news, has_news: false, seen: 0, border: Grade(0), part: 0.0, colder: 0 }
    }
}

impl Threshold {
    /// Forgets all if it was found by another policy.
    #[inline]
    pub fn follow(&mut self, policy: Option<Policy>) {
        if self.policy != policy {
            *self = Self { policy, ..Self::default() };
        }
    }

    /// Keys were seen that are so cold.
    #[inline]
    pub fn note(&mut self, keys: impl ExactSizeIterator<Item = f32>) {
        self.seen += keys.len() as u32;
        self.has_news = true;
        for grade in keys.map(Grade::of) {
            self.counts[grade.0] += 1;
            self.news[grade.0] += 1;
            self.colder += u32::from(grade > self.border);
        }
    }

    /// Sets it so that this share of the keys is beyond it, from 0 to 1.
    pub fn aim(&mut self, share: f64) {
        if self.seen > SEEN_MAX {
            self.fade();
        }
        let wanted = f64::from(self.seen) * share;
        while f64::from(self.colder) > wanted {
            self.border.0 += 1;
            self.colder -= self.counts[self.border.0];
        }
        while f64::from(self.colder + self.counts[self.border.0]) < wanted {
            self.colder += self.counts[self.border.0];
            self.border.0 -= 1;
        }
        self.part = (wanted - f64::from(self.colder)) / f64::from(self.counts[self.border.0].max(1));
    }

    /// Are any keys beyond it that are so cold?
    #[inline]
    pub fn is_reached_by(&self, coldness: f32) -> bool {
        Grade::of(coldness).0 >= self.border.0 + usize::from(self.part == 0.0)
    }

    /// Which part of the keys that are so cold is beyond it, from 0 to 1.
    #[inline]
    pub fn part_beyond(&self, coldness: f32) -> f64 {
        let grade = Grade::of(coldness);
        if grade == self.border { self.part } else { f64::from(grade > self.border) }
    }

    /// Adds what it has noted since the last time to the `common` one.
    pub fn tell(&mut self, common: &mut Self) {
        if !std::mem::take(&mut self.has_news) {
            return;
        }
        common.follow(self.policy);
        common.counts.iter_mut().zip(&*self.news).for_each(|(count, new)| *count += new);
        self.news.fill(0);
        common.border = self.border;
        common.sum();
        while common.seen > SEEN_MAX {
            common.fade();
        }
    }

    /// Knows what the `common` one does, in place of what it has told.
    pub fn learn(&mut self, common: &Self) {
        self.counts.copy_from_slice(&*common.counts);
        (self.policy, self.seen, self.border, self.colder) =
            (common.policy, common.seen, common.border, common.colder);
    }

    /// What was seen so far counts half.
    pub fn fade(&mut self) {
        self.counts.iter_mut().for_each(|count| *count /= 2);
        self.sum();
    }

    fn sum(&mut self) {
        self.seen = self.counts.iter().sum();
        self.colder = self.counts[self.border.0 + 1..].iter().sum();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_coldest_are_beyond_it_and_as_many_as_are_wanted(
            steps in prop::collection::vec((0_u16..300, 0..=16), 1..200),
        ) {
            let (mut threshold, mut all) = (Threshold::default(), Vec::new());
            for (coldness, sixteenths) in steps {
                let share = f64::from(sixteenths) / 16.0;
                all.push(coldness);
                all.sort_unstable();
                threshold.note([coldness.into(); 2].into_iter());
                threshold.aim(share);
                let parts: Vec<f64> = all.iter().map(|&it| threshold.part_beyond(it.into())).collect();
                prop_assert!(parts.is_sorted());
                prop_assert!(all.iter().zip(&parts).all(|(&it, &part)| threshold.is_reached_by(it.into()) == (part > 0.0)));
                prop_assert!((parts.iter().sum::<f64>() - share * all.len() as f64).abs() < 1e-6);
            }
            threshold.fade();
            threshold.aim(0.5);
            let beyond: f64 = all.iter().map(|&it| threshold.part_beyond(it.into())).sum();
            prop_assert!((2.0 * beyond - all.len() as f64).abs() < 1e-6);
        }
    }
}
