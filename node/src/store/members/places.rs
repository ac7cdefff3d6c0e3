//! Where the items of a row are, by the hashes of their names.
//!
//! For: buckets, one for some hundred items: where one more is needed, one of the others is divided (linear hashing,
//! W. Litwin 1980), and the last one is put back where there are too many.
//! Not here: the items (`members`), finding a place in its bucket (`bucket`).

use std::sync::OnceLock;

use ahash::RandomState;
use smallvec::SmallVec;

use super::bucket::{Bucket, HASH_MAX, Place};
use crate::store::gather::{Mover, Scattered};

/// Items for each bucket, on average. One that is not divided yet has up to twice as many, and its allocation is still
/// one that `gather` moves.
const BUCKET_ITEMS: usize = 256;

/// Where items are, by the hashes of their names.
#[derive(Clone, Default, Debug)]
pub(super) struct Places {
    buckets: SmallVec<[Bucket; 1]>,
    /// Allocations of the buckets, bytes.
    bucket_bytes: usize,
}

/// The hash of a name, with keys that nobody outside knows, the same ones in the whole process.
#[inline]
pub(super) fn hash_of(name: &[u8]) -> u32 {
    static KEYS: OnceLock<RandomState> = OnceLock::new();
    ((KEYS.get_or_init(RandomState::new).hash_one(name) >> 32) as u32).min(HASH_MAX)
}

/// The bucket that was divided to make this one, which is not the first.
fn parent(bucket: usize) -> usize {
    bucket - (1 << bucket.ilog2())
}

impl Places {
    /// With the buckets that so many items will have.
    pub(super) fn with_room(count: usize) -> Self {
        let len = count.div_ceil(BUCKET_ITEMS);
        let all = len.next_power_of_two();
        // One that is not divided yet gets a double share.
        let shares = |bucket| if (len - all / 2..all / 2).contains(&bucket) { 2 } else { 1 };
        let buckets: SmallVec<_> =
            (0..len).map(|bucket| Bucket::with_room(shares(bucket) * count / all)).collect();
        Self { bucket_bytes: buckets.iter().map(Bucket::heap_bytes).sum(), buckets }
    }

    /// The bucket for a hash. Its lowest bits choose, since the highest choose the slot.
    #[inline]
    fn bucket_of(&self, hash: u32) -> usize {
        let count = self.buckets.len();
        let all = count.next_power_of_two();
        let bucket = hash as usize & (all - 1);
        if bucket < count { bucket } else { bucket - all / 2 }
    }

    /// Works on a bucket; the account follows.
    fn on(&mut self, bucket: usize, work: impl FnOnce(&mut Bucket)) {
        let bucket = &mut self.buckets[bucket];
        let before = bucket.heap_bytes();
        work(bucket);
        self.bucket_bytes = self.bucket_bytes + bucket.heap_bytes() - before;
    }

    /// The index of the item with this hash that is the wanted one.
    #[inline]
    pub(super) fn find(&self, hash: u32, is_it: impl Fn(usize) -> bool) -> Option<usize> {
        self.buckets.get(self.bucket_of(hash))?.indexes(hash).find(|&index| is_it(index))
    }

    /// Asks for the place of a hash.
    #[inline]
    pub(super) fn fetch(&self, hash: u32) {
        self.buckets.get(self.bucket_of(hash)).inspect(|bucket| bucket.fetch(hash));
    }

    /// Notes the last of `count` items.
    pub(super) fn push(&mut self, hash: u32, count: usize) {
        if count > BUCKET_ITEMS * self.buckets.len() {
            self.divide();
        }
        self.on(self.bucket_of(hash), |bucket| bucket.insert(Place { hash, index: (count - 1) as u32 }));
    }

    /// The item at `index` is now at `to`.
    pub(super) fn redirect(&mut self, hash: u32, index: usize, to: usize) {
        self.on(self.bucket_of(hash), |bucket| {
            bucket.redirect(Place { hash, index: index as u32 }, to as u32)
        });
    }

    /// The item at `index` is gone, which leaves `count` items.
    pub(super) fn remove(&mut self, hash: u32, index: usize, count: usize) {
        self.on(self.bucket_of(hash), |bucket| bucket.remove(Place { hash, index: index as u32 }));
        if 2 * count < BUCKET_ITEMS * (self.buckets.len() - 1) {
            self.join();
        }
    }

    /// Adds a bucket, and gives it what belongs there of another one.
    fn divide(&mut self) {
        let new = self.buckets.len();
        let Some(bit) = new.checked_ilog2() else { return *self = Self::with_room(1) };
        let is_moved = |place: &Place| place.hash >> bit & 1 == 1;
        let moved = Bucket::of(self.buckets[parent(new)].iter().filter(is_moved));
        self.on(parent(new), |bucket| *bucket = Bucket::of(bucket.iter().filter(|place| !is_moved(place))));
        self.bucket_bytes += moved.heap_bytes();
        self.buckets.push(moved);
    }

    /// Puts the last bucket's places back where [`Self::divide`] took them from.
    fn join(&mut self) {
        let Some(last) = self.buckets.pop() else { return };
        self.bucket_bytes -= last.heap_bytes();
        give_back(&mut self.buckets);
        self.on(parent(self.buckets.len()), |bucket| {
            let mut all: Vec<Place> = bucket.iter().chain(last.iter()).collect();
            all.sort_by_key(|place| place.hash);
            *bucket = Bucket::of(all.iter().copied());
        });
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let row = if self.buckets.spilled() { self.buckets.capacity() } else { 0 };
        self.bucket_bytes + row * size_of::<Bucket>()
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
        mover.small_row(&mut self.buckets);
        mover.each(&mut self.buckets, Bucket::gather);
    }
}

#[cfg(test)]
impl Places {
    /// Panics unless it has so many items, evenly spread, and its account is right.
    pub(super) fn check(&self, count: usize) {
        let lens = || self.buckets.iter().map(|bucket| bucket.iter().count());
        assert_eq!(lens().sum::<usize>(), count);
        assert_eq!(self.buckets.iter().map(Bucket::heap_bytes).sum::<usize>(), self.bucket_bytes);
        assert!(lens().all(|len| len < 3 * BUCKET_ITEMS), "names are spread evenly");
    }
}
