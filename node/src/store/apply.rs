//! Doing what a primary did.
//!
//! For: effects, on replicas and on targets of a stream; strings changed in place, on primaries too.
//! Not here: chunks of a stream (`stream`).

use korum_protocol::limits::BULK_BYTES_MAX;

use super::allocator::{SHORT_BYTES_MAX, roomy};
use super::collection::{Change, Collection};
use super::entry::Taken;
use super::garbage::{Garbage, LARGE_VALUE_BYTES};
use super::gather::Mover;
use super::keyspace::{Keyspace, Place};
use super::position::HashPosition;
use super::set::{Set, SetChange};
use super::source::Source;
use super::value::{StringRef, StringValue, Value, ValueRef};
use crate::env::mistake::{Mistake, makes};
use crate::replication::effect::Effect;

impl Keyspace {
    /// Does what a primary did. Deterministic: no clock, no chance, no limits of this node. Long strings that
    /// `source` allows to keep are not copied. Returns where it took place; `None`: everywhere.
    pub fn apply(
        &mut self,
        effect: &Effect<'_>,
        source: &Source,
        garbage: &mut Garbage,
    ) -> Option<HashPosition> {
        let Some(key) = effect.key() else {
            match *effect {
                Effect::ClearRoom { room } => self.clear_room(room, garbage),
                Effect::ClearPart { room, range } => drop(self.clear_between(room, range, garbage)),
                _ => garbage.absorb(&mut self.clear()),
            }
            return None;
        };
        let place = self.place(key);
        self.apply_at(place, effect, source, garbage);
        Some(place.position)
    }

    /// The same for an effect whose key is known to stand at `place`.
    #[inline]
    pub(super) fn apply_at(
        &mut self,
        place: Place<'_>,
        effect: &Effect<'_>,
        source: &Source,
        garbage: &mut Garbage,
    ) {
        match *effect {
            Effect::Set { value: ValueRef::String(StringRef::Bytes(bytes)), deadline_ms, .. }
                if bytes.len() >= LARGE_VALUE_BYTES =>
            {
                let value = Value::String(StringValue::Bytes(source.keep(bytes)));
                self.put_value(place, value, deadline_ms, garbage);
            }
            Effect::Set { value, deadline_ms, .. } => {
                let late_ms = if makes(Mistake::RelativeDeadline) { 7 } else { 0 };
                let deadline_ms = deadline_ms.map(|deadline| deadline.saturating_add(late_ms));
                self.put(place, value, deadline_ms, garbage);
            }
            Effect::Collection { state, deadline_ms, .. } => {
                self.put_value(place, state.to_value(source), deadline_ms, garbage);
            }
            Effect::Parted { deadline_ms, .. } => {
                if let Some(value) = self.take_arrived(place.key) {
                    self.put_value(place, value, deadline_ms, garbage);
                }
            }
            Effect::Carried { from, stays, .. } => {
                if !self.carry(self.place(from), place, stays, garbage) {
                    tracing::error!(
                        "a key that the primary has renamed or copied is missing here, and so is its new name"
                    );
                    self.remove(place, garbage);
                }
            }
            Effect::Change { change, .. } => {
                change.held(source, |change| self.change_collection(place, &change, garbage));
            }
            Effect::Removed { picks, .. } => {
                if !self
                    .open_collection(place, picks.pick.kind(), garbage, |open| picks.remove(open, |_, _| {}))
                {
                    tracing::error!("members that the primary has removed were missing here");
                }
            }
            Effect::Series { key, series } => {
                series.steps(key).for_each(|step| self.apply_at(place, &step, source, garbage));
            }
            Effect::Lent { from, index, .. } => self.lend(from, index, place, garbage),
            Effect::Delete { .. } | Effect::Clear | Effect::ClearRoom { .. } | Effect::ClearPart { .. } => {
                self.remove(place, garbage);
            }
            Effect::Deadline { deadline_ms, .. } => {
                self.set_deadline(place, deadline_ms);
            }
            Effect::Served { token, .. } => self.served.note(place.position, token),
            Effect::Append { tail, .. } => self.append(place, tail),
            Effect::Overwrite { offset, bytes, .. } => self.overwrite(place, offset, bytes),
            Effect::Splice { offset, length, bytes, .. } => self.splice(place, offset, length, bytes),
        }
    }

    /// Gives value and deadline of one key to another, as [`Effect::Carried`] tells; false if the first is missing.
    pub fn carry(&mut self, from: Place<'_>, to: Place<'_>, stays: bool, garbage: &mut Garbage) -> bool {
        let mut carry = |keyspace: &mut Self| {
            let taken = keyspace.take_or_clone(from, stays);
            taken.map(|taken| keyspace.put_value(to, taken.value, taken.deadline_ms, garbage)).is_some()
        };
        if stays { carry(self) } else { self.rename_parts(from.key, to, carry) }
    }

    fn lend(&mut self, from: &[u8], index: usize, to: Place<'_>, garbage: &mut Garbage) {
        match self.peek(from, 0).and_then(|entry| Set::of(entry.value())?.member_at(index)) {
            Some(member) => {
                self.change_collection(to, &Change::Set(SetChange::Add { member: member.item() }), garbage);
            }
            None => tracing::error!("a member that the primary has moved is missing here"),
        }
    }

    /// What a key holds, for another key: the first one `stays`, or is removed. What is large is shared, not copied.
    pub fn take_or_clone(&mut self, place: Place<'_>, stays: bool) -> Option<Taken> {
        if !stays {
            return self.take(place);
        }
        self.share(place);
        let entry = self.peek(place.key, 0)?;
        // A string that was ever shared keeps an allocation more, for its count.
        let mut value = match entry.value() {
            ValueRef::String(string) if string.len() <= SHORT_BYTES_MAX => Value::String(string.to_value()),
            _ => entry.to_value(),
        };
        if value.heap_bytes() < LARGE_VALUE_BYTES {
            Mover::separate(&mut value);
        }
        Some(Taken { value, deadline_ms: entry.deadline_ms() })
    }

    /// Appends to a string; a missing key is created.
    pub fn append(&mut self, place: Place<'_>, tail: &[u8]) {
        self.edit_string(place, |bytes| {
            make_room(bytes, bytes.len() + tail.len());
            bytes.extend_from_slice(tail);
        });
    }

    /// Writes into a string from `offset` on, after zeros where it is shorter; a missing key is created.
    /// The caller has bounded `offset`; as a guard, nothing is written past the longest string.
    pub fn overwrite(&mut self, place: Place<'_>, offset: usize, new: &[u8]) {
        let Some(end) = offset.checked_add(new.len()) else { return };
        if end > BULK_BYTES_MAX {
            return;
        }
        self.edit_string(place, |bytes| {
            if bytes.len() < end {
                make_room(bytes, end);
                bytes.resize(end, 0);
            }
            bytes[offset..end].copy_from_slice(new);
        });
    }

    /// Puts `new` in place of `length` bytes of a string from `offset` on; a missing key is created.
    /// As a guard, its bytes stay if it lacks that part, or would become longer than strings may be.
    pub fn splice(&mut self, place: Place<'_>, offset: usize, length: usize, new: &[u8]) {
        self.edit_string(place, |bytes| {
            let Some(end) = offset.checked_add(length).filter(|&end| end <= bytes.len()) else { return };
            let len = bytes.len() - length + new.len();
            if len <= BULK_BYTES_MAX {
                make_room(bytes, len);
                bytes.splice(offset..end, new.iter().copied());
            }
        });
    }

    /// Bytes that are copied or made to change a string in place; `end` tells by its length how long it has to be, or 0
    /// where nothing is changed.
    #[must_use]
    pub fn edit_bytes(&self, key: &[u8], end: impl Fn(usize) -> usize) -> usize {
        match self.peek(key, 0).map(|entry| (entry.value(), entry.heap_bytes())) {
            Some((ValueRef::String(string), room)) => {
                let (len, end) = (string.len(), end(string.len()));
                let stays = matches!(string, StringRef::Raw(_)) && end <= room;
                if stays || end == 0 { end.saturating_sub(len) } else { end.max(len) }
            }
            Some(_) => 0,
            None => end(0),
        }
    }

    fn edit_string(&mut self, place: Place<'_>, edit: impl FnOnce(&mut Vec<u8>)) {
        if !self.contains(place.key) {
            let empty = Value::String(StringValue::Raw(Vec::new()));
            self.put_value(place, empty, None, &mut Garbage::default());
        }
        let second = self.second;
        self.change(place, |value| {
            if let Value::String(string) = value {
                edit(string.raw_mut());
            }
        });
        self.set_access(place, second);
    }
}

/// Gives a string that grows room for so many bytes, and for up to a quarter more: doubled ones would be a third empty.
fn make_room(string: &mut Vec<u8>, bytes: usize) {
    if bytes > string.capacity() {
        let len = string.len();
        let wanted = if bytes <= SHORT_BYTES_MAX { bytes } else { bytes.max(len + len / 4) };
        string.reserve_exact(roomy(wanted) - len);
    }
}
