//! Taking up what the last run has left, by the settings of this one.
//!
//! For: how much room those copies have, and where they lie until there is a node.
//! Not here: the file (`saved`), when it is read (`cluster::start`).

use std::sync::{Arc, Mutex};

use crate::cluster::{Legacy, RAFT_DIR, Recall};
use crate::config::Config;
use crate::config::live::Live;
use crate::env::Clock;
use crate::executor::lock;
use crate::saved::room::Room;
use crate::saved::{self, Recalled, Terms};
use crate::store::evict::Policy;
use crate::store::keyspace::seconds;
use crate::store::{Store, limit};

/// Where the copies of the last run come to lie, and what finds them.
pub(super) fn recalling(config: &Config, clock: &Clock) -> (Arc<Mutex<Option<Store>>>, Recall) {
    let recalled = Arc::new(Mutex::new(None));
    let (slot, config, clock) = (Arc::clone(&recalled), config.clone(), clock.clone());
    let recall = move |node, run| {
        let terms = || Terms {
            backlog_bytes: config.limits.backlog_bytes(),
            second: seconds(clock.wall_ms()),
            room: room(&config),
        };
        let Some(Recalled { author, store }) = saved::recall(&config.storage.dir, node, run, terms)? else {
            return Ok(None);
        };
        *lock(&slot) = Some(store);
        Ok(Some(Legacy { run: author.run, seen: author.epoch }))
    };
    (recalled, Arc::new(recall))
}

/// `None` where no key may go, and on any doubt.
fn room(own: &Config) -> Option<Room> {
    // A limit of the whole cluster held for the last run too.
    if own.limits.maxmemory == 0 {
        return None;
    }
    // What is wrong with the directory is told when Raft starts.
    let view = korum_raft::last_agreed(&own.storage.dir.join(RAFT_DIR)).ok()??;
    let live = Live::new(own);
    live.agree(view.map.node_settings());
    let policy = Policy::named(&live.config().limits.maxmemory_policy).filter(|_| live.maxmemory() > 0)?;
    Some(Room { bytes: limit::room_at_start(live.maxmemory()), policy })
}
