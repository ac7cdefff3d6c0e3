//! When single fields of a hash end.
//!
//! For: their deadlines by field and in order, and hiding those that have passed until they are removed.
//! Not here: removing them, which primaries do (`keyspace`).

use crate::store::allocator::fitting;
use crate::store::gather::{Mover, Scattered};
use crate::store::item::OwnedItem;
use crate::store::packed::fits_flat;
use crate::store::{Collection, Score, SortedSet, SortedSetChange};

/// The deadlines of those fields that have one, Unix ms.
#[derive(Clone, Debug, Default)]
pub struct Deadlines {
    /// With deadlines for scores, which are exact up to 2⁵³; commands allow 2⁴⁶.
    fields: SortedSet,
    /// Fields whose deadline lies before this moment are hidden.
    now_ms: u64,
    hidden: usize,
}

fn deadline_of(score: Score) -> u64 {
    score.get() as u64
}

impl Deadlines {
    /// Number of fields with a deadline.
    #[must_use]
    pub fn len(&self) -> usize {
        self.fields.view().len()
    }

    /// No field has one.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of fields that are hidden.
    #[must_use]
    pub fn hidden(&self) -> usize {
        self.hidden
    }

    /// The deadline of a field.
    #[must_use]
    pub fn get(&self, field: &[u8]) -> Option<u64> {
        self.fields.view().score(field).map(deadline_of)
    }

    /// Asks for the memory of those of these fields.
    pub fn fetch<'n>(&self, fields: impl Iterator<Item = &'n [u8]>) {
        self.fields.view().fetch(fields);
    }

    /// Whether a field is hidden.
    #[must_use]
    pub fn hides(&self, field: &[u8]) -> bool {
        self.hidden > 0 && self.get(field).is_some_and(|deadline| deadline < self.now_ms)
    }

    /// Sets or takes away the deadline of a field. Whether they stay packed goes by the number of all `fields` of the hash,
    /// since a walk through it looks for the deadline of each.
    pub fn set(&mut self, field: &[u8], deadline_ms: Option<u64>, fields: usize) {
        if self
            .fields
            .view()
            .packed()
            .is_some_and(|items| !fits_flat(fields, items.bytes().len() + field.len()))
        {
            self.fields.unpack();
        }
        self.hidden -= usize::from(self.hides(field));
        if self.hidden == 0 {
            // The clock may have been set back since.
            self.now_ms = 0;
        }
        match deadline_ms.and_then(|deadline| Score::new(deadline as f64)) {
            Some(score) => {
                self.fields.put(field, score);
                self.hidden += usize::from(deadline_of(score) < self.now_ms);
            }
            None => self.fields.apply(&SortedSetChange::Remove { member: field.into() }),
        }
    }

    /// The earliest of all deadlines.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.fields.view().lowest().map(deadline_of)
    }

    /// Number of fields whose deadline lies before `now_ms`.
    #[must_use]
    pub fn count_due(&self, now_ms: u64) -> usize {
        if self.first().is_none_or(|first| first >= now_ms) {
            return 0;
        }
        self.fields.view().count_by_score(|score| deadline_of(score) < now_ms)
    }

    /// Hides those, and no other.
    pub fn hide(&mut self, now_ms: u64) {
        (self.hidden, self.now_ms) = (self.count_due(now_ms), now_ms);
    }

    /// At most `count` of those, the earliest first.
    pub fn due(&self, now_ms: u64, count: usize) -> Vec<OwnedItem> {
        let due = self.fields.view().upwards(0).take_while(|(_, score)| deadline_of(*score) < now_ms);
        due.take(count).map(|(field, _)| field.into()).collect()
    }

    /// What they hold on the heap, themselves included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        fitting(size_of::<Self>()) - size_of::<SortedSet>() + self.fields.heap_bytes()
    }
}

impl Scattered for Deadlines {
    fn gather(&mut self, mover: &mut Mover) {
        self.fields.gather(mover);
    }
}

impl PartialEq for Deadlines {
    fn eq(&self, other: &Self) -> bool {
        self.fields == other.fields
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_forms_tell_the_same(
            steps in proptest::collection::vec((0..12_u8, proptest::option::of(0..9_u64), 0..10_u64), 1..60),
        ) {
            let (mut growing, mut indexed) = (Deadlines::default(), Deadlines::default());
            for (fields, (field, deadline, now)) in steps.into_iter().enumerate() {
                let [one, other] = [(&mut growing, fields), (&mut indexed, usize::MAX)].map(|(it, fields)| {
                    it.set(&[field], deadline, fields);
                    assert_eq!(it.hidden(), it.count_due(it.now_ms));
                    it.hide(now);
                    assert_eq!((it.get(&[field]), it.hidden()), (deadline, it.due(now, usize::MAX).len()));
                    (it.clone(), it.first(), Vec::from_iter(it.due(now, 5).iter().map(|field| field.item()[0])))
                });
                prop_assert_eq!(one, other);
            }
        }
    }
}
