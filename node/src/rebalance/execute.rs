//! Carries moves out: every partition of which this node is primary gets the copies it should have.
//!
//! For: one loop that looks at the partitions under way whenever something changed, and does the
//! next step of each: start a copy, send a chunk, propose the cutover. It keeps no plan: what to do
//! next follows from the map and from how far each copy is, so nothing is ever left to resume.
//! Not here: which copies are missing (`plan`), the pace of chunks (`streams`), what a copy goes through (`replication::primary`).
//!
//! A cutover that ends this node's primacy freezes the partition first: its requests wait until the
//! outcome is in this node's map.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::{MapChange, Move, NodeRecord, PartitionId, Refusal, View};
use tokio::task::JoinHandle;

use super::plan::{self, Task};
use super::silence::{Seen, Silences};
use super::streams::{Stream, Streams};
use super::turns::Turns;
use crate::env::Tick;
use crate::node::Node;
use crate::replication::copies::PeerCopy;
use crate::replication::primary::{Offer, Offered, Settlement, Waits};
use crate::replication::transition::LinkBook;
use crate::store::{Partition, Role};
use korum_raft::ProposeError;

/// Longest pause between two looks, well below `silence::OWN_SILENCE`; changes wake the loop at once. A look
/// is at all partitions if none was for so long, unless it is [`CALM`].
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// When no copy has been missing or behind for so long, and the map has stayed, a look is at all partitions only so often: it takes the
/// lock of each from the workers' caches.
const CALM: Duration = Duration::from_secs(2);
/// As [`LOOK_AGAIN`], while copies are under way, or a peer owes acknowledgements: each partition that is written then waits for
/// a look.
const LOOK_AT_BUSY: Duration = Duration::from_millis(20);
/// Shortest pause between two slices of chunks. Those that clients wait for go on for as long without one.
const PAUSE: Duration = Duration::from_millis(1);
/// The pause is so many times as long as the look before it: reading takes a fourth of one processor, and less
/// on a busy machine, where a look takes longer. Clients go first.
const PAUSE_FACTOR: u32 = 3;
/// Copies that one look begins at each node. Each costs a worker here and one there a question, an answer and a frame:
/// hundreds at once keep their clients waiting for milliseconds.
const BEGUN_MAX: usize = 16;
/// Cutovers of one proposal: as many partitions are frozen together, for one commit.
const CUTOVERS_MAX: usize = 256;
/// Pause after a proposal, unless enough is ready for a full one: every map wakes all nodes, and their disks.
const CUTOVER_PAUSE: Duration = Duration::from_millis(250);
/// The same, while streams make more ready.
const CUTOVER_PAUSE_STREAMING: Duration = Duration::from_secs(1);
/// How long a proposal may take.
const PROPOSE_WAIT: Duration = Duration::from_secs(3);
/// How long the last writes before a freeze may take to be acknowledged.
const FREEZE_WAIT: Duration = Duration::from_secs(1);
/// A worker that has had no turn for this part of `replica-timeout` is held. So each of its turns counts for that much of a
/// peer's silence at most: it takes several to drop one, and a slow worker does so in the end.
const HELD_PART: u32 = 8;
/// Between two warnings of one node that has no room.
const TELL_AGAIN: Duration = Duration::from_secs(60);

/// The loop's own memory: what cannot be read off the partitions.
struct Rebalancer {
    node: Arc<Node>,
    streams: Streams,
    /// What the map of this epoch asks for.
    planned: Epoch,
    missing: BTreeMap<PartitionId, Vec<Task>>,
    cutover: Option<JoinHandle<()>>,
    /// When the last one was seen under way.
    cutover_at: Tick,
    drop: Option<JoinHandle<()>>,
    silences: Silences,
    turns: Turns,
    /// Partitions of which a copy is under way, at the last look.
    busy: BTreeSet<PartitionId>,
    /// When the log told of nodes that have no room for their copies.
    told_full: BTreeMap<NodeId, Tick>,
    /// When all partitions were looked at, and in which membership epoch.
    looked_at_all: Tick,
    membership_epoch: Epoch,
    /// When a copy was last missing or behind, or the map new.
    stirred: Tick,
}

/// What one look found.
#[derive(Default)]
struct Found {
    /// A partition with something to do could not be looked at.
    has_missed: bool,
    /// More copies may be left to begin.
    has_more: bool,
    /// Partitions of which a copy is under way.
    busy: BTreeSet<PartitionId>,
    /// Copies that wait for a repair or a chunk.
    waiting: Vec<Stream>,
    /// Partitions that are being brought to each node.
    under_way: BTreeMap<NodeId, usize>,
    /// Nodes that have no room for their copies. Those are not under way, so that repairs do not wait behind them.
    full: BTreeSet<NodeId>,
    /// Cutovers that were proposed and have no outcome: their partitions may be frozen.
    open: Vec<Task>,
    ready: Vec<Task>,
    lagging: Vec<Move>,
}

/// Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let mut rebalancer = Rebalancer {
        streams: Streams::new(&node),
        node: Arc::clone(&node),
        planned: Epoch(0),
        missing: BTreeMap::new(),
        cutover: None,
        cutover_at: Tick::default(),
        drop: None,
        silences: Silences::default(),
        turns: Turns::default(),
        busy: BTreeSet::new(),
        told_full: BTreeMap::new(),
        looked_at_all: Tick::default(),
        membership_epoch: Epoch(0),
        stirred: Tick::default(),
    };
    loop {
        let began = node.clock().now();
        // What changes during the look is not missed.
        let changed = node.changed_within(LOOK_AGAIN);
        if rebalancer.look(began) {
            rebalancer.stream(began).await;
        } else if !rebalancer.busy.is_empty() || rebalancer.silences.has_suspects(node.clock().now()) {
            let _ = tokio::time::timeout(LOOK_AT_BUSY, changed).await;
        } else {
            changed.await;
        }
    }
}

impl Rebalancer {
    /// One look at the partitions of which this node is primary. True if there is more to do soon.
    fn look(&mut self, now: Tick) -> bool {
        let is_leased = self.node.is_leased();
        let held = self.node.config().cluster.replica_timeout / HELD_PART;
        self.silences
            .begin_look(now, is_leased, |worker| self.turns.owed(self.node.executor(), worker, now) > held);
        if !is_leased {
            return false;
        }
        let view = self.node.view();
        let stalled = self.stalled_peers(&view, now);
        let is_urgent = self.node.links().take_behind()
            || !stalled.is_empty()
            || self.membership_epoch != view.map.membership_epoch;
        if is_urgent || self.planned != view.map.epoch || !self.missing.is_empty() {
            self.stirred = now;
        }
        self.plan(&view);
        let pause = if now.since(self.stirred) < CALM { LOOK_AGAIN } else { CALM };
        let is_for_all = is_urgent || now.since(self.looked_at_all) >= pause;
        self.streams.hear(now);
        let mut found = Found::default();
        if is_for_all {
            (self.looked_at_all, self.membership_epoch) = (now, view.map.membership_epoch);
            (0..self.node.store().len() as PartitionId)
                .for_each(|id| self.look_at(id, &view, &stalled, now, &mut found));
            self.tell_of_full(&found.full, now);
        } else {
            self.busy.iter().for_each(|&id| self.look_at(id, &view, &stalled, now, &mut found));
        }
        self.begin_copies(&mut found);
        self.busy = found.busy;
        self.streams.replace(found.waiting);
        self.drop_lagging(found.lagging);
        let is_streaming = found.has_more || !self.streams.is_empty();
        let has_proposed = self.cut_over(&view, found.open, found.ready, is_streaming);
        found.has_missed || has_proposed || is_streaming
    }

    /// Sends slices of chunks, each with a pause behind it, until it is time for the look after that at `looked`.
    async fn stream(&mut self, looked: Tick) {
        let mut began = looked;
        loop {
            let worked = || self.node.clock().now().since(began);
            while self.streams.send_slice(&self.node) && worked() < PAUSE {}
            let pause = if self.streams.are_awaited() {
                PAUSE
            } else {
                (worked() * PAUSE_FACTOR).max(self.streams.wait().min(LOOK_AT_BUSY))
            };
            tokio::time::sleep(pause.clamp(PAUSE, LOOK_AGAIN)).await;
            began = self.node.clock().now();
            if self.streams.is_empty() || began.since(looked) >= LOOK_AT_BUSY {
                return;
            }
        }
    }

    /// Finds what is to be done, unless the map has stayed.
    fn plan(&mut self, view: &View) {
        if self.planned != view.map.epoch {
            self.planned = view.map.epoch;
            self.missing.clear();
            for task in plan::tasks(view, self.node.id()) {
                if task.already_holds {
                    self.busy.insert(task.partition);
                }
                self.missing.entry(task.partition).or_default().push(task);
            }
        }
    }

    /// Begins some missing copies, as far as their nodes have fewer under way than they may.
    fn begin_copies(&self, found: &mut Found) {
        let limit = self.node.config().rebalance.concurrent_partitions as usize;
        let mut begun = BTreeMap::new();
        for task in self.missing.values().flatten() {
            let under_way = found.under_way.entry(task.target).or_default();
            let begun = begun.entry(task.target).or_insert(0);
            if *under_way >= limit || *begun == BEGUN_MAX {
                continue;
            }
            let Some(link) = self.node.links().link(task.target, task.incarnation) else { continue };
            let Some(mut held) = self.node.store().try_lock(task.partition) else {
                found.has_missed = true;
                continue;
            };
            held.spare_the_count();
            let Partition { role: Role::Primary(primary), history, .. } = &mut *held else { continue };
            if primary.era == task.era && primary.lacks_copy(task.target, task.membership_epoch) {
                *begun += 1;
                found.has_more |= *begun == BEGUN_MAX;
                let copy = primary.copies.add(PeerCopy::new(task.target, task.incarnation, false));
                copy.connect(task.partition, task.era, history, &link);
                found.busy.insert(task.partition);
                *under_way += 1;
            }
        }
    }

    fn look_at(&self, id: PartitionId, view: &View, stalled: &[NodeId], now: Tick, found: &mut Found) {
        if !self.node.store().is_served(id) {
            return;
        }
        let tasks = self.missing.get(&id).map_or(&[][..], Vec::as_slice);
        let Some(mut held) = self.node.store().try_lock(id) else {
            // Waiting for a slow script would hold up this thread, and with it whoever wants to end the script.
            found.has_missed |= !tasks.is_empty();
            found.busy.insert(id);
            // Rather too many than too few.
            tasks.iter().for_each(|task| *found.under_way.entry(task.target).or_default() += 1);
            return;
        };
        held.spare_the_count();
        let Partition { role: Role::Primary(primary), history, keyspace, .. } = &mut *held else { return };
        let era = primary.era;
        if era != view.row(id).era {
            // Its map is about to come in force.
            found.busy.insert(id);
            return;
        }
        // Asked first, since `iter_mut` makes readers look at the copies again.
        let is_cut_off = |copy: &PeerCopy| copy.link().is_none_or(|link| link.is_broken());
        if primary.copies.iter().any(is_cut_off) {
            for copy in primary.copies.iter_mut().filter(|copy| is_cut_off(copy)) {
                match self.node.links().link(copy.node, copy.incarnation) {
                    Some(link) => copy.connect(id, era, history, &link),
                    None => copy.unlink(id),
                }
            }
        }
        for copy in primary.copies.iter() {
            if let Some(stream) = Stream::to(copy, id, keyspace) {
                if stream.needs_room && self.streams.has_no_room(id, &stream.link, now) {
                    found.full.insert(copy.node);
                    continue;
                }
                found.waiting.push(stream);
                found.busy.insert(id);
            }
            if let Some(task) = tasks.iter().find(|task| task.target == copy.node) {
                *found.under_way.entry(task.target).or_default() += 1;
                found.busy.insert(id);
                if copy.proposed == Some(task.membership_epoch) {
                    found.open.push(*task);
                } else if task.already_holds || copy.is_complete() && !stalled.contains(&copy.node) {
                    found.ready.push(*task);
                }
            }
            let is_in_vain = stalled.contains(&copy.node) && copy.lags() || copy.is_streamed_in_vain();
            if copy.is_required && copy.proposed.is_none() && is_in_vain || copy.is_crowded_by(keyspace) {
                found.lagging.push(Move {
                    partition: id,
                    era,
                    node: copy.node,
                    incarnation: copy.incarnation,
                });
            }
        }
    }

    fn tell_of_full(&mut self, full: &BTreeSet<NodeId>, now: Tick) {
        self.told_full.retain(|_, told| now.since(*told) < TELL_AGAIN);
        for &peer in full {
            if let Entry::Vacant(untold) = self.told_full.entry(peer) {
                untold.insert(now);
                tracing::warn!(
                    ?peer,
                    "copies wait for a node that has no room for them: raise its maxmemory, add a node, or delete keys"
                );
            }
        }
    }

    /// Peers that owe acknowledgements and have been silent for too long.
    fn stalled_peers(&mut self, view: &View, now: Tick) -> Vec<NodeId> {
        let timeout = self.node.config().cluster.replica_timeout;
        let lease = self.node.config().timing.lease;
        let mut stalled = Vec::new();
        self.silences.keep(|id| view.map.is_up(id));
        let is_peer = |(id, record): &(&NodeId, &NodeRecord)| **id != self.node.id() && record.is_up();
        for (&id, record) in view.map.nodes.iter().filter(is_peer) {
            let link = self.node.links().link(id, record.incarnation);
            let seen = link.map(|link| Seen {
                link: link.number,
                worker: link.worker,
                progress: link.progress(),
                heard: link.heard(),
                owes: !link.is_settled(),
            });
            if self.silences.is_stalled(id, seen, now, timeout, lease) {
                stalled.push(id);
            }
        }
        stalled
    }

    fn drop_lagging(&mut self, drops: Vec<Move>) {
        let is_under_way = self.drop.as_ref().is_some_and(|drop| !drop.is_finished());
        // A node that stops would take the only copy with it.
        let is_stopping = *self.node.shutdown.borrow();
        if drops.is_empty() || is_under_way || is_stopping {
            return;
        }
        let node = Arc::clone(&self.node);
        tracing::warn!(
            partitions = drops.len(),
            "replicas are silent, or cannot take a stream: they stop being holders until they have caught up"
        );
        self.drop = Some(self.node.executor().spawn(async move {
            // The outcome is in the map; until then the copies are waited for.
            let _ = node.cluster().propose(MapChange::DropHolders { drops }, PROPOSE_WAIT).await;
        }));
    }

    /// Proposes the next cutovers, unless some are under way or were a moment ago. True if it did.
    fn cut_over(&mut self, view: &View, open: Vec<Task>, ready: Vec<Task>, is_streaming: bool) -> bool {
        let may_wait = open.is_empty() && is_streaming;
        let mut ready = [open, ready].concat();
        if ready.is_empty() {
            return false;
        }
        let now = self.node.clock().now();
        if self.cutover.as_ref().is_some_and(|cutover| !cutover.is_finished()) {
            self.cutover_at = now;
            return false;
        }
        let pause = if may_wait { CUTOVER_PAUSE_STREAMING } else { CUTOVER_PAUSE };
        if ready.len() < CUTOVERS_MAX && now.since(self.cutover_at) < pause {
            return false;
        }
        self.cutover_at = now;
        ready.truncate(CUTOVERS_MAX);
        let (node, membership_epoch) = (Arc::clone(&self.node), view.map.membership_epoch);
        self.cutover = Some(self.node.executor().spawn(async move {
            propose(&node, membership_epoch, &ready).await;
            node.notify_changed();
        }));
        true
    }
}

/// One batch of cutovers, from freeze to outcome. Until the outcome is known, both the obligation to
/// wait for the new copy and the freeze stay.
async fn propose(node: &Arc<Node>, membership_epoch: Epoch, tasks: &[Task]) {
    let began = node.clock().now();
    let mut waits = Waits::default();
    let mut is_settled = true;
    let (mut fresh, mut open) = (Vec::new(), Vec::new());
    for task in tasks {
        // Nothing is kept frozen while a lengthy command runs: its partition is left for a later batch.
        let held = if fresh.is_empty() && open.is_empty() {
            Some(node.store().lock_in_turn(task.partition).await)
        } else {
            node.store().lock_unless_occupied(task.partition)
        };
        let Some(mut partition) = held else { continue };
        let Some(primary) = partition.as_primary_mut().filter(|primary| primary.era == task.era) else {
            continue;
        };
        let offer = Offer { already_holds: task.already_holds, ends_my_primacy: task.ends_my_primacy };
        match primary.offer(task.target, membership_epoch, offer) {
            Offered::No => {}
            Offered::First => {
                is_settled &= primary.settlement(&mut waits) != Settlement::Agreement;
                fresh.push(task.as_move());
            }
            Offered::Again => open.push(task.as_move()),
        }
    }
    is_settled = is_settled && tokio::time::timeout(FREEZE_WAIT, waits.all()).await == Ok(true);
    if !is_settled {
        // These were not proposed, so nothing has to be awaited.
        withdraw(node, &fresh, membership_epoch);
        fresh.clear();
    }
    let moves = [fresh, open].concat();
    if moves.is_empty() {
        return;
    }
    let settled = node.clock().now();
    let change = MapChange::Cutover { membership_epoch, moves: moves.clone() };
    let outcome = node.cluster().propose(change, PROPOSE_WAIT).await;
    let decided_at = match outcome {
        Ok(epoch) => epoch,
        Err(ProposeError::Refused(Refusal::Outdated { at, .. })) => at,
        Err(error) => {
            tracing::warn!(%error, partitions = moves.len(), "the outcome of a cutover is open; proposing again");
            return;
        }
    };
    // Only a map that is as new as the decision shows what was decided.
    if node.reached(decided_at, PROPOSE_WAIT).await.is_some() {
        withdraw(node, &moves, membership_epoch);
    }
    let (settling, agreeing) = (settled.since(began), node.clock().now().since(settled));
    tracing::debug!(partitions = moves.len(), ?settling, ?agreeing, "partitions were handed over");
}

/// Takes back what was promised for moves that are decided and did not make their targets holders.
fn withdraw(node: &Arc<Node>, moves: &[Move], membership_epoch: Epoch) {
    for &Move { partition, era, node: target, .. } in moves {
        node.store().change(partition, move |partition| {
            if let Some(primary) = partition.as_primary_mut().filter(|primary| primary.era == era) {
                primary.withdraw(target, membership_epoch);
            }
        });
    }
    node.notify_changed();
}
