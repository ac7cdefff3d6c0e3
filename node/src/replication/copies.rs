//! Another node's copy of a partition, as its primary sees it.
//!
//! For: how far it is, and whether anybody has to wait for it.
//! Not here: what is sent to it, and when a command may run (`primary`).
//!
//! ```text
//! Unlinked ──link──▶ Comparing ──known──▶ Behind ──repair, replay────▶ Live
//!    ▲                   │                  └──too far──┐              ▲
//!    │                   └──────unknown───────────▶ Streaming ─────────┘
//!    └──────────────── link broke (from any stage) ─────────────────────
//! ```

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::answer::{Degree, Standing};
use super::history::History;
use super::link::{Lane, Link, Place};
use super::message::{Body, Message};
use super::progress::Progress;
use super::replay::Replay;
use crate::env::mistake::{Mistake, makes};
use crate::store::parts::PartsId;
use crate::store::{HashPosition, Keyspace};

/// Streams that clients wait for, one after the other, before their copy is given up.
const STREAMS_MAX: u8 = 3;
/// Up to so many bytes of a second content find room among the buffers of any node.
const CROWDING_BYTES: usize = 1 << 20;

/// All other copies of a partition: those of its holders, and of nodes that catch up.
#[repr(C)]
#[derive(Default)]
pub struct Copies {
    /// When somebody last looked, nothing was left that answers wait for. It stays so until a copy is changed, so that
    /// reads need not look at the copies, which lie elsewhere in memory.
    are_settled: Cell<bool>,
    all: Vec<PeerCopy>,
}

impl Copies {
    /// Adds one, with no room for more: most have one or two, and a node has thousands of partitions.
    pub fn add(&mut self, copy: PeerCopy) -> &mut PeerCopy {
        self.reserve_exact(1);
        self.push_mut(copy)
    }

    /// Nothing that a read could see is unacknowledged, as far as that was noted.
    #[inline]
    #[must_use]
    pub fn are_settled(&self) -> bool {
        self.are_settled.get()
    }

    /// Notes that nothing that a read could see is unacknowledged.
    pub fn note_settled(&self) {
        self.are_settled.set(true);
    }
}

impl Deref for Copies {
    type Target = Vec<PeerCopy>;

    #[inline]
    fn deref(&self) -> &Vec<PeerCopy> {
        &self.all
    }
}

/// Whoever may change a copy makes readers look again.
impl DerefMut for Copies {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<PeerCopy> {
        self.are_settled.set(false);
        &mut self.all
    }
}

/// Another node's copy, as its primary sees it.
pub struct PeerCopy {
    /// Whose.
    pub node: NodeId,
    /// Which run of it.
    pub incarnation: Incarnation,
    /// Is a holder, by the map that this was last brought in line with.
    pub is_holder: bool,
    /// Answers wait for its acknowledgements: it is a holder, or was proposed as one.
    pub is_required: bool,
    /// Proposed as a holder in this membership epoch; the outcome is open.
    pub proposed: Option<Epoch>,
    /// Everything that was ever to be acknowledged by it was, before the link broke.
    pub is_clean: bool,
    /// Its node was told to remove what it had, since it was last asked.
    pub is_new: bool,
    /// A command has waited for it, or for room on its link, since the last write or since it came in step.
    pub has_held_up: bool,
    /// Streams that were begun since it was last in step.
    streams: u8,
    /// What they have sent, bytes.
    pub streamed_bytes: usize,
    /// What it may have missed when its link broke, while answers wait for it.
    pub(super) replay: Option<Box<Replay>>,
    /// How far it is.
    pub stage: Stage,
}

/// How far another copy is.
pub enum Stage {
    /// There is no connection.
    Unlinked,
    /// Asked how far its copy has come.
    Comparing {
        /// The connection.
        link: Arc<Link>,
        /// The question that is open.
        question: u64,
    },
    /// Has answered, and waits to be brought up to date.
    Behind {
        /// The connection.
        link: Arc<Link>,
        /// What it answered.
        standing: Standing,
    },
    /// Is being streamed.
    Streaming {
        /// The connection.
        link: Arc<Link>,
        /// What is there.
        progress: Progress,
        /// The large collection that is next, while it is sent in parts.
        parts: Option<PartsId>,
    },
    /// Gets every effect in order.
    Live {
        /// The connection.
        link: Arc<Link>,
        /// Position on the link of the message that completed the copy, or of the last that was waited for in vain.
        completed: Place,
        /// Position on the link of the last message about this partition.
        sent: Place,
    },
}

impl PeerCopy {
    /// A copy of which nothing is known yet, on the link to its node if there is one.
    pub fn new(node: NodeId, incarnation: Incarnation, is_holder: bool) -> Self {
        Self {
            node,
            incarnation,
            is_holder,
            is_required: is_holder,
            proposed: None,
            is_clean: false,
            is_new: false,
            has_held_up: false,
            streams: 0,
            streamed_bytes: 0,
            replay: None,
            stage: Stage::Unlinked,
        }
    }

    /// The link in use.
    #[must_use]
    pub fn link(&self) -> Option<&Arc<Link>> {
        match &self.stage {
            Stage::Unlinked => None,
            Stage::Comparing { link, .. }
            | Stage::Behind { link, .. }
            | Stage::Streaming { link, .. }
            | Stage::Live { link, .. } => Some(link),
        }
    }

    /// The large collection that is being sent to it in parts.
    pub(super) fn parts(&self) -> Option<PartsId> {
        if let Stage::Streaming { parts, .. } = &self.stage { *parts } else { None }
    }

    /// It is sent the effects of writes, or some of them.
    pub(super) fn is_fed(&self) -> bool {
        matches!(self.stage, Stage::Live { .. } | Stage::Streaming { .. }) && !self.is_unsent()
    }

    /// Nobody waits for it, and its node takes far less than is written, or may have no room for more.
    #[inline]
    pub(super) fn is_outrun(&self) -> bool {
        let is_too_much = |link: &Arc<Link>| {
            link.overflows() || link.is_short(Degree::Overfull) || link.asker.is_unanswered()
        };
        !self.is_required && self.is_fed() && self.link().is_some_and(is_too_much)
    }

    /// Everything sent was acknowledged.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        matches!(&self.stage, Stage::Live { link, sent, .. } if link.has_acknowledged(*sent))
    }

    /// It owes something, or a command waits for it. Any other is worth keeping, though its node is not reached.
    #[must_use]
    pub fn lags(&self) -> bool {
        self.has_held_up || !self.is_acknowledged() && !self.is_clean
    }

    /// Its link breaks again and again before a stream has ended, and each begins anew.
    #[must_use]
    pub fn is_streamed_in_vain(&self) -> bool {
        self.streams > STREAMS_MAX
    }

    /// It is a holder that is streamed, and its node has no room for these keys twice (`store::staged`). The stream stops
    /// then, and it is dropped: at the end of its memory that node would lose all its copies.
    #[must_use]
    pub fn is_crowded_by(&self, keyspace: &Keyspace) -> bool {
        matches!(&self.stage, Stage::Streaming { link, .. } if link.is_short(Degree::Overfull))
            && self.is_holder
            && self.proposed.is_none()
            && keyspace.memory_bytes() > CROWDING_BYTES
    }

    /// The peer has said that its copy is complete, and it is connected.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        matches!(&self.stage, Stage::Live { link, completed, .. }
            if !link.is_broken() && link.has_acknowledged(*completed))
            || makes(Mistake::EarlyHolder) && matches!(&self.stage, Stage::Streaming { .. })
    }

    /// It waits for what [`super::primary::Primary::catch_up`] sends.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        matches!(self.stage, Stage::Behind { .. } | Stage::Streaming { .. })
    }

    /// May it wait until its node has room? Not if clients wait for it, nor if it replaces an old copy, which may be what
    /// takes the room.
    #[must_use]
    pub fn may_wait_for_room(&self) -> bool {
        self.is_new && !self.is_required
    }

    /// It is new, and its first chunk is still to come.
    #[must_use]
    pub fn is_unsent(&self) -> bool {
        self.is_new
            && matches!(&self.stage, Stage::Streaming { progress, parts: None, .. } if progress.is_at_start())
    }

    /// Would its next effect wait behind a frame that is held back until its node has room?
    #[must_use]
    pub fn is_behind_brim(&self) -> bool {
        matches!(&self.stage, Stage::Live { link, sent, .. } if link.is_at_brim() && link.lane_after(*sent) == Lane::Large)
    }

    /// Takes a fresh connection: asks how far the copy has come, beside this one's `history`.
    pub fn connect(&mut self, partition: PartitionId, era: Epoch, history: &History, link: &Arc<Link>) {
        self.unlink(partition);
        let question = link.next_question();
        let body = Body::Compare { question, path: history.path().into() };
        link.append(&Message { partition, era, body });
        self.stage = Stage::Comparing { link: Arc::clone(link), question };
    }

    /// Asks again, on the same connection.
    pub fn ask_again(&mut self, partition: PartitionId, era: Epoch, history: &History) {
        match self.link().filter(|link| !link.is_broken()).cloned() {
            Some(link) => self.connect(partition, era, history, &link),
            None => self.unlink(partition),
        }
    }

    /// It is to be sent as a whole. Unless clients wait for it, its node removes what it has: that is of no use, and would
    /// take the room that the stream waits for.
    pub(super) fn begin_stream(&mut self, partition: PartitionId, era: Epoch, link: &Arc<Link>) {
        if !self.is_required {
            let (from, to) = (HashPosition::START.get(), HashPosition::END.get());
            let body = Body::Chunk { from, to, services: Vec::new(), bytes: &Rope::new() };
            link.append(&Message { partition, era, body });
            self.is_new = true;
        }
        (self.streams, self.replay) = (self.streams.saturating_add(1), None);
        self.stage = Stage::Streaming { link: Arc::clone(link), progress: Progress::default(), parts: None };
    }

    /// Everything was sent, with the message at `sent`: from now on the copy gets every effect.
    pub(super) fn goes_live(&mut self, link: Arc<Link>, sent: Place) {
        (self.streams, self.streamed_bytes, self.replay) = (0, 0, None);
        (self.is_clean, self.has_held_up) = (false, false);
        self.stage = Stage::Live { link, completed: sent, sent };
    }

    /// Answers wait for it no longer. It is not complete before it has all that was sent so far: offered as a holder
    /// at once, it would be waited for again.
    pub(super) fn release(&mut self) {
        (self.is_required, self.replay) = (false, None);
        if let Stage::Live { completed, sent, .. } = &mut self.stage {
            *completed = *sent;
        }
        if let Some(link) = self.link() {
            link.recheck();
        }
    }

    /// The connection is gone.
    pub fn unlink(&mut self, partition: PartitionId) {
        match &self.stage {
            Stage::Unlinked => {}
            Stage::Live { link, sent, .. } => {
                self.is_clean = link.has_acknowledged(*sent);
                if self.is_required && !self.is_clean {
                    self.replay = link.salvage(partition).map(Box::new);
                }
                self.stage = Stage::Unlinked;
            }
            // Nothing was executed since the last time it was known to be clean: requests waited.
            Stage::Comparing { .. } | Stage::Behind { .. } | Stage::Streaming { .. } => {
                self.stage = Stage::Unlinked;
            }
        }
    }
}
