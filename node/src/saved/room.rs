//! Copies that are read under a lower limit than they were written.
//!
//! For: leaving keys out, as far as the policy lets them go, before they take memory that the node may not have.
//! Not here: eviction in a node that runs (`store::limit`).
//!
//! The file does not tell which keys were used, so those go that were read last. That leaves no gaps, and most partitions
//! either whole or empty. One that has lost a key is at no position any more: its other holders are compared with nothing, and
//! one side is streamed anew before anybody is answered.

use std::collections::HashSet;

use korum_protocol::map::PartitionId;

use crate::store::evict::Policy;
use crate::store::{Garbage, HashRange, Store};

/// What the copies of a node may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    /// As a store counts them.
    pub bytes: u64,
    /// Which keys may go.
    pub policy: Policy,
}

/// Keeps a store that is being read within its room, if it has a bound.
#[derive(Default)]
pub(super) struct Thinning {
    room: Option<Room>,
    /// Chunks whose keys are all there, the latest at the end.
    whole: Vec<(PartitionId, HashRange)>,
    thinned: HashSet<PartitionId>,
    /// The collection whose parts are being read is left out.
    is_skipping: bool,
    keys: usize,
}

impl Thinning {
    pub(super) fn new(room: Option<Room>) -> Self {
        Self { room, ..Self::default() }
    }

    /// Is the next record of no use? So it is for the parts of a collection that is left out, and for the chunk that names it.
    pub(super) fn is_skipping(&self) -> bool {
        self.is_skipping
    }

    /// Has a partition lost keys?
    pub(super) fn has_thinned(&self, id: PartitionId) -> bool {
        self.thinned.contains(&id)
    }

    /// How many were left out.
    pub(super) fn keys(&self) -> usize {
        self.keys
    }

    /// A part of a collection was read.
    pub(super) fn note_part(&mut self, store: &Store, id: PartitionId) {
        let Some(room) = self.room.filter(|room| store.counted_bytes() > room.bytes) else { return };
        // Or all other keys might go for one that does not fit even then.
        if room.policy.drop_arriving(&mut store.lock(id).keyspace) {
            self.is_skipping = true;
            self.lose(store, id, 1);
        }
        self.make_room(store, room);
    }

    /// A chunk was read.
    pub(super) fn note_chunk(&mut self, store: &Store, id: PartitionId, range: HashRange) {
        let Some(room) = self.room else { return };
        self.is_skipping = false;
        self.whole.push((id, range));
        self.make_room(store, room);
    }

    fn make_room(&mut self, store: &Store, room: Room) {
        while store.counted_bytes() > room.bytes
            && let Some((id, range)) = self.whole.pop()
        {
            let keys = room.policy.clear(&mut store.lock(id).keyspace, range, &mut Garbage::default());
            if keys > 0 {
                self.lose(store, id, keys);
            }
        }
    }

    fn lose(&mut self, store: &Store, id: PartitionId, keys: usize) {
        store.lock(id).history.forget();
        self.thinned.insert(id);
        self.keys += keys;
    }
}
