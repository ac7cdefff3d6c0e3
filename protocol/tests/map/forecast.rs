//! What is said before a change is what the change then does.

use korum_protocol::id::NodeId;
use korum_protocol::map::forecast::{Forecast, Question, forecast};
use korum_protocol::map::{MapChange, View};

use crate::support::{admit, apply, cluster, is_forbidden, is_outdated, join, mark_down, settle};

fn add(count: usize) -> Question {
    Question::Add { count, zone: String::new(), weight: 1 }
}

fn ask(view: &View, question: &Question) -> Forecast {
    forecast(view, question).unwrap_or_else(|refusal| panic!("{question:?}: {refusal}"))
}

#[test]
fn a_joining_node_takes_its_share_and_little_else_moves() {
    let three = cluster(3, 4096, 2, 1);
    let told = ask(&three, &add(1));
    assert_eq!(told.copies_total(), 8192);
    let new = told.shares[&told.added[0]];
    assert!((1900..2200).contains(&new.after), "a quarter of all copies: {new:?}");
    assert_eq!((new.before, new.received), (0, new.after));
    assert!(told.copies.len() >= told.copies_least() && told.copies.len() < 2400, "{}", told.copies.len());
    assert!(told.copies.iter().all(|copying| copying.from == three.row(copying.partition).primary));
    assert_eq!(ask(&three, &add(3)).added.len(), 3);
}

#[test]
fn what_is_forecast_of_a_join_is_what_a_real_node_gets() {
    let three = cluster(3, 256, 2, 1);
    let told = ask(&three, &add(1));
    let really = apply(&apply(&three, &join(4)), &admit(4));
    for (said, is) in told.then.table.rows.iter().zip(really.table.rows.iter()) {
        let said = said.replica_set.iter().map(|&id| if id == told.added[0] { NodeId(4) } else { id });
        assert!(said.eq(is.replica_set.iter().copied()));
    }
}

#[test]
fn a_node_that_leaves_gives_away_what_it_holds_and_nothing_else_moves() {
    let three = cluster(3, 256, 2, 1);
    let told = ask(&three, &Question::Remove(vec![NodeId(2)]));
    let held = three.table.rows.iter().filter(|row| row.holders.contains(&NodeId(2))).count();
    assert_eq!((told.copies.len(), told.copies_least()), (held, held));
    assert!(forecast(&cluster(1, 64, 2, 1), &Question::Remove(vec![NodeId(1)])).is_err());
}

#[test]
fn a_node_that_is_down_receives_nothing() {
    let three = cluster(3, 256, 2, 1);
    let down = apply(&three, &mark_down(&three, NodeId(3)));
    assert_eq!(ask(&down, &Question::Change(Vec::new())).copies, []);
}

#[test]
fn a_replaced_node_gives_its_copies_to_its_successor_alone() {
    let three = cluster(3, 256, 2, 1);
    let joined = apply(&apply(&three, &join(4)), &admit(4));
    let replace = MapChange::Replace { node: NodeId(2), by: NodeId(4) };
    // Before anything was copied to the newcomer: exactly what the other held moves, and to nobody else.
    let told = ask(&joined, &Question::Change(vec![replace.clone()]));
    let held = three.table.rows.iter().filter(|row| row.holders.contains(&NodeId(2))).count();
    assert_eq!(told.copies.len(), held);
    assert!(told.copies.iter().all(|copying| copying.to == NodeId(4)));
    let done = settle(apply(&joined, &replace));
    for (before, after) in three.table.rows.iter().zip(done.table.rows.iter()) {
        let heirs = before.holders.iter().map(|&id| if id == NodeId(2) { NodeId(4) } else { id });
        assert!(heirs.eq(after.holders.iter().copied()), "{before:?} became {after:?}");
    }
    let gone = apply(&done, &MapChange::Forget { node: NodeId(2) });
    assert_eq!(gone.table.rows, done.table.rows, "forgetting it moves nothing");
}

#[test]
fn only_members_of_one_weight_replace_each_other() {
    let three = cluster(3, 64, 2, 1);
    let replace = |node, by| MapChange::Replace { node: NodeId(node), by: NodeId(by) };
    assert!(is_forbidden(&three.apply(&replace(2, 2))));
    assert!(is_outdated(&three.apply(&replace(2, 9))));
    let joining = apply(&three, &join(4));
    assert!(is_forbidden(&joining.apply(&replace(2, 4))), "it owns no index yet");
    let heavier = apply(&three, &MapChange::SetWeight { node: NodeId(3), weight: 2 });
    assert!(is_forbidden(&heavier.apply(&replace(2, 3))));
    let replaced = apply(&three, &replace(2, 3));
    assert!(is_outdated(&replaced.apply(&replace(2, 3))));
}
