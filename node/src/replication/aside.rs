//! Frames that are applied on the thread that gives way.
//!
//! For: the large lane of one connection, applied in its order while the connection is read on; nothing behind a frame
//! that is refused.
//! Not here: what applying does, and the answers (`follow`).

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::executor::Executor;
use crate::store::limit::Coming;

/// Bytes of frames that wait behind the one at hand, at which the connection is read no further: several large values of
/// clients, and far more than the rebalancer sends before it is answered. The last frame may go beyond. The one at hand
/// does not count: a whole collection takes long, and the small lane would wait for it with the next write to its partition.
const BYTES_MAX: usize = 8 << 20;
/// The same, frames: all chunks that can be under way to a node, however short they are.
const FRAMES_MAX: usize = 4096;

/// The frames under way, each with an outcome `T`. Dropping it ends the work after the frame at hand.
pub struct Aside<T> {
    frames: mpsc::Sender<(Bytes, Option<Coming>)>,
    outcomes: mpsc::Receiver<Result<T, String>>,
    /// Lengths of the frames whose outcome is not known.
    under_way: VecDeque<usize>,
    bytes: usize,
}

impl<T: Send + 'static> Aside<T> {
    /// Begins with no frame; `apply` is called for one after the other, until it refuses one.
    pub fn begin<F>(executor: &Executor, apply: impl Fn(Bytes) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let (frames, mut waiting) = mpsc::channel(FRAMES_MAX);
        let (told, outcomes) = mpsc::channel(FRAMES_MAX);
        executor.spawn_aside(async move {
            while let Some((frame, coming)) = waiting.recv().await {
                drop(coming);
                let outcome = apply(frame).await;
                // What follows may say that a copy is complete, which without the refused frame it is not.
                let is_refused = outcome.is_err();
                if told.send(outcome).await.is_err() || is_refused {
                    return;
                }
            }
        });
        Self { frames, outcomes, under_way: VecDeque::new(), bytes: 0 }
    }

    /// Is the outcome of a frame not known?
    pub fn is_busy(&self) -> bool {
        !self.under_way.is_empty()
    }

    /// An outcome has to be waited for before the next frame.
    pub fn is_full(&self) -> bool {
        self.waiting_bytes() >= BYTES_MAX || self.under_way.len() >= FRAMES_MAX
    }

    /// Bytes of the frames behind the one at hand.
    pub fn waiting_bytes(&self) -> usize {
        self.bytes - self.under_way.front().unwrap_or(&0)
    }

    /// Takes a frame, if it is not full; `coming` counts for it until its turn.
    pub fn take(&mut self, frame: Bytes, coming: Option<Coming>) {
        self.under_way.push_back(frame.len());
        self.bytes += frame.len();
        // Nobody takes it behind a refused one, whose outcome comes first.
        let _ = self.frames.try_send((frame, coming));
    }

    /// The outcome of the next frame. Safe to cancel.
    ///
    /// # Errors
    /// Why the frame was refused; then nothing more comes.
    pub async fn applied(&mut self) -> Result<T, String> {
        let outcome = self.outcomes.recv().await;
        self.note_outcome();
        outcome.ok_or("this node is stopping")?
    }

    /// As [`Self::applied`], if it is known already.
    pub fn applied_already(&mut self) -> Option<Result<T, String>> {
        let outcome = self.outcomes.try_recv().ok()?;
        self.note_outcome();
        Some(outcome)
    }

    fn note_outcome(&mut self) {
        self.bytes -= self.under_way.pop_front().unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Keeps the frames that it applies, and refuses an empty one.
    fn keeping(executor: &Executor) -> (Aside<usize>, Arc<Mutex<Vec<Bytes>>>) {
        let kept = Arc::new(Mutex::new(Vec::new()));
        let keeper = Arc::clone(&kept);
        let aside = Aside::begin(executor, move |frame: Bytes| {
            let keeper = Arc::clone(&keeper);
            async move {
                if frame.is_empty() {
                    return Err("empty".to_owned());
                }
                let length = frame.len();
                keeper.lock().unwrap().push(frame);
                Ok(length)
            }
        });
        (aside, kept)
    }

    #[tokio::test]
    async fn nothing_behind_a_refused_frame_is_applied() {
        let executor = Executor::start(1, false).unwrap();
        let (mut aside, kept) = keeping(&executor);
        for frame in ["first", "", "behind"] {
            aside.take(Bytes::from_static(frame.as_bytes()), None);
        }
        assert_eq!(aside.applied().await, Ok(5));
        assert_eq!(aside.applied().await, Err("empty".to_owned()));
        // The work has ended, so nothing can come later.
        assert_eq!(aside.applied().await, Err("this node is stopping".to_owned()));
        assert_eq!(*kept.lock().unwrap(), ["first"]);
    }

    #[tokio::test]
    async fn bytes_that_wait_fill_it_and_short_frames_hardly() {
        let executor = Executor::start(1, false).unwrap();
        let (mut aside, _) = keeping(&executor);
        aside.take(vec![0; BYTES_MAX].into(), None);
        for _ in 0..1000 {
            aside.take(Bytes::from_static(b"short"), None);
        }
        assert!(!aside.is_full());
        aside.take(vec![0; BYTES_MAX].into(), None);
        assert!(aside.is_full());
        while aside.is_busy() {
            aside.applied().await.unwrap();
        }
        assert!(!aside.is_full());
    }
}
