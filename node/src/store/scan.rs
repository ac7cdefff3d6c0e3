//! Walking the keys in bounded pieces, which follow each other in hash order.
//!
//! For: `SCAN`, `KEYS`, `CLUSTER GETKEYSINSLOT`.
//! A key that is there throughout a full walk is seen at least once, whatever splits and merges happen.

use super::entry::EntryRef;
use super::keyspace::Keyspace;
use super::position::HashPosition;

/// One piece of a walk.
pub struct Scanned<'a> {
    /// The entries, expired ones included, in hash order.
    pub entries: Vec<EntryRef<'a>>,
    /// Where to go on; `None` at the end.
    pub next: Option<HashPosition>,
}

impl Keyspace {
    /// All entries from `from` on, up to a position chosen so that there are at least `count` of them
    /// unless the end comes first (and hardly more).
    #[must_use]
    pub fn scan(&self, from: HashPosition, count: usize) -> Scanned<'_> {
        let mut entries = Vec::new();
        let next = self.visit(from, count, |entry| entries.push(entry));
        entries.sort_by_cached_key(|entry| (self.hash_position(entry.key()), entry.key()));
        Scanned { entries, next }
    }

    /// Shows the same entries in any order, which spares sorting them, and hashing those of whole segments. Where to go on.
    pub fn visit<'a>(
        &'a self,
        from: HashPosition,
        count: usize,
        mut see: impl FnMut(EntryRef<'a>),
    ) -> Option<HashPosition> {
        let (mut at, mut missing) = (from, count.max(1));
        while missing > 0
            && let Some((range, segment)) = self.table.segment(at)
        {
            if at == range.from && segment.len() <= missing {
                segment.fetch_entries();
                segment.iter().for_each(&mut see);
                (at, missing) = (range.until, missing - segment.len());
                continue;
            }
            let mut found = self.rest_of_segment(at);
            at = range.until;
            if found.len() > missing {
                // Entries of one position are never parted.
                let (_, (last, _), _) =
                    found.select_nth_unstable_by_key(missing - 1, |(position, _)| *position);
                at = last.next();
                found.retain(|(position, _)| *position < at);
            }
            missing = missing.saturating_sub(found.len());
            found.into_iter().for_each(|(_, entry)| see(entry));
        }
        (at < HashPosition::END && !self.is_empty()).then_some(at)
    }

    /// The entries at one position, expired ones included.
    pub fn at(&self, position: HashPosition) -> impl Iterator<Item = EntryRef<'_>> {
        self.table.at(position)
    }

    /// The entries of the segment of `from`, from there on, by position.
    pub(super) fn sorted(&self, from: HashPosition) -> Vec<(HashPosition, EntryRef<'_>)> {
        let mut found = self.rest_of_segment(from);
        found.sort_unstable_by(|(a, x), (b, y)| a.cmp(b).then_with(|| x.key().cmp(y.key())));
        found
    }

    /// The same in any order.
    pub(super) fn rest_of_segment(&self, from: HashPosition) -> Vec<(HashPosition, EntryRef<'_>)> {
        let Some((_, segment)) = self.table.segment(from) else { return Vec::new() };
        segment.fetch_entries();
        let mut found = Vec::with_capacity(segment.len());
        let all = segment.iter().map(|entry| (self.hash_position(entry.key()), entry));
        found.extend(all.filter(|(position, _)| *position >= from));
        found
    }
}
