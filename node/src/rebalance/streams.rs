//! Copies that wait for their next chunk.
//!
//! For: sending a little at a time, as far as throttle, windows and the memory of targets allow, without a look at any
//! other partition.
//! Not here: finding those that wait (`execute`), what a chunk is (`replication::feed`), room for a long one (`asking`).

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::asking::Questions;
use super::throttle::Throttle;
use super::window::Window;
use crate::env::Tick;
use crate::node::Node;
use crate::replication::copies::PeerCopy;
use crate::replication::link::Link;
use crate::replication::primary::Sent;
use crate::replication::promise;
use crate::store::limit::{Room, room_for_copy};
use crate::store::{Keyspace, Partition, Role};

/// Bytes of chunks that are read before a pause: a fraction of a millisecond of work, here and at the target.
const SLICE_BYTES: usize = 64 << 10;

/// A copy that waits for a repair or a chunk.
#[derive(Clone)]
pub struct Stream {
    /// Of which.
    pub partition: PartitionId,
    /// To its node.
    pub link: Arc<Link>,
    /// Nothing is sent while that has no room.
    pub needs_room: bool,
    /// Clients wait for it, so it is not throttled.
    pub is_awaited: bool,
    /// A command, an expiry or an eviction has met it.
    holds_up: bool,
    /// It has a copy, which may lack little.
    may_be_repaired: bool,
    /// The bytes of its partition are about 2 to the power of this; or those that it has sent, if they are more.
    magnitude: u32,
}

impl Stream {
    /// What a copy of these keys waits for, if anything.
    #[must_use]
    pub fn to(copy: &PeerCopy, partition: PartitionId, keyspace: &Keyspace) -> Option<Self> {
        let link = Arc::clone(copy.link().filter(|_| copy.is_catching_up())?);
        Some(Self {
            partition,
            link,
            needs_room: copy.may_wait_for_room() && !keyspace.is_empty(),
            is_awaited: copy.is_required,
            holds_up: copy.has_held_up,
            may_be_repaired: !copy.is_new,
            magnitude: keyspace.memory_bytes().max(copy.streamed_bytes).max(SLICE_BYTES).ilog2(),
        })
    }

    /// Sends the next repair, or the next chunk if its bytes fit. `held` is its partition.
    pub(super) fn send(
        &self,
        node: &Node,
        held: &mut Partition,
        fits: impl FnOnce(usize) -> bool,
    ) -> Option<Sent> {
        if !self.is_waiting(held) {
            return None;
        }
        let Partition { role: Role::Primary(primary), history, keyspace, .. } = held else { return None };
        let sent = primary.catch_up(
            self.partition,
            history,
            keyspace,
            self.link.peer,
            node.stream_budget(),
            fits,
        )?;
        node.count_sent(&sent);
        Some(sent)
    }

    /// Not if the copy has come to need room meanwhile.
    fn is_waiting(&self, held: &Partition) -> bool {
        let waits = |copy: &PeerCopy| {
            Self::to(copy, self.partition, &held.keyspace)
                .is_some_and(|now| Arc::ptr_eq(&now.link, &self.link) && (self.needs_room || !now.needs_room))
                && !copy.is_crowded_by(&held.keyspace)
        };
        held.as_primary().is_some_and(|primary| primary.copies.iter().any(waits))
    }
}

/// How much may be sent: by all streams together, and on each link.
struct Pace {
    throttle: Throttle,
    window: Window,
}

impl Pace {
    fn has_room(&mut self, stream: &Stream) -> bool {
        (stream.is_awaited || self.throttle.has_room())
            && self.window.has_room(&stream.link, stream.is_awaited)
    }

    fn note(&mut self, link: &Arc<Link>, sent: &Sent, is_awaited: bool) {
        self.throttle.take(if is_awaited { 0 } else { sent.bytes });
        self.window.add(link, sent.place, sent.bytes);
    }
}

/// What has been sent since the last pause.
#[derive(Default)]
struct Slice {
    bytes: usize,
    /// Clients wait for some of it.
    has_awaited: bool,
}

/// All streams of a node.
pub struct Streams {
    pace: Pace,
    questions: Questions,
    waiting: Vec<Stream>,
}

impl Streams {
    /// None so far.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        let throttle = Throttle::new(node.config().rebalance.bytes_per_second, node.clock().now());
        let pace = Pace { throttle, window: Window::default() };
        Self { pace, questions: Questions::default(), waiting: Vec::new() }
    }

    /// These wait, and no others; those that clients wait for are served first, then those that are soon done:
    /// behind a large one, all would be a copy short for as long as it takes. One that never ends falls behind all others.
    pub fn replace(&mut self, waiting: Vec<Stream>) {
        self.pace.window.forget_broken();
        self.waiting = waiting;
        self.waiting.sort_by_key(|it| (!it.is_awaited, !it.holds_up, !it.may_be_repaired, it.magnitude));
    }

    /// Nobody is known to wait.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Do clients wait for one?
    #[must_use]
    pub fn are_awaited(&self) -> bool {
        self.waiting.first().is_some_and(|stream| stream.is_awaited)
    }

    /// How long it takes until the throttle lets something be sent.
    #[must_use]
    pub fn wait(&self) -> Duration {
        self.pace.throttle.wait()
    }

    /// Has a new copy to wait for longer, since its node is full or has refused its next chunk?
    #[must_use]
    pub fn has_no_room(&self, id: PartitionId, link: &Arc<Link>, now: Tick) -> bool {
        self.questions.is_refused(id, link) || matches!(room_for_copy(link, now), Room::None(_))
    }

    /// Takes note of what has become of the long chunks for which room was asked.
    pub fn hear(&mut self, now: Tick) {
        self.questions.hear(now, |link, sent| self.pace.note(link, &sent, false));
    }

    /// Sends repairs and chunks to the copies that have room for them, in turns, until the slice is full. True if clients wait
    /// for some of that.
    pub fn send_slice(&mut self, node: &Arc<Node>) -> bool {
        self.pace.throttle.limit(node.config().rebalance.bytes_per_second);
        let now = node.clock().now();
        self.pace.throttle.refill(now);
        self.hear(now);
        let mut slice = Slice::default();
        loop {
            let before = slice.bytes;
            self.send_to_each(node, now, &mut slice);
            if slice.bytes == before || slice.bytes >= SLICE_BYTES {
                return slice.has_awaited;
            }
        }
    }

    fn send_to_each(&mut self, node: &Arc<Node>, now: Tick, slice: &mut Slice) {
        self.waiting.retain(|stream| {
            let Stream { partition: id, link, needs_room, is_awaited, .. } = stream;
            if slice.bytes >= SLICE_BYTES || !self.pace.has_room(stream) {
                return true;
            }
            if *needs_room && self.questions.is_refused(*id, link) {
                return false;
            }
            if *needs_room && (self.questions.is_open(link) || room_for_copy(link, now) != Room::Enough) {
                return true;
            }
            let Some(mut held) = node.store().try_lock(*id) else { return true };
            let fits = |length| {
                let asks = *needs_room && promise::must_ask(link, length);
                if asks {
                    slice.bytes += length;
                    self.questions.ask(node, stream, length);
                }
                !asks
            };
            if let Some(sent) = stream.send(node, &mut held, fits) {
                slice.bytes += sent.bytes;
                slice.has_awaited |= is_awaited;
                self.pace.note(link, &sent, *is_awaited);
            }
            stream.is_waiting(&held)
        });
    }
}
