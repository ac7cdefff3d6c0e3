//! Sets: members, each once.
//!
//! For: the data of `SADD` and kin; integers in order, or packed while there are few, else a table.
//! Not here: reading one (`view`), what a command means (`command::set`), bytes between nodes (`replication::effect`).
//!
//! Members keep an order that follows from the changes alone: integers that of their size, others that in which they
//! came; in a table the last one takes the place of one that is removed. So it is the same on all copies, which
//! have it in the same form. Copies draw members by that order (`picks`): order and forms are part of the peer protocol.

mod view;

use self::view::FormRef;
pub use self::view::{SetRef, SmallSet};
use super::collection::Collection;
use super::gather::{Mover, Scattered};
use super::int_set::IntSet;
use super::integer;
use super::item::Item;
use super::members::{Layout, Loose, Members, Shelved, Shelves};
use super::packed::{Packed, PackedRef, Word, fits_flat, fits_flat_again};
use super::row::AT_ONCE;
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
    members: Members<Shelves<Member>>,
    /// Of all members.
    bytes: usize,
}

/// A string that is nothing but its name.
#[derive(Clone, Default, Debug)]
struct Member;

impl Layout for Member {
    #[inline]
    fn name(string: Shelved<'_>) -> &[u8] {
        string.bytes_from(0)
    }
}

impl Table {
    fn with_room(members: usize) -> Self {
        Self { members: Members::with_room(members), bytes: 0 }
    }

    /// Of members that all differ.
    fn of_distinct(members: &[StringRef<'_>]) -> Self {
        let mut table = Self::with_room(members.len());
        for row in members.chunks(AT_ONCE) {
            table.members.fetch_named(row.iter().filter_map(|member| member.text()));
            row.iter().for_each(|member| table.add(member.spelled(&mut itoa::Buffer::new()).into(), true));
        }
        table
    }

    fn add(&mut self, member: Item<'_>, is_new: bool) {
        if is_new || self.members.find(&member).is_none() {
            self.bytes += member.len();
            self.members.push(Loose::new(&[], member));
        }
    }

    fn remove(&mut self, member: &[u8]) {
        let index = self.members.find(member);
        if index.and_then(|index| self.members.swap_remove(index)).is_some() {
            self.bytes -= member.len();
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
    /// An empty one that is kept so, as long as its members allow; it will get so many.
    #[must_use]
    pub fn in_form(form: u8, members: usize) -> Self {
        match form {
            0 => Self::default(),
            1 => Self(Form::Packed(Packed::default())),
            _ if fits_flat(members, 0) => Self::table(),
            _ => Self(Form::Table(Box::new(Table::with_room(members)))),
        }
    }

    /// An empty one that never was small.
    #[must_use]
    pub fn table() -> Self {
        Self(Form::Flat(Packed::default()))
    }

    /// Of members that all differ, so that none has to be looked for among the others.
    #[must_use]
    pub fn of_distinct(members: &[StringRef<'_>]) -> Self {
        if members.len() > INTEGERS_MAX {
            return Self(Form::Table(Box::new(Table::of_distinct(members))));
        }
        let (mut members, mut numbers) = (members.iter().copied().peekable(), Vec::new());
        while let Some(&StringRef::Integer(number)) = members.peek() {
            numbers.push(number);
            members.next();
        }
        let mut set = Self(Form::Integers(IntSet::of_distinct(numbers)));
        for member in members {
            match (&mut set.0, member) {
                (Form::Packed(packed), StringRef::Bytes(bytes)) if fits_packed(packed.len(), bytes) => {
                    packed.push(bytes.into())
                }
                (Form::Packed(packed), StringRef::Integer(number)) if packed.len() < PACKED_MEMBERS_MAX => {
                    packed.push(Word::Integer(number))
                }
                _ => set.keep(member.spelled(&mut itoa::Buffer::new()).into(), true),
            }
        }
        set
    }

    /// Does what a primary did.
    pub fn apply(&mut self, change: &SetChange<'_>) {
        match *change {
            SetChange::Add { member } => self.keep(member, false),
            SetChange::Remove { member } => self.remove(&member),
        }
    }

    /// Adds a member that may be there.
    pub fn add(&mut self, member: &[u8]) {
        self.keep(member.into(), false);
    }

    /// The same of an item, which is not searched for if it `is_new`, and is there twice if it was not new.
    pub fn keep(&mut self, item: Item<'_>, is_new: bool) {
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
                    let numbers: Vec<_> = integers.as_ref().iter().collect();
                    let mut packed = PackedRef::EMPTY.copy_into(std::mem::take(integers.buffer_mut()));
                    numbers.into_iter().for_each(|number| packed.push(Word::Integer(number)));
                    self.0 = Form::Packed(packed);
                }
                None => self.unpack(),
            }
        }
        if let Form::Packed(packed) = &mut self.0 {
            if !is_new && packed.as_ref().position::<1>(member).is_some() {
                return;
            }
            if fits_packed(packed.len(), member) {
                return packed.push(member.into());
            }
            self.0 = Form::Flat(std::mem::take(packed));
        }
        if let Form::Flat(items) = &mut self.0 {
            if !is_new && items.as_ref().position::<1>(member).is_some() {
                return;
            }
            if fits_flat(items.len() + 1, items.bytes() + member.len()) {
                return items.push(member.into());
            }
            self.unpack();
        }
        if let Form::Table(table) = &mut self.0 {
            table.add(item, is_new);
        }
    }

    fn remove(&mut self, member: &[u8]) {
        let index = |items: &Packed| items.as_ref().position::<1>(member);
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
                let is_small = fits_flat_again(table.members.len(), table.bytes);
                table.remove(member);
                if is_small {
                    self.0 = Form::Flat(table.members.iter().map(Member::name).collect());
                }
            }
        }
    }

    /// Becomes a table that is not flat, in the same order.
    fn unpack(&mut self) {
        let mut table = Box::new(Table::with_room(self.view().len()));
        self.view()
            .iter()
            .for_each(|member| table.add(Item::Plain(member.spelled(&mut itoa::Buffer::new())), true));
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
                Form::Table(table) => size_of::<Table>() + table.members.heap_bytes(),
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
        members.into_iter().for_each(|member| set.add(member.spelled(&mut itoa::Buffer::new())));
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
