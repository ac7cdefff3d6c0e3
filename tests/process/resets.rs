//! A link that is reset while a write waits for it.

use std::thread;
use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::request;
use korum_tests::harness::{alone, wait};

#[test]
fn the_write_is_answered_though_its_partition_is_never_without_later_ones() {
    let _alone = alone();
    let cluster = Cluster::start_networked(3, &["--replication", "3"]);
    let (key, network) = (cluster.key_of("busy", 0), cluster.network());
    let (mut strong, mut hasty) = (cluster.client(0), cluster.client(0));
    assert!(hasty.call("KORUM CONSISTENCY async").expect("a reply").is_ok());
    strong.patience(PATIENCE).expect("a socket");
    hasty.patience(PATIENCE).expect("a socket");

    network.set(0, 1, Way::Stalled);
    strong.send(&request(&format!("INCR {key}"))).expect("a request");
    wait::so("it has run", || hasty.call(&format!("GET {key}")).expect("GET").text() == "1");
    let dials = network.dials(0, 1);
    network.set(0, 1, Way::Cut);
    wait::so("the link has ended", || network.dials(0, 1) > dials);
    network.set(0, 1, Way::Slow(Duration::from_millis(20)));

    let answer = thread::spawn(move || strong.reply().expect("a reply"));
    while !answer.is_finished() {
        hasty.call(&format!("INCR {key}")).expect("INCR");
    }
    assert_eq!(answer.join().expect("a thread").text(), "1");
}
