//! `CONFIG GET` and `CONFIG SET`: what they find, change and refuse.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use super::*;
use crate::config::Action;
use crate::net::outbox::Limits;
use crate::net::tls::testing::Authority;

fn live() -> Live {
    Live::new(&Config::default())
}

/// Settings of a node that was started with a file, which has this text; the file goes with its directory.
fn live_with_file(text: &str) -> (Live, PathBuf, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("korum.toml");
    fs::write(&file, text).unwrap();
    (Live::new(&Config { file: file.clone(), ..Config::default() }), file, directory)
}

fn set(live: &Live, pairs: &[(&str, &str)]) -> Result<Vec<&'static str>, String> {
    let pairs: Vec<(&[u8], &[u8])> = pairs.iter().map(|(n, v)| (n.as_bytes(), v.as_bytes())).collect();
    live.set(&pairs)
}

fn names(live: &Live, patterns: &[&'static str]) -> Vec<Cow<'static, str>> {
    live.get(patterns.iter().map(|it| it.as_bytes()), false).into_iter().map(|(name, _)| name).collect()
}

fn text(live: &Live, name: &str) -> String {
    live.get([name.as_bytes()].into_iter(), false).remove(0).1
}

#[test]
fn parameters_are_found_by_patterns() {
    let live = live();
    assert_eq!(names(&live, &["port", "zz", "PROTO*"]), ["port", "proto-max-bulk-len"]);
    assert_eq!(names(&live, &["save", "sav?"]), ["save"]);
    assert_eq!(names(&live, &["maxCLIENTS", "port"]), ["maxCLIENTS", "port"], "as they were asked for");
    assert_eq!(names(&live, &["[a-b]ppend*"]), ["appendfsync", "appendonly"]);
    assert_eq!(names(&live, &["*"]).len(), SETTINGS.len() + PARAMETERS.len());
    assert!(names(&live, &["*x*y*z*"]).is_empty());
}

#[test]
fn cluster_port_says_that_it_is_a_cluster() {
    let value = |on| live().get([&b"cluster-enabled"[..]].into_iter(), on)[0].1.clone();
    assert_eq!((value(false), value(true)), ("no".to_owned(), "yes".to_owned()));
}

#[test]
fn refusals_have_the_texts_of_redis() {
    let live = live();
    let failed = |name: &str, why: &str| {
        Err(format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"))
    };
    assert_eq!(
        set(&live, &[("zzz", "1")]),
        Err("ERR Unknown option or number of arguments for CONFIG SET - 'zzz'".to_owned())
    );
    assert_eq!(set(&live, &[("maxmemory", "abc")]), failed("maxmemory", "argument must be a memory value"));
    assert_eq!(
        set(&live, &[("maxmemory", "1"), ("maxmemory", "2"), ("zz", "3")]),
        failed("maxmemory", "duplicate parameter")
    );
    assert_eq!(set(&live, &[("databases", "3")]), failed("databases", "can't set immutable config"));
    assert_eq!(
        set(&live, &[("timeout", "-1")]),
        failed("timeout", "argument must be between 0 and 2147483647 inclusive")
    );
    assert_eq!(
        set(&live, &[("timeout", "x")]),
        failed("timeout", "argument couldn't be parsed into an integer")
    );
    assert_eq!(
        set(&live, &[("proto-max-bulk-len", "1")]),
        failed("proto-max-bulk-len", "argument must be between 1048576 and 536870912 inclusive")
    );
    assert_eq!(
        set(&live, &[("client-output-buffer-limit", "foo")]),
        failed("client-output-buffer-limit", "Wrong number of arguments in buffer limit configuration.")
    );
    let policies = "volatile-lru, volatile-lfu, volatile-random, volatile-ttl, allkeys-lru, allkeys-lfu, \
                    allkeys-random, noeviction";
    assert_eq!(
        set(&live, &[("maxmemory-policy", "foo")]),
        failed("maxmemory-policy", &format!("argument(s) must be one of the following: {policies}"))
    );
}

#[test]
fn several_parameters_are_set_all_or_none() {
    let live = live();
    assert!(set(&live, &[("maxmemory", "1gb"), ("maxmemory-policy", "foo")]).is_err());
    assert_eq!(live.maxmemory(), 0);
    assert_eq!(
        set(&live, &[("MAXMEMORY", "1gb"), ("maxmemory-policy", "allkeys-lru"), ("timeout", "0")]),
        Ok(vec!["maxmemory", "maxmemory-policy"])
    );
    assert_eq!(live.maxmemory(), 1 << 30);
    assert_eq!(POLICIES[live.policy()], "allkeys-lru");
    assert_eq!(text(&live, "maxmemory"), "1073741824");
}

#[test]
fn hot_values_follow() {
    let live = live();
    set(&live, &[("timeout", "7"), ("slowlog-log-slower-than", "-1"), ("maxclients", "3")]).unwrap();
    assert_eq!(live.timeout(), Some(Duration::from_secs(7)));
    assert_eq!(live.slowlog_slower_than_us(), None);
    assert_eq!(live.maxclients(), 3);
    set(&live, &[("client-output-buffer-limit", "normal 5mb 0 0")]).unwrap();
    assert_eq!(live.config().limits.client_output_buffer_limit.replies().hard, 5 << 20);
    let limits = |hard, soft, seconds| Limits { hard, soft, patience: Duration::from_secs(seconds) };
    assert_eq!(live.pubsub_limits(), limits(32 << 20, 8 << 20, 60));
    set(&live, &[("client-output-buffer-limit", "pubsub 1mb 0 7")]).unwrap();
    assert_eq!(live.pubsub_limits(), limits(1 << 20, 0, 7));
}

#[test]
fn keyspace_events_are_shown_in_the_order_of_redis() {
    let live = live();
    for (given, shown) in
        [("KEA", "AKE"), ("Kxg", "gxK"), ("nmtdKExzh", "hzxtdnKEm"), ("g$lshzxetd", "A"), ("", "")]
    {
        set(&live, &[("notify-keyspace-events", given)]).unwrap();
        assert_eq!(text(&live, "notify-keyspace-events"), shown);
    }
}

#[test]
fn persistence_stays_off_but_may_be_turned_off_again() {
    let live = live();
    assert_eq!(set(&live, &[("save", ""), ("appendonly", "no")]), Ok(vec![]));
    assert!(set(&live, &[("appendonly", "yes")]).is_err());
}

#[test]
fn times_are_told_in_the_units_of_redis() {
    let live = live();
    set(&live, &[("timeout", "90"), ("tcp-keepalive", "2m"), ("busy-reply-threshold", "1500")]).unwrap();
    for (name, told) in [
        ("timeout", "90"),
        ("tcp-keepalive", "120"),
        ("lua-time-limit", "1500"),
        ("busy-reply-threshold", "1500"),
        ("request-timeout", "5s"),
    ] {
        assert_eq!(text(&live, name), told, "{name}");
    }
    assert!(set(&live, &[("request-timeout", "5")]).is_err(), "not Redis' own, so nobody knows the unit");
}

#[test]
fn secrets_are_told_only_where_they_can_be_changed() {
    let mut config = Config::default();
    config.cluster.secret.0 = "of nodes".to_owned();
    config.network.requirepass.0 = "of clients".to_owned();
    let live = Live::new(&config);
    assert_eq!((text(&live, "requirepass"), text(&live, "secret")), ("of clients".to_owned(), String::new()));
}

#[test]
fn a_string_that_fits_no_buffer_is_not_announced() {
    let live = live();
    set(&live, &[("client-query-buffer-limit", "2mb")]).unwrap();
    assert_eq!((live.proto_max_bulk_len(), live.client_query_buffer_limit()), (2 << 20, 2 << 20));
}

#[test]
fn slow_clients_get_a_part_of_the_memory() {
    let live = live();
    assert_eq!(live.maxmemory_clients(), 0);
    set(&live, &[("maxmemory", "1000mb")]).unwrap();
    assert_eq!(live.maxmemory_clients(), 250 << 20);
    set(&live, &[("maxmemory", "1mb")]).unwrap();
    assert_eq!(live.maxmemory_clients(), 8 << 20);
    set(&live, &[("maxmemory-clients", "7mb")]).unwrap();
    assert_eq!(live.maxmemory_clients(), 7 << 20);
    for wrong in ["0%", "101%", "x%", "-1"] {
        assert!(set(&live, &[("maxmemory-clients", wrong)]).is_err(), "{wrong}");
    }
}

#[test]
fn what_holds_for_all_wins_and_leaves_what_the_node_has_for_itself() {
    let live = live();
    set(&live, &[("timeout", "7")]).unwrap();
    let wanted: [(&[u8], &[u8]); 2] =
        [(b"TIMEOUT", b"2m"), (b"client-output-buffer-limit", b"pubsub 1mb 0 0")];
    let values = live.for_all(&wanted).unwrap();
    assert_eq!(values[0], ("timeout", "120".to_owned()));
    assert_eq!(live.timeout(), Some(Duration::from_secs(7)), "it is not agreed yet");
    assert_eq!(
        live.agree(values.iter().map(|(name, value)| (*name, value.as_str()))),
        ["timeout", "client-output-buffer-limit"]
    );
    assert_eq!(live.timeout(), Some(Duration::from_secs(120)));
    assert_eq!(live.pubsub_limits().hard, 1 << 20);
    let refused = set(&live, &[("maxmemory", "5"), ("timeout", "8")]).unwrap_err();
    assert!(refused.contains("CONFIG SET timeout … GLOBAL") && live.maxmemory() == 0, "{refused}");
    // Whoever is older knows less, and goes on with what it knows.
    assert_eq!(live.agree([("from-the-future", "1"), ("timeout", "soon")].into_iter()).len(), 2);
    assert_eq!(live.timeout(), Some(Duration::from_secs(7)));
    for (name, value) in
        [("requirepass", "x"), ("port", "1"), ("hz", "10"), ("zzz", "1"), ("timeout", "soon")]
    {
        assert!(live.for_all(&[(name.as_bytes(), value.as_bytes())]).is_err(), "{name}");
    }
}

#[test]
fn what_was_changed_for_this_node_is_saved() {
    let (live, file, _directory) = live_with_file("");
    set(&live, &[("maxmemory", "5"), ("requirepass", "hush"), ("timeout", "0")]).unwrap();
    live.agree([("timeout", "9")].into_iter());
    live.save().unwrap();
    let expected = "[network]\nrequirepass = \"hush\"\n\n[limits]\nmaxmemory = 5\n";
    assert_eq!(fs::read_to_string(&file).unwrap(), expected, "not what was as it is, nor what holds for all");
}

#[test]
fn what_is_in_force_is_saved_whatever_was_done_to_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("korum.toml");
    fs::write(&file, "[limits]\nmaxmemory = \"1gb\" # ours\nrequest_timeout = \"7s\"\n").unwrap();
    let words = ["korum-node", "--port", "7000", "--dir", "/x", "--config", file.to_str().unwrap()];
    let Ok(Action::Run(config)) = Config::load(words.map(str::to_owned), &|_| None) else {
        panic!("a config")
    };
    let live = Live::new(&config);
    set(&live, &[("slowlog-max-len", "5")]).unwrap();
    live.save().unwrap();
    // One value was changed, one deleted, one broken, one is new; and there is something that nobody knows.
    fs::write(&file, "[log]\nslowlog_max_len = 9\n[limits]\nmaxmemory = \"lots\" # theirs\nmine = 1\n[network]\ntimeout = 3\n")
        .unwrap();
    live.save().unwrap();
    let text = fs::read_to_string(&file).unwrap();
    assert_eq!(
        text,
        "[log]\nslowlog_max_len = 5\n[limits]\nmaxmemory = 1073741824 # theirs\nmine = 1\nrequest_timeout = \"7s\"\n\
         [network]\ntimeout = \"0ms\"\n"
    );
    live.save().unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), text);
    // The same in other words is no change.
    let same = text.replace("1073741824", "\"1gb\"");
    fs::write(&file, &same).unwrap();
    live.save().unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), same);
}

#[test]
fn names_of_redis_and_ours_are_one_setting() {
    assert_eq!(Live::name_of("Busy-Reply-Threshold"), Some("lua-time-limit"));
    assert_eq!(Live::name_of("LUA-time-limit"), Some("lua-time-limit"));
    assert_eq!(Live::name_of("zzz"), None);
}

#[test]
fn whoever_saves_at_once_waits_for_its_turn() {
    let (live, file, _directory) = live_with_file("# mine\n[limits]\nmaxmemory = 1\n");
    std::thread::scope(|threads| {
        for number in 2..10 {
            let live = &live;
            threads.spawn(move || {
                for _ in 0..5 {
                    set(live, &[("maxmemory", &number.to_string())]).unwrap();
                    live.save().unwrap();
                    assert!(fs::read_to_string(&live.config().file).unwrap().starts_with("# mine\n"));
                }
            });
        }
    });
    live.save().unwrap();
    let text = fs::read_to_string(&file).unwrap();
    assert_eq!(text, format!("# mine\n[limits]\nmaxmemory = {}\n", live.maxmemory()));
}

#[test]
fn files_of_tls_must_be_good_before_tls_is_on_and_may_be_taken_back() {
    let (live, authority) = (live(), Authority::new());
    let [one, other] = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [one, other] = [&one, &other].map(|directory| authority.settings(directory.path(), "node", &[]));
    let [cert, key, ca] = [&one.cert_file, &one.key_file, &one.ca_cert_file].map(|it| it.to_str().unwrap());
    let foreign = other.key_file.to_str().unwrap();
    for (name, file, why) in [
        ("tls-cert-file", "/nowhere/a.crt", "/nowhere/a.crt: No such file"),
        ("tls-cert-file", key, "there is no certificate in it"),
        ("tls-key-file", cert, "tls-key-file"),
        ("TLS-CA-CERT-FILE", "/", "it is no file"),
    ] {
        let wanted = [(name.as_bytes(), file.as_bytes())];
        for refused in [live.set(&wanted).unwrap_err(), live.check_for_all(&wanted).unwrap_err()] {
            assert!(refused.contains(why), "{refused}");
        }
    }
    assert_eq!(text(&live, "tls-cert-file"), "");
    for (name, file) in [("tls-cert-file", cert), ("tls-key-file", key), ("tls-ca-cert-file", ca)] {
        set(&live, &[(name, file)]).unwrap();
        assert_eq!(text(&live, name), file);
    }
    let refused = set(&live, &[("tls-key-file", foreign)]).unwrap_err();
    assert!(refused.contains("with the certificate"), "{refused}");
    set(&live, &[("tls-cert-file", ""), ("tls-key-file", ""), ("tls-ca-cert-file", "")]).unwrap();
    assert_eq!(
        text(&live, "tls-cert-file") + &text(&live, "tls-key-file") + &text(&live, "tls-ca-cert-file"),
        ""
    );
}
