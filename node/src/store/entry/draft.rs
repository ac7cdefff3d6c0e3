//! An entry that is to be written.
//!
//! For: whether its value lies in it or elsewhere, how long it will be, and writing it: anew, or over one of its key.
//! Not here: the packed form, and reading it (`entry`).

use super::{
    DEADLINE, DEADLINE_BYTES, DEADLINE_NONE, HEAT, KIND_FAR, KIND_SHIFT, KIND_WIDE, LENGTHS, LONG_KEY,
    LONG_VALUE, NUMBER_BYTES, USED, has_room_for, layout, put_deadline, set_access, write_deadline,
};
use crate::store::collection::Collection;
use crate::store::evict::Heat;
use crate::store::inline::Inline;
use crate::store::value::{Value, ValueRef};
use crate::store::wide::{Far, Wide, WideValues};
use crate::store::workbench;

/// Longest entry with its value, bytes: above this the share of the header that a wide one costs is small,
/// and copying a whole entry to change it is not.
pub(in crate::store) const PACKED_BYTES_MAX: usize = 512;
/// Longest key in a packed entry, bytes.
const KEY_BYTES_MAX: usize = 384;

/// What an entry is to hold.
pub(in crate::store) enum Content<'a> {
    /// What lies in the entry.
    Packed(Inline<'a>),
    /// Anything.
    Wide(Value),
}

/// About what an entry takes in an arena, bytes; `None`: a value that is taken to be kept elsewhere.
pub(in crate::store) fn likely_len(
    key: &[u8],
    value: Option<ValueRef<'_>>,
    deadline_ms: Option<u64>,
) -> usize {
    let value_len = value.and_then(|value| short(key, value, deadline_ms)).map_or(NUMBER_BYTES, Inline::len);
    let key_len = if key.len() > KEY_BYTES_MAX { 0 } else { key.len() };
    head_len(key_len, value_len, deadline_ms.is_some()) + key_len + value_len
}

/// An entry that is to be written.
pub(in crate::store) struct Draft<'a> {
    pub key: &'a [u8],
    pub content: Content<'a>,
    /// Unix ms.
    pub deadline_ms: Option<u64>,
    pub access: u32,
    pub heat: Heat,
    pub was_used: bool,
    /// It was changed, and may be again: it gets some room beside it.
    pub is_roomy: bool,
}

impl<'a> Draft<'a> {
    fn new(key: &'a [u8], content: Content<'a>, deadline_ms: Option<u64>, access: u32) -> Self {
        Self { key, content, deadline_ms, access, heat: Heat::default(), was_used: false, is_roomy: false }
    }

    /// Copies `value`, straight to its place if it is short.
    #[inline(always)]
    pub fn of(key: &'a [u8], value: ValueRef<'a>, deadline_ms: Option<u64>, access: u32) -> Self {
        let content = match short(key, value, deadline_ms) {
            Some(short) => Content::Packed(short),
            None => Content::Wide(value.to_value()),
        };
        Self::new(key, content, deadline_ms, access)
    }

    /// Takes `value` as it is.
    fn wide(key: &'a [u8], value: Value, deadline_ms: Option<u64>, access: u32) -> Self {
        Self::new(key, Content::Wide(value), deadline_ms, access)
    }

    /// Makes a draft of `value`, which is packed if it is short and taken as it is if not.
    pub fn with<R>(
        key: &[u8],
        value: Value,
        deadline_ms: Option<u64>,
        access: u32,
        write: impl FnOnce(Draft<'_>) -> R,
    ) -> R {
        match short(key, value.as_ref(), deadline_ms) {
            Some(short) => write(Draft::new(key, Content::Packed(short), deadline_ms, access)),
            None => write(Draft::wide(key, value, deadline_ms, access)),
        }
    }

    /// The same for one that the workbench has lent.
    pub fn with_lent(
        key: &[u8],
        value: Value,
        deadline_ms: Option<u64>,
        access: u32,
        write: impl FnOnce(Draft<'_>),
    ) {
        let Some(short) = short(key, value.as_ref(), deadline_ms) else {
            return write(Draft::wide(key, workbench::keep(value), deadline_ms, access));
        };
        write(Draft::new(key, Content::Packed(short), deadline_ms, access));
        workbench::put_back(value);
    }

    /// Keeps the value elsewhere whatever it is.
    pub fn widened(self) -> Self {
        let content = match self.content {
            Content::Packed(short) => Content::Wide(short.value().to_value()),
            wide => wide,
        };
        Self { content, ..self }
    }

    /// The earliest deadline of the key and its fields, Unix ms; `u64::MAX` if there is none.
    pub fn first_due(&self) -> u64 {
        let field = match &self.content {
            Content::Wide(Value::Hash(hash)) => hash.view().next_deadline(),
            _ => None,
        };
        field.into_iter().chain(self.deadline_ms).min().unwrap_or(u64::MAX)
    }

    fn is_far(&self) -> bool {
        is_far(self.key, self.deadline_ms)
    }

    fn lens(&self) -> (usize, usize) {
        match &self.content {
            Content::Packed(short) if self.is_roomy => (self.key.len(), short.len() + short.spare()),
            Content::Packed(short) => (self.key.len(), short.len()),
            Content::Wide(_) if self.is_far() => (0, NUMBER_BYTES),
            Content::Wide(_) => (self.key.len(), NUMBER_BYTES),
        }
    }

    fn has_deadline(&self) -> bool {
        self.deadline_ms.is_some() && !self.is_far()
    }

    /// Bytes that it takes in an arena.
    pub fn packed_len(&self) -> usize {
        let (key, value) = self.lens();
        head_len(key, value, self.has_deadline()) + key + value
    }

    /// Writes it into `entry`, which has exactly its length, and into `wide`.
    pub fn write(self, entry: &mut [u8], wide: &mut WideValues) {
        let ((key_len, value_len), has_deadline) = (self.lens(), self.has_deadline());
        let is_far = self.is_far();
        let kind = match &self.content {
            Content::Packed(short) => short.kind(),
            Content::Wide(_) if is_far => KIND_FAR,
            Content::Wide(_) => KIND_WIDE,
        };
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let is_long = |len| len > usize::from(u8::MAX);
        entry[0] = kind << KIND_SHIFT
            | flag(has_deadline, DEADLINE)
            | flag(is_long(key_len), LONG_KEY)
            | flag(is_long(value_len), LONG_VALUE)
            | flag(self.was_used, USED);
        set_access(entry, self.access);
        entry[HEAT] = self.heat.0;
        let mut at = LENGTHS;
        for len in [key_len, value_len] {
            entry[at] = len as u8;
            at += 1;
            if is_long(len) {
                entry[at] = (len >> 8) as u8;
                at += 1;
            }
        }
        if has_deadline {
            write_deadline(&mut entry[at..], self.deadline_ms);
            at += DEADLINE_BYTES;
        }
        if !is_far {
            entry[at..at + key_len].copy_from_slice(self.key);
            at += key_len;
        }
        let place = &mut entry[at..];
        match self.content {
            Content::Packed(short) => short.write(place),
            Content::Wide(value) => {
                let kept = if is_far {
                    Wide::Far(Box::new(Far { key: self.key.into(), deadline_ms: self.deadline_ms, value }))
                } else {
                    Wide::Value(value)
                };
                place.copy_from_slice(&wide.insert(kept).to_le_bytes());
            }
        }
    }

    /// Overwrites an entry of the same key where the new content has room in the old place; what was there is
    /// returned if it was kept elsewhere. Else nothing is done, and it is given back.
    #[inline(always)]
    pub fn overwrite(self, entry: &mut [u8], wide: &mut WideValues) -> Result<Option<Value>, Self> {
        let kind = entry[0] >> KIND_SHIFT;
        if kind == KIND_FAR || self.is_far() || !has_room_for(entry, self.deadline_ms) {
            return Err(self);
        }
        let at = layout(entry);
        let old = match self.content {
            Content::Packed(short) if kind < KIND_WIDE && short.fits(at.end - at.value) => {
                entry[0] = short.kind() << KIND_SHIFT | entry[0] & (DEADLINE | LONG_KEY | LONG_VALUE | USED);
                short.write(&mut entry[at.value..at.end]);
                None
            }
            Content::Wide(value) if kind == KIND_WIDE => {
                let number = entry[at.value..at.end].try_into().map_or(u32::MAX, u32::from_le_bytes);
                Some(wide.change(number, |wide| std::mem::replace(wide.value_mut(), value)))
            }
            _ => return Err(self),
        };
        entry[0] |= if self.was_used { USED } else { 0 };
        set_access(entry, self.access);
        put_deadline(entry, self.deadline_ms);
        Ok(old)
    }
}

/// The value, if an entry with it fits into the packed form.
#[inline(always)]
fn short<'a>(key: &[u8], value: ValueRef<'a>, deadline_ms: Option<u64>) -> Option<Inline<'a>> {
    let short = Inline::of(value)?;
    let value_len = short.len();
    let fits = !is_far(key, deadline_ms)
        && value_len <= PACKED_BYTES_MAX
        && head_len(key.len(), value_len, deadline_ms.is_some()) + key.len() + value_len <= PACKED_BYTES_MAX;
    fits.then_some(short)
}

/// Is the key too long for the packed form, or the deadline too late?
#[inline(always)]
fn is_far(key: &[u8], deadline_ms: Option<u64>) -> bool {
    key.len() > KEY_BYTES_MAX || deadline_ms.is_some_and(|deadline| deadline >= DEADLINE_NONE)
}

fn head_len(key_len: usize, value_len: usize, has_deadline: bool) -> usize {
    let length = |len: usize| 1 + usize::from(len > usize::from(u8::MAX));
    LENGTHS + length(key_len) + length(value_len) + if has_deadline { DEADLINE_BYTES } else { 0 }
}
