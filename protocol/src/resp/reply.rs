//! Typed answers become bytes, in RESP2 or RESP3.
//!
//! For: writing replies into a buffer with no value in between.
//! Not here: decoding (`decode`), the texts of errors (`command` families).

use bytes::{BufMut, Bytes, BytesMut};

use crate::rope::{HELD_BYTES_MIN, Held, Mark, Rope};

/// Which RESP a connection speaks; `HELLO` changes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ProtocolVersion {
    /// The default of a fresh connection.
    #[default]
    Resp2,
    /// After `HELLO 3`.
    Resp3,
}

/// Appends replies to a buffer, in the connection's protocol version.
pub struct ReplyWriter<'a> {
    out: &'a mut BytesMut,
    /// Where long strings are held; without it they are copied.
    held: Option<&'a mut Held>,
    version: ProtocolVersion,
}

impl<'a> ReplyWriter<'a> {
    /// A writer that appends to `out`.
    pub fn new(out: &'a mut BytesMut, version: ProtocolVersion) -> Self {
        Self { out, held: None, version }
    }

    /// A writer that appends to `out`, and holds on to long strings that are handed over.
    pub fn holding(out: &'a mut Rope, version: ProtocolVersion) -> Self {
        Self { out: &mut out.bytes, held: Some(&mut out.held), version }
    }

    /// The same writer, for somebody who writes a part of the reply.
    pub fn reborrow(&mut self) -> ReplyWriter<'_> {
        ReplyWriter { out: self.out, held: self.held.as_deref_mut(), version: self.version }
    }

    /// The version that this writer speaks.
    #[must_use]
    pub fn version(&self) -> ProtocolVersion {
        self.version
    }

    /// Makes room for so many more bytes at once: growing in steps, a long answer would be in memory twice.
    pub fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// The present end of what was written.
    #[must_use]
    pub fn mark(&self) -> Mark {
        let bytes = self.out.len();
        self.held.as_ref().map_or(Mark::behind(bytes), |held| held.mark(bytes))
    }

    /// Bytes written after a mark.
    #[must_use]
    pub fn written_since(&self, mark: Mark) -> usize {
        let held = self.held.as_ref().map_or(0, |held| held.total_since(mark));
        self.copied_since(mark) + held
    }

    /// Of those, the bytes that were copied.
    #[must_use]
    pub fn copied_since(&self, mark: Mark) -> usize {
        self.out.len() - mark.bytes
    }

    /// Whether it holds on to long strings instead of copying them.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.held.is_some()
    }

    /// What was written after a mark is an error.
    #[must_use]
    pub fn is_error_since(&self, mark: Mark) -> bool {
        self.out.get(mark.bytes) == Some(&b'-')
    }

    /// Takes back what was written after a mark.
    pub fn take_back(&mut self, mark: Mark) {
        self.out.truncate(mark.bytes);
        if let Some(held) = &mut self.held {
            held.truncate(mark.strings);
        }
    }

    fn is_resp3(&self) -> bool {
        self.version == ProtocolVersion::Resp3
    }

    fn header(&mut self, kind: u8, number: i64) {
        match usize::try_from(number) {
            Ok(number) => encode_header(kind, number, self.out),
            Err(_) => put_any_header(kind, number, self.out),
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.out.reserve(text.len() + 3);
        self.out.put_u8(kind);
        let start = self.out.len();
        self.out.extend_from_slice(text);
        // A line must not end early: what a caller put into it cannot forge a second reply.
        self.out[start..]
            .iter_mut()
            .filter(|byte| matches!(byte, b'\r' | b'\n'))
            .for_each(|byte| *byte = b' ');
        self.out.put_slice(b"\r\n");
    }

    /// `+text`
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// `+OK`
    pub fn ok(&mut self) {
        self.out.put_slice(b"+OK\r\n");
    }

    /// `-text`: the text starts with its prefix (`ERR …`, `WRONGTYPE …`).
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text.as_bytes());
    }

    /// `-text` from bytes that may quote a client's arguments.
    pub fn error_bytes(&mut self, text: &[u8]) {
        self.line(b'-', text);
    }

    /// `:number`
    pub fn integer(&mut self, number: i64) {
        self.header(b':', number);
    }

    /// `$length bytes`
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.out.reserve(HEADER_BYTES_MAX + bytes.len() + 2);
        encode_header(b'$', bytes.len(), self.out);
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// As [`Self::bulk`], for a string that can be held on to: a long one is not copied.
    pub fn bulk_held(&mut self, string: &Bytes) {
        if string.len() >= HELD_BYTES_MIN { self.bulk_shared(string) } else { self.bulk(string) }
    }

    /// The same at any length, for one that is an allocation of its own and mostly goes straight to a socket.
    pub fn bulk_shared(&mut self, string: &Bytes) {
        let Some(held) = &mut self.held else { return self.bulk(string) };
        encode_header(b'$', string.len(), self.out);
        held.push(self.out.len(), string.clone());
        self.out.put_slice(b"\r\n");
    }

    /// As [`Self::bulk_held`], with some bytes before and behind it in the same string.
    pub fn bulk_around(&mut self, front: &[u8], string: &Bytes, back: &[u8]) {
        encode_header(b'$', front.len() + string.len() + back.len(), self.out);
        self.raw(front);
        self.raw_held(string.clone());
        self.raw(back);
        self.raw(b"\r\n");
    }

    /// An integer as a bulk string, as `GET` answers for a counter.
    pub fn bulk_integer(&mut self, number: i64) {
        self.bulk(itoa::Buffer::new().format(number).as_bytes());
    }

    /// Nothing, where a bulk string or a value is expected: `$-1` or `_`.
    pub fn null(&mut self) {
        self.out.put_slice(if self.is_resp3() { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Nothing, where an array is expected: `*-1` or `_`.
    pub fn null_array(&mut self) {
        self.out.put_slice(if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Opens an array of `length` elements, which the caller writes next.
    pub fn array(&mut self, length: usize) {
        self.header(b'*', length as i64);
    }

    /// Opens a map of `pairs`, which the caller writes next as key, value, key, value …: a flat array in RESP2.
    pub fn map(&mut self, pairs: usize) {
        if self.is_resp3() { self.header(b'%', pairs as i64) } else { self.header(b'*', 2 * pairs as i64) }
    }

    /// Opens a set of `length` elements: an array in RESP2.
    pub fn set(&mut self, length: usize) {
        self.header(if self.is_resp3() { b'~' } else { b'*' }, length as i64);
    }

    /// Opens a push message of `length` elements: an array in RESP2.
    pub fn push(&mut self, length: usize) {
        self.header(if self.is_resp3() { b'>' } else { b'*' }, length as i64);
    }

    /// A boolean: `#t` or `:1`.
    pub fn boolean(&mut self, value: bool) {
        if self.is_resp3() {
            self.out.put_slice(if value { b"#t\r\n" } else { b"#f\r\n" });
        } else {
            self.integer(i64::from(value));
        }
    }

    /// A double, as text that the caller formatted as Redis does: `,text` or a bulk string.
    pub fn double(&mut self, text: &str) {
        if self.is_resp3() { self.line(b',', text.as_bytes()) } else { self.bulk(text.as_bytes()) }
    }

    /// An integer of any size, as its digits: `(digits` or a bulk string.
    pub fn big_number(&mut self, digits: &str) {
        if self.is_resp3() { self.line(b'(', digits.as_bytes()) } else { self.bulk(digits.as_bytes()) }
    }

    /// Text with a format of three letters (`txt`, `mkd`): `=` in RESP3, a bulk string in RESP2.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        debug_assert_eq!(format.len(), 3);
        if self.is_resp3() {
            self.header(b'=', text.len() as i64 + 4);
            self.out.put_slice(format.as_bytes());
            self.out.put_u8(b':');
            self.out.put_slice(text);
            self.out.put_slice(b"\r\n");
        } else {
            self.bulk(text);
        }
    }

    /// Text of several lines for people: verbatim in RESP3, and in RESP2 a status for each line, since `redis-cli` shows a
    /// string with its line ends escaped.
    pub fn lines(&mut self, text: &str) {
        if self.is_resp3() {
            return self.verbatim("txt", text.as_bytes());
        }
        self.array(text.lines().count());
        for line in text.lines() {
            self.line(b'+', line.replace('\r', " ").as_bytes());
        }
    }

    /// Bytes that are already a reply in this version (from another node, or cached).
    pub fn raw(&mut self, reply: &[u8]) {
        self.out.put_slice(reply);
    }

    /// The same; long bytes are held and not copied, if this writes to a rope.
    pub fn raw_held(&mut self, reply: Bytes) {
        match self.held.as_mut().filter(|_| reply.len() >= HELD_BYTES_MIN) {
            Some(held) => held.push(self.out.len(), reply),
            None => self.raw(&reply),
        }
    }
}

/// The kind, a number of 20 characters, and the end of the line.
const HEADER_BYTES_MAX: usize = 23;

/// Appends the header of an array (`*`), a bulk string (`$`) and their like.
#[inline(always)]
pub fn encode_header(kind: u8, number: usize, out: &mut BytesMut) {
    // Those of a known length are written without a call.
    let digit = |unit: usize| b'0' + (number / unit % 10) as u8;
    match number {
        0..10 => out.extend_from_slice(&[kind, digit(1), b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
        100..1000 => out.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => put_any_header(kind, number as i64, out),
    }
}

fn put_any_header(kind: u8, number: i64, out: &mut BytesMut) {
    out.extend_from_slice(&[kind]);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}
