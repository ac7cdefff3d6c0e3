//! A connection in the middle of a long request, under a memory limit.
//!
//! For: standing in line before more of it is read, and only once there is more: a silent client would hold up the line, and
//! `hoard` would not see that it has stalled.
//! Then waiting for room, if it is a large write.
//! Not here: the rules of the line (`intake`) and of that room (`inflow`), all other reading (`talk`).

use std::io;

use bytes::BytesMut;

use super::Connection;
use super::talk::{Heard, rest_until};
use crate::net::client::Rest;
use crate::net::inflow::{Inflow, write_named};
use crate::net::intake::{LONG_REQUEST_BYTES, Turn};
use crate::net::large::LARGE_REQUEST_BYTES;

impl Connection {
    /// Is a request under way for which there is a line? Who has not logged in gets no place there.
    pub(super) fn is_in_long_request(&self) -> bool {
        self.parser.extent().0 > LONG_REQUEST_BYTES
            && self.node.live.maxmemory() > 0
            && self.session.authenticated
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
        self.note_inflow();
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

    /// The request under way has been answered, or may wait for any time.
    pub(super) fn end_turn(&mut self) {
        (self.turn, self.inflow) = (None, None);
    }

    /// What has come of a large write counts from its first turn on.
    fn note_inflow(&mut self) {
        if self.turn.is_some() {
            self.inflow = self.inflow.take().or_else(|| self.new_inflow());
            self.inflow.iter_mut().for_each(|inflow| inflow.note(self.input.len(), self.turn.as_ref()));
        }
    }

    /// Of the request under way, if it is a large write. One that will be refused pushes nothing out.
    fn new_inflow(&self) -> Option<Inflow> {
        let (known, _) = self.parser.extent();
        let may_stay = known >= LARGE_REQUEST_BYTES && known as u64 <= self.node.room_at_most();
        let is_allowed = |spec| self.session.user().rules.allow_command(spec);
        (may_stay && write_named(&self.input).is_some_and(is_allowed))
            .then(|| Inflow::new(&self.node, &self.place.client))
    }

    async fn listen_without_reading(&mut self) -> io::Result<Heard> {
        let sent = async { Ok(if self.socket.has_more().await? { Heard::Ready } else { Heard::Closed }) };
        rest_until(&self.place.client, Rest::WithBuffers, sent).await
    }

    fn needs_turn(&self) -> bool {
        let (known, _) = self.parser.extent();
        self.is_in_long_request() && self.turn.as_ref().is_none_or(|turn| turn.has_to_wait(known))
    }

    /// False if it has left the line since something else is to be done.
    async fn stand_in_line(&mut self) -> bool {
        let ((_, bytes), limit) = (self.parser.extent(), self.node.live.maxmemory());
        if self.input.len() <= 2 * LONG_REQUEST_BYTES {
            // Hundreds may wait: none holds more than it has sent.
            self.input = BytesMut::from(&self.input[..]);
        }
        self.place.client.set_buffers(self.input.len(), 0);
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
