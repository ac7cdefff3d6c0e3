//! Natural numbers of any size.
//!
//! For: the exact steps of [`super::float`]; the caller bounds their size.

use std::cmp::Ordering;

use smallvec::{SmallVec, smallvec};

/// Digits, or a text of them; those of usual numbers take no allocation.
pub type Digits = SmallVec<[u8; 64]>;

/// A natural number of any size: 32 bits a limb, lowest first, no zero limbs at the end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Natural(SmallVec<[u32; 8]>);

impl Natural {
    pub fn small(number: u32) -> Self {
        Self::of_u64(u64::from(number))
    }

    pub fn of_u64(number: u64) -> Self {
        let mut natural = Self(smallvec![number as u32, (number >> 32) as u32]);
        natural.trim();
        natural
    }

    pub fn of_digits(digits: &[u8], radix: u32) -> Self {
        let mut natural = Self(SmallVec::new());
        for &digit in digits {
            natural.multiply_add(radix, u32::from(digit));
        }
        natural
    }

    pub fn trim(&mut self) {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
    }

    pub fn is_zero(&self) -> bool {
        self.0.is_empty()
    }

    pub fn bits(&self) -> usize {
        self.0.last().map_or(0, |last| self.0.len() * 32 - last.leading_zeros() as usize)
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let by_len = self.0.len().cmp(&other.0.len());
        by_len.then_with(|| self.0.iter().rev().cmp(other.0.iter().rev()))
    }

    pub fn multiply_add(&mut self, factor: u32, summand: u32) {
        let mut carry = u64::from(summand);
        for limb in &mut self.0 {
            let product = u64::from(*limb) * u64::from(factor) + carry;
            *limb = product as u32;
            carry = product >> 32;
        }
        if carry != 0 {
            self.0.push(carry as u32);
        }
    }

    pub fn multiply_by_power_of_ten(&mut self, power: usize) {
        for _ in 0..power / 9 {
            self.multiply_add(1_000_000_000, 0);
        }
        for _ in 0..power % 9 {
            self.multiply_add(10, 0);
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        let mut carry = 0;
        for (index, limb) in self.0.iter_mut().enumerate() {
            let sum = u64::from(*limb) + u64::from(other.0.get(index).copied().unwrap_or(0)) + carry;
            *limb = sum as u32;
            carry = sum >> 32;
        }
        if carry != 0 {
            self.0.push(carry as u32);
        }
    }

    /// Takes away `other`, which is not larger.
    pub fn subtract(&mut self, other: &Self) {
        let mut borrow = false;
        for (index, limb) in self.0.iter_mut().enumerate() {
            let (less, first) = limb.overflowing_sub(other.0.get(index).copied().unwrap_or(0));
            let (less, second) = less.overflowing_sub(u32::from(borrow));
            *limb = less;
            borrow = first || second;
        }
        debug_assert!(!borrow);
        self.trim();
    }

    pub fn shift_left(&mut self, bits: usize) {
        if self.is_zero() {
            return;
        }
        let shift = bits % 32;
        if shift > 0 {
            let mut carry = 0;
            for limb in &mut self.0 {
                (*limb, carry) = (*limb << shift | carry, *limb >> (32 - shift));
            }
            if carry != 0 {
                self.0.push(carry);
            }
        }
        if bits >= 32 {
            self.0.insert_many(0, std::iter::repeat_n(0, bits / 32));
        }
    }

    /// Divides by `2^bits`, rounding to nearest and ties to even.
    pub fn shift_right_rounding(&mut self, bits: usize) {
        debug_assert!(bits > 0);
        let bit =
            |natural: &Self, at: usize| natural.0.get(at / 32).is_some_and(|limb| limb >> (at % 32) & 1 == 1);
        let half = bit(self, bits - 1);
        let below = half && (0..bits - 1).any(|at| bit(self, at));
        let odd = bit(self, bits);
        self.0.drain(..(bits / 32).min(self.0.len()));
        let shift = bits % 32;
        if shift > 0 {
            let mut carry = 0;
            for limb in self.0.iter_mut().rev() {
                (*limb, carry) = (*limb >> shift | carry, *limb << (32 - shift));
            }
        }
        self.trim();
        if half && (below || odd) {
            self.add(&Self::small(1));
        }
    }

    /// So many bits, 64 at most, of its quotient by a divisor that is more than its half, from that of the ones on; and how
    /// what is left compares with half of the last one.
    pub fn divide(mut self, divisor: &Self, bits: u32) -> (u64, Ordering) {
        if let Some((mut rest, divisor)) = self.in_one_word().zip(divisor.in_one_word()) {
            let (double, mut quotient, mut left) = (2 * divisor, 0, bits);
            while left > 0 {
                let step = left.min(double.leading_zeros());
                quotient = (quotient << step) + (rest << step) / double;
                rest = (rest << step) % double;
                left -= step;
            }
            return (quotient as u64, rest.cmp(&divisor));
        }
        let mut quotient = 0;
        for _ in 0..bits {
            quotient <<= 1;
            if self.compare(divisor) != Ordering::Less {
                self.subtract(divisor);
                quotient |= 1;
            }
            self.shift_left(1);
        }
        (quotient, self.compare(divisor))
    }

    /// It, if that leaves room to shift its double.
    fn in_one_word(&self) -> Option<u128> {
        (self.bits() <= 126).then(|| self.0.iter().rfold(0, |high, &limb| high << 32 | u128::from(limb)))
    }

    /// Its decimal text, with zeros in front if that is shorter than `least`.
    pub fn into_decimal(mut self, least: usize) -> Digits {
        let mut text = Digits::new();
        while !self.is_zero() {
            let mut rest = 0u64;
            for limb in self.0.iter_mut().rev() {
                let part = rest << 32 | u64::from(*limb);
                *limb = (part / 1_000_000_000) as u32;
                rest = part % 1_000_000_000;
            }
            self.trim();
            for _ in 0..9 {
                text.push(b'0' + (rest % 10) as u8);
                rest /= 10;
            }
        }
        let needed = text.iter().rposition(|&digit| digit != b'0').map_or(0, |highest| highest + 1);
        text.resize(needed.max(least), b'0');
        text.reverse();
        text
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn short_numbers_are_divided_as_long_ones(divisor in 1..u64::MAX / 2, more: u64, shift in 0..70_usize, bits in 0..=64_u32) {
            let quotient = |shift| {
                let mut both = [divisor + more % divisor, divisor].map(Natural::of_u64);
                both.iter_mut().for_each(|natural| natural.shift_left(shift));
                both[0].clone().divide(&both[1], bits)
            };
            prop_assert_eq!(quotient(shift), quotient(200));
        }
    }
}
