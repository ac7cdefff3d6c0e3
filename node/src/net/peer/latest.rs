//! Which connection of a peer is its latest?
//!
//! For: doing nothing more of what came on an earlier one. A peer that dials anew has given that up, but what it said there
//! may still lie in this node's buffers; done after the first answer on the new one, it would undo newer states.
//! Not here: what is said on them (`replication::follow`, `net::forward::serve`).

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use korum_protocol::id::NodeId;

use crate::executor::lock;

/// The latest connection of each peer, of those that have one purpose.
#[derive(Default)]
pub struct Latest(Mutex<HashMap<NodeId, Tenure>>);

/// One connection's time as its peer's latest.
#[derive(Clone, Default)]
pub struct Tenure {
    is_over: Arc<AtomicBool>,
}

impl Latest {
    /// A connection of `peer` was accepted: the earlier one is over.
    pub fn begin(&self, peer: NodeId) -> Tenure {
        let tenure = Tenure::default();
        let mut latest = lock(&self.0);
        latest.insert(peer, tenure.clone()).iter().for_each(Tenure::end);
        tenure
    }

    /// All that there are now are over.
    pub fn end(&self) {
        lock(&self.0).values().for_each(Tenure::end);
    }
}

impl Tenure {
    /// To be asked under the lock of the partition that is to be changed.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }

    fn end(&self) {
        self.is_over.store(true, Ordering::SeqCst);
    }
}
