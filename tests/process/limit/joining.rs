//! A node without eviction joins, or comes back to, one that has more than it may hold, and is to have a copy of all.

use std::time::Duration;

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::Reply;
use korum_tests::harness::wait::until;

use super::brim::{LIMIT, assert_within_the_tenth, fill_without_eviction, limit};
use super::scratch::run;

/// Nearly a fifth of the limit.
const LONG_BYTES: usize = 44 << 20;

fn start(nodes: usize, policy: &str) -> Cluster {
    let flags = format!(
        "--replication 2 --maxmemory {LIMIT} --maxmemory-policy {policy} --rebalance-bytes-per-second 0"
    );
    Cluster::start_with(nodes, &flags.split(' ').collect::<Vec<_>>())
}

/// Runs a command on a node without a limit for each of these numbers, which stand for its `#`.
fn write(cluster: &Cluster, command: &str, numbers: std::ops::Range<usize>, bytes: usize) {
    let mut client = cluster.client(0);
    client.patience(Duration::from_secs(30)).expect("a socket");
    assert!(client.call("CONFIG SET maxmemory 0").expect("CONFIG").is_ok());
    for number in numbers {
        assert_eq!(run(&mut client, &command.replace('#', &number.to_string()), bytes).error(), None);
    }
}

fn join_until_copies_wait(cluster: &mut Cluster) {
    cluster.add();
    wait_until_copies_wait(cluster);
}

fn wait_until_copies_wait(cluster: &Cluster) {
    until("the log tells", PATIENCE, || {
        cluster.log(0).contains("has no room for them").then_some(()).ok_or_else(|| "not yet".to_owned())
    });
}

fn assert_done_with_room(cluster: &Cluster) {
    assert!(cluster.client(1).call("CONFIG SET maxmemory 0").expect("CONFIG").is_ok());
    cluster.wait_ready(PATIENCE);
}

#[test]
fn its_copies_wait_whatever_the_values_and_go_on_when_there_is_room() {
    let _alone = alone();
    for (policy, command, count, bytes) in [
        ("noeviction", "SET # V", 3_000, 100_000),
        ("noeviction", "SET # V", 7, LONG_BYTES),
        ("volatile-lru", "SET {tag}# V", 7, LONG_BYTES),
    ] {
        let mut cluster = start(1, policy);
        write(&cluster, command, 0..count, bytes);
        join_until_copies_wait(&mut cluster);
        assert_within_the_tenth(&cluster, 1);
        assert!(cluster.client(1).figure("used_memory") > LIMIT / 4 * 3, "{command}: what fits is copied");
        assert_done_with_room(&cluster);
        assert_eq!(cluster.client(1).call("DBSIZE").expect("DBSIZE").integer(), Some(count as i64));
    }
}

#[test]
fn a_collection_waits_before_the_item_that_does_not_fit_and_neither_node_copies_one() {
    let _alone = alone();
    for (command, count) in [
        ("HSET key # V", "HLEN key"),
        ("RPUSH key V", "LLEN key"),
        ("SADD key #V", "SCARD key"),
        ("ZADD key # #V", "ZCARD key"),
        ("XADD key * field V", "XLEN key"),
    ] {
        let mut cluster = start(1, "noeviction");
        write(&cluster, command, 0..7, LONG_BYTES);
        let peak = |cluster: &Cluster| cluster.client(0).figure("used_memory_rss_peak");
        // The peak begins anew (proc_pid_clear_refs(5)): writing may have copied what moving does not.
        std::fs::write(format!("/proc/{}/clear_refs", cluster.pid(0)), "5").expect("a child of this process");
        let before = peak(&cluster);
        join_until_copies_wait(&mut cluster);
        assert_within_the_tenth(&cluster, 1);
        let grown = peak(&cluster) - before;
        assert!(grown < LONG_BYTES as u64, "{command}: {grown} bytes more were resident at the primary");
        assert_done_with_room(&cluster);
        assert_eq!(cluster.client(1).call(count).expect(count).integer(), Some(7));
    }
}

#[test]
fn writes_to_a_copy_that_waits_half_way_do_not_fill_its_node() {
    let _alone = alone();
    let mut cluster = start(1, "noeviction");
    write(&cluster, "SET {tag}# V", 0..3_000, 100_000);
    join_until_copies_wait(&mut cluster);
    write(&cluster, "SET {tag}# V", 3_000..4_000, 100_000);
    assert_within_the_tenth(&cluster, 1);
    write(&cluster, "DEL {tag}#", 1_000..4_000, 0);
    cluster.wait_ready(PATIENCE);
}

#[test]
fn writes_that_pile_up_while_a_new_node_stands_still_do_not_fill_it() {
    let _alone = alone();
    let command = "SET {tag}# V";
    for bytes in [100_000, 1_000_000] {
        let mut cluster = start(1, "noeviction");
        let [before, all] = [300_000_000, 340_000_000].map(|sum| sum / bytes);
        write(&cluster, command, 0..before, bytes);
        join_until_copies_wait(&mut cluster);
        let streams = cluster.client(0).figure("sync_full");
        cluster.pause(1);
        write(&cluster, command, before..all, bytes);
        cluster.resume(1);
        until("it is begun anew", PATIENCE, || {
            write(&cluster, command, 0..1, bytes);
            (cluster.client(0).figure("sync_full") > streams)
                .then_some(())
                .ok_or_else(|| "not yet".to_owned())
        });
        assert_within_the_tenth(&cluster, 1);
        assert_done_with_room(&cluster);
        assert_eq!(cluster.client(1).call("DBSIZE").expect("DBSIZE").integer(), Some(all as i64));
    }
}

#[test]
fn a_replica_that_has_missed_more_than_it_can_hold_waits_for_room_too() {
    let _alone = alone();
    for (missed, bytes) in [(1_200, 100_000), (2, 64 << 20)] {
        let cluster =
            Cluster::start_networked(2, &["--replication", "2", "--rebalance-bytes-per-second", "0"]);
        let command = format!("SET {{{}}}# V", cluster.key_of("tag", 0));
        limit(&cluster, 1, "noeviction");
        write(&cluster, &command, 0..2_000, 100_000);
        cluster.network().hold_back(b"vvvvvvvv");
        // It is no holder any more when this is answered.
        write(&cluster, &command, 0..1, 100_000);
        write(&cluster, &command, 2_000..2_000 + missed, bytes);
        cluster.network().heal();
        wait_until_copies_wait(&cluster);
        assert_within_the_tenth(&cluster, 1);
        assert_done_with_room(&cluster);
        assert!(cluster.client(1).figure("used_memory") as usize > 2_000 * 100_000 + missed * bytes);
    }
}

#[test]
fn a_collection_that_is_deleted_half_way_leaves_its_room() {
    let _alone = alone();
    let mut cluster = start(1, "noeviction");
    write(&cluster, "RPUSH {tag}list V", 0..3_000, 100_000);
    write(&cluster, "SET {tag}# V", 0..10, 1);
    join_until_copies_wait(&mut cluster);
    assert_within_the_tenth(&cluster, 1);
    write(&cluster, "DEL {tag}list", 0..1, 0);
    cluster.wait_ready(PATIENCE);
}

#[test]
fn a_full_node_takes_back_all_that_it_had() {
    let _alone = alone();
    let mut cluster = start(2, "noeviction");
    let mut client = cluster.client(0);
    client.patience(Duration::from_secs(30)).expect("a socket");
    assert_eq!(run(&mut client, "SET string V", LONG_BYTES).error(), None);
    assert_eq!(run(&mut client, "SADD set V", LONG_BYTES).error(), None);
    fill_without_eviction(&mut client, "k");
    cluster.launch_again(1, false);
    cluster.wait_answering(1);
    cluster.wait_ready(PATIENCE);
    assert!(cluster.client(1).figure("used_memory") > LIMIT / 100 * 90);
}

#[test]
fn a_collection_that_fills_its_nodes_is_renamed_while_it_is_copied() {
    let _alone = alone();
    let mut cluster = start(1, "allkeys-lru");
    write(&cluster, "RPUSH {tag}0 #V", 0..3_500, 60_000);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    assert!(client.call("CONFIG SET rebalance-bytes-per-second 8mb").expect("CONFIG").is_ok());
    cluster.add();
    cluster.wait_answering(1);
    until("some of it is there", PATIENCE, || {
        let used = cluster.client(1).figure("used_memory");
        (used > LIMIT / 4).then_some(()).ok_or_else(|| format!("{used} bytes are used"))
    });
    // Some of these names stand where the stream has been.
    for name in 0..40 {
        assert!(client.call(&format!("RENAME {{tag}}{name} {{tag}}{}", name + 1)).expect("RENAME").is_ok());
    }
    assert!(client.call("CONFIG SET rebalance-bytes-per-second 0").expect("CONFIG").is_ok());
    // Far more often than it can be copied.
    until("the copy goes on while it is renamed", PATIENCE, || {
        let renamed = run(&mut client, "MULTI;RENAME {tag}40 {tag}0;RENAME {tag}0 {tag}40;EXEC", 0);
        assert!(renamed.items().iter().all(Reply::is_ok), "{renamed:?}");
        let used = cluster.client(1).figure("used_memory");
        (used > 3_500 * 60_000).then_some(()).ok_or_else(|| format!("{used} bytes are used"))
    });
    cluster.wait_ready(PATIENCE);
    (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
    assert_eq!(client.call("LLEN {tag}40").expect("LLEN").integer(), Some(3_500));
    assert_eq!(client.call("DBSIZE").expect("DBSIZE").integer(), Some(1));
}
