//! The memory limit: what goes and what stays, what is refused, and that memory keeps to it.
//!
//! Next: `copies`, where several nodes have a say; `brim`, with values of a large part of the limit; `scratch`, with
//! writes that copy them; `leeway`, with those that make them; `promise`, where a replica has less room for them than its primary; `joining`, where a new
//! node has less room than its share takes; `fairness`, where no write is the cause;
//! `uses`, where another node goes on evicting; `crowd`, with very many connections; `gaps`, with what is left of many values;
//! `answers`, with many long ones at once; `start`, with more saved data than fits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::cluster::{Cluster, resident_bytes};
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::{alone, wait};

mod answers;
mod brim;
mod copies;
mod crowd;
mod fairness;
mod gaps;
mod joining;
mod leeway;
mod promise;
mod scratch;
mod start;
mod uses;

const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// Room for data that a node has under its limit, bytes.
const ROOM: u64 = 12 << 20;
const VALUE_BYTES: usize = 1000;

/// Connections to all nodes, which may hold so much more than they do.
fn limited(cluster: &Cluster, policy: &str, nodes: usize) -> Vec<Connection> {
    let mut clients: Vec<Connection> = (0..nodes).map(|node| cluster.client(node)).collect();
    for client in &mut clients {
        let limit = limit_for(client, ROOM);
        assert!(
            client
                .call(&format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}"))
                .expect("CONFIG")
                .is_ok()
        );
    }
    clients
}

/// The limit that leaves an empty node so much for data. Of any it has 8 MiB, and a quarter of the rest; what a tenth of it
/// lacks to 9 MiB is for buffers.
fn limit_for(client: &mut Connection, room: u64) -> u64 {
    let needed = client.figure("used_memory") + room;
    needed.max((needed + (9 << 20)) / 11 * 10).min(4 * room - 3 * (8 << 20))
}

/// Whether a node uses less memory than so many bytes, for [`wait::until`].
fn uses_less(client: &mut Connection, bytes: u64) -> Result<(), String> {
    let used = client.figure("used_memory");
    if used < bytes { Ok(()) } else { Err(format!("{used} bytes are used")) }
}

/// Writes keys of a kilobyte; the replies that are errors.
fn fill(client: &mut Connection, name: &str, count: usize, more: &[&str]) -> Vec<Reply> {
    let value = vec![b'v'; VALUE_BYTES];
    let command = |number: usize| {
        let key = format!("{name}:{number}").into_bytes();
        let more = more.iter().map(|word| word.as_bytes().to_vec());
        [b"SET".to_vec(), key, value.clone()].into_iter().chain(more).collect::<Vec<_>>()
    };
    let commands: Vec<_> = (0..count).map(command).collect();
    let replies = commands.chunks(100).flat_map(|part| client.pipeline(part).expect("writes"));
    replies.filter(|reply| reply.error().is_some()).collect()
}

#[test]
fn without_eviction_writes_are_refused_and_everything_stays() {
    let cluster = Cluster::start(1);
    let client = &mut limited(&cluster, "noeviction", 1)[0];
    let refused = fill(client, "k", 20_000, &[]);
    assert!(refused.len() > 5_000 && refused.iter().all(|reply| reply.error() == Some(OUT_OF_MEMORY)));
    let kept = client.call("DBSIZE").expect("DBSIZE").integer();
    assert_eq!(kept, Some(20_000 - refused.len() as i64));
    // Far above a lower limit, nothing fits.
    assert!(client.call(&format!("CONFIG SET maxmemory {ROOM}")).expect("CONFIG").is_ok());
    for (command, answer) in [
        ("SET k:0 x", OUT_OF_MEMORY),
        ("HSET h a b", OUT_OF_MEMORY),
        ("MSET a x b y", OUT_OF_MEMORY),
        (&format!("MSET{}", " a x b y".repeat(600)), OUT_OF_MEMORY),
        ("EVAL return(redis.call('set',KEYS[1],'x')) 1 k:0", OUT_OF_MEMORY),
    ] {
        let text = client.call(command).expect("a reply").text();
        assert!(text.contains(answer), "{command}: {text}");
    }
    assert!(client.call("MULTI").expect("MULTI").is_ok());
    client.call("SET k:0 x").expect("queued");
    let text = client.call("EXEC").expect("EXEC").text();
    assert_eq!(text, format!("EXECABORT Transaction discarded because of: {OUT_OF_MEMORY}"));
    assert_eq!(client.call("GET k:0").expect("GET").text().len(), VALUE_BYTES);
    // Whoever deletes may write again.
    for number in 0..9_000 {
        client.call(&format!("DEL k:{number}")).expect("DEL");
    }
    assert!(client.call("SET k:0 x").expect("SET").is_ok());
    assert_eq!(client.figure("evicted_keys"), 0);
}

#[test]
fn what_is_used_stays_and_memory_keeps_to_the_limit() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let client = &mut limited(&cluster, "allkeys-lru", 1)[0];
    let limit = client.figure("maxmemory");
    let base = resident_bytes(cluster.pid(0)).saturating_sub(client.figure("used_memory"));
    assert_eq!(fill(client, "hot", 1_000, &[]), []);
    for round in 0..8 {
        for number in 0..1_000 {
            client.call(&format!("GET hot:{number}")).expect("GET");
        }
        assert_eq!(fill(client, &format!("cold:{round}"), 5_000, &[]), []);
        let resident = resident_bytes(cluster.pid(0)).saturating_sub(base);
        assert!(resident < limit + (8 << 20), "{resident} bytes with a limit of {limit}");
    }
    let kept = (0..1_000)
        .filter(|number| client.call(&format!("EXISTS hot:{number}")).expect("EXISTS").integer() == Some(1));
    let kept = kept.count();
    assert!(kept > 950, "{kept} of 1000 hot keys are left");
    assert!(client.figure("evicted_keys") > 20_000);
    let used = client.figure("used_memory");
    assert!(used * 100 < limit * 105, "{used} bytes used with a limit of {limit}");
}

/// What one kind of value leaves behind when it is evicted is of other sizes than what the next kind needs.
#[test]
fn memory_comes_back_to_the_limit_when_other_things_are_written_than_before() {
    const LIMIT: u64 = 128 << 20;
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    let settings = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy allkeys-lru");
    assert!(client.call(&settings).expect("CONFIG").is_ok());
    // By kind: the command, its items in turn, and how many bytes each brings with it.
    for (command, items, bytes) in
        [("HSET", 60, 60), ("SET", 1, 120_000), ("SADD", 900, 20), ("RPUSH", 300, 90), ("SET", 1, 90)]
    {
        let (mut written, mut key) = (0, 0);
        while written < LIMIT as usize {
            let mut commands = Vec::new();
            for _ in 0..(300_000 / (items * (bytes + 10))).max(1) {
                let mut words = vec![command.into(), format!("{command}:{items}:{key}").into_bytes()];
                for item in 0..items {
                    // Lengths differ, so that many sizes are needed.
                    let length = bytes / 2 + (key * 31 + item * 17) % bytes;
                    if command == "HSET" {
                        words.push(format!("field:{item}").into_bytes());
                    }
                    let mut word = item.to_string().into_bytes();
                    word.resize(length, b'0');
                    words.push(word);
                }
                written += words.iter().map(Vec::len).sum::<usize>();
                commands.push(words);
                key += 1;
            }
            let replies = client.pipeline(&commands).expect("writes");
            assert!(replies.iter().all(|reply| reply.error().is_none()), "{replies:?}");
        }
        wait::until("memory is back near the limit", Duration::from_secs(10), || {
            let resident = resident_bytes(cluster.pid(0));
            if resident < LIMIT / 100 * 115 { Ok(()) } else { Err(format!("{command}: {resident}")) }
        });
    }
}

#[test]
fn only_keys_with_a_deadline_go_if_told_so_and_events_tell_it() {
    let cluster = Cluster::start(1);
    let client = &mut limited(&cluster, "volatile-lru", 1)[0];
    assert!(client.call("CONFIG SET notify-keyspace-events Ee").expect("CONFIG").is_ok());
    let mut listener = cluster.client(0);
    listener.call("SUBSCRIBE __keyevent@0__:evicted").expect("SUBSCRIBE");
    assert_eq!(fill(client, "lasting", 4_000, &[]), []);
    assert_eq!(fill(client, "passing", 14_000, &["EX", "10000"]), []);
    let event = listener.reply().expect("an event");
    assert!(event.items()[2].text().starts_with("passing:"), "{event:?}");
    for number in 0..4_000 {
        assert_eq!(client.call(&format!("EXISTS lasting:{number}")).expect("EXISTS").integer(), Some(1));
    }
    // When only those are left that may not go, nothing more is taken.
    let refused = fill(client, "lasting:more", 12_000, &[]);
    assert!(!refused.is_empty() && refused.iter().all(|reply| reply.error() == Some(OUT_OF_MEMORY)));
}

#[test]
fn a_small_limit_is_all_for_data_and_keys_that_are_read_stay_and_tell_it() {
    let cluster = Cluster::start(1);
    let client = &mut cluster.client(0);
    let set = "CONFIG SET maxmemory 2mb maxmemory-policy allkeys-lfu";
    assert!(client.call(set).expect("CONFIG").is_ok());
    assert!(fill(client, "hot", 300, &[]).is_empty());
    assert_eq!(client.call("OBJECT FREQ hot:0").expect("OBJECT").integer(), Some(0));
    let hot: Vec<String> = (0..300).map(|number| format!("hot:{number}")).collect();
    for round in 0..10 {
        assert_eq!(client.call(&format!("TOUCH {}", hot.join(" "))).expect("TOUCH").integer(), Some(300));
        // More than there is room for.
        assert!(fill(client, &format!("cold{round}"), 2500, &[]).is_empty());
    }
    assert_eq!(client.call("OBJECT FREQ hot:0").expect("OBJECT").integer(), Some(7));
    let keys = client.call("DBSIZE").expect("DBSIZE").integer().expect("a number");
    assert!((1400..2100).contains(&keys), "{keys}");
}

#[test]
fn a_limit_that_is_lowered_far_refuses_nothing_and_leaves_the_keys_that_are_read() {
    let cluster = Cluster::start_with(1, &["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]);
    let client = &mut cluster.client(0);
    let touch = (0..100).fold("TOUCH".to_owned(), |line, number| format!("{line} hot:{number}"));
    // Keys so short that what finds and remembers them takes half as much again.
    let write_short = |client: &mut Connection, first: usize| {
        let line =
            (first..first + 2000).fold("MSET".to_owned(), |line, number| line + &format!(" {number:x} 1"));
        assert!(client.call(&line).expect("MSET").is_ok());
    };
    assert!(fill(client, "hot", 100, &[]).is_empty());
    for first in (0..700_000).step_by(2000) {
        write_short(client, first);
        assert_eq!(client.call(&touch).expect("TOUCH").integer(), Some(100), "after {first}");
    }
    assert!(client.figure("evicted_keys") > 300_000);

    assert!(client.call("CONFIG SET maxmemory 2mb").expect("CONFIG").is_ok());
    wait::until("room is made", Duration::from_secs(10), || {
        assert!(client.call("SET a b").expect("SET").is_ok());
        uses_less(client, 2100 << 10)
    });
    assert_eq!(client.call(&touch).expect("TOUCH").integer(), Some(100));
}

/// Data with which the node learns what its allocator loses, bytes.
const MUCH: u64 = 40 << 20;

#[test]
fn replies_that_are_not_read_keep_no_values_that_were_replaced_though_they_share_them() {
    let _alone = alone();
    for length in [20_000, 200_000] {
        let cluster = Cluster::start_with(1, &["--maxmemory-clients", "20mb"]);
        let (mut writer, value) = (cluster.client(0), vec![b'v'; length]);
        let keys: Vec<_> = (0..5_000_000 / length).map(|number| format!("{{k}}{number}")).collect();
        let mut greedy: Vec<_> = (0..20).map(|_| cluster.client(0)).collect();
        for reader in &mut greedy {
            for key in &keys {
                assert!(writer.call_bytes(&[b"SET", key.as_bytes(), &value]).expect("SET").is_ok());
            }
            reader.send(format!("MGET {0} {0}\r\n", keys.join(" ")).as_bytes()).expect("sent");
            // Its reply has begun, or it was closed already.
            let _ = reader.exactly(1);
        }
        wait::so("most are closed", || writer.figure("evicted_clients") > 10);
    }
}

#[test]
fn clients_that_read_nothing_are_closed_and_no_key_goes_for_them() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let client = &mut cluster.client(0);
    let limit = limit_for(client, MUCH);
    let set = format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru maxmemory-clients 0");
    assert!(client.call(&set).expect("CONFIG").is_ok());
    let item = vec![b'i'; VALUE_BYTES];
    let push: Vec<&[u8]> = [&b"RPUSH"[..], b"list"].into_iter().chain((0..2000).map(|_| &item[..])).collect();
    assert_eq!(client.call_bytes(&push).expect("RPUSH").integer(), Some(2000));
    // By what is resident: the node has yet to learn what its allocator loses, and keys may go for that.
    while client.figure("used_memory_rss").max(client.figure("used_memory")) < limit / 8 * 7 {
        let mark = client.figure("used_memory");
        assert!(fill(client, &format!("k{mark}"), 500, &[]).is_empty());
    }
    let keys = client.call("DBSIZE").expect("DBSIZE");

    // Each asks for some 40 MB, and reads nothing: more than its socket takes.
    let mut greedy: Vec<Connection> = (0..40).map(|_| cluster.client(0)).collect();
    for connection in &mut greedy {
        connection.send(&b"LRANGE list 0 -1\r\n".repeat(20)).expect("sent");
    }
    wait::until("they hold more than there is room for", Duration::from_secs(20), || {
        let held = client.figure("mem_clients_normal");
        if held > 30 << 20 { Ok(()) } else { Err(format!("{held} bytes")) }
    });
    // Longer than it takes to learn that memory is lost.
    let begin = Instant::now();
    while begin.elapsed() < Duration::from_secs(4) {
        assert_eq!(client.figure("evicted_keys"), 0);
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(client.call("CONFIG SET maxmemory-clients 10mb").expect("CONFIG").is_ok());
    wait::until("those that hold most are closed", Duration::from_secs(20), || {
        let held = client.figure("mem_clients_normal");
        // What they take is told by resident memory, a little less exactly than they count.
        if held <= 14 << 20 { Ok(()) } else { Err(format!("{held} bytes")) }
    });
    assert!(client.figure("evicted_clients") > 0);
    assert_eq!((client.figure("evicted_keys"), client.call("DBSIZE").expect("DBSIZE")), (0, keys));
}

#[test]
fn the_last_keys_make_room_for_a_large_one() {
    let cluster = Cluster::start_with(1, &["--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, value) = (cluster.client(0), vec![b'v'; 3_000_000]);
    for number in 0..150 {
        let name = format!("large:{number}").into_bytes();
        let reply = client.call_bytes(&[b"SET", &name, &value]).expect("SET");
        assert!(reply.is_ok(), "{number}: {reply:?}");
    }
}

#[test]
fn what_was_refused_finds_room_once_a_key_has_a_deadline() {
    let cluster = Cluster::start_with(1, &["--maxmemory", "20mb", "--maxmemory-policy", "volatile-lru"]);
    // Three fit, and a fourth is far too much: one that is a little too much may get in, and would use up the room that is made.
    let (mut client, value) = (cluster.client(0), vec![b'v'; 3_300_000]);
    let mut set = |name: &str| {
        client.call_bytes(&[b"SET", name.as_bytes(), &value]).map_err(|error| error.to_string()).and_then(
            |reply| match reply.error() {
                Some(error) => Err(error.to_owned()),
                None => Ok(()),
            },
        )
    };
    let refusal = (0..20).find_map(|number| set(&format!("large:{number}")).err());
    assert_eq!(refusal.as_deref(), Some(OUT_OF_MEMORY));
    assert_eq!(cluster.client(0).call("EXPIRE large:0 1000").expect("EXPIRE").integer(), Some(1));
    wait::until("there is room", Duration::from_secs(5), || set("another"));
    // A write that is a little too much does not wait for that.
    wait::so("the key with a deadline goes", || {
        client.call("EXISTS large:0").expect("EXISTS").integer() == Some(0)
    });
}

#[test]
fn a_partition_that_was_emptied_under_the_hand_does_not_delay_a_refusal() {
    let cluster = Cluster::start_with(1, &["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]);
    let client = &mut cluster.client(0);
    assert_eq!(fill(client, "{one}", 12_000, &[]), []);
    assert!(client.call("FLUSHALL SYNC").expect("FLUSHALL").is_ok());
    assert!(client.call("CONFIG SET maxmemory-policy volatile-lru").expect("CONFIG").is_ok());
    assert_eq!(fill(client, "{other}", 6_000, &[]), []);
    let began = Instant::now();
    // A short request: a long one may wait just as long at the brim, which has nothing to do with the hand.
    let reply = client.call("SETRANGE large 4000000 v").expect("SETRANGE");
    assert_eq!(reply.error(), Some(OUT_OF_MEMORY));
    // For a partition that cannot be seen it waits a second.
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

#[test]
fn with_all_keys_in_one_partition_that_others_use_a_lowered_limit_refuses_nothing() {
    let flags = ["--maxmemory", "200mb", "--maxmemory-policy", "allkeys-lru", "--threads", "2"];
    let cluster = Cluster::start_with(1, &flags);
    let client = &mut cluster.client(0);
    assert_eq!(fill(client, "{one}", 100_000, &[]), []);
    assert!(client.call("CONFIG SET maxmemory 8mb").expect("CONFIG").is_ok());
    thread::scope(|scope| {
        for writer in 0..4 {
            let mut client = cluster.client(0);
            scope.spawn(move || assert_eq!(fill(&mut client, &format!("{{one}}{writer}"), 5_000, &[]), []));
        }
    });
    wait::until("room is made", Duration::from_secs(10), || uses_less(client, 9 << 20));
}

/// A full node of keys that may all go, and its client.
fn full(policy: &str, more: &[&str]) -> (Cluster, Connection) {
    let cluster = Cluster::start_with(1, &["--maxmemory", "40mb", "--maxmemory-policy", policy]);
    let mut client = cluster.client(0);
    for round in 0.. {
        if client.figure("evicted_keys") > 0 {
            break;
        }
        assert_eq!(fill(&mut client, &format!("small:{round}"), 5_000, more), []);
    }
    (cluster, client)
}

#[test]
fn a_large_value_finds_room_among_small_ones_while_others_write() {
    let _alone = alone();
    for (policy, more) in [("allkeys-lru", &[][..]), ("volatile-ttl", &["EX", "10000"])] {
        let (cluster, mut client) = full(policy, more);
        let longest = while_others_write(&cluster, more, || {
            for number in 0..5 {
                let name = format!("large:{number}").into_bytes();
                let began = Instant::now();
                let reply = client.call_bytes(&[b"SET", &name, &vec![b'v'; 3_000_000], b"EX", b"1000"]);
                assert!(reply.expect("SET").is_ok());
                assert!(began.elapsed() < Duration::from_secs(2), "{policy}: {:?}", began.elapsed());
            }
        });
        assert!(longest < Duration::from_secs(1), "{policy}: others waited for {longest:?}");
    }
}

#[test]
fn writes_go_on_when_much_is_too_much_at_once() {
    let _alone = alone();
    let (cluster, mut client) = full("allkeys-lru", &[]);
    let longest = while_others_write(&cluster, &[], || {
        assert_eq!(client.call("SETRANGE large 8000000 x").expect("SETRANGE").integer(), Some(8_000_001));
        wait::until("room is made", Duration::from_secs(10), || uses_less(&mut client, 42 << 20));
        assert!(client.call("CONFIG SET maxmemory 25mb").expect("CONFIG").is_ok());
        wait::until("room is made", Duration::from_secs(10), || uses_less(&mut client, 26 << 20));
    });
    assert!(longest < Duration::from_secs(1), "others waited for {longest:?}");
}

#[test]
fn what_cannot_find_room_is_refused_soon_though_others_do() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    // Up to 4 MiB of it go to what the node comes to need after its start.
    let limit = limit_for(&mut client, 24 << 20);
    let config = format!("CONFIG SET maxmemory {limit} maxmemory-policy volatile-lru");
    assert!(client.call(&config).expect("CONFIG").is_ok());
    let mut set = |name: &str, bytes: usize| {
        let began = Instant::now();
        let reply = client.call_bytes(&[b"SET", name.as_bytes(), &vec![b'v'; bytes]]).expect("SET");
        (reply.error().map(str::to_owned), began.elapsed())
    };
    (0..6).for_each(|number| assert_eq!(set(&format!("lasting:{number}"), 3_000_000).0, None));
    while_others_write(&cluster, &["EX", "1000"], || {
        for _ in 0..10 {
            let (error, took) = set("another", 12_000_000);
            assert_eq!(error.as_deref(), Some(OUT_OF_MEMORY));
            assert!(took < Duration::from_secs(1), "{took:?}");
        }
    });
}

/// Small writes of another client while something is done; the longest of them.
fn while_others_write(cluster: &Cluster, more: &[&str], work: impl FnOnce()) -> Duration {
    let (mut client, is_done) = (cluster.client(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let others = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            for number in 0.. {
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
                let began = Instant::now();
                assert_eq!(fill(&mut client, &format!("other:{}", number % 500), 1, more), []);
                longest = longest.max(began.elapsed());
            }
            longest
        });
        let done = wait::Ends(&is_done);
        work();
        drop(done);
        others.join().expect("others write")
    })
}
