//! Whether nodes may be stopped.
//!
//! For: `KORUM SAFE-TO-STOP`: yes or no, and why. Pure: a map, who votes, and who is to be stopped.
//! Not here: finding out who reaches whom (`cluster::seek`), stopping (`server`), moving data away first (`KORUM DRAIN`).

use std::collections::BTreeSet;
use std::fmt::Write;

use korum_protocol::id::NodeId;
use korum_protocol::map::View;

use super::status::short_id;
use crate::cluster::seek::Miss;

/// Why nodes must not be stopped now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Risk {
    /// Nobody would be left.
    NobodyLeft,
    /// Partitions whose only copies are on these nodes: their keys would be lost.
    OnlyCopies {
        /// How many.
        partitions: usize,
    },
    /// Too few voters would be left to agree on who takes over.
    NoQuorum {
        /// Voters that are up and stay.
        left: usize,
        /// All voters.
        voters: usize,
    },
    /// No leader answers this node, so its map may be old.
    CannotTell,
    /// A node that stays is not reached by another one that stays, or by the one that asks them.
    Unreached(Miss),
}

/// The nodes that are up and not among `nodes`.
#[must_use]
pub fn staying(view: &View, nodes: &[NodeId]) -> Vec<NodeId> {
    view.map.nodes.keys().copied().filter(|id| stays(view, nodes, id)).collect()
}

fn stays(view: &View, nodes: &[NodeId], id: &NodeId) -> bool {
    !nodes.contains(id) && view.map.is_up(*id)
}

/// What speaks against stopping all of `nodes` at the same time; nothing: they may be stopped.
///
/// A node that is down already counts as stopped. `electorates` are Raft's voters, and while they change, those
/// before and those after; `is_present`: the map is known to be the one in force.
#[must_use]
pub fn risks(view: &View, electorates: &[BTreeSet<NodeId>], nodes: &[NodeId], is_present: bool) -> Vec<Risk> {
    let is_up = |id: &NodeId| view.map.is_up(*id);
    let stays = |id: &NodeId| stays(view, nodes, id);
    let mut risks = Vec::new();
    if !is_present {
        risks.push(Risk::CannotTell);
    }
    if !view.map.nodes.keys().any(stays) {
        risks.push(Risk::NobodyLeft);
        return risks;
    }
    let dies = |holders: &[NodeId]| holders.iter().any(is_up) && !holders.iter().any(stays);
    let partitions = view.table.rows.iter().filter(|row| dies(&row.holders)).count();
    if partitions > 0 {
        risks.push(Risk::OnlyCopies { partitions });
    }
    risks.extend(electorates.iter().find_map(|voters| {
        let left = voters.iter().filter(|id| stays(id)).count();
        let changes_agreement = nodes.iter().any(|id| voters.contains(id) && is_up(id));
        (changes_agreement && left * 2 <= voters.len())
            .then_some(Risk::NoQuorum { left, voters: voters.len() })
    }));
    risks
}

/// The answer: its first word is `yes` or `no`; then a line for each reason.
#[must_use]
pub fn text(nodes: &[NodeId], risks: &[Risk]) -> String {
    let names: Vec<String> = nodes.iter().map(|&id| short_id(id)).collect();
    let names = names.join(", ");
    if risks.is_empty() {
        return format!("yes: {names} may be stopped; nothing is lost and others serve at once\n");
    }
    let mut text = format!("no: {names} must keep running for now\n");
    for risk in risks {
        let _ = match risk {
            Risk::NobodyLeft => writeln!(
                text,
                "  no other node is up: nobody would answer, and keys that are not saved (save-on-stop) would be gone"
            ),
            Risk::OnlyCopies { partitions } => writeln!(
                text,
                "  {partitions} partitions have no other copy; wait until KORUM STATUS shows none moving or waiting, or raise KORUM REPLICATION"
            ),
            Risk::NoQuorum { left, voters } => writeln!(
                text,
                "  {left} of {voters} voters would be left, and more than half are needed; wait for nodes that are down, or KORUM DRAIN it"
            ),
            Risk::CannotTell => {
                writeln!(
                    text,
                    "  the node that was asked hears no leader, so it cannot tell; ask another one"
                )
            }
            Risk::Unreached(Miss { source, target }) if nodes.contains(source) => writeln!(
                text,
                "  the node that was asked does not reach {}, so it cannot tell; ask another one",
                short_id(*target)
            ),
            Risk::Unreached(Miss { source, target }) => writeln!(
                text,
                "  {} does not reach {}, so those that stay might not agree on who takes over; see that it runs, or mend that link",
                short_id(*source),
                short_id(*target)
            ),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::test_maps::{after, caught_up, grown, join, single, split};

    fn ids(numbers: &[u64]) -> Vec<NodeId> {
        numbers.iter().map(|&number| NodeId(number)).collect()
    }

    fn ask(view: &View, voters: &[u64], nodes: &[u64]) -> Vec<Risk> {
        risks(view, &[ids(voters).into_iter().collect()], &ids(nodes), true)
    }

    #[test]
    fn any_one_of_three_may_be_stopped_and_no_two() {
        let two = caught_up(&after(&single(64), &join(2)));
        let three = caught_up(&after(&two, &join(3)));
        for node in 1..=3 {
            assert_eq!(ask(&three, &[1, 2, 3], &[node]), []);
        }
        let both = ask(&three, &[1, 2, 3], &[1, 3]);
        assert!(
            matches!(both[..], [Risk::OnlyCopies { .. }, Risk::NoQuorum { left: 1, voters: 3 }]),
            "{both:?}"
        );
        assert_eq!(ask(&three, &[1, 2, 3], &[1, 2, 3]), [Risk::NobodyLeft]);
    }

    #[test]
    fn the_only_voter_of_two_must_stay_and_the_other_may_go() {
        let view = split(64);
        assert_eq!(ask(&view, &[1], &[1]), [Risk::NoQuorum { left: 0, voters: 1 }]);
        assert_eq!(ask(&view, &[1], &[2]), []);
        assert_eq!(ask(&single(64), &[1], &[1]), [Risk::NobodyLeft]);
    }

    #[test]
    fn while_one_voter_becomes_three_the_first_must_stay() {
        let three = caught_up(&after(&split(64), &join(3)));
        let changing = [ids(&[1]), ids(&[1, 2, 3])].map(BTreeSet::from_iter);
        assert_eq!(risks(&three, &changing, &ids(&[1]), true), [Risk::NoQuorum { left: 0, voters: 1 }]);
        assert_eq!(risks(&three, &changing, &ids(&[2]), true), []);
    }

    #[test]
    fn while_a_copy_is_missing_the_last_one_is_kept() {
        let joined = after(&single(64), &join(2));
        assert_eq!(ask(&joined, &[1, 2], &[2]), [Risk::NoQuorum { left: 1, voters: 2 }]);
        assert!(ask(&joined, &[2], &[1]).contains(&Risk::OnlyCopies { partitions: 64 }));
    }

    #[test]
    fn a_node_that_is_down_changes_nothing_and_its_vote_is_missed() {
        let view = grown(64);
        let down = view.map.nodes.iter().find(|(_, record)| !record.is_up()).map(|(id, _)| id.0).unwrap();
        assert_eq!(ask(&view, &[1, 2, 3], &[down]), []);
        let up: Vec<u64> = (1..=3).filter(|&id| id != down).collect();
        let risks = ask(&view, &[1, 2, 3], &up[..1]);
        assert!(risks.contains(&Risk::NoQuorum { left: 1, voters: 3 }), "{risks:?}");
    }

    #[test]
    fn a_map_that_may_be_old_gives_no_yes() {
        let voters = [BTreeSet::from([NodeId(1)])];
        assert_eq!(risks(&split(64), &voters, &ids(&[2]), false), [Risk::CannotTell]);
    }

    #[test]
    fn the_answer_begins_with_yes_or_no() {
        assert!(text(&ids(&[1]), &[]).starts_with("yes: 0000"));
        let no = text(&ids(&[1, 2]), &[Risk::OnlyCopies { partitions: 7 }, Risk::CannotTell]);
        assert!(no.starts_with("no: ") && no.lines().count() == 3, "{no}");
        let missed = [Risk::Unreached(Miss { source: NodeId(2), target: NodeId(3) })];
        assert!(text(&ids(&[1]), &missed).contains("mend that link"));
        assert!(text(&ids(&[2]), &missed).contains("ask another one"));
    }
}
