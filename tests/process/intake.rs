//! Many long requests at once, under a memory limit.

use std::thread;
use std::time::{Duration, Instant};

use korum_tests::harness::alone;
use korum_tests::harness::cluster::Cluster;
use korum_tests::harness::resp::encode;
use korum_tests::harness::wait::so;

const FLAGS: [&str; 4] = ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"];
const VALUE_BYTES: usize = 1_000_000;

#[test]
fn writers_that_together_send_more_than_clients_may_hold_are_all_served() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &FLAGS);
    let value = vec![b'v'; VALUE_BYTES];
    // How long the last request is cannot be told by its first strings.
    let growing = [40_000, 40_000, 100_000, 300_000, VALUE_BYTES];
    for lengths in [&[VALUE_BYTES][..], &[VALUE_BYTES / 20; 20], &growing] {
        thread::scope(|scope| {
            for writer in 0..64 {
                let (mut client, value) = (cluster.client(0), &value[..]);
                // It stands in line behind all others.
                client.patience(Duration::from_secs(30)).expect("a socket");
                scope.spawn(move || {
                    for number in 0..4 {
                        let names: Vec<_> =
                            (0..lengths.len()).map(|at| format!("{writer}:{number}:{at}")).collect();
                        let pairs = names
                            .iter()
                            .zip(lengths)
                            .flat_map(|(name, &length)| [name.as_bytes(), &value[..length]]);
                        let words: Vec<_> = [&b"MSET"[..]].into_iter().chain(pairs).collect();
                        assert!(client.call_bytes(&words).expect("nobody is closed").is_ok());
                    }
                });
            }
        });
    }
}

#[test]
fn writers_that_pause_together_in_the_middle_of_their_values_are_all_served() {
    let _alone = alone();
    let cluster = Cluster::start_with(1, &FLAGS);
    let request = encode(&[b"SET", b"key", &vec![b'v'; 2 * VALUE_BYTES]]);
    let (begin, rest) = request.split_at(VALUE_BYTES);
    // As the connections of one process do, when it is stopped. The longer pause outlasts the patience of the line.
    for pause_ms in [1500, 2500] {
        let resumption = Instant::now() + Duration::from_millis(pause_ms);
        thread::scope(|scope| {
            for mut client in (0..40).map(|_| cluster.client(0)) {
                client.patience(Duration::from_secs(30)).expect("a socket");
                scope.spawn(move || {
                    client.send(begin).expect("the begin");
                    thread::sleep(resumption.saturating_duration_since(Instant::now()));
                    client.send(rest).expect("nobody is closed");
                    assert!(client.reply().expect("nobody is closed").is_ok());
                });
            }
        });
    }
}

#[test]
fn requests_that_stop_halfway_hold_nobody_up_for_long_and_end_later() {
    let _alone = alone();
    let (cluster, value) = (Cluster::start_with(1, &FLAGS), vec![b'v'; VALUE_BYTES]);
    let request = encode(&[b"SET", b"slow", &value]);
    let (begin, rest) = request.split_at(1000);
    let mut slow: Vec<_> = (0..400).map(|_| cluster.client(0)).collect();
    slow.iter_mut().for_each(|client| client.send(begin).expect("the begin"));
    let mut quick = cluster.client(0);
    assert_eq!(quick.call("PING").expect("PING").text(), "PONG");

    let mut write_within = |limit_ms| {
        let began = Instant::now();
        assert!(quick.call_bytes(&[b"SET", b"quick", &value]).expect("SET").is_ok());
        assert!(began.elapsed() < Duration::from_millis(limit_ms), "{:?}", began.elapsed());
    };
    // While they are silent they do not stand in line, which would be given up after two seconds.
    write_within(1800);
    // Now they do, and one after the other they would take ten seconds to give way.
    let (more, rest) = rest.split_at(1);
    slow.iter_mut().for_each(|client| client.send(more).expect("a byte"));
    write_within(5000);

    for client in slow.iter_mut().step_by(100) {
        client.send(rest).expect("the rest");
        assert!(client.reply().expect("SET").is_ok());
    }
}

#[test]
fn when_clients_hold_too_much_those_that_have_stopped_sending_are_closed_and_no_writer() {
    let _alone = alone();
    let (cluster, value) = (Cluster::start_with(1, &FLAGS), vec![b'v'; 4 * VALUE_BYTES]);
    let request = encode(&[b"SET", b"slow", &value[..VALUE_BYTES / 4]]);
    let mut stalled: Vec<_> = (0..120).map(|_| cluster.client(0)).collect();
    stalled.iter_mut().for_each(|client| client.send(&request[..60_000]).expect("the begin"));
    let mut writer = cluster.client(0);
    writer.patience(Duration::from_secs(30)).expect("a socket");
    let mut write =
        || assert!(writer.call_bytes(&[b"SET", b"quick", &value]).expect("it is not closed").is_ok());
    write();
    for client in &mut stalled {
        // It may be closed by now.
        let _ = client.send(&request[60_000..request.len() - 10]);
        write();
    }
    assert!(writer.figure("evicted_clients") > 0);
}

#[test]
fn a_writer_that_pauses_outlasts_those_that_stopped_before_it_though_it_holds_most() {
    let _alone = alone();
    let (cluster, value) = (Cluster::start_with(1, &FLAGS), vec![b'v'; 8 * VALUE_BYTES]);
    let mut watcher = cluster.client(0);
    let mut send_most = |bytes| {
        let (request, mut client) = (encode(&[b"SET", b"key", &value[..bytes]]), cluster.client(0));
        let before = watcher.figure("total_net_input_bytes");
        client.patience(Duration::from_secs(30)).expect("a socket");
        client.send(&request[..request.len() - 2]).expect("all but the end");
        so("it is read", || watcher.figure("total_net_input_bytes") >= before + bytes as u64);
        client
    };
    let _stalled = [2 * VALUE_BYTES; 3].map(&mut send_most);
    let mut writer = send_most(value.len());
    // Its turn comes when the writer has lost its own.
    let _last = send_most(VALUE_BYTES);
    assert!(watcher.call("CONFIG SET maxmemory-clients 12mb").expect("CONFIG SET").is_ok());
    so("some are closed", || watcher.figure("evicted_clients") > 0);
    writer.send(b"\r\n").expect("the end");
    assert!(writer.reply().expect("it is not closed").is_ok());
}
