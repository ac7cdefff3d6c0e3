//! May the user of a connection run this?
//!
//! For: asking the rules for every command of a user who may not do everything, and noting what is denied; what becomes
//! of connections when users change.
//! Not here: the rules themselves (`korum_protocol::acl`), commands of scripts (`script::host`).
//!
//! It is asked once, at the node where the client is connected, before the command is queued, waits or is sent to another
//! node. What a script calls is asked where the script runs: the caller says whose it is (`Caller::user`).

use std::sync::Arc;

use korum_protocol::acl::{User, Users};
use korum_protocol::command::{CommandSpec, lookup};
use korum_protocol::resp::{Args, Short};

use super::short::Requests;
use crate::acl::log::Denied;
use crate::net::clients::{Client, Flag, Registry, Unblock};
use crate::net::session::Session;
use crate::node::Node;

/// Would [`check`] let the command through? Nothing is noted.
#[must_use]
#[inline]
pub fn allow(session: &Session, spec: &CommandSpec, args: &Args<'_>) -> bool {
    !session.is_restricted || session.user().rules.check(spec, args).is_ok()
}

/// Ends a row before the first request that its user may not run.
#[inline]
pub fn keep_allowed(session: &Session, row: &mut Requests<'_>) {
    if session.is_restricted {
        row.truncate(row.iter().take_while(|(_, request)| session.user().rules.allow_short(request)).count());
    }
}

/// May its user run all of `input`, which is nothing but short requests?
#[must_use]
#[inline]
pub fn allow_all_short(session: &Session, mut input: &[u8]) -> bool {
    let mut requests = std::iter::from_fn(|| Short::read(input).inspect(|it| input = &input[it.consumed..]));
    !session.is_restricted || requests.all(|request| session.user().rules.allow_short(&request))
}

/// Lets the command through, or says why not.
///
/// # Errors
/// With the text of the error reply.
#[cold]
pub fn check(
    node: &Node,
    session: &Session,
    client: &Client,
    spec: &'static CommandSpec,
    args: &Args<'_>,
) -> Result<&'static CommandSpec, Vec<u8>> {
    let user = session.user();
    let Err(denial) = user.rules.check(spec, args) else { return Ok(spec) };
    let context = if session.transaction.is_open() { "multi" } else { "toplevel" };
    let denied = Denied::of(denial, user, context, spec, args);
    let now = node.clock().now();
    client.touch(now, spec.full_name);
    node.acl_log.note(denied, client.line(now), node.clock().wall_ms());
    Err([b"NOPERM ", &denial.text(&user.name, spec, args, false)[..]].concat())
}

/// Users have changed. Each connection looks at its own before its next command; here is what does not wait for one:
/// connections of users who are gone are closed, and so are those that listen or watch and may not any more; commands
/// that wait are ended, and asked about when they come again.
pub fn take_over(clients: &Registry, old: &Users, new: &Users) {
    clients.for_each(|client| {
        let own = client.user();
        let Some(user) = new.get(&own) else {
            if !client.has_flag(Flag::RemovesItself) {
                client.kill();
            }
            return;
        };
        let before = old.get(&own);
        if before.is_some_and(|before| before.since == user.since) {
            return;
        }
        let goes_on =
            before.is_some_and(|before| before.created == user.created && listens_on(client, before, user));
        if client.has_flag(Flag::Unsure) || !goes_on {
            client.kill();
        } else {
            client.unblock(Unblock::Error);
        }
    });
}

/// A connection takes over the rights that its user has now. False if it is to be closed: it may have begun to listen by the
/// old ones when [`take_over`] had passed it.
#[inline]
pub fn keep_up(session: &mut Session, client: &Client, users: &Arc<Users>) -> bool {
    session.keep_up(users, |before, user| listens_on(client, before, user))
}

/// May a client go on with what it listens to or watches, if anything, when its user has changed?
fn listens_on(client: &Client, before: &User, user: &User) -> bool {
    let keeps_channels =
        || user.rules.root.channels.cover(&before.rules.root.channels) && before.rules.selectors.is_empty();
    let may_watch = || {
        let monitor = lookup(b"monitor").expect("it is in the table");
        let name = 0..monitor.name.len();
        user.rules.check(monitor, &Args::new(monitor.name.as_bytes(), std::slice::from_ref(&name))).is_ok()
    };
    (!client.has_flag(Flag::Subscribed) || keeps_channels())
        && (!client.has_flag(Flag::Monitor) || may_watch())
}
