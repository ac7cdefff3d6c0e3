//! Packed items against a vector.

use super::*;
use crate::store::Item;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Step {
    Insert(usize, Vec<u8>),
    Replace(usize, Vec<u8>),
    Remove(usize, usize),
    SplitAndAppend(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let item = prop_oneof![
        proptest::collection::vec(any::<u8>(), 0..5),
        proptest::collection::vec(any::<u8>(), 120..135),
        Just(vec![7; u16::MAX.into()]),
        (any::<i64>(), 0..64u32)
            .prop_map(|(number, less): (i64, u32)| (number >> less).to_string().into_bytes()),
    ];
    let index = 0..30usize;
    prop_oneof![
        4 => (index.clone(), item.clone()).prop_map(|(at, item)| Step::Insert(at, item)),
        1 => (index.clone(), item).prop_map(|(at, item)| Step::Replace(at, item)),
        1 => (index.clone(), 0..4usize).prop_map(|(at, count)| Step::Remove(at, count)),
        1 => index.prop_map(Step::SplitAndAppend),
    ]
}

proptest! {
    #[test]
    fn it_behaves_like_a_vector(steps in proptest::collection::vec(step(), 1..60)) {
        let (mut packed, mut model) = (Packed::default(), Vec::<Vec<u8>>::new());
        for step in steps {
            match step {
                Step::Insert(at, item) => {
                    packed.insert(at, [item[..].into()]);
                    model.insert(at.min(model.len()), item);
                }
                Step::Replace(at, item) => {
                    packed.replace(at, item[..].into());
                    if let Some(old) = model.get_mut(at) {
                        *old = item;
                    }
                }
                Step::Remove(at, count) => {
                    packed.remove(at, count);
                    let from = at.min(model.len());
                    model.drain(from..(from + count).min(model.len()));
                }
                Step::SplitAndAppend(at) => {
                    let rest = packed.split_off(at);
                    let split = model.split_off(at.min(model.len()));
                    prop_assert!(rest.iter().map(Item::from).eq(split.iter().map(Item::from)));
                    packed.append(&rest);
                    model.extend(split);
                }
            }
            prop_assert_eq!(packed.len(), model.len());
            prop_assert!(packed.iter().map(Item::from).eq(model.iter().map(Item::from)));
            prop_assert!(packed.iter().rev().map(Item::from).eq(model.iter().rev().map(Item::from)));
            for (at, item) in model.iter().enumerate() {
                prop_assert_eq!(packed.get(at).map(Item::from), Some(item.into()));
                prop_assert_eq!(packed.as_ref().position::<1>(item), model.iter().position(|it| it == item));
            }
            prop_assert_eq!(packed.get(model.len()), None);
            prop_assert_eq!(packed.bytes(), model.iter().map(|item| Word::from(&item[..]).packed_bytes()).sum::<usize>());
        }
    }
}
