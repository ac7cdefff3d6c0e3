//! Connections that only read are answered together, wherever their keys are.
//!
//! For: the keys of all `GET`s of a round go into one lane for each primary, this node among them, and each lane is one
//! glance (`dispatch::glance`): one frame, one answer and full rows, however few keys each client has asked for.
//! Who has asked for rows of its own, and for no other node's key, needs no lane: its replies are written as they are seen.
//! Not here: which connections ask, and what they do then (`round`).
//! Next: `trips` knows whose keys are in which lane, `luck` when a connection had better not ask.
//!
//! A read can be repeated. So nothing is mended here: when a key is refused, or its node is gone or slow, the trip of that
//! connection has failed, and all its requests run the general way, as if they had just come.

mod luck;
mod trips;

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use korum_protocol::command::CommandId;
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{ProtocolVersion, ReplyWriter, Short};
use smallvec::SmallVec;
use tokio::time::Sleep;

use self::trips::{Lane, Rider, Trips};
use crate::admin::stats::Counter;
use crate::dispatch::glance::{self, Glancer, KEYS_MAX, Looked, SIGHTS_BYTES_MAX, Sight};
use crate::dispatch::short::fetch_route;
use crate::env::Tick;
use crate::executor::worker_number;
use crate::net::forward::Glance;
use crate::net::portion::PORTION_BYTES_MIN;
use crate::net::session::{PortKind, Session};
use crate::node::Node;
use crate::store::database::mark_of;
use crate::store::row::AT_ONCE;

pub(super) use self::luck::Luck;

/// How often the timer rings; what it finds under way twice is given up. Many round trips, and little beside a failover.
const PATIENCE: Duration = Duration::from_millis(50);
/// Lanes depart before more replies are expected of them, bytes: a glance has room for them if they are twice as long.
const EXPECTED_BYTES_MAX: usize = SIGHTS_BYTES_MAX / 2;
/// From so many keys on, sharing rows with others gains less than the way through a lane costs.
const OWN_ROWS_KEYS_MIN: usize = AT_ONCE / 2;

/// The lanes of one worker, and the trips of its seats.
#[derive(Default)]
pub(super) struct Relay {
    /// The keys of the connection that asks: slot, and where each stands in its input.
    asked: Vec<(u16, Range<usize>)>,
    /// Bytes that their replies are expected to have.
    asked_bytes: usize,
    own: Lane,
    others: Vec<Route>,
    /// Keys in all lanes.
    count: usize,
    /// Bytes that their replies are expected to have.
    bytes: usize,
    trips: Trips,
    glancer: Glancer,
    sights: BytesMut,
    /// What a key has taken of this worker's time lately.
    took: Duration,
    /// It runs while anything is under way.
    timer: Option<Pin<Box<Sleep>>>,
}

/// The lane to another node, and what is under way there, the oldest first.
struct Route {
    peer: NodeId,
    lane: Lane,
    flights: VecDeque<Flight>,
}

struct Flight {
    glance: Glance,
    riders: Vec<Rider>,
    /// It was under way when the timer rang.
    is_late: bool,
}

/// What was written for a trip.
pub(super) struct Written {
    /// Replies.
    pub count: u64,
    /// About so long each has kept the worker busy.
    pub took: Duration,
}

impl Relay {
    /// Notes the keys of what a connection has sent; true if that is nothing but `GET`s, few enough for a trip if
    /// each is answered `reply_bytes`.
    pub(super) fn note_keys(&mut self, node: &Node, input: &[u8], reply_bytes: usize) -> bool {
        self.asked.clear();
        let mut at = 0;
        while self.asked.len() < KEYS_MAX
            && let Some(Short { command: CommandId::Get, key, consumed, .. }) = Short::read(&input[at..])
        {
            at += consumed;
            let end = at - b"\r\n".len();
            self.asked.push((slot_of(key), end - key.len()..end));
        }
        self.asked_bytes = self.asked.len() * reply_bytes.min(glance::VALUE_BYTES_MAX);
        at == input.len() && self.asked_bytes <= SIGHTS_BYTES_MAX && is_portion(node, self.asked_bytes)
    }

    /// How many those are, and the bytes that their replies are expected to have.
    pub(super) fn noted(&self) -> (usize, usize) {
        (self.asked.len(), self.asked_bytes)
    }

    /// Are they enough to be [answered at once](Self::answer_at_once), all served here, and stored as they are named?
    pub(super) fn are_own_rows(&self, node: &Node, view: &View, input: &[u8], session: &Session) -> bool {
        let is_own = |(slot, key): &(u16, Range<usize>)| {
            is_here(node, view, session, *slot) && mark_of(session.database, &input[key.clone()]).is_none()
        };
        self.asked.len() >= OWN_ROWS_KEYS_MIN && self.asked.iter().all(is_own)
    }

    /// Writes their replies to the empty `out`, unless a trip would have failed. `now` is the last look at the clock.
    pub(super) fn answer_at_once(
        &mut self,
        node: &Node,
        input: &[u8],
        version: ProtocolVersion,
        out: &mut BytesMut,
        now: &mut Tick,
    ) -> Option<Written> {
        let keys = self.asked.iter().map(|(slot, key)| (*slot, &input[key.clone()]));
        let (mut misses, mut is_whole) = (0, true);
        let put = |sight: Sight<'_>, out: &mut BytesMut| match sight {
            Sight::Value(value) => ReplyWriter::new(out, version).bulk(value),
            Sight::Nothing => {
                misses += 1;
                ReplyWriter::new(out, version).null();
            }
            Sight::Refused => is_whole = false,
        };
        let Looked { at, has_same_lease } = self.glancer.look(node, keys, *now, out, put);
        let (count, took) = (self.asked.len() as u64, at.since(std::mem::replace(now, at)));
        if !(is_whole && has_same_lease && is_portion(node, out.len())) {
            // With its room, which may be more than a portion.
            *out = BytesMut::new();
            return None;
        }
        count_keys(node, count, count - misses, misses);
        Some(Written { count, took: took / count as u32 })
    }

    /// Must the lanes [depart](Self::depart) before they take the keys that were noted last?
    pub(super) fn is_full(&self) -> bool {
        self.count + self.asked.len() > KEYS_MAX
            || !self.is_empty() && self.bytes + self.asked_bytes > EXPECTED_BYTES_MAX
    }

    /// Begins the trip of the keys that were noted last. Those that nobody else may be asked for are left to this node.
    pub(super) fn board(&mut self, node: &Node, view: &View, seat: usize, input: &[u8], session: &Session) {
        let partition = |slot| view.partition_of_slot(slot);
        let is_here = |slot| is_here(node, view, session, slot);
        for &(slot, _) in self.asked.iter().filter(|(slot, _)| !is_here(*slot)) {
            fetch_route(view, partition(slot));
        }
        let trip = self.trips.begin(seat);
        for (slot, key) in &self.asked {
            let primary = if is_here(*slot) { None } else { view.row(partition(*slot)).primary };
            let peer = primary.filter(|&primary| primary != node.id());
            let lane = peer.map_or(&mut self.own, |peer| lane_to(&mut self.others, peer));
            let part = lane.add(seat, trip);
            let key = &input[key.clone()];
            glance::put_key(&mut lane.keys, *slot, mark_of(session.database, key), key);
            trip.order.push(part);
            if peer.is_none() {
                trip.own = Some(part);
            }
        }
        self.count += self.asked.len();
        self.bytes += self.asked_bytes;
    }

    /// Does the trip of this seat, which has just begun, lead to another node?
    pub(super) fn leads_away(&self, seat: usize) -> bool {
        let trip = &self.trips.by_seat[seat];
        trip.parts.len() > usize::from(trip.own.is_some())
    }

    /// Sends the lanes of other nodes off, and answers this node's. `began`: a look at the clock before they were filled;
    /// gives one that is taken afterwards.
    pub(super) fn depart(&mut self, node: &Node, began: Tick) -> Tick {
        for Route { peer, lane, flights } in self.others.iter_mut().filter(|it| !it.lane.riders.is_empty()) {
            let riders = std::mem::take(&mut lane.riders);
            let glance = node.forwards_for_keys().glance(*peer, &lane.keys);
            flights.push_back(Flight { glance, riders, is_late: false });
            lane.keys.clear();
        }
        let now = if self.own.riders.is_empty() { node.clock().now() } else { self.answer_own(node, began) };
        self.took = now.since(began) / std::mem::take(&mut self.count).max(1) as u32;
        self.bytes = 0;
        now
    }

    fn answer_own(&mut self, node: &Node, began: Tick) -> Tick {
        // From the front again, which is in the processor's caches, unless a trip still holds some of it.
        let _ = self.sights.try_reclaim(self.sights.capacity() + 1);
        self.sights.reserve(self.glancer.room_for(&self.own.keys));
        let now = self.glancer.answer(node, &self.own.keys, began, &mut self.sights);
        self.trips.arrive(&self.own.riders, &self.sights.split().freeze());
        self.own.keys.clear();
        self.own.riders.clear();
        now.expect("a lane has whole keys, and not too many")
    }

    /// Nothing waits for [`Self::depart`].
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Takes what other nodes have answered, and gives up what is late. The task is woken when there is more of either.
    pub(super) fn listen(&mut self, context: &mut Context<'_>) {
        let has_rung = self.timer.take_if(|timer| timer.as_mut().poll(context).is_ready()).is_some();
        for Route { flights, .. } in &mut self.others {
            // Answers come in the order in which they were asked for.
            while let Some(Flight { glance, riders, is_late }) = flights.front_mut() {
                match glance.poll(context) {
                    Poll::Ready(sights) => self.trips.arrive(riders, &sights.unwrap_or_default()),
                    Poll::Pending if has_rung && *is_late => self.trips.arrive(riders, &Bytes::new()),
                    Poll::Pending => break,
                }
                flights.pop_front();
            }
        }
        if has_rung {
            self.others.retain(|route| !route.flights.is_empty());
            self.others.iter_mut().flat_map(|it| &mut it.flights).for_each(|flight| flight.is_late = true);
        }
        if self.timer.is_none() && self.others.iter().any(|route| !route.flights.is_empty()) {
            let timer = self.timer.insert(Box::pin(tokio::time::sleep(PATIENCE)));
            if timer.as_mut().poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
        }
    }

    /// A seat whose trip has ended, and whether its replies can be [written](Self::write). Not if they turn out too long.
    pub(super) fn next_ended(&mut self, node: &Node) -> Option<(usize, bool)> {
        let (seat, is_whole) = self.trips.ended.pop()?;
        let bytes = self.trips.by_seat[seat].parts.iter().map(Bytes::len).sum();
        Some((seat, is_whole && is_portion(node, bytes)))
    }

    /// Writes the replies of a trip that has ended well.
    pub(super) fn write(&mut self, node: &Node, seat: usize, mut reply: ReplyWriter<'_>) -> Written {
        let trip = &self.trips.by_seat[seat];
        let mut parts: SmallVec<[&[u8]; 3]> = trip.parts.iter().map(|part| &part[..]).collect();
        let (mut hits, mut misses) = (0, 0);
        for &part in &trip.order {
            let is_own = u64::from(trip.own == Some(part));
            if let Some(Sight::Value(value)) = Sight::take(&mut parts[usize::from(part)]) {
                reply.bulk(value);
                hits += is_own;
            } else {
                reply.null();
                misses += is_own;
            }
        }
        let count = trip.order.len() as u64;
        count_keys(node, count, hits, misses);
        Written { count, took: self.took }
    }

    /// Lets go of what has come for a trip that has ended.
    pub(super) fn forget(&mut self, seat: usize) {
        self.trips.by_seat[seat].parts.clear();
    }
}

/// Is this node asked for the keys of a slot? On the cluster port nobody else may be.
#[inline]
fn is_here(node: &Node, view: &View, session: &Session, slot: u16) -> bool {
    session.port == PortKind::Cluster || node.store().is_served(view.partition_of_slot(slot))
}

/// Of `count` keys, this node has found so many, and has missed so many; other nodes were asked for the rest.
fn count_keys(node: &Node, count: u64, hits: u64, misses: u64) {
    let stats = node.stats.of(worker_number());
    stats.add_looks(hits, misses);
    stats.add_own(Counter::InRows, hits + misses);
    if count > hits + misses {
        stats.add(Counter::Forwarded, count - hits - misses);
    }
}

/// May a connection gather so many bytes of replies at once? Its client may never read them.
fn is_portion(node: &Node, bytes: usize) -> bool {
    bytes <= PORTION_BYTES_MIN || bytes <= node.portion()
}

fn lane_to(routes: &mut Vec<Route>, peer: NodeId) -> &mut Lane {
    let at = routes.iter().position(|route| route.peer == peer).unwrap_or_else(|| {
        routes.push(Route { peer, lane: Lane::default(), flights: VecDeque::new() });
        routes.len() - 1
    });
    &mut routes[at].lane
}
