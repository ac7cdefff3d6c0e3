//! Users of a cluster: made at one node, they hold at all, and no way around a node gives more rights.

use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::{Connection, Reply, request};
use korum_tests::harness::wait;

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

/// Waits until a node answers as it should: it has a change some milliseconds after it was answered elsewhere.
fn soon(what: &str, mut holds: impl FnMut() -> bool) {
    wait::until(what, PATIENCE, || if holds() { Ok(()) } else { Err("not yet".to_owned()) });
}

/// A connection of a user, through either port of a node.
fn login(cluster: &Cluster, index: usize, is_cluster_port: bool) -> Connection {
    let mut connection = None;
    soon("the user is known", || {
        let mut new = if is_cluster_port { cluster.cluster_port(index) } else { cluster.client(index) };
        let is_known = ask(&mut new, "AUTH bob pw").is_ok();
        connection = Some(new);
        is_known
    });
    connection.expect("one that was let in")
}

fn is_denied(reply: &Reply) -> bool {
    reply
        .error()
        .is_some_and(|text| text.starts_with("NOPERM") || text.starts_with("ERR ACL failure in script: "))
}

#[test]
fn a_user_is_the_same_at_every_node_and_finds_no_way_around() {
    let mut cluster = Cluster::start(3);
    let rules = "~own:* &news +@all -@dangerous -incr";
    assert!(ask(&mut cluster.client(0), &format!("ACL SETUSER bob on >pw {rules}")).is_ok());
    // Keys of every node, so that each connection meets some that are here and some that are forwarded.
    let keys: Vec<String> = (0..12).map(|number| format!("own:{{{number}}}")).collect();
    let get = "return redis.call('get', ARGV[1])";
    for index in 0..3 {
        let mut bob = login(&cluster, index, false);
        for key in &keys {
            assert!(ask(&mut bob, &format!("SET {key} 1")).is_ok());
            let secret = key.replace("own:", "secret:");
            let mut script = |script: &str, argument: &str| {
                let words = [b"EVAL", script.as_bytes(), b"1", key.as_bytes(), argument.as_bytes()];
                bob.call_bytes(&words).expect("a reply")
            };
            assert_eq!(script(get, key), Reply::from("1"), "{key} through {index}");
            assert!(is_denied(&script(get, &secret)), "{secret} through {index}");
            assert!(is_denied(&script("return redis.call('incr', KEYS[1])", "")), "INCR through {index}");
            assert!(is_denied(&script("return redis.call('publish', 'x', 'y')", "")));
            assert_eq!(script("return redis.acl_check_cmd('get', ARGV[1])", &secret), Reply::Null);
            for words in [format!("GET {secret}"), format!("INCR {key}"), format!("MGET {key} {secret}")] {
                assert!(is_denied(&ask(&mut bob, &words)), "{words} through {index}");
            }
            assert!(ask(&mut bob, "MULTI").is_ok());
            let queued = bob.call_bytes(&[b"EVAL", get.as_bytes(), b"1", key.as_bytes(), secret.as_bytes()]);
            assert_eq!(queued.expect("a reply").text(), "QUEUED");
            assert!(
                is_denied(&ask(&mut bob, "EXEC").items()[0]),
                "{secret} in a transaction through {index}"
            );
        }
        assert!(is_denied(&ask(&mut bob, "PUBLISH x y")) && is_denied(&ask(&mut bob, "SUBSCRIBE x")));
        assert!(is_denied(&ask(&mut login(&cluster, index, true), "GET secret")));
    }

    // A change through another node takes the right away from connections that are open, wherever they are.
    let mut open: Vec<Connection> = (0..3).map(|index| login(&cluster, index, false)).collect();
    assert!(ask(&mut cluster.client(1), "ACL SETUSER bob -set").is_ok());
    for connection in &mut open {
        // Until then it writes what is there.
        soon("SET is denied", || is_denied(&ask(connection, &format!("SET {} 1", keys[0]))));
    }

    // Users are on disk, and those who come later have them too.
    cluster.kill(2);
    cluster.launch_again(2, false);
    let new = cluster.add();
    cluster.wait_ready(PATIENCE);
    for index in [2, new] {
        let mut bob = login(&cluster, index, false);
        assert!(is_denied(&ask(&mut bob, &format!("SET {} 2", keys[0]))));
        assert_eq!(ask(&mut bob, &format!("GET {}", keys[0])), Reply::from("1"));
    }
    assert_eq!(ask(&mut cluster.client(new), "ACL DELUSER bob"), Reply::Integer(1));
    for connection in &mut open[..2] {
        soon("the connection is closed", || connection.call("PING").is_err());
    }
}

#[test]
fn two_who_delete_each_other_lock_nobody_out() {
    let cluster = Cluster::start(1);
    let mut admins = ["a", "b"].map(|name| {
        let mut admin = cluster.client(0);
        assert!(ask(&mut admin, &format!("ACL SETUSER {name} on >pw +@all")).is_ok());
        assert!(ask(&mut admin, &format!("AUTH {name} pw")).is_ok());
        admin
    });
    assert!(ask(&mut admins[0], "ACL SETUSER default off").is_ok());
    // Either may be closed at any time.
    admins
        .iter_mut()
        .zip(["b", "a"])
        .for_each(|(admin, other)| _ = admin.send(&request(&format!("ACL DELUSER {other}"))));
    admins.iter_mut().for_each(|admin| _ = admin.reply());
    let logs_in = |name| cluster.client(0).call(&format!("AUTH {name} pw")).is_ok_and(|reply| reply.is_ok());
    soon("one of them logs in", || logs_in("a") || logs_in("b"));
}

#[test]
fn a_subscription_does_not_outrun_the_loss_of_its_right() {
    let cluster = Cluster::start_with(1, &["--threads", "2"]);
    let mut admin = cluster.client(0);
    // So many make the check take longer than the change.
    let patterns: String = (0..300).map(|number| format!(" &*a{number}")).collect();
    let pipeline =
        [request(&format!("SUBSCRIBE{}", " secret-channel".repeat(600))), b"PING\r\n".repeat(300)].concat();
    for _ in 0..6 {
        assert!(ask(&mut admin, &format!("ACL SETUSER bob on >pw +@all{patterns} &s*")).is_ok());
        let mut bob = login(&cluster, 0, false);
        bob.send(&pipeline).expect("a pipeline");
        assert!(ask(&mut admin, "ACL SETUSER bob resetchannels").is_ok());
        let _confirmed_refused_or_closed = bob.reply();
        soon("nobody listens", || ask(&mut admin, "PUBLISH secret-channel news") == Reply::Integer(0));
    }
}

#[test]
fn a_transaction_neither_waits_for_copies_nor_keeps_rights_that_its_user_has_lost() {
    let cluster = Cluster::start(1);
    assert!(ask(&mut cluster.client(0), "ACL SETUSER bob on >pw +@all").is_ok());
    let mut bob = login(&cluster, 0, false);
    for words in ["MULTI", "WAIT 9 0", "ACL SETUSER bob -@all", "ACL SETUSER bob +@all", "SELECT 1"] {
        assert_eq!(ask(&mut bob, words).error(), None);
    }
    let reply = ask(&mut bob, "EXEC");
    assert!(
        matches!(reply.items(), [Reply::Integer(0), lost, again, select] if lost.is_ok() && is_denied(again) && select.is_ok()),
        "{reply:?}"
    );
}
