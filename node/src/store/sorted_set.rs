//! Sorted sets: members with scores, in the order of scores, and of members where those are equal.
//!
//! For: the data of `ZADD` and kin; packed in order while there are few, else a table beside an order.
//! Not here: reading one (`view`), what a command means (`command::sorted_set`), bytes between nodes (`replication::effect`).
//!
//! The table keeps an order of its own, for walks and for chance: that in which members came, except that the last
//! one takes the place of one that is removed. It follows from the changes alone, so it is the same on all copies.

mod cut;
mod view;

use std::ops::Range;

pub use self::view::SortedSetRef;
use super::collection::Collection;
use super::gather::{Mover, Scattered};
use super::item::Item;
use super::members::{Layout, Loose, Members, Shelved, Shelves};
use super::near;
use super::packed::{Packed, Word};
use super::ranks::{Guess, Ranked, Ranks};
use super::score::Score;

/// Most members of a packed sorted set, and the longest, bytes (Redis' defaults).
pub const PACKED_MEMBERS_MAX: usize = 128;
/// See [`PACKED_MEMBERS_MAX`].
pub const PACKED_MEMBER_BYTES_MAX: usize = 64;

/// A sorted set. Two are equal if they have the same members with the same scores.
#[derive(Clone, Debug, Default)]
pub struct SortedSet(Form);

#[derive(Clone, Debug)]
enum Form {
    /// Member, score, member, score … in order.
    Packed(Packed),
    Table(Box<Table>),
}

#[derive(Clone, Debug, Default)]
struct Table {
    members: Members<Shelves<Scored>>,
    /// Indexes of the table, in order. (Four thousand million members do not fit a node.)
    ranks: Ranks,
    /// Of all members.
    bytes: usize,
}

/// `score | member`
#[derive(Clone, Default, Debug)]
struct Scored;

impl Layout for Scored {
    #[inline]
    fn name(string: Shelved<'_>) -> &[u8] {
        string.bytes_from(size_of::<Score>())
    }
}

impl Scored {
    #[inline]
    fn pair(string: Shelved<'_>) -> Pair<'_> {
        (string.item_from(size_of::<Score>()), score_of(Word::Text(&string.bytes[..size_of::<Score>()])))
    }
}

/// What happens to a sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SortedSetChange<'a> {
    /// The member has this score now.
    Put {
        /// The member.
        member: Item<'a>,
        /// Its score.
        score: Score,
    },
    /// The member is gone.
    Remove {
        /// The member.
        member: Item<'a>,
    },
}

impl Default for Form {
    fn default() -> Self {
        Self::Packed(Packed::default())
    }
}

/// A member and its score.
type Pair<'a> = (Item<'a>, Score);

/// A whole score is packed as an integer, any other as its bytes.
#[inline]
fn score_of(word: Word<'_>) -> Score {
    match word {
        Word::Integer(whole) => Score::new(whole as f64),
        Word::Text(bytes) => Score::from_bytes(bytes),
    }
    .unwrap_or_default()
}

/// Puts a member at a rank of a packed set.
fn pack(packed: &mut Packed, rank: usize, member: &[u8], score: Score) {
    let (whole, bytes) = (score.get() as i64, score.to_bytes());
    let score = if whole as f64 == score.get() { Word::Integer(whole) } else { Word::Text(&bytes) };
    packed.insert(2 * rank, [member.into(), score]);
}

#[inline]
fn spelled<'a>((member, score): (Word<'a>, Word<'a>)) -> Pair<'a> {
    (member.into(), score_of(score))
}

impl Table {
    /// Of about so many members, which keep the order in which they come, and are ranked in one go. Of a name that comes
    /// again the last score counts; none is searched for if they `are_distinct`.
    fn of<'a>(pairs: impl Iterator<Item = Pair<'a>>, count: usize, are_distinct: bool) -> Self {
        let mut table = Self { members: Members::with_room(count), ..Self::default() };
        let mut order = Vec::with_capacity(count);
        for row in near::rows(pairs) {
            table.members.fetch_named(row.iter().map(|(member, _)| member.bytes()));
            for (member, score) in row {
                match (!are_distinct).then(|| table.members.find(&member)).flatten() {
                    None => order.push(Ranked { score, item: table.push(member, score) as u32 }),
                    Some(index) => {
                        table.members.overwrite(index, 0, &score.to_bytes());
                        order[index].score = score;
                    }
                }
            }
        }
        let name = |ranked: &Ranked| table.members.get(ranked.item as usize).map(Scored::name);
        order.sort_unstable_by(|one, other| {
            { one.score }.cmp(&{ other.score }).then_with(|| name(one).cmp(&name(other)))
        });
        Self { ranks: Ranks::of(&order), ..table }
    }

    /// Adds a member that is new, and has no rank yet; its index.
    fn push(&mut self, member: Item<'_>, score: Score) -> usize {
        self.bytes += member.len();
        self.members.push(Loose::new(&[&score.to_bytes()], member))
    }

    /// Whether an item of the order comes before `score` and `member`.
    #[inline(always)]
    fn is_before(&self, ranked: Ranked, score: Score, member: &[u8]) -> bool {
        let of = ranked.score;
        if of == score { self.is_named_before(ranked.item, member) } else { of.get() < score.get() }
    }

    #[inline(never)]
    fn is_named_before(&self, item: u32, member: &[u8]) -> bool {
        self.members.get(item as usize).is_some_and(|found| Scored::name(found) < member)
    }

    /// A long member is held.
    #[inline(always)]
    fn pair(&self, item: u32) -> Option<Pair<'_>> {
        self.members.get(item as usize).map(Scored::pair)
    }

    /// The index and the score of a member.
    fn find(&self, member: &[u8]) -> Option<(usize, Score)> {
        let index = self.members.find(member)?;
        Some((index, Scored::pair(self.members.get(index)?).1))
    }

    fn put(&mut self, item: Item<'_>, score: Score, is_new: bool) {
        let member = item.bytes();
        let index = match if is_new { None } else { self.find(member) } {
            Some((_, old)) if old == score => return,
            Some((index, old)) => {
                self.approach(index, old, member)
                    .into_iter()
                    .for_each(|old| self.ranks.swap_remove(old, None));
                self.members.overwrite(index, 0, &score.to_bytes());
                index
            }
            None => self.push(item, score),
        };
        let mut ranks = std::mem::take(&mut self.ranks);
        ranks.insert(Ranked { score, item: index as u32 }, |ranked| self.is_before(ranked, score, member));
        self.ranks = ranks;
    }

    /// About where the member with this index stands in the order.
    fn approach(&self, index: usize, score: Score, member: &[u8]) -> Option<Guess> {
        self.ranks
            .approach(Ranked { score, item: index as u32 }, |other| self.is_before(other, score, member))
    }

    fn remove(&mut self, member: &[u8]) {
        let Some((index, score)) = self.find(member) else { return };
        // The last one takes the place of the one that is removed.
        let last = self.members.len() - 1;
        let moved = self.pair(last as u32).filter(|_| index != last);
        let moved = moved.and_then(|(member, score)| self.approach(last, score, &member));
        let Some(gone) = self.approach(index, score, member) else { return };
        self.members.swap_remove(index);
        self.bytes -= member.len();
        self.ranks.swap_remove(gone, moved);
    }
}

impl From<Packed> for SortedSet {
    fn from(items: Packed) -> Self {
        Self(Form::Packed(items))
    }
}

impl SortedSet {
    /// An empty one that is kept so, as long as what comes into it allows.
    #[must_use]
    pub fn in_form(form: u8) -> Self {
        if form == 0 { Self::default() } else { Self::table() }
    }

    /// A table as it would be if these members, about so many, had been put into it one after the other.
    pub fn table_of<'a>(pairs: impl Iterator<Item = Pair<'a>>, count: usize) -> Self {
        Self(Form::Table(Box::new(Table::of(pairs, count, false))))
    }

    /// An empty one that never was packed.
    #[must_use]
    pub fn table() -> Self {
        Self(Form::Table(Box::default()))
    }

    /// Of members that all differ, in any order: it has its last form from the beginning.
    pub fn of_distinct<'a>(pairs: impl IntoIterator<Item = Pair<'a>>) -> Self {
        let mut pairs = pairs.into_iter().fuse();
        let mut first: Vec<_> = pairs.by_ref().take(PACKED_MEMBERS_MAX + 1).collect();
        if first.len() > PACKED_MEMBERS_MAX
            || first.iter().any(|(member, _)| member.len() > PACKED_MEMBER_BYTES_MAX)
        {
            let count = first.len() + pairs.size_hint().0;
            return Self(Form::Table(Box::new(Table::of(first.into_iter().chain(pairs), count, true))));
        }
        first.sort_unstable_by(|one, other| (one.1, &*one.0).cmp(&(other.1, &*other.0)));
        let mut packed = Packed::default();
        first
            .into_iter()
            .enumerate()
            .for_each(|(rank, (member, score))| pack(&mut packed, rank, &member, score));
        packed.into()
    }

    /// Does what a primary did.
    pub fn apply(&mut self, change: &SortedSetChange<'_>) {
        match *change {
            SortedSetChange::Put { member, score } => self.keep(member, score, false),
            SortedSetChange::Remove { member } => self.remove(&member),
        }
    }

    /// Gives a member a score.
    pub fn put(&mut self, member: &[u8], score: Score) {
        self.keep(member.into(), score, false);
    }

    /// The same of an item, which is not searched for if it `is_new`, and is there twice if it was not new.
    pub fn keep(&mut self, item: Item<'_>, score: Score, is_new: bool) {
        let member = item.bytes();
        if let Form::Packed(packed) = &mut self.0 {
            let place = if is_new { None } else { packed.as_ref().position::<2>(member) };
            if place.is_some()
                || packed.len() < 2 * PACKED_MEMBERS_MAX && member.len() <= PACKED_MEMBER_BYTES_MAX
            {
                if let Some(place) = place {
                    packed.remove(2 * place, 2);
                }
                let is_before = |&(found, of): &(Word<'_>, Word<'_>)| {
                    score_of(of).cmp(&score).then_with(|| Item::from(found).bytes().cmp(member)).is_lt()
                };
                // Most come behind all others, as with scores that are times.
                let (items, len) = (packed.as_ref(), packed.len() / 2);
                let is_last =
                    len.checked_sub(1).and_then(|last| items.pair(last)).is_none_or(|last| is_before(&last));
                let rank = if is_last { len } else { items.pairs().take_while(is_before).count() };
                return pack(packed, rank, member, score);
            }
            self.unpack();
        }
        if let Form::Table(table) = &mut self.0 {
            table.put(item, score, is_new);
        }
    }

    fn remove(&mut self, member: &[u8]) {
        match &mut self.0 {
            Form::Packed(packed) => {
                if let Some(place) = packed.as_ref().position::<2>(member) {
                    packed.remove(2 * place, 2);
                }
            }
            Form::Table(table) => table.remove(member),
        }
    }

    /// Removes the members of ranks that there are, the lowest or the highest first; `see` is shown each.
    pub(super) fn cut(&mut self, ranks: Range<usize>, downwards: bool, see: impl FnMut(Pair<'_>)) {
        match &mut self.0 {
            Form::Packed(packed) => {
                SortedSetRef::from(packed.as_ref()).walk(ranks.clone(), downwards).for_each(see);
                packed.remove(2 * ranks.start, 2 * ranks.len());
            }
            Form::Table(table) => table.cut(ranks, downwards, see),
        }
    }

    /// Becomes a table, in the same order.
    pub(super) fn unpack(&mut self) {
        self.0 = Form::Table(Box::new(Table::of(self.view().iter(), self.view().len(), true)));
    }

    /// Where its items are, while they are packed.
    pub(super) fn buffer_mut(&mut self) -> Option<&mut Vec<u8>> {
        if let Form::Packed(packed) = &mut self.0 { Some(packed.buffer_mut()) } else { None }
    }

    /// What it holds on the heap, itself included, bytes.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.0 {
                Form::Packed(packed) => packed.heap_bytes(),
                Form::Table(table) => {
                    size_of::<Table>() + table.members.heap_bytes() + table.ranks.heap_bytes()
                }
            }
    }
}

impl Scattered for SortedSet {
    fn gather(&mut self, mover: &mut Mover) {
        match &mut self.0 {
            Form::Packed(packed) => packed.gather(mover),
            Form::Table(table) => {
                mover.boxed(table).members.gather(mover);
                table.ranks.gather(mover);
            }
        }
    }
}

impl PartialEq for SortedSet {
    fn eq(&self, other: &Self) -> bool {
        self.view() == other.view()
    }
}

impl Eq for SortedSet {}

#[cfg(test)]
mod tests;
