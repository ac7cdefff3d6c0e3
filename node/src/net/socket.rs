//! The socket under a connection: plain, or with TLS.
//!
//! For: one type for both, so that whoever reads and writes does not ask which it is. A plain one costs a branch that
//! goes the same way every time.
//! Not here: how TLS begins (`tls`), the door to the network (`env::transport`), on which both stand.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use korum_protocol::rope::Rope;
use smallvec::SmallVec;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use super::tls::carrier::{self, TlsStream};
use crate::env::transport::{OwnedReadHalf, OwnedWriteHalf, TcpStream, ended, offer, offer_slices};

/// What rustls keeps for a socket that is full.
pub(super) const UNFLUSHED_BYTES_MAX: usize = 64 << 10;
/// What Linux takes in one call (`IOV_MAX`).
pub(super) const SLICES_MAX: usize = 1024;

/// Bytes that lie apart and are written together.
pub type IoSlices<'a> = SmallVec<[IoSlice<'a>; 12]>;

/// An open connection.
#[derive(Debug)]
pub enum Socket {
    /// Bytes as they are.
    Plain(TcpStream),
    /// Boxed, so that a plain one stays small.
    Tls(Box<TlsStream>),
}

impl Socket {
    /// Does it speak TLS?
    #[must_use]
    pub fn has_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Waits for bytes and leaves them there; false at the end. Safe to cancel.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn has_more(&mut self) -> io::Result<bool> {
        match self {
            Self::Plain(stream) => Ok(stream.peek(&mut [0]).await? > 0),
            Self::Tls(stream) => Ok(!stream.fill_buf().await?.is_empty()),
        }
    }

    /// Returns when the other side has closed. What it has sent before that stays unread. Safe to cancel.
    pub async fn ended(&mut self) {
        if matches!(self.has_more().await, Ok(true))
            && let Some(stream) = self.tcp()
        {
            ended(stream).await;
        }
    }

    /// The first bytes that the system has for it, with TLS as they are encrypted. They stay there; it never waits.
    pub fn peek<'a>(&self, room: &'a mut [u8]) -> &'a [u8] {
        let seen =
            self.tcp().map(|stream| pin!(stream.peek(room)).poll(&mut Context::from_waker(Waker::noop())));
        if let Some(Poll::Ready(Ok(count))) = seen { &room[..count] } else { &[] }
    }

    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(stream) => Some(stream),
            Self::Tls(stream) => stream.get_ref().0.socket(),
        }
    }

    /// Writes all of it and hands it to the system: TLS keeps what a socket does not take at once. Not safe to cancel.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes).await?;
        if let Self::Tls(stream) = self { stream.flush().await } else { Ok(()) }
    }

    /// Takes as much as it can without waiting; how many bytes that is. With TLS it may not [be flushed](Self::is_flushed)
    /// afterwards.
    ///
    /// # Errors
    /// When the connection is broken.
    #[inline]
    pub fn offer(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => offer(stream, bytes),
            Self::Tls(stream) => carrier::offer(stream, &[IoSlice::new(bytes)]),
        }
    }

    /// The same for all of a rope, in one call of the system.
    ///
    /// # Errors
    /// When the connection is broken.
    pub fn offer_rope(&mut self, rope: &Rope) -> io::Result<usize> {
        let slices: IoSlices<'_> = rope.slices().take(SLICES_MAX).map(IoSlice::new).collect();
        match self {
            Self::Plain(stream) => offer_slices(stream, &slices),
            Self::Tls(stream) => carrier::offer(stream, &slices),
        }
    }

    /// Has the system got all that was taken?
    #[inline]
    #[must_use]
    pub fn is_flushed(&self) -> bool {
        !matches!(self, Self::Tls(stream) if stream.get_ref().1.wants_write())
    }

    /// Moves it to the runtime that this is called on.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn rebind(self) -> io::Result<Self> {
        match self {
            Self::Plain(stream) => Ok(Self::Plain(TcpStream::from_std(stream.into_std()?)?)),
            Self::Tls(mut stream) => {
                stream.get_mut().0.rebind()?;
                Ok(Self::Tls(stream))
            }
        }
    }

    /// Both directions.
    #[must_use]
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Plain(stream) => {
                let (reading, writing) = stream.into_split();
                (ReadHalf::Plain(reading), WriteHalf::Plain(writing))
            }
            Self::Tls(stream) => {
                let (reading, writing) = tokio::io::split(stream);
                (ReadHalf::Tls(reading), WriteHalf::Tls(writing))
            }
        }
    }
}

/// The reading half of a socket.
#[derive(Debug)]
pub enum ReadHalf {
    /// Bytes as they are.
    Plain(OwnedReadHalf),
    /// With TLS.
    Tls(tokio::io::ReadHalf<Box<TlsStream>>),
}

impl ReadHalf {
    /// Is it open, with nothing to read? What there is may be lost.
    pub fn is_silent(&mut self) -> bool {
        let mut byte = [0];
        match self {
            Self::Plain(half) => {
                matches!(half.try_read(&mut byte), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
            }
            // What TLS says to itself is not for us.
            Self::Tls(half) => {
                let mut context = Context::from_waker(Waker::noop());
                Pin::new(half).poll_read(&mut context, &mut ReadBuf::new(&mut byte)).is_pending()
            }
        }
    }

    /// The socket again.
    ///
    /// # Errors
    /// When the halves are of different sockets.
    pub fn reunite(self, writing: WriteHalf) -> io::Result<Socket> {
        match (self, writing) {
            (Self::Plain(reading), WriteHalf::Plain(writing)) => {
                reading.reunite(writing).map(Socket::Plain).map_err(io::Error::other)
            }
            (Self::Tls(reading), WriteHalf::Tls(writing)) if reading.is_pair_of(&writing) => {
                Ok(Socket::Tls(reading.unsplit(writing)))
            }
            _ => Err(io::ErrorKind::InvalidInput.into()),
        }
    }
}

/// The writing half of a socket.
#[derive(Debug)]
pub enum WriteHalf {
    /// Bytes as they are.
    Plain(OwnedWriteHalf),
    /// With TLS.
    Tls(tokio::io::WriteHalf<Box<TlsStream>>),
}

impl WriteHalf {
    /// As [`Socket::send`].
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(half) => {
                let taken = offer(half, bytes)?;
                // Who never has to wait for the socket gives other tasks their turn all the same.
                tokio::task::coop::consume_budget().await;
                half.write_all(&bytes[taken..]).await
            }
            Self::Tls(half) => {
                half.write_all(bytes).await?;
                half.flush().await
            }
        }
    }

    /// The same for bytes that lie apart.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn send_slices(&mut self, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        match self {
            Self::Plain(half) => send_slices(half, slices).await,
            Self::Tls(half) => send_slices(half, slices).await,
        }
    }

    /// Says that nothing more will come.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(half) => half.shutdown().await,
            Self::Tls(half) => half.shutdown().await,
        }
    }
}

async fn send_slices(
    writer: &mut (impl AsyncWrite + Unpin),
    mut slices: &mut [IoSlice<'_>],
) -> io::Result<()> {
    // Leaves out empty ones at the front, so that taking nothing means the end.
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        match writer.write_vectored(slices).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            taken => IoSlice::advance_slices(&mut slices, taken),
        }
    }
    writer.flush().await
}

/// A connection that ends without TLS' farewell, since its process did, ends as one without TLS does: who reads frames or
/// requests sees by them whether something is missing.
fn as_end(read: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
    match read {
        Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
        read => read,
    }
}

/// The same call for whatever there is.
macro_rules! either {
    ($self:ident, $stream:ident => $call:expr) => {
        match $self.get_mut() {
            Self::Plain($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Self::Tls($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
        }
    };
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_read(context, buffer))
    }
}

impl AsyncRead for ReadHalf {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_read(context, buffer),
            Self::Tls(half) => as_end(Pin::new(half).poll_read(context, buffer)),
        }
    }
}

impl AsyncWrite for Socket {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write_vectored(context, slices))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_shutdown(context))
    }
}
