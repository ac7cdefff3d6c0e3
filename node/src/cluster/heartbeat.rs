//! A node's signs of life.
//!
//! For: heartbeats to the leader, the lease that they earn, the epoch that they hear of, and registering a run that the
//! map does not know.
//! Not here: the leader's answers (`control`).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use korum_protocol::id::{Epoch, Incarnation};
use korum_protocol::map::MapChange;
use korum_protocol::peer::message::{ControlReply, ControlRequest, Heartbeat, HeartbeatReply};
use tokio::time::{Instant, sleep, sleep_until};

use super::ask::{ask_leader, find_leader, propose};
use super::shared::Shared;
use super::{Legacy, Standing};
use crate::env::mistake::{Mistake, makes};
use crate::executor::{blocking, lock};
use crate::saved;

/// Shortest time between two heartbeats, however many reasons there are to send one.
const GAP: Duration = Duration::from_millis(10);
/// Longest time to register.
const REGISTER: Duration = Duration::from_secs(3);
/// Heartbeats in vain before the other nodes are asked who leads.
const LOST_AFTER: u32 = 3;
/// The latest run that a leader is believed to know: counting on from it never ends.
const INCARNATION_MAX: Incarnation = Incarnation(1 << 62);

/// Heartbeats for ever.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut leader = shared.consensus.leader();
    let mut views = shared.consensus.views();
    let mut membership_epoch = Epoch(0);
    let mut in_vain = 0;
    // Beside the heartbeats: nodes that do not answer take long to ask, and whoever leads must go on hearing this one.
    let mut search: Option<Search<'_>> = None;
    loop {
        let next = Instant::now() + shared.timing.heartbeat;
        if *shared.standing.borrow() == Standing::Left {
            return;
        }
        match beat(&shared).await {
            Outcome::Heard => (in_vain, search) = (0, None),
            Outcome::Again => continue,
            Outcome::Unheard => in_vain += 1,
        }
        // Whoever this node believes to lead: itself, too. One that led when it ended takes itself for the leader when
        // it starts again, and may have been replaced, even forgotten.
        if in_vain >= LOST_AFTER && search.is_none() {
            in_vain = 0;
            search = Some(Box::pin(find_leader(&shared)));
        }
        tokio::select! {
            biased;
            () = ended(&mut search) => search = None,
            () = sleep(GAP) => {}
        }
        loop {
            tokio::select! {
                biased;
                // First: reasons for a heartbeat may come all the time, and the search must go on.
                () = ended(&mut search) => {
                    search = None;
                    break;
                }
                () = shared.beat.notified() => break,
                changed = leader.changed() => match changed {
                    Ok(()) => {
                        search = None;
                        break;
                    }
                    Err(_) => return,
                },
                changed = views.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // A leader admits and promotes whom it knows to be up to date.
                    let now = views.borrow_and_update().as_ref().map(|view| view.map.membership_epoch);
                    if now.is_some_and(|now| now != membership_epoch) {
                        membership_epoch = now.unwrap_or_default();
                        break;
                    }
                }
                () = sleep_until(next) => break,
            }
        }
    }
}

/// An epoch whose map has every change that was answered, at any node, before this call. Returns when a leader with a
/// quorum's word has told it, which may be never.
///
/// That word is up to `confirm-window` old, so this holds while no other leader is elected within that time: with the
/// default timing voters refuse that, unless they find the leader's process gone.
pub(super) async fn agreed_epoch(shared: &Shared) -> Epoch {
    loop {
        if *shared.standing.borrow() != Standing::Left
            && let Some(HeartbeatReply::Granted { epoch, .. }) =
                send(shared, shared.local.incarnation()).await
        {
            return epoch;
        }
        sleep(shared.timing.heartbeat).await;
    }
}

/// The other nodes are being asked who leads.
type Search<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

enum Outcome {
    Heard,
    Again,
    Unheard,
}

/// One heartbeat of this run, and the leader's answer.
async fn send(shared: &Shared, incarnation: Incarnation) -> Option<HeartbeatReply> {
    let request = ControlRequest::Heartbeat(Heartbeat {
        node: shared.me(),
        incarnation,
        epoch: shared.view().map_or(Epoch(0), |view| view.map.epoch),
        evidence: lock(&shared.evidence).recent(shared.clock.now()),
    });
    // A lost answer must leave time for two more attempts within the lease.
    match ask_leader(shared, request, shared.timing.lease / 3).await {
        Ok(ControlReply::Heartbeat(reply)) => Some(reply),
        _ => None,
    }
}

async fn beat(shared: &Arc<Shared>) -> Outcome {
    let sent_at = shared.clock.now();
    let incarnation = shared.local.incarnation();
    let Some(reply) = send(shared, incarnation).await else { return Outcome::Unheard };
    match reply {
        HeartbeatReply::Granted { lease_ms, .. } => {
            if !forget_legacy(shared).await {
                return Outcome::Heard;
            }
            let (granted, mine) = (Duration::from_millis(lease_ms.into()), shared.timing.lease);
            if lock(&shared.leading).grants.heard(granted) && granted != mine {
                tracing::warn!(
                    ?granted,
                    ?mine,
                    "the leader's setting `lease` differs from this node's: give all nodes the same"
                );
            }
            // An answer can promise no more than this node would ever grant.
            let duration = granted.min(mine);
            let sent_at = if makes(Mistake::LeaseFromAnswer) { shared.clock.now() } else { sent_at };
            shared.lease.extend(sent_at, duration);
            stand(shared, Standing::Serving);
            Outcome::Heard
        }
        HeartbeatReply::NotLeader(_) => {
            if lock(&shared.hint).is_some() {
                shared.beat.notify_one();
            }
            Outcome::Unheard
        }
        HeartbeatReply::NotConfirmed => {
            // Whoever Raft names now may be the better one.
            *lock(&shared.hint) = None;
            sleep(GAP).await;
            Outcome::Unheard
        }
        HeartbeatReply::MarkedDown { known } if known > INCARNATION_MAX.max(incarnation) => {
            tracing::warn!(%known, "the leader names a run of this node that cannot have been");
            Outcome::Unheard
        }
        HeartbeatReply::MarkedDown { known } => {
            tracing::warn!(%incarnation, %known, "the cluster marked this run of the node down: it begins a new one");
            if !begin_incarnation(shared, known).await {
                return Outcome::Heard;
            }
            register(shared).await
        }
        HeartbeatReply::NotRegistered => register(shared).await,
        HeartbeatReply::Unknown => {
            shared.lease.revoke(shared.clock.now());
            stand(shared, Standing::Forgotten);
            Outcome::Heard
        }
    }
}

/// Waits until a search has ended; for ever, if there is none.
async fn ended(search: &mut Option<Search<'_>>) {
    match search {
        Some(search) => search.await,
        None => std::future::pending().await,
    }
}

/// A newer run of the same process: what it held belongs to others now, unless it was taken to rest.
async fn begin_incarnation(shared: &Arc<Shared>, known: Incarnation) -> bool {
    shared.lease.revoke(shared.clock.now());
    stand(shared, Standing::Registering);
    let on_disk = Arc::clone(shared);
    let begun =
        blocking(move || lock(&on_disk.identity).as_mut().map(|identity| identity.begin_incarnation(known)));
    match begun.await {
        Ok(Some(Ok(incarnation))) => {
            let is_displaced = known > shared.local.incarnation();
            shared.local.set_incarnation(incarnation);
            // Another process has been this node meanwhile.
            if is_displaced {
                *lock(&shared.in_memory) = None;
            }
            (shared.callbacks.on_reincarnation)(incarnation);
            true
        }
        Ok(Some(Err(error))) => {
            tracing::error!(%error, "cannot begin a new incarnation: the data directory is not writable");
            false
        }
        Ok(None) | Err(_) => false,
    }
}

/// What makes this run known. With the copies of the last one, what the map says that it held may stay.
fn registering(shared: &Shared) -> MapChange {
    let (node, registration) = (shared.me(), shared.registration());
    match *lock(&shared.in_memory) {
        Some(Legacy { run, seen }) => MapChange::Resume { node, registration, run, seen },
        None => MapChange::Register { node, registration },
    }
}

/// Before this run serves anything, what the last one left has to go. Until then another start may still need it.
async fn forget_legacy(shared: &Shared) -> bool {
    if shared.legacy_left().is_none() {
        return true;
    }
    let dir = shared.dir.clone();
    let gone = blocking(move || saved::forget(&dir)).await.map_err(io::Error::other).and_then(|gone| gone);
    if let Err(error) = &gone {
        tracing::error!(%error, "cannot serve: the saved copies of the last run cannot be removed");
    }
    shared.has_forgotten_legacy.store(gone.is_ok(), Relaxed);
    gone.is_ok()
}

async fn register(shared: &Shared) -> Outcome {
    stand(shared, Standing::Registering);
    match propose(shared, registering(shared), REGISTER).await {
        Ok(epoch) => {
            tracing::info!(incarnation = %shared.local.incarnation(), %epoch, "registered");
            let request = ControlRequest::CompareSettings { databases: shared.about.databases };
            if let Ok(ControlReply::Refused(refusal)) = ask_leader(shared, request, shared.timing.lease).await
            {
                tracing::error!(%refusal, "this node is not set as the others");
            }
            Outcome::Again
        }
        Err(error) => {
            tracing::warn!(%error, "cannot register yet");
            Outcome::Heard
        }
    }
}

/// The node stands so from now on, unless it has gone for good.
pub(super) fn stand(shared: &Shared, standing: Standing) {
    shared.standing.send_if_modified(|known| {
        let changed =
            *known != standing && !matches!(known, Standing::Left | Standing::GivenUp | Standing::LeftBehind);
        if changed {
            *known = standing;
        }
        changed
    });
}
