//! Memory is counted as it is taken, what is kept beside keys is bounded, and what data has left goes back to the system.

use std::ops::Range;
use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, resident_bytes};
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::{alone, wait};

/// Sends these lines for each number, which stands for `#` in them.
pub fn repeat(client: &mut Connection, lines: &[&str], numbers: Range<usize>) {
    let command = |number: usize, line: &str| -> Vec<Vec<u8>> {
        line.replace('#', &number.to_string()).split(' ').map(Vec::from).collect()
    };
    let commands: Vec<_> =
        numbers.flat_map(|number| lines.iter().map(move |line| command(number, line))).collect();
    for part in commands.chunks(500) {
        let replies = client.pipeline(part).expect("replies");
        assert_eq!(replies.iter().find_map(|reply| reply.error()), None, "{lines:?}");
    }
}

#[test]
fn small_collections_are_counted_as_what_they_take() {
    const ROUND_BYTES: u64 = 16 << 20;
    let long = "x".repeat(100);
    let (group, entry, read) =
        ("XGROUP CREATE # g 0 MKSTREAM", "XADD # * a b", "XREADGROUP GROUP g c STREAMS # >");
    let shapes: [&[&str]; 7] = [
        &[entry],
        &[group, entry, read],
        &[group, "XADD # 1 a b", read, "XACK # g 1"],
        &["HSET # f v", "HEXPIRE # 1000 FIELDS 1 f"],
        &[&format!("HSET # f {long}")],
        &[&format!("ZADD # 1 {long}")],
        &[&format!("SADD # {long}")],
    ];
    for lines in shapes {
        // Under a limit it has no large pages, which grow in steps.
        let cluster = Cluster::start_with(1, &["--maxmemory", "120mb"]);
        let (mut client, mut keys) = (cluster.client(0), 0);
        // The first round fills what an empty node has left over.
        let [before, after] = [1, 2].map(|round| {
            while client.figure("used_memory_dataset") < round * ROUND_BYTES {
                repeat(&mut client, lines, keys..keys + 2_000);
                keys += 2_000;
            }
            (client.figure("used_memory_dataset"), resident_bytes(cluster.pid(0)))
        });
        let ratio = after.1.saturating_sub(before.1) as f64 / (after.0 - before.0) as f64;
        println!("{lines:?}: {} bytes a key, {ratio:.2} times that are resident", after.0 / keys as u64);
        assert!((0.6..1.5).contains(&ratio), "{lines:?}: {ratio:.2} times what is counted is resident");
    }
}

#[test]
fn values_of_some_kilobytes_take_little_more_than_their_length() {
    // Each is just above a power of two, where sizes in four steps would lose a fifth.
    for length in [1_080, 2_100, 4_300] {
        let cluster = Cluster::start_with(1, &["--maxmemory", "256mb"]);
        let (mut client, empty, keys) =
            (cluster.client(0), resident_bytes(cluster.pid(0)), 100_000_000 / length);
        repeat(&mut client, &[&format!("SET # {}", "v".repeat(length))], 0..keys);
        wait::so("100 MB take less than 115", || resident_bytes(cluster.pid(0)) < empty + 115_000_000);
    }
}

#[test]
fn scripts_and_what_clients_keep_take_a_part_of_the_limit() {
    const LIMIT: u64 = 64 << 20;
    let cluster = Cluster::start_with(1, &["--maxmemory", &LIMIT.to_string()]);
    let (mut client, long) = (cluster.client(0), "x".repeat(1_000));
    repeat(&mut client, &[&format!("SCRIPT LOAD return'#{long}'")], 0..5_000);
    assert!((LIMIT / 64..LIMIT / 32).contains(&client.figure("used_memory_scripts_eval")));
    let mut listener = cluster.client(0);
    let id = listener.call("CLIENT ID").expect("an id").integer().expect("a number");
    assert!(client.call(&format!("CLIENT TRACKING ON REDIRECT {id}")).expect("TRACKING").is_ok());
    repeat(&mut client, &[&format!("GET #{long}")], 0..10_000);
    assert!((LIMIT / 32..LIMIT / 16).contains(&(client.figure("tracking_total_keys") * 1_000)));
}

#[test]
fn a_far_offset_for_which_there_is_no_room_is_refused_and_costs_no_key() {
    let cluster = Cluster::start_with(2, &["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]);
    let mut client = cluster.client(0);
    repeat(&mut client, &["SET # v"], 0..1_000);
    for line in [
        "SETBIT far 800000000 1",
        "SETRANGE far 100000000 v",
        "BITFIELD far SET u8 800000000 1",
        "EVAL redis.call('SETBIT',KEYS[1],8e8,1) 1 far",
    ] {
        let reply = client.call(line).expect("an answer");
        assert!(reply.error().is_some_and(|text| text.starts_with("OOM")), "{line}: {reply:?}");
    }
    repeat(&mut client, &["MULTI"], 0..1);
    repeat(&mut client, &["SETRANGE {far}# 10000000 v"], 0..10);
    let done = client.call("EXEC").expect("an answer");
    assert!(format!("{done:?}").contains("OOM"), "{done:?}");
    // None is made for what will not be written.
    assert!(
        client
            .call("SETBIT far 800000000 7")
            .expect("an answer")
            .error()
            .is_some_and(|text| text.starts_with("ERR bit"))
    );
    repeat(
        &mut client,
        &["WATCH {far}", "SET {far} v", "DEL {far}", "MULTI", "SETBIT {far} 800000000 1"],
        0..1,
    );
    let done = client.call("EXEC").expect("an answer");
    assert!(done.error().is_none() && done.items().is_empty(), "{done:?}");
    // Room is asked for once for each string, and only for what it lacks.
    repeat(&mut client, &["MULTI"], 0..1);
    repeat(&mut client, &["SETRANGE near 10000000 #"], 0..10);
    assert!(client.call("EXEC").expect("an answer").items().iter().all(|reply| reply.integer().is_some()));
    assert_eq!(client.call("DBSIZE").expect("DBSIZE").integer(), Some(1_001));
}

#[test]
fn short_requests_that_write_much_keep_to_the_limit() {
    const LIMIT: u64 = 96 << 20;
    let _alone = alone();
    let cluster =
        Cluster::start_with(1, &["--maxmemory", &LIMIT.to_string(), "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, mut keys) = (cluster.client(0), 0);
    // Short values take longest to go.
    while client.figure("evicted_keys") == 0 {
        repeat(&mut client, &[&format!("SET # {}", "v".repeat(100))], keys..keys + 10_000);
        keys += 10_000;
    }
    std::thread::scope(|scope| {
        for first in (0..3_000).step_by(100) {
            let mut writer = cluster.client(0);
            writer.patience(Duration::from_secs(30)).expect("a socket");
            scope.spawn(move || {
                (first..first + 100)
                    .step_by(4)
                    .for_each(|at| repeat(&mut writer, &["SETRANGE long:# 50000 v"], at..at + 4))
            });
        }
    });
    let used = client.figure("used_memory_peak");
    assert!(used < LIMIT / 100 * 110, "{used} bytes were used with a limit of {LIMIT}");
}

#[test]
fn subscriptions_and_keys_that_are_waited_for_count_as_their_clients_memory() {
    let cluster = Cluster::start_with(1, &["--maxmemory-clients", "4mb"]);
    let names: String = (0..50_000).map(|name| format!(" {{q}}{name}")).collect();
    for (closed, line) in (1..).zip([format!("SUBSCRIBE{names}"), format!("BLPOP{names} 0")]) {
        let mut client = cluster.client(0);
        client.send(&request(&line)).expect("it is sent");
        // It reads all that it is sent, so replies are not what it is closed for.
        while client.reply().is_ok() {}
        wait::so("it is closed", || cluster.figure("evicted_clients") == closed);
    }
}

#[test]
fn of_commands_that_waited_one_after_the_other_only_the_last_is_remembered() {
    let cluster = Cluster::start(2);
    let mut client = cluster.client(0);
    repeat(&mut client, &["RPUSH # x", "BLPOP # 1"], 0..2_000);
    for key in 0..200 {
        repeat(&mut cluster.client(0), &["RPUSH # x", "BLPOP # 1"], key..key + 1);
    }
    // One at each node; they are looked at when they are more than twice as many as were left.
    wait::so("the others are forgotten", || (2..=4).contains(&cluster.figure("commands_served_remembered")));
}

#[test]
fn connections_keep_nothing_of_large_values_that_are_gone() {
    let cluster = Cluster::start(2);
    let resident_mib = || (resident_bytes(cluster.pid(0)) + resident_bytes(cluster.pid(1))) >> 20;
    let (value, empty) = (vec![b'v'; 16 << 20], resident_mib());
    // Some keys are of the other node.
    let mut clients: Vec<_> = (0..16).map(|_| cluster.client(0)).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        assert!(client.call_bytes(&[b"SET", number.to_string().as_bytes(), &value]).expect("SET").is_ok());
    }
    assert!(cluster.client(0).call("FLUSHALL").expect("FLUSHALL").is_ok());
    wait::until("memory is given back", Duration::from_secs(20), || {
        let more = resident_mib().saturating_sub(empty);
        if more < 40 { Ok(()) } else { Err(format!("{more} MiB more are resident than at first")) }
    });
}

#[test]
fn a_long_item_that_has_left_its_list_is_given_back_by_the_copy_too() {
    let cluster = Cluster::start(2);
    let resident_mib = || (resident_bytes(cluster.pid(0)) + resident_bytes(cluster.pid(1))) >> 20;
    let (mut client, item, empty) = (cluster.client(0), vec![b'i'; 64 << 20], resident_mib());
    assert_eq!(client.call_bytes(&[b"RPUSH", b"list", &item, b"last"]).expect("RPUSH").integer(), Some(2));
    assert_eq!(client.call("LPOP list").expect("LPOP").text().len(), item.len());
    wait::so("memory is given back", || resident_mib() < empty + 40);
}

#[test]
fn a_value_does_not_keep_the_buffer_of_a_longer_request_before_it() {
    let cluster = Cluster::start(1);
    let (mut client, value) = (cluster.client(0), vec![b'v'; 4 << 20]);
    let empty = resident_bytes(cluster.pid(0));
    for key in 0..40 {
        assert!(client.call_bytes(&[b"SET", &value]).expect("an answer").error().is_some());
        assert!(client.call_bytes(&[b"SET", &[key], &value[..300_000]]).expect("SET").is_ok());
    }
    wait::so("values of 12 MiB take less than 50", || resident_bytes(cluster.pid(0)) < empty + (50 << 20));
}

#[test]
fn commands_that_wait_at_another_node_keep_no_buffers_of_what_came_with_them() {
    let cluster = Cluster::start(2);
    let key = (0..).map(|number| format!("key:{number}")).find(|key| cluster.primary_of(key) == 1);
    let (key, value) = (key.expect("every node is primary of some keys"), vec![b'v'; 1 << 20]);
    let (mut writer, empty) = (cluster.client(0), resident_bytes(cluster.pid(1)));
    let mut waiters: Vec<_> = (0..200).map(|_| cluster.client(0)).collect();
    for waiter in &mut waiters {
        assert!(writer.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").is_ok());
        waiter.send(&request(&format!("BLPOP {{{key}}}queue 0"))).expect("it is sent");
    }
    wait::so("all wait", || cluster.figure("commands_waiting") == 200);
    wait::so("they take less than 40 MiB", || resident_bytes(cluster.pid(1)) < empty + (40 << 20));
}

#[test]
fn a_large_value_is_resident_once_also_with_options_behind_it() {
    let cluster = Cluster::start(1);
    let (mut client, value) = (cluster.client(0), vec![b'v'; 64 << 20]);
    let empty = client.figure("used_memory_rss_peak");
    assert!(client.call_bytes(&[b"SET", b"k", &value, b"EX", b"100", b"NX"]).expect("SET").is_ok());
    let more_mib = (client.figure("used_memory_rss_peak") - empty) >> 20;
    assert!(more_mib < 96, "{more_mib} MiB for a value of 64");
}

#[test]
fn backlogs_keep_no_pages_of_values_that_are_gone() {
    const KEYS: usize = 190_000;
    let _alone = alone();
    let cluster = Cluster::start(2);
    let (mut client, empty) = (cluster.client(0), resident_bytes(cluster.pid(0)));
    // Values take as much as backlogs do in the end, so that they stand in the same pages.
    let set = |number: usize| vec![b"SET".to_vec(), format!("key:{number}").into_bytes(), vec![b'v'; 500]];
    for first in (0..KEYS).step_by(500) {
        let sets: Vec<_> = (first..first + 500).map(set).collect();
        assert!(client.pipeline(&sets).expect("replies").iter().all(|reply| reply.is_ok()));
    }
    assert!(client.call("FLUSHALL").expect("FLUSHALL").is_ok());
    wait::until("memory is given back", Duration::from_secs(20), || {
        let more_mib = resident_bytes(cluster.pid(0)).saturating_sub(empty) >> 20;
        if more_mib < 18 { Ok(()) } else { Err(format!("{more_mib} MiB more are resident than at first")) }
    });
}

#[test]
fn a_full_node_has_the_room_of_a_few_deleted_keys_again() {
    const KEYS: usize = 100_000;
    let _alone = alone();
    // With few partitions, segments are as large as in a large node.
    let cluster = Cluster::start_with(1, &["--partitions", "64", "--maxmemory-policy", "noeviction"]);
    let mut client = cluster.client(0);
    repeat(&mut client, &[&format!("SET # {}", "v".repeat(200))], 0..KEYS);
    let full = client.figure("used_memory_dataset");
    assert!(client.call(&format!("CONFIG SET maxmemory {full}")).expect("a reply").is_ok());
    repeat(&mut client, &["DEL #"], 0..KEYS / 14);
    wait::so("most of it is free", || client.figure("used_memory_dataset") < full - full / 25);
}

#[test]
fn a_small_collection_with_a_long_item_or_a_deadline_takes_little() {
    let (cluster, long) = (Cluster::start(1), "x".repeat(100));
    let mut client = cluster.client(0);
    for line in [&format!("HSET k a 1 b {long}"), &format!("SADD k a {long}"), "HSETEX k EX 999 FIELDS 1 a b"]
    {
        repeat(&mut client, &["DEL k", line], 0..1);
        let bytes = client.call("MEMORY USAGE k").expect("a reply").integer();
        assert!(bytes.is_some_and(|bytes| bytes < 250), "{line}: {bytes:?}");
    }
}

#[test]
fn it_is_told_for_how_long_expired_keys_were_not_looked_for() {
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    for is_active in [false, true] {
        assert!(
            client
                .call(&format!("DEBUG SET-ACTIVE-EXPIRE {}", u8::from(is_active)))
                .expect("a reply")
                .is_ok()
        );
        wait::so("the lag follows", || (client.figure("expiry_lag_ms") < 2000) == is_active);
    }
}
