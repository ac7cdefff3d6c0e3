//! A new map is put in force.
//!
//! For: the one moment at which everything that depends on the map changes together, in an order that never serves by
//! halves.
//! Not here: what becomes of a partition (`replication::transition`).

use std::sync::Arc;
use std::sync::atomic::Ordering::Release;

use korum_protocol::id::Epoch;
use korum_protocol::map::{PartitionId, View};

use super::Node;
use crate::dispatch::{databases, rights, settings, track};
use crate::executor::lock;
use crate::net::forward;
use crate::replication::session;
use crate::replication::transition::{Me, transition};
use crate::store::Databases;

impl Node {
    /// Puts a newer map in force: first every partition takes its role, then requests are routed by it.
    /// One that is held for long takes it before anybody else gets its lock. Called by one task only.
    pub fn adopt(self: &Arc<Self>, view: &Arc<View>) {
        let old = self.view();
        if view.map.epoch <= old.map.epoch {
            return;
        }
        if old.map.epoch == Epoch(0) || !view.map.node_settings().eq(old.map.node_settings()) {
            let changed = self.live.agree(view.map.node_settings());
            settings::changed_for_all(self, &changed);
        }
        self.live.follow_map(&view.map, self.id);
        let is_membership = view.map.membership_epoch != old.map.membership_epoch;
        let has_gap = is_membership && view.map.epoch != old.map.epoch.next();
        let me = Me { node: self.id, run: self.local_peer().incarnation() };
        self.speaking.store(view.map.epoch.0, Release);
        self.scripts.functions.adopt(view.map.epoch);
        // Before any connection sees them, so that none asks for users that scripts do not know.
        self.scripts.users.store(Arc::clone(&view.users));
        let rooms = Databases::new(self.config().limits.databases, view.map.databases());
        let are_swapped = old.map.epoch == Epoch(0) || old.map.databases() != view.map.databases();
        let all = 0..self.store.len() as PartitionId;
        if are_swapped {
            self.store.change_each(move |_, partition| databases::take_over(partition, &rooms));
        }
        // Roles follow from the rows and from who is a member.
        let affected: Vec<PartitionId> =
            if is_membership { all.collect() } else { view.table.rows.changes(&old.table.rows).collect() };
        for &id in &affected {
            let (node, new) = (Arc::clone(self), Arc::clone(view));
            self.store.change(id, move |partition| {
                if let Some(garbage) = transition(partition, id, me, &new, has_gap, &node.links) {
                    node.discard(garbage);
                }
            });
            self.store.note_served(id, view.row(id).primary == Some(self.id));
        }
        // Only a run whose roles the partitions have: a newer one waits for a map that knows it.
        let is_shown = view.map.is_up_as(self.id, me.run);
        if is_shown {
            self.cluster.note_roles(me.run, view.map.epoch);
        }
        self.cluster.note_ended_runs(&old, &view.map);
        self.view.store(Arc::clone(view));
        if !Arc::ptr_eq(&old.users, &view.users) {
            rights::take_over(&self.clients, &old.users, &view.users);
        }
        if are_swapped {
            track::tell_everything(self);
        } else if self.clients.tracker.has_clients()
            && affected.iter().any(|&id| view.row(id).primary != old.row(id).primary)
        {
            track::doubt(self);
        }
        self.clients.hub.leave_moved(view, self.id, &mut self.fanout());
        self.clients.hub.tell_epoch(&old, view, &mut self.fanout());
        self.adopted_run.store(if is_shown { me.run.0 } else { 0 }, Release);
        self.epochs.send_replace(view.map.epoch);
        self.keep_peers(view);
        self.notify_changed();
        self.chronicle.read(&old, view, self.id, self.clock.wall_ms());
        // It was told when it happened: a map keeps it, and this run may begin with an old one.
        let told = old.map.epoch.max(self.cluster.known_epoch());
        let emptied: Vec<_> = view.map.emptied.iter().filter(|(_, epoch)| **epoch > told).collect();
        let lost = view.map.lost_total.saturating_sub(old.map.lost_total + emptied.len() as u64);
        if old.map.epoch != Epoch(0) && lost > 0 {
            tracing::error!(
                lost,
                "all holders of these partitions are gone, and nobody serves them: start the nodes again, or have them \
                 begin empty with KORUM SET loss-policy empty"
            );
        }
        if let Some((first, _)) = emptied.first() {
            let count = emptied.len();
            tracing::warn!(count, first, "all holders of these partitions were gone: they start empty");
        }
    }

    /// A link and a forward connection to every run of a peer that is up. They end by themselves.
    fn keep_peers(self: &Arc<Self>, view: &View) {
        let mut keepers = lock(&self.keepers);
        keepers.retain(|node, run| view.map.is_up_as(*node, *run));
        for link in self.links.all() {
            if self.peer_address(link.peer, link.incarnation).is_none() {
                link.break_off();
            }
        }
        for (&peer, record) in view.map.nodes.iter().filter(|(id, record)| **id != self.id && record.is_up())
        {
            if keepers.insert(peer, record.incarnation) != Some(record.incarnation) {
                self.executor.spawn(session::keep_link(Arc::clone(self), peer, record.incarnation));
                self.executor.spawn(forward::keep_forward(Arc::clone(self), peer, record.incarnation));
            }
        }
    }
}
