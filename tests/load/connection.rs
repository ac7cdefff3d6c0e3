//! One connection of the load: what is to be sent, what is awaited, and how answers are told apart.
//!
//! For: sockets of `drive`; asking a node for its slots before a run.
//! Not here: which request comes next, and when.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::resp::decode::{Reply, ReplyDecoder, encode_request};
use tokio_rustls::rustls::ClientConfig;

use crate::wire::Wire;

/// What a run awaits for; longer than any pause that it measures.
const PATIENCE: Duration = Duration::from_secs(10);
/// What is read at a time.
const READ_BYTES: usize = 64 << 10;

/// An answer, as far as a load looks at it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    Good,
    Nothing,
    Error,
}

/// A connection and the requests under way on it.
pub struct Connection {
    pub wire: Wire,
    pub node: usize,
    /// When each request that is not answered was sent or due, in order.
    pub under_way: VecDeque<u64>,
    pub out: Vec<u8>,
    written: usize,
    input: Vec<u8>,
    filled: usize,
    /// The first error answer.
    pub error: Option<String>,
}

impl Connection {
    /// Connects, waiting.
    pub fn open(port: u16, node: usize, tls: Option<&Arc<ClientConfig>>) -> Result<Self, String> {
        Ok(Self {
            wire: Wire::over(plain(port)?, tls).map_err(|error| format!("port {port}: {error}"))?,
            node,
            under_way: VecDeque::new(),
            out: Vec::new(),
            written: 0,
            input: vec![0; READ_BYTES],
            filled: 0,
            error: None,
        })
    }

    /// Writes as much as the socket takes.
    pub fn flush(&mut self) -> std::io::Result<()> {
        while self.written < self.out.len() {
            match self.wire.write(&self.out[self.written..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.out.clear();
        self.written = 0;
        match self.wire.flush() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            flushed => flushed,
        }
    }

    /// Reads what is there and tells each answer.
    pub fn receive(&mut self, mut each: impl FnMut(Answer, u64)) -> std::io::Result<()> {
        loop {
            if self.filled == self.input.len() {
                self.input.resize(self.filled * 2, 0);
            }
            let room = self.input.len() - self.filled;
            let count = match self.wire.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.filled += count;
            let mut at = 0;
            while let Some((answer, length)) = answer(&self.input[at..self.filled])? {
                if answer == Answer::Error && self.error.is_none() {
                    self.error =
                        Some(String::from_utf8_lossy(&self.input[at..at + length]).trim().to_owned());
                }
                at += length;
                let began = self.under_way.pop_front().ok_or(ErrorKind::InvalidData)?;
                each(answer, began);
            }
            self.input.copy_within(at..self.filled, 0);
            self.filled -= at;
            if count < room && self.wire.reads_all() {
                return Ok(()); // more would wake us up again
            }
        }
    }
}

/// The first answer of these bytes and its length; None while it is not complete.
fn answer(bytes: &[u8]) -> std::io::Result<Option<(Answer, usize)>> {
    let Some(end) = bytes.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let line = end + 1;
    Ok(match bytes[0] {
        b'+' | b':' => Some((Answer::Good, line)),
        b'-' => Some((Answer::Error, line)),
        b'_' => Some((Answer::Nothing, line)),
        b'$' if bytes[1] == b'-' => Some((Answer::Nothing, line)),
        b'$' => {
            let digits = std::str::from_utf8(&bytes[1..end]).unwrap_or_default();
            let size: usize = digits.trim_end().parse().map_err(|_| ErrorKind::InvalidData)?;
            (bytes.len() >= line + size + 2).then_some((Answer::Good, line + size + 2))
        }
        _ => return Err(ErrorKind::InvalidData.into()),
    })
}

/// The node of each slot, numbered by the place of its port in `ports`; None for slots of nobody that is listed.
pub fn owners(ports: &[u16]) -> Result<Vec<Option<usize>>, String> {
    let mut owners = vec![None; 16384];
    let Some(&first) = ports.first() else { return Ok(owners) };
    let Reply::Array(ranges) = ask(first, &["CLUSTER", "SLOTS"])? else {
        return Err(format!("port {first} does not answer CLUSTER SLOTS with an array"));
    };
    for range in ranges {
        let Reply::Array(parts) = range else { continue };
        let [from, to, Reply::Array(primary), ..] = parts.as_slice() else { continue };
        let (Some(from), Some(to)) = (from.as_integer(), to.as_integer()) else { continue };
        let port = primary.get(1).and_then(Reply::as_integer);
        let node = ports.iter().position(|&listed| Some(i64::from(listed)) == port);
        for slot in from.max(0)..=to.min(16383) {
            owners[slot as usize] = node;
        }
    }
    Ok(owners)
}

/// One request and its answer.
fn ask(port: u16, words: &[&str]) -> Result<Reply, String> {
    let mut stream = plain(port)?;
    let mut buffer = BytesMut::new();
    encode_request(words, &mut buffer);
    stream.write_all(&buffer).map_err(|error| error.to_string())?;
    buffer.clear();
    let mut decoder = ReplyDecoder::new();
    let mut part = [0; 4096];
    loop {
        let count = stream.read(&mut part).map_err(|error| format!("port {port}: {error}"))?;
        if count == 0 {
            return Err(format!("port {port}: the connection ended"));
        }
        buffer.extend_from_slice(&part[..count]);
        if let Some(reply) = decoder.decode(&mut buffer).map_err(|error| error.to_string())? {
            return Ok(reply);
        }
    }
}

fn plain(port: u16) -> Result<std::net::TcpStream, String> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let stream = std::net::TcpStream::connect_timeout(&address, PATIENCE)
        .map_err(|error| format!("{address}: {error}"))?;
    let prepare = stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(PATIENCE)));
    prepare.map_err(|error| error.to_string())?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_told_apart_and_measured() {
        for (text, wanted) in [
            ("+OK\r\n+", Some((Answer::Good, 5))),
            (":1\r\n", Some((Answer::Good, 4))),
            ("-ERR no\r\n", Some((Answer::Error, 9))),
            ("$-1\r\n", Some((Answer::Nothing, 5))),
            ("$3\r\nabc\r\n$", Some((Answer::Good, 9))),
            ("$3\r\nabc\r", None),
            ("$3", None),
        ] {
            assert_eq!(answer(text.as_bytes()).unwrap(), wanted, "{text:?}");
        }
        assert!(answer(b"*1\r\n").is_err() && answer(b"$x\r\n").is_err());
    }
}
