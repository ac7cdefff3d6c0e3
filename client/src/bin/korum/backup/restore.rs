//! `korum restore DIRECTORY`

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use korum_protocol::rdb::file::Key;
use korum_protocol::resp::decode::Reply;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::entries::Entry;
use super::progress::{self, Progress};
use super::reading::{self, Reading, Record};
use super::{PAUSE, SUMMARY, Summary, TRIES, is_passing, of_file};
use crate::answer::{Answer, Reader};
use crate::args::Access;
use crate::cluster::{Cluster, address};
use crate::failure::{Failure, judged};
use crate::node::Node;
use crate::units;
use crate::write::{Stopped, Terms, Whole, Writer};

/// Commands that are sent together: their answers fit into what sockets hold, so neither side waits for the other.
const AT_ONCE: usize = 500;
/// The same, bytes of their values.
const AT_ONCE_BYTES: usize = 1 << 20;

/// Puts all keys of a backup into the cluster, which has to be empty unless `replace` is said.
///
/// # Errors
/// When the backup is unfinished or damaged, which is found before the first key is written; when the cluster holds keys, or
/// does not take them.
pub async fn run(
    access: &Access,
    directory: &Path,
    replace: bool,
    reader: Reader,
) -> Result<Answer, Failure> {
    let summary = read_summary(directory)?;
    let checked = Arc::new(Progress::default());
    let shown = checked.show("checked", Some(summary.keys), None);
    let highest = reading::check(directory, &summary, &checked);
    progress::end(&shown);
    let highest = highest?.to_string();
    let mut cluster = Cluster::open(access).await?;
    // Behind a `SELECT` that is refused, the rest of a pipeline would run in another database.
    let chosen = cluster.door.call(&["SELECT", &highest]).await;
    chosen.map_err(|failure| {
        failure.with(&format!("; the backup needs database {highest}, and nothing was written"))
    })?;
    if !replace && holds_keys(&mut cluster.door).await? {
        return Err(Failure::Refused(
            "the cluster holds keys; with --replace those of the backup take the place of keys of the same name, and \
             all others stay"
                .to_owned(),
        ));
    }
    let evicted_before = cluster.evicted().await;
    let up = cluster.view.map.nodes.values().filter(|node| node.is_up());
    let doors: Arc<[String]> = up.map(address).collect();
    let progress = Arc::new(Progress::default());
    let shown = progress.show("restored", Some(summary.keys), None);
    let (mut tasks, has_failed) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
    let large = Arc::new(LargeValues { whole: Whole::of(&mut cluster).await, writer: Mutex::default() });
    for (number, (name, _)) in summary.files.iter().enumerate() {
        let (doors, has_failed) = (Arc::clone(&doors), Arc::clone(&has_failed));
        let door = Door { access: access.clone(), doors, turn: number, node: None, has_failed };
        tasks.spawn(read_file(directory.join(name), door, Arc::clone(&large), Arc::clone(&progress)));
    }
    // After a failure the others wait for their answers, or the node would write keys after this has ended.
    let mut outcome = Ok(());
    while let Some(ended) = tasks.join_next().await {
        outcome =
            outcome.and(ended.map_err(|error| Failure::Refused(error.to_string())).and_then(|ended| ended));
        has_failed.store(outcome.is_err(), Relaxed);
    }
    progress::end(&shown);
    let keys = progress.keys.load(Relaxed);
    outcome.map_err(|failure| match unfinished(failure, keys) {
        // Something was changed.
        Failure::Unavailable(text) => Failure::Unknown(text),
        failure => failure,
    })?;
    let evicted = cluster.evicted().await.since(&evicted_before);
    let mut text =
        format!("{} keys were restored; those that have expired since are gone.", units::count(keys));
    if evicted > 0 {
        text +=
            &format!(" {} keys went again, since memory is short: raise maxmemory.", units::count(evicted));
    }
    let loss = cluster.loss().await;
    if let Some(loss) = loss {
        text += &format!(" Keys may be missing, since {loss}: say it again with --replace.");
    }
    let json = json!({"keys": keys, "evicted": evicted, "lost": loss.is_some()});
    Ok(Answer::yes_if(evicted == 0 && loss.is_none(), reader.paper.prose(&text), json))
}

fn read_summary(directory: &Path) -> Result<Summary, Failure> {
    let path = directory.join(SUMMARY);
    let text = fs::read_to_string(&path).map_err(|error| {
        let text = format!("{}: {error}; without this file a backup is not finished", path.display());
        if error.kind() == ErrorKind::NotFound { Failure::Usage(text) } else { Failure::File(text) }
    })?;
    let json = serde_json::from_str(&text).map_err(std::io::Error::from).map_err(of_file(&path))?;
    Summary::of_json(&json).map_err(|why| Failure::File(format!("{}: {why}", path.display())))
}

/// Are there keys in any database?
async fn holds_keys(node: &mut Node) -> Result<bool, Failure> {
    Ok(node.text(&["INFO", "keyspace"]).await?.lines().any(|line| line.starts_with("db")))
}

/// With what is to be known of a cluster that has a part of a backup.
fn unfinished(failure: Failure, keys: u64) -> Failure {
    let keys = units::several(keys as usize, "key");
    let first = if is_full(&failure.to_string()) { "raise maxmemory or add a node, and " } else { "" };
    failure.with(&format!(
        "; {keys} of the backup or more are in the cluster: {first}say it again with --replace to get all of them"
    ))
}

fn is_full(why: &str) -> bool {
    why.contains("OOM ")
}

async fn read_file(
    path: PathBuf,
    mut door: Door,
    large: Arc<LargeValues>,
    progress: Arc<Progress>,
) -> Result<(), Failure> {
    let (mut reading, mut whole) = (Reading::open(&path)?, Vec::new());
    while let Some(record) = reading.next()? {
        match record {
            Record::Entries(entries) => {
                let mut has_large = false;
                for entry in entries {
                    if large.write(&entry, &door).await? {
                        has_large = true;
                        progress.step(1, entry.bytes());
                    } else {
                        whole.push(entry);
                    }
                }
                // A record has one partition at most, which may be a few keys; and one entry keeps all of its record.
                if has_large
                    || whole.len() >= AT_ONCE
                    || whole.iter().map(Entry::bytes).sum::<u64>() >= AT_ONCE_BYTES as u64
                {
                    send_whole(std::mem::take(&mut whole), &mut door, &progress).await?;
                }
            }
            Record::Functions(codes) => {
                let words = [&b"FUNCTION"[..], b"RESTORE", &codes, b"REPLACE"];
                door.send(&[words.map(Bytes::copy_from_slice).to_vec()]).await?;
            }
        }
    }
    send_whole(whole, &mut door, &progress).await
}

async fn send_whole(mut entries: Vec<Entry>, door: &mut Door, progress: &Progress) -> Result<(), Failure> {
    // Each change of the database costs round trips between nodes.
    entries.sort_by_key(|entry| entry.database);
    for part in parts(&entries) {
        door.send(&commands(part)).await?;
        progress.step(part.len() as u64, part.iter().map(Entry::bytes).sum());
    }
    Ok(())
}

/// Entries that are sent together.
fn parts(entries: &[Entry]) -> impl Iterator<Item = &[Entry]> {
    let mut rest = entries;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += 1 + entry.payload.len();
            is_first || bytes <= AT_ONCE_BYTES
        };
        let count = rest.iter().take(AT_ONCE).take_while(fits).count();
        let (part, after) = rest.split_at(count);
        rest = after;
        (count > 0).then_some(part)
    })
}

/// What restores these entries, on a connection that has chosen any database.
fn commands(entries: &[Entry]) -> Vec<Vec<Bytes>> {
    let mut commands = Vec::with_capacity(entries.len() + 1);
    let mut chosen = None;
    let word = Bytes::from_static;
    for Entry { database, deadline_ms, name, payload } in entries {
        if chosen != Some(*database) {
            chosen = Some(*database);
            commands.push(vec![word(b"SELECT"), database.to_string().into()]);
        }
        let deadline = Bytes::from(deadline_ms.to_string());
        let words =
            [word(b"RESTORE"), name.clone(), deadline, payload.clone(), word(b"REPLACE"), word(b"ABSTTL")];
        commands.push(words.to_vec());
    }
    commands
}

/// Collections that would take too much memory at once: they go in pieces, one after the other.
struct LargeValues {
    whole: Whole,
    /// From the first one on.
    writer: Mutex<Option<Writer>>,
}

impl LargeValues {
    /// False for an entry that is to go whole; also if it was evicted half-way, for the deadline that it has meanwhile.
    async fn write(&self, entry: &Entry, door: &Door) -> Result<bool, Failure> {
        let Some((form, bytes)) = self.whole.large_in(&entry.payload) else { return Ok(false) };
        let deadline_ms = Some(entry.deadline_ms).filter(|&deadline| deadline > 0);
        let key = Key {
            database: entry.database.into(),
            name: entry.name.clone(),
            form,
            deadline_ms,
            idle_seconds: None,
            at: 0,
        };
        let mut writer = self.writer.lock().await;
        door.may_send()?;
        let writer = match &mut *writer {
            Some(writer) => writer,
            None => {
                let nodes = door.doors.to_vec();
                writer.insert(
                    Writer::connect(&Access { nodes, ..door.access.clone() }, Terms::default()).await?,
                )
            }
        };
        writer
            .all_of_large(&key, bytes)
            .await
            .map_err(|Stopped(why)| if is_full(&why) { Failure::Refused(why) } else { Failure::Unknown(why) })
    }
}

/// A connection to one node after the other, as long as they answer.
struct Door {
    access: Access,
    doors: Arc<[String]>,
    turn: usize,
    node: Option<Node>,
    /// Another file could not be restored: nothing more is sent.
    has_failed: Arc<AtomicBool>,
}

impl Door {
    fn may_send(&self) -> Result<(), Failure> {
        if self.has_failed.load(Relaxed) {
            return Err(Failure::Refused("another part of the backup has failed".to_owned()));
        }
        Ok(())
    }

    /// Has all commands done. Each may be done twice, which makes no difference.
    async fn send(&mut self, commands: &[Vec<Bytes>]) -> Result<(), Failure> {
        let mut tries = 0;
        loop {
            self.may_send()?;
            match self.try_send(commands).await {
                Err(failure) if is_passing(&failure) && tries < TRIES => {
                    tries += 1;
                    self.turn += 1;
                    self.node = None;
                    sleep(PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn try_send(&mut self, commands: &[Vec<Bytes>]) -> Result<(), Failure> {
        let node = match &mut self.node {
            Some(node) => node,
            None => {
                let address = &self.doors[self.turn % self.doors.len()];
                let mut node = Node::connect(address, &self.access).await?;
                // Under `async` a failover would lose keys that count as restored. A user who may not ask does without.
                match node.call(&["KORUM", "CONSISTENCY", "strong"]).await {
                    Ok(_) | Err(Failure::Refused(_)) => self.node.insert(node),
                    Err(failure) => return Err(failure),
                }
            }
        };
        let replies: Vec<Reply> = node.call_all(commands).await?;
        replies.into_iter().try_for_each(|reply| judged(reply).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(database: u8, bytes: usize) -> Entry {
        Entry { database, deadline_ms: 5, name: "n".into(), payload: vec![b'v'; bytes].into() }
    }

    #[test]
    fn parts_are_bounded_and_lose_nothing() {
        let mut entries = vec![entry(0, 3); 2 * AT_ONCE + 1];
        entries.extend([entry(0, 2 * AT_ONCE_BYTES), entry(0, AT_ONCE_BYTES / 2), entry(0, 9)]);
        let lengths: Vec<usize> = parts(&entries).map(<[Entry]>::len).collect();
        assert_eq!(lengths, [AT_ONCE, AT_ONCE, 1, 1, 2]);
        assert_eq!(parts(&[]).count(), 0);
    }

    #[test]
    fn each_database_is_chosen_before_its_keys() {
        let commands = commands(&[entry(3, 1), entry(3, 1), entry(0, 1)]);
        let first: Vec<&[u8]> = commands.iter().map(|words| &words[0][..]).collect();
        assert_eq!(first, [&b"SELECT"[..], b"RESTORE", b"RESTORE", b"SELECT", b"RESTORE"]);
        assert_eq!((&commands[0][1][..], &commands[3][1][..]), (&b"3"[..], &b"0"[..]));
    }
}
