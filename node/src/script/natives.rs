//! The functions of this node that the prelude builds the globals of scripts from.
//!
//! For: one table with all of them, and those that are short.
//! Not here: running commands (`host`), libraries like `cjson` (`json` and kin).

use std::rc::Rc;

use mlua::{Function, Lua, LuaString, MultiValue, Table, Value};

use super::digest::hex;
use super::format::general;
use super::stack::{self, Item, Stack};
use super::text::Guard;
use super::vm::{CHUNK_NAME, FUNCTION_CHUNK_NAME};
use super::watch::Watch;
use super::{bits, collector, convert, host, invoke, json, library, msgpack, pack, raise, text};
use crate::command::connection::REDIS_VERSION;

/// Longest text that a script writes to the log at once, bytes. Redis' `LOG_MAX_LEN`.
const LOG_BYTES_MAX: usize = 1024;
/// So many numbers, or strings of so many bytes, are sorted without a look at the clock.
const SORTED_ITEMS_MAX: usize = 256;
const SORTED_BYTES_MAX: usize = 100;

/// The table that the prelude is given.
///
/// # Errors
/// When there is no memory for it.
pub fn natives(lua: &Lua, watch: &Rc<Watch>) -> mlua::Result<Table> {
    let host = lua.create_table()?;
    let (guard, watched) = (Rc::new(Guard::default()), Rc::clone(watch));
    host.raw_set("text", text::functions(lua, watch, &guard)?)?;
    let set_guard = move |_: &Lua, (call, index): (Function, Function)| {
        guard.set(call, index);
        Ok(())
    };
    host.raw_set("set_guard", collector::function(lua, set_guard)?)?;
    host.raw_set("look", collector::function(lua, move |lua, ()| watched.look(lua))?)?;
    let watched = Rc::clone(watch);
    // Not by `function`: it runs inside a collection.
    let collected = lua.create_function(move |lua, ()| {
        watched.note_collection(lua);
        Ok(())
    })?;
    host.raw_set("collected", collected)?;
    let resumes = collector::function(lua, |_, ()| {
        collector::note_coroutine();
        Ok(())
    })?;
    host.raw_set("resumes", resumes)?;
    let ran_out = collector::function(lua, |lua, ()| {
        invoke::ran_out(lua);
        Ok(())
    })?;
    host.raw_set("ran_out", ran_out)?;
    host.raw_set("no_memory", raise::NO_MEMORY)?;
    let lower = |lua: &Lua, text: LuaString| lua.create_string(text.as_bytes().to_ascii_lowercase());
    host.raw_set("lower", collector::function(lua, lower)?)?;
    let is_name = |_: &Lua, text: LuaString| Ok(library::is_name(&text.as_bytes()));
    host.raw_set("is_name", collector::function(lua, is_name)?)?;
    host.raw_set("bad_name", library::BAD_NAME)?;
    host.raw_set("call", stack::function(lua, invoke::call)?)?;
    host.raw_set("pcall", stack::function(lua, invoke::pcall)?)?;
    let asked = Rc::clone(watch);
    let acl = move |stack: &Stack<'_>| {
        let may_run = host::may_run(asked.rights().as_deref(), stack);
        stack.push(Item::Boolean(may_run.map_err(|text| raise::reply(text.to_owned()))?))
    };
    host.raw_set("acl_check_cmd", stack::function(lua, acl)?)?;
    host.raw_set("set_repl", collector::function(lua, |_, words: MultiValue| set_repl(&words))?)?;
    host.raw_set("version", REDIS_VERSION)?;
    let numbers = REDIS_VERSION.split('.').filter_map(|part| part.parse::<i64>().ok());
    host.raw_set("version_number", numbers.fold(0, |number, part| number << 8 | part))?;
    host.raw_set("null", Value::NULL)?;
    let told = Rc::clone(watch);
    let setresp = move |_: &Lua, words: MultiValue| {
        let version = match words.front() {
            _ if words.len() != 1 => return Err(raise::plain("redis.setresp() requires one argument.")),
            Some(Value::Integer(version @ 2..=3)) => *version,
            _ => return Err(raise::plain("RESP version must be 2 or 3.")),
        };
        told.set_resp3(version == 3);
        Ok(())
    };
    host.raw_set("setresp", collector::function(lua, setresp)?)?;
    let error_text = |lua: &Lua, text: LuaString| lua.create_string(host::error_text(&text.as_bytes()));
    host.raw_set("error_text", collector::function(lua, error_text)?)?;
    let sha1hex = |_: &Lua, words: MultiValue| match (words.front(), words.len()) {
        (Some(Value::String(text)), 1) => Ok(hex(&super::digest(&text.as_bytes()))),
        (Some(Value::Integer(number)), 1) => Ok(hex(&super::digest(general(*number as f64, 14).as_bytes()))),
        (Some(Value::Number(number)), 1) => Ok(hex(&super::digest(general(*number, 14).as_bytes()))),
        // As Redis, which sees no text there.
        (Some(_), 1) => Ok(hex(&super::digest(b""))),
        _ => Err(raise::plain("wrong number of arguments")),
    };
    host.raw_set("sha1hex", collector::function(lua, sha1hex)?)?;
    host.raw_set("log", collector::function(lua, |_, words: MultiValue| log(&words))?)?;
    let raised = |_: &Lua, problem: Value| {
        Ok(match problem {
            Value::Error(error) => {
                let (text, kind) = raise::read(&error);
                (Some(text), kind.name())
            }
            _ => (None, raise::Kind::Text.name()),
        })
    };
    host.raw_set("raised", collector::function(lua, raised)?)?;
    host.raw_set("line", collector::function(lua, |lua, ()| Ok(line(lua)))?)?;
    let drawn = Rc::clone(watch);
    let draw = move |stack: &Stack<'_>| {
        stack.push(Item::Number(random(&drawn, stack).map_err(|problem| raise::at(stack.lua, problem))?))
    };
    host.raw_set("random", stack::function(lua, draw)?)?;
    let seeded = Rc::clone(watch);
    host.raw_set(
        "randomseed",
        collector::function(lua, move |_, number: f64| {
            seeded.seed(number as i64);
            Ok(())
        })?,
    )?;
    host.raw_set("appending", collector::function(lua, stack::appending)?)?;
    host.raw_set(
        "sorts_quickly",
        stack::function(lua, |stack| stack.push(Item::Boolean(sorts_quickly(stack)?)))?,
    )?;
    host.raw_set("cjson", json::functions(lua, watch)?)?;
    host.raw_set("cmsgpack", msgpack::functions(lua, watch)?)?;
    host.raw_set("struct", pack::functions(lua)?)?;
    host.raw_set("bit", bits::functions(lua)?)?;
    Ok(host)
}

/// Does Lua's own function sort the argument in some milliseconds at worst, and without an error?
fn sorts_quickly(stack: &Stack<'_>) -> mlua::Result<bool> {
    let Some(Item::Table(list)) = stack.get(0) else { return Ok(false) };
    let (length, mut numbers, mut strings) = (list.length(), 0, 0);
    if length > SORTED_ITEMS_MAX {
        return Ok(false);
    }
    for number in 1..=length {
        list.item(number, |item| {
            numbers += usize::from(matches!(item, Item::Number(number) if !number.is_nan()));
            strings += usize::from(matches!(item, Item::String(text) if text.len() <= SORTED_BYTES_MAX));
            mlua::Result::Ok(())
        })?;
    }
    Ok(numbers.max(strings) == length)
}

/// `redis.set_repl(flags)`: all effects are replicated, whatever a script asks for.
fn set_repl(words: &MultiValue) -> mlua::Result<()> {
    let flags = match words.front() {
        _ if words.len() != 1 => return Err(raise::plain("redis.set_repl() requires two arguments.")),
        Some(Value::Integer(flags)) => *flags,
        Some(Value::Number(flags)) => convert::cut(*flags),
        _ => 0,
    };
    if (0..=3).contains(&flags) {
        return Ok(());
    }
    Err(raise::plain("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."))
}

/// `redis.log(level, word, …)`
fn log(words: &MultiValue) -> mlua::Result<()> {
    if words.len() < 2 {
        return Err(raise::plain("redis.log() requires two arguments or more."));
    }
    let Some(Value::Integer(level)) = words.front() else {
        return Err(raise::plain("First argument must be a number (log level)."));
    };
    let text = log_text(words.iter().skip(1).map(|word| word.to_string().unwrap_or_default()));
    match level {
        0 | 1 => tracing::debug!(%text, "a script says"),
        2 => tracing::info!(%text, "a script says"),
        3 => tracing::warn!(%text, "a script says"),
        _ => return Err(raise::plain("Invalid log level.")),
    }
    Ok(())
}

/// The words of a script as one text, short enough for the log.
fn log_text(words: impl Iterator<Item = String>) -> String {
    let mut bytes = 0;
    let shown = words.take_while(|word| {
        let before = bytes;
        bytes += word.len() + 1;
        before <= LOG_BYTES_MAX
    });
    let mut text = shown.collect::<Vec<_>>().join(" ");
    text.truncate(text.floor_char_boundary(LOG_BYTES_MAX));
    text
}

/// The line at which the script stands, in its innermost function.
fn line(lua: &Lua) -> Option<usize> {
    for level in 1.. {
        let found = lua.inspect_stack(level, |frame| {
            let source = frame.source().source;
            let is_script =
                source.is_some_and(|source| source == CHUNK_NAME || source == FUNCTION_CHUNK_NAME);
            frame.current_line().filter(|_| is_script)
        });
        if let Some(line) = found? {
            return Some(line);
        }
    }
    None
}

/// `math.random`.
fn random(watch: &Watch, bounds: &Stack<'_>) -> Result<f64, &'static str> {
    let drawn = watch.random();
    let (low, high) = match bounds.count() {
        0 => return Ok(drawn),
        1 => (Some(1.0), bounds.number(0)),
        2 => (bounds.number(0), bounds.number(1)),
        _ => return Err("wrong number of arguments"),
    };
    match (low, high) {
        (Some(low), Some(high)) if low <= high => Ok((drawn * (high - low + 1.0)).floor() + low),
        (Some(_), Some(_)) => Err("bad argument #1 to 'random' (interval is empty)"),
        _ => Err("bad argument #1 to 'random' (number expected)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_script_writes_to_the_log_is_cut() {
        assert_eq!(log_text(["two".to_owned(), "words".to_owned()].into_iter()), "two words");
        let text = log_text(["x".to_owned(), "\u{e4}".repeat(1_000_000)].into_iter());
        assert_eq!(text.len(), LOG_BYTES_MAX);
        assert_eq!(log_text(std::iter::repeat("word".to_owned())).len(), LOG_BYTES_MAX);
        let text = log_text(std::iter::once("\u{20ac}".repeat(1_000_000)));
        assert_eq!(text.len(), LOG_BYTES_MAX / 3 * 3);
    }
}
