//! Room for the copy of a long write that its primary is about to run.
//!
//! For: making it while keys of that write's partition can still go, and keeping it from this node's own clients.
//! Not here: the question and its answer (`replication::promise`), the copy on its way (`coming`, `brim`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{sleep, timeout};

use super::scratch::{Progress, TURN_WAIT, most, wait_for_room};
use super::{BRIM_LOOK, Coming};
use crate::node::Node;

/// If no keys go for so long, none will: all primaries were asked in full by then, and none refuses short writes yet.
const STANDSTILL: Duration = Duration::from_millis(750);

/// Those of a node.
#[derive(Default)]
pub(super) struct Bookings {
    turn: Arc<Mutex<()>>,
    outstanding: Arc<AtomicU64>,
}

/// Room for one copy. The next one waits until this is dropped, for a second at most.
#[derive(Default)]
pub struct Booking {
    /// The room was there in the end. Else keys may go, and it is taken to come.
    pub is_made: bool,
    coming: Option<Coming>,
    /// Bytes that will be stored, and those of them that have not come yet.
    stored: u64,
    outstanding: u64,
    /// The sum of the latter over all bookings.
    of_all: Arc<AtomicU64>,
    _turn: Option<OwnedMutexGuard<()>>,
}

impl Bookings {
    /// Bytes that have their room and are not resident yet.
    pub(super) fn outstanding(&self) -> u64 {
        self.outstanding.load(Relaxed)
    }
}

impl Booking {
    /// Waits for room for so many bytes that will be `stored`; `None` if there will be none. Where keys may go, it gets what
    /// can be had of its `scratch`. Safe to drop.
    pub async fn make(node: &Arc<Node>, stored: usize, scratch: usize) -> Option<Self> {
        if node.live.maxmemory() == 0 {
            return Some(Self::default());
        }
        let bookings = &node.limit.bookings;
        let turn = timeout(TURN_WAIT, Arc::clone(&bookings.turn).lock_owned()).await.ok();
        let (policy, all, spare) = (node.policy(), stored.saturating_add(scratch), node.spare_beside(0));
        let (bytes, room) = match policy {
            Some(_) => (all.min(most(node)).max(stored), spare.max(node.room_for_data())),
            None => (all, spare),
        };
        if bytes as u64 > room {
            return None;
        }
        let (coming, stored) = (Coming::new(node, bytes), stored as u64);
        if policy.is_some_and(|policy| policy.is_volatile) && !do_keys_go(node, stored, bytes).await {
            return None;
        }
        let is_made = wait_for_room(node, bytes).await;
        let of_all = Arc::clone(&bookings.outstanding);
        of_all.fetch_add(stored, Relaxed);
        Some(Self { is_made, coming: Some(coming), stored, outstanding: stored, of_all, _turn: turn })
    }

    /// Its frame counts against the limit in its place from now on.
    pub fn cease_to_count(&mut self) {
        self.coming = None;
    }

    /// So many bytes have come of its frame.
    pub fn note_come(&mut self, bytes: u64) {
        let left = self.outstanding.min(self.stored.saturating_sub(bytes));
        self.of_all.fetch_sub(self.outstanding - left, Relaxed);
        self.outstanding = left;
    }
}

impl Drop for Booking {
    fn drop(&mut self) {
        self.note_come(self.stored);
    }
}

/// Waits until so many `bytes` are spare beside those that are `counted` for them; false if keys stop going before.
/// Nothing else tells whether enough keys of other primaries have a deadline.
async fn do_keys_go(node: &Node, bytes: u64, counted: usize) -> bool {
    let mut progress = Progress::default();
    while node.spare_beside(counted) < bytes {
        if progress.standstill(node.used_memory(), node.clock().now()) >= STANDSTILL {
            return false;
        }
        sleep(BRIM_LOOK).await;
    }
    true
}
