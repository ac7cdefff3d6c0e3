//! Moving together what is left after other values have gone.
//!
//! For: memory that the allocator can give back. It gives back whole pages, of 64 KiB and more; where most of a page has
//! been removed or evicted, the rest still holds it. What stands there is copied, and the allocator finds a place for it,
//! if it can in a page that it has.
//! Not here: how much is wasted (`limit`).
//!
//! Everything is done a piece at a time: a block of a large collection, or a small value. Nothing but addresses changes.
//! What is used of a page is counted, so nothing has to be known of the allocator but the sizes of its pages; if they are
//! others, or other things stand there too, something is moved in vain.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use hashbrown::HashTable;
use korum_protocol::map::{PartitionId, Row};

use super::allocator::{self, SHORT_BYTES_MAX, fitting};
use super::limit::again::Again;
use super::partition::Partition;
use super::position::HashPosition;
use super::value::{StringValue, Value};
use super::xstream::StreamId;
use crate::admin::status::is_moving;
use crate::node::Node;

/// Allocations looked at under one lock: some hundred microseconds.
const LOOKS: usize = 4096;
/// Bytes that are copied in about the time of a look.
const LOOK_BYTES: usize = 512;
/// Pause behind each lock, in which others have the processor, unless memory is short and much is wasted, or a write waits.
const PAUSE: Duration = Duration::from_millis(1);
/// That much is much, in 1/1024 of the data.
const WASTE_MUCH: u64 = 96;
/// So much may be wasted until moves have ended: more than a node of three frees for a fourth.
const WASTE_WHILE_MOVING: u64 = 512;
/// If it has changed by less since the last round, that was in vain.
const WASTE_STEP: u64 = 16;
/// So was one that has left less than this part of the pages.
const LEFT_PART: usize = 128;

/// What an allocator can give back or use for other sizes: that much, as a power of two. (A page of mimalloc, or a part of
/// one with large blocks.)
const PAGE_BITS: u32 = 16;
/// A page of which less is used is to be left, bytes. Eviction thins all pages out alike, so nothing is given back until
/// they have lost the rest: with a quarter that is more than a node may be above its limit. And from there on mimalloc
/// offers their gaps to all threads.
const FULL_BYTES: usize = (1 << PAGE_BITS) / 8 * 7;

/// Looks at allocations, as many as its time allows: first to count what is used of each page, then to move what stands
/// in pages that are hardly used.
#[derive(Debug, Default)]
pub struct Mover {
    /// Bytes that are used of pages, by their numbers.
    used: HashMap<usize, usize, RandomState>,
    is_counting: bool,
    /// Allocations that it may still look at.
    left: usize,
    /// Where it goes on in a stream.
    pub next_block: StreamId,
}

impl Mover {
    pub(super) fn is_tired(&self) -> bool {
        self.left == 0
    }

    /// Counts a look.
    pub fn look(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// Pages in which it knows of something.
    fn pages(&self) -> usize {
        self.used.values().filter(|&&used| used > 0).count()
    }

    /// What is used of the page in which an allocation begins.
    fn page<T: ?Sized>(&mut self, allocation: *const T) -> &mut usize {
        self.used.entry(allocation.cast::<u8>().addr() >> PAGE_BITS).or_default()
    }

    /// Looks at an allocation of so many bytes: is it to be moved? None is once it is tired.
    fn takes<T: ?Sized>(&mut self, allocation: *const T, bytes: usize) -> bool {
        let (bytes, is_counting) = (fitting(bytes), self.is_counting);
        let may_move = !is_counting && !self.is_tired() && 0 < bytes && bytes <= SHORT_BYTES_MAX;
        let used = self.page(allocation);
        if is_counting {
            *used += bytes;
        }
        let takes = may_move && *used < FULL_BYTES;
        if takes {
            *used = used.saturating_sub(bytes);
            self.left = self.left.saturating_sub(bytes / LOOK_BYTES);
        }
        self.look();
        takes
    }

    /// It stands here now.
    fn put<T: ?Sized>(&mut self, allocation: *const T, bytes: usize) {
        *self.page(allocation) += fitting(bytes);
    }

    /// Moves the items of a row; not what they hold elsewhere.
    pub fn row<T>(&mut self, row: &mut Vec<T>) {
        let bytes = row.capacity() * size_of::<T>();
        if self.takes(row.as_ptr(), bytes) {
            let mut moved = Vec::with_capacity(row.capacity());
            moved.append(row);
            *row = moved;
            self.put(row.as_ptr(), bytes);
        }
    }

    /// Moves the items of a queue.
    pub fn queue<T>(&mut self, queue: &mut VecDeque<T>) {
        let bytes = queue.capacity() * size_of::<T>();
        // Any place in it tells the page: a short allocation lies in one.
        if self.takes(queue.as_slices().0, bytes) {
            let mut moved = VecDeque::with_capacity(queue.capacity());
            moved.append(queue);
            *queue = moved;
            self.put(queue.as_slices().0, bytes);
        }
    }

    /// Moves a slice; not what its items hold elsewhere.
    pub fn slice<T: Clone>(&mut self, slice: &mut Box<[T]>) {
        if self.takes(slice.as_ptr(), size_of_val(&**slice)) {
            *slice = slice.clone();
            self.put(slice.as_ptr(), size_of_val(&**slice));
        }
    }

    /// Moves what is in a box; not what it holds elsewhere.
    #[expect(clippy::replace_box, reason = "another place is what it is about")]
    pub fn boxed<T: Default>(&mut self, value: &mut Box<T>) {
        if self.takes(&raw const **value, size_of::<T>()) {
            *value = Box::new(std::mem::take(value));
            self.put(&raw const **value, size_of::<T>());
        }
    }

    /// Moves what is shared, unless somebody else has it, and returns it for its parts to be moved.
    pub fn shared<'s, T: Default>(&mut self, value: &'s mut Arc<T>) -> Option<&'s mut T> {
        let bytes = size_of::<T>() + 2 * size_of::<usize>();
        self.look();
        let inner = Arc::get_mut(value)?;
        if self.takes(&raw const *inner, bytes) {
            *value = Arc::new(std::mem::take(inner));
            self.put(Arc::as_ptr(value), bytes);
        }
        Arc::get_mut(value)
    }

    /// Moves a hash table; not what its items hold elsewhere.
    pub fn table<T: Clone>(&mut self, table: &mut HashTable<T>) {
        fn place<T>(table: &HashTable<T>) -> *const T {
            table.iter().next().map_or(std::ptr::null(), |item| item)
        }
        if self.takes(place(table), table.allocation_size()) {
            *table = table.clone();
            self.put(place(table), table.allocation_size());
        }
    }

    fn bytes(&mut self, bytes: &mut Bytes) {
        if bytes.is_unique() && self.takes(bytes.as_ptr(), bytes.len()) {
            *bytes = Bytes::copy_from_slice(bytes);
            self.put(bytes.as_ptr(), bytes.len());
        }
    }
}

/// What is made of pieces that can be moved one at a time.
pub trait Pieces {
    /// How many there are.
    fn pieces(&self) -> usize;

    /// Moves the one with this number, if there is one.
    fn gather(&mut self, piece: usize, mover: &mut Mover);
}

/// An item of a collection, with allocations of its own.
pub trait Scattered {
    /// Moves them.
    fn gather(&mut self, mover: &mut Mover);
}

impl<T: Scattered, V> Scattered for (T, V) {
    fn gather(&mut self, mover: &mut Mover) {
        self.0.gather(mover);
    }
}

impl Pieces for Value {
    fn pieces(&self) -> usize {
        match self {
            Self::String(_) => 1,
            Self::Hash(hash) => hash.pieces(),
            Self::List(list) => list.pieces(),
            Self::Stream(stream) => stream.pieces(),
            Self::Set(set) => set.pieces(),
            Self::SortedSet(set) => set.pieces(),
        }
    }

    fn gather(&mut self, piece: usize, mover: &mut Mover) {
        fn boxed<T: Pieces + Default>(value: &mut Box<T>, piece: usize, mover: &mut Mover) {
            if piece == 0 {
                mover.boxed(value);
            }
            value.gather(piece, mover);
        }
        match self {
            Self::String(StringValue::Integer(_)) => {}
            Self::String(StringValue::Bytes(bytes)) => mover.bytes(bytes),
            Self::String(StringValue::Raw(bytes)) => mover.row(bytes),
            Self::Hash(hash) => boxed(hash, piece, mover),
            Self::List(list) => boxed(list, piece, mover),
            Self::Stream(stream) => boxed(stream, piece, mover),
            Self::Set(set) => boxed(set, piece, mover),
            Self::SortedSet(set) => boxed(set, piece, mover),
        }
    }
}

/// Where gathering goes on in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Cursor {
    /// The segment.
    pub(super) at: HashPosition,
    /// Its value with this number.
    pub(super) value: usize,
    /// The piece of that value.
    pub(super) piece: usize,
}

impl Cursor {
    pub(super) const START: Self = Self { at: HashPosition::START, value: 0, piece: 0 };
}

/// Gathers whenever that gives memory back. Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    allocator::share_gaps();
    let (mut again, mut took) = (Again::new(node.clock().now()), PAUSE);
    // Buffers come and go: after a round in vain only more waste than that had is news, unless memory is short.
    let mut in_vain = 0;
    loop {
        node.limit.overhead.wasteful().await;
        let (waste, began) = (node.limit.overhead.waste(), node.clock().now());
        // Partitions that leave make new gaps, and their streams need the processor.
        let is_early = !node.is_half_full() && waste <= WASTE_WHILE_MOVING && has_moves(&node);
        let seen = if node.is_half_full() { waste } else { waste.max(in_vain) };
        if !is_early && again.is_due(began, seen, WASTE_STEP, took) {
            node.limit.note_gathering(true);
            in_vain = if round(&node).await { 0 } else { seen };
            node.limit.note_gathering(false);
            took = PAUSE.max(node.clock().now().since(began));
        }
    }
}

/// Is a partition on its way from this node, or to it?
fn has_moves(node: &Node) -> bool {
    let view = node.view_guard();
    let is_mine = |row: &Row| row.holders.contains(&node.id()) || row.replica_set.contains(&node.id());
    view.exceptions().any(|(_, row)| is_mine(row) && is_moving(&view, row))
}

/// Goes through everything twice, to count and to move; false if that was in vain.
async fn round(node: &Node) -> bool {
    let mut mover = Mover { is_counting: true, ..Mover::default() };
    walk(node, &mut mover).await;
    let pages = mover.pages();
    mover.is_counting = false;
    walk(node, &mut mover).await;
    // What was left belongs to the threads that had asked for it.
    node.executor().on_each(allocator::tidy);
    mover.pages() <= pages - pages.div_ceil(LEFT_PART)
}

async fn walk(node: &Node, mover: &mut Mover) {
    for id in 0..node.store().len() {
        let mut cursor = Cursor::START;
        while !step(node, id as PartitionId, &mut cursor, mover) {
            mover.left = LOOKS;
            if node.limit.is_awaited() || node.is_half_full() && node.limit.overhead.waste() > WASTE_MUCH {
                tokio::task::yield_now().await;
            } else {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Gathers in a partition until the mover is tired; true if it has come to the end, or somebody holds the partition: what
/// a slow command holds has its turn in another round.
fn step(node: &Node, id: PartitionId, cursor: &mut Cursor, mover: &mut Mover) -> bool {
    node.store().try_lock(id).is_none_or(|mut held| held.gather(cursor, mover))
}

impl Partition {
    /// Moves scattered allocations from the cursor on, until the mover is tired; true if it has come to the end.
    fn gather(&mut self, cursor: &mut Cursor, mover: &mut Mover) -> bool {
        if !self.keyspace.table.gather(cursor, mover) || mover.is_tired() {
            return false;
        }
        // Each of thousands of partitions has these, and each of them would keep a page.
        mover.row(&mut self.keyspace.table.segments);
        self.keyspace.table.dues.gather(mover);
        self.keyspace.ghost.gather(mover);
        self.history.gather(mover);
        true
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::id::Epoch;

    use super::*;
    use crate::replication::history::History;
    use crate::store::evict::Heat;
    use crate::store::{Garbage, Keyspace, ValueRef};

    #[test]
    fn what_a_partition_counts_is_looked_at_once_and_stays_what_it_was() {
        for (key_bytes, value_bytes) in [(8, 8), (8, 600), (600, 8)] {
            let mut partition = Partition::new(Keyspace::new(7), History::new(32));
            let Partition { keyspace, history, .. } = &mut partition;
            history.keep(true);
            history.begin(Epoch(1));
            for number in 0..40 {
                let key = vec![number; key_bytes];
                let place = keyspace.place(&key);
                keyspace.put(
                    place,
                    ValueRef::string(&vec![b'v'; value_bytes]),
                    None,
                    &mut Garbage::default(),
                );
                keyspace.ghost.note(place.position, Heat::default(), 40);
                history.step(Some(place.position));
            }
            let held =
                |partition: &Partition| partition.keyspace.memory_bytes() + partition.history.memory_bytes();
            let (counted, backlog) = (held(&partition), partition.history.backlog().collect::<Vec<_>>());
            let mut mover = Mover::default();
            for is_counting in [true, false] {
                let mut cursor = Cursor::START;
                mover.is_counting = is_counting;
                while !partition.gather(&mut cursor, &mut mover) {
                    mover.left = 7;
                }
                let seen: usize = mover.used.values().sum();
                assert!(counted <= seen && seen <= counted + counted / 8, "{seen} of {counted} bytes");
            }
            partition.keyspace.check();
            assert!(held(&partition) == counted && partition.history.backlog().eq(backlog));
        }
    }
}
