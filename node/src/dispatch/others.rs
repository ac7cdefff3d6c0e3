//! One question to all other nodes.
//!
//! For: what every node knows for itself: scripts, figures.
//! Not here: what partitions know (`everywhere`), messages (`publish`).

use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::id::NodeId;
use korum_protocol::resp::{Reply, encode_request};
use korum_protocol::rope::Rope;

use super::assemble::decoded;
use super::caller::Caller;
use crate::net::forward::Answer;
use crate::node::Node;

/// What all other nodes that are up answer to a request of Korum's own; those that do not within `wait` are left out.
pub async fn ask(node: &Node, words: &[&[u8]], caller: Caller, wait: Duration) -> Vec<(NodeId, Reply)> {
    let mut request = BytesMut::new();
    encode_request(words, &mut request);
    let request: Rope = request[..].into();
    let view = node.view();
    let others = view.map.nodes.iter().filter(|(id, record)| **id != node.id() && record.is_up());
    let asked: Vec<_> = others
        .map(|(id, _)| (*id, node.forwards().send(*id, caller.to_bytes(), request.clone(), 1)))
        .collect();
    let until = node.clock().now() + wait;
    let mut replies = Vec::new();
    for (other, pending) in asked {
        for answer in pending.answers_by(node.clock(), until).await.into_iter().flatten() {
            let Answer::Reply(reply) = answer else { continue };
            replies.extend(decoded(&reply).map(|reply| (other, reply)));
        }
    }
    replies
}
