//! How the cluster is, as this node sees it.
//!
//! For: `KORUM STATUS`, for people and as JSON, and the Korum section of `INFO`.
//! Not here: single keys (`explain`), what would happen (`forecast`).

use std::collections::{BTreeSet, HashMap};
use std::fmt::Write;
use std::time::Duration;

use korum_protocol::id::NodeId;
use korum_protocol::map::apply::REST_SINCE;
use korum_protocol::map::{Liveness, Membership, NodeRecord, Row, View};

use super::json::{Object, list};
use super::stop;
use crate::cluster::membership::voters_for;
use crate::config::HostPort;

/// What a node knows of itself beside the map. The caller fills it in.
#[derive(Clone, Debug, Default)]
pub struct NodeState {
    /// This node.
    pub me: NodeId,
    /// Where its peer port is reached now, as `host:port`: the map may know an earlier one.
    pub peer_address: String,
    /// How long its lease still lasts; `None` without a valid one.
    pub lease_left: Option<Duration>,
    /// Raft's term.
    pub term: u64,
    /// Raft's leader, if known.
    pub leader: Option<NodeId>,
    /// Raft's voters; while they change, those before and those after.
    pub electorates: Vec<BTreeSet<NodeId>>,
    /// Nodes to which this one has a connection.
    pub linked: BTreeSet<NodeId>,
    /// Effects sent to replicas that are not acknowledged yet, the worst of all partitions.
    pub lag_effects: u64,
    /// Partitions that this node streams to others now.
    pub streaming: usize,
    /// Keys and bytes streamed since the node started, or its counters were reset.
    pub streamed_keys: u64,
    /// The same in bytes.
    pub streamed_bytes: u64,
    /// Bytes of the last second.
    pub streaming_bytes_per_second: u64,
}

impl NodeState {
    /// All whose votes count.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.electorates.iter().flatten().copied().collect()
    }

    /// How many of the nodes that are up, and stay, have yet to be given a vote.
    fn voters_missing(&self, view: &View) -> usize {
        let members = view.map.nodes.values().filter(|it| it.is_up() && it.membership != Membership::Leaving);
        let voting = self.electorates.iter().map(BTreeSet::len).min().unwrap_or(0);
        voters_for(members.count()).saturating_sub(voting)
    }

    /// Does this node reach that one, as far as it knows?
    fn reaches(&self, node: NodeId) -> bool {
        node == self.me || self.linked.contains(&node)
    }
}

/// Partitions, counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Of which this node is primary.
    pub primary: usize,
    /// Of which this node holds a copy.
    pub holder: usize,
    /// Which some node that is up should hold and does not hold yet, or holds and should not.
    pub moving: usize,
    /// Which only nodes that are down are missing from.
    pub waiting: usize,
    /// Which nobody serves.
    pub lost: usize,
    /// Those of them whose only copy is with a node that was stopped, or that the leader does not reach.
    pub resting: usize,
    /// With fewer copies than wanted (or than there are nodes that may hold one).
    pub short: usize,
}

/// Counts the partitions of a view, for the node `me`.
#[must_use]
pub fn count(view: &View, me: NodeId) -> Counts {
    let eligible = view.map.nodes.values().filter(|node| node.is_eligible()).count();
    let wanted = usize::from(view.map.replication).min(eligible);
    let mut counts = Counts::default();
    for row in view.table.rows.iter() {
        // Nearly all are where they belong.
        let is_astray = row.holders != row.replica_set;
        let (is_moving, misses) =
            (is_astray && is_moving(view, row), is_astray && missing(row).next().is_some());
        counts.primary += usize::from(row.primary == Some(me));
        counts.holder += usize::from(row.holders.contains(&me));
        counts.moving += usize::from(is_moving);
        counts.waiting += usize::from(!is_moving && misses);
        counts.lost += usize::from(row.primary.is_none());
        counts.resting += usize::from(row.primary.is_none() && !row.holders.is_empty());
        counts.short += usize::from(row.holders.len() < wanted);
    }
    counts
}

fn missing(row: &Row) -> impl Iterator<Item = &NodeId> {
    row.replica_set.iter().filter(|node| !row.holders.contains(node))
}

/// Should some node that is up hold it and does not yet, or holds it and should not?
#[must_use]
pub fn is_moving(view: &View, row: &Row) -> bool {
    if row.primary.is_none() {
        // Nobody could send it.
        return false;
    }
    let is_coming = missing(row).any(|node| view.map.is_up(*node));
    let has_surplus = row.holders.iter().any(|node| !row.replica_set.contains(node));
    is_coming || has_surplus && missing(row).next().is_none()
}

/// One word for the state of a node.
#[must_use]
pub fn node_word(record: &NodeRecord) -> &'static str {
    match (record.liveness, record.membership) {
        (Liveness::Down { excluded: true }, _) => "gone",
        (Liveness::Down { excluded: false }, _) => "down",
        (Liveness::Up, Membership::Joining) => "joining",
        (Liveness::Up, Membership::Leaving) => "leaving",
        (Liveness::Up, Membership::Member) => "up",
    }
}

fn membership_word(record: &NodeRecord) -> &'static str {
    match record.membership {
        Membership::Joining => "joining",
        Membership::Member => "member",
        Membership::Leaving => "leaving",
    }
}

/// The first digits of an id, enough to tell nodes apart and to name one in a command.
#[must_use]
pub fn short_id(node: NodeId) -> String {
    let mut text = node.to_string();
    text.truncate(12);
    text
}

/// Where a node's clients connect.
#[must_use]
pub fn client_address(record: &NodeRecord) -> String {
    HostPort { host: record.addresses.host.clone(), port: record.addresses.known_by() }.to_string()
}

/// How many partitions each node is primary of, and holds.
fn shares(view: &View) -> HashMap<NodeId, (usize, usize)> {
    let mut shares: HashMap<NodeId, (usize, usize)> = HashMap::new();
    for row in view.table.rows.iter() {
        for &holder in &row.holders {
            shares.entry(holder).or_default().1 += 1;
        }
        if let Some(primary) = row.primary {
            shares.entry(primary).or_default().0 += 1;
        }
    }
    shares
}

/// The answer to "may I stop a node now?".
#[must_use]
pub fn verdict(view: &View, state: &NodeState, counts: &Counts) -> String {
    let up = view.map.nodes.values().filter(|node| node.is_up()).count();
    match (state.lease_left, counts.lost, counts.short, counts.moving) {
        (None, ..) => {
            let voters = state.voters();
            let silent = voters.iter().filter(|&&voter| !state.reaches(voter)).count();
            if silent * 2 >= voters.len().max(1) {
                format!(
                    "NOT SERVING: {silent} of {} voters do not answer here; start them again, with --join if their \
                     addresses have changed, or, if they are lost for ever, see KORUM REFORM-QUORUM",
                    voters.len()
                )
            } else {
                "NOT SERVING: this node holds no lease (no leader, or cut off from it)".to_owned()
            }
        }
        (_, lost @ 1.., ..) if lost == counts.resting => {
            format!(
                "DEGRADED: {lost} partitions wait for nodes that were stopped, or that the leader does not reach; bring \
                 these back, or KORUM FORGET them, which loses those"
            )
        }
        (_, 1.., ..) => format!("DEGRADED: {} partitions are lost", counts.lost),
        (_, _, 1.., _) => {
            format!("AT RISK: {} partitions have too few copies; do not stop another node", counts.short)
        }
        (_, _, _, 1..) => format!("ok, and {} partitions are moving", counts.moving),
        _ if view.map.replication < 2 || up < 2 => {
            "ok, with one copy of everything: nothing survives the loss of its node".to_owned()
        }
        _ if !any_may_be_stopped(view, state) => {
            "ok, with every copy in place; ask KORUM SAFE-TO-STOP before you stop a node".to_owned()
        }
        _ => "ok: any one node may be stopped".to_owned(),
    }
}

fn any_may_be_stopped(view: &View, state: &NodeState) -> bool {
    let may_be_stopped = |&node: &NodeId| stop::risks(view, &state.electorates, &[node], true).is_empty();
    stop::staying(view, &[]).into_iter().all(|node| state.reaches(node))
        && view.map.nodes.keys().all(may_be_stopped)
}

/// The text for people.
#[must_use]
pub fn text(view: &View, state: &NodeState) -> String {
    let map = &view.map;
    let counts = count(view, state.me);
    let mut text = String::new();
    let _ = writeln!(text, "Korum {}, cluster {:016x}", env!("CARGO_PKG_VERSION"), map.cluster_id.0);
    let _ = writeln!(text, "state       {}", verdict(view, state, &counts));
    let leader = state.leader.and_then(|id| Some((id, map.nodes.get(&id)?)));
    let leader = leader.map_or_else(
        || "unknown".to_owned(),
        |(id, record)| format!("{} at {}", short_id(id), client_address(record)),
    );
    let lease =
        state.lease_left.map_or_else(|| "none".to_owned(), |left| format!("{} ms left", left.as_millis()));
    let _ = writeln!(
        text,
        "agreement   epoch {}, term {}, leader {leader}, lease {lease}",
        map.epoch, state.term
    );
    let _ = writeln!(
        text,
        "partitions  {} with {} copies each: {} moving, {} wait for a node that is down, {} lost ({} since creation)",
        map.partitions,
        map.replication,
        counts.moving,
        counts.waiting,
        counts.lost - counts.resting,
        map.lost_total
    );
    if state.streaming > 0 || counts.moving > 0 {
        let _ = writeln!(
            text,
            "streaming   {} partitions from here, {} bytes per second; {} keys and {} bytes since start",
            state.streaming, state.streaming_bytes_per_second, state.streamed_keys, state.streamed_bytes
        );
    }
    let rows: Vec<[String; 7]> = node_rows(view, state);
    let head = ["node", "address", "zone", "weight", "state", "primary", "copies"].map(str::to_owned);
    table(&mut text, &head, &rows);
    if map.version() < REST_SINCE {
        text.push_str(
            "Not all nodes have been seen with this release: a stop of all of them would lose the data.\n",
        );
    }
    text.push_str("(* this node; KORUM HELP lists what can be asked)\n");
    text
}

fn node_rows(view: &View, state: &NodeState) -> Vec<[String; 7]> {
    let shares = shares(view);
    let nodes = view.map.nodes.iter().map(|(&id, record)| {
        let (primary, holder) = shares.get(&id).copied().unwrap_or_default();
        let mark = if id == state.me { "*" } else { "" };
        let zone = if record.zone.is_empty() { "-" } else { &record.zone };
        [
            format!("{}{mark}", short_id(id)),
            client_address(record),
            zone.to_owned(),
            record.weight.to_string(),
            // Who is up is agreed, which takes a majority.
            node_word(record).to_owned()
                + if record.is_up() && !state.reaches(id) { ", no answer" } else { "" },
            primary.to_string(),
            holder.to_string(),
        ]
    });
    nodes.collect()
}

/// Writes rows in columns.
pub fn table<const N: usize>(text: &mut String, head: &[String; N], rows: &[[String; N]]) {
    let all = || std::iter::once(head).chain(rows);
    let widths: Vec<usize> =
        (0..N).map(|at| all().map(|row| row[at].chars().count()).max().unwrap_or(0)).collect();
    for row in all() {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:<width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
}

/// The text for machines.
#[must_use]
pub fn json(view: &View, state: &NodeState) -> String {
    let map = &view.map;
    let counts = count(view, state.me);
    let shares = shares(view);
    let (voters, voters_missing) = (state.voters(), state.voters_missing(view));
    let nodes = map.nodes.iter().map(|(&id, record)| {
        let (primary, holder) = shares.get(&id).copied().unwrap_or_default();
        Object::new()
            .text("id", id)
            .text("host", &record.addresses.host)
            .raw("client_port", record.addresses.known_by())
            .raw("cluster_port", record.addresses.cluster)
            .raw("peer_port", record.addresses.peer)
            .raw("client_tls_port", record.addresses.client_tls)
            .raw("cluster_tls_port", record.addresses.cluster_tls)
            .text("zone", &record.zone)
            .raw("weight", record.weight)
            .raw("incarnation", record.incarnation)
            .text("state", node_word(record))
            .text("liveness", if record.is_up() { "up" } else { "down" })
            .text("membership", membership_word(record))
            .raw("primary", primary)
            .raw("copies", holder)
            .raw("voter", voters.contains(&id))
            .raw("linked", state.reaches(id))
            .end()
    });
    let leader = state.leader.map(|leader| leader.to_string()).unwrap_or_default();
    let ok = state.lease_left.is_some() && counts.lost == 0;
    // Nothing moves to a node before it is admitted.
    let has_newcomer = map.nodes.values().any(|node| node.is_up() && node.membership == Membership::Joining);
    Object::new()
        .text("version", env!("CARGO_PKG_VERSION"))
        .text("cluster_id", format!("{:016x}", map.cluster_id.0))
        .text("me", state.me)
        .text("state", verdict(view, state, &counts))
        .raw("ok", ok)
        .raw("ready", ok && counts.short == 0 && counts.moving == 0 && voters_missing == 0 && !has_newcomer)
        .raw("epoch", map.epoch)
        .raw("membership_epoch", map.membership_epoch)
        .raw("term", state.term)
        .raw("peer_protocol", map.version())
        .text("leader", leader)
        .raw("voters", voters.len())
        .raw("voters_missing", voters_missing)
        .raw("lease_left_ms", state.lease_left.map_or(-1, |left| left.as_millis() as i64))
        .raw("partitions", map.partitions)
        .raw("replication", map.replication)
        .raw("moving", counts.moving)
        .raw("waiting", counts.waiting)
        .raw("short", counts.short)
        .raw("lost", counts.lost - counts.resting)
        .raw("resting", counts.resting)
        .raw("lost_total", map.lost_total)
        .raw("lag_effects", state.lag_effects)
        .raw("streaming", state.streaming)
        .raw("streamed_keys", state.streamed_keys)
        .raw("streamed_bytes", state.streamed_bytes)
        .raw("streaming_bytes_per_second", state.streaming_bytes_per_second)
        .raw("nodes", list(nodes))
        .end()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::test_maps::{after, caught_up, grown, join, single, split};

    fn state() -> NodeState {
        NodeState {
            me: NodeId(1),
            lease_left: Some(Duration::from_millis(612)),
            term: 3,
            electorates: vec![[1, 2, 3].map(NodeId).into()],
            ..NodeState::default()
        }
    }

    #[test]
    fn a_lone_node_says_that_nothing_survives_it() {
        let view = single(64);
        assert_eq!(count(&view, NodeId(1)), Counts { primary: 64, holder: 64, ..Counts::default() });
        let text = text(&view, &state());
        assert!(text.contains("state       ok, with one copy of everything"), "{text}");
    }

    #[test]
    fn a_joining_node_makes_partitions_move_and_then_is_settled() {
        let moving = after(&single(64), &join(2));
        assert_eq!(count(&moving, NodeId(1)).moving, 64);
        assert!(text(&moving, &state()).contains("AT RISK: 64 partitions"), "{}", text(&moving, &state()));
        let settled = caught_up(&moving);
        assert_eq!(count(&settled, NodeId(1)).moving, 0);
        let only_voter =
            NodeState { electorates: vec![[NodeId(1)].into()], linked: [NodeId(2)].into(), ..state() };
        assert!(text(&settled, &only_voter).contains("ask KORUM SAFE-TO-STOP"));
        let three = caught_up(&after(&settled, &join(3)));
        let linked =
            |ids: &[u64]| NodeState { linked: ids.iter().map(|&id| NodeId(id)).collect(), ..state() };
        assert!(text(&three, &linked(&[2, 3])).contains("ok: any one node may be stopped"));
        assert!(text(&three, &linked(&[2])).contains("ask KORUM SAFE-TO-STOP"));
    }

    #[test]
    fn three_nodes_are_ready_only_when_each_can_be_outvoted() {
        let three = caught_up(&after(&split(64), &join(3)));
        let (first, all) = (BTreeSet::from([NodeId(1)]), BTreeSet::from([1, 2, 3].map(NodeId)));
        let is_ready =
            |electorates| json(&three, &NodeState { electorates, ..state() }).contains("\"ready\":true");
        assert!(!is_ready(vec![first.clone()]));
        assert!(!is_ready(vec![first, all.clone()]), "the first is needed until the change is over");
        assert!(is_ready(vec![all]));
    }

    #[test]
    fn a_cluster_is_not_ready_while_a_node_waits_to_be_admitted() {
        let is_ready = |view| json(&view, &state()).contains("\"ready\":true");
        assert!(is_ready(single(64)) && !is_ready(after(&single(64), &join(2)[..1])));
    }

    #[test]
    fn a_node_that_is_down_is_waited_for() {
        let counts = count(&grown(64), NodeId(1));
        assert!(counts.waiting > 0 && counts.lost == 0 && counts.short == counts.waiting, "{counts:?}");
    }

    #[test]
    fn without_a_lease_it_says_so() {
        let state = NodeState { lease_left: None, ..state() };
        assert!(text(&split(64), &state).contains("NOT SERVING"));
        assert!(json(&split(64), &state).contains("\"ok\":false"));
        let told = text(&grown(64), &state);
        assert!(told.contains("NOT SERVING: 2 of 3 voters do not answer here"), "{told}");
        assert!(told.contains("up, no answer"), "{told}");
    }

    #[test]
    fn table_lists_all_nodes_in_columns() {
        let text = text(&split(64), &NodeState { linked: [NodeId(2)].into(), ..state() });
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[4], "node           address         zone  weight  state  primary  copies", "{text}");
        assert!(lines[5].starts_with("000000000000*  127.0.0.1:7001  -     1       up     "), "{text}");
        assert!(lines[5].ends_with("  64"), "{text}");
    }

    #[test]
    fn json_has_what_scripts_wait_for() {
        let state = NodeState { linked: [2, 3].map(NodeId).into(), ..state() };
        let json = json(&caught_up(&after(&split(64), &join(3))), &state);
        assert!(json.starts_with('{') && json.ends_with("]}"), "{json}");
        assert!(
            json.contains(
                "\"state\":\"ok: any one node may be stopped\",\"ok\":true,\"ready\":true,\"epoch\":"
            ),
            "{json}"
        );
        assert!(json.contains("\"state\":\"up\",\"liveness\":\"up\",\"membership\":\"member\""), "{json}");
    }
}
