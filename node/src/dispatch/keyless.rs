//! Commands without keys: about the connection, the server, the cluster.
//!
//! For: handing each to the function that answers it, with what it needs of the node.
//! Not here: the answers (`command`), commands with keys (`execute`), those that wait (`alone`).

use std::sync::Arc;

use korum_protocol::command::{CommandId, CommandSpec, Flags, introspect};
use korum_protocol::map::View;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::HELD_BYTES_MIN;

use super::batch::Batch;
use super::caller::Caller;
use super::{everywhere, functions, publish, scripts, settings, track, transaction};
use crate::acl::log::Denied;
use crate::admin::load::Load;
use crate::admin::{metrics, snapshot};
use crate::command::acl::AclContext;
use crate::command::cluster::{ClusterContext, cluster};
use crate::command::korum::{self, korum};
use crate::command::latency::{LatencyFigures, latency};
use crate::command::outcome::Outcome;
use crate::command::server::{self, ConfigOutcome};
use crate::command::topology::Manner;
use crate::command::{acl, client, connection, debug, key, memory, pubsub, stream, subcommand, tracking};
use crate::env::random::random;
use crate::net::clients::{Client, Flag};
use crate::net::session::Session;
use crate::node::Node;

/// The connection that asks.
pub struct Asker<'a> {
    /// What it remembers.
    pub session: &'a mut Session,
    /// How others see it.
    pub client: &'a Arc<Client>,
}

/// Runs the command that was opened last in `batch`, with or without keys.
pub fn run(
    batch: &mut Batch,
    node: &Arc<Node>,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
) {
    if spec.flags.contains(Flags::PUBSUB) {
        return publish::run(batch, node, view, spec, args, caller, asker);
    }
    if scripts::run(batch, node, view, spec, args, caller, asker)
        || functions::run(batch, node, view, spec, args, caller)
        || batch.run(node, view, spec, args, caller)
        || everywhere::run(batch, node, view, spec, args, caller)
        || transaction::run(batch, node, view, spec, caller, asker)
    {
        return;
    }
    if let CommandId::Hello | CommandId::Reset = spec.id {
        if spec.id == CommandId::Reset {
            node.clients.hub.leave(asker.client);
            node.clients.monitors.leave(asker.client);
            node.clients.tracker.end(asker.client);
        }
        // What has come before stands before the reply, in the protocol that may end here.
        batch.take_messages(asker);
    }
    let is_echoed = spec.id == CommandId::Ping
        && args.len() == 2
        && args[1].len() >= HELD_BYTES_MIN
        && !asker.client.has_flag(Flag::Subscribed);
    if spec.id == CommandId::Echo || is_echoed {
        let message = batch.means.source.lend(&args[1]);
        return batch.reply(caller.version).bulk_held(&message);
    }
    let mut reply = batch.reply(caller.version);
    answer(node, view, spec, args, asker, &mut reply);
}

fn answer(
    node: &Arc<Node>,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    asker: &mut Asker<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let (args, session, me) = (*args, &mut *asker.session, asker.client);
    match spec.id {
        CommandId::Ping if session.version == ProtocolVersion::Resp2 && me.has_flag(Flag::Subscribed) => {
            pubsub::ping(args, reply);
        }
        CommandId::Ping => connection::ping(args, reply),
        CommandId::Hello => {
            let refused = connection::hello(args, session, me, &node.gate(), reply);
            note_refused(node, me, refused, "HELLO");
        }
        CommandId::Auth => {
            let refused = connection::auth(args, session, me, &node.gate(), reply);
            note_refused(node, me, refused, "AUTH");
        }
        CommandId::Select => connection::select(args, session, me, &node.databases(), reply),
        CommandId::Quit => connection::quit(session, reply),
        CommandId::Reset => connection::reset(session, me, &node.gate(), reply),
        CommandId::ReadOnly => connection::read_only(args, session, me, true, reply),
        CommandId::ReadWrite => connection::read_only(args, session, me, false, reply),
        CommandId::Asking => connection::asking(args, session, reply),
        CommandId::Time => server::time(args, node.clock().wall_us(), reply),
        CommandId::Lolwut => server::lolwut(args, node.clock().wall_us(), reply),
        CommandId::Role => server::role(reply),
        CommandId::ModuleList => reply.array(0),
        CommandId::ModuleHelp => subcommand::help("MODULE", server::MODULE_HELP, reply),
        CommandId::PfSelfTest => reply.ok(),
        CommandId::Debug => debug::debug(args, &node.live, reply),
        CommandId::Monitor => {
            node.clients.monitors.enter(me);
            reply.ok();
        }
        CommandId::ObjectHelp => subcommand::help("OBJECT", key::OBJECT_HELP, reply),
        CommandId::XGroupHelp => subcommand::help("XGROUP", stream::GROUP_HELP, reply),
        CommandId::XInfoHelp => subcommand::help("XINFO", stream::INFO_HELP, reply),
        CommandId::KorumConsistency => {
            connection::consistency(args, session, node.config().cluster.consistency, reply);
        }
        CommandId::KorumLoad => korum::load(args, || Load::of(node), reply),
        CommandId::KorumMetrics => {
            reply.verbatim("txt", metrics::page(&metrics::Figures::of(node)).as_bytes())
        }
        id if introspect::reply(id, &args, reply) => {}
        _ => answer_container(node, view, spec, args, asker, reply),
    }
}

fn answer_container(
    node: &Arc<Node>,
    view: &View,
    spec: &'static CommandSpec,
    args: Args<'_>,
    asker: &mut Asker<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let container = spec.full_name.split('|').next().unwrap_or_default();
    match container {
        "client" => {
            asker.client.touch(node.clock().now(), spec.full_name);
            if let CommandId::ClientTracking
            | CommandId::ClientCaching
            | CommandId::ClientTrackinginfo
            | CommandId::ClientGetredir = spec.id
            {
                let left = tracking::client(spec.id, args, asker.session, asker.client, &node.clients, reply);
                return track::ask(node, left);
            }
            client::client(args, asker.session, asker.client, &node.clients, node.clock().now(), reply);
        }
        "config" => match server::config(args, &node.live, asker.session.port, reply) {
            ConfigOutcome::ResetStats => node.stats.reset(),
            ConfigOutcome::Changed(names) => settings::changed_here(node, &names, asker.session.port),
            ConfigOutcome::Done => {}
        },
        "acl" => {
            let (me, gate) = (&asker.session.user().name[..], &node.gate());
            let context = AclContext { me, gate, log: &node.acl_log, now_ms: node.clock().wall_ms() };
            acl::acl(spec.id, args, &context, &mut random(), reply);
        }
        "slowlog" => server::slowlog(args, &node.slowlog, reply),
        "latency" => {
            let figures = LatencyFigures {
                delays: &node.latency,
                commands: &|| node.stats.commands(),
                threshold_ms: node.live.latency_threshold_ms(),
                now: node.clock().wall_ms() / 1000,
            };
            latency(args, &figures, reply);
        }
        "pubsub" => pubsub::pubsub(spec, args, &node.clients.hub, reply),
        "memory" => memory::memory(spec.id, || snapshot::memory(node), reply),
        "cluster" => replied(&ask_cluster(node, view, args, asker.session.with_tls, reply), reply),
        "korum" => {
            replied(&korum(args, view, &snapshot::state(node, view), asker.session.with_tls, reply), reply)
        }
        _ => reply.error("ERR this command is not supported by this version of Korum"),
    }
}

/// Notes that somebody gave a wrong name or password.
fn note_refused(node: &Node, me: &Client, user: Option<String>, command: &str) {
    let Some(user) = user else { return };
    let denied = Denied { reason: "auth", context: "toplevel", object: command.into(), user };
    node.acl_log.note(denied, me.line(node.clock().now()), node.clock().wall_ms());
}

/// Commands that leave something to do run alone; these do not.
fn replied(outcome: &Outcome, reply: &mut ReplyWriter<'_>) {
    if *outcome != Outcome::Replied {
        reply.error("ERR this command has to be sent on its own");
    }
}

/// Runs `CLUSTER …` as far as it only answers.
pub(super) fn ask_cluster(
    node: &Arc<Node>,
    view: &View,
    args: Args<'_>,
    with_tls: bool,
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let context = ClusterContext {
        view,
        me: node.id(),
        has_lease: node.is_leased(),
        topology: &node.topology,
        manner: Manner { with_replicas: node.config().cluster.topology_replicas, with_tls },
        links: &snapshot::links(node),
    };
    cluster(args, &context, reply)
}
