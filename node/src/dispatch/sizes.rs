//! How large the databases are: `INFO keyspace` and `DBSIZE`.
//!
//! For: sums over the cluster at the price of one request to each node, since some clients say `INFO` whenever they connect.
//! Partitions are asked one by one only where their node does not answer by the same map, so each is counted once.
//! Not here: asking partitions (`everywhere`), the figures of one partition (`command::partition`), the text (`admin::info`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fixedbitset::FixedBitSet;
use korum_protocol::id::Epoch;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::{Reply, ReplyWriter};

use super::caller::Caller;
use super::databases::{ask, integers};
use super::route::Port;
use super::{assemble, everywhere, others};
use crate::admin::overview::Overview;
use crate::command::partition::{size_figures, write_numbers};
use crate::node::Node;

/// How long the sums of other nodes are waited for.
const SUMS_WAIT: Duration = Duration::from_millis(200);

/// How large a database is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Size {
    /// Keys.
    pub keys: u64,
    /// Keys with a deadline.
    pub expires: u64,
    /// What is left until their deadlines, all together, ms.
    pub left_ms: u64,
}

/// Those of the databases that have keys.
type Sizes = BTreeMap<u8, Size>;

/// Of the whole cluster on the client port, of partitions with their primary here on the cluster port. Empty if that cannot
/// be known now.
pub(super) async fn collect(node: &Arc<Node>, caller: Caller) -> Sizes {
    let (mut sizes, left) = count_by_nodes(node, caller).await;
    if !left.is_empty() {
        if !node.is_leased() {
            return Sizes::new();
        }
        let view = node.view();
        let reply = ask(node, caller, |batch| everywhere::ask_sizes(batch, node, &view, caller, &left)).await;
        if assemble::array(&reply.flat()).is_none() {
            return Sizes::new();
        }
        add(&mut sizes, &integers(&reply));
    }
    if caller.port == Port::Cluster {
        // Cluster-aware clients know the first database.
        sizes.retain(|&database, _| database == 0);
    }
    sizes
}

/// Answers `DBSIZE`: for the caller's database, and the partitions of its port; an error if one of them is not served.
pub(super) async fn count_keys(node: &Arc<Node>, caller: Caller, reply: &mut ReplyWriter<'_>) {
    let (mut sizes, mut left) = count_by_nodes(node, caller).await;
    let view = node.view();
    if !node.is_leased() {
        // What it has counted may be another's by now.
        (sizes, left) = (Sizes::new(), everywhere::partitions(node, &view, caller));
    }
    let counted = sizes.get(&caller.database).map_or(0, |size| i64::try_from(size.keys).unwrap_or(i64::MAX));
    if left.is_empty() {
        return reply.integer(counted);
    }
    let rest =
        ask(node, caller, |batch| everywhere::ask(batch, node, &view, caller, &left)).await.into_bytes();
    match assemble::integer(&rest) {
        Some(more) => reply.integer(counted.saturating_add(more)),
        None => reply.raw(&rest),
    }
}

/// The sums of a caller's partitions as far as their nodes tell them at once, and which are left.
async fn count_by_nodes(node: &Node, caller: Caller) -> (Sizes, Vec<PartitionId>) {
    let view = node.view();
    let overview = node.overviews.of(&view);
    let (mut sizes, mut left) = count_here(node, &overview, caller);
    if caller.port == Port::Client {
        for (other, reply) in others::ask(node, &[b"INFO"], caller, SUMS_WAIT).await {
            if let Some(sums) = sums_at(view.map.epoch, &reply) {
                add(&mut sizes, &sums);
                left.difference_with(overview.served_by(other));
            }
        }
    }
    (sizes, left.ones().map(|id| id as PartitionId).collect())
}

/// Answers the `INFO` of another node: the epoch of this one's map, and the sums of all that it serves by that. Null if it
/// cannot count all of it now.
pub(super) fn tell_sums(node: &Node, view: &View, caller: Caller, reply: &mut ReplyWriter<'_>) {
    let (sizes, left) = count_here(node, &node.overviews.of(view), caller);
    if !left.is_clear() || !node.is_leased() {
        return reply.null();
    }
    let sums = sizes.iter().flat_map(|(&database, it)| [database.into(), it.keys, it.expires, it.left_ms]);
    write_numbers(std::iter::once(view.map.epoch.0).chain(sums), reply);
}

/// The sums in such an answer, if they are by the map of this epoch. Earlier releases answer with an error.
fn sums_at(epoch: Epoch, reply: &Reply) -> Option<Vec<u64>> {
    let Reply::Array(values) = reply else { return None };
    let mut numbers = values.iter().map(|value| u64::try_from(value.as_integer()?).ok());
    if numbers.next()?? == epoch.0 { numbers.collect() } else { None }
}

/// The sums of a caller's partitions that this node serves and nobody holds for long, and which are left.
fn count_here(node: &Node, overview: &Overview, caller: Caller) -> (Sizes, FixedBitSet) {
    let (own, now_ms) = (overview.served_by(node.id()), node.clock().wall_ms());
    let counted = node.store().count_keys(own);
    let mut sizes = Sizes::new();
    for (database, count) in counted.databases {
        add(&mut sizes, &size_figures(database, count, now_ms));
    }
    let mut left = own.clone();
    if caller.port == Port::Client {
        left.grow(node.store().len());
        left.insert_range(..);
    }
    left.difference_with(&counted.partitions);
    (sizes, left)
}

/// Adds figures as [`size_figures`] gives them, which may be a peer's.
fn add(sizes: &mut Sizes, figures: &[u64]) {
    for &[database, keys, expires, left_ms] in figures.as_chunks().0 {
        let size = sizes.entry(database as u8).or_default();
        size.keys = size.keys.saturating_add(keys);
        size.expires = size.expires.saturating_add(expires);
        size.left_ms = size.left_ms.saturating_add(left_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sums_by_the_same_map_count() {
        let told = |numbers: &[i64]| Reply::Array(numbers.iter().copied().map(Reply::Integer).collect());
        assert_eq!(sums_at(Epoch(7), &told(&[7, 0, 3, 1, 50])), Some(vec![0, 3, 1, 50]));
        assert_eq!(sums_at(Epoch(7), &told(&[7])), Some(vec![]));
        for reply in [told(&[8]), told(&[7, 0, -1, 0, 0]), told(&[]), Reply::Null, Reply::Error("ERR".into())]
        {
            assert_eq!(sums_at(Epoch(7), &reply), None, "{reply:?}");
        }
    }
}
