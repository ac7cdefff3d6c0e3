//! Databases of the whole cluster: `SWAPDB`, `FLUSHDB` and `FLUSHALL`.
//!
//! For: proposing a swap and waiting until every partition is served by it; having every partition remove a database,
//! piece by piece.
//! Not here: keys of one call (`command::names`), the stored form (`store::database`), the order of the databases in
//! the map (`korum_protocol::map::databases`).
//!
//! A primary takes a swap over with the map that brings it, partition by partition, each under its lock
//! ([`take_over`]): there is one moment at which a partition changes, wherever its commands come in. The reply comes
//! when all have.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::map::{MapChange, PartitionId, Refusal, Row};
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Rope;
use korum_raft::ProposeError;

use super::batch::Batch;
use super::caller::Caller;
use super::keyless::Asker;
use super::route::Port;
use super::{assemble, everywhere, vacant};
use crate::command::SYNTAX_ERROR;
use crate::command::args::small_integer;
use crate::command::names::NO_SUCH_DATABASE;
use crate::env::Tick;
use crate::env::random::random;
use crate::executor::Effort;
use crate::node::Node;
use crate::store::{Databases, Partition, Scope};

const RESTING: &str = "CLUSTERDOWN a node that is stopped or silent has keys that no other has; start it or KORUM FORGET it, and ask again";
/// How long a swap may take.
const SWAP_WAIT: Duration = Duration::from_secs(5);
/// Longest pause before partitions are asked again.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// Partitions that are emptied between two looks whether others are to get their turn.
const FLUSHED_AT_ONCE: usize = 128;
/// So many such steps share their round trips at most.
const FLUSH_STEPS: usize = 8;
const NOT_IN_CLUSTER: &str = "ERR SWAPDB is not allowed in cluster mode";
const HALF_DONE: &str =
    "UNKNOWN the databases are swapped, but some partitions could not be asked whether they serve it already";

/// A partition's databases have these rooms from now on. What waits there waits for keys of the old rooms: it is sent
/// again.
pub fn take_over(partition: &mut Partition, databases: &Databases) {
    partition.keyspace.databases = databases.clone();
    if let Some(primary) = partition.as_primary_mut() {
        primary.waiting.clear();
    }
}

/// `SWAPDB first second`
pub(super) async fn swap(node: &Arc<Node>, args: &Args<'_>, caller: Caller, reply: &mut ReplyWriter<'_>) {
    if caller.port == Port::Cluster {
        return reply.error(NOT_IN_CLUSTER);
    }
    let (Ok(first), Ok(second)) = (small_integer(&args[1]), small_integer(&args[2])) else {
        let which = if small_integer(&args[1]).is_err() { "first" } else { "second" };
        return reply.error(&format!("ERR invalid {which} DB index"));
    };
    let databases = node.databases();
    let (Some(first), Some(second)) = (databases.find(first.into()), databases.find(second.into())) else {
        return reply.error(NO_SUCH_DATABASE);
    };
    if first == second {
        return reply.ok();
    }
    let until = node.clock().now() + SWAP_WAIT;
    loop {
        let swaps = node.databases().swaps();
        match node.cluster().propose(MapChange::SwapDatabases { first, second, swaps }, SWAP_WAIT).await {
            Ok(epoch) => {
                let _ = node.reached(epoch, SWAP_WAIT).await;
                return if is_served(node, caller, swaps + 1, until).await {
                    reply.ok();
                } else {
                    reply.error(HALF_DONE);
                };
            }
            // Somebody else has swapped two: this swap comes after that one.
            Err(ProposeError::Refused(Refusal::Outdated { at, .. })) if node.clock().now() < until => {
                let _ = node.reached(at, LOOK_AGAIN).await;
            }
            Err(ProposeError::Refused(refusal)) => return reply.error(&format!("ERR {refusal}")),
            Err(error @ ProposeError::Unknown(_)) => return reply.error(&format!("UNKNOWN {error}")),
            Err(error) => return reply.error(&format!("TRYAGAIN {error}; ask again")),
        }
    }
}

/// `FLUSHDB [ASYNC|SYNC]`: some partitions at a time, and each removes a bounded piece of the database at a time, so that
/// nobody waits as long as there are keys. `FLUSHALL [ASYNC|SYNC]`: everything in some partitions at a time. What was
/// there when the command began is gone when it is answered; what was written meanwhile may be. One partition is left out
/// where a transaction has done that there in its place.
pub(super) async fn flush(
    node: &Arc<Node>,
    spec: &CommandSpec,
    args: &Args<'_>,
    except: Option<PartitionId>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut BytesMut,
) {
    if !everywhere::is_flush(args) {
        return ReplyWriter::new(out, caller.version).error(SYNTAX_ERROR);
    }
    // A client that asks each primary would take all for gone, and the keys of a resting node come back with it.
    let is_resting = |row: &Row| row.primary.is_none() && !row.holders.is_empty();
    if caller.port != Port::Client && node.view().table.rows.iter().any(is_resting) {
        let error = if except.is_some() { assemble::UNKNOWN } else { RESTING };
        return ReplyWriter::new(out, caller.version).error(error);
    }
    let all = everywhere::partitions(node, &node.view(), caller).into_iter().filter(|&id| Some(id) != except);
    let mut pieces: VecDeque<(PartitionId, u64)> = all.map(|id| (id, 0)).collect();
    let room = match pieces.front().filter(|_| spec.id == CommandId::FlushDb) {
        Some(&(first, _)) => match room_of(node, caller, first).await {
            Ok(room) => Some(room),
            Err(reply) => return reply.copy_to(out),
        },
        None => None,
    };
    let mut vacant = vacant::find(node, room.map_or(Scope::All, Scope::Room), caller).await;
    if let (None, Some(&(first, _))) = (room, pieces.front()) {
        // Clients that keep what they read hear of each `FLUSHALL`, as from Redis.
        vacant.remove(first.into());
    }
    pieces.retain(|&(id, _)| !vacant.contains(id.into()));
    let mut has_begun = except.is_some();
    while !pieces.is_empty() {
        let (mut batch, began) = (Batch::new(random()), node.clock().now());
        batch.begin_at(node, began);
        batch.open(0..0, caller);
        for _ in 0..FLUSH_STEPS {
            let next: Vec<_> = pieces.drain(..pieces.len().min(FLUSHED_AT_ONCE)).collect();
            everywhere::ask_clear(&mut batch, node, &node.view(), caller, &next, room);
            if pieces.is_empty() || node.clock().now().since(began) >= Effort::MAX {
                break;
            }
        }
        batch.finish(node, &[], node.request_deadline()).await;
        asker.session.written.add_batch(node, &batch);
        let mut reply = Rope::new();
        batch.assemble(&mut reply, |_| None);
        if std::mem::replace(&mut has_begun, true) && assemble::is_down(reply.copied()) {
            return ReplyWriter::new(out, caller.version).error(assemble::UNKNOWN);
        }
        if reply.copied().first() == Some(&b'-') {
            return reply.copy_to(out);
        }
        let left = integers(&reply);
        pieces.extend(left.chunks_exact(2).map(|piece| (piece[0] as PartitionId, piece[1])));
        tokio::task::yield_now().await;
    }
    ReplyWriter::new(out, caller.version).ok();
}

/// The room of the caller's database, so that a swap meanwhile does not turn a flush to another one; else the error reply.
/// Any partition knows of all swaps that were answered, and this node may not yet.
async fn room_of(node: &Arc<Node>, caller: Caller, witness: PartitionId) -> Result<u8, Rope> {
    let until = node.request_deadline();
    while node.clock().now() < until {
        let databases = node.databases();
        let more = databases.swaps() + 1;
        let reply = ask(node, caller, |batch| {
            everywhere::ask_swapped(batch, node, &node.view(), caller, &[witness], more)
        })
        .await;
        match assemble::integer(reply.copied()) {
            Some(0) => return Ok(databases.room(caller.database)),
            Some(_) => node.changed_within(LOOK_AGAIN).await,
            None => return Err(reply),
        }
    }
    Err(b"-TRYAGAIN databases are being swapped; ask again\r\n"[..].into())
}

/// Waits until every partition is served with so many swaps; false if some could not be asked in time.
async fn is_served(node: &Arc<Node>, caller: Caller, swaps: u64, until: Tick) -> bool {
    let all = everywhere::partitions(node, &node.view(), caller);
    loop {
        let reply = ask(node, caller, |batch| {
            everywhere::ask_swapped(batch, node, &node.view(), caller, &all, swaps)
        });
        let count = assemble::integer(reply.await.copied());
        if count == Some(node.store().len() as i64) {
            return true;
        }
        if node.clock().now() >= until {
            return false;
        }
        node.changed_within(LOOK_AGAIN).await;
    }
}

/// The numbers of an array.
pub(super) fn integers(reply: &Rope) -> Vec<u64> {
    let flat = reply.flat();
    let Some((_, elements)) = assemble::array(&flat) else { return Vec::new() };
    let lines = elements.split_inclusive(|&byte| byte == b'\n');
    lines.filter_map(|line| assemble::integer(line).and_then(|number| u64::try_from(number).ok())).collect()
}

/// The reply of a command that asks every partition.
pub(super) async fn ask(node: &Arc<Node>, caller: Caller, open: impl FnOnce(&mut Batch)) -> Rope {
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.open(0..0, caller);
    open(&mut batch);
    batch.finish(node, &[], node.request_deadline()).await;
    let mut reply = Rope::new();
    batch.assemble(&mut reply, |_| None);
    reply
}
