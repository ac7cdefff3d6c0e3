//! Addresses for one allocator, with a record for each unit of them.
//!
//! For: all that `pool` and `space` ask of the system. Addresses are reserved once for all that will ever be needed, which
//! costs nothing; they become memory a step at a time.
//! Not here: which units are free (`slabs`, `extents`).

use std::marker::PhantomData;
use std::ops::Range;
use std::ptr;
use std::sync::Once;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicPtr, AtomicUsize};

use rustix::mm::{Advice, MapFlags, MprotectFlags, ProtFlags, madvise, mmap_anonymous, mprotect, munmap};
use rustix::param::page_size;

/// A large page of the system; a region begins at one.
pub const LARGE_PAGE_BYTES: usize = 2 << 20;
/// Addresses that are wanted; where the system has fewer, a half of them, and so on.
pub const REGION_BYTES: usize = 1 << 40;
/// Addresses that become memory at once.
const STEP_BYTES: usize = 64 << 20;

/// Units of `UNIT_BYTES`; their records lie before them.
pub struct Region<Record, const UNIT_BYTES: usize> {
    reserved: Once,
    begin: AtomicPtr<u8>,
    length: AtomicUsize,
    /// With fewer addresses it takes none.
    length_min: usize,
    /// So many of its bytes are memory.
    opened: AtomicUsize,
    /// Whether its units are to have large pages.
    pages: Advice,
    records: PhantomData<Record>,
}

#[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
impl<Record, const UNIT_BYTES: usize> Region<Record, UNIT_BYTES> {
    pub const fn new(length_min: usize, pages: Advice) -> Self {
        let (begin, length, opened) =
            (AtomicPtr::new(ptr::null_mut()), AtomicUsize::new(0), AtomicUsize::new(0));
        Self { reserved: Once::new(), begin, length, length_min, opened, pages, records: PhantomData }
    }

    /// Its bytes, which are reserved by the first call; 0 if the system has too few addresses.
    #[inline]
    pub fn length(&self) -> usize {
        self.reserved.call_once(|| self.reserve());
        self.length.load(Relaxed)
    }

    /// Is this address in it?
    #[inline]
    pub fn holds(&self, place: *const u8) -> bool {
        let length = self.length.load(Acquire);
        self.offset_of(place) < length
    }

    /// Bytes from its beginning.
    #[inline]
    pub fn offset_of(&self, place: *const u8) -> usize {
        place.addr().wrapping_sub(self.begin.load(Relaxed).addr())
    }

    #[inline]
    pub fn at(&self, offset: usize) -> *mut u8 {
        self.begin.load(Relaxed).wrapping_add(offset)
    }

    /// Makes memory of the first so many units at least, and returns all their records: new ones are zeros.
    ///
    /// # Safety
    /// Zeros are a record, and those that an earlier call has returned are not used again if this one returns any.
    pub unsafe fn grow(&self, units: usize) -> Option<&'static mut [Record]> {
        let bytes = self.open(units * UNIT_BYTES)?;
        // SAFETY: so many are memory now; the rest is as the caller says.
        Some(unsafe { std::slice::from_raw_parts_mut(self.records().cast(), bytes / UNIT_BYTES) })
    }

    /// Makes memory of the steps in which its first so many bytes lie, and of their records; the bytes of those steps.
    pub fn open(&self, bytes: usize) -> Option<usize> {
        let bytes = Some(bytes.next_multiple_of(STEP_BYTES)).filter(|&bytes| bytes <= self.length())?;
        if bytes > self.opened.load(Acquire) {
            let records = (self.records(), Self::record_bytes(bytes), Advice::LinuxNoHugepage);
            for (place, bytes, pages) in [(self.at(0), bytes, self.pages), records] {
                // SAFETY: these addresses are reserved, and no byte changes. Not every system has large pages.
                unsafe {
                    let _ = madvise(place.cast(), bytes, pages);
                    mprotect(place.cast(), bytes, MprotectFlags::READ | MprotectFlags::WRITE).ok()?;
                }
            }
            self.opened.fetch_max(bytes, Release);
        }
        Some(bytes)
    }

    /// Has the system take the whole pages between these offsets; false if it refuses.
    ///
    /// # Safety
    /// Nobody uses them, or can get them meanwhile.
    pub unsafe fn forget(&self, offsets: Range<usize>) -> bool {
        let pages = offsets.start.next_multiple_of(page_size())..offsets.end / page_size() * page_size();
        // SAFETY: as the caller says.
        pages.is_empty()
            || unsafe { madvise(self.at(pages.start).cast(), pages.len(), Advice::LinuxDontNeed) }.is_ok()
    }

    fn records(&self) -> *mut u8 {
        self.at(0).wrapping_sub(Self::record_bytes(self.length()))
    }

    /// The room of the records for so many bytes.
    fn record_bytes(bytes: usize) -> usize {
        (bytes / UNIT_BYTES * size_of::<Record>()).next_multiple_of(LARGE_PAGE_BYTES)
    }

    fn reserve(&self) {
        let mut bytes = REGION_BYTES;
        while bytes >= self.length_min {
            let all = LARGE_PAGE_BYTES + Self::record_bytes(bytes) + bytes;
            // Where addresses are scarce, as many are left to others.
            let others = if bytes < REGION_BYTES { all } else { 0 };
            let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
            // SAFETY: the system chooses where.
            if let Ok(place) =
                unsafe { mmap_anonymous(ptr::null_mut(), all + others, ProtFlags::empty(), flags) }
            {
                if others > 0 {
                    // SAFETY: these were never used.
                    let _ = unsafe { munmap(place.wrapping_byte_add(all), others) };
                }
                let records = place.cast::<u8>().map_addr(|at| at.next_multiple_of(LARGE_PAGE_BYTES));
                self.begin.store(records.wrapping_add(Self::record_bytes(bytes)), Relaxed);
                return self.length.store(bytes, Release);
            }
            bytes /= 2;
        }
    }
}
