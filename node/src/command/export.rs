//! A partition in pieces, for backups: `KORUM EXPORT`.
//!
//! For: entries as `DUMP` writes them, with their deadlines, and what changed since a piece was read.
//! Not here: which node is asked (`dispatch::everywhere`), putting pieces together (the command line's `backup`).
//!
//! A piece is read under the partition's lock, so it is as of one moment. A partition that takes several is put together
//! as of the last one: whoever asks replaces what stood at the places that changed since the first.

use std::collections::BTreeSet;

use korum_protocol::id::{Epoch, Position};
use korum_protocol::resp::ReplyWriter;

use super::key::rdb;
use super::{Call, SYNTAX_ERROR};
use crate::replication::history::History;
use crate::store::database::split;
use crate::store::{Databases, EntryRef, HashPosition, reserved};

/// Bytes of values after which a piece ends: a few milliseconds under the lock. Most partitions are one piece.
const PIECE_BYTES: usize = 1 << 20;
/// Entries that are put in order together.
const KEYS_AT_ONCE: usize = 256;
/// Places that may have changed since: beyond that everything is read anew.
const CHANGED_MAX: usize = 1 << 16;

/// `KORUM EXPORT partition from`: `[next, [era, sequence], [], entries]`, where `next` is -1 at the end.
///
/// `KORUM EXPORT partition SINCE era sequence`: the same with all places that have changed since then, and what stands
/// there now; null if the partition cannot tell.
///
/// Five elements are an entry: its place, its database, its name, its deadline (Unix ms, 0 for none), its payload.
pub fn export(call: &mut Call<'_>, history: &mut History) {
    // From now on it can tell what changes, also where there are no other copies.
    history.watch();
    let Some(position) = history.position() else { return call.reply.error(SYNTAX_ERROR) };
    let number = |at: usize| std::str::from_utf8(call.args.get(at)?).ok()?.parse::<u64>().ok();
    let is_since = call.args.get(3).is_some_and(|word| word.eq_ignore_ascii_case(b"since"));
    match (call.args.len(), number(3), number(4), number(5)) {
        (4, Some(from), ..) => piece(call, position, HashPosition::new(from)),
        (6, _, Some(era), Some(sequence)) if is_since => {
            let since = Position { era: Epoch(era), sequence };
            let changed = history.since(since).filter(|places| places.len() <= CHANGED_MAX);
            match changed.map(|places| places.collect::<BTreeSet<_>>()) {
                Some(places) => changes(call, position, &places),
                None => call.reply.null(),
            }
        }
        _ => call.reply.error(SYNTAX_ERROR),
    }
}

fn piece(call: &mut Call<'_>, position: Position, from: HashPosition) {
    let (mut entries, mut bytes, mut next) = (Vec::new(), 0, Some(from));
    while let Some(at) = next.filter(|_| bytes < PIECE_BYTES) {
        let mut scanned = call.keyspace.scan(at, KEYS_AT_ONCE);
        let fills = |entry: &EntryRef<'_>| {
            bytes += entry.key().len() + entry.value().state_bytes();
            bytes >= PIECE_BYTES
        };
        if let Some(last) = scanned.entries.iter().position(fills) {
            // Not cut off: entries of one place stay together.
            scanned = call.keyspace.scan(at, last + 1);
        }
        entries.extend(scanned.entries);
        next = scanned.next;
    }
    entries.retain(|entry| is_told(*entry, call.now_ms));
    call.reply.array(4);
    call.reply.integer(next.map_or(-1, |next| next.get() as i64));
    tell_position(&mut call.reply, position);
    call.reply.array(0);
    call.reply.array(5 * entries.len());
    for entry in entries {
        let place = call.keyspace.hash_position(entry.key());
        tell(&mut call.reply, call.names.databases(), place, entry);
    }
}

fn changes(call: &mut Call<'_>, position: Position, places: &BTreeSet<HashPosition>) {
    let entries: Vec<_> = places
        .iter()
        .flat_map(|&place| call.keyspace.at(place).map(move |entry| (place, entry)))
        .filter(|(_, entry)| is_told(*entry, call.now_ms))
        .collect();
    call.reply.array(4);
    call.reply.integer(-1);
    tell_position(&mut call.reply, position);
    call.reply.array(places.len());
    places.iter().for_each(|place| call.reply.integer(place.get() as i64));
    call.reply.array(5 * entries.len());
    for (place, entry) in entries {
        tell(&mut call.reply, call.names.databases(), place, entry);
    }
}

/// Neither expired nor Korum's own.
fn is_told(entry: EntryRef<'_>, now_ms: u64) -> bool {
    !entry.is_expired(now_ms) && !reserved::is_reserved(entry.key())
}

fn tell_position(reply: &mut ReplyWriter<'_>, position: Position) {
    reply.array(2);
    reply.integer(position.era.0.cast_signed());
    reply.integer(position.sequence.cast_signed());
}

fn tell(reply: &mut ReplyWriter<'_>, databases: &Databases, place: HashPosition, entry: EntryRef<'_>) {
    let (room, name) = split(entry.key());
    reply.integer(place.get() as i64);
    reply.integer(databases.database(room).into());
    reply.bulk(name);
    reply.integer(entry.deadline_ms().unwrap_or(0).cast_signed());
    match entry.shareable() {
        Some(string) => rdb::reply_string(reply, string),
        None => reply.bulk_held(&rdb::dump(entry.value()).into()),
    }
}
