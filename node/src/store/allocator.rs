//! Where memory comes from, what an allocation takes, and the allocator's housekeeping.
//!
//! For: the allocator of the process, which is three, by the length of what is asked for. And memory that is free and still
//! resident, since a thread keeps it for a size that it may never ask for again.
//! Not here: when that is worth while (`limit`), pages that are nearly free (`gather`), the system's part (`pager`).
//!
//! ```text
//! up to 512 B   mimalloc   four sizes from one power of two to the next, in pages that belong to threads
//! up to 7 KiB   `pool`     sizes that fill a slab, whose gaps any thread fills
//! beyond        `space`    by the KiB
//! ```
//! Where the system has no addresses for the last two, mimalloc gives all.

mod extents;
mod leaving;
mod pager;
mod pool;
mod region;
mod slabs;
mod space;

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{mi_collect, mi_option_set, mi_option_t, mi_option_use_numa_nodes};
use mimalloc::MiMalloc;

pub(super) use self::leaving::Leaving;
pub use self::pager::{give_back, give_gaps_back, split_first_pages, start_pager};
pub(super) use self::pool::{begin_leaving, count_emptied, slab_at};
use self::slabs::Class;
pub(super) use self::slabs::SLAB_BYTES;
pub use self::space::{keep_within, let_linger};
use super::near::LINE_BYTES;

/// How long free pages are kept, ms. The crate has no name for this option, which comes before one that it names.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;
/// How many pages of each size a thread keeps for itself, and how many all workers may together: enough that most of what a
/// single one frees needs no atomic operation. Pages with gaps, and full ones (`page_max_reclaim` and `page_full_retain` in
/// mimalloc.h, version 3).
const PAGES_KEPT: [(mi_option_t, usize); 2] = [(41, 8), (36, 2)];

/// Longer allocations are of the pool, bytes: so are all strings that do not lie in their entries, or nearly.
const TINY_BYTES_MAX: usize = 512;
/// Longer allocations have a space of their own, bytes: a slab would have eight of them or fewer.
pub const SHORT_BYTES_MAX: usize = 7 << 10;
/// Longer ones are not moved, bytes: the gap that this would close keeps less than an eighth of them resident.
pub(super) const MOVED_BYTES_MAX: usize = 32 << 10;
/// What moving one frees at least, bytes.
pub(super) const GAP_BYTES_MIN: usize = extents::GAIN_MIN as usize * space::UNIT_BYTES;

/// The allocator of the process.
pub struct Allocator;

/// Which of the three an allocation is of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Home {
    Mimalloc,
    Pool(Class),
    Space,
}

impl Home {
    /// What is long and aligned to the lines of a cache is read by every request, and stays where there are large pages.
    #[inline]
    fn wanted(layout: Layout) -> Self {
        match layout.size() {
            ..=TINY_BYTES_MAX => Self::Mimalloc,
            bytes if bytes <= SHORT_BYTES_MAX && layout.align() <= LINE_BYTES => Self::Pool(Class::of(bytes)),
            _ if layout.align() < LINE_BYTES => Self::Space,
            _ => Self::Mimalloc,
        }
    }

    #[inline]
    fn of(place: *const u8, layout: Layout) -> Self {
        match Self::wanted(layout) {
            Self::Pool(class) if pool::holds(place) => Self::Pool(class),
            Self::Space if space::holds(place) => Self::Space,
            _ => Self::Mimalloc,
        }
    }
}

/// Memory of the pool or of the space; `None` if mimalloc has to give it.
#[inline]
fn take(layout: Layout) -> Option<*mut u8> {
    match Home::wanted(layout) {
        Home::Mimalloc => None,
        Home::Pool(class) => pool::take(class),
        Home::Space => space::take(layout.size()),
    }
}

/// mimalloc has given so many bytes at this place, which is returned.
#[inline]
fn noted(place: *mut u8, bytes: usize) -> *mut u8 {
    if bytes <= TINY_BYTES_MAX {
        pager::TINY.note(place);
    }
    place
}

#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
// SAFETY: all three give memory that is nobody's, and a place tells from which one it is.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller says.
        take(layout).unwrap_or_else(|| noted(unsafe { MiMalloc.alloc(layout) }, layout.size()))
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if let Some(place) = take(layout) {
            // SAFETY: so many bytes were taken.
            unsafe { place.write_bytes(0, layout.size()) };
            return place;
        }
        // SAFETY: as the caller says.
        noted(unsafe { MiMalloc.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        // SAFETY: as the caller says.
        unsafe {
            match Home::of(place, layout) {
                Home::Mimalloc => MiMalloc.dealloc(place, layout),
                Home::Pool(class) => pool::give(place, class),
                Home::Space => space::give(place, layout.size()),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, place: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: as the caller says.
        let wanted = unsafe { Layout::from_size_align_unchecked(bytes, layout.align()) };
        match (Home::of(place, layout), Home::wanted(wanted)) {
            // It would keep all of what shrinks by less than half, and nobody would count that.
            (Home::Mimalloc, Home::Mimalloc) if fitting(bytes) >= fitting(layout.size()) => {
                // SAFETY: as the caller says.
                noted(unsafe { MiMalloc.realloc(place, layout, bytes) }, bytes)
            }
            (Home::Pool(old), Home::Pool(new)) if old == new => place,
            // SAFETY: as the caller says.
            (Home::Space, Home::Space) if unsafe { space::resize(place, layout.size(), bytes) } => place,
            // SAFETY: both places have as many bytes as are copied, and the old one is as the caller says.
            _ => unsafe {
                let moved = self.alloc(wanted);
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(place, layout.size().min(bytes));
                    self.dealloc(place, layout);
                }
                moved
            },
        }
    }
}

/// An empty row of this `capacity`, if a gap closes when a long row that begins with `items` moves there.
#[expect(unsafe_code, reason = "a row cannot be told where to lie")]
pub(super) fn row_instead_of<T>(items: &[T], capacity: usize) -> Option<Vec<T>> {
    let (place, layout) = (items.as_ptr().cast(), Layout::array::<T>(capacity).ok()?);
    if Home::of(place, layout) != Home::Space {
        return None;
    }
    let moved = space::take_instead_of(place, layout.size())?;
    // SAFETY: a row lies in the space, so this is the allocator of the process, and it gives such a layout from there.
    Some(unsafe { Vec::from_raw_parts(moved.cast(), 0, capacity) })
}

/// What an allocation of so many bytes takes, which is the next size of which nothing is lost.
#[must_use]
#[inline]
pub fn fitting(bytes: usize) -> usize {
    if (TINY_BYTES_MAX + 1..=SHORT_BYTES_MAX).contains(&bytes) && pool::exists() {
        Class::of(bytes).bytes()
    } else {
        next_step(bytes)
    }
}

/// Such a size for what grows, and would move all the time if it took each of them.
#[must_use]
#[inline]
pub fn roomy(bytes: usize) -> usize {
    fitting(next_step(bytes))
}

/// A multiple of 16, in four steps from one power of two to the next; whole KiB for long ones.
#[inline]
fn next_step(bytes: usize) -> usize {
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

/// The part of resident memory that is known without asking the system, about: long allocations, and the slabs of the pool
/// with their gaps. Bytes.
#[must_use]
pub fn known_bytes() -> u64 {
    (space::taken() + pool::open_bytes()) as u64
}

/// What is kept free for long allocations, and may be resident, bytes.
#[must_use]
pub fn kept_bytes() -> u64 {
    space::kept() as u64
}

/// The part of that which is only [kept for a moment](let_linger), bytes.
#[must_use]
pub fn lingering_bytes() -> u64 {
    space::lingering() as u64
}

/// Takes back what is free of this thread's memory, and has whole pages given to the system.
#[expect(
    unsafe_code,
    reason = "a call without arguments that mean anything, for which no crate has a safe face"
)]
pub fn tidy() {
    // SAFETY: it may be called at any time on any thread, and touches nothing that is in use.
    unsafe { mi_collect(false) };
    pool::clear_stocks();
    give_back();
}

/// Lets any thread fill the gaps that another one leaves. Else `gather` copies into fresh pages, and a fifth more is
/// resident until it has emptied the old ones. To be called before the `workers` begin.
#[expect(unsafe_code, reason = "no crate has a safe face for it")]
pub fn share_gaps(workers: usize) {
    for (option, pages) in PAGES_KEPT {
        // SAFETY: it writes a number that the allocator reads when it needs it.
        unsafe { mi_option_set(option, (pages / workers.max(1)) as std::ffi::c_long) }
    }
}

#[cfg(test)]
mod tests;
