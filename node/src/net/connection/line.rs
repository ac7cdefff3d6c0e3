//! A connection in the middle of a long request, under a memory limit.
//!
//! For: standing in line before more of it is read, and only once there is more: a silent client would hold up the line, and
//! `hoard` would not see that it has stalled.
//! Not here: the rules of the line (`intake`), all other reading (`talk`).

use std::io;

use bytes::BytesMut;

use super::Connection;
use super::talk::Heard;
use crate::net::client::Rest;
use crate::net::intake::{LONG_REQUEST_BYTES, Turn};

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
            let heard = self.listen_without_reading().await?;
            if !matches!(heard, Heard::Ready) {
                return Ok(heard);
            }
        }
        while self.needs_turn() && self.stand_in_line().await {}
        if self.place.client.is_killed() {
            return Ok(Heard::Wake);
        }
        let Some(mut turn) = self.turn.take() else { return self.listen().await };
        let heard = turn.wait_for(self.listen()).await;
        self.turn = Some(turn);
        heard
    }

    async fn listen_without_reading(&mut self) -> io::Result<Heard> {
        let client = &self.place.client;
        client.set_rest(Rest::WithBuffers);
        let heard = tokio::select! {
            biased;
            has_more = self.socket.has_more() => if has_more? { Heard::Ready } else { Heard::Closed },
            () = client.woken() => Heard::Wake,
            () = std::future::ready(()), if client.has_messages() => Heard::Wake,
        };
        client.set_rest(Rest::Not);
        Ok(heard)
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
