//! Where the strings of a request or message come from, so that long ones are kept without copying them.
//!
//! For: turning a slice of a received buffer into a value that the store owns.
//! Not here: receiving (`net`), what is kept (`value`).
//!
//! A value that shares a buffer keeps the whole buffer; so only one that is nearly all of it may: the rest is counted
//! nowhere. The long strings of a buffer with several are copied out beforehand, a piece at a time, where nobody waits.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};

use super::item::Item;

/// Bytes copied before other tasks of the thread get their turn: a few hundred microseconds.
const COPY_BYTES: usize = 1 << 20;
/// The same for strings that are only looked at.
const RANGES_AT_ONCE: usize = 64 << 10;
/// What a string keeps of a buffer beside itself is this part of it at most.
const REST_PART: usize = 32;

/// A received buffer, and copies of the long strings in it that do not make it up.
#[derive(Clone, Debug, Default)]
pub struct Source {
    buffer: Bytes,
    /// What a string keeps that shares the buffer, bytes.
    room: usize,
    copies: Vec<(usize, Bytes)>,
}

impl Source {
    /// Every string is copied.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// A buffer that is an allocation of its own, or most of one.
    #[must_use]
    pub fn of(buffer: Bytes) -> Self {
        let room = buffer.len();
        Self::within(buffer, room)
    }

    /// A buffer that is a part of an allocation of `room` bytes.
    #[must_use]
    pub fn within(buffer: Bytes, room: usize) -> Self {
        Self { buffer, room, copies: Vec::new() }
    }

    /// A request in one buffer. A long argument that its rope has held is kept in place of a second copy, so it has to be
    /// one that may be kept for long.
    #[must_use]
    pub fn joined(mut rope: Rope) -> Self {
        let (mut buffer, mut copies) = (BytesMut::with_capacity(rope.len()), Vec::new());
        for piece in rope.take_pieces() {
            let start = buffer.len();
            let is_argument =
                piece.len() >= HELD_BYTES_MIN && buffer.ends_with(format!("${}\r\n", piece.len()).as_bytes());
            buffer.extend_from_slice(&piece);
            if is_argument {
                copies.push((start, piece));
            }
        }
        Self { copies, ..Self::of(buffer.freeze()) }
    }

    /// The buffer.
    #[must_use]
    pub fn buffer(&self) -> &Bytes {
        &self.buffer
    }

    /// Is a string of this length kept in the buffer in which it came, which has so much `room`? Both are bytes.
    #[must_use]
    pub fn shares(length: usize, room: usize) -> bool {
        length >= HELD_BYTES_MIN && length + length / REST_PART >= room
    }

    fn may_share(&self, length: usize) -> bool {
        Self::shares(length, self.room)
    }

    /// Copies the long strings among `ranges` that may not share the buffer; other tasks get their turn meanwhile.
    pub async fn copy_out(&mut self, ranges: impl Iterator<Item = Range<usize>>) {
        for (number, range) in (1_usize..).zip(ranges) {
            if number.is_multiple_of(RANGES_AT_ONCE) {
                tokio::task::yield_now().await;
            }
            if range.len() < HELD_BYTES_MIN || self.may_share(range.len()) || range.end > self.buffer.len() {
                continue;
            }
            let mut copy = BytesMut::with_capacity(range.len());
            for piece in self.buffer[range.clone()].chunks(COPY_BYTES) {
                copy.extend_from_slice(piece);
                tokio::task::yield_now().await;
            }
            self.copies.push((range.start, copy.freeze()));
        }
    }

    /// Where `part` stands in the buffer, if it is a part of it.
    #[must_use]
    pub fn position(&self, part: &[u8]) -> Option<usize> {
        let start = (part.as_ptr() as usize).checked_sub(self.buffer.as_ptr() as usize)?;
        (start.checked_add(part.len())? <= self.buffer.len()).then_some(start)
    }

    /// A string that can be kept for long.
    #[must_use]
    pub fn keep(&self, string: &[u8]) -> Bytes {
        self.kept(string).unwrap_or_else(|| Bytes::copy_from_slice(string))
    }

    /// The same, if it need not be copied for that.
    #[must_use]
    pub fn kept(&self, string: &[u8]) -> Option<Bytes> {
        let start = self.position(string).filter(|_| string.len() >= HELD_BYTES_MIN)?;
        let copy = self.copies.iter().find(|(at, copy)| *at == start && copy.len() == string.len());
        let shared = || self.may_share(string.len()).then(|| self.buffer.slice(start..start + string.len()));
        copy.map(|(_, copy)| copy.clone()).or_else(shared)
    }

    /// Lets `work` have a string as an item of a collection: [kept](Self::keep), if it is long.
    #[inline]
    pub fn as_item<R>(&self, string: &[u8], work: impl FnOnce(Item<'_>) -> R) -> R {
        let kept = Item::Plain(string).is_long().then(|| self.keep(string));
        work(Item::new(string, kept.as_ref()))
    }

    /// A string that is needed for a short time only, such as on its way to a socket.
    #[must_use]
    pub fn lend(&self, string: &[u8]) -> Bytes {
        match self.position(string) {
            Some(start) if string.len() >= HELD_BYTES_MIN => self.buffer.slice(start..start + string.len()),
            Some(_) | None => Bytes::copy_from_slice(string),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: usize = HELD_BYTES_MIN;

    #[tokio::test]
    async fn a_string_shares_the_buffer_only_if_it_is_nearly_all_of_it() {
        let buffer = Bytes::from((0..42 * LONG).map(|at| at as u8).collect::<Vec<u8>>());
        let mut source = Source::of(buffer.clone());
        source.copy_out([0..LONG, LONG..42 * LONG - 9, 42 * LONG - 9..42 * LONG].into_iter()).await;
        let is_in = |bytes: &Bytes| source.position(bytes).is_some();
        let (most, some, short) = (&buffer[LONG..42 * LONG - 9], &buffer[..LONG], &buffer[42 * LONG - 9..]);
        assert!(!is_in(&source.keep(&most[LONG..])), "it would keep a twentieth more");
        assert!(is_in(&source.keep(most)) && !is_in(&source.keep(some)) && !is_in(&source.keep(short)));
        assert_eq!(source.keep(some).as_ptr(), source.keep(some).as_ptr(), "it was copied once, before");
        for part in [most, some, short] {
            assert_eq!(source.keep(part), part);
            assert_eq!(source.lend(part), part);
        }
        assert!(is_in(&source.lend(some)) && !is_in(&source.lend(short)));
        assert_eq!(source.keep(b"from elsewhere"), "from elsewhere");
        assert_eq!(Source::none().keep(most), most);
        assert!(!is_in(&Source::within(buffer.clone(), 2 * buffer.len()).keep(most)));
    }

    #[test]
    fn what_a_rope_has_held_is_not_copied_again() {
        let (mut rope, long) = (Rope::from(&b"$65536\r\n"[..]), Bytes::from(vec![7; LONG]));
        rope.push(long.clone());
        rope.extend_from_slice(&[8; 2 * LONG]);
        let source = Source::joined(rope.clone());
        assert_eq!(source.buffer()[..], rope.flat()[..]);
        assert_eq!(source.keep(&source.buffer()[8..8 + LONG]).as_ptr(), long.as_ptr());
        assert_eq!(source.kept(&source.buffer()[8 + LONG..]), None);
    }
}
