//! Functions of `string` that could take for ever, as scripts see them.
//!
//! For: `find match gmatch gsub rep`, with the results and errors of Lua 5.1, in bounded time and memory.
//! Not here: matching (`pattern`), the other functions of `string`, which are Lua's own: each takes a time that grows
//! with its arguments.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use mlua::{Function, Lua, Table, Value};

use super::ceiling::MEMORY_MAX;
use super::format::general;
use super::invoke::{room_for, room_for_text};
use super::pattern::{Capture, Length, Matcher, Problem};
use super::stack::{self, Item, Stack};
use super::watch::Watch;
use super::{arguments, raise};

/// Characters that make a text a pattern.
const SPECIAL: &[u8] = b"^$*+?.([%-";

/// What the prelude gives the host to call functions of a script by: what they raise comes through as it is.
#[derive(Default)]
pub struct Guard(OnceCell<(Value, Value)>);

impl Guard {
    /// Takes one that calls a function as `pcall` does, and one that indexes a table.
    pub fn set(&self, call: Function, index: Function) {
        self.0.get_or_init(|| (Value::Function(call), Value::Function(index)));
    }

    /// Pushes the first result of a function: `push` pushes that, and so many arguments as it says.
    fn call(&self, stack: &Stack<'_>, push: impl FnOnce() -> mlua::Result<usize>) -> mlua::Result<()> {
        stack.push_held(&self.0.get().ok_or_else(raise::thrown)?.0)?;
        if stack.call(1 + push()?)? { Ok(()) } else { Err(raise::thrown()) }
    }

    /// Shows the value of a key.
    fn index(
        &self,
        stack: &Stack<'_>,
        table: stack::Table<'_>,
        key: Item<'_>,
        read: impl FnOnce(Item<'_>) -> mlua::Result<()>,
    ) -> mlua::Result<()> {
        if !table.has_metatable()? {
            return table.field(key, read);
        }
        self.call(stack, || {
            stack.push_held(&self.0.get().ok_or_else(raise::thrown)?.1)?;
            stack.push(Item::Table(table))?;
            stack.push(key).map(|()| 2)
        })?;
        stack.pop(read)
    }
}

/// The functions.
pub fn functions(lua: &Lua, watch: &Rc<Watch>, guard: &Rc<Guard>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, is_find) in [("find", true), ("match", false)] {
        let watch = Rc::clone(watch);
        table.raw_set(name, stack::function(lua, move |stack| search(stack, &watch, is_find))?)?;
    }
    let watched = Rc::clone(watch);
    table.raw_set("gmatch", stack::function(lua, move |stack| gmatch(stack, &watched))?)?;
    let (watched, guard) = (Rc::clone(watch), Rc::clone(guard));
    table.raw_set("gsub", stack::function(lua, move |stack| gsub(stack, &watched, &guard))?)?;
    table.raw_set("rep", stack::function(lua, rep)?)?;
    Ok(table)
}

/// Bytes of a result between two looks at the clock.
const LOOK_BYTES: usize = 1 << 20;

/// A matcher that looks at the clock, and what the clock has said.
fn matcher<'t>(
    lua: &'t Lua,
    watch: &'t Watch,
    text: &'t [u8],
    pattern: &'t [u8],
    stop: &'t Cell<Option<mlua::Error>>,
) -> Matcher<'t, impl FnMut() -> bool + 't> {
    Matcher::new(text, pattern, move || match watch.look(lua) {
        Ok(()) => true,
        Err(error) => {
            stop.set(Some(error));
            false
        }
    })
}

fn error_of(lua: &Lua, problem: Problem, stop: &Cell<Option<mlua::Error>>) -> mlua::Error {
    match problem {
        Problem::Pattern(text) => raise::at(lua, text),
        Problem::Stopped => stop.take().unwrap_or_else(|| raise::plain("the script was stopped")),
    }
}

/// A capture as a value.
fn item_of(text: &[u8], capture: Capture) -> Item<'_> {
    match capture.length {
        Length::Bytes(length) => Item::String(&text[capture.start..capture.start + length]),
        Length::Position | Length::Open => Item::Number((capture.start + 1) as f64),
    }
}

/// Pushes the captures of the last match, and tells how many they are; of one without any the whole, if `or_whole`.
fn push_captures<G: FnMut() -> bool>(
    stack: &Stack<'_>,
    text: &[u8],
    matcher: &Matcher<'_, G>,
    (start, end): (usize, usize),
    or_whole: bool,
) -> mlua::Result<usize> {
    let count = matcher.count().max(or_whole.into());
    for number in 0..count {
        let capture = matcher.capture(number, start, end).map_err(|why| raise::at(stack.lua, why))?;
        stack.push(item_of(text, capture))?;
    }
    Ok(count)
}

/// A pattern without the `^` in front of it, and whether it had one.
fn anchored(pattern: &[u8]) -> (&[u8], bool) {
    match pattern.strip_prefix(b"^") {
        Some(rest) => (rest, true),
        None => (pattern, false),
    }
}

/// `string.find(text, pattern, from, plain)`, `string.match(text, pattern, from)`
fn search(stack: &Stack<'_>, watch: &Watch, is_find: bool) -> mlua::Result<()> {
    let (text, pattern) = (arguments::text(stack, 1)?, arguments::text(stack, 2)?);
    let from = arguments::integer_or(stack, 3, 1)?;
    let from = if from < 0 { from.saturating_add(text.len() as i64 + 1) } else { from };
    let from = usize::try_from(from.saturating_sub(1)).unwrap_or(0).min(text.len());
    let is_plain = || {
        let asks = stack.get(3).is_some_and(|plain| !matches!(plain, Item::Nil | Item::Boolean(false)));
        asks || !pattern.iter().take_while(|&&byte| byte != 0).any(|byte| SPECIAL.contains(byte))
    };
    let push_place = |start: usize, end: usize| {
        stack.push(Item::Number((start + 1) as f64))?;
        stack.push(Item::Number(end as f64))
    };
    if is_find && is_plain() {
        return match memchr::memmem::find(&text[from..], &pattern) {
            Some(at) => push_place(from + at, from + at + pattern.len()),
            None => stack.push(Item::Nil),
        };
    }
    let stop = Cell::new(None);
    let (rest, is_anchored) = anchored(&pattern);
    let mut matcher = matcher(stack.lua, watch, &text, rest, &stop);
    let found = matcher.find(from, is_anchored).map_err(|problem| error_of(stack.lua, problem, &stop))?;
    let Some((start, end)) = found else { return stack.push(Item::Nil) };
    if is_find {
        push_place(start, end)?;
    }
    push_captures(stack, &text, &matcher, (start, end), !is_find).map(drop)
}

/// `string.gmatch(text, pattern)`
fn gmatch(stack: &Stack<'_>, watch: &Rc<Watch>) -> mlua::Result<()> {
    let (text, pattern) = (arguments::text(stack, 1)?, arguments::text(stack, 2)?);
    let (watch, next) = (Rc::clone(watch), Cell::new(0));
    stack.push_closure([Item::String(&text), Item::String(&pattern)], move |stack| {
        let (text, pattern, stop) = (arguments::text(stack, 1)?, arguments::text(stack, 2)?, Cell::new(None));
        let mut matcher = matcher(stack.lua, &watch, &text, &pattern, &stop);
        let found = matcher.find(next.get(), false).map_err(|problem| error_of(stack.lua, problem, &stop))?;
        let Some((start, end)) = found else { return Ok(()) };
        next.set(end + usize::from(end == start));
        push_captures(stack, &text, &matcher, (start, end), true).map(drop)
    })
}

/// `string.gsub(text, pattern, replacement, most)`
fn gsub(stack: &Stack<'_>, watch: &Watch, guard: &Guard) -> mlua::Result<()> {
    let (lua, text, pattern) = (stack.lua, arguments::text(stack, 1)?, arguments::text(stack, 2)?);
    // As C cuts it.
    let most = arguments::integer_or(stack, 4, text.len() as i64 + 1)? as i32;
    let replacement = match stack.get(2) {
        Some(Item::String(_) | Item::Number(_)) => Replacement::Text(arguments::text(stack, 3)?),
        Some(Item::Table(table)) => Replacement::Table(table),
        Some(function @ Item::Function(_)) => Replacement::Function(function),
        _ => return Err(raise::bad_argument(lua, 3, "string/function/table expected")),
    };
    let (rest, is_anchored) = anchored(&pattern);
    let stop = Cell::new(None);
    let mut matcher = matcher(lua, watch, &text, rest, &stop);
    let (mut out, mut at, mut count) = (Vec::with_capacity(text.len()), 0, 0);
    let mut looked = 0;
    while count < most {
        // Long replacements take time, too.
        if out.len() - looked > LOOK_BYTES {
            looked = out.len();
            watch.look(lua)?;
        }
        let end = matcher.match_at(at).map_err(|problem| error_of(lua, problem, &stop))?;
        if let Some(end) = end {
            count += 1;
            let refuse = |why| raise::at(lua, why);
            let put = |new: Item<'_>| put_replacement(lua, new, &text[at..end], &mut out);
            match &replacement {
                Replacement::Text(new) => {
                    expand(new, &text, &matcher, (at, end), &mut out).map_err(refuse)?
                }
                Replacement::Table(table) => {
                    let key = item_of(&text, matcher.capture(0, at, end).map_err(refuse)?);
                    guard.index(stack, *table, key, put)?;
                }
                Replacement::Function(function) => {
                    guard.call(stack, || {
                        stack.push(*function)?;
                        push_captures(stack, &text, &matcher, (at, end), true)
                    })?;
                    stack.pop(put)?;
                }
            }
        }
        match end {
            Some(end) if end > at => at = end,
            _ if at < text.len() => {
                let next = if is_anchored { Ok(at + 1) } else { matcher.skip(at + 1) };
                let next = next.map_err(|problem| error_of(lua, problem, &stop))?;
                out.extend_from_slice(&text[at..next]);
                at = next;
            }
            _ => break,
        }
        if out.len() > MEMORY_MAX {
            return Err(raise::no_memory());
        }
        room_for_text(lua, &out)?;
        if is_anchored {
            break;
        }
    }
    out.extend_from_slice(&text[at..]);
    stack.push(Item::String(&out))?;
    stack.push(Item::Number(count.into()))
}

enum Replacement<'s> {
    Text(Cow<'s, [u8]>),
    Table(stack::Table<'s>),
    Function(Item<'s>),
}

/// Appends what a table or a function gave for what was `matched`.
fn put_replacement(lua: &Lua, new: Item<'_>, matched: &[u8], out: &mut Vec<u8>) -> mlua::Result<()> {
    match new {
        Item::Nil | Item::Boolean(false) => out.extend_from_slice(matched),
        Item::String(new) => out.extend_from_slice(new),
        Item::Number(new) => out.extend_from_slice(general(new, 14).as_bytes()),
        other => return Err(raise::at(lua, format!("invalid replacement value (a {})", other.type_name()))),
    }
    Ok(())
}

/// Appends a replacement with its `%1` and kin.
fn expand<G: FnMut() -> bool>(
    news: &[u8],
    text: &[u8],
    matcher: &Matcher<'_, G>,
    (start, end): (usize, usize),
    out: &mut Vec<u8>,
) -> Result<(), &'static str> {
    let mut at = 0;
    while at < news.len() {
        let plain = memchr::memchr(b'%', &news[at..]).unwrap_or(news.len() - at);
        out.extend_from_slice(&news[at..at + plain]);
        at += plain;
        if at < news.len() {
            at += 1;
            match news.get(at).copied().unwrap_or(0) {
                b'0' => out.extend_from_slice(&text[start..end]),
                digit @ b'1'..=b'9' => {
                    let part = matcher.capture(usize::from(digit - b'1'), start, end)?;
                    match part.length {
                        Length::Bytes(length) => {
                            out.extend_from_slice(&text[part.start..part.start + length])
                        }
                        Length::Position | Length::Open => {
                            out.extend_from_slice((part.start + 1).to_string().as_bytes());
                        }
                    }
                }
                other => out.push(other),
            }
            // One replacement may name a long capture any number of times.
            if out.len() > MEMORY_MAX {
                return Ok(());
            }
        }
        at += 1;
    }
    Ok(())
}

/// `string.rep(text, count)`
fn rep(stack: &Stack<'_>) -> mlua::Result<()> {
    let text = arguments::text(stack, 1)?;
    // As C cuts it.
    let count = usize::try_from(arguments::integer(stack, 2)? as i32).unwrap_or(0);
    if text.len().saturating_mul(count) > MEMORY_MAX {
        return Err(raise::no_memory());
    }
    // It is made here, and copied into the interpreter.
    room_for(stack.lua, 0, 2 * text.len() * count)?;
    stack.push(Item::String(&text.repeat(count)))
}

#[cfg(test)]
#[path = "text_tests.rs"]
mod tests;
