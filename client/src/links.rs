//! The snapshot that every request reads: a topology and the links to its members.
//!
//! For: swapping in a newer map without anybody waiting; keeping links to nodes that stay, giving up those to
//! nodes that are down.
//! Not here: fetching (`refresh`), the attempts of a request (`execute`).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use korum_protocol::id::Epoch;
use tokio::runtime::Handle;

use crate::builder::Settings;
use crate::connection::{Link, LinkSettings};
use crate::near::Near;
use crate::own::Parked;
use crate::refresh::Wanted;
use crate::statistics::Counters;
use crate::target::{Door, Way};
use crate::topology::{Member, Topology};

/// The links to one member, by door; none while it is down.
type MemberLinks = [Option<Link>; 4];

/// What the connections behind each door are like.
#[derive(Debug)]
struct Doors {
    settings: [Arc<LinkSettings>; 4],
    /// For connections without a purpose of their own.
    plain: Arc<LinkSettings>,
    wanted: Arc<Wanted>,
}

/// One map with its links. Immutable.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) topology: Topology,
    links: Vec<MemberLinks>,
}

impl Snapshot {
    fn new(topology: Topology, before: Option<&Snapshot>, doors: &Doors) -> Self {
        let links = topology.members().iter().map(|member| {
            if !member.up {
                return MemberLinks::default();
            }
            let kept = before.and_then(|before| before.links_of(member)).cloned().unwrap_or_default();
            let mut kept = kept.into_iter();
            [Door::Direct, Door::Whole, Door::Copy, Door::Near].map(|door| {
                let kept = kept.next().flatten();
                let settings = &doors.settings[door as usize];
                if door == Door::Near && settings.near.is_none() {
                    return None;
                }
                // Cluster ports have database 0 only.
                let is_whole = door == Door::Whole || settings.database != 0 || settings.client_ports_only;
                let address = if is_whole { &member.whole } else { &member.direct }.as_deref()?;
                let kept = kept.filter(|link| **link.address() == *address);
                Some(kept.unwrap_or_else(|| Link::start(address, settings.clone(), doors.wanted.clone())))
            })
        });
        let links = links.collect();
        Self { topology, links }
    }

    /// The link to a member.
    pub(crate) fn link(&self, (member, door): Way) -> Option<&Link> {
        self.links[member.get()][door as usize].as_ref()
    }

    /// All links of one kind.
    pub(crate) fn links_of_door(&self, door: Door) -> impl Iterator<Item = &Link> {
        self.links.iter().filter_map(move |links| links[door as usize].as_ref())
    }

    /// Links to the same run of a member.
    fn links_of(&self, member: &Member) -> Option<&MemberLinks> {
        let position = self.topology.members().binary_search_by_key(&member.id, |member| member.id).ok()?;
        (self.topology.members()[position].incarnation == member.incarnation).then(|| &self.links[position])
    }

    /// Gives up the links to runs of nodes that `next` says are over. Nodes that merely left the map
    /// answer what they were asked; their links end with the last request.
    fn abandon_what_is_over(&self, next: &Topology) {
        for (member, links) in self.topology.members().iter().zip(&self.links) {
            let is_over = next
                .members()
                .iter()
                .any(|now| now.id == member.id && (!now.up || now.incarnation != member.incarnation));
            if is_over {
                links.iter().flatten().for_each(Link::abandon);
            }
        }
    }
}

/// What a client's clones, its refresh worker and its requests share.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) settings: Settings,
    pub(crate) wanted: Arc<Wanted>,
    doors: Doors,
    snapshot: ArcSwap<Snapshot>,
    /// Which of the nodes that are up gets keyless commands; moves on when one fails.
    turn: AtomicUsize,
    pub(crate) near: Option<Arc<Near>>,
    pub(crate) counters: Counters,
    /// Connections for those who need one of their own.
    pub(crate) parked: Parked,
    /// Where the client was made.
    runtime: Handle,
}

impl Core {
    pub(crate) fn new(
        settings: Settings,
        link_settings: Arc<LinkSettings>,
        wanted: Arc<Wanted>,
        first: Topology,
    ) -> Self {
        let near = link_settings.near.clone();
        let plain = Arc::new(LinkSettings { near: None, ..(*link_settings).clone() });
        let copies = Arc::new(LinkSettings { reads_copies: plain.database == 0, ..(*plain).clone() });
        let kinds = [plain.clone(), plain.clone(), copies, link_settings];
        let without = Arc::new(LinkSettings { database: 0, ..(*plain).clone() });
        let doors = Doors { settings: kinds, plain: without, wanted: wanted.clone() };
        let snapshot = Snapshot::new(first, None, &doors);
        // Clients of one cluster do not all choose the same node.
        let turn = AtomicUsize::new(usize::from(rand::random::<u16>()));
        let parked = Parked::new(&plain);
        Self {
            settings,
            wanted,
            doors,
            near,
            counters: Counters::default(),
            parked,
            snapshot: ArcSwap::from_pointee(snapshot),
            turn,
            runtime: Handle::current(),
        }
    }

    /// Where any of the nodes that are up takes clients.
    pub(crate) fn address_of_any(&self, turn: usize) -> Option<Arc<str>> {
        let snapshot = self.snapshot();
        let member = snapshot.topology.nth_up(turn)?;
        snapshot.link((member, Door::Whole)).map(|link| link.address().clone())
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// The present snapshot; it stays valid, and its links open, for as long as it is held.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.snapshot.load().topology.epoch()
    }

    pub(crate) fn turn(&self) -> usize {
        self.turn.load(Ordering::Relaxed)
    }

    /// The node that `turn` chose did not answer: the next one is chosen, once however many found that out.
    pub(crate) fn next_turn(&self, turn: usize) {
        let _ = self.turn.compare_exchange(turn, turn.wrapping_add(1), Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Swaps in a newer map; older ones, equal ones and those of another cluster are ignored.
    /// Called by the refresh worker only.
    pub(crate) fn install(&self, topology: Topology) {
        let before = self.snapshot.load_full();
        let (map, known) = (&topology.view().map, &before.topology.view().map);
        if map.cluster_id != known.cluster_id {
            tracing::warn!(
                known = known.cluster_id.0,
                met = map.cluster_id.0,
                "a node of another cluster answers at a known address; its map is ignored. \
                 If the cluster was created anew, connect anew"
            );
            return;
        }
        if map.epoch <= known.epoch {
            return;
        }
        let next = Snapshot::new(topology, Some(&before), &self.doors);
        let next = Arc::new(next);
        self.snapshot.store(next.clone());
        before.abandon_what_is_over(&next.topology);
    }

    /// Whom to ask for a map: the preferred first, then all members that are up in random order, then the seeds.
    pub(crate) fn candidates(&self, preferred: [Option<Link>; 2]) -> Vec<Link> {
        let snapshot = self.snapshot();
        let mut members: Vec<Link> =
            snapshot.links.iter().filter_map(|links| links[Door::Direct as usize].clone()).collect();
        let turn = usize::from(rand::random::<u16>());
        if !members.is_empty() {
            let middle = turn % members.len();
            members.rotate_left(middle);
        }
        let mut all: Vec<Link> = preferred.into_iter().flatten().chain(members).collect();
        let mut known: Vec<Arc<str>> = Vec::new();
        all.retain(|link| {
            let is_new = !known.contains(link.address());
            known.push(link.address().clone());
            is_new
        });
        let seeds =
            self.settings.seeds.iter().filter(|seed| !known.iter().any(|address| **address == ***seed));
        all.extend(seeds.map(|seed| self.seed_link(seed)).collect::<Vec<_>>());
        all
    }

    fn seed_link(&self, seed: &str) -> Link {
        Link::start(seed, self.plain().clone(), self.wanted.clone())
    }

    /// What a connection without a purpose of its own is like.
    pub(crate) fn plain(&self) -> &Arc<LinkSettings> {
        &self.doors.plain
    }
}
