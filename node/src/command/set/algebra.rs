//! Several sets put together.
//!
//! For: intersections, unions and differences, answered, counted or stored.

use std::collections::HashSet;
use std::ops::Range;

use ahash::RandomState;
use korum_protocol::resp::ReplyWriter;

use crate::command::args::integer;
use crate::command::operand::{Operand, Operation, Subtrahends};
use crate::command::{Call, SYNTAX_ERROR, Stop, reply_string};
use crate::store::{self, Classes, Collection, Keyspace, Set, SetRef, StringRef, Value, ValueRef};

/// `SINTER key …`
pub fn sinter(call: &mut Call<'_>) {
    answer(call, Operation::Intersection);
}

/// `SUNION key …`
pub fn sunion(call: &mut Call<'_>) {
    answer(call, Operation::Union);
}

/// `SDIFF key …`
pub fn sdiff(call: &mut Call<'_>) {
    answer(call, Operation::Difference);
}

/// `SINTERSTORE destination key …`
pub fn sinterstore(call: &mut Call<'_>) {
    store(call, Operation::Intersection, "sinterstore");
}

/// `SUNIONSTORE destination key …`
pub fn sunionstore(call: &mut Call<'_>) {
    store(call, Operation::Union, "sunionstore");
}

/// `SDIFFSTORE destination key …`
pub fn sdiffstore(call: &mut Call<'_>) {
    store(call, Operation::Difference, "sdiffstore");
}

fn answer(call: &mut Call<'_>, operation: Operation) {
    call.answer(|call| {
        let keys = 1..call.args.len();
        read_all(call, keys.clone())?;
        let sets = sets(call.keyspace, call, keys);
        let sizes = sets.iter().map(|set| set.map_or(0, SetRef::len));
        if call.is_put_off(operation.effort(sizes)) {
            let bytes =
                operation.answer_bytes(sets.iter().map(|set| set.map_or(Operand::None, Operand::Plain)));
            let shared: Vec<Option<Set>> = sets.into_iter().map(|set| set.map(SetRef::to_set)).collect();
            call.put_off(bytes, move |reply| {
                let sets: Vec<_> = shared.iter().map(|set| set.as_ref().map(Set::view)).collect();
                write(operation, &sets, reply);
            });
        } else {
            write(operation, &sets, &mut call.reply);
        }
        Ok(())
    });
}

fn store(call: &mut Call<'_>, operation: Operation, event: &'static str) {
    call.answer(|call| {
        let keys = 2..call.args.len();
        read_all(call, keys.clone())?;
        let members = combine(operation, &sets(call.keyspace, call, keys), usize::MAX);
        call.room_for_result(members.iter().map(|member| member.len()))?;
        let result = Set::of_distinct(&members);
        drop(members);
        let (target, count) = (call.place(1), result.view().len());
        if count == 0 {
            call.delete_and_notify(target);
        } else {
            call.fits(ValueRef::Set(result.view()))?;
            call.put_value(target, Value::Set(Box::new(result)), None);
            call.notify(Classes::SET, event, target);
        }
        call.reply.integer(count as i64);
        Ok(())
    });
}

/// `SINTERCARD numkeys key … [LIMIT limit]`
pub fn sintercard(call: &mut Call<'_>) {
    call.answer(|call| {
        let count = integer(call.arg(1)).ok().filter(|&count| count > 0);
        let count = count.ok_or("ERR numkeys should be greater than 0")?;
        let count = usize::try_from(count).ok().filter(|&count| count <= call.args.len() - 2);
        let count = count.ok_or("ERR Number of keys can't be greater than number of args")?;
        let limit = limit(call, 2 + count)?;
        let keys = 2..2 + count;
        read_all(call, keys.clone())?;
        let found = combine(Operation::Intersection, &sets(call.keyspace, call, keys), limit).len();
        call.reply.integer(found as i64);
        Ok(())
    });
}

/// `LIMIT` from argument `index` on, as often as it is given; 0 means none.
fn limit(call: &Call<'_>, mut index: usize) -> Result<usize, Stop> {
    let mut limit = 0;
    while let Some(option) = call.args.get(index) {
        let number = call.args.get(index + 1).filter(|_| option.eq_ignore_ascii_case(b"limit"));
        let number = integer(number.ok_or(SYNTAX_ERROR)?).ok().and_then(|limit| usize::try_from(limit).ok());
        limit = number.ok_or("ERR LIMIT can't be negative")?;
        index += 2;
    }
    Ok(if limit == 0 { usize::MAX } else { limit })
}

/// Looks at the keys of these arguments: expired ones end, and all others are sets.
fn read_all(call: &mut Call<'_>, keys: Range<usize>) -> Result<(), Stop> {
    for index in keys {
        call.read_collection::<Set>(call.place(index))?;
    }
    Ok(())
}

/// The sets of these arguments, all at once.
fn sets<'k>(keyspace: &'k Keyspace, call: &Call<'_>, keys: Range<usize>) -> Vec<Option<SetRef<'k>>> {
    keys.map(|index| {
        keyspace.peek(call.place(index).key, call.now_ms).and_then(|entry| Set::of(entry.value()))
    })
    .collect()
}

/// Answers with the result.
fn write(operation: Operation, sets: &[Option<SetRef<'_>>], reply: &mut ReplyWriter<'_>) {
    let members = combine(operation, sets, usize::MAX);
    reply.set(members.len());
    members.into_iter().for_each(|member| reply_string(reply, member));
}

/// At most `limit` members of the result.
fn combine<'s>(operation: Operation, sets: &[Option<SetRef<'s>>], limit: usize) -> Vec<StringRef<'s>> {
    match operation {
        Operation::Intersection => intersection(sets, limit),
        Operation::Union => union(sets),
        Operation::Difference => difference(sets),
    }
}

/// Walks over the smallest set and asks the others, smallest first.
fn intersection<'s>(sets: &[Option<SetRef<'s>>], limit: usize) -> Vec<StringRef<'s>> {
    let Some(mut sets) = sets.iter().copied().collect::<Option<Vec<SetRef<'_>>>>() else { return Vec::new() };
    sets.sort_by_key(|set| set.len());
    let Some((smallest, others)) = sets.split_first() else { return Vec::new() };
    let is_slow = |set: &SetRef<'_>, questions| Operand::Plain(*set).is_slow_for(questions);
    if !others.iter().any(|other| is_slow(other, smallest.len().min(limit))) {
        let members = others
            .first()
            .copied()
            .map_or(Operand::None, Operand::Plain)
            .ahead(smallest.iter(), |member| member.text());
        return members.filter(|member| others.iter().all(|other| other.has(*member))).take(limit).collect();
    }
    // They are no more than a packed set has.
    let mut members: Vec<_> = smallest.iter().collect();
    for other in others {
        if is_slow(other, members.len()) {
            let mut gathered = HashSet::with_capacity_and_hasher(other.len(), RandomState::default());
            gathered.extend(other.iter().map(Identity::of));
            members.retain(|member| gathered.contains(&Identity::of(*member)));
        } else {
            members.retain(|member| other.has(*member));
        }
    }
    members.truncate(limit);
    members
}

/// The first set is asked, unless that is slow; what the others add to it is noted, if there are several.
fn union<'s>(sets: &[Option<SetRef<'s>>]) -> Vec<StringRef<'s>> {
    let mut sets = sets.iter().flatten().peekable();
    let first = sets.next_if(|first| !first.is_searched()).copied();
    let (may_repeat, mut seen) = (sets.clone().count() > 1, HashSet::with_hasher(RandomState::default()));
    if may_repeat {
        seen.reserve(sets.clone().map(|set| set.len()).max().unwrap_or(0));
    }
    let others = first
        .map_or(Operand::None, Operand::Plain)
        .ahead(sets.flat_map(|set| set.iter()), |member| member.text());
    let added = others.filter(|&member| {
        first.is_none_or(|first| !first.has(member)) && (!may_repeat || seen.insert(Identity::of(member)))
    });
    first.into_iter().flat_map(SetRef::iter).chain(added).collect()
}

/// A member, however its set keeps it.
#[derive(PartialEq, Eq, Hash)]
enum Identity<'s> {
    Integer(i64),
    Text(&'s [u8]),
}

impl<'s> Identity<'s> {
    fn of(member: StringRef<'s>) -> Self {
        match member {
            StringRef::Integer(number) => Self::Integer(number),
            StringRef::Bytes(bytes) | StringRef::Raw(bytes) => {
                store::integer::parse(bytes).map_or(Self::Text(bytes), Self::Integer)
            }
        }
    }
}

fn difference<'s>(sets: &[Option<SetRef<'s>>]) -> Vec<StringRef<'s>> {
    let Some((Some(first), others)) = sets.split_first() else { return Vec::new() };
    let others = Subtrahends::new(others.iter().flatten().copied().map(Operand::Plain), first.len());
    others
        .first()
        .ahead(first.iter(), |member| member.text())
        .filter(|member| others.lack(member.spelled(&mut itoa::Buffer::new())))
        .collect()
}
