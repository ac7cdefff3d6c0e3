//! The arguments of queued commands, as bulk strings one after the other.
//!
//! For: keeping megabytes of them, and handing them on, without copying much at once: they stand in pieces that are shared,
//! and a long string is a piece of its own.
//! Not here: which command stands where (`queue`).

use std::ops::Range;

use bytes::Bytes;
use korum_protocol::resp::Args;
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};

use crate::command::unit::put_args;
use crate::store::Source;

/// A piece ends behind the command with which it has so many bytes.
const PIECE_BYTES: usize = 2 * HELD_BYTES_MIN;

#[derive(Clone, Debug, Default)]
pub struct Bulks {
    /// Each with where it ends.
    pieces: Vec<(usize, Bytes)>,
    /// What comes behind them; it holds no string.
    open: Rope,
}

impl Bulks {
    /// Appends arguments, which may be parts of `source`; gives where they stand.
    pub fn push(&mut self, args: &Args<'_>, source: &Source) -> Range<usize> {
        let start = self.closed() + self.open.len();
        put_args(*args, source, &mut self.open);
        let end = self.closed() + self.open.len();
        if self.open.len() >= PIECE_BYTES || !self.open.is_flat() {
            for piece in std::mem::take(&mut self.open).take_pieces() {
                self.pieces.push((self.closed() + piece.len(), piece));
            }
        }
        start..end
    }

    /// Appends what stands in a range to `out`.
    pub fn put(&self, Range { mut start, end }: Range<usize>, out: &mut Rope) {
        let first = self.pieces.partition_point(|(until, _)| *until <= start);
        for (until, piece) in &self.pieces[first..] {
            let from = until - piece.len();
            out.push(piece.slice(start - from..end.min(*until) - from));
            if end <= *until {
                return;
            }
            start = *until;
        }
        out.extend_from_slice(&self.open.copied()[start - self.closed()..end - self.closed()]);
    }

    /// Forgets all; the room behind the pieces stays.
    pub fn clear(&mut self) {
        self.pieces.clear();
        self.open.clear();
    }

    /// Bytes of the pieces.
    fn closed(&self) -> usize {
        self.pieces.last().map_or(0, |(until, _)| *until)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_row_of_commands_reads_back(
            lengths in prop::collection::vec(prop_oneof![0..9_usize, 0..3 * HELD_BYTES_MIN], 1..9),
            is_shared: bool,
        ) {
            let (mut bulks, mut flat, mut ranges) = (Bulks::default(), Rope::new(), Vec::new());
            for (number, length) in lengths.into_iter().enumerate() {
                let word = Bytes::from(vec![number as u8; length]);
                let source = if is_shared { Source::of(word.clone()) } else { Source::none() };
                ranges.push(bulks.push(&Args::new(&word, &[0..0, 0..length]), &source));
                put_args(Args::new(&word, &[0..0, 0..length]), &Source::none(), &mut flat);
            }
            for (at, first) in ranges.iter().enumerate() {
                for last in &ranges[at..] {
                    let mut read = Rope::new();
                    bulks.put(first.start..last.end, &mut read);
                    prop_assert!(read.flat()[..] == flat.copied()[first.start..last.end]);
                }
            }
        }
    }
}
