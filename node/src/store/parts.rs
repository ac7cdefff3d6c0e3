//! Large collections, copied to another node a part at a time, while they are written.
//!
//! For: what makes a collection too large to be copied at once, how far it was, and what has arrived of one.
//! Not here: what a change does to a prefix (`follow`), the bytes of a part (`replication::effect::part`), which part is sent when (`replication::feed`).
//!
//! A collection has an order that follows from its changes alone. Parts are its items in this order, so what was sent
//! is always a *prefix* of it, which the other node builds up beside the key. A change is done there too as far as it
//! changes the prefix: where a removal moves an item from behind the prefix into it, the item is sent with it. So the
//! other node's prefix equals this node's at every moment, in the same order, and nothing is kept here but how long it
//! is. What happens behind it the later parts bring along. When the last part is there, the key's place in hash order
//! follows as an ordinary chunk that names the collection instead of holding it; until then the other node has the
//! key as it was. If it is renamed meanwhile, so is the prefix. If it ends or is replaced, nothing more comes of it, and
//! the chunk holds what is there then.

mod follow;

use korum_protocol::rope::Rope;

pub(super) use self::follow::follow;
use super::entry::EntryRef;
use super::garbage::Garbage;
use super::keyspace::{Keyspace, Place};
use super::position::HashPosition;
use super::source::Source;
use super::value::{Value, ValueRef};
use super::xstream::StreamId;
use crate::replication::effect::{Effect, EffectError, put_part};

/// A collection that takes so many times the bytes of a chunk is copied in parts: fewer messages for what is hardly
/// larger than a chunk, and still well below a millisecond of work.
const CHUNKS_MIN: usize = 4;

/// A command that changes so much of a collection that is being copied ends that, bytes of changes: it begins anew.
const CHANGES_BYTES_MAX: usize = 16 << 20;
/// Under a memory limit, so does one whose removals of members take this part of it: a short command may remove any number,
/// and no room is made for it.
const REMOVALS_LIMIT_PART: u64 = 64;
/// The least that this comes to, bytes.
const REMOVALS_BYTES_MIN: usize = 1 << 20;

/// How much is held at a time for a copy that is streamed.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Of a chunk or a part, about.
    pub chunk_bytes: usize,
    /// Copied to tell of the members that one command removes from the parts that were sent.
    removals_bytes: usize,
}

impl Budget {
    /// Where memory has no limit.
    #[must_use]
    pub fn of_chunks(chunk_bytes: usize) -> Self {
        Self { chunk_bytes, removals_bytes: CHANGES_BYTES_MAX }
    }

    /// The same under a memory limit of so many bytes; 0 is none.
    #[must_use]
    pub fn within(self, limit: u64) -> Self {
        let removals_bytes = ((limit / REMOVALS_LIMIT_PART) as usize).max(REMOVALS_BYTES_MIN);
        if limit == 0 { self } else { Self { removals_bytes, ..self } }
    }
}

/// How much of a collection is a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Prefix {
    /// So many items.
    Items(usize),
    /// Of a stream, all blocks that do not begin behind this id; none yet.
    Blocks(Option<StreamId>),
    /// All of a stream but some of the entries that are pending in its groups.
    Pending {
        /// Those up to this id were sent.
        through: StreamId,
        /// No greater id was pending when the groups were sent; the copy is told of all that happens since.
        last: StreamId,
    },
}

/// Which copying of a collection it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartsId(u64);

/// A collection of which some parts have left.
#[derive(Debug)]
pub(super) struct Leaving {
    id: PartsId,
    key: Box<[u8]>,
    position: HashPosition,
    sent: Prefix,
    /// What happened to the prefix since it was last asked for, as effects.
    changes: Rope,
    /// Of that, what was copied for members that are removed, bytes.
    removals_bytes: usize,
    budget: Budget,
    /// What was appended behind the prefix, and not made up for, bytes.
    appended_bytes: usize,
    /// From so many of them on the next items are taken along.
    due_bytes: usize,
}

/// A collection of which some parts have arrived.
#[derive(Debug)]
pub(super) struct Arriving {
    key: Box<[u8]>,
    value: Value,
}

impl Arriving {
    pub(super) fn heap_bytes(&self) -> usize {
        self.value.heap_bytes()
    }
}

/// Is this copied in parts, where chunks have so many bytes?
pub(super) fn is_parted(entry: EntryRef<'_>, chunk_bytes: usize) -> bool {
    // What is packed is small, and has another order.
    let has_order = match entry.value() {
        ValueRef::String(_) => false,
        ValueRef::Hash(hash) => hash.is_table(),
        ValueRef::Set(set) => set.is_table(),
        ValueRef::SortedSet(set) => set.is_table(),
        ValueRef::List(_) | ValueRef::Stream(_) => true,
    };
    has_order && entry.heap_bytes() >= CHUNKS_MIN * chunk_bytes
}

impl Keyspace {
    /// Begins to copy a large collection that stands at `position`, if there is one.
    pub fn begin_parts(&mut self, position: HashPosition, budget: Budget) -> Option<PartsId> {
        let entry = self.table.at(position).find(|entry| is_parted(*entry, budget.chunk_bytes))?;
        let sent = match entry.value() {
            ValueRef::Stream(_) => Prefix::Blocks(None),
            _ => Prefix::Items(0),
        };
        let key = entry.key().into();
        self.parts_begun += 1;
        let id = PartsId(self.parts_begun);
        self.leaving.push(Leaving {
            id,
            key,
            position,
            sent,
            changes: Rope::new(),
            removals_bytes: 0,
            budget,
            appended_bytes: 0,
            due_bytes: budget.chunk_bytes,
        });
        Some(id)
    }

    /// Is it still being copied, or has the key ended or been replaced?
    #[must_use]
    pub fn has_parts(&self, id: PartsId) -> bool {
        self.place_of_parts(id).is_some()
    }

    /// Where it stands now, if it is still being copied.
    #[must_use]
    pub fn place_of_parts(&self, id: PartsId) -> Option<HashPosition> {
        self.leaving.iter().find(|leaving| leaving.id == id).map(|leaving| leaving.position)
    }

    /// Has `rename` give the value of one key to another; its copyings go on under the new name.
    pub(super) fn rename_parts<R>(
        &mut self,
        from: &[u8],
        to: Place<'_>,
        rename: impl FnOnce(&mut Self) -> R,
    ) -> R {
        let renamed: Vec<_> = self.leaving.extract_if(.., |leaving| *leaving.key == *from).collect();
        let result = rename(self);
        for mut leaving in renamed {
            Effect::Carried { key: to.key, from, stays: false }.encode(leaving.changes.copied_mut());
            self.leaving.push(Leaving { key: to.key.into(), position: to.position, ..leaving });
        }
        result
    }

    /// Appends the next part to `out`, about `budget_bytes` and at least an item. True if it is the last one; `None`
    /// if the collection is not there any more, or `fits` says no to the bytes of `out`: then that part is still to be read.
    pub fn read_part(
        &mut self,
        id: PartsId,
        budget_bytes: usize,
        out: &mut Rope,
        fits: impl FnOnce(usize) -> bool,
    ) -> Option<bool> {
        let leaving = self.leaving.iter_mut().find(|leaving| leaving.id == id)?;
        let slot = self.table.find(leaving.position, &leaving.key)?;
        out.append(&leaving.changes);
        let value = self.table.get(slot).value();
        let (sent, is_last) = put_part(out, &leaving.key, value, leaving.sent, budget_bytes);
        fits(out.len()).then(|| {
            (leaving.sent, leaving.due_bytes) = (sent, leaving.budget.chunk_bytes);
            leaving.take_changes();
            is_last
        })
    }

    /// What happened to the part that was sent, since this was last asked; with the items that make up for what was
    /// appended, if `fits` says yes to their bytes.
    pub fn take_part_changes(&mut self, id: PartsId, fits: impl Fn(usize) -> bool) -> Option<Rope> {
        let leaving = self.leaving.iter_mut().find(|leaving| leaving.id == id)?;
        if leaving.appended_bytes >= leaving.due_bytes
            && let Some(slot) = self.table.find(leaving.position, &leaving.key)
        {
            leaving.keep_up(self.table.get(slot).value(), fits);
        }
        let changes = leaving.take_changes();
        (!changes.is_empty()).then_some(changes)
    }

    /// The key of a collection of which all parts were read, and its deadline; its copying ends with that.
    pub(super) fn end_parts(&mut self, id: PartsId) -> Option<Box<[u8]>> {
        let at = self.leaving.iter().position(|leaving| leaving.id == id)?;
        Some(self.leaving.swap_remove(at).key)
    }

    /// Gives up copying all but those that somebody wants.
    #[inline(always)]
    pub fn keep_parts(&mut self, is_wanted: impl Fn(PartsId) -> bool) {
        if !self.leaving.is_empty() {
            self.leaving.retain(|leaving| is_wanted(leaving.id));
        }
    }

    /// A key is gone, or is another one now.
    #[inline(always)]
    pub(super) fn end_parts_of(&mut self, key: &[u8]) {
        if !self.leaving.is_empty() {
            self.leaving.retain(|leaving| *leaving.key != *key);
        }
    }

    /// Takes a part; `begins` says that it is the first one.
    ///
    /// # Errors
    /// When it is none, or not the next one of what arrives; then what has arrived is of no use.
    pub fn apply_part(
        &mut self,
        begins: bool,
        mut bytes: &[u8],
        source: &Source,
        garbage: &mut Garbage,
    ) -> Result<(), EffectError> {
        if begins {
            self.drop_arriving(garbage);
        }
        let mut is_first = begins;
        while !bytes.is_empty() {
            let effect = Effect::decode(&mut bytes)?;
            if let (true, Effect::Collection { key, state, .. }) = (is_first, effect) {
                let value = state.kind().empty_table();
                self.arriving = Some(Box::new(Arriving { key: key.into(), value }));
            }
            is_first = false;
            let key = if let Effect::Carried { from, .. } = effect { Some(from) } else { effect.key() };
            let arriving = self.arriving.as_mut().filter(|arriving| key == Some(&arriving.key[..]));
            let Some(arriving) = arriving else { return Err(EffectError::NotOfChunk) };
            match effect {
                Effect::Collection { state, .. } if state.append_to(&mut arriving.value, source) => {}
                Effect::Carried { key, stays: false, .. } => arriving.key = key.into(),
                // What is empty now may get more.
                Effect::Change { change, .. } => {
                    change.held(source, |change| change.apply(&mut arriving.value))
                }
                _ => return Err(EffectError::NotOfChunk),
            }
        }
        Ok(())
    }

    /// The key of which parts have arrived, and which does not stand at its place yet.
    pub(super) fn arriving_key(&self) -> Option<&[u8]> {
        self.arriving.as_ref().map(|arriving| &*arriving.key)
    }

    /// What has arrived of this key.
    pub(super) fn take_arrived(&mut self, key: &[u8]) -> Option<Value> {
        let arriving = self.arriving.take_if(|arriving| *arriving.key == *key)?;
        Some(arriving.value)
    }

    /// What has arrived in parts is of no use any more.
    pub(super) fn drop_arriving(&mut self, garbage: &mut Garbage) {
        if let Some(arriving) = self.arriving.take() {
            garbage.add(arriving.value);
        }
    }
}

#[cfg(test)]
#[path = "tests/parts.rs"]
mod tests;
