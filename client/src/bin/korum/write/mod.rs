//! Keys into the cluster.
//!
//! For: many writes under way and little memory: batches that travel together, repeated until their outcome is known,
//! which does no harm, since every write is whole.
//! Not here: what is written (`import`, `backup::restore`).
//! Next: a `large` collection goes in `pieces`, and behind those of a stream its `groups`; the `clock` tells what has expired.

mod large;
mod pieces;
mod groups;
mod clock;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use korum_client::{Args, AttemptError, Client, ClientBuilder, Error, Reply};
use tokio::task::JoinSet;
use tokio::time::sleep;

pub use self::clock::Clock;
pub use self::large::{Large, Whole};
use crate::args::Access;
use crate::cluster::{Cluster, Evicted, Loss, address};
use crate::failure::Failure;

/// Keys of a batch: the cost of a round trip is shared by so many.
const BATCH_KEYS: usize = 500;
/// Bytes of a batch.
const BATCH_BYTES: usize = 1 << 20;
/// Bytes that are under way, but for a single larger value.
const FLYING_BYTES: usize = 32 << 20;
/// How long the cluster may serve nothing before a writer gives up: longer than any failover.
const GIVE_UP: Duration = Duration::from_secs(60);
/// Pause before a write is repeated.
const PAUSE: Duration = Duration::from_millis(100);
/// Reasons that are kept of writes that were refused.
const REASONS: usize = 5;
/// Why nothing can be written to a database that the cluster has not.
const NO_DATABASE: &str = "the cluster has no database of this number: CONFIG GET databases tells how many it has, and \
                           an import can choose another with --into-db";

/// Why writing ended before its source did. What was written stays.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Stopped(pub String);

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Self {
        Self(failure.to_string())
    }
}

/// For how long a key lives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Life {
    /// For ever.
    Ever,
    /// Until then, Unix ms.
    Until(u64),
    /// So long from now, ms.
    For(u64),
}

/// What is done to one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Write {
    /// It gets a value.
    Restore {
        /// Its name.
        key: Bytes,
        /// The value, as `DUMP` gives it.
        payload: Bytes,
        /// How long it lives.
        life: Life,
        /// For how long nobody had asked for it.
        idle_seconds: Option<u64>,
    },
    /// It is gone.
    Delete {
        /// Its name.
        key: Bytes,
    },
}

impl Write {
    fn key(&self) -> &Bytes {
        match self {
            Self::Restore { key, .. } | Self::Delete { key } => key,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Restore { key, payload, .. } => key.len() + payload.len(),
            Self::Delete { key } => key.len(),
        }
    }

    fn command(&self, keeps: bool) -> Args {
        match self {
            Self::Delete { key } => Args::new().with(("DEL", key)),
            Self::Restore { key, payload, life, idle_seconds } => {
                let (ms, is_moment) = match *life {
                    Life::Ever => (0, false),
                    Life::Until(moment) => (moment, true),
                    Life::For(time) => (time, false),
                };
                let command = Args::new().with(("RESTORE", key, ms)).with(payload);
                let command = command.with((!keeps).then_some("REPLACE")).with(is_moment.then_some("ABSTTL"));
                command.with(idle_seconds.map(|idle| ("IDLETIME", idle)))
            }
        }
    }
}

/// What became of all writes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// Keys that are there now.
    pub written: u64,
    /// Keys that were there and stayed as they were.
    pub kept: u64,
    /// Keys that the cluster does not take.
    pub refused: u64,
    /// The first of these, and why.
    pub reasons: Vec<(String, String)>,
}

impl Outcome {
    fn refuse(&mut self, key: &[u8], why: String) {
        self.refused += 1;
        if self.reasons.len() < REASONS {
            self.reasons.push((String::from_utf8_lossy(key).into_owned(), why));
        }
    }

    fn add(&mut self, other: Self) {
        self.written += other.written;
        self.kept += other.kept;
        self.refused += other.refused;
        let room = REASONS.saturating_sub(self.reasons.len());
        self.reasons.extend(other.reasons.into_iter().take(room));
    }
}

/// Writes that are not sent yet.
#[derive(Debug, Default)]
struct Batch {
    /// Where the first stands in the source.
    at: u64,
    writes: Vec<Write>,
    bytes: usize,
}

/// A batch that came back.
struct Sent {
    at: u64,
    bytes: usize,
    outcome: Result<Outcome, Stopped>,
}

/// How keys are written; by default each replaces the one of its name, in its own database.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// Those that the cluster has stay as they are.
    pub keeps: bool,
    /// The database that all go to.
    pub into: Option<u8>,
}

/// Brings keys to one cluster.
pub struct Writer {
    cluster: Cluster,
    evicted_before: Evicted,
    builder: ClientBuilder,
    keeps: bool,
    into: Option<u8>,
    databases: BTreeMap<u8, (Client, Batch)>,
    flying: JoinSet<Sent>,
    flying_bytes: usize,
    /// Where the batches that are under way begin in the source.
    begun: BTreeSet<u64>,
    stopped: Option<Stopped>,
    /// What the cluster takes at once.
    pub whole: Whole,
    /// Its time.
    pub clock: Clock,
    /// What became of all that came back.
    pub outcome: Outcome,
}

impl Writer {
    /// Finds the cluster.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn connect(access: &Access, Terms { keeps, into }: Terms) -> Result<Self, Failure> {
        let mut cluster = Cluster::open(access).await?;
        // The node that was named may be gone before the client of another database begins.
        let known = access.nodes.iter().cloned().chain(cluster.view.map.nodes.values().map(address));
        let access = &Access { nodes: known.collect(), ..access.clone() };
        let builder = access.client()?.connection_name("korum-import").client_ports_only().prefer_strong();
        let builder = builder.request_deadline(GIVE_UP).connect_deadline(access.patience());
        let mut writer = Self {
            evicted_before: cluster.evicted().await,
            whole: Whole::of(&mut cluster).await,
            clock: Clock::of(&mut cluster.door).await,
            cluster,
            builder,
            keeps,
            into,
            databases: BTreeMap::new(),
            flying: JoinSet::new(),
            flying_bytes: 0,
            begun: BTreeSet::new(),
            stopped: None,
            outcome: Outcome::default(),
        };
        // A cluster that is not there is no import that ended early; nor is one without this database.
        let opened = writer.open(into.unwrap_or(0)).await;
        let (client, _) = opened.map_err(|error| Failure::Unavailable(error.0))?;
        let is_chosen = into.is_some_and(|number| number != 0);
        if is_chosen && client.command("PING").await.is_err_and(|error| is_no_database(&error)) {
            return Err(Failure::Usage(NO_DATABASE.to_owned()));
        }
        Ok(writer)
    }

    /// Keys of the cluster that went since it was found, because memory was short.
    pub async fn evicted(&self) -> u64 {
        self.cluster.evicted().await.since(&self.evicted_before)
    }

    /// What the cluster has lost since it was found.
    pub async fn loss(&mut self) -> Option<Loss> {
        self.cluster.loss().await
    }

    async fn open(&mut self, number: u8) -> Result<&mut (Client, Batch), Stopped> {
        if !self.databases.contains_key(&number) {
            let client = self.builder.clone().database(number).connect().await;
            let client = client.map_err(|error| Stopped(error.to_string()))?;
            self.databases.insert(number, (client, Batch::default()));
        }
        Ok(self.databases.get_mut(&number).expect("it was put there just now"))
    }

    /// The cluster's database for one of the source.
    fn number(&self, database: u64) -> Result<u8, Stopped> {
        let wrong = |_| {
            Stopped(format!("the cluster can have no database {database}: choose another with --into-db"))
        };
        self.into.map_or_else(|| u8::try_from(database).map_err(wrong), Ok)
    }

    /// Writes a key of a database of the source, soon. `at` is where it stands there.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn write(&mut self, database: u64, at: u64, write: Write) -> Result<(), Stopped> {
        let number = self.number(database)?;
        let (_, batch) = self.open(number).await?;
        if batch.writes.is_empty() {
            batch.at = at;
        }
        batch.bytes += write.bytes();
        batch.writes.push(write);
        if batch.writes.len() >= BATCH_KEYS || batch.bytes >= BATCH_BYTES {
            self.send(number).await
        } else {
            Ok(())
        }
    }

    async fn send(&mut self, number: u8) -> Result<(), Stopped> {
        let Some((client, batch)) = self.databases.get_mut(&number) else { return Ok(()) };
        let (client, Batch { at, writes, bytes }) = (client.clone(), std::mem::take(batch));
        if writes.is_empty() {
            return Ok(());
        }
        self.begun.insert(at);
        while self.flying_bytes + bytes > FLYING_BYTES && !self.flying.is_empty() {
            self.land().await?;
        }
        self.flying_bytes += bytes;
        let keeps = self.keeps;
        self.flying.spawn(async move { Sent { at, bytes, outcome: deliver(&client, writes, keeps).await } });
        Ok(())
    }

    /// Waits for a batch to come back.
    async fn land(&mut self) -> Result<(), Stopped> {
        match self.flying.join_next().await {
            Some(Ok(Sent { at, bytes, outcome })) => {
                self.flying_bytes -= bytes;
                match outcome {
                    Ok(outcome) => {
                        self.begun.remove(&at);
                        self.outcome.add(outcome);
                    }
                    Err(stopped) => drop(self.stopped.get_or_insert(stopped)),
                }
            }
            Some(Err(error)) => drop(self.stopped.get_or_insert(Stopped(error.to_string()))),
            None => {}
        }
        self.stopped.clone().map_or(Ok(()), Err)
    }

    /// Sends what is left, and returns when everything is written.
    ///
    /// # Errors
    /// When the cluster takes nothing any more, now or before.
    pub async fn finish(&mut self) -> Result<(), Stopped> {
        if self.stopped.is_none() {
            for number in self.databases.keys().copied().collect::<Vec<_>>() {
                self.send(number).await?;
            }
        }
        while !self.flying.is_empty() {
            // All others are waited for as well: they may be written.
            let _ = self.land().await;
        }
        self.stopped.clone().map_or(Ok(()), Err)
    }

    /// The place in the source of the first key that may not be written.
    pub fn oldest_unwritten(&self) -> Option<u64> {
        let waiting =
            self.databases.values().filter(|(_, batch)| !batch.writes.is_empty()).map(|(_, batch)| batch.at);
        waiting.chain(self.begun.first().copied()).min()
    }

    /// Loads a library of functions.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn library(&mut self, code: &[u8]) -> Result<(), Stopped> {
        let replace = (!self.keeps).then_some("REPLACE");
        self.function(Args::new().with(("FUNCTION", "LOAD")).with(replace).with(code)).await
    }

    /// A command that changes libraries.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn function(&mut self, command: Args) -> Result<(), Stopped> {
        let number = self.into.unwrap_or(0);
        let (client, _) = self.open(number).await?;
        match repeat(client, &command).await? {
            Ok(_) => {}
            Err(why) if self.keeps && why.contains("already exists") => self.outcome.kept += 1,
            Err(why) => self.outcome.refuse(b"a library of functions", why),
        }
        Ok(())
    }

    /// A key that cannot be read in the source.
    pub fn refuse(&mut self, key: &[u8], why: String) {
        self.outcome.refuse(key, why);
    }
}

/// What an answer means for a writer.
enum Verdict {
    /// It was done.
    Done(Reply),
    /// Nobody knows, or nobody could: again.
    Again(String),
    /// It cannot be done to this key.
    Refused(String),
    /// It can be done to none.
    Stop(String),
}

fn judge(answer: Result<Reply, Error>) -> Verdict {
    match answer {
        Ok(reply) => Verdict::Done(reply),
        Err(Error::Server(error)) if matches!(error.prefix(), "OOM" | "NOPERM" | "NOAUTH") => {
            Verdict::Stop(format!("the cluster takes no more: {error}"))
        }
        Err(Error::Server(error)) if error.prefix() == "EXECABORT" => {
            // Nothing was executed: there was no memory, or the partition went to another node meanwhile.
            let is_full = error.text().contains("OOM");
            let why = format!("the cluster takes no more: {error}");
            if is_full { Verdict::Stop(why) } else { Verdict::Again(why) }
        }
        Err(Error::Server(error)) => Verdict::Refused(error.text().to_owned()),
        Err(error @ (Error::UnknownOutcome { .. } | Error::Unavailable { .. })) => {
            Verdict::Again(error.to_string())
        }
        Err(error) if is_no_database(&error) => Verdict::Stop(NO_DATABASE.to_owned()),
        Err(error) => Verdict::Stop(error.to_string()),
    }
}

/// Did the node refuse the `SELECT` of a new connection?
fn is_no_database(error: &Error) -> bool {
    matches!(error, Error::Handshake(AttemptError::Refused { error, .. }) if error.text().contains("DB index"))
}

/// Sends writes until the outcome of each is known.
async fn deliver(client: &Client, mut open: Vec<Write>, keeps: bool) -> Result<Outcome, Stopped> {
    let (begin, mut outcome) = (Instant::now(), Outcome::default());
    loop {
        let calls: Vec<_> = open.iter().map(|write| client.command(write.command(keeps))).collect();
        let (mut again, mut last) = (Vec::new(), String::new());
        for (write, answer) in open.into_iter().zip(client.pipeline(calls).await) {
            match judge(answer) {
                Verdict::Done(_) => outcome.written += 1,
                Verdict::Refused(why) if why.starts_with("BUSYKEY") => outcome.kept += 1,
                Verdict::Refused(why) => outcome.refuse(write.key(), why),
                Verdict::Stop(why) => return Err(Stopped(why)),
                Verdict::Again(why) => {
                    last = why;
                    again.push(write);
                }
            }
        }
        if again.is_empty() {
            return Ok(outcome);
        }
        if begin.elapsed() > GIVE_UP {
            return Err(Stopped(last));
        }
        sleep(PAUSE).await;
        open = again;
    }
}

/// Sends a command that may be executed twice, until it is known to be executed; the inner error is a refusal.
async fn repeat(client: &Client, command: &Args) -> Result<Result<Reply, String>, Stopped> {
    let begin = Instant::now();
    loop {
        match judge(client.command(command).await) {
            Verdict::Done(reply) => return Ok(Ok(reply)),
            Verdict::Refused(why) => return Ok(Err(why)),
            Verdict::Stop(why) => return Err(Stopped(why)),
            Verdict::Again(why) if begin.elapsed() > GIVE_UP => return Err(Stopped(why)),
            Verdict::Again(_) => sleep(PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(write: &Write, keeps: bool) -> String {
        let command = write.command(keeps);
        command.iter().map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_transaction_that_was_not_executed_is_repeated() {
        let answer = |text: &str| judge(Err(Error::Server(korum_client::ServerError::new(text))));
        assert!(matches!(
            answer("EXECABORT Transaction discarded because of: MOVED 1 a:1"),
            Verdict::Again(_)
        ));
        assert!(matches!(answer("EXECABORT Transaction discarded because of: OOM full"), Verdict::Stop(_)));
        assert!(matches!(answer("WRONGTYPE it is a list"), Verdict::Refused(_)));
    }

    #[test]
    fn writes_are_whole_commands() {
        let (key, payload) = (Bytes::from("k"), Bytes::from("p"));
        let restore = |life, idle_seconds| Write::Restore {
            key: key.clone(),
            payload: payload.clone(),
            life,
            idle_seconds,
        };
        assert_eq!(words(&restore(Life::Ever, None), false), "RESTORE k 0 p REPLACE");
        assert_eq!(words(&restore(Life::Until(5), Some(7)), true), "RESTORE k 5 p ABSTTL IDLETIME 7");
        assert_eq!(words(&restore(Life::For(5), None), false), "RESTORE k 5 p REPLACE");
        assert_eq!(words(&Write::Delete { key }, false), "DEL k");
    }
}
