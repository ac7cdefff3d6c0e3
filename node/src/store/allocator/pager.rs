//! The thread that gets memory from the system and gives it back, so that no worker waits long for either.
//!
//! For: making large pages before they are needed. Whoever touches one of 2 MiB first waits until it is full of zeros: for
//! 0.1 ms, but for 4 to 20 on a virtual machine whose host finds memory only then. And giving back what is free, which takes
//! a millisecond for every 10 MB; left to itself, mimalloc has any thread do that for all, in the middle of a command.
//! Not here: whether there are large pages (`limit::pages`), when memory is given back (`limit::watch`).
//!
//! The pool takes fresh pages, and mimalloc those for tiny allocations, in the order of their addresses, so it is known which come next.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicPtr};
use std::thread::{self, Thread};

use libmimalloc_sys::{mi_collect, mi_option_set};
use rustix::mm::{Advice, madvise};

use super::region::LARGE_PAGE_BYTES;
use super::{PURGE_DELAY, pool, space};
use crate::executor::keep_house;

/// After so long mimalloc would give free pages back by itself, ms: the pager has done it before.
const PURGE_DELAY_MS: std::ffi::c_long = 60_000;

/// A page may take as long to be made as to be filled.
pub(super) static POOL: Front = Front::new(2);
/// Tiny allocations fill a page more slowly.
pub(super) static TINY: Front = Front::new(1);
/// What is free is to be given back.
static IS_DUE: AtomicBool = AtomicBool::new(false);
/// So are the gaps of slabs.
static ARE_GAPS_DUE: AtomicBool = AtomicBool::new(false);
static PAGER: OnceLock<Thread> = OnceLock::new();

/// How far an allocator has come.
pub(super) struct Front {
    /// Where the last page ends that an allocation has been in.
    end: AtomicPtr<u8>,
    is_new: AtomicBool,
    /// So many pages are to be ready behind it.
    pages_ahead: usize,
}

impl Front {
    const fn new(pages_ahead: usize) -> Self {
        Self { end: AtomicPtr::new(std::ptr::null_mut()), is_new: AtomicBool::new(false), pages_ahead }
    }

    /// It has given memory at this place.
    #[inline]
    pub(super) fn note(&self, place: *mut u8) {
        if place >= self.end.load(Relaxed) {
            self.advance(place);
        }
    }

    #[cold]
    fn advance(&self, place: *mut u8) {
        // Of two that come at once the lower one may win, until the next allocation in the higher page.
        self.end.store(place.map_addr(|at| (at + 1).next_multiple_of(LARGE_PAGE_BYTES)), Relaxed);
        self.is_new.store(true, Release);
        wake();
    }

    #[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
    fn make_pages(&self) {
        if !self.is_new.swap(false, Acquire) {
            return;
        }
        for number in 0..self.pages_ahead {
            let page = self.end.load(Relaxed).wrapping_add(number * LARGE_PAGE_BYTES);
            // SAFETY: it changes no byte, and is refused where nothing may be written. Without large pages it makes a
            // small one.
            let _ = unsafe { madvise(page.cast(), 1, Advice::LinuxPopulateWrite) };
        }
    }
}

/// Starts the thread, which ends with the process.
///
/// # Errors
/// When the system gives no thread.
#[expect(unsafe_code, reason = "no crate has a safe face for it")]
pub fn start_pager() -> io::Result<()> {
    let pager = thread::Builder::new().name("korum-pager".into()).spawn(run)?;
    PAGER.get_or_init(|| pager.thread().clone());
    // SAFETY: it writes a number that the allocator reads when it needs it.
    unsafe { mi_option_set(PURGE_DELAY, PURGE_DELAY_MS) };
    Ok(())
}

/// Takes apart the large pages that were made before anybody knew that none are wanted: mimalloc's own, and the first of
/// each allocator. Linux 6.12 and later take back what is unused of them then, some 4 MB.
#[expect(unsafe_code, reason = "advice to the system has no safe face")]
pub fn split_first_pages() {
    for (front, pages_back) in [(&TINY, 2), (&TINY, 1), (&POOL, 1)] {
        let page = front.end.load(Relaxed).wrapping_sub(pages_back * LARGE_PAGE_BYTES);
        // SAFETY: it changes no byte, and is refused where nothing is mapped. Given for a part of a large page, it splits that.
        let _ = unsafe { madvise(page.cast(), 1, Advice::LinuxCold) };
    }
}

/// Has memory that is free given to the system in a moment.
pub fn give_back() {
    IS_DUE.store(true, Relaxed);
    wake();
}

/// The same with the gaps of slabs, once all data has left those that are hardly used: what nobody can move, a script or
/// a buffer, then keeps its own pages and not its slab.
pub fn give_gaps_back() {
    ARE_GAPS_DUE.store(true, Relaxed);
    wake();
}

/// It allocates nothing.
fn wake() {
    if let Some(pager) = PAGER.get() {
        pager.unpark();
    }
}

#[expect(unsafe_code, reason = "no crate has a safe face for it")]
fn run() {
    keep_house();
    loop {
        pool::open_ahead();
        POOL.make_pages();
        TINY.make_pages();
        if IS_DUE.swap(false, Relaxed) {
            space::give_back();
            // SAFETY: it may be called at any time on any thread, and touches nothing that is in use.
            unsafe { mi_collect(true) };
            pool::give_back(space::is_at_ceiling);
        }
        if ARE_GAPS_DUE.swap(false, Relaxed) {
            pool::give_gaps_back(space::is_at_ceiling);
        }
        thread::park();
    }
}
