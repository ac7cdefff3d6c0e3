//! Memory for long allocations, from a space of their own.
//!
//! For: taking it by the KiB, and giving it back to the system as soon as much of it is free: so what is resident is what
//! is taken, however lengths change.
//! Not here: which room is free (`extents`), its addresses (`region`), short allocations.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

use rustix::mm::Advice;
use rustix::param::page_size;

use super::extents::{Extents, Kind, Spare, Unit};
use super::pager;
use super::region::{REGION_BYTES, Region};
use crate::executor::{self, pause_in_freeing, worker};

/// What is taken is a multiple of that, and begins at one.
pub const UNIT_BYTES: usize = 1 << 10;
/// Fewer addresses are not worth while.
const SPACE_BYTES_MIN: usize = 1 << 30;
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

/// With large pages more would be resident than is taken.
static REGION: Region<Unit, UNIT_BYTES> = Region::new(SPACE_BYTES_MIN, Advice::LinuxNoHugepage);
static EXTENTS: Mutex<Extents<'static>> = Mutex::new(Extents::new());
static TAKEN: AtomicUsize = AtomicUsize::new(0);
/// What is taken and what is kept free should be no more than that together, bytes.
static CEILING: AtomicUsize = AtomicUsize::new(usize::MAX);
/// So many bytes may [linger](let_linger).
static LINGERING_MAX: AtomicUsize = AtomicUsize::new(0);
/// So many of them also at the ceiling.
static LINGERING_SURE: AtomicUsize = AtomicUsize::new(0);
/// The most that was taken since that was last set, and in the time before, bytes.
static PEAKS: [AtomicUsize; 2] = [AtomicUsize::new(0), AtomicUsize::new(0)];

fn lock() -> MutexGuard<'static, Extents<'static>> {
    executor::lock(&EXTENTS)
}

fn units(bytes: usize) -> u32 {
    bytes.div_ceil(UNIT_BYTES) as u32
}

/// Bytes that are taken.
pub fn taken() -> usize {
    TAKEN.load(Relaxed)
}

/// Bytes that are free, and may be resident.
pub fn kept() -> usize {
    lock().used() * UNIT_BYTES
}

/// Under the lock.
fn count(more: u32, less: u32) {
    let now = taken() + more as usize * UNIT_BYTES - less as usize * UNIT_BYTES;
    TAKEN.store(now, Relaxed);
    if now > PEAKS[0].load(Relaxed) {
        PEAKS[0].store(now, Relaxed);
    }
}

/// Is this address in the space?
pub fn holds(place: *const u8) -> bool {
    REGION.holds(place)
}

/// Memory for so many bytes, or none: then others have to give some.
pub fn take(bytes: usize) -> Option<*mut u8> {
    if bytes > REGION_BYTES {
        return None;
    }
    let length = units(bytes);
    let mut extents = lock();
    let start = match extents.take(length) {
        Some(start) => start,
        None => {
            grow(&mut extents, length)?;
            extents.take(length)?
        }
    };
    count(length, 0);
    keep_below_ceiling(extents);
    Some(REGION.at(start as usize * UNIT_BYTES))
}

/// Memory for the so many bytes that begin at `place`, if moving them there closes a gap. None while the pager has much to give
/// back: who frees the old place would have to help it, under a partition's lock.
pub fn take_instead_of(place: *const u8, bytes: usize) -> Option<*mut u8> {
    let (old, length) = (unit_at(place), units(bytes));
    let mut extents = lock();
    if extents.used() > to_keep(&extents).0 + WORKER_BYTES_MAX / UNIT_BYTES {
        return None;
    }
    let start = extents.take_instead_of(old..old + length)?;
    count(length, 0);
    Some(REGION.at(start as usize * UNIT_BYTES))
}

fn unit_at(place: *const u8) -> u32 {
    (REGION.offset_of(place) / UNIT_BYTES) as u32
}

/// Gives back what was taken for so many bytes.
///
/// # Safety
/// It was, and nobody uses it any more.
#[expect(unsafe_code, reason = "its room will be given to another")]
pub unsafe fn give(place: *const u8, bytes: usize) {
    let start = unit_at(place);
    let mut extents = lock();
    extents.give(start..start + units(bytes), Kind::Used);
    count(0, units(bytes));
    keep_little(extents);
}

/// Makes what was taken for `old` bytes fit `new` ones where it is; false if there is no room.
///
/// # Safety
/// It was taken for so many, and nobody uses more than the new ones if this succeeds.
#[expect(unsafe_code, reason = "its end may be given to another")]
pub unsafe fn resize(place: *const u8, old: usize, new: usize) -> bool {
    if new > REGION_BYTES {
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

/// From now on hardly any memory is kept free that would make long allocations more than so many bytes, but for what is sure
/// to [linger](let_linger). The caller gives it back, unless it is much: the pager may have to wait for a processor.
pub fn keep_within(bytes: u64) {
    CEILING.store(usize::try_from(bytes).unwrap_or(usize::MAX), Relaxed);
    keep_below_ceiling(lock());
}

/// Beside what is always kept, up to so many `bytes` of what was taken lately stay until this is called twice more; the
/// `sure` ones whatever the ceiling is. Buffers of long requests and replies are wanted again at once, and a fresh page takes
/// longer than sending what is in it.
pub fn let_linger(bytes: u64, sure: u64) {
    let _extents = lock();
    LINGERING_MAX.store(usize::try_from(bytes).unwrap_or(usize::MAX), Relaxed);
    LINGERING_SURE.store(usize::try_from(sure).unwrap_or(usize::MAX), Relaxed);
    PEAKS[1].store(PEAKS[0].swap(taken(), Relaxed), Relaxed);
}

/// The bytes of [`kept`] that are about to go, unless they are wanted again.
pub fn lingering() -> usize {
    let (kept, taken) = (kept(), taken() / UNIT_BYTES);
    let unusual = kept.saturating_sub(usual(taken) * UNIT_BYTES).min(LINGERING_MAX.load(Relaxed));
    unusual.max(kept.min(freed_lately(taken, &LINGERING_SURE) * UNIT_BYTES))
}

/// Units by which more than so many were taken lately, up to the `most` bytes.
fn freed_lately(taken: usize, most: &AtomicUsize) -> usize {
    let peak = PEAKS[0].load(Relaxed).max(PEAKS[1].load(Relaxed)) / UNIT_BYTES;
    peak.saturating_sub(taken).min(most.load(Relaxed) / UNIT_BYTES)
}

/// Free units that are always kept beside so many taken ones, while memory is not short.
fn usual(taken: usize) -> usize {
    (taken / KEPT_PART).max(KEPT_BYTES_MIN / UNIT_BYTES)
}

/// Is too much resident, so that what is free is given back without a pause?
pub fn is_at_ceiling() -> bool {
    taken() >= CEILING.load(Relaxed)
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

/// How many free units may keep their memory, and whether that is fewer than usual.
fn to_keep(extents: &Extents<'_>) -> (usize, bool) {
    let taken = extents.len() as usize - extents.free();
    let (usual, room) = (usual(taken), (CEILING.load(Relaxed) / UNIT_BYTES).saturating_sub(taken));
    // Half of the room stays free: at the ceiling writes are slowed down.
    let lingering = freed_lately(taken, &LINGERING_MAX).min(room / 2);
    let least = taken / KEPT_PART_PRESSING + freed_lately(taken, &LINGERING_SURE);
    (room.min(usual + lingering).max(least), room < usual)
}

/// Gives free memory to the system, if there is much.
fn keep_little(mut extents: MutexGuard<'static, Extents<'static>>) {
    loop {
        let (kept, is_pressing) = to_keep(&extents);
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
    let begin = (bytes(spare.used.start) / page * page).max(bytes(spare.whole.start));
    let end = bytes(spare.used.end).next_multiple_of(page).min(bytes(spare.whole.end));
    // SAFETY: these pages belong to nothing but free extents that were taken out of their lists.
    unsafe { REGION.forget(begin..end) }
}

/// Makes memory of more addresses, for so many units at least beside the first, which is never free.
#[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
fn grow(extents: &mut Extents<'static>, units: u32) -> Option<()> {
    // SAFETY: zeros are a unit, and only `extents` has the records, whose place these take.
    extents.grow(unsafe { REGION.grow(extents.len() as usize + units as usize + 1) }?);
    Some(())
}

#[cfg(test)]
pub fn assert_unused() {
    let extents = lock();
    assert_eq!(extents.free(), extents.len() as usize - 1, "nothing is left taken");
    assert!(extents.used() * UNIT_BYTES <= KEPT_BYTES_MIN, "and little has memory");
}
