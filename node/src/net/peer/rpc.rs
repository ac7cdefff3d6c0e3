//! Request and reply over peer connections.
//!
//! For: calls of the purposes `Raft` and `Control`, one exchange at a time on a connection.
//! Not here: what requests mean; the connections, and how they are opened (`pool`).
//! Rule: a connection is free again only after a whole reply, because callers drop futures on timeout and the next reply
//! would otherwise answer the wrong request.

use std::collections::HashMap;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::peer::message::{Purpose, kind};
use tokio::time::{Instant, timeout_at};

use super::pool::{Place, Pool};
use super::{DialError, LocalPeer, PeerConnection, PeerError, PeerIdentity, dial};
use crate::env::{Clock, Tick};
use crate::executor::lock;
use korum_raft::{RaftTransport, TransportError};

/// Peers remembered at most (addresses, back-off); more nodes than any cluster has.
pub(super) const PEERS_MAX: usize = 4096;

/// Why a call has no reply.
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    /// Nothing was sent.
    #[error("cannot reach node {target:?}")]
    Dial {
        /// Who was called.
        target: NodeId,
        /// Why not. Other requests may have waited for the same dial.
        source: Arc<DialError>,
    },
    /// Nothing was sent: the last attempt failed a moment ago.
    #[error("node {0:?} was not reachable a moment ago")]
    BackingOff(NodeId),
    /// Nothing was sent: the node was forgotten meanwhile, or has come back elsewhere.
    #[error("node {0:?} is not reached there any more")]
    GivenUp(NodeId),
    /// The connection broke: the request may have been carried out.
    #[error("the connection broke before the reply came")]
    Broken(#[source] PeerError),
    /// No reply in time: the request may have been carried out.
    #[error("no reply in time")]
    Timeout,
}

impl RpcError {
    /// May the request have been carried out?
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, RpcError::Broken(_) | RpcError::Timeout)
    }
}

/// Something that a peer connection showed: a hint for `cluster::liveness`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerEvent {
    /// Who was meant.
    pub node: NodeId,
    /// Which run of it was connected; `None` when only the id is known.
    pub incarnation: Option<Incarnation>,
    /// What was seen.
    pub trouble: Trouble,
}

/// What a peer connection showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// An open connection broke.
    Broken,
    /// A dial was refused.
    Refused,
    /// Another process answered at the address.
    Replaced,
}

/// Who wants to hear of events; must not block.
pub type OnEvent = Arc<dyn Fn(PeerEvent) + Send + Sync>;

/// Calls other nodes.
pub struct PeerRpc {
    local: Arc<LocalPeer>,
    pool: Arc<Pool>,
    book: Mutex<HashMap<NodeId, String>>,
}

impl PeerRpc {
    /// A caller without connections, which waits for each for `connect_timeout` at most. `on_event` hears when a
    /// connection breaks or a dial is refused.
    #[must_use]
    pub fn new(local: Arc<LocalPeer>, clock: Clock, on_event: OnEvent, connect_timeout: Duration) -> Self {
        let pool = Pool::new(Arc::clone(&local), clock, on_event, connect_timeout);
        Self { local, pool, book: Mutex::default() }
    }

    /// This node's side of handshakes.
    #[must_use]
    pub fn local(&self) -> &Arc<LocalPeer> {
        &self.local
    }

    /// From now on dials take so long at most.
    pub fn set_connect_timeout(&self, limit: Duration) {
        self.pool.set_connect_timeout(limit);
    }

    /// From now on a node is reached there, whatever Raft's membership says.
    pub fn learn(&self, node: NodeId, address: &str) {
        let mut book = lock(&self.book);
        if address.is_empty() || book.get(&node).is_some_and(|known| known == address) {
            return;
        }
        if book.len() < PEERS_MAX || book.contains_key(&node) {
            book.insert(node, address.to_owned());
        }
    }

    /// Where a node was last said to be reached.
    #[must_use]
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        lock(&self.book).get(&node).cloned()
    }

    /// When a node has last answered, in time or not.
    #[must_use]
    pub fn answered(&self, node: NodeId) -> Option<Tick> {
        self.pool.answered(node)
    }

    /// Every node of which an address is known, also those that joined after this node's map.
    #[must_use]
    pub fn known(&self) -> Vec<NodeId> {
        lock(&self.book).keys().copied().collect()
    }

    /// A node is no longer in the map.
    pub fn forget(&self, node: NodeId) {
        lock(&self.book).remove(&node);
        self.pool.forget(node);
    }

    /// Forgets all connections: the node stops.
    pub fn close(&self) {
        self.pool.clear();
    }

    /// A node has just connected to this one, so it can be dialed without waiting.
    pub fn revive(&self, node: NodeId) {
        self.pool.revive(node);
    }

    /// Would the connection of a [probe](Self::probe) be closed, since enough are kept?
    #[must_use]
    pub fn has_enough(&self, node: NodeId, purpose: Purpose) -> bool {
        self.pool.has_enough(node, purpose)
    }

    /// Dials a node now, to see whether it is there, and says which run of it answered. `None` when it is not
    /// known where it is reached. A dial that is under way for requests may have begun too early to prove anything.
    pub async fn probe(
        &self,
        target: NodeId,
        purpose: Purpose,
        limit: Duration,
    ) -> Option<Result<Incarnation, DialError>> {
        let place = Place { node: target, address: self.address_of(target)?, purpose };
        let result = dial(&self.local, &place.address, Some(target), purpose, limit).await;
        Some(result.map(|connection| {
            let incarnation = connection.peer.incarnation;
            // Kept for use: closing it would look like trouble to the other side.
            self.pool.add(&place, connection);
            incarnation
        }))
    }

    /// One request, one reply. Safe to cancel: its connection, open or on the way, is there for the next request.
    ///
    /// # Errors
    /// When no reply came within `limit`; [`RpcError::is_unknown`] tells whether the request may have been carried out.
    pub async fn call(
        &self,
        target: NodeId,
        address: &str,
        purpose: Purpose,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, RpcError> {
        let end = Instant::now() + limit;
        let place = Place { node: target, address: address.to_owned(), purpose };
        let Ok(taken) = timeout_at(end, self.pool.take(&place, limit)).await else {
            return Err(RpcError::Dial { target, source: Arc::new(DialError::Timeout) });
        };
        let mut loan = Loan { pool: &self.pool, place: &place, connection: Some(taken?), is_asked: false };
        timeout_at(end, loan.exchange(&request)).await.unwrap_or(Err(RpcError::Timeout))
    }
}

/// A connection during one exchange. Dropped before the reply is there, it goes back to the pool by way of the wait for it.
struct Loan<'a> {
    pool: &'a Arc<Pool>,
    place: &'a Place,
    connection: Option<PeerConnection>,
    /// The whole request was sent.
    is_asked: bool,
}

impl Loan<'_> {
    async fn exchange(&mut self, request: &[u8]) -> Result<Bytes, RpcError> {
        let connection = self.connection.as_mut().expect("it is here until the reply is");
        let reply = match connection.writer.send(kind::REQUEST, request).await {
            Ok(()) => {
                self.is_asked = true;
                connection.reply().await
            }
            Err(error) => Err(error),
        };
        if let Some(connection) = self.connection.take() {
            self.pool.end_exchange(self.place, connection, reply.is_ok());
        }
        reply.map_err(RpcError::Broken)
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take().filter(|_| self.is_asked) {
            self.pool.await_late_reply(self.place, connection);
        }
    }
}

impl RaftTransport for PeerRpc {
    fn call(
        &self,
        target: NodeId,
        address: String,
        request: Bytes,
        limit: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
        // The map's addresses are newer than Raft's membership when a node came back elsewhere.
        let address = self.address_of(target).unwrap_or(address);
        Box::pin(async move {
            PeerRpc::call(self, target, &address, Purpose::Raft, request, limit)
                .await
                .map_err(|error| TransportError(error.to_string()))
        })
    }
}

impl PeerConnection {
    /// The reply to the last request. Safe to cancel.
    pub(super) async fn reply(&mut self) -> Result<Bytes, PeerError> {
        let frame = self.reader.read().await?.ok_or(PeerError::Truncated)?;
        if frame.kind == kind::REPLY {
            Ok(frame.body)
        } else {
            Err(PeerError::Protocol(format!("a frame of kind {} where a reply was expected", frame.kind)))
        }
    }
}

/// Answers requests on a connection, one after the other, until the peer closes it.
///
/// # Errors
/// When the connection breaks or something arrives that is no request.
pub async fn serve_rpc<F, R>(connection: &mut PeerConnection, mut handler: F) -> Result<(), PeerError>
where
    F: FnMut(PeerIdentity, Bytes) -> R,
    R: Future<Output = Bytes>,
{
    while let Some(frame) = connection.reader.read().await? {
        if frame.kind != kind::REQUEST {
            return Err(PeerError::Protocol(format!(
                "a frame of kind {} where a request was expected",
                frame.kind
            )));
        }
        let mut answer = pin!(handler(connection.peer.clone(), frame.body));
        // Meanwhile nothing may arrive; an end means that nobody waits for the answer any more.
        let reply = tokio::select! {
            biased;
            reply = &mut answer => reply,
            frame = connection.reader.read() => match frame? {
                None => return Ok(()),
                Some(_) => return Err(PeerError::Protocol("a request before the reply to the last one".into())),
            },
        };
        connection.writer.send(kind::REPLY, &reply).await?;
    }
    Ok(())
}
