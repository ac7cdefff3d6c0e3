//! The other end of a replication link: what a peer, as a primary, says is applied here and acknowledged.
//!
//! For: frames, each lane in its order, and the answers to them.
//! Not here: what a message does (`replica`), the primary's end (`session`).
//!
//! Small frames are applied as they are read: clients wait for their acknowledgement. Those of the large lane are applied
//! aside, on the thread that gives way, while small ones go on. No partition has messages under way in both lanes, except
//! that a large frame may follow small ones (`link`); so a large one is handed over when all before it are applied.
//!
//! A partition that is always being written stays in the large lane after its stream. So short writes of that lane are
//! applied as small frames are, as long as nothing is aside.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::{Row, View};
use korum_protocol::peer::piece::PIECE_BYTES;
use smallvec::SmallVec;
use tokio::time::MissedTickBehavior;

use super::answer::{Acknowledged, Answer, Compared, MIDDLING_ONLY, SHORTAGE_SINCE};
use super::aside::Aside;
use super::effect::Effect;
use super::message::{self, Body, HEADER_BYTES, Message};
use super::promise::Pledge;
use super::replica::{self, Refused, Strings};
use super::session::{ANSWER, DEMAND, LARGE_MESSAGES, MESSAGES, VERDICT};
use crate::admin::stats::Counter;
use crate::executor::{let_others_go_first, worker_number};
use crate::net::peer::{FrameReader, FrameWriter, PeerConnection, PeerError, Tenure};
use crate::node::Node;
use crate::store::keyspace::seconds;
use crate::store::limit::{Arrivals, BRIM_LOOK, Coming, Inlet, Scratch};
use crate::store::row::AT_ONCE;
use crate::store::{Garbage, Partition, Source, Store, near};

/// Short items take up to about so many times as much in the store as in a message.
pub const STORED_TIMES: usize = 2;
/// How long a replica waits for its map to reach a frame's epoch: several elections.
const MAP_WAIT: Duration = Duration::from_secs(3);
/// How often a replica that is busy with a frame, or waits for the map that the frame names, says that it is there.
pub const SIGN_OF_LIFE: Duration = Duration::from_millis(200);
/// How often a replica that was short of memory says whether it still is.
const STILL_SHORT: Duration = Duration::from_millis(10);
/// Frames of writes in the large lane that are applied as those of the small one, bytes: twice what is sent together.
const SHORT_BYTES: usize = 32 << 10;
/// Longest effects that are read once more for their first key, bytes: beside longer ones finding it costs little.
const WARMED_BYTES_MAX: usize = 4 << 10;
/// Bytes applied before other tasks of the thread get their turn: a fraction of a millisecond of work.
const APPLY_BYTES: usize = 64 << 10;
/// So many bytes more are counted for each further effect of one command: those change items of a collection.
const ITEM_BYTES: usize = 128;

/// Applies what the peer says, and acknowledges it, until the connection ends.
pub async fn follow(node: Arc<Node>, mut connection: PeerConnection, tenure: Tenure) {
    let sender = connection.peer.node;
    if let Err(reason) = follow_frames(&node, &mut connection, &tenure).await {
        tracing::info!(peer = ?sender, %reason, "stopped following a peer's stream");
    }
    node.suspect(sender, connection.peer.incarnation);
}

async fn follow_frames(
    node: &Arc<Node>,
    connection: &mut PeerConnection,
    tenure: &Tenure,
) -> Result<(), String> {
    let sender = connection.peer.node;
    let text = |error: PeerError| error.to_string();
    let (applier, applier_tenure) = (Arc::clone(node), tenure.clone());
    let mut aside = Aside::begin(node.executor(), move |body| {
        let (node, tenure) = (Arc::clone(&applier), applier_tenure.clone());
        async move { apply_frame(&node, sender, &tenure, body, true).await }
    });
    let mut last = Acknowledged::default();
    let (mut was_short, mut were_held) = (false, false);
    let [mut signs_of_life, mut still_short] = [SIGN_OF_LIFE, STILL_SHORT].map(tokio::time::interval);
    signs_of_life.set_missed_tick_behavior(MissedTickBehavior::Delay);
    still_short.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut arrivals = Arrivals::at(node, Inlet::Copy);
    // A primary that has known this node only as overfull would send the same on its next connection.
    let mut had_room = false;
    let mut pledge = Pledge::default();
    let (mut compared, mut is_due) = (Vec::new(), false);
    loop {
        // Frames that are already here are acknowledged together.
        while let Some(frame) = connection.reader.buffered().map_err(text)? {
            node.stats.of(worker_number()).add(Counter::ReplicationBytesIn, frame.body.len() as u64);
            while frame.kind == LARGE_MESSAGES && has_to_wait(node, &frame.body, &aside) {
                let applied =
                    with_signs_of_life(node, sender, aside.applied(), &mut connection.writer, last).await?;
                last.large = applied.told(&mut compared);
                is_due = true;
            }
            if !node.is_overfull() {
                had_room = true;
            } else if had_room && frame.kind != DEMAND && floods(node, &frame.body, 0) {
                return Err("maxmemory leaves no room for what is written to copies that catch up".into());
            }
            match frame.kind {
                LARGE_MESSAGES if aside.is_busy() || !is_short_write(node.store(), &frame.body) => {
                    is_due |= note_arrivals(&connection.reader, &mut pledge, &mut arrivals);
                    let coming = (frame.body.len() > PIECE_BYTES).then(|| {
                        pledge.hand_over();
                        Coming::new(node, frame.body.len())
                    });
                    aside.take(frame.body, coming);
                }
                // A short write of the large lane is in its order here too, since nothing is aside.
                MESSAGES | LARGE_MESSAGES => {
                    let applying = apply_frame(node, sender, tenure, frame.body, false);
                    let applied =
                        with_signs_of_life(node, sender, applying, &mut connection.writer, last).await?;
                    let lane = if frame.kind == MESSAGES { &mut last.small } else { &mut last.large };
                    *lane = applied.told(&mut compared);
                    is_due = true;
                }
                DEMAND => pledge.hear(node, &frame.body).map_err(|error| error.to_string())?,
                kind => return Err(format!("unexpected frame of kind {kind}")),
            }
        }
        while let Some(applied) = aside.applied_already() {
            last.large = applied?.told(&mut compared);
            is_due = true;
        }
        is_due |= note_arrivals(&connection.reader, &mut pledge, &mut arrivals);
        let come = arrivals.come();
        pledge.note(last.large, come);
        // The primary is told, and this end reads on: what is evicted for this node comes the same way.
        let are_held = !pledge.has_room() && arrivals.are_held();
        is_due |= are_held != std::mem::replace(&mut were_held, are_held);
        if is_due {
            let compared = std::mem::take(&mut compared);
            let is_at_brim = !pledge.has_room() && node.is_at_brim();
            was_short = answer(node, sender, &mut connection.writer, last, is_at_brim, compared)
                .await
                .map_err(text)?;
        }
        is_due = tokio::select! {
            biased;
            verdict = pledge.verdict(come.is_some()) => {
                connection.writer.send(VERDICT, &verdict).await.map_err(text)?;
                true
            }
            is_open = connection.reader.fill() => {
                if !is_open.map_err(text)? {
                    return Ok(());
                }
                false
            }
            applied = aside.applied(), if aside.is_busy() => {
                last.large = applied?.told(&mut compared);
                true
            }
            // Shortage and credit change with what others send.
            _ = signs_of_life.tick() => aside.is_busy() || node.live.maxmemory() > 0,
            _ = still_short.tick(), if was_short || pledge.is_making() => true,
            () = async { tokio::time::sleep(BRIM_LOOK).await }, if are_held => false,
            () = arrivals.lapse(), if come.is_some() => true,
        };
    }
}

/// Counts the long frames that have begun; true if room is missing for a new one.
fn note_arrivals(reader: &FrameReader, pledge: &mut Pledge, arrivals: &mut Arrivals) -> bool {
    if reader.begun().next().is_some() {
        pledge.hand_over();
    }
    arrivals.note(reader.begun())
}

/// Tells the peer how far this node has come; true if it has no room for more.
async fn answer(
    node: &Node,
    sender: NodeId,
    writer: &mut FrameWriter,
    acknowledged: Acknowledged,
    is_at_brim: bool,
    compared: Vec<Compared>,
) -> Result<bool, PeerError> {
    let (shortage, credit) = (node.shortage(sender), node.credit());
    let answer = Answer { acknowledged, shortage, credit, is_at_brim, compared };
    writer.send(ANSWER, &answer.encode(writer.version())).await?;
    let pauses = credit.is_some_and(|bytes| bytes <= MIDDLING_ONLY);
    Ok((shortage.is_some() || pauses || is_at_brim) && writer.version() >= SHORTAGE_SINCE)
}

/// Waits for a frame to be applied, and tells the peer meanwhile that this node is at work.
async fn with_signs_of_life(
    node: &Node,
    sender: NodeId,
    applying: impl Future<Output = Result<Applied, String>>,
    writer: &mut FrameWriter,
    last: Acknowledged,
) -> Result<Applied, String> {
    tokio::pin!(applying);
    loop {
        tokio::select! {
            biased;
            applied = &mut applying => return applied,
            () = tokio::time::sleep(SIGN_OF_LIFE) => {
                let sign = answer(node, sender, writer, last, node.is_at_brim(), Vec::new());
                sign.await.map_err(|error| error.to_string())?;
            }
        }
    }
}

/// A frame that was applied.
struct Applied {
    /// The position of its last message.
    last: u64,
    compared: Vec<Compared>,
}

impl Applied {
    /// Adds its comparisons to an answer; returns the position that the answer acknowledges.
    fn told(mut self, compared: &mut Vec<Compared>) -> u64 {
        compared.append(&mut self.compared);
        self.last
    }
}

/// The view in force, once it is as new as this.
async fn view_of(node: &Node, epoch: Epoch) -> Result<Arc<View>, &'static str> {
    node.reached(epoch, MAP_WAIT).await.ok_or("this node's map does not follow")?;
    Ok(node.view())
}

/// Has this frame to wait for one that is aside? Nothing is read meanwhile: so not for room while that one may need
/// evictions, which come the same way.
fn has_to_wait(node: &Node, body: &[u8], aside: &Aside<Applied>) -> bool {
    aside.is_full() || aside.is_busy() && !node.evicts_ahead() && floods(node, body, aside.waiting_bytes())
}

/// Is there no room for this frame `beside` so many bytes, and does it write to a copy that nobody waits for? No credit
/// bounds such writes: tens of megabytes may be behind it, which go with the connection.
fn floods(node: &Node, body: &[u8], beside: usize) -> bool {
    if !node.is_flooded_by(beside + body.len()) {
        return false;
    }
    let (view, mut messages) = (node.view(), body.get(HEADER_BYTES..).unwrap_or_default());
    let catches_up = |row: &Row| row.replica_set.contains(&node.id()) && !row.holders.contains(&node.id());
    std::iter::from_fn(|| message::decode(&mut messages).ok()).any(|Message { partition, body, .. }| {
        matches!(body, Body::Effects { .. } | Body::Passing { .. } | Body::Part { .. })
            && u32::from(partition) < view.map.partitions
            && catches_up(view.row(partition))
    })
}

/// Is this frame in the large lane only because it had to follow a larger one, or a chunk, of its partition?
fn is_short_write(store: &Store, body: &[u8]) -> bool {
    let first = body.get(HEADER_BYTES..).map(|mut messages| message::decode(&mut messages));
    body.len() <= SHORT_BYTES
        && matches!(first, Some(Ok(first)) if !first.is_streamed() && !is_lengthy(store, &first))
}

fn is_lengthy(store: &Store, message: &Message<&[u8]>) -> bool {
    let partition =
        (usize::from(message.partition) < store.len()).then(|| store.lock_unless_occupied(message.partition));
    partition.flatten().is_none_or(|partition| replica::is_lengthy(&partition.keyspace, message))
}

/// Brings nearer what a row of short writes at the front of `messages` will touch; returns the bytes behind them.
fn warm(store: &Store, view: &View, mut messages: &[u8]) -> usize {
    let mut wanted = SmallVec::<[_; AT_ONCE]>::new();
    while wanted.len() < AT_ONCE
        && let Ok(Message { partition, body: Body::Effects { mut bytes, .. }, .. }) =
            message::decode(&mut messages)
        && u32::from(partition) < view.map.partitions
        && bytes.len() <= WARMED_BYTES_MAX
        && let Some(key) = Effect::decode(&mut bytes).ok().and_then(|effect| effect.key())
    {
        near::fetch(view.row(partition), size_of::<Row>());
        store.fetch_for_any(partition, true);
        wanted.push((partition, store.position(key)));
    }
    store.warm(&wanted, true);
    messages.len()
}

/// `is_aside`: on the thread that gives way.
async fn apply_frame(
    node: &Arc<Node>,
    sender: NodeId,
    tenure: &Tenure,
    body: Bytes,
    is_aside: bool,
) -> Result<Applied, String> {
    let mut input = &body[..];
    let mut compared = Vec::new();
    // One that came in pieces is an allocation of its own.
    let mut source = if body.len() > PIECE_BYTES { Source::of(body.clone()) } else { Source::none() };
    let header = (input.try_get_u64(), input.try_get_u64());
    let (Ok(epoch), Ok(last)) = header else { return Err("truncated frame".into()) };
    let mut view = view_of(node, Epoch(epoch)).await?;
    let mut left_before_pause = APPLY_BYTES;
    let mut garbage = Garbage::default();
    let (mut cold_bytes, second) = (input.len(), seconds(node.clock().wall_ms()));
    while !input.is_empty() {
        let before = input.len();
        if before <= cold_bytes {
            cold_bytes = warm(node.store(), &view, input);
        }
        let message = message::decode(&mut input).map_err(|error| error.to_string())?;
        if u32::from(message.partition) >= view.map.partitions {
            return Err("no such partition".into());
        }
        // A primary speaks as soon as it takes its role, before its own map is in force for routing.
        if message.era > view.map.epoch {
            view = view_of(node, message.era).await?;
        }
        let is_large = before - input.len() > PIECE_BYTES;
        let mut _scratch = Scratch::default();
        if is_large {
            let Strings { kept, removed_bytes, index_bytes } = replica::strings(&message);
            let ranges: Vec<_> = kept
                .into_iter()
                .filter_map(|string| source.position(string).map(|at| at..at + string.len()))
                .collect();
            if !ranges.iter().any(|range| Source::shares(range.len(), body.len())) {
                let stored = STORED_TIMES * (before - input.len() - removed_bytes) + index_bytes;
                _scratch = Scratch::without_turn(node, stored).await;
            }
            // A member that moves is copied when it has left its old room.
            if removed_bytes < ranges.iter().map(Range::len).sum() {
                source.copy_out(ranges.into_iter()).await;
            }
        }
        let (store, id) = (node.store(), message.partition);
        let takes_long = !message.is_streamed() && (is_large || is_aside && is_lengthy(store, &message));
        let received = loop {
            let mut receive = |partition: &mut Partition| {
                let row = view.row(id);
                partition.keyspace.tick(second);
                (!tenure.is_over()).then(|| {
                    replica::receive(partition, node.id(), sender, row, &message, &source, &mut garbage)
                })
            };
            let received = if takes_long {
                store.hold_for_long(store.occupy(id).await, |partition| receive(partition))
            } else {
                receive(&mut *store.lock_in_turn(id).await)
            };
            match received.ok_or("the peer has opened a newer connection")? {
                // Roles change before the view does: the copy may have been given up by a map that no longer wants it.
                Err(Refused::NotFollowing(_)) if view.map.epoch < node.speaking_epoch() => {
                    view = view_of(node, node.speaking_epoch()).await?;
                }
                received => break received,
            }
        };
        compared.extend(received.map_err(|error| error.to_string())?);
        let row = view.row(id);
        // A move can wait; a copy that is missing, or that clients wait for, cannot.
        if message.is_streamed()
            && row.holders.len() >= row.replica_set.len()
            && !row.holders.contains(&node.id())
        {
            let_others_go_first();
        }
        let items = if let Body::Effects { count, .. } = message.body { count.saturating_sub(1) } else { 0 };
        let used = before - input.len() + items as usize * ITEM_BYTES;
        left_before_pause = left_before_pause.saturating_sub(used);
        if left_before_pause == 0 {
            left_before_pause = APPLY_BYTES;
            tokio::task::yield_now().await;
        }
    }
    drop(source);
    garbage.add_buffer(body);
    node.discard(garbage);
    Ok(Applied { last, compared })
}
