//! A node starts under a lower limit than its last run had.

use korum_tests::harness::cluster::{Cluster, PATIENCE, resident_bytes_max};
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::{alone, wait};

use super::fill;
use crate::memory::repeat;

const PARTITIONS: &[&str] = &["--partitions", "64"];

fn restart(cluster: &mut Cluster, index: usize, limit: &str, policy: &str) {
    assert!(cluster.terminate(index));
    cluster.launch_again_with(index, &["--maxmemory", limit, "--maxmemory-policy", policy]);
    cluster.wait_ready(PATIENCE);
}

fn keys(client: &mut Connection) -> i64 {
    client.call("DBSIZE").expect("DBSIZE").integer().expect("a number")
}

/// Which of the keys that [`fill`] has written are there.
fn found(client: &mut Connection, name: &str, count: usize) -> Vec<bool> {
    let command = |number: usize| vec![b"EXISTS".to_vec(), format!("{name}:{number}").into_bytes()];
    let commands: Vec<_> = (0..count).map(command).collect();
    let replies = commands.chunks(1_000).flat_map(|part| client.pipeline(part).expect("EXISTS"));
    replies.map(|reply: Reply| reply.integer().expect("a number") == 1).collect()
}

#[test]
fn it_never_has_more_than_the_limit_and_loses_only_what_may_go() {
    const LIMIT: u64 = 160 << 20;
    let _alone = alone();
    let mut cluster = Cluster::start_with(1, PARTITIONS);
    assert_eq!(fill(&mut cluster.client(0), "lasting", 5_000, &[]), []);
    assert_eq!(fill(&mut cluster.client(0), "passing", 250_000, &["EX", "3600"]), []);
    restart(&mut cluster, 0, &LIMIT.to_string(), "volatile-lru");
    let (most, mut client) = (resident_bytes_max(cluster.pid(0)), cluster.client(0));
    assert!(most < LIMIT + LIMIT / 10, "{most} bytes were resident");
    assert!(!found(&mut client, "lasting", 5_000).contains(&false));
    assert!(keys(&mut client) > 80_000);
}

#[test]
fn a_collection_that_does_not_fit_goes_alone_and_leaves_its_room_to_others() {
    const LIMIT: u64 = 128 << 20;
    const KEYS: usize = 50_000;
    let _alone = alone();
    let mut cluster = Cluster::start_with(1, PARTITIONS);
    assert_eq!(fill(&mut cluster.client(0), "k", KEYS, &[]), []);
    repeat(&mut cluster.client(0), &[&format!("HSET large # {}", "v".repeat(2_000))], 0..75_000);
    restart(&mut cluster, 0, &LIMIT.to_string(), "allkeys-lru");
    let (most, mut client) = (resident_bytes_max(cluster.pid(0)), cluster.client(0));
    assert!(most < LIMIT + LIMIT / 10, "{most} bytes were resident");
    assert_eq!(fill(&mut client, "more", 20_000, &[]), []);
    assert!(!found(&mut client, "k", KEYS).contains(&false));
    assert_eq!(keys(&mut client), KEYS as i64 + 20_000);
}

#[test]
fn nothing_is_left_out_without_eviction_or_against_what_holds_for_the_whole_cluster() {
    let mut cluster = Cluster::start_with(1, PARTITIONS);
    assert_eq!(fill(&mut cluster.client(0), "k", 5_000, &[]), []);
    restart(&mut cluster, 0, "1mb", "noeviction");
    let global =
        ["CONFIG SET maxmemory 1gb GLOBAL", "CONFIG SET maxmemory 1mb maxmemory-policy noeviction GLOBAL"];
    for command in global {
        assert!(cluster.client(0).call(command).expect("CONFIG").is_ok());
        restart(&mut cluster, 0, "1mb", "allkeys-lru");
        assert_eq!(keys(&mut cluster.client(0)), 5_000);
    }
}

#[test]
fn what_one_holder_has_left_out_does_not_come_back_from_another() {
    const KEYS: usize = 20_000;
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, &["--partitions", "64", "--replication", "3"]);
    assert_eq!(fill(&mut cluster.client(0), "k", KEYS, &[]), []);
    assert!(cluster.terminate_all());
    cluster.launch_again_with(0, &["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]);
    wait::so("keys are left out", || cluster.log(0).contains("keys were left out"));
    (1..3).for_each(|index| cluster.launch_again(index, false));
    (0..3).for_each(|index| cluster.wait_answering(index));
    assert!(cluster.client(0).call("CONFIG SET maxmemory 0").expect("CONFIG").is_ok());
    cluster.wait_ready(PATIENCE);
    let before = found(&mut cluster.client(1), "k", KEYS);
    cluster.kill(0);
    let after = found(&mut cluster.client(1), "k", KEYS);
    assert_eq!(before.iter().zip(after).filter(|(before, after)| **before != *after).count(), 0);
}
