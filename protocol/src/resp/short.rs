//! Requests of the shapes that nearly all have: `GET key`, `SET key value [EX seconds|PX ms]`, `SETEX key seconds value`
//! or `PSETEX`, `DEL key` or `UNLINK`, `EXISTS key`; and `MGET key` and `MSET key value`, as which nodes forward each key
//! of such a command.
//!
//! For: knowing them at a glance. What is of another shape, or not whole, or wrong, is nothing to this room.
//! Not here: all other requests (`request`), which also parses these, to the same arguments, and reads short strings
//! as this room does.

use std::num::NonZeroU64;

use super::number::integer;
use crate::command::CommandId;

/// Digits of a time to live: added to any present moment it is far from what a deadline may be at most.
const TTL_DIGITS_MAX: usize = 10;

/// A whole request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Short<'a> {
    /// Which command it is.
    pub command: CommandId,
    /// The key.
    pub key: &'a [u8],
    /// What is to be written; `None` for a read or a removal.
    pub value: Option<&'a [u8]>,
    /// How long that is to live, ms.
    pub ttl_ms: Option<NonZeroU64>,
    /// Bytes of the request.
    pub consumed: usize,
}

impl<'a> Short<'a> {
    /// The name of its command, in small letters.
    #[must_use]
    #[inline]
    pub fn name(&self) -> &'static str {
        match self.command {
            CommandId::Get => "get",
            CommandId::MGet => "mget",
            CommandId::Exists => "exists",
            CommandId::MSet => "mset",
            CommandId::SetEx => "setex",
            CommandId::PSetEx => "psetex",
            CommandId::Del => "del",
            CommandId::Unlink => "unlink",
            _ => "set",
        }
    }

    /// Does it remove its key?
    #[must_use]
    #[inline]
    pub fn removes(&self) -> bool {
        matches!(self.command, CommandId::Del | CommandId::Unlink)
    }

    /// May it change its key?
    #[must_use]
    #[inline]
    pub fn writes(&self) -> bool {
        self.value.is_some() || self.removes()
    }

    /// The request that `buffer` begins with, if it is a short one.
    #[must_use]
    #[inline(always)]
    pub fn read(buffer: &'a [u8]) -> Option<Self> {
        let (head, rest) = buffer.split_first_chunk::<8>()?;
        let (command, rest) = match head {
            b"*2\r\n$3\r\n" => match word(b"get", rest) {
                Some(rest) => (CommandId::Get, rest),
                None => (CommandId::Del, word(b"del", rest)?),
            },
            b"*2\r\n$6\r\n" => match word(b"exists", rest) {
                Some(rest) => (CommandId::Exists, rest),
                None => (CommandId::Unlink, word(b"unlink", rest)?),
            },
            b"*3\r\n$3\r\n" | b"*5\r\n$3\r\n" => (CommandId::Set, word(b"set", rest)?),
            b"*2\r\n$4\r\n" => (CommandId::MGet, word(b"mget", rest)?),
            b"*3\r\n$4\r\n" => (CommandId::MSet, word(b"mset", rest)?),
            b"*4\r\n$5\r\n" => (CommandId::SetEx, word(b"setex", rest)?),
            b"*4\r\n$6\r\n" => (CommandId::PSetEx, word(b"psetex", rest)?),
            _ => return None,
        };
        let (key, rest) = string(rest)?;
        let (value, ttl_ms, rest) = match head[1] {
            b'2' => (None, None, rest),
            b'3' => value(rest).map(|(value, rest)| (Some(value), None, rest))?,
            b'4' => {
                let (ttl_ms, rest) = ttl(if command == CommandId::SetEx { 1000 } else { 1 }, rest)?;
                let (value, rest) = value(rest)?;
                (Some(value), Some(ttl_ms), rest)
            }
            _ => {
                let (value, rest) = value(rest)?;
                let option = rest.strip_prefix(b"$2\r\n")?;
                let (ttl_ms, rest) = match word(b"ex", option) {
                    Some(rest) => ttl(1000, rest)?,
                    None => ttl(1, word(b"px", option)?)?,
                };
                (Some(value), Some(ttl_ms), rest)
            }
        };
        Some(Self { command, key, value, ttl_ms, consumed: buffer.len() - rest.len() })
    }
}

/// What stands behind a line of these small letters, or of their capitals.
#[inline(always)]
fn word<'a, const N: usize>(letters: &[u8; N], buffer: &'a [u8]) -> Option<&'a [u8]> {
    let (found, rest) = buffer.split_first_chunk::<N>()?;
    rest.strip_prefix(b"\r\n").filter(|_| found.map(|letter| letter | 0x20) == *letters)
}

/// The time to live that `buffer` begins with, ms, and what stands behind it.
fn ttl(unit_ms: u64, buffer: &[u8]) -> Option<(NonZeroU64, &[u8])> {
    let (digits, rest) = string(buffer).filter(|(digits, _)| digits.len() <= TTL_DIGITS_MAX)?;
    let count = u64::try_from(integer(digits)?).ok()?;
    Some((NonZeroU64::new(count * unit_ms)?, rest))
}

/// The same as [`string`], of under ten thousand bytes.
#[inline(always)]
fn value(buffer: &[u8]) -> Option<(&[u8], &[u8])> {
    string(buffer).or_else(|| {
        let ([b'$', digits @ .., b'\r', b'\n'], rest) = buffer.split_first_chunk::<7>()? else { return None };
        let (bytes, rest) = rest.split_at_checked(usize::try_from(integer(digits)?).ok()?)?;
        Some((bytes, rest.strip_prefix(b"\r\n")?))
    })
}

/// The bulk string of under a thousand bytes that `buffer` begins with, and what stands behind it.
#[inline(always)]
pub(super) fn string(buffer: &[u8]) -> Option<(&[u8], &[u8])> {
    let digit = |byte: u8| usize::from(byte - b'0');
    let (length, head) = match *buffer.first_chunk()? {
        [b'$', ones @ b'0'..=b'9', b'\r', b'\n', _, _] => (digit(ones), 4),
        [b'$', tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', _] => {
            (10 * digit(tens) + digit(ones), 5)
        }
        [b'$', hundreds @ b'1'..=b'9', tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n'] => {
            (100 * digit(hundreds) + 10 * digit(tens) + digit(ones), 6)
        }
        _ => return None,
    };
    let (bytes, rest) = buffer[head..].split_at_checked(length)?;
    Some((bytes, rest.strip_prefix(b"\r\n")?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Parsed, RequestParser, encode_request};
    use super::*;

    /// Requests, whole or cut, some with a byte that is wrong.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let name = proptest::sample::select(vec![
            "GET", "set", "SeT", "gEt", "SETex", "pSETEX", "SETNX", "DEL", "GETS", "mGET", "unLink",
            "EXISTS", "Mset", "EXPIRE",
        ]);
        let of = |words: &'static [&str]| proptest::sample::select(words).prop_map(Vec::from);
        let word = prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..130),
            of(&["EX", "px", "Px", "NX", "EXAT"]),
            of(&["1", "60", "9999999999", "10000000000", "0", "-1", "07", "+7", ""]),
        ];
        let request = (name, proptest::collection::vec(word, 0..6)).prop_map(|(name, words)| {
            let mut args = vec![name.as_bytes()];
            args.extend(words.iter().map(Vec::as_slice));
            let mut out = bytes::BytesMut::new();
            encode_request(&args, &mut out);
            out.to_vec()
        });
        (request, any::<[u8; 4]>(), any::<u8>()).prop_map(|(mut request, tail, how)| {
            match how % 4 {
                0 => request.truncate(usize::from(tail[0])),
                1 => {
                    let at = usize::from(tail[1]) % request.len().min(30);
                    request[at] = if how < 128 { b"0$*\r\n1"[usize::from(tail[0]) % 6] } else { tail[2] };
                }
                _ => request.extend(tail),
            }
            request
        })
    }

    /// What arguments mean, if they are those of a short request.
    fn meant<'a>(args: &[&'a [u8]], consumed: usize) -> Option<Short<'a>> {
        let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        let count = |text| integer(text).filter(|count| (1..10_000_000_000).contains(count));
        let (command, value, ttl_ms) = match *args {
            [_, _] if is(0, "get") => (CommandId::Get, None, 0),
            [_, _] if is(0, "mget") => (CommandId::MGet, None, 0),
            [_, _] if is(0, "del") => (CommandId::Del, None, 0),
            [_, _] if is(0, "unlink") => (CommandId::Unlink, None, 0),
            [_, _] if is(0, "exists") => (CommandId::Exists, None, 0),
            [_, _, value] if is(0, "mset") => (CommandId::MSet, Some(value), 0),
            [_, _, value] if is(0, "set") => (CommandId::Set, Some(value), 0),
            [_, _, time, value] if is(0, "setex") => (CommandId::SetEx, Some(value), 1000 * count(time)?),
            [_, _, time, value] if is(0, "psetex") => (CommandId::PSetEx, Some(value), count(time)?),
            [_, _, value, _, time] if is(0, "set") && is(3, "ex") => {
                (CommandId::Set, Some(value), 1000 * count(time)?)
            }
            [_, _, value, _, time] if is(0, "set") && is(3, "px") => {
                (CommandId::Set, Some(value), count(time)?)
            }
            _ => return None,
        };
        Some(Short { command, key: args[1], value, ttl_ms: NonZeroU64::new(ttl_ms as u64), consumed })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]

        #[test]
        fn what_is_short_is_the_same_to_the_parser(bytes in bytes()) {
            let mut parser = RequestParser::default();
            // Byte by byte: whole strings it would read as this room does.
            let mut steps = (0..=bytes.len()).map(|end| parser.parse(&bytes[..end]));
            let parsed = steps.find(|step| !matches!(step, Ok(Parsed::Incomplete))).unwrap_or(Ok(Parsed::Incomplete));
            let args: Vec<&[u8]> = match parsed {
                Ok(Parsed::Request { .. }) => parser.args(&bytes).iter().collect(),
                _ => Vec::new(),
            };
            let expected = match parsed {
                Ok(Parsed::Request { consumed }) if bytes[0] == b'*' => meant(&args, consumed),
                _ => None,
            };
            prop_assert_eq!(Short::read(&bytes), expected);
        }
    }

    #[test]
    fn what_is_long_is_left_to_the_parser() {
        let request = |length: usize| {
            let value = vec![b'x'; length];
            let mut out = bytes::BytesMut::new();
            encode_request(&[&b"SET"[..], b"k", &value], &mut out);
            out
        };
        for length in [999, 1000, 9999] {
            let whole = request(length);
            assert_eq!(Short::read(&whole).and_then(|it| it.value).map(<[u8]>::len), Some(length));
            assert!((0..whole.len()).all(|end| Short::read(&whole[..end]).is_none()));
        }
        assert_eq!(Short::read(&request(10_000)), None);
        for head in ["0003", "+003", "-003", "   3"] {
            assert_eq!(
                Short::read(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${head}\r\nabc\r\n").as_bytes()),
                None
            );
        }
    }
}
