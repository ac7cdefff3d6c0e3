//! Long writes of a primary that has room, to a replica that has none.

use std::thread;
use std::time::Duration;

use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::wait::until;

use super::brim::{LIMIT, assert_within_the_tenth, fill_without_eviction, limit};
use super::scratch::run;

const NO_ROOM_THERE: &str =
    "OOM command not allowed when used memory > 'maxmemory' on another node that has a copy.";
/// Nearly a fifth of the limit.
const VALUE_BYTES: usize = 48 << 20;

fn tag_of(cluster: &Cluster, primary: usize) -> String {
    (0..).map(|tag| format!("{{{tag}}}")).find(|tag| cluster.primary_of(tag) == primary).expect("a tag")
}

#[test]
fn where_no_key_may_go_they_are_refused_until_some_are_deleted() {
    let _alone = alone();
    for policy in ["noeviction", "volatile-lru"] {
        let cluster = Cluster::start_with(2, &["--replication", "2", "--maxmemory-policy", policy]);
        let (tag, mut client) = (tag_of(&cluster, 0), cluster.client(0));
        limit(&cluster, 1, policy);
        for (key, bytes) in [VALUE_BYTES; 4].into_iter().chain([VALUE_BYTES / 2]).enumerate() {
            assert_eq!(run(&mut client, &format!("SET {tag}{key} V"), bytes).error(), None, "{policy}");
        }
        for (commands, bytes) in [
            (format!("SET {tag}new V"), VALUE_BYTES),
            (format!("SADD {tag}new V"), VALUE_BYTES),
            (format!("COPY {tag}0 {tag}new"), 0),
            (format!("SETRANGE {tag}new {VALUE_BYTES} v"), 0),
            (format!("MULTI;SADD {tag}new V;EXEC"), VALUE_BYTES / 2),
        ] {
            let reply = run(&mut client, &commands, bytes).text();
            assert!(reply.contains("OOM command not allowed"), "{policy}, {commands}: {reply}");
            assert_within_the_tenth(&cluster, 1);
        }
        let again = format!("DEL {tag}0;SET {tag}new V");
        assert_eq!(run(&mut client, &again, VALUE_BYTES).error(), None, "{policy}");
    }
}

#[test]
fn two_primaries_are_not_promised_the_same_room() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--replication", "3"]);
    let mut replica = limit(&cluster, 2, "noeviction");
    let own = tag_of(&cluster, 2);
    fill_without_eviction(&mut replica, &own);
    for key in 0..60 {
        assert_eq!(run(&mut replica, &format!("DEL {own}:{key}"), 0).integer(), Some(1));
    }
    let replies = thread::scope(|scope| {
        let write = |primary| {
            let (set, mut client) = (format!("SET {} V", tag_of(&cluster, primary)), cluster.client(primary));
            scope.spawn(move || run(&mut client, &set, VALUE_BYTES).text())
        };
        [0, 1].map(write).map(|writer| writer.join().expect("a reply"))
    });
    assert!(replies == ["OK", NO_ROOM_THERE] || replies == [NO_ROOM_THERE, "OK"], "{replies:?}");
    assert_within_the_tenth(&cluster, 2);
}

#[test]
fn keys_of_their_own_partition_go_before_them() {
    let _alone = alone();
    for policy in ["allkeys-lru", "volatile-lru"] {
        let cluster = Cluster::start_with(2, &["--replication", "2", "--maxmemory-policy", policy]);
        let (tag, mut client) = (tag_of(&cluster, 0), cluster.client(0));
        let mut replica = limit(&cluster, 1, policy);
        for key in 0..300 {
            assert_eq!(run(&mut client, &format!("SET {tag}{key} V EX 900"), 900_000).error(), None);
        }
        for (key, client) in [&mut client, &mut cluster.client(1)].into_iter().enumerate() {
            assert_eq!(run(client, &format!("SET {tag}large{key} V"), VALUE_BYTES).error(), None, "{policy}");
            assert_within_the_tenth(&cluster, 1);
        }
        let used = replica.figure("used_memory");
        assert!(
            used > LIMIT / 2,
            "{policy}: far more has gone than had to: {used} bytes are used of {LIMIT}"
        );
    }
}

#[test]
fn a_client_of_the_replica_that_tries_again_and_again_finds_room_once_keys_may_go() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2", "--maxmemory-policy", "volatile-lru"]);
    let (tag, mut client) = (tag_of(&cluster, 0), cluster.client(0));
    let mut replica = limit(&cluster, 1, "volatile-lru");
    let keys = Vec::from_iter((0..250).map(|key| format!("{tag}{key}")));
    for key in &keys {
        assert_eq!(run(&mut client, &format!("SET {key} V"), 900_000).error(), None);
    }
    let mut write = || run(&mut replica, &format!("SET {tag}large V"), VALUE_BYTES);
    assert!(write().text().starts_with("OOM"), "no key has a deadline");
    for key in &keys {
        assert_eq!(run(&mut client, &format!("EXPIRE {key} 900"), 0).integer(), Some(1));
    }
    until("its primary is asked for room again", Duration::from_secs(30), || {
        write().error().map_or(Ok(()), |why| Err(why.to_owned()))
    });
}

#[test]
fn the_clients_of_the_replica_do_not_take_the_room_that_was_made() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2"]);
    let tag = tag_of(&cluster, 0);
    thread::scope(|scope| {
        for (writer, node) in [0, 1, 0, 1].into_iter().enumerate() {
            let (mut client, tag) = (limit(&cluster, node, "allkeys-lru"), &tag);
            scope.spawn(move || {
                for key in 0..4 {
                    assert_eq!(
                        run(&mut client, &format!("SET {tag}{writer}:{key} V"), 32 << 20).error(),
                        None
                    );
                }
            });
        }
    });
    assert_within_the_tenth(&cluster, 1);
}
