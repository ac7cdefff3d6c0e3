//! Partitions of which no holder is up: when they wait, and when they start empty.

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::check::check;
use korum_protocol::map::{LossPolicy, MapChange, View};

use crate::support::{
    apply, cluster, create, mark_down, register, registration, settle, speak_newest, with_loss_policy,
};

#[test]
fn restarted_single_node_starts_everything_empty_and_says_so() {
    let view = View::create(&create(64, 2, 0)).unwrap();
    let after = apply(&view, &register(1, 2));
    assert_eq!(check(&after), Ok(()));
    assert_eq!(after.map.lost_total, 64);
    assert_eq!(after.map.emptied.len(), 64);
    assert!(after.table.rows.iter().all(|row| row.primary == Some(NodeId(1)) && row.era == after.map.epoch));
}

#[test]
fn lost_partition_waits_for_the_operator_if_the_policy_is_to_refuse() {
    let view = apply(&cluster(3, 64, 1, 0), &with_loss_policy("refuse"));
    assert_eq!(view.map.loss_policy, LossPolicy::Refuse);
    let held = view.table.rows.iter().filter(|row| row.primary == Some(NodeId(2))).count() as u64;
    let down = apply(&view, &mark_down(&view, NodeId(2)));
    assert_eq!(down.map.lost_total, held);
    let back = apply(&down, &register(2, 2));
    assert_eq!(check(&back), Ok(()));
    let unserved = |view: &View| view.table.rows.iter().filter(|row| row.primary.is_none()).count() as u64;
    assert_eq!((unserved(&down), unserved(&back)), (held, held));
    assert_eq!(back.map.lost_total, held, "counted once");
    let given_up = apply(&back, &with_loss_policy("empty"));
    assert_eq!((unserved(&given_up), given_up.map.emptied.len() as u64), (0, held));
    assert_eq!(given_up.map.lost_total, held);
    assert!(given_up.map.holders.is_empty());
}

#[test]
fn lost_with_nobody_up_is_counted_once_and_started_by_the_first_to_return() {
    let mut view = cluster(2, 64, 2, 0);
    for node in [1, 2] {
        view = apply(&view, &mark_down(&view, NodeId(node)));
    }
    assert_eq!(check(&view), Ok(()));
    assert_eq!((view.map.lost_total, view.map.emptied.len()), (64, 0));
    let back = apply(&view, &register(2, 2));
    assert_eq!((back.map.lost_total, back.map.emptied.len()), (64, 64));
    assert!(back.table.rows.iter().all(|row| row.holders[..] == [NodeId(2)]));
}

#[test]
fn a_node_that_comes_back_with_its_copies_keeps_what_nobody_else_could_have_served() {
    let resume = |node, run, seen| MapChange::Resume {
        node: NodeId(node),
        registration: registration(node, run + 1),
        run: Incarnation(run),
        seen: Epoch(seen),
    };
    let alone = cluster(1, 64, 2, 0);
    let (run, now) = (alone.map.nodes[&NodeId(1)].incarnation.0, alone.map.epoch.0);
    let back = apply(&alone, &resume(1, run, now));
    assert!(back.table.rows.iter().all(|row| row.holders[..] == [NodeId(1)] && row.era == back.map.epoch));
    assert_eq!((back.map.lost_total, back.map.emptied.len()), (0, 0));

    // Another run was there since, or its primacy was not known to the one that saved: what was saved is old.
    for outdated in [resume(1, run + 1, now), resume(1, run, 0)] {
        let MapChange::Resume { mut registration, node, run, seen } = outdated else { unreachable!() };
        registration.incarnation = Incarnation(run.0 + 5);
        let empty = apply(&alone, &MapChange::Resume { node, registration, run, seen });
        assert_eq!((empty.map.lost_total, empty.map.emptied.len()), (64, 64));
    }

    // Marked down, it has lost everything, whoever began empty since.
    let down = apply(&alone, &mark_down(&alone, NodeId(1)));
    let empty = apply(&down, &resume(1, run, down.map.epoch.0));
    assert_eq!((empty.map.lost_total, empty.map.emptied.len()), (64, 64));

    // What others hold is theirs, in a map that nodes of an earlier release read too.
    let three = settle(cluster(3, 64, 2, 0));
    let run = three.map.nodes[&NodeId(1)].incarnation.0;
    let back = apply(&three, &resume(1, run, three.map.epoch.0));
    assert!(back.table.rows.iter().all(|row| !row.holders.contains(&NodeId(1))));
    assert_eq!(back.map.lost_total, 0);
}

#[test]
fn a_whole_cluster_that_is_stopped_in_good_order_keeps_everything_whatever_the_order() {
    let resume = |view: &View, node: u64, seen| {
        let run = view.map.nodes[&NodeId(node)].incarnation;
        let registration = registration(node, run.0 + 1);
        apply(view, &MapChange::Resume { node: NodeId(node), registration, run, seen })
    };
    let rest = |view: &View, node: u64| {
        let incarnation = view.map.nodes[&NodeId(node)].incarnation;
        apply(view, &MapChange::Rest { node: NodeId(node), incarnation })
    };
    let three = apply(&cluster(3, 64, 2, 0), &speak_newest());
    // Two say that they rest; the last one finds nobody to agree with.
    let stopped = rest(&rest(&three, 1), 2);
    let waiting: Vec<_> = stopped.table.rows.iter().filter(|row| row.primary.is_none()).collect();
    assert!(!waiting.is_empty() && waiting.iter().all(|row| row.holders[..] == [NodeId(2)]));
    assert_eq!((stopped.map.lost_total, stopped.map.emptied.len()), (0, 0));
    for order in [[1, 2, 3], [3, 2, 1], [2, 1, 3], [2, 3, 1]] {
        // The leader takes who is not back for one that rests.
        let mut view = if order[2] == 3 { rest(&stopped, 3) } else { stopped.clone() };
        for node in order {
            view = resume(&view, node, stopped.map.epoch);
        }
        assert_eq!((view.map.lost_total, view.map.emptied.len()), (0, 0));
        assert!(view.table.rows.iter().all(|row| row.primary.is_some()));
    }
    // All at once: nobody could say anything, and all come back.
    let mut view = three.clone();
    for node in [2, 3, 1] {
        view = resume(&view, node, three.map.epoch);
    }
    assert_eq!((view.map.lost_total, &view.map.holders), (0, &three.map.holders));

    // What waits is given up when its node comes back without it, is marked down again, or is forgotten.
    let run = stopped.map.nodes[&NodeId(2)].incarnation;
    let back = registration(2, run.0 + 1);
    for change in [
        MapChange::Register { node: NodeId(2), registration: back },
        MapChange::MarkDown { node: NodeId(2), incarnation: run },
        MapChange::Forget { node: NodeId(2) },
    ] {
        let view = apply(&stopped, &change);
        assert_eq!(view.map.lost_total, waiting.len() as u64);
        assert!(view.table.rows.iter().all(|row| row.primary.is_some()));
    }
}
