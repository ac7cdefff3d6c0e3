//! `KEYS`: the names of all keys, however many; and a `SCAN` among few.
//!
//! For: walking over them with `SCAN`, a step at a time, so that other connections of the thread, and whoever needs a
//! partition's lock, get their turn in between. Keys that are there all the time are named once, as by `SCAN`.
//! Not here: what a step finds, and where (`everywhere`), which partitions it passes over (`vacant`).

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use fixedbitset::FixedBitSet;
use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ReplyWriter, encode_request, reply_length};
use korum_protocol::rope::{Mark, Rope};

use super::assemble::array;
use super::batch::Batch;
use super::caller::Caller;
use super::keyless::Asker;
use super::transaction::apart::reply_of;
use super::{everywhere, vacant};
use crate::command::partition::ScanOptions;
use crate::env::random::random;
use crate::node::Node;
use crate::store::Scope;

/// Keys that a step looks at, about: less than a millisecond.
const STEP_KEYS: usize = 4096;
/// The same times the bytes of a pattern behind its first `*`, which may be tried at each place of each key.
const STEP_TRIALS: usize = 8 * STEP_KEYS;
/// To ask so many partitions takes longer than to find out which are vacant.
const SPARED_MIN: usize = 256;

/// Is it a `SCAN` that would ask many partitions, most of them in vain? It runs alone then.
#[must_use]
pub fn is_sparse_scan(node: &Node, spec: &CommandSpec, args: &Args<'_>, caller: Caller) -> bool {
    spec.id == CommandId::Scan
        && ScanOptions::parse(args).is_ok_and(|options| {
            let (keys, partitions) = everywhere::scan_reach(node, &options, caller);
            partitions >= SPARED_MIN.max(2 * keys as usize)
        })
}

/// Such a `SCAN`; the reply is appended to `out`.
pub(super) async fn scan(
    node: &Arc<Node>,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    let vacant = vacant::find(node, Scope::Database(caller.database), caller).await;
    out.append(&step(node, &Vec::from_iter(args.iter()), &vacant, caller, asker).await);
}

/// `KEYS pattern`; the reply is appended to `out`.
pub(super) async fn run(
    node: &Arc<Node>,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    let (mut cursor, mut found, mut count) = (Bytes::from_static(b"0"), Rope::new(), 0);
    let vacant = vacant::find(node, Scope::Database(caller.database), caller).await;
    let tried = args[1].iter().skip_while(|&&byte| byte != b'*').count();
    let looked = (STEP_TRIALS / tried.max(1)).clamp(1, STEP_KEYS).to_string();
    loop {
        let words = [&b"SCAN"[..], &cursor, b"MATCH", &args[1], b"COUNT", looked.as_bytes()];
        let reply = step(node, &words, &vacant, caller, asker).await.into_bytes();
        let Some((next, keys, keys_count)) = scanned(&reply) else {
            return out.extend_from_slice(&reply);
        };
        count = keys_count.saturating_add(count);
        found.hold_rest(&keys[..].into(), Mark::default());
        asker.client.set_unwritten(found.len());
        if &next[..] == b"0" {
            break;
        }
        cursor = next;
        tokio::task::yield_now().await;
    }
    ReplyWriter::holding(out, caller.version).array(count);
    out.append(&found);
}

/// The reply of the `SCAN` that has these words.
async fn step(
    node: &Arc<Node>,
    words: &[&[u8]],
    vacant: &FixedBitSet,
    caller: Caller,
    asker: &mut Asker<'_>,
) -> Rope {
    let mut request = BytesMut::new();
    encode_request(words, &mut request);
    let mut parser = RequestParser::unlimited();
    let args = parser.whole(&request).expect("a request that was just encoded");
    let mut batch = Batch::new(random());
    batch.begin(node);
    batch.open(0..request.len(), caller);
    everywhere::scan(&mut batch, node, &node.view(), &args, caller, vacant);
    reply_of(node, &mut batch, &request, asker).await
}

/// Where to go on, the keys, and how many; `None` if the reply is an error.
fn scanned(reply: &Bytes) -> Option<(Bytes, Bytes, usize)> {
    let (_, elements) = array(reply)?;
    let (cursor, keys) = elements.split_at_checked(reply_length(elements)?)?;
    let cursor = cursor.split(|&byte| byte == b'\r').nth(1)?.strip_prefix(b"\n")?;
    let (count, keys) = array(keys)?;
    Some((reply.slice_ref(cursor), reply.slice_ref(keys), count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_says_where_to_go_on_and_what_it_found() {
        let reply = Bytes::from_static(b"*2\r\n$2\r\n17\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
        assert_eq!(scanned(&reply), Some(("17".into(), "$1\r\na\r\n$1\r\nb\r\n".into(), 2)));
        assert_eq!(
            scanned(&Bytes::from_static(b"*2\r\n$1\r\n0\r\n*0\r\n")),
            Some(("0".into(), "".into(), 0))
        );
        assert_eq!(scanned(&Bytes::from_static(b"-CLUSTERDOWN x\r\n")), None);
    }
}
