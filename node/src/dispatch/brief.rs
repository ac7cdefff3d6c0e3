//! Calls of a long script go to other nodes without its source.
//!
//! For: `EVALSHA` of scripts of many KB, as queues have them. A node that does not know one hands the call back, gets it
//! again with the source, and keeps that.
//! Not here: the call itself (`scripts`, `command::script`), sending (`remote`).

use std::ops::Range;

use bytes::BytesMut;
use korum_protocol::command::CommandId;
use korum_protocol::id::NodeId;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::HELD_BYTES_MIN;

use super::parts::{Task, TaskRequest, TaskState};
use crate::command::script::{NO_SCRIPT, is_left_out};
use crate::node::Node;
use crate::script::Digest;
use crate::script::digest::parse_hex;

/// The version of the peer protocol from which on such calls are understood.
pub(super) const SINCE: u8 = 21;
/// A shorter source costs less than looking it up, bytes.
const SOURCE_BYTES_MIN: usize = 1 << 10;
/// Lines of `KORUM EVAL slot digest source …` before the digest.
const LINES_BEFORE: usize = 8;
const EMPTY: &[u8] = b"$0\r\n\r\n";

/// Is the source to be left out of a call for `primary`? Not of a long call, which would be copied to put it in again.
pub(super) fn suits(node: &Node, primary: NodeId, source: &[u8], args: &Args<'_>) -> bool {
    source.len() >= SOURCE_BYTES_MIN
        && args.bytes() < HELD_BYTES_MIN
        && primary != node.id()
        && !node.forwards().has_older(SINCE)
}

/// Looks at a forwarded command; false if it lacks a source that is not known here.
pub(super) fn take(node: &Node, id: CommandId, args: &Args<'_>) -> bool {
    if !is_call(id) || (1..SOURCE_BYTES_MIN).contains(&args[4].len()) {
        return true;
    }
    let Some(digest) = parse_hex(&args[3]) else { return true };
    if is_left_out(&digest, &args[4]) {
        return node.scripts.knows(&digest);
    }
    node.scripts.keep(digest, &args[4]);
    true
}

impl Task {
    /// Is it such a call?
    pub(super) fn is_brief(&self) -> bool {
        self.gap().is_some()
    }

    /// Puts the source in, if so. A script that this node has forgotten meanwhile is unknown.
    pub(super) fn spell_out(&mut self, node: &Node) {
        let Some((request, digest, gap)) = self.gap() else { return };
        let Some(source) = node.scripts.get(&digest) else {
            return self.state = TaskState::Done(format!("-{NO_SCRIPT}\r\n").as_bytes().into());
        };
        let mut whole = BytesMut::from(&request[..gap.start]);
        ReplyWriter::new(&mut whole, ProtocolVersion::Resp2).bulk(&source);
        whole.extend_from_slice(&request[gap.end..]);
        self.request = TaskRequest::Part(whole.freeze());
    }

    /// Its request, the script, and where that is left out.
    fn gap(&self) -> Option<(&[u8], Digest, Range<usize>)> {
        let (true, TaskRequest::Part(request)) = (is_call(self.spec.id), &self.request) else { return None };
        let mut starts = memchr::memchr_iter(b'\n', request).map(|end| end + 1);
        let (named, at) = (starts.nth(LINES_BEFORE - 1)?, starts.next()?);
        let digest =
            request[at..].starts_with(EMPTY).then(|| parse_hex(request[named..at].trim_ascii_end()))??;
        is_left_out(&digest, b"").then_some((&request[..], digest, at..at + EMPTY.len()))
    }
}

fn is_call(id: CommandId) -> bool {
    matches!(id, CommandId::KorumEval | CommandId::KorumEvalRo)
}
