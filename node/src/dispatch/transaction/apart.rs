//! What a transaction has to wait for between batches: `WATCH`, and `EXEC` with commands that are not about keys.
//!
//! For: asking a partition for its position; running the commands with keys first, as one unit, and then, only if it
//! was executed, the others here, each in its place of the reply.
//! Not here: transactions whose commands are all about keys (`transaction`); short ones that only publish beside that
//! (`composed`); keys of several slots (`several`); `WATCH` at the primary of its keys (`at_once`).
//!
//! Commands without keys are not a part of the atomic step: they see what the unit did, and what came after it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::id::{Epoch, Position};
use korum_protocol::limits::KEY_BYTES_MAX;
use korum_protocol::map::PartitionId;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ReplyWriter, integer, reply_length};
use korum_protocol::rope::Rope;

use super::super::batch::{Batch, KEY_TOO_LONG};
use super::super::caller::Caller;
use super::super::keyless::{self, Asker};
use super::super::route::{NOT_SERVED, Route, moved, route};
use super::super::{alone, databases, functions, own, rights, track, wait};
use super::queue::{Queued, Taken};
use super::{CROSS_SLOT, begin, several};
use crate::command::LENGTHY_BYTES;
use crate::command::unit::put_watch;
use crate::env::random::random;
use crate::executor::{Effort, aside_if};
use crate::net::session::Session;
use crate::node::Node;
use crate::store::Source;
use crate::store::database::stored;

/// Messages of a transaction that go to the other nodes together, and the bytes of each.
const MESSAGES_AT_ONCE: usize = 64;
const MESSAGE_BYTES_MAX: usize = 8 << 10;
const CLOSED: &[u8] = b"-ERR not run: this connection is being closed\r\n";

/// Must the command be run between batches, given what was queued?
#[must_use]
pub fn runs_alone(spec: &CommandSpec, session: &Session) -> bool {
    let transaction = &session.transaction;
    match spec.id {
        CommandId::Watch => !transaction.is_open(),
        CommandId::Exec if transaction.is_one_unit() => false,
        // The rights to publish are asked again, between batches.
        CommandId::Exec => !transaction.suits_a_batch() || session.is_restricted && transaction.is_mixed(),
        _ => false,
    }
}

/// Runs `WATCH` or `EXEC`; the reply is appended to `out`.
///
/// Dropping it loses the reply, and of `EXEC` the commands without keys that have not run yet.
pub async fn run(
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    if spec.id == CommandId::Watch {
        if let Err(text) = watch(node, args, caller, asker).await {
            ReplyWriter::holding(out, caller.version).error_bytes(&text);
        } else {
            ReplyWriter::holding(out, caller.version).ok();
        }
        return;
    }
    if asker.session.transaction.is_crossing() && several::is_wanted(node, caller) {
        return several::run(node, caller, asker, out).await;
    }
    let begun = begin(node, &node.view(), caller, asker);
    match begun {
        Err(text) => ReplyWriter::holding(out, caller.version).error(&text),
        Ok((taken, slot)) => exec(node, Arc::new(taken), slot, caller, asker, out).await,
    }
}

async fn watch(
    node: &Arc<Node>,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Result<(), Vec<u8>> {
    let keys = args.tail(1);
    if keys.iter().any(|key| key.len() > KEY_BYTES_MAX) {
        return Err(KEY_TOO_LONG.into());
    }
    let view = node.view();
    let slots: Vec<u16> = keys.iter().map(slot_of).collect();
    let is_allowed = several::is_wanted(node, caller);
    let asked = if is_allowed { &slots[..1] } else { &slots[..] };
    match route(&view, node.id(), caller.port, asked.iter().copied()) {
        Route::CrossSlot => return Err(CROSS_SLOT.into()),
        Route::Down(_) => return Err(NOT_SERVED.into()),
        Route::Moved(slot, primary) => return Err(moved(&view, slot, primary, caller.with_tls).into()),
        Route::Here(_) | Route::Forward(..) | Route::Elsewhere => {}
    }
    let mut keys: Vec<(u16, &[u8])> = slots.into_iter().zip(keys.iter()).collect();
    keys.sort_unstable();
    keys.dedup();
    let by_slot = || keys.chunk_by(|(one, _), (other, _)| one == other);
    let mut requests = Vec::new();
    for of_slot in by_slot() {
        let (slot, mut request) = (of_slot[0].0, Rope::new());
        put_watch(slot, of_slot.iter().map(|&(_, key)| key), &mut request);
        requests.push((slot, request));
    }
    let replies = several::ask_all(node, requests, caller, asker).await;
    for (of_slot, reply) in by_slot().zip(replies) {
        note_watched(&reply, of_slot[0].0, of_slot.iter().map(|&(_, key)| key), caller, asker)?;
    }
    Ok(())
}

/// Keys of a slot are watched from the position on that their partition has answered; else the text of the error reply.
pub(in crate::dispatch) fn note_watched<'k>(
    reply: &[u8],
    slot: u16,
    mut keys: impl Iterator<Item = &'k [u8]>,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Result<(), Vec<u8>> {
    let (since, swaps) = position(reply).ok_or_else(|| error_text(reply))?;
    let transaction = &mut asker.session.transaction;
    let watched =
        keys.try_for_each(|key| transaction.watch(&stored(caller.database, key), slot, since, swaps));
    asker.show_transaction();
    Ok(watched?)
}

/// The position and the number of swaps in `[era, sequence, swaps]`.
fn position(reply: &[u8]) -> Option<(Position, u64)> {
    let mut lines = reply.strip_prefix(b"*3\r\n:")?.split(|&byte| byte == b'\r');
    let era = integer(lines.next()?)?;
    let mut next = || Some(integer(lines.next()?.strip_prefix(b"\n:")?)?.cast_unsigned());
    let (sequence, swaps) = (next()?, next()?);
    Some((Position { era: Epoch(era.cast_unsigned()), sequence }, swaps))
}

fn error_text(reply: &[u8]) -> Vec<u8> {
    let text = reply.strip_prefix(b"-").and_then(|text| text.strip_suffix(b"\r\n"));
    text.unwrap_or(b"ERR no position").to_vec()
}

async fn exec(
    node: &Arc<Node>,
    taken: Arc<Taken>,
    slot: Option<u16>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    let partition = slot.map(|slot| node.view().partition_of_slot(slot));
    let mut elements = Bytes::new();
    if let Some((slot, partition)) = slot.zip(partition) {
        let queued = Arc::clone(&taken);
        let unit = aside_if(taken.is_long(), move || queued.unit(slot, partition)).await;
        let reply = in_one_piece(ask(node, partition, unit, caller, asker).await).await;
        match array(&reply) {
            Some(replies) => elements = replies,
            // An error, or nothing because a watched key has changed.
            None => return out.push(reply),
        }
    }
    let own = run_keyless(node, &taken, partition, asker).await;
    let is_long = taken.is_long() || elements.len() + own.bytes >= LENGTHY_BYTES;
    ReplyWriter::holding(out, caller.version).array(taken.commands().len());
    let whole = aside_if(is_long, move || {
        let (mut whole, mut own) = (Rope::new(), own.replies.into_iter());
        for command in taken.commands() {
            if command.slot.is_some() {
                whole.push(split_reply(&mut elements));
                continue;
            }
            if command.is_in_both() {
                split_reply(&mut elements);
            }
            whole.append(&own.next().unwrap_or_default());
        }
        whole
    });
    out.absorb(whole.await);
}

/// The bytes of a rope in one piece.
pub(super) async fn in_one_piece(rope: Rope) -> Bytes {
    aside_if(!rope.is_flat() && rope.len() >= LENGTHY_BYTES, || rope.into_bytes()).await
}

/// Takes the first of some replies.
pub(super) fn split_reply(replies: &mut Bytes) -> Bytes {
    let length = reply_length(replies).unwrap_or(replies.len());
    replies.split_to(length)
}

/// The elements of an array reply, one after the other.
pub(super) fn array(reply: &Bytes) -> Option<Bytes> {
    let end = memchr::memchr(b'\n', reply)? + 1;
    let count = reply.strip_prefix(b"*")?[..end - 1].strip_suffix(b"\r\n")?;
    integer(count).filter(|&count| count >= 0)?;
    Some(reply.slice(end..))
}

/// Asks the primary of a partition, wherever it is by now.
async fn ask(
    node: &Arc<Node>,
    partition: PartitionId,
    request: Rope,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Rope {
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.open(0..0, caller);
    own::submit_rope(&mut batch, node, &node.view(), partition, request, caller);
    reply_of(node, &mut batch, &[], asker).await
}

/// Waits for the commands of a batch; their replies.
pub(in crate::dispatch) async fn reply_of(
    node: &Arc<Node>,
    batch: &mut Batch,
    input: &[u8],
    asker: &mut Asker<'_>,
) -> Rope {
    let deadline = node.request_deadline();
    batch.finish(node, input, deadline).await;
    batch.count_looks(node);
    let mut repeated = batch.repeat(node, input, deadline).await;
    asker.session.written.add_batch(node, batch);
    let mut reply = Rope::new();
    batch.assemble(&mut reply, |command| repeated.remove(&command));
    reply
}

/// What the commands of a transaction have answered that are not about keys.
#[derive(Default)]
pub(super) struct Keyless {
    /// In their order.
    pub replies: Vec<Rope>,
    /// Of all.
    pub bytes: usize,
}

impl Keyless {
    pub(super) fn push(&mut self, reply: Rope) {
        self.bytes += reply.len();
        self.replies.push(reply);
    }
}

/// Runs those commands, behind the unit of `partition` if there was one.
pub(super) async fn run_keyless(
    node: &Arc<Node>,
    taken: &Taken,
    partition: Option<PartitionId>,
    asker: &mut Asker<'_>,
) -> Keyless {
    let (mut keyless, mut effort) = (Keyless::default(), Effort::default());
    let commands: Vec<_> = taken.commands().iter().filter(|command| command.slot.is_none()).collect();
    let is_short_message = |command: &Queued| {
        matches!(command.spec.id, CommandId::Publish | CommandId::SPublish)
            && command.bytes() <= MESSAGE_BYTES_MAX
    };
    let runs = commands.chunk_by(|one, next| is_short_message(one) && is_short_message(next));
    let (user, was_tracking) = (asker.session.user().since, asker.session.tracking.is_some());
    for together in runs.flat_map(|run| run.chunks(MESSAGES_AT_ONCE)) {
        let began = node.clock().now();
        // They were allowed when they were queued, and those before them may have taken any time.
        let has_user = rights::keep_up(asker.session, asker.client, &node.view_guard().users);
        asker.session.closing |= !has_user;
        let is_closed = !has_user || asker.client.is_killed();
        if is_closed && !has_begun(together[0], partition) {
            together.iter().for_each(|_| keyless.push(CLOSED.into()));
        } else if together.len() == 1 || asker.session.user().since != user {
            for command in together {
                let (request, mut reply) = (in_one_piece(taken.request(command)).await, Rope::new());
                run_here(node, command, request, partition, asker, &mut reply).await;
                keyless.push(reply);
            }
        } else {
            let mut replies = publish_together(node, taken, together, asker).await;
            together.iter().for_each(|_| keyless.push(split_reply(&mut replies)[..].into()));
        }
        effort.add(node.clock().now().since(began));
        effort.rest().await;
    }
    let may_have_read = commands.len() < taken.commands().len();
    track::after_transaction(node, may_have_read && !was_tracking, asker.session, asker.client);
    keyless
}

/// Is it too late to refuse a command? The unit of `partition` has flushed that one, and those behind a `SELECT` mean its database.
fn has_begun(command: &Queued, partition: Option<PartitionId>) -> bool {
    command.spec.id == CommandId::Select || command.flushes() && partition.is_some()
}

async fn run_here(
    node: &Arc<Node>,
    command: &Queued,
    request: Bytes,
    partition: Option<PartitionId>,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    let mut parser = RequestParser::unlimited();
    let args = parser.whole(&request).expect("a request that was parsed before it was queued");
    let caller = asker.session.caller(node.config().cluster.consistency);
    if asker.session.is_restricted
        && !has_begun(command, partition)
        && let Err(text) = rights::check(node, asker.session, asker.client, command.spec, &args)
    {
        return ReplyWriter::holding(out, caller.version).error_bytes(&text);
    }
    if command.spec.id == CommandId::Wait {
        return wait::at_once(node, &args, asker.session, &mut ReplyWriter::holding(out, caller.version));
    }
    if command.flushes() {
        return databases::flush(node, command.spec, &args, partition, caller, asker, out.copied_mut()).await;
    }
    if alone::runs_alone(command.spec, &args) || functions::must_ask(node, command.spec, &args) {
        return Box::pin(alone::run(node, command.spec, &args, caller, asker, out)).await;
    }
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.set_source(Source::of(request.clone()));
    run_in(&mut batch, node, command.spec, 0..request.len(), &args, asker);
    *out = reply_of(node, &mut batch, &request, asker).await;
}

/// Runs commands that publish as one batch, which waits once for the other nodes; their replies, one after the other.
async fn publish_together(
    node: &Arc<Node>,
    taken: &Taken,
    commands: &[&Queued],
    asker: &mut Asker<'_>,
) -> Bytes {
    let (mut batch, mut parser) = (Batch::new(random()), RequestParser::unlimited());
    batch.begin(node);
    for command in commands {
        let request = taken.request(command).into_bytes();
        let args = parser.whole(&request).expect("a request that was parsed before it was queued");
        run_in(&mut batch, node, command.spec, 0..0, &args, asker);
    }
    reply_of(node, &mut batch, &[], asker).await.into_bytes()
}

/// Opens a command without keys, whose `request` stands there in the batch's input, and runs it.
fn run_in(
    batch: &mut Batch,
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    request: Range<usize>,
    args: &Args<'_>,
    asker: &mut Asker<'_>,
) {
    let caller = asker.session.caller(node.config().cluster.consistency);
    batch.open(request, caller);
    asker.session.is_executing = true;
    keyless::run(batch, node, &node.view(), spec, args, caller, asker);
    asker.session.is_executing = false;
    batch.means.looks.ran(spec.id, batch.ends_with_error());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_of_the_partition_are_read() {
        let at = |era, sequence, swaps| Some((Position { era: Epoch(era), sequence }, swaps));
        assert_eq!(position(b"*3\r\n:7\r\n:19\r\n:2\r\n"), at(7, 19, 2));
        assert_eq!(position(b"-CLUSTERDOWN x\r\n"), None);
        assert_eq!(error_text(b"-CLUSTERDOWN x\r\n"), b"CLUSTERDOWN x");
        assert_eq!(array(&Bytes::from_static(b"*2\r\n:7\r\n+OK\r\n")).unwrap(), ":7\r\n+OK\r\n");
        assert_eq!(array(&Bytes::from_static(b"*0\r\n")).unwrap(), "");
        for other in [&b"*-1\r\n"[..], b"_\r\n", b"-ERR x\r\n", b""] {
            assert!(array(&Bytes::from_static(other)).is_none());
        }
    }
}
