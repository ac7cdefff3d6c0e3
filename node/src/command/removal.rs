//! Removing members by where they stand.
//!
//! For: `SPOP`, `ZPOPMIN`, `ZREMRANGEBYRANK` and kin, and long members of `SREM` and `ZREM`: what their copies are told.
//! Not here: finding and removing the members (`store::picks`), whether their answer fits (`allowance`).

use korum_protocol::resp::ReplyWriter;

use super::{Call, Edit};
use crate::store::Change;
use crate::store::keyspace::Place;
use crate::store::picks::{Pick, Picked, Picks};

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
        let mut is_naming = true;
        self.edit(place, picks.pick.kind(), |Edit { open, effects, reply, .. }| {
            picks.remove(open, |picked, rest| {
                answer(reply, picked);
                if is_naming && effects.spells_out(picked.member.item().len()) {
                    effects.change(place, picked.removal());
                } else if std::mem::take(&mut is_naming) {
                    effects.removed(place, rest);
                }
            });
        });
    }
}

impl Edit<'_, '_> {
    /// As [`Self::change`]; of a member that it removes, copies may be told where it stood in place of its name.
    pub(super) fn change_member(&mut self, change: Change<'_>) {
        let spared = change.removed_member().filter(|member| self.effects.spares_name(member));
        match spared.and_then(|member| Pick::find(self.open, &member)) {
            Some(pick) => {
                self.apply(&change, false);
                self.effects.removed(self.place, Picks { pick, count: 1 });
            }
            None => self.change(change),
        }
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
    fn nor_do_those_that_a_command_names() {
        let member = |number: usize| format!("{number:0>5}") + &".".repeat(300_000);
        for (reach, travels) in
            [(Reach::Nothing, [2, 2, 2, 1]), (Reach::Key, [0, 0, 1, 0]), (Reach::LargeValues, [0; 4])]
        {
            let mut bench = filled(6, 300_000, reach);
            bench.words(&format!("sadd t a {}", member(4)));
            let lines = [
                format!("srem s {} x {}", member(1), member(5)),
                format!("zrem z {} x {}", member(4), member(1)),
                format!("smove s t {}", member(2)),
                format!("smove s t {}", member(4)),
            ];
            let names = lines.map(|line| {
                bench.words(&line);
                bench.told / 300_000
            });
            assert_eq!(names, travels, "{reach:?}");
            bench.expect(&[("scard s", ":2|"), ("scard t", ":3|"), ("zcard z", ":4|")]);
        }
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
