//! How long it takes to go through much of a list or a stream, nanoseconds.
//!
//! For: changes that take as long at a replica as at their primary, though what it is told of them is short.

use super::{COMPARED, ITEM, LENGTHY_BYTES};
use crate::store::xstream::{StreamId, Trim, Until};
use crate::store::{ListRef, Stream};

/// Bytes that are compared in a nanosecond.
const COMPARED_BYTES: usize = 8;
/// And that are freed, and taken back by the system.
const FREED_BYTES: usize = 3;

/// To search a list for an item. Whether that `ends_soon` is asked only where it would be lengthy if not.
#[must_use]
pub fn search_nanos(list: ListRef<'_>, ends_soon: impl FnOnce() -> bool) -> usize {
    let all = list.len() * COMPARED + list.item_bytes() / COMPARED_BYTES;
    if all >= LENGTHY_BYTES && ends_soon() { ITEM } else { all }
}

/// To free so many items at the ends of a list.
#[must_use]
pub fn pop_nanos(list: ListRef<'_>, count: usize) -> usize {
    count.min(list.len()) * freeing_each(list.item_bytes(), list.len())
}

/// To trim a stream; not much more than what is lengthy, where its blocks have to be looked at to tell.
#[must_use]
pub fn trim_nanos(stream: &Stream, trim: Trim) -> usize {
    let each = freeing_each(stream.item_bytes(), stream.len() as usize);
    let entries = match trim.until {
        Until::Length(most) => stream.len().saturating_sub(most) as usize,
        Until::Id(id) => stream.most_between(StreamId::MIN, id, LENGTHY_BYTES.div_ceil(each)),
    };
    each * if trim.limit == 0 { entries } else { entries.min(trim.limit as usize) }
}

fn freeing_each(bytes: usize, items: usize) -> usize {
    1 + bytes / FREED_BYTES / items.max(1)
}
