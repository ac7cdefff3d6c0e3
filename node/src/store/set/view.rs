//! A set as its readers see it, in whichever form and wherever it lies.
//!
//! For: finding, walking and counting members.
//! Not here: the forms, and what changes a set (`set`).

use super::{Form, Member, Set, Table};
use crate::store::collection::Scan;
use crate::store::int_set::IntSetRef;
use crate::store::integer;
use crate::store::item::{Item, OwnedItem};
use crate::store::members::Layout;
use crate::store::packed::PackedRef;
use crate::store::value::StringRef;

/// A set, borrowed: from its owner, or from the entry in which it lies.
#[derive(Clone, Copy, Debug)]
pub struct SetRef<'a>(pub(super) FormRef<'a>);

#[derive(Clone, Copy, Debug)]
pub(super) enum FormRef<'a> {
    Integers(IntSetRef<'a>),
    Packed(PackedRef<'a>),
    Flat(PackedRef<'a>),
    Table(&'a Table),
}

/// What a small set is.
#[derive(Clone, Copy, Debug)]
pub enum SmallSet<'a> {
    /// Integers.
    Integers(IntSetRef<'a>),
    /// Member, member …
    Packed(PackedRef<'a>),
    /// The same of a table.
    Flat(PackedRef<'a>),
}

impl SmallSet<'_> {
    /// An owned copy, in the room of this buffer.
    pub(in crate::store) fn copy_into(self, buffer: Vec<u8>) -> Set {
        Set(match self {
            Self::Integers(integers) => Form::Integers(integers.copy_into(buffer)),
            Self::Packed(items) => Form::Packed(items.copy_into(buffer)),
            Self::Flat(items) => Form::Flat(items.copy_into(buffer)),
        })
    }
}

impl<'a> From<SmallSet<'a>> for SetRef<'a> {
    fn from(small: SmallSet<'a>) -> Self {
        Self(match small {
            SmallSet::Integers(integers) => FormRef::Integers(integers),
            SmallSet::Packed(items) => FormRef::Packed(items),
            SmallSet::Flat(items) => FormRef::Flat(items),
        })
    }
}

impl<'a> SetRef<'a> {
    pub(in crate::store) fn fetch<'n>(self, names: impl Iterator<Item = &'n [u8]>) {
        if let FormRef::Table(table) = self.0 {
            table.members.fetch_named(names);
        }
    }

    pub(in crate::store) fn is_shared(self) -> bool {
        matches!(self.0, FormRef::Table(table) if table.members.is_shared())
    }

    /// What it is, if it is small.
    #[must_use]
    pub fn small(self) -> Option<SmallSet<'a>> {
        match self.0 {
            FormRef::Integers(integers) => Some(SmallSet::Integers(integers)),
            FormRef::Packed(items) => Some(SmallSet::Packed(items)),
            FormRef::Flat(items) => Some(SmallSet::Flat(items)),
            FormRef::Table(_) => None,
        }
    }

    /// An owned copy; what a table holds is shared until one of the two changes it.
    #[must_use]
    pub fn to_set(self) -> Set {
        Set(match self.0 {
            FormRef::Integers(integers) => Form::Integers(integers.to_int_set()),
            FormRef::Packed(items) => Form::Packed(items.to_packed()),
            FormRef::Flat(items) => Form::Flat(items.to_packed()),
            FormRef::Table(table) => Form::Table(Box::new(table.clone())),
        })
    }

    /// How it is kept, as a number for [`Set::in_form`].
    #[must_use]
    pub fn form(self) -> u8 {
        match self.0 {
            FormRef::Integers(_) => 0,
            FormRef::Packed(_) => 1,
            FormRef::Flat(_) | FormRef::Table(_) => 2,
        }
    }

    /// Number of members.
    #[must_use]
    pub fn len(self) -> usize {
        match self.0 {
            FormRef::Integers(integers) => integers.len(),
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.len(),
            FormRef::Table(table) => table.members.len(),
        }
    }

    /// No members.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether it is a member.
    #[must_use]
    pub fn contains(self, member: &[u8]) -> bool {
        match self.0 {
            FormRef::Integers(integers) => {
                integer::parse(member).is_some_and(|number| integers.contains(number))
            }
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.position::<1>(member).is_some(),
            FormRef::Table(table) => table.members.find(member).is_some(),
        }
    }

    /// Is a member found by comparing it with one after the other? Such a set has 128 at most.
    #[must_use]
    pub fn is_searched(self) -> bool {
        matches!(self.0, FormRef::Packed(_) | FormRef::Flat(_))
    }

    /// Whether it is a member, however it is kept elsewhere.
    #[must_use]
    pub fn has(self, member: StringRef<'_>) -> bool {
        match (self.0, member) {
            (FormRef::Integers(integers), StringRef::Integer(number)) => integers.contains(number),
            _ => self.contains(member.spelled(&mut itoa::Buffer::new())),
        }
    }

    /// The member with this index in the set's order.
    #[must_use]
    pub fn nth(self, index: usize) -> Option<StringRef<'a>> {
        match self.0 {
            FormRef::Integers(integers) => integers.get(index).map(StringRef::Integer),
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.get(index).map(StringRef::from),
            FormRef::Table(table) => table.members.get(index).map(Member::name).map(StringRef::Bytes),
        }
    }

    /// The same, to be kept; a long one is not copied.
    #[must_use]
    pub fn member_at(self, index: usize) -> Option<OwnedItem> {
        self.table_item(index)
            .map(OwnedItem::from)
            .or_else(|| Some(Item::Plain(self.nth(index)?.spelled(&mut itoa::Buffer::new())).into()))
    }

    /// The member of a table with this index, held if it is long.
    #[must_use]
    pub fn table_item(self, index: usize) -> Option<Item<'a>> {
        match self.0 {
            FormRef::Integers(_) | FormRef::Packed(_) => None,
            FormRef::Flat(items) => items.get(index).map(Item::from),
            FormRef::Table(table) => table.members.get(index).map(|member| member.item_from(0)),
        }
    }

    /// The index of a member of a table in the set's order.
    #[must_use]
    pub fn index_of(self, member: &[u8]) -> Option<usize> {
        match self.0 {
            FormRef::Integers(_) | FormRef::Packed(_) => None,
            FormRef::Flat(items) => items.position::<1>(member),
            FormRef::Table(table) => table.members.find(member),
        }
    }

    /// Whether it is a table, flat or not.
    #[must_use]
    pub fn is_table(self) -> bool {
        matches!(self.0, FormRef::Flat(_) | FormRef::Table(_))
    }

    /// All members, in the set's order.
    pub fn iter(self) -> impl Iterator<Item = StringRef<'a>> {
        let (integers, packed, table) = match self.0 {
            FormRef::Integers(integers) => (Some(integers.iter().map(StringRef::Integer)), None, None),
            FormRef::Packed(packed) | FormRef::Flat(packed) => {
                (None, Some(packed.iter().map(StringRef::from)), None)
            }
            FormRef::Table(table) => {
                (None, None, Some(table.members.iter().map(Member::name).map(StringRef::Bytes)))
            }
        };
        let small = integers.into_iter().flatten().chain(packed.into_iter().flatten());
        small.chain(table.into_iter().flatten())
    }

    /// The next members of a walk, by their indexes; see [`Scan::downwards`]. One that is no table is walked in one step.
    #[must_use]
    pub fn scan(self, cursor: u64, count: usize) -> Scan {
        match self.0 {
            FormRef::Integers(_) | FormRef::Packed(_) => Scan::whole(self.len()),
            FormRef::Flat(_) | FormRef::Table(_) => Scan::downwards(self.len(), cursor, count),
        }
    }

    /// Bytes of all members, or somewhat more.
    #[must_use]
    pub fn text_bytes(self) -> usize {
        match self.0 {
            // An integer is written in digits.
            FormRef::Integers(integers) => 20 * integers.len(),
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.text_bytes(),
            FormRef::Table(table) => table.bytes,
        }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self.0 {
            FormRef::Integers(_) => "intset",
            FormRef::Packed(_) => "listpack",
            FormRef::Flat(_) | FormRef::Table(_) => "hashtable",
        }
    }
}
