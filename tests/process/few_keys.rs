//! Commands about all keys where there are few: only partitions that may have some are asked.

use std::collections::BTreeSet;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::{alone, wait};

const KEYS: usize = 20;

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

fn names(keys: &Reply) -> BTreeSet<String> {
    keys.items().iter().map(Reply::text).collect()
}

fn scanned(connection: &mut Connection, count: usize) -> BTreeSet<String> {
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let reply = ask(connection, &format!("SCAN {cursor} COUNT {count}"));
        let [next, keys] = reply.items() else { panic!("SCAN answers {reply:?}") };
        found.extend(names(keys));
        cursor = next.text();
        if cursor == "0" {
            return found;
        }
    }
}

/// Gives their names.
fn fill(connection: &mut Connection, name: &str) -> BTreeSet<String> {
    let keys = BTreeSet::from_iter((0..KEYS).map(|number| format!("{name}{number}")));
    keys.iter().for_each(|key| assert!(ask(connection, &format!("SET {key} v")).is_ok()));
    keys
}

#[test]
fn all_keys_are_found_and_removed_with_few_requests() {
    let cluster = Cluster::start(3);
    let (mut client, mut other) = (cluster.client(0), cluster.client(1));
    assert!(ask(&mut other, "SELECT 1").is_ok());
    for (flush, others_stay) in [("FLUSHDB", true), ("FLUSHALL", false)] {
        // A node that is late has all its partitions asked.
        wait::so("no node is late", || {
            let (keys, others) = (fill(&mut client, "a"), fill(&mut other, "b"));
            assert!(ask(&mut client, "SWAPDB 0 1").is_ok());
            let before = cluster.figure("commands_forwarded");
            assert_eq!(names(&ask(&mut client, "KEYS *")), others);
            assert_eq!([scanned(&mut other, 3), scanned(&mut other, 1000)], [keys.clone(), keys]);
            let own = (0..3).flat_map(|node| scanned(&mut cluster.cluster_port(node), 3));
            assert_eq!(BTreeSet::from_iter(own), others);
            assert!(ask(&mut client, flush).is_ok());
            let forwarded = cluster.figure("commands_forwarded") - before;
            assert_eq!(ask(&mut client, "DBSIZE"), Reply::Integer(0));
            assert_eq!(ask(&mut other, "DBSIZE"), Reply::Integer(if others_stay { KEYS as i64 } else { 0 }));
            assert!(ask(&mut other, "FLUSHDB").is_ok());
            forwarded < 500
        });
    }
}

#[test]
fn a_node_without_a_lease_does_not_say_that_it_has_no_keys() {
    let _alone = alone();
    let (cluster, lonely, other) = Cluster::start_with_two_followers(&["--request-timeout", "1s"]);
    let (key, others) = (cluster.key_of("k", lonely), [other, cluster.leader()]);
    let (mut own, mut client) = (cluster.cluster_port(lonely), cluster.client(other));
    cluster.network().set_between(&[lonely], &others, Way::Stalled);
    wait::until("another serves it", PATIENCE, || {
        ask(&mut client, &format!("SET {key} v")).error().map_or(Ok(()), |text| Err(text.to_owned()))
    });
    for words in ["KEYS *", "SCAN 0 COUNT 1000", "FLUSHDB"] {
        assert!(ask(&mut own, words).error().is_some(), "{words}");
    }
}

#[test]
fn a_key_whose_removal_a_copy_lacks_does_not_come_back_behind_a_flush() {
    let _alone = alone();
    let (mut cluster, primary, replica) = Cluster::start_with_two_followers(&[]);
    let keys = Vec::from_iter((0..KEYS).map(|number| cluster.key_of(&format!("k{number}:"), primary)));
    let mut client = cluster.client(primary);
    keys.iter().for_each(|key| assert!(ask(&mut client, &format!("SET {key} v")).is_ok()));
    assert!(ask(&mut client, "KORUM CONSISTENCY async").is_ok());
    cluster.network().set_between(&[primary], &[replica], Way::Stalled);
    keys.iter().for_each(|key| assert_eq!(ask(&mut client, &format!("DEL {key}")), Reply::Integer(1)));
    let mut flusher = cluster.client(cluster.leader());
    flusher.patience(PATIENCE).expect("a socket");
    let mut answer = |words| {
        wait::until(words, PATIENCE, || {
            let reply = ask(&mut flusher, words);
            reply.error().map(str::to_owned).map_or(Ok(reply), Err)
        })
    };
    assert!(answer("FLUSHDB").is_ok());
    cluster.kill(primary);
    assert_eq!(answer("DBSIZE"), Reply::Integer(0));
}
