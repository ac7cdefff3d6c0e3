//! Members by chance.

use super::reply_members;
use crate::command::args::positive;
use crate::command::sample::{Sample, open_one};
use crate::command::{Call, SYNTAX_ERROR, Stop, WRONG_TYPE, reply_item, reply_string};
use crate::store::{Change, Classes, Collection, Kind, Member, Set, SetChange};

/// `SRANDMEMBER key [count]`
pub fn srandmember(call: &mut Call<'_>) {
    call.answer(|call| {
        let sample = match call.args.get(2) {
            None => None,
            Some(_) if call.args.len() > 3 => return Err(SYNTAX_ERROR.into()),
            Some(count) => Some(Sample::parse(count, None, "")?.0),
        };
        sample.unwrap_or(Sample::Repeated(1)).answer::<Set>(
            call,
            move |size, reply| if sample.is_some() { reply.array(size) } else { open_one(size, reply) },
            |set, index, reply| set.nth(index).into_iter().for_each(|member| reply_string(reply, member)),
        )
    });
}

/// `SPOP key [count]`
pub fn spop(call: &mut Call<'_>) {
    call.answer(|call| match call.args.get(2) {
        None => pop_one(call),
        Some(_) if call.args.len() > 3 => Err(SYNTAX_ERROR.into()),
        Some(count) => pop_several(call, positive(count)?),
    });
}

fn pop_one(call: &mut Call<'_>) -> Result<(), Stop> {
    let popped = choose(call, Sample::Distinct(1))?;
    reply_item(&mut call.reply, popped.first().map(Member::item));
    remove(call, &popped);
    Ok(())
}

fn pop_several(call: &mut Call<'_>, count: usize) -> Result<(), Stop> {
    let place = call.place(1);
    let (set, reply) = call.read_beside::<Set>(place)?;
    // All of them: one effect instead of one for each.
    if let Some(set) = set.filter(|set| set.len() <= count) {
        reply.set(set.len());
        reply_members(reply, set);
        call.delete(place);
        call.notify_removal(Classes::SET, "spop", place);
        return Ok(());
    }
    let popped = choose(call, Sample::Distinct(count))?;
    call.reply.set(popped.len());
    popped.iter().for_each(|member| reply_item(&mut call.reply, member.item()));
    remove(call, &popped);
    Ok(())
}

/// Members of the set at argument 1.
fn choose(call: &mut Call<'_>, sample: Sample) -> Result<Vec<Member>, Stop> {
    let place = call.place(1);
    let entry = call.looks.read(call.keyspace, place, call.now_ms, call.effects);
    let Some(set) = entry.map(|entry| Set::of(entry.value()).ok_or(WRONG_TYPE)).transpose()? else {
        return Ok(Vec::new());
    };
    Ok(sample.indexes(set.len(), call.random).filter_map(|index| set.member_at(index)).collect())
}

/// Replicas are told which members went, not that some did.
fn remove(call: &mut Call<'_>, members: &[Member]) {
    let place = call.place(1);
    if !members.is_empty() {
        call.edit(place, Kind::Set, |set| {
            for member in members.iter().map(Member::item) {
                set.change(Change::Set(SetChange::Remove { member }));
            }
        });
        call.notify_removal(Classes::SET, "spop", place);
    }
}
