//! The map as an earlier run has left it, without a Raft that runs.
//!
//! For: what a node has to know before anybody may hear of it.
//! Not here: mending the files (`files`), which only a start does.

use std::io;
use std::path::Path;

use korum_protocol::map::View;
use openraft::{EntryPayload, LogIdOptionExt};

use super::files::{Directory, SNAPSHOT};
use super::snapshot::{Content, Stored};
use super::state_machine::changed;

/// The last map that the node of a Raft directory knew to be agreed; `None` if there was none. Changes nothing, and blocks
/// on the disk.
///
/// # Errors
/// When the directory cannot be read, or holds what this build cannot use.
pub fn last_agreed(dir: &Path) -> io::Result<Option<View>> {
    let directory = Directory(dir.to_owned());
    let (applied, mut view) = match directory.read::<Stored>(SNAPSHOT)? {
        Some(stored) => {
            let (content, view) = Content::decode(&stored.data).map_err(io::Error::other)?;
            (content.applied, view)
        }
        None => (None, None),
    };
    let log = directory.read_log()?;
    for entry in log.range(applied.next_index()..log.committed_here().next_index(), usize::MAX) {
        if let EntryPayload::Normal(change) = entry.payload
            && let Ok(next) = changed(view.as_ref(), &change)
        {
            view = Some(next);
        }
    }
    Ok(view)
}
