//! Keys that were evicted a short while ago.
//!
//! For: telling that a key that arrives has been here, so that it need not prove again that it is wanted; and
//! counting which of them are missed (`regret`).
//!
//! One place a hash, two bytes each: the newer of two keys that meet takes the place. So what is remembered grows old by
//! itself, and a table of as many places as there are keys remembers about as many. It grows to that size with
//! the keys that go, which pay for it: at once it would take a fifth of what the smallest entries do.

use super::heat::{Heat, USES_BITS};
use super::regret::{Regrets, SAMPLE_PART};
use crate::store::gather::Mover;
use crate::store::{HashPosition, near};

/// The bits of a place: the uses, whether its miss was counted, and the fingerprint.
const USES: u16 = (1 << USES_BITS) - 1;
const MISSED: u16 = 1 << USES_BITS;
const PRINT: u16 = !(USES | MISSED);
/// Most places: 16 million keys of one partition.
const PLACES_BITS_MAX: u32 = 24;
/// Places for each key beyond which a table shrinks: it grows to two at most.
const PLACES_EACH_MAX: usize = 3;
/// Places for each key that has ever gone, while that makes fewer than there are keys.
const PLACES_PER_NOTE: usize = 2;
/// So many places are the smallest allocation.
const PLACES_KEPT: usize = 8;

/// Fingerprints of evicted keys.
#[derive(Debug, Default)]
pub(in crate::store) struct Ghost {
    bits: u32,
    /// Keys that have ever gone.
    noted: u32,
    /// `2^bits` fingerprints; 0 is none.
    prints: Vec<u16>,
    /// Since a hand came by.
    pub(super) regrets: Regrets,
}

impl Ghost {
    /// All its allocations, bytes.
    pub fn heap_bytes(&self) -> usize {
        self.prints.capacity() * size_of::<u16>()
    }

    /// Moves its allocation, if that is scattered.
    pub fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.prints);
    }

    /// Remembers a key, in up to as many places as there are keys that may go (`len`).
    pub fn note(&mut self, position: HashPosition, heat: Heat, len: usize) {
        self.noted = self.noted.saturating_add(1);
        let earned = PLACES_KEPT.max(PLACES_PER_NOTE.saturating_mul(self.noted as usize));
        let wanted = len.min(earned).next_power_of_two().ilog2().min(PLACES_BITS_MAX);
        if self.prints.is_empty() {
            self.bits = wanted;
            self.prints = vec![0; 1 << wanted];
        } else if wanted > self.bits {
            self.grow(wanted);
        }
        let (place, print) = self.find(position);
        self.prints[place] = print | u16::from(heat.uses());
        if is_sample(position) {
            self.regrets.note_gone(heat);
        }
    }

    /// A key was asked for and is not there. One that has gone counts once, however often that happens.
    #[inline]
    pub fn note_miss(&mut self, position: HashPosition) {
        if !is_sample(position) {
            return;
        }
        let (place, print) = self.find(position);
        if let Some(known) = self.prints.get_mut(place).filter(|known| **known & !USES == print) {
            *known |= MISSED;
            self.regrets.note_missed(Heat::unseen((*known & USES) as u8));
        }
    }

    /// So many keys are left: it takes no more room than they are worth.
    #[inline]
    pub fn fit(&mut self, len: usize) {
        if self.prints.len() > PLACES_KEPT.max(PLACES_EACH_MAX * len) {
            let bits = len.next_power_of_two().ilog2();
            self.prints = self.prints.iter().copied().step_by(1 << (self.bits - bits)).collect();
            self.bits = bits;
        }
    }

    /// Asks for the place of a key.
    #[inline]
    pub fn fetch(&self, position: HashPosition) {
        if let Some(print) = self.prints.get(self.find(position).0) {
            near::fetch_line(print);
        }
    }

    /// What a key that arrives begins with; it is forgotten then.
    pub fn take(&mut self, position: HashPosition) -> Heat {
        let (place, print) = self.find(position);
        match self.prints.get_mut(place) {
            Some(known) if *known & PRINT == print => Heat::returned((std::mem::take(known) & USES) as u8),
            _ => Heat::default(),
        }
    }

    /// The place is taken from top bits, so that what stood in one stands in all of those that come of it.
    fn grow(&mut self, bits: u32) {
        let times = 1 << (bits - self.bits);
        self.prints = self.prints.iter().flat_map(|&print| std::iter::repeat_n(print, times)).collect();
        self.bits = bits;
    }

    fn find(&self, position: HashPosition) -> (usize, u16) {
        // Positions of one partition differ in all their bits; segments are found by the top ones too.
        let mixed = position.table_hash().wrapping_mul(0x9E37_79B9_7F4A_7C15);
        (mixed.unbounded_shr(u64::BITS - self.bits) as usize, (mixed as u16 & PRINT).max(!PRINT + 1))
    }
}

#[inline]
fn is_sample(position: HashPosition) -> bool {
    position.get().is_multiple_of(SAMPLE_PART)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(number: u64) -> HashPosition {
        HashPosition::of(7, &number.to_le_bytes())
    }

    #[test]
    fn what_left_a_short_while_ago_is_known_once() {
        let mut ghost = Ghost::default();
        assert_eq!(ghost.take(position(1)).uses(), 0);
        ghost.note(position(1), Heat::unseen(2), 100);
        assert_eq!([2, 1, 1].map(|number| ghost.take(position(number)).uses()), [0, 5, 0]);
    }

    #[test]
    fn a_key_that_has_gone_is_missed_once_and_still_known_and_others_are_not_missed() {
        let mut samples = (0..).map(position).filter(|&position| is_sample(position));
        let [gone, other] = [(); 2].map(|()| samples.next().expect("there is no end"));
        let (mut ghost, mut expected, heat) = (Ghost::default(), Regrets::default(), Heat::unseen(2));
        ghost.note_miss(gone);
        ghost.note(gone, heat, 100);
        [gone, other, gone].into_iter().for_each(|position| ghost.note_miss(position));
        expected.note_gone(heat);
        expected.note_missed(heat);
        assert_eq!((ghost.regrets, ghost.take(gone).uses()), (expected, 5));
    }

    #[test]
    fn it_grows_with_the_keys_that_go_up_to_as_many_as_there_are() {
        let mut ghost = Ghost::default();
        for gone in 1..3000 {
            ghost.note(position(gone), Heat::default(), 1000);
            assert!(ghost.heap_bytes() as u64 <= 8 + 8 * gone, "{gone}");
        }
        assert_eq!(ghost.heap_bytes(), 2 * 1024);
    }

    #[test]
    fn it_shrinks_with_the_keys_that_are_left_and_goes_on_working() {
        let mut ghost = Ghost::default();
        (2..100_000).for_each(|number| ghost.note(position(number), Heat::default(), 100_000));
        for len in (0..100_000).rev() {
            ghost.fit(len);
            assert!(ghost.prints.capacity() <= PLACES_KEPT.max(PLACES_EACH_MAX * len), "{len}");
            ghost.note(position(1), Heat::default(), len);
            assert_eq!(ghost.take(position(1)).uses(), 3);
        }
    }

    #[test]
    fn what_left_long_ago_is_forgotten_and_growing_forgets_nothing() {
        let mut ghost = Ghost::default();
        let known = |ghost: &Ghost, numbers: std::ops::Range<u64>| {
            numbers
                .filter(|&number| {
                    let (place, print) = ghost.find(position(number));
                    ghost.prints[place] == print
                })
                .count()
        };
        (0..1000).for_each(|number| ghost.note(position(number), Heat::default(), 1000));
        let before = known(&ghost, 0..1000);
        assert!(before > 550, "{before} of 1000");
        ghost.note(position(1000), Heat::default(), 4000);
        assert!(known(&ghost, 0..1000) >= before - 1);
        assert_eq!(ghost.heap_bytes(), 2 * 2048);
        (1001..40_000).for_each(|number| ghost.note(position(number), Heat::default(), 4000));
        assert!(known(&ghost, 0..1000) < 20);
    }
}
