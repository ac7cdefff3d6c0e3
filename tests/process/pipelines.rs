//! Pipelines and how connections end: every reply comes, in its order, and who is gone takes nothing.

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, encode};
use korum_tests::harness::wait;
use std::ops::Range;

/// A connection to a node that is not the key's primary.
fn away_from(cluster: &Cluster, key: &str) -> Connection {
    cluster.client((cluster.primary_of(key) + 1) % cluster.nodes.len())
}

pub fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// Waits until nobody of this name is connected, then adds an item, which has to stay.
fn assert_takes_nothing(cluster: &Cluster, node: usize, name: &str, key: &str) {
    let mut client = cluster.client(node);
    wait::until("the client is gone", PATIENCE, || {
        let clients = client.call("CLIENT LIST").expect("a list").text();
        if clients.contains(&format!("name={name} ")) { Err(clients) } else { Ok(()) }
    });
    assert_eq!(client.call(&format!("RPUSH {key} item")).expect("RPUSH").integer(), Some(1));
    assert_eq!(client.call(&format!("LLEN {key}")).expect("LLEN").integer(), Some(1));
    assert!(client.call(&format!("DEL {key}")).is_ok());
}

#[test]
fn every_reply_comes_in_its_order() {
    let _alone = alone();
    let cluster = Cluster::start(3);

    // A command with very many keys, behind others that came with it.
    let mut long = words("MSET");
    (0..2060).for_each(|number| long.extend([format!("k{number}").into_bytes(), b"v".to_vec()]));
    let mut client = cluster.client(0);
    let replies =
        client.pipeline(&[words("PING"), words("GET _"), long, words("ECHO end")]).expect("replies");
    assert_eq!(replies.iter().map(Reply::text).collect::<Vec<_>>(), ["PONG", "", "OK", "end"]);
    let mut all = words("MGET");
    (0..2060).for_each(|number| all.push(format!("k{number}").into_bytes()));
    let replies = client.pipeline(&[words("SET x 1"), all]).expect("replies");
    assert!(replies[0].is_ok());
    let values = replies[1].items();
    assert!(values.len() == 2060 && values.iter().all(|value| value.text() == "v"), "{}", values.len());

    // Behind more replies than the other node keeps at once, a write is not overtaken, whatever came in between.
    let mut away = away_from(&cluster, "{t}big");
    assert!(away.call_bytes(&[b"SET", b"{t}big", &vec![b'b'; 17 << 20]]).expect("SET").is_ok());
    for between in ["PING", "SELECT 0"] {
        assert!(away.call("SET {t}k old").expect("SET").is_ok());
        let commands = ["GET {t}big", "SET {t}k new", between, "INCR {t}n", "GET {t}k"].map(words);
        let replies = away.pipeline(&commands).expect("replies");
        assert_eq!(replies[0].text().len(), 17 << 20);
        assert!(replies[1].is_ok() && replies[3].integer().is_some(), "{:?}", &replies[1..]);
        assert_eq!(replies[4].text(), "new");
    }
    let commands = ["SELECT 1", "GET {t}none", "SELECT 0", "GET {t}big", "INCR {t}n", "SELECT 0", "GET {t}n"];
    let replies = away.pipeline(&commands.map(words)).expect("replies");
    assert_eq!([replies[4].integer(), replies[6].text().parse().ok()], [Some(3), Some(3)]);
}

#[test]
fn an_mget_tells_what_each_key_holds_wherever_that_is_and_counts_once() {
    let cluster = Cluster::start(3);
    let (mut client, long) = (cluster.client(0), "v".repeat(2000));
    let (mut commands, mut mget, mut values) = (Vec::new(), words("MGET"), Vec::new());
    for number in 0..600 {
        // Some share a partition.
        let key = format!("{{{}}}{number}", number / 2);
        let (write, value) = match number % 23 {
            3 => (format!("RPUSH {key} item"), Reply::Null),
            7 => (format!("SET {key} {long}"), long.as_str().into()),
            11 => (format!("DEL {key}"), Reply::Null),
            13 => (format!("INCR {key}"), "1".into()),
            17 => (format!("APPEND {key} raw"), "raw".into()),
            _ => (format!("SET {key} {key} EX 1000"), key.as_str().into()),
        };
        commands.push(words(&write));
        mget.push(key.into_bytes());
        values.push(value);
    }
    commands.push(mget.clone());
    assert_eq!(client.pipeline(&commands).expect("replies")[600].items(), values);
    let elsewhere = client.pipeline(&[words("SELECT 1"), mget]).expect("replies");
    assert_eq!(elsewhere[1].items(), vec![Reply::Null; 600]);
    let counted = client.call("INFO commandstats").expect("INFO").text();
    assert!(counted.contains("cmdstat_mget:calls=2,") && !counted.contains("cmdstat_get:"), "{counted}");
}

#[test]
fn an_mset_replaces_whatever_was_there_in_its_order_and_outlives_its_primary() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let keys: Vec<String> = (0..300).map(|number| format!("{{{}}}{number}", number / 2)).collect();
    let value = |at: usize| if at % 97 == 50 { "v".repeat(9000) } else { at.to_string() };
    let mut own = keys.iter().filter(|key| cluster.primary_of(key) == 0);
    let [watched, awaited] = [0, 9].map(|skipped| own.nth(skipped).expect("a third of them"));
    let [mut client, mut watcher, mut waiter] = [0; 3].map(|node| cluster.client(node));
    for (key, form) in keys.iter().zip(["RPUSH # item", "SET # old EX 1000", "DEL #"].iter().cycle()) {
        assert_eq!(client.call(&form.replace('#', key)).expect("a write").error(), None);
    }
    assert!(watcher.call(&format!("WATCH {watched}")).expect("WATCH").is_ok());
    // A row ends at a partition in which somebody waits.
    waiter.send(&encode(&[b"BLPOP", format!("{awaited}:list").as_bytes(), b"0"])).expect("BLPOP");
    wait::until("a client waits", PATIENCE, || match client.figure("blocked_clients") {
        0 => Err("none does".to_owned()),
        _ => Ok(()),
    });

    let pairs = keys.iter().enumerate().map(|(at, key)| format!(" {key} first {key} {}", value(at)));
    assert!(client.call(&format!("MSET{}", pairs.collect::<String>())).expect("MSET").is_ok());
    let unit = watcher.pipeline(&["MULTI", &format!("DEL {watched}"), "EXEC"].map(words)).expect("replies");
    assert_eq!(unit[2], Reply::Null);

    cluster.kill(0);
    let mut client = cluster.client(1);
    for (at, key) in keys.iter().enumerate() {
        let told =
            client.pipeline(&["GET", "TTL"].map(|name| words(&format!("{name} {key}")))).expect("replies");
        assert_eq!((told[0].text(), told[1].integer()), (value(at), Some(-1)), "{key}");
    }
}

#[test]
fn writes_in_rows_outlive_their_primary_with_their_deadlines() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let forms = [
        ("SET # #", -1),
        ("SET # # EX 1000", 1000),
        ("MSET # #", -1),
        ("set # # px 2000000", 2000),
        ("SETEX # 3000 #", 3000),
        ("PSETEX # 4000000 #", 4000),
    ];
    let of_all = |form: &dyn Fn(usize) -> &'static str| -> Vec<_> {
        (0..800).map(|at| words(&form(at).replace('#', &format!("k{at}")))).collect()
    };

    // Each key is written in one form, and then in the next.
    let mut client = cluster.client(0);
    for round in [forms.len() - 1, 0] {
        let replies = client.pipeline(&of_all(&|at| forms[(at + round) % forms.len()].0)).expect("replies");
        assert!(replies.iter().all(Reply::is_ok));
    }
    let in_rows = client.figure("commands_in_rows");
    assert!(in_rows > 200, "a third of them is for this node: {in_rows}");

    cluster.kill(0);
    let mut client = cluster.client(1);
    let [values, times] =
        ["GET #", "TTL #"].map(|form| client.pipeline(&of_all(&|_| form)).expect("replies"));
    for (at, (value, time)) in values.iter().zip(times).enumerate() {
        assert_eq!(value.text(), format!("k{at}"));
        let given = forms[at % forms.len()].1;
        assert!(time.integer().is_some_and(|left| (given - 100..=given).contains(&left)), "k{at}: {time:?}");
    }
}

#[test]
fn keys_that_rows_remove_are_counted_once_and_stay_removed_behind_their_primary() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let mut client = cluster.client(0);
    let each = |form: &str, keys: Range<usize>| -> Vec<_> {
        keys.map(|at| words(&form.replace('#', &at.to_string()))).collect()
    };
    let named = |keys: Range<usize>| keys.map(|at| format!(" k{at}")).collect::<String>();
    for fill in [each("SET k# v", 0..200), each("RPUSH k# v", 200..400), each("SET k# v PX 1", 400..500)] {
        assert!(client.pipeline(&fill).expect("replies").iter().all(|reply| reply.error().is_none()));
    }
    assert!(client.call("SET last v PX 1").expect("SET").is_ok());
    wait::so("the last have expired", || client.call("GET last").expect("GET") == Reply::Null);

    // Strings, lists, keys that have expired and keys that never were: one by one, and in one command that names some twice.
    for (keys, removed) in [(0..50, 1), (0..50, 0), (200..250, 1), (400..450, 0)] {
        let replies = client.pipeline(&each("DEL k#", keys)).expect("replies");
        assert!(replies.iter().all(|reply| reply.integer() == Some(removed)));
    }
    let mut count = |line: String| client.call(&line).expect("a reply").integer();
    assert_eq!(count(format!("UNLINK{} k150 k150 k150{}", named(151..300), named(450..550))), Some(100));
    assert_eq!(count(format!("EXISTS{}", named(0..550))), Some(200));

    cluster.kill(0);
    let mut client = cluster.client(1);
    let mut count = |keys| client.call(&format!("EXISTS{}", named(keys))).expect("EXISTS").integer();
    assert_eq!([0..550, 50..150, 300..400].map(&mut count), [200, 100, 100].map(Some));
}

#[test]
fn rows_find_keys_of_any_type_and_none_that_has_ended() {
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--partitions", "64"]);
    let mut client = cluster.client(0);
    let mut each = |form: &str| {
        let requests: Vec<_> = (0..100).map(|at| words(&form.replace('#', &at.to_string()))).collect();
        client.pipeline(&requests).expect("replies")
    };
    let fills = ["SET text# v", "RPUSH list# v", "SET ended# v PX 1", "HSET part# a 1 b 2"];
    let ends = ["HPEXPIRE part# 1 FIELDS 1 a", "HSETEX fields# PX 1 FIELDS 1 a 1"];
    for form in fills.into_iter().chain(ends) {
        assert!(each(form).iter().all(|reply| reply.error().is_none()), "{form}");
    }
    assert!(each("SET last v PX 2").iter().all(Reply::is_ok));
    wait::so("the last have expired", || each("GET last")[0] == Reply::Null);
    for (name, count) in [("ended", 0), ("fields", 0), ("part", 1), ("text", 1), ("list", 1), ("none", 0)] {
        assert_eq!(each(&format!("EXISTS {name}#")), vec![Reply::Integer(count); 100], "{name}");
    }
    let figures =
        || ["commands_in_rows", "keyspace_hits", "keyspace_misses"].map(|name| cluster.figure(name));
    let before = figures();
    assert_eq!(each("EXISTS text#").len() + each("EXISTS none#").len(), 200);
    let [in_rows, hits, misses] = figures();
    assert!(in_rows > before[0] + 20, "a third of them is for this node");
    assert_eq!([hits - before[1], misses - before[2]], [100, 100]);
}

#[test]
fn who_is_gone_takes_nothing_and_who_only_listens_gets_the_answer() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let home = cluster.primary_of("{t}list");
    for node in [home, (home + 1) % 3] {
        // It has sent one more command, which nobody has read when it goes.
        let mut ghost = cluster.client(node);
        assert!(ghost.call("CLIENT SETNAME ghost").expect("a reply").is_ok());
        ghost.send(&encode(&[b"BLPOP", b"{t}list", b"0"])).expect("sent");
        ghost.send(&encode(&[b"PING"])).expect("sent");
        drop(ghost);
        assert_takes_nothing(&cluster, node, "ghost", "{t}list");

        // Its request comes in pieces, and the end of the waiting may come before them.
        let names: Vec<Vec<u8>> =
            (0..3000).map(|number| format!("{{t}}{number:01000}").into_bytes()).collect();
        let mut long: Vec<&[u8]> = vec![b"BLPOP", b"{t}list"];
        long.extend(names.iter().map(Vec::as_slice));
        long.push(b"0.001");
        let mut brief = cluster.client(node);
        assert!(brief.call("CLIENT SETNAME brief").expect("a reply").is_ok());
        assert_eq!(brief.call_bytes(&long).expect("a reply"), Reply::Null);
        drop(brief);
        assert_takes_nothing(&cluster, node, "brief", "{t}list");

        // It sends nothing more, and still reads.
        for (request, part) in [("INFO server", "redis_version"), ("BLPOP {t}list 0", "item")] {
            assert!(cluster.client(node).call("RPUSH {t}list item").is_ok());
            let mut listener = cluster.client(node);
            let request = words(request);
            let request: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            listener.send(&encode(&request)).expect("sent");
            listener.finish().expect("closed on one side");
            let (answer, _) = listener.rest().expect("an answer");
            assert!(String::from_utf8_lossy(&answer).contains(part), "{request:?} at {node}: {answer:?}");
        }
        assert!(cluster.client(node).call("DEL {t}list").is_ok());
    }
}

#[test]
fn more_than_clients_may_hold_is_popped_through_another_node_and_nothing_is_lost() {
    const ITEMS: usize = 12;
    let _alone = alone();
    let cluster = Cluster::start_with(3, &["--maxmemory-clients", "32mb"]);
    let keys = [1, 2, 0].map(|node| cluster.key_of("list", node));
    let item = |key: usize, number: usize| format!("{key}:{number}:").into_bytes().repeat(750_000);
    // The first node's come first, so that the second one's would pile up behind them.
    let order = || (0..keys.len()).flat_map(|key| (0..ITEMS).map(move |number| (key, number)));
    let mut client = cluster.client(0);
    for (key, number) in order() {
        let reply = client.call_bytes(&[b"RPUSH", keys[key].as_bytes(), &item(key, number)]).expect("RPUSH");
        assert_eq!(reply.integer(), Some(number as i64 + 1));
    }
    let pops = order().map(|(key, _)| format!("LPOP {0}\r\nLLEN {0}\r\nPUBLISH told {0}\r\n", keys[key]));
    let (mut client, mut listener) = (cluster.client(0), cluster.client(2));
    listener.call("SUBSCRIBE told").expect("SUBSCRIBE");
    client.send(pops.collect::<String>().as_bytes()).expect("the pipeline");
    let mut other = cluster.client(1);
    let mut left =
        || keys.iter().filter_map(|key| other.call(&format!("LLEN {key}")).ok()?.integer()).sum::<i64>();
    for (read, (key, number)) in order().enumerate() {
        assert!(client.reply().expect("an item").text().as_bytes() == item(key, number), "{key}:{number}");
        assert_eq!(client.reply().expect("a length").integer(), Some((ITEMS - 1 - number) as i64));
        assert_eq!(client.reply().expect("a count").integer(), Some(1));
        assert_eq!(listener.reply().expect("a message").items()[2].text(), keys[key]);
        let ahead = (keys.len() * ITEMS - 1 - read) as i64 - left();
        assert!(ahead <= 8, "{ahead} items are popped and not read");
    }
}

#[test]
fn writes_behind_long_replies_of_another_node_run_though_their_client_is_gone() {
    let cluster = Cluster::start_with(2, &["--maxmemory-clients", "16mb"]);
    let mut client = cluster.client(0);
    assert!(client.call_bytes(&[b"SET", b"{t}long", &vec![b'v'; 1 << 20]]).expect("SET").is_ok());
    let pipeline = "GET {t}long\r\nINCR {t}n\r\n".repeat(20);
    away_from(&cluster, "{t}").send(pipeline.as_bytes()).expect("the pipeline");
    wait::so("all are counted", || client.call("GET {t}n").expect("GET").text() == "20");
}

#[test]
fn rows_keep_to_their_database_also_when_that_is_swapped() {
    let cluster = Cluster::start(2);
    let mut client = cluster.client(0);
    let mut each = |database: u8, line: &str| {
        assert!(client.call(&format!("SELECT {database}")).expect("SELECT").is_ok());
        let row: Vec<_> = (0..99).map(|key| words(&line.replace('#', &key.to_string()))).collect();
        let mut replies = client.pipeline(&row).expect("replies");
        replies.dedup();
        replies
    };
    each(1, "SET k# one");
    assert!(cluster.figure("commands_in_rows") > 0);
    each(2, "SET k# two");
    assert_eq!(
        [0, 1, 2].map(|database| each(database, "GET k#")),
        [[Reply::Null], ["one".into()], ["two".into()]]
    );

    assert!(cluster.client(0).call("SWAPDB 0 1").expect("SWAPDB").is_ok());
    each(1, "SET k# new");
    for (database, value) in [(0, "one"), (1, "new"), (2, "two")] {
        assert_eq!(each(database, "GET k#"), [value.into()]);
        assert_eq!(each(database, "GETRANGE k# 0 9"), [value.into()]);
        assert_eq!(each(database, "MGET k# k0"), [Reply::Array(vec![value.into(); 2])]);
    }
}

#[test]
fn a_message_that_waits_for_a_write_is_not_overtaken_by_those_of_later_commands() {
    let cluster = Cluster::start(2);
    let node = cluster.primary_of("k");
    let (mut listener, mut client) = (cluster.client(node), cluster.client(node));
    listener.call("PSUBSCRIBE *").expect("PSUBSCRIBE");
    for (events, later) in [("K", "MULTI; EVAL redis.call('PUBLISH','c','del') 1 k; EXEC"), ("Kg", "DEL k")] {
        assert!(client.call(&format!("CONFIG SET notify-keyspace-events {events}")).expect("CONFIG").is_ok());
        let lines: Vec<_> = format!("SET k 1; PUBLISH c first; {later}").split("; ").map(words).collect();
        client.pipeline(&lines).expect("replies");
        assert_eq!(
            [(); 2].map(|()| listener.reply().expect("a message").items()[3].text()),
            ["first", "del"]
        );
    }
}

#[test]
fn a_value_that_keeps_its_buffer_keeps_its_options_and_nothing_of_the_next_request() {
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    for length in [(64 << 10) - 1, 64 << 10, 100_000, (256 << 10) - 50, 256 << 10] {
        let [first, second] = ["a", "b"].map(|letter| letter.repeat(length));
        let lines = [&format!("SET k {first} EX 1000"), "PERSIST k", &format!("SET k {second} GET"), "GET k"];
        let replies = client.pipeline(&lines.map(words)).expect("replies");
        assert!(
            replies[1..] == [Reply::Integer(1), first.as_str().into(), second.as_str().into()],
            "{length}"
        );
    }
}

#[test]
fn rows_leave_out_no_event_that_is_wanted() {
    let cluster = Cluster::start(1);
    let (mut client, mut listener) = (cluster.client(0), cluster.client(0));
    listener.call("PSUBSCRIBE *").expect("PSUBSCRIBE");
    assert!(client.call("DEBUG SET-ACTIVE-EXPIRE 0").expect("a reply").is_ok());
    let lines =
        ["SET a 1", "SET b 1 EX 99", "SET ended 1", "GET a", "GET none", "MSET a 2 c 2", "PUBLISH last end"];
    for (class, told) in
        [("x", "ended"), ("g", "b"), ("$", "a b ended a c"), ("n", "a b ended c"), ("m", "none")]
    {
        for line in ["CONFIG SET notify-keyspace-events E", "FLUSHALL", "SET ended 0 PX 1"] {
            assert!(client.call(line).expect("a reply").is_ok());
        }
        client.call("BLPOP until-it-has-ended 0.01").expect("BLPOP");
        assert!(
            client.call(&format!("CONFIG SET notify-keyspace-events E{class}")).expect("a reply").is_ok()
        );
        lines.iter().for_each(|line| assert_eq!(client.call(line).expect("a reply").error(), None));
        let keys = std::iter::repeat_with(|| listener.reply().expect("an event").items()[3].text());
        assert_eq!(Vec::from_iter(keys.take_while(|key| key != "end")).join(" "), told, "{class}");
    }
    assert!(client.call("CONFIG SET notify-keyspace-events Ex").expect("a reply").is_ok());
    let before = client.figure("commands_in_rows");
    wait::so("a write runs in a row", || {
        client.call("SET a 1 EX 99").expect("SET").is_ok() && client.figure("commands_in_rows") > before
    });
}

#[test]
fn quick_commands_that_run_between_batches_share_their_writes() {
    let cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    // A command that loses its processor counts as a slow one.
    wait::so("forty replies take few writes", || {
        let before = client.figure("total_writes_processed");
        // What follows them is not whole, and is not waited for.
        client.send(format!("{}ECHO", "SCRIPT EXISTS none\r\nPING\r\n".repeat(20)).as_bytes()).expect("sent");
        for _ in 0..20 {
            assert_eq!(client.reply().expect("EXISTS").items()[0].integer(), Some(0));
            assert_eq!(client.reply().expect("PING").text(), "PONG");
        }
        client.send(b" end\r\n").expect("sent");
        assert_eq!(client.reply().expect("ECHO").text(), "end");
        client.figure("total_writes_processed") - before < 12
    });
}

#[test]
fn their_replies_do_not_wait_for_a_slow_command_nor_for_a_silent_node() {
    let cluster = Cluster::start_with(2, &["--request-timeout", "60s"]);
    let write = format!("SET {} v", cluster.key_of("k", 1));
    cluster.pause(1);
    for slow in ["DEBUG SLEEP 600", "BLPOP none 0", &write] {
        let mut client = cluster.client(0);
        client.send(format!("INFO server\r\n{slow}\r\n").as_bytes()).expect("sent");
        assert!(client.reply().expect(slow).text().starts_with("# Server"));
    }
}
