//! A node that cannot start says in one line what it could not do, where, why, and what helps.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use korum_tests::harness::resp::{Connection, Reply};
use korum_tests::harness::{binary, ports, wait};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};

/// Until a node that cannot start has ended.
const ENDS: Duration = Duration::from_secs(20);

/// Ended when a test fails.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A node with these ports, others that are free, and a log that can be read.
fn start(dir: &Path, settings: &[(&str, u16)]) -> Started {
    start_logging_to(Stdio::piped(), dir, settings)
}

fn start_logging_to(log: Stdio, dir: &Path, settings: &[(&str, u16)]) -> Started {
    Started(command(dir, settings).stderr(log).spawn().expect("korum-node starts"))
}

fn command(dir: &Path, settings: &[(&str, u16)]) -> Command {
    let mut command = Command::new(binary::node());
    command.args(["--bind", "127.0.0.1", "--dir"]).arg(dir).stdin(Stdio::null()).stdout(Stdio::null());
    for name in ["--port", "--cluster-port", "--peer-port", "--http-port"] {
        let given = settings.iter().find(|(given, _)| *given == name).map(|(_, port)| *port);
        command.args([name, &given.unwrap_or_else(ports::free).to_string()]);
    }
    command
}

/// What a node says when it ends because it cannot start with these settings; all others are good.
fn refusal(dir: &Path, settings: &[(&str, u16)]) -> String {
    refusal_of(start(dir, settings))
}

fn refusal_of(mut node: Started) -> String {
    let status = wait::until("the node ends", ENDS, || match node.0.try_wait() {
        Ok(Some(status)) => Ok(status),
        other => Err(format!("{other:?}")),
    });
    assert!(!status.success());
    let mut said = String::new();
    node.0.stderr.take().expect("piped").read_to_string(&mut said).expect("text");
    let reasons: Vec<&str> = said.lines().filter(|line| line.contains("korum-node stops")).collect();
    assert_eq!((reasons.len(), said.lines().last()), (1, reasons.first().copied()), "{said}");
    reasons[0].to_owned()
}

#[track_caller]
fn assert_has(said: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| said.contains(part)), "{said}\nlacks some of {parts:?}");
}

#[test]
fn a_port_in_use_is_named_with_its_setting() {
    let directory = tempfile::tempdir().expect("a directory");
    for name in ["--port", "--cluster-port", "--peer-port", "--http-port"] {
        let port = ports::free();
        let _holder = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
        let said = refusal(directory.path(), &[(name, port)]);
        let (address, way_out) =
            (format!("cannot listen on 127.0.0.1:{port}"), format!("another with {name}"));
        assert_has(&said, &[&address, "Address already in use", &way_out]);
    }
}

#[test]
fn a_data_directory_that_cannot_be_used_is_named_with_the_reason() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("file");
    fs::write(&file, "").expect("a file");
    let below = file.join("data");
    let said = refusal(&below, &[]);
    assert_has(&said, &["data directory", below.to_str().expect("text"), "Not a directory", "--dir"]);

    // What stands in the way of the lock, and of Raft's log.
    for (name, what) in [("lock", "cannot lock the data directory"), ("raft", "cannot open the Raft log in")]
    {
        let dir = directory.path().join(format!("with-{name}"));
        fs::create_dir(&dir).expect("a directory");
        match name {
            "lock" => fs::create_dir(dir.join(name)).expect("a directory"),
            _ => fs::write(dir.join(name), "").expect("a file"),
        }
        assert_has(&refusal(&dir, &[]), &[what, dir.to_str().expect("text"), "os error", "let the user"]);
    }

    let taken = directory.path().join("taken");
    fs::create_dir(&taken).expect("a directory");
    let lock = fs::File::create(taken.join("lock")).expect("a file");
    lock.lock().expect("nobody has it");
    assert_has(&refusal(&taken, &[]), &["in use by another process", taken.to_str().expect("text"), "--dir"]);
}

#[test]
fn a_password_that_strangers_get_round_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(binary::node());
    command.args(["--bind", "0.0.0.0", "--requirepass", "secret", "--dir"]).arg(directory.path());
    let node = Started(command.stderr(Stdio::piped()).spawn().expect("korum-node starts"));
    assert_has(&refusal_of(node), &["requirepass would protect nothing", "--secret-file", "--tls-cluster"]);
}

#[test]
fn all_addresses_of_ipv6_stand_beside_one_of_ipv4() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return println!("this machine has no IPv6");
    }
    let (directory, port, http) = (tempfile::tempdir().expect("a directory"), ports::free(), ports::free());
    let mut command = command(directory.path(), &[("--port", port), ("--http-port", http)]);
    let _node =
        Started(command.args(["--bind", "::"]).stderr(Stdio::null()).spawn().expect("korum-node starts"));
    wait::until("it serves", ENDS, || serves(port));
    for port in [port, http] {
        let answers =
            ["127.0.0.1", "::1", "127.0.0.2"].map(|host| std::net::TcpStream::connect((host, port)).is_ok());
        assert_eq!(answers, [true, true, false]);
    }
}

#[test]
fn a_node_whose_log_nobody_reads_goes_on() {
    let (directory, port) = (tempfile::tempdir().expect("a directory"), ports::free());
    let mut node = start(directory.path(), &[("--port", port)]);
    drop(node.0.stderr.take());
    wait::until("it serves", ENDS, || serves(port));
}

#[test]
fn a_node_whose_log_is_stuck_serves_and_ends() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut reader, mut log) = io::pipe().expect("a pipe");
    // The first write that would wait finds it full. A byte at a time in the end: so much room would do for short lines.
    fcntl_setfl(&log, OFlags::NONBLOCK).expect("a pipe has flags");
    for piece in [&[b'.'; 4096][..], b"."] {
        while log.write(piece).is_ok() {}
    }
    fcntl_setfl(&log, OFlags::empty()).expect("a pipe has flags");
    let port = ports::free();
    let mut node = start_logging_to(log.into(), directory.path(), &[("--port", port)]);
    wait::until("it serves", ENDS, || serves(port));
    let pid = Pid::from_child(&node.0);
    kill_process(pid, Signal::TERM).expect("it runs");
    let status = wait::until("the node ends", ENDS, || match node.0.try_wait() {
        Ok(Some(status)) => Ok(status),
        other => Err(format!("{other:?}")),
    });
    assert!(status.success(), "{status}");
    let mut said = Vec::new();
    reader.read_to_end(&mut said).expect("what was in the pipe");
    assert!(said.iter().all(|byte| *byte == b'.'), "it was full");
}

fn serves(port: u16) -> Result<(), String> {
    let reply = Connection::to(port).and_then(|mut client| client.call("SET key value"));
    if reply.as_ref().is_ok_and(Reply::is_ok) { Ok(()) } else { Err(format!("{reply:?}")) }
}
