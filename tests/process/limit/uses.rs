//! Keys that were read often outlast others also at a node that has seen none of those reads.

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::wait;

use super::{fill, limited};

const HOT: usize = 500;

/// Asks one command of all hot keys.
fn ask_hot(client: &mut Connection, command: &str) -> Reply {
    let keys: String = (0..HOT).map(|number| format!(" hot:{number}")).collect();
    client.call(&format!("{command}{keys}")).expect("a reply")
}

/// Reads the hot keys again and again, while others come and go.
fn warm(client: &mut Connection) {
    assert_eq!(fill(client, "hot", HOT, &[]), []);
    for round in 0..20 {
        assert_eq!(ask_hot(client, "TOUCH"), Reply::Integer(HOT as i64));
        assert_eq!(fill(client, &format!("cold{round}"), 1500, &[]), []);
    }
}

fn assert_outlast_a_scan(client: &mut Connection) {
    assert_eq!(fill(client, "scan", 15_000, &[]), []);
    let left = ask_hot(client, "EXISTS").integer().expect("a number") as usize;
    assert!(left >= HOT * 95 / 100, "{left} of {HOT} are left");
}

#[test]
fn behind_a_failover() {
    let mut cluster = Cluster::start(2);
    let client = &mut limited(&cluster, "allkeys-lru", 2)[0];
    warm(client);
    cluster.kill(1);
    wait::so("all is served", || client.call("DBSIZE").is_ok_and(|reply| reply.error().is_none()));
    assert_outlast_a_scan(client);
}

#[test]
fn behind_a_move() {
    let mut cluster = Cluster::start(1);
    let client = &mut limited(&cluster, "allkeys-lru", 1)[0];
    warm(client);
    let added = cluster.add();
    cluster.wait_ready(PATIENCE);
    assert!(cluster.client(added).call("CONFIG SET maxmemory-policy allkeys-lru").expect("CONFIG").is_ok());
    let idle = |number| client.call(&format!("OBJECT IDLETIME hot:{number}")).expect("OBJECT").integer();
    assert!((0..HOT).filter_map(idle).all(|seconds| seconds < 600), "they have come with the time of day");
    assert_outlast_a_scan(client);
}

#[test]
fn where_they_are_read_only_at_a_replica() {
    let cluster = Cluster::start(2);
    let client = &mut limited(&cluster, "allkeys-lfu", 2)[0];
    assert_eq!(fill(client, "hot", HOT, &[]), []);
    let mut replica = cluster.cluster_port(1);
    let mut copied = (0..HOT).map(|number| format!("hot:{number}")).collect::<Vec<_>>();
    copied.retain(|key| replica.call(&format!("EXISTS {key}")).expect("EXISTS").error().is_some());
    assert!(replica.call("READONLY").expect("READONLY").is_ok());
    let (read, only_counted) = copied.split_at(copied.len() / 2);
    let mut is_used =
        |key: &String| client.call(&format!("OBJECT FREQ {key}")).expect("OBJECT") != Reply::Integer(0);
    wait::so("the primary knows", || {
        for (command, keys) in [("EXISTS", only_counted), ("GET", read)] {
            assert!(
                keys.iter().all(|key| replica
                    .call(&format!("{command} {key}"))
                    .expect("a read")
                    .error()
                    .is_none())
            );
        }
        read.iter().all(&mut is_used)
    });
    assert!(!only_counted.iter().any(is_used));
}
