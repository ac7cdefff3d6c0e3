//! `korum import`: the data of a Redis or Valkey, from a file or from the server while it runs.
//!
//! For: options, and what is said in the end.
//! Modules in reading order: bytes come from a `source`, `load` reads keys out of them and hands them to
//! `crate::write`; `follow` copies what changes afterwards, which `changes` tells.

mod source;
mod server;
mod load;
mod inventory;
mod changes;
mod follow;
mod progress;

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use korum_protocol::command::glob;
use korum_protocol::rdb::file::Key;
use serde_json::{Value, json};

use crate::answer::{Answer, Reader};
use crate::args::Access;
use crate::cluster::Loss;
use crate::failure::Failure;
use crate::paper::{Cell, Paint, Paper};
use crate::units::{count, duration, several};
use crate::write::{Outcome, Terms, Writer};
use inventory::{Inventory, printable, shown};
use load::Load;
use progress::{Progress, Size};
use source::Source;

/// What is imported, and how.
#[derive(Args, Clone, Default)]
pub struct Options {
    /// An RDB file, or - for standard input; or a running server: redis://user:password@host:port/database, of which only
    /// the host is needed; rediss:// with TLS. In the environment others do not see its password.
    #[arg(env = "KORUM_IMPORT_FROM", hide_env_values = true)]
    source: String,
    /// Certificates of the authorities that vouch for a rediss:// server (PEM); without it, those that this machine trusts.
    #[arg(long, value_name = "FILE")]
    source_cacert: Option<PathBuf>,
    /// Only these databases.
    #[arg(long = "db", value_name = "NUMBER", value_delimiter = ',')]
    databases: Vec<u64>,
    /// Put everything into this database; otherwise each key stays in the one that it has.
    #[arg(long, value_name = "NUMBER")]
    into_db: Option<u8>,
    /// Only keys that match, as KEYS does; several patterns may be given.
    #[arg(long = "match", value_name = "PATTERN")]
    patterns: Vec<String>,
    /// Leave keys as they are that the cluster has already.
    #[arg(long)]
    keep: bool,
    /// Tell what is in the source, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Go on at this byte of a file, where an import has stopped.
    #[arg(long, value_name = "BYTE", default_value_t = 0)]
    from: u64,
    /// Then copy what changes in the running server, until Ctrl-C: to move without a pause.
    #[arg(long, conflicts_with_all = ["dry_run", "keep"])]
    follow: bool,
}

/// Without the source, which may hold a password.
impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("databases", &self.databases).finish_non_exhaustive()
    }
}

impl Options {
    /// What they mean together: the database that stands in an address is the only one.
    ///
    /// # Errors
    /// When they contradict each other.
    fn settled(mut self) -> Result<Self, Failure> {
        if let Some(number) = source::seed(&self.source)?.and_then(|seed| seed.database) {
            let number = u64::from(number);
            if self.databases.iter().any(|other| *other != number) {
                return Err(Failure::Usage(format!(
                    "the address names database {number}, and --db another: leave one of them out"
                )));
            }
            self.databases = vec![number];
        }
        if self.from > 0 && self.source.contains("://") {
            return Err(Failure::Usage(
                "--from is a place in a file, not in a server: leave it out".to_owned(),
            ));
        }
        if self.follow && self.into_db.is_some() && self.databases.len() != 1 {
            // A key that moves from one database to another would be deleted where it is now.
            return Err(Failure::Usage(
                "--follow brings one database into another, not several: choose it with --db".to_owned(),
            ));
        }
        Ok(self)
    }

    /// Is this key to be imported?
    fn wants(&self, key: &Key) -> bool {
        key.at >= self.from && self.wants_name(key.database, &key.name)
    }

    fn wants_name(&self, database: u64, name: &[u8]) -> bool {
        (self.databases.is_empty() || self.databases.contains(&database))
            && (self.patterns.is_empty()
                || self.patterns.iter().any(|pattern| glob::matches(pattern.as_bytes(), name)))
    }

    /// Functions belong to no key: they come along if everything does.
    fn wants_libraries(&self) -> bool {
        self.databases.is_empty() && self.patterns.is_empty()
    }
}

/// Imports and tells.
///
/// # Errors
/// When the source cannot be read at all, no node answers, or options contradict each other.
pub async fn run(access: &Access, options: &Options, reader: Reader) -> Result<Answer, Failure> {
    let options = &options.clone().settled()?;
    let source = Source::open(&options.source, options.source_cacert.as_deref(), access.patience()).await?;
    if options.follow && !source.can_be_followed() {
        return Err(Failure::Usage(
            "--follow needs a running server that lets us in as a replica (PSYNC)".to_owned(),
        ));
    }
    if let Size::Bytes(size) = source.size()
        && options.from >= size
    {
        return Err(Failure::Usage(format!(
            "--from {} is beyond the file, which has {size} bytes",
            options.from
        )));
    }
    let terms = Terms { keeps: options.keep, into: options.into_db };
    let mut writer = if options.dry_run { None } else { Some(Writer::connect(access, terms).await?) };
    let begin = Instant::now();
    let mut load = Load::new(options, writer.as_mut(), Progress::new(source.size()));
    let mut ended = load.run(source).await;
    let (found, stands_at) = (std::mem::take(&mut load.found), load.stands_at());
    if let (Ok(Some(server)), true, Some(writer)) = (&mut ended, options.follow, writer.as_mut())
        && let Err(stopped) = follow::run(server, writer, options).await
    {
        ended = Err(stopped);
    }
    let report = Report {
        found,
        seconds: begin.elapsed().as_secs_f64(),
        evicted: if let Some(writer) = &writer { writer.evicted().await } else { 0 },
        loss: if let Some(writer) = &mut writer { writer.loss().await } else { None },
        written: writer.map(|writer| writer.outcome),
        stopped: ended.err().map(|stopped| (stopped.0, stands_at)),
    };
    Ok(report.answer(reader.paper))
}

/// What came of an import.
struct Report {
    found: Inventory,
    seconds: f64,
    /// `None` when nothing was to be written.
    written: Option<Outcome>,
    /// Keys of the cluster that went meanwhile because memory was short.
    evicted: u64,
    loss: Option<Loss>,
    /// Why it ended early, and the byte of a file from which it can go on.
    stopped: Option<(String, Option<u64>)>,
}

impl Report {
    fn answer(&self, paper: Paper) -> Answer {
        let mut text = self.found.text(paper, self.written.is_none());
        let mut facts: Vec<(&str, Cell)> = Vec::new();
        if let Some(done) = &self.written {
            let rate = done.written as f64 / self.seconds.max(1e-3);
            let time = duration(self.seconds);
            facts.push((
                "written",
                format!("{} keys in {time}, {} a second", count(done.written), count(rate as u64)).into(),
            ));
            if done.kept > 0 {
                facts.push((
                    "kept",
                    format!("{} that the cluster had already", several(done.kept as usize, "key")).into(),
                ));
            }
            if done.refused > 0 {
                let quiet = |why: &str| why.chars().map(printable).collect::<String>();
                let first = done.reasons.iter().map(|(key, why)| format!("{} ({})", shown(key), quiet(why)));
                let all = format!("{}: {}", count(done.refused), first.collect::<Vec<_>>().join(", "));
                facts.push(("refused", Cell::from(all).painted(Paint::Bad)));
            }
        }
        if self.evicted > 0 {
            let text =
                format!("{} keys meanwhile, since memory is short: raise maxmemory", count(self.evicted));
            facts.push(("evicted", Cell::from(text).painted(Paint::Bad)));
        }
        if let Some(loss) = self.loss {
            let next = if loss == Loss::Unknown { "see `korum status`" } else { "import all of it again" };
            facts.push(("lost", Cell::from(format!("{loss}: {next}")).painted(Paint::Bad)));
        }
        if let Some((why, at)) = &self.stopped {
            let next = match at {
                _ if self.loss.is_some_and(Loss::is_certain) => String::new(),
                Some(at) => format!("; what is written stays, and --from {at} goes on there"),
                None if self.written.as_ref().is_some_and(|done| done.written > 0) => {
                    "; what is written stays".to_owned()
                }
                None => String::new(),
            };
            facts.push(("stopped", Cell::from(format!("{why}{next}")).painted(Paint::Bad)));
        }
        text += &paper.facts(facts);
        let is_complete = self.stopped.is_none()
            && self.evicted == 0
            && self.loss.is_none()
            && self.written.as_ref().is_none_or(|done| done.refused == 0);
        Answer::yes_if(is_complete, text, self.json(is_complete))
    }

    fn json(&self, is_complete: bool) -> Value {
        let written = self.written.as_ref().map(|done| {
            let reasons = done.reasons.iter().map(|(key, why)| json!({"key": key, "why": why}));
            json!({"written": done.written, "kept": done.kept, "refused": done.refused,
                   "reasons": reasons.collect::<Vec<_>>()})
        });
        json!({
            "complete": is_complete,
            "seconds": self.seconds,
            "found": self.found.json(),
            "cluster": written,
            "evicted": self.evicted,
            "lost": self.loss.is_some(),
            "stopped": self.stopped.as_ref().map(|(why, at)| json!({"why": why, "from": at})),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_contradict_each_other_are_refused() {
        let options = |source: &str, databases: &[u64]| Options {
            source: source.to_owned(),
            databases: databases.to_vec(),
            ..Options::default()
        };
        assert_eq!(options("redis://old/3", &[]).settled().unwrap().databases, [3]);
        assert_eq!(options("redis://old", &[1, 2]).settled().unwrap().databases, [1, 2]);
        assert!(options("redis://old/3", &[3, 4]).settled().is_err());
        assert!(Options { from: 5, ..options("redis://old", &[]) }.settled().is_err());
        assert!(Options { from: 5, ..options("old.rdb", &[]) }.settled().is_ok());
        let into = |source: &str, databases: &[u64]| {
            Options { follow: true, into_db: Some(0), ..options(source, databases) }.settled()
        };
        assert!(into("redis://old", &[]).is_err() && into("redis://old", &[1, 2]).is_err());
        assert!(into("redis://old", &[1]).is_ok() && into("redis://old/1", &[]).is_ok());
    }

    #[test]
    fn names_of_refused_keys_do_nothing_to_a_terminal() {
        let reasons = vec![("a\x1b[2J".to_owned(), "ERR \x07".to_owned())];
        let written = Some(Outcome { refused: 1, reasons, ..Outcome::default() });
        let report = Report {
            found: Inventory::default(),
            seconds: 1.0,
            written,
            evicted: 0,
            loss: None,
            stopped: None,
        };
        let answer = report.answer(Paper::plain(100));
        assert!(answer.text.contains("1: a·[2J (ERR ·)"), "{}", answer.text);
        assert_eq!(answer.json["cluster"]["reasons"][0]["key"], "a\x1b[2J");
    }

    #[test]
    fn an_import_that_stopped_says_how_to_go_on() {
        let report = Report {
            found: Inventory::default(),
            seconds: 2.0,
            written: Some(Outcome { written: 1_000, ..Outcome::default() }),
            evicted: 0,
            loss: None,
            stopped: Some(("no node answers".to_owned(), Some(4_711))),
        };
        let answer = report.answer(Paper::plain(100));
        assert_eq!(answer.exit_code, 1);
        assert!(answer.text.contains("written  1,000 keys in 2 s, 500 a second\n"), "{}", answer.text);
        assert!(answer.text.contains("--from 4711 goes on there"), "{}", answer.text);
        assert_eq!(answer.json["stopped"]["from"], 4_711);
    }
}
