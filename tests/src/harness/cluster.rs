//! Real `korum-node` processes on loopback, and the faults that happen to real processes.
//!
//! For: starting, killing, pausing, restarting nodes.
//! Not here: what a test writes and reads (`resp`, `writers`).
//! Next: `ask` has what they say of themselves.
//!
//! Every process is ended when the `Cluster` goes; where `setpriv` is there (Debian has it) also when the test process
//! itself is killed. Logs and data are kept when the test fails, and the end of each log is printed.

mod ask;

pub use ask::ready;

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use korum_protocol::peer::frame::VERSION_MIN;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::network::Network;
use super::resp::Connection;
use super::{binary, ports, wait};

/// How long a start, a join or a catch-up may take in a test.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// One node: its addresses and, while it runs, its process.
pub struct Node {
    /// Client port.
    pub client: u16,
    /// Cluster port.
    pub cluster: u16,
    /// Peer port.
    pub peer: u16,
    /// Client port and cluster port with TLS, open in clusters that are given a certificate.
    pub tls: [u16; 2],
    /// The peer port that others are told, where it is another.
    announced_peer: Option<u16>,
    directory: PathBuf,
    log: PathBuf,
    /// It is never given `--join`.
    is_alone: bool,
    child: Option<Child>,
}

/// A cluster of real processes.
pub struct Cluster {
    /// The nodes in the order in which they were started.
    pub nodes: Vec<Node>,
    binary: PathBuf,
    flags: Vec<String>,
    network: Option<Network>,
    directory: Option<tempfile::TempDir>,
}

impl Cluster {
    /// Starts `count` nodes with default settings and waits until they are ready.
    ///
    /// # Panics
    /// When they are not ready in time; all of this harness panics instead of returning errors.
    #[must_use]
    pub fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    /// Starts `count` nodes with more flags, given to every one.
    #[must_use]
    pub fn start_with(count: usize, flags: &[&str]) -> Self {
        Self::start_on(None, count, flags)
    }

    /// The same, with a network between the nodes that can fail ([`Cluster::network`]). A proxy answers for a node whose
    /// process is gone, so this is not for faults of processes.
    #[must_use]
    pub fn start_networked(count: usize, flags: &[&str]) -> Self {
        Self::start_on(Some(Network::new()), count, flags)
    }

    fn start_on(network: Option<Network>, count: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::empty(flags);
        cluster.network = network;
        cluster.fill(count);
        cluster.network.iter().filter(|_| count > 1).for_each(Network::assert_sees_peers);
        cluster
    }

    fn fill(&mut self, count: usize) {
        for index in 0..count {
            self.add();
            if index == 0 {
                self.wait_answering(0);
            }
        }
        self.wait_ready(PATIENCE);
    }

    /// Starts `count` nodes of an earlier release: of this build, speaking the oldest version that it knows, or of the
    /// binary that `KORUM_OLD_BIN` names.
    #[must_use]
    pub fn start_older(count: usize) -> Self {
        let mut cluster = Self::empty(&[]);
        match std::env::var_os("KORUM_OLD_BIN") {
            Some(binary) => cluster.binary = binary.into(),
            None => cluster.flags = vec!["--peer-version".to_owned(), VERSION_MIN.to_string()],
        }
        cluster.fill(count);
        cluster
    }

    /// From now on nodes start with this build.
    pub fn upgrade(&mut self) {
        self.binary = binary::node().into();
        self.flags.clear();
    }

    /// Starts `count` nodes, each a cluster of its own, and waits until they answer.
    #[must_use]
    pub fn start_apart(count: usize) -> Self {
        let mut cluster = Self::empty(&[]);
        for _ in 0..count {
            cluster.add_apart(&[]);
        }
        (0..count).for_each(|index| cluster.wait_answering(index));
        cluster
    }

    fn empty(flags: &[&str]) -> Self {
        let directory =
            tempfile::Builder::new().prefix("korum-test-").tempdir().expect("a temporary directory");
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let binary = binary::node().into();
        Self { nodes: Vec::new(), binary, flags, network: None, directory: Some(directory) }
    }

    /// Starts one more node, which joins through the first that runs; does not wait. Returns its place in `nodes`.
    pub fn add(&mut self) -> usize {
        let index = self.place(false);
        self.launch(index, &[]);
        index
    }

    /// Starts one more node, which is a cluster of its own, now and after every start; does not wait. Returns its place
    /// in `nodes`. The flags are of this start only.
    pub fn add_apart(&mut self, flags: &[&str]) -> usize {
        let index = self.place(true);
        self.launch(index, flags);
        index
    }

    fn place(&mut self, is_alone: bool) -> usize {
        let index = self.nodes.len();
        let root = self.directory.as_ref().expect("kept until the cluster goes").path();
        let peer = ports::free();
        self.nodes.push(Node {
            client: ports::free(),
            cluster: ports::free(),
            peer,
            tls: [ports::free(), ports::free()],
            announced_peer: self.network.as_ref().map(|network| network.door(index, peer)),
            directory: root.join(format!("node-{index}")),
            log: root.join(format!("node-{index}.log")),
            is_alone,
            child: None,
        });
        index
    }

    /// Starts a node's process again; `empty`: without its data directory, so as a new node. Does not wait.
    pub fn launch_again(&mut self, index: usize, empty: bool) {
        self.kill(index);
        if empty {
            fs::remove_dir_all(&self.nodes[index].directory).expect("the directory of a dead node");
        }
        self.launch(index, &[]);
    }

    /// The same with its data directory, and with more flags for this start.
    pub fn launch_again_with(&mut self, index: usize, flags: &[&str]) {
        self.kill(index);
        self.launch(index, flags);
    }

    /// From its next start on a node that does not run listens on other ports.
    pub fn change_ports(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        (node.client, node.cluster, node.peer) = (ports::free(), ports::free(), ports::free());
    }

    /// Starts a node again that was a cluster of its own, and from now on is told to join. Does not wait.
    pub fn launch_to_join(&mut self, index: usize) {
        self.kill(index);
        self.nodes[index].is_alone = false;
        self.launch(index, &[]);
    }

    fn launch(&mut self, index: usize, flags: &[&str]) {
        let mut others = self.running().into_iter().filter(|&other| other != index);
        let seed = others.next().map(|other| self.nodes[other].client);
        let seed = seed.filter(|_| !self.nodes[index].is_alone);
        let node = &mut self.nodes[index];
        fs::create_dir_all(&node.directory).expect("a data directory");
        let log = OpenOptions::new().create(true).append(true).open(&node.log).expect("a log file");
        let mut command = command_that_dies_with_us(&self.binary);
        command.args(["--bind", "127.0.0.1", "--port", &node.client.to_string()]);
        command.args(["--cluster-port", &node.cluster.to_string(), "--peer-port", &node.peer.to_string()]);
        command.arg("--dir").arg(&node.directory).args(&self.flags).args(flags);
        if self.flags.iter().any(|flag| flag == "--tls-cert-file") {
            let [client, cluster] = node.tls.map(|port| port.to_string());
            command.args(["--tls-port", &client, "--tls-cluster-port", &cluster]);
        }
        if let Some(port) = node.announced_peer {
            command.args(["--announce-peer-port", &port.to_string()]);
        }
        if let Some(seed) = seed {
            command.args(["--join", &format!("127.0.0.1:{seed}")]);
        }
        command.stdin(Stdio::null()).stdout(clone(&log)).stderr(log);
        node.child = Some(command.spawn().expect("korum-node starts"));
    }

    /// The network between the nodes.
    ///
    /// # Panics
    /// When the cluster was started without one.
    #[must_use]
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("started with start_networked")
    }

    /// The node that leads Raft, as most nodes say that answer; an election is waited for.
    #[must_use]
    pub fn leader(&self) -> usize {
        wait::until("a node leads", PATIENCE, || self.named_leader().ok_or_else(|| "none is named".into()))
    }

    /// Three nodes, and two of them whose link may fail without Raft's notice: the third leads, also behind a stall.
    #[must_use]
    pub fn start_with_two_followers(flags: &[&str]) -> (Self, usize, usize) {
        let cluster = Self::start_networked(3, &[&["--raft-election", "3s"], flags].concat());
        let leader = cluster.leader();
        (cluster, (leader + 1) % 3, (leader + 2) % 3)
    }

    fn named_leader(&self) -> Option<usize> {
        let told: Vec<Value> =
            self.running().into_iter().filter_map(|index| self.status(index).ok()).collect();
        let votes = |index: usize| {
            let port = u64::from(self.nodes[index].client);
            let id = |status: &Value| {
                let nodes = status["nodes"].as_array()?;
                Some(nodes.iter().find(|node| node["client_port"] == port)?["id"].clone())
            };
            told.iter().filter(|status| id(status).is_some_and(|id| status["leader"] == id)).count()
        };
        (0..self.nodes.len()).max_by_key(|&index| votes(index)).filter(|&index| votes(index) > 0)
    }

    /// The node's data directory.
    #[must_use]
    pub fn directory(&self, index: usize) -> &Path {
        &self.nodes[index].directory
    }

    /// What the node has written to its log, over all its runs.
    #[must_use]
    pub fn log(&self, index: usize) -> String {
        fs::read_to_string(&self.nodes[index].log).unwrap_or_default()
    }

    /// Keeps logs and data when the cluster goes, and tells where.
    pub fn keep_files(&mut self) -> Option<PathBuf> {
        self.directory.take().map(tempfile::TempDir::keep)
    }

    /// `SIGKILL`, and waits until the process is gone.
    pub fn kill(&mut self, index: usize) {
        if let Some(mut child) = self.nodes[index].child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// `SIGSTOP`: the process does nothing until [`Cluster::resume`]. Waits until every thread has stopped: on a busy
    /// machine the others go on until the one that takes the signal gets a core.
    pub fn pause(&self, index: usize) {
        self.signal(index, Signal::STOP);
        let tasks = format!("/proc/{}/task", self.pid(index));
        wait::until("all threads stop", Duration::from_secs(10), || {
            let threads = fs::read_dir(&tasks).map_err(|error| error.to_string())?;
            let stopped = threads.flatten().all(|thread| {
                fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T "))
            });
            if stopped { Ok(()) } else { Err("a thread still runs".to_owned()) }
        });
    }

    /// `SIGCONT`.
    pub fn resume(&self, index: usize) {
        self.signal(index, Signal::CONT);
    }

    /// `SIGTERM`, and waits until the process is gone; returns whether it left with exit code 0.
    pub fn terminate(&mut self, index: usize) -> bool {
        self.signal(index, Signal::TERM);
        let mut child = self.nodes[index].child.take().expect("a running node");
        let status = wait::until("the node leaves after SIGTERM", Duration::from_secs(15), || {
            child.try_wait().expect("our own child").ok_or_else(|| "it still runs".to_owned())
        });
        status.success()
    }

    /// `SIGTERM` to all nodes at once, and waits until they are gone; returns whether all left with exit code 0.
    pub fn terminate_all(&mut self) -> bool {
        let running = self.running();
        running.iter().for_each(|&index| self.signal(index, Signal::TERM));
        running.into_iter().filter(|&index| !self.wait_ended(index, Duration::from_secs(15))).count() == 0
    }

    /// Waits until a node that was told to leave ends by itself; returns whether it did so with exit code 0.
    pub fn wait_ended(&mut self, index: usize, limit: Duration) -> bool {
        let child = self.nodes[index].child.as_mut().expect("a running node");
        let status = wait::until(&format!("node {index} ends by itself"), limit, || {
            child.try_wait().expect("our own child").ok_or_else(|| "it still runs".to_owned())
        });
        self.nodes[index].child = None;
        status.success()
    }

    fn signal(&self, index: usize, signal: Signal) {
        let child = self.nodes[index].child.as_ref().expect("a running node");
        let pid = Pid::from_child(child);
        kill_process(pid, signal).expect("a child that we did not wait for yet still has its pid");
    }

    /// Places of the nodes whose process was started and not killed.
    #[must_use]
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&index| self.nodes[index].child.is_some()).collect()
    }

    /// Client ports of the running nodes, without one of them.
    #[must_use]
    pub fn ports_without(&self, index: usize) -> Vec<u16> {
        self.running()
            .into_iter()
            .filter(|&other| other != index)
            .map(|other| self.nodes[other].client)
            .collect()
    }

    /// A connection to a node's client port.
    #[must_use]
    pub fn client(&self, index: usize) -> Connection {
        Connection::to(self.nodes[index].client).expect("the client port answers")
    }

    /// A connection to a node's cluster port.
    #[must_use]
    pub fn cluster_port(&self, index: usize) -> Connection {
        Connection::to(self.nodes[index].cluster).expect("the cluster port answers")
    }

    /// The node's process id.
    #[must_use]
    pub fn pid(&self, index: usize) -> u32 {
        self.nodes[index].child.as_ref().expect("a running node").id()
    }

    fn print_logs(&self) {
        for (index, node) in self.nodes.iter().enumerate() {
            let text = fs::read_to_string(&node.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            eprintln!("--- node {index} (client port {}), end of {}:", node.client, node.log.display());
            for line in &lines[lines.len().saturating_sub(30)..] {
                eprintln!("    {line}");
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..self.nodes.len() {
            self.kill(index);
        }
        if std::thread::panicking() {
            self.print_logs();
            if let Some(directory) = self.directory.take() {
                eprintln!("--- kept: {}", directory.keep().display());
            }
        }
    }
}

/// Resident memory of a process, bytes.
///
/// # Panics
/// When the process is gone.
#[must_use]
pub fn resident_bytes(pid: u32) -> u64 {
    status_bytes(pid, "VmRSS:")
}

/// The most that it has been so far.
///
/// # Panics
/// When the process is gone.
#[must_use]
pub fn resident_bytes_max(pid: u32) -> u64 {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let line = status.lines().find(|line| line.starts_with(name)).expect("a process has memory");
    let kilobytes = line.split_whitespace().nth(1).and_then(|number| number.parse::<u64>().ok());
    kilobytes.expect("it is a number") << 10
}

fn clone(file: &File) -> File {
    file.try_clone().expect("a second handle of the log")
}

/// The kernel ends the process when the thread that started it is gone, however that happened.
fn command_that_dies_with_us(binary: &Path) -> Command {
    if Path::new("/usr/bin/setpriv").exists() {
        let mut command = Command::new("/usr/bin/setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(binary);
        command
    } else {
        Command::new(binary)
    }
}
