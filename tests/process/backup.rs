//! `korum backup` and `korum restore`: equal contents in a cluster of another size, each partition as of one moment.

use std::fs;
use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::wait::Ends;

use crate::command_line::run;
use crate::copies::{assert_loaded, load_keys};

fn korum(cluster: &Cluster, words: &[&str], directory: &Path) -> Output {
    run(cluster, 0, &[words, &[directory.to_str().expect("text")]].concat())
}

fn assert_done(output: &Output) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
}

/// What makes the content, and what reads it.
const WRITES: &[&str] = &[
    "SET text hello",
    "SET number 17 PXAT 99999999999999",
    "RPUSH list a b c d",
    "HSET hash one 1 two 2",
    "HPEXPIREAT hash 9999999999998 FIELDS 1 two",
    "SADD set x y 3",
    "ZADD zset 1.5 a -2 b",
    "XADD stream 5-1 name value",
    "XGROUP CREATE stream readers 0",
    "XREADGROUP GROUP readers me STREAMS stream >",
    "PFADD counted a b c",
    "SETBIT bits 1000 1",
    "GEOADD places 13.4 52.5 berlin",
    "SELECT 3",
    "SET elsewhere 3",
];
const LIBRARY: &[u8] = b"#!lua name=mine\nredis.register_function('seven', function() return 7 end)";
const READS: &[&str] = &[
    "GET text",
    "GET number",
    "PEXPIRETIME number",
    "LRANGE list 0 -1",
    "HMGET hash one two",
    "HPEXPIRETIME hash FIELDS 2 one two",
    "SMISMEMBER set x y 3 4",
    "SCARD set",
    "ZRANGE zset 0 -1 WITHSCORES",
    "XRANGE stream - +",
    "XPENDING stream readers",
    "PFCOUNT counted",
    "BITPOS bits 1",
    "GEOHASH places berlin",
    "FCALL seven 0",
    "DBSIZE",
    "SELECT 3",
    "GET elsewhere",
    "DBSIZE",
];

fn answers(connection: &mut Connection, lines: &[&str]) -> Vec<Reply> {
    let answer = |line: &&str| {
        let reply = connection.call(line).expect("an answer");
        assert!(reply.error().is_none(), "{line}: {reply:?}");
        reply
    };
    lines.iter().map(answer).collect()
}

#[test]
fn a_backup_restores_into_a_cluster_of_another_size() {
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("monday");
    let source = Cluster::start_with(3, &["--partitions", "256"]);
    load_keys(&source, 5_000);
    let _ = answers(&mut source.client(1), WRITES);
    let loaded = source.client(1).call_bytes(&[b"FUNCTION", b"LOAD", LIBRARY]).expect("FUNCTION LOAD");
    assert_eq!(loaded, Reply::from("mine"));
    let expected = answers(&mut source.client(1), READS);
    assert_done(&korum(&source, &["backup"], &backup));
    assert_eq!(korum(&source, &["backup"], &backup).status.code(), Some(2), "never over another one");
    // What is not finished is no backup.
    assert_eq!(korum(&source, &["restore"], directory.path()).status.code(), Some(2));
    let refused = korum(&source, &["restore"], &backup);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--replace"), "{refused:?}");
    drop(source);

    let target = Cluster::start_with(1, &["--partitions", "1024"]);
    // Damage in the last bytes of the last file is found before the first key is written.
    let file = backup.join("keys-3.korum");
    let whole = fs::read(&file).expect("a file of the backup");
    fs::write(&file, &whole[..whole.len() - 1]).expect("a file that is cut off");
    let refused = korum(&target, &["restore"], &backup);
    assert_eq!(refused.status.code(), Some(6), "{refused:?}");
    assert_eq!(target.client(0).call("DBSIZE").expect("DBSIZE"), Reply::Integer(0));
    fs::write(&file, &whole).expect("as it was");
    // Who cannot finish says how.
    assert!(target.client(0).call("CONFIG SET maxmemory 1").expect("CONFIG SET").is_ok());
    let refused = korum(&target, &["restore"], &backup);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--replace"), "{refused:?}");
    assert!(target.client(0).call("CONFIG SET maxmemory 0").expect("CONFIG SET").is_ok());
    assert!(target.client(0).call("FLUSHALL").expect("FLUSHALL").is_ok());
    assert_done(&korum(&target, &["restore"], &backup));
    assert_loaded(&target, 0, 5_000);
    assert_eq!(answers(&mut target.client(0), READS), expected);
    assert!(target.client(0).call("SET text changed").expect("SET").is_ok());
    assert!(target.client(0).call("SET new one").expect("SET").is_ok());
    assert_done(&korum(&target, &["restore", "--replace"], &backup));
    assert_eq!(target.client(0).call("GET text").expect("GET"), Reply::from("hello"));
    assert_eq!(target.client(0).call("GET new").expect("GET"), Reply::from("one"));
}

#[test]
fn long_values_of_one_partition_are_exported_a_few_at_a_time() {
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("long");
    let cluster = Cluster::start_with(2, &["--partitions", "64"]);
    let mut connection = cluster.client(0);
    let entries = || (0..40).map(|number| (format!("{{long}}:{number}"), vec![number; 300_000]));
    for (name, value) in entries() {
        assert!(connection.call_bytes(&[b"SET", name.as_bytes(), &value]).expect("SET").is_ok());
    }
    // At the primary, and through the other node.
    for mut node in [cluster.client(0), cluster.client(1)] {
        let pieces = (0..64).map(|id| node.call(&format!("KORUM EXPORT {id} 0")).expect("EXPORT"));
        assert_eq!(pieces.map(|piece| piece.items()[3].items().len() / 5).max(), Some(4), "four fill a MiB");
    }
    assert_done(&korum(&cluster, &["backup"], &backup));
    assert!(connection.call("FLUSHALL").expect("FLUSHALL").is_ok());
    assert_done(&korum(&cluster, &["restore"], &backup));
    for (name, value) in entries() {
        assert!(connection.call(&format!("GET {name}")).expect("GET") == Reply::Bulk(value), "{name}");
    }
}

#[test]
fn a_partition_that_is_written_meanwhile_is_as_of_one_moment() {
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("busy");
    let cluster = Cluster::start_with(1, &["--partitions", "64"]);
    // More than one piece, among which the keys that are written together are spread.
    let mut connection = cluster.client(0);
    let filler = vec![b'.'; 20_000];
    for number in 0..300 {
        let name = format!("{{busy}}:filler:{number}");
        assert!(connection.call_bytes(&[b"SET", name.as_bytes(), &filler]).expect("SET").is_ok());
    }
    let names: Vec<String> = (0..40).map(|number| format!("{{busy}}:{number}")).collect();
    let write = |connection: &mut Connection, value: u64| {
        let pairs: Vec<String> = names.iter().map(|name| format!("{name} {value}")).collect();
        assert!(connection.call(&format!("MSET {}", pairs.join(" "))).expect("MSET").is_ok());
    };
    write(&mut connection, 0);
    let stop = AtomicBool::new(false);
    let written = std::thread::scope(|scope| {
        let ends = Ends(&stop);
        let writer = scope.spawn(|| {
            let mut connection = cluster.client(0);
            let mut value = 0;
            while !stop.load(Ordering::Relaxed) {
                value += 1;
                write(&mut connection, value);
                // So fast that much changes, and so slow that the partition can tell what.
                std::thread::sleep(Duration::from_millis(1));
            }
            value
        });
        let output = korum(&cluster, &["--json", "backup"], &backup);
        drop(ends);
        assert_done(&output);
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(told.contains("\"blurred\":0"), "{told}");
        writer.join().expect("every write is answered")
    });
    let _ = connection.call("FLUSHALL").expect("FLUSHALL");
    assert_done(&korum(&cluster, &["restore"], &backup));
    let values = connection.call(&format!("MGET {}", names.join(" "))).expect("MGET");
    let first = values.items()[0].text();
    println!("{written} steps were written, the backup has step {first}");
    assert!(values.items().iter().all(|value| value.text() == first), "{values:?}");
    cluster.wait_ready(PATIENCE);
}

#[test]
fn large_collections_come_back_under_a_limit_that_has_little_room_beside_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("large");
    let cluster = Cluster::start_with(1, &["--partitions", "64"]);
    let mut client = cluster.client(0);
    let _ = answers(&mut client, &["SELECT 2"]);
    for (command, rounds) in [("HSET hash", 30), ("ZADD zset", 1), ("RPUSH list", 1), ("SADD set", 1)] {
        for round in 0..rounds {
            let items: String = (0..1000).map(|item| format!(" {round}.{item} {item:x>1000}")).collect();
            let _ = answers(&mut client, &[&format!("{command}{items}")]);
        }
    }
    for id in 1..1000 {
        let _ = answers(&mut client, &[&format!("XADD stream {id} field {id:x>4000}")]);
    }
    let marks = [
        "XGROUP CREATE stream g 0",
        "XREADGROUP GROUP g c COUNT 5 STREAMS stream >",
        "PEXPIREAT list 9999999999999",
    ];
    let _ = answers(&mut client, &marks);
    let reads = [
        "HLEN hash",
        "HGET hash 29.999",
        "PTTL hash",
        "ZRANGE zset 0 -1 WITHSCORES",
        "LRANGE list 0 -1",
        "PEXPIRETIME list",
        "SCARD set",
        "XRANGE stream - +",
        "XPENDING stream g",
    ];
    let expected = answers(&mut client, &reads);
    let used = client.figure("used_memory");
    assert_done(&korum(&cluster, &["backup"], &backup));
    let _ = answers(&mut client, &["CONFIG SET maxmemory 1"]);
    assert_eq!(korum(&cluster, &["restore", "--replace"], &backup).status.code(), Some(4));
    assert!(answers(&mut client, &reads) == expected, "who is full keeps what it has");
    let _ = answers(&mut client, &["FLUSHALL SYNC", &format!("CONFIG SET maxmemory {}", used - (20 << 20))]);
    let refused = korum(&cluster, &["restore"], &backup);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("raise maxmemory"), "{refused:?}");
    assert_eq!(answers(&mut client, &["EXISTS hash"]), [Reply::Integer(0)], "no half is left");
    let _ = answers(&mut client, &[&format!("CONFIG SET maxmemory {}", used + (24 << 20))]);
    assert_done(&korum(&cluster, &["restore", "--replace"], &backup));
    assert!(answers(&mut client, &reads) == expected);
    let _ = answers(&mut client, &["CONFIG SET maxmemory 1gb", "ACL SETUSER default -@transaction"]);
    assert_done(&korum(&cluster, &["restore", "--replace"], &backup));
    assert!(answers(&mut client, &reads) == expected, "without transactions they go whole");
}

#[test]
fn a_cluster_that_lacks_a_database_of_the_backup_is_left_as_it_is() {
    let directory = tempfile::tempdir().expect("a directory");
    let source = Cluster::start_with(1, &["--partitions", "64"]);
    answers(&mut source.client(0), &["SELECT 9", "SET key theirs"]);
    assert_done(&korum(&source, &["backup"], directory.path()));
    let target = Cluster::start_with(1, &["--databases", "4"]);
    answers(&mut target.client(0), &["SET key ours"]);
    assert_eq!(korum(&target, &["restore", "--replace"], directory.path()).status.code(), Some(4));
    assert_eq!(answers(&mut target.client(0), &["GET key"]), [Reply::from("ours")]);
}

#[test]
fn a_backup_in_which_databases_were_swapped_says_so() {
    let (cluster, directory) = (Cluster::start(1), tempfile::tempdir().expect("a directory"));
    let mut client = cluster.client(0);
    let output = std::thread::scope(|scope| {
        let backup = scope.spawn(|| korum(&cluster, &["backup"], directory.path()));
        while !backup.is_finished() {
            assert!(client.call("SWAPDB 0 1").expect("SWAPDB").is_ok());
        }
        backup.join().expect("it ends")
    });
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stdout).contains("swapped"), "{output:?}");
}
