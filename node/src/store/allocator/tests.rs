//! The three allocators as one, and what is assumed of mimalloc.

use std::sync::{Arc, Mutex};

use rand::RngExt;

use super::*;
use crate::executor::{Executor, lock};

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
        let layout = Layout::from_size_align(bytes, 1 << rand::rng().random_range(0..8)).unwrap();
        // SAFETY: it has a length.
        let place =
            unsafe { if is_zeroed { Allocator.alloc_zeroed(layout) } else { Allocator.alloc(layout) } };
        assert!(!place.is_null() && place.addr().is_multiple_of(layout.align()));
        assert_eq!(Home::of(place, layout), Home::wanted(layout));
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
        let (old, layout) =
            (self.layout.size(), Layout::from_size_align(bytes, self.layout.align()).unwrap());
        // SAFETY: it was allocated with this layout.
        self.place = unsafe { Allocator.realloc(self.place, self.layout, bytes) };
        self.layout = layout;
        let filling = self.filling;
        assert!(self.bytes()[..old.min(bytes)].iter().all(|byte| *byte == filling), "it is moved whole");
        self.fill(filling.wrapping_add(1));
    }
}

#[expect(unsafe_code, reason = "see above")]
// SAFETY: nobody else has its memory.
unsafe impl Send for Piece {}

impl Drop for Piece {
    #[expect(unsafe_code, reason = "see above")]
    fn drop(&mut self) {
        // SAFETY: it was allocated with this layout.
        unsafe { Allocator.dealloc(self.place, self.layout) }
    }
}

fn length() -> usize {
    let mut random = rand::rng();
    let most = [100, 1000, SHORT_BYTES_MAX, 2 * SHORT_BYTES_MAX, 200_000, LONGEST][random.random_range(0..6)];
    random.random_range(1..most)
}

/// Takes pieces off a shelf that other threads use too, and puts others there.
fn churn(shelf: &Mutex<[Option<Piece>; 160]>) {
    let swap = |piece| std::mem::replace(&mut lock(shelf)[rand::rng().random_range(0..160)], piece);
    for step in 0..2000 {
        let Some(mut piece) = swap(Some(Piece::new(length(), step % 3 == 0))) else { continue };
        piece.check();
        if step % 2 == 0 {
            piece.resize(length());
            swap(Some(piece));
        }
        pool::give_back(|| false);
        pool::give_gaps_back(|| false);
    }
    // More of one size than a stock holds.
    Vec::from_iter((0..100).map(|_| Piece::new(3000, false))).iter_mut().for_each(Piece::check);
    pool::clear_stocks();
}

#[tokio::test]
async fn what_threads_take_is_theirs_alone_and_is_given_back() {
    let (executor, shelf) = (Executor::start(3, false).unwrap(), Arc::new(Mutex::new([const { None }; _])));
    let workers = [(); 3].map(|()| {
        let shelf = Arc::clone(&shelf);
        executor.spawn(async move { churn(&shelf) })
    });
    churn(&shelf);
    for worker in workers {
        worker.await.unwrap();
    }
    lock(&shelf).iter_mut().filter_map(Option::take).for_each(|mut piece| piece.check());
    pool::give_back(|| false);
    space::give_back();
    pool::assert_unused();
    space::assert_unused();
    what_lingers_is_bounded_and_goes();
}

/// No test of its own: there is one space.
fn what_lingers_is_bounded_and_goes() {
    const MOST: u64 = 16 << 20;
    let lingering_behind = |count| {
        drop(Vec::from_iter((0..count).map(|_| space_piece(1 << 20))));
        lingering_bytes()
    };
    (0..2).for_each(|_| let_linger(MOST, 0));
    assert!(lingering_behind(12) > 0 && kept_bytes() >= 12 << 20);
    assert!(lingering_behind(40) > MOST / 2 && kept_bytes() <= MOST + (4 << 20));
    for lingers in [true, false] {
        let_linger(MOST, 0);
        space::give_back();
        assert_eq!(lingering_bytes() > 0, lingers);
    }
    let_linger(MOST, 2 << 20);
    keep_within(0);
    let sure = lingering_behind(40);
    assert!((1 << 20..=2 << 20).contains(&sure) && sure == kept_bytes(), "{sure}");
    let_linger(MOST, 0);
    space::give_back();
    space::assert_unused();
    keep_within(u64::MAX);
    let_linger(0, 0);
}

fn space_piece(bytes: usize) -> Piece {
    std::iter::repeat_with(|| Piece::new(bytes, false)).find(|piece| space::holds(piece.place)).unwrap()
}

#[test]
fn sizes_fit_and_lose_little() {
    for bytes in 1..=SHORT_BYTES_MAX {
        let (size, room) = (fitting(bytes), roomy(bytes));
        assert!(size >= bytes && size < bytes + 16.max(bytes / 4 + 1), "{bytes}: {size}");
        assert!(room >= size && room < bytes + 16.max(bytes / 3), "{bytes}: {room}");
        assert_eq!([size, room].map(fitting), [size, room]);
    }
    assert_eq!([65, 80, 81, 129, 1025, 5000, 8192].map(fitting), [80, 80, 96, 160, 1088, 5440, 8192]);
}

#[test]
#[expect(unsafe_code, reason = "see above")]
fn the_options_are_those_that_are_meant() {
    // SAFETY: it reads a number.
    let get = |option| unsafe { libmimalloc_sys::mi_option_get(option) };
    // Known by the defaults of those behind them, which nobody sets.
    assert_eq!(PAGES_KEPT.map(|(option, _)| get(option + 1)), [32, 4]);
    assert_eq!(get(PURGE_DELAY), 1000);
}

#[test]
#[expect(unsafe_code, reason = "see above")]
fn what_is_taken_is_what_the_allocator_gives() {
    for bytes in 1..=TINY_BYTES_MAX {
        // SAFETY: it computes a number.
        let given = unsafe { libmimalloc_sys::mi_good_size(bytes) };
        assert_eq!(fitting(bytes), given.next_multiple_of(16), "{bytes}");
    }
}
