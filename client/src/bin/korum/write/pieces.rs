//! Large collections, as commands that build them bit by bit.
//!
//! For: what `RESTORE` would have to carry at once. Pure: items in, commands out.
//! Not here: the groups of streams (`groups`), sending (`large`).

use bytes::Bytes;
use korum_client::Args;
use korum_protocol::rdb::RdbError;
use korum_protocol::rdb::file::Key;
use korum_protocol::rdb::form::{Form, Kind};
use korum_protocol::rdb::items::{Item, Items};

use super::groups;

/// Bytes of the commands of one piece, about.
const PIECE_BYTES: usize = 1 << 20;
/// Arguments of one command, at most, and commands of one piece.
const PIECE_ARGUMENTS: usize = 10_000;
/// What an argument costs beside its own bytes, about.
const ARGUMENT_BYTES: usize = 16;
/// A node takes 32 MiB in one transaction, what arguments cost included.
const UNIT_BYTES_MAX: usize = 16 << 20;

/// Commands that are sent together.
#[derive(Clone, Debug)]
pub struct Piece {
    /// In their order. Sent twice they do the same as once, but those of lists.
    pub commands: Vec<Args>,
    /// How many items a list has before them.
    pub length_before: u64,
    /// When the last of its items ends, Unix ms; `u64::MAX` if one never does.
    pub until_ms: u64,
    bytes: usize,
}

impl Piece {
    fn has_room(&self) -> bool {
        self.bytes < PIECE_BYTES && self.commands.len() < PIECE_ARGUMENTS
    }

    /// Can it be one transaction? Otherwise it is one large command, and, of a hash, deadlines of its fields.
    pub fn is_unit(&self) -> bool {
        self.bytes < UNIT_BYTES_MAX
    }
}

/// Makes pieces of one value.
#[derive(Debug)]
pub struct Pieces {
    key: Bytes,
    form: Form,
    items: Items,
    /// Items so far.
    length: u64,
    /// Those of them that have no deadline.
    lasting: u64,
    /// What stands behind the entries of a stream.
    behind: Vec<u8>,
}

impl Pieces {
    /// Of the value of this key.
    pub fn new(key: &Key) -> Self {
        let items = Items::new(key.form);
        Self { key: key.name.clone(), form: key.form, items, length: 0, lasting: 0, behind: Vec::new() }
    }

    /// The next bytes of the value, which end between two items.
    ///
    /// # Errors
    /// When they are damaged.
    pub fn read(&mut self, mut bytes: &[u8]) -> Result<Vec<Piece>, RdbError> {
        let Self { key, form, items, length, lasting, .. } = self;
        let mut made = Vec::new();
        items.read(&mut bytes, &mut |item| {
            *lasting += u64::from(!matches!(item, Item::Field { deadline_ms: Some(_), .. }));
            add(&mut made, key, form.kind(), *length, item);
            *length += 1;
            Ok(())
        })?;
        self.behind.extend_from_slice(bytes);
        Ok(made)
    }

    /// The command that counts the items of the value, and the least that it answers when all pieces are there.
    pub fn count(&self) -> (Args, u64) {
        let name = match self.form.kind() {
            Kind::List => "LLEN",
            Kind::Set => "SCARD",
            Kind::SortedSet => "ZCARD",
            Kind::Stream => "XLEN",
            _ => "HLEN",
        };
        (Args::new().with((name, &self.key)), self.lasting)
    }

    /// All bytes were read: what else belongs to the value, a piece or two at a time.
    pub fn behind(&self) -> impl Iterator<Item = Result<Vec<Piece>, RdbError>> + Send {
        let commands = (self.form.kind() == Kind::Stream)
            .then(|| groups::commands(&self.key, self.form, &self.behind))
            .into_iter();
        let mut commands = commands.flatten();
        std::iter::from_fn(move || {
            let mut made = Vec::new();
            while made.last().is_none_or(Piece::has_room) {
                match commands.next() {
                    Some(Ok(command)) => push(&mut made, 0, command),
                    Some(Err(error)) => return Some(Err(error)),
                    None => break,
                }
            }
            (!made.is_empty()).then_some(Ok(made))
        })
    }
}

/// Adds a command to the last piece, or begins one.
fn push(made: &mut Vec<Piece>, length: u64, command: Args) {
    let bytes = command.iter().map(|word| word.len() + ARGUMENT_BYTES).sum();
    match made.last_mut() {
        // A large command goes alone: with others it could be more than one transaction takes.
        Some(piece) if piece.has_room() && bytes < PIECE_BYTES => {
            piece.bytes += bytes;
            piece.commands.push(command);
        }
        _ => made.push(Piece { commands: vec![command], length_before: length, until_ms: u64::MAX, bytes }),
    }
}

/// Adds an item to the last command, or begins one.
fn add(made: &mut Vec<Piece>, key: &Bytes, kind: Kind, length: u64, item: Item<'_>) {
    if let Item::Entry { id, fields } = item {
        let entry = Args::new().with(("XADD", key, groups::text(id)));
        return push(made, length, fields.iter().fold(entry, |entry, field| entry.with(&**field)));
    }
    let has_room = |piece: &Piece| {
        piece.bytes < PIECE_BYTES
            && piece.commands.first().is_some_and(|command| command.len() < PIECE_ARGUMENTS)
    };
    if !made.last().is_some_and(has_room) {
        let name = match kind {
            Kind::List => "RPUSH",
            Kind::Set => "SADD",
            Kind::SortedSet => "ZADD",
            _ => "HSET",
        };
        made.push(Piece {
            commands: vec![Args::new().with((name, key))],
            length_before: length,
            until_ms: 0,
            bytes: 0,
        });
    }
    let Some(piece) = made.last_mut() else { return };
    let deadline_ms = if let Item::Field { deadline_ms, .. } = item { deadline_ms } else { None };
    piece.until_ms = piece.until_ms.max(deadline_ms.unwrap_or(u64::MAX));
    let mut put = |parts: &[&[u8]]| {
        for part in parts {
            piece.commands[0].push(part);
            piece.bytes += part.len();
        }
    };
    match item {
        Item::Member(member) => put(&[member]),
        Item::Scored { member, score } => put(&[score.to_string().as_bytes(), member]),
        Item::Field { field, value, .. } => {
            put(&[field, value]);
            if let Some(deadline) = deadline_ms {
                let ends = Args::new().with(("HPEXPIREAT", key, deadline)).with(("FIELDS", 1u64, field));
                piece.bytes += field.len();
                piece.commands.push(ends);
            }
        }
        Item::Entry { .. } => {}
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::rdb::string::{write, write_length};

    use super::*;

    fn commands(pieces: &[Piece]) -> Vec<String> {
        let words = |args: &Args| args.iter().map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ");
        pieces.iter().flat_map(|piece| piece.commands.iter().map(words)).collect()
    }

    fn key(form: Form) -> Key {
        Key { database: 0, name: "k".into(), form, deadline_ms: None, idle_seconds: None, at: 0 }
    }

    #[test]
    fn items_become_few_commands() {
        let mut body = Vec::new();
        write_length(&mut body, 3);
        for (member, score) in [("a", 1.5), ("b", f64::INFINITY), ("c", -2.0f64)] {
            write(&mut body, member.as_bytes(), None);
            body.extend(score.to_le_bytes());
        }
        let made = Pieces::new(&key(Form::SortedSet)).read(&body).unwrap();
        assert_eq!(commands(&made), ["ZADD k 1.5 a inf b -2 c"]);
    }

    #[test]
    fn a_large_entry_goes_alone() {
        let mut made = Vec::new();
        let entry = |bytes: usize| Args::new().with(("XADD", "k", "1-0")).with(("f", vec![0u8; bytes]));
        [10, 10, 20 << 20, 10].into_iter().for_each(|bytes| push(&mut made, 0, entry(bytes)));
        let pieces: Vec<_> = made.iter().map(|piece| (piece.commands.len(), piece.is_unit())).collect();
        assert_eq!(pieces, [(2, true), (1, false), (1, true)]);
    }

    #[test]
    fn a_long_list_is_cut_and_counted() {
        let mut body = Vec::new();
        write_length(&mut body, 25_000);
        (0..25_000u32).for_each(|number| write(&mut body, number.to_string().as_bytes(), None));
        let made = Pieces::new(&key(Form::List)).read(&body).unwrap();
        let starts: Vec<u64> = made.iter().map(|piece| piece.length_before).collect();
        assert_eq!(starts, [0, 9_998, 19_996]);
        assert_eq!(made.iter().map(|piece| piece.commands[0].len() as u64 - 2).sum::<u64>(), 25_000);
    }
}
