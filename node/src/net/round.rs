//! What the connections of a thread do together.
//!
//! For: a step aside between reading a request and running it, in which the other connections that were sent something
//! read theirs. What all their keys lead to is then brought nearer at once, and their replies are written one close after
//! the other, so that a client of many connections wakes up once and not for each.
//! Not here: what is brought nearer (`store::row`), requests that come in rows (`ahead`): those are worth it alone.

use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use korum_protocol::map::PartitionId;

use crate::store::row::AT_ONCE;
use crate::store::{HashPosition, Store};

/// Keys that are brought nearer at once: what they lead to fits in the caches of a core.
const KEYS_MAX: usize = 16 * AT_ONCE;

/// The rounds of each thread.
pub struct Rounds(Box<[Mutex<Round>]>);

#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another thread
struct Round {
    /// Connections that have read and not run.
    members: u32,
    /// What they will ask for.
    keys: Vec<(PartitionId, HashPosition)>,
}

impl Rounds {
    /// For so many threads.
    #[must_use]
    pub fn new(threads: usize) -> Self {
        Self((0..threads.max(1)).map(|_| Mutex::default()).collect())
    }

    fn of(&self, thread: usize) -> MutexGuard<'_, Round> {
        self.0[thread % self.0.len()].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection of this thread has read, and will ask for these keys.
    pub(super) fn join(&self, thread: usize, keys: impl IntoIterator<Item = (PartitionId, HashPosition)>) {
        self.of(thread).join(keys);
    }

    /// Returns when the other connections of this thread have read what they were sent.
    pub(super) async fn others(&self, thread: usize, store: &Store) {
        step_aside().await;
        self.of(thread).begin(store);
    }
}

/// Lets those go first that are ready now. `yield_now` would look for new events too, so that half of the connections
/// write while the other half's clients are still at work: twice as many rounds, and as many wake-ups of the clients.
async fn step_aside() {
    let mut is_behind = false;
    poll_fn(|context| {
        if std::mem::replace(&mut is_behind, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl Round {
    fn join(&mut self, keys: impl IntoIterator<Item = (PartitionId, HashPosition)>) {
        self.members += 1;
        let room = KEYS_MAX.saturating_sub(self.keys.len());
        self.keys.extend(keys.into_iter().take(room));
    }

    /// The first that goes on does what is to be done for all.
    fn begin(&mut self, store: &Store) {
        if std::mem::take(&mut self.members) > 1 {
            self.keys.chunks(AT_ONCE).for_each(|row| store.warm(row, false));
        }
        self.keys.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn all_that_were_sent_something_read_before_one_of_them_runs() {
        let (rounds, store) = (Rounds::new(1), Store::new(1, 0, 0));
        let (shared, steps) = (Arc::new((rounds, store)), Arc::new(Mutex::new(Vec::new())));
        let tasks = [1, 2, 3].map(|number| {
            let (shared, steps) = (Arc::clone(&shared), Arc::clone(&steps));
            tokio::spawn(async move {
                steps.lock().unwrap().push(("reads", number));
                shared.0.join(0, [(0, HashPosition::START)]);
                shared.0.others(0, &shared.1).await;
                steps.lock().unwrap().push(("runs", number));
            })
        });
        for task in tasks {
            task.await.unwrap();
        }
        let expected = ["reads", "runs"].into_iter().flat_map(|what| [1, 2, 3].map(|number| (what, number)));
        assert_eq!(*steps.lock().unwrap(), expected.collect::<Vec<_>>());
        let round = shared.0.of(0);
        assert_eq!((round.members, round.keys.len()), (0, 0));
    }
}
