//! Commands that wait for keys of several slots, on the client port; `XREAD` of several slots, waiting or not.
//!
//! For: taking such a command apart into one for each slot, and putting their answers together.
//! Not here: keys of one slot (`blocking`), asking and watching the slots (`run`, `read`).

mod read;
mod run;

use std::mem::take;
use std::sync::Arc;

use ahash::HashMap;
use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, Flags, key_positions};
use korum_protocol::limits::{BULK_BYTES_MAX, KEY_BYTES_MAX};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::encoded_request;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter, reply_length};
use korum_protocol::rope::Rope;
use smallvec::{SmallVec, smallvec};

use super::super::batch::{Batch, KEY_TOO_LONG};
use super::super::caller::Caller;
use super::super::execute;
use super::super::route::Port;
use super::park::{Gauge, Share, is_nothing};
use super::{error, may_wait};
use crate::command::args::is;
use crate::command::blocking::ready_request;
use crate::env::random::random;
use crate::executor::{blocking, drop_aside};
use crate::node::Node;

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
/// Taking a request of so many keys apart takes about a millisecond.
const LENGTHY_KEYS: usize = 2048;

/// A command whose keys are in several slots, as commands on one slot each.
pub(super) struct Several {
    parts: Vec<Part>,
    /// All keys, in order.
    keys: Vec<Bytes>,
    /// It takes from the first key that has something; else it reads all of them.
    takes: bool,
}

/// What a command has to do with one slot.
struct Part {
    slot: u16,
    /// Which of all keys are in this slot.
    numbers: Numbers,
    /// Tells which of its keys has anything, also of another type: the command has an error for it then.
    look: Bytes,
    /// The command itself, on these keys, as it does not wait.
    run: Bytes,
    /// Waits for something, and takes nothing; empty if the command does not wait.
    watch: Bytes,
}

type Numbers = SmallVec<[usize; 2]>;
/// Those of a part with one key take no allocation.
type Words<'a> = SmallVec<[&'a [u8]; 8]>;

/// How the request of such a command is built.
pub(super) struct Layout {
    /// The type from which it takes, if it does.
    kind: Option<&'static [u8]>,
    /// Where its keys stand.
    at: Vec<usize>,
}

impl Layout {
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
        let are_few = |words: &Args<'_>| words.len() <= OPTIONS_MAX && words.bytes() <= OPTION_BYTES_MAX;
        options.iter().all(are_few).then_some(Self { kind, at })
    }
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

    /// Of a whole `request` with these `args`, if it has a [`Layout`]; made where nobody waits for it if its keys are very many.
    pub(super) async fn of(
        spec: &'static CommandSpec,
        request: &Bytes,
        args: &Args<'_>,
        caller: Caller,
    ) -> Option<Self> {
        let layout = Layout::of(spec, args, caller)?;
        if layout.at.len() < LENGTHY_KEYS {
            return Some(Self::new(spec, args, layout));
        }
        let request = request.clone();
        let new = move || {
            Self::new(spec, &RequestParser::unlimited().whole(&request).expect("it is whole"), layout)
        };
        Some(blocking(new).await.expect("that thread ends only with this one"))
    }

    /// Does it take long to go through its keys, or to drop them?
    fn is_lengthy(&self) -> bool {
        self.keys.len() >= LENGTHY_KEYS
    }

    fn new(spec: &CommandSpec, args: &Args<'_>, Layout { kind, at }: Layout) -> Self {
        let mut places: HashMap<u16, usize> = HashMap::default();
        let mut slots: Vec<(u16, Numbers)> = Vec::new();
        for (number, &at) in at.iter().enumerate() {
            let slot = slot_of(&args[at]);
            let place = *places.entry(slot).or_insert(slots.len());
            if place == slots.len() {
                slots.push((slot, Numbers::new()));
            }
            slots[place].1.push(number);
        }
        let waits = may_wait(spec, args);
        let part = |(slot, numbers): (u16, Numbers)| {
            let keys: Words<'_> = numbers.iter().map(|&number| &args[at[number]]).collect();
            let [look, run, watch] = match kind {
                Some(kind) => {
                    let run = on_keys(spec, args, at[0], at.len(), &keys);
                    [ready_request(slot, b"ANY", &keys), run, ready_request(slot, kind, &keys)]
                }
                None => {
                    let ids: Words<'_> = numbers.iter().map(|&number| &args[at[number] + at.len()]).collect();
                    let read = |waits| read(args, at[0], waits, &keys, &ids);
                    [Bytes::new(), read(false), if waits { read(true) } else { Bytes::new() }]
                }
            };
            Part { slot, numbers, look, run, watch }
        };
        let keys = at.iter().map(|&at| Bytes::copy_from_slice(&args[at])).collect();
        Self { parts: slots.into_iter().map(part).collect(), keys, takes: kind.is_some() }
    }
}

impl Drop for Several {
    fn drop(&mut self) {
        if self.is_lengthy() {
            drop_aside((take(&mut self.parts), take(&mut self.keys)));
        }
    }
}

/// The command with these keys instead of its own, which are `count` from `first` on.
fn on_keys(spec: &CommandSpec, args: &Args<'_>, first: usize, count: usize, keys: &[&[u8]]) -> Bytes {
    let number = keys.len().to_string();
    let mut words: Words<'_> = args.part(0, first).iter().collect();
    if spec.flags.contains(Flags::MOVABLEKEYS) {
        words[first - 1] = number.as_bytes();
    }
    words.extend_from_slice(keys);
    words.extend(args.tail(first + count).iter());
    encoded_request(&words)
}

/// `XREAD` of some of its streams, whose names begin at `first`.
fn read(args: &Args<'_>, first: usize, waits: bool, keys: &[&[u8]], ids: &[&[u8]]) -> Bytes {
    let mut words: Words<'_> = smallvec![&args[0]];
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
    words.extend_from_slice(keys);
    words.extend_from_slice(ids);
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
