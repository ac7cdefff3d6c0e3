//! A connection in the middle of a long request, under a memory limit.
//!
//! For: standing in line before more of it is read, and only once there is more: a silent client would hold up the line, and
//! `hoard` would not see that it has stalled.
//! Then waiting for room, if it is a large write, or skipping it if there will be none. A transaction is one request here.
//! Not here: the rules of the line (`intake`) and of that room (`inflow`), all other reading (`talk`).

use std::io;
use std::pin::pin;
use std::task::{Context, Poll};

use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::resp::request::{Parsed, RequestParser};
use tokio::io::AsyncReadExt;

use super::Connection;
use super::talk::{Heard, rest_until};
use crate::net::front::{Write, scratch_of_transaction};
use crate::net::inflow::{Inflow, scratch_for};
use crate::net::input::Shape;
use crate::net::intake::{HEAD_BYTES, LIMIT_PART, LONG_REQUEST_BYTES, Turn};
use crate::net::large::LARGE_REQUEST_BYTES;
use crate::net::tls::carrier::record_bytes;
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::limit::{OUT_OF_MEMORY, Scratch};

/// The answer to a request that is not run.
#[derive(Clone, Copy)]
pub(in crate::net) struct Refusal {
    pub spec: &'static CommandSpec,
    /// The text of the error reply.
    pub why: &'static str,
}

impl Connection {
    /// Is a request under way for which there is a line? Who has not logged in gets no place there.
    pub(super) fn is_in_long_request(&self) -> bool {
        (self.is_held_back || self.extent().0 > LONG_REQUEST_BYTES)
            && self.node.live.maxmemory() > 0
            && self.session.authenticated
            && self.skipped.is_none()
    }

    /// Has what comes next to wait in the lobby? To be asked at rest.
    #[inline]
    pub(super) fn needs_lobby(&self) -> bool {
        self.node.clients.intake.uses_lobby(self.node.live.maxmemory())
            && self.session.authenticated
            && self.seems_long()
    }

    /// Would it stand in line, by what can be seen without reading it?
    #[cold]
    fn seems_long(&self) -> bool {
        let (mut room, mut parser) = ([0; HEAD_BYTES], RequestParser::default());
        let head = self.socket.peek(&mut room);
        if self.socket.has_tls() {
            return record_bytes(head).is_some_and(|bytes| bytes >= SHORT_BYTES_MAX);
        }
        let is_begun = matches!(parser.parse(head), Ok(Parsed::Incomplete));
        let (bytes, now) = (parser.extent().0, self.node.clock().now());
        let is_held_back = self.node.clients.intake.holds_back(bytes, now) && Write::named(head).is_some();
        is_begun && (bytes > LONG_REQUEST_BYTES || is_held_back)
    }

    /// Waits there, unless something else is to be done.
    pub(super) async fn pass_lobby(&mut self) {
        tokio::select! {
            biased;
            () = self.node.clients.intake.pass_lobby(self.node.live.maxmemory()) => {}
            () = self.place.client.needed() => {}
        }
        self.place.client.heard(self.node.clock().now());
    }

    /// Only a head was read, since the line is long. Unless it is that of a long request, reads what else has come: a
    /// pipeline stays one batch. How many bytes; the next read finds a connection that has ended.
    #[cold]
    pub(super) fn read_behind_head(&mut self, context: &mut Context<'_>) -> usize {
        let is_begun = matches!(self.parser.parse(&self.input), Ok(Parsed::Incomplete));
        self.is_held_back = is_begun
            && self.node.clients.intake.holds_back(self.extent().0, self.node.clock().now())
            && self.allowed_write().is_some();
        let is_long = is_begun && self.is_in_long_request();
        self.is_held_back &= is_long;
        self.parser.restart();
        if is_long {
            return 0;
        }
        let read = pin!(self.socket.read_buf(&mut *self.input)).poll(context);
        if let Poll::Ready(Ok(count)) = read { count } else { 0 }
    }

    /// What a transaction has queued, if it is a large write under a memory limit; else 0.
    pub(in crate::net) fn queued_bytes(&self) -> usize {
        let bytes = self.session.transaction.added_bytes();
        if bytes >= LARGE_REQUEST_BYTES && self.node.live.maxmemory() > 0 { bytes } else { 0 }
    }

    /// What has come of requests takes so many bytes.
    pub(in crate::net) fn request_bytes(&self) -> usize {
        self.input.len() + self.parser.found_bytes()
    }

    /// As that of the parser, with what such a transaction has queued.
    fn extent(&self) -> (usize, usize) {
        let ((known, guess), queued) = (self.parser.extent(), self.queued_bytes());
        (known + queued, guess.saturating_add(queued))
    }

    /// As [`Self::listen`], behind those whose turn comes first.
    pub(super) async fn listen_in_turn(&mut self) -> io::Result<Heard> {
        if !self.turn.as_ref().is_some_and(Turn::is_kept) {
            let mut inflow = self.inflow.take();
            let heard = Inflow::wait_for(&mut inflow, self.listen_without_reading()).await?;
            self.inflow = inflow;
            if !matches!(heard, Heard::Ready) {
                return Ok(heard);
            }
        }
        while self.needs_turn() {
            // What has come in an earlier turn takes room meanwhile.
            self.note_inflow();
            if !self.stand_in_line().await {
                break;
            }
        }
        if self.place.client.is_killed() {
            return Ok(Heard::Wake);
        }
        match self.early_refusal().await {
            Some(refusal) => self.skip(refusal),
            None => self.note_inflow(),
        }
        let Some(mut turn) = self.turn.take() else { return self.listen().await };
        let mut inflow = self.inflow.take();
        if let Some(inflow) = &inflow
            && inflow.room().await
        {
            turn.has_waited();
            self.place.client.heard(self.node.clock().now());
        }
        let heard = Inflow::wait_for(&mut inflow, turn.wait_for(self.listen())).await;
        (self.turn, self.inflow) = (Some(turn), inflow);
        heard
    }

    /// The request under way has been answered. A large transaction keeps its turn until it ends.
    pub(super) fn end_request(&mut self) {
        if self.queued_bytes() == 0 {
            self.end_turn();
        }
    }

    /// The connection may wait for any time, or has nothing under way.
    pub(super) fn end_turn(&mut self) {
        (self.turn, self.inflow, self.is_held_back) = (None, None, false);
    }

    /// Is it the `EXEC` of a transaction for which room has to be made first?
    pub(super) fn is_large_exec(&self, spec: &CommandSpec) -> bool {
        spec.id == CommandId::Exec && self.queued_bytes() > 0
    }

    /// Waits for what a request that is whole takes while it runs, here unless it `is_passed_on`. From now on it makes room
    /// for its own bytes itself.
    ///
    /// # Errors
    /// With the text of the error reply, if there will be no such room.
    pub(in crate::net) async fn scratch(
        &mut self,
        spec: &CommandSpec,
        request: &[u8],
        is_passed_on: impl FnOnce() -> bool,
    ) -> Result<Scratch, &'static str> {
        if self.session.transaction.queues(spec) {
            return Ok(Scratch::default());
        }
        self.inflow.iter_mut().for_each(|inflow| inflow.note(0, None));
        let (queued, bytes) = (self.queued_bytes(), request.len());
        if self.is_large_exec(spec) {
            return Scratch::for_request(&self.node, queued, scratch_of_transaction(queued)).await;
        }
        let Some(write) = Write::named(request).filter(|_| self.node.live.maxmemory() > 0) else {
            return Ok(Scratch::default());
        };
        let scratch = if is_passed_on() { write.scratch_of_passing(bytes) } else { write.scratch(bytes) };
        scratch_for(&self.node, write, bytes, scratch).await
    }

    /// Of the write under way, if there will be no room for it. That is not asked while it is within the budget of
    /// requests, and before any key goes for it.
    async fn early_refusal(&mut self) -> Option<Refusal> {
        let (inflow, write) = (self.inflow.as_ref()?, self.allowed_write()?);
        let ((known, _), (all, _)) = (self.parser.extent(), self.extent());
        if known == 0 || self.request_bytes() as u64 <= self.node.live.maxmemory() / LIMIT_PART {
            return None;
        }
        let scratch = match self.session.transaction.is_open() {
            true => scratch_of_transaction(all),
            false if write.may_be_sliced() => 0,
            false => write.scratch(known),
        };
        let why =
            self.session.transaction.refusal(known).or_else(|| Scratch::refusal(&self.node, all, scratch));
        let why = match why {
            Some(why) => why,
            None if inflow.may_grow_to(all + self.parser.found_bytes()).await => return None,
            None => OUT_OF_MEMORY,
        };
        Some(Refusal { spec: write.spec, why })
    }

    /// Nothing is kept of the request under way; it is refused at its end.
    fn skip(&mut self, refusal: Refusal) {
        let come = self.input.renew(Shape::Usual, 0).freeze();
        self.input.extend_from_slice(&come[self.parser.shed(&come)..]);
        self.node.discard([come].into_iter().collect());
        self.place.client.set_buffers(self.input.len(), 0);
        self.skipped = Some(refusal);
        self.end_turn();
    }

    /// What has come of a large write counts from its first turn on. One that its user may not send pushes nothing out.
    fn note_inflow(&mut self) {
        if self.turn.is_none() {
            return;
        }
        let (queued, is_write) = (self.queued_bytes(), self.allowed_write().is_some());
        if self.inflow.is_none() && (queued > 0 || is_write && self.extent().0 >= LARGE_REQUEST_BYTES) {
            self.inflow = Some(Inflow::new(&self.node, &self.place.client));
        }
        let come = queued + if is_write { self.request_bytes() } else { 0 };
        self.inflow.iter_mut().for_each(|inflow| inflow.note(come, self.turn.as_ref()));
    }

    fn allowed_write(&self) -> Option<Write> {
        Write::named(&self.input).filter(|write| self.session.user().rules.allow_command(write.spec))
    }

    /// Waits until the client has sent something, which stays unread, or the connection is woken.
    pub(super) async fn listen_without_reading(&mut self) -> io::Result<Heard> {
        if self.jam.unread.bytes() > 0 {
            return Ok(Heard::Ready);
        }
        let sent = async { Ok(if self.socket.has_more().await? { Heard::Ready } else { Heard::Closed }) };
        rest_until(&self.place.client, sent).await
    }

    fn needs_turn(&self) -> bool {
        let (known, _) = self.extent();
        self.is_in_long_request() && self.turn.as_ref().is_none_or(|turn| turn.has_to_wait(known))
    }

    /// False if it has left the line since something else is to be done.
    async fn stand_in_line(&mut self) -> bool {
        let (bytes, limit) = (self.extent().1.max(LONG_REQUEST_BYTES), self.node.live.maxmemory());
        if self.input.len() <= 2 * LONG_REQUEST_BYTES {
            // Hundreds may wait: none holds more than it has sent.
            self.input.shrink();
        }
        self.place.client.set_buffers(self.request_bytes(), 0);
        let intake = &self.node.clients.intake;
        let wait = async {
            match &mut self.turn {
                Some(turn) => intake.renew(turn, bytes, limit).await,
                None => self.turn = Some(intake.turn(bytes, limit).await),
            }
        };
        let has_stayed = tokio::select! {
            biased;
            () = wait => true,
            () = self.place.client.needed() => false,
        };
        // That wait was no silence of the client's.
        self.place.client.heard(self.node.clock().now());
        has_stayed
    }
}
