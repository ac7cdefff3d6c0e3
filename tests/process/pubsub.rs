//! Publish and subscribe over a cluster: every message reaches everybody, in order, once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, Reply, encode, request};
use korum_tests::harness::wait;
use korum_tests::harness::wait::Ends;

/// Messages of each publisher.
const MESSAGES: usize = 2_000;

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

fn listener(port: u16, subscribe: &str) -> Connection {
    let mut connection = Connection::to(port).expect("the port answers");
    assert_eq!(ask(&mut connection, subscribe).items().len(), 3);
    connection
}

fn last_word(listener: &mut Connection) -> String {
    listener.reply().expect("a message").items().last().expect("a payload").text()
}

/// What a listener gets until it has `count` messages, by publisher.
fn gather(connection: &mut Connection, count: usize) -> Vec<Vec<usize>> {
    let mut by_publisher = vec![Vec::new(); 6];
    for _ in 0..count {
        let text = last_word(connection);
        let (publisher, number) = text.split_once(' ').expect("two numbers");
        by_publisher[publisher.parse::<usize>().expect("a number")].push(number.parse().expect("a number"));
    }
    by_publisher
}

/// Publishes in pipelines; what was answered.
fn publish(port: u16, publisher: usize) -> Vec<i64> {
    let mut connection = Connection::to(port).expect("the port answers");
    let mut counts = Vec::new();
    for begin in (0..MESSAGES).step_by(100) {
        let request: Vec<u8> = (begin..begin + 100)
            .flat_map(|number| encode(&[b"PUBLISH", b"news", format!("{publisher} {number}").as_bytes()]))
            .collect();
        connection.send(&request).expect("sent");
        counts.extend((0..100).map(|_| connection.reply().expect("a count").integer().expect("a number")));
    }
    counts
}

/// Reads confirmations that name these channels in this order, and count on from `before` by `step`.
fn assert_confirmed(connection: &mut Connection, word: &str, names: &[String], before: usize, step: i64) {
    for (name, number) in names.iter().zip(1..) {
        let reply = connection.reply().expect("a confirmation");
        let [kind, channel, count] = reply.items() else { panic!("{reply:?}") };
        let found = (kind.text(), channel.text(), count.integer());
        assert_eq!(found, (word.to_owned(), name.clone(), Some(before as i64 + number * step)));
    }
}

/// In their order.
fn channels(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("user:{number:06}")).collect()
}

#[test]
fn thousands_of_subscriptions_in_a_pipeline_are_answered_as_a_few_are() {
    let cluster = Cluster::start(2);
    // Steps are of 1024: one ends with the names, and one behind them.
    let (names, mut client) = (channels(5 * 1024), cluster.client(0));
    let (front, back) = names.split_at(2 * 1024 + 1);
    let all = format!("SUBSCRIBE {}", names.join(" "));
    client.send(&[request("PSUBSCRIBE none*"), request(&all), request("PING")].concat()).expect("sent");
    client.reply().expect("the pattern");
    assert_confirmed(&mut client, "subscribe", &names, 1, 1);
    assert_eq!(client.reply().expect("PING").items()[0].text(), "pong");

    let _both = listener(cluster.nodes[1].client, "SUBSCRIBE user:000007");
    for node in [0, 1] {
        let listed = ask(&mut cluster.client(node), "PUBSUB CHANNELS user:*");
        assert_eq!(Vec::from_iter(listed.items().iter().map(Reply::text)), names);
    }

    let some = format!("UNSUBSCRIBE {}", front.join(" "));
    client.send(&[&some, "UNSUBSCRIBE", "PING"].map(request).concat()).expect("sent");
    assert_confirmed(&mut client, "unsubscribe", front, 1 + names.len(), -1);
    assert_confirmed(&mut client, "unsubscribe", back, 1 + back.len(), -1);
    assert_eq!(client.reply().expect("PING").items()[0].text(), "pong");

    client
        .send(&[&all, "RESET", "PUBSUB NUMPAT", "PUBSUB CHANNELS user:*"].map(request).concat())
        .expect("sent");
    assert_confirmed(&mut client, "subscribe", &names, 1, 1);
    assert_eq!(client.reply().expect("RESET").text(), "RESET");
    assert_eq!(client.reply().expect("NUMPAT"), Reply::Integer(0));
    assert_eq!(client.reply().expect("CHANNELS").items().len(), 1);
}

#[test]
fn confirmations_are_sent_though_replies_are_off() {
    let cluster = Cluster::start(1);
    for names in [channels(2), channels(2000)] {
        let (mut client, all) = (cluster.client(0), format!("SUBSCRIBE {}", names.join(" ")));
        let words = ["CLIENT REPLY OFF", &all, "PING", "UNSUBSCRIBE", "PING", "CLIENT REPLY ON"];
        client.send(&words.map(request).concat()).expect("sent");
        assert_confirmed(&mut client, "subscribe", &names, 0, 1);
        assert_confirmed(&mut client, "unsubscribe", &names, names.len(), -1);
        assert!(client.reply().expect("ON").is_ok());
    }
}

/// Asks until the first and the last of these channels have so many listeners. False if they never had different numbers,
/// which a single worker tells only between two steps.
fn is_met_half_way(asker: &mut Connection, names: &[String], until: i64) -> bool {
    let words = format!("PUBSUB NUMSUB {} {}", names[0], names[names.len() - 1]);
    let (mut has_met, end) = (false, Instant::now() + PATIENCE);
    loop {
        let reply = ask(asker, &words);
        let counts = [1, 3].map(|at| reply.items()[at].integer());
        if counts == [Some(until); 2] {
            return has_met;
        }
        has_met |= counts[0] != counts[1];
        assert!(Instant::now() < end, "{counts:?}");
    }
}

#[test]
fn others_are_served_while_very_many_subscriptions_begin_and_end() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let (names, mut other) = (channels(50_000), cluster.client(0));
    for ending in [Some("UNSUBSCRIBE"), Some("RESET"), None] {
        // This thread may be without a processor for a whole round.
        wait::so("another client is answered in between", || {
            let mut client = cluster.client(0);
            client.send(&request(&format!("SUBSCRIBE {}", names.join(" ")))).expect("sent");
            let is_met = is_met_half_way(&mut other, &names, 1);
            assert_confirmed(&mut client, "subscribe", &names, 0, 1);
            let _open = ending.map(|words| client.send(&request(words)).map(|()| client).expect("sent"));
            is_met_half_way(&mut other, &names, 0) && is_met
        });
    }
    wait::so("the closed ones are gone", || ask(&mut other, "CLIENT LIST").text().lines().count() == 1);
}

#[test]
fn what_is_published_while_very_many_subscriptions_end_comes_before_their_confirmations() {
    let cluster = Cluster::start_with(1, &["--threads", "1"]);
    let (names, mut client, mut publisher) = (channels(50_000), cluster.client(0), cluster.client(0));
    wait::so("a message is published in between", || {
        client.send(&request(&format!("SUBSCRIBE {}", names.join(" ")))).expect("sent");
        assert_confirmed(&mut client, "subscribe", &names, 0, 1);
        client.send(&["UNSUBSCRIBE", "PING"].map(request).concat()).expect("sent");
        let (first, end) = (format!("PUBSUB NUMSUB {}", names[0]), Instant::now() + PATIENCE);
        while ask(&mut publisher, &first).items()[1] != Reply::Integer(0) {
            assert!(Instant::now() < end, "it still listens");
        }
        let is_received =
            ask(&mut publisher, &format!("PUBLISH {} news", names[names.len() - 1])) == Reply::Integer(1);
        if is_received {
            assert_eq!(client.reply().expect("a message").items()[0].text(), "message");
        }
        assert_confirmed(&mut client, "unsubscribe", &names, names.len(), -1);
        assert_eq!(client.reply().expect("PING").text(), "PONG");
        is_received
    });
}

#[test]
fn messages_of_a_transaction_keep_their_order_and_their_places_in_the_reply() {
    let cluster = Cluster::start(2);
    let (mut listener, mut client) = (listener(cluster.nodes[1].client, "SUBSCRIBE news"), cluster.client(0));
    let mut replies = Vec::new();
    ask(&mut client, "MULTI");
    for number in 0..150 {
        let digits = if number == 100 { 10_000 } else { 1 };
        ask(&mut client, "INCR count");
        client
            .send(&encode(&[b"PUBLISH", b"news", format!("0 {number:0digits$}").as_bytes()]))
            .expect("sent");
        client.reply().expect("queued");
        ask(&mut client, "PUBLISH unheard word");
        replies.extend([number + 1, 1, 0].map(Reply::Integer));
    }
    assert_eq!(ask(&mut client, "EXEC").items(), replies);
    assert_eq!(gather(&mut listener, 150)[0], Vec::from_iter(0..150));
}

#[test]
fn transactions_in_a_pipeline_publish_in_their_order_and_only_if_they_are_executed() {
    const ROUNDS: usize = 200;
    let cluster = Cluster::start_with(3, &["--cross-slot-transactions", "yes"]);
    let (mut listener, mut client) = (listener(cluster.nodes[1].client, "SUBSCRIBE news"), cluster.client(0));
    let publish = |number: usize| encode(&[b"PUBLISH", b"news", format!("0 {number}").as_bytes()]);
    let (mut pipeline, mut expected) = (Vec::new(), Vec::new());
    let mut add = |commands: &[Vec<u8>], reply: Reply| {
        pipeline.extend([&request("MULTI")[..], &commands.concat(), &request("EXEC")].concat());
        expected.push(Reply::Simple("OK".into()));
        expected.extend(commands.iter().map(|_| Reply::Simple("QUEUED".into())).chain([reply]));
    };
    let numbers = |numbers: &[i64]| Reply::Array(numbers.iter().copied().map(Reply::Integer).collect());
    // Its watched key will have changed.
    add(&[request("INCR watched"), publish(999)], Reply::Null);
    for round in 0..ROUNDS {
        let (own, all) = (request(&format!("INCR k{round}")), request("INCR all"));
        add(&[publish(2 * round), own.clone()], numbers(&[1, 1]));
        add(
            &[own, publish(2 * round + 1), all, request("PUBLISH unheard word")],
            numbers(&[2, 1, round as i64 + 1, 0]),
        );
    }
    ask(&mut client, "WATCH watched");
    ask(&mut cluster.client(2), "SET watched 7");
    let before = client.figure("total_commands_processed");
    client.send(&pipeline).expect("sent");
    for (at, reply) in expected.iter().enumerate() {
        assert_eq!(&client.reply().expect("a reply"), reply, "reply {at}");
    }
    assert_eq!(
        client.figure("total_commands_processed") - before,
        expected.len() as u64 + 1,
        "parts do not count"
    );
    assert_eq!(gather(&mut listener, 2 * ROUNDS)[0], Vec::from_iter(0..2 * ROUNDS));
}

#[test]
fn messages_of_every_node_reach_every_node_in_order() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut listeners: Vec<Connection> = cluster
        .nodes
        .iter()
        .flat_map(|node| [listener(node.client, "SUBSCRIBE news"), listener(node.cluster, "PSUBSCRIBE ne?s")])
        .collect();
    let begin = Instant::now();
    thread::scope(|scope| {
        for (index, node) in cluster.nodes.iter().enumerate() {
            scope.spawn(move || {
                let counts = publish(node.client, 2 * index);
                assert!(counts.iter().all(|&count| count == 6), "all of the cluster are counted");
            });
            scope.spawn(move || {
                let counts = publish(node.cluster, 2 * index + 1);
                assert!(counts.iter().all(|&count| count == 2), "those of the node are counted");
            });
        }
        for connection in &mut listeners {
            scope.spawn(move || {
                let all: Vec<usize> = (0..MESSAGES).collect();
                for got in gather(connection, 6 * MESSAGES) {
                    assert_eq!(got, all, "each once, in order");
                }
            });
        }
    });
    let total = 6 * MESSAGES;
    println!("{total} messages to 6 listeners at 3 nodes: {:.0?}", begin.elapsed());

    // who listens, at each port
    let mut client = cluster.client(1);
    assert_eq!(ask(&mut client, "PUBSUB NUMSUB news").items()[1], Reply::Integer(3));
    assert_eq!(ask(&mut client, "PUBSUB NUMPAT"), Reply::Integer(3));
    assert_eq!(ask(&mut client, "PUBSUB CHANNELS n*").items(), [Reply::from("news")]);
    let mut node = cluster.cluster_port(1);
    assert_eq!(ask(&mut node, "PUBSUB NUMSUB news").items()[1], Reply::Integer(1));
    assert_eq!(ask(&mut node, "PUBSUB NUMPAT"), Reply::Integer(1));
}

/// Subscribes to patterns that its node has to try on every message, and that `news` does not match.
fn slow_down_messages(listener: &mut Connection) {
    let patterns: String = (0..2000).map(|number| format!(" *{number}*")).collect();
    listener.send(&request(&format!("PSUBSCRIBE{patterns}"))).expect("sent");
    (0..2000).for_each(|_| drop(listener.reply().expect("it listens")));
}

#[test]
fn no_message_is_left_out_where_delivering_takes_long() {
    let cluster = Cluster::start_with(2, &["--slowlog-log-slower-than", "0"]);
    let mut slow = cluster.client(1);
    slow_down_messages(&mut slow);
    let _listener = listener(cluster.nodes[1].client, "SUBSCRIBE news");
    assert!(publish(cluster.nodes[0].client, 0).iter().all(|count| *count == 1));
}

#[test]
fn others_are_served_while_a_pipeline_is_delivered_in_its_order() {
    let cluster = Cluster::start_with(2, &["--threads", "1"]);
    let mut listener = listener(cluster.nodes[1].client, "SUBSCRIBE news");
    slow_down_messages(&mut listener);
    let pipeline = Vec::from_iter((0..500).flat_map(|number| request(&format!("PUBLISH news {number}"))));
    for mut publisher in [cluster.client(0), cluster.client(1)] {
        // The first batches of a connection are short anyway.
        let mut rounds = 0;
        wait::so("the listener is answered in between", || {
            publisher.send(&pipeline).expect("sent");
            assert_eq!(last_word(&mut listener), "0");
            listener.send(&request("PING between")).expect("sent");
            let mut heard = Vec::from_iter((0..500).map(|_| last_word(&mut listener)));
            let is_last = heard[499] == "between";
            heard.retain(|word| word != "between");
            assert_eq!(heard, Vec::from_iter((1..500).map(|number| number.to_string())));
            assert!((0..500).all(|_| publisher.reply().expect("a count") == Reply::Integer(1)));
            rounds += 1;
            rounds > 2 && !is_last
        });
    }
}

#[test]
fn no_publisher_outruns_hundreds_of_listeners() {
    let cluster = Cluster::start_with(2, &["--threads", "1"]);
    // Five messages; their sockets take all.
    let set = [&b"CONFIG"[..], b"SET", b"client-output-buffer-limit", b"pubsub 3000 0 0"];
    assert!(cluster.client(0).call_bytes(&set).expect("CONFIG SET").is_ok());
    let mut listeners: Vec<_> =
        (0..700).map(|_| listener(cluster.nodes[0].client, "SUBSCRIBE news")).collect();
    for index in 0..2 {
        let mut publisher = cluster.client(index);
        for number in 0..40 {
            assert_eq!(ask(&mut publisher, &format!("PUBLISH news {number:0500}")), Reply::Integer(700));
        }
        for listener in &mut listeners {
            let mut next = || listener.reply().expect("a message").items()[2].text().parse::<usize>();
            assert!((0..40).all(|number| next() == Ok(number)));
        }
    }
}

#[test]
fn who_hears_of_a_write_reads_it() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut listeners: Vec<(Connection, Connection)> = (0..3)
        .map(|index| (listener(cluster.nodes[index].client, "SUBSCRIBE changed"), cluster.client(index)))
        .collect();
    let mut writer = cluster.client(0);
    for round in 0..100 {
        // keys of all nodes, each announced in the same pipeline
        let key = format!("key:{round}");
        let request =
            [encode(&[b"SET", key.as_bytes(), b"new"]), encode(&[b"PUBLISH", b"changed", key.as_bytes()])];
        writer.send(&request.concat()).expect("sent");
        for (listener, reader) in &mut listeners {
            assert_eq!(listener.reply().expect("a message").items()[2].text(), key);
            assert_eq!(ask(reader, &format!("GET {key}")), Reply::from("new"));
        }
        assert!(writer.reply().expect("SET").is_ok());
        assert_eq!(writer.reply().expect("PUBLISH"), Reply::Integer(3));
    }
}

#[test]
fn long_messages_keep_their_order_and_slow_listeners_delay_nobody() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let set = [&b"CONFIG"[..], b"SET", b"client-output-buffer-limit", b"pubsub 8mb 0 0"];
    for index in 0..3 {
        assert!(cluster.client(index).call_bytes(&set).expect("CONFIG SET").is_ok());
    }
    let _slow = listener(cluster.nodes[1].client, "SUBSCRIBE news");
    let mut quick = listener(cluster.nodes[1].client, "SUBSCRIBE news");
    let mut publisher = cluster.client(0);
    let long = vec![b'x'; 1 << 20];
    let mut counts = Vec::new();
    for number in 0..30 {
        let text = number.to_string();
        let request =
            [encode(&[b"PUBLISH", b"news", &long]), encode(&[b"PUBLISH", b"news", text.as_bytes()])];
        publisher.send(&request.concat()).expect("sent");
        assert_eq!(quick.reply().expect("a message").items()[2], Reply::Bulk(long.clone()));
        assert_eq!(quick.reply().expect("a message").items()[2].text(), text);
        counts.extend((0..2).map(|_| publisher.reply().expect("a count").integer()));
    }
    assert_eq!((counts.first(), counts.last()), (Some(&Some(2)), Some(&Some(1))), "the slow one was closed");
}

#[test]
fn the_others_go_on_when_a_node_dies() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let mut listeners: Vec<Connection> =
        (0..2).map(|index| listener(cluster.nodes[index].client, "SUBSCRIBE news")).collect();
    let _gone = listener(cluster.nodes[2].client, "SUBSCRIBE news");
    let mut publisher = cluster.client(0);
    assert_eq!(ask(&mut publisher, "PUBLISH news before"), Reply::Integer(3));
    let has_ended = AtomicBool::new(false);
    let (sent, longest) = thread::scope(|scope| {
        let ends = Ends(&has_ended);
        let publishing = scope.spawn(|| {
            let (mut sent, mut longest) = (0, Duration::ZERO);
            while !has_ended.load(Ordering::Relaxed) {
                let begin = Instant::now();
                let count = ask(&mut publisher, &format!("PUBLISH news {sent}"));
                assert!(count.integer() >= Some(2), "{count:?}");
                longest = longest.max(begin.elapsed());
                sent += 1;
            }
            (sent, longest)
        });
        thread::sleep(Duration::from_millis(300));
        cluster.kill(2);
        thread::sleep(Duration::from_secs(2));
        drop(ends);
        publishing.join().expect("published")
    });
    println!("{sent} messages while a node died; the longest took {longest:.0?}");
    assert!(longest < Duration::from_secs(2));
    for connection in &mut listeners {
        assert_eq!(connection.reply().expect("a message").items()[2].text(), "before");
        for number in 0..sent {
            assert_eq!(connection.reply().expect("a message").items()[2].text(), number.to_string());
        }
    }
    // a node that comes back takes part again
    cluster.launch_again(2, false);
    cluster.wait_ready(PATIENCE);
    let mut back = listener(cluster.nodes[2].client, "SUBSCRIBE news");
    wait::until("messages reach the node again", PATIENCE, || {
        match ask(&mut cluster.client(0), "PUBLISH news again") {
            Reply::Integer(3) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    assert_eq!(back.reply().expect("a message").items()[1].text(), "news");
}

#[test]
fn shard_channels_belong_to_the_node_of_their_slot_and_move_with_it() {
    let _alone = alone();
    let mut cluster = Cluster::start(2);
    let names: Vec<String> = (0..40).map(|number| format!("shard:{number}")).collect();
    let mut listeners = Vec::new();
    for name in &names {
        let primary = cluster.primary_of(name);
        let subscribe = format!("SSUBSCRIBE {name}");
        let slot = ask(&mut cluster.client(0), &format!("CLUSTER KEYSLOT {name}")).integer().expect("a slot");
        let moved = format!("MOVED {slot} 127.0.0.1:{}", cluster.nodes[primary].cluster);
        let elsewhere = ask(&mut cluster.cluster_port(1 - primary), &subscribe);
        assert_eq!(elsewhere, Reply::Error(moved.clone()));
        let elsewhere = ask(&mut cluster.cluster_port(1 - primary), &format!("SPUBLISH {name} x"));
        assert_eq!(elsewhere, Reply::Error(moved));
        listeners.push((name, listener(cluster.nodes[primary].cluster, &subscribe)));
    }
    // on the client port any node will do
    let mut anywhere = [
        listener(cluster.nodes[0].client, "SSUBSCRIBE shard:0"),
        listener(cluster.nodes[1].client, "SSUBSCRIBE shard:0"),
    ];
    for index in 0..2 {
        assert_eq!(ask(&mut cluster.client(index), "SPUBLISH shard:0 x"), Reply::Integer(3));
        let mut all = vec![&mut listeners[0].1];
        all.extend(&mut anywhere);
        for connection in all {
            let message: Vec<String> =
                connection.reply().expect("a message").items().iter().map(Reply::text).collect();
            assert_eq!(message, ["smessage", "shard:0", "x"]);
        }
    }
    let crossing = ask(&mut cluster.cluster_port(0), "SSUBSCRIBE shard:0 shard:1");
    assert_eq!(crossing, Reply::Error("CROSSSLOT Keys in request don't hash to the same slot".into()));

    // a third node takes some of the slots
    cluster.add();
    cluster.wait_ready(PATIENCE);
    let mut moved = 0;
    for (name, connection) in &mut listeners {
        let mut publisher = cluster.client(0);
        if cluster.primary_of(name) == 2 {
            moved += 1;
            let end = connection.reply().expect("the end of the subscription");
            assert_eq!(end.items()[0].text(), "sunsubscribe");
            assert_eq!((end.items()[1].text(), end.items()[2].integer()), (name.clone(), Some(0)));
        } else {
            ask(&mut publisher, &format!("SPUBLISH {name} still"));
            assert_eq!(connection.reply().expect("a message").items()[2].text(), "still");
        }
    }
    assert!(moved > 0, "one third moves");
}

#[test]
fn events_of_keys_are_told_at_every_node() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    for index in 0..3 {
        assert!(ask(&mut cluster.client(index), "CONFIG SET notify-keyspace-events E$x").is_ok());
    }
    let mut listeners: Vec<Connection> =
        (0..3).map(|index| listener(cluster.nodes[index].client, "PSUBSCRIBE __keyevent@0__:*")).collect();
    let keys: Vec<String> = (0..60).map(|number| format!("event:{number}")).collect();
    for (at, key) in keys.iter().enumerate() {
        assert!(ask(&mut cluster.client(at % 3), &format!("SET {key} x PX 300")).is_ok());
    }
    for listener in &mut listeners {
        let mut told: Vec<(String, String)> = (0..2 * keys.len())
            .map(|_| {
                let message = listener.reply().expect("an event");
                (message.items()[2].text(), message.items()[3].text())
            })
            .collect();
        told.sort();
        let mut expected: Vec<(String, String)> = ["expired", "set"]
            .iter()
            .flat_map(|event| keys.iter().map(move |key| (format!("__keyevent@0__:{event}"), key.clone())))
            .collect();
        expected.sort();
        assert_eq!(told, expected, "each once");
    }
}

#[test]
fn what_a_script_publishes_comes_before_what_is_published_after_it_has_run() {
    const SCRIPT: &str = "redis.call('publish','news',ARGV[1]..('.'):rep(ARGV[2]))";
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut listeners: Vec<_> =
        cluster.nodes.iter().map(|it| listener(it.client, "SUBSCRIBE news")).collect();
    let mut client = cluster.client(0);
    for round in 0..100 {
        // A long message travels in pieces, which short frames pass.
        let padding = if round % 10 == 0 { 1 << 20 } else { 0 };
        let first = &format!("EVAL {SCRIPT} 1 {round} a {padding}")[..];
        let keyless = &format!("EVAL {SCRIPT} 0 a {padding}")[..];
        let [same_key, other_key] = [round, round + 1].map(|key| format!("EVAL {SCRIPT} 1 {key} b 0"));
        let plain = "PUBLISH news b";
        let cases: [&[&[&str]]; _] = [
            &[&[first], &[plain]],
            &[&[first], &[&other_key]],
            &[&[first, plain]],
            &[&[first, &same_key]],
            &[&[keyless, plain]],
            &[&["MULTI", first, "EXEC", plain]],
            &[&["MULTI", first, plain, "EXEC"]],
        ];
        for pipelines in cases {
            for lines in pipelines {
                client.send(&lines.iter().flat_map(|line| request(line)).collect::<Vec<_>>()).expect("sent");
                lines.iter().for_each(|_| assert_eq!(client.reply().expect("a reply").error(), None));
            }
            for listener in &mut listeners {
                let heard =
                    [(); 2].map(|()| listener.reply().expect("a message").items()[2].text().remove(0));
                assert_eq!(heard, ['a', 'b'], "{pipelines:?}");
            }
        }
    }
}

#[test]
fn a_script_that_publishes_is_answered_though_a_node_is_not_reached() {
    let _alone = alone();
    let (cluster, primary, unreached) = Cluster::start_with_two_followers(&["--replication", "1"]);
    let key = (0..).map(|number| format!("k{number}")).find(|key| cluster.primary_of(key) == primary);
    let script = "redis.call('publish','news','a')return(redis.call('incr',KEYS[1]))";
    let eval = format!("EVAL {script} 1 {}", key.expect("a key"));
    let mut listener = listener(cluster.nodes[primary].client, "SUBSCRIBE news");
    cluster.network().set_between(&[primary], &[unreached], Way::Stalled);
    for (count, through) in [(1, cluster.leader()), (2, primary)] {
        assert_eq!(ask(&mut cluster.client(through), &eval).integer(), Some(count));
        assert_eq!(listener.reply().expect("a message").items()[2].text(), "a");
    }
}
