//! How much a short request makes strings grow, told before it runs.
//!
//! For: room for `SETBIT` and kin, whose few bytes may ask for 512 MB: made afterwards, it would cost every key. And for
//! the `COPY`s of a transaction, of which none is refused once it has begun.
//! Not here: making room (`store::limit`), how long it takes (`lengthy`).

use std::collections::BTreeMap;

use korum_protocol::command::{CommandId, resolve};
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::resp::Args;
use korum_protocol::rope::HELD_BYTES_MIN;

use super::transaction::is_called_off;
use super::unit::Unit;
use super::{Names, bitmap};
use crate::store::partition::Partition;
use crate::store::{Keyspace, ValueRef, integer};

/// Strings that end before so many bytes, all of a transaction together, are not looked at.
const END_MIN: usize = 64 << 10;

/// May [`growth`] be more than 0? Needs no lock.
#[must_use]
#[inline]
pub fn may_grow(id: CommandId, args: &Args<'_>) -> bool {
    let end = |args: Args<'_>| match resolve(&args).ok()?.id {
        CommandId::Copy => Some(HELD_BYTES_MIN),
        id => named_end(id, &args),
    };
    let ends = match unit_of(id, args) {
        Some(unit) => unit.commands().filter_map(end).sum(),
        None => named_end(id, args).unwrap_or(0),
    };
    ends >= END_MIN
}

/// As [`growth`], but 0 for a transaction that will do nothing.
#[must_use]
pub fn growth_on(id: CommandId, args: &Args<'_>, names: &Names, partition: &Partition, now_ms: u64) -> usize {
    let Partition { keyspace, history, .. } = partition;
    let is_void = unit_of(id, args).is_some_and(|unit| is_called_off(unit, keyspace, history, now_ms));
    if is_void { 0 } else { growth(id, args, names, keyspace, now_ms) }
}

/// Bytes by which a command or a transaction makes strings longer, at offsets that it names, and what a transaction
/// copies: long values are shared. Each command is judged by the keys as they are before the first.
#[must_use]
pub fn growth(id: CommandId, args: &Args<'_>, names: &Names, keyspace: &Keyspace, now_ms: u64) -> usize {
    let (mut ends, mut copied) = (BTreeMap::new(), 0);
    let mut note = |id, args: &Args<'_>, names: &Names| {
        if let Some(end) = named_end(id, args) {
            let farthest = ends.entry(names.at(args, 1).to_vec()).or_default();
            *farthest = end.max(*farthest);
        }
    };
    match unit_of(id, args) {
        Some(unit) => unit.foresee(names, |spec, args, names| {
            note(spec.id, args, names);
            if spec.id == CommandId::Copy
                && let Some(source) = keyspace.peek(names.at(args, 1), now_ms)
            {
                copied += source.heap_bytes().min(HELD_BYTES_MIN);
            }
        }),
        None => note(id, args, names),
    }
    let more = |(key, end): (Vec<u8>, usize)| match keyspace.peek(&key, now_ms).map(|entry| entry.value()) {
        Some(ValueRef::String(string)) => end.saturating_sub(string.len()),
        Some(_) => 0,
        None => end,
    };
    copied + ends.into_iter().map(more).sum::<usize>()
}

#[inline]
fn unit_of<'a>(id: CommandId, args: &Args<'a>) -> Option<Unit<'a>> {
    (id == CommandId::KorumExec).then(|| Unit::read(*args))?
}

#[inline]
fn named_end(id: CommandId, args: &Args<'_>) -> Option<usize> {
    let has_offset = matches!(id, CommandId::SetRange | CommandId::SetBit | CommandId::BitField);
    has_offset.then(|| end_of(id, args, 0)).filter(|&end| end <= BULK_BYTES_MAX)
}

/// How long the string has to be that a command changes in place, which has `len` bytes now; 0 if it changes none.
pub(super) fn end_of(id: CommandId, args: &Args<'_>, len: usize) -> usize {
    match id {
        CommandId::Append => len + args[2].len(),
        CommandId::SetRange if args[3].is_empty() => 0,
        CommandId::SetRange => {
            let offset = integer::parse(&args[2]).and_then(|offset| u32::try_from(offset).ok());
            offset.map_or(0, |offset| offset as usize + args[3].len())
        }
        _ => bitmap::end_of(id, args),
    }
}
