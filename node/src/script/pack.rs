//! `struct`: values as C lays them out, as Roberto Ierusalimschy's library does.
//!
//! For: `pack`, `unpack` and `size` with its formats: `< > = !n b B h H i In l L T f d s cn x` and blanks.

use mlua::{Lua, Table};

use super::host::Buffer;
use super::invoke::room_for;
use super::stack::{self, Item, Stack};
use super::{arguments, raise};

/// Most bytes of one number.
const INTEGER_BYTES_MAX: usize = 32;
/// Bytes of what is packed.
const PACKED_BYTES_MAX: usize = 64 << 20;
/// Values of one format.
const VALUES_MAX: i32 = 4096;

/// One step of a format.
#[derive(Clone, Copy)]
enum Step {
    Integer {
        size: usize,
        is_signed: bool,
    },
    Float {
        size: usize,
    },
    /// Up to a zero byte.
    Text,
    /// So many bytes; `None`: as many as the last number says, or as there are.
    Bytes(Option<usize>),
    Padding,
}

/// Reads a format.
struct Format<'f> {
    text: &'f [u8],
    is_little: bool,
    alignment: usize,
}

impl<'f> Format<'f> {
    fn new(text: &'f [u8]) -> Self {
        Self { text, is_little: true, alignment: 1 }
    }

    /// The number that stands here, or the default.
    fn number(&mut self, default: usize) -> Result<usize, String> {
        let end = self.text.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(self.text.len());
        let (digits, rest) = self.text.split_at(end);
        self.text = rest;
        if digits.is_empty() {
            return Ok(default);
        }
        let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
        number.filter(|&number| number <= i32::MAX as usize).ok_or("integral size overflow".to_owned())
    }

    /// The next step; an error is the script's.
    fn next(&mut self, lua: &Lua) -> mlua::Result<Option<Step>> {
        self.step().map_err(|problem| raise::at(lua, problem))
    }

    fn step(&mut self) -> Result<Option<Step>, String> {
        loop {
            let Some((&letter, rest)) = self.text.split_first() else { return Ok(None) };
            self.text = rest;
            let integer = |size, is_signed| Ok(Some(Step::Integer { size, is_signed }));
            match letter {
                b' ' => {}
                b'<' | b'=' => self.is_little = true,
                b'>' => self.is_little = false,
                b'!' => {
                    let alignment = self.number(8)?;
                    if !alignment.is_power_of_two() {
                        return Err("alignment is not a power of 2".to_owned());
                    }
                    self.alignment = alignment;
                }
                b'b' => return integer(1, true),
                b'B' => return integer(1, false),
                b'h' => return integer(2, true),
                b'H' => return integer(2, false),
                b'l' => return integer(8, true),
                b'L' | b'T' => return integer(8, false),
                b'i' | b'I' => {
                    let size = self.number(4)?;
                    if size > INTEGER_BYTES_MAX {
                        return Err(format!(
                            "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                        ));
                    }
                    return integer(size, letter == b'i');
                }
                b'f' => return Ok(Some(Step::Float { size: 4 })),
                b'd' => return Ok(Some(Step::Float { size: 8 })),
                b's' => return Ok(Some(Step::Text)),
                b'c' => {
                    let length = self.number(1)?;
                    return Ok(Some(Step::Bytes((length > 0).then_some(length))));
                }
                b'x' => return Ok(Some(Step::Padding)),
                other => return Err(format!("invalid format option '{}'", char::from(other))),
            }
        }
    }

    /// Bytes that are left out before a step at this place.
    fn padding(&self, step: Step, at: usize) -> usize {
        let size = match step {
            Step::Integer { size, .. } | Step::Float { size } => size,
            Step::Text | Step::Bytes(_) | Step::Padding => return 0,
        };
        // Redis' rule, also for sizes that are no powers of two.
        let size = size.clamp(1, self.alignment);
        (size - (at & (size - 1))) & (size - 1)
    }
}

/// The functions.
pub fn functions(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("pack", stack::function(lua, pack)?)?;
    table.raw_set("unpack", stack::function(lua, unpack)?)?;
    table.raw_set("size", stack::function(lua, size)?)?;
    Ok(table)
}

fn pack(stack: &Stack<'_>) -> mlua::Result<()> {
    // It is made here, and copied into the interpreter.
    room_for(stack.lua, 0, 2 * arguments::bytes_of(stack))?;
    let format = arguments::text(stack, 1)?;
    let mut format = Format::new(&format);
    let (mut out, mut next) = (Buffer::new(), 2);
    while let Some(step) = format.next(stack.lua)? {
        out.resize(out.len() + format.padding(step, out.len()), 0);
        let start = out.len();
        match step {
            Step::Padding => {
                out.push(0);
                continue;
            }
            Step::Integer { size, .. } => {
                let number = arguments::float(stack, next)?;
                // Negative numbers as signed ones, large ones as unsigned ones, as C casts them.
                let number = if number < 0.0 { (number as i64).cast_unsigned() } else { number as u64 };
                out.extend_from_slice(&number.to_le_bytes());
                out.resize(start + size, 0);
            }
            Step::Float { size: 4 } => {
                out.extend_from_slice(&(arguments::float(stack, next)? as f32).to_le_bytes());
            }
            Step::Float { .. } => out.extend_from_slice(&arguments::float(stack, next)?.to_le_bytes()),
            Step::Text => {
                out.extend_from_slice(&arguments::text(stack, next)?);
                out.push(0);
            }
            Step::Bytes(length) => {
                let text = arguments::text(stack, next)?;
                let too_short = || raise::bad_argument(stack.lua, next, "string too short");
                out.extend_from_slice(text.get(..length.unwrap_or(text.len())).ok_or_else(too_short)?);
            }
        }
        if !format.is_little && matches!(step, Step::Integer { .. } | Step::Float { .. }) {
            out[start..].reverse();
        }
        next += 1;
        if out.len() > PACKED_BYTES_MAX {
            return Err(raise::at(stack.lua, "the packed string is too long"));
        }
    }
    stack.push(Item::String(&out))
}

fn size(stack: &Stack<'_>) -> mlua::Result<()> {
    let varies = |option| raise::bad_argument(stack.lua, 1, &format!("option '{option}' has no fixed size"));
    let format = arguments::text(stack, 1)?;
    let mut format = Format::new(&format);
    let mut total = 0_usize;
    while let Some(step) = format.next(stack.lua)? {
        total = total.saturating_add(format.padding(step, total));
        total = total.saturating_add(match step {
            Step::Integer { size, .. } | Step::Float { size } => size,
            Step::Padding => 1,
            Step::Bytes(Some(length)) => length,
            Step::Text => return Err(varies("s")),
            Step::Bytes(None) => return Err(varies("c0")),
        });
    }
    stack.push(Item::Number(total as f64))
}

fn unpack(stack: &Stack<'_>) -> mlua::Result<()> {
    let refuse = |why: &str| raise::at(stack.lua, why);
    let too_short = || raise::bad_argument(stack.lua, 2, "data string too short");
    let (format, text) = (arguments::text(stack, 1)?, arguments::text(stack, 2)?);
    let mut format = Format::new(&format);
    let start = arguments::integer_or(stack, 3, 1)?.checked_sub(1).and_then(|at| usize::try_from(at).ok());
    let mut at = start.ok_or_else(|| raise::bad_argument(stack.lua, 3, "offset must be 1 or greater"))?;
    let mut count = 0;
    while let Some(step) = format.next(stack.lua)? {
        at = at.saturating_add(format.padding(step, at));
        let rest = text.get(at..).ok_or_else(too_short)?;
        let length = match step {
            Step::Integer { size, .. } | Step::Float { size } | Step::Bytes(Some(size)) => size,
            Step::Padding => 1,
            Step::Text => memchr::memchr(0, rest).ok_or_else(|| refuse("unfinished string in data"))?,
            Step::Bytes(None) => {
                let length = if count > 0 { stack.pop(as_length) } else { None };
                count -= 1;
                length.ok_or_else(|| refuse("format 'c0' needs a previous size"))?
            }
        };
        let bytes = rest.get(..length).ok_or_else(too_short)?;
        at += length + usize::from(matches!(step, Step::Text));
        stack.push(match step {
            Step::Padding => continue,
            Step::Integer { is_signed, .. } => Item::Number(integer(bytes, format.is_little, is_signed)),
            Step::Float { size: 4 } => {
                Item::Number(f32::from_bits(bits(bytes, format.is_little) as u32).into())
            }
            Step::Float { .. } => Item::Number(f64::from_bits(bits(bytes, format.is_little))),
            Step::Text | Step::Bytes(_) => Item::String(bytes),
        })?;
        count += 1;
        if count > VALUES_MAX {
            return Err(refuse("too many results"));
        }
    }
    stack.push(Item::Number((at + 1) as f64))
}

fn as_length(item: Item<'_>) -> Option<usize> {
    match item {
        Item::Number(length) if length >= 0.0 => Some(length as usize),
        _ => None,
    }
}

/// The lowest eight bytes.
fn bits(bytes: &[u8], is_little: bool) -> u64 {
    let append = |bits: u64, &byte: &u8| bits << 8 | u64::from(byte);
    if is_little { bytes.iter().rev().fold(0, append) } else { bytes.iter().fold(0, append) }
}

fn integer(bytes: &[u8], is_little: bool, is_signed: bool) -> f64 {
    let (number, unused) = (bits(bytes, is_little), 64 - 8 * bytes.len().clamp(1, 8));
    if is_signed { ((number << unused).cast_signed() >> unused) as f64 } else { number as f64 }
}
