//! One way to one peer: what this node, as a primary, tells it, and how far it has acknowledged.
//!
//! For: appending messages under a partition's lock, in that order onto the wire, and waiting for
//! acknowledgements by position.
//! Not here: frames (`outbox`), the queue of those who wait (`watermark`), sockets (`session`), what a message says (`message`).
//!
//! A link has two lanes, each an ordered stream with positions of its own: position `n` is the `n`-th message of
//! its lane, and one number acknowledges everything before it in that lane, whatever the partition. Large messages, and
//! those of streams, go to the lane of large ones: its frames are cut into pieces between which small frames pass, and
//! the peer applies them aside, so that what clients wait for does not wait for them. Order holds per
//! partition: while the last message of a partition in the large lane is not acknowledged, its next ones follow it
//! there; and nothing of the large lane begins before the small messages that were appended earlier are taken.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::PartitionId;
use korum_protocol::peer::frame::VERSION;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::rope::Rope;
use tokio::sync::Notify;

use super::answer::{Acknowledged, Degree};
use super::credit::Balance;
use super::message::Message;
use super::outbox::{Outbox, SHARED_FRAME_BYTES, written};
use super::promise::Asker;
use super::replay::Replay;
use super::stopwatch::Stopwatch;
use super::watermark::Watermark;
use crate::env::Tick;
use crate::executor::{lock, worker_number};

/// Pending bytes at which a lane takes no more writes until the peer reads, bytes: several round
/// trips of a fast network, and small beside a node's memory. (A large value that waits is shared with the store,
/// so it takes memory of its own only once it is gone there.)
pub const OUTBOX_BYTES_MAX: usize = 32 << 20;
/// Pending bytes at which copies that nobody waits for are sent no more writes. Above what the others fill a lane to, or no
/// copy could be made while they do.
const OVERFLOW_BYTES: usize = OUTBOX_BYTES_MAX * 3 / 2;
/// A message of so many bytes goes to the large lane, bytes: such a one is cut.
const LARGE_BYTES: usize = PIECE_BYTES;

/// The link broke before the acknowledgement came: what was sent may or may not have arrived.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the link to the replica broke")]
pub struct Broken;

/// The peer acknowledged what it was never sent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the replica acknowledged message {position} of the lane {lane:?}, which was not sent")]
pub struct NotSent {
    lane: Lane,
    position: u64,
}

/// One of the two streams of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Of small messages, in frames that are sent whole.
    Small,
    /// Of large ones and what must not overtake them, in frames that are cut.
    Large,
}

/// Which message of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The lane.
    pub lane: Lane,
    /// The position in it.
    pub position: u64,
}

/// What is kept for each lane.
#[derive(Default)]
struct Track {
    pending: AtomicU64,
    /// The [`Balance`] of short writes in it.
    balance: AtomicU8,
    taken: AtomicU64,
    acknowledged: Watermark,
}

/// Two ordered streams of messages to one run of one peer. Never mended: a new connection is a new link.
pub struct Link {
    /// Who reads this.
    pub peer: NodeId,
    /// Which run of it.
    pub incarnation: Incarnation,
    /// Which link of this node it is, the first being 1; 0 where nobody counts.
    pub number: u64,
    /// The worker that writes and reads its connection, as it does for all links to that run.
    pub worker: usize,
    /// How long acknowledgements of small messages take.
    pub stopwatch: Stopwatch,
    pub(super) asker: Asker,
    large_bytes: usize,
    outbox: Mutex<Outbox>,
    small: Track,
    large: Track,
    appended: Notify,
    closing: Notify,
    written: AtomicU64,
    heard: AtomicU64,
    broken: AtomicBool,
    is_at_brim: AtomicBool,
    /// The [`Degree`] of the peer's shortage; 0 is none.
    shortage: AtomicU8,
    /// Since when that is pressing, or worse; a [`Tick`].
    pressing_since: AtomicU64,
    /// Of the peer protocol.
    version: AtomicU8,
    rechecks: AtomicU64,
    questions: AtomicU64,
}

impl Link {
    /// A fresh link, at position 0 of both lanes.
    #[must_use]
    pub fn new(peer: NodeId, incarnation: Incarnation) -> Self {
        Self::with_large_bytes(peer, incarnation, LARGE_BYTES)
    }

    /// As [`Self::new`], with its number among this node's links.
    #[must_use]
    pub fn numbered(peer: NodeId, incarnation: Incarnation, number: u64) -> Self {
        Self { number, ..Self::new(peer, incarnation) }
    }

    /// As [`Self::new`], with another border between the lanes.
    pub(super) fn with_large_bytes(peer: NodeId, incarnation: Incarnation, large_bytes: usize) -> Self {
        Self {
            peer,
            incarnation,
            number: 0,
            worker: worker_number(),
            stopwatch: Stopwatch::default(),
            asker: Asker::default(),
            large_bytes,
            outbox: Mutex::default(),
            small: Track::default(),
            large: Track::default(),
            appended: Notify::new(),
            closing: Notify::new(),
            written: AtomicU64::new(0),
            heard: AtomicU64::new(0),
            broken: AtomicBool::new(false),
            is_at_brim: AtomicBool::new(false),
            shortage: AtomicU8::new(0),
            pressing_since: AtomicU64::new(0),
            version: AtomicU8::new(VERSION),
            rechecks: AtomicU64::new(0),
            questions: AtomicU64::new(0),
        }
    }

    fn track(&self, lane: Lane) -> &Track {
        match lane {
            Lane::Small => &self.small,
            Lane::Large => &self.large,
        }
    }

    /// Appends one message; returns its place. On a broken link it can only be salvaged, and waiting for
    /// it says so.
    pub fn append(&self, message: &Message<&Rope>) -> Place {
        self.append_as(message, false)
    }

    /// The same; one that `is_lengthy` to apply goes as a large one, however short it is.
    pub fn append_as(&self, message: &Message<&Rope>, is_lengthy: bool) -> Place {
        // Each write to a collection that is being streamed may bring a short message.
        let large_bytes = if message.is_streamed() { SHARED_FRAME_BYTES } else { self.large_bytes };
        let is_large = is_lengthy || message.size() >= large_bytes;
        // Before the lock is taken, for which workers wait: the system may take milliseconds to give so much memory.
        let frame = is_large.then(|| written(message));
        let mut outbox = lock(&self.outbox);
        // The writer does not rest while a small frame waits, and was told of that one.
        let is_told = outbox.bytes(Lane::Small) > 0;
        let place = match frame {
            Some(frame) => outbox.append_frame(message, frame),
            None if message.is_streamed() => outbox.append_large(message),
            None if outbox.follows_large(message.partition, self.acknowledged().large) => {
                let place = outbox.append_large(message);
                outbox.followers_credit.spend(place.position, message.size() as u64);
                place
            }
            None => outbox.append_small(message),
        };
        if is_large && !message.is_streamed() {
            outbox.credit.spend(place.position, message.size() as u64);
        }
        self.note_pending(&outbox);
        drop(outbox);
        if !is_told {
            self.appended.notify_one();
        }
        place
    }

    fn note_pending(&self, outbox: &Outbox) {
        self.small.pending.store(outbox.bytes(Lane::Small) as u64, Ordering::Relaxed);
        self.large.pending.store(outbox.bytes(Lane::Large) as u64, Ordering::Relaxed);
        let small = outbox.small_credit.balance(outbox.bytes(Lane::Small) as u64);
        self.small.balance.store(small as u8, Ordering::Relaxed);
        self.large.balance.store(outbox.followers_credit.balance(0) as u8, Ordering::Relaxed);
    }

    /// Waits until something was appended since [`Self::try_take`] last found nothing. One task only takes.
    pub async fn appended(&self) {
        self.appended.notified().await;
    }

    /// Ends that wait: there is something else to write.
    pub(super) fn wake_writer(&self) {
        self.appended.notify_one();
    }

    /// Takes the next small frame's messages: the position of the last one, and their bytes.
    pub fn try_take(&self) -> Option<(u64, Arc<Rope>)> {
        let mut outbox = self.open_outbox()?;
        let (last, frame) = outbox.take_small()?;
        outbox.small_credit.spend(last, frame.len() as u64);
        self.note_pending(&outbox);
        self.small.taken.store(last, Ordering::Release);
        Some((last, frame))
    }

    /// As [`Self::try_take`], from the large lane: nothing before what it must not overtake was taken.
    pub fn try_take_large(&self) -> Option<(u64, Rope)> {
        let mut outbox = self.open_outbox()?;
        let (last, frame) = outbox.take_large(self.small.taken.load(Ordering::Acquire))?;
        self.note_pending(&outbox);
        self.large.taken.store(last, Ordering::Release);
        Some((last, frame))
    }

    /// Unless the link is broken, which is asked under the lock: its frames may have been salvaged.
    fn open_outbox(&self) -> Option<MutexGuard<'_, Outbox>> {
        Some(lock(&self.outbox)).filter(|_| !self.is_broken())
    }

    /// If it is broken, takes out the effects of a partition that the peer may lack.
    pub(super) fn salvage(&self, partition: PartitionId) -> Option<Replay> {
        self.is_broken().then(|| lock(&self.outbox).salvage(partition))?
    }

    /// A number that no question on this link had before.
    pub fn next_question(&self) -> u64 {
        self.questions.fetch_add(1, Ordering::Relaxed)
    }

    /// Bytes that wait to be written.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.pending_in(Lane::Small) + self.pending_in(Lane::Large)
    }

    /// The same, of one lane.
    #[must_use]
    pub fn pending_in(&self, lane: Lane) -> usize {
        self.track(lane).pending.load(Ordering::Relaxed) as usize
    }

    /// A lane takes no more writes for now.
    #[must_use]
    pub fn is_full(&self, lane: Lane) -> bool {
        self.pending_in(lane) >= OUTBOX_BYTES_MAX
    }

    /// Does the credit of short writes in a lane stand no worse than this?
    #[must_use]
    pub fn has_credit(&self, lane: Lane, worst: Balance) -> bool {
        self.track(lane).balance.load(Ordering::Relaxed) <= worst as u8
    }

    /// A lane holds far more than writes that wait for room bring. One value does not count, however large: else a
    /// stream that comes to it would begin again and again.
    #[must_use]
    pub fn overflows(&self) -> bool {
        let largest = || lock(&self.outbox).largest();
        let over = self.pending_in(Lane::Large).checked_sub(OVERFLOW_BYTES);
        self.pending_in(Lane::Small) >= OVERFLOW_BYTES || over.is_some_and(|over| largest() <= over)
    }

    /// Has the peer room for a large write? If not, [`Self::grant`] tells when it has.
    #[must_use]
    pub fn ask_for_credit(&self) -> bool {
        lock(&self.outbox).credit.ask()
    }

    /// Is the peer to be asked before a write that takes so many bytes there (`promise`)?
    #[must_use]
    pub fn needs_promise(&self, bytes: usize) -> bool {
        let is_covered = lock(&self.outbox).credit.covers(bytes as u64);
        self.asker.is_needed(is_covered)
    }

    /// Has the peer had too much resident for a long write of so many bytes, since a moment ago? [`Self::grant`] tells when
    /// that is over.
    #[must_use]
    pub fn is_paused_for(&self, bytes: usize, now: Tick) -> bool {
        lock(&self.outbox).pause.holds_up(bytes, now)
    }

    /// The same for any at its last word, for those who have no clock.
    #[must_use]
    pub(super) fn was_paused(&self) -> bool {
        lock(&self.outbox).pause.was_on()
    }

    /// The peer grants so many bytes beyond what it has acknowledged. Short writes wait here as copies, so they get no more
    /// than this node can spare itself (`own`). True if writes that wait may go on.
    pub fn grant(&self, credit: Option<u64>, own: Option<u64>, now: Tick) -> bool {
        let (mut outbox, Acknowledged { small, large }) = (lock(&self.outbox), self.acknowledged());
        let balances = || [&self.small, &self.large].map(|track| track.balance.load(Ordering::Relaxed));
        let (before, short) = (balances(), credit.into_iter().chain(own).min());
        outbox.small_credit.renew(small, short);
        outbox.followers_credit.renew(large, short);
        self.note_pending(&outbox);
        let (has_room, has_resumed) = (outbox.credit.renew(large, credit), outbox.pause.note(credit, now));
        has_room || has_resumed || balances() != before
    }

    /// Is no more to be sent of a frame that is cut, by the peer's last word?
    #[must_use]
    pub fn is_at_brim(&self) -> bool {
        self.is_at_brim.load(Ordering::Relaxed)
    }

    /// That is its word now. When it takes more again, [`Self::appended`] ends.
    pub fn note_brim(&self, is_at_brim: bool) {
        if self.is_at_brim() != is_at_brim {
            self.is_at_brim.store(is_at_brim, Ordering::Relaxed);
            self.appended.notify_one();
        }
    }

    /// Its connection speaks this version of the peer protocol. To be said before any answer is read.
    pub(super) fn note_version(&self, version: u8) {
        self.version.store(version, Ordering::Relaxed);
    }

    /// Does it speak this version, or a later one?
    pub(super) fn speaks(&self, version: u8) -> bool {
        self.version.load(Ordering::Relaxed) >= version
    }

    /// Is the peer as short of memory as this, or shorter, by its last word?
    #[must_use]
    pub fn is_short(&self, degree: Degree) -> bool {
        self.shortage.load(Ordering::Relaxed) >= degree as u8
    }

    /// For how long it has said that it is far above its limit; zero if it does not.
    #[must_use]
    pub fn pressing_for(&self, now: Tick) -> Duration {
        let since =
            self.is_short(Degree::Pressing).then(|| Tick(self.pressing_since.load(Ordering::Relaxed)));
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// That is its word now.
    pub fn note_shortage(&self, degree: Option<Degree>, now: Tick) {
        if degree >= Some(Degree::Pressing) && !self.is_short(Degree::Pressing) {
            self.pressing_since.store(now.0, Ordering::Relaxed);
        }
        self.shortage.store(degree.map_or(0, |degree| degree as u8), Ordering::Relaxed);
    }

    /// The lane that a small message goes to whose partition's last one is at `sent`.
    #[must_use]
    pub fn lane_after(&self, sent: Place) -> Lane {
        if self.has_acknowledged(sent) { Lane::Small } else { sent.lane }
    }

    /// Waits until the link is given up.
    pub async fn broken(&self) {
        loop {
            let closing = self.closing.notified();
            if self.is_broken() {
                return;
            }
            closing.await;
        }
    }

    /// The peer has applied the message at `place`, and everything before it about its partition.
    #[must_use]
    pub fn has_acknowledged(&self, place: Place) -> bool {
        self.track(place.lane).acknowledged.position() >= place.position
    }

    /// The last positions that the peer has acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> Acknowledged {
        let [small, large] = [&self.small, &self.large].map(|track| track.acknowledged.position());
        Acknowledged { small, large }
    }

    /// The socket took so many more bytes of the messages behind `before`, of its lane. That is progress only if nothing
    /// before them is owed: a socket takes megabytes for a peer that reads nothing.
    pub fn note_written(&self, before: Place, bytes: usize) {
        if self.has_acknowledged(before) {
            self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// A number that grows whenever the peer acknowledges anything, or takes of what it will acknowledge next: one large
    /// message may be under way for long.
    #[must_use]
    pub fn progress(&self) -> u64 {
        let Acknowledged { small, large } = self.acknowledged();
        small.wrapping_add(large).wrapping_add(self.written.load(Ordering::Relaxed))
    }

    /// The peer said something, were it only that it is still at work.
    pub fn note_heard(&self) {
        self.heard.fetch_add(1, Ordering::Relaxed);
    }

    /// How often it did.
    #[must_use]
    pub fn heard(&self) -> u64 {
        self.heard.load(Ordering::Relaxed)
    }

    /// The last message that was appended to each lane.
    #[must_use]
    pub fn appended_last(&self) -> Acknowledged {
        lock(&self.outbox).last()
    }

    /// Messages that were appended and not yet acknowledged.
    #[must_use]
    pub fn unacknowledged(&self) -> u64 {
        let (last, acknowledged) = (self.appended_last(), self.acknowledged());
        last.small.saturating_sub(acknowledged.small) + last.large.saturating_sub(acknowledged.large)
    }

    /// Everything appended was acknowledged.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.unacknowledged() == 0
    }

    /// Nothing will be acknowledged any more.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.broken.load(Ordering::Acquire)
    }

    /// The peer has applied everything up to these positions: wakes whoever waited for that.
    ///
    /// # Errors
    /// When that was never sent; then nothing is acknowledged.
    pub fn acknowledge(&self, acknowledged: Acknowledged) -> Result<(), NotSent> {
        let both = [(Lane::Small, acknowledged.small), (Lane::Large, acknowledged.large)];
        for (lane, position) in both {
            if position > self.track(lane).taken.load(Ordering::Acquire) {
                return Err(NotSent { lane, position });
            }
        }
        lock(&self.outbox).acknowledge(acknowledged);
        for (lane, position) in both {
            self.track(lane).acknowledged.raise(position);
        }
        Ok(())
    }

    /// The connection is gone: wakes everyone who waits.
    pub fn break_off(&self) {
        self.broken.store(true, Ordering::Release);
        self.recheck();
        self.appended.notify_one();
        self.closing.notify_waiters();
    }

    /// Wakes everyone who waits, to look again: what they wait for may no longer be asked of this peer.
    pub fn recheck(&self) {
        // Counted first: who registers after its lane was cleared sees the count.
        self.rechecks.fetch_add(1, Ordering::AcqRel);
        self.small.acknowledged.wake_all();
        self.large.acknowledged.wake_all();
    }

    /// How often everyone was asked to look again. To be read under the lock of the partition whose answer waits,
    /// before [`Self::wait`]: what was asked in between is not missed then.
    #[must_use]
    pub fn rechecks(&self) -> u64 {
        self.rechecks.load(Ordering::Acquire)
    }

    /// Waits until the message at `place` is acknowledged. Safe to drop.
    ///
    /// # Errors
    /// When the link broke first, or `recheck` asked to look again since there were `rechecks`.
    pub async fn wait(&self, place: Place, rechecks: u64) -> Result<(), Broken> {
        let is_in_vain = || self.is_broken() || self.rechecks() != rechecks;
        self.track(place.lane).acknowledged.wait(place.position, is_in_vain).await.then_some(()).ok_or(Broken)
    }
}

#[cfg(test)]
#[path = "link_tests.rs"]
mod tests;
