//! Commands that wait at another node, and those of others that wait here.
//!
//! For: both ends of such a command on a forward connection: its late reply, its cancelling, the end of the connection.
//! Not here: what it waits for (`dispatch::blocking`).

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};
use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::PartitionId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::rope::Rope;
use tokio::sync::{mpsc, oneshot};

use super::answers::encode_answers;
use super::{Answer, Channel, ForwardError, Forwards, Outcome, WAITING};
use crate::dispatch::blocking::park::Parked;
use crate::dispatch::blocking::{self, Attempt, unpark};
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::{Batch, Caller, Patron};
use crate::env::random::random;
use crate::executor::lock;
use crate::net::peer::Tenure;
use crate::node::Node;
use crate::store::served::Token;
use crate::store::waiting::Ticket;

/// A command that waits at another node; dropping it cancels it.
pub struct WaitingCall {
    sent: Option<(Arc<Channel>, u64)>,
    receiver: Option<oneshot::Receiver<Outcome>>,
}

impl Forwards {
    /// Sends a request that may wait; never waits itself. `is_resumed`: it has waited on a connection that broke.
    #[must_use]
    pub fn send_waiting(
        &self,
        target: NodeId,
        caller: [u8; CALLER_BYTES],
        token: Token,
        is_resumed: bool,
        request: &Bytes,
    ) -> WaitingCall {
        let Some(channel) = self.channel(target) else { return WaitingCall { sent: None, receiver: None } };
        let (booth, number) = (token.booth.to_be_bytes(), token.number.to_be_bytes());
        let mut requests = Rope::new();
        requests.push(request.clone());
        let asked = channel.ask(WAITING, &[&caller, &booth, &number, &[is_resumed.into()]], requests, 1);
        let (id, receiver) = asked.unzip();
        WaitingCall { sent: id.map(|id| (channel, id)), receiver }
    }
}

impl WaitingCall {
    /// Waits for the answer. May be dropped and called again until it has given one.
    ///
    /// # Errors
    /// When there will be none.
    pub async fn wait(&mut self) -> Outcome {
        let Some(receiver) = &mut self.receiver else { return Err(ForwardError::NotSent) };
        let answers = receiver.await.unwrap_or(Err(ForwardError::Unknown));
        (self.receiver, self.sent) = (None, None);
        answers
    }

    /// Asks for an end of the waiting: the answer comes at once, whatever it is.
    pub fn cancel(&mut self) {
        if let Some((channel, id)) = self.sent.take() {
            channel.cancel(id, true);
        }
    }
}

impl Drop for WaitingCall {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// What a command answers that has waited in vain.
const NOTHING: &[u8] = b"*-1\r\n";
/// Cancelled commands that are remembered for each peer: more than can be under way in pieces.
const EARLY_MAX: usize = 1024;

/// Where commands wait, by their ids.
type Places = HashMap<u64, Place>;

enum Place {
    /// For its turn at an occupied partition; it leaves the line when this is dropped.
    Line { _stays: oneshot::Sender<()> },
    /// For something to come.
    Queue(PartitionId, Epoch, Ticket),
}

/// The commands of one peer that wait here. Dropping it, with the connection, takes all away.
pub(super) struct Parkings {
    peer: NodeId,
    tenure: Tenure,
    desk: Desk,
    /// Cancelled before they came: a long request comes in pieces, between which others pass.
    early: Mutex<VecDeque<u64>>,
    /// Batches up to this number are not run when their turn comes; of older ones that are still waited for, their sender
    /// hears that, and sends them again.
    given_up: Arc<AtomicU64>,
}

/// What the task of each of those commands needs to answer it.
#[derive(Clone)]
struct Desk {
    node: Arc<Node>,
    replies: mpsc::Sender<Rope>,
    places: Arc<Mutex<Places>>,
}

impl Parkings {
    pub fn new(node: &Arc<Node>, peer: NodeId, tenure: Tenure, replies: &mpsc::Sender<Rope>) -> Self {
        let desk = Desk { node: Arc::clone(node), replies: replies.clone(), places: Arc::default() };
        Self { peer, tenure, desk, early: Mutex::default(), given_up: Arc::default() }
    }

    /// Who waits for the batch with this number.
    pub fn patron(&self, id: u64) -> Patron {
        Patron { id, given_up: Arc::clone(&self.given_up) }
    }

    /// Has the sender of the batch with this number given it up while its pieces came? That is said once.
    pub fn take_given_up(&self, id: u64) -> bool {
        id <= self.given_up.load(Ordering::SeqCst) && self.was_cancelled(id)
    }

    /// Runs a request, or lets it wait; one that `is_late` is handed back.
    pub fn begin(&self, mut body: Bytes, is_late: bool) -> Result<(), String> {
        let text = |error: bytes::TryGetError| error.to_string();
        let id = body.try_get_u64().map_err(text)?;
        let mut caller = [0; CALLER_BYTES];
        body.try_copy_to_slice(&mut caller).map_err(text)?;
        let caller = Caller::forwarded(caller, self.peer).ok_or("unknown kind of caller")?;
        let booth = body.try_get_u64().map_err(text)?;
        let number = body.try_get_u64().map_err(text)?;
        let is_resumed = body.try_get_u8().map_err(text)? != 0;
        let token = Token { node: self.peer.0, booth, number };
        let desk = self.desk.clone();
        if self.was_cancelled(id) || is_late {
            tokio::spawn(async move { desk.answer(id, &[Answer::NotExecuted]).await });
            return Ok(());
        }
        let (token, tenure) = (Some((token, is_resumed)), Some(self.tenure.clone()));
        // It may wait for any time, and a frame that was not cut shares the buffer of all that came with it.
        let body = if body.len() > PIECE_BYTES { body } else { Bytes::copy_from_slice(&body) };
        let mut batch = blocking::begin(&desk.node, &desk.node.view(), &body, caller, token, tenure);
        if batch.wants_turn() {
            let (_stays, leaves) = oneshot::channel();
            lock(&desk.places).insert(id, Place::Line { _stays });
            tokio::spawn(async move {
                batch.take_turns_until(&desk.node, &body, leaves).await;
                let has_left = lock(&desk.places).remove(&id).is_none();
                desk.conclude(id, caller, batch, has_left);
            });
        } else {
            desk.conclude(id, caller, batch, false);
        }
        Ok(())
    }

    /// Was it cancelled before it came?
    fn was_cancelled(&self, id: u64) -> bool {
        let mut early = lock(&self.early);
        let at = early.iter().position(|&cancelled| cancelled == id);
        at.and_then(|at| early.remove(at)).is_some()
    }

    /// A request shall not wait any more. Its task answers.
    pub fn cancel(&self, mut body: Bytes) -> Result<(), String> {
        let id = body.try_get_u64().map_err(|error| error.to_string())?;
        let place = lock(&self.desk.places).remove(&id);
        match place {
            Some(Place::Line { .. }) => {}
            Some(Place::Queue(partition, era, ticket)) => unpark(&self.desk.node, partition, era, ticket),
            None => {
                let is_blocking = body.first() == Some(&1);
                if !is_blocking {
                    self.given_up.fetch_max(id, Ordering::SeqCst);
                }
                // Or it has just been answered, and this one falls out some time.
                let mut early = lock(&self.early);
                early.truncate(EARLY_MAX - 1);
                early.push_front(id);
            }
        }
        Ok(())
    }
}

impl Drop for Parkings {
    fn drop(&mut self) {
        self.given_up.store(u64::MAX, Ordering::SeqCst);
        lock(&self.desk.places).retain(|_, place| {
            let Place::Queue(partition, era, ticket) = *place else { return false };
            unpark(&self.desk.node, partition, era, ticket);
            // Not taken out: it is handed back, not cancelled.
            true
        });
    }
}

impl Desk {
    /// A command has met its partition or left the line: who cancels it from now on finds its place. One that was lengthy
    /// may have been cancelled while it ran, or lost its connection.
    fn conclude(self, id: u64, caller: Caller, batch: Box<Batch>, has_left: bool) {
        let attempt = Attempt::of(&self.node, batch, caller);
        if let Attempt::Parked(Parked { partition, era, ticket, .. }) = attempt {
            // Also of one that has left: it is handed back, and its sender knows why.
            lock(&self.places).insert(id, Place::Queue(partition, era, ticket));
            if has_left {
                unpark(&self.node, partition, era, ticket);
            }
        }
        tokio::spawn(async move {
            match attempt {
                Attempt::Executed(batch) => self.settle(id, batch).await,
                Attempt::Parked(parked) => self.wait(id, caller, parked).await,
                Attempt::ServedBefore => self.answer(id, &[Answer::Unknown]).await,
            }
        });
    }

    async fn wait(&self, id: u64, caller: Caller, parked: Parked) {
        let answered = self.node.heralds.hear(parked.receiver).await;
        let was_cancelled = lock(&self.places).remove(&id).is_none();
        match answered {
            Ok(answered) => {
                let mut batch = Box::new(Batch::new(random()));
                batch.adopt(&self.node, caller, parked.partition, answered);
                self.settle(id, batch).await;
            }
            Err(_) if was_cancelled => self.answer(id, &[Answer::Reply(NOTHING.into())]).await,
            Err(_) => self.answer(id, &[Answer::NotExecuted]).await,
        }
    }

    async fn settle(&self, id: u64, mut batch: Box<Batch>) {
        batch.settle_forwarded(&self.node, self.node.request_deadline()).await;
        batch.count_looks(&self.node);
        self.answer(id, &batch.answers()).await;
    }

    async fn answer(&self, id: u64, answers: &[Answer]) {
        for body in encode_answers(id, answers) {
            // A receiver that is gone means that the connection is.
            let _ = self.replies.send(body).await;
        }
    }
}
