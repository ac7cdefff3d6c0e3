//! Members of a set or a sorted set, told by where they stand.
//!
//! For: removing any number of them, one after the other and in the same way on all copies, without a list of their names.
//! Not here: which ones a command takes, and whether copies are told their names (`command::removal`).

use std::ops::Range;

use korum_protocol::placement::hash::sm;

use super::collection::{Change, Kind, Open};
use super::item::{Item, OwnedItem};
use super::score::Score;
use super::set::{Set, SetChange};
use super::sorted_set::{SortedSet, SortedSetChange};

/// So many members, each found anew when the one before it is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Picks {
    /// Where the next one stands.
    pub pick: Pick,
    /// How many.
    pub count: usize,
}

/// Where a member stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pick {
    /// In a sorted set, at this rank.
    Rank(usize),
    /// In a sorted set, at the highest rank.
    Highest,
    /// In the order of a set, at an index that follows from this seed and its length; each is as likely as any other.
    Drawn(u64),
    /// In the order of a set, at this index.
    Index(usize),
}

/// A member that was picked. It outlasts its removal; a long one is not copied for that.
#[derive(Debug)]
pub struct Picked {
    /// The member.
    pub member: OwnedItem,
    /// Its score, if it is of a sorted set.
    pub score: Option<Score>,
}

/// An index below `len`. Nodes of all releases have to find the same one.
fn drawn(seed: u64, len: usize) -> Option<usize> {
    sm(seed, len as u64).checked_rem(len as u64).map(|index| index as usize)
}

impl Pick {
    /// What it picks from.
    #[must_use]
    pub fn kind(self) -> Kind {
        match self {
            Self::Rank(_) | Self::Highest => Kind::SortedSet,
            Self::Drawn(_) | Self::Index(_) => Kind::Set,
        }
    }

    /// Where a member stands; `None` if it is missing, or of a small set.
    #[must_use]
    pub fn find(open: &Open<'_>, member: &[u8]) -> Option<Self> {
        match open.view::<Set>() {
            Some(set) => set.index_of(member).map(Self::Index),
            None => open.view::<SortedSet>()?.rank(member).map(Self::Rank),
        }
    }

    /// `None` if nothing stands there, or if the collection is of another kind.
    fn of(self, open: &Open<'_>) -> Option<Picked> {
        let at_index = |index| Some(Picked { member: open.view::<Set>()?.member_at(index)?, score: None });
        let at_rank = |rank| {
            let set = open.view::<SortedSet>().filter(|set| rank < set.len())?;
            set.walk(rank..rank + 1, false).next().map(Picked::ranked)
        };
        match self {
            Self::Rank(rank) => at_rank(rank),
            Self::Highest => at_rank(open.view::<SortedSet>()?.len().checked_sub(1)?),
            Self::Drawn(seed) => at_index(drawn(seed, open.view::<Set>()?.len())?),
            Self::Index(index) => at_index(index),
        }
    }
}

impl Picked {
    fn ranked((member, score): (Item<'_>, Score)) -> Self {
        Self { member: member.into(), score: Some(score) }
    }

    /// What removes it.
    #[must_use]
    pub fn removal(&self) -> Change<'_> {
        let member = self.member.item();
        match self.score {
            Some(_) => Change::SortedSet(SortedSetChange::Remove { member }),
            None => Change::Set(SetChange::Remove { member }),
        }
    }
}

impl Picks {
    /// Removes them; false if there are fewer. `see` is shown each, with the picks that begin at it.
    pub fn remove(self, open: &mut Open<'_>, mut see: impl FnMut(&Picked, Self)) -> bool {
        if let Some(ranks) = self.ranks(open)
            && let Some(set) = open.sorted_set_mut()
        {
            let mut rest = self;
            set.cut(ranks, self.pick == Pick::Highest, |pair| {
                see(&Picked::ranked(pair), rest);
                rest.count -= 1;
            });
            return true;
        }
        for count in (1..=self.count).rev() {
            let Some(picked) = self.pick.of(open) else { return false };
            open.change(&picked.removal());
            see(&picked, Self { count, ..self });
        }
        true
    }

    /// Their ranks, if they are all there in a sorted set.
    fn ranks(self, open: &Open<'_>) -> Option<Range<usize>> {
        let len = open.view::<SortedSet>().filter(|_| self.count > 0)?.len();
        let highest = len.checked_sub(self.count)?;
        match self.pick {
            Pick::Rank(rank) if rank <= highest => Some(rank..rank + self.count),
            Pick::Highest => Some(highest..len),
            Pick::Rank(_) | Pick::Drawn(_) | Pick::Index(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::effect::Effect;
    use crate::store::{Garbage, Keyspace, Source};

    /// Copies on nodes of other releases draw these, on either side of where a set changes its form.
    #[test]
    fn what_is_drawn_is_as_it_was() {
        for (prefix, len, expected) in [
            ("", 512, "445 405 353 313"),
            ("", 513, "251 445 405 353"),
            ("m", 128, "m61 m74 m5 m44"),
            ("m", 129, "m18 m62 m75 m8"),
        ] {
            let (mut keyspace, mut found) = (Keyspace::new(7), Vec::new());
            keyspace.open_collection(keyspace.place(b"s"), Kind::Set, &mut Garbage::default(), |open| {
                for member in (0..len).rev().map(|number| format!("{prefix}{number}")) {
                    open.change(&Change::Set(SetChange::Add { member: member.as_str().into() }));
                }
                let picks = Picks { pick: Pick::Drawn(7), count: 4 };
                picks.remove(open, |picked, _| {
                    found.push(String::from_utf8_lossy(&picked.member.item()).into_owned())
                });
            });
            assert_eq!(found.join(" "), expected);
        }
    }

    #[test]
    fn picks_end_where_nothing_stands() {
        let mut keyspace = Keyspace::new(7);
        let mut apply = |effect: Effect<'_>| {
            keyspace.apply(&effect, &Source::none(), &mut Garbage::default());
            keyspace.check();
            keyspace.peek(b"z", 0).map(|entry| entry.value().items())
        };
        let all = |pick| Effect::Removed { key: b"z", picks: Picks { pick, count: usize::MAX } };
        assert_eq!(apply(all(Pick::Highest)), None);
        for member in ["a", "b", "c"] {
            let put = SortedSetChange::Put { member: member.into(), score: Score::default() };
            apply(Effect::Change { key: b"z", change: Change::SortedSet(put) });
        }
        let picks = [Pick::Drawn(1), Pick::Index(0), Pick::Rank(usize::MAX), Pick::Rank(1), Pick::Highest];
        assert_eq!(picks.map(|pick| apply(all(pick))), [Some(3), Some(3), Some(3), Some(1), None]);
    }
}
