//! Connections to single servers: TCP, or TLS over it.
//!
//! For: opening them. Not here: what is said on them (`node`, `import::server`).

use std::time::Duration;

use korum_client::Tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::failure::Failure;

/// Longest time for TLS to begin, once the machine has answered: it costs both sides work.
const BEGIN_TLS: Duration = Duration::from_secs(10);

/// An open connection.
pub type Socket = Box<dyn Stream>;

/// What a connection stands on.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// What TLS says of a failure, and which option helps.
pub fn explain(error: &str) -> String {
    let ways = [
        ("UnknownIssuer", "name the authority of its certificate with --cacert"),
        (
            "CaUsedAsEndEntity",
            "its certificate is that of an authority: give the node one that the authority has signed",
        ),
        ("CertificateRequired", "it asks for a certificate: give one with --cert and --key"),
        ("InvalidContentType", "that port speaks no TLS: leave --tls out, or name the port that does"),
    ];
    let way = ways.iter().find(|(what, _)| error.contains(what));
    way.map_or_else(|| error.to_owned(), |(_, way)| format!("{way} ({error})"))
}

/// Connects to `host:port` within `patience`, and then speaks TLS if that is given.
///
/// # Errors
/// `Unavailable` when nobody answers, or TLS does not begin.
pub async fn open(address: &str, tls: Option<&Tls>, patience: Duration) -> Result<Socket, Failure> {
    let unavailable = |why: String| Failure::Unavailable(format!("{address}: {why}"));
    let stream = match timeout(patience, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(unavailable(error.to_string())),
        Err(_elapsed) => return Err(unavailable("no connection in time".to_owned())),
    };
    stream.set_nodelay(true).map_err(|error| unavailable(error.to_string()))?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    match timeout(BEGIN_TLS, tls.over(address, stream)).await {
        Ok(Ok(stream)) => Ok(Box::new(stream)),
        Ok(Err(error)) => Err(unavailable(format!("no TLS: {}", explain(&error.to_string())))),
        Err(_elapsed) => Err(unavailable("no TLS in time".to_owned())),
    }
}
