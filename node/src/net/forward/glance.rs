//! Glances at other nodes (`dispatch::glance`).
//!
//! For: both ends of one on a forward connection, and finding out by one whether that still carries anything.
//! Not here: whose keys it carries, and how long it is waited for (`net::connection::relay`).

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use korum_protocol::id::NodeId;
use korum_protocol::rope::Rope;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::answers::encode_one;
use super::{Answer, Channel, Forwards, GLANCE, Outcome};
use crate::dispatch::glance::{self, Glancer};
use crate::node::Node;

/// The version of the peer protocol that has them first.
pub(super) const GLANCE_SINCE: u8 = 13;
/// A connection on which nothing is asked for so long is tried, about when TCP's keepalive would. That also keeps the clocks
/// of its ends compared (`age`).
const IDLE: Duration = Duration::from_secs(10);
/// A connection whose trial has had no answer for this part of `request-timeout` gets no requests until it has one.
const MUTE_PART: u32 = 5;

/// One on its way; it may be dropped.
pub struct Glance(Option<oneshot::Receiver<Outcome>>);

impl Forwards {
    /// Asks a peer for a glance at these keys; never waits.
    #[must_use]
    pub fn glance(&self, target: NodeId, keys: &[u8]) -> Glance {
        let channel = self.channel(target).filter(|channel| channel.version >= GLANCE_SINCE);
        Glance(channel.and_then(|channel| channel.ask(GLANCE, &[], keys.into(), 1)).map(|(_, sights)| sights))
    }
}

impl Glance {
    /// Its sights; `None` if there will be none. Not to be asked again after either.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let Some(receiver) = &mut self.0 else { return Poll::Ready(None) };
        Pin::new(receiver).poll(context).map(|outcome| match outcome.ok()?.ok()?.next()? {
            Answer::Reply(sights) => Some(sights.into_bytes()),
            Answer::NotExecuted | Answer::Unknown => None,
        })
    }
}

/// Returns when a batch has had no answer in time, or none was asked for long, and then a glance at no key has none either,
/// which waits for no partition and no copy. A damaged length does that: the rest of its frame never comes, and so no checksum
/// is compared.
pub(super) async fn until_mute(node: &Node, peer: NodeId, channel: &Channel) {
    loop {
        let before = channel.asked();
        if timeout(IDLE, channel.doubted.notified()).await.is_err() && channel.asked() != before {
            continue;
        }
        let asked = (channel.version >= GLANCE_SINCE).then(|| channel.ask(GLANCE, &[], Rope::new(), 1));
        let Some((_, mut sights)) = asked.flatten() else { continue };
        let patience = node.config().limits.request_timeout;
        if timeout(patience / MUTE_PART, &mut sights).await.is_ok() {
            continue;
        }
        channel.is_mute.store(true, Relaxed);
        tracing::warn!(?peer, "a node is silent: nothing more is forwarded to it until it answers");
        if timeout(patience - patience / MUTE_PART, sights).await.is_err() {
            return;
        }
        channel.is_mute.store(false, Relaxed);
        node.notify_changed();
    }
}

/// The body of the frame that answers this one.
pub(super) fn answer(node: &Node, glancer: &mut Glancer, mut body: Bytes) -> Result<Rope, String> {
    let id = body.try_get_u64().map_err(|error| error.to_string())?;
    encode_one(id, glancer.room_for(&body), |sights| {
        let start = sights.len();
        glancer.answer(node, &body, node.clock().now(), sights)?;
        glance::count(node, &sights[start..]);
        Ok(())
    })
}
