//! The streams of several slots are read, without waiting for entries.
//!
//! For: asking many slots as one batch, so that each other node is sent one frame, and all are settled together.
//! Not here: the parts, and how their answers are joined (`several`), watching them (`run`).

use std::sync::Arc;

use korum_protocol::rope::Rope;

use super::{Part, Several};
use crate::command::LENGTHY_BYTES;
use crate::dispatch::assemble::DOWN;
use crate::dispatch::batch::Batch;
use crate::dispatch::blocking::Blocking;
use crate::dispatch::room::longest_answer;
use crate::env::Tick;
use crate::env::random::random;
use crate::executor::aside_if;
use crate::net::forward::Answer;

/// Parts of one batch: some tenths of a millisecond.
const PARTS_MAX: usize = 256;

impl Blocking<'_> {
    /// Reads all parts, each at a moment of its own, until they have said more than an answer may; `None` if none has
    /// anything.
    pub(super) async fn read_all(&mut self, several: &Arc<Several>) -> Option<Rope> {
        let (mut rest, longest) = (&several.parts[..], longest_answer(self.node));
        let (mut replies, mut bytes) = (Vec::with_capacity(rest.len()), 0);
        while !rest.is_empty() && bytes < longest {
            if !replies.is_empty() {
                tokio::task::yield_now().await;
            }
            let (answers, deadline) = self.read_some(rest, longest - bytes).await;
            for (part, answer) in rest.iter().zip(answers) {
                let reply = match answer {
                    _ if bytes >= longest => break,
                    Answer::Reply(reply) => reply,
                    _ if self.node.clock().now() >= deadline => self.error(DOWN),
                    _ => self.insist(part.slot, &part.run, false, deadline).await,
                };
                if reply.copied().first() == Some(&b'-') {
                    return Some(reply);
                }
                bytes += reply.len();
                replies.push(reply);
            }
            rest = &several.parts[replies.len()..];
        }
        let is_lengthy = bytes >= LENGTHY_BYTES || several.is_lengthy();
        let (several, version) = (Arc::clone(several), self.caller.version);
        aside_if(is_lengthy, move || several.joined(&replies, version).map(Rope::into_held)).await
    }

    /// The answers to the first of these parts, and to those behind it that fit a batch with about `most` bytes of replies;
    /// and its deadline: each has the time of a request.
    async fn read_some(&mut self, parts: &[Part], most: usize) -> (Vec<Answer>, Tick) {
        let (node, mut batch, mut input) = (self.node, Box::new(Batch::new(random())), Vec::new());
        batch.begin(node);
        let (view, mut reader) = (node.view(), batch.reader());
        for part in parts.iter().take(PARTS_MAX) {
            batch.open(input.len()..input.len() + part.run.len(), self.caller);
            input.extend_from_slice(&part.run);
            batch.run(node, &view, self.spec, &reader.of_task(&part.run), self.caller);
            if batch.is_closed() || batch.is_tired(node) || batch.reply_bytes() >= most {
                break;
            }
        }
        drop((view, reader));
        let deadline = batch.finish_part(node, &input, node.request_deadline(), most).await;
        batch.count_looks(node);
        self.written.add_batch(node, &batch);
        let mut answers = batch.answers();
        answers.truncate(batch.part.end);
        (answers, deadline)
    }
}
