//! The last frames of one lane that were sent and are not acknowledged yet.
//!
//! For: having them when the link breaks, and using their room again when it does not.
//! Not here: frames that wait to be sent (`outbox`), what is made of them after a break (`replay`).

use std::collections::VecDeque;
use std::mem::replace;
use std::sync::Arc;

use korum_protocol::rope::Rope;

/// Beyond so much memory the oldest are let go, bytes: no more than a repair may take.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 1 << 20;
/// Room that is kept for later frames, bytes: a thousand short writes.
const SPARE_BYTES_MAX: usize = 128 << 10;

/// Frames are shared with the task that writes them, which may be dropped at any moment.
#[derive(Default)]
pub(super) struct InFlight {
    /// With the position of its last message, the oldest first.
    frames: VecDeque<(u64, Arc<Rope>)>,
    bytes: usize,
    /// Empty, and shared with nobody.
    spares: Vec<Arc<Rope>>,
    spare_bytes: usize,
}

impl InFlight {
    /// Keeps a frame; returns it, and room for another one.
    pub fn keep(&mut self, last: u64, frame: Rope) -> (Arc<Rope>, Rope) {
        let spare = self.spares.pop().inspect(|spare| self.spare_bytes -= memory_bytes(spare));
        let mut shared = spare.unwrap_or_default();
        let room = replace(Arc::make_mut(&mut shared), frame);
        if memory_bytes(&shared) <= IN_FLIGHT_BYTES_MAX {
            self.bytes += memory_bytes(&shared);
            self.frames.push_back((last, Arc::clone(&shared)));
        }
        while self.bytes > IN_FLIGHT_BYTES_MAX {
            self.acknowledge(self.frames[0].0);
        }
        (shared, room)
    }

    /// Lets go of the frames up to a position.
    pub fn acknowledge(&mut self, position: u64) {
        while let Some((_, mut frame)) = self.frames.pop_front_if(|(last, _)| *last <= position) {
            self.bytes -= memory_bytes(&frame);
            let is_emptied = Arc::get_mut(&mut frame).map(Rope::clear).is_some();
            if is_emptied && self.spare_bytes + memory_bytes(&frame) <= SPARE_BYTES_MAX {
                self.spare_bytes += memory_bytes(&frame);
                self.spares.push(frame);
            }
        }
    }

    /// Takes all frames out.
    pub fn drain(&mut self) -> impl Iterator<Item = Rope> + use<> {
        std::mem::take(self).frames.into_iter().map(|(_, frame)| Arc::unwrap_or_clone(frame))
    }
}

fn memory_bytes(frame: &Rope) -> usize {
    size_of::<Rope>() + frame.len().max(frame.capacity())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: usize) -> Rope {
        Rope::from(&vec![0; bytes][..])
    }

    #[test]
    fn the_oldest_go_for_newer_ones_but_not_for_one_that_could_not_stay() {
        let (mut sent, half) = (InFlight::default(), IN_FLIGHT_BYTES_MAX / 2);
        for (last, bytes) in (1..).zip([half, 7, half, 2 * half, 9]) {
            assert_eq!(sent.keep(last, frame(bytes)).0.len(), bytes);
        }
        assert!(sent.drain().map(|frame| frame.len()).eq([7, half, 9]));
    }

    #[test]
    fn the_room_of_an_acknowledged_frame_serves_again_unless_it_is_much() {
        for (bytes, room) in [(1000, 1000), (SPARE_BYTES_MAX, 0)] {
            let mut sent = InFlight::default();
            sent.keep(1, frame(bytes));
            sent.acknowledge(1);
            let (_, spare) = sent.keep(2, frame(1));
            assert_eq!((spare.len(), spare.capacity(), sent.drain().count()), (0, room, 1));
        }
    }
}
