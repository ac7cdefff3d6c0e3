//! One client connection.
//!
//! For: read, execute a batch, wait once, write; and again. `take` runs what has come, `replies` waits for it, `talk` reads
//! and writes; while nothing has to be waited for, `round` does all that for the connections of a worker together, and `relay`
//! answers those that only read. `between` runs what is no part of a batch, `wide` reads more for one that will wait, `jam`
//! waits for a client that does not read, `roam` takes it to another worker.
//! Not here: what a command does (`dispatch`), what the connection remembers (`session`).
//!
//! A connection that waits for its next request holds no buffers (`kit`, `roomy`), and is not read while very many others
//! wait for other nodes or for memory (`throng`). Those that fetch much from other nodes take turns (`haul`), and so do
//! those that send much (`upload`).

mod between;
pub mod haul;
mod jam;
pub mod kit;
mod line;
mod relay;
mod relayed;
mod replies;
mod roam;
mod roomy;
pub mod round;
mod take;
mod talk;
mod throng;
mod upload;
mod wide;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use korum_protocol::command::CommandSpec;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::Rope;
use tokio::io::AsyncWriteExt;

use self::haul::Haul;
use self::jam::{Jam, Until};
use self::kit::Kit;
pub(super) use self::line::Refusal;
use self::relay::Luck;
use self::roam::Stay;
use self::roomy::Habit;
use self::round::Seat;
use self::upload::Upload;
use super::ahead::Ahead;
use super::clients::{Flag, Place};
use super::inflow::Inflow;
use super::input::Input;
use super::intake::Turn;
use super::large::LARGE_REQUEST_BYTES;
use super::portion::PORTION_BYTES_MIN;
use super::session::{PortKind, Session};
use super::socket::Socket;
use crate::dispatch::{Batch, alone};
use crate::env::Tick;
use crate::env::random::random;
use crate::executor::{Effort, worker_number};
use crate::node::Node;

/// Bytes asked from the socket at once.
pub(super) const READ_BYTES: usize = 32 << 10;
/// Commands of one batch: enough that the cost of waiting and writing once is spread thin, few enough
/// that other connections of the thread get their turn.
const BATCH_COMMANDS: usize = 1024;
/// Commands of a connection's first batch: how large its replies are is not known yet.
const FIRST_BATCH_COMMANDS: usize = 64;
/// How long a new client waits for a map that knows this run of the node, and how often it looks.
const USERS_WAIT: Duration = Duration::from_millis(300);
const USERS_LOOK: Duration = Duration::from_millis(20);
/// Longest time for the last word of a connection.
const PARTING: Duration = Duration::from_secs(1);

/// A connection and its buffers.
pub struct Connection {
    pub(super) node: Arc<Node>,
    pub(super) socket: Socket,
    pub(super) place: Place,
    pub(super) session: Session,
    /// While it has borrowed one; else parser, buffers and batch have no room to spare.
    kit: Option<Box<Kit>>,
    pub(super) parser: RequestParser,
    pub(super) input: Input,
    /// Of the long request with which the input begins, under a memory limit.
    pub(super) turn: Option<Turn>,
    /// The same, if that request is a large write.
    pub(super) inflow: Option<Inflow>,
    /// Of the request under way, if nothing is kept of that since there is no room for it.
    skipped: Option<Refusal>,
    ahead: Ahead,
    pub(super) output: Rope,
    pub(super) batch: Box<Batch>,
    pub(super) commands_max: usize,
    /// What a reply of its last batch had on average.
    reply_bytes: usize,
    /// The same of its last reads that were forwarded or relayed.
    read_bytes: Option<usize>,
    /// Of its batch or its trip, until the replies are there.
    haul: Option<Haul>,
    /// Of what it has read, until it reads again or waits for anything but its batches and their turns among hauls.
    upload: Option<Upload>,
    /// Bytes of a request that had come when its client was last taken to be alive for it.
    heard_bytes: usize,
    luck: Luck,
    jam: Jam,
    /// Its last batch had to wait.
    has_waited: bool,
    /// None has since it was at rest.
    has_rested: bool,
    habit: Habit,
    /// The request under way stands in line as a long one does.
    is_held_back: bool,
    stay: Stay,
}

/// What a connection has to do next.
enum Due {
    /// Wait for requests.
    Read,
    /// See why it was woken.
    Look,
    /// Wait until there is a place in the line of long requests (`intake`).
    Lobby,
    /// Wait for its turn among uploads.
    Upload,
    /// Write the messages that wait, if any, and run what has come: it may have been sent because of what they tell.
    Tell,
    /// Read what else has come, and run it all.
    ReadOn,
    /// Run what has come.
    Run,
    /// Wait for its turn to fetch so many bytes from other nodes, and run it then.
    Haul(usize),
    /// Wait for what a batch depends on, answer it, and do what comes after it.
    Answer(Taken),
    /// Write replies; nothing else is under way.
    Write,
    /// Go on at the worker with this number; nothing is under way.
    Move(usize),
    /// Close.
    End,
}

/// What was taken of the input as a batch.
struct Taken {
    /// Bytes.
    consumed: usize,
    after: After,
    /// A look at the clock after the last of it was executed.
    done_at: Tick,
}

/// What comes after a batch.
enum After {
    /// More of the same.
    Continue,
    /// A large request, of this length.
    Large(&'static CommandSpec, usize),
    /// A command that has to be run alone, whose request has this length.
    Alone(&'static CommandSpec, usize),
    /// A command that has to wait until a pause of all clients is over.
    Paused,
    /// Nothing: close once everything is written.
    Close,
}

impl Connection {
    /// Serves the connection until either side closes it. `certified`: the user that its certificate names.
    pub async fn serve(
        node: Arc<Node>,
        socket: Socket,
        place: Place,
        port: PortKind,
        certified: Option<String>,
    ) {
        // A node that starts has the users of its last stop. Without a quorum clients are let in all the same, since
        // operators must be; they are closed when their user turns out to be another one.
        let until = node.clock().now() + USERS_WAIT;
        while !node.is_known() && node.clock().now() < until {
            node.changed_within(USERS_LOOK).await;
        }
        place.client.set_flag(Flag::Unsure, !node.is_known());
        let gate = node.gate();
        let mut session = Session::new(place.client.id, port, &gate);
        session.with_tls = socket.has_tls();
        if let Some(user) = certified.and_then(|name| gate.certified(&name)) {
            session.log_in(user);
            place.client.set_user(&user.name);
        }
        let connection = Box::new(Self {
            kit: None,
            parser: RequestParser::default(),
            input: Input::default(),
            turn: None,
            inflow: None,
            skipped: None,
            ahead: Ahead::default(),
            output: Rope::new(),
            commands_max: FIRST_BATCH_COMMANDS,
            reply_bytes: 0,
            read_bytes: None,
            haul: None,
            upload: None,
            heard_bytes: 0,
            luck: Luck::default(),
            jam: Jam::default(),
            has_waited: false,
            has_rested: false,
            habit: Habit::default(),
            is_held_back: false,
            stay: Stay::here(),
            batch: Box::new(Batch::new(random())),
            node,
            socket,
            place,
            session,
        });
        // The client is gone, or the socket failed: either way there is nobody to tell.
        let _ = connection.run().await;
    }

    async fn run(mut self: Box<Self>) -> io::Result<()> {
        self.place.client.set_worker(worker_number());
        let seat = Seat::new(&self.node.rounds, worker_number(), Arc::clone(&self.place.client));
        let (mut due, mut effort) = (Due::Read, Effort::default());
        loop {
            match due {
                Due::Read if self.is_at_rest() => {
                    self.jam = Jam::default();
                    match self.other_worker() {
                        Some(worker) => due = Due::Move(worker),
                        None => (self, due) = seat.sit(self).await,
                    }
                }
                Due::Read | Due::Upload => due = if self.read().await? { Due::Tell } else { Due::End },
                Due::Lobby => {
                    Box::pin(self.pass_lobby()).await;
                    due = if self.read().await? { Due::Tell } else { Due::End };
                }
                // A long request would lose its turn for that, and behind stuck replies these would not run.
                Due::Tell if self.is_midway() || self.jam.unsent.bytes() > 0 => due = Due::Run,
                Due::Tell => due = self.tell().await.map(|()| Due::Run)?,
                Due::Look => due = self.look(),
                Due::ReadOn | Due::Run if self.place.client.is_killed() => {
                    due = if self.output.is_empty() { Due::End } else { Due::Write };
                }
                Due::ReadOn | Due::Run if let Some(bytes) = self.haul_to_wait_for() => due = Due::Haul(bytes),
                Due::Haul(bytes) => match Box::pin(self.wait_to_haul(bytes)).await {
                    true => (self, due) = seat.join_round(self).await,
                    false => due = Due::Run,
                },
                Due::ReadOn | Due::Run => {
                    self.read_on();
                    let began = self.node.clock().now();
                    let taken = self.take_batch(began);
                    effort.add(taken.done_at.since(began));
                    due = Due::Answer(taken);
                }
                Due::Answer(taken) => {
                    due = self.answer(taken, &mut effort).await?;
                    effort.rest().await;
                }
                Due::Write => {
                    due = if self.reply(self.until_outrun_at_rest()).await? { Due::Read } else { Due::End }
                }
                Due::Move(worker) => {
                    self.move_to(worker);
                    return Ok(());
                }
                Due::End => {
                    self.node.closing.add(self.socket);
                    return Ok(());
                }
            }
        }
    }

    /// Answers a batch, and runs what has ended it.
    async fn answer(
        &mut self,
        Taken { consumed, after, done_at, .. }: Taken,
        effort: &mut Effort,
    ) -> io::Result<Due> {
        let is_quick = matches!(after, After::Alone(spec, _) if alone::is_quick(spec));
        let may_be_slow = self.batch.has_to_wait() || matches!(after, After::Alone(..)) && !is_quick;
        if may_be_slow && !self.output.is_empty() {
            // The batch runs to its end all the same; the next write finds that the client is gone.
            let _ = self.write_at_once();
        }
        if !self.batch.is_empty() {
            self.answer_in_parts().await?;
        }
        self.end_haul();
        self.input.advance(consumed);
        if consumed > 0 {
            self.leave_buffer(consumed);
            self.end_request();
            self.upload.iter_mut().for_each(|upload| upload.is_used = true);
        }
        if !matches!(after, After::Continue) {
            self.upload = None;
        }
        let mut used = consumed;
        match after {
            After::Alone(spec, length) => {
                self.fit_buffers();
                Box::pin(self.run_between(spec, length)).await?;
                used += length;
            }
            After::Large(spec, length) => {
                // Its own replies, and those of its slices, begin with an empty buffer.
                self.write(self.until_outrun(used, false)).await?;
                let request = self.take_request(length);
                Box::pin(self.run_large(spec, request)).await;
                // More of its kind would only be copied out of a wide buffer.
                self.has_waited &= length < LARGE_REQUEST_BYTES;
                self.end_request();
                used += length;
            }
            After::Paused | After::Close => self.end_turn(),
            After::Continue => {}
        }
        if used > consumed {
            // It may have waited for long: its silence begins with the answer.
            let now = self.node.clock().now();
            self.place.client.heard(now);
            effort.add(now.since(done_at));
        }
        self.session.closing |= matches!(after, After::Close);
        if is_quick && !effort.is_spent() && self.may_write_later() {
            return Ok(Due::Run);
        }
        let is_through = matches!(after, After::Continue) && (used == 0 || self.input.is_empty());
        let is_paused = matches!(after, After::Paused);
        if is_through || is_paused {
            self.input.narrow();
        }
        if !self.reply(if is_paused { Until::Sent } else { self.until_outrun(used, is_through) }).await? {
            return Ok(Due::End);
        }
        if is_paused {
            Box::pin(self.sit_out_pause()).await?;
        }
        Ok(if is_through { Due::Read } else { Due::Run })
    }

    /// May the replies so far leave with those of the requests behind them?
    fn may_write_later(&self) -> bool {
        let is_little = self.output.len() < PORTION_BYTES_MIN && self.jam.unsent.bytes() == 0;
        is_little && !self.input.is_empty() && !self.session.closing
    }

    /// Writes all parts of the replies of a batch but the last, which is left in the output buffer.
    async fn answer_in_parts(&mut self) -> io::Result<()> {
        let input = std::mem::take(&mut self.input);
        // Other tasks may have run since: the lease is looked at behind every pause.
        let mut written = Ok(());
        while !self.answer_batch(&input, self.node.clock().now()).await {
            self.end_request();
            // A batch runs to its end though its client is gone: that may not care for the replies to its writes.
            if written.is_ok() {
                written = self.write(Until::Sent).await;
            }
            self.output.clear();
        }
        self.input = input;
        written
    }

    /// Passes messages on until a pause of all clients is over, or this one is killed.
    async fn sit_out_pause(&mut self) -> io::Result<()> {
        while !self.place.client.is_killed() {
            self.travel_light();
            tokio::select! {
                biased;
                () = self.node.clients.pause_over(self.node.clock()) => break,
                () = self.place.client.needed() => self.write_messages().await?,
            }
        }
        self.borrow_kit();
        Ok(())
    }

    /// Writes the replies. False if they were the last.
    async fn reply(&mut self, until: Until) -> io::Result<bool> {
        self.write(if self.session.closing { Until::Sent } else { until }).await?;
        let is_last = self.session.closing || self.place.client.is_killed();
        if is_last {
            // TLS has a last word, for which a client that reads nothing may leave no room.
            tokio::time::timeout(PARTING, self.socket.shutdown()).await.unwrap_or(Ok(()))?;
        }
        Ok(!is_last)
    }
}
