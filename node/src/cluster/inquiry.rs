//! Is a node gone for all, or only for the leader?
//!
//! For: what the leader asks the others before it gives up what only one node has. One broken link is enough for a leader
//! not to hear a node, nor that it has stopped in good order; and the two ends of that link have dropped each other's copies.
//! Not here: that a node is marked down all the same, which takes no one's word (`liveness`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::View;
use korum_protocol::peer::message::{ControlReply, ControlRequest, Purpose, Whereabouts};
use tokio::task::JoinSet;

use super::Run;
use super::ask::exchange;
use super::seek::{dial_time, patience};
use super::shared::{Shared, peer_address};
use crate::env::Tick;
use crate::executor::lock;

/// The first version of the peer protocol that knows [`ControlRequest::Inquire`].
const INQUIRE_SINCE: u8 = 26;
/// Pause before the others are asked again about a node that is still waited for.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// What the leader has asked lately.
#[derive(Default)]
pub(super) struct Inquiries(BTreeMap<Run, Inquiry>);

#[derive(Default)]
struct Inquiry {
    is_open: bool,
    /// The last one, and when it came.
    outcome: Option<(Whereabouts, Tick)>,
}

impl Inquiries {
    /// The most that another node knows of this run; `None` until they have said it, which wakes the coordinator.
    pub fn whereabouts(&mut self, shared: &Arc<Shared>, view: &Arc<View>, run: Run) -> Option<Whereabouts> {
        if view.map.version() < INQUIRE_SINCE || run.0 == shared.me() {
            return Some(Whereabouts::Unknown);
        }
        // Long enough for the next one to have come.
        let (now, kept) = (shared.clock.now(), 2 * ASK_AGAIN + patience(shared));
        self.0.retain(|_, inquiry| {
            inquiry.outcome.take_if(|(_, came)| now.since(*came) > kept);
            inquiry.is_open || inquiry.outcome.is_some()
        });
        let inquiry = self.0.entry(run).or_default();
        if !inquiry.is_open && inquiry.outcome.is_none_or(|(_, came)| now.since(came) >= ASK_AGAIN) {
            inquiry.is_open = true;
            // It ends by itself within `patience`.
            tokio::spawn(inquire(Arc::clone(shared), Arc::clone(view), run));
        }
        inquiry.outcome.map(|(whereabouts, _)| whereabouts)
    }
}

async fn inquire(shared: Arc<Shared>, view: Arc<View>, run @ (node, incarnation): Run) {
    let mut questions = JoinSet::new();
    // One that is just back has voted, and is still shown down.
    let has_answered =
        |other| shared.rpc.answered(other).is_some_and(|at| shared.clock.now().since(at) < ASK_AGAIN);
    let is_asked =
        |other| other != node && other != shared.me() && (view.map.is_up(other) || has_answered(other));
    for (&other, record) in view.map.nodes.iter().filter(|(other, _)| is_asked(**other)) {
        let shared = Arc::clone(&shared);
        let address = shared.rpc.address_of(other).unwrap_or_else(|| peer_address(&record.addresses));
        questions.spawn(async move {
            shared.rpc.revive(other);
            let question = ControlRequest::Inquire { node, incarnation };
            match exchange(&shared, other, &address, question, patience(&shared)).await {
                Ok(ControlReply::Whereabouts(whereabouts)) => whereabouts,
                Ok(_) | Err(_) => Whereabouts::Unknown,
            }
        });
    }
    let most = questions.join_all().await.into_iter().max().unwrap_or(Whereabouts::Unknown);
    let inquiry = Inquiry { is_open: false, outcome: Some((most, shared.clock.now())) };
    lock(&shared.leading).inquiries.0.insert(run, inquiry);
    shared.look.notify_one();
}

/// What this node can tell the leader of that run.
pub(super) async fn answer(shared: &Shared, (node, incarnation): Run) -> Whereabouts {
    if let Some(Ok(_)) = shared.rpc.probe(node, Purpose::Control, dial_time(shared)).await {
        Whereabouts::Reached
    } else if lock(&shared.leading).watch.takes_for_resting(node, incarnation) {
        Whereabouts::Rests
    } else {
        Whereabouts::Unknown
    }
}
