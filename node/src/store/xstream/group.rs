//! Groups of consumers: who was given what, and has not acknowledged it.
//!
//! For: a group's place in the stream, its pending entries in order, its consumers.
//! Not here: entries; which of them are given to whom (`command::stream`).

use std::sync::Arc;

use super::id::StreamId;
use crate::store::allocator::fitting;
use crate::store::gather::{Mover, Scattered};
use crate::store::ordered::Ordered;

/// A group. Its pending entries are those of its consumers.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The last entry that was given to one of its consumers.
    pub last_id: StreamId,
    /// How many entries it has read since the stream began, if that is known.
    pub entries_read: Option<u64>,
    pending: Ordered<StreamId, Pending>,
    consumers: Ordered<Arc<[u8]>, Consumer>,
    /// Bytes of what the consumers hold, with their names.
    consumer_bytes: usize,
}

/// An entry that was given to a consumer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pending {
    /// To whom.
    pub consumer: Arc<[u8]>,
    /// When for the last time, Unix ms.
    pub delivered_ms: u64,
    /// How often.
    pub count: u64,
}

/// A consumer of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumer {
    /// When it last asked for something, Unix ms.
    pub seen_ms: u64,
    /// When it last got something, Unix ms.
    pub active_ms: Option<u64>,
    pub(super) pending: Ordered<StreamId, ()>,
}

/// How often an entry was delivered, after it is delivered once more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Deliveries {
    /// So often.
    Set(u64),
    /// Once more than before; a new one once.
    More,
    /// As often as before; a new one once.
    Same,
}

/// What a consumer's name takes, bytes: an `Arc` has two counters in front of it.
fn name_bytes(name: &[u8]) -> usize {
    fitting(size_of::<[usize; 2]>() + name.len())
}

impl Consumer {
    fn heap_bytes(&self) -> usize {
        self.pending.heap_bytes()
    }

    /// The entries that were given to it, in order.
    pub fn pending(&self) -> impl ExactSizeIterator<Item = StreamId> {
        self.pending.iter().map(|(id, ())| *id)
    }

    /// Those from `from` on.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = StreamId> + Clone {
        self.pending.range(from..).map(|(id, ())| *id)
    }
}

impl PartialEq for Group {
    fn eq(&self, other: &Self) -> bool {
        (self.last_id, self.entries_read, &self.pending, &self.consumers)
            == (other.last_id, other.entries_read, &other.pending, &other.consumers)
    }
}

impl Eq for Group {}

impl Scattered for Group {
    fn gather(&mut self, mover: &mut Mover) {
        self.consumers.gather_with(mover, |(name, consumer), mover| {
            mover.name(name);
            consumer.pending.gather(mover);
        });
        self.pending.gather_with(mover, |(_, pending), mover| {
            mover.same_name(&mut pending.consumer, |name| Some(&self.consumers.item(name)?.0));
        });
    }
}

impl Group {
    /// A group that goes on behind `last_id`.
    #[must_use]
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self { last_id, entries_read, ..Self::default() }
    }

    /// The pending entries from `from` on, in order.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = (StreamId, &Pending)> + Clone {
        self.pending.range(from..).map(|(id, pending)| (*id, pending))
    }

    /// All pending entries, from both ends.
    pub fn pending(&self) -> impl DoubleEndedIterator<Item = (StreamId, &Pending)> + ExactSizeIterator {
        self.pending.iter().map(|(id, pending)| (*id, pending))
    }

    /// The pending entry with this id.
    #[must_use]
    pub fn pending_entry(&self, id: StreamId) -> Option<&Pending> {
        self.pending.get(&id)
    }

    /// Its consumers, in the order of their names.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = (&[u8], &Consumer)> {
        self.consumers.iter().map(|(name, consumer)| (&name[..], consumer))
    }

    /// The consumer of this name.
    #[must_use]
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name)
    }

    /// The consumer has asked for something, and has got it if `is_active`; it is created by that.
    pub(super) fn see(&mut self, name: &[u8], now_ms: u64, is_active: bool) {
        if self.consumer(name).is_none() {
            let consumer = Consumer { seen_ms: now_ms, active_ms: None, pending: Ordered::default() };
            self.consumers.insert(name.into(), consumer);
            self.consumer_bytes += name_bytes(name);
        }
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.seen_ms = now_ms;
            if is_active {
                consumer.active_ms = Some(now_ms);
            }
        }
    }

    /// Deletes a consumer with what is pending at it.
    pub(super) fn delete_consumer(&mut self, name: &[u8]) {
        if let Some(consumer) = self.consumers.remove(name) {
            self.consumer_bytes -= name_bytes(name) + consumer.heap_bytes();
            consumer.pending().for_each(|id| drop(self.pending.remove(&id)));
        }
    }

    /// Gives an entry to a consumer, which is there, whoever had it before.
    pub(super) fn deliver(&mut self, name: &[u8], id: StreamId, time_ms: u64, deliveries: Deliveries) {
        let Some((name, _)) = self.consumers.item(name) else { return };
        let name = Arc::clone(name);
        let before = self.pending.get(&id).map(|pending| (pending.count, Arc::clone(&pending.consumer)));
        let count = match (deliveries, &before) {
            (Deliveries::Set(count), _) => count,
            (Deliveries::More, Some((count, _))) => count.wrapping_add(1),
            (Deliveries::Same, Some((count, _))) => *count,
            (Deliveries::More | Deliveries::Same, None) => 1,
        };
        if let Some((_, old)) = before {
            self.change_pending_at(&old, |pending| pending.remove(&id));
        }
        self.change_pending_at(&name, |pending| pending.insert(id, ()));
        self.pending.insert(id, Pending { consumer: name, delivered_ms: time_ms, count });
    }

    /// An entry is not pending any more.
    pub(super) fn acknowledge(&mut self, id: StreamId) {
        if let Some(Pending { consumer, .. }) = self.pending.remove(&id) {
            self.change_pending_at(&consumer, |pending| pending.remove(&id));
        }
    }

    fn change_pending_at(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Ordered<StreamId, ()>) -> Option<()>,
    ) {
        let Some(consumer) = self.consumers.get_mut(name) else { return };
        self.consumer_bytes -= consumer.heap_bytes();
        change(&mut consumer.pending);
        self.consumer_bytes += consumer.heap_bytes();
    }

    /// Puts a consumer there that is none yet; whether it was new.
    pub(super) fn add_consumer(&mut self, name: &[u8], seen_ms: u64, active_ms: Option<u64>) -> bool {
        if self.consumer(name).is_some() {
            return false;
        }
        self.see(name, seen_ms, false);
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active_ms = active_ms;
        }
        true
    }

    /// What it holds on the heap, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.pending.heap_bytes() + self.consumers.heap_bytes() + self.consumer_bytes
    }

    /// Derives every relation again.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let mut at_consumers = 0;
        for (name, consumer) in self.consumers.iter() {
            assert!(
                consumer.pending().all(|id| self.pending.get(&id).is_some_and(|it| it.consumer == *name))
            );
            at_consumers += consumer.pending.len();
        }
        assert_eq!(at_consumers, self.pending.len(), "each pending entry is at its consumer");
        let each = self.consumers.iter().map(|(name, consumer)| name_bytes(name) + consumer.heap_bytes());
        assert_eq!(self.consumer_bytes, each.sum::<usize>());
    }
}
