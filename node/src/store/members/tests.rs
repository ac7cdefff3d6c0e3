//! Members against a row.

use std::collections::HashMap;

use proptest::prelude::*;

use super::*;

/// A name of four bytes, a mark of one, and a value.
#[derive(Clone, Default, Debug)]
struct Numbered;

impl Layout for Numbered {
    fn name(string: Shelved<'_>) -> &[u8] {
        &string.bytes[..4]
    }
}

type Strings = Members<Shelves<Numbered>>;

fn string(number: u32, length: usize) -> Loose {
    Loose::new(&[&number.to_le_bytes(), &[0]], (&vec![number as u8; length]).into())
}

/// `model`: the number, the length and the mark of each.
fn check(members: &Strings, model: &[(u32, usize, u8)]) {
    members.places.check(model.len());
    members.blocks.iter().for_each(|block| block.check());
    assert_eq!(members.blocks.iter().map(|block| block.heap_bytes()).sum::<usize>(), members.block_bytes);
    assert_eq!((members.len(), members.iter().count()), (model.len(), model.len()));
    for (index, (found, &(number, length, mark))) in members.iter().zip(model).enumerate() {
        assert_eq!(members.find(&number.to_le_bytes()), Some(index));
        assert_eq!((found.bytes[4], found.bytes_from(5)), (mark, &vec![number as u8; length][..]));
    }
    assert!(members.get(model.len()).is_none());
}

/// Mostly short; around the longest that is joined; and one in so many shared, or held.
fn length(seed: usize, rarity: usize) -> usize {
    if seed.is_multiple_of(rarity) {
        [220, 600, 70_000][seed % 7 / 3]
    } else {
        [0, 5, 30, 219][seed % 13 / 4]
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn it_behaves_like_a_row_without_doubles_and_a_clone_stays_as_it_was(
        runs in proptest::collection::vec((any::<bool>(), 0..4000u32, 1..2000u32, 0..1000usize), 1..10),
        rarity in proptest::sample::select(vec![50, 1000, usize::MAX]),
    ) {
        let (mut members, mut model) = (Strings::default(), Vec::<(u32, usize, u8)>::new());
        for (is_removed, first, count, seed) in runs {
            let before = (members.clone(), model.clone());
            for number in first..first + count {
                let length = length(1 + seed + number as usize, rarity);
                match members.find(&number.to_le_bytes()) {
                    Some(index) if is_removed => {
                        prop_assert_eq!(model.swap_remove(index).0, number);
                        prop_assert!(members.swap_remove(index).is_some());
                    }
                    Some(index) => {
                        if number.is_multiple_of(2) {
                            members.replace(index, string(number, length));
                            model[index] = (number, length, 0);
                        } else {
                            model[index].2 += 1;
                            members.overwrite(index, 4, &[model[index].2]);
                        }
                    }
                    None if is_removed => {}
                    None => {
                        prop_assert_eq!(members.push(string(number, length)), model.len());
                        model.push((number, length, 0));
                    }
                }
            }
            check(&members, &model);
            check(&before.0, &before.1);
        }
    }

    #[test]
    fn names_with_values_behave_like_a_map(steps in proptest::collection::vec((0..4u8, 0..900u32), 1..3000)) {
        let (mut members, mut model) = (Members::<Vec<(Vec<u8>, u32)>>::default(), HashMap::new());
        for (kind, number) in steps {
            let name = number.to_string().into_bytes();
            match members.find(&name) {
                Some(index) if kind == 0 => prop_assert_eq!(members.swap_remove(index), model.remove_entry(&name)),
                found => {
                    let index = found.unwrap_or_else(|| members.push((name.clone(), 0)));
                    *members.value_mut(index) += 1;
                    *model.entry(name).or_default() += 1;
                }
            }
        }
        prop_assert_eq!(members.into_items().collect::<HashMap<_, _>>(), model);
    }
}

#[test]
fn what_one_change_moves_is_bounded_and_memory_follows_the_number_of_items() {
    const BYTES: usize = 20;
    let (mut members, mut largest) = (Strings::default(), 0);
    let beside_each = |members: &Strings| members.heap_bytes() / members.len() - BYTES;
    for number in 0..300_000 {
        let before = members.heap_bytes();
        members.push(string(number, BYTES - 5));
        largest = largest.max(members.heap_bytes().saturating_sub(before));
        assert!(members.len() < 4 * BLOCK_ITEMS || beside_each(&members) < 26, "at {number}");
    }
    // The row of blocks and that of tables grow as a whole, but have an entry for some hundred items.
    assert!(largest < 80 << 10, "{largest} bytes at once");
    members.places.check(members.len());
    while members.len() > 10 {
        members.swap_remove(members.len() / 2);
        assert!(members.len() < 4 * BLOCK_ITEMS || beside_each(&members) < 44, "at {}", members.len());
    }
    assert!(members.heap_bytes() < 4096, "{}", members.heap_bytes());
}

#[test]
fn one_that_has_room_beforehand_takes_about_as_much_as_one_that_grew() {
    for count in [0, 1, 256, 257, 700, 1024, 1300, 20_000] {
        let (mut ready, mut grown) = (Strings::with_room(count), Strings::default());
        let model = Vec::from_iter((0..count as u32).map(|number| (number, 5, 0)));
        for members in [&mut ready, &mut grown] {
            for &(number, length, _) in &model {
                members.push(string(number, length));
            }
            check(members, &model);
        }
        assert!(ready.heap_bytes() <= grown.heap_bytes() * 5 / 4, "with {count}");
    }
}
