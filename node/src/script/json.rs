//! `cjson`: JSON for scripts, with the rules and the errors of lua-cjson.
//!
//! For: encoding values and decoding texts, both bounded in depth.
//! Not here: settings of the library: they are what they are.

use std::borrow::Cow;
use std::rc::Rc;

use mlua::{Lua, Table};
use smallvec::SmallVec;

use super::ceiling::{self, VALUE_BYTES};
use super::convert::item_number;
use super::format::general;
use super::invoke::room_for_text;
use super::stack::{self, Item, Stack};
use super::watch::Watch;
use super::{arguments, raise};

/// How deep tables and texts may nest, as in lua-cjson.
const DEPTH_MAX: usize = 1000;
/// An array with more than so many elements of which most are missing is refused.
const SPARSE_SAFE: usize = 10;
const SPARSE_RATIO: usize = 2;
/// Bytes of an encoded text.
const TEXT_BYTES_MAX: usize = 64 << 20;
/// Room that it has at first, bytes.
const FIRST_BYTES: usize = 256;
/// Values between two looks at the clock.
const VALUES: usize = 4096;

/// `encode` and `decode`.
pub fn functions(lua: &Lua, watch: &Rc<Watch>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let watched = Rc::clone(watch);
    table.raw_set("encode", stack::function(lua, move |stack| encode(stack, &watched))?)?;
    let watched = Rc::clone(watch);
    table.raw_set("decode", stack::function(lua, move |stack| decode(stack, &watched))?)?;
    Ok(table)
}

fn encode(stack: &Stack<'_>, watch: &Watch) -> mlua::Result<()> {
    let mut encoder = Encoder { lua: stack.lua, watch, out: Vec::with_capacity(FIRST_BYTES), values: 0 };
    encoder.encode(only(stack)?, 0)?;
    stack.push(Item::String(&encoder.out))
}

fn decode(stack: &Stack<'_>, watch: &Watch) -> mlua::Result<()> {
    only(stack)?;
    let text = arguments::text(stack, 1)?;
    let mut decoder = Decoder { stack, watch, text: &text, at: 0, values: 0 };
    // A value takes two bytes of a text at least.
    let decoded = ceiling::make(stack.lua, text.len() * VALUE_BYTES / 2, || decoder.document())?;
    decoded.map_err(|problem| raise::at(stack.lua, problem))
}

/// The only argument.
fn only<'s>(stack: &'s Stack<'_>) -> mlua::Result<Item<'s>> {
    let value = stack.get(0).filter(|_| stack.count() == 1);
    value.ok_or_else(|| raise::bad_argument(stack.lua, 1, "expected 1 argument"))
}

struct Encoder<'l> {
    lua: &'l Lua,
    watch: &'l Watch,
    out: Vec<u8>,
    values: usize,
}

impl Encoder<'_> {
    /// A value that stands in so many tables.
    fn encode(&mut self, value: Item<'_>, depth: usize) -> mlua::Result<()> {
        self.look()?;
        let Item::Table(table) = value else { return self.scalar(value) };
        if let Some(length) = self.array_length(table, depth + 1)? {
            for number in 1..=length {
                self.out.push(if number == 1 { b'[' } else { b',' });
                table.item(number, |item| self.encode(item, depth + 1))?;
            }
            self.out.push(b']');
            return Ok(());
        }
        self.out.push(b'{');
        let start = self.out.len();
        table.each(|key, value| {
            if self.out.len() > start {
                self.out.push(b',');
            }
            self.key(key)?;
            self.encode(value, depth + 1).map(|()| true)
        })?;
        self.out.push(b'}');
        Ok(())
    }

    /// May another value be encoded?
    fn look(&mut self) -> mlua::Result<()> {
        self.values += 1;
        if self.values.is_multiple_of(VALUES) {
            self.watch.look(self.lua)?;
        }
        room_for_text(self.lua, &self.out)?;
        if self.out.len() > TEXT_BYTES_MAX {
            return Err(raise::at(self.lua, "Cannot serialise: the text is too long"));
        }
        Ok(())
    }

    fn scalar(&mut self, value: Item<'_>) -> mlua::Result<()> {
        let out = &mut self.out;
        match value {
            Item::Nil | Item::Null => out.extend_from_slice(b"null"),
            Item::Boolean(value) => out.extend_from_slice(if value { b"true" } else { b"false" }),
            Item::Number(number) if !number.is_finite() => {
                return Err(raise::at(self.lua, "Cannot serialise number: must not be NaN or Inf"));
            }
            Item::Number(number) => out.extend_from_slice(general(number, 14).as_bytes()),
            Item::String(text) => encode_string(text, out),
            _ => {
                let text = format!("Cannot serialise {}: type not supported", value.type_name());
                return Err(raise::at(self.lua, text));
            }
        }
        Ok(())
    }

    fn key(&mut self, key: Item<'_>) -> mlua::Result<()> {
        match key {
            Item::String(text) => encode_string(text, &mut self.out),
            Item::Number(number) => encode_string(general(number, 14).as_bytes(), &mut self.out),
            _ => {
                let text = "Cannot serialise table: table key must be a number or string";
                return Err(raise::at(self.lua, text));
            }
        }
        self.out.push(b':');
        Ok(())
    }

    /// The length of a table whose keys are all positive whole numbers; `None` for any other, and for an empty one.
    fn array_length(&self, table: stack::Table<'_>, depth: usize) -> mlua::Result<Option<usize>> {
        if depth > DEPTH_MAX {
            return Err(raise::at(self.lua, format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let (mut most, mut count) = (Some(0), 0);
        table.each(|key, _| {
            (most, count) = (most.zip(item_number(key)).map(|(most, number)| number.max(most)), count + 1);
            mlua::Result::Ok(most.is_some())
        })?;
        let Some(most) = most else { return Ok(None) };
        if most > SPARSE_SAFE && most > count * SPARSE_RATIO {
            return Err(raise::at(self.lua, "Cannot serialise table: excessively sparse array"));
        }
        Ok((most > 0).then_some(most))
    }
}

fn encode_string(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend_from_slice(&[b'\\', byte]),
            8 => out.extend_from_slice(b"\\b"),
            9 => out.extend_from_slice(b"\\t"),
            10 => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            13 => out.extend_from_slice(b"\\r"),
            0..32 | 127 => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

struct Decoder<'l, 't> {
    stack: &'l Stack<'l>,
    watch: &'l Watch,
    text: &'t [u8],
    at: usize,
    values: usize,
}

/// Without regard to case.
fn starts_with(text: &[u8], word: &[u8]) -> bool {
    text.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word))
}

/// What stands next in a text.
enum Token<'t> {
    Open(u8),
    Close(u8),
    Comma,
    Colon,
    Text(Cow<'t, [u8]>),
    Number(f64),
    Word(Item<'static>),
    End,
    Invalid(&'static str),
}

impl Token<'_> {
    fn name(&self) -> &'static str {
        match self {
            Self::Open(b'{') => "T_OBJ_BEGIN",
            Self::Open(_) => "T_ARR_BEGIN",
            Self::Close(b'}') => "T_OBJ_END",
            Self::Close(_) => "T_ARR_END",
            Self::Comma => "T_COMMA",
            Self::Colon => "T_COLON",
            Self::Text(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Word(Item::Boolean(_)) => "T_BOOLEAN",
            Self::Word(_) => "T_NULL",
            Self::End => "T_END",
            Self::Invalid(why) => why,
        }
    }
}

/// What is wrong, if anything; the outer error is the interpreter's.
type Decoded = mlua::Result<Result<(), String>>;

/// A table that is being decoded. It stands on the stack, an object with the key whose value comes next.
enum Unfinished {
    Array { length: usize },
    Object,
}

impl<'t> Decoder<'_, 't> {
    /// Pushes its value.
    fn document(&mut self) -> Decoded {
        let (stack, mut open) = (self.stack, SmallVec::<[Unfinished; 8]>::new());
        let (mut token, mut at) = self.token();
        loop {
            // A value stands here.
            self.values += 1;
            if self.values.is_multiple_of(VALUES) {
                self.watch.look(stack.lua)?;
            }
            match token {
                Token::Text(text) => stack.push(Item::String(&text))?,
                Token::Number(number) => stack.push(Item::Number(number))?,
                Token::Word(value) => stack.push(value)?,
                Token::Open(_) if open.len() >= DEPTH_MAX => {
                    let nested = open.len() + 1;
                    return Ok(Err(format!(
                        "Found too many nested data structures ({nested}) at character {at}"
                    )));
                }
                Token::Open(kind) => {
                    stack.push_table(0, 0)?;
                    let (first, place) = self.token();
                    match (kind, first) {
                        (b'{', Token::Close(b'}')) | (b'[', Token::Close(b']')) => {}
                        (b'{', first) => {
                            if let Err(problem) = self.key(first, place)? {
                                return Ok(Err(problem));
                            }
                            open.push(Unfinished::Object);
                            (token, at) = self.token();
                            continue;
                        }
                        (_, first) => {
                            open.push(Unfinished::Array { length: 0 });
                            (token, at) = (first, place);
                            continue;
                        }
                    }
                }
                other => return Ok(Err(expected("value", &other, at))),
            }
            // It belongs into the innermost table, which may end with it, and so on.
            loop {
                let (next, place) = self.token();
                match open.last_mut() {
                    None if matches!(next, Token::End) => return Ok(Ok(())),
                    None => return Ok(Err(expected("the end", &next, place))),
                    Some(Unfinished::Array { length }) => {
                        *length += 1;
                        stack.set_item(*length)?;
                        match next {
                            Token::Comma => break,
                            Token::Close(b']') => {}
                            other => return Ok(Err(expected("comma or array end", &other, place))),
                        }
                    }
                    Some(Unfinished::Object) => {
                        stack.set_field()?;
                        match next {
                            Token::Comma => {
                                let (token, place) = self.token();
                                if let Err(problem) = self.key(token, place)? {
                                    return Ok(Err(problem));
                                }
                                break;
                            }
                            Token::Close(b'}') => {}
                            other => return Ok(Err(expected("comma or object end", &other, place))),
                        }
                    }
                }
                open.pop();
            }
            (token, at) = self.token();
        }
    }

    /// Pushes a key, whose token was just read, and reads the colon behind it.
    fn key(&mut self, token: Token<'t>, at: usize) -> Decoded {
        let Token::Text(key) = token else { return Ok(Err(expected("object key string", &token, at))) };
        self.stack.push(Item::String(&key))?;
        let (colon, place) = self.token();
        Ok(if matches!(colon, Token::Colon) { Ok(()) } else { Err(expected("colon", &colon, place)) })
    }

    /// The next token, and where it stands, counted from 1.
    fn token(&mut self) -> (Token<'t>, usize) {
        while self.text.get(self.at).is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        let place = self.at + 1;
        let Some(&byte) = self.text.get(self.at) else { return (Token::End, place) };
        self.at += 1;
        let token = match byte {
            b'{' | b'[' => Token::Open(byte),
            b'}' | b']' => Token::Close(byte),
            b',' => Token::Comma,
            b':' => Token::Colon,
            b'"' => self.string(),
            b'-' | b'+' | b'0'..=b'9' => self.number(),
            _ => self.word(),
        };
        (token, place)
    }

    fn word(&mut self) -> Token<'t> {
        let rest = &self.text[self.at - 1..];
        let words = [("true", Item::Boolean(true)), ("false", Item::Boolean(false)), ("null", Item::Null)];
        for (word, value) in words {
            if rest.starts_with(word.as_bytes()) {
                self.at += word.len() - 1;
                return Token::Word(value);
            }
        }
        if starts_with(rest, b"inf") || starts_with(rest, b"nan") {
            return self.number();
        }
        Token::Invalid("invalid token")
    }

    /// As C reads a number: lua-cjson takes also what JSON does not know.
    fn number(&mut self) -> Token<'t> {
        let start = self.at - 1;
        let is_signed = matches!(self.text[start], b'-' | b'+');
        let rest = &self.text[start + usize::from(is_signed)..];
        let (length, number) = if starts_with(rest, b"infinity") {
            (8, Some(f64::INFINITY))
        } else if starts_with(rest, b"inf") {
            (3, Some(f64::INFINITY))
        } else if starts_with(rest, b"nan") {
            (3, Some(f64::NAN))
        } else if starts_with(rest, b"0x") {
            let digits = rest[2..].iter().map_while(|&byte| char::from(byte).to_digit(16));
            (2 + digits.clone().count(), Some(digits.fold(0.0, |sum, digit| sum * 16.0 + f64::from(digit))))
        } else {
            let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-');
            let length = rest.iter().take_while(is_part).count();
            (length, std::str::from_utf8(&rest[..length]).ok().and_then(|text| text.parse().ok()))
        };
        self.at = start + usize::from(is_signed) + length;
        let number = number.map(|number| if self.text[start] == b'-' { -number } else { number });
        number.map_or(Token::Invalid("invalid number"), Token::Number)
    }

    fn string(&mut self) -> Token<'t> {
        let rest = &self.text[self.at..];
        let plain = &rest[..memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len())];
        self.at += plain.len();
        if rest.get(plain.len()) == Some(&b'"') {
            self.at += 1;
            return Token::Text(plain.into());
        }
        let mut out = plain.to_vec();
        loop {
            let Some(&byte) = self.text.get(self.at) else {
                return Token::Invalid("unexpected end of string");
            };
            self.at += 1;
            match byte {
                b'"' => return Token::Text(out.into()),
                b'\\' => {
                    let Some(&escape) = self.text.get(self.at) else {
                        return Token::Invalid("unexpected end of string");
                    };
                    self.at += 1;
                    match escape {
                        b'"' | b'\\' | b'/' => out.push(escape),
                        b'b' => out.push(8),
                        b'f' => out.push(12),
                        b'n' => out.push(10),
                        b'r' => out.push(13),
                        b't' => out.push(9),
                        b'u' => match self.unicode() {
                            Some(letter) => out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
                            None => return Token::Invalid("invalid unicode escape code"),
                        },
                        _ => return Token::Invalid("invalid escape code"),
                    }
                }
                0 => return Token::Invalid("unexpected end of string"),
                _ => out.push(byte),
            }
        }
    }

    fn unicode(&mut self) -> Option<char> {
        let first = self.four_digits()?;
        if !(0xD800..0xDC00).contains(&first) {
            return char::from_u32(first);
        }
        if self.text.get(self.at..self.at + 2)? != b"\\u" {
            return None;
        }
        self.at += 2;
        let second = self.four_digits()?;
        let low = second.checked_sub(0xDC00).filter(|low| *low < 0x400)?;
        char::from_u32(0x10000 + ((first - 0xD800) << 10) + low)
    }

    fn four_digits(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + 4)?;
        self.at += 4;
        digits.iter().try_fold(0, |number, &digit| Some(number << 4 | char::from(digit).to_digit(16)?))
    }
}

fn expected(what: &str, found: &Token<'_>, at: usize) -> String {
    format!("Expected {what} but found {} at character {at}", found.name())
}
