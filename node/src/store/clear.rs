//! Removing the keys of a room, a bounded piece at a time.
//!
//! For: `FLUSHDB` of one of several databases, on primaries and on their copies; and other keys that go by the range.
//! Not here: removing everything (`Keyspace::clear`), who asks for the next piece (`dispatch::databases`).

use super::database;
use super::entry::EntryRef;
use super::garbage::Garbage;
use super::keyspace::Keyspace;
use super::position::{HashPosition, HashRange};

/// Keys that are looked at between two looks at where the walk stands.
const AT_ONCE: usize = 1024;

impl Keyspace {
    /// The range from `from` on in which about so many keys stand.
    #[must_use]
    pub fn piece(&self, from: HashPosition, count: usize) -> HashRange {
        HashRange { from, until: self.visit(from, count, |_| {}).unwrap_or(HashPosition::END) }
    }

    /// Removes the keys of a room that stand in a range; how many.
    pub fn clear_between(&mut self, room: u8, range: HashRange, garbage: &mut Garbage) -> usize {
        self.remove_between(range, |entry| database::split(entry.key()).0 == room, garbage)
    }

    /// The same for those of which `goes` says so.
    pub(super) fn remove_between(
        &mut self,
        range: HashRange,
        goes: impl Fn(EntryRef<'_>) -> bool,
        garbage: &mut Garbage,
    ) -> usize {
        let (mut removed, mut at) = (0, Some(range.from));
        while let Some(from) = at.filter(|at| *at < range.until) {
            let mut gone: Vec<Box<[u8]>> = Vec::new();
            at = self.visit(from, AT_ONCE, |entry| {
                if goes(entry) {
                    gone.push(entry.key().into());
                }
            });
            for key in &gone {
                let place = self.place(key);
                removed += usize::from(range.contains(place.position) && self.remove(place, garbage));
            }
        }
        removed
    }
}
