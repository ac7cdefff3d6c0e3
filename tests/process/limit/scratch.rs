//! Large writes that take several times their length while they run.

use std::time::Duration;

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::wait::until;

use super::brim::{assert_within_the_tenth, fill_with_long_values, fill_without_eviction, limit};

/// A sixteenth of the limit: three times that is more than the tenth.
const VALUE_BYTES: usize = 16 << 20;
const SCRIPT: &str = "return(redis.call('SET',KEYS[1],ARGV[1]))";

/// Runs commands that stand between `;`, in which `V` is a value of so many bytes; a number may stand before it.
/// The last reply.
pub(super) fn run(client: &mut Connection, commands: &str, bytes: usize) -> Reply {
    let word = |word: &str| match word.trim_start_matches(char::is_numeric) {
        "V" => [&word.as_bytes()[..word.len() - 1], &vec![b'v'; bytes]].concat(),
        _ => word.as_bytes().to_vec(),
    };
    let commands: Vec<Vec<_>> = commands.split(';').map(|line| line.split(' ').map(word).collect()).collect();
    client.pipeline(&commands).expect("replies").pop().expect("one at least")
}

#[test]
fn room_is_made_for_what_they_copy_where_they_come_in_at_their_primary_and_at_its_replica() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2"]);
    let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "allkeys-lru"));
    for primary in 0..2 {
        let mut tags = (0..).map(|tag| format!("{{{tag}}}"));
        let key = tags.find(|tag| cluster.primary_of(tag) == primary).expect("a tag");
        for commands in [
            format!("SADD {key}set V"),
            format!("XADD {key}stream * field V"),
            format!("MSET {key}a V {key}b V"),
            format!("MULTI;SET {key}queued V;EXEC"),
            format!("EVAL {SCRIPT} 1 {key}script V"),
        ] {
            fill_with_long_values(&mut client);
            assert_eq!(run(&mut client, &commands, VALUE_BYTES).error(), None, "{commands}");
            (0..2).for_each(|node| assert_within_the_tenth(&cluster, node));
        }
    }
}

#[test]
fn a_collection_that_fills_its_nodes_is_renamed_without_any_room() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, &["--replication", "2"]);
    let primary = cluster.primary_of("{t}");
    let mut client = cluster.client(primary);
    client.patience(Duration::from_secs(30)).expect("a socket");
    for number in 0..12 {
        assert_eq!(run(&mut client, &format!("SADD {{t}}1 {number}V"), VALUE_BYTES).integer(), Some(1));
    }
    (0..3).for_each(|node| drop(limit(&cluster, node, "allkeys-lru")));
    for commands in [
        "RENAME {t}1 {t}2",
        "MULTI;RENAMENX {t}2 {t}3;EXEC",
        "EVAL return(redis.call('RENAME',KEYS[1],KEYS[2])) 2 {t}3 {t}4",
    ] {
        assert_eq!(run(&mut client, commands, 0).error(), None, "{commands}");
        (0..3).for_each(|node| assert_within_the_tenth(&cluster, node));
    }
    cluster.kill(primary);
    let found = until("the copy serves", PATIENCE, || {
        let lines = [["SCARD", "{t}4"], ["EXISTS", "{t}3"]].map(|line| line.map(Vec::from).to_vec());
        let replies =
            cluster.client((primary + 1) % 3).pipeline(&lines).map_err(|error| error.to_string())?;
        replies.iter().map(Reply::integer).collect::<Option<Vec<_>>>().ok_or_else(|| format!("{replies:?}"))
    });
    assert_eq!(found, [12, 0]);
}

#[test]
fn most_of_a_collection_that_fills_its_nodes_is_removed_without_any_room() {
    let _alone = alone();
    let mut cluster = Cluster::start_with(3, &["--replication", "2"]);
    let primary = cluster.primary_of("{t}");
    let mut client = cluster.client(primary);
    client.patience(Duration::from_secs(30)).expect("a socket");
    for number in 0..6 {
        let commands = format!("SADD {{t}}set {number}V;ZADD {{t}}sorted {number} {number}V");
        assert_eq!(run(&mut client, &commands, VALUE_BYTES).integer(), Some(1));
    }
    (0..3).for_each(|node| drop(limit(&cluster, node, "noeviction")));
    for commands in ["ZREMRANGEBYRANK {t}sorted 1 4", "SPOP {t}set 3"] {
        assert_eq!(run(&mut client, commands, 0).error(), None, "{commands}");
        (0..3).for_each(|node| assert_within_the_tenth(&cluster, node));
    }
    let left = |client: &mut Connection| {
        let lines = ["SMEMBERS {t}set", "ZRANGE {t}sorted 0 -1"];
        lines.map(|line| client.call(line).ok().filter(|reply| reply.error().is_none()))
    };
    let before = left(&mut client);
    cluster.kill(primary);
    let after = until("the copy serves", PATIENCE, || {
        let found = left(&mut cluster.client((primary + 1) % 3));
        if found.contains(&None) { Err("no answer".to_owned()) } else { Ok(found) }
    });
    assert!(before == after, "the copy has removed the same ones");
}

#[test]
fn a_long_member_is_removed_or_moved_without_any_room_at_its_replica() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2"]);
    let (primary, bytes) = (cluster.primary_of("{t}"), 3 * VALUE_BYTES);
    let mut client = cluster.client(primary);
    client.patience(Duration::from_secs(30)).expect("a socket");
    for commands in ["SADD {t}set 1V", "SADD {t}set 2V", "ZADD {t}sorted 1 V", "SET {t}string V"] {
        assert_eq!(run(&mut client, commands, bytes).error(), None, "{commands}");
    }
    let mut replica = limit(&cluster, 1 - primary, "noeviction");
    for (commands, freed) in [("SMOVE {t}set {t}other 1V", 0), ("SREM {t}set 2V", 1), ("ZREM {t}sorted V", 1)]
    {
        let (used, peak) = (replica.figure("used_memory"), replica.figure("used_memory_rss_peak"));
        assert_eq!(run(&mut client, commands, bytes).integer(), Some(1), "{commands}");
        assert!(replica.figure("used_memory_rss_peak") < peak + VALUE_BYTES as u64, "{commands}");
        let gone = (used + VALUE_BYTES as u64 - replica.figure("used_memory")) / bytes as u64;
        assert_eq!(gone, freed, "{commands}");
    }
}

#[test]
fn a_pop_whose_answer_does_not_fit_removes_nothing() {
    let _alone = alone();
    for (add, pop, count) in
        [("RPUSH k", "LPOP", "LLEN k"), ("SADD k", "SPOP", "SCARD k"), ("ZADD k 1", "ZPOPMIN", "ZCARD k")]
    {
        let cluster = Cluster::start(1);
        let mut client = limit(&cluster, 0, "noeviction");
        let has_room = |number: &i64| run(&mut client, &format!("{add} {number}V"), 50_000).error().is_none();
        let items = (0..).take_while(has_room).count() as i64;
        for many in [items, items / 8] {
            let refusal = run(&mut client, &format!("{pop} k {many}"), 0).text();
            assert!(
                refusal.starts_with("OOM") && refusal.contains("ask for fewer"),
                "{pop} {many}: {refusal:.99}"
            );
        }
        assert_eq!(run(&mut client, count, 0).integer(), Some(items));
        assert_eq!(
            run(&mut client, &format!("{pop} k 300"), 0).error(),
            None,
            "nearly a sixteenth of the limit"
        );
        assert_eq!(run(&mut client, count, 0).integer(), Some(items - 300));
        assert_within_the_tenth(&cluster, 0);
    }
}

#[test]
fn one_that_would_cost_over_half_of_the_keys_is_refused_and_told_what_to_do() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "allkeys-lru");
    let script = format!("EVAL {SCRIPT} 1 k V");
    assert!(run(&mut client, &script, 2 * VALUE_BYTES).is_ok(), "while there is room no key has to go");
    fill_with_long_values(&mut client);
    let evicted = client.figure("evicted_keys");
    for commands in [&script, "MULTI;SET queued V"] {
        let refusal = run(&mut client, commands, 2 * VALUE_BYTES - (1 << 20)).text();
        assert!(refusal.starts_with("OOM") && refusal.contains("send less at a time"), "{refusal}");
    }
    assert!(run(&mut client, "EXEC", 0).text().starts_with("EXECABORT"));
    assert!(client.figure("evicted_keys") < evicted + 20, "hardly a key goes for what is refused");
    assert_eq!(run(&mut client, "EXISTS queued", 0).integer(), Some(0));
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn without_eviction_a_result_that_cannot_fit_is_not_made() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    for key in 1..=4 {
        assert_eq!(run(&mut client, &format!("SET {{t}}{key} V"), 3 * VALUE_BYTES).error(), None);
    }
    assert_eq!(run(&mut client, "SET {t}5 V", VALUE_BYTES).error(), None);
    let bitop = "BITOP NOT {t}6 {t}1";
    assert_eq!(run(&mut client, bitop, 0).error(), Some(super::OUT_OF_MEMORY));
    assert_eq!(run(&mut client, &format!("DEL {{t}}2;{bitop}"), 0).integer(), Some(3 * VALUE_BYTES as i64));
}

#[test]
fn a_full_node_lets_large_transactions_and_scripts_delete() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    fill_without_eviction(&mut client, "k");
    let transaction = format!("MULTI;{}DEL k:0;EXEC", "HDEL {k:0}none V;".repeat(8));
    assert_eq!(run(&mut client, &transaction, 1 << 20).items().last().and_then(Reply::integer), Some(1));
    let script = "EVAL return(redis.call('DEL',KEYS[1])) 1 k:1 V";
    assert_eq!(run(&mut client, script, 900_000).integer(), Some(1));
}

#[test]
fn the_source_of_a_result_does_not_go_for_it() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "volatile-lru");
    for (key, deadline) in [(1, " EX 900"), (2, ""), (3, ""), (4, "")] {
        assert_eq!(run(&mut client, &format!("SET {{t}}{key} V{deadline}"), 3 * VALUE_BYTES).error(), None);
    }
    assert_eq!(run(&mut client, "SET {t}5 V", VALUE_BYTES).error(), None);
    assert_eq!(run(&mut client, "BITOP NOT {t}6 {t}1", 0).error(), Some(super::OUT_OF_MEMORY));
    assert_eq!(run(&mut client, "STRLEN {t}1", 0).integer(), Some(3 * VALUE_BYTES as i64));
}

#[test]
fn requests_behind_a_large_transaction_are_shown_and_run_as_themselves() {
    let cluster = Cluster::start(1);
    let (mut client, mut monitor) = (limit(&cluster, 0, "allkeys-lru"), cluster.client(0));
    assert!(monitor.call("MONITOR").expect("MONITOR").is_ok());
    assert_eq!(run(&mut client, "MULTI;SET k V", 300_000).text(), "QUEUED");
    assert_eq!(run(&mut client, "EXEC;EXISTS k V", 100).integer(), Some(1));
}

#[test]
fn a_write_of_very_many_arguments_is_refused_within_the_tenth_where_no_key_may_go() {
    let _alone = alone();
    let cluster = Cluster::start(1);
    let mut client = limit(&cluster, 0, "noeviction");
    fill_without_eviction(&mut client, "k");
    let refused = run(&mut client, &format!("RPUSH list{}", " 123456".repeat(1_000_000)), 0);
    assert!(refused.text().starts_with("OOM"), "{refused:?}");
    assert_within_the_tenth(&cluster, 0);
}

#[test]
fn a_read_of_the_same_values_again_and_again_ends_at_what_clients_may_hold() {
    let _alone = alone();
    let cluster = Cluster::start_with(2, &["--replication", "2", "--maxmemory-clients", "16mb"]);
    let [mut client, _] = [0, 1].map(|node| limit(&cluster, node, "noeviction"));
    let [here, also_here, there] =
        [("a", 0), ("b", 0), ("c", 1)].map(|(name, node)| cluster.key_of(name, node));
    assert!(run(&mut client, &format!("MSET {here} V {also_here} V {there} V"), 60_000).is_ok());
    for pair in [[&here, &here], [&there, &there], [&here, &also_here], [&here, &there]] {
        let keys = format!(" {} {}", pair[0], pair[1]);
        for times in [500, 4000] {
            let refused = run(&mut client, &format!("MGET{}", keys.repeat(times)), 0);
            assert!(refused.error().is_some_and(|text| text.contains("too large")), "{times} times{keys}");
        }
        assert_eq!(run(&mut client, &format!("MGET{}", keys.repeat(50)), 0).items().len(), 100);
    }
    let reads = run(&mut client, &format!("MULTI;{}EXEC", format!("GET {here};").repeat(500)), 0);
    assert_eq!([0, 499].map(|at| reads.items()[at].text().contains("too large")), [false, true]);
    let keyless = format!("EVAL return{{{}}} 0 V", "ARGV[1],".repeat(20));
    assert!(run(&mut client, &keyless, 1 << 20).text().contains("too large"));
    assert_eq!(run(&mut client, &format!("DEL {there};SADD {there} V"), 60_000).integer(), Some(1));
    let of_a_copy = format!("READONLY;SRANDMEMBER {there} -500");
    assert!(run(&mut cluster.cluster_port(0), &of_a_copy, 0).text().contains("too large"));
}
