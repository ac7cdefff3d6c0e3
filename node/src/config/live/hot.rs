//! The settings that workers read for every request.
//!
//! For: copies of them as plain numbers, so that a read is one load.
//! Not here: changing them (`live`).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use korum_protocol::resp::request::RequestLimits;

use super::{Live, POLICIES};
use crate::config::Config;
use crate::config::form::Share;
use crate::net::outbox::Limits;
use crate::store::Classes;

/// What clients may hold under however small a memory limit, if it is given as a share, bytes: a few pipelines take that.
const CLIENTS_SHARE_MIN: u64 = 8 << 20;

/// Copies of the numbers that are read often.
#[derive(Default)]
pub(super) struct Hot {
    maxmemory: AtomicU64,
    policy: AtomicU64,
    maxclients: AtomicU64,
    timeout_s: AtomicU64,
    bulk_bytes: AtomicU64,
    query_bytes: AtomicU64,
    pubsub: [AtomicU64; 3],
    notify: AtomicU64,
    tracked_keys: AtomicU64,
    latency_ms: AtomicU64,
    slower_than_us: AtomicU64,
    crosses_slots: AtomicBool,
    tracks_latency: AtomicBool,
}

impl Hot {
    pub(super) fn refresh(&self, config: &Config) {
        let (network, limits, log) = (&config.network, &config.limits, &config.log);
        self.maxmemory.store(limits.maxmemory, Relaxed);
        self.maxclients.store(network.maxclients.into(), Relaxed);
        self.timeout_s.store(network.timeout.as_millis().div_ceil(1000) as u64, Relaxed);
        // A string that fits no buffer is refused when it is announced.
        let query_bytes = limits.client_query_buffer_limit;
        self.bulk_bytes.store(limits.proto_max_bulk_len.min(query_bytes), Relaxed);
        self.query_bytes.store(query_bytes, Relaxed);
        self.slower_than_us.store(log.slowlog_log_slower_than.try_into().unwrap_or(u64::MAX), Relaxed);
        self.tracks_latency.store(log.latency_tracking, Relaxed);
        let policy = POLICIES.iter().position(|name| *name == limits.maxmemory_policy);
        self.policy.store(policy.unwrap_or(POLICIES.len() - 1) as u64, Relaxed);
        self.tracked_keys.store(limits.tracking_table_max_keys, Relaxed);
        self.latency_ms.store(log.latency_monitor_threshold.as_millis() as u64, Relaxed);
        self.crosses_slots.store(config.cluster.cross_slot_transactions, Relaxed);
        self.notify.store(Classes::parse(&log.notify_keyspace_events).bits().into(), Relaxed);
        let messages = limits.client_output_buffer_limit.messages();
        let numbers = [messages.hard as u64, messages.soft as u64, messages.patience.as_secs()];
        self.pubsub.iter().zip(numbers).for_each(|(to, number)| to.store(number, Relaxed));
    }
}

impl Live {
    /// Memory for data, bytes; 0 sets no limit.
    pub fn maxmemory(&self) -> u64 {
        self.hot.maxmemory.load(Relaxed)
    }

    /// Eviction policy, an index into [`POLICIES`].
    pub fn policy(&self) -> usize {
        self.hot.policy.load(Relaxed) as usize
    }

    /// Most client connections.
    pub fn maxclients(&self) -> usize {
        self.hot.maxclients.load(Relaxed) as usize
    }

    /// A client that is idle for this long is closed; `None` means never.
    pub fn timeout(&self) -> Option<Duration> {
        Some(self.hot.timeout_s.load(Relaxed)).filter(|&seconds| seconds > 0).map(Duration::from_secs)
    }

    /// Longest bulk string of a request, bytes: never more than nodes take of each other.
    pub fn proto_max_bulk_len(&self) -> usize {
        (self.hot.bulk_bytes.load(Relaxed) as usize).min(RequestLimits::default().bulk_bytes)
    }

    /// Most unparsed bytes of a connection.
    pub fn client_query_buffer_limit(&self) -> usize {
        self.hot.query_bytes.load(Relaxed) as usize
    }

    /// What clients may take with their requests and replies, all together, bytes; 0 sets no limit.
    pub fn maxmemory_clients(&self) -> u64 {
        match self.config().limits.maxmemory_clients {
            Share::Bytes(bytes) => bytes,
            Share::Percent(percent) => match self.maxmemory() / 100 * u64::from(percent) {
                0 => 0,
                bytes => bytes.max(CLIENTS_SHARE_MIN),
            },
        }
    }

    /// What may wait for a client that listens: messages of others.
    pub fn pubsub_limits(&self) -> Limits {
        let [hard, soft, seconds] = [0, 1, 2].map(|at: usize| self.hot.pubsub[at].load(Relaxed));
        Limits { hard: hard as usize, soft: soft as usize, patience: Duration::from_secs(seconds) }
    }

    /// Which events of keys are told.
    pub fn notify_classes(&self) -> Classes {
        Classes::from_bits(self.hot.notify.load(Relaxed) as u16)
    }

    /// Most keys that clients may have read and kept, of those that are remembered; 0 sets no limit.
    pub fn tracking_table_max_keys(&self) -> usize {
        self.hot.tracked_keys.load(Relaxed) as usize
    }

    /// Whether commands are measured; those that are fast by nature only if somebody wants to know of little.
    #[inline]
    pub fn measures(&self, is_fast: bool) -> bool {
        let (slow_us, delay_ms) = (self.hot.slower_than_us.load(Relaxed), self.hot.latency_ms.load(Relaxed));
        let is_wanted = slow_us != u64::MAX || delay_ms != 0;
        is_wanted && (!is_fast || slow_us < 1000)
    }

    /// Whether it is counted how long commands take.
    pub fn tracks_latency(&self) -> bool {
        self.hot.tracks_latency.load(Relaxed)
    }

    /// Commands that take as long, in milliseconds, are delays; `None` turns that off.
    pub fn latency_threshold_ms(&self) -> Option<u64> {
        Some(self.hot.latency_ms.load(Relaxed)).filter(|&ms| ms > 0)
    }

    /// Whether a transaction whose keys are in several slots is run as a unit for each.
    pub fn cross_slot_transactions(&self) -> bool {
        self.hot.crosses_slots.load(Relaxed)
    }

    /// Commands that take longer, in microseconds, are logged as slow; `None` turns that off.
    pub fn slowlog_slower_than_us(&self) -> Option<u64> {
        Some(self.hot.slower_than_us.load(Relaxed)).filter(|&us| us != u64::MAX)
    }
}
