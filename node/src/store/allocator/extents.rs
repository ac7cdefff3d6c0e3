//! Which units of a space are free.
//!
//! For: room of a length that fits, giving it back, which free room the system may have back, and which gap is worth closing.
//! Not here: memory, locks (`space`).
//!
//! A free extent is used, and may have memory, or fresh, and has none. Neighbours of the same kind are one. Each stands
//! in a list of those of about its length, and its length stands at both of its ends, so nothing is searched for.

use std::ops::Range;

/// Lengths are told apart by three bits behind the first.
const CLASSES: usize = 256;
/// Extents of the own class that are looked at: of the others in there, some are too short.
const LOOKS: usize = 8;
/// A shorter fresh extent becomes a part of what is freed beside it, units. Left between used ones it would never be long
/// enough for anything, while the pages that it shares with them stay resident. The longer it may be, the more
/// often fresh pages are taken for used ones.
const FRESH_MIN: u32 = 32;
/// What stays resident of a gap, units: the pages at its ends are shared with its neighbours, which is one page on average.
const EDGES: u32 = 4;
/// An allocation moves if that frees so many of those.
pub const GAIN_MIN: u32 = EDGES / 2;

/// What is known of a unit at which a free extent begins or ends.
#[derive(Clone, Copy, Default, Debug)]
#[repr(C)]
pub struct Unit {
    /// The extent's length, and whether it is fresh; 0 anywhere else.
    tag: u32,
    /// The extents before and behind it in its list; 0 is none.
    before: u32,
    after: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// It may have memory, with anything in it.
    Used,
    /// It has none, but for parts of pages.
    Fresh,
}

/// Free extents of a kind by classes of their lengths.
struct Lists {
    firsts: [u32; CLASSES],
    /// A bit for each class that has any.
    filled: [u64; CLASSES / 64],
    /// Units of all.
    total: usize,
}

/// Room that is taken so that the system gets its memory back.
#[derive(Debug, PartialEq, Eq)]
pub struct Spare {
    /// All of it.
    pub whole: Range<u32>,
    /// What may have memory; the rest is fresh.
    pub used: Range<u32>,
}

/// The free extents of a space.
pub struct Extents<'a> {
    /// Of all units that there are; the first is never free.
    units: &'a mut [Unit],
    used: Lists,
    fresh: Lists,
}

fn class_of(length: u32) -> usize {
    let bits = length.max(1).ilog2();
    if bits < 3 { length as usize } else { (bits as usize - 2) * 8 + (length >> (bits - 3) & 7) as usize }
}

impl Lists {
    const EMPTY: Self = Self { firsts: [0; CLASSES], filled: [0; CLASSES / 64], total: 0 };

    /// An extent of this class or the next one that has any.
    fn first_from(&self, class: usize) -> Option<u32> {
        let word = class / 64;
        let rest = *self.filled.get(word)? & (u64::MAX << (class % 64));
        let found = if rest != 0 {
            Some((word, rest))
        } else {
            (word + 1..self.filled.len()).map(|word| (word, self.filled[word])).find(|(_, bits)| *bits != 0)
        };
        found.map(|(word, bits)| self.firsts[word * 64 + bits.trailing_zeros() as usize])
    }

    /// One of the longest.
    fn longest(&self) -> Option<u32> {
        let word = (0..self.filled.len()).rev().find(|&word| self.filled[word] != 0)?;
        Some(self.firsts[word * 64 + self.filled[word].ilog2() as usize])
    }
}

impl<'a> Extents<'a> {
    /// Without units.
    pub const fn new() -> Self {
        Self { units: &mut [], used: Lists::EMPTY, fresh: Lists::EMPTY }
    }

    /// Units that there are.
    pub fn len(&self) -> u32 {
        self.units.len() as u32
    }

    /// Units of free extents that may have memory.
    pub fn used(&self) -> usize {
        self.used.total
    }

    /// Units that are free.
    pub fn free(&self) -> usize {
        self.used.total + self.fresh.total
    }

    /// `units` are those that there were, and more of them, which are fresh.
    pub fn grow(&mut self, units: &'a mut [Unit]) {
        let old = self.len().max(1);
        self.units = units;
        self.give(old..self.len(), Kind::Fresh);
    }

    fn lists(&mut self, kind: Kind) -> &mut Lists {
        match kind {
            Kind::Used => &mut self.used,
            Kind::Fresh => &mut self.fresh,
        }
    }

    /// The free extent that begins or ends at a unit.
    fn at(&self, unit: u32) -> Option<(u32, Kind)> {
        let tag = self.units.get(unit as usize)?.tag;
        (tag != 0).then_some((tag >> 1, if tag & 1 == 0 { Kind::Used } else { Kind::Fresh }))
    }

    fn set_tag(&mut self, extent: &Range<u32>, tag: u32) {
        self.units[extent.start as usize].tag = tag;
        self.units[extent.end as usize - 1].tag = tag;
    }

    fn insert(&mut self, extent: Range<u32>, kind: Kind) {
        if extent.is_empty() {
            return;
        }
        let (length, class) = (extent.end - extent.start, class_of(extent.end - extent.start));
        self.set_tag(&extent, length << 1 | u32::from(kind == Kind::Fresh));
        let lists = self.lists(kind);
        let after = std::mem::replace(&mut lists.firsts[class], extent.start);
        lists.filled[class / 64] |= 1 << (class % 64);
        lists.total += length as usize;
        let unit = &mut self.units[extent.start as usize];
        (unit.before, unit.after) = (0, after);
        if after != 0 {
            self.units[after as usize].before = extent.start;
        }
    }

    /// Takes a free extent out of its list.
    fn remove(&mut self, start: u32) -> (Range<u32>, Kind) {
        let Some((length, kind)) = self.at(start) else { unreachable!("a free extent begins here") };
        let (extent, class) = (start..start + length, class_of(length));
        let Unit { before, after, .. } = self.units[start as usize];
        self.set_tag(&extent, 0);
        if after != 0 {
            self.units[after as usize].before = before;
        }
        if before != 0 {
            self.units[before as usize].after = after;
        }
        let lists = self.lists(kind);
        lists.total -= length as usize;
        if before == 0 {
            lists.firsts[class] = after;
            if after == 0 {
                lists.filled[class / 64] &= !(1 << (class % 64));
            }
        }
        (extent, kind)
    }

    fn find(&self, lists: &Lists, length: u32) -> Option<u32> {
        let class = class_of(length);
        let mut next = lists.firsts[class];
        for _ in 0..LOOKS {
            match self.at(next) {
                Some((long, _)) if long >= length => return Some(next),
                Some(_) => next = self.units[next as usize].after,
                None => break,
            }
        }
        lists.first_from(class + 1)
    }

    /// Room of so many units, used room before fresh.
    pub fn take(&mut self, length: u32) -> Option<u32> {
        let found = self.find(&self.used, length).or_else(|| self.find(&self.fresh, length))?;
        Some(self.take_front(found, length))
    }

    fn take_front(&mut self, start: u32, length: u32) -> u32 {
        let (extent, kind) = self.remove(start);
        self.insert(start + length..extent.end, kind);
        start
    }

    /// Fresh room for what is `taken`, if less stays resident of gaps once it has moved there: since those beside it
    /// become one, or since it fills another.
    pub fn take_instead_of(&mut self, taken: Range<u32>) -> Option<u32> {
        let (length, free_at) = (taken.end - taken.start, |unit| self.at(unit).map_or(0, |(free, _)| free));
        let (before, behind) = (free_at(taken.start.checked_sub(1)?), free_at(taken.end));
        let found = self.find(&self.fresh, length)?;
        let gap = free_at(found);
        let lost = |gaps: [u32; 3]| gaps.iter().map(|&gap| gap.min(EDGES)).sum::<u32>();
        let is_apart = found != taken.end && found + gap != taken.start;
        let gains =
            lost([before, behind, gap]) >= lost([before + length + behind, gap - length, 0]) + GAIN_MIN;
        (is_apart && gains).then(|| self.take_front(found, length))
    }

    /// Room behind what is taken, from `start` up to `end`, if it is free.
    pub fn take_behind(&mut self, start: u32, end: u32) -> bool {
        let is_free = self.at(start).is_some_and(|(length, _)| end - start <= length);
        if is_free {
            self.take_front(start, end - start);
        }
        is_free
    }

    /// Gives room back.
    pub fn give(&mut self, mut extent: Range<u32>, kind: Kind) {
        let joins = |&(length, its): &(u32, Kind)| its == kind || its == Kind::Fresh && length < FRESH_MIN;
        while let Some((length, _)) = self.at(extent.start - 1).filter(joins) {
            extent.start = self.remove(extent.start - length).0.start;
        }
        while self.at(extent.end).as_ref().is_some_and(joins) {
            extent.end = self.remove(extent.end).0.end;
        }
        self.insert(extent, kind);
    }

    /// Takes so many units at most of a used extent, and what is fresh beside them: of one of the shortest,
    /// which is the least likely to be wanted, or of one of the longest, if much is to go.
    pub fn spare(&mut self, most: u32, is_much: bool) -> Option<Spare> {
        let found = if is_much { self.used.longest() } else { self.used.first_from(0) };
        let extent = self.remove(found?).0;
        let used = extent.end - most.min(extent.end - extent.start)..extent.end;
        self.insert(extent.start..used.start, Kind::Used);
        let mut whole = used.clone();
        if let Some((length, Kind::Fresh)) = self.at(whole.start - 1) {
            whole.start = self.remove(whole.start - length).0.start;
        }
        if let Some((_, Kind::Fresh)) = self.at(whole.end) {
            whole.end = self.remove(whole.end).0.end;
        }
        Some(Spare { whole, used })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const UNITS: u32 = 600;

    /// Every relation of the lists with a plain list of what is taken.
    fn check(extents: &Extents<'_>, taken: &[Range<u32>]) {
        let mut is_free = vec![true; extents.len() as usize];
        is_free[0] = false;
        for unit in taken.iter().flat_map(Clone::clone) {
            assert!(std::mem::replace(&mut is_free[unit as usize], false), "{unit} is taken once");
        }
        let (mut at, mut last) = (0, None);
        let (mut free, mut totals) = (0, [0, 0]);
        while at < extents.len() {
            let Some((length, kind)) = extents.at(at) else {
                assert!(!is_free[at as usize], "{at} is free, and nobody knows");
                (at, last) = (at + 1, None);
                continue;
            };
            assert_ne!(last, Some(kind), "neighbours of a kind are one");
            assert!((at..at + length).all(|unit| is_free[unit as usize]));
            assert_eq!(extents.at(at + length - 1), Some((length, kind)));
            (at, last, free) = (at + length, Some(kind), free + length as usize);
            totals[usize::from(kind == Kind::Fresh)] += length as usize;
        }
        assert_eq!((extents.free(), extents.used()), (free, totals[0]));
        for (lists, total) in [(&extents.used, totals[0]), (&extents.fresh, totals[1])] {
            let mut listed = 0;
            for class in 0..CLASSES {
                let mut next = lists.firsts[class];
                assert_eq!(next != 0, lists.filled[class / 64] >> (class % 64) & 1 == 1);
                while next != 0 {
                    let length = extents.at(next).unwrap().0;
                    assert_eq!(class_of(length), class);
                    listed += length as usize;
                    next = extents.units[next as usize].after;
                }
            }
            assert_eq!(listed, total);
        }
    }

    proptest! {
        #[test]
        fn what_is_taken_is_taken_once_and_comes_back(steps in vec((0..7_u8, 1..90_u32, any::<prop::sample::Index>()), 1..300)) {
            let mut units = vec![Unit::default(); UNITS as usize];
            let mut extents = Extents::new();
            extents.grow(&mut units);
            let mut taken: Vec<Range<u32>> = Vec::new();
            for (step, length, which) in steps {
                match step {
                    0..3 => match extents.take(length) {
                        Some(start) => taken.push(start..start + length),
                        // Also while all is free: used and fresh extents lie side by side.
                        None => {
                            let mut free = (0..UNITS).filter_map(|unit| extents.at(unit));
                            prop_assert!(free.all(|(found, _)| class_of(found) <= class_of(length)));
                        }
                    },
                    3 if !taken.is_empty() => {
                        let extent = taken.swap_remove(which.index(taken.len()));
                        extents.give(extent, Kind::Used);
                    }
                    4 if !taken.is_empty() => {
                        let at = which.index(taken.len());
                        let end = taken[at].end;
                        if end + length < UNITS && extents.take_behind(end, end + length) {
                            taken[at].end += length;
                        }
                    }
                    5 => if let Some(spare) = extents.spare(length, which.index(2) == 0) {
                        prop_assert!(spare.whole.start <= spare.used.start && spare.used.end <= spare.whole.end);
                        extents.give(spare.whole, Kind::Fresh);
                    },
                    6 if !taken.is_empty() => {
                        let at = which.index(taken.len());
                        if let Some(start) = extents.take_instead_of(taken[at].clone()) {
                            let moved = start..start + taken[at].len() as u32;
                            extents.give(std::mem::replace(&mut taken[at], moved), Kind::Used);
                        }
                    }
                    _ => {}
                }
                check(&extents, &taken);
            }
            for extent in std::mem::take(&mut taken) {
                extents.give(extent, Kind::Fresh);
            }
            while let Some(spare) = extents.spare(UNITS, true) {
                extents.give(spare.whole, Kind::Fresh);
            }
            check(&extents, &[]);
            prop_assert_eq!(extents.take(UNITS - 1), Some(1), "it is whole again");
        }
    }

    #[test]
    fn a_short_gap_that_the_system_was_given_is_filled_again() {
        let mut units = vec![Unit::default(); UNITS as usize];
        let mut extents = Extents::new();
        extents.grow(&mut units);
        let [first, gap, last, _] = [10, 3, 10, 10].map(|length| extents.take(length).unwrap());
        extents.give(first..gap, Kind::Used);
        extents.give(gap..last, Kind::Fresh);
        extents.give(last..last + 10, Kind::Used);
        assert_eq!(extents.take(23), Some(first));
    }

    #[test]
    fn moving_closes_most_gaps_and_comes_to_an_end() {
        let mut units = vec![Unit::default(); 10_000];
        let mut extents = Extents::new();
        extents.grow(&mut units);
        let mut take = |length| extents.take(length).map(|start| start..start + length).unwrap();
        let (gone, mut taken): (Vec<_>, Vec<_>) = (0..800)
            .map(|number| take(8 + number % 5))
            .partition(|extent| extent.start.count_ones() % 2 == 0);
        gone.into_iter().for_each(|extent| extents.give(extent, Kind::Fresh));
        let gaps = |extents: &Extents<'_>, taken: &[Range<u32>]| {
            taken.iter().filter(|extent| extents.at(extent.end).is_some_and(|(gap, _)| gap > 1)).count()
        };
        let before = gaps(&extents, &taken);
        let moves = [(); 5].map(|()| {
            let moved = taken.iter_mut().filter_map(|extent| {
                let start = extents.take_instead_of(extent.clone())?;
                let place = start..start + extent.len() as u32;
                extents.give(std::mem::replace(extent, place), Kind::Used);
                // As the space does, which keeps a 24th.
                while extents.used() > 200 {
                    let spare = extents.spare(256, false).unwrap();
                    extents.give(spare.whole, Kind::Fresh);
                }
                Some(())
            });
            moved.count()
        });
        check(&extents, &taken);
        let left = gaps(&extents, &taken);
        assert!(left < before / 3 && moves[4] == 0, "{left} of {before} gaps after {moves:?}");
        assert!(moves.iter().sum::<usize>() < 2 * (before - left), "{moves:?} for {before} - {left}");
    }

    #[test]
    fn classes_rise_with_lengths() {
        let classes: Vec<usize> = (1..100_000).chain([u32::MAX]).map(class_of).collect();
        assert!(classes.is_sorted() && classes[classes.len() - 1] < CLASSES);
    }

    #[test]
    fn room_that_was_given_back_is_taken_before_fresh_room() {
        let mut units = vec![Unit::default(); UNITS as usize];
        let mut extents = Extents::new();
        extents.grow(&mut units);
        let [first, second] = [50, 60].map(|length| extents.take(length).unwrap());
        extents.give(first..first + 50, Kind::Used);
        assert_eq!(extents.take(40), Some(first));
        assert_eq!(extents.take(40), Some(second + 60));
    }
}
