//! The connections of a worker that wait for their next request are served together.
//!
//! For: a round, in which all that were sent something read, then all run, then all write. Each system call leaves the
//! processor's caches cold, so hardly anything is done between two of them; what the keys of all lead to is fetched at
//! once; and a client of many connections wakes up once, not for each reply.
//! Not here: reads of other nodes' keys (`relay`); anything else that has to wait, for which a connection goes back to its
//! own task, with what is `Due`.
//!
//! ```text
//!                                                                 ┌─ only reads ─► relay ─┐
//! its task ── nothing under way ──► seat ── its socket rings ──► round ◄──────────────────┘
//!     ▲                              │ ▲                          │ │
//!     │                              │ └───────── answered ───────┘ │
//!     └──── killed, has messages ────┴───── anything else is due ───┘
//! ```
//!
//! One that has waited for its turn among hauls (`haul`) comes back with its requests, and rings itself.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::jam::Jam;
use super::relay::Relay;
use super::roomy::Gathered;
use super::talk::KEPT_BUFFER_BYTES;
use super::throng::{Throng, Ticket, least_weight, weight};
use super::{Connection, Due};
use crate::dispatch::Batch;
use crate::env::Tick;
use crate::env::random::random;
use crate::executor::{lock, worker_number};
use crate::net::clients::Client;
use crate::node::Node;
use crate::store::HashPosition;

/// Connections that read in one round: what their keys lead to fits in the caches of a core, and tokio lets a task read so often.
const MEMBERS_MAX: usize = 64;
/// When a round has run commands for so long, those that are left run in their own tasks, and answers leave.
const RUNNING_MAX: Duration = Duration::from_millis(2);

/// The seats of each worker.
pub struct Rounds(Box<[Arc<Table>]>);

/// Only its worker comes here, and never during a round of its own: nobody waits for these locks.
#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
struct Table {
    chairs: Mutex<Chairs>,
    rung: Mutex<Rung>,
}

#[derive(Default)]
struct Chairs {
    all: Vec<Chair>,
    free: Vec<usize>,
}

/// What the table keeps for a [`Seat`].
struct Chair {
    /// Its connection, while that sits or has not been fetched.
    connection: Option<Box<Connection>>,
    awaits: Awaits,
    bell: Waker,
}

/// What a connection that sits waits for.
enum Awaits {
    /// Its client.
    Request,
    /// The next round, which is to run what it has read.
    Round,
    /// The end of its trip: its requests are with the relay.
    Relay(Ticket),
    /// Its task, which is to fetch it for this.
    Task(Due),
}

#[derive(Default)]
struct Rung {
    /// Seats whose sockets may have something, in the order in which they said so.
    seats: VecDeque<usize>,
    /// The task of the rounds, while it waits for one.
    task: Option<Waker>,
    throng: Throng,
}

/// What a socket wakes while its connection sits.
struct Bell {
    table: Arc<Table>,
    seat: usize,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        let mut rung = lock(&self.table.rung);
        rung.seats.push_back(self.seat);
        rung.wake();
    }
}

impl Rung {
    /// Has a connection that comes to rest to stand in line, though its next request may be there?
    fn holds_up(&self) -> bool {
        self.throng.is_dense() || self.seats.len() > MEMBERS_MAX
    }

    fn wake(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }
}

impl Rounds {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Arc::default()).collect())
    }

    /// As [`Throng::join`], at this worker.
    pub(super) fn join(&self, weight: usize) -> Ticket {
        lock(&self.0[worker_number()].rung).throng.join(weight)
    }

    /// The same for a batch of so many commands and bytes of requests, which may wait for memory.
    pub(super) fn join_batch(&self, node: &Node, commands: usize, bytes: usize) -> Ticket {
        let least = if node.puts_writes_off() || node.lacks_memory() {
            least_weight(node.clients.len(), self.0.len(), node.live.maxmemory())
        } else {
            0
        };
        self.join(weight(commands, bytes).max(least))
    }

    pub(super) fn leave(&self, ticket: &Ticket) {
        let mut rung = lock(&self.0[worker_number()].rung);
        if rung.throng.leave(ticket) {
            rung.wake();
        }
    }
}

/// The place of one connection at its worker's table. Dropping it closes a connection that sits there.
pub(super) struct Seat {
    table: Arc<Table>,
    number: usize,
    client: Arc<Client>,
}

impl Seat {
    pub(super) fn new(rounds: &Rounds, worker: usize, client: Arc<Client>) -> Self {
        let table = Arc::clone(&rounds.0[worker]);
        let mut chairs = lock(&table.chairs);
        let number = chairs.free.pop().unwrap_or(chairs.all.len());
        let bell = Arc::new(Bell { table: Arc::clone(&table), seat: number }).into();
        let chair = Chair { connection: None, awaits: Awaits::Request, bell };
        match chairs.all.get_mut(number) {
            Some(free) => *free = chair,
            None => chairs.all.push(chair),
        }
        drop(chairs);
        Self { table, number, client }
    }

    /// Leaves a connection that [is at rest](Connection::is_at_rest) to the rounds, until its task is needed.
    pub(super) async fn sit(&self, mut connection: Box<Connection>) -> (Box<Connection>, Due) {
        {
            let chair = &mut lock(&self.table.chairs).all[self.number];
            connection.has_rested = true;
            if lock(&self.table.rung).holds_up() {
                connection.return_kit();
                chair.bell.wake_by_ref();
            } else if let Poll::Ready(due) = connection.poll_request(&chair.bell) {
                return (connection, due);
            }
            chair.connection = Some(connection);
        }
        self.fetch().await
    }

    /// The same for one that has [read its requests already](Connection::wait_to_haul): only a round can relay them.
    pub(super) async fn join_round(&self, mut connection: Box<Connection>) -> (Box<Connection>, Due) {
        connection.jam = Jam::default();
        {
            let chair = &mut lock(&self.table.chairs).all[self.number];
            chair.receive(connection, Awaits::Round);
            chair.bell.wake_by_ref();
        }
        self.fetch().await
    }

    /// Takes the connection back when its task is needed.
    async fn fetch(&self) -> (Box<Connection>, Due) {
        self.client.woken().await;
        let (mut connection, awaits) = {
            let chair = &mut lock(&self.table.chairs).all[self.number];
            let connection = chair.connection.take().expect("a round puts back what it takes");
            (connection, std::mem::replace(&mut chair.awaits, Awaits::Request))
        };
        connection.rise();
        let due = match awaits {
            Awaits::Request => Due::Look,
            Awaits::Round => Due::Run,
            // What has begun is answered, also if it is woken to be closed.
            Awaits::Relay(ticket) => {
                connection.end_trip(&ticket);
                Due::Answer(connection.take_batch(connection.node.clock().now()))
            }
            Awaits::Task(due) => due,
        };
        (connection, due)
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut chairs = lock(&self.table.chairs);
        let vacant = Chair { connection: None, awaits: Awaits::Request, bell: Waker::noop().clone() };
        let _closed = std::mem::replace(&mut chairs.all[self.number], vacant);
        chairs.free.push(self.number);
    }
}

impl Chair {
    /// Its connection is back.
    fn receive(&mut self, connection: Box<Connection>, awaits: Awaits) {
        if matches!(awaits, Awaits::Task(_)) {
            connection.place.client.wake();
        }
        (self.connection, self.awaits) = (Some(connection), awaits);
    }
}

/// Runs the rounds of a worker, on that worker, until the task is dropped.
pub async fn run(node: Arc<Node>, worker: usize) {
    node.crew.enlist(worker);
    let table = &node.rounds.0[worker];
    let mut round = Round {
        rung: Vec::new(),
        come: Vec::new(),
        members: Vec::new(),
        keys: Vec::new(),
        relay: Relay::default(),
        batch: Box::new(Batch::new(random())),
        gathered: Gathered::default(),
    };
    poll_fn(|context| {
        round.begin(&node, &mut lock(&table.rung), context);
        let chairs = &mut lock(&table.chairs).all;
        round.read(chairs);
        let began = node.clock().now();
        let now = round.relay(&node, chairs, began, context);
        round.warm(&node);
        round.execute(&node, began, now);
        round.write(chairs);
        Poll::Pending
    })
    .await
}

/// One round; its buffers stay for the next.
struct Round {
    rung: Vec<usize>,
    /// Those that have read, until it is known whether they only read keys.
    come: Vec<Member>,
    members: Vec<Member>,
    keys: Vec<(PartitionId, HashPosition)>,
    relay: Relay,
    /// All members run in this one, which is in the processor's caches, and not each in its own.
    batch: Box<Batch>,
    gathered: Gathered,
}

/// A connection that has read.
struct Member {
    seat: usize,
    connection: Box<Connection>,
    due: Due,
}

impl Member {
    /// What it has sent does not run in this round if it has to wait for its turn among hauls.
    #[inline]
    fn give_way_to_hauls(&mut self) {
        if matches!(self.due, Due::Run)
            && let Some(bytes) = self.connection.haul_to_wait_for()
        {
            self.due = Due::Haul(bytes);
        }
    }
}

impl Round {
    /// Takes those that have rung; who is left is in the next round, behind the worker's other tasks.
    fn begin(&mut self, node: &Node, rung: &mut Rung, context: &mut Context<'_>) {
        let is_open = rung.throng.admits(context, || node.lacks_memory());
        let count = if is_open { rung.seats.len().min(MEMBERS_MAX) } else { 0 };
        self.rung.extend(rung.seats.drain(..count));
        if count == 0 || rung.seats.is_empty() {
            rung.task = Some(context.waker().clone());
        } else {
            context.waker().wake_by_ref();
        }
    }

    fn read(&mut self, chairs: &mut [Chair]) {
        for seat in self.rung.drain(..) {
            let chair = &mut chairs[seat];
            // A socket may ring for a connection that has left, or for the one that had the seat before.
            let is_awaited = matches!(chair.awaits, Awaits::Request | Awaits::Round);
            let Some(mut connection) = chair.connection.take_if(|_| is_awaited) else { continue };
            if matches!(chair.awaits, Awaits::Round) {
                self.come.push(Member { seat, connection, due: Due::Run });
                continue;
            }
            if !connection.is_at_rest() {
                chair.receive(connection, Awaits::Task(Due::Look));
                continue;
            }
            match connection.poll_request(&chair.bell) {
                Poll::Ready(due) => self.come.push(Member { seat, connection, due }),
                Poll::Pending => chair.receive(connection, Awaits::Request),
            }
        }
    }

    /// Leaves those that only read to the relay, and takes back those whose trips have ended. Gives a look at the clock.
    fn relay(&mut self, node: &Node, chairs: &mut [Chair], began: Tick, context: &mut Context<'_>) -> Tick {
        let (view, mut now) = (node.view_guard(), began);
        let mut come = std::mem::take(&mut self.come);
        for mut member in come.drain(..) {
            member.give_way_to_hauls();
            let Member { seat, connection, due } = &mut member;
            if !matches!(due, Due::Run)
                || now.since(began) > RUNNING_MAX
                || !self.relay.note_keys(node, &connection.input, connection.reply_bytes)
                || !connection.may_be_relayed(&view)
            {
                self.members.push(member);
                continue;
            }
            if self.relay.are_own_rows(node, &view, &connection.input, &connection.session) {
                if connection.take_own_rows(&mut self.relay, &mut now) {
                    self.gathered.add(connection.output.len());
                    *due = Due::Write;
                }
                self.members.push(member);
                self.make_room(node, &mut now);
                continue;
            }
            if self.relay.is_full() {
                now = self.relay.depart(node, now);
                self.take_back(node, chairs, &mut now);
            }
            self.relay.board(node, &view, *seat, &connection.input, &connection.session);
            let (keys, reply_bytes) = self.relay.noted();
            let ticket = node.rounds.join(weight(keys, connection.input.len().max(reply_bytes)));
            connection.expect_haul_of_trip(if self.relay.leads_away(*seat) { keys } else { 0 });
            chairs[*seat].receive(member.connection, Awaits::Relay(ticket));
        }
        self.come = come;
        if !self.relay.is_empty() {
            now = self.relay.depart(node, now);
        }
        self.relay.listen(context);
        self.take_back(node, chairs, &mut now);
        now
    }

    /// Those whose trips have ended are members again: with their replies, or with their requests.
    fn take_back(&mut self, node: &Node, chairs: &mut [Chair], now: &mut Tick) {
        while let Some((seat, is_well)) = self.relay.next_ended(node) {
            let chair = &mut chairs[seat];
            // Its task may have fetched it meanwhile.
            if let Awaits::Relay(ticket) = &chair.awaits
                && let Some(mut connection) = chair.connection.take()
            {
                connection.end_trip(ticket);
                connection.luck.note(is_well);
                if is_well {
                    connection.take_relayed(&mut self.relay, seat, *now);
                    self.gathered.add(connection.output.len());
                }
                self.members.push(Member {
                    seat,
                    connection,
                    due: if is_well { Due::Write } else { Due::Run },
                });
                self.make_room(node, now);
            }
            self.relay.forget(seat);
        }
    }

    /// Brings nearer what the keys lead to of those that have sent too few requests for a row of their own.
    fn warm(&mut self, node: &Node) {
        let runs = |member: &&mut Member| matches!(member.due, Due::Run);
        if self.members.iter_mut().filter(runs).nth(1).is_some() {
            let (view, mut are_written) = (node.view_guard(), false);
            for member in self.members.iter_mut().filter(runs) {
                are_written |= member.connection.name_keys(&view, &mut self.keys);
            }
            node.store().warm(&self.keys, are_written);
            self.keys.clear();
        }
    }

    /// Runs what is left. The round `began` then; `now` is the last look at the clock.
    fn execute(&mut self, node: &Node, began: Tick, mut now: Tick) {
        let mut unwritten = Gathered::default();
        for at in 0..self.members.len() {
            if now.since(began) > RUNNING_MAX || unwritten.is_enough() {
                break;
            }
            self.members[at].give_way_to_hauls();
            let Member { connection, due, .. } = &mut self.members[at];
            if !matches!(due, Due::Run) || connection.place.client.is_killed() {
                continue;
            }
            std::mem::swap(&mut connection.batch, &mut self.batch);
            let taken = connection.take_batch(now);
            now = taken.done_at;
            if connection.answer_at_once(&taken) {
                std::mem::swap(&mut connection.batch, &mut self.batch);
                self.gathered.add(connection.output.copied().len());
                *due = Due::Write;
                self.make_room(node, &mut now);
            } else {
                connection.batch.confirm(node);
                self.batch.put_away(KEPT_BUFFER_BYTES);
                if !connection.batch.has_to_wait() {
                    unwritten.add(connection.batch.copied_bytes());
                }
                *due = Due::Answer(taken);
            }
        }
    }

    /// Long replies do not all wait for the end of the round: the next ones get their buffers. `now` is the last look at the clock.
    #[inline]
    fn make_room(&mut self, node: &Node, now: &mut Tick) {
        if self.gathered.is_enough() {
            self.write_replies();
            *now = node.clock().now();
        }
    }

    fn write_replies(&mut self) {
        self.gathered = Gathered::default();
        for Member { connection, due, .. } in &mut self.members {
            if matches!(due, Due::Write) {
                match connection.write_at_once() {
                    Ok(true) => *due = Due::Read,
                    Ok(false) => {}
                    Err(_) => *due = Due::End,
                }
            }
        }
    }

    fn write(&mut self, chairs: &mut [Chair]) {
        self.write_replies();
        for Member { seat, mut connection, due } in self.members.drain(..) {
            let chair = &mut chairs[seat];
            let next = match due {
                Due::Read if connection.is_at_rest() => match connection.other_worker() {
                    Some(worker) => Poll::Ready(Due::Move(worker)),
                    None => connection.poll_request(&chair.bell),
                },
                due => Poll::Ready(due),
            };
            chair.receive(
                connection,
                if let Poll::Ready(due) = next { Awaits::Task(due) } else { Awaits::Request },
            );
        }
    }
}
