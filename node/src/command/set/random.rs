//! Members by chance.

use rand::Rng;

use super::{reply_member, reply_members};
use crate::command::allowance::AROUND_BYTES;
use crate::command::args::positive;
use crate::command::sample::{Sample, open_one};
use crate::command::{Call, SYNTAX_ERROR, Stop, reply_item};
use crate::store::picks::{Pick, Picks};
use crate::store::{Classes, Item, Set, SetRef};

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
            |set, index, reply| reply_member(reply, set, index),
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
    match call.read_collection::<Set>(call.place(1))? {
        Some(_) => draw(call, 1),
        None => call.reply.null(),
    }
    Ok(())
}

fn pop_several(call: &mut Call<'_>, count: usize) -> Result<(), Stop> {
    let (place, allowance) = (call.place(1), call.allowance);
    let (set, reply) = call.read_beside::<Set>(place)?;
    allowance.admit(reply, set.into_iter().flat_map(|set| like_drawn(set, count)), AROUND_BYTES)?;
    reply.set(set.map_or(0, |set| set.len().min(count)));
    match set {
        // All of them: none has to be removed by itself.
        Some(set) if set.len() <= count => {
            reply_members(reply, set);
            call.delete(place);
            call.notify_removal(Classes::SET, "spop", place);
        }
        Some(_) if count > 0 => draw(call, count),
        Some(_) | None => {}
    }
    Ok(())
}

/// Members that take about as much as `count` that are drawn: evenly spaced ones. None of a small set.
fn like_drawn(set: SetRef<'_>, count: usize) -> impl Iterator<Item = Item<'_>> {
    let count = count.min(set.len());
    (0..count).map_while(move |number| set.table_item((2 * number + 1) * set.len() / (2 * count)))
}

/// Removes so many members of the set at argument 1, which has them, and writes each.
fn draw(call: &mut Call<'_>, count: usize) {
    let (place, pick) = (call.place(1), Pick::Drawn(call.random.next_u64()));
    call.remove_picks(place, Picks { pick, count }, |reply, picked| reply_item(reply, picked.member.item()));
    call.notify_removal(Classes::SET, "spop", place);
}
