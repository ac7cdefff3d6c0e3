//! The rules of the map, change by change: what applies, what is late, what is forbidden.

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::check::check;
use korum_protocol::map::{MapChange, Membership, Move, View};

use crate::support::{
    admit, apply, cluster, create, cutover, find, is_forbidden, is_outdated, join, mark_down, move_of,
    register, registration, settle, step, with_loss_policy,
};

#[test]
fn a_new_cluster_is_one_node_that_holds_everything() {
    let view = View::create(&create(64, 2, 0)).unwrap();
    assert_eq!(check(&view), Ok(()));
    assert_eq!(view.map.epoch, Epoch(1));
    assert!(view.table.rows.iter().all(|row| row.holders[..] == [NodeId(1)] && row.era == Epoch(1)));
    assert_eq!((view.partition_of_slot(0), view.partition_of_slot(16383)), (0, 63));
    assert!(is_outdated(&view.apply(&create(64, 2, 0))));
}

#[test]
fn numbers_out_of_range_are_forbidden() {
    for (partitions, replication) in [(63, 1), (32, 1), (100, 1), (32768, 1), (0, 1), (64, 0), (64, 9)] {
        assert!(
            is_forbidden(&View::create(&create(partitions, replication, 0))),
            "{partitions} {replication}"
        );
    }
    let view = cluster(2, 64, 2, 0);
    assert!(is_forbidden(&View::create(&join(1))));
    assert!(is_forbidden(&view.apply(&MapChange::SetReplication { replication: 0 })));
    assert!(is_forbidden(&view.apply(&MapChange::SetReplication { replication: 9 })));
    assert!(is_forbidden(&view.apply(&MapChange::SetWeight { node: NodeId(1), weight: 17 })));
    let mut heavy = registration(5, 1);
    heavy.weight = 0;
    assert!(is_forbidden(&view.apply(&MapChange::Join { node: NodeId(5), registration: heavy })));
    let policy = with_loss_policy("maybe");
    assert!(is_forbidden(&view.apply(&policy)));
    let bound = MapChange::Set { name: "balance-permille".to_owned(), value: Some("-1".to_owned()) };
    assert!(is_forbidden(&view.apply(&bound)));
}

#[test]
fn what_is_so_already_or_unknown_is_outdated() {
    let view = cluster(2, 64, 2, 0);
    let late = [
        admit(2),
        admit(9),
        register(2, 1),
        register(9, 1),
        MapChange::MarkDown { node: NodeId(2), incarnation: Incarnation(7) },
        MapChange::MarkDown { node: NodeId(9), incarnation: Incarnation(1) },
        MapChange::Exclude { node: NodeId(2), incarnation: Incarnation(1) },
        MapChange::Drain { node: NodeId(9) },
        MapChange::Forget { node: NodeId(9) },
        MapChange::SetReplication { replication: 2 },
        MapChange::SetWeight { node: NodeId(2), weight: 1 },
        MapChange::SetWeight { node: NodeId(9), weight: 2 },
        MapChange::Set { name: "unset".to_owned(), value: None },
        MapChange::Compact,
        MapChange::DropHolders { drops: vec![] },
        MapChange::Cutover { membership_epoch: view.map.membership_epoch, moves: vec![] },
    ];
    for change in late {
        assert!(is_outdated(&view.apply(&change)), "{change:?}");
    }
    assert!(is_forbidden(&view.apply(&join(2))));
}

#[test]
fn joining_node_owns_nothing_until_it_is_admitted() {
    let joined = apply(&cluster(2, 64, 2, 0), &join(3));
    assert_eq!(joined.map.nodes[&NodeId(3)].membership, Membership::Joining);
    assert!(joined.table.rows.iter().all(|row| !row.replica_set.contains(&NodeId(3))));
    assert!(is_forbidden(&joined.apply(&MapChange::Drain { node: NodeId(3) })));
    let down = apply(&joined, &mark_down(&joined, NodeId(3)));
    assert!(is_outdated(&down.apply(&admit(3))));
    assert_eq!(check(&apply(&joined, &MapChange::Forget { node: NodeId(3) })), Ok(()));
    let admitted = apply(&joined, &admit(3));
    assert!(admitted.table.rows.iter().any(|row| row.replica_set.contains(&NodeId(3))));
    // Nothing has moved yet: the old holders hold and serve as before.
    for (before, after) in joined.table.rows.iter().zip(admitted.table.rows.iter()) {
        assert_eq!((&before.holders, before.era), (&after.holders, after.era));
    }
}

#[test]
fn cutover_applies_only_where_its_assumptions_hold() {
    let view = apply(&apply(&cluster(2, 64, 2, 0), &join(3)), &admit(3));
    let partition = find(&view, |row| row.replica_set.contains(&NodeId(3)));
    let elsewhere = find(&view, |row| !row.replica_set.contains(&NodeId(3)));
    let good = step(&view, partition, NodeId(3));
    let try_moves = |membership_epoch: Epoch, moves: Vec<Move>| {
        view.apply(&MapChange::Cutover { membership_epoch, moves })
    };
    let now = view.map.membership_epoch;
    assert!(is_outdated(&try_moves(Epoch(now.0 - 1), vec![good])));
    for bad in [
        Move { era: Epoch(good.era.0 + 1), ..good },
        Move { incarnation: Incarnation(2), ..good },
        Move { node: NodeId(9), ..good },
        Move { partition: 64, ..good },
        step(&view, elsewhere, NodeId(3)),
    ] {
        assert!(is_outdated(&try_moves(now, vec![bad])), "{bad:?}");
        let mixed = try_moves(now, vec![bad, good, good]).unwrap();
        assert_eq!(check(&mixed), Ok(()));
        assert!(mixed.row(partition).holders.contains(&NodeId(3)));
        assert_eq!(mixed.map.membership_epoch, now);
        assert!(is_outdated(&mixed.apply(&MapChange::Cutover { membership_epoch: now, moves: vec![good] })));
    }
}

#[test]
fn new_holder_that_ranks_first_becomes_the_primary_of_a_new_era() {
    let view = apply(&apply(&cluster(2, 64, 2, 0), &join(3)), &admit(3));
    let partition = find(&view, |row| row.replica_set[0] == NodeId(3));
    let old = view.row(partition).clone();
    let after = apply(&view, &move_of(&view, partition, NodeId(3)));
    let row = after.row(partition);
    assert_eq!(row.primary, Some(NodeId(3)));
    assert_eq!(row.era, after.map.epoch);
    assert_eq!(row.holders, row.replica_set);
    assert_eq!(row.holders.len(), 2, "the evicted holder {:?} was dropped", old.holders[1]);
    // A proposal of the old primary is late now.
    let late = Move { era: old.era, ..step(&after, partition, row.holders[1]) };
    assert!(is_outdated(&after.apply(&MapChange::DropHolders { drops: vec![late] })));
}

#[test]
fn surplus_holder_stays_while_a_member_of_the_replica_set_is_down() {
    // Node 4 shall take a partition's second place; the first goes down meanwhile.
    let view = apply(&apply(&cluster(3, 64, 2, 0), &join(4)), &admit(4));
    let partition = find(&view, |row| row.replica_set[1] == NodeId(4));
    let [first, second] = view.row(partition).holders[..] else { panic!("two holders") };
    let down = apply(&view, &mark_down(&view, first));
    assert_eq!(down.row(partition).holders[..], [second]);
    let copied = apply(&down, &move_of(&down, partition, NodeId(4)));
    let mut holders = copied.row(partition).holders.to_vec();
    holders.sort();
    assert_eq!(holders, [second.min(NodeId(4)), second.max(NodeId(4))], "two copies are kept");
    // It comes back, catches up, and only then the surplus goes.
    let back = apply(&copied, &register(first.0, 2));
    assert_eq!(back.row(partition).holders.len(), 2);
    let whole = settle(back);
    assert_eq!(whole.row(partition).holders, whole.row(partition).replica_set);
    assert!(whole.map.holders.is_empty());
}

#[test]
fn dropping_spares_the_primary_and_outdates_cutovers_under_way() {
    let view = cluster(3, 64, 2, 0);
    let [primary, replica] = view.row(0).holders[..] else { panic!("two holders") };
    let drop = |view: &View, node| MapChange::DropHolders { drops: vec![step(view, 0, node)] };
    assert!(is_outdated(&view.apply(&drop(&view, primary))));
    let alone = apply(&view, &drop(&view, replica));
    assert_eq!(alone.row(0).holders[..], [primary]);
    assert_eq!(alone.row(0).era, view.row(0).era);
    assert!(is_outdated(&alone.apply(&drop(&alone, replica))));
    // The replica catches up; its cutover, sent a second time after another drop, must do nothing.
    let cut = move_of(&alone, 0, replica);
    let again = apply(&alone, &cut);
    assert_eq!(again.row(0).holders[..], [primary, replica]);
    let dropped = apply(&again, &drop(&again, replica));
    assert!(is_outdated(&dropped.apply(&cut)));
}

#[test]
fn failover_is_one_change_and_only_the_dead_nodes_partitions_change_primary() {
    let view = cluster(4, 256, 3, 1);
    let after = apply(&view, &mark_down(&view, NodeId(2)));
    for (old, new) in view.table.rows.iter().zip(after.table.rows.iter()) {
        let heirs: Vec<_> = old.holders.iter().copied().filter(|&id| id != NodeId(2)).collect();
        assert_eq!(new.holders[..], heirs[..]);
        assert_eq!(new.replica_set, old.replica_set, "a short absence reshuffles nothing");
        assert_eq!(new.era == after.map.epoch, old.primary == Some(NodeId(2)));
    }
    // Away for too long: only what it held gets another copy.
    let excluded = MapChange::Exclude { node: NodeId(2), incarnation: Incarnation(1) };
    let excluded = apply(&after, &excluded);
    for (old, new) in after.table.rows.iter().zip(excluded.table.rows.iter()) {
        assert_eq!(new.replica_set == old.replica_set, !old.replica_set.contains(&NodeId(2)));
        assert_eq!(new.holders, old.holders);
    }
    let healed = settle(excluded);
    assert!(healed.map.holders.is_empty());
    // Back again, it takes its old places and no others.
    let back = settle(apply(&healed, &register(2, 2)));
    assert_eq!(
        back.table.rows.iter().map(|row| row.holders.clone()).collect::<Vec<_>>(),
        view.table.rows.iter().map(|row| row.holders.clone()).collect::<Vec<_>>()
    );
    assert_eq!(back.map.lost_total, 0);
}

#[test]
fn drain_moves_everything_and_living_primaries_hand_over_themselves() {
    let view = cluster(3, 64, 2, 0);
    let drain = apply(&view, &MapChange::Drain { node: NodeId(2) });
    assert!(is_outdated(&drain.apply(&MapChange::Drain { node: NodeId(2) })));
    assert!(is_forbidden(&drain.apply(&MapChange::Forget { node: NodeId(2) })));
    for (old, new) in view.table.rows.iter().zip(drain.table.rows.iter()) {
        assert_eq!((&old.holders, old.primary, old.era), (&new.holders, new.primary, new.era));
    }
    let moved = settle(drain);
    assert!(moved.table.rows.iter().all(|row| row.holders.len() == 2 && !row.holders.contains(&NodeId(2))));
    let gone = apply(&moved, &MapChange::Forget { node: NodeId(2) });
    assert_eq!(check(&gone), Ok(()));
    assert!(!gone.map.nodes.contains_key(&NodeId(2)));
    for (old, new) in moved.table.rows.iter().zip(gone.table.rows.iter()) {
        assert_eq!((&old.holders, old.era), (&new.holders, new.era), "forgetting moves nothing");
    }
}

#[test]
fn drained_primary_with_a_complete_replica_set_stays_until_it_hands_over() {
    let view = cluster(2, 64, 2, 0);
    let drain = apply(&view, &MapChange::Drain { node: NodeId(2) });
    for (old, new) in view.table.rows.iter().zip(drain.table.rows.iter()) {
        assert_eq!(old.primary, new.primary);
        assert_eq!(new.holders.contains(&NodeId(2)), old.primary == Some(NodeId(2)));
    }
    assert!(is_forbidden(&drain.apply(&MapChange::Drain { node: NodeId(1) })));
    let change = cutover(&drain, |_| true).expect("the drained primary hands over");
    let moved = apply(&drain, &change);
    assert!(is_outdated(&moved.apply(&change)));
    assert!(moved.table.rows.iter().all(|row| row.holders[..] == [NodeId(1)]));
    assert!(is_forbidden(&moved.apply(&MapChange::Forget { node: NodeId(1) })));
}

#[test]
fn leaving_holders_are_kept_when_no_eligible_node_is_left() {
    let view = cluster(2, 64, 2, 0);
    let mut view = apply(&view, &MapChange::Drain { node: NodeId(2) });
    view = apply(&view, &mark_down(&view, NodeId(1)));
    let kept: Vec<_> = view.table.rows.iter().map(|row| row.holders.clone()).collect();
    view = apply(&view, &MapChange::Exclude { node: NodeId(1), incarnation: Incarnation(1) });
    assert_eq!(check(&view), Ok(()));
    assert!(view.table.rows.iter().all(|row| row.replica_set.is_empty()));
    assert_eq!(kept, view.table.rows.iter().map(|row| row.holders.clone()).collect::<Vec<_>>());
}

#[test]
fn fewer_copies_drop_surplus_at_once_and_more_copies_wait_for_cutovers() {
    let view = cluster(4, 64, 3, 0);
    let fewer = apply(&view, &MapChange::SetReplication { replication: 2 });
    for (old, new) in view.table.rows.iter().zip(fewer.table.rows.iter()) {
        assert_eq!(new.holders[..], old.holders[..2]);
        assert_eq!(new.era, old.era);
    }
    let more = apply(&fewer, &MapChange::SetReplication { replication: 4 });
    assert!(more.table.rows.iter().all(|row| row.holders.len() == 2 && row.replica_set.len() == 4));
    assert!(settle(more).table.rows.iter().all(|row| row.holders.len() == 4));
}

#[test]
fn heavier_node_gets_more_and_living_primaries_hand_over_themselves() {
    let view = cluster(3, 256, 2, 0);
    let heavy = apply(&view, &MapChange::SetWeight { node: NodeId(3), weight: 4 });
    assert_eq!(heavy.map.indices.len(), 6);
    for (old, new) in view.table.rows.iter().zip(heavy.table.rows.iter()) {
        assert_eq!((old.primary, old.era), (new.primary, new.era));
    }
    let settled = settle(heavy);
    assert!(settled.map.holders.is_empty());
    let primaries = settled.table.rows.iter().filter(|row| row.primary == Some(NodeId(3))).count();
    // 4 of 6 indices: 170.7 expected of 256, standard deviation 7.5.
    assert!((133..=208).contains(&primaries), "{primaries}");
}
