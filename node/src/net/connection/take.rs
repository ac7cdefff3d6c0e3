//! What a client has sent, run as far as it goes at once.
//!
//! For: the requests of one batch, in the order in which they came, up to one that has to wait, is large, or runs alone.
//! Not here: waiting for what the batch depends on, and its answer (`connection`); what a command does (`dispatch`).

use std::ops::Range;
use std::time::Duration;

use bytes::Buf;
use korum_protocol::command::resolve::find;
use korum_protocol::command::{CommandId, CommandSpec, ResolveError, resolve};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::{Args, Parsed, RequestError};
use korum_protocol::rope::HELD_BYTES_MIN;

use super::between::{runs_between, waits_for_others};
use super::roomy::GATHERED_BYTES;
use super::{After, Connection, Refusal, Taken};
use crate::admin::stats::Counter;
use crate::command::pubsub;
use crate::dispatch::keyless::{self, Asker};
use crate::dispatch::transaction;
use crate::dispatch::{
    Caller, admit, at_once, functions, keys, rights, scripts, short, slices, subscriptions, track,
};
use crate::env::Tick;
use crate::executor::worker_number;
use crate::net::ahead::{Next, WORTH_IT, short_requests};
use crate::net::clients::Flag;
use crate::net::input::Shape;
use crate::net::large::LARGE_REQUEST_BYTES;
use crate::net::measure::Measure;
use crate::net::portion::PORTION_BYTES_MIN;
use crate::net::session::ReplyMode;
use crate::store::HashPosition;

/// So much done on partitions, or left as tasks, ends a batch: a command that asks every partition does it thousands of times.
const BATCH_TASKS: usize = 2048;
/// Reply bytes after which a batch takes no more commands.
const BATCH_REPLY_BYTES: usize = 1 << 20;
/// Request bytes after which a batch takes no more commands: what is forwarded fits in a frame.
const BATCH_REQUEST_BYTES: usize = 16 << 20;
/// A client that sends a long request is alive while so many bytes of it come, each time.
const DRIP_BYTES: usize = 4 << 10;

/// What became of a request.
enum Fate {
    /// It has run, or was refused; the command's name in the first case.
    Run(Option<&'static str>),
    /// It is not taken from the input: it ends the batch.
    Left(After),
}

impl Connection {
    /// Adds where the keys of the requests that have come stand, unless those are a row, which is worth it alone. True if
    /// one of them may be written.
    pub(super) fn name_keys(&mut self, view: &View, keys: &mut Vec<(PartitionId, HashPosition)>) -> bool {
        let (database, mut requests) = (self.session.database, short::Requests::new());
        short_requests(&self.input, 0, WORTH_IT, &mut requests);
        if requests.len() >= WORTH_IT {
            return false;
        }
        if !requests.is_empty() {
            keys.extend(short::places_here(&requests, database, &self.node, view));
            return requests.iter().any(|(_, request)| request.writes());
        }
        self.ahead.parse(&mut self.parser, &self.input);
        !self.ahead.is_row() && self.ahead.name_keys(&self.input, database, view, &self.node, keys)
    }

    /// Runs what is in the input buffer, as far as it goes at once. `began`: a look at the clock a moment ago.
    pub(super) fn take_batch(&mut self, began: Tick) -> Taken {
        self.batch.begin_at(&self.node, began);
        if let Some(refusal) = self.skipped {
            return self.take_skipped(refusal, began);
        }
        self.widen_batch();
        // One that sends its request byte by byte is silent.
        let has_come = self.input.len();
        if has_come >= self.heard_bytes + DRIP_BYTES {
            self.heard_bytes = has_come;
            self.place.client.heard(began);
        } else if has_come < self.heard_bytes {
            self.heard_bytes = 0;
        }
        self.place.client.set_buffers(self.request_bytes(), 0);
        let view = self.node.view_guard();
        if !rights::keep_up(&mut self.session, &self.place.client, &view.users) {
            return Taken { consumed: 0, after: After::Close, done_at: began };
        }
        let (mut parser, input) = (std::mem::take(&mut self.parser), std::mem::take(&mut *self.input));
        let mut ahead = std::mem::take(&mut self.ahead);
        let (mut start, mut last) = (0, None);
        let (mut after, mut portion) = (After::Continue, None);
        let consistency = self.node.config().cluster.consistency;
        let (mut is_plain, mut is_fresh) = (self.takes_the_short_way(), ahead.is_fresh());
        while start < input.len().min(BATCH_REQUEST_BYTES)
            && self.batch.len() < self.commands_max
            && self.batch.task_count() < BATCH_TASKS
            && self.takes_more_replies(&mut portion)
            && !self.batch.is_closed()
            && !self.batch.is_tired(&self.node)
        {
            let caller = self.session.caller(consistency);
            if is_plain && ahead.is_empty() && self.takes_short_rows() && self.batch.takes_short_rows(caller)
            {
                let most = self.commands_max - self.batch.len();
                let mut requests = short::Requests::new();
                short_requests(&input, start, most, &mut requests);
                rights::keep_allowed(&self.session, &mut requests);
                let count = self.batch.run_short(&self.node, &view, &requests, caller);
                if let Some((range, request)) = count.checked_sub(1).map(|at| &requests[at]) {
                    last = Some(request.name());
                    start = range.end;
                    parser.restart();
                    continue;
                }
            }
            if ahead.is_empty() {
                ahead.parse(&mut parser, &input[start..]);
                is_fresh = true;
            }
            if std::mem::take(&mut is_fresh) {
                ahead.warm(&input[start..], caller.database, &view, &self.node);
            }
            let next = match ahead.next() {
                Next::Incomplete if !self.session.authenticated => {
                    parser.check_guest().map_or_else(Next::Invalid, |()| Next::Incomplete)
                }
                next => next,
            };
            let (consumed, found, slot) = match next {
                Next::Request { consumed, spec, slot } => (consumed, spec, slot),
                Next::Empty { consumed } => {
                    start += consumed;
                    continue;
                }
                Next::Incomplete => break,
                Next::Invalid(error) => {
                    self.reject(start, &error, caller);
                    after = After::Close;
                    break;
                }
            };
            let range = start..start + consumed;
            let args = ahead.args(&parser, &input[range.clone()]);
            if let (Some(spec), Some(slot)) = (found, slot)
                && is_plain
                && !self.batch.has_published()
                && rights::allow(&self.session, spec, &args)
                && !self.node.clients.may_hold_back()
            {
                self.announce(spec, &args, caller);
                self.run_command(&view, spec, range, &args, caller, Some(slot));
                last = Some(spec.full_name);
                self.end_command();
                start += consumed;
                continue;
            }
            match self.take(&view, found, range, &args, caller) {
                Fate::Run(name) => last = name.or(last),
                Fate::Left(why) => {
                    after = why;
                    break;
                }
            }
            self.end_command();
            start += consumed;
            is_plain = self.takes_the_short_way();
            if self.session.closing {
                after = After::Close;
                break;
            }
        }
        let mut now = began;
        if !self.batch.is_empty() {
            now = self.node.clock().now();
            match last {
                Some(command) => self.place.client.touch(now, command),
                None => self.place.client.heard(now),
            }
            self.count_calls(now.since(began));
            let stats = self.node.stats.of(worker_number());
            stats.add_own(Counter::Commands, self.batch.requests() as u64);
            stats.add_own(Counter::InRows, self.batch.short_len() as u64);
        }
        self.expect_haul_of_batch();
        // What was not taken is parsed again.
        ahead.forget(&mut parser);
        (self.parser, *self.input, self.ahead) = (parser, input, ahead);
        Taken { consumed: start, after, done_at: now }
    }

    /// `portion` is looked up once, and only for a batch with many bytes of replies.
    #[inline]
    fn takes_more_replies(&self, portion: &mut Option<usize>) -> bool {
        let bytes = self.batch.reply_bytes();
        bytes < PORTION_BYTES_MIN
            || (self.batch.copied_bytes() < GATHERED_BYTES || self.batch.has_to_wait())
                && bytes < *portion.get_or_insert_with(|| self.node.portion().min(BATCH_REPLY_BYTES))
    }

    /// Drops what has come of a request for which there is no room, and refuses it at its end.
    #[cold]
    fn take_skipped(&mut self, refusal: Refusal, now: Tick) -> Taken {
        if self.input.len() >= DRIP_BYTES {
            self.place.client.heard(now);
        }
        let (consumed, after) = match self.parser.parse(&self.input) {
            Ok(Parsed::Incomplete) => {
                let shed = self.parser.shed(&self.input);
                self.input.advance(shed);
                return Taken { consumed: 0, after: After::Continue, done_at: now };
            }
            Ok(Parsed::Request { consumed } | Parsed::Empty { consumed }) => {
                self.refuse_unseen(refusal);
                (consumed, After::Continue)
            }
            Err(error) => {
                self.reject(0, &error, self.session.caller(self.node.config().cluster.consistency));
                (0, After::Close)
            }
        };
        self.skipped = None;
        Taken { consumed, after, done_at: now }
    }

    /// Answers bytes that are no request, from `start` on.
    fn reject(&mut self, start: usize, error: &RequestError, caller: Caller) {
        self.batch.open(start..start, caller);
        self.batch.reply(caller.version).error_bytes(&error.reply());
        self.end_command();
    }

    /// Refuses a command without a look at its arguments.
    fn refuse_unseen(&mut self, Refusal { spec, why }: Refusal) {
        let (name, caller) =
            (0..spec.full_name.len(), self.session.caller(self.node.config().cluster.consistency));
        self.refuse(
            0..0,
            &Args::new(spec.full_name.as_bytes(), std::slice::from_ref(&name)),
            caller,
            why.into(),
        );
        self.end_command();
    }

    /// The same, as a batch of its own, whose reply goes behind those in the output buffer.
    pub(in crate::net) async fn answer_refusal(&mut self, refusal: Refusal) {
        self.batch.begin(&self.node);
        self.refuse_unseen(refusal);
        self.answer_batch(&[], self.node.clock().now()).await;
    }

    /// Runs one request of the batch, or leaves it for what comes after. `found`: its command, if that is known.
    fn take(
        &mut self,
        view: &View,
        found: Option<&'static CommandSpec>,
        range: Range<usize>,
        args: &Args<'_>,
        caller: Caller,
    ) -> Fate {
        let length = range.len();
        let spec = found.map_or_else(|| resolve(args).map_err(ResolveError::reply), Ok);
        let spec = spec.and_then(|spec| match admit::admit(spec, &self.session, length) {
            Ok(()) => match pubsub::refusal(spec, &self.place.client, self.session.version) {
                None => Ok(spec),
                Some(text) => Err(text.into()),
            },
            Err(text) => Err(text.into()),
        });
        let spec = match spec {
            Ok(spec) if self.session.is_restricted => {
                rights::check(&self.node, &self.session, &self.place.client, spec, args)
            }
            spec => spec,
        };
        match spec {
            Ok(spec) if spec.id != CommandId::ClientUnpause && self.is_held_back(spec) => {
                Fate::Left(After::Paused)
            }
            Ok(spec)
                if scripts::must_ask(&self.node, spec, args)
                    || functions::must_ask(&self.node, spec, args) =>
            {
                Fate::Left(After::Alone(spec, length))
            }
            Ok(spec) if self.session.transaction.queues(spec) => {
                if length >= LARGE_REQUEST_BYTES {
                    return Fate::Left(After::Large(spec, length));
                }
                self.queue(view, spec, range, args, caller);
                Fate::Run(Some(spec.full_name))
            }
            Ok(spec) if self.batch.ends_before(spec, &self.session.transaction) => {
                Fate::Left(After::Continue)
            }
            Ok(spec)
                if at_once::is_tried(spec.id, args, length)
                    && self.run_at_once(view, spec, range.clone(), args, caller) =>
            {
                Fate::Run(Some(spec.full_name))
            }
            // The replies before it are written first: its client may need them to end the wait.
            Ok(spec) if waits_for_others(spec, args) && !self.batch.is_empty() => Fate::Left(After::Continue),
            Ok(spec)
                if runs_between(spec, args, caller, &self.session)
                    || keys::is_sparse_scan(&self.node, spec, args, caller) =>
            {
                Fate::Left(After::Alone(spec, length))
            }
            Ok(spec)
                if length >= LARGE_REQUEST_BYTES
                    || self.input.is(Shape::Fitted) && range.start == 0 && length >= HELD_BYTES_MIN
                    || slices::are_many(spec, args)
                    || subscriptions::are_many(spec, args, caller, &self.place.client)
                    || self.is_large_exec(spec) =>
            {
                Fate::Left(After::Large(spec, length))
            }
            Ok(spec) => {
                self.announce(spec, args, caller);
                self.run_command(view, spec, range, args, caller, None);
                Fate::Run(Some(spec.full_name))
            }
            Err(text) => {
                self.refuse(range, args, caller, text);
                Fate::Run(None)
            }
        }
    }

    /// As [`Batch::run_at_once`](crate::dispatch::Batch::run_at_once).
    fn run_at_once(
        &mut self,
        view: &View,
        spec: &'static CommandSpec,
        request: Range<usize>,
        args: &Args<'_>,
        caller: Caller,
    ) -> bool {
        let mut asker = Asker { session: &mut self.session, client: &self.place.client };
        let has_run = self.batch.run_at_once(&self.node, view, spec, (request, args), caller, &mut asker);
        if has_run {
            self.announce(spec, args, caller);
        }
        has_run
    }

    /// Queues a command of a transaction.
    pub(in crate::net) fn queue(
        &mut self,
        view: &View,
        spec: &'static CommandSpec,
        request: Range<usize>,
        args: &Args<'_>,
        caller: Caller,
    ) {
        self.show(spec, args);
        self.batch.open(request, caller);
        let mut asker = Asker { session: &mut self.session, client: &self.place.client };
        transaction::queue(&mut self.batch, &self.node, view, spec, args, caller, &mut asker);
    }

    fn refuse(&mut self, range: Range<usize>, args: &Args<'_>, caller: Caller, text: Vec<u8>) {
        self.batch.open(range, caller);
        let mut asker = Asker { session: &mut self.session, client: &self.place.client };
        let text = transaction::refuse(args, text, &mut asker);
        if let Some(options) = &mut self.session.tracking {
            options.is_marked = false;
        }
        self.batch.reply(caller.version).error_bytes(&text);
        self.node.stats.of(worker_number()).add(Counter::Rejected, 1);
        if let Ok(spec) = find(args) {
            self.batch.refused(spec.id);
        }
    }

    /// May plain commands that its user has the right to run without a closer look, as far as this connection goes?
    pub(super) fn takes_the_short_way(&self) -> bool {
        self.session.authenticated
            && !self.session.closing
            && !self.session.transaction.is_open()
            && !self.place.client.has_flag(Flag::Subscribed)
    }

    /// May short requests run in rows, beside that? Nobody looks at each of them.
    pub(super) fn takes_short_rows(&self) -> bool {
        self.session.tracking.is_none()
            && self.session.reply_mode == ReplyMode::On
            && !self.node.clients.monitors.has_any()
            && !self.node.clients.may_hold_back()
            && !self.node.live.measures(true)
    }

    /// What is done once before a command, in however many slices it runs.
    #[inline]
    pub(in crate::net) fn announce(&mut self, spec: &CommandSpec, args: &Args<'_>, caller: Caller) {
        if self.session.tracking.is_some() {
            track::before(&self.node, spec, args, caller, &mut self.session, &self.place.client);
        }
        self.show(spec, args);
    }

    /// Runs a command that was announced, or a slice of it. `plain_slot`: it is plain, and its key has this slot.
    pub(in crate::net) fn run_command(
        &mut self,
        view: &View,
        spec: &'static CommandSpec,
        request: Range<usize>,
        args: &Args<'_>,
        caller: Caller,
        plain_slot: Option<u16>,
    ) {
        let measure = Measure::begin(&self.node, spec, args);
        self.batch.open(request, caller);
        if let Some(slot) = plain_slot {
            self.batch.run_plain(&self.node, view, spec, args, caller, slot);
        } else {
            let mut asker = Asker { session: &mut self.session, client: &self.place.client };
            keyless::run(&mut self.batch, &self.node, view, spec, args, caller, &mut asker);
        }
        if self.batch.is_put_off() {
            return;
        }
        let client = &self.place.client;
        let whose = || (client.address.to_string(), client.name());
        let took = measure.end(&self.node, args, || Some(spec), whose);
        self.batch.called(spec.id, took);
    }

    /// Counts what the batch has run, which took so long.
    pub(in crate::net) fn count_calls(&self, busy: Duration) {
        let stats = &self.node.stats.of(worker_number()).commands;
        self.batch.count_calls(stats, busy, self.node.live.tracks_latency());
    }

    /// Counts a command that no batch counts; `took`: unless it may have waited.
    pub(in crate::net) fn count_call(&self, id: CommandId, took: Option<Duration>) {
        let stats = &self.node.stats.of(worker_number()).commands;
        stats.called(id, 1);
        if let Some(took) = took.filter(|_| self.node.live.tracks_latency()) {
            stats.took(id, 1, took.as_nanos() as u64);
        }
    }

    /// Shows a command to those who watch what comes in.
    fn show(&self, spec: &CommandSpec, args: &Args<'_>) {
        let monitors = &self.node.clients.monitors;
        let is_secret = matches!(spec.id, CommandId::Auth | CommandId::Hello);
        if monitors.has_any() && !is_secret {
            monitors.show(spec, args, &self.place.client, self.node.clock().wall_us(), self.node.fanout());
        }
    }

    fn is_held_back(&self, spec: &CommandSpec) -> bool {
        let is_write = transaction::writes(spec, &self.session.transaction);
        self.node.clients.holds_back(is_write, || self.node.clock().now())
    }

    /// The command that was opened last has run: is its reply wanted?
    pub(in crate::net) fn end_command(&mut self) {
        if self.session.end_command() {
            self.batch.mute();
        }
    }
}
