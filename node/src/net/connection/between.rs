//! A command that runs between two batches.
//!
//! For: which those are, running and counting one; while it waits, passing messages on to its client, and noticing that this
//! has gone.
//! Not here: what they do (`dispatch::{alone, blocking}`).

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, Flags};
use korum_protocol::resp::Args;
use korum_protocol::resp::request::RequestParser;
use korum_protocol::rope::Rope;

use super::{Connection, READ_BYTES, Refusal, Until};
use crate::admin::stats::Counter;
use crate::dispatch::keyless::Asker;
use crate::dispatch::transaction::apart;
use crate::dispatch::{Caller, alone, blocking, track};
use crate::executor::worker_number;
use crate::net::clients::{Client, LEAVING, Unblock};
use crate::net::large::MESSAGES_BYTES;
use crate::net::measure::Measure;
use crate::net::session::Session;
use crate::net::socket::Socket;
use crate::net::spool::Unsent;

/// Pause between looks whether a client that waits and reads nothing is still there. `WAIT` goes on for as long after it
/// has closed: a client may send its last command, close its side, and read on.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// For so long a change of several steps goes on when its client is killed; a transaction may have a `DEBUG SLEEP`.
const FINISHING: Duration = Duration::from_secs(30);

/// Messages that a client is sent while its command waits.
#[derive(Default)]
struct Meanwhile {
    unsent: Unsent,
    /// Of all that have left its outbox.
    bytes: usize,
}

impl Connection {
    /// Runs the request of this length with which the input begins; its reply goes to the output buffer.
    pub(super) async fn run_between(&mut self, spec: &'static CommandSpec, length: usize) -> io::Result<()> {
        let may_wait = may_wait_for_others(spec);
        if may_wait {
            self.input.narrow();
            self.write(Until::Sent).await?;
        }
        let mut request = self.take_request(length).buffer().clone();
        if may_wait && length <= READ_BYTES {
            request = Bytes::copy_from_slice(&request);
            self.travel_light();
        }
        self.run_alone_in_room(spec, &request).await;
        if may_wait {
            self.node.heralds.pass(self.output.len()).await;
        }
        self.borrow_kit();
        Ok(())
    }

    async fn run_alone_in_room(&mut self, spec: &'static CommandSpec, request: &[u8]) {
        if self.is_large_exec(spec) {
            match self.scratch(spec, request, || false).await {
                Ok(mut scratch) => {
                    scratch.give_way();
                    self.run_alone(spec, request).await;
                }
                Err(why) => self.answer_refusal(Refusal { spec, why }).await,
            }
            return self.end_turn();
        }
        // It may wait for any time.
        self.end_turn();
        self.run_alone(spec, request).await;
    }

    async fn run_alone(&mut self, spec: &'static CommandSpec, request: &[u8]) {
        let mut parser = RequestParser::unlimited();
        let args = parser.whole(request).expect("a request that was parsed before");
        let (caller, start) =
            (self.session.caller(self.node.config().cluster.consistency), self.output.mark());
        self.announce(spec, &args, caller);
        let stats = self.node.stats.of(worker_number());
        stats.add_own(Counter::Commands, 1);
        let client = &self.place.client;
        let began = self.node.clock().now();
        client.touch(began, spec.full_name);
        let measure = alone::is_work(spec).then(|| Measure::begin(&self.node, spec, &args));
        let waits = waits_for_others(spec, &args);
        let mut asker = Asker { session: &mut self.session, client };
        let (mut has_closed, mut meanwhile) = (false, Meanwhile::default());
        let is_left = async {
            meanwhile.pass_on(&mut self.socket, client).await;
            has_closed = true;
            if spec.id == CommandId::Wait {
                return tokio::time::sleep(LOOK_PAUSE).await;
            }
            // It is answered with what it has taken already, and takes nothing more.
            client.wait_no_more(Unblock::Timeout);
            std::future::pending().await
        };
        let is_killed = async {
            client.killed().await;
            if blocking::may_wait(spec, &args) {
                // Only its own end tells that it has left the queue of another node.
                tokio::time::sleep(LEAVING).await;
            } else if alone::changes_in_steps(spec) {
                tokio::time::sleep(FINISHING).await;
            }
        };
        let run = async {
            if blocking::runs_alone(spec, &args, caller) {
                blocking::run(&self.node, spec, &args, caller, &mut asker, &mut self.output).await;
            } else {
                // Boxed, or each client that waits would hold the room of the largest of these.
                Box::pin(alone::run(&self.node, spec, &args, caller, &mut asker, &mut self.output)).await;
            }
        };
        let mut is_gone = tokio::select! {
            biased;
            () = run => false,
            () = is_left, if waits => true,
            () = is_killed => true,
        };
        self.node.clients.end_wait(client);
        if meanwhile.bytes > 0 {
            stats.add_own(Counter::BytesOut, meanwhile.bytes as u64);
            track::after_messages(&self.node, spec, &args, &self.session, client);
            let is_whole = tokio::select! {
                biased;
                written = meanwhile.finish(&mut self.socket) => written.is_ok(),
                () = client.killed() => false,
            };
            if !is_whole {
                self.output.truncate(start);
                is_gone = true;
            }
        }
        if has_closed && blocking::park::is_nothing(self.output.copied_since(start)) {
            self.output.truncate(start);
            is_gone = true;
        }
        client.set_unwritten(0);
        if let Some(measure) = measure {
            measure.end(&self.node, &args, || Some(spec), || (client.address.to_string(), client.name()));
        }
        self.count_call(spec.id, (!waits).then(|| self.node.clock().now().since(began)));
        if let reply @ [b'-', ..] = self.output.copied_since(start) {
            stats.add_error_reply(reply);
            stats.commands.failed(spec.id, 1);
        }
        if self.session.end_command() {
            self.output.truncate(start);
        }
        self.session.closing |= is_gone;
    }
}

/// Must the command end a batch, and run before the next?
pub(super) fn runs_between(spec: &CommandSpec, args: &Args<'_>, caller: Caller, session: &Session) -> bool {
    alone::runs_alone(spec, args)
        || blocking::runs_alone(spec, args, caller)
        || apart::runs_alone(spec, session)
}

/// May the command wait for as long as its client says?
pub(super) fn waits_for_others(spec: &CommandSpec, args: &Args<'_>) -> bool {
    spec.id == CommandId::Wait || blocking::may_wait(spec, args)
}

/// The same with any arguments.
fn may_wait_for_others(spec: &CommandSpec) -> bool {
    spec.id == CommandId::Wait || spec.flags.contains(Flags::BLOCKING)
}

impl Meanwhile {
    /// Writes messages as they come, until the other side has closed or the client is killed. Safe to cancel, if
    /// [`Self::finish`] follows.
    async fn pass_on(&mut self, socket: &mut Socket, client: &Client) {
        let mut is_written = true;
        while !client.is_killed() {
            tokio::select! {
                biased;
                () = socket.ended() => return,
                () = client.needed(), if is_written => self.take(client),
                () = std::future::ready(()), if !is_written => {}
            }
            // One that reads nothing may close its side all the same.
            is_written = match tokio::time::timeout(LOOK_PAUSE, self.finish(socket)).await {
                Ok(Err(_)) => return,
                outcome => outcome.is_ok(),
            };
            if is_written {
                client.set_unwritten(0);
                tokio::task::yield_now().await;
            }
        }
    }

    fn take(&mut self, client: &Client) {
        let mut messages = Rope::new();
        if let Some(outbox) = client.outbox() {
            outbox.take(MESSAGES_BYTES, &mut messages);
        }
        client.set_unwritten(messages.len());
        self.bytes += messages.len();
        self.unsent.push(&mut messages);
    }

    /// Writes what has left the outbox. Safe to cancel.
    async fn finish(&mut self, socket: &mut Socket) -> io::Result<()> {
        while self.unsent.bytes() > 0 {
            poll_fn(|context| self.unsent.poll_send(socket, context, drop)).await?;
        }
        Ok(())
    }
}
