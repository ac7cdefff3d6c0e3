//! A part of a large collection, as bytes.
//!
//! For: the next items of a collection, as the state of a collection of only these. Long ones are held on to, not copied.
//! Not here: how far it was read, and what happens to it meanwhile (`store::parts`).

use std::ops::RangeInclusive;

use bytes::BufMut;
use korum_protocol::rope::Rope;

use super::codec::{put_key, put_varint};
use super::state::put_deadlines;
use super::{COLLECTION, Effect};
use crate::store::parts::Prefix;
use crate::store::xstream::{Deliveries, Ids, StreamChange, StreamId};
use crate::store::{Change, Item, Kind, Source, Stream, ValueRef};

/// What the delivery of one entry takes beside names, about, bytes.
const DELIVERY_BYTES: usize = 32;

/// Items, and their number.
#[derive(Default)]
struct Items {
    bytes: Rope,
    count: usize,
}

impl Items {
    fn put<'i>(&mut self, item: impl Into<Item<'i>>) {
        self.put_joined(&[], item.into());
    }

    /// One item of two strings.
    fn put_joined(&mut self, head: &[u8], tail: Item<'_>) {
        put_varint(self.bytes.copied_mut(), (head.len() + tail.len()) as u64);
        self.bytes.extend_from_slice(head);
        match tail {
            Item::Held(bytes) => self.bytes.push(bytes.clone()),
            _ => self.bytes.extend_from_slice(&tail),
        }
        self.count += 1;
    }

    /// Has `put` write some of `all`, until `budget_bytes` are taken and at least one; how many.
    fn fill<T>(
        &mut self,
        all: impl Iterator<Item = T>,
        budget_bytes: usize,
        mut put: impl FnMut(&mut Self, T),
    ) -> usize {
        let mut count = 0;
        for one in all {
            put(self, one);
            count += 1;
            if self.bytes.len() >= budget_bytes {
                break;
            }
        }
        count
    }

    /// Appends them as the state of a collection; nothing if there is none.
    fn write(&self, key: &[u8], kind: Kind, out: &mut Rope) {
        if self.count > 0 {
            put_key(out.copied_mut(), COLLECTION, key);
            out.copied_mut().put_u8(kind as u8);
            put_varint(out.copied_mut(), self.count as u64);
            out.append(&self.bytes);
        }
    }
}

/// Appends effects that hold the items behind `sent`, until they take `budget_bytes` and at least one; nothing if
/// there is none. Returns what was sent then, and whether that is all. A hash, a set or a sorted set has to be a table.
pub fn put_part(
    out: &mut Rope,
    key: &[u8],
    value: ValueRef<'_>,
    sent: Prefix,
    budget_bytes: usize,
) -> (Prefix, bool) {
    let mut items = Items::default();
    let start = if let Prefix::Items(start) = sent { start } else { 0 };
    let (kind, count, len) = match value {
        ValueRef::String(_) => return (sent, true),
        ValueRef::Hash(hash) => {
            let (fields, mut deadlines) = ((start..).map_while(|index| hash.whole(index)), Vec::new());
            let count = items.fill(fields, budget_bytes, |items, (field, value, deadline_ms)| {
                items.put(field);
                items.put(value);
                deadlines.push(deadline_ms);
            });
            if deadlines.iter().any(Option::is_some) {
                items.put(&put_deadlines(deadlines.into_iter()));
            }
            (Kind::Hash, count, hash.total())
        }
        ValueRef::List(list) => {
            (Kind::List, items.fill(list.items_from(start), budget_bytes, Items::put), list.len())
        }
        ValueRef::Set(set) => {
            let members = (start..).map_while(|index| set.table_item(index));
            (Kind::Set, items.fill(members, budget_bytes, Items::put), set.len())
        }
        ValueRef::SortedSet(set) => {
            let members = (start..).map_while(|index| set.nth(index));
            let count = items.fill(members, budget_bytes, |items, (member, score)| {
                items.put(member);
                items.put(&score.to_bytes());
            });
            (Kind::SortedSet, count, set.len())
        }
        ValueRef::Stream(stream) => return put_of_stream(out, key, stream, sent, budget_bytes),
    };
    debug_assert!(count > 0 || start >= len, "what is packed has no parts");
    items.write(key, kind, out);
    (Prefix::Items(start + count), start + count >= len)
}

/// Its blocks; when none is left its groups, with the first pending entries; then the other ones, as deliveries.
fn put_of_stream(
    out: &mut Rope,
    key: &[u8],
    stream: &Stream,
    sent: Prefix,
    budget_bytes: usize,
) -> (Prefix, bool) {
    let border = |from| stream.pending_border(from, budget_bytes, key.len() + DELIVERY_BYTES);
    let (through, last) = if let Prefix::Pending { through, last } = sent {
        let Some((from, through)) = through.next().and_then(|from| Some((from, border(from)?))) else {
            return (sent, true);
        };
        put_deliveries(out, key, stream, from..=through);
        (through, last)
    } else {
        let (mut items, after) =
            (Items::default(), if let Prefix::Blocks(after) = sent { after } else { None });
        let next = stream.block_parts(after, budget_bytes, |head, tail| items.put_joined(head, tail));
        if next != after {
            items.write(key, Kind::Stream, out);
            return (Prefix::Blocks(next), false);
        }
        let through = border(StreamId::MIN).unwrap_or(StreamId::MAX);
        stream.group_parts(through, |head, tail| items.put_joined(head, tail));
        items.write(key, Kind::Stream, out);
        (through, stream.last_pending().unwrap_or(StreamId::MIN))
    };
    (Prefix::Pending { through, last }, through >= last)
}

/// What one read has delivered is one effect.
fn put_deliveries(out: &mut Rope, key: &[u8], stream: &Stream, range: RangeInclusive<StreamId>) {
    for (name, group) in stream.groups() {
        let mut all = group.pending_from(*range.start()).take_while(|(id, _)| range.contains(id)).peekable();
        while let Some((id, pending)) = all.next() {
            let alike = std::iter::from_fn(|| all.next_if(|(_, next)| *next == pending)).map(|(id, _)| id);
            let ids: Vec<_> = std::iter::once(id).chain(alike).map(StreamId::to_bytes).collect();
            let change = StreamChange::Deliver {
                group: name,
                consumer: &pending.consumer,
                time_ms: pending.delivered_ms,
                deliveries: Deliveries::Set(pending.count),
                ids: Ids::new(&ids),
            };
            Effect::encode_change(key, &Change::Stream(change), &Source::none(), out);
        }
    }
}
