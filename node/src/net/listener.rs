//! Takes connections in and hands them to the workers in turn.
//!
//! For: one acceptor a port, so that connections spread evenly over the worker threads. TLS begins on a greeter: a
//! signature takes as long as a thousand requests.
//! Not here: peers (`peer::server`).

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;

use super::clients::{Place, TOO_MANY};
use super::connection::Connection;
use super::session::PortKind;
use super::socket::Socket;
use super::tls::{Certified, Tls, places};
use crate::admin::stats::Counter;
use crate::env::acceptor::Acceptor;
use crate::env::transport::{DetachedStream, TcpStream};
use crate::executor::worker_number;
use crate::node::Node;

/// Pause after the system refused to accept (out of descriptors): long enough not to spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that are taken before others get the thread: a storm of them takes little from those who are there. Valkey's
/// default of `max-new-connections-per-cycle`.
const ACCEPTS_MAX: usize = 10;

/// A port for clients.
#[derive(Clone)]
pub struct Entrance {
    /// Where it listens.
    pub acceptor: Arc<Acceptor>,
    /// How it behaves.
    pub port: PortKind,
    /// What is spoken there, if it is TLS.
    pub tls: Option<Arc<Tls>>,
}

impl Entrance {
    /// Accepts on a task among `tasks`. A single worker does that itself, unless a greeter comes first: waking one more
    /// thread is a quarter of what a connection for one request costs.
    pub fn open(&self, node: &Arc<Node>, tasks: &mut JoinSet<()>) {
        let accepting = self.clone().accept(Arc::clone(node));
        match node.executor().only_worker().filter(|_| self.tls.is_none()) {
            Some(worker) => tasks.spawn_on(accepting, worker),
            None => tasks.spawn(accepting),
        };
    }

    async fn accept(self, node: Arc<Node>) {
        loop {
            let Err(error) = self.take_all_in(&node).await;
            tracing::warn!(%error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }

    async fn take_all_in(&self, node: &Arc<Node>) -> io::Result<Infallible> {
        let incoming = self.acceptor.incoming()?;
        loop {
            for _ in 0..ACCEPTS_MAX {
                let (stream, address) = incoming.next(|| node.config().network.tcp_keepalive).await?;
                self.take_in(node, stream, address).await;
            }
            tokio::task::yield_now().await;
        }
    }

    async fn take_in(&self, node: &Arc<Node>, stream: DetachedStream, address: SocketAddr) {
        node.closing.make_way();
        let Ok(local) = stream.local_addr() else { return };
        let now = node.clock().now();
        node.stats.of(worker_number()).add(Counter::Connections, 1);
        let Some(place) = node.clients.enter(address, local, self.port, now, node.live.maxclients()) else {
            node.stats.of(worker_number()).add(Counter::RejectedConnections, 1);
            // Whoever does not take one line now finds the connection closed. With TLS nobody would understand it.
            if self.tls.is_none()
                && let Ok(mut stream) = TcpStream::from_std(stream)
            {
                let _ = stream.write_all(format!("-{TOO_MANY}\r\n").as_bytes()).await;
            }
            return;
        };
        let (moved, port) = (Arc::clone(node), self.port);
        match self.tls.clone() {
            None => node.spawn_where_free(async move {
                if let Ok(stream) = TcpStream::from_std(stream) {
                    Connection::serve(moved, Socket::Plain(stream), place, port, None).await;
                }
            }),
            Some(tls) => node.executor().greet(place.client.id, greet(moved, tls, stream, place, port)),
        }
    }
}

/// Shakes hands, and passes the connection on to a worker.
async fn greet(node: Arc<Node>, tls: Arc<Tls>, stream: DetachedStream, place: Place, port: PortKind) {
    let Ok(stream) = TcpStream::from_std(stream) else { return };
    let places = places(node.live.maxclients(), node.live.maxmemory_clients());
    match tls.accept_client(stream, &place.client, places).await {
        Ok(Certified { socket, user }) => Arc::clone(&node).spawn_where_free(async move {
            if let Ok(socket) = socket.rebind() {
                Connection::serve(node, socket, place, port, user).await;
            }
        }),
        Err(why) => tls.tell_refused(&place.client.address, &why),
    }
}
