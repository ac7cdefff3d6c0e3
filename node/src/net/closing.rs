//! The sockets of connections that have ended are closed a few at a time.
//!
//! For: the other clients of a worker when thousands leave together. Closing is two thirds of what that costs; left for
//! later, it does not stand before their requests.
//! Not here: all else that a connection had, which goes at once (`connection`, `clients`).
//!
//! Each new connection closes one of them first, so they take no descriptor beyond `maxclients`, and do not add up however
//! busy a worker is.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use super::socket::Socket;
use crate::executor::{lock, worker_number};

/// So many are closed in a turn: it takes as long as seeing a dozen others end.
const AT_ONCE: usize = 4;

/// The sockets of all workers that are still to be closed.
pub struct Closing<S = Socket>(Box<[Arc<Line<S>>]>);

#[repr(align(128))] // no line of a cache is shared with that of another worker
struct Line<S>(Mutex<VecDeque<S>>);

impl<S: Send + 'static> Closing<S> {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Arc::new(Line(Mutex::default()))).collect())
    }

    /// Has this worker close a socket, behind the tasks that are ready now.
    pub(super) fn add(&self, socket: S) {
        let line = &self.0[worker_number()];
        let is_first = {
            let mut sockets = lock(&line.0);
            sockets.push_back(socket);
            sockets.len() == 1
        };
        if is_first {
            // Nobody waits for the task: it ends with its line, or with the workers.
            tokio::spawn(Closer(Arc::clone(line)).run());
        }
    }

    /// A new connection has come.
    pub(super) fn make_way(&self) {
        drop(self.0.iter().find_map(|line| line.pop()));
    }
}

impl<S> Line<S> {
    fn pop(&self) -> Option<S> {
        lock(&self.0).pop_front()
    }
}

/// Works a line off. Dropping it closes what is left: the node may outlive its workers for as long as saving takes.
struct Closer<S>(Arc<Line<S>>);

impl<S> Closer<S> {
    async fn run(self) {
        while self.close(AT_ONCE) == AT_ONCE {
            tokio::task::yield_now().await;
        }
    }

    /// How many there were.
    fn close(&self, most: usize) -> usize {
        std::iter::from_fn(|| self.0.pop()).take(most).count()
    }
}

impl<S> Drop for Closer<S> {
    fn drop(&mut self) {
        self.close(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_few_are_closed_in_each_turn_and_one_for_each_that_comes() {
        let (closing, open) = (Closing::new(1), Arc::new(()));
        let left = || Arc::strong_count(&open) - 1;
        for _ in 0..2 {
            (0..100).for_each(|_| closing.add(Arc::clone(&open)));
            closing.make_way();
            let mut counts = vec![left()];
            while left() > 0 && counts.len() < 100 {
                tokio::task::yield_now().await;
                counts.push(left());
            }
            assert_eq!((counts[0], left()), (99, 0));
            assert!(counts.len() > 10, "{counts:?}");
        }
    }

    #[test]
    fn none_outlasts_its_worker() {
        let (closing, open) = (Closing::new(1), Arc::new(()));
        let worker = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        worker.block_on(async { (0..100).for_each(|_| closing.add(Arc::clone(&open))) });
        assert_eq!(Arc::strong_count(&open), 101);
        drop(worker);
        assert_eq!(Arc::strong_count(&open), 1);
    }
}
