//! Lists against a deque.

use std::collections::VecDeque;

use super::*;
use proptest::prelude::*;

type Model = VecDeque<Vec<u8>>;

#[derive(Clone, Debug)]
enum Step {
    PushFront(Vec<u8>),
    PushBack(Vec<u8>),
    PopFront(usize),
    PopBack(usize),
    Set(usize, Vec<u8>),
    Insert(usize, Vec<u8>),
    RemoveEqual(Vec<u8>, usize, bool),
}

fn step() -> impl Strategy<Value = Step> {
    let item = || {
        prop_oneof![
            4 => (0..4u8).prop_map(|byte| vec![byte]),
            4 => (0..4u8, 100..900usize).prop_map(|(byte, length)| vec![byte; length]),
            2 => (0..4u32).prop_map(|power| (-1000_i64).pow(power).to_string().into_bytes()),
            1 => Just(vec![9; 3000]),
            1 => prop_oneof![Just(vec![9; 9000]), (8..10u8).prop_map(|byte| vec![byte; 70_000])],
        ]
    };
    let count = || prop_oneof![4 => 0..4usize, 1 => 0..60usize];
    prop_oneof![
        3 => item().prop_map(Step::PushFront),
        3 => item().prop_map(Step::PushBack),
        1 => count().prop_map(Step::PopFront),
        1 => count().prop_map(Step::PopBack),
        2 => (0..120usize, item()).prop_map(|(index, item)| Step::Set(index, item)),
        4 => (0..120usize, item()).prop_map(|(index, item)| Step::Insert(index, item)),
        1 => (item(), count(), any::<bool>()).prop_map(|(item, limit, back)| Step::RemoveEqual(item, limit, back)),
    ]
}

fn change(step: &Step) -> ListChange<'_> {
    match step {
        Step::PushFront(item) => ListChange::PushFront { item: item.into() },
        Step::PushBack(item) => ListChange::PushBack { item: item.into() },
        Step::PopFront(count) => ListChange::PopFront { count: *count },
        Step::PopBack(count) => ListChange::PopBack { count: *count },
        Step::Set(index, item) => ListChange::Set { index: *index, item: item.into() },
        Step::Insert(index, item) => ListChange::Insert { index: *index, item: item.into() },
        Step::RemoveEqual(item, limit, from_back) => {
            ListChange::RemoveEqual { item, limit: *limit, from_back: *from_back }
        }
    }
}

fn change_model(model: &mut Model, step: Step) {
    match step {
        Step::PushFront(item) => model.push_front(item),
        Step::PushBack(item) => model.push_back(item),
        Step::PopFront(count) => drop(model.drain(..count.min(model.len()))),
        Step::PopBack(count) => model.truncate(model.len().saturating_sub(count)),
        Step::Set(index, item) => {
            if let Some(old) = model.get_mut(index) {
                *old = item;
            }
        }
        Step::Insert(index, item) => model.insert(index.min(model.len()), item),
        Step::RemoveEqual(item, limit, from_back) => {
            for _ in 0..limit {
                let found = if from_back {
                    model.iter().rposition(|other| *other == item)
                } else {
                    model.iter().position(|other| *other == item)
                };
                if let Some(index) = found {
                    model.remove(index);
                }
            }
        }
    }
}

fn check(list: &List, model: &Model) {
    assert_eq!(list.view().len(), model.len());
    assert!(list.view().iter().eq(model.iter().map(Item::from)));
    assert!(list.view().iter().rev().eq(model.iter().rev().map(Item::from)));
    for at in 0..=model.len() {
        assert_eq!(list.view().get(at), model.get(at).map(Item::from));
        assert!(list.view().items_from(at).eq(model.range(at..).map(Item::from)));
    }
    let bytes: usize = model.iter().map(|item| Word::from(&item[..]).packed_bytes()).sum();
    match &list.0 {
        Form::Packed(packed) => assert!(packed.bytes() == bytes && bytes <= BLOCK_BYTES),
        Form::Blocks(blocks) => {
            blocks.check();
            assert!(bytes > PACKED_AGAIN_BYTES);
        }
    }
}

proptest! {
    #[test]
    fn it_behaves_like_a_deque(steps in proptest::collection::vec(step(), 1..200)) {
        let (mut list, mut model) = (List::default(), Model::default());
        for step in steps {
            let _sharing = model.len().is_multiple_of(3).then(|| list.clone());
            list.apply(&change(&step));
            change_model(&mut model, step);
            check(&list, &model);
        }
    }
}

#[test]
fn a_long_item_that_is_held_is_kept_where_it_is_and_counted() {
    let (mut list, held) = (List::default(), bytes::Bytes::from(vec![7; 1 << 20]));
    list.apply(&ListChange::PushBack { item: Item::Held(&held) });
    assert_eq!(list.view().get(0).map(|item| item.as_ptr()), Some(held.as_ptr()));
    assert_eq!(list.heap_bytes() >> 16, held.len() >> 16);
    list.apply(&ListChange::Set { index: 0, item: b"short".into() });
    assert!(held.is_unique() && list.heap_bytes() < 4096);
}

#[test]
fn items_of_one_byte_fill_blocks_from_both_ends() {
    let mut list = List::default();
    for number in 0..20_000u32 {
        list.apply(&ListChange::PushFront { item: Item::Plain(&number.to_le_bytes()) });
        list.apply(&ListChange::PushBack { item: Item::Plain(&number.to_le_bytes()) });
    }
    // 40,000 items of 6 bytes: a block and a half beside the full ones, and room that grows by doubling.
    assert!(list.heap_bytes() < 40_000 * 6 * 2, "{}", list.heap_bytes());
    assert_eq!(list.view().encoding(), "quicklist");
    list.apply(&ListChange::PopFront { count: 19_990 });
    list.apply(&ListChange::PopBack { count: 19_990 });
    assert_eq!((list.view().len(), list.view().encoding()), (20, "listpack"));
    assert_eq!(list.view().get(0), Some(Item::from(&9u32.to_le_bytes())));
}

#[test]
fn what_is_inserted_or_removed_in_one_place_leaves_no_tiny_blocks() {
    let (mut list, item, long) = (List::default(), Item::Plain(b"12345678"), &[7; BLOCK_BYTES][..]);
    let check =
        |list: &List| assert!(list.heap_bytes() < list.view().item_bytes() * 3 / 2, "{}", list.heap_bytes());
    (0..2000).for_each(|_| list.apply(&ListChange::PushBack { item }));
    (1..5000).for_each(|index| list.apply(&ListChange::Insert { index, item }));
    check(&list);
    for at_once in [1, 2, 100] {
        for _ in 0..2000 / at_once {
            [long.into(), item]
                .repeat(at_once)
                .into_iter()
                .for_each(|item| list.apply(&ListChange::PushBack { item }));
            list.apply(&ListChange::RemoveEqual { item: long, limit: at_once, from_back: true });
        }
        check(&list);
    }
}
