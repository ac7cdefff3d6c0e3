//! While very much waits for other nodes or for memory, new requests stay in their sockets.
//!
//! For: thousands of connections that all send at once. Read, each request would be in memory several times and no
//! sooner done, and some would lose every race for a link until their time is over. Unread, they keep their order.
//! Not here: reading (`round`), how much one batch may gather (`portion`), the line of long requests (`intake`).
//!
//! Only the first batch that waits behind a rest counts, so that endless pipelines keep nobody out.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::Sleep;

/// What may wait at one worker, bytes: 800 short commands, more than it runs in a round trip of some milliseconds.
pub(super) const WEIGHT_MAX: usize = 8 << 20;
/// What a batch is taken to need, and each of its commands with its reply, bytes.
const BATCH_BYTES: usize = 8 << 10;
const COMMAND_BYTES: usize = 2 << 10;
/// A request is there so many times: as it came, in effects and frames.
const COPIES: usize = 4;
/// Fewer batches hold nobody up, however large they are, while there is memory.
const BATCHES_MIN: usize = 128;
/// If too little has ended in this time, they wait for a silent node or for slow commands, which others need not.
const PATIENCE: Duration = Duration::from_millis(20);
/// So much is enough: 800 large batches in a second.
const ENDED_MIN: usize = WEIGHT_MAX / 8;

/// What a batch that waits keeps resident, however short it is: its kit and its task, bytes.
const RESIDENT_BYTES: u64 = 64 << 10;
/// Connections are a crowd if they could take this part of the memory limit so.
const CROWD_PART: u64 = 10;
/// While memory is short, a crowd may take this part, or have so many batches at each worker.
const WAITING_PART: u64 = 32;
const WAITING_MIN: usize = 32;

/// The weight of a batch of so many commands and bytes: of requests, or of the replies that a trip expects, if they are more.
pub(super) fn weight(commands: usize, bytes: usize) -> usize {
    (BATCH_BYTES + COMMAND_BYTES * commands + COPIES * bytes).min(WEIGHT_MAX / BATCHES_MIN)
}

/// The least weight of a batch while memory is short, under a limit of so many bytes.
pub(super) fn least_weight(connections: usize, workers: usize, limit: u64) -> usize {
    let fitting = |part| (limit / part / RESIDENT_BYTES) as usize;
    let is_crowd = limit > 0 && connections > fitting(CROWD_PART);
    if is_crowd { WEIGHT_MAX / (fitting(WAITING_PART) / workers).max(WAITING_MIN) } else { 0 }
}

/// The batches of one worker that wait.
#[derive(Default)]
pub(super) struct Throng {
    weight: usize,
    /// Those of earlier ones do not count any more.
    generation: u64,
    /// It runs while somebody is held up.
    timer: Option<Pin<Box<Sleep>>>,
    /// The weight of those that have ended since that was set.
    ended: usize,
}

/// One of them.
#[must_use]
pub(super) struct Ticket {
    weight: usize,
    generation: u64,
}

impl Throng {
    /// A batch begins to wait.
    pub fn join(&mut self, weight: usize) -> Ticket {
        self.weight += weight;
        Ticket { weight, generation: self.generation }
    }

    /// It has ended. True if those who are held up may go on.
    pub fn leave(&mut self, ticket: &Ticket) -> bool {
        self.ended = self.ended.saturating_add(ticket.weight);
        if ticket.generation == self.generation {
            self.weight -= ticket.weight;
        }
        !self.is_dense() && self.timer.take().is_some()
    }

    pub fn is_dense(&self) -> bool {
        self.weight >= WEIGHT_MAX
    }

    /// May more be read? If not, the task is woken when patience ends. It does not while the node `lacks_memory`: then they
    /// wait for that, which more of them would take.
    pub fn admits(&mut self, context: &mut Context<'_>, lacks_memory: impl Fn() -> bool) -> bool {
        while self.is_dense() {
            let timer = self.timer.get_or_insert_with(|| {
                self.ended = 0;
                Box::pin(tokio::time::sleep(PATIENCE))
            });
            if timer.as_mut().poll(context).is_pending() {
                return false;
            }
            self.timer = None;
            if self.ended < ENDED_MIN && !lacks_memory() {
                (self.weight, self.generation) = (0, self.generation + 1);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn fewer_of_a_crowd_wait_the_smaller_the_limit_is() {
        let waiting =
            |(connections, mib): (_, u64)| WEIGHT_MAX.checked_div(least_weight(connections, 2, mib << 20));
        let nodes = [(100, 64), (2000, 64), (2000, 1024), (2000, 4096), (2000, 0)];
        assert_eq!(nodes.map(waiting), [None, Some(32), Some(256), None, None]);
    }

    #[tokio::test(start_paused = true)]
    async fn many_hold_others_up_only_while_they_end_quickly() {
        let (mut throng, context) = (Throng::default(), &mut Context::from_waker(Waker::noop()));
        let mut tickets: Vec<_> = (0..BATCHES_MIN).map(|_| throng.join(weight(1, 1 << 30))).collect();
        assert!(
            !throng.admits(context, || false)
                && throng.leave(&tickets.remove(0))
                && throng.admits(context, || false)
        );

        tickets.extend((0..64).map(|_| throng.join(weight(1000, 0))));
        assert!(!throng.admits(context, || false));
        for (ended, lacks_memory, is_stuck) in [(16, false, false), (0, true, false), (15, false, true)] {
            assert!(!tickets.drain(..ended).any(|ticket| throng.leave(&ticket)));
            tokio::time::sleep(2 * PATIENCE).await;
            assert_eq!(throng.admits(context, || lacks_memory), is_stuck);
        }
        assert!(!tickets.iter().any(|ticket| throng.leave(ticket)));
        assert_eq!(throng.weight, 0);
    }
}
