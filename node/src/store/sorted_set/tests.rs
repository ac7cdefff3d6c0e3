//! Sorted sets against a model.

use std::collections::{BTreeSet, HashMap};

use super::*;
use proptest::prelude::*;

#[derive(Default)]
struct Model {
    scores: HashMap<Vec<u8>, Score>,
    order: BTreeSet<(Score, Vec<u8>)>,
}

impl Model {
    fn remove(&mut self, member: &[u8]) {
        if let Some(score) = self.scores.remove(member) {
            self.order.remove(&(score, member.to_vec()));
        }
    }

    fn put(&mut self, member: &[u8], score: Score) {
        self.remove(member);
        self.scores.insert(member.to_vec(), score);
        self.order.insert((score, member.to_vec()));
    }

    fn compare(&self, set: SortedSetRef<'_>) -> Result<(), TestCaseError> {
        let order: Vec<Pair<'_>> = self.order.iter().map(|(score, member)| (member.into(), *score)).collect();
        prop_assert!(set.upwards(0).eq(order.iter().copied()));
        let step = (order.len() / 5).max(1);
        for (rank, (member, score)) in order.iter().enumerate().step_by(step) {
            prop_assert_eq!(set.rank(member), Some(rank));
            prop_assert_eq!(set.score(member), Some(*score));
            prop_assert!(set.upwards(rank).eq(order[rank..].iter().copied()));
            prop_assert!(set.walk(0..rank + 1, true).eq(order[..=rank].iter().rev().copied()));
            let middle = rank / 2..rank;
            prop_assert!(set.walk(middle.clone(), false).eq(order[middle.clone()].iter().copied()));
            prop_assert!(set.walk(middle.clone(), true).eq(order[middle].iter().rev().copied()));
            let below = order.iter().filter(|(_, other)| other < score).count();
            prop_assert_eq!(set.count_by_score(|other| other < *score), below);
        }
        prop_assert_eq!(set.upwards(order.len() + 1).count(), 0);
        prop_assert!(set.iter().enumerate().all(|(at, pair)| set.nth(at) == Some(pair)));
        prop_assert_eq!(set.iter().count(), order.len());
        let mut collected = SortedSet::default();
        set.iter().for_each(|(member, score)| collected.put(&member, score));
        let built = SortedSet::of_distinct(order.iter().rev().copied());
        prop_assert!(
            built.view().upwards(0).eq(set.upwards(0)) && built.view().form() == collected.view().form()
        );
        prop_assert_eq!(collected.view(), set);
        Ok(())
    }
}

fn number(kind: u8, value: i16) -> Score {
    let number = match kind {
        0 => f64::INFINITY,
        1 => f64::NEG_INFINITY,
        2 => -0.0,
        3 => f64::from(value) / 3.0,
        4 => f64::from(value) * 2_f64.powi(49),
        // Its bytes spell an integer.
        5 => f64::from_le_bytes(*b"12345678"),
        _ => f64::from(value % 5),
    };
    Score::new(number).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn it_behaves_like_an_ordered_set(
        steps in proptest::collection::vec((0..4u8, 0..2000u16, 0..9u8, any::<i16>()), 1..3000),
        members in proptest::sample::select(vec![40u16, 130, 2000]),
    ) {
        let (mut set, mut model) = (SortedSet::default(), Model::default());
        for (what, member, kind, value) in steps {
            let number_of = member % members;
            let member = format!("{}{number_of}", ["m", "-", ""][usize::from(number_of % 3)]).into_bytes();
            if what == 0 {
                set.apply(&SortedSetChange::Remove { member: Item::Plain(&member) });
                model.remove(&member);
            } else {
                let score = number(kind, value);
                set.apply(&SortedSetChange::Put { member: Item::Plain(&member), score });
                model.put(&member, score);
            }
        }
        model.compare(set.view())?;
        if let Form::Table(table) = &set.0 {
            prop_assert_eq!(table.bytes, model.scores.keys().map(Vec::len).sum::<usize>());
            prop_assert_eq!(table.ranks.walk(0..usize::MAX, false).count(), set.view().len());
        }
        for member in model.scores.clone().into_keys().skip(3) {
            set.apply(&SortedSetChange::Remove { member: Item::Plain(&member) });
            model.remove(&member);
        }
        model.compare(set.view())?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// A copy that is told names, or is of another release, has to end with the same table.
    #[test]
    fn a_cut_leaves_what_single_removals_leave(
        len in prop_oneof![1..300_usize, 4000..7000_usize],
        (stride, scores) in (proptest::sample::select(vec![1, 6_999, 7_919]), proptest::sample::select(vec![1, 30, 7_000])),
        cuts in proptest::collection::vec((any::<bool>(), 0..3_usize, prop_oneof![0..70_usize, 0..3000_usize]), 1..5),
    ) {
        let mut set = SortedSet::default();
        for number in 0..len {
            set.put(format!("m{number}").as_bytes(), Score::new((number * stride % scores) as f64).unwrap());
        }
        let owned = |(member, score): Pair<'_>| (member.to_vec(), score);
        for (downwards, halves, count) in cuts {
            let count = count.min(set.view().len());
            let first = (set.view().len() - count) * halves / 2;
            let (mut singly, mut seen) = (set.clone(), Vec::new());
            set.cut(first..first + count, downwards, |pair| seen.push(owned(pair)));
            prop_assert!(singly.view().walk(first..first + count, downwards).map(owned).eq(seen.iter().cloned()));
            seen.iter().for_each(|(member, _)| singly.remove(member));
            prop_assert!(set.view().iter().eq(singly.view().iter()));
            prop_assert!(set.view().upwards(0).eq(singly.view().upwards(0)));
            prop_assert!(set.view().upwards(0).enumerate().all(|(rank, (member, _))| set.view().rank(&member) == Some(rank)));
            prop_assert_eq!(set.view().text_bytes(), singly.view().text_bytes());
        }
    }
}

#[test]
fn a_last_member_with_another_score_does_not_decide_a_range_of_names() {
    let mut set = SortedSet::default();
    (0..199).for_each(|number| set.put(format!("m{number:03}").as_bytes(), Score::default()));
    set.put(b"a", Score::ONE);
    assert_eq!(set.view().count_by_name(|name| name <= b"m010".as_slice()), 11);
}

#[test]
fn encodings_are_those_of_redis() {
    let mut set = SortedSet::default();
    (0..128).for_each(|number: u16| set.put(number.to_string().as_bytes(), Score::ONE));
    set.put(b"7", Score::default());
    assert_eq!(set.view().encoding(), "listpack");
    set.put(b"more", Score::ONE);
    assert_eq!(set.view().encoding(), "skiplist");
    let mut set = SortedSet::default();
    set.put(&[0; 64], Score::ONE);
    assert_eq!(set.view().encoding(), "listpack");
    set.put(&[0; 65], Score::ONE);
    assert_eq!(set.view().encoding(), "skiplist");
}
