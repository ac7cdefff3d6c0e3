//! A long chunk of a new copy is sent when its node has promised room for it.
//!
//! For: a value that is longer than what a node may have above its limit. The node's word that it is full would come too late.
//! Not here: the question and its answer (`replication::promise`), which chunks ask (`streams`).
//!
//! Only what will be stored is asked for. A copy that fits is not refused for what it takes for a moment, or a node could
//! not take back what it had.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::PartitionId;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::streams::Stream;
use crate::env::Tick;
use crate::node::Node;
use crate::replication::link::Link;
use crate::replication::primary::Sent;
use crate::replication::promise::{self, ASKING_BYTES_MIN, Demand};

/// The longest wait for an answer: a turn at the target, and keys that go there.
const PATIENCE: Duration = Duration::from_secs(5);
/// For so long a refusal stands. Each question costs reading the chunk, and may have keys with a deadline looked for.
const REFUSAL: Duration = Duration::from_secs(5);

/// What is asked and what was refused, by the numbers of links.
#[derive(Default)]
pub(super) struct Questions {
    open: BTreeMap<u64, Question>,
    refusals: BTreeMap<u64, Refusal>,
}

struct Question {
    stream: Stream,
    bytes: usize,
    outcome: oneshot::Receiver<Outcome>,
}

enum Outcome {
    Sent(Sent),
    Refused,
    /// No answer has come, the partition is occupied, or the chunk is another one by now.
    Void,
}

struct Refusal {
    at: Tick,
    /// The least that was refused.
    bytes: usize,
    /// Whose next chunks are that long.
    partitions: BTreeSet<PartitionId>,
}

impl Questions {
    /// Does a chunk wait for an answer on this link? Other new copies would take its room.
    pub(super) fn is_open(&self, link: &Link) -> bool {
        self.open.contains_key(&link.number)
    }

    /// Is the next chunk of a partition known to find no room at the end of this link?
    pub(super) fn is_refused(&self, id: PartitionId, link: &Link) -> bool {
        self.refusals.get(&link.number).is_some_and(|refusal| refusal.partitions.contains(&id))
    }

    /// Has the next chunk of a stream sent if there is room for its bytes. No question may be open on its link.
    pub(super) fn ask(&mut self, node: &Arc<Node>, stream: &Stream, bytes: usize) {
        let link = stream.link.number;
        if let Some(refusal) = self.refusals.get_mut(&link).filter(|refusal| refusal.bytes <= bytes) {
            refusal.partitions.insert(stream.partition);
            return;
        }
        let (tell, outcome) = oneshot::channel();
        self.open.insert(link, Question { stream: stream.clone(), bytes, outcome });
        let (node, stream) = (Arc::clone(node), stream.clone());
        tokio::spawn(async move { drop(tell.send(send_if_promised(&node, &stream, bytes).await)) });
    }

    /// Ends the questions that have an outcome, and the refusals that are old; tells of the chunks that were sent.
    pub(super) fn hear(&mut self, now: Tick, mut tell: impl FnMut(&Arc<Link>, Sent)) {
        self.refusals.retain(|_, refusal| now.since(refusal.at) < REFUSAL);
        self.open.retain(|&link, Question { stream, bytes, outcome }| {
            match outcome.try_recv() {
                Err(TryRecvError::Empty) => return true,
                Ok(Outcome::Sent(sent)) => tell(&stream.link, sent),
                Ok(Outcome::Refused) => {
                    let mut partitions =
                        self.refusals.remove(&link).map(|it| it.partitions).unwrap_or_default();
                    partitions.insert(stream.partition);
                    self.refusals.insert(link, Refusal { at: now, bytes: *bytes, partitions });
                }
                Ok(Outcome::Void) | Err(TryRecvError::Closed) => {}
            }
            false
        });
    }
}

async fn send_if_promised(node: &Node, stream: &Stream, bytes: usize) -> Outcome {
    let demand = Demand { stored: bytes, scratch: 0 };
    let Some(promises) = promise::ask(std::slice::from_ref(&stream.link), demand, PATIENCE).await else {
        return Outcome::Refused;
    };
    if !promises.are_complete() {
        return Outcome::Void;
    }
    let Some(mut held) = node.store().lock_unless_occupied(stream.partition) else { return Outcome::Void };
    // It may have grown meanwhile, by as much as is sent unasked.
    stream
        .send(node, &mut held, |length| length < bytes + ASKING_BYTES_MIN)
        .map_or(Outcome::Void, Outcome::Sent)
}
