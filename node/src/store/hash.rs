//! Hashes: fields with values.
//!
//! For: the data of `HSET` and kin; small ones packed, larger ones in a table. Fields may have deadlines (`deadlines`).
//! Not here: reading one (`view`), what a command means (`command::hash`), bytes between nodes (`replication::effect`).
//!
//! Fields keep an order: that in which they came, except that in a table the last takes the place of one that is removed.
//! It follows from the changes alone, so it is the same on all copies, and a walk from the end (`scan`) goes on at
//! another copy without missing a field.

use super::collection::Collection;
use super::gather::{Mover, Scattered};
use super::item::Item;
use super::members::{Members, Shelves};
use super::packed::{Packed, Word, fits_flat, fits_flat_again};
use deadlines::Deadlines;
use field::Field;
pub use view::HashRef;
pub(super) use view::SmallHash;

mod deadlines;
mod field;
mod view;

/// Most fields, and longest field or value in bytes, of a packed hash (Redis' defaults).
pub const PACKED_FIELDS_MAX: usize = 512;
/// See [`PACKED_FIELDS_MAX`].
pub const PACKED_ITEM_BYTES_MAX: usize = 64;

/// A hash. Two are equal if they have the same fields with the same values and deadlines.
///
/// Fields whose deadline has passed are hidden from readers ([`Self::hide`]), until a primary removes them.
#[derive(Clone, Debug, Default)]
pub struct Hash {
    form: Form,
    /// Only where a field has one.
    deadlines: Option<Box<Deadlines>>,
}

#[derive(Clone, Debug)]
enum Form {
    /// Field, value, field, value …
    Packed(Packed),
    /// The same of a table that is small. Clients and other nodes cannot tell it from one.
    Flat(Packed),
    Table(Box<Table>),
}

#[derive(Clone, Debug, Default)]
struct Table {
    fields: Members<Shelves<Field>>,
    /// Of all names and values.
    bytes: usize,
    /// Of the names alone.
    name_bytes: usize,
}

impl Table {
    /// The index of a field, and its value.
    fn find(&self, name: &[u8]) -> Option<(usize, Item<'_>)> {
        let index = self.fields.find(name)?;
        Some((index, Field::parts(self.fields.get(index)?).1))
    }

    fn with_room(fields: usize) -> Self {
        Self { fields: Members::with_room(fields), ..Self::default() }
    }

    /// Adds a field that it lacks.
    fn push(&mut self, name: &[u8], value: Item<'_>) {
        self.bytes += name.len() + value.len();
        self.name_bytes += name.len();
        self.fields.push(Field::string(name, value));
    }

    fn set(&mut self, name: &[u8], value: Item<'_>) {
        let Some((index, old)) = self.find(name).map(|(index, old)| (index, old.len())) else {
            return self.push(name, value);
        };
        self.bytes = self.bytes + value.len() - old;
        match self.fields.get(index).filter(|_| old == value.len() && !value.is_long()) {
            Some(string) => self.fields.overwrite(index, Field::bounds(string).end, &value),
            None => self.fields.replace(index, Field::string(name, value)),
        }
    }

    fn delete(&mut self, name: &[u8]) {
        if let Some((index, value)) = self.find(name) {
            self.bytes -= name.len() + value.len();
            self.name_bytes -= name.len();
            self.fields.swap_remove(index);
        }
    }
}

/// What happens to a hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashChange<'a> {
    /// The field has this value now, and no deadline.
    Set {
        /// The field.
        field: &'a [u8],
        /// Its value.
        value: Item<'a>,
    },
    /// The field has this value now; its deadline stays.
    Update {
        /// The field.
        field: &'a [u8],
        /// Its value.
        value: Item<'a>,
    },
    /// The field is gone.
    Delete {
        /// The field.
        field: &'a [u8],
    },
    /// The field, if it is there, has this deadline now.
    Deadline {
        /// The field.
        field: &'a [u8],
        /// Unix ms; `None` if it has none.
        deadline_ms: Option<u64>,
    },
}

impl Default for Form {
    fn default() -> Self {
        Self::Packed(Packed::default())
    }
}

impl Hash {
    /// An empty one that is kept so, as long as what comes into it allows; that will be so many fields.
    #[must_use]
    pub fn in_form(form: u8, fields: usize) -> Self {
        match form {
            0 => Self::default(),
            _ if fits_flat(fields, 0) => Self::table(),
            _ => Self { form: Form::Table(Box::new(Table::with_room(fields))), deadlines: None },
        }
    }

    /// Hides the fields whose deadline lies before `now_ms`, and no other.
    pub fn hide(&mut self, now_ms: u64) {
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.hide(now_ms);
        }
    }

    /// An empty one that never was packed.
    #[must_use]
    pub fn table() -> Self {
        Self { form: Form::Flat(Packed::default()), deadlines: None }
    }

    /// Does what a primary did.
    pub fn apply(&mut self, change: &HashChange<'_>) {
        match *change {
            HashChange::Set { field, value } => self.set(field, value, false),
            HashChange::Update { field, value } => self.set_value(field, value, false),
            HashChange::Delete { field } => {
                self.set_deadline(field, None);
                self.delete(field);
            }
            HashChange::Deadline { field, deadline_ms } => {
                if self.view().deadline(field).is_some() || self.view().find(field).is_some() {
                    self.set_deadline(field, deadline_ms);
                }
            }
        }
    }

    /// Gives a field that is there a deadline, Unix ms, or none.
    pub fn set_deadline(&mut self, field: &[u8], deadline_ms: Option<u64>) {
        if deadline_ms.is_none() && self.deadlines.is_none() {
            return;
        }
        let (fields, deadlines) = (self.view().total(), self.deadlines.get_or_insert_default());
        deadlines.set(field, deadline_ms, fields);
        if deadlines.is_empty() {
            self.deadlines = None;
        }
    }

    /// Gives a field a value and no deadline; one that `is_new` is not searched for, and is there twice if it was not new.
    pub fn set(&mut self, field: &[u8], value: Item<'_>, is_new: bool) {
        self.set_deadline(field, None);
        self.set_value(field, value, is_new);
    }

    fn set_value(&mut self, field: &[u8], value: Item<'_>, is_new: bool) {
        if let Form::Packed(items) = &mut self.form
            && field.len().max(value.len()) > PACKED_ITEM_BYTES_MAX
        {
            self.form = Form::Flat(std::mem::take(items));
        }
        let is_flat = matches!(self.form, Form::Flat(_));
        let items = match &mut self.form {
            Form::Packed(items) | Form::Flat(items) => items,
            Form::Table(table) if is_new => return table.push(field, value),
            Form::Table(table) => return table.set(field, value),
        };
        let index = if is_new { None } else { items.as_ref().position::<2>(field) };
        let fields = items.len() / 2 + usize::from(index.is_none());
        let words = [field, &value].map(Word::from);
        let bytes = || match index.and_then(|index| items.get(2 * index + 1)) {
            Some(old) => items.bytes() - old.packed_bytes() + words[1].packed_bytes(),
            None => items.bytes() + words[0].packed_bytes() + words[1].packed_bytes(),
        };
        let fits = if is_flat { fits_flat(fields, bytes()) } else { fields <= PACKED_FIELDS_MAX };
        match index {
            Some(index) if fits => items.replace(2 * index + 1, words[1]),
            None if fits => items.insert(items.len(), words),
            _ => {
                self.unpack();
                self.set_value(field, value, is_new);
            }
        }
    }

    /// Becomes a table, in the same order.
    fn unpack(&mut self) {
        let mut table = Box::new(Table::with_room(self.view().total()));
        self.view().all().for_each(|(field, value)| table.push(&field, value));
        self.form = Form::Table(table);
    }

    fn delete(&mut self, field: &[u8]) {
        let index = |items: &Packed| items.as_ref().position::<2>(field);
        match &mut self.form {
            Form::Packed(items) if let Some(index) = index(items) => items.remove(2 * index, 2),
            Form::Flat(items) if let Some(index) = index(items) => items.swap_remove(index, 2),
            Form::Packed(_) | Form::Flat(_) => {}
            Form::Table(table) => {
                let is_small = fits_flat_again(table.fields.len(), table.bytes);
                table.delete(field);
                if is_small {
                    let mut items = Packed::default();
                    for (field, value) in table.fields.iter().map(Field::parts) {
                        items.insert(items.len(), [&*field, &value].map(Word::from));
                    }
                    self.form = Form::Flat(items);
                }
            }
        }
    }

    /// Where its items are, while they are packed.
    pub(super) fn buffer_mut(&mut self) -> Option<&mut Vec<u8>> {
        if let Form::Packed(packed) | Form::Flat(packed) = &mut self.form {
            Some(packed.buffer_mut())
        } else {
            None
        }
    }

    /// What it holds on the heap, itself included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let deadlines = self.deadlines.as_ref().map_or(0, |deadlines| deadlines.heap_bytes());
        size_of::<Self>()
            + deadlines
            + match &self.form {
                Form::Packed(packed) | Form::Flat(packed) => packed.heap_bytes(),
                Form::Table(table) => size_of::<Table>() + table.fields.heap_bytes(),
            }
    }
}

impl Scattered for Hash {
    fn gather(&mut self, mover: &mut Mover) {
        if let Some(deadlines) = &mut self.deadlines {
            mover.boxed(deadlines).gather(mover);
        }
        match &mut self.form {
            Form::Packed(packed) | Form::Flat(packed) => packed.gather(mover),
            Form::Table(table) => mover.boxed(table).fields.gather(mover),
        }
    }
}

impl PartialEq for Hash {
    fn eq(&self, other: &Self) -> bool {
        self.view() == other.view()
    }
}

impl Eq for Hash {}

#[cfg(test)]
mod tests;
