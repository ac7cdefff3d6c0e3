//! The scripts that this node knows, by their digests, and what it lets them do.
//!
//! For: `EVALSHA`, `SCRIPT EXISTS`; the time that a script may take.
//! Not here: compiled scripts, which each thread keeps for itself (`vm`), other nodes (`dispatch::scripts`), which
//! functions there are (`functions`), what runs now (`runs`).

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ahash::RandomState;
use arc_swap::ArcSwap;
use bytes::Bytes;
use korum_protocol::acl::Users;

use super::digest::Digest;
use super::functions::Functions;
use super::reputation::Reputation;
use super::runs::Runs;
use crate::acl::AclLog;
use crate::executor::{lock, worker_number};

/// Bytes of one script.
pub const SCRIPT_BYTES_MAX: usize = 4 << 20;
/// Bytes of all scripts that are kept; beyond that the oldest are forgotten.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// The same, however small a memory limit is: the scripts of some frameworks.
const KEPT_BYTES_MIN: usize = 2 << 20;
/// Between scripts, an interpreter may have garbage of this part of what sources may take.
const GARBAGE_PART: usize = 8;
/// What a script takes beside its source, about, bytes.
const BESIDE_BYTES: usize = 128;
/// Scripts that are kept.
const KEPT_MAX: usize = 65_536;
/// How long a script may run unless told otherwise: much less than others wait for an answer, since its partition and
/// its thread wait for it.
pub const TIME_LIMIT: Duration = Duration::from_millis(1000);

/// Threads that are told apart; those with numbers beyond share a place with others.
pub(super) const THREADS: usize = 64;

/// Scripts that a thread finds without asking where all are kept: more than frameworks have.
const USED_MAX: usize = 256;

/// What a node knows of scripts. Shared by all threads; to run a script that it has run before, each writes only to its own part.
pub struct Scripts {
    kept: Mutex<Kept>,
    /// Of each interpreter.
    garbage_bytes_max: AtomicUsize,
    time_limit_ms: AtomicU64,
    threads: Box<[OfThread]>,
    /// Those that run now.
    pub runs: Runs,
    /// The functions that there are.
    pub functions: Functions,
    /// Which of all have taken long lately.
    pub reputation: Reputation,
    /// Whose rights the callers of scripts may have.
    pub users: ArcSwap<Users>,
    /// What scripts, and all others, were denied at this node.
    pub denials: Arc<AclLog>,
}

/// The part of a worker; other threads share the first one's.
#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
struct OfThread {
    /// Some of those that are kept. Changed only under the lock of all, which is taken first.
    used: Mutex<Sources>,
}

type Sources = HashMap<Digest, Bytes, RandomState>;

struct Kept {
    sources: Sources,
    /// In the order in which they came.
    order: VecDeque<Digest>,
    /// Those that came by `SCRIPT LOAD`, or were fetched for an `EVALSHA`.
    loaded: HashSet<Digest, RandomState>,
    bytes: usize,
    /// About how many they may take.
    room_bytes: usize,
}

impl Kept {
    fn within(room_bytes: usize) -> Self {
        Self {
            sources: HashMap::default(),
            order: VecDeque::new(),
            loaded: HashSet::default(),
            bytes: 0,
            room_bytes,
        }
    }

    /// Forgets the oldest for which there is no room, but never the newest. Loaded ones go last while they are the fewer:
    /// their clients may not have the source at hand.
    fn shrink(&mut self, threads: &[OfThread]) {
        let (before, Some(newest)) = (self.order.len(), self.order.pop_back()) else { return };
        while (self.bytes + self.sources.len() * BESIDE_BYTES > self.room_bytes
            || self.sources.len() > KEPT_MAX)
            && let Some(oldest) = self.order.pop_front()
        {
            if self.loaded.contains(&oldest) && 2 * self.loaded.len() <= self.order.len() {
                self.order.push_back(oldest);
            } else {
                self.loaded.remove(&oldest);
                self.bytes -= self.sources.remove(&oldest).map_or(0, |source| source.len());
            }
        }
        self.order.push_back(newest);
        if self.order.len() < before {
            forget_used(threads);
        }
    }
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            kept: Mutex::new(Kept::within(KEPT_BYTES_MAX)),
            garbage_bytes_max: AtomicUsize::new(usize::MAX),
            time_limit_ms: AtomicU64::new(TIME_LIMIT.as_millis() as u64),
            threads: (0..THREADS).map(|_| OfThread::default()).collect(),
            runs: Runs::default(),
            functions: Functions::default(),
            reputation: Reputation::default(),
            users: ArcSwap::default(),
            denials: Arc::default(),
        }
    }
}

impl Scripts {
    fn of_thread(&self, worker: usize) -> &OfThread {
        &self.threads[worker % THREADS]
    }

    /// The source of a script.
    #[must_use]
    pub fn get(&self, digest: &Digest) -> Option<Bytes> {
        let used = &self.of_thread(worker_number()).used;
        if let Some(source) = lock(used).get(digest) {
            return Some(source.clone());
        }
        let (kept, mut used) = (lock(&self.kept), lock(used));
        // The same bytes, with a count of owners that is this thread's.
        let source = Bytes::from_owner(kept.sources.get(digest)?.clone());
        if used.len() >= USED_MAX {
            used.clear();
        }
        used.insert(*digest, source.clone());
        Some(source)
    }

    /// Whether a script is known.
    #[must_use]
    pub fn knows(&self, digest: &Digest) -> bool {
        let is_used = lock(&self.of_thread(worker_number()).used).contains_key(digest);
        is_used || self.get(digest).is_some()
    }

    /// Keeps a script, which may cost older ones their place.
    pub fn keep(&self, digest: Digest, source: &[u8]) {
        if self.knows(&digest) {
            return;
        }
        let mut kept = lock(&self.kept);
        if kept.sources.contains_key(&digest) || source.len() > SCRIPT_BYTES_MAX {
            return;
        }
        kept.bytes += source.len();
        kept.sources.insert(digest, Bytes::copy_from_slice(source));
        kept.order.push_back(digest);
        kept.shrink(&self.threads);
    }

    /// The same for one that is to be called by its digest.
    pub fn load(&self, digest: Digest, source: &[u8]) {
        self.keep(digest, source);
        let mut kept = lock(&self.kept);
        if kept.sources.contains_key(&digest) {
            kept.loaded.insert(digest);
        }
    }

    /// From now on they take about so many bytes at most.
    pub fn set_room(&self, bytes: usize) {
        let mut kept = lock(&self.kept);
        kept.room_bytes = bytes.clamp(KEPT_BYTES_MIN, KEPT_BYTES_MAX);
        kept.shrink(&self.threads);
        self.garbage_bytes_max.store(bytes.max(KEPT_BYTES_MIN) / GARBAGE_PART, Relaxed);
    }

    /// By so many bytes an interpreter may have grown after a script before its garbage is collected.
    pub(super) fn garbage_bytes_max(&self) -> usize {
        self.garbage_bytes_max.load(Relaxed)
    }

    /// Forgets all.
    pub fn flush(&self) {
        let mut kept = lock(&self.kept);
        *kept = Kept::within(kept.room_bytes);
        forget_used(&self.threads);
    }

    /// Number and bytes of the scripts.
    #[must_use]
    pub fn sizes(&self) -> (usize, usize) {
        let kept = lock(&self.kept);
        (kept.order.len(), kept.bytes)
    }

    /// How long a script may run.
    #[must_use]
    pub fn time_limit(&self) -> Duration {
        Duration::from_millis(self.time_limit_ms.load(Relaxed))
    }

    /// Says how long; never not at all.
    pub fn set_time_limit(&self, limit: Duration) {
        self.time_limit_ms.store((limit.as_millis() as u64).max(1), Relaxed);
    }
}

fn forget_used(threads: &[OfThread]) {
    threads.iter().for_each(|thread| lock(&thread.used).clear());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::digest;

    #[test]
    fn scripts_are_found_by_their_digests() {
        let scripts = Scripts::default();
        let one = digest(b"return 1");
        assert_eq!(scripts.get(&one), None);
        scripts.keep(one, b"return 1");
        assert_eq!((scripts.get(&one).as_deref(), scripts.knows(&one)), (Some(&b"return 1"[..]), true));
        scripts.flush();
        assert_eq!((scripts.sizes(), scripts.get(&one)), ((0, 0), None));
    }

    #[test]
    fn the_oldest_make_room() {
        let scripts = Scripts::default();
        let large = vec![b' '; SCRIPT_BYTES_MAX];
        for number in 0..20_u8 {
            scripts.keep([number; 20], &large);
            assert!(scripts.knows(&[number; 20]));
        }
        assert_eq!(scripts.sizes(), (15, 15 * SCRIPT_BYTES_MAX));
        assert!(!scripts.knows(&[4; 20]) && scripts.knows(&[5; 20]));
        scripts.set_room(0);
        assert!(scripts.sizes().0 == 1 && scripts.knows(&[19; 20]), "the last one may be about to run");
    }

    #[test]
    fn a_loaded_one_outlasts_those_that_came_with_their_calls() {
        let (scripts, large) = (Scripts::default(), vec![b' '; SCRIPT_BYTES_MAX]);
        scripts.load([0; 20], &large);
        (1..40).for_each(|number| scripts.keep([number; 20], &large));
        assert!(scripts.knows(&[0; 20]) && !scripts.knows(&[1; 20]));
        (40..80).for_each(|number| scripts.load([number; 20], &large));
        assert_eq!((scripts.knows(&[0; 20]), scripts.sizes().0), (false, 15));
    }
}
