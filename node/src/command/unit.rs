//! A transaction as one request: `KORUM EXEC slot head key … argument …`.
//!
//! For: writing it where `EXEC` came in, reading it where the partition is; both ends of one form.
//! Not here: queueing (`dispatch::transaction`), running it (`transaction`).
//!
//! ```text
//! head = watched u32 | (era u64 | sequence u64 | swaps u64)*  for each watched key | (arguments u32)*  for each command
//! ```
//! The watched keys follow, then the arguments of all commands, one command after the other, as they came in: so long
//! ones are found in the request's buffer, and nothing is parsed twice.

use bytes::{Buf, BufMut};
use korum_protocol::command::{CommandId, CommandSpec, resolve};
use korum_protocol::id::{Epoch, Position};
use korum_protocol::resp::reply::encode_header;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};
use smallvec::SmallVec;

use super::{LENGTHY_BYTES, LENGTHY_ITEMS, Names};
use crate::store::Source;

/// Arguments before the watched keys.
const PREFIX: usize = 4;
/// Bytes of the head for each watched key.
const WATCHED_BYTES: usize = 24;

/// A key that must not have changed, and since when.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watched {
    /// The key, as it would be stored if each database had the room of its number (`store::database`).
    pub key: SmallVec<[u8; 64]>,
    /// Where its partition stood when it was watched.
    pub since: Position,
    /// How often databases had been swapped by then.
    pub swaps: u64,
}

/// The request of a unit that may write, of the words of its commands.
#[cfg(test)]
pub fn request_of(slot: u16, watched: &[Watched], commands: &[Vec<impl AsRef<[u8]>>]) -> bytes::Bytes {
    let mut request = Rope::new();
    put_front(slot, watched.iter(), commands.iter().map(Vec::len), false, &mut request);
    commands.iter().flatten().for_each(|word| put_word(word.as_ref(), &mut request));
    request.into_bytes()
}

/// Appends all of a unit that stands before its commands, which have so many arguments each.
pub fn put_front<'w>(
    slot: u16,
    watched: impl ExactSizeIterator<Item = &'w Watched> + Clone,
    counts: impl Iterator<Item = usize> + Clone,
    reads_only: bool,
    out: &mut Rope,
) {
    let name: &[u8] = if reads_only { b"EXEC-RO" } else { b"EXEC" };
    put_opening(name, slot, 1 + watched.len() + counts.clone().sum::<usize>(), out);
    let head = out.copied_mut();
    encode_header(b'$', 4 + WATCHED_BYTES * watched.len() + 4 * counts.clone().count(), head);
    head.put_u32(watched.len() as u32);
    for key in watched.clone() {
        head.put_u64(key.since.era.0);
        head.put_u64(key.since.sequence);
        head.put_u64(key.swaps);
    }
    counts.for_each(|count| head.put_u32(count as u32));
    head.put_slice(b"\r\n");
    watched.for_each(|watched| put_word(&watched.key, out));
}

/// Appends the request that asks for the position from which on these keys are watched: `KORUM WATCH slot key …`.
pub fn put_watch<'k>(slot: u16, keys: impl ExactSizeIterator<Item = &'k [u8]>, out: &mut Rope) {
    put_opening(b"WATCH", slot, keys.len(), out);
    keys.for_each(|key| put_word(key, out));
}

/// Appends the request `KORUM name slot head … tail …`, whose last arguments are a client's, and may be parts of `source`.
pub fn put_request(name: &str, slot: u16, head: &[&[u8]], tail: Args<'_>, source: &Source, out: &mut Rope) {
    put_opening(name.as_bytes(), slot, head.len() + tail.len(), out);
    put_bulks(head.iter().copied(), source, out);
    put_args(tail, source, out);
}

/// Appends `KORUM name slot`, of a request with so many `more` arguments.
fn put_opening(name: &[u8], slot: u16, more: usize, out: &mut Rope) {
    encode_header(b'*', 3 + more, out.copied_mut());
    out.extend_from_slice(b"$5\r\nKORUM\r\n");
    put_word(name, out);
    put_word(itoa::Buffer::new().format(slot).as_bytes(), out);
}

/// Appends a copy of an argument, as a bulk string.
pub fn put_word(word: &[u8], out: &mut Rope) {
    ReplyWriter::holding(out, ProtocolVersion::Resp2).bulk(word);
}

/// Appends arguments of one request as bulk strings. Long ones, and megabytes of short ones, are held where `source` has them;
/// among very many, a long one is not looked for.
pub fn put_args(args: Args<'_>, source: &Source, out: &mut Rope) {
    let as_they_stand = || {
        let (first, last) = (args.get(0)?, args.get(args.len() - 1)?);
        let start = memchr::memrchr(b'$', &source.buffer()[..source.position(first)?])?;
        let bulks = source.buffer().get(start..source.position(last)? + last.len() + 2)?;
        let needs_none_held =
            || args.len() >= LENGTHY_ITEMS || args.iter().all(|word| word.len() < HELD_BYTES_MIN);
        let is_much = bulks.len() >= LENGTHY_BYTES && needs_none_held();
        is_much.then(|| source.lend(bulks))
    };
    match as_they_stand() {
        Some(bulks) => out.push(bulks),
        None => put_bulks(args.iter(), source, out),
    }
}

/// Appends arguments as bulk strings; long ones that `source` has for keeping are held.
fn put_bulks<'w>(words: impl Iterator<Item = &'w [u8]>, source: &Source, out: &mut Rope) {
    for word in words {
        encode_header(b'$', word.len(), out.copied_mut());
        match source.kept(word) {
            Some(long) => out.push(long),
            None => out.extend_from_slice(word),
        }
        out.extend_from_slice(b"\r\n");
    }
}

/// A unit that was read.
#[derive(Clone, Copy)]
pub struct Unit<'a> {
    args: Args<'a>,
    watched: usize,
    /// Positions of the watched keys.
    since: &'a [u8],
    /// Numbers of arguments of the commands.
    counts: &'a [u8],
}

impl<'a> Unit<'a> {
    /// Reads the arguments of `KORUM EXEC`; `None` if they do not fit each other.
    #[must_use]
    pub fn read(args: Args<'a>) -> Option<Self> {
        let mut head = args.get(3)?;
        let watched = head.try_get_u32().ok()? as usize;
        let (since, counts) = head.split_at_checked(watched.checked_mul(WATCHED_BYTES)?)?;
        let unit = Self { args, watched, since, counts };
        let arguments: usize = unit.counts().sum();
        let fits = counts.len().is_multiple_of(4) && PREFIX + watched + arguments == args.len();
        (fits && unit.counts().all(|count| count > 0)).then_some(unit)
    }

    fn counts(&self) -> impl ExactSizeIterator<Item = usize> + use<'a> {
        self.counts.chunks_exact(4).map(|mut count| count.get_u32() as usize)
    }

    /// Looks at each command that is known, with what its keys will mean; before the first they mean `names`.
    pub fn foresee(&self, names: &Names, mut look: impl FnMut(&'static CommandSpec, &Args<'_>, &Names)) {
        let mut database = names.database();
        for args in self.commands() {
            let Ok(spec) = resolve(&args) else { continue };
            match spec.id {
                CommandId::Select => database = names.select(&args[1]).unwrap_or(database),
                CommandId::KorumExec | CommandId::KorumExecRo => {}
                _ => look(spec, &args, &names.with(database)),
            }
        }
    }

    /// Number of commands.
    #[must_use]
    pub fn count(&self) -> usize {
        self.counts.len() / 4
    }

    /// The watched keys, each with the position since which it is watched, and the number of swaps until then.
    pub fn watched(&self) -> impl Iterator<Item = (&'a [u8], Position, u64)> + use<'a> {
        let keys = self.args.part(PREFIX, PREFIX + self.watched);
        self.since.chunks_exact(WATCHED_BYTES).enumerate().filter_map(move |(at, mut since)| {
            let position = Position { era: Epoch(since.get_u64()), sequence: since.get_u64() };
            Some((keys.get(at)?, position, since.get_u64()))
        })
    }

    /// The commands, in order.
    pub fn commands(&self) -> impl Iterator<Item = Args<'a>> + use<'a> {
        let (args, mut start) = (self.args, PREFIX + self.watched);
        self.counts().map(move |count| {
            let from = start;
            start += count;
            args.part(from, start)
        })
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::resp::decode::encode_request;
    use korum_protocol::resp::request::{Parsed, RequestLimits, RequestParser};
    use proptest::prelude::*;

    use super::*;

    type Words = Vec<Vec<u8>>;

    fn words(args: Args<'_>) -> Words {
        args.iter().map(<[u8]>::to_vec).collect()
    }

    #[test]
    fn megabytes_of_short_arguments_are_handed_on_as_they_came() {
        let (mut came, mut parser) = (bytes::BytesMut::new(), RequestParser::unlimited());
        encode_request(&vec!["$".repeat(5000); 500], &mut came);
        let source = Source::of(came.freeze());
        let tail = parser.whole(source.buffer()).expect("a request").tail(2);
        let (mut held, mut copied) = (Rope::new(), Rope::new());
        put_request("X", 0, &[], tail, &source, &mut held);
        put_request("X", 0, &[], tail, &Source::none(), &mut copied);
        assert!(held.copied().len() < 99 && held.flat() == copied.flat());
    }

    proptest! {
        #[test]
        fn a_unit_reads_back(
            slot in 0..16384_u16,
            watched: Vec<(Vec<u8>, u64, u64, u64)>,
            commands in prop::collection::vec(prop::collection::vec(any::<Vec<u8>>(), 1..5), 0..6),
        ) {
            let watched: Vec<Watched> = watched
                .into_iter()
                .map(|(key, era, sequence, swaps)| {
                    let since = Position { era: Epoch(era), sequence };
                    Watched { key: key.into(), since, swaps }
                })
                .collect();
            let request = request_of(slot, &watched, &commands);
            let mut parser = RequestParser::new(RequestLimits::default());
            prop_assert_eq!(parser.parse(&request), Ok(Parsed::Request { consumed: request.len() }));
            let args = parser.args(&request);
            prop_assert_eq!(args[2].to_vec(), slot.to_string().into_bytes());
            let unit = Unit::read(args).expect("it was just written");
            prop_assert_eq!(unit.count(), commands.len());
            let found: Vec<Words> = unit.commands().map(words).collect();
            prop_assert_eq!(found, commands);
            let found: Vec<Watched> = unit
                .watched()
                .map(|(key, since, swaps)| Watched { key: key.into(), since, swaps })
                .collect();
            prop_assert_eq!(found, watched);
        }

        #[test]
        fn what_does_not_fit_is_refused(head: Vec<u8>, rest in 0..6_usize) {
            let mut buffer = head.clone();
            buffer.extend_from_slice(b"x");
            let mut ranges = vec![0..0, 0..0, 0..0, 0..head.len()];
            ranges.extend(std::iter::repeat_n(head.len()..head.len() + 1, rest));
            if let Some(unit) = Unit::read(Args::new(&buffer, &ranges)) {
                let used: usize = unit.commands().map(|args| args.len()).sum::<usize>() + unit.watched().count();
                prop_assert_eq!(used, rest);
            }
        }
    }
}
