//! A pipeline whose batches wait for other nodes is read in larger pieces.
//!
//! For: one round trip for all that has come, and not one for each read. Only while few connections wait: many keep a
//! node busy as it is, and their buffers would leave the processor's caches.
//! Not here: reads that wait (`talk`), the room of a large request (`large`).

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::BufMut;
use tokio::io::AsyncReadExt;

use super::{Connection, READ_BYTES};
use crate::net::input::Shape;
use crate::net::large::LARGE_REQUEST_BYTES;

/// Less than a large request, which has to have a buffer of its own.
const WIDE_BYTES: usize = LARGE_REQUEST_BYTES - 1;
/// What the connections of a worker that wait share, bytes.
const WORKER_BYTES: usize = 4 * WIDE_BYTES;
/// And each has this part of a portion at most: its requests are there several times, in effects and frames.
const PORTION_PART: usize = 4;
/// What TLS gives at a time, bytes (RFC 8446, 5.1).
const RECORD_BYTES: usize = 16 << 10;

impl Connection {
    /// Is more likely to have come than was read, and worth reading first?
    #[inline]
    pub(super) fn may_read_on(&self) -> bool {
        self.has_waited && (self.input.len() >= RECORD_BYTES || self.input.len() == self.input.capacity())
    }

    /// Reads what else has come, if that is so; never waits.
    pub(super) fn read_on(&mut self) {
        let is_midway = || {
            !self.ahead.is_empty()
                || self.input.is(Shape::Fitted)
                || self.turn.is_some()
                || self.skipped.is_some()
        };
        if !self.may_read_on() || is_midway() || self.parser.extent().0 > WIDE_BYTES || self.meets_uploads() {
            return;
        }
        let share = WORKER_BYTES / (1 + self.node.portions.waiting());
        let width = WIDE_BYTES.min(share).min(self.node.portion() / PORTION_PART);
        if width < 2 * self.input.len().max(READ_BYTES) {
            return;
        }
        while self.input.len() < width {
            if self.input.len() == self.input.capacity() {
                let come = self.input.renew(Shape::Wide, width);
                self.input.extend_from_slice(&come);
            }
            match self.read_at_once(width - self.input.len()) {
                0 => return,
                count => self.count_read(count),
            }
        }
    }

    /// Its end, or that it is broken, the socket tells again to the read that waits.
    fn read_at_once(&mut self, most: usize) -> usize {
        if self.jam.unread.bytes() > 0 {
            return self.read_spooled(most);
        }
        let mut room = (&mut *self.input).limit(most);
        match pin!(self.socket.read_buf(&mut room)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(read) => read.unwrap_or(0),
            Poll::Pending => 0,
        }
    }
}
