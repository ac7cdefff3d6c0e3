//! Large values and commands with very many keys: they arrive whole, and nobody else waits for them.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use korum_protocol::placement::slot::slot_of;
use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::wait::Ends;

use crate::pipelines::words;
use crate::size;

/// The promise, for a release build; every day a debug build on a shared machine may take three times as long. A node that
/// copies a large value in one go, or sends it in one piece, is far above both.
const LONGEST_WAIT_MS: [u64; 2] = [300, 100];
/// Times a large value is written and read. What another process on the machine delays differs from time to time,
/// so half of the times may be worse.
const ROUNDS: usize = 5;

/// Small keys of each node.
const SMALL_KEYS: usize = 997;
/// Partitions of a cluster, unless it is told otherwise.
const PARTITIONS: u32 = 4096;

fn small(node: usize, number: usize) -> String {
    format!("small:{node}:{number}")
}

fn partition(key: String) -> u32 {
    u32::from(slot_of(key.as_bytes())) / (16384 / PARTITIONS)
}

/// When a small command began and how long it took.
type Wait = (Instant, Duration);

/// Writes and reads small values of many partitions until told to stop.
fn small_commands(mut client: Connection, node: usize, is_over: &AtomicBool) -> Vec<Wait> {
    let mut waits = Vec::new();
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let key = small(node, number % SMALL_KEYS);
        let began = Instant::now();
        assert!(client.call(&format!("SET {key} {number}")).expect("SET").is_ok());
        assert_eq!(client.call(&format!("GET {key}")).expect("GET").text(), number.to_string());
        waits.push((began, began.elapsed()));
        thread::sleep(Duration::from_millis(1));
    }
    waits
}

/// The longest wait of a command that ran between two moments.
fn longest(waits: &[Wait], (from, until): (Instant, Instant)) -> Duration {
    let is_in = |wait: &&Wait| wait.0 < until && wait.0 + wait.1 > from;
    waits.iter().filter(is_in).map(|wait| wait.1).max().expect("small commands ran all the time")
}

#[test]
fn nobody_waits_for_a_large_value_of_another_partition() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let value: Vec<u8> = (0..size(160, 500) << 20).map(|at| (at % 251) as u8).collect();
    // It is forwarded, and replicated to the third node or back to the first. What shares its partition does wait for it.
    let small: HashSet<u32> =
        (0..3).flat_map(|node| (0..SMALL_KEYS).map(move |n| small(node, n))).map(partition).collect();
    let key = (0..)
        .map(|number| format!("large:{number}"))
        .find(|key| cluster.primary_of(key) == 1 && !small.contains(&partition(key.clone())));
    let key = key.expect("every node is primary of some keys");
    let is_over = AtomicBool::new(false);
    let (mut busy, mut quiet) = ([Vec::new(), Vec::new()], Vec::new());
    let waits: Vec<Wait> = thread::scope(|scope| {
        let is_over = &is_over;
        let others: Vec<_> = (0..3)
            .map(|node| {
                let client = cluster.client(node);
                scope.spawn(move || small_commands(client, node, is_over))
            })
            .collect();
        let ends = Ends(is_over);
        let mut client = cluster.client(0);
        client.patience(Duration::from_secs(60)).expect("a deadline");
        for _ in 0..ROUNDS {
            let began = Instant::now();
            let set = client.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET");
            assert!(set.is_ok(), "{:?}", set.error());
            let stored = Instant::now();
            let Reply::Bulk(found) = client.call(&format!("GET {key}")).expect("GET") else {
                panic!("no bulk string")
            };
            let read = Instant::now();
            assert!(found == value, "the value comes back whole");
            busy[0].push((began, stored));
            busy[1].push((stored, read));
            let pause = Instant::now();
            thread::sleep(Duration::from_millis(300));
            quiet.push((pause, Instant::now()));
        }
        drop(ends);
        others.into_iter().flat_map(|other| other.join().expect("small commands are answered")).collect()
    });
    let median = |what: &str, rounds: Vec<_>| {
        let mut waits: Vec<_> = rounds.into_iter().map(|times| longest(&waits, times)).collect();
        waits.sort();
        println!("longest waits beside {what}: {waits:?}");
        waits[ROUNDS / 2]
    };
    // On a machine where others wait that long anyway, there is that on top.
    let promise = Duration::from_millis(size(LONGEST_WAIT_MS[0], LONGEST_WAIT_MS[1]));
    let bound = promise + 2 * median("nothing", quiet);
    for (what, rounds) in ["SET", "GET"].into_iter().zip(busy) {
        let waited = median(what, rounds);
        assert!(
            waited < bound,
            "small commands waited {waited:?} beside a large {what}, the bound is {bound:?}"
        );
    }
}

#[test]
fn a_command_with_very_many_keys_is_one_to_its_client() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut client = cluster.client(0);
    let keys: Vec<String> = (0..20_000).map(|number| format!("many:{number}")).collect();
    let command = |name: &'static str, words: &mut dyn Iterator<Item = &str>| -> Vec<Vec<u8>> {
        std::iter::once(name).chain(words).map(|word| word.as_bytes().to_vec()).collect()
    };
    let mut call = |command: Vec<Vec<u8>>| {
        let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        client.call_bytes(&words).expect("a reply")
    };
    let pairs = command("MSET", &mut keys.iter().flat_map(|key| [key.as_str(), &key[5..]]));
    assert!(call(pairs).is_ok());
    let asked = command("MGET", &mut ["none"].into_iter().chain(keys.iter().map(String::as_str)));
    let found = call(asked);
    assert_eq!(found.items().len(), keys.len() + 1);
    assert_eq!(found.items()[0].text(), "");
    assert!(found.items()[1..].iter().zip(&keys).all(|(value, key)| value.text() == key[5..]));
    let all = |name| command(name, &mut keys.iter().map(String::as_str));
    assert_eq!(call(all("EXISTS")), Reply::Integer(20_000));
    assert_eq!(call(all("DEL")), Reply::Integer(20_000));
    assert_eq!(call(all("EXISTS")), Reply::Integer(0));
    let odd = command("MSET", &mut keys[..19_999].iter().map(String::as_str));
    assert!(call(odd).error().expect("an error").contains("wrong number of arguments"));
}

#[test]
fn an_mget_of_kilobytes_has_its_values_in_order_wherever_its_rows_end() {
    for nodes in [1, 3] {
        let cluster = Cluster::start(nodes);
        let mut client = cluster.client(0);
        let value = |number: usize| "v".repeat([6900, 6000, 6500, 20, 6800, 5000, 6700][number % 7] + number);
        let keys: Vec<String> = (0..90).map(|number| format!("page:{number}")).collect();
        let mut values = Vec::new();
        for (number, key) in keys.iter().enumerate() {
            let (write, found) = match number % 31 {
                9 => (format!("DEL {key}"), Reply::Null),
                28 => (format!("RPUSH {key} item"), Reply::Null),
                _ => (format!("SET {key} {}", value(number)), value(number).as_str().into()),
            };
            assert!(client.call(&write).expect("a write").error().is_none());
            values.push(found);
        }
        assert!(
            client.call(&format!("MGET {}", keys.join(" "))).expect("MGET").items() == values,
            "{nodes} nodes"
        );
    }
}

#[test]
fn an_mget_of_megabytes_has_its_values_in_order_and_is_not_overtaken() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut client = cluster.client(0);
    let value = |number: usize| "v".repeat([60_000, 1, 1500, 70_000, 900][number % 5] + number);
    let keys: Vec<String> = (0..1500).map(|number| format!("mixed:{number}")).collect();
    for count in [keys.len(), 500] {
        let keys = &keys[..count];
        for (number, key) in keys.iter().enumerate() {
            assert!(client.call(&format!("SET {key} {}", value(number))).expect("SET").is_ok());
        }
        let removals = keys.iter().rev().map(|key| words(&format!("DEL {key}")));
        let commands: Vec<_> =
            [words(&format!("MGET {}", keys.join(" ")))].into_iter().chain(removals).collect();
        let replies = client.pipeline(&commands).expect("a pipeline");
        assert!(replies[0].items().iter().map(Reply::text).eq((0..count).map(value)), "of {count} keys");
        assert!(replies[1..].iter().all(|reply| reply.integer() == Some(1)));
    }
}

#[test]
fn a_slice_whose_keys_are_all_of_one_slot_may_be_lengthy() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let (mut client, value) = (cluster.client(0), "v".repeat(10_000));
    assert!(client.call(&format!("SET same {value}")).expect("SET").is_ok());
    let found = client.call(&format!("MGET other{}", " same".repeat(3000))).expect("MGET");
    assert_eq!(found.items().len(), 3001);
    assert!(found.items()[1..].iter().all(|item| item.text() == value));
}

#[test]
fn an_mget_that_rests_is_one_call_and_has_a_longest_reply() {
    let _alone = alone();
    let cluster = Cluster::start(2);
    let mut client = cluster.client(0);
    client.patience(Duration::from_secs(60)).expect("a deadline");
    let [short, long, far] =
        [("short", 0), ("long", 0), ("far", 1)].map(|(name, at)| cluster.key_of(name, at));
    for (key, bytes) in [(&short, 60_000), (&long, 8 << 20), (&far, 8 << 20)] {
        assert!(client.call(&format!("SET {key} {}", "v".repeat(bytes))).expect("SET").is_ok());
    }
    let times = |key: &str, times| format!(" {key}").repeat(times);
    let mut mget = |keys: String| client.call(&format!("MGET none{keys}")).expect("MGET");
    for count in [20, 1100] {
        assert_eq!(mget(times(&short, count)).items().len(), 1 + count);
    }
    for keys in [times(&long, 70), times(&short, 20) + &times(&long, 70), times(&long, 60) + &times(&far, 10)]
    {
        assert!(mget(keys).error().is_some_and(|text| text.contains("too large")));
    }
    assert!(client.call("INFO commandstats").expect("INFO").text().contains("cmdstat_mget:calls=5,"));
}

#[test]
fn a_request_of_very_many_arguments_runs_once_wherever_it_is_asked() {
    const ITEMS: i64 = 200_000;
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2", "--request-timeout", "30s"]);
    let items: String = (0..ITEMS).map(|item| format!(" {item}")).collect();
    let mut client = cluster.client(0);
    client.patience(Duration::from_secs(60)).expect("a deadline");
    for primary in 0..2 {
        let key = cluster.key_of("list", primary);
        let push = format!("RPUSH {key}{items}");
        let count = format!("EVAL return(#ARGV+redis.call('LLEN',KEYS[1])) 1 {key}{items}");
        let commands = [&push, "MULTI", &push, "EXEC", &count, &format!("LINDEX {key} -1")];
        let replies = client.pipeline(&commands.map(words)).expect("a pipeline");
        let counts = [&replies[0], &replies[3].items()[0], &replies[4]].map(Reply::integer);
        assert_eq!(counts, [1, 2, 3].map(|times| Some(times * ITEMS)));
        assert_eq!(replies[5].text(), (ITEMS - 1).to_string());
    }
}

/// Runs a command that looks at very much and finds nothing, on a node with one worker; how often another client was
/// answered meanwhile.
fn answered_meanwhile(cluster: &Cluster, command: &str) -> usize {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let (mut client, mut other) = (cluster.client(0), cluster.client(0));
        let is_over = &is_over;
        let ends = Ends(is_over);
        let answered = scope.spawn(move || {
            let answers = std::iter::from_fn(|| {
                (!is_over.load(Ordering::Relaxed)).then(|| other.call("GET key:1").expect("GET").text())
            });
            answers.filter(|value| value == "x").count()
        });
        assert_eq!(client.call(command).expect("a reply").items().len(), 0);
        drop(ends);
        answered.join().expect("others are answered")
    })
}

#[test]
fn others_are_answered_while_a_client_asks_for_very_much() {
    const COUNT: usize = 200_000;
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let mut client = cluster.client(0);
    for first in (0..COUNT).step_by(10_000) {
        let numbers = first..first + 10_000;
        let pairs: String = numbers.clone().map(|number| format!(" key:{number} x")).collect();
        assert!(client.call(&format!("MSET{pairs}")).expect("MSET").is_ok());
        for set in ["a", "b"] {
            let members: String = numbers.clone().map(|number| format!(" {set}{number}")).collect();
            client.call(&format!("SADD {{sets}}{set}{members}")).expect("SADD");
        }
    }
    for command in ["KEYS nothing*", "SINTER {sets}a {sets}b"] {
        let answered = answered_meanwhile(&cluster, command);
        assert!(answered >= 10, "{command}: {answered} answers meanwhile");
    }
    let found = client.call("KEYS key:1*").expect("KEYS");
    let different: HashSet<String> = found.items().iter().map(Reply::text).collect();
    assert_eq!(
        (found.items().len(), different.len()),
        (111_111, 111_111),
        "those with a 1 in front, each once"
    );
    let sum = client.call("SUNION {sets}a {sets}b").expect("SUNION");
    assert_eq!(sum.items().len(), 2 * COUNT);
}

#[test]
fn a_large_collection_is_read_as_of_one_moment() {
    const FIELDS: usize = 10_000;
    let _alone = alone();
    let cluster = Cluster::start(3);
    let rounds = size(40, 400);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let is_over = &is_over;
        let _ends = Ends(is_over);
        let mut writer = cluster.client(0);
        let mut write = move |round: usize| {
            let fields: String = (0..FIELDS).map(|field| format!(" {field} {round}")).collect();
            writer.call(&format!("HSET h{fields}")).expect("HSET");
        };
        write(0);
        scope.spawn(move || (1..).take_while(|_| !is_over.load(Ordering::Relaxed)).for_each(write));
        let mut seen = HashSet::new();
        // One node after the other: most have to ask the partition's primary.
        for round in 0..rounds {
            let found = cluster.client(round as usize % 3).call("HVALS h").expect("HVALS");
            let values: HashSet<String> = found.items().iter().map(Reply::text).collect();
            assert_eq!((found.items().len(), values.len()), (FIELDS, 1), "all of one write");
            seen.extend(values);
        }
        assert!(seen.len() > 1, "it was written meanwhile");
    });
}

#[test]
fn long_items_of_hashes_and_lists_pass_through_any_node_and_survive_their_primary() {
    let mut cluster = Cluster::start(3);
    let long =
        |seed: usize, bytes: usize| (0..bytes).map(|at| ((at + seed) % 251) as u8).collect::<Vec<u8>>();
    // Most of a request, one of several in it, and just long enough to be held.
    let values = [long(0, 3 << 20), long(1, 1 << 20), long(2, 64 << 10)];
    let primary = cluster.primary_of("{long}");
    let mut client = cluster.client((primary + 1) % 3);
    let [a, b, c] = [&values[0][..], &values[1], &values[2]];
    for (words, count) in [
        (&[&b"HSET"[..], b"{long}hash", b"a", a, b"b", b, b"c", c][..], 3),
        (&[b"RPUSH", b"{long}from", c, b, a, b"short"], 4),
    ] {
        assert_eq!(client.call_bytes(words).expect("a reply"), Reply::Integer(count));
    }
    let bulks = || values.iter().cloned().map(Reply::Bulk);
    for moved in bulks().rev() {
        assert!(client.call("LMOVE {long}from {long}to LEFT LEFT").expect("LMOVE") == moved);
    }
    cluster.kill(primary);
    for command in ["HVALS {long}hash", "LRANGE {long}to 0 -1"] {
        assert!(client.call(command).expect("a reply").items().iter().cloned().eq(bulks()), "{command}");
    }
}
