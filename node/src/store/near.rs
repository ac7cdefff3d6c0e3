//! Memory that will be needed soon.
//!
//! For: telling the processor what will be read, so that it is on its way while other things are done. Nothing waits for
//! it, nothing is changed, and on a processor that is not told this way nothing happens.
//! Not here: when that is worth while (`row`).
//!
//! Of some hundred lines that are asked for in one go, a processor may drop many (AMD's Zen 5 does).

use smallvec::SmallVec;

use super::row::AT_ONCE;

/// What a processor's caches move at once, bytes.
pub(super) const LINE_BYTES: usize = 64;

/// Up to [`AT_ONCE`] items of a collection, whose memory is asked for together.
pub type Row<T> = SmallVec<[T; AT_ONCE]>;

/// Items, a row at a time; none is empty.
#[inline]
pub fn rows<T>(mut items: impl Iterator<Item = T>) -> impl Iterator<Item = Row<T>> {
    std::iter::from_fn(move || {
        Some(items.by_ref().take(AT_ONCE).collect::<Row<T>>()).filter(|row| !row.is_empty())
    })
}

/// The same items; `fetch` is shown each row before the first of it is given.
#[inline]
pub fn ahead<T>(items: impl Iterator<Item = T>, mut fetch: impl FnMut(&[T])) -> impl Iterator<Item = T> {
    rows(items).inspect(move |row| fetch(row)).flatten()
}

/// Asks for so many bytes from `first` on, wherever that leads: no byte is read, so any address will do.
#[inline(always)]
pub fn fetch<T: ?Sized>(first: *const T, bytes: usize) {
    // No branch depends on where in its line it begins, which no processor could guess.
    let first = first.cast::<u8>();
    (0..bytes.div_ceil(LINE_BYTES)).for_each(|line| fetch_line(first.wrapping_add(line * LINE_BYTES)));
    fetch_line(first.wrapping_add(bytes.saturating_sub(1)));
}

/// Asks for the line in which something begins.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "the instruction has no safe face")]
pub(super) fn fetch_line<T: ?Sized>(at: *const T) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: a hint; it reads nothing, and an address that is not mapped is passed over.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(at.cast()) };
}

/// Asks for nothing.
#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
pub(super) fn fetch_line<T: ?Sized>(_: *const T) {}
