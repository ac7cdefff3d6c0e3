//! The buffers of a connection and its socket.
//!
//! For: writing replies, waiting for requests, and closing on those who are silent or read nothing.
//! Not here: what is read and written (`connection`), turns and room for long requests (`line`, `large`), writes that
//! wait (`jam`), messages of channels (`pubsub`).

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use korum_protocol::rope::Rope;
use tokio::io::AsyncReadExt;

use super::roomy::FLAT_BYTES_MAX;
use super::{Connection, Due, READ_BYTES, Until};
use crate::admin::stats::Counter;
use crate::dispatch::rights;
use crate::executor::worker_number;
use crate::net::clients::{Client, Flag};
use crate::net::input::Input;
use crate::net::intake::Turn;

/// A buffer that has grown beyond this is given back when it is empty; one for replies sooner (`roomy`).
pub(super) const KEPT_BUFFER_BYTES: usize = 64 << 10;

/// What ended the wait for the client.
pub(super) enum Heard {
    /// So many bytes, more than none.
    Bytes(usize),
    /// There is something to be read.
    Ready,
    /// The connection was woken.
    Wake,
    /// The client has closed.
    Closed,
}

impl Connection {
    /// Writes replies, unless there are more than may wait for a client.
    pub(super) async fn write(&mut self, until: Until) -> io::Result<()> {
        let bytes = self.output.len() + self.jam.unsent.bytes();
        let is_large = bytes > KEPT_BUFFER_BYTES;
        if is_large && self.are_too_many(bytes) {
            self.node.stats.of(worker_number()).add(Counter::OutputOverruns, 1);
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        self.write_out(until).await?;
        if is_large {
            // It may have read for long.
            self.place.client.heard(self.node.clock().now());
        }
        Ok(())
    }

    fn are_too_many(&self, bytes: usize) -> bool {
        (1..bytes).contains(&self.node.config().limits.client_output_buffer_limit.replies().hard)
    }

    /// Writes what is in the output buffer.
    pub(in crate::net) async fn write_out(&mut self, until: Until) -> io::Result<()> {
        if self.jam.unsent.bytes() == 0 && self.write_at_once()? {
            return Ok(());
        }
        // The client may never read: from here on its replies count as its own.
        self.end_haul();
        self.upload = None;
        if self.queued_bytes() > 0 {
            self.step_aside();
        }
        let bytes = self.output.len();
        Box::pin(self.write_slowly(until)).await?;
        self.end_write(bytes);
        Ok(())
    }

    /// The client may never read what is to be written: its long request holds nobody up meanwhile.
    fn step_aside(&mut self) {
        self.turn.iter_mut().for_each(Turn::give_way);
        self.inflow = None;
    }

    /// As [`Self::write_out`], as far as the socket takes it without waiting; false if something is left.
    #[inline]
    pub(super) fn write_at_once(&mut self) -> io::Result<bool> {
        let bytes = self.output.len();
        if bytes > KEPT_BUFFER_BYTES && !self.is_worth_offering(bytes) {
            return Ok(false);
        }
        let taken = match bytes {
            0 => 0,
            _ if self.output.is_flat() => self.socket.offer(self.output.copied())?,
            _ => self.socket.offer_rope(&self.output)?,
        };
        let is_done = taken == bytes && self.socket.is_flushed();
        if is_done {
            self.end_write(bytes);
        } else if taken > 0 {
            self.node.stats.of(worker_number()).add_own(Counter::BytesOut, taken as u64);
            let rest = Rope::from(&self.output.flat()[taken..]);
            self.replace_output(rest);
        }
        Ok(is_done)
    }

    /// Of an output buffer with many bytes: what the socket leaves of it is copied, and TLS would leave some.
    fn is_worth_offering(&self, bytes: usize) -> bool {
        bytes <= FLAT_BYTES_MAX
            && self.output.is_flat()
            && !self.socket.has_tls()
            && !self.are_too_many(bytes)
    }

    /// All of the output buffer was written: so many bytes.
    #[inline]
    fn end_write(&mut self, bytes: usize) {
        let stats = self.node.stats.of(worker_number());
        stats.add_own(Counter::Writes, (bytes > 0).into());
        stats.add_own(Counter::BytesOut, bytes as u64);
        self.place.client.set_buffers(self.input.len(), 0);
        self.output.clear();
        self.narrow_buffers(bytes);
        if self.input.is_empty() {
            self.upload = None;
            if self.input.capacity() > KEPT_BUFFER_BYTES {
                self.input = Input::default();
            }
        }
    }

    /// Is anything of requests under way beside what its input has?
    #[inline]
    pub(super) fn is_midway(&self) -> bool {
        self.turn.is_some() || self.is_held_back || self.skipped.is_some() || self.jam.unread.bytes() > 0
    }

    /// Is nothing to be done but to wait for the next request?
    #[inline]
    pub(super) fn is_at_rest(&self) -> bool {
        let client = &self.place.client;
        let is_needed = client.is_killed() || client.has_messages() || self.listens();
        self.input.is_empty() && !self.is_midway() && !is_needed
    }

    /// Reads what has come to a connection that is at rest; if there is nothing, `bell` is woken when there is.
    #[inline]
    pub(super) fn poll_request(&mut self, bell: &Waker) -> Poll<Due> {
        let needs_lobby = self.needs_lobby();
        if needs_lobby || self.meets_uploads() && self.has_sent_much() {
            self.return_kit();
            self.rise();
            return Poll::Ready(if needs_lobby { Due::Lobby } else { Due::Upload });
        }
        let heard = self.poll_first_bytes(&mut Context::from_waker(bell));
        self.place.client.set_resting(heard.is_pending());
        heard.map(|heard| {
            let Heard::Bytes(count) = heard else { return Due::End };
            self.count_read(count);
            if self.place.client.has_messages() {
                Due::Tell
            } else if self.may_read_on() {
                Due::ReadOn
            } else {
                Due::Run
            }
        })
    }

    /// Reads where it [needs no kit](Self::needs_no_kit); it has one afterwards only if something has come.
    #[inline]
    fn poll_first_bytes(&mut self, context: &mut Context<'_>) -> Poll<Heard> {
        self.borrow_kit();
        if !self.input.rewind() {
            self.input.grow(READ_BYTES);
        }
        let most = if self.input.is_empty() { self.node.clients.intake.first_bytes() } else { usize::MAX };
        let read = pin!(self.socket.read_buf(&mut (&mut *self.input).limit(most))).poll(context);
        if let Poll::Ready(Ok(count @ 1..)) = read {
            let rest = if count == most { self.read_behind_head(context) } else { 0 };
            return Poll::Ready(Heard::Bytes(count + rest));
        }
        self.return_kit();
        read.map(|_| Heard::Closed)
    }

    /// What is due to one that was woken at rest. It has not been silent if its request was only left unread (`throng`).
    pub(super) fn look(&mut self) -> Due {
        if !self.is_silent_for_too_long() {
            return Due::Read;
        }
        if let Poll::Ready(due) = self.poll_request(Waker::noop()) { due } else { Due::End }
    }

    /// It does not wait for its client any more.
    pub(super) fn rise(&self) {
        self.place.client.set_resting(false);
    }

    pub(super) fn count_read(&mut self, bytes: usize) {
        self.note_upload();
        let stats = self.node.stats.of(worker_number());
        stats.add_own(Counter::Reads, 1);
        stats.add_own(Counter::BytesIn, bytes as u64);
    }

    /// Waits for more input. False when the client has closed, or is to be closed.
    pub(super) async fn read(&mut self) -> io::Result<bool> {
        if self.input.len() > self.node.live.client_query_buffer_limit() {
            return Ok(false);
        }
        if self.listens()
            && !rights::keep_up(&mut self.session, &self.place.client, &self.node.view_guard().users)
        {
            return Ok(false);
        }
        let has_turn = self.upload.take().is_some_and(|upload| !upload.is_used);
        loop {
            self.tell().await?;
            if self.place.client.is_killed() {
                return Ok(false);
            }
            if !self.needs_no_kit() && self.jam.unread.bytes() == 0 {
                self.travel_light();
            }
            let heard = if self.turn.is_some() || self.is_in_long_request() {
                Box::pin(self.listen_in_turn()).await?
            } else if !has_turn && self.meets_uploads() {
                Box::pin(self.listen_behind_uploads()).await?
            } else {
                self.listen().await?
            };
            if self.place.client.is_killed() {
                return Ok(false);
            }
            match heard {
                Heard::Closed => return Ok(false),
                Heard::Bytes(count) => {
                    self.count_read(count);
                    self.turn.iter_mut().for_each(|turn| turn.has_read(count));
                    if count > READ_BYTES || self.skipped.is_some() {
                        tokio::task::yield_now().await;
                    }
                    return Ok(true);
                }
                Heard::Wake if self.is_silent_for_too_long() => return Ok(false),
                Heard::Wake | Heard::Ready => {}
            }
        }
    }

    /// Writes messages, if any wait.
    pub(super) async fn tell(&mut self) -> io::Result<()> {
        if self.place.client.has_messages() {
            self.step_aside();
            Box::pin(self.write_messages()).await?;
            self.borrow_kit();
        }
        Ok(())
    }

    fn listens(&self) -> bool {
        self.place.client.has_flag(Flag::Subscribed) || self.place.client.has_flag(Flag::Monitor)
    }

    /// Waits until the client has sent something, or the connection is woken.
    pub(super) async fn listen(&mut self) -> io::Result<Heard> {
        self.borrow_kit();
        if self.jam.unread.bytes() > 0 {
            tokio::task::coop::consume_budget().await;
            let most = self.make_room().await;
            return Ok(Heard::Bytes(self.read_spooled(most)));
        }
        if self.needs_no_kit() {
            let client = Arc::clone(&self.place.client);
            return rest_until(&client, poll_fn(|context| self.poll_first_bytes(context).map(Ok))).await;
        }
        let most = self.make_room().await;
        let read = async {
            let count = self.socket.read_buf(&mut (&mut *self.input).limit(most)).await?;
            Ok(if count == 0 { Heard::Closed } else { Heard::Bytes(count) })
        };
        rest_until(&self.place.client, read).await
    }

    /// Is the connection to be closed since its client has been silent for too long?
    fn is_silent_for_too_long(&self) -> bool {
        let silent = self.node.clock().now().since(self.place.client.last_used());
        self.silence_max().is_some_and(|longest| silent >= longest)
    }

    /// Those who listen may be silent for as long as they like.
    pub(super) fn silence_max(&self) -> Option<Duration> {
        self.node.live.timeout().filter(|_| !self.place.client.has_flag(Flag::Subscribed))
    }
}

/// A connection rests until its socket has told something, or it is woken.
pub(super) async fn rest_until(
    client: &Client,
    told: impl Future<Output = io::Result<Heard>>,
) -> io::Result<Heard> {
    // Messages that are left over wait for the client's own commands, if there are any, and for nothing else.
    let has_messages = client.has_messages();
    client.set_resting(true);
    let heard = tokio::select! {
        biased;
        heard = told => heard,
        () = client.woken() => Ok(Heard::Wake),
        () = std::future::ready(()), if has_messages => Ok(Heard::Wake),
    };
    client.set_resting(false);
    heard
}
