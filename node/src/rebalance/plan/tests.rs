//! Plans lead to where they should, safely, in any order of execution.

use korum_protocol::id::{ClusterId, Incarnation, NodeId};
use korum_protocol::map::check::check;
use korum_protocol::map::{Addresses, LossPolicy, MapChange, Registration, View};
use proptest::prelude::*;

use super::{Task, tasks};

fn registration(node: u64, weight: u8, incarnation: u64) -> Registration {
    let host = format!("node-{node}.example");
    let addresses = Addresses { host, client: 6379, cluster: 16379, peer: 26379, ..Addresses::default() };
    Registration { addresses, zone: String::new(), weight, incarnation: Incarnation(incarnation) }
}

fn join(node: u64) -> MapChange {
    MapChange::Join { node: NodeId(node), registration: registration(node, 1, 1) }
}

fn admit(node: u64) -> MapChange {
    MapChange::Admit { node: NodeId(node), incarnation: Incarnation(1) }
}

fn all_tasks(view: &View) -> Vec<Task> {
    view.map.nodes.keys().flat_map(|&me| tasks(view, me)).collect()
}

fn cutover(tasks: &[Task]) -> MapChange {
    let membership_epoch = tasks[0].membership_epoch;
    MapChange::Cutover { membership_epoch, moves: tasks.iter().map(Task::as_move).collect() }
}

fn carry_out(view: View) -> View {
    let tasks = all_tasks(&view);
    if tasks.is_empty() { view } else { view.apply(&cutover(&tasks)).unwrap() }
}

fn cluster(nodes: u64, partitions: u32, replication: u8, placement_seed: u64) -> View {
    let mut view = View::create(&MapChange::Create {
        cluster_id: ClusterId(1),
        partitions,
        replication,
        placement_seed,
        loss_policy: LossPolicy::Empty,
        node: NodeId(1),
        registration: registration(1, 1, 1),
    })
    .unwrap();
    for node in 2..=nodes {
        view = carry_out(view.apply(&join(node)).unwrap().apply(&admit(node)).unwrap());
    }
    view
}

/// A change that makes work; `pick` chooses the node.
fn disturb(view: &View, kind: u8, pick: u8) -> Option<View> {
    let ids: Vec<NodeId> = view.map.nodes.keys().copied().collect();
    let node = ids[usize::from(pick) % ids.len()];
    let incarnation = view.map.nodes[&node].incarnation;
    let next = Registration { incarnation: incarnation.next(), ..registration(node.0, 1, 0) };
    let change = match kind % 7 {
        0 => {
            let newcomer = ids.iter().max()?.0 + 1;
            return view.apply(&join(newcomer)).ok()?.apply(&admit(newcomer)).ok();
        }
        1 => MapChange::Drain { node },
        2 => MapChange::SetWeight { node, weight: pick % 5 + 1 },
        3 => MapChange::SetReplication { replication: pick % 4 + 1 },
        4 => MapChange::MarkDown { node, incarnation },
        5 => MapChange::Register { node, registration: next },
        _ => MapChange::Exclude { node, incarnation },
    };
    view.apply(&change).ok()
}

proptest! {
    #[test]
    fn tasks_lead_to_rest_in_any_order_and_never_surprise_a_primary(
        nodes in 1u64..6, replication in 1u8..4, seed: u64,
        disturbances in proptest::collection::vec((any::<u8>(), any::<u8>()), 1..6),
        order in proptest::collection::vec(any::<u32>(), 64),
    ) {
        let mut view = cluster(nodes, 64, replication, seed);
        for (kind, pick) in disturbances {
            if let Some(after) = disturb(&view, kind, pick) {
                view = after;
            }
        }
        // All tasks are planned from one map, and carried out one by one in a random order.
        let mut tasks = all_tasks(&view);
        tasks.sort_by_key(|task| order[(usize::from(task.partition) * 7 + task.target.0 as usize) % order.len()]);
        for task in &tasks {
            let before = view.row(task.partition).clone();
            let me = before.primary;
            let planned = before.era == task.era;
            let Ok(after) = view.apply(&cutover(&[*task])) else {
                // Only a change of primary, which another task of the partition brought about, makes one late.
                prop_assert!(!planned || task.already_holds);
                continue;
            };
            prop_assert_eq!(check(&after), Ok(()));
            let row = after.row(task.partition);
            prop_assert!(row.holders.contains(&task.target));
            prop_assert!(row.primary == me || task.ends_my_primacy, "a primary was replaced without a freeze");
            prop_assert!(row.holders.len() >= before.holders.len().min(row.replica_set.len()));
            view = after;
        }
        // What a new primary has still to do, it does next; then all is at rest.
        for _ in 0..8 {
            view = carry_out(view);
        }
        prop_assert_eq!(all_tasks(&view), vec![]);
        for row in view.table.rows.iter() {
            for member in row.replica_set.iter().filter(|id| view.map.nodes[id].is_up()) {
                prop_assert!(row.holders.contains(member));
            }
        }
    }

    #[test]
    fn flags_tell_what_a_single_cutover_does(nodes in 1u64..6, seed: u64, kind: u8, pick: u8) {
        let view = cluster(nodes, 64, 2, seed);
        let Some(view) = disturb(&view, kind, pick) else { return Ok(()) };
        for task in all_tasks(&view) {
            let me = view.row(task.partition).primary;
            let after = view.apply(&cutover(&[task])).unwrap();
            let primary = after.row(task.partition).primary;
            prop_assert!(primary == me || task.ends_my_primacy);
            prop_assert_eq!(view.row(task.partition).holders.contains(&task.target), task.already_holds);
        }
    }
}

#[test]
fn cluster_at_rest_has_nothing_to_do() {
    assert_eq!(all_tasks(&cluster(4, 256, 3, 0)), vec![]);
}

#[test]
fn joining_node_is_copied_to_by_each_partitions_primary_only() {
    let view = cluster(3, 256, 2, 0).apply(&join(4)).unwrap().apply(&admit(4)).unwrap();
    let tasks = all_tasks(&view);
    assert!(tasks.iter().all(|task| task.target == NodeId(4) && !task.already_holds));
    let wanted = view.table.rows.iter().filter(|row| row.replica_set.contains(&NodeId(4))).count();
    assert_eq!(tasks.len(), wanted);
    assert!(super::tasks(&view, NodeId(4)).is_empty());
}

#[test]
fn drained_primary_hands_over_complete_partitions_without_a_copy() {
    let view = cluster(2, 64, 2, 0).apply(&MapChange::Drain { node: NodeId(2) }).unwrap();
    let tasks = super::tasks(&view, NodeId(2));
    assert!(!tasks.is_empty());
    assert!(
        tasks.iter().all(|task| { task.already_holds && task.ends_my_primacy && task.target == NodeId(1) })
    );
    let after = view.apply(&cutover(&tasks)).unwrap();
    assert!(after.table.rows.iter().all(|row| row.holders[..] == [NodeId(1)]));
}

#[test]
fn surplus_holder_that_ranks_first_never_becomes_primary_in_between() {
    // Found by the property above: a draining node that is made heavier ranks before the primary
    // while a third copy is still being made.
    let view = cluster(5, 64, 2, 72_647_775_373_885_482);
    let view = [
        MapChange::Drain { node: NodeId(4) },
        MapChange::SetReplication { replication: 3 },
        MapChange::SetWeight { node: NodeId(4), weight: 4 },
    ]
    .iter()
    .fold(view, |view, change| view.apply(change).unwrap());
    for task in all_tasks(&view) {
        let me = view.row(task.partition).primary;
        let after = view.apply(&cutover(&[task])).unwrap();
        assert!(after.row(task.partition).primary == me || task.ends_my_primacy, "{task:?}");
    }
}
