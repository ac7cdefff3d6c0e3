//! How much of a stream a command is about, told before it runs.
//!
//! For: `command::lengthy`.
//! Not here: what is wrong with its arguments, which it says when it runs.

use korum_protocol::command::CommandId;
use korum_protocol::resp::Args;

use super::claim::{ATTEMPTS_FACTOR, AutoOptions};
use super::ids;
use super::info::FULL_COUNT;
use super::read::Request;
use super::trim::Options;
use crate::command::LENGTHY_ITEMS;
use crate::command::args::is;
use crate::store::xstream::{Group, Trim};
use crate::store::{Extent, Stream, ValueRef, integer};

/// Pending entries that are passed over in the time in which one is answered with.
const PASSED_AS_ONE: usize = 5;
/// To look for the entry of a pending one in its block takes as long as so many records.
const ATTEMPT_RECORDS: usize = 4;

/// Entries, also pending ones, that a command looks at of the stream of the key at an argument: at most, and not many more.
pub(in crate::command) fn entries_of(id: CommandId, args: &Args<'_>, at: usize, stream: &Stream) -> Extent {
    use CommandId::*;
    let number = |at| number(args, at);
    let pending = |consumer| pending(args.get(at + 1).and_then(|name| stream.group(name)), consumer);
    let entries = match id {
        XRange | XRevRange => {
            let (first, second) = if id == XRange { (2, 3) } else { (3, 2) };
            let ends = ids::start(&args[first]).ok().zip(ids::end(&args[second]).ok());
            let extent = |(start, end)| stream.extent(start, end, limit(args, 5), id == XRevRange);
            return ends.map(extent).unwrap_or_default();
        }
        XRead | XReadGroup => {
            let request = Request::parse(args, id == XReadGroup).ok();
            let read = |request: Request<'_>| read(&request, args.get(at + request.streams)?, stream);
            return request.and_then(read).unwrap_or_default();
        }
        XPending if args.get(3).is_some_and(|word| is(word, "idle")) => {
            let pending = pending(args.get(8));
            pending.min(number(7).unwrap_or(0)).max(pending / PASSED_AS_ONE)
        }
        XAutoClaim => pending(None).min(claim_count(args)),
        XPending => pending(args.get(6)).min(number(5).unwrap_or(0)),
        XGroupDestroy | XGroupDelConsumer => pending(args.get(4)),
        // Without `FULL`, the first and the last.
        XInfoStream => (stream.len() as usize).min(full_count(args).unwrap_or(2)),
        _ => 0,
    };
    ValueRef::Stream(stream).extent(entries)
}

/// The same of its groups, their consumers, what is told of those, and pending entries that are only tried; their time does
/// not depend on how long entries are.
pub(in crate::command) fn records_of(id: CommandId, args: &Args<'_>, at: usize, stream: &Stream) -> usize {
    use CommandId::*;
    let group = || args.get(at + 1).and_then(|name| stream.group(name));
    let consumers = || group().map_or(0, |group| group.consumers().len());
    match id {
        XPending if args.len() == 3 => consumers() / PASSED_AS_ONE,
        XGroupDestroy => consumers() / PASSED_AS_ONE,
        XAutoClaim => {
            let attempts = claim_count(args).saturating_mul(ATTEMPTS_FACTOR as usize);
            pending(group(), None).min(attempts) * ATTEMPT_RECORDS
        }
        XInfoGroups => stream.groups().len(),
        XInfoConsumers => consumers(),
        XInfoStream => full_count(args).map_or(0, |count| {
            let told = |(_, group): (_, &Group)| {
                let (pending, consumers) = (group.pending().len(), group.consumers().len());
                1 + pending.min(count) + consumers + pending.min(count.saturating_mul(consumers))
            };
            stream.groups().take(LENGTHY_ITEMS).map(told).sum()
        }),
        _ => 0,
    }
}

/// How many entries `XAUTOCLAIM` takes at most.
fn claim_count(args: &Args<'_>) -> usize {
    AutoOptions::parse(args).map_or(0, |options| options.count as usize)
}

/// How long the lists of `XINFO STREAM` are at most, if it says `FULL`.
fn full_count(args: &Args<'_>) -> Option<usize> {
    args.get(3).map(|_| number(args, 5).map_or(FULL_COUNT, |_| limit(args, 5)))
}

fn number(args: &Args<'_>, at: usize) -> Option<usize> {
    usize::try_from(integer::parse(args.get(at)?)?).ok()
}

/// What a `COUNT` allows; 0 or none sets no limit.
fn limit(args: &Args<'_>, at: usize) -> usize {
    number(args, at).filter(|&count| count > 0).unwrap_or(usize::MAX)
}

/// How `XADD` or `XTRIM` trims.
pub(in crate::command) fn trim_of(id: CommandId, args: &Args<'_>) -> Option<Trim> {
    Options::parse(args, id == CommandId::XAdd).ok()?.0.trim
}

/// Of a group, or of one of its consumers.
fn pending(group: Option<&Group>, consumer: Option<&[u8]>) -> usize {
    group.map_or(0, |group| match consumer {
        None => group.pending().len(),
        Some(name) => group.consumer(name).map_or(0, |consumer| consumer.pending().len()),
    })
}

/// What is read from an id on.
fn read(request: &Request<'_>, id: &[u8], stream: &Stream) -> Option<Extent> {
    let limit = request.most();
    let after = match request.group {
        Some((group, _)) if id == b">" => stream.group(group)?.last_id,
        Some((group, consumer)) => {
            let entries = pending(stream.group(group), Some(consumer)).min(limit);
            return Some(ValueRef::Stream(stream).extent(entries));
        }
        None => ids::strict(id, 0).ok()?,
    };
    (after < stream.last_id()).then(|| stream.extent_after(after, limit))
}
