//! Ranks against an ordered set.

use std::collections::BTreeSet;

use super::*;
use proptest::prelude::*;

/// An item that is ranked by its number alone.
fn ranked(item: u32) -> Ranked {
    Ranked { score: Score::default(), item }
}

fn compare(ranks: &Ranks, model: &BTreeSet<u32>) -> Result<(), TestCaseError> {
    ranks.check();
    prop_assert!(ranks.upwards(0).eq(model.iter().copied()));
    let step = (model.len() / 7).max(1);
    for (rank, item) in model.iter().enumerate().step_by(step) {
        prop_assert_eq!(ranks.partition_point(|other| other.item < *item), rank);
        prop_assert_eq!(ranks.rank_of(ranked(*item), |other| other.item < *item), Some(rank));
        prop_assert!(ranks.upwards(rank).eq(model.iter().skip(rank).copied()));
        prop_assert!(ranks.downwards(rank).eq(model.iter().take(rank + 1).rev().copied()));
    }
    prop_assert_eq!(ranks.upwards(model.len()).chain(ranks.downwards(model.len())).count(), 0);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn it_behaves_like_an_ordered_set(
        runs in proptest::collection::vec((0..4u8, 0..3000u32, 1..700u32, 1..30u32), 1..25),
    ) {
        let (mut ranks, mut model) = (Ranks::default(), BTreeSet::new());
        for (kind, start, count, stride) in runs {
            let _sharing = ranks.clone();
            for step in 0..count {
                let item = (start + step * stride) % 5000;
                if kind > 0 {
                    if model.insert(item) {
                        ranks.insert(ranked(item), |other| other.item < item);
                    }
                } else if model.remove(&item) {
                    ranks.remove(ranked(item), |other| other.item < item);
                }
            }
            compare(&ranks, &model)?;
        }
        while let Some(item) = model.pop_last() {
            prop_assert_eq!(ranks.upwards(model.len()).next(), Some(item));
            ranks.remove(ranked(item), |other| other.item < item);
        }
        compare(&ranks, &model)?;
    }
}

#[test]
fn few_items_take_little() {
    let mut ranks = Ranks::default();
    (0..3).for_each(|item| ranks.insert(ranked(item), |_| true));
    assert!(ranks.heap_bytes() < 400, "{}", ranks.heap_bytes());
}

#[test]
fn many_items_make_chunks_and_leave_none_behind() {
    let mut ranks = Ranks::default();
    let count = 3 * BLOCK_ITEMS_MAX as u32 * CHUNK_BLOCKS_MAX as u32;
    (0..count).for_each(|item| ranks.insert(ranked(2 * item), |other| other.item < 2 * item));
    assert!(ranks.chunks.len() == 3 && ranks.blocks == 3 * CHUNK_BLOCKS_MAX, "full blocks and chunks");
    (0..count).for_each(|item| ranks.insert(ranked(2 * item + 1), |other| other.item < 2 * item + 1));
    ranks.check();
    assert!(ranks.upwards(0).eq(0..2 * count));
    let clone = ranks.clone();
    for (old, new) in [(9, u32::MAX), (u32::MAX, 9)] {
        ranks.renumber(ranked(old), new, |other| other.item < 9);
        assert!(ranks.upwards(8).take(3).eq([8, new, 10]));
    }
    for item in 0..2 * count {
        // Now from the front, now from the middle.
        let item = if item % 2 == 0 { item / 2 } else { 2 * count - 1 - item / 2 };
        ranks.remove(ranked(item), |other| other.item < item);
    }
    ranks.check();
    assert!(ranks.chunks.is_empty());
    assert!(clone.upwards(0).eq(0..2 * count), "a clone stays as it was");
}

#[test]
fn what_is_thinned_out_from_either_end_gives_its_room_back() {
    let count = 100_000;
    for is_upwards in [true, false] {
        let mut ranks = Ranks::default();
        (0..count).for_each(|item| ranks.insert(ranked(item), |_| true));
        let all = (0..count).map(|step| if is_upwards { step } else { count - 1 - step });
        all.filter(|item| item % 100 > 0)
            .for_each(|item| ranks.remove(ranked(item), |other| other.item < item));
        ranks.check();
        assert!(ranks.upwards(0).eq((0..count).step_by(100)));
        assert!(ranks.chunks.len() == 1 && ranks.heap_bytes() < 1000 * 48, "{}", ranks.heap_bytes());
    }
}
