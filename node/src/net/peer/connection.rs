//! Frames on a socket.
//!
//! For: reading whole, checked frames, those that arrive in pieces too, and writing many with few system calls.
//! Not here: what is in them. The form of a frame is `protocol::peer::frame`.

use std::io::IoSlice;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use korum_protocol::peer::frame::{self, FrameError, HEADER_BYTES, Header};
use korum_protocol::peer::piece::{Assembly, Begun, PIECE};
use tokio::io::AsyncReadExt;

use super::PeerError;
use crate::net::socket::{IoSlices, ReadHalf, Socket, WriteHalf};

/// Bytes asked from the socket at once: several hundred small effects, and small enough for every link.
const READ_BYTES: usize = 64 << 10;
/// The least room for a read; also what is read beyond a long frame.
const AHEAD_BYTES: usize = 4 << 10;
/// Written at once when the buffer holds so many bytes.
const WRITE_BYTES: usize = 64 << 10;
/// A body of so many bytes goes to the socket without being copied into the buffer.
const DIRECT_BYTES: usize = 16 << 10;

/// A frame that arrived whole and undamaged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// What the body is.
    pub kind: u8,
    /// The body. One that arrived in pieces is an allocation of its own; any other shares the read buffer, so it
    /// should be copied if it is kept for long.
    pub body: Bytes,
}

/// The reading end.
#[derive(Debug)]
pub struct FrameReader {
    socket: ReadHalf,
    buffer: BytesMut,
    limit: usize,
    /// Those that may come: all until the first frame, then its own.
    versions: RangeInclusive<u8>,
    header: Option<Header>,
    assembly: Assembly,
    pieces: Arc<AtomicU64>,
}

impl FrameReader {
    /// How many pieces of long frames have come, for those who wait for one.
    #[must_use]
    pub fn pieces(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.pieces)
    }

    /// The version of the frames that come: that of the first one, once it is here.
    #[must_use]
    pub fn version(&self) -> u8 {
        *self.versions.end()
    }

    /// Most bytes of one body from now on.
    pub(super) fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// The next frame; `None` when the peer closed the connection between two frames.
    ///
    /// Safe to cancel: what has arrived is kept for the next call.
    ///
    /// # Errors
    /// When the socket fails or something arrives that is no frame; the connection is then of no more use.
    pub async fn read(&mut self) -> Result<Option<Frame>, PeerError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(Some(frame));
            }
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }

    /// Waits for more bytes, when nothing is [buffered](Self::buffered); false when the peer closed the connection between
    /// two frames. Safe to cancel, if the caller looks at what is buffered afterwards.
    ///
    /// # Errors
    /// When the socket fails, or the connection ends within a frame.
    pub async fn fill(&mut self) -> Result<bool, PeerError> {
        let missing = match self.header {
            Some(header) => header.length.saturating_sub(self.buffer.len()),
            None => HEADER_BYTES.saturating_sub(self.buffer.len()),
        };
        if self.buffer.is_empty() {
            // From the front again, which is still in the processor's caches, unless a frame is kept.
            let _ = self.buffer.try_reclaim(self.buffer.capacity() + 1);
        }
        // A long body gets its whole room once, so that it is never copied from buffer to buffer.
        if self.buffer.capacity() - self.buffer.len() < missing.max(AHEAD_BYTES) {
            self.buffer.reserve(READ_BYTES.max(missing + AHEAD_BYTES));
        }
        // What has come of the next one is copied when that gets its room.
        let is_long = self.header.is_some_and(|header| header.length >= READ_BYTES);
        let most = if is_long { missing + AHEAD_BYTES } else { READ_BYTES };
        let count = self.socket.read_buf(&mut (&mut self.buffer).limit(most)).await?;
        if count == 0 {
            let between = self.header.is_none() && self.buffer.is_empty() && self.assembly.is_empty();
            return if between { Ok(false) } else { Err(PeerError::Truncated) };
        }
        if count > READ_BYTES {
            // Taking memory for it may cost far more than copying it.
            tokio::task::yield_now().await;
        }
        Ok(true)
    }

    /// The long frames that have begun to arrive.
    pub fn begun(&self) -> impl Iterator<Item = Begun<'_>> {
        self.assembly.begun()
    }

    /// As [`Assembly::skip`].
    pub fn skip(&mut self, kept: usize, meant: impl Fn(&Begun<'_>) -> bool) {
        self.assembly.skip(kept, meant);
    }

    /// A frame that has already arrived, without waiting.
    ///
    /// # Errors
    /// As [`FrameReader::read`].
    pub fn buffered(&mut self) -> Result<Option<Frame>, PeerError> {
        while let Some(frame) = self.buffered_part()? {
            if frame.kind != PIECE {
                return Ok(Some(frame));
            }
            self.pieces.fetch_add(1, Ordering::Relaxed);
            if let Some((kind, body)) = self.assembly.add(&frame.body, self.limit)? {
                return Ok(Some(Frame { kind, body }));
            }
        }
        Ok(None)
    }

    fn buffered_part(&mut self) -> Result<Option<Frame>, PeerError> {
        if self.header.is_none() {
            self.header = frame::parse_header(&self.buffer, self.limit)?;
            if let Some(Header { version, .. }) = self.header {
                if !self.versions.contains(&version) {
                    return Err(FrameError::Version { found: version }.into());
                }
                self.versions = version..=version;
                self.buffer.advance(HEADER_BYTES);
            }
        }
        let Some(header) = self.header else { return Ok(None) };
        if self.buffer.len() < header.length {
            return Ok(None);
        }
        self.header = None;
        let body = self.buffer.split_to(header.length).freeze();
        header.check(&body)?;
        Ok(Some(Frame { kind: header.kind, body }))
    }

    /// Is the connection open and silent, as an idle one must be?
    pub(super) fn is_idle(&mut self) -> bool {
        self.header.is_none() && self.buffer.is_empty() && self.assembly.is_empty() && self.socket.is_silent()
    }
}

/// The writing end. Frames are gathered until [`FrameWriter::flush`].
#[derive(Debug)]
pub struct FrameWriter {
    socket: WriteHalf,
    buffer: BytesMut,
    version: u8,
}

impl FrameWriter {
    /// The version of the frames that go out, and of the messages in them.
    #[must_use]
    pub fn version(&self) -> u8 {
        self.version
    }

    pub(super) fn set_version(&mut self, version: u8) {
        self.version = version;
    }

    /// Adds a frame.
    ///
    /// Not safe to cancel: a frame may be left half written, so the connection must then be dropped.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn write(&mut self, kind: u8, body: &[u8]) -> Result<(), PeerError> {
        self.write_parts(kind, &[body]).await
    }

    /// Adds a frame whose body lies in several pieces. Not safe to cancel.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn write_parts(&mut self, kind: u8, parts: &[&[u8]]) -> Result<(), PeerError> {
        self.buffer.extend_from_slice(&frame::header_of_parts(self.version, kind, parts));
        if parts.iter().map(|part| part.len()).sum::<usize>() >= DIRECT_BYTES {
            let all = std::iter::once(&self.buffer[..]).chain(parts.iter().copied());
            let mut slices: IoSlices<'_> = all.map(IoSlice::new).collect();
            self.socket.send_slices(&mut slices).await?;
            drop(slices);
            self.buffer.clear();
            return Ok(());
        }
        parts.iter().for_each(|part| self.buffer.extend_from_slice(part));
        if self.buffer.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Hands everything to the socket. Not safe to cancel.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn flush(&mut self) -> Result<(), PeerError> {
        if !self.buffer.is_empty() {
            self.socket.send(&self.buffer).await?;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Writes one frame and hands it to the socket. Not safe to cancel.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn send(&mut self, kind: u8, body: &[u8]) -> Result<(), PeerError> {
        self.write(kind, body).await?;
        self.flush().await
    }

    /// Says that nothing more will come; the peer reads a clean end.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn close(&mut self) -> Result<(), PeerError> {
        self.flush().await?;
        Ok(self.socket.shutdown().await?)
    }
}

/// Hands both ends to the runtime that this is called on: a socket is served by the runtime that opened it.
pub(super) fn rebind(
    reader: FrameReader,
    writer: FrameWriter,
) -> std::io::Result<(FrameReader, FrameWriter)> {
    let FrameReader { socket, buffer, limit, versions, header, assembly, pieces } = reader;
    let (reading, writing) = socket.reunite(writer.socket)?.rebind()?.into_split();
    Ok((
        FrameReader { socket: reading, buffer, limit, versions, header, assembly, pieces },
        FrameWriter { socket: writing, ..writer },
    ))
}

/// Both ends of a socket, with a limit for frames that arrive. They may come in any of these versions, and go out in the
/// newest.
pub(super) fn split(
    socket: Socket,
    versions: RangeInclusive<u8>,
    limit: usize,
) -> (FrameReader, FrameWriter) {
    let version = *versions.end();
    let (reader, writer) = socket.into_split();
    (
        FrameReader {
            socket: reader,
            buffer: BytesMut::new(),
            limit,
            versions,
            header: None,
            assembly: Assembly::default(),
            pieces: Arc::default(),
        },
        FrameWriter { socket: writer, buffer: BytesMut::new(), version },
    )
}
