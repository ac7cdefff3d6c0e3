//! Keys as they are now, asked for one by one.
//!
//! For: copying what changes in a server after its data was imported, until somebody says that it is enough; and all
//! keys of a server that refuses replicas.
//! Not here: which keys a command changes (`changes`), the connection (`server`), writing (`write`).
//!
//! A change is not repeated here: it only tells which keys it touched, and these are copied whole, as they are by then.
//! So it does not matter what the command was, whether its keys are in one slot, or whether a change is seen twice.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use korum_protocol::rdb::file::Key;
use korum_protocol::rdb::form::Kind;
use korum_protocol::rdb::payload;
use korum_protocol::resp::decode::{Reply, encode_request};
use tokio::signal::ctrl_c;
use tokio::time::sleep;

use super::Options;
use super::changes::Changes;
use super::inventory::{Inventory, shown};
use super::progress::{Progress, Size};
use super::server::Server;
use crate::cluster::Loss;
use crate::units::{bytes, count};
use crate::write::{Life, Stopped, Write, Writer};

/// Keys that are asked for together.
const TOGETHER: usize = 200;
/// Changed keys that are collected before they are copied.
const CHANGED_MAX: usize = 20_000;
/// A server is told this often how far we are; it gives up a replica that is silent for a minute.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// A server says something every ten seconds. One that says nothing for so long is gone.
const SILENCE: Duration = Duration::from_secs(60);

/// Copies all keys that are wanted of a server that is only asked.
///
/// # Errors
/// When the server or the cluster does not go on.
pub async fn scan(
    mut server: Box<Server>,
    mut writer: Option<&mut Writer>,
    options: &Options,
    found: &mut Inventory,
    progress: &mut Progress,
) -> Result<(), Stopped> {
    let mut read = 0;
    for (database, _) in server.databases().await? {
        let mut cursor = Bytes::from_static(b"0");
        loop {
            server.select(database).await?;
            let words = [&b"SCAN"[..], &cursor, b"COUNT", b"1000"];
            let reply = server.call(&words).await?;
            let Reply::Array(parts) = &reply else {
                return Err(Stopped("SCAN answered something else".to_owned()));
            };
            let [Reply::Bulk(next), Reply::Array(names)] = &parts[..] else {
                return Err(Stopped("SCAN answered something else".to_owned()));
            };
            cursor = next.clone();
            let names = names.iter().filter_map(Reply::as_bytes);
            let names = names.filter(|name| options.wants_name(database, name));
            // Copied: a part of the answer would keep all of it in memory.
            let names: Vec<Bytes> = names.map(|name| Bytes::copy_from_slice(name)).collect();
            read += copy(&mut server, writer.as_deref_mut(), Some(found), database, &names).await?;
            progress.tell(read, found.keys());
            if *cursor == *b"0" {
                break;
            }
        }
    }
    Ok(())
}

/// Copies keys of a database as they are now; those that are not there are deleted. Returns how many bytes they had.
async fn copy(
    server: &mut Server,
    mut writer: Option<&mut Writer>,
    mut found: Option<&mut Inventory>,
    database: u64,
    names: &[Bytes],
) -> Result<u64, Stopped> {
    let mut read = 0;
    server.select(database).await?;
    for names in names.chunks(TOGETHER) {
        let mut requests = BytesMut::new();
        for name in names {
            // Servers before Redis 7 do not know the first.
            encode_request(&[b"PEXPIRETIME", &name[..]], &mut requests);
            encode_request(&[b"PTTL", &name[..]], &mut requests);
            encode_request(&[b"DUMP", &name[..]], &mut requests);
        }
        server.send(&requests).await?;
        for key in names {
            // One after the other, so that no more than one value waits here.
            let moment = server.reply().await?.as_integer();
            let left = server.reply().await?.as_integer();
            let life = match (moment, left) {
                (Some(ms @ 1..), _) => Life::Until(ms.unsigned_abs()),
                (None, Some(ms @ 1..)) => Life::For(ms.unsigned_abs()),
                _ => Life::Ever,
            };
            let write = match server.reply().await? {
                Reply::Bulk(payload) => {
                    read += payload.len() as u64;
                    if let Some(found) = found.as_deref_mut()
                        && !count_in(found, database, key, life, &payload)
                    {
                        continue;
                    }
                    Write::Restore { key: key.clone(), payload, life, idle_seconds: None }
                }
                Reply::Error(text) => {
                    if let Some(writer) = writer.as_deref_mut() {
                        writer.refuse(key, String::from_utf8_lossy(&text).into_owned());
                    }
                    continue;
                }
                // Expired or deleted since it was named.
                _ if found.is_some() => continue,
                _ => Write::Delete { key: key.clone() },
            };
            if let Some(writer) = writer.as_deref_mut() {
                writer.write_any(database, write).await?;
            }
        }
    }
    Ok(read)
}

/// Counts a value; false if it is a module's, and not to be written.
fn count_in(found: &mut Inventory, database: u64, name: &Bytes, life: Life, value: &[u8]) -> bool {
    // What is not known here the cluster refuses, and says so.
    let Ok((form, body)) = payload::value(value) else { return true };
    let deadline_ms = match life {
        Life::Ever => None,
        Life::Until(ms) | Life::For(ms) => Some(ms),
    };
    let key = Key { database, name: name.clone(), form, deadline_ms, idle_seconds: None, at: 0 };
    found.add(&key, body.len() as u64);
    form.kind() != Kind::Module
}

/// Copies what changes in a server whose data was imported, until Ctrl-C, and then what had changed until then.
///
/// # Errors
/// When the server or the cluster does not go on, or the server does what cannot be followed.
pub async fn run(server: &mut Server, writer: &mut Writer, options: &Options) -> Result<(), Stopped> {
    let mut other = server.again(SILENCE).await?;
    let mut progress = Progress::new(Size::Unknown);
    progress.say("all data is imported; what changes is copied until Ctrl-C");
    let (mut changes, mut copied, mut unknown) = (Changes::new(server.database()), 0, BTreeSet::new());
    let (mut interrupt, mut has_more, mut silent) = (pin!(ctrl_c()), false, Duration::ZERO);
    // Where the server stood when it was asked; and at Ctrl-C.
    let (mut position, mut asked, mut end) = (server.offset(), Instant::now(), None);
    while end.is_none_or(|end| server.offset() < end) {
        tokio::select! {
            biased;
            _ = &mut interrupt => {
                if end.is_some() {
                    return Err(Stopped("Ctrl-C came again, before all changes were copied".to_owned()));
                }
                interrupt.set(ctrl_c());
                position = other.position().await?;
                end = Some(position);
                progress.say("copying what has changed until now; Ctrl-C again leaves it behind");
            }
            () = std::future::ready(()), if has_more => {}
            filled = server.fill_own(SILENCE) => {
                filled?;
                silent = Duration::ZERO;
            }
            () = sleep(TELL_EVERY) => {
                silent += TELL_EVERY;
                if silent >= SILENCE {
                    return Err(Stopped(format!("{} sends no changes any more", server.seed.address)));
                }
            }
        }
        let before = server.waiting();
        while changes.number < CHANGED_MAX
            && let Some(command) = server.next()?
        {
            let Reply::Array(words) = command else { continue };
            changes.note(&words.iter().filter_map(Reply::as_bytes).cloned().collect::<Vec<_>>())?;
        }
        has_more = changes.number >= CHANGED_MAX;
        let taken = before - server.waiting();
        for command in changes.functions.drain(..).filter(|_| options.wants_libraries()) {
            writer.function(command).await?;
        }
        for (database, names) in std::mem::take(&mut changes.keys) {
            let names: Vec<Bytes> =
                names.into_iter().filter(|name| options.wants_name(database, name)).collect();
            copied += names.len() as u64;
            copy(&mut other, Some(writer), None, database, &names).await?;
        }
        changes.number = 0;
        // The next change of a key has to come after this one.
        writer.finish().await?;
        for name in std::mem::take(&mut changes.unknown) {
            if unknown.insert(name.clone()) {
                let why = "a command whose keys are not known here: what it changed is not copied";
                progress.say(&format!("the server has executed {}, {why}", shown(&name)));
                writer.refuse(name.as_bytes(), why.to_owned());
            }
        }
        server.acknowledge(taken as u64).await?;
        if asked.elapsed() >= TELL_EVERY {
            if writer.loss().await.is_some_and(Loss::is_certain) {
                return Err(Stopped("changes do not bring back what is lost".to_owned()));
            }
            // This also keeps the connection open at servers that close idle ones.
            (position, asked) = (other.position().await?, Instant::now());
        }
        progress.note(&match position.saturating_sub(server.offset()) {
            0 => format!("{} changed keys copied; nothing waits", count(copied)),
            waiting => format!("{} changed keys copied; {} of changes wait", count(copied), bytes(waiting)),
        });
    }
    progress.end();
    Ok(())
}
