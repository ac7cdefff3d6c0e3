//! Parameters of Redis that mean nothing here, or have another name.
//!
//! For: tools that were written for Redis, which ask for them with `CONFIG GET` and set them.
//! Not here: what changes anything (`settings`), the values of this moment (`live`).

use super::Config;
use super::allowed::Allowed;
use super::value::{Show, bytes, one_of, signed, yes_no};
use crate::acl::ENTRIES_MAX;
use crate::command::hyperloglog::SPARSE_BYTES_MAX;
use crate::store::{hash, set, sorted_set};

/// What a parameter means here, and so what it may be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Meaning {
    /// Always what it is.
    Fixed,
    /// Another name of this setting.
    Same(&'static str),
    /// Accepted without effect: a whole number in a range.
    Number(i64, i64),
    /// The same: bytes.
    Memory,
    /// The same: `yes` or `no`.
    YesNo,
    /// The same: how often Redis writes its log.
    Fsync,
    /// Only what it already is; the text says why.
    Only(&'static str),
}

/// One parameter.
pub struct Parameter {
    /// Its name, lower case.
    pub name: &'static str,
    /// What it means here.
    pub meaning: Meaning,
    /// Its value at start.
    pub initial: fn(&Config) -> String,
}

impl Parameter {
    /// The parameter that is called so, in whatever case.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        PARAMETERS.iter().find(|parameter| parameter.name.eq_ignore_ascii_case(name))
    }
}

macro_rules! parameters {
    ($($name:literal $meaning:expr, |$config:pat_param| $value:expr;)*) => {
        /// All parameters, by name.
        pub static PARAMETERS: &[Parameter] = &[$(Parameter {
            name: $name,
            meaning: $meaning,
            initial: |$config| ($value).to_string(),
        },)*];
    };
}

const INT: i64 = i32::MAX as i64;
const FSYNC: &[(&str, &str)] = &[("always", "always"), ("everysec", "everysec"), ("no", "no")];
const NO_AOF: &str = "Korum keeps data in memory, on several nodes, and writes no append-only file";
const NO_RDB: &str = "Korum keeps data in memory, on several nodes, and writes no snapshots";

parameters! {
    "active-expire-effort" Meaning::Number(1, 10), |_| 1;
    "activedefrag" Meaning::Only("Korum's allocator needs no defragmentation"), |_| "no";
    "acl-pubsub-default" Meaning::Fixed, |_| "resetchannels";
    "aclfile" Meaning::Fixed, |_| "";
    "acllog-max-len" Meaning::Fixed, |_| ENTRIES_MAX;
    "appendfsync" Meaning::Fsync, |_| "everysec";
    "appendonly" Meaning::Only(NO_AOF), |_| "no";
    "busy-reply-threshold" Meaning::Same("lua-time-limit"), |_| "";
    "cluster-allow-reads-when-down" Meaning::Fixed, |_| "no";
    "cluster-announce-ip" Meaning::Same("announce-host"), |_| "";
    "cluster-enabled" Meaning::Fixed, |_| "no";
    "cluster-node-timeout" Meaning::Fixed, |c| c.timing.lease.as_millis();
    "cluster-require-full-coverage" Meaning::Fixed, |_| "no";
    "daemonize" Meaning::Fixed, |_| "no";
    "dbfilename" Meaning::Fixed, |_| "";
    "hash-max-listpack-entries" Meaning::Number(0, i64::MAX), |_| hash::PACKED_FIELDS_MAX;
    "hash-max-listpack-value" Meaning::Number(0, i64::MAX), |_| hash::PACKED_ITEM_BYTES_MAX;
    "hash-max-ziplist-entries" Meaning::Number(0, i64::MAX), |_| hash::PACKED_FIELDS_MAX;
    "hash-max-ziplist-value" Meaning::Number(0, i64::MAX), |_| hash::PACKED_ITEM_BYTES_MAX;
    "hll-sparse-max-bytes" Meaning::Number(0, i64::MAX), |_| SPARSE_BYTES_MAX;
    "hz" Meaning::Number(1, 500), |_| 10;
    "io-threads" Meaning::Same("threads"), |_| "";
    "io-threads-do-reads" Meaning::Fixed, |_| "yes";
    "lazyfree-lazy-eviction" Meaning::YesNo, |_| "yes";
    "lazyfree-lazy-expire" Meaning::YesNo, |_| "yes";
    "lazyfree-lazy-server-del" Meaning::YesNo, |_| "yes";
    "lazyfree-lazy-user-del" Meaning::YesNo, |_| "yes";
    "lazyfree-lazy-user-flush" Meaning::YesNo, |_| "yes";
    "lfu-decay-time" Meaning::Number(0, INT), |_| 1;
    "lfu-log-factor" Meaning::Number(0, INT), |_| 10;
    "list-compress-depth" Meaning::Number(0, INT), |_| 0;
    "list-max-listpack-size" Meaning::Number(-5, INT), |_| -2;
    "list-max-ziplist-size" Meaning::Number(-5, INT), |_| -2;
    "logfile" Meaning::Fixed, |_| "";
    "loglevel" Meaning::Same("log-level"), |_| "";
    "maxmemory-eviction-tenacity" Meaning::Number(0, 100), |_| 10;
    "maxmemory-samples" Meaning::Number(1, INT), |_| 5;
    "min-replicas-max-lag" Meaning::Number(0, INT), |_| 10;
    "min-replicas-to-write" Meaning::Fixed, |_| 0;
    "pidfile" Meaning::Fixed, |_| "";
    "protected-mode" Meaning::Fixed, |_| "no";
    "repl-timeout" Meaning::Fixed, |c| c.cluster.replica_timeout.as_secs().max(1);
    "replica-announce-ip" Meaning::Fixed, |_| "";
    "replica-priority" Meaning::Fixed, |_| 100;
    "replica-read-only" Meaning::Only("replicas follow their primary, always"), |_| "yes";
    "replica-serve-stale-data" Meaning::Fixed, |_| "no";
    "replicaof" Meaning::Fixed, |_| "";
    "save" Meaning::Only(NO_RDB), |_| "";
    "set-max-intset-entries" Meaning::Number(0, i64::MAX), |_| set::INTEGERS_MAX;
    "set-max-listpack-entries" Meaning::Number(0, i64::MAX), |_| set::PACKED_MEMBERS_MAX;
    "set-max-listpack-value" Meaning::Number(0, i64::MAX), |_| set::PACKED_MEMBER_BYTES_MAX;
    "slave-read-only" Meaning::Only("replicas follow their primary, always"), |_| "yes";
    "slaveof" Meaning::Fixed, |_| "";
    "stop-writes-on-bgsave-error" Meaning::YesNo, |_| "no";
    "stream-node-max-bytes" Meaning::Memory, |_| 4096;
    "stream-node-max-entries" Meaning::Number(0, i64::MAX), |_| 100;
    "tcp-backlog" Meaning::Fixed, |_| crate::env::transport::BACKLOG;
    "tls-replication" Meaning::Same("tls-cluster"), |_| "";
    "unixsocket" Meaning::Fixed, |_| "";
    "zset-max-listpack-entries" Meaning::Number(0, i64::MAX), |_| sorted_set::PACKED_MEMBERS_MAX;
    "zset-max-listpack-value" Meaning::Number(0, i64::MAX), |_| sorted_set::PACKED_MEMBER_BYTES_MAX;
    "zset-max-ziplist-entries" Meaning::Number(0, i64::MAX), |_| sorted_set::PACKED_MEMBERS_MAX;
    "zset-max-ziplist-value" Meaning::Number(0, i64::MAX), |_| sorted_set::PACKED_MEMBER_BYTES_MAX;
}

impl Meaning {
    /// The value that `text` means, as it will be shown; or why it is refused, in Redis' words.
    pub fn read(self, text: &str, present: &str) -> Result<String, String> {
        let value = match self {
            Meaning::Fixed | Meaning::Same(_) => return Err(IMMUTABLE.to_owned()),
            Meaning::Number(min, max) => signed(min, max)(text).map(|number| number.to_string()),
            Meaning::Memory => bytes(0, i64::MAX as u64)(text).map(|number| number.to_string()),
            Meaning::YesNo => yes_no(text).map(|value| value.plain()),
            Meaning::Fsync => one_of(FSYNC)(text).map(str::to_owned),
            Meaning::Only(_) if text.eq_ignore_ascii_case(present) => Ok(present.to_owned()),
            Meaning::Only(why) => return Err(why.to_owned()),
        };
        value.map_err(|allowed: Allowed| allowed.refusal(text, 0))
    }
}

/// Why what is fixed cannot be set.
pub const IMMUTABLE: &str = "can't set immutable config";
