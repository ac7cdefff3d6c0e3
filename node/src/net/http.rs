//! The HTTP port: for metrics, health checks and the page.
//!
//! For: taking connections in and keeping them small: one request each, only reads, a bound on their number, their bytes
//! and their time. It runs on the control runtime, so it never stands in the way of data.
//! Not here: what is answered (`admin::web`).

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::socket::Socket;
use super::tls::Tls;
use crate::admin::web::{self, Answer, Kept, Question};
use crate::env::acceptor::Acceptor;
use crate::env::transport::TcpStream;
use crate::node::Node;

/// Most connections at a time; others wait in the system's queue. A browser opens six, a scraper one.
const CONNECTIONS_MAX: usize = 64;
/// Longest time for the head of a request to come.
const HEAD_WAIT: Duration = Duration::from_secs(2);
/// The same while half of the places are taken: those who are slow on purpose must not keep health checks out.
const HURRIED_WAIT: Duration = Duration::from_millis(200);
/// Longest life of a connection: other nodes may take two seconds for their part of an answer.
const CONNECTION_WAIT: Duration = Duration::from_secs(10);
/// Most bytes of a request's head: the least that the library allows.
const HEAD_BYTES_MAX: usize = 8192;
/// Pause after the system refused to accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// What the page may do: run what stands in it, and ask this node.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// What connections of the HTTP port share. It is there before the node is, and outlives it if that begins anew.
pub struct Door {
    node: ArcSwapOption<Node>,
    kept: Kept,
    places: Arc<Semaphore>,
}

impl Default for Door {
    fn default() -> Self {
        Self {
            node: ArcSwapOption::empty(),
            kept: Kept::default(),
            places: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }
}

impl Door {
    /// From now on this node is shown; `None`: there is none yet.
    pub fn show(&self, node: Option<Arc<Node>>) {
        self.node.store(node);
    }

    /// Accepts until it is dropped, and with it all connections end. With `tls` all of them speak it.
    pub async fn accept(self: Arc<Self>, acceptor: Acceptor, tls: Option<Arc<Tls>>) {
        let mut connections = JoinSet::new();
        loop {
            let Err(error) = self.take_all_in(&acceptor, tls.as_ref(), &mut connections).await;
            tracing::warn!(%error, "cannot accept a connection on the HTTP port");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }

    async fn take_all_in(
        self: &Arc<Self>,
        acceptor: &Acceptor,
        tls: Option<&Arc<Tls>>,
        connections: &mut JoinSet<()>,
    ) -> io::Result<Infallible> {
        let incoming = acceptor.incoming()?;
        loop {
            let place = Arc::clone(&self.places).acquire_owned().await.map_err(io::Error::other)?;
            // None lives long enough for a probe.
            let (stream, address) = incoming.next(|| Duration::ZERO).await?;
            let (door, stream, tls) = (Arc::clone(self), TcpStream::from_std(stream)?, tls.cloned());
            connections.spawn(async move {
                // A connection that breaks or is late is closed: nobody else is told.
                let _ = tokio::time::timeout(CONNECTION_WAIT, door.serve(stream, address, tls)).await;
                drop(place);
            });
            while connections.try_join_next().is_some() {}
        }
    }

    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        tls: Option<Arc<Tls>>,
    ) -> hyper::Result<()> {
        let socket = match tls {
            None => Socket::Plain(stream),
            Some(tls) => match tls.accept_reader(stream).await {
                Ok(socket) => socket,
                Err(why) => {
                    tls.tell_refused(&format_args!("{address}, on the HTTP port"), &why);
                    return Ok(());
                }
            },
        };
        let service = service_fn(|request| async { Ok::<_, Infallible>(self.respond(request).await) });
        let is_crowded = self.places.available_permits() < CONNECTIONS_MAX / 2;
        let wait = if is_crowded { HURRIED_WAIT } else { HEAD_WAIT };
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(wait)
            .max_buf_size(HEAD_BYTES_MAX)
            .keep_alive(false)
            .serve_connection(TokioIo::new(socket), service)
            .await
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return response(Answer::new(405, "text/plain", "this port only answers GET\n"));
        }
        let question = Question {
            path: request.uri().path(),
            query: request.uri().query().unwrap_or_default(),
            authorization: request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok()),
        };
        let node = self.node.load_full();
        response(web::answer(node.as_ref(), &self.kept, question).await)
    }
}

fn response(answer: Answer) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(answer.body));
    *response.status_mut() = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    let mut put =
        |name, value: &'static str| headers.insert(name, hyper::header::HeaderValue::from_static(value));
    put(CONTENT_TYPE, answer.kind);
    put(CACHE_CONTROL, "no-store");
    put(CONTENT_SECURITY_POLICY, POLICY);
    put(hyper::header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    if answer.status == 401 {
        put(WWW_AUTHENTICATE, "Basic realm=\"Korum\", charset=\"UTF-8\"");
    }
    response
}
