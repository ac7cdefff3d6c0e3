//! Ranks against an ordered set.

use std::collections::BTreeSet;

use super::*;
use proptest::prelude::*;

/// An item that is ranked by its number alone.
fn ranked(item: u32) -> Ranked {
    Ranked { score: Score::default(), item }
}

fn guess(ranks: &Ranks, item: u32) -> Guess {
    ranks.approach(ranked(item), |other| other.item < item).unwrap()
}

fn remove(ranks: &mut Ranks, item: u32) {
    ranks.swap_remove(guess(ranks, item), None);
}

fn compare(ranks: &Ranks, model: &BTreeSet<u32>) -> Result<(), TestCaseError> {
    ranks.check();
    prop_assert!(ranks.upwards(0).eq(model.iter().copied()));
    let step = (model.len() / 7).max(1);
    for (rank, item) in model.iter().enumerate().step_by(step) {
        prop_assert_eq!(ranks.partition_point(|other| other.item < *item), rank);
        prop_assert_eq!(ranks.rank_of(guess(ranks, *item)), Some(rank));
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
                    remove(&mut ranks, item);
                }
            }
            compare(&ranks, &model)?;
        }
        while let Some(item) = model.pop_last() {
            prop_assert_eq!(ranks.upwards(model.len()).next(), Some(item));
            remove(&mut ranks, item);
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
        ranks.renumber(ranks.approach(ranked(old), |other| other.item < 9).unwrap(), new);
        assert!(ranks.upwards(8).take(3).eq([8, new, 10]));
    }
    for item in 0..2 * count {
        // Now from the front, now from the middle.
        let item = if item % 2 == 0 { item / 2 } else { 2 * count - 1 - item / 2 };
        remove(&mut ranks, item);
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
        all.filter(|item| item % 100 > 0).for_each(|item| remove(&mut ranks, item));
        ranks.check();
        assert!(ranks.upwards(0).eq((0..count).step_by(100)));
        assert!(ranks.chunks.len() == 1 && ranks.heap_bytes() < 1000 * 48, "{}", ranks.heap_bytes());
    }
}

#[test]
fn an_item_is_found_however_scores_are_spread() {
    let spreads: [fn(f64) -> f64; 5] = [
        |at| at,
        |at| (at / 40.0).floor(),
        |at| 1.5_f64.powf(at),
        |at| -(0.9_f64.powf(at)),
        |at| (at - 1000.0) * (f64::MAX / 100.0),
    ];
    for spread in spreads {
        let scored = |item| Ranked { score: Score::new(spread(f64::from(item))).unwrap(), item };
        let mut ranks = Ranks::default();
        (0..2000).for_each(|item| ranks.insert(scored(item), |_| true));
        for item in 0..2000 {
            let guess = ranks.approach(scored(item), |other| other.item < item).unwrap();
            assert_eq!(ranks.rank_of(guess), Some(item as usize));
        }
    }
}

#[test]
fn ranges_are_cut_across_blocks_and_chunks() {
    let (mut ranks, mut model) = (Ranks::default(), Vec::from_iter(0..120_000));
    model.iter().for_each(|&item| ranks.insert(ranked(item), |_| true));
    for range in [7..7, 3..300, 0..256, 20_000..90_000, 40_000..49_447, 1..39_999, 0..2] {
        ranks.cut(range.clone());
        model.drain(range);
        ranks.check();
        assert!(ranks.upwards(0).eq(model.iter().copied()));
    }
    assert!(ranks.chunks.is_empty());
}

#[test]
fn what_keeps_its_numbers_stays_shared_with_a_clone() {
    let (mut ranks, count) = (Ranks::default(), 2 * (BLOCK_ITEMS_MAX * CHUNK_BLOCKS_MAX) as u32);
    (0..count).for_each(|item| ranks.insert(ranked(item), |_| true));
    let clone = ranks.clone();
    ranks.renumber_all(|item| if item == count - 1 { u32::MAX } else { item });
    ranks.check();
    assert!(ranks.upwards(0).eq((0..count - 1).chain([u32::MAX])) && clone.upwards(0).eq(0..count));
    assert!(Arc::ptr_eq(&ranks.chunks[0], &clone.chunks[0]));
}

#[test]
fn those_made_at_once_grow_and_shrink_as_others_do() {
    for len in [1, 3, BLOCK_ITEMS_MAX, BLOCK_ITEMS_MAX + 1, CHUNK_BLOCKS_MAX * BLOCK_ITEMS_MAX + 1] {
        let mut model: BTreeSet<u32> = (0..len as u32).map(|item| 2 * item).collect();
        let mut ranks = Ranks::of(&Vec::from_iter(model.iter().copied().map(ranked)));
        compare(&ranks, &model).unwrap();
        for item in (1..600).step_by(2) {
            ranks.insert(ranked(item), |other| other.item < item);
            model.insert(item);
        }
        remove(&mut ranks, 0);
        model.remove(&0);
        compare(&ranks, &model).unwrap();
    }
}
