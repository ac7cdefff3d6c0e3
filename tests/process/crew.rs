//! Connections go from worker to worker as the load asks for it, and their clients notice nothing.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use korum_client::ClientBuilder;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::{alone, wait};
use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

use crate::certificates::Authority;
use crate::client::runtime;

/// It keeps a worker busy for far longer than its client needs to ask again, and is not slow.
const COUNT: &[u8] = b"for i = 1, 50000 do end return redis.call('incr', KEYS[1])";

/// Leaves all threads of a node one processor.
fn crowd(pid: u32) {
    let allowed = sched_getaffinity(None).expect("the processors of this test");
    let mut one = CpuSet::new();
    one.set((0..CpuSet::MAX_CPU).find(|&number| allowed.is_set(number)).expect("it runs somewhere"));
    for thread in fs::read_dir(format!("/proc/{pid}/task")).expect("its threads").flatten() {
        let id = thread.file_name().to_str().and_then(|id| Pid::from_raw(id.parse().ok()?));
        // One may have ended meanwhile.
        let _ = sched_setaffinity(Some(id.expect("a number")), &one);
    }
}

/// Counts until the end, in transactions of which each part is a request of its own, with all that a connection remembers.
fn count(mut client: Connection, number: usize, is_over: &AtomicBool) {
    let (name, ok) =
        (format!("counter{number}"), |reply: std::io::Result<Reply>| reply.expect("a reply").is_ok());
    client.patience(PATIENCE).expect("a timeout");
    assert!(
        ok(client.call(&format!("SELECT {}", 1 + number)))
            && ok(client.call(&format!("CLIENT SETNAME {name}")))
    );
    for count in (1..).take_while(|_| !is_over.load(SeqCst)) {
        assert!(ok(client.call("WATCH other{n}")) && ok(client.call("MULTI")));
        assert_eq!(client.call_bytes(&[b"EVAL", COUNT, b"1", b"n"]).expect("EVAL").text(), "QUEUED");
        assert_eq!(client.call("EXEC").expect("EXEC").items(), [Reply::Integer(count)]);
        // The next request has begun when this one is answered.
        let requests = [request("GET n"), request("CLIENT GETNAME")].concat();
        let (first, rest) = requests.split_at(requests.len() - 3 * (count as usize % 2));
        client.send(first).expect("it is sent");
        assert_eq!(client.reply().expect("GET").text(), count.to_string());
        client.send(rest).expect("it is sent");
        assert_eq!(client.reply().expect("GETNAME").text(), name);
    }
}

fn until_moved(watcher: &mut Connection, on_duty: u64, moved_before: u64) -> u64 {
    wait::until("connections have moved", PATIENCE, || {
        match ["workers_on_duty", "connections_moved"].map(|name| watcher.figure(name)) {
            [count, moved] if count == on_duty && moved > moved_before => Ok(moved),
            figures => Err(format!("{figures:?}")),
        }
    })
}

#[test]
fn workers_that_share_a_processor_leave_the_clients_to_one_until_that_is_turned_off() {
    let _alone = alone();
    let authority = Authority::new("ours");
    let flags =
        [authority.flags(), ["--threads", "2", "--adaptive-threads=no"].map(String::from).into()].concat();
    let cluster = Cluster::start_with(1, &Vec::from_iter(flags.iter().map(String::as_str)));
    crowd(cluster.pid(0));
    let (mut watcher, is_over) = (cluster.client(0), &AtomicBool::new(false));
    watcher.patience(PATIENCE).expect("a timeout");
    thread::scope(|scope| {
        let _ends = wait::Ends(is_over);
        for (number, client) in (0..8).map(|_| cluster.client(0)).enumerate() {
            scope.spawn(move || count(client, number, is_over));
        }
        let seed = format!("127.0.0.1:{}", cluster.nodes[0].tls[0]);
        let with_tls = ClientBuilder::new([seed]).tls(authority.client("client")).request_deadline(PATIENCE);
        for key in 0..4 {
            let builder = with_tls.clone();
            scope.spawn(move || {
                runtime().block_on(async {
                    let client = builder.connect().await.expect("it connects");
                    for count in (1..).take_while(|_| !is_over.load(SeqCst)) {
                        assert_eq!(client.incr(key).await.expect("INCR"), count);
                    }
                });
            });
        }
        let mut moved = 0;
        for (switch, on_duty) in [("yes", 1), ("no", 2)].repeat(3) {
            assert!(watcher.call(&format!("CONFIG SET adaptive-threads {switch}")).expect("CONFIG").is_ok());
            moved = until_moved(&mut watcher, on_duty, moved);
        }
    });
}

#[test]
fn of_busy_connections_that_have_met_at_one_worker_some_go_to_the_other() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--threads", "2"]);
    // They are handed out in turn.
    let clients: Vec<_> = (0..12).map(|_| cluster.client(0)).collect();
    let (mut watcher, is_over) = (cluster.client(0), &AtomicBool::new(false));
    watcher.patience(PATIENCE).expect("a timeout");
    thread::scope(|scope| {
        let _ends = wait::Ends(is_over);
        for (number, client) in clients.into_iter().step_by(2).enumerate() {
            scope.spawn(move || count(client, number, is_over));
        }
        until_moved(&mut watcher, 2, 0);
    });
}
