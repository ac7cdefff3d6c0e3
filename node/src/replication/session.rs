//! The task at a primary's end of a replication link.
//!
//! For: writing what was appended to a link, and reading acknowledgements.
//! Not here: what an acknowledgement releases (`link`), the other end (`follow`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::rope::Rope;
use rand::RngExt;
use smallvec::SmallVec;
use tokio::time::{Instant, timeout_at};

use super::answer::Answer;
use super::link::{Lane, Link, Place};
use super::message::HEADER_BYTES;
use super::promise::PROMISE_SINCE;
use crate::admin::stats::Counter;
use crate::env::random::random;
use crate::executor::worker_number;
use crate::net::peer::{Backoff, Cutter, FrameReader, FrameWriter, PeerConnection, Purpose, dial};
use crate::node::Node;

/// Short frames of the large lane that are written before other tasks have their turn, bytes: in one of theirs they may append
/// hundreds of kilobytes.
const TURN_BYTES: usize = 1 << 20;
/// Frame kind: messages of a primary.
pub(super) const MESSAGES: u8 = 1;
/// Frame kind: messages of a primary that came by the large lane.
pub(super) const LARGE_MESSAGES: u8 = 3;
/// Frame kind: acknowledgement and answers of a replica.
pub(super) const ANSWER: u8 = 2;
/// Frame kind: a primary asks for room, or needs it no more (`promise`).
pub(super) const DEMAND: u8 = 4;
/// Frame kind: whether a replica has that room.
pub(super) const VERDICT: u8 = 5;
/// However full a replica is, it gets a piece within this part of `replica-timeout`: else it would seem to make no progress.
const HELD_PART: u32 = 4;
/// After so many times `replica-timeout` in silence a link is given up: in one of them this node may have stood still itself.
const MUTE_TIMEOUTS: u32 = 2;
/// That is taken to be so long at least: several signs of life.
const MUTE_LOOK_MIN: Duration = Duration::from_secs(1);

/// Keeps a link to one run of a peer for as long as the map shows that run up.
pub async fn keep_link(node: Arc<Node>, peer: NodeId, incarnation: Incarnation) {
    let (mut backoff, mut has_warned) = (Backoff::default(), false);
    while let Some(address) = node.peer_address(peer, incarnation) {
        let (mut opened, wait) = (None, node.config().network.connect_timeout);
        match dial(node.local_peer(), &address, Some(peer), Purpose::Replication, wait).await {
            Ok(connection) if connection.peer.incarnation == incarnation => {
                opened = Some(node.clock().now());
                let link = Arc::new(Link::numbered(peer, incarnation, node.links().next_number()));
                node.links().open(&node, &link);
                run_link(&node, &link, connection).await;
                link.break_off();
                node.links().close(&node, &link);
                node.suspect(peer, incarnation);
            }
            Ok(_) => {}
            Err(error) => {
                if error.is_lasting() && !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%address, %error, "no connection with another node of the cluster");
                }
                tracing::debug!(?peer, %error, "cannot open the replication link");
                node.suspect(peer, incarnation);
            }
        }
        tokio::time::sleep(backoff.ended(opened, node.clock().now(), random().random())).await;
    }
}

/// Serves one connection until it ends or the map no longer shows that run up.
async fn run_link(node: &Arc<Node>, link: &Arc<Link>, connection: PeerConnection) {
    let PeerConnection { mut reader, mut writer, .. } = connection;
    link.note_version(writer.version());
    if link.speaks(PROMISE_SINCE) {
        link.asker.open();
    }
    let result = tokio::select! {
        result = write_messages(node, link, &mut writer) => result,
        result = read_answers(node, link, &mut reader) => result,
        () = node.until_gone(link.peer, link.incarnation) => Ok(()),
        () = link.broken() => Ok(()),
        () = until_mute(node, link) => Err("nothing is heard of the peer".into()),
    };
    if let Err(reason) = result {
        tracing::info!(peer = ?link.peer, %reason, "replication link ended");
    }
}

/// Waits until the peer has owed something for long, and said nothing. When its network is back, the system would send that
/// again only after up to two minutes (`TCP_RTO_MAX`); a new connection is there at once.
async fn until_mute(node: &Node, link: &Link) {
    let (mut seen, mut mute) = (None, 0);
    while mute < MUTE_TIMEOUTS {
        let look = node.config().cluster.replica_timeout.max(MUTE_LOOK_MIN);
        tokio::time::sleep(look).await;
        let signs = (!link.is_settled()).then(|| (link.heard(), link.progress()));
        mute = if signs.is_some() && signs == seen { mute + 1 } else { 0 };
        seen = signs;
    }
}

async fn write_messages(node: &Arc<Node>, link: &Arc<Link>, writer: &mut FrameWriter) -> Result<(), String> {
    let text = |error: crate::net::peer::PeerError| error.to_string();
    // One after the other, as their positions say.
    let mut large = Cutter::new(1);
    let mut written = Place { lane: Lane::Small, position: 0 };
    let (mut large_written, mut large_last) = (Place { lane: Lane::Large, position: 0 }, 0);
    let (mut held_until, mut in_turn) = (None, 0);
    loop {
        let small = link.try_take();
        let is_idle = small.is_none();
        if let Some((last, messages)) = small {
            let count = HEADER_BYTES + messages.len();
            let header = header(node, last);
            let slices: SmallVec<[&[u8]; 4]> = [&header[..]].into_iter().chain(messages.slices()).collect();
            writer.write_parts(MESSAGES, &slices).await.map_err(text)?;
            link.note_written(written, count);
            node.stats.of(worker_number()).add(Counter::ReplicationBytesOut, count as u64);
            written.position = last;
            link.stopwatch.sent(last, node.clock());
        }
        if let Some(body) = link.asker.take_unsent() {
            writer.write_parts(DEMAND, &[&body]).await.map_err(text)?;
        }
        if large.is_empty()
            && let Some((last, messages)) = link.try_take_large()
        {
            large.add(LARGE_MESSAGES, frame_body(node, last, messages));
            large_written.position = std::mem::replace(&mut large_last, last);
        }
        // The first piece tells the replica how much room it has to make.
        held_until = (large.has_begun() && link.is_at_brim()).then(|| {
            held_until.unwrap_or_else(|| Instant::now() + node.config().cluster.replica_timeout / HELD_PART)
        });
        held_until = held_until.filter(|&until| Instant::now() < until);
        if !large.is_empty() && held_until.is_none() {
            let (count, garbage) = large.write_piece(writer).await.map_err(text)?;
            node.discard(garbage);
            link.note_written(large_written, count);
            node.stats.of(worker_number()).add(Counter::ReplicationBytesOut, count as u64);
            in_turn += count;
            if count >= PIECE_BYTES || in_turn >= TURN_BYTES {
                in_turn = 0;
                tokio::task::yield_now().await;
            }
        } else if is_idle {
            writer.flush().await.map_err(text)?;
            match held_until {
                Some(until) => timeout_at(until, link.appended()).await.unwrap_or_default(),
                None => link.appended().await,
            }
        }
        writer.flush().await.map_err(text)?;
    }
}

fn header(node: &Node, last: u64) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    let mut room = &mut header[..];
    // Read after the messages were taken: not older than any map that made this node say them.
    room.put_u64(node.speaking_epoch().0);
    room.put_u64(last);
    header
}

fn frame_body(node: &Node, last: u64, mut messages: Rope) -> VecDeque<Bytes> {
    let mut pieces = messages.take_pieces();
    pieces.push_front(Bytes::copy_from_slice(&header(node, last)));
    pieces
}

async fn read_answers(node: &Arc<Node>, link: &Arc<Link>, reader: &mut FrameReader) -> Result<(), String> {
    while let Some(frame) = reader.read().await.map_err(|error| error.to_string())? {
        link.note_heard();
        if frame.kind == VERDICT {
            link.asker.hear(&frame.body).map_err(|error| error.to_string())?;
            continue;
        }
        let Answer { acknowledged, shortage, credit, is_at_brim, compared } =
            Answer::decode(&frame.body, reader.version()).map_err(|error| error.to_string())?;
        let now = node.clock().now();
        link.note_brim(is_at_brim);
        // Before whoever waits for the acknowledgement goes on: it may have made the room itself.
        node.limit.peers.heard(link, acknowledged, shortage, now);
        let has_compared = !compared.is_empty();
        for answer in compared {
            node.compared(link, answer);
        }
        link.acknowledge(acknowledged).map_err(|error| error.to_string())?;
        link.stopwatch.acknowledged(acknowledged.small, node.clock());
        if link.grant(credit, node.credit(), now) || has_compared {
            node.notify_changed();
        }
    }
    Ok(())
}
