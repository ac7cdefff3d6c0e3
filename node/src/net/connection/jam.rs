//! A connection whose socket does not take its replies at once.
//!
//! For: writing them as it does, and not waiting for ever for a client that reads only when it has sent all: redis-py, Jedis
//! and most others send a pipeline so.
//! Not here: the bytes (`spool`), writes that need not wait (`talk`), closing those who hold most (`hoard`).
//!
//! While replies move, nothing is read, so TCP slows a client down that asks faster than it reads. Once they stand still,
//! requests are taken from the socket. They are run at once while replies are shorter than their requests, as those of writes
//! are; else while they are more bytes than the replies that wait.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use super::Connection;
use super::talk::KEPT_BUFFER_BYTES;
use crate::admin::stats::Counter;
use crate::env::Tick;
use crate::executor::worker_number;
use crate::net::client::Spooled;
use crate::net::inflow::Inflow;
use crate::net::socket::Socket;
use crate::net::spool::{Unread, Unsent, WRITE_BYTES};
use crate::node::Node;

/// After so long without a byte taken, replies stand still: little beside the time that a pipeline of megabytes takes.
const STILL: Duration = Duration::from_millis(50);
/// The same while clients hold much: one that reads slowly is better slowed down than closed.
const STILL_IN_NEED: Duration = Duration::from_secs(2);
/// How often it is looked at what a client holds that reads slowly.
const COUNT_ANEW: Duration = Duration::from_secs(1);

/// What one connection has spooled.
#[derive(Default)]
pub(super) struct Jam {
    pub unread: Unread,
    pub unsent: Unsent,
    /// When the socket last took something, or the first of what waits came.
    moved: Tick,
    counted: Tick,
    /// The client will send nothing more.
    has_ended: bool,
}

/// When a write returns.
#[derive(Clone, Copy)]
pub(in crate::net) enum Until {
    /// When the socket has all: the connection may wait for any time next, or close.
    Sent,
    /// Or when replies stand still, and so many bytes of requests are unread. It has to write again before it waits.
    Unread(usize),
}

enum Step {
    Sent(usize),
    Received(usize),
    Outrun,
    Waited,
}

impl Jam {
    /// `may_read`: replies stand still.
    fn poll(
        &mut self,
        node: &Node,
        socket: &mut Socket,
        may_read: bool,
        until: Until,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Step>> {
        let sent = self.unsent.poll_send(socket, context, |garbage| node.discard(garbage));
        if sent.is_ready() || !may_read {
            return sent.map_ok(Step::Sent);
        }
        if matches!(until, Until::Unread(bytes) if self.unread.bytes() >= bytes) {
            return Poll::Ready(Ok(Step::Outrun));
        }
        if self.has_ended {
            return Poll::Pending;
        }
        // One that has closed its side may read on; whether it is gone the next write tells.
        self.unread.poll_fill(socket, context).map(|read| Ok(Step::Received(read.unwrap_or(0))))
    }
}

impl Connection {
    /// For the output buffer, which answers so many bytes of requests. `is_through`: the input has no whole one left.
    pub(super) fn until_outrun(&self, request_bytes: usize, is_through: bool) -> Until {
        let bytes = self.output.len();
        Until::Unread(if bytes > request_bytes { bytes + self.jam.unsent.bytes() } else { is_through.into() })
    }

    /// Writes the output buffer behind what waits already.
    pub(super) async fn write_slowly(&mut self, until: Until) -> io::Result<()> {
        if self.jam.unsent.bytes() == 0 {
            let now = self.node.clock().now();
            (self.jam.moved, self.jam.counted) = (now, now);
        }
        if self.output.capacity() > KEPT_BUFFER_BYTES {
            self.jam.unsent.push(&mut std::mem::take(&mut self.output));
        } else {
            self.jam.unsent.push(&mut self.output);
        }
        // A long request that is under way waits for its client here as it does anywhere.
        let (mut turn, mut inflow) = (self.turn.take(), self.inflow.take());
        let written = match &mut turn {
            Some(turn) => Inflow::wait_for(&mut inflow, turn.wait_for(self.send(until))).await,
            None => self.send(until).await,
        };
        (self.turn, self.inflow) = (turn, inflow);
        if written.is_err() {
            self.node.discard(self.jam.unsent.take_garbage());
        }
        self.tell_spooled();
        written
    }

    async fn send(&mut self, until: Until) -> io::Result<()> {
        let (held, mut unrested) = (self.batch.unfinished_bytes(), 0);
        self.place.client.set_buffers(self.request_bytes(), held);
        while self.jam.unsent.bytes() > 0 {
            self.tell_spooled();
            match self.step(until, held).await? {
                Step::Sent(bytes) => {
                    self.jam.moved = self.node.clock().now();
                    unrested += bytes;
                }
                Step::Received(bytes) => {
                    self.jam.has_ended = bytes == 0;
                    unrested += bytes;
                    self.bound_unread()?;
                }
                Step::Outrun => break,
                Step::Waited => {}
            }
            if unrested >= WRITE_BYTES {
                unrested = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// `held`: bytes of replies that its batch still has.
    async fn step(&mut self, until: Until, held: usize) -> io::Result<Step> {
        let Self { jam, node, socket, place, session, .. } = self;
        let now = node.clock().now();
        if now.since(jam.counted) >= COUNT_ANEW {
            jam.counted = now;
            jam.unsent.count_anew();
            place.client.set_shared_bytes(jam.unsent.bytes() - jam.unsent.own_bytes());
            return Ok(Step::Waited);
        }
        let bytes = held + jam.unread.bytes() + jam.unsent.own_bytes();
        let still = if node.is_much_for_clients(bytes) { STILL_IN_NEED } else { STILL };
        let left = still.saturating_sub(now.since(jam.moved));
        // Who is killed still gets what its socket takes at once.
        let may_read = left.is_zero() && session.authenticated && !place.client.is_killed();
        let pause = COUNT_ANEW.saturating_sub(now.since(jam.counted));
        let wait = async {
            let _held = node.portions.hold(bytes);
            tokio::time::sleep(if left.is_zero() { pause } else { left.min(pause) }).await;
        };
        tokio::select! {
            biased;
            step = poll_fn(|context| jam.poll(node, socket, may_read, until, context)) => step,
            () = place.client.killed() => Err(io::ErrorKind::ConnectionAborted.into()),
            () = wait => Ok(Step::Waited),
        }
    }

    fn bound_unread(&self) -> io::Result<()> {
        if self.jam.unread.bytes() <= self.node.live.client_query_buffer_limit() {
            return Ok(());
        }
        let address = self.place.client.address;
        tracing::warn!(%address, "closed a client that sends much and reads nothing (client-query-buffer-limit)");
        self.node.stats.of(worker_number()).add(Counter::OutputOverruns, 1);
        Err(io::ErrorKind::ConnectionAborted.into())
    }

    /// Reads up to `most` bytes of the requests that were spooled; how many.
    pub(super) fn read_spooled(&mut self, most: usize) -> usize {
        let count = self.jam.unread.move_to(&mut self.input, most);
        self.tell_spooled();
        count
    }

    fn tell_spooled(&self) {
        let Jam { unread, unsent, .. } = &self.jam;
        self.place.client.set_spooled(Spooled { requests: unread.bytes(), replies: unsent.own_bytes() });
        if unsent.bytes() == 0 {
            self.place.client.set_shared_bytes(0);
        }
    }
}
