//! Whose keys go while nobody writes, and whether any do.

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::Connection;
use korum_tests::harness::{alone, wait};

use super::{fill, uses_less};

#[test]
fn a_node_that_is_a_little_short_again_and_again_gives_of_its_own_keys_too() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--maxmemory-policy", "allkeys-lru"]);
    let mut short = cluster.client(0);
    assert_eq!(fill(&mut short, "k", 100_000, &[]), []);
    while cluster.figure("evicted_keys") < 30_000 {
        let limit = short.figure("used_memory") / 100 * 99;
        assert!(short.call(&format!("CONFIG SET maxmemory {limit}")).expect("CONFIG").is_ok());
        wait::until("room is made", PATIENCE, || uses_less(&mut short, limit + limit / 1000));
    }
    let own = short.figure("evicted_keys");
    assert!(own > 6000, "it has given {own} of 30,000");
}

#[test]
fn the_reply_that_keys_gathers_pushes_none_out() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory-policy", "allkeys-lru", "--maxmemory-clients", "0"]);
    let (mut client, name) = (cluster.client(0), "n".repeat(1000));
    assert_eq!(fill(&mut client, &name, 40_000, &[]), []);
    let limit = client.figure("used_memory_rss") / 100 * 103;
    assert!(client.call(&format!("CONFIG SET maxmemory {limit}")).expect("CONFIG").is_ok());
    // Such a pattern takes its time.
    client.patience(PATIENCE).expect("a timeout");
    let found = client.call(&format!("KEYS *{}:*", "?".repeat(30))).expect("KEYS").items().len();
    let evicted = client.figure("evicted_keys");
    assert!(found > 39_000 && evicted < 1000, "{found} were found, {evicted} evicted");
}

#[test]
fn under_a_much_lower_limit_no_keys_go_for_the_gaps_that_others_leave() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--maxmemory-policy", "allkeys-lru"]);
    let (mut client, limit) = (cluster.client(0), 96 << 20);
    assert_eq!(fill(&mut client, "k", 250_000, &[]), []);
    assert!(client.call(&format!("CONFIG SET maxmemory {limit}")).expect("CONFIG").is_ok());
    wait::so("memory is given back", || client.figure("used_memory_rss") < limit + limit / 20);
    let keys = |client: &mut Connection| client.call("DBSIZE").expect("DBSIZE").integer().expect("a number");
    let left = keys(&mut client);
    assert_eq!(fill(&mut client, "n", 20_000, &[]), []);
    let fitting = keys(&mut client);
    assert!(left * 100 > fitting * 94, "{left} were left, and {fitting} fit");
}
