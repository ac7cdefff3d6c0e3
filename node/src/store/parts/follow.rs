//! A prefix follows the changes of its collection.
//!
//! For: what the other node is told of each change, and how long the prefix is then.
//! Not here: when parts begin, leave and arrive (`parts`).
//!
//! A queue may get items behind the prefix faster than parts are sent, for ever. So writes that append take as many bytes
//! of the next items along, and the rest does not grow. What one cannot take, since it is much or finds no room, later ones do.

use korum_protocol::rope::Rope;

use super::{CHANGES_BYTES_MAX, Leaving, Prefix};
use crate::replication::effect::{Effect, put_part};
use crate::store::collection::Change;
use crate::store::hash::{HashChange, HashRef};
use crate::store::list::{ListChange, ListRef};
use crate::store::set::SetChange;
use crate::store::sorted_set::SortedSetChange;
use crate::store::source::Source;
use crate::store::value::ValueRef;
use crate::store::xstream::{Stream, StreamChange, StreamId};

/// What the length of an item takes in a part, about, bytes.
const LENGTH_BYTES: usize = 2;
/// The most that one command takes along for what was appended, bytes, and an item more: about a millisecond of work.
const ALONG_BYTES_MAX: usize = 1 << 20;

/// To be called before a collection is changed.
pub(in crate::store) fn follow(all: &mut Vec<Leaving>, key: &[u8], value: ValueRef<'_>, change: &Change<'_>) {
    if all.is_empty() {
        return;
    }
    for leaving in all.iter_mut().filter(|leaving| *leaving.key == *key) {
        let before = leaving.changes.copied().len();
        leaving.follow(value, change);
        if change.removed_member().is_some() {
            leaving.removals_bytes += leaving.changes.copied().len() - before;
        }
    }
    all.retain(|leaving| !leaving.has_changed_too_much());
}

impl Leaving {
    fn note(&mut self, change: Change<'_>) {
        Effect::encode_change(&self.key, &change, &Source::none(), &mut self.changes);
    }

    pub(super) fn take_changes(&mut self) -> Rope {
        self.removals_bytes = 0;
        std::mem::take(&mut self.changes)
    }

    /// Takes as many bytes of the next items into the prefix as were appended, about.
    pub(super) fn keep_up(&mut self, value: ValueRef<'_>, fits: impl Fn(usize) -> bool) {
        if let (ValueRef::Stream(stream), Prefix::Blocks(sent)) = (value, self.sent)
            && stream.last_block() <= sent
        {
            self.appended_bytes = 0;
            return;
        }
        let (wanted, chunk_bytes) = (self.appended_bytes.min(ALONG_BYTES_MAX), self.budget.chunk_bytes);
        if !fits(wanted) {
            return;
        }
        let mut part = Rope::new();
        let (sent, is_all) = put_part(&mut part, &self.key, value, self.sent, wanted);
        // It may end with a long item. Before that stand as many bytes as were wanted, at most.
        if part.len() > wanted + self.appended_bytes + chunk_bytes {
            self.due_bytes = part.len();
        } else if !fits(part.len()) {
            self.due_bytes = self.appended_bytes + part.len();
        } else {
            self.changes.append(&part);
            self.appended_bytes = if is_all { 0 } else { self.appended_bytes.saturating_sub(part.len()) };
            (self.sent, self.due_bytes) = (sent, chunk_bytes);
        }
    }

    fn has_changed_too_much(&self) -> bool {
        self.changes.len() > CHANGES_BYTES_MAX || self.removals_bytes > self.budget.removals_bytes
    }

    fn follow(&mut self, value: ValueRef<'_>, change: &Change<'_>) {
        match (value, *change, self.sent) {
            (ValueRef::Hash(hash), Change::Hash(change), Prefix::Items(sent)) => {
                self.follow_hash(hash, change, sent);
            }
            (ValueRef::Set(set), Change::Set(change), Prefix::Items(sent)) => {
                let (SetChange::Add { member } | SetChange::Remove { member }) = change;
                if set.index_of(&member).is_none_or(|index| index >= sent) {
                    return;
                }
                if matches!(change, SetChange::Remove { .. })
                    && let Some(member) = self.moves(set.len(), sent).and_then(|last| set.table_item(last))
                {
                    self.note(Change::Set(SetChange::Add { member }));
                }
                self.note(Change::Set(change));
            }
            (ValueRef::SortedSet(set), Change::SortedSet(change), Prefix::Items(sent)) => {
                let (SortedSetChange::Put { member, .. } | SortedSetChange::Remove { member }) = change;
                if set.index_of(&member).is_none_or(|index| index >= sent) {
                    return;
                }
                if matches!(change, SortedSetChange::Remove { .. })
                    && let Some((member, score)) = self.moves(set.len(), sent).and_then(|last| set.nth(last))
                {
                    self.note(Change::SortedSet(SortedSetChange::Put { member, score }));
                }
                self.note(Change::SortedSet(change));
            }
            (ValueRef::List(list), Change::List(change), Prefix::Items(sent)) => {
                self.follow_list(list, change, sent);
            }
            (ValueRef::Stream(stream), Change::Stream(change), Prefix::Blocks(Some(sent))) => {
                self.follow_stream(stream, change, sent);
            }
            // What this makes of a pending entry that was not sent yet, its part will set right.
            (ValueRef::Stream(_), Change::Stream(_), Prefix::Pending { .. }) => self.note(*change),
            // A change of another kind does nothing.
            _ => {}
        }
    }

    /// An item of the prefix is removed from a table of `len` items: the index of the one behind the prefix that takes
    /// its place. If there is none the prefix, which is everything, is shorter.
    fn moves(&mut self, len: usize, sent: usize) -> Option<usize> {
        let last = len.saturating_sub(1);
        if last < sent {
            self.sent = Prefix::Items(last);
        }
        (last >= sent).then_some(last)
    }

    fn follow_hash(&mut self, hash: HashRef<'_>, change: HashChange<'_>, sent: usize) {
        let (HashChange::Set { field, .. }
        | HashChange::Update { field, .. }
        | HashChange::Delete { field }
        | HashChange::Deadline { field, .. }) = change;
        if hash.index_of(field).is_none_or(|index| index >= sent) {
            return;
        }
        if matches!(change, HashChange::Delete { .. })
            && let Some((field, value, deadline_ms)) =
                self.moves(hash.total(), sent).and_then(|last| hash.whole(last))
        {
            let field = &*field;
            self.note(Change::Hash(HashChange::Set { field, value }));
            if deadline_ms.is_some() {
                self.note(Change::Hash(HashChange::Deadline { field, deadline_ms }));
            }
        }
        self.note(Change::Hash(change));
    }

    fn follow_list(&mut self, list: ListRef<'_>, change: ListChange<'_>, sent: usize) {
        let (within, left) = match change {
            ListChange::PushFront { .. } => (Some(change), sent + 1),
            ListChange::PushBack { item } => {
                self.appended_bytes += item.len() + LENGTH_BYTES;
                (None, sent)
            }
            ListChange::PopFront { count } => {
                let count = count.min(sent);
                ((count > 0).then_some(ListChange::PopFront { count }), sent - count)
            }
            ListChange::PopBack { count } => {
                let left = list.len().saturating_sub(count).min(sent);
                let count = sent - left;
                ((count > 0).then_some(ListChange::PopBack { count }), left)
            }
            ListChange::Set { index, .. } => ((index < sent).then_some(change), sent),
            ListChange::Insert { index, .. } if index < sent => (Some(change), sent + 1),
            ListChange::Insert { .. } => (None, sent),
            ListChange::RemoveEqual { item, limit, from_back } => {
                let behind = list.items_from(sent).filter(|found| found.bytes() == item).count();
                let limit = if from_back { limit.saturating_sub(behind) } else { limit };
                let equal = list.are_equal_to(item).take(sent).filter(|&is| is).count();
                let limit = limit.min(equal);
                let within = ListChange::RemoveEqual { item, limit, from_back };
                ((limit > 0).then_some(within), sent - limit)
            }
        };
        self.sent = Prefix::Items(left);
        if let Some(change) = within {
            self.note(Change::List(change));
        }
    }

    /// Groups come behind the last block; whatever is deleted is looked for in the prefix.
    fn follow_stream(&mut self, stream: &Stream, change: StreamChange<'_>, sent: StreamId) {
        let is_within = match change {
            StreamChange::Delete { .. } | StreamChange::Trim(_) | StreamChange::SetAccounts { .. } => true,
            // Only where nothing is left behind the prefix does it go there, or into a new block beside it.
            StreamChange::Add { id, fields } => {
                let is_next = id > stream.last_id() && stream.last_block().is_none_or(|last| last <= sent);
                if is_next {
                    self.sent = Prefix::Blocks(Some(id));
                } else {
                    self.appended_bytes += size_of_val(&id) + fields.encoded_bytes();
                }
                is_next
            }
            StreamChange::SetGroup { .. }
            | StreamChange::DestroyGroup { .. }
            | StreamChange::See { .. }
            | StreamChange::DeleteConsumer { .. }
            | StreamChange::Deliver { .. }
            | StreamChange::Acknowledge { .. } => false,
        };
        if is_within {
            self.note(Change::Stream(change));
        }
    }
}
