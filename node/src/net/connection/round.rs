//! The connections of a worker that wait for their next request are served together.
//!
//! For: a round, in which all that were sent something read, then all run, then all write. Each system call leaves the
//! processor's caches cold, so hardly anything is done between two of them; what the keys of all lead to is fetched at
//! once; and a client of many connections wakes up once, not for each reply.
//! Not here: anything that has to wait. For that a connection goes back to its own task, with what is `Due`.
//!
//! ```text
//! its task ── nothing under way ──► seat ── its socket rings ──► round ── answered ──► seat …
//!     ▲                              │                             │
//!     └──── killed, has messages ────┴──── anything else is due ───┘
//! ```

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use korum_protocol::map::PartitionId;

use super::talk::KEPT_BUFFER_BYTES;
use super::{Connection, Due};
use crate::dispatch::Batch;
use crate::env::random::random;
use crate::net::clients::Client;
use crate::node::Node;
use crate::store::HashPosition;
use crate::store::row::AT_ONCE;

/// Connections of one round: what their keys lead to fits in the caches of a core, and tokio lets a task read so often.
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
    /// Why its task is to fetch it.
    due: Option<Due>,
    bell: Waker,
}

#[derive(Default)]
struct Rung {
    /// Seats whose sockets may have something, in the order in which they said so.
    seats: VecDeque<usize>,
    /// The task of the rounds, while it waits for one.
    task: Option<Waker>,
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
        if let Some(task) = rung.task.take() {
            task.wake();
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Rounds {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Arc::default()).collect())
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
        let chair = Chair { connection: None, due: None, bell };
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
            if let Poll::Ready(due) = connection.poll_request(&chair.bell) {
                return (connection, due);
            }
            chair.connection = Some(connection);
        }
        self.client.woken().await;
        let chair = &mut lock(&self.table.chairs).all[self.number];
        let connection = chair.connection.take().expect("a round puts back what it takes");
        connection.rise();
        (connection, chair.due.take().unwrap_or(Due::Look))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut chairs = lock(&self.table.chairs);
        let vacant = Chair { connection: None, due: None, bell: Waker::noop().clone() };
        let _closed = std::mem::replace(&mut chairs.all[self.number], vacant);
        chairs.free.push(self.number);
    }
}

impl Chair {
    /// Its connection is back: until its socket rings, or for its task if something is due.
    fn receive(&mut self, connection: Box<Connection>, due: Option<Due>) {
        if due.is_some() {
            connection.place.client.wake();
        }
        (self.connection, self.due) = (Some(connection), due);
    }
}

/// Runs the rounds of a worker, on that worker, until the task is dropped.
pub async fn run(node: Arc<Node>, worker: usize) {
    let table = &node.rounds.0[worker];
    let mut round = Round {
        rung: Vec::new(),
        members: Vec::new(),
        keys: Vec::new(),
        batch: Box::new(Batch::new(random())),
    };
    poll_fn(|context| {
        round.begin(&mut lock(&table.rung), context);
        let chairs = &mut lock(&table.chairs).all;
        round.read(chairs);
        round.warm(&node);
        round.execute(&node);
        round.write(chairs);
        Poll::Pending
    })
    .await
}

/// One round; its buffers stay for the next.
struct Round {
    rung: Vec<usize>,
    members: Vec<Member>,
    keys: Vec<(PartitionId, HashPosition)>,
    /// All members run in this one, which is in the processor's caches, and not each in its own.
    batch: Box<Batch>,
}

/// A connection that has read.
struct Member {
    seat: usize,
    connection: Box<Connection>,
    due: Due,
}

impl Round {
    /// Takes those that have rung; who is left is in the next round, behind the worker's other tasks.
    fn begin(&mut self, rung: &mut Rung, context: &Context<'_>) {
        let count = rung.seats.len().min(MEMBERS_MAX);
        self.rung.extend(rung.seats.drain(..count));
        if rung.seats.is_empty() {
            rung.task = Some(context.waker().clone());
        } else {
            context.waker().wake_by_ref();
        }
    }

    fn read(&mut self, chairs: &mut [Chair]) {
        for seat in self.rung.drain(..) {
            let chair = &mut chairs[seat];
            // A socket may ring for a connection that has left, or for the one that had the seat before.
            let Some(mut connection) = chair.connection.take_if(|_| chair.due.is_none()) else { continue };
            if !connection.is_at_rest() {
                chair.receive(connection, Some(Due::Look));
                continue;
            }
            match connection.poll_request(&chair.bell) {
                Poll::Ready(due) => self.members.push(Member { seat, connection, due }),
                Poll::Pending => chair.receive(connection, None),
            }
        }
    }

    /// Brings nearer what the keys lead to of those that have sent too few requests for a row of their own.
    fn warm(&mut self, node: &Node) {
        if self.members.len() > 1 {
            let view = node.view_guard();
            self.members.iter_mut().for_each(|member| member.connection.name_keys(&view, &mut self.keys));
            self.keys.chunks(AT_ONCE).for_each(|row| node.store().warm(row, false));
            self.keys.clear();
        }
    }

    fn execute(&mut self, node: &Node) {
        let began = node.clock().now();
        let mut now = began;
        for Member { connection, due, .. } in self.members.iter_mut().filter(|it| matches!(it.due, Due::Run))
        {
            if now.since(began) > RUNNING_MAX {
                break;
            }
            if connection.place.client.is_killed() {
                continue;
            }
            std::mem::swap(&mut connection.batch, &mut self.batch);
            let taken = connection.take_batch(now);
            now = taken.done_at;
            if connection.answer_at_once(&taken) {
                std::mem::swap(&mut connection.batch, &mut self.batch);
                *due = Due::Write;
            } else {
                connection.batch.confirm(node);
                self.batch.put_away(KEPT_BUFFER_BYTES);
                *due = Due::Answer(taken);
            }
        }
    }

    fn write(&mut self, chairs: &mut [Chair]) {
        for Member { connection, due, .. } in
            self.members.iter_mut().filter(|it| matches!(it.due, Due::Write))
        {
            match connection.write_at_once() {
                Ok(true) => *due = Due::Read,
                Ok(false) => {}
                Err(_) => *due = Due::End,
            }
        }
        for Member { seat, mut connection, due } in self.members.drain(..) {
            let chair = &mut chairs[seat];
            let next = match due {
                Due::Read if connection.is_at_rest() => connection.poll_request(&chair.bell),
                due => Poll::Ready(due),
            };
            chair.receive(connection, if let Poll::Ready(due) = next { Some(due) } else { None });
        }
    }
}
