//! Transactions and scripts with long values, or very many commands: what they answer and leave, and how often a value is
//! resident meanwhile.

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::wait;

const SET: &[u8] = b"return redis.call('set', KEYS[1], ARGV[1])";

type Command = Vec<Vec<u8>>;

fn command(words: &[&[u8]]) -> Command {
    words.iter().map(|word| word.to_vec()).collect()
}

/// What `EXEC` answers.
fn exec(client: &mut Connection, commands: &[Command]) -> Vec<Reply> {
    assert!(client.call("MULTI").expect("MULTI").is_ok());
    for part in commands.chunks(500) {
        assert!(client.pipeline(part).expect("replies").iter().all(|reply| reply.text() == "QUEUED"));
    }
    let reply = client.call("EXEC").expect("EXEC");
    assert_eq!(reply.error(), None);
    reply.items().to_vec()
}

fn value(bytes: usize, seed: usize) -> Vec<u8> {
    (seed..seed + bytes).map(|at| (at % 251) as u8).collect()
}

#[test]
fn values_of_any_length_arrive_whole_at_any_node_and_at_their_copies() {
    let mut cluster = Cluster::start_with(3, &["--cross-slot-transactions"]);
    let mut written = Vec::new();
    // One slot or several; with commands that are not about keys, or without.
    for (node, (tag, is_mixed)) in
        [("{one}", false), ("{one}", true), ("", false), ("", true)].into_iter().cycle().take(12).enumerate()
    {
        let (mut client, mut commands, mut expected) = (cluster.client(node % 3), Vec::new(), Vec::new());
        for bytes in [3, 70_000, 9, 300_000, 200_000, if node < 6 { 2_500_000 } else { 1 }] {
            let (key, value) = (format!("{tag}{}", written.len()).into_bytes(), value(bytes, written.len()));
            commands.extend([command(&[b"SET", &key, &value]), command(&[b"GET", &key])]);
            expected.extend([Reply::Simple("OK".into()), Reply::Bulk(value.clone())]);
            if is_mixed {
                commands.push(command(&[b"PING", &value]));
                expected.push(Reply::Bulk(value.clone()));
            }
            let by_script = [&key[..], b":script"].concat();
            assert!(client.call_bytes(&[b"EVAL", SET, b"1", &by_script, &value]).expect("EVAL").is_ok());
            written.extend([(key, value.clone()), (by_script, value)]);
        }
        assert!(exec(&mut client, &commands) == expected, "{tag} {is_mixed}");
    }
    let lost = cluster.primary_of("{one}");
    cluster.kill(lost);
    let mut client = cluster.client((lost + 1) % 3);
    for (key, value) in written {
        wait::so("its copy is served", || {
            client.call_bytes(&[b"GET", &key]).expect("GET") == Reply::Bulk(value.clone())
        });
    }
}

#[test]
fn very_many_commands_are_answered_in_their_order() {
    const COUNT: usize = 20_000;
    let cluster = Cluster::start_with(2, &["--cross-slot-transactions"]);
    for tag in ["{one}", ""] {
        let add = |number: usize| {
            command(&[b"INCRBY", format!("{tag}{number}").as_bytes(), number.to_string().as_bytes()])
        };
        let commands: Vec<_> = (0..COUNT).map(add).collect();
        for (node, times) in [(0, 1), (1, 2)] {
            let sums: Vec<_> = (0..COUNT).map(|number| Reply::Integer((times * number) as i64)).collect();
            assert!(exec(&mut cluster.client(node), &commands) == sums, "{tag} at {node}");
        }
    }
}

#[test]
fn commands_of_a_transaction_have_their_own_keys_in_any_database_also_beside_a_long_value() {
    let cluster = Cluster::start_with(1, &["--maxmemory", "1gb"]);
    let mut client = cluster.client(0);
    assert!(client.call_bytes(&[b"SET", b"{k}long", &value(100_000, 0)]).expect("SET").is_ok());
    assert!(client.call("SELECT 1").expect("SELECT").is_ok());
    let commands = ["SCARD k", "SUNION k", "SUNION k k k", "SETRANGE {k}s 5 v", "EVAL return(7) 1 k"];
    let commands = commands.map(|line| line.split(' ').map(Vec::from).collect());
    assert_eq!(exec(&mut client, &commands)[3..], [Reply::Integer(6), Reply::Integer(7)]);
}

#[test]
fn a_large_value_is_copied_once_but_for_its_way_through_lua() {
    const BYTES: usize = 30 << 20;
    let value = vec![b'v'; BYTES];
    let (multi, exec, set) = (command(&[b"MULTI"]), command(&[b"EXEC"]), command(&[b"SET", b"k", &value]));
    let halves = command(&[b"MSET", b"{k}a", &value[..BYTES / 2]]);
    for (commands, times) in [
        (vec![multi.clone(), set.clone(), exec.clone()], 2),
        (
            vec![
                multi.clone(),
                halves,
                command(&[b"HSET", b"{k}b", b"f", &value[..BYTES / 2]]),
                exec.clone(),
            ],
            2,
        ),
        (vec![set.clone(), multi, command(&[b"GET", b"k"]), command(&[b"PING"]), exec], 2),
        (vec![set, command(&[b"DUMP", b"k"])], 2),
        (vec![command(&[b"XADD", b"k", b"*", b"f", &value])], 2),
        (vec![command(&[b"EVAL", SET, b"1", b"k", &value])], 4),
    ] {
        let cluster = Cluster::start(1);
        let mut client = cluster.client(0);
        let empty = client.figure("used_memory_rss_peak");
        for command in &commands {
            let reply = client.pipeline(std::slice::from_ref(command)).expect("a reply");
            assert_eq!(reply[0].error(), None);
        }
        let resident = (client.figure("used_memory_rss_peak") - empty) as f64 / BYTES as f64;
        let names: Vec<_> = commands.iter().map(|words| String::from_utf8_lossy(&words[0])).collect();
        assert!(resident < f64::from(times) + 0.7, "{names:?}: resident {resident:.1} times");
    }
}

#[test]
fn the_replies_before_a_long_transaction_come_though_a_full_node_refuses_it() {
    let flags = ["--maxmemory", "64mb", "--maxmemory-policy", "noeviction", "--partitions", "64"];
    let cluster = Cluster::start_with(1, &flags);
    let (mut client, value) = (cluster.client(0), vec![b'v'; 1_100_000]);
    let mut fill =
        |key: String| client.call_bytes(&[b"SET", key.as_bytes(), &value[..100_000]]).expect("SET");
    let refused = (0..1000).filter(|number| fill(format!("k{number}")).error().is_some()).count();
    assert!(refused > 100, "it is full");
    for words in [&[&b"MULTI"[..]][..], &[b"SET", b"k", &value]] {
        assert_eq!(client.call_bytes(words).expect("a reply").error(), None);
    }
    let rest = [command(&[b"PING"]), command(&[b"EXEC"]), command(&[b"ECHO", b"behind"])];
    let replies = client.pipeline(&rest).expect("a reply to each");
    assert_eq!([replies[0].text(), replies[2].text()], ["QUEUED", "behind"]);
    assert!(replies[1].error().is_some_and(|text| text.contains("OOM")), "{:?}", replies[1]);
}
