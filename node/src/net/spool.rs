//! What lies between a connection and its socket while its client does not read.
//!
//! For: replies that the socket has not taken, and requests that were taken from it meanwhile, each in their order.
//! Not here: when requests are taken and run, and how much may lie here (`connection::jam`).

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use super::connection::READ_BYTES;
use super::socket::{IoSlices, SLICES_MAX, Socket};
use crate::store::Garbage;

/// Bytes written before other tasks of the thread get their turn: a reader on the same machine takes all that it is given.
pub(super) const WRITE_BYTES: usize = 512 << 10;
/// What keeps one, about: each may have a single short reply.
const PARCEL_BYTES: usize = 192;

/// Requests, as they have come.
#[derive(Default)]
pub(super) struct Unread {
    /// None is empty.
    chunks: VecDeque<BytesMut>,
    bytes: usize,
}

/// Replies and messages.
#[derive(Default)]
pub(super) struct Unsent {
    parcels: VecDeque<Parcel>,
    /// Of all of them, also what was written of the first: it is freed as a whole.
    bytes: usize,
    own_bytes: usize,
}

/// What was handed over together.
struct Parcel {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    copied_bytes: usize,
    own_bytes: usize,
    /// The first piece that is not written in full, and how many bytes of it are.
    at: usize,
    offset: usize,
}

impl Unread {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes some from a socket; how many bytes, 0 at its end.
    pub(super) fn poll_fill(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let last = self.chunks.pop_back_if(|last| last.len() < last.capacity());
        let mut chunk = last.unwrap_or_else(|| BytesMut::with_capacity(READ_BYTES));
        let read = pin!(socket.read_buf(&mut chunk)).poll(context);
        if !chunk.is_empty() {
            self.chunks.push_back(chunk);
        }
        read.map(|read| read.inspect(|count| self.bytes += count))
    }

    /// Moves up to `most` bytes into the room that `input` has; how many.
    pub(super) fn move_to(&mut self, input: &mut BytesMut, most: usize) -> usize {
        let count = most.min(input.capacity() - input.len()).min(self.bytes);
        let mut left = count;
        while let Some(first) = self.chunks.front_mut().filter(|_| left > 0) {
            let length = left.min(first.len());
            input.extend_from_slice(&first[..length]);
            first.advance(length);
            left -= length;
            self.chunks.pop_front_if(|first| first.is_empty());
        }
        self.bytes -= count;
        count
    }
}

impl Unsent {
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.parcels.len() * PARCEL_BYTES
    }

    /// Those that nobody else held when they were counted last.
    pub(super) fn own_bytes(&self) -> usize {
        self.own_bytes + self.parcels.len() * PARCEL_BYTES
    }

    /// Without what was handed over first; `None` if nothing waits.
    pub(super) fn bytes_behind_first(&self) -> Option<usize> {
        self.parcels.front().map(|first| self.bytes() - first.bytes)
    }

    /// Takes all out of a rope. If that is nothing, the socket is flushed all the same.
    pub(super) fn push(&mut self, rope: &mut Rope) {
        let (bytes, copied_bytes) = (rope.len(), rope.copied().len());
        if bytes > 0 || self.parcels.is_empty() {
            let pieces = rope.take_pieces();
            let mut parcel = Parcel { pieces, bytes, copied_bytes, own_bytes: 0, at: 0, offset: 0 };
            self.bytes += bytes;
            self.own_bytes += parcel.count();
            self.parcels.push_back(parcel);
        }
    }

    /// The store may have let go of strings since.
    pub(super) fn count_anew(&mut self) {
        self.own_bytes = self.parcels.iter_mut().map(Parcel::count).sum();
    }

    /// One step towards a socket; how many bytes that has taken. What was written in full goes to `discard`.
    pub(super) fn poll_send(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        discard: impl FnOnce(Garbage),
    ) -> Poll<io::Result<usize>> {
        let Some(first) = self.parcels.front_mut() else { return Poll::Ready(Ok(0)) };
        if first.at < first.pieces.len() {
            let taken = ready!(Pin::new(socket).poll_write_vectored(context, &first.next_slices()))?;
            first.advance(taken);
            return Poll::Ready(if taken > 0 { Ok(taken) } else { Err(io::ErrorKind::WriteZero.into()) });
        }
        // TLS keeps what a socket does not take at once.
        ready!(Pin::new(socket).poll_flush(context))?;
        self.bytes -= first.bytes;
        self.own_bytes -= first.own_bytes;
        discard(first.pieces.drain(..).collect());
        self.parcels.pop_front();
        Poll::Ready(Ok(0))
    }

    /// As [`Socket::offer`], of the next piece.
    pub(super) fn offer(&mut self, socket: &mut Socket) -> io::Result<usize> {
        let Some(first) = self.parcels.front_mut() else { return Ok(0) };
        let taken = socket.offer(first.next_slices().first().map_or(&[], |slice| slice))?;
        first.advance(taken);
        Ok(taken)
    }

    /// All, since nobody will read it.
    pub(super) fn take_garbage(&mut self) -> Garbage {
        std::mem::take(self).parcels.into_iter().flat_map(|parcel| parcel.pieces).collect()
    }
}

impl Parcel {
    /// Finds its own bytes. Shorter strings count as if they were copied; pieces of what was copied share it.
    fn count(&mut self) -> usize {
        let shared = self.pieces.iter().filter(|piece| piece.len() >= HELD_BYTES_MIN && !piece.is_unique());
        self.own_bytes = self.copied_bytes.max(self.bytes - shared.map(Bytes::len).sum::<usize>());
        self.own_bytes
    }

    fn next_slices(&self) -> IoSlices<'_> {
        let (mut offset, mut left) = (self.offset, WRITE_BYTES);
        let slices = self.pieces.range(self.at..).take(SLICES_MAX).map_while(|piece| {
            let rest = &piece[std::mem::take(&mut offset)..];
            let slice = (left > 0).then(|| &rest[..rest.len().min(left)])?;
            left -= slice.len();
            Some(IoSlice::new(slice))
        });
        slices.collect()
    }

    fn advance(&mut self, bytes: usize) {
        self.offset += bytes;
        while let Some(piece) = self.pieces.get(self.at).filter(|piece| piece.len() <= self.offset) {
            self.offset -= piece.len();
            self.at += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn bytes_pass_both_in_their_order_however_they_are_cut(
            ropes in vec(vec(prop_oneof![0..9_usize, 0..WRITE_BYTES], 0..4), 0..4),
            wire_bytes in 999..2 * WRITE_BYTES,
            read_bytes in 999..3 * READ_BYTES,
        ) {
            let (mut unsent, mut unread, mut sent) = (Unsent::default(), Unread::default(), Vec::new());
            for lengths in ropes {
                let mut rope = Rope::new();
                lengths.into_iter().for_each(|length| rope.push((0..length).map(|at| (at % 251) as u8).collect()));
                sent.extend_from_slice(&rope.flat());
                unsent.push(&mut rope);
            }
            let ((mut near, mut far), context) = (tokio::io::duplex(wire_bytes), &mut Context::from_waker(Waker::noop()));
            let mut come = BytesMut::with_capacity(sent.len());
            while unsent.bytes() + unread.bytes() > 0 {
                let step = unsent.poll_send(&mut near, context, drop);
                prop_assert!(matches!(step, Poll::Ready(Ok(..=WRITE_BYTES))));
                while unread.poll_fill(&mut far, context).is_ready() {}
                prop_assert!(unread.move_to(&mut come, read_bytes) <= read_bytes);
            }
            prop_assert!(come == sent && unsent.own_bytes() == 0 && unread.chunks.is_empty());
        }
    }

    #[test]
    fn a_long_string_is_its_own_once_nobody_else_has_it() {
        let (stored, mut rope) = (Bytes::from(vec![7; HELD_BYTES_MIN]), Rope::from(&b"head"[..]));
        rope.push(stored.clone());
        let mut unsent = Unsent::default();
        unsent.push(&mut rope);
        assert_eq!(unsent.own_bytes(), PARCEL_BYTES + 4);
        drop(stored);
        unsent.count_anew();
        assert_eq!(unsent.own_bytes(), PARCEL_BYTES + 4 + HELD_BYTES_MIN);
    }
}
