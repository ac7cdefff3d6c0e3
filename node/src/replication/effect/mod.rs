//! Effects: what a write did, as replicas are told.
//!
//! For: encoding, decoding and collecting them. An effect is about one key (or all), and leaves nothing open: deadlines
//! are absolute and chance is settled, so applying it needs no clock. Three of them refer to more of what a copy has than
//! a name ([`Reach`]); [`Effect::Carried`] and [`Effect::Lent`] name a second key, and [`Effect::Series`] stands for many.
//! Not here: who gets them and when (`primary`), applying them (`store::Keyspace::apply`).
//!
//! ```text
//! effect   = 1 key value | 2 key value deadline | 3 key | 4 key deadline | 5 key | 6 key bytes
//!          | 7 key offset bytes | 8 | 9 key state | 10 key state deadline | 11 key change
//!          | 12 key node booth number | 13 room | 14 key | 15 key deadline
//!          | 16 room from until | 17 key other | 18 key other | 19 key picks | 20 key other index | 21 key series
//!          | 22 key offset length bytes
//!            set           set until               delete  deadline         persist append
//!            overwrite            clear  a collection, the same until       a change inside one
//!            a command that waited was served        clear one database
//!                                                    has come in parts, the same until
//!                                        clear a part of one database, in hash order
//!                                 moved, copied from another key   members are gone  a member of another set
//!            splice
//! key, bytes = varint length, bytes      deadline, offset, length, index = varint
//! value    = 1 zigzag varint | 2 bytes | 3 bytes                        integer, string, raw string
//! state: see `state`      change, picks: see `change`      series: see `series`
//! ```
//! New types of values get new type bytes; a node that meets one it does not know refuses the frame.

use bytes::{BufMut, Bytes, BytesMut};
use korum_protocol::rope::{Rope, SHARED_BYTES_MIN};

use crate::store::picks::Picks;
use crate::store::position::{HashPosition, HashRange};
use crate::store::served::Token;
use crate::store::{Change, Source, ValueRef};
use codec::{
    put_bytes, put_key, put_value, put_varint, take_byte, take_bytes, take_length, take_value, take_varint,
};

mod change;
mod codec;
mod collected;
mod part;
mod series;
mod state;
mod stream;
#[cfg(test)]
pub(super) mod tests;

pub use collected::Effects;
pub use part::put_part;
pub use series::Series;
pub use state::State;

const SET: u8 = 1;
const SET_UNTIL: u8 = 2;
const DELETE: u8 = 3;
const DEADLINE: u8 = 4;
const PERSIST: u8 = 5;
const APPEND: u8 = 6;
const OVERWRITE: u8 = 7;
const CLEAR: u8 = 8;
const COLLECTION: u8 = 9;
const COLLECTION_UNTIL: u8 = 10;
const CHANGE: u8 = 11;
const SERVED: u8 = 12;
const CLEAR_ROOM: u8 = 13;
const PARTED: u8 = 14;
const PARTED_UNTIL: u8 = 15;
const CLEAR_PART: u8 = 16;
const MOVED: u8 = 17;
const COPIED: u8 = 18;
const REMOVED: u8 = 19;
const LENT: u8 = 20;
const SERIES: u8 = 21;
const SPLICE: u8 = 22;

/// The first version of the peer protocol that knows all effects with a [`Reach`].
pub(super) const REACH_SINCE: u8 = 18;
/// The first one that knows [`Effect::Splice`] and [`HashChange::Update`](crate::store::HashChange::Update).
pub const PATCHES_SINCE: u8 = 27;

/// What effects may refer to, since all who get them have it and understand them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Reach {
    /// Everything is spelled out.
    #[default]
    Nothing,
    /// The value of their own key ([`Effect::Removed`]), and its name ([`Effect::Series`]).
    Key,
    /// What is large of other keys too: [`Effect::Carried`], [`Effect::Lent`]. A copy that lacks the other key is streamed
    /// the result.
    LargeValues,
    /// Anything of other keys.
    Partition,
}

impl Reach {
    /// May the name of a key stand in place of what is large of it?
    #[must_use]
    pub fn covers_other_keys(self) -> bool {
        self >= Self::LargeValues
    }
}

/// What happened to one key, or to all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect<'a> {
    /// The key now has exactly this value and this deadline (Unix ms). A collection is read back as
    /// [`Effect::Collection`].
    Set {
        /// The key.
        key: &'a [u8],
        /// Its value.
        value: ValueRef<'a>,
        /// Its deadline; `None` if it has none.
        deadline_ms: Option<u64>,
    },
    /// The key now is exactly this collection.
    Collection {
        /// The key.
        key: &'a [u8],
        /// Its value.
        state: State<'a>,
        /// Its deadline, Unix ms; `None` if it has none.
        deadline_ms: Option<u64>,
    },
    /// In a chunk: the key now is the collection that has come in parts.
    Parted {
        /// The key.
        key: &'a [u8],
        /// Its deadline, Unix ms; `None` if it has none.
        deadline_ms: Option<u64>,
    },
    /// The key now has value and deadline of another one.
    Carried {
        /// The key.
        key: &'a [u8],
        /// The other one.
        from: &'a [u8],
        /// That stays. If not, its [`Effect::Delete`] follows, so that backlogs have its place.
        stays: bool,
    },
    /// Something happened inside the collection of a key, which is created by it, or ends with its last item.
    Change {
        /// The key.
        key: &'a [u8],
        /// What happened.
        change: Change<'a>,
    },
    /// Members of the set or sorted set of a key are gone, and the key with the last one.
    Removed {
        /// The key.
        key: &'a [u8],
        /// Which.
        picks: Picks,
    },
    /// Changes and removals in the collection of a key, one after the other.
    Series {
        /// The key.
        key: &'a [u8],
        /// Which.
        series: Series<'a>,
    },
    /// The set of the key has a member of another one too.
    Lent {
        /// The key.
        key: &'a [u8],
        /// That of the other set.
        from: &'a [u8],
        /// Where the member stands in its order.
        index: usize,
    },
    /// The key is gone.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// The key has this deadline (Unix ms), or none; its value is as it was.
    Deadline {
        /// The key.
        key: &'a [u8],
        /// Its deadline; `None` if it has none.
        deadline_ms: Option<u64>,
    },
    /// A string has grown at its end.
    Append {
        /// The key.
        key: &'a [u8],
        /// What it has grown by.
        tail: &'a [u8],
    },
    /// A part of a string was written over; zeros fill it up to `offset`.
    Overwrite {
        /// The key.
        key: &'a [u8],
        /// Where the part begins, bytes.
        offset: usize,
        /// The part.
        bytes: &'a [u8],
    },
    /// A part of a string has given way to other bytes; what stood behind it follows those.
    Splice {
        /// The key.
        key: &'a [u8],
        /// Where the part began, bytes.
        offset: usize,
        /// How long it was, bytes.
        length: usize,
        /// What stands there now.
        bytes: &'a [u8],
    },
    /// A command of another node's client that waited for a key was served with what was done before.
    Served {
        /// The key.
        key: &'a [u8],
        /// Which command.
        token: Token,
    },
    /// All keys of the partition are gone.
    Clear,
    /// All keys of one room are gone.
    ClearRoom {
        /// Which.
        room: u8,
    },
    /// All keys of one room that stand in a range are gone.
    ClearPart {
        /// Which.
        room: u8,
        /// Where in hash order.
        range: HashRange,
    },
}

/// Why bytes are not an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EffectError {
    /// They end too early.
    #[error("an effect ends before its end")]
    Truncated,
    /// A number is longer than 64 bits, or too large for what it says.
    #[error("a number in an effect is too large")]
    TooLarge,
    /// A kind of effect that this version does not know.
    #[error("effect of unknown kind {0}")]
    UnknownEffect(u8),
    /// A type of value that this version does not know.
    #[error("value of unknown type {0}")]
    UnknownValue(u8),
    /// The items of a collection, or of a change of one, that do not make one up.
    #[error("the items of a collection do not fit together")]
    Malformed,
    /// A chunk or repair holds something else than full states of keys that belong there.
    #[error("a chunk or repair holds what is not the state of a key that belongs there")]
    NotOfChunk,
}

impl<'a> Effect<'a> {
    /// Are these the bytes of a [`Effect::Delete`]?
    #[must_use]
    pub fn is_delete(bytes: &[u8]) -> bool {
        bytes.first() == Some(&DELETE)
    }

    /// If these are the bytes of an effect that makes a key of another one: the key, and the other.
    #[must_use]
    pub fn key_and_source(mut bytes: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let is_one = matches!(take_byte(&mut bytes), Ok(MOVED | COPIED | LENT));
        is_one.then(|| take_bytes(&mut bytes).ok().zip(take_bytes(&mut bytes).ok()))?
    }

    /// Appends the bytes of this effect to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        match *self {
            Self::Set { key, value: ValueRef::String(string), deadline_ms } => {
                put_key(out, if deadline_ms.is_some() { SET_UNTIL } else { SET }, key);
                put_value(out, string);
                put_deadline(out, deadline_ms);
            }
            Self::Set { key, value, deadline_ms } => {
                put_key(out, if deadline_ms.is_some() { COLLECTION_UNTIL } else { COLLECTION }, key);
                state::put(out, value);
                put_deadline(out, deadline_ms);
            }
            Self::Collection { key, state, deadline_ms } => {
                put_key(out, if deadline_ms.is_some() { COLLECTION_UNTIL } else { COLLECTION }, key);
                state.put(out);
                put_deadline(out, deadline_ms);
            }
            Self::Parted { key, deadline_ms } => {
                put_key(out, if deadline_ms.is_some() { PARTED_UNTIL } else { PARTED }, key);
                put_deadline(out, deadline_ms);
            }
            Self::Carried { key, from, stays } => {
                put_key(out, if stays { COPIED } else { MOVED }, key);
                put_bytes(out, from);
            }
            Self::Change { key, change } => {
                put_key(out, CHANGE, key);
                change::put(out, &change, put_bytes);
            }
            Self::Removed { key, picks } => {
                put_key(out, REMOVED, key);
                change::put_picks(out, picks);
            }
            Self::Series { key, series } => {
                put_key(out, SERIES, key);
                out.put_slice(series.bytes());
            }
            Self::Lent { key, from, index } => {
                put_key(out, LENT, key);
                put_bytes(out, from);
                put_varint(out, index as u64);
            }
            Self::Delete { key } => put_key(out, DELETE, key),
            Self::Deadline { key, deadline_ms: None } => put_key(out, PERSIST, key),
            Self::Deadline { key, deadline_ms: Some(deadline) } => {
                put_key(out, DEADLINE, key);
                put_varint(out, deadline);
            }
            Self::Append { key, tail } => {
                put_key(out, APPEND, key);
                put_bytes(out, tail);
            }
            Self::Overwrite { key, offset, bytes } => {
                put_key(out, OVERWRITE, key);
                put_varint(out, offset as u64);
                put_bytes(out, bytes);
            }
            Self::Splice { key, offset, length, bytes } => {
                put_key(out, SPLICE, key);
                [offset, length].into_iter().for_each(|number| put_varint(out, number as u64));
                put_bytes(out, bytes);
            }
            Self::Served { key, token } => {
                put_key(out, SERVED, key);
                [token.node, token.booth, token.number]
                    .into_iter()
                    .for_each(|number| put_varint(out, number));
            }
            Self::Clear => out.put_u8(CLEAR),
            Self::ClearRoom { room } => out.put_slice(&[CLEAR_ROOM, room]),
            Self::ClearPart { room, range } => {
                out.put_slice(&[CLEAR_PART, room]);
                put_varint(out, range.from.get());
                put_varint(out, range.until.get());
            }
        }
    }

    /// Appends a `Set` of a string that is held on to, if it is long, instead of being copied.
    pub fn encode_held(key: &[u8], string: Bytes, deadline_ms: Option<u64>, out: &mut Rope) {
        put_key(out.copied_mut(), if deadline_ms.is_some() { SET_UNTIL } else { SET }, key);
        codec::put_string_head(out.copied_mut(), string.len());
        out.push_held_from(SHARED_BYTES_MIN, string);
        if let Some(deadline) = deadline_ms {
            put_varint(out.copied_mut(), deadline);
        }
    }

    /// Appends an `Append` or `Overwrite` whose long string is held on to.
    fn encode_part(key: &[u8], offset: Option<usize>, string: Bytes, out: &mut Rope) {
        put_key(out.copied_mut(), if offset.is_some() { OVERWRITE } else { APPEND }, key);
        if let Some(offset) = offset {
            put_varint(out.copied_mut(), offset as u64);
        }
        put_varint(out.copied_mut(), string.len() as u64);
        out.push(string);
    }

    /// Appends a `Change`. An item that is held is not copied, nor is what `source` keeps.
    pub fn encode_change(key: &[u8], change: &Change<'_>, source: &Source, out: &mut Rope) {
        put_key(out.copied_mut(), CHANGE, key);
        change::put_held(out, change, source);
    }

    /// Takes one effect from the front of `input`; after an error `input` stands anywhere.
    ///
    /// # Errors
    /// When the bytes are cut off or are not an effect. Nothing is allocated.
    pub fn decode(input: &mut &'a [u8]) -> Result<Self, EffectError> {
        let kind = take_byte(input)?;
        if kind == CLEAR {
            return Ok(Self::Clear);
        }
        if kind == CLEAR_ROOM {
            return Ok(Self::ClearRoom { room: take_byte(input)? });
        }
        if kind == CLEAR_PART {
            let room = take_byte(input)?;
            let from = HashPosition::new(take_varint(input)?);
            let until = HashPosition::new(take_varint(input)?);
            return Ok(Self::ClearPart { room, range: HashRange { from, until } });
        }
        if !(SET..=SPLICE).contains(&kind) {
            return Err(EffectError::UnknownEffect(kind));
        }
        let key = take_bytes(input)?;
        Ok(match kind {
            SET => Self::Set { key, value: take_value(input)?, deadline_ms: None },
            SET_UNTIL => {
                let value = take_value(input)?;
                Self::Set { key, value, deadline_ms: Some(take_varint(input)?) }
            }
            DELETE => Self::Delete { key },
            DEADLINE => Self::Deadline { key, deadline_ms: Some(take_varint(input)?) },
            PERSIST => Self::Deadline { key, deadline_ms: None },
            APPEND => Self::Append { key, tail: take_bytes(input)? },
            COLLECTION => Self::Collection { key, state: State::take(input)?, deadline_ms: None },
            COLLECTION_UNTIL => {
                let state = State::take(input)?;
                Self::Collection { key, state, deadline_ms: Some(take_varint(input)?) }
            }
            PARTED => Self::Parted { key, deadline_ms: None },
            PARTED_UNTIL => Self::Parted { key, deadline_ms: Some(take_varint(input)?) },
            MOVED | COPIED => Self::Carried { key, from: take_bytes(input)?, stays: kind == COPIED },
            CHANGE => Self::Change { key, change: change::take(input)? },
            REMOVED => Self::Removed { key, picks: change::take_picks(input)? },
            SERIES => Self::Series { key, series: Series::take(input)? },
            LENT => Self::Lent { key, from: take_bytes(input)?, index: take_length(input)? },
            SPLICE => {
                let (offset, length) = (take_length(input)?, take_length(input)?);
                Self::Splice { key, offset, length, bytes: take_bytes(input)? }
            }
            SERVED => {
                let (node, booth) = (take_varint(input)?, take_varint(input)?);
                Self::Served { key, token: Token { node, booth, number: take_varint(input)? } }
            }
            _ => {
                let offset = take_length(input)?;
                Self::Overwrite { key, offset, bytes: take_bytes(input)? }
            }
        })
    }

    /// The effects of `bytes`, as far as they can be read; of a series, its steps.
    pub fn each(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || Self::decode(&mut bytes).ok()).flat_map(|effect| {
            let (single, steps) = match effect {
                Self::Series { key, series } => (None, Some(series.steps(key))),
                _ => (Some(effect), None),
            };
            single.into_iter().chain(steps.into_iter().flatten())
        })
    }

    /// The key that it is about; `None` means all, or all of a room, or many of it.
    #[must_use]
    pub fn key(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Set { key, .. }
            | Self::Collection { key, .. }
            | Self::Parted { key, .. }
            | Self::Carried { key, .. }
            | Self::Change { key, .. }
            | Self::Removed { key, .. }
            | Self::Series { key, .. }
            | Self::Lent { key, .. }
            | Self::Delete { key }
            | Self::Deadline { key, .. }
            | Self::Append { key, .. }
            | Self::Served { key, .. }
            | Self::Splice { key, .. }
            | Self::Overwrite { key, .. } => Some(key),
            Self::Clear | Self::ClearRoom { .. } | Self::ClearPart { .. } => None,
        }
    }
}

fn put_deadline(out: &mut BytesMut, deadline_ms: Option<u64>) {
    if let Some(deadline) = deadline_ms {
        put_varint(out, deadline);
    }
}
