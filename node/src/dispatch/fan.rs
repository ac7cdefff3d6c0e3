//! Requests to many partitions that together are a command.
//!
//! For: asking a partition here and now if it is served here, and else as a task like any other, so that forwards, moves and
//! failovers in between are nobody's special case.
//! Not here: what is asked (`everywhere`), a request that is a whole command (`own`), what the answers make together (`assemble`).

use std::ops::{ControlFlow, Range};

use korum_protocol::command::CommandSpec;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::Args;
use smallvec::SmallVec;

use super::assemble;
use super::batch::Batch;
use super::caller::Caller;
use super::own::command_of;
use super::parts::{Combine, Into, TaskRequest};
use crate::node::Node;

/// Replies of partitions that have nothing to tell.
const NOTHING: &[u8] = b"*0\r\n";
const NO_KEYS: &[u8] = b"*2\r\n:-1\r\n*0\r\n";
const OK: &[u8] = b"+OK\r\n";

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
        self.text.extend_from_slice(itoa::Buffer::new().format(partition).as_bytes());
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
            if self.ask(partition, &mut question, &mut combine).is_break() {
                break;
            }
        }
        self.batch.last().combine = combine;
    }

    /// Asks one partition. What it answers here and now is counted in, or left out if it tells nothing; else it is a task's
    /// reply. It breaks when no later one could change the answer.
    fn ask(
        &mut self,
        partition: PartitionId,
        question: &mut Question,
        combine: &mut Combine,
    ) -> ControlFlow<()> {
        let is_here = self.view.row(partition).primary == Some(self.node.id());
        let (spec, args) = question.to(partition);
        self.batch.scratch.clear();
        if !(is_here && self.batch.execute(self.node, partition, spec, &args, self.caller, Into::Scratch)) {
            let request = self.batch.own.encode(&args);
            self.batch.postpone(spec, partition, TaskRequest::Part(request), false);
            return ControlFlow::Continue(());
        }
        let reply = self.batch.scratch.copied();
        match combine {
            Combine::Sum(sum) if let Some(number) = assemble::integer(reply) => *sum += number,
            Combine::Concat if reply == NOTHING => {}
            Combine::Any if assemble::is_null(reply) => {}
            Combine::AllOk if reply == OK => {}
            // Of partitions without keys that follow each other the last one says where to go on.
            Combine::Scan { .. } if reply == NO_KEYS && self.batch.has_answered_last(NO_KEYS) => {
                self.batch.tasks.last_mut().expect("it was just seen").partition = partition;
            }
            _ => {
                self.batch.postpone(spec, partition, TaskRequest::Whole, false);
                self.batch.answer_last();
                if matches!(combine, Combine::Any) {
                    return ControlFlow::Break(());
                }
            }
        }
        ControlFlow::Continue(())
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
            assert_eq!(spec.full_name, "korum|part");
        }
    }
}
