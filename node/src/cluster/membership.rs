//! Who belongs, and who votes.
//!
//! For: the Raft leader's next step: admitting, choosing voters, forgetting. Pure: map and what was seen, to one step.
//! Not here: carrying a step out (`coordinator`), liveness.
//! Rules: 1, 3 or 5 voters; present ones stay; a voter that leaves or was down for a while is replaced, one at a time,
//! and only by a node that is up; the number of voters shrinks only when voters have left the cluster: one that leaves
//! and still holds data votes on until it has handed them over, or its last days would hang on a single voter.
//! No step leads to voters whose majority depends on a node that this leader has yet to hear.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::{ClusterMap, Liveness, Membership};

use super::handed_over::run_of;
use korum_raft::Voters;

/// One step; the next is computed from what it led to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// All nodes speak this version of the peer protocol: from now on nobody speaks an older one.
    SetVersion(u8),
    /// Raft does not know a node of the map yet.
    AddLearner(NodeId),
    /// A joining node was heard: it takes its indices.
    Admit {
        /// Who.
        node: NodeId,
        /// Which run of it was heard.
        incarnation: Incarnation,
    },
    /// Other nodes should vote.
    SetVoters(BTreeSet<NodeId>),
    /// A leaving node holds nothing any more.
    Forget(NodeId),
    /// Raft still knows a node that is not in the map.
    Remove(NodeId),
}

impl Step {
    /// Is a node without a vote afterwards, or without its place?
    #[must_use]
    pub fn dismisses(&self, node: NodeId) -> bool {
        match self {
            Self::SetVoters(voters) => !voters.contains(&node),
            Self::Forget(who) | Self::Remove(who) => *who == node,
            Self::SetVersion(_) | Self::AddLearner(_) | Self::Admit { .. } => false,
        }
    }
}

/// What the leader knows besides the map.
pub struct Situation<'a> {
    /// The leader itself.
    pub me: NodeId,
    /// What was agreed.
    pub map: &'a ClusterMap,
    /// Whether a node holds any partition.
    pub holds: &'a dyn Fn(NodeId) -> bool,
    /// Whether it holds one that no other living node does.
    pub holds_alone: &'a dyn Fn(NodeId) -> bool,
    /// Whether a heartbeat of this run arrived at this leader, from a map of this epoch or a later one.
    pub heard: &'a dyn Fn(NodeId, Incarnation, Epoch) -> bool,
    /// The version of the peer protocol that this run speaks, if that is known.
    pub spoken: &'a dyn Fn(NodeId, Incarnation) -> Option<u8>,
    /// How long a node has been down.
    pub down_for: &'a dyn Fn(NodeId) -> Duration,
    /// Raft's members.
    pub raft: &'a Voters,
    /// Nodes whose join is under way: Raft may know them before the map does.
    pub joining: &'a BTreeSet<NodeId>,
    /// A voter that is down for so long is replaced.
    pub voter_replace_after: Duration,
}

/// The next step, or none when all is as it should be.
#[must_use]
pub fn next_step(situation: &Situation<'_>) -> Option<Step> {
    let Situation { map, raft, .. } = situation;
    let spoken = map.nodes.iter().map(|(node, record)| (situation.spoken)(*node, record.incarnation));
    // A node of an earlier release must not join meanwhile: it could not read what follows.
    if let Some(version) = spoken.min().flatten()
        && version > map.version()
        && situation.joining.is_empty()
    {
        return Some(Step::SetVersion(version));
    }
    let in_raft = |node: &NodeId| raft.voters.contains(node) || raft.learners.contains(node);
    if let Some((&node, record)) = map.nodes.iter().find(|(node, record)| {
        record.membership == Membership::Joining
            && record.is_up()
            && (situation.heard)(**node, record.incarnation, map.membership_epoch)
    }) {
        return Some(Step::Admit { node, incarnation: record.incarnation });
    }
    if let Some(node) = map.nodes.keys().find(|node| !in_raft(node)) {
        return Some(Step::AddLearner(*node));
    }
    let voters = choose_voters(situation);
    if voters != raft.voters {
        let next = one_less(situation, voters);
        return (!hangs_on_unheard(situation, &next)).then_some(Step::SetVoters(next));
    }
    let leaving = map.nodes.iter().find(|(node, record)| {
        let has_given_up = record.membership == Membership::Joining
            && !record.is_up()
            && (situation.down_for)(**node) >= situation.voter_replace_after;
        let is_leaving = record.membership == Membership::Leaving || has_given_up;
        is_leaving && map.nodes.len() > 1 && !(situation.holds)(**node)
    });
    if let Some((node, _)) = leaving
        && !raft.voters.contains(node)
    {
        return Some(Step::Forget(*node));
    }
    let stray =
        raft.learners.iter().find(|node| !map.nodes.contains_key(node) && !situation.joining.contains(node));
    stray.map(|node| Step::Remove(*node))
}

/// A goal that takes away at most one voter: first one that is down and no member any more, for it never comes back,
/// then another one that is down, then one that leaves, then one that stays. Each set on the way must have a quorum of
/// living nodes, also a moment later: a leader that leaves may be about to stop, so it goes before the others that do.
fn one_less(situation: &Situation<'_>, goal: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let Situation { me, map, raft, .. } = situation;
    let lives = |node: &NodeId| node == me || map.is_up(*node);
    let first = raft
        .voters
        .difference(&goal)
        .copied()
        .min_by_key(|node| (lives(node), belongs(map, node), node != me, *node));
    let mut next: BTreeSet<NodeId> = raft.voters.union(&goal).copied().collect();
    if let Some(first) = first {
        next.remove(&first);
    }
    next
}

/// Would these voters need one for a majority that is up only by the map? It may have ended with the last leader, and a change
/// to them could neither be agreed nor taken back. Soon it is heard, or marked down.
fn hangs_on_unheard(situation: &Situation<'_>, voters: &BTreeSet<NodeId>) -> bool {
    let Situation { me, map, .. } = situation;
    let is_heard =
        |node: &&NodeId| *node == me || (situation.heard)(**node, run_of(map, **node).1, Epoch::default());
    let up = || voters.iter().filter(|node| *node == me || map.is_up(**node));
    let heard = up().filter(is_heard).count();
    heard < up().count() && 2 * heard <= voters.len()
}

/// How many of so many members vote.
#[must_use]
pub fn voters_for(members: usize) -> usize {
    match members {
        0..3 => 1,
        3..5 => 3,
        _ => 5,
    }
}

fn choose_voters(situation: &Situation<'_>) -> BTreeSet<NodeId> {
    let Situation { me, map, raft, .. } = situation;
    let belongs = |node: &NodeId| belongs(map, node);
    let is_lost =
        |node: &NodeId| !map.is_up(*node) && (situation.down_for)(*node) >= situation.voter_replace_after;
    let is_excluded = |node: &NodeId| {
        map.nodes.get(node).is_some_and(|record| record.liveness == Liveness::Down { excluded: true })
    };
    let stays = |node: &NodeId| {
        let is_there = !is_lost(node) && !is_excluded(node);
        belongs(node) || raft.voters.contains(node) && is_there && (situation.holds)(*node)
    };
    let wanted = voters_for(map.nodes.keys().filter(|node| stays(node)).count());
    let mut chosen: BTreeSet<NodeId> = raft.voters.iter().copied().filter(stays).collect();
    let mut candidates: BTreeSet<NodeId> = map
        .nodes
        .iter()
        .filter(|(node, record)| {
            belongs(node)
                && map.is_up(**node)
                && !chosen.contains(node)
                && (situation.heard)(**node, record.incarnation, map.membership_epoch)
        })
        .map(|(node, _)| *node)
        .collect();
    // One voter that has been away for long, or leaves, gives its place to a node that is there.
    let away = chosen.iter().find(|node| *node != me && is_lost(node));
    // Not the only one while it has only copies: the loss of an empty newcomer would put them out of reach for ever.
    let may_leave = |node: &&NodeId| !belongs(node) && (wanted > 1 || !(situation.holds_alone)(**node));
    let away = away.or_else(|| chosen.iter().find(may_leave)).copied();
    if let Some(away) = away
        && !candidates.is_empty()
        && chosen.len() >= wanted
    {
        chosen.remove(&away);
    }
    while chosen.len() < wanted {
        let Some(next) = most_apart(map, &chosen, &candidates) else { break };
        candidates.remove(&next);
        chosen.insert(next);
    }
    // An even number has no use for the last one; more than wanted happens when voters have left.
    while chosen.len() > wanted || chosen.len().is_multiple_of(2) {
        let Some(last) = least_needed(map, &chosen, &raft.voters, *me) else { break };
        chosen.remove(&last);
    }
    if chosen.is_empty() {
        // All are leaving, and vote on; but not those who have left.
        chosen = raft.voters.iter().copied().filter(|node| map.nodes.contains_key(node)).collect();
    }
    if chosen.is_empty() {
        return raft.voters.clone();
    }
    chosen
}

fn belongs(map: &ClusterMap, node: &NodeId) -> bool {
    map.nodes.get(node).is_some_and(|record| record.membership == Membership::Member)
}

/// The candidate whose zone has the fewest voters; the smallest id among equals.
fn most_apart(map: &ClusterMap, chosen: &BTreeSet<NodeId>, candidates: &BTreeSet<NodeId>) -> Option<NodeId> {
    let crowd = crowds(map, chosen);
    candidates.iter().copied().min_by_key(|node| (crowd.get(zone(map, *node)).copied().unwrap_or(0), *node))
}

/// The voter to do without: one that does not vote yet, else one that leaves, is down, or is of the fullest zone;
/// the leader only if it leaves, and all others are up and stay.
fn least_needed(
    map: &ClusterMap,
    chosen: &BTreeSet<NodeId>,
    present: &BTreeSet<NodeId>,
    me: NodeId,
) -> Option<NodeId> {
    let crowd = crowds(map, chosen);
    let may_go = chosen
        .iter()
        .all(|node| if *node == me { !belongs(map, node) } else { belongs(map, node) && map.is_up(*node) });
    chosen.iter().copied().filter(|node| *node != me || may_go).max_by_key(|node| {
        let crowd = crowd.get(zone(map, *node)).copied().unwrap_or(0);
        (!present.contains(node), !belongs(map, node), !map.is_up(*node), crowd, *node)
    })
}

fn crowds<'a>(map: &'a ClusterMap, chosen: &BTreeSet<NodeId>) -> BTreeMap<&'a str, usize> {
    let mut crowds = BTreeMap::new();
    for node in chosen {
        *crowds.entry(zone(map, *node)).or_default() += 1;
    }
    crowds
}

fn zone(map: &ClusterMap, node: NodeId) -> &str {
    map.nodes.get(&node).map_or("", |record| record.zone.as_str())
}

#[cfg(test)]
mod tests;
