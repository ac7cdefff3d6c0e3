//! Values that are longer than the tenth which may be resident above the limit.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, encode};
use korum_tests::harness::wait::{so, until};

use super::{OUT_OF_MEMORY, fill};

pub(super) const LIMIT: u64 = 256 << 20;
/// Nearly a fifth of it.
const VALUE_BYTES: usize = 48 << 20;

#[test]
fn a_client_is_read_as_room_is_made() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    write_within_the_tenth(&cluster, 0, "large", 0);
}

#[test]
fn so_it_is_where_its_write_is_forwarded_and_comes_back_as_a_copy() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--maxmemory-policy", "allkeys-lru", "--replication", "2"]);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    write_within_the_tenth(&cluster, 0, &cluster.key_of("large", 1), 0);
}

#[test]
fn a_primary_holds_a_copy_back_until_it_has_evicted_for_it() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--maxmemory-policy", "allkeys-lru", "--replication", "2"]);
    let mut replica = limit(&cluster, 1, "allkeys-lru");
    // Short values take longer to go than a large one takes to come, and none is the replica's to evict.
    let mut tags = (0..).map(|tag| format!("{{{tag}}}")).filter(|tag| cluster.primary_of(tag) == 0);
    let mut primary = cluster.client(0);
    while replica.figure("used_memory") < LIMIT / 100 * 99 {
        assert_eq!(fill(&mut primary, &tags.next().expect("a tag"), 2_000, &[]), []);
    }
    write_within_the_tenth(&cluster, 0, &tags.next().expect("a tag"), 1);
}

#[test]
fn no_key_goes_for_what_is_only_announced_or_is_no_write_of_a_user_who_may_write() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    let value = vec![b'v'; VALUE_BYTES];
    for number in 0..4 {
        assert!(client.call_bytes(&[b"SET", &[number], &value]).expect("SET").is_ok());
    }
    assert!(client.figure("used_memory") + VALUE_BYTES as u64 > LIMIT + LIMIT / 64, "no other one fits");

    let (mut silent, read) = (cluster.client(0), client.figure("total_net_input_bytes"));
    silent.send(&encode(&[b"SET", b"k", &value])[..1 << 20]).expect("the begin");
    so("it is read", || client.figure("total_net_input_bytes") >= read + (1 << 20));
    assert_eq!(client.call_bytes(&[b"HEXISTS", b"none", &value]).expect("HEXISTS").integer(), Some(0));
    assert!(client.call("ACL SETUSER reader on nopass ~* +@read").expect("ACL").is_ok());
    let mut reader = cluster.client(0);
    assert!(reader.call("AUTH reader any").expect("AUTH").is_ok());
    assert!(reader.call_bytes(&[b"SET", b"k", &value]).expect("SET").text().starts_with("NOPERM"));
    assert_eq!(client.figure("evicted_keys"), 0);
}

#[test]
fn where_no_key_may_go_it_is_refused_and_its_room_is_free_again() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "volatile-lru");
    let value = vec![b'v'; VALUE_BYTES];
    let replies = [0, 1, 2, 3, 4].map(|key| client.call_bytes(&[b"SET", &[key], &value]).expect("SET"));
    assert_eq!(replies.each_ref().map(|reply| reply.error()), [None, None, None, None, Some(OUT_OF_MEMORY)]);
    assert!(client.call("SET short value").expect("SET").is_ok());
}

#[test]
fn without_room_it_is_skipped_and_what_comes_behind_it_runs() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    fill_without_eviction(&mut client, "k");
    // A node that lost its place in the value would find commands there.
    let value = b"\r\n*1\r\n$8\r\nFLUSHALL\r\n".repeat(1_400_000);
    let set = encode(&[b"SET", b"large", &value, b"EX", b"100"]);
    let pairs = encode(&[b"MSET", b"a", &value, b"b", &value]);
    let requests =
        [&set[..], &pairs, b"MULTI\r\n", &set, b"EXEC\r\nCLIENT REPLY SKIP\r\n", &set, b"EXISTS k:0\r\n"];
    requests.into_iter().for_each(|bytes| client.send(bytes).expect("requests"));
    let replies = [(); 6].map(|()| client.reply().expect("a reply"));
    assert_eq!([0, 1, 3].map(|at| replies[at].error()), [Some(OUT_OF_MEMORY); 3]);
    assert!(replies[4].text().starts_with("EXECABORT"), "{:?}", replies[4]);
    assert_eq!(replies[5].integer(), Some(1));

    client.send(&set[..set.len() - 19]).expect("all up to the value's end");
    client.send(b"no end").expect("more");
    assert!(client.reply().expect("a reply").text().starts_with("ERR Protocol error"));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn so_it_is_by_a_full_primary_that_it_is_forwarded_to() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "1"]);
    let tag = (0..).map(|tag| format!("{{{tag}}}")).find(|tag| cluster.primary_of(tag) == 1).expect("a tag");
    fill_without_eviction(&mut limit(&cluster, 1, "noeviction"), &tag);
    let mut client = cluster.client(0);
    let reply = client.call_bytes(&[b"SET", tag.as_bytes(), &vec![b'v'; VALUE_BYTES]]).expect("SET");
    assert_eq!(reply.error(), Some(OUT_OF_MEMORY));
    assert_eq!(client.call(&format!("EXISTS {tag} {tag}:0")).expect("EXISTS").integer(), Some(1));
    assert_within_the_tenth(&cluster, 1);
}

#[test]
fn writers_that_wait_for_room_get_over_a_node_that_stops_and_one_that_dies() {
    const WRITERS: usize = 4;
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, &["--replication", "2"]);
    let mut clients = [0, 1, 2].map(|node| limit(&cluster, node, "allkeys-lru"));
    assert_eq!(fill(&mut clients[0], "short", 330_000, &[]), []);
    let (written, is_over) = ([const { AtomicUsize::new(0) }; WRITERS], AtomicBool::new(false));
    let writers = [0, 1, 0, 1].map(|node| limit(&cluster, node, "allkeys-lru"));
    let all_get_on = |what| {
        let before = written.each_ref().map(|count| count.load(Relaxed));
        until(what, Duration::from_secs(90), || {
            let have = written.iter().zip(before).all(|(count, before)| count.load(Relaxed) > before + 1);
            if have { Ok(()) } else { Err(format!("{written:?} after {before:?}")) }
        });
    };
    thread::scope(|scope| {
        for (number, mut client) in writers.into_iter().enumerate() {
            let (written, is_over, value) = (&written[number], &is_over, vec![b'v'; VALUE_BYTES / 4]);
            let (name, end) = (["SET", "SADD"][number / 2], Instant::now() + Duration::from_secs(300));
            scope.spawn(move || {
                for key in (0..).map(|at| format!("{number}:{at}")) {
                    let reply =
                        client.call_bytes(&[name.as_bytes(), key.as_bytes(), &value]).expect("a reply");
                    written.fetch_add(reply.error().is_none().into(), Relaxed);
                    if is_over.load(Relaxed) || Instant::now() > end {
                        break;
                    }
                }
            });
        }
        all_get_on("at first");
        cluster.pause(2);
        all_get_on("while a node is stopped");
        cluster.resume(2);
        all_get_on("when it goes on");
        cluster.kill(2);
        all_get_on("when it is dead");
        is_over.store(true, Relaxed);
    });
    // Room that stayed taken for what was under way would be missing now.
    assert_eq!(fill(&mut clients[0], "again", 250_000, &[]), []);
    let used = clients[0].figure("used_memory");
    assert!(used > LIMIT / 100 * 93, "{used} bytes are used of {LIMIT}");
}

pub(super) fn fill_without_eviction(client: &mut Connection, name: &str) {
    let value = vec![b'v'; 900_000];
    let is_refused =
        |key: String| !client.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").is_ok();
    assert!((0..300).map(|number| format!("{name}:{number}")).any(is_refused));
}

/// A connection to a node that has the limit from now on.
pub(super) fn limit(cluster: &Cluster, node: usize, policy: &str) -> Connection {
    let mut client = cluster.client(node);
    client.patience(Duration::from_secs(30)).expect("a socket");
    let settings = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {policy}");
    assert!(client.call(&settings).expect("CONFIG").is_ok());
    client
}

pub(super) fn fill_with_long_values(client: &mut Connection) {
    let value = vec![b'v'; 900_000];
    for key in (0..300).map(|number| format!("k:{number}")) {
        assert!(client.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").is_ok());
    }
}

/// Writes a value through one node, and demands of the `full` one that it has kept to its limit.
fn write_within_the_tenth(cluster: &Cluster, through: usize, key: &str, full: usize) {
    let mut client = cluster.client(through);
    client.patience(Duration::from_secs(30)).expect("a socket");
    let reply = client.call_bytes(&[b"SET", key.as_bytes(), &vec![b'v'; VALUE_BYTES]]).expect("SET");
    assert_eq!(reply.error(), None);
    assert_within_the_tenth(cluster, full);
    let used = cluster.client(full).figure("used_memory");
    assert!(used > LIMIT / 2, "far more has gone than had to: {used} bytes are used of {LIMIT}");
}

pub(super) fn assert_within_the_tenth(cluster: &Cluster, node: usize) {
    let peak = cluster.client(node).figure("used_memory_rss_peak");
    assert!(peak < LIMIT / 100 * 110, "{peak} bytes were resident at node {node} with a limit of {LIMIT}");
}
