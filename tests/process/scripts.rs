//! Scripts in a cluster: known to all nodes, run where their keys are, whole on every copy.

use std::time::Duration;

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait;

const MOVE: &str = "local n = tonumber(ARGV[1]) redis.call('decrby', KEYS[1], n) redis.call('incrby', KEYS[2], n) \
                    return redis.call('mget', KEYS[1], KEYS[2])";

fn eval(cluster: &Cluster, index: usize, script: &[u8], is_digest: bool, keys: [&str; 2]) -> Reply {
    let name: &[u8] = if is_digest { b"EVALSHA" } else { b"EVAL" };
    let words = [name, script, b"2", keys[0].as_bytes(), keys[1].as_bytes(), b"3"];
    cluster.client(index).call_bytes(&words).expect("a reply")
}

#[test]
fn a_script_that_one_node_knows_runs_through_all() {
    let cluster = Cluster::start(3);
    for (round, tag) in ["a", "b", "c", "d"].iter().enumerate() {
        let (one, other) = (format!("{{{tag}}}one"), format!("{{{tag}}}other"));
        // Made known through one node only, by running it.
        let source = format!("{MOVE} -- {round}");
        let reply = eval(&cluster, round % 3, source.as_bytes(), false, [&one, &other]);
        assert_eq!(reply.items(), [Reply::from("-3"), Reply::from("3")]);
        let digest =
            cluster.client(0).call_bytes(&[b"SCRIPT", b"LOAD", source.as_bytes()]).expect("LOAD").text();
        for index in 0..3 {
            let reply = eval(&cluster, index, digest.as_bytes(), true, [&one, &other]);
            let moved = 3 * (index as i64 + 2);
            let (minus, plus) = ((-moved).to_string(), moved.to_string());
            assert_eq!(
                reply.items(),
                [Reply::from(minus.as_str()), Reply::from(plus.as_str())],
                "node {index}"
            );
        }
    }
    // Only by its digest, at a node that never saw it.
    let quiet = "return redis.call('incr', KEYS[1]) -- quiet";
    let reply = cluster.client(1).call_bytes(&[b"EVAL", quiet.as_bytes(), b"1", b"{q}n"]).expect("EVAL");
    assert_eq!(reply, Reply::Integer(1));
    let digest_of = [&b"EVAL"[..], b"return redis.sha1hex(ARGV[1])", b"0", quiet.as_bytes()];
    let sha = cluster.client(1).call_bytes(&digest_of).expect("EVAL").text();
    for (index, count) in [(2, 2), (0, 3)] {
        let mut client = cluster.client(index);
        assert_eq!(
            client.call(&format!("SCRIPT EXISTS {sha}")).expect("EXISTS").items(),
            [Reply::Integer(1)]
        );
        let reply = client.call(&format!("EVALSHA {sha} 1 {{q}}n")).expect("EVALSHA");
        assert_eq!(reply, Reply::Integer(count));
    }
    // FLUSH speaks for all.
    assert!(cluster.client(0).call("SCRIPT FLUSH").expect("FLUSH").is_ok());
    for index in 0..3 {
        let reply = cluster.client(index).call(&format!("EVALSHA {sha} 1 {{q}}n")).expect("EVALSHA");
        assert!(reply.error().is_some_and(|text| text.starts_with("NOSCRIPT")), "{reply:?}");
    }
}

#[test]
fn what_scripts_wrote_survives_their_node() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let keys = ["{k}one", "{k}other"];
    let victim = cluster.primary_of(keys[0]);
    let survivor = (victim + 1) % 3;
    let digest =
        cluster.client(victim).call_bytes(&[b"SCRIPT", b"LOAD", MOVE.as_bytes()]).expect("LOAD").text();
    for _ in 0..50 {
        assert_eq!(eval(&cluster, survivor, digest.as_bytes(), true, keys).items().len(), 2);
    }
    cluster.kill(victim);
    let reply = wait::until("scripts run at the heir", PATIENCE, || {
        let reply = eval(&cluster, survivor, digest.as_bytes(), true, keys);
        if reply.error().is_some() { Err(format!("{reply:?}")) } else { Ok(reply) }
    });
    let moved: i64 = reply.items()[1].text().parse().expect("a number");
    assert!(moved >= 153, "{reply:?}");
    assert_eq!(reply.items()[0].text(), (-moved).to_string());
}

/// A script without an end holds one thread of the node that runs it; whoever wants to end it is heard at any node, on
/// a connection of any other thread.
#[test]
fn a_script_without_an_end_is_killed_from_every_node() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--threads", "2"]);
    for index in 0..3 {
        let set = cluster.client(index).call("CONFIG SET lua-time-limit 60000");
        assert!(set.expect("CONFIG").is_ok());
    }
    let key = cluster.key_of("k", 1);
    for (asked, killer) in [(1, 1), (0, 2), (2, 1), (1, 0)] {
        let mut busy = cluster.client(asked);
        busy.patience(PATIENCE).expect("a timeout");
        let words = [b"EVAL", &b"redis.call('incr', KEYS[1]) while true do end"[..], b"1", key.as_bytes()];
        let words: Vec<Vec<u8>> = words.into_iter().map(<[u8]>::to_vec).collect();
        let script = std::thread::spawn(move || {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            busy.call_bytes(&words).expect("a reply")
        });
        wait::until("it is killed", PATIENCE, || {
            // On a new connection each time: one that came before the script was known to be slow may wait for it.
            let mut connection = cluster.client(killer);
            connection.patience(Duration::from_millis(500)).expect("a timeout");
            match connection.call("SCRIPT KILL") {
                Ok(reply) if reply.is_ok() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
        let reply = script.join().expect("no panic");
        let text = reply.error().expect("an error");
        assert!(text.starts_with("ERR Script killed by user with SCRIPT KILL."), "{text}");
    }
    let reply = cluster.client(0).call("SCRIPT KILL").expect("a reply");
    assert_eq!(reply.error(), Some("NOTBUSY No scripts in execution right now."));
    assert_eq!(cluster.client(0).call(&format!("GET {key}")).expect("GET"), Reply::from("4"));
}

#[test]
fn a_long_script_travels_to_its_primary_once_or_to_an_older_one_each_time() {
    const MARK: &str = "a remark that makes it long ";
    for flags in [&[][..], &["--peer-version", "20"]] {
        let cluster = Cluster::start_networked(2, flags);
        let (mut client, key) = (cluster.client(0), cluster.key_of("n", 1));
        // Run without keys, it is known only where it was run.
        let source = format!(
            "return KEYS[1] and redis.call('incr', KEYS[1]) or redis.sha1hex(ARGV[1]) -- {}",
            MARK.repeat(99)
        );
        let digest =
            client.call_bytes(&[b"EVAL", source.as_bytes(), b"0", source.as_bytes()]).expect("EVAL").text();
        let calls = [format!("INCR {key}"), format!("EVALSHA {digest} 1 {key}")]
            .map(|line| crate::pipelines::words(&line));
        let calls: Vec<_> = calls.into_iter().cycle().take(20).collect();
        assert_eq!(
            client.pipeline(&calls).expect("replies"),
            (1..=20).map(Reply::Integer).collect::<Vec<_>>()
        );

        if flags.is_empty() {
            cluster.network().hold_back(MARK.as_bytes());
        }
        assert_eq!(client.pipeline(&calls[1..2]).expect("a reply"), [Reply::Integer(21)]);
        assert_eq!(client.call_bytes(&[b"EVAL", b"", b"1", key.as_bytes()]).expect("EVAL"), Reply::Null);
    }
}

#[test]
fn time_does_not_run_backwards_for_a_key_that_several_workers_serve() {
    const SINCE: &[u8] = b"local t = redis.call('time') local now = t[1] * 1000 + math.floor(t[2] / 1000) \
                           return now - (redis.call('getset', KEYS[1], now) or now)";
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--threads", "4"]);
    let digest = cluster.client(0).call_bytes(&[b"SCRIPT", b"LOAD", SINCE]).expect("LOAD").text();
    let calls = &request(&format!("EVALSHA {digest} 1 bucket")).repeat(1000);
    std::thread::scope(|scope| {
        for mut client in (0..8).map(|_| cluster.client(0)) {
            scope.spawn(move || {
                client.send(calls).expect("EVALSHA");
                let least = (0..1000).map(|_| client.reply().expect("a reply").integer().expect("ms")).min();
                assert!(least >= Some(0), "{least:?} ms");
            });
        }
    });
}

#[test]
fn a_transaction_takes_a_long_script_along_once_however_often_it_calls_it() {
    const CALLS: i64 = 2000;
    let cluster = Cluster::start(3);
    // All calls with their sources would be more than a transaction may have.
    let source = format!("return redis.call('incr', KEYS[1]) -- {}", "x".repeat(20_000));
    let digest = cluster.client(0).call_bytes(&[b"SCRIPT", b"LOAD", source.as_bytes()]).expect("LOAD").text();
    let calls = request(&format!("EVALSHA {digest} 1 jobs")).repeat(CALLS as usize);
    for index in 0..3 {
        let mut client = cluster.client(index);
        client.send(&[request("MULTI"), calls.clone()].concat()).expect("sent");
        assert!((0..=CALLS).all(|_| client.reply().expect("a reply").error().is_none()));
        // What was queued runs, also if all have forgotten it by then.
        if index == 2 {
            assert!(cluster.client(0).call("SCRIPT FLUSH").expect("FLUSH").is_ok());
        }
        let expected: Vec<_> = (1..=CALLS).map(|call| Reply::Integer(CALLS * index as i64 + call)).collect();
        assert_eq!(client.call("EXEC").expect("EXEC").items(), expected);
    }
}

#[test]
fn a_script_without_keys_runs_once_where_the_first_key_is_that_it_touches() {
    const SCRIPT: &[u8] = b"redis.call('publish', 'news', ARGV[2]) pcall(redis.call, 'incr', ARGV[1]) \
                            return redis.call('incr', ARGV[1] .. ':too')";
    let cluster = Cluster::start(3);
    let mut listener = cluster.client(0);
    listener.call("SUBSCRIBE news").expect("SUBSCRIBE");
    let run = |mut client: Connection, round: usize| {
        client.call_bytes(&[b"EVAL", SCRIPT, b"0", b"{q}n", round.to_string().as_bytes()]).expect("EVAL")
    };
    for index in 0..3 {
        assert_eq!(run(cluster.client(index), index), Reply::Integer(index as i64 + 1));
        assert_eq!(listener.reply().expect("a message").items()[2].text(), index.to_string());
    }
    assert_eq!(cluster.client(0).call("GET {q}n").expect("GET").text(), "3");
    let reply = run(cluster.cluster_port((cluster.primary_of("{q}n") + 1) % 3), 3);
    assert!(reply.error().is_some_and(|text| text.starts_with("MOVED")), "{reply:?}");
}

/// A write is under way when a script begins to hold the only worker, and the node ends `after` some time.
fn assert_key_outlasts(after: Duration, end: fn(&mut Cluster)) {
    let _alone = alone();
    let mut cluster =
        Cluster::start_with(3, &["--threads", "1", "--lua-time-limit", "5000", "--save-on-stop", "no"]);
    let (key, mut writer, mut other) = (cluster.key_of("kept", 0), cluster.client(0), cluster.client(0));
    assert!(writer.call(&format!("SET {key} value")).expect("SET").is_ok());
    other.patience(after).expect("a timeout");
    writer.send(format!("SET {key} value\r\nEVAL \"while true do end\" 0\r\n").as_bytes()).expect("sent");
    wait::so("the script runs", || other.call("PING").is_err());
    end(&mut cluster);
    assert!(!cluster.log(0).contains("replicas are silent"));
    assert_eq!(cluster.client(1).call(&format!("GET {key}")).expect("GET").text(), "value");
}

#[test]
fn a_node_that_is_stopped_during_a_long_script_does_not_take_its_replicas_for_silent() {
    assert_key_outlasts(Duration::from_millis(100), |cluster| _ = cluster.terminate(0));
}

#[test]
fn nor_does_one_that_crashes_late_in_such_a_script() {
    assert_key_outlasts(Duration::from_secs(2), |cluster| cluster.kill(0));
}
