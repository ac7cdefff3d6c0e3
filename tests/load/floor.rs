//! A server that stores nothing: what sockets and the machine cost by themselves.
//!
//! For: comparing pauses and processor time of real servers with those of the machine. One that has others behind it passes
//! its requests on, and so shows what a forward costs.
//! Not here: anything of Redis but `+OK` for a request of three parts or more, and nothing found for others.

use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};

use korum_protocol::resp::{Parsed, RequestParser};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

const LISTENER: Token = Token(0);
const READ_BYTES: usize = 64 << 10;
/// The length of either reply.
const REPLY_BYTES: usize = 5;

/// The floors to which requests are passed on.
struct Behind(Vec<Hop>);

struct Hop {
    stream: std::net::TcpStream,
    /// The requests that it is to answer next, and then its replies.
    buffer: Vec<u8>,
    requests: usize,
}

struct Client {
    stream: TcpStream,
    parser: RequestParser,
    input: Vec<u8>,
    filled: usize,
    out: Vec<u8>,
}

/// Serves until the process is ended. The floors at the ports `behind` it listen already.
pub fn serve(port: u16, behind: &[u16]) -> std::io::Result<()> {
    let mut behind = Behind::connect(behind)?;
    let mut poll = Poll::new()?;
    let mut listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let mut clients = HashMap::new();
    let mut next = 1;
    let mut events = Events::with_capacity(1024);
    loop {
        poll.poll(&mut events, None)?;
        for event in &events {
            if event.token() == LISTENER {
                while let Ok((mut stream, _)) = listener.accept() {
                    stream.set_nodelay(true)?;
                    poll.registry().register(
                        &mut stream,
                        Token(next),
                        Interest::READABLE | Interest::WRITABLE,
                    )?;
                    let parser = RequestParser::unlimited();
                    clients.insert(
                        next,
                        Client { stream, parser, input: Vec::new(), filled: 0, out: Vec::new() },
                    );
                    next += 1;
                }
            } else if clients
                .get_mut(&event.token().0)
                .is_some_and(|client| client.answer(&mut behind).is_err())
            {
                clients.remove(&event.token().0);
            }
        }
    }
}

impl Behind {
    fn connect(ports: &[u16]) -> std::io::Result<Self> {
        let connect = |&port| {
            let stream = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_nodelay(true).map(|()| Hop { stream, buffer: Vec::new(), requests: 0 })
        };
        ports.iter().map(connect).collect::<Result<_, _>>().map(Self)
    }

    /// They get requests in turn.
    fn note(&mut self, request: &[u8]) {
        if let Some(hop) = self.0.iter_mut().min_by_key(|hop| hop.requests) {
            hop.buffer.extend_from_slice(request);
            hop.requests += 1;
        }
    }

    /// Sends to all, then waits for all. Other clients wait meanwhile, so this is for a light load.
    fn ask(&mut self) -> std::io::Result<()> {
        self.0.iter_mut().try_for_each(|hop| hop.stream.write_all(&hop.buffer))?;
        for Hop { stream, buffer, requests } in &mut self.0 {
            buffer.resize(REPLY_BYTES * std::mem::take(requests), 0);
            stream.read_exact(buffer)?;
            buffer.clear();
        }
        Ok(())
    }
}

impl Client {
    fn answer(&mut self, behind: &mut Behind) -> std::io::Result<()> {
        loop {
            if self.filled == self.input.len() {
                self.input.resize(self.filled + READ_BYTES, 0);
            }
            let room = self.input.len() - self.filled;
            match self.stream.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    self.filled += count;
                    self.take(behind)?;
                    if count < room {
                        return Ok(()); // more would wake us up again
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return self.write(),
                Err(error) => return Err(error),
            }
        }
    }

    /// Answers all complete requests.
    fn take(&mut self, behind: &mut Behind) -> std::io::Result<()> {
        let mut at = 0;
        while let Parsed::Request { consumed } =
            self.parser.parse(&self.input[at..self.filled]).map_err(std::io::Error::other)?
        {
            let count = self.parser.args(&self.input[at..self.filled]).len();
            self.out.extend_from_slice(if count >= 3 { b"+OK\r\n" } else { b"$-1\r\n" });
            behind.note(&self.input[at..at + consumed]);
            at += consumed;
        }
        behind.ask()?;
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        self.write()
    }

    fn write(&mut self) -> std::io::Result<()> {
        while !self.out.is_empty() {
            match self.stream.write(&self.out) {
                Ok(count) => drop(self.out.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
