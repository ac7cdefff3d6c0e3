//! Under a memory limit, connections that send much to a node of a cluster take turns.
//!
//! For: hundreds of pipelines of writes. What is read of one is an *upload*: until its copies and other primaries have
//! answered, it is there several times. In line a connection is not read, and those that have sent little pass.
//! Not here: the order of the line and its room, which are like those of hauls (`haul`); a single long request (`line`).
//!
//! The line is not that of hauls, since writes may wait for memory, which reads need not.

use std::io;

use super::haul::Haul;
use super::talk::Heard;
use super::{Connection, READ_BYTES};
use crate::admin::stats::Counter;
use crate::executor::worker_number;

/// Requests that are an upload, bytes: hundreds of connections that each hold more take a tenth of a small node.
const UPLOAD_BYTES_MIN: usize = 8 << 10;

/// Requests that are read and not answered.
pub(super) struct Upload {
    _under_way: Haul,
    /// A batch of them has run. Until then the connection does not stand in line again: its turn is for a request at least.
    pub is_used: bool,
}

impl Connection {
    /// Do others stand in line that it would have to wait behind?
    #[inline]
    pub(super) fn meets_uploads(&self) -> bool {
        self.node.live.maxmemory() > 0 && self.node.uploads.dock().has_line() && !self.is_midway()
    }

    /// Would it be an upload with what its socket has?
    #[cold]
    pub(super) fn has_sent_much(&self) -> bool {
        self.input.len() + self.socket.peek(&mut [0; UPLOAD_BYTES_MIN]).len() >= UPLOAD_BYTES_MIN
    }

    /// As [`Self::listen`], behind those in line if it has sent much. Messages for it end that wait.
    pub(super) async fn listen_behind_uploads(&mut self) -> io::Result<Heard> {
        self.travel_light();
        // Not while its socket has something: TLS would take that.
        if self.socket.peek(&mut [0]).is_empty() {
            let heard = self.listen_without_reading().await?;
            if !matches!(heard, Heard::Ready) {
                return Ok(heard);
            }
        }
        if self.has_sent_much() {
            self.node.stats.of(worker_number()).add_own(Counter::UploadsDelayed, 1);
            self.input.shrink();
            tokio::select! {
                biased;
                () = self.node.uploads.dock().turn(READ_BYTES, || self.node.lacks_memory()) => {}
                () = self.place.client.needed() => {}
            }
            // That wait was no silence of the client's.
            self.place.client.heard(self.node.clock().now());
        }
        self.listen().await
    }

    /// To be done when more was read. A node that is alone answers at once, and a long request has a turn of its own.
    #[inline]
    pub(super) fn note_upload(&mut self) {
        if self.input.len() < UPLOAD_BYTES_MIN {
            return;
        }
        let (node, limit) = (&self.node, self.node.live.maxmemory());
        if limit > 0 && !self.is_midway() && node.view_guard().map.nodes.len() > 1 {
            let under_way = node.uploads.begin(self.input.len(), node.used_memory(), limit);
            self.upload = Some(Upload { _under_way: under_way, is_used: false });
        }
    }
}
