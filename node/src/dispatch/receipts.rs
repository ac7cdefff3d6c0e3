//! Have other nodes got what the scripts of a batch have published?
//!
//! For: holding the answer back until they have. Such messages set out from the node that runs the script, and its
//! client's next one may take a shorter way.
//! Not here: sending them (`publish`).

use super::publish::{PEERS_WAIT, others};
use crate::env::Tick;
use crate::net::forward::Pending;
use crate::node::Node;
use crate::store::notice::Notices;

/// Those of one batch.
#[derive(Default)]
pub(super) enum Receipts {
    #[default]
    None,
    Needed,
    Asked(Vec<Pending>),
}

impl Receipts {
    /// These are about to be announced.
    #[inline]
    pub fn note(&mut self, node: &Node, notices: &Notices) {
        if notices.has_messages() && others(node, &node.view()).next().is_some() {
            *self = Self::Needed;
        }
    }

    #[inline]
    pub fn are_needed(&self) -> bool {
        !matches!(self, Self::None)
    }

    /// Asks for them, so that they come while the batch waits for its copies.
    pub fn ask(&mut self, node: &Node) {
        if matches!(self, Self::Needed) {
            *self = Self::Asked(node.forwards().receipts());
        }
    }

    /// Waits for those that were asked for, as a publisher does, but for half of the time until `deadline` at most: the
    /// node that has forwarded the script waits too. One that does not come fails nothing.
    pub async fn wait(&mut self, node: &Node, deadline: Tick) {
        let Self::Asked(receipts) = std::mem::take(self) else { return };
        let now = node.clock().now();
        let until = now + PEERS_WAIT.min(deadline.since(now) / 2);
        for receipt in receipts {
            receipt.wait_at_most(until.since(node.clock().now())).await;
        }
    }
}
