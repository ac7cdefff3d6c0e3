//! Memory that a large write takes while it runs, beside its own bytes.
//!
//! For: writes whose strings are copied (entries of streams, several values, transactions, scripts), and those that make a large
//! result of what is stored. Each waits until that much more may be resident, or is refused; in a full node they run one at a
//! time, since all together could need more than there is.
//! Not here: how much it is (`net::front`, `command::lengthy`), the write's own bytes on their way (`coming`, `brim`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{sleep, timeout};

use super::brim::{EXCUSE, PATIENCE};
use super::{BRIM_LOOK, Coming, OUT_OF_MEMORY};
use crate::env::Tick;
use crate::node::Node;

/// The answer to a write for which too many keys would have to go.
const TOO_MUCH: &str =
    "OOM this request would take over half of the room for data while it runs; send less at a time.";
/// Up to this part of the limit it is a buffer like any other.
pub(super) const FREE_PART: u64 = 128;
/// No more than this part of the data goes for one write.
const ROOM_PART: u64 = 2;
/// The longest wait for a turn: the write that has it may wait for a node that is silent.
pub(super) const TURN_WAIT: Duration = Duration::from_secs(1);
/// Patience begins anew when so much less is missing, bytes.
const PROGRESS_BYTES: u64 = 1 << 20;

/// What the writes of a node share.
#[derive(Default)]
pub(super) struct Scratches {
    /// Those of requests.
    requests: Turns,
    /// Those of results, which are asked for later: a write may need both.
    results: Turns,
    excuse: Excuse,
}

/// Writes that want room, in the order in which they came. The first has the lock; each that was let in has a receiver.
#[derive(Default)]
struct Turns(Mutex<watch::Sender<()>>);

impl Turns {
    /// Waits to be the first. If room `is_tight` then, also for those that were let in: keys would go for what they are
    /// about to give back, and so, by and by, for all that wait.
    async fn first(&self, is_tight: impl FnOnce() -> bool) -> MutexGuard<'_, watch::Sender<()>> {
        let mut first = self.0.lock().await;
        if is_tight() {
            // Nobody waits for the same ones again, however this wait ends.
            let earlier = std::mem::take(&mut *first);
            let _ = timeout(TURN_WAIT, earlier.closed()).await;
        }
        first
    }
}

/// Until when nobody waits for room, since that was in vain; a [`Tick`].
#[derive(Default)]
pub(super) struct Excuse(AtomicU64);

/// Room for one write. It counts against the limit until this is dropped.
#[derive(Default)]
pub struct Scratch {
    coming: Option<Coming>,
    turn: Option<watch::Receiver<()>>,
}

impl Scratch {
    /// So many `bytes`, for a request of `own` bytes that is here and does not count yet. Safe to drop.
    ///
    /// # Errors
    /// With the text of the error reply, if there will be no such room.
    pub async fn for_request(node: &Arc<Node>, own: usize, bytes: usize) -> Result<Self, &'static str> {
        if let Some(why) = Self::refusal(node, own, bytes) {
            return Err(why);
        }
        Self::in_turn(node, &node.limit.scratches.requests, TURN_WAIT, own, bytes).await
    }

    /// The same error, as far as it is known without any key going.
    #[must_use]
    pub fn refusal(node: &Node, own: usize, bytes: usize) -> Option<&'static str> {
        (!is_free(node, bytes) && node.policy().is_some() && own + bytes > most(node)).then_some(TOO_MUCH)
    }

    /// So many bytes for a command that makes them of what is stored. Where keys may go, it gets what can be had. It
    /// stands in line for `patience`, and a second at least; then keys go for it beside the others.
    ///
    /// # Errors
    /// As [`Self::for_request`].
    pub async fn for_result(
        node: &Arc<Node>,
        bytes: usize,
        patience: Duration,
    ) -> Result<Self, &'static str> {
        let bytes = if bytes > 0 && node.policy().is_some() { bytes.min(most(node)) } else { bytes };
        Self::in_turn(node, &node.limit.scratches.results, patience.max(TURN_WAIT), 0, bytes).await
    }

    /// So many bytes that cannot be refused: for a primary's write, which has had its turn there, or a buffer that grows.
    pub async fn without_turn(node: &Arc<Node>, bytes: usize) -> Self {
        if is_free(node, bytes) {
            return Self::default();
        }
        let coming = Coming::new(node, bytes);
        wait_for_room(node, bytes).await;
        Self { coming: Some(coming), turn: None }
    }

    async fn in_turn(
        node: &Arc<Node>,
        turns: &Turns,
        patience: Duration,
        own: usize,
        bytes: usize,
    ) -> Result<Self, &'static str> {
        if is_free(node, bytes) {
            return Ok(Self::default());
        }
        let (mut coming, all) = (Coming::new(node, own), own + bytes);
        let first = timeout(patience, turns.first(|| all as u64 > node.spare_beside(own))).await.ok();
        if !coming.may_grow_to(all).await {
            return Err(OUT_OF_MEMORY);
        }
        coming.set(all);
        // The next one looks only when this one counts.
        let turn = first.map(|first| first.subscribe());
        wait_for_room(node, bytes).await;
        // It makes room for its own bytes when it runs.
        coming.set(bytes);
        Ok(Self { coming: Some(coming), turn })
    }

    /// How much of it counts against the limit, bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.coming.as_ref().map_or(0, Coming::bytes)
    }

    /// Lets the next one have its turn. A write that waits for one at another node has to.
    pub fn give_way(&mut self) {
        self.turn = None;
    }
}

fn is_free(node: &Node, bytes: usize) -> bool {
    let limit = node.live.maxmemory();
    limit == 0 || bytes as u64 <= limit / FREE_PART
}

/// What one write may take where keys may go, bytes.
pub(super) fn most(node: &Node) -> usize {
    (node.spare_beside(0) as usize).max(most_evicted(node))
}

/// The same in a full node.
pub(super) fn most_evicted(node: &Node) -> usize {
    (node.room_for_data() / ROOM_PART) as usize
}

/// The least that a number of bytes has been, and since when.
#[derive(Default)]
pub(super) struct Progress(Option<(u64, Tick)>);

impl Progress {
    /// They are so many now: for how long they have not become fewer.
    pub(super) fn standstill(&mut self, bytes: u64, now: Tick) -> Duration {
        self.0.take_if(|(least, _)| bytes.saturating_add(PROGRESS_BYTES) <= *least);
        now.since(self.0.get_or_insert((bytes, now)).1)
    }
}

/// Waits until so many bytes more may be resident, for as long as that gets nearer; false if it was in vain.
pub(super) async fn wait_for_room(node: &Node, bytes: usize) -> bool {
    let mut progress = Progress::default();
    loop {
        if let Some(has_room) = node.limit.scratches.excuse.look(node, bytes, &mut progress) {
            return has_room;
        }
        sleep(BRIM_LOOK).await;
    }
}

impl Excuse {
    /// One look of such a wait; `None` if another one is due after [`BRIM_LOOK`].
    pub(super) fn look(&self, node: &Node, bytes: usize, progress: &mut Progress) -> Option<bool> {
        let (missing, now) = (node.ask_for_resident(bytes), node.clock().now());
        if progress.standstill(missing, now) >= PATIENCE {
            self.0.store((now + EXCUSE).0, Relaxed);
        }
        (missing == 0 || now.0 < self.0.load(Relaxed)).then_some(missing == 0)
    }
}
