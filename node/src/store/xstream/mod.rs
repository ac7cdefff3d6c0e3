//! Streams: entries in the order of their ids, and groups that read them. (`store::stream` is about another thing:
//! how a partition travels.)
//!
//! For: the data of `XADD` and kin.
//! Not here: what a command means (`command::stream`), bytes between nodes (`replication::effect`).
//! Next: `block` holds entries in its `content`, `group` what was given to whom; `change` is the only way to change a stream, `trim`
//! says what is too old, `parts` takes a stream apart for its way to another node.

use super::allocator::fitting;
use super::collection::Collection;
use super::extent::Extent;
use super::gather::{Mover, Scattered};
use super::ordered::Ordered;
use super::value::ValueRef;
use std::iter::{Chain, from_fn};
use std::option::IntoIter;
use std::sync::Arc;

mod block;
mod change;
mod content;
mod fields;
mod group;
mod id;
mod parts;
#[cfg(test)]
mod tests;
mod trim;

use block::Block;

pub use change::StreamChange;
pub use fields::{Entry, Fields};
pub use group::{Consumer, Deliveries, Group, Pending};
pub use id::{ID_BYTES, Ids, StreamId};
pub use trim::{Trim, Trimmed, Until};

/// A stream. It may be empty, and stays.
#[derive(Clone, Debug, Default)]
pub struct Stream {
    /// By the first id of each; shared with clones and excerpts, as long as neither changes them.
    blocks: Ordered<StreamId, Arc<Block>>,
    len: u64,
    last_id: StreamId,
    max_deleted: StreamId,
    entries_added: u64,
    groups: Ordered<Box<[u8]>, Group>,
    account: Account,
}

/// What the blocks and groups of a stream take, bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Account {
    entries: usize,
    heap: usize,
}

impl Account {
    fn add(&mut self, block: &Block) {
        self.entries += block.bytes();
        self.heap += block.heap_bytes();
    }

    fn take(&mut self, block: &Block) {
        self.entries -= block.bytes();
        self.heap -= block.heap_bytes();
    }

    /// Changes a block that it counts.
    fn edit<R>(&mut self, block: &mut Arc<Block>, edit: impl FnOnce(&mut Block) -> R) -> R {
        self.take(block);
        let result = edit(Arc::make_mut(block));
        self.add(block);
        result
    }
}

/// Skips at once, so that a clone does not do it again: readers count entries before they write them.
fn behind<I: Iterator>(mut items: I, is_skipped: impl Fn(&I::Item) -> bool) -> Chain<IntoIter<I::Item>, I> {
    items.find(|item| !is_skipped(item)).into_iter().chain(items)
}

impl PartialEq for Stream {
    fn eq(&self, other: &Self) -> bool {
        let figures = |it: &Self| (it.len, it.last_id, it.max_deleted, it.entries_added);
        figures(self) == figures(other) && self.blocks == other.blocks && self.groups == other.groups
    }
}

impl Eq for Stream {}

impl Collection for Stream {
    type Ref<'a> = &'a Self;

    fn of(value: ValueRef<'_>) -> Option<&Self> {
        if let ValueRef::Stream(stream) = value { Some(stream) } else { None }
    }

    fn view(&self) -> &Self {
        self
    }

    fn count(found: &Self) -> usize {
        found.len() as usize
    }

    /// Its groups would be copied; see [`Stream::excerpt`].
    fn shared(_: &Self) -> Option<Self> {
        None
    }
}

impl Scattered for Stream {
    fn gather(&mut self, mover: &mut Mover) {
        self.blocks.gather_with(mover, |(_, block), mover| {
            // One that is separated has less room.
            self.account.take(block);
            if let Some(block) = mover.shared(block) {
                block.gather(mover);
            }
            self.account.add(block);
        });
        self.groups.gather_with(mover, |(name, group), mover| {
            mover.slice(name);
            group.gather(mover);
        });
    }
}

impl Stream {
    /// Number of entries.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// No entries; groups may be there.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The greatest id that it ever gave out, or was told that it did.
    #[must_use]
    pub fn last_id(&self) -> StreamId {
        self.last_id
    }

    /// The greatest id of an entry that was deleted by its id.
    #[must_use]
    pub fn max_deleted(&self) -> StreamId {
        self.max_deleted
    }

    /// How many entries were ever added.
    #[must_use]
    pub fn entries_added(&self) -> u64 {
        self.entries_added
    }

    /// The id of the first entry; the least id if there is none.
    #[must_use]
    pub fn first_id(&self) -> StreamId {
        self.range(StreamId::MIN, StreamId::MAX).next().map_or(StreamId::MIN, |entry| entry.id)
    }

    /// The id of the last entry; the least id if there is none.
    #[must_use]
    pub fn top_id(&self) -> StreamId {
        self.blocks.last().map_or(StreamId::MIN, |(first, block)| block.top_id(*first))
    }

    /// The entry with this id.
    #[must_use]
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.range(id, id).next()
    }

    /// The entries from `start` to `end`, both included, in order.
    pub fn range(&self, start: StreamId, end: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone + use<'_> {
        let entries = self.blocks_of(start, end).flat_map(|(first, block)| block.entries(*first));
        behind(entries, |entry| entry.id < start).take_while(move |entry| entry.id <= end)
    }

    /// The same entries, the last one first.
    pub fn range_back(
        &self,
        start: StreamId,
        end: StreamId,
    ) -> impl Iterator<Item = Entry<'_>> + Clone + use<'_> {
        let entries = self.blocks_of(start, end).rev().flat_map(|(first, block)| block.entries_back(*first));
        behind(entries, |entry| entry.id > end).take_while(move |entry| entry.id >= start)
    }

    /// The blocks that may hold entries of a range.
    fn blocks_of(
        &self,
        start: StreamId,
        end: StreamId,
    ) -> impl DoubleEndedIterator<Item = &(StreamId, Arc<Block>)> + Clone + use<'_> {
        let from = self.blocks.range(..=start).next_back().map_or(start, |(first, _)| *first);
        (start <= end).then(|| self.blocks.range(from..=end)).into_iter().flatten()
    }

    /// Of those, the ones with the first `limit` entries of the range, or the last if it `is_back`; the nearest first.
    fn blocks_for(
        &self,
        start: StreamId,
        end: StreamId,
        limit: usize,
        is_back: bool,
    ) -> impl Iterator<Item = &(StreamId, Arc<Block>)> {
        let (mut all, mut sure) = (self.blocks_of(start, end), 0);
        let nearest = from_fn(move || if is_back { all.next_back() } else { all.next() });
        nearest.filter(move |(_, block)| start <= block.last).take_while(move |(first, block)| {
            let is_needed = sure < limit;
            // Nothing of one that reaches beyond the range may be in it.
            sure += if start <= *first && block.last <= end { usize::from(block.len) } else { 0 };
            is_needed
        })
    }

    /// Of the first `limit` entries from `start` to `end`, or the last if it `is_back`: no less than they are, and by no more
    /// than two blocks.
    #[must_use]
    pub fn extent(&self, start: StreamId, end: StreamId, limit: usize, is_back: bool) -> Extent {
        self.blocks_for(start, end, limit, is_back).fold(Extent::default(), |sum, (_, block)| Extent {
            items: limit.min(sum.items + usize::from(block.len)),
            bytes: sum.bytes + block.bytes(),
        })
    }

    /// The same of the first `limit` entries behind an id.
    #[must_use]
    pub fn extent_after(&self, id: StreamId, limit: usize) -> Extent {
        id.next().map(|start| self.extent(start, StreamId::MAX, limit, false)).unwrap_or_default()
    }

    /// Bytes of all entries.
    #[must_use]
    pub fn item_bytes(&self) -> usize {
        self.account.entries
    }

    /// What [`Self::range`] needs for `limit` entries from `start` to `end`, or [`Self::range_back`] if it `is_back`: to be
    /// read while others change the rest.
    #[must_use]
    pub fn excerpt(&self, start: StreamId, end: StreamId, limit: usize, is_back: bool) -> Self {
        let mut blocks = Ordered::default();
        for (first, block) in self.blocks_for(start, end, limit, is_back) {
            blocks.insert(*first, Arc::clone(block));
        }
        Self { blocks, ..Self::default() }
    }

    /// Number of blocks.
    #[must_use]
    pub fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// The first ids of the blocks, in order.
    pub fn block_ids(&self) -> impl Iterator<Item = StreamId> {
        self.blocks.iter().map(|(first, _)| *first)
    }

    /// The first id of the last block.
    #[must_use]
    pub fn last_block(&self) -> Option<StreamId> {
        self.blocks.last().map(|(first, _)| *first)
    }

    /// The group of this name.
    #[must_use]
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// All groups, in the order of their names.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&name[..], group))
    }

    /// Whether entries behind `id` may have been deleted by their ids.
    #[must_use]
    pub fn has_gaps_from(&self, id: StreamId) -> bool {
        !self.is_empty()
            && self.max_deleted != StreamId::MIN
            && id <= self.max_deleted
            && self.first_id() <= self.max_deleted
    }

    /// How many entries had been added when the one with this id was, if that can be told.
    #[must_use]
    pub fn entries_until(&self, id: StreamId) -> Option<u64> {
        if self.entries_added == 0 {
            return Some(0);
        }
        if id == self.last_id || (self.is_empty() && id < self.last_id) {
            return Some(self.entries_added);
        }
        let first = self.first_id();
        let before_first = self.entries_added.wrapping_sub(self.len);
        if id > self.last_id || (self.max_deleted != StreamId::MIN && self.max_deleted >= first) {
            return None;
        }
        match id.cmp(&first) {
            std::cmp::Ordering::Less => Some(before_first),
            std::cmp::Ordering::Equal => Some(before_first.wrapping_add(1)),
            std::cmp::Ordering::Greater => None,
        }
    }

    /// What it holds on the heap, itself included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        fitting(size_of::<Self>()) + self.blocks.heap_bytes() + self.groups.heap_bytes() + self.account.heap
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(&self) -> &'static str {
        "stream"
    }

    /// Derives every relation again.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let ids: Vec<_> = self.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id).collect();
        assert!(ids.is_sorted_by(|one, next| one < next), "ids grow");
        assert!(ids.last().is_none_or(|top| *top <= self.last_id));
        assert_eq!(ids.len() as u64, self.len);
        assert!(self.blocks.iter().all(|(_, block)| block.len > 0 && block.len <= block.used));
        let heap = self.groups().map(|(name, group)| change::group_bytes(name, group)).sum();
        let mut account = Account { entries: 0, heap };
        self.blocks.iter().for_each(|(_, block)| account.add(block));
        assert_eq!(self.account, account);
        self.groups().for_each(|(_, group)| group.check());
    }
}
