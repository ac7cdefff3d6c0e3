//! Requests of the input buffer that were parsed before their turn.
//!
//! For: bringing what the next requests will touch nearer while the first of them run: a key that nobody has touched
//! lately is several memory accesses away, one after the other, and those of several requests can be under way at once.
//! Not here: the parser (`korum_protocol::resp::request`), what is touched (`store::row`).
//!
//! Only short requests are parsed ahead. A long or inline one ends the row, and its arguments stay in the parser.

use std::ops::Range;

use korum_protocol::command::{CommandId, CommandSpec, Flags, resolve};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::request::{Parsed, RequestParser};
use korum_protocol::resp::{Args, RequestError, Short};
use smallvec::SmallVec;

use crate::dispatch::plain::is_plain;
use crate::dispatch::short::{Requests, fetch_route};
use crate::dispatch::split::KEYS_AHEAD_MAX;
use crate::node::Node;
use crate::store::HashPosition;
use crate::store::allocator::SHORT_BYTES_MAX;
use crate::store::row::{AT_ONCE, ROW_BYTES};

/// Longest request that is parsed ahead, bytes: of longer ones a read brings no row.
const SHORT_BYTES: usize = 16 << 10;
/// Most arguments of one.
const SHORT_ARGUMENTS: usize = 64;
/// Fewer requests than these are not worth a look at what they will touch.
pub(super) const WORTH_IT: usize = 4;

// A row of the longest strings is worth it.
const _: () = assert!(ROW_BYTES > (WORTH_IT - 1) * SHORT_BYTES_MAX);

/// Makes `requests` the short ones that stand at `start`, at most so many: a row that is worth it, or all that has come.
/// None if it is neither. (Returning them would copy the room of a whole row.)
pub(super) fn short_requests<'a>(input: &'a [u8], start: usize, most: usize, requests: &mut Requests<'a>) {
    let mut at = start;
    requests.clear();
    while requests.len() < most.min(AT_ONCE)
        && at - start < ROW_BYTES
        && let Some(request) = Short::read(&input[at..])
        && request.consumed <= SHORT_BYTES_MAX
    {
        requests.push((at..at + request.consumed, request));
        at += request.consumed;
    }
    if requests.len() < WORTH_IT && at < input.len() {
        requests.clear();
    }
}

/// What stands next in the input buffer.
pub(super) enum Next {
    /// A request of so many bytes, and which command it is, if it is one.
    Request {
        /// Bytes.
        consumed: usize,
        /// With the right number of arguments.
        spec: Option<&'static CommandSpec>,
        /// The slot of its key, if it is plain (`dispatch::plain`).
        slot: Option<u16>,
    },
    /// So many bytes of nothing.
    Empty {
        /// Bytes.
        consumed: usize,
    },
    /// The beginning of a request, or nothing.
    Incomplete,
    /// Bytes that are no request.
    Invalid(RequestError),
}

/// One request that was parsed.
struct Head {
    /// Where it starts, from where the row starts.
    start: usize,
    consumed: usize,
    /// Its arguments, in `words`; `None`: the parser has them.
    words: Option<Range<usize>>,
    /// Of those together.
    bytes: usize,
    spec: Option<&'static CommandSpec>,
    slot: Option<u16>,
}

/// A row of requests that were parsed, and what ended it.
#[derive(Default)]
pub(super) struct Ahead {
    heads: Vec<Head>,
    words: Vec<Range<usize>>,
    /// The next to be run.
    at: usize,
    /// What stands behind them.
    end: Option<Next>,
}

impl Ahead {
    /// Everything that was parsed was taken.
    pub(super) fn is_empty(&self) -> bool {
        self.at == self.heads.len() && self.end.is_none()
    }

    /// Parses the next row.
    pub(super) fn parse(&mut self, parser: &mut RequestParser, input: &[u8]) {
        self.clear();
        let mut start = 0;
        while self.heads.len() < AT_ONCE {
            let consumed = match parser.parse(&input[start..]) {
                Ok(Parsed::Request { consumed }) => consumed,
                Ok(Parsed::Empty { consumed }) => return self.end = Some(Next::Empty { consumed }),
                Ok(Parsed::Incomplete) => return self.end = Some(Next::Incomplete),
                Err(error) => return self.end = Some(Next::Invalid(error)),
            };
            let args = parser.args(&input[start..start + consumed]);
            let is_short = consumed <= SHORT_BYTES && args.len() <= SHORT_ARGUMENTS && !parser.is_inline();
            let words = is_short.then(|| {
                let first = self.words.len();
                self.words.extend_from_slice(args.ranges());
                first..self.words.len()
            });
            let spec = resolve(&args).ok();
            let slot = spec.filter(|spec| is_short && is_plain(spec, args.len())).map(|_| slot_of(&args[1]));
            self.heads.push(Head { start, consumed, words, bytes: args.bytes(), spec, slot });
            start += consumed;
            if !is_short {
                return;
            }
        }
    }

    /// Nothing of the row was taken yet.
    pub(super) fn is_fresh(&self) -> bool {
        self.at == 0 && !self.heads.is_empty()
    }

    /// Adds where the first keys of the requests stand that this node serves, most likely; their routes and partitions are
    /// asked for meanwhile. `input` is what was parsed. True if one of them may be written.
    pub(super) fn name_keys(
        &self,
        input: &[u8],
        database: u8,
        view: &View,
        node: &Node,
        places: &mut impl Extend<(PartitionId, HashPosition)>,
    ) -> bool {
        let (store, mut are_written) = (node.store(), false);
        for head in &self.heads {
            let (Some(spec), Some(words)) = (head.spec, head.words.clone()) else { continue };
            let is_written = !spec.flags.contains(Flags::READONLY);
            for key in self.words[words.clone()].get(likely_keys(spec, words.len())).unwrap_or_default() {
                let key = &input[head.start + key.start..head.start + key.end];
                let partition = view.partition_of_slot(head.slot.unwrap_or_else(|| slot_of(key)));
                fetch_route(view, partition);
                if store.is_served(partition) {
                    store.fetch_for_any(partition, is_written);
                    places.extend([(partition, store.presumed_position(database, key))]);
                    are_written |= is_written;
                }
            }
        }
        are_written
    }

    /// So many requests that it is worth while to bring nearer what they will touch.
    pub(super) fn is_row(&self) -> bool {
        self.heads.len() >= WORTH_IT
    }

    /// Brings what a row's keys lead to nearer. `input` is what was parsed.
    pub(super) fn warm(&self, input: &[u8], database: u8, view: &View, node: &Node) {
        if !self.is_row() {
            return;
        }
        let mut wanted = SmallVec::<[_; KEYS_AHEAD_MAX * AT_ONCE]>::new();
        let are_written = self.name_keys(input, database, view, node, &mut wanted);
        node.store().warm(&wanted, are_written);
    }

    /// Takes what is next. Not to be called when there is nothing.
    pub(super) fn next(&mut self) -> Next {
        match self.heads.get(self.at) {
            Some(head) => {
                self.at += 1;
                Next::Request { consumed: head.consumed, spec: head.spec, slot: head.slot }
            }
            None => self.end.take().unwrap_or(Next::Incomplete),
        }
    }

    /// The arguments of the request that was taken last, which stands in `request`.
    pub(super) fn args<'a>(&'a self, parser: &'a RequestParser, request: &'a [u8]) -> Args<'a> {
        match self.heads[..self.at].last() {
            Some(Head { words: Some(words), bytes, .. }) => {
                Args::new(request, &self.words[words.clone()]).of_bytes(*bytes)
            }
            _ => parser.args(request),
        }
    }

    /// Forgets what was not taken; it is parsed anew.
    pub(super) fn forget(&mut self, parser: &mut RequestParser) {
        if !self.is_empty() {
            parser.restart();
        }
        self.clear();
    }

    fn clear(&mut self) {
        self.heads.clear();
        self.words.clear();
        (self.at, self.end) = (0, None);
    }
}

/// Where the first keys of such a command most likely stand, of so many arguments.
fn likely_keys(spec: &CommandSpec, arguments: usize) -> Range<usize> {
    use CommandId::*;
    match spec.id {
        Eval | EvalRo | EvalSha | EvalShaRo | FCall | FCallRo => 3..4,
        KorumEval | KorumEvalRo => 6..7,
        KorumFCall | KorumFCallRo | KorumExec | KorumExecRo => 5..6,
        Del | Unlink | Exists | Touch | MGet if arguments <= 1 + KEYS_AHEAD_MAX => 1..arguments,
        _ if spec.first_key == 1 && spec.flags.intersects(Flags::READONLY.union(Flags::WRITE)) => 1..2,
        _ => 0..0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is taken of the bytes, one after the other, with its first argument.
    fn taken(input: &[u8], forget_after: usize) -> Vec<String> {
        let (mut ahead, mut parser, mut start, mut taken) =
            (Ahead::default(), RequestParser::default(), 0, Vec::new());
        loop {
            if ahead.is_empty() {
                ahead.parse(&mut parser, &input[start..]);
            }
            match ahead.next() {
                Next::Request { consumed, spec, .. } => {
                    let args = ahead.args(&parser, &input[start..start + consumed]);
                    let last = String::from_utf8_lossy(&args[args.len() - 1]).into_owned();
                    taken.push(format!("{}:{}", spec.map_or("?", |spec| spec.full_name), last.len()));
                    start += consumed;
                }
                Next::Empty { consumed } => start += consumed,
                Next::Incomplete => return taken,
                Next::Invalid(_) => {
                    taken.push("invalid".into());
                    return taken;
                }
            }
            if taken.len() % forget_after == 0 {
                ahead.forget(&mut parser);
            }
        }
    }

    #[test]
    fn a_short_row_ends_before_another_command_and_is_none_if_it_is_not_worth_it() {
        let (get, set) = ("*2\r\n$3\r\nGET\r\n$1\r\na\r\n", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n");
        let count = |reads: usize, between: &str| {
            let input = [get.repeat(reads), between.into(), get.repeat(8)].concat();
            let mut requests = Requests::new();
            short_requests(input.as_bytes(), 0, AT_ONCE, &mut requests);
            requests.len()
        };
        assert_eq!([count(0, set), count(5, set)], [9, 14]);
        assert_eq!([0, WORTH_IT - 1, 5].map(|reads| count(reads, "PING\r\n")), [0, 0, 5]);
    }

    #[test]
    fn a_short_row_has_no_value_that_may_have_to_wait_and_few_that_are_nearly_so_long() {
        let count = |length: usize| {
            let set = format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n${length}\r\n{}\r\n", "x".repeat(length));
            let (input, mut requests) = (set.repeat(AT_ONCE), Requests::new());
            short_requests(input.as_bytes(), 0, AT_ONCE, &mut requests);
            requests.len()
        };
        assert_eq!([2000, 4000, 7000, SHORT_BYTES_MAX].map(count), [AT_ONCE, 9, 5, 0]);
    }

    #[test]
    fn requests_are_taken_in_order_however_often_the_rest_is_forgotten() {
        let mut input = Vec::new();
        for at in 0..40 {
            let request = match at % 5 {
                0 => "*2\r\n$3\r\nGET\r\n$1\r\na\r\n".into(),
                1 => "set  key 12345\r\n".into(),
                2 => format!("*3\r\n$3\r\nset\r\n$1\r\na\r\n$20000\r\n{}\r\n", "x".repeat(20_000)),
                3 => "\r\n*0\r\n".into(),
                _ => "*1\r\n$4\r\nnone\r\n".to_owned(),
            };
            input.extend_from_slice(request.as_bytes());
        }
        let expected: Vec<_> = (0..8).flat_map(|_| ["get:1", "set:5", "set:20000", "?:4"]).collect();
        for forget_after in 1..20 {
            assert_eq!(taken(&input, forget_after), expected, "{forget_after}");
            let mut broken = input.clone();
            broken.extend_from_slice(b"*1\r\nx");
            assert_eq!(taken(&broken, forget_after).last().map(String::as_str), Some("invalid"));
            broken.truncate(input.len() + 3);
            assert_eq!(taken(&broken, forget_after), expected);
        }
    }
}
