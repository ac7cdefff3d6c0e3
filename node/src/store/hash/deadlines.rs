//! When single fields of a hash end.
//!
//! For: their deadlines by field and in order, and hiding those that have passed until they are removed.
//! Not here: removing them, which primaries do (`keyspace`).

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::store::allocator::fitting;
use crate::store::equal::are_equal;
use crate::store::gather::Mover;
use crate::store::members::Members;
use crate::store::packed::{Packed, fits_flat};
use crate::store::tree;

/// The deadlines of those fields that have one, Unix ms.
#[derive(Clone, Debug, Default)]
pub struct Deadlines {
    form: Form,
    /// Fields whose deadline lies before this moment are hidden.
    now_ms: u64,
    hidden: usize,
}

#[derive(Clone, Debug)]
enum Form {
    /// Field, deadline, field, deadline …, in the order of [`Indexes::by_time`].
    Flat(Packed),
    Indexed(Box<Indexes>),
}

impl Default for Form {
    fn default() -> Self {
        Self::Flat(Packed::default())
    }
}

#[derive(Clone, Debug, Default)]
struct Indexes {
    by_field: Members<(Arc<[u8]>, u64)>,
    by_time: BTreeSet<(u64, Arc<[u8]>)>,
    /// Bytes of the fields.
    names: usize,
}

impl Indexes {
    /// Gives the deadline that the field had.
    fn set(&mut self, field: &[u8], deadline_ms: Option<u64>) -> Option<u64> {
        let (name, old) =
            self.by_field.find(field).and_then(|index| self.by_field.swap_remove(index)).unzip();
        if let Some(listed) = old.zip(name.clone()) {
            self.names -= field.len();
            self.by_time.remove(&listed);
        }
        if let Some(deadline) = deadline_ms {
            let name = name.unwrap_or_else(|| field.into());
            self.names += name.len();
            self.by_time.insert((deadline, Arc::clone(&name)));
            self.by_field.push((name, deadline));
        }
        old
    }

    fn heap_bytes(&self) -> usize {
        // A field's own allocation has two counters, and is rounded up.
        const EACH: usize = 16 + 8;
        let len = self.by_field.len();
        fitting(size_of::<Self>())
            + self.names
            + len * EACH
            + tree::bytes::<(u64, Arc<[u8]>), ()>(len)
            + self.by_field.heap_bytes()
    }
}

fn deadline_of(item: Option<&[u8]>) -> Option<u64> {
    item?.try_into().ok().map(u64::from_le_bytes)
}

/// The deadlines of the flat form, with their fields.
fn pairs(items: &Packed) -> impl Iterator<Item = (u64, &[u8])> {
    let mut items = items.iter();
    std::iter::from_fn(move || items.next().and_then(|field| Some((deadline_of(items.next())?, field))))
}

/// As [`Indexes::set`].
fn set_flat(items: &mut Packed, field: &[u8], deadline_ms: Option<u64>) -> Option<u64> {
    let index = items.as_ref().position(field, 2);
    let old = index.and_then(|index| deadline_of(items.get(2 * index + 1)));
    if let Some(index) = index {
        items.remove(2 * index, 2);
    }
    if let Some(deadline) = deadline_ms {
        let index = pairs(items).take_while(|pair| *pair < (deadline, field)).count();
        items.insert(2 * index, [field, &deadline.to_le_bytes()]);
    }
    old
}

impl Deadlines {
    /// Number of fields with a deadline.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Flat(items) => items.len() / 2,
            Form::Indexed(indexes) => indexes.by_field.len(),
        }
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
        match &self.form {
            Form::Flat(items) => {
                pairs(items).find(|(_, name)| are_equal(name, field)).map(|(deadline, _)| deadline)
            }
            Form::Indexed(indexes) => indexes.by_field.named(field).map(|(_, deadline)| *deadline),
        }
    }

    /// Whether a field is hidden.
    #[must_use]
    pub fn hides(&self, field: &[u8]) -> bool {
        self.hidden > 0 && self.get(field).is_some_and(|deadline| deadline < self.now_ms)
    }

    /// Sets or takes away the deadline of a field. Whether they stay flat goes by the number of all `fields` of the hash,
    /// since a walk through it looks for the deadline of each.
    pub fn set(&mut self, field: &[u8], deadline_ms: Option<u64>, fields: usize) {
        if let Form::Flat(items) = &self.form
            && !fits_flat(fields, items.bytes() + field.len())
        {
            let mut indexes = Box::<Indexes>::default();
            for (deadline, name) in pairs(items) {
                indexes.set(name, Some(deadline));
            }
            self.form = Form::Indexed(indexes);
        }
        let old = match &mut self.form {
            Form::Flat(items) => set_flat(items, field, deadline_ms),
            Form::Indexed(indexes) => indexes.set(field, deadline_ms),
        };
        let hidden = |deadline: Option<u64>| usize::from(deadline.is_some_and(|it| it < self.now_ms));
        self.hidden = self.hidden + hidden(deadline_ms) - hidden(old);
    }

    /// The earliest and the latest of all deadlines.
    #[must_use]
    pub fn ends(&self) -> Option<(u64, u64)> {
        match &self.form {
            Form::Flat(items) => deadline_of(items.get(1)).zip(deadline_of(items.iter().next_back())),
            Form::Indexed(indexes) => Some((indexes.by_time.first()?.0, indexes.by_time.last()?.0)),
        }
    }

    /// Hides the fields whose deadline lies before `now_ms`, and no other.
    pub fn hide(&mut self, now_ms: u64) {
        let (earlier, later) = (self.now_ms.min(now_ms), self.now_ms.max(now_ms));
        let between = match &self.form {
            Form::Flat(items) => {
                pairs(items).filter(|(deadline, _)| (earlier..later).contains(deadline)).count()
            }
            Form::Indexed(indexes) => {
                indexes.by_time.range((earlier, Arc::default())..(later, Arc::default())).count()
            }
        };
        self.hidden = if now_ms > self.now_ms { self.hidden + between } else { self.hidden - between };
        self.now_ms = now_ms;
    }

    /// At most `count` of the fields whose deadline lies before `now_ms`, the earliest first.
    pub fn due(&self, now_ms: u64, count: usize) -> Vec<Arc<[u8]>> {
        match &self.form {
            Form::Flat(items) => {
                let due = pairs(items).take_while(|(deadline, _)| *deadline < now_ms);
                due.take(count).map(|(_, field)| field.into()).collect()
            }
            Form::Indexed(indexes) => {
                let due = indexes.by_time.range(..(now_ms, Arc::default()));
                due.take(count).map(|(_, field)| Arc::clone(field)).collect()
            }
        }
    }

    /// An estimate of what they hold on the heap, themselves included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        fitting(size_of::<Self>())
            + match &self.form {
                Form::Flat(items) => items.heap_bytes(),
                Form::Indexed(indexes) => indexes.heap_bytes(),
            }
    }

    /// Moves flat ones, if they are scattered.
    pub fn gather(&mut self, mover: &mut Mover) {
        if let Form::Flat(items) = &mut self.form {
            items.gather(mover);
        }
    }
}

impl PartialEq for Deadlines {
    fn eq(&self, other: &Self) -> bool {
        let is_there = |deadline, field: &[u8]| other.get(field) == Some(deadline);
        self.len() == other.len()
            && match &self.form {
                Form::Flat(items) => pairs(items).all(|(deadline, field)| is_there(deadline, field)),
                Form::Indexed(indexes) => {
                    indexes.by_time.iter().all(|(deadline, field)| is_there(*deadline, field))
                }
            }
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
                    it.hide(now);
                    assert_eq!((it.get(&[field]), it.hidden()), (deadline, it.due(now, usize::MAX).len()));
                    (it.clone(), it.ends(), it.due(now, 5))
                });
                prop_assert_eq!(one, other);
            }
        }
    }
}
