//! Taking members from either end.
//!
//! For: `ZPOPMIN ZPOPMAX ZMPOP`, and the same for commands that wait until there is something to take.

use std::ops::Range;

use korum_protocol::resp::{ProtocolVersion, ReplyWriter};

use super::Layout;
use crate::command::allowance::AROUND_BYTES;
use crate::command::args::{integer, is, positive};
use crate::command::{Call, SYNTAX_ERROR, Stop, blocking};
use crate::store::keyspace::Place;
use crate::store::picks::{Pick, Picks};
use crate::store::{Classes, SortedSet, SortedSetRef};

/// What a score takes of an answer at most, bytes.
const SCORE_BYTES: usize = 35;

/// Which members are taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    /// Those with the lowest scores.
    Lowest,
    /// Those with the highest scores.
    Highest,
}

/// The first of these arguments that names a sorted set; none of those before it is a key of another type.
///
/// # Errors
/// At the first key of another type.
fn first_that_is_there(call: &mut Call<'_>, keys: Range<usize>) -> Result<Option<usize>, Stop> {
    for index in keys {
        if call.read_collection::<SortedSet>(call.place(index))?.is_some() {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Takes up to `count` members from one end of a sorted set, which may be missing, and writes each with its score.
/// `open` writes what stands before so many of them.
fn pop(
    call: &mut Call<'_>,
    place: Place<'_>,
    end: End,
    count: usize,
    layout: Layout,
    open: impl FnOnce(&mut ReplyWriter<'_>, usize),
) -> Result<(), Stop> {
    let allowance = call.allowance;
    let (set, reply) = call.read_beside::<SortedSet>(place)?;
    let count = set.map_or(0, SortedSetRef::len).min(count);
    if let Some(set) = set.filter(|_| count > 1) {
        let first = if end == End::Highest { set.len() - count } else { 0 };
        let members = set.walk(first..first + count, end == End::Highest).map(|(member, _)| member);
        allowance.admit(reply, members, AROUND_BYTES + SCORE_BYTES)?;
    }
    open(reply, count);
    let Some(set) = set.filter(|_| count > 0) else { return Ok(()) };
    let (pick, event) = match end {
        End::Lowest => (Pick::Rank(0), "zpopmin"),
        End::Highest => (Pick::Highest, "zpopmax"),
    };
    // All of them: none has to be removed by itself.
    if count == set.len() {
        set.walk(0..count, end == End::Highest)
            .for_each(|(member, score)| layout.member(reply, member, score));
        call.delete(place);
    } else {
        call.remove_picks(place, Picks { pick, count }, |reply, picked| {
            layout.member(reply, picked.member.item(), picked.score.expect("it is of a sorted set"));
        });
    }
    call.notify_removal(Classes::SORTED_SET, event, place);
    Ok(())
}

/// `ZPOPMIN key [count]`
pub fn zpopmin(call: &mut Call<'_>) {
    pop_one_key(call, End::Lowest);
}

/// `ZPOPMAX key [count]`
pub fn zpopmax(call: &mut Call<'_>) {
    pop_one_key(call, End::Highest);
}

fn pop_one_key(call: &mut Call<'_>, end: End) {
    call.answer(|call| {
        if call.args.len() > 3 {
            return Err(SYNTAX_ERROR.into());
        }
        let count = call.args.get(2).map(positive).transpose()?;
        let place = call.place(1);
        let in_pairs = count.is_some() && call.reply.version() == ProtocolVersion::Resp3;
        let layout = Layout { with_scores: true, in_pairs };
        pop(call, place, end, count.unwrap_or(1), layout, |reply, count| layout.open(reply, count))
    });
}

/// `BZPOPMIN key … timeout`
pub fn bzpopmin(call: &mut Call<'_>) {
    pop_first_key(call, End::Lowest);
}

/// `BZPOPMAX key … timeout`
pub fn bzpopmax(call: &mut Call<'_>) {
    pop_first_key(call, End::Highest);
}

fn pop_first_key(call: &mut Call<'_>, end: End) {
    call.answer(|call| {
        let timeout = call.args.len() - 1;
        blocking::check(call, timeout)?;
        let Some(index) = first_that_is_there(call, 1..timeout)? else {
            call.reply.null_array();
            return Ok(());
        };
        let place = call.place(index);
        pop(call, place, end, 1, Layout { with_scores: true, in_pairs: false }, |reply, _| {
            reply.array(3);
            reply.bulk(place.name());
        })
    });
}

/// `BZMPOP timeout numkeys key … MIN|MAX [COUNT count]`
pub fn bzmpop(call: &mut Call<'_>) {
    call.answer(|call| {
        arguments(call, 2)?;
        blocking::check(call, 1)?;
        pop_several(call, 2)
    });
}

/// `ZMPOP numkeys key … MIN|MAX [COUNT count]`
pub fn zmpop(call: &mut Call<'_>) {
    call.answer(|call| pop_several(call, 1));
}

/// Takes from the first sorted set that is there, as told from argument `first` on.
fn pop_several(call: &mut Call<'_>, first: usize) -> Result<(), Stop> {
    let (keys, end, count) = arguments(call, first)?;
    let Some(index) = first_that_is_there(call, keys)? else {
        call.reply.null_array();
        return Ok(());
    };
    let (place, key) = (call.place(index), call.arg(index));
    pop(call, place, end, count, Layout { with_scores: true, in_pairs: true }, |reply, count| {
        reply.array(2);
        reply.bulk(key);
        reply.array(count);
    })
}

/// What `ZMPOP` and `BZMPOP` are told from their number of keys on, which is argument `first`: the keys, the end and
/// how many to take.
///
/// # Errors
/// With Redis' texts.
fn arguments(call: &Call<'_>, first: usize) -> Result<(Range<usize>, End, usize), Stop> {
    let at_least_one = |text: &[u8]| integer(text).ok().filter(|&number| number > 0);
    let keys = at_least_one(call.arg(first)).ok_or("ERR numkeys should be greater than 0")?;
    let from = first + 1;
    let to = usize::try_from(keys).ok().and_then(|keys| from.checked_add(keys)).ok_or(SYNTAX_ERROR)?;
    let end = match call.args.get(to) {
        Some(word) if is(word, "min") => End::Lowest,
        Some(word) if is(word, "max") => End::Highest,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    let count = match (call.args.get(to + 1), call.args.get(to + 2)) {
        (None, _) => 1,
        (Some(word), Some(count)) if is(word, "count") => {
            let count = at_least_one(count).ok_or("ERR count should be greater than 0")?;
            if call.args.len() > to + 3 {
                return Err(SYNTAX_ERROR.into());
            }
            usize::try_from(count).unwrap_or(usize::MAX)
        }
        _ => return Err(SYNTAX_ERROR.into()),
    };
    Ok((from..to, end, count))
}
