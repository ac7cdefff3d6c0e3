//! Ordered values against a tree of the standard library.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

fn bound() -> impl Strategy<Value = Bound<u16>> {
    prop_oneof![
        (0..700_u16).prop_map(Bound::Included),
        (0..700_u16).prop_map(Bound::Excluded),
        Just(Bound::Unbounded)
    ]
}

proptest! {
    #[test]
    fn it_behaves_like_a_tree(
        runs in proptest::collection::vec((0..4_u8, 0..400_u16, 1..300_u16, 1..4_usize, (bound(), bound())), 1..24),
    ) {
        let (mut ordered, mut model) = (Ordered::default(), BTreeMap::new());
        for (kind, from, length, step, keys) in runs {
            for key in (from..from + length).step_by(step) {
                match kind {
                    0 => prop_assert_eq!(ordered.pop_first(), model.pop_first()),
                    1 => prop_assert_eq!(ordered.remove(&key), model.remove(&key)),
                    _ => prop_assert_eq!(ordered.insert(key, from), model.insert(key, from)),
                }
                prop_assert_eq!(ordered.get(&(key + 1)), model.get(&(key + 1)));
            }
            let all = Vec::from_iter(model.clone());
            prop_assert!(ordered.iter().eq(&all));
            prop_assert_eq!((ordered.iter().len(), ordered.first(), ordered.last()), (all.len(), all.first(), all.last()));
            let (mut range, mut expected) = (ordered.range(keys), all.iter().filter(|(key, _)| keys.contains(key)));
            for _ in 0..=all.len() {
                prop_assert_eq!((range.next(), range.next_back()), (expected.next(), expected.next_back()));
            }
            prop_assert_eq!(ordered.clone().heap_bytes(), ordered.heap_bytes());
        }
    }
}

#[test]
fn its_room_follows_its_items() {
    let mut ordered = Ordered::default();
    (0..64_000_u64).for_each(|key| _ = ordered.insert(key, key));
    assert_eq!(ordered.heap_bytes() / ordered.len(), 16);
    (0..64_000).filter(|key| key % 100 > 0).for_each(|key| _ = ordered.remove(&key));
    assert!(ordered.heap_bytes() / ordered.len() < 3 * 16);
    while ordered.pop_first().is_some() {}
    assert_eq!(ordered.heap_bytes(), 0);
}
