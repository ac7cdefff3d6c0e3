//! Room for a write under a memory limit, here and at its copies.
//!
//! For: whether there is any, what has to be made before a long write runs, and how much is left for its answer.
//! Not here: how it is made (`store::limit`), how copies are asked (`replication::promise`), the wait (`turn`).

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::command::CommandSpec;
use korum_protocol::map::PartitionId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::resp::Args;

use super::caller::Caller;
use super::forwarded::is_unit;
use super::route::Port;
use crate::command::allowance::asks_allowance;
use crate::command::{Allowance, Prospect};
use crate::node::Node;
use crate::replication::follow::STORED_TIMES;
use crate::replication::link::Link;
use crate::replication::primary::Primary;
use crate::replication::promise::{self, ASKING_BYTES_MIN, Demand, Promises};
use crate::store::Source;
use crate::store::limit::{Coming, OUT_OF_MEMORY_THERE, Pin, Room, Scratch};

/// For this part of its time a write waits for the answers of its copies: the rest is for its own way there.
const ASKING_PART: u32 = 2;

/// For so many copies of a script's or a transaction's arguments room is made where they come in (`net::front`).
const ARGUMENT_COPIES: usize = 3;

/// This part of the scratch that a write has asked for, or is guessed to need, is taken to be stored.
const STORED_PART: usize = 2;

/// A command of a batch, on one partition.
pub(super) type Which = (usize, PartitionId);

/// Room that has to be made before a write runs.
pub(super) struct Need {
    which: Which,
    /// Of its request.
    request_bytes: usize,
    /// What it takes here to make its result, bytes.
    scratch: usize,
    /// So many of them it names in its request, and would make room for once more.
    growth: usize,
    /// Who is to be asked, and for what.
    copies: Option<(Vec<Arc<Link>>, Demand)>,
    _sources: Arc<Pin>,
}

/// That room, or why there is none. It is free again when this is dropped.
pub(super) struct RoomMade {
    pub which: Which,
    /// Bytes that the command is known to bring, and has room for here.
    growth: usize,
    refusal: Option<&'static str>,
    pub promises: Promises,
    pub scratch: Scratch,
}

impl Need {
    /// Of a command that is `known` to bring so many bytes, if it brings any; of a `lengthy` one, the scratch that it has
    /// asked for. To be called under its partition's lock.
    #[inline]
    pub(super) fn of(
        node: &Node,
        which: Which,
        prospect: &Prospect<'_>,
        primary: &Primary,
        known: Option<usize>,
        lengthy: Option<usize>,
    ) -> Option<Self> {
        let request_bytes = prospect.args.bytes();
        let lengthy = lengthy.filter(|_| node.live.maxmemory() > 0);
        let unknown = lengthy.map_or(0, |asked| asked.max(node.scratch_of(prospect.spec.id)));
        let copies = known.filter(|_| primary.is_followed()).and_then(|known| {
            let demand = demand(prospect, known, unknown / STORED_PART)?;
            let links = primary.links_to_ask(demand.stored + demand.scratch);
            (!links.is_empty()).then_some((links, demand))
        });
        let scratch = lengthy.map_or(0, |_| unknown.max(prospect.scratch_bytes()));
        (scratch > 0 || copies.is_some()).then(|| Self {
            which,
            request_bytes,
            scratch,
            growth: known.unwrap_or(0).saturating_sub(request_bytes),
            copies,
            _sources: node.limit.pins.pin(which.1, prospect.stored_keys()),
        })
    }

    /// Waits for it, for a bounded time. Safe to drop.
    pub(super) async fn meet(&self, node: &Arc<Node>) -> RoomMade {
        let (promises, scratch, refusal) = match self.make(node).await {
            Ok((promises, scratch)) => (promises, scratch, None),
            Err(why) => (Promises::default(), Scratch::default(), Some(why)),
        };
        RoomMade { which: self.which, growth: scratch.bytes().min(self.growth), refusal, promises, scratch }
    }

    async fn make(&self, node: &Arc<Node>) -> Result<(Promises, Scratch), &'static str> {
        // Others wait for what copies have promised to this one. Else it holds nothing, as in the line of its partition.
        let patience = if self.copies.is_some() { Duration::ZERO } else { Duration::MAX };
        Ok((self.ask_copies(node).await?, Scratch::for_result(node, self.scratch, patience).await?))
    }

    async fn ask_copies(&self, node: &Arc<Node>) -> Result<Promises, &'static str> {
        let Some((links, demand)) = &self.copies else { return Ok(Promises::default()) };
        // Others would take the room that was made for it here.
        let _request = Coming::new(node, self.request_bytes);
        let patience = node.config().limits.patience(self.request_bytes) / ASKING_PART;
        promise::ask(links, *demand, patience).await.ok_or(OUT_OF_MEMORY_THERE)
    }
}

/// What a write takes at a replica, if that is enough to ask for. Where its keys tell nothing, it is `likely` to store so many
/// bytes more than is `known`.
#[inline]
fn demand(prospect: &Prospect<'_>, known: usize, likely: usize) -> Option<Demand> {
    let result = prospect.result_bytes();
    let known = known + if result == 0 { likely } else { 0 };
    (known + result >= ASKING_BYTES_MIN).then(|| {
        let bytes = prospect.args.bytes();
        let is_one_value = prospect.kept_values().any(|value| Source::shares(value.len(), bytes));
        let copied =
            if is_one_value { 0 } else { bytes } + if prospect.is_result_kept() { 0 } else { result };
        Demand { stored: known + result, scratch: STORED_TIMES * copied }
    })
}

/// Whether there is room for a command that is `known` to bring so many bytes, here and at the copies, beside what was
/// `made` for it.
#[inline]
pub(super) fn room_for(
    node: &Node,
    id: PartitionId,
    spec: &CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    known: usize,
    made: Option<&RoomMade>,
) -> Room {
    if let Some(why) = made.and_then(|made| made.refusal) {
        return Room::None(why);
    }
    let bytes = known + node.surplus_of(spec.id);
    let is_own_frame = caller.port == Port::Forwarded && args.bytes() >= PIECE_BYTES;
    let missing = bytes.saturating_sub(made.map_or(0, |made| made.growth));
    let here = match node.room(missing, if is_own_frame { args.bytes() } else { 0 }) {
        // What is too much now is its own scratch, which may be resident. A forwarded write that waited would give that up.
        Room::Later if made.is_some_and(|made| made.scratch.bytes() > 0) => Room::Enough,
        here => here,
    };
    match here {
        Room::Enough if !made.is_some_and(|made| made.promises.are_complete()) => {
            node.room_on_copies(id, bytes)
        }
        here => here,
    }
}

/// Bytes for which room was made where a write came in, beside what it is known to bring.
#[inline]
pub(super) fn scratch_of_request(spec: &CommandSpec, args: &Args<'_>) -> usize {
    if is_unit(spec.id) { ARGUMENT_COPIES * args.bytes() } else { 0 }
}

/// How long an answer may be now.
pub(super) fn allowance(node: &Node) -> Allowance {
    match (node.live.maxmemory_clients(), node.live.maxmemory()) {
        (0, _) => Allowance::ANY,
        (clients, 0) => Allowance::new(clients, u64::MAX),
        (clients, limit) => Allowance::new(clients, limit.saturating_sub(node.used_memory())),
    }
}

/// The same for a command that asks it.
#[inline]
pub(super) fn allowance_of(node: &Node, spec: &CommandSpec, args: &Args<'_>) -> Allowance {
    if is_unit(spec.id) || asks_allowance(spec.id, args) { allowance(node) } else { Allowance::ANY }
}

/// As [`Allowance::longest`].
#[must_use]
pub fn longest_answer(node: &Node) -> usize {
    match node.live.maxmemory_clients() {
        0 => Allowance::ANY.longest(),
        clients => Allowance::new(clients, 0).longest(),
    }
}
