//! Lines on their way to standard error, or wherever the log goes.
//!
//! For: nobody who logs waits for whoever reads: a thread of its own writes, and what it cannot write in time is lost.
//! Not here: what is logged, and how it looks.

use std::io::{self, ErrorKind, Write};
use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::executor::lock;

/// With so much waiting, bytes, what comes is lost.
const WAITING_MAX: usize = 1 << 20;

/// Until a reader that takes nothing is tried again.
const PAUSE: Duration = Duration::from_millis(10);

/// Takes whole lines, and never waits.
#[derive(Clone, Default)]
pub struct Lines(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    /// Lines that found no room since the last report.
    lost: u64,
    is_writing: bool,
}

impl Lines {
    /// They go to `output`; after lines were lost, `report` gets their number.
    ///
    /// # Errors
    /// If the system gives no thread.
    pub fn start(mut output: impl Write + Send + 'static, report: fn(u64)) -> io::Result<Self> {
        let lines = Self::default();
        let Self(shared) = lines.clone();
        std::thread::Builder::new().name("korum-log".into()).spawn(move || {
            let (mut text, mut lost, mut is_writable) = (Vec::new(), 0, true);
            loop {
                lost += shared.take(&mut text);
                // Nothing waits now, so the report finds room. Where nothing can be written it would only be lost too.
                if lost > 0 && is_writable {
                    report(mem::take(&mut lost));
                }
                let rest = write(&mut output, &text);
                lost += rest.iter().filter(|byte| **byte == b'\n').count() as u64;
                is_writable = rest.is_empty();
                // Whatever reads may wait for the next line for long.
                if lost > 0 && is_writable && shared.lock().waiting.is_empty() {
                    report(mem::take(&mut lost));
                }
            }
        })?;
        Ok(lines)
    }

    /// Waits until everything is written, but not for longer than that.
    pub fn finish(&self, patience: Duration) {
        let Self(shared) = self;
        let is_busy = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        drop(shared.changed.wait_timeout_while(shared.lock(), patience, is_busy));
    }
}

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Self(shared) = self;
        let mut state = shared.lock();
        if state.waiting.len() < WAITING_MAX {
            state.waiting.extend_from_slice(line);
            shared.changed.notify_all();
        } else {
            state.lost += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    /// What was taken before is written. Takes what waits, once there is something, and the number of lines that were lost.
    fn take(&self, text: &mut Vec<u8>) -> u64 {
        text.clear();
        let mut state = self.lock();
        state.is_writing = false;
        self.changed.notify_all();
        let is_idle = |state: &mut State| state.waiting.is_empty();
        let mut state = self.changed.wait_while(state, is_idle).unwrap_or_else(PoisonError::into_inner);
        mem::swap(text, &mut state.waiting);
        state.is_writing = true;
        mem::take(&mut state.lost)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// Writes as much as can be written, however long it takes, and gives back the rest.
fn write<'a>(output: &mut impl Write, text: &'a [u8]) -> &'a [u8] {
    let mut rest = text;
    while !rest.is_empty() {
        match output.write(rest) {
            Ok(0) => return rest,
            Ok(count) => rest = &rest[count..],
            // Some parents leave pipes that do not wait by themselves.
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(PAUSE),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return rest,
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(10);

    /// A reader that takes a piece when it is told to.
    struct Slow(Receiver<()>, SyncSender<Vec<u8>>);

    impl Write for Slow {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            self.0.recv().map_err(io::Error::other)?;
            self.1.send(text.to_vec()).map_err(io::Error::other)?;
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn nobody_waits_for_a_reader_that_takes_nothing_and_what_is_lost_is_counted() {
        static LOST: AtomicU64 = AtomicU64::new(0);
        let (reads, may_read) = sync_channel(100);
        let (written, arrived) = sync_channel(100);
        let report = |lost| {
            LOST.fetch_add(lost, SeqCst);
        };
        let mut lines = Lines::start(Slow(may_read, written), report).expect("a thread");
        let line = [b'x'; 1 << 10];
        // The writer holds one piece, as much again waits, and the rest finds no room.
        for _ in 0..4 * WAITING_MAX / line.len() {
            lines.write_all(&line).expect("a log takes everything");
        }
        for _ in 0..100 {
            reads.send(()).expect("the writer waits");
        }
        lines.finish(PATIENCE);
        let bytes: usize = arrived.try_iter().map(|text| text.len()).sum();
        assert!((WAITING_MAX..=2 * WAITING_MAX).contains(&bytes), "{bytes}");
        lines.write_all(b"the last\n").expect("a log takes everything");
        lines.finish(PATIENCE);
        assert_eq!(arrived.try_iter().collect::<Vec<_>>(), [b"the last\n"]);
        assert_eq!(LOST.load(SeqCst) as usize, (4 * WAITING_MAX - bytes) / line.len());
    }
}
