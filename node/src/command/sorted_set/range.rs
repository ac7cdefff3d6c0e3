//! Ranges of a sorted set: read, counted, stored, removed.

use std::ops::Range;

use korum_protocol::command::CommandId;
use korum_protocol::resp::Args;

use super::Layout;
use super::bounds::{Bounds, By};
use crate::command::args::{integer, is};
use crate::command::{Call, SYNTAX_ERROR, Stop, reply_string};
use crate::store::keyspace::Place;
use crate::store::picks::{Pick, Picks};
use crate::store::{Classes, Collection, Extent, SortedSet, SortedSetRef, Value, ValueRef};

/// What a command of this kind fixes; `None` where its options say it.
#[derive(Clone, Copy)]
struct Kind {
    by: Option<By>,
    downwards: Option<bool>,
    /// Where the key stands, behind a destination if there is one.
    key: usize,
}

impl Kind {
    fn of(id: CommandId) -> Option<Self> {
        use CommandId::*;
        let fixed = |by, downwards| Self { by: Some(by), downwards: Some(downwards), key: 1 };
        Some(match id {
            ZRange => Self { by: None, downwards: None, key: 1 },
            ZRangeStore => Self { by: None, downwards: None, key: 2 },
            ZRemRangeByRank => fixed(By::Place, false),
            ZRevRange => fixed(By::Place, true),
            ZRangeByScore | ZRemRangeByScore => fixed(By::Score, false),
            ZRevRangeByScore => fixed(By::Score, true),
            ZRangeByLex | ZRemRangeByLex => fixed(By::Name, false),
            ZRevRangeByLex => fixed(By::Name, true),
            _ => return None,
        })
    }
}

/// What is asked for.
struct Request<'a> {
    bounds: Bounds<'a>,
    downwards: bool,
    with_scores: bool,
    offset: i64,
    limit: i64,
}

impl<'a> Request<'a> {
    /// Reads the options and then the ends, which stand behind the key.
    fn parse(args: &Args<'a>, id: CommandId) -> Result<Self, Stop> {
        let kind = Kind::of(id).ok_or(SYNTAX_ERROR)?;
        let stores = kind.key > 1;
        let (mut by, mut downwards, mut with_scores) = (kind.by, kind.downwards, false);
        let (mut offset, mut limit) = (0, -1);
        let mut index = kind.key + 3;
        while let Some(option) = args.get(index) {
            if !stores && is(option, "withscores") {
                with_scores = true;
            } else if is(option, "limit")
                && let Some((from, count)) = args.get(index + 1).zip(args.get(index + 2))
            {
                (offset, limit) = (integer(from)?, integer(count)?);
                index += 2;
            } else if downwards.is_none() && is(option, "rev") {
                downwards = Some(true);
            } else if by.is_none() && is(option, "bylex") {
                by = Some(By::Name);
            } else if by.is_none() && is(option, "byscore") {
                by = Some(By::Score);
            } else {
                return Err(SYNTAX_ERROR.into());
            }
            index += 1;
        }
        let (by, downwards) = (by.unwrap_or(By::Place), downwards.unwrap_or(false));
        if limit != -1 && by == By::Place {
            return Err(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
                    .into(),
            );
        }
        if with_scores && by == By::Name {
            return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX".into());
        }
        let (first, second) = args.get(kind.key + 1).zip(args.get(kind.key + 2)).ok_or(SYNTAX_ERROR)?;
        // Read downwards, the higher end comes first.
        let is_swapped = downwards && by != By::Place;
        let (low, high) = if is_swapped { (second, first) } else { (first, second) };
        Ok(Self { bounds: Bounds::parse(by, low, high)?, downwards, with_scores, offset, limit })
    }

    /// The ranks that are to come.
    fn ranks(&self, set: SortedSetRef<'_>) -> Range<usize> {
        let ranks = self.bounds.ranks(set, self.downwards);
        // Redis takes `LIMIT offset -1` for places too, and ignores it.
        if let Bounds::Places(..) = self.bounds {
            return ranks;
        }
        let skipped = usize::try_from(self.offset).unwrap_or(usize::MAX).min(ranks.len());
        let count = usize::try_from(self.limit).unwrap_or(usize::MAX).min(ranks.len() - skipped);
        if self.downwards {
            let end = ranks.end - skipped;
            end - count..end
        } else {
            let start = ranks.start + skipped;
            start..start + count
        }
    }
}

/// `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
pub fn zrange(call: &mut Call<'_>) {
    answer(call, CommandId::ZRange);
}

/// `ZREVRANGE key start stop [WITHSCORES]`
pub fn zrevrange(call: &mut Call<'_>) {
    answer(call, CommandId::ZRevRange);
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`
pub fn zrangebyscore(call: &mut Call<'_>) {
    answer(call, CommandId::ZRangeByScore);
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`
pub fn zrevrangebyscore(call: &mut Call<'_>) {
    answer(call, CommandId::ZRevRangeByScore);
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`
pub fn zrangebylex(call: &mut Call<'_>) {
    answer(call, CommandId::ZRangeByLex);
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`
pub fn zrevrangebylex(call: &mut Call<'_>) {
    answer(call, CommandId::ZRevRangeByLex);
}

fn answer(call: &mut Call<'_>, id: CommandId) {
    call.answer(|call| {
        let request = Request::parse(&call.args, id)?;
        let (place, downwards, with_scores) = (call.place(1), request.downwards, request.with_scores);
        let set = call.read_whole::<SortedSet>(place)?;
        let ranks = set.found.map_or(0..0, |set| request.ranks(set));
        let extent = set.found.map(|set| set.extent(ranks.clone())).unwrap_or_default();
        set.answer_from(extent, SortedSet::shared, move |set, reply| {
            let layout = Layout::of(reply, with_scores);
            layout.open(reply, ranks.len());
            let Some(set) = set else { return };
            if let Some(members) = set.walk_packed(ranks.clone(), downwards) {
                for (member, score) in members {
                    layout.around(reply, score, |reply| reply_string(reply, member.into()));
                }
            } else {
                set.walk(ranks, downwards).for_each(|(member, score)| layout.member(reply, member, score));
            }
        });
        Ok(())
    });
}

/// `ZRANGESTORE destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]`
pub fn zrangestore(call: &mut Call<'_>) {
    call.answer(|call| {
        let request = Request::parse(&call.args, CommandId::ZRangeStore)?;
        let source = call.place(2);
        call.read_collection::<SortedSet>(source)?;
        let set = call.seen::<SortedSet>(source);
        let members = || set.into_iter().flat_map(|set| set.walk(request.ranks(set), false));
        call.room_for_result(members().map(|(member, _)| member.len()))?;
        let found = SortedSet::of_distinct(members());
        let target = call.place(1);
        store(call, target, found, "zrangestore");
        Ok(())
    });
}

/// Puts a sorted set to its destination, and answers its length; an empty one ends the key.
pub(in crate::command) fn store(call: &mut Call<'_>, target: Place<'_>, set: SortedSet, event: &'static str) {
    let count = set.view().len();
    if count == 0 {
        call.delete_and_notify(target);
    } else if let Err(text) = call.fits(ValueRef::SortedSet(set.view())) {
        return call.reply.error(&text);
    } else {
        call.put_value(target, Value::SortedSet(Box::new(set)), None);
        call.notify(Classes::SORTED_SET, event, target);
    }
    call.reply.integer(count as i64);
}

/// `ZCOUNT key min max`
pub fn zcount(call: &mut Call<'_>) {
    count(call, By::Score);
}

/// `ZLEXCOUNT key min max`
pub fn zlexcount(call: &mut Call<'_>) {
    count(call, By::Name);
}

fn count(call: &mut Call<'_>, by: By) {
    call.answer(|call| {
        let bounds = Bounds::parse(by, call.arg(2), call.arg(3))?;
        let place = call.place(1);
        let count = call.read_collection::<SortedSet>(place)?.map_or(0, |set| bounds.ranks(set, false).len());
        call.reply.integer(count as i64);
        Ok(())
    });
}

/// `ZREMRANGEBYRANK key start stop`
pub fn zremrangebyrank(call: &mut Call<'_>) {
    remove_range(call, By::Place, "zremrangebyrank");
}

/// `ZREMRANGEBYSCORE key min max`
pub fn zremrangebyscore(call: &mut Call<'_>) {
    remove_range(call, By::Score, "zremrangebyscore");
}

/// `ZREMRANGEBYLEX key min max`
pub fn zremrangebylex(call: &mut Call<'_>) {
    remove_range(call, By::Name, "zremrangebylex");
}

/// The members of this set that a command would read, store or remove.
pub(in crate::command) fn members_of(id: CommandId, args: &Args<'_>, set: SortedSetRef<'_>) -> Extent {
    Request::parse(args, id).map(|request| set.extent(request.ranks(set))).unwrap_or_default()
}

fn remove_range(call: &mut Call<'_>, by: By, event: &'static str) {
    call.answer(|call| {
        let bounds = Bounds::parse(by, call.arg(2), call.arg(3))?;
        let place = call.place(1);
        let set = call.read_collection::<SortedSet>(place)?;
        let (ranks, len) = set.map_or((0..0, 0), |set| (bounds.ranks(set, false), set.len()));
        let count = ranks.len();
        if count > 0 {
            // All of them: none has to be removed by itself.
            if count == len {
                call.delete(place);
            } else {
                call.remove_picks(place, Picks { pick: Pick::Rank(ranks.start), count }, |_, _| {});
            }
            call.notify_removal(Classes::SORTED_SET, event, place);
        }
        call.reply.integer(count as i64);
        Ok(())
    });
}
