//! The memory limit of nodes that have copies of each other's keys.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, Reply, encode};
use korum_tests::harness::wait::Ends;
use korum_tests::harness::{alone, wait};

use super::{ROOM, fill, limited};

/// The answer where another node has no room for its copy.
const NO_ROOM_THERE: &str =
    "OOM command not allowed when used memory > 'maxmemory' on another node that has a copy.";

#[test]
fn copies_follow_what_is_evicted() {
    let mut cluster = Cluster::start(3);
    let mut clients = limited(&cluster, "allkeys-lru", 3);
    assert_eq!(fill(&mut clients[0], "k", 45_000, &[]), []);
    assert!(clients.iter_mut().map(|client| client.figure("evicted_keys")).sum::<u64>() > 8_000);
    for client in &mut clients {
        let (used, limit) = (client.figure("used_memory"), client.figure("maxmemory"));
        assert!(used * 100 < limit * 106, "{used} bytes used with a limit of {limit}");
    }
    // A key is either everywhere or gone: what a node serves after another died is what there was.
    let before: Vec<bool> = (0..45_000).step_by(97).map(|number| is_there(&mut clients[0], number)).collect();
    cluster.kill(2);
    let began = Instant::now();
    wait::until("the others serve", Duration::from_secs(10), || {
        let is_served = (0..300)
            .all(|number| clients[0].call(&format!("EXISTS k:{number}")).expect("EXISTS").error().is_none());
        if is_served { Ok(()) } else { Err(format!("not after {:?}", began.elapsed())) }
    });
    let after: Vec<bool> = (0..45_000).step_by(97).map(|number| is_there(&mut clients[0], number)).collect();
    let lost = before.iter().zip(&after).filter(|(before, after)| **before && !**after).count();
    // A survivor has more to hold now, and may evict some more.
    let evicted_since = before.iter().filter(|it| **it).count() / 3;
    assert!(lost <= evicted_since, "{lost} of {} are gone", before.len());
    assert!(
        before.iter().zip(&after).all(|(before, after)| *before || !*after),
        "what was evicted has come back"
    );
}

fn is_there(client: &mut Connection, number: usize) -> bool {
    client.call(&format!("EXISTS k:{number}")).expect("EXISTS").integer() == Some(1)
}

#[test]
fn primaries_make_room_for_a_node_that_only_has_copies() {
    let cluster = Cluster::start_with(3, &["--replication", "3"]);
    let mut clients: Vec<Connection> = (0..3).map(|node| cluster.client(node)).collect();
    for client in &mut clients {
        assert!(client.call("CONFIG SET maxmemory-policy allkeys-lru").expect("CONFIG").is_ok());
    }
    let limit = (clients[2].figure("used_memory") + ROOM).min(2 * ROOM);
    assert!(clients[2].call(&format!("CONFIG SET maxmemory {limit}")).expect("CONFIG").is_ok());
    let tags = (0..).map(|tag| format!("{{{tag}}}")).filter(|tag| cluster.primary_of(tag) != 2);
    let tags: Vec<String> = tags.take(8).collect();
    for tag in &tags {
        assert_eq!(fill(&mut clients[0], tag, 5_000, &[]).first(), None);
        let used = clients[2].figure("used_memory");
        assert!(used * 100 < limit * 105, "{used} bytes used with a limit of {limit}");
    }
    let evicted: Vec<u64> = clients.iter_mut().map(|client| client.figure("evicted_keys")).collect();
    assert!(evicted[0] + evicted[1] > 20_000 && evicted[2] == 0, "{evicted:?}");
    // No more goes than must.
    let used = clients[2].figure("used_memory");
    assert!(used * 100 > limit * 90, "{used} bytes used with a limit of {limit}");

    for client in &mut clients {
        assert!(client.call("CONFIG SET maxmemory-policy noeviction").expect("CONFIG").is_ok());
    }
    let refused = fill(&mut clients[0], &tags[0], 10_000, &[]);
    assert!(refused.len() > 2_000, "{} were refused", refused.len());
    assert!(refused.iter().all(|reply| reply.error() == Some(NO_ROOM_THERE)), "{:?}", refused[0]);
    // Whoever deletes may write again, soon also where another node is the primary.
    for tag in &tags {
        let keys = (0..5_000).map(|number| vec![b"DEL".to_vec(), format!("{tag}:{number}").into_bytes()]);
        clients[0].pipeline(&keys.collect::<Vec<_>>()).expect("DEL");
    }
    wait::until("there is room again", Duration::from_secs(1), || {
        let refused = fill(&mut clients[0], &tags[0], 100, &[]).len();
        if refused == 0 { Ok(()) } else { Err(format!("{refused} of 100 are refused")) }
    });
}

#[test]
fn many_writers_of_long_values_do_not_outrun_what_a_replica_asks_for() {
    outrun_a_replica(100_000, "strong");
}

#[test]
fn writers_of_large_values_that_wait_for_no_replica_keep_to_its_credit() {
    outrun_a_replica(500_000, "async");
}

#[test]
fn so_do_writers_of_values_that_are_not_large() {
    outrun_a_replica(100_000, "async");
}

fn outrun_a_replica(value_bytes: usize, consistency: &str) {
    const LIMIT: u64 = 64 << 20;
    let flags = ["--maxmemory-policy", "allkeys-lru", "--replication", "2", "--consistency", consistency];
    let cluster = Cluster::start_with(2, &flags);
    assert!(cluster.client(1).call(&format!("CONFIG SET maxmemory {LIMIT}")).expect("CONFIG").is_ok());
    let tags = (0..).map(|tag| format!("{{{tag}}}")).filter(|tag| cluster.primary_of(tag) == 0);
    let writers: Vec<_> = tags.take(8).map(|tag| (tag, cluster.client(0))).collect();
    thread::scope(|scope| {
        for (tag, mut client) in writers {
            scope.spawn(move || {
                for round in 0..10_000_000 / value_bytes {
                    let set = |at| {
                        vec![b"SET".to_vec(), format!("{tag}:{round}:{at}").into(), vec![b'v'; value_bytes]]
                    };
                    let replies = client.pipeline(&[0, 1, 2, 3].map(set)).expect("writes");
                    assert!(replies.iter().all(Reply::is_ok), "{replies:?}");
                }
            });
        }
    });
    let peak = cluster.client(1).figure("used_memory_peak");
    assert!(peak < LIMIT / 100 * 115, "{peak} bytes were used with a limit of {LIMIT}");
}

#[test]
fn short_writes_leave_a_long_one_the_room_that_is_made_for_it() {
    let _alone = alone();
    let flags = ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru", "--replication", "2"];
    let cluster = Cluster::start_with(3, &flags);
    let keys = (0..).map(|number| format!("long:{number}")).filter(|key| cluster.primary_of(key) == 1);
    let (is_over, value) = (AtomicBool::new(false), vec![b'v'; 3_000_000]);
    thread::scope(|scope| {
        let _ends = Ends(&is_over);
        for writer in 0..24 {
            let (mut client, is_over) = (cluster.client(writer % 3), &is_over);
            scope.spawn(move || {
                for round in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    fill(&mut client, &format!("{writer}:{round}"), 100, &[]);
                }
            });
        }
        let mut client = cluster.client(0);
        wait::until("the nodes are full", Duration::from_secs(60), || {
            if cluster.figure("evicted_keys") > 30_000 {
                Ok(())
            } else {
                Err("few keys have gone".to_owned())
            }
        });
        for key in keys.take(8) {
            assert_eq!(client.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").error(), None);
        }
    });
}

#[test]
fn copies_wait_for_a_node_that_has_no_room_and_go_on_when_it_has() {
    let mut cluster = Cluster::start(3);
    let mut clients = [0, 1].map(|node| cluster.client(node));
    assert_eq!(fill(&mut clients[0], "k", 90_000, &[]), []);
    // Each of the two that stay is to get 30 MB more.
    let limit = clients[0].figure("used_memory") + (4 << 20);
    let settings = format!("CONFIG SET maxmemory {limit} maxmemory-policy noeviction");
    for node in 0..3 {
        assert!(cluster.client(node).call(&settings).expect("CONFIG").is_ok());
    }
    assert_eq!(clients[0].call(&format!("KORUM DRAIN {}", cluster.id(2))).expect("DRAIN").error(), None);
    wait::until("operators are told", Duration::from_secs(30), || {
        let is_told = (0..3).any(|node| cluster.log(node).contains("has no room for them"));
        if is_told { Ok(()) } else { Err("no log says so".to_owned()) }
    });
    for client in &mut clients {
        let used = client.figure("used_memory");
        assert!(used < limit / 100 * 110, "{used} bytes used with a limit of {limit}");
        assert_eq!(client.call("DBSIZE").expect("DBSIZE").integer(), Some(90_000));
    }

    for client in &mut clients {
        assert!(client.call("CONFIG SET maxmemory 0").expect("CONFIG").is_ok());
    }
    assert!(cluster.wait_ended(2, Duration::from_secs(60)), "the node has not left");
    assert_eq!(clients[1].call("DBSIZE").expect("DBSIZE").integer(), Some(90_000));
}

#[test]
fn nodes_with_the_same_limit_lose_about_the_same() {
    let flags = ["--maxmemory", "50mb", "--maxmemory-policy", "volatile-lru", "--replication", "2"];
    let cluster = Cluster::start_with(2, &flags);
    let mut client = cluster.client(0);
    let value = vec![b'v'; 20_000];
    for number in 0..10_000 {
        let name = format!("k:{number}").into_bytes();
        let reply = client.call_bytes(&[b"SET", &name, &value, b"EX", b"10000"]).expect("SET");
        assert!(reply.is_ok(), "{number}: {reply:?}");
    }
    let own = |node| cluster.cluster_port(node).call("DBSIZE").expect("DBSIZE").integer().unwrap_or(0);
    let (first, second) = (own(0), own(1));
    assert!(first < 3 * second && second < 3 * first, "{first} and {second} keys are left");
}

#[test]
fn backlogs_leave_a_small_limit_to_the_keys_also_when_it_is_set_later() {
    const LIMIT: u64 = 1 << 20;
    let flags = ["--maxmemory-policy", "allkeys-lru", "--replication", "2", "--partitions", "64"];
    let cluster = Cluster::start_with(2, &flags);
    let mut client = cluster.client(0);
    // Each write is remembered in 8 bytes: these take more than the limit.
    let write = |client: &mut Connection| {
        let set = |number| vec![b"SET".to_vec(), format!("k:{number}").into_bytes(), b"v".to_vec()];
        let sets: Vec<_> = (0..1_000).map(set).collect();
        for _ in 0..LIMIT / 8 / 1_000 + 1 {
            assert!(client.pipeline(&sets).expect("writes").iter().all(Reply::is_ok));
        }
    };
    write(&mut client);
    assert!(client.figure("mem_replication_backlog") > LIMIT);
    let limit = format!("CONFIG SET maxmemory {LIMIT} GLOBAL");
    assert!(client.call(&limit).expect("CONFIG").is_ok());
    wait::until("backlogs are shorter", Duration::from_secs(10), || {
        let bytes = cluster.figure("mem_replication_backlog");
        if bytes <= 2 * LIMIT / 16 { Ok(()) } else { Err(format!("they take {bytes} bytes")) }
    });
    write(&mut client);
    assert_eq!(client.call("DBSIZE").expect("DBSIZE").integer(), Some(1_000));
}

#[test]
fn room_is_made_for_a_long_copy_while_it_arrives() {
    let more_mib = resident_for_a_value_through_the_other_node(0);
    assert!(more_mib < 48, "{more_mib} MiB more for a value of 64");
}

#[test]
fn so_it_is_for_a_long_write_that_is_forwarded() {
    let more_mib = resident_for_a_value_through_the_other_node(1);
    assert!(more_mib < 48, "{more_mib} MiB more for a value of 64");
}

#[test]
fn a_long_write_that_stops_on_its_way_keeps_no_room() {
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &["--maxmemory-policy", "allkeys-lru", "--replication", "1"]);
    let (mut other, mut full) = (cluster.client(0), cluster.client(1));
    let mut keys = (0..).map(|number| format!("k:{number}")).filter(|key| cluster.primary_of(key) == 1);
    let mut value = vec![b'v'; 24 << 20];
    value[12 << 20..][..20].copy_from_slice(b"stop stop stop stop ");
    let request = encode(&[b"SET", keys.next().expect("a key").as_bytes(), &value]);
    assert!(full.call("CONFIG SET maxmemory 128mb").expect("CONFIG").is_ok());
    let mut used_after_writing = |count| {
        for key in keys.by_ref().take(count) {
            assert!(full.call_bytes(&[b"SET", key.as_bytes(), &value[..900_000]]).expect("SET").is_ok());
        }
        full.figure("used_memory") >> 20
    };
    used_after_writing(150);
    cluster.network().hold_back(b"stop");
    other.send(&request).expect("the request");
    wait::so("room is made", || used_after_writing(0) < 112);
    wait::so("others get that room", || used_after_writing(4) > 120);
}

/// By how many MiB the most that a full node has had resident rises, when a key with this primary gets 64 MiB.
fn resident_for_a_value_through_the_other_node(primary: usize) -> u64 {
    let _alone = alone();
    // The value must stay: as its primary's only key, it would go for the few bytes that a full replica asks for.
    let cluster = Cluster::start_with(2, &["--maxmemory-policy", "volatile-lru", "--replication", "2"]);
    let keys_of = |node| {
        let cluster = &cluster;
        (0..).map(|number| format!("k:{number}")).filter(move |key| cluster.primary_of(key) == node)
    };
    let (mut other, mut full) = (cluster.client(0), cluster.client(1));
    assert!(full.call("CONFIG SET maxmemory 256mb").expect("CONFIG").is_ok());
    let value = vec![b'v'; 64 << 20];
    for key in keys_of(1).skip(1).take(300) {
        assert!(
            full.call_bytes(&[b"SETEX", key.as_bytes(), b"900", &value[..900_000]]).expect("SET").is_ok()
        );
    }
    assert!(full.figure("evicted_keys") > 0);
    let (before, key) = (full.figure("used_memory_rss_peak"), keys_of(primary).next().expect("a key"));
    assert!(other.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").is_ok());
    assert_eq!(full.call(&format!("STRLEN {key}")).expect("STRLEN").integer(), Some(64 << 20));
    let (used, limit) = (full.figure("used_memory"), full.figure("maxmemory"));
    assert!(used > limit / 10 * 9, "room was made twice: {used} bytes are used of {limit}");
    full.figure("used_memory_rss_peak").saturating_sub(before) >> 20
}
