//! Clients that keep what they read: what they are told, and the rules between the options.

use korum_tests::harness::cluster::PATIENCE;
use korum_tests::harness::resp::{Connection, Reply, encode, request};
use korum_tests::harness::server::Server;
use korum_tests::harness::wait;

use crate::talk::talk;

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

fn outdated(keys: &[&str]) -> Reply {
    let keys = Reply::Array(keys.iter().map(|&key| key.into()).collect());
    Reply::Push(vec!["invalidate".into(), keys])
}

fn all_outdated() -> Reply {
    Reply::Push(vec!["invalidate".into(), Reply::Null])
}

/// A client that says `CLIENT TRACKING` with these words, and another.
fn tracking(server: &Server, words: &str) -> (Connection, Connection) {
    let mut client = server.connect();
    ask(&mut client, "HELLO 3");
    assert!(ask(&mut client, &format!("CLIENT TRACKING {words}")).is_ok());
    (client, server.connect())
}

#[test]
fn refusals_are_those_of_redis() {
    let server = Server::start();
    for (request, expected) in [
        ("CLIENT TRACKINGINFO", "*6|$5|flags|*1|$3|off|$8|redirect|:-1|$8|prefixes|*0|"),
        ("CLIENT GETREDIR", ":-1|"),
        (
            "CLIENT CACHING yes",
            "-ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled|",
        ),
        ("CLIENT TRACKING foo", "-ERR syntax error|"),
        ("CLIENT TRACKING on foo", "-ERR syntax error|"),
        ("CLIENT TRACKING on REDIRECT 999999", "-ERR The client ID you want redirect to does not exist|"),
        ("CLIENT TRACKING on REDIRECT x", "-ERR value is not an integer or out of range|"),
        ("CLIENT TRACKING on PREFIX a", "-ERR PREFIX option requires BCAST mode to be enabled|"),
        ("CLIENT TRACKING on BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST|"),
        ("CLIENT TRACKING on OPTIN OPTOUT", "-ERR You can't specify both OPTIN mode and OPTOUT mode|"),
        (
            "CLIENT TRACKING on BCAST PREFIX a PREFIX ab",
            "-ERR Prefix 'a' overlaps with another provided prefix 'ab'. Prefixes for a single client must not overlap.|",
        ),
        (
            "CLIENT TRACKING on OPTIN\nCLIENT CACHING yes\nCLIENT CACHING no\nCLIENT CACHING x\nCLIENT TRACKINGINFO\nCLIENT GETREDIR\nCLIENT TRACKING off",
            "+OK|+OK|-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.|-ERR syntax error|\
             *6|$5|flags|*3|$2|on|$5|optin|$11|caching-yes|$8|redirect|:0|$8|prefixes|*0|:0|+OK|",
        ),
        (
            "CLIENT TRACKING on BCAST PREFIX p:\nCLIENT TRACKING on BCAST PREFIX p:a\nCLIENT TRACKING on BCAST PREFIX q:\nCLIENT TRACKINGINFO",
            "+OK|-ERR Prefix 'p:a' overlaps with an existing prefix 'p:'. Prefixes for a single client must not overlap.|\
             +OK|*6|$5|flags|*2|$2|on|$5|bcast|$8|redirect|:0|$8|prefixes|*2|$2|p:|$2|q:|",
        ),
        (
            "CLIENT TRACKING off\nCLIENT TRACKING on BCAST\nCLIENT TRACKINGINFO",
            "+OK|+OK|*6|$5|flags|*2|$2|on|$5|bcast|$8|redirect|:0|$8|prefixes|*1|$0||",
        ),
    ] {
        assert_eq!(talk(&server, request, expected), expected, "{request}");
    }
}

#[test]
fn who_has_read_a_key_hears_once_that_it_changed() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on");
    ask(&mut client, "MGET a b");
    ask(&mut other, "SET a 1");
    assert_eq!(client.reply().expect("a push"), outdated(&["a"]));
    ask(&mut other, "SET a 2");
    ask(&mut other, "SET c 2");
    assert_eq!(ask(&mut client, "GET a"), Reply::from("2"), "nothing comes for what was not read again");
    ask(&mut other, "EXPIRE a 100");
    assert_eq!(client.reply().expect("a push"), outdated(&["a"]));
    ask(&mut client, "STRLEN a");
    ask(&mut other, "DEL a");
    assert_eq!(client.reply().expect("a push"), outdated(&["a"]));
    ask(&mut client, "GET b");
    ask(&mut other, "FLUSHALL");
    assert_eq!(client.reply().expect("a push"), all_outdated());
    // What ends by itself has changed too.
    ask(&mut other, "SET short x PX 1000");
    ask(&mut client, "GET short");
    assert_eq!(client.reply().expect("a push"), outdated(&["short"]));
    ask(&mut client, "GET b");
    assert!(ask(&mut client, "CLIENT TRACKING off").is_ok());
    ask(&mut other, "SET b 1");
    assert_eq!(ask(&mut client, "PING"), Reply::Simple("PONG".into()));
}

#[test]
fn options_choose_what_is_kept() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on OPTIN");
    ask(&mut client, "GET a");
    assert!(ask(&mut client, "CLIENT CACHING yes").is_ok());
    ask(&mut client, "GET b");
    ask(&mut client, "GET c");
    ask(&mut other, "MSET a 1 b 1 c 1");
    assert_eq!(client.reply().expect("a push"), outdated(&["b"]));
    assert!(ask(&mut client, "CLIENT TRACKING off").is_ok());
    assert!(ask(&mut client, "CLIENT TRACKING on OPTOUT").is_ok());
    assert!(ask(&mut client, "CLIENT CACHING no").is_ok());
    ask(&mut client, "GET a");
    ask(&mut client, "GET b");
    ask(&mut other, "MSET a 2 b 2");
    assert_eq!(client.reply().expect("a push"), outdated(&["b"]));
    assert!(ask(&mut client, "CLIENT TRACKING off").is_ok());
    assert!(ask(&mut client, "CLIENT TRACKING on BCAST PREFIX user:").is_ok());
    ask(&mut other, "MSET user:1 x other:1 x");
    assert_eq!(client.reply().expect("a push"), outdated(&["user:1"]));
    ask(&mut other, "SET user:1 y");
    assert_eq!(client.reply().expect("a push"), outdated(&["user:1"]));
}

#[test]
fn who_does_not_want_to_hear_of_its_own_changes_does_not() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on NOLOOP");
    let pong = Reply::Simple("PONG".into());
    ask(&mut client, "MGET a b");
    assert!(ask(&mut client, "SET a 1").is_ok());
    assert_eq!(ask(&mut client, "PING"), pong);
    ask(&mut other, "SET b 2");
    assert_eq!(client.reply().expect("a push"), outdated(&["b"]));
    // This read changes its key itself, by keeping the count there.
    ask(&mut other, "PFADD sketch x");
    assert_eq!(ask(&mut client, "PFCOUNT sketch"), Reply::Integer(1));
    ask(&mut other, "PFADD sketch y");
    assert_eq!(client.reply().expect("a push"), outdated(&["sketch"]));
    assert!(ask(&mut client, "CLIENT TRACKING off").is_ok());
    assert!(ask(&mut client, "CLIENT TRACKING on BCAST NOLOOP").is_ok());
    assert!(ask(&mut client, "SET a 3").is_ok());
    assert_eq!(ask(&mut client, "PING"), pong);
    ask(&mut other, "SET a 4");
    assert_eq!(client.reply().expect("a push"), outdated(&["a"]));
    // Whoever waited and is served has changed the list too.
    let mut waiter = server.connect();
    waiter.send(&encode(&[b"BLPOP", b"list", b"0"])).expect("sent");
    wait::until("it waits", PATIENCE, || {
        let blocked = ask(&mut other, "INFO clients").text().contains("blocked_clients:1\r\n");
        if blocked { Ok(()) } else { Err("nobody is blocked".to_owned()) }
    });
    ask(&mut client, "RPUSH list x");
    assert_eq!(client.reply().expect("a push"), outdated(&["list"]));
}

#[test]
fn resp2_hears_through_another_connection() {
    let server = Server::start();
    let (mut client, mut listener, mut other) = (server.connect(), server.connect(), server.connect());
    let id = ask(&mut listener, "CLIENT ID").integer().expect("an id");
    ask(&mut listener, "SUBSCRIBE __redis__:invalidate");
    assert!(ask(&mut client, &format!("CLIENT TRACKING on REDIRECT {id}")).is_ok());
    assert_eq!(ask(&mut client, "CLIENT GETREDIR"), Reply::Integer(id));
    ask(&mut client, "GET a");
    ask(&mut other, "SET a 1");
    let message = listener.reply().expect("a message");
    assert_eq!(message.items()[..2], [Reply::from("message"), Reply::from("__redis__:invalidate")]);
    assert_eq!(message.items()[2], Reply::Array(vec!["a".into()]));
    assert!(ask(&mut other, "CLIENT LIST").text().contains(&format!(" redir={id} ")));
    ask(&mut client, "GET a");
    drop(listener);
    wait::so("the listener is gone", || {
        ask(&mut client, "CLIENT TRACKINGINFO").items()[1].items().contains(&"broken_redirect".into())
    });
    // In RESP3 it is told whom it has lost.
    ask(&mut client, "HELLO 3");
    ask(&mut other, "SET a 2");
    assert_eq!(client.reply().expect("a push").items(), ["tracking-redir-broken".into(), Reply::Integer(id)]);
}

#[test]
fn a_full_table_forgets_and_says_so() {
    let server = Server::start();
    let (mut client, mut other) = (server.connect(), server.connect());
    assert!(ask(&mut other, "CONFIG SET tracking-table-max-keys 10").is_ok());
    ask(&mut client, "HELLO 3");
    assert!(ask(&mut client, "CLIENT TRACKING on").is_ok());
    let keys: String = (0..15).map(|number| format!(" key:{number}")).collect();
    ask(&mut client, &format!("MGET{keys}"));
    for _ in 0..5 {
        let push = client.reply().expect("a push");
        assert_eq!(push.items()[0], Reply::from("invalidate"));
    }
    assert!(ask(&mut other, "INFO stats").text().contains("tracking_total_keys:10\r\n"));
    ask(&mut other, "CONFIG SET tracking-table-max-keys 1000000");
}

#[test]
fn what_a_transaction_reads_is_kept_and_only_a_script_that_may_have_read_ends_all() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on OPTIN");
    let kept = ["CLIENT CACHING yes", "MULTI", "PTTL a", "GET a", "EXEC"];
    let not_kept = ["MULTI", "GET b", "EXEC", "EVAL return 1 b", "CLIENT CACHING yes", "EVAL return 0"];
    let unnamed = "EVAL return(redis.call('get','b')) 0";
    for words in kept.into_iter().chain(not_kept).chain([unnamed, "CLIENT CACHING yes", "NOSUCH", "GET b"]) {
        assert!(!matches!(ask(&mut client, words), Reply::Push(_)), "before {words}");
    }
    ask(&mut other, "SET b 1");
    ask(&mut other, "SET a 1");
    assert_eq!(client.reply().expect("a push"), outdated(&["a"]));
    for script in ["EVAL return 1 b", unnamed] {
        ask(&mut client, "CLIENT CACHING yes");
        ask(&mut client, script);
        assert_eq!(client.reply().expect("a push"), all_outdated());
    }
}

#[test]
fn who_only_listens_hears_of_every_flush() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on BCAST PREFIX kept:");
    for _ in 0..5 {
        ask(&mut other, "SET a 1");
        ask(&mut other, "FLUSHALL");
        assert_eq!(client.reply().expect("a push"), all_outdated());
    }
}

#[test]
fn who_only_listens_hears_of_several_keys_in_one_message_and_misses_none() {
    let server = Server::start();
    let (pushed, mut writer) = tracking(&server, "on BCAST PREFIX {k}");
    let (mut client, mut subscribed) = (server.connect(), server.connect());
    let id = ask(&mut subscribed, "CLIENT ID").integer().expect("an id");
    assert!(ask(&mut client, &format!("CLIENT TRACKING on BCAST PREFIX {{k}} REDIRECT {id}")).is_ok());
    ask(&mut subscribed, "SUBSCRIBE __redis__:invalidate");
    let keys = Vec::from_iter((0..2000).map(|number| format!("{{k}}{number}")));
    let mut listeners = [pushed, subscribed];
    let hear = |listener: &mut Connection| {
        let message = listener.reply().expect("a message");
        Vec::from_iter(message.items().last().expect("keys").items().iter().map(Reply::text))
    };
    assert!(ask(&mut writer, &format!("MSET {} 1", keys[..8].join(" 1 "))).is_ok());
    listeners.iter_mut().for_each(|listener| assert_eq!(hear(listener), keys[..8]));
    let writes = keys.iter().flat_map(|key| encode(&[b"INCR", key.as_bytes()]));
    writer.send(&Vec::from_iter(writes)).expect("sent");
    for listener in &mut listeners {
        let heard = std::iter::repeat_with(|| hear(listener)).flatten().take(keys.len());
        assert_eq!(Vec::from_iter(heard), keys);
    }
}

#[test]
fn who_waits_hears_meanwhile_and_of_its_own_streams_behind_the_reply() {
    let server = Server::start();
    let (mut client, mut other) = tracking(&server, "on");
    ask(&mut client, "GET a");
    client.send(b"XREAD BLOCK 0 STREAMS s 5\r\n").expect("sent");
    wait::so("it waits", || other.figure("blocked_clients") == 1);
    for (words, key) in [("SET a 1", "a"), ("XADD s 1 too early", "s")] {
        ask(&mut other, words);
        assert_eq!(client.reply().expect("a push"), outdated(&[key]));
    }
    ask(&mut other, "XADD s 6 f v");
    assert!(!matches!(client.reply().expect("the entry"), Reply::Push(_)));
    assert_eq!(client.reply().expect("a push"), outdated(&["s"]));
}

#[test]
fn a_request_does_not_overtake_the_message_about_a_write_that_was_answered() {
    let server = Server::start_with(&["--threads", "2", "--adaptive-threads", "no"]);
    std::thread::scope(|scope| {
        for number in 0..6 {
            let (key, (mut client, mut writer)) = (format!("key:{number}"), tracking(&server, "on"));
            if number % 2 == 1 {
                // Who has subscribed waits for requests in another way.
                ask(&mut client, "SUBSCRIBE silence");
            }
            scope.spawn(move || {
                let mut messages_before = |words: &str| {
                    client.send(&request(words)).expect("sent");
                    let replies = std::iter::repeat_with(|| client.reply().expect("a reply"));
                    replies.take_while(|reply| matches!(reply, Reply::Push(_))).count()
                };
                for _ in 0..1000 {
                    messages_before(&format!("GET {key}"));
                    ask(&mut writer, &format!("INCR {key}"));
                    assert_ne!(messages_before("PING"), 0);
                }
            });
        }
    });
}
