//! A connection whose socket does not take its replies at once.
//!
//! For: writing them as it does, and not waiting for ever for a client that reads only when it has sent all: redis-py, Jedis
//! and most others send a pipeline so.
//! Not here: the bytes (`spool`), writes that need not wait (`talk`), closing those who hold most (`hoard`).
//!
//! While replies move, nothing is read, so TCP slows a client down that asks faster than it reads. Once they stand still,
//! requests are taken from the socket: the more, the longer that lasts, so the pauses of a slow reader do not add up.
//! They are run at once while replies are shorter than their requests, as those of writes are.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use super::roomy::NARROW_BYTES_MAX;
use super::{Connection, READ_BYTES};
use crate::env::Tick;
use crate::net::client::Spooled;
use crate::net::inflow::Inflow;
use crate::net::input::Shape;
use crate::net::portion::Holding;
use crate::net::socket::{Socket, UNFLUSHED_BYTES_MAX};
use crate::net::spool::{Unread, Unsent, WRITE_BYTES};
use crate::node::Node;

/// After so long without a byte taken, replies stand still: little beside the time that a pipeline of megabytes takes.
const STILL: Duration = Duration::from_millis(50);
/// For each byte that a connection holds they have to stand so much longer, ns: it takes 32 MB in a second.
const STILL_BYTE_NANOS: u64 = 31;
/// And so much longer before a limit is passed: a client that only pauses is better slowed down than closed.
const STILL_AT_LIMIT: Duration = Duration::from_secs(10);
/// Behind long replies, requests are run only when there are so many bytes of them,
const AHEAD_BYTES: usize = 256 << 10;
/// and so many times those of the replies behind the first.
const AHEAD_TIMES: usize = 4;
/// While others hold so many bytes, spare room is freed before replies stand still: hundreds may come to that together.
const CROWD_BYTES: usize = 1 << 20;
/// How often it is looked at what a client holds that reads slowly.
const COUNT_ANEW: Duration = Duration::from_secs(1);

/// What one connection has spooled.
#[derive(Default)]
pub(super) struct Jam {
    pub unread: Unread,
    pub unsent: Unsent,
    /// When the socket last took something, or the first of what waits came.
    moved: Tick,
    /// When requests were last taken from it meanwhile.
    received: Tick,
    counted: Tick,
    /// The client will send nothing more.
    has_ended: bool,
    /// Of replies that its batch still has, during a write.
    unfinished_bytes: usize,
    claim: Option<Holding>,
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
    Counted,
    /// The socket has just been tried in vain.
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
        // Linux wakes a writer only when a third of its buffer is free, which takes a slow reader seconds.
        if let taken @ 1.. = self.unsent.offer(socket)? {
            return Poll::Ready(Ok(Step::Sent(taken)));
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
        if bytes > request_bytes {
            let behind = self.jam.unsent.bytes_behind_first().map_or(0, |behind| behind + bytes);
            Until::Unread(AHEAD_BYTES + AHEAD_TIMES * behind)
        } else if is_through {
            Until::Unread(1)
        } else {
            Until::Unread(0)
        }
    }

    /// The same behind a round, which has answered one read at most.
    pub(super) fn until_outrun_at_rest(&self) -> Until {
        self.until_outrun(READ_BYTES, true)
    }

    /// For messages in the output buffer: they hold up no requests that are run behind unread replies.
    pub(in crate::net) fn until_told(&self) -> Until {
        if self.jam.unsent.bytes() > 0 { self.until_outrun_at_rest() } else { Until::Sent }
    }

    /// Writes the output buffer behind what waits already.
    pub(super) async fn write_slowly(&mut self, until: Until) -> io::Result<()> {
        if self.jam.unsent.bytes() == 0 {
            let now = self.node.clock().now();
            (self.jam.moved, self.jam.counted) = (now, now);
        }
        self.fit_output();
        if self.output.capacity() > NARROW_BYTES_MAX {
            self.jam.unsent.push(&mut std::mem::take(&mut self.output));
        } else {
            self.jam.unsent.push(&mut self.output);
        }
        if self.node.portions.held_bytes() > CROWD_BYTES {
            self.free_spare_room();
        }
        self.jam.unfinished_bytes = self.batch.unfinished_bytes();
        self.place.client.set_buffers(self.request_bytes(), self.jam.unfinished_bytes);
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
        self.jam.unfinished_bytes = 0;
        self.tell_spooled();
        written
    }

    async fn send(&mut self, until: Until) -> io::Result<()> {
        let mut unrested = 0;
        while self.jam.unsent.bytes() > 0 {
            self.tell_spooled();
            match self.step(until).await? {
                Step::Sent(bytes) => {
                    self.jam.moved = self.node.clock().now();
                    unrested += bytes;
                }
                Step::Received(bytes) => {
                    self.jam.has_ended = bytes == 0;
                    unrested += bytes;
                    self.jam.received = self.node.clock().now();
                    self.bound_unread()?;
                }
                Step::Outrun => break,
                Step::Waited if self.is_stuck_for_too_long() => return Err(io::ErrorKind::TimedOut.into()),
                Step::Waited => self.free_spare_room(),
                Step::Counted => {}
            }
            if unrested >= WRITE_BYTES {
                unrested = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn step(&mut self, until: Until) -> io::Result<Step> {
        let (now, still) = (self.node.clock().now(), self.stillness_needed());
        let Self { jam, node, socket, place, session, .. } = self;
        if now.since(jam.counted) >= COUNT_ANEW {
            jam.counted = now;
            jam.unsent.count_anew();
            place.client.set_shared_bytes(jam.unsent.bytes() - jam.unsent.own_bytes());
            return Ok(Step::Counted);
        }
        let left = still.saturating_sub(now.since(jam.moved));
        // Who is killed still gets what its socket takes at once.
        let may_read = left.is_zero() && session.authenticated && !place.client.is_killed();
        let pause = COUNT_ANEW.saturating_sub(now.since(jam.counted));
        let pause = if left.is_zero() { pause } else { left.min(pause) };
        tokio::select! {
            biased;
            step = poll_fn(|context| jam.poll(node, socket, may_read, until, context)) => step,
            () = place.client.killed() => Err(io::ErrorKind::ConnectionAborted.into()),
            () = async { tokio::time::sleep(pause).await } => Ok(Step::Waited),
        }
    }

    /// It may wait for any time: it keeps hardly more than what counts.
    fn free_spare_room(&mut self) {
        if self.input.len() < self.input.capacity().min(READ_BYTES) && !self.input.is(Shape::Fitted) {
            self.input.shrink();
        }
        self.batch.free_spare_room();
    }

    fn stillness_needed(&self) -> Duration {
        let (Jam { unread, unsent, .. }, node) = (&self.jam, &self.node);
        let limits = [
            (node.portions.held_bytes(), node.live.maxmemory_clients() as usize),
            (unread.bytes(), node.live.client_query_buffer_limit()),
            (unsent.bytes(), node.config().limits.client_output_buffer_limit.replies().hard),
        ];
        let parts = limits
            .into_iter()
            .filter(|(_, limit)| *limit > 0)
            .map(|(bytes, limit)| bytes as f64 / limit as f64);
        stillness(unread.bytes() + unsent.own_bytes(), parts.fold(0.0, f64::max))
    }

    /// Has its client neither read nor sent for as long as it may be silent? Not while it is kept from sending.
    fn is_stuck_for_too_long(&self) -> bool {
        let since = (self.jam.moved + self.stillness_needed()).max(self.jam.received);
        self.silence_max().is_some_and(|longest| self.node.clock().now() >= since + longest)
    }

    fn bound_unread(&self) -> io::Result<()> {
        if self.jam.unread.bytes() <= self.node.live.client_query_buffer_limit() {
            return Ok(());
        }
        let address = self.place.client.address;
        tracing::warn!(%address, "closed a client that sends much and reads nothing (client-query-buffer-limit)");
        Err(io::ErrorKind::ConnectionAborted.into())
    }

    /// Reads up to `most` bytes of the requests that were spooled; how many.
    pub(super) fn read_spooled(&mut self, most: usize) -> usize {
        let count = self.jam.unread.move_to(&mut self.input, most);
        self.tell_spooled();
        count
    }

    fn tell_spooled(&mut self) {
        let in_session = if self.socket.is_flushed() { 0 } else { UNFLUSHED_BYTES_MAX };
        let (requests, replies) = (self.jam.unread.bytes(), self.jam.unsent.own_bytes() + in_session);
        self.place.client.set_spooled(Spooled { requests, replies }, || self.node.clock().now());
        if replies == 0 {
            self.place.client.set_shared_bytes(0);
        }
        self.jam.claim = None;
        self.jam.claim = self.node.portions.hold(requests + replies + self.jam.unfinished_bytes);
    }
}

/// For how long replies have to stand still before a connection takes more than the bytes that it holds; this `part` of the
/// nearest limit is taken. The third power leaves pipelines far from a limit alone.
fn stillness(bytes: usize, part: f64) -> Duration {
    STILL
        + Duration::from_nanos(bytes as u64 * STILL_BYTE_NANOS)
        + STILL_AT_LIMIT.mul_f64(part.min(1.0).powi(3))
}
