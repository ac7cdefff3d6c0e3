//! Thousands of subscriptions in one command, a step at a time.
//!
//! For: `SUBSCRIBE`, `UNSUBSCRIBE` and kin of a client that listens for very many users, as when it connects again: other
//! connections of the thread get their turn between the steps, and the client gets the reply that it would get without.
//! Not here: fewer of them (`publish`), a client that is reset or gone (`net::pubsub::Hub::thin_out`).

use std::sync::Arc;

use bytes::BytesMut;
use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Rope;

use super::caller::Caller;
use super::route::Port;
use crate::command::pubsub::{self, subscription};
use crate::net::clients::Client;
use crate::net::pubsub::{Hub, STEP, Topic};

/// Does a command begin or end more subscriptions than a step has? `RESET` may.
#[must_use]
pub fn are_many(spec: &CommandSpec, args: &Args<'_>, caller: Caller, client: &Client) -> bool {
    let count = match subscription(spec.id) {
        // There a new map ends subscriptions, which must not happen between two steps.
        Some((Topic::Shard, _)) if caller.port == Port::Cluster => 0,
        Some((topic, false)) if args.len() == 1 => client.subscriptions().of(topic),
        Some(_) => args.len() - 1,
        None if spec.id == CommandId::Reset => client.subscriptions().total(),
        None => 0,
    };
    count > STEP
}

/// Runs such a command, which is this [`subscription`]; its reply is appended to `out`.
pub async fn run(
    hub: &Hub,
    (topic, begins): (Topic, bool),
    args: &Args<'_>,
    caller: Caller,
    client: &Arc<Client>,
    out: &mut Rope,
) {
    let mut confirmations = Rope::new();
    for first in (1..).step_by(STEP) {
        let named = args.tail(first);
        let mut step = BytesMut::new();
        let reply = &mut ReplyWriter::new(&mut step, caller.version);
        let goes_on = if begins {
            pubsub::begin(named.iter().take(STEP), topic, hub, client, reply) && named.len() > STEP
        } else if args.len() > 1 {
            pubsub::end(named.iter().take(STEP), topic, hub, client, reply);
            named.len() > STEP
        } else if client.subscriptions().of(topic) > STEP {
            pubsub::end(hub.names(client, topic, STEP), topic, hub, client, reply);
            true
        } else {
            pubsub::unsubscribe(*args, topic, hub, client, reply);
            false
        };
        // Held however short it is: else all of them would be copied, each time that their buffer grows.
        confirmations.push_held_from(1, step.freeze());
        if !goes_on || client.is_killed() {
            break;
        }
        client.set_unwritten(confirmations.len());
        tokio::task::yield_now().await;
    }
    client.set_unwritten(0);
    // What has come for subscriptions that end stands before their confirmations.
    if let Some(outbox) = client.outbox().filter(|_| !begins) {
        outbox.take(usize::MAX, out);
    }
    out.append(&confirmations);
}
