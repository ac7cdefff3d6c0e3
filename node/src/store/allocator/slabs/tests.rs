//! No byte is given to two, and all come back.

use proptest::prelude::*;
use rand::SeedableRng;
use rand::seq::SliceRandom;

use super::*;
use crate::env::random::Random;
use crate::store::allocator::leaving::Survey;

fn with_slabs(count: usize, test: impl FnOnce(&mut Slabs<'_>)) {
    let (mut records, mut slabs) = (vec![Slab::default(); count], Slabs::new());
    slabs.grow(&mut records);
    test(&mut slabs);
}

#[test]
fn a_slab_loses_less_than_a_twentieth_on_average() {
    let all = TINY_BYTES_MAX + 1..=SHORT_BYTES_MAX;
    let lost = all.clone().map(|bytes| {
        let class = Class::of(bytes);
        assert!(class.bytes() >= bytes && Class::of(class.bytes()) == class);
        SLAB_BYTES - class.all_blocks().count_ones() as usize * bytes
    });
    assert!(lost.sum::<usize>() / all.count() < SLAB_BYTES / 20);
}

#[test]
fn gaps_are_filled_first_then_slabs_with_memory_then_fresh_ones() {
    with_slabs(3, |slabs| {
        let class = Class::of(SLAB_BYTES / 16);
        let blocks = Vec::from_iter(std::iter::from_fn(|| slabs.take(class)));
        blocks[..16].iter().for_each(|&block| slabs.give(block));
        assert_eq!([0, 9, 9].map(|most| slabs.spare(most)), [None, Some(0..1), None]);
        assert_eq!(slabs.take(class), None, "what is spared is nobody's");
        slabs.restore(0..1);
        blocks[16..33].iter().for_each(|&block| slabs.give(block));
        let again = Vec::from_iter(std::iter::from_fn(|| slabs.take(class)));
        assert_eq!(again, [&blocks[32..33], &blocks[16..32], &blocks[..16]].concat());
    });
}

#[test]
fn the_gaps_around_what_stays_are_offered_once() {
    with_slabs(2, |slabs| {
        while slabs.take(Class::of(4096)).is_some() {}
        (15..32).filter(|&block| block != 20).for_each(|block| slabs.give(block * 4096));
        let gaps = slabs.take_gaps(&mut (0..2)).unwrap();
        assert!(gaps.runs().eq([16 * 4096..20 * 4096, 21 * 4096..32 * 4096]));
        slabs.give_gaps(gaps);
        assert!(slabs.take_gaps(&mut (0..2)).is_none());
    });
}

proptest! {
    #[test]
    fn leaving_closes_all_gaps_but_those_of_one_slab_and_copies_less_than_it_frees(
        bytes in TINY_BYTES_MAX + 1..=SHORT_BYTES_MAX,
        gone_part in 2..40_u64,
        seed: u64,
    ) {
        with_slabs(200, |slabs| {
            let (class, mut random) = (Class::of(bytes), Random::seed_from_u64(seed));
            let mut blocks = Vec::from_iter(std::iter::from_fn(|| slabs.take(class)));
            blocks.shuffle(&mut random);
            blocks.drain(..blocks.len() / gone_part as usize).for_each(|block| slabs.give(block));
            let (mut survey, each) = (Survey::new(), SLAB_BYTES / class.bytes());
            (0..200).filter_map(|number| slabs.thin(number)).for_each(|slab| survey.note(slab));
            let leaving = survey.choose(slabs.used(), 200);
            leaving.slabs().for_each(|number| slabs.defer(number));
            let moved = Vec::from_iter(blocks.iter().filter(|&block| leaving.has(block / SLAB_BYTES)));
            for &&block in &moved {
                slabs.take(class).expect("there are gaps");
                slabs.give(block);
            }
            assert_eq!(slabs.used(), blocks.len().div_ceil(each));
            assert!(moved.len() <= (leaving.used - slabs.used()) * each);
        });
    }

    #[test]
    fn nothing_is_given_out_twice_and_all_comes_back(
        sizes in prop::collection::vec(TINY_BYTES_MAX + 1..=SHORT_BYTES_MAX, 1..5),
        steps in prop::collection::vec((0..9_u8, 1..40_usize, any::<usize>()), 0..100),
    ) {
        with_slabs(12, |slabs| {
            let (mut taken, mut spared, mut gaps) = (Vec::<Range<usize>>::new(), Vec::new(), Vec::new());
            for (step, count, lot) in steps {
                let bytes = sizes[lot % sizes.len()];
                match step {
                    0 | 1 => taken.extend((0..count).map_while(|_| slabs.take(Class::of(bytes))).map(|at| at..at + bytes)),
                    2 | 3 => (0..count.min(taken.len())).for_each(|_| slabs.give(taken.remove(lot % taken.len()).start)),
                    4 => spared.extend(slabs.spare(count % 5)),
                    5 => gaps.extend(slabs.take_gaps(&mut (0..12))),
                    6 => gaps.drain(..).for_each(|gaps| slabs.give_gaps(gaps)),
                    7 => (lot % 12..slabs.begun()).step_by(count).for_each(|number| slabs.defer(number)),
                    _ => spared.drain(..).for_each(|run| slabs.restore(run)),
                }
                let mut all = taken.clone();
                all.extend(spared.iter().map(|run| run.start * SLAB_BYTES..run.end * SLAB_BYTES));
                all.extend(gaps.iter().flat_map(Gaps::runs));
                all.sort_by_key(|range| range.start);
                assert!(all.is_sorted_by(|one, next| one.end <= next.start));
                assert!(taken.iter().all(|block| block.start / SLAB_BYTES == (block.end - 1) / SLAB_BYTES));
            }
            taken.iter().for_each(|block| slabs.give(block.start));
            gaps.into_iter().for_each(|gaps| slabs.give_gaps(gaps));
            spared.into_iter().for_each(|run| slabs.restore(run));
            assert_eq!(slabs.used(), 0);
            assert_eq!(std::iter::from_fn(|| slabs.take(Class::of(SLAB_BYTES / 16))).count(), 12 * 16);
        });
    }
}
