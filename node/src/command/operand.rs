//! A set or a sorted set as one of several that are put together.
//!
//! For: what both kinds are asked alike, how much of them is looked at, and finding what is in none of many.
//! Not here: the commands (`set::algebra`, `sorted_set::algebra`), weights.

use std::collections::HashSet;

use ahash::RandomState;
use either::Either::{Left, Right};

use crate::store::members::NAMES_FETCHED_FROM;
use crate::store::{Item, SetRef, SortedSetRef, Value, ValueRef, near};

/// To gather a member takes as long as so many questions for one.
const GATHERED_TIMES: usize = 4;
/// To gather a packed set takes as long as so many searches through it.
const GATHERED_SEARCHES: usize = 24;
/// What a member of a result takes beside its bytes, while that is found and in the answer.
const RESULT_MEMBER_BYTES: usize = 48;
/// So many are asked to see whether an intersection ends soon: about as long as it takes to hand it to another thread.
pub(super) const SOON_QUESTIONS: usize = 256;

/// The value of one of the keys; members of a plain set have the score 1.
#[derive(Clone, Copy)]
pub(super) enum Operand<'s> {
    None,
    Plain(SetRef<'s>),
    Sorted(SortedSetRef<'s>),
}

impl<'s> Operand<'s> {
    pub(super) fn of(value: Option<ValueRef<'s>>) -> Self {
        match value {
            Some(ValueRef::Set(set)) => Self::Plain(set),
            Some(ValueRef::SortedSet(set)) => Self::Sorted(set),
            _ => Self::None,
        }
    }

    /// The same set as it is now, which others may change meanwhile.
    pub(super) fn shared(self) -> Option<Value> {
        match self {
            Self::None => None,
            Self::Plain(set) => Some(Value::Set(Box::new(set.to_set()))),
            Self::Sorted(set) => Some(Value::SortedSet(Box::new(set.to_sorted_set()))),
        }
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::None => 0,
            Self::Plain(set) => set.len(),
            Self::Sorted(set) => set.len(),
        }
    }

    fn text_bytes(self) -> usize {
        match self {
            Self::None => 0,
            Self::Plain(set) => set.text_bytes(),
            Self::Sorted(set) => set.text_bytes(),
        }
    }

    /// Would so many questions take longer than putting it into a hash table, since each goes through all of it?
    pub(super) fn is_slow_for(self, questions: usize) -> bool {
        questions > GATHERED_SEARCHES && matches!(self, Self::Plain(set) if set.is_searched())
    }

    pub(super) fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Self::None => None,
            Self::Plain(set) => set.contains(member).then_some(1.0),
            Self::Sorted(set) => set.score(member).map(|score| score.get()),
        }
    }

    /// The same members, each of which it is going to be asked for: its memory is on its way before.
    pub(super) fn ahead<T>(
        self,
        members: impl Iterator<Item = T>,
        name: impl Fn(&T) -> Option<&[u8]>,
    ) -> impl Iterator<Item = T> {
        let table = match self {
            Self::Plain(set) if set.len() >= NAMES_FETCHED_FROM => ValueRef::Set(set),
            Self::Sorted(set) if set.len() >= NAMES_FETCHED_FROM => ValueRef::SortedSet(set),
            Self::None | Self::Plain(_) | Self::Sorted(_) => return Left(members),
        };
        Right(near::ahead(members, move |row| table.fetch(row.iter().filter_map(&name))))
    }

    /// All members with their scores.
    pub(super) fn iter(self) -> impl Iterator<Item = (Item<'s>, f64)> {
        let (plain, sorted) = match self {
            Self::None => (None, None),
            Self::Plain(set) => (Some(set), None),
            Self::Sorted(set) => (None, Some(set)),
        };
        let plain = plain.into_iter().flat_map(SetRef::iter).map(|member| (member.into(), 1.0));
        let sorted = sorted.into_iter().flat_map(SortedSetRef::iter);
        plain.chain(sorted.map(|(member, score)| (member, score.get())))
    }
}

/// How sets are put together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Union,
    Intersection,
    Difference,
}

impl Operation {
    /// About how much it looks at of sets of these sizes: an intersection of each as much as the smallest has, a
    /// difference of none more than the first has.
    pub(super) fn effort(self, mut sizes: impl Iterator<Item = usize>) -> usize {
        let first = sizes.next().unwrap_or(0);
        match self {
            Self::Union => sizes.fold(first, usize::saturating_add),
            Self::Intersection => {
                let (least, count) =
                    sizes.fold((first, 1), |(least, count), size| (least.min(size), count + 1));
                least.saturating_mul(count)
            }
            Self::Difference => sizes.map(|size| size.min(first)).fold(first, usize::saturating_add),
        }
    }

    /// About the most that it takes to find the result of these sets, and to answer with it, bytes.
    pub(super) fn answer_bytes<'s>(self, sets: impl Iterator<Item = Operand<'s>>) -> usize {
        let mut sizes = sets.map(|set| set.text_bytes() + RESULT_MEMBER_BYTES * set.len());
        match self {
            Self::Union => sizes.reduce(usize::saturating_add),
            Self::Intersection => sizes.min(),
            Self::Difference => sizes.next(),
        }
        .unwrap_or(0)
    }
}

/// Have these sets so many members in common among the first few of the smallest, with which an intersection begins?
pub(super) fn meet_soon(sets: &[Operand<'_>], count: usize) -> bool {
    let first = sets.iter().min_by_key(|set| set.len()).into_iter().flat_map(|set| set.iter());
    let tried = first.take(SOON_QUESTIONS / sets.len().max(1)).take_while(|(member, _)| !member.is_long());
    let mut common = tried.filter(|(member, _)| sets.iter().all(|set| set.score(member).is_some()));
    count.checked_sub(1).is_some_and(|before| common.nth(before).is_some())
}

/// The sets that a difference takes away. Small ones are gathered into one and large ones are asked, so that all
/// questions together take a time that grows with the members of all, however many sets there are.
pub(super) struct Subtrahends<'s> {
    gathered: HashSet<Item<'s>, RandomState>,
    large: Vec<Operand<'s>>,
}

impl<'s> Subtrahends<'s> {
    /// These, for so many `questions`.
    pub(super) fn new(sets: impl Iterator<Item = Operand<'s>>, questions: usize) -> Self {
        let (small, large): (Vec<_>, _) =
            sets.partition(|set| set.len() * GATHERED_TIMES < questions || set.is_slow_for(questions));
        let at_least = small.iter().map(|set| set.len()).max().unwrap_or(0);
        let mut gathered = HashSet::with_capacity_and_hasher(at_least, RandomState::default());
        gathered.extend(small.into_iter().flat_map(Operand::iter).map(|(member, _)| member));
        Self { gathered, large }
    }

    /// The one that is asked first.
    pub(super) fn first(&self) -> Operand<'s> {
        self.large.first().copied().unwrap_or(Operand::None)
    }

    /// Is it in none of them?
    pub(super) fn lack(&self, member: &[u8]) -> bool {
        !self.gathered.contains(member) && self.large.iter().all(|set| set.score(member).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::Bench;
    use crate::store::{Collection, Set, StringRef};

    #[test]
    fn only_sets_that_are_about_as_large_as_the_first_are_asked_for_each_of_its_members() {
        let set = |count: i64| (0..count).map(StringRef::Integer).collect::<Set>();
        let (small, large) = (set(3), set(50));
        let many = [Operand::Plain(small.view()), Operand::None].repeat(1000);
        let subtrahends = Subtrahends::new(many.into_iter().chain([Operand::Plain(large.view())]), 100);
        assert_eq!((subtrahends.gathered.len(), subtrahends.large.len()), (3, 1));
    }

    #[test]
    fn packed_sets_that_are_gathered_meet_those_of_other_forms() {
        let words = |step: usize, count| String::from_iter((0..count).map(|at| format!(" {}", at * step)));
        Bench::new().expect(&[
            (&format!("sadd numbers{}", words(1, 40)), ":40|"),
            (&format!("sadd packed x 03{}", words(2, 60)), ":62|"),
            (&format!("sadd most x{}", words(1, 38)), ":39|"),
            (&format!("sadd table x{}", words(9, 200)), ":201|"),
            ("sinter table packed numbers", "*3|$1|0|$2|18|$2|36|"),
            ("sintercard 2 packed most", ":20|"),
            ("sintercard 3 packed most numbers", ":19|"),
            ("sintercard 2 numbers most limit 30", ":30|"),
            ("sdiff numbers most packed", "*1|$2|39|"),
        ]);
    }

    #[test]
    fn small_and_large_sets_are_taken_away_alike() {
        let all: String = (0..20).map(|member| format!(" {member}")).collect();
        let most: String = (3..19).map(|member| format!(" {member}")).collect();
        Bench::new().expect(&[
            (&format!("sadd all{all}"), ":20|"),
            (&format!("sadd most{most}"), ":16|"),
            ("sadd few 0 x", ":2|"),
            ("zadd sorted 5 19", ":1|"),
            ("sdiff all few none most", "*3|$1|1|$1|2|$2|19|"),
            ("zdiff 5 all few none most sorted", "*2|$1|1|$1|2|"),
        ]);
    }
}
