//! Where the bytes of an RDB come from: a file, standard input, or a server that takes us for a replica.
//!
//! For: opening any of them, and reading on.
//! Not here: how a server is talked to (`server`), what the bytes say (`load`).

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use korum_client::{Seed, Tls};
use tokio::task::block_in_place;

use super::progress::Size;
use super::server::Server;
use crate::failure::Failure;
use crate::write::Stopped;

/// Bytes that are read at a time.
const CHUNK: usize = 256 << 10;

/// The server that a source is, unless it is a file.
///
/// # Errors
/// When its address cannot be read.
pub fn seed(name: &str) -> Result<Option<Seed>, Failure> {
    let wrong = |error: korum_client::Error| Failure::Usage(error.to_string());
    name.contains("://").then(|| Seed::parse(name).map_err(wrong)).transpose()
}

/// An open source.
pub enum Source {
    /// A file or a pipe.
    Bytes(Box<dyn Read + Send>, Size),
    /// A server that sends its data as it sends them to replicas, and then what changes.
    Replica(Box<Server>, Size),
    /// A server that refuses that: its keys are asked for one by one.
    Keys(Box<Server>, Size),
}

impl Source {
    /// Opens what is called so.
    ///
    /// # Errors
    /// When there is no such file, or the server does not answer or refuses us.
    pub async fn open(name: &str, cacert: Option<&Path>, patience: Duration) -> Result<Self, Failure> {
        if name == "-" {
            return Ok(Self::Bytes(Box::new(io::stdin()), Size::Unknown));
        }
        let Some(seed) = seed(name)? else {
            let hint = if name.contains(':') {
                format!("; a running server is redis://{name}")
            } else {
                String::new()
            };
            let wrong = |error: io::Error| Failure::Usage(format!("cannot read {name}: {error}{hint}"));
            let file = File::open(name).map_err(wrong)?;
            let about = file.metadata().map_err(wrong)?;
            if about.is_dir() {
                return Err(Failure::Usage(format!(
                    "cannot read {name}: it is a directory; name an RDB file"
                )));
            }
            let size = about.len();
            return Ok(Self::Bytes(Box::new(file), if size > 0 { Size::Bytes(size) } else { Size::Unknown }));
        };
        let tls = match cacert {
            _ if !seed.wants_tls => None,
            Some(file) => {
                let wrong =
                    |error: io::Error| Failure::Usage(format!("cannot read {}: {error}", file.display()));
                Some(Tls::trusting(&std::fs::read(file).map_err(wrong)?))
            }
            None => Some(Tls::trusting_system()),
        };
        let tls = tls.transpose().map_err(|error| Failure::Usage(error.to_string()))?;
        let mut server = Server::connect(seed, tls, patience).await?;
        let size = Size::Keys(server.count_keys().await?);
        let is_replica = server.replicate().await?;
        let server = Box::new(server);
        Ok(if is_replica { Self::Replica(server, size) } else { Self::Keys(server, size) })
    }

    /// How much there is.
    pub fn size(&self) -> Size {
        match self {
            Self::Bytes(_, size) | Self::Replica(_, size) | Self::Keys(_, size) => *size,
        }
    }

    /// Does it tell of changes?
    pub fn can_be_followed(&self) -> bool {
        matches!(self, Self::Replica(..))
    }

    /// Reads on; returns how many bytes came, 0 at the end.
    ///
    /// # Errors
    /// When it cannot be read on.
    pub async fn read(&mut self, input: &mut BytesMut) -> Result<usize, Stopped> {
        let stopped = |why: String| Stopped(format!("the source cannot be read on ({why})"));
        match self {
            Self::Bytes(file, _) => {
                let start = input.len();
                input.resize(start + CHUNK, 0);
                let read = block_in_place(|| file.read(&mut input[start..]));
                input.truncate(start + *read.as_ref().unwrap_or(&0));
                read.map_err(|error| stopped(error.to_string()))
            }
            Self::Replica(server, _) | Self::Keys(server, _) => {
                server.fill(input).await.map_err(|error| stopped(error.to_string()))
            }
        }
    }
}
