//! Commands that take long: only their own partition waits for them, and there everybody gets a turn.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait::Ends;
use korum_tests::harness::{alone, wait};

const SORT: &str = "SORT {big}set ALPHA LIMIT 0 1";

/// Three nodes of one worker each, with a set `{big}set` of so many members; which of them is its primary, and another.
fn with_set(members: usize, request_timeout: &str) -> (Cluster, usize, usize) {
    let cluster = Cluster::start_with(3, &["--threads", "1", "--request-timeout", request_timeout]);
    let primary = cluster.primary_of("{big}");
    let mut client = patient(&cluster, primary);
    for first in (0..members).step_by(10_000) {
        let words: String = (first..first + 10_000).map(|member| format!(" m{member}")).collect();
        assert_eq!(client.call(&format!("SADD {{big}}set{words}")).expect("SADD").integer(), Some(10_000));
    }
    (cluster, primary, (primary + 1) % 3)
}

fn patient(cluster: &Cluster, node: usize) -> Connection {
    let client = cluster.client(node);
    client.patience(Duration::from_secs(60)).expect("a deadline");
    client
}

fn words(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(Vec::from).collect()
}

/// How long `work` took, and the longest wait meanwhile for each of these commands at a node, which answer with numbers.
fn waits_beside<const N: usize>(
    cluster: &Cluster,
    node: usize,
    commands: [String; N],
    work: impl FnOnce(),
) -> (Duration, [Duration; N]) {
    let is_over = AtomicBool::new(false);
    let longest_of = |mut client: Connection, command: String| {
        let mut longest = Duration::ZERO;
        while !is_over.load(Ordering::Relaxed) {
            let began = Instant::now();
            assert!(client.call(&command).expect("an answer").integer().is_some());
            longest = longest.max(began.elapsed());
        }
        longest
    };
    thread::scope(|scope| {
        let ends = Ends(&is_over);
        let others = commands.map(|command| {
            let client = patient(cluster, node);
            scope.spawn(|| longest_of(client, command))
        });
        let began = Instant::now();
        work();
        let took = began.elapsed();
        drop(ends);
        (took, others.map(|other| other.join().expect("no error")))
    })
}

#[test]
fn other_partitions_are_served_meanwhile_though_somebody_asks_for_its_own() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(500_000, "20s");
    let near = cluster.key_of("near", primary);
    for node in [primary, other] {
        wait::assert_quick("another partition", |_| {
            let commands = [format!("INCR {near}"), "INCR {big}count".to_owned()];
            let (took, [beside, behind]) = waits_beside(&cluster, node, commands, || {
                let stored =
                    patient(&cluster, node).call("ZUNIONSTORE {big}sorted 1 {big}set").expect("an answer");
                assert_eq!(stored.integer(), Some(500_000), "{stored:?}");
            });
            assert!(behind > took / 3, "its own partition waited {behind:?} of {took:?}");
            (beside, took / 4)
        });
    }
}

#[test]
fn a_write_of_very_many_short_arguments_holds_up_no_other_partition() {
    let _alone = alone();
    let (cluster, primary, _) = with_set(0, "20s");
    let near = cluster.key_of("near", primary);
    let mut client = patient(&cluster, primary);
    for (command, each, stored) in [("SADD", "", 200_000), ("HSET", " 1", 200_000), ("ZADD", " 1", 1)] {
        let items: String = (0..200_000).map(|item| format!(" {item:012}{each}")).collect();
        wait::assert_quick(&format!("another partition beside {command}"), |attempt| {
            let write = [words(&format!("{command} {{big}}{command}{attempt}{items}"))];
            let (took, [beside]) = waits_beside(&cluster, primary, [format!("EXISTS {near}")], || {
                assert_eq!(client.pipeline(&write).expect("an answer")[0].integer(), Some(stored));
            });
            (beside, took / 2)
        });
    }
}

#[test]
fn reading_streams_of_very_many_slots_holds_nobody_up_and_keeps_their_order() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let (mut client, names) = (patient(&cluster, 0), Vec::from_iter((0..10_000).map(|it| format!("s{it}"))));
    for some in names.chunks(500) {
        let entries = Vec::from_iter(some.iter().map(|name| words(&format!("XADD {name} 1 f v"))));
        client.pipeline(&entries).expect("XADD");
    }
    let read = [words(&format!("XREAD STREAMS {}{}", names.join(" "), " 0".repeat(names.len())))];
    wait::assert_quick("another client", |_| {
        let mut replies = Vec::new();
        let work = || replies = client.pipeline(&read).expect("XREAD");
        let (took, [beside]) = waits_beside(&cluster, 0, ["EXISTS near".to_owned()], work);
        assert!(replies[0].items().iter().map(|stream| stream.items()[0].text()).eq(names.iter().cloned()));
        (beside, took / 8)
    });
}

#[test]
fn counting_the_keys_of_a_large_slot_holds_nobody_up() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(0, "20s");
    let mut client = patient(&cluster, primary);
    for first in (0..400_000).step_by(10_000) {
        let pairs: String = (first..first + 10_000).map(|key| format!(" {{big}}{key} v")).collect();
        assert!(client.call(&format!("MSET{pairs}")).expect("MSET").is_ok());
    }
    let slot = client.call("CLUSTER KEYSLOT {big}").expect("a slot").text();
    let count = format!("CLUSTER COUNTKEYSINSLOT {slot}");
    wait::assert_quick("a key of that slot", |_| {
        let (took, [beside]) = waits_beside(&cluster, primary, ["EXISTS {big}0".to_owned()], || {
            assert_eq!(client.call(&count).expect("a count").integer(), Some(400_000));
        });
        (beside, took / 2)
    });
    assert_eq!(cluster.client(other).call(&count).expect("a count").integer(), Some(0));
    let listed = client.call(&format!("CLUSTER GETKEYSINSLOT {slot} 9000")).expect("keys");
    assert_eq!(BTreeSet::from_iter(listed.items().iter().map(Reply::text)).len(), 9000);
}

#[test]
fn a_pipeline_that_is_lengthy_only_as_a_whole_lets_others_in_between() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(10_000, "20s");
    let items: String = (0..100_000).map(|item| format!(" {item}")).collect();
    patient(&cluster, primary).call(&format!("RPUSH {{big}}list{items}")).expect("RPUSH");
    let near = cluster.key_of("near", primary);
    for node in [primary, other] {
        wait::assert_quick("another partition", |_| {
            let mut client = patient(&cluster, node);
            // The first batches of a connection are short.
            client.pipeline(&vec![words("PING"); 2000]).expect("PING");
            let (took, [beside]) = waits_beside(&cluster, primary, [format!("EXISTS {near}")], || {
                let replies = client.pipeline(&vec![words("LREM {big}list 0 none"); 500]).expect("answers");
                assert!(replies.iter().all(|reply| reply.integer() == Some(0)), "{replies:?}");
            });
            (beside, took / 4)
        });
    }
}

#[test]
fn a_script_that_has_taken_long_once_holds_up_no_other_partition_again() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(100_000, "20s");
    let near = cluster.key_of("near", primary);
    patient(&cluster, primary).call("CONFIG SET lua-time-limit 15000").expect("CONFIG");
    let scripts =
        ["for n = 1, 3e7 do end return 1", "return #redis.call('SORT', KEYS[1], 'ALPHA', 'LIMIT', 0, 1)"];
    for (node, script) in [primary, other].into_iter().zip(scripts) {
        wait::assert_quick("another partition", |attempt| {
            let unknown = format!("{script} -- {attempt}");
            let run = || {
                let eval = ["EVAL", &unknown, "1", "{big}set"].map(Vec::from).to_vec();
                assert_eq!(patient(&cluster, node).pipeline(&[eval]).expect("EVAL")[0].integer(), Some(1));
            };
            run();
            let (took, [beside]) = waits_beside(&cluster, primary, [format!("EXISTS {near}")], run);
            (beside, took / 4)
        });
    }
}

#[test]
fn lengthy_scripts_that_come_at_once_each_have_all_of_their_time() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &["--threads", "1", "--request-timeout", "60s"]);
    let run = |key: usize| {
        let eval = ["EVAL", "for n = 1, 3e7 do end return 1", "1", &key.to_string()].map(Vec::from).to_vec();
        patient(&cluster, 0).pipeline(&[eval]).expect("EVAL").remove(0)
    };
    let limit =
        |ms: u128| patient(&cluster, 0).call(&format!("CONFIG SET lua-time-limit {ms}")).expect("CONFIG");
    let all_end = |_| {
        limit(60_000);
        let began = Instant::now();
        run(0);
        limit(3 * began.elapsed().as_millis());
        thread::scope(|scope| {
            let scripts: Vec<_> = (0..16).map(|key| scope.spawn(move || run(key))).collect();
            scripts.into_iter().all(|script| script.join().expect("a reply") == Reply::Integer(1))
        })
    };
    assert!((0..4).any(all_end), "a host may slow down meanwhile, but not each time");
}

#[test]
fn a_short_write_that_takes_long_holds_up_no_replica_either() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--threads", "1", "--request-timeout", "20s"]);
    let (primary, copy) = (cluster.primary_of("bits"), 1 - cluster.primary_of("bits"));
    let commands = [primary, copy].map(|node| format!("INCR {}", cluster.key_of("near", node)));
    wait::assert_quick("other partitions", |_| {
        patient(&cluster, primary).call("DEL bits").expect("DEL");
        let (took, [one, other]) = waits_beside(&cluster, copy, commands.clone(), || {
            let before = patient(&cluster, primary).call("SETBIT bits 3000000000 1").expect("SETBIT");
            assert_eq!(before.integer(), Some(0));
        });
        (one.max(other), took / 4)
    });
    let mut reader = cluster.cluster_port(copy);
    assert!(reader.call("READONLY").expect("READONLY").is_ok());
    assert_eq!(reader.call("GETBIT bits 3000000000").expect("GETBIT").integer(), Some(1));
}

#[test]
fn what_a_command_takes_whose_time_to_wait_ends_while_it_runs_is_answered() {
    let (cluster, primary, other) = with_set(100_000, "20s");
    patient(&cluster, primary).call("ZUNIONSTORE {big}sorted 1 {big}set").expect("ZUNIONSTORE");
    for node in [primary, other] {
        let popped = patient(&cluster, node).call("BZMPOP 0.01 1 {big}sorted MIN COUNT 40000");
        let popped = popped.expect("an answer");
        assert_eq!(popped.items().get(1).map(|members| members.items().len()), Some(40_000));
    }
    assert_eq!(patient(&cluster, other).call("ZCARD {big}sorted").expect("ZCARD").integer(), Some(20_000));
}

/// How many sorts take so long at least, by the quickest of three: the machine may hold up one of them.
fn sorts_in(client: &mut Connection, time: Duration) -> usize {
    let timed = |_| {
        let began = Instant::now();
        client.call(SORT).expect("SORT");
        began.elapsed()
    };
    time.div_duration_f64((0..3).map(timed).min().expect("three")) as usize + 1
}

/// Has a transaction begin that sorts the set for about so long; its connection, and how many commands it has.
fn sort_for(cluster: &Cluster, node: usize, time: Duration) -> (Connection, usize) {
    let mut client = patient(cluster, node);
    let count = sorts_in(&mut client, time);
    let queued: Vec<_> = ["MULTI"].into_iter().chain(vec![SORT; count]).map(words).collect();
    client.pipeline(&queued).expect("they are queued");
    client.send(&request("EXEC")).expect("EXEC");
    wait::until("it has begun", time, || {
        let mut probe = cluster.client(node);
        probe.patience(Duration::from_millis(300)).expect("a deadline");
        probe.call("EXISTS {big}set").map_or(Ok(()), |reply| Err(format!("{reply:?}")))
    });
    (client, count)
}

#[test]
fn nothing_else_that_needs_its_partition_holds_up_a_worker_or_a_failover() {
    const TIME: Duration = Duration::from_secs(12);
    let _alone = alone();
    let (mut cluster, primary, other) = with_set(100_000, "60s");
    let (gone, keys) = (3 - primary - other, || (0..).map(|number| format!("near:{number}")));
    let near = keys().find(|key| cluster.primary_of(key) == primary).expect("it has many partitions");
    let orphans: Vec<_> = keys().filter(|key| cluster.primary_of(key) == gone).take(20).collect();
    let mut waiter = patient(&cluster, primary);
    waiter.send(&request("BLPOP {big}queue 2")).expect("BLPOP");
    let (mut sorter, count) = sort_for(&cluster, primary, TIME);
    let began = Instant::now();
    let askers = [(primary, "INFO"), (primary, "BLPOP {big}queue 0.01"), (other, "BLPOP {big}queue 0.01")];
    let askers = askers.map(|(node, line)| {
        let mut asker = patient(&cluster, node);
        asker.send(&request(line)).expect("it is sent");
        asker
    });
    for line in ["MEMORY STATS", "KORUM LOAD", "INFO memory", "KORUM METRICS", &format!("EXISTS {near}")] {
        let reply = patient(&cluster, primary).call(line).expect("an answer");
        assert_eq!(reply.error(), None, "{line}");
    }
    cluster.kill(gone);
    for (key, node) in orphans.iter().zip([primary, other].into_iter().cycle()) {
        wait::until("another node serves", TIME, || {
            let reply = patient(&cluster, node).call(&format!("SET {key} v")).expect("an answer");
            reply.error().map_or(Ok(()), |text| Err(text.to_owned()))
        });
    }
    let served = began.elapsed();
    assert_eq!(sorter.reply().expect("EXEC").items().len(), count);
    assert!(served < began.elapsed() / 2, "others were served after {served:?} of {:?}", began.elapsed());
    for mut asker in askers.into_iter().chain([waiter]) {
        assert_eq!(asker.reply().expect("an answer").error(), None);
    }
    // Its partition has followed the map.
    assert!(patient(&cluster, other).call("SET {big}after v").expect("SET").is_ok());
}

#[test]
fn a_transaction_whose_client_is_killed_keeps_its_turn_to_its_end() {
    let (cluster, primary, _) = with_set(100_000, "20s");
    let mut killer = patient(&cluster, primary);
    for _ in 0..3 {
        let (mut killed, mut behind) = (patient(&cluster, primary), patient(&cluster, primary));
        let id = killed.call("CLIENT ID").expect("CLIENT").text();
        // With a command that has no key, it runs where its connection can be dropped.
        killed.pipeline(&["MULTI", SORT, SORT, SORT, "PING"].map(words)).expect("they are queued");
        killed.send(&request("EXEC")).expect("EXEC");
        killer.call("PING").expect("PING");
        behind.send(&request(SORT)).expect("SORT");
        killer.call("PING").expect("PING");
        assert_eq!(killer.call(&format!("CLIENT KILL ID {id}")).expect("CLIENT").integer(), Some(1));
        assert_eq!(behind.reply().expect("SORT").items().len(), 1);
    }
}

#[test]
fn all_get_their_turn_in_the_order_of_their_pipelines_and_it_is_on_the_copy() {
    const ROUNDS: usize = 15;
    let _alone = alone();
    let (mut cluster, primary, other) = with_set(20_000, "20s");
    thread::scope(|scope| {
        for (number, node) in [primary, other, primary, other].into_iter().enumerate() {
            let (mut copier, mut counter) = (patient(&cluster, node), patient(&cluster, node));
            scope.spawn(move || {
                let to = format!("{{big}}{number}");
                let lines = [
                    format!("DEL {to}"),
                    format!("SUNIONSTORE {to}:new {{big}}set"),
                    format!("SADD {to}:new more"),
                    format!("RENAME {to}:new {to}"),
                    format!("SCARD {to}"),
                ];
                for _ in 0..ROUNDS {
                    let replies =
                        copier.pipeline(&lines.each_ref().map(|line| words(line))).expect("answers");
                    let numbers: Vec<_> = replies[1..].iter().map(Reply::integer).collect();
                    assert_eq!(numbers, [Some(20_000), Some(1), None, Some(20_001)], "{replies:?}");
                }
            });
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    let lines = ["INCR {big}count", "MULTI", "INCR {big}count", "EXEC", "DBSIZE"];
                    let replies = counter.pipeline(&lines.map(words)).expect("answers");
                    assert!(replies.iter().all(|reply| reply.error().is_none()), "{replies:?}");
                }
            });
        }
    });
    for node in [primary, other] {
        let told = cluster.client(node).call("INFO commandstats").expect("INFO").text();
        assert!(told.contains(&format!("cmdstat_sunionstore:calls={},", 2 * ROUNDS)), "{told}");
    }
    cluster.kill(primary);
    let count = wait::until("the copy serves", Duration::from_secs(20), || {
        let reply = cluster.client(other).call("GET {big}count").map_err(|error| error.to_string())?;
        reply.error().map_or(Ok(reply.text()), |text| Err(text.to_owned()))
    });
    assert_eq!(count, (8 * ROUNDS).to_string());
    for number in 0..4 {
        let members = cluster.client(other).call(&format!("SCARD {{big}}{number}")).expect("SCARD");
        assert_eq!(members.integer(), Some(20_001));
    }
}

#[test]
fn the_slow_log_has_it_with_the_time_that_it_took() {
    let (cluster, primary, other) = with_set(100_000, "20s");
    let mut client = cluster.client(primary);
    assert!(client.call("CONFIG SET slowlog-log-slower-than 2000").expect("CONFIG").is_ok());
    for node in [primary, other] {
        assert!(client.call("SLOWLOG RESET").expect("SLOWLOG").is_ok());
        assert!(patient(&cluster, node).call(SORT).expect("SORT").error().is_none());
        let log = client.call("SLOWLOG GET").expect("SLOWLOG");
        let sorts = log.items().iter().filter(|entry| entry.items()[3].items()[0].text() == "SORT");
        assert_eq!(sorts.count(), 1, "{log:?}");
    }
}

#[test]
fn a_command_that_may_wait_looks_at_its_key_however_short_its_time_is() {
    let (cluster, primary, other) = with_set(100_000, "20s");
    for node in [primary, other] {
        let (mut client, is_over) = (patient(&cluster, node), AtomicBool::new(false));
        thread::scope(|scope| {
            let _ends = Ends(&is_over);
            let (mut sorter, is_over) = (patient(&cluster, primary), &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    sorter.call(SORT).expect("SORT");
                }
            });
            for _ in 0..10 {
                client.call("RPUSH {big}queue item").expect("RPUSH");
                let popped = client.call("BLPOP {big}queue 0.005").expect("BLPOP");
                assert_eq!(popped.items().len(), 2, "{popped:?}");
            }
        });
    }
}

#[test]
fn whose_time_to_wait_ends_in_the_line_takes_nobody_else_out_of_it() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(100_000, "60s");
    let _sorter = sort_for(&cluster, primary, Duration::from_secs(4));
    let send_until = |line: &str, shown: &str| {
        let mut client = patient(&cluster, other);
        client.send(&request(line)).expect("it is sent");
        wait::until("it is forwarded", Duration::from_secs(10), || {
            let told = cluster.client(other).call("INFO korum clients").expect("INFO").text();
            if told.contains(shown) { Ok(()) } else { Err(told) }
        });
        client
    };
    let _writer = send_until("INCR {big}count", "commands_forwarded:1\r");
    let _waiter = send_until("BLPOP {big}queue 0.5", "blocked_clients:1\r");
    assert_eq!(patient(&cluster, other).call("GET {big}count").expect("GET").text(), "1");
}

#[test]
fn what_was_given_up_in_the_line_does_not_come_behind_the_next_command() {
    let _alone = alone();
    let (cluster, primary, other) = with_set(100_000, "500ms");
    let mut client = patient(&cluster, primary);
    let count = sorts_in(&mut client, Duration::from_secs(3)) + 1;
    let mut line: Vec<_> = (0..count).map(|_| patient(&cluster, primary)).collect();
    line.iter_mut().for_each(|sorter| drop(sorter.call("PING").expect("PING")));
    line.iter_mut().for_each(|sorter| sorter.send(&request(SORT)).expect("SORT"));
    // The only worker has read them all when it comes to this, in whichever order.
    client.call("PING").expect("PING");
    let late = patient(&cluster, other).call(&format!("{SORT} STORE {{big}}late")).expect("an answer");
    assert!(late.error().is_some_and(|text| text.starts_with("UNKNOWN")), "{late:?}");
    // Behind it in the line.
    client.call(SORT).expect("SORT");
    assert_eq!(client.call("EXISTS {big}late").expect("EXISTS").integer(), Some(0));
}
