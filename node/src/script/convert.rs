//! Replies become values of Lua, and values of Lua become replies, as Redis converts them.
//!
//! For: what a script gets from a command, and what its caller gets from the script.
//! Not here: running commands (`host`) and scripts (`vm`).
//!
//! ```text
//! reply           value                         value                                reply
//! integer         number                        number                               integer, cut off
//! bulk string     string                        string                               bulk string
//! array           table                         table                                array, up to the first nil
//! status, error   {ok = …}, {err = …}           {ok = …}, {err = …}                  status, error
//! null            false (nil in RESP3)          false, true (RESP3: booleans)        null, 1
//! map, set        {map = …}, {set = …}          {map = …}, {set = …}                 map, set
//! double, …       {double = …}, …               {double = …}, {big_number = …}, …    double, big number, …
//! ```

use korum_protocol::resp::{Reply, ReplyWriter, integer};
use korum_protocol::rope::{HELD_BYTES_MIN, Mark};

use super::ceiling::VALUE_BYTES;
use super::format::general;
use super::stack::{Item, Stack, Table};

/// Bytes of the reply of a script.
const REPLY_BYTES_MAX: usize = 128 << 20;
/// How deep tables in a reply may stand in each other: Redis' stack ends at about as many.
const DEPTH_MAX: usize = 100;

/// Fields that make a table something else than an array; the first counts.
const FIELDS: [&str; 7] = ["err", "ok", "double", "map", "set", "big_number", "verbatim_string"];
/// Values of a reply between two questions whether to go on.
const VALUES: usize = 4096;
/// A reply takes at most so many times its length in an interpreter: none of its values is shorter than three bytes.
pub const REPLY_TIMES: usize = VALUE_BYTES / 3;
/// The longest text of a number.
pub const NUMBER_BYTES: usize = 24;

/// About what an encoded reply takes to become a value, bytes. Values of a short one are not counted.
#[must_use]
pub fn bytes_in_lua(reply: &[u8]) -> usize {
    let (mut rest, mut values) = (if reply.len() < HELD_BYTES_MIN { &[] } else { reply }, 0);
    while let Some(end) = memchr::memchr(b'\n', rest) {
        let length = rest[..end].strip_prefix(b"$").and_then(|line| integer(line.trim_ascii_end()));
        let string = length.and_then(|length| usize::try_from(length).ok()).map_or(0, |length| length + 2);
        (rest, values) = (rest.get(end + 1 + string..).unwrap_or_default(), values + 1);
    }
    reply.len() + VALUE_BYTES * values
}

/// Why a value is no reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ended {
    TooLarge,
    Stopped,
}

/// The interpreter has no room for reading it.
impl From<mlua::Error> for Ended {
    fn from(_: mlua::Error) -> Self {
        Self::TooLarge
    }
}

/// Pushes a reply as a value. `is_resp3`: the script has asked for RESP3.
///
/// # Errors
/// When there is no memory for it.
pub fn push_reply(stack: &Stack<'_>, reply: &Reply, is_resp3: bool) -> mlua::Result<()> {
    let push = |reply| push_reply(stack, reply, is_resp3);
    let fill = |key, value: &dyn Fn() -> mlua::Result<()>| {
        push(key)?;
        value()?;
        stack.set_field().map(drop)
    };
    match reply {
        Reply::Simple(bytes) => push_field(stack, "ok", Item::String(bytes)),
        Reply::Error(bytes) => push_field(stack, "err", Item::String(bytes)),
        Reply::Integer(number) => stack.push(Item::Number(*number as f64)),
        Reply::Bulk(bytes) => stack.push(Item::String(bytes)),
        Reply::Null => stack.push(if is_resp3 { Item::Nil } else { Item::Boolean(false) }),
        Reply::Array(values) | Reply::Push(values) => {
            stack.push_table(values.len(), 0)?;
            (1..)
                .zip(values)
                .try_for_each(|(number, value)| push(value).and_then(|()| stack.set_item(number)))
        }
        Reply::Map(pairs) => push_wrapped(stack, "map", || {
            stack.push_table(0, pairs.len())?;
            pairs.iter().try_for_each(|(key, value)| fill(key, &|| push(value)))
        }),
        Reply::Set(values) => push_wrapped(stack, "set", || {
            stack.push_table(0, values.len())?;
            values.iter().try_for_each(|value| fill(value, &|| stack.push(Item::Boolean(true))))
        }),
        Reply::Double(number) => push_field(stack, "double", Item::Number(*number)),
        Reply::Boolean(value) => stack.push(Item::Boolean(*value)),
        Reply::BigNumber(digits) => push_field(stack, "big_number", Item::String(digits)),
        Reply::Verbatim { format, text } => push_wrapped(stack, "verbatim_string", || {
            push_field(stack, "format", Item::String(format.as_ref()))?;
            set_field(stack, "string", || stack.push(Item::String(text)))
        }),
    }
}

/// The same for the encoded reply at the front of `input`, which it leaves behind that, without decoding it first. False for
/// an error, and for what only RESP3 has: then parts of it may have been pushed.
///
/// # Errors
/// When there is no memory for it.
pub fn push_plain(stack: &Stack<'_>, input: &mut &[u8]) -> mlua::Result<bool> {
    match Plain::read(input) {
        None => return Ok(false),
        Some(Plain::Null) => stack.push(Item::Boolean(false))?,
        Some(Plain::Integer(number)) => stack.push(Item::Number(number as f64))?,
        Some(Plain::Bulk(text)) => stack.push(Item::String(text))?,
        Some(Plain::Simple(text)) => push_field(stack, "ok", Item::String(text))?,
        Some(Plain::Array(length)) => {
            stack.push_table(length, 0)?;
            for number in 1..=length {
                if !push_plain(stack, input)? {
                    return Ok(false);
                }
                stack.set_item(number)?;
            }
        }
    }
    Ok(true)
}

/// A reply of RESP2 that is no error; of an array, its length.
enum Plain<'r> {
    Null,
    Integer(i64),
    Simple(&'r [u8]),
    Bulk(&'r [u8]),
    Array(usize),
}

impl<'r> Plain<'r> {
    fn read(input: &mut &'r [u8]) -> Option<Self> {
        let end = input.iter().position(|&byte| byte == b'\r')?;
        let mut line = |length: usize| Some(&input.split_off(..length + 2)?[..length]);
        let length = |digits| usize::try_from(integer(digits)?).ok();
        Some(match line(end)?.split_first()? {
            (b'$' | b'*', b"-1") => Self::Null,
            (b':', digits) => Self::Integer(integer(digits)?),
            (b'+', text) => Self::Simple(text),
            (b'$', digits) => Self::Bulk(line(length(digits)?)?),
            (b'*', digits) => Self::Array(length(digits)?),
            _ => return None,
        })
    }
}

/// Pushes a table of one field.
///
/// # Errors
/// When there is no memory for it.
pub fn push_field(stack: &Stack<'_>, name: &str, value: Item<'_>) -> mlua::Result<()> {
    push_wrapped(stack, name, || stack.push(value))
}

/// The same with what `value` pushes.
fn push_wrapped(stack: &Stack<'_>, name: &str, value: impl FnOnce() -> mlua::Result<()>) -> mlua::Result<()> {
    stack.push_table(0, 1)?;
    set_field(stack, name, value)
}

fn set_field(stack: &Stack<'_>, name: &str, value: impl FnOnce() -> mlua::Result<()>) -> mlua::Result<()> {
    stack.push(Item::String(name.as_bytes()))?;
    value()?;
    stack.set_field().map(drop)
}

/// Writes the value of a script as its reply; an error instead, if values are left behind `longest` bytes. Every so many values it is
/// asked whether it shall go on; if not, nothing is written.
pub fn reply(
    value: Item<'_>,
    is_resp3: bool,
    longest: usize,
    goes_on: &mut dyn FnMut() -> bool,
    reply: &mut ReplyWriter<'_>,
) {
    let start = reply.mark();
    let mut form = Form { is_resp3, longest: longest.min(REPLY_BYTES_MAX), start, values: 0, goes_on };
    match write(value, &mut form, reply, 0) {
        Ok(()) => {}
        Err(Ended::TooLarge) => {
            reply.take_back(start);
            reply.error("ERR the reply of the script is too large");
        }
        Err(Ended::Stopped) => reply.take_back(start),
    }
}

/// What all of a reply is written by.
struct Form<'g> {
    is_resp3: bool,
    /// Bytes.
    longest: usize,
    /// Where it begins.
    start: Mark,
    /// Values so far.
    values: usize,
    goes_on: &'g mut dyn FnMut() -> bool,
}

fn write(
    value: Item<'_>,
    form: &mut Form<'_>,
    reply: &mut ReplyWriter<'_>,
    depth: usize,
) -> Result<(), Ended> {
    form.values += 1;
    if form.values.is_multiple_of(VALUES) && !(form.goes_on)() {
        return Err(Ended::Stopped);
    }
    // One string may stand in it any number of times.
    if reply.written_since(form.start) > form.longest {
        return Err(Ended::TooLarge);
    }
    match value {
        Item::String(text) => reply.bulk(text),
        Item::Number(number) => reply.integer(cut(number)),
        Item::Boolean(value) if form.is_resp3 => reply.boolean(value),
        Item::Boolean(true) => reply.integer(1),
        Item::Table(_) if depth > DEPTH_MAX => reply.error("ERR reached lua stack limit"),
        Item::Table(table) => return write_table(table, form, reply, depth + 1),
        _ => reply.null(),
    }
    Ok(())
}

fn write_table(
    table: Table<'_>,
    form: &mut Form<'_>,
    reply: &mut ReplyWriter<'_>,
    depth: usize,
) -> Result<(), Ended> {
    for name in FIELDS {
        if table.field(Item::String(name.as_bytes()), |value| write_field(name, value, form, reply, depth))? {
            return Ok(());
        }
    }
    let mut count = 0;
    while table.item(count + 1, |item| Ok::<_, Ended>(!matches!(item, Item::Nil)))? {
        count += 1;
    }
    reply.array(count);
    (1..=count).try_for_each(|number| table.item(number, |item| write(item, form, reply, depth)))
}

/// Writes the reply that one of the [`FIELDS`] stands for; false if it has no such value.
fn write_field(
    name: &str,
    value: Item<'_>,
    form: &mut Form<'_>,
    reply: &mut ReplyWriter<'_>,
    depth: usize,
) -> Result<bool, Ended> {
    match (value, name) {
        (Item::String(text), "err") => reply.error_bytes(text),
        (Item::String(text), "ok") => reply.simple(&String::from_utf8_lossy(text)),
        (Item::Number(number), "double") => reply.double(&general(number, 17)),
        (Item::Table(table), "map" | "set") => write_pairs(table, name == "map", form, reply, depth)?,
        (Item::String(digits), "big_number") => reply.big_number(&String::from_utf8_lossy(digits)),
        (Item::Table(parts), "verbatim_string") => {
            return parts.field(Item::String(b"format"), |format| {
                parts.field(Item::String(b"string"), |text| Ok(write_verbatim(format, text, reply)))
            });
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn write_verbatim(format: Item<'_>, text: Item<'_>, reply: &mut ReplyWriter<'_>) -> bool {
    let (Item::String(format), Item::String(text)) = (format, text) else { return false };
    let letters = String::from_utf8_lossy(format);
    let letters = &letters[..letters.floor_char_boundary(3)];
    reply.verbatim(&[letters, &"   "[letters.len()..]].concat(), text);
    true
}

/// Writes a table as a map, or its keys as a set.
fn write_pairs(
    table: Table<'_>,
    is_map: bool,
    form: &mut Form<'_>,
    reply: &mut ReplyWriter<'_>,
    depth: usize,
) -> Result<(), Ended> {
    let (start, mut count) = (reply.mark(), 0);
    table.each(|_, _| {
        count += 1;
        Ok::<_, Ended>(true)
    })?;
    loop {
        let announced = std::mem::take(&mut count);
        if is_map {
            reply.map(announced)
        } else {
            reply.set(announced)
        }
        table.each(|key, value| {
            count += 1;
            write(key, form, reply, depth)?;
            if is_map { write(value, form, reply, depth) } else { Ok(()) }.map(|()| true)
        })?;
        if count == announced {
            return Ok(());
        }
        // It is weak, and garbage was collected meanwhile.
        reply.take_back(start);
    }
}

/// The number of the item that this is the key of, unless it is that of another field.
#[must_use]
pub fn item_number(key: Item<'_>) -> Option<usize> {
    let Item::Number(number) = key else { return None };
    usize::try_from(whole(number)?).ok().filter(|&number| number > 0)
}

/// A number that is whole, and fits.
#[must_use]
pub fn whole(number: f64) -> Option<i64> {
    Some(cut(number)).filter(|&whole| whole as f64 == number)
}

/// A number as an integer, as C casts it: what does not fit is the least of all.
#[must_use]
pub fn cut(number: f64) -> i64 {
    if (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}
