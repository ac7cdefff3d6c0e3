//! Copies that wait for their next chunk.
//!
//! For: sending a little at a time, as far as throttle, windows and the memory of targets allow, without a look at any
//! other partition.
//! Not here: finding those that wait (`execute`), what a chunk is (`replication::primary`).

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::throttle::Throttle;
use super::window::Window;
use crate::node::Node;
use crate::replication::copies::PeerCopy;
use crate::replication::link::Link;
use crate::store::limit::Room;
use crate::store::{Partition, Role};

/// Bytes of chunks that are read before a pause: a fraction of a millisecond of work, here and at the target.
const SLICE_BYTES: usize = 64 << 10;

/// A copy that waits for a repair or a chunk.
pub struct Stream {
    /// Of which.
    pub partition: PartitionId,
    /// To its node.
    pub link: Arc<Link>,
    /// Nothing is sent while that has no room.
    pub needs_room: bool,
}

/// All streams of a node.
pub struct Streams {
    throttle: Throttle,
    window: Window,
    waiting: Vec<Stream>,
}

impl Streams {
    /// None so far.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        let throttle = Throttle::new(node.config().rebalance.bytes_per_second, node.clock().now());
        Self { throttle, window: Window::default(), waiting: Vec::new() }
    }

    /// These wait, and no others; the first are served first.
    pub fn replace(&mut self, waiting: Vec<Stream>) {
        self.window.forget_broken();
        self.waiting = waiting;
    }

    /// Nobody is known to wait.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// How long it takes until the throttle lets something be sent.
    #[must_use]
    pub fn wait(&self) -> Duration {
        self.throttle.wait()
    }

    /// Sends a repair or a chunk to each copy that has room for it, until the slice is full.
    pub fn send_slice(&mut self, node: &Node) {
        let config = node.config();
        self.throttle.limit(config.rebalance.bytes_per_second);
        let now = node.clock().now();
        self.throttle.refill(now);
        let mut bytes = 0;
        self.waiting.retain(|Stream { partition: id, link, needs_room }| {
            if bytes >= SLICE_BYTES || !self.throttle.has_room() || !self.window.has_room(link) {
                return true;
            }
            if *needs_room && node.limit.peers.room_for_copy(link, now) != Room::Enough {
                return true;
            }
            let Some(mut held) = node.store().try_lock(*id) else { return true };
            let Partition { role: Role::Primary(primary), history, keyspace, .. } = &mut *held else {
                return false;
            };
            let waits = |copy: &PeerCopy| {
                copy.is_catching_up() && copy.link().is_some_and(|it| Arc::ptr_eq(it, link))
            };
            if primary.copies.iter().any(waits)
                && let Some(sent) =
                    primary.catch_up(*id, history, keyspace, link.peer, config.rebalance.chunk_bytes)
            {
                bytes += sent.bytes;
                self.throttle.take(sent.bytes);
                self.window.add(link, sent.place, sent.bytes);
                node.count_sent(&sent);
            }
            primary.copies.iter().any(waits)
        });
    }
}
