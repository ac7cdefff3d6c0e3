//! A peer that is dead, or there and of no use, is not dialed all the time; one whose connection is mute is.

use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::{alone, wait};

/// Until then attempts may be quick.
const SETTLES: Duration = Duration::from_secs(4);
const COUNTED: Duration = Duration::from_secs(6);
/// Dials of one purpose while they are counted: about one a second, a pause may be a quarter shorter.
const DIALS_MAX: u64 = COUNTED.as_secs() * 4 / 3 + 1;

/// How often each of these nodes dialed another.
fn dials(cluster: &Cluster, ways: [(usize, usize); 2]) -> [u64; 2] {
    std::thread::sleep(SETTLES);
    let before = ways.map(|(from, to)| cluster.network().dials(from, to));
    std::thread::sleep(COUNTED);
    let after = ways.map(|(from, to)| cluster.network().dials(from, to));
    [after[0] - before[0], after[1] - before[1]]
}

#[test]
fn a_dead_peer_is_dialed_once_a_second() {
    let _alone = alone();
    let mut cluster = Cluster::start_networked(3, &[]);
    cluster.kill(2);
    let dials = dials(&cluster, [(0, 2), (1, 2)]);
    println!("{dials:?} dials in {COUNTED:?}");
    // Raft's leader tries; data, forwards and control end when the map shows the node down.
    assert!(dials.iter().all(|&dials| dials <= DIALS_MAX), "{dials:?} dials");
    assert!(dials.iter().sum::<u64>() > 0, "nobody looks whether it is back");
}

#[test]
fn a_peer_that_accepts_and_closes_at_once_is_hardly_dialed_more() {
    let _alone = alone();
    let cluster = Cluster::start_networked(3, &[]);
    cluster.network().set_between(&[0], &[1], Way::Cut);
    let dials = dials(&cluster, [(0, 1), (1, 0)]);
    println!("{dials:?} dials in {COUNTED:?}");
    // Four purposes, and after each attempt a look whether the process is gone.
    assert!(dials.iter().all(|&dials| dials <= 2 * 4 * DIALS_MAX), "{dials:?} dials");
    assert!(dials.iter().sum::<u64>() > 0, "nobody tried");
    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
}

#[test]
fn a_connection_on_which_a_length_was_damaged_is_dialed_anew() {
    let cluster = Cluster::start_networked(2, &["--request-timeout", "1s"]);
    let (key, mut client) = (cluster.key_of("damaged", 1), cluster.client(0));
    let mut count = || client.call(&format!("INCR {key}")).expect("an answer");
    assert_eq!(count().integer(), Some(1));
    cluster.network().damage(b"INCR");
    let lost = count();
    assert!(lost.error().is_some_and(|text| text.starts_with("UNKNOWN")), "{lost:?}");
    let counted = wait::until("it is forwarded again", PATIENCE, || {
        let reply = count();
        reply.integer().ok_or(format!("{reply:?}"))
    });
    assert_eq!(counted, 2);
}

/// A write of `key` stays on the way, and all that follows it on the forward connection.
fn hold_up(cluster: &Cluster, client: &mut Connection, key: &str) {
    cluster.network().hold_back(b"stale");
    let lost = client.call(&format!("SET {key} stale")).expect("an answer");
    assert!(lost.error().is_some_and(|text| text.starts_with("UNKNOWN")), "{lost:?}");
}

fn until_forwarded(client: &mut Connection, key: &str) {
    wait::until("it is forwarded again", PATIENCE, || {
        let reply = client.call(&format!("SET {key} last")).expect("an answer");
        if reply.is_ok() { Ok(()) } else { Err(format!("{reply:?}")) }
    });
}

#[test]
fn what_lay_unread_on_a_connection_that_was_given_up_undoes_no_later_write() {
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &["--request-timeout", "1s"]);
    let (key, mut client) = (cluster.key_of("late", 1), cluster.client(0));
    assert!(client.call(&format!("SET {key} first")).expect("SET").is_ok());
    hold_up(&cluster, &mut client, &key);
    until_forwarded(&mut client, &key);
    cluster.network().heal();
    wait::until("the old connection has ended", PATIENCE, || {
        let log = cluster.log(1);
        if log.contains("forward connection ended") { Ok(()) } else { Err(log) }
    });
    assert_eq!(client.call(&format!("GET {key}")).expect("GET").text(), "last");
}

#[test]
fn who_waits_on_a_connection_that_was_given_up_takes_nothing() {
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &["--request-timeout", "1s"]);
    let (key, queue) = (cluster.key_of("late", 1), cluster.key_of("queue", 1));
    let (mut client, mut waiter) = (cluster.client(0), cluster.client(0));
    waiter.send(&request(&format!("BLPOP {queue} 0"))).expect("BLPOP");
    wait::so("it waits", || cluster.figure("commands_waiting") == 1);
    // Its node cancels the command behind that write, where the other does not hear it.
    cluster.network().hold_back(b"stale");
    let mut ahead = cluster.client(0);
    ahead.patience(Duration::from_millis(200)).expect("a deadline");
    assert!(ahead.call(&format!("SET {key} stale")).is_err());
    drop(waiter);
    hold_up(&cluster, &mut client, &key);
    until_forwarded(&mut client, &key);
    assert_eq!(client.call(&format!("RPUSH {queue} item")).expect("RPUSH").integer(), Some(1));
    assert_eq!(client.call(&format!("LLEN {queue}")).expect("LLEN").integer(), Some(1));
}

#[test]
fn what_a_script_or_a_watch_saw_at_a_deposed_primary_does_not_count() {
    let _alone = alone();
    let cluster = Cluster::start_networked(3, &["--request-timeout", "60s"]);
    let old = cluster.primary_of("k");
    let others = [(old + 1) % 3, (old + 2) % 3];
    let (mut client, mut other) = (cluster.client(old), cluster.client(others[0]));
    client.patience(PATIENCE).expect("a deadline");

    // Both stand behind a write to their partition that no copy gets.
    cluster.network().set_between(&[old], &others, Way::Stalled);
    let lines = ["SET {k}lost 1", "WATCH k", "EVAL return(redis.call('GET',KEYS[1])) 1 k"];
    client.send(&lines.map(request).concat()).expect("sent");
    wait::so("another node takes over", || {
        cluster.cluster_port(others[0]).call("SET k new").is_ok_and(|reply| reply.is_ok())
            || cluster.cluster_port(others[1]).call("SET k new").is_ok_and(|reply| reply.is_ok())
    });
    cluster.network().heal();

    let [written, watched, read] = lines.map(|_| client.reply().expect("a reply"));
    assert!(watched.is_ok() && read.text() == "new", "{watched:?} {read:?}");
    // If the lease had run out before they came, all have run at the new primary.
    let expected = if written.is_ok() { "mine" } else { "new" };
    for line in ["MULTI", "SET k mine", "EXEC"] {
        client.call(line).expect("a reply");
    }
    assert_eq!(other.call("GET k").expect("GET").text(), expected);
}

#[test]
fn a_message_behind_a_write_waits_for_its_copy() {
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &["--replica-timeout", "30s", "--request-timeout", "60s"]);
    let [mut listener, mut writer, mut other] = [0; 3].map(|node| cluster.client(node));
    let write = format!("SETNX {} held-back", cluster.key_of("k", 0));
    listener.call("SUBSCRIBE news").expect("SUBSCRIBE");
    cluster.network().hold_back(b"held-back");
    let lines = [&write, "PUBLISH news second", "EVAL redis.call('PUBLISH','news','third') 0"];
    writer.send(&lines.map(request).concat()).expect("sent");
    wait::so("it has run", || {
        other.call("INFO commandstats").expect("INFO").text().contains("cmdstat_setnx")
    });
    other.call("PUBLISH news first").expect("PUBLISH");
    cluster.network().heal();
    let heard = lines.map(|_| listener.reply().expect("a message").items()[2].text());
    assert_eq!(heard, ["first", "second", "third"]);
}
