//! Where the items of a row are, by the hashes of their names.
//!
//! For: small hash tables, one for some hundred items: where one more is needed, one of the others is divided (linear
//! hashing, W. Litwin 1980), and the last one is put back where there are too many.
//! Not here: the items (`members`).

use std::sync::{Arc, OnceLock};

use ahash::RandomState;
use hashbrown::HashTable;
use smallvec::SmallVec;

use super::ALLOCATED_BYTES;
use crate::store::gather::{Mover, Scattered};

/// Items for each table, on average. One that is not divided yet has up to twice as many, which is what a table with
/// 1024 buckets holds.
const TABLE_ITEMS: usize = 448;

/// Where items are, by the hashes of their names.
#[derive(Clone, Default, Debug)]
pub(super) struct Places {
    tables: SmallVec<[Arc<HashTable<Place>>; 1]>,
    /// Allocations of the tables, bytes.
    table_bytes: usize,
}

/// Where an item is. (Four thousand million of them do not fit a node.)
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Place {
    index: u32,
    hash: u32,
}

/// The hash of a name, with keys that nobody outside knows, the same ones in the whole process.
pub(super) fn hash_of(name: &[u8]) -> u32 {
    static KEYS: OnceLock<RandomState> = OnceLock::new();
    (KEYS.get_or_init(RandomState::new).hash_one(name) >> 32) as u32
}

impl Place {
    /// The hash that a table wants: it looks at the lowest bits, which choose the bucket, and at the highest.
    fn spread(&self) -> u64 {
        u64::from(self.hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl Places {
    /// The table for a hash. Its higher bits choose, since the lowest choose the bucket.
    fn table_of(&self, hash: u32) -> usize {
        const BUCKET_BITS: u32 = 11;
        let (bits, count) = ((hash >> BUCKET_BITS) as usize, self.tables.len());
        let all = count.next_power_of_two();
        let table = bits & (all - 1);
        if table < count { table } else { table - all / 2 }
    }

    /// Works on a table; the account follows.
    fn on<R>(&mut self, table: usize, work: impl FnOnce(&mut HashTable<Place>) -> R) -> R {
        let table = Arc::make_mut(&mut self.tables[table]);
        let before = table.allocation_size();
        let result = work(table);
        self.table_bytes = self.table_bytes + table.allocation_size() - before;
        result
    }

    pub(super) fn find(&self, hash: u32, is_it: impl Fn(usize) -> bool) -> Option<usize> {
        let place = Place { index: 0, hash };
        let table = self.tables.get(self.table_of(hash))?;
        let found = table.find(place.spread(), |place| place.hash == hash && is_it(place.index as usize))?;
        Some(found.index as usize)
    }

    /// Notes the last of `count` items.
    pub(super) fn push(&mut self, hash: u32, count: usize) {
        if count > TABLE_ITEMS * self.tables.len() {
            self.divide();
        }
        let place = Place { index: (count - 1) as u32, hash };
        self.on(self.table_of(hash), |table| {
            table.insert_unique(place.spread(), place, Place::spread);
        });
    }

    /// The item at `index` is now at `to`, or gone.
    pub(super) fn change(&mut self, hash: u32, index: usize, to: Option<usize>) {
        let place = Place { index: index as u32, hash };
        let table = self.table_of(hash);
        let table = Arc::make_mut(&mut self.tables[table]);
        let Ok(mut entry) = table.find_entry(place.spread(), |found| *found == place) else {
            unreachable!("every item has a place")
        };
        match to {
            Some(to) => entry.get_mut().index = to as u32,
            None => drop(entry.remove()),
        }
    }

    /// Adds a table, and gives it what belongs there of another one.
    fn divide(&mut self) {
        let new = self.tables.len();
        self.tables.push(Arc::default());
        if new == 0 {
            return;
        }
        let from = new - (1 << new.ilog2());
        let all = self.take(from);
        let (moved, kept): (Vec<Place>, Vec<Place>) =
            all.into_iter().partition(|place| self.table_of(place.hash) == new);
        self.put(from, &kept);
        self.put(new, &moved);
    }

    /// Puts the last table's places back where [`Self::divide`] took them from.
    fn join(&mut self) {
        let last = self.tables.len() - 1;
        let moved = self.take(last);
        self.tables.pop();
        give_back(&mut self.tables);
        let into = last - (1 << last.ilog2());
        let mut all = self.take(into);
        all.extend(moved);
        self.put(into, &all);
    }

    fn take(&mut self, table: usize) -> Vec<Place> {
        self.on(table, std::mem::take).into_iter().collect()
    }

    fn put(&mut self, table: usize, places: &[Place]) {
        self.on(table, |table| {
            table.reserve(places.len(), Place::spread);
            for place in places {
                table.insert_unique(place.spread(), *place, Place::spread);
            }
        });
    }

    /// After a removal, which leaves `count` items.
    pub(super) fn shrink(&mut self, hash: u32, count: usize) {
        if self.tables.len() > 1 && 2 * count < TABLE_ITEMS * (self.tables.len() - 1) {
            return self.join();
        }
        self.on(self.table_of(hash), |table| {
            if table.capacity() > 4 * table.len().max(8) {
                table.shrink_to(2 * table.len(), Place::spread);
            }
        });
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let row = if self.tables.spilled() { self.tables.capacity() } else { 0 };
        let table = ALLOCATED_BYTES + size_of::<HashTable<Place>>();
        self.table_bytes + self.tables.len() * table + row * size_of::<usize>()
    }
}

/// Gives back room that is not used any more.
pub(super) fn give_back<T>(row: &mut SmallVec<[T; 1]>) {
    if row.capacity() > 4 * row.len().max(2) {
        row.shrink_to_fit();
    }
}

impl Scattered for Places {
    fn gather(&mut self, mover: &mut Mover) {
        mover.small_row(&mut self.tables);
        mover.each(&mut self.tables, |table, mover| {
            if let Some(table) = mover.shared(table) {
                mover.table(table);
            }
        });
    }
}

#[cfg(test)]
impl Places {
    /// Panics unless it has so many items, evenly spread, and its account is right.
    pub(super) fn check(&self, count: usize) {
        assert_eq!(self.tables.iter().map(|table| table.len()).sum::<usize>(), count);
        assert_eq!(self.tables.iter().map(|table| table.allocation_size()).sum::<usize>(), self.table_bytes);
        assert!(self.tables.iter().all(|table| table.len() < 3 * TABLE_ITEMS), "names are spread evenly");
    }
}
