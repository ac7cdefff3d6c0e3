//! Sets, against a model.

use std::collections::BTreeSet;

use super::*;
use proptest::prelude::*;

/// Members of which the first kind are integers, the second short texts, the third long ones.
fn member(kind: u8, number: u16) -> Vec<u8> {
    match kind {
        0 => number.to_string().into_bytes(),
        1 => format!("m{number}").into_bytes(),
        _ => format!("m{number}").repeat(30).into_bytes(),
    }
}

proptest! {
    #[test]
    fn a_flat_one_has_the_order_of_a_table(steps in proptest::collection::vec((0..4u8, 0..3u8, 0..15u16), 1..200)) {
        let mut both = [Set::table(), Set::table()];
        for (what, kind, number) in steps {
            let member = Item::Plain(&member(kind, number));
            both[1].unpack();
            let [flat, table] = both.each_mut().map(|set| {
                set.apply(&if what == 0 { SetChange::Remove { member } } else { SetChange::Add { member } });
                let set = set.view();
                let members = Vec::from_iter((0..).map_while(|index| set.table_item(index)));
                (members, set.index_of(&member), set.form(), set.encoding(), set.scan(0, 3).next)
            });
            prop_assert_eq!(flat, table);
        }
    }

    #[test]
    fn it_behaves_like_a_set(
        steps in proptest::collection::vec((0..5u8, 0..3u8, 0..700u16), 1..1500),
        kinds in 1..4u8,
    ) {
        let (mut set, mut model) = (Set::default(), BTreeSet::new());
        for (what, kind, number) in steps {
            let member = member(kind % kinds, number);
            if what == 0 {
                set.apply(&SetChange::Remove { member: Item::Plain(&member) });
                model.remove(&member);
            } else {
                set.apply(&SetChange::Add { member: Item::Plain(&member) });
                model.insert(member.clone());
            }
            prop_assert_eq!(set.view().contains(&member), model.contains(&member));
            prop_assert_eq!(set.view().len(), model.len());
        }
        let found: BTreeSet<_> = set.view().iter().map(|member| member.bytes().into_owned()).collect();
        prop_assert_eq!(&found, &model);
        prop_assert!(set.view().iter().enumerate().all(|(at, member)| set.view().nth(at) == Some(member)));
        let (added, built) = (set.view().iter().collect::<Set>(), Set::of_distinct(&Vec::from_iter(set.view().iter())));
        prop_assert!(added == set && built == set && built.view().form() == added.view().form());
        if let Form::Table(table) = set.0 {
            prop_assert_eq!(table.bytes, model.iter().map(Vec::len).sum::<usize>());
        }
    }
}

#[test]
fn encodings_are_those_of_redis() {
    let mut set = Set::default();
    (0..512).for_each(|number: u16| set.add(number.to_string().as_bytes()));
    assert_eq!(set.view().encoding(), "intset");
    set.add(b"-1");
    assert_eq!(set.view().encoding(), "hashtable");

    let mut set: Set = (0..127).map(StringRef::Integer).collect();
    set.add(b"x");
    assert_eq!(set.view().encoding(), "listpack");
    set.add(b"x");
    assert_eq!(set.view().encoding(), "listpack");
    set.add(b"y");
    assert_eq!((set.view().encoding(), set.view().len()), ("hashtable", 129));

    let mut set: Set = (0..128).map(StringRef::Integer).collect();
    set.add(b"x");
    assert_eq!(set.view().encoding(), "hashtable");

    let mut set = Set::default();
    set.add(&[b'x'; 64]);
    assert_eq!(set.view().encoding(), "listpack");
    set.add(&[b'x'; 65]);
    assert_eq!(set.view().encoding(), "hashtable");
}

#[test]
fn a_table_of_which_little_is_left_is_small_again() {
    let mut set = Set::default();
    (0..700_u16).for_each(|number| set.add(&number.to_be_bytes()));
    (3..700_u16).for_each(|number| set.remove(&number.to_be_bytes()));
    assert_eq!((set.heap_bytes() < 200, set.view().encoding()), (true, "hashtable"));
}
