//! Caches of clients: who has to hear that a key has changed.
//!
//! For: the clients of this node that keep what they read (`CLIENT TRACKING`), and the nodes that have such clients.
//! Not here: the commands (`command::tracking`), telling other nodes (`dispatch::track`).
//! Next: `table` has the keys that were read, `broadcast` the prefixes, `tell` the messages.
//!
//! Every node tells each node that asked (`interested`) of every key that it changes as a primary; a node knows of
//! which others it can be sure that they do (`confirmed`). While it is not sure of all that are up, or has no lease,
//! what its clients read is said to be outdated right behind the reply. When it ceases to be sure, everything is.

mod broadcast;
pub mod table;
mod tell;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use bytes::Bytes;
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use smallvec::SmallVec;

use super::clients::{Client, Flag};
use super::herald::Fanout;
use crate::executor::{drop_aside, lock};
use broadcast::Broadcasts;
use table::{Bounds, Ids, Table};
use tell::{issue, tell};

/// By so many bytes one read makes the table smaller at most: some hundred keys.
const SHRUNK_BYTES_MAX: usize = 32 << 10;

/// A client that keeps what it reads.
struct Tracked {
    client: Arc<Client>,
    redirect: Option<Weak<Client>>,
    cache: Cache,
    is_broken: bool,
}

/// What a client's cache holds, as far as "everything is outdated" goes: one `FLUSHALL` says that for each partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cache {
    /// Anything.
    Filled,
    /// It was told so, and has read nothing since on this connection.
    Emptied,
    /// The same, and it was not told when that came about again.
    Passed,
}

#[derive(Default)]
struct State {
    table: Table,
    broadcasts: Broadcasts,
    clients: BTreeMap<u64, Tracked>,
    /// Everything was outdated since the last [reminder](Tracker::remind).
    is_reminder_due: bool,
}

/// The caches of a node's clients, and the nodes that want to be told.
#[derive(Default)]
pub struct Tracker {
    state: Mutex<State>,
    /// Clients of this node that keep what they read.
    count: AtomicUsize,
    /// Other nodes that want to be told.
    interested: RwLock<BTreeSet<NodeId>>,
    /// Somebody has to be told of changes: looked at for every command that writes.
    is_wanted: AtomicBool,
    /// Another node has told of a change while there were no clients.
    is_told_in_vain: AtomicBool,
    /// Other nodes that tell this one.
    confirmed: Mutex<BTreeMap<NodeId, Confirmed>>,
    /// Connections from other nodes so far.
    connections: AtomicU64,
    /// The present request to be told: what was confirmed for an earlier one means nothing.
    request: AtomicU64,
}

/// That another node tells this one.
struct Confirmed {
    /// Through which of its connections.
    connection: u64,
    /// How often it was asked since it said so.
    unanswered: u32,
}

impl Tracker {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn confirmed(&self) -> MutexGuard<'_, BTreeMap<NodeId, Confirmed>> {
        lock(&self.confirmed)
    }

    /// One at a time, or what an earlier one has seen could be stored last.
    fn want(&self, change: impl FnOnce(&mut BTreeSet<NodeId>)) {
        let mut interested = self.interested.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut interested);
        self.is_wanted.store(!interested.is_empty() || self.has_clients(), Ordering::SeqCst);
    }

    /// Somebody has to be told of changes. To be asked under the lock of the partition that changes.
    pub fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::SeqCst)
    }

    /// Clients of this node keep what they read.
    pub fn has_clients(&self) -> bool {
        self.count.load(Ordering::SeqCst) > 0
    }

    /// How many, how many keys they may have, how many prefixes they want to be told of.
    pub fn figures(&self) -> [usize; 3] {
        let state = self.state();
        [state.clients.len(), state.table.len(), state.broadcasts.len()]
    }

    /// A client keeps what it reads from now on. True if it is the first of this node: then other nodes have to be asked.
    pub fn begin(&self, client: &Arc<Client>, redirect: Option<&Arc<Client>>, prefixes: &[&[u8]]) -> bool {
        let mut state = self.state();
        let redirect = redirect.map(Arc::downgrade);
        let tracked =
            Tracked { client: Arc::clone(client), redirect, cache: Cache::Filled, is_broken: false };
        state.clients.insert(client.id, tracked);
        state.broadcasts.want(client.id, prefixes);
        let is_first = self.count.swap(state.clients.len(), Ordering::SeqCst) == 0;
        if is_first {
            self.request.fetch_add(1, Ordering::SeqCst);
            self.confirmed().clear();
        }
        drop(state);
        self.want(|_| {});
        client.set_flag(Flag::Tracking, true);
        is_first
    }

    /// A client keeps nothing any more.
    pub fn end(&self, client: &Client) {
        if !client.has_flag(Flag::Tracking) {
            return;
        }
        let mut state = self.state();
        state.clients.remove(&client.id);
        state.broadcasts.leave(client.id);
        if state.clients.is_empty() {
            drop_aside(state.table.forget_all());
        }
        self.count.store(state.clients.len(), Ordering::SeqCst);
        drop(state);
        self.want(|_| {});
        for flag in [Flag::Tracking, Flag::TrackingBroken, Flag::TrackingAll] {
            client.set_flag(flag, false);
        }
        client.set_redirect(-1);
    }

    /// A number for a connection from another node.
    pub fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::SeqCst)
    }

    /// The number of the present request to be told.
    pub fn request(&self) -> u64 {
        self.request.load(Ordering::SeqCst)
    }

    /// The prefixes of a client.
    pub fn prefixes(&self, client: &Client) -> Vec<Bytes> {
        self.state().broadcasts.prefixes(client.id).cloned().collect()
    }

    /// Is the client gone that gets the messages of this one?
    pub fn is_redirect_broken(&self, client: &Client) -> bool {
        let state = self.state();
        let redirect = state.clients.get(&client.id).and_then(|tracked| tracked.redirect.as_ref());
        redirect.is_some_and(|target| target.strong_count() == 0)
    }

    /// A client is about to read keys that it may keep. With `is_sure` they are remembered, in a table of these
    /// `bounds`; without, or if it `hears_all` anyway and nobody is sure, it is told behind the reply.
    pub fn reads<'k>(
        &self,
        client: &Client,
        keys: impl Iterator<Item = &'k [u8]>,
        is_sure: impl FnOnce() -> bool,
        hears_all: bool,
        bounds: Bounds,
        fanout: &mut Fanout<'_>,
    ) {
        let mut state = self.state();
        let State { table, clients, .. } = &mut *state;
        // Under the lock: who ends that afterwards finds this cache filled.
        let is_sure = is_sure();
        if let Some(tracked) = clients.get_mut(&client.id) {
            let was_passed = std::mem::replace(&mut tracked.cache, Cache::Filled) == Cache::Passed;
            if was_passed && hears_all {
                tell(clients, &[client.id], None, fanout);
            }
        }
        // Under bounds that were lowered, each read makes it a little smaller.
        let least = table.bytes().saturating_sub(SHRUNK_BYTES_MAX);
        for key in keys {
            match (is_sure, hears_all) {
                (true, true) => {}
                (true, false) => table.remember(key, client.id, |id| clients.contains_key(&id)),
                (false, _) => tell(clients, &[client.id], Some(key), fanout),
            }
        }
        while table.bytes() > least
            && let Some((key, ids)) = table.forget_beyond(bounds)
        {
            tell(clients, &ids, Some(&key), fanout);
        }
    }

    /// Keys have changed, here or at another node; the client `spared` has changed them and need not be told.
    pub fn changed<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]> + Clone,
        spared: Option<u64>,
        fanout: &mut Fanout<'_>,
    ) {
        if !self.has_clients() {
            return;
        }
        let mut state = self.state();
        let State { table, broadcasts, clients, .. } = &mut *state;
        for key in keys.clone() {
            tell(clients, &table.changed(key, spared), Some(key), fanout);
        }
        if broadcasts.len() > 0 {
            broadcasts.changed(keys, spared).iter().for_each(|begun| issue(clients, begun, fanout));
        }
    }

    /// What one client keeps of a key, or all that it keeps, may be outdated.
    pub fn outdated(&self, client: &Client, key: Option<&[u8]>, fanout: &mut Fanout<'_>) {
        tell(&mut self.state().clients, &[client.id], key, fanout);
    }

    /// Everything may be outdated.
    pub fn all_changed(&self, fanout: &mut Fanout<'_>) {
        if !self.has_clients() {
            return;
        }
        let mut state = self.state();
        let State { table, clients, is_reminder_due, .. } = &mut *state;
        *is_reminder_due = true;
        drop_aside(table.forget_all());
        let ids: Ids =
            clients.iter().filter(|(_, it)| it.cache == Cache::Filled).map(|(id, _)| *id).collect();
        for tracked in clients.values_mut() {
            tracked.cache = if tracked.cache == Cache::Filled { Cache::Emptied } else { Cache::Passed };
        }
        tell(clients, &ids, None, fanout);
    }

    /// To be called now and then. Clients with `BCAST` may fill their caches through any connection, so they are told what
    /// has passed them, and the next time at once.
    pub fn remind(&self, fanout: &mut Fanout<'_>) {
        let State { clients, is_reminder_due, .. } = &mut *self.state();
        if !std::mem::take(is_reminder_due) {
            return;
        }
        let mut ids = Ids::new();
        for (id, tracked) in clients.iter_mut().filter(|(_, it)| it.client.has_flag(Flag::TrackingAll)) {
            if std::mem::replace(&mut tracked.cache, Cache::Filled) == Cache::Passed {
                ids.push(*id);
            }
        }
        tell(clients, &ids, None, fanout);
    }

    /// Another node wants to be told of changes, or does not any more.
    pub fn set_interested(&self, peer: NodeId, is_interested: bool) {
        self.want(|all| _ = if is_interested { all.insert(peer) } else { all.remove(&peer) });
    }

    /// Another node has told of a change.
    pub fn note_told(&self) {
        if !self.has_clients() {
            self.is_told_in_vain.store(true, Ordering::SeqCst);
        }
    }

    /// Has others asked to `stop`, if they have told in vain since the last time. No client begins meanwhile, so that this
    /// cannot overtake its request.
    pub fn withdraw(&self, stop: impl FnOnce()) {
        if self.is_told_in_vain.swap(false, Ordering::SeqCst)
            && let state = self.state()
            && state.clients.is_empty()
        {
            stop();
        }
    }

    /// The nodes that want to be told.
    pub fn interested(&self) -> SmallVec<[NodeId; 16]> {
        self.interested.read().unwrap_or_else(PoisonError::into_inner).iter().copied().collect()
    }

    /// Another node tells this one from now on, through one of its connections. True if it was another one until now, on
    /// which something may be left unread. If it was none, its changes have passed the clients with `BCAST`.
    #[must_use]
    pub fn confirm(&self, peer: NodeId, request: u64, connection: u64) -> bool {
        let State { clients, is_reminder_due, .. } = &mut *self.state();
        if request != self.request() {
            return false;
        }
        if let Some(before) = self.confirmed().insert(peer, Confirmed { connection, unanswered: 0 }) {
            return before.connection != connection;
        }
        for tracked in clients.values_mut().filter(|it| it.client.has_flag(Flag::TrackingAll)) {
            (tracked.cache, *is_reminder_due) = (Cache::Passed, true);
        }
        false
    }

    /// A connection from another node has ended. True if this node was told through it.
    pub fn lose(&self, peer: NodeId, connection: u64) -> bool {
        let mut confirmed = self.confirmed();
        let is_it = confirmed.get(&peer).is_some_and(|it| it.connection == connection);
        if is_it {
            confirmed.remove(&peer);
        }
        is_it
    }

    /// All nodes are asked once more, and those are not believed any longer that have left `most` requests unanswered: their
    /// connections may carry nothing, though they have not ended. True if there was one.
    pub fn lose_silent(&self, most: u32) -> bool {
        let mut confirmed = self.confirmed();
        let before = confirmed.len();
        confirmed.retain(|_, it| it.unanswered < most);
        confirmed.values_mut().for_each(|it| it.unanswered += 1);
        confirmed.len() < before
    }

    /// Whether all other nodes that are up tell this one.
    pub fn is_sure(&self, view: &View, me: NodeId) -> bool {
        let confirmed = self.confirmed();
        view.map.nodes.iter().all(|(id, record)| *id == me || !record.is_up() || confirmed.contains_key(id))
    }
}
