//! What the scheduler of the system tells.
//!
//! For: how long a thread has run and waited, and how long the processors of this process were idle.
//! Not here: what follows from that (`net::crew`). A simulation has one worker, and never asks.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::time::Duration;

use rustix::thread::{CpuSet, gettid, sched_getaffinity};

/// The unit of times in the files `stat` of `/proc`, on every Linux since 2.6 (`USER_HZ`, proc_stat(5)).
pub const TICK: Duration = Duration::from_millis(10);

/// A thread of this process.
#[derive(Debug)]
pub struct Thread {
    path: String,
}

/// What has become of the time of a thread so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Times {
    /// It had a processor.
    pub ran: Duration,
    /// It was ready, and others had the processor.
    pub waited: Duration,
}

impl Thread {
    /// The one that asks.
    #[must_use]
    pub fn current() -> Self {
        Self { path: format!("/proc/self/task/{}/schedstat", gettid().as_raw_nonzero()) }
    }

    /// `None` if it has ended, or the kernel does not count (`CONFIG_SCHED_INFO`).
    #[must_use]
    pub fn times(&self) -> Option<Times> {
        let text = fs::read_to_string(&self.path).ok()?;
        let mut nanos = text.split_ascii_whitespace().map(|word| word.parse().ok().map(Duration::from_nanos));
        Some(Times { ran: nanos.next()??, waited: nanos.next()?? })
    }
}

/// How long the processors that this thread may use have been idle, together. On a large machine asking takes a
/// millisecond.
#[must_use]
pub fn idle() -> Option<Duration> {
    let allowed = sched_getaffinity(None).ok()?;
    let lines = BufReader::new(File::open("/proc/stat").ok()?).lines().map_while(Result::ok);
    idle_of(lines, |number| number < CpuSet::MAX_CPU && allowed.is_set(number))
}

/// Lines are `cpuN user nice system idle iowait …`, behind one for all. Who waits for a disk needs no processor.
fn idle_of(lines: impl Iterator<Item = String>, is_allowed: impl Fn(usize) -> bool) -> Option<Duration> {
    let mut ticks = None;
    for line in lines.skip(1) {
        let Some(figures) = line.strip_prefix("cpu") else { break };
        let mut numbers = figures.split_ascii_whitespace().map(|word| word.parse::<u64>().ok());
        if is_allowed(numbers.next()?? as usize) {
            *ticks.get_or_insert(0) += numbers.nth(3)?? + numbers.next()??;
        }
    }
    Some(Duration::from_millis(ticks? * TICK.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processors_that_may_be_used_count() {
        let stat =
            "cpu  9 9 9 600 6 9\ncpu0 1 2 3 100 1 4\ncpu1 1 2 3 200 2 4\ncpu12 1 2 3 300 3 4\nintr 5 x";
        let idle = |text: &str| idle_of(text.lines().map(String::from), |number| number != 1);
        assert_eq!(idle(stat), Some(TICK * 404));
        assert_eq!(["cpu 1\ncpu0 1 2 3", "cpu 1\ncpu1 1 2 3 4 5"].map(idle), [None; 2]);
    }

    #[test]
    fn a_thread_is_known_to_others_while_it_lives() {
        let (clock, this) = (crate::env::Clock::system(), Thread::current());
        while clock.thread_time() < 2 * TICK {}
        let times = std::thread::spawn(move || this.times()).join().unwrap();
        assert!(times.is_some_and(|times| times.ran >= TICK), "{times:?}");
        assert!(idle().is_some());
    }
}
