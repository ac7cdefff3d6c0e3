//! How many items of its collections a command is about, told before it runs.
//!
//! For: counts, ranges and limits among its arguments.
//! Not here: the time for each (`lengthy`).

use std::ops::Range;

use korum_protocol::command::{CommandId, Group};

use super::Prospect;
use crate::command::args::is;
use crate::command::operand::{Operand, meet_soon};
use crate::command::{geo, list, sorted_set, stream};
use crate::store::{Extent, ValueRef, integer};

impl Prospect<'_> {
    /// The items that it takes, or answers with, of the value of the key at an argument.
    pub(super) fn extent(&self, at: usize, value: ValueRef<'_>) -> Extent {
        use CommandId::*;
        let (id, args) = (self.spec.id, self.args);
        let number = |at: usize| args.get(at).and_then(integer::parse);
        let count = |count: Option<i64>| count.map_or(1, |count| count.unsigned_abs() as usize);
        let items = match (id, value) {
            // While fields have ended and are not removed yet, all are looked at.
            (HRandField, ValueRef::Hash(hash))
                if hash.next_deadline().is_some_and(|due| due < self.now_ms) =>
            {
                count(number(2)).max(hash.total())
            }
            // One may come again and again.
            (SRandMember | HRandField | ZRandMember, _) if number(2) < Some(0) => count(number(2)),
            (SRandMember | HRandField | ZRandMember | SPop, _) => count(number(2)).min(value.items()),
            (HScan | SScan | ZScan, _) => {
                let option = (at + 1..args.len()).rfind(|&at| is(&args[at], "count"));
                count(option.and_then(|at| number(at + 1))).min(value.items())
            }
            (BzPopMin | BzPopMax, _) => 1,
            (LPop | RPop | ZPopMin | ZPopMax, _) => {
                return at_end(value, count(number(2)), matches!(id, RPop | ZPopMax));
            }
            (LMPop | BlMPop | ZMPop | BzMPop, _) => {
                let last = args.len() - 1;
                let given = number(last).filter(|_| is(&args[last - 1], "count"));
                let end = &args[if given.is_some() { last - 2 } else { last }];
                return at_end(value, count(given), is(end, "right") || is(end, "max"));
            }
            (LRange, ValueRef::List(items)) => {
                let range =
                    number(2).zip(number(3)).map(|(start, stop)| list::range(start, stop, items.len()));
                return range.map(|(start, count)| within(value, start..start + count)).unwrap_or_default();
            }
            (ZRangeStore, _) if at == 1 => 0,
            (_, ValueRef::SortedSet(set)) if self.spec.group == Group::Geo => {
                geo::places_of(id, args, at, set)
            }
            (_, ValueRef::SortedSet(set)) => return sorted_set::range::members_of(id, args, set),
            (_, ValueRef::Stream(stream)) => return stream::entries_of(id, args, at, stream),
            _ => 0,
        };
        value.extent(items)
    }

    /// The fields of a hash that its arguments name, with their values.
    pub(super) fn named(&self, value: ValueRef<'_>) -> Extent {
        let ValueRef::Hash(hash) = value else { return Extent::default() };
        let copied =
            |at| hash.get(&self.args[at]).filter(|item| !item.is_long()).map_or(0, |item| item.len());
        value.extent(self.args.len()).sampled(copied)
    }

    /// Is it a `SINTERCARD` or `ZINTERCARD` that reaches its `LIMIT` soon?
    pub(super) fn counts_to_a_near_limit(&self) -> bool {
        let (args, last) = (self.args, self.args.len() - 1);
        let is_limited = matches!(self.spec.id, CommandId::SInterCard | CommandId::ZInterCard)
            && self.keys().last().is_some_and(|key| key < last)
            && is(&args[last - 1], "limit");
        let limit = integer::parse(&args[last]).and_then(|limit| usize::try_from(limit).ok());
        limit.filter(|_| is_limited).is_some_and(|limit| {
            meet_soon(&Vec::from_iter(self.keys().map(|at| Operand::of(self.value(at)))), limit)
        })
    }
}

/// The first or the last so many items of a list or a sorted set, or all.
fn at_end(value: ValueRef<'_>, count: usize, is_back: bool) -> Extent {
    let len = value.items();
    within(value, if is_back { len.saturating_sub(count)..len } else { 0..count.min(len) })
}

/// The items of a list or a sorted set in places that it has.
fn within(value: ValueRef<'_>, places: Range<usize>) -> Extent {
    match value {
        ValueRef::List(list) => list.extent(list.span(places)),
        ValueRef::SortedSet(set) => set.extent(places),
        _ => Extent::default(),
    }
}
