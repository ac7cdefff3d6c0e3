//! The thread that gets memory from the system and gives it back, so that no worker waits long for either.
//!
//! For: making large pages before they are needed. Whoever touches one of 2 MiB first waits until it is full of zeros: for
//! 0.1 ms, but for 4 to 20 on a virtual machine whose host finds memory only then. And giving back what is free, which takes
//! a millisecond for every 10 MB; left to itself, mimalloc has any thread do that for all, in the middle of a command.
//! Not here: whether there are large pages (`limit::pages`), when memory is given back (`limit::watch`).
//!
//! mimalloc takes fresh pages for short allocations in the order of their addresses, so it is known which come next.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering::Relaxed};
use std::thread::{self, Thread};

use libmimalloc_sys::{mi_collect, mi_option_set};
use rustix::mm::{Advice, madvise};

use super::{PURGE_DELAY, SHORT_BYTES_MAX, space};
use crate::executor::keep_house;

const PAGE_BYTES: usize = 2 << 20;
/// So many pages are ready behind the last that is used.
const PAGES_AHEAD: usize = 2;
/// After so long mimalloc would give free pages back by itself, ms: the pager has done it before.
const PURGE_DELAY_MS: std::ffi::c_long = 60_000;

/// Where the last page ends that a short allocation has been in.
static FRONT: AtomicPtr<u8> = AtomicPtr::new(std::ptr::null_mut());
/// What is free is to be given back.
static IS_DUE: AtomicBool = AtomicBool::new(false);
static PAGER: OnceLock<Thread> = OnceLock::new();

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

/// Has memory that is free given to the system in a moment.
pub fn give_back() {
    IS_DUE.store(true, Relaxed);
    wake();
}

/// mimalloc has given so many bytes at this place, which is returned.
#[inline]
pub(super) fn note(place: *mut u8, bytes: usize) -> *mut u8 {
    if place >= FRONT.load(Relaxed) && bytes <= SHORT_BYTES_MAX {
        advance(place);
    }
    place
}

#[cold]
fn advance(place: *mut u8) {
    // Of two that come at once the lower one may win, until the next allocation in the higher page.
    FRONT.store(place.map_addr(|at| (at + 1).next_multiple_of(PAGE_BYTES)), Relaxed);
    wake();
}

/// It allocates nothing.
fn wake() {
    if let Some(pager) = PAGER.get() {
        pager.unpark();
    }
}

#[expect(unsafe_code, reason = "asking the system for memory has no safe face")]
fn run() {
    keep_house();
    let mut served = std::ptr::null_mut();
    loop {
        let front = FRONT.load(Relaxed);
        if std::mem::replace(&mut served, front) != front {
            for page in (0..PAGES_AHEAD).map(|number| front.wrapping_add(number * PAGE_BYTES)) {
                // SAFETY: it changes no byte, and is refused where nothing may be written. Without large pages it makes a
                // small one.
                let _ = unsafe { madvise(page.cast(), 1, Advice::LinuxPopulateWrite) };
            }
        }
        if IS_DUE.swap(false, Relaxed) {
            space::give_back();
            // SAFETY: it may be called at any time on any thread, and touches nothing that is in use.
            unsafe { mi_collect(true) };
        }
        thread::park();
    }
}
