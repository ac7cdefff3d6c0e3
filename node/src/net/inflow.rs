//! A large write of a client, from its first bytes to its answer, under a memory limit.
//!
//! For: reading it no faster than there is room, and having room made for what has come of it beyond the budget of
//! requests. What a client has only announced pushes no key out, nor does a request that is silent or no write.
//! Not here: whose turn it is (`intake`), how high memory may stand (`store::limit`).

use std::pin::pin;
use std::sync::Arc;

use tokio::time::sleep;

use super::clients::{Client, Flag};
use super::front::Write;
use super::intake::{LIMIT_PART, Turn};
use crate::node::Node;
use crate::store::limit::{BRIM_LOOK, Coming, Inlet, LAPSE, OUT_OF_MEMORY, Scratch};

/// A script of up to this part of the limit runs in a full node: several may at once, each with its copies.
const SCRIPT_PART: u64 = 256;

/// One request, or one transaction. Dropping it gives up its room.
pub(super) struct Inflow {
    node: Arc<Node>,
    client: Arc<Client>,
    coming: Coming,
}

impl Inflow {
    /// Nothing of it counts yet.
    pub(super) fn new(node: &Arc<Node>, client: &Arc<Client>) -> Self {
        client.set_flag(Flag::Inflow, true);
        Self { node: Arc::clone(node), client: Arc::clone(client), coming: Coming::new(node, 0) }
    }

    /// So many bytes of it are here that are not data. The budget of requests is for those that have their `turn`.
    pub(super) fn note(&mut self, bytes: usize, turn: Option<&Turn>) {
        let budget =
            if turn.is_some_and(Turn::is_kept) { self.node.live.maxmemory() / LIMIT_PART } else { 0 };
        self.coming.set(bytes.saturating_sub(budget as usize));
    }

    /// Can there be room for all of it, so many bytes?
    pub(super) async fn may_grow_to(&self, bytes: usize) -> bool {
        self.coming.may_grow_to(bytes).await
    }

    /// Waits until more may be read; true if it had to. Safe to drop.
    pub(super) async fn room(&self) -> bool {
        let mut has_waited = false;
        while self.node.holds_back(Inlet::Client) && !self.client.is_killed() {
            has_waited = true;
            sleep(BRIM_LOOK).await;
        }
        has_waited
    }

    /// Waits for what the client sends. If that takes long, its write is taken for none until more comes.
    pub(super) async fn wait_for<T>(inflow: &mut Option<Self>, sent: impl Future<Output = T>) -> T {
        let mut sent = pin!(sent);
        tokio::select! {
            biased;
            outcome = &mut sent => return outcome,
            () = sleep(LAPSE), if inflow.is_some() => *inflow = None,
        }
        sent.await
    }
}

impl Drop for Inflow {
    fn drop(&mut self) {
        self.client.set_flag(Flag::Inflow, false);
    }
}

/// Waits for so many bytes of `scratch` for a write of so many that is whole, and has come from a client or a peer.
///
/// # Errors
/// As [`Scratch::for_request`].
pub(super) async fn scratch_for(
    node: &Arc<Node>,
    write: Write,
    bytes: usize,
    scratch: usize,
) -> Result<Scratch, &'static str> {
    let budget = (node.live.maxmemory() / SCRIPT_PART) as usize;
    match Scratch::for_request(node, bytes, scratch).await {
        Err(OUT_OF_MEMORY) if write.runs_when_full(bytes, budget) => Ok(Scratch::default()),
        outcome => outcome,
    }
}
