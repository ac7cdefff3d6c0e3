//! A primary asks a replica for room before it runs a write that its credit does not cover.
//!
//! For: both ends of that. What a primary has run, a replica must take, and nothing that is evicted in its partition
//! overtakes it: so a replica that has less room than its primary has to make that room, or refuse, beforehand.
//! Not here: which writes ask (`dispatch::room`), making the room (`store::limit::booking`), shorter writes (`credit`).
//!
//! A link has one question at a time, and asks when all earlier large messages are applied: the replica judges by what it has.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::peer::wire::{decode, encode};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use super::follow::SIGN_OF_LIFE;
use super::link::{Lane, Link, Place};
use super::message::Malformed;
use crate::executor::lock;
use crate::node::Node;
use crate::store::limit::Booking;

/// The first version of the peer protocol in which a primary asks.
pub(super) const PROMISE_SINCE: u8 = 15;
/// Shorter writes never ask, bytes: those of two primaries fit into what buffers have under any limit.
pub const ASKING_BYTES_MIN: usize = 2 << 20;
/// A replica that says nothing for so long is not waited for: only what is owed lets its primary find out that it is away.
const SILENCE: Duration = SIGN_OF_LIFE.saturating_mul(2);
/// Room is kept for so long while nothing arrives: what a request may take by default.
const LAPSE: Duration = Duration::from_secs(5);

/// Is the peer to be asked before so many bytes of a stream are sent to it?
#[must_use]
pub fn must_ask(link: &Link, bytes: usize) -> bool {
    bytes >= ASKING_BYTES_MIN && link.needs_promise(bytes)
}

/// What a write takes at a replica, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Demand {
    /// What stays.
    pub stored: usize,
    /// What it takes beside that while it is applied.
    pub scratch: usize,
}

/// What a primary says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Word {
    /// Is there such room? An earlier question is void.
    Ask { number: u64, demand: Demand },
    /// Whatever the write has brought is in the large lane, up to this position.
    Release { large: u64 },
}

/// What a replica answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Verdict {
    number: u64,
    has_room: bool,
}

/// The primary's end.
#[derive(Default)]
pub(super) struct Asker {
    turn: Arc<tokio::sync::Mutex<()>>,
    talk: Mutex<Talk>,
    /// Writes that are [`Unanswered`].
    unanswered: AtomicUsize,
}

#[derive(Default)]
struct Talk {
    /// The peer knows such questions.
    is_open: bool,
    /// Of the last question.
    number: u64,
    waiter: Option<oneshot::Sender<bool>>,
    /// The last word, unless it was written: each makes those before it void.
    unsent: Option<Word>,
}

/// Room at one replica. It is free again when this is dropped and what was appended until then is applied.
struct Promise {
    link: Arc<Link>,
    _turn: OwnedMutexGuard<()>,
}

/// What the replicas of a write have said. To be kept until it has run.
#[derive(Default)]
pub struct Promises {
    given: Vec<Promise>,
    unanswered: Vec<Unanswered>,
}

impl Promises {
    /// Were some asked, and have all said that they have room?
    #[must_use]
    pub fn are_complete(&self) -> bool {
        !self.given.is_empty() && self.unanswered.is_empty()
    }
}

/// A write runs although a replica has not said whether it has room. Until this is dropped, that one is sent no write
/// that nobody waits for.
struct Unanswered(Arc<Link>);

impl Unanswered {
    fn on(link: &Arc<Link>) -> Self {
        link.asker.unanswered.fetch_add(1, Relaxed);
        Self(Arc::clone(link))
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.0.asker.unanswered.fetch_sub(1, Relaxed);
    }
}

/// Asks the peers of these links for so long at most; `None` if one has no room. One that does not answer gives no promise.
/// Safe to drop.
pub async fn ask(links: &[Arc<Link>], demand: Demand, patience: Duration) -> Option<Promises> {
    // In one order at all nodes, or two writes could each have the turn that the other waits for.
    let mut links: Vec<_> = links.iter().collect();
    links.sort_by_key(|link| link.peer);
    let (mut given, deadline) = (Vec::new(), Instant::now() + patience);
    for link in &links {
        tokio::select! {
            biased;
            () = link.broken() => {}
            promise = Promise::of(link, demand) => given.push(promise?),
            () = silence(link) => {}
            () = sleep_until(deadline) => break,
        }
    }
    links.retain(|link| given.iter().all(|promise| !Arc::ptr_eq(&promise.link, link)));
    Some(Promises { given, unanswered: links.into_iter().map(Unanswered::on).collect() })
}

/// Waits until the peer falls silent.
async fn silence(link: &Link) {
    let mut heard = None;
    while heard.replace(link.heard()) != Some(link.heard()) {
        sleep(SILENCE).await;
    }
}

impl Promise {
    async fn of(link: &Arc<Link>, demand: Demand) -> Option<Self> {
        let turn = Arc::clone(&link.asker.turn).lock_owned().await;
        let earlier = Place { lane: Lane::Large, position: link.appended_last().large };
        while link.wait(earlier, link.rechecks()).await.is_err() && !link.is_broken() {}
        let (waiter, verdict) = oneshot::channel();
        {
            let mut talk = link.asker.talk();
            talk.number += 1;
            (talk.waiter, talk.unsent) = (Some(waiter), Some(Word::Ask { number: talk.number, demand }));
        }
        let promise = Self { link: Arc::clone(link), _turn: turn };
        link.wake_writer();
        (verdict.await == Ok(true)).then_some(promise)
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let release = Word::Release { large: self.link.appended_last().large };
        self.link.asker.talk().unsent = Some(release);
        self.link.wake_writer();
    }
}

impl Asker {
    /// The peer speaks a version in which it may be asked.
    pub(super) fn open(&self) {
        self.talk().is_open = true;
    }

    /// Has a long write to ask? While another one does, the credit may be the room that was made for that.
    pub(super) fn is_needed(&self, is_covered: bool) -> bool {
        self.talk().is_open && (!is_covered || self.turn.try_lock().is_err())
    }

    /// Is a write [`Unanswered`]?
    pub(super) fn is_unanswered(&self) -> bool {
        self.unanswered.load(Relaxed) > 0
    }

    /// The body of the frame that is to be written, if there is one.
    pub(super) fn take_unsent(&self) -> Option<Bytes> {
        self.talk().unsent.take().map(|word| encode(&word))
    }

    /// The replica has answered.
    pub(super) fn hear(&self, body: &[u8]) -> Result<(), Malformed> {
        let Verdict { number, has_room } = decode(body).map_err(|_| Malformed)?;
        let mut talk = self.talk();
        if number == talk.number
            && let Some(waiter) = talk.waiter.take()
        {
            // Who asked may have given up.
            let _ = waiter.send(has_room);
        }
        Ok(())
    }

    fn talk(&self) -> MutexGuard<'_, Talk> {
        lock(&self.talk)
    }
}

/// The replica's end.
///
/// ```text
/// any ── Ask ──▶ Making ── room ──▶ Given ── released and applied, or lapsed ──▶ None
///                  └── no room, or released ──────────────────────────────────▶ None
/// ```
#[derive(Default)]
pub(super) enum Pledge {
    #[default]
    None,
    Making {
        number: u64,
        room: Pin<Box<dyn Future<Output = Option<Booking>> + Send>>,
    },
    Given {
        room: Booking,
        /// The position of the large lane at which it ends, once that is told.
        until: Option<u64>,
        /// Or the moment, unless something is arriving then: the primary may be gone.
        lapses: Instant,
    },
}

impl Pledge {
    /// The primary has said something.
    pub(super) fn hear(&mut self, node: &Arc<Node>, body: &[u8]) -> Result<(), Malformed> {
        match (decode(body).map_err(|_| Malformed)?, &mut *self) {
            (Word::Ask { number, demand }, _) => {
                let node = Arc::clone(node);
                let room = async move { Booking::make(&node, demand.stored, demand.scratch).await };
                *self = Self::Making { number, room: Box::pin(room) };
            }
            (Word::Release { large }, Self::Given { until, .. }) => *until = Some(large),
            (Word::Release { .. }, _) => *self = Self::None,
        }
        Ok(())
    }

    /// The large lane is `applied` so far. So many bytes have `come` of a long frame, if one is arriving.
    pub(super) fn note(&mut self, applied: u64, come: Option<u64>) {
        match self {
            Self::Given { until: Some(until), .. } if applied >= *until => *self = Self::None,
            Self::Given { room, .. } if let Some(bytes) = come => room.note_come(bytes),
            _ => {}
        }
    }

    /// A long frame is about to count against the limit, so its room ceases to: were both seen, twice as many keys would go.
    pub(super) fn hand_over(&mut self) {
        if let Self::Given { room, .. } = self {
            room.cease_to_count();
        }
    }

    /// Has what arrives its room? Then it does not wait at the brim, where it would hold up the evictions behind it.
    pub(super) fn has_room(&self) -> bool {
        matches!(self, Self::Given { room, .. } if room.is_made)
    }

    /// Is room being made? The primary has to hear then what is missing.
    pub(super) fn is_making(&self) -> bool {
        matches!(self, Self::Making { .. })
    }

    /// Waits until there is an answer for the primary: the body of its frame. Safe to cancel.
    pub(super) async fn verdict(&mut self, is_arriving: bool) -> Bytes {
        match self {
            Self::Making { number, room } => {
                let (number, room) = (*number, room.await);
                let verdict = Verdict { number, has_room: room.is_some() };
                let lapses = Instant::now() + LAPSE;
                *self = room.map_or(Self::None, |room| Self::Given { room, until: None, lapses });
                return encode(&verdict);
            }
            Self::Given { lapses, .. } if !is_arriving => {
                sleep_until(*lapses).await;
                *self = Self::None;
            }
            Self::Given { .. } | Self::None => {}
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::id::{Incarnation, NodeId};

    use tokio::time::timeout;

    use super::*;

    const DEMAND: Demand = Demand { stored: 3, scratch: 4 };
    const PATIENCE: Duration = Duration::from_secs(2);

    fn links<const N: usize>(peers: [u64; N]) -> [Arc<Link>; N] {
        peers.map(|peer| Arc::new(Link::new(NodeId(peer), Incarnation(1))))
    }

    async fn promised(links: &[Arc<Link>]) -> usize {
        ask(links, DEMAND, PATIENCE).await.expect("none refuses").given.len()
    }

    async fn next_word(link: &Link) -> Word {
        loop {
            match link.asker.take_unsent() {
                Some(body) => return decode(&body).expect("a word"),
                None => link.appended().await,
            }
        }
    }

    async fn answer(link: &Link, has_room: bool) {
        let Word::Ask { number, .. } = next_word(link).await else { panic!("no question") };
        link.asker.hear(&encode(&Verdict { number, has_room })).expect("a verdict");
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_are_asked_in_the_order_of_their_ids_and_released_when_a_later_one_refuses() {
        let links = links([3, 2]);
        let replicas = async {
            answer(&links[1], true).await;
            answer(&links[0], false).await;
            next_word(&links[1]).await
        };
        let (outcome, word) = tokio::join!(ask(&links, DEMAND, PATIENCE), replicas);
        assert!(outcome.is_none());
        assert_eq!(word, Word::Release { large: 0 });
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_comes_too_late_is_none_to_the_next_question() {
        let links = links([2]);
        assert_eq!(promised(&links).await, 0);
        let replica = async {
            tokio::task::yield_now().await;
            links[0].asker.hear(&encode(&Verdict { number: 1, has_room: false })).expect("a verdict");
            answer(&links[0], true).await;
        };
        assert_eq!(tokio::join!(promised(&links), replica).0, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_is_gone_or_silent_does_not_keep_the_next_from_being_asked() {
        let (links, began) = (links([2, 3, 4]), Instant::now());
        links[0].break_off();
        let (promises, ()) = tokio::join!(ask(&links, DEMAND, PATIENCE), answer(&links[2], true));
        assert_eq!(began.elapsed(), SILENCE);
        assert!(!promises.as_ref().expect("none refuses").are_complete());
        assert_eq!(links.each_ref().map(|link| link.asker.is_unanswered()), [true, true, false]);
        drop(promises);
        assert!(!links[1].asker.is_unanswered());
    }

    #[tokio::test(start_paused = true)]
    async fn room_is_kept_until_the_write_is_applied_or_nothing_comes() {
        let given = |until| Pledge::Given { room: Booking::default(), until, lapses: Instant::now() + LAPSE };
        let is_kept_at = |applied| {
            let mut pledge = given(Some(5));
            pledge.note(applied, Some(1));
            !matches!(pledge, Pledge::None)
        };
        assert_eq!([4, 5].map(is_kept_at), [true, false]);
        for is_arriving in [true, false] {
            let mut pledge = given(None);
            assert!(timeout(2 * LAPSE, pledge.verdict(is_arriving)).await.is_err());
            assert_eq!(matches!(pledge, Pledge::Given { .. }), is_arriving);
        }
    }

    proptest::proptest! {
        #[test]
        fn no_bytes_panic_a_decoder(bytes: Vec<u8>) {
            let _ = (decode::<Word>(&bytes), Asker::default().hear(&bytes));
        }
    }
}
