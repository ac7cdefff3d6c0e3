//! Is a node gone for all, or only for the leader?
//!
//! For: what the leader asks the others before it gives up what only one node has. One broken link is enough for a leader
//! not to hear a node, nor that it has stopped in good order; and the two ends of that link have dropped each other's copies.
//! Not here: how they find out (`seek`); that the node is marked down all the same, which takes no one's word (`liveness`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::View;
use korum_protocol::peer::message::Whereabouts;
use tokio::task::JoinSet;

use super::Run;
use super::seek::{INQUIRE_SINCE, found_by, patience};
use super::shared::{Leading, Shared};
use crate::env::Tick;
use crate::executor::lock;

/// Pause before the others are asked again about a node that is still waited for.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// What the leader has asked lately.
pub(super) type Inquiries = BTreeMap<Run, Inquiry>;

#[derive(Default)]
pub(super) struct Inquiry {
    is_open: bool,
    last: Option<Outcome>,
}

#[derive(Clone, Copy)]
struct Outcome {
    known: Whereabouts,
    began: Tick,
    ended: Tick,
}

/// The most that another node knows of this run; `None` until they have said it, which wakes the coordinator.
pub(super) fn whereabouts(
    shared: &Arc<Shared>,
    leading: &mut Leading,
    view: &Arc<View>,
    run: Run,
) -> Option<Whereabouts> {
    if view.map.version() < INQUIRE_SINCE || run.0 == shared.me() {
        return Some(Whereabouts::Unknown);
    }
    // Long enough for the next one to have ended.
    let (now, kept) = (shared.clock.now(), 2 * ASK_AGAIN + patience(shared));
    let Leading { inquiries, watch, .. } = leading;
    inquiries.retain(|&(node, incarnation), inquiry| {
        inquiry.last.take_if(|last| {
            now.since(last.ended) > kept || watch.has_heard_since(node, incarnation, last.began)
        });
        inquiry.is_open || inquiry.last.is_some()
    });
    let inquiry = inquiries.entry(run).or_default();
    let known = inquiry.last.map(|last| last.known);
    if !inquiry.is_open && inquiry.last.is_none_or(|last| now.since(last.ended) >= ASK_AGAIN) {
        inquiry.is_open = true;
        // It ends by itself within `patience`.
        tokio::spawn(inquire(
            Arc::clone(shared),
            Arc::clone(view),
            run,
            known.unwrap_or(Whereabouts::Unknown),
        ));
    }
    known
}

/// Who does not answer may be the one that has told what was known `before`.
async fn inquire(shared: Arc<Shared>, view: Arc<View>, run: Run, before: Whereabouts) {
    let (began, mut questions) = (shared.clock.now(), JoinSet::new());
    // One that is just back has voted, and is still shown down.
    let has_answered = |other| shared.rpc.answered(other).is_some_and(|at| began.since(at) < ASK_AGAIN);
    let is_there = |other| view.map.is_up(other) || has_answered(other);
    for &other in
        view.map.nodes.keys().filter(|&&other| other != run.0 && other != shared.me() && is_there(other))
    {
        let shared = Arc::clone(&shared);
        questions.spawn(async move { found_by(&shared, other, run).await.unwrap_or(before) });
    }
    let known = questions.join_all().await.into_iter().max().unwrap_or(Whereabouts::Unknown);
    let last = Some(Outcome { known, began, ended: shared.clock.now() });
    lock(&shared.leading).inquiries.insert(run, Inquiry { is_open: false, last });
    shared.look.notify_one();
}
