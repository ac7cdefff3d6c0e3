//! A node that can dial and cannot be dialed is replaced, and nothing is lost.

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::{alone, wait};

const KEYS: i64 = 200;

#[test]
fn the_leader() {
    bar(3, |leader| leader);
}

#[test]
fn another_voter() {
    bar(3, |leader| (leader + 1) % 3);
}

#[test]
fn a_node_without_a_vote() {
    bar(2, |leader| 1 - leader);
}

fn bar(nodes: usize, choose: fn(usize) -> usize) {
    let _alone = alone();
    let cluster = Cluster::start_networked(nodes, &[]);
    let barred = choose(cluster.leader());
    let mut client = cluster.client((barred + 1) % nodes);
    client.patience(PATIENCE).expect("a socket");
    let pairs: String = (0..KEYS).map(|number| format!(" k{number} v")).collect();
    assert!(client.call(&format!("MSET{pairs}")).expect("MSET").is_ok());
    let mut count = || {
        wait::until("all keys are served", PATIENCE, || {
            let reply = client.call(&format!("EXISTS{pairs}")).expect("EXISTS");
            reply.integer().ok_or_else(|| format!("{reply:?}"))
        })
    };

    cluster.network().bar(barred);
    assert_eq!(count(), KEYS);
    wait::so("its log says why", || cluster.log(barred).contains("the leader cannot reach this node"));
    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
    assert_eq!(count(), KEYS);
}
