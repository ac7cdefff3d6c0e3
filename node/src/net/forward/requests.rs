//! One frame of forwarded requests, at the node that runs them.
//!
//! For: running them as a batch, as far as that goes at once, and what is left for a task of its own.
//! Not here: the connection, and room for a large frame (`serve`), the answers' form (`answers`).

use std::sync::Arc;

use bytes::{Buf, Bytes};
use korum_protocol::command::{Flags, resolve};
use korum_protocol::id::NodeId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::resp::Request;

use super::super::ahead::short_requests;
use super::super::measure::{Measure, note_late};
use crate::dispatch::caller::CALLER_BYTES;
use crate::dispatch::{Batch, Caller, reader, short};
use crate::executor::aside_if;
use crate::node::Node;
use crate::store::Source;
use crate::store::limit::Scratch;

const MALFORMED: &str = "malformed requests";

/// The body of such a frame.
pub(super) struct Requests {
    /// Its number on its connection.
    pub id: u64,
    caller: Caller,
    body: Bytes,
    /// It came in pieces, and is an allocation of its own.
    is_large: bool,
}

impl Requests {
    /// Reads its head.
    pub(super) fn of(mut body: Bytes, peer: NodeId) -> Result<Self, String> {
        let is_large = body.len() > PIECE_BYTES;
        let id = body.try_get_u64().map_err(|error| error.to_string())?;
        let mut caller = [0; CALLER_BYTES];
        body.try_copy_to_slice(&mut caller).map_err(|error| error.to_string())?;
        let caller = Caller::forwarded(caller, peer).ok_or("unknown kind of caller")?;
        if body.is_empty() {
            return Err("a frame without requests".into());
        }
        Ok(Self { id, caller, body, is_large })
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
        let &Self { caller, ref body, is_large, .. } = self;
        // What comes behind something that is handed back is handed back too: it would overtake it.
        let (mut hands_back, reply_bytes_max) = (false, node.live.forwarded_reply_bytes());
        let takes_short_rows = !is_large && caller.database == 0 && !node.live.measures(true);
        batch.begin(node);
        if is_large {
            batch.set_source(Source::of(body.clone()));
        }
        first.into_iter().for_each(|first| batch.keep(first.into()));
        let (mut reader, mut start) = (batch.reader(), 0);
        while start < body.len() {
            hands_back |= batch.reply_bytes() >= reply_bytes_max;
            if takes_short_rows && !hands_back && !batch.is_tired(node) && batch.takes_short_rows(caller) {
                let view = node.view_guard();
                let mut requests = short::Requests::new();
                short_requests(body, start, usize::MAX, &mut requests);
                if batch.run_short(node, &view, &requests, caller) > 0 {
                    start = batch.input_end();
                    continue;
                }
            }
            let (args, consumed) = reader.first(&body[start..]).ok_or(MALFORMED)?;
            let view = node.view_guard();
            batch.open(start..start + consumed, caller);
            let spec = resolve(&args);
            // Nobody would send a message again.
            let is_sent_again = spec.as_ref().is_ok_and(|spec| !spec.flags.contains(Flags::PUBSUB));
            hands_back |= batch.is_closed() || is_sent_again && batch.is_tired(node);
            if !hands_back {
                let measure = match &spec {
                    Ok(spec) => Measure::begin(node, spec, &args),
                    Err(_) => Measure::begin_any(node, false),
                };
                batch.run_forwarded(node, &view, &spec, &args, caller);
                if !batch.is_put_off() {
                    let whose = || ("forwarded".to_owned(), String::new());
                    batch.took(measure.end(node, &args, || spec.ok(), whose));
                }
                hands_back = batch.is_handed_back();
            } else {
                batch.hand_back();
            }
            start += consumed;
        }
        if !batch.wants_turn() {
            batch.set_source(Source::none());
        }
        batch.count_looks(node);
        Ok(())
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
