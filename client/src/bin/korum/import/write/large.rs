//! A large value into the cluster, piece by piece.
//!
//! For: leaving all of it there or nothing, one value at a time.
//! Not here: the commands of a piece (`pieces`), values that go whole (`write`).

use std::cmp::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use korum_client::{Args, Client, Reply};
use korum_protocol::rdb::RdbError;
use korum_protocol::rdb::file::Key;
use korum_protocol::rdb::form::Kind;
use tokio::time::sleep;

use super::{GIVE_UP, PAUSE, Verdict, Writer, judge, repeat};
use crate::import::Stopped;
use crate::import::pieces::Piece;

/// A large key ends by itself so long after its last piece, ms: an import that ended early leaves no half of it.
const UNFINISHED_MS: i64 = 600_000;
/// What `PTTL` answers for a key that does not exist.
const NOT_THERE: i64 = -2;
/// Fields that end within so long may be gone by themselves when a piece has come: it may be repeated, and clocks differ.
const ENDS_SOON: Duration = GIVE_UP.saturating_mul(2);
/// Why a key is refused whose first pieces are gone.
const WENT: &str =
    "it was evicted or lost before all of it was written: import again, with a higher maxmemory if keys went";

impl Writer {
    /// Makes room for a large value. False if the key is there and is to stay.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn begin_large(&mut self, key: &Key) -> Result<bool, Stopped> {
        self.large_until_ms = 0;
        let (keeps, number) = (self.keeps, self.number(key.database)?);
        let (client, _) = self.open(number).await?;
        let command = if keeps { "PTTL" } else { "DEL" };
        let answer = repeat(client, &Args::new().with((command, &key.name))).await?.map_err(Stopped)?;
        if !keeps {
            return Ok(true);
        }
        match answer.as_integer() {
            Some(NOT_THERE) => return Ok(true),
            // To keep the half of a value would lose it: it ends soon.
            Some(0..=UNFINISHED_MS) => self.outcome.refuse(
                &key.name,
                "the cluster has one that ends within ten minutes, perhaps the half that an import left: delete \
                 it, or import again later or without --keep"
                    .to_owned(),
            ),
            _ => self.outcome.kept += 1,
        }
        Ok(false)
    }

    /// Writes pieces of a large value. False if the cluster refuses the key, or the pieces are damaged.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn large(&mut self, key: &Key, made: Result<Vec<Piece>, RdbError>) -> Result<bool, Stopped> {
        let number = self.number(key.database)?;
        let client = &self.open(number).await?.0.clone();
        let why = match made {
            Ok(pieces) => {
                let mut refused = None;
                for piece in pieces {
                    match add_piece(client, key, &piece, self.large_until_ms).await? {
                        Ok(()) => self.large_until_ms = self.large_until_ms.max(piece.until_ms),
                        Err(why) => {
                            refused = Some(why);
                            break;
                        }
                    }
                }
                refused
            }
            Err(error) => Some(error.to_string()),
        };
        let Some(why) = why else { return Ok(true) };
        repeat(client, &Args::new().with(("DEL", &key.name))).await?.map_err(Stopped)?;
        self.outcome.refuse(&key.name, why);
        Ok(false)
    }

    /// All pieces of a large value are there.
    ///
    /// # Errors
    /// When the cluster takes nothing any more.
    pub async fn end_large(&mut self, key: &Key) -> Result<(), Stopped> {
        let number = self.number(key.database)?;
        let (client, _) = self.open(number).await?;
        let command = match key.deadline_ms {
            Some(deadline) => Args::new().with(("PEXPIREAT", &key.name, deadline)),
            None => Args::new().with(("PERSIST", &key.name)),
        };
        repeat(client, &command).await?.map_err(Stopped)?;
        self.outcome.written += 1;
        Ok(())
    }
}

/// Adds a piece to a large value, once; the inner error is a refusal. The earlier pieces last `until_ms`.
///
/// All of it or nothing: if a part were executed and another part not, a repetition could not tell which.
async fn add_piece(
    client: &Client,
    key: &Key,
    piece: &Piece,
    until_ms: u64,
) -> Result<Result<(), String>, Stopped> {
    let (begin, mut is_repeated) = (Instant::now(), false);
    // A key that was evicted, and made anew by this piece, has no deadline that could be put off.
    let ends = Args::new().with(("PEXPIRE", &key.name, UNFINISHED_MS)).with(lasts(until_ms).then_some("XX"));
    let outcome_of = |reply: Reply| match reply.as_integer() {
        Some(0) if lasts(until_ms.max(piece.until_ms)) => Err(WENT.to_owned()),
        _ => Ok(()),
    };
    loop {
        let calls: Vec<_> =
            piece.commands.iter().chain([&ends]).map(|command| client.command(command)).collect();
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
        if key.form.kind() == Kind::List {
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
fn lasts(until_ms: u64) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::from_millis(until_ms) > now + ENDS_SOON
}
