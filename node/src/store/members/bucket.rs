//! The places of some hundred items, in the order of their hashes.
//!
//! For: finding one with one access to memory, whose address follows from the hash alone, so that it can be asked for
//! ahead (`near`).
//! Not here: which bucket an item is in (`places`).
//!
//! It is a sorted row with gaps (an ordered hash table, O. Amble and D. Knuth 1974). A place stands at its *home*, the slot
//! that the highest bits of its hash give, or behind that with no gap between. What is removed leaves no trace.

use std::sync::Arc;

use super::ALLOCATED_BYTES;
use crate::store::allocator::roomy;
use crate::store::gather::{Mover, Scattered};
use crate::store::near;

/// Where an item is. (Four thousand million of them do not fit a node.)
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    pub hash: u32,
    pub index: u32,
}

/// No item has a higher hash: the one above it is that of a gap, at which each search ends.
pub(super) const HASH_MAX: u32 = u32::MAX - 1;
const GAP: Place = Place { hash: HASH_MAX + 1, index: 0 };
const LINE_SLOTS: usize = near::LINE_BYTES / size_of::<Place>();

/// Places. A clone shares them with the original, as long as neither changes them.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    slots: Arc<[Place]>,
    len: usize,
}

/// The home of a hash among so many slots. The last ones are nobody's: they take what is pushed behind the others.
#[inline]
fn home(hash: u32, slots: usize) -> usize {
    ((u64::from(hash) * (slots - slots / 32 - 1) as u64) >> 32) as usize
}

impl Bucket {
    /// An empty one with room for so many places, and a third more.
    pub(super) fn with_room(len: usize) -> Self {
        let bytes = roomy(ALLOCATED_BYTES + (len + len / 2 + 4) * size_of::<Place>());
        let slots = (bytes - ALLOCATED_BYTES) / size_of::<Place>();
        Self { slots: std::iter::repeat_n(GAP, slots).collect(), len: 0 }
    }

    /// Of places in the order of their hashes.
    pub(super) fn of(places: impl Iterator<Item = Place> + Clone) -> Self {
        let len = places.clone().count();
        let mut bucket = Self::with_room(len);
        loop {
            let slots = Arc::make_mut(&mut bucket.slots);
            let end = places.clone().try_fold(0, |free, place| {
                let at = home(place.hash, slots.len()).max(free);
                *slots.get_mut(at)? = place;
                Some(at + 1)
            });
            if end.is_some() {
                return Self { len, ..bucket };
            }
            // Too many were pushed behind the last home.
            bucket = Self::with_room(slots.len());
        }
    }

    /// All places, in the order of their hashes.
    pub(super) fn iter(&self) -> impl Iterator<Item = Place> + Clone {
        self.slots.iter().copied().filter(|place| place.hash != GAP.hash)
    }

    /// Its allocation, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        ALLOCATED_BYTES + size_of_val(&*self.slots)
    }

    /// The slot in which the first place with this hash stands, or would.
    #[inline]
    fn seek(&self, hash: u32) -> usize {
        let home = home(hash, self.slots.len());
        let (slots, is_lower) = (&self.slots[home..], |place: &&Place| place.hash < hash);
        // Nothing lower stands behind a gap, so those of a line are counted without a branch that could be guessed wrong.
        match slots.first_chunk::<LINE_SLOTS>().map(|line| line.iter().filter(is_lower).count()) {
            Some(lower) if lower < LINE_SLOTS => home + lower,
            _ => home + slots.iter().take_while(is_lower).count(),
        }
    }

    /// The indexes of all items with this hash.
    #[inline]
    pub(super) fn indexes(&self, hash: u32) -> impl Iterator<Item = usize> {
        let places = self.slots[self.seek(hash)..].iter().take_while(move |place| place.hash == hash);
        places.map(|place| place.index as usize)
    }

    /// Asks for what a search for this hash reads, and for what tells a change whether a clone has it too.
    #[inline]
    pub(super) fn fetch(&self, hash: u32) {
        let first = self.slots.as_ptr();
        near::fetch_line(first.cast::<u8>().wrapping_sub(ALLOCATED_BYTES));
        near::fetch(first.wrapping_add(home(hash, self.slots.len())), near::LINE_BYTES);
    }

    /// Adds a place. An eighth of the slots stays free, so that gaps are near.
    pub(super) fn insert(&mut self, place: Place) {
        let at = self.seek(place.hash);
        let gap = self.slots[at..].iter().position(|found| found.hash == GAP.hash);
        match gap.filter(|_| 8 * self.len < 7 * self.slots.len()) {
            Some(gap) => {
                let slots = Arc::make_mut(&mut self.slots);
                slots.copy_within(at..at + gap, at + 1);
                slots[at] = place;
                self.len += 1;
            }
            None => {
                let (before, behind) = self.slots.split_at(at);
                let slots = before.iter().chain([&place]).chain(behind);
                *self = Self::of(slots.copied().filter(|place| place.hash != GAP.hash));
            }
        }
    }

    /// The slot of a place that is there.
    #[inline]
    fn slot_of(&self, place: Place) -> usize {
        let first = self.seek(place.hash);
        first + self.slots[first..].iter().position(|found| *found == place).expect("every item has a place")
    }

    /// Gives a place that is there another index.
    pub(super) fn redirect(&mut self, place: Place, index: u32) {
        let at = self.slot_of(place);
        Arc::make_mut(&mut self.slots)[at].index = index;
    }

    /// Removes a place that is there, and gives room back when little of it is used.
    pub(super) fn remove(&mut self, place: Place) {
        let mut at = self.slot_of(place);
        let slots = Arc::make_mut(&mut self.slots);
        while let Some(&next) = slots.get(at + 1)
            && next.hash != GAP.hash
            && home(next.hash, slots.len()) <= at
        {
            slots[at] = next;
            at += 1;
        }
        slots[at] = GAP;
        self.len -= 1;
        if slots.len() > 4 * self.len.max(8) {
            *self = Self::of(self.iter());
        }
    }
}

impl Scattered for Bucket {
    fn gather(&mut self, mover: &mut Mover) {
        mover.shared_slice(&mut self.slots);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Spread evenly; few; or crowded at either end.
    fn hashes() -> impl Strategy<Value = Vec<u32>> {
        let of = |hash: BoxedStrategy<u32>| proptest::collection::vec(hash, 1..300);
        prop_oneof![
            of((0..=HASH_MAX).boxed()),
            of((0..8_u32).prop_map(|eighth| eighth << 29).boxed()),
            of(prop_oneof![0..3_u32, HASH_MAX - 2..=HASH_MAX].boxed()),
        ]
    }

    fn check(bucket: &Bucket, model: &BTreeSet<(u32, u32)>) {
        assert!(bucket.iter().is_sorted_by_key(|place| place.hash));
        assert_eq!((bucket.len, bucket.iter().count()), (model.len(), model.len()));
        assert!(model.iter().all(|&(hash, index)| bucket.indexes(hash).any(|found| found == index as usize)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn it_finds_what_it_has_and_a_clone_stays_as_it_was(hashes in hashes()) {
            let (mut bucket, mut model) = (Bucket::with_room(0), BTreeSet::new());
            let places = || (0..).zip(&hashes).map(|(index, &hash)| Place { hash, index });
            for place in places() {
                bucket.insert(place);
                model.insert((place.hash, place.index));
            }
            let before = (bucket.clone(), model.clone());
            for place in places() {
                bucket.redirect(place, u32::MAX);
                bucket.remove(Place { index: u32::MAX, ..place });
                model.remove(&(place.hash, place.index));
                prop_assert!(bucket.indexes(place.hash).all(|found| model.contains(&(place.hash, found as u32))));
                if place.index % 8 == 0 {
                    check(&bucket, &model);
                }
            }
            check(&before.0, &before.1);
            prop_assert!(bucket.heap_bytes() < 300, "{}", bucket.heap_bytes());
        }
    }
}
