//! The scripts and functions that run now.
//!
//! For: `SCRIPT KILL`, `FUNCTION KILL` and `STATS`, and which workers are held up.
//! Not here: how one notices that it is to end (`watch`).

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

use korum_protocol::resp::Args;
use smallvec::SmallVec;

use super::cache::THREADS;
use crate::env::Tick;
use crate::executor::lock;

/// A script that runs for longer keeps new connections away from its thread.
const SLOW: Duration = Duration::from_millis(10);
/// Arguments of a running function that are shown, and bytes of each.
const SHOWN_ARGUMENTS: usize = 32;
const SHOWN_BYTES: u8 = 128;

/// Those of a node; each thread writes only to its own part.
pub struct Runs {
    threads: Box<[OfThread]>,
    /// Grows with every `SCRIPT KILL`, and `FUNCTION KILL`: what began before it ends.
    kills: [AtomicU64; 2],
}

/// The part of a worker; other threads share the first one's.
#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
struct OfThread {
    /// Scripts, and functions, that run now.
    running: [AtomicU64; 2],
    /// When what runs on the worker began, 0 if nothing does.
    begun: AtomicU64,
    /// The functions that run now, each with its number, the oldest first.
    shown: Mutex<Vec<(u64, RunningFunction)>>,
    next: AtomicU64,
}

/// What runs and may be ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `EVAL` and kin.
    Script,
    /// `FCALL` and kin.
    Function,
}

/// A function that runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunningFunction {
    /// Its name.
    pub name: SmallVec<[u8; 32]>,
    /// Of its command, each behind a byte with its length.
    words: SmallVec<[u8; 256]>,
    /// Since when.
    pub since: Tick,
}

impl RunningFunction {
    fn new(name: &[u8], command: &[u8], arguments: Args<'_>, since: Tick) -> Self {
        let mut words = SmallVec::new();
        for word in std::iter::once(command).chain(arguments.iter().take(SHOWN_ARGUMENTS)) {
            let length = word.len().min(SHOWN_BYTES.into());
            words.push(length as u8);
            words.extend_from_slice(&word[..length]);
        }
        Self { name: SmallVec::from_slice(name), words, since }
    }

    /// The words of the command that called it, as far as they are shown.
    pub fn command(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.words[..];
        std::iter::from_fn(move || {
            let length = *rest.split_off_first()?;
            rest.split_off(..usize::from(length))
        })
    }
}

impl Default for Runs {
    fn default() -> Self {
        Self { threads: (0..THREADS).map(|_| OfThread::default()).collect(), kills: Default::default() }
    }
}

impl Runs {
    fn of_thread(&self, worker: usize) -> &OfThread {
        &self.threads[worker % THREADS]
    }

    /// Asks all of this kind that run now to end. False if none does.
    #[must_use]
    pub fn kill(&self, kind: Kind) -> bool {
        let is_any = self.threads.iter().any(|thread| thread.running[kind as usize].load(Acquire) > 0);
        self.kills[kind as usize].fetch_add(1, Relaxed);
        is_any
    }

    /// How often those of this kind were asked to end.
    #[must_use]
    pub fn kills(&self, kind: Kind) -> u64 {
        self.kills[kind as usize].load(Relaxed)
    }

    /// A script or function begins; it has ended when the guard is dropped. `worker`: whose thread it holds, if any.
    /// `function`: its name, and the command with its arguments. It has read [`Self::kills`] before, so it misses no
    /// kill that has seen it.
    #[must_use]
    pub fn begin(
        &self,
        kind: Kind,
        worker: Option<usize>,
        since: Tick,
        function: Option<(&[u8], &[u8], Args<'_>)>,
    ) -> Running<'_> {
        let thread = self.of_thread(worker.unwrap_or(0));
        thread.running[kind as usize].fetch_add(1, Release);
        let begun = worker.map(|_| &thread.begun);
        begun.inspect(|begun| begun.store(since.0, Relaxed));
        let number = thread.next.fetch_add(1, Relaxed);
        if let Some((name, command, words)) = function {
            lock(&thread.shown).push((number, RunningFunction::new(name, command, words, since)));
        }
        Running { thread, kind, number, begun }
    }

    /// Has a script or function been running for long on this worker thread?
    #[must_use]
    pub fn is_slow(&self, worker: usize, now: Tick) -> bool {
        let begun = self.of_thread(worker).begun.load(Relaxed);
        begun != 0 && now.since(Tick(begun)) > SLOW
    }

    /// The function that runs for the longest time.
    #[must_use]
    pub fn running_function(&self) -> Option<RunningFunction> {
        let oldest = |thread: &OfThread| lock(&thread.shown).first().map(|(_, function)| function.clone());
        self.threads.iter().filter_map(oldest).min_by_key(|function| function.since)
    }
}

/// A script or function that runs.
pub struct Running<'s> {
    thread: &'s OfThread,
    kind: Kind,
    number: u64,
    begun: Option<&'s AtomicU64>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.thread.running[self.kind as usize].fetch_sub(1, Relaxed);
        self.begun.inspect(|begun| begun.store(0, Relaxed));
        if self.kind == Kind::Function {
            lock(&self.thread.shown).retain(|(number, _)| *number != self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn only_what_runs_is_killed_and_only_of_its_kind() {
        let runs = Runs::default();
        assert!(!runs.kill(Kind::Script));
        let running = runs.begin(Kind::Script, Some(0), Tick(1), None);
        assert!(runs.kill(Kind::Script) && !runs.kill(Kind::Function));
        drop(running);
        assert!(!runs.kill(Kind::Script));
    }

    #[test]
    fn the_thread_of_a_slow_script_is_known() {
        let runs = Runs::default();
        let now = Tick(1);
        let running = runs.begin(Kind::Script, Some(0), now, None);
        assert!(!runs.is_slow(0, now) && runs.is_slow(0, now + 2 * SLOW));
        assert!(!runs.is_slow(1, now + 2 * SLOW));
        drop(running);
        assert!(!runs.is_slow(0, now + 2 * SLOW));
    }

    #[test]
    fn a_function_that_runs_is_shown() {
        let runs = Runs::default();
        let name = Bytes::from_static(b"f");
        let long = [b'x'; 2 * SHOWN_BYTES as usize];
        let ranges = std::iter::once(0..long.len()).collect::<Vec<_>>();
        let running =
            runs.begin(Kind::Function, None, Tick(1), Some((&name, b"FCALL", Args::new(&long, &ranges))));
        let shown = runs.running_function().unwrap();
        assert_eq!(shown.name[..], name);
        assert!(shown.command().eq([b"FCALL", &long[..SHOWN_BYTES.into()]]));
        drop(running);
        assert_eq!(runs.running_function(), None);
    }
}
