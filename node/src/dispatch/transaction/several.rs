//! Transactions whose keys are in several slots, where the operator allows them (`cross-slot-transactions`).
//!
//! For: making one unit of the commands of each slot, running them all, and putting their replies in the places of the
//! commands.
//! Not here: what a unit is (`command::unit`), how its commands run (`command::transaction`), running short ones in their
//! batch (`composed`).
//!
//! Each unit is atomic and runs once, as a transaction of one slot does. The whole is not atomic: others may see one
//! unit and not yet another, and one may be executed and another not; then its commands answer with the error.
//!
//! A unit runs only if no watched key of its slot has changed. The one of the first slot with watched keys runs before
//! all others, which run only if it was executed. Where watched keys are in several slots, all these are asked before;
//! a change that comes after the question stops the unit of its own slot alone.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use korum_protocol::command::{CommandId, Flags};
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::ReplyWriter;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};
use smallvec::SmallVec;

use super::super::assemble::{UNKNOWN, integer, is_down};
use super::super::batch::Batch;
use super::super::caller::Caller;
use super::super::keyless::Asker;
use super::super::own::submit_rope;
use super::super::route::Port;
use super::apart::{Keyless, array, in_one_piece, reply_of, run_keyless, split_reply};
use super::queue::{Crossing, Queued, Taken};
use super::{CROSS_SLOT, take};
use crate::command::LENGTHY_BYTES;
use crate::command::names::select;
use crate::command::string::REPLY_TOO_LARGE;
use crate::command::unit::{Watched, put_front};
use crate::env::random::random;
use crate::executor::aside_if;
use crate::node::Node;
use crate::store::Databases;

/// Units of one batch.
const UNITS_AT_ONCE: usize = 1024;
/// Room for what stands before a few commands of a unit, bytes.
const FRONT_BYTES: usize = 80;

/// The answer to the commands of a slot that were not executed, while those of other slots were.
const CHANGED: &[u8] =
    b"-EXECABORT a watched key of this slot has changed; the commands of other slots were executed\r\n";

/// Are keys of several slots allowed, on this port?
pub(super) fn is_wanted(node: &Node, caller: Caller) -> bool {
    caller.port == Port::Client && node.live.cross_slot_transactions()
}

/// What a transaction becomes.
pub(super) struct Plan {
    pub units: Vec<Unit>,
    /// Where the replies to the commands come from, in their order.
    pub places: Vec<Place>,
}

/// The commands of one slot, as places in the transaction: most units have one or two, which takes no allocation.
#[derive(Default)]
pub(super) struct Unit {
    pub slot: u16,
    /// How many arguments each command has.
    counts: SmallVec<[usize; 2]>,
    /// Where those [stand](Taken::put), one after the other.
    bulks: SmallVec<[Range<usize>; 3]>,
    watched: Vec<Watched>,
    writes: bool,
    /// Which of the transaction's `SELECT`s its last command comes behind; 0: none.
    selected: usize,
    /// Which of its replies, in order, are to a `SELECT` that it was told of.
    silent: Vec<usize>,
    /// The last split command of which it has a part, by its place, and which part that is.
    part: Option<(usize, usize)>,
}

/// The last `SELECT` that means a database, and which of them it is, from 1 on: the others change nothing.
type Chosen<'t> = Option<(usize, &'t Queued)>;

/// Where the reply to a command comes from.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Place {
    /// This node, afterwards: it is not about keys.
    Apart,
    /// The next reply of this unit.
    Unit(usize),
    /// The next ones of several units.
    Split {
        /// Those, each once.
        units: Vec<usize>,
        /// For each key, which of them has it.
        parts: Vec<usize>,
    },
}

impl Plan {
    pub(super) fn of(taken: &Taken, databases: &Databases) -> Result<Self, Crossing> {
        let count = taken.commands().len();
        let mut plan = Self { units: Vec::new(), places: Vec::with_capacity(count) };
        let mut by_slot = HashMap::with_capacity(count.min(UNITS_AT_ONCE));
        for (watched, slot) in taken.watched() {
            let at = plan.unit(*slot, &mut by_slot);
            plan.units[at].watched.push(watched.clone());
        }
        // Removing everything in the middle of other units of the same partition has no place of its own.
        if taken.commands().iter().any(Queued::flushes) {
            return Err(Crossing);
        }
        let mut chosen: Chosen<'_> = None;
        for command in taken.commands() {
            let Some(slot) = command.slot else {
                if command.spec.id == CommandId::Select
                    && means_one(&taken.request(command).flat(), databases)
                {
                    chosen = Some((chosen.map_or(1, |(number, _)| number + 1), command));
                }
                plan.places.push(Place::Apart);
                continue;
            };
            // One that lacks an argument says so itself.
            let place =
                if command.is_split && (command.arguments - 1).is_multiple_of(command.spec.key_width()) {
                    plan.split(taken, command, chosen, &mut by_slot)
                } else {
                    let at = plan.unit(slot, &mut by_slot);
                    plan.units[at].begin(command, chosen);
                    plan.units[at].push(command.arguments, command.bulks());
                    Place::Unit(at)
                };
            plan.places.push(place);
        }
        Ok(plan)
    }

    /// Gives each unit its keys of the next command, with the values that belong to them.
    fn split(
        &mut self,
        taken: &Taken,
        command: &Queued,
        chosen: Chosen<'_>,
        by_slot: &mut HashMap<u16, usize>,
    ) -> Place {
        let (request, mut parser) = (taken.request(command).into_bytes(), RequestParser::unlimited());
        let args = parser.whole(&request).expect("a request that was parsed before it was queued");
        let Range { start, end } = command.bulks();
        let behind = |argument: usize| end + args.ranges()[argument].end + b"\r\n".len() - request.len();
        let (place, width) = (self.places.len(), command.spec.key_width());
        let (mut units, mut parts) = (Vec::new(), Vec::with_capacity(args.len() / width));
        for key in (1..args.len()).step_by(width) {
            let at = self.unit(slot_of(&args[key]), by_slot);
            let unit = &mut self.units[at];
            let part = match unit.part {
                Some((of, part)) if of == place => part,
                _ => {
                    unit.begin(command, chosen);
                    unit.push(1, start..behind(0));
                    units.push(at);
                    units.len() - 1
                }
            };
            unit.part = Some((place, part));
            unit.push(width, behind(key - 1)..behind(key + width - 1));
            parts.push(part);
        }
        Place::Split { units, parts }
    }

    /// The unit of a slot, a new one if there is none.
    fn unit(&mut self, slot: u16, by_slot: &mut HashMap<u16, usize>) -> usize {
        *by_slot.entry(slot).or_insert_with(|| {
            self.units.push(Unit { slot, ..Unit::default() });
            self.units.len() - 1
        })
    }
}

/// Does a `SELECT` mean a database?
fn means_one(request: &[u8], databases: &Databases) -> bool {
    let mut parser = RequestParser::unlimited();
    parser
        .whole(request)
        .and_then(|args| args.get(1))
        .is_some_and(|number| select(databases, number, false).is_ok())
}

impl Unit {
    /// Adds a command that has no arguments yet, behind the `SELECT` of its database if that is another one.
    fn begin(&mut self, command: &Queued, chosen: Chosen<'_>) {
        if let Some((number, select)) = chosen.filter(|(number, _)| *number != self.selected) {
            self.silent.push(self.counts.len());
            self.counts.push(0);
            self.push(select.arguments, select.bulks());
            self.selected = number;
        }
        self.counts.push(0);
        self.writes |= !command.spec.flags.contains(Flags::READONLY);
    }

    /// Gives the last command so many more arguments.
    fn push(&mut self, count: usize, bulks: Range<usize>) {
        *self.counts.last_mut().expect("a command was begun") += count;
        match self.bulks.last_mut() {
            Some(last) if last.end == bulks.start => last.end = bulks.end,
            _ => self.bulks.push(bulks),
        }
    }

    /// Appends its request.
    pub(super) fn put(&self, taken: &Taken, out: &mut Rope) {
        put_front(self.slot, self.watched.iter(), self.counts.iter().copied(), !self.writes, out);
        self.bulks.iter().for_each(|bulks| taken.put(bulks.clone(), out));
    }

    fn request(&self, taken: &Taken) -> (u16, Rope) {
        let bytes: usize = self.bulks.iter().map(Range::len).filter(|&bytes| bytes < HELD_BYTES_MIN).sum();
        let mut request = Rope::from(BytesMut::with_capacity(FRONT_BYTES + bytes));
        self.put(taken, &mut request);
        (self.slot, request)
    }

    /// Asks only whether the watched keys have changed.
    fn question(&self) -> (u16, Rope) {
        let mut request = Rope::new();
        put_front(self.slot, self.watched.iter(), std::iter::empty(), true, &mut request);
        (self.slot, request)
    }
}

/// What a unit answered.
enum Answer {
    /// The replies to its commands that were not used yet, one after the other.
    Replies(Bytes),
    /// It was not executed, or nobody knows whether it was: an error reply.
    Error(Bytes),
}

impl Answer {
    /// `silent`: which of the replies are to no command of the transaction's in this unit.
    fn of(reply: Bytes, silent: &[usize]) -> Self {
        match array(&reply) {
            Some(elements) if silent.is_empty() => Self::Replies(elements),
            Some(mut elements) => {
                let mut kept = BytesMut::with_capacity(elements.len());
                for number in 0.. {
                    if elements.is_empty() {
                        break;
                    }
                    let reply = split_reply(&mut elements);
                    if silent.binary_search(&number).is_err() {
                        kept.put_slice(&reply);
                    }
                }
                Self::Replies(kept.freeze())
            }
            None if reply.first() == Some(&b'-') => Self::Error(reply),
            None => Self::Error(Bytes::from_static(CHANGED)),
        }
    }

    /// The reply to the unit's next command.
    fn next(&mut self) -> Bytes {
        match self {
            Self::Replies(replies) => split_reply(replies),
            Self::Error(error) => error.clone(),
        }
    }
}

/// Runs `EXEC`; the reply is appended to `out`.
///
/// Dropping it loses the reply, and the units and commands without keys that have not run yet.
pub(super) async fn run(node: &Arc<Node>, caller: Caller, asker: &mut Asker<'_>, out: &mut Rope) {
    let taken = match take(asker) {
        Ok(taken) => Arc::new(taken),
        Err(text) => return ReplyWriter::holding(out, caller.version).error(&text),
    };
    let (queued, databases) = (Arc::clone(&taken), node.databases());
    let Ok(Plan { mut units, places }) =
        aside_if(taken.is_long(), move || Plan::of(&queued, &databases)).await
    else {
        return ReplyWriter::holding(out, caller.version).error(CROSS_SLOT);
    };
    let silent: Vec<Vec<usize>> = units.iter_mut().map(|unit| std::mem::take(&mut unit.silent)).collect();
    let replies = match run_units(node, units, &taken, caller, asker).await {
        Ok(replies) => replies,
        Err(reply) => return out.push(reply),
    };
    let own = run_keyless(node, &taken, None, asker).await;
    out.absorb(reply(taken, places, replies.into_iter().zip(silent).collect(), own, caller).await);
}

/// The reply to the whole, of what its commands without keys have answered (`own`), and its units, each with which of its
/// replies are [silent](Unit::silent).
pub(super) async fn reply(
    taken: Arc<Taken>,
    places: Vec<Place>,
    replies: Vec<(Bytes, Vec<usize>)>,
    own: Keyless,
    caller: Caller,
) -> Rope {
    let bytes = replies.iter().map(|(reply, _)| reply.len()).sum::<usize>() + own.bytes;
    let mut whole = Rope::new();
    ReplyWriter::holding(&mut whole, caller.version).array(places.len());
    let elements = aside_if(taken.is_long() || bytes >= LENGTHY_BYTES, move || {
        let answers = replies.into_iter().map(|(reply, silent)| Answer::of(reply, &silent));
        let elements = assembled(&taken, &places, answers.collect(), own.replies, caller);
        Arc::into_inner(taken).into_iter().for_each(Taken::recycle);
        elements
    });
    whole.absorb(elements.await);
    whole
}

/// The elements of the reply to the whole, of what its units and its commands without keys (`own`) have answered.
fn assembled(
    taken: &Taken,
    places: &[Place],
    mut answers: Vec<Answer>,
    own: Vec<Rope>,
    caller: Caller,
) -> Rope {
    let (mut whole, mut own) = (Rope::new(), own.into_iter());
    for (command, place) in taken.commands().iter().zip(places) {
        let reply = match place {
            Place::Apart => {
                whole.append(&own.next().unwrap_or_default());
                continue;
            }
            Place::Unit(at) => answers[*at].next(),
            Place::Split { units, parts } => {
                let replies: Vec<Bytes> = units.iter().map(|&at| answers[at].next()).collect();
                joined(command.spec.id, parts, &replies, caller)
            }
        };
        if whole.len() + reply.len() <= BULK_BYTES_MAX {
            whole.push(reply);
        } else {
            ReplyWriter::holding(&mut whole, caller.version).error(REPLY_TOO_LARGE);
        }
    }
    whole
}

/// Runs the units; the reply of each, or the reply to the whole if nothing was executed.
async fn run_units(
    node: &Arc<Node>,
    units: Vec<Unit>,
    taken: &Arc<Taken>,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Result<Vec<Bytes>, Bytes> {
    // They are the first.
    let guards = units.iter().take_while(|unit| !unit.watched.is_empty()).count();
    if guards > 1 {
        let questions: Vec<_> = units[..guards].iter().map(Unit::question).collect();
        let replies = ask_all(node, questions, caller, asker).await;
        if let Some(reply) = replies.into_iter().find(|reply| array(reply).is_none()) {
            return Err(reply);
        }
    }
    let first =
        (guards > 0).then(|| units[..guards].iter().position(|unit| !unit.counts.is_empty()).unwrap_or(0));
    let mut replies = vec![Bytes::new(); units.len()];
    let mut others = Vec::new();
    for (at, unit) in units.into_iter().enumerate() {
        if Some(at) == first {
            let reply = ask_all(node, requests_of(vec![unit], taken).await, caller, asker)
                .await
                .pop()
                .unwrap_or_default();
            if array(&reply).is_none() {
                return Err(reply);
            }
            replies[at] = reply;
        } else if !unit.counts.is_empty() {
            others.push((at, unit));
        }
    }
    let (places, others): (Vec<usize>, Vec<_>) = others.into_iter().unzip();
    let requests = requests_of(others, taken).await;
    for (at, reply) in places.into_iter().zip(ask_all(node, requests, caller, asker).await) {
        replies[at] = reply;
    }
    Ok(replies)
}

async fn requests_of(units: Vec<Unit>, taken: &Arc<Taken>) -> Vec<(u16, Rope)> {
    let taken = Arc::clone(taken);
    aside_if(taken.is_long(), move || units.iter().map(|unit| unit.request(&taken)).collect()).await
}

/// Runs requests on the partitions of their slots, as many at once as a batch takes, and waits for the replies.
pub(super) async fn ask_all(
    node: &Arc<Node>,
    requests: Vec<(u16, Rope)>,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Vec<Bytes> {
    let (mut batch, mut replies, mut requests) = (Batch::new(random()), Vec::new(), requests.into_iter());
    loop {
        batch.begin(node);
        let (view, mut bytes) = (node.view(), 0);
        while batch.len() < UNITS_AT_ONCE
            && bytes < LENGTHY_BYTES
            && !batch.is_closed()
            && !batch.is_tired(node)
            && let Some((slot, request)) = requests.next()
        {
            bytes += request.len();
            batch.open(0..0, caller);
            submit_rope(&mut batch, node, &view, view.partition_of_slot(slot), request, caller);
        }
        let count = batch.len();
        let mut all = in_one_piece(reply_of(node, &mut batch, &[], asker).await).await;
        let is_long = all.len() >= LENGTHY_BYTES;
        let split = move || (0..count).map(|_| split_reply(&mut all)).collect::<Vec<_>>();
        replies.extend(aside_if(is_long, split).await);
        if requests.len() == 0 {
            return replies;
        }
        tokio::task::yield_now().await;
    }
}

/// The reply to a command that was split, of those to its parts; the gravest error, if there is one.
fn joined(id: CommandId, parts: &[usize], replies: &[Bytes], caller: Caller) -> Bytes {
    let mut errors = replies.iter().filter(|reply| reply.first() == Some(&b'-'));
    let unknown = errors.clone().find(|reply| reply[1..].starts_with(UNKNOWN.as_bytes()));
    if let Some(error) = unknown.or_else(|| errors.next()) {
        let is_write = matches!(id, CommandId::MSet | CommandId::Del | CommandId::Unlink);
        let is_torn = is_write && is_down(error) && !replies.iter().all(|reply| is_down(reply));
        return if is_torn { format!("-{UNKNOWN}\r\n").into() } else { error.clone() };
    }
    let mut out = BytesMut::new();
    let mut writer = ReplyWriter::new(&mut out, caller.version);
    match id {
        CommandId::MSet => writer.ok(),
        CommandId::MGet => {
            let mut values: Vec<Bytes> =
                replies.iter().map(|reply| array(reply).unwrap_or_default()).collect();
            writer.array(parts.len());
            parts.iter().for_each(|&part| out.put_slice(&split_reply(&mut values[part])));
        }
        _ => writer.integer(replies.iter().filter_map(|reply| integer(reply)).fold(0, i64::saturating_add)),
    }
    out.freeze()
}

#[cfg(test)]
#[path = "several_tests.rs"]
mod tests;
