//! Reading a hash.
//!
//! For: all that can be asked of one, whichever form it has and wherever it lies.
//! Not here: its forms, and changing it (`hash`).

use either::Either;

use super::{Deadlines, Field, Form, Hash, Table};
use crate::store::collection::{Collection, Scan};
use crate::store::item::{Item, OwnedItem};
use crate::store::packed::{PackedRef, Word};
use crate::store::value::ValueRef;

/// A hash, borrowed: from its owner, or from the entry in which it lies.
#[derive(Clone, Copy, Debug)]
pub struct HashRef<'a> {
    form: FormRef<'a>,
    deadlines: Option<&'a Deadlines>,
}

#[derive(Clone, Copy, Debug)]
enum FormRef<'a> {
    Packed(PackedRef<'a>),
    Flat(PackedRef<'a>),
    Table(&'a Table),
}

/// A hash that is nothing but its items: field, value, field, value …
#[derive(Clone, Copy, Debug)]
pub(in crate::store) enum SmallHash<'a> {
    Packed(PackedRef<'a>),
    Flat(PackedRef<'a>),
}

impl SmallHash<'_> {
    /// An owned copy, in the room of this buffer.
    pub fn copy_into(self, buffer: Vec<u8>) -> Hash {
        let form = match self {
            Self::Packed(items) => Form::Packed(items.copy_into(buffer)),
            Self::Flat(items) => Form::Flat(items.copy_into(buffer)),
        };
        Hash { form, deadlines: None }
    }
}

impl<'a> From<SmallHash<'a>> for HashRef<'a> {
    fn from(small: SmallHash<'a>) -> Self {
        let form = match small {
            SmallHash::Packed(items) => FormRef::Packed(items),
            SmallHash::Flat(items) => FormRef::Flat(items),
        };
        Self { form, deadlines: None }
    }
}

impl<'a> HashRef<'a> {
    pub(in crate::store) fn fetch<'n>(self, names: impl Iterator<Item = &'n [u8]> + Clone) {
        self.deadlines.inspect(|deadlines| deadlines.fetch(names.clone()));
        if let FormRef::Table(table) = self.form {
            table.fields.fetch_named(names);
        }
    }

    pub(in crate::store) fn is_shared(self) -> bool {
        matches!(self.form, FormRef::Table(table) if table.fields.is_shared())
    }

    /// What it is, if it is small.
    pub(in crate::store) fn small(self) -> Option<SmallHash<'a>> {
        match (self.form, self.deadlines) {
            (FormRef::Packed(items), None) => Some(SmallHash::Packed(items)),
            (FormRef::Flat(items), None) => Some(SmallHash::Flat(items)),
            (FormRef::Table(_), _) | (_, Some(_)) => None,
        }
    }

    /// Field, value, field, value …, if it is packed or flat and hides none of them.
    #[must_use]
    pub fn packed(self) -> Option<PackedRef<'a>> {
        match self.form {
            FormRef::Packed(items) | FormRef::Flat(items) if self.hidden() == 0 => Some(items),
            FormRef::Packed(_) | FormRef::Flat(_) | FormRef::Table(_) => None,
        }
    }

    /// An owned copy; what a table holds is shared until one of the two changes it.
    #[must_use]
    pub fn to_hash(self) -> Hash {
        let form = match self.form {
            FormRef::Packed(items) => Form::Packed(items.to_packed()),
            FormRef::Flat(items) => Form::Flat(items.to_packed()),
            FormRef::Table(table) => Form::Table(Box::new(table.clone())),
        };
        Hash { form, deadlines: self.deadlines.cloned().map(Box::new) }
    }

    /// How it is kept, as a number for [`Hash::in_form`].
    #[must_use]
    pub fn form(self) -> u8 {
        self.is_table().into()
    }

    /// Number of fields.
    #[must_use]
    pub fn len(self) -> usize {
        self.total() - self.hidden()
    }

    /// Number of fields, hidden ones included.
    #[must_use]
    pub fn total(self) -> usize {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.len() / 2,
            FormRef::Table(table) => table.fields.len(),
        }
    }

    /// No fields, and no hidden ones.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.total() == 0
    }

    /// Number of fields that had ended at the last look, and are not removed yet.
    #[must_use]
    pub fn hidden(self) -> usize {
        self.deadlines.map_or(0, Deadlines::hidden)
    }

    fn hides(self, field: &[u8]) -> bool {
        self.deadlines.is_some_and(|deadlines| deadlines.hides(field))
    }

    /// The value of a field.
    #[must_use]
    pub fn get(self, field: &[u8]) -> Option<Item<'a>> {
        if self.hides(field) { None } else { self.find(field) }
    }

    /// The deadline of a field, Unix ms.
    #[must_use]
    pub fn deadline(self, field: &[u8]) -> Option<u64> {
        let deadlines = self.deadlines?;
        deadlines.get(field).filter(|_| !deadlines.hides(field))
    }

    /// The earliest deadline of a field, Unix ms.
    #[must_use]
    pub fn next_deadline(self) -> Option<u64> {
        self.deadlines?.first()
    }

    /// Whether all fields have a deadline before `now_ms`.
    #[must_use]
    pub fn is_over(self, now_ms: u64) -> bool {
        let Some(deadlines) = self.deadlines else { return false };
        deadlines.len() == self.total() && deadlines.count_due(now_ms) == self.total()
    }

    /// At most `count` of the fields whose deadline lies before `now_ms`, the earliest first.
    #[must_use]
    pub fn due(self, now_ms: u64, count: usize) -> Vec<OwnedItem> {
        self.deadlines.map_or_else(Vec::new, |deadlines| deadlines.due(now_ms, count))
    }

    pub(super) fn find(self, field: &[u8]) -> Option<Item<'a>> {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.partner(field).map(Item::from),
            FormRef::Table(table) => table.find(field).map(|(_, value)| value),
        }
    }

    /// The field with this index in the hash's order, unless it is hidden.
    #[must_use]
    pub fn nth(self, index: usize) -> Option<(Item<'a>, Item<'a>)> {
        self.at(index).filter(|(field, _)| !self.hides(field))
    }

    /// The fields of a step that [`Self::scan`] has given, but for hidden ones.
    pub fn scanned(self, scan: &Scan) -> impl Iterator<Item = (Item<'a>, Item<'a>)> {
        let all = scan.items(self.all(), move |index| self.at(index));
        all.filter(move |(field, _)| !self.hides(field))
    }

    fn at(self, index: usize) -> Option<(Item<'a>, Item<'a>)> {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.pair(index).map(spelled),
            FormRef::Table(table) => table.fields.get(index).map(Field::parts),
        }
    }

    /// The field with this index in the hash's order, with its value and deadline; hidden or not.
    #[must_use]
    pub fn whole(self, index: usize) -> Option<(Item<'a>, Item<'a>, Option<u64>)> {
        let (field, value) = self.at(index)?;
        Some((field, value, self.deadlines.and_then(|deadlines| deadlines.get(&field))))
    }

    /// The index of a field in the hash's order; hidden or not.
    #[must_use]
    pub fn index_of(self, field: &[u8]) -> Option<usize> {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.position::<2>(field),
            FormRef::Table(table) => table.fields.find(field),
        }
    }

    /// Whether it is a table, flat or not.
    #[must_use]
    pub fn is_table(self) -> bool {
        !matches!(self.form, FormRef::Packed(_))
    }

    /// Fields and values, in the hash's order.
    pub fn iter(self) -> impl Iterator<Item = (Item<'a>, Item<'a>)> {
        self.all().filter(move |(field, _)| !self.hides(field))
    }

    /// The deadlines of all fields, in the hash's order; `None` if no field has one.
    pub fn deadlines(self) -> Option<impl Iterator<Item = Option<u64>>> {
        let deadlines = self.deadlines?;
        Some(self.all().map(move |(field, _)| deadlines.get(&field)))
    }

    /// Fields and values, hidden ones included, in the hash's order.
    pub fn all(self) -> impl Iterator<Item = (Item<'a>, Item<'a>)> {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => Either::Left(packed.pairs().map(spelled)),
            FormRef::Table(table) => Either::Right(table.fields.iter().map(Field::parts)),
        }
    }

    /// The next fields of a walk, by their indexes: from the end downwards, so that what a removal moves was seen.
    /// A packed hash is walked in one step.
    #[must_use]
    pub fn scan(self, cursor: u64, count: usize) -> Scan {
        match self.form {
            FormRef::Packed(_) => Scan::whole(self.total()),
            FormRef::Flat(_) | FormRef::Table(_) => Scan::downwards(self.total(), cursor, count),
        }
    }

    /// Bytes of all fields and values, or somewhat more.
    #[must_use]
    pub fn text_bytes(self) -> usize {
        match self.form {
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.text_bytes(),
            FormRef::Table(table) => table.bytes,
        }
    }

    /// Bytes of all fields without their values; of a small one, with them.
    #[must_use]
    pub fn name_bytes(self) -> usize {
        if let FormRef::Table(table) = self.form { table.name_bytes } else { self.text_bytes() }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self.form {
            FormRef::Packed(_) if self.deadlines.is_some() => "listpackex",
            FormRef::Packed(_) => "listpack",
            FormRef::Flat(_) | FormRef::Table(_) => "hashtable",
        }
    }
}

#[inline]
fn spelled<'a>((field, value): (Word<'a>, Word<'a>)) -> (Item<'a>, Item<'a>) {
    (field.into(), value.into())
}

impl Collection for Hash {
    type Ref<'a> = HashRef<'a>;

    fn of(value: ValueRef<'_>) -> Option<HashRef<'_>> {
        if let ValueRef::Hash(hash) = value { Some(hash) } else { None }
    }

    fn view(&self) -> HashRef<'_> {
        let form = match &self.form {
            Form::Packed(items) => FormRef::Packed(items.as_ref()),
            Form::Flat(items) => FormRef::Flat(items.as_ref()),
            Form::Table(table) => FormRef::Table(table),
        };
        HashRef { form, deadlines: self.deadlines.as_deref() }
    }

    fn count(found: HashRef<'_>) -> usize {
        found.len()
    }

    fn shared(found: HashRef<'_>) -> Option<Self> {
        // Each field that expires meanwhile would have blocks copied, with which no sweep reckons.
        found.deadlines().is_none().then(|| found.to_hash())
    }
}

impl PartialEq for HashRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.total() == other.total()
            && self.deadlines == other.deadlines
            && self.all().all(|(field, value)| other.find(&field) == Some(value))
    }
}

impl Eq for HashRef<'_> {}
