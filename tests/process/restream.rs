//! A link breaks while a large collection is written. Its holder is sent again what it has missed; if that is too much it
//! is streamed, and stays a holder if it has the room.

use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::{alone, wait};

const ITEM_BYTES: usize = 2000;
/// Of an item that a link does not keep.
const TOO_LONG: usize = 4 << 20;
/// Some 2 MB a second.
const SLOW: Way = Way::Slow(Duration::from_millis(30));

/// A list whose primary and replica do not lead: what happens between them is nothing to Raft.
struct Scene {
    cluster: Cluster,
    primary: usize,
    replica: usize,
    key: String,
    items: i64,
}

impl Scene {
    fn new(items: i64, flags: &[&str]) -> Self {
        let common = ["--replication", "3", "--partitions", "64", "--request-timeout", "60s"];
        let (cluster, primary, replica) = Cluster::start_with_two_followers(&[&common, flags].concat());
        let (key, mut client) = (cluster.key_of("list", primary), cluster.client(primary));
        let push = format!("RPUSH {key}{}", format!(" {}", "v".repeat(ITEM_BYTES)).repeat(20));
        (0..items / 20).for_each(|_| assert_eq!(client.call(&push).expect("RPUSH").error(), None));
        Self { cluster, primary, replica, key, items }
    }

    fn client(&self) -> Connection {
        let client = self.cluster.client(self.primary);
        client.patience(PATIENCE).expect("a socket");
        client
    }

    fn length_at(&self, node: usize) -> Option<i64> {
        let mut copy = self.cluster.cluster_port(node);
        assert!(copy.call("READONLY").expect("READONLY").is_ok());
        copy.call(&format!("LLEN {}", self.key)).expect("LLEN").integer()
    }

    fn set(&self, way: Way) {
        self.cluster.network().set_between(&[self.primary], &[self.replica], way);
    }

    fn cut(&self) {
        self.set(Way::Cut);
        wait::so("one link is left", || {
            self.cluster.client(self.primary).metric("korum_replication_pending_bytes").len() == 1
        });
    }

    fn has_dropped(&self) -> bool {
        self.cluster.log(self.primary).contains("stop being holders")
    }

    /// Loses a write on its way, which `heal` opens again; returns when that write and a read behind it are answered.
    fn lose_a_write(&self, bytes: usize, heal: impl FnOnce()) {
        let (mut first, push) = (self.client(), format!("RPUSH {} {}", self.key, "i".repeat(bytes)));
        let leader = 3 - self.primary - self.replica;
        self.set(Way::Stalled);
        first.send(&request(&push)).expect("RPUSH");
        wait::so("it has run", || self.length_at(leader) > Some(self.items));
        self.cut();
        heal();
        assert_eq!(
            self.client().call(&format!("LLEN {}", self.key)).expect("LLEN").integer(),
            Some(self.items + 1)
        );
        assert_eq!(first.reply().expect("RPUSH").integer(), Some(self.items + 1));
    }
}

#[test]
fn a_holder_is_sent_the_write_that_it_has_missed_and_not_the_collection() {
    let _alone = alone();
    let mut scene = Scene::new(2000, &["--replica-timeout", "60s"]);
    let sent = |scene: &Scene| scene.client().metric("korum_moves_sent_bytes_total")[0] as usize;
    // Copied into a frame, shared with it, and in the large lane.
    for bytes in [4, 100_000, 500_000] {
        let before = sent(&scene);
        scene.lose_a_write(bytes, || scene.set(Way::Open));
        scene.items += 1;
        assert_eq!(scene.length_at(scene.replica), Some(scene.items));
        let again = sent(&scene) - before;
        assert!((bytes..bytes + 1000).contains(&again), "{again} bytes for an item of {bytes}");
    }
    assert!(!scene.has_dropped());
}

#[test]
fn a_holder_whose_stream_takes_longer_than_the_replica_timeout_stays_one() {
    let _alone = alone();
    let scene = Scene::new(8000, &["--replica-timeout", "6s"]);
    let began = Instant::now();
    scene.lose_a_write(TOO_LONG, || scene.set(SLOW));
    assert!(began.elapsed() > Duration::from_secs(6), "the stream was too short to tell");
    assert!(!scene.has_dropped());
}

#[test]
fn a_holder_without_room_for_two_contents_gives_up_the_first() {
    let _alone = alone();
    let scene = Scene::new(25_000, &["--replica-timeout", "60s", "--maxmemory-policy", "noeviction"]);
    let mut replica = scene.cluster.client(scene.replica);
    let limit = replica.figure("used_memory") + (15 << 20);
    assert!(replica.call(&format!("CONFIG SET maxmemory {limit}")).expect("CONFIG").is_ok());
    scene.lose_a_write(TOO_LONG, || scene.set(Way::Open));
    assert!(scene.has_dropped());
    scene.cluster.wait_ready(PATIENCE);
    assert_eq!(scene.length_at(scene.replica), Some(scene.items + 1));
}

#[test]
fn a_holder_whose_streams_are_broken_off_again_and_again_is_dropped() {
    let _alone = alone();
    let scene = Scene::new(8000, &["--replica-timeout", "60s"]);
    let received = || scene.cluster.client(scene.replica).metric("korum_replication_received_bytes_total")[0];
    scene.lose_a_write(TOO_LONG, || {
        for _ in 0..3 {
            let before = received();
            scene.set(SLOW);
            wait::so("a stream has begun", || received() > before + 500_000);
            scene.cut();
        }
        assert!(!scene.has_dropped());
        scene.set(SLOW);
    });
    assert!(scene.has_dropped());
}
