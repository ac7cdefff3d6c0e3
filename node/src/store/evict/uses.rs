//! What a primary and its copies tell each other of how often keys were used.
//!
//! For: a node that takes a partition over. It has seen no read, so the keys that were read most would be its oldest, and go first.
//! The same holds for a primary whose clients read at its copies.
//! Not here: sending it (`replication::primary`, `feed`, `dispatch::copy_reads`). It is advice: a copy is whole without it.
//!
//! ```text
//! report = (position in hash order 6 | heat 1) …
//! ```

use bytes::{Buf, BufMut, BytesMut};

use super::Heat;
use crate::store::keyspace::{Keyspace, Place, seconds};
use crate::store::position::{HashPosition, HashRange, PLACE_BYTES};

/// Adds a key to a report.
pub(super) fn put(report: &mut BytesMut, position: HashPosition, heat: Heat) {
    report.put_uint(position.get(), PLACE_BYTES);
    report.put_u8(heat.0);
}

impl Keyspace {
    /// Is the key there, and was not used in this second?
    #[must_use]
    #[cold]
    pub fn is_unread(&self, place: Place<'_>, now_ms: u64) -> bool {
        let entry = self.table.find(place.position, place.key).map(|slot| self.table.get(slot));
        entry.is_some_and(|entry| !entry.was_used() || entry.idle_seconds(seconds(now_ms)) > 0)
    }

    /// Counts a read at a copy for the key at this position, if there is one.
    pub fn adopt_read(&mut self, position: HashPosition, now_ms: u64) {
        let seed = self.table.seed();
        if let Some(segment) = self.table.segment_mut(position)
            && let Some(bucket) = segment.bucket_at(seed, position)
        {
            segment.touch(bucket, seconds(now_ms));
        }
    }

    /// Reports the keys of a chunk's `range` that were used at all.
    pub fn report_uses(&self, range: HashRange, report: &mut BytesMut) {
        let Some((_, segment)) = self.table.segment(range.from) else { return };
        for entry in segment.iter().filter(|entry| entry.frequency() > 0) {
            let position = self.hash_position(entry.key());
            if range.contains(position) {
                put(
                    report,
                    position,
                    if entry.was_used() { Heat::unseen(entry.frequency()) } else { entry.heat() },
                );
            }
        }
    }

    /// Gives the keys of a report their heat, and marks an access. Any bytes will do: what names no key is passed over.
    pub fn adopt_uses(&mut self, report: &[u8]) {
        let (seed, second) = (self.table.seed(), self.second);
        for [position @ .., heat] in report.as_chunks::<{ PLACE_BYTES + 1 }>().0 {
            let position = HashPosition::new((&position[..]).get_uint(PLACE_BYTES));
            if let Some(segment) = self.table.segment_mut(position) {
                segment.set_heat(seed, position, Heat(*heat), second);
            }
        }
    }
}
