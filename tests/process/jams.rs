//! Long pipelines: of clients that read late or never, and between nodes that are far from each other.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::{alone, wait};

/// More than the sockets of both sides hold, bytes.
const MUCH: usize = 48 << 20;
/// Between the reads of a slow client: each time its replies stand still.
const SLOW_PAUSE: Duration = Duration::from_millis(200);

fn patient(cluster: &Cluster, node: usize) -> Connection {
    let client = cluster.client(node);
    client.patience(PATIENCE).expect("a timeout");
    client
}

/// A client of which no more replies fit into the sockets; its first is a string of [`MUCH`] bytes.
fn jammed(cluster: &Cluster) -> Connection {
    let mut client = patient(cluster, 0);
    assert!(client.call(&format!("SETRANGE long {} v", MUCH - 1)).expect("SETRANGE").integer().is_some());
    client.send(&request("GET long")).expect("GET");
    client
}

#[test]
fn a_client_that_sends_all_before_it_reads_gets_every_reply_in_its_order() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--maxmemory", "2gb"]);
    let value = |at: usize| format!("{at:08}").repeat([125, 2500, 12_500, 40_000][at % 4]);
    let count = 4 * MUCH / (0..4).map(|at| value(at).len()).sum::<usize>();
    let lines = |at| [format!("SET k{at} {}", value(at)), format!("GET k{at}"), "INCR n".to_owned()];
    let mut client = patient(&cluster, 0);
    (0..count).flat_map(lines).for_each(|line| client.send(&request(&line)).expect("it is read"));
    client.finish().expect("closed on one side");
    for at in 0..count {
        let [set, got, counted] = [(); 3].map(|()| client.reply().expect("a reply"));
        assert!(set.is_ok() && got.text() == value(at) && counted.integer() == Some(at as i64 + 1), "{at}");
    }
    assert_eq!(client.rest().expect("its end"), (Vec::new(), true));
}

#[test]
fn writes_run_though_no_reply_is_read_and_all_replies_come_before_a_command_waits() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let (mut client, mut other, count) = (jammed(&cluster), cluster.client(0), MUCH / 1000);
    let write = request(&format!("SET k {}", "v".repeat(1000)));
    (0..count).for_each(|_| client.send(&write).expect("it is read"));
    client.send(&["SET last 1", "BLPOP list 0"].map(request).concat()).expect("it is read");
    wait::so("the last write has run", || other.call("GET last").expect("GET").text() == "1");
    assert!(other.figure("mem_clients_normal") < 4 << 20, "their replies are kept, and not they");

    assert_eq!(client.reply().expect("the string").text().len(), MUCH);
    assert!((0..=count).all(|_| client.reply().expect("a reply").is_ok()));
    other.call("RPUSH list item").expect("RPUSH");
    assert_eq!(client.reply().expect("the item").items()[1].text(), "item");
}

#[test]
fn who_asks_without_end_and_reads_nothing_is_closed_by_either_limit() {
    let _alone = alone();
    let ask = |limit| {
        let cluster = Cluster::start_with(1, &[limit, "8mb"]);
        let (mut client, reads) = (jammed(&cluster), request("GET long").repeat(10_000));
        assert!((0..4 * MUCH / reads.len()).any(|_| client.send(&reads).is_err()), "{limit}");
        wait::so("it is gone", || cluster.client(0).figure("connected_clients") == 1);
    };
    thread::scope(|scope| {
        scope.spawn(|| ask("--client-query-buffer-limit"));
        ask("--maxmemory-clients");
    });
}

#[test]
fn who_neither_reads_nor_asks_is_closed_after_the_timeout() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let _client = jammed(&cluster);
    assert!(cluster.client(0).call("CONFIG SET timeout 2").expect("a reply").is_ok());
    wait::so("it is gone", || cluster.client(0).figure("connected_clients") == 1);
}

#[test]
fn who_asks_without_end_and_reads_slowly_is_slowed_down() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--client-query-buffer-limit", "8mb"]);
    assert!(cluster.client(0).call(&format!("SET k {}", "v".repeat(1000))).expect("SET").is_ok());
    let stream = TcpStream::connect(("127.0.0.1", cluster.ports_without(1)[0])).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let (reads, mut room) = (request("GET k").repeat(10_000), vec![0; 1 << 20]);
    let outcome = thread::scope(|scope| {
        scope.spawn(|| while (&stream).write_all(&reads).is_ok() {});
        let outcome = (0..15).try_for_each(|_| {
            thread::sleep(SLOW_PAUSE);
            (&stream).read_exact(&mut room)
        });
        outcome.and(stream.shutdown(Shutdown::Both))
    });
    outcome.expect("it stays connected");
}

#[test]
fn many_slow_readers_of_the_values_of_all_nodes_are_slowed_down_and_not_closed() {
    const KEYS: usize = 400;
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--maxmemory-clients", "32mb"]);
    let (mut writer, value) = (cluster.client(0), |key: usize| format!("{key:05}").repeat(4000));
    (0..KEYS)
        .for_each(|key| assert!(writer.call(&format!("SET k{key} {}", value(key))).expect("SET").is_ok()));
    let reads: Vec<u8> = (0..KEYS).flat_map(|key| request(&format!("GET k{key}"))).collect();
    let mut readers: Vec<_> = (0..60).map(|_| patient(&cluster, 0)).collect();
    readers.iter_mut().for_each(|reader| reader.send(&reads).expect("the pipeline"));
    for reader in &mut readers {
        (0..KEYS).for_each(|key| assert!(reader.reply().expect("a value").text() == value(key), "k{key}"));
    }
}

#[test]
fn a_pipeline_that_waits_for_other_nodes_does_so_once_for_many_reads() {
    const WRITES: usize = 1000;
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &[]);
    cluster.network().set_between(&[0], &[1], Way::Slow(Duration::from_millis(2)));
    let write = request(&format!("SET {} {}", cluster.key_of("k", 0), "v".repeat(8000)));
    let mut client = patient(&cluster, 0);
    let batches = |_| {
        let before = client.figure("total_writes_processed");
        client.send(&write.repeat(WRITES)).expect("the pipeline");
        assert!((0..WRITES).all(|_| client.reply().expect("a reply").is_ok()));
        client.figure("total_writes_processed") - before
    };
    // A busy host lets the sender fall behind now and then.
    let batches = (0..4).map(batches).min().expect("attempts");
    assert!(batches < WRITES as u64 / 8, "one read holds four of them, and there were {batches} batches");
}
