//! Memory for long allocations, from a space of their own.
//!
//! For: taking it by the KiB, and giving it back to the system as soon as much of it is free: so what is resident is what
//! is taken, however lengths change.
//! Not here: which room is free (`extents`), short allocations.
//!
//! Addresses are reserved once for all that will ever be needed, which costs nothing; they become memory a step at a time.

use std::ptr;
use std::sync::atomic::{
    AtomicPtr, AtomicUsize,
    Ordering::{Acquire, Relaxed, Release},
};
use std::sync::{Mutex, MutexGuard};

use rustix::mm::{Advice, MapFlags, MprotectFlags, ProtFlags, madvise, mmap_anonymous, mprotect, munmap};
use rustix::param::page_size;

use super::extents::{Extents, Kind, Spare, Unit};
use super::pager;
use crate::executor::{self, pause_in_freeing, worker};

/// What is taken is a multiple of that, and begins at one.
pub const UNIT_BYTES: usize = 1 << 10;
/// Addresses that are wanted; where the system has fewer, a half of them, and so on.
const SPACE_BYTES: usize = 1 << 40;
const SPACE_BYTES_MIN: usize = 1 << 30;
/// Addresses that become memory at once.
const STEP_BYTES: usize = 64 << 20;
/// Free memory that is kept: this part of what is taken, and so many bytes at least. While values of many lengths come and
/// go, gaps of some 5 % are never filled, and with this part a tenth of what is written needs new memory.
const KEPT_PART: usize = 24;
const KEPT_BYTES_MIN: usize = 4 << 20;
/// The part that is kept however short memory is.
const KEPT_PART_PRESSING: usize = 96;
/// So much of an extent is given back at once, if it is as long.
const GIVEN_BYTES_MIN: usize = 256 << 10;
/// And so much at most.
const GIVEN_BYTES_MAX: usize = 4 << 20;
/// Where more is to be given back than this, which takes a millisecond, a worker leaves all of it to the pager.
const WORKER_BYTES_MAX: usize = 8 << 20;

/// Where the space begins, once it is reserved, and its bytes; what is known of its units lies before it.
static BEGIN: AtomicPtr<u8> = AtomicPtr::new(ptr::null_mut());
static LENGTH: AtomicUsize = AtomicUsize::new(0);
static EXTENTS: Mutex<Extents<'static>> = Mutex::new(Extents::new());
static TAKEN: AtomicUsize = AtomicUsize::new(0);
/// What is taken and what is kept free should be no more than that together, bytes.
static CEILING: AtomicUsize = AtomicUsize::new(usize::MAX);

fn lock() -> MutexGuard<'static, Extents<'static>> {
    executor::lock(&EXTENTS)
}

fn units(bytes: usize) -> u32 {
    bytes.div_ceil(UNIT_BYTES) as u32
}

/// Bytes that are known of the units of so many.
const fn table_bytes(bytes: usize) -> usize {
    bytes / UNIT_BYTES * size_of::<Unit>()
}

/// Bytes that are taken.
pub fn taken() -> usize {
    TAKEN.load(Relaxed)
}

/// Bytes that are free, and may be resident.
pub fn kept() -> usize {
    lock().used() * UNIT_BYTES
}

fn count(taken: u32, given: u32) {
    TAKEN.fetch_add(taken as usize * UNIT_BYTES, Relaxed);
    TAKEN.fetch_sub(given as usize * UNIT_BYTES, Relaxed);
}

/// Is this address in the space?
pub fn holds(place: *const u8) -> bool {
    let length = LENGTH.load(Acquire);
    place.addr().wrapping_sub(BEGIN.load(Relaxed).addr()) < length
}

/// Memory for so many bytes, or none: then others have to give some.
pub fn take(bytes: usize) -> Option<*mut u8> {
    if bytes > SPACE_BYTES {
        return None;
    }
    let length = units(bytes);
    let mut extents = lock();
    let start = match extents.take(length) {
        Some(start) => start,
        None => {
            grow(&mut extents, bytes)?;
            extents.take(length)?
        }
    };
    count(length, 0);
    keep_below_ceiling(extents);
    Some(BEGIN.load(Relaxed).wrapping_add(start as usize * UNIT_BYTES))
}

fn unit_at(place: *const u8) -> u32 {
    ((place.addr() - BEGIN.load(Relaxed).addr()) / UNIT_BYTES) as u32
}

/// Gives back what was taken for so many bytes.
pub fn give(place: *const u8, bytes: usize) {
    let start = unit_at(place);
    let mut extents = lock();
    extents.give(start..start + units(bytes), Kind::Used);
    count(0, units(bytes));
    keep_little(extents);
}

/// Makes what was taken for `old` bytes fit `new` ones where it is; false if there is no room.
pub fn resize(place: *const u8, old: usize, new: usize) -> bool {
    if new > SPACE_BYTES {
        return false;
    }
    let (start, old, new) = (unit_at(place), units(old), units(new));
    if new == old {
        return true;
    }
    let mut extents = lock();
    if new > old {
        let is_done = extents.take_behind(start + old, start + new);
        if is_done {
            count(new, old);
        }
        return is_done;
    }
    extents.give(start + new..start + old, Kind::Used);
    count(new, old);
    keep_little(extents);
    true
}

/// From now on hardly any memory is kept free that would make long allocations more than so many bytes. The caller gives it
/// back, unless it is much: the pager may have to wait for a processor.
pub fn keep_within(bytes: u64) {
    CEILING.store(usize::try_from(bytes).unwrap_or(usize::MAX), Relaxed);
    keep_below_ceiling(lock());
}

fn keep_below_ceiling(extents: MutexGuard<'static, Extents<'static>>) {
    if taken() + extents.used() * UNIT_BYTES > CEILING.load(Relaxed) {
        keep_little(extents);
    }
}

/// Gives the system what workers have left.
pub(super) fn give_back() {
    keep_little(lock());
}

/// Gives free memory to the system, if there is much.
fn keep_little(mut extents: MutexGuard<'static, Extents<'static>>) {
    loop {
        let taken = extents.len() as usize - extents.free();
        let usual = (taken / KEPT_PART).max(KEPT_BYTES_MIN / UNIT_BYTES);
        let room = (CEILING.load(Relaxed) / UNIT_BYTES).saturating_sub(taken);
        let (kept, is_pressing) = (room.clamp(taken / KEPT_PART_PRESSING, usual), room < usual);
        let Some(excess) = extents.used().checked_sub(kept).filter(|excess| *excess > 0) else { return };
        if excess > WORKER_BYTES_MAX / UNIT_BYTES && worker().is_some() {
            return pager::give_back();
        }
        let most = excess.clamp(GIVEN_BYTES_MIN / UNIT_BYTES, GIVEN_BYTES_MAX / UNIT_BYTES) as u32;
        let Some(spare) = extents.spare(most, excess > kept) else { return };
        // It is nobody's meanwhile.
        drop(extents);
        let is_gone = forget(&spare);
        extents = lock();
        extents.give(spare.whole, if is_gone { Kind::Fresh } else { Kind::Used });
        if !is_gone {
            return;
        }
        if !is_pressing {
            drop(extents);
            pause_in_freeing();
            extents = lock();
        }
    }
}

/// Has the system take the pages that lie in what is spared, as far as they may have memory.
#[expect(unsafe_code, reason = "giving memory back has no safe face")]
fn forget(spare: &Spare) -> bool {
    let page = page_size();
    let bytes = |unit: u32| unit as usize * UNIT_BYTES;
    let begin = (bytes(spare.used.start) / page * page).max(bytes(spare.whole.start).next_multiple_of(page));
    let end = bytes(spare.used.end).next_multiple_of(page).min(bytes(spare.whole.end) / page * page);
    if begin >= end {
        return true;
    }
    let place = BEGIN.load(Relaxed).wrapping_add(begin).cast();
    // SAFETY: these pages belong to nothing but free extents that were taken out of their lists.
    unsafe { madvise(place, end - begin, Advice::LinuxDontNeed) }.is_ok()
}

/// Makes memory of more addresses, for so many bytes at least.
#[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
fn grow(extents: &mut Extents<'static>, bytes: usize) -> Option<()> {
    if BEGIN.load(Relaxed).is_null() {
        reserve()?;
    }
    let old = extents.len() as usize * UNIT_BYTES;
    let new = (old + bytes + UNIT_BYTES).next_multiple_of(STEP_BYTES);
    if new > LENGTH.load(Relaxed) {
        return None;
    }
    let begin = BEGIN.load(Relaxed);
    let table = begin.wrapping_sub(table_bytes(LENGTH.load(Relaxed)));
    for (place, from, to) in [(begin, old, new), (table, table_bytes(old), table_bytes(new))] {
        let (place, length) = (place.wrapping_add(from).cast(), to - from);
        // SAFETY: this part of what was reserved was never used.
        unsafe {
            mprotect(place, length, MprotectFlags::READ | MprotectFlags::WRITE).ok()?;
            // With pages of 2 MiB more would be resident than is taken. Not every system has them.
            let _ = madvise(place, length, Advice::LinuxNoHugepage);
        }
    }
    // SAFETY: as many units were made memory just now or before, and zeros are units; only `extents` has them.
    extents.grow(unsafe { std::slice::from_raw_parts_mut(table.cast(), new / UNIT_BYTES) });
    Some(())
}

/// Reserves addresses, if the system has any.
#[expect(unsafe_code, reason = "asking the system for addresses has no safe face")]
fn reserve() -> Option<()> {
    let mut bytes = SPACE_BYTES;
    while bytes >= SPACE_BYTES_MIN {
        let (all, flags) = (table_bytes(bytes) + bytes, MapFlags::PRIVATE | MapFlags::NORESERVE);
        // Where addresses are scarce, as many are left to others.
        let others = if bytes < SPACE_BYTES { all } else { 0 };
        // SAFETY: the system chooses where, and what is given back at once was never used.
        let reserved = unsafe {
            let place = mmap_anonymous(ptr::null_mut(), all + others, ProtFlags::empty(), flags);
            place.and_then(|place| {
                if others > 0 {
                    munmap(place.wrapping_byte_add(all), others).map(|()| place)
                } else {
                    Ok(place)
                }
            })
        };
        if let Ok(place) = reserved {
            BEGIN.store(place.cast::<u8>().wrapping_add(table_bytes(bytes)), Relaxed);
            LENGTH.store(bytes, Release);
            return Some(());
        }
        bytes /= 2;
    }
    None
}

#[cfg(test)]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};

    use rand::RngExt;

    use super::super::{Allocator, SHORT_BYTES_MAX};
    use super::*;

    const LONGEST: usize = 3 << 20;

    /// An allocation that is full of one byte.
    struct Piece {
        place: *mut u8,
        layout: Layout,
        filling: u8,
    }

    #[expect(unsafe_code, reason = "what an allocator gives has no safe face")]
    impl Piece {
        fn new(bytes: usize, is_zeroed: bool) -> Self {
            let layout = Layout::from_size_align(bytes, 8).unwrap();
            // SAFETY: it has a length.
            let place =
                unsafe { if is_zeroed { Allocator.alloc_zeroed(layout) } else { Allocator.alloc(layout) } };
            assert!(!place.is_null() && place.addr().is_multiple_of(layout.align()));
            assert_eq!(holds(place), bytes > SHORT_BYTES_MAX);
            let mut piece = Self { place, layout, filling: 0 };
            if is_zeroed {
                piece.check();
            }
            piece.fill(rand::rng().random());
            piece
        }

        fn bytes(&mut self) -> &mut [u8] {
            // SAFETY: it was allocated with this length, and is written as a whole before it is read, or was zeroed.
            unsafe { std::slice::from_raw_parts_mut(self.place, self.layout.size()) }
        }

        fn fill(&mut self, filling: u8) {
            self.filling = filling;
            self.bytes().fill(filling);
        }

        fn check(&mut self) {
            let filling = self.filling;
            assert!(self.bytes().iter().all(|byte| *byte == filling), "nobody else wrote here");
        }

        fn resize(&mut self, bytes: usize) {
            let (old, layout) = (self.layout.size(), Layout::from_size_align(bytes, 8).unwrap());
            // SAFETY: it was allocated with this layout.
            self.place = unsafe { Allocator.realloc(self.place, self.layout, bytes) };
            self.layout = layout;
            let filling = self.filling;
            assert!(self.bytes()[..old.min(bytes)].iter().all(|byte| *byte == filling), "it is moved whole");
            self.fill(filling.wrapping_add(1));
        }
    }

    impl Drop for Piece {
        #[expect(unsafe_code, reason = "see above")]
        fn drop(&mut self) {
            // SAFETY: it was allocated with this layout.
            unsafe { Allocator.dealloc(self.place, self.layout) }
        }
    }

    fn length() -> usize {
        let mut random = rand::rng();
        let most = [100, 2 * SHORT_BYTES_MAX, 200_000, LONGEST][random.random_range(0..4)];
        random.random_range(1..most)
    }

    #[test]
    fn what_threads_take_is_theirs_alone_and_is_given_back() {
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let mut pieces: Vec<Piece> = Vec::new();
                    for _ in 0..1500 {
                        let at = rand::rng().random_range(0..40);
                        match (pieces.get_mut(at), rand::rng().random_range(0..3)) {
                            (None, step) => pieces.push(Piece::new(length(), step == 0)),
                            (Some(piece), 0) => piece.resize(length()),
                            (Some(piece), _) => {
                                piece.check();
                                pieces.swap_remove(at);
                            }
                        }
                    }
                    pieces.iter_mut().for_each(Piece::check);
                });
            }
        });
        let extents = lock();
        assert_eq!(extents.free(), extents.len() as usize - 1, "nothing is left taken");
        assert!(extents.used() * UNIT_BYTES <= KEPT_BYTES_MIN, "and little has memory");
    }
}
