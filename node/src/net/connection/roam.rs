//! A connection goes to another worker.
//!
//! For: the move, between two batches: all that a connection has of its worker then is a kit and a place in its poller.
//! Not here: where it belongs (`crew`).

use std::sync::Arc;

use super::Connection;
use crate::admin::stats::Counter;
use crate::executor::worker_number;

/// So often a connection comes to rest at a worker before it may leave. One that has come for a request or two would move
/// only to be closed, and may have come to end a script that holds the other worker.
const RESTS_MIN: u8 = 8;

/// A connection at its worker.
pub(super) struct Stay {
    /// The worker that it belongs to while all serve clients.
    home: usize,
    /// Until it may leave.
    rests_left: u8,
}

impl Stay {
    /// Of a new one, which belongs to this worker.
    pub(super) fn here() -> Self {
        Self { home: worker_number(), rests_left: RESTS_MIN }
    }
}

impl Connection {
    /// The worker that is to serve it from now on, unless that is this one. To be asked when it has
    /// [come to rest](Self::is_at_rest).
    #[inline]
    pub(super) fn other_worker(&mut self) -> Option<usize> {
        if self.stay.rests_left > 0 {
            self.stay.rests_left -= 1;
            return None;
        }
        let (node, here) = (&self.node, worker_number());
        let there = node.crew.place(here, self.place.client.id, &mut self.stay.home);
        // Its next request may be the one that ends such a script.
        (there != here && !node.scripts.runs.is_slow(there, node.clock().now())).then_some(there)
    }

    /// Goes on in a task of that worker. What its client sends meanwhile waits in the socket.
    pub(super) fn move_to(mut self: Box<Self>, worker: usize) {
        self.return_kit();
        self.stay.rests_left = RESTS_MIN;
        self.node.stats.of(worker_number()).add(Counter::MovedConnections, 1);
        Arc::clone(self.node.executor()).spawn_on(worker, async move {
            let Ok(socket) = self.socket.rebind() else { return };
            self.socket = socket;
            let _ = self.run().await;
        });
    }
}
