//! Scripts on the partition of their keys: `KORUM EVAL`, and `EVAL` as a part of a transaction.
//!
//! For: reading the arguments and running the script, also one without keys; finding a source that an earlier command of
//! the transaction has brought along; what nodes ask each other of scripts.
//! Not here: the interpreter (`script`), where a script runs (`dispatch::scripts`).

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use korum_protocol::command::{CommandId, resolve};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{Args, ReplyWriter};

use super::args::{NOT_AN_INTEGER, integer};
use super::unit::Unit;
use super::{Call, SYNTAX_ERROR};
use crate::script::digest::{digest_again, parse_hex};
use crate::script::{Digest, Scripts, digest, vm};

/// The answer to a digest that nobody knows.
pub const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The number of keys in `EVAL script numkeys …`.
///
/// # Errors
/// With Redis' text if it is none, or more than there are arguments.
pub fn count_keys(args: &Args<'_>) -> Result<usize, &'static str> {
    let count = integer(&args[2]).map_err(|_| NOT_AN_INTEGER)?;
    let count = usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")?;
    if count > args.len() - 3 {
        return Err("ERR Number of keys can't be greater than number of args");
    }
    Ok(count)
}

/// `KORUM EVAL slot digest script numkeys key … argument …`
pub fn eval(call: &mut Call<'_>) {
    run_internal(call, false);
}

/// `KORUM EVAL-RO slot digest script numkeys key … argument …`
pub fn eval_ro(call: &mut Call<'_>) {
    run_internal(call, true);
}

/// Does such a request only name its script (`dispatch::brief`)?
#[must_use]
pub fn is_left_out(named: &Digest, source: &[u8]) -> bool {
    static OF_NOTHING: LazyLock<Digest> = LazyLock::new(|| digest(b""));
    source.is_empty() && *named != *OF_NOTHING
}

fn run_internal(call: &mut Call<'_>, reads_only: bool) {
    let args = call.args;
    let slot = std::str::from_utf8(&args[2]).ok().and_then(|slot| slot.parse().ok());
    let (Some(slot), Some(digest)) = (slot, parse_hex(&args[3])) else {
        return call.reply.error(SYNTAX_ERROR);
    };
    // As in `EVAL script numkeys …`.
    let count = match count_keys(&args.tail(3)) {
        Ok(count) => count,
        Err(text) => return call.reply.error(text),
    };
    let (keys, arguments) = (args.part(6, 6 + count), args.tail(6 + count));
    let known = is_left_out(&digest, &args[4]).then(|| call.scripts.get(&digest));
    let source = match &known {
        Some(Some(source)) => source,
        Some(None) => return call.reply.error(NO_SCRIPT),
        None => &args[4],
    };
    let script = vm::Script { digest, source, keys, arguments, slot: Some(slot), reads_only };
    vm::run(call, &script);
}

/// The sources that the commands of a transaction bring along, for its later calls of the same scripts, which only name them:
/// a node may forget a script at any moment.
pub(super) struct Brought<'a> {
    unit: Unit<'a>,
    /// Each with the first command that has it; found when one is missed.
    sources: OnceCell<BTreeMap<Digest, (usize, &'a [u8])>>,
}

impl<'a> Brought<'a> {
    pub(super) fn by(unit: Unit<'a>) -> Self {
        Self { unit, sources: OnceCell::new() }
    }

    /// The source of a script, if a command before this one has it.
    pub(super) fn before(&self, command: usize, named: &Digest) -> Option<&'a [u8]> {
        let sources = self.sources.get_or_init(|| {
            let mut sources = BTreeMap::new();
            for (number, args) in self.unit.commands().enumerate() {
                if resolve(&args).is_ok_and(|spec| matches!(spec.id, CommandId::Eval | CommandId::EvalRo))
                    && let Some(source) = args.get(1)
                {
                    sources.entry(digest_again(source)).or_insert((number, source));
                }
            }
            sources
        });
        sources.get(named).filter(|(first, _)| *first < command).map(|(_, source)| *source)
    }
}

/// `EVAL`, `EVALSHA` and their forms that only read, in a transaction or without keys.
pub fn nested(call: &mut Call<'_>, id: CommandId) {
    nested_with(call, id, |_| None);
}

/// The same, of one without keys. If it reaches for a key all the same, it leaves neither answer nor message, and is to run
/// anew on the slot that this gives.
pub fn try_without_keys(call: &mut Call<'_>, id: CommandId) -> Option<u16> {
    let start = call.reply.mark();
    call.looks.refused_slot = None;
    nested(call, id);
    let slot = call.looks.refused_slot.take()?;
    call.reply.take_back(start);
    call.effects.notices.clear();
    Some(slot)
}

/// As [`nested`], where `brought` may have a script that the node does not know.
pub(super) fn nested_with<'s>(
    call: &mut Call<'_>,
    id: CommandId,
    brought: impl Fn(&Digest) -> Option<&'s [u8]>,
) {
    let args = call.args;
    let is_known = matches!(id, CommandId::EvalSha | CommandId::EvalShaRo);
    let reads_only = matches!(id, CommandId::EvalRo | CommandId::EvalShaRo);
    let count = match count_keys(&args) {
        Ok(count) => count,
        Err(text) => return call.reply.error(text),
    };
    let found;
    let (digest, source) = if is_known {
        let Some(digest) = parse_hex(&args[1]) else { return call.reply.error(NO_SCRIPT) };
        found = call.scripts.get(&digest);
        let Some(source) = found.as_deref().or_else(|| brought(&digest)) else {
            return call.reply.error(NO_SCRIPT);
        };
        (digest, source)
    } else {
        (digest_again(&args[1]), &args[1])
    };
    let (keys, arguments) = (args.part(3, 3 + count), args.tail(3 + count));
    let slot = keys.get(0).map(slot_of);
    vm::run(call, &vm::Script { digest, source, keys, arguments, slot, reads_only });
}

/// `KORUM SCRIPT GET digest | EXISTS digest … | LOAD script | FLUSH`: what nodes ask each other. `DOUBT`: what is known
/// of functions is outdated.
pub fn answer_peer(args: &Args<'_>, scripts: &Scripts, reply: &mut ReplyWriter<'_>) {
    let known = |at: usize| parse_hex(&args[at]).is_some_and(|digest| scripts.knows(&digest));
    match (args.get(2).map(<[u8]>::to_ascii_uppercase).as_deref(), args.get(3)) {
        (Some(b"GET"), Some(name)) => match parse_hex(name).and_then(|digest| scripts.get(&digest)) {
            Some(source) => reply.bulk(&source),
            None => reply.null(),
        },
        (Some(b"EXISTS"), Some(_)) => {
            reply.array(args.len() - 3);
            (3..args.len()).for_each(|at| reply.integer(i64::from(known(at))));
        }
        (Some(b"LOAD"), Some(source)) => {
            scripts.load(digest(source), source);
            reply.ok();
        }
        (Some(b"FLUSH"), None) => {
            scripts.flush();
            reply.ok();
        }
        (Some(b"DOUBT"), None) => {
            scripts.functions.doubt();
            reply.ok();
        }
        _ => reply.error(SYNTAX_ERROR),
    }
}
