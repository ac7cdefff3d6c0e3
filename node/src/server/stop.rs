//! Why a node ends, and how it takes leave.
//!
//! For: signals, handing partitions over, and closing on clients.
//! Not here: the order of it (`server`), saving copies (`saved`).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::map::View;
use tokio::time::timeout;

use crate::cluster::Standing;
use crate::cluster::liveness::Why;
use crate::node::Node;
use crate::replication::primary::Waits;
use crate::script::cache::TIME_LIMIT;

/// Longest time for a script to end, a little more than one may take by default. No new client gets in meanwhile.
const SCRIPT_WAIT: Duration = TIME_LIMIT.saturating_add(Duration::from_millis(500));
/// Longest time, when a node leaves, for what it executed to be acknowledged by the other holders.
const SETTLE_WAIT: Duration = Duration::from_millis(500);
/// The same for what was still executed meanwhile.
const LAST_WRITES_WAIT: Duration = Duration::from_millis(100);
/// Longest time for the map that names others as primaries.
const REPLACED_WAIT: Duration = Duration::from_secs(1);
/// Longest time for connections to end.
const CLOSE_WAIT: Duration = Duration::from_secs(1);
/// Longest pause between two looks at what it waits for.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Why the node ends.
#[derive(PartialEq, Eq)]
pub(super) enum Stop {
    /// A signal or `SHUTDOWN`.
    Asked,
    /// It was drained or forgotten: the map does not know it any more.
    Forgotten,
    /// It gave up its own cluster to join another.
    GivenUp,
    /// The quorum was re-formed without it.
    LeftBehind,
    /// Raft cannot go on, and why.
    AgreementEnded(String),
}

/// The signals that ask a process to end. Taken once: afterwards they end nothing by themselves.
#[cfg(not(feature = "sim"))]
pub(super) struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

#[cfg(not(feature = "sim"))]
impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};

        let terminate = signal(SignalKind::terminate())?;
        Ok(Self { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Waits for one of them.
    pub(super) async fn asked(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// A simulation uses [`Node::shutdown`].
#[cfg(feature = "sim")]
pub(super) struct Signals;

#[cfg(feature = "sim")]
impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub(super) async fn asked(&mut self) {
        std::future::pending().await
    }
}

pub(super) async fn until_stopped(node: &Node, signals: &mut Signals) -> Stop {
    let mut asked = node.shutdown.subscribe();
    let mut standing = node.cluster().standing();
    let has_ended = |standing: &Standing| {
        matches!(standing, Standing::Forgotten | Standing::GivenUp | Standing::LeftBehind)
    };
    tokio::select! {
        () = signals.asked() => Stop::Asked,
        _ = asked.wait_for(|&is_asked| is_asked) => Stop::Asked,
        reason = node.cluster().ended() => Stop::AgreementEnded(reason),
        standing = standing.wait_for(has_ended) => match standing.as_deref() {
            Ok(Standing::GivenUp) => Stop::GivenUp,
            Ok(Standing::LeftBehind) => Stop::LeftBehind,
            _ => Stop::Forgotten,
        },
    }
}

/// A run that registers can hand over only when the map knows it. Waits for that, for a bounded time.
pub(super) async fn take_part(node: &Node) {
    let end = node.clock().now() + REPLACED_WAIT;
    let is_coming = || {
        let standing = *node.cluster().standing().borrow();
        !node.is_known() && matches!(standing, Standing::Registering | Standing::Serving)
    };
    while is_coming() && node.clock().now() < end {
        node.changed_within(LOOK_AGAIN).await;
    }
}

/// Lets others take over without an error on any client port: what was executed here is settled and answered, what
/// was not waits, and is forwarded as soon as the map names another primary. False if nobody else has some of it.
pub(super) async fn hand_over(node: &Arc<Node>, why: Why) -> bool {
    // A script may hold up answers, for which others wait only `LAST_WORDS` once this node is down in the map.
    let _ = timeout(SCRIPT_WAIT, node.heralds.catch_up()).await;
    node.stop_executing();
    let is_settled = timeout(SETTLE_WAIT, settled(node)).await.is_ok();
    node.cluster().stop_serving();
    // A worker may have been in the middle of a batch.
    if is_settled && timeout(LAST_WRITES_WAIT, settled(node)).await.is_ok() {
        node.cluster().say_handed_over().await;
    }
    if !node.cluster().leave(why).await {
        return false;
    }
    let (id, mut views) = (node.id(), node.cluster().views());
    let is_replaced = |view: &Option<Arc<View>>| {
        view.as_ref().is_some_and(|view| view.map.nodes.get(&id).is_none_or(|record| !record.is_up()))
    };
    if let Ok(Ok(view)) = timeout(REPLACED_WAIT, views.wait_for(is_replaced)).await {
        return view.as_ref().is_some_and(|view| !view.holds(id));
    }
    node.cluster().repeat_farewell(why).await;
    false
}

/// Waits until all holders have what was executed here.
async fn settled(node: &Node) {
    loop {
        let (mut waits, changed) = (Waits::default(), node.changed_within(LOOK_AGAIN));
        node.store().for_each(|_, partition| {
            if let Some(primary) = partition.as_primary() {
                primary.settlement(&mut waits);
            }
        });
        if waits.all().await {
            return;
        }
        changed.await;
    }
}

/// Every connection is answered what it has asked, and closed.
pub(super) async fn close_clients(node: &Node) {
    node.departure.send_replace(true);
    let _ = timeout(CLOSE_WAIT, node.departure.closed()).await;
    node.clients.kill_all();
    let _ = timeout(CLOSE_WAIT, async {
        while !node.clients.is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}
