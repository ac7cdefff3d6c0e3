//! Commands that wait until there is something for them: `BLPOP` and kin.
//!
//! For: their way from the connection to wherever the partition is, waiting, and all the ways in which waiting ends.
//! Not here: what happens under the partition's lock (`park`), keys of several slots (`several`, `lookouts`), looks
//! without waiting (`once`), forwarding (`net::forward`), what a command does when there is something (its family).
//!
//! A command waits at its partition's primary. It is handed back, and sent again with the time that is left, when the
//! role moves; who waits measures the time. When the connection to the primary breaks, the answer may have been lost
//! with it: the next primary knows (`store::served`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, Flags, key_positions, resolve};
use korum_protocol::id::Epoch;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::encoded_request;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Rope;

use super::assemble::{DOWN, UNKNOWN};
use super::batch::Batch;
use super::caller::Caller;
use super::keyless::Asker;
use super::parts::Operation;
use super::route::{Route, route};
use super::written::Written;
use crate::cluster::Run;
use crate::cluster::handed_over::run_of;
use crate::command::blocking::timeout;
use crate::env::Tick;
use crate::env::random::random;
use crate::net::clients::{Client, Unblock};
use crate::net::forward::{Answer, ForwardError};
use crate::net::peer::Tenure;
use crate::node::Node;
use crate::store::served::Token;
use crate::store::waiting::Ticket;
use anchor::anchor;
use park::{Answered, Outcome, Parked, Parking};
use several::{Layout, Several};

mod anchor;
mod once;
pub mod park;
pub mod booths;
mod several;
pub mod lookouts;
pub mod tend;

/// Longest pause before a command that could not run is tried again.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// What a key takes that is waited for, beside the request, about, bytes.
const KEY_BYTES: usize = 128;
const FULL: &str = "ERR too many clients wait in blocking commands on this node";

/// May the command wait?
#[must_use]
pub fn may_wait(spec: &CommandSpec, args: &Args<'_>) -> bool {
    spec.flags.contains(Flags::BLOCKING) && park::waits(spec.id, args)
}

/// Must the command be run between batches? It may wait, or has to be put together from several partitions.
#[must_use]
pub fn runs_alone(spec: &CommandSpec, args: &Args<'_>, caller: Caller) -> bool {
    may_wait(spec, args) || spec.id == CommandId::XRead && Layout::of(spec, args, caller).is_some()
}

/// What came of one attempt.
enum Step {
    /// This is the reply.
    Reply(Rope),
    /// It was not executed; it may be tried again.
    NotExecuted,
    /// Waiting has ended without anything.
    Over(Over),
}

impl Step {
    /// Of an attempt that may not have looked at its keys: its time does not end it.
    fn unseen(over: Option<Over>) -> Self {
        match over {
            None | Some(Over::Time) => Self::NotExecuted,
            Some(over) => Self::Over(over),
        }
    }
}

/// Why waiting ended.
enum Over {
    Time,
    Unblocked(Unblock),
}

/// One attempt on this node.
pub enum Attempt {
    /// Executed, or not possible now: the batch says which.
    Executed(Box<Batch>),
    /// It waits.
    Parked(Parked),
    /// It was executed before; its reply is lost.
    ServedBefore,
}

/// Runs a request here, or lets it wait, without an await; its batch may want a turn first. `token`: of a client of
/// another node, or of one whose command was at another node before; and whether it may have been served there.
/// `tenure`: of the forward connection by which it came.
pub fn begin(
    node: &Arc<Node>,
    view: &View,
    request: &Bytes,
    caller: Caller,
    token: Option<(Token, bool)>,
    tenure: Option<Tenure>,
) -> Box<Batch> {
    let parking = Parking { request: request.clone(), token, tenure, gauge: Arc::clone(&node.parked) };
    run_now(node, view, request, caller, Some(parking))
}

impl Attempt {
    /// What has come of a batch from [`begin`] that wants no turn any more.
    #[must_use]
    pub fn of(node: &Node, mut batch: Box<Batch>, caller: Caller) -> Self {
        match batch.parked.take() {
            None => Self::Executed(batch),
            Some(Outcome::Parked(parked)) => Self::Parked(parked),
            Some(Outcome::ServedBefore) => Self::ServedBefore,
            Some(Outcome::Full) => {
                batch.begin(node);
                batch.open(0..0, caller);
                batch.reply(caller.version).error(FULL);
                Self::Executed(batch)
            }
        }
    }
}

/// Both, for a client of this node.
async fn attempt(
    node: &Arc<Node>,
    view: &View,
    request: &Bytes,
    caller: Caller,
    token: Option<(Token, bool)>,
) -> Attempt {
    let mut batch = begin(node, view, request, caller, token, None);
    batch.take_turns(node, request).await;
    Attempt::of(node, batch, caller)
}

/// Runs a request here, without an await; with `parking` only one that may wait.
fn run_now(
    node: &Arc<Node>,
    view: &View,
    request: &Bytes,
    caller: Caller,
    parking: Option<Parking>,
) -> Box<Batch> {
    let (mut parser, mut batch) = (RequestParser::unlimited(), Box::new(Batch::new(random())));
    batch.begin(node);
    batch.open(0..request.len(), caller);
    let may_wait = |args: &Args<'_>| resolve(args).is_ok_and(|spec| park::waits(spec.id, args));
    match parser.whole(request).filter(|args| parking.is_none() || may_wait(args)) {
        Some(args) => {
            batch.tenure = parking.as_ref().and_then(|parking| parking.tenure.clone());
            batch.parking = parking;
            batch.run_forwarded(node, view, &resolve(&args), &args, caller);
        }
        None => batch.hand_back(),
    }
    batch
}

/// Takes a command away from where it waits, if it still does.
pub fn unpark(node: &Node, partition: PartitionId, era: Epoch, ticket: Ticket) {
    node.store().change(partition, move |partition| {
        if let Some(primary) = partition.as_primary_mut().filter(|primary| primary.era == era) {
            primary.waiting.remove(ticket);
        }
    });
}

impl Batch {
    /// Becomes the batch of a command that has waited, to be settled and answered.
    pub fn adopt(&mut self, node: &Node, caller: Caller, partition: PartitionId, answered: Answered) {
        self.begin(node);
        self.open(0..0, caller);
        self.out.append(&answered.reply);
        let Answered { position, is_write, waits, run, is_confirmed, .. } = answered;
        self.operations.push(Operation { command: 0, partition, position, is_write });
        self.waits = waits;
        (self.executed_by, self.is_confirmed) = (run, is_confirmed);
    }
}

/// Runs a command that may wait; its reply is appended to `out`.
///
/// Dropping it takes the command away from where it waits; one that was served at that moment is lost with its client.
pub async fn run(
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    let _ = asker.client.take_unblock();
    let request = encoded_request(&args.iter().collect::<Vec<_>>());
    let several = Several::of(spec, &request, args, caller).await.map(Arc::new);
    if let Some(refusal) = several.as_ref().and_then(|_| several::refusal(node, spec, args, caller)) {
        return out.append(&refusal);
    }
    let admit =
        |several: &Arc<Several>| several.admit(&node.wide_waits, node.live.maxmemory_clients() as usize);
    let admitted = several.as_ref().filter(|_| may_wait(spec, args)).map(admit);
    if let Some(Err(why)) = admitted {
        return out.append(&error(caller, why));
    }
    let wait = timeout(spec.id, args, node.clock().wall_ms());
    let slots = key_positions(spec, args).map(|keys| keys.map(|at| slot_of(&args[at])).collect::<Vec<_>>());
    let booth = node.booths.take(node.id());
    let mut call = Blocking {
        node,
        spec,
        caller,
        client: asker.client,
        request,
        slots: slots.unwrap_or_default(),
        until: wait.map(|wait| node.clock().now() + wait),
        token: booth.token,
        is_resumed: false,
        written: Written::default(),
    };
    asker.client.set_blocked_bytes(
        call.request.len() + call.slots.len() * KEY_BYTES + several.as_deref().map_or(0, Several::memory),
    );
    let reply = match &several {
        Some(several) => Box::pin(call.run_several(several, may_wait(spec, args))).await,
        None => call.run().await,
    };
    asker.session.written.append(std::mem::take(&mut call.written));
    node.clients.end_wait(asker.client);
    asker.client.set_blocked_bytes(0);
    out.append(&reply);
}

struct Blocking<'a> {
    node: &'a Arc<Node>,
    spec: &'static CommandSpec,
    caller: Caller,
    client: &'a Client,
    request: Bytes,
    slots: Vec<u16>,
    /// When waiting ends; `None`: never.
    until: Option<Tick>,
    token: Token,
    /// A connection on which it waited has broken.
    is_resumed: bool,
    /// What it wrote with the weaker promise.
    written: Written,
}

impl Blocking<'_> {
    async fn run(&mut self) -> Rope {
        let mut patience = Patience::default();
        loop {
            let begun = self.node.clock().now();
            match self.step().await {
                Step::Reply(reply) => return reply,
                Step::Over(over) => return self.over(&over),
                Step::NotExecuted => {}
            }
            match (self.look(), self.slots.first()) {
                (Some(Over::Time), Some(&slot)) if !self.is_resumed => {
                    return self.last_look(slot, &self.request.clone()).await;
                }
                (Some(over), _) => return self.over(&over),
                (None, _) => {}
            }
            if patience.is_over(self.node, begun) {
                return self.error(if self.is_resumed { UNKNOWN } else { DOWN });
            }
            self.node.changed_within(LOOK_AGAIN).await;
        }
    }

    fn error(&self, text: &str) -> Rope {
        error(self.caller, text)
    }

    /// Has waiting ended?
    fn look(&self) -> Option<Over> {
        let is_late = || self.until.is_some_and(|until| self.node.clock().now() >= until);
        self.client.take_unblock().map(Over::Unblocked).or_else(|| is_late().then_some(Over::Time))
    }

    fn over(&self, over: &Over) -> Rope {
        match over {
            Over::Unblocked(Unblock::Error) => self.error(Unblock::ERROR),
            // Where it waited last it may have been served.
            _ if self.is_resumed => self.error(UNKNOWN),
            Over::Time | Over::Unblocked(Unblock::Timeout) => {
                let mut reply = Rope::new();
                ReplyWriter::holding(&mut reply, self.caller.version).null_array();
                reply
            }
        }
    }

    /// Returns when waiting has ended.
    async fn ends(&self) -> Over {
        loop {
            let woken = self.client.woken();
            if let Some(over) = self.look() {
                return over;
            }
            match self.until {
                None => woken.await,
                Some(until) => {
                    let left = until.since(self.node.clock().now());
                    let _ = tokio::time::timeout(left, woken).await;
                }
            }
        }
    }

    /// Tries once, wherever the partition is now, and waits there.
    async fn step(&mut self) -> Step {
        let view = self.node.view();
        if !self.slots.is_empty()
            && let Route::Forward(target, _) =
                route(&view, self.node.id(), self.caller.port, self.slots.iter().copied())
        {
            return self.there(run_of(&view.map, target)).await;
        }
        // The connection that broke may have led to the primary before this one.
        let token = self.is_resumed.then_some((self.token, true));
        match attempt(self.node, &view, &self.request, self.caller, token).await {
            Attempt::Executed(batch) if batch.has_pending() => Step::NotExecuted,
            Attempt::Executed(batch) => {
                let request = self.request.clone();
                self.settle(batch, &request, self.node.request_deadline()).await
            }
            Attempt::Parked(parked) => self.here(parked).await,
            Attempt::ServedBefore => Step::Reply(self.error(UNKNOWN)),
        }
    }

    /// Waits at a partition of this node.
    async fn here(&mut self, parked: Parked) -> Step {
        self.node.clients.begin_wait(self.client);
        // One that was served before is not parked.
        self.is_resumed = false;
        let Parked { partition, era, ticket, fixed, mut receiver } = parked;
        if let Some(fixed) = fixed {
            self.request = fixed;
        }
        let place = Place { node: self.node, partition, era, ticket };
        let (answered, over) = tokio::select! {
            biased;
            answered = self.node.heralds.hear(&mut receiver) => (answered, None),
            over = self.ends() => {
                drop(place);
                // Whatever happens now has happened: it was served before, or never will be.
                (receiver.await, Some(over))
            }
        };
        match (answered, over) {
            (Ok(answered), _) => {
                let mut batch = Box::new(Batch::new(random()));
                batch.adopt(self.node, self.caller, partition, answered);
                let request = self.request.clone();
                self.settle(batch, &request, self.node.request_deadline()).await
            }
            (Err(_), Some(over)) => Step::Over(over),
            (Err(_), None) => Step::NotExecuted,
        }
    }

    /// Waits until what was executed here may be answered.
    async fn settle(&mut self, mut batch: Box<Batch>, request: &Bytes, deadline: Tick) -> Step {
        let step = settle(self.node, &mut batch, request, deadline).await;
        self.written.add_batch(self.node, &batch);
        step
    }

    /// Waits at a partition of another node.
    async fn there(&mut self, run @ (target, _): Run) -> Step {
        self.node.clients.begin_wait(self.client);
        if self.spec.id == CommandId::XRead {
            let mut request = self.request.clone();
            let anchoring = Box::pin(anchor(self.node, self.caller, target, self.slots[0], &mut request));
            let is_anchored = tokio::select! {
                biased;
                is_anchored = anchoring => is_anchored,
                over = self.ends() => return Step::unseen(Some(over)),
            };
            if !is_anchored {
                return Step::NotExecuted;
            }
            self.request = request;
        }
        let (is_write, token) = (self.spec.flags.contains(Flags::WRITE), self.token);
        let forwards = self.node.forwards_for_keys();
        let mut waiting =
            forwards.send_waiting(target, self.caller.to_bytes(), token, self.is_resumed, &self.request);
        let (answers, over) = tokio::select! {
            biased;
            answers = self.node.heralds.hear(waiting.wait()) => (answers, None),
            over = self.ends() => {
                waiting.cancel();
                let limit = self.node.config().limits.request_timeout;
                let answers = tokio::time::timeout(limit, self.node.heralds.hear(waiting.wait())).await;
                (answers.unwrap_or(Err(ForwardError::Unknown)), Some(over))
            }
        };
        let answer = answers.map(|mut answers| answers.next());
        match (answer, over) {
            // It waited there, and was not served.
            (Ok(Some(Answer::Reply(reply))), Some(over)) if park::is_nothing(reply.copied()) => {
                self.is_resumed = false;
                Step::Over(over)
            }
            (Ok(Some(Answer::Reply(reply))), _) => {
                if !self.caller.is_strong && is_write {
                    self.written.add(self.node.view().partition_of_slot(self.slots[0]), run);
                }
                Step::Reply(reply)
            }
            (Ok(Some(Answer::NotExecuted)) | Err(ForwardError::NotSent), over) => Step::unseen(over),
            (Ok(Some(Answer::Unknown) | None) | Err(ForwardError::Unknown), over) if !is_write => {
                Step::unseen(over)
            }
            (Ok(Some(Answer::Unknown) | None), _) | (Err(ForwardError::Unknown), Some(_)) => {
                Step::Reply(self.error(UNKNOWN))
            }
            (Err(ForwardError::Unknown), None) => {
                self.is_resumed = true;
                Step::NotExecuted
            }
        }
    }
}

/// Waits until what was executed on this node may be answered.
async fn settle(node: &Arc<Node>, batch: &mut Batch, request: &Bytes, deadline: Tick) -> Step {
    batch.finish(node, request, deadline).await;
    batch.count_looks(node);
    if batch.to_repeat().next().is_some() {
        return Step::NotExecuted;
    }
    let mut reply = Rope::new();
    batch.assemble(&mut reply, |_| None);
    Step::Reply(reply)
}

fn error(caller: Caller, text: &str) -> Rope {
    let mut reply = Rope::new();
    ReplyWriter::holding(&mut reply, caller.version).error(text);
    reply
}

/// For how long a command may find nobody who serves its partition.
#[derive(Default)]
struct Patience {
    since: Option<Tick>,
}

impl Patience {
    /// Is it over, after an attempt that began then and came to nothing? Time that it has waited somewhere does not
    /// count.
    fn is_over(&mut self, node: &Node, begun: Tick) -> bool {
        let now = node.clock().now();
        if now.since(begun) >= LOOK_AGAIN {
            self.since = None;
        }
        let since = *self.since.get_or_insert(now);
        now.since(since) >= node.config().limits.request_timeout
    }
}

/// A place in the queues of a partition; dropping it gives it back.
struct Place<'a> {
    node: &'a Node,
    partition: PartitionId,
    era: Epoch,
    ticket: Ticket,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        unpark(self.node, self.partition, self.era, self.ticket);
    }
}
