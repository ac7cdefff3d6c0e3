//! Arguments of the host's functions, taken as Lua's own functions take theirs.
//!
//! For: strings and numbers, each of which is as good as the other, and the errors for all else. They are counted from 1.
//! Not here: reading them (`stack`).

use std::borrow::Cow;

use super::convert::{NUMBER_BYTES, cut};
use super::format::general;
use super::raise;
use super::stack::{Item, Stack};

/// A string.
///
/// # Errors
/// Here and below: when it is something else.
#[inline]
pub fn text<'s>(stack: &'s Stack<'_>, number: usize) -> mlua::Result<Cow<'s, [u8]>> {
    match stack.get(number - 1) {
        Some(Item::String(text)) => Ok(text.into()),
        Some(Item::Number(value)) => Ok(general(value, 14).as_bytes().to_vec().into()),
        _ => Err(expected(stack, number, "string")),
    }
}

/// A number.
///
/// # Errors
/// See [`text`].
pub fn float(stack: &Stack<'_>, number: usize) -> mlua::Result<f64> {
    stack.number(number - 1).ok_or_else(|| expected(stack, number, "number"))
}

/// The same, cut off as C cuts it.
///
/// # Errors
/// See [`text`].
pub fn integer(stack: &Stack<'_>, number: usize) -> mlua::Result<i64> {
    float(stack, number).map(cut)
}

/// The same, unless it is missing or nil.
///
/// # Errors
/// See [`text`].
pub fn integer_or(stack: &Stack<'_>, number: usize, default: i64) -> mlua::Result<i64> {
    match stack.get(number - 1) {
        None | Some(Item::Nil) => Ok(default),
        Some(_) => integer(stack, number),
    }
}

/// What all of them take at most as texts, bytes.
pub fn bytes_of(stack: &Stack<'_>) -> usize {
    stack.arguments().map(|word| if let Item::String(text) = word { text.len() } else { NUMBER_BYTES }).sum()
}

#[cold]
fn expected(stack: &Stack<'_>, number: usize, wanted: &str) -> mlua::Error {
    let found = stack.get(number - 1).map_or("no value", Item::type_name);
    raise::bad_argument(stack.lua, number, &format!("{wanted} expected, got {found}"))
}
