//! TLS on every port: clients, nodes among each other, the HTTP port; certificates that are refused, that name users,
//! and that change.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use korum_client::{Client, ClientBuilder, Error, Tls};
use korum_tests::harness::cluster::{Cluster, PATIENCE};
use korum_tests::harness::resp::Connection;
use korum_tests::harness::{alone, binary, ports, wait};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::certificates::Authority;
use crate::client::runtime;

/// After this a client that has begun TLS and says nothing is closed.
const HANDSHAKE: Duration = Duration::from_secs(5);

fn start(count: usize, authority: &Authority, more: &[&str]) -> Cluster {
    let flags = authority.flags();
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
    Cluster::start_with(count, &flags)
}

fn builder(cluster: &Cluster, tls: Tls) -> ClientBuilder {
    let seeds = cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.tls[0]));
    ClientBuilder::new(seeds).tls(tls).request_deadline(Duration::from_secs(20))
}

async fn connect(cluster: &Cluster, tls: Tls) -> Result<Client, Error> {
    builder(cluster, tls).connect_deadline(Duration::from_secs(10)).connect().await
}

#[test]
fn a_cluster_that_speaks_tls_everywhere_keeps_its_promises() {
    let _alone = alone();
    let authority = Authority::new("ours");
    let http = ports::free().to_string();
    let mut cluster = start(1, &authority, &["--tls-cluster"]);
    // The others join through the port with TLS.
    let seed = format!("127.0.0.1:{}", cluster.nodes[0].tls[0]);
    cluster.add_apart(&["--join", &seed, "--tls-http", "--http-port", &http]);
    cluster.add_apart(&["--join", &seed]);
    cluster.wait_ready(Duration::from_secs(60));
    runtime().block_on(async {
        let client = connect(&cluster, authority.client("client")).await.expect("a seed answers");
        let large: Vec<u8> = (0..20 << 20).map(|at: u32| (at % 251) as u8).collect();
        for key in 0..3 {
            client.set(key, &large[..]).await.expect("SET of 20 MB");
            let found: Option<Vec<u8>> = client.get(key).await.expect("GET of 20 MB");
            assert!(found.as_ref() == Some(&large), "it comes back as it was");
            client.del(key).await.expect("DEL");
        }
        let (count, ()) =
            client.transaction((client.incr("{t}n"), client.set("{t}s", "x"))).await.expect("EXEC");
        assert_eq!(count, 1);
        let mut news = client.subscribe(["news"]).await.expect("SUBSCRIBE");
        assert_eq!(client.publish("news", "it works").await.expect("PUBLISH"), 1);
        assert_eq!(&news.next().await.expect("a message").payload[..], b"it works");

        // Nodes speak TLS among each other, and the HTTP port does.
        for port in [cluster.nodes[0].peer, http.parse().expect("a port")] {
            let stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
            let mut stream = authority.client("client").over("127.0.0.1", stream).await.expect("TLS");
            let _ = stream.write_all(b"GET /health/live HTTP/1.1\r\nHost: a\r\n\r\n").await;
            let mut answer = Vec::new();
            let _ = stream.read_to_end(&mut answer).await;
            assert_eq!(answer.starts_with(b"HTTP/1.1 200"), port != cluster.nodes[0].peer);
        }
        let keys: Vec<String> = (0..300).map(|number| format!("key:{number}")).collect();
        for key in &keys {
            client.set(key, key).await.expect("SET");
        }
        cluster.kill(1);
        for key in &keys {
            assert_eq!(client.get::<String>(key).await.expect("GET").as_ref(), Some(key));
            client.set(key, "after").await.expect("writes go on");
        }
    });
    let file = |name: &str| authority.file(name).display().to_string();
    let mut korum = std::process::Command::new(binary::command_line());
    korum.args(["--node", &seed, "--tls", "--cacert", &file("ca.crt"), "--cert", &file("client.crt")]);
    let output =
        korum.args(["--key", &file("client.key"), "cli", "GET", "key:7"]).output().expect("korum starts");
    let shown = (output.stdout, String::from_utf8_lossy(&output.stderr).into_owned());
    assert!(shown.0.starts_with(b"after"), "{shown:?}");
}

#[test]
fn a_certificate_says_who_a_client_is_and_strangers_stay_outside() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let cluster = start(1, &ours, &["--tls-auth-clients-user", "CN"]);
    let mut operator = cluster.client(0);
    assert!(operator.call("ACL SETUSER bob on ~own:* +@all").expect("a reply").is_ok());
    let port = cluster.nodes[0].tls[0];
    let silent = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    runtime().block_on(async {
        let bob = connect(&cluster, ours.client("bob")).await.expect("bob gets in");
        assert_eq!(bob.query::<String>(["ACL", "WHOAMI"]).await.expect("a name"), "bob");
        let large: Vec<u8> = (0..20 << 20).map(|at: u32| (at % 251) as u8).collect();
        bob.set("own:large", &large).await.expect("SET of what he may write");
        assert!(bob.get::<Vec<u8>>("own:large").await.expect("GET").is_some_and(|read| read == large));
        let refused = bob.get::<String>("secret").await.expect_err("not his");
        assert_eq!(refused.prefix(), Some("NOPERM"));
        let other =
            connect(&cluster, ours.client("eve")).await.expect("a user of no name is the default one");
        assert_eq!(other.query::<String>(["ACL", "WHOAMI"]).await.expect("a name"), "default");

        let stranger = builder(&cluster, theirs.client_trusting("bob", &ours));
        let refused = stranger.connect_deadline(Duration::from_secs(1)).connect().await;
        assert!(matches!(refused, Err(Error::Connect { .. })));
    });
    let log = cluster.log(0);
    assert!(log.contains("refused a TLS connection") && log.contains("invalid peer certificate"), "{log}");

    let mut plain = Connection::to(port).expect("it listens");
    let reply = plain.call("PING").expect("an answer");
    assert!(reply.error().is_some_and(|text| text.contains("this port speaks TLS")), "{reply:?}");
    silent.set_read_timeout(Some(2 * HANDSHAKE)).expect("a deadline");
    let end = std::io::Read::read(&mut &silent, &mut [0]);
    assert!(matches!(end, Ok(0)), "{end:?}");
}

#[test]
fn a_crowd_that_connects_before_any_of_it_shakes_hands_gets_in() {
    let _alone = alone();
    let authority = Authority::new("ours");
    let (cluster, tls) = (start(1, &authority, &[]), authority.client("client"));
    runtime().block_on(async {
        let port = ("127.0.0.1", cluster.nodes[0].tls[0]);
        let first = tokio::net::TcpStream::connect(port).await.expect("it listens");
        let others: Vec<_> = (0..600).map(|_| TcpStream::connect(port).expect("it listens")).collect();
        wait::so("all are there", || cluster.client(0).figure("connected_clients") > others.len() as u64);
        let mut first = tls.over("127.0.0.1", first).await.expect("TLS");
        first.write_all(b"PING\r\n").await.expect("PING");
        assert_eq!(first.read_u8().await.expect("PONG"), b'+');
    });
}

#[test]
fn the_last_reply_comes_though_it_is_the_one_that_found_the_socket_full() {
    let _alone = alone();
    let authority = Authority::new("ours");
    let cluster = start(1, &authority, &[]);
    let (mut operator, value) = (cluster.client(0), "v".repeat(60_000));
    let reply = format!("${}\r\n{value}\r\n", value.len());
    assert!(operator.call(&format!("SET k {value}")).expect("SET").is_ok());
    runtime().block_on(async {
        let stream =
            tokio::net::TcpStream::connect(("127.0.0.1", cluster.nodes[0].tls[0])).await.expect("it listens");
        let mut stream = authority.client("client").over("127.0.0.1", stream).await.expect("TLS");
        let mut is_full = || {
            operator.call("CLIENT LIST").expect("a list").text().lines().any(|it| !it.contains(" omem=0 "))
        };
        let mut count = 0;
        while !is_full() {
            stream.write_all(b"GET k\r\n").await.expect("GET");
            count += 1;
            wait::so("it has run", || cluster.client(0).figure("keyspace_hits") == count as u64 || is_full());
        }
        let mut replies = vec![0; count * reply.len()];
        tokio::time::timeout(PATIENCE, stream.read_exact(&mut replies))
            .await
            .expect("in time")
            .expect("all replies");
        assert!(replies == reply.repeat(count).as_bytes());
    });
}

#[test]
fn new_certificates_are_taken_over_while_a_node_runs() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let cluster = start(1, &old, &[]);
    let mut operator = cluster.client(0);
    new.sign("node", &[ServerAuth]);
    let other = new.file("node.crt").display().to_string();
    for (file, why) in [("/nowhere/a.crt", "/nowhere/a.crt"), (&other, "tls-key-file"), ("", "TLS needs")] {
        // With GLOBAL, whoever is asked says so before the others hear of it.
        for words in [
            &["CONFIG", "SET", "tls-cert-file", file][..],
            &["CONFIG", "SET", "tls-cert-file", file, "GLOBAL"],
        ] {
            let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            let reply = operator.call_bytes(&words).expect("a reply");
            assert!(reply.error().is_some_and(|text| text.contains(why)), "{file}: {reply:?}");
        }
    }
    runtime().block_on(async {
        let before = connect(&cluster, old.client("client")).await.expect("the old certificate is in use");
        // Half of a change is none.
        fs::copy(new.file("node.crt"), old.file("node.crt")).expect("copied");
        wait::until("the node has seen the new file", Duration::from_secs(20), || {
            if cluster.log(0).contains("cannot be used") { Ok(()) } else { Err("not yet".to_owned()) }
        });
        connect(&cluster, old.client("client")).await.expect("the old one still is");
        for file in ["node.key", "ca.crt"] {
            fs::copy(new.file(file), old.file(file)).expect("copied");
        }
        let client =
            builder(&cluster, new.client("client")).connect_deadline(Duration::from_secs(20)).connect();
        client.await.expect("the new one comes in use").set("a", 1).await.expect("SET");
        assert_eq!(before.get::<u64>("a").await.expect("open connections go on"), Some(1));
    });
}
