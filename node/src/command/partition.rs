//! What one partition answers when every partition is asked.
//!
//! For: the parts of `DBSIZE KEYS SCAN RANDOMKEY FLUSHDB FLUSHALL`, as the internal commands `KORUM PART` and
//! `KORUM CLEAR`, whose argument 2 is the partition's number. They are about the call's database.
//! Not here: which partitions are asked, and what their answers make together (`dispatch::everywhere`).

use std::borrow::Cow;

use korum_protocol::command::glob;
use korum_protocol::resp::{Args, ReplyWriter};
use smallvec::SmallVec;

use super::args::{is, small_integer};
use super::{Call, SYNTAX_ERROR, Stop};
use crate::admin::notable::{self, Notable, keep_heaviest};
use crate::store::database::split;
use crate::store::reserved;
use crate::store::{Count, EntryRef, HashPosition, Keyspace};

/// Entries that a step of `SCAN` looks at where its database has few of them, whatever its count: a millisecond.
const LOOKED_MAX: usize = 10_000;

/// Keys that one piece of `FLUSHDB` looks at: a millisecond or two.
const CLEARED_AT_ONCE: usize = 2048;

/// `KORUM CLEAR partition room from`: a piece from a position on; the answer is the partition and where to go on, or empty.
/// Earlier releases say `DB` for the room of the call's database, and take any word for that.
fn clear_piece(call: &mut Call<'_>) {
    let from = std::str::from_utf8(&call.args[4]).ok().and_then(|text| text.parse().ok());
    let Some(from) = from.map(HashPosition::new) else { return call.reply.error(SYNTAX_ERROR) };
    let named = small_integer(&call.args[3]).ok().and_then(|room| u8::try_from(room).ok());
    let named = named.filter(|&room| room != reserved::ROOM);
    let (room, number) = (named.unwrap_or(call.names.room()), super::args::integer(&call.args[2]));
    let keys = call.keyspace.count(room).keys;
    // Nothing else is here: one step, whatever their number.
    if keys == call.keyspace.len() || keys == 0 {
        if keys > 0 {
            call.keyspace.clear_room(room, call.effects.garbage_mut());
            call.effects.cleared_room(room);
        }
        return call.reply.array(0);
    }
    let range = call.keyspace.piece(from, CLEARED_AT_ONCE);
    if call.keyspace.clear_between(room, range, call.effects.garbage_mut()) > 0 {
        call.effects.cleared_part(room, range);
    }
    match number {
        Ok(number) if range.until < HashPosition::END => {
            call.reply.array(2);
            call.reply.integer(number);
            call.reply.integer(range.until.get() as i64);
        }
        _ => call.reply.array(0),
    }
}

/// `KORUM CLEAR partition [DB | room from]`
pub fn clear(call: &mut Call<'_>) {
    if call.args.len() == 5 {
        return clear_piece(call);
    }
    let room = call.names.room();
    if call.args.get(3).is_none() {
        // Functions are not data: they stay, as in Redis.
        let functions = call.keyspace.take(call.keyspace.place(reserved::FUNCTIONS));
        call.effects.garbage_mut().absorb(&mut call.keyspace.clear());
        call.effects.cleared();
        if let Some(functions) = functions {
            let place = call.keyspace.place(reserved::FUNCTIONS);
            call.keyspace.put(place, functions.value.as_ref(), None, call.effects.garbage_mut());
            call.effects.set(place, functions.value.as_ref(), None);
        }
    } else if call.keyspace.count(room).keys > 0 {
        call.keyspace.clear_room(room, call.effects.garbage_mut());
        call.effects.cleared_room(room);
    }
    call.reply.ok();
}

/// `KORUM PART partition COUNT | SIZES | SWAPPED swaps | RANDOM | KEYS pattern
/// | SCAN from count [MATCH pattern] [TYPE type] | LARGE count`
///
/// `KEYS` is what earlier releases ask.
pub fn part(call: &mut Call<'_>) {
    let args = call.args;
    let mut word = SmallVec::<[u8; 8]>::from_slice(args.get(3).unwrap_or_default());
    word.make_ascii_uppercase();
    match &word[..] {
        b"COUNT" => call.reply.integer(call.keyspace.count(call.names.room()).keys as i64),
        b"SIZES" => write_numbers(sizes_in(call.keyspace, call.now_ms).flatten(), &mut call.reply),
        b"SWAPPED" if args.len() == 5 => {
            let swaps = std::str::from_utf8(&args[4]).ok().and_then(|text| text.parse::<u64>().ok());
            call.reply.integer(swaps.is_some_and(|swaps| call.names.databases().swaps() >= swaps).into());
        }
        b"RANDOM" => random(call),
        b"KEYS" if args.len() == 5 => keys(call, &args[4]),
        b"SCAN" if args.len() >= 6 => scan(call),
        b"LARGE" if args.len() == 5 => large(call),
        _ => call.reply.error(SYNTAX_ERROR),
    }
}

/// Of each database that has keys in a partition: its number, its keys, those with a deadline, and what is left until then,
/// ms, of all of them together.
fn sizes_in(keyspace: &Keyspace, now_ms: u64) -> impl Iterator<Item = [u64; 4]> {
    keyspace.visible_counts().map(move |(database, count)| size_figures(database, count, now_ms))
}

/// Those four figures of one database.
#[must_use]
pub fn size_figures(database: u8, count: Count, now_ms: u64) -> [u64; 4] {
    let left_ms = u64::try_from(count.left_ms(now_ms)).unwrap_or(u64::MAX);
    [database.into(), count.keys as u64, count.expires as u64, left_ms]
}

/// An array of these, each as far as an integer of RESP goes.
pub fn write_numbers(numbers: impl Iterator<Item = u64>, reply: &mut ReplyWriter<'_>) {
    let numbers: SmallVec<[u64; 8]> = numbers.collect();
    reply.array(numbers.len());
    for number in numbers {
        reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }
}

/// The largest keys of all databases.
fn large(call: &mut Call<'_>) {
    let count = small_integer(&call.args[4]).ok().and_then(|count| usize::try_from(count).ok());
    let Some(count) = count else { return call.reply.error(SYNTAX_ERROR) };
    let databases = call.names.databases();
    let (mut found, mut least) = (Vec::new(), 0);
    call.keyspace.visit(HashPosition::START, usize::MAX, |entry| {
        let weight = entry.memory_bytes() as u64;
        if weight <= least || entry.is_expired(call.now_ms) || reserved::is_reserved(entry.key()) {
            return;
        }
        let (room, name) = split(entry.key());
        found.push(Notable { key: name.to_vec(), database: databases.database(room), weight });
        if found.len() > 2 * count {
            keep_heaviest(&mut found, count);
            least = found.last().map_or(0, |last| last.weight);
        }
    });
    keep_heaviest(&mut found, count);
    notable::write(&found, &mut call.reply);
}

/// The name of an entry that is alive and in a room.
fn name_in(entry: EntryRef<'_>, room: u8, now_ms: u64) -> Option<&[u8]> {
    let (of, name) = split(entry.key());
    (of == room && !entry.is_expired(now_ms)).then_some(name)
}

fn random(call: &mut Call<'_>) {
    match call.keyspace.random(call.names.room(), call.now_ms, call.random) {
        Some(entry) => call.reply.bulk(split(entry.key()).1),
        None => call.reply.null(),
    }
}

fn keys(call: &mut Call<'_>, pattern: &[u8]) {
    let mut found: Vec<&[u8]> = Vec::new();
    let room = call.names.room();
    call.keyspace.visit(HashPosition::START, usize::MAX, |entry| {
        found.extend(name_in(entry, room, call.now_ms).filter(|name| glob::matches(pattern, name)));
    });
    call.reply.array(found.len());
    for key in found {
        call.reply.bulk(key);
    }
}

fn scan(call: &mut Call<'_>) {
    let number =
        |at: usize| std::str::from_utf8(&call.args[at]).ok().and_then(|text| text.parse::<u64>().ok());
    let (Some(from), Some(count)) = (number(4), number(5)) else { return call.reply.error(SYNTAX_ERROR) };
    let filter = match Filter::parse(&call.args, 6) {
        Ok(filter) => filter,
        Err(text) => return call.reply.error(&text),
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let room = call.names.room();
    let held = call.keyspace.count(room).keys;
    if held == 0 {
        call.reply.array(2);
        call.reply.integer(-1);
        return call.reply.array(0);
    }
    // Where the database has a small share of the keys, more of them are looked at.
    let share = call.keyspace.len() / held;
    let count = if share > 1 { count.max(count.saturating_mul(share).min(LOOKED_MAX)) } else { count };
    let mut found = SmallVec::<[&[u8]; 32]>::new();
    let next = call.keyspace.visit(HashPosition::new(from), count, |entry| {
        if let Some(name) = name_in(entry, room, call.now_ms)
            && filter.pattern.is_none_or(|pattern| glob::matches(pattern, name))
            && filter.type_name.is_none_or(|wanted| is(wanted, entry.value().type_name()))
        {
            found.push(name);
        }
    });
    call.reply.array(2);
    call.reply.integer(next.map_or(-1, |next| next.get() as i64));
    call.reply.array(found.len());
    for key in found {
        call.reply.bulk(key);
    }
}

struct Filter<'a> {
    pattern: Option<&'a [u8]>,
    type_name: Option<&'a [u8]>,
    count: Option<u64>,
}

impl<'a> Filter<'a> {
    fn parse(args: &Args<'a>, first: usize) -> Result<Self, Stop> {
        let mut filter = Filter { pattern: None, type_name: None, count: None };
        let mut at = first;
        while let Some(word) = args.get(at) {
            let Some(value) = args.get(at + 1) else { return Err(Cow::Borrowed(SYNTAX_ERROR)) };
            match word {
                _ if is(word, "match") => filter.pattern = Some(value),
                _ if is(word, "type") => filter.type_name = Some(value),
                _ if is(word, "count") => {
                    let count = std::str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok());
                    let count = count.ok_or(Cow::Borrowed("ERR value is not an integer or out of range"))?;
                    let count = u64::try_from(count).ok().filter(|&count| count > 0);
                    filter.count = Some(count.ok_or(Cow::Borrowed(SYNTAX_ERROR))?);
                }
                _ => return Err(Cow::Borrowed(SYNTAX_ERROR)),
            }
            at += 2;
        }
        Ok(filter)
    }
}

/// The options of `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
pub struct ScanOptions {
    /// Where to go on.
    pub cursor: u64,
    /// About how many keys to look at, if that was said.
    pub count: Option<u64>,
}

impl ScanOptions {
    /// Reads and checks all options.
    ///
    /// # Errors
    /// With Redis' text for a bad cursor or option.
    pub fn parse(args: &Args<'_>) -> Result<Self, Stop> {
        let cursor = std::str::from_utf8(&args[1]).ok().and_then(|text| text.parse().ok());
        let cursor = cursor.ok_or(Cow::Borrowed("ERR invalid cursor"))?;
        let filter = Filter::parse(args, 2)?;
        Ok(Self { cursor, count: filter.count })
    }

    /// The words of the options that each partition is told.
    #[must_use]
    pub fn filter_words<'a>(&self, args: &Args<'a>) -> Vec<&'a [u8]> {
        let words = args.len().saturating_sub(2) / 2;
        let pairs = (0..words).map(|pair| (args.get(2 + 2 * pair), args.get(3 + 2 * pair)));
        pairs
            .filter_map(|(word, value)| Some((word?, value?)))
            .filter(|(word, _)| !word.eq_ignore_ascii_case(b"count"))
            .flat_map(|(word, value)| [word, value])
            .collect()
    }
}
