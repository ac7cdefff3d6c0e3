//! `bit`: operations on the bits of numbers, as in Lua BitOp.
//!
//! For: numbers as 32 bits with a sign, whatever they are; the rest is a line each.

use mlua::{Lua, Table};

use super::raise;
use super::stack::{self, Item, Stack};

/// The functions.
pub fn functions(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let one = |name: &str, operation: fn(i32) -> i32| {
        let work = move |stack: &Stack<'_>| answer(stack, operation(number(stack, 0)?));
        table.raw_set(name, stack::function(lua, work)?)
    };
    one("tobit", |x| x)?;
    one("bnot", |x| !x)?;
    one("bswap", i32::swap_bytes)?;
    let many = |name: &str, operation: fn(i32, i32) -> i32| {
        let work = move |stack: &Stack<'_>| {
            let with = |sum, at| number(stack, at).map(|number| operation(sum, number));
            answer(stack, (1..stack.count()).try_fold(number(stack, 0)?, with)?)
        };
        table.raw_set(name, stack::function(lua, work)?)
    };
    many("band", |x, y| x & y)?;
    many("bor", |x, y| x | y)?;
    many("bxor", |x, y| x ^ y)?;
    let shift = |name: &str, operation: fn(i32, u32) -> i32| {
        let work = move |stack: &Stack<'_>| {
            answer(stack, operation(number(stack, 0)?, number(stack, 1)?.cast_unsigned() & 31))
        };
        table.raw_set(name, stack::function(lua, work)?)
    };
    shift("lshift", |x, n| (x.cast_unsigned() << n).cast_signed())?;
    shift("rshift", |x, n| (x.cast_unsigned() >> n).cast_signed())?;
    shift("arshift", |x, n| x >> n)?;
    shift("rol", i32::rotate_left)?;
    shift("ror", i32::rotate_right)?;
    table.raw_set("tohex", stack::function(lua, to_hex)?)?;
    Ok(table)
}

fn to_hex(stack: &Stack<'_>) -> mlua::Result<()> {
    let (value, digits) = (number(stack, 0)?, if stack.count() > 1 { number(stack, 1)? } else { 8 });
    let count = digits.unsigned_abs().min(8) as usize;
    let text = if digits < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    stack.push(Item::String(&text.as_bytes()[8 - count..]))
}

fn answer(stack: &Stack<'_>, result: i32) -> mlua::Result<()> {
    stack.push(Item::Number(result.into()))
}

/// An argument, modulo 2^32, rounded to even: the low bits of a sum that leaves no room for a fraction.
fn number(stack: &Stack<'_>, at: usize) -> mlua::Result<i32> {
    let no_number = || raise::at(stack.lua, "bad argument to a function of bit (number expected)");
    Ok(((stack.number(at).ok_or_else(no_number)? + 6_755_399_441_055_744.0).to_bits() as u32).cast_signed())
}
