//! A node that reaches some of the others: what it has sent, or believes, is not taken for the present.

use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::{alone, wait};

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

fn begins_with(reply: &Reply, prefix: &str) -> bool {
    reply.error().is_some_and(|text| text.starts_with(prefix))
}

fn wait_until_one_is_down(cluster: &Cluster, asked: usize) {
    wait::until("a node is marked down", PATIENCE, || {
        let status = ask(&mut cluster.client(asked), "KORUM STATUS JSON").text();
        if status.contains(r#""liveness":"down""#) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_write_that_a_link_has_held_until_it_was_given_up_does_not_undo_a_later_one() {
    let _alone = alone();
    let flags = ["--replication", "1", "--request-timeout", "2s"];
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&flags);
    let [key, list] = ["key", "list"].map(|name| cluster.key_of(name, primary));
    let [mut far, mut popper, mut near] = [asked, asked, primary].map(|node| cluster.client(node));
    assert!(ask(&mut far, &format!("SET {key} first")).is_ok());
    cluster.network().set_between(&[asked], &[primary], Way::Stalled);
    std::thread::scope(|scope| {
        let popped = scope.spawn(|| ask(&mut popper, &format!("BLPOP {list} 0.1")));
        assert!(begins_with(&ask(&mut far, &format!("SET {key} held")), "UNKNOWN "));
        assert!(begins_with(&popped.join().expect("a reply"), "UNKNOWN "));
    });
    assert!(ask(&mut near, &format!("SET {key} later")).is_ok());
    assert_eq!(ask(&mut near, &format!("RPUSH {list} item")), Reply::Integer(1));
    cluster.network().heal();
    wait::so("the link carries again", || ask(&mut far, &format!("GET {key}")).error().is_none());
    assert_eq!(ask(&mut near, &format!("GET {key}")).text(), "later");
    assert_eq!(ask(&mut near, &format!("LLEN {list}")), Reply::Integer(1));
}

#[test]
fn a_long_write_that_is_given_up_half_sent_does_not_undo_a_later_one() {
    let _alone = alone();
    let flags = ["--replication", "1", "--request-timeout", "3s"];
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&flags);
    let [key, behind] = ["key", "behind"].map(|name| cluster.key_of(name, primary));
    let [mut far, mut near] = [asked, primary].map(|node| cluster.client(node));
    assert!(ask(&mut far, &format!("SET {key} first")).is_ok());
    far.patience(PATIENCE).expect("a timeout");
    let long = vec![b'x'; 16 << 20];
    let mut write = |key: &str| far.call_bytes(&[b"SET", key.as_bytes(), &long]).expect("a reply");
    cluster.network().set_between(&[asked], &[primary], Way::Stalled);
    assert!(begins_with(&write(&key), "UNKNOWN "));
    assert!(ask(&mut near, &format!("SET {key} later")).is_ok());
    cluster.network().heal();
    wait::so("as long a value has followed it", || write(&behind).is_ok());
    assert_eq!(ask(&mut near, &format!("STRLEN {key}")), Reply::Integer(5));
}

#[test]
fn a_removed_user_loses_the_keys_at_a_node_that_does_not_hear_of_it() {
    let _alone = alone();
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&["--request-timeout", "1s"]);
    let (leader, key) = (cluster.leader(), cluster.key_of("key", primary));
    let mut bob = cluster.client(asked);
    wait::so("the user is made", || ask(&mut bob, "ACL SETUSER bob on >pw ~* +@all").is_ok());
    assert!(ask(&mut bob, "AUTH bob pw").is_ok());
    cluster.network().set_between(&[asked], &[leader], Way::Cut);
    wait::so("it is removed", || ask(&mut cluster.client(leader), "ACL DELUSER bob").error().is_none());
    wait::so("no key is read", || begins_with(&ask(&mut bob, &format!("GET {key}")), "CLUSTERDOWN "));
    for words in [format!("SET {key} 1"), format!("BLPOP {key} 0.1"), format!("GET {key}")] {
        let reply = ask(&mut bob, &words);
        assert!(begins_with(&reply, "CLUSTERDOWN "), "{words}: {reply:?}");
    }
    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
    assert_eq!(ask(&mut cluster.client(asked), &format!("GET {key}")), Reply::Null);
}

#[test]
fn wait_counts_no_holder_that_only_an_old_map_shows() {
    let _alone = alone();
    let flags = ["--replication", "3", "--request-timeout", "60s"];
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&flags);
    let (leader, key) = (cluster.leader(), cluster.key_of("key", primary));
    cluster.network().set_between(&[asked], &[leader], Way::Cut);
    wait::so("its copies are given up", || cluster.status(primary).is_ok_and(|status| status["short"] != 0));
    for consistency in ["strong", "async"] {
        let mut client = cluster.client(asked);
        assert!(ask(&mut client, &format!("KORUM CONSISTENCY {consistency}")).is_ok());
        assert!(ask(&mut client, &format!("SET {key} 1")).is_ok());
        let reply = ask(&mut client, "WAIT 2 300");
        assert!(reply.integer().is_some_and(|count| count < 2), "{consistency}: {reply:?}");
    }
}

#[test]
fn wait_counts_no_replica_behind_one_that_would_take_over_without_the_write() {
    let _alone = alone();
    wait::assert_quick("a count before the silent replica is given up", |_| {
        let flags = ["--replication", "3", "--consistency", "async"];
        let (cluster, primary, replica) = Cluster::start_with_two_followers(&flags);
        let keys = (0..40).map(|number| cluster.key_of(&format!("key{number}:"), primary) + " v");
        let (write, mut client) =
            (format!("MSET {}", Vec::from_iter(keys).join(" ")), cluster.client(primary));
        let began = Instant::now();
        cluster.network().set_between(&[primary], &[replica], Way::Stalled);
        assert!(ask(&mut client, &write).is_ok());
        let (count, took, limit) =
            (ask(&mut client, "WAIT 1 100"), began.elapsed(), Duration::from_millis(400));
        assert!(count == Reply::Integer(0) || took > limit, "{count:?}");
        (took, limit)
    });
}

#[test]
fn the_leader_is_not_safe_to_stop_while_its_followers_do_not_reach_each_other() {
    let _alone = alone();
    let (cluster, one, other) = Cluster::start_with_two_followers(&["--replica-timeout", "2m"]);
    let leader = cluster.leader();
    let may_stop = |asked: usize, node: usize| {
        ask(&mut cluster.client(asked), &format!("KORUM SAFE-TO-STOP {}", cluster.id(node))).text()
    };
    assert_eq!(ask(&mut cluster.client(one), "KORUM SAFE-TO-STOP foo").error(), Some("ERR Unknown node foo"));
    for way in [Way::Stalled, Way::Cut] {
        wait::so("all links carry", || may_stop(leader, leader).starts_with("yes"));
        cluster.network().set_between(&[one], &[other], way);
        for asked in [leader, one] {
            let answer = may_stop(asked, leader);
            assert!(answer.starts_with("no") && answer.contains("does not reach"), "{answer}");
        }
        wait::so("one end of the link may be started again", || may_stop(leader, one).starts_with("yes"));
        cluster.network().heal();
    }
}

#[test]
fn what_only_one_node_has_waits_for_it_while_others_than_the_leader_reach_it() {
    let _alone = alone();
    for way in [Way::Cut, Way::Stalled] {
        let (cluster, holder, other) = Cluster::start_with_two_followers(&["--replication", "1"]);
        let (leader, key) = (cluster.leader(), cluster.key_of("key", holder));
        assert!(ask(&mut cluster.client(other), &format!("SET {key} kept")).is_ok());
        cluster.network().set_between(&[holder], &[leader], way);
        wait_until_one_is_down(&cluster, leader);
        cluster.network().heal();
        cluster.wait_ready(PATIENCE);
        assert_eq!(ask(&mut cluster.client(other), &format!("GET {key}")).text(), "kept");
    }
}

#[test]
fn what_only_one_node_has_waits_for_it_when_only_others_than_the_leader_heard_it_stop() {
    let _alone = alone();
    let (mut cluster, holder, other) = Cluster::start_with_two_followers(&["--replication", "1"]);
    let (leader, key) = (cluster.leader(), cluster.key_of("key", holder));
    assert!(ask(&mut cluster.client(other), &format!("SET {key} kept")).is_ok());
    cluster.network().set_between(&[holder], &[leader], Way::Cut);
    assert!(cluster.terminate(holder));
    wait_until_one_is_down(&cluster, leader);
    cluster.network().heal();
    cluster.launch_again(holder, false);
    cluster.wait_ready(PATIENCE);
    assert_eq!(ask(&mut cluster.client(other), &format!("GET {key}")).text(), "kept");
}

#[test]
fn a_write_is_not_left_to_a_connection_that_has_fallen_silent() {
    let _alone = alone();
    let flags = ["--replication", "1", "--request-timeout", "2s"];
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&flags);
    let (mut far, key) = (cluster.client(asked), cluster.key_of("key", primary));
    assert!(ask(&mut far, &format!("SET {key} 0")).is_ok());
    cluster.network().set_between(&[asked], &[primary], Way::Stalled);
    assert!(begins_with(&ask(&mut far, &format!("INCR {key}")), "UNKNOWN "));
    wait::so("the silence is noticed", || cluster.log(asked).contains("nothing more is forwarded"));
    let reply = ask(&mut far, &format!("INCR {key}"));
    assert!(begins_with(&reply, "CLUSTERDOWN "), "{reply:?}");
    cluster.network().heal();
    wait::so("the link carries again", || ask(&mut far, &format!("GET {key}")).error().is_none());
}

#[test]
fn a_node_whose_stop_nobody_heard_is_waited_for_when_another_one_comes_back_from_its_own() {
    let _alone = alone();
    let mut cluster = Cluster::start_networked(3, &["--replication", "1"]);
    let first = cluster.leader();
    let (second, stays) = ((first + 1) % 3, (first + 2) % 3);
    let (key, gone) =
        (cluster.key_of("key", second), format!(": a node is gone node={}", &cluster.id(second)[..8]));
    assert!(ask(&mut cluster.client(second), &format!("SET {key} kept")).is_ok());
    assert!(cluster.terminate(first));
    wait_until_one_is_down(&cluster, stays);
    cluster.network().set_between(&[second], &[stays], Way::Cut);
    assert!(cluster.terminate(second));
    cluster.launch_again(first, false);
    wait::until("the second is marked down", PATIENCE, || {
        let logs = cluster.log(first) + &cluster.log(stays);
        if logs.contains(&gone) { Ok(()) } else { Err(logs) }
    });
    cluster.network().heal();
    cluster.launch_again(second, false);
    cluster.wait_ready(PATIENCE);
    assert_eq!(ask(&mut cluster.client(stays), &format!("GET {key}")).text(), "kept");
}

#[test]
fn where_refusals_are_not_trusted_the_lease_of_a_killed_node_is_waited_for() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, &["--trust-refusals", "no"]);
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    wait_until_one_is_down(&cluster, leader);
    let logs: String = cluster.running().into_iter().map(|node| cluster.log(node)).collect();
    assert!(logs.contains("why=Silent") && !logs.contains("why=Gone"), "{logs}");
}
