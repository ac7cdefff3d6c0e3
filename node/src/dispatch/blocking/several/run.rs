//! A command of several slots runs.
//!
//! For: asking the partitions of the keys what there is, taking from the first key that has something, and watching
//! all of them while there is nothing.
//! Not here: its parts (`several`), the first look at streams (`read`), what happens under a partition's lock (`park`),
//! who watches for whom (`lookouts`).
//!
//! Who waits for keys of one slot is served within the step that brings something. Who waits for several slots only
//! watches (`KORUM READY`): it is told that something is there, and then takes it like anybody else. So nothing is
//! reserved that could be lost, and one command takes from one key; but who waits at that key alone may be faster, also
//! if it came later.

use std::collections::VecDeque;
use std::future::{Future, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use korum_protocol::resp::ReplyWriter;
use korum_protocol::rope::Rope;
use tokio::task::coop::consume_budget;

use super::{Part, Several};
use crate::dispatch::assemble::{DOWN, integer};
use crate::dispatch::batch::Batch;
use crate::dispatch::blocking::anchor::anchor;
use crate::dispatch::blocking::park::{Parked, is_nothing};
use crate::dispatch::blocking::{
    Attempt, Blocking, FULL, LOOK_AGAIN, Over, Patience, Place, Step, attempt, error, settle,
};
use crate::dispatch::caller::Caller;
use crate::dispatch::route::{Route, route};
use crate::env::Tick;
use crate::env::random::random;
use crate::net::forward::Answer;
use crate::node::Node;
use crate::store::served::Token;

impl Blocking<'_> {
    /// Runs the command; if `waits`, until there is something or waiting has ended.
    pub(in crate::dispatch::blocking) async fn run_several(
        &mut self,
        several: &Arc<Several>,
        waits: bool,
    ) -> Rope {
        let mut unseen = Vec::new();
        let at_once = if several.takes {
            self.take_first(several, &mut unseen).await
        } else {
            self.read_all(several).await
        };
        match at_once {
            Some(reply) => reply,
            None if waits => self.watch_all(several, unseen).await,
            None => {
                let mut reply = Rope::new();
                ReplyWriter::holding(&mut reply, self.caller.version).null_array();
                reply
            }
        }
    }

    /// Takes from the first key that has something. Parts that nobody serves now are left `unseen`.
    async fn take_first<'a>(&mut self, several: &'a Several, unseen: &mut Vec<&'a Part>) -> Option<Rope> {
        let deadline = self.node.request_deadline();
        let (mut asked, mut found) = (Vec::with_capacity(several.parts.len()), Vec::new());
        for part in &several.parts {
            asked.push(self.ask(&self.node.view(), part.slot, &part.look));
            consume_budget().await;
        }
        for (part, asked) in several.parts.iter().zip(asked) {
            let step = self.answer(asked, part.slot, &part.look, false, deadline).await;
            let Step::Reply(reply) = step else {
                unseen.push(part);
                continue;
            };
            let first = integer(reply.copied()).and_then(|first| usize::try_from(first).ok());
            if let Some(&number) = first.and_then(|first| part.numbers.get(first)) {
                found.push((number, part));
            }
        }
        found.sort_unstable_by_key(|(number, _)| *number);
        for (_, part) in found {
            let is_late = self.node.clock().now() >= deadline;
            match if is_late { Step::NotExecuted } else { self.take(part, deadline).await } {
                Step::Reply(reply) if is_nothing(reply.copied()) => {}
                Step::Reply(reply) => return Some(reply),
                Step::NotExecuted | Step::Over(_) => unseen.push(part),
            }
        }
        None
    }

    /// Takes what one part has, which may be nothing.
    async fn take(&mut self, part: &Part, deadline: Tick) -> Step {
        let asked = self.ask(&self.node.view(), part.slot, &part.run);
        self.answer(asked, part.slot, &part.run, true, deadline).await
    }

    /// Waits until one of the parts has something, and takes or answers it. Those that were `unseen` at first
    /// get a last look when its time ends.
    async fn watch_all(&mut self, several: &Several, unseen: Vec<&Part>) -> Rope {
        let (node, caller) = (self.node, self.caller);
        node.clients.begin_wait(self.client);
        let watcher = |part| -> Watcher<'_> {
            if several.takes {
                Box::pin(watch_in_line(node, caller, part))
            } else {
                Box::pin(watch(node, caller, part))
            }
        };
        let mut watchers: Vec<_> = several.parts.iter().map(watcher).collect();
        let mut told = VecDeque::new();
        let over = loop {
            let Some((at, reply)) = told.pop_front() else {
                tokio::select! {
                    biased;
                    next = node.heralds.hear(first(&mut watchers)) => told.push_back(next),
                    over = self.ends() => break over,
                }
                continue;
            };
            if !several.takes || reply.copied().first() == Some(&b'-') {
                return reply;
            }
            let part = &several.parts[at];
            // The others go on meanwhile: one may stand before it in the line of a partition.
            let step = tokio::select! {
                biased;
                step = self.take(part, node.request_deadline()) => step,
                never = async { loop { told.push_back(first(&mut watchers).await) } } => never,
            };
            watchers[at] = match step {
                Step::Reply(reply) if !is_nothing(reply.copied()) => return reply,
                // Somebody was faster.
                Step::Reply(_) => watcher(part),
                // Where a copy does not answer, there may be reads and no writes: without a pause the two would take
                // turns, and nobody else this thread.
                Step::NotExecuted | Step::Over(_) => Box::pin(async move {
                    node.changed_within(LOOK_AGAIN).await;
                    watch_in_line(node, caller, part).await
                }),
            };
        };
        drop(watchers);
        for part in unseen.into_iter().filter(|_| matches!(over, Over::Time)) {
            let reply = self.last_look(part.slot, &part.run).await;
            if !is_nothing(reply.copied()) {
                return reply;
            }
        }
        self.over(&over)
    }
}

/// Tells what came to one part.
type Watcher<'a> = Pin<Box<dyn Future<Output = Rope> + Send + 'a>>;

/// As [`watch`], for a command that takes: behind others of this node that do the same.
async fn watch_in_line(node: &Arc<Node>, caller: Caller, part: &Part) -> Rope {
    let (post, word) = node.lookouts.join(&part.watch, caller);
    if let Some(word) = word {
        let Some(_share) = node.parked.take(part.watch.len()) else { return error(caller, FULL) };
        if let Ok(reply) = word.await {
            return reply;
        }
    }
    // Boxed, since few of those who wait come so far.
    let reply = Box::pin(watch(node, caller, part)).await;
    post.pass_on(&reply);
    reply
}

/// The first that tells something, and what; it is silent from then on.
async fn first(watchers: &mut [Watcher<'_>]) -> (usize, Rope) {
    poll_fn(|context| {
        for (at, watcher) in watchers.iter_mut().enumerate() {
            if let Poll::Ready(reply) = watcher.as_mut().poll(context) {
                *watcher = Box::pin(pending());
                return Poll::Ready((at, reply));
            }
        }
        Poll::Pending
    })
    .await
}

/// Waits for something, wherever the slot is served; the reply tells what, or why it cannot be waited for. Dropping it
/// takes it away from where it waits.
async fn watch(node: &Arc<Node>, caller: Caller, part: &Part) -> Rope {
    let (mut patience, mut request) = (Patience::default(), part.watch.clone());
    loop {
        let begun = node.clock().now();
        match watch_once(node, caller, part.slot, &mut request).await {
            Some(reply) if !is_nothing(reply.copied()) => return reply,
            Some(_) | None => {}
        }
        if patience.is_over(node, begun) {
            return error(caller, DOWN);
        }
        node.changed_within(LOOK_AGAIN).await;
    }
}

/// `request`: from now on as it means the same later.
async fn watch_once(node: &Arc<Node>, caller: Caller, slot: u16, request: &mut Bytes) -> Option<Rope> {
    let view = node.view();
    if let Route::Forward(target, _) = route(&view, node.id(), caller.port, [slot]) {
        if !Box::pin(anchor(node, caller, target, slot, request)).await {
            return None;
        }
        // Nobody asks whether it was served: it takes nothing.
        let token = Token { node: node.id().0, booth: 0, number: 0 };
        let mut waiting =
            node.forwards_for_keys().send_waiting(target, caller.to_bytes(), token, false, request);
        return match waiting.wait().await.ok()?.next()? {
            Answer::Reply(reply) => Some(reply),
            Answer::NotExecuted | Answer::Unknown => None,
        };
    }
    // What is over in a moment is boxed: each slot of each client would keep the room.
    let mut batch = match Box::pin(attempt(node, &view, request, caller, None)).await {
        Attempt::Executed(batch) if batch.has_pending() => return None,
        Attempt::Executed(batch) => batch,
        Attempt::ServedBefore => return None,
        Attempt::Parked(Parked { partition, era, ticket, fixed, receiver }) => {
            if let Some(fixed) = fixed {
                *request = fixed;
            }
            let place = Place { node, partition, era, ticket };
            let answered = receiver.await.ok()?;
            drop(place);
            let mut batch = Box::new(Batch::new(random()));
            batch.adopt(node, caller, partition, answered);
            batch
        }
    };
    match Box::pin(settle(node, &mut batch, request, node.request_deadline())).await {
        Step::Reply(reply) => Some(reply),
        Step::NotExecuted | Step::Over(_) => None,
    }
}
