//! A stream, taken apart.
//!
//! For: its way to another node as a row of byte strings; what arrives is checked while it is put together.
//! Not here: the frame around them (`replication::effect::state`).
//!
//! ```text
//! first part = last id | greatest deleted id | entries added
//! other part = 1 first id, block | 2 name | last id | entries read + 1 or 0 | consumers | pending
//! consumers  = number | for each: name | seen | active + 1 or 0
//! pending    = for each, in order: id | index of its consumer | time | count
//! ```

use std::collections::BinaryHeap;
use std::ops::Bound;
use std::sync::Arc;

use super::Stream;
use super::block::Block;
use super::content::Content;
use super::fields::{put_number, put_string, take_number, take_string};
use super::group::{Deliveries, Group};
use super::id::StreamId;
use crate::store::{Item, Source};

const PART_BLOCK: u8 = 1;
const PART_GROUP: u8 = 2;

impl Stream {
    /// Number of parts.
    #[must_use]
    pub fn parts_len(&self) -> usize {
        1 + self.blocks.len() + self.groups.len()
    }

    /// Gives all parts, in order: of each its first bytes, and the rest, which may be long.
    pub fn parts(&self, mut each: impl FnMut(&[u8], Item<'_>)) {
        self.block_parts(None, usize::MAX, &mut each);
        self.group_parts(StreamId::MAX, each);
    }

    /// Gives the first part, and the blocks behind that which begins with `after`, until they take `budget_bytes` and at
    /// least one. Returns where to go on.
    pub fn block_parts(
        &self,
        after: Option<StreamId>,
        budget_bytes: usize,
        mut each: impl FnMut(&[u8], Item<'_>),
    ) -> Option<StreamId> {
        let mut part = Vec::new();
        put_id(&mut part, self.last_id);
        put_id(&mut part, self.max_deleted);
        put_number(&mut part, self.entries_added);
        each(&part, Item::Plain(&[]));
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut bytes, mut last) = (0, after);
        for (first, block) in self.blocks.range((from, Bound::Unbounded)) {
            if last != after && bytes >= budget_bytes {
                break;
            }
            part.clear();
            part.push(PART_BLOCK);
            put_id(&mut part, *first);
            let rest = block.write(&mut part);
            each(&part, rest);
            bytes += part.len() + rest.len();
            last = Some(*first);
        }
        last
    }

    /// Gives the parts that stand behind the last block, with the entries that are pending `through` an id.
    pub fn group_parts(&self, through: StreamId, mut each: impl FnMut(&[u8], Item<'_>)) {
        let mut part = Vec::new();
        for (name, group) in self.groups() {
            part.clear();
            part.push(PART_GROUP);
            put_string(&mut part, name);
            put_group(&mut part, group, through);
            each(&part, Item::Plain(&[]));
        }
    }

    /// The greatest id that is pending in any group.
    #[must_use]
    pub fn last_pending(&self) -> Option<StreamId> {
        self.groups().filter_map(|(_, group)| Some(group.pending().next_back()?.0)).max()
    }

    /// The id through which the pending entries of all groups take `budget_bytes`, counted `from` one on: each `each_bytes`
    /// and the names of its group and consumer. The last one if they take less; `None` if there is none.
    #[must_use]
    pub fn pending_border(&self, from: StreamId, budget_bytes: usize, each_bytes: usize) -> Option<StreamId> {
        let (mut first, mut bytes) = (BinaryHeap::new(), 0);
        for (name, group) in self.groups() {
            for (id, pending) in group.pending_from(from) {
                if bytes >= budget_bytes && first.peek().is_some_and(|&(last, _)| id >= last) {
                    break;
                }
                let more = each_bytes + name.len() + pending.consumer.len();
                first.push((id, more));
                bytes += more;
                while first.len() > 1
                    && let Some(&(_, last)) = first.peek().filter(|(_, last)| bytes - last >= budget_bytes)
                {
                    first.pop();
                    bytes -= last;
                }
            }
        }
        first.peek().map(|&(id, _)| id)
    }

    /// Adds what such a row of parts holds, behind what there is; whether it fits there.
    #[must_use]
    pub fn append_parts<'a>(&mut self, parts: impl Iterator<Item = &'a [u8]>, source: &Source) -> bool {
        let Some(mut more) = Self::from_parts(parts, source) else { return false };
        let last = self.blocks.last().map(|(_, block)| block.last);
        let first = more.block_ids().next();
        if last.zip(first).is_some_and(|(last, first)| first <= last) {
            return false;
        }
        (self.last_id, self.max_deleted, self.entries_added) =
            (more.last_id, more.max_deleted, more.entries_added);
        more.blocks.iter().for_each(|(first, block)| self.add_block(*first, Arc::clone(block)));
        std::iter::from_fn(|| more.groups.pop_first()).all(|(name, group)| self.add_group(&name, group))
    }

    /// Is this part, which is not the first, a block of entries?
    #[must_use]
    pub fn is_block(part: &[u8]) -> bool {
        part.first() == Some(&PART_BLOCK)
    }

    /// Are these the parts of a stream? No entry is copied to find out.
    #[must_use]
    pub fn are_parts<'a>(parts: impl Iterator<Item = &'a [u8]>) -> bool {
        Self::built(parts, |_, _| Content::default()).is_some()
    }

    /// The stream of these parts, if they are one. A long block that `source` allows to keep is not copied.
    #[must_use]
    pub(super) fn from_parts<'a>(parts: impl Iterator<Item = &'a [u8]>, source: &Source) -> Option<Self> {
        Self::built(parts, |part, bytes| {
            source.as_item(part, |part| match part {
                Item::Held(part) => Content::Held(Box::new(part.slice(part.len() - bytes.len()..))),
                _ => Content::Own(bytes.to_vec()),
            })
        })
    }

    /// `keep` gets each part that is a block, and the bytes at its end that the block consists of.
    /// What it makes of them is not read here, so it may be nothing.
    fn built<'a>(
        mut parts: impl Iterator<Item = &'a [u8]>,
        keep: impl Fn(&[u8], &[u8]) -> Content,
    ) -> Option<Self> {
        let mut stream = Self::default();
        let head = &mut parts.next()?;
        let (last_id, max_deleted) = (take_id(head)?, take_id(head)?);
        let entries_added = take_number(head)?;
        if !head.is_empty() {
            return None;
        }
        for part in parts {
            match part.split_first()? {
                (&PART_BLOCK, rest) => stream.take_block(rest, |bytes| keep(part, bytes))?,
                (&PART_GROUP, rest) => stream.take_group(rest)?,
                _ => return None,
            }
        }
        // Until here it was the last entry's.
        if stream.last_id > last_id {
            return None;
        }
        (stream.last_id, stream.max_deleted, stream.entries_added) = (last_id, max_deleted, entries_added);
        Some(stream)
    }

    fn take_block(&mut self, mut part: &[u8], keep: impl FnOnce(&[u8]) -> Content) -> Option<()> {
        let first = take_id(&mut part)?;
        let (block, ids) = Block::read(part, first, keep)?;
        let is_next = *ids.start() > self.last_id && self.last_block().is_none_or(|last| last < first);
        if !is_next {
            return None;
        }
        self.last_id = *ids.end();
        self.add_block(first, Arc::new(block));
        Some(())
    }

    fn take_group(&mut self, mut part: &[u8]) -> Option<()> {
        let name = take_string(&mut part)?;
        let group = take_group(part)?;
        self.add_group(name, group).then_some(())
    }
}

fn put_group(out: &mut Vec<u8>, group: &Group, through: StreamId) {
    put_id(out, group.last_id);
    put_maybe(out, group.entries_read);
    put_number(out, group.consumers().len() as u64);
    for (name, consumer) in group.consumers() {
        put_string(out, name);
        put_number(out, consumer.seen_ms);
        put_maybe(out, consumer.active_ms);
    }
    let names: Vec<&[u8]> = group.consumers().map(|(name, _)| name).collect();
    for (id, pending) in group.pending().take_while(|(id, _)| *id <= through) {
        let consumer = names.binary_search(&&pending.consumer[..]).unwrap_or_default();
        put_id(out, id);
        put_number(out, consumer as u64);
        put_number(out, pending.delivered_ms);
        put_number(out, pending.count);
    }
}

fn take_group(mut input: &[u8]) -> Option<Group> {
    let input = &mut input;
    let mut group = Group::new(take_id(input)?, take_maybe(input)?);
    let mut names: Vec<Arc<[u8]>> = Vec::new();
    for _ in 0..take_number(input)? {
        let name = take_string(input)?;
        if !group.add_consumer(name, take_number(input)?, take_maybe(input)?) {
            return None;
        }
        names.push(name.into());
    }
    while !input.is_empty() {
        let id = take_id(input)?;
        let consumer = names.get(usize::try_from(take_number(input)?).ok()?)?;
        let (time_ms, count) = (take_number(input)?, take_number(input)?);
        if group.pending_entry(id).is_some() {
            return None;
        }
        group.deliver(consumer, id, time_ms, Deliveries::Set(count));
    }
    Some(group)
}

fn put_id(out: &mut Vec<u8>, id: StreamId) {
    out.extend_from_slice(&id.to_bytes());
}

fn take_id(input: &mut &[u8]) -> Option<StreamId> {
    let (id, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(StreamId::from_bytes(*id))
}

/// A number that may be missing; the greatest one counts as missing.
fn put_maybe(out: &mut Vec<u8>, number: Option<u64>) {
    put_number(out, number.map_or(0, |number| number.wrapping_add(1)));
}

fn take_maybe(input: &mut &[u8]) -> Option<Option<u64>> {
    take_number(input).map(|number| number.checked_sub(1))
}
