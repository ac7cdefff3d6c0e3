//! Memory follows what is under way, and not the number of connections.

use std::process::Command;

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::{alone, wait};

use super::fill;
use crate::certificates::Authority;

/// Below the usual limit of open files.
const CLIENTS: usize = 800;

/// By how many KiB for each client the most that a node had resident grows, when each sends 25 KB and is answered as much,
/// so many `at_once`, and sends these `last` bytes. Each has to get its own values.
fn kib_of_each(nodes: usize, at_once: usize, last: &str) -> usize {
    let _alone = alone();
    let cluster = Cluster::start_with(nodes, &["--maxmemory", "120mb", "--threads", "1"]);
    let before = cluster.client(0).figure("used_memory_rss_peak");
    let mut clients: Vec<_> =
        (0..CLIENTS).map(|key| (cluster.client(0), key, format!("{key:01000}"))).collect();
    for some in clients.chunks_mut(at_once) {
        for (client, key, value) in &mut *some {
            let pair = [request(&format!("SET {key} {value}")), request(&format!("GET {key}"))].concat();
            client.send(&pair.repeat(25)).expect("a pipeline");
        }
        for (client, _, value) in some {
            for expected in ["OK", value].repeat(25) {
                assert_eq!(client.reply().expect("a reply").text(), expected);
            }
            client.send(last.as_bytes()).expect("a request");
        }
    }
    (cluster.client(0).figure("used_memory_rss_peak") - before) as usize / CLIENTS / 1024
}

#[test]
fn those_that_rest_stall_listen_or_wait_for_an_item_hold_no_buffers() {
    for last in ["", "*", "SUBSCRIBE news\r\n", "BLPOP jobs 0\r\nPING\r\n"] {
        let each = kib_of_each(1, 1, last);
        assert!(each < 30, "{each} KiB behind {last:?}");
    }
}

#[test]
fn those_that_are_all_told_at_once_share_their_buffers() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "120mb", "--threads", "1"]);
    let mut writer = cluster.client(0);
    assert!(writer.call("CONFIG SET notify-keyspace-events E$").expect("CONFIG").is_ok());
    let mut listeners: Vec<_> = (0..CLIENTS).map(|_| cluster.client(0)).collect();
    for listener in &mut listeners {
        listener.call("SUBSCRIBE __keyevent@0__:set").expect("SUBSCRIBE");
    }
    let mut resident_behind = |keys: usize| {
        assert_eq!(fill(&mut writer, &"k".repeat(2_000), keys, &[]), []);
        for listener in &mut listeners {
            (0..keys).for_each(|_| drop(listener.reply().expect("an event")));
        }
        writer.figure("used_memory_rss_peak")
    };
    // A single event is left to the herald.
    let before = resident_behind(1);
    let each = (resident_behind(4) - before) as usize / CLIENTS;
    assert!(each < 3_000, "{each} bytes");
}

#[test]
fn those_that_all_wait_for_another_node_are_each_answered_their_own() {
    // What they take depends on how long the other node is without a processor; `scripts/bench limit` measures it.
    kib_of_each(2, CLIENTS, "");
}

#[test]
fn those_that_wait_for_very_many_slots_are_refused_before_they_take_more_than_clients_may() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory-clients", "16mb"]);
    let before = cluster.figure("used_memory_rss_peak");
    let pop = format!("BLPOP{}", (0..1000).map(|key| format!(" {key}")).collect::<String>());
    let mut clients: Vec<_> = (0..60).map(|_| cluster.client(0)).collect();
    clients.iter_mut().for_each(|client| client.send(&request(&format!("{pop} 2"))).expect("it is sent"));
    let replies = clients.iter_mut().map(|client| client.reply().expect("nobody is closed"));
    let refused = replies.filter(|reply| reply.error().is_some_and(|why| why.starts_with("OOM"))).count();
    let more_mib = (cluster.figure("used_memory_rss_peak") - before) >> 20;
    assert!((1..60).contains(&refused) && more_mib < 48, "{refused} were refused, {more_mib} MiB were taken");
    wait::so("the room is back", || {
        clients[0].call(&format!("{pop} 0.01")).expect("BLPOP").error().is_none()
    });
}

#[test]
fn those_that_stand_in_a_long_line_hold_only_the_heads_of_their_requests() {
    const WRITERS: usize = 300;
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "256mb", "--threads", "1"]);
    // Each is read alone, and keeps the line waiting for the rest.
    let begun = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5000000\r\n{}", "v".repeat(40_000));
    let (mut other, value) = (cluster.client(0), "w".repeat(10_000));
    // On a slow machine the line may be given up before it is looked at.
    wait::so("many hold 2 KiB", || {
        let mut writers: Vec<_> = (0..WRITERS).map(|_| cluster.client(0)).collect();
        writers.iter_mut().for_each(|writer| writer.send(begun.as_bytes()).expect("it is sent"));
        assert_eq!(other.call(&format!("ECHO {value}")).expect("ECHO").text(), value);
        let list = other.call("CLIENT LIST").expect("a list").text();
        let held = list.split(' ').filter_map(|field| field.strip_prefix("qbuf=")?.parse().ok());
        held.filter(|bytes| (2000..3000).contains(bytes)).count() > WRITERS / 3
    });
}

fn load(arguments: &str) -> Command {
    let mut load = Command::new(env!("CARGO_BIN_EXE_korum-load"));
    load.args(arguments.split(' '));
    load
}

fn run_load(mut load: Command) {
    let told = String::from_utf8(load.output().expect("it runs").stdout).expect("text");
    assert!(told.contains(r#""errors":0,"#), "{told}");
}

/// The most that a full node has resident, in per cent of its limit, when all begin to write values of so many bytes.
fn peak_of_writers(bytes: usize, with_tls: bool) -> u64 {
    const LIMIT: u64 = 80 << 20;
    let authority = Authority::new("ours");
    let (files, own) = (
        authority.flags(),
        format!("--maxmemory {LIMIT} --maxmemory-policy allkeys-lru --threads 1 --tls-auth-clients no"),
    );
    let cluster =
        Cluster::start_with(1, &Vec::from_iter(own.split(' ').chain(files.iter().map(String::as_str))));
    assert_eq!(fill(&mut cluster.client(0), "old", 80_000, &[]), []);
    let port = if with_tls { cluster.nodes[0].tls[0] } else { cluster.nodes[0].client };
    let mut load = load(&format!("--nodes {port} --size {bytes} --connections {CLIENTS} --requests 4000"));
    if with_tls {
        load.arg("--tls").arg(authority.file("ca.crt"));
    }
    run_load(load);
    100 * cluster.figure("used_memory_rss_peak") / LIMIT
}

#[test]
fn those_that_all_write_to_a_full_node_leave_their_requests_in_their_sockets() {
    let _alone = alone();
    for (bytes, with_tls) in [(4000, false), (70_000, false), (70_000, true)] {
        // A busy host adds to it now and then.
        let peaks = (0..4).map(|_| peak_of_writers(bytes, with_tls));
        let missed: Vec<_> = peaks.take_while(|&peak| peak > 114).collect();
        assert!(missed.len() < 4, "values of {bytes} bytes, TLS: {with_tls}: {missed:?} %");
    }
}

/// Full nodes with so many threads and values of so many bytes, the first of which is asked as `clients` say: the most that it
/// has resident in per cent of its limit, and of the keys those that stay.
fn peak_and_kept(nodes: usize, threads: usize, bytes: u64, clients: &str) -> (u64, i64) {
    const LIMIT: u64 = 96 << 20;
    let flags = format!("--maxmemory {LIMIT} --maxmemory-policy allkeys-lru --threads {threads}");
    let cluster = Cluster::start_with(nodes, &Vec::from_iter(flags.split(' ')));
    let keys = format!("--nodes {} --keys {} --size {bytes}", cluster.nodes[0].client, LIMIT / bytes);
    run_load(load(&format!("{keys} --in-turn --connections 2 --pipeline 4")));
    let count = || cluster.client(0).call("DBSIZE").expect("DBSIZE").integer().expect("a number");
    let before = count();
    run_load(load(&format!("{keys} {clients}")));
    (100 * cluster.client(0).figure("used_memory_rss_peak") / LIMIT, 100 * count() / before)
}

/// One of four such runs keeps to the `most` and the `least`: a busy host adds to it now and then.
fn assert_within(most: u64, least: i64, run: impl Fn() -> (u64, i64)) {
    let _alone = alone();
    let missed: Vec<_> =
        (0..4).map(|_| run()).take_while(|&(peak, kept)| peak > most || kept < least).collect();
    assert!(missed.len() < 4, "per cent of the limit, and of the keys: {missed:?}");
}

#[test]
fn those_that_all_read_deep_pipelines_share_the_buffers_of_their_replies() {
    assert_within(110, 85, || {
        peak_and_kept(1, 2, 8000, "--test get --connections 100 --pipeline 100 --requests 200000")
    });
}

#[test]
fn those_that_all_read_tens_of_kilobytes_share_them_too() {
    assert_within(105, 95, || {
        peak_and_kept(1, 1, 3500, "--test get --connections 64 --pipeline 16 --seconds 2")
    });
}

#[test]
fn those_that_all_read_deep_pipelines_of_other_nodes_keys_take_turns_and_cost_few_keys() {
    assert_within(112, 90, || {
        peak_and_kept(2, 1, 4000, "--test get --connections 300 --pipeline 100 --seconds 2")
    });
}

#[test]
fn those_that_all_write_and_read_some_pages_in_pipelines_do_not_wait_for_their_own_buffers() {
    assert_within(112, 80, || {
        peak_and_kept(2, 2, 12_000, "--test mixed --connections 200 --pipeline 8 --seconds 2")
    });
}

#[test]
fn those_that_all_write_pipelines_to_a_cluster_take_turns_unread() {
    for (bytes, depth) in [(200, 300), (30_000, 8)] {
        let clients = format!("--test set --connections 200 --pipeline {depth} --seconds 2");
        assert_within(110, 75, || peak_and_kept(2, 2, bytes, &clients));
    }
}

/// The value of a key; by its number of 60 bytes, for which deep pipelines stand in line, to 30 KB.
fn value_of(key: usize) -> String {
    format!("{key:06}").repeat([10, 150, 700, 5000][key % 4])
}

/// So many clients of the first node, each of which has a key of its own.
fn owners(cluster: &Cluster, count: usize) -> Vec<(Connection, usize)> {
    let owner = |key| {
        let mut client = cluster.client(0);
        assert!(client.call(&format!("SET {key} {}", value_of(key))).expect("SET").is_ok());
        (client, key)
    };
    (0..count).map(owner).collect()
}

#[test]
fn those_that_take_turns_each_get_their_own_replies_in_order_also_while_a_node_is_silent() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--maxmemory", "48mb", "--threads", "1"]);
    let mut clients = owners(&cluster, 200);
    for (round, depth) in [100, 8, 100, 100].into_iter().enumerate() {
        if round == 3 {
            cluster.pause(2);
        }
        for (client, key) in &mut clients {
            let reads = request(&format!("GET {key}")).repeat(depth);
            // Nothing but `GET`s is relayed.
            let others = if round == 2 { request(&format!("MGET {key} none {key}")) } else { Vec::new() };
            client.send(&[reads, others].concat()).expect("a pipeline");
        }
        for (client, key) in &mut clients {
            let value = value_of(*key);
            assert!(
                (0..depth).all(|_| client.reply().expect("GET").text() == value),
                "{key} in round {round}"
            );
            if round == 2 {
                let values = Vec::from_iter(client.reply().expect("MGET").items().iter().map(Reply::text));
                assert!(values == [&value, "", &value], "{key}");
            }
        }
    }
    assert!(cluster.client(0).figure("hauls_delayed") > 0);
}

#[test]
fn those_that_write_in_turns_keep_their_order() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--maxmemory", "48mb", "--threads", "1"]);
    let mut clients = owners(&cluster, 200);
    wait::so("some have stood in line", || {
        for (client, key) in &mut clients {
            let swap = |step| request(&format!("SET {key} {} GET", value_of(*key + step)));
            client.send(&[1, 2, 3, 0].map(swap).concat()).expect("a pipeline");
        }
        for (client, key) in &mut clients {
            assert!((0..4).all(|step| client.reply().expect("SET").text() == value_of(*key + step)), "{key}");
        }
        cluster.client(0).figure("uploads_delayed") > 0
    });
}

#[test]
fn those_that_stop_in_the_middle_of_a_write_or_wait_behind_it_keep_no_turn() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--maxmemory", "48mb", "--threads", "1"]);
    let write = request(&format!("SET k {}", "v".repeat(20_000)));
    let stalls = [write[..19_000].to_vec(), [write.clone(), request("BLPOP none 0")].concat()];
    let (mut others, mut last) = (Vec::new(), cluster.client(0));
    // Of each kind more than there is room for, one behind the other.
    for sent in stalls.iter().cycle().take(200) {
        let mut other = cluster.client(0);
        other.send(sent).expect("sent");
        others.push(other);
        assert!(last.call("SET k short").expect("SET").is_ok());
    }
    wait::so("their writes are done", || last.figure("blocked_clients") == 100);
    assert_eq!(last.figure("uploads_delayed"), 0);
}

#[test]
fn those_that_do_not_read_keep_no_turn() {
    let _alone = alone();
    let flags = ["--maxmemory", "48mb", "--maxmemory-clients", "0", "--threads", "1"];
    let cluster = Cluster::start_with(3, &flags);
    let mut clients = owners(&cluster, 80);
    let reads = String::from_iter((3..80).step_by(4).map(|key| format!("GET {key}\r\n")));
    // More than sockets hold.
    clients[..20].iter_mut().for_each(|(client, _)| client.send(reads.repeat(40).as_bytes()).expect("sent"));
    let (reader, _) = &mut clients[20];
    wait::so("nobody has to wait for them", || {
        let delayed = reader.figure("hauls_delayed");
        reader.send(reads.as_bytes()).expect("a pipeline");
        assert!((3..80).step_by(4).all(|key| reader.reply().expect("GET").text() == value_of(key)));
        let list = reader.call("CLIENT LIST").expect("a list").text();
        list.lines().filter(|line| !line.contains(" omem=0 ")).count() == 20
            && reader.figure("hauls_delayed") == delayed
    });
}

#[test]
fn those_that_wait_behind_long_replies_keep_no_such_buffer() {
    const WAITING: u64 = 300;
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "120mb", "--threads", "1"]);
    assert!(cluster.client(0).call(&format!("SET k {}", "v".repeat(8000))).expect("SET").is_ok());
    let before = cluster.figure("used_memory_rss_peak");
    let waiter = |_| {
        let mut client = cluster.client(0);
        client.send(&request("GET k").repeat(30)).expect("a pipeline");
        assert!((0..30).all(|_| client.reply().expect("GET").text().len() == 8000));
        client.send(b"DEBUG SLEEP 600\r\n").expect("sent");
        client
    };
    let _waiters: Vec<_> = (0..WAITING).map(waiter).collect();
    let each = (cluster.figure("used_memory_rss_peak") - before) / WAITING / 1024;
    assert!(each < 128, "{each} KiB");
}

#[test]
fn each_gets_its_own_long_replies_also_beside_those_that_read_them_late() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let value = |key: usize| format!("{key:04}").repeat(250 * (1 + key % 11));
    let mut clients: Vec<_> = (0..33).map(|key| (cluster.client(0), key)).collect();
    for (client, key) in &mut clients {
        assert!(client.call(&format!("SET {key} {}", value(*key))).expect("SET").is_ok());
    }
    for depth in [3, 40, 1000, 12, 1] {
        for (client, key) in &mut clients {
            client.send(&request(&format!("GET {key}")).repeat(depth)).expect("a pipeline");
        }
        for (client, key) in &mut clients {
            let value = value(*key);
            assert!((0..depth).all(|_| client.reply().expect("GET").text() == value), "{key} of {depth}");
        }
    }
}
