//! Commands on their way to the node that serves them, and back.
//!
//! For: one ordered connection to each peer, on which the batches of all client connections travel.
//! Not here: what is forwarded and why (`dispatch`).
//! Next: `channel` keeps what is under way, `serve` is the other end, `answers` what comes back, `age` what comes too late.
//!
//! ```text
//! request  id u64 | caller 18 | requests, as RESP           (any number, one after the other)
//! portion  id u64 | caller 18 | bytes u32 | requests         (the same; behind so many bytes of replies none is run)
//! reply    id u64 | first u32 | (status u8 | length u32 | reply)*     (for each request from the first on; in
//!                                                                     several frames when it is much)
//! glance   id u64 | keys                    (`dispatch::glance`; its one reply are their sights)
//! told     requests, as RESP                 (that nobody answers)
//! waiting  id u64 | caller 18 | client u64 | number u64 | resumed u8 | one request, as RESP
//!                                          (of a command that waits; its reply comes when there is one)
//! cancel   id u64, is blocking u8          (of a command that waits: it shall not; its reply comes, or a null;
//!                                           of a batch that is given up: it shall not begin any more)
//! stamp    sent u64 | life u64              (µs: when, since the connection was opened; how long what follows may begin)
//! epoch    epoch u64                        (among replies: of the map by which those behind it may have been made)
//! goodbye  (nothing)                        (the last frame of a node that leaves: what it has not answered by
//!                                           now it has not executed, and it can be sent elsewhere)
//! ```
//! A frame that is longer than a piece is cut, and small ones pass it; so the frames of one batch may arrive in any
//! order, and a batch whose order matters waits for the answers of what must come first. What is told keeps its order.

mod age;
mod answers;
mod channel;
mod glance;
mod requests;
mod serve;
mod waiting;

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use ahash::HashMap;
use bytes::{Buf, Bytes};
use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::peer::piece::{PIECE_BYTES, STREAMS_MAX};
use korum_protocol::rope::Rope;
use rand::RngExt;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use self::age::Stamps;
use self::channel::{Channel, Unsent};
use self::glance::GLANCE_SINCE;
use super::peer::{Backoff, Cutter, FrameReader, FrameWriter, PeerConnection, Purpose, dial};
use crate::config::transfer_time;
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::{events, track};
use crate::env::random::random;
use crate::env::{Clock, Tick};
use crate::node::Node;
use crate::store::limit::Passing;

pub use answers::{Answer, Answers};
pub use glance::Glance;
pub use serve::serve;
pub use waiting::WaitingCall;

/// Frame kind: requests.
const REQUESTS: u8 = 1;
/// Frame kind: replies.
const REPLIES: u8 = 2;
/// Frame kind: all that is answered was answered.
const GOODBYE: u8 = 3;
/// Frame kind: requests that nobody answers.
const TOLD: u8 = 4;
/// Frame kind: a request that may wait.
const WAITING: u8 = 5;
/// Frame kind: a request that waits, also for its turn, shall not any more.
const CANCEL: u8 = 6;
/// Frame kind: keys whose values are told at once, or not at all.
const GLANCE: u8 = 7;
/// Frame kind: requests, and how many bytes of replies their sender has room for.
const PORTION: u8 = 8;
/// The version of the peer protocol from which on that is known.
const PORTION_SINCE: u8 = 21;
/// Frame kind: the sender's clock.
const STAMP: u8 = 9;
/// The version of the peer protocol from which on that is known.
const STAMP_SINCE: u8 = 25;
/// Frame kind: the map of the node that answers.
const EPOCH: u8 = 10;
/// The version of the peer protocol from which on that is known.
const EPOCH_SINCE: u8 = 25;
/// Bytes of a frame of requests or replies, unless it carries a single longer one: it is not cut.
pub const FRAME_BYTES: usize = PIECE_BYTES;
/// Bytes before the requests of a frame, at most.
pub const REQUEST_HEADER_BYTES: usize = size_of::<u64>() + CALLER_BYTES + size_of::<u32>();
/// Longest time between two pieces of an answer that is under way.
const BETWEEN_PIECES: Duration = Duration::from_secs(1);
/// How long the answers of a node that is down in the map are waited for, after its connection is given up.
const LAST_WORDS: Duration = Duration::from_millis(100);

/// Why there are no answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardError {
    /// Nothing was sent, or the other node said that it has not executed it.
    NotSent,
    /// It was sent, and the connection broke or time ran out.
    Unknown,
}

type Outcome = Result<Answers, ForwardError>;

/// How a batch is sent.
#[derive(Clone, Copy, Default)]
pub struct Terms {
    /// Requests behind so many bytes of replies are handed back, if the peer knows of that. Only for a frame that is not cut.
    pub portion: Option<usize>,
    /// To a peer of an earlier version than this it is not sent.
    pub since: u8,
}

/// A batch on its way.
pub struct Pending {
    /// Where it was sent, under which number, and where its answers come.
    sent: Option<(Arc<Channel>, u64, oneshot::Receiver<Outcome>)>,
}

impl Pending {
    /// Waits for the answers until `deadline`, and on while pieces of long ones come; answers that are here are there
    /// also later. Then it is given up: what has not begun of it, or of earlier batches, is handed back. Safe to drop.
    ///
    /// # Errors
    /// When there will be none, or none have come.
    pub async fn wait_until(mut self, clock: &Clock, deadline: Tick) -> Outcome {
        if let Some(outcome) = self.outcome_by(clock, deadline).await {
            return outcome;
        }
        if let Some((channel, id, _)) = self.sent {
            channel.cancel(id, false);
        }
        Err(ForwardError::Unknown)
    }

    /// The same for one that may as well run late: it is not given up, and earlier batches keep their places in line.
    pub async fn answers_by(mut self, clock: &Clock, deadline: Tick) -> Option<Answers> {
        self.outcome_by(clock, deadline).await?.ok()
    }

    async fn outcome_by(&mut self, clock: &Clock, deadline: Tick) -> Option<Outcome> {
        let Some((channel, _, receiver)) = &mut self.sent else { return Some(Err(ForwardError::NotSent)) };
        match receiver.try_recv() {
            Ok(outcome) => return Some(outcome),
            Err(TryRecvError::Closed) => return Some(Err(ForwardError::Unknown)),
            Err(TryRecvError::Empty) => {}
        }
        let latest = deadline + transfer_time(BULK_BYTES_MAX);
        let mut left = deadline.since(clock.now());
        loop {
            let seen = channel.pieces.load(Ordering::Relaxed);
            if let Ok(answers) = tokio::time::timeout(left, &mut *receiver).await {
                return Some(answers.unwrap_or(Err(ForwardError::Unknown)));
            }
            if channel.pieces.load(Ordering::Relaxed) == seen || clock.now() >= latest {
                channel.doubted.notify_one();
                return None;
            }
            left = BETWEEN_PIECES;
        }
    }

    /// Waits until it has any outcome, and no longer than `time`.
    pub async fn wait_at_most(self, time: Duration) {
        if let Some((channel, _, receiver)) = self.sent
            && tokio::time::timeout(time, receiver).await.is_err()
        {
            channel.doubted.notify_one();
        }
    }
}

/// The forward connections to all peers.
#[derive(Default)]
pub struct Forwards {
    by_peer: RwLock<HashMap<NodeId, Arc<Channel>>>,
}

impl Forwards {
    /// No answer on one of these connections rests on a later map than this, as far as those tell.
    #[must_use]
    pub fn answered_by(&self) -> Epoch {
        let channels = self.by_peer.read().unwrap_or_else(PoisonError::into_inner);
        Epoch(channels.values().map(|channel| channel.epoch.load(Ordering::Acquire)).max().unwrap_or(0))
    }

    /// Sends a batch of `count` requests of one kind of caller (`Caller::to_bytes`); never waits.
    #[must_use]
    pub fn send(&self, target: NodeId, caller: [u8; CALLER_BYTES], requests: Rope, count: usize) -> Pending {
        self.send_on(Terms::default(), target, caller, requests, count)
    }

    /// The same on these terms.
    #[must_use]
    pub fn send_on(
        &self,
        Terms { portion, since }: Terms,
        target: NodeId,
        caller: [u8; CALLER_BYTES],
        requests: Rope,
        count: usize,
    ) -> Pending {
        let sent = self.channel(target).filter(|channel| channel.version >= since).and_then(|channel| {
            let (id, receiver) = match portion.filter(|_| channel.version >= PORTION_SINCE) {
                Some(bytes) => {
                    channel.ask(PORTION, &[&caller, &(bytes as u32).to_be_bytes()], requests, count)
                }
                None => channel.ask(REQUESTS, &[&caller], requests, count),
            }?;
            Some((channel, id, receiver))
        });
        Pending { sent }
    }

    /// Is a peer connected that speaks an earlier version?
    #[must_use]
    pub fn has_older(&self, version: u8) -> bool {
        self.by_peer
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .values()
            .any(|channel| channel.version < version)
    }

    fn channel(&self, target: NodeId) -> Option<Arc<Channel>> {
        let channels = self.by_peer.read().unwrap_or_else(PoisonError::into_inner);
        channels.get(&target).filter(|channel| !channel.is_mute.load(Ordering::Relaxed)).cloned()
    }

    /// Sends requests that nobody answers to all peers that are connected; never waits. What does not find room is lost.
    pub fn tell_all(&self, requests: &Rope) {
        let channels = self.by_peer.read().unwrap_or_else(PoisonError::into_inner);
        channels.values().for_each(|channel| channel.tell(requests));
    }

    /// The same for one peer.
    pub fn tell(&self, peer: NodeId, requests: &Rope) {
        let channels = self.by_peer.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(&peer) {
            channel.tell(requests);
        }
    }

    /// The same for advice that peers know `since` a version. It is dropped where much waits already.
    pub fn advise(&self, peer: NodeId, since: u8, request: Rope) {
        if let Some(channel) = self.channel(peer).filter(|channel| channel.version >= since) {
            channel.advise(request);
        }
    }

    /// Asks all peers that are connected for an answer once they have taken what was told to them so far; never waits.
    #[must_use]
    pub fn receipts(&self) -> Vec<Pending> {
        let ask = |channel: &Arc<Channel>| Pending {
            sent: channel.ask_for_receipt().map(|(id, receiver)| (Arc::clone(channel), id, receiver)),
        };
        let channels = self.by_peer.read().unwrap_or_else(PoisonError::into_inner);
        channels.values().filter(|channel| channel.version >= GLANCE_SINCE).map(ask).collect()
    }

    fn open(&self, peer: NodeId, reader: &FrameReader, clock: &Clock) -> Arc<Channel> {
        let channel = Arc::new(Channel::new(reader.version(), reader.pieces(), clock.clone()));
        self.by_peer.write().unwrap_or_else(PoisonError::into_inner).insert(peer, Arc::clone(&channel));
        channel
    }

    fn close(&self, peer: NodeId, channel: &Arc<Channel>) {
        let mut channels = self.by_peer.write().unwrap_or_else(PoisonError::into_inner);
        if channels.get(&peer).is_some_and(|present| Arc::ptr_eq(present, channel)) {
            channels.remove(&peer);
        }
        drop(channels);
        channel.close();
    }
}

/// Keeps a forward connection to one run of a peer for as long as the map shows that run up.
pub async fn keep_forward(node: Arc<Node>, peer: NodeId, incarnation: Incarnation) {
    let mut backoff = Backoff::default();
    while let Some(address) = node.peer_address(peer, incarnation) {
        let (mut opened, wait) = (None, node.config().network.connect_timeout);
        match dial(node.local_peer(), &address, Some(peer), Purpose::Forward, wait).await {
            Ok(PeerConnection { mut reader, mut writer, peer: found })
                if found.incarnation == incarnation =>
            {
                opened = Some(node.clock().now());
                let channel = node.forwards().open(peer, &reader, node.clock());
                events::tell_setting(&node, Some(peer));
                track::greet(&node, peer);
                node.notify_changed();
                let mut replies = std::pin::pin!(read_replies(&node, &channel, &mut reader));
                let has_ended = tokio::select! {
                    _ = write_requests(&node, &channel, &mut writer) => false,
                    _ = &mut replies => true,
                    () = node.until_gone(peer, incarnation) => false,
                    () = glance::until_mute(&node, peer, &channel) => {
                        tracing::warn!(?peer, "a node answers nothing that is forwarded: connecting anew");
                        false
                    }
                };
                node.forwards().close(peer, &channel);
                // A node that leaves is down in the map before its last answers and its goodbye are here.
                if !has_ended {
                    let _ = tokio::time::timeout(LAST_WORDS, replies).await;
                }
                channel.give_up();
                node.suspect(peer, incarnation);
            }
            Ok(_) => {}
            Err(_) => node.suspect(peer, incarnation),
        }
        tokio::time::sleep(backoff.ended(opened, node.clock().now(), random().random())).await;
    }
}

async fn write_requests(
    node: &Node,
    channel: &Channel,
    writer: &mut FrameWriter,
) -> Result<(), super::peer::PeerError> {
    let mut large = Cutter::new(STREAMS_MAX);
    let mut stamps = (channel.version >= STAMP_SINCE).then(|| Stamps::new(channel.opened));
    stamp(node, &mut stamps, node.clock().now(), writer).await?;
    loop {
        let mut is_idle = true;
        while let Some(Unsent { kind, head, requests, sent, .. }) = channel.take_unsent(large.pending_bytes())
        {
            is_idle = false;
            stamp(node, &mut stamps, sent, writer).await?;
            write_or_add(kind, &head, requests, writer, &mut large).await?;
        }
        while !large.holds(TOLD)
            && let Some(Unsent { kind, head, requests, .. }) = channel.take_told()
        {
            is_idle = false;
            write_or_add(kind, &head, requests, writer, &mut large).await?;
        }
        if !large.is_empty() {
            stamp(node, &mut stamps, node.clock().now(), writer).await?;
        }
        if !write_piece(node, writer, &mut large).await? && is_idle {
            channel.appended.notified().await;
        }
    }
}

/// Says, where that is news, that what follows was `sent` then.
async fn stamp(
    node: &Node,
    stamps: &mut Option<Stamps>,
    sent: Tick,
    writer: &mut FrameWriter,
) -> Result<(), super::peer::PeerError> {
    match stamps.as_mut().and_then(|stamps| stamps.due(sent, node.config().limits.request_timeout)) {
        Some(stamp) => writer.write_parts(STAMP, &[stamp.as_flattened()]).await,
        None => Ok(()),
    }
}

/// Writes a small frame, keeps a large one for its turn. Its body is `head` and `rest`.
async fn write_or_add(
    kind: u8,
    head: &[u8],
    mut rest: Rope,
    writer: &mut FrameWriter,
    large: &mut Cutter,
) -> Result<(), super::peer::PeerError> {
    let is_large = head.len() + rest.len() > PIECE_BYTES;
    if !is_large && rest.is_flat() {
        return writer.write_parts(kind, &[head, rest.copied()]).await;
    }
    let mut pieces = rest.take_pieces();
    if !head.is_empty() {
        pieces.push_front(Bytes::copy_from_slice(head));
    }
    if is_large {
        large.add(kind, pieces);
        return Ok(());
    }
    let slices: SmallVec<[&[u8]; 4]> = pieces.iter().map(|piece| &piece[..]).collect();
    writer.write_parts(kind, &slices).await
}

/// Writes a piece of what is large and flushes. False if nothing was large.
async fn write_piece(
    node: &Node,
    writer: &mut FrameWriter,
    large: &mut Cutter,
) -> Result<bool, super::peer::PeerError> {
    let (count, garbage) = large.write_piece(writer).await?;
    writer.flush().await?;
    node.discard(garbage);
    if count > 0 {
        tokio::task::yield_now().await;
    }
    Ok(count > 0)
}

async fn read_replies(node: &Node, channel: &Channel, reader: &mut FrameReader) -> Result<(), String> {
    let mut passing = Passing::new(node);
    loop {
        let Some(frame) = reader.buffered().map_err(|error| error.to_string())? else {
            passing.set(reader.begun().map(|begun| begun.front.len()).sum());
            if reader.fill().await.map_err(|error| error.to_string())? { continue } else { break }
        };
        if frame.kind == GOODBYE {
            channel.hand_back();
            return Ok(());
        }
        let mut body = frame.body;
        if frame.kind == EPOCH {
            let epoch = body.try_get_u64().map_err(|error| error.to_string())?;
            channel.epoch.store(epoch, Ordering::Release);
            continue;
        }
        let id = body.try_get_u64().map_err(|error| error.to_string())?;
        let first = body.try_get_u32().map_err(|error| error.to_string())? as usize;
        let answers = Answers::decode(body).ok_or("malformed replies")?;
        channel.take_answers(id, first, answers)?;
    }
    Ok(())
}
