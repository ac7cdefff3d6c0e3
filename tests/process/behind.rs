//! A node whose map is a moment behind: what another node has answered counts for what it is asked next.

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Reply, request};
use korum_tests::harness::wait;

use crate::settings::soon;

/// Three nodes, none of which is given up for a short pause.
fn patient_cluster() -> Cluster {
    Cluster::start_with(3, &["--raft-election", "3s", "--lease", "3s"])
}

/// The leader answers `first`; the answer to `second` of a follower that finds it together with the news of that.
fn ask_behind(cluster: &Cluster, first: &str, second: &str) -> Reply {
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let mut behind = cluster.client(follower);
    assert_eq!(behind.call("PING").expect("PING").text(), "PONG");
    cluster.pause(follower);
    assert_eq!(cluster.client(leader).call(first).expect("a reply").error(), None, "{first}");
    behind.send(&request(second)).expect("sent");
    cluster.resume(follower);
    behind.reply().expect("a reply")
}

/// Waits until all nodes have so many users.
fn wait_users(cluster: &Cluster, count: usize) {
    wait::until(&format!("there are {count} users"), PATIENCE, || {
        let told =
            [0, 1, 2].map(|index| cluster.client(index).call("ACL USERS").expect("a reply").items().len());
        if told == [count; 3] { Ok(()) } else { Err(format!("{told:?}")) }
    });
}

#[test]
fn a_user_is_removed_that_was_just_made_and_made_that_was_just_removed() {
    let cluster = patient_cluster();
    let (make, remove) = ("ACL SETUSER bob on >pw", "ACL DELUSER bob");
    assert_eq!(ask_behind(&cluster, make, remove), Reply::Integer(1));
    wait_users(&cluster, 1);
    assert!(cluster.client(0).call(make).expect("a reply").is_ok());
    wait_users(&cluster, 2);
    assert!(ask_behind(&cluster, remove, make).is_ok());
    wait_users(&cluster, 2);
}

#[test]
fn a_setting_for_all_that_was_just_made_is_taken_back_or_set_back() {
    let cluster = patient_cluster();
    let (short, long) = ("CONFIG SET timeout 100 GLOBAL", "CONFIG SET timeout 200 GLOBAL");
    assert_eq!(ask_behind(&cluster, short, "KORUM SET timeout").text(), "OK");
    soon(&cluster, &[0, 1, 2], "timeout", "0");
    assert!(cluster.client(0).call(long).expect("a reply").is_ok());
    soon(&cluster, &[0, 1, 2], "timeout", "200");
    assert!(ask_behind(&cluster, short, long).is_ok());
    soon(&cluster, &[0, 1, 2], "timeout", "200");
}

#[test]
fn a_node_is_not_safe_to_stop_whose_copies_have_just_become_the_only_ones() {
    let cluster = patient_cluster();
    let question = format!("KORUM SAFE-TO-STOP {}", cluster.id(0));
    let answer = ask_behind(&cluster, "KORUM REPLICATION 1", &question).text();
    assert!(answer.contains("have no other copy"), "{answer}");
}
