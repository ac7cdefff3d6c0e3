//! Sets.
//!
//! For: the commands on the members of one set.
//! Not here: how a set is kept (`store::set`).
//! Next: `random` picks by chance, `algebra` puts several sets together.

use korum_protocol::resp::{Args, ReplyWriter};

use super::named::Named;
use super::scan::{self, Found, reply_head};
use super::{Call, Edit, reply_item, reply_string};
use crate::replication::effect::{Effect, Reach};
use crate::store::OwnedItem;
use crate::store::keyspace::Place;
use crate::store::{Change, Classes, Collection, Item, Kind, Set, SetChange, SetRef, ValueRef};

mod algebra;
mod random;
#[cfg(test)]
mod tests;

pub use algebra::{sdiff, sdiffstore, sinter, sintercard, sinterstore, sunion, sunionstore};
pub use random::{spop, srandmember};

/// A copy that is streamed and lacks the set from which a member is moved gets the other one anew. That is worth while for
/// one of so many times the member's bytes.
const STREAMED_AGAIN_TIMES: usize = 16;

/// `SADD key member …`
pub fn sadd(call: &mut Call<'_>) {
    change_all(call, "sadd", |set, args| {
        let (mut members, mut newcomers, mut added) = (Named::all(args, 2), set.newcomers(args.len()), 0);
        while let Some(member) = set.next(&mut members).map(|index| &args[index]) {
            if newcomers.is_new(member) || !set.view::<Set>().contains(member) {
                set.bring(Change::Set(SetChange::Add { member: member.into() }), true);
                added += 1;
            }
        }
        added
    });
}

/// `SREM key member …`
pub fn srem(call: &mut Call<'_>) {
    change_all(call, "srem", |set, args| {
        let (mut members, mut removed) = (Named::all(args, 2), 0);
        while let Some(member) = set.next(&mut members).map(|index| &args[index]) {
            if set.view::<Set>().contains(member) {
                set.change_member(Change::Set(SetChange::Remove { member: member.into() }));
                removed += 1;
            }
        }
        removed
    });
}

/// Answers how many members `change` has added to the set or removed.
fn change_all(
    call: &mut Call<'_>,
    event: &'static str,
    change: impl FnOnce(&mut Edit<'_, '_>, Args<'_>) -> i64,
) {
    call.answer(|call| {
        let (place, args) = (call.place(1), call.args);
        call.read_collection::<Set>(place)?;
        let changed = call.edit(place, Kind::Set, |set| change(set, args));
        if changed > 0 {
            call.notify_removal(Classes::SET, event, place);
        }
        call.reply.integer(changed);
        Ok(())
    });
}

/// `SMEMBERS key`
pub fn smembers(call: &mut Call<'_>) {
    call.answer(|call| {
        let place = call.place(1);
        let set = call.read_whole::<Set>(place)?;
        let count = set.found.map_or(0, SetRef::len);
        set.answer(count, move |set, reply| {
            reply.set(count);
            set.into_iter().for_each(|set| reply_members(reply, set));
        });
        Ok(())
    });
}

/// Writes all members, not what is around them. Long ones are held on to.
fn reply_members(reply: &mut ReplyWriter<'_>, set: SetRef<'_>) {
    if set.small().is_none() {
        (0..).map_while(|index| set.table_item(index)).for_each(|member| reply_item(reply, member));
    } else {
        set.iter().for_each(|member| reply_string(reply, member));
    }
}

/// Writes the member with this index in the set's order.
fn reply_member(reply: &mut ReplyWriter<'_>, set: SetRef<'_>, index: usize) {
    match set.table_item(index) {
        Some(member) => reply_item(reply, member),
        None => set.nth(index).into_iter().for_each(|member| reply_string(reply, member)),
    }
}

/// `SISMEMBER key member`
pub fn sismember(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, member) = (call.place(1), call.arg(2));
        let is_member = call.read_collection::<Set>(place)?.is_some_and(|set| set.contains(member));
        call.reply.integer(i64::from(is_member));
        Ok(())
    });
}

/// `SMISMEMBER key member …`
pub fn smismember(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, args) = (call.place(1), call.args);
        let (set, reply) = call.read_beside::<Set>(place)?;
        reply.array(args.len() - 2);
        for member in Named::all(args, 2).read(set.map(ValueRef::Set)) {
            reply.integer(i64::from(set.is_some_and(|set| set.contains(member))));
        }
        Ok(())
    });
}

/// `SCARD key`
pub fn scard(call: &mut Call<'_>) {
    call.answer(|call| {
        let place = call.place(1);
        let count = call.read_collection::<Set>(place)?.map_or(0, SetRef::len);
        call.reply.integer(count as i64);
        Ok(())
    });
}

/// `SMOVE source destination member`
pub fn smove(call: &mut Call<'_>) {
    call.answer(|call| {
        let (source, target, member) = (call.place(1), call.place(2), call.arg(3));
        let Some(is_there) = call.read_collection::<Set>(source)?.map(|set| set.contains(member)) else {
            call.reply.integer(0);
            return Ok(());
        };
        let is_new = call.read_collection::<Set>(target)?.is_none_or(|set| !set.contains(member));
        if is_there && source.key != target.key {
            let lent = if is_new { note_lent(call, source, target, member) } else { None };
            let removal = Change::Set(SetChange::Remove { member: member.into() });
            call.edit(source, Kind::Set, |set| set.change_member(removal));
            call.notify_removal(Classes::SET, "srem", source);
            if is_new {
                call.edit(target, Kind::Set, |set| match &lent {
                    Some(lent) => set.apply(&Change::Set(SetChange::Add { member: lent.item() }), false),
                    None => set.change(Change::Set(SetChange::Add { member: member.into() })),
                });
                call.notify(Classes::SET, "sadd", target);
            }
        }
        call.reply.integer(i64::from(is_there));
        Ok(())
    });
}

/// Notes that a long member of one set comes to another, by its place in the first, which copies still have it in. Returns
/// the member as it is stored, for the caller to add; `None` if it has to be named.
fn note_lent(call: &mut Call<'_>, source: Place<'_>, target: Place<'_>, member: &[u8]) -> Option<OwnedItem> {
    let (effects, keyspace) = (&mut *call.effects, &*call.keyspace);
    if !(Item::Plain(member).is_long() && effects.spares_name(member) && effects.reach.covers_other_keys()) {
        return None;
    }
    let target_bytes = keyspace.peek(target.key, 0).map_or(0, |entry| entry.heap_bytes());
    if effects.reach != Reach::Partition && target_bytes > STREAMED_AGAIN_TIMES * member.len() {
        return None;
    }
    let set = Set::of(keyspace.peek(source.key, 0)?.value())?;
    let index = set.index_of(member)?;
    effects.push(Some(target.position), &Effect::Lent { key: target.key, from: source.key, index });
    set.member_at(index)
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
pub fn sscan(call: &mut Call<'_>) {
    scan::walk::<Set>(call, |set, options, reply| {
        let scan = set.scan(options.cursor, options.count);
        let members = scan.items(set.iter(), |index| set.nth(index));
        let found: Found<_> =
            members.filter(|member| options.wants(member.spelled(&mut itoa::Buffer::new()))).collect();
        reply_head(reply, scan.next, found.len());
        found.into_iter().for_each(|member| reply_string(reply, member));
    });
}
