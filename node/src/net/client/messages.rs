//! What others have to say to a connection.
//!
//! For: handing it over, and closing a client that does not read it.
//! Not here: the queue (`outbox`), writing it (`large`), who gets what (`pubsub`, `tracking`, `monitors`).

use std::sync::atomic::Ordering::{AcqRel, Relaxed};

use super::{Client, Flag};
use crate::env::Tick;
use crate::net::outbox::{Appended, Frame, Limits, Outbox};

impl Client {
    /// What others have to say to it, if anybody ever had.
    pub fn outbox(&self) -> Option<&Outbox> {
        self.outbox.get().map(Box::as_ref)
    }

    /// Something waits to be written to it.
    pub fn has_messages(&self) -> bool {
        self.outbox().is_some_and(|outbox| !outbox.is_empty())
    }

    /// Hands a message to its connection, which the caller wakes if that has to be; or closes it, if too much waits.
    pub(in crate::net) fn append(&self, frame: Frame, limits: &Limits, now: Tick) -> Appended {
        let appended = self.outbox.get_or_init(Box::default).append(frame, limits, now);
        if appended == Appended::Overrun {
            self.kill();
        }
        appended
    }

    /// Closes it, and drops what waits for it or is still to come.
    pub(in crate::net) fn hear_no_more(&self) {
        self.outbox.get_or_init(Box::default).close();
        self.kill();
    }

    /// The worker that serves it.
    pub(in crate::net) fn worker(&self) -> usize {
        self.worker.load(Relaxed)
    }

    pub(in crate::net) fn set_worker(&self, worker: usize) {
        self.worker.store(worker, Relaxed);
    }

    /// Whether a herald is still to wake it.
    pub(in crate::net) fn is_in_line(&self) -> bool {
        self.is_in_line.load(Relaxed)
    }

    /// Sets that; gives what it was.
    pub(in crate::net) fn set_in_line(&self, is_in_line: bool) -> bool {
        self.is_in_line.swap(is_in_line, AcqRel)
    }

    /// Closes it if more than the soft limit has waited for too long: of `messages`, or of `replies`. True if so.
    pub fn close_overrun(&self, messages: &Limits, replies: &Limits, now: Tick) -> bool {
        let output = if self.has_flag(Flag::Told) { 0 } else { self.held().output as usize };
        let is_over = self.outbox().is_some_and(|outbox| outbox.overruns(messages, now))
            // It has sent nothing since it began to get its replies.
            || replies.soft > 0 && output > replies.soft && now.since(self.last_used()) >= replies.patience;
        if is_over {
            self.kill();
        }
        is_over
    }
}
