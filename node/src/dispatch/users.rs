//! Changes of users: `ACL SETUSER` and `ACL DELUSER`.
//!
//! For: proposing a user's new rules for the whole cluster, and waiting until they hold here.
//! Not here: what words do to rules (`korum_protocol::acl`), commands that only answer (`command::acl`).
//!
//! The answer means that the change is agreed, on disk at a majority of the voters, and in force at this node. The other
//! nodes have it with the next map, some milliseconds later.

use std::sync::{Arc, Mutex};

use korum_protocol::acl::{DEFAULT, Rules, User, Users};
use korum_protocol::command::table::{lookup, lookup_in};
use korum_protocol::id::Epoch;
use korum_protocol::map::MapChange;
use korum_protocol::resp::decode::encoded_request;
use korum_protocol::resp::{Args, ReplyWriter};

use super::keyless::Asker;
use super::{alone, reader};
use crate::command::acl::{DEFAULT_STAYS, change_rules};
use crate::config::CertificateUser;
use crate::executor::lock;
use crate::net::clients::Flag;
use crate::node::Node;

/// The answer to who would lock everybody out: users outlast every restart.
const NO_DOOR: &str = "ERR then nobody could log in and change users any more: first make another user who may, with \
                       ACL SETUSER name on >password +acl";

/// `ACL SETUSER name [rule …]`
pub(super) async fn set(node: &Arc<Node>, args: &Args<'_>, reply: &mut ReplyWriter<'_>) {
    let name = match std::str::from_utf8(&args[2]) {
        Ok(name) if !name.contains([' ', '\0']) => name,
        _ => return reply.error("ERR Usernames can't contain spaces or null characters"),
    };
    let request = reader::parse(&encoded_request(&Vec::from_iter(args.iter())))
        .expect("a request that was just encoded");
    let needs_password = name == DEFAULT && !node.config().network.requirepass.is_empty();
    let outcome = change(node, name, move |user| {
        let (mut rules, words) =
            (user.map(|user| user.rules.clone()).unwrap_or_default(), request.args().tail(3));
        change_rules(&mut rules, &words)?;
        if needs_password && words.iter().any(|word| word.eq_ignore_ascii_case(b"nopass")) {
            return Err("ERR requirepass gives the default user a password; take that away first, with \
                        CONFIG SET requirepass \"\" at each node"
                .into());
        }
        let is_new = user.is_none_or(|user| user.rules != rules);
        Ok(is_new.then_some(Some(rules)))
    });
    match outcome.await {
        Ok(_) => reply.ok(),
        Err(text) => reply.error_bytes(&text),
    }
}

/// `ACL DELUSER name …`: how many there were.
pub(super) async fn delete(
    node: &Arc<Node>,
    args: &Args<'_>,
    asker: &mut Asker<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let names = args.tail(2);
    if names.iter().any(|name| name == DEFAULT.as_bytes()) {
        return reply.error(DEFAULT_STAYS);
    }
    let all: Vec<&[u8]> = names.iter().collect();
    let is_last_door = || !leaves_a_door(node, &node.view().users, &all, None);
    // Another may just have been made at another node.
    if is_last_door() && (alone::catch_up(node).await.is_err() || is_last_door()) {
        return reply.error(NO_DOOR);
    }
    let removes_itself = names.iter().any(|name| name == asker.session.user().name.as_bytes());
    asker.client.set_flag(Flag::RemovesItself, removes_itself);
    asker.session.closing |= removes_itself;
    let mut count = 0;
    for name in names.iter().filter_map(|name| std::str::from_utf8(name).ok()) {
        match change(node, name, |user| Ok(user.map(|_| None))).await {
            Ok(has_changed) => count += i64::from(has_changed),
            Err(text) => return reply.error_bytes(&text),
        }
    }
    reply.integer(count);
}

/// Could somebody still log in and change users, if these were gone, or the one of them had these rules?
fn leaves_a_door(node: &Node, users: &Users, names: &[&[u8]], rules: Option<&Rules>) -> bool {
    let config = node.config();
    let set_user = lookup(b"acl").and_then(|acl| lookup_in(acl, b"setuser"));
    let takes_certificates = config.tls.auth_clients_user != CertificateUser::Off
        && (config.tls.port, config.tls.cluster_port) != (0, 0);
    let is_door = |name: &[u8], rules: &Rules| {
        let has_password = rules.needs_no_password
            || !rules.passwords.is_empty()
            || name == DEFAULT.as_bytes() && !config.network.requirepass.is_empty()
            || takes_certificates;
        let mut selectors = std::iter::once(&rules.root).chain(&rules.selectors);
        let may = set_user.is_some_and(|spec| selectors.any(|it| it.commands.allow(spec.id, None)));
        rules.is_on && has_password && may
    };
    let mut others = users.iter().filter(|user| !names.contains(&user.name.as_bytes()));
    rules.is_some_and(|rules| is_door(names[0], rules))
        || others.any(|user| is_door(user.name.as_bytes(), &user.rules))
}

/// What is to become of a user: `None` leaves it, `Some(None)` removes it. Else the text of the error reply.
type Decision = Result<Option<Option<Rules>>, Vec<u8>>;

/// As [`propose`], and takes it back if another change at the same moment took the other door away. In a task of its own:
/// that change may close this connection.
async fn change(
    node: &Arc<Node>,
    name: &str,
    decide: impl Fn(Option<&User>) -> Decision + Send + Sync + 'static,
) -> Result<bool, Vec<u8>> {
    let (node, name) = (Arc::clone(node), name.to_owned());
    let task = tokio::spawn(async move {
        let before = Mutex::new(None);
        let noting = |user: Option<&User>| {
            *lock(&before) = user.map(|user| user.rules.clone());
            decide(user)
        };
        let has_changed = propose(&node, &name, noting).await?;
        let is_locked = || !leaves_a_door(&node, &node.view().users, &[], None);
        if has_changed
            && is_locked()
            && propose(&node, &name, |_| Ok(is_locked().then(|| lock(&before).clone()))).await?
        {
            return Err(NO_DOOR.into());
        }
        // What is pushed behind the answer is not taken by the old rules.
        node.clients.have_left().await;
        Ok(has_changed)
    });
    task.await.unwrap_or_else(|_| Err("UNKNOWN this node stops; ACL LIST tells what was changed".into()))
}

/// Proposes what `decide` makes of a user. True if it was changed.
async fn propose(
    node: &Arc<Node>,
    name: &str,
    decide: impl Fn(Option<&User>) -> Decision,
) -> Result<bool, Vec<u8>> {
    let change = move || -> Result<Option<MapChange>, Vec<u8>> {
        let users = Arc::clone(&node.view().users);
        let user = users.get(name);
        let Some(rules) = decide(user.map(Arc::as_ref))? else { return Ok(None) };
        if !leaves_a_door(node, &users, &[name.as_bytes()], rules.as_ref()) {
            return Err(NO_DOOR.into());
        }
        let seen = user.map_or(Epoch(0), |user| user.since);
        let rules = rules.map(|rules| rules.to_string());
        Ok(Some(MapChange::SetUser { name: name.to_owned(), seen, rules }))
    };
    alone::agree(node, "ACL LIST", change).await
}
