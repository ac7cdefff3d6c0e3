//! One frame of forwarded requests, at the node that runs them.
//!
//! For: running them as a batch, as far as that goes at once, and what is left for a task of its own.
//! Not here: the connection, and room for a large frame (`serve`), the answers' form (`answers`).

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use korum_protocol::command::{CommandId, CommandSpec, Flags, ResolveError, resolve};
use korum_protocol::id::NodeId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::resp::{Args, Request, RequestParser};

use super::super::ahead::{Ahead, Next, short_requests};
use super::super::measure::{Measure, note_late};
use super::super::peer::Frame;
use super::PORTION;
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::{Batch, Caller, reader, short};
use crate::executor::aside_if;
use crate::node::Node;
use crate::store::Source;
use crate::store::limit::Scratch;

const MALFORMED: &str = "malformed requests";

thread_local! {
    /// For frames that are not large.
    static PARSING: RefCell<(RequestParser, Ahead)> = RefCell::new((RequestParser::unlimited(), Ahead::default()));
}

/// The body of such a frame.
pub(super) struct Requests {
    /// Its number on its connection.
    pub id: u64,
    caller: Caller,
    body: Bytes,
    /// Behind so many bytes of replies none is run; more than 0.
    portion: usize,
    /// It came in pieces, and is an allocation of its own.
    is_large: bool,
    /// Its sender has given it up, or is about to: only what nobody would send again is run.
    is_late: bool,
}

impl Requests {
    /// Reads its head; `is_late` is asked with its number.
    pub(super) fn of(
        node: &Node,
        Frame { kind, mut body, .. }: Frame,
        peer: NodeId,
        is_late: impl FnOnce(u64) -> bool,
    ) -> Result<Self, String> {
        let is_large = body.len() > PIECE_BYTES;
        let id = body.try_get_u64().map_err(|error| error.to_string())?;
        let mut caller = [0; CALLER_BYTES];
        body.try_copy_to_slice(&mut caller).map_err(|error| error.to_string())?;
        let caller = Caller::forwarded(caller, peer).ok_or("unknown kind of caller")?;
        let wished =
            if kind == PORTION { body.try_get_u32().map_err(|error| error.to_string())? } else { u32::MAX };
        let portion = (wished as usize).clamp(1, node.whole_portion());
        if body.is_empty() {
            return Err("a frame without requests".into());
        }
        Ok(Self { id, caller, body, portion, is_large, is_late: is_late(id) })
    }

    /// Would others wait while it is parsed? Then it is for [`Self::parse_and_run`].
    pub(super) fn is_lengthy(&self) -> bool {
        self.is_large && reader::is_lengthy(&self.body)
    }

    /// As [`Self::run`], when another thread has parsed the first request.
    pub(super) async fn parse_and_run(
        &self,
        node: &Arc<Node>,
        batch: &mut Batch,
    ) -> Result<(), &'static str> {
        let body = self.body.clone();
        let first = aside_if(true, move || reader::parse(&body)).await.ok_or(MALFORMED)?;
        self.run(node, batch, Some(first))
    }

    /// Runs them, as far as they can run at once. The node that took them in has checked them against its limits.
    pub(super) fn run(
        &self,
        node: &Arc<Node>,
        batch: &mut Batch,
        first: Option<Request>,
    ) -> Result<(), &'static str> {
        batch.begin(node);
        if self.is_large {
            self.run_large(node, batch, first)?;
        } else {
            PARSING.with_borrow_mut(|(parser, ahead)| self.run_rows(node, batch, parser, ahead))?;
        }
        if !batch.wants_turn() {
            batch.set_source(Source::none());
        }
        batch.count_looks(node);
        Ok(())
    }

    fn run_large(&self, node: &Node, batch: &mut Batch, first: Option<Request>) -> Result<(), &'static str> {
        batch.set_source(Source::of(self.body.clone()));
        first.into_iter().for_each(|first| batch.keep(first.into()));
        let mut reader = batch.reader();
        while batch.input_end() < self.body.len() {
            let start = batch.input_end();
            let (args, consumed) = reader.first(&self.body[start..]).ok_or(MALFORMED)?;
            self.run_one(node, batch, start..start + consumed, resolve(&args), &args);
        }
        Ok(())
    }

    /// A row at a time, as a client's requests: what the keys of one lead to is fetched at once.
    fn run_rows(
        &self,
        node: &Node,
        batch: &mut Batch,
        parser: &mut RequestParser,
        ahead: &mut Ahead,
    ) -> Result<(), &'static str> {
        let (caller, body) = (self.caller, &self.body[..]);
        while batch.input_end() < body.len() {
            let (start, view) = (batch.input_end(), node.view_guard());
            let goes_on = !self.takes_no_more(batch) && !self.is_late && !batch.is_tired(node);
            if goes_on && !node.live.measures(true) && batch.takes_short_rows(caller) {
                let mut requests = short::Requests::new();
                short_requests(body, start, usize::MAX, &mut requests);
                if batch.run_short(node, &view, &requests, caller) > 0 {
                    continue;
                }
            }
            parser.restart();
            ahead.parse(parser, &body[start..]);
            if !ahead.is_fresh() {
                return Err(MALFORMED);
            }
            if goes_on {
                ahead.warm(&body[start..], caller.database, &view, node);
            }
            while let Next::Request { consumed, spec, .. } = ahead.next() {
                let request = batch.input_end()..batch.input_end() + consumed;
                let args = ahead.args(parser, &body[request.clone()]);
                self.run_one(node, batch, request, spec.map_or_else(|| resolve(&args), Ok), &args);
            }
        }
        Ok(())
    }

    /// Runs one of them, or hands it back.
    fn run_one(
        &self,
        node: &Node,
        batch: &mut Batch,
        request: Range<usize>,
        spec: Result<&'static CommandSpec, ResolveError>,
        args: &Args<'_>,
    ) {
        // Nobody would send a message again, or the word that scripts are to be forgotten.
        let is_sent_once =
            |spec: &CommandSpec| spec.flags.contains(Flags::PUBSUB) || spec.id == CommandId::KorumScript;
        let is_sent_again = spec.as_ref().is_ok_and(|spec| !is_sent_once(spec));
        let hands_back = self.takes_no_more(batch) || is_sent_again && (self.is_late || batch.is_tired(node));
        batch.open(request, self.caller);
        if hands_back {
            return batch.hand_back();
        }
        let measure = match &spec {
            Ok(spec) => Measure::begin(node, spec, args),
            Err(_) => Measure::begin_any(node, false),
        };
        batch.run_forwarded(node, &node.view_guard(), &spec, args, self.caller);
        if !batch.is_put_off() {
            let whose = || ("forwarded".to_owned(), String::new());
            batch.took(measure.end(node, args, || spec.ok(), whose));
        }
    }

    /// What comes behind something that is handed back is handed back too: it would overtake it.
    fn takes_no_more(&self, batch: &Batch) -> bool {
        batch.is_handed_back() || batch.is_closed() || batch.reply_bytes() >= self.portion
    }

    /// Waits for all that the answers of their batch depend on; `scratch` is what they were given to run.
    pub(super) async fn finish(self, node: &Arc<Node>, batch: &mut Batch, scratch: &mut Scratch) {
        let patience = node.config().limits.patience(self.body.len());
        let input = if batch.is_closed() { self.body.clone() } else { Bytes::new() };
        if input.is_empty() {
            batch.let_go();
        }
        self.discard(node);
        if batch.wants_turn() {
            batch.take_turns(node, &input).await;
            batch.count_looks(node);
        }
        scratch.give_way();
        batch.settle_forwarded(node, node.clock().now() + patience).await;
        // The node that took the request in counts it.
        note_late(node, batch, &input, || ("forwarded".to_owned(), String::new()), |_, _| {});
    }

    /// Frees it where nobody waits for that.
    pub(super) fn discard(self, node: &Node) {
        node.discard(Some(self.body).filter(|_| self.is_large).into_iter().collect());
    }
}
