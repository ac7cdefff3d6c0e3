//! What a primary knows of its partition's other copies, and when it may answer.
//!
//! For: sequencing effects, feeding the copies, and saying which acknowledgements an answer waits for.
//! Pure but for appending to links, which never waits.
//! Not here: how far a copy is (`copies`), what one that is streamed is sent (`feed`), locks, sockets,
//! proposals (`rebalance`), role changes (`transition`).

use std::sync::Arc;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::answer::{Compared, Degree, Standing};
use super::copies::{Copies, PeerCopy, Stage};
use super::credit::Balance;
use super::effect::{Effects, PATCHES_SINCE, REACH_SINCE, Reach};
use super::feed::Feed;
use super::history::History;
use super::link::{Link, Place};
use super::message::{Body, Message, USES_SINCE};
use super::replica::in_order;
pub use super::waits::{Settlement, Waits};
use crate::dispatch::blocking::park::Waiter;
use crate::env::mistake::{Mistake, makes};
use crate::store::parts::Budget;
use crate::store::served::Service;
use crate::store::waiting::Waiting;
use crate::store::{HashPosition, Keyspace};

/// Bytes of one chunk: read under the partition's lock in well under a millisecond.
pub const CHUNK_BYTES: usize = 64 << 10;
/// Bytes of states beyond which a copy is streamed instead of repaired: a repair is read, sent and applied as a
/// whole, in about a millisecond.
const REPAIR_BYTES_MAX: usize = 1 << 20;
/// The same, for the effects that a copy lacks.
const REPAIR_STEPS_MAX: usize = 8192;

/// A primary's side of one partition. What every command looks at stands first.
#[repr(C)]
pub struct Primary {
    /// The epoch at which this node became primary.
    pub era: Epoch,
    /// A cutover that ends this node's primacy is being proposed, in this membership epoch: requests
    /// wait for its outcome.
    pub frozen: Option<Epoch>,
    /// The other copies: all other holders, and the nodes that catch up.
    pub copies: Copies,
    /// Commands that wait for something to come. They are handed back when this ends.
    pub waiting: Waiting<Waiter>,
    /// The membership epoch of the map that this was last brought in line with.
    pub membership_epoch: Epoch,
}

/// What a chunk, a repair or a replay had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// What it was.
    pub what: Piece,
    /// Bytes.
    pub bytes: usize,
    /// Keys.
    pub keys: u64,
    /// Its place on the copy's link.
    pub place: Place,
}

/// What is sent to a copy that is not in step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece {
    /// The state of all that it lacks.
    Repair,
    /// The effects that it lacks.
    Replay,
    /// The first chunk of a stream.
    FirstChunk,
    /// Another chunk.
    NextChunk,
    /// A part of a large collection.
    Part,
}

/// May a request be executed now?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Yes.
    Ready,
    /// Not before a copy has agreed, a link has drained or a cutover has an outcome.
    Wait,
}

impl Primary {
    /// A primary of `era`, with no other copies yet.
    #[must_use]
    pub fn new(era: Epoch) -> Self {
        let membership_epoch = Epoch(0);
        Self { era, frozen: None, membership_epoch, copies: Copies::default(), waiting: Waiting::default() }
    }

    /// May a command be executed now? Writes need every required copy in step, with room on its link;
    /// reads need to know that nothing unacknowledged can be seen, or what to wait for.
    #[must_use]
    #[inline]
    pub fn admits(&self, is_write: bool) -> Admission {
        if self.frozen.is_none() && (!is_write && self.copies.are_settled() || self.are_ready(is_write)) {
            Admission::Ready
        } else {
            Admission::Wait
        }
    }

    fn are_ready(&self, is_write: bool) -> bool {
        let is_ready = |copy: &PeerCopy| match &copy.stage {
            Stage::Live { link, sent, .. } if !link.is_broken() => {
                !is_write || !link.is_full(link.lane_after(*sent))
            }
            Stage::Live { link, sent, .. } => !is_write && link.has_acknowledged(*sent),
            Stage::Unlinked | Stage::Comparing { .. } | Stage::Behind { .. } | Stage::Streaming { .. } => {
                !is_write && copy.is_clean
            }
        };
        self.copies.iter().all(|copy| !copy.is_required || is_ready(copy))
    }

    /// As [`Self::admits`], for keys that expire or are evicted: copies for which that has to wait are marked.
    pub fn ask_to_remove(&mut self) -> bool {
        let is_ready = self.admits(true) == Admission::Ready;
        if !is_ready {
            self.hold_up_unless(|_| true);
        }
        is_ready
    }

    /// Does the credit of short writes stand no worse than this at all required copies?
    #[must_use]
    pub fn has_credit(&self, worst: Balance) -> bool {
        self.copies.iter().all(|copy| match &copy.stage {
            Stage::Live { link, sent, .. } if copy.is_required => {
                link.has_credit(link.lane_after(*sent), worst)
            }
            _ => true,
        })
    }

    /// The links of copies that are to be asked before a write that takes so many bytes there.
    #[must_use]
    pub fn links_to_ask(&self, bytes: usize) -> Vec<Arc<Link>> {
        let copies = self.copies.iter().filter(|copy| copy.is_required || copy.is_fed());
        let links = copies.filter_map(PeerCopy::link);
        links.filter(|link| link.needs_promise(bytes)).cloned().collect()
    }

    /// Does a command have to wait because a required copy is not in step, or its link has no room? Such copies are marked.
    pub fn hold_up_unless(&mut self, has_room: impl Fn(&Link) -> bool) -> bool {
        let holds_up = |copy: &PeerCopy| {
            copy.is_required
                && !matches!(&copy.stage, Stage::Live { link, .. } if !link.is_broken() && has_room(link))
        };
        // Asked first, since `iter_mut` makes readers look at the copies again.
        let waits = self.copies.iter().any(holds_up);
        if waits {
            self.copies.iter_mut().for_each(|copy| copy.has_held_up |= holds_up(copy));
        }
        waits
    }

    /// Numbers the effects of one command and sends them to the copies; who still waits for a group of a stream that they
    /// have removed is handed back. Called under the lock under which they were made.
    pub fn replicate(
        &mut self,
        partition: PartitionId,
        history: &mut History,
        keyspace: &mut Keyspace,
        effects: &Effects,
    ) {
        let (era, first) = (self.era, history.sequence() + 1);
        effects.places().for_each(|place| history.step(place));
        for copy in self.copies.iter_mut() {
            copy.has_held_up = false;
            if copy.is_outrun() {
                // Nothing more is sent until it has come as far as the question.
                copy.ask_again(partition, era, history);
            }
            match &mut copy.stage {
                Stage::Live { link, sent, .. } => {
                    let body = Body::Effects { first, count: effects.count() as u32, bytes: effects.rope() };
                    *sent = link.append_as(&Message { partition, era, body }, effects.may_take_long());
                }
                Stage::Streaming { link, progress, parts } => {
                    Feed { link, partition, era, progress, parts, keyspace }.pass(effects);
                }
                Stage::Unlinked | Stage::Comparing { .. } | Stage::Behind { .. } => {}
            }
        }
        keyspace.keep_parts(|id| self.copies.iter().any(|copy| copy.parts() == Some(id)));
        if !self.waiting.is_empty() {
            effects
                .places()
                .for_each(|place| self.waiting.dismiss_groups(place, |key| keyspace.is_vacant(key)));
        }
    }

    /// Tells the copies how often keys were used, if the report has any.
    pub fn report_uses(&self, partition: PartitionId, report: &Rope) {
        if report.is_empty() {
            return;
        }
        let links =
            self.copies.iter().filter(|copy| copy.is_fed() && !copy.is_outrun()).filter_map(PeerCopy::link);
        for link in links.filter(|link| link.speaks(USES_SINCE)) {
            link.append(&Message { partition, era: self.era, body: Body::Uses { bytes: report } });
        }
    }

    /// Are there copies that want to hear of effects at all?
    #[must_use]
    pub fn is_followed(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Is a copy to be begun at `node`, as a map of this membership epoch wants it? Not if this has taken its role by
    /// another one: a node that is not wanted any more would not answer, and not be asked again when it is wanted anew.
    #[must_use]
    pub fn lacks_copy(&self, node: NodeId, membership_epoch: Epoch) -> bool {
        self.membership_epoch == membership_epoch && self.copies.iter().all(|copy| copy.node != node)
    }

    /// What the next effects may refer to.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let reach = |copy: &PeerCopy| match &copy.stage {
            Stage::Live { link, .. } if link.speaks(REACH_SINCE) => Reach::Partition,
            Stage::Streaming { link, progress, .. } if link.speaks(REACH_SINCE) => progress.reach(),
            _ => Reach::Nothing,
        };
        self.copies.iter().filter(|copy| copy.is_fed()).map(reach).min().unwrap_or(Reach::Partition)
    }

    /// Do all copies that may get the next effects speak [`PATCHES_SINCE`]?
    #[must_use]
    pub fn may_patch(&self) -> bool {
        self.copies.iter().filter_map(PeerCopy::link).all(|link| link.speaks(PATCHES_SINCE))
    }

    /// What an answer that saw the present content has to wait for; adds it to `waits`.
    pub fn settlement(&self, waits: &mut Waits) -> Settlement {
        if makes(Mistake::AnswerBeforeCopies) || self.copies.are_settled() {
            return Settlement::Done;
        }
        let mut settlement = Settlement::Done;
        for copy in self.copies.iter().filter(|copy| copy.is_required) {
            match &copy.stage {
                Stage::Live { link, sent, .. } if link.has_acknowledged(*sent) => {}
                Stage::Live { link, sent, .. } if !link.is_broken() => {
                    waits.add(link, *sent);
                    settlement = settlement.worse(Settlement::Acknowledgements);
                }
                Stage::Unlinked
                | Stage::Comparing { .. }
                | Stage::Behind { .. }
                | Stage::Streaming { .. }
                    if copy.is_clean || makes(Mistake::EarlyHolder) => {}
                Stage::Unlinked
                | Stage::Comparing { .. }
                | Stage::Behind { .. }
                | Stage::Streaming { .. }
                | Stage::Live { .. } => {
                    settlement = Settlement::Agreement;
                    waits.add_open();
                }
            }
        }
        if settlement == Settlement::Done {
            self.copies.note_settled();
        }
        settlement
    }

    /// Before a cutover is proposed that makes a copy a holder, or only puts the holders in order: from now
    /// on answers wait for it, and if the cutover ends this primacy, requests wait for the outcome.
    pub fn offer(&mut self, node: NodeId, membership_epoch: Epoch, offer: Offer) -> Offered {
        if self.membership_epoch != membership_epoch {
            return Offered::No;
        }
        let Some(copy) = self.copies.iter_mut().find(|copy| copy.node == node) else { return Offered::No };
        let is_open = copy.proposed == Some(membership_epoch);
        if !is_open && !copy.is_complete() && !offer.already_holds {
            return Offered::No;
        }
        copy.is_required = true;
        copy.proposed = Some(membership_epoch);
        if offer.ends_my_primacy && !makes(Mistake::NoFreeze) {
            self.frozen = Some(membership_epoch);
        }
        if is_open { Offered::Again } else { Offered::First }
    }

    /// A proposal is decided, or was never made: a copy that it did not make a holder is not waited for
    /// any more, and requests go on unless another proposal is open.
    pub fn withdraw(&mut self, node: NodeId, membership_epoch: Epoch) {
        let of_now = |copy: &&mut PeerCopy| copy.node == node && copy.proposed == Some(membership_epoch);
        if let Some(copy) = self.copies.iter_mut().find(of_now) {
            copy.proposed = None;
            if !copy.is_holder {
                copy.release();
            }
        }
        self.thaw();
    }

    /// Requests go on when no proposal is open whose outcome they could wait for.
    pub fn thaw(&mut self) {
        if self.copies.iter().all(|copy| copy.proposed.is_none()) {
            self.frozen = None;
        }
    }

    /// A copy answered how far it has come. True if it is to be brought up to date now, because answers wait for it.
    #[must_use]
    pub fn compared(&mut self, node: NodeId, on: &Arc<Link>, answer: Compared) -> bool {
        let Some(copy) = self.copies.iter_mut().find(|copy| copy.node == node) else { return false };
        match &copy.stage {
            Stage::Comparing { link, question } if Arc::ptr_eq(link, on) && *question == answer.question => {
                copy.is_new = false;
                match answer.standing {
                    Some(standing) => copy.stage = Stage::Behind { link: Arc::clone(on), standing },
                    None => copy.begin_stream(answer.partition, self.era, on),
                }
                copy.is_required
            }
            Stage::Comparing { link, question } if Arc::ptr_eq(link, on) && *question < answer.question => {
                tracing::warn!(peer = ?node, "a replica answers what it was not asked: connecting anew");
                on.break_off();
                false
            }
            // An answer of an earlier question.
            Stage::Unlinked
            | Stage::Comparing { .. }
            | Stage::Behind { .. }
            | Stage::Streaming { .. }
            | Stage::Live { .. } => false,
        }
    }

    /// Sends a copy that is not in step all that it lacks, or, if that is too much or not known, the next chunk of
    /// a stream. `None` when the copy is not waiting for anything (any more), has to look for room from now on, or
    /// when `fits` says no to the bytes of a chunk or part.
    pub fn catch_up(
        &mut self,
        partition: PartitionId,
        history: &History,
        keyspace: &mut Keyspace,
        node: NodeId,
        budget: Budget,
        fits: impl FnOnce(usize) -> bool,
    ) -> Option<Sent> {
        let era = self.era;
        let copy = self.copies.iter_mut().find(|copy| copy.node == node)?;
        let link = Arc::clone(copy.link().filter(|link| !link.is_broken())?);
        let may_grow = copy.is_required || !link.is_short(Degree::Full);
        match &mut copy.stage {
            Stage::Behind { standing, .. } => {
                let mut states = Rope::new();
                if let Some((body, keys)) = repair(history, keyspace, standing, &mut states)
                    && (may_grow || keys == 0)
                {
                    let place = link.append(&Message { partition, era, body });
                    copy.goes_live(link, place);
                    return Some(Sent { what: Piece::Repair, bytes: states.len(), keys, place });
                }
                let mut effects = Rope::new();
                if let Some((replay, now)) = copy.replay.as_ref().zip(history.position())
                    && !link.is_short(Degree::Overfull)
                    && let Some(body) = replay.between(standing.position, now, &mut effects)
                {
                    let place = link.append_as(&Message { partition, era, body }, true);
                    copy.goes_live(link, place);
                    return Some(Sent { what: Piece::Replay, bytes: effects.len(), keys: 0, place });
                }
                copy.begin_stream(partition, era, &link);
                if copy.may_wait_for_room() {
                    return None;
                }
            }
            // It was begun while clients waited for it.
            Stage::Streaming { .. } if !copy.is_new && !copy.is_required => {
                copy.ask_again(partition, era, history)
            }
            _ => {}
        }
        let Stage::Streaming { progress, parts, .. } = &mut copy.stage else { return None };
        let sent = Feed { link: &link, partition, era, progress, parts, keyspace }.send_next(budget, fits)?;
        copy.streamed_bytes += sent.bytes;
        if progress.next().is_none() {
            let body = Body::Complete { path: history.path().into() };
            let completed = link.append(&Message { partition, era, body });
            copy.goes_live(link, completed);
        }
        Some(sent)
    }
}

/// What brings a copy from where it stands to where this one stands, its states in `states`, and their number;
/// `None` where the backlog does not reach back, or they are too many.
fn repair<'a>(
    history: &History,
    keyspace: &mut Keyspace,
    standing: &mut Standing,
    states: &'a mut Rope,
) -> Option<(Body<&'a Rope>, u64)> {
    let steps = history.since(standing.common).filter(|steps| steps.len() <= REPAIR_STEPS_MAX)?;
    let steps: Vec<HashPosition> = steps.collect();
    let places = in_order(&steps, &standing.ahead);
    let keys = keyspace.read_places(&places, REPAIR_BYTES_MAX, states)?;
    let services = told(keyspace.served.at(&places));
    let body = Body::Repair {
        from: standing.position,
        common: standing.common,
        path: history.path().into(),
        steps,
        ahead: std::mem::take(&mut standing.ahead),
        services,
        bytes: &*states,
    };
    Some((body, keys))
}

/// What is told of the commands that were served.
pub(super) fn told(services: Vec<Service>) -> Vec<Service> {
    if makes(Mistake::ForgottenServices) { Vec::new() } else { services }
}

/// What a cutover would do, beside making its target a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The target is a holder already: only the order changes.
    pub already_holds: bool,
    /// This node will not be the primary after it.
    pub ends_my_primacy: bool,
}

/// May a cutover be proposed?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offered {
    /// No: the copy is not complete, or the map has moved on.
    No,
    /// Yes, once everything is acknowledged.
    First,
    /// The same was proposed already, and its outcome is open: proposing it again adds nothing to what may
    /// happen, and settles it.
    Again,
}
