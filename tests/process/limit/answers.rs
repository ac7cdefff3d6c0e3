//! Many clients read a large collection at once.

use std::thread;

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::Connection;
use korum_tests::harness::{alone, wait};

use super::{VALUE_BYTES, fill};

const LIMIT: u64 = 96 << 20;
const ITEMS: usize = 400;
const ITEM_BYTES: usize = 10_000;
/// Together they ask for more than the limit.
const READERS: usize = 32;
const READ: &[u8] = b"LRANGE list 0 -1\r\n";

/// A node that is full, with a list of 4 MB. However busy the machine is, nobody's patience ends there.
fn full() -> (Cluster, Connection) {
    let flags = ["--maxmemory", "96mb", "--maxmemory-policy", "allkeys-lru", "--maxmemory-clients", "0"];
    let cluster = Cluster::start_with(1, &[&flags[..], &["--request-timeout", "1h"]].concat());
    let mut client = cluster.client(0);
    assert_eq!(fill(&mut client, "k", 100_000, &[]), []);
    for _ in 0..ITEMS {
        client.call(&format!("RPUSH list {}", "v".repeat(ITEM_BYTES))).expect("RPUSH");
    }
    (cluster, client)
}

fn assert_whole(reader: &mut Connection) {
    assert_eq!(reader.reply().expect("the list").items().len(), ITEMS);
}

#[test]
fn they_take_turns_and_push_no_keys_out() {
    let _alone = alone();
    let (cluster, mut client) = full();
    let before = client.figure("evicted_keys");
    thread::scope(|scope| {
        for mut reader in (0..READERS).map(|_| cluster.client(0)) {
            scope.spawn(move || {
                for _ in 0..4 {
                    reader.send(READ).expect("a request");
                    assert_whole(&mut reader);
                }
            });
        }
    });
    let (peak, evicted) = (client.figure("used_memory_rss_peak"), client.figure("evicted_keys") - before);
    // The tenth, and what a busy machine makes of some readers: slow ones. All at once would take over twice the limit.
    assert!(peak < LIMIT / 100 * 160, "{peak} bytes were resident");
    // As many as one answer is long.
    assert!(evicted < (ITEMS * ITEM_BYTES / VALUE_BYTES) as u64, "{evicted} keys have gone");
    assert!(client.figure("answers_delayed") > 0);
}

#[test]
fn those_that_do_not_read_hold_nobody_up_for_long() {
    let _alone = alone();
    let (cluster, mut client) = full();
    let mut readers = Vec::from_iter((0..8).map(|_| cluster.client(0)));
    readers.iter_mut().for_each(|reader| reader.send(READ).expect("a request"));
    wait::so("one has to wait", || client.figure("answers_delayed") > 0);
    wait::so("two in a row do not", || {
        let delayed = client.figure("answers_delayed");
        for _ in 0..2 {
            client.send(READ).expect("a request");
            assert_whole(&mut client);
        }
        client.figure("answers_delayed") == delayed
    });
    readers.iter_mut().for_each(assert_whole);
}
