//! A connection in `CLIENT LIST`.
//!
//! For: the text.
//! Not here: what is known of it (`client`).

use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

use korum_protocol::acl::DEFAULT;

use super::{Client, Flag};
use crate::env::Tick;
use crate::net::outbox::Outbox;

const FLAG_LETTERS: [(Flag, char); 10] = [
    (Flag::Monitor, 'O'),
    (Flag::Subscribed, 'P'),
    (Flag::Transaction, 'x'),
    (Flag::Blocked, 'b'),
    (Flag::Tracking, 't'),
    (Flag::TrackingBroken, 'R'),
    (Flag::TrackingAll, 'B'),
    (Flag::ReadOnly, 'r'),
    (Flag::NoEvict, 'e'),
    (Flag::NoTouch, 'T'),
];

impl Client {
    /// Its line in `CLIENT LIST`, without the line end, in the format of Redis 7.2.
    pub fn line(&self, now: Tick) -> String {
        let labels = self.labels().clone();
        let mut flags: String =
            FLAG_LETTERS.iter().filter(|(flag, _)| self.has_flag(*flag)).map(|(_, letter)| letter).collect();
        if flags.is_empty() {
            flags.push('N');
        }
        let (multi, watch) = (self.queued.load(Relaxed), self.watched.load(Relaxed));
        let held = self.held();
        let messages = self.outbox().map_or(0, Outbox::count);
        let [channels, patterns, shard] = self.subscriptions().0;
        let mut line = String::with_capacity(384);
        let _ = write!(
            line,
            "id={} addr={} laddr={} fd=0 name={} age={} idle={} flags={flags} db={} sub={channels} psub={patterns} ssub={shard} \
             multi={multi} watch={watch} qbuf={} qbuf-free=0 argv-mem=0 multi-mem={} rbs=0 rbp=0 obl={} \
             oll={messages} omem={} \
             tot-mem={} events=r cmd={} user={} redir={} resp={} lib-name={} lib-ver={}",
            self.id,
            self.address,
            self.local,
            labels.name,
            now.since(self.created).as_secs(),
            now.since(self.last_used()).as_secs(),
            self.database(),
            held.query,
            held.transaction,
            held.output,
            held.output + held.waiting,
            size_of::<Self>() as u64 + held.sum(),
            if labels.command.is_empty() { "NULL" } else { labels.command },
            labels.user.as_deref().unwrap_or(DEFAULT),
            self.redirect(),
            self.resp.load(Relaxed),
            labels.library,
            labels.library_version,
        );
        line
    }
}
