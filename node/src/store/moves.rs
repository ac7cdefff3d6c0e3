//! Where entries have gone that were moved together.
//!
//! For: the new offset of each reference of an index, without a search: a full node asks for eight for each key that goes.
//! Not here: moving them (`arena`), when that is done (`segment`).

use std::ops::Range;

use smallvec::SmallVec;

use super::index::Reference;

/// Offsets that share a place in the table: few enough that they mostly lie in one run.
const STEP_BYTES: usize = 128;

/// Entries that stood next to each other, and still do.
struct Run {
    /// Where they ended before.
    end: u32,
    /// How far they have moved to the front.
    distance: u32,
}

/// The runs of a segment. Those of a usual one take no allocation.
#[derive(Default)]
pub(super) struct Moves {
    runs: SmallVec<[Run; 128]>,
    /// For each step of old offsets, the first run that ends behind its beginning.
    firsts: SmallVec<[u32; 1024]>,
}

impl Moves {
    /// Entries at these offsets, behind all that were added, begin at `moved` now.
    pub(super) fn add(&mut self, old: Range<usize>, moved: usize) {
        self.firsts.resize(old.end.div_ceil(STEP_BYTES), self.runs.len() as u32);
        self.runs.push(Run { end: old.end as u32, distance: (old.start - moved) as u32 });
    }

    /// What becomes of a reference to any of them.
    pub(super) fn redirection(&self) -> impl Fn(Reference) -> Reference {
        let (runs, firsts) = (&self.runs[..], &self.firsts[..]);
        move |reference| {
            let offset = reference.offset();
            let mut run = firsts[offset / STEP_BYTES] as usize;
            while runs[run].end as usize <= offset {
                run += 1;
            }
            Reference::new(offset - runs[run].distance as usize)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_left_stands_in_its_order_without_gaps(runs in prop::collection::vec((0..300_usize, 1..300_usize), 1..200)) {
            let (mut moves, mut left, mut end) = (Moves::default(), Vec::new(), 0);
            for (gap, length) in runs {
                let run = end + gap..end + gap + length;
                moves.add(run.clone(), left.len());
                end = run.end;
                left.extend(run.map(Reference::new));
            }
            prop_assert!((0..left.len()).map(Reference::new).eq(left.into_iter().map(moves.redirection())));
        }
    }
}
