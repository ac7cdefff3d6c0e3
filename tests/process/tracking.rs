//! Clients that keep what they read, over a cluster: nobody keeps what another node has changed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use korum_tests::harness::alone;
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::network::Way;
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait;

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

/// A client with a cache, as libraries have one.
struct Cache {
    connection: Connection,
    kept: HashMap<String, String>,
}

impl Cache {
    fn new(mut connection: Connection, options: &str) -> Self {
        ask(&mut connection, "HELLO 3");
        assert!(ask(&mut connection, &format!("CLIENT TRACKING on{options}")).is_ok());
        Self { connection, kept: HashMap::new() }
    }

    /// Takes one reply, and what is pushed before it.
    fn reply(&mut self) -> Reply {
        loop {
            match self.connection.reply().expect("a reply") {
                Reply::Push(items) if items[1] == Reply::Null => self.kept.clear(),
                Reply::Push(items) => {
                    for key in items[1].items() {
                        self.kept.remove(&key.text());
                    }
                }
                other => return other,
            }
        }
    }

    fn call(&mut self, words: &str) -> Reply {
        let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
        self.connection.send(&korum_tests::harness::resp::encode(&words)).expect("sent");
        self.reply()
    }

    /// The kept value, or the one that the node has, which is kept then.
    fn get(&mut self, key: &str) -> String {
        if let Some(value) = self.kept.get(key) {
            return value.clone();
        }
        let value = self.call(&format!("GET {key}")).text();
        self.kept.insert(key.to_owned(), value.clone());
        // A push behind the reply is about it too.
        self.call("PING");
        value
    }
}

/// Until the cache has heard of it, at most some seconds.
fn wait_for(cache: &mut Cache, key: &str, value: &str) {
    wait::until("the cache hears of the change", Duration::from_secs(5), || {
        cache.call("PING");
        match cache.get(key) {
            found if found == value => Ok(()),
            found => Err(format!("{key} is {found}, not {value}")),
        }
    });
}

/// Until all nodes are sure of each other, so that a client keeps what it reads.
fn keep_all(cache: &mut Cache, keys: &[String]) {
    wait::until("everything is kept", PATIENCE, || {
        keys.iter().for_each(|key| drop(cache.get(key)));
        let kept = keys.iter().filter(|key| cache.kept.contains_key(*key)).count();
        if kept == keys.len() { Ok(()) } else { Err(format!("{kept} are kept")) }
    });
}

#[test]
fn a_client_is_spared_its_own_changes_at_all_nodes() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let names = |kind: &str| -> Vec<String> { (0..30).map(|number| format!("{kind}:{number}")).collect() };
    let (own, others) = (names("own"), names("others"));
    let mut cache = Cache::new(cluster.client(0), " NOLOOP");
    keep_all(&mut cache, &own);
    keep_all(&mut cache, &others);
    for key in &own {
        assert!(cache.call(&format!("SET {key} 1")).is_ok());
    }
    // what each node tells comes in its order: behind these changes there would be those before them
    let mut writer = cluster.client(1);
    for key in &others {
        assert!(ask(&mut writer, &format!("SET {key} 1")).is_ok());
    }
    wait::until("the cache hears of what others have changed", PATIENCE, || {
        cache.call("PING");
        let kept = others.iter().filter(|key| cache.kept.contains_key(*key)).count();
        if kept == 0 { Ok(()) } else { Err(format!("{kept} are kept")) }
    });
    assert!(own.iter().all(|key| cache.kept.contains_key(key)), "{:?}", cache.kept);
}

#[test]
fn who_only_listens_drops_what_it_kept_before_all_nodes_told() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut cache = Cache::new(cluster.client(0), " BCAST");
    cache.kept.insert("key".to_owned(), "read through another connection".to_owned());
    wait::so("everything is said to be outdated", || {
        cache.call("PING");
        cache.kept.is_empty()
    });
}

#[test]
fn rows_tell_caches_of_what_they_write_and_of_nothing_else() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let names = |kind: &str| Vec::from_iter((0..60).map(|number| format!("{kind}:{number}")));
    let (written, read) = (names("written"), names("read"));
    let (mut cache, mut writer) = (Cache::new(cluster.client(0), ""), cluster.client(1));
    keep_all(&mut cache, &read);
    let in_turn = |(written, read)| [format!("SET {written} 1"), format!("GET {read}")];
    let pairs = String::from_iter(written.iter().map(|key| format!(" {key} 2")));
    let in_other_database = written.iter().map(|key| format!("SETEX {key} 99 3"));
    for lines in [
        Vec::from_iter(written.iter().zip(&read).flat_map(in_turn)),
        vec![format!("MSET{pairs}")],
        written.iter().map(|key| format!("DEL {key}")).collect(),
        vec![format!("MSET{pairs}")],
        vec![format!("UNLINK {}", written.join(" "))],
        ["SELECT 1".to_owned()].into_iter().chain(in_other_database).collect(),
    ] {
        keep_all(&mut cache, &written);
        writer.send(&Vec::from_iter(lines.iter().flat_map(|line| request(line)))).expect("sent");
        assert!(lines.iter().all(|_| writer.reply().expect("a reply").error().is_none()));
        wait::so("the cache hears of all writes", || {
            cache.call("PING");
            !written.iter().any(|key| cache.kept.contains_key(key))
        });
        assert_eq!(cache.kept.len(), read.len(), "{}", lines[0]);
    }
    let before = writer.figure("commands_in_rows");
    wait::so("a write runs in a row", || {
        assert!(written.iter().all(|key| ask(&mut writer, &format!("SET {key} 4")).is_ok()));
        writer.figure("commands_in_rows") > before
    });
}

#[test]
fn changes_at_any_node_reach_the_caches_of_any_node() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let mut writer = cluster.client(0);
    let keys: Vec<String> = (0..30).map(|number| format!("kept:{number}")).collect();
    for key in &keys {
        ask(&mut writer, &format!("SET {key} 0"));
    }
    let mut caches: Vec<Cache> = (0..3).map(|index| Cache::new(cluster.client(index), "")).collect();
    // at first nobody is sure of the others, and nothing is kept; soon everything is
    caches.iter_mut().for_each(|cache| keep_all(cache, &keys));
    for round in 1..4 {
        for key in &keys {
            let mut writer = cluster.client(round % 3);
            ask(&mut writer, &format!("SET {key} {round}"));
        }
        for cache in &mut caches {
            keys.iter().for_each(|key| wait_for(cache, key, &round.to_string()));
        }
    }

    // a node dies: what it served is served by others, and nothing old is kept
    let victim = 2;
    cluster.kill(victim);
    caches.truncate(2);
    let begin = Instant::now();
    wait::until("every key can be written again", PATIENCE, || {
        let mut writer = cluster.client(0);
        let answers = keys.iter().map(|key| ask(&mut writer, &format!("SET {key} after")));
        if answers.into_iter().all(|answer| answer.is_ok()) { Ok(()) } else { Err("not all".to_owned()) }
    });
    println!("written again {:.0?} after the end of a node", begin.elapsed());
    for cache in &mut caches {
        keys.iter().for_each(|key| wait_for(cache, key, "after"));
    }

    // a node joins: keys move, and nothing old is kept
    cluster.launch_again(victim, true);
    cluster.wait_ready(PATIENCE);
    let mut writer = cluster.client(1);
    for key in &keys {
        assert!(ask(&mut writer, &format!("SET {key} moved")).is_ok());
    }
    for cache in &mut caches {
        keys.iter().for_each(|key| wait_for(cache, key, "moved"));
    }
}

#[test]
fn caching_holds_for_all_keys_of_a_command_that_runs_in_slices() {
    let cluster = Cluster::start(1);
    let mut cache = Cache::new(cluster.client(0), " OPTIN");
    let keys: String = (0..2000).map(|number| format!(" k{number}")).collect();
    assert!(ask(&mut cache.connection, "CLIENT CACHING yes").is_ok());
    assert_eq!(ask(&mut cache.connection, &format!("MGET{keys}")).items().len(), 2000);
    assert_eq!(cluster.figure("tracking_total_keys"), 2000);
}

#[test]
fn who_may_read_copies_keeps_what_a_primary_has_answered() {
    let cluster = Cluster::start(2);
    let mut port = cluster.cluster_port(0);
    let (own, copied): (Vec<_>, Vec<_>) = (0..40)
        .map(|number| format!("key:{number}"))
        .partition(|key| ask(&mut port, &format!("SET {key} old")).is_ok());
    assert!(ask(&mut port, "READONLY").is_ok());
    let mut cache = Cache::new(port, "");
    keep_all(&mut cache, &own);
    cache.get(&copied[0]);
    assert!(!cache.kept.contains_key(&copied[0]));
    assert!(ask(&mut cluster.client(1), &format!("SET {} new", own[0])).is_ok());
    wait_for(&mut cache, &own[0], "new");
}

#[test]
fn nothing_is_kept_of_a_node_whose_link_has_fallen_silent() {
    let _alone = alone();
    let (cluster, asked, primary) = Cluster::start_with_two_followers(&["--replication", "1"]);
    let keys = [cluster.key_of("key", primary)];
    let mut cache = Cache::new(cluster.client(asked), "");
    keep_all(&mut cache, &keys);
    cluster.network().set_between(&[asked], &[primary], Way::Stalled);
    assert!(ask(&mut cluster.client(primary), &format!("SET {} new", keys[0])).is_ok());
    wait::so("it is outdated", || {
        cache.call("PING");
        cache.kept.is_empty()
    });
    cluster.network().heal();
    keep_all(&mut cache, &keys);
    assert_eq!(cache.get(&keys[0]), "new");
}

#[test]
fn a_node_is_told_of_changes_only_while_it_has_such_a_client() {
    let _alone = alone();
    let cluster = Cluster::start_networked(2, &[]);
    let (keys, mut writer) =
        (Vec::from_iter((0..50).map(|number| format!("key:{number}"))), cluster.client(1));
    let mut is_told = || {
        let write_all =
            || keys.iter().for_each(|key| assert!(ask(&mut writer, &format!("SET {key} 1")).is_ok()));
        cluster.network().carries(b"INVALIDATE", write_all)
    };
    for _ in 0..2 {
        let mut cache = Cache::new(cluster.client(0), "");
        keep_all(&mut cache, &keys);
        assert!(is_told());
        drop(cache);
        wait::until("nothing is told", PATIENCE, || if is_told() { Err("it is".into()) } else { Ok(()) });
    }
}

#[test]
fn what_a_transaction_says_of_caching_leaves_nothing_untold() {
    let cluster = Cluster::start(1);
    let (mut cache, mut writer) = (Cache::new(cluster.client(0), " OPTOUT"), cluster.client(0));
    for (value, lines) in [
        ("1", ["MULTI", "CLIENT CACHING no", "GET other", "EXEC", "GET key"]),
        ("2", ["CLIENT TRACKING off", "MULTI", "CLIENT TRACKING on", "GET key", "EXEC"]),
    ] {
        assert!(lines.iter().all(|line| cache.call(line).error().is_none()));
        cache.kept.insert("key".into(), "old".into());
        assert!(ask(&mut writer, &format!("SET key {value}")).is_ok());
        wait_for(&mut cache, "key", value);
    }
}
