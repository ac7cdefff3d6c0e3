//! The entries of a segment that are due next.
//!
//! For: ending a key without a walk through its hundreds of neighbours: one walk finds so many, and writes add theirs.
//! Not here: which segments have one, and what is known of the entries that are not listed (`dues`).

use super::position::HashPosition;

/// Of one agenda: four lines of a cache, a hundredth of a usual segment or less.
const ITEMS: usize = 16;
/// When an entry without any deadline is due.
pub(super) const NEVER: u64 = u64::MAX;

/// Nothing at a position is due before a moment, Unix ms. Its entry may have gone since, or got a later deadline.
#[derive(Clone, Copy, Debug)]
struct Item {
    due: u64,
    position: HashPosition,
}

const VACANT: Item = Item { due: NEVER, position: HashPosition::END };

/// Items of different positions, the soonest first.
#[derive(Clone, Debug)]
pub(super) struct Agenda([Item; ITEMS]);

impl Agenda {
    pub const EMPTY: Self = Self([VACANT; ITEMS]);

    pub fn soonest(&self) -> u64 {
        self.0[0].due
    }

    /// What is listed for a position.
    pub fn due_at(&self, position: HashPosition) -> u64 {
        self.0.iter().find(|item| item.position == position).map_or(NEVER, |item| item.due)
    }

    /// Lists a position. Gives the moment of the latest item if there is no room for that any more, else [`NEVER`].
    #[must_use]
    pub fn list(&mut self, position: HashPosition, due: u64) -> u64 {
        let own = self.0.iter().position(|item| item.position == position);
        let last = own.unwrap_or(ITEMS - 1);
        let later = due.max(self.0[last].due);
        if due < later {
            let at = self.0.partition_point(|item| item.due <= due);
            self.0.copy_within(at..last, at + 1);
            self.0[at] = Item { due, position };
        }
        if own.is_some() { NEVER } else { later }
    }

    /// Takes the first position, if its moment has passed.
    pub fn take(&mut self, now_ms: u64) -> Option<HashPosition> {
        let first = Some(self.0[0]).filter(|item| item.due < now_ms)?;
        self.0.copy_within(1.., 0);
        self.0[ITEMS - 1] = VACANT;
        Some(first.position)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn nothing_is_forgotten_untold_and_the_soonest_comes_first(
            writes in proptest::collection::vec((0..2 * ITEMS as u64, 0..99_u64), 0..80),
        ) {
            let mut agenda = Agenda::EMPTY;
            let horizon = writes.iter().map(|&(at, due)| agenda.list(HashPosition::new(at), due)).fold(NEVER, u64::min);
            for &(at, due) in &writes {
                prop_assert!(horizon.min(agenda.due_at(HashPosition::new(at))) <= due);
            }
            prop_assert!(agenda.0.is_sorted_by_key(|item| item.due) && agenda.0[ITEMS - 1].due <= horizon);
            while let Some(position) = agenda.take(50) {
                prop_assert_eq!(agenda.due_at(position), NEVER);
            }
            prop_assert!(agenda.soonest() >= 50);
        }
    }
}
