//! Where `$` stands for an `XREAD` that waits at another node.
//!
//! For: learning that before it waits. It is sent again when its partition moves or its connection breaks, and would else
//! miss what was added in between.
//! Not here: one that waits at its own node, which learns it under the lock (`park`); the request (`command::stream`).

use bytes::Bytes;
use korum_protocol::id::NodeId;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::Rope;

use super::super::caller::Caller;
use crate::command::blocking::{LAST_IDS, ready_request};
use crate::command::stream::Unfixed;
use crate::net::forward::Answer;
use crate::node::Node;

/// Puts the last ids of streams, which `target` serves, in the place of `$`; any other request stays. False if that node
/// has not answered, so that the request is not to be sent there. Safe to drop.
pub(super) async fn anchor(
    node: &Node,
    caller: Caller,
    target: NodeId,
    slot: u16,
    request: &mut Bytes,
) -> bool {
    let mut parser = RequestParser::unlimited();
    let Some(unfixed) = parser.whole(request).and_then(Unfixed::of) else { return true };
    let mut question = Rope::new();
    question.push(ready_request(slot, LAST_IDS, &unfixed.keys()));
    let asked = node.forwards().send(target, caller.to_bytes(), question, 1);
    let answers = asked.wait_until(node.clock(), node.request_deadline()).await;
    let Ok(Some(Answer::Reply(reply))) = answers.map(|mut answers| answers.next()) else { return false };
    match &reply.flat()[..] {
        [b'+', ids @ ..] => *request = unfixed.with(ids.trim_ascii_end().split(|&byte| byte == b' ')),
        [b'-', ..] => return false,
        // An earlier release tells which key has a value.
        _ => {}
    }
    true
}
