//! Keys that must not go while room is made for the command that is about to read them.
//!
//! For: the sources of a large result. They are large, and were not used yet, so they would be the first to go.
//! Not here: that room (`scratch`), passing them over (`evict`).

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use korum_protocol::map::PartitionId;

use crate::executor::lock;

/// Keys of one partition, as they are stored. They stay until this is dropped.
pub struct Pin {
    partition: PartitionId,
    keys: Vec<Bytes>,
}

/// Those of a node.
#[derive(Default)]
pub struct Pins {
    all: Mutex<Vec<Weak<Pin>>>,
    is_any: AtomicBool,
}

impl Pins {
    /// To be called under the partition's lock.
    #[must_use]
    pub fn pin(&self, partition: PartitionId, keys: Vec<Bytes>) -> Arc<Pin> {
        let (pin, mut all) = (Arc::new(Pin { partition, keys }), self.living());
        all.push(Arc::downgrade(&pin));
        self.is_any.store(true, Relaxed);
        pin
    }

    /// The keys of a partition that stay. To be called under its lock.
    pub(super) fn of(&self, partition: PartitionId) -> Vec<Bytes> {
        if !self.is_any.load(Relaxed) {
            return Vec::new();
        }
        let all = self.living();
        self.is_any.store(!all.is_empty(), Relaxed);
        let pins = all.iter().filter_map(Weak::upgrade).filter(|pin| pin.partition == partition);
        pins.flat_map(|pin| pin.keys.clone()).collect()
    }

    fn living(&self) -> MutexGuard<'_, Vec<Weak<Pin>>> {
        let mut all = lock(&self.all);
        all.retain(|pin| pin.strong_count() > 0);
        all
    }
}
