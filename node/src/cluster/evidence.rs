//! Which runs has this node found gone lately?
//!
//! For: proofs that every node keeps and repeats in its heartbeats, so that a new leader starts from them. Pure.
//! Not here: dialing (`probe`), what the leader makes of them (`liveness`).

use std::collections::BTreeMap;
use std::time::Duration;

use korum_protocol::id::{Incarnation, NodeId};
use korum_protocol::peer::message::{EVIDENCE_MAX, Evidence};

use crate::env::Tick;

/// Recent proofs that runs are gone, as this node saw them.
#[derive(Debug, Default)]
pub struct EvidenceLog {
    seen: BTreeMap<NodeId, (Incarnation, Tick)>,
}

impl EvidenceLog {
    /// How long evidence is repeated: longer than an election and a takeover.
    const KEPT: Duration = Duration::from_secs(10);

    /// A dial proved this run gone; true if that was not known yet.
    pub fn add(&mut self, node: NodeId, incarnation: Incarnation, now: Tick) -> bool {
        let known = self.seen.insert(node, (incarnation, now));
        known.is_none_or(|(known, at)| known != incarnation || now.since(at) > Self::KEPT)
    }

    /// The node answered (or is down in the map): the evidence is settled.
    pub fn clear(&mut self, node: NodeId) {
        self.seen.remove(&node);
    }

    /// Is this run known to be gone?
    #[must_use]
    pub fn holds(&self, node: NodeId, incarnation: Incarnation, now: Tick) -> bool {
        self.seen.get(&node).is_some_and(|(known, at)| *known == incarnation && now.since(*at) <= Self::KEPT)
    }

    /// What is still recent, in message form.
    #[must_use]
    pub fn recent(&mut self, now: Tick) -> Vec<Evidence> {
        self.seen.retain(|_, (_, at)| now.since(*at) <= Self::KEPT);
        self.seen
            .iter()
            .take(EVIDENCE_MAX)
            .map(|(&node, &(incarnation, at))| Evidence {
                node,
                incarnation,
                age_ms: now.since(at).as_millis() as u32,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: NodeId = NodeId(2);
    const RUN: Incarnation = Incarnation(1);

    #[test]
    fn evidence_is_kept_for_a_while_and_told_once() {
        let (mut log, now) = (EvidenceLog::default(), Tick(50_000_000_000));
        assert!(log.add(TWO, RUN, now));
        assert!(!log.add(TWO, RUN, now + Duration::from_secs(1)));
        assert!(log.add(TWO, RUN.next(), now + Duration::from_secs(1)));
        assert!(log.holds(TWO, RUN.next(), now + Duration::from_secs(2)));
        assert!(!log.holds(TWO, RUN, now));
        assert_eq!(log.recent(now + Duration::from_secs(3))[0].age_ms, 2000);
        assert!(log.recent(now + Duration::from_secs(30)).is_empty());
    }
}
