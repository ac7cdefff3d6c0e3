//! The first that a copy is sent when it has told where it stands.
//!
//! For: bringing its answer to the partition, the budget of what is sent, and counting that.
//! Not here: what it lacks (`replication::primary`), the rest of a stream (`rebalance`).

use std::sync::Arc;

use super::Node;
use crate::admin::stats::Counter;
use crate::executor::worker_number;
use crate::replication::answer::Compared;
use crate::replication::link::Link;
use crate::replication::primary::{Piece, Sent};
use crate::store::Partition;
use crate::store::parts::Budget;

impl Node {
    /// A replica told how far its copy has come.
    pub fn compared(self: &Arc<Self>, link: &Arc<Link>, answer: Compared) {
        if usize::from(answer.partition) < self.store.len() {
            let (node, link) = (Arc::clone(self), Arc::clone(link));
            self.store.change(answer.partition, move |partition| node.catch_up(partition, &link, answer));
        }
    }

    /// How much is held at a time for a copy that this node streams.
    pub fn stream_budget(&self) -> Budget {
        Budget::of_chunks(self.config().rebalance.chunk_bytes).within(self.live.maxmemory())
    }

    fn catch_up(&self, partition: &mut Partition, link: &Arc<Link>, answer: Compared) {
        let (id, Partition { role, keyspace, history, .. }) = (answer.partition, partition);
        let Some(primary) = role.primary_mut().filter(|primary| primary.era == answer.era) else { return };
        if primary.compared(link.peer, link, answer)
            && let Some(sent) =
                primary.catch_up(id, history, keyspace, link.peer, self.stream_budget(), |_| true)
        {
            self.count_sent(&sent);
            if primary.copies.iter().any(|copy| copy.is_catching_up()) {
                self.links.note_behind();
            }
        }
    }

    /// Counts what was sent to a copy that was not in step.
    pub fn count_sent(&self, sent: &Sent) {
        let stats = self.stats.of(worker_number());
        stats.add(Counter::StreamedBytes, sent.bytes as u64);
        stats.add(Counter::StreamedKeys, sent.keys);
        match sent.what {
            Piece::Repair | Piece::Replay => stats.add(Counter::Repairs, 1),
            Piece::FirstChunk => stats.add(Counter::Streams, 1),
            Piece::NextChunk | Piece::Part => {}
        }
    }
}
