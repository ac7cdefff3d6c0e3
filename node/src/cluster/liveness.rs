//! Who is gone?
//!
//! For: the Raft leader's judgement: heartbeats, broken connections, refused dials and time, to decisions. Pure.
//! Not here: dialing and proposing (`coordinator`), leases (`lease`).
//! Rule: a node is marked down when its last lease has run out, or when its process is proven gone: this leader's
//! own dial was refused (or met another process), no heartbeat came since, and no connection from that run
//! is open; or a later run of the node was heard. What peers report only makes the leader dial. A paused process keeps its sockets, so it is judged by
//! its lease alone.

use std::collections::BTreeMap;
use std::time::Duration;

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::apply::REST_SINCE;
use korum_protocol::map::{ClusterMap, Liveness, LossPolicy, MapChange};

use super::Run;
use super::lease::{Grants, Timing};
use crate::env::Tick;
use crate::env::mistake::{Mistake, makes};

/// A leader that did not look for so long was stopped itself: what it did not hear meanwhile proves nothing.
const STALL: Duration = Duration::from_millis(250);
/// How long a run that is gone is left as it is when a later one is there: that registers, and says what it has.
const BACK: Duration = Duration::from_secs(2);
/// How long partitions wait for a node that has their only copies on its disk. Machines that were switched off together
/// come back minutes apart.
const REST_PATIENCE: Duration = Duration::from_secs(600);

/// How long a process may go on that said that it rests: longer than it takes to save its copies. One that this process
/// met for the first time less than that ago may have said so before.
const STOPS: Duration = Duration::from_secs(15);
/// How long a leader that has just begun waits for those who come back with their copies, before it judges whom this process
/// never met.
const RETURNS: Duration = Duration::from_secs(1);
/// How long it stays open what of a resting node others hold, while some of those are silent themselves: longer than a
/// silent node is waited for.
const HEIRS: Duration = Duration::from_secs(6);

/// What the leader should propose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// This run is gone: failover.
    MarkDown {
        /// Who.
        node: NodeId,
        /// Which run.
        incarnation: Incarnation,
        /// How it is known.
        why: Why,
    },
    /// Down for so long that copies are made elsewhere.
    Exclude {
        /// Who.
        node: NodeId,
        /// Which run.
        incarnation: Incarnation,
    },
    /// Down for so long that nothing waits for it any more.
    GiveUp {
        /// Who.
        node: NodeId,
        /// Which run.
        incarnation: Incarnation,
    },
}

/// How it is known that a run is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Why {
    /// Its last lease ran out and it is silent.
    Silent,
    /// Its process is proven gone.
    Gone,
    /// It said so itself.
    Left,
    /// It serves no more, and its copies may be there for its next run.
    Rests,
}

impl Why {
    /// What this makes of the map: what nobody else holds waits for who rests, if all nodes know what that means.
    /// Where losses are refused it waits for a silent node too, since nobody would serve it anyway.
    #[must_use]
    pub fn change(self, map: &ClusterMap, node: NodeId, incarnation: Incarnation) -> MapChange {
        let waits = self == Why::Rests || (self == Why::Silent && map.loss_policy == LossPolicy::Refuse);
        if waits && map.version() >= REST_SINCE && !makes(Mistake::NobodyRests) {
            MapChange::Rest { node, incarnation }
        } else {
            MapChange::MarkDown { node, incarnation }
        }
    }
}

/// What the leader has seen of the nodes since it leads, and whom its process has met at all.
#[derive(Debug, Default)]
pub struct Watch {
    seen: BTreeMap<NodeId, Seen>,
    met: BTreeMap<NodeId, Met>,
    /// The last run of this node, or of one that has come back, was stopped in good order and left its copies.
    pub was_stopped: bool,
    links: BTreeMap<Run, u32>,
    observing_since: Tick,
    looked: Tick,
    /// When losses were last refused: who accepts those that there are has not given up on resting nodes.
    refused: Tick,
}

/// The last run of a node that ever dialed this process.
#[derive(Clone, Copy, Debug)]
struct Met {
    incarnation: Incarnation,
    /// Of the peer protocol that it speaks.
    version: u8,
    since: Tick,
    /// It said that it rests.
    rests: bool,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    incarnation: Incarnation,
    /// Since when the map says, to this leader's knowledge, that it is up.
    up_since: Option<Tick>,
    heard: Option<Tick>,
    /// The newest map that it said it uses.
    epoch: Epoch,
    /// Since when that is behind the leader's, and the same.
    behind_since: Option<Tick>,
    /// When the leader began the first dial that proved the process gone: each heartbeat of another node may cause one more.
    gone: Option<Tick>,
    left: Option<Why>,
    down_since: Option<Tick>,
    /// When another node has last reached it while it was down.
    reached: Tick,
}

impl Watch {
    /// Leadership begins: what was seen earlier is forgotten, open connections are not.
    pub fn lead(&mut self, now: Tick) {
        self.seen.clear();
        self.observing_since = now;
        self.looked = now;
    }

    /// Silence until now proves nothing.
    pub fn listen_anew(&mut self, now: Tick) {
        self.observing_since = now;
    }

    /// This run has dialed, and speaks that version of the peer protocol.
    pub fn meet(&mut self, node: NodeId, incarnation: Incarnation, version: u8, now: Tick) {
        let met = self.met.entry(node).or_insert(Met { incarnation, version, since: now, rests: false });
        if incarnation > met.incarnation {
            *met = Met { incarnation, version, since: now, rests: false };
        }
    }

    /// What version of the peer protocol this run, or a later one, speaks; `None` if this process never met it.
    #[must_use]
    pub fn version_of(&self, node: NodeId, incarnation: Incarnation) -> Option<u8> {
        self.met.get(&node).filter(|met| met.incarnation >= incarnation).map(|met| met.version)
    }

    /// A control or Raft connection from this run was opened (or closed).
    pub fn link(&mut self, node: NodeId, incarnation: Incarnation, opened: bool) {
        let count = self.links.entry((node, incarnation)).or_default();
        *count = if opened { *count + 1 } else { count.saturating_sub(1) };
        if *count == 0 {
            self.links.remove(&(node, incarnation));
        }
    }

    /// Is a control or Raft connection from this run open?
    #[must_use]
    pub fn is_linked(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.links.contains_key(&(node, incarnation))
    }

    /// Has a later run than this one dialed, or been heard?
    #[must_use]
    pub fn is_succeeded(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.met.get(&node).is_some_and(|met| met.incarnation > incarnation)
    }

    /// A heartbeat of this run arrived; it uses the map of `epoch`.
    pub fn heard(&mut self, node: NodeId, incarnation: Incarnation, epoch: Epoch, now: Tick) {
        // A process that begins a new run keeps its connections.
        if let Some(met) = self.met.get_mut(&node).filter(|met| met.incarnation < incarnation) {
            *met = Met { incarnation, since: now, rests: false, ..*met };
        }
        let seen = self.entry(node, incarnation);
        if seen.incarnation == incarnation {
            seen.heard = Some(now);
            seen.epoch = seen.epoch.max(epoch);
            seen.gone = None;
        }
    }

    /// Before a heartbeat is [heard](Self::heard) whose map is of `epoch`: for how long that has stood still behind the `newest`.
    pub fn note_lag(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        epoch: Epoch,
        newest: Epoch,
        now: Tick,
    ) -> Duration {
        let observing_since = self.observing_since;
        let seen = self.entry(node, incarnation);
        seen.behind_since = seen.behind_since.or(Some(now)).filter(|_| epoch < newest && epoch <= seen.epoch);
        seen.behind_since.map_or(Duration::ZERO, |since| now.since(since.max(observing_since)))
    }

    /// Has a heartbeat of this run arrived since this node leads, with a map at least as new as `epoch`?
    #[must_use]
    pub fn has_heard(&self, node: NodeId, incarnation: Incarnation, epoch: Epoch) -> bool {
        let seen = self.seen.get(&node).filter(|seen| seen.incarnation == incarnation);
        seen.is_some_and(|seen| seen.heard.is_some() && seen.epoch >= epoch)
    }

    /// Has a heartbeat of this run arrived after that moment?
    #[must_use]
    pub fn has_heard_since(&self, node: NodeId, incarnation: Incarnation, moment: Tick) -> bool {
        self.seen.get(&node).is_some_and(|seen| seen.incarnation == incarnation && seen.heard > Some(moment))
    }

    /// The leader's own dial, begun at `began`, proved that the process of this run is gone.
    pub fn gone(&mut self, node: NodeId, incarnation: Incarnation, began: Tick) {
        let seen = self.entry(node, incarnation);
        if seen.incarnation == incarnation && seen.heard.is_none_or(|heard| heard < began) {
            seen.gone.get_or_insert(began);
        }
    }

    /// A dial was answered by this run after all.
    pub fn answered(&mut self, node: NodeId, incarnation: Incarnation) {
        let seen = self.entry(node, incarnation);
        if seen.incarnation == incarnation {
            seen.gone = None;
        }
    }

    /// Another node reaches this run, which is down: what only it has is waited for from now on.
    pub fn reached(&mut self, node: NodeId, incarnation: Incarnation, now: Tick) {
        self.entry(node, incarnation).reached = now;
    }

    /// This run said that it stops, and leaves its copies to the next one. Also to those who do not lead: they may when it
    /// is gone.
    pub fn rests(&mut self, node: NodeId, incarnation: Incarnation) {
        if let Some(met) = self.met.get_mut(&node) {
            met.rests |= met.incarnation == incarnation;
        }
    }

    /// Was that [noted](Self::rests)? Or may it have been said while this node was [stopped](Self::was_stopped) itself?
    #[must_use]
    pub fn takes_for_resting(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.met.get(&node).map_or(self.was_stopped, |met| met.rests && met.incarnation == incarnation)
    }

    /// This run serves no more: [`Why::Left`] or [`Why::Rests`].
    pub fn left(&mut self, node: NodeId, incarnation: Incarnation, why: Why) {
        let seen = self.entry(node, incarnation);
        if seen.incarnation == incarnation {
            seen.left = Some(why);
        }
    }

    /// How long a node has been down, as far as this leader knows.
    #[must_use]
    pub fn down_for(&self, node: NodeId, now: Tick) -> Duration {
        let since = self.seen.get(&node).and_then(|seen| seen.down_since);
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// How long nothing has been heard of a node, as far as this leader knows.
    #[must_use]
    pub fn silent_for(&self, node: NodeId, now: Tick) -> Duration {
        let heard = self.seen.get(&node).and_then(|seen| seen.heard).unwrap_or_default();
        now.since(heard.max(self.observing_since))
    }

    /// Looks at all nodes of the map. To be called at least every 100 ms while this node leads.
    pub fn decide(&mut self, map: &ClusterMap, grants: &Grants, timing: &Timing, now: Tick) -> Vec<Decision> {
        // Whom a leader does not hear while no quorum hears it, it cannot judge: it is the one that is cut off.
        let is_cut_off = grants.unconfirmed_for(now) > 2 * timing.confirm_window;
        if is_cut_off || now.since(self.looked) > STALL {
            self.observing_since = now;
        }
        if is_cut_off {
            self.seen.values_mut().for_each(|seen| seen.down_since = None);
        }
        self.looked = now;
        if map.loss_policy == LossPolicy::Refuse {
            self.refused = now;
        }
        self.seen.retain(|node, _| map.nodes.contains_key(node));
        self.met.retain(|node, _| map.nodes.contains_key(node));
        // A leader that is alone would write it into its log, to be agreed when others are back, and then it may be wrong.
        let may_judge = grants.is_confirmed(timing, now);
        let mut others = Vec::new();
        let mut decisions: Vec<Decision> = map
            .nodes
            .iter()
            .filter_map(|(&node, record)| {
                let incarnation = record.incarnation;
                match record.liveness {
                    Liveness::Up => {
                        let why = self.is_gone(node, incarnation, grants, timing, now);
                        let why = why.and_then(|why| {
                            self.may_rest(node, incarnation, why, map.loss_policy, timing, now)
                        });
                        if why.is_none() {
                            others.push((node, incarnation));
                        }
                        let why = why.filter(|_| may_judge)?;
                        Some(Decision::MarkDown { node, incarnation, why })
                    }
                    Liveness::Down { excluded } => {
                        let seen = self.entry(node, incarnation);
                        let (away, reached) = (now.since(*seen.down_since.get_or_insert(now)), seen.reached);
                        if away >= timing.rereplicate_after && !excluded {
                            Some(Decision::Exclude { node, incarnation })
                        } else {
                            (away.min(now.since(self.refused.max(reached))) >= REST_PATIENCE)
                                .then_some(Decision::GiveUp { node, incarnation })
                        }
                    }
                }
            })
            .collect();
        self.leave_resting_for_last(&mut decisions, &others, timing, now);
        decisions
    }

    /// What others hold too does not wait for who rests. So it is known first who of the `others` is there, and who is back, or
    /// has said that it rests, comes last: one that is marked down a moment later would have been left as the only holder.
    fn leave_resting_for_last(
        &self,
        decisions: &mut Vec<Decision>,
        others: &[Run],
        timing: &Timing,
        now: Tick,
    ) {
        let rank = |decision: &Decision| match decision {
            Decision::MarkDown { node, incarnation, why: Why::Rests } => match self.met.get(node) {
                Some(met) if met.rests => 3,
                _ if self.is_succeeded(*node, *incarnation) => 2,
                _ => 1,
            },
            Decision::MarkDown { .. } => 0,
            Decision::Exclude { .. } | Decision::GiveUp { .. } => u8::MAX,
        };
        let turn = decisions.iter().map(rank).min().unwrap_or_default();
        let lately = Tick(now.0.saturating_sub((3 * timing.heartbeat).as_nanos() as u64));
        let are_there = |node: &NodeId| {
            let since =
                self.seen.get(node).and_then(|seen| seen.gone).map_or(lately, |gone| gone.max(lately));
            let heard =
                |(other, run): &Run| self.seen.get(other).filter(|seen| seen.incarnation == *run)?.heard;
            others.iter().all(|other| heard(other).is_some_and(|heard| heard >= since))
        };
        decisions.retain(|decision| match decision {
            Decision::MarkDown { node, why: Why::Rests, .. } => {
                rank(decision) == turn && are_there(node) || self.silent_for(*node, now) >= HEIRS
            }
            Decision::MarkDown { .. } | Decision::Exclude { .. } | Decision::GiveUp { .. } => true,
        });
    }

    fn is_gone(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        grants: &Grants,
        timing: &Timing,
        now: Tick,
    ) -> Option<Why> {
        let linked = self.is_linked(node, incarnation);
        let observing_since = self.observing_since;
        let seen = self.entry(node, incarnation);
        seen.down_since = None;
        // A later run has spoken for itself, and may have ended before it was registered.
        if seen.incarnation > incarnation {
            return (seen.left.is_some() || seen.heard.is_some()).then_some(Why::Gone);
        }
        let up_since = *seen.up_since.get_or_insert(now);
        if seen.left.is_some() {
            return seen.left;
        }
        if seen.gone.is_some() && !linked {
            return Some(Why::Gone);
        }
        // A leader that was cut off granted nothing for a while, and a run that has just been registered was granted
        // nothing yet: a node that is alive must have had the time to be heard.
        let silent_since = seen.heard.unwrap_or_default().max(observing_since).max(up_since);
        let patience =
            if makes(Mistake::NoTakeoverWait) { timing.confirm_window } else { timing.lease_end() };
        let silent = now.since(silent_since) >= patience;
        // Nor does it decide meanwhile: the decision would lie in its log, and be agreed once it is back.
        let may_judge = grants.is_confirmed(timing, now);
        (silent && may_judge && grants.has_run_out(node, incarnation, timing, now)).then_some(Why::Silent)
    }

    /// Whether a run that is gone may have left its copies to the next one; `None` if that is about to say so itself.
    fn may_rest(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        why: Why,
        policy: LossPolicy,
        timing: &Timing,
        now: Tick,
    ) -> Option<Why> {
        let is_back = self.is_succeeded(node, incarnation);
        let says_enough = |met: &&Met| met.rests || is_back || now.since(met.since) >= STOPS;
        let Some(met) = self.met.get(&node).filter(says_enough) else {
            // Others were stopped in good order, and so was probably whoever has not come back since. One that was met
            // and is only silent hangs, unless a refusal counts as silence.
            let is_new = !self.met.contains_key(&node);
            let is_presumed = self.was_stopped || (is_new && policy == LossPolicy::Refuse);
            let may_have_ended =
                why == Why::Gone || why == Why::Silent && (is_new || !timing.trusts_refusals);
            if is_presumed && may_have_ended {
                return Some(Why::Rests);
            }
            let may_hear = is_new && why != Why::Left && now.since(self.observing_since) < RETURNS;
            return Some(why).filter(|_| !may_hear);
        };
        // Nobody can register while there is no leader.
        if is_back && now.since(met.since.max(self.observing_since)) < BACK {
            return None;
        }
        Some(if (is_back || met.rests) && why != Why::Left { Why::Rests } else { why })
    }

    fn entry(&mut self, node: NodeId, incarnation: Incarnation) -> &mut Seen {
        let fresh = Seen {
            incarnation,
            up_since: None,
            heard: None,
            epoch: Epoch(0),
            behind_since: None,
            gone: None,
            left: None,
            down_since: None,
            reached: Tick::default(),
        };
        let seen = self.seen.entry(node).or_insert(fresh);
        if incarnation > seen.incarnation {
            *seen = fresh;
        }
        seen
    }
}

#[cfg(test)]
mod tests;
