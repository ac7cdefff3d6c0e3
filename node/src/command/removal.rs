//! Removing members by where they stand.
//!
//! For: `SPOP`, `ZPOPMIN`, `ZREMRANGEBYRANK` and kin: what their copies are told.
//! Not here: finding and removing the members (`store::picks`).

use korum_protocol::resp::ReplyWriter;

use super::Call;
use crate::store::Garbage;
use crate::store::keyspace::{Place, seconds};
use crate::store::picks::{Picked, Picks};

impl Call<'_> {
    /// Removes members of the collection of a key, which the caller has looked at; `answer` may write each.
    ///
    /// Copies are told the first ones by name, and all others in one effect of a few bytes.
    pub(super) fn remove_picks(
        &mut self,
        place: Place<'_>,
        picks: Picks,
        mut answer: impl FnMut(&mut ReplyWriter<'_>, &Picked),
    ) {
        let (effects, reply, mut garbage) = (&mut *self.effects, &mut self.reply, Garbage::default());
        let mut is_naming = true;
        self.keyspace.tick(seconds(self.now_ms));
        self.keyspace.open_collection(place, picks.pick.kind(), &mut garbage, |open| {
            picks.remove(open, |picked, rest| {
                answer(reply, picked);
                if is_naming && effects.takes_name(&picked.member) {
                    effects.change(place, picked.removal());
                } else if std::mem::take(&mut is_naming) {
                    effects.removed(place, rest);
                }
            });
        });
        self.effects.garbage_mut().absorb(&mut garbage);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::command::testing::Bench;
    use crate::replication::effect::Reach;

    /// The members `0 … count`, each so long at least, in the set `s` and, in this order, in the sorted set `z`.
    fn filled(count: usize, width: usize, reach: Reach) -> Bench {
        let mut bench = Bench::new();
        bench.reach = reach;
        let names = || (0..count).map(|number| (number, format!("{number:0>5}") + &".".repeat(width)));
        bench.words(&names().fold("sadd s".to_owned(), |line, (_, name)| line + " " + &name));
        bench.words(
            &names().fold("zadd z".to_owned(), |line, (score, name)| line + &format!(" {score} {name}")),
        );
        bench
    }

    #[test]
    fn of_many_the_last_ones_are_one_effect_for_copies_that_know_it() {
        let (mut new, mut old) = (filled(36_002, 0, Reach::Key), filled(36_002, 0, Reach::Nothing));
        for line in [
            "zremrangebyrank z 1 9000",
            "zpopmax z 9000",
            "zremrangebyscore z 9002 18001",
            "zpopmin z 9000",
            "spop s 9000",
        ] {
            assert!(new.words(line) == old.words(line), "{line}");
            assert_eq!((new.count, old.count), (8193, 9000), "{line}");
        }
        new.expect(&[("zrange z 0 -1", "*2|$5|27000|$5|27001|")]);
    }

    #[test]
    fn long_names_do_not_travel() {
        let mut bench = filled(12, 100_000, Reach::Key);
        for line in ["zremrangebyrank z 1 5", "zpopmax z 5", "spop s 10"] {
            bench.words(line);
            assert_eq!(bench.count, 3, "{line}: two names, and the rest");
            assert!(bench.copied < 300, "{line} has copied {} bytes", bench.copied);
        }
        bench.expect(&[("zcard z", ":2|"), ("scard s", ":2|")]);
    }

    #[test]
    fn what_is_drawn_is_answered_once_and_comes_from_everywhere() {
        let mut bench = filled(40_000, 0, Reach::Key);
        let numbers = |answer: String| -> BTreeSet<usize> {
            answer.split('|').filter_map(|word| word.parse().ok()).collect()
        };
        let (drawn, left) = (numbers(bench.words("spop s 20000")), numbers(bench.words("smembers s")));
        assert_eq!((drawn.len(), left.len(), drawn.union(&left).count()), (20_000, 20_000, 40_000));
        for tenth in 0..10 {
            let count = drawn.range(4000 * tenth..4000 * (tenth + 1)).count();
            assert!((1870..2130).contains(&count), "{count} of tenth {tenth}");
        }
    }
}
