//! Commands that take the short way.
//!
//! For: telling those that are nothing but a step on one key, so that what few commands need is not asked for each.
//! Not here: whether the connection is in a state in which it may be (`net::connection`).

use korum_protocol::command::{CommandSpec, Flags, Group};

/// With so many arguments, is it about the key at argument 1 alone, and neither waits nor runs others nor talks to anybody?
#[must_use]
#[inline]
pub fn is_plain(spec: &CommandSpec, arguments: usize) -> bool {
    const OTHERS: Flags = Flags::BLOCKING.union(Flags::MOVABLEKEYS).union(Flags::PUBSUB).union(Flags::ADMIN);
    spec.first_key == 1
        && (spec.last_key == 1 || arguments == 2)
        && !spec.flags.intersects(OTHERS)
        && matches!(
            spec.group,
            Group::String
                | Group::Hash
                | Group::List
                | Group::Set
                | Group::SortedSet
                | Group::Bitmap
                | Group::HyperLogLog
                | Group::Geo
                | Group::Stream
                | Group::Generic
        )
}

#[cfg(test)]
mod tests {
    use korum_protocol::command::table;
    use korum_protocol::resp::Args;

    use super::*;
    use crate::dispatch::{Caller, Port, alone, blocking, functions};

    #[test]
    fn nothing_plain_is_asked_to_wait_to_run_alone_or_elsewhere() {
        let with = |count| table::all().filter(move |spec| is_plain(spec, count));
        let plain: Vec<_> = with(8).chain(with(2).filter(|spec| spec.accepts(2))).collect();
        let names: Vec<_> = with(3).map(|spec| spec.full_name).collect();
        for name in ["del", "exists", "expire", "ttl", "xadd"] {
            assert!(plain.iter().any(|spec| spec.full_name == name), "{name}");
        }
        for name in ["get", "set", "incr", "hset", "lpush", "sadd", "zadd", "setbit", "pfadd", "geoadd"] {
            assert!(names.contains(&name), "{name}");
        }
        for name in
            ["del", "sort", "mget", "blpop", "bzpopmin", "publish", "eval", "xread", "watch", "ping", "lmove"]
        {
            assert!(!names.contains(&name), "{name}");
        }
        let words = vec![0..1; 8];
        let args = Args::new(b"x", &words);
        for spec in plain {
            assert!(
                spec.flags.contains(Flags::READONLY) || spec.flags.contains(Flags::WRITE),
                "{}",
                spec.full_name
            );
            assert!(spec.subcommands.is_empty());
            assert!(!alone::runs_alone(spec, &args) && !functions::runs_alone(spec.id));
            assert!(!blocking::runs_alone(spec, &args, Caller::plain(Port::Client)), "{}", spec.full_name);
        }
    }
}
