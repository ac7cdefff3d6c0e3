//! The partitions of several commands, held together.
//!
//! For: paying for the memory accesses of a row of commands once. A look-up waits for memory four or five times, each time
//! for what the next address is read from. Here the steps are made for all commands of a row in turn, and each step only
//! asks for what the next one needs (`near`), so that the waits pass while the others are looked at. The same for the
//! partitions that the hand of evictions comes to next.
//! Not here: which commands those are (`net::ahead`, `net::connection::round`), what they do (`dispatch::{short, split}`).
//!
//! Whoever holds a row waits for no lock: those that are taken are left out. So rows of two threads never wait for each
//! other in a circle.

use korum_protocol::map::PartitionId;
use smallvec::SmallVec;

use super::partitions::{Held, Store};
use super::position::HashPosition;
use super::segment::Segment;

/// Commands of a row, or items of a collection: as many accesses as a core has under way at a time, and few enough that nobody waits long for one
/// of their locks (a few microseconds).
pub const AT_ONCE: usize = 16;
/// A row ends when it has copied so many bytes, for the same reason.
pub const ROW_BYTES: usize = 32 << 10;
/// What is asked for of each allocation of a segment ahead of a pass, bytes: all, where it has a few keys.
const FRONT_BYTES: usize = 256;

/// Locked partitions, one for each command of a row.
pub struct Row<'a>(SmallVec<[(PartitionId, Option<Held<'a>>); AT_ONCE]>);

impl Store {
    /// Holds the partitions of these places as far as nobody else does, with what leads to the places on its way. No
    /// change of their memory is counted unless [`Held::count`] says so. They were asked for already ([`Self::fetch`]).
    #[must_use]
    pub fn hold(&self, wanted: &[(PartitionId, HashPosition)], are_written: bool) -> Row<'_> {
        let row = self.lock_free_ones(wanted);
        if wanted.len() > 1 || are_written {
            row.fetch(wanted, are_written);
        }
        row
    }

    /// Brings nearer what leads to these places, for commands that take their locks themselves. Their partitions were asked
    /// for already ([`Self::fetch_for_any`]).
    pub fn warm(&self, wanted: &[(PartitionId, HashPosition)], are_written: bool) {
        wanted.chunks(AT_ONCE).for_each(|row| drop(self.hold(row, are_written)));
    }

    /// Brings nearer how a row of partitions from `first` on begins, for who is about to pass all entries of those that
    /// are served here. Where each has few keys, getting to them takes longer than passing them.
    pub(super) fn warm_fronts(&self, first: usize) {
        let ids = (first..self.len()).take(AT_ONCE).map(|id| id as PartitionId);
        let wanted: SmallVec<[_; AT_ONCE]> =
            ids.filter(|&id| self.is_served(id)).map(|id| (id, HashPosition::START)).collect();
        wanted.iter().for_each(|&(id, _)| self.fetch_whole(id));
        let row = self.lock_free_ones(&wanted);
        let tables = row.0.iter().flat_map(|(_, held)| held).map(|held| &held.keyspace.table);
        let segments: SmallVec<[_; AT_ONCE]> =
            tables.filter_map(|table| table.fetch_segment(HashPosition::START, true)).collect();
        segments.iter().for_each(|segment| segment.fetch_front(FRONT_BYTES));
    }

    #[inline(always)]
    fn lock_free_ones(&self, wanted: &[(PartitionId, HashPosition)]) -> Row<'_> {
        let mut row = Row(SmallVec::new());
        for &(id, _) in wanted {
            let mut held = self.try_lock(id);
            held.iter_mut().for_each(Held::spare_the_count);
            row.0.push((id, held));
        }
        row
    }
}

impl<'a> Row<'a> {
    /// Asks for the segments of all, then for their indexes, then for their entries, then for what a new key goes on to,
    /// and for long values.
    fn fetch(&self, wanted: &[(PartitionId, HashPosition)], are_written: bool) {
        let mut segments = [None; AT_ONCE];
        for (at, ((_, position), found)) in wanted.iter().zip(&mut segments).enumerate() {
            let Some(partition) = self.get(at) else {
                continue;
            };
            if are_written {
                partition.fetch_for_effects();
            }
            let segment = partition.keyspace.table.fetch_segment(*position, are_written);
            *found = segment.map(|segment| (segment, position.table_hash()));
        }
        segments.iter().flatten().for_each(|(segment, hash)| segment.fetch_index(*hash));
        let mut new = SmallVec::<[usize; AT_ONCE]>::new();
        for (at, found) in segments.iter().enumerate() {
            if let Some((segment, hash)) = found
                && !segment.fetch_entry(*hash)
                && are_written
            {
                segment.fetch_end();
                self.get(at).inspect(|partition| partition.keyspace.fetch_accounts());
                new.push(at);
            }
        }
        for at in new {
            self.get(at).inspect(|partition| partition.keyspace.ghost.fetch(wanted[at].1));
        }
        // The first entry, which is read next anyway, speaks for the others: rows of short values pay for one look.
        let mut found = segments.iter().flatten().filter_map(|(segment, hash)| segment.is_long(*hash));
        if wanted.len() > 1 && found.next() == Some(true) {
            fetch_values(&segments);
        }
    }

    #[inline]
    fn get(&self, at: usize) -> Option<&Held<'a>> {
        self.0[self.holder(at)?].1.as_ref()
    }

    /// The partition of a command, by its place in the row; `None` if somebody else holds it.
    #[inline]
    pub fn partition(&mut self, at: usize) -> Option<&mut Held<'a>> {
        let holder = self.holder(at)?;
        self.0[holder].1.as_mut()
    }

    /// Which command holds the partition of this one: itself, or an earlier one, as with keys of one hash tag.
    #[inline]
    fn holder(&self, at: usize) -> Option<usize> {
        let (id, held) = &self.0[at];
        if held.is_some() {
            return Some(at);
        }
        self.0[..at].iter().position(|(other, held)| other == id && held.is_some())
    }
}

/// Asks for the rest of the entries with these hashes, or for where their values are listed and then for those.
#[inline(never)]
fn fetch_values(segments: &[Option<(&Segment, u64)>]) {
    let mut listed = SmallVec::<[_; AT_ONCE]>::new();
    for (segment, hash) in segments.iter().flatten() {
        listed.extend(segment.fetch_rest(*hash));
    }
    listed.iter().for_each(|(wide, number)| wide.fetch_value(*number));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_may_name_a_partition_twice_and_one_that_is_locked() {
        let store = Store::new(4, 7, 0);
        let locked = store.lock(2);
        let keys = [(1, &b"a"[..]), (1, b"b"), (2, b"c"), (3, b"")];
        let mut row = store.hold(&keys.map(|(id, key)| (id, store.position(key))), true);
        let held: Vec<bool> = (0..4).map(|at| row.partition(at).is_some()).collect();
        assert_eq!(held, [true, true, false, true]);
        assert!(store.try_lock(1).is_none(), "others wait");
        drop((row, locked));
        assert!((0..4).all(|id| store.try_lock(id).is_some()), "nothing is held afterwards");
    }
}
