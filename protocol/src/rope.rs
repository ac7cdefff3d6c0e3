//! Bytes that are put together without copying the long strings in them.
//!
//! For: replies, effects and frames that carry large values: short pieces are copied, long ones are held.
//! Not here: what the bytes mean.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

/// A string of at least so many bytes is held, a shorter one is copied as a rule, bytes: copying it takes some ten
/// microseconds, as long as what the parting costs.
pub const HELD_BYTES_MIN: usize = 64 << 10;
/// The same for one that mostly goes straight to a socket.
pub const SHARED_BYTES_MIN: usize = 12 << 10;
/// Bytes at the front of a long reply that are copied, so that it can be looked at: more than its headers have.
const HEAD_BYTES: usize = 64;

/// Bytes, in order: copied ones, and long strings in their places between them.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Rope {
    pub(crate) bytes: BytesMut,
    pub(crate) held: Held,
}

/// The long strings of a rope, each with how many copied bytes stand before it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    strings: Vec<(usize, Bytes)>,
    total: usize,
}

/// A place in a rope, between what was written before it and what is written after it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Mark {
    pub(crate) bytes: usize,
    pub(crate) strings: usize,
    /// Bytes of those strings.
    held: usize,
}

impl Mark {
    /// The place behind so many copied bytes, before any string.
    pub(crate) fn behind(bytes: usize) -> Self {
        Self { bytes, ..Self::default() }
    }
}

impl Held {
    pub(crate) fn push(&mut self, at: usize, string: Bytes) {
        self.total += string.len();
        self.strings.push((at, string));
    }

    /// The place behind all of them, and behind so many copied bytes.
    pub(crate) fn mark(&self, bytes: usize) -> Mark {
        Mark { bytes, strings: self.strings.len(), held: self.total }
    }

    pub(crate) fn total_since(&self, mark: Mark) -> usize {
        self.total - mark.held
    }

    #[inline]
    pub(crate) fn truncate(&mut self, count: usize) {
        while self.strings.len() > count {
            self.total -= self.strings.pop().map_or(0, |(_, string)| string.len());
        }
    }
}

impl Rope {
    /// An empty rope.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of bytes, held ones included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len() + self.held.total
    }

    /// The same without strings of [`HELD_BYTES_MIN`] or more; O(N) with N strings.
    #[must_use]
    pub fn short_bytes(&self) -> usize {
        let lengths = self.held.strings.iter().map(|(_, string)| string.len());
        self.bytes.len() + lengths.filter(|&length| length < HELD_BYTES_MIN).sum::<usize>()
    }

    /// No bytes at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Holds no string: [`Self::copied`] is everything.
    #[must_use]
    pub fn is_flat(&self) -> bool {
        self.held.strings.is_empty()
    }

    /// The copied bytes, without the strings between them.
    #[must_use]
    pub fn copied(&self) -> &[u8] {
        &self.bytes
    }

    /// Where copied bytes are appended.
    pub fn copied_mut(&mut self) -> &mut BytesMut {
        &mut self.bytes
    }

    /// Bytes that it could hold without growing.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Appends a copy.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Appends a string, held if it is long.
    pub fn push(&mut self, string: Bytes) {
        self.push_held_from(HELD_BYTES_MIN, string);
    }

    /// The same, held from `least` bytes on.
    pub fn push_held_from(&mut self, least: usize, string: Bytes) {
        if string.len() >= least {
            self.held.push(self.bytes.len(), string);
        } else {
            self.bytes.extend_from_slice(&string);
        }
    }

    /// The present end.
    #[must_use]
    pub fn mark(&self) -> Mark {
        self.held.mark(self.bytes.len())
    }

    /// Bytes after a mark.
    #[must_use]
    pub fn len_since(&self, mark: Mark) -> usize {
        self.bytes.len() - mark.bytes + self.held.total_since(mark)
    }

    /// The copied bytes after a mark: what stands there begins with them unless it begins with a held string.
    #[must_use]
    pub fn copied_since(&self, mark: Mark) -> &[u8] {
        &self.bytes[mark.bytes..]
    }

    /// Takes back everything after a mark.
    pub fn truncate(&mut self, mark: Mark) {
        self.bytes.truncate(mark.bytes);
        self.held.truncate(mark.strings);
    }

    /// Takes everything back; the room stays.
    pub fn clear(&mut self) {
        self.truncate(Mark::default());
    }

    /// Appends another rope.
    pub fn append(&mut self, other: &Self) {
        self.append_part(other, Mark::default(), other.mark());
    }

    /// The same, where long rows of its copied bytes are held from then on.
    pub fn absorb(&mut self, mut other: Self) {
        other.take_pieces().into_iter().for_each(|piece| self.push(piece));
    }

    /// Appends what stands between two marks of another rope.
    pub fn append_part(&mut self, other: &Self, from: Mark, until: Mark) {
        let mut at = from.bytes;
        for (position, string) in &other.held.strings[from.strings..until.strings] {
            self.bytes.extend_from_slice(&other.bytes[at..*position]);
            self.held.push(self.bytes.len(), string.clone());
            at = *position;
        }
        self.bytes.extend_from_slice(&other.bytes[at..until.bytes]);
    }

    /// The same up to its end, for a rope that is made of very many: unless all is short, what is copied is held from
    /// then on, so that it is not copied again when this one grows or is appended.
    pub fn hold_rest(&mut self, other: &Self, from: Mark) {
        if self.len() + other.len() < HELD_BYTES_MIN {
            return self.append_part(other, from, other.mark());
        }
        let mut at = from.bytes;
        let strings = other.held.strings[from.strings..].iter().cloned();
        for (position, string) in strings.chain([(other.bytes.len(), Bytes::new())]) {
            let pieces = [Bytes::copy_from_slice(&other.bytes[at..position]), string];
            for piece in pieces.into_iter().filter(|piece| !piece.is_empty()) {
                self.held.push(self.bytes.len(), piece);
            }
            at = position;
        }
    }

    /// All bytes, in order, where they lie; no slice is empty.
    pub fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let (mut at, last) = (0, self.held.strings.last().map_or(0, |(position, _)| *position));
        let pairs = self.held.strings.iter().flat_map(move |(position, string)| {
            [&self.bytes[std::mem::replace(&mut at, *position)..*position], &string[..]]
        });
        pairs.chain([&self.bytes[last..]]).filter(|slice| !slice.is_empty())
    }

    /// Appends all bytes to `out`, as copies.
    pub fn copy_to(&self, out: &mut BytesMut) {
        out.reserve(self.len());
        self.slices().for_each(|slice| out.extend_from_slice(slice));
    }

    /// The place after `prefix`, if the rope begins with it and no held string does.
    #[must_use]
    pub fn after_prefix(&self, prefix: &[u8]) -> Option<Mark> {
        let is_before = self.held.strings.first().is_some_and(|(at, _)| *at < prefix.len());
        let begins = !is_before && self.bytes.starts_with(prefix);
        begins.then_some(Mark::behind(prefix.len()))
    }

    /// All bytes in one piece, copied only if some are held.
    #[must_use]
    pub fn flat(&self) -> Cow<'_, [u8]> {
        if self.is_flat() {
            return Cow::Borrowed(&self.bytes);
        }
        let mut out = BytesMut::new();
        self.copy_to(&mut out);
        Cow::Owned(out.into())
    }

    /// What stands between two marks; held strings stay held.
    #[must_use]
    pub fn part(&self, from: Mark, until: Mark) -> Self {
        let mut part = Self::new();
        part.append_part(self, from, until);
        part
    }

    /// All bytes, in order, in pieces that share what is held. Leaves the rope empty.
    pub fn take_pieces(&mut self) -> VecDeque<Bytes> {
        let mut pieces = VecDeque::with_capacity(2 * self.held.strings.len() + 1);
        let mut taken = 0;
        let mut bytes = self.bytes.split().freeze();
        for (position, string) in self.held.strings.drain(..) {
            if position > taken {
                pieces.push_back(bytes.split_to(position - taken));
                taken = position;
            }
            pieces.push_back(string);
        }
        self.held.total = 0;
        if !bytes.is_empty() {
            pieces.push_back(bytes);
        }
        pieces
    }

    /// All bytes, copied into one piece unless they are one already.
    #[must_use]
    pub fn into_bytes(mut self) -> Bytes {
        if self.is_flat() {
            return self.bytes.freeze();
        }
        let mut pieces = self.take_pieces();
        if pieces.len() == 1
            && let Some(only) = pieces.pop_front()
        {
            return only;
        }
        let mut out = BytesMut::with_capacity(pieces.iter().map(Bytes::len).sum());
        pieces.iter().for_each(|piece| out.extend_from_slice(piece));
        out.freeze()
    }

    /// The same bytes; if all were copied in and they are many, as one string that is handed on without another copy.
    #[must_use]
    pub fn into_held(self) -> Self {
        self.into_held_from(HELD_BYTES_MIN)
    }

    /// The same from `least` bytes on.
    #[must_use]
    pub fn into_held_from(self, least: usize) -> Self {
        if !self.is_flat() || self.len() < least {
            return self;
        }
        let mut held = Held::default();
        held.push(0, self.bytes.freeze());
        Self { bytes: BytesMut::new(), held }
    }

    /// The same bytes; if they are one held string, its first 64 are copied, so that they can be looked at.
    #[must_use]
    pub fn with_head(mut self) -> Self {
        if self.bytes.is_empty()
            && let [(at, string)] = &mut self.held.strings[..]
            && string.len() > HEAD_BYTES
        {
            self.bytes.extend_from_slice(&string.split_to(HEAD_BYTES));
            *at = HEAD_BYTES;
            self.held.total -= HEAD_BYTES;
        }
        self
    }
}

impl From<BytesMut> for Rope {
    fn from(bytes: BytesMut) -> Self {
        Self { bytes, held: Held::default() }
    }
}

impl From<&[u8]> for Rope {
    fn from(bytes: &[u8]) -> Self {
        Self { bytes: bytes.into(), held: Held::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn long(byte: u8) -> Bytes {
        vec![byte; HELD_BYTES_MIN].into()
    }

    /// A rope of short (`false`) and long strings, and its bytes with the marks between them.
    fn woven(kinds: &[bool]) -> (Rope, Vec<u8>, Vec<(Mark, usize)>) {
        let (mut rope, mut flat) = (Rope::new(), Vec::new());
        let mut marks = vec![(rope.mark(), 0)];
        for (at, &is_long) in kinds.iter().enumerate() {
            let string = if is_long { long(at as u8) } else { Bytes::from(vec![at as u8; at]) };
            flat.extend_from_slice(&string);
            rope.push(string);
            marks.push((rope.mark(), flat.len()));
        }
        (rope, flat, marks)
    }

    #[test]
    fn a_reply_that_is_held_shows_its_head() {
        let rope = Rope::from(&[b"*1\r\n", &long(7)[..]].concat()[..]);
        let held = rope.clone().into_held().with_head();
        assert_eq!((held.copied().len(), held.flat()), (HEAD_BYTES, rope.flat()));
        assert_eq!(held.after_prefix(b"*1\r\n"), Some(Mark::behind(4)));
        assert_eq!(held.clone().with_head(), held);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn a_rope_is_its_bytes_wherever_it_is_cut(kinds in prop::collection::vec(any::<bool>(), 0..6)) {
            let (rope, flat, marks) = woven(&kinds);
            prop_assert_eq!(rope.len(), flat.len());
            for (i, &(from, start)) in marks.iter().enumerate() {
                for &(until, end) in &marks[i..] {
                    prop_assert_eq!(&rope.part(from, until).into_bytes()[..], &flat[start..end]);
                }
                prop_assert_eq!(rope.len_since(from), flat.len() - start);
                let mut shorter = rope.clone();
                shorter.truncate(from);
                prop_assert_eq!(&shorter.clone().into_bytes()[..], &flat[..start]);
                shorter.append_part(&rope, from, rope.mark());
                prop_assert_eq!(&shorter, &rope);
                shorter.hold_rest(&rope, from);
                prop_assert!(rope.is_flat() || shorter.copied() == rope.copied());
                prop_assert_eq!(&shorter.into_bytes()[..], &[&flat[..], &flat[start..]].concat()[..]);
            }
            let mut copy = BytesMut::new();
            rope.copy_to(&mut copy);
            prop_assert_eq!(&copy[..], &flat[..]);
        }
    }

    #[test]
    fn what_is_long_is_held_and_what_is_short_is_copied() {
        let (mut rope, _, _) = woven(&[false, false, true, true, false]);
        let strings: Vec<_> = rope.held.strings.iter().map(|(_, string)| string.as_ptr()).collect();
        let pieces: Vec<_> = rope.take_pieces().into();
        assert_eq!(pieces.iter().map(Bytes::len).collect::<Vec<_>>(), [1, HELD_BYTES_MIN, HELD_BYTES_MIN, 4]);
        assert_eq!([pieces[1].as_ptr(), pieces[2].as_ptr()], strings[..]);
        assert!(rope.is_empty() && rope.is_flat());
    }
}
