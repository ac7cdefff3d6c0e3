//! How many items of its collections a command is about, told before it runs.
//!
//! For: counts, ranges and limits among its arguments.
//! Not here: the time for each (`lengthy`).

use korum_protocol::command::{CommandId, Group};

use super::Prospect;
use crate::command::args::is;
use crate::command::operand::{Operand, meet_soon};
use crate::command::{geo, list, sorted_set, stream};
use crate::store::{ValueRef, integer};

impl Prospect<'_> {
    /// How many items it takes, or answers with, of the value of the key at an argument.
    pub(super) fn items(&self, at: usize, value: ValueRef<'_>) -> usize {
        use CommandId::*;
        let (id, args) = (self.spec.id, self.args);
        let number = |at: usize| args.get(at).and_then(integer::parse);
        let option =
            |name| (at + 1..args.len()).rfind(|&at| is(&args[at], name)).and_then(|at| number(at + 1));
        let count =
            |count: Option<i64>, default| count.map_or(default, |count| count.unsigned_abs() as usize);
        match (id, value) {
            // While fields have ended and are not removed yet, all are looked at.
            (HRandField, ValueRef::Hash(hash))
                if hash.next_deadline().is_some_and(|due| due < self.now_ms) =>
            {
                count(number(2), 1).max(hash.total())
            }
            // One may come again and again.
            (SRandMember | HRandField | ZRandMember, _) if number(2) < Some(0) => count(number(2), 1),
            (SRandMember | HRandField | ZRandMember | SPop | LPop | RPop | ZPopMin | ZPopMax, _) => {
                count(number(2), 1).min(value.items())
            }
            (LMPop | BlMPop | ZMPop | BzMPop | HScan | SScan | ZScan, _) => {
                count(option("count"), 1).min(value.items())
            }
            (BzPopMin | BzPopMax, _) => 1,
            (LRange, _) => {
                number(2).zip(number(3)).map_or(0, |(start, stop)| list::range(start, stop, value.items()).1)
            }
            (ZRangeStore, _) if at == 1 => 0,
            (_, ValueRef::SortedSet(set)) if self.spec.group == Group::Geo => {
                geo::places_of(id, args, at, set)
            }
            (_, ValueRef::SortedSet(set)) => sorted_set::range::members_of(id, args, set),
            (_, ValueRef::Stream(stream)) => stream::entries_of(id, args, at, stream),
            _ => 0,
        }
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
