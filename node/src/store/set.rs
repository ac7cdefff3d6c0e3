//! Sets: members, each once.
//!
//! For: the data of `SADD` and kin; integers in order, or packed while there are few, else a table.
//! Not here: what a command means (`command::set`), bytes between nodes (`replication::effect`).
//!
//! Members keep an order that follows from the changes alone: integers that of their size, others that in which they
//! came; in a table the last one takes the place of one that is removed. So it is the same on all copies, which
//! have it in the same form. Copies draw members by that order (`picks`): order and forms are part of the peer protocol.

use super::collection::{Collection, Scan};
use super::gather::{Mover, Scattered};
use super::int_set::{IntSet, IntSetRef};
use super::integer;
use super::item::{Item, OwnedItem};
use super::member::Member;
use super::members::Members;
use super::packed::{Packed, PackedRef, fits_flat, fits_flat_again};
use super::text::Account;
use super::value::{StringRef, ValueRef};

/// Most members of a set of integers (Redis' default).
pub const INTEGERS_MAX: usize = 512;
/// Most members of a packed set, and the longest, bytes (Redis' defaults).
pub const PACKED_MEMBERS_MAX: usize = 128;
/// See [`PACKED_MEMBERS_MAX`].
pub const PACKED_MEMBER_BYTES_MAX: usize = 64;

/// A set. Two are equal if they have the same members.
#[derive(Clone, Debug, Default)]
pub struct Set(Form);

#[derive(Clone, Debug)]
enum Form {
    Integers(IntSet),
    Packed(Packed),
    /// A table that is small. Clients and other nodes cannot tell it from one.
    Flat(Packed),
    Table(Box<Table>),
}

#[derive(Clone, Debug, Default)]
struct Table {
    members: Members<Member>,
    texts: Account,
}

impl Table {
    fn add(&mut self, member: Item<'_>) {
        if self.members.find(&member).is_none() {
            self.texts.add(member.len());
            self.members.push(member.into());
        }
    }

    fn remove(&mut self, member: &[u8]) {
        let index = self.members.find(member);
        if index.and_then(|index| self.members.swap_remove(index)).is_some() {
            self.texts.take(member.len());
        }
    }
}

/// What happens to a set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetChange<'a> {
    /// It has this member now.
    Add {
        /// The member.
        member: Item<'a>,
    },
    /// The member is gone.
    Remove {
        /// The member.
        member: Item<'a>,
    },
}

impl Default for Form {
    fn default() -> Self {
        Self::Integers(IntSet::default())
    }
}

/// A set, borrowed: from its owner, or from the entry in which it lies.
#[derive(Clone, Copy, Debug)]
pub struct SetRef<'a>(FormRef<'a>);

#[derive(Clone, Copy, Debug)]
enum FormRef<'a> {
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
    pub(super) fn copy_into(self, buffer: Vec<u8>) -> Set {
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
    pub(super) fn is_shared(self) -> bool {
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
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.position(member, 1).is_some(),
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
            _ => self.contains(member.spelled(&mut [0; 20])),
        }
    }

    /// The member with this index in the set's order.
    #[must_use]
    pub fn nth(self, index: usize) -> Option<StringRef<'a>> {
        match self.0 {
            FormRef::Integers(integers) => integers.get(index).map(StringRef::Integer),
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.get(index).map(StringRef::Bytes),
            FormRef::Table(table) => table.members.get(index).map(|member| StringRef::Bytes(member)),
        }
    }

    /// The same, to be kept; a long one is not copied.
    #[must_use]
    pub fn member_at(self, index: usize) -> Option<OwnedItem> {
        self.table_item(index)
            .map(OwnedItem::from)
            .or_else(|| Some(Item::Plain(self.nth(index)?.spelled(&mut [0; 20])).into()))
    }

    /// The member of a table with this index, held if it is long.
    #[must_use]
    pub fn table_item(self, index: usize) -> Option<Item<'a>> {
        match self.0 {
            FormRef::Integers(_) | FormRef::Packed(_) => None,
            FormRef::Flat(items) => items.get(index).map(Item::Plain),
            FormRef::Table(table) => table.members.get(index).map(Member::item),
        }
    }

    /// The index of a member of a table in the set's order.
    #[must_use]
    pub fn index_of(self, member: &[u8]) -> Option<usize> {
        match self.0 {
            FormRef::Integers(_) | FormRef::Packed(_) => None,
            FormRef::Flat(items) => items.position(member, 1),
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
                (None, Some(packed.iter().map(StringRef::Bytes)), None)
            }
            FormRef::Table(table) => {
                (None, None, Some(table.members.iter().map(|member| StringRef::Bytes(member))))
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
    pub fn item_bytes(self) -> usize {
        match self.0 {
            // An integer is written in digits.
            FormRef::Integers(integers) => 20 * integers.len(),
            FormRef::Packed(packed) | FormRef::Flat(packed) => packed.bytes().len(),
            FormRef::Table(table) => table.texts.lengths,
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

impl Collection for Set {
    type Ref<'a> = SetRef<'a>;

    fn of(value: ValueRef<'_>) -> Option<SetRef<'_>> {
        if let ValueRef::Set(set) = value { Some(set) } else { None }
    }

    fn view(&self) -> SetRef<'_> {
        SetRef(match &self.0 {
            Form::Integers(integers) => FormRef::Integers(integers.as_ref()),
            Form::Packed(items) => FormRef::Packed(items.as_ref()),
            Form::Flat(items) => FormRef::Flat(items.as_ref()),
            Form::Table(table) => FormRef::Table(table),
        })
    }

    fn count(found: SetRef<'_>) -> usize {
        found.len()
    }

    fn shared(found: SetRef<'_>) -> Option<Self> {
        Some(found.to_set())
    }
}

impl Set {
    /// An empty one that is kept so, as long as its members allow.
    #[must_use]
    pub fn in_form(form: u8) -> Self {
        match form {
            0 => Self::default(),
            1 => Self(Form::Packed(Packed::default())),
            _ => Self::table(),
        }
    }

    /// An empty one that never was small.
    #[must_use]
    pub fn table() -> Self {
        Self(Form::Flat(Packed::default()))
    }

    /// Of members that all differ, so that none has to be looked for among the others.
    pub fn of_distinct<'a>(members: impl IntoIterator<Item = StringRef<'a>>) -> Self {
        let mut set = Self::default();
        for member in members {
            match (&mut set.0, member) {
                (Form::Integers(integers), StringRef::Integer(number))
                    if integers.as_ref().len() < INTEGERS_MAX =>
                {
                    integers.insert(number);
                }
                (Form::Packed(packed), StringRef::Bytes(bytes)) if fits_packed(packed.len(), bytes) => {
                    packed.push(bytes)
                }
                _ => set.add(member.spelled(&mut [0; 20])),
            }
        }
        set
    }

    /// Does what a primary did.
    pub fn apply(&mut self, change: &SetChange<'_>) {
        match *change {
            SetChange::Add { member } => self.keep(member),
            SetChange::Remove { member } => self.remove(&member),
        }
    }

    /// Adds a member that may be there.
    pub fn add(&mut self, member: &[u8]) {
        self.keep(member.into());
    }

    fn keep(&mut self, item: Item<'_>) {
        let member = item.bytes();
        if let Form::Integers(integers) = &mut self.0 {
            match integer::parse(member) {
                Some(number) => {
                    if integers.insert(number) && integers.as_ref().len() > INTEGERS_MAX {
                        self.unpack();
                    }
                    return;
                }
                None if integers.as_ref().len() < PACKED_MEMBERS_MAX => {
                    let texts: Vec<_> = integers.as_ref().iter().map(|number| number.to_string()).collect();
                    let mut packed = PackedRef::EMPTY.copy_into(std::mem::take(integers.buffer_mut()));
                    texts.iter().for_each(|text| packed.push(text.as_bytes()));
                    self.0 = Form::Packed(packed);
                }
                None => self.unpack(),
            }
        }
        if let Form::Packed(packed) = &mut self.0 {
            if packed.as_ref().position(member, 1).is_some() {
                return;
            }
            if fits_packed(packed.len(), member) {
                return packed.push(member);
            }
            self.0 = Form::Flat(std::mem::take(packed));
        }
        if let Form::Flat(items) = &mut self.0 {
            if items.as_ref().position(member, 1).is_some() {
                return;
            }
            if fits_flat(items.len() + 1, items.bytes() + member.len()) {
                return items.push(member);
            }
            self.unpack();
        }
        if let Form::Table(table) = &mut self.0 {
            table.add(item);
        }
    }

    fn remove(&mut self, member: &[u8]) {
        let index = |items: &Packed| items.as_ref().position(member, 1);
        match &mut self.0 {
            Form::Integers(integers) => {
                if let Some(number) = integer::parse(member) {
                    integers.remove(number);
                }
            }
            Form::Packed(items) if let Some(index) = index(items) => items.remove(index, 1),
            Form::Flat(items) if let Some(index) = index(items) => items.swap_remove(index, 1),
            Form::Packed(_) | Form::Flat(_) => {}
            Form::Table(table) => {
                let is_small = fits_flat_again(table.members.len(), table.texts.lengths);
                table.remove(member);
                if is_small {
                    self.0 = Form::Flat(table.members.iter().map(|member| &member[..]).collect());
                }
            }
        }
    }

    /// Becomes a table that is not flat, in the same order.
    fn unpack(&mut self) {
        let mut table = Box::<Table>::default();
        self.view().iter().for_each(|member| table.add(Item::Plain(member.spelled(&mut [0; 20]))));
        self.0 = Form::Table(table);
    }

    /// Where its members are, while it is small.
    pub(super) fn buffer_mut(&mut self) -> Option<&mut Vec<u8>> {
        match &mut self.0 {
            Form::Integers(integers) => Some(integers.buffer_mut()),
            Form::Packed(packed) | Form::Flat(packed) => Some(packed.buffer_mut()),
            Form::Table(_) => None,
        }
    }

    /// What it holds on the heap, itself included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.0 {
                Form::Integers(integers) => integers.heap_bytes(),
                Form::Packed(packed) | Form::Flat(packed) => packed.heap_bytes(),
                Form::Table(table) => size_of::<Table>() + table.texts.heap + table.members.heap_bytes(),
            }
    }
}

/// Can a set of so many members be packed with one more?
fn fits_packed(members: usize, member: &[u8]) -> bool {
    members < PACKED_MEMBERS_MAX && member.len() <= PACKED_MEMBER_BYTES_MAX
}

impl Scattered for Set {
    fn gather(&mut self, mover: &mut Mover) {
        match &mut self.0 {
            Form::Integers(integers) => integers.gather(mover),
            Form::Packed(packed) | Form::Flat(packed) => packed.gather(mover),
            Form::Table(table) => mover.boxed(table).members.gather(mover),
        }
    }
}

#[cfg(test)]
impl<'a> FromIterator<StringRef<'a>> for Set {
    fn from_iter<T: IntoIterator<Item = StringRef<'a>>>(members: T) -> Self {
        let mut set = Self::default();
        members.into_iter().for_each(|member| set.add(member.spelled(&mut [0; 20])));
        set
    }
}

impl PartialEq for SetRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|member| other.has(member))
    }
}

impl Eq for SetRef<'_> {}

impl PartialEq for Set {
    fn eq(&self, other: &Self) -> bool {
        self.view() == other.view()
    }
}

impl Eq for Set {}

#[cfg(test)]
mod tests;
