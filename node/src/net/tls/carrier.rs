//! The plain socket under TLS.
//!
//! For: few calls of the system, though rustls asks for 4 KiB at a time and gives its records apart; writing without a
//! task that waits; going to another runtime while the session stays.
//! Not here: the session (rustls), how it begins (`handshake`).

use std::io::{self, ErrorKind, IoSlice, Write};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::rustls::ConnectionCommon;

use crate::env::transport::{TcpStream, offer_slices};

/// Read ahead of rustls, bytes.
const AHEAD_BYTES: usize = 32 << 10;
/// Clients that may have read ahead at once: hundreds may stand in line with long requests, and keep it meanwhile.
pub(super) const AHEAD_CLIENTS: usize = 32;

/// A session and its carrier, whichever side began.
pub type TlsStream = tokio_rustls::TlsStream<Carrier>;

/// What TLS stands on.
#[derive(Debug)]
pub struct Carrier {
    /// It is missing only if it could not be moved, and then its connection is given up.
    socket: Option<TcpStream>,
    /// Never empty.
    ahead: Option<(BytesMut, OwnedSemaphorePermit)>,
    /// To read ahead.
    permits: Arc<Semaphore>,
    /// The last read brought all that rustls had asked for.
    has_much: bool,
}

impl Carrier {
    /// For a socket on which nothing was said yet.
    pub(super) fn new(socket: TcpStream) -> Self {
        Self { socket: Some(socket), ahead: None, permits: Arc::new(Semaphore::new(1)), has_much: false }
    }

    /// From now on it reads ahead only with one of these, which others want too.
    pub(super) fn share(&mut self, permits: &Arc<Semaphore>) {
        self.permits = Arc::clone(permits);
    }

    pub(in crate::net) fn socket(&self) -> Option<&TcpStream> {
        self.socket.as_ref()
    }

    /// Moves it to the runtime that this is called on.
    pub(in crate::net) fn rebind(&mut self) -> io::Result<()> {
        let socket = self.socket.take().ok_or(ErrorKind::NotConnected)?;
        self.socket = Some(TcpStream::from_std(socket.into_std()?)?);
        Ok(())
    }

    fn open(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        self.socket.as_mut().map(Pin::new).ok_or_else(|| ErrorKind::NotConnected.into())
    }

    /// Hands the system the records of a session, as far as it takes them now; true if those were all.
    fn pass_on<Side>(&mut self, session: &mut ConnectionCommon<Side>) -> io::Result<bool> {
        while session.wants_write() && session.write_tls(&mut AtOnce(self.open()?.get_mut()))? > 0 {}
        Ok(!session.wants_write())
    }
}

/// The length of the record of data that begins so, bytes (RFC 8446, 5.2).
pub(in crate::net) fn record_bytes(head: &[u8]) -> Option<usize> {
    let [23, 3, 3, length @ ..] = *head.first_chunk::<5>()? else { return None };
    Some(u16::from_be_bytes(length).into())
}

/// Encrypts bytes and sends them without waiting; how many were taken. The session keeps what the system does not take,
/// and takes no more until that has gone. A task that waits for the socket meanwhile is still woken.
pub(in crate::net) fn offer(stream: &mut TlsStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    // Nodes that have dialed always wait for their writes.
    let TlsStream::Server(stream) = stream else { return Ok(0) };
    let (carrier, session) = stream.get_mut();
    if !carrier.pass_on(session)? {
        return Ok(0);
    }
    let taken = session.writer().write_vectored(slices)?;
    carrier.pass_on(session)?;
    Ok(taken)
}

/// A socket that takes nothing when it is full.
struct AtOnce<'a>(&'a mut TcpStream);

impl Write for AtOnce<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        offer_slices(self.0, slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for Carrier {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_none()
            && self.has_much
            && let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned()
        {
            let mut ahead = BytesMut::with_capacity(AHEAD_BYTES);
            let count = ready!(pin!(self.open()?.read_buf(&mut ahead)).poll(context))?;
            (self.ahead, self.has_much) = (Some((ahead, permit)), count >= room.remaining());
        }
        if let Some((ahead, _)) = &mut self.ahead {
            let count = ahead.len().min(room.remaining());
            room.put_slice(&ahead[..count]);
            ahead.advance(count);
            self.ahead.take_if(|(ahead, _)| ahead.is_empty());
        } else {
            ready!(self.open()?.poll_read(context, room))?;
            self.has_much = room.remaining() == 0;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Carrier {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().open()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match slices {
            [bytes] => self.poll_write(context, bytes),
            _ => self.get_mut().open()?.poll_write_vectored(context, slices),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open()?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open()?.poll_shutdown(context)
    }
}
