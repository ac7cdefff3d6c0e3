//! All nodes are restarted in turn, each when the cluster says that it may be stopped: nobody sees an error.

use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::request;
use korum_tests::harness::writers::{Load, Writers, assert_no_errors, assert_nothing_lost};
use korum_tests::harness::{alone, wait};

#[test]
fn a_rolling_restart_that_asks_first_shows_no_error_and_loses_nothing() {
    let _alone = alone();
    restart_in_turn(&mut Cluster::start(3));
}

#[test]
fn an_upgrade_one_node_after_the_other_shows_no_error_and_loses_nothing() {
    let _alone = alone();
    let mut cluster = Cluster::start_older(3);
    cluster.upgrade();
    restart_in_turn(&mut cluster);
}

#[expect(clippy::print_stdout, reason = "a figure for who reads along")]
fn restart_in_turn(cluster: &mut Cluster) {
    for index in 0..3 {
        wait_safe_to_stop(cluster, index);
        let writers = Writers::start(&cluster.ports_without(index), &load(["r0-", "r1-", "r2-"][index]));
        writers.wait_each(200, PATIENCE);
        let begin = Instant::now();
        assert!(cluster.terminate(index), "SIGTERM is a clean end: exit code 0");
        let ended = begin.elapsed();
        writers.wait_each(1_000, PATIENCE);
        cluster.launch_again(index, false);
        cluster.wait_ready(PATIENCE);
        let histories = writers.stop();
        assert_no_errors(&histories);
        let gap = histories.iter().map(|history| history.gap(begin)).max().expect("writers");
        let writes: usize = histories.iter().map(|history| history.times.len()).sum();
        println!("node {index} ended after {ended:?}; longest gap {gap:?} of {writes} writes");
        assert!(gap < Duration::from_secs(1), "a planned stop held writes up for {gap:?}");
        for port in cluster.ports_without(usize::MAX) {
            let _ = assert_nothing_lost(&histories, port);
        }
    }
}

#[test]
fn a_cluster_that_misses_a_copy_says_no() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    wait_safe_to_stop(&cluster, 0);
    cluster.kill(2);
    wait::until("the other two may not be stopped", PATIENCE, || {
        for index in 0..2 {
            let answer = safe_to_stop(&cluster, 1 - index, &cluster.id(index))?;
            if !answer.starts_with("no: ") || !answer.contains("voters would be left") {
                return Err(answer);
            }
        }
        Ok(())
    });
    cluster.launch_again(2, false);
    wait_safe_to_stop(&cluster, 0);
}

#[test]
fn a_node_that_stops_while_another_is_slow_hands_over_when_that_is_back() {
    stop_the_leader_beside_a_pause(3, |_, _| ());
}

#[test]
fn a_leader_that_stops_hands_over_although_it_is_deposed_while_it_waits_for_a_slow_node() {
    stop_the_leader_beside_a_pause(5, |cluster, leader| {
        let elections =
            || -> usize { (0..5).map(|at| cluster.log(at).matches("this node leads").count()).sum() };
        let before = elections();
        cluster.pause(leader);
        // It may have been deposed already.
        let paused = Instant::now();
        wait::so("another leads", || elections() > before || paused.elapsed() > Duration::from_secs(1));
        cluster.resume(leader);
        std::thread::sleep(Duration::from_millis(200));
    });
}

fn stop_the_leader_beside_a_pause(nodes: usize, meanwhile: impl FnOnce(&Cluster, usize)) {
    let _alone = alone();
    let mut cluster = Cluster::start_with(nodes, &["--lease", "10s", "--partitions", "64"]);
    let leader = cluster.leader();
    let (slow, other) = ((leader + 1) % nodes, (leader + 2) % nodes);
    let key = cluster.key_of("key:", leader);
    let mut client = cluster.client(other);
    assert!(client.call(&format!("SET {key} value")).expect("SET").is_ok());

    cluster.pause(slow);
    cluster.client(leader).send(&request("SHUTDOWN")).expect("it is sent");
    // The fault: longer than it is asked whether it is there.
    std::thread::sleep(Duration::from_millis(400));
    meanwhile(&cluster, leader);
    cluster.resume(slow);
    let resumed = Instant::now();
    assert_eq!(client.call(&format!("GET {key}")).expect("GET"), "value".into());
    assert!(cluster.wait_ended(leader, PATIENCE));
    assert!(resumed.elapsed() < Duration::from_secs(4), "it ended after {:?}", resumed.elapsed());
}

fn load(name: &'static str) -> Load {
    Load { keys: 1_000, name, ..Load::default() }
}

fn wait_safe_to_stop(cluster: &Cluster, index: usize) {
    let id = cluster.id(index);
    wait::until(&format!("node {index} may be stopped"), PATIENCE, || {
        let answer = safe_to_stop(cluster, (index + 1) % 2, &id)?;
        if answer.starts_with("yes: ") { Ok(()) } else { Err(answer) }
    });
}

fn safe_to_stop(cluster: &Cluster, asked: usize, id: &str) -> Result<String, String> {
    let reply = cluster.client(asked).call(&format!("KORUM SAFE-TO-STOP {id}"));
    reply.map(|reply| reply.text()).map_err(|error| error.to_string())
}
