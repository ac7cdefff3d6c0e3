//! The bytes of a segment's entries: a small log, oldest first.
//!
//! For: room for packed entries in few allocations that fit, at offsets that stay.
//! Not here: what the bytes mean (`entry`), which of them are dead (`segment`).
//!
//! The log is chunks of 7 KiB, of which only the last one is smaller and grows. So an append copies a chunk at most,
//! and what is allocated and not used is a part of one chunk. An entry lies in one chunk; where the next one does not
//! fit, a zero ends the chunk.

use std::ops::Range;

use super::allocator::{fitting, roomy};
use super::gather::Mover;
use super::near;

/// Bytes of a chunk: the allocator has nine of that length in a slab.
const CHUNK_BYTES: usize = 7 << 10;
/// So many bits of an offset say where in its chunk an entry is.
const CHUNK_BITS: u32 = CHUNK_BYTES.next_power_of_two().ilog2();
const IN_CHUNK: usize = (1 << CHUNK_BITS) - 1;
/// Offsets have so many bits.
const OFFSET_BITS: u32 = 30;

/// Bytes, only ever appended.
#[derive(Debug, Default)]
#[repr(C)]
pub(super) struct Arena {
    /// The first chunk, which is the only one of most segments with few keys: it is found without a step more.
    first: Box<[u8]>,
    /// The others.
    more: Box<[Box<[u8]>]>,
    /// Bytes used of the last chunk.
    last: u32,
    /// Bytes used of all chunks.
    used: u32,
    /// Bytes allocated for chunks.
    allocated: u32,
    /// Bytes that are still to come at least: chunks for them need not grow.
    expected: u16,
    bookmark: u16,
}

impl Arena {
    /// An empty one for entries of so many bytes together, and a few more.
    pub(super) fn with_room(bytes: usize) -> Self {
        Self { expected: (bytes + bytes / 32).try_into().unwrap_or(u16::MAX), ..Self::default() }
    }

    /// Bytes of all entries in it.
    pub(super) fn used(&self) -> usize {
        self.used as usize
    }

    /// Is something still to come that it was made for?
    pub(super) fn expects_more(&self) -> bool {
        self.expected > 0
    }

    /// The end of an entry that was noted last; 0 once entries have moved.
    pub(super) fn bookmark(&self) -> usize {
        self.bookmark.into()
    }

    /// Notes one, unless it is behind the first eight chunks: hardly any arena has more.
    pub(super) fn set_bookmark(&mut self, end: usize) {
        self.bookmark = end.try_into().unwrap_or(self.bookmark);
    }

    /// Bytes allocated.
    pub(super) fn heap_bytes(&self) -> usize {
        self.allocated as usize + size_of_val(&*self.more)
    }

    fn chunk_count(&self) -> usize {
        if self.first.is_empty() { 0 } else { 1 + self.more.len() }
    }

    #[inline]
    fn chunk(&self, number: usize) -> &[u8] {
        if number == 0 { &self.first } else { &self.more[number - 1] }
    }

    #[inline]
    fn chunk_mut(&mut self, number: usize) -> &mut Box<[u8]> {
        if number == 0 { &mut self.first } else { &mut self.more[number - 1] }
    }

    /// The bytes from `offset`, where an entry begins, to the end of its chunk.
    #[inline]
    pub(super) fn at(&self, offset: usize) -> &[u8] {
        &self.chunk(offset >> CHUNK_BITS)[offset & IN_CHUNK..]
    }

    /// The same, to be changed.
    #[inline]
    pub(super) fn at_mut(&mut self, offset: usize) -> &mut [u8] {
        &mut self.chunk_mut(offset >> CHUNK_BITS)[offset & IN_CHUNK..]
    }

    /// The entries from the one at `offset` on, as far as they are in its chunk: to the end of these bytes, or to a zero.
    #[inline]
    pub(super) fn rest_of_chunk(&mut self, offset: usize) -> &mut [u8] {
        let number = offset >> CHUNK_BITS;
        let end = if number == self.more.len() { self.last as usize } else { self.chunk(number).len() };
        &mut self.chunk_mut(number)[offset & IN_CHUNK..end]
    }

    /// The chunk behind that of `offset`; for asking for it.
    pub(super) fn next_chunk(&self, offset: usize) -> Option<*const u8> {
        self.more.get(offset >> CHUNK_BITS).map(|chunk| chunk.as_ptr())
    }

    /// Asks for the first chunk, so many bytes at most, and for where the others are.
    pub(super) fn fetch_front(&self, most: usize) {
        self.fetch_chunks();
        near::fetch(self.first.as_ptr(), self.first.len().min(most));
    }

    /// Asks for where the chunks are, if there are several.
    #[inline]
    pub(super) fn fetch_chunks(&self) {
        if let Some(last) = self.more.last() {
            near::fetch_line(self.more.as_ptr());
            near::fetch_line(last);
        }
    }

    /// Where the next entry begins, if it has room there; for asking for it.
    #[inline]
    pub(super) fn end(&self) -> *const u8 {
        self.chunk(self.more.len()).as_ptr().wrapping_add(self.last as usize)
    }

    fn add_chunk(&mut self, len: usize) {
        let wanted = u32::from(self.expected).max(self.used / 32) as usize;
        let bytes = fitting(len.max(wanted.min(CHUNK_BYTES)));
        let chunk = vec![0; bytes].into();
        if self.first.is_empty() {
            self.first = chunk;
        } else {
            self.more = std::mem::take(&mut self.more).into_iter().chain([chunk]).collect();
        }
        self.allocated += bytes as u32;
        self.last = 0;
    }

    /// Room for an entry of `len` bytes, which the caller fills, and where it is.
    pub(super) fn push(&mut self, len: usize) -> (usize, &mut [u8]) {
        debug_assert!(0 < len && len <= CHUNK_BYTES);
        let (used, wanted) = (self.last as usize, self.last as usize + len);
        match self.chunk_count() {
            0 => self.add_chunk(len),
            count => {
                let chunk = self.chunk_mut(count - 1);
                if wanted > CHUNK_BYTES {
                    if let Some(end) = chunk.get_mut(used) {
                        *end = 0;
                    }
                    self.add_chunk(len);
                } else if wanted > chunk.len() {
                    let mut larger = Box::<[u8]>::from(vec![0; roomy(wanted)]);
                    larger[..used].copy_from_slice(&chunk[..used]);
                    let more = larger.len() - chunk.len();
                    *chunk = larger;
                    self.allocated += more as u32;
                }
            }
        }
        let (index, start) = (self.chunk_count() - 1, self.last as usize);
        let offset = index << CHUNK_BITS | start;
        assert!(offset >> OFFSET_BITS == 0, "a segment that cannot be split keeps little in its arena");
        self.last += len as u32;
        self.used += len as u32;
        self.expected = self.expected.saturating_sub(len as u16);
        (offset, &mut self.chunk_mut(index)[start..start + len])
    }

    /// Where the first entry at or behind `offset`, which is the end of an entry or of the arena, begins.
    #[inline]
    pub(super) fn next(&self, offset: usize) -> Option<usize> {
        let (chunk, at) = (offset >> CHUNK_BITS, offset & IN_CHUNK);
        let count = self.chunk_count();
        if chunk + 1 >= count {
            return (chunk + 1 == count && at < self.last as usize).then_some(offset);
        }
        // A full chunk ends where the next one begins.
        match self.chunk(chunk).get(at) {
            Some(0) | None => Some((chunk + 1) << CHUNK_BITS),
            Some(_) => Some(offset),
        }
    }

    /// Moves entries in `run`, which stand next to each other in one chunk, to the front as far as there is room behind
    /// `end`, where what was moved before them ends; returns where they begin now.
    ///
    /// Whoever moves entries does it in their order, and ends with [`Self::truncate`].
    pub(super) fn slide(&mut self, run: Range<usize>, end: &mut usize) -> usize {
        let (from, at) = (run.start >> CHUNK_BITS, run.start & IN_CHUNK);
        if self.room(*end) < run.len() {
            let used = *end & IN_CHUNK;
            if let Some(rest) = self.chunk_mut(*end >> CHUNK_BITS).get_mut(used) {
                *rest = 0;
            }
            *end = ((*end >> CHUNK_BITS) + 1) << CHUNK_BITS;
        }
        let (to, place) = (*end >> CHUNK_BITS, *end & IN_CHUNK);
        if to == from {
            self.chunk_mut(to).copy_within(at..at + run.len(), place);
        } else {
            let (before, behind) = self.more.split_at_mut(from - 1);
            let target = if to == 0 { &mut self.first } else { &mut before[to - 1] };
            target[place..place + run.len()].copy_from_slice(&behind[0][at..at + run.len()]);
        }
        *end += run.len();
        *end - run.len()
    }

    /// Bytes behind `end` in its chunk.
    pub(super) fn room(&self, end: usize) -> usize {
        self.chunk(end >> CHUNK_BITS).len() - (end & IN_CHUNK)
    }

    /// Keeps what ends at `end`, so many bytes of entries.
    pub(super) fn truncate(&mut self, end: usize, used: usize) {
        let (count, last) = ((end >> CHUNK_BITS) + 1, end & IN_CHUNK);
        let mut more = std::mem::take(&mut self.more).into_vec();
        self.allocated -= more.drain(count - 1..).map(|chunk| chunk.len() as u32).sum::<u32>();
        self.more = more.into();
        (self.last, self.used, self.bookmark) = (last as u32, used as u32, 0);
        // As much room as a new one would have.
        let fits = roomy((last + used / 32).min(CHUNK_BYTES));
        let chunk = self.chunk_mut(count - 1);
        if fits < chunk.len() {
            let less = chunk.len() - fits;
            *chunk = chunk[..fits].into();
            self.allocated -= less as u32;
        }
    }

    /// Moves chunks that are scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        mover.slice(&mut self.first);
        mover.slice(&mut self.more);
        self.more.iter_mut().for_each(|chunk| mover.slice(chunk));
    }

    /// Derives the accounts again.
    ///
    /// # Panics
    /// When one does not hold.
    pub(super) fn check(&self) {
        assert_eq!(
            self.allocated as usize,
            (0..self.chunk_count()).map(|number| self.chunk(number).len()).sum::<usize>()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_in_order_and_where_they_were_put() {
        let mut arena = Arena::default();
        let mut put = Vec::new();
        for number in 0..3000_usize {
            let len = 7 + number * 31 % 500;
            let (offset, room) = arena.push(len);
            room.fill((number % 250 + 1) as u8);
            put.push((offset, len));
        }
        assert_eq!(arena.used(), put.iter().map(|(_, len)| len).sum::<usize>());
        let mut at = 0;
        for (number, (offset, len)) in put.into_iter().enumerate() {
            assert_eq!(arena.next(at), Some(offset));
            assert!(arena.at(offset)[..len].iter().all(|&byte| usize::from(byte) == number % 250 + 1));
            at = offset + len;
        }
        assert_eq!(arena.next(at), None);
        assert_eq!(Arena::default().next(0), None);
    }
}
