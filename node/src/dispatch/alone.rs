//! Commands that wait for the cluster, and so are run between batches.
//!
//! For: proposals of operators, `KORUM PLAN` and `SAFE-TO-STOP`, changes of users and of settings that hold for all,
//! `SHUTDOWN`, `SWAPDB`; what goes over all keys, `FLUSHDB`, `FLUSHALL` and `KEYS`, or those of a slot; `INFO` and `DBSIZE`,
//! which count them everywhere, `PUBSUB` and `KORUM HOTKEYS`, which ask all nodes, `DEBUG SLEEP`; changes of scripts and
//! functions; `CLIENT LIST`, `KILL` and `UNBLOCK`.
//! Not here: parsing them (`command`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::command::{CommandId, CommandSpec, Flags};
use korum_protocol::map::forecast::Question;
use korum_protocol::map::{MapChange, Refusal};
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Rope;

use super::caller::Caller;
use super::finish::LOOK_AGAIN;
use super::keyless::{Asker, ask_cluster};
use super::{
    databases, functions, keys, notable, publish, scripts, settings, sizes, slot_keys, stop, transaction,
    users, wait,
};
use crate::admin::{self, info, snapshot};
use crate::cluster::{MeetError, ReformError};
use crate::command::outcome::Outcome;
use crate::command::server;
use crate::command::{client, debug, korum};
use crate::executor::aside_if;
use crate::node::Node;
use korum_raft::ProposeError;

/// How long a proposal of an operator may take.
const PROPOSE_WAIT: Duration = Duration::from_secs(5);
/// So long a change that got no answer may take to show in the map.
const SHOWN_WAIT: Duration = Duration::from_secs(1);
/// The lines of so many clients take a millisecond.
const LISTED_MAX: usize = 512;

/// Must it be run between batches?
#[must_use]
pub fn runs_alone(spec: &CommandSpec, args: &Args<'_>) -> bool {
    debug::sleep(spec, args).is_some()
        || is_for_the_cluster(spec.id)
        || matches!(spec.id, CommandId::ClientList | CommandId::ClientKill | CommandId::ClientUnblock)
        || functions::runs_alone(spec.id)
        || settings::runs_alone(spec.id, args)
}

/// Does it take as long as there are keys, clients or partitions? What else runs alone only waits for somebody.
#[must_use]
pub fn is_work(spec: &CommandSpec) -> bool {
    matches!(
        spec.id,
        CommandId::Keys
            | CommandId::Scan
            | CommandId::ClusterCountkeysinslot
            | CommandId::ClusterGetkeysinslot
            | CommandId::FlushDb
            | CommandId::FlushAll
            | CommandId::ClientList
            | CommandId::ClientKill
            | CommandId::ClientUnblock
            | CommandId::KorumPlan
    )
}

/// Is it answered at once, or after a round trip, as a rule?
#[must_use]
pub fn is_quick(spec: &CommandSpec) -> bool {
    matches!(spec.id, CommandId::Info | CommandId::DbSize | CommandId::ScriptExists | CommandId::ScriptLoad)
}

/// Would it be half done if it were dropped?
#[must_use]
pub fn changes_in_steps(spec: &CommandSpec) -> bool {
    use CommandId::*;
    matches!(spec.id, Exec | FlushDb | FlushAll | AclDeluser | ConfigSet)
}

fn is_for_the_cluster(id: CommandId) -> bool {
    matches!(
        id,
        CommandId::Info
            | CommandId::DbSize
            | CommandId::Shutdown
            | CommandId::Wait
            | CommandId::SwapDb
            | CommandId::FlushDb
            | CommandId::FlushAll
            | CommandId::Keys
            | CommandId::PubSubChannels
            | CommandId::PubSubNumsub
            | CommandId::PubSubNumpat
            | CommandId::PubSubShardchannels
            | CommandId::PubSubShardnumsub
            | CommandId::ScriptLoad
            | CommandId::ScriptExists
            | CommandId::ScriptFlush
            | CommandId::ScriptKill
            | CommandId::ClusterMeet
            | CommandId::ClusterForget
            | CommandId::ClusterCountkeysinslot
            | CommandId::ClusterGetkeysinslot
            | CommandId::AclSetuser
            | CommandId::AclDeluser
            | CommandId::KorumPlan
            | CommandId::KorumHotkeys
            | CommandId::KorumBigkeys
            | CommandId::KorumDrain
            | CommandId::KorumForget
            | CommandId::KorumReplication
            | CommandId::KorumWeight
            | CommandId::KorumSet
            | CommandId::KorumReplace
            | CommandId::KorumCompact
            | CommandId::KorumReformQuorum
            | CommandId::KorumSafeToStop
    )
}

/// Runs the command; its reply is appended to `out`.
pub async fn run(
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut Rope,
) {
    match spec.id {
        CommandId::Watch | CommandId::Exec => {
            transaction::apart::run(node, spec, args, caller, asker, out).await
        }
        CommandId::Keys => keys::run(node, args, caller, asker, out).await,
        CommandId::Scan => keys::scan(node, args, caller, asker, out).await,
        CommandId::ClientList => list_clients(node, args, caller, out).await,
        _ if spec.flags.contains(Flags::PUBSUB) => publish::ask(node, spec, args, caller, out).await,
        _ => run_flat(node, spec, args, caller, asker, out.copied_mut()).await,
    }
}

/// Those whose replies hold no string.
async fn run_flat(
    node: &Arc<Node>,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
    asker: &mut Asker<'_>,
    out: &mut BytesMut,
) {
    if let Some(wait) = debug::sleep(spec, args) {
        tokio::time::sleep(wait).await;
        return ReplyWriter::new(out, caller.version).ok();
    }
    let view = node.view();
    let mut reply = ReplyWriter::new(out, caller.version);
    let outcome = match spec.id {
        CommandId::Info => return tell(node, args, caller, out).await,
        CommandId::DbSize => return sizes::count_keys(node, caller, &mut reply).await,
        CommandId::Shutdown => {
            let ends = match server::shutdown(*args) {
                Ok(wanted) => stop::run(node, wanted).await,
                Err(text) => Err(text.to_owned()),
            };
            match ends {
                Ok(()) => asker.session.closing = true,
                Err(text) => reply.error(&text),
            }
            return;
        }
        CommandId::ClientKill | CommandId::ClientUnblock => {
            client::client(*args, asker.session, asker.client, &node.clients, node.clock().now(), &mut reply);
            // What is pushed behind the answer is not taken for them.
            return node.clients.have_left().await;
        }
        CommandId::SwapDb => return databases::swap(node, args, caller, &mut reply).await,
        CommandId::FlushDb | CommandId::FlushAll => {
            return databases::flush(node, spec, args, None, caller, asker, out).await;
        }
        _ if settings::runs_alone(spec.id, args) => {
            return settings::run(node, spec.id, args, asker.session.port, &mut reply).await;
        }
        CommandId::AclSetuser => return users::set(node, args, &mut reply).await,
        CommandId::AclDeluser => return users::delete(node, args, asker, &mut reply).await,
        CommandId::KorumHotkeys => return notable::hot_keys(node, args, caller, &mut reply).await,
        CommandId::KorumBigkeys => return notable::big_keys(node, args, caller, &mut reply).await,
        CommandId::KorumSafeToStop => return safe_to_stop(node, args, &mut reply).await,
        CommandId::Wait => return wait::run(node, args, caller, asker, &mut reply).await,
        CommandId::ScriptLoad
        | CommandId::ScriptExists
        | CommandId::ScriptFlush
        | CommandId::ScriptKill
        | CommandId::EvalSha
        | CommandId::EvalShaRo => return scripts::run_alone(node, spec, args, caller, asker, out).await,
        CommandId::FCall | CommandId::FCallRo => {
            return functions::run_alone(node, spec, args, caller, asker, out).await;
        }
        id if functions::runs_alone(id) => {
            return functions::run_alone(node, spec, args, caller, asker, out).await;
        }
        CommandId::ClusterMeet
        | CommandId::ClusterForget
        | CommandId::ClusterCountkeysinslot
        | CommandId::ClusterGetkeysinslot => ask_cluster(node, &view, *args, caller.with_tls, &mut reply),
        _ => korum::korum(*args, &view, &snapshot::state(node, &view), caller.with_tls, &mut reply),
    };
    match outcome {
        Outcome::Replied => {}
        Outcome::Propose(change) => propose(node, change, &mut reply).await,
        Outcome::Forecast(question) => match plan(node, question).await {
            Ok(text) => reply.lines(&text),
            Err(text) => reply.error(&text),
        },
        Outcome::CountKeys { slot } => slot_keys::count(node, slot, &mut reply).await,
        Outcome::ListKeys { slot, count } => slot_keys::list(node, slot, count, &mut reply).await,
        Outcome::Reform => match node.cluster().reform().await {
            Ok(reformed) => reply.lines(&korum::reformed(&reformed)),
            Err(error @ ReformError::Refused(_)) => reply.error(&format!("ERR {error}")),
            Err(error @ ReformError::Unfinished(_)) => reply.error(&format!("TRYAGAIN {error}")),
        },
        Outcome::Meet { address, is_peer_port } => {
            match node.cluster().meet(address.to_string(), is_peer_port).await {
                Ok(()) => reply.ok(),
                Err(error @ MeetError::Passing(_)) => reply.error(&format!("TRYAGAIN {error}")),
                Err(error @ MeetError::Refused(_)) => reply.error(&format!("ERR {error}")),
            }
        }
    }
}

/// `KORUM PLAN …`
async fn plan(node: &Node, question: Question) -> Result<String, String> {
    let (turn, view) = (Arc::clone(&node.planning).lock_owned().await, node.view());
    // The work goes on if its client is killed, and keeps the turn.
    let work = move || {
        let _turn = turn;
        korum::plan(&view, &question)
    };
    aside_if(true, work).await
}

async fn propose(node: &Arc<Node>, change: MapChange, reply: &mut ReplyWriter<'_>) {
    match node.cluster().propose(change, PROPOSE_WAIT).await {
        Ok(epoch) => {
            // So that the next command on this connection sees it.
            let _ = node.reached(epoch, PROPOSE_WAIT).await;
            reply.ok();
        }
        Err(ProposeError::Refused(refusal)) => reply.error(&format!("ERR {refusal}")),
        Err(error @ ProposeError::Unknown(_)) => {
            reply.error(&format!("UNKNOWN {error}; see KORUM STATUS before you ask again"));
        }
        Err(error) => reply.error(&format!("TRYAGAIN {error}; ask again")),
    }
}

/// Agrees on the change that `decide` makes of what holds now, anew when somebody else was faster, and waits until it
/// holds here. Other nodes have it with the next map, some milliseconds later. False if there is nothing to change,
/// also after all that other nodes have answered. `shown_by`: the command that tells what came of it.
pub(super) async fn agree<E: From<String>>(
    node: &Arc<Node>,
    shown_by: &str,
    decide: impl Fn() -> Result<Option<MapChange>, E>,
) -> Result<bool, E> {
    let until = node.clock().now() + PROPOSE_WAIT;
    loop {
        let change = if let Ok(Some(change)) = decide() {
            change
        } else {
            // The leader refuses a change that was made of an old map; of no change it would never hear.
            let caught_up = catch_up(node).await;
            let Some(change) = decide()? else { return caught_up.map(|()| false).map_err(E::from) };
            change
        };
        match node.cluster().propose(change.clone(), PROPOSE_WAIT).await {
            Ok(epoch) => {
                let _ = node.adopted(epoch, PROPOSE_WAIT).await;
                return Ok(true);
            }
            Err(ProposeError::Refused(Refusal::Outdated { at, .. })) if node.clock().now() < until => {
                let _ = node.reached(at, LOOK_AGAIN).await;
            }
            Err(ProposeError::Refused(refusal)) => return Err(format!("ERR {refusal}").into()),
            Err(error @ ProposeError::Unknown(_)) => {
                // Mostly only the answer was lost, as when the leader has left.
                let mut epochs = node.watch_view();
                let shown = epochs.wait_for(|&adopted| {
                    let view = node.view();
                    view.map.epoch <= adopted && view.shows(&change)
                });
                if tokio::time::timeout(SHOWN_WAIT, shown).await.is_ok_and(|shown| shown.is_ok()) {
                    return Ok(true);
                }
                return Err(format!("UNKNOWN {error}; see {shown_by} before you ask again").into());
            }
            Err(error) => return Err(format!("TRYAGAIN {error}; ask again").into()),
        }
    }
}

/// Waits until every change of the map that any node has answered holds here. Else the text of the error reply.
pub(super) async fn catch_up(node: &Node) -> Result<(), String> {
    let adopted = match node.cluster().agreed_epoch(PROPOSE_WAIT).await {
        Some(epoch) => node.adopted(epoch, PROPOSE_WAIT).await,
        None => None,
    };
    adopted.ok_or_else(|| "TRYAGAIN no leader tells this node what holds now; ask again".to_owned())
}

/// `KORUM SAFE-TO-STOP node …`: by a map that knows of the node that was stopped just before, and by who reaches whom.
async fn safe_to_stop(node: &Node, args: &Args<'_>, reply: &mut ReplyWriter<'_>) {
    let is_present = node.is_leased() && catch_up(node).await.is_ok();
    let (view, cluster) = (node.view(), node.cluster());
    let nodes = match korum::to_be_stopped(*args, &view) {
        Ok(nodes) => nodes,
        Err(text) => return reply.error(&text),
    };
    let mut risks = admin::stop::risks(&view, &cluster.consensus().electorates(), &nodes, is_present);
    if risks.is_empty() {
        let Some(misses) = cluster.misses_among(admin::stop::staying(&view, &nodes)).await else {
            return reply.error("TRYAGAIN the links between the nodes are being tried for others; ask again");
        };
        risks.extend(misses.into_iter().map(admin::stop::Risk::Unreached));
    }
    reply.lines(&admin::stop::text(&nodes, &risks));
}

/// `INFO [section …]`
async fn tell(node: &Arc<Node>, args: &Args<'_>, caller: Caller, out: &mut BytesMut) {
    let names: Vec<&[u8]> = args.tail(1).iter().collect();
    let databases = if info::is_wanted(info::KEYSPACE, &names) {
        sizes::collect(node, caller).await
    } else {
        BTreeMap::new()
    };
    let snapshot = snapshot::info(node, caller.port, databases, info::Needs::of(&names));
    server::info(*args, &snapshot, &mut ReplyWriter::new(out, caller.version));
}

/// `CLIENT LIST …`
async fn list_clients(node: &Node, args: &Args<'_>, caller: Caller, out: &mut Rope) {
    let mut reply = ReplyWriter::holding(out, caller.version);
    let (clients, now) = match client::listed(*args) {
        Ok(filter) => (node.clients.select(&filter), node.clock().now()),
        Err(text) => return reply.error(&text),
    };
    let are_many = clients.len() > LISTED_MAX;
    let lines = move || clients.iter().map(|client| client.line(now) + "\n").collect::<String>();
    reply.verbatim("txt", aside_if(are_many, lines).await.as_bytes());
}
