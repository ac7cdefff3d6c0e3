//! When is the next request due?
//!
//! For: a timer that is exact to some microseconds (`poll` alone waits for whole milliseconds), and the plan of a paced run.
//! Not here: what is sent.

use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

/// Requests that would be due within this time of each other are due together: a timer for each would be the load.
const TICK_NANOS: u64 = 200_000;

/// Rows of requests at even distances. A server that is late gets them all the same, and each counts from when it was due.
pub struct Pace {
    nanos_each: f64,
    /// So many are due together.
    row: u64,
    sent: u64,
    timer: OwnedFd,
}

impl Pace {
    /// So many each second, in rows of so many; `token` is what wakes up.
    pub fn new(rate: u64, row: usize, registry: &Registry, token: Token) -> std::io::Result<Self> {
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self { nanos_each: 1e9 / rate as f64, row: row as u64, sent: 0, timer })
    }

    /// When the next one is due, since the beginning.
    pub fn due(&self) -> u64 {
        let exact = ((self.sent - self.sent % self.row) as f64 * self.nanos_each) as u64;
        if self.nanos_each >= TICK_NANOS as f64 { exact } else { exact.next_multiple_of(TICK_NANOS) }
    }

    /// It was sent.
    pub fn advance(&mut self) {
        self.sent += 1;
    }

    /// Wakes up when the next one is due.
    pub fn arm(&self, now: u64) -> std::io::Result<()> {
        let wait = Duration::from_nanos(self.due().saturating_sub(now).max(1));
        let value = Timespec { tv_sec: wait.as_secs() as i64, tv_nsec: i64::from(wait.subsec_nanos()) as _ };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
        timerfd_settime(self.timer.as_fd(), TimerfdTimerFlags::empty(), &once)?;
        Ok(())
    }
}
