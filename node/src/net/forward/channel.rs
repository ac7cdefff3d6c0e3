//! What is under way on one forward connection.
//!
//! For: frames that its writer has not taken yet, and batches that wait for their answers.
//! Not here: the socket, dialing, and the frames' form (`forward`).

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ahash::HashMap;
use korum_protocol::rope::Rope;
use smallvec::SmallVec;
use tokio::sync::{Notify, oneshot};

use super::{Answer, Answers, CANCEL, FRAME_BYTES, ForwardError, GLANCE, Outcome, TOLD};
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::track;
use crate::env::{Clock, Tick};
use crate::executor::lock;

/// Unsent bytes at which a peer's connection takes no more: the batch waits and tries again.
const OUTBOX_BYTES_MAX: usize = 64 << 20;
/// So many bytes of frames that are not cut are taken all the same: one large value alone may fill the outbox.
const PASSING_BYTES_MAX: usize = 4 << 20;

/// A batch that waits for its answers.
struct Waiting {
    /// Requests that were sent.
    count: usize,
    /// What has come, if not all came at once.
    answers: Vec<Option<Answer>>,
    sender: oneshot::Sender<Outcome>,
}

/// The number of a frame, and where its answers come.
type Asked = (u64, oneshot::Receiver<Outcome>);

/// One connection to one peer.
pub struct Channel {
    state: Mutex<State>,
    pub(super) appended: Notify,
    /// A batch has had no answer in time.
    pub(super) doubted: Notify,
    /// Its trial is overdue (`glance::until_mute`): it gets no more requests, whose outcome would be unknown.
    pub(super) is_mute: AtomicBool,
    ids: AtomicU64,
    /// How many pieces of long answers, of any batch, have come.
    pub(super) pieces: Arc<AtomicU64>,
    /// Of the peer protocol, as it is spoken here.
    pub(super) version: u8,
    /// Of the map by which the peer answers, as far as it tells.
    pub(super) epoch: AtomicU64,
    pub(super) opened: Tick,
    clock: Clock,
}

/// A frame on its way to the writer.
pub(super) struct Unsent {
    /// The batch's.
    id: u64,
    pub(super) kind: u8,
    /// What stands before the requests.
    pub(super) head: Head,
    pub(super) requests: Rope,
    /// When it was handed to the connection; of what is told that does not matter.
    pub(super) sent: Tick,
}

/// The longest is that of a command that waits: three numbers, its caller and a flag.
type Head = SmallVec<[u8; 3 * size_of::<u64>() + CALLER_BYTES + 1]>;

impl Unsent {
    fn new(id: u64, kind: u8, behind_id: &[&[u8]], requests: Rope, sent: Tick) -> Self {
        let mut head = Head::from_slice(&id.to_be_bytes());
        behind_id.iter().for_each(|part| head.extend_from_slice(part));
        Self { id, kind, head, requests, sent }
    }

    fn told(requests: Rope) -> Self {
        Self { id: 0, kind: TOLD, head: Head::new(), requests, sent: Tick::default() }
    }

    fn len(&self) -> usize {
        self.head.len() + self.requests.len()
    }
}

#[derive(Default)]
struct State {
    /// What the writer has not taken yet.
    unsent: VecDeque<Unsent>,
    /// Some of what was told found no room.
    has_lost: bool,
    /// Requests that nobody answers, and between them the frames that ask for receipts.
    told: VecDeque<Unsent>,
    /// Bytes of both: of frames that are not cut, and of those that will be.
    short_bytes: usize,
    long_bytes: usize,
    /// Bytes of large ones that the writer has taken and not yet written.
    large_bytes: usize,
    /// Who waits, by the batch's id.
    waiting: HashMap<u64, Waiting>,
    is_closed: bool,
}

impl State {
    /// Is a frame of so many `bytes` taken? A long one is if `beside` more fit into the outbox.
    fn has_room(&self, bytes: usize, beside: usize) -> bool {
        let passes = bytes <= FRAME_BYTES && self.short_bytes + bytes <= PASSING_BYTES_MAX;
        passes || self.short_bytes + self.long_bytes + self.large_bytes + beside <= OUTBOX_BYTES_MAX
    }

    /// The sum in which a frame of so many bytes counts until the writer takes it.
    fn sum_for(&mut self, bytes: usize) -> &mut usize {
        if bytes <= FRAME_BYTES { &mut self.short_bytes } else { &mut self.long_bytes }
    }

    fn push(&mut self, frame: Unsent) {
        *self.sum_for(frame.len()) += frame.len();
        self.unsent.push_back(frame);
    }

    fn push_told(&mut self, frame: Unsent) {
        *self.sum_for(frame.len()) += frame.len();
        self.told.push_back(frame);
    }

    /// Takes answers to the requests of a batch from `first` on, and hands all of them on once none is missing. Those of a
    /// batch whose deadline has passed are heard by nobody.
    fn take(&mut self, id: u64, first: usize, mut answers: Answers) -> Result<(), &'static str> {
        let Entry::Occupied(mut entry) = self.waiting.entry(id) else { return Ok(()) };
        let waiting = entry.get_mut();
        let until = first.checked_add(answers.len()).filter(|&until| until <= waiting.count);
        let until = until.ok_or("more replies than requests")?;
        if answers.len() < waiting.count {
            waiting.answers.resize(waiting.count, None);
            for (place, answer) in waiting.answers[first..until].iter_mut().zip(answers) {
                *place = Some(answer);
            }
            if waiting.answers.contains(&None) {
                return Ok(());
            }
            answers = std::mem::take(&mut waiting.answers).into_iter().flatten().collect();
        }
        let _ = entry.remove().sender.send(Ok(answers));
        Ok(())
    }
}

impl Channel {
    pub(super) fn new(version: u8, pieces: Arc<AtomicU64>, clock: Clock) -> Self {
        Self {
            epoch: AtomicU64::new(0),
            opened: clock.now(),
            clock,
            pieces,
            version,
            state: Mutex::default(),
            appended: Notify::new(),
            doubted: Notify::new(),
            is_mute: AtomicBool::new(false),
            ids: AtomicU64::new(1),
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The next frame for the writer, which has `large_bytes` under way.
    pub(super) fn take_unsent(&self, large_bytes: usize) -> Option<Unsent> {
        let mut state = self.state();
        state.large_bytes = large_bytes;
        let frame = state.unsent.pop_front()?;
        *state.sum_for(frame.len()) -= frame.len();
        Some(frame)
    }

    /// Appends a frame whose `count` answers are waited for: its number, the parts of `head`, and `requests`. Gives `None`
    /// if the connection takes no more.
    pub(super) fn ask(&self, kind: u8, head: &[&[u8]], requests: Rope, count: usize) -> Option<Asked> {
        self.enqueue(Unsent::new(self.next_id(), kind, head, requests, self.clock.now()), count, State::push)
    }

    /// The same for a glance at no key, which stands behind all that was told.
    pub(super) fn ask_for_receipt(&self) -> Option<Asked> {
        self.enqueue(
            Unsent::new(self.next_id(), GLANCE, &[], Rope::new(), self.clock.now()),
            1,
            State::push_told,
        )
    }

    /// A number that grows with every frame that is asked.
    pub(super) fn asked(&self) -> u64 {
        self.ids.load(Ordering::Relaxed)
    }

    fn next_id(&self) -> u64 {
        self.ids.fetch_add(1, Ordering::Relaxed)
    }

    fn enqueue(&self, frame: Unsent, count: usize, push: impl FnOnce(&mut State, Unsent)) -> Option<Asked> {
        let (id, (sender, receiver)) = (frame.id, oneshot::channel());
        {
            let mut state = self.state();
            if state.is_closed || !state.has_room(frame.len(), 0) {
                return None;
            }
            state.waiting.insert(id, Waiting { count, answers: Vec::new(), sender });
            push(&mut state, frame);
        }
        self.appended.notify_one();
        Some((id, receiver))
    }

    /// Tells the peer that nobody waits for a batch, or for a command that `is_blocking`, any more. Earlier releases neither
    /// write nor read which it is.
    pub(super) fn cancel(&self, id: u64, is_blocking: bool) {
        let frame = Unsent::new(id, CANCEL, &[&[is_blocking.into()]], Rope::new(), self.clock.now());
        let mut state = self.state();
        if !state.is_closed {
            state.push(frame);
        }
        drop(state);
        self.appended.notify_one();
    }

    /// The next frame of what is told.
    pub(super) fn take_told(&self) -> Option<Unsent> {
        let mut state = self.state();
        let Some(frame) = state.told.pop_front() else {
            // Whatever was lost, caches are told to trust nothing.
            return std::mem::take(&mut state.has_lost).then(|| Unsent::told(track::everything()));
        };
        *state.sum_for(frame.len()) -= frame.len();
        Some(frame)
    }

    pub(super) fn tell(&self, requests: &Rope) {
        let mut state = self.state();
        if state.is_closed {
            return;
        }
        if !state.has_room(requests.len(), requests.len()) {
            state.has_lost = true;
            return;
        }
        match state.told.back_mut() {
            Some(last) if last.kind == TOLD && last.len() + requests.len() <= FRAME_BYTES => {
                last.requests.append(requests);
                state.short_bytes += requests.len();
            }
            _ => state.push_told(Unsent::told(requests.clone())),
        }
        drop(state);
        self.appended.notify_one();
    }

    /// Tells what may be lost without harm, unless a frame's worth waits already.
    pub(super) fn advise(&self, request: Rope) {
        let mut state = self.state();
        if !state.is_closed && state.short_bytes <= FRAME_BYTES {
            state.push_told(Unsent::told(request));
            drop(state);
            self.appended.notify_one();
        }
    }

    /// Answers have come to the requests of a batch, from `first` on.
    pub(super) fn take_answers(&self, id: u64, first: usize, answers: Answers) -> Result<(), &'static str> {
        self.state().take(id, first, answers)
    }

    /// The peer has executed nothing of what it has not answered.
    pub(super) fn hand_back(&self) {
        let mut state = self.state();
        for (_, waiting) in state.waiting.drain() {
            let _ = waiting.sender.send(Err(ForwardError::NotSent));
        }
    }

    /// Takes nothing more; what was not taken for writing is handed back.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        let unsent = std::mem::take(&mut state.unsent);
        for frame in unsent.into_iter().filter(|frame| frame.kind != CANCEL) {
            if let Some(waiting) = state.waiting.remove(&frame.id) {
                let _ = waiting.sender.send(Err(ForwardError::NotSent));
            }
        }
        state.told.clear();
    }

    /// Dropping those who wait tells them that the outcome is unknown.
    pub(super) fn give_up(&self) {
        self.state().waiting.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Pending, REQUESTS};
    use super::*;

    #[tokio::test]
    async fn only_a_batch_that_is_given_up_is_cancelled() {
        let clock = Clock::system();
        let channel = Arc::new(Channel::new(0, Arc::default(), clock.clone()));
        let ask = || {
            let asked = channel.ask(REQUESTS, &[], Rope::new(), 1);
            Pending { sent: asked.map(|(id, answers)| (Arc::clone(&channel), id, answers)) }
        };
        let written = || Vec::from_iter(std::iter::from_fn(|| Some(channel.take_unsent(0)?.kind)));
        assert!(ask().answers_by(&clock, clock.now()).await.is_none());
        assert_eq!(written(), [REQUESTS]);
        assert!(matches!(ask().wait_until(&clock, clock.now()).await, Err(ForwardError::Unknown)));
        assert_eq!(written(), [REQUESTS, CANCEL]);
    }

    #[test]
    fn short_frames_pass_a_value_that_fills_the_outbox_but_not_without_end() {
        let mut state = State { large_bytes: 2 * OUTBOX_BYTES_MAX, ..State::default() };
        assert!(!state.has_room(FRAME_BYTES + 1, 0));
        for _ in 0..PASSING_BYTES_MAX / FRAME_BYTES {
            assert!(state.has_room(FRAME_BYTES, FRAME_BYTES));
            *state.sum_for(FRAME_BYTES) += FRAME_BYTES;
        }
        assert!(!state.has_room(FRAME_BYTES, 0));
        state.large_bytes = 0;
        assert!(state.has_room(FRAME_BYTES, 0) && state.has_room(2 * OUTBOX_BYTES_MAX, 0));
    }
}
