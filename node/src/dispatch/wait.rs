//! `WAIT`: how many replicas have this connection's writes?
//!
//! For: the answer of Redis in both modes. A strong write was on all holders before it was answered, so nothing
//! is left to wait for; after weaker ones, the partitions that were written since the last one are asked.
//! Not here: what a write waits for by itself (`finish`), what was written where (`written`).
//! Rule: a primary that has taken over cannot vouch for what the one before it has answered, so that is an error, once.

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Rope;

use super::batch::Batch;
use super::caller::Caller;
use super::keyless::Asker;
use super::route::Port;
use super::written::Written;
use super::{assemble, everywhere};
use crate::command::server;
use crate::env::Tick;
use crate::env::random::random;
use crate::net::clients::Unblock;
use crate::net::session::Session;
use crate::node::Node;

/// Longest pause before the copies are counted again.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// The answer behind a failover, in place of a count.
const LOST: &str = "UNKNOWN a primary has failed, and may have lost writes of this connection; read them, or write them again";

/// Runs `WAIT numreplicas timeout`. Dropping it only ends the wait.
pub(super) async fn run(
    node: &Arc<Node>,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let (wanted, limit) = match server::wait(*args) {
        Ok(wanted) => wanted,
        Err(text) => return reply.error(&text),
    };
    let until = limit.map(|limit| node.clock().now() + limit);
    // It was meant for an earlier command, which ended by itself.
    let _ = asker.client.take_unblock();
    node.clients.begin_wait(asker.client);
    let (mut count, mut counted_in) = (0, None);
    loop {
        let epoch = node.view_guard().map.epoch;
        if counted_in.replace(epoch) != Some(epoch) || asker.session.written.has_open() {
            let Some(counted) = copies(node, caller, &mut asker.session.written, until).await else {
                reply.error(LOST);
                break;
            };
            count = counted;
        }
        let is_over = until.is_some_and(|until| node.clock().now() >= until);
        let unblocked = asker.client.take_unblock();
        if unblocked == Some(Unblock::Error) {
            reply.error(Unblock::ERROR);
            break;
        }
        if count >= wanted || is_over || unblocked.is_some() {
            reply.integer(count);
            break;
        }
        let left = until.map_or(LOOK_AGAIN, |until| until.since(node.clock().now()));
        node.changed_within(LOOK_AGAIN.min(left)).await;
    }
    node.clients.end_wait(asker.client);
}

/// The same in a transaction, where it does not wait, as in Redis.
pub(super) fn at_once(node: &Node, args: &Args<'_>, session: &Session, reply: &mut ReplyWriter<'_>) {
    let view = node.view();
    match server::wait(*args) {
        Ok(_) if view.map.epoch < answered_by(node) || session.written.may_be_lost(node, &view) => {
            reply.integer(0)
        }
        Ok(_) => reply.integer(known_copies(node, &view, &session.written)),
        Err(text) => reply.error(&text),
    }
}

/// Replicas that have everything this connection wrote, in the partition that has the fewest. `None` if some of it may be
/// lost, which is forgotten then.
async fn copies(node: &Arc<Node>, caller: Caller, written: &mut Written, until: Option<Tick>) -> Option<i64> {
    let soon = node.request_deadline();
    let (open, deadline) = (Vec::from_iter(written.open()), until.map_or(soon, |it| it.min(soon)));
    let are_settled = !open.is_empty() && are_settled(node, caller, &open, deadline).await;
    let is_present = node.reached(answered_by(node), deadline.since(node.clock().now())).await.is_some();
    // Only now: that answer may be a new primary's.
    let view = node.view();
    if written.forget_lost(node, &view) {
        return None;
    }
    if !is_present {
        return Some(0);
    }
    if are_settled {
        written.settle();
    }
    let count = known_copies(node, &view, written);
    if count > 0 {
        written.note_copied();
    }
    Some(count)
}

/// The same as far as that is known without asking.
fn known_copies(node: &Node, view: &View, written: &Written) -> i64 {
    let known = written.open().map(|id| acknowledged(node, view, id)).chain(fewest(view, written.settled()));
    known.min().or_else(|| fewest(view, 0..node.store().len() as PartitionId)).unwrap_or(0)
}

/// Holders beside the primary, in the partition that has the fewest.
fn fewest(view: &View, partitions: impl Iterator<Item = PartitionId>) -> Option<i64> {
    // All replica sets are of one size.
    let looks = if view.map.holders.is_empty() { 1 } else { usize::MAX };
    let others = partitions.take(looks).map(|id| view.row(id).holders.len().saturating_sub(1));
    others.min().map(|count| count as i64)
}

/// Whether all writes to these partitions are on all their holders, by the deadline.
async fn are_settled(node: &Arc<Node>, caller: Caller, partitions: &[PartitionId], deadline: Tick) -> bool {
    let caller = Caller { port: Port::Client, is_strong: true, ..caller };
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.open(0..0, caller);
    everywhere::ask(&mut batch, node, &node.view(), caller, partitions);
    batch.finish(node, &[], deadline).await;
    let mut reply = Rope::new();
    batch.assemble(&mut reply, |_| None);
    assemble::integer(reply.copied()).is_some()
}

/// The latest map by which a primary has answered: an earlier one shows holders that it has given up, and runs that have failed.
fn answered_by(node: &Node) -> Epoch {
    node.forwards().answered_by().max(node.speaking_epoch())
}

/// Copies that have everything, in the order in which they would take over, up to the first that has not; as far as this
/// node knows: nothing of another node's partitions, or of one that is occupied.
fn acknowledged(node: &Node, view: &View, id: PartitionId) -> i64 {
    // A partition takes over before the map that says why is in force.
    if view.row(id).primary != Some(node.id()) {
        return 0;
    }
    let Some(partition) = node.store().lock_unless_occupied(id) else { return 0 };
    let copies = partition.as_primary().map_or(&[][..], |primary| &primary.copies[..]);
    let has_all = |holder: &&NodeId| {
        copies.iter().any(|copy| copy.node == **holder && copy.is_required && copy.is_acknowledged())
    };
    view.row(id).holders.iter().skip(1).take_while(has_all).count() as i64
}
