//! The few values that are left of many keep no pages, whatever they consist of.

use korum_tests::harness::cluster::{Cluster, resident_bytes};
use korum_tests::harness::{alone, wait};

use crate::memory::repeat;

const FILLED_BYTES: u64 = 64 << 20;

#[test]
fn streams_their_groups_and_deadlines_of_fields_are_moved_together() {
    let _alone = alone();
    let fields = |value: &str| String::from_iter((0..40).map(|field| format!(" field{field}{value}")));
    let shapes: [&[&str]; 2] = [
        &["XADD # * a b", "XGROUP CREATE # g 0", "XREADGROUP GROUP g c STREAMS # >"],
        &[&format!("HSET #{}", fields(" v")), &format!("HEXPIRE # 1000 FIELDS 40{}", fields(""))],
    ];
    for lines in shapes {
        let cluster = Cluster::start_with(1, &["--maxmemory", "120mb"]);
        let (mut client, mut keys, empty) = (cluster.client(0), 0, resident_bytes(cluster.pid(0)));
        while client.figure("used_memory_dataset") < FILLED_BYTES {
            repeat(&mut client, lines, keys..keys + 1_000);
            keys += 1_000;
        }
        repeat(&mut client, &["DEL #1 #2 #3 #4 #5 #6 #7 #8 #9"], 0..keys / 10);
        wait::so("the tenth that is left takes less than a third", || {
            resident_bytes(cluster.pid(0)) < empty + FILLED_BYTES / 3
        });
    }
}
