//! Long values wait while too much is resident.
//!
//! For: long values that come behind many short ones. What short ones leave when they go is scattered, and takes some
//! hundredths of a second to be given back (`gather`); long ones could be written far above the limit meanwhile.
//! Evicting a megabyte of short entries may open five of slabs before the next look, so these count as they are opened.
//! Where there are no such gaps it is buffers, and those of middling values go when these are written: they wait later then.
//! Not here: what is used, and room for that (`limit`, `here`).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::overhead::of_buffers;
use crate::env::Tick;
use crate::store::allocator::known_bytes;

/// By this part of the limit more may be resident.
const OVER_PART: u64 = 24;
/// Nothing waits for longer: then it is something else that takes the memory.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);
/// After a wait in vain so many bytes more may be resident at least, and for so long. Under a small limit, what many
/// connections take unseen is more than its part, and write after write would wait for that.
const OVER_EXCUSED: u64 = 10 << 20;
const EXCUSE: Duration = Duration::from_secs(10);
/// A value of up to so many bytes is middling: as a rule it is resident before anybody could hold it back.
pub const MIDDLING_BYTES_MAX: u64 = 64 << 10;
/// For an [`EXCUSE`] after no gaps were found, those are written until so many tenths of the room for buffers are taken.
const MIDDLING_TENTHS: u64 = 8;
/// Gaps are worth waiting for if closing them gives back this part of the limit.
const GAPS_PART: u64 = 96;
/// While long values lack room, buffers may take this part of the limit before keys go for them: half of [`OVER_PART`].
const BUFFERS_PART: u64 = 2 * OVER_PART;

/// What is resident now, as far as that is known.
#[derive(Default)]
pub(super) struct Swell {
    /// At the last look, beside [what is known](known_bytes) at any time, bytes. Below 0 where slabs have less memory
    /// than they count for.
    rest: AtomicI64,
    /// When that was.
    looked: AtomicU64,
    /// Of middling writes, and of longer ones: each kind has its own patience, since the first may have room alone.
    waits: [Wait; 2],
    /// When a wait was last in vain; 0 if that is long ago.
    in_vain: AtomicU64,
    /// When too much was last found to be resident without gaps; 0 if that is long ago, or there have been some since.
    gapless: AtomicU64,
    /// The look behind which a write last had too little spare; 0 if that is long ago.
    lacked: AtomicU64,
}

/// Writes that do not fit.
#[derive(Default)]
struct Wait {
    /// Since when; 0 if there are none.
    since: AtomicU64,
    /// The longest since then, bytes.
    longest: AtomicU64,
}

impl Swell {
    /// So many bytes are resident, or reserved for buffers; a `limit` of 0 is none.
    pub(super) fn note(&self, resident: u64, limit: u64, now: Tick) {
        self.rest.store(resident.cast_signed().saturating_sub_unsigned(known_bytes()), Relaxed);
        self.looked.store(now.0, Relaxed);
        for wait in self.waits.iter().filter(|wait| now.since(Tick(wait.since.load(Relaxed))) >= 2 * PATIENCE)
        {
            // It was let in by now, though there may never be room for it. What middling values get is no such room.
            wait.longest.fetch_min(MIDDLING_BYTES_MAX + 1, Relaxed);
        }
        for excuse in [&self.in_vain, &self.gapless, &self.lacked] {
            if limit == 0 || now.since(Tick(excuse.load(Relaxed))) >= EXCUSE {
                excuse.store(0, Relaxed);
            }
        }
        self.end_if_over(limit);
    }

    /// Closing the gaps among short allocations has given back so many bytes; 0 also if nobody will try.
    pub(super) fn note_closed(&self, bytes: u64, limit: u64, now: Tick) {
        if bytes >= limit / GAPS_PART {
            self.gapless.store(0, Relaxed);
        } else if self.spare(limit) <= MIDDLING_BYTES_MAX {
            self.gapless.store(now.0, Relaxed);
        }
    }

    /// Are middling values written even if nothing is [spare](Self::spare)?
    pub(super) fn takes_middling(&self, limit: u64) -> bool {
        self.gapless.load(Relaxed) != 0
            && self.resident().saturating_sub(limit) < of_buffers(limit, MIDDLING_TENTHS)
    }

    /// The most bytes of buffers for replies that push no data out: beside more, long values would wait again and again.
    pub(super) fn buffers_max(&self, limit: u64) -> u64 {
        if self.lacked.load(Relaxed) == 0 { u64::MAX } else { limit / BUFFERS_PART }
    }

    /// So much more may be resident, bytes.
    pub(super) fn spare(&self, limit: u64) -> u64 {
        let excused = if self.in_vain.load(Relaxed) == 0 { 0 } else { OVER_EXCUSED };
        limit.saturating_add(excused.max(limit / OVER_PART)).saturating_sub(self.resident())
    }

    /// Is half of what may usually be resident above the limit taken?
    pub(super) fn is_near(&self, limit: u64) -> bool {
        self.resident().saturating_sub(limit) > limit / OVER_PART / 2
    }

    fn resident(&self) -> u64 {
        self.rest.load(Relaxed).saturating_add_unsigned(known_bytes()).max(0).cast_unsigned()
    }

    /// When the later of the two waits began; 0 if there is none.
    fn since(&self) -> u64 {
        self.waits.iter().fold(0, |since, wait| since.max(wait.since.load(Relaxed)))
    }

    /// Has a write waited that does not fit yet?
    pub(super) fn is_felt(&self) -> bool {
        self.since() != 0
    }

    /// Have writes begun to wait since the last look? Gaps are closed, and memory is given back, only behind one.
    pub(super) fn is_look_due(&self) -> bool {
        self.since() > self.looked.load(Relaxed)
    }

    /// Do such writes still wait?
    pub(super) fn is_patient(&self, now: impl FnOnce() -> Tick) -> bool {
        self.is_felt() && now().since(Tick(self.since())) < PATIENCE
    }

    fn fits(&self, bytes: u64, limit: u64) -> bool {
        bytes < self.spare(limit) || bytes <= MIDDLING_BYTES_MAX && self.takes_middling(limit)
    }

    /// Patience begins anew only when all of a kind that wait have room: else shorter writes would keep a longer one waiting.
    fn end_if_over(&self, limit: u64) {
        for Wait { since, longest } in &self.waits {
            if since.load(Relaxed) != 0 && (limit == 0 || self.fits(longest.load(Relaxed), limit)) {
                since.store(0, Relaxed);
                longest.store(0, Relaxed);
            }
        }
    }

    /// Has a long write of so many bytes to wait? So many of them are `resident` now, and will not be while it waits.
    pub(super) fn holds_up(
        &self,
        bytes: usize,
        resident: usize,
        limit: u64,
        now: impl FnOnce() -> Tick,
    ) -> bool {
        let (bytes, more) = (bytes as u64, bytes.saturating_sub(resident) as u64);
        if more >= self.spare(limit) {
            self.lacked.store(self.looked.load(Relaxed), Relaxed);
        }
        if self.fits(more, limit) {
            self.end_if_over(limit);
            return false;
        }
        let (wait, now) = (&self.waits[usize::from(bytes > MIDDLING_BYTES_MAX)], now());
        wait.longest.fetch_max(bytes, Relaxed);
        let since = match wait.since.load(Relaxed) {
            0 => now,
            since => Tick(since),
        };
        wait.since.store(since.0, Relaxed);
        let is_in_vain = now.since(since) >= PATIENCE;
        if is_in_vain {
            self.in_vain.store(now.0, Relaxed);
        }
        !is_in_vain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_wait_for_a_while_when_too_much_is_resident() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let long = 1 << 20;
        let holds_up = |bytes, after| swell.holds_up(bytes, 0, limit, || start + after);
        swell.note(limit, limit, start);
        assert!(!holds_up(long, Duration::ZERO) && !swell.is_felt());
        swell.note(2 * limit, limit, start);
        assert!(holds_up(long, Duration::ZERO) && holds_up(long, PATIENCE / 2));
        assert!(swell.is_felt());
        assert!(!holds_up(long, PATIENCE) && !holds_up(long, 9 * PATIENCE), "it is something else");
        swell.note(limit, limit, start + 10 * PATIENCE);
        swell.note(2 * limit, limit, start + 11 * PATIENCE);
        assert!(holds_up(long, 11 * PATIENCE), "another time, with no write in between");
    }

    #[test]
    fn under_a_small_limit_a_little_that_was_waited_for_in_vain_is_not_waited_for_again_soon() {
        let (swell, limit, start) = (Swell::default(), 64 << 20, Tick(1));
        let holds_up = |over_mib: u64, after| {
            swell.note(limit + (over_mib << 20), limit, start + after);
            swell.holds_up(1 << 20, 0, limit, || start + after)
        };
        assert!(holds_up(3, Duration::ZERO) && !holds_up(3, PATIENCE));
        assert!(!holds_up(0, 2 * PATIENCE) && !holds_up(3, 3 * PATIENCE));
        assert!(holds_up(12, 4 * PATIENCE), "much is");
        assert!(!holds_up(0, 5 * PATIENCE) && holds_up(3, PATIENCE + EXCUSE));
    }

    #[test]
    fn middling_values_wait_for_gaps_and_not_for_a_few_buffers() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let wait = |percent: u64, after| {
            swell.note(limit / 100 * percent, limit, start + after);
            [10_000, 1 << 20].map(|bytes| !swell.fits(bytes, limit))
        };
        wait(100, Duration::ZERO);
        swell.note_closed(0, limit, start);
        assert_eq!(wait(106, Duration::ZERO), [true, true], "nothing is known of what has come since");
        swell.note_closed(1 << 20, limit, start);
        assert_eq!([106, 109].map(|percent| wait(percent, PATIENCE)), [[false, true], [true, true]]);
        assert_eq!(wait(106, EXCUSE), [true, true]);
        swell.note_closed(0, limit, start + EXCUSE);
        assert_eq!(wait(106, EXCUSE), [false, true]);
        swell.note_closed(limit / 50, limit, start + EXCUSE);
        assert_eq!(wait(106, EXCUSE), [true, true]);
    }

    #[test]
    fn a_longer_value_waits_once_for_buffers_that_stay_and_middling_ones_keep_their_patience() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let waits = Vec::from_iter((0..6).map(|step| {
            let now = start + step * PATIENCE;
            swell.note(limit / 100 * 106, limit, now);
            swell.note_closed(0, limit, now);
            swell.holds_up(1 << 20, 0, limit, || now)
        }));
        assert_eq!(waits, [true, false, false, false, false, false]);
        swell.note(limit / 100 * 109, limit, start + 6 * PATIENCE);
        assert!(swell.holds_up(10_000, 0, limit, || start + 6 * PATIENCE));
    }

    #[test]
    fn all_is_forgotten_when_the_limit_is_lifted() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        swell.note(2 * limit, limit, start);
        assert!(swell.holds_up(1 << 20, 0, limit, || start));
        swell.note(2 * limit, 0, start);
        assert!(!swell.is_felt() && swell.buffers_max(0) == u64::MAX);
    }

    #[test]
    fn buffers_get_less_room_for_a_while_when_a_value_has_lacked_it() {
        let (swell, limit, start) = (Swell::default(), 48 << 30, Tick(1));
        swell.note(2 * limit, limit, start);
        assert_eq!(swell.buffers_max(limit), u64::MAX, "nothing is written");
        swell.holds_up(1 << 20, 0, limit, || start);
        assert_eq!(swell.buffers_max(limit), 1 << 30);
        swell.note(2 * limit, limit, start + EXCUSE);
        assert_eq!(swell.buffers_max(limit), u64::MAX);
    }

    #[test]
    fn the_first_that_waits_asks_for_a_look_and_the_others_do_not() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let is_due_behind_write = |after| {
            assert!(swell.holds_up(1 << 20, 0, limit, || start + after));
            swell.is_look_due()
        };
        swell.note(2 * limit, limit, start);
        assert!(!swell.is_look_due() && is_due_behind_write(PATIENCE / 4));
        swell.note(2 * limit, limit, start + PATIENCE / 2);
        assert!(!is_due_behind_write(PATIENCE));
    }

    #[test]
    fn a_value_that_is_resident_needs_no_second_room() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let long = limit as usize / 4;
        swell.note(limit, limit, start);
        assert!(!swell.holds_up(long, long, limit, || start) && swell.holds_up(long, 0, limit, || start));
    }

    #[test]
    fn writes_that_fit_do_not_make_a_longer_one_wait_for_longer() {
        let (swell, limit, start) = (Swell::default(), 1 << 40, Tick(1));
        let holds_up = |bytes, after| swell.holds_up(bytes, 0, limit, || start + after);
        let too_long = limit as usize / 2;
        for after in [Duration::ZERO, PATIENCE / 2, PATIENCE] {
            swell.note(limit, limit, start + after);
            assert!(!holds_up(1 << 20, after));
            assert_eq!(holds_up(too_long, after), after < PATIENCE);
        }
        swell.note(limit, limit, start + 2 * PATIENCE);
        assert!(holds_up(too_long, 2 * PATIENCE), "the next one waits again");
    }
}
