//! Keys out of bytes.
//!
//! For: reading a source to its end, choosing what is wanted, and handing values on, whole or in pieces. Never more is
//! held than a value that goes whole, the largest item, and what is on its way.
//! Not here: where bytes come from (`source`), how keys get to the cluster (`write`).

use bytes::{Bytes, BytesMut};
use korum_protocol::rdb::file::{Event, Key, Reader};
use korum_protocol::rdb::form::Kind;
use korum_protocol::rdb::payload;
use korum_protocol::rdb::string::length;

use super::inventory::{Inventory, module_name};
use super::progress::Progress;
use super::server::Server;
use super::source::Source;
use super::{Options, follow};
use crate::write::{Clock, Large, Life, Stopped, Write, Writer};

/// A collection that takes more in the source goes in pieces under any memory limit, bytes. One that goes whole holds up its
/// partition for some tens of milliseconds.
const GATHERED_BYTES_MAX: usize = 8 << 20;

/// What becomes of a value that is being read.
enum Fate {
    /// It is not written.
    Passed,
    /// Its type and bytes so far.
    Whole(Vec<u8>),
    /// It is large.
    Pieces(Box<Large>),
}

struct Value {
    key: Key,
    bytes: u64,
    is_wanted: bool,
    fate: Fate,
}

/// One import under way.
pub struct Load<'a> {
    options: &'a Options,
    writer: Option<&'a mut Writer>,
    progress: Progress,
    clock: Clock,
    reader: Reader,
    value: Option<Value>,
    is_file: bool,
    /// Where the last event ended, bytes: there begins all that is said about the next key.
    passed: u64,
    /// The database that the commands behind the data begin with.
    stream_database: u64,
    /// What was found so far.
    pub found: Inventory,
}

impl<'a> Load<'a> {
    /// Without a writer, everything is only counted.
    pub fn new(options: &'a Options, writer: Option<&'a mut Writer>, progress: Progress) -> Self {
        Self {
            options,
            clock: writer.as_ref().map_or_else(Clock::local, |writer| writer.clock),
            writer,
            progress,
            reader: Reader::new(),
            value: None,
            is_file: false,
            passed: 0,
            stream_database: 0,
            found: Inventory::default(),
        }
    }

    /// Imports all of a source. Returns the server, if it was one that now tells of changes.
    ///
    /// # Errors
    /// When it ended early. What was read before that is written.
    pub async fn run(&mut self, source: Source) -> Result<Option<Box<Server>>, Stopped> {
        let ended = match source {
            Source::Keys(server, _) => {
                self.progress.say("the server refuses replicas (PSYNC): its keys are asked for one by one");
                let Self { options, writer, progress, found, .. } = self;
                follow::scan(server, writer.as_deref_mut(), options, found, progress).await.map(|()| None)
            }
            source => {
                self.is_file = matches!(source, Source::Bytes(..));
                self.read(source).await
            }
        };
        let written = match &mut self.writer {
            Some(writer) => writer.finish().await,
            None => Ok(()),
        };
        self.progress.end();
        ended.and_then(|server| written.map(|()| server))
    }

    /// The byte of a file from which an import that ended early can go on, if it can.
    pub fn stands_at(&self) -> Option<u64> {
        let next = self.value.as_ref().map_or(self.passed, |value| value.key.at);
        let unwritten = self.writer.as_ref().and_then(|writer| writer.oldest_unwritten());
        self.is_file.then_some(unwritten.map_or(next, |at| at.min(next)))
    }

    async fn read(&mut self, mut source: Source) -> Result<Option<Box<Server>>, Stopped> {
        let mut input = BytesMut::new();
        loop {
            let event = self.reader.next(&mut input).map_err(|error| {
                self.is_file = false; // it would only end there again
                Stopped(error.to_string())
            })?;
            match event {
                Some(Event::End) if self.options.from > self.passed => {
                    self.is_file = false;
                    return Err(Stopped(format!(
                        "--from {} is behind the last key, which ends at byte {}",
                        self.options.from, self.passed
                    )));
                }
                Some(Event::End) => break,
                Some(event) => {
                    self.take(event).await?;
                    self.passed = self.reader.at();
                }
                None => {
                    self.progress.tell(self.reader.at(), self.found.keys());
                    if source.read(&mut input).await? == 0 {
                        self.is_file = false;
                        return Err(Stopped(format!(
                            "the source ends in the middle, at byte {}",
                            self.reader.at()
                        )));
                    }
                }
            }
        }
        match source {
            Source::Replica(mut server, _) if self.options.follow => {
                server.begin_commands(input, self.stream_database).await?;
                Ok(Some(server))
            }
            _ => Ok(None),
        }
    }

    async fn take(&mut self, event: Event) -> Result<(), Stopped> {
        match event {
            Event::Library(code) if self.options.wants_libraries() && self.passed >= self.options.from => {
                self.found.libraries += 1;
                match &mut self.writer {
                    Some(writer) => writer.library(&code).await,
                    None => Ok(()),
                }
            }
            Event::Key(key) => {
                self.begin(key);
                Ok(())
            }
            Event::Value { bytes, is_last } => self.value(&bytes, is_last).await,
            Event::Note { name, value } if *name == *b"repl-stream-db" => {
                // A server that is a replica itself passes on what it gets, and that may name no database for long.
                let number = std::str::from_utf8(&value).ok().and_then(|number| number.parse().ok());
                self.stream_database = number.unwrap_or(0);
                Ok(())
            }
            Event::Head { .. } | Event::Note { .. } | Event::Size { .. } | Event::Library(_) | Event::End => {
                Ok(())
            }
        }
    }

    fn begin(&mut self, mut key: Key) {
        // Copied: a part of the input would keep all of it in memory until the key is written.
        key.name = Bytes::copy_from_slice(&key.name);
        let is_wanted = self.options.wants(&key);
        let is_over = key.deadline_ms.is_some_and(|deadline| deadline <= self.clock.now_ms());
        self.found.expired += u64::from(is_wanted && is_over);
        let is_written = is_wanted && !is_over && self.writer.is_some() && key.form.kind() != Kind::Module;
        let fate = if is_written { Fate::Whole(vec![key.form.code()]) } else { Fate::Passed };
        self.value = Some(Value { key, bytes: 0, is_wanted, fate });
    }

    async fn value(&mut self, bytes: &Bytes, is_last: bool) -> Result<(), Stopped> {
        let Some(value) = &mut self.value else { return Ok(()) };
        if value.bytes == 0 && value.is_wanted && value.key.form.kind() == Kind::Module {
            let id = length(bytes).ok().flatten().map_or(0, |(id, _)| id);
            self.found.add_module(module_name(id));
        }
        value.bytes += bytes.len() as u64;
        if let Some(writer) = &mut self.writer {
            match &mut value.fate {
                Fate::Passed => {}
                Fate::Whole(body) => {
                    body.extend_from_slice(bytes);
                    let is_large = !writer.whole.takes(value.key.form, body.len());
                    if is_last && !is_large {
                        let mut payload = std::mem::take(body);
                        payload::finish(&mut payload, self.reader.version());
                        let key = &value.key;
                        let life = key.deadline_ms.map_or(Life::Ever, Life::Until);
                        let (name, idle_seconds) = (key.name.clone(), key.idle_seconds);
                        let write = Write::Restore { key: name, payload: payload.into(), life, idle_seconds };
                        writer.write(key.database, key.at, write).await?;
                    } else if is_large || body.len() > GATHERED_BYTES_MAX {
                        let body = std::mem::take(body);
                        value.fate = Fate::Passed;
                        if let Some(mut large) = writer.begin_large(&value.key).await?
                            && writer.large(&mut large, &body[1..], is_last).await?
                        {
                            value.fate = Fate::Pieces(Box::new(large));
                        }
                    }
                }
                Fate::Pieces(large) => {
                    if !writer.large(large, bytes, is_last).await? {
                        value.fate = Fate::Passed;
                    }
                }
            }
        }
        if is_last && let Some(value) = self.value.take().filter(|value| value.is_wanted) {
            self.found.add(&value.key, value.bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Cursor, Read};

    use super::super::progress::Size;
    use super::*;

    /// A disk that breaks.
    struct Broken;

    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("gone"))
        }
    }

    /// Reads from byte `from` until the disk breaks: libraries and keys that are found, and where to go on.
    async fn until_it_breaks(file: &[u8], from: u64) -> (u64, u64, Option<u64>) {
        let options = Options { from, ..Options::default() };
        let mut load = Load::new(&options, None, Progress::new(Size::Unknown));
        let source = Source::Bytes(Box::new(Cursor::new(file.to_vec()).chain(Broken)), Size::Unknown);
        assert!(load.run(source).await.is_err());
        (load.found.libraries, load.found.keys(), load.stands_at())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_import_from_behind_the_last_key_is_an_error() {
        let file = b"REDIS0010\x00\x01a\x01b\xff\0\0\0\0\0\0\0\0";
        let last_key = 14;
        for (from, is_fine) in [(0, true), (last_key, true), (last_key + 1, false), (1 << 40, false)] {
            let options = Options { from, ..Options::default() };
            let mut load = Load::new(&options, None, Progress::new(Size::Unknown));
            let source = Source::Bytes(Box::new(Cursor::new(file.to_vec())), Size::Unknown);
            assert_eq!(load.run(source).await.is_ok(), is_fine, "{from}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_import_goes_on_before_all_that_is_said_about_a_key() {
        let mut file = b"REDIS0010".to_vec();
        let library = file.len() as u64;
        file.extend(b"\xf5\x05#!lua");
        let first = file.len() as u64;
        file.extend(b"\x00\x01a\x01b");
        let second = file.len() as u64;
        // Its deadline is read, and the key is not.
        file.extend(b"\xfc\xff\xff\xff\xff\xff\xff\xff\x00");
        assert_eq!(until_it_breaks(&file, 0).await, (1, 1, Some(second)));
        assert_eq!(until_it_breaks(&file, library).await, (1, 1, Some(second)));
        assert_eq!(until_it_breaks(&file, first).await, (0, 1, Some(second)));
        file.extend(b"\x00\x01c\x01d");
        assert_eq!(until_it_breaks(&file, second).await, (0, 1, Some(file.len() as u64)));
    }
}
