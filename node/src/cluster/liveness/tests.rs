//! Judgements, step by step on a clock of the test's own.

use super::*;
use crate::cluster::testing::{map_of, record_of};

const TWO: NodeId = NodeId(2);
const RUN: Incarnation = Incarnation(1);

struct World {
    map: ClusterMap,
    watch: Watch,
    grants: Grants,
    timing: Timing,
    now: Tick,
}

impl World {
    /// A leader (node 1) of two nodes that was elected just now.
    fn new() -> Self {
        let now = Tick(50_000_000_000);
        let mut world = Self {
            map: map_of(2),
            watch: Watch::default(),
            grants: Grants::default(),
            timing: Timing::default(),
            now,
        };
        world.watch.lead(now);
        world.grants.lead(1, now);
        world.grants.confirmed(1, now);
        world
    }

    fn beat(&mut self, node: u64) -> bool {
        self.watch.heard(NodeId(node), RUN, Epoch(1), self.now);
        self.grants.grant(NodeId(node), RUN, &self.timing, self.now).is_some()
    }

    fn decide(&mut self) -> Vec<Decision> {
        self.watch.decide(&self.map, &self.grants, &self.timing, self.now)
    }

    /// Time passes with node 1 alive (and others as `each` says); the first decision, and how long it took.
    fn run(&mut self, ms: u64, mut each: impl FnMut(&mut Self)) -> Option<(Duration, Decision)> {
        let began = self.now;
        for _ in 0..ms / 10 {
            self.now = self.now + Duration::from_millis(10);
            self.grants.confirmed(1, self.now);
            self.beat(1);
            each(self);
            if let Some(decision) = self.decide().first() {
                return Some((self.now.since(began), *decision));
            }
        }
        None
    }
}

fn down(why: Why) -> Decision {
    Decision::MarkDown { node: TWO, incarnation: RUN, why }
}

#[test]
fn a_run_is_over_when_a_later_one_has_spoken_though_it_was_never_registered() {
    let mut world = World::new();
    assert_eq!(world.run(100, |world| assert!(world.beat(2))), None);
    world.watch.left(TWO, Incarnation(2), Why::Left);
    assert_eq!(world.run(1000, |_| ()).unwrap().1, down(Why::Gone));
}

#[test]
fn a_silent_node_is_down_when_its_lease_ran_out_and_not_before() {
    let mut world = World::new();
    assert_eq!(world.run(3000, |world| assert!(world.beat(2))), None);
    let (took, decision) = world.run(3000, |_| ()).unwrap();
    assert_eq!(decision, down(Why::Silent));
    assert!(took >= world.timing.lease_end() && took < world.timing.lease_end() + Duration::from_millis(20));
}

#[test]
fn a_new_leader_marks_a_silent_node_down_after_its_predecessors_leases() {
    let mut world = World::new();
    let (took, decision) = world.run(3000, |_| ()).unwrap();
    assert_eq!(decision, down(Why::Silent));
    assert!(took >= world.timing.takeover() && took <= Duration::from_millis(1000));
}

#[test]
fn a_proven_death_needs_no_wait_but_an_open_connection_or_a_heartbeat_contradicts_it() {
    let mut world = World::new();
    world.watch.meet(TWO, RUN, 11, Tick(0));
    world.watch.link(TWO, RUN, true);
    world.beat(2);
    world.now = world.now + Duration::from_millis(5);
    world.watch.gone(TWO, RUN, world.now);
    assert_eq!(world.decide(), [], "its connection is still open");
    world.watch.link(TWO, RUN, false);
    assert_eq!(world.decide(), [down(Why::Gone)]);
    world.beat(2);
    assert_eq!(world.decide(), [], "it was heard after the dial");
    let dialed = world.now;
    world.now = world.now + Duration::from_millis(1);
    world.beat(2);
    world.watch.gone(TWO, RUN, dialed);
    assert_eq!(world.decide(), [], "it was heard after the dial began");
    world.watch.gone(TWO, RUN.next(), world.now);
    assert_eq!(world.decide(), [], "the proof is about another run");
}

#[test]
fn a_leader_without_a_quorum_for_a_while_hears_nodes_again_before_it_judges() {
    let mut world = World::new();
    assert_eq!(world.run(2000, |world| assert!(world.beat(2))), None);
    // No confirmation for two seconds: nobody gets a lease, but both are heard.
    for _ in 0..200 {
        world.now = world.now + Duration::from_millis(10);
        world.watch.heard(NodeId(1), RUN, Epoch(1), world.now);
        world.watch.heard(TWO, RUN, Epoch(1), world.now);
        assert_eq!(world.decide(), []);
    }
}

/// Otherwise what it decided while it was cut off is agreed when it is back, and everybody is marked down at once.
#[test]
fn a_leader_that_was_cut_off_judges_nobody_before_it_has_listened_again() {
    let mut world = World::new();
    assert_eq!(world.run(2000, |world| assert!(world.beat(2))), None);
    for _ in 0..200 {
        world.now = world.now + Duration::from_millis(10);
        world.watch.heard(NodeId(1), RUN, Epoch(1), world.now);
        assert_eq!(world.decide(), [], "it hears nobody, and no quorum hears it");
    }
    let back = world.now;
    let mut hears = |world: &mut World| {
        if world.now.since(back) >= Duration::from_millis(300) {
            world.beat(2);
        }
    };
    assert_eq!(world.run(3000, &mut hears), None, "the other node beats a moment after both are back");
}

#[test]
fn a_leader_that_was_stopped_listens_before_it_judges() {
    let mut world = World::new();
    assert_eq!(world.run(2000, |world| assert!(world.beat(2))), None);
    world.now = world.now + Duration::from_secs(20);
    assert_eq!(world.decide(), []);
    world.beat(1);
    world.beat(2);
    assert_eq!(world.run(2000, |world| assert!(world.beat(2))), None);
}

#[test]
fn a_run_that_has_just_been_registered_gets_time_to_heartbeat() {
    let mut world = World::new();
    assert_eq!(world.run(3000, |world| assert!(world.beat(2))), None);
    record_of(&mut world.map, 2).incarnation = RUN.next();
    let (took, decision) = world.run(3000, |_| ()).unwrap();
    assert_eq!(decision, Decision::MarkDown { node: TWO, incarnation: RUN.next(), why: Why::Silent });
    assert!(took >= world.timing.lease_end());
}

#[test]
fn a_map_is_stuck_that_stays_behind_and_does_not_move() {
    let World { mut watch, mut now, .. } = World::new();
    let beat = |epoch| {
        now = now + Duration::from_secs(1);
        let lag = watch.note_lag(TWO, RUN, Epoch(epoch), Epoch(9), now);
        watch.heard(TWO, RUN, Epoch(epoch), now);
        lag.as_secs()
    };
    assert_eq!([1, 2, 2, 2, 3, 9, 9, 9].map(beat), [0, 0, 0, 1, 0, 0, 0, 0]);
}

#[test]
fn a_node_that_left_is_down_at_once() {
    let mut world = World::new();
    world.beat(2);
    world.watch.left(TWO, RUN, Why::Left);
    assert_eq!(world.decide(), [down(Why::Left)]);
}

#[test]
fn a_leader_without_a_quorum_marks_nobody_down_whatever_it_knows() {
    let mut world = World::new();
    world.beat(2);
    world.watch.left(TWO, RUN, Why::Left);
    world.now = world.now + world.timing.confirm_window * 3 / 2;
    assert_eq!(world.decide(), [], "it would be agreed when others are back, and wrong then");
}

#[test]
fn who_rests_is_marked_down_when_it_is_known_who_else_is_there() {
    let mut world = World::new();
    world.map = map_of(3);
    let three = NodeId(3);
    for node in [TWO, three] {
        world.watch.meet(node, RUN, 11, Tick(0));
    }
    assert_eq!(world.run(1000, |world| assert!(world.beat(2) && world.beat(3))), None);
    // Node 3 hangs, and node 2 stops in good order.
    world.watch.rests(TWO, RUN);
    world.watch.gone(TWO, RUN, world.now + Duration::from_millis(1));
    let hung = Decision::MarkDown { node: three, incarnation: RUN, why: Why::Silent };
    assert_eq!(world.run(3000, |_| ()).unwrap().1, hung);
    record_of(&mut world.map, 3).liveness = Liveness::Down { excluded: false };
    assert_eq!(world.decide(), [down(Why::Rests)]);
}

#[test]
fn who_came_back_long_before_there_was_a_leader_has_time_to_register_and_outlasts_who_did_not() {
    let mut world = World::new();
    world.map = map_of(3);
    world.watch.was_stopped = true;
    world.watch.meet(TWO, RUN.next(), 11, Tick(0));
    world.watch.gone(TWO, RUN, world.now);
    assert_eq!(world.run(BACK.as_millis() as u64 - 10, |world| assert!(world.beat(3))), None);
    world.watch.gone(NodeId(3), RUN, world.now + Duration::from_millis(1));
    let presumed = Decision::MarkDown { node: NodeId(3), incarnation: RUN, why: Why::Rests };
    assert_eq!(world.run(3000, |_| ()).unwrap().1, presumed);
}

#[test]
fn another_proof_that_it_is_gone_does_not_put_that_off() {
    let mut world = World::new();
    world.watch.meet(TWO, RUN, 11, Tick(0));
    world.watch.rests(TWO, RUN);
    world.watch.gone(TWO, RUN, world.now);
    world.beat(1);
    world.watch.gone(TWO, RUN, world.now + Duration::from_millis(1));
    assert_eq!(world.decide(), [down(Why::Rests)]);
}

#[test]
fn who_was_met_a_moment_ago_may_have_been_stopping_if_others_were() {
    for was_stopped in [false, true] {
        for (met, known) in [(Duration::from_secs(1), false), (Duration::from_secs(20), true)] {
            let mut world = World::new();
            world.watch.was_stopped = was_stopped;
            world.watch.meet(TWO, RUN, 11, Tick(world.now.0 - met.as_nanos() as u64));
            world.watch.gone(TWO, RUN, world.now);
            world.beat(1);
            let why = if was_stopped && !known { Why::Rests } else { Why::Gone };
            assert_eq!(world.decide(), [down(why)], "{was_stopped} {met:?}");
        }
    }
}

#[test]
fn where_losses_are_refused_a_node_rests_unless_it_was_seen_to_crash() {
    for (was_met, why) in [(false, Why::Rests), (true, Why::Gone)] {
        let mut world = World::new();
        world.map.loss_policy = LossPolicy::Refuse;
        if was_met {
            world.watch.meet(TWO, RUN, 11, world.now);
        }
        world.watch.gone(TWO, RUN, world.now);
        assert_eq!(world.run(3000, |_| ()).unwrap().1, down(why));
    }
}

#[test]
fn a_node_down_for_long_is_excluded_once() {
    let mut world = World::new();
    record_of(&mut world.map, 2).liveness = Liveness::Down { excluded: false };
    let (took, decision) = world.run(60_000, |_| ()).unwrap();
    assert_eq!(decision, Decision::Exclude { node: TWO, incarnation: RUN });
    assert!(took >= Duration::from_secs(30) && took < Duration::from_secs(31));
    record_of(&mut world.map, 2).liveness = Liveness::Down { excluded: true };
    assert_eq!(world.run(60_000, |_| ()), None);
}

#[test]
fn patience_with_a_resting_node_begins_when_losses_are_no_longer_refused() {
    let mut world = World::new();
    record_of(&mut world.map, 2).liveness = Liveness::Down { excluded: true };
    world.map.loss_policy = LossPolicy::Refuse;
    assert_eq!(world.run(700_000, |_| ()), None);
    world.map.loss_policy = LossPolicy::Empty;
    let given_up = Decision::GiveUp { node: TWO, incarnation: RUN };
    assert_eq!(world.run(700_000, |_| ()), Some((REST_PATIENCE, given_up)));
}

#[test]
fn a_node_that_is_down_is_waited_for_anew_when_another_one_reaches_it() {
    let mut world = World::new();
    world.map.nodes.get_mut(&TWO).unwrap().liveness = Liveness::Down { excluded: true };
    let patience_ms = REST_PATIENCE.as_millis() as u64;
    assert_eq!(world.run(patience_ms / 2, |_| ()), None);
    world.watch.reached(TWO, RUN, world.now);
    let given_up = Decision::GiveUp { node: TWO, incarnation: RUN };
    assert_eq!(world.run(2 * patience_ms, |_| ()), Some((REST_PATIENCE, given_up)));
}
