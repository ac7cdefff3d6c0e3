//! Connections for requests: some that are free, and at most one that is being opened, for each peer and purpose.
//!
//! For: dials, and waits for late replies, that outlive the request that began them. On a busy machine both take longer
//! than a request of Raft may, TLS above all, and the next request finds its connection here.
//! Not here: what is said on them (`rpc`), one attempt (`dial`), how often to try (`backoff`).
//! Rule: what goes on belongs to its place here, and ends with it: when the node is forgotten, is reached elsewhere, or
//! stops.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use korum_protocol::id::NodeId;
use korum_protocol::peer::message::Purpose;
use rand::RngExt;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::backoff::Backoff;
use super::dial::{DialError, Patience, dial};
use super::rpc::{OnEvent, PEERS_MAX, PeerEvent, RpcError, Trouble};
use super::{LocalPeer, PeerConnection};
use crate::env::{Clock, Tick, random};
use crate::executor::lock;

/// Free connections kept per peer and purpose: Raft sends appends, votes and a snapshot side by side. And as many whose
/// reply is late.
const IDLE_MAX: usize = 3;
/// Longest wait for the machine at an address, whoever asks: heartbeats may wait for the same dial, and need time for another
/// one within their lease. What was lost on the way is sent again sooner by the next dial than by the system, which waits
/// for a second.
const REACH_MAX: Duration = Duration::from_millis(350);
/// Longest time for a reply after which nobody asks any more: a node that is alive is seldom stopped for longer.
const LATE: Duration = Duration::from_secs(3);

/// What a connection is for.
#[derive(Clone, Debug)]
pub struct Place {
    /// Whom it leads to,
    pub node: NodeId,
    /// where that node is reached,
    pub address: String,
    /// and what is said on it.
    pub purpose: Purpose,
}

/// All places of a node.
pub struct Pool {
    local: Arc<LocalPeer>,
    clock: Clock,
    on_event: OnEvent,
    /// Longest time of a dial, ms.
    connect_timeout_ms: AtomicU64,
    slots: Mutex<HashMap<(NodeId, Purpose), Slot>>,
}

#[derive(Default)]
struct Slot {
    address: String,
    idle: Vec<PeerConnection>,
    backoff: Backoff,
    /// When the last reply came.
    answered: Option<Tick>,
    /// Told of each that is added to `idle`.
    freed: Arc<Notify>,
    dial: Option<Dial>,
    late: JoinSet<()>,
}

/// A dial under way, given up when this is dropped.
struct Dial {
    task: AbortHandle,
    outcome: Outcome,
    /// The peer has shown since that it is there: if this fails, the next one need not wait.
    is_outdated: bool,
}

impl Drop for Dial {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Whether a dial led to a connection. Closed without a value when the dial was given up.
type Outcome = watch::Receiver<Option<Result<(), Arc<DialError>>>>;

/// What there is for a request.
enum Found {
    Connection(Box<PeerConnection>),
    /// It is on the way, or another may be free sooner.
    Dial(Outcome, Arc<Notify>),
    /// The last dial failed a moment ago.
    Pause,
}

impl Pool {
    /// An empty one. `on_event` hears of free connections that have broken, and of dials that show something.
    pub fn new(
        local: Arc<LocalPeer>,
        clock: Clock,
        on_event: OnEvent,
        connect_timeout: Duration,
    ) -> Arc<Self> {
        let (connect_timeout_ms, slots) = (AtomicU64::default(), Mutex::default());
        let pool = Self { local, clock, on_event, connect_timeout_ms, slots };
        pool.set_connect_timeout(connect_timeout);
        Arc::new(pool)
    }

    /// Longest time of the dials that begin from now on.
    pub fn set_connect_timeout(&self, limit: Duration) {
        self.connect_timeout_ms.store(limit.as_millis() as u64, Relaxed);
    }

    /// A connection for one request, which may wait for `limit` in all. Safe to cancel: a dial goes on.
    ///
    /// # Errors
    /// When the dial fails, or the last one did a moment ago. Nothing was sent.
    pub async fn take(self: &Arc<Self>, place: &Place, limit: Duration) -> Result<PeerConnection, RpcError> {
        let mut failed = None;
        loop {
            let (mut outcome, freed) = match self.find(place, limit) {
                Found::Connection(connection) => return Ok(*connection),
                Found::Dial(outcome, freed) => (outcome, freed),
                Found::Pause => return Err(failed.unwrap_or(RpcError::BackingOff(place.node))),
            };
            let ended = async { outcome.wait_for(Option::is_some).await.map(|ended| ended.clone()) };
            // Looks again in any case: another request may have been faster, or the peer have come back.
            failed = tokio::select! {
                biased;
                ended = ended => match ended {
                    Ok(Some(Err(source))) => Some(RpcError::Dial { target: place.node, source }),
                    Ok(Some(Ok(())) | None) => None,
                    Err(_) => return Err(RpcError::GivenUp(place.node)),
                },
                () = freed.notified() => None,
            };
        }
    }

    /// A request on that connection was answered, and it is free again; or it broke, which is one more reason to wait.
    pub fn end_exchange(&self, place: &Place, connection: PeerConnection, is_answered: bool) {
        if !is_answered {
            self.visit(place, |slot| self.failed(slot));
            return self.tell_broken(place.node, &connection);
        }
        self.visit(place, |slot| {
            slot.backoff.succeeded();
            slot.answered = Some(self.clock.now());
            slot.keep(connection);
        });
    }

    /// Nobody waits any more for the reply that is still to come on that connection. It is free when that is here.
    pub fn await_late_reply(self: &Arc<Self>, place: &Place, mut connection: PeerConnection) {
        let (pool, moved) = (Arc::downgrade(self), place.clone());
        self.visit(place, |slot| {
            while slot.late.try_join_next().is_some() {}
            // Without a runtime the node is ending.
            let Some(runtime) = Handle::try_current().ok().filter(|_| slot.late.len() < IDLE_MAX) else {
                return;
            };
            let wait = async move {
                let reply = timeout(LATE, connection.reply()).await;
                let Some(pool) = pool.upgrade() else { return };
                match reply {
                    Ok(Ok(_)) => pool.end_exchange(&moved, connection, true),
                    Ok(Err(_)) => pool.tell_broken(moved.node, &connection),
                    Err(_) => {}
                }
            };
            slot.late.spawn_on(wait, &runtime);
        });
    }

    /// A connection that was opened elsewhere is free for use.
    pub fn add(&self, place: &Place, connection: PeerConnection) {
        {
            let mut slots = self.slots();
            if slots.len() < PEERS_MAX {
                let slot = || Slot { address: place.address.clone(), ..Slot::default() };
                slots.entry((place.node, place.purpose)).or_insert_with(slot);
            }
        }
        self.visit(place, |slot| slot.keep(connection));
    }

    /// A peer has shown that it is there, so it can be dialed without waiting.
    pub fn revive(&self, node: NodeId) {
        for slot in self.slots().iter_mut().filter(|((peer, _), _)| *peer == node).map(|(_, slot)| slot) {
            slot.backoff.succeeded();
            slot.dial.iter_mut().for_each(|dial| dial.is_outdated = true);
        }
    }

    /// When a node has last answered any request.
    pub fn answered(&self, node: NodeId) -> Option<Tick> {
        let slots = self.slots();
        [Purpose::Raft, Purpose::Control]
            .into_iter()
            .filter_map(|purpose| slots.get(&(node, purpose))?.answered)
            .max()
    }

    /// Would one more connection be closed, and not kept?
    pub fn has_enough(&self, node: NodeId, purpose: Purpose) -> bool {
        self.slots().get(&(node, purpose)).is_some_and(|slot| slot.idle.len() >= IDLE_MAX)
    }

    /// Ends all that there is of a node.
    pub fn forget(&self, node: NodeId) {
        self.slots().retain(|(peer, _), _| *peer != node);
    }

    /// Ends everything.
    pub fn clear(&self) {
        self.slots().clear();
    }

    fn slots(&self) -> MutexGuard<'_, HashMap<(NodeId, Purpose), Slot>> {
        lock(&self.slots)
    }

    /// The slot of that place, unless it is gone or the peer is reached elsewhere by now.
    fn visit(&self, place: &Place, visit: impl FnOnce(&mut Slot)) {
        let mut slots = self.slots();
        if let Some(slot) = slots.get_mut(&(place.node, place.purpose))
            && slot.address == place.address
        {
            visit(slot);
        }
    }

    fn find(self: &Arc<Self>, place: &Place, limit: Duration) -> Found {
        let mut slots = self.slots();
        let key = (place.node, place.purpose);
        if slots.len() >= PEERS_MAX && !slots.contains_key(&key) {
            slots.clear();
        }
        let slot = slots.entry(key).or_default();
        if slot.address != place.address {
            *slot = Slot { address: place.address.clone(), answered: slot.answered, ..Slot::default() };
        }
        while let Some(mut connection) = slot.idle.pop() {
            if connection.reader.is_idle() {
                return Found::Connection(Box::new(connection));
            }
            self.tell_broken(place.node, &connection);
        }
        if let Some(dial) = &slot.dial {
            return Found::Dial(dial.outcome.clone(), Arc::clone(&slot.freed));
        }
        if !slot.backoff.is_ready(self.clock.now()) {
            return Found::Pause;
        }
        let dial = slot.dial.insert(self.dial(place.clone(), limit));
        Found::Dial(dial.outcome.clone(), Arc::clone(&slot.freed))
    }

    fn dial(self: &Arc<Self>, place: Place, limit: Duration) -> Dial {
        let whole = Duration::from_millis(self.connect_timeout_ms.load(Relaxed));
        // A machine that takes longer to be reached could not answer such a request either.
        let patience = Patience { reach: limit.min(REACH_MAX), whole };
        let (tell, outcome) = watch::channel(None);
        let (pool, local) = (Arc::downgrade(self), Arc::clone(&self.local));
        let task = tokio::spawn(async move {
            let dialed = dial(&local, &place.address, Some(place.node), place.purpose, patience).await;
            if let Some(pool) = pool.upgrade() {
                tell.send_replace(Some(pool.conclude(&place, dialed)));
            }
        });
        Dial { task: task.abort_handle(), outcome, is_outdated: false }
    }

    /// The dial of that place has ended, whether or not somebody still waits for it.
    fn conclude(
        &self,
        place: &Place,
        dialed: Result<PeerConnection, DialError>,
    ) -> Result<(), Arc<DialError>> {
        let mut failure = None;
        self.visit(place, |slot| {
            let is_outdated = slot.dial.take().is_some_and(|dial| dial.is_outdated);
            match dialed {
                // It has succeeded when something was answered on it.
                Ok(connection) => slot.keep(connection),
                Err(error) => {
                    if !is_outdated {
                        self.failed(slot);
                    }
                    failure = Some(error);
                }
            }
        });
        let Some(error) = failure else { return Ok(()) };
        let trouble = match error {
            DialError::Refused => Some(Trouble::Refused),
            DialError::WrongPeer { .. } => Some(Trouble::Replaced),
            _ => None,
        };
        if let Some(trouble) = trouble {
            (self.on_event)(PeerEvent { node: place.node, incarnation: None, trouble });
        }
        Err(Arc::new(error))
    }

    fn failed(&self, slot: &mut Slot) {
        slot.backoff.failed(self.clock.now(), random::random().random());
    }

    fn tell_broken(&self, node: NodeId, connection: &PeerConnection) {
        let incarnation = Some(connection.peer.incarnation);
        (self.on_event)(PeerEvent { node, incarnation, trouble: Trouble::Broken });
    }
}

impl Slot {
    fn keep(&mut self, connection: PeerConnection) {
        if self.idle.len() < IDLE_MAX {
            self.idle.push(connection);
            self.freed.notify_one();
        }
    }
}
