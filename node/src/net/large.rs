//! What a connection does with large requests and many messages, so that nobody else on its thread waits for them.
//!
//! For: room for a large request, running it in a batch of its own or in slices, and writing messages a part at a time.
//! Not here: everything else about a connection (`connection`), how a command is cut (`dispatch::{slices, subscriptions}`).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, key_positions};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::{Args, Request};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};

use super::clients::Flag;
use super::connection::{Connection, READ_BYTES, Refusal};
use super::front::Write;
use super::input::Shape;
use super::measure::Measure;
use super::spool::WRITE_BYTES;
use crate::admin::stats::Counter;
use crate::command::pubsub::subscription;
use crate::dispatch::caller::Caller;
use crate::dispatch::reader::{self, LENGTHY_ARGUMENTS};
use crate::dispatch::room::longest_answer;
use crate::dispatch::slices::Slices;
use crate::dispatch::subscriptions;
use crate::executor::{aside_if, worker_number};
use crate::store::Source;
use crate::store::limit::Scratch;

/// A request of so many bytes is a batch of its own, and its buffer may be kept as the value in it. So is a shorter one
/// that is little but a long value, if its buffer had to grow for it.
pub(super) const LARGE_REQUEST_BYTES: usize = 256 << 10;
/// Behind a large value there is room of this part of it for the rest of its request, such as `EX 60`.
const TAIL_PART: usize = 128;
/// A request of many strings may be longer by this part than its first ones let expect.
const GUESS_PART: usize = 8;
/// Bytes read at once of a large request, a few hundred microseconds.
const READ_BYTES_MAX: usize = 1 << 20;
/// What an empty argument takes of a request.
const ARGUMENT_BYTES_MIN: usize = b"$0\r\n\r\n".len();
/// While little has come of a request, it gets room for so many times as much.
const GROWTH: usize = 32;
/// Bytes that have come of a request after which it gets the room for its present string at once.
const GROWN_BYTES: usize = 4 << 20;
/// Bytes of messages of others that are copied and written before the client's own commands have their turn.
pub(super) const MESSAGES_BYTES: usize = 256 << 10;

/// What a batch of one runs of a command.
enum Extent {
    /// All, in this room.
    Whole(Scratch),
    /// Some of its keys.
    Slice,
}

impl Connection {
    /// Takes a request of so many bytes from the front of the input.
    pub(super) fn take_request(&mut self, length: usize) -> Source {
        let room = self.input.capacity();
        let request = Source::within(self.input.split_to(length).freeze(), room);
        self.leave_buffer(length);
        request
    }

    /// Requests of so many bytes have left the input. A buffer that has grown for them goes with them; that of a turn
    /// always, since its room is for the next one, of whichever client.
    pub(super) fn leave_buffer(&mut self, bytes: usize) {
        if self.input.is(Shape::Fitted)
            || self.turn.is_some()
            || bytes >= LARGE_REQUEST_BYTES && self.input.len() <= bytes
        {
            self.input.shrink();
        }
    }

    /// Runs or queues a request that has a batch of its own: its long strings are kept without copying them, or copied
    /// beforehand while other tasks get their turn, and one with very many keys or subscriptions is run in steps.
    pub(super) async fn run_large(&mut self, spec: &'static CommandSpec, mut source: Source) {
        let request = source.buffer().clone();
        self.node.stats.of(worker_number()).add_own(Counter::Commands, 1);
        self.place.client.touch(self.node.clock().now(), spec.full_name);
        let caller = self.session.caller(self.node.config().cluster.consistency);
        let may_be_short =
            matches!(spec.id, CommandId::Exec | CommandId::Reset) || subscription(spec.id).is_some();
        if may_be_short && request.len() < LARGE_REQUEST_BYTES {
            // It is short, so the parser may have gone on to later requests.
            self.parser.whole(&request).expect("a request that was parsed before");
        }
        let parsed = Arc::new(self.parser.keep(request.clone()));
        let args = parsed.args();
        let (began, is_queued) = (self.node.clock().now(), self.session.transaction.queues(spec));
        if !is_queued {
            self.announce(spec, &args, caller);
        }
        if !is_queued && self.run_in_steps(spec, &args, caller).await {
            drop(source);
            self.count_call(spec.id, Some(self.node.clock().now().since(began)));
            if self.session.end_command() {
                self.output.clear();
            }
        } else {
            let (view, here) = (self.node.view(), Some(self.node.id()));
            let is_passed_on = || {
                let primary = |at| view.row(view.partition_of_slot(slot_of(&args[at]))).primary;
                key_positions(spec, &args)
                    .is_ok_and(|keys| keys.clone().next().is_some() && keys.map(primary).all(|it| it != here))
            };
            match self.scratch(spec, &request, is_passed_on).await {
                Ok(scratch) => {
                    source.copy_out(args.ranges().iter().cloned()).await;
                    self.run_batch_of_one(spec, &request, &parsed, source, Extent::Whole(scratch)).await;
                }
                Err(why) => self.answer_refusal(Refusal { spec, why }).await,
            }
        }
        drop(parsed);
        self.node.discard([request].into_iter().collect());
    }

    /// Runs a command with very many keys or subscriptions; its reply goes to the output buffer. False if it is still to
    /// be run, as a whole.
    async fn run_in_steps(&mut self, spec: &'static CommandSpec, args: &Args<'_>, caller: Caller) -> bool {
        let (hub, client) = (&self.node.clients.hub, &self.place.client);
        if subscriptions::are_many(spec, args, caller, client) {
            let Some(change) = subscription(spec.id) else {
                // `RESET` ends the rest.
                hub.thin_out(client).await;
                return false;
            };
            let measure = Measure::begin(&self.node, spec, args);
            subscriptions::run(hub, change, args, caller, client, &mut self.output).await;
            measure.end(&self.node, args, || Some(spec), || (client.address.to_string(), client.name()));
            self.session.is_pushing = true;
            return true;
        }
        let Some(mut slices) = Slices::of(spec, args, caller) else { return false };
        let mut reply = Rope::new();
        while let Some(slice) = slices.next(args).await {
            self.run_slice(spec, slice).await;
            self.output = std::mem::take(&mut self.output).with_head();
            if self.output.len() >= WRITE_BYTES {
                tokio::task::yield_now().await;
            }
            slices.take_reply(&self.output, &mut reply, longest_answer(&self.node));
            self.output.clear();
        }
        slices.finish(caller, reply, &mut self.output);
        true
    }

    /// Runs a part of a command as a command of its own.
    async fn run_slice(&mut self, spec: &'static CommandSpec, slice: Bytes) {
        let parsed = Arc::new(reader::parse(&slice).expect("a request that was just encoded"));
        let mut source = Source::of(slice.clone());
        source.copy_out(parsed.args().ranges().iter().cloned()).await;
        self.run_batch_of_one(spec, &slice, &parsed, source, Extent::Slice).await;
    }

    async fn run_batch_of_one(
        &mut self,
        spec: &'static CommandSpec,
        request: &[u8],
        parsed: &Arc<Request>,
        source: Source,
        mut extent: Extent,
    ) {
        let view = self.node.view();
        let began = self.node.clock().now();
        self.batch.begin(&self.node);
        self.batch.set_source(source);
        self.batch.keep(Arc::clone(parsed));
        let args = &parsed.args();
        let caller = self.session.caller(self.node.config().cluster.consistency);
        let bytes = request.len() + self.queued_bytes();
        if self.session.transaction.queues(spec) {
            self.queue(&view, spec, 0..request.len(), args, caller);
        } else {
            self.run_command(&view, spec, 0..request.len(), args, caller, None);
        }
        // A write that runs here has made room for itself; one for another node stays a buffer until it is answered.
        if let Extent::Whole(scratch) = &mut extent
            && self.batch.asks_others(&self.node, &view)
        {
            scratch.give_way();
            self.inflow.iter_mut().for_each(|inflow| inflow.note(bytes, self.turn.as_ref()));
        }
        let done_at = self.node.clock().now();
        if matches!(extent, Extent::Whole(_)) {
            self.end_command();
            self.count_calls(done_at.since(began));
        } else {
            // Else a slice that was put off would count as a call of its own.
            self.batch.called(spec.id, None);
        }
        self.answer_batch(request, done_at).await;
        self.batch.let_go();
    }

    /// Writes what others have to say to the client, a part of it: its own commands have their turn too. The limits of
    /// replies are not for that; the outbox has its own.
    pub(super) async fn write_messages(&mut self) -> io::Result<()> {
        self.borrow_kit();
        self.widen_output();
        if let Some(outbox) = self.place.client.outbox() {
            outbox.take(MESSAGES_BYTES, &mut self.output);
        }
        self.place.client.set_flag(Flag::Told, true);
        self.write_out(self.until_told()).await?;
        self.place.client.set_flag(Flag::Told, false);
        // Thousands may be told at once.
        self.travel_light();
        // Else it waits to be woken: behind a pause it would find the next message of a pipeline, and write each by itself.
        if self.place.client.has_messages() {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Makes room for more input; returns how much of it may be read at once.
    pub(super) async fn make_room(&mut self) -> usize {
        let most = self.make_room_for_bytes().await;
        if self.parser.found() < LENGTHY_ARGUMENTS {
            return most;
        }
        if self.parser.lacks_room_for(LENGTHY_ARGUMENTS) {
            let mut parser = std::mem::take(&mut self.parser);
            let grow = aside_if(true, move || {
                parser.make_room_for(LENGTHY_ARGUMENTS);
                parser
            });
            self.parser = Box::pin(grow).await;
        }
        most.min(LENGTHY_ARGUMENTS * ARGUMENT_BYTES_MIN)
    }

    async fn make_room_for_bytes(&mut self) -> usize {
        let (wanted, spare) = (self.parser.wanted(), self.input.capacity() - self.input.len());
        if wanted <= READ_BYTES {
            let is_tail = (self.input.is(Shape::Fitted) || self.input.len() + wanted >= LARGE_REQUEST_BYTES)
                && spare >= wanted.max(1);
            if !is_tail && !self.input.rewind() {
                self.grow(READ_BYTES).await;
            }
            return READ_BYTES_MAX;
        }
        if spare < wanted.min(READ_BYTES) {
            // As much as has come allows, as what a client promises may never come; then the whole string at once, so
            // that what is there is not copied again.
            let come = self.input.len();
            let grown = (GROWTH * come).clamp(READ_BYTES, READ_BYTES_MAX).max(come);
            self.grow(if grown >= GROWN_BYTES { wanted.max(grown) } else { wanted.min(grown) }).await;
        }
        // It holds what has come, and of the room for the rest what may have been touched.
        let touched = self.input.capacity().min(self.input.len() + READ_BYTES_MAX);
        self.place.client.set_buffers(touched + self.parser.found_bytes(), 0);
        // Nothing of the next request: the buffer may be kept as the value.
        wanted.min(READ_BYTES_MAX)
    }

    /// Makes room for `more` bytes; for hardly more than the request, if they end a string that is most of a long one.
    /// What is there is moved a little at a time.
    async fn grow(&mut self, more: usize) {
        let (come, wanted) = (self.input.len(), self.parser.wanted());
        let known = come + wanted;
        let string = self.parser.string_bytes();
        let is_kept =
            || string >= HELD_BYTES_MIN && Write::named(&self.input).is_some_and(|it| it.keeps_buffer(known));
        let is_most = if known >= LARGE_REQUEST_BYTES { string > known / 2 } else { is_kept() };
        let ends_value = more >= wanted && is_most;
        if !ends_value && come < GROWN_BYTES {
            return self.input.grow(more);
        }
        let (_, guess) = self.parser.extent();
        let room = if ends_value {
            known + if guess > known { known / TAIL_PART } else { 0 }
        } else {
            // For all its strings at once: each time that it grows, what has come is there twice.
            guess.saturating_add(guess / GUESS_PART).min(GROWTH * come).max(come + more.max(come))
        };
        let twice = if self.place.client.has_flag(Flag::Inflow) { come } else { 0 };
        let _scratch = Box::pin(Scratch::without_turn(&self.node, twice)).await;
        let old = self.input.renew(if ends_value { Shape::Fitted } else { Shape::Usual }, room);
        for chunk in old.chunks(READ_BYTES_MAX) {
            self.input.extend_from_slice(chunk);
            if chunk.len() == READ_BYTES_MAX {
                tokio::task::yield_now().await;
            }
        }
        self.node.discard([old.freeze()].into_iter().collect());
    }
}
