//! Writes of which nothing tells beforehand how much they take.

use std::thread;

use korum_protocol::peer::frame::VERSION;
use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait;

use super::brim::{assert_within_the_tenth, fill_with_long_values, fill_without_eviction, limit};
use super::scratch::run;

/// Twice that is nearly a fifth of the limit.
const VALUE_BYTES: i64 = 24 << 20;
const MAKING: &str = "return(redis.call('APPEND',KEYS[1],string.rep('v',ARGV[1])))";

fn eval(client: &mut Connection, source: &str, key: &str) -> Reply {
    let bytes = VALUE_BYTES.to_string();
    client.call_bytes(&["EVAL", source, "1", key, &bytes].map(str::as_bytes)).expect("EVAL")
}

#[test]
fn room_is_made_for_what_a_script_makes_in_its_first_run_and_it_runs_once() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2"]);
    let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "allkeys-lru"));
    let mut listener = cluster.client(0);
    listener.call("SUBSCRIBE told").expect("SUBSCRIBE");
    for primary in 0..2 {
        fill_with_long_values(&mut client);
        let source = format!("redis.call('PUBLISH','told',{primary}){MAKING}");
        assert_eq!(eval(&mut client, &source, &cluster.key_of("made", primary)).integer(), Some(VALUE_BYTES));
        cluster.client(primary).call("PUBLISH told end").expect("PUBLISH");
        let told = [(); 2].map(|()| listener.reply().expect("a message").items()[2].text());
        assert_eq!(told, [&primary.to_string(), "end"]);
        (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
    }
}

#[test]
fn so_it_is_in_a_transaction_and_for_many_short_writes() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    let replies =
        run(&mut client, &format!("MULTI;EXISTS k;EVAL {MAKING} 1 k {VALUE_BYTES};INCR {{k}}n;EXEC"), 0);
    assert_eq!(replies.items().iter().filter_map(Reply::integer).collect::<Vec<_>>(), [0, VALUE_BYTES, 1]);
    assert_within_the_tenth(&cluster, 0);

    fill_with_long_values(&mut client);
    let source = "local block = string.rep('v', 1e6) \
        for i = 1, 5000 do redis.call('RPUSH', KEYS[1], block:sub(1, 10000)) end return redis.call('LLEN', KEYS[1])";
    assert_eq!(eval(&mut client, source, "list").integer(), Some(5000));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn room_is_made_for_a_string_that_a_script_appends_to_or_doubles() {
    let _alone = alone();
    for (step, bytes) in [("s .. part", 10_000_000), ("s .. s", 16_000_000)] {
        let cluster = Cluster::start(1);
        let mut client = limit(&cluster, 0, "allkeys-lru");
        fill_with_long_values(&mut client);
        let source = format!(
            "local part = string.rep('v', 5e5) local s = part while #s < 1e7 do s = {step} end \
             return redis.call('APPEND', KEYS[1], s)"
        );
        assert_eq!(eval(&mut client, &source, "made").integer(), Some(bytes));
        assert_within_the_tenth(&cluster, 0);
    }
}

#[test]
fn a_long_key_with_many_items_keeps_within_the_tenth_also_with_a_copy_that_is_told_it_with_each() {
    let _alone = alone();
    for version in [VERSION, 17] {
        let cluster = Cluster::start_with(2, &["--replication", "2", "--peer-version", &version.to_string()]);
        let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "allkeys-lru"));
        fill_with_long_values(&mut client);
        let members: String = (0..10_000).map(|member| format!(" m{member}")).collect();
        let commands = if version == VERSION { &["SADD", "SREM"][..] } else { &["SADD"] };
        for command in commands {
            let count = run(&mut client, &format!("{command} V{members}"), 2000);
            assert_eq!(count.integer(), Some(10_000), "{command}: {count:?}");
        }
        (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
    }
}

#[test]
fn a_script_that_grows_without_end_is_refused_within_the_tenth() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    assert!(client.call("CONFIG SET maxmemory 128mb").expect("CONFIG").is_ok());
    fill_with_long_values(&mut client);
    let keys = |client: &mut Connection| client.call("DBSIZE").expect("DBSIZE").integer().expect("a number");
    let before = keys(&mut client);
    let refused =
        eval(&mut client, "local t = {} for i = 1, 1e9 do t[i] = string.rep('v', 1e5 + i) end", "k");
    assert!(refused.text().starts_with("OOM the script"), "{refused:?}");
    let peak = client.figure("used_memory_rss_peak");
    assert!(peak < (128 << 20) / 100 * 110, "{peak} bytes were resident");
    assert!(keys(&mut client) > before / 3, "far more than half of {before} keys have gone");
}

#[test]
fn a_script_that_makes_small_tables_without_end_is_refused_within_the_tenth() {
    let _alone = alone();
    let cluster = Cluster::start_with(
        1,
        &["--maxmemory", "128mb", "--maxmemory-policy", "allkeys-lru", "--lua-time-limit", "30s"],
    );
    let mut client = cluster.client(0);
    client.patience(PATIENCE).expect("a timeout");
    let refused =
        eval(&mut client, "local t = {} for i = 1, 1e9 do t[i] = {a = {a = {a = {a = 1}}}} end", "k");
    assert!(refused.text().starts_with("OOM the script"), "{refused:?}");
    let peak = client.figure("used_memory_rss_peak");
    assert!(peak < (128 << 20) / 100 * 110, "{peak} bytes were resident");
}

#[test]
fn a_script_that_asks_for_over_half_of_the_data_at_once_is_refused_before_keys_go() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    let evicted = client.figure("evicted_keys");
    assert!(eval(&mut client, "return #string.rep('v', 3 * ARGV[1])", "k").text().starts_with("OOM"));
    assert!(client.figure("evicted_keys") < evicted + 20, "hardly a key goes for what is refused");
    let by_steps = "local t = {} for i = 1, 70 do t[i] = string.rep('v', 1e6 + i) end return #t";
    assert_eq!(eval(&mut client, by_steps, "k").integer(), Some(70));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn keys_of_its_own_partition_go_for_it_too() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    for number in 0..300 {
        assert!(run(&mut client, &format!("SET {{t}}{number} V"), 900_000).is_ok());
    }
    assert_eq!(eval(&mut client, MAKING, "{t}made").integer(), Some(VALUE_BYTES));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn room_is_made_for_an_intersection() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "volatile-lru");
    for number in 0..1000 {
        assert_eq!(run(&mut client, &format!("SADD {{t}}1 {number}V"), 40_000).integer(), Some(1));
    }
    for number in 0..250 {
        assert!(run(&mut client, &format!("SET {number} V EX 900"), 1 << 20).is_ok());
    }
    assert_eq!(run(&mut client, "SINTERSTORE {t}2 {t}1 {t}1", 0).integer(), Some(1000));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn room_is_made_for_values_that_a_sort_fetches_again_and_again() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "volatile-lru");
    assert!(run(&mut client, "SET {t}1 V", 40_000).is_ok());
    assert_eq!(run(&mut client, &format!("RPUSH {{t}}list{}", " 1".repeat(1000)), 0).integer(), Some(1000));
    for number in 0..280 {
        assert!(run(&mut client, &format!("SET {number} V EX 900"), 1 << 20).is_ok());
    }
    let stored = run(&mut client, "SORT {t}list BY {t}* ALPHA GET {t}* STORE {t}all", 0);
    assert_eq!(stored.integer(), Some(1000));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn where_no_key_may_go_a_script_that_does_not_fit_writes_nothing() {
    let _alone = alone();
    for policy in ["noeviction", "volatile-lru"] {
        let cluster = Cluster::start(1);
        let mut client = limit(&cluster, 0, policy);
        fill_without_eviction(&mut client, "k");
        let delete = |client: &mut Connection, keys: std::ops::Range<usize>| {
            keys.for_each(|key| assert_eq!(run(client, &format!("DEL k:{key}"), 0).integer(), Some(1)));
        };
        delete(&mut client, 0..3);
        let refusal = eval(&mut client, MAKING, "made").text();
        assert!(refusal.starts_with("OOM") && refusal.contains("less at a time"), "{policy}: {refusal}");
        let abort =
            run(&mut client, &format!("MULTI;EVAL {MAKING} 1 k:3 {VALUE_BYTES};DEL k:3;EXEC"), 0).text();
        assert!(abort.starts_with("EXECABORT"), "{policy}: {abort}");
        assert_within_the_tenth(&cluster, 0);
        delete(&mut client, 3..100);
        assert_eq!(eval(&mut client, MAKING, "made").integer(), Some(VALUE_BYTES), "{policy}");
    }
}

#[test]
fn a_script_that_multiplies_what_it_holds_in_one_step_keeps_within_the_tenth() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    let wide = |times| format!("local s = string.rep('v', 5e5) return #({})", vec!["s"; times].join(" .. "));
    let joined =
        "local s, t = string.rep('v', 5e5), {} for i = 1, 40 do t[i] = s end return #table.concat(t)";
    for (source, bytes) in [
        (wide(60), Some(30_000_000)),
        (joined.to_owned(), Some(20_000_000)),
        (wide(150), None),
        ("local s = 'v' while true do s = s .. s end".to_owned(), None),
    ] {
        fill_with_long_values(&mut client);
        let reply = eval(&mut client, &source, "k");
        assert_eq!(reply.integer(), bytes, "{source}: {reply:?}");
        assert_within_the_tenth(&cluster, 0);
    }
}

const ENTRIES: usize = 300_000;

/// Two full nodes, and a stream of many entries which a group `g` is to read after an id: a client, and the key.
fn full_with_stream(read_after: &str) -> (Cluster, Connection, String) {
    let cluster = Cluster::start_with(2, &["--replication", "2", "--request-timeout", "30s"]);
    let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "volatile-lru"));
    let key = cluster.key_of("stream", 0);
    for _ in 0..ENTRIES / 10_000 {
        let source = "for i = 1, 1e4 do redis.call('XADD', KEYS[1], '*', 'f', 1) end return 1";
        assert_eq!(eval(&mut client, source, &key).integer(), Some(1));
    }
    assert!(run(&mut client, &format!("XGROUP CREATE {key} g {read_after}"), 0).is_ok());
    for number in 0..280 {
        assert!(run(&mut client, &format!("SET {number} V EX 900"), 1 << 20).is_ok());
    }
    (cluster, client, key)
}

#[test]
fn room_is_made_for_the_pending_entries_of_one_read_also_at_the_copy() {
    let _alone = alone();
    let (cluster, mut client, key) = full_with_stream("0");
    let read = run(&mut client, &format!("XREADGROUP GROUP g c BLOCK 0 STREAMS {key} >"), 0);
    assert_eq!(read.items()[0].items()[1].items().len(), ENTRIES);
    (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
}

#[test]
fn so_it_is_for_a_read_that_has_waited() {
    let _alone = alone();
    let (cluster, mut client, key) = full_with_stream("$");
    let mut reader = cluster.client(0);
    reader.patience(PATIENCE).expect("a deadline");
    reader.send(&request(&format!("XREADGROUP GROUP g c BLOCK 0 STREAMS {key} >"))).expect("XREADGROUP");
    wait::until("the read waits", PATIENCE, || {
        if client.figure("blocked_clients") == 1 { Ok(()) } else { Err(String::new()) }
    });
    let again = format!("MULTI|XGROUP SETID {key} g 0|XADD {key} * f 1|EXEC");
    again.split('|').for_each(|line| assert_eq!(run(&mut client, line, 0).error(), None));
    assert_eq!(reader.reply().expect("entries").items()[0].items()[1].items().len(), ENTRIES + 1);
    (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
}

#[test]
fn a_script_that_begins_to_write_on_the_only_worker_makes_its_room_itself() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2", "--threads", "1"]);
    let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "allkeys-lru"));
    fill_with_long_values(&mut client);
    let source =
        "for i = 1, ARGV[1] / 1024 do redis.call('RPUSH', KEYS[1], string.rep('v', 1000)) end return 1";
    assert_eq!(eval(&mut client, source, "list").integer(), Some(1));
    (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
}

#[test]
fn a_script_that_has_written_comes_to_its_end_in_a_full_node() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    assert!(run(&mut client, "SET {t} V;SET {t}n 1", 8_000_000).is_ok());
    fill_without_eviction(&mut client, "k");
    let source = "redis.call('DEL', '{t}n') redis.call('SET', '{t}', redis.call('GET', '{t}') .. 'v') \
                  return redis.call('STRLEN', '{t}')";
    assert_eq!(eval(&mut client, source, "{t}"), Reply::Integer(8_000_001));
}

#[test]
fn room_is_made_for_a_string_that_is_doubled_behind_a_write() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    let source = "redis.call('SET', KEYS[1], 1) local s = 'v' while #s < 1e7 do s = s .. s end return #s";
    assert_eq!(eval(&mut client, source, "k"), Reply::Integer(1 << 24));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn a_script_is_not_killed_for_what_it_has_popped_or_its_transaction_has_copied() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    assert_eq!(run(&mut client, "RPUSH {t}l V V", 12_000_000).integer(), Some(2));
    fill_without_eviction(&mut client, "k");
    assert_eq!(run(&mut client, "DEL k:0 k:1 k:2", 0).integer(), Some(3));
    let copied = run(&mut client, "MULTI;SET {t}n 1;COPY {t}l {t}m;EVAL return{1} 1 {t};DEL {t}m;EXEC", 0);
    assert_eq!(copied.items()[2].items()[0].integer(), Some(1), "{copied:?}");
    let popped = eval(&mut client, "return #redis.call('LPOP', KEYS[1])", "{t}l");
    assert_eq!(popped.integer(), Some(12_000_000), "{popped:?}");
}

#[test]
fn a_transaction_of_many_short_commands_that_make_much_keeps_within_the_tenth() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    assert!(run(&mut client, "SET {t} V", 60_000).is_ok());
    fill_without_eviction(&mut client, "k");
    assert_eq!(run(&mut client, "DEL k:0 k:1 k:2", 0).integer(), Some(3));
    let mut transaction = |command: &str| {
        let commands: String = (0..2000).map(|number| command.replace('#', &number.to_string())).collect();
        run(&mut client, &format!("MULTI;{commands}EXEC"), 0)
    };
    for command in ["SETRANGE {t}# 60000 v;", "COPY {t} {t}#;"] {
        assert!(transaction(command).text().starts_with("EXECABORT"), "{command}");
    }
    assert_eq!(run(&mut client, "EXISTS {t}0", 0).integer(), Some(0));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn nothing_of_a_transaction_that_has_written_is_refused_for_want_of_room() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    assert_eq!(run(&mut client, "RPUSH {t}l V V", 12_000_000).integer(), Some(2));
    assert!(run(&mut client, "SET {t}s V", 1_000_000).is_ok());
    fill_without_eviction(&mut client, "k");
    assert_eq!(run(&mut client, "DEL k:0 k:1 k:2", 0).integer(), Some(3));
    let replies = run(&mut client, "MULTI;COPY {t}l {t}m;INCR {t}n;BITOP NOT {t}b {t}s;EXEC", 0);
    assert_eq!(replies.items(), [1, 1, 1_000_000].map(Reply::Integer), "{replies:?}");
}

#[test]
fn many_scripts_at_once_cost_no_more_keys_than_a_few() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    fill_with_long_values(&mut client);
    let before = client.figure("evicted_keys");
    let clients = Vec::from_iter((0..48).map(|_| limit(&cluster, 0, "allkeys-lru")));
    // Together they take seconds.
    let source = "local s = string.rep('v', ARGV[1] / 2) for i = 1, 4e6 do end return #s";
    thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || {
                for _ in 0..2 {
                    assert_eq!(eval(&mut client, source, "k").integer(), Some(VALUE_BYTES / 2));
                }
            });
        }
    });
    let evicted = client.figure("evicted_keys") - before;
    assert!(evicted < 110, "{evicted} of some 260 keys have gone");
}
