//! The Raft leader's own initiative.
//!
//! For: confirming leadership, carrying out what `liveness` and `membership` decide.
//! Not here: the decisions, the answers to requests (`control`).
//! Every node runs this; it acts while its node leads.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::map::apply::SETTING_VERSION;
use korum_protocol::map::{MapChange, View};
use korum_protocol::peer::message::Whereabouts;
use tokio::time::{sleep, timeout};

use super::lease::Timing;
use super::liveness::{Decision, Why};
use super::membership::{Situation, Step, next_step};
use super::shared::{Leading, Shared, peer_address};
use super::{Run, Standing, control, inquiry, reach};
use crate::env::Tick;
use crate::executor::lock;
use crate::net::peer::{PeerEvent, Trouble};
use korum_raft::ProposeError;

/// How often a leader judges without being asked to: a small part of a lease.
const LOOK: Duration = Duration::from_millis(20);
/// The same while there is nobody to be judged: well below what `liveness` takes for a stall.
const LOOK_ALONE: Duration = Duration::from_millis(100);
/// How often leadership is confirmed: a part of the confirm window that leaves time for a slow round trip.
const CONFIRM: Duration = Duration::from_millis(50);
/// Longest time for one step of membership; Raft's own limits lie below it.
const STEP: Duration = Duration::from_secs(15);
/// Pause after a step that failed.
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// How long a silent node is waited for that holds what no other living one does: nobody could take over, so giving it up
/// only loses that. It may have been stopped for a moment, or the leader may be the one that hears badly.
const ONLY_COPY_PATIENCE: Duration = Duration::from_secs(5);

/// Judges for ever.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut leader = shared.consensus.leader();
    let mut views = shared.consensus.views();
    loop {
        let leads = shared.leads();
        if leads {
            lead(&shared);
        } else {
            lock(&shared.leading).grants.step_down();
        }
        let is_alone = shared.view().is_some_and(|view| view.map.nodes.len() == 1);
        tokio::select! {
            biased;
            () = shared.look.notified() => {}
            changed = leader.changed() => if changed.is_err() { return },
            changed = views.changed() => if changed.is_err() { return },
            () = sleep(if is_alone { LOOK_ALONE } else { LOOK }), if leads => {}
        }
    }
}

/// Confirms leadership for ever.
pub(super) async fn confirm(shared: Arc<Shared>) {
    loop {
        let Some((term, _)) = lock(&shared.leading).grants.leading() else {
            shared.confirm.notified().await;
            continue;
        };
        if term == shared.consensus.term() {
            let began = shared.clock.now();
            // A confirmation of a later term proves nothing about this one, so the term must have stayed.
            if shared.consensus.confirm_leadership().await.is_ok() && shared.consensus.term() == term {
                let grants = &mut lock(&shared.leading).grants;
                if !grants.is_confirmed(&shared.timing, began) {
                    // Judgements have waited for it.
                    shared.look.notify_one();
                }
                grants.confirmed(term, began);
            }
        }
        let _ = timeout(CONFIRM, shared.confirm.notified()).await;
    }
}

fn lead(shared: &Arc<Shared>) {
    let (now, term) = (shared.clock.now(), shared.consensus.term());
    let mut leading = lock(&shared.leading);
    // Not before: what was proposed and is not listed there any more is in it.
    let Some(view) = shared.view() else { return };
    if leading.grants.leading().is_none_or(|(known, _)| known != term) {
        tracing::info!(term, "this node leads");
        leading.grants.lead(term, now);
        leading.watch.lead(now);
        leading.inquiries.clear();
        shared.confirm.notify_one();
        shared.beat.notify_one();
        // What this node saw as a follower, it looks at again as leader.
        for seen in lock(&shared.evidence).recent(now) {
            let incarnation = Some(seen.incarnation);
            shared.report(PeerEvent { node: seen.node, incarnation, trouble: Trouble::Refused });
        }
    }
    let leading = &mut *leading;
    // That this runs is this node's own sign of life: a heartbeat to itself may still wait for a leader that is
    // gone, and its silence must not cost what only this node holds.
    leading.watch.heard(shared.me(), shared.local.incarnation(), view.map.epoch, now);
    if reach::is_deaf(shared, &leading.grants, shared.timing.lease) {
        leading.watch.listen_anew(now);
    }
    let rereplicate_after = Duration::from_millis(shared.rereplicate_after_ms.load(Relaxed));
    let timing = Timing { rereplicate_after, ..shared.timing };
    for decision in leading.watch.decide(&view.map, &leading.grants, &timing, now) {
        let (node, incarnation, change) = match decision {
            // This run is about to register, and may keep what only the one before held.
            Decision::MarkDown { node, incarnation, .. }
                if node == shared.me() && shared.legacy.is_some_and(|legacy| legacy.run == incarnation) =>
            {
                continue;
            }
            Decision::MarkDown { node, incarnation, why } => {
                let Some(why) = reconsider(shared, leading, &view, (node, incarnation), why) else {
                    continue;
                };
                // One after the other: who may be marked down depends on what the others leave to whom.
                if leading.proposing.is_empty() {
                    leading.grants.withhold(node, incarnation);
                    leading.proposing.insert((node, incarnation));
                    tracing::warn!(?node, %incarnation, ?why, "a node is gone");
                    (node, incarnation, why.change(&view.map, node, incarnation))
                } else {
                    continue;
                }
            }
            Decision::GiveUp { node, incarnation }
                if view.holds(node)
                    && may_give_up(shared, leading, &view, (node, incarnation))
                    && leading.proposing.insert((node, incarnation)) =>
            {
                tracing::warn!(?node, "a stopped node did not come back: what only it had is lost");
                (node, incarnation, MapChange::MarkDown { node, incarnation })
            }
            Decision::Exclude { node, incarnation } if leading.proposing.insert((node, incarnation)) => {
                (node, incarnation, MapChange::Exclude { node, incarnation })
            }
            Decision::Exclude { .. } | Decision::GiveUp { .. } => continue,
        };
        tokio::spawn(decide(Arc::clone(shared), node, incarnation, change));
    }
    if !leading.stepping && leading.grants.is_confirmed(&shared.timing, now) {
        let raft = shared.consensus.voters();
        let step = next_step(&Situation {
            me: shared.me(),
            map: &view.map,
            holds: &|node| view.holds(node),
            holds_alone: &|node| has_only_copies(&view, node),
            heard: &|node, incarnation, epoch| leading.watch.has_heard(node, incarnation, epoch),
            spoken: &|node, incarnation| match node {
                _ if node == shared.me() => Some(*shared.local.versions().end()),
                _ => leading.watch.version_of(node, incarnation),
            },
            down_for: &|node| leading.watch.down_for(node, now),
            raft: &raft,
            joining: &leading.joining,
            voter_replace_after: shared.timing.voter_replace_after,
        });
        if let Some(step) = step {
            leading.stepping = true;
            tokio::spawn(take(Arc::clone(shared), step, view));
        }
    }
}

/// The reason with which to mark down a run that this leader finds gone; `None` if it has to wait. What only that has is given
/// up when nobody else knows better.
fn reconsider(
    shared: &Arc<Shared>,
    leading: &mut Leading,
    view: &Arc<View>,
    run: Run,
    why: Why,
) -> Option<Why> {
    let (now, node) = (shared.clock.now(), run.0);
    if why == Why::Silent && reach::is_deaf(shared, &leading.grants, reach::lately(shared)) {
        return None;
    }
    if matches!(why, Why::Left | Why::Rests) || !has_only_copies(view, node) {
        return Some(why);
    }
    let known = inquiry::whereabouts(shared, leading, view, run);
    let is_waited_for = leading.watch.silent_for(node, now) < ONLY_COPY_PATIENCE
        || reach::has_asked(shared, node, shared.timing.lease);
    if why == Why::Silent && is_waited_for {
        return None;
    }
    match known? {
        // It lives, so its lease has to run out.
        Whereabouts::Reached if why == Why::Gone => {
            leading.watch.answered(node, run.1);
            None
        }
        Whereabouts::Reached | Whereabouts::Rests => Some(Why::Rests),
        Whereabouts::Unknown => Some(why),
    }
}

/// Not what a run has that another node reaches: that is waited for anew.
fn may_give_up(shared: &Arc<Shared>, leading: &mut Leading, view: &Arc<View>, run: Run) -> bool {
    let known = inquiry::whereabouts(shared, leading, view, run);
    if known == Some(Whereabouts::Reached) {
        leading.watch.reached(run.0, run.1, shared.clock.now());
    }
    known.is_some_and(|known| known != Whereabouts::Reached)
}

/// Does the node hold what no other living one does?
pub(super) fn has_only_copies(view: &View, node: NodeId) -> bool {
    let is_away = |other: &NodeId| *other == node || !view.map.is_up(*other);
    view.table.rows.iter().any(|row| row.holders.contains(&node) && row.holders.iter().all(is_away))
}

async fn decide(shared: Arc<Shared>, node: NodeId, incarnation: Incarnation, change: MapChange) {
    if let Err(error) = shared.consensus.propose(change).await {
        tracing::debug!(?node, %error, "a decision was not agreed");
        // It is decided again from what is true then; the lease stays withheld.
        sleep(LOOK).await;
    }
    lock(&shared.leading).proposing.remove(&(node, incarnation));
    shared.look.notify_one();
}

async fn take(shared: Arc<Shared>, step: Step, view: Arc<View>) {
    tracing::info!(?step, "membership");
    if step.dismisses(shared.me()) && !view.holds(shared.me()) {
        control::retire(&shared).await;
    }
    let consensus = &shared.consensus;
    let work = async {
        match &step {
            Step::AddLearner(node) => match view.map.nodes.get(node) {
                Some(record) => consensus.add_learner(*node, peer_address(&record.addresses)).await,
                None => Ok(()),
            },
            Step::Admit { node, incarnation } => {
                let admit = MapChange::Admit { node: *node, incarnation: *incarnation };
                consensus.propose(admit).await.map(drop)
            }
            Step::SetVersion(version) => {
                let (name, value) = (SETTING_VERSION.to_owned(), Some(version.to_string()));
                consensus.propose(MapChange::Set { name, value }).await.map(drop)
            }
            Step::SetVoters(voters) => consensus.set_voters(voters.clone()).await,
            Step::Forget(node) => consensus.propose(MapChange::Forget { node: *node }).await.map(drop),
            Step::Remove(node) => consensus.remove(*node).await,
        }
    };
    let result = timeout(STEP, work).await.unwrap_or(Err(ProposeError::Unknown("it took too long".into())));
    if let Err(error) = result {
        tracing::warn!(?step, %error, "a step of membership did not succeed");
        if *shared.standing.borrow() != Standing::Left {
            // A leader that cannot go may need a proposal for it.
            lock(&shared.leading).retired_until = Tick::default();
        }
        sleep(STEP_PAUSE).await;
    }
    lock(&shared.leading).stepping = false;
    shared.look.notify_one();
}
