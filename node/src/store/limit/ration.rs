//! Short writes are slowed down while far too much is resident.
//!
//! For: workers that leave gaps faster than one thread closes them (`gather`), as when entries of another size replace all
//! others. A few writes notice nothing, and none is stopped: it may be something else that takes the memory.
//! Not here: long values, which wait (`swell`), when resident memory is looked at (`watch`).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use super::swell::PATIENCE;
use crate::env::Tick;
use crate::store::allocator::SHORT_BYTES_MAX;

/// Above the limit by this part of it is far too much: more than long values wait for, and a look or two below the tenth.
const OVER_PART: u64 = 18;
/// The part of the limit that may be written between two looks then: a tenth of it in a second.
const WRITTEN_PART: u64 = 1024;
/// And so many bytes under any limit.
const WRITTEN_BYTES_MIN: u64 = 64 << 10;
/// An allocation that grows is made anew, and takes about so many times what it has grown by (`allocator::fitting`).
const MOVED_TIMES: usize = 8;
const UNBOUNDED: i64 = i64::MAX;

/// What may be written until the next look.
pub struct Ration {
    /// Bytes; the last write may go beyond. Workers only read it while it is [`UNBOUNDED`].
    left: AtomicI64,
    /// When a look last found less than far too much; a [`Tick`].
    at_ease: AtomicU64,
}

impl Ration {
    pub(super) fn new() -> Self {
        Self { left: AtomicI64::new(UNBOUNDED), at_ease: AtomicU64::new(0) }
    }

    /// So many bytes are resident, or reserved for buffers. True if writes may be waiting for this.
    pub(super) fn renew(&self, resident: u64, limit: u64, now: Tick) -> bool {
        let is_over = limit > 0 && resident.saturating_sub(limit) > limit / OVER_PART;
        if !is_over {
            self.at_ease.store(now.0, Relaxed);
        }
        let is_on = is_over && now.since(Tick(self.at_ease.load(Relaxed))) < PATIENCE;
        let left = if is_on { (limit / WRITTEN_PART).max(WRITTEN_BYTES_MIN) as i64 } else { UNBOUNDED };
        self.left.swap(left, Relaxed) <= 0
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
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_little_is_written_between_two_looks_while_far_too_much_is_resident_but_not_for_long() {
        let (ration, limit) = (Ration::new(), 100 << 20);
        let look = |mib: u64, after| {
            let wakes = ration.renew(mib << 20, limit, Tick(1) + after);
            (wakes, (0..1000).filter(|_| ration.take(1 << 10)).count())
        };
        assert_eq!(look(105, Duration::ZERO), (false, 1000));
        assert_eq!(look(107, PATIENCE / 4), (false, 100));
        assert_eq!(look(107, PATIENCE / 2), (true, 100));
        assert_eq!(look(107, PATIENCE), (true, 1000), "it is something else");
        assert_eq!(look(105, 2 * PATIENCE), (false, 1000));
        assert_eq!(look(107, 2 * PATIENCE), (false, 100));
        ration.renew(107 << 20, limit, Tick(1) + 2 * PATIENCE);
        (0..25).for_each(|_| ration.note_growth(512));
        assert!(!ration.take(1), "25 collections of 4 KiB have moved");
    }
}
