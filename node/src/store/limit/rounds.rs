//! A look at everything, again and again, for as long as room is wanted.
//!
//! For: what a whole round has seen that may go, and which share of the keys has to go by that. Pure.
//! Not here: making the rounds (`evictor`), what follows where too little may go (`here`, `peers`).

use crate::store::evict::{Dial, ROUND_SHARE};

/// By this factor more is taken than is wanted, if a round finds as much as the last: keys differ in size.
const SPARE: f64 = 1.5;
/// The most that goes in one round: if all keys went until it is enough, the hot ones would go too.
const SHARE_MAX: f64 = 0.5;

/// What the last round has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Outlook {
    /// What may still go, bytes.
    pub(super) may_go: u64,
    /// It has seen all of every partition.
    pub(super) is_whole: bool,
    /// Rounds since room was wanted.
    pub(super) rounds: u32,
}

/// What some visits have found.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    /// What may still go, bytes.
    pub(super) may_go: u64,
    /// What they have freed, bytes.
    pub(super) freed: u64,
    /// A partition could not be seen, or not all of it.
    pub(super) is_blind: bool,
}

/// The rounds since room was wanted.
#[derive(Default)]
pub(super) struct Rounds {
    /// The number of the [stint](Dial) with which this one begins.
    first: usize,
    tally: Tally,
    outlook: Option<Outlook>,
    /// So many whole ones in a row have freed less than was still wanted: each doubles the share that goes.
    scarce: u8,
}

impl Rounds {
    /// The first one begins with the stint of this number.
    pub(super) fn from_stint(first: usize) -> Self {
        Self { first, ..Self::default() }
    }

    /// The number of the stint with which the next one begins, through so many partitions. It must not be dealt before this
    /// one has ended.
    pub(super) fn until(&self, partitions: usize) -> usize {
        self.first + Dial::stints(partitions)
    }

    pub(super) fn outlook(&self) -> Option<Outlook> {
        self.outlook
    }

    /// That was found in a stint. One that had begun before counts nothing, since all of its partitions come later.
    pub(super) fn note(&mut self, stint: usize, Tally { may_go, freed, is_blind }: Tally) {
        if stint >= self.first {
            self.tally.may_go += may_go;
            self.tally.freed += freed;
            self.tally.is_blind |= is_blind;
        }
    }

    /// All stints before this one have `ended`, while so many bytes are wanted.
    pub(super) fn pass(&mut self, ended: usize, partitions: usize, wanted: u64) {
        if ended < self.until(partitions) {
            return;
        }
        let Tally { may_go, freed, is_blind } = std::mem::take(&mut self.tally);
        let rounds = self.outlook.map_or(0, |last| last.rounds) + 1;
        (self.first, self.outlook) = (ended, Some(Outlook { may_go, is_whole: !is_blind, rounds }));
        self.scarce = if freed < wanted { self.scarce.saturating_add((!is_blind).into()) } else { 0 };
    }

    /// The share of the keys that is to go, where so many bytes are wanted of so much data.
    pub(super) fn share(rounds: Option<&Self>, wanted: u64, data: u64) -> f64 {
        let may_go = rounds.and_then(Self::outlook).map_or(data, |outlook| outlook.may_go.min(data));
        let urgency = f64::from(rounds.map_or(0, |rounds| rounds.scarce)).exp2();
        ((SPARE * wanted as f64 / may_go.max(1) as f64).max(ROUND_SHARE) * urgency).min(SHARE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_has_seen_everything_once_and_tells_whether_something_was_held() {
        let (mut rounds, mut stints) = (Rounds::from_stint(1), 0..);
        let mut pass = |may_go, is_blind| {
            let stint = stints.next().unwrap();
            rounds.note(stint, Tally { may_go, freed: 0, is_blind });
            rounds.pass(stint + 1, 48, 0);
            rounds.outlook.map(|outlook| (outlook.may_go, outlook.is_whole))
        };
        let first = [pass(1000, true), pass(10, false), pass(20, false), pass(30, false)];
        assert_eq!(first, [None, None, None, Some((60, true))]);
        assert_eq!([pass(1, true), pass(1, false), pass(1, false)][2], Some((3, false)));
        assert_eq!([pass(2, false), pass(2, false), pass(2, false)][2], Some((6, true)));
    }
}
