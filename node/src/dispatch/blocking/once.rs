//! A request of a command that may wait, run once without waiting.
//!
//! For: asking a slot wherever it is served, and the last look of a command whose time has ended while it stood in no
//! queue: that there is nothing is said only by who has looked.
//! Not here: waiting (`blocking`), which slots are asked (`several`).

use bytes::Bytes;
use korum_protocol::command::Flags;
use korum_protocol::map::View;
use korum_protocol::rope::Rope;

use super::super::assemble::{DOWN, UNKNOWN};
use super::super::batch::Batch;
use super::super::route::{Route, route};
use super::{Blocking, LOOK_AGAIN, Step, run_now};
use crate::cluster::Run;
use crate::cluster::handed_over::run_of;
use crate::env::Tick;
use crate::net::forward::{Answer, ForwardError, Pending};

/// A request on its way, or executed already.
pub(super) enum Asked {
    Here(Box<Batch>),
    There(Pending, Run),
}

impl Blocking<'_> {
    /// Runs a request at once if its slot is served here; sends it if it is served elsewhere.
    pub(super) fn ask(&self, view: &View, slot: u16, request: &Bytes) -> Asked {
        match route(view, self.node.id(), self.caller.port, [slot]) {
            Route::Forward(target, _) => {
                let mut body = Rope::new();
                body.push(request.clone());
                let pending = self.node.forwards_for_keys().send(target, self.caller.to_bytes(), body, 1);
                Asked::There(pending, run_of(&view.map, target))
            }
            _ => Asked::Here(run_now(self.node, view, request, self.caller, None)),
        }
    }

    /// Waits until `deadline` for what came of it. A request that only reads is not executed if that is not known.
    pub(super) async fn answer(
        &mut self,
        asked: Asked,
        slot: u16,
        request: &Bytes,
        is_write: bool,
        deadline: Tick,
    ) -> Step {
        let (pending, run) = match asked {
            Asked::Here(mut batch) => {
                let patience = deadline.since(self.node.clock().now());
                batch.take_turns(self.node, request).await;
                if batch.has_pending() {
                    return Step::NotExecuted;
                }
                return self.settle(batch, request, self.node.clock().now() + patience).await;
            }
            Asked::There(pending, run) => (pending, run),
        };
        let answers = pending.wait_until(self.node.clock(), deadline).await;
        match answers.map(|mut answers| answers.next()) {
            Ok(Some(Answer::Reply(reply))) => {
                if is_write && !self.caller.is_strong {
                    self.written.add(self.node.view().partition_of_slot(slot), run);
                }
                Step::Reply(reply)
            }
            Ok(Some(Answer::NotExecuted)) | Err(ForwardError::NotSent) => Step::NotExecuted,
            Ok(Some(Answer::Unknown) | None) | Err(ForwardError::Unknown) if is_write => {
                Step::Reply(self.error(UNKNOWN))
            }
            Ok(Some(Answer::Unknown) | None) | Err(ForwardError::Unknown) => Step::NotExecuted,
        }
    }

    /// Asks, and waits for the answer, again and again while it is not executed; at `deadline` the reply is an error.
    pub(super) async fn insist(
        &mut self,
        slot: u16,
        request: &Bytes,
        is_write: bool,
        deadline: Tick,
    ) -> Rope {
        loop {
            let asked = self.ask(&self.node.view(), slot, request);
            if let Step::Reply(reply) = self.answer(asked, slot, request, is_write, deadline).await {
                return reply;
            }
            if self.node.clock().now() >= deadline {
                return self.error(DOWN);
            }
            self.node.changed_within(LOOK_AGAIN).await;
        }
    }

    /// Runs the command, or its part of one slot, as one that does not wait.
    pub(super) async fn last_look(&mut self, slot: u16, request: &Bytes) -> Rope {
        let is_write = self.spec.flags.contains(Flags::WRITE);
        self.insist(slot, request, is_write, self.node.request_deadline()).await
    }
}
