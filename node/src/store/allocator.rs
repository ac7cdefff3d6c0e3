//! Where memory comes from, what an allocation takes, and the allocator's housekeeping.
//!
//! For: the allocator of the process: mimalloc for short allocations, `space` for long ones, which mimalloc would put into
//! pages of 512 KiB, or into several of 64 KiB each, so that a third of a cache of web pages was lost. And memory that is
//! free and still resident: mimalloc takes back what other threads have freed of a thread's memory when the thread asks
//! for memory of the same size again, which after a time of growth it may never do.
//! Not here: when that is worth while (`limit`), pages that are nearly free (`gather`), the system's part (`pager`).

mod extents;
mod pager;
mod space;

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{mi_collect, mi_option_set, mi_option_t, mi_option_use_numa_nodes};
use mimalloc::MiMalloc;

pub use self::pager::{give_back, start_pager};
pub use self::space::keep_within;
use super::near::LINE_BYTES;

/// How long free pages are kept, ms. The crate has no name for this option, which comes before one that it names.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;
/// How many pages with gaps a thread keeps for itself, of each size (`page_max_reclaim` in mimalloc.h, version 3).
const PAGES_KEPT: mi_option_t = 41;
/// So many: enough that most of what a thread frees needs no atomic operation.
const PAGES_KEPT_MAX: std::ffi::c_long = 8;

/// Longer allocations have a space of their own, bytes: up to this length mimalloc fills its pages of 64 KiB with
/// them, or nearly.
pub const SHORT_BYTES_MAX: usize = 7 << 10;

/// The allocator of the process.
pub struct Allocator;

/// What is aligned to the lines of a cache is read by every request, and stays where there are large pages.
fn is_long(layout: Layout) -> bool {
    layout.size() > SHORT_BYTES_MAX && layout.align() < LINE_BYTES
}

#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
// SAFETY: both allocators give memory that is nobody's, and a place tells from which one it is.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_long(layout)
            && let Some(place) = space::take(layout.size())
        {
            return place;
        }
        // SAFETY: as the caller says.
        pager::note(unsafe { MiMalloc.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_long(layout)
            && let Some(place) = space::take(layout.size())
        {
            // SAFETY: so many bytes were taken.
            unsafe { place.write_bytes(0, layout.size()) };
            return place;
        }
        // SAFETY: as the caller says.
        pager::note(unsafe { MiMalloc.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        if is_long(layout) && space::holds(place) {
            space::give(place, layout.size());
        } else {
            // SAFETY: as the caller says; what is not from the space is from there.
            unsafe { MiMalloc.dealloc(place, layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, place: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: as the caller says.
        let wanted = unsafe { Layout::from_size_align_unchecked(bytes, layout.align()) };
        let is_held = is_long(layout) && space::holds(place);
        // mimalloc would keep all of what shrinks by less than half, and nobody would count that.
        if !is_held && !is_long(wanted) && fitting(bytes) >= fitting(layout.size()) {
            // SAFETY: as the caller says; what is not from the space is from there.
            return pager::note(unsafe { MiMalloc.realloc(place, layout, bytes) }, bytes);
        }
        if is_held && is_long(wanted) && space::resize(place, layout.size(), bytes) {
            return place;
        }
        // SAFETY: both places have as many bytes as are copied, and the old one is as the caller says.
        unsafe {
            let moved = self.alloc(wanted);
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(place, layout.size().min(bytes));
                self.dealloc(place, layout);
            }
            moved
        }
    }
}

/// What an allocation of so many bytes takes, which is the next size of which nothing is lost: a multiple of 16, in four
/// steps from one power of two to the next; whole KiB for long ones.
#[must_use]
#[inline]
pub fn fitting(bytes: usize) -> usize {
    let step: usize = match bytes {
        0..=64 => 16,
        65..=SHORT_BYTES_MAX => 1 << ((bytes - 1).ilog2() - 2),
        _ => space::UNIT_BYTES,
    };
    // Steps are powers of two, and dividing takes long.
    (bytes + step - 1) & !(step - 1)
}

/// What all long allocations take, bytes.
#[must_use]
pub fn long_bytes() -> u64 {
    space::taken() as u64
}

/// What is kept free for long allocations, and may be resident, bytes.
#[must_use]
pub fn kept_bytes() -> u64 {
    space::kept() as u64
}

/// Takes back what is free of this thread's memory, and has whole pages given to the system.
#[expect(
    unsafe_code,
    reason = "a call without arguments that mean anything, for which no crate has a safe face"
)]
pub fn tidy() {
    // SAFETY: it may be called at any time on any thread, and touches nothing that is in use.
    unsafe { mi_collect(false) };
    give_back();
}

/// Lets any thread fill the gaps that another one leaves. Else `gather` copies into fresh pages, and a fifth more is
/// resident until it has emptied the old ones.
#[expect(unsafe_code, reason = "no crate has a safe face for it")]
pub fn share_gaps() {
    // SAFETY: it writes a number that the allocator reads when it needs it.
    unsafe { mi_option_set(PAGES_KEPT, PAGES_KEPT_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(unsafe_code, reason = "see above")]
    fn the_options_are_those_that_are_meant() {
        // SAFETY: it reads a number.
        let get = |option| unsafe { libmimalloc_sys::mi_option_get(option) };
        let (delay_ms, kept) = (get(PURGE_DELAY), [PAGES_KEPT, PAGES_KEPT + 1].map(get));
        assert!([[-1, 32], [PAGES_KEPT_MAX, 32]].contains(&kept), "{kept:?}");
        assert_eq!(delay_ms, 1000);
    }

    #[test]
    #[expect(unsafe_code, reason = "see above")]
    fn what_is_taken_is_what_the_allocator_gives() {
        for bytes in 1..=SHORT_BYTES_MAX {
            // SAFETY: it computes a number.
            let given = unsafe { libmimalloc_sys::mi_good_size(bytes) };
            assert_eq!(fitting(bytes), given.next_multiple_of(16), "{bytes}");
        }
    }
}
