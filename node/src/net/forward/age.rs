//! Which requests have been on their way for too long?
//!
//! For: not running a write that a stalled link delivers after its client was told `UNKNOWN`: it would undo what that client,
//! or another, has written since. The sender stamps its connection with its own clock, and the receiver compares each stamp
//! with the quickest one; so no clocks need to agree. Pure: moments in, yes or no out.
//! Not here: what becomes of a late request (`requests`, `waiting`).

use std::time::Duration;

use bytes::Buf;

use crate::config::transfer_time;
use crate::env::Tick;

/// A stamp stands for the frames of a twentieth of `request-timeout`.
const STAMP_PART: u32 = 20;
/// These may begin until a fifth of it is left: their clients have waited a moment before they were sent.
const LEFT_PART: u32 = 5;
/// Two clocks part by a thousandth at most: NTP slews each by up to 500 ppm.
const DRIFT_PART: i128 = 1000;
/// By so much the sender may have opened the connection after it was accepted, until a stamp shows less.
const FIRST_LEAD_US: i128 = 1_000_000;
/// What a stall has held is read within moments; requests that stay late for so long have another cause.
const LATE_US_MAX: i128 = 5_000_000;

/// The sending end.
pub(super) struct Stamps {
    opened: Tick,
    /// The moment of the last one, and its timeout.
    last: Option<(Tick, Duration)>,
}

impl Stamps {
    pub(super) fn new(opened: Tick) -> Self {
        Self { opened, last: None }
    }

    /// The body of the frame, if any, that has to stand before one that was `sent` then, and is given up after `timeout`.
    pub(super) fn due(&mut self, sent: Tick, timeout: Duration) -> Option<[[u8; 8]; 2]> {
        let is_near = |last: Tick| sent.since(last).max(last.since(sent)) < timeout / STAMP_PART;
        if self.last.is_some_and(|(last, of)| of == timeout && is_near(last)) {
            return None;
        }
        self.last = Some((sent, timeout));
        let life = timeout - timeout / LEFT_PART;
        Some([sent.since(self.opened), life].map(|time| (time.as_micros() as u64).to_be_bytes()))
    }
}

/// The receiving end. Moments are counted from when the connection was accepted.
pub(super) struct Ages {
    accepted: Tick,
    /// When the last stamp came.
    heard_us: i128,
    /// By how much this clock is ahead of a stamp that has not waited anywhere.
    lead_us: i128,
    /// Until when what follows the last stamp may begin; an earlier release sends none.
    until_us: i128,
    /// Since when a request has been late, and no stamp in time.
    late_since_us: Option<i128>,
}

impl Ages {
    pub(super) fn new(accepted: Tick) -> Self {
        Self { accepted, heard_us: 0, lead_us: FIRST_LEAD_US, until_us: i128::MAX, late_since_us: None }
    }

    /// Takes a stamp that has come `now`.
    ///
    /// # Errors
    /// When it is malformed.
    pub(super) fn note(&mut self, mut stamp: &[u8], now: Tick) -> Result<(), &'static str> {
        let mut next = || stamp.try_get_u64().map(i128::from).or(Err("a malformed stamp"));
        let (sent_us, life_us, now_us) = (next()?, next()?, self.micros(now));
        self.lead_us = (now_us - sent_us).min(self.lead_us + (now_us - self.heard_us) / DRIFT_PART);
        (self.heard_us, self.until_us) = (now_us, sent_us + self.lead_us + life_us);
        self.late_since_us.take_if(|_| now_us <= self.until_us);
        Ok(())
    }

    /// Takes a frame of requests of so many `bytes`. True if its sender has given it up by `now`, or is about to.
    pub(super) fn comes_late(&mut self, bytes: usize, now: Tick) -> bool {
        let now_us = self.micros(now);
        let is_late = now_us - transfer_time(bytes).as_micros() as i128 > self.until_us;
        self.late_since_us = self.late_since_us.or(is_late.then_some(now_us));
        is_late
    }

    /// Does nothing come in time any more? The sender's clock may have stood still, which only a new connection puts right.
    pub(super) fn stays_late(&self) -> bool {
        self.late_since_us.is_some_and(|since_us| self.heard_us - since_us > LATE_US_MAX)
    }

    fn micros(&self, now: Tick) -> i128 {
        now.since(self.accepted).as_micros() as i128
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Both ends, of which the receiver's clock shows an hour more.
    struct Ends(Stamps, Ages);

    fn at(ms: u64) -> Tick {
        Tick(0) + Duration::from_millis(ms)
    }

    const HOUR: u64 = 3_600_000;

    impl Ends {
        fn new() -> Self {
            let mut ends = Self(Stamps::new(at(0)), Ages::new(at(HOUR)));
            assert!(!ends.is_late(0, 0));
            ends
        }

        /// Is a short frame late that is `sent` by the one clock and has `come` by the other, ms?
        fn is_late(&mut self, sent: u64, come: u64) -> bool {
            if let Some(stamp) = self.0.due(at(sent), Duration::from_secs(5)) {
                self.1.note(stamp.as_flattened(), at(HOUR + come)).expect("a stamp");
            }
            self.1.comes_late(100, at(HOUR + come))
        }
    }

    #[test]
    fn what_a_stall_has_held_is_late_and_what_follows_is_not() {
        let mut ends = Ends::new();
        let frames = [(100, 5000), (900, 5000), (1300, 5000), (5000, 5001), (15_000, 20_000)];
        assert_eq!(frames.map(|(sent, come)| ends.is_late(sent, come)), [true, true, false, false, true]);
        assert!(!ends.1.comes_late(64 << 20, at(HOUR + 20_000)), "a long value has more time");
        assert!(!ends.1.stays_late());
    }

    #[test]
    fn what_has_waited_to_be_written_is_late_also_behind_a_fresh_stamp() {
        let mut ends = Ends::new();
        assert_eq!([6000, 1000, 6000].map(|sent| ends.is_late(sent, 6000)), [false, true, false]);
    }

    #[test]
    fn behind_a_clock_that_has_stood_still_all_stays_late() {
        let mut ends = Ends::new();
        let stays_late = |sent| ends.is_late(sent, sent + HOUR) && ends.1.stays_late();
        assert_eq!([1000, 3000, 5000, 7000].map(stays_late), [false, false, false, true]);
    }

    #[test]
    fn another_timeout_is_told_at_once() {
        let mut stamps = Stamps::new(at(0));
        let are_due =
            [1, 1, 3600, 3600].map(|timeout| stamps.due(at(1), Duration::from_secs(timeout)).is_some());
        assert_eq!(are_due, [true, false, true, false]);
    }

    #[test]
    fn nothing_of_a_peer_without_stamps_is_late() {
        assert!(!Ages::new(at(0)).comes_late(0, at(HOUR)));
    }

    proptest! {
        #[test]
        fn clocks_that_drift_for_a_day_make_nothing_late_and_hide_no_stall(ppm in -900_i64..900) {
            let (mut ends, day) = (Ends::new(), 24 * HOUR);
            let by_the_other = |ms: u64| ms.saturating_add_signed(ms as i64 * ppm / 1_000_000);
            for sent in (0..day).step_by(20_000) {
                prop_assert!(!ends.is_late(sent, by_the_other(sent)));
            }
            prop_assert!(ends.is_late(day, by_the_other(day + 4100)));
        }

        #[test]
        fn no_stamp_panics(stamps in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5)) {
            let mut ages = Ages::new(at(0));
            for stamp in stamps {
                prop_assert!(ages.note(&stamp, at(1)).is_err() || stamp.len() >= 16);
            }
        }
    }
}
