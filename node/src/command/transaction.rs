//! Transactions on the partition of their keys: `KORUM EXEC` and `KORUM WATCH`, which nodes tell each other.
//!
//! For: running the commands of a unit one after the other under one lock, into one set of effects and one reply;
//! deciding whether a watched key may have changed.
//! Not here: the form of the request (`unit`), queueing and routing (`dispatch::transaction`).
//!
//! Nobody keeps a list of who watches what. `WATCH` takes the position at which the partition stands, and `EXEC`
//! shows it again: the partition's history tells whether an effect since then took place where the key stands.

use korum_protocol::command::{CommandId, CommandSpec, Flags, resolve};
use korum_protocol::id::Position;
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::resp::Args;

use super::allowance::asks_allowance;
use super::script::{self, Brought};
use super::string::REPLY_TOO_LARGE;
use super::unit::Unit;
use super::{Call, Names, SYNTAX_ERROR};
use crate::dispatch::execute;
use crate::replication::history::History;
use crate::script::Digest;
use crate::store::Keyspace;
use crate::store::database::{split, stored};
use crate::store::limit::{Leeway, OUT_OF_MEMORY};

/// Bytes of effects after which the commands of a unit that write are refused: with what one more command can make of
/// its values, they still fit into one message. A unit of plain writes stays under it, since its request does.
pub const EFFECT_BYTES_MAX: usize = 48 << 20;
const TOO_MUCH: &str = "ERR the transaction changes too much at once; split it into smaller ones";

/// `KORUM WATCH slot key …`: where the partition stands, and how often databases were swapped, as
/// `[era, sequence, swaps]`.
pub fn watch(call: &mut Call<'_>, history: &mut History) {
    // What is expired goes now: it is gone already for whoever watches it.
    for at in 3..call.args.len() {
        let place = call.place(at);
        call.keyspace.look(place, call.now_ms, call.effects);
        history.watch_place(place.position, history.sequence() + call.effects.count() as u64);
    }
    let Some(position) = history.position() else { return call.reply.error(SYNTAX_ERROR) };
    call.reply.array(3);
    call.reply.integer(position.era.0.cast_signed());
    // Numbered when this command is over.
    call.reply.integer((position.sequence + call.effects.count() as u64).cast_signed());
    call.reply.integer(call.names.databases().swaps().cast_signed());
}

/// `KORUM EXEC slot head key … argument …`: the replies of the commands as one array; a null one, with nothing done,
/// if a watched key may have changed.
pub fn exec(call: &mut Call<'_>, history: &History) {
    let Some(unit) = Unit::read(call.args) else { return call.reply.error(SYNTAX_ERROR) };
    if is_called_off(unit, call.keyspace, history, call.now_ms) {
        return call.reply.null_array();
    }
    if call.is_full
        && unit.commands().any(|args| resolve(&args).is_ok_and(|spec| spec.flags.contains(Flags::DENYOOM)))
    {
        return abort_for_memory(call);
    }
    let reads_only = resolve(&call.args).is_ok_and(|spec| spec.id == CommandId::KorumExecRo);
    let head = call.reply.mark();
    call.reply.array(unit.count());
    let start = call.reply.mark();
    let (marks_access, mut database) = (call.looks.marks_access, call.names.database());
    let brought = Brought::by(unit);
    for (number, args) in unit.commands().enumerate() {
        let before = call.reply.mark();
        let names = call.names.with(database);
        match resolve(&args) {
            Ok(spec) if spec.id == CommandId::Select => match names.select(&args[1]) {
                Ok(chosen) => {
                    database = chosen;
                    call.reply.ok();
                }
                Err(text) => call.reply.error(&text),
            },
            Err(error) => call.reply.error_bytes(&error.reply()),
            Ok(spec) if is_too_much(call, spec) => call.reply.error(TOO_MUCH),
            Ok(_) if reads_only && call.allowance.longest() == 0 => call.reply.error(REPLY_TOO_LARGE),
            Ok(spec) => {
                run(call, spec, args, &names, marks_access, |script| brought.before(number, script));
                let has_failed = call.reply.is_error_since(before);
                call.looks.ran(spec.id, has_failed);
                // Beside writes only pops add up: what is not read might be deleted next.
                if reads_only || spec.flags.contains(Flags::WRITE) && asks_allowance(spec.id, &args) {
                    call.allowance = call.allowance.behind(&call.reply, before);
                }
            }
        }
        if call.leeway.and_then(Leeway::denial).is_some() {
            // Nothing was written, and what follows may count on this one.
            call.reply.take_back(head);
            return abort_for_memory(call);
        }
        if call.reply.written_since(start) > BULK_BYTES_MAX {
            call.reply.take_back(before);
            call.reply.error(REPLY_TOO_LARGE);
        }
    }
}

fn abort_for_memory(call: &mut Call<'_>) {
    call.reply.error(&format!("EXECABORT Transaction discarded because of: {OUT_OF_MEMORY}"));
}

/// May a key have changed that the transaction watches?
pub(super) fn is_called_off(unit: Unit<'_>, keyspace: &Keyspace, history: &History, now_ms: u64) -> bool {
    unit.watched().any(|(key, since, swaps)| has_changed(keyspace, history, now_ms, key, since, swaps))
}

/// Runs a command that is a part of the call's; `brought` has the scripts of those before it.
fn run<'s>(
    call: &mut Call<'_>,
    spec: &CommandSpec,
    args: Args<'_>,
    names: &Names,
    marks_access: bool,
    brought: impl Fn(&Digest) -> Option<&'s [u8]>,
) {
    let mut nested = call.nested(args, names);
    if spec.flags.contains(Flags::DENYOOM) && nested.room_to_go_on(0).is_err() {
        return nested.reply.error(OUT_OF_MEMORY);
    }
    nested.looks.prepare(spec, marks_access);
    match spec.id {
        CommandId::EvalSha | CommandId::EvalShaRo => script::nested_with(&mut nested, spec.id, brought),
        id => execute::run(id, &mut nested),
    }
}

fn is_too_much(call: &Call<'_>, spec: &CommandSpec) -> bool {
    call.effects.rope().len() > EFFECT_BYTES_MAX && !spec.flags.contains(Flags::READONLY)
}

/// May the key have changed since the position, or its database since so many swaps? One that has expired, or a field of
/// which has, has changed even if that is still there.
fn has_changed(
    keyspace: &Keyspace,
    history: &History,
    now_ms: u64,
    key: &[u8],
    since: Position,
    swaps: u64,
) -> bool {
    let (databases, (database, name)) = (&keyspace.databases, split(key));
    let key = stored(databases.room(database), name);
    let is_expired = || keyspace.peek(&key, 0).is_some_and(|entry| entry.first_due() < now_ms);
    let is_untouched = history.is_untouched_since(since, keyspace.hash_position(&key));
    databases.swaps() != swaps || !is_untouched || is_expired()
}

#[cfg(test)]
#[path = "transaction_tests.rs"]
mod tests;
