//! Transactions whose keys are in several slots: a unit for each, which runs once.

use super::*;

/// Runs a transaction; the reply to `EXEC`.
fn transaction(connection: &mut Connection, lines: &[String]) -> Reply {
    assert!(call(connection, "MULTI").is_ok());
    for line in lines {
        assert_eq!(call(connection, line), Reply::Simple("QUEUED".into()), "{line}");
    }
    call(connection, "EXEC")
}

#[test]
fn a_transaction_of_several_slots_is_a_unit_for_each() {
    let cluster = Cluster::start_with(3, YES);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    let ok = || Reply::Simple("OK".into());
    for index in 0..3 {
        let mut client = cluster.client(index);
        let reply = transaction(
            &mut client,
            &[
                format!("MSET {a} 1 {b} 2 {a}x{{{a}}} 3"),
                format!("INCR {b}"),
                "PING".into(),
                format!("EXPIRE {a} 100"),
                format!("MGET {b} none {a} {a}x{{{a}}}"),
                format!("INCR {c}"),
                format!("LPUSH {a} x"),
                format!("INCR {c}"),
                format!("DEL {a} {b} {c} none"),
                format!("EXISTS {a} {c}"),
            ],
        );
        let values = Reply::Array(vec!["3".into(), Reply::Null, "1".into(), "3".into()]);
        let expected = [
            ok(),
            Reply::Integer(3),
            Reply::Simple("PONG".into()),
            Reply::Integer(1),
            values,
            Reply::Integer(1),
            Reply::Error("WRONGTYPE Operation against a key holding the wrong kind of value".into()),
            Reply::Integer(2),
            Reply::Integer(3),
            Reply::Integer(0),
        ];
        assert_eq!(reply.items(), expected);
        // What does not say where it belongs is refused as ever.
        call(&mut client, "MULTI");
        assert!(
            call(&mut client, &format!("RENAME {a} {b}"))
                .error()
                .is_some_and(|it| it.starts_with("CROSSSLOT"))
        );
        assert!(call(&mut client, "EXEC").error().is_some_and(|it| it.starts_with("EXECABORT")));
        let lines = [format!("SET {a} 1"), "FLUSHALL".into(), format!("SET {b} 1")];
        assert!(transaction(&mut client, &lines).error().is_some_and(|it| it.starts_with("CROSSSLOT")));
        assert_eq!(call(&mut client, &format!("EXISTS {a} {b}")), Reply::Integer(0));
        // The cluster port knows nothing of it.
        let mut cluster_port = cluster.cluster_port(index);
        let mine = &keys(&cluster, "mine")[index];
        let here = (0..).map(|number| format!("here{number}"));
        let here = here.into_iter().find(|key| cluster.primary_of(key) == index).expect("one");
        let reply = transaction(&mut cluster_port, &[format!("SET {mine} 1"), format!("SET {here} 1")]);
        assert!(reply.error().is_some_and(|text| text.starts_with("CROSSSLOT")), "{reply:?}");
        // It is turned off and on while the node runs.
        assert!(call(&mut client, "CONFIG SET cross-slot-transactions no").is_ok());
        let lines = [format!("SET {a} 1"), format!("SET {b} 1")];
        assert!(transaction(&mut client, &lines).error().is_some_and(|it| it.starts_with("CROSSSLOT")));
        assert!(call(&mut client, "CONFIG SET cross-slot-transactions yes").is_ok());
        assert_eq!(transaction(&mut client, &lines).items(), [ok(), ok()]);
        call(&mut client, "FLUSHALL");
    }
}

#[test]
fn watched_keys_of_several_slots_stop_what_they_should() {
    let cluster = Cluster::start_with(3, YES);
    let [a, b, c] = &keys(&cluster, "key")[..] else { panic!("three nodes") };
    for index in 0..3 {
        let (mut one, mut other) = (cluster.client(index), cluster.client((index + 1) % 3));
        for (watched, changed, stops) in [
            (vec![a], a, true),
            (vec![a], b, false),
            (vec![a, b], b, true),
            (vec![a, b], a, true),
            (vec![a, b], c, false),
            (vec![c, a], c, true),
        ] {
            let names: Vec<&str> = watched.iter().map(|name| name.as_str()).collect();
            assert!(call(&mut one, &format!("WATCH {}", names.join(" "))).is_ok());
            call(&mut other, &format!("INCR {changed}"));
            let before = call(&mut other, &format!("GET {b}"));
            let reply = transaction(
                &mut one,
                &[format!("SET {b} 50"), format!("SET {{{b}}}x 1"), format!("GET {a}")],
            );
            assert_eq!(reply == Reply::Null, stops, "{watched:?} {changed}: {reply:?}");
            assert_eq!(call(&mut other, &format!("GET {b}")) == before, stops);
            call(&mut other, &format!("SET {b} 1"));
        }
        // Counters under watch, by two at a time, lose nothing.
        call(&mut one, "FLUSHALL");
        let counters: Vec<_> = (0..4)
            .map(|number| {
                let (mut client, a, b) = (cluster.client(number % 3), a.clone(), b.clone());
                thread::spawn(move || {
                    let mut done = 0;
                    while done < 20 {
                        call(&mut client, &format!("WATCH {a}"));
                        let count = call(&mut client, &format!("GET {a}"));
                        let count =
                            if count == Reply::Null { 0 } else { count.text().parse().expect("a number") };
                        let lines = [format!("INCR {b}"), format!("SET {a} {}", count + 1)];
                        done += usize::from(transaction(&mut client, &lines) != Reply::Null);
                    }
                })
            })
            .collect();
        counters.into_iter().for_each(|it| it.join().expect("no panic"));
        for key in [a, b] {
            assert_eq!(call(&mut one, &format!("GET {key}")).text(), "80");
        }
    }
}

#[test]
fn pipelined_transactions_of_several_slots_are_whole_though_their_replies_are_written_in_parts() {
    let cluster = Cluster::start_with(3, YES);
    let (names, mut client) = (keys(&cluster, "long"), cluster.client(0));
    let values: Vec<String> = names.iter().map(|name| name.repeat(300_000 / name.len())).collect();
    for (name, value) in names.iter().zip(&values) {
        assert!(call(&mut client, &format!("SET {name} {value}")).is_ok());
    }
    let mut listener = cluster.client(1);
    call(&mut listener, "SUBSCRIBE news");
    let gets = names.iter().map(|name| format!("GET {name}"));
    let lines: Vec<String> = ["MULTI".into()]
        .into_iter()
        .chain(gets)
        .chain(["INCR n", "PUBLISH news word", "EXEC"].map(Into::into))
        .collect();
    let requests: Vec<_> = lines.iter().map(|line| crate::pipelines::words(line)).collect();
    let replies = client.pipeline(&vec![requests; 60].concat()).expect("replies");
    for (round, replies) in (1..).zip(replies.chunks(lines.len())) {
        let [found @ .., count, heard] = replies[lines.len() - 1].items() else { panic!("round {round}") };
        assert!(found.iter().map(Reply::text).eq(values.iter().cloned()), "round {round}");
        assert_eq!((count.integer(), heard.integer()), (Some(round), Some(1)));
    }
}

#[test]
fn units_of_a_transaction_run_once_while_a_node_dies() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, YES);
    let names: Vec<String> = (0..6).map(|number| format!("count{number}")).collect();
    let rounds = size(400, 3_000);
    let count = Arc::new(AtomicUsize::new(0));
    let writers: Vec<_> = (0..3)
        .map(|number| {
            let (mut client, names) = (cluster.client(1 + number % 2), names.clone());
            client.patience(PATIENCE).expect("a timeout");
            let count = Arc::clone(&count);
            thread::spawn(move || {
                let (mut done, mut unknown) = (vec![0_u64; names.len()], vec![0_u64; names.len()]);
                for _ in 0..rounds {
                    let lines: Vec<String> = names
                        .iter()
                        .flat_map(|name| [format!("INCR {{{name}}}x"), format!("INCR {name}")])
                        .collect();
                    let reply = transaction(&mut client, &lines);
                    assert_eq!(reply.items().len(), lines.len(), "{reply:?}");
                    for (at, pair) in reply.items().chunks_exact(2).enumerate() {
                        match pair[0].error() {
                            None => done[at] += 1,
                            Some(text) if text.starts_with("UNKNOWN") => unknown[at] += 1,
                            Some(text) => assert!(text.starts_with("CLUSTERDOWN"), "{text}"),
                        }
                        assert_eq!(pair[0], pair[1], "a unit is whole");
                    }
                    count.fetch_add(1, Ordering::Relaxed);
                    thread::sleep(Duration::from_millis(1));
                }
                (done, unknown)
            })
        })
        .collect();
    wait::until("they are under way", PATIENCE, || match count.load(Ordering::Relaxed) {
        30.. => Ok(()),
        few => Err(format!("{few} transactions")),
    });
    cluster.kill(0);
    let results: Vec<_> = writers.into_iter().map(|it| it.join().expect("no panic")).collect();
    let mut client = cluster.client(1);
    for (at, name) in names.iter().enumerate() {
        let done: u64 = results.iter().map(|(done, _)| done[at]).sum();
        let unknown: u64 = results.iter().map(|(_, unknown)| unknown[at]).sum();
        let found: u64 = call(&mut client, &format!("GET {name}")).text().parse().expect("a number");
        assert!((done..=done + unknown).contains(&found), "{name}: {found}, of {done} and {unknown} unknown");
        assert_eq!(call(&mut client, &format!("GET {{{name}}}x")).text(), found.to_string());
    }
}

#[test]
fn units_that_take_long_together_go_on_behind_rests_in_their_order() {
    let cluster = Cluster::start_with(1, YES);
    let mut client = cluster.client(0);
    let items: String = (0..3000).map(|item| format!(" {item}")).collect();
    let lists: Vec<String> = (0..40).map(|number| format!("list{number}")).collect();
    lists.iter().for_each(|list| drop(call(&mut client, &format!("RPUSH {list}{items}"))));
    let sorted = lists.iter().map(|list| format!("SORT {list} DESC LIMIT 0 1"));
    let pushed = lists.iter().rev().map(|list| format!("RPUSH {list} 9999"));
    let lines = ["MULTI".into()].into_iter().chain(sorted).chain(["EXEC".into()]).chain(pushed);
    let requests: Vec<_> = lines.map(|line| crate::pipelines::words(&line)).collect();
    let replies = client.pipeline(&requests).expect("replies");
    assert_eq!(replies[1 + lists.len()].items(), vec![Reply::Array(vec!["2999".into()]); lists.len()]);
    assert!(call(&mut client, "INFO commandstats").text().contains("cmdstat_exec:calls=1,"));
}
