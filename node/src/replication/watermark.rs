//! A position that only rises, and those who wait for it to reach theirs.
//!
//! For: waking exactly those whom an acknowledgement concerns, however many wait.
//! Not here: what the positions are of, and when a wait is in vain (`link`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use tokio::sync::oneshot;

use crate::executor::lock;

/// The position that a waiter wants, and a number that no other one has.
type Ticket = (u64, u64);

/// Begins at 0.
#[derive(Default)]
pub(super) struct Watermark {
    position: AtomicU64,
    tickets: AtomicU64,
    waiters: Mutex<BTreeMap<Ticket, oneshot::Sender<()>>>,
}

impl Watermark {
    pub(super) fn position(&self) -> u64 {
        self.position.load(Ordering::Acquire)
    }

    /// Raises it, unless it is there already.
    pub(super) fn raise(&self, position: u64) {
        if self.position.fetch_max(position, Ordering::AcqRel) >= position {
            return;
        }
        let mut waiters = self.waiters();
        let rest = waiters.split_off(&(position + 1, 0));
        let released = std::mem::replace(&mut *waiters, rest);
        drop(waiters);
        for (_, waiter) in released {
            // A receiver that is gone no longer cares.
            let _ = waiter.send(());
        }
    }

    /// Ends all waits as in vain. Whatever tells so to those who come later has to be stored before.
    pub(super) fn wake_all(&self) {
        self.waiters().clear();
    }

    /// Waits until it has reached a position; false if that is in vain. Safe to drop.
    pub(super) async fn wait(&self, position: u64, is_in_vain: impl FnOnce() -> bool) -> bool {
        if self.position() >= position {
            return true;
        }
        let (sender, receiver) = oneshot::channel();
        let ticket = (position, self.tickets.fetch_add(1, Ordering::Relaxed));
        {
            // Checked under the lock that `raise` and `wake_all` take after the news is stored.
            let mut waiters = self.waiters();
            if self.position() >= position {
                return true;
            }
            if is_in_vain() {
                return false;
            }
            waiters.insert(ticket, sender);
        }
        let _removed_if_dropped = Queued { mark: self, ticket };
        receiver.await.is_ok()
    }

    fn waiters(&self) -> MutexGuard<'_, BTreeMap<Ticket, oneshot::Sender<()>>> {
        lock(&self.waiters)
    }
}

/// A waiter's place in the queue, given up when the waiting future is dropped.
struct Queued<'a> {
    mark: &'a Watermark,
    ticket: Ticket,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.mark.waiters().remove(&self.ticket);
    }
}
