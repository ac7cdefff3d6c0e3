//! Long requests are read a few at a time, in the order in which they began.
//!
//! For: a node with a memory limit and many writers. If all were read at once, each would hold most of a value, and none
//! could run. What waits for its turn stays with TCP, which slows its sender down.
//! Not here: reading (`connection::line`, `large`), clients that hold too much all the same (`hoard`).
//!
//! The length of a request is guessed by its first strings. Of those that turn out far longer, two are read on at a time.
//! A client that sends slowly loses its turn. A line that stands still, or in which most turns are lost, is given up. In
//! both cases requests are read beside the budget. While much has been read that way, slow clients are waited for longer,
//! and those that have lost their turn, or got none, stand in line once more, ahead of new ones.
//! Who stands in line holds some 6 KB, with TLS 40. Behind a very long one, requests wait wholly unread: in the lobby.

use std::future::ready;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use korum_protocol::limits::REQUEST_BYTES_MAX;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::env::Tick;
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::limit::MIDDLING_BYTES_MAX;

/// A request of more is long, bytes.
pub(super) const LONG_REQUEST_BYTES: usize = MIDDLING_BYTES_MAX as usize;
/// Requests that stand in line only while many such wait: each takes a whole buffer, and is too long for the gaps that
/// short entries leave.
const MIDDLING_BYTES: RangeInclusive<usize> = SHORT_BYTES_MAX..=LONG_REQUEST_BYTES;
/// The part of the memory limit that requests may take whose turn it is.
pub(super) const LIMIT_PART: u64 = 64;
/// That budget is handed out in so many equal shares, so that it follows a limit that changes.
const SHARES: u64 = 1 << 16;
/// So many requests have their turn at once, unless one is longer than the budget: that one is read alone.
const TURNS_MIN: u64 = 2;
/// A request may turn out so many times as long as was guessed, without an extension.
const GUESS_SLACK: usize = 2;
/// So long after its turn began a client may still be waited for.
const SENDING: Duration = Duration::from_millis(50);
/// And so much longer for each byte that it has sent, ns: it keeps its turn at 32 MB a second.
const SENDING_BYTE_NANOS: u64 = 31;
/// However much it has sent, it is not waited for any longer at a time.
const SILENCE_MAX: Duration = Duration::from_millis(200);
/// So much longer a client is waited for while the node is crowded: as much as the budget has been read beside it. Only
/// behind another that was lost, as when all pause together: else each that stalls would cost a quick writer so much.
const GRACE: Duration = Duration::from_secs(1);
/// The part of the memory limit that is read beside a line that was given up, before those who gave up try it once more:
/// a quarter of what clients may hold by default, and within the tenth that may be resident above the limit.
const GIVEN_UP_PART: u64 = 16;
/// In so long a time the line has to get on: more than a failover or a wait for room holds a write up.
const PATIENCE: Duration = Duration::from_secs(2);
/// A request waits so much longer for each MiB of it: about as long as short entries take to make that room for one before it.
const PATIENCE_MIB: Duration = Duration::from_millis(100);

/// While so many long requests wait, no more of a new one is read than tells its length: they hold that until their turn,
/// and thirty that have 64 KiB each are 3 % of a small node.
const SHORT_LINE: usize = 4;
/// The same for those of middling length, which stand in line from so many on.
const LONG_LINE: usize = 32;
/// Enough for a command, a long key and the length of its value.
pub(super) const HEAD_BYTES: usize = 2 << 10;
/// For each so many bytes of the memory limit one may stand in line before the lobby is used: 32 times what it holds with TLS.
const LOBBY_LIMIT_BYTES: u64 = 32 * (48 << 10);
/// How often the first in the lobby looks at the line.
const LOBBY_LOOK: Duration = Duration::from_millis(1);

/// The line of a node.
#[derive(Debug)]
pub struct Intake {
    /// Only one new request at a time waits for shares, so that those that return go ahead: they hold memory already.
    door: Semaphore,
    /// The first in the lobby holds it.
    lobby: Semaphore,
    shares: Arc<Semaphore>,
    /// For requests that are far longer than was guessed.
    extensions: Arc<Semaphore>,
    /// Each that waits for its first turn holds it.
    waiting: Arc<()>,
    /// Each of middling length that waits, for memory or in line, holds it.
    middling: Arc<()>,
    /// When the last of those began to wait for memory.
    put_off: AtomicU64,
    tally: Arc<Tally>,
}

/// What has become of turns.
#[derive(Debug, Default)]
struct Tally {
    /// Those that were kept to their end, and their waits for room that ended, less those that were lost.
    progress: AtomicI64,
    /// The last that ended was lost.
    is_losing: AtomicBool,
    /// Bytes that have come of requests which are read beside the budget.
    beside: AtomicU64,
}

/// The right to read and run one request. Dropping it lets the next ones in.
pub(super) struct Turn {
    /// With its extension, if it has one. Empty: it is read beside the budget.
    shares: Vec<OwnedSemaphorePermit>,
    /// Bytes of the request for which they were given; `None` if they are for any length.
    guess: Option<usize>,
    sent_by: Instant,
    /// Bytes that have come of the request since it first stood in line.
    read: u64,
    /// So many bytes beside the budget are a crowd, its own included: one long request can be as much as many.
    crowd: u64,
    /// It may stand in line once more: it has stood there once, and not given up on an extension.
    may_return: bool,
    tally: Arc<Tally>,
}

impl Default for Intake {
    fn default() -> Self {
        let line = |permits: u64| Arc::new(Semaphore::new(permits as usize));
        Self {
            door: Semaphore::new(1),
            lobby: Semaphore::new(1),
            shares: line(SHARES),
            extensions: line(TURNS_MIN),
            waiting: Arc::default(),
            middling: Arc::default(),
            put_off: AtomicU64::new(0),
            tally: Arc::default(),
        }
    }
}

impl Intake {
    /// Waits until a request of so many bytes may be read, under a memory limit of so many. Safe to drop.
    pub(super) async fn turn(&self, bytes: usize, limit: u64) -> Turn {
        let _waits = Arc::clone(if bytes > LONG_REQUEST_BYTES { &self.waiting } else { &self.middling });
        self.turn_behind(self.door.acquire(), bytes, limit).await
    }

    /// Requests of so many bytes each wait for memory, until what is returned is dropped.
    pub(super) fn note_wait(&self, bytes: usize, now: Tick) -> Option<Arc<()>> {
        MIDDLING_BYTES.contains(&bytes).then(|| {
            self.put_off.store(now.0, Relaxed);
            Arc::clone(&self.middling)
        })
    }

    /// Does a new write of so many bytes stand in line, though it is not long? Not just because there is one: it would
    /// never end.
    pub(super) fn holds_back(&self, bytes: usize, now: Tick) -> bool {
        MIDDLING_BYTES.contains(&bytes)
            && are_many(&self.middling)
            && now.since(Tick(self.put_off.load(Relaxed))) < PATIENCE
    }

    /// The most bytes that are read at first of what may be a long request.
    #[inline]
    pub(super) fn first_bytes(&self) -> usize {
        if Arc::strong_count(&self.waiting) > SHORT_LINE || are_many(&self.middling) {
            HEAD_BYTES
        } else {
            usize::MAX
        }
    }

    /// Has a new long request to wait in the lobby, under a memory limit of so many bytes? A place that becomes free in the
    /// line is for those who wait there already.
    #[inline]
    pub(super) fn uses_lobby(&self, limit: u64) -> bool {
        self.lobby.available_permits() == 0 || self.is_full(limit)
    }

    fn is_full(&self, limit: u64) -> bool {
        let count = Arc::strong_count(&self.waiting) + Arc::strong_count(&self.middling);
        count > (2 * LONG_LINE).max((limit / LOBBY_LIMIT_BYTES) as usize)
    }

    /// Waits in the lobby. One gets in whenever the line gets on, since others may keep that full. Safe to drop.
    pub(super) async fn pass_lobby(&self, limit: u64) {
        let passed = async {
            let _first = self.lobby.acquire().await?;
            let before = self.tally.progress.load(Relaxed);
            while self.is_full(limit) && self.tally.progress.load(Relaxed) <= before {
                sleep(LOBBY_LOOK).await;
            }
            Ok(())
        };
        self.wait_in_line(passed, 0).await;
    }

    /// As [`Self::turn`]; what `entrance` gives is held until the turn begins.
    async fn turn_behind(&self, entrance: impl Future, bytes: usize, limit: u64) -> Turn {
        let wanted = (bytes as u64).saturating_mul(LIMIT_PART * SHARES).div_ceil(limit.max(1));
        let most = if wanted > SHARES { SHARES } else { SHARES / TURNS_MIN };
        let asked = async {
            let _entered = entrance.await;
            Arc::clone(&self.shares).acquire_many_owned(wanted.min(most) as u32).await
        };
        let shares = self.wait_in_line(asked, bytes).await;
        Turn {
            guess: (wanted < SHARES / TURNS_MIN).then_some(bytes),
            may_return: true,
            crowd: limit / if shares.is_some() { LIMIT_PART } else { GIVEN_UP_PART },
            shares: shares.into_iter().collect(),
            sent_by: Instant::now() + SENDING,
            read: 0,
            tally: Arc::clone(&self.tally),
        }
    }

    /// Waits until a request that [has to wait](Turn::has_to_wait) may be read on; the figures are those of
    /// [`Self::turn`]. Safe to drop.
    pub(super) async fn renew(&self, turn: &mut Turn, bytes: usize, limit: u64) {
        if turn.is_kept() {
            return self.extend(turn, bytes).await;
        }
        let mut second = self.turn_behind(ready(()), bytes, limit).await;
        second.count(turn.read);
        second.may_return = false;
        *turn = second;
    }

    /// Waits until a request that has outgrown its turn may be read on, however long it is. It keeps its shares meanwhile,
    /// so that no more of its kind begin. Safe to drop.
    async fn extend(&self, turn: &mut Turn, bytes: usize) {
        match self.wait_in_line(Arc::clone(&self.extensions).acquire_owned(), bytes).await {
            Some(extension) => turn.shares.push(extension),
            None => {
                turn.give_way();
                turn.may_return = false;
            }
        }
        (turn.guess, turn.sent_by) = (None, Instant::now() + SENDING);
    }

    /// With a request of so many bytes. `None`: the line does not get on.
    async fn wait_in_line<T>(
        &self,
        asked: impl Future<Output = Result<T, AcquireError>>,
        bytes: usize,
    ) -> Option<T> {
        let (mut asked, patience) =
            (pin!(asked), PATIENCE + PATIENCE_MIB * (bytes.min(REQUEST_BYTES_MAX) >> 20) as u32);
        loop {
            let before = self.tally.progress.load(Relaxed);
            match timeout(patience, &mut asked).await {
                Ok(given) => return given.ok(),
                Err(_) if self.tally.progress.load(Relaxed) <= before => return None,
                Err(_) => {}
            }
        }
    }
}

fn are_many(held: &Arc<()>) -> bool {
    Arc::strong_count(held) > LONG_LINE
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.is_kept() {
            self.tally.progress.fetch_add(1, Relaxed);
            self.tally.is_losing.store(false, Relaxed);
        } else {
            self.tally.beside.fetch_sub(self.read, Relaxed);
        }
    }
}

impl Turn {
    /// It is read within the budget.
    pub fn is_kept(&self) -> bool {
        !self.shares.is_empty()
    }

    fn is_crowded(&self) -> bool {
        self.tally.beside.load(Relaxed) > self.crowd
    }

    /// Has the request, which is known to have so many bytes by now, to wait for an extension, or for a second turn?
    pub fn has_to_wait(&self, known: usize) -> bool {
        if self.is_kept() {
            self.guess.is_some_and(|guess| known / GUESS_SLACK > guess)
        } else {
            self.may_return && self.is_crowded()
        }
    }

    /// Lets the next ones in, and is read beside them.
    pub fn give_way(&mut self) {
        if self.is_kept() {
            self.tally.progress.fetch_sub(1, Relaxed);
            self.tally.is_losing.store(true, Relaxed);
            self.tally.beside.fetch_add(self.read, Relaxed);
            self.shares.clear();
        }
    }

    fn count(&mut self, bytes: u64) {
        self.read += bytes;
        if !self.is_kept() {
            self.tally.beside.fetch_add(bytes, Relaxed);
        }
    }

    /// It has waited for room, and is read on: its client has the time of one that begins, and the line has got on.
    pub fn has_waited(&mut self) {
        self.tally.progress.fetch_add(self.is_kept().into(), Relaxed);
        self.sent_by = self.sent_by.max(Instant::now() + SENDING);
    }

    /// So many more bytes have come.
    pub fn has_read(&mut self, bytes: usize) {
        self.count(bytes as u64);
        let earned = Duration::from_nanos(bytes as u64 * SENDING_BYTE_NANOS);
        self.sent_by = (self.sent_by + earned).min(Instant::now() + SILENCE_MAX);
    }

    /// Waits for what the client sends, and gives way if that takes too long.
    pub async fn wait_for<T>(&mut self, sent: impl Future<Output = T>) -> T {
        let mut sent = pin!(sent);
        tokio::select! {
            biased;
            outcome = &mut sent => return outcome,
            () = self.overdue(), if self.is_kept() => self.give_way(),
        }
        sent.await
    }

    async fn overdue(&self) {
        sleep_until(self.sent_by).await;
        if self.is_crowded() && self.tally.is_losing.load(Relaxed) {
            sleep_until(self.sent_by + GRACE).await;
        }
    }
}

#[cfg(test)]
mod tests;
