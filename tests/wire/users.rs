//! Users who may not do everything: what is refused, whichever way a command takes.

use std::time::Duration;

use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::server::Server;
use korum_tests::harness::wait;

use crate::talk::lines;

const NO_KEY: &str = "NOPERM No permissions to access a key";
const NO_CHANNEL: &str = "NOPERM No permissions to access a channel";

fn ask(connection: &mut Connection, words: &str) -> Reply {
    connection.call(words).expect("a reply")
}

fn refused(connection: &mut Connection, words: &str) -> String {
    let reply = ask(connection, words);
    reply.error().unwrap_or_else(|| panic!("{words}: {reply:?}")).to_owned()
}

/// A server with a user of these rules, a connection of an operator, and one of that user.
fn with_user(rules: &str) -> (Server, Connection, Connection) {
    let server = Server::start();
    let mut operator = server.connect();
    assert!(ask(&mut operator, &format!("ACL SETUSER bob on >pw {rules}")).is_ok());
    let mut bob = server.connect();
    assert!(ask(&mut bob, "AUTH bob pw").is_ok());
    (server, operator, bob)
}

/// Is the connection closed, at the latest when it is used?
fn is_closed(connection: &mut Connection) -> bool {
    connection.call("PING").is_err()
}

#[test]
fn a_user_has_its_own_keys_commands_and_channels() {
    let (_server, mut operator, mut bob) =
        with_user("~own:* %R~public:* &news.* +@all -@dangerous +config|get +sort -append");
    assert!(ask(&mut operator, "MSET public:a 1 secret 2").is_ok());
    assert!(ask(&mut bob, "SET own:a 1").is_ok());
    assert_eq!(ask(&mut bob, "GET public:a"), Reply::from("1"));
    assert_eq!(ask(&mut bob, "ACL WHOAMI"), Reply::from("bob"));
    assert_eq!(ask(&mut bob, "CONFIG GET timeout").items().len(), 2);
    for words in [
        "GET secret",
        "SET public:a 2",
        "MGET own:a secret",
        "COPY secret own:b",
        "SORT own:l BY *",
        "SORT own:l GET *",
        "XREAD COUNT 1 STREAMS own:s secret 0 0",
        "BLPOP own:l secret 1",
        "EVAL x 1 secret",
        "OBJECT ENCODING secret",
        "WATCH secret",
    ] {
        assert_eq!(refused(&mut bob, words), NO_KEY, "{words}");
    }
    for (words, name) in [
        ("APPEND own:a x", "append"),
        ("CONFIG SET timeout 0", "config|set"),
        ("MONITOR", "monitor"),
        ("ACL SETUSER bob +@all", "acl|setuser"),
        ("FLUSHALL", "flushall"),
        ("DEBUG OBJECT secret", "debug"),
    ] {
        let text = format!("NOPERM User bob has no permissions to run the '{name}' command");
        assert_eq!(refused(&mut bob, words), text);
    }
    for words in ["PUBLISH x y", "SUBSCRIBE x", "PSUBSCRIBE news.a*", "SSUBSCRIBE x"] {
        assert_eq!(refused(&mut bob, words), NO_CHANNEL, "{words}");
    }
    assert_eq!(ask(&mut bob, "PUBLISH news.a x"), Reply::Integer(0));
    // What nodes tell each other is for nodes only, whoever asks.
    for connection in [&mut bob, &mut operator] {
        for words in ["KORUM PART 0 KEYS x", "KORUM CLEAR 0", "KORUM EVAL 0 x return 0 0", "KORUM WATCH 0 a"]
        {
            assert!(ask(connection, words).error().is_some(), "{words}");
        }
    }
    assert_eq!(ask(&mut operator, "GET secret"), Reply::from("2"));
}

#[test]
fn scripts_and_transactions_give_no_more_rights() {
    let (_server, mut operator, mut bob) = with_user("~own* +@all -incr");
    assert!(ask(&mut operator, "SET {own}x 5").is_ok());
    let eval = |connection: &mut Connection, script: &str, key: &str| {
        connection.call_bytes(&[b"EVAL", script.as_bytes(), b"1", key.as_bytes()]).expect("a reply")
    };
    let text = |reply: Reply| reply.error().map(str::to_owned).unwrap_or_default();
    assert_eq!(eval(&mut bob, "return redis.call('set', KEYS[1], 1)", "own").text(), "OK");
    let other = text(eval(&mut bob, "return redis.call('get', '{own}x')", "own"));
    assert!(other.starts_with("ERR ACL failure in script: No permissions to access a key"), "{other}");
    let incr = "return redis.call('incr', KEYS[1])";
    assert!(
        text(eval(&mut bob, incr, "own")).contains("User bob has no permissions to run the 'incr' command")
    );
    assert_eq!(eval(&mut operator, incr, "own"), Reply::Integer(2));
    let publish = text(eval(&mut bob, "return redis.call('publish', 'x', 'y')", "own"));
    assert!(publish.contains("No permissions to access a channel"), "{publish}");
    let may = "return {redis.acl_check_cmd('get', 'own'), redis.acl_check_cmd('get', 'x'), \
               redis.acl_check_cmd('incr', 'own'), redis.acl_check_cmd('publish')}";
    assert_eq!(
        eval(&mut bob, may, "own").items(),
        [Reply::Integer(1), Reply::Null, Reply::Null, Reply::Integer(1)]
    );
    let no_keys =
        bob.call_bytes(&[b"EVAL", b"return redis.call('publish', 'x', 'y')", b"0"]).expect("a reply");
    assert!(text(no_keys).contains("No permissions to access a channel"));
    // A function does for its caller what the caller may do.
    let library =
        "#!lua name=l\nredis.register_function('up', function(keys) return redis.call('incr', keys[1]) end)";
    assert_eq!(
        operator.call_bytes(&[b"FUNCTION", b"LOAD", library.as_bytes()]).expect("a reply").text(),
        "l"
    );
    assert_eq!(ask(&mut operator, "FCALL up 1 own"), Reply::Integer(3));
    assert!(refused(&mut bob, "FCALL up 1 own").contains("'incr' command"));

    assert!(ask(&mut bob, "MULTI").is_ok());
    assert_eq!(refused(&mut bob, "GET {own}x"), NO_KEY);
    assert!(refused(&mut bob, "EXEC").starts_with("EXECABORT"));
    assert!(ask(&mut bob, "MULTI").is_ok());
    let script = [&b"EVAL"[..], incr.as_bytes(), b"1", b"own"];
    assert_eq!(bob.call_bytes(&script).expect("a reply").text(), "QUEUED");
    let replies = ask(&mut bob, "EXEC");
    assert!(replies.items()[0].error().is_some_and(|text| text.contains("'incr' command")), "{replies:?}");
    // What was queued was checked by rules that no longer hold.
    assert!(ask(&mut bob, "MULTI").is_ok());
    assert_eq!(ask(&mut bob, "GET own").text(), "QUEUED");
    assert!(ask(&mut operator, "ACL SETUSER bob -get").is_ok());
    assert!(refused(&mut bob, "EXEC").starts_with("EXECABORT"));
    assert!(refused(&mut bob, "GET own").contains("'get' command"));
}

#[test]
fn who_loses_rights_loses_them_at_once() {
    let (server, mut operator, mut bob) = with_user("~* &* +@all");
    assert_eq!(ask(&mut bob, "SUBSCRIBE news").items().len(), 3);
    let mut other = server.connect();
    assert!(ask(&mut other, "AUTH bob pw").is_ok());
    bob.patience(Duration::from_secs(10)).expect("a timeout");
    assert!(ask(&mut operator, "ACL SETUSER bob resetchannels &other").is_ok());
    assert!(bob.reply().is_err(), "who listens to what it may not is closed");
    assert_eq!(refused(&mut other, "SUBSCRIBE news"), NO_CHANNEL);
    // A command that waits is ended, and asked about when it comes again.
    let waits = other.send(b"*3\r\n$5\r\nBLPOP\r\n$1\r\nl\r\n$1\r\n0\r\n");
    waits.expect("sent");
    wait::until("it waits", Duration::from_secs(10), || {
        let is_blocked = ask(&mut operator, "INFO clients").text().contains("blocked_clients:1");
        if is_blocked { Ok(()) } else { Err("not yet".to_owned()) }
    });
    assert!(ask(&mut operator, "ACL SETUSER bob resetkeys ~own").is_ok());
    let reply = other.reply().expect("an answer");
    assert!(reply.error().is_some_and(|text| text.starts_with("UNBLOCKED")), "{reply:?}");
    assert_eq!(refused(&mut other, "BLPOP l 0"), NO_KEY);
    assert_eq!(ask(&mut operator, "ACL DELUSER bob nobody"), Reply::Integer(1));
    assert!(is_closed(&mut other));
    let text = refused(&mut server.connect(), "AUTH bob pw");
    assert_eq!(text, "WRONGPASS invalid username-password pair or user is disabled.");
    // Who removes itself is told so, and then gone.
    assert!(ask(&mut operator, "ACL SETUSER eve on nopass +@all").is_ok());
    let mut eve = server.connect();
    assert!(ask(&mut eve, "AUTH eve x").is_ok());
    assert_eq!(ask(&mut eve, "ACL DELUSER eve"), Reply::Integer(1));
    assert!(is_closed(&mut eve));
}

#[test]
fn the_default_user_is_one_of_them() {
    let server = Server::start();
    assert!(ask(&mut server.connect(), "CONFIG SET requirepass first").is_ok());
    let mut operator = server.connect();
    assert!(refused(&mut operator, "PING").starts_with("NOAUTH"));
    assert!(ask(&mut operator, "AUTH first").is_ok());
    assert!(refused(&mut operator, "ACL SETUSER default nopass").contains("CONFIG SET requirepass"));
    assert!(ask(&mut operator, "ACL SETUSER admin on >pw ~* &* +@all").is_ok());
    assert!(ask(&mut operator, "ACL SETUSER default >second -@all +ping").is_ok());
    assert!(refused(&mut operator, "GET a").contains("User default has no permissions"));
    for password in ["first", "second"] {
        assert!(ask(&mut server.connect(), &format!("AUTH {password}")).is_ok());
    }
    let mut admin = server.connect();
    assert_eq!(ask(&mut admin, "HELLO 2 AUTH admin pw").items().len(), 14);
    assert!(ask(&mut admin, "CLIENT INFO").text().contains(" user=admin "));
    assert!(refused(&mut server.connect(), "AUTH default third").starts_with("WRONGPASS"));
    let log = ask(&mut admin, "ACL LOG");
    let reasons: Vec<String> = log.items().iter().map(|entry| entry.items()[3].text()).collect();
    assert_eq!(reasons, ["auth", "command"]);
    assert!(ask(&mut admin, "ACL SETUSER default off").is_ok());
    assert!(refused(&mut server.connect(), "AUTH first").starts_with("WRONGPASS"));
    assert!(ask(&mut admin, "CLIENT KILL USER default").integer().is_some_and(|count| count > 0));
    assert!(is_closed(&mut operator));
}

#[test]
fn nobody_locks_everybody_out() {
    let server = Server::start();
    let mut operator = server.connect();
    for words in ["ACL SETUSER default off", "ACL SETUSER default -@all", "ACL SETUSER default -acl|setuser"]
    {
        assert!(refused(&mut operator, words).starts_with("ERR then nobody could log in"), "{words}");
    }
    assert!(ask(&mut operator, "ACL SETUSER root on >pw +acl").is_ok());
    assert!(ask(&mut operator, "ACL SETUSER default off").is_ok());
    let mut root = server.connect();
    assert!(ask(&mut root, "AUTH root pw").is_ok());
    assert!(ask(&mut root, "ACL SETUSER bob on >pw").is_ok());
    assert!(refused(&mut root, "ACL DELUSER bob root").starts_with("ERR then nobody could log in"));
    assert_eq!(ask(&mut root, "ACL USERS").items().len(), 3);
}

#[test]
fn what_is_forbidden_is_refused_in_the_middle_of_a_row() {
    let (_server, mut operator, mut bob) = with_user("~own:* %R~public %W~inbox +@all -setex");
    let row = "SET own:a 1\nGET public\nSET inbox 1\nGET own:a\nGET own:a\n";
    for line in [
        "GET secret",
        "MGET inbox",
        "SET public 1",
        "SETEX own:a 9 1",
        "SET inbox 1 GET",
        "INCR public",
        "DEL public",
    ] {
        bob.send(&lines(&format!("{row}{line}\n{row}"))).expect("sent");
        let is_refused = |_: &usize| bob.reply().expect("a reply").text().starts_with("NOPERM");
        assert_eq!((0..11).filter(is_refused).collect::<Vec<_>>(), [5], "{line}");
    }
    assert!(operator.figure("commands_in_rows") > 0);
    assert_eq!(ask(&mut operator, "GET public"), Reply::Null);
}
