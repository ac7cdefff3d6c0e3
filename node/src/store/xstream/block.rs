//! Up to a hundred entries in one allocation.
//!
//! For: entries side by side, as differences to the first one: the names of its fields are written once.
//! Not here: which block an entry belongs to (`mod`).
//!
//! ```text
//! block  = names of the first entry's fields: number, strings | entries
//! entry  = length of the rest | ms, seq as differences to the first id | 0 values | n fields with values
//!                                                  the names of the block, own names
//! ```
//! Numbers and strings are those of `fields`; a difference is zigzag. When a block is full is decided as Redis 7
//! does for its nodes with its defaults, so that `~` trims the same entries: that takes the size that Redis' form
//! of the block would have.

use std::ops::RangeInclusive;

use smallvec::SmallVec;

use super::content::Content;
use super::fields::{
    Entry, Fields, number_bytes, put_number, put_string, string_bytes, take_number, take_string,
};
use super::id::StreamId;
use crate::store::allocator::fitting;
use crate::store::gather::Mover;
use crate::store::integer;
use crate::store::item::Item;

/// Most entries that a block ever takes (Redis' `stream-node-max-entries`).
pub const BLOCK_ENTRIES_MAX: u16 = 100;
/// A block takes nothing that would fill it up to this (Redis' `stream-node-max-bytes`).
const BLOCK_BYTES_MAX: usize = 4096;

/// Entries whose ids follow each other. It is never empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Block {
    bytes: Content,
    /// The id of the entry that came last, whether it is still there or not.
    pub(super) last: StreamId,
    /// Entries that are there.
    pub(super) len: u16,
    /// Entries that came, those included that are gone.
    pub(super) used: u16,
    /// What Redis' listpack of it would take, bytes.
    listpack_bytes: u32,
}

impl Block {
    /// A block that begins with this entry.
    pub(super) fn new(id: StreamId, fields: &Fields<'_>) -> Self {
        let mut bytes = Vec::with_capacity(fields.encoded_bytes() + 24);
        put_number(&mut bytes, fields.len() as u64);
        fields.iter().for_each(|(name, _)| put_string(&mut bytes, name));
        let names: usize = fields.iter().map(|(name, _)| listpack::string(name)).sum();
        let head =
            listpack::EMPTY + 3 * listpack::integer(0) + listpack::integer(fields.len() as i64) + names;
        let mut block = Self {
            bytes: Content::Own(bytes),
            last: id,
            len: 0,
            used: 0,
            listpack_bytes: u32::try_from(head).unwrap_or(u32::MAX),
        };
        block.push(id, id, fields);
        block.bytes.hold_if_long();
        block
    }

    /// Whether it takes one more entry.
    pub(super) fn has_room(&self, fields: &Fields<'_>) -> bool {
        let bytes: usize = fields.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.used < BLOCK_ENTRIES_MAX && self.listpack_bytes as usize + bytes < BLOCK_BYTES_MAX
    }

    /// Adds an entry; `first` is the id of the block.
    pub(super) fn push(&mut self, first: StreamId, id: StreamId, fields: &Fields<'_>) {
        let (ms, seq) = (id.ms.wrapping_sub(first.ms) as i64, id.seq.wrapping_sub(first.seq) as i64);
        let (pairs, mut names, _) = self.parts();
        let has_names = pairs == fields.len()
            && fields.iter().all(|(name, _)| take_string(&mut names).is_some_and(|known| known == name));
        let head = [zigzag(ms), zigzag(seq), if has_names { 0 } else { fields.len() as u64 }];
        let strings =
            || fields.iter().flat_map(|(name, value)| [name, value].into_iter().skip(has_names.into()));
        let bytes =
            head.into_iter().map(number_bytes).sum::<usize>() + strings().map(string_bytes).sum::<usize>();
        let out = self.bytes.to_mut();
        let needed = out.len() + number_bytes(bytes as u64) + bytes;
        if needed > out.capacity() {
            out.reserve_exact(fitting(needed + out.len() / 4) - out.len());
        }
        put_number(out, bytes as u64);
        head.into_iter().for_each(|number| put_number(out, number));
        strings().for_each(|string| put_string(out, string));
        // Flags, differences and the number of items behind; then the items.
        let count = fields.len() as i64;
        let mut listpack_bytes = listpack::integer(0) + listpack::integer(ms) + listpack::integer(seq);
        listpack_bytes += listpack::integer(3 + if has_names { count } else { 2 * count + 1 });
        listpack_bytes += if has_names { 0 } else { listpack::integer(count) };
        listpack_bytes += strings().map(listpack::string).sum::<usize>();
        self.listpack_bytes =
            self.listpack_bytes.saturating_add(u32::try_from(listpack_bytes).unwrap_or(u32::MAX));
        self.last = id;
        self.len += 1;
        self.used += 1;
    }

    /// No entry will be added any more.
    pub(super) fn close(&mut self) {
        if let Content::Own(bytes) = &mut self.bytes {
            bytes.shrink_to_fit();
        }
    }

    /// Moves its allocation, if that is scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        match &mut self.bytes {
            Content::Own(bytes) => mover.row(bytes),
            Content::Held(bytes) => _ = mover.boxed(bytes),
        }
    }

    /// What it holds on the heap, itself included as it is shared, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        fitting(size_of::<(Self, [usize; 2])>()) + self.bytes.heap_bytes()
    }

    /// Bytes of its entries.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Number of names, the names, the entries.
    fn parts(&self) -> (usize, &[u8], &[u8]) {
        let mut rest = &self.bytes[..];
        let pairs = take_number(&mut rest).unwrap_or(0) as usize;
        let names = rest;
        for _ in 0..pairs {
            take_string(&mut rest);
        }
        (pairs, &names[..names.len() - rest.len()], rest)
    }

    /// The entries, in order; `first` is the id of the block.
    pub(super) fn entries(&self, first: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone + use<'_> {
        let (pairs, names, mut rest) = self.parts();
        std::iter::from_fn(move || take_entry(&mut rest, first, pairs, names))
    }

    /// The same, the last one first.
    pub(super) fn entries_back(&self, first: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone + use<'_> {
        let (pairs, names, all) = self.parts();
        let mut rest = all;
        let starts: SmallVec<[u32; BLOCK_ENTRIES_MAX.next_power_of_two() as usize]> =
            std::iter::from_fn(|| {
                let start = all.len() - rest.len();
                take_string(&mut rest).map(|_| start as u32)
            })
            .collect();
        starts
            .into_iter()
            .rev()
            .filter_map(move |start| take_entry(&mut &all[start as usize..], first, pairs, names))
    }

    /// The id of the last entry that is there; `first` is that of the block.
    pub(super) fn top_id(&self, first: StreamId) -> StreamId {
        if self.len == self.used {
            return self.last;
        }
        self.entries(first).last().map_or(first, |entry| entry.id)
    }

    /// Removes the entries that are to go; how many went. If that was all, it is to be dropped.
    pub(super) fn remove(&mut self, first: StreamId, is_gone: impl Fn(StreamId) -> bool) -> usize {
        // A long entry is alone in its block, which is not copied to be left as it is, or empty.
        if self.len == 1 {
            let removed = self.entries(first).all(|entry| is_gone(entry.id));
            self.len -= u16::from(removed);
            return removed.into();
        }
        let start = self.bytes.len() - self.parts().2.len();
        let (bytes, mut from, mut to, mut removed) = (self.bytes.to_mut(), start, start, 0);
        while from < bytes.len() {
            let mut rest = &bytes[from..];
            let entry = take_string(&mut rest);
            let id = entry.and_then(|mut entry| take_id(&mut entry, first));
            let end = if entry.is_some() { bytes.len() - rest.len() } else { bytes.len() };
            if id.is_some_and(&is_gone) {
                removed += 1;
            } else {
                bytes.copy_within(from..end, to);
                to += end - from;
            }
            from = end;
        }
        bytes.truncate(to);
        if bytes.capacity() > 2 * bytes.len().max(64) {
            bytes.shrink_to(bytes.len());
        }
        self.len -= removed;
        usize::from(removed)
    }

    /// Appends the first of its bytes, and returns the rest.
    pub(super) fn write(&self, out: &mut Vec<u8>) -> Item<'_> {
        out.extend_from_slice(&self.last.to_bytes());
        put_number(out, self.used.into());
        put_number(out, self.listpack_bytes.into());
        self.bytes.item()
    }

    /// Reads all of `input`; `None` if it is not a block that begins with `first`, or its ids are not in order.
    /// It has what `keep` makes of its bytes. Also returns the ids of its first and its last entry.
    pub(super) fn read(
        mut input: &[u8],
        first: StreamId,
        keep: impl FnOnce(&[u8]) -> Content,
    ) -> Option<(Self, RangeInclusive<StreamId>)> {
        let (last, rest) = input.split_first_chunk()?;
        input = rest;
        let last = StreamId::from_bytes(*last);
        let used = u16::try_from(take_number(&mut input)?).ok()?;
        let listpack_bytes = u32::try_from(take_number(&mut input)?).ok()?;
        let mut rest = input;
        let pairs = usize::try_from(take_number(&mut rest)?).ok()?;
        for _ in 0..pairs {
            take_string(&mut rest)?;
        }
        let (mut len, mut least, mut before) = (0u16, None, None);
        while !rest.is_empty() {
            let mut entry = take_string(&mut rest)?;
            let ms = first.ms.wrapping_add(unzigzag(take_number(&mut entry)?) as u64);
            let seq = first.seq.wrapping_add(unzigzag(take_number(&mut entry)?) as u64);
            let id = StreamId { ms, seq };
            if id < before.map_or(first, |before| before) || before == Some(id) {
                return None;
            }
            (least, before) = (least.or(Some(id)), Some(id));
            let own = usize::try_from(take_number(&mut entry)?).ok()?;
            let strings = if own == 0 { pairs } else { own.checked_mul(2)? };
            for _ in 0..strings {
                take_string(&mut entry)?;
            }
            if !entry.is_empty() {
                return None;
            }
            len = len.checked_add(1)?;
        }
        let (least, top) = least.zip(before)?;
        let is_whole = pairs > 0 && len <= used && top <= last;
        is_whole.then(|| (Self { bytes: keep(input), last, len, used, listpack_bytes }, least..=top))
    }
}

/// Takes an entry from the front of those of a block, which has this id and so many names.
#[inline]
fn take_entry<'a>(rest: &mut &'a [u8], first: StreamId, pairs: usize, names: &'a [u8]) -> Option<Entry<'a>> {
    let mut entry = take_string(rest)?;
    let id = take_id(&mut entry, first)?;
    let own = take_number(&mut entry)? as usize;
    let (pairs, names) = if own == 0 { (pairs, Some(names)) } else { (own, None) };
    Some(Entry { id, pairs, names, content: entry })
}

#[inline]
fn take_id(entry: &mut &[u8], first: StreamId) -> Option<StreamId> {
    let ms = first.ms.wrapping_add(unzigzag(take_number(entry)?) as u64);
    let seq = first.seq.wrapping_add(unzigzag(take_number(entry)?) as u64);
    Some(StreamId { ms, seq })
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// How much room Redis' listpacks need, bytes.
mod listpack {
    /// One without items.
    pub(super) const EMPTY: usize = 7;

    /// An item that is an integer.
    pub(super) fn integer(number: i64) -> usize {
        let bytes = match number {
            0..=127 => 1,
            -4096..=4095 => 2,
            -32_768..=32_767 => 3,
            -8_388_608..=8_388_607 => 4,
            -2_147_483_648..=2_147_483_647 => 5,
            _ => 9,
        };
        with_length(bytes)
    }

    /// An item that is a string; one that spells an integer is kept as one.
    pub(super) fn string(bytes: &[u8]) -> usize {
        if let Some(number) = super::integer::parse(bytes) {
            return integer(number);
        }
        with_length(
            bytes.len()
                + match bytes.len() {
                    0..64 => 1,
                    64..4096 => 2,
                    _ => 5,
                },
        )
    }

    fn with_length(bytes: usize) -> usize {
        bytes
            + match bytes {
                0..=127 => 1,
                128..16_383 => 2,
                16_383..2_097_151 => 3,
                2_097_151..268_435_455 => 4,
                _ => 5,
            }
    }
}
