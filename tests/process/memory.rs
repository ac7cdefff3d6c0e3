//! Memory that data has left goes back to the system.

use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, resident_bytes};
use korum_tests::harness::{alone, wait};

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
