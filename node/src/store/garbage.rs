//! What was removed and is too large to drop under a lock.
//!
//! For: handing large values to whoever drops them where nobody waits.

use bytes::Bytes;

use super::table::Table;
use super::value::Value;

/// A value of at least so many bytes is not copied where it can be shared, and a collection not dropped under a lock.
pub const LARGE_VALUE_BYTES: usize = 64 << 10;
/// Neither is a string or buffer of so many bytes, since the system takes a while to take it back. Shorter ones are better
/// free at once: they come and go by the gigabyte, and the next ones use the same memory.
const LONG_BUFFER_BYTES: usize = 1 << 20;
/// Of many shorter ones that go together, only so many bytes are freed at once.
const DROPPED_BYTES_MAX: usize = 4 << 20;

/// Removed content; dropping it may take long.
#[derive(Default, Debug)]
pub struct Garbage {
    values: Vec<Value>,
    value_bytes: usize,
    buffers: Vec<Bytes>,
    tables: Vec<Table>,
}

impl FromIterator<Bytes> for Garbage {
    fn from_iter<T: IntoIterator<Item = Bytes>>(buffers: T) -> Self {
        let (mut garbage, mut seen) = (Self::default(), 0);
        for buffer in buffers {
            if seen < DROPPED_BYTES_MAX {
                seen += buffer.len();
                garbage.add_buffer(buffer);
            } else {
                garbage.buffers.push(buffer);
            }
        }
        garbage
    }
}

impl Garbage {
    /// Keeps `value` if it is large, drops it at once if not.
    pub fn add(&mut self, value: Value) {
        let least = if matches!(value, Value::String(_)) { LONG_BUFFER_BYTES } else { LARGE_VALUE_BYTES };
        let bytes = value.heap_bytes();
        if bytes >= least {
            self.value_bytes += bytes;
            self.values.push(value);
        }
    }

    /// As [`Self::add`], for a buffer of which this may be the last holder.
    pub fn add_buffer(&mut self, buffer: Bytes) {
        if buffer.len() >= LONG_BUFFER_BYTES {
            self.buffers.push(buffer);
        }
    }

    /// Keeps all that a partition held.
    pub(super) fn add_table(&mut self, table: Table) {
        if !table.is_empty() {
            self.tables.push(table);
        }
    }

    /// Moves everything out of `other`.
    pub fn absorb(&mut self, other: &mut Garbage) {
        self.values.append(&mut other.values);
        self.value_bytes += std::mem::take(&mut other.value_bytes);
        self.buffers.append(&mut other.buffers);
        self.tables.append(&mut other.tables);
    }

    /// Memory of the single values among it, bytes.
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// Is all that a partition held among it?
    #[must_use]
    pub fn has_table(&self) -> bool {
        !self.tables.is_empty()
    }

    /// Nothing is kept: it need not be handed anywhere.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.buffers.is_empty() && self.tables.is_empty()
    }
}
