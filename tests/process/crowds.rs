//! Hundreds of clients who leave together, or whose waiting ends so: they hold nobody up, and none of them loses its item.

use std::fs::read_dir;
use std::time::Duration;

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::wait;

use crate::blocking::{item, wait_blocked};

/// So many clients of a node, who wait for this key.
fn crowd(cluster: &Cluster, node: usize, key: &str, count: u64) -> Vec<Connection> {
    let member = |_| {
        let mut member = cluster.client(node);
        member.send(&request(&format!("BLPOP {key} 0"))).expect("sent");
        member
    };
    let crowd = (0..count).map(member).collect();
    wait_blocked(cluster, count);
    crowd
}

#[test]
fn others_are_served_while_hundreds_are_answered_and_each_of_those_gets_an_item() {
    let cluster = Cluster::start_with(2, &["--threads", "1"]);
    let (mut pusher, items) = (cluster.client(0), Vec::from_iter((1000..1400).map(|it| it.to_string())));
    for key in [0, 1].map(|primary| cluster.key_of("q", primary)) {
        // This thread may be without a processor for a whole round.
        wait::so("another client is answered in between", || {
            let mut crowd = crowd(&cluster, 0, &key, 400);
            pusher.send(&request(&format!("RPUSH {key} {}", items.join(" ")))).expect("sent");
            let mut got = vec![item(&crowd[0].reply().expect("BLPOP"))];
            assert_eq!(pusher.reply().expect("RPUSH").integer(), Some(400));
            let left = pusher.figure("blocked_clients");
            got.extend(crowd[1..].iter_mut().map(|member| item(&member.reply().expect("BLPOP"))));
            got.sort();
            assert_eq!(got, items);
            left > 0
        });
    }
}

#[test]
fn others_are_served_while_hundreds_that_wait_are_closed() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let mut killer = cluster.client(0);
    wait::so("another client is answered in between", || {
        let _crowd = crowd(&cluster, 0, "jobs", 400);
        killer.send(b"CLIENT KILL TYPE normal\r\nINFO clients\r\n").expect("sent");
        assert!(killer.reply().expect("KILL").integer() >= Some(400));
        let info = killer.reply().expect("INFO").text();
        let left = info.lines().find_map(|line| line.strip_prefix("connected_clients:")?.parse::<u64>().ok());
        left.expect("a number") > 100
    });
}

#[test]
fn others_are_served_before_hundreds_that_have_left_are_closed() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let descriptors = || read_dir(format!("/proc/{}/fd", cluster.pid(0))).expect("the node lives").count();
    let mut other = cluster.client(0);
    for first in ["PING", "SUBSCRIBE news"] {
        wait::so("another client is answered in between", || {
            let mut crowd: Vec<_> = (0..400).map(|_| cluster.client(0)).collect();
            crowd.iter_mut().for_each(|member| drop(member.call(first).expect(first)));
            let all = descriptors();
            cluster.pause(0);
            crowd.iter().for_each(|member| member.finish().expect("it is open"));
            other.send(b"PING\r\n").expect("sent");
            cluster.resume(0);
            assert_eq!(other.reply().expect("PING").text(), "PONG");
            let closed = all.saturating_sub(descriptors());
            assert!(crowd.iter_mut().all(|member| member.rest().expect("its end").1));
            closed < 250
        });
    }
}

#[test]
fn a_node_that_is_stopped_answers_the_hundreds_that_it_has_just_served() {
    let cluster = Cluster::start_with(2, &["--threads", "1"]);
    let key = cluster.key_of("q", 0);
    let (mut crowd, mut pusher) = (crowd(&cluster, 0, &key, 400), cluster.client(0));
    pusher.send(format!("RPUSH {key}{}\r\nSHUTDOWN\r\n", " job".repeat(400)).as_bytes()).expect("sent");
    for member in &mut crowd {
        assert_eq!(item(&member.reply().expect("BLPOP")), "job");
    }
}

#[test]
fn a_node_that_is_stopped_waits_for_a_script_that_holds_up_the_answers_to_another_node() {
    for count in [10, 400] {
        let mut cluster = Cluster::start_with(2, &["--threads", "1", "--lua-time-limit", "1200"]);
        let key = cluster.key_of("q", 0);
        let (mut crowd, mut pusher) = (crowd(&cluster, 1, &key, count), cluster.client(0));
        let mut other = cluster.client(0);
        other.patience(Duration::from_millis(150)).expect("a timeout");
        let requests =
            format!("RPUSH {key}{}\r\nEVAL \"while true do end\" 0\r\n", " job".repeat(count as usize));
        pusher.send(requests.as_bytes()).expect("sent");
        wait::so("the script runs", || other.call("PING").is_err());
        assert!(cluster.terminate(0));
        for member in &mut crowd {
            assert_eq!(item(&member.reply().expect("BLPOP")), "job");
        }
    }
}
