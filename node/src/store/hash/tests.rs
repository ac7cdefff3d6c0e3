//! Hashes against a map.

use std::collections::HashMap;

use super::*;
use proptest::prelude::*;

fn name(number: u16) -> Vec<u8> {
    // Integers of all sizes, texts too long for one, and every seventh too long for a packed hash.
    let length = if number % 7 == 6 { 70 } else { 1 + usize::from(number % 7) };
    number.to_string().repeat(length).into_bytes()
}

#[test]
fn a_long_value_that_is_held_is_kept_where_it_is_and_counted() {
    let (mut hash, held) = (Hash::default(), bytes::Bytes::from(vec![7; 1 << 20]));
    hash.apply(&HashChange::Set { field: b"f", value: Item::Held(&held) });
    assert_eq!(hash.view().get(b"f").map(|value| value.as_ptr()), Some(held.as_ptr()));
    assert_eq!(hash.heap_bytes() >> 16, held.len() >> 16);
    hash.apply(&HashChange::Set { field: b"f", value: b"short".into() });
    assert!(held.is_unique() && hash.heap_bytes() < 4096);
}

proptest! {
    #[test]
    fn it_behaves_like_a_map(
        steps in proptest::collection::vec((0..5u8, 0..900u16, any::<u16>()), 1..1200),
        has_long in any::<bool>(),
    ) {
        let (mut hash, mut model) = (Hash::default(), HashMap::new());
        for (kind, field, value) in steps {
            let field = if has_long { name(field) } else { field.to_string().into_bytes() };
            let value = name(if has_long { value } else { value % 5 });
            if kind == 0 {
                hash.apply(&HashChange::Delete { field: &field });
                model.remove(&field);
            } else {
                hash.apply(&HashChange::Set { field: &field, value: Item::Plain(&value) });
                model.insert(field.clone(), value.clone());
            }
            prop_assert_eq!(hash.view().get(&field), model.get(&field).map(Item::from));
        }
        prop_assert_eq!(hash.view().len(), model.len());
        prop_assert!(hash.view().iter().all(|(field, value)| model.get(&*field).map(Item::from) == Some(value)));
        prop_assert!(hash.view().iter().enumerate().all(|(at, pair)| hash.view().nth(at) == Some(pair)));
        if let Form::Table(table) = hash.form {
            prop_assert_eq!(table.bytes, model.iter().map(|(field, value)| field.len() + value.len()).sum::<usize>());
            prop_assert_eq!(table.name_bytes, model.keys().map(|field| field.len()).sum::<usize>());
        }
    }

    #[test]
    fn a_flat_one_has_the_order_of_a_table(steps in proptest::collection::vec((0..3u8, 0..20u16, 0..90usize), 1..200)) {
        let mut both = [Hash::table(), Hash::table()];
        for (kind, field, length) in steps {
            let (field, value) = (&name(field)[..], &vec![kind; length][..]);
            let change = if kind == 0 { HashChange::Delete { field } } else { HashChange::Set { field, value: value.into() } };
            both[1].unpack();
            let [flat, table] = both.each_mut().map(|hash| {
                hash.apply(&change);
                let hash = hash.view();
                (Vec::from_iter(hash.iter()), hash.index_of(field), hash.form(), hash.encoding(), hash.scan(0, 3).next)
            });
            prop_assert_eq!(flat, table);
        }
    }

    #[test]
    fn a_walk_sees_what_stays(
        removed in proptest::collection::vec(0..700usize, 0..200),
        count in 1..100usize,
    ) {
        let mut hash = Hash::default();
        for number in 0..700 {
            hash.apply(&HashChange::Set { field: &name(number), value: b"".into() });
        }
        let (mut cursor, mut seen, mut gone) = (0, Vec::new(), removed.iter());
        loop {
            let scan = hash.view().scan(cursor, count);
            seen.extend(hash.view().scanned(&scan).map(|(field, _)| field.to_vec()));
            cursor = scan.next;
            if let Some(&number) = gone.next() {
                hash.apply(&HashChange::Delete { field: &name(number as u16) });
            }
            if cursor == 0 {
                break;
            }
        }
        prop_assert!(hash.view().iter().all(|(field, _)| seen.iter().any(|seen| **seen == *field)));
    }
}

#[test]
fn a_table_of_which_little_is_left_is_small_again() {
    let mut hash = Hash::default();
    (0..700).for_each(|number| hash.set(&name(number), b"v".into(), false));
    (3..700).for_each(|number| hash.delete(&name(number)));
    assert_eq!((hash.view().small().is_some(), hash.view().encoding()), (true, "hashtable"));
}
