//! Taking up what the last run has left, by the settings of this one.
//!
//! For: how much those copies may take, and where they lie until there is a node.
//! Not here: the file (`saved`), when it is read (`cluster::start`).

use std::sync::{Arc, Mutex};

use crate::admin::process;
use crate::cluster::{Legacy, RAFT_DIR, Recall};
use crate::config::Config;
use crate::config::live::Live;
use crate::env::Clock;
use crate::executor::lock;
use crate::saved::thinning::Quota;
use crate::saved::{self, Recalled, Terms};
use crate::store::Store;
use crate::store::evict::Policy;
use crate::store::limit::Base;

/// Where the copies of the last run come to lie, with what the node will need without them.
type Slot = Arc<Mutex<Option<(Store, Base)>>>;

/// That place, and what fills it.
pub(super) fn recalling(config: &Config, clock: &Clock) -> (Slot, Recall) {
    let recalled = Slot::default();
    let (slot, config, clock) = (Arc::clone(&recalled), config.clone(), clock.clone());
    let recall = move |node, run| {
        let resident = process::resident_bytes();
        let terms = || Terms {
            backlog_bytes: config.limits.backlog_bytes(),
            now_ms: clock.wall_ms(),
            quota: quota(&config, resident),
        };
        let Some(Recalled { author, store }) = saved::recall(&config.storage.dir, node, run, terms)? else {
            return Ok(None);
        };
        *lock(&slot) = Some((store, Base::foreseen(resident, author.partitions)));
        Ok(Some(Legacy { run: author.run, seen: author.epoch }))
    };
    (recalled, Arc::new(recall))
}

/// For a process of which so many bytes are resident. `None` where no key may go, and on any doubt.
fn quota(own: &Config, resident: u64) -> Option<Quota> {
    // A limit of the whole cluster held for the last run too.
    if own.limits.maxmemory == 0 {
        return None;
    }
    // What is wrong with the directory is told when Raft starts.
    let view = korum_raft::last_agreed(&own.storage.dir.join(RAFT_DIR)).ok()??;
    let live = Live::new(own);
    live.agree(view.map.node_settings());
    let policy = Policy::named(&live.config().limits.maxmemory_policy).filter(|_| live.maxmemory() > 0)?;
    let (base, limit) = (Base::foreseen(resident, view.map.partitions), live.maxmemory());
    Some(Quota { whole_bytes: base.room_at_most(limit), thinned_bytes: base.room(limit), policy })
}
