//! Memory for allocations of some kilobytes, in slabs that all threads share.
//!
//! For: blocks for values, chunks of arenas and indexes, which are nearly all that a cache holds. A worker has a few of
//! each size in stock, so it takes the lock for every fourth at most, and never while it frees what it takes.
//! Not here: which blocks are free (`slabs`).
//!
//! Other threads have no stock: `gather` would be given the gap that it has just left.

use std::cell::RefCell;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use rustix::mm::Advice;

use super::leaving::{Leaving, Survey};
use super::pager;
use super::region::Region;
use super::slabs::{CLASSES, Class, SLAB_BYTES, Slab, Slabs};
use crate::executor::{lock, pause_in_freeing, worker};

/// Where addresses are scarcer (`ulimit -v`), they are left to mimalloc, which can use them for all lengths.
const POOL_BYTES_MIN: usize = 64 << 30;
/// Addresses that are memory behind the last slab: what is written while the pager waits for a processor.
const AHEAD_BYTES: usize = 32 << 20;
/// Blocks of a size that a worker keeps; of all sizes that is 1 MB. Half of them come or go at once.
const STOCKED_MAX: usize = 8;
/// Empty slabs that keep their memory: this part of those that are used, and so many at least.
const KEPT_PART: usize = 512;
const KEPT_MIN: usize = 4;
/// Slabs that the system is given before others go first: a third of a millisecond of work.
const GIVEN_MAX: usize = 32;
/// Slabs that are looked at under the lock at once: some microseconds.
const SURVEYED_MAX: usize = 256;

static REGION: Region<Slab, SLAB_BYTES> = Region::new(POOL_BYTES_MIN, Advice::LinuxHugepage);
static SLABS: Mutex<Slabs<'static>> = Mutex::new(Slabs::new());
/// Slabs that are used or empty; written under the lock.
static OPEN: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static STOCKS: RefCell<[Stock; CLASSES]> = const { RefCell::new([const { Stock { len: 0, blocks: [0; _] } }; _]) };
}

/// Free blocks of one size, the one that was freed last at the end.
struct Stock {
    len: usize,
    blocks: [usize; STOCKED_MAX],
}

impl Stock {
    fn take(&mut self, class: Class) -> Option<usize> {
        if self.len == 0 {
            let mut slabs = lock(&SLABS);
            (0..STOCKED_MAX / 2)
                .map_while(|_| take_from(&mut slabs, class))
                .for_each(|block| self.push(block));
        }
        self.len = self.len.checked_sub(1)?;
        Some(self.blocks[self.len])
    }

    fn give(&mut self, block: usize) {
        if self.len == STOCKED_MAX {
            self.shrink_to(STOCKED_MAX / 2);
        }
        self.push(block);
    }

    fn push(&mut self, block: usize) {
        self.blocks[self.len] = block;
        self.len += 1;
    }

    /// The oldest go back to their slabs.
    fn shrink_to(&mut self, len: usize) {
        if self.len > len {
            let (mut slabs, surplus) = (lock(&SLABS), self.len - len);
            self.blocks[..surplus].iter().for_each(|&block| slabs.give(block));
            self.blocks.copy_within(surplus.., 0);
            self.len = len;
        }
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// Has the system addresses for it? That never changes.
#[inline]
pub fn exists() -> bool {
    REGION.length() > 0
}

/// Is this address in the pool?
#[inline]
pub fn holds(place: *const u8) -> bool {
    REGION.holds(place)
}

/// The number of the slab at this address, if that is in the pool.
#[inline]
pub fn slab_at(place: *const u8) -> Option<usize> {
    holds(place).then(|| REGION.offset_of(place) / SLAB_BYTES)
}

/// Chooses the slabs that are to be left. From now on they get new blocks only when no others of their size have gaps.
pub fn begin_leaving() -> Leaving {
    let (begun, mut survey) = (lock(&SLABS).begun(), Survey::new());
    // Nothing may be allocated under the lock.
    let mut thin = Vec::with_capacity(SURVEYED_MAX);
    for first in (0..begun).step_by(SURVEYED_MAX) {
        let slabs = lock(&SLABS);
        thin.extend((first..begun.min(first + SURVEYED_MAX)).filter_map(|number| slabs.thin(number)));
        drop(slabs);
        thin.drain(..).for_each(|slab| survey.note(slab));
    }
    let used = lock(&SLABS).used();
    let leaving = survey.choose(used, begun);
    each_under_lock(&leaving, Slabs::defer);
    leaving
}

/// How many of them have got empty.
pub fn count_emptied(leaving: &Leaving) -> usize {
    let mut count = 0;
    each_under_lock(leaving, |slabs, number| count += usize::from(slabs.is_unused(number)));
    count
}

fn each_under_lock(leaving: &Leaving, mut work: impl FnMut(&mut Slabs<'static>, usize)) {
    let mut numbers = leaving.slabs().peekable();
    while numbers.peek().is_some() {
        let portion: [_; SURVEYED_MAX] = std::array::from_fn(|_| numbers.next());
        let mut slabs = lock(&SLABS);
        portion.into_iter().flatten().for_each(|number| work(&mut slabs, number));
    }
}

/// Bytes of the slabs that may have memory.
pub fn open_bytes() -> usize {
    OPEN.load(Relaxed) * SLAB_BYTES
}

/// A block, or none: then others have to give some memory.
pub fn take(class: Class) -> Option<*mut u8> {
    if !exists() {
        return None;
    }
    let stocked = with_stocks(|stocks| stocks[class.number()].take(class));
    let place = REGION.at(stocked.unwrap_or_else(|| take_from(&mut lock(&SLABS), class))?);
    pager::POOL.note(place);
    Some(place)
}

/// Gives back what was taken.
///
/// # Safety
/// It is a block of this class that nobody uses any more.
#[expect(unsafe_code, reason = "the block will be given to another")]
pub unsafe fn give(place: *const u8, class: Class) {
    let block = REGION.offset_of(place);
    with_stocks(|stocks| stocks[class.number()].give(block)).unwrap_or_else(|| lock(&SLABS).give(block));
}

/// Gives back what this thread has in stock: a single block keeps its slab.
pub fn clear_stocks() {
    with_stocks(|stocks| stocks.iter_mut().for_each(|stock| stock.shrink_to(0)));
}

/// Asks the system for more before anybody has to under the lock: that waits for as long as a large page is being made.
pub fn open_ahead() {
    let begun = lock(&SLABS).begun();
    REGION.open(begun * SLAB_BYTES + AHEAD_BYTES);
}

/// Gives the system the memory of empty slabs, but for a few. Others go first now and then, unless that `is_pressing`.
#[expect(unsafe_code, reason = "giving memory back has no safe face")]
pub fn give_back(is_pressing: impl Fn() -> bool) {
    let spare = || {
        let mut slabs = lock(&SLABS);
        let surplus = slabs.empty().saturating_sub(KEPT_MIN.max(slabs.used() / KEPT_PART));
        slabs.spare(surplus.min(GIVEN_MAX))
    };
    let mut given = 0;
    while let Some(spared) = spare() {
        // SAFETY: no block of these slabs is taken, and they stand in no list. Those that it refuses are used like others.
        unsafe { REGION.forget(spared.start * SLAB_BYTES..spared.end * SLAB_BYTES) };
        given += spared.len();
        let mut slabs = lock(&SLABS);
        slabs.restore(spared);
        count_open(&slabs);
        drop(slabs);
        if given >= GIVEN_MAX && !is_pressing() {
            given = 0;
            pause_in_freeing();
        }
    }
}

/// The same with the gaps of slabs that are in use.
#[expect(unsafe_code, reason = "giving memory back has no safe face")]
pub fn give_gaps_back(is_pressing: impl Fn() -> bool) {
    let begun = lock(&SLABS).begun();
    for first in (0..begun).step_by(GIVEN_MAX) {
        let mut numbers = first..begun.min(first + GIVEN_MAX);
        let mut has_given = false;
        for gaps in std::iter::from_fn(|| lock(&SLABS).take_gaps(&mut numbers)) {
            for run in gaps.runs() {
                // SAFETY: these blocks were free, and count as taken.
                unsafe { REGION.forget(run) };
            }
            lock(&SLABS).give_gaps(gaps);
            has_given = true;
        }
        if has_given && !is_pressing() {
            pause_in_freeing();
        }
    }
}

/// `None` on a thread that is no worker, or is ending.
#[inline]
fn with_stocks<R>(work: impl FnOnce(&mut [Stock; CLASSES]) -> R) -> Option<R> {
    worker().and_then(|_| STOCKS.try_with(|stocks| work(&mut stocks.borrow_mut())).ok())
}

#[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
fn take_from(slabs: &mut Slabs<'static>, class: Class) -> Option<usize> {
    let opens = !slabs.has_gaps(class);
    let block = slabs.take(class).or_else(|| {
        // SAFETY: zeros are a slab, and only `slabs` has the records, whose place these take.
        slabs.grow(unsafe { REGION.grow(slabs.begun() + 1) }?);
        slabs.take(class)
    });
    if opens {
        count_open(slabs);
    }
    block
}

fn count_open(slabs: &Slabs<'_>) {
    OPEN.store(slabs.used() + slabs.empty(), Relaxed);
}

#[cfg(test)]
pub fn assert_unused() {
    let slabs = lock(&SLABS);
    assert_eq!((slabs.used(), slabs.empty()), (0, KEPT_MIN), "nothing is left taken, and little has memory");
}
