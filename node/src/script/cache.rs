//! The scripts that this node knows, by their digests, and what it lets them do.
//!
//! For: `EVALSHA`, `SCRIPT EXISTS`; the time that a script may take; `SCRIPT KILL`, `FUNCTION KILL` and `STATS`.
//! Not here: compiled scripts, which each thread keeps for itself (`vm`), other nodes (`dispatch::scripts`), which
//! functions there are (`functions`).

use std::cell::RefCell;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use korum_protocol::resp::Args;
use sha1::{Digest as _, Sha1};
use smallvec::SmallVec;

use super::functions::Functions;
use super::reputation::Reputation;
use crate::acl::AclLog;
use crate::env::{Clock, Tick};
use crate::executor::{lock, worker_number};
use arc_swap::ArcSwap;
use korum_protocol::acl::Users;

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

/// A script that runs for longer keeps new connections away from its thread.
const SLOW: Duration = Duration::from_millis(10);
/// Threads that are told apart; those with numbers beyond share a place with others.
const THREADS: usize = 64;

/// Scripts that a thread finds without asking where all are kept: more than frameworks have.
const USED_MAX: usize = 256;
/// Sources whose digests a thread remembers, and the bytes of each.
const SEEN_MAX: usize = 8;
const SEEN_BYTES_MAX: usize = 48 << 10;

/// Arguments of a running function that are shown, and bytes of each.
const SHOWN_ARGUMENTS: usize = 32;
const SHOWN_BYTES: u8 = 128;

/// The SHA-1 of a script's source.
pub type Digest = [u8; 20];

/// The digest of a script.
#[must_use]
pub fn digest(source: &[u8]) -> Digest {
    Sha1::digest(source).into()
}

/// The same for one that is likely to come again, as those of `EVAL` and of transactions do: comparing it with one that this
/// thread has seen is far quicker than hashing it.
#[must_use]
pub fn digest_again(source: &[u8]) -> Digest {
    thread_local! {
        /// The latest first.
        static SEEN: RefCell<VecDeque<(Box<[u8]>, Digest)>> = const { RefCell::new(VecDeque::new()) };
    }
    if source.len() > SEEN_BYTES_MAX {
        return digest(source);
    }
    SEEN.with_borrow_mut(|seen| {
        if let Some((_, known)) = seen.iter().find(|(other, _)| **other == *source) {
            return *known;
        }
        seen.truncate(SEEN_MAX - 1);
        seen.push_front((source.into(), digest(source)));
        seen[0].1
    })
}

/// A digest as 40 hexadecimal digits.
#[must_use]
pub fn hex(digest: &Digest) -> String {
    hex_digits(digest).map(char::from).iter().collect()
}

/// The same as bytes.
#[must_use]
pub fn hex_digits(digest: &Digest) -> [u8; 40] {
    let mut digits = [0; 40];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(digest) {
        *pair = [byte >> 4, byte & 15].map(|number| number + if number < 10 { b'0' } else { b'a' - 10 });
    }
    digits
}

/// The digest that 40 hexadecimal digits name, in any case.
#[must_use]
pub fn parse_hex(text: &[u8]) -> Option<Digest> {
    let text: &[u8; 40] = text.try_into().ok()?;
    // Without a branch for each digit, which nobody could guess. Letters have bit 6, and count from 1.
    let is_hex = text.iter().fold(true, |is_hex, byte| is_hex & byte.is_ascii_hexdigit());
    let numbers = text.map(|byte| (byte & 15) + 9 * (byte >> 6));
    is_hex.then(|| std::array::from_fn(|at| numbers[2 * at] << 4 | numbers[2 * at + 1]))
}

/// What a node knows of scripts. Shared by all threads; to run a script that it has run before, each writes only to its own part.
pub struct Scripts {
    kept: Mutex<Kept>,
    /// Of each interpreter.
    garbage_bytes_max: AtomicUsize,
    time_limit_ms: AtomicU64,
    threads: Box<[OfThread]>,
    /// Grows with every `SCRIPT KILL`, and `FUNCTION KILL`: what began before it ends.
    kills: [AtomicU64; 2],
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
    /// Scripts, and functions, that run now.
    running: [AtomicU64; 2],
    /// When what runs on the worker began, 0 if nothing does.
    begun: AtomicU64,
    /// The functions that run now, each with its number, the oldest first.
    shown: Mutex<Vec<(u64, RunningFunction)>>,
    next: AtomicU64,
}

type Sources = HashMap<Digest, Bytes, RandomState>;

/// What runs and may be ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `EVAL` and kin.
    Script,
    /// `FCALL` and kin.
    Function,
}

/// A function that runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunningFunction {
    /// Its name.
    pub name: SmallVec<[u8; 32]>,
    /// Of its command, each behind a byte with its length.
    words: SmallVec<[u8; 256]>,
    /// Since when.
    pub since: Tick,
}

impl RunningFunction {
    fn new(name: &[u8], command: &[u8], arguments: Args<'_>, since: Tick) -> Self {
        let mut words = SmallVec::new();
        for word in std::iter::once(command).chain(arguments.iter().take(SHOWN_ARGUMENTS)) {
            let length = word.len().min(SHOWN_BYTES.into());
            words.push(length as u8);
            words.extend_from_slice(&word[..length]);
        }
        Self { name: SmallVec::from_slice(name), words, since }
    }

    /// The words of the command that called it, as far as they are shown.
    pub fn command(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.words[..];
        std::iter::from_fn(move || {
            let length = *rest.split_off_first()?;
            rest.split_off(..usize::from(length))
        })
    }
}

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
            kills: Default::default(),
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

    /// Asks all of this kind that run now to end. False if none does.
    #[must_use]
    pub fn kill(&self, kind: Kind) -> bool {
        let is_any = self.threads.iter().any(|thread| thread.running[kind as usize].load(Acquire) > 0);
        self.kills[kind as usize].fetch_add(1, Relaxed);
        is_any
    }

    /// How often those of this kind were asked to end.
    #[must_use]
    pub fn kills(&self, kind: Kind) -> u64 {
        self.kills[kind as usize].load(Relaxed)
    }

    /// A script or function begins; it has ended when the guard is dropped. `worker`: whose thread it holds, if any.
    /// `function`: its name, and the command with its arguments. It has read [`Self::kills`] before, so it misses no
    /// kill that has seen it.
    #[must_use]
    pub fn begin(
        &self,
        kind: Kind,
        worker: Option<usize>,
        function: Option<(&[u8], &[u8], Args<'_>)>,
    ) -> Running<'_> {
        let thread = self.of_thread(worker.unwrap_or(0));
        thread.running[kind as usize].fetch_add(1, Release);
        let since = Clock::system().now();
        let begun = worker.map(|_| &thread.begun);
        begun.inspect(|begun| begun.store(since.0, Relaxed));
        let number = thread.next.fetch_add(1, Relaxed);
        if let Some((name, command, words)) = function {
            lock(&thread.shown).push((number, RunningFunction::new(name, command, words, since)));
        }
        Running { thread, kind, number, begun }
    }

    /// Has a script or function been running for long on this worker thread?
    #[must_use]
    pub fn is_slow(&self, worker: usize, now: Tick) -> bool {
        let begun = self.of_thread(worker).begun.load(Relaxed);
        begun != 0 && now.since(Tick(begun)) > SLOW
    }

    /// The function that runs for the longest time.
    #[must_use]
    pub fn running_function(&self) -> Option<RunningFunction> {
        let oldest = |thread: &OfThread| lock(&thread.shown).first().map(|(_, function)| function.clone());
        self.threads.iter().filter_map(oldest).min_by_key(|function| function.since)
    }
}

/// A script or function that runs.
pub struct Running<'s> {
    thread: &'s OfThread,
    kind: Kind,
    number: u64,
    begun: Option<&'s AtomicU64>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.thread.running[self.kind as usize].fetch_sub(1, Relaxed);
        self.begun.inspect(|begun| begun.store(0, Relaxed));
        if self.kind == Kind::Function {
            lock(&self.thread.shown).retain(|(number, _)| *number != self.number);
        }
    }
}

fn forget_used(threads: &[OfThread]) {
    threads.iter().for_each(|thread| lock(&thread.used).clear());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_same_whatever_was_seen_before() {
        for number in (0..3 * SEEN_MAX).flat_map(|number| [number, number / 2]) {
            let source = format!("return {number}");
            assert_eq!(digest_again(source.as_bytes()), digest(source.as_bytes()));
        }
    }

    #[test]
    fn scripts_are_found_by_their_digests_in_any_case() {
        let scripts = Scripts::default();
        let one = digest(b"return 1");
        for byte in 0..=u8::MAX {
            let digit = char::from(byte).to_digit(16);
            assert_eq!(parse_hex(&[byte; 40]), digit.map(|digit| [digit as u8 * 17; 20]));
        }
        assert_eq!(hex(&one), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        assert_eq!(parse_hex(b"E0E1F9FABFC9D4800C877A703B823AC0578FF8DB"), Some(one));
        assert_eq!((parse_hex(b"e0"), parse_hex(&[b'x'; 40])), (None, None));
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

    #[test]
    fn only_what_runs_is_killed_and_only_of_its_kind() {
        let scripts = Scripts::default();
        assert!(!scripts.kill(Kind::Script));
        let running = scripts.begin(Kind::Script, Some(0), None);
        assert!(scripts.kill(Kind::Script) && !scripts.kill(Kind::Function));
        drop(running);
        assert!(!scripts.kill(Kind::Script));
    }

    #[test]
    fn the_thread_of_a_slow_script_is_known() {
        let scripts = Scripts::default();
        let running = scripts.begin(Kind::Script, Some(0), None);
        let now = Clock::system().now();
        assert!(!scripts.is_slow(0, now) && scripts.is_slow(0, now + 2 * SLOW));
        assert!(!scripts.is_slow(1, now + 2 * SLOW));
        drop(running);
        assert!(!scripts.is_slow(0, now + 2 * SLOW));
    }

    #[test]
    fn a_function_that_runs_is_shown() {
        let scripts = Scripts::default();
        let name = Bytes::from_static(b"f");
        let long = [b'x'; 2 * SHOWN_BYTES as usize];
        let ranges = std::iter::once(0..long.len()).collect::<Vec<_>>();
        let running = scripts.begin(Kind::Function, None, Some((&name, b"FCALL", Args::new(&long, &ranges))));
        let shown = scripts.running_function().unwrap();
        assert_eq!(shown.name[..], name);
        assert!(shown.command().eq([b"FCALL", &long[..SHOWN_BYTES.into()]]));
        drop(running);
        assert_eq!(scripts.running_function(), None);
    }
}
