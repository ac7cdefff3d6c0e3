//! Short writes are slowed down while far too much is resident.
//!
//! For: workers that leave gaps faster than one thread closes them (`gather`), as when entries of another size replace all
//! others. A few writes alone notice nothing, and none is stopped for long: it may be something else that takes the memory.
//! And a node that fills or evicts faster than it is looked at: it takes writes up to a mark, and then waits for the look.
//! Not here: long values, which wait (`swell`), when resident memory is looked at (`watch`).

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::swell::PATIENCE;
use crate::env::Tick;
use crate::store::allocator::SHORT_BYTES_MAX;

/// Above the limit by this part of it is far too much: more than long values wait for, and a look or two below the tenth.
const OVER_PART: u64 = 18;
/// By this part of the limit more may be resident.
const CEILING_PART: u64 = 10;
/// This part of what is left below that may be written between two looks: a round of `gather` takes seconds in a large node.
const WRITTEN_PART: u64 = 64;
/// And this part of the limit at least, or so many bytes.
const LEAST_PART: u64 = 4096;
const WRITTEN_BYTES_MIN: u64 = 64 << 10;
/// An allocation that grows is made anew, and takes about so many times what it has grown by (`allocator::roomy`).
const MOVED_TIMES: usize = 8;
/// Patience lasts so much longer while gaps are being closed and the ceiling is kept: well below the time of a request.
const PATIENCE_TIMES: u32 = 3;
/// Data that grows is taken to make so many times its bytes resident at most.
const RESIDENT_TIMES: u64 = 2;
/// What takes the place of evicted keys, so many times more: those leave gaps, and closing them opens slabs first.
const EVICTED_TIMES: u64 = 2;
const UNBOUNDED: i64 = i64::MAX;

/// What may be written until the next look.
pub struct Ration {
    /// Bytes; the last write may go beyond. Workers only read it while it is [`UNBOUNDED`].
    left: AtomicI64,
    /// The [intake](Self::intake) may grow up to so many bytes.
    mark: AtomicU64,
    /// Bytes that were evicted so far.
    evicted: AtomicU64,
    /// A write waits there.
    is_look_due: AtomicBool,
}

/// How much patience is spent since far too much has been resident.
#[derive(Default)]
pub(super) struct Strain {
    spent: Duration,
    looked: Tick,
}

impl Strain {
    /// So many bytes are resident, or reserved for buffers: how many may be written until the next look, if not any number.
    pub fn look(&mut self, resident: u64, limit: u64, now: Tick, is_gathering: bool) -> Option<u64> {
        let (over, passed) =
            (resident.saturating_sub(limit), now.since(std::mem::replace(&mut self.looked, now)));
        if limit == 0 || over <= limit / OVER_PART {
            self.spent = Duration::ZERO;
            return None;
        }
        let left = (limit / CEILING_PART).saturating_sub(over);
        self.spent += if is_gathering && left > 0 { passed / PATIENCE_TIMES } else { passed };
        (self.spent < PATIENCE)
            .then_some((left / WRITTEN_PART).max(limit / LEAST_PART).max(WRITTEN_BYTES_MIN))
    }
}

/// By how much the intake may grow until the next look, unless [`Strain`] decides; all in bytes.
pub(super) fn growth_max(resident: u64, limit: u64) -> Option<u64> {
    let over = resident.saturating_sub(limit);
    let bytes = limit.saturating_add(limit / CEILING_PART).saturating_sub(resident) / RESIDENT_TIMES;
    (limit > 0 && over <= limit / OVER_PART).then_some(bytes)
}

impl Ration {
    pub(super) fn new() -> Self {
        Self {
            left: AtomicI64::new(UNBOUNDED),
            mark: AtomicU64::new(u64::MAX),
            evicted: AtomicU64::new(0),
            is_look_due: AtomicBool::new(false),
        }
    }

    /// With what [`Strain::look`] has found. True if writes may be waiting for this.
    pub(super) fn renew(&self, bytes: Option<u64>) -> bool {
        self.left.swap(bytes.map_or(UNBOUNDED, |bytes| bytes as i64), Relaxed) <= 0
    }

    /// Keys of so many bytes were evicted.
    pub(super) fn note_evicted(&self, bytes: u64) {
        self.evicted.fetch_add(bytes, Relaxed);
    }

    /// What was taken in so far, with so many bytes of data. It grows in a full node too.
    fn intake(&self, data: u64) -> u64 {
        data + EVICTED_TIMES * self.evicted.load(Relaxed)
    }

    /// There are so many bytes of data, and so many `more` may be taken in. True if writes may be waiting for this.
    pub(super) fn move_mark(&self, data: u64, more: Option<u64>) -> bool {
        self.mark.store(more.map_or(u64::MAX, |more| self.intake(data).saturating_add(more)), Relaxed);
        self.is_look_due.swap(false, Relaxed)
    }

    /// Has a write to wait for a look, with so many bytes of data? Then that is due.
    pub(super) fn stops_at(&self, data: u64) -> bool {
        let is_beyond = self.intake(data) > self.mark.load(Relaxed);
        if is_beyond {
            self.is_look_due.store(true, Relaxed);
        }
        is_beyond
    }

    /// Does a write wait at the mark?
    pub(super) fn is_look_due(&self) -> bool {
        self.is_look_due.load(Relaxed)
    }

    /// Are writes slowed down?
    pub fn is_on(&self) -> bool {
        self.left.load(Relaxed) != UNBOUNDED
    }

    /// A write has taken so many bytes more than it had told, as one does for which a packed collection has to move.
    pub fn note_growth(&self, bytes: usize) {
        self.take(SHORT_BYTES_MAX.min(MOVED_TIMES * bytes));
    }

    /// May so many bytes be written now? Then they count.
    pub(super) fn take(&self, bytes: usize) -> bool {
        let less = |left| (1..UNBOUNDED).contains(&left).then(|| left - bytes as i64);
        matches!(self.left.fetch_update(Relaxed, Relaxed, less), Ok(_) | Err(UNBOUNDED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_is_written_the_more_is_resident_and_for_longer_while_gaps_are_being_closed() {
        let (mut strain, mut now) = (Strain::default(), Tick(1));
        let mut look = |mib: u64, is_gathering| {
            now = now + PATIENCE * 3 / 4;
            strain.look(mib << 20, 1000 << 20, now, is_gathering).map(|bytes| bytes >> 10)
        };
        assert_eq!(
            [1050, 1060, 1080, 1099, 1099].map(|mib| look(mib, true)),
            [None, Some(640), Some(320), Some(250), None]
        );
        assert_eq!(
            [1050, 1060, 1060].map(|mib| look(mib, false)),
            [None, Some(640), None],
            "it is something else"
        );
        assert_eq!(
            [1050, 1300, 1300].map(|mib| look(mib, true)),
            [None, Some(250), None],
            "the limit was lowered"
        );
    }

    #[test]
    fn a_node_that_fills_waits_for_a_look_half_way_to_the_ceiling() {
        assert_eq!([300, 1000, 1080].map(|resident| growth_max(resident, 1000)), [Some(400), Some(50), None]);
        assert_eq!(growth_max(0, 0), None);
        let ration = Ration::new();
        assert!(!ration.move_mark(10, Some(40)) && !ration.stops_at(50) && !ration.is_look_due());
        assert!(ration.stops_at(51) && ration.is_look_due());
        assert!(ration.move_mark(51, None) && !ration.stops_at(51) && !ration.is_look_due());
    }

    #[test]
    fn a_full_node_waits_for_a_look_by_what_it_has_evicted() {
        let ration = Ration::new();
        for _ in 0..2 {
            ration.move_mark(900, Some(50));
            ration.note_evicted(25);
            assert!(!ration.stops_at(900));
            ration.note_evicted(1);
            assert!(ration.stops_at(900));
        }
    }

    #[test]
    fn what_is_written_or_moved_uses_it_up() {
        let ration = Ration::new();
        let written = |bytes| (ration.renew(bytes), (0..1000).filter(|_| ration.take(1 << 10)).count());
        assert_eq!([Some(100 << 10), None].map(written), [(false, 100), (true, 1000)]);
        ration.renew(Some(100 << 10));
        (0..25).for_each(|_| ration.note_growth(512));
        assert!(!ration.take(1), "25 collections of 4 KiB have moved");
    }
}
