//! Commands that wait for keys of several slots, on the client port; `XREAD` of several slots, waiting or not.
//!
//! For: asking the partitions of the keys what there is, taking from the first key that has something, and watching
//! all of them while there is nothing.
//! Not here: keys of one slot (`blocking`), what happens under a partition's lock (`park`), who watches for whom
//! (`lookouts`).
//!
//! Who waits for keys of one slot is served within the step that brings something. Who waits for several slots only
//! watches (`KORUM READY`): it is told that something is there, and then takes it like anybody else. So nothing is
//! reserved that could be lost, and one command takes from one key; but who waits at that key alone may be faster, also
//! if it came later.

use std::collections::{HashMap, VecDeque};
use std::future::{Future, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, Flags, key_positions};
use korum_protocol::limits::{BULK_BYTES_MAX, KEY_BYTES_MAX};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::encoded_request;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter, reply_length};
use korum_protocol::rope::Rope;
use tokio::task::coop::consume_budget;

use super::super::assemble::{DOWN, integer};
use super::super::batch::{Batch, KEY_TOO_LONG};
use super::super::caller::Caller;
use super::super::execute;
use super::super::room::longest_answer;
use super::super::route::{Port, Route, route};
use super::anchor::anchor;
use super::once::Asked;
use super::park::{Gauge, Parked, Share, is_nothing};
use super::{Attempt, Blocking, FULL, LOOK_AGAIN, Over, Patience, Place, Step, attempt, error, settle};
use crate::command::LENGTHY_BYTES;
use crate::command::args::is;
use crate::command::blocking::ready_request;
use crate::env::Tick;
use crate::env::random::random;
use crate::executor::aside_if;
use crate::net::clients::Flag;
use crate::net::forward::Answer;
use crate::node::Node;
use crate::store::served::Token;

/// Slots that one command may wait for: in each it takes a place of its own among those who wait, and a node has
/// 65,536 of them.
pub(super) const SLOTS_MAX: usize = 1024;
const TOO_MANY_SLOTS: &str = "ERR a command cannot wait for keys of more than 1024 slots; name fewer keys, or give them a hash tag {...} in common, which puts them into one slot";
/// From so many slots on a command asks for its memory first: tens of them would take more than all clients may
/// before `net::hoard` looks at them.
const WIDE_SLOTS: usize = 256;
const NO_ROOM: &str = "OOM commands that wait for keys of many slots would take more than 'maxmemory-clients'; raise it, or give the keys a hash tag {...} in common";
/// The most words before keys and ids or behind them, and their bytes, with which a command is taken apart: each slot gets a copy of them.
const OPTIONS_MAX: usize = 16;
const OPTION_BYTES_MAX: usize = 256;
/// What a slot takes that is waited for, bytes.
const PART_BYTES: usize = 3 << 10;

/// A command whose keys are in several slots, as commands on one slot each.
#[derive(Clone)]
pub(super) struct Several {
    parts: Vec<Part>,
    /// All keys, in order.
    keys: Vec<Bytes>,
    /// It takes from the first key that has something; else it reads all of them.
    takes: bool,
}

/// What a command has to do with one slot.
#[derive(Clone)]
struct Part {
    slot: u16,
    /// Which of all keys are in this slot.
    numbers: Vec<usize>,
    /// Tells which of its keys has anything, also of another type: the command has an error for it then.
    look: Bytes,
    /// The command itself, on these keys, as it does not wait.
    run: Bytes,
    /// Waits for something, and takes nothing.
    watch: Bytes,
}

impl Several {
    /// Leave to wait where clients may hold `limit` bytes (0: any), for as long as the share lasts; or the error.
    pub(super) fn admit(&self, wide: &Arc<Gauge>, limit: usize) -> Result<Option<Share>, &'static str> {
        match (self.parts.len(), limit) {
            (slots, _) if slots > SLOTS_MAX => Err(TOO_MANY_SLOTS),
            (..WIDE_SLOTS, _) | (_, 0) => Ok(None),
            _ => wide.take_within(self.memory(), self.memory().max(limit / 8 * 7)).map(Some).ok_or(NO_ROOM),
        }
    }

    /// What it takes to wait for all its slots, about, bytes.
    pub(super) fn memory(&self) -> usize {
        self.parts.len() * PART_BYTES
    }

    /// `None` for a command whose keys are in one slot, and for one that cannot be taken apart.
    pub(super) fn of(spec: &CommandSpec, args: &Args<'_>, caller: Caller) -> Option<Self> {
        if caller.port != Port::Client || !spec.flags.contains(Flags::BLOCKING) {
            return None;
        }
        let kind: Option<&[u8]> = match spec.id {
            CommandId::BlPop | CommandId::BrPop | CommandId::BlMPop => Some(b"LIST"),
            CommandId::BzPopMin | CommandId::BzPopMax | CommandId::BzMPop => Some(b"ZSET"),
            CommandId::XRead => None,
            _ => return None,
        };
        let keys = key_positions(spec, args).ok()?;
        let mut slots = keys.clone().map(|at| slot_of(&args[at]));
        let first = slots.next()?;
        slots.find(|&slot| slot != first)?;
        let at: Vec<usize> = keys.collect();
        let each = if kind.is_some() { 1 } else { 2 };
        let options = [args.part(1, at[0]), args.tail(at[0] + each * at.len())];
        if options.iter().any(|words| words.len() > OPTIONS_MAX || words.bytes() > OPTION_BYTES_MAX) {
            return None;
        }
        let mut places: HashMap<u16, usize> = HashMap::new();
        let mut slots: Vec<(u16, Vec<usize>)> = Vec::new();
        for (number, &at) in at.iter().enumerate() {
            let slot = slot_of(&args[at]);
            let place = *places.entry(slot).or_insert(slots.len());
            if place == slots.len() {
                slots.push((slot, Vec::new()));
            }
            slots[place].1.push(number);
        }
        let part = |(slot, numbers): (u16, Vec<usize>)| {
            let keys: Vec<&[u8]> = numbers.iter().map(|&number| &args[at[number]]).collect();
            let [look, run, watch] = match kind {
                Some(kind) => {
                    let run = on_keys(spec, args, at[0], at.len(), &keys);
                    [ready_request(slot, b"ANY", &keys), run, ready_request(slot, kind, &keys)]
                }
                None => {
                    let ids: Vec<&[u8]> =
                        numbers.iter().map(|&number| &args[at[number] + at.len()]).collect();
                    let read = |waits| read(args, at[0], waits, &keys, &ids);
                    [Bytes::new(), read(false), read(true)]
                }
            };
            Part { slot, numbers, look, run, watch }
        };
        let keys = at.iter().map(|&at| Bytes::copy_from_slice(&args[at])).collect();
        Some(Self { parts: slots.into_iter().map(part).collect(), keys, takes: kind.is_some() })
    }
}

/// The command with these keys instead of its own, which are `count` from `first` on.
fn on_keys(spec: &CommandSpec, args: &Args<'_>, first: usize, count: usize, keys: &[&[u8]]) -> Bytes {
    let number = keys.len().to_string();
    let mut words: Vec<&[u8]> = args.part(0, first).iter().collect();
    if spec.flags.contains(Flags::MOVABLEKEYS) {
        words[first - 1] = number.as_bytes();
    }
    words.extend(keys);
    words.extend(args.tail(first + count).iter());
    encoded_request(&words)
}

/// `XREAD` of some of its streams, whose names begin at `first`.
fn read(args: &Args<'_>, first: usize, waits: bool, keys: &[&[u8]], ids: &[&[u8]]) -> Bytes {
    let mut words: Vec<&[u8]> = vec![&args[0]];
    if waits {
        words.extend([&b"BLOCK"[..], b"0"]);
    }
    let mut at = 1;
    while at < first - 1 {
        if !is(&args[at], "block") {
            words.extend(args.part(at, at + 2).iter());
        }
        at += 2;
    }
    words.push(b"STREAMS");
    words.extend(keys);
    words.extend(ids);
    encoded_request(&words)
}

/// What is wrong with a command whatever its keys hold: run on no keys at all, it comes upon it.
pub(super) fn refusal(
    node: &Node,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
) -> Option<Rope> {
    let mut keys = key_positions(spec, args).ok()?;
    if keys.any(|at| args[at].len() > KEY_BYTES_MAX) {
        return Some(error(caller, KEY_TOO_LONG));
    }
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.open(0..0, caller);
    batch.run_apart(node, args, caller, |call| execute::run(spec.id, call));
    let reply = std::mem::take(batch.plain_mut());
    (reply.copied().first() == Some(&b'-')).then_some(reply)
}

impl Blocking<'_> {
    /// Runs the command; if `waits`, until there is something or waiting has ended.
    pub(super) async fn run_several(&mut self, several: &Several, waits: bool) -> Rope {
        let mut unseen = Vec::new();
        let at_once = if several.takes {
            self.take_first(several, &mut unseen).await
        } else {
            self.read_all(several).await
        };
        match at_once {
            Some(reply) => reply,
            None if waits => self.watch_all(several, unseen).await,
            None => {
                let mut reply = Rope::new();
                ReplyWriter::holding(&mut reply, self.caller.version).null_array();
                reply
            }
        }
    }

    /// Takes from the first key that has something. Parts that nobody serves now are left `unseen`.
    async fn take_first<'a>(&mut self, several: &'a Several, unseen: &mut Vec<&'a Part>) -> Option<Rope> {
        let deadline = self.node.request_deadline();
        let asked = self.ask_all(several, |part| &part.look).await;
        let mut found = Vec::new();
        for (part, asked) in several.parts.iter().zip(asked) {
            let step = self.answer(asked, part.slot, &part.look, false, deadline).await;
            let Step::Reply(reply) = step else {
                unseen.push(part);
                continue;
            };
            let first = integer(reply.copied()).and_then(|first| usize::try_from(first).ok());
            if let Some(&number) = first.and_then(|first| part.numbers.get(first)) {
                found.push((number, part));
            }
        }
        found.sort_unstable_by_key(|(number, _)| *number);
        for (_, part) in found {
            let is_late = self.node.clock().now() >= deadline;
            match if is_late { Step::NotExecuted } else { self.take(part, deadline).await } {
                Step::Reply(reply) if is_nothing(reply.copied()) => {}
                Step::Reply(reply) => return Some(reply),
                Step::NotExecuted | Step::Over(_) => unseen.push(part),
            }
        }
        None
    }

    /// Asks one part after the other, until those of this node have said more than an answer may.
    async fn ask_all(&self, several: &Several, request: fn(&Part) -> &Bytes) -> Vec<Asked> {
        let (mut all, mut bytes) = (Vec::with_capacity(several.parts.len()), 0);
        for part in &several.parts {
            let asked = all.push_mut(self.ask(&self.node.view(), part.slot, request(part)));
            if let Asked::Here(batch) = asked {
                bytes += batch.out.len();
            }
            if !several.takes && bytes > longest_answer(self.node) {
                break;
            }
            consume_budget().await;
        }
        all
    }

    /// Takes what one part has, which may be nothing.
    async fn take(&mut self, part: &Part, deadline: Tick) -> Step {
        let asked = self.ask(&self.node.view(), part.slot, &part.run);
        self.answer(asked, part.slot, &part.run, true, deadline).await
    }

    /// Reads all parts, each at a moment of its own; `None` if none has anything.
    async fn read_all(&mut self, several: &Several) -> Option<Rope> {
        let deadline = self.node.request_deadline();
        let asked = self.ask_all(several, |part| &part.run).await;
        let (mut replies, mut bytes) = (Vec::with_capacity(several.parts.len()), 0);
        for (part, asked) in several.parts.iter().zip(asked) {
            let reply = self.insist(asked, part.slot, &part.run, false, deadline).await;
            if reply.copied().first() == Some(&b'-') {
                return Some(reply);
            }
            bytes += reply.len();
            replies.push(reply);
            if bytes > longest_answer(self.node) {
                break;
            }
            consume_budget().await;
        }
        let (several, version) = (several.clone(), self.caller.version);
        aside_if(bytes >= LENGTHY_BYTES, move || several.joined(&replies, version).map(Rope::into_held)).await
    }

    /// Waits until one of the parts has something, and takes or answers it. Those that were `unseen` at first
    /// get a last look when its time ends.
    async fn watch_all(&mut self, several: &Several, unseen: Vec<&Part>) -> Rope {
        let (node, caller) = (self.node, self.caller);
        self.client.set_flag(Flag::Blocked, true);
        let watcher = |part| -> Watcher<'_> {
            if several.takes {
                Box::pin(watch_in_line(node, caller, part))
            } else {
                Box::pin(watch(node, caller, part))
            }
        };
        let mut watchers: Vec<_> = several.parts.iter().map(watcher).collect();
        let mut told = VecDeque::new();
        let over = loop {
            let Some((at, reply)) = told.pop_front() else {
                tokio::select! {
                    biased;
                    next = node.heralds.hear(first(&mut watchers)) => told.push_back(next),
                    over = self.ends() => break over,
                }
                continue;
            };
            if !several.takes || reply.copied().first() == Some(&b'-') {
                return reply;
            }
            let part = &several.parts[at];
            // The others go on meanwhile: one may stand before it in the line of a partition.
            let step = tokio::select! {
                biased;
                step = self.take(part, node.request_deadline()) => step,
                never = async { loop { told.push_back(first(&mut watchers).await) } } => never,
            };
            watchers[at] = match step {
                Step::Reply(reply) if !is_nothing(reply.copied()) => return reply,
                // Somebody was faster.
                Step::Reply(_) => watcher(part),
                // Where a copy does not answer, there may be reads and no writes: without a pause the two would take
                // turns, and nobody else this thread.
                Step::NotExecuted | Step::Over(_) => Box::pin(async move {
                    node.changed_within(LOOK_AGAIN).await;
                    watch_in_line(node, caller, part).await
                }),
            };
        };
        drop(watchers);
        for part in unseen.into_iter().filter(|_| matches!(over, Over::Time)) {
            let reply = self.last_look(part.slot, &part.run).await;
            if !is_nothing(reply.copied()) {
                return reply;
            }
        }
        self.over(&over)
    }
}

/// Tells what came to one part.
type Watcher<'a> = Pin<Box<dyn Future<Output = Rope> + Send + 'a>>;

/// As [`watch`], for a command that takes: behind others of this node that do the same.
async fn watch_in_line(node: &Arc<Node>, caller: Caller, part: &Part) -> Rope {
    let (post, word) = node.lookouts.join(&part.watch, caller);
    if let Some(word) = word {
        let Some(_share) = node.parked.take(part.watch.len()) else { return error(caller, FULL) };
        if let Ok(reply) = word.await {
            return reply;
        }
    }
    // Boxed, since few of those who wait come so far.
    let reply = Box::pin(watch(node, caller, part)).await;
    post.pass_on(&reply);
    reply
}

/// The first that tells something, and what; it is silent from then on.
async fn first(watchers: &mut [Watcher<'_>]) -> (usize, Rope) {
    poll_fn(|context| {
        for (at, watcher) in watchers.iter_mut().enumerate() {
            if let Poll::Ready(reply) = watcher.as_mut().poll(context) {
                *watcher = Box::pin(pending());
                return Poll::Ready((at, reply));
            }
        }
        Poll::Pending
    })
    .await
}

/// Waits for something, wherever the slot is served; the reply tells what, or why it cannot be waited for. Dropping it
/// takes it away from where it waits.
async fn watch(node: &Arc<Node>, caller: Caller, part: &Part) -> Rope {
    let (mut patience, mut request) = (Patience::default(), part.watch.clone());
    loop {
        let begun = node.clock().now();
        match watch_once(node, caller, part.slot, &mut request).await {
            Some(reply) if !is_nothing(reply.copied()) => return reply,
            Some(_) | None => {}
        }
        if patience.is_over(node, begun) {
            return error(caller, DOWN);
        }
        node.changed_within(LOOK_AGAIN).await;
    }
}

/// `request`: from now on as it means the same later.
async fn watch_once(node: &Arc<Node>, caller: Caller, slot: u16, request: &mut Bytes) -> Option<Rope> {
    let view = node.view();
    if let Route::Forward(target, _) = route(&view, node.id(), caller.port, [slot]) {
        if !Box::pin(anchor(node, caller, target, slot, request)).await {
            return None;
        }
        // Nobody asks whether it was served: it takes nothing.
        let token = Token { node: node.id().0, booth: 0, number: 0 };
        let mut waiting =
            node.forwards_for_keys().send_waiting(target, caller.to_bytes(), token, false, request);
        return match waiting.wait().await.ok()?.next()? {
            Answer::Reply(reply) => Some(reply),
            Answer::NotExecuted | Answer::Unknown => None,
        };
    }
    // What is over in a moment is boxed: each slot of each client would keep the room.
    let mut batch = match Box::pin(attempt(node, &view, request, caller, None)).await {
        Attempt::Executed(batch) if batch.has_pending() => return None,
        Attempt::Executed(batch) => batch,
        Attempt::ServedBefore => return None,
        Attempt::Parked(Parked { partition, era, ticket, fixed, receiver }) => {
            if let Some(fixed) = fixed {
                *request = fixed;
            }
            let place = Place { node, partition, era, ticket };
            let answered = receiver.await.ok()?;
            drop(place);
            let mut batch = Box::new(Batch::new(random()));
            batch.adopt(node, caller, partition, answered);
            batch
        }
    };
    match Box::pin(settle(node, &mut batch, request, node.request_deadline())).await {
        Step::Reply(reply) => Some(reply),
        Step::NotExecuted | Step::Over(_) => None,
    }
}

impl Several {
    /// The answer to `XREAD`, of those of its parts, with the streams in the order of the request; `None` if there is
    /// nothing. What goes beyond the longest answer is left out: it comes with the next call.
    fn joined(&self, replies: &[Rope], version: ProtocolVersion) -> Option<Rope> {
        let flat: Vec<_> = replies.iter().map(Rope::flat).collect();
        let mut streams: Vec<(usize, &[u8])> = Vec::new();
        for (part, reply) in self.parts.iter().zip(&flat) {
            let mut numbers = part.numbers.iter();
            for (key, stream) in elements(reply, version) {
                let is_it = |number: &&usize| self.keys[**number] == *key;
                streams.push((*numbers.find(is_it).unwrap_or(&self.keys.len()), stream));
            }
        }
        streams.sort_by_key(|(number, _)| *number);
        let mut size = 0;
        let fitting = streams.iter().take_while(|(_, stream)| {
            size += stream.len();
            size <= BULK_BYTES_MAX
        });
        let count = fitting.count().max(1);
        streams.truncate(count);
        if streams.is_empty() {
            return None;
        }
        let mut reply = Rope::new();
        let mut writer = ReplyWriter::holding(&mut reply, version);
        match version {
            ProtocolVersion::Resp2 => writer.array(streams.len()),
            ProtocolVersion::Resp3 => writer.map(streams.len()),
        }
        streams.iter().for_each(|(_, stream)| writer.raw(stream));
        Some(reply)
    }
}

/// The streams of an answer to `XREAD`: each name, and all that is said of it.
fn elements(reply: &[u8], version: ProtocolVersion) -> Vec<(&[u8], &[u8])> {
    let mut found = Vec::new();
    let Some(end) = memchr::memchr(b'\n', reply).filter(|_| !is_nothing(reply)) else { return found };
    let mut rest = &reply[end + 1..];
    let length = |bytes: &[u8]| reply_length(bytes).unwrap_or(bytes.len());
    while !rest.is_empty() {
        let (whole, named) = match version {
            ProtocolVersion::Resp2 => (length(rest), rest.strip_prefix(b"*2\r\n").unwrap_or_default()),
            ProtocolVersion::Resp3 => {
                let name = length(rest);
                (name + length(&rest[name..]), rest)
            }
        };
        let name = &named[..length(named)];
        let name = memchr::memchr(b'\n', name).and_then(|end| name[end + 1..].strip_suffix(b"\r\n"));
        found.push((name.unwrap_or_default(), &rest[..whole]));
        rest = &rest[whole..];
    }
    found
}

#[cfg(test)]
#[path = "several_tests.rs"]
mod tests;
