//! A large value into the cluster, piece by piece.
//!
//! For: which values those are, and leaving all of it there or nothing, one value at a time.
//! Not here: the commands of a piece (`pieces`), values that go whole (`write`).

use std::cmp::Ordering;
use std::time::{Duration, Instant};

use korum_client::{Args, Client, Reply};
use korum_protocol::rdb::file::Key;
use korum_protocol::rdb::form::{Form, Kind};
use korum_protocol::rdb::walk::Walk;
use korum_protocol::rdb::{RdbError, payload};
use tokio::time::{sleep, timeout};

use super::pieces::{Piece, Pieces};
use super::{Clock, GIVE_UP, Life, PAUSE, Stopped, Verdict, Write, Writer, judge, repeat};
use crate::cluster::Cluster;
use crate::failure::Failure;

/// A large key ends by itself so long after its last piece, ms: a writer that ended early leaves no half of it.
const UNFINISHED_MS: i64 = 600_000;
/// How long a writer that has stopped waits for the half of a value to be deleted.
const LAST_WORD: Duration = Duration::from_secs(2);
/// What `PTTL` answers for a key that does not exist.
const NOT_THERE: i64 = -2;
/// Fields that end within so long may be gone by themselves when a piece has come: it may be repeated, and clocks differ.
const ENDS_SOON: Duration = GIVE_UP.saturating_mul(2);
/// Why a key is refused of which pieces are gone.
const WENT: &str = "it was evicted or lost before all of it was written; if keys went, raise maxmemory before you say it again";
/// A collection goes whole up to this part of a memory limit: `RESTORE` of short items takes ten times their bytes.
const LIMIT_PART: u64 = 256;
/// A stream so many times as far: its entries stay packed, and pieces cannot tell all about its groups.
const STREAM_TIMES: usize = 8;
/// Up to so many bytes under any limit, since a piece would take as much.
const WHOLE_BYTES_MIN: u64 = 256 << 10;
/// Up to so many without one: half of what a node takes as one argument.
const WHOLE_BYTES_MAX: u64 = 256 << 20;
/// Bytes of a value that are made into pieces together.
const STEP_BYTES: usize = 256 << 10;

/// Up to how many bytes of a collection a cluster takes at once.
#[derive(Clone, Copy, Debug)]
pub struct Whole(u64);

impl Whole {
    /// By the lowest memory limit of the nodes that answer. For a user without transactions, which pieces need, there is none.
    pub async fn of(cluster: &mut Cluster) -> Self {
        for command in ["MULTI", "EXEC"] {
            if let Err(Failure::Refused(_)) = cluster.door.call(&[command]).await {
                return Self(WHOLE_BYTES_MAX);
            }
        }
        let loads = cluster.ask_all(&["KORUM", "LOAD"]).await;
        let limits = loads.values().filter_map(|load| load["maxmemory"].as_u64());
        let lowest = limits.filter(|&limit| limit > 0).min().unwrap_or(u64::MAX);
        Self((lowest / LIMIT_PART).clamp(WHOLE_BYTES_MIN, WHOLE_BYTES_MAX))
    }

    /// Form and bytes of the value in a payload, if it is to go in pieces. What is wrong with a payload a node says.
    pub fn large_in(self, payload: &[u8]) -> Option<(Form, &[u8])> {
        if self.takes_any(payload.len()) {
            return None;
        }
        payload::value(payload).ok().filter(|(form, bytes)| !self.takes(*form, bytes.len()))
    }

    /// Does any value of so many bytes go whole?
    fn takes_any(self, bytes: usize) -> bool {
        bytes as u64 <= self.0
    }

    /// Does one of this form?
    pub fn takes(self, form: Form, bytes: usize) -> bool {
        match form.kind() {
            Kind::String => true,
            Kind::Stream => self.takes_any(bytes / STREAM_TIMES) && bytes as u64 <= WHOLE_BYTES_MAX,
            _ => self.takes_any(bytes),
        }
    }
}

/// A large value that is being written.
pub struct Large {
    key: Key,
    client: Client,
    clock: Clock,
    pieces: Pieces,
    /// When the last item ends that was written, Unix ms; `None` before the first piece.
    until_ms: Option<u64>,
}

impl Writer {
    /// Begins a large value. `None` if the key is there and is to stay.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn begin_large(&mut self, key: &Key) -> Result<Option<Large>, Stopped> {
        let (keeps, clock, number) = (self.keeps, self.clock, self.number(key.database)?);
        let (client, _) = self.open(number).await?;
        let large = Large {
            key: key.clone(),
            client: client.clone(),
            clock,
            pieces: Pieces::new(key),
            until_ms: None,
        };
        if !keeps {
            return Ok(Some(large));
        }
        let answer = repeat(client, &Args::new().with(("PTTL", &key.name))).await?.map_err(Stopped)?;
        match answer.as_integer() {
            Some(NOT_THERE) => return Ok(Some(large)),
            // To keep the half of a value would lose it: it ends soon.
            Some(0..=UNFINISHED_MS) => self.outcome.refuse(
                &key.name,
                "the cluster has one that ends within ten minutes, perhaps the half that an import left: delete \
                 it, or import again later or without --keep"
                    .to_owned(),
            ),
            _ => self.outcome.kept += 1,
        }
        Ok(None)
    }

    /// Writes the next bytes of a large value, which end between two items. False if the cluster refuses the key, or they
    /// are damaged.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn large(&mut self, large: &mut Large, bytes: &[u8], is_last: bool) -> Result<bool, Stopped> {
        let added = large.add(bytes, is_last).await;
        if let Ok(Ok(())) = added {
            self.outcome.written += u64::from(is_last);
            return Ok(true);
        }
        let delete = Args::new().with(("DEL", &large.key.name));
        if let Err(stopped) = &added
            && large.until_ms.is_some()
        {
            // A full cluster still deletes. In one that does not answer the key ends by itself.
            let _ = timeout(LAST_WORD, repeat(&large.client, &delete)).await;
            let name = String::from_utf8_lossy(&large.key.name);
            return Err(Stopped(format!(
                "{stopped} ({name:?} was half written: neither it nor an earlier value stays)"
            )));
        }
        if let Err(why) = added? {
            repeat(&large.client, &delete).await?.map_err(Stopped)?;
            self.outcome.refuse(&large.key.name, why);
        }
        Ok(false)
    }

    /// As [`Self::write`], for a value that may be large.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn write_any(&mut self, database: u64, write: Write) -> Result<(), Stopped> {
        if let Write::Restore { key, payload, life, idle_seconds } = &write
            && let Some((form, bytes)) = self.whole.large_in(payload)
            && let Ok(steps) = steps(form, bytes)
        {
            let deadline_ms = match *life {
                Life::Ever => None,
                Life::Until(moment) => Some(moment),
                Life::For(time) => Some(self.clock.now_ms() + time),
            };
            let key =
                Key { database, name: key.clone(), form, deadline_ms, idle_seconds: *idle_seconds, at: 0 };
            // An earlier write of this key would land between its pieces.
            self.finish().await?;
            return self.in_steps(&key, &steps).await.map(drop);
        }
        self.write(database, 0, write).await
    }

    /// Writes a large value of which all bytes are at hand. False if they are damaged, or the cluster refuses the key.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn all_of_large(&mut self, key: &Key, bytes: &[u8]) -> Result<bool, Stopped> {
        let Ok(steps) = steps(key.form, bytes) else { return Ok(false) };
        self.in_steps(key, &steps).await
    }

    async fn in_steps(&mut self, key: &Key, steps: &[&[u8]]) -> Result<bool, Stopped> {
        let Some(mut large) = self.begin_large(key).await? else { return Ok(true) };
        if key.deadline_ms.is_some_and(|deadline| deadline < self.clock.now_ms()) {
            return Ok(repeat(&large.client, &Args::new().with(("DEL", &key.name))).await?.is_ok());
        }
        for (number, step) in (1..).zip(steps) {
            if !self.large(&mut large, step, number == steps.len()).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// All bytes of a value, cut between items.
fn steps(form: Form, bytes: &[u8]) -> Result<Vec<&[u8]>, RdbError> {
    let (mut walk, mut steps, mut from) = (Walk::new(form.parts()), Vec::new(), 0);
    for until in (STEP_BYTES..bytes.len()).step_by(STEP_BYTES).chain([bytes.len()]) {
        let passed = walk.pass(&bytes[from..until])?;
        steps.extend((passed > 0).then(|| &bytes[from..from + passed]));
        from += passed;
    }
    if walk.is_done() && from == bytes.len() { Ok(steps) } else { Err(RdbError::Content) }
}

impl Large {
    /// The inner error is a refusal.
    async fn add(&mut self, bytes: &[u8], is_last: bool) -> Result<Result<(), String>, Stopped> {
        let Self { key, client, clock, pieces, until_ms } = self;
        let first = pieces.read(bytes);
        for made in [first].into_iter().chain(is_last.then(|| pieces.behind()).into_iter().flatten()) {
            let made = match made {
                Ok(made) => made,
                Err(error) => return Ok(Err(error.to_string())),
            };
            for piece in made {
                if let Err(why) = add_piece(client, *clock, key, &piece, *until_ms).await? {
                    return Ok(Err(why));
                }
                *until_ms = Some(piece.until_ms).max(*until_ms);
            }
        }
        if !is_last {
            return Ok(Ok(()));
        }
        // Under `async` a failover may have lost a piece in the middle. A user who may not count does without.
        let (count, least) = pieces.count();
        if let Ok(Ok(Reply::Integer(found))) = repeat(client, &count).await
            && found.cast_unsigned() < least
        {
            return Ok(Err(WENT.to_owned()));
        }
        let ends = match key.deadline_ms {
            Some(deadline) => Args::new().with(("PEXPIREAT", &key.name, deadline)),
            None => Args::new().with(("PERSIST", &key.name)),
        };
        Ok(repeat(client, &ends).await?.map(drop))
    }
}

/// Adds a piece to a large value, once; the inner error is a refusal. The earlier pieces last `until_ms`; the first replaces
/// the value that is there, so a cluster that is full keeps that.
///
/// All of it or nothing: if a part were executed and another part not, a repetition could not tell which.
async fn add_piece(
    client: &Client,
    clock: Clock,
    key: &Key,
    piece: &Piece,
    until_ms: Option<u64>,
) -> Result<Result<(), String>, Stopped> {
    let (begin, mut is_repeated) = (Instant::now(), false);
    let delete = until_ms.is_none().then(|| Args::new().with(("DEL", &key.name)));
    let until_ms = until_ms.unwrap_or(0);
    // A key that was evicted, and made anew by this piece, has no deadline that could be put off.
    let ends =
        Args::new().with(("PEXPIRE", &key.name, UNFINISHED_MS)).with(lasts(clock, until_ms).then_some("XX"));
    let outcome_of = |reply: Reply| match reply.as_integer() {
        Some(0) if lasts(clock, until_ms.max(piece.until_ms)) => Err(WENT.to_owned()),
        _ => Ok(()),
    };
    loop {
        let calls: Vec<_> = delete
            .iter()
            .chain(&piece.commands)
            .chain([&ends])
            .map(|command| client.command(command))
            .collect();
        let answer = if piece.is_unit() {
            client.transaction(calls).await
        } else {
            client.pipeline(calls).await.into_iter().collect()
        };
        let why = match judge(answer.map(|mut replies: Vec<Reply>| replies.pop().unwrap_or(Reply::Null))) {
            Verdict::Done(reply) => return Ok(outcome_of(reply)),
            Verdict::Stop(why) => return Err(Stopped(why)),
            Verdict::Again(why) => why,
            // The first time it came in, and the answer was lost.
            Verdict::Refused(why)
                if is_repeated && (why.contains("equal or smaller") || why.starts_with("BUSYGROUP")) =>
            {
                break;
            }
            Verdict::Refused(why) => return Ok(Err(why)),
        };
        if begin.elapsed() > GIVE_UP {
            return Err(Stopped(why));
        }
        sleep(PAUSE).await;
        is_repeated = true;
        // Items of a list would be there twice: its length tells whether they are there.
        if key.form.kind() == Kind::List && delete.is_none() {
            let length = repeat(client, &Args::new().with(("LLEN", &key.name))).await?.map_err(Stopped)?;
            match length.as_integer().map(|length| length.cast_unsigned().cmp(&piece.length_before)) {
                Some(Ordering::Equal) => {}
                Some(Ordering::Greater) => break,
                Some(Ordering::Less) | None => return Ok(Err(WENT.to_owned())),
            }
        }
    }
    Ok(repeat(client, &ends).await?.and_then(outcome_of))
}

/// Has an item with this deadline to be there behind the next piece?
fn lasts(clock: Clock, until_ms: u64) -> bool {
    Duration::from_millis(until_ms.saturating_sub(clock.now_ms())) > ENDS_SOON
}

#[cfg(test)]
mod tests {
    use korum_protocol::rdb::string::{write, write_length};

    use super::*;

    #[test]
    fn a_value_is_cut_between_its_items_however_long_they_are() {
        let mut body = Vec::new();
        write_length(&mut body, 3);
        for length in [9, 3 * STEP_BYTES, STEP_BYTES] {
            write(&mut body, &vec![b'v'; length], None);
        }
        let cut = steps(Form::List, &body).unwrap();
        assert_eq!(cut.iter().map(|step| step.len() / STEP_BYTES).collect::<Vec<_>>(), [0, 3, 1]);
        assert!(cut.concat() == body);
        assert!(steps(Form::List, &body[..body.len() - 1]).is_err());
    }
}
