//! The partitions that a command about all keys need not ask.
//!
//! For: `KEYS`, `SCAN`, `FLUSHDB` and `FLUSHALL` where there are fewer keys than partitions, as in the tests of an application:
//! one request to each node spares thousands to partitions.
//! Not here: when a partition is vacant (`store::vacant`), asking the others (`everywhere`).
//!
//! A primary that finds a partition vacant under its lease tells what a request to it would have at that moment, whichever
//! map the asker has. Who does not answer, as earlier releases, has all its partitions asked.
//!
//! ```text
//! KORUM VACANT ALL | DB database | ROOM room     a bit for each partition, the lowest first
//! ```

use std::time::Duration;

use fixedbitset::FixedBitSet;
use korum_protocol::resp::{Args, Reply, ReplyWriter};

use super::caller::Caller;
use super::others;
use super::route::Port;
use crate::command::SYNTAX_ERROR;
use crate::node::Node;
use crate::store::{Scope, integer};

/// How long other nodes are waited for.
const WAIT: Duration = Duration::from_millis(200);

/// Those of a caller's partitions that had no such keys at some moment of this call, as far as their nodes tell at once.
pub(super) async fn find(node: &Node, scope: Scope, caller: Caller) -> FixedBitSet {
    let mut found = here(node, scope);
    if caller.port == Port::Client {
        let words = words_of(scope);
        let words = Vec::from_iter(words.split(' ').map(str::as_bytes));
        for (_, reply) in others::ask(node, &words, caller, WAIT).await {
            add(&mut found, &reply);
        }
    }
    found
}

/// Answers another node.
pub(super) fn tell(node: &Node, args: &Args<'_>, reply: &mut ReplyWriter<'_>) {
    match scope_of(args.get(2), args.get(3)) {
        Some(scope) => reply.bulk(&bytes_of(&here(node, scope))),
        None => reply.error(SYNTAX_ERROR),
    }
}

fn here(node: &Node, scope: Scope) -> FixedBitSet {
    let run = node.leased_run().filter(|_| !node.is_leaving());
    let mut found = node.store().vacant(scope);
    if run.is_none() || node.leased_run() != run {
        found.clear();
    }
    found
}

fn words_of(scope: Scope) -> String {
    match scope {
        Scope::All => "KORUM VACANT ALL".to_owned(),
        Scope::Database(database) => format!("KORUM VACANT DB {database}"),
        Scope::Room(room) => format!("KORUM VACANT ROOM {room}"),
    }
}

fn scope_of(kind: Option<&[u8]>, number: Option<&[u8]>) -> Option<Scope> {
    let number = || u8::try_from(integer::parse(number?)?).ok();
    match kind? {
        b"ALL" => Some(Scope::All),
        b"DB" => number().map(Scope::Database),
        b"ROOM" => number().map(Scope::Room),
        _ => None,
    }
}

fn bytes_of(partitions: &FixedBitSet) -> Vec<u8> {
    let mut bytes = vec![0; partitions.len().div_ceil(8)];
    partitions.ones().for_each(|id| bytes[id / 8] |= 1 << (id % 8));
    bytes
}

/// Adds what a peer has answered, if that has the right form.
fn add(found: &mut FixedBitSet, reply: &Reply) {
    if let Reply::Bulk(bytes) = reply
        && bytes.len() == found.len().div_ceil(8)
    {
        found.extend((0..found.len()).filter(|id| bytes[id / 8] >> (id % 8) & 1 == 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_understood_as_it_was_meant() {
        for scope in [Scope::All, Scope::Database(0), Scope::Database(254), Scope::Room(7)] {
            let words = words_of(scope);
            let mut words = words.split(' ').skip(2).map(str::as_bytes);
            assert_eq!(scope_of(words.next(), words.next()), Some(scope));
        }
        assert_eq!([scope_of(Some(b"DB"), None), scope_of(Some(b"ROOM"), Some(b"256"))], [None; 2]);
    }

    #[test]
    fn only_answers_of_the_right_form_count() {
        let after = |reply| {
            let mut found = FixedBitSet::with_capacity(12);
            found.insert(1);
            add(&mut found, &reply);
            Vec::from_iter(found.ones())
        };
        let told = bytes_of(&FixedBitSet::from_iter([0, 8, 11]));
        assert_eq!(after(Reply::Bulk(told.into())), [0, 1, 8, 11]);
        assert_eq!(after(Reply::Bulk(vec![0, 0xF0].into())), [1], "there are no such partitions");
        for reply in [Reply::Bulk(vec![0xFF].into()), Reply::Null, Reply::Error("ER".into())] {
            assert_eq!(after(reply), [1]);
        }
    }
}
