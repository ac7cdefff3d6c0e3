//! One connection, as others see it.
//!
//! For: what `CLIENT LIST` shows of it, and the switches by which others kill or wake it.
//! Not here: all of them together (`clients`), what only its own task sees (`session`).

mod list;
mod messages;

use std::net::SocketAddr;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed,
};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use super::intake::LONG_REQUEST_BYTES;
use super::outbox::Outbox;
use super::pubsub::Counts;
use super::session::PortKind;
use super::wake::Wake;
use crate::env::Tick;
use crate::executor::lock;
use korum_protocol::acl::DEFAULT;
use korum_protocol::resp::ProtocolVersion;

/// Longest name, library name or version that a client may give itself, bytes.
pub const NAME_BYTES_MAX: usize = 1024;

/// A client that has sent nothing of a long request for so long has stalled, or is as slow: two looks at what clients hold
/// (`hoard`), in which others send megabytes.
const STALLED: Duration = Duration::from_millis(20);
/// One whose replies have waited for so long is slow to read.
const OVERDUE: Duration = Duration::from_millis(500);

/// What a client is at the moment, for the `flags` of `CLIENT LIST`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flag {
    /// Its reads may go to replicas.
    ReadOnly = 1,
    /// It listens to channels.
    Subscribed = 2,
    /// It waits in a blocking command; only [`Registry::begin_wait`](super::clients::Registry::begin_wait) says so.
    Blocked = 4,
    /// It is in a transaction.
    Transaction = 8,
    /// It is not closed to free memory.
    NoEvict = 16,
    /// Its reads do not count as uses.
    NoTouch = 32,
    /// It keeps what it reads, and is told of changes.
    Tracking = 64,
    /// The client that was to get its messages is gone.
    TrackingBroken = 128,
    /// It is told of all keys with its prefixes.
    TrackingAll = 256,
    /// It watches what comes in.
    Monitor = 512,
    /// It removes its own user: it is closed when that is answered.
    RemovesItself = 1024,
    /// It was let in by users that may have been old.
    Unsure = 2048,
    /// Its output is no reply that it could have read: messages of others, or what is still being gathered.
    Told = 4096,
    /// Its request is a large write that is read as there is room.
    Inflow = 8192,
    /// It is blocked, and was told to wait no more: its command may still take something.
    Leaving = 16384,
}

/// Why a blocked client is woken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unblock {
    /// As if its time had run out.
    Timeout = 1,
    /// With an error.
    Error = 2,
}

impl Unblock {
    /// The text of that error, as in Redis.
    pub const ERROR: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
}

/// Bytes that lie between a connection and its socket (`spool`).
pub(super) struct Spooled {
    pub requests: usize,
    pub replies: usize,
}

/// One connection, as others see it.
pub struct Client {
    /// Its number; never used again.
    pub id: u64,
    /// Its end of the connection.
    pub address: SocketAddr,
    /// Our end.
    pub local: SocketAddr,
    /// The port it came through.
    pub port: PortKind,
    created: Tick,
    last_used: AtomicU64,
    flags: AtomicU32,
    resp: AtomicU8,
    /// The database that it has chosen.
    database: AtomicU8,
    query_bytes: AtomicU64,
    output_bytes: AtomicU64,
    spooled_requests: AtomicU64,
    spooled_replies: AtomicU64,
    /// The [`Tick`] since which there are any.
    spooled_since: AtomicU64,
    /// Commands queued in a transaction; -1 outside of one.
    queued: AtomicI64,
    watched: AtomicU32,
    transaction_bytes: AtomicU64,
    /// Who gets its messages about what it keeps: another client, 0 for itself, -1 if it keeps nothing.
    redirect: AtomicI64,
    /// Subscriptions, by kind.
    subscriptions: [AtomicUsize; 3],
    subscription_bytes: AtomicU64,
    blocked_bytes: AtomicU64,
    shared_bytes: AtomicU64,
    /// What others have to say to it; there from the first of it on.
    outbox: OnceLock<Box<Outbox>>,
    unblock: AtomicU8,
    killed: AtomicBool,
    /// Given when it is killed or unblocked, or when the first message waits for it.
    wake: Wake,
    is_resting: AtomicBool,
    worker: AtomicUsize,
    is_in_line: AtomicBool,
    labels: Mutex<Labels>,
}

/// The texts of a client; changed rarely, except for the command, which is told once a batch.
#[derive(Default, Clone)]
struct Labels {
    name: String,
    library: String,
    library_version: String,
    command: &'static str,
    /// Its user; `None` for the default one.
    user: Option<Box<str>>,
}

/// Memory of a client, bytes.
struct Held {
    /// Requests that have not run yet.
    query: u64,
    /// What is being written to it.
    output: u64,
    /// Messages that wait.
    waiting: u64,
    /// What it has queued since `MULTI`, and watches.
    transaction: u64,
    /// Its subscriptions, and the command in which it waits.
    listening: u64,
}

impl Held {
    fn sum(&self) -> u64 {
        self.query + self.output + self.waiting + self.transaction + self.listening
    }
}

impl Client {
    /// A connection that has not sent anything yet.
    pub(super) fn new(id: u64, address: SocketAddr, local: SocketAddr, port: PortKind, now: Tick) -> Self {
        Self {
            id,
            address,
            local,
            port,
            created: now,
            last_used: AtomicU64::new(now.0),
            flags: AtomicU32::new(0),
            resp: AtomicU8::new(2),
            database: AtomicU8::new(0),
            query_bytes: AtomicU64::new(0),
            output_bytes: AtomicU64::new(0),
            spooled_requests: AtomicU64::new(0),
            spooled_replies: AtomicU64::new(0),
            spooled_since: AtomicU64::new(0),
            queued: AtomicI64::new(-1),
            watched: AtomicU32::new(0),
            transaction_bytes: AtomicU64::new(0),
            redirect: AtomicI64::new(-1),
            subscriptions: Default::default(),
            subscription_bytes: AtomicU64::new(0),
            blocked_bytes: AtomicU64::new(0),
            shared_bytes: AtomicU64::new(0),
            outbox: OnceLock::new(),
            unblock: AtomicU8::new(0),
            killed: AtomicBool::new(false),
            wake: Wake::default(),
            is_resting: AtomicBool::new(false),
            worker: AtomicUsize::new(0),
            is_in_line: AtomicBool::new(false),
            labels: Mutex::default(),
        }
    }

    fn labels(&self) -> MutexGuard<'_, Labels> {
        lock(&self.labels)
    }

    /// Tells what it does: once a batch, with the last command (`get`, `client|list`).
    pub fn touch(&self, now: Tick, command: &'static str) {
        self.last_used.store(now.0, Relaxed);
        self.labels().command = command;
    }

    /// Tells that it has sent something.
    pub(super) fn heard(&self, now: Tick) {
        self.last_used.store(now.0, Relaxed);
    }

    /// Tells whether it waits for its client to send something.
    pub(super) fn set_resting(&self, is_resting: bool) {
        self.is_resting.store(is_resting, Relaxed);
    }

    /// Wakes it, if it has waited for its client for so long.
    pub(super) fn wake_if_silent(&self, now: Tick, timeout: Duration) {
        if self.is_resting.load(Relaxed) && now.since(self.last_used()) >= timeout {
            self.wake();
        }
    }

    /// Has it stopped sending in the middle of a long request?
    pub(super) fn is_stalled(&self, now: Tick) -> bool {
        self.is_resting.load(Relaxed)
            && self.query_bytes.load(Relaxed) > LONG_REQUEST_BYTES as u64
            && now.since(self.last_used()) >= STALLED
    }

    /// When it last sent a command.
    pub fn last_used(&self) -> Tick {
        Tick(self.last_used.load(Relaxed))
    }

    /// Tells how many bytes it holds that are not yet parsed, and not yet sent.
    pub fn set_buffers(&self, query_bytes: usize, output_bytes: usize) {
        self.query_bytes.store(query_bytes as u64, Relaxed);
        self.output_bytes.store(output_bytes as u64, Relaxed);
    }

    /// Tells what it holds beside those.
    pub(super) fn set_spooled(&self, Spooled { requests, replies }: Spooled, now: impl FnOnce() -> Tick) {
        self.spooled_requests.store(requests as u64, Relaxed);
        if replies > 0 && self.spooled_replies.load(Relaxed) == 0 {
            self.spooled_since.store(now().0, Relaxed);
        }
        self.spooled_replies.store(replies as u64, Relaxed);
    }

    /// Bytes of replies that wait for it, if some have for long.
    pub(super) fn overdue_bytes(&self, now: Tick) -> u64 {
        let is_overdue = now.since(Tick(self.spooled_since.load(Relaxed))) >= OVERDUE;
        if is_overdue { self.spooled_replies.load(Relaxed) } else { 0 }
    }

    /// Tells what it holds for its client while a command runs between batches, bytes: what nobody is known to hold is taken
    /// for data's, and pushes keys out. The limits of replies are not for that.
    pub fn set_unwritten(&self, bytes: usize) {
        self.set_flag(Flag::Told, bytes > 0);
        self.output_bytes.store(bytes as u64, Relaxed);
    }

    /// Tells how many bytes of a reply that it is slow to read are shared: with the store, or only with other replies.
    pub(super) fn set_shared_bytes(&self, bytes: usize) {
        self.shared_bytes.store(bytes as u64, Relaxed);
    }

    /// Those; they are no part of its [memory](Self::memory).
    pub(super) fn shared_bytes(&self) -> u64 {
        self.shared_bytes.load(Relaxed)
    }

    fn held(&self) -> Held {
        Held {
            query: self.query_bytes.load(Relaxed) + self.spooled_requests.load(Relaxed),
            output: self.output_bytes.load(Relaxed) + self.spooled_replies.load(Relaxed),
            waiting: self.outbox().map_or(0, |outbox| outbox.bytes() as u64),
            transaction: self.transaction_bytes.load(Relaxed),
            listening: self.subscription_bytes.load(Relaxed) + self.blocked_bytes.load(Relaxed),
        }
    }

    /// Memory for its requests, replies, messages, transaction and subscriptions, bytes. Others may share the messages.
    pub fn memory(&self) -> u64 {
        self.held().sum()
    }

    /// Of that, a large write that is read as there is room, bytes.
    pub(super) fn write_bytes(&self) -> u64 {
        if self.has_flag(Flag::Inflow) {
            self.query_bytes.load(Relaxed) + self.transaction_bytes.load(Relaxed)
        } else {
            0
        }
    }

    /// Tells how many commands it has queued since `MULTI`, how many keys it watches, and what these take.
    pub fn set_transaction(&self, queued: Option<usize>, watched: usize, bytes: usize) {
        self.set_flag(Flag::Transaction, queued.is_some());
        self.queued.store(queued.map_or(-1, |count| count as i64), Relaxed);
        self.watched.store(watched as u32, Relaxed);
        self.transaction_bytes.store(bytes as u64, Relaxed);
    }

    /// Sets or clears a flag.
    pub fn set_flag(&self, flag: Flag, value: bool) {
        if value {
            self.flags.fetch_or(flag as u32, Relaxed);
        } else {
            self.flags.fetch_and(!(flag as u32), Relaxed);
        }
    }

    /// Whether a flag is set.
    pub fn has_flag(&self, flag: Flag) -> bool {
        self.flags.load(Relaxed) & flag as u32 != 0
    }

    /// Tells others which database it has chosen.
    pub fn set_database(&self, database: u8) {
        self.database.store(database, Relaxed);
    }

    /// The database that it has chosen.
    pub fn database(&self) -> u8 {
        self.database.load(Relaxed)
    }

    /// Tells its RESP version.
    pub fn set_version(&self, version: ProtocolVersion) {
        self.resp.store(if version == ProtocolVersion::Resp3 { 3 } else { 2 }, Relaxed);
    }

    /// Its RESP version.
    pub fn version(&self) -> ProtocolVersion {
        if self.resp.load(Relaxed) == 3 { ProtocolVersion::Resp3 } else { ProtocolVersion::Resp2 }
    }

    /// Tells what the command takes in which it may wait, bytes; 0 when that has ended.
    pub fn set_blocked_bytes(&self, bytes: usize) {
        self.blocked_bytes.store(bytes as u64, Relaxed);
    }

    /// Tells how many subscriptions it has, and how many bytes they take.
    pub fn set_subscriptions(&self, counts: Counts, bytes: usize) {
        self.subscription_bytes.store(bytes as u64, Relaxed);
        self.subscriptions.iter().zip(counts.0).for_each(|(to, count)| to.store(count, Relaxed));
        self.set_flag(Flag::Subscribed, counts.total() > 0);
    }

    /// How many that were last.
    pub fn subscriptions(&self) -> Counts {
        Counts(self.subscriptions.each_ref().map(|count| count.load(Relaxed)))
    }

    /// Tells who gets its messages about what it keeps.
    pub fn set_redirect(&self, redirect: i64) {
        self.redirect.store(redirect, Relaxed);
    }

    /// What that was told last, also if that client is gone.
    pub fn redirect(&self) -> i64 {
        self.redirect.load(Relaxed)
    }

    /// Its name; empty when it has none.
    pub fn name(&self) -> String {
        self.labels().name.clone()
    }

    /// Gives it a name that was found valid.
    pub fn set_name(&self, name: &str) {
        name.clone_into(&mut self.labels().name);
    }

    /// Tells who it is.
    pub fn set_user(&self, name: &str) {
        self.labels().user = (name != DEFAULT).then(|| name.into());
    }

    /// Its user.
    pub fn user(&self) -> String {
        self.labels().user.as_deref().unwrap_or(DEFAULT).to_owned()
    }

    /// Tells its library's name, found valid.
    pub fn set_library(&self, name: &str) {
        name.clone_into(&mut self.labels().library);
    }

    /// Tells its library's version, found valid.
    pub fn set_library_version(&self, version: &str) {
        version.clone_into(&mut self.labels().library_version);
    }

    /// Asks its task to close it.
    pub fn kill(&self) {
        self.begin_to_leave();
        self.killed.store(true, Relaxed);
        self.wake();
    }

    /// It has to close now.
    pub fn is_killed(&self) -> bool {
        self.killed.load(Relaxed)
    }

    /// Returns when it has been killed. May be dropped at any time.
    pub async fn killed(&self) {
        self.wake.until(|| self.is_killed()).await;
    }

    /// Returns when it has been killed, or has messages. May be dropped at any time.
    pub(super) async fn needed(&self) {
        self.wake.until(|| self.is_killed() || self.has_messages()).await;
    }

    /// Lets its task look at its state anew, in whatever places it waits; or when it looks next.
    pub fn wake(&self) {
        self.wake.give();
    }

    /// Returns when it has been killed, unblocked or woken, or at once if that happened since the last call;
    /// its task then looks which. May be dropped at any time.
    pub async fn woken(&self) {
        self.wake.taken().await;
    }

    /// Wakes it from a blocking command; false if it is not in one.
    pub fn unblock(&self, why: Unblock) -> bool {
        let blocked = self.begin_to_leave();
        if blocked {
            self.wait_no_more(why);
        }
        blocked
    }

    /// The same for a command that runs and may not have begun to wait yet.
    pub fn wait_no_more(&self, why: Unblock) {
        self.unblock.store(why as u8, Relaxed);
        self.wake();
    }

    /// False if it is not blocked.
    fn begin_to_leave(&self) -> bool {
        let leaving = |flags| (flags & Flag::Blocked as u32 != 0).then_some(flags | Flag::Leaving as u32);
        self.flags.fetch_update(Relaxed, Relaxed, leaving).is_ok()
    }

    /// Its command waits nowhere any more; true if it did.
    pub(super) fn end_wait(&self) -> bool {
        self.flags.fetch_and(!(Flag::Blocked as u32 | Flag::Leaving as u32), Relaxed) & Flag::Blocked as u32
            != 0
    }

    /// Takes the reason to wake up, if one was given.
    pub fn take_unblock(&self) -> Option<Unblock> {
        match self.unblock.swap(0, Relaxed) {
            0 => None,
            1 => Some(Unblock::Timeout),
            _ => Some(Unblock::Error),
        }
    }
}

/// Whether a name may be shown in a list: visible ASCII without blanks.
#[must_use]
pub fn is_valid_name(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(|byte| (b'!'..=b'~').contains(byte))
}
