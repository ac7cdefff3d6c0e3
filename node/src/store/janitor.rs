//! Where big things are dropped.
//!
//! For: freeing what was deleted without stalling a worker.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Garbage;
use crate::executor::{keep_house, pause_in_freeing};

/// Pieces of garbage that may wait; beyond that the worker that made one drops it itself. Whole partitions are not counted:
/// all of them come at once, and take longer to be filled again than to be dropped.
const WAITING_MAX: usize = 1024;

/// Garbage, and its place among those that are counted.
type Piece = (Garbage, Option<OwnedSemaphorePermit>);

/// A thread that only drops, and gives way to workers.
pub struct Janitor {
    sender: Sender<Piece>,
    places: Arc<Semaphore>,
}

impl Janitor {
    /// Starts the thread; it ends when the janitor is dropped.
    ///
    /// # Errors
    /// When the system gives no thread.
    pub fn start() -> io::Result<Self> {
        let (janitor, pieces) = Self::new();
        // In a simulation nothing may depend on a second thread: whoever makes garbage drops it.
        if !cfg!(feature = "sim") {
            std::thread::Builder::new().name("korum-janitor".into()).spawn(move || drop_all(pieces))?;
        }
        Ok(janitor)
    }

    fn new() -> (Self, Receiver<Piece>) {
        let (sender, pieces) = channel();
        (Self { sender, places: Arc::new(Semaphore::new(WAITING_MAX)) }, pieces)
    }

    /// Drops it later, elsewhere.
    pub fn drop_later(&self, garbage: Garbage) {
        if garbage.has_table() {
            let _ = self.sender.send((garbage, None));
        } else if !garbage.is_empty()
            && let Ok(place) = Arc::clone(&self.places).try_acquire_owned()
        {
            let _ = self.sender.send((garbage, Some(place)));
        }
    }
}

fn drop_all(pieces: Receiver<Piece>) {
    keep_house();
    for (garbage, _place) in pieces {
        let was_table = garbage.has_table();
        drop(garbage);
        if was_table {
            pause_in_freeing();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::store::{Keyspace, ValueRef};

    #[test]
    fn partitions_always_find_a_place_and_take_none_from_values() {
        let (janitor, pieces) = Janitor::new();
        let long = Bytes::from(vec![0; 1 << 20]);
        for _ in 0..2 * WAITING_MAX {
            let mut keyspace = Keyspace::new(7);
            keyspace.put(keyspace.place(b"k"), ValueRef::string(b"v"), None, &mut Garbage::default());
            janitor.drop_later(keyspace.clear());
            janitor.drop_later([long.clone()].into_iter().collect());
        }
        let (tables, values): (Vec<_>, Vec<_>) = pieces.try_iter().partition(|piece| piece.0.has_table());
        assert_eq!((tables.len(), values.len()), (2 * WAITING_MAX, WAITING_MAX));
    }
}
