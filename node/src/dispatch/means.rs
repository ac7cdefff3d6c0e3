//! What a batch lends to the commands that it runs.
//!
//! For: the one place where a [`Call`] of a client's command is made.
//! Not here: the partition and its effects, which are lent for one command.

use korum_protocol::resp::{Args, ReplyWriter};

use crate::command::{Allowance, Call, Later, Looks, Names};
use crate::config::live::POLICIES;
use crate::env::random::Random;
use crate::node::Node;
use crate::replication::effect::Effects;
use crate::store::{Keyspace, Source};

/// What is the same for all commands of a batch.
pub(super) struct Means {
    /// Unix ms, at the last look at the clock.
    pub now_ms: u64,
    pub random: Random,
    /// What was looked up so far.
    pub looks: Looks,
    /// Memory is used up: what needs more is refused.
    pub is_full: bool,
    /// As [`Call::growth_max`], for the last script.
    pub growth_max: u64,
    /// What the requests are parts of, where long strings of them may be kept.
    pub source: Source,
    /// What the last of them has left to be written.
    pub later: Option<Later>,
}

impl Means {
    /// A command on these keys, with no leeway and any allowance.
    pub fn call<'a>(
        &'a mut self,
        node: &'a Node,
        args: Args<'a>,
        names: &'a Names,
        keyspace: &'a mut Keyspace,
        effects: &'a mut Effects,
        reply: ReplyWriter<'a>,
    ) -> Call<'a> {
        let Self { now_ms, random, looks, is_full, growth_max, source, later } = self;
        looks.tells_frequency = POLICIES[node.live.policy()].ends_with("lfu");
        Call {
            args,
            names,
            keyspace,
            now_ms: *now_ms,
            is_full: *is_full,
            growth_max: *growth_max,
            leeway: None,
            allowance: Allowance::ANY,
            random,
            effects,
            looks,
            source,
            scripts: &node.scripts,
            reply,
            later: Some(later),
        }
    }
}
