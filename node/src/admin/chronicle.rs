//! What has happened to the cluster lately, as this node saw it.
//!
//! For: the last events on the node's page, and since when it has all its copies. Events are read off the map: each is the
//! difference between two of its versions, so no other room has to report anything.
//! Not here: the log of the process (`log`).

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::{Liveness, Membership, NodeRecord, Row, View};

use super::health::has_all_copies;
use super::json::{Object, list};
use super::status::{client_address, is_moving};
use crate::executor::lock;

/// Most events that are kept: what fits a page.
const EVENTS_MAX: usize = 50;

/// One event.
#[derive(Clone, Debug)]
struct Event {
    /// Unix time, in milliseconds.
    at_ms: u64,
    epoch: Epoch,
    text: String,
}

/// The last events, the newest first.
#[derive(Default)]
pub struct Chronicle {
    events: Mutex<VecDeque<Event>>,
    /// The run of this node that has had all its copies; 0 if none yet.
    caught_up: AtomicU64,
}

impl Chronicle {
    /// That run of this node has had, at one moment, every copy that it should have.
    #[must_use]
    pub fn has_caught_up(&self, run: Incarnation) -> bool {
        self.caught_up.load(Ordering::Acquire) == run.0
    }

    /// Another map is in force at the node `me`; `at_ms` is Unix time, in milliseconds. Called by one task only.
    pub fn read(&self, old: &View, new: &View, me: NodeId, at_ms: u64) {
        if let Some(record) = new.map.nodes.get(&me).filter(|record| !self.has_caught_up(record.incarnation))
            && has_all_copies(new, me)
        {
            self.caught_up.store(record.incarnation.0, Ordering::Release);
        }
        // The first map that a node knows tells of nothing that happened.
        for text in changes(old, new).into_iter().filter(|_| old.map.epoch != Epoch(0)) {
            self.add(Event { at_ms, epoch: new.map.epoch, text });
        }
    }

    /// A list for programs.
    #[must_use]
    pub fn json(&self) -> String {
        let events = lock(&self.events);
        list(events.iter().map(|event| {
            Object::new().raw("at_ms", event.at_ms).raw("epoch", event.epoch).text("text", &event.text).end()
        }))
    }

    fn add(&self, event: Event) {
        let mut events = lock(&self.events);
        events.truncate(EVENTS_MAX - 1);
        events.push_front(event);
    }
}

/// What happened between two maps, in words.
fn changes(old: &View, new: &View) -> Vec<String> {
    let mut texts = Vec::new();
    for (id, record) in &new.map.nodes {
        let address = client_address(record);
        match old.map.nodes.get(id) {
            None => texts.push(format!("{address} joins")),
            Some(before) => texts.extend(change(before, record).map(|what| format!("{address} {what}"))),
        }
    }
    let gone = old.map.nodes.iter().filter(|(id, _)| !new.map.nodes.contains_key(id));
    texts.extend(gone.map(|(_, record)| format!("{} has left the cluster", client_address(record))));
    if old.map.replication != new.map.replication {
        texts.push(format!("{} copies of each partition are wanted", new.map.replication));
    }
    let lost = new.map.lost_total.saturating_sub(old.map.lost_total);
    if lost > 0 {
        texts.push(format!("{lost} partitions have lost all their copies"));
    }
    match (moving(old).next().is_some(), moving(new).next().is_some()) {
        (false, true) => texts.push(format!("{} partitions begin to move", moving(new).count())),
        (true, false) => texts.push("all partitions are where they belong".to_owned()),
        _ => {}
    }
    texts
}

/// The partitions of the whole cluster that are on their way.
fn moving(view: &View) -> impl Iterator<Item = &Row> {
    view.exceptions().map(|(_, row)| row).filter(|row| is_moving(view, row))
}

fn change(old: &NodeRecord, new: &NodeRecord) -> Option<&'static str> {
    match (old.liveness, new.liveness) {
        (Liveness::Up, Liveness::Down { .. }) => return Some("is down"),
        (Liveness::Down { excluded: false }, Liveness::Down { excluded: true }) => {
            return Some("stays away: its copies are made elsewhere");
        }
        (Liveness::Down { .. }, Liveness::Up) => return Some("is back, and catches up"),
        _ if old.incarnation != new.incarnation => return Some("has started again, and catches up"),
        _ => {}
    }
    match (old.membership, new.membership) {
        (Membership::Joining, Membership::Member) => Some("is a member"),
        (Membership::Member | Membership::Joining, Membership::Leaving) => Some("is drained"),
        (Membership::Leaving, Membership::Member) => Some("stays after all"),
        _ if old.weight != new.weight => Some("gets another share of the data"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::test_maps::{after, caught_up, join, single};

    #[test]
    fn a_join_is_told_from_its_beginning_to_its_end() {
        let alone = single(64);
        let moving = after(&alone, &join(2));
        let begin = changes(&alone, &moving);
        assert!(begin[0].ends_with(" joins") && begin[1] == "64 partitions begin to move", "{begin:?}");
        assert_eq!(changes(&moving, &caught_up(&moving)), ["all partitions are where they belong"]);
        assert!(changes(&moving, &moving).is_empty());
    }

    #[test]
    fn a_node_has_caught_up_once_and_for_all() {
        let (alone, chronicle) = (single(64), Chronicle::default());
        let moving = after(&alone, &join(2));
        let run = moving.map.nodes[&NodeId(2)].incarnation;
        chronicle.read(&alone, &moving, NodeId(2), 1);
        assert!(!chronicle.has_caught_up(run));
        chronicle.read(&moving, &caught_up(&moving), NodeId(2), 2);
        chronicle.read(&caught_up(&moving), &moving, NodeId(2), 3);
        assert!(chronicle.has_caught_up(run));
    }

    #[test]
    fn only_the_newest_events_are_kept() {
        let chronicle = Chronicle::default();
        for at_ms in 0..100 {
            chronicle.add(Event { at_ms, epoch: Epoch(1), text: "x".to_owned() });
        }
        let json = chronicle.json();
        assert!(json.starts_with("[{\"at_ms\":99,") && json.matches("at_ms").count() == EVENTS_MAX, "{json}");
    }
}
