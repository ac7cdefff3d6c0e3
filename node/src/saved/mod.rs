//! What a run of a node leaves to the next one: its copies, in a file, when it ends in good order.
//!
//! For: a node that was restarted to catch up with what it has missed, instead of copying everything anew.
//! Not here: what the copies lack (`replication::history` compares them as ever), whether what this node held may stay
//! (`MapChange::Resume`: the map decides).
//! Next: `copies` is the file's content, and pure, `thinning` how much of it is taken up; this file opens, names and removes.
//!
//! A file is used once. It is gone, durably, before the run that has read it serves anything, so that is never followed by
//! anything older. One that is damaged or of another node counts for nothing.

pub mod copies;
pub mod thinning;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex};

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::records::RecordError;

use crate::executor::{blocking, lock};
use crate::node::Node;
use crate::store::Store;
use copies::{Author, ReadError, Reading, SaveError, Volume};
use thinning::Quota;

/// The file, in the data directory.
const FILE: &str = "copies";
/// The same while it is being written.
const UNFINISHED: &str = "copies.new";
/// Bytes that are read and written at once.
const BUFFER_BYTES: usize = 1 << 20;
/// A byte for each start that has begun to read the file and was not seen to end that.
const ATTEMPTS: &str = "copies.attempts";
/// So many may try: a file that ends the process each time must not do so for ever.
const ATTEMPTS_MAX: u64 = 3;

/// The run of this process whose copies are in the data directory already, if any, and the membership of the map when they
/// were written: whoever came since may have changed them. Held while they are written.
#[derive(Default)]
pub struct Left(Mutex<Option<(Incarnation, Epoch)>>);

/// Writes what `node` holds for its next run, unless that is done. To be called when nothing is served and nobody changes
/// anything any more, while the data directory is still this process's. Ends in time.
///
/// # Errors
/// When the directory has no whole file now.
pub async fn leave(node: &Arc<Node>) -> Result<(), SaveError> {
    let leaving = Arc::clone(node);
    blocking(move || save_once(&leaving, || (), || ())).await.map_err(io::Error::other)?
}

/// The same while the node still serves, which it does no more afterwards; but it goes on if this fails. Without any keys
/// there is nothing to do yet.
///
/// # Errors
/// As [`leave`].
pub async fn leave_early(node: &Arc<Node>) -> Result<(), SaveError> {
    let leaving = Arc::clone(node);
    let saved = blocking(move || {
        if !leaving.store().holds_keys() {
            return Ok(());
        }
        let undo = || {
            // Unless it ends all the same.
            if !*leaving.shutdown.borrow() {
                leaving.go_on();
            }
        };
        save_once(&leaving, || leaving.hold_still(), undo)
    });
    saved.await.map_err(io::Error::other)?
}

fn save_once(node: &Node, prepare: impl FnOnce(), undo: impl FnOnce()) -> Result<(), SaveError> {
    let mut left = lock(&node.left.0);
    let (run, begin) = (node.local_peer().incarnation(), node.clock().now());
    let version = (run, node.view().map.membership_epoch);
    // A run that never took part has served nothing: what the one before left is still good, if it is still there.
    let is_unused = !node.is_known() && node.cluster().has_legacy();
    if (*left == Some(version) || is_unused) && node.config().storage.dir.join(FILE).exists() {
        return Ok(());
    }
    prepare();
    // While nobody else saves: what they have prepared must stand.
    let Volume { partitions, keys, bytes, .. } = save(node).inspect_err(|_| undo())?;
    let took = node.clock().now().since(begin);
    tracing::info!(partitions, keys, bytes, ?took, "saved the copies for the next start");
    *left = Some(version);
    Ok(())
}

fn save(node: &Node) -> Result<Volume, SaveError> {
    let (view, config) = (node.view(), node.config());
    let author = Author {
        node: node.id(),
        run: node.local_peer().incarnation(),
        epoch: node.cluster().in_memory().map_or(Epoch(0), |copies| copies.seen),
        seed: node.store().seed(),
        partitions: view.map.partitions,
    };
    let dir = &config.storage.dir;
    let (wanted, free) = (node.store().counted_bytes(), free_bytes(dir)?);
    // What else is on that disk needs some, too; but nothing as much as the only copy: at the very end that is tried anyhow.
    let me = node.id();
    let is_only_copy = node.cluster().is_alone() || view.table.rows.iter().any(|row| row.holders[..] == [me]);
    let wanted = match (is_only_copy, *node.shutdown.borrow()) {
        (true, true) => 0,
        (true, false) => wanted,
        (false, _) => wanted.saturating_mul(2),
    };
    if wanted > free {
        return Err(SaveError::NoRoom { wanted, free });
    }
    let end = node.clock().now() + config.storage.shutdown_timeout;
    let is_late = || node.clock().now() > end;
    let unfinished = dir.join(UNFINISHED);
    let written = create(&unfinished).map_err(SaveError::from).and_then(|file| {
        let out = BufWriter::with_capacity(BUFFER_BYTES, file);
        copies::write(node.store(), &author, config.rebalance.chunk_bytes, out, is_late)
    });
    // Not synced: if the machine loses a part of it, the checksums tell, and the next start copies as ever.
    let saved = written.and_then(|volume| Ok(fs::rename(&unfinished, dir.join(FILE)).map(|()| volume)?));
    if saved.is_err() {
        let _ = fs::remove_file(&unfinished);
    }
    // Those of another file.
    let _ = fs::remove_file(dir.join(ATTEMPTS));
    saved
}

/// Nobody else may read it: it has what clients wrote.
fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

fn free_bytes(dir: &Path) -> io::Result<u64> {
    let room = rustix::fs::statvfs(dir)?;
    Ok(room.f_bavail.saturating_mul(room.f_frsize))
}

/// What the store of a new run is like.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// Bytes of all backlogs together.
    pub backlog_bytes: usize,
    /// Unix ms.
    pub now_ms: u64,
    /// `None`: no key may be left out.
    pub quota: Option<Quota>,
}

/// What a run finds.
pub struct Recalled {
    /// Who left it.
    pub author: Author,
    /// The copies.
    pub store: Store,
}

/// Why a file is not taken up.
#[derive(Debug, thiserror::Error)]
enum Unused {
    #[error("too many starts ended while they read it")]
    TooManyStarts,
    #[error("it is another node's")]
    Foreign,
    #[error("it is of run {0}, and this is run {1}")]
    NotEarlier(Incarnation, Incarnation),
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Takes up what the run before `run` of `node` has left in its data directory, if anything. What is of use stays there
/// until [`forget`], so that a start that fails loses nothing; all else is removed. The `terms` are asked for if there is
/// something to read. Blocks on the disk.
///
/// # Errors
/// When the file cannot be opened or read: it may be all that there is, so whoever looks after the node has to decide.
pub fn recall(
    dir: &Path,
    node: NodeId,
    run: Incarnation,
    terms: impl FnOnce() -> Terms,
) -> io::Result<Option<Recalled>> {
    let _ = fs::remove_file(dir.join(UNFINISHED));
    let (path, attempts) = (dir.join(FILE), dir.join(ATTEMPTS));
    let read = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(&path, &error)),
        Ok(_) if fs::metadata(&attempts).is_ok_and(|it| it.len() >= ATTEMPTS_MAX) => {
            Err(Unused::TooManyStarts)
        }
        Ok(file) => {
            OpenOptions::new().create(true).append(true).open(&attempts)?.write_all(b".")?;
            read(file, node, run, terms())
        }
    };
    match fs::remove_file(&attempts) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    match read {
        Ok((recalled, Volume { partitions, keys, bytes, left_out })) => {
            tracing::info!(partitions, keys, bytes, "took up the copies of the last run");
            if left_out > 0 {
                tracing::warn!(left_out, "the last run held more than maxmemory allows: keys were left out");
            }
            Ok(Some(recalled))
        }
        Err(Unused::Read(ReadError::Record(RecordError::Io(error)))) => Err(unreadable(&path, &error)),
        Err(why) => {
            tracing::warn!(%why, "what the last run left is of no use: its copies are made anew");
            if let Err(error) = forget(dir) {
                tracing::warn!(%error, "and it cannot be removed");
            }
            Ok(None)
        }
    }
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    let why = format!(
        "{} cannot be read; let this user read it and start again, or remove it: {error}",
        path.display()
    );
    io::Error::new(error.kind(), why)
}

/// This start is told to end, perhaps while it reads what the last run left: that is not the file's fault.
pub fn is_told_to_end(dir: &Path) {
    let _ = fs::remove_file(dir.join(ATTEMPTS));
}

/// Removes what the last run left; it is gone for good when this returns. Blocks on the disk.
///
/// # Errors
/// When the disk refuses: then the node must not take part, since another start might find it.
pub fn forget(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        // Also if it was gone: an earlier attempt may have failed here.
        _ => File::open(dir)?.sync_all(),
    }
}

fn read(file: File, node: NodeId, run: Incarnation, terms: Terms) -> Result<(Recalled, Volume), Unused> {
    let reading = Reading::begin(BufReader::with_capacity(BUFFER_BYTES, file))?;
    let author = *reading.author();
    if author.node != node {
        return Err(Unused::Foreign);
    }
    if author.run >= run {
        return Err(Unused::NotEarlier(author.run, run));
    }
    let store = Store::new(author.partitions, author.seed, terms.backlog_bytes);
    let volume = reading.load(&store, terms.now_ms, terms.quota)?;
    Ok((Recalled { author, store }, volume))
}

#[cfg(test)]
mod tests;
