//! Where the entries of a segment are: references by hash, twelve in each line of a cache.
//!
//! For: finding an entry with one access to memory, whose address follows from the hash alone, so that it can be asked for
//! ahead (`near`).
//! Not here: what a reference leads to (`segment`); who searches brings the comparison along.
//!
//! ```text
//! group = 12 tags of 1 byte | passed 4 | 12 references of 4 bytes
//! ```
//! A reference stands in the group of its hash or, where that was full, in the next one behind that had room. Each group
//! counts those that have passed it, so a search ends at the first group that none has passed, and what is removed leaves
//! no trace.

use wide::u8x16;

use super::allocator::roomy;
use super::gather::Mover;
use super::near;

/// References of a group.
const SLOTS: usize = 12;
/// A place is the number of a group, and that of a slot in so many low bits.
const SLOT_BITS: u32 = 4;
const GROUP_BYTES: usize = size_of::<Group>();
/// References that need an index of 5 KiB: few indexes ever have more.
pub(super) const REFERENCES_MAX: usize = 840;

/// Where an entry begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Reference(u32);

impl Reference {
    pub(super) fn new(offset: usize) -> Self {
        Self(offset as u32)
    }

    #[inline]
    pub(super) fn offset(self) -> usize {
        self.0 as usize
    }
}

#[derive(Clone, Copy, Debug, Default)]
#[repr(C, align(64))]
struct Group {
    /// A byte of the hash of each reference; 0 where there is none.
    tags: [u8; SLOTS],
    /// References that found no room here.
    passed: u32,
    references: [Reference; SLOTS],
}

const _: () = assert!(GROUP_BYTES == 64);

impl Group {
    /// The slots with this tag.
    #[inline]
    fn slots(&self, tag: u8) -> Slots {
        let mut tags = [0; 16];
        tags[..SLOTS].copy_from_slice(&self.tags);
        Slots(u8x16::from_array(tags).simd_eq(u8x16::splat(tag)).to_bitmask())
    }

    /// The slots that have a reference.
    #[inline]
    fn taken(&self) -> Slots {
        Slots(!self.slots(0).0)
    }
}

/// Slots of a group, a bit each; the bits behind them mean nothing.
struct Slots(u32);

impl Iterator for Slots {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let slot = self.0.trailing_zeros() as usize;
        self.0 &= self.0.wrapping_sub(1);
        (slot < SLOTS).then_some(slot)
    }
}

/// References by hash. An empty index has no allocation.
#[derive(Debug, Default)]
pub(super) struct Index {
    groups: Box<[Group]>,
    len: usize,
}

impl Index {
    /// With room for so many references.
    pub(super) fn with_room(len: usize) -> Self {
        let groups = roomy((2 * len).div_ceil(2 * SLOTS - 3) * GROUP_BYTES) / GROUP_BYTES;
        Self { groups: vec![Group::default(); groups].into(), len: 0 }
    }

    /// Moves it, if it is scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        mover.slice(&mut self.groups);
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// References for which there is room: seven eighths of the slots, so that few pass a group.
    pub(super) fn room(&self) -> usize {
        self.groups.len() * (2 * SLOTS - 3) / 2
    }

    /// Its allocation, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.groups.len() * GROUP_BYTES
    }

    /// All places are below this; at many there is nothing.
    pub(super) fn places(&self) -> usize {
        self.groups.len() << SLOT_BITS
    }

    /// The group in which a search begins, and the tag.
    #[inline]
    fn home(&self, hash: u64) -> (usize, u8) {
        let mixed = hash.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let group = ((mixed >> 32) * self.groups.len() as u64) >> 32;
        (group as usize, ((mixed >> 24) as u8).max(1))
    }

    #[inline]
    fn behind(&self, group: usize) -> usize {
        if group + 1 == self.groups.len() { 0 } else { group + 1 }
    }

    /// Where a search for this hash begins; for asking for it.
    #[inline]
    pub(super) fn first_line(&self, hash: u64) -> *const u8 {
        (&raw const self.groups[..]).cast::<u8>().wrapping_add(self.home(hash).0 * GROUP_BYTES)
    }

    /// Asks for its first groups, so many bytes at most.
    pub(super) fn fetch_front(&self, most: usize) {
        near::fetch(self.groups.as_ptr(), self.heap_bytes().min(most));
    }

    /// The place of the reference with this hash that is the wanted one.
    #[inline(always)]
    pub(super) fn find(&self, hash: u64, mut is_it: impl FnMut(Reference) -> bool) -> Option<usize> {
        let (mut at, tag) = self.home(hash);
        for _ in 0..self.groups.len() {
            let group = &self.groups[at];
            for slot in group.slots(tag) {
                if is_it(group.references[slot]) {
                    return Some(at << SLOT_BITS | slot);
                }
            }
            if group.passed == 0 {
                break;
            }
            at = self.behind(at);
        }
        None
    }

    /// The reference that most likely has this hash.
    #[inline]
    pub(super) fn likeliest(&self, hash: u64) -> Option<Reference> {
        let (home, tag) = self.home(hash);
        let group = self.groups.get(home)?;
        match group.slots(tag).next() {
            Some(slot) => Some(group.references[slot]),
            None if group.passed == 0 => None,
            None => self.get(self.find(hash, |_| true)?),
        }
    }

    /// All references that may have this hash.
    pub(super) fn iter_hash(&self, hash: u64) -> impl Iterator<Item = Reference> {
        let (home, tag) = self.home(hash);
        let mut is_passed = true;
        let groups = self.groups[home..].iter().chain(&self.groups[..home]);
        let searched = groups.take_while(move |group| std::mem::replace(&mut is_passed, group.passed > 0));
        searched.flat_map(move |group| group.slots(tag).map(|slot| group.references[slot]))
    }

    /// The reference at a place.
    #[inline]
    pub(super) fn get(&self, place: usize) -> Option<Reference> {
        let (group, slot) = (self.groups.get(place >> SLOT_BITS)?, slot_of(place));
        (*group.tags.get(slot)? != 0).then(|| group.references[slot])
    }

    /// The same, to be changed.
    #[inline]
    pub(super) fn get_mut(&mut self, place: usize) -> Option<&mut Reference> {
        let (group, slot) = (self.groups.get_mut(place >> SLOT_BITS)?, slot_of(place));
        (*group.tags.get(slot)? != 0).then(|| &mut group.references[slot])
    }

    /// All references.
    pub(super) fn iter(&self) -> impl Iterator<Item = Reference> {
        self.groups.iter().flat_map(|group| group.taken().map(|slot| group.references[slot]))
    }

    /// Replaces each reference.
    #[inline]
    pub(super) fn redirect(&mut self, moved: impl Fn(Reference) -> Reference) {
        for group in &mut self.groups {
            group.taken().for_each(|slot| group.references[slot] = moved(group.references[slot]));
        }
    }

    /// Adds a reference. `hash_of` gives the hash of any that is there, in case they have to move.
    pub(super) fn insert(&mut self, hash: u64, reference: Reference, hash_of: impl Fn(Reference) -> u64) {
        if self.len == self.room() {
            // By two fifths: growing costs a look at every key, room that is not used costs memory.
            let wanted = self.len + self.len * 2 / 5 + 1;
            let is_usual = self.len < REFERENCES_MAX;
            self.resize(if is_usual { wanted.min(REFERENCES_MAX) } else { wanted }, hash_of);
        }
        self.put(hash, reference);
    }

    fn put(&mut self, hash: u64, reference: Reference) {
        let (mut at, tag) = self.home(hash);
        // An eighth of the slots is free.
        loop {
            let group = &mut self.groups[at];
            if let Some(slot) = group.slots(0).next() {
                (group.tags[slot], group.references[slot]) = (tag, reference);
                self.len += 1;
                return;
            }
            group.passed += 1;
            at = self.behind(at);
        }
    }

    /// Makes room for so many, and no more than fits.
    fn resize(&mut self, len: usize, hash_of: impl Fn(Reference) -> u64) {
        let mut other = Self::with_room(len);
        self.iter().for_each(|reference| other.put(hash_of(reference), reference));
        *self = other;
    }

    /// Takes the reference at a place out, which has this hash.
    pub(super) fn remove(&mut self, hash: u64, place: usize) {
        let mut at = self.home(hash).0;
        while at != place >> SLOT_BITS {
            self.groups[at].passed -= 1;
            at = self.behind(at);
        }
        self.groups[at].tags[slot_of(place)] = 0;
        self.len -= 1;
    }

    /// Gives room back when little of it is used.
    pub(super) fn shrink(&mut self, hash_of: impl Fn(Reference) -> u64) {
        /// Less is not worth a look at the keys.
        const ROOM_MIN: usize = 64;
        if self.room() > ROOM_MIN && self.len * 8 < self.room() {
            self.resize(self.len * 2, hash_of);
        }
    }
}

#[inline]
fn slot_of(place: usize) -> usize {
    place & ((1 << SLOT_BITS) - 1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// The hash of a reference: few different ones, so that groups overflow.
    fn hash(reference: Reference) -> u64 {
        (reference.offset() as u64 % 97).wrapping_mul(0xD6E8_FEB8_6659_FD93)
    }

    proptest! {
        #[test]
        fn it_has_what_was_put_in_and_not_taken_out(steps in proptest::collection::vec(0..300usize, 1..900)) {
            let (mut index, mut model) = (Index::default(), BTreeSet::new());
            for offset in steps {
                let reference = Reference::new(offset);
                match index.find(hash(reference), |found| found == reference) {
                    Some(place) => {
                        prop_assert_eq!(index.get(place), Some(reference));
                        index.remove(hash(reference), place);
                        index.shrink(hash);
                        prop_assert!(model.remove(&offset));
                    }
                    None => {
                        index.insert(hash(reference), reference, hash);
                        prop_assert!(model.insert(offset));
                    }
                }
                prop_assert_eq!(index.len(), model.len());
                prop_assert!(index.len() <= index.room());
            }
            let all: BTreeSet<usize> = index.iter().map(Reference::offset).collect();
            prop_assert_eq!(&all, &model);
            prop_assert_eq!(index.iter().count(), model.len());
            for offset in 0..300 {
                let wanted = Reference::new(offset);
                prop_assert_eq!(index.find(hash(wanted), |it| it == wanted).is_some(), all.contains(&offset));
                prop_assert_eq!(index.iter_hash(hash(wanted)).any(|it| it == wanted), all.contains(&offset));
            }
            for offset in all {
                let wanted = Reference::new(offset);
                let place = index.find(hash(wanted), |it| it == wanted).expect("it is there");
                index.remove(hash(wanted), place);
            }
            prop_assert!(index.groups.iter().all(|group| group.passed == 0 && group.tags == [0; SLOTS]));
        }
    }

    #[test]
    fn slots_are_found_by_their_tags_alone() {
        let mut group = Group { passed: u32::MAX, ..Group::default() };
        for tag in 0..=u8::MAX {
            group.tags = std::array::from_fn(|slot| if slot % 5 == 2 { tag } else { tag ^ 1 << (slot % 8) });
            assert_eq!(group.slots(tag).collect::<Vec<_>>(), [2, 7], "{tag}");
        }
    }
}
