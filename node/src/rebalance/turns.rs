//! Do the workers get round to their tasks?
//!
//! For: knowing that one is held, by whatever: a script, a long transaction, the lock of a partition.
//! Not here: what that means for the peers whose links it reads (`silence`).

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::env::Tick;
use crate::executor::Executor;

/// For each worker, when it was last asked to take a turn, and what ends when it has.
#[derive(Default)]
pub struct Turns(HashMap<usize, (Tick, oneshot::Receiver<()>)>);

impl Turns {
    /// For how long a worker has owed a turn, in which it looks at its sockets. One that owes none is asked for the next.
    pub fn owed(&mut self, executor: &Executor, worker: usize, now: Tick) -> Duration {
        if let Some((asked, taken)) = self.0.get_mut(&worker)
            && taken.try_recv() == Err(TryRecvError::Empty)
        {
            return now.since(*asked);
        }
        let (turn, taken) = oneshot::channel();
        executor.spawn_on(worker, async move {
            tokio::task::yield_now().await;
            drop(turn);
        });
        self.0.insert(worker, (now, taken));
        Duration::ZERO
    }
}
