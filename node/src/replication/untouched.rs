//! Watched places of a partition at which nothing has happened since; pure.
//!
//! For: a `WATCH` that outlasts the backlog, which in a busy hash tag reaches back for milliseconds. It knows nothing of
//! clients, and whatever it forgets is left to the backlog.
//! Not here: eras and the backlog (`history`), what is decided by it (`command::transaction`).

use crate::store::HashPosition;

/// Such places, in hash order. Numbers are the sequence of one era.
#[derive(Default, Debug)]
pub(super) struct Untouched(Vec<Watched>);

#[derive(Debug)]
struct Watched {
    place: HashPosition,
    first: u64,
    last: u64,
}

impl Untouched {
    /// A place is watched at `sequence`. Where `most` are known, the one goes that was not watched for longest.
    pub(super) fn watch(&mut self, place: HashPosition, sequence: u64, most: usize) {
        if let Ok(at) = self.find(place) {
            self.0[at].last = sequence;
            return;
        }
        if self.0.len() >= most {
            let Some(oldest) = (0..self.0.len()).min_by_key(|&at| self.0[at].last) else { return };
            self.0.remove(oldest);
        }
        let (Ok(at) | Err(at)) = self.find(place);
        self.0.insert(at, Watched { place, first: sequence, last: sequence });
    }

    /// The effect of this number took place at `place`; `None`: everywhere.
    #[inline(never)]
    pub(super) fn touch(&mut self, place: Option<HashPosition>, sequence: u64) {
        match place.map(|place| self.find(place)) {
            Some(Ok(at)) if self.0[at].first < sequence => drop(self.0.remove(at)),
            Some(_) => {}
            None => self.0.clear(),
        }
    }

    /// Since when nothing has happened at a place, if that is known.
    pub(super) fn since(&self, place: HashPosition) -> Option<u64> {
        self.find(place).ok().map(|at| self.0[at].first)
    }

    /// What it takes, bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.0.capacity() * size_of::<Watched>()
    }

    fn find(&self, place: HashPosition) -> Result<usize, usize> {
        self.0.binary_search_by_key(&place, |watched| watched.place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_watched_again_stays_longer_and_keeps_its_beginning() {
        let mut untouched = Untouched::default();
        for (sequence, place) in (0..).zip([5, 3, 5, 4]) {
            untouched.watch(HashPosition::new(place), sequence, 2);
        }
        assert_eq!(
            [3, 4, 5].map(|place| untouched.since(HashPosition::new(place))),
            [None, Some(3), Some(0)]
        );
    }
}
