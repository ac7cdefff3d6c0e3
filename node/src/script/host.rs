//! `redis.call` and `redis.pcall`: a command of a script, as a nested call on the script's partition.
//!
//! For: which commands a script may run on which keys, and the errors that Redis gives else.
//! Not here: how a script comes to it (`invoke`), how much memory it asks for (`room`), conversions (`convert`).

mod room;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::acl::User;
use korum_protocol::command::{CommandId, CommandSpec, Flags, ResolveError, key_positions, resolve};
use korum_protocol::id::Epoch;
use korum_protocol::limits::KEY_BYTES_MAX;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{Args, ProtocolVersion, Reply, ReplyDecoder, ReplyWriter};
use korum_protocol::rope::HELD_BYTES_MIN;
use mlua::Lua;
use smallvec::SmallVec;

use super::arguments::bytes_of;
use super::ceiling::make;
use super::convert::{REPLY_TIMES, bytes_in_lua, push_plain, push_reply};
use super::format::general;
use super::invoke::Host;
use super::stack::{Item, Stack};
use super::watch::Watch;
use crate::acl::log::Denied;
use crate::command::growth::{growth, may_grow};
use crate::command::slate::Slate;
use crate::command::transaction::EFFECT_BYTES_MAX;
use crate::command::{Call, Prospect, Stop, connection, server, stream};
use crate::dispatch::execute;
use crate::store::limit::OUT_OF_MEMORY;
use crate::store::{Keyspace, Source};

const NO_COMMAND: &str = "ERR Please specify at least one argument for this redis lib call";
const NOT_TEXT: &str = "ERR Lua redis lib command arguments must be strings or integers";
const NO_SUCH_COMMAND: &str = "ERR Invalid command passed to redis.acl_check_cmd()";
const UNKNOWN: &str = "ERR Unknown Redis command called from script";
const WRONG_ARITY: &str = "ERR Wrong number of args calling Redis command from script";
const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const EVERYWHERE: &str = "ERR This command is about the keys of all nodes, and a script runs on one of them: run it outside of scripts";
const READ_ONLY: &str = "ERR Write commands are not allowed from read-only scripts.";
const OTHER_SLOT: &str = "ERR Script attempted to access keys that do not hash to the same slot";
const UNDECLARED: &str = "ERR Script attempted to access keys, and was given none: name them in KEYS, so that the script runs where they are";
const KEY_TOO_LONG: &str = "ERR the key is too long; keys have at most 16 MB";
const RIGHTS_CHANGED: &str = "NOPERM The rights of this user have just changed; ask again";
const TOO_MUCH: &str = "ERR the script changes too much at once; split it into smaller ones";

/// Bytes that one script may publish: they wait in memory until it is done.
const PUBLISHED_BYTES_MAX: usize = 16 << 20;
const TOO_MUCH_PUBLISHED: &str = "ERR the script publishes too much at once";

/// What the way from Lua to a command and back takes, about; and each byte of arguments and reply on it.
const CALL: Duration = Duration::from_micros(1);
const BYTE: Duration = Duration::from_nanos(2);

/// Bytes of a usual command or record take no allocation.
pub(super) type Buffer = SmallVec<[u8; 256]>;
type Ranges = SmallVec<[Range<usize>; 8]>;

/// The arguments of a command, as one buffer of so many `bytes`, and where each stands in it.
fn arguments(words: &Stack<'_>, bytes: usize) -> Result<(Buffer, Ranges), &'static str> {
    let mut buffer = Buffer::with_capacity(bytes);
    let mut ranges = Ranges::with_capacity(words.count());
    for word in words.arguments() {
        let start = buffer.len();
        match word {
            Item::String(text) => buffer.extend_from_slice(text),
            Item::Number(number) => buffer.extend_from_slice(general(number, 17).as_bytes()),
            _ => return Err(NOT_TEXT),
        }
        ranges.push(start..buffer.len());
    }
    Ok((buffer, ranges))
}

/// What the client of a call may do; `None` if that is everything.
fn rights_of(call: &Call<'_>) -> Result<Option<Arc<User>>, String> {
    let since = call.names.user();
    if since == Epoch(0) {
        return Ok(None);
    }
    call.scripts.users.load().since(since).cloned().map(Some).ok_or_else(|| RIGHTS_CHANGED.to_owned())
}

/// `redis.acl_check_cmd`: whether the client may run a command; `rights` are `None` if it may run all that there are.
///
/// # Errors
/// With the text of the error when there is no such command.
pub fn may_run(rights: Option<&User>, words: &Stack<'_>) -> Result<bool, &'static str> {
    let (buffer, ranges) = arguments(words, bytes_of(words))?;
    let args = Args::new(&buffer, &ranges);
    if args.is_empty() {
        return Err(NO_COMMAND);
    }
    match resolve(&args) {
        // A container without a subcommand is found too, and so is a command whose keys are missing.
        Ok(spec) | Err(ResolveError::WrongArity(spec)) => {
            Ok(rights.is_none_or(|user| user.rules.check(spec, &args).is_ok()))
        }
        Err(ResolveError::UnknownCommand(_) | ResolveError::UnknownSubcommand(_)) => Err(NO_SUCH_COMMAND),
    }
}

/// The commands of one script that runs.
pub struct Commands<'c, 'a> {
    call: &'c mut Call<'a>,
    watch: &'c Watch,
    /// What it may do; `None`: everything.
    rights: Option<Arc<User>>,
    terms: Terms,
    /// The database that it has chosen.
    database: u8,
    marks_access: bool,
    /// What the interpreter held when it began, and what its call did.
    lua_bytes: usize,
    held_bytes: usize,
    /// Of its request.
    argument_bytes: usize,
    /// Bytes that it has published.
    published: usize,
    /// Bytes by which it has made strings grow; one that it deletes is freed only at its end.
    grown: u64,
}

/// What a script has said of itself, or was told.
#[derive(Clone, Copy)]
pub struct Terms {
    /// The slot of its keys; `None` if it was given none.
    pub slot: Option<u16>,
    /// It may not write.
    pub reads_only: bool,
    /// It may write though memory is used up.
    pub allows_full: bool,
}

impl Host for Commands<'_, '_> {
    fn room_for(&self, lua: &Lua, outside: usize, more: usize) -> mlua::Result<()> {
        self.ask(lua, outside, more)
    }

    fn ran_out(&self, lua: &Lua) {
        self.stop_at_bound(lua);
    }

    fn invoke(&mut self, stack: &Stack<'_>) -> mlua::Result<Result<(), String>> {
        let (lua, watch, bytes) = (stack.lua, self.watch, bytes_of(stack));
        let is_resp3 = watch.is_resp3();
        self.room_for_command(lua, bytes)?;
        let (mut short, ranges) = match arguments(stack, bytes) {
            Ok(arguments) => arguments,
            Err(text) => return Ok(Err(text.to_owned())),
        };
        // A long value among them is kept where it is.
        let (room, mut slate) = (short.capacity(), Slate::default());
        let out = &mut slate.bytes;
        let source = if room < HELD_BYTES_MIN {
            Source::none()
        } else {
            Source::within(std::mem::take(&mut short).into_vec().into(), room)
        };
        let buffer = if room < HELD_BYTES_MIN { &short[..] } else { source.buffer() };
        let version = if is_resp3 { ProtocolVersion::Resp3 } else { ProtocolVersion::Resp2 };
        if let Err(text) = self.run(Args::new(buffer, &ranges), &source, version, out) {
            return Ok(Err(text.into_owned()));
        }
        let size = out.len();
        watch.add_work(CALL + BYTE * u32::try_from(buffer.len() + size).unwrap_or(u32::MAX));
        if self.call.leeway.is_some() {
            self.ask(lua, size, bytes_in_lua(out))?;
        }
        let bytes_max = size.saturating_mul(REPLY_TIMES);
        // An array of RESP3 may have other kinds anywhere, and would be made twice.
        if !(is_resp3 && out.starts_with(b"*")) && make(lua, bytes_max, || push_plain(stack, &mut &out[..]))?
        {
            return Ok(Ok(()));
        }
        stack.clear();
        Ok(match ReplyDecoder::new().decode(&mut std::mem::take(out)) {
            Ok(Some(Reply::Error(text))) => Err(String::from_utf8_lossy(&text).into_owned()),
            Ok(Some(reply)) => Ok(make(lua, bytes_max, || push_reply(stack, &reply, is_resp3))?),
            Ok(None) | Err(_) => Err("ERR the reply is too large for a script".to_owned()),
        })
    }
}

impl<'c, 'a> Commands<'c, 'a> {
    /// For a script that begins now.
    ///
    /// # Errors
    /// With the text of the error reply when its client's user has changed since it asked.
    pub fn new(call: &'c mut Call<'a>, lua: &Lua, watch: &'c Watch, terms: Terms) -> Result<Self, String> {
        let rights = rights_of(call)?;
        watch.ask_as(rights.clone());
        let (marks_access, database) = (call.looks.marks_access, call.names.database());
        let (lua_bytes, held_bytes, argument_bytes) =
            (lua.used_memory(), call.want(0).held, call.args.bytes());
        Ok(Self {
            call,
            watch,
            rights,
            terms,
            database,
            marks_access,
            lua_bytes,
            held_bytes,
            argument_bytes,
            published: 0,
            grown: 0,
        })
    }

    fn run(
        &mut self,
        args: Args<'_>,
        source: &Source,
        version: ProtocolVersion,
        out: &mut BytesMut,
    ) -> Result<(), Stop> {
        if args.is_empty() {
            return Err(NO_COMMAND.into());
        }
        let spec = resolve(&args).map_err(|error| match error {
            ResolveError::WrongArity(_) => WRONG_ARITY,
            ResolveError::UnknownCommand(_) | ResolveError::UnknownSubcommand(_) => UNKNOWN,
        })?;
        if spec.flags.contains(Flags::NOSCRIPT) {
            return Err(NOT_ALLOWED.into());
        }
        if let Some(user) = &self.rights
            && let Err(denial) = user.rules.check(spec, &args)
        {
            let denied = Denied::of(denial, user, "lua", spec, &args);
            // Its client may be connected to another node, and is not known here.
            self.call.scripts.denials.note(denied, String::new(), self.call.now_ms);
            let text = denial.text(&user.name, spec, &args, false);
            return Err(format!("ERR ACL failure in script: {}", String::from_utf8_lossy(&text)).into());
        }
        if matches!(spec.id, CommandId::XRead | CommandId::XReadGroup)
            && stream::may_wait(&args, spec.id == CommandId::XReadGroup)
        {
            let name = String::from_utf8_lossy(&args[0]).into_owned();
            return Err(format!("ERR {name} command is not allowed with BLOCK option from scripts").into());
        }
        if spec.flags.contains(Flags::WRITE) && self.terms.reads_only {
            return Err(READ_ONLY.into());
        }
        // What has begun to write goes on.
        let has_room = !self.call.is_full || self.terms.allows_full || self.call.effects.count() > 0;
        if spec.flags.contains(Flags::DENYOOM) && !has_room {
            return Err(OUT_OF_MEMORY.into());
        }
        let Ok(mut keys) = key_positions(spec, &args) else {
            self.refuse(spec, args, version, out);
            return Ok(());
        };
        let Some(first) = keys.next() else {
            return self.run_keyless(spec, args, version, out).map_err(Into::into);
        };
        let Some(slot) = self.terms.slot else {
            self.call.looks.refused_slot.get_or_insert_with(|| slot_of(&args[first]));
            return Err(UNDECLARED.into());
        };
        let mut keys = std::iter::once(first).chain(keys).map(|at| &args[at]);
        if keys.clone().any(|key| key.len() > KEY_BYTES_MAX) {
            return Err(KEY_TOO_LONG.into());
        }
        if keys.any(|key| slot_of(key) != slot) {
            return Err(OTHER_SLOT.into());
        }
        if !spec.flags.contains(Flags::READONLY) && self.call.effects.rope().len() > EFFECT_BYTES_MAX {
            return Err(TOO_MUCH.into());
        }
        let names = self.call.names.with(self.database);
        let (keyspace, reputation) = (&*self.call.keyspace, &self.call.scripts.reputation);
        let now_ms = self.call.now_ms;
        if may_grow(spec.id, &args) {
            let more = growth(spec.id, &args, &names, keyspace, now_ms);
            if self.grown + more as u64 > self.call.growth_max {
                return Err(OUT_OF_MEMORY.into());
            }
            if !self.terms.allows_full {
                self.call.room_for(more)?;
            }
            self.grown += more as u64;
        }
        let prospect = Prospect {
            spec,
            args: &args,
            names: &names,
            keyspace,
            reputation,
            now_ms,
            is_followed: true,
            reach: self.call.effects.reach,
        };
        self.watch.add_work(prospect.time_nested());
        let mut nested = self.call.nested_apart(args, &names, ReplyWriter::new(out, version));
        nested.source = source;
        if nested.effects.count() == 0 {
            nested.allowance = nested.allowance.in_script();
        }
        nested.leeway.take_if(|_| self.terms.allows_full);
        nested.looks.prepare(spec, self.marks_access);
        execute::run(spec.id, &mut nested);
        self.call.looks.ran(spec.id, out.first() == Some(&b'-'));
        Ok(())
    }

    /// A command whose keys cannot be found says itself what is wrong with its arguments.
    fn refuse(&mut self, spec: &CommandSpec, args: Args<'_>, version: ProtocolVersion, out: &mut BytesMut) {
        let mut nowhere = Keyspace::new(0);
        let names = self.call.names.with(self.database);
        let mut nested = self.call.nested_apart(args, &names, ReplyWriter::new(out, version));
        nested.keyspace = &mut nowhere;
        execute::run(spec.id, &mut nested);
    }

    fn run_keyless(
        &mut self,
        spec: &CommandSpec,
        args: Args<'_>,
        version: ProtocolVersion,
        out: &mut BytesMut,
    ) -> Result<(), &'static str> {
        let mut reply = ReplyWriter::new(out, version);
        match spec.id {
            CommandId::Ping => connection::ping(args, &mut reply),
            CommandId::Echo => reply.bulk(&args[1]),
            // The moment at which the script began, so that it does not change under it.
            CommandId::Time => server::time(args, self.call.now_ms * 1000, &mut reply),
            CommandId::Publish => {
                self.published += args.bytes();
                if self.published > PUBLISHED_BYTES_MAX {
                    return Err(TOO_MUCH_PUBLISHED);
                }
                self.call.effects.notices.publish(&args[1], &args[2]);
                // It goes out when the script is done: nobody has received it yet.
                reply.integer(0);
            }
            // For the rest of the script; its client's choice stays.
            CommandId::Select => match self.call.names.select(&args[1]) {
                Ok(database) => {
                    self.database = database;
                    reply.ok();
                }
                Err(text) => reply.error(&text),
            },
            CommandId::DbSize
            | CommandId::RandomKey
            | CommandId::Keys
            | CommandId::Scan
            | CommandId::FlushDb
            | CommandId::FlushAll
            | CommandId::SwapDb => return Err(EVERYWHERE),
            _ => return Err(NOT_ALLOWED),
        }
        Ok(())
    }
}

/// The text of `redis.error_reply`: a code in front of it, `ERR` unless it brings its own.
#[must_use]
pub fn error_text(given: &[u8]) -> Vec<u8> {
    let text = given.strip_prefix(b"-").unwrap_or(given);
    if text.contains(&b' ') { text.to_vec() } else { [b"ERR ", text].concat() }
}

#[cfg(test)]
mod tests {
    use super::error_text;

    #[test]
    fn an_error_without_a_code_gets_one() {
        for (given, text) in [
            ("My Err", "My Err"),
            ("ERR x", "ERR x"),
            ("-CODE x y", "CODE x y"),
            ("one", "ERR one"),
            ("-one", "ERR one"),
        ] {
            assert_eq!(error_text(given.as_bytes()), text.as_bytes());
        }
    }
}
