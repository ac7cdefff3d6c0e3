//! The few values that are left of many keep no pages, whatever they consist of.

use korum_tests::harness::cluster::{Cluster, resident_bytes};
use korum_tests::harness::{alone, wait};

use crate::memory::repeat;

const FILLED_BYTES: u64 = 64 << 20;

#[test]
fn streams_their_groups_and_deadlines_of_fields_are_moved_together() {
    let fields = |value: &str| String::from_iter((0..40).map(|field| format!(" field{field}{value}")));
    thin_out(&["XADD # * a b", "XGROUP CREATE # g 0", "XREADGROUP GROUP g c STREAMS # >"], &["#"]);
    let long = format!("XREADGROUP GROUP g {} STREAMS # >", "c".repeat(2000));
    thin_out(&["XADD # * a b", "XGROUP CREATE # g 0", &long], &["#"]);
    thin_out(
        &[&format!("HSET #{}", fields(" v")), &format!("HEXPIRE # 1000 FIELDS 40{}", fields(""))],
        &["#"],
    );
}

#[test]
fn values_that_have_a_copy_are_moved_together() {
    let value = "v".repeat(2000);
    for write in ["SET {#}", "XADD {#} * field", "HSET {#} field"] {
        thin_out(&[&format!("{write} {value}"), "COPY {#} {#}copy"], &["{#}", "{#}copy"]);
    }
}

#[test]
fn a_script_among_values_that_are_gone_keeps_little_of_their_room() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "256mb", "--threads", "1"]);
    let (mut client, empty, text) = (cluster.client(0), resident_bytes(cluster.pid(0)), "v".repeat(2000));
    for number in 0..FILLED_BYTES as usize / (30 * text.len()) {
        repeat(&mut client, &[&format!("SET {number}:# {text}")], 0..30);
        repeat(&mut client, &[&format!("SCRIPT LOAD --#{text}")], number..number + 1);
    }
    repeat(&mut client, &["FLUSHALL"], 0..1);
    wait::so("less than a third is left", || resident_bytes(cluster.pid(0)) < empty + FILLED_BYTES / 3);
}

#[test]
fn slabs_that_have_all_lost_a_little_are_moved_together() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "256mb", "--threads", "1"]);
    let (mut client, value) = (cluster.client(0), "v".repeat(1000));
    let tens = 2 * FILLED_BYTES as usize / (10 * value.len());
    let lines = Vec::from_iter((0..10).map(|digit| format!("SET #{digit} {value}")));
    repeat(&mut client, &Vec::from_iter(lines.iter().map(String::as_str)), 0..tens);
    let full = resident_bytes(cluster.pid(0));
    repeat(&mut client, &["DEL #0"], 0..tens);
    wait::so("two thirds of that are given back", || {
        resident_bytes(cluster.pid(0)) < full - 2 * FILLED_BYTES / 15
    });
}

#[test]
fn values_of_some_pages_give_back_those_that_they_shared_with_others() {
    let _alone = alone();
    // The two pages at the ends of each gap are half of it.
    let value = "v".repeat(8000);
    for write in ["SET", "RPUSH"] {
        let cluster = Cluster::start_with(1, &["--maxmemory", "256mb", "--threads", "1"]);
        let (mut client, pairs) = (cluster.client(0), FILLED_BYTES as usize / value.len());
        repeat(&mut client, &[&format!("{write} #a {value}"), &format!("{write} #b {value}")], 0..pairs);
        let full = resident_bytes(cluster.pid(0));
        repeat(&mut client, &["DEL #a"], 0..pairs);
        wait::so("three quarters of that are given back", || {
            resident_bytes(cluster.pid(0)) < full - FILLED_BYTES / 4 * 3
        });
        let read = if write == "SET" { "GET" } else { "LPOP" };
        assert!(
            (0..pairs).all(|key| client.call(&format!("{read} {key}b")).expect("a value").text() == value)
        );
    }
}

/// Fills a node by these lines, and deletes nine tenths of the keys with these names.
fn thin_out(lines: &[&str], names: &[&str]) {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory", "120mb"]);
    let (mut client, mut keys, empty) = (cluster.client(0), 0, resident_bytes(cluster.pid(0)));
    while client.figure("used_memory_dataset") < FILLED_BYTES {
        repeat(&mut client, lines, keys..keys + 1_000);
        keys += 1_000;
    }
    for name in names {
        let nine =
            String::from_iter((1..10).map(|digit| format!(" {}", name.replace('#', &format!("#{digit}")))));
        repeat(&mut client, &[&format!("DEL{nine}")], 0..keys / 10);
    }
    wait::so("the tenth that is left takes less than a third", || {
        resident_bytes(cluster.pid(0)) < empty + FILLED_BYTES / 3
    });
}
