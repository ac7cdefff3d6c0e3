//! Messages on their way to those who listen, at this node and at all others.
//!
//! For: `PUBLISH` and `SPUBLISH` in a batch, handing what was published to every node that is up, and `PUBSUB` for the
//! whole cluster.
//! Not here: who listens at this node (`net::pubsub`), what one node answers (`command::pubsub`), waiting for
//! what scripts have published (`receipts`), thousands of subscriptions at once (`subscriptions`), what nobody waits for
//! (`events`).
//!
//! A message goes to every other node as the request that it came in; there it is handed to those who listen and is
//! not sent on. Order: what one connection publishes is handed over in its order, at every node. A message never
//! overtakes a command before it: whoever reads a key because of it sees what was written before. At most once: what
//! may have been taken by a node is not sent to it again.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::command::{CommandId, CommandSpec, Group};
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::reply::encode_header;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use super::assemble::integer;
use super::batch::Batch;
use super::caller::Caller;
use super::keyless::Asker;
use super::parts::Combine;
use super::route::{NOT_SERVED, Port, Route, moved, route};
use super::transaction::{self, Transaction};
use crate::admin::stats::Counter;
use crate::command::unit::put_word;
use crate::command::{Later, pubsub};
use crate::env::Tick;
use crate::executor::{aside_if, worker_number};
use crate::net::forward::{Answer, Answers, FRAME_BYTES, ForwardError, REQUEST_HEADER_BYTES};
use crate::net::herald::{Fanout, Place, wait_at};
use crate::net::pubsub::{Message, Topic};
use crate::node::Node;

/// How long a publisher waits for other nodes: as long as a node may be silent before it is marked down, and a little
/// more. What has not answered by then is not counted.
pub(super) const PEERS_WAIT: Duration = Duration::from_secs(1);
/// Pause before a node whose connection is not open, or takes no more, is tried again.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// For so long messages are handed over before others get the thread. Behind each such turn some listeners are written to.
const TURN: Duration = Duration::from_millis(2);
/// Lists of channels of so many bytes take a millisecond to unite.
const UNITED_BYTES_MAX: usize = 32 << 10;
const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// A message of a batch that other nodes have not got yet.
pub(super) struct Published {
    pub command: usize,
    pub message: Message,
    pub stage: Stage,
    /// The reply counts those at other nodes too.
    pub is_counted: bool,
}

/// How far a message has come at this node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It stands behind a command that is under way.
    Held,
    /// It waits only for another turn.
    Due,
    /// Those who listen here have it.
    Delivered,
}

/// Runs a command of the family that was opened last in `batch`.
pub(super) fn run(
    batch: &mut Batch,
    node: &Arc<Node>,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
) {
    let hub = &node.clients.hub;
    match pubsub::subscription(spec.id) {
        Some((topic, true)) => {
            if topic == Topic::Shard
                && caller.port == Port::Cluster
                && !is_here(batch, node, view, args, caller)
            {
                return;
            }
            let start = batch.out.mark();
            pubsub::subscribe(*args, topic, hub, asker.client, &mut batch.reply(caller.version));
            // A map that came in force meanwhile has not seen the subscription.
            let newer = node.view();
            let has_changed =
                topic == Topic::Shard && caller.port == Port::Cluster && newer.map.epoch != view.map.epoch;
            if has_changed && !matches!(route_of(&newer, node, args, caller), Route::Here(_)) {
                for name in args.tail(1).iter() {
                    hub.unsubscribe(asker.client, topic, name);
                }
                batch.out.truncate(start);
                is_here(batch, node, &newer, args, caller);
            } else {
                asker.session.is_pushing = !asker.session.is_executing;
            }
        }
        Some((topic, false)) => {
            // In the reply, since what came before it stands before it, and nothing comes after it.
            let mut confirmations = BytesMut::new();
            let reply = &mut ReplyWriter::new(&mut confirmations, caller.version);
            pubsub::unsubscribe(*args, topic, hub, asker.client, reply);
            if !asker.session.is_executing {
                batch.take_messages(asker);
                asker.session.is_pushing = true;
            }
            batch.out.extend_from_slice(&confirmations);
        }
        None => match spec.id {
            CommandId::Publish => batch.publish(node, view, false, args, caller),
            CommandId::SPublish => {
                if caller.port != Port::Cluster || is_here(batch, node, view, args, caller) {
                    batch.publish(node, view, true, args, caller);
                }
            }
            _ => pubsub::pubsub(spec, *args, hub, &mut batch.reply(caller.version)),
        },
    }
}

fn route_of(view: &View, node: &Node, args: &Args<'_>, caller: Caller) -> Route {
    let last =
        if args.get(0).is_some_and(|name| name.eq_ignore_ascii_case(b"spublish")) { 2 } else { args.len() };
    route(view, node.id(), caller.port, (1..last).map(|at| slot_of(&args[at])))
}

/// Whether this node serves the slot of these shard channels; else the reply says who does.
fn is_here(batch: &mut Batch, node: &Node, view: &View, args: &Args<'_>, caller: Caller) -> bool {
    let route = route_of(view, node, args, caller);
    let mut reply = batch.reply(caller.version);
    match route {
        Route::Here(_) => return true,
        Route::Moved(slot, primary) => reply.error(&moved(view, slot, primary, caller.with_tls)),
        Route::CrossSlot => reply.error(CROSS_SLOT),
        Route::Forward(..) | Route::Down(_) | Route::Elsewhere => reply.error(NOT_SERVED),
    }
    false
}

impl Batch {
    /// Publishes for the command opened last: here at once, if nothing before it is under way and the batch has not run for
    /// long, and at other nodes when the batch is finished.
    pub(super) fn publish(
        &mut self,
        node: &Node,
        view: &View,
        is_shard: bool,
        args: &Args<'_>,
        caller: Caller,
    ) {
        let has_others = caller.port != Port::Forwarded && others(node, view).next().is_some();
        let is_unsettled = !self.waits.is_empty() || self.receipts.are_needed();
        let is_late = self.has_tasks() || caller.port != Port::Forwarded && is_unsettled;
        if !has_others && !is_late && !node.clients.hub.has_listeners(is_shard) {
            return self.reply(caller.version).integer(0);
        }
        let (channel, payload) = (self.means.source.keep(&args[1]), self.means.source.keep(&args[2]));
        let message = Message { is_shard, channel, payload };
        let ((began, _), fanout) = (self.timed, node.fanout().waiting_at(&mut self.behind_listeners));
        let (stage, count) = if is_late {
            (Stage::Held, 0)
        } else if fanout.now.since(began) >= TURN {
            // To end the batch instead would cost a write to each listener for every few messages.
            (Stage::Due, 0)
        } else {
            (Stage::Delivered, deliver(node, &message, fanout))
        };
        if !has_others && stage == Stage::Delivered {
            return self.reply(caller.version).integer(count);
        }
        self.last().combine = Combine::Sum(count);
        let (command, is_counted) = (self.commands.len() - 1, caller.port == Port::Client);
        self.published.push(Published { command, message, stage, is_counted });
    }

    /// What waits for the client stands before the reply of the command opened last.
    pub(super) fn take_messages(&mut self, asker: &Asker<'_>) {
        if let Some(outbox) = asker.client.outbox() {
            outbox.take(usize::MAX, &mut self.out);
        }
    }

    /// Something was published that is not everywhere yet.
    #[must_use]
    pub fn has_published(&self) -> bool {
        !self.published.is_empty()
    }

    /// A subscription must not get what was published before it, and one that ends must get it: so the batch ends
    /// before such a command. So it does before one that may send messages itself, which go out at once: a script, and a
    /// write while events are told.
    #[must_use]
    pub fn ends_before(&self, spec: &CommandSpec, queued: &Transaction) -> bool {
        let runs_script =
            || spec.group == Group::Scripting || spec.id == CommandId::Exec && queued.has_script();
        let has_events = || self.effects.notices.wants_any() && transaction::writes(spec, queued);
        let listens_anew = || {
            pubsub::subscription(spec.id).is_some() || matches!(spec.id, CommandId::Reset | CommandId::Hello)
        };
        self.has_published() && (listens_anew() || runs_script() || has_events())
    }

    /// Leaves a place for the reply of the command opened last. Its task is never sent, so its partition means nothing.
    fn answer_later(&mut self, spec: &'static CommandSpec, later: Later) {
        self.means.later = Some(later);
        self.put_off(spec, 0);
    }

    /// Adds what other nodes have counted.
    pub(super) fn count_receivers(&mut self, published: &[Published], counts: &[i64]) {
        for (it, count) in published.iter().zip(counts) {
            if let Combine::Sum(sum) = &mut self.commands[it.command].combine {
                *sum = sum.saturating_add(*count);
            }
        }
    }

    /// Hands over what is left of the messages that another node has sent.
    pub async fn deliver_told(&mut self, node: &Node) {
        if self.has_published() {
            let published = std::mem::take(&mut self.published);
            let counts = deliver_rest(node, &published, &mut self.behind_listeners).await;
            self.count_receivers(&published, &counts);
        }
    }

    /// Runs a command of the family that another node has sent: for this node only.
    pub(super) fn run_told(
        &mut self,
        node: &Node,
        view: &View,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        caller: Caller,
    ) {
        match spec.id {
            CommandId::Publish => self.publish(node, view, false, args, caller),
            CommandId::SPublish => self.publish(node, view, true, args, caller),
            id if pubsub::subscription(id).is_some() => {
                self.reply(caller.version).error("ERR subscriptions are not forwarded");
            }
            _ => match pubsub::long_list(spec, *args, &node.clients.hub, caller.version) {
                None => pubsub::pubsub(spec, *args, &node.clients.hub, &mut self.reply(caller.version)),
                Some(list) => self.answer_later(spec, list),
            },
        }
    }
}

/// Hands a message to those who listen at this node; how many.
pub(super) fn deliver(node: &Node, message: &Message, mut fanout: Fanout<'_>) -> i64 {
    let delivered = node.clients.hub.deliver(message, &mut fanout);
    if delivered.overruns > 0 {
        node.stats.of(worker_number()).add(Counter::OutputOverruns, delivered.overruns as u64);
    }
    delivered.receivers as i64
}

/// The same for each message that was not handed over yet; the thread's other tasks get their turns in between. The publisher
/// may be given a `place` to wait at.
async fn deliver_rest(node: &Node, published: &[Published], place: &mut Option<Place>) -> Vec<i64> {
    let (mut counts, mut began, mut is_long) = (vec![0; published.len()], node.clock().now(), false);
    for (it, count) in published.iter().zip(&mut counts).filter(|(it, _)| it.stage != Stage::Delivered) {
        if it.stage == Stage::Due && !is_long || node.clock().now().since(began) >= TURN {
            tokio::task::yield_now().await;
            (began, is_long) = (node.clock().now(), true);
        }
        let fanout = node.fanout().waiting_at(place);
        // Else the same first listeners would be written to in every turn.
        *count = deliver(node, &it.message, if is_long { fanout.all_in_line() } else { fanout });
    }
    if is_long {
        *place = node.heralds.place();
    }
    counts
}

/// Hands over what was not yet, here and at all other nodes that are up. For each message, how many received it: at
/// other nodes if those are counted, and here if it was not delivered before.
///
/// Dropping it in between means that some nodes do not get the rest.
pub(super) async fn spread(node: &Node, published: &[Published]) -> Vec<i64> {
    let mut place = None;
    let mut counts = deliver_rest(node, published, &mut place).await;
    let until = node.clock().now() + PEERS_WAIT;
    let (mut first, has_others) = (0, others(node, &node.view()).next().is_some());
    while has_others && first < published.len() {
        let (body, count) = frame(&published[first..]);
        for answers in tell(node, &body, count, until).await {
            for (at, answer) in (first..).zip(answers) {
                if let Answer::Reply(reply) = answer
                    && published[at].is_counted
                {
                    counts[at] = counts[at].saturating_add(integer(reply.copied()).unwrap_or(0));
                }
            }
        }
        first += count;
    }
    wait_at(place).await;
    counts
}

/// The requests of as many messages as fit in a frame, at least one; how many.
fn frame(published: &[Published]) -> (Rope, usize) {
    let mut body = Rope::new();
    let mut count = 0;
    for it in published {
        let message = &it.message;
        // More than the headers take.
        let size = message.channel.len() + message.payload.len() + 64;
        if count > 0 && body.len() + size > FRAME_BYTES - REQUEST_HEADER_BYTES {
            break;
        }
        encode(message, &mut body);
        count += 1;
    }
    (body, count)
}

/// Appends the request that publishes a message.
pub(super) fn encode(message: &Message, out: &mut Rope) {
    let name: &'static [u8] = if message.is_shard { b"SPUBLISH" } else { b"PUBLISH" };
    encode_header(b'*', 3, out.copied_mut());
    let mut writer = ReplyWriter::holding(out, ProtocolVersion::Resp2);
    writer.bulk(name);
    writer.bulk_held(&message.channel);
    writer.bulk_held(&message.payload);
}

/// Other nodes that are up.
pub(super) fn others<'v>(node: &Node, view: &'v View) -> impl Iterator<Item = NodeId> + use<'v> {
    let me = node.id();
    view.map.nodes.iter().filter(move |(id, record)| **id != me && record.is_up()).map(|(id, _)| *id)
}

/// Sends requests to all other nodes that are up; the answers of those that gave them in time. What is sent next
/// stands behind these everywhere.
async fn tell(node: &Node, requests: &Rope, count: usize, until: Tick) -> Vec<Answers> {
    let caller = Caller { marks_access: false, ..Caller::plain(Port::Forwarded) };
    let mut open: Vec<NodeId> = others(node, &node.view()).collect();
    let mut gathered = Vec::with_capacity(open.len());
    loop {
        let send =
            |&peer: &NodeId| (peer, node.forwards().send(peer, caller.to_bytes(), requests.clone(), count));
        let sent: Vec<_> = open.iter().map(send).collect();
        open.clear();
        for (peer, pending) in sent {
            match pending.wait_until(node.clock(), until).await {
                Ok(answers) => gathered.push(answers),
                // It may come to be reached, or to be marked down.
                Err(ForwardError::NotSent) => open.push(peer),
                Err(ForwardError::Unknown) => {}
            }
        }
        if open.is_empty() || node.clock().now() >= until {
            return gathered;
        }
        node.changed_within(LOOK_AGAIN).await;
        let view = node.view();
        open.retain(|peer| view.map.is_up(*peer));
    }
}

/// `PUBSUB …`: of this node on the cluster port, of all nodes on the client port.
pub(super) async fn ask(
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    out: &mut Rope,
) {
    let version = caller.version;
    let is_local = caller.port != Port::Client || spec.id == CommandId::PubSubHelp;
    let lists = pubsub::lists(spec);
    if is_local || lists && args.len() > 3 {
        return out.append(&ask_here(node, spec, args, version).await);
    }
    let mut request = Rope::new();
    encode_header(b'*', args.len(), request.copied_mut());
    for word in args.iter() {
        put_word(word, &mut request);
    }
    let mine = ask_here(node, spec, args, ProtocolVersion::Resp2).await;
    let told = tell(node, &request, 1, node.clock().now() + PEERS_WAIT).await;
    let mut replies = vec![mine];
    for answer in told.into_iter().flatten() {
        if let Answer::Reply(answer) = answer {
            replies.push(answer);
        }
    }
    if !lists {
        return pubsub::added_up(spec, *args, replies, &mut ReplyWriter::holding(out, version));
    }
    let are_many = replies.iter().map(Rope::len).sum::<usize>() > UNITED_BYTES_MAX;
    let unite = move || {
        let mut names = BytesMut::new();
        pubsub::united(replies, &mut ReplyWriter::new(&mut names, version));
        names.freeze()
    };
    out.push(aside_if(are_many, unite).await);
}

/// `PUBSUB …` of this node alone.
async fn ask_here(node: &Node, spec: &CommandSpec, args: &Args<'_>, version: ProtocolVersion) -> Rope {
    if let Some(list) = pubsub::long_list(spec, *args, &node.clients.hub, version) {
        return aside_if(true, move || list.write()).await;
    }
    let mut reply = Rope::new();
    pubsub::pubsub(spec, *args, &node.clients.hub, &mut ReplyWriter::holding(&mut reply, version));
    reply
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use korum_protocol::resp::request::{Parsed, RequestParser};

    use super::*;

    #[test]
    fn messages_are_put_into_frames_in_order() {
        let published: Vec<Published> = [10usize, 200_000, 100_000, 5, 1 << 20, 7]
            .iter()
            .enumerate()
            .map(|(at, &size)| Published {
                command: at,
                message: Message {
                    is_shard: at == 3,
                    channel: Bytes::from(at.to_string()),
                    payload: vec![b'x'; size].into(),
                },
                stage: Stage::Delivered,
                is_counted: true,
            })
            .collect();
        let mut first = 0;
        let mut counts = Vec::new();
        while first < published.len() {
            let (body, count) = frame(&published[first..]);
            assert!(count == 1 || body.len() + REQUEST_HEADER_BYTES <= FRAME_BYTES);
            let bytes = body.into_bytes();
            let mut parser = RequestParser::unlimited();
            let mut at = 0;
            for it in &published[first..first + count] {
                let Ok(Parsed::Request { consumed }) = parser.parse(&bytes[at..]) else {
                    panic!("a request")
                };
                let args = parser.args(&bytes[at..at + consumed]);
                assert_eq!(args.len(), 3);
                assert_eq!(&args[0] == b"SPUBLISH", it.message.is_shard);
                assert_eq!((&args[1], &args[2]), (&it.message.channel[..], &it.message.payload[..]));
                at += consumed;
            }
            assert_eq!(at, bytes.len());
            counts.push(count);
            first += count;
        }
        assert_eq!(counts, [2, 2, 1, 1]);
    }
}
