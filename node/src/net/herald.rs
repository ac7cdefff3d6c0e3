//! Thousands of listeners are woken a few at a time.
//!
//! For: the other clients of their workers, who would wait until all have written; and publishers, who are still to be no
//! faster than that writing.
//! Not here: who gets a message (`pubsub`, `tracking`), where it waits (`outbox`); how those whose commands have waited
//! come into the same line (`turnstile`).
//!
//! Each worker has a line of listeners who have a message and do not know it, and a task that wakes some and then yields. A
//! publisher for many who finds others in line, at any worker, is answered when those are woken. Events,
//! invalidations and the like cannot wait, so a listener for whom a few of them have gathered is woken out of turn.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use crate::env::Tick;
use crate::executor::{lock, worker_number};
use crate::net::clients::Client;
use crate::net::large::MESSAGES_BYTES;
use crate::net::outbox::{Appended, Frame, Limits, Outbox};
use crate::node::Node;

/// Messages that cannot wait and may gather for a listener in line: one write has two events as a rule.
const GATHERED_MAX: usize = 2;
/// Short writes that are begun at once: less than a millisecond.
const WRITES_MAX: usize = 64;
/// So many bytes take as long as another write.
const WRITE_BYTES: usize = 8 << 10;
/// Longest wait at a place, as behind a worker that a script holds: well below that of another node for its answer.
const PATIENCE: Duration = Duration::from_millis(400);

/// The lines of all workers.
pub struct Heralds(Box<[Arc<Herald>]>);

/// The line of one worker.
#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
pub(super) struct Herald {
    /// A listener stands here once at most, and so does a batch, and a task for each thing that it awaits.
    line: Mutex<VecDeque<Next>>,
    has_work: Notify,
    /// Tasks that have heard without standing in line, since its last turn.
    heard: AtomicUsize,
    /// The same of writes.
    written: AtomicUsize,
}

/// What a task wants its turn for. They are counted apart, or the first who hear would be the last to write.
#[derive(Clone, Copy)]
pub(super) enum Errand {
    /// To learn that its waiting has ended.
    Hear,
    /// To write so many bytes.
    Write(usize),
}

enum Next {
    Listener(Arc<Client>),
    /// It counts for so many writes.
    Task(Waker, usize),
    /// It goes on when all lines have dropped this.
    Publisher(Arc<oneshot::Sender<()>>),
}

/// A publisher's place in the lines.
pub struct Place(oneshot::Receiver<()>);

/// Messages on their way to listeners.
pub struct Fanout<'h> {
    heralds: &'h Heralds,
    limits: Limits,
    /// When they are handed over.
    pub now: Tick,
    /// What they have to write so far.
    writes: usize,
    /// Of a publisher who can wait.
    place: Option<&'h mut Option<Place>>,
}

impl Node {
    /// For messages that are handed over at this moment.
    #[must_use]
    pub fn fanout(&self) -> Fanout<'_> {
        self.heralds.fanout(self.live.pubsub_limits(), self.clock().now())
    }
}

impl Heralds {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Arc::default()).collect())
    }

    /// For messages of which so much may wait for a client.
    #[must_use]
    pub fn fanout(&self, limits: Limits, now: Tick) -> Fanout<'_> {
        Fanout { heralds: self, limits, now, writes: 0, place: None }
    }

    /// That of this worker.
    pub(super) fn here(&self) -> &Arc<Herald> {
        &self.0[worker_number()]
    }

    /// Returns when each worker has had a turn, and has woken all who stand in its line now.
    pub async fn catch_up(&self) {
        let (sender, reached) = oneshot::channel();
        let senders = std::iter::repeat_n(Arc::new(sender), self.0.len());
        self.0.iter().zip(senders).for_each(|(herald, sender)| herald.add(Next::Publisher(sender)));
        let _ = reached.await;
    }

    /// One behind all who stand in line now, if any do.
    pub fn place(&self) -> Option<Place> {
        let mut ends = None;
        for mut line in self.0.iter().map(|herald| lock(&herald.line)).filter(|line| !line.is_empty()) {
            let (sender, _) = ends.get_or_insert_with(|| {
                let (sender, receiver) = oneshot::channel();
                (Arc::new(sender), Place(receiver))
            });
            line.push_back(Next::Publisher(Arc::clone(sender)));
        }
        ends.map(|(_, place)| place)
    }
}

impl<'h> Fanout<'h> {
    /// A publisher who can wait is given a `place` if the message is for many, and others are not woken yet.
    #[must_use]
    pub fn waiting_at(self, place: &'h mut Option<Place>) -> Self {
        Self { place: Some(place), ..self }
    }

    /// Nobody is woken at once, and no place is given.
    #[must_use]
    pub fn all_in_line(self) -> Self {
        Self { writes: WRITES_MAX, ..self }
    }

    /// Hands a message to a client, who is woken now or in its turn. True if it is closed instead, since too much waits.
    pub(super) fn push(&mut self, client: &Arc<Client>, frame: Frame) -> bool {
        let is_among_first = self.writes < WRITES_MAX;
        self.writes += writes(frame.bytes());
        let appended = client.append(frame, &self.limits, self.now);
        if is_among_first
            && self.writes >= WRITES_MAX
            && let Some(place @ None) = &mut self.place
        {
            **place = self.heralds.place();
        }
        match appended {
            Appended::First if is_among_first => client.wake(),
            Appended::First if !client.set_in_line(true) => {
                self.heralds.0[client.worker()].add(Next::Listener(Arc::clone(client)));
            }
            Appended::Behind if self.place.is_none() && is_overdue(client) => client.wake(),
            _ => {}
        }
        appended == Appended::Overrun
    }
}

impl Herald {
    /// May a task go on at once? Else it is woken in its turn.
    pub(super) fn admits(&self, task: &Waker, errand: Errand) -> bool {
        let (admitted, count) = match errand {
            Errand::Hear => (&self.heard, 1),
            Errand::Write(bytes) => (&self.written, writes(bytes)),
        };
        let before = admitted.fetch_add(count, Relaxed);
        if before >= WRITES_MAX {
            self.add(Next::Task(task.clone(), count));
        } else if before + count > WRITES_MAX / 2 {
            // Its turn begins the count anew, so those who come one by one never stand in line.
            self.has_work.notify_one();
        }
        before < WRITES_MAX
    }

    fn add(&self, next: Next) {
        let mut line = lock(&self.line);
        if line.is_empty() {
            self.has_work.notify_one();
        }
        line.push_back(next);
    }

    /// False if nobody is left.
    pub(super) fn wake_some(&self) -> bool {
        self.heard.store(0, Relaxed);
        self.written.store(0, Relaxed);
        // Nobody is woken under the lock: that may put another one in line.
        let (pop, mut begun) = (|| lock(&self.line).pop_front(), 0);
        while begun < WRITES_MAX
            && let Some(next) = pop()
        {
            match next {
                Next::Listener(client) => {
                    begun += writes(waiting_bytes(&client));
                    client.set_in_line(false);
                    client.wake();
                }
                Next::Task(task, count) => {
                    begun += count;
                    task.wake();
                }
                Next::Publisher(sender) => drop(sender),
            }
        }
        !lock(&self.line).is_empty()
    }
}

/// Have so many messages gathered for a listener in line that their writer is not to get further ahead?
fn is_overdue(client: &Client) -> bool {
    let has_many = |outbox: &Outbox| outbox.count() > GATHERED_MAX || outbox.bytes() >= WRITE_BYTES;
    client.is_in_line() && client.outbox().is_some_and(has_many)
}

fn waiting_bytes(client: &Client) -> usize {
    client.outbox().map_or(0, Outbox::bytes)
}

/// What it takes a connection to write so many bytes of messages, until it yields: as many short writes.
fn writes(bytes: usize) -> usize {
    1 + bytes.min(MESSAGES_BYTES) / WRITE_BYTES
}

/// Waits until those before a place are woken.
pub async fn wait_at(place: Option<Place>) {
    if let Some(Place(reached)) = place {
        let _ = tokio::time::timeout(PATIENCE, reached).await;
    }
}

/// Wakes those in the line of a worker, on that worker, until the task is dropped.
pub async fn run(node: Arc<Node>, worker: usize) {
    let herald = &node.heralds.0[worker];
    loop {
        herald.has_work.notified().await;
        // First those that were woken at once.
        tokio::task::yield_now().await;
        while herald.wake_some() {
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use korum_protocol::resp::ProtocolVersion;
    use korum_protocol::rope::Rope;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::net::session::PortKind;

    fn clients(count: u64) -> Vec<Arc<Client>> {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        (0..count).map(|id| Arc::new(Client::new(id, address, address, PortKind::Client, Tick(0)))).collect()
    }

    /// How many were woken since the last time.
    fn woken(clients: &[Arc<Client>]) -> usize {
        let context = &mut Context::from_waker(Waker::noop());
        clients.iter().filter(|client| pin!(client.woken()).poll(context).is_ready()).count()
    }

    fn hand_over(mut fanout: Fanout<'_>, clients: &[Arc<Client>], bytes: usize) {
        let frame = Frame::write(ProtocolVersion::Resp2, |reply| reply.bulk(&vec![0; bytes]));
        clients.iter().for_each(|client| assert!(!fanout.push(client, frame.clone())));
    }

    fn publish(heralds: &Heralds, clients: &[Arc<Client>], bytes: usize) -> Option<Place> {
        let mut place = None;
        hand_over(heralds.fanout(Limits::default(), Tick(0)).waiting_at(&mut place), clients, bytes);
        place
    }

    #[test]
    fn few_listeners_are_woken_at_once_and_fewer_for_a_long_message() {
        for (bytes, at_once) in [(100, 64), (1 << 20, 2)] {
            let clients = clients(100);
            assert!(publish(&Heralds::new(1), &clients, bytes).is_none());
            assert_eq!(woken(&clients), at_once);
        }
    }

    #[test]
    fn all_are_woken_at_their_workers_and_the_next_publisher_for_many_waits_for_the_last() {
        let (heralds, clients) = (Heralds::new(2), clients(200));
        clients[100..].iter().for_each(|client| client.set_worker(1));
        assert!(publish(&heralds, &clients, 100).is_none());
        assert!(publish(&heralds, &clients[..10], 100).is_none(), "one for a few does not");
        let Place(mut second) = publish(&heralds, &clients, 100).expect("others stand in line");
        assert_eq!(woken(&clients), 64);
        for (worker, has_more, count) in [(0, false, 36), (1, true, 64), (1, false, 36)] {
            assert_eq!(second.try_recv(), Err(TryRecvError::Empty));
            assert_eq!((heralds.0[worker].wake_some(), woken(&clients)), (has_more, count));
        }
        assert_eq!(second.try_recv(), Err(TryRecvError::Closed));
    }

    #[test]
    fn messages_that_cannot_wait_do_not_gather_for_those_in_line() {
        for (bytes, counts) in [(100, &[64, 0, 36][..]), (1 << 20, &[2, 98])] {
            let (heralds, clients) = (Heralds::new(1), clients(100));
            for &count in counts {
                hand_over(heralds.fanout(Limits::default(), Tick(0)), &clients, bytes);
                assert_eq!(woken(&clients), count);
            }
        }
    }

    #[test]
    fn a_listener_that_takes_its_messages_by_itself_stands_in_line_once() {
        let (heralds, clients) = (Heralds::new(1), clients(100));
        let listeners =
            || lock(&heralds.0[0].line).iter().filter(|it| matches!(it, Next::Listener(_))).count();
        for _ in 0..2 {
            for _ in 0..3 {
                publish(&heralds, &clients, 100);
                clients
                    .iter()
                    .flat_map(|it| it.outbox())
                    .for_each(|it| it.take(usize::MAX, &mut Rope::new()));
            }
            assert_eq!(listeners(), 36);
            assert!(!heralds.0[0].wake_some());
        }
    }
}
