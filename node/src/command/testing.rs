//! Drives commands directly, one keyspace and a clock that stands still unless told.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::command::resolve::wrong_arity;
use korum_protocol::command::{CommandSpec, table};
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;
use rand::SeedableRng;

use super::{Allowance, Call, Looks, Names};
use crate::dispatch::execute;
use crate::env::random::Random;
use crate::replication::effect::{Effect, Effects, Reach};
use crate::store::limit::{Denied, Leeway, Want};
use crate::store::{Classes, Collection, Garbage, Keyspace, Notice, Set, SetRef, Source, StringRef};

/// The moment at which tests begin, Unix ms.
pub const NOW_MS: u64 = 1_700_000_000_000;

/// A primary and a replica that applies its effects.
pub struct Bench {
    pub keyspace: Keyspace,
    pub replica: Keyspace,
    pub now_ms: u64,
    pub version: ProtocolVersion,
    pub database: u8,
    random: Random,
    /// Effects of the last command.
    pub count: usize,
    /// What it told of keys.
    pub notices: Vec<Notice>,
    /// Whether answers may be put off, and whether the last one was.
    pub puts_off: bool,
    pub has_put_off: bool,
    /// What effects may refer to.
    pub reach: Reach,
    /// The replica is not of an earlier release.
    pub may_patch: bool,
    /// Bytes that it copied into its answer and its effects.
    pub copied: usize,
    /// Bytes of its effects.
    pub told: usize,
    pub allowance: Allowance,
    pub leeway: Option<Within>,
}

/// Leeway up to so many bytes, and any for what goes on.
pub struct Within {
    bytes: usize,
    /// The most that it was asked for.
    pub most: Cell<usize>,
    denial: Cell<Option<Denied>>,
}

impl Within {
    pub fn new(bytes: usize) -> Self {
        Self { bytes, most: Cell::new(0), denial: Cell::new(None) }
    }

    fn lent(&self) -> &dyn Leeway {
        self
    }
}

impl Leeway for Within {
    fn grant(&self, Want { held, more, maybe, has_written }: Want) -> Result<Duration, Denied> {
        self.most.set(self.most.get().max(held + more + maybe));
        if !has_written && held + more + maybe > self.bytes {
            self.denial.set(Some(Denied::NoRoom));
        }
        self.denial().map_or(Ok(Duration::ZERO), Err)
    }

    fn bound(&self) -> usize {
        self.bytes + (1 << 20)
    }

    fn overrun(&self) {
        self.denial.set(Some(Denied::NoRoom));
    }

    fn denial(&self) -> Option<Denied> {
        self.denial.get()
    }
}

impl Bench {
    pub fn new() -> Self {
        Self {
            keyspace: Keyspace::new(7),
            replica: Keyspace::new(7),
            now_ms: NOW_MS,
            version: ProtocolVersion::Resp2,
            database: 0,
            random: Random::seed_from_u64(1),
            count: 0,
            notices: Vec::new(),
            puts_off: true,
            has_put_off: false,
            reach: Reach::Nothing,
            may_patch: true,
            copied: 0,
            told: 0,
            allowance: Allowance::ANY,
            leeway: None,
        }
    }

    /// Runs a command and checks that the replica follows.
    pub fn run(&mut self, arguments: &[&[u8]]) -> Vec<u8> {
        let reply = self.run_unchecked(arguments);
        self.check();
        reply
    }

    /// Runs commands of words, and checks that only behind the last: it takes as long as there is data.
    pub fn fill(&mut self, lines: impl Iterator<Item = String>) {
        lines.for_each(|line| drop(self.run_unchecked(&Vec::from_iter(line.split(' ').map(str::as_bytes)))));
        self.check();
    }

    fn run_unchecked(&mut self, arguments: &[&[u8]]) -> Vec<u8> {
        let mut buffer = Vec::new();
        let mut ranges = Vec::new();
        for argument in arguments {
            ranges.push(buffer.len()..buffer.len() + argument.len());
            buffer.extend_from_slice(argument);
        }
        let source = Source::of(Bytes::copy_from_slice(&buffer));
        let mut out = Rope::new();
        let mut effects = Effects::new(true);
        (effects.reach, effects.may_patch) = (self.reach, self.may_patch);
        effects.notices.want(Classes::parse("AKEmn"));
        let mut later = None;
        let mut call = Call {
            args: Args::new(source.buffer(), &ranges),
            names: &Names::new(&self.keyspace.databases.clone(), self.database, false),
            keyspace: &mut self.keyspace,
            now_ms: self.now_ms,
            is_full: false,
            growth_max: u64::MAX,
            leeway: self.leeway.as_ref().map(Within::lent),
            allowance: self.allowance,
            random: &mut self.random,
            effects: &mut effects,
            looks: &mut Looks::default(),
            source: &source,
            scripts: &Arc::default(),
            reply: ReplyWriter::holding(&mut out, self.version),
            later: self.puts_off.then_some(&mut later),
        };
        let mut name = String::from_utf8(arguments[0].to_ascii_lowercase()).unwrap();
        if matches!(&name[..], "object" | "memory" | "xgroup" | "xinfo" | "korum") {
            name = format!("{name}|{}", String::from_utf8_lossy(arguments[1]).to_ascii_lowercase());
        }
        let spec = lookup_whole(&name).unwrap_or_else(|| panic!("no command {name}"));
        call.looks.prepare(spec, true);
        if spec.accepts(arguments.len()) {
            execute::run(spec.id, &mut call);
        } else {
            call.reply.error(&wrong_arity(spec));
        }
        self.has_put_off = later.is_some();
        if let Some(later) = later {
            out.append(&later.write());
        }
        self.copied = out.copied().len() + effects.rope().copied().len();
        (self.count, self.told) = (effects.count(), effects.rope().len());
        self.notices = effects.notices.take(|_, notices| notices.to_vec());
        for (position, bytes) in effects.iter() {
            let bytes = bytes.into_bytes();
            let mut input = &bytes[..];
            let effect = Effect::decode(&mut input).unwrap();
            assert!(input.is_empty());
            assert_eq!(effect.key().map(|key| self.replica.hash_position(key)), position);
            self.replica.apply(&effect, &Source::none(), &mut Garbage::default());
        }
        out.into_bytes().to_vec()
    }

    fn check(&self) {
        self.keyspace.check();
        self.replica.check();
        let state = |keyspace: &Keyspace| -> Vec<_> {
            let all = keyspace.scan(Default::default(), usize::MAX).entries;
            all.iter().map(|e| (e.key().to_vec(), e.value().to_value(), e.deadline_ms())).collect()
        };
        assert_eq!(state(&self.keyspace), state(&self.replica), "the replica follows");
        assert!(members(&self.keyspace).eq(members(&self.replica)), "members are drawn by their order");
    }

    /// Runs a command of words; the answer with `|` for line ends.
    pub fn words(&mut self, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        String::from_utf8_lossy(&self.run(&words)).replace("\r\n", "|")
    }

    /// Runs lines and compares the answers.
    pub fn expect(&mut self, lines: &[(&str, &str)]) {
        for (line, answer) in lines {
            assert_eq!(self.words(line), *answer, "{line}");
        }
    }
}

/// Of all sets, in their order.
fn members(keyspace: &Keyspace) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let all = keyspace.scan(Default::default(), usize::MAX).entries;
    all.into_iter().filter_map(|entry| Set::of(entry.value())).flat_map(SetRef::iter).map(StringRef::bytes)
}

/// The command, or the subcommand, of this whole name.
fn lookup_whole(name: &str) -> Option<&'static CommandSpec> {
    let (container, sub) = name.split_once('|').unwrap_or((name, ""));
    let spec = table::lookup(container.as_bytes())?;
    if sub.is_empty() { Some(spec) } else { table::lookup_in(spec, sub.as_bytes()) }
}
