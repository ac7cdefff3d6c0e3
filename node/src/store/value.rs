//! What a key holds.
//!
//! For: values owned by the store (`Value`) and seen from outside (`ValueRef`).
//! Not here: their place in memory (`entry`), their bytes on the wire (`replication::effect`).
//! Next: `collection` for what is made of items.

use std::borrow::Cow;

use bytes::Bytes;
use korum_protocol::rope::HELD_BYTES_MIN;

use super::allocator::fitting;
use super::collection::Collection;
use super::extent::Extent;
use super::hash::{Hash, HashRef};
use super::integer;
use super::list::{List, ListRef};
use super::set::{Set, SetRef};
use super::sorted_set::{SortedSet, SortedSetRef};
use super::xstream::Stream;

/// Longest string that Redis keeps in one piece with its header (`embstr`), bytes.
pub const EMBEDDED_BYTES_MAX: usize = 44;

/// A value that the store owns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// Of `SET` and kin.
    String(StringValue),
    /// Of `HSET` and kin.
    Hash(Box<Hash>),
    /// Of `LPUSH` and kin.
    List(Box<List>),
    /// Of `XADD` and kin.
    Stream(Box<Stream>),
    /// Of `SADD` and kin.
    Set(Box<Set>),
    /// Of `ZADD` and kin.
    SortedSet(Box<SortedSet>),
}

/// A string that the store owns; two are equal if no command can tell them apart.
#[derive(Clone, Debug)]
pub enum StringValue {
    /// The only spelling of an integer is kept as the integer.
    Integer(i64),
    /// Any other string, as it was set. A reader may hold on to it without copying; it is not changed then.
    Bytes(Bytes),
    /// A string that was changed in place and may grow again; Redis calls it `raw` at any length.
    Raw(Vec<u8>),
}

/// A value, borrowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueRef<'a> {
    /// Of `SET` and kin.
    String(StringRef<'a>),
    /// Of `HSET` and kin.
    Hash(HashRef<'a>),
    /// Of `LPUSH` and kin.
    List(ListRef<'a>),
    /// Of `XADD` and kin.
    Stream(&'a Stream),
    /// Of `SADD` and kin.
    Set(SetRef<'a>),
    /// Of `ZADD` and kin.
    SortedSet(SortedSetRef<'a>),
}

/// A string, borrowed; the variants are those of [`StringValue`], and so is equality.
#[derive(Clone, Copy, Debug)]
pub enum StringRef<'a> {
    /// Kept as an integer.
    Integer(i64),
    /// As it was set.
    Bytes(&'a [u8]),
    /// Changed in place.
    Raw(&'a [u8]),
}

impl Value {
    /// This value, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> ValueRef<'_> {
        match self {
            Self::String(string) => ValueRef::String(string.as_ref()),
            Self::Hash(hash) => ValueRef::Hash(hash.view()),
            Self::List(list) => ValueRef::List(list.view()),
            Self::Stream(stream) => ValueRef::Stream(stream),
            Self::Set(set) => ValueRef::Set(set.view()),
            Self::SortedSet(set) => ValueRef::SortedSet(set.view()),
        }
    }

    /// What it holds on the heap, bytes.
    #[must_use]
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::String(StringValue::Integer(_)) => 0,
            Self::String(StringValue::Bytes(bytes)) => fitting(bytes.len()),
            Self::String(StringValue::Raw(bytes)) => fitting(bytes.capacity()),
            Self::Hash(hash) => hash.heap_bytes(),
            Self::List(list) => list.heap_bytes(),
            Self::Stream(stream) => stream.heap_bytes(),
            Self::Set(set) => set.heap_bytes(),
            Self::SortedSet(set) => set.heap_bytes(),
        }
    }
}

impl StringValue {
    /// This string, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> StringRef<'_> {
        match self {
            Self::Integer(number) => StringRef::Integer(*number),
            Self::Bytes(bytes) => StringRef::Bytes(bytes),
            Self::Raw(bytes) => StringRef::Raw(bytes),
        }
    }

    /// The bytes, to be changed in place: the string becomes `raw`. They are copied only while a reader
    /// holds on to them.
    pub fn raw_mut(&mut self) -> &mut Vec<u8> {
        if !matches!(self, Self::Raw(_)) {
            *self = Self::Raw(match std::mem::replace(self, Self::Integer(0)) {
                Self::Integer(number) => StringRef::Integer(number).bytes().into_owned(),
                Self::Bytes(bytes) => bytes.into(),
                Self::Raw(bytes) => bytes,
            });
        }
        match self {
            Self::Raw(bytes) => bytes,
            _ => unreachable!("it was made raw above"),
        }
    }

    /// Takes its memory away and puts `bytes` there, if it is as long and no reader holds on to it.
    pub(super) fn refill(&mut self, bytes: &[u8]) -> Option<Self> {
        match self {
            Self::Bytes(old) if old.len() == bytes.len() && old.is_unique() => {
                let mut room = Vec::from(std::mem::take(old));
                room.copy_from_slice(bytes);
                Some(Self::Bytes(room.into()))
            }
            _ => None,
        }
    }

    /// The bytes of a string longer than [`EMBEDDED_BYTES_MAX`], to hold on to without copying them.
    pub fn share(&mut self) -> Option<Bytes> {
        if self.as_ref().len() <= EMBEDDED_BYTES_MAX {
            return None;
        }
        if let Self::Raw(bytes) = self {
            // At this length no command sees the difference.
            *self = Self::Bytes(std::mem::take(bytes).into());
        }
        match self {
            Self::Bytes(bytes) => Some(bytes.clone()),
            _ => None,
        }
    }
}

impl PartialEq for StringValue {
    fn eq(&self, other: &Self) -> bool {
        self.as_ref() == other.as_ref()
    }
}

impl Eq for StringValue {}

impl<'a> ValueRef<'a> {
    /// A string from a client: an integer if it is the only spelling of one.
    #[must_use]
    pub fn string(bytes: &'a [u8]) -> Self {
        Self::String(match integer::parse(bytes) {
            Some(number) => StringRef::Integer(number),
            None => StringRef::Bytes(bytes),
        })
    }

    /// An owned copy.
    #[must_use]
    pub fn to_value(self) -> Value {
        match self {
            Self::String(string) => Value::String(string.to_value()),
            Self::Hash(hash) => Value::Hash(Box::new(hash.to_hash())),
            Self::List(list) => Value::List(Box::new(list.to_list())),
            Self::Stream(stream) => Value::Stream(Box::new(stream.clone())),
            Self::Set(set) => Value::Set(Box::new(set.to_set())),
            Self::SortedSet(set) => Value::SortedSet(Box::new(set.to_sorted_set())),
        }
    }

    /// What its full state takes between nodes, or somewhat more, bytes.
    #[must_use]
    pub fn state_bytes(self) -> usize {
        /// What the length of an item takes at most, or a deadline or score beside it.
        const BESIDE: usize = 10;
        match self {
            Self::String(string) => string.len(),
            Self::Hash(hash) => hash.text_bytes() + 3 * BESIDE * hash.total(),
            Self::List(list) => list.text_bytes(),
            Self::Stream(stream) => stream.heap_bytes(),
            Self::Set(set) => set.text_bytes() + BESIDE * set.len(),
            Self::SortedSet(set) => set.text_bytes() + 2 * BESIDE * set.len(),
        }
    }

    /// No less than what a clone of a large one has to copy, bytes: of a stream all but its entries, above all its groups.
    #[must_use]
    pub fn unshared_bytes(self) -> usize {
        if let Self::Stream(stream) = self {
            stream.heap_bytes().saturating_sub(stream.item_bytes())
        } else {
            0
        }
    }

    /// Fields, members, items or entries, hidden ones included; a string is one.
    #[must_use]
    pub fn items(self) -> usize {
        match self {
            Self::String(_) => 1,
            Self::Hash(hash) => hash.total(),
            Self::List(list) => list.len(),
            Self::Stream(stream) => stream.len() as usize,
            Self::Set(set) => set.len(),
            Self::SortedSet(set) => set.len(),
        }
    }

    /// So many of them, as long as they are on average.
    #[must_use]
    pub fn extent(self, items: usize) -> Extent {
        Extent::even(items, self.copied_bytes_each())
    }

    /// Bytes that are copied to answer with one of them, on average: long ones of hashes and lists are held.
    #[must_use]
    pub fn copied_bytes_each(self) -> usize {
        let each = |bytes: usize| bytes / self.items().max(1);
        match self {
            Self::String(_) | Self::Hash(_) | Self::List(_) => each(self.state_bytes()).min(HELD_BYTES_MIN),
            Self::Stream(stream) => each(stream.item_bytes()),
            Self::Set(_) | Self::SortedSet(_) => each(self.state_bytes()),
        }
    }

    /// What `TYPE` answers.
    #[must_use]
    pub fn type_name(self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::List(_) => "list",
            Self::Stream(_) => "stream",
            Self::Set(_) => "set",
            Self::SortedSet(_) => "zset",
        }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self {
            Self::String(string) => string.encoding(),
            Self::Hash(hash) => hash.encoding(),
            Self::List(list) => list.encoding(),
            Self::Stream(stream) => stream.encoding(),
            Self::Set(set) => set.encoding(),
            Self::SortedSet(set) => set.encoding(),
        }
    }
}

impl PartialEq for StringRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.encoding() == other.encoding() && self.bytes() == other.bytes()
    }
}

impl Eq for StringRef<'_> {}

impl<'a> StringRef<'a> {
    /// Its bytes, unless it is kept as an integer.
    #[must_use]
    pub fn text(self) -> Option<&'a [u8]> {
        match self {
            Self::Integer(_) => None,
            Self::Bytes(bytes) | Self::Raw(bytes) => Some(bytes),
        }
    }

    /// An owned copy.
    #[must_use]
    pub fn to_value(self) -> StringValue {
        match self {
            Self::Integer(number) => StringValue::Integer(number),
            Self::Bytes(bytes) => StringValue::Bytes(Bytes::copy_from_slice(bytes)),
            Self::Raw(bytes) => StringValue::Raw(bytes.to_vec()),
        }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self {
            Self::Integer(_) => "int",
            Self::Bytes(bytes) if bytes.len() <= EMBEDDED_BYTES_MAX => "embstr",
            Self::Bytes(_) | Self::Raw(_) => "raw",
        }
    }

    /// Its length as text, bytes.
    #[must_use]
    pub fn len(self) -> usize {
        match self {
            Self::Integer(number) => integer::text_len(number),
            Self::Bytes(bytes) | Self::Raw(bytes) => bytes.len(),
        }
    }

    /// Whether it is the empty string.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Its text; copied only where it is kept as an integer.
    #[must_use]
    pub fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Integer(number) => Cow::Owned(itoa::Buffer::new().format(number).into()),
            Self::Bytes(bytes) | Self::Raw(bytes) => Cow::Borrowed(bytes),
        }
    }

    /// The same, where that of an integer is written into `digits`.
    #[must_use]
    #[inline]
    pub fn spelled(self, digits: &'a mut itoa::Buffer) -> &'a [u8] {
        match self {
            Self::Integer(number) => digits.format(number).as_bytes(),
            Self::Bytes(bytes) | Self::Raw(bytes) => bytes,
        }
    }

    /// The integer that it is or spells.
    #[must_use]
    pub fn integer(self) -> Option<i64> {
        match self {
            Self::Integer(number) => Some(number),
            Self::Bytes(bytes) | Self::Raw(bytes) => integer::parse(bytes),
        }
    }
}
