//! Effects that a broken link may have lost, to be sent again on the next one.
//!
//! For: a holder that a repair cannot reach, since it has missed a change of a large value, or more effects than the backlog
//! has. Streamed, its partition would wait, and be there twice.
//! Not here: keeping frames (`in_flight`), choosing among repair, replay and stream (`primary`).

use std::collections::HashMap;

use bytes::Bytes;
use korum_protocol::id::Position;
use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::in_flight::IN_FLIGHT_BYTES_MAX;
use super::message::{Body, Message, decode};

/// Frames of one link that are read, bytes: those of both lanes that were sent, and some that were not. A few milliseconds.
const SALVAGED_BYTES_MAX: usize = 3 * IN_FLIGHT_BYTES_MAX;

/// What is left of a broken link, by partition.
#[derive(Default)]
pub(super) struct Salvage {
    replays: HashMap<PartitionId, Replay>,
    bytes: usize,
}

impl Salvage {
    /// Reads a frame, unless that would be too much.
    pub fn add(&mut self, frame: Rope) {
        if self.bytes + frame.len() > SALVAGED_BYTES_MAX {
            return;
        }
        self.bytes += frame.len();
        let frame = frame.into_bytes();
        let mut rest = &frame[..];
        while let Ok(Message { partition, era, body }) = decode(&mut rest) {
            if let Body::Effects { first, count, bytes } = body {
                let from = Position { era, sequence: first - 1 };
                self.replays.entry(partition).or_default().0.push(Step {
                    from,
                    count,
                    bytes: frame.slice_ref(bytes),
                });
            }
        }
    }

    /// Takes out what there is of a partition.
    pub fn take(&mut self, partition: PartitionId) -> Option<Replay> {
        let mut replay = self.replays.remove(&partition)?;
        replay.0.sort_by_key(|step| step.from);
        Some(replay)
    }
}

/// The effects of one message.
struct Step {
    /// Where a copy stands that they are next for.
    from: Position,
    count: u32,
    bytes: Bytes,
}

/// Effects of one partition, in order; any may be missing.
#[derive(Default)]
pub(super) struct Replay(Vec<Step>);

impl Replay {
    /// What brings a copy from one position to another, with its effects in `out`; `None` unless all of them are here.
    pub fn between<'a>(&self, from: Position, to: Position, out: &'a mut Rope) -> Option<Body<&'a Rope>> {
        let (mut at, mut count) = (from, 0);
        for step in &self.0 {
            if step.from == at {
                out.push(step.bytes.clone());
                at.sequence += u64::from(step.count);
                count += step.count;
            }
        }
        (at == to).then(|| Body::Effects { first: from.sequence + 1, count, bytes: &*out })
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::id::Epoch;

    use super::*;
    use crate::replication::outbox::written;

    /// Of messages with their first sequence, in which each letter stands for an effect.
    fn replayed(messages: &[(u64, &str)], (era, from): (u64, u64), to: u64) -> Option<String> {
        let (mut salvage, mut out) = (Salvage::default(), Rope::new());
        for &(first, letters) in messages {
            let body =
                Body::Effects { first, count: letters.len() as u32, bytes: &letters.as_bytes().into() };
            salvage.add(written(&Message { partition: 7, era: Epoch(2), body }));
        }
        let [from, to] = [(era, from), (2, to)].map(|(era, sequence)| Position { era: Epoch(era), sequence });
        salvage.take(7)?.between(from, to, &mut out)?;
        String::from_utf8(out.flat().into()).ok()
    }

    #[test]
    fn a_copy_gets_what_it_lacks_once_and_in_order() {
        let messages = [(6, "f"), (1, "a"), (3, "c"), (4, "de"), (3, "c")];
        assert_eq!(replayed(&messages, (2, 2), 6).unwrap(), "cdef");
        assert_eq!(replayed(&messages, (2, 5), 6).unwrap(), "f");
    }

    #[test]
    fn it_gets_nothing_if_anything_is_missing() {
        let messages = [(1, "a"), (3, "cd")];
        for (from, to) in [((2, 0), 4), ((2, 3), 4), ((2, 2), 5), ((1, 2), 4), ((2, u64::MAX), 4)] {
            assert_eq!(replayed(&messages, from, to), None, "{from:?} to {to}");
        }
    }
}
