//! Events of keys on their way to those who listen, at this node and at all others.
//!
//! For: telling them, and what scripts publish among them, without waiting for an answer; telling other nodes which
//! events are wanted.
//! Not here: noting them while a command runs (`store::notice`), messages whose receivers are counted (`publish`).

use compact_str::ToCompactString;
use korum_protocol::id::NodeId;
use korum_protocol::resp::Args;
use korum_protocol::resp::decode::encode_request;
use korum_protocol::resp::reply::encode_header;
use korum_protocol::rope::Rope;

use super::publish::{deliver, encode};
use crate::command::slate::Slate;
use crate::command::unit::put_word;
use crate::net::pubsub::Message;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::store::database::split;
use crate::store::notice::Name;
use crate::store::{Classes, Databases, Notice, Source};

/// Tells those who listen, here and at all other nodes, what a command has done to keys. To be called under the lock of
/// their partition, so that what happens to a key is told in its order. Waits for nobody: a node that is not reached
/// at this moment misses it.
#[inline]
pub fn announce(node: &Node, effects: &mut Effects, databases: &Databases) {
    if !effects.notices.is_empty() {
        announce_all(node, effects, databases);
    }
}

#[cold]
fn announce_all(node: &Node, effects: &mut Effects, databases: &Databases) {
    Slate::default().lend(|requests| {
        effects.notices.take(|classes, notices| {
            for Notice { event, key } in notices {
                let ((room, key), event) = (split(key), event.as_bytes());
                let mut publish = |front: &[u8], end: &[u8], payload: &[u8]| {
                    let channel = channel_of(front, databases.database(room), end);
                    deliver_if_heard(node, &channel, payload, &Source::none());
                    encode_request(&[b"PUBLISH", &channel[..], payload], requests.copied_mut());
                };
                if classes.contains(Classes::KEYSPACE) {
                    publish(b"__keyspace@", key, event);
                }
                if classes.contains(Classes::KEYEVENT) {
                    publish(b"__keyevent@", event, key);
                }
            }
        });
        for (channel, payload) in effects.notices.take_published() {
            let message = Message { is_shard: false, channel, payload };
            deliver(node, &message, node.fanout());
            encode(&message, requests);
        }
        node.forwards().tell_all(requests);
    });
}

fn channel_of(front: &[u8], database: u8, end: &[u8]) -> Name {
    let mut channel = Name::from_slice(front);
    for part in [database.to_compact_string().as_bytes(), b"__:", end] {
        channel.extend_from_slice(part);
    }
    channel
}

/// Most events are heard by nobody, and are not worth a message.
fn deliver_if_heard(node: &Node, channel: &[u8], payload: &[u8], source: &Source) {
    if node.clients.hub.is_heard(channel) {
        deliver(
            node,
            &Message { is_shard: false, channel: source.keep(channel), payload: source.keep(payload) },
            node.fanout(),
        );
    }
}

/// The setting of which events are told.
pub const SETTING: &str = "notify-keyspace-events";

/// Tells all other nodes, or one, which events are told: they tell those of the keys that they serve.
pub fn tell_setting(node: &Node, peer: Option<NodeId>) {
    let value = node.config().log.notify_keyspace_events.clone();
    let mut request = Rope::new();
    encode_header(b'*', 3, request.copied_mut());
    for word in [&b"EVENTS"[..], b"are", value.as_bytes()] {
        put_word(word, &mut request);
    }
    match peer {
        None => node.forwards().tell_all(&request),
        // A node that has started anew knows nothing of it; one that was told otherwise knows better.
        Some(peer) if !value.is_empty() => node.forwards().tell(peer, &request),
        Some(_) => {}
    }
}

/// Does what another node has told, which nobody answers. False if it means nothing.
pub fn take_told(node: &Node, args: &Args<'_>, source: &Source) -> bool {
    match (&args[0], args.len()) {
        (b"PUBLISH", 3) => {
            deliver_if_heard(node, &args[1], &args[2], source);
            true
        }
        // A value that this node refuses is none of another node's business.
        (b"EVENTS", 3) => {
            let _ = node.live.set(&[(SETTING.as_bytes(), &args[2])]);
            true
        }
        _ => false,
    }
}
