//! Room on the other nodes that have copies.
//!
//! For: what they said of it with their acknowledgements, and making room there: this node is the primary, so what goes is
//! for it to say.
//! Not here: when a node is short itself (`limit`), how room is made (`evictor`).
//!
//! What a node says is old by the time it is heard. So once something was evicted for it, nothing counts that it said before
//! it had heard of that. It asks for little at a time, far less than clients can write in a round trip: so while it is far
//! above its limit each write makes room for itself too, and new copies wait.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};

use arc_swap::ArcSwap;
use korum_protocol::id::NodeId;
use korum_protocol::map::PartitionId;

use super::evictor::{Evictor, IfBusy};
use super::here::is_too_little;
use super::{OUT_OF_MEMORY_THERE, PATIENCE, Pace, Room, patience};
use crate::env::Tick;
use crate::executor::lock;
use crate::node::Node;
use crate::replication::answer::{Acknowledged, Degree, Shortage};
use crate::replication::link::Link;
use crate::store::evict::Policy;

/// Nodes that said that they were short of memory, as long as their connections last.
#[derive(Default)]
pub struct Peers {
    by_node: Mutex<HashMap<NodeId, Arc<Peer>>>,
    is_any_short: AtomicBool,
    /// Those that are short now: read by every write, then.
    short: ArcSwap<Vec<Arc<Peer>>>,
}

struct Peer {
    link: Arc<Link>,
    /// What is still to go there, bytes; 0 if there is room.
    short: AtomicU64,
    work: Mutex<Work>,
}

struct Work {
    /// One thread evicts for a peer at a time: what that has asked for is paid once.
    evictor: Evictor,
    /// The last that was said there when something was evicted.
    evicted_at: Acknowledged,
    /// Others have not made room in time: they are not waited for again until it has got what it asks for.
    is_in_vain: bool,
}

impl Peers {
    /// Some node has no room for more.
    #[inline]
    pub fn is_any_short(&self) -> bool {
        self.is_any_short.load(Relaxed)
    }

    /// With an acknowledgement comes whether there is room.
    pub fn heard(&self, link: &Arc<Link>, acknowledged: Acknowledged, shortage: Option<Shortage>, now: Tick) {
        link.note_shortage(shortage.map(|it| it.degree), now);
        if !self.is_any_short() && shortage.is_none() {
            return;
        }
        let known = self.short.load().iter().find(|peer| Arc::ptr_eq(&peer.link, link)).cloned();
        match (known, shortage) {
            (Some(peer), Some(_)) => peer.heard(acknowledged, shortage),
            (None, None) => {}
            (Some(_), None) | (None, Some(_)) => {
                let mut by_node = self.lock();
                let peer = by_node.entry(link.peer).or_insert_with(|| Arc::new(Peer::new(link)));
                if !Arc::ptr_eq(&peer.link, link) {
                    *peer = Arc::new(Peer::new(link));
                }
                peer.heard(acknowledged, shortage);
                self.count(&by_node);
            }
        }
    }

    /// The connection is gone: what a node has room for is not known.
    pub fn closed(&self, link: &Arc<Link>) {
        let mut by_node = self.lock();
        by_node.retain(|_, peer| !Arc::ptr_eq(&peer.link, link));
        self.count(&by_node);
    }

    /// Whether the nodes that have copies of a partition have room for more, or will have: makes some, for a bounded time.
    pub fn room(&self, node: &Node, id: PartitionId, bytes: usize, policy: Option<Policy>) -> Room {
        let holders = node.view_guard().row(id).holders.clone();
        for peer in self.short.load().iter().filter(|peer| holders.contains(&peer.link.peer)) {
            let room = policy
                .map_or(Room::None(OUT_OF_MEMORY_THERE), |policy| peer.room(node, policy, bytes as u64));
            if room != Room::Enough {
                return room;
            }
        }
        Room::Enough
    }

    /// Makes room on all that have too little, for a bounded time.
    pub(super) fn make_room(&self, node: &Node, policy: Policy) -> Pace {
        let step = |peer: &Arc<Peer>| {
            let freed = peer.evict(node, policy, &mut lock(&peer.work));
            if freed > 0 && peer.is_pressing() { Pace::Go } else { Pace::Wait }
        };
        self.short.load_full().iter().map(step).max().unwrap_or(Pace::Done)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Arc<Peer>>> {
        lock(&self.by_node)
    }

    fn count(&self, by_node: &HashMap<NodeId, Arc<Peer>>) {
        let short: Vec<_> =
            by_node.values().filter(|peer| peer.is_short() || peer.is_pressing()).cloned().collect();
        self.is_any_short.store(!short.is_empty(), Relaxed);
        self.short.store(Arc::new(short));
    }
}

/// Whether the node at the end of this link has room for a copy that it does not have yet. While it is far above its
/// limit, keys have a while to go; after that there is room until it is full.
#[must_use]
pub fn room_for_copy(link: &Link, now: Tick) -> Room {
    if !link.is_short(Degree::Pressing) {
        // Chunks would take the room that is made for it.
        if link.is_paused_for(usize::MAX, now) { Room::Later } else { Room::Enough }
    } else if link.pressing_for(now) <= PATIENCE {
        Room::Later
    } else if link.is_short(Degree::Full) {
        Room::None(OUT_OF_MEMORY_THERE)
    } else {
        Room::Enough
    }
}

impl Peer {
    fn new(link: &Arc<Link>) -> Self {
        let work = Work {
            evictor: Evictor::new(Some(link.peer)),
            evicted_at: Acknowledged::default(),
            is_in_vain: false,
        };
        Self { link: Arc::clone(link), short: AtomicU64::new(0), work: Mutex::new(work) }
    }

    fn is_short(&self) -> bool {
        self.short.load(Relaxed) > 0
    }

    fn is_pressing(&self) -> bool {
        self.link.is_short(Degree::Pressing)
    }

    fn heard(&self, acknowledged: Acknowledged, shortage: Option<Shortage>) {
        let Some(Shortage { bytes, .. }) = shortage else { return self.short.store(0, Relaxed) };
        // Its large lane stands still until there is room, and nothing that is evicted meanwhile goes that way.
        let large = if self.link.is_at_brim() { u64::MAX } else { acknowledged.large };
        // While something is being evicted for it, what it says is old.
        if let Ok(mut work) = self.work.try_lock()
            && (Acknowledged { large, ..acknowledged }).covers(work.evicted_at)
        {
            if !self.is_short() {
                work.is_in_vain = false;
                work.evictor.begin();
            }
            self.short.store(bytes, Relaxed);
        }
    }

    fn room(&self, node: &Node, policy: Policy, bytes: u64) -> Room {
        let is_pressing = self.is_pressing();
        let unpaid = if is_pressing { Room::Later } else { Room::Enough };
        let mut work = match self.work.try_lock() {
            Ok(work) => work,
            Err(TryLockError::Poisoned(work)) => work.into_inner(),
            // Another worker makes room.
            Err(TryLockError::WouldBlock) => return unpaid,
        };
        let short = self.short.load(Relaxed);
        if work.evictor.outlook().is_some_and(|outlook| is_too_little(outlook.may_go, short)) {
            // At the brim some partitions are not seen.
            work.is_in_vain |=
                !self.link.is_at_brim() && self.link.pressing_for(node.clock().now()) > patience(policy);
            return if work.is_in_vain { Room::None(OUT_OF_MEMORY_THERE) } else { unpaid };
        }
        self.evict(node, policy, &mut work);
        if is_pressing && work.evictor.pay(node, policy, bytes, IfBusy::Leave) == bytes {
            Room::Enough
        } else {
            unpaid
        }
    }

    /// One step for what it has asked; bytes that have gone.
    fn evict(&self, node: &Node, policy: Policy, work: &mut Work) -> u64 {
        let short = self.short.load(Relaxed);
        let freed = work.evictor.pay(node, policy, short, IfBusy::Leave);
        if freed > 0 {
            work.evicted_at = self.link.appended_last();
            // It may have said meanwhile that there is room.
            let _ = self.short.fetch_update(Relaxed, Relaxed, |short| Some(short.saturating_sub(freed)));
        }
        freed
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::id::Incarnation;

    use super::*;
    use crate::replication::answer::MIDDLING_ONLY;

    #[test]
    fn copies_wait_for_a_while_at_a_node_that_is_far_above_its_limit_and_for_good_at_a_full_one() {
        let (peers, start) = (Peers::default(), Tick(1));
        let [link, other] = [2, 3].map(|id| Arc::new(Link::new(NodeId(id), Incarnation(1))));
        let says = |degree: Option<Degree>, now| {
            let shortage = degree.map(|degree| Shortage { bytes: 9, degree });
            peers.heard(&link, Acknowledged::default(), shortage, now);
            assert_eq!(room_for_copy(&other, now), Room::Enough);
            room_for_copy(&link, now)
        };
        assert_eq!(says(Some(Degree::Slight), start), Room::Enough);
        assert_eq!(says(Some(Degree::Pressing), start), Room::Later);
        assert_eq!(says(Some(Degree::Pressing), start + 2 * PATIENCE), Room::Enough);
        assert_eq!(says(Some(Degree::Full), start + 2 * PATIENCE), Room::None(OUT_OF_MEMORY_THERE));
        // What it asked for has gone, which does not say that it was enough.
        peers.short.load()[0].short.store(0, Relaxed);
        peers.closed(&other);
        assert_eq!(room_for_copy(&link, start), Room::Later);
        assert_eq!(says(None, start + 3 * PATIENCE), Room::Enough);
    }

    #[test]
    fn copies_wait_for_a_moment_while_a_node_within_its_limit_has_too_much_resident() {
        let (link, start) = (Arc::new(Link::new(NodeId(2), Incarnation(1))), Tick(1));
        let grants = |bytes, now| {
            link.grant(Some(bytes), None, now);
            room_for_copy(&link, now)
        };
        let rooms = [0, MIDDLING_ONLY, 100, 0].map(|bytes| grants(bytes, start));
        assert_eq!(rooms, [Room::Later, Room::Later, Room::Enough, Room::Later]);
        assert_eq!(grants(0, start + PATIENCE), Room::Enough);
    }

    #[test]
    fn what_was_said_before_the_last_eviction_does_not_count_nor_does_another_connection() {
        let peers = Peers::default();
        let link = || Arc::new(Link::new(NodeId(2), Incarnation(1)));
        let (first, second) = (link(), link());
        let says = |link, small, bytes: Option<u64>| {
            let shortage = bytes.map(|bytes| Shortage { bytes, degree: Degree::Slight });
            peers.heard(link, Acknowledged { small, large: 0 }, shortage, Tick(small));
            peers.short.load().first().map(|peer| peer.short.load(Relaxed))
        };
        assert_eq!((says(&first, 1, None), peers.is_any_short()), (None, false));
        assert_eq!((says(&first, 2, Some(50)), peers.is_any_short()), (Some(50), true));
        let peer = Arc::clone(&peers.short.load()[0]);
        peer.work.lock().unwrap().evicted_at = Acknowledged { small: 5, large: 0 };
        assert_eq!(says(&first, 4, Some(70)), Some(50));
        assert_eq!(says(&first, 5, Some(20)), Some(20));
        assert_eq!((says(&first, 3, None), peers.is_any_short()), (None, false));
        // A new connection counts from its own beginning, and the end of the old one does not touch it.
        assert_eq!(says(&second, 1, Some(9)), Some(9));
        peers.closed(&first);
        assert!(peers.is_any_short());
        peers.closed(&second);
        assert!(!peers.is_any_short());
    }
}
