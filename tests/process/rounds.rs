//! Many connections of one worker whose requests come at the same moment: each gets its own replies, in its order.

use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::{Connection, request};

/// More than one round takes.
const CONNECTIONS: usize = 200;

fn requests(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| request(line)).collect()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// What a connection sends whose key holds its own name, and what it is answered. Some kinds are answered in the round,
/// the others leave it, each for another reason.
fn exchange(kind: usize, key: &str, long: &str) -> (Vec<u8>, String) {
    let (get, own) = (&format!("GET {key}")[..], bulk(key));
    match kind % 9 {
        0 => (requests(&[get]), own),
        1 => (requests(&[get; 20]), own.repeat(20)),
        2 => (requests(&[&format!("SET {key} {key}"), get]), format!("+OK\r\n{own}")),
        3 => (
            requests(&[&format!("INCR {key}"), get]),
            format!("-ERR value is not an integer or out of range\r\n{own}"),
        ),
        4 => (requests(&["SELECT 1", get, "SELECT 0"]), "+OK\r\n$-1\r\n+OK\r\n".into()),
        5 => (requests(&[get, "BLPOP none 0.001", get]), format!("{own}*-1\r\n{own}")),
        6 => (requests(&["GET long", get]), bulk(long) + &own),
        7 => (requests(&["CLIENT REPLY SKIP", "GET long", get]), own),
        _ => (format!("\r\n{get}\r\n").into(), own),
    }
}

#[test]
fn whatever_the_others_of_a_round_ask_each_gets_its_own_replies() {
    for nodes in [1, 2] {
        let cluster = Cluster::start_with(nodes, &["--threads", "1"]);
        let long = "v".repeat(300_000);
        assert!(cluster.client(0).call(&format!("SET long {long}")).expect("SET").is_ok());
        let connect = |number| {
            let (key, mut client) = (format!("key:{number}"), cluster.client(0));
            assert!(client.call(&format!("SET {key} {key}")).expect("SET").is_ok());
            (key, client)
        };
        let mut clients: Vec<(String, Connection)> = (0..CONNECTIONS).map(connect).collect();
        for pass in 0..9 {
            // All has come when the node goes on; but some send their last bytes later, and some are gone.
            cluster.pause(0);
            let mut expected = Vec::new();
            for (number, (key, client)) in clients.iter_mut().enumerate() {
                let (mut sent, replies) = exchange(number + pass, key, &long);
                let rest = sent.split_off(sent.len() - if number % 5 == 0 { 3 } else { 0 });
                client.send(&sent).expect("it is sent");
                expected.push((rest, replies));
            }
            let gone = clients.len() - 3;
            clients.truncate(gone);
            cluster.resume(0);
            for ((key, client), (rest, replies)) in clients.iter_mut().zip(expected) {
                client.send(&rest).expect("it is sent");
                let found = client.exactly(replies.len()).expect("its replies");
                assert!(
                    found == replies.as_bytes(),
                    "{key}, pass {pass}: {:.200}",
                    String::from_utf8_lossy(&found)
                );
            }
            // These get the seats of those that are gone.
            clients.extend((gone..CONNECTIONS).map(connect));
        }
    }
}
