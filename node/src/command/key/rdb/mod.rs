//! Values in Redis' format.
//!
//! For: the payloads of `DUMP` and `RESTORE`. Written are plain forms of version 10, which Redis 7.0 and later read;
//! read are all forms that `korum_protocol::rdb` knows. A hash whose fields have deadlines has the form of Redis 7.4,
//! since no other keeps them.
//! Not here: the options of the commands (`dump`), the format itself (`korum_protocol::rdb`).
//! Next: `stream` is about streams.

use std::borrow::Cow;

use bytes::Bytes;
use korum_protocol::rdb::form::{Form, Kind, VERSION_MAX};
use korum_protocol::rdb::items::{Item, Items};
pub use korum_protocol::rdb::{RdbError, functions};
use korum_protocol::rdb::{payload, string};
use korum_protocol::resp::ReplyWriter;
use korum_protocol::rope::HELD_BYTES_MIN;

use crate::store::sieve::Sieve;
use crate::store::{
    Collection, Hash, HashRef, List, ListChange, Score, Set, SortedSet, StringRef, StringValue, Value,
    ValueRef,
};
use string::write_length;

mod stream;
#[cfg(test)]
mod tests;

/// What is written: the format of Redis 7.0.
const VERSION: u16 = 10;

/// The payload of a value.
#[must_use]
pub fn dump(value: ValueRef<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut version = VERSION;
    match value {
        ValueRef::String(string) => {
            out.push(Form::String.code());
            write(&mut out, string);
        }
        ValueRef::List(list) => {
            out.push(Form::List.code());
            write_length(&mut out, list.len() as u64);
            list.iter().for_each(|item| write(&mut out, StringRef::Bytes(&item)));
        }
        ValueRef::Set(set) => {
            out.push(Form::Set.code());
            write_length(&mut out, set.len() as u64);
            set.iter().for_each(|member| write(&mut out, member));
        }
        ValueRef::SortedSet(set) => {
            out.push(Form::SortedSet.code());
            write_length(&mut out, set.len() as u64);
            for (member, score) in set.iter() {
                write(&mut out, StringRef::Bytes(&member));
                out.extend_from_slice(&score.to_bytes());
            }
        }
        ValueRef::Stream(stream) => {
            out.push(Form::Stream2.code());
            stream::write_stream(&mut out, stream);
        }
        ValueRef::Hash(hash) if hash.next_deadline().is_some() => {
            version = VERSION_MAX;
            out.push(Form::HashDeadlines.code());
            write_with_deadlines(&mut out, hash);
        }
        ValueRef::Hash(hash) => {
            out.push(Form::Hash.code());
            write_length(&mut out, hash.len() as u64);
            for (field, value) in hash.iter() {
                write(&mut out, StringRef::Bytes(&field));
                write(&mut out, StringRef::Bytes(&value));
            }
        }
    }
    payload::finish(&mut out, version);
    out
}

/// Answers with the payload of a long string, which is not copied for that.
pub fn reply_string(reply: &mut ReplyWriter<'_>, string: &Bytes) {
    let mut front = vec![Form::String.code()];
    write_length(&mut front, string.len() as u64);
    reply.bulk_around(&front, string, &payload::footer(&[&front, string], VERSION));
}

fn write(out: &mut Vec<u8>, string: StringRef<'_>) {
    string::write(out, &string.bytes(), string.integer());
}

fn write_with_deadlines(out: &mut Vec<u8>, hash: HashRef<'_>) {
    let earliest = hash.iter().filter_map(|(field, _)| hash.deadline(&field)).min().unwrap_or(0);
    out.extend_from_slice(&earliest.to_le_bytes());
    write_length(out, hash.len() as u64);
    for (field, value) in hash.iter() {
        write_length(out, hash.deadline(&field).map_or(0, |deadline| deadline - earliest + 1));
        write(out, StringRef::Bytes(&field));
        write(out, StringRef::Bytes(&value));
    }
}

/// The value in a payload.
///
/// # Errors
/// When the payload is damaged, or its content is none that is known here.
pub fn restore(payload: &[u8]) -> Result<Value, RdbError> {
    let (form, mut input) = payload::value(payload)?;
    let value = match form.kind() {
        Kind::String => match string::read(&mut input)? {
            Cow::Owned(long) if long.len() >= HELD_BYTES_MIN => {
                Value::String(StringValue::Bytes(long.into()))
            }
            string => ValueRef::string(&string).to_value(),
        },
        Kind::List => list(form, &mut input)?,
        Kind::Set => set(form, &mut input)?,
        Kind::SortedSet => sorted_set(form, &mut input)?,
        Kind::Hash => hash(form, &mut input)?,
        Kind::Stream => stream::read_stream(form, &mut input)?,
        Kind::Module => return Err(RdbError::Content),
    };
    if input.is_empty() && !value.is_over() { Ok(value) } else { Err(RdbError::Content) }
}

/// Gives all items of a value to `put`, which tells whether each may stand there.
fn each(form: Form, input: &mut &[u8], mut put: impl FnMut(Item<'_>) -> bool) -> Result<(), RdbError> {
    let mut items = Items::new(form);
    items.read(input, &mut |item| if put(item) { Ok(()) } else { Err(RdbError::Content) })?;
    if items.is_done() { Ok(()) } else { Err(RdbError::Content) }
}

fn list(form: Form, input: &mut &[u8]) -> Result<Value, RdbError> {
    let mut list = List::default();
    each(form, input, |item| {
        let Item::Member(item) = item else { return false };
        list.apply(&ListChange::PushBack { item: item.into() });
        true
    })?;
    Ok(Value::List(Box::new(list)))
}

fn set(form: Form, input: &mut &[u8]) -> Result<Value, RdbError> {
    let (mut set, mut names) = (Set::default(), Sieve::new(true));
    each(form, input, |item| {
        let Item::Member(member) = item else { return false };
        let before = set.view().len();
        set.keep(member.into(), names.is_new(member));
        set.view().len() > before
    })?;
    Ok(Value::Set(Box::new(set)))
}

fn sorted_set(form: Form, input: &mut &[u8]) -> Result<Value, RdbError> {
    let (mut set, mut names) = (SortedSet::default(), Sieve::new(true));
    each(form, input, |item| {
        let Item::Scored { member, score } = item else { return false };
        let Some(score) = Score::new(score) else { return false };
        let before = set.view().len();
        set.keep(member.into(), score, names.is_new(member));
        set.view().len() > before
    })?;
    Ok(Value::SortedSet(Box::new(set)))
}

fn hash(form: Form, input: &mut &[u8]) -> Result<Value, RdbError> {
    let (mut hash, mut names) = (Hash::default(), Sieve::new(true));
    each(form, input, |item| {
        let Item::Field { field, value, deadline_ms } = item else { return false };
        let before = hash.view().total();
        hash.set(field, value.into(), names.is_new(field));
        if deadline_ms.is_some() {
            hash.set_deadline(field, deadline_ms);
        }
        hash.view().total() > before
    })?;
    Ok(Value::Hash(Box::new(hash)))
}
