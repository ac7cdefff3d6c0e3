//! One partition on this node: its entries, how far its copy has come, and its part in the cluster.
//!
//! For: the unit of locking, ordering and replication.
//! Not here: what a role implies (`replication::{primary, replica, transition}`).

use korum_protocol::id::{Epoch, NodeId};

use super::keyspace::Keyspace;
use super::near;
use crate::replication::history::History;
use crate::replication::primary::Primary;

/// Everything under one partition's lock. What every command reads stands in two lines of a cache: at the front of
/// the role, and at that of the keyspace.
#[repr(C)]
pub struct Partition {
    /// What this node is to the partition.
    pub role: Role,
    /// How this copy came about.
    pub history: History,
    /// How much memory of it the store has counted, bytes.
    pub(super) counted_bytes: usize,
    /// The newest era that this node's maps have shown. What a primary of an older one says is outdated,
    /// whatever map the receiving task looked at.
    pub newest_era: Epoch,
    /// The entries.
    pub keyspace: Keyspace,
}

/// How large a partition is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Measures {
    /// Keys of all databases, expired or not.
    pub keys: usize,
    /// Memory of its entries with their tables, bytes.
    pub data_bytes: usize,
    /// Memory of its backlog, bytes.
    pub backlog_bytes: usize,
    /// Services that it remembers (`served`).
    pub served: usize,
    /// The number of its last effect.
    pub sequence: u64,
}

impl Measures {
    /// One part of this sum is replaced by another. Sequences have no sum.
    pub(super) fn exchange(&mut self, old: Self, new: Self) {
        self.keys = self.keys - old.keys + new.keys;
        self.data_bytes = self.data_bytes - old.data_bytes + new.data_bytes;
        self.backlog_bytes = self.backlog_bytes - old.backlog_bytes + new.backlog_bytes;
        self.served = self.served - old.served + new.served;
    }
}

/// What a node is to a partition. The map decides, except that a primary may make a node a target.
pub enum Role {
    /// Neither serves nor holds it; entries may remain from an earlier run, to compare when it catches up.
    Absent,
    /// Catches up from the primary; never read, never counted.
    Target {
        /// Who streams.
        primary: NodeId,
        /// In which era.
        era: Epoch,
    },
    /// Holds a complete copy.
    Replica {
        /// Whose effects it takes.
        primary: NodeId,
        /// In which era.
        era: Epoch,
    },
    /// Orders all reads and writes.
    Primary(Primary),
}

impl Role {
    /// The primary's state, if this is a primary.
    pub fn primary_mut(&mut self) -> Option<&mut Primary> {
        if let Self::Primary(primary) = self { Some(primary) } else { None }
    }
}

impl Partition {
    /// An empty partition of which nothing is known.
    #[must_use]
    pub fn new(keyspace: Keyspace, history: History) -> Self {
        Self { role: Role::Absent, history, keyspace, counted_bytes: 0, newest_era: Epoch(0) }
    }

    pub(super) fn measures(&self) -> Measures {
        Measures {
            keys: self.keyspace.visible_len(),
            data_bytes: self.keyspace.memory_bytes(),
            backlog_bytes: self.history.memory_bytes(),
            served: self.keyspace.served.len(),
            sequence: self.history.sequence(),
        }
    }

    /// The primary's state, if this node is the primary.
    #[must_use]
    pub fn as_primary(&self) -> Option<&Primary> {
        if let Role::Primary(primary) = &self.role { Some(primary) } else { None }
    }

    /// The same, to change it.
    pub fn as_primary_mut(&mut self) -> Option<&mut Primary> {
        self.role.primary_mut()
    }

    /// Asks for what a write goes on to: the other copies, and the end of the backlog.
    #[inline]
    pub(super) fn fetch_for_effects(&self) {
        if let Some(copies) = self.as_primary().map(|primary| &primary.copies[..]).filter(|it| !it.is_empty())
        {
            near::fetch(copies, size_of_val(copies));
        }
        if let Some(last) = self.history.last_step() {
            near::fetch(last, 2 * size_of_val(last));
        }
    }

    /// From whom this copy takes messages of `era`, if from anyone.
    #[must_use]
    pub fn follows(&self, sender: NodeId, sender_era: Epoch) -> bool {
        match self.role {
            Role::Target { primary, era } | Role::Replica { primary, era } => {
                primary == sender && era == sender_era
            }
            Role::Absent | Role::Primary(_) => false,
        }
    }
}
