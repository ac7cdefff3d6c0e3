//! Caches of clients, over the cluster: reads that are kept, changes that are told.
//!
//! For: noting what a client that keeps its reads is about to read, and telling the nodes whose clients may have what
//! a command has changed.
//! Not here: whose caches they are (`net::tracking`), the commands (`command::tracking`).
//!
//! ```text
//! told to all nodes    TRACK on|off request              tell me of changes, or do not any more
//! told back            TRACKED request                   from now on all is told through this connection
//! told                 INVALIDATE key …                  these have changed; without keys: everything may have
//! told                 CHANGED client key …              a client of yours has changed these, and need not be told
//! ```
//! A node asks when its first client begins, and again on each new connection. `TRACKED` stands in the stream of what
//! is told, so whatever is executed behind it is told behind it. When that stream ends, nothing is sure any more.
//! It asks to stop when it is told something and has no such client, however the last one has gone.

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::command::{CommandId, CommandSpec, Flags, Group, key_positions};
use korum_protocol::id::NodeId;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::encode_request;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use super::caller::{Caller, Spared};
use crate::command::slate::Slate;
use crate::command::tracking::Options;
use crate::command::tracking::Outcome;
use crate::net::clients::Client;
use crate::net::session::Session;
use crate::net::tracking::table::Bounds;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::store::database::split;

/// How often a node with such clients looks whether it still has its lease.
const LOOK: Duration = Duration::from_millis(100);
/// Looks after which other nodes are asked again whether they tell.
const ASK_AGAIN: u64 = 10;
/// A node that has not answered so often may have told of changes that never came; once, it may only have been busy.
const UNANSWERED_MAX: u32 = 2;

pub(super) fn request(words: &[&[u8]]) -> Rope {
    let mut out = Rope::new();
    encode_request(words, out.copied_mut());
    out
}

/// What is told when nobody knows which keys have changed.
pub fn everything() -> Rope {
    request(&[b"INVALIDATE"])
}

/// To be called before a command of a client that keeps its reads is run, wherever that is: who changes one of its keys
/// afterwards finds the client noted.
pub fn before(
    node: &Node,
    spec: &CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    session: &mut Session,
    client: &Client,
) {
    let Some(options) = &mut session.tracking else { return };
    // A transaction may have `CLIENT CACHING` among its commands.
    let keeps = options.keeps() || spec.id == CommandId::Exec && session.transaction.is_mixed();
    options.is_keeping = keeps;
    if !spec.full_name.starts_with("client|") && spec.id != CommandId::Multi {
        options.is_marked = false;
    }
    if !keeps {
        return;
    }
    let reader = Reader::of(node, client, caller, *options);
    if spec.id == CommandId::Exec {
        let Some(reads) = session.transaction.reads() else { return reader.note_unknown() };
        let mut parser = RequestParser::unlimited();
        for (spec, request) in reads {
            reader
                .note(spec, &parser.whole(&request).expect("a request that was parsed before it was queued"));
        }
    } else if spec.group == Group::Scripting {
        // With one key it may read any of that slot. Without keys it reads none, or says so (`before_unnamed`).
        if key_positions(spec, args).is_ok_and(|mut keys| keys.next().is_some()) {
            reader.note_unknown();
        }
    } else if spec.flags.contains(Flags::READONLY) {
        reader.note(spec, args);
    }
}

/// The same for a script that has named no key, and is about to run on a slot all the same.
pub(super) fn before_unnamed(node: &Node, caller: Caller, session: &Session, client: &Client) {
    if let Some(options) = session.tracking.filter(|options| options.is_keeping) {
        Reader::of(node, client, caller, options).note_unknown();
    }
}

/// A client that keeps what it is about to read.
struct Reader<'a> {
    node: &'a Node,
    client: &'a Client,
    reads_copies: bool,
    hears_all: bool,
}

impl<'a> Reader<'a> {
    fn of(node: &'a Node, client: &'a Client, caller: Caller, options: Options) -> Self {
        Self { node, client, reads_copies: caller.reads_copies, hears_all: options.is_broadcast }
    }

    /// Will this node hear of every later change?
    fn is_sure(&self) -> bool {
        let node = self.node;
        node.is_leased() && node.clients.tracker.is_sure(&node.view_guard(), node.id())
    }

    fn note(&self, spec: &CommandSpec, args: &Args<'_>) {
        let (node, Ok(keys)) = (self.node, key_positions(spec, args)) else { return };
        let bounds = Bounds {
            keys: node.live.tracking_table_max_keys(),
            bytes: node.config().limits.beside_keys_bytes(),
        };
        let keys = keys.map(|at| &args[at]);
        // A copy may answer with a value whose change was told already.
        let is_own = |key| {
            let view = node.view_guard();
            view.row(view.partition_of_slot(slot_of(key))).primary == Some(node.id())
        };
        let is_current = !self.reads_copies || keys.clone().all(is_own);
        let is_sure = || is_current && self.is_sure();
        node.clients.tracker.reads(self.client, keys, is_sure, self.hears_all, bounds, &mut node.fanout());
    }

    /// Nobody knows which keys: unless it hears of all, everything is outdated behind the reply.
    fn note_unknown(&self) {
        if self.reads_copies || !(self.hears_all && self.is_sure()) {
            self.node.clients.tracker.outdated(self.client, None, &mut self.node.fanout());
        }
    }
}

/// A command has waited, and its client was sent messages meanwhile. One of them may have been for what it has read, so that
/// is said to be outdated behind its reply.
pub fn after_messages(node: &Node, spec: &CommandSpec, args: &Args<'_>, session: &Session, client: &Client) {
    if session.tracking.is_some() && spec.flags.contains(Flags::READONLY) {
        for at in key_positions(spec, args).into_iter().flatten() {
            node.clients.tracker.outdated(client, Some(&args[at]), &mut node.fanout());
        }
    }
}

/// The commands without keys of a transaction have run, behind the others, which `were_unnoted` if tracking was off.
pub fn after_transaction(node: &Node, were_unnoted: bool, session: &mut Session, client: &Client) {
    let Some(options) = &mut session.tracking else { return };
    options.is_marked = false;
    if were_unnoted {
        node.clients.tracker.outdated(client, None, &mut node.fanout());
    }
}

/// Tells the caches what a command has changed, by the names of the keys, whatever their database, as Redis does. To
/// be called under the lock of the partition. `spared`: the client that ran it, if it does not want to be told.
#[inline]
pub fn announce(node: &Node, effects: &mut Effects, spared: Option<Spared>) {
    if effects.notices.has_touched() {
        effects.notices.take_touched(|keys| match keys {
            Some(keys) => tell_keys(node, keys.iter().map(|key| split(key).1), spared),
            None => tell_everything(node),
        });
    }
}

/// The same for the keys that a row has written, by their names, while it still holds their partitions: the locks that all
/// workers share are taken once for all of them, and each other node is told once. Nobody is spared.
#[inline]
pub(super) fn announce_row<'k>(node: &Node, names: impl Iterator<Item = &'k [u8]> + Clone) {
    if node.clients.tracker.is_wanted() && names.clone().next().is_some() {
        tell_keys(node, names, None);
    }
}

#[cold]
fn tell_keys<'k>(node: &Node, names: impl Iterator<Item = &'k [u8]> + Clone, spared: Option<Spared>) {
    let tracker = &node.clients.tracker;
    let own = spared.filter(|spared| spared.node.is_none()).map(|spared| spared.client);
    tracker.changed(names.clone(), own, &mut node.fanout());
    for peer in tracker.interested() {
        Slate::default().lend(|told| {
            let writer = spared.filter(|spared| spared.node == Some(peer));
            let mut words = ReplyWriter::new(told.copied_mut(), ProtocolVersion::Resp2);
            words.array(1 + usize::from(writer.is_some()) + names.clone().count());
            words.bulk(if writer.is_some() { b"CHANGED" } else { b"INVALIDATE" });
            if let Some(writer) = writer {
                words.bulk_integer(writer.client as i64);
            }
            names.clone().for_each(|name| words.bulk(name));
            node.forwards().tell(peer, told);
        });
    }
}

/// Keys are gone that nobody has listed, or names lead to other keys than before: caches everywhere have to hear of it.
pub fn tell_everything(node: &Node) {
    doubt(node);
    node.clients.tracker.interested().into_iter().for_each(|peer| node.forwards().tell(peer, &everything()));
}

/// Does what a client has left to do.
pub fn ask(node: &Node, outcome: Outcome) {
    if outcome == Outcome::Begin {
        node.forwards().tell_all(&track(node, b"on"));
    }
}

fn track(node: &Node, word: &[u8]) -> Rope {
    request(&[b"TRACK", word, node.clients.tracker.request().to_string().as_bytes()])
}

/// What is told first on a new connection to another node.
pub fn greet(node: &Node, peer: NodeId) {
    let tracker = &node.clients.tracker;
    if tracker.has_clients() {
        node.forwards().tell(peer, &track(node, b"on"));
    }
}

/// Does what another node has told through one of its connections. False if it means nothing.
pub fn take_told(node: &Node, peer: NodeId, connection: u64, args: &Args<'_>) -> bool {
    let tracker = &node.clients.tracker;
    let number = |at: usize| std::str::from_utf8(args.get(at)?).ok()?.parse::<u64>().ok();
    if matches!(&args[0], b"INVALIDATE" | b"CHANGED") {
        tracker.note_told();
    }
    match (&args[0], args.len()) {
        (b"INVALIDATE", 1) => tracker.all_changed(&mut node.fanout()),
        (b"INVALIDATE", _) => tracker.changed(args.iter().skip(1), None, &mut node.fanout()),
        (b"CHANGED", 3..) => {
            let Some(client) = number(1) else { return false };
            tracker.changed(args.iter().skip(2), Some(client), &mut node.fanout());
        }
        (b"TRACK", 3) => {
            tracker.set_interested(peer, &args[1] == b"on");
            if &args[1] == b"on" {
                node.forwards().tell(peer, &request(&[b"TRACKED", &args[2]]));
            }
        }
        (b"TRACKED", 2) => {
            let Some(request) = number(1) else { return false };
            if tracker.confirm(peer, request, connection) {
                tracker.all_changed(&mut node.fanout());
            }
        }
        _ => return false,
    }
    true
}

/// A connection on which another node tells has ended.
pub fn lost(node: &Node, peer: NodeId, connection: u64) {
    if node.clients.tracker.lose(peer, connection) {
        node.clients.tracker.all_changed(&mut node.fanout());
    }
}

/// A map is in force in which other nodes serve, the node has lost its lease, or another one is not heard.
pub fn doubt(node: &Node) {
    node.clients.tracker.all_changed(&mut node.fanout());
}

/// Looks for the loss of the lease, until it is dropped: a node without one may be cut off, and others may serve.
/// And for nodes that have fallen silent, and telling that nobody needs any more.
pub async fn guard(node: Arc<Node>) {
    let (mut was_leased, mut before) = (false, node.view());
    for look in 0_u64.. {
        tokio::time::sleep(LOOK).await;
        let tracker = &node.clients.tracker;
        if look % ASK_AGAIN == 0 && tracker.has_clients() {
            if tracker.lose_silent(UNANSWERED_MAX) {
                doubt(&node);
            }
            ask(&node, Outcome::Begin);
        }
        tracker.withdraw(|| node.forwards().tell_all(&track(&node, b"off")));
        let view = node.view();
        let removed = before.map.nodes.keys().filter(|id| !view.map.nodes.contains_key(id));
        removed.for_each(|id| tracker.set_interested(*id, false));
        before = view;
        let is_leased = node.is_leased();
        if was_leased && !is_leased && node.clients.tracker.has_clients() {
            doubt(&node);
        }
        was_leased = is_leased;
        tracker.remind(&mut node.fanout());
    }
}
