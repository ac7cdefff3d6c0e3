//! `CLUSTER COUNTKEYSINSLOT` and `GETKEYSINSLOT`.
//!
//! For: walking the partition of a slot a piece at a time, since one hash tag may have millions of keys. One that is there
//! throughout is seen once.
//! Not here: their arguments (`command::cluster`).

use bytes::BytesMut;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::ReplyWriter;

use crate::node::Node;
use crate::store::HashPosition;
use crate::store::database::split;

/// Keys that are looked at before others have their turn.
const KEYS_AT_ONCE: usize = 4096;

/// Answers how many keys this node serves in a slot.
pub(super) async fn count(node: &Node, slot: u16, reply: &mut ReplyWriter<'_>) {
    let count = walk(node, slot, usize::MAX, |_| {}).await;
    reply.integer(count as i64);
}

/// Answers up to so many of them.
pub(super) async fn list(node: &Node, slot: u16, count_max: usize, reply: &mut ReplyWriter<'_>) {
    let (mut keys, version) = (BytesMut::new(), reply.version());
    let count = walk(node, slot, count_max, |key| ReplyWriter::new(&mut keys, version).bulk(key)).await;
    reply.array(count);
    reply.raw(&keys);
}

/// Shows up to so many; how many those are.
async fn walk(node: &Node, slot: u16, count_max: usize, mut see: impl FnMut(&[u8])) -> usize {
    let id = node.view().partition_of_slot(slot);
    if node.view().row(id).primary != Some(node.id()) {
        return 0;
    }
    let (mut from, mut count) = (HashPosition::START, 0);
    loop {
        let next = {
            let partition = node.store().lock_in_turn(id).await;
            // Cluster-aware clients know the first database.
            let (first, now_ms) = (partition.keyspace.databases.room(0), node.clock().wall_ms());
            partition.keyspace.visit(from, KEYS_AT_ONCE, |entry| {
                let (room, key) = split(entry.key());
                if count < count_max && room == first && slot_of(key) == slot && !entry.is_expired(now_ms) {
                    count += 1;
                    see(key);
                }
            })
        };
        let Some(next) = next.filter(|_| count < count_max) else { return count };
        from = next;
        tokio::task::yield_now().await;
    }
}
