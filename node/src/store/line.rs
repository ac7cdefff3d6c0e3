//! A partition that somebody holds for long.
//!
//! For: that no thread with other things to do waits at its lock. Commands stand in a line. Who only wants to know how
//! large it is reads what its holder has noted, and who only has to change its state leaves an errand.
//! Not here: the locks themselves (`partitions`), which commands take long (`command::lengthy`).
//!
//! Errands are done in their order, before the lock is given back: nobody finds the partition as it was without them.

use std::sync::{Arc, Mutex, MutexGuard};

use korum_protocol::map::PartitionId;
use tokio::sync::OwnedMutexGuard;

use super::partition::Partition;
use super::partitions::{Held, Store};
use crate::executor::lock;

/// The right to hold a partition for long; dropping it lets the next one in.
pub struct Turn {
    partition: PartitionId,
    _first: OwnedMutexGuard<()>,
}

/// Of one partition.
#[derive(Default)]
pub(super) struct Line {
    /// Who has this is the next to ask for a turn, beside those who may go ahead.
    door: tokio::sync::Mutex<()>,
    turns: Arc<tokio::sync::Mutex<()>>,
    /// There is one while the partition is held for long. Who finds none may lock the partition under this lock.
    notice: Mutex<Option<Notice>>,
}

struct Notice {
    before: Before,
    errands: Vec<Errand>,
}

/// How a partition was when it began to be held for long, beside what the ledger has of that moment.
#[derive(Clone, Copy)]
pub(super) struct Before {
    entry_bytes: usize,
}

type Errand = Box<dyn FnOnce(&mut Partition) + Send>;

impl Line {
    fn notice(&self) -> MutexGuard<'_, Option<Notice>> {
        lock(&self.notice)
    }
}

impl Store {
    /// As [`Self::lock`], unless who has the lock may have it for long.
    #[inline]
    pub fn lock_unless_occupied(&self, id: PartitionId) -> Option<Held<'_>> {
        let is_occupied = || self.line(id).get().is_some_and(|line| line.turns.try_lock().is_err());
        self.try_lock(id).or_else(|| (!is_occupied()).then(|| self.lock(id)))
    }

    /// As [`Self::lock`], but behind those who occupy the partition or wait for that. Safe to cancel.
    pub async fn lock_in_turn(&self, id: PartitionId) -> Held<'_> {
        if let Some(held) = self.lock_unless_occupied(id) {
            return held;
        }
        let _turn = self.occupy(id).await;
        self.lock(id)
    }

    /// Waits until all who came before have had their turn at a partition; it is occupied until the result is dropped.
    /// Others still get its lock whenever that is free. Safe to cancel, but not to leave unpolled: the line would wait.
    pub async fn occupy(&self, id: PartitionId) -> Turn {
        let _next = self.line(id).get_or_init(Box::default).door.lock().await;
        self.occupy_ahead(id).await
    }

    /// The same, behind only one of those, and all that have gone ahead: for who holds something that others wait for.
    pub async fn occupy_ahead(&self, id: PartitionId) -> Turn {
        let turns = Arc::clone(&self.line(id).get_or_init(Box::default).turns);
        Turn { partition: id, _first: turns.lock_owned().await }
    }

    /// Holds a partition for as long as `work` takes, and does the errands that were left meanwhile. Only on a thread
    /// that serves no clients.
    pub fn hold_for_long<T>(&self, turn: Turn, work: impl FnOnce(&mut Held<'_>) -> T) -> T {
        let id = turn.partition;
        let line = self.line(id).get_or_init(Box::default);
        let mut notice = line.notice();
        let mut held = self.lock(id);
        self.ledger.note(id, &held);
        let before = Before { entry_bytes: held.keyspace.entry_bytes() };
        *notice = Some(Notice { before, errands: Vec::new() });
        drop(notice);
        let outcome = work(&mut held);
        let errands = line.notice().take().into_iter().flat_map(|notice| notice.errands);
        held.count();
        errands.for_each(|errand| errand(&mut held));
        outcome
    }

    /// Changes a partition: at once, or, if it is held for long, as soon as that is over.
    pub fn change(&self, id: PartitionId, errand: impl FnOnce(&mut Partition) + Send + 'static) {
        let mut notice = self.line(id).get().map(|line| line.notice());
        if let Some(Some(notice)) = notice.as_deref_mut() {
            return notice.errands.push(Box::new(errand));
        }
        let mut held = self.lock(id);
        drop(notice);
        errand(&mut held);
    }

    /// The same for all partitions, one after the other.
    pub fn change_each(&self, errand: impl FnOnce(PartitionId, &mut Partition) + Clone + Send + 'static) {
        for id in (0..self.len()).map(|id| id as PartitionId) {
            let errand = errand.clone();
            self.change(id, move |partition| errand(id, partition));
        }
    }

    /// The bytes of a partition's entries without their tables, which takes a look at each segment; of one that is held for
    /// long, what they were before.
    #[must_use]
    pub fn entry_bytes(&self, id: PartitionId) -> usize {
        self.read(id, |partition| partition.keyspace.entry_bytes()).unwrap_or_else(|it| it.entry_bytes)
    }

    /// Looks at a partition, unless it is held for long.
    pub(super) fn read<T>(&self, id: PartitionId, look: impl FnOnce(&Partition) -> T) -> Result<T, Before> {
        let notice = self.line(id).get().map(|line| line.notice());
        if let Some(Some(notice)) = notice.as_deref() {
            return Err(notice.before);
        }
        let mut held = self.lock(id);
        held.spare_the_count();
        Ok(look(&held))
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use korum_protocol::id::Epoch;

    use super::*;
    use crate::store::{Garbage, ValueRef};

    #[tokio::test]
    async fn nobody_waits_at_the_lock_of_an_occupied_partition() {
        let store = Store::new(2, 7, 0);
        let turn = store.occupy(0).await;
        let held = store.lock_unless_occupied(0).expect("the lock is free");
        assert!(store.lock_unless_occupied(0).is_none() && store.lock_unless_occupied(1).is_some());
        let mut behind = std::pin::pin!(store.lock_in_turn(0));
        tokio::select! {
            biased;
            _ = &mut behind => panic!("it is held"),
            () = ready(()) => drop((held, turn)),
        }
        drop(behind.await);
    }

    #[tokio::test]
    async fn who_goes_ahead_is_behind_one_of_those_that_wait_and_they_keep_their_order() {
        let (store, order) = (Arc::new(Store::new(1, 7, 0)), Arc::new(Mutex::new(String::new())));
        let (first, mut all) = (store.occupy(0).await, tokio::task::JoinSet::new());
        for name in "abcX".chars() {
            let (store, order) = (Arc::clone(&store), Arc::clone(&order));
            all.spawn(async move {
                let _turn = if name == 'X' { store.occupy_ahead(0).await } else { store.occupy(0).await };
                lock(&order).push(name);
            });
            tokio::task::yield_now().await;
        }
        drop(first);
        all.join_all().await;
        assert_eq!(*lock(&order), "aXbc");
    }

    #[tokio::test]
    async fn while_it_is_held_for_long_it_is_measured_as_before_and_errands_are_kept_in_their_order() {
        let store = Store::new(2, 7, 0);
        let append = |digit| move |_, it: &mut Partition| it.newest_era.0 = it.newest_era.0 * 10 + digit;
        let keys = || store.total().keys;
        store.change_each(append(1));
        store.hold_for_long(store.occupy(0).await, |held| {
            let place = held.keyspace.place(b"key");
            held.keyspace.put(place, ValueRef::string(b"value"), None, &mut Garbage::default());
            store.change_each(append(2));
            store.change_each(append(3));
            assert_eq!((held.newest_era, keys()), (Epoch(1), 0));
            assert_eq!(store.lock(1).newest_era, Epoch(123));
        });
        store.change_each(append(4));
        assert_eq!(store.lock(0).newest_era, Epoch(1234));
        assert_eq!(keys(), 1);
    }
}
