//! What was denied at this node.
//!
//! For: `ACL LOG`: the newest denials, those alike as one.
//! Not here: deciding (`korum_protocol::acl`), the reply (`command::acl`).

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use korum_protocol::acl::{Denial, User};
use korum_protocol::command::CommandSpec;
use korum_protocol::resp::Args;

use crate::executor::lock;

/// Entries that are kept. Redis' `acllog-max-len`.
pub const ENTRIES_MAX: usize = 128;
/// Denials that are alike are one entry if they come within so long of the first, ms. As in Redis.
const ALIKE_MS: u64 = 60_000;
/// Bytes of a key or channel that are kept.
const OBJECT_BYTES_MAX: usize = 1024;

/// What was denied, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Denied {
    /// `auth`, `command`, `key` or `channel`.
    pub reason: &'static str,
    /// `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The command, key or channel.
    pub object: Vec<u8>,
    /// Who asked.
    pub user: String,
}

impl Denied {
    /// What the rules of a user forbid.
    #[must_use]
    pub fn of(
        denial: Denial,
        user: &User,
        context: &'static str,
        spec: &CommandSpec,
        args: &Args<'_>,
    ) -> Self {
        let object = denial.object(spec, args);
        // Cut before it is copied: it may have hundreds of megabytes.
        let object = object[..object.len().min(OBJECT_BYTES_MAX)].to_vec();
        Self { reason: denial.reason(), context, object, user: user.name.clone() }
    }
}

/// An entry of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its number; they grow.
    pub id: u64,
    /// What was denied.
    pub denied: Denied,
    /// How many times.
    pub count: u64,
    /// The client that asked last, as `CLIENT LIST` shows it.
    pub client: String,
    /// The first time, Unix ms.
    pub created_ms: u64,
    /// The last time, Unix ms.
    pub updated_ms: u64,
}

/// The log of one node.
#[derive(Default)]
pub struct AclLog {
    state: Mutex<(u64, VecDeque<Entry>)>,
}

impl AclLog {
    fn state(&self) -> MutexGuard<'_, (u64, VecDeque<Entry>)> {
        lock(&self.state)
    }

    /// Notes a denial, at `now_ms` of Unix time.
    pub fn note(&self, mut denied: Denied, client: String, now_ms: u64) {
        denied.object.truncate(OBJECT_BYTES_MAX);
        let (next, entries) = &mut *self.state();
        let is_alike =
            |entry: &Entry| entry.denied == denied && now_ms.saturating_sub(entry.created_ms) <= ALIKE_MS;
        let known = entries.iter().position(is_alike).and_then(|at| entries.remove(at));
        let mut entry = known.unwrap_or_else(|| {
            let id = *next;
            *next += 1;
            Entry { id, denied, count: 0, client: String::new(), created_ms: now_ms, updated_ms: now_ms }
        });
        (entry.count, entry.client, entry.updated_ms) = (entry.count + 1, client, now_ms);
        entries.push_front(entry);
        entries.truncate(ENTRIES_MAX);
    }

    /// The newest entries, newest first.
    pub fn newest(&self, count: usize) -> Vec<Entry> {
        self.state().1.iter().take(count).cloned().collect()
    }

    /// Forgets all.
    pub fn reset(&self) {
        self.state().1.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denied(object: &str) -> Denied {
        Denied { reason: "key", context: "toplevel", object: object.into(), user: "bob".to_owned() }
    }

    #[test]
    fn denials_that_are_alike_are_one_for_a_minute_and_the_newest_stay() {
        let log = AclLog::default();
        for (object, now_ms) in [("a", 1_000), ("b", 2_000), ("a", 61_000), ("a", 61_001)] {
            log.note(denied(object), String::new(), now_ms);
        }
        let seen = |entry: &Entry| (entry.id, entry.denied.object[0], entry.count, entry.updated_ms);
        let seen: Vec<_> = log.newest(9).iter().map(seen).collect();
        assert_eq!(seen, [(2, b'a', 1, 61_001), (0, b'a', 2, 61_000), (1, b'b', 1, 2_000)]);
        (0..200).for_each(|number| log.note(denied(&format!("k{number}")), String::new(), 70_000));
        assert_eq!((log.newest(1000).len(), log.newest(1)[0].denied.object.clone()), (128, b"k199".to_vec()));
        log.reset();
        assert!(log.newest(1).is_empty());
    }
}
