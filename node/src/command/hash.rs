//! Hashes.
//!
//! For: the commands on fields and their values.
//! Not here: how a hash is kept (`store::hash`).
//! Next: `random_field` picks by chance.

use super::args::{integer, wrong_number};
use super::named::Named;
use super::scan::{self, Found, reply_head};
use super::string::float::LongDouble;
use super::{Call, Stop, reply_item, reply_items, reply_packed, reply_string};
use crate::store::keyspace::Place;
use crate::store::{
    Change, Classes, Collection, Extent, Hash, HashChange, HashRef, Item, Kind, ValueRef, integer as text,
};

mod field_deadline;
mod value_deadline;
mod random_field;
#[cfg(test)]
mod deadline_tests;
#[cfg(test)]
mod tests;

pub use field_deadline::{
    hexpire, hexpireat, hexpiretime, hpersist, hpexpire, hpexpireat, hpexpiretime, hpttl, httl,
};
pub use random_field::hrandfield;
pub use value_deadline::{hgetdel, hgetex, hsetex};

/// `HSET key field value …`
pub fn hset(call: &mut Call<'_>) {
    call.answer(|call| {
        let created = set_all(call, "hset")?;
        call.reply.integer(created);
        Ok(())
    });
}

/// `HMSET key field value …`
pub fn hmset(call: &mut Call<'_>) {
    call.answer(|call| {
        set_all(call, "hmset")?;
        call.reply.ok();
        Ok(())
    });
}

/// Sets all fields; how many of them are new.
fn set_all(call: &mut Call<'_>, command: &str) -> Result<i64, Stop> {
    if !call.args.len().is_multiple_of(2) {
        return Err(wrong_number(command));
    }
    let place = call.place(1);
    let (before, args) = (call.read_collection::<Hash>(place)?.map_or(0, HashRef::len), call.args);
    let after = call.edit(place, Kind::Hash, |hash| {
        let (mut fields, mut newcomers) = (Named::of_pairs(args, 2), hash.newcomers(args.len()));
        while let Some(index) = hash.next(&mut fields) {
            let (field, value) = (&args[index], Item::Plain(&args[index + 1]));
            hash.bring(Change::Hash(HashChange::Set { field, value }), newcomers.is_new(field));
        }
        hash.view::<Hash>().len()
    });
    call.notify(Classes::HASH, "hset", place);
    Ok((after - before) as i64)
}

/// `HSETNX key field value`
pub fn hsetnx(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, field, value) = (call.place(1), call.arg(2), call.arg(3));
        let is_new = call.read_collection::<Hash>(place)?.is_none_or(|hash| hash.get(field).is_none());
        if is_new {
            call.change(place, Change::Hash(HashChange::Set { field, value: value.into() }));
            call.notify(Classes::HASH, "hset", place);
        }
        call.reply.integer(i64::from(is_new));
        Ok(())
    });
}

/// `HGET key field`
pub fn hget(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, field) = (call.place(1), call.arg(2));
        let (hash, reply) = call.read_beside::<Hash>(place)?;
        reply_item(reply, hash.and_then(|hash| hash.get(field)));
        Ok(())
    });
}

/// `HMGET key field …`
pub fn hmget(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, args, longest) = (call.place(1), call.args, call.allowance.longest());
        let (hash, reply) = call.read_beside::<Hash>(place)?;
        let items = Named::all(args, 2)
            .read(hash.map(ValueRef::Hash))
            .map(|field| hash.and_then(|hash| hash.get(field)));
        reply_items(reply, longest, args.len() - 2, items)
    });
}

/// `HGETALL key`
pub fn hgetall(call: &mut Call<'_>) {
    call.answer(|call| {
        let place = call.place(1);
        let hash = call.read_whole::<Hash>(place)?;
        let count = hash.found.map_or(0, HashRef::len);
        hash.answer(count, move |hash, reply| {
            reply.map(count);
            if let Some(items) = hash.and_then(HashRef::packed) {
                return reply_packed(reply, items);
            }
            hash.into_iter().flat_map(HashRef::iter).for_each(|(field, value)| {
                reply.bulk(&field);
                reply_item(reply, value);
            });
        });
        Ok(())
    });
}

/// `HKEYS key`
pub fn hkeys(call: &mut Call<'_>) {
    list(call, Side::Fields);
}

/// `HVALS key`
pub fn hvals(call: &mut Call<'_>) {
    list(call, Side::Values);
}

#[derive(Clone, Copy)]
enum Side {
    Fields,
    Values,
}

impl Side {
    fn of<T>(self, (field, value): (T, T)) -> T {
        match self {
            Self::Fields => field,
            Self::Values => value,
        }
    }

    fn extent(self, hash: HashRef<'_>) -> Extent {
        match self {
            Self::Fields => Extent { items: hash.len(), bytes: hash.name_bytes() },
            Self::Values => ValueRef::Hash(hash).extent(hash.len()),
        }
    }
}

fn list(call: &mut Call<'_>, side: Side) {
    call.answer(|call| {
        let place = call.place(1);
        let hash = call.read_whole::<Hash>(place)?;
        let count = hash.found.map_or(0, HashRef::len);
        let extent = hash.found.map(|hash| side.extent(hash)).unwrap_or_default();
        hash.answer_from(extent, Hash::shared, move |hash, reply| {
            reply.array(count);
            if let Some(items) = hash.and_then(HashRef::packed) {
                return items.pairs().for_each(|pair| reply_string(reply, side.of(pair).into()));
            }
            hash.into_iter().flat_map(HashRef::iter).for_each(|pair| reply_item(reply, side.of(pair)));
        });
        Ok(())
    });
}

/// `HLEN key`
pub fn hlen(call: &mut Call<'_>) {
    count(call, |_, hash| hash.len());
}

/// `HEXISTS key field`
pub fn hexists(call: &mut Call<'_>) {
    count(call, |field, hash| usize::from(hash.get(field).is_some()));
}

/// `HSTRLEN key field`
pub fn hstrlen(call: &mut Call<'_>) {
    count(call, |field, hash| hash.get(field).map_or(0, |value| value.len()));
}

/// Answers a number about a hash and the field at argument 2, if there is one; 0 for a missing hash.
fn count(call: &mut Call<'_>, number: fn(&[u8], HashRef<'_>) -> usize) {
    call.answer(|call| {
        let (place, field) = (call.place(1), call.args.get(2).unwrap_or_default());
        let found = call.read_collection::<Hash>(place)?.map_or(0, |hash| number(field, hash));
        call.reply.integer(found as i64);
        Ok(())
    });
}

/// `HDEL key field …`
pub fn hdel(call: &mut Call<'_>) {
    call.answer(|call| {
        let place = call.place(1);
        if call.read_collection::<Hash>(place)?.is_none() {
            call.reply.integer(0);
            return Ok(());
        }
        let args = call.args;
        let deleted = call.edit(place, Kind::Hash, |hash| {
            let (mut fields, before) = (Named::all(args, 2), hash.view::<Hash>().len());
            while let Some(field) = hash.next(&mut fields).map(|index| &args[index]) {
                if hash.view::<Hash>().get(field).is_some() {
                    hash.change(Change::Hash(HashChange::Delete { field }));
                }
            }
            before - hash.view::<Hash>().len()
        });
        if deleted > 0 {
            call.notify_removal(Classes::HASH, "hdel", place);
        }
        call.reply.integer(deleted as i64);
        Ok(())
    });
}

/// Sets a field. `kept`: the deadline that it has, if that is to stay.
fn set_field(call: &mut Call<'_>, place: Place<'_>, field: &[u8], value: &[u8], kept: Option<u64>) {
    let value = value.into();
    if kept.is_some() && call.effects.may_patch {
        return call.change(place, Change::Hash(HashChange::Update { field, value }));
    }
    call.change(place, Change::Hash(HashChange::Set { field, value }));
    if kept.is_some() {
        call.change(place, Change::Hash(HashChange::Deadline { field, deadline_ms: kept }));
    }
}

/// `HINCRBY key field increment`
pub fn hincrby(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, field) = (call.place(1), call.arg(2));
        let increment = integer(call.arg(3))?;
        let hash = call.read_collection::<Hash>(place)?;
        let deadline_ms = hash.and_then(|hash| hash.deadline(field));
        let old = match hash.and_then(|hash| hash.get(field)) {
            None => 0,
            Some(value) => text::parse(&value).ok_or("ERR hash value is not an integer")?,
        };
        let new = old.checked_add(increment).ok_or("ERR increment or decrement would overflow")?;
        set_field(call, place, field, itoa::Buffer::new().format(new).as_bytes(), deadline_ms);
        call.notify(Classes::HASH, "hincrby", place);
        call.reply.integer(new);
        Ok(())
    });
}

/// `HINCRBYFLOAT key field increment`: in Redis' long double, digit for digit.
pub fn hincrbyfloat(call: &mut Call<'_>) {
    call.answer(|call| {
        let (place, field) = (call.place(1), call.arg(2));
        let increment = LongDouble::parse(call.arg(3)).ok_or("ERR value is not a valid float")?;
        if increment.is_infinite() {
            return Err("ERR value is NaN or Infinity".into());
        }
        let hash = call.read_collection::<Hash>(place)?;
        let deadline_ms = hash.and_then(|hash| hash.deadline(field));
        let old = match hash.and_then(|hash| hash.get(field)) {
            None => LongDouble::ZERO,
            Some(value) => LongDouble::parse(&value).ok_or("ERR hash value is not a float")?,
        };
        let new = old.plus(increment).ok_or("ERR increment would produce NaN or Infinity")?;
        let value = new.to_text();
        set_field(call, place, field, &value, deadline_ms);
        call.notify(Classes::HASH, "hincrbyfloat", place);
        call.reply.bulk(&value);
        Ok(())
    });
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub fn hscan(call: &mut Call<'_>) {
    scan::walk::<Hash>(call, |hash, options, reply| {
        let scan = hash.scan(options.cursor, options.count);
        let found: Found<_> = hash.scanned(&scan).filter(|(field, _)| options.wants(field)).collect();
        let items_each = if options.no_values { 1 } else { 2 };
        reply_head(reply, scan.next, items_each * found.len());
        for (field, value) in found {
            reply.bulk(&field);
            if !options.no_values {
                reply_item(reply, value);
            }
        }
    });
}
