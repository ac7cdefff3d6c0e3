//! Keys that stand out in the whole cluster.
//!
//! For: `KORUM HOTKEYS` and `KORUM BIGKEYS`; choosing the commands that are counted by their keys.
//! Not here: counting them (`admin::hot`), looking at the entries of a partition (`command::partition`).

use std::sync::Arc;
use std::time::Duration;

use korum_protocol::command::{CommandSpec, key_positions};
use korum_protocol::resp::{Args, Reply, ReplyWriter};
use rand::RngExt;

use super::assemble::decoded;
use super::batch::Batch;
use super::caller::Caller;
use super::route::Port;
use super::{databases, everywhere, others};
use crate::admin::hot::SAMPLED;
use crate::admin::notable::{added_up, keep_heaviest, read, write};
use crate::command::args::small_integer;
use crate::env::random::Random;
use crate::executor::worker_number;
use crate::node::Node;

/// Keys that are told unless a number is given.
const COUNT: usize = 10;
/// Most that may be asked for.
const COUNT_MAX: usize = 1000;
/// How long other nodes may take.
const ASK_WAIT: Duration = Duration::from_secs(1);
const WRONG_COUNT: &str = "ERR count must be a number from 1 to 1000";
/// Keys that are looked at in one go, about: a millisecond or two.
const KEYS_AT_ONCE: f64 = 20_000.0;
/// Partitions that are asked in one go at most.
const PARTITIONS_AT_ONCE: usize = 512;

/// Chooses the commands that are counted by their keys, one of [`SAMPLED`] on average: so many are left until the next.
pub(super) struct Sampler(u32);

impl Sampler {
    pub(super) fn new(random: &mut Random) -> Self {
        Self(random.random_range(1..2 * SAMPLED))
    }

    /// Is the command that has just run one of them?
    #[inline]
    pub(super) fn is_due(&mut self, random: &mut Random) -> bool {
        self.0 -= 1;
        let is_due = self.0 == 0;
        if is_due {
            *self = Self::new(random);
        }
        is_due
    }
}

/// Counts a command of the sample, at each of its keys.
#[cold]
pub(super) fn note_keys(node: &Node, spec: &CommandSpec, args: &Args<'_>, database: u8) {
    let (Ok(keys), now) = (key_positions(spec, args), node.clock().now()) else { return };
    keys.for_each(|at| node.stats.of(worker_number()).note_key(&args[at], database, now));
}

/// `KORUM HOTKEYS [count]`: on the cluster port those that this node serves.
pub(super) async fn hot_keys(node: &Arc<Node>, args: &Args<'_>, caller: Caller, reply: &mut ReplyWriter<'_>) {
    let Some(count) = wanted(args) else { return reply.error(WRONG_COUNT) };
    let mut all = node.stats.hot_keys(node.clock().now());
    if caller.port == Port::Client {
        let words: [&[u8]; 2] = [b"KORUM", b"HOTKEYS"];
        let replies = others::ask(node, &words, Caller::plain(Port::Client), ASK_WAIT).await;
        all.extend(replies.into_iter().flat_map(|(_, reply)| read(reply)));
    }
    let mut all = added_up(all);
    keep_heaviest(&mut all, count);
    write(&all, reply);
}

/// `KORUM BIGKEYS [count]`: some partitions at a time, so that nobody waits for long.
pub(super) async fn big_keys(node: &Arc<Node>, args: &Args<'_>, caller: Caller, reply: &mut ReplyWriter<'_>) {
    let Some(count) = wanted(args) else { return reply.error(WRONG_COUNT) };
    let partitions = everywhere::partitions(node, &node.view(), caller);
    let at_once = KEYS_AT_ONCE / node.store().keys_per_partition(None).max(1.0);
    let mut all = Vec::new();
    for some in partitions.chunks((at_once as usize).clamp(1, PARTITIONS_AT_ONCE)) {
        let open = |batch: &mut Batch| everywhere::ask_large(batch, node, &node.view(), caller, some, count);
        match decoded(&databases::ask(node, caller, open).await) {
            Some(Reply::Error(text)) => return reply.error_bytes(&text),
            told => all.extend(told.into_iter().flat_map(read)),
        }
        keep_heaviest(&mut all, count);
        tokio::task::yield_now().await;
    }
    write(&all, reply);
}

fn wanted(args: &Args<'_>) -> Option<usize> {
    let Some(count) = args.get(2) else { return Some(COUNT) };
    let count = usize::try_from(small_integer(count).ok()?).ok()?;
    (args.len() == 3 && (1..=COUNT_MAX).contains(&count)).then_some(count)
}
