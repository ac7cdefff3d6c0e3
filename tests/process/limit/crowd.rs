//! Memory follows what is under way, and not the number of connections.

use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::request;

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
fn those_that_all_wait_for_another_node_are_each_answered_their_own() {
    // What they take depends on how long the other node is without a processor; `scripts/bench limit` measures it.
    kib_of_each(2, CLIENTS, "");
}
