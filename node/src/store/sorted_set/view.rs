//! Reading a sorted set.
//!
//! For: all that can be asked of one, whichever form it has and wherever it lies.
//! Not here: its forms, and changing it (`sorted_set`).

use std::ops::Range;

use either::Either::{Left, Right};

use super::{Form, Pair, Scored, SortedSet, Table, score_of, spelled};
use crate::store::collection::{Collection, Scan};
use crate::store::extent::Extent;
use crate::store::item::Item;
use crate::store::near;
use crate::store::packed::{PackedRef, Word};
use crate::store::score::Score;
use crate::store::value::ValueRef;

/// A sorted set, borrowed: from its owner, or from the entry in which it lies.
#[derive(Clone, Copy, Debug)]
pub struct SortedSetRef<'a>(FormRef<'a>);

#[derive(Clone, Copy, Debug)]
enum FormRef<'a> {
    Packed(PackedRef<'a>),
    Table(&'a Table),
}

impl<'a> From<PackedRef<'a>> for SortedSetRef<'a> {
    /// Of the items that [`SortedSetRef::packed`] gives.
    fn from(items: PackedRef<'a>) -> Self {
        Self(FormRef::Packed(items))
    }
}

impl<'a> SortedSetRef<'a> {
    pub(in crate::store) fn fetch<'n>(self, names: impl Iterator<Item = &'n [u8]>) {
        if let FormRef::Table(table) = self.0 {
            table.members.fetch_named(names);
        }
    }

    pub(in crate::store) fn is_shared(self) -> bool {
        matches!(self.0, FormRef::Table(table) if table.members.is_shared())
    }

    /// Its items, if it is nothing but them: member, score, member, score … in order.
    #[must_use]
    pub fn packed(self) -> Option<PackedRef<'a>> {
        if let FormRef::Packed(packed) = self.0 { Some(packed) } else { None }
    }

    /// An owned copy; what a table holds is shared until one of the two changes it.
    #[must_use]
    pub fn to_sorted_set(self) -> SortedSet {
        SortedSet(match self.0 {
            FormRef::Packed(packed) => Form::Packed(packed.to_packed()),
            FormRef::Table(table) => Form::Table(Box::new(table.clone())),
        })
    }

    /// How it is kept, as a number for [`SortedSet::in_form`].
    #[must_use]
    pub fn form(self) -> u8 {
        self.is_table().into()
    }

    /// Number of members.
    #[must_use]
    pub fn len(self) -> usize {
        match self.0 {
            FormRef::Packed(packed) => packed.len() / 2,
            FormRef::Table(table) => table.members.len(),
        }
    }

    /// No members.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The score of a member.
    #[must_use]
    pub fn score(self, member: &[u8]) -> Option<Score> {
        match self.0 {
            FormRef::Packed(packed) => packed.partner(member).map(score_of),
            FormRef::Table(table) => table.find(member).map(|(_, score)| score),
        }
    }

    /// The score of the first member.
    pub(in crate::store) fn lowest(self) -> Option<Score> {
        match self.0 {
            FormRef::Packed(packed) => packed.get(1).map(score_of),
            FormRef::Table(table) => table.ranks.lowest(),
        }
    }

    /// The place of a member in the order.
    #[must_use]
    pub fn rank(self, member: &[u8]) -> Option<usize> {
        match self.0 {
            FormRef::Packed(packed) => packed.position::<2>(member),
            FormRef::Table(table) => {
                let (index, score) = table.find(member)?;
                table.ranks.rank_of(table.approach(index, score, member)?)
            }
        }
    }

    /// How many members come before the first one whose score makes `is_before` false.
    #[must_use]
    pub fn count_by_score(self, mut is_before: impl FnMut(Score) -> bool) -> usize {
        match self.0 {
            FormRef::Packed(packed) => {
                packed.pairs().take_while(|(_, score)| is_before(score_of(*score))).count()
            }
            FormRef::Table(table) => table.ranks.partition_point(|ranked| is_before(ranked.score)),
        }
    }

    /// How many members come before the first one whose name makes `is_before` false, where all scores are equal.
    #[must_use]
    pub fn count_by_name(self, mut is_before: impl FnMut(&[u8]) -> bool) -> usize {
        match self.0 {
            FormRef::Packed(packed) => {
                packed.pairs().take_while(|(member, _)| is_before(&Item::from(*member))).count()
            }
            FormRef::Table(table) => table.ranks.partition_point(|ranked| {
                table.pair(ranked.item).is_some_and(|(member, _)| is_before(&member))
            }),
        }
    }

    /// The members from `rank` on, lowest scores first; long ones are held.
    pub fn upwards(self, rank: usize) -> impl Iterator<Item = Pair<'a>> {
        self.walk(rank.min(self.len())..self.len(), false)
    }

    /// The members of ranks that there are, in either direction.
    pub fn walk(self, ranks: Range<usize>, downwards: bool) -> impl Iterator<Item = Pair<'a>> {
        match self.0 {
            FormRef::Packed(packed) => Left(packed_pairs(packed, ranks, downwards).map(spelled)),
            FormRef::Table(table) => {
                let fetch = |items: &[u32]| table.members.fetch(items.iter().map(|&item| item as usize));
                Right(
                    near::ahead(table.ranks.walk(ranks, downwards), fetch)
                        .filter_map(|item| table.pair(item)),
                )
            }
        }
    }

    /// Of the members of ranks that there are.
    #[must_use]
    pub fn extent(self, ranks: Range<usize>) -> Extent {
        let even = ValueRef::SortedSet(self).extent(ranks.len());
        let length = |at| {
            self.walk(ranks.start + at..ranks.start + at + 1, false)
                .next()
                .map_or(0, |(member, _)| member.len())
        };
        if self.is_table() { even.sampled(length) } else { even }
    }

    /// As [`Self::walk`] in one that is packed, with its members as they stand there.
    pub fn walk_packed(
        self,
        ranks: Range<usize>,
        downwards: bool,
    ) -> Option<impl Iterator<Item = (Word<'a>, Score)>> {
        Some(packed_pairs(self.packed()?, ranks, downwards).map(|(member, score)| (member, score_of(score))))
    }

    /// The member with this index in the set's own order, which is not that of scores; a long one is held.
    #[must_use]
    pub fn nth(self, index: usize) -> Option<Pair<'a>> {
        match self.0 {
            FormRef::Packed(packed) => packed.pair(index).map(spelled),
            FormRef::Table(table) => table.pair(u32::try_from(index).ok()?),
        }
    }

    /// The index of a member of a table in the set's own order.
    #[must_use]
    pub fn index_of(self, member: &[u8]) -> Option<usize> {
        if let FormRef::Table(table) = &self.0 { table.members.find(member) } else { None }
    }

    /// Whether it is not packed (any more).
    #[must_use]
    pub fn is_table(self) -> bool {
        matches!(self.0, FormRef::Table(_))
    }

    /// All members in the set's own order, which is not that of scores.
    pub fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        match self.0 {
            FormRef::Packed(packed) => Left(packed.pairs().map(spelled)),
            FormRef::Table(table) => Right(table.members.iter().map(Scored::pair)),
        }
    }

    /// The next members of a walk, by their indexes; see [`Scan::downwards`]. A packed set is walked in one step.
    #[must_use]
    pub fn scan(self, cursor: u64, count: usize) -> Scan {
        match self.0 {
            FormRef::Packed(_) => Scan::whole(self.len()),
            FormRef::Table(table) => Scan::downwards(table.members.len(), cursor, count),
        }
    }

    /// Bytes of all members, or somewhat more.
    #[must_use]
    pub fn text_bytes(self) -> usize {
        match self.0 {
            FormRef::Packed(packed) => packed.text_bytes(),
            FormRef::Table(table) => table.bytes,
        }
    }

    /// What `OBJECT ENCODING` answers.
    #[must_use]
    pub fn encoding(self) -> &'static str {
        match self.0 {
            FormRef::Packed(_) => "listpack",
            FormRef::Table(_) => "skiplist",
        }
    }
}

/// Members and scores of these ranks.
fn packed_pairs(
    packed: PackedRef<'_>,
    ranks: Range<usize>,
    downwards: bool,
) -> impl Iterator<Item = (Word<'_>, Word<'_>)> {
    let mut items =
        if downwards { packed.front(packed.len().min(2 * ranks.end)) } else { packed.tail(2 * ranks.start) }
            .iter();
    ranks.map_while(
        #[inline(always)]
        move |_| {
            if downwards {
                let score = items.next_back()?;
                Some((items.next_back()?, score))
            } else {
                Some((items.next()?, items.next()?))
            }
        },
    )
}

impl Collection for SortedSet {
    type Ref<'a> = SortedSetRef<'a>;

    fn of(value: ValueRef<'_>) -> Option<SortedSetRef<'_>> {
        if let ValueRef::SortedSet(set) = value { Some(set) } else { None }
    }

    fn view(&self) -> SortedSetRef<'_> {
        SortedSetRef(match &self.0 {
            Form::Packed(packed) => FormRef::Packed(packed.as_ref()),
            Form::Table(table) => FormRef::Table(table),
        })
    }

    fn count(found: SortedSetRef<'_>) -> usize {
        found.len()
    }

    fn shared(found: SortedSetRef<'_>) -> Option<Self> {
        Some(found.to_sorted_set())
    }
}

impl PartialEq for SortedSetRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|(member, score)| other.score(&member) == Some(score))
    }
}

impl Eq for SortedSetRef<'_> {}
