//! Long answers are begun in turns while half of the room that buffers have is taken.
//!
//! For: many clients that read large collections at once. Until its turn an answer only shares its collection
//! (`command::later`); and what it takes while it is written is no loss of the allocator, for which keys would go.
//! Not here: answers that are written (`passing`, `net::hoard`), short ones from other nodes (`net::connection::haul`).
//!
//! The system is asked what is resident, so it does not matter who holds the earlier answers. It may be something else that
//! takes the memory: so the line moves on all the same, one at a time and with pauses.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use super::{BRIM_LOOK, of_buffers};
use crate::admin::process;
use crate::admin::stats::Counter;
use crate::executor::worker_number;
use crate::node::Node;
use crate::store::allocator;

/// A shorter one does not stand in line, bytes: it is no more than a batch of other replies.
const LONG_BYTES: usize = 1 << 20;
/// They take turns while buffers take so many tenths of their room.
const BUFFER_TENTHS: u64 = 5;
/// The pause behind one that is as long as the limit.
const LIMIT_PAUSE: Duration = Duration::from_secs(4);

/// Those of a node.
#[derive(Default)]
pub(super) struct Answers {
    /// Held by the first of those that wait.
    line: Mutex<()>,
    /// What those are expected to take that are being written, bytes.
    writing: AtomicU64,
    /// One of those is done: it may have taken far less.
    written: Notify,
    /// The `Tick` at which the pause behind the last ones ends.
    paused_until: AtomicU64,
    /// Replies that their clients are slow to read, bytes: those have a bound of their own, and waiting would not end them.
    excused: AtomicU64,
}

/// The turn of an answer, until this is dropped.
pub struct Answering<'n> {
    node: &'n Node,
    bytes: u64,
}

impl Answers {
    /// What those are expected to take that are being written, bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.writing.load(Relaxed)
    }

    /// Clients are slow to read so many bytes of replies.
    pub(super) fn excuse(&self, bytes: u64) {
        self.excused.store(bytes, Relaxed);
    }

    /// Has the first in line to wait? Not in a node that leaves, whose connections are about to end.
    fn are_held(&self, node: &Node) -> bool {
        let (limit, data, overhead) =
            (node.live.maxmemory(), node.store().counted_bytes(), &node.limit.overhead);
        let is_due = self.bytes() == 0 && node.clock().now().0 >= self.paused_until.load(Relaxed);
        if is_due || limit == 0 || *node.departure.borrow() {
            return false;
        }
        let explained = overhead.used(data, 0) + allocator::kept_bytes() + self.excused.load(Relaxed);
        let buffers = (process::resident_bytes() + self.bytes()).saturating_sub(explained);
        buffers > limit.saturating_sub(overhead.used(data, limit)) + of_buffers(limit, BUFFER_TENTHS)
    }
}

impl<'n> Answering<'n> {
    /// Waits for the turn of an answer that takes about so many bytes, for `patience` at most; `None` at once if it needs
    /// none. Safe to cancel.
    pub async fn begin(node: &'n Node, bytes: usize, patience: Duration) -> Option<Self> {
        let (answers, limit) = (&node.limit.answers, node.live.maxmemory());
        if bytes < LONG_BYTES || limit == 0 {
            return None;
        }
        let turn = async {
            let first = answers.line.lock().await;
            if answers.are_held(node) {
                node.stats.of(worker_number()).add(Counter::AnswersDelayed, 1);
                while answers.are_held(node) {
                    let _ = timeout(BRIM_LOOK, answers.written.notified()).await;
                }
            }
            first
        };
        // The next one looks only when this one counts.
        let _first = timeout(patience, turn).await;
        let bytes = limit.min(bytes as u64);
        answers.writing.fetch_add(bytes, Relaxed);
        Some(Self { node, bytes })
    }

    /// It is written, and has so many bytes.
    pub fn end(self, bytes: usize) {
        let part = self.bytes.min(bytes as u64) as f64 / self.node.live.maxmemory().max(self.bytes) as f64;
        let until = self.node.clock().now() + LIMIT_PAUSE.mul_f64(part);
        self.node.limit.answers.paused_until.fetch_max(until.0, Relaxed);
    }
}

impl Drop for Answering<'_> {
    fn drop(&mut self) {
        let answers = &self.node.limit.answers;
        answers.writing.fetch_sub(self.bytes, Relaxed);
        answers.written.notify_one();
    }
}
