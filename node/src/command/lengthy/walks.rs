//! How long it takes to go through much of a list or a stream, nanoseconds.
//!
//! For: changes that take as long at a replica as at their primary, though what it is told of them is short.
//! Not here: which commands (`lengthy`) and effects (`replication::replica`) those are.

use super::{COMPARED, ITEM, LENGTHY};
use crate::store::xstream::{StreamId, Trim, Until};
use crate::store::{ListRef, Stream};

const LENGTHY_NANOS: usize = LENGTHY.as_nanos() as usize;
/// To pass a long item of another length misses the caches once, which takes as long as to compare so many bytes.
const PASSED_BYTES: usize = 1 << 10;
/// Bytes that are compared in a nanosecond.
const COMPARED_BYTES: usize = 8;
/// And that are freed, and taken back by the system.
const FREED_BYTES: usize = 3;

/// To search a list for an item. Whether that `ends_soon` is asked only where it would be lengthy if not.
#[must_use]
pub fn search_nanos(list: ListRef<'_>, item: &[u8], ends_soon: impl FnOnce() -> bool) -> usize {
    let bytes = list.item_bytes().min(list.len().saturating_mul(item.len().max(PASSED_BYTES)));
    let all = list.len() * COMPARED + bytes / COMPARED_BYTES;
    if all >= LENGTHY_NANOS && ends_soon() { ITEM } else { all }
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
        Until::Id(id) => stream.extent(StreamId::MIN, id, LENGTHY_NANOS.div_ceil(each), false).items,
    };
    each * if trim.limit == 0 { entries } else { entries.min(trim.limit as usize) }
}

fn freeing_each(bytes: usize, items: usize) -> usize {
    1 + bytes / FREED_BYTES / items.max(1)
}
