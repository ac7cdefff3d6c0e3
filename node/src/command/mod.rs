//! Commands, one family a file.
//!
//! For: what each command does to the keys of one partition, and what it answers.
//! Not here: names, arity and where keys stand (`protocol::command`), routing (`dispatch`), the
//! structure of the data (`store`).
//!
//! A command changes keys only through the methods of [`Call`], which record an effect for each change.

use std::sync::Arc;

use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::{HELD_BYTES_MIN, SHARED_BYTES_MIN};

use crate::env::random::Random;
use crate::replication::effect::{Effect, Effects, Reach};
use crate::script::Scripts;
use crate::store::keyspace::{Keyspace, Place, seconds};
use crate::store::limit::Leeway;
use crate::store::packed::{PackedRef, Word};
use crate::store::{
    Change, Classes, Collection, EntryRef, Garbage, Item, Kind, Open, Source, StringRef, StringValue, Value,
    ValueRef,
};

pub mod allowance;
pub mod args;
pub mod looks;
pub mod names;
mod later;
mod lengthy;
mod named;
mod newcomers;
mod operand;
mod removal;
mod repeats;
mod result;
pub mod slate;
mod widely;
// About keys, under a partition's lock.
pub mod bitmap;
pub mod blocking;
pub mod export;
pub mod function;
pub mod geo;
pub mod growth;
pub mod hash;
pub mod hyperloglog;
pub mod key;
pub mod list;
pub mod partition;
pub mod records;
pub mod sample;
pub mod scan;
pub mod script;
pub mod stream;
pub mod set;
pub mod sorted_set;
pub mod string;
pub mod transaction;
pub mod unit;
// About the connection and the server.
pub mod acl;
pub mod client;
pub mod cluster;
pub mod connection;
pub mod debug;
pub mod korum;
pub mod latency;
pub mod memory;
pub mod outcome;
pub mod pubsub;
pub mod server;
pub mod subcommand;
pub mod topology;
pub mod tracking;

#[cfg(test)]
mod databases_tests;
#[cfg(test)]
mod events_tests;
#[cfg(test)]
mod long_items_tests;
#[cfg(test)]
mod no_divergence;
#[cfg(test)]
mod no_panic;
#[cfg(test)]
pub mod test_maps;
#[cfg(test)]
pub(crate) mod testing;

use later::Reading;
use named::Named;

pub use allowance::Allowance;
pub use later::Later;
pub use lengthy::{
    LENGTHY, LENGTHY_BYTES, LENGTHY_ITEMS, Prospect, kept_places, pop_nanos, search_nanos, trim_nanos,
};
pub use looks::Looks;
pub use names::Names;

/// One command on one partition, under its lock. All its keys are in this partition.
pub struct Call<'a> {
    /// The arguments; 0 is the command's name. Their number was checked against the command's arity.
    pub args: Args<'a>,
    /// What its keys mean: the database.
    pub names: &'a Names,
    /// The partition's keys.
    pub keyspace: &'a mut Keyspace,
    /// Unix ms; the same for the whole command.
    pub now_ms: u64,
    /// Memory is used up: a script or a transaction may run nothing that needs more.
    pub is_full: bool,
    /// Bytes by which a script may make strings grow ([`growth`]), though it has written.
    pub growth_max: u64,
    /// Where a write gets memory that was not foreseen; none without a limit.
    pub leeway: Option<&'a dyn Leeway>,
    /// How long its answer may be, if it [asks that](allowance::asks_allowance).
    pub allowance: Allowance,
    /// The worker's source of chance.
    pub random: &'a mut Random,
    /// Where what was changed is recorded.
    pub effects: &'a mut Effects,
    /// Where what was looked up is counted.
    pub looks: &'a mut Looks,
    /// What the arguments are parts of.
    pub source: &'a Source,
    /// What the node knows of scripts.
    pub scripts: &'a Arc<Scripts>,
    /// Where the answer goes.
    pub reply: ReplyWriter<'a>,
    /// Where one is left that takes long to write; none if it has to be written now.
    pub later: Option<&'a mut Option<Later>>,
}

/// Most bytes of a collection that a command makes or moves as a whole, as its copies get it: a message holds it, with
/// its key and what was done before in the same step.
const WHOLE_BYTES_MAX: usize = BULK_BYTES_MAX;
const TOO_LARGE: &str = "ERR the collection is larger than 512 MB, too large to be copied to other nodes in one step; nothing was changed: build the new key in parts (read with HSCAN, SSCAN, ZSCAN, LRANGE or XRANGE, write what was read), or keep smaller collections under several keys";

/// What a command that stops early answers: an error, by its text.
pub type Stop = std::borrow::Cow<'static, str>;

/// The answer to a command on a key of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
/// The answer to options that do not belong there.
pub const SYNTAX_ERROR: &str = "ERR syntax error";

impl<'a> Call<'a> {
    /// A call of another command in this one: same partition, same moment, one set of effects and one reply.
    pub fn nested<'n>(&'n mut self, args: Args<'n>, names: &'n Names) -> Call<'n> {
        Call {
            args,
            names,
            keyspace: self.keyspace,
            now_ms: self.now_ms,
            is_full: self.is_full,
            growth_max: self.growth_max,
            leeway: self.leeway,
            allowance: self.allowance,
            random: self.random,
            effects: self.effects,
            looks: self.looks,
            source: self.source,
            scripts: self.scripts,
            reply: self.reply.reborrow(),
            later: None,
        }
    }

    /// The same, with a reply of its own.
    pub fn nested_apart<'n>(
        &'n mut self,
        args: Args<'n>,
        names: &'n Names,
        reply: ReplyWriter<'n>,
    ) -> Call<'n> {
        Call { reply, ..self.nested(args, names) }
    }

    /// The argument at `index`; the arity check has shown that there is one.
    fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).expect("the arity was checked")
    }

    /// Runs a command that may stop with an error.
    fn answer(&mut self, command: impl FnOnce(&mut Self) -> Result<(), Stop>) {
        if let Err(text) = command(self) {
            // The text may quote arguments; bytes that are not UTF-8 were replaced when it was made.
            self.reply.error(&text);
        }
    }

    /// The living entry of a key, with its access marked.
    fn read(&mut self, place: Place<'_>) -> Option<EntryRef<'_>> {
        self.looks.read(self.keyspace, place, self.now_ms, self.effects)
    }

    /// The living entry of a key; its access mark stays.
    fn look(&mut self, place: Place<'_>) -> Option<EntryRef<'_>> {
        self.looks.look(self.keyspace, place, self.now_ms, self.effects)
    }

    /// The living string of a key, with its access marked.
    fn read_string(&mut self, place: Place<'_>) -> Result<Option<StringRef<'_>>, Stop> {
        self.read(place).map(|entry| string_of(entry.value())).transpose()
    }

    /// Sets a key.
    fn put(&mut self, place: Place<'_>, value: ValueRef<'_>, deadline_ms: Option<u64>) {
        if let ValueRef::String(StringRef::Bytes(bytes)) = value
            && self.is_held(bytes.len())
        {
            let value = Value::String(StringValue::Bytes(self.source.keep(bytes)));
            return self.put_value(place, value, deadline_ms);
        }
        self.notify_new(place);
        self.keyspace.tick(seconds(self.now_ms));
        self.keyspace.put(place, value, deadline_ms, self.effects.garbage_mut());
        self.effects.set(place, value, deadline_ms);
    }

    /// Does the effect that sets a string of so many bytes share it with the store? Of one that is not long only a command's
    /// first does: a script could replace it thousands of times, and what effects hold does not count as theirs.
    fn is_held(&self, bytes: usize) -> bool {
        let is_first = || self.effects.is_recording() && self.effects.count() == 0;
        bytes >= SHARED_BYTES_MIN && (bytes >= HELD_BYTES_MIN || is_first())
    }

    /// May a key be set to this collection as a whole? Its copies get it in one message.
    fn fits(&self, value: ValueRef<'_>) -> Result<(), Stop> {
        let is_over = |bytes: usize| bytes.saturating_add(self.effects.rope().len()) > WHOLE_BYTES_MAX;
        let is_too_large = match value {
            _ if !self.effects.is_recording() || !is_over(value.state_bytes()) => false,
            ValueRef::String(_) => false,
            // It was taken to be of integers, whose texts are longer.
            ValueRef::List(list) => is_over(list.iter().map(|item| Word::Text(&item).packed_bytes()).sum()),
            _ => true,
        };
        if is_too_large {
            return Err(TOO_LARGE.into());
        }
        Ok(())
    }

    /// Sets a key to a value that is handed over.
    fn put_value(&mut self, place: Place<'_>, mut value: Value, deadline_ms: Option<u64>) {
        self.notify_new(place);
        let shared = match &mut value {
            Value::String(string) if self.is_held(string.as_ref().len()) => string.share(),
            _ => None,
        };
        match shared {
            Some(string) => self.effects.set_held(place, string, deadline_ms),
            None => self.effects.set(place, value.as_ref(), deadline_ms),
        }
        self.keyspace.tick(seconds(self.now_ms));
        self.keyspace.put_value(place, value, deadline_ms, self.effects.garbage_mut());
    }

    /// Sets a key to value and deadline of another, which the caller has seen; that `stays`, or is removed. Copies are
    /// only told the two names, if they can do with that.
    fn carry(&mut self, source: Place<'_>, target: Place<'_>, stays: bool) -> Result<(), Stop> {
        let entry = self.keyspace.peek(source.key, 0).expect("the caller has seen it");
        let refers = if entry.heap_bytes() >= HELD_BYTES_MIN {
            self.effects.reach.covers_other_keys()
        } else {
            // A copy of a small one takes new memory there, for which a replica's credit has to see its bytes.
            self.effects.reach == Reach::Partition && !stays
        };
        if refers {
            self.notify_new(target);
            let effect = Effect::Carried { key: target.key, from: source.key, stays };
            self.effects.push(Some(target.position), &effect);
            self.keyspace.tick(seconds(self.now_ms));
            self.keyspace.carry(source, target, stays, self.effects.garbage_mut());
        } else {
            self.fits(entry.value())?;
            let taken = self.keyspace.take_or_clone(source, stays).expect("it was just seen");
            self.put_value(target, taken.value, taken.deadline_ms);
        }
        if !stays {
            self.effects.delete(source);
        }
        Ok(())
    }

    /// Removes a key that may be there; whether it was.
    fn delete(&mut self, place: Place<'_>) -> bool {
        // Not a look at the value: it counts neither as hit nor as miss.
        if self.keyspace.look(place, self.now_ms, self.effects).is_none() {
            return false;
        }
        self.keyspace.remove(place, self.effects.garbage_mut());
        self.effects.delete(place);
        true
    }

    /// The living collection of a key, with its access marked, and the writer of the answer beside it.
    fn read_beside<C: Collection>(
        &mut self,
        place: Place<'_>,
    ) -> Result<(Option<C::Ref<'_>>, &mut ReplyWriter<'a>), Stop> {
        let Reading { found, reply, .. } = self.read_whole::<C>(place)?;
        Ok((found, reply))
    }

    /// The living collection of a key, with its access marked.
    fn read_collection<C: Collection>(&mut self, place: Place<'_>) -> Result<Option<C::Ref<'_>>, Stop> {
        self.read_beside::<C>(place).map(|(found, _)| found)
    }

    /// Changes the collection of a key, which the caller has looked at: it is of this kind, or missing. A missing one is
    /// created; one that becomes empty is removed.
    fn edit<R>(&mut self, place: Place<'_>, kind: Kind, edit: impl FnOnce(&mut Edit<'_, '_>) -> R) -> R {
        let is_new_key = self.effects.notices.wants(Classes::NEW) && !self.keyspace.contains(place.key);
        let (effects, source, mut garbage) = (&mut *self.effects, self.source, Garbage::default());
        self.keyspace.tick(seconds(self.now_ms));
        let result = self.keyspace.open_collection(place, kind, &mut garbage, |open| {
            edit(&mut Edit { open, effects, reply: self.reply.reborrow(), source, place, is_new_key })
        });
        self.effects.garbage_mut().absorb(&mut garbage);
        result
    }

    /// The same, for a single change.
    fn change(&mut self, place: Place<'_>, change: Change<'_>) {
        self.edit(place, change.kind(), |edit| edit.change(change));
    }

    /// To be called before a key is written, and before that is recorded: tells of one that is not there yet, or has expired.
    #[inline]
    fn notify_new(&mut self, place: Place<'_>) {
        if self.effects.notices.wants_any() && self.keyspace.look(place, self.now_ms, self.effects).is_none()
        {
            self.notify(Classes::NEW, "new", place);
        }
    }

    /// Tells those who listen to events of keys, if there are any, what was done to a key.
    #[inline]
    fn notify(&mut self, class: Classes, event: &'static str, place: Place<'_>) {
        self.effects.notices.add(class, event, place.key);
    }

    /// Tells that something was removed from a key, and of the key's end if that was the last.
    fn notify_removal(&mut self, class: Classes, event: &'static str, place: Place<'_>) {
        self.notify(class, event, place);
        if self.effects.notices.wants(Classes::GENERIC) && !self.keyspace.contains(place.key) {
            self.notify(Classes::GENERIC, "del", place);
        }
    }

    /// Removes a key of which a command leaves nothing, and tells of it if it was there.
    fn delete_and_notify(&mut self, place: Place<'_>) {
        if self.delete(place) {
            self.notify(Classes::GENERIC, "del", place);
        }
    }

    /// Sets or takes away the deadline of a key that is there.
    fn set_deadline(&mut self, place: Place<'_>, deadline_ms: Option<u64>) {
        self.keyspace.set_deadline(place, deadline_ms);
        self.effects.deadline(place, deadline_ms);
    }
}

/// A collection that a command changes.
struct Edit<'e, 'o> {
    open: &'e mut Open<'o>,
    effects: &'e mut Effects,
    reply: ReplyWriter<'e>,
    source: &'e Source,
    place: Place<'e>,
    is_new_key: bool,
}

impl Edit<'_, '_> {
    /// As it is now.
    fn view<C: Collection>(&self) -> C::Ref<'_> {
        self.open.view::<C>().expect("the caller has looked at its kind")
    }

    /// The index of the next argument that names an item of it.
    fn next(&self, named: &mut Named<'_>) -> Option<usize> {
        named.next(|| Some(self.open.value()))
    }

    fn change(&mut self, change: Change<'_>) {
        self.bring(change, false);
    }

    /// The same, as [`Open::bring`].
    fn bring(&mut self, change: Change<'_>, is_new: bool) {
        change.held(self.source, |change| {
            self.apply(&change, is_new);
            self.effects.change_from(self.place, change, self.source);
        });
    }

    /// The same, where the caller notes the effect.
    fn apply(&mut self, change: &Change<'_>, is_new: bool) {
        if std::mem::take(&mut self.is_new_key) {
            self.effects.notices.add(Classes::NEW, "new", self.place.key);
        }
        self.open.bring(change, is_new);
    }
}

/// The string that a value is.
fn string_of(value: ValueRef<'_>) -> Result<StringRef<'_>, Stop> {
    match value {
        ValueRef::String(string) => Ok(string),
        _ => Err(WRONG_TYPE.into()),
    }
}

/// Writes the long string of a key as a bulk string that is held on to.
fn reply_long_string(call: &mut Call<'_>, place: Place<'_>) {
    match call.keyspace.share(place) {
        Some(string) => call.reply.bulk_held(&string),
        None => unreachable!("a long string was just found there"),
    }
}

/// Writes an item as a bulk string, or that there is none.
#[inline]
fn reply_item<'i>(reply: &mut ReplyWriter<'_>, item: impl Into<Option<Item<'i>>>) {
    match item.into() {
        Some(Item::Held(bytes)) => reply.bulk_held(bytes),
        Some(item) => reply.bulk(&item),
        None => reply.null(),
    }
}

/// Writes a head, and behind it a part for each item; nothing, if items are left behind `longest` bytes.
fn reply_bounded<T>(
    reply: &mut ReplyWriter<'_>,
    longest: usize,
    head: impl FnOnce(&mut ReplyWriter<'_>),
    items: impl Iterator<Item = T>,
    part: impl Fn(&mut ReplyWriter<'_>, T),
) -> Result<(), Stop> {
    let start = reply.mark();
    head(reply);
    let first = reply.mark();
    for item in items {
        if reply.written_since(first) > longest {
            reply.take_back(start);
            return Err(string::REPLY_TOO_LARGE.into());
        }
        part(reply, item);
    }
    Ok(())
}

/// The same, for an array of the first `count` items.
fn reply_items<'i>(
    reply: &mut ReplyWriter<'_>,
    longest: usize,
    count: usize,
    items: impl Iterator<Item = impl Into<Option<Item<'i>>>>,
) -> Result<(), Stop> {
    reply_bounded(
        reply,
        longest,
        |reply| reply.array(count),
        items.take(count),
        |reply, item| reply_item(reply, item),
    )
}

/// Writes each of these as a bulk string, without making an [`Item`] of each, which costs as much as writing it.
fn reply_packed(reply: &mut ReplyWriter<'_>, items: PackedRef<'_>) {
    items.iter().for_each(|word| reply_string(reply, word.into()));
}

/// Writes a string as a bulk string.
#[inline(always)]
fn reply_string(reply: &mut ReplyWriter<'_>, string: StringRef<'_>) {
    match string {
        StringRef::Integer(number) => reply.bulk_integer(number),
        StringRef::Bytes(bytes) | StringRef::Raw(bytes) => reply.bulk(bytes),
    }
}
