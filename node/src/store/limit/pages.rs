//! Pages of 2 MiB, only while the node grows and is far from its limit.
//!
//! For: keeping what was given back to the system from becoming resident again. Linux makes a whole large page of any of
//! which a little is used (`khugepaged`), also in a process that does nothing. Those that exist stay.
//! Not here: giving memory back (`allocator`), when it is looked at (`watch`).

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// Far from the limit is so many bytes below it: what can be written between two looks.
const FAR_BYTES: u64 = 128 << 20;
/// A node has shrunk when this part of the most that it had is gone.
const SHRUNK_PART: u64 = 16;

pub(super) struct LargePages {
    /// Whoever started the process has not turned them off.
    are_allowed: bool,
    /// The most that short allocations have taken, bytes; long ones never have large pages.
    short_peak: u64,
}

impl LargePages {
    pub(super) fn new() -> Self {
        Self {
            are_allowed: !cfg!(feature = "sim") && transparent_huge_pages_are_disabled() == Ok(false),
            short_peak: 0,
        }
    }

    /// Turns them on or off. All figures are bytes: of data in short allocations, resident, and the limit, 0 being none.
    pub(super) fn follow(&mut self, short: u64, resident: u64, limit: u64) {
        if self.are_allowed {
            self.are_allowed =
                disable_transparent_huge_pages(!self.are_wanted(short, resident, limit)).is_ok();
        }
    }

    fn are_wanted(&mut self, short: u64, resident: u64, limit: u64) -> bool {
        self.short_peak = self.short_peak.max(short);
        let gone = self.short_peak - short;
        gone <= self.short_peak / SHRUNK_PART && (limit == 0 || resident + FAR_BYTES < limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_near_the_limit_nor_until_what_was_given_back_is_needed_again() {
        let (mut pages, much) = (LargePages::new(), 1 << 30);
        assert!(pages.are_wanted(much, much, 0) && pages.are_wanted(much, much, 2 * much));
        assert!(!pages.are_wanted(much, much, much + FAR_BYTES));
        assert!(!pages.are_wanted(much / 2, much / 2, 0));
        assert!(pages.are_wanted(much - 1, much, 0));
    }
}
