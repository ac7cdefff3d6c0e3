//! One key with its value, deadline and access mark, in as little memory as is simple.
//!
//! For: the packed form of an entry, reading it ([`EntryRef`]), and changing its marks.
//! Not here: writing one (`draft`), where it lies (`arena`), the bytes of its value (`inline`), what is too long for it
//! (`wide`), accounts over entries (`segment`).
//!
//! ```text
//! flags 1 | access 3 | heat 1 | key length 1 or 2 | value length 1 or 2 | [deadline 6] | key | value
//! ```
//! so a key of 16 bytes with a value of 64 takes 87 bytes, and a deadline 6 more. A value that is neither a short string
//! nor a small collection is elsewhere, and its number stands in its place.

mod draft;

use std::ops::Range;

use bytes::Bytes;

pub(super) use self::draft::{Draft, PACKED_BYTES_MAX, likely_len};
use super::collection::Collection;
use super::equal::are_equal;
use super::evict::Heat;
use super::garbage::LARGE_VALUE_BYTES;
use super::hash::Hash;
use super::inline::{BYTES, Inline};
use super::value::{StringValue, Value, ValueRef};
use super::wide::{Far, Wide, WideValues};

const ACCESS: usize = 1;
const HEAT: usize = 4;
const LENGTHS: usize = 5;
/// An access mark is Unix seconds modulo this, 194 days, as that of Redis.
const ACCESS_PERIOD: u32 = 1 << (8 * (HEAT - ACCESS));
/// The longest that a key is seen to be idle, seconds. Marks beyond it lie ahead: the clock was set back.
const IDLE_SECONDS_MAX: u32 = ACCESS_PERIOD - 24 * 60 * 60;
const DEADLINE_BYTES: usize = 6;
/// Stands for no deadline where there is room for one.
const DEADLINE_NONE: u64 = (1 << (8 * DEADLINE_BYTES)) - 1;
const NUMBER_BYTES: usize = 4;

const DEADLINE: u8 = 1;
const LONG_KEY: u8 = 1 << 1;
const LONG_VALUE: u8 = 1 << 2;
const USED: u8 = 1 << 3;
const DEAD: u8 = 1 << 4;
/// The kind is in the top bits: that of the value's bytes (`inline`), or one of the following. Zero is none, so that a
/// zero is not the begin of an entry.
const KIND_SHIFT: u8 = 5;
/// The value is elsewhere.
const KIND_WIDE: u8 = 4;
/// Key, deadline and value are elsewhere.
const KIND_FAR: u8 = 5;

/// Where things are in a packed entry.
#[derive(Clone, Copy)]
struct Layout {
    key: usize,
    value: usize,
    end: usize,
}

#[inline(always)]
fn layout(entry: &[u8]) -> Layout {
    let flags = entry[0];
    if flags & (LONG_KEY | LONG_VALUE) == 0 {
        let key = LENGTHS + 2 + usize::from(flags & DEADLINE != 0) * DEADLINE_BYTES;
        let value = key + usize::from(entry[LENGTHS]);
        return Layout { key, value, end: value + usize::from(entry[LENGTHS + 1]) };
    }
    any_layout(entry)
}

fn any_layout(entry: &[u8]) -> Layout {
    let (flags, mut at) = (entry[0], LENGTHS);
    let mut length = |is_long: bool| {
        let low = usize::from(entry[at]);
        at += 1;
        if !is_long {
            return low;
        }
        at += 1;
        low | usize::from(entry[at - 1]) << 8
    };
    let (key_len, value_len) = (length(flags & LONG_KEY != 0), length(flags & LONG_VALUE != 0));
    let key = at + if flags & DEADLINE != 0 { DEADLINE_BYTES } else { 0 };
    Layout { key, value: key + key_len, end: key + key_len + value_len }
}

fn read_deadline(bytes: &[u8]) -> u64 {
    let mut eight = [0; 8];
    eight[..DEADLINE_BYTES].copy_from_slice(&bytes[..DEADLINE_BYTES]);
    u64::from_le_bytes(eight)
}

fn write_deadline(bytes: &mut [u8], deadline_ms: Option<u64>) {
    let deadline = deadline_ms.unwrap_or(DEADLINE_NONE).min(DEADLINE_NONE);
    bytes[..DEADLINE_BYTES].copy_from_slice(&deadline.to_le_bytes()[..DEADLINE_BYTES]);
}

/// What the methods of these names tell of an [`EntryRef`].
#[derive(Clone, Copy)]
pub(super) struct Outline<'a> {
    pub(super) key: &'a [u8],
    pub(super) packed_len: usize,
    pub(super) heap_bytes: usize,
}

/// An entry in its place. Its bytes may go on behind its end.
#[derive(Clone, Copy, Debug)]
pub struct EntryRef<'a> {
    bytes: &'a [u8],
    wide: &'a WideValues,
}

impl<'a> EntryRef<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8], wide: &'a WideValues) -> Self {
        Self { bytes, wide }
    }

    /// The one with which the rest of a chunk begins, unless the chunk has ended.
    #[inline]
    pub(super) fn first_of(bytes: &'a [u8], wide: &'a WideValues) -> Option<Self> {
        bytes.first().is_some_and(|&flags| flags != 0).then_some(Self { bytes, wide })
    }

    #[inline]
    fn kind(self) -> u8 {
        self.bytes[0] >> KIND_SHIFT
    }

    /// Bytes that it takes in an arena.
    #[inline]
    pub(super) fn packed_len(self) -> usize {
        layout(self.bytes).end
    }

    /// Its packed form.
    pub(super) fn packed(self) -> &'a [u8] {
        &self.bytes[..self.packed_len()]
    }

    pub(super) fn is_dead(self) -> bool {
        self.bytes[0] & DEAD != 0
    }

    /// It has no deadline, and gets none without being written anew.
    pub(super) fn is_lasting(self) -> bool {
        self.bytes[0] & DEADLINE == 0 && self.kind() != KIND_FAR
    }

    /// Whether it was used since the hand of evictions came by.
    pub(super) fn was_used(self) -> bool {
        self.bytes[0] & USED != 0
    }

    /// What was known of its uses then.
    pub(super) fn heat(self) -> Heat {
        Heat(self.bytes[HEAT])
    }

    /// Rounds of evictions in which it was used, the present one included: 0 to 8.
    #[must_use]
    pub fn frequency(self) -> u8 {
        self.heat().uses() + u8::from(self.was_used())
    }

    /// The number under which its value is kept elsewhere.
    #[inline]
    pub(super) fn wide_number(self) -> Option<u32> {
        self.number_in(layout(self.bytes))
    }

    #[inline(always)]
    fn number_in(self, at: Layout) -> Option<u32> {
        if self.kind() < KIND_WIDE {
            return None;
        }
        self.bytes[at.value..].first_chunk().copied().map(u32::from_le_bytes)
    }

    #[inline(always)]
    fn wide(self) -> Option<&'a Wide> {
        if self.kind() < KIND_WIDE { None } else { self.find_wide() }
    }

    #[inline(never)]
    fn find_wide(self) -> Option<&'a Wide> {
        self.wide.get(self.wide_number()?)
    }

    #[inline(always)]
    fn far(self) -> Option<&'a Far> {
        if self.kind() == KIND_FAR
            && let Some(Wide::Far(far)) = self.wide()
        {
            Some(far)
        } else {
            None
        }
    }

    /// Asks for how its value begins, if that is kept elsewhere.
    pub(super) fn fetch_value(self) {
        self.wide_number().inspect(|&number| self.wide.fetch_value(number));
    }

    /// Whether it is the entry of this key.
    #[inline(always)]
    pub(super) fn is_of(self, key: &[u8]) -> bool {
        are_equal(self.key(), key)
    }

    /// The key.
    #[must_use]
    #[inline(always)]
    pub fn key(self) -> &'a [u8] {
        if let Some(far) = self.far() {
            return &far.key;
        }
        let at = layout(self.bytes);
        &self.bytes[at.key..at.value]
    }

    /// The value.
    #[must_use]
    pub fn value(self) -> ValueRef<'a> {
        if let Some(wide) = self.wide() {
            return wide.value().as_ref();
        }
        let at = layout(self.bytes);
        Inline::read(self.kind(), &self.bytes[at.value..at.end]).value()
    }

    /// Where in the entry its value is, if it is that of `key`, and a string as it was set that lies there and has not ended.
    #[inline(always)]
    pub(super) fn living_string_of(self, key: &[u8], now_ms: u64) -> Option<Range<usize>> {
        let at = layout(self.bytes);
        let is_it = self.kind() == BYTES && are_equal(&self.bytes[at.key..at.value], key);
        (is_it && self.deadline_ms().is_none_or(|deadline| now_ms <= deadline)).then_some(at.value..at.end)
    }

    /// An owned copy of the value; a long string that was set as a whole is shared, not copied.
    #[must_use]
    pub fn to_value(self) -> Value {
        match self.wide() {
            Some(wide) => wide.value().clone(),
            None => self.value().to_value(),
        }
    }

    /// A string that is kept so that it can be held on to without copying.
    #[must_use]
    pub fn shareable(self) -> Option<&'a Bytes> {
        if let Value::String(StringValue::Bytes(bytes)) = self.wide()?.value() { Some(bytes) } else { None }
    }

    /// Such a one, if it is large.
    #[must_use]
    pub(super) fn to_shared(self) -> Option<Bytes> {
        self.shareable().filter(|bytes| bytes.len() >= LARGE_VALUE_BYTES).cloned()
    }

    /// When it ends, Unix ms.
    #[must_use]
    #[inline(always)]
    pub fn deadline_ms(self) -> Option<u64> {
        if let Some(far) = self.far() {
            return far.deadline_ms;
        }
        if self.bytes[0] & DEADLINE == 0 {
            return None;
        }
        let deadline = read_deadline(&self.bytes[layout(self.bytes).key - DEADLINE_BYTES..]);
        (deadline != DEADLINE_NONE).then_some(deadline)
    }

    /// A hash that is kept elsewhere: only such ones have fields with deadlines.
    #[inline]
    fn wide_hash(self) -> Option<&'a Hash> {
        match self.wide()?.value() {
            Value::Hash(hash) => Some(hash),
            _ => None,
        }
    }

    /// Whether its deadline, or that of each of its fields, lies before `now_ms`.
    #[must_use]
    #[inline]
    pub fn is_expired(self, now_ms: u64) -> bool {
        self.deadline_ms().is_some_and(|deadline| now_ms > deadline)
            || self.wide_hash().is_some_and(|hash| hash.view().is_over(now_ms))
    }

    /// The earliest deadline of one of its fields, Unix ms.
    #[must_use]
    #[inline]
    pub fn field_deadline_ms(self) -> Option<u64> {
        self.wide_hash()?.view().next_deadline()
    }

    /// Whether fields have ended before `now_ms`, or had by a clock that was set back since.
    #[must_use]
    #[inline]
    pub fn has_ended_fields(self, now_ms: u64) -> bool {
        let hash = self.wide_hash().map(Hash::view);
        hash.is_some_and(|hash| hash.next_deadline().is_some_and(|first| now_ms > first || hash.hidden() > 0))
    }

    /// The earliest deadline of the key and its fields, Unix ms; `u64::MAX` if there is none.
    #[must_use]
    pub fn first_due(self) -> u64 {
        let key = self.deadline_ms().unwrap_or(u64::MAX);
        self.field_deadline_ms().map_or(key, |field| field.min(key))
    }

    /// The mark of its last access: the low 24 bits of Unix seconds.
    #[must_use]
    pub fn access(self) -> u32 {
        let mark = &self.bytes[ACCESS..HEAT];
        u32::from_le_bytes([mark[0], mark[1], mark[2], 0])
    }

    /// Seconds from its last access until `now`, Unix seconds. After 193 days they begin anew.
    #[must_use]
    pub fn idle_seconds(self, now: u32) -> u32 {
        let idle = now.wrapping_sub(self.access()) % ACCESS_PERIOD;
        if idle > IDLE_SECONDS_MAX { 0 } else { idle }
    }

    /// Its key and its lengths, for who wants all of them of many entries: its head is read once.
    #[inline(always)]
    pub(super) fn outline(self) -> Outline<'a> {
        let at = layout(self.bytes);
        let packed = Outline { key: &self.bytes[at.key..at.value], packed_len: at.end, heap_bytes: at.end };
        match self.number_in(at).and_then(|number| self.wide.get(number)) {
            None => packed,
            Some(wide) => Outline {
                key: if let Wide::Far(far) = wide { &far.key } else { packed.key },
                heap_bytes: at.end + wide.heap_bytes(),
                ..packed
            },
        }
    }

    /// Bytes of its own, wherever they are.
    #[must_use]
    #[inline(always)]
    pub fn heap_bytes(self) -> usize {
        self.packed_len() + self.wide().map_or(0, Wide::heap_bytes)
    }

    /// What it takes in all, with its share of the index, bytes.
    #[must_use]
    pub fn memory_bytes(self) -> usize {
        /// A reference of 4 bytes and its tag, in an index that is about five eighths full.
        const REFERENCE_BYTES: usize = 8;
        REFERENCE_BYTES + self.heap_bytes()
    }
}

/// Marks an access that is no use.
#[inline]
pub(super) fn set_access(entry: &mut [u8], access: u32) {
    entry[ACCESS..HEAT].copy_from_slice(&access.to_le_bytes()[..HEAT - ACCESS]);
}

/// Marks an access and a use. A key that is read all the time is written once a second.
#[inline]
pub(super) fn touch(entry: &mut [u8], access: u32) {
    let marked = (access << u8::BITS | u32::from(entry[0] | USED)).to_le_bytes();
    if entry[..HEAT] != marked {
        entry[..HEAT].copy_from_slice(&marked);
    }
}

/// Marks it as removed, for good.
pub(super) fn bury(entry: &mut [u8]) {
    entry[0] |= DEAD;
}

/// The hand of evictions has come by, and has counted its use.
#[inline]
pub(super) fn set_heat(entry: &mut [u8], heat: Heat) {
    entry[0] &= !USED;
    entry[HEAT] = heat.0;
}

/// Names another number for what is kept elsewhere.
pub(super) fn set_number(entry: &mut [u8], number: u32) {
    let at = layout(entry).value;
    entry[at..at + NUMBER_BYTES].copy_from_slice(&number.to_le_bytes());
}

/// Can this deadline be written where the entry is?
fn has_room_for(entry: &[u8], deadline_ms: Option<u64>) -> bool {
    let has_field = entry[0] & DEADLINE != 0;
    match deadline_ms {
        Some(deadline) => has_field && deadline < DEADLINE_NONE,
        None => true,
    }
}

#[inline]
fn put_deadline(entry: &mut [u8], deadline_ms: Option<u64>) {
    if entry[0] & DEADLINE != 0 {
        let at = layout(entry).key - DEADLINE_BYTES;
        write_deadline(&mut entry[at..], deadline_ms);
    }
}

/// Changes the deadline, if there is room for it. Not for what is far.
pub(super) fn set_deadline(entry: &mut [u8], deadline_ms: Option<u64>) -> bool {
    let is_possible = entry[0] >> KIND_SHIFT != KIND_FAR && has_room_for(entry, deadline_ms);
    if is_possible {
        put_deadline(entry, deadline_ms);
    }
    is_possible
}

/// An entry that was taken out: all but its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Taken {
    /// What it held.
    pub value: Value,
    /// When it would have ended, Unix ms.
    pub deadline_ms: Option<u64>,
}
