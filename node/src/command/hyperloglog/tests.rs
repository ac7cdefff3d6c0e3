//! HyperLogLogs: estimates, and the commands.

use std::borrow::Cow;

use super::{Corrupted, Marks, sketch};
use crate::command::testing::Bench;
use proptest::prelude::*;

#[test]
fn elements_are_counted_once() {
    let mut bench = Bench::new();
    bench.expect(&[
        ("PFADD k a b c d e f g", ":1|"),
        ("PFADD k a b c", ":0|"),
        ("PFCOUNT k", ":7|"),
        ("PFADD l g h i", ":1|"),
        ("PFCOUNT k l none", ":9|"),
        ("PFMERGE m k l", "+OK|"),
        ("PFCOUNT m", ":9|"),
        ("PFDEBUG ENCODING m", "+sparse|"),
        ("PFDEBUG TODENSE m", ":1|"),
        ("PFCOUNT m", ":9|"),
        ("PFADD m j", ":1|"),
        ("PFCOUNT m", ":10|"),
        ("PFADD new", ":1|"),
        ("PFADD new", ":0|"),
        ("PFCOUNT new", ":0|"),
        ("SET s text", "+OK|"),
        ("PFADD s a", "-WRONGTYPE Key is not a valid HyperLogLog string value.|"),
        ("PFCOUNT none", ":0|"),
    ]);
    bench.words("PFCOUNT m");
    assert_eq!(bench.count, 0, "the count is kept");
}

#[test]
fn a_corrupted_sketch_is_an_error() {
    Bench::new().expect(&[
        ("PFADD k", ":1|"),
        ("SETRANGE k 16 \u{1}", ":18|"),
        ("PFCOUNT k", "-INVALIDOBJ Corrupted HLL object detected|"),
        ("PFMERGE k l", "-INVALIDOBJ Corrupted HLL object detected|"),
    ]);
}

#[test]
fn many_elements_become_dense_and_are_about_right() {
    let mut bench = Bench::new();
    for number in 0..5000 {
        bench.run(&[b"PFADD", b"k", number.to_string().as_bytes()]);
    }
    assert_eq!(bench.words("PFDEBUG ENCODING k"), "+dense|");
    let count: i64 = bench.words("PFCOUNT k").trim_matches([':', '|']).parse().unwrap();
    assert!((4900..5100).contains(&count), "{count}");
}

#[test]
fn copies_are_told_what_has_changed_of_a_sketch_unless_they_are_of_an_earlier_release() {
    for may_patch in [true, false] {
        let mut bench = Bench::new();
        bench.may_patch = may_patch;
        bench.words(&(0..500).fold("PFADD k".into(), |line, number| format!("{line} {number}")));
        bench.expect(&[("PEXPIRE k 500", ":1|"), ("PFMERGE copy k", "+OK|"), ("PFMERGE dense k", "+OK|")]);
        bench.words("PFDEBUG TODENSE dense");
        for (write, reply) in
            [("PFADD k new", ":1|"), ("PFMERGE copy k", "+OK|"), ("PFMERGE dense k", "+OK|")]
        {
            bench.expect(&[(write, reply)]);
            assert_eq!(bench.told < 50, may_patch, "{write}: {} bytes", bench.told);
        }
        let counts = ["k", "copy", "dense"].map(|key| bench.words(&format!("PFCOUNT {key}")));
        assert_eq!(counts, [(); 3].map(|()| counts[0].clone()));
        bench.expect(&[("PFADD k newer", ":1|"), ("PTTL k", ":500|")]);
        assert_ne!(bench.words("PFCOUNT k"), counts[0], "the count that was kept is outdated");
        bench.words("PFMERGE copy copy");
        bench.words("PFMERGE copy copy");
        assert_eq!(bench.count, 1, "who watches it is told of a merge that changes nothing");
    }
}

/// As a command of its own does.
fn raise(sketch: &mut Cow<'_, [u8]>, index: usize, value: u8) -> Result<bool, Corrupted> {
    sketch::raise(sketch, &mut Marks::default(), index, value)
}

proptest! {
    #[test]
    fn many_raises_at_once_make_the_same_bytes(
        raises in proptest::collection::vec((0..40usize, 0..16usize, 1..4u8), 1..1500),
        distance in 8..400usize,
    ) {
        let (mut together, mut apart, mut marks) = (Cow::from(sketch::empty()), Cow::from(sketch::empty()), Marks::default());
        for (group, within, value) in raises {
            let index = group * distance + within;
            prop_assert_eq!(sketch::raise(&mut together, &mut marks, index, value), raise(&mut apart, index, value));
            prop_assert_eq!(&together, &apart);
        }
    }

    #[test]
    fn sparse_and_dense_are_the_same_registers(
        raises in proptest::collection::vec((0..300usize, 1..34u8), 1..300),
    ) {
        let (mut sparse, mut dense) = (Cow::from(sketch::empty()), Cow::from(sketch::empty()));
        sketch::make_dense(dense.to_mut()).unwrap();
        for (index, value) in raises {
            let index = index * 54;
            prop_assert_eq!(
                raise(&mut sparse, index, value).unwrap(),
                raise(&mut dense, index, value).unwrap()
            );
        }
        let counts = [&sparse, &dense].map(|sketch| sketch::histogram(sketch).unwrap());
        prop_assert_eq!(counts[0], counts[1]);
        sketch::make_dense(sparse.to_mut()).unwrap();
        prop_assert_eq!(sparse, dense);
    }

    #[test]
    fn merged_registers_are_the_highest_of_each(
        parts in proptest::collection::vec(proptest::collection::vec((0..100usize, 1..64u8), 0..12), 1..6),
    ) {
        let (mut merged, mut whole) = (sketch::Registers::default(), Cow::from(sketch::empty()));
        sketch::make_dense(whole.to_mut()).unwrap();
        for raises in parts {
            let mut part = Cow::from(sketch::empty());
            for (index, value) in raises {
                let near_an_end = index.wrapping_sub(50) % sketch::REGISTERS;
                for sketch in [&mut part, &mut whole] {
                    raise(sketch, near_an_end, value).unwrap();
                }
            }
            merged.absorb(&part).unwrap();
        }
        prop_assert!(merged.to_dense(&whole) == *whole);
        prop_assert_eq!(merged.histogram(), sketch::histogram(&whole).unwrap());
    }

    #[test]
    fn dense_registers_are_merged_whatever_their_neighbours_are(
        parts in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..60), 2..4),
    ) {
        let mut empty = sketch::empty();
        sketch::make_dense(&mut empty).unwrap();
        let (header, length) = (&empty[..sketch::HEADER_BYTES], empty.len());
        let repeated = |bytes: &Vec<u8>| header.iter().chain(bytes.iter().cycle()).take(length).copied().collect();
        let sketches: Vec<Vec<u8>> = parts.iter().map(repeated).collect();
        let mut registers = sketch::Registers::default();
        sketches.iter().for_each(|part| registers.absorb(part).unwrap());
        let merged = registers.to_dense(&empty);
        for index in 0..sketch::REGISTERS {
            let highest = sketches.iter().map(|part| sketch::dense_register(part, index)).max();
            prop_assert_eq!(Some(sketch::dense_register(&merged, index)), highest);
        }
    }

    #[test]
    fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..60), index in 0..16384usize, value in 1..60u8) {
        let mut sketch = Cow::from([b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0", &bytes[..]].concat());
        let _ = sketch::histogram(&sketch);
        let _ = raise(&mut sketch, index, value);
        let _ = sketch::make_dense(sketch.to_mut());
    }
}
