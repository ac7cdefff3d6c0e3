//! The Rust client while the cluster changes and fails: right first time, no stampede, nothing old from its memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use korum_client::{Client, ClientBuilder, NearCache, ReadFrom, blocking};
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::wait::Ends;
use korum_tests::harness::{alone, ports, wait};

use crate::size;

/// Tasks that use one client at the same time.
const TASKS: u64 = 64;
/// Of a cluster with default settings.
const PARTITIONS: u64 = 4_096;
/// How old a value from the near cache may be: its default bound, and what a busy machine may take to tell a moment.
const OLDEST: Duration = Duration::from_millis(1_300);

fn connect(cluster: &Cluster, index: usize) -> blocking::Client {
    let seed = format!("127.0.0.1:{}", cluster.nodes[index].client);
    blocking::Client::with(ClientBuilder::new([seed]).request_deadline(Duration::from_secs(10)))
        .expect("it answers")
}

/// Mixed requests of many tasks until `stop`; how many there were.
async fn use_it(client: &Client, stop: &Arc<AtomicBool>, most: u64) -> u64 {
    let tasks: Vec<_> = (0..TASKS)
        .map(|task| {
            let (client, stop) = (client.clone(), stop.clone());
            tokio::spawn(async move {
                let mut count = 0;
                while count < most / TASKS && !stop.load(Ordering::Relaxed) {
                    let key = format!("{task}:{}", count % 500);
                    match count % 4 {
                        0 => client.set(&key, count).await.expect("SET"),
                        1 => drop(client.mget::<u64>([&key, "a", "b"]).await.expect("MGET")),
                        2 => drop(client.hincrby(format!("h{key}"), "f", 1).await.expect("HINCRBY")),
                        _ => drop(client.get::<u64>(&key).await.expect("GET")),
                    }
                    count += 1;
                }
                count
            })
        })
        .collect();
    let mut total = 0;
    for task in tasks {
        total += task.await.expect("no task panics");
    }
    total
}

#[test]
fn every_request_is_right_first_time_and_a_join_costs_few_redirects() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let client = connect(&cluster, 0);
    let requests = size(100_000, 1_000_000);
    // To ask is to have partitions asked, too, always as many.
    let (first, before, never) = (
        cluster.figure("commands_forwarded"),
        cluster.figure("commands_forwarded"),
        Arc::new(AtomicBool::new(false)),
    );
    assert_eq!(client.run(use_it(&client, &never, requests)), requests / TASKS * TASKS);
    let statistics = client.statistics();
    assert_eq!(
        (statistics.redirects, statistics.not_executed, statistics.unknown),
        (0, 0, 0),
        "{statistics:?}"
    );
    assert_eq!(cluster.figure("commands_forwarded") - before, before - first, "none was forwarded");

    let (epoch, stop) = (client.epoch(), Arc::new(AtomicBool::new(false)));
    let user = std::thread::scope(|scope| {
        let ends = Ends(&stop);
        let user = scope.spawn(|| client.run(use_it(&client, &stop, u64::MAX)));
        cluster.add();
        cluster.wait_ready(PATIENCE);
        drop(ends);
        user.join().expect("no request failed")
    });
    let (redirects, epochs) = (client.statistics().redirects, client.epoch().0 - epoch.0);
    println!("{user} requests while a node joined: {redirects} redirects in {epochs} epochs");
    // The client is told of each cutover: only those are redirected who were on their way there. A quarter of the
    // partitions get a new primary.
    assert!(redirects <= PARTITIONS / 4, "{redirects} redirects in {epochs} epochs");
}

#[test]
fn new_maps_are_pushed_and_copies_answer_reads() {
    let _alone = alone();
    let mut cluster = Cluster::start(2);
    let client = connect(&cluster, 0);
    client.set("k", "v").wait().expect("SET");
    cluster.add();
    cluster.wait_ready(PATIENCE);
    let known = Instant::now();
    let epoch = cluster.status(0).expect("a status")["epoch"].as_u64().expect("a number");
    // Nobody asks for anything, and the belt would take ten seconds.
    wait::until("the client knows the newest map", Duration::from_secs(3), || match client.epoch().0 {
        now if now >= epoch => Ok(()),
        now => Err(format!("{now} of {epoch}")),
    });
    println!("it knew the map {:?} after the cluster was ready", known.elapsed());
    for reads in [ReadFrom::AnyHolder, ReadFrom::NearestZone, ReadFrom::LessLoaded] {
        let relaxed = client.reading(reads);
        for _ in 0..50 {
            assert_eq!(relaxed.get::<String>("k").wait().expect("GET").as_deref(), Some("v"));
        }
    }
    assert_eq!(client.statistics().redirects, 0);
}

#[test]
fn all_nodes_may_come_back_at_other_ports_while_one_seed_is_left() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let client = connect(&cluster, 0);
    client.set("k", "v").wait().expect("SET");
    (0..3).for_each(|index| cluster.kill(index));
    for index in 0..3 {
        let node = &mut cluster.nodes[index];
        // The name of the seed stays.
        (node.client, node.cluster) = (if index == 0 { node.client } else { ports::free() }, ports::free());
        cluster.launch_again(index, false);
    }
    cluster.wait_ready(PATIENCE);
    let ready = Instant::now();
    for number in 0..100 {
        client.set(format!("k{number}"), number).wait().expect("SET");
    }
    println!("it recovered {:?} after the cluster", ready.elapsed());
    assert!(ready.elapsed() < Duration::from_secs(2), "{:?}", ready.elapsed());
}

/// What happens to one node.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    /// Its process is gone.
    Kill,
    /// Its process does nothing.
    Pause,
    /// Other nodes do not hear it, clients do.
    Isolate,
}

#[test]
fn one_bad_node_delays_nobody_else_and_starts_no_stampede() {
    let _alone = alone();
    for fault in [Fault::Kill, Fault::Pause, Fault::Isolate] {
        println!("{}", suffer(fault));
    }
}

/// How it went.
fn suffer(fault: Fault) -> String {
    let mut cluster = match fault {
        Fault::Isolate => Cluster::start_networked(3, &[]),
        Fault::Kill | Fault::Pause => Cluster::start(3),
    };
    let client = connect(&cluster, 0);
    let bad = cluster.primary_of("stuck");
    let others: Vec<String> = (0..100)
        .map(|number| format!("k{number}"))
        .filter(|key| cluster.primary_of(key) != bad)
        .take(8)
        .collect();
    let p99 = |length: Duration| {
        client.run(async {
            let (began, mut waits) = (Instant::now(), Vec::new());
            while began.elapsed() < length {
                for key in &others {
                    let began = Instant::now();
                    client.get::<String>(key).await.expect("GET");
                    waits.push(began.elapsed());
                }
            }
            waits.sort();
            waits[waits.len() * 99 / 100]
        })
    };
    let normal = p99(Duration::from_secs(1));
    let asked = client.statistics().map_requests;
    match fault {
        Fault::Kill => cluster.kill(bad),
        Fault::Pause => cluster.pause(bad),
        Fault::Isolate => {
            cluster.network().set_between(&[bad], &[(bad + 1) % 3, (bad + 2) % 3], Way::Stalled)
        }
    }
    let (began, other) = (Instant::now(), cluster.client((bad + 1) % 3));
    let (during, recovered, client_recovered) = std::thread::scope(|scope| {
        // The cluster's own recovery, as a plain client sees it that asks again and again.
        let recovered = scope.spawn(move || {
            let mut other = other;
            wait::until("the cluster recovers", PATIENCE, || match other.call("SET stuck x") {
                Ok(reply) if reply.is_ok() => Ok(began.elapsed()),
                reply => Err(format!("{reply:?}")),
            })
        });
        // A thousand tasks want what the bad node had, a few what others have.
        let stuck = scope.spawn(|| {
            client.run(async {
                let reads = (0..1_000).map(|_| {
                    let client = (*client).clone();
                    tokio::spawn(async move { client.get::<String>("stuck").await.expect("GET") })
                });
                for read in reads.collect::<Vec<_>>() {
                    read.await.expect("no task panics");
                }
                began.elapsed()
            })
        });
        let during = p99(Duration::from_secs(3));
        (during, recovered.join().expect("it recovers"), stuck.join().expect("all are answered"))
    });
    let asked = client.statistics().map_requests - asked;
    if fault == Fault::Pause {
        cluster.resume(bad);
    }
    let report = format!(
        "{fault:?}: p99 of the others {normal:?}, then {during:?}; the cluster recovered after {recovered:?}, \
         the client after {client_recovered:?}; {asked} maps asked for"
    );
    // On a busy machine a healthy node may take long for once; who waited for the bad one waited far longer.
    assert!(during < Duration::from_millis(100).max(5 * normal), "{report}");
    assert!(
        client_recovered < recovered + Duration::from_secs(1),
        "{fault:?}: {client_recovered:?}, {recovered:?}"
    );
    assert!(asked as f64 <= 5.0 * (began.elapsed().as_secs_f64() + 1.0), "{report}");
    report
}

#[test]
fn the_near_cache_returns_nothing_older_than_it_says_also_when_the_primary_is_paused() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let paused = cluster.primary_of("near");
    let seeds: Vec<String> = cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.client)).collect();
    let builder = ClientBuilder::new(seeds).request_deadline(Duration::from_secs(10));
    let near = blocking::Client::with(builder.clone().near_cache(NearCache::new(1 << 20))).expect("near");
    let other = blocking::Client::with(builder).expect("another process, as far as the cluster knows");
    let (acknowledged, stop) = (Mutex::new(Vec::<(Instant, u64)>::new()), AtomicBool::new(false));
    let reads = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let ends = Ends(&stop);
        scope.spawn(|| {
            let mut number = 0;
            while !stop.load(Ordering::Relaxed) {
                number += 1;
                // A write without an outcome is made again, with the next number.
                if other.set("near", number).wait().is_ok() {
                    acknowledged.lock().expect("a list").push((Instant::now(), number));
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        scope.spawn(|| {
            let mut own = 0_u64;
            while !stop.load(Ordering::Relaxed) {
                let began = Instant::now();
                let value = near.get::<u64>("near").wait().expect("GET").unwrap_or(0);
                reads.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_micros(100));
                let least = {
                    let acknowledged = acknowledged.lock().expect("a list");
                    let old =
                        acknowledged.iter().rev().find(|(when, _)| began.duration_since(*when) > OLDEST);
                    old.map_or(0, |&(_, number)| number)
                };
                assert!(value >= least, "{value}, but {least} was acknowledged {OLDEST:?} before");
                // What this client writes itself is never hidden by what it keeps.
                if reads.load(Ordering::Relaxed).is_multiple_of(100) {
                    own += 1;
                    if near.set("{near}own", own).wait().is_ok() {
                        assert_eq!(near.get::<u64>("{near}own").wait().expect("GET"), Some(own));
                        assert_eq!(near.get::<u64>("{near}own").wait().expect("GET"), Some(own));
                    }
                }
            }
        });
        std::thread::sleep(Duration::from_secs(1));
        cluster.pause(paused);
        std::thread::sleep(Duration::from_secs(size(4, 20)));
        cluster.resume(paused);
        std::thread::sleep(Duration::from_secs(1));
        drop(ends);
    });
    let statistics = near.statistics();
    println!("{} reads, {} of them from memory", reads.load(Ordering::Relaxed), statistics.near_hits);
    assert!(statistics.near_hits > statistics.near_misses, "{statistics:?}");
}

#[test]
fn a_watch_loses_no_update_to_the_near_cache() {
    const UPDATES: u64 = 150;
    let _alone = alone();
    let cluster = Cluster::start(1);
    let builder = ClientBuilder::new([format!("127.0.0.1:{}", cluster.nodes[0].client)]);
    let builder = builder.request_deadline(PATIENCE).near_cache(NearCache::new(1 << 20));
    let update = || {
        let client = blocking::Client::with(builder.clone()).expect("a node answers");
        let add_one = || async {
            let count: u64 = client.get("count").await?.unwrap_or(0);
            Ok::<_, korum_client::Error>((client.set("count", count + 1),))
        };
        for _ in 0..UPDATES {
            client.run(async { client.get::<u64>("count").await }).expect("it is kept");
            client.run(client.watch("count", add_one)).expect("an update");
        }
        assert_eq!(client.statistics().near_hits, 0, "a watched key was read from memory");
    };
    std::thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(update))));
    let client = connect(&cluster, 0);
    assert_eq!(client.run(async { client.get::<u64>("count").await }).expect("GET"), Some(3 * UPDATES));
}

#[test]
fn clients_of_one_builder_do_not_share_their_near_cache() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    assert!(cluster.client(0).call("SET key 7").expect("SET").is_ok());
    let builder = ClientBuilder::new([format!("127.0.0.1:{}", cluster.nodes[0].client)]);
    let builder = builder.near_cache(NearCache::new(1 << 20));
    let [first, second] = [0, 1]
        .map(|number| blocking::Client::with(builder.clone().database(number)).expect("a node answers"));
    let read = |client: &blocking::Client| client.run(async { client.get::<u64>("key").await }).expect("GET");
    wait::so("the value is kept", || read(&first) == Some(7) && first.statistics().near_hits > 0);
    assert_eq!(read(&second), None, "that is the value of another database");
}
