//! Reads that a copy has answered, on their way to its primary.
//!
//! For: eviction, which only primaries do: keys that clients read at replicas would seem unused, and go first.
//! Not here: answering them (`place`), what a use is worth (`store::evict`).
//!
//! It is advice. A key is told once a second at most, and what finds no room or an occupied partition is dropped.
//!
//! ```text
//! told    READ report          report = (partition 2 | position in hash order 6) …
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Buf, BufMut};
use korum_protocol::map::PartitionId;
use korum_protocol::resp::Args;
use tokio::sync::Notify;

use super::track::request;
use crate::executor::{lock, worker_number};
use crate::node::Node;
use crate::store::HashPosition;
use crate::store::position::PLACE_BYTES;

/// The version of the peer protocol that has them first.
const SINCE: u8 = 20;
/// For so long reads are gathered: few frames, and little beside a round of evictions.
const GATHERED: Duration = Duration::from_millis(10);
/// Reads that a worker gathers at most: a primary counts them in about a millisecond.
const READS_MAX: usize = 4096;
/// Bytes of one in a report.
const READ_BYTES: usize = size_of::<PartitionId>() + PLACE_BYTES;

/// Those that are not told yet.
pub struct CopyReads {
    by_worker: Box<[Gathered]>,
    begun: Notify,
}

#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
struct Gathered(Mutex<Vec<(PartitionId, HashPosition)>>);

impl CopyReads {
    /// Of a node with so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self { by_worker: (0..workers.max(1)).map(|_| Gathered::default()).collect(), begun: Notify::new() }
    }

    /// Keys were read at these positions of a copy.
    pub(super) fn note(&self, id: PartitionId, positions: &[HashPosition]) {
        if positions.is_empty() {
            return;
        }
        let mut reads = lock(&self.by_worker[worker_number() % self.by_worker.len()].0);
        if reads.is_empty() {
            self.begun.notify_one();
        }
        let room = READS_MAX - reads.len();
        reads.extend(positions.iter().take(room).map(|&position| (id, position)));
    }
}

/// Tells primaries what was read. Runs until the task is dropped.
pub async fn tell(node: Arc<Node>) {
    loop {
        node.copy_reads.begun.notified().await;
        tokio::time::sleep(GATHERED).await;
        let view = node.view();
        for gathered in &node.copy_reads.by_worker {
            let (reads, mut reports) = (std::mem::take(&mut *lock(&gathered.0)), BTreeMap::new());
            for (id, position) in reads {
                let Some(primary) = view.row(id).primary else { continue };
                let report: &mut Vec<u8> = reports.entry(primary).or_default();
                report.put_u16(id);
                report.put_uint(position.get(), PLACE_BYTES);
            }
            for (primary, report) in reports {
                node.forwards().advise(primary, SINCE, request(&[b"READ", &report]));
            }
        }
    }
}

/// Counts the reads that another node has told; what names no key is passed over. False if it has told something else.
pub fn take_told(node: &Node, args: &Args<'_>) -> bool {
    let Some(report) = args.get(1).filter(|_| &args[0] == b"READ") else { return false };
    let (store, now_ms) = (node.store(), node.clock().wall_ms());
    for mut read in report.chunks_exact(READ_BYTES).take(READS_MAX) {
        let (id, position) = (read.get_u16(), HashPosition::new(read.get_uint(PLACE_BYTES)));
        if usize::from(id) < store.len()
            && let Some(mut partition) = store.try_lock(id)
        {
            partition.spare_the_count();
            partition.keyspace.adopt_read(position, now_ms);
        }
    }
    true
}
