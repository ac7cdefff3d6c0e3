//! `korum backup DIRECTORY`

use std::fs::{self, File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

use korum_protocol::map::Row;
use korum_protocol::records::RecordWriter;
use korum_protocol::resp::decode::Reply;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::partition::Partition;
use super::progress::{self, Progress};
use super::{AT_A_TIME, ENTRIES, FUNCTIONS, PAUSE, SUMMARY, Summary, TRIES, is_passing, of_file};
use crate::answer::{Answer, Reader};
use crate::args::Access;
use crate::cluster::{Cluster, Loss, address};
use crate::failure::Failure;
use crate::node::Node;
use crate::units;

/// Bytes after which a record is full.
const RECORD_BYTES: usize = 1 << 20;
/// How often a partition is read anew because it changes too fast to be as of one moment.
const READINGS: u32 = 5;

/// What the tasks share.
struct Work {
    access: Access,
    /// Client ports of the nodes that are up.
    doors: Vec<String>,
    /// Which of them is the primary of each partition: through another one a piece would take memory at both.
    primaries: Vec<usize>,
    /// Partitions that each may be asked for at a time: one under a memory limit, since a piece may be a large value.
    turns: Vec<Semaphore>,
    next: AtomicU32,
    progress: Arc<Progress>,
    blurred: AtomicU64,
}

/// The way to the partitions of one primary: that node, until it fails.
struct Way {
    turn: usize,
    node: Option<Node>,
}

impl Way {
    fn to(turn: usize) -> Self {
        Self { turn, node: None }
    }
}

/// Writes all keys of the cluster into an empty directory.
///
/// # Errors
/// When the directory is not empty or cannot be written, or nodes do not answer for long.
pub async fn run(access: &Access, directory: &Path, reader: Reader) -> Result<Answer, Failure> {
    let mut cluster = Cluster::open(access).await?;
    let up = cluster.view.map.nodes.iter().filter(|(_, node)| node.is_up());
    if up.clone().next().is_none() {
        return Err(Failure::Unavailable("no node of the cluster is up; see `korum status`".to_owned()));
    }
    prepare(directory)?;
    let began = unix_seconds();
    let door_of = |row: &Row| up.clone().position(|(&id, _)| row.primary == Some(id)).unwrap_or(0);
    let loads = cluster.ask_all(&["KORUM", "LOAD"]).await;
    let is_limited = |id| loads.get(id).is_none_or(|load| load["maxmemory"] != 0);
    let work = Arc::new(Work {
        turns: up.clone().map(|(id, _)| Semaphore::new(if is_limited(id) { 1 } else { AT_A_TIME })).collect(),
        access: access.clone(),
        primaries: cluster.view.table.rows.iter().map(door_of).collect(),
        doors: up.map(|(_, node)| address(node)).collect(),
        next: AtomicU32::new(0),
        progress: Arc::default(),
        blurred: AtomicU64::new(0),
    });
    let functions = cluster.door.call(&["FUNCTION", "DUMP"]).await?;
    let shown = work.progress.show("saved", None, Some(work.primaries.len() as u64));
    let mut tasks = JoinSet::new();
    for number in 0..AT_A_TIME {
        let name = format!("keys-{number}.korum");
        let functions = (number == 0).then(|| functions.clone());
        tasks.spawn(write_file(Arc::clone(&work), directory.join(&name), name, functions));
    }
    let mut files = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        let ended = ended.map_err(|error| Failure::Refused(error.to_string())).and_then(|ended| ended);
        // The first failure ends all: what is there has no summary, and is no backup.
        files.push(ended.inspect_err(|_| progress::end(&shown))?);
    }
    progress::end(&shown);
    files.sort();
    let summary = Summary {
        files,
        began,
        ended: unix_seconds(),
        keys: work.progress.keys.load(Relaxed),
        bytes: work.progress.bytes.load(Relaxed),
        blurred: work.blurred.load(Relaxed),
    };
    finish(directory, &summary)?;
    Ok(answer(directory, &summary, cluster.loss().await, reader))
}

fn answer(directory: &Path, summary: &Summary, loss: Option<Loss>, reader: Reader) -> Answer {
    let Summary { keys, bytes, blurred, began, ended, .. } = summary;
    let mut text = format!(
        "{} keys with {} are in {}. Users, passwords and settings are not.",
        units::count(*keys),
        units::bytes(*bytes),
        directory.display()
    );
    if *blurred > 0 {
        text += &format!(
            " {} changed too fast to be as of one moment.",
            units::several(*blurred as usize, "partition")
        );
    }
    if let Some(loss) = loss {
        text += &format!(" Keys may be missing, since {loss}: keep the backup before this one.");
    }
    let (seconds, lost) = (ended.saturating_sub(*began), loss.is_some());
    let json = json!({"keys": keys, "bytes": bytes, "blurred": blurred, "seconds": seconds, "lost": lost});
    Answer::yes_if(!lost, reader.paper.prose(&text), json)
}

/// An empty directory that nobody else may read: it will have what clients wrote.
fn prepare(directory: &Path) -> Result<(), Failure> {
    fs::create_dir_all(directory).map_err(of_file(directory))?;
    let mut present = fs::read_dir(directory).map_err(of_file(directory))?;
    if present.next().is_some() {
        let text = format!("{} is not empty; give each backup a directory of its own", directory.display());
        return Err(Failure::Usage(text));
    }
    Ok(())
}

fn create(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// The summary is there, whole and durable, or not at all.
fn finish(directory: &Path, summary: &Summary) -> Result<(), Failure> {
    let (new, path) = (directory.join("backup.new"), directory.join(SUMMARY));
    let text = format!("{:#}\n", summary.to_json());
    let written = create(&new).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &path)?;
        File::open(directory)?.sync_all()
    });
    written.map_err(of_file(&path))
}

/// Writes partitions, each as a whole, until none is left; the file's name and its number of keys.
async fn write_file(
    work: Arc<Work>,
    path: PathBuf,
    name: String,
    functions: Option<Reply>,
) -> Result<(String, u64), Failure> {
    let failed = of_file(&path);
    let file = create(&path).map_err(&failed)?;
    let mut records = RecordWriter::begin(BufWriter::new(file)).map_err(&failed)?;
    if let Some(codes) = functions.as_ref().and_then(Reply::as_bytes) {
        records.write(FUNCTIONS, &[codes]).map_err(&failed)?;
    }
    let (mut doors, mut keys) = ((0..work.doors.len()).map(Way::to).collect::<Vec<_>>(), 0);
    loop {
        let partition = work.next.fetch_add(1, Relaxed);
        let Some(&primary) = work.primaries.get(partition as usize) else { break };
        let content = read_patiently(&work, &mut doors[primary], partition).await?;
        let (mut record, mut count, mut bytes) = (Vec::new(), 0, 0);
        for entry in content.into_entries() {
            entry.encode(&mut record);
            count += 1;
            if record.len() >= RECORD_BYTES {
                bytes += record.len() as u64;
                records.write(ENTRIES, &[&record]).map_err(&failed)?;
                record.clear();
            }
        }
        if !record.is_empty() {
            bytes += record.len() as u64;
            records.write(ENTRIES, &[&record]).map_err(&failed)?;
        }
        keys += count;
        work.progress.step(count, bytes);
    }
    let file = records.end().and_then(|out| out.into_inner().map_err(std::io::Error::from));
    file.and_then(|file| file.sync_all()).map_err(&failed)?;
    Ok((name, keys))
}

/// Reads a partition, through another node if one does not answer.
async fn read_patiently(work: &Work, door: &mut Way, partition: u32) -> Result<Partition, Failure> {
    let mut tries = 0;
    loop {
        let outcome = match &mut door.node {
            Some(node) => read(work, node, partition).await,
            None => {
                let address = &work.doors[door.turn % work.doors.len()];
                match Node::connect(address, &work.access).await {
                    Ok(node) => {
                        door.node = Some(node);
                        continue;
                    }
                    Err(failure) => Err(failure),
                }
            }
        };
        match outcome {
            Err(failure) if is_passing(&failure) && tries < TRIES => {
                (*door, tries) = (Way::to(door.turn + 1), tries + 1);
                sleep(PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

async fn read(work: &Work, node: &mut Node, partition: u32) -> Result<Partition, Failure> {
    let _turn = work.turns[work.primaries[partition as usize]].acquire().await;
    let partition = partition.to_string();
    let strange = || Failure::Refused("a node answered something else than a partition".to_owned());
    for reading in 1.. {
        let (mut content, mut next, mut pieces) = (Partition::default(), Some(0), 0);
        while let Some(from) = next {
            let reply = node.call(&["KORUM", "EXPORT", &partition, &from.to_string()]).await?;
            next = content.add(&reply).ok_or_else(strange)?;
            pieces += 1;
        }
        let Some((era, sequence)) = content.first().filter(|_| pieces > 1) else { return Ok(content) };
        let (era, sequence) = (era.to_string(), sequence.to_string());
        match node.call(&["KORUM", "EXPORT", &partition, "SINCE", &era, &sequence]).await? {
            Reply::Null if reading < READINGS => {}
            Reply::Null => {
                work.blurred.fetch_add(1, Relaxed);
                return Ok(content);
            }
            reply => {
                content.correct(&reply).ok_or_else(strange)?;
                return Ok(content);
            }
        }
    }
    unreachable!("the last reading returns")
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs())
}
