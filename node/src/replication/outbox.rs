//! Messages of one link that wait to be written.
//!
//! For: giving each its position, gathering them into frames, and keeping a partition's order across the two lanes.
//! Not here: why there are lanes, the lock, and acknowledgements (`link`); frames that were taken (`in_flight`).

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::answer::Acknowledged;
use super::credit::{Credit, Pause};
use super::in_flight::{IN_FLIGHT_BYTES_MAX, InFlight};
use super::link::{Lane, Place};
use super::message::Message;
use super::replay::{Replay, Salvage};

/// Bytes of messages after which a new frame begins, bytes: a frame is acknowledged as a whole, and kept
/// for a replay as a whole, with room for up to twice as many.
pub(super) const FRAME_BYTES: usize = IN_FLIGHT_BYTES_MAX / 4;
/// The same, for small messages of the large lane.
pub(super) const SHARED_FRAME_BYTES: usize = 16 << 10;

/// Both lanes.
#[derive(Default)]
pub(super) struct Outbox {
    /// What becomes one frame each, with the position of its last message.
    small: VecDeque<(u64, Rope)>,
    /// Room for the next one.
    spare: Rope,
    small_bytes: usize,
    small_last: u64,
    small_in_flight: InFlight,
    large: VecDeque<LargeFrame>,
    large_bytes: usize,
    /// Positions and bytes of those among them that share with none, and are longer than all behind them.
    longest: VecDeque<(u64, usize)>,
    large_last: u64,
    large_in_flight: InFlight,
    salvage: Salvage,
    /// Partitions whose last message went to the large lane, with its position there.
    in_large: HashMap<PartitionId, u64>,
    /// Of large writes.
    pub credit: Credit,
    /// Of large writes too.
    pub pause: Pause,
    /// Of the frames that were taken from the small lane.
    pub small_credit: Credit,
    /// Of short writes that follow others in the large lane.
    pub followers_credit: Credit,
}

/// A frame of the large lane.
struct LargeFrame {
    /// The position of its last message.
    last: u64,
    /// The position in the small lane that must be taken before.
    after: u64,
    messages: Rope,
    /// All of them are of streams, which begin anew after a break.
    is_streamed: bool,
    /// The first one is, so the peer applies them aside.
    goes_aside: bool,
}

pub(super) fn written(message: &Message<&Rope>) -> Rope {
    let mut written = Rope::new();
    message.encode(&mut written);
    written
}

impl Outbox {
    pub fn append_small(&mut self, message: &Message<&Rope>) -> Place {
        self.small_last += 1;
        let place = Place { lane: Lane::Small, position: self.small_last };
        if self.small.back().is_none_or(|(_, frame)| frame.len() >= FRAME_BYTES) {
            self.small.push_back((place.position, std::mem::take(&mut self.spare)));
        }
        let (last, frame) = self.small.back_mut().expect("one was just added if there was none");
        let before = frame.len();
        message.encode(frame);
        *last = place.position;
        self.small_bytes += frame.len() - before;
        place
    }

    /// Appends a message that is written already, as a frame of its own.
    pub fn append_frame(&mut self, message: &Message<&Rope>, messages: Rope) -> Place {
        self.large_last += 1;
        let (last, after) = (self.large_last, self.small_last);
        self.in_large.insert(message.partition, last);
        self.large_bytes += messages.len();
        if messages.len() >= SHARED_FRAME_BYTES {
            self.longest.truncate(self.longest.partition_point(|&(_, bytes)| bytes > messages.len()));
            self.longest.push_back((last, messages.len()));
        }
        let is_streamed = message.is_streamed();
        self.large.push_back(LargeFrame { last, after, messages, is_streamed, goes_aside: is_streamed });
        Place { lane: Lane::Large, position: last }
    }

    /// Appends a small message that must not overtake a large one, or is of a stream.
    pub fn append_large(&mut self, message: &Message<&Rope>) -> Place {
        let has_room = |frame: &&mut LargeFrame| {
            frame.messages.len() < SHARED_FRAME_BYTES && (frame.goes_aside || !message.is_streamed())
        };
        let Some(frame) = self.large.back_mut().filter(has_room) else {
            return self.append_frame(message, written(message));
        };
        self.large_last += 1;
        let before = frame.messages.len();
        message.encode(&mut frame.messages);
        (frame.last, frame.after) = (self.large_last, self.small_last);
        frame.is_streamed &= message.is_streamed();
        self.large_bytes += frame.messages.len() - before;
        self.in_large.insert(message.partition, self.large_last);
        Place { lane: Lane::Large, position: self.large_last }
    }

    /// Is a message of this partition under way in the large lane, which is acknowledged up to this position?
    pub fn follows_large(&mut self, partition: PartitionId, acknowledged: u64) -> bool {
        if self.in_large.is_empty() {
            return false;
        }
        if self.large_last <= acknowledged {
            self.in_large.clear();
        }
        let is_under_way = self.in_large.get(&partition).is_some_and(|&last| last > acknowledged);
        if !is_under_way {
            self.in_large.remove(&partition);
        }
        is_under_way
    }

    /// The next small frame, with the position of its last message.
    pub fn take_small(&mut self) -> Option<(u64, Arc<Rope>)> {
        let (last, frame) = self.small.pop_front()?;
        self.small_bytes -= frame.len();
        let (frame, room) = self.small_in_flight.keep(last, frame);
        self.spare = room;
        Some((last, frame))
    }

    /// The next large one, unless it would overtake a small message behind position `small_taken`.
    pub fn take_large(&mut self, small_taken: u64) -> Option<(u64, Rope)> {
        let mut frame = self.large.pop_front_if(|frame| frame.after <= small_taken)?;
        self.large_bytes -= frame.messages.len();
        self.longest.pop_front_if(|(last, _)| *last == frame.last);
        if frame.is_streamed || frame.messages.len() > IN_FLIGHT_BYTES_MAX {
            return Some((frame.last, frame.messages));
        }
        let mut shared = Rope::new();
        frame.messages.take_pieces().into_iter().for_each(|piece| shared.push_held_from(0, piece));
        self.large_in_flight.keep(frame.last, shared.clone());
        Some((frame.last, shared))
    }

    /// The peer has these frames.
    pub fn acknowledge(&mut self, acknowledged: Acknowledged) {
        self.small_in_flight.acknowledge(acknowledged.small);
        self.large_in_flight.acknowledge(acknowledged.large);
    }

    /// The effects of a partition that the peer may lack. It empties both lanes, so no frame may be taken afterwards: its
    /// acknowledgement would be one of those before it.
    pub fn salvage(&mut self, partition: PartitionId) -> Option<Replay> {
        let sent = self.small_in_flight.drain().chain(self.large_in_flight.drain());
        let small = self.small.drain(..).map(|(_, frame)| frame);
        let large = self.large.drain(..).filter(|frame| !frame.is_streamed).map(|frame| frame.messages);
        sent.chain(small).chain(large).for_each(|frame| self.salvage.add(frame));
        (self.small_bytes, self.large_bytes) = (0, 0);
        self.longest.clear();
        self.salvage.take(partition)
    }

    /// What waits in a lane, bytes.
    pub fn bytes(&self, lane: Lane) -> usize {
        match lane {
            Lane::Small => self.small_bytes,
            Lane::Large => self.large_bytes,
        }
    }

    /// The longest frame of the large lane, bytes; those that messages share count nothing.
    pub fn largest(&self) -> usize {
        self.longest.front().map_or(0, |&(_, bytes)| bytes)
    }

    /// The last message that was appended to each lane.
    pub fn last(&self) -> Acknowledged {
        Acknowledged { small: self.small_last, large: self.large_last }
    }
}
