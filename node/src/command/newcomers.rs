//! Members and fields that a collection is known to lack.
//!
//! For: `SADD`, `ZADD` and `HSET`, which search for a name once at most, and hardly ever where they fill a new collection:
//! each search of a packed one would pass all names that came before.
//! Not here: how names are told apart (`store::sieve`).

use super::Edit;
use crate::store::sieve::Sieve;

/// A command with fewer arguments searches.
const ARGUMENTS_MIN: usize = 24;

/// The names that one command has brought to a collection, if that was empty.
pub(super) struct Newcomers(Option<Sieve>);

impl Newcomers {
    /// Notes a name. True if the collection surely lacks it.
    #[inline]
    pub(super) fn is_new(&mut self, name: &[u8]) -> bool {
        self.0.as_mut().is_some_and(|sieve| sieve.is_new(name))
    }
}

impl Edit<'_, '_> {
    /// For a command of so many arguments that has not changed it yet.
    #[inline]
    pub(super) fn newcomers(&self, arguments: usize) -> Newcomers {
        Newcomers((arguments >= ARGUMENTS_MIN && self.open.value().items() == 0).then(|| Sieve::new(true)))
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Bench;

    #[test]
    fn a_collection_that_one_command_fills_is_the_same_as_one_that_many_do() {
        // Packed, with a long name, and a table; each name comes twice, and the first ones are integers.
        for (count, width) in [(20, 1), (100, 70), (700, 1)] {
            let name = |at: usize| if at < 5 { at.to_string() } else { format!("m{at:0>width$}") };
            for (add, read, with_value) in [
                ("sadd", "smembers", (|name, _| name) as fn(String, usize) -> String),
                ("hset", "hgetall", |name, value| format!("{name} {value}")),
                ("zadd", "dump", |name, value| format!("{value} {name}")),
            ] {
                let items =
                    Vec::from_iter((0..2 * count).map(|at| with_value(name(at % count), at * 7 % 100)));
                let mut bench = Bench::new();
                assert_eq!(bench.words(&format!("{add} one {}", items.join(" "))), format!(":{count}|"));
                bench.fill(items.iter().map(|item| format!("{add} many {item}")));
                for read in [read, "object encoding"] {
                    let [one, many] = ["one", "many"].map(|key| bench.words(&format!("{read} {key}")));
                    assert!(one == many, "{add} of {count}, {read}");
                }
            }
        }
    }
}
