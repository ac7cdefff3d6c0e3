//! Values that are longer than the tenth which may be resident above the limit.

use std::time::Duration;

use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, encode};
use korum_tests::harness::wait::so;

use super::{OUT_OF_MEMORY, fill};

const LIMIT: u64 = 256 << 20;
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

/// A connection to a node that has the limit from now on.
fn limit(cluster: &Cluster, node: usize, policy: &str) -> Connection {
    let mut client = cluster.client(node);
    client.patience(Duration::from_secs(30)).expect("a socket");
    let settings = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {policy}");
    assert!(client.call(&settings).expect("CONFIG").is_ok());
    client
}

fn fill_with_long_values(client: &mut Connection) {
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
    let [peak, used] = ["used_memory_rss_peak", "used_memory"].map(|name| cluster.client(full).figure(name));
    assert!(peak < LIMIT / 100 * 110, "{peak} bytes were resident with a limit of {LIMIT}");
    assert!(used > LIMIT / 2, "far more has gone than had to: {used} bytes are used of {LIMIT}");
}
