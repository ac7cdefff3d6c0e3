//! A connection whose reads a relay answers.
//!
//! For: whether it may be, and its own part of that: its buffers, and what is counted of it.
//! Not here: finding the values (`relay`), requests that run the general way (`take`).

use korum_protocol::command::CommandId;
use korum_protocol::map::View;
use korum_protocol::resp::ReplyWriter;

use super::Connection;
use super::relay::{Relay, Written};
use super::throng::Ticket;
use crate::admin::stats::Counter;
use crate::dispatch::{glance, rights};
use crate::env::Tick;
use crate::executor::worker_number;

impl Connection {
    /// May its reads be answered by a relay? Nobody has to look at each of them.
    pub(super) fn may_be_relayed(&mut self, view: &View) -> bool {
        rights::keep_up(&mut self.session, &self.place.client, &view.users)
            && self.takes_the_short_way()
            && self.takes_short_rows()
            && rights::allow_all_short(&self.session, &self.input)
            && !self.session.no_touch
            && glance::is_possible(&self.node)
            && self.luck.allows()
    }

    /// Its trip has ended, well or not.
    pub(super) fn end_trip(&mut self, ticket: &Ticket) {
        self.node.rounds.leave(ticket);
        self.end_haul();
    }

    /// Takes the replies to all of its input from the relay.
    pub(super) fn take_relayed(&mut self, relay: &mut Relay, seat: usize, now: Tick) {
        self.widen_output();
        let reply = ReplyWriter::holding(&mut self.output, self.session.version);
        let written = relay.write(&self.node, seat, reply);
        self.end_relayed(written, now);
    }

    /// The same without a trip, for the keys that the relay has noted last; false if they have to run the general way.
    pub(super) fn take_own_rows(&mut self, relay: &mut Relay, now: &mut Tick) -> bool {
        self.end_haul();
        self.widen_output();
        let out = self.output.copied_mut();
        let written = relay.answer_at_once(&self.node, &self.input, self.session.version, out, now);
        self.luck.note(written.is_some());
        written.map(|written| self.end_relayed(written, *now)).is_some()
    }

    fn end_relayed(&mut self, Written { count, took }: Written, now: Tick) {
        self.reply_bytes = self.output.len() / count.max(1) as usize;
        self.read_bytes = Some(self.reply_bytes);
        self.input.clear();
        self.place.client.touch(now, "get");
        let stats = self.node.stats.of(worker_number());
        stats.add_own(Counter::Commands, count);
        stats.add_own(Counter::Relayed, count);
        stats.commands.called(CommandId::Get, count);
        if self.node.live.tracks_latency() {
            stats.commands.took(CommandId::Get, count, took.as_nanos() as u64);
        }
    }
}
