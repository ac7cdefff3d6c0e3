//! Integers in order, each once, in as many bytes as the largest needs.
//!
//! For: small sets of integers.
//! Not here: when a set is one (`set`).

use super::gather::Mover;
use super::workbench::trim;

/// Integers of 2, 4 or 8 bytes each, little-endian, ascending.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IntSet {
    bytes: Vec<u8>,
    width: usize,
}

impl Default for IntSet {
    fn default() -> Self {
        IntSetRef::EMPTY.to_int_set()
    }
}

/// Bytes that an integer needs.
fn width_of(number: i64) -> usize {
    if i16::try_from(number).is_ok() {
        2
    } else if i32::try_from(number).is_ok() {
        4
    } else {
        8
    }
}

/// The same, borrowed.
#[derive(Clone, Copy, Debug)]
pub struct IntSetRef<'a> {
    bytes: &'a [u8],
    width: usize,
}

impl<'a> IntSetRef<'a> {
    /// No integers.
    pub const EMPTY: Self = Self { bytes: &[], width: 2 };

    /// Integers of `width` bytes each, as [`Self::bytes`] gives them.
    #[must_use]
    pub fn new(bytes: &'a [u8], width: usize) -> Self {
        Self { bytes, width }
    }

    /// All integers, one after the other.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Bytes of each.
    #[must_use]
    pub fn width(self) -> usize {
        self.width
    }

    /// How many there are.
    #[must_use]
    pub fn len(self) -> usize {
        self.bytes.len() >> self.width.trailing_zeros()
    }

    /// None.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.bytes.is_empty()
    }

    /// The integer with this index.
    #[must_use]
    pub fn get(self, index: usize) -> Option<i64> {
        Some(match self.width {
            2 => i16::from_le_bytes(*self.bytes.as_chunks().0.get(index)?).into(),
            4 => i32::from_le_bytes(*self.bytes.as_chunks().0.get(index)?).into(),
            _ => i64::from_le_bytes(*self.bytes.as_chunks().0.get(index)?),
        })
    }

    /// All, ascending.
    pub fn iter(self) -> impl Iterator<Item = i64> {
        (0..self.len()).filter_map(move |index| self.get(index))
    }

    /// The index of an integer, or where it belongs.
    fn search(self, number: i64) -> Result<usize, usize> {
        match self.width {
            2 => self.bytes.as_chunks().0.binary_search_by_key(&number, |it| i16::from_le_bytes(*it).into()),
            4 => self.bytes.as_chunks().0.binary_search_by_key(&number, |it| i32::from_le_bytes(*it).into()),
            _ => self.bytes.as_chunks().0.binary_search_by_key(&number, |it| i64::from_le_bytes(*it)),
        }
    }

    /// Whether an integer is there.
    #[must_use]
    pub fn contains(self, number: i64) -> bool {
        self.search(number).is_ok()
    }

    /// An owned copy.
    #[must_use]
    pub fn to_int_set(self) -> IntSet {
        IntSet { bytes: self.bytes.to_vec(), width: self.width }
    }

    /// The same in the room of this buffer.
    pub(super) fn copy_into(self, mut bytes: Vec<u8>) -> IntSet {
        self.bytes.clone_into(&mut bytes);
        IntSet { bytes, width: self.width }
    }
}

impl IntSet {
    /// Of integers that all differ, in any order.
    #[must_use]
    pub fn of_distinct(mut numbers: Vec<i64>) -> Self {
        numbers.sort_unstable();
        let width = numbers.iter().copied().map(width_of).max().unwrap_or(IntSetRef::EMPTY.width);
        let mut bytes = Vec::with_capacity(width * numbers.len());
        numbers.iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()[..width]));
        Self { bytes, width }
    }

    /// These integers, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> IntSetRef<'_> {
        IntSetRef { bytes: &self.bytes, width: self.width }
    }

    /// Its bytes, to be moved into other room.
    pub(super) fn buffer_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Moves its allocation, if that is scattered.
    pub fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.bytes);
    }

    /// Adds an integer; whether it is new.
    pub fn insert(&mut self, number: i64) -> bool {
        let Err(index) = self.as_ref().search(number) else { return false };
        if width_of(number) > self.width {
            self.widen(width_of(number));
        }
        let (at, end, width) = (index * self.width, self.bytes.len(), self.width);
        self.bytes.reserve_exact(width);
        self.bytes.resize(end + width, 0);
        self.bytes.copy_within(at..end, at + width);
        self.bytes[at..at + width].copy_from_slice(&number.to_le_bytes()[..width]);
        true
    }

    /// Removes an integer; whether it was there.
    pub fn remove(&mut self, number: i64) -> bool {
        let Ok(index) = self.as_ref().search(number) else { return false };
        self.bytes.drain(index * self.width..(index + 1) * self.width);
        trim(&mut self.bytes);
        true
    }

    fn widen(&mut self, width: usize) {
        let len = self.as_ref().len();
        self.bytes.reserve_exact((len + 1) * width - self.bytes.len());
        self.bytes.resize(len * width, 0);
        // From the end, so that none is overwritten before it has moved.
        for index in (0..len).rev() {
            let number = self.as_ref().get(index).expect("it is below the length");
            self.bytes[index * width..][..width].copy_from_slice(&number.to_le_bytes()[..width]);
        }
        self.width = width;
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn one_that_is_made_at_once_is_as_one_that_has_grown(
            numbers in proptest::collection::hash_set((any::<i64>(), 0..64u32).prop_map(|(number, shift)| number >> shift), 0..9),
        ) {
            let mut grown = IntSet::default();
            numbers.iter().for_each(|&number| assert!(grown.insert(number)));
            prop_assert_eq!(IntSet::of_distinct(numbers.into_iter().collect()), grown);
        }

        #[test]
        fn it_behaves_like_an_ordered_set(
            steps in proptest::collection::vec((any::<bool>(), any::<i64>(), 0..64u32), 1..200),
        ) {
            let (mut set, mut model) = (IntSet::default(), BTreeSet::new());
            for (adds, number, shift) in steps {
                let number = number >> shift;
                if adds {
                    prop_assert_eq!(set.insert(number), model.insert(number));
                } else {
                    let number = model.iter().next().copied().unwrap_or(number);
                    prop_assert_eq!(set.remove(number), model.remove(&number));
                }
                prop_assert_eq!(set.as_ref().contains(number), model.contains(&number));
                prop_assert!(set.as_ref().iter().eq(model.iter().copied()));
                prop_assert_eq!(set.as_ref().get(set.as_ref().len()), None);
            }
        }
    }
}
