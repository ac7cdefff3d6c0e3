//! `cmsgpack`: MessagePack for scripts, as lua-cmsgpack writes and reads it.
//!
//! For: packing values, and unpacking one, some or all of a string, bounded in depth.

use std::rc::Rc;

use bytes::{Buf, BufMut};
use mlua::{Lua, Table};

use super::ceiling::{self, VALUE_BYTES};
use super::convert::{item_number, whole};
use super::invoke::room_for_text;
use super::stack::{self, Item, Stack};
use super::watch::Watch;
use super::{arguments, raise};

/// Tables nested deeper than this are packed as nil.
const PACKED_DEPTH_MAX: usize = 16;
/// How deep what is unpacked may nest.
const UNPACKED_DEPTH_MAX: usize = 128;
/// Values between two looks at the clock.
const VALUES: usize = 4096;
/// Bytes of what is packed.
const PACKED_BYTES_MAX: usize = 64 << 20;
/// Room that it has at first, bytes.
const FIRST_BYTES: usize = 256;

/// Values that one call gives: they stand on the stack.
const VALUES_MAX: usize = 4096;

const MISSING: &str = "Missing bytes in input.";
const BAD: &str = "Bad data format in input.";

/// The functions.
pub fn functions(lua: &Lua, watch: &Rc<Watch>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let watched = Rc::clone(watch);
    table.raw_set("pack", stack::function(lua, move |stack| pack(stack, &watched))?)?;
    table.raw_set("unpack", stack::function(lua, |stack| unpack_some(stack, usize::MAX, 0, false))?)?;
    let one = |stack: &Stack<'_>| unpack_some(stack, 1, arguments::integer_or(stack, 2, 0)?, true);
    table.raw_set("unpack_one", stack::function(lua, one)?)?;
    let some = |stack: &Stack<'_>| {
        let limit = usize::try_from(arguments::integer(stack, 2)?).unwrap_or(0);
        let offset = arguments::integer_or(stack, 3, 0)?;
        // No limit and no offset: as `unpack`.
        let is_all = limit == 0 && offset == 0;
        unpack_some(stack, if is_all { usize::MAX } else { limit }, offset, !is_all)
    };
    table.raw_set("unpack_limit", stack::function(lua, some)?)?;
    Ok(table)
}

fn pack(stack: &Stack<'_>, watch: &Watch) -> mlua::Result<()> {
    let lua = stack.lua;
    if stack.count() == 0 {
        return Err(raise::at(lua, "bad argument #0 to 'pack' (MessagePack pack needs input.)"));
    }
    let mut packer = Packer { lua, watch, out: Vec::with_capacity(FIRST_BYTES), values: 0 };
    stack.arguments().try_for_each(|value| packer.pack(value, 0))?;
    if packer.out.len() > PACKED_BYTES_MAX {
        return Err(raise::at(lua, "the packed string is too long"));
    }
    stack.push(Item::String(&packer.out))
}

struct Packer<'l> {
    lua: &'l Lua,
    watch: &'l Watch,
    out: Vec<u8>,
    values: usize,
}

impl Packer<'_> {
    fn pack(&mut self, value: Item<'_>, depth: usize) -> mlua::Result<()> {
        self.values += 1;
        if self.values.is_multiple_of(VALUES) {
            self.watch.look(self.lua)?;
        }
        room_for_text(self.lua, &self.out)?;
        let out = &mut self.out;
        if out.len() > PACKED_BYTES_MAX {
            return Ok(());
        }
        match value {
            Item::Boolean(value) => out.push(if value { 0xC3 } else { 0xC2 }),
            Item::Number(number) => pack_number(number, out),
            Item::String(text) => {
                put_length(text.len(), 0xA0, 32, [Some(0xD9), Some(0xDA), Some(0xDB)], out);
                out.extend_from_slice(text);
            }
            Item::Table(table) if depth < PACKED_DEPTH_MAX => return self.pack_table(table, depth + 1),
            _ => out.push(0xC0),
        }
        Ok(())
    }

    fn pack_table(&mut self, table: stack::Table<'_>, depth: usize) -> mlua::Result<()> {
        let (mut count, mut most) = (0, Some(0));
        table.each(|key, _| {
            (count, most) = (count + 1, most.zip(item_number(key)).map(|(most, number)| number.max(most)));
            mlua::Result::Ok(true)
        })?;
        if most == Some(count) {
            put_length(count, 0x90, 16, [None, Some(0xDC), Some(0xDD)], &mut self.out);
            return (1..=count).try_for_each(|number| table.item(number, |item| self.pack(item, depth)));
        }
        put_length(count, 0x80, 16, [None, Some(0xDE), Some(0xDF)], &mut self.out);
        table.each(|key, value| {
            self.pack(key, depth)?;
            self.pack(value, depth).map(|()| true)
        })
    }
}

fn pack_number(number: f64, out: &mut Vec<u8>) {
    if let Some(number) = whole(number) {
        pack_integer(number, out);
    } else if f64::from(number as f32) == number {
        out.push(0xCA);
        out.put_f32(number as f32);
    } else {
        out.push(0xCB);
        out.put_f64(number);
    }
}

fn pack_integer(number: i64, out: &mut Vec<u8>) {
    match number {
        0..128 => out.push(number as u8),
        128..256 => out.extend_from_slice(&[0xCC, number as u8]),
        256..65_536 => {
            out.push(0xCD);
            out.put_u16(number as u16);
        }
        65_536..4_294_967_296 => {
            out.push(0xCE);
            out.put_u32(number as u32);
        }
        4_294_967_296.. => {
            out.push(0xCF);
            out.put_u64(number.cast_unsigned());
        }
        -32..0 => out.push(number as u8),
        -128..-32 => out.extend_from_slice(&[0xD0, number as u8]),
        -32_768..-128 => {
            out.push(0xD1);
            out.put_i16(number as i16);
        }
        -2_147_483_648..-32_768 => {
            out.push(0xD2);
            out.put_i32(number as i32);
        }
        ..-2_147_483_648 => {
            out.push(0xD3);
            out.put_i64(number);
        }
    }
}

/// A length in the shortest form: in the byte `fixed` itself if it is below `below`, else behind a byte for one, two or
/// four.
fn put_length(length: usize, fixed: u8, below: usize, forms: [Option<u8>; 3], out: &mut Vec<u8>) {
    match forms {
        _ if length < below => out.push(fixed | length as u8),
        [Some(form), ..] if length < 256 => out.extend_from_slice(&[form, length as u8]),
        [_, Some(form), _] if length < 65_536 => {
            out.push(form);
            out.put_u16(length as u16);
        }
        [.., form] => {
            out.push(form.unwrap_or_default());
            out.put_u32(length as u32);
        }
    }
}

/// Pushes so many values of the first argument; before them where the next one stands, if it `tells_offset`.
fn unpack_some(stack: &Stack<'_>, limit: usize, offset: i64, tells_offset: bool) -> mlua::Result<()> {
    let (lua, text) = (stack.lua, arguments::text(stack, 1)?);
    let Some(mut input) = usize::try_from(offset).ok().and_then(|offset| text.get(offset..)) else {
        return Err(raise::at(lua, "Start offset outside of the input."));
    };
    let mut count = 0;
    while count < limit && !input.is_empty() {
        if count >= VALUES_MAX {
            return Err(raise::at(lua, "too many values"));
        }
        match ceiling::make(lua, input.len() * VALUE_BYTES, || Ok(unpack_value(stack, &mut input, 0)))? {
            Ok(()) => count += 1,
            Err(Problem::Of(why)) => return Err(raise::at(lua, why)),
            Err(Problem::Lua(error)) => return Err(error),
        }
    }
    if tells_offset {
        stack.push(Item::Number(if input.is_empty() { -1.0 } else { (text.len() - input.len()) as f64 }))?;
        stack.move_last_to_front();
    }
    Ok(())
}

/// Why nothing was unpacked.
enum Problem {
    Of(&'static str),
    Lua(mlua::Error),
}

impl From<mlua::Error> for Problem {
    fn from(error: mlua::Error) -> Self {
        Self::Lua(error)
    }
}

impl From<bytes::TryGetError> for Problem {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Of(MISSING)
    }
}

fn unpack_value(stack: &Stack<'_>, input: &mut &[u8], depth: usize) -> Result<(), Problem> {
    if depth > UNPACKED_DEPTH_MAX {
        return Err(Problem::Of(BAD));
    }
    let number = |number: f64| Ok(stack.push(Item::Number(number))?);
    let form = input.try_get_u8()?;
    match form {
        0..0x80 => number(form.into()),
        0xE0.. => number(form.cast_signed().into()),
        0xC0 => Ok(stack.push(Item::Nil)?),
        0xC2 | 0xC3 => Ok(stack.push(Item::Boolean(form == 0xC3))?),
        0xCA => number(input.try_get_f32()?.into()),
        0xCB => number(input.try_get_f64()?),
        0xCC => number(input.try_get_u8()?.into()),
        0xCD => number(input.try_get_u16()?.into()),
        0xCE => number(input.try_get_u32()?.into()),
        0xCF => number(input.try_get_u64()? as f64),
        0xD0 => number(input.try_get_i8()?.into()),
        0xD1 => number(input.try_get_i16()?.into()),
        0xD2 => number(input.try_get_i32()?.into()),
        0xD3 => number(input.try_get_i64()? as f64),
        0xA0..0xC0 => string(stack, input, usize::from(form & 31)),
        0xC4 | 0xD9 => {
            let length = input.try_get_u8()?.into();
            string(stack, input, length)
        }
        0xC5 | 0xDA => {
            let length = input.try_get_u16()?.into();
            string(stack, input, length)
        }
        0xC6 | 0xDB => {
            let length = input.try_get_u32()? as usize;
            string(stack, input, length)
        }
        0x90..0xA0 => array(stack, input, usize::from(form & 15), depth),
        0xDC => {
            let length = input.try_get_u16()?.into();
            array(stack, input, length, depth)
        }
        0xDD => {
            let length = input.try_get_u32()? as usize;
            array(stack, input, length, depth)
        }
        0x80..0x90 => map(stack, input, usize::from(form & 15), depth),
        0xDE => {
            let length = input.try_get_u16()?.into();
            map(stack, input, length, depth)
        }
        0xDF => {
            let length = input.try_get_u32()? as usize;
            map(stack, input, length, depth)
        }
        _ => Err(Problem::Of(BAD)),
    }
}

fn string(stack: &Stack<'_>, input: &mut &[u8], length: usize) -> Result<(), Problem> {
    Ok(stack.push(Item::String(input.split_off(..length).ok_or(Problem::Of(MISSING))?))?)
}

fn array(stack: &Stack<'_>, input: &mut &[u8], length: usize, depth: usize) -> Result<(), Problem> {
    stack.push_table(0, 0)?;
    for number in 1..=length {
        unpack_value(stack, input, depth + 1)?;
        stack.set_item(number)?;
    }
    Ok(())
}

fn map(stack: &Stack<'_>, input: &mut &[u8], length: usize, depth: usize) -> Result<(), Problem> {
    stack.push_table(0, 0)?;
    for _ in 0..length {
        unpack_value(stack, input, depth + 1)?;
        unpack_value(stack, input, depth + 1)?;
        if !stack.set_field()? {
            return Err(Problem::Of(BAD));
        }
    }
    Ok(())
}
