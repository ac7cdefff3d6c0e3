//! The full state of a collection, as bytes.
//!
//! For: chunks, repairs, and commands that make a whole collection.
//! Not here: changes inside one (`change`).
//!
//! ```text
//! state = kind + 16 * form | varint number of items | items       item = varint length, bytes
//! hash  = field value field value … [deadlines]      deadlines: of each field, varint deadline + 1, or 0
//! list  = item item …
//! stream: see `store::xstream::parts`
//! set   = member member …
//! sorted set = member score member score …                   score = 8 bytes, little-endian, not NaN
//! ```
//! The form is that in which the collection is kept (a hash or sorted set, 1: a table; a set, 1: packed, 2: a table).
//! It does not follow from the items: what has shrunk stays a table, and the order after the next change hangs on it.
//! What is read is checked whole, so that making a value of it cannot fail.

use bytes::{BufMut, BytesMut};

use super::EffectError;
use super::codec::{put_bytes, put_varint, take_byte, take_bytes, take_length, take_varint};
use crate::store::sieve::Sieve;
use crate::store::{Hash, Item, Kind, Score, Set, SortedSet, Source, Stream, StringRef, Value, ValueRef};

/// A collection's state, still as bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct State<'a> {
    kind: Kind,
    form: u8,
    count: usize,
    items: &'a [u8],
}

/// Appends a collection's state; a string has none.
pub(super) fn put(out: &mut BytesMut, value: ValueRef<'_>) {
    match value {
        ValueRef::String(_) => debug_assert!(false, "a string is a value, not a state"),
        ValueRef::Hash(hash) => {
            let deadlines = hash.deadlines();
            head(out, Kind::Hash, hash.form(), 2 * hash.total() + usize::from(deadlines.is_some()));
            match hash.packed() {
                Some(items) => items.iter().for_each(|item| put_string(out, item.into())),
                None => hash.all().for_each(|(field, value)| {
                    put_bytes(out, &field);
                    put_bytes(out, &value);
                }),
            }
            if let Some(deadlines) = deadlines {
                put_bytes(out, &put_deadlines(deadlines));
            }
        }
        ValueRef::List(list) => {
            head(out, Kind::List, 0, list.len());
            for block in list.blocks_of(list.span(0..list.len())) {
                block.words().for_each(|item| put_string(out, item.into()));
            }
        }
        ValueRef::Stream(stream) => {
            head(out, Kind::Stream, 0, stream.parts_len());
            stream.parts(|head, tail| {
                put_varint(out, (head.len() + tail.len()) as u64);
                out.put_slice(head);
                out.put_slice(&tail);
            });
        }
        ValueRef::Set(set) => {
            head(out, Kind::Set, set.form(), set.len());
            set.iter().for_each(|member| put_string(out, member));
        }
        ValueRef::SortedSet(set) => {
            head(out, Kind::SortedSet, set.form(), 2 * set.len());
            set.iter().for_each(|(member, score)| {
                put_bytes(out, &member);
                put_bytes(out, &score.to_bytes());
            });
        }
    }
}

#[inline(always)]
fn put_string(out: &mut BytesMut, string: StringRef<'_>) {
    put_bytes(out, string.spelled(&mut itoa::Buffer::new()));
}

/// The deadlines of fields, in the order of the fields.
pub(super) fn put_deadlines(deadlines: impl Iterator<Item = Option<u64>>) -> BytesMut {
    let mut part = BytesMut::new();
    deadlines.for_each(|deadline| put_varint(&mut part, deadline.map_or(0, |at| at.saturating_add(1))));
    part
}

/// Largest number of a form.
const FORM_MAX: u8 = 2;

fn head(out: &mut BytesMut, kind: Kind, form: u8, items: usize) {
    out.put_u8(kind as u8 | form << 4);
    put_varint(out, items as u64);
}

impl<'a> State<'a> {
    /// Appends the bytes that it was read from.
    pub(super) fn put(&self, out: &mut BytesMut) {
        head(out, self.kind, self.form, self.count);
        out.put_slice(self.items);
    }

    /// Takes a state from the front of `input`.
    pub(super) fn take(input: &mut &'a [u8]) -> Result<Self, EffectError> {
        let byte = take_byte(input)?;
        let form = byte >> 4;
        let kind = Kind::ALL.into_iter().find(|known| *known as u8 == byte & 0xf && form <= FORM_MAX);
        let kind = kind.ok_or(EffectError::Malformed)?;
        let count = take_length(input)?;
        let start = *input;
        for _ in 0..count {
            take_bytes(input)?;
        }
        let state = Self { kind, form, count, items: &start[..start.len() - input.len()] };
        if state.is_whole() { Ok(state) } else { Err(EffectError::Malformed) }
    }

    fn is_whole(&self) -> bool {
        match self.kind {
            Kind::Hash => {
                let fields = self.count / 2;
                let mut deadlines = self.items().skip(2 * fields).take(self.count % 2).map(take_deadlines);
                fields > 0 && deadlines.all(|found| found.is_some_and(|all| all.len() == fields))
            }
            Kind::List => self.count > 0,
            Kind::Stream => Stream::are_parts(self.items()),
            Kind::Set => self.count > 0,
            Kind::SortedSet => {
                let mut scores = self.items().skip(1).step_by(2);
                self.count > 0
                    && self.count.is_multiple_of(2)
                    && scores.all(|score| Score::from_bytes(score).is_some())
            }
        }
    }

    /// The items, in order.
    fn items(&self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.items;
        std::iter::from_fn(move || take_bytes(&mut rest).ok())
    }

    /// Those of a sorted set.
    fn scored(&self) -> impl Iterator<Item = (&'a [u8], Score)> {
        let mut items = self.items();
        std::iter::from_fn(move || Some((items.next()?, Score::from_bytes(items.next()?)?)))
    }

    /// The long items that a collection keeps as they are.
    pub fn long_items(&self) -> impl Iterator<Item = &'a [u8]> {
        let kind = self.kind;
        let is_kept = move |index: usize, item: &[u8]| match kind {
            Kind::Hash => index % 2 == 1,
            Kind::Stream => Stream::is_block(item),
            Kind::List | Kind::Set | Kind::SortedSet => true,
        };
        let long = self.items().enumerate().filter(|(_, item)| Item::Plain(item).is_long());
        long.filter_map(move |(index, item)| is_kept(index, item).then_some(item))
    }

    /// What kind of collection it is.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The collection. Long items that `source` allows to keep are not copied.
    #[must_use]
    pub fn to_value(&self, source: &Source) -> Value {
        let empty = match self.kind {
            Kind::Hash => Value::Hash(Box::new(Hash::in_form(self.form, self.count / 2))),
            Kind::Set => Value::Set(Box::new(Set::in_form(self.form, self.count))),
            Kind::SortedSet if self.form != 0 && self.long_items().next().is_none() => {
                let pairs = self.scored().map(|(member, score)| (member.into(), score));
                return Value::SortedSet(Box::new(SortedSet::table_of(pairs, self.count / 2)));
            }
            Kind::SortedSet => Value::SortedSet(Box::new(SortedSet::in_form(self.form))),
            Kind::List | Kind::Stream => self.kind.empty(),
        };
        // A packed item has its length at both ends.
        empty.filled(self.items.len() + self.count, |value| {
            // A stream that is none stays empty.
            let _ = self.append_to(value, source);
        })
    }

    /// Adds its items behind those of a collection of the same kind; whether they fit there.
    #[must_use]
    pub fn append_to(&self, value: &mut Value, source: &Source) -> bool {
        let (mut items, mut names) = (self.items(), Sieve::new(value.is_over()));
        match (self.kind, value) {
            (Kind::Hash, Value::Hash(hash)) => {
                for _ in 0..self.count / 2 {
                    let Some((field, value)) = items.next().zip(items.next()) else { break };
                    source.as_item(value, |value| hash.set(field, value, names.is_new(field)));
                }
                let deadlines = items.next().and_then(take_deadlines).unwrap_or_default();
                for (deadline_ms, field) in deadlines.into_iter().zip(self.items().step_by(2)) {
                    if deadline_ms.is_some() {
                        hash.set_deadline(field, deadline_ms);
                    }
                }
                true
            }
            (Kind::List, Value::List(list)) => {
                list.extend(items, source);
                true
            }
            (Kind::Stream, Value::Stream(stream)) => stream.append_parts(items, source),
            (Kind::Set, Value::Set(set)) => {
                items.for_each(|item| source.as_item(item, |member| set.keep(member, names.is_new(item))));
                true
            }
            (Kind::SortedSet, Value::SortedSet(set)) => {
                for (member, score) in self.scored() {
                    source.as_item(member, |item| set.keep(item, score, names.is_new(member)));
                }
                true
            }
            _ => false,
        }
    }
}

/// Deadlines of fields, in the order of the fields.
fn take_deadlines(mut part: &[u8]) -> Option<Vec<Option<u64>>> {
    let mut deadlines = Vec::new();
    while !part.is_empty() {
        deadlines.push(take_varint(&mut part).ok()?.checked_sub(1));
    }
    Some(deadlines)
}

#[cfg(test)]
mod tests;
