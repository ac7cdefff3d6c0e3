//! What does not fit into an arena.
//!
//! For: values of a segment that have allocations of their own, found by a small number that their entry holds.
//! Not here: the entries (`entry`).

use super::gather::{Mover, Scattered};
use super::near;
use super::value::{StringValue, Value};

/// No place.
const NONE: u32 = u32::MAX;

/// Key, deadline and value of an entry that are too long for the packed form, all of them.
#[derive(Debug)]
pub(super) struct Far {
    pub(super) key: Box<[u8]>,
    /// Unix ms.
    pub(super) deadline_ms: Option<u64>,
    pub(super) value: Value,
}

impl Default for Far {
    /// What is left in a box while it is moved.
    fn default() -> Self {
        Self { key: Box::default(), deadline_ms: None, value: Value::String(StringValue::Integer(0)) }
    }
}

/// What is kept beside a packed entry.
#[derive(Debug)]
pub(super) enum Wide {
    /// The value; the rest is in the entry.
    Value(Value),
    /// Nearly everything.
    Far(Box<Far>),
}

impl Wide {
    pub(super) fn value(&self) -> &Value {
        match self {
            Self::Value(value) => value,
            Self::Far(far) => &far.value,
        }
    }

    pub(super) fn value_mut(&mut self) -> &mut Value {
        match self {
            Self::Value(value) => value,
            Self::Far(far) => &mut far.value,
        }
    }

    pub(super) fn into_value(self) -> Value {
        match self {
            Self::Value(value) => value,
            Self::Far(far) => far.value,
        }
    }

    /// Allocations that belong to it, bytes.
    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Value(value) => value.heap_bytes(),
            Self::Far(far) => size_of::<Far>() + far.key.len() + far.value.heap_bytes(),
        }
    }
}

#[derive(Debug)]
enum Room {
    /// Nothing; where the next free one is.
    Free(u32),
    Held(Wide),
}

/// The wide values of a segment.
#[derive(Debug)]
#[repr(C)]
pub(super) struct WideValues {
    /// Allocations of all values, bytes.
    heap: usize,
    rooms: Vec<Room>,
    /// The first free one.
    free: u32,
    held: u32,
}

impl Default for WideValues {
    fn default() -> Self {
        Self { rooms: Vec::new(), free: NONE, held: 0, heap: 0 }
    }
}

impl WideValues {
    pub(super) fn len(&self) -> usize {
        self.held as usize
    }

    /// Asks for where the first values are kept, so many bytes at most.
    pub(super) fn fetch_front(&self, most: usize) {
        if !self.rooms.is_empty() {
            near::fetch(self.rooms.as_ptr(), size_of_val(&*self.rooms).min(most));
        }
    }

    /// Asks for where the next value will be kept, if one has left a place.
    #[inline]
    pub(super) fn fetch_free(&self) {
        self.fetch_room(self.free);
    }

    /// Asks for where the value with this number is kept.
    #[inline]
    pub(super) fn fetch_room(&self, index: u32) {
        if let Some(room) = self.rooms.get(index as usize) {
            near::fetch(room, size_of::<Room>());
        }
    }

    /// Asks for how that value begins. A processor finds the rest of a string by itself.
    #[inline]
    pub(super) fn fetch_value(&self, index: u32) {
        let Some(Wide::Value(value)) = self.get(index) else { return };
        match value {
            Value::String(StringValue::Bytes(bytes)) => near::fetch(bytes.as_ptr(), near::LINE_BYTES),
            Value::Hash(hash) => near::fetch_line(&**hash),
            Value::List(list) => near::fetch_line(&**list),
            Value::Set(set) => near::fetch_line(&**set),
            Value::SortedSet(set) => near::fetch_line(&**set),
            Value::String(_) | Value::Stream(_) => {}
        }
    }

    /// Far fewer values than places: they are to be moved together.
    pub(super) fn is_sparse(&self) -> bool {
        self.rooms.len() > 2 * self.len() + 8
    }

    /// Keeps a value and returns its number.
    pub(super) fn insert(&mut self, wide: Wide) -> u32 {
        self.heap += wide.heap_bytes();
        self.held += 1;
        match self.rooms.get_mut(self.free as usize) {
            Some(room) => {
                let index = self.free;
                if let Room::Free(next) = std::mem::replace(room, Room::Held(wide)) {
                    self.free = next;
                }
                index
            }
            None => {
                if self.rooms.len() == self.rooms.capacity() {
                    self.rooms.reserve_exact(self.rooms.len() / 8 + 1);
                }
                self.rooms.push(Room::Held(wide));
                (self.rooms.len() - 1) as u32
            }
        }
    }

    /// The value with this number; it is there as long as its entry is.
    pub(super) fn get(&self, index: u32) -> Option<&Wide> {
        match self.rooms.get(index as usize) {
            Some(Room::Held(wide)) => Some(wide),
            _ => None,
        }
    }

    /// Changes the value with this number.
    pub(super) fn change<R>(&mut self, index: u32, change: impl FnOnce(&mut Wide) -> R) -> R {
        let Some(Room::Held(wide)) = self.rooms.get_mut(index as usize) else {
            unreachable!("a value is there as long as its entry is")
        };
        let before = wide.heap_bytes();
        let result = change(wide);
        self.heap = self.heap + wide.heap_bytes() - before;
        result
    }

    /// Hands a value out.
    pub(super) fn remove(&mut self, index: u32) -> Option<Wide> {
        let room = self.rooms.get_mut(index as usize)?;
        if matches!(room, Room::Free(_)) {
            return None;
        }
        let Room::Held(wide) = std::mem::replace(room, Room::Free(self.free)) else { return None };
        self.heap -= wide.heap_bytes();
        self.held -= 1;
        self.free = index;
        if self.held == 0 {
            *self = Self::default();
        }
        Some(wide)
    }

    /// Moves allocations that are scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        mover.each(&mut self.rooms, |room, mover| match room {
            Room::Free(_) => {}
            Room::Held(Wide::Value(value)) => value.gather(mover),
            Room::Held(Wide::Far(far)) => {
                mover.boxed(far).value.gather(mover);
                mover.slice(&mut far.key);
            }
        });
        mover.row(&mut self.rooms);
    }

    /// Allocations, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.heap + self.rooms.capacity() * size_of::<Room>()
    }

    /// Derives the accounts again.
    ///
    /// # Panics
    /// When one does not hold.
    pub(super) fn check(&self) {
        let held = || {
            self.rooms.iter().filter_map(|room| if let Room::Held(wide) = room { Some(wide) } else { None })
        };
        assert_eq!(self.held as usize, held().count());
        assert_eq!(self.heap, held().map(Wide::heap_bytes).sum::<usize>());
        let (mut free, mut at) = (0, self.free);
        while let Some(Room::Free(next)) = self.rooms.get(at as usize) {
            (free, at) = (free + 1, *next);
        }
        assert_eq!((at, free), (NONE, self.rooms.len() - self.held as usize));
    }
}
