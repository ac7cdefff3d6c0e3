//! A signal to the one task of a connection.
//!
//! For: waking it from wherever it waits, without a place in a queue that would have to be taken and given back for
//! every read.
//! Not here: why it is woken (`client`).

use std::future::poll_fn;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use crate::executor::lock;

/// A signal that is given by anybody and taken by one task, in whatever places it waits.
#[derive(Default)]
pub(super) struct Wake {
    is_given: AtomicBool,
    /// The task that waits, or has waited: another one only when the connection has gone to another worker.
    task: Mutex<Option<Waker>>,
}

impl Wake {
    /// Gives it: the task takes it now, or when it waits next.
    pub fn give(&self) {
        self.is_given.store(true, Ordering::Release);
        let task = lock(&self.task).clone();
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Returns when it has been given since it was last taken. May be dropped at any time.
    pub async fn taken(&self) {
        self.wait(|| self.is_given.load(Ordering::Acquire) && self.is_given.swap(false, Ordering::AcqRel))
            .await;
    }

    /// Returns when `is_over` says so, which is asked whenever the signal is given; takes nothing. May be dropped at
    /// any time.
    pub async fn until(&self, is_over: impl Fn() -> bool) {
        self.wait(is_over).await;
    }

    async fn wait(&self, is_over: impl Fn() -> bool) {
        poll_fn(|context| {
            // Known before it is asked: who gives the signal after that finds the task.
            self.know(context);
            if is_over() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn know(&self, context: &Context<'_>) {
        let mut task = lock(&self.task);
        if !task.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
            *task = Some(context.waker().clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_signal_is_taken_once_whenever_it_was_given() {
        let wake = Arc::new(Wake::default());
        wake.give();
        wake.taken().await;
        let given = Arc::clone(&wake);
        let mut taken = std::pin::pin!(wake.taken());
        assert!(std::future::poll_fn(|context| Poll::Ready(taken.as_mut().poll(context).is_pending())).await);
        let giver = tokio::spawn(async move { given.give() });
        taken.await;
        giver.await.unwrap();
    }

    #[tokio::test]
    async fn who_waits_for_a_state_is_asked_although_another_takes_the_signal() {
        let (wake, state) = (Arc::new(Wake::default()), Arc::new(AtomicBool::new(false)));
        let (given, changed) = (Arc::clone(&wake), Arc::clone(&state));
        tokio::spawn(async move {
            changed.store(true, Ordering::Release);
            given.give();
        });
        let takes = async {
            loop {
                wake.taken().await;
            }
        };
        tokio::select! {
            biased;
            () = takes => unreachable!(),
            () = wake.until(|| state.load(Ordering::Acquire)) => {}
        }
    }
}
