//! Pages of 2 MiB, only while the node is far from its limit, and grows or has given nothing back.
//!
//! For: keeping what was given back to the system from becoming resident again. Linux makes a whole large page of any of
//! which a little is used (`khugepaged`), also in a process that does nothing. Those that exist stay.
//! Not here: giving memory back (`allocator`), when it is looked at (`watch`).

use std::sync::LazyLock;

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

use crate::admin::process;
use crate::store::allocator::split_first_pages;

/// Far from the limit is so many bytes below it: what can be written between two looks.
const FAR_BYTES: u64 = 128 << 20;
/// Up to this limit there are none, bytes: few would be left in the full node, and they would have cost a thirtieth of its keys.
const SMALL_LIMIT_BYTES: u64 = 2 * FAR_BYTES;
/// A node has shrunk when this part of the most that it had is gone.
const SHRUNK_PART: u64 = 16;
/// It has given memory back when this part of the most that was resident is not any more.
const GIVEN_PART: u64 = 64;
/// It grows while so many bytes of data come between two looks.
const GROWTH_BYTES: u64 = 256 << 10;

/// Whoever started the process has not turned them off.
static ARE_ALLOWED: LazyLock<bool> =
    LazyLock::new(|| !cfg!(feature = "sim") && transparent_huge_pages_are_disabled() == Ok(false));

/// To be called before threads begin, with the limit in bytes. With large pages an empty node takes 18 MB more.
pub fn choose_pages(limit: u64) {
    LargePages::default().follow(0, 0, process::resident_bytes(), limit);
    if transparent_huge_pages_are_disabled() == Ok(true) {
        split_first_pages();
    }
}

#[derive(Default)]
pub(super) struct LargePages {
    /// The most that short allocations have taken, bytes; long ones never have large pages.
    short_peak: u64,
    /// The most that was resident beside long allocations, bytes.
    resident_peak: u64,
}

impl LargePages {
    /// Turns them on or off. All figures are bytes: of data, of long allocations, resident, and the limit, 0 being none.
    pub(super) fn follow(&mut self, data: u64, long: u64, resident: u64, limit: u64) {
        if *ARE_ALLOWED {
            // A system that refuses goes on as it was.
            let _ = disable_transparent_huge_pages(!self.are_wanted(data, long, resident, limit));
        }
    }

    fn are_wanted(&mut self, data: u64, long: u64, resident: u64, limit: u64) -> bool {
        let is_far = limit == 0 || limit > SMALL_LIMIT_BYTES && resident + FAR_BYTES < limit;
        let (short, resident) = (data.saturating_sub(long), resident.saturating_sub(long));
        let grows = short >= self.short_peak + GROWTH_BYTES;
        (self.short_peak, self.resident_peak) =
            (self.short_peak.max(short), self.resident_peak.max(resident));
        let has_shrunk = self.short_peak - short > self.short_peak / SHRUNK_PART;
        let has_given = self.resident_peak - resident > self.resident_peak / GIVEN_PART;
        is_far && (grows || !has_shrunk && !has_given)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_near_the_limit_nor_until_what_was_given_back_is_needed_again() {
        let (mut pages, much) = (LargePages::default(), 1 << 30);
        assert!(pages.are_wanted(much, 0, much, 0) && pages.are_wanted(much, 0, much, 2 * much));
        assert!(!pages.are_wanted(much, 0, much, much + FAR_BYTES));
        assert!(!pages.are_wanted(much / 2, 0, much / 2, 0));
        assert!(pages.are_wanted(much - 1, 0, much, 0));
    }

    #[test]
    fn never_under_a_small_limit() {
        let at_the_start = |mib: u64| LargePages::default().are_wanted(0, 0, 20 << 20, mib << 20);
        assert_eq!([0, 256, 512].map(at_the_start), [true, false, true]);
    }

    #[test]
    fn after_gaps_were_given_back_only_while_it_grows() {
        let (mut pages, much) = (LargePages::default(), 1 << 30);
        assert!(pages.are_wanted(much, 0, much + much / 4, 0));
        assert!(!pages.are_wanted(much, 0, much + much / 8, 0));
        assert!(pages.are_wanted(much + GROWTH_BYTES, 0, much + much / 8, 0));
        assert!(
            !pages.are_wanted(2 * much + GROWTH_BYTES, much, 2 * much + much / 8, 0),
            "long ones fill no gap"
        );
    }
}
