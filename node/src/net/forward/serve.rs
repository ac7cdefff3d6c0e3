//! The other end of a forward connection: runs what peers forward, and answers.
//!
//! For: batches of forwarded requests, answered as soon as each is settled; the goodbye of a node that leaves.
//! Not here: running one frame (`requests`), the frames' form and the sending end (`forward`).

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::peer::piece::{Begun, PIECE_BYTES, SKIPPED, STREAMS_MAX};
use korum_protocol::resp::request::{Parsed, RequestParser};
use korum_protocol::resp::{ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use super::super::front::Write;
use super::super::inflow::scratch_for;
use super::super::peer::{Cutter, Frame, FrameReader, FrameWriter, PeerConnection, PeerError, Tenure};
use super::age::Ages;
use super::answers::{Answer, encode_answers, encode_batch};
use super::requests::Requests;
use super::waiting::Parkings;
use super::{
    CANCEL, EPOCH, EPOCH_SINCE, FRAME_BYTES, GLANCE, GOODBYE, REPLIES, REQUESTS, STAMP, TOLD, WAITING,
    glance, write_or_add, write_piece,
};
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::glance::Glancer;
use crate::dispatch::{Batch, copy_reads, events, track};
use crate::env::random::random;
use crate::executor::Effort;
use crate::node::Node;
use crate::store::Source;
use crate::store::limit::{Arrivals, BRIM_LOOK, Inlet, OUT_OF_MEMORY, Passing, Scratch};

/// Batches that one peer may have waiting here for acknowledgements.
const WAITING_MAX: usize = 4096;
/// Batches that a connection keeps for its next frames: about as many as wait for one round trip.
const SPARE_MAX: usize = 8;
/// Only those of frames up to so many bytes, and with no more room for replies.
const SPARE_BYTES: usize = 8 << 10;
/// About what it takes to let a command wait, or to end that: thousands come at once behind a failover.
const PARKING_EFFORT: Duration = Duration::from_micros(10);
/// Bytes of large replies that wait for a connection before it takes more: most are shared with the store.
const LARGE_REPLIES_BYTES_MAX: usize = 1 << 30;

/// What stands before the requests of a frame: its number, and the kind of caller.
const HEAD_BYTES: usize = size_of::<u64>() + CALLER_BYTES;

/// Serves the other end: runs what peers forward, and answers each batch as soon as it is settled.
pub async fn serve(node: Arc<Node>, connection: PeerConnection, tenure: Tenure) {
    let PeerConnection { mut reader, mut writer, peer } = connection;
    let served = Arc::clone(&node);
    let number = node.clients.tracker.next_connection();
    track::greet(&node, peer.node);
    let (replies, outgoing) = tokio::sync::mpsc::channel::<Rope>(WAITING_MAX);
    let permits = Arc::new(tokio::sync::Semaphore::new(WAITING_MAX));
    let mut departure = node.departure.subscribe();
    let peer_node = peer.node;
    // Moves `replies`, so that the writer ends when everything was answered.
    let read = async move {
        let mut spare: Option<Box<Batch>> = None;
        let (answered, mut returned) = tokio::sync::mpsc::channel(SPARE_MAX);
        let mut glancer = Glancer::new(reader.version());
        let parkings = Parkings::new(&node, peer_node, tenure.clone(), &replies);
        let (mut effort, mut ages) = (Effort::default(), Ages::new(node.clock().now()));
        let mut arrivals = Arrivals::at(&node, Inlet::Forward);
        loop {
            effort.rest().await;
            let frame = reader.buffered().map_err(|error| error.to_string())?;
            while !arrivals.may_grow_to(bytes_of_writes(&reader)).await {
                reader.skip(HEAD_BYTES, is_write);
            }
            arrivals.note(reader.begun().filter(is_write));
            let Some(frame) = frame else {
                let are_held = arrivals.are_held();
                let is_open = tokio::select! {
                    biased;
                    _ = departure.wait_for(|&departs| departs) => false,
                    is_open = reader.fill(), if !are_held => is_open.map_err(|error| error.to_string())?,
                    () = async { tokio::time::sleep(BRIM_LOOK).await }, if are_held => true,
                    () = arrivals.lapse(), if arrivals.count() => true,
                };
                if is_open { continue } else { break }
            };
            if tenure.is_over() {
                return Err("the peer has opened a newer connection".into());
            }
            match frame.kind {
                GLANCE => {
                    let body = glance::answer(&node, &mut glancer, frame.body)?;
                    replies.send(body).await.map_err(|error| error.to_string())?;
                    continue;
                }
                WAITING => {
                    let is_late = ages.comes_late(frame.body.len(), node.clock().now());
                    parkings.begin(frame.body, is_late)?;
                    effort.add(PARKING_EFFORT);
                    continue;
                }
                CANCEL => {
                    parkings.cancel(frame.body)?;
                    effort.add(PARKING_EFFORT);
                    continue;
                }
                STAMP => {
                    ages.note(&frame.body, node.clock().now())?;
                    if !ages.stays_late() {
                        continue;
                    }
                    tracing::warn!(peer = ?peer_node, "all that a node forwards comes too late: it is to connect anew");
                    break;
                }
                TOLD => {
                    run_told(&node, peer.node, number, &frame.body)?;
                    continue;
                }
                _ => {}
            }
            let mut scratch = match room_for(&node, &frame).await {
                Ok(scratch) => scratch,
                Err(why) => {
                    node.discard([frame.body.clone()].into_iter().collect());
                    replies.send(refusal(&frame.body, why)?).await.map_err(|error| error.to_string())?;
                    continue;
                }
            };
            let is_small = frame.body.len() <= SPARE_BYTES;
            let used = spare.take().or_else(|| returned.try_recv().ok());
            let mut batch = used.unwrap_or_else(|| Box::new(Batch::new(random()).within(tenure.clone())));
            let is_late = ages.comes_late(frame.body.len(), node.clock().now());
            let requests = Requests::of(&node, frame, peer.node, |id| is_late || parkings.take_given_up(id))?;
            let is_put_off = requests.is_lengthy();
            if !is_put_off {
                requests.run(&node, &mut batch, None)?;
                // Before the next frame, whose messages would overtake these.
                batch.deliver_told(&node).await;
                effort.add(batch.effort());
                if !batch.is_closed() && batch.is_settled(&node, node.clock().now()) {
                    let bodies = encode_batch(requests.id, &batch);
                    requests.discard(&node);
                    for body in bodies {
                        replies.send(body).await.map_err(|error| error.to_string())?;
                    }
                    batch.put_away(FRAME_BYTES);
                    spare = Some(batch);
                    continue;
                }
            }
            let permit = Arc::clone(&permits).acquire_owned().await.map_err(|error| error.to_string())?;
            if is_put_off || batch.wants_turn() {
                batch.set_patron(parkings.patron(requests.id));
            }
            let (node, replies) = (Arc::clone(&node), replies.clone());
            let answered = (is_small && !batch.is_closed()).then(|| answered.clone());
            tokio::spawn(async move {
                let id = requests.id;
                let bodies =
                    if is_put_off && let Err(reason) = requests.parse_and_run(&node, &mut batch).await {
                        tracing::info!(peer = ?peer_node, %reason, "forwarded requests were not run");
                        encode_answers(id, &[Answer::Unknown])
                    } else {
                        requests.finish(&node, &mut batch, &mut scratch).await;
                        encode_batch(id, &batch)
                    };
                for body in bodies {
                    // A receiver that is gone means that the connection is.
                    let _ = replies.send(body).await;
                }
                if let Some(answered) = answered {
                    batch.put_away(SPARE_BYTES);
                    let _ = answered.try_send(batch);
                }
                drop((permit, scratch));
            });
        }
        drop((parkings, arrivals));
        let _ = permits.acquire_many(WAITING_MAX as u32).await;
        Ok::<(), String>(())
    };
    let write = write_replies(&served, outgoing, &mut writer);
    tokio::pin!(write);
    let result = tokio::select! {
        result = read => match result {
            Ok(()) => write.await,
            Err(reason) => Err(reason),
        },
        result = &mut write => result,
    };
    track::lost(&served, peer.node, number);
    if let Err(reason) = result {
        tracing::info!(peer = ?peer.node, %reason, "forward connection ended");
    }
}

/// Is it a request for which room will be made? A frame that comes in pieces has a single one.
fn is_write(begun: &Begun<'_>) -> bool {
    begun.kind == REQUESTS && begun.front.get(HEAD_BYTES..).and_then(Write::named).is_some()
}

fn bytes_of_writes(reader: &FrameReader) -> usize {
    reader.begun().filter(is_write).map(|begun| begun.total).sum()
}

/// What a frame of requests takes while it runs, or the error that it is answered.
async fn room_for(node: &Arc<Node>, frame: &Frame) -> Result<Scratch, &'static str> {
    let bytes = frame.body.len();
    if frame.kind == SKIPPED {
        Err(OUT_OF_MEMORY)
    } else if bytes > PIECE_BYTES
        && let Some(write) = Write::named(&frame.body[HEAD_BYTES..])
    {
        Box::pin(scratch_for(node, write, bytes, write.scratch(bytes))).await
    } else {
        Ok(Scratch::default())
    }
}

/// The answer to a frame with a single request, which is not run.
fn refusal(mut body: &[u8], why: &str) -> Result<Rope, String> {
    let id = body.try_get_u64().map_err(|error| error.to_string())?;
    let mut reply = Rope::new();
    ReplyWriter::holding(&mut reply, ProtocolVersion::Resp2).error(why);
    Ok(encode_answers(id, &[Answer::Reply(reply)]).swap_remove(0))
}

/// Ends with a goodbye when nobody can reply any more.
async fn write_replies(
    node: &Node,
    mut outgoing: tokio::sync::mpsc::Receiver<Rope>,
    writer: &mut FrameWriter,
) -> Result<(), String> {
    let text = |error: PeerError| error.to_string();
    let (mut large, mut passing) = (Cutter::new(STREAMS_MAX), Passing::new(node));
    let mut told = (writer.version() >= EPOCH_SINCE).then_some(Epoch(0));
    loop {
        if large.is_empty() {
            passing.set(0);
            let Some(body) = outgoing.recv().await else {
                writer.write_parts(GOODBYE, &[]).await.map_err(text)?;
                return writer.flush().await.map_err(text);
            };
            write_reply(node, &mut told, body, writer, &mut large).await.map_err(text)?;
        }
        while large.pending_bytes() < LARGE_REPLIES_BYTES_MAX
            && let Ok(body) = outgoing.try_recv()
        {
            write_reply(node, &mut told, body, writer, &mut large).await.map_err(text)?;
        }
        passing.set(large.own_bytes());
        write_piece(node, writer, &mut large).await.map_err(text)?;
    }
}

/// Writes or keeps a frame of replies, behind this node's epoch if that is later than the one that was `told`; an earlier
/// release is told none.
async fn write_reply(
    node: &Node,
    told: &mut Option<Epoch>,
    body: Rope,
    writer: &mut FrameWriter,
    large: &mut Cutter,
) -> Result<(), PeerError> {
    if let Some(told) = told.as_mut().filter(|told| node.speaking_epoch() > **told) {
        *told = node.speaking_epoch();
        writer.write_parts(EPOCH, &[&told.0.to_be_bytes()]).await?;
    }
    write_or_add(REPLIES, &[], body, writer, large).await
}

/// Does what one frame tells.
fn run_told(node: &Node, peer: NodeId, number: u64, body: &Bytes) -> Result<(), String> {
    let source = if body.len() > PIECE_BYTES { Source::of(body.clone()) } else { Source::none() };
    let mut parser = RequestParser::unlimited();
    let mut start = 0;
    while start < body.len() {
        let Ok(Parsed::Request { consumed }) = parser.parse(&body[start..]) else {
            return Err("malformed requests".into());
        };
        let args = parser.args(&body[start..start + consumed]);
        if !events::take_told(node, &args, &source)
            && !track::take_told(node, peer, number, &args)
            && !copy_reads::take_told(node, &args)
        {
            return Err("a request that cannot be told".into());
        }
        start += consumed;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_will_be_kept_is_taken_for_a_write() {
        let is_one = |kind, request: &str| {
            let front = [&[b'\n'; HEAD_BYTES], request.as_bytes()].concat();
            is_write(&Begun { kind, total: 1 << 20, front: &front })
        };
        assert!(is_one(REQUESTS, "*3\r\n$3\r\nset\r\n$1\r\nk\r\n$999999\r\nv"));
        assert!(!is_one(TOLD, "*3\r\n$3\r\nset\r\n"));
        for request in ["*3\r\n$4\r\nLPOS\r\n", "*3\r\n$4\r\nSREM\r\n", "*3\r\n$2\r\nNO\r\n", "*3\r\n", ""] {
            assert!(!is_one(REQUESTS, request), "{request}");
        }
    }
}
