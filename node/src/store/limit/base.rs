//! What a node will need without data, told before it reads the copies of its last run.
//!
//! For: what a limit leaves for those. And once they are read, nobody could tell that need from what the allocator has lost on them.
//! Not here: reading them (`saved`), what is learned while the node serves (`overhead`).

use super::OVER_MAX;
use super::overhead::Overhead;

/// What a process takes more until it is a node, bytes: Raft, its threads, code that has not run yet.
const NODE_BYTES: u64 = 4 << 20;
/// And for each partition, in the store and in maps. Both as measured with 64 to 16,384 partitions.
const PARTITION_BYTES: u64 = 1 << 10;
/// It may be too much by this part.
const DOUBT_PART: u64 = 8;

/// That need, bytes.
#[derive(Clone, Copy, Debug)]
pub struct Base(pub(super) u64);

impl Base {
    /// Of a process of which so many bytes are resident, and which has no store yet.
    #[must_use]
    pub fn foreseen(resident: u64, partitions: u32) -> Self {
        Self(resident + NODE_BYTES + PARTITION_BYTES * u64::from(partitions))
    }

    /// Bytes of data that a limit will leave room for, with a little for the allocator's loss.
    #[must_use]
    pub fn room(self, limit: u64) -> u64 {
        let room = limit - Overhead::new(self.0).used(0, limit);
        room - room / OVER_MAX
    }

    /// No node that was full under this limit has had more.
    #[must_use]
    pub fn room_at_most(self, limit: u64) -> u64 {
        limit + limit / OVER_MAX - Overhead::new(self.0 - self.0 / DOUBT_PART).used(0, limit)
    }
}
