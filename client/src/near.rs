//! Values that are kept in this process.
//!
//! For: [`NearCache`], the settings; answering `GET` from memory for as long as that is right.
//! Not here: connections on which nodes tell what is outdated (`connection`, behind [`Door::Near`]).
//!
//! Three things make a kept value worthless, and a counter or a clock stands for each:
//! - its key was written through this client: counted when the write has ended, before its caller hears of it;
//! - its node says that it is outdated: counted when the message comes;
//! - its node has confirmed nothing for too long: a message may be lost with it.
//!
//! A read takes the sum of the counters before it is sent, and its value is kept with that sum. The counters only
//! grow, so an equal sum later means that nothing happened in between.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use korum_protocol::command::{Flags, key_positions, resolve};
use korum_protocol::placement::slot::{SLOTS, slot_of};
use korum_protocol::resp::decode::{Reply, encode_request};

use crate::connection::Gauge;
use crate::error::Error;
use crate::execute::{join_all, judge, only};
use crate::links::Core;
use crate::request::{Name, Request};
use crate::target::{Door, Route};

/// Parts of the memory, each with a lock of its own.
const SHARDS: usize = 16;
/// Counters of keys; keys that share one are outdated together.
const KEY_COUNTERS: usize = 1 << 16;
/// What an entry takes beside its key and value, bytes.
const ENTRY_BYTES: usize = 160;
/// A value that would take more than this part of a shard is not kept.
const PART_MAX: usize = 8;

/// A cache of values in this process; see [`ClientBuilder::near_cache`](crate::ClientBuilder::near_cache).
#[derive(Clone, Copy, Debug)]
pub struct NearCache {
    bytes: usize,
    staleness: Duration,
}

impl NearCache {
    /// Keeps up to `bytes` bytes of keys and values.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self { bytes, staleness: Duration::from_secs(1) }
    }

    /// For how long a value may be returned after another process has changed it, when the messages that say so do
    /// not come through (default 1 s). Each node is asked for a sign of life four times in that span.
    #[must_use]
    pub fn staleness(mut self, staleness: Duration) -> Self {
        self.staleness = staleness;
        self
    }
}

#[derive(Debug)]
struct Entry {
    /// `None`: the key has no value.
    value: Option<Bytes>,
    count: u64,
    /// Of the connection it came by.
    gauge: Arc<Gauge>,
    was_read: bool,
}

/// Entries, and their keys in the order in which they came.
#[derive(Debug, Default)]
struct Shard {
    entries: HashMap<Bytes, Entry>,
    order: VecDeque<Bytes>,
    bytes: usize,
    hits: u64,
    misses: u64,
}

/// The values that a client keeps.
#[derive(Debug)]
pub(crate) struct Near {
    settings: NearCache,
    shards: [Mutex<Shard>; SHARDS],
    hasher: RandomState,
    keys: Box<[AtomicU64]>,
    slots: Box<[AtomicU64]>,
    all: AtomicU64,
    began: Instant,
}

impl Near {
    pub(crate) fn new(settings: NearCache) -> Self {
        let counters = |count: usize| (0..count).map(|_| AtomicU64::new(0)).collect();
        Self {
            settings,
            shards: Default::default(),
            hasher: RandomState::new(),
            keys: counters(KEY_COUNTERS),
            slots: counters(usize::from(SLOTS)),
            all: AtomicU64::new(0),
            began: Instant::now(),
        }
    }

    /// Milliseconds on this cache's clock, from 1.
    fn now(&self) -> u64 {
        self.began.elapsed().as_millis() as u64 + 1
    }

    fn counter(&self, key: &[u8]) -> &AtomicU64 {
        &self.keys[self.hasher.hash_one(key) as usize % KEY_COUNTERS]
    }

    /// What stands for the state of a key; it only grows.
    fn count(&self, key: &[u8]) -> u64 {
        let slot = &self.slots[usize::from(slot_of(key))];
        [self.counter(key), slot, &self.all].map(|counter| counter.load(Ordering::SeqCst)).iter().sum()
    }

    fn shard(&self, key: &[u8]) -> MutexGuard<'_, Shard> {
        let place = (self.hasher.hash_one(key) >> 32) as usize % SHARDS;
        self.shards[place].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The value of a key if it is surely not outdated.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let mut shard = self.shard(key);
        shard.misses += 1;
        let entry = shard.entries.get_mut(key)?;
        let silent = self.now().saturating_sub(entry.gauge.confirmed());
        if entry.count != self.count(key) || u128::from(silent) > self.settings.staleness.as_millis() {
            return None;
        }
        entry.was_read = true;
        let value = entry.value.clone();
        shard.misses -= 1;
        shard.hits += 1;
        Some(value)
    }

    /// How many reads were answered from here, and how many were not.
    pub(crate) fn looks(&self) -> (u64, u64) {
        let shards = self.shards.iter().map(|shard| shard.lock().unwrap_or_else(PoisonError::into_inner));
        shards.fold((0, 0), |(hits, misses), shard| (hits + shard.hits, misses + shard.misses))
    }

    /// Keeps a value that was read when the key's count was `count`.
    fn put(&self, key: &[u8], value: Option<&Bytes>, count: u64, gauge: Arc<Gauge>) {
        let room = self.settings.bytes / SHARDS;
        let size = |value: Option<&Bytes>| ENTRY_BYTES + 2 * key.len() + value.map_or(0, Bytes::len);
        if size(value) > room / PART_MAX {
            return;
        }
        // Copies: the originals keep a whole read buffer.
        let copy = value.map(|value| Bytes::copy_from_slice(value));
        let mut shard = self.shard(key);
        shard.bytes += size(value);
        let entry = Entry { value: copy, count, gauge, was_read: false };
        if let Some(old) = shard.entries.get_mut(key) {
            let old = std::mem::replace(old, entry);
            shard.bytes -= size(old.value.as_ref());
        } else {
            let key = Bytes::copy_from_slice(key);
            shard.order.push_back(key.clone());
            shard.entries.insert(key, entry);
        }
        shard.shrink(room);
    }

    /// What a node says on a connection that tells what is outdated.
    pub(crate) fn hear(&self, message: &[Reply]) {
        match message {
            [kind, Reply::Array(keys)] if kind.as_bytes().is_some_and(|kind| **kind == *b"invalidate") => {
                keys.iter().filter_map(Reply::as_bytes).for_each(|key| self.forget(key));
            }
            _ => self.forget_all(),
        }
    }

    /// What is kept of a key is outdated, and so is the answer to a read that is under way.
    pub(crate) fn forget(&self, key: &[u8]) {
        self.counter(key).fetch_add(1, Ordering::SeqCst);
    }

    /// Everything is outdated: a connection that told of changes is gone, or everything was deleted.
    pub(crate) fn forget_all(&self) {
        self.all.fetch_add(1, Ordering::SeqCst);
    }

    /// Commands were sent that may have written.
    pub(crate) fn wrote(&self, mut requests: &[u8]) {
        while let Some((ranges, rest)) = arguments(requests) {
            let args = korum_protocol::resp::Args::new(requests, &ranges);
            requests = rest;
            let Ok(spec) = resolve(&args) else {
                self.forget_all();
                continue;
            };
            if spec.flags.contains(Flags::READONLY) {
                continue;
            }
            let mut keys = key_positions(spec, &args).into_iter().flatten().peekable();
            if keys.peek().is_none() && spec.flags.contains(Flags::WRITE) {
                self.forget_all();
            }
            for key in keys.filter_map(|position| args.get(position)) {
                if spec.flags.contains(Flags::WRITE) {
                    self.forget(key);
                } else {
                    // A script may touch other keys of the slot.
                    self.slots[usize::from(slot_of(key))].fetch_add(1, Ordering::SeqCst);
                }
            }
        }
    }
}

impl Shard {
    /// Lets the oldest go that were not read since they were looked at last.
    fn shrink(&mut self, room: usize) {
        while self.bytes > room {
            let Some(key) = self.order.pop_front() else { return };
            match self.entries.get_mut(&key) {
                Some(entry) if entry.was_read => {
                    entry.was_read = false;
                    self.order.push_back(key);
                }
                _ => {
                    let value = self.entries.remove(&key).and_then(|entry| entry.value);
                    self.bytes -= ENTRY_BYTES + 2 * key.len() + value.map_or(0, |value| value.len());
                }
            }
        }
    }
}

/// Where the arguments of the first request stand, and the requests behind it. This crate encoded them.
fn arguments(requests: &[u8]) -> Option<(Vec<Range<usize>>, &[u8])> {
    // The number in the line that begins at `at`, and where the next line begins.
    let number = |at: usize| {
        let line = requests.get(at + 1..)?;
        let digits = line.iter().position(|&byte| byte == b'\r')?;
        Some((std::str::from_utf8(&line[..digits]).ok()?.parse::<usize>().ok()?, at + digits + 3))
    };
    let (count, mut at) = number(0)?;
    let mut ranges = Vec::with_capacity(count);
    for _ in 0..count {
        let (length, start) = number(at)?;
        ranges.push(start..start + length);
        at = start + length + 2;
    }
    Some((ranges, requests.get(at..)?))
}

impl Core {
    /// Answers a `GET` from memory, or keeps its answer.
    pub(crate) async fn read_near(&self, near: &Near, request: Request) -> Result<Reply, Error> {
        let (Some((ranges, _)), Route::Slot(slot)) = (arguments(&request.bytes), request.route) else {
            return self.execute(request).await;
        };
        let key = request.bytes.slice(ranges[1].clone());
        if let Some(value) = near.get(&key) {
            return Ok(value.map_or(Reply::Null, Reply::Bulk));
        }
        let snapshot = self.snapshot();
        let link = snapshot.topology.primary_of(slot).and_then(|member| snapshot.link((member, Door::Near)));
        if let Some(link) = link {
            let (count, sent) = (near.count(&key), near.now());
            let patience = self.settings.attempt_deadline.min(self.settings.request_deadline / 2);
            let deadline = tokio::time::Instant::now() + patience;
            let exchange = link.exchange(request.bytes.clone(), 1, deadline).await;
            if let Ok(reply @ (Reply::Bulk(_) | Reply::Null)) = judge(only(exchange)) {
                link.gauge().confirm(sent);
                near.put(&key, reply.as_bytes(), count, link.gauge().clone());
                return Ok(reply);
            }
        }
        // Whatever it was, the ordinary way knows what to do.
        self.execute(request).await
    }

    /// Can `read_near` answer it?
    pub(crate) fn near_for(&self, request: &Request) -> Option<&Near> {
        self.near.as_deref().filter(|_| request.name == Name::Known("get"))
    }

    /// Something was sent and has ended, however: what it may have changed is kept no more.
    pub(crate) fn forget(&self, request: &Request) {
        if let (Some(near), false) = (&self.near, request.repeatable) {
            near.wrote(&request.bytes);
        }
    }
}

/// Asks the nodes from which values were read for signs of life. Runs until it is aborted.
pub(crate) async fn keep(core: Arc<Core>) {
    let Some(near) = core.near.clone() else { return };
    let pause = near.settings.staleness / 4;
    let mut ping = BytesMut::new();
    encode_request(&["PING"], &mut ping);
    let ping = ping.freeze();
    loop {
        tokio::time::sleep(pause).await;
        let snapshot = core.snapshot();
        let pings = snapshot.links_of_door(Door::Near).filter(|link| link.gauge().confirmed() > 0).map(
            |link| async {
                let sent = near.now();
                let exchange = link.exchange(ping.clone(), 1, tokio::time::Instant::now() + pause).await;
                if judge(only(exchange)).is_ok() {
                    link.gauge().confirm(sent);
                }
            },
        );
        join_all(pings.collect()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(requests: &[&[&str]]) -> BytesMut {
        let mut bytes = BytesMut::new();
        requests.iter().for_each(|args| encode_request(args, &mut bytes));
        bytes
    }

    fn fresh(near: &Near) -> Arc<Gauge> {
        let gauge = Arc::new(Gauge::default());
        gauge.confirm(near.now());
        gauge
    }

    fn keep(near: &Near, key: &str) {
        near.put(key.as_bytes(), Some(&Bytes::from_static(b"v")), near.count(key.as_bytes()), fresh(near));
        assert!(near.get(key.as_bytes()).is_some());
    }

    #[test]
    fn a_value_is_kept_until_something_may_have_changed_it() {
        let near = Near::new(NearCache::new(1 << 20));
        let outdate: [(&str, &dyn Fn()); 6] = [
            ("a write", &|| near.wrote(&encoded(&[&["MULTI"], &["SET", "k", "1"], &["EXEC"]]))),
            ("a script on its slot", &|| near.wrote(&encoded(&[&["EVAL", "x", "1", "{k}other"]]))),
            ("a message", &|| {
                near.hear(&[Reply::Bulk("invalidate".into()), Reply::Array(vec![Reply::Bulk("k".into())])]);
            }),
            ("a message about everything", &|| near.hear(&[Reply::Bulk("invalidate".into()), Reply::Null])),
            ("FLUSHALL", &|| near.wrote(&encoded(&[&["FLUSHALL"]]))),
            ("an unknown command", &|| near.wrote(&encoded(&[&["NEW", "k"]]))),
        ];
        for (what, outdate) in outdate {
            keep(&near, "k");
            near.wrote(&encoded(&[&["GET", "k"], &["PING"], &["SET", "other", "1"]]));
            assert!(near.get(b"k").is_some(), "{what}");
            outdate();
            assert!(near.get(b"k").is_none(), "{what}");
        }
    }

    #[test]
    fn a_value_that_was_read_before_a_change_is_not_kept_after_it() {
        let near = Near::new(NearCache::new(1 << 20));
        let count = near.count(b"k");
        near.wrote(&encoded(&[&["SET", "k", "new"]]));
        near.put(b"k", Some(&Bytes::from_static(b"old")), count, fresh(&near));
        assert!(near.get(b"k").is_none());
    }

    #[test]
    fn a_silent_node_makes_its_values_worthless() {
        let near = Near::new(NearCache::new(1 << 20).staleness(Duration::from_millis(20)));
        keep(&near, "k");
        std::thread::sleep(Duration::from_millis(40));
        assert!(near.get(b"k").is_none());
    }

    #[test]
    fn memory_is_bounded_and_what_is_read_stays() {
        let near = Near::new(NearCache::new(1 << 20));
        keep(&near, "hot");
        for number in 0..20_000 {
            let key = format!("k{number}");
            near.put(
                key.as_bytes(),
                Some(&Bytes::from_static(&[0; 100])),
                near.count(key.as_bytes()),
                fresh(&near),
            );
            assert!(near.get(b"hot").is_some(), "{number}");
        }
        let bytes: usize = near.shards.iter().map(|shard| shard.lock().unwrap().bytes).sum();
        assert!((1 << 19..=1 << 20).contains(&bytes), "{bytes}");
        for shard in &near.shards {
            let shard = shard.lock().unwrap();
            assert_eq!(shard.entries.len(), shard.order.len());
        }
    }
}
