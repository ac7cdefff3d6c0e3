//! What a connection may choose: weaker writes, `WAIT`, reads from copies.

use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Reply, request};
use korum_tests::harness::{alone, wait};

#[test]
fn writes_wait_for_copies_unless_told_otherwise() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    for index in 0..3 {
        let mut client = cluster.client(index);
        let mut ask = |words: &str| client.call(words).expect("a reply");
        assert_eq!(ask("KORUM CONSISTENCY"), Reply::from("strong"));
        assert_eq!(ask("WAIT 1 1000"), Reply::Integer(1), "every partition has a second copy");
        assert!(ask("KORUM CONSISTENCY async").is_ok());
        for number in 0..50 {
            assert!(ask(&format!("SET key:{number} {index}")).is_ok());
        }
        assert_eq!(ask("WAIT 1 2000"), Reply::Integer(1));
        let begin = Instant::now();
        assert_eq!(ask("WAIT 2 100"), Reply::Integer(1), "there is no third copy");
        assert!(begin.elapsed() >= Duration::from_millis(100));
        assert!(ask("KORUM CONSISTENCY strong").is_ok());
        assert_eq!(ask("GET key:7"), Reply::from(&*index.to_string()));
    }
    let flags = ["--consistency", "async"];
    let other = Cluster::start_with(1, &flags);
    assert_eq!(other.client(0).call("KORUM CONSISTENCY").expect("a word"), Reply::from("async"));
}

#[test]
fn a_weak_write_does_not_wait_for_a_copy_that_sleeps() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut client = cluster.client(0);
    let mut ask = |words: &str| client.call(words).expect("a reply");
    let mut copies = cluster.cluster_port(1);
    assert!(copies.call("READONLY").expect("READONLY").is_ok());
    let key = (0..).map(|number| format!("key:{number}")).find(|key| {
        assert!(ask(&format!("SET {key} 0")).is_ok());
        let on_the_other = copies.call(&format!("EXISTS {key}")).expect("EXISTS");
        cluster.primary_of(key) == 0 && on_the_other == Reply::Integer(1)
    });
    let key = key.expect("node 0 is primary of some key whose copy is on node 1");
    assert!(ask(&format!("SET {key} 1")).is_ok());
    assert!(ask("KORUM CONSISTENCY async").is_ok());
    wait::assert_quick("a weak write", |_| {
        cluster.pause(1);
        let begin = Instant::now();
        assert!(ask(&format!("SET {key} 2")).is_ok());
        let took = begin.elapsed();
        assert_eq!(ask("WAIT 1 50"), Reply::Integer(0), "the copy has not told that it has it");
        cluster.resume(1);
        assert_eq!(ask("WAIT 1 10000"), Reply::Integer(1));
        (took, Duration::from_millis(100))
    });
}

#[test]
fn copies_answer_reads_of_those_who_take_older_values() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut writer = cluster.client(0);
    for number in 0..40 {
        assert!(writer.call(&format!("SET key:{number} {number} PX 60000")).expect("SET").is_ok());
    }
    assert!(writer.call("SET brief x PX 150").expect("SET").is_ok());
    for index in 0..3 {
        let mut port = cluster.cluster_port(index);
        let mut client = cluster.client(index);
        let mut served = 0;
        assert!(port.call("READONLY").expect("READONLY").is_ok());
        assert!(client.call("READONLY").expect("READONLY").is_ok(), "it changes nothing there");
        for number in 0..40 {
            let is_primary = cluster.primary_of(&format!("key:{number}")) == index;
            let reply = port.call(&format!("GET key:{number}")).expect("GET");
            let is_served = reply == Reply::from(&*number.to_string());
            assert!(is_served || reply.error().is_some_and(|text| text.starts_with("MOVED ")), "{reply:?}");
            served += usize::from(is_served && !is_primary);
            // Only reads are served by copies.
            let written = port.call(&format!("PEXPIRE key:{number} 60000")).expect("PEXPIRE");
            assert_eq!(written == Reply::Integer(1), is_primary, "{written:?}");
            assert_eq!(
                client.call(&format!("GET key:{number}")).expect("GET"),
                Reply::from(&*number.to_string())
            );
        }
        assert!(served > 3, "node {index} served {served} keys as a copy");
        wait::until("the brief key is hidden when it has expired", Duration::from_secs(5), || {
            let brief = port.call("GET brief").expect("GET");
            if brief == Reply::Null || brief.error().is_some() { Ok(()) } else { Err(format!("{brief:?}")) }
        });
        assert!(port.call("READWRITE").expect("READWRITE").is_ok());
        let moved =
            (0..40).filter(|number| port.call(&format!("GET key:{number}")).expect("GET").error().is_some());
        assert!(moved.count() > 3);
    }
}

#[test]
fn wait_does_not_ask_again_for_what_it_has_seen_on_all_copies() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--consistency", "async"]);
    let mut client = cluster.client(0);
    let mut ask = |words: &str| client.call(words).expect("a reply");
    (0..50).for_each(|number| assert!(ask(&format!("SET key:{number} 0")).is_ok()));
    assert_eq!(ask("WAIT 1 10000"), Reply::Integer(1));
    // Without a quorum no holder is given up.
    (1..3).for_each(|index| cluster.pause(index));
    assert_eq!(ask("WAIT 1 50"), Reply::Integer(1));
}

/// Three copies of everything, so that one replica is left when a node ends; and a key of node 2.
fn weak_cluster() -> (Cluster, String) {
    let flags = ["--consistency", "async", "--replication", "3", "--partitions", "64"];
    let cluster = Cluster::start_with(3, &flags);
    let key = cluster.key_of("key", 2);
    (cluster, key)
}

fn assert_is_unknown(reply: &Reply) {
    assert!(reply.error().is_some_and(|text| text.starts_with("UNKNOWN ")), "{reply:?}");
}

#[test]
fn wait_does_not_vouch_for_writes_of_a_primary_that_has_failed() {
    let _alone = alone();
    let (mut cluster, key) = weak_cluster();
    let elsewhere = cluster.key_of("key", 1);
    let writes = [format!("RPUSH {key} a b"), format!("BLPOP {key} 0"), format!("SET {elsewhere} 1")];
    let [mut pusher, mut popper, mut spared] = writes.map(|write| {
        let mut client = cluster.client(0);
        assert_eq!(client.call(&write).expect("a reply").error(), None);
        client.patience(PATIENCE).expect("a timeout");
        client
    });
    cluster.kill(2);
    for client in [&mut pusher, &mut popper] {
        assert_is_unknown(&client.call("WAIT 1 0").expect("WAIT"));
        assert!(client.call(&format!("SET {key} again")).expect("SET").is_ok());
        assert_eq!(client.call("WAIT 1 0").expect("WAIT"), Reply::Integer(1), "it is said once");
    }
    assert_eq!(spared.call("WAIT 1 0").expect("WAIT"), Reply::Integer(1));
}

#[test]
fn wait_remembers_a_write_before_long_replies_and_one_before_a_reset() {
    let _alone = alone();
    let (mut cluster, key) = weak_cluster();
    let long = cluster.key_of("long", 1);
    let [mut reader, mut resetter] = [0; 2].map(|index| cluster.client(index));
    assert_eq!(reader.call(&format!("SETRANGE {long} 500000 x")).expect("SETRANGE").error(), None);
    // So many long replies are written in parts.
    let requests = [request(&format!("SET {key} 1")), request(&format!("GET {long}")).repeat(60)];
    reader.send(&requests.concat()).expect("a pipeline");
    (0..=60).for_each(|_| assert_eq!(reader.reply().expect("a reply").error(), None));
    assert!(resetter.call(&format!("SET {key} 2")).expect("SET").is_ok());
    assert_eq!(resetter.call("RESET").expect("RESET").text(), "RESET");
    cluster.kill(2);
    for client in [&mut reader, &mut resetter] {
        client.patience(PATIENCE).expect("a timeout");
        assert_is_unknown(&client.call("WAIT 1 0").expect("WAIT"));
    }
}

#[test]
fn wait_remembers_a_write_for_which_it_has_counted_no_replica() {
    let _alone = alone();
    let flags = ["--consistency", "async", "--replication", "1", "--partitions", "64"];
    let mut cluster = Cluster::start_with(3, &flags);
    let key = cluster.key_of("key", 2);
    let mut client = cluster.client(0);
    client.patience(PATIENCE).expect("a timeout");
    assert!(client.call(&format!("SET {key} only")).expect("SET").is_ok());
    assert_eq!(client.call("WAIT 1 200").expect("WAIT"), Reply::Integer(0));
    cluster.launch_again(2, false);
    cluster.wait_ready(PATIENCE);
    assert!(client.call("KORUM REPLICATION 2").expect("REPLICATION").is_ok());
    assert_eq!(client.call(&format!("GET {key}")).expect("GET"), Reply::Null);
    assert_is_unknown(&client.call("WAIT 1 0").expect("WAIT"));
}

#[test]
fn wait_vouches_for_writes_of_a_primary_that_was_stopped() {
    let _alone = alone();
    let (mut cluster, key) = weak_cluster();
    let mut client = cluster.client(0);
    assert!(client.call(&format!("SET {key} kept")).expect("SET").is_ok());
    assert!(cluster.terminate(2));
    cluster.wait_ready(PATIENCE);
    assert_eq!(client.call("WAIT 1 0").expect("WAIT"), Reply::Integer(1));
    assert_eq!(client.call(&format!("GET {key}")).expect("GET").text(), "kept");
}

#[test]
fn wait_is_not_ended_by_what_came_too_late_for_an_earlier_command() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let [mut waiter, mut other] = [0; 2].map(|index| cluster.client(index));
    let Ok(Reply::Integer(id)) = waiter.call("CLIENT ID") else { panic!("no id") };
    waiter.send(b"BLPOP jobs 0\r\n").expect("BLPOP");
    wait::until("it waits", PATIENCE, || {
        if other.figure("blocked_clients") == 1 { Ok(()) } else { Err("not yet".into()) }
    });
    for words in ["MULTI", "LPUSH jobs 1", &format!("CLIENT UNBLOCK {id} ERROR"), "EXEC"] {
        assert_eq!(other.call(words).expect("a reply").error(), None);
    }
    assert_eq!(waiter.reply().expect("a job").error(), None);
    assert_eq!(waiter.call("WAIT 0 0").expect("WAIT"), Reply::Integer(0));
}
