//! Which keys a server's commands have changed.
//!
//! For: reading the stream that a server sends to its replicas. Pure: commands in, names out.
//! Not here: copying what has changed (`follow`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use korum_client::Args;
use korum_protocol::command::{key_positions, resolve};

use crate::write::Stopped;

/// What a server's commands have changed.
#[derive(Debug, Default)]
pub struct Changes {
    /// The database that its commands are about.
    database: u64,
    /// Names of keys, by database.
    pub keys: BTreeMap<u64, BTreeSet<Bytes>>,
    /// How many keys there are.
    pub number: usize,
    /// Commands that change functions.
    pub functions: Vec<Args>,
    /// Commands whose keys nobody knows.
    pub unknown: BTreeSet<String>,
}

impl Changes {
    /// Nothing yet; the first command is about this database.
    pub fn new(database: u64) -> Self {
        Self { database, ..Self::default() }
    }

    /// Takes in one command of a server.
    ///
    /// # Errors
    /// When it changes more than keys.
    pub fn note(&mut self, command: &[Bytes]) -> Result<(), Stopped> {
        let Some(name) = command.first().map(|name| String::from_utf8_lossy(name).to_ascii_lowercase())
        else {
            return Ok(());
        };
        let number =
            |at: usize| command.get(at).and_then(|text| std::str::from_utf8(text).ok()?.parse::<u64>().ok());
        match name.as_str() {
            "select" => self.database = number(1).unwrap_or(0),
            "ping" | "replconf" | "multi" | "exec" | "publish" | "spublish" | "script" => {}
            "function" => self.functions.push(command.iter().fold(Args::new(), |args, word| args.with(word))),
            "flushall" | "flushdb" | "swapdb" => {
                let name = name.to_ascii_uppercase();
                return Err(Stopped(format!(
                    "the server has executed {name}, which cannot be followed: import again"
                )));
            }
            _ => {
                // Those that name another database change the same key there.
                let into = match name.as_str() {
                    "move" => number(2),
                    "copy" => (3..command.len())
                        .find(|&at| command[at].eq_ignore_ascii_case(b"db"))
                        .and_then(|at| number(at + 1)),
                    _ => None,
                };
                let Some(keys) = keys(&name, command) else {
                    self.unknown.insert(name);
                    return Ok(());
                };
                for database in [Some(self.database), into].into_iter().flatten() {
                    for key in &keys {
                        self.number +=
                            usize::from(self.keys.entry(database).or_default().insert(key.clone()));
                    }
                }
            }
        }
        Ok(())
    }
}

/// The keys of a command, if it is known.
fn keys(name: &str, command: &[Bytes]) -> Option<Vec<Bytes>> {
    // Copied: a part of the command would keep all of it in memory, its values as well.
    let copied = |position: usize| command.get(position).map(|key| Bytes::copy_from_slice(key));
    if name == "restore-asking" {
        // So a Redis Cluster writes what another node hands over.
        return copied(1).map(|key| vec![key]);
    }
    let (mut buffer, mut ranges) = (Vec::new(), Vec::new());
    for word in command {
        ranges.push(buffer.len()..buffer.len() + word.len());
        buffer.extend_from_slice(word);
    }
    let args = korum_protocol::resp::Args::new(&buffer, &ranges);
    let positions = key_positions(resolve(&args).ok()?, &args).ok()?;
    Some(positions.filter_map(copied).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(changes: &mut Changes, command: &str) -> Result<(), Stopped> {
        changes
            .note(&command.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect::<Vec<_>>())
    }

    #[test]
    fn commands_tell_which_keys_they_changed() {
        let mut changes = Changes::new(7);
        for command in [
            "restore-asking e 0 payload",
            "SELECT 3",
            "MULTI",
            "set a 1",
            "SUNIONSTORE b c a",
            "MOVE a 5",
            "EXEC",
            "PING",
            "COPY c d DB 5",
            "json.set x",
        ] {
            note(&mut changes, command).unwrap();
        }
        let of = |database: u64| changes.keys[&database].iter().map(|key| &key[..]).collect::<Vec<_>>();
        assert_eq!((of(3), of(5)), (vec![&b"a"[..], b"b", b"c", b"d"], vec![&b"a"[..], b"c", b"d"]));
        assert_eq!((of(7), changes.number, changes.unknown.len()), (vec![&b"e"[..]], 8, 1));
        assert!(note(&mut changes, "FLUSHALL").is_err());
    }
}
