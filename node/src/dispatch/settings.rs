//! Settings of a running node: what a new value wants done beyond being read, and what outlives the process.
//!
//! For: `CONFIG SET … GLOBAL`, which all nodes agree on, and `KORUM SET name`, which takes it back; `CONFIG REWRITE`;
//! `CONFIG SET tls-…`, which reads files.
//! Not here: which settings there are, and what they take (`config`); other `CONFIG SET` of one node (`command::server`).

use std::sync::{Arc, Mutex};

use korum_protocol::command::CommandId;
use korum_protocol::map::MapChange;
use korum_protocol::map::apply::{SETTING_BALANCE_PERMILLE, SETTING_LOSS_POLICY};
use korum_protocol::resp::{Args, ReplyWriter};

use super::{alone, events};
use crate::admin::log;
use crate::command::server::NO_CONFIG_FILE;
use crate::config::live::{Live, is_of_tls};
use crate::executor::{blocking, lock};
use crate::net::session::PortKind;
use crate::node::Node;

/// `CONFIG SET` has changed these at this node; `port`: where it came from.
pub fn changed_here(node: &Arc<Node>, names: &[&'static str], port: PortKind) {
    if names.contains(&events::SETTING) && port == PortKind::Client {
        events::tell_setting(node, None);
    }
    if names.contains(&"requirepass") && node.view().map.nodes.len() > 1 {
        tracing::warn!(
            "requirepass has changed at this node only: each has its own, and ACL SETUSER default >PASSWORD is for the \
             whole cluster"
        );
    }
    take_over(node, names);
}

/// What all nodes have agreed on has changed these at this node.
pub fn changed_for_all(node: &Arc<Node>, names: &[&'static str]) {
    if names.iter().any(is_of_tls) {
        let moved = Arc::clone(node);
        node.executor().spawn(async move {
            // A node that ends needs no certificates.
            let _ = blocking(move || moved.live.renew_tls()).await;
        });
    }
    take_over(node, names);
}

/// The settings with these names have other values now.
fn take_over(node: &Arc<Node>, names: &[&'static str]) {
    /// Or what an earlier one has read could be done last.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = lock(&ONE_AT_A_TIME);
    let config = node.config();
    for name in names {
        match *name {
            // Idle connections measure their time anew.
            "timeout" => node.clients.wake_all(),
            "lua-time-limit" => node.scripts.set_time_limit(config.limits.lua_time_limit),
            "log-level" => log::set_level(&config.log.level),
            "repl-backlog-size" => resize_backlogs(node),
            "maxmemory" => {
                resize_backlogs(node);
                node.scripts.set_room(config.limits.script_bytes());
            }
            "rereplicate-after" => node.cluster().set_rereplicate_after(config.cluster.rereplicate_after),
            "connect-timeout" => node.cluster().rpc().set_connect_timeout(config.network.connect_timeout),
            _ => {}
        }
    }
}

/// Gives every partition its part of the memory for backlogs, on a thread that may wait for those that scripts hold:
/// maps come in force meanwhile.
fn resize_backlogs(node: &Arc<Node>) {
    let moved = Arc::clone(node);
    node.executor().spawn(async move {
        let resize = move || moved.store().set_backlog(|| moved.config().limits.backlog_bytes());
        // A node that ends needs none.
        let _ = blocking(resize).await;
    });
}

/// Does the command wait for the cluster, or the disk?
#[must_use]
pub fn runs_alone(id: CommandId, args: &Args<'_>) -> bool {
    match id {
        CommandId::ConfigRewrite => args.len() == 2,
        CommandId::ConfigSet => is_global(args) || args.len() >= 4 && names_of(args).any(is_of_tls),
        // With a value it knows settings of the map alone: the others need the right to CONFIG SET.
        CommandId::KorumSet => args.len() == 3 && !is_of_the_map(&args[2]),
        _ => false,
    }
}

/// `CONFIG SET name value … GLOBAL`?
fn is_global(args: &Args<'_>) -> bool {
    let has_more = args.len() >= 5 && !args.len().is_multiple_of(2);
    has_more && args[args.len() - 1].eq_ignore_ascii_case(b"GLOBAL")
}

/// What a `CONFIG SET` names that has a value for each name.
fn names_of<'a>(args: &'a Args<'_>) -> impl Iterator<Item = &'a [u8]> {
    let is_complete = args.len().is_multiple_of(2);
    (2..args.len()).step_by(2).filter(move |_| is_complete).map(|at| &args[at])
}

/// Is it a setting of the cluster itself, which no node has?
fn is_of_the_map(name: &[u8]) -> bool {
    [SETTING_LOSS_POLICY, SETTING_BALANCE_PERMILLE].iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
}

/// Runs such a command.
pub(super) async fn run(
    node: &Arc<Node>,
    id: CommandId,
    args: &Args<'_>,
    port: PortKind,
    reply: &mut ReplyWriter<'_>,
) {
    let done = match id {
        CommandId::ConfigRewrite => rewrite(node).await,
        CommandId::KorumSet => give_back(node, &args[2]).await,
        _ => {
            // The last word may be GLOBAL.
            let pairs: Vec<(&[u8], &[u8])> =
                (2..args.len() - 1).step_by(2).map(|at| (&args[at], &args[at + 1])).collect();
            if is_global(args) { set_for_all(node, &pairs).await } else { set_here(node, &pairs, port).await }
        }
    };
    match done {
        Ok(()) => reply.ok(),
        Err(text) => reply.error(&text),
    }
}

async fn set_for_all(node: &Arc<Node>, pairs: &[(&[u8], &[u8])]) -> Result<(), String> {
    // Before anybody else hears of it.
    with_files(node, pairs, |live, pairs| live.check_for_all(pairs)).await?;
    agree(node, || {
        let values = node.live.for_all(pairs)?;
        Ok(values.into_iter().map(|(name, value)| (name.to_owned(), Some(value))).collect())
    })
    .await
}

async fn set_here(node: &Arc<Node>, pairs: &[(&[u8], &[u8])], port: PortKind) -> Result<(), String> {
    let changed = with_files(node, pairs, |live, pairs| live.set(pairs)).await?;
    changed_here(node, &changed, port);
    Ok(())
}

/// Does something with settings that reads files, where that stalls nobody.
async fn with_files<T: Send + 'static>(
    node: &Arc<Node>,
    pairs: &[(&[u8], &[u8])],
    work: impl FnOnce(&Live, &[(&[u8], &[u8])]) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let moved = Arc::clone(node);
    let pairs: Vec<(Vec<u8>, Vec<u8>)> =
        pairs.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
    let done = blocking(move || {
        let pairs: Vec<(&[u8], &[u8])> = pairs.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        work(&moved.live, &pairs)
    });
    done.await.unwrap_or_else(|_| Err("ERR CONFIG SET failed - the node ends".to_owned()))
}

/// `KORUM SET name`: from now on each node has its own value again.
async fn give_back(node: &Arc<Node>, name: &[u8]) -> Result<(), String> {
    let called = String::from_utf8_lossy(name).to_ascii_lowercase();
    // A node of a later version may have set what is not known here.
    let name = Live::name_of(&called).map_or(called, str::to_owned);
    agree(node, || match node.view().map.node_setting(&name) {
        Some(_) => Ok(vec![(name.clone(), None)]),
        None => Err(format!("ERR '{name}' is not set for the whole cluster")),
    })
    .await
}

/// Agrees on the values that `decide` wants.
async fn agree(
    node: &Arc<Node>,
    decide: impl Fn() -> Result<Vec<(String, Option<String>)>, String>,
) -> Result<(), String> {
    let change = move || -> Result<Option<MapChange>, String> {
        let view = node.view();
        let mut values = decide()?;
        values.retain(|(name, value)| view.map.node_setting(name) != value.as_deref());
        let seen = view.map.node_setting_changes();
        Ok((!values.is_empty()).then_some(MapChange::SetForNodes { seen, values }))
    };
    alone::agree(node, "CONFIG GET", change).await.map(drop)
}

/// Writes what was set at this node to the file that it was started with.
async fn rewrite(node: &Arc<Node>) -> Result<(), String> {
    if node.config().file.as_os_str().is_empty() {
        return Err(NO_CONFIG_FILE.to_owned());
    }
    let moved = Arc::clone(node);
    match blocking(move || moved.live.save()).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(format!("ERR Rewriting config file: {error}")),
        Err(_) => Err("ERR Rewriting config file: the node ends".to_owned()),
    }
}
