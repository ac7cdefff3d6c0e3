//! Where a value that lies in its entry is changed.
//!
//! For: making an owned value of it without an allocation: each thread has one buffer, and one box for each kind, to lend.
//! Not here: which values lie in their entries (`entry`), the changes (`collection`, `apply`).

use std::cell::RefCell;
use std::mem::{replace, take};

use super::allocator::roomy;
use super::collection::Kind;
use super::hash::{Hash, SmallHash};
use super::int_set::IntSetRef;
use super::list::List;
use super::packed::PackedRef;
use super::set::{Set, SmallSet};
use super::sorted_set::SortedSet;
use super::value::{StringRef, StringValue, Value, ValueRef};

/// Room of the buffer, bytes: about twice the longest entry. It is known by this odd number; another one that happens to
/// have it is only not [trimmed](trim).
const BUFFER_BYTES: usize = 1001;

thread_local! {
    static WORKBENCH: RefCell<Workbench> = RefCell::default();
}

#[derive(Default)]
struct Workbench {
    buffer: Vec<u8>,
    hash: Option<Box<Hash>>,
    list: Option<Box<List>>,
    set: Option<Box<Set>>,
    sorted_set: Option<Box<SortedSet>>,
}

/// An owned copy of a short value, for [`put_back`] or [`keep`]. Dropping it only costs the next one an allocation.
pub(super) fn lend(value: ValueRef<'_>) -> Value {
    WORKBENCH.with_borrow_mut(|bench| bench.copy(value)).unwrap_or_else(|| value.to_value())
}

/// The same of an empty collection.
pub(super) fn lend_empty(kind: Kind) -> Value {
    let none = PackedRef::EMPTY;
    lend(match kind {
        Kind::Hash => ValueRef::Hash(SmallHash::Packed(none).into()),
        Kind::List => ValueRef::List(none.into()),
        Kind::Set => ValueRef::Set(SmallSet::Integers(IntSetRef::EMPTY).into()),
        Kind::SortedSet => ValueRef::SortedSet(none.into()),
        Kind::Stream => return kind.empty(),
    })
}

/// A value that was lent is not needed any more.
pub(super) fn put_back(mut value: Value) {
    let Some(buffer) = buffer_of(&mut value).filter(|buffer| is_lent(buffer)).map(take) else { return };
    WORKBENCH.with_borrow_mut(|bench| {
        bench.buffer = buffer;
        match value {
            Value::Hash(hash) => bench.hash = Some(hash),
            Value::List(list) => bench.list = Some(list),
            Value::Set(set) => bench.set = Some(set),
            Value::SortedSet(set) => bench.sorted_set = Some(set),
            Value::String(_) | Value::Stream(_) => {}
        }
    });
}

/// A value that was lent is to be kept: with no more room than it needs.
pub(super) fn keep(mut value: Value) -> Value {
    buffer_of(&mut value).into_iter().for_each(keep_buffer);
    value
}

/// The same for a buffer that may be lent, or have been doubled since.
pub(super) fn keep_buffer(buffer: &mut Vec<u8>) {
    if is_lent(buffer) || buffer.capacity() == 2 * BUFFER_BYTES {
        let mut own = Vec::with_capacity(roomy(buffer.len()));
        own.extend_from_slice(buffer);
        let old = replace(buffer, own);
        if is_lent(&old) {
            WORKBENCH.with_borrow_mut(|bench| bench.buffer = old);
        }
    }
}

/// Frees the room of a small collection that has shrunk to less than half of it, unless that room is lent.
pub(super) fn trim(buffer: &mut Vec<u8>) {
    if buffer.capacity() > 2 * buffer.len().max(32) && !is_lent(buffer) {
        buffer.shrink_to_fit();
    }
}

impl Workbench {
    /// `None` of a value that is not changed in one buffer.
    fn copy(&mut self, value: ValueRef<'_>) -> Option<Value> {
        let mut buffer = || {
            self.buffer.clear();
            self.buffer.reserve_exact(BUFFER_BYTES);
            take(&mut self.buffer)
        };
        Some(match value {
            ValueRef::String(StringRef::Raw(bytes)) => {
                let mut raw = buffer();
                raw.extend_from_slice(bytes);
                Value::String(StringValue::Raw(raw))
            }
            ValueRef::Hash(hash) => Value::Hash(boxed(hash.small()?.copy_into(buffer()), &mut self.hash)),
            ValueRef::List(list) => Value::List(boxed(list.packed()?.copy_into(buffer()), &mut self.list)),
            ValueRef::Set(set) => Value::Set(boxed(set.small()?.copy_into(buffer()), &mut self.set)),
            ValueRef::SortedSet(set) => {
                Value::SortedSet(boxed(set.packed()?.copy_into(buffer()), &mut self.sorted_set))
            }
            ValueRef::String(_) | ValueRef::Stream(_) => return None,
        })
    }
}

fn boxed<T: Default>(content: impl Into<T>, spare: &mut Option<Box<T>>) -> Box<T> {
    let mut boxed = spare.take().unwrap_or_default();
    *boxed = content.into();
    boxed
}

/// The one buffer in which a value has all its bytes, if it has.
pub(super) fn buffer_of(value: &mut Value) -> Option<&mut Vec<u8>> {
    match value {
        Value::String(StringValue::Raw(bytes)) => Some(bytes),
        Value::Hash(hash) => hash.buffer_mut(),
        Value::List(list) => list.buffer_mut(),
        Value::Set(set) => set.buffer_mut(),
        Value::SortedSet(set) => set.buffer_mut(),
        Value::String(_) | Value::Stream(_) => None,
    }
}

fn is_lent(buffer: &Vec<u8>) -> bool {
    buffer.capacity() == BUFFER_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::edits::Edit;

    #[test]
    fn what_is_kept_takes_no_more_than_if_it_had_never_been_lent() {
        for kind in Kind::ALL {
            let (mut lent, mut own) = (lend_empty(kind), kind.empty());
            for item in 1..12 {
                let edit = Edit { kind, what: 11, item, number: item.into() };
                edit.with(|change| [&mut lent, &mut own].map(|value| change.apply(value)));
            }
            let kept = keep(lent);
            assert_eq!((kept.heap_bytes(), &kept), (own.heap_bytes(), &own));
            put_back(lend(own.as_ref()));
            assert_eq!(lend_empty(kind), kind.empty());
        }
    }
}
