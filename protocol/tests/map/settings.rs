//! What the map holds beside nodes and copies: settings, users, databases, its name.

use std::sync::Arc;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::{MapChange, Refusal, View};

use crate::support::{apply, cluster, is_forbidden, is_outdated, settle};

#[test]
fn a_swap_of_databases_comes_once_and_after_those_that_it_has_seen() {
    let view = cluster(2, 64, 2, 0);
    let swap = |first, second, swaps| MapChange::SwapDatabases { first, second, swaps };
    let once = apply(&view, &swap(0, 3, 0));
    let order = once.map.databases();
    assert_eq!((order.room(0), order.room(3), order.database(3), order.swaps()), (3, 0, 0, 1));
    assert_eq!((&once.table, once.map.membership_epoch), (&view.table, view.map.membership_epoch));
    assert!(is_forbidden(&once.apply(&swap(0, 255, 1))));
    assert!(is_outdated(&once.apply(&swap(0, 3, 0))) && is_outdated(&once.apply(&swap(1, 2, 2))));
    let twice = apply(&once, &swap(3, 0, 1)).map.databases();
    assert_eq!((twice.room(0), twice.room(3), twice.swaps()), (0, 3, 2));
    for value in [None, Some("7".to_owned())] {
        assert!(is_forbidden(&once.apply(&MapChange::Set { name: "databases".to_owned(), value })));
    }
}

#[test]
fn setting_is_kept_as_text_and_bounded_load_takes_effect() {
    let view = cluster(5, 256, 2, 0);
    let set = |value: Option<&str>| MapChange::Set {
        name: "balance-permille".to_owned(),
        value: value.map(str::to_owned),
    };
    let balanced = settle(apply(&view, &set(Some("50"))));
    assert_eq!(balanced.map.balance_permille, 50);
    assert_eq!(balanced.map.settings["balance-permille"], "50");
    assert!(balanced.map.holders.is_empty());
    for node in 1..=5 {
        let rows = &balanced.table.rows;
        let primaries = rows.iter().filter(|row| row.primary == Some(NodeId(node))).count();
        let copies = rows.iter().filter(|row| row.holders.contains(&NodeId(node))).count();
        // 1.05 of the mean: 51.2 primaries and 102.4 copies, rounded up.
        assert!(primaries <= 54 && copies <= 108, "node {node}: {primaries} primaries, {copies} copies");
    }
    let plain = settle(apply(&balanced, &set(None)));
    assert_eq!(
        plain.table.rows.iter().map(|row| &row.holders).collect::<Vec<_>>(),
        view.table.rows.iter().map(|row| &row.holders).collect::<Vec<_>>()
    );
}

#[test]
fn a_formation_gives_a_cluster_another_name_and_leaves_its_id() {
    let view = cluster(3, 64, 2, 0);
    assert_eq!(view.map.formation(), view.map.cluster_id);
    let set = |value: Option<&str>| MapChange::Set {
        name: "formation".to_owned(),
        value: value.map(str::to_owned),
    };
    let named = apply(&view, &set(Some("00000000000000ff")));
    assert_eq!((named.map.formation().0, named.map.cluster_id), (255, view.map.cluster_id));
    assert_eq!(named.map.membership_epoch, view.map.membership_epoch, "moves go on");
    // Maps that only the lost nodes knew are older than all that the survivors agree on.
    assert_eq!(named.map.epoch.0, view.map.epoch.0 + 1_000_000);
    let setting = MapChange::Set { name: "other".to_owned(), value: Some("1".to_owned()) };
    assert_eq!(apply(&named, &setting).map.epoch, named.map.epoch.next());
    for wrong in [None, Some(""), Some("ff"), Some("0000000000000000"), Some("+000000000000001")] {
        assert!(matches!(named.apply(&set(wrong)), Err(Refusal::Forbidden(_))), "{wrong:?}");
    }
}

#[test]
fn a_user_is_changed_by_who_has_seen_it_last() {
    let view = cluster(1, 64, 1, 7);
    let set = |seen: u64, rules: Option<&str>| MapChange::SetUser {
        name: "bob".to_owned(),
        seen: Epoch(seen),
        rules: rules.map(str::to_owned),
    };
    let first = apply(&view, &set(0, Some("on nopass ~a* resetchannels -@all +get")));
    let (bob, epoch) = (Arc::clone(first.users.get("bob").unwrap()), first.map.epoch);
    assert_eq!(bob.since, epoch);
    assert_eq!(first.users.since(epoch), Some(&bob));
    // Other changes leave it the same value, and who comes later reads the same from the map.
    let other = apply(&first, &MapChange::Set { name: "motto".to_owned(), value: Some("more".to_owned()) });
    assert!(Arc::ptr_eq(other.users.get("bob").unwrap(), &bob));
    assert_eq!(View::new(other.map.clone()), other);
    // What was seen before it changed no longer counts; what is no rule never does.
    assert!(matches!(other.apply(&set(0, Some("off -@all"))), Err(Refusal::Outdated { .. })));
    assert!(is_forbidden(&other.apply(&set(epoch.0, Some("on +nosuch")))));
    let long = format!("~{}", "a".repeat(17 << 10));
    assert!(is_forbidden(&other.apply(&set(epoch.0, Some(&long)))));
    let by_force = MapChange::Set { name: "user bob".to_owned(), value: None };
    assert!(is_forbidden(&other.apply(&by_force)));
    assert!(other.map.without_users().settings.keys().eq(["motto"]));
    let gone = apply(&other, &set(epoch.0, None));
    assert!(gone.users.get("bob").is_none() && gone.users.iter().len() == 1);
    let default = MapChange::SetUser { name: "default".to_owned(), seen: Epoch(0), rules: None };
    assert!(is_forbidden(&gone.apply(&default)));
}

#[test]
fn a_change_whose_answer_was_lost_shows_in_the_view_until_another_one_replaces_it() {
    let user = |view: &View, rules: Option<&str>| MapChange::SetUser {
        name: "bob".to_owned(),
        seen: view.users.get("bob").map_or(Epoch(0), |user| user.since),
        rules: rules.map(|rules| korum_protocol::acl::Rules::parse(rules).unwrap().to_string()),
    };
    let setting = |view: &View, value: Option<&str>| MapChange::SetForNodes {
        seen: view.map.node_setting_changes(),
        values: vec![("motto".to_owned(), value.map(str::to_owned))],
    };
    for change_to in [user, setting] {
        let (mut view, mut earlier) = (cluster(1, 64, 1, 7), None);
        for value in [Some("on ~a* +get"), Some("off"), None] {
            let change = change_to(&view, value);
            assert!(!view.shows(&change));
            view = apply(&view, &change);
            assert!(view.shows(&change));
            assert!(earlier.replace(change).is_none_or(|earlier| !view.shows(&earlier)));
        }
    }
}

#[test]
fn settings_of_nodes_change_together_and_once() {
    let view = cluster(1, 64, 1, 7);
    let set = |seen: u64, values: &[(&str, Option<&str>)]| MapChange::SetForNodes {
        seen,
        values: values.iter().map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned))).collect(),
    };
    let pairs = |view: &View| -> Vec<(String, String)> {
        view.map.node_settings().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let first = apply(&view, &set(0, &[("timeout", Some("30")), ("maxmemory", Some("5"))]));
    assert_eq!(
        pairs(&first),
        [("maxmemory", "5"), ("timeout", "30")].map(|(n, v)| (n.to_owned(), v.to_owned()))
    );
    assert!(matches!(first.apply(&set(0, &[("timeout", Some("1"))])), Err(Refusal::Outdated { .. })));
    let long = "x".repeat(5000);
    assert!(is_forbidden(&first.apply(&set(1, &[("timeout", None), ("maxmemory", Some(&long))]))));
    let second = apply(&first, &set(1, &[("timeout", None)]));
    assert_eq!(pairs(&second), [("maxmemory".to_owned(), "5".to_owned())]);
    for name in ["node maxmemory", "node-changes"] {
        let by_force = MapChange::Set { name: name.to_owned(), value: None };
        assert!(is_forbidden(&second.apply(&by_force)), "{name}");
    }
}
