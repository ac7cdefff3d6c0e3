//! Reads of many connections that travel together: each gets what it would get alone, and none waits for another.

use std::time::Duration;

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait;

/// Nobody is replaced for being silent while a test lasts.
const PATIENT: &[&str] =
    &["--threads", "1", "--lease", "60s", "--replica-timeout", "60s", "--request-timeout", "60s"];
/// Longer than a relay waits for another node.
const SILENCE: Duration = Duration::from_millis(300);

/// A number of `INFO`, summed over these nodes.
fn figure(cluster: &Cluster, nodes: &[usize], name: &str) -> usize {
    nodes.iter().map(|&node| cluster.client(node).figure(name) as usize).sum()
}

fn read_all(client: &mut Connection, keys: &[String]) -> Vec<Reply> {
    let requests: Vec<u8> = keys.iter().flat_map(|key| request(&format!("GET {key}"))).collect();
    client.send(&requests).expect("it is sent");
    keys.iter().map(|_| client.reply().expect("a reply")).collect()
}

/// A connection that has its buffers, so that its next request is read in a round.
fn seated(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.client(node);
    client.call("PING").expect("PING");
    client
}

/// New connections to a node that ask for a key each, all in one round.
fn ask_together<const N: usize>(cluster: &Cluster, node: usize, keys: [&str; N]) -> [Connection; N] {
    let mut clients = keys.map(|_| seated(cluster, node));
    cluster.pause(node);
    for (client, key) in clients.iter_mut().zip(keys) {
        client.send(&request(&format!("GET {key}"))).expect("it is sent");
    }
    cluster.resume(node);
    clients
}

/// Repeats a read until it was relayed: a partition may be locked at that moment, or a node be slow.
fn until_relayed(cluster: &Cluster, node: usize, mut read: impl FnMut()) {
    wait::until("it is relayed", PATIENCE, || {
        let before = figure(cluster, &[node], "commands_relayed");
        read();
        if figure(cluster, &[node], "commands_relayed") > before { Ok(()) } else { Err("it was not".into()) }
    });
}

fn assert_silent(client: &mut Connection) {
    client.patience(SILENCE).expect("a timeout");
    let reply = client.reply();
    assert!(reply.is_err(), "it was answered {reply:?}");
    client.patience(PATIENCE).expect("a timeout");
}

#[test]
fn rows_of_own_keys_get_their_replies_and_count_once_whatever_is_among_them() {
    let cluster = Cluster::start_with(1, PATIENT);
    let (mut client, long) = (seated(&cluster, 0), "v".repeat(8000));
    for line in [
        "SET text a",
        "SET number -7",
        &format!("SET long {long}"),
        "HSET hash f v",
        "SELECT 1",
        "SET text b",
    ] {
        assert!(client.call(line).expect("a reply").error().is_none(), "{line}");
    }
    let keys: Vec<_> = ["text", "none", "number"].into_iter().cycle().take(39).map(String::from).collect();
    let replies = |text: &str, number: Reply| [text.into(), Reply::Null, number].into_iter().cycle().take(39);
    until_relayed(&cluster, 0, || {
        assert!(read_all(&mut client, &keys).into_iter().eq(replies("b", Reply::Null)))
    });

    let counts = || ["keyspace_hits", "keyspace_misses"].map(|name| figure(&cluster, &[0], name));
    let read_with = |more: Option<&str>| {
        let (before, mut keys) = (counts(), keys.clone());
        keys.extend(more.map(String::from));
        let mut found = read_all(&mut seated(&cluster, 0), &keys);
        assert!(found.drain(..39).eq(replies("a", "-7".into())));
        assert_eq!(counts(), [before[0] + 26 + found.len(), before[1] + 13]);
        found.pop()
    };
    until_relayed(&cluster, 0, || assert_eq!(read_with(None), None));
    assert_eq!(read_with(Some("long")), Some(long[..].into()));
    assert!(read_with(Some("hash")).expect("a reply").error().is_some_and(|it| it.starts_with("WRONGTYPE")));
}

#[test]
fn keys_of_all_nodes_come_back_in_their_order_and_are_counted_once() {
    let cluster = Cluster::start(3);
    let mut writer = cluster.client(1);
    let keys: Vec<String> = (0..240).map(|number| format!("key:{number}")).collect();
    let value = |number: usize| match number % 4 {
        0 => None,
        1 => Some(format!("-{number}")),
        2 => Some(format!("text:{number}")),
        _ => Some(format!("{number:x>1024}")),
    };
    for (key, value) in keys.iter().enumerate().filter_map(|(number, key)| Some((key, value(number)?))) {
        assert!(writer.call(&format!("SET {key} {value}")).expect("SET").is_ok());
    }
    let expected: Vec<_> = (0..240).map(|it| value(it).map_or(Reply::Null, |it| it[..].into())).collect();
    let counts = || {
        let names = ["commands_relayed", "keyspace_hits", "keyspace_misses"];
        names.map(|name| figure(&cluster, &[0, 1, 2], name))
    };
    for count in [4, 16, 240] {
        wait::until("all are relayed", PATIENCE, || {
            let before = counts();
            assert_eq!(read_all(&mut seated(&cluster, 0), &keys[..count]), expected[..count]);
            let after = counts();
            let found = [0, 1, 2].map(|at| after[at] - before[at]);
            if found == [count, count / 4 * 3, count / 4] { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    until_relayed(&cluster, 0, || {
        let mut client = seated(&cluster, 0);
        client.call("HELLO 3").expect("HELLO");
        client.send(&request("GET nothing")).expect("it is sent");
        assert_eq!(client.exactly(3).expect("a null"), b"_\r\n");
    });
}

#[test]
fn values_of_some_kilobytes_are_relayed_as_far_as_a_frame_and_a_portion_have_room_for_them() {
    let cluster = Cluster::start(2);
    let (mut writer, tag) = (cluster.client(0), cluster.key_of("key:", 1));
    let keys: Vec<String> = (0..240).map(|number| format!("{{{tag}}}{number}")).collect();
    let values: Vec<String> = (0..240).map(|number| format!("{number:x>7168}")).collect();
    for (key, value) in keys.iter().zip(&values) {
        assert!(writer.call(&format!("SET {key} {value}")).expect("SET").is_ok());
    }
    for node in 0..2 {
        let read = |count: usize| {
            let replies = read_all(&mut seated(&cluster, node), &keys[..count]);
            assert!(replies.iter().map(Reply::text).eq(values[..count].iter().cloned()), "{count} at {node}");
        };
        until_relayed(&cluster, node, || read(36));
        let relayed = figure(&cluster, &[node], "commands_relayed");
        [37, 240].into_iter().for_each(read);
        assert!(cluster.client(node).call("CONFIG SET maxmemory-clients 1mb").expect("CONFIG").is_ok());
        read(20);
        assert_eq!(figure(&cluster, &[node], "commands_relayed"), relayed);
        assert!(cluster.client(node).call("CONFIG SET maxmemory-clients 0").expect("CONFIG").is_ok());
    }
}

#[test]
fn what_a_glance_cannot_tell_is_answered_the_general_way() {
    let cluster = Cluster::start(3);
    let (mut writer, long) = (cluster.client(0), "x".repeat((7 << 10) + 1));
    for primary in 0..3 {
        let tag = cluster.key_of("key:", primary);
        let [short, longer, list] = ["short", "long", "list"].map(|name| format!("{{{tag}}}{name}"));
        for write in [format!("SET {short} v"), format!("SET {longer} {long}"), format!("RPUSH {list} a")] {
            assert_eq!(writer.call(&write).expect("a reply").error(), None);
        }
        let beside_short = |key| read_all(&mut seated(&cluster, 0), &[short.clone(), key, short.clone()]);
        assert_eq!(beside_short(longer), ["v", &long, "v"].map(Reply::from));
        let replies = beside_short(list);
        assert!(replies[1].error().is_some_and(|text| text.starts_with("WRONGTYPE")), "{replies:?}");

        let mut strict = cluster.cluster_port(0);
        strict.call("PING").expect("PING");
        let reply = strict.call(&format!("GET {short}")).expect("GET");
        assert_eq!(reply.error().is_some_and(|text| text.starts_with("MOVED")), primary != 0, "{reply:?}");
    }
}

#[test]
fn each_reads_its_own_database_and_only_what_it_may_also_while_events_are_told() {
    let cluster = Cluster::start_with(2, &["--notify-keyspace-events", "KEA"]);
    let keys = [0, 1].map(|node| cluster.key_of("key:", node));
    let mut writer = cluster.client(0);
    let mut write = |line: &str| assert!(writer.call(line).expect("a reply").is_ok(), "{line}");
    write("ACL SETUSER reader on nopass ~key:* +@all");
    for database in [0, 3] {
        write(&format!("SELECT {database}"));
        keys.iter().for_each(|key| write(&format!("SET {key} of-{database}")));
    }
    let reader = || {
        let mut client = cluster.client(0);
        assert!(
            ["AUTH reader any", "SELECT 3"].iter().all(|line| client.call(line).expect("a reply").is_ok())
        );
        client
    };
    until_relayed(&cluster, 0, || assert_eq!(read_all(&mut reader(), &keys), ["of-3"; 2].map(Reply::from)));
    let replies = read_all(&mut reader(), &[keys[1].clone(), "secret".into()]);
    assert!(replies[1].error().is_some_and(|text| text.starts_with("NOPERM")), "{replies:?}");
    for key in &keys {
        write(&format!("SET {{{key}}} of-3"));
        let lookalike = [b"\xFF\x03{", key.as_bytes(), b"}"].concat();
        assert_eq!(seated(&cluster, 0).call_bytes(&[b"GET", &lookalike]).expect("GET"), Reply::Null);
    }
    write("SWAPDB 0 3");
    assert_eq!(read_all(&mut reader(), &keys), ["of-0"; 2].map(Reply::from));
}

#[test]
fn a_silent_node_holds_up_only_those_who_need_it_and_no_write_is_seen_before_it_has_it() {
    let cluster = Cluster::start_with(3, &[PATIENT, &["--replication", "3"]].concat());
    let leader = cluster.leader();
    let [entry, primary, silent] = [0, 1, 2].map(|step| (leader + step) % 3);
    let (written, of_silent) = (cluster.key_of("key:", primary), cluster.key_of("key:", silent));
    let untouched = cluster.key_of("other:", primary);
    for key in [&written, &of_silent, &untouched] {
        assert!(cluster.client(entry).call(&format!("SET {key} old")).expect("SET").is_ok());
    }
    cluster.pause(silent);
    let mut writer = cluster.client(primary);
    writer.send(&request(&format!("SET {written} new"))).expect("it is sent");
    wait::until("the write has run", PATIENCE, || {
        match figure(&cluster, &[primary], "replication_lag_effects") {
            0 => Err("not yet".into()),
            _ => Ok(()),
        }
    });

    until_relayed(&cluster, entry, || {
        let [_, _, mut free] = ask_together(&cluster, entry, [&written, &of_silent, &untouched]);
        assert_eq!(free.reply().expect("GET"), "old".into());
    });
    let relayed = figure(&cluster, &[entry], "commands_relayed");
    let [mut of_written, mut waiting] = ask_together(&cluster, entry, [&written, &of_silent]);
    let mut local = seated(&cluster, primary);
    local.send(&request(&format!("GET {written}"))).expect("it is sent");
    [&mut of_written, &mut waiting, &mut local].into_iter().for_each(assert_silent);

    cluster.resume(silent);
    assert!(writer.reply().expect("SET").is_ok());
    let replies = [of_written, waiting, local].map(|mut reader| reader.reply().expect("GET"));
    assert_eq!(replies, ["new", "old", "new"].map(Reply::from));
    assert_eq!(figure(&cluster, &[entry], "commands_relayed"), relayed, "the relay had given up");
}

#[test]
fn a_connection_that_is_closed_while_its_read_is_under_way_is_answered_first() {
    let cluster = Cluster::start_with(2, PATIENT);
    let key = cluster.key_of("key:", 1);
    let mut killer = cluster.client(0);
    assert!(killer.call(&format!("SET {key} value")).expect("SET").is_ok());
    let mut reader = cluster.client(0);
    let id = reader.call("CLIENT ID").expect("an id").integer().expect("a number");
    cluster.pause(0);
    reader.send(&request(&format!("GET {key}"))).expect("it is sent");
    killer.send(&request(&format!("CLIENT KILL ID {id}"))).expect("it is sent");
    cluster.resume(0);
    assert_eq!(killer.reply().expect("KILL"), Reply::Integer(1));
    assert_eq!(reader.rest().expect("its last bytes"), (b"$5\r\nvalue\r\n".to_vec(), true));
}

#[test]
fn reads_are_relayed_again_when_a_pause_has_run_out() {
    let cluster = Cluster::start(1);
    assert!(cluster.client(0).call("CLIENT PAUSE 10 WRITE").expect("PAUSE").is_ok());
    until_relayed(&cluster, 0, || assert_eq!(seated(&cluster, 0).call("GET key").expect("GET"), Reply::Null));
}

#[test]
fn nodes_of_an_earlier_release_are_asked_the_general_way() {
    let cluster = Cluster::start_older(2);
    let key = cluster.key_of("key:", 1);
    let mut client = cluster.client(0);
    assert!(client.call(&format!("SET {key} value")).expect("SET").is_ok());
    assert_eq!(client.call(&format!("GET {key}")).expect("GET"), "value".into());
    assert_eq!(figure(&cluster, &[0], "commands_forwarded"), 2);
    assert!(std::env::var_os("KORUM_OLD_BIN").is_some() || figure(&cluster, &[0], "commands_relayed") == 0);
}
