//! Which clients may have which keys in their caches; pure.
//!
//! For: keys that clients have read.
//! Not here: prefixes that they want to be told of (`broadcast`), telling them (`tell`).

use bytes::Bytes;
use smallvec::SmallVec;

use crate::store::members::Members;

/// Clients, by their ids.
pub type Ids = SmallVec<[u64; 2]>;

/// What a key takes beside its name, about, bytes.
const KEY_BYTES: usize = size_of::<(Bytes, Ids)>() + 32;

/// What a table may hold.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// Keys; 0 sets no limit.
    pub keys: usize,
    /// Bytes.
    pub bytes: usize,
}

/// What clients may have cached. The keys of one that has left go when they change.
#[derive(Default, Debug)]
pub struct Table {
    /// With their readers in the order of their ids.
    keys: Members<Vec<(Bytes, Ids)>>,
    /// What they take.
    bytes: usize,
    /// The key that is forgotten next, about in the order in which they came.
    next: usize,
}

impl Table {
    /// A client is about to read a key. Of its earlier readers only one that `is_there` makes it take more room.
    pub fn remember(&mut self, key: &[u8], id: u64, is_there: impl Fn(u64) -> bool) {
        match self.keys.find(key).map(|index| self.keys.value_mut(index)) {
            Some(ids) => {
                if ids.binary_search(&id).is_ok() {
                    return;
                }
                if ids.len() == ids.capacity() {
                    self.bytes -= size_of_val(&ids[..]);
                    ids.retain(|id| is_there(*id));
                    self.bytes += size_of_val(&ids[..]);
                    // As many come before all are looked at again.
                    ids.reserve(ids.len());
                }
                ids.insert(ids.partition_point(|other| *other < id), id);
            }
            None => {
                self.keys.push((Bytes::copy_from_slice(key), Ids::from_slice(&[id])));
                self.bytes += KEY_BYTES + key.len();
            }
        }
        self.bytes += size_of_val(&id);
    }

    fn remove(&mut self, index: usize) -> Option<(Bytes, Ids)> {
        let (key, ids) = self.keys.swap_remove(index)?;
        self.bytes -= KEY_BYTES + key.len() + size_of_val(&ids[..]);
        Some((key, ids))
    }

    /// The key has changed: whom to tell. Those who have read it have to read it again to be told once more.
    /// The one that is `spared` is not told, so it stays noted: it may have read the key behind its own change.
    pub fn changed(&mut self, key: &[u8], spared: Option<u64>) -> Ids {
        let found = self.keys.find(key).and_then(|index| self.remove(index));
        let mut ids = found.map(|(_, ids)| ids).unwrap_or_default();
        if let Some(id) = spared.filter(|id| ids.contains(id)) {
            self.remember(key, id, |_| true);
        }
        ids.retain(|id| Some(*id) != spared);
        ids
    }

    /// Forgets some key if there are too many; which, and who has to be told so.
    pub fn forget_beyond(&mut self, bounds: Bounds) -> Option<(Bytes, Ids)> {
        if self.bytes <= bounds.bytes && (bounds.keys == 0 || self.keys.len() <= bounds.keys) {
            return None;
        }
        let index = self.next % self.keys.len().max(1);
        self.next = index + 1;
        self.remove(index)
    }

    /// Forgets all keys. Dropping what it gives may take long.
    #[must_use]
    pub fn forget_all(&mut self) -> impl Send + use<> {
        self.bytes = 0;
        std::mem::take(&mut self.keys)
    }

    /// What the keys take, bytes.
    #[must_use]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of keys.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(mut ids: Ids) -> Vec<u64> {
        ids.sort_unstable();
        ids.to_vec()
    }

    #[test]
    fn who_has_read_a_key_is_told_once() {
        let mut table = Table::default();
        table.remember(b"a", 1, |_| true);
        table.remember(b"a", 2, |_| true);
        table.remember(b"a", 1, |_| true);
        table.remember(b"b", 3, |_| true);
        assert_eq!((table.len(), sorted(table.changed(b"a", None))), (2, vec![1, 2]));
        assert!(table.changed(b"a", None).is_empty());
        table.remember(b"a", 1, |_| true);
        assert_eq!(sorted(table.changed(b"a", None)), [1]);
    }

    #[test]
    fn readers_that_have_left_do_not_add_up() {
        let mut table = Table::default();
        (1..1000).for_each(|id| table.remember(b"a", id, |id| id == 7));
        assert_eq!((&table.changed(b"a", None)[..], table.bytes), (&[7, 999][..], 0));
    }

    #[test]
    fn what_is_forgotten_is_told_of() {
        let mut table = Table::default();
        table.remember(b"a", 1, |_| true);
        assert_eq!(table.forget_beyond(Bounds { keys: 1, bytes: 1000 }), None);
        let none = Bounds { keys: 0, bytes: 0 };
        assert_eq!(table.forget_beyond(none), Some((Bytes::from_static(b"a"), Ids::from_slice(&[1]))));
        assert_eq!((table.forget_beyond(none), table.bytes), (None, 0));
        table.remember(b"a", 1, |_| true);
        drop(table.forget_all());
        assert_eq!(table.len(), 0);
    }
}
