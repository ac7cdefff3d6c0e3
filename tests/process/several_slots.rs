//! Keys of several slots on the client port: commands that wait for them take each item once, wherever the partitions
//! move. Transactions over them stand in `transactions`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::{alone, wait};

use crate::delivery::deliver;
use crate::size;

mod transactions;

const YES: &[&str] = &["--cross-slot-transactions"];

fn waiter(cluster: &Cluster, index: usize, line: &str) -> JoinHandle<Reply> {
    let mut connection = cluster.client(index);
    connection.patience(PATIENCE).expect("a timeout");
    let line = line.to_owned();
    thread::spawn(move || connection.call(&line).expect("a reply"))
}

/// Waits until a figure of all nodes together is this.
fn wait_figure(cluster: &Cluster, name: &str, count: u64) {
    wait::until("all of them wait", PATIENCE, || match cluster.figure(name) {
        found if found == count => Ok(()),
        found => Err(format!("{found} wait, not {count}")),
    });
}

/// So many clients wait.
fn wait_blocked(cluster: &Cluster, count: u64) {
    wait_figure(cluster, "blocked_clients", count);
}

/// So many commands stand in queues: one for each slot of a command.
fn wait_parked(cluster: &Cluster, count: u64) {
    wait_figure(cluster, "commands_waiting", count);
}

/// A key of each node, in their order.
fn keys(cluster: &Cluster, name: &str) -> Vec<String> {
    let of = |node: usize| {
        let mut keys = (0..).map(|number| format!("{name}{number}"));
        keys.find(|key| cluster.primary_of(key) == node).expect("one")
    };
    (0..cluster.nodes.len()).map(of).collect()
}

fn call(connection: &mut Connection, line: &str) -> Reply {
    connection.call(line).expect("a reply")
}

fn pair(reply: &Reply) -> (String, String) {
    (reply.items()[0].text(), reply.items()[1].text())
}

#[test]
fn the_first_key_that_has_something_is_taken_from() {
    let cluster = Cluster::start(3);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    for index in 0..3 {
        let mut client = cluster.client(index);
        for key in [a, b, c] {
            assert_eq!(call(&mut client, &format!("RPUSH {key} 1 2")), Reply::Integer(2));
            call(&mut client, &format!("ZADD z{{{key}}} 1 one 2 two"));
        }
        // In the order of the keys, one item each, nothing else touched.
        for (order, key) in [([a, b, c], a), ([c, a, b], c), ([b, c, a], b)] {
            let [x, y, z] = order;
            let reply = call(&mut client, &format!("BLPOP none {x} {y} {z} 1"));
            assert_eq!(pair(&reply), (key.clone(), "1".into()));
        }
        for key in [a, b, c] {
            assert_eq!(call(&mut client, &format!("LLEN {key}")), Reply::Integer(1));
        }
        let reply = call(&mut client, &format!("BLMPOP 1 4 none {b} {a} {c} RIGHT COUNT 9"));
        assert_eq!((reply.items()[0].text(), reply.items()[1].items()), (b.clone(), &["2".into()][..]));
        let reply = call(&mut client, &format!("BRPOP {b} {c} {a} 0"));
        assert_eq!(pair(&reply), (c.clone(), "2".into()));
        let reply = call(&mut client, &format!("BZPOPMAX none z{{{b}}} z{{{a}}} 0"));
        assert_eq!(pair(&reply), (format!("z{{{b}}}"), "two".into()));
        let reply = call(&mut client, &format!("BZMPOP 0 3 none z{{{c}}} z{{{a}}} MIN"));
        assert_eq!(reply.items()[0].text(), format!("z{{{c}}}"));
        // Errors are those of one slot.
        call(&mut client, &format!("SET {a} text"));
        for (line, error) in [
            (format!("BLPOP {a} {b} x"), "ERR timeout is not a float or out of range"),
            (format!("BLPOP {b} {c} -1"), "ERR timeout is negative"),
            (format!("BLMPOP 0 2 {b} {c} UP"), "ERR syntax error"),
            (format!("BLPOP {a} {c} 0"), "WRONGTYPE Operation against a key holding the wrong kind of value"),
            (
                format!("XREAD STREAMS {b} {c} x 0"),
                "ERR Invalid stream ID specified as stream command argument",
            ),
        ] {
            assert_eq!(call(&mut client, &line).error(), Some(error), "{line}");
        }
        call(&mut client, "FLUSHALL");
        wait::assert_quick("its time runs out once", |_| {
            let begun = Instant::now();
            assert_eq!(call(&mut client, &format!("BLPOP {a} {b} {c} 0.3")), Reply::Null);
            assert!(begun.elapsed() >= Duration::from_millis(300));
            (begun.elapsed(), Duration::from_millis(800))
        });
    }
}

#[test]
fn keys_of_the_node_that_is_asked_are_taken_from_in_their_order_within_a_pipeline() {
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    let pushes = ["RPUSH low 1", "RPUSH high 2", "SET text 3", "ZADD sorted 1 4"];
    let pops =
        ["BLPOP none high low 0", "BLPOP none text low 0", "BRPOP high low text 0", "BZPOPMIN none sorted 0"];
    let lines = [&pushes[..], &pops, &["BLPOP none high low 0.01", "DBSIZE"]].concat();
    client.send(&lines.iter().flat_map(|line| request(line)).collect::<Vec<_>>()).expect("sent");
    let replies: Vec<_> = lines.iter().map(|_| client.reply().expect("a reply")).collect();
    let [first, wrong, second, third, nothing, left] = &replies[pushes.len()..] else { panic!("six") };
    let taken = [("high", "2"), ("low", "1"), ("sorted", "4")].map(|(key, item)| (key.into(), item.into()));
    assert_eq!([first, second, third].map(pair), taken);
    assert!(wrong.error().is_some_and(|text| text.starts_with("WRONGTYPE")));
    assert_eq!((nothing, left), (&Reply::Null, &Reply::Integer(1)));
}

#[test]
fn what_comes_later_is_waited_for_at_all_keys() {
    let cluster = Cluster::start(3);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    for index in 0..3 {
        let mut other = cluster.client((index + 1) % 3);
        for key in [a, b, c] {
            let waits = waiter(&cluster, index, &format!("BRPOP {a} {b} {c} 0"));
            wait_blocked(&cluster, 1);
            // Another type is not what is waited for.
            call(&mut other, &format!("SADD {key} x"));
            call(&mut other, &format!("DEL {key}"));
            call(&mut other, &format!("RPUSH {key} item"));
            assert_eq!(pair(&waits.join().expect("no panic")), (key.clone(), "item".into()));
            assert_eq!(call(&mut other, &format!("EXISTS {a} {b} {c}")), Reply::Integer(0));
        }
        // One command takes one item, also if all keys get one at the same moment.
        let waits = waiter(&cluster, index, &format!("BLPOP {a} {b} {c} 0"));
        wait_blocked(&cluster, 1);
        let producers: Vec<_> =
            [a, b, c].map(|key| waiter(&cluster, index, &format!("RPUSH {key} x"))).into();
        producers.into_iter().for_each(|it| drop(it.join()));
        let (key, _) = pair(&waits.join().expect("no panic"));
        for each in [a, b, c] {
            let left = i64::from(*each != key);
            assert_eq!(call(&mut other, &format!("LLEN {each}")), Reply::Integer(left));
        }
        call(&mut other, "FLUSHALL");
        // Streams: all that is there at once, else the first that comes.
        call(&mut other, &format!("XADD {a} 1-1 n 1"));
        call(&mut other, &format!("XADD {c} 1-1 n 3"));
        for block in ["", "BLOCK 0 "] {
            let reply = call(&mut other, &format!("XREAD {block}STREAMS {c} {b} {a} 0 0 0"));
            let names: Vec<String> = reply.items().iter().map(|stream| stream.items()[0].text()).collect();
            assert_eq!(names, [c.clone(), a.clone()]);
        }
        assert_eq!(call(&mut other, &format!("XREAD STREAMS {a} {b} {c} 9 9 9")), Reply::Null);
        let waits = waiter(&cluster, index, &format!("XREAD BLOCK 0 STREAMS {a} {b} {c} $ $ 1-1"));
        wait_blocked(&cluster, 1);
        wait_parked(&cluster, 3);
        call(&mut other, &format!("XADD {b} 2-2 n 2"));
        let reply = waits.join().expect("no panic");
        assert_eq!((reply.items().len(), reply.items()[0].items()[0].text()), (1, b.clone()));
        call(&mut other, "FLUSHALL");
    }
}

#[test]
fn hundreds_of_streams_at_all_nodes_are_answered_in_their_order() {
    let cluster = Cluster::start(3);
    let (mut client, names) = (cluster.client(0), Vec::from_iter((0..700).map(|at| format!("stream:{at}"))));
    let filled = Vec::from_iter(names.iter().step_by(3).cloned());
    // Some are so long that other threads write their answers.
    for (at, name) in filled.iter().enumerate() {
        let value = "v".repeat(if at % 50 == 0 { 30_000 } else { 1 });
        (0..if at % 50 == 0 { 50 } else { 1 })
            .for_each(|_| drop(call(&mut client, &format!("XADD {name} * f {value}"))));
    }
    let read = format!("XREAD STREAMS {}{}", names.join(" "), " 0".repeat(names.len()));
    let reply = call(&mut client, &read);
    assert_eq!(Vec::from_iter(reply.items().iter().map(|stream| stream.items()[0].text())), filled);
    let entries = reply.items().iter().map(|stream| stream.items()[1].items().len());
    assert_eq!(entries.sum::<usize>(), filled.len() + 5 * 49);
    call(&mut client, "SET stream:698 text");
    assert!(call(&mut client, &read).error().is_some_and(|text| text.starts_with("WRONGTYPE")));
}

#[test]
fn waiting_for_several_slots_ends_by_command_and_with_the_client() {
    let cluster = Cluster::start(3);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    for index in 0..3 {
        let mut other = cluster.client(index);
        for (how, error) in [("ERROR", Some("UNBLOCKED client unblocked via CLIENT UNBLOCK")), ("", None)] {
            let mut connection = cluster.client(index);
            let id = call(&mut connection, "CLIENT ID").integer().expect("a number");
            let line = format!("BLPOP {a} {b} {c} 0");
            let blocked = thread::spawn(move || connection.call(&line).expect("a reply"));
            wait_blocked(&cluster, 1);
            assert_eq!(call(&mut other, format!("CLIENT UNBLOCK {id} {how}").trim()), Reply::Integer(1));
            let reply = blocked.join().expect("no panic");
            assert_eq!((reply.error(), reply == Reply::Null), (error, error.is_none()));
        }
        let mut gone = cluster.client(index);
        gone.send(format!("BLPOP {a} {b} {c} 0\r\n").as_bytes()).expect("sent");
        wait_blocked(&cluster, 1);
        drop(gone);
        wait_blocked(&cluster, 0);
        for key in [a, b, c] {
            assert_eq!(call(&mut other, &format!("RPUSH {key} x")), Reply::Integer(1));
            assert_eq!(call(&mut other, &format!("LPOP {key}")), Reply::from("x"));
        }
        // In a transaction nothing waits, and keys of several slots are refused.
        call(&mut other, "MULTI");
        assert!(call(&mut other, &format!("BLPOP {a} {b} 0")).error().is_some());
        call(&mut other, "DISCARD");
    }
}

#[test]
fn who_leaves_while_its_very_many_keys_are_sorted_by_slots_does_not_go_on_waiting() {
    let cluster = Cluster::start(1);
    let keys: String = (0..5000).map(|key| format!(" {{{}}}{key}", key % 2)).collect();
    let mut gone = cluster.client(0);
    gone.send(&request(&format!("BLPOP{keys} 0"))).expect("sent");
    gone.finish().expect("it is open");
    assert_eq!(gone.rest().expect("it is closed"), (Vec::new(), true));
}

#[test]
fn a_primary_has_one_watcher_for_all_workers_of_another_node() {
    let cluster = Cluster::start(2);
    let request = format!("BRPOP {} 0\r\n", keys(&cluster, "key").join(" "));
    let mut workers = [0; 10].map(|index| cluster.client(index));
    workers.iter_mut().for_each(|one| one.send(request.as_bytes()).expect("sent"));
    wait_parked(&cluster, 2 * 10);
    assert_eq!(cluster.client(1).figure("commands_waiting"), 1);
}

#[test]
fn all_workers_are_served_when_those_before_them_have_left() {
    let cluster = Cluster::start(3);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    let line = format!("BRPOP {a} {b} {c} 0");
    let mut first = [0, 1, 2].map(|index| cluster.client(index));
    first.iter_mut().for_each(|one| one.send(format!("{line}\r\n").as_bytes()).expect("sent"));
    wait_parked(&cluster, 3 * 3);
    let workers: Vec<_> = (0..30).map(|number| waiter(&cluster, number % 3, &line)).collect();
    wait_parked(&cluster, 3 * 33);
    drop(first);
    wait_blocked(&cluster, 30);
    let items: Vec<_> = (0..30).map(|number| number.to_string()).collect();
    for (key, items) in [(a, &items[..1]), (b, &items[1..4]), (c, &items[4..])] {
        call(&mut cluster.client(0), &format!("LPUSH {key} {}", items.join(" ")));
    }
    let taken: BTreeSet<_> = workers.into_iter().map(|one| pair(&one.join().expect("no panic")).1).collect();
    assert_eq!(taken, BTreeSet::from_iter(items));
    wait_parked(&cluster, 0);
}

/// Queues of several slots.
fn queues() -> Vec<String> {
    (0..7).map(|number| format!("queue{number}")).collect()
}

#[test]
fn every_item_of_several_queues_is_delivered_once() {
    deliver(&mut Cluster::start(3), &queues(), false, |_| {});
}

#[test]
fn every_item_of_several_queues_is_delivered_once_while_a_node_dies() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let key = keys(&cluster, "key").remove(0);
    deliver(&mut cluster, &queues(), true, |cluster| {
        cluster.kill(0);
        wait::until("another node serves what it served", PATIENCE, || match cluster.primary_of(&key) {
            0 => Err("the dead one does".to_owned()),
            _ => Ok(()),
        });
    });
}

#[test]
fn every_item_of_several_queues_is_delivered_once_while_nodes_come_and_go() {
    let _alone = alone();
    deliver(&mut Cluster::start(3), &queues(), false, |cluster| {
        let added = cluster.add();
        cluster.wait_ready(PATIENCE);
        let id = cluster.id(added);
        assert!(call(&mut cluster.client(0), &format!("KORUM DRAIN {id}")).error().is_none());
        assert!(cluster.wait_ended(added, PATIENCE), "it ends in good order");
    });
}

#[test]
fn those_who_wait_for_several_slots_are_served_by_the_next_primary() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let names = keys(&cluster, "key");
    let line = format!("BLPOP {} {} 0", names[0], names[1]);
    let waiters: Vec<_> = (0..4).map(|number| waiter(&cluster, 1 + number % 2, &line)).collect();
    wait_blocked(&cluster, 4);
    cluster.kill(0);
    let mut producer = cluster.client(1);
    for number in 0..4 {
        // What is sent to the node that is dead, before anybody has noticed, was not done.
        wait::until("it is pushed", PATIENCE, || {
            match call(&mut producer, &format!("RPUSH {} {number}", names[0])).error() {
                None => Ok(()),
                Some(error) => Err(error.to_owned()),
            }
        });
    }
    let served: BTreeSet<String> =
        waiters.into_iter().map(|waiter| pair(&waiter.join().expect("no panic")).1).collect();
    assert_eq!(served, (0..4).map(|number| number.to_string()).collect());
}
