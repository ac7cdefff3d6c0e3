//! Nodes that are stopped in good order find their copies again: little is copied, and nothing old comes back.

use std::fs;
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::writers::{Load, Writers, assert_no_errors, assert_nothing_lost};
use korum_tests::harness::{alone, wait};

use crate::copies::{assert_loaded, load_keys};
use crate::size;

/// Where a node leaves its copies, in its data directory.
const FILE: &str = "copies";
const ONE_COPY_KEPT: &[&str] = &["--partitions", "64", "--replication", "1", "--loss-policy", "refuse"];

#[test]
fn a_rolling_restart_copies_only_what_was_written_meanwhile() {
    let _alone = alone();
    // Few partitions: each restart has all of them handed over and back, and that is not what is tried here.
    let mut cluster = Cluster::start_with(3, &["--partitions", "256"]);
    let count = size(20_000, 2_000_000) as usize;
    load_keys(&cluster, count);
    for index in 0..3 {
        cluster.wait_ready(PATIENCE);
        let before = moved(&cluster, index);
        let name = ["a-", "b-", "c-"][index];
        // Few keys, so that what has changed meanwhile is little, however long that takes.
        let load = Load { writers: 4, keys: 300, rate: Some(1_000), pipeline: 4, value_bytes: 100, name };
        let writers = Writers::start(&cluster.ports_without(index), &load);
        writers.wait_each(200, PATIENCE);
        assert!(cluster.terminate(index), "SIGTERM is a clean end: exit code 0");
        assert!(cluster.directory(index).join(FILE).exists(), "the copies are there");
        writers.wait_each(200, PATIENCE);
        cluster.launch_again(index, false);
        cluster.wait_ready(PATIENCE);
        let histories = writers.stop();
        assert!(!cluster.directory(index).join(FILE).exists(), "they are used once");
        let [streams, repairs, bytes] = moved(&cluster, index);
        let (streams, repairs, bytes) = (streams - before[0], repairs - before[1], bytes - before[2]);
        println!("node {index}: {streams} partitions streamed, {repairs} repaired, {bytes} bytes sent");
        assert_no_errors(&histories);
        let _ = assert_nothing_lost(&histories, cluster.nodes[index].client);
        // Two thirds of all keys are on each node, with values of 100 bytes.
        assert!(bytes < count as u64 * 100 / 3, "{bytes} bytes were sent to node {index}");
        assert!(repairs > streams, "{streams} partitions were streamed, {repairs} repaired");
    }
    (0..3).for_each(|index| assert_loaded(&cluster, index, count));
}

#[test]
fn a_node_that_starts_with_more_than_its_limit_evicts_though_nobody_writes() {
    const KEYS: usize = 40_000;
    let _alone = alone();
    let flags = ["--partitions", "64", "--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"];
    let mut cluster = Cluster::start_with(1, &flags);
    assert!(cluster.client(0).call("CONFIG SET maxmemory 0").expect("CONFIG SET").is_ok());
    load_keys(&cluster, KEYS);
    assert!(cluster.terminate(0));
    cluster.launch_again(0, false);
    cluster.wait_ready(PATIENCE);
    wait::so("most keys are gone", || {
        cluster.client(0).call("DBSIZE").expect("DBSIZE").integer() < Some(KEYS as i64 / 2)
    });
}

#[test]
fn nodes_that_are_started_again_while_there_is_no_quorum_keep_their_copies() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(5, &["--partitions", "256", "--replication", "4"]);
    load_keys(&cluster, 1_000);
    (0..3).for_each(|index| cluster.kill(index));
    wait::so("there is no quorum", || (3..5).all(|index| cluster.status(index).is_err()));
    assert!(cluster.terminate_all());
    (3..5).for_each(|index| cluster.launch_again(index, false));
    // Longer than a leader waits for a node that is back.
    std::thread::sleep(Duration::from_secs(4));
    let gone = |cluster: &Cluster| -> usize {
        (0..5).map(|at| cluster.log(at).matches(": a node is gone").count()).sum()
    };
    let before = gone(&cluster);
    cluster.launch_again(0, false);
    wait::until("a node is marked down", PATIENCE, || {
        (gone(&cluster) > before).then_some(()).ok_or_else(|| "none is".into())
    });
    (1..3).for_each(|index| cluster.launch_again(index, false));
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 3, 1_000);
}

#[test]
fn where_losses_are_refused_an_empty_node_does_not_displace_the_only_copies() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(2, ONE_COPY_KEPT);
    load_keys(&cluster, 500);
    assert!(cluster.terminate(1));
    let (mounted, away) = (cluster.directory(1).to_owned(), cluster.directory(1).with_extension("away"));
    fs::rename(&mounted, &away).expect("its directory");
    cluster.launch_again(1, false);
    wait::so("it is refused", || cluster.log(1).contains("holds what no running node does"));
    cluster.kill(1);
    fs::remove_dir_all(&mounted).and_then(|()| fs::rename(&away, &mounted)).expect("its directory");
    cluster.launch_again(1, false);
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 0, 500);
}

#[test]
fn a_node_that_stops_leaves_nothing_to_one_that_has_just_begun_empty() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(2, &["--partitions", "64"]);
    load_keys(&cluster, 500);
    cluster.kill(0);
    let mut operator = cluster.client(1);
    operator.send(&request("SHUTDOWN")).expect("SHUTDOWN");
    wait::so("it looks for a leader", || cluster.log(1).contains("leaving"));
    cluster.launch_again(0, false);
    assert!(cluster.wait_ended(1, PATIENCE));
    cluster.launch_again(1, false);
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 0, 500);
}

#[test]
fn where_losses_are_refused_a_node_that_was_marked_down_wakes_with_its_only_copies() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, ONE_COPY_KEPT);
    load_keys(&cluster, 500);
    cluster.pause(1);
    wait::until("it is marked down", PATIENCE, || {
        let log = cluster.log(0);
        if log.contains(": a node is gone") { Ok(()) } else { Err(log) }
    });
    cluster.resume(1);
    wait::so("it is a new run", || cluster.log(1).contains("registered"));
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 0, 500);
}

#[test]
fn a_flush_at_each_primary_is_refused_while_keys_rest_with_a_stopped_node() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(2, ONE_COPY_KEPT);
    assert!(cluster.terminate(1));
    wait::so("it is refused", || {
        let reply = cluster.cluster_port(0).call("FLUSHALL").expect("FLUSHALL");
        reply.error().is_some_and(|why| why.starts_with("CLUSTERDOWN"))
    });
    cluster.launch_again(1, false);
    cluster.wait_ready(PATIENCE);
    assert!(cluster.cluster_port(0).call("FLUSHALL").expect("FLUSHALL").is_ok());
}

#[test]
fn a_damaged_file_is_told_of_and_left_alone() {
    let _alone = alone();
    let mut cluster = Cluster::start(2);
    load_keys(&cluster, 2_000);
    assert!(cluster.terminate(1));
    let path = cluster.directory(1).join(FILE);
    let mut bytes = fs::read(&path).expect("the copies");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, bytes).expect("a damaged file");
    cluster.launch_again(1, false);
    cluster.wait_ready(PATIENCE);
    assert!(cluster.log(1).contains("is of no use"), "the log tells");
    assert!(!path.exists());
    assert_loaded(&cluster, 1, 2_000);
}

#[test]
fn a_node_that_is_killed_after_it_came_back_never_serves_what_it_had_saved() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let names: Vec<String> = (0..300).map(|number| format!("warm:{number}")).collect();
    let write = |cluster: &Cluster, index: usize, value: &str| {
        let mut connection = cluster.client(index);
        for name in &names {
            assert!(connection.call(&format!("SET {name} {value}")).expect("SET").is_ok());
        }
    };
    write(&cluster, 0, "old");
    let victim = cluster.primary_of(&names[0]);
    let other = (victim + 1) % 3;
    assert!(cluster.terminate(victim));
    write(&cluster, other, "new");
    cluster.launch_again(victim, false);
    for pause_ms in [150, 400] {
        // Killed while it catches up, or when it has: what it had saved must be gone for good.
        watch(&cluster, &[victim, other], &names, Duration::from_millis(pause_ms));
        cluster.launch_again(victim, false);
    }
    wait::until("the node is whole", PATIENCE, || {
        watch(&cluster, &[victim, other], &names, Duration::ZERO);
        cluster.ready()
    });
    watch(&cluster, &[0, 1, 2], &names, Duration::ZERO);
}

/// Reads all keys for a while: whatever is answered, it is the new value or an error.
fn watch(cluster: &Cluster, nodes: &[usize], names: &[String], how_long: Duration) {
    let begin = Instant::now();
    loop {
        for port in nodes.iter().flat_map(|&node| [cluster.nodes[node].client, cluster.nodes[node].cluster]) {
            let Ok(mut connection) = Connection::to(port) else { continue };
            for name in names.iter().step_by(7) {
                let Ok(reply) = connection.call(&format!("GET {name}")) else { break };
                if reply.error().is_some() {
                    break;
                }
                assert_eq!(reply, Reply::from("new"), "{name}");
            }
        }
        if begin.elapsed() >= how_long {
            return;
        }
    }
}

#[test]
fn a_node_alone_keeps_its_data_over_a_planned_stop_and_nothing_old_over_a_crash() {
    let _alone = alone();
    let mut cluster = Cluster::start(1);
    let call = |cluster: &Cluster, line: &str| cluster.client(0).call(line).expect("an answer");
    load_keys(&cluster, 5_000);
    for line in ["RPUSH list a b c", "HSET hash f v", "SADD set m", "ZADD zset 1.5 m", "XADD stream 1-1 f v"]
    {
        assert!(call(&cluster, line).error().is_none(), "{line}");
    }
    assert!(call(&cluster, "SET passing soon PXAT 99999999999999").is_ok());
    assert!(call(&cluster, "SET value first").is_ok());
    assert!(cluster.terminate(0));
    cluster.launch_again(0, false);
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 0, 5_000);
    assert_eq!(call(&cluster, "DBSIZE"), Reply::Integer(5_007));
    assert_eq!(call(&cluster, "LRANGE list 0 -1").items().len(), 3);
    assert_eq!(call(&cluster, "PEXPIRETIME passing"), Reply::Integer(99_999_999_999_999));
    assert_eq!(call(&cluster, "GET value"), Reply::from("first"));
    assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);

    // A crash loses everything, as ever; and does not bring back what was saved before.
    assert!(call(&cluster, "SET value second").is_ok());
    cluster.launch_again(0, false);
    cluster.wait_ready(PATIENCE);
    assert_eq!(call(&cluster, "DBSIZE"), Reply::Integer(0));

    // Who says so leaves nothing.
    assert!(call(&cluster, "SET value third").is_ok());
    let _ = cluster.client(0).call("SHUTDOWN NOSAVE");
    assert!(cluster.wait_ended(0, PATIENCE));
    assert!(!cluster.directory(0).join(FILE).exists());
}

#[test]
fn the_only_copy_is_saved_or_the_node_stays_or_says_that_it_is_lost() {
    let _alone = alone();
    let mut cluster = Cluster::start(1);
    let call = |cluster: &Cluster, line: &str| cluster.client(0).call(line).expect("an answer");
    let begun_empty = |cluster: &Cluster| cluster.log(0).matches("they start empty").count();
    assert!(call(&cluster, "SET value first").is_ok());
    assert!(call(&cluster, "CONFIG SET shutdown-timeout 0").is_ok());
    let refused = call(&cluster, "SHUTDOWN");
    let names_the_way = refused.error().is_some_and(|text| text.contains("SHUTDOWN NOSAVE"));
    assert!(names_the_way, "{refused:?}");
    // It goes on as if nobody had asked.
    assert_eq!(call(&cluster, "GET value"), Reply::from("first"));
    assert!(call(&cluster, "SET value second").is_ok());
    assert!(!cluster.directory(0).join(FILE).exists());

    // Who is told by a signal has to end, and says what that costs.
    assert!(!cluster.terminate(0), "an exit code that is not 0");
    assert!(cluster.log(0).contains("the data of this node is lost"));
    cluster.launch_again(0, false);
    cluster.wait_ready(PATIENCE);
    assert_eq!(call(&cluster, "DBSIZE"), Reply::Integer(0));
    wait::until("the loss is told", PATIENCE, || {
        if begun_empty(&cluster) == 1 { Ok(()) } else { Err("the log does not say it".to_owned()) }
    });

    // With time enough it is saved before the node ends, and the old loss is not told again.
    assert!(call(&cluster, "SET value third").is_ok());
    let _ = cluster.client(0).call("SHUTDOWN");
    assert!(cluster.wait_ended(0, PATIENCE));
    cluster.launch_again(0, false);
    cluster.wait_ready(PATIENCE);
    assert_eq!((call(&cluster, "GET value"), begun_empty(&cluster)), (Reply::from("third"), 1));

    // Who says so loses it, and that is no failure.
    assert!(call(&cluster, "CONFIG SET shutdown-timeout 0").is_ok());
    let _ = cluster.client(0).call("SHUTDOWN FORCE");
    assert!(cluster.wait_ended(0, PATIENCE));
}

/// Partitions that were streamed to other nodes, and repaired there, and the bytes of both, by all nodes but one.
fn moved(cluster: &Cluster, except: usize) -> [u64; 3] {
    let names =
        ["korum_copies_streamed_total", "korum_copies_repaired_total", "korum_moves_sent_bytes_total"];
    let others = || cluster.running().into_iter().filter(|&index| index != except);
    names.map(|name| others().map(|index| cluster.client(index).metric(name)[0]).sum())
}

#[test]
fn a_whole_cluster_keeps_its_data_over_a_planned_stop_whoever_goes_and_comes_first() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    load_keys(&cluster, 3_000);
    assert!(cluster.client(0).call("SET round 0").expect("SET").is_ok());
    for (round, back) in [[0, 1, 2], [2, 1, 0], [1, 2, 0]].into_iter().enumerate() {
        if round == 0 {
            assert!(cluster.terminate_all());
        } else {
            assert!((0..3).all(|index| cluster.terminate(index)), "the last one too");
        }
        for index in back {
            cluster.launch_again(index, false);
        }
        cluster.wait_ready(PATIENCE);
        (0..3).for_each(|index| assert_loaded(&cluster, index, 3_000));
        assert_eq!(cluster.client(0).call("INCR round").expect("INCR"), Reply::Integer(round as i64 + 1));
        assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
    }
}

#[test]
fn all_nodes_may_come_back_at_other_addresses() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    load_keys(&cluster, 1_000);
    let ids: Vec<String> = (0..3).map(|index| cluster.id(index)).collect();
    assert!(cluster.terminate_all());
    (0..3).for_each(|index| cluster.change_ports(index));
    // Who is given --join finds the first, which learns from them where they are.
    (0..3).for_each(|index| cluster.launch_again(index, false));
    cluster.wait_ready(PATIENCE);
    assert_eq!((0..3).map(|index| cluster.id(index)).collect::<Vec<_>>(), ids);
    (0..3).for_each(|index| assert_loaded(&cluster, index, 1_000));
    assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
}

#[test]
fn a_node_that_dies_while_the_others_stop_costs_nothing() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    load_keys(&cluster, 2_000);
    for victim in 0..3 {
        cluster.kill(victim);
        assert!(cluster.terminate_all());
        (0..3).for_each(|index| cluster.launch_again(index, false));
        cluster.wait_ready(PATIENCE);
        assert_loaded(&cluster, victim, 2_000);
        assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
    }
}

#[test]
fn what_only_a_stopped_node_has_is_waited_for() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    load_keys(&cluster, 2_000);
    assert!((0..3).all(|index| cluster.terminate(index)));
    // The last one had taken over from the others.
    cluster.launch_again(0, false);
    cluster.launch_again(1, false);
    (0..2).for_each(|index| cluster.wait_answering(index));
    wait::until("the others say whom they wait for", PATIENCE, || {
        let status = cluster.client(0).call("KORUM STATUS").map_err(|error| error.to_string())?.text();
        if status.contains("wait for nodes that were stopped") { Ok(()) } else { Err(status) }
    });
    let mut connection = cluster.client(1);
    let replies = (0..2_000).map(|number| connection.call(&format!("GET loaded:{number}")).expect("a reply"));
    let errors = replies.filter(|reply| match reply.error() {
        Some(error) => error.starts_with("CLUSTERDOWN"),
        None => {
            assert_ne!(*reply, Reply::Null, "nobody takes its place empty");
            false
        }
    });
    assert!(errors.count() > 500);
    cluster.launch_again(2, false);
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, 0, 2_000);
    assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
}

#[test]
fn a_node_that_stops_while_the_leader_hangs_leaves_it_nothing_that_is_lost_with_it() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    load_keys(&cluster, 2_000);
    for _ in 0..2 {
        let leader = cluster.leader();
        let other = (leader + 1) % 3;
        cluster.pause(leader);
        assert!(cluster.terminate(other), "whoever hangs");
        cluster.resume(leader);
        cluster.launch_again(other, false);
        cluster.wait_ready(PATIENCE);
        assert_loaded(&cluster, other, 2_000);
        assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
    }
}

#[test]
fn a_start_that_ends_before_it_took_part_leaves_the_copies_to_the_next_one() {
    let _alone = alone();
    // A leader that has lost its quorum listens only for its confirm window, and a node has to start within that.
    let mut cluster = Cluster::start_with(4, &["--confirm-window", "4s", "--lease", "5s"]);
    load_keys(&cluster, 2_000);
    let status = cluster.status(0).expect("a status");
    let nodes = status["nodes"].as_array().expect("nodes");
    let votes = |index: &usize| {
        let port = u64::from(cluster.nodes[*index].client);
        nodes.iter().any(|node| node["client_port"] == port && node["voter"] == true)
    };
    let (voters, others): (Vec<usize>, Vec<usize>) = (0..4).partition(votes);
    // One that does not vote stops last, with the only copies of much.
    let last = others[0];
    assert!(voters.iter().all(|&index| cluster.terminate(index)) && cluster.terminate(last));
    let two = [voters[0], voters[1]];
    for index in two {
        cluster.launch_again(index, false);
    }
    // The cluster is not well, since most of it is away: so each is asked for itself.
    let leads = |index: &usize| {
        let told = cluster.client(*index).call("KORUM STATUS JSON").ok()?.text();
        let status: serde_json::Value = serde_json::from_str(&told).ok()?;
        (status["leader"] == status["me"] && status["lease_left_ms"].as_i64() > Some(0)).then_some(*index)
    };
    two.iter().for_each(|index| cluster.wait_answering(*index));
    let leader = wait::until("one of the two leads", PATIENCE, || {
        two.iter().find_map(leads).ok_or_else(|| "not yet".to_owned())
    });
    assert!(cluster.terminate(if leader == two[0] { two[1] } else { two[0] }));
    // What it asks the leader for lies in the log, and is agreed at the next start.
    cluster.launch_again(last, false);
    wait::until("it is not registered", PATIENCE, || {
        if cluster.log(last).contains("cannot register yet") { Ok(()) } else { Err("not yet".to_owned()) }
    });
    assert!(cluster.terminate(last) && cluster.terminate(leader));
    (0..4).for_each(|index| cluster.launch_again(index, false));
    cluster.wait_ready(PATIENCE);
    assert_loaded(&cluster, last, 2_000);
    assert_eq!(cluster.status(0).expect("a status")["lost_total"], 0);
}
