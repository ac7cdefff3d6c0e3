//! A replica that the leader hears and its primary does not reach: writes go on, and do not pile up for it.

use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::Connection;
use korum_tests::harness::{alone, wait};

/// What a lane of a link holds, and the last writes.
const PENDING_MAX: usize = 51 << 20;
const WRITTEN_BYTES: usize = 2 * PENDING_MAX;

#[test]
fn short_writes_do_not_pile_up_for_a_replica_that_is_not_reached() {
    write_while_cut_off(50_000, "strong");
}

#[test]
fn large_writes_go_on_without_a_replica_that_is_not_reached() {
    write_while_cut_off(1 << 20, "async");
}

#[test]
fn a_replica_that_was_dropped_is_not_waited_for_again_before_it_has_caught_up() {
    let _alone = alone();
    // A cutover would wait for a second, and the next come a quarter of one later.
    wait::assert_quick("the longest write", |_| (longest_write_behind_a_drop(), Duration::from_millis(700)));
}

fn longest_write_behind_a_drop() -> Duration {
    let (cluster, primary, replica) = Cluster::start_with_two_followers(&["--replication", "3"]);
    let (mut client, command) = (cluster.client(primary), format!("INCR {}", cluster.key_of("k", primary)));
    let mut write = || {
        let began = Instant::now();
        assert_eq!(client.call(&command).expect("INCR").error(), None);
        began.elapsed()
    };
    cluster.network().set_between(&[primary], &[replica], Way::Stalled);
    write();
    let end = Instant::now() + Duration::from_secs(3);
    let longest = std::iter::from_fn(|| (Instant::now() < end).then(&mut write)).max().expect("a write");
    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
    longest
}

#[test]
fn a_copy_that_nobody_writes_outlasts_its_link() {
    let _alone = alone();
    let (cluster, primary, replica) = Cluster::start_with_two_followers(&["--replication", "3"]);
    let [first, second, unwritten] = ["a", "b", "c"].map(|name| cluster.key_of(name, primary));
    let mut client = cluster.client(primary);
    let mut write = |key| assert!(client.call(&format!("SET {key} v")).expect("SET").is_ok());
    write(&unwritten);
    cluster.network().set_between(&[primary], &[replica], Way::Stalled);
    write(&first);
    wait::so("the mute link is given up", || cluster.log(primary).contains("nothing is heard of the peer"));
    write(&second);

    let mut copy = cluster.cluster_port(replica);
    assert!(copy.call("READONLY").expect("READONLY").is_ok());
    let mut read = |key| copy.call(&format!("GET {key}")).expect("GET");
    wait::so("the replica knows what it has lost", || read(&second).error().is_some());
    assert_eq!(read(&unwritten).text(), "v");
    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
}

#[test]
fn a_read_waits_once_for_a_node_that_is_not_reached_though_another_one_answers() {
    let _alone = alone();
    wait::assert_quick("the read", |_| {
        let (cluster, asked, unreached) = Cluster::start_with_two_followers(&["--request-timeout", "2s"]);
        let read = format!("MGET {}", [0, 1, 2].map(|node| cluster.key_of("k", node)).join(" "));
        let mut client = cluster.client(asked);
        assert_eq!(client.call(&read).expect("MGET").error(), None);
        cluster.network().set_between(&[asked], &[unreached], Way::Stalled);
        let began = Instant::now();
        assert!(client.call(&read).expect("MGET").error().is_some_and(|it| it.starts_with("CLUSTERDOWN")));
        (began.elapsed(), Duration::from_secs(3))
    });
}

fn write_while_cut_off(value_bytes: usize, consistency: &str) {
    let _alone = alone();
    let (cluster, primary, replica) = Cluster::start_with_two_followers(&[
        "--replication",
        "3",
        "--consistency",
        consistency,
        "--maxmemory",
        "256mb",
    ]);
    let mut keys = (0..).map(|number| format!("k{number}")).filter(|key| cluster.primary_of(key) == primary);
    let [busy, quiet, unwritten] = [(); 3].map(|()| keys.next().expect("a key"));
    let mut client = cluster.client(primary);
    cluster.network().set_between(&[primary], &[replica], Way::Stalled);

    // The last is of a partition that owes nothing, so that its copy was not dropped with the other.
    let written = std::iter::repeat_n(&busy, WRITTEN_BYTES / value_bytes).chain([&quiet]);
    for (number, key) in written.enumerate() {
        let set = vec![b"SET".to_vec(), key.clone().into(), vec![b'v'; value_bytes]];
        let replies = client.pipeline(&[set]).expect("a write");
        assert!(replies[0].is_ok(), "write {number}: {replies:?}");
        if number % 50 == 0 {
            let pending = pending_bytes(&mut client);
            assert!(pending <= PENDING_MAX, "{pending} bytes wait after write {number}");
        }
    }

    let mut copy = cluster.cluster_port(replica);
    assert!(copy.call("READONLY").expect("READONLY").is_ok());
    let length = copy.call(&format!("STRLEN {unwritten}")).expect("STRLEN");
    assert_eq!(length.integer(), Some(0), "a complete copy was dropped: {length:?}");

    cluster.network().heal();
    cluster.wait_ready(PATIENCE);
    for key in [busy, quiet] {
        wait::until("the replica has caught up", PATIENCE, || {
            let length = copy.call(&format!("STRLEN {key}")).expect("STRLEN");
            if length.integer() == Some(value_bytes as i64) { Ok(()) } else { Err(format!("{length:?}")) }
        });
    }
}

/// The most that waits for one peer.
fn pending_bytes(client: &mut Connection) -> usize {
    client.metric("korum_replication_pending_bytes").into_iter().max().expect("a link") as usize
}
