//! Commands that wait, in a cluster: through any node, in the order in which they came, each item once, wherever the
//! partition moves meanwhile.

use std::collections::BTreeSet;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::Reply;
use korum_tests::harness::{alone, wait};

use crate::delivery::deliver;

/// Runs a command on a connection of its own, in a thread.
fn waiter(cluster: &Cluster, index: usize, line: &str) -> JoinHandle<std::io::Result<Reply>> {
    let mut connection = cluster.client(index);
    connection.patience(PATIENCE).expect("a timeout");
    let line = line.to_owned();
    thread::spawn(move || connection.call(&line))
}

/// How many clients of all nodes wait, and how many commands stand in queues.
fn blocked(cluster: &Cluster) -> (u64, u64) {
    (cluster.figure("blocked_clients"), cluster.figure("commands_waiting"))
}

pub fn wait_blocked(cluster: &Cluster, count: u64) {
    // That a client waits is said a moment before it stands in the queue of another node.
    wait::until("all of them wait", PATIENCE, || match blocked(cluster) {
        found if found == (count, count) => Ok(()),
        (clients, commands) => Err(format!("{clients} clients and {commands} commands wait, not {count}")),
    });
}

pub fn item(reply: &Reply) -> String {
    reply.items().last().unwrap_or_else(|| panic!("an item, not {reply:?}")).text()
}

#[test]
fn who_closes_its_side_gets_what_is_there_and_nothing_that_comes_later() {
    let cluster = Cluster::start(2);
    let mut pusher = cluster.client(0);
    for node in [0, 1] {
        assert_eq!(pusher.call("RPUSH queue there").expect("RPUSH").integer(), Some(1));
        let mut leaver = cluster.client(node);
        leaver.send(b"BLPOP queue 0\r\nBLPOP queue 0\r\n").expect("sent");
        leaver.finish().expect("half closed");
        assert_eq!(item(&leaver.reply().expect("the first is served")), "there");
        assert!(leaver.reply().is_err(), "the second has no answer");
        wait_blocked(&cluster, 0);
    }
}

#[test]
fn replies_before_a_command_that_waits_do_not_wait_with_it() {
    let cluster = Cluster::start(2);
    for node in [0, 1] {
        let mut client = cluster.client(node);
        client.send(b"SET key v\r\nPING\r\nBLPOP queue 0\r\n").expect("sent");
        assert!(client.reply().expect("SET").is_ok());
        assert_eq!(client.reply().expect("PING").text(), "PONG");
        cluster.client(0).call("RPUSH queue late").expect("RPUSH");
        assert_eq!(item(&client.reply().expect("BLPOP")), "late");
    }
}

#[test]
fn a_write_to_the_destination_of_a_move_does_not_let_it_go_first() {
    let cluster = Cluster::start(1);
    let first = waiter(&cluster, 0, "BLPOP {q}jobs 0");
    wait_blocked(&cluster, 1);
    let second = waiter(&cluster, 0, "BRPOPLPUSH {q}jobs {q}active 0");
    wait_blocked(&cluster, 2);
    let mut client = cluster.client(0);
    for line in ["MULTI", "LPUSH {q}active old", "LPUSH {q}jobs one", "EXEC", "LPUSH {q}jobs two"] {
        client.call(line).expect(line);
    }
    let [first, second] = [first, second].map(|waiter| waiter.join().expect("a thread").expect("a reply"));
    assert_eq!([item(&first), second.text()], ["one", "two"]);
}

#[test]
fn a_wait_that_has_come_to_its_own_node_by_a_failover_ends_with_nothing() {
    let _alone = alone();
    let mut cluster = Cluster::start(2);
    let mut client = cluster.client(0);
    let id = client.call("CLIENT ID").expect("CLIENT ID").text();
    client.send(format!("BLPOP {} 0\r\n", cluster.key_of("q", 1)).as_bytes()).expect("sent");
    wait_blocked(&cluster, 1);
    cluster.kill(1);
    wait_blocked(&cluster, 1);
    cluster.client(0).call(&format!("CLIENT UNBLOCK {id}")).expect("CLIENT UNBLOCK");
    assert_eq!(client.reply().expect("a reply").error(), None);
}

#[test]
fn readers_that_wait_for_the_same_entry_share_it() {
    const READERS: u64 = 200;
    let cluster = Cluster::start(1);
    let mut readers: Vec<_> = (0..READERS).map(|_| cluster.client(0)).collect();
    for length in [100, 20_000, 500_000] {
        readers.iter_mut().for_each(|reader| reader.send(b"XREAD BLOCK 0 STREAMS s $\r\n").expect("sent"));
        wait_blocked(&cluster, READERS);
        let before = cluster.figure("used_memory_rss_peak");
        cluster.client(0).call(&format!("XADD s * f {}", "v".repeat(length))).expect("XADD");
        let entries = cluster.client(0).call("XREVRANGE s + - COUNT 1").expect("XREVRANGE");
        for reader in &mut readers {
            assert!(reader.reply().expect("XREAD").items()[0].items()[1] == entries);
        }
        let grown = cluster.figure("used_memory_rss_peak").saturating_sub(before);
        assert!(grown < 40 << 20, "{grown} bytes for entries of {length}");
    }
}

#[test]
fn whoever_waits_is_served_in_order_through_every_node() {
    let cluster = Cluster::start(3);
    for round in 0..6 {
        let key = format!("queue{round}");
        let mut waiters = Vec::new();
        for number in 0..6 {
            waiters.push(waiter(&cluster, number % 3, &format!("BLPOP nothing{{{key}}} {key} 0")));
            wait_blocked(&cluster, number as u64 + 1);
        }
        let mut producer = cluster.client(round % 3);
        assert_eq!(producer.call(&format!("RPUSH {key} a b c")).expect("RPUSH"), Reply::Integer(3));
        for name in ["d", "e", "f"] {
            producer.call(&format!("LPUSH {key} {name}")).expect("LPUSH");
        }
        let served: Vec<String> = waiters
            .into_iter()
            .map(|waiter| item(&waiter.join().expect("no panic").expect("a reply")))
            .collect();
        assert_eq!(served, ["a", "b", "c", "d", "e", "f"]);
        assert_eq!(producer.call(&format!("EXISTS {key}")).expect("EXISTS"), Reply::Integer(0));
    }
}

#[test]
fn an_entry_wakes_the_first_consumer_of_each_group_and_no_other() {
    let cluster = Cluster::start(2);
    let mut client = cluster.client(0);
    let mut call = |line: &str| client.call(line).expect("a reply");
    assert!(call("XGROUP CREATE s g $ MKSTREAM").is_ok() && call("XGROUP CREATE s h $").is_ok());
    let [first, second, other] = [(1, "g first"), (2, "g second"), (3, "h other")].map(|(count, who)| {
        let waiter = waiter(&cluster, 1, &format!("XREADGROUP GROUP {who} BLOCK 0 STREAMS s >"));
        wait_blocked(&cluster, count);
        waiter
    });
    // It would be there again if its command were run.
    call("XGROUP DELCONSUMER s g second");
    call("XADD s 1 field value");
    for served in [first, other] {
        assert_eq!(served.join().expect("no panic").expect("a reply").items().len(), 1);
    }
    assert_eq!(call("XINFO CONSUMERS s g").items().len(), 1);
    call("XGROUP DESTROY s g");
    assert!(second.join().expect("no panic").expect("a reply").error().is_some());
}

#[test]
fn one_push_serves_a_chain_of_lists() {
    let cluster = Cluster::start(3);
    for index in 0..3 {
        let last = waiter(&cluster, index, "BLMPOP 0 2 {x}none {x}c LEFT COUNT 5");
        wait_blocked(&cluster, 1);
        let second = waiter(&cluster, (index + 1) % 3, "BRPOPLPUSH {x}b {x}c 0");
        wait_blocked(&cluster, 2);
        let first = waiter(&cluster, (index + 2) % 3, "BLMOVE {x}a {x}b LEFT RIGHT 0");
        wait_blocked(&cluster, 3);
        let reply = cluster.client(index).call("RPUSH {x}a item").expect("RPUSH");
        assert_eq!(reply, Reply::Integer(1));
        for waiter in [first, second] {
            assert_eq!(waiter.join().expect("no panic").expect("a reply"), Reply::from("item"));
        }
        let reply = last.join().expect("no panic").expect("a reply");
        assert_eq!(
            (reply.items()[0].text(), reply.items()[1].items()),
            ("{x}c".into(), &["item".into()][..])
        );
        assert_eq!(cluster.client(0).call("EXISTS {x}a {x}b {x}c").expect("EXISTS"), Reply::Integer(0));
    }
}

#[test]
fn waiting_ends_in_time_or_by_command_or_with_the_client() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    for index in 0..3 {
        for (line, ms) in
            [("BLPOP k 0.2", 200), ("BRPOP k l{k} 1", 1000), ("BLMOVE k l{k} LEFT LEFT 0.35", 350)]
        {
            wait::assert_quick(line, |_| {
                let begun = Instant::now();
                assert_eq!(cluster.client(index).call(line).expect("a reply"), Reply::Null, "{line}");
                let took = begun.elapsed();
                assert!(took >= Duration::from_millis(ms), "{line} took {took:?}");
                (took, Duration::from_millis(ms + 150))
            });
        }
        // By command, with an error and without.
        for (how, is_error) in [("ERROR", true), ("TIMEOUT", false), ("", false)] {
            let mut connection = cluster.client(index);
            let id = connection.call("CLIENT ID").expect("CLIENT ID").integer().expect("a number");
            let blocked = thread::spawn(move || connection.call("BLPOP k 0").expect("a reply"));
            wait_blocked(&cluster, 1);
            let mut other = cluster.client(index);
            let listed = other.call(&format!("CLIENT LIST ID {id}")).expect("CLIENT LIST").text();
            assert!(listed.contains(" flags=b "), "{listed}");
            let reply = other.call(format!("CLIENT UNBLOCK {id} {how}").trim()).expect("CLIENT UNBLOCK");
            assert_eq!(reply, Reply::Integer(1));
            let reply = blocked.join().expect("no panic");
            assert_eq!(
                reply.error().is_some_and(|text| text.starts_with("UNBLOCKED")),
                is_error,
                "{reply:?}"
            );
            assert_eq!(reply == Reply::Null, !is_error);
        }
        // A client that is gone takes nothing with it.
        let mut gone = cluster.client(index);
        gone.send(b"BLPOP k 0\r\n").expect("sent");
        wait_blocked(&cluster, 1);
        drop(gone);
        wait_blocked(&cluster, 0);
        let mut connection = cluster.client(index);
        assert_eq!(connection.call("RPUSH k x").expect("RPUSH"), Reply::Integer(1));
        assert_eq!(connection.call("LPOP k").expect("LPOP"), Reply::from("x"));
        // One that was killed, too.
        let mut killed = cluster.client(index);
        let id = killed.call("CLIENT ID").expect("CLIENT ID").integer().expect("a number");
        killed.send(b"BLPOP k 0\r\n").expect("sent");
        wait_blocked(&cluster, 1);
        connection.call(&format!("CLIENT KILL ID {id}")).expect("CLIENT KILL");
        wait_blocked(&cluster, 0);
        assert_eq!(connection.call("RPUSH k x").expect("RPUSH"), Reply::Integer(1));
        assert_eq!(connection.call("LPOP k").expect("LPOP"), Reply::from("x"));
        // Later commands of the connection wait behind it.
        let mut pipelined = cluster.client(index);
        pipelined.send(b"BLPOP k 0\r\nLLEN k\r\nPING\r\n").expect("sent");
        wait_blocked(&cluster, 1);
        connection.call("RPUSH k 1 2 3").expect("RPUSH");
        assert_eq!(item(&pipelined.reply().expect("a reply")), "1");
        assert_eq!(pipelined.reply().expect("a reply"), Reply::Integer(2));
        assert_eq!(pipelined.reply().expect("a reply"), Reply::Simple("PONG".into()));
        connection.call("DEL k").expect("DEL");
    }
}

#[test]
fn what_is_wrong_is_said_at_once_and_nothing_waits_in_a_transaction() {
    let cluster = Cluster::start(3);
    for index in 0..3 {
        let mut connection = cluster.client(index);
        connection.call("SET text{k} x").expect("SET");
        for (line, error) in [
            ("BLPOP k x", "ERR timeout is not a float or out of range"),
            ("BLPOP k -1", "ERR timeout is negative"),
            ("BLMPOP 0 0 k LEFT", "ERR numkeys should be greater than 0"),
            ("BLMOVE a b LEFT LEFT 0", "CROSSSLOT Keys in request don't hash to the same slot"),
            ("BLPOP text{k} 0", "WRONGTYPE Operation against a key holding the wrong kind of value"),
        ] {
            assert_eq!(connection.call(line).expect("a reply").error(), Some(error), "{line}");
        }
        // A key of another type is not what it waits for, and becomes it later.
        let waiting = waiter(&cluster, index, "BLPOP later{k} 0");
        wait_blocked(&cluster, 1);
        connection.call("SET later{k} x").expect("SET");
        connection.call("DEL later{k}").expect("DEL");
        connection.call("RPUSH later{k} y").expect("RPUSH");
        assert_eq!(item(&waiting.join().expect("no panic").expect("a reply")), "y");
        connection.call("MULTI").expect("MULTI");
        connection.call("BLPOP k 0").expect("queued");
        connection.call("RPUSH k 1").expect("queued");
        connection.call("BRPOPLPUSH k l{k} 0").expect("queued");
        let replies = connection.call("EXEC").expect("EXEC");
        assert_eq!(replies.items(), [Reply::Null, Reply::Integer(1), Reply::from("1")]);
        connection.call("DEL l{k}").expect("DEL");
    }
}

#[test]
fn every_item_is_delivered_once() {
    deliver(&mut Cluster::start(3), &["queue".to_owned()], false, |_| {});
}

#[test]
fn waiters_go_with_the_partition_when_its_primary_dies() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    // The first node serves it, and nobody else uses that node.
    let key = cluster.key_of("queue", 0);
    deliver(&mut cluster, std::slice::from_ref(&key), true, |cluster| {
        cluster.kill(0);
        wait_served_elsewhere(cluster, &key);
    });
}

/// Waits until it is known that the first node, which was killed, does not serve a key any more.
fn wait_served_elsewhere(cluster: &Cluster, key: &str) {
    wait::until("another node serves it", PATIENCE, || match cluster.primary_of(key) {
        0 => Err("the dead one does".to_owned()),
        _ => Ok(()),
    });
}

#[test]
fn whose_time_ends_while_nobody_serves_its_key_is_not_told_that_there_is_nothing() {
    // For the moment of a failover, and for good.
    for (keys, killed) in [("elsewhere queue", 1), ("elsewhere queue", 2), ("queue", 2)] {
        let mut cluster = Cluster::start_with(3, &["--request-timeout", "500ms"]);
        let primary = cluster.primary_of("queue");
        let mut client = cluster.client((primary + 2) % 3);
        assert_eq!(client.call("RPUSH queue a b c").expect("RPUSH").integer(), Some(3));
        (0..killed).rev().for_each(|number| cluster.kill((primary + number) % 3));
        for _ in 0..3 {
            let reply = client.call(&format!("BLPOP {keys} 0.001")).expect("an answer");
            let is_refused = ["UNKNOWN", "CLUSTERDOWN"].iter().any(|word| reply.text().starts_with(word));
            assert!(is_refused || reply.items().len() == 2, "{keys}, {killed} killed: {reply:?}");
        }
    }
}

#[test]
fn those_who_wait_long_are_served_by_the_next_primary() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let key = cluster.key_of("queue", 0);
    let waiters: Vec<_> =
        (0..4).map(|number| waiter(&cluster, 1 + number % 2, &format!("BLPOP {key} 0"))).collect();
    wait_blocked(&cluster, 4);
    cluster.kill(0);
    // What is sent to it before others know that it is gone may or may not be done.
    wait_served_elsewhere(&cluster, &key);
    let mut producer = cluster.client(1);
    for number in 0..4 {
        let reply = producer.call(&format!("RPUSH {key} {number}")).expect("a reply");
        assert_eq!(reply.error(), None, "{reply:?}");
    }
    let served: BTreeSet<String> =
        waiters.into_iter().map(|waiter| item(&waiter.join().expect("no panic").expect("a reply"))).collect();
    assert_eq!(served, (0..4).map(|number| number.to_string()).collect());
}

#[test]
fn waiters_go_with_the_partition_when_it_moves() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let key = cluster.key_of("queue", 2);
    let nodes = [0, 1];
    let line = format!("BLPOP {key} 0");
    let waiters: Vec<_> = (0..4).map(|number| waiter(&cluster, nodes[number % 2], &line)).collect();
    wait_blocked(&cluster, 4);
    let drained = cluster.id(2);
    assert!(cluster.client(0).call(&format!("KORUM DRAIN {drained}")).expect("a reply").error().is_none());
    assert!(cluster.wait_ended(2, PATIENCE), "it ends in good order");
    let added = cluster.add();
    cluster.wait_ready(PATIENCE);
    let mut producer = cluster.client(added);
    for number in 0..4 {
        assert_eq!(producer.call(&format!("RPUSH {key} {number}")).expect("a reply").error(), None);
    }
    let served: BTreeSet<String> =
        waiters.into_iter().map(|waiter| item(&waiter.join().expect("no panic").expect("a reply"))).collect();
    assert_eq!(served, (0..4).map(|number| number.to_string()).collect());
}

#[test]
fn every_item_is_delivered_once_while_nodes_come_and_go() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    deliver(&mut cluster, &["queue".to_owned()], false, |cluster| {
        cluster.add();
        cluster.wait_ready(PATIENCE);
    });
}

#[test]
fn a_reader_that_is_sent_again_misses_no_entry() {
    let cluster = Cluster::start(2);
    let (mut writer, key) = (cluster.client(1), cluster.key_of("stream", 1));
    for streams in [format!("{key} $"), format!("{key} other $ $")].iter().cycle().take(10) {
        let reader = waiter(&cluster, 0, &format!("XREAD BLOCK 5000 STREAMS {streams}"));
        wait::so("it waits", || blocked(&cluster).1 == streams.matches('$').count() as u64);
        // A swap hands everybody back, as a move does.
        assert!(writer.call("SWAPDB 8 9").expect("SWAPDB").is_ok());
        writer.call(&format!("XADD {key} * f v")).expect("XADD");
        assert_eq!(reader.join().expect("a reader").expect("XREAD").items().len(), 1);
        wait_blocked(&cluster, 0);
    }
}

#[test]
fn who_waits_for_a_group_learns_that_its_stream_is_gone_in_whatever_way() {
    let cluster = Cluster::start(2);
    let mut writer = cluster.client(cluster.primary_of("s"));
    for end in ["FLUSHALL", "FLUSHDB", "PEXPIRE s 20", "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]
    {
        assert!(writer.call("XGROUP CREATE s g $ MKSTREAM").expect("XGROUP").is_ok());
        let readers = [0, 1].map(|node| waiter(&cluster, node, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"));
        wait_blocked(&cluster, 2);
        assert_eq!(writer.call(end).expect("a reply").error(), None);
        for reader in readers {
            let reply = reader.join().expect("a reader").expect(end);
            assert!(reply.text().starts_with("NOGROUP"), "{end}: {reply:?}");
        }
    }
}

#[test]
fn nothing_is_taken_for_a_client_that_was_killed_or_unblocked() {
    let _alone = alone();
    let cluster = Cluster::start(2);
    for (node, end) in [(0, "KILL ID"), (1, "KILL ID"), (0, "UNBLOCK"), (1, "UNBLOCK")] {
        let (mut waiter, mut operator) = (cluster.client(node), cluster.client(node));
        let id = waiter.call("CLIENT ID").expect("CLIENT ID").text();
        waiter.send(b"BLPOP queue 0\r\n").expect("sent");
        wait_blocked(&cluster, 1);
        operator
            .send(format!("CLIENT {end} {id}\r\nRPUSH queue item\r\nLPOP queue\r\n").as_bytes())
            .expect("sent");
        assert_eq!([(); 3].map(|()| operator.reply().expect("a reply").text()), ["1", "1", "item"], "{end}");
        assert_eq!(waiter.reply().is_ok(), end == "UNBLOCK");
    }
}

#[test]
fn nothing_is_taken_for_a_user_who_was_deleted() {
    let _alone = alone();
    let cluster = Cluster::start(2);
    for node in [0, 1].repeat(5) {
        let (mut waiter, mut operator) = (cluster.client(node), cluster.client(node));
        assert!(operator.call("ACL SETUSER worker on >secret ~* +@all").expect("a reply").is_ok());
        waiter.send(b"AUTH worker secret\r\nBLPOP queue 0\r\n").expect("sent");
        wait_blocked(&cluster, 1);
        operator.send(b"ACL DELUSER worker\r\nRPUSH queue item\r\nLPOP queue\r\n").expect("sent");
        assert_eq!([(); 3].map(|()| operator.reply().expect("a reply").text()), ["1", "1", "item"]);
    }
}
