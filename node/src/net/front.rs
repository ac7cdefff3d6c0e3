//! What the first bytes of a long request tell: whether it writes, and what it will take while it runs.
//!
//! For: deciding that before it is whole, or without a walk through a million arguments. Pure.
//! Not here: waiting for the room, or refusing (`inflow`, `store::limit::scratch`).

use korum_protocol::command::table::lookup_in;
use korum_protocol::command::{CommandId, CommandSpec, Flags, lookup};
use korum_protocol::resp::integer;
use korum_protocol::rope::HELD_BYTES_MIN;

use crate::command::kept_places;
use crate::dispatch::slices::ARGUMENTS_MAX;
use crate::store::Source;

/// Bytes in which any header ends.
const HEADER_BYTES_MAX: usize = 16;
/// A value that the store keeps as it came is among so many first arguments: `ZADD key XX GT CH INCR score member`.
const VALUE_PLACES: usize = 8;
/// A string that is not kept as it came is copied so often: into the store, and into its effect.
const COPIES: usize = 2;
/// A name is copied so often more, since no effect or frame holds it.
const NAME_COPIES: usize = 2;
/// What each argument takes beside its bytes: where it stands in the request, and as an item of a collection.
const ARGUMENT_BYTES: usize = 32;

/// A request for which room will be made.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub spec: &'static CommandSpec,
    arguments: usize,
    /// Of the first few arguments, bytes.
    longest: usize,
    /// What that one is.
    role: Role,
}

/// What a string of a request is to its command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// A value that the store keeps as it came.
    Kept,
    /// The name of a key, a field, a group or a consumer.
    Name,
    Other,
}

impl Role {
    /// Of the argument at a place.
    fn of(spec: &CommandSpec, place: usize) -> Self {
        use CommandId::*;
        match (kept_places(spec.id), spec.id) {
            (Some((first, step)), _) if place >= first && (place - first).is_multiple_of(step) => Self::Kept,
            (Some(_), _) | (_, HIncrBy | HIncrByFloat | XGroupCreate | XGroupCreateConsumer) => Self::Name,
            _ if place == 1 && spec.first_key == 1 => Self::Name,
            _ => Self::Other,
        }
    }
}

impl Write {
    /// The request that begins so, if it is one.
    pub fn named(mut front: &[u8]) -> Option<Self> {
        let arguments = take_header(&mut front)?;
        let mut strings = std::iter::from_fn(|| {
            let length = take_header(&mut front)?;
            let string = front.get(..length);
            front = front.get(length.saturating_add(2)..).unwrap_or_default();
            Some((length, string))
        });
        let mut spec = lookup(strings.next()?.1?)?;
        if !spec.subcommands.is_empty() {
            spec = lookup_in(spec, strings.next()?.1?)?;
        }
        let (longest, place) = strings.map(|(length, _)| length).zip(1..VALUE_PLACES).max()?;
        let adds = spec.flags.contains(Flags::WRITE) && spec.flags.contains(Flags::DENYOOM);
        (adds || copies_of_unit(spec.id).is_some()).then_some(Self {
            spec,
            arguments,
            longest,
            role: Role::of(spec, place),
        })
    }

    /// Will the store keep the buffer of the request, which has so many bytes, as its value?
    pub fn keeps_buffer(self, bytes: usize) -> bool {
        self.role == Role::Kept && Source::shares(self.longest, bytes)
    }

    /// Bytes that it takes while it runs, beside the request, which has so many.
    pub fn scratch(self, bytes: usize) -> usize {
        if self.keeps_buffer(bytes) {
            return 0;
        }
        // The frame of an effect holds long strings, and copies short ones.
        let framed = usize::from(bytes < HELD_BYTES_MIN * self.arguments);
        let name = if self.role == Role::Name { NAME_COPIES * self.longest } else { 0 };
        (copies_of_unit(self.spec.id).unwrap_or(COPIES) + framed) * bytes
            + name
            + ARGUMENT_BYTES * self.arguments
    }

    /// The same on a node that only passes it on, as a whole or in parts.
    pub fn scratch_of_passing(self, bytes: usize) -> usize {
        let is_as_it_came = Source::shares(self.longest, bytes) && copies_of_unit(self.spec.id).is_none();
        if is_as_it_came { 0 } else { COPIES * bytes }
    }

    /// It may be run in slices, each of which takes little.
    pub fn may_be_sliced(self) -> bool {
        self.spec.flags.contains(Flags::SPLIT) && self.arguments > ARGUMENTS_MAX
    }

    /// Is it run though there is no room for its scratch? It may only delete, which a full node has to allow. A script
    /// would copy its arguments all the same, so it has to be within a `budget`; both figures are bytes.
    pub fn runs_when_full(self, bytes: usize, budget: usize) -> bool {
        self.spec.id == CommandId::KorumExec || copies_of_unit(self.spec.id).is_some() && bytes <= budget
    }
}

/// Bytes that a transaction of so many takes while it runs, beside its queue: it is also joined to one request.
pub(super) fn scratch_of_transaction(bytes: usize) -> usize {
    (COPIES + 1) * bytes
}

/// How often a script's or a transaction's arguments are copied: into the request to their partition, unless they came
/// as that; into Lua and out of it; into the store and the effect, of which a long string needs neither after Lua.
fn copies_of_unit(id: CommandId) -> Option<usize> {
    match id {
        CommandId::KorumExec => Some(COPIES),
        CommandId::KorumEval | CommandId::KorumFCall => Some(COPIES + 1),
        CommandId::Eval | CommandId::EvalSha | CommandId::FCall => Some(COPIES + 2),
        _ => None,
    }
}

/// The number in `*12\r\n` or `$12\r\n`. The parser has checked the rest, or will.
fn take_header(front: &mut &[u8]) -> Option<usize> {
    let end = front.iter().take(HEADER_BYTES_MAX).position(|&byte| byte == b'\r')?;
    let number = integer(front.get(1..end)?)?;
    *front = front.get(end + 2..)?;
    u32::try_from(number).ok().map(|number| number as usize)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use korum_protocol::resp::encode_request;
    use proptest::prelude::*;

    use super::*;

    const LONG: usize = 1 << 20;

    /// How many times its length a request takes beside itself; `V` is a long value.
    fn copies(words: &str) -> Option<usize> {
        let (mut request, value) = (BytesMut::new(), vec![b'\r'; LONG]);
        let words: Vec<_> =
            words.split(' ').map(|word| if word == "V" { &value[..] } else { word.as_bytes() }).collect();
        encode_request(&words, &mut request);
        Write::named(&request[..200]).map(|write| write.scratch(request.len()) / request.len())
    }

    #[test]
    fn a_value_that_is_kept_as_it_came_takes_no_more() {
        assert_eq!(["set k V EX 9", "HSET k f V", "LINSERT k AFTER p V"].map(copies), [Some(0); 3]);
        assert_eq!(["SADD k V", "ZADD k XX GT CH INCR 1 V"].map(copies), [Some(0); 2]);
        assert_eq!(["XADD k * f V", "MSET k V l V", "KORUM EXEC 0 w V"].map(copies), [Some(2); 3]);
        assert_eq!(["HSET k V 1", "SET V 1", "INCR V", "XGROUP CREATE k V 0"].map(copies), [Some(4); 4]);
        assert_eq!(["KORUM EVAL 0 d s 1 k V", "EVAL s 1 k V"].map(copies), [Some(3), Some(4)]);
        assert_eq!(["GET V", "SREM k V", "EVAL_RO s 1 k V", "KORUM V", "V"].map(copies), [None; 5]);
    }

    proptest! {
        #[test]
        fn no_front_panics(tail in "[$0-9\r\n-]{0,40}", arguments: i64) {
            let front = format!("*{arguments}\r\n$3\r\nSET\r\n{tail}");
            Write::named(front.as_bytes()).map(|write| write.scratch(LONG));
        }
    }
}
