//! The effects of a command, collected.
//!
//! For: what a command hands to replication: bytes, count, and what was removed.

use bytes::Bytes;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::rope::{HELD_BYTES_MIN, Mark, Rope};
use smallvec::SmallVec;

use super::codec::put_key;
use super::series::OpenSeries;
use super::{CHANGE, Effect, REMOVED, Reach, change};
use crate::store::garbage::Garbage;
use crate::store::keyspace::Place;
use crate::store::picks::Picks;
use crate::store::position::HashRange;
use crate::store::{Change, Classes, HashPosition, Notices, Source, ValueRef};

/// Room for so many bytes of effects, and for so many of them, is kept for the next command.
const KEPT_BYTES: usize = 16 << 10;
const KEPT_ITEMS: usize = 512;

/// From so many effects on, or so many bytes of them, members that are removed are not named, and changes of a collection are
/// joined to a series. Such a command is lengthy, or large, and takes the large lane anyway.
const MANY_ITEMS: usize = 8192;
const MANY_BYTES: usize = PIECE_BYTES;
/// A name of so many bytes takes little more than to say where its member stands, which has to be found first.
const SHORT_NAME_BYTES: usize = 16;

/// Where one collected effect ends, and whom it is about.
#[derive(Clone, Copy, Debug)]
struct Item {
    /// `None`: all keys.
    position: Option<HashPosition>,
    end: Mark,
}

/// The effects of one command, in order, and what it removed.
#[derive(Default, Debug)]
pub struct Effects {
    recording: bool,
    read_only: bool,
    rope: Rope,
    items: SmallVec<[Item; 2]>,
    /// The last of them, while that is a series to which steps may be added.
    series: Option<OpenSeries>,
    /// Steps of series beyond their first ones.
    joined: usize,
    /// Keys among them whose time was over.
    expired: u32,
    /// Fields of a hash are among them whose time was over.
    has_ended_fields: bool,
    garbage: Garbage,
    /// The command is lengthy, so applying them may be.
    pub are_lengthy: bool,
    /// One of them is an [`Effect::Removed`].
    has_picks: bool,
    /// What they may refer to.
    pub reach: Reach,
    /// All who get them speak [`PATCHES_SINCE`](super::PATCHES_SINCE).
    pub may_patch: bool,
    /// What is told to those who listen to events of keys.
    pub notices: Notices,
}

impl Effects {
    /// Without `recording` (nobody listens) effects are noted and not encoded.
    #[must_use]
    pub fn new(recording: bool) -> Self {
        Self { recording, ..Self::default() }
    }

    /// For commands that only read, where nothing may change (on replicas): expired keys are hidden and stay.
    #[must_use]
    pub fn read_only() -> Self {
        Self { read_only: true, ..Self::default() }
    }

    /// Whether nothing may change.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// Forgets the last command's. Those of the next are encoded if `recording`, and their keys noted if `is_tracked`.
    #[inline]
    pub fn begin(&mut self, recording: bool, is_tracked: bool) {
        self.clear();
        (self.recording, self.read_only, self.are_lengthy) = (recording, false, false);
        (self.reach, self.may_patch) = (Reach::Nothing, false);
        self.notices.track(is_tracked);
    }

    /// Whether nothing may change from now on; only between commands.
    pub fn set_read_only(&mut self, read_only: bool) {
        debug_assert!(self.items.is_empty());
        self.read_only = read_only;
    }

    /// Whether effects are encoded, because somebody listens.
    #[must_use]
    pub fn is_recording(&self) -> bool {
        self.recording
    }

    /// How many effects there are: by so many the sequence number grows.
    #[must_use]
    pub fn count(&self) -> usize {
        self.items.len()
    }

    /// The same, with each step of a series.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.items.len() + self.joined
    }

    /// May applying them take long, however short they are?
    #[must_use]
    pub fn may_take_long(&self) -> bool {
        self.are_lengthy || self.has_picks
    }

    /// The bytes of all effects, one after the other; empty unless recording.
    #[must_use]
    pub fn rope(&self) -> &Rope {
        &self.rope
    }

    /// The position that each effect touches (`None`: all).
    pub fn places(&self) -> impl ExactSizeIterator<Item = Option<HashPosition>> {
        self.places_from(0)
    }

    /// The same without the first so many, in a time that does not depend on those.
    pub fn places_from(&self, first: usize) -> impl ExactSizeIterator<Item = Option<HashPosition>> {
        self.items.iter().skip(first).map(|item| item.position)
    }

    /// Each effect's bytes, which are none unless recording, and the position that it touches (`None`: all).
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Option<HashPosition>, Rope)> {
        let mut start = Mark::default();
        self.items.iter().map(move |item| {
            let part = self.rope.part(start, item.end);
            start = item.end;
            (item.position, part)
        })
    }

    /// Forgets all effects; garbage stays until it is taken.
    pub fn clear(&mut self) {
        self.rope.clear();
        self.items.clear();
        (self.series, self.joined, self.has_picks) = (None, 0, false);
        (self.expired, self.has_ended_fields) = (0, false);
        self.notices.clear();
    }

    /// The command's effects were handed on: if they are long, they become garbage. The next command may be hours away, and
    /// until then they would keep its values, also when those have left the store.
    #[inline]
    pub fn end(&mut self) {
        if self.rope.len() > KEPT_BYTES || self.items.len() > KEPT_ITEMS {
            self.let_go();
        }
    }

    fn let_go(&mut self) {
        (self.items, self.series) = (SmallVec::new(), None);
        if self.rope.copied().len() <= KEPT_BYTES && self.rope.len() <= MANY_BYTES {
            self.rope.clear();
        } else {
            self.garbage.absorb(&mut std::mem::take(&mut self.rope).take_pieces().into_iter().collect());
        }
    }

    /// What was removed and is too large to drop under the lock.
    pub fn garbage_mut(&mut self) -> &mut Garbage {
        &mut self.garbage
    }

    /// Memory that they take until the command ends, with the values that it has removed, bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.rope.copied().len() + size_of_val(&self.items[..]) + self.garbage.value_bytes()
    }

    /// Something was removed that is too large to drop under the lock.
    #[must_use]
    #[inline]
    pub fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }

    /// Takes the garbage out.
    #[must_use = "it is to be dropped where nobody waits"]
    pub fn take_garbage(&mut self) -> Garbage {
        std::mem::take(&mut self.garbage)
    }

    /// Notes any effect on `position`.
    pub fn push(&mut self, position: Option<HashPosition>, effect: &Effect<'_>) {
        self.note(position, effect.key(), |out| effect.encode(out.copied_mut()));
    }

    /// The key has this value and deadline now.
    pub fn set(&mut self, place: Place<'_>, value: ValueRef<'_>, deadline_ms: Option<u64>) {
        self.push(Some(place.position), &Effect::Set { key: place.key, value, deadline_ms });
    }

    /// As [`Self::set`], for a string that is held on to.
    pub fn set_held(&mut self, place: Place<'_>, string: Bytes, deadline_ms: Option<u64>) {
        self.push_held(place, |out| Effect::encode_held(place.key, string, deadline_ms, out));
    }

    /// The key is gone.
    pub fn delete(&mut self, place: Place<'_>) {
        self.push(Some(place.position), &Effect::Delete { key: place.key });
    }

    /// The key is gone because its time was over.
    pub fn expired(&mut self, place: Place<'_>) {
        self.notices.add(Classes::EXPIRED, "expired", place.key);
        self.expired += 1;
        self.delete(place);
    }

    /// Of how many keys that was said.
    #[must_use]
    pub fn expired_count(&self) -> u64 {
        self.expired.into()
    }

    /// The time of fields of this hash was over; the caller records that they are gone.
    pub fn fields_ended(&mut self, place: Place<'_>) {
        self.notices.add(Classes::HASH, "hexpired", place.key);
        self.has_ended_fields = true;
    }

    /// Has the command met something whose time was over, and removed it?
    #[must_use]
    pub fn has_expiry(&self) -> bool {
        self.expired > 0 || self.has_ended_fields
    }

    /// Something happened inside a collection.
    pub fn change(&mut self, place: Place<'_>, change: Change<'_>) {
        self.change_from(place, change, &Source::none());
    }

    /// The same, where its strings may be parts of `source`.
    pub fn change_from(&mut self, place: Place<'_>, change: Change<'_>, source: &Source) {
        self.push_step(place, CHANGE, |out| change::put_held(out, &change, source));
    }

    /// Is a single member, of which a command has the name, better told by where it stands?
    #[must_use]
    pub fn spares_name(&self, member: &[u8]) -> bool {
        self.recording && member.len() > SHORT_NAME_BYTES && !self.spells_out(member.len())
    }

    /// These members are gone. A copy takes that for lengthy, however few they are.
    pub fn removed(&mut self, place: Place<'_>, picks: Picks) {
        self.has_picks = true;
        self.push_step(place, REMOVED, |out| change::put_picks(out.copied_mut(), picks));
    }

    /// The key has this deadline now.
    pub fn deadline(&mut self, place: Place<'_>, deadline_ms: Option<u64>) {
        self.push(Some(place.position), &Effect::Deadline { key: place.key, deadline_ms });
    }

    /// A string has grown by `tail`.
    pub fn append(&mut self, place: Place<'_>, tail: &[u8], source: &Source) {
        if tail.len() < HELD_BYTES_MIN {
            return self.push(Some(place.position), &Effect::Append { key: place.key, tail });
        }
        self.push_held(place, |out| Effect::encode_part(place.key, None, source.keep(tail), out));
    }

    /// A part of a string was written over.
    pub fn overwrite(&mut self, place: Place<'_>, offset: usize, bytes: &[u8], source: &Source) {
        if bytes.len() < HELD_BYTES_MIN {
            return self.push(Some(place.position), &Effect::Overwrite { key: place.key, offset, bytes });
        }
        self.push_held(place, |out| Effect::encode_part(place.key, Some(offset), source.keep(bytes), out));
    }

    /// So many bytes of a string have given way to others. Only where it [may patch](Self::may_patch).
    pub fn splice(&mut self, place: Place<'_>, offset: usize, length: usize, bytes: &[u8]) {
        self.push(Some(place.position), &Effect::Splice { key: place.key, offset, length, bytes });
    }

    /// All keys are gone.
    pub fn cleared(&mut self) {
        self.push(None, &Effect::Clear);
    }

    /// All keys of one room are gone.
    pub fn cleared_room(&mut self, room: u8) {
        self.push(None, &Effect::ClearRoom { room });
    }

    /// All keys of one room that stand in a range are gone.
    pub fn cleared_part(&mut self, room: u8, range: HashRange) {
        self.push(None, &Effect::ClearPart { room, range });
    }

    /// The next change is an effect of its own, so that [`Self::count`] tells of it.
    pub fn end_series(&mut self) {
        self.series = None;
    }

    #[inline]
    fn note(&mut self, position: Option<HashPosition>, key: Option<&[u8]>, encode: impl FnOnce(&mut Rope)) {
        debug_assert!(!self.read_only, "a command that reads has written");
        self.notices.touch(key);
        if self.recording {
            encode(&mut self.rope);
        }
        self.items.push(Item { position, end: self.rope.mark() });
        self.series = None;
    }

    /// As [`Self::push`], for what holds on to a long string.
    fn push_held(&mut self, place: Place<'_>, encode: impl FnOnce(&mut Rope)) {
        self.note(Some(place.position), Some(place.key), encode);
    }

    /// Notes what happened inside a collection: an effect of this `kind`, or a step of a series. `encode` writes what
    /// stands behind the key.
    #[inline]
    fn push_step(&mut self, place: Place<'_>, kind: u8, encode: impl FnOnce(&mut Rope)) {
        if self.spells_out(0) {
            return self.push_held(place, |out| {
                put_key(out.copied_mut(), kind, place.key);
                encode(out);
            });
        }
        let mut series = match self.series.take().filter(|series| series.takes(place, &self.rope)) {
            Some(series) => {
                self.items.pop();
                self.joined += 1;
                series
            }
            None => OpenSeries::at(place.position),
        };
        self.push_held(place, |out| series.add(out, place.key, kind, encode));
        self.series = Some(series);
    }

    /// Is one more effect spelled out, which has a name of so many bytes? If not, [`Self::removed`] tells of a member that
    /// goes, and of those that follow.
    #[must_use]
    #[inline]
    pub fn spells_out(&self, bytes: usize) -> bool {
        self.reach == Reach::Nothing || self.count() < MANY_ITEMS && self.rope.len() + bytes < MANY_BYTES
    }
}
