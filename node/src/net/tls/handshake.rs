//! How connections with TLS begin, and how they are refused.
//!
//! For: clients, readers of the HTTP port and nodes: from a plain socket to one with TLS, or why not. Whoever is refused
//! is told so, in words or by TLS' own alert.
//! Not here: what is said then (`net::connection`, `net::http`, `net::peer`).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector, server};

use super::Tls;
use super::carrier::{Carrier, TlsStream};
use super::name::common_name;
use crate::config::CertificateUser;
use crate::env::transport::TcpStream;
use crate::net::clients::Client;
use crate::net::socket::Socket;

/// Longest time for a client to finish: several round trips to the other side of the world, and a busy machine.
const WAIT: Duration = Duration::from_secs(5);
/// Longest time for whoever is refused to take notice, and most bytes that are read of it meanwhile.
const FAREWELL: Duration = Duration::from_secs(1);
const FAREWELL_BYTES_MAX: usize = 64 << 10;
/// What every TLS connection begins with.
const FIRST_BYTE: u8 = 22;

/// The answer to a client that does not speak TLS.
pub const NO_TLS: &str = "ERR this port speaks TLS: connect with TLS, as redis-cli --tls does";
/// The answer of a peer port to a node without TLS, which must not take this one for dead. It is no frame.
pub const NODES_ONLY: &str = "TLS: this peer port speaks nothing else\r\n";
/// The same for a browser.
const NO_HTTPS: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
                        this port speaks TLS: ask with https://\n";

/// Why a connection with TLS did not begin.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// Something else was said.
    #[error("it does not speak TLS")]
    NoTls,
    /// It took too long, or too many others came.
    #[error("it did not finish the handshake in time")]
    Late,
    /// The socket failed, or what came over it was refused: a certificate, most often.
    #[error("{0}")]
    Failed(#[from] io::Error),
    /// Nodes are not expected here.
    #[error("no authorities for certificates of nodes")]
    NoAuthorities,
}

impl Refused {
    /// Whether an operator wants to know: who merely goes away again was looking whether the port is open.
    pub(super) fn is_worth_telling(&self) -> bool {
        match self {
            Self::NoTls | Self::NoAuthorities => true,
            Self::Late => false,
            Self::Failed(error) => error.kind() == io::ErrorKind::InvalidData,
        }
    }
}

/// A client whose handshake is done.
pub struct Certified {
    /// Its connection.
    pub socket: Socket,
    /// The user that its certificate names, if that is to count.
    pub user: Option<String>,
}

impl Tls {
    /// Begins with a client, in one of so many [`places`](super::places). Ended early if the client is killed.
    ///
    /// # Errors
    /// When it is no TLS, its certificate is not good, or it takes too long.
    pub async fn accept_client(
        &self,
        stream: TcpStream,
        client: &Arc<Client>,
        places: usize,
    ) -> Result<Certified, Refused> {
        let _member = self.crowd.join(client, places);
        let present = self.present.load_full();
        let words = format!("-{NO_TLS}\r\n");
        let accepted = tokio::select! {
            biased;
            accepted = timeout(WAIT, accept(&present.clients, stream, &words)) => accepted,
            () = client.killed() => return Err(Refused::Late),
        };
        let mut stream = accepted.unwrap_or(Err(Refused::Late))?;
        stream.get_mut().0.share(&self.reads_ahead);
        let user = match (present.wanted.user, stream.get_ref().1.peer_certificates()) {
            (CertificateUser::CommonName, Some([own, ..])) => common_name(own),
            _ => None,
        };
        Ok(Certified { socket: socket(stream), user })
    }

    /// Begins with somebody who reads the HTTP port.
    ///
    /// # Errors
    /// When it is no TLS, or takes too long.
    pub async fn accept_reader(&self, stream: TcpStream) -> Result<Socket, Refused> {
        let config = self.present.load().readers.clone();
        let accepted = timeout(WAIT, accept(&config, stream, NO_HTTPS)).await;
        accepted.unwrap_or(Err(Refused::Late)).map(socket)
    }

    /// Begins with a node that has dialed this one. The caller holds the deadline.
    ///
    /// # Errors
    /// When it is no TLS, or no node that the authorities vouch for.
    pub async fn accept_node(&self, stream: TcpStream) -> Result<Socket, Refused> {
        let nodes = self.present.load().nodes.clone();
        let (accepting, _) = nodes.ok_or(Refused::NoAuthorities)?;
        accept(&accepting, stream, NODES_ONLY).await.map(socket)
    }

    /// Begins with a node at `address` that this one has dialed. The caller holds the deadline.
    ///
    /// # Errors
    /// As [`Tls::accept_node`]. A node that does not take this one's certificate says so only when it is asked something.
    pub async fn dial_node(&self, address: &str, stream: TcpStream) -> Result<Socket, Refused> {
        let nodes = self.present.load().nodes.clone();
        let (_, dialing) = nodes.ok_or(Refused::NoAuthorities)?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        // Only what stands between the nodes looks at the name.
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(dialing).connect(name, Carrier::new(stream)).await?;
        Ok(Socket::Tls(Box::new(stream.into())))
    }
}

fn socket(stream: server::TlsStream<Carrier>) -> Socket {
    Socket::Tls(Box::new(TlsStream::from(stream)))
}

/// `words` are for those who do not speak TLS.
async fn accept(
    config: &Arc<ServerConfig>,
    stream: TcpStream,
    words: &str,
) -> Result<server::TlsStream<Carrier>, Refused> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    if first != [FIRST_BYTE] {
        part(stream, words).await;
        return Err(Refused::NoTls);
    }
    let accepted = TlsAcceptor::from(config.clone()).accept(Carrier::new(stream)).into_fallible().await;
    match accepted {
        Ok(stream) => Ok(stream),
        Err((error, carrier)) => {
            // The alert has been written.
            part(carrier, "").await;
            Err(error.into())
        }
    }
}

/// Says something, and that it was the last. What the other side still sends is read: a system that closes a socket with
/// unread bytes takes back what was written.
async fn part(mut stream: impl AsyncRead + AsyncWrite + Unpin, words: &str) {
    let goodbye = async {
        stream.write_all(words.as_bytes()).await?;
        stream.shutdown().await?;
        let (mut bytes, mut count) = ([0; 1024], 0);
        while count < FAREWELL_BYTES_MAX {
            match stream.read(&mut bytes).await? {
                0 => break,
                read => count += read,
            }
        }
        Ok::<_, io::Error>(())
    };
    // Whoever does not listen finds the connection closed.
    let _ = timeout(FAREWELL, goodbye).await;
}
