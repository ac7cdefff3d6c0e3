//! The arguments that name fields or members.
//!
//! For: going through them while the memory of the next ones is on its way: in a large collection each would wait for
//! several lines, one after the other.
//! Not here: what is asked for (`store::members`).

use std::iter::StepBy;
use std::ops::Range;

use korum_protocol::resp::Args;

use crate::store::ValueRef;
use crate::store::row::AT_ONCE;

/// Those that are still to come.
pub(super) struct Named<'a> {
    args: Args<'a>,
    indexes: StepBy<Range<usize>>,
    /// So many of them were asked for.
    fetched: usize,
}

impl<'a> Named<'a> {
    /// All arguments from `first` on.
    pub(super) fn all(args: Args<'a>, first: usize) -> Self {
        Self { args, indexes: (first..args.len()).step_by(1), fetched: 0 }
    }

    /// Every other one from `first` on.
    pub(super) fn of_pairs(args: Args<'a>, first: usize) -> Self {
        Self { args, indexes: (first..args.len()).step_by(2), fetched: 0 }
    }

    /// The index of the next one; `value` gives the collection as it is now.
    #[inline]
    pub(super) fn next<'v>(&mut self, value: impl FnOnce() -> Option<ValueRef<'v>>) -> Option<usize> {
        if self.fetched == 0 && self.indexes.len() > 1 {
            let names = self.indexes.clone().take(AT_ONCE).map(|index| &self.args[index]);
            value().into_iter().for_each(|value| value.fetch(names.clone()));
            self.fetched = AT_ONCE;
        }
        self.fetched = self.fetched.saturating_sub(1);
        self.indexes.next()
    }

    /// All of them, for a collection that is only read.
    pub(super) fn read(mut self, value: Option<ValueRef<'_>>) -> impl Iterator<Item = &'a [u8]> {
        std::iter::from_fn(move || self.next(|| value).and_then(|index| self.args.get(index)))
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Bench;
    use crate::store::members::NAMES_FETCHED_FROM;

    #[test]
    fn each_name_counts_once_where_memory_is_asked_for() {
        let names = |numbers: std::ops::Range<usize>| String::from_iter(numbers.map(|at| format!(" m{at}")));
        let len = NAMES_FETCHED_FROM + 100;
        let scored = names(0..len).replace(' ', " 1 ");
        let fields = String::from_iter((0..len).map(|at| format!(" m{at} 1")));
        // Two rows and a part: one twice, and ten that are missing.
        let asked = names(len - 30..len + 10) + &names(len - 1..len);
        let found = ":1|".repeat(30) + &":0|".repeat(10) + ":1|";
        Bench::new().expect(&[
            (&format!("sadd s{}", names(0..len)), &format!(":{len}|")),
            (&format!("zadd z{scored}"), &format!(":{len}|")),
            (&format!("hset h{fields}"), &format!(":{len}|")),
            (&format!("sadd few{asked}"), ":40|"),
            (&format!("smismember s{asked}"), &format!("*41|{found}")),
            ("sintercard 2 few s", ":30|"),
            ("zintercard 2 few z", ":30|"),
            ("sdiffstore result few s", ":10|"),
            ("sunionstore result s few few", &format!(":{}|", len + 10)),
            (&format!("srem s{asked}"), ":30|"),
            (&format!("zrem z{asked}"), ":30|"),
            (&format!("hdel h{asked}"), ":30|"),
        ]);
    }
}
