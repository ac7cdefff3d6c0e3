//! A change inside a collection, as bytes.
//!
//! For: the effects of commands on a few items.
//! Not here: whole collections (`state`).
//!
//! ```text
//! change = kind of collection | what | its parts
//! hash   = 1 field value | 2 field | 3 field deadline | 4 field     set, delete, ends, does not end
//!        | 5 field value                                update
//! list   = 1 item | 2 item | 3 count | 4 count          push front, back, pop front, back
//!        | 5 index item | 6 index item                  set, insert
//!        | 7 item limit | 8 item limit                  remove equal ones, from the front, from the back
//! stream = 1 id fields | 2 ids | 3 id                   add, delete, trim
//!        | 4 last deleted added                         accounts
//!        | 5 group id read | 6 group                    set and destroy a group
//!        | 7 group consumer time active | 8 group consumer
//!        | 9 group consumer time deliveries ids         see, delete, deliver to a consumer
//!        | 10 group ids                                 acknowledge
//! set    = 1 member | 2 member                          add, remove
//! sorted set = 1 member score | 2 member                put, remove      score = 8 bytes, little-endian, not NaN
//!
//! picks  = 1 rank count | 2 count | 3 seed count | 4 index count   from a rank, the highest, drawn, at an index; varints
//! ```

use bytes::{BufMut, BytesMut};
use korum_protocol::rope::Rope;

use super::EffectError;
use super::codec::{put_bytes, put_varint, take_byte, take_bytes, take_length, take_varint};
use super::stream;
use crate::store::picks::{Pick, Picks};
use crate::store::{Change, HashChange, Item, Kind, ListChange, Score, SetChange, SortedSetChange, Source};

const HASH_SET: u8 = 1;
const HASH_DELETE: u8 = 2;
const HASH_DEADLINE: u8 = 3;
const HASH_PERSIST: u8 = 4;
const HASH_UPDATE: u8 = 5;
const SET_ADD: u8 = 1;
const SET_REMOVE: u8 = 2;
const SORTED_SET_PUT: u8 = 1;
const SORTED_SET_REMOVE: u8 = 2;

const LIST_PUSH_FRONT: u8 = 1;
const LIST_PUSH_BACK: u8 = 2;
const LIST_POP_FRONT: u8 = 3;
const LIST_POP_BACK: u8 = 4;
const LIST_SET: u8 = 5;
const LIST_INSERT: u8 = 6;
const LIST_REMOVE_FROM_FRONT: u8 = 7;
const LIST_REMOVE_FROM_BACK: u8 = 8;

const PICK_RANK: u8 = 1;
const PICK_HIGHEST: u8 = 2;
const PICK_DRAWN: u8 = 3;
const PICK_INDEX: u8 = 4;

/// Appends a change. What it brings to its collection, or the member that it is about, may be long and is left to `put_item`.
pub(super) fn put(out: &mut BytesMut, change: &Change<'_>, mut put_item: impl FnMut(&mut BytesMut, &[u8])) {
    out.put_u8(change.kind() as u8);
    match *change {
        Change::Hash(change @ (HashChange::Set { field, value } | HashChange::Update { field, value })) => {
            out.put_u8(if matches!(change, HashChange::Set { .. }) { HASH_SET } else { HASH_UPDATE });
            put_bytes(out, field);
            put_item(out, &value);
        }
        Change::Hash(HashChange::Delete { field }) => {
            out.put_u8(HASH_DELETE);
            put_item(out, field);
        }
        Change::Hash(HashChange::Deadline { field, deadline_ms }) => {
            out.put_u8(if deadline_ms.is_some() { HASH_DEADLINE } else { HASH_PERSIST });
            put_bytes(out, field);
            deadline_ms.into_iter().for_each(|deadline| put_varint(out, deadline));
        }
        Change::List(change) => put_list(out, &change, put_item),
        Change::Stream(change) => stream::put(out, &change, put_item),
        Change::Set(SetChange::Add { member }) => {
            out.put_u8(SET_ADD);
            put_item(out, &member);
        }
        Change::Set(SetChange::Remove { member }) => {
            out.put_u8(SET_REMOVE);
            put_item(out, &member);
        }
        Change::SortedSet(SortedSetChange::Put { member, score }) => {
            out.put_u8(SORTED_SET_PUT);
            put_item(out, &member);
            out.put_slice(&score.to_bytes());
        }
        Change::SortedSet(SortedSetChange::Remove { member }) => {
            out.put_u8(SORTED_SET_REMOVE);
            put_item(out, &member);
        }
    }
}

/// The same, where an item that is held is not copied, nor is what `source` keeps.
pub(super) fn put_held(out: &mut Rope, change: &Change<'_>, source: &Source) {
    let hold = |string: &[u8]| match change.long_item().or(change.sought()) {
        Some(Item::Held(held)) => Some(held.clone()),
        _ => source.kept(string),
    };
    let (start, mut held) = (out.copied().len(), Vec::new());
    put(out.copied_mut(), change, |out, string| match hold(string) {
        Some(long) => {
            put_varint(out, long.len() as u64);
            held.push((out.len(), long));
        }
        None => put_bytes(out, string),
    });
    if held.is_empty() {
        return;
    }
    let (copied, mut from) = (out.copied()[start..].to_vec(), 0);
    out.copied_mut().truncate(start);
    for (at, long) in held {
        out.extend_from_slice(&copied[from..at - start]);
        out.push(long);
        from = at - start;
    }
    out.extend_from_slice(&copied[from..]);
}

fn put_list(out: &mut BytesMut, change: &ListChange<'_>, put_item: impl FnOnce(&mut BytesMut, &[u8])) {
    match *change {
        ListChange::PushFront { item } => {
            out.put_u8(LIST_PUSH_FRONT);
            put_item(out, &item);
        }
        ListChange::PushBack { item } => {
            out.put_u8(LIST_PUSH_BACK);
            put_item(out, &item);
        }
        ListChange::PopFront { count } => {
            out.put_u8(LIST_POP_FRONT);
            put_varint(out, count as u64);
        }
        ListChange::PopBack { count } => {
            out.put_u8(LIST_POP_BACK);
            put_varint(out, count as u64);
        }
        ListChange::Set { index, item } => {
            out.put_u8(LIST_SET);
            put_varint(out, index as u64);
            put_item(out, &item);
        }
        ListChange::Insert { index, item } => {
            out.put_u8(LIST_INSERT);
            put_varint(out, index as u64);
            put_item(out, &item);
        }
        ListChange::RemoveEqual { item, limit, from_back } => {
            out.put_u8(if from_back { LIST_REMOVE_FROM_BACK } else { LIST_REMOVE_FROM_FRONT });
            put_item(out, item);
            put_varint(out, limit as u64);
        }
    }
}

/// Takes a change from the front of `input`.
pub(super) fn take<'a>(input: &mut &'a [u8]) -> Result<Change<'a>, EffectError> {
    let kind = take_byte(input)?;
    let kind = Kind::ALL.into_iter().find(|known| *known as u8 == kind).ok_or(EffectError::Malformed)?;
    let what = take_byte(input)?;
    match kind {
        Kind::Hash => take_hash(what, input).map(Change::Hash),
        Kind::List => take_list(what, input).map(Change::List),
        Kind::Stream => stream::take(what, input).map(Change::Stream),
        Kind::Set => take_set(what, input).map(Change::Set),
        Kind::SortedSet => take_sorted_set(what, input).map(Change::SortedSet),
    }
}

fn take_hash<'a>(what: u8, input: &mut &'a [u8]) -> Result<HashChange<'a>, EffectError> {
    let field = take_bytes(input)?;
    match what {
        HASH_SET => Ok(HashChange::Set { field, value: take_bytes(input)?.into() }),
        HASH_UPDATE => Ok(HashChange::Update { field, value: take_bytes(input)?.into() }),
        HASH_DELETE => Ok(HashChange::Delete { field }),
        HASH_DEADLINE => Ok(HashChange::Deadline { field, deadline_ms: Some(take_varint(input)?) }),
        HASH_PERSIST => Ok(HashChange::Deadline { field, deadline_ms: None }),
        _ => Err(EffectError::Malformed),
    }
}

fn take_list<'a>(what: u8, input: &mut &'a [u8]) -> Result<ListChange<'a>, EffectError> {
    Ok(match what {
        LIST_PUSH_FRONT => ListChange::PushFront { item: take_bytes(input)?.into() },
        LIST_PUSH_BACK => ListChange::PushBack { item: take_bytes(input)?.into() },
        LIST_POP_FRONT => ListChange::PopFront { count: take_length(input)? },
        LIST_POP_BACK => ListChange::PopBack { count: take_length(input)? },
        LIST_SET => ListChange::Set { index: take_length(input)?, item: take_bytes(input)?.into() },
        LIST_INSERT => ListChange::Insert { index: take_length(input)?, item: take_bytes(input)?.into() },
        LIST_REMOVE_FROM_FRONT | LIST_REMOVE_FROM_BACK => {
            let item = take_bytes(input)?;
            let from_back = what == LIST_REMOVE_FROM_BACK;
            ListChange::RemoveEqual { item, limit: take_length(input)?, from_back }
        }
        _ => return Err(EffectError::Malformed),
    })
}

fn take_set<'a>(what: u8, input: &mut &'a [u8]) -> Result<SetChange<'a>, EffectError> {
    let member = take_bytes(input)?.into();
    match what {
        SET_ADD => Ok(SetChange::Add { member }),
        SET_REMOVE => Ok(SetChange::Remove { member }),
        _ => Err(EffectError::Malformed),
    }
}

fn take_sorted_set<'a>(what: u8, input: &mut &'a [u8]) -> Result<SortedSetChange<'a>, EffectError> {
    let member = take_bytes(input)?.into();
    match what {
        SORTED_SET_PUT => {
            let (score, rest) = input.split_first_chunk::<8>().ok_or(EffectError::Truncated)?;
            *input = rest;
            let score = Score::from_bytes(score).ok_or(EffectError::Malformed)?;
            Ok(SortedSetChange::Put { member, score })
        }
        SORTED_SET_REMOVE => Ok(SortedSetChange::Remove { member }),
        _ => Err(EffectError::Malformed),
    }
}

pub(super) fn put_picks(out: &mut BytesMut, Picks { pick, count }: Picks) {
    let (what, number) = match pick {
        Pick::Rank(rank) => (PICK_RANK, Some(rank as u64)),
        Pick::Highest => (PICK_HIGHEST, None),
        Pick::Drawn(seed) => (PICK_DRAWN, Some(seed)),
        Pick::Index(index) => (PICK_INDEX, Some(index as u64)),
    };
    out.put_u8(what);
    number.into_iter().chain([count as u64]).for_each(|number| put_varint(out, number));
}

pub(super) fn take_picks(input: &mut &[u8]) -> Result<Picks, EffectError> {
    let pick = match take_byte(input)? {
        PICK_RANK => Pick::Rank(take_length(input)?),
        PICK_HIGHEST => Pick::Highest,
        PICK_DRAWN => Pick::Drawn(take_varint(input)?),
        PICK_INDEX => Pick::Index(take_length(input)?),
        _ => return Err(EffectError::Malformed),
    };
    Ok(Picks { pick, count: take_length(input)? })
}
