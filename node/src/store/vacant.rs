//! Which partitions are sure to have no keys.
//!
//! For: commands about all keys, which need not ask those: a look takes a tenth of the time of a request.
//! Not here: the lease under which that holds, and the partitions of other nodes (`dispatch::vacant`).

use fixedbitset::FixedBitSet;
use korum_protocol::map::PartitionId;

use super::partition::Partition;
use super::partitions::Store;
use crate::replication::primary::{Admission, Settlement, Waits};

/// Which keys are meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Any that are stored, and the memory that earlier ones have left.
    All,
    /// Those of a database, in whichever room each partition has it.
    Database(u8),
    /// Those of a room.
    Room(u8),
}

impl Store {
    /// The partitions that this node serves, and of which a strong read would tell at once that they have no such keys.
    /// Waits for nobody: one that is locked is not among them.
    #[must_use]
    pub fn vacant(&self, scope: Scope) -> FixedBitSet {
        let (mut found, mut waits) = (FixedBitSet::with_capacity(self.len()), Waits::default());
        for id in (0..self.len() as PartitionId).filter(|&id| self.is_served(id)) {
            self.try_look(id, |partition| found.set(id.into(), partition.is_vacant(scope, &mut waits)));
        }
        found
    }
}

impl Partition {
    fn is_vacant(&self, scope: Scope, waits: &mut Waits) -> bool {
        let keyspace = &self.keyspace;
        let is_empty = match scope {
            Scope::All => keyspace.is_empty() && keyspace.table_bytes() + keyspace.ghost.heap_bytes() == 0,
            Scope::Database(database) => keyspace.count(keyspace.databases.room(database)).keys == 0,
            Scope::Room(room) => keyspace.count(room).keys == 0,
        };
        // A key whose removal some copy lacks would be back behind a failover.
        is_empty
            && self.as_primary().is_some_and(|primary| {
                primary.admits(false) == Admission::Ready && primary.settlement(waits) == Settlement::Done
            })
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::id::Epoch;

    use super::*;
    use crate::replication::primary::Primary;
    use crate::store::database::stored;
    use crate::store::{Garbage, Role, ValueRef};

    #[test]
    fn only_what_is_served_and_free_is_vacant_and_only_of_the_keys_that_it_lacks() {
        let store = Store::new(5, 7, 0);
        for id in 0..5 {
            store.lock(id).role = Role::Primary(Primary::new(Epoch(1)));
            store.note_served(id, true);
        }
        let (key, mut with_key) = (stored(2, b"k"), store.lock(1));
        let place = with_key.keyspace.place(&key);
        with_key.keyspace.put(place, ValueRef::string(b"v"), None, &mut Garbage::default());
        drop(with_key);
        store.lock(2).role = Role::Absent;
        store.lock(3).as_primary_mut().unwrap().frozen = Some(Epoch(1));
        let _locked = store.lock(4);
        let vacant = |scope| Vec::from_iter(store.vacant(scope).ones());
        assert_eq!([Scope::All, Scope::Database(2), Scope::Room(2)].map(vacant), [[0]; 3]);
        assert_eq!([Scope::Database(0), Scope::Room(3)].map(vacant), [[0, 1]; 2]);
    }
}
