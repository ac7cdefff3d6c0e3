//! Items that are found by their names, in the order in which they came.
//!
//! For: large hashes, sets and sorted sets, and whatever else may grow to millions of names: it grows and shrinks by a
//! bounded step at a time, so that nobody waits while a table is made anew.
//! Not here: what the items are (`hash`, `set`, `sorted_set`), the keys of a partition (`table`).
//!
//! Items stand in blocks, in order. Their places are found through small hash tables, one for some hundred items: where
//! one more is needed, one of the others is divided (linear hashing, W. Litwin 1980), and the last one is put back
//! where there are too many.
//!
//! The order follows from the changes alone, so it is the same on all copies: the last item takes the place of one that
//! is removed.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use ahash::RandomState;
use hashbrown::HashTable;
use smallvec::SmallVec;

use super::gather::{Mover, Scattered};
use super::growth::reserve_one;
use crate::executor::pause_in_freeing;

/// Items of a block. With more, blocks would stand in larger pages of the allocator, which seldom become free as a whole.
const BLOCK_ITEMS: usize = 256;
/// Items for each table, on average. One that is not divided yet has up to twice as many, which is what a table with
/// 1024 buckets holds.
const TABLE_ITEMS: usize = 448;

/// Blocks that are dropped without a pause: some tenths of a millisecond.
const DROPPED_BLOCKS: usize = 16;

/// What `Arc` keeps beside a value: two counts.
const ALLOCATED_BYTES: usize = 2 * size_of::<usize>();

/// What has a name.
pub trait Named {
    /// The name, which stays the same as long as the item is held.
    fn name(&self) -> &[u8];
}

impl Named for Cow<'_, [u8]> {
    fn name(&self) -> &[u8] {
        self
    }
}

impl<N: Deref<Target = [u8]>, V> Named for (N, V) {
    fn name(&self) -> &[u8] {
        &self.0
    }
}

/// Items with different names.
///
/// A clone shares blocks and tables with the original, as long as neither changes them.
#[derive(Clone, Debug)]
pub struct Members<T> {
    /// All full but the last, which is not empty.
    blocks: SmallVec<[Arc<Vec<T>>; 1]>,
    places: Places,
}

/// Where items are, by the hashes of their names.
#[derive(Clone, Default, Debug)]
struct Places {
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
fn hash_of(name: &[u8]) -> u32 {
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

    fn find(&self, hash: u32, is_it: impl Fn(usize) -> bool) -> Option<usize> {
        let place = Place { index: 0, hash };
        let table = self.tables.get(self.table_of(hash))?;
        let found = table.find(place.spread(), |place| place.hash == hash && is_it(place.index as usize))?;
        Some(found.index as usize)
    }

    /// Notes the last of `count` items.
    fn push(&mut self, hash: u32, count: usize) {
        if count > TABLE_ITEMS * self.tables.len() {
            self.divide();
        }
        let place = Place { index: (count - 1) as u32, hash };
        self.on(self.table_of(hash), |table| {
            table.insert_unique(place.spread(), place, Place::spread);
        });
    }

    /// The item at `index` is now at `to`, or gone.
    fn change(&mut self, hash: u32, index: usize, to: Option<usize>) {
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
    fn shrink(&mut self, hash: u32, count: usize) {
        if self.tables.len() > 1 && 2 * count < TABLE_ITEMS * (self.tables.len() - 1) {
            return self.join();
        }
        self.on(self.table_of(hash), |table| {
            if table.capacity() > 4 * table.len().max(8) {
                table.shrink_to(2 * table.len(), Place::spread);
            }
        });
    }

    fn heap_bytes(&self) -> usize {
        let row = if self.tables.spilled() { self.tables.capacity() } else { 0 };
        let table = ALLOCATED_BYTES + size_of::<HashTable<Place>>();
        self.table_bytes + self.tables.len() * table + row * size_of::<usize>()
    }
}

/// Gives back room that is not used any more.
fn give_back<T>(row: &mut SmallVec<[T; 1]>) {
    if row.capacity() > 4 * row.len().max(2) {
        row.shrink_to_fit();
    }
}

impl<T> Default for Members<T> {
    fn default() -> Self {
        Self { blocks: SmallVec::new(), places: Places::default() }
    }
}

impl<T> Drop for Members<T> {
    fn drop(&mut self) {
        while self.blocks.len() > DROPPED_BLOCKS {
            self.blocks.truncate(self.blocks.len() - DROPPED_BLOCKS);
            pause_in_freeing();
        }
    }
}

impl<T: Named + Clone> Members<T> {
    /// Number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.blocks.last().map_or(0, |last| (self.blocks.len() - 1) * BLOCK_ITEMS + last.len())
    }

    /// No items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Does a clone have blocks of it too? By a look at three of them; those at its end are changed first.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        (1..4)
            .filter_map(|quarter| self.blocks.get(self.blocks.len() * quarter / 4))
            .any(|block| Arc::strong_count(block) > 1)
    }

    /// The item with this index.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&T> {
        self.blocks.get(index / BLOCK_ITEMS)?.get(index % BLOCK_ITEMS)
    }

    /// The same, to be changed; its name has to stay.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        Arc::make_mut(self.blocks.get_mut(index / BLOCK_ITEMS)?).get_mut(index % BLOCK_ITEMS)
    }

    /// The index of the item with this name.
    #[must_use]
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        self.places.find(hash_of(name), |index| self.get(index).is_some_and(|item| item.name() == name))
    }

    /// The item with this name.
    #[must_use]
    pub fn named(&self, name: &[u8]) -> Option<&T> {
        self.get(self.find(name)?)
    }

    /// Adds an item whose name is not there yet, behind all others; its index.
    pub fn push(&mut self, item: T) -> usize {
        let index = self.len();
        self.places.push(hash_of(item.name()), index + 1);
        if index.is_multiple_of(BLOCK_ITEMS) {
            self.blocks.push(Arc::default());
        }
        let block = Arc::make_mut(&mut self.blocks[index / BLOCK_ITEMS]);
        reserve_one(block);
        block.push(item);
        index
    }

    /// Removes the item with this index; the last one takes its place.
    pub fn swap_remove(&mut self, index: usize) -> Option<T> {
        let hash = hash_of(self.get(index)?.name());
        let last = self.len() - 1;
        let block = Arc::make_mut(self.blocks.last_mut()?);
        let moved = block.pop()?;
        if block.is_empty() {
            self.blocks.pop();
            give_back(&mut self.blocks);
        } else if block.capacity() > 4 * block.len().max(8) {
            block.shrink_to(2 * block.len());
        }
        self.places.change(hash, index, None);
        let removed = if index == last {
            moved
        } else {
            self.places.change(hash_of(moved.name()), last, Some(index));
            let block = Arc::make_mut(&mut self.blocks[index / BLOCK_ITEMS]);
            std::mem::replace(&mut block[index % BLOCK_ITEMS], moved)
        };
        self.places.shrink(hash, last);
        Some(removed)
    }

    /// All items, in order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.blocks.iter().flat_map(|block| block.iter())
    }

    /// All items, in order, taken out.
    pub fn into_items(mut self) -> impl Iterator<Item = T> {
        std::mem::take(&mut self.blocks).into_iter().flat_map(Arc::unwrap_or_clone)
    }

    /// What it holds on the heap, without what its items hold there, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let row = if self.blocks.spilled() { self.blocks.capacity() } else { 0 };
        let items = self.blocks.last().map_or(0, |last| self.len() - last.len() + last.capacity());
        let block = ALLOCATED_BYTES + size_of::<Vec<T>>();
        items * size_of::<T>()
            + self.blocks.len() * block
            + row * size_of::<usize>()
            + self.places.heap_bytes()
    }
}

impl<T: Scattered + Clone> Scattered for Members<T> {
    fn gather(&mut self, mover: &mut Mover) {
        mover.small_row(&mut self.blocks);
        mover.each(&mut self.blocks, |block, mover| {
            if let Some(block) = mover.shared(block) {
                mover.row(block);
                mover.each(block, T::gather);
            }
        });
        mover.small_row(&mut self.places.tables);
        mover.each(&mut self.places.tables, |table, mover| {
            if let Some(table) = mover.shared(table) {
                mover.table(table);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Item = (Box<[u8]>, u32);

    fn name(number: u32) -> Box<[u8]> {
        number.to_string().into_bytes().into()
    }

    fn check(members: &Members<Item>) {
        assert!(members.blocks.iter().all(|block| block.capacity() <= BLOCK_ITEMS));
        let places = &members.places;
        assert_eq!(places.tables.iter().map(|table| table.len()).sum::<usize>(), members.len());
        assert_eq!(
            places.tables.iter().map(|table| table.allocation_size()).sum::<usize>(),
            places.table_bytes
        );
        for (index, item) in members.iter().enumerate() {
            assert_eq!(members.find(item.name()), Some(index));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn it_behaves_like_a_row_without_doubles(
            runs in proptest::collection::vec((any::<bool>(), 0..6000u32, 1..3000u32), 1..12),
        ) {
            let (mut members, mut model) = (Members::<Item>::default(), Vec::<u32>::new());
            for (is_removed, first, count) in runs {
                let _sharing = members.clone();
                for number in first..first + count {
                    let found = members.find(&name(number));
                    prop_assert_eq!(found.and_then(|index| members.get(index)).map(|item| item.1), found.map(|_| number));
                    match found {
                        Some(index) if is_removed => {
                            prop_assert_eq!(model.swap_remove(index), number);
                            prop_assert_eq!(members.swap_remove(index), Some((name(number), number)));
                        }
                        None if !is_removed => {
                            prop_assert_eq!(members.push((name(number), number)), model.len());
                            model.push(number);
                        }
                        Some(_) | None => {}
                    }
                }
                check(&members);
                prop_assert_eq!(members.len(), model.len());
                prop_assert!(members.iter().map(|item| item.1).eq(model.iter().copied()));
            }
        }
    }

    #[test]
    fn a_clone_stays_as_it_was() {
        let mut members = Members::<Item>::default();
        (0..5000).for_each(|number| {
            members.push((name(number), number));
        });
        let clone = members.clone();
        for index in (0..4000).rev().step_by(3) {
            members.swap_remove(index);
            members.get_mut(index / 2).expect("there are more").1 += 1;
        }
        (5000..9000).for_each(|number| {
            members.push((name(number), number));
        });
        check(&members);
        check(&clone);
        assert!(clone.iter().map(|item| item.1).eq(0..5000));
    }

    #[test]
    fn what_one_change_moves_is_bounded_and_memory_follows_the_number_of_items() {
        const COUNT: usize = 300_000;
        let mut members = Members::<Item>::default();
        let mut largest = 0;
        let each = |members: &Members<Item>| members.heap_bytes() as f64 / members.len() as f64;
        for number in 0..COUNT {
            let before = members.heap_bytes();
            members.push((name(number as u32), 0));
            largest = largest.max(members.heap_bytes().saturating_sub(before));
            if number >= 4 * BLOCK_ITEMS {
                assert!(each(&members) < 48.0, "{} bytes each at {number}", each(&members));
            }
        }
        // The row of blocks and that of tables grow as a whole, but have an entry for some hundred items.
        assert!(largest < 80 << 10, "{largest} bytes at once");
        let tables = &members.places.tables;
        assert!(tables.iter().all(|table| table.len() < 3 * TABLE_ITEMS), "names are spread evenly");
        while members.len() > 10 {
            members.swap_remove(members.len() / 2);
            if members.len() >= 4 * BLOCK_ITEMS {
                assert!(each(&members) < 64.0, "{} bytes each at {}", each(&members), members.len());
            }
        }
        check(&members);
        assert!(members.heap_bytes() < 4096, "{}", members.heap_bytes());
    }
}
