//! Requests of Korum's own, each to one partition, that together are a command.
//!
//! For: asking a partition here and now if it is served here, and else as a task like any other, so that forwards, moves and
//! failovers in between are nobody's special case.
//! Not here: what is asked (`everywhere`, `transaction`, `scripts`), what the answers make together (`assemble`).

use std::mem::replace;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use korum_protocol::command::{CommandSpec, lookup, resolve};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::Args;
use korum_protocol::resp::decode::encode_request;
use korum_protocol::resp::reply::decimal;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::Rope;
use smallvec::SmallVec;

use super::batch::Batch;
use super::caller::Caller;
use super::parts::{Combine, Into, TaskRequest};
use super::{assemble, reader};
use crate::command::LENGTHY_BYTES;
use crate::executor::aside_if;
use crate::node::Node;
use crate::store::Source;

/// What most partitions answer is shorter.
const ANSWER_BYTES: usize = 64;
/// Replies of partitions that have nothing to tell.
const NOTHING: &[u8] = b"*0\r\n";
const NO_KEYS: &[u8] = b"*2\r\n:-1\r\n*0\r\n";
const OK: &[u8] = b"+OK\r\n";

/// Runs a request of Korum's own on a partition, as a part of the opened command: here and now, or as a task.
pub(super) fn submit(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    request: Bytes,
    caller: Caller,
) {
    let mut parser = RequestParser::unlimited();
    let args = parser.whole(&request).expect("a request that was just encoded");
    let spec = command_of(&args);
    let is_here = view.row(partition).primary == Some(node.id());
    batch.scratch.clear();
    let is_done = is_here && batch.execute(node, partition, spec, &args, caller, Into::Scratch);
    batch.postpone(spec, partition, TaskRequest::Part(request), false);
    if is_done {
        batch.answer_last();
    }
}

/// The same for one that may hold long strings. If joining them is lengthy, that is left to [`Batch::join_request`], and
/// the batch takes no more commands.
pub(super) fn submit_rope(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    request: Rope,
    caller: Caller,
) {
    if request.is_flat() {
        submit(batch, node, view, partition, request.into_bytes(), caller);
    } else if request.len() < LENGTHY_BYTES {
        let joined = Source::joined(request);
        let (request, outer) = (joined.buffer().clone(), replace(&mut batch.means.source, joined));
        submit(batch, node, view, partition, request, caller);
        batch.means.source = outer;
    } else {
        // Nobody asks which command it is before it has been read.
        let any = lookup(b"exec").expect("it is in the table");
        batch.postpone(any, partition, TaskRequest::Whole, false);
        let is_here = view.row(partition).primary == Some(node.id());
        batch.unjoined = Some(Unjoined { request, is_here });
    }
}

/// The request of a batch's last task, while it is in pieces.
pub(super) struct Unjoined {
    request: Rope,
    /// It will run on this node, as a lengthy command.
    pub is_here: bool,
}

impl Batch {
    /// Makes one buffer of the request that is in pieces, where nobody waits for that. From then on it is the source.
    /// Its bytes, if there is one.
    pub(super) async fn join_request(&mut self) -> Option<usize> {
        let request = self.unjoined.take()?.request;
        let bytes = request.len();
        let (request, joined) = aside_if(true, || {
            let joined = Source::joined(request);
            (reader::parse(joined.buffer()).expect("a request that was just encoded"), joined)
        })
        .await;
        let spec = command_of(&request.args());
        self.keep(request.into());
        let task = self.tasks.last_mut().expect("it has closed the batch");
        (task.spec, task.request) = (spec, TaskRequest::Part(joined.buffer().clone()));
        self.means.source = joined;
        Some(bytes)
    }
}

fn command_of(args: &Args<'_>) -> &'static CommandSpec {
    resolve(args).expect("what nodes tell each other is in the table")
}

/// `KORUM word partition …`, for one partition after the other.
struct Question {
    spec: &'static CommandSpec,
    /// The words that are the same for all, and behind them the partition.
    text: Vec<u8>,
    same: usize,
    ranges: SmallVec<[Range<usize>; 8]>,
}

impl Question {
    fn new(words: &[&[u8]]) -> Self {
        let (mut text, mut ranges) = (Vec::new(), SmallVec::new());
        for word in [&b"KORUM"[..], words[0], b""].iter().chain(&words[1..]) {
            ranges.push(text.len()..text.len() + word.len());
            text.extend_from_slice(word);
        }
        let spec = command_of(&Args::new(&text, &ranges));
        Self { spec, same: text.len(), text, ranges }
    }

    fn to(&mut self, partition: PartitionId) -> (&'static CommandSpec, Args<'_>) {
        self.text.truncate(self.same);
        self.text.extend_from_slice(decimal(partition.into(), &mut [0; 20]));
        self.ranges[2] = self.same..self.text.len();
        (self.spec, Args::new(&self.text, &self.ranges))
    }
}

/// Asks partitions for the command that was opened last.
pub(super) struct Fan<'a> {
    pub batch: &'a mut Batch,
    pub node: &'a Node,
    pub view: &'a View,
    pub caller: Caller,
}

impl Fan<'_> {
    /// Asks partitions the same: what `KORUM` says in these words, with the partition behind the first.
    pub fn ask_each(
        &mut self,
        partitions: impl IntoIterator<Item = PartitionId>,
        words: &[&[u8]],
        mut combine: Combine,
    ) {
        let mut question = Question::new(words);
        for partition in partitions {
            self.ask(partition, &mut question, &mut combine);
        }
        self.batch.last().combine = combine;
    }

    /// Asks one partition. What it answers here and now is counted in, or left out if it tells nothing; else it is a task's
    /// reply.
    fn ask(&mut self, partition: PartitionId, question: &mut Question, combine: &mut Combine) {
        let is_here = self.view.row(partition).primary == Some(self.node.id());
        let (spec, args) = question.to(partition);
        self.batch.scratch.clear();
        self.batch.scratch.copied_mut().reserve(ANSWER_BYTES);
        if !(is_here && self.batch.execute(self.node, partition, spec, &args, self.caller, Into::Scratch)) {
            let words: SmallVec<[&[u8]; 8]> = args.iter().collect();
            let mut request = BytesMut::new();
            encode_request(&words, &mut request);
            return self.batch.postpone(spec, partition, TaskRequest::Part(request.freeze()), false);
        }
        let reply = self.batch.scratch.copied();
        match combine {
            Combine::Sum(sum) if let Some(number) = assemble::integer(reply) => *sum += number,
            Combine::Concat if reply == NOTHING => {}
            Combine::AllOk if reply == OK => {}
            // Of partitions without keys that follow each other the last one says where to go on.
            Combine::Scan { .. } if reply == NO_KEYS && self.batch.has_answered_last(NO_KEYS) => {
                self.batch.tasks.last_mut().expect("it was just seen").partition = partition;
            }
            _ => {
                self.batch.postpone(spec, partition, TaskRequest::Whole, false);
                self.batch.answer_last();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_asked_the_same_with_their_numbers() {
        let mut question = Question::new(&[b"PART", b"SCAN", b"0", b"10"]);
        for partition in [0, 16_383, 7] {
            let (spec, args) = question.to(partition);
            let words: Vec<_> = args.iter().map(String::from_utf8_lossy).collect();
            assert_eq!(words.join(" "), format!("KORUM PART {partition} SCAN 0 10"));
            assert_eq!(spec.name, resolve(&args).map(|spec| spec.name).unwrap());
        }
    }
}
