//! Takes connections in and hands them to the workers in turn.
//!
//! For: one acceptor a port, so that connections spread evenly over the worker threads. TLS begins on a greeter: a
//! signature takes as long as a thousand requests.
//! Not here: peers (`peer::server`).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;

use super::clients::{Place, TOO_MANY};
use super::connection::Connection;
use super::session::PortKind;
use super::socket::Socket;
use super::tls::{Certified, Tls, places};
use crate::admin::stats::Counter;
use crate::env::transport::{DetachedStream, TcpListener, TcpStream, tune_client};
use crate::executor::worker_number;
use crate::node::Node;

/// Pause after the system refused to accept (out of descriptors): long enough not to spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A port for clients.
#[derive(Clone)]
pub struct Entrance {
    /// Where it listens.
    pub listener: Arc<TcpListener>,
    /// How it behaves.
    pub port: PortKind,
    /// What is spoken there, if it is TLS.
    pub tls: Option<Arc<Tls>>,
}

impl Entrance {
    /// Accepts until the task is dropped.
    pub async fn accept(self, node: Arc<Node>) {
        loop {
            match self.listener.accept().await {
                Ok((stream, address)) => self.take_in(&node, stream, address).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn take_in(&self, node: &Arc<Node>, mut stream: TcpStream, address: SocketAddr) {
        let Ok(local) = stream.local_addr() else { return };
        let now = node.clock().now();
        node.stats.of(worker_number()).add(Counter::Connections, 1);
        let Some(place) = node.clients.enter(address, local, self.port, now, node.live.maxclients()) else {
            node.stats.of(worker_number()).add(Counter::RejectedConnections, 1);
            // Whoever does not take one line now finds the connection closed. With TLS nobody would understand it.
            if self.tls.is_none() {
                let _ = stream.write_all(format!("-{TOO_MANY}\r\n").as_bytes()).await;
            }
            return;
        };
        tune_client(&stream, node.config().network.tcp_keepalive);
        // Off this thread's poller, for another thread's.
        let Ok(stream) = stream.into_std() else { return };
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
