//! Arguments become a request: its slot known, its safety known.
//!
//! For: all that routing and retrying need to know of a command, from the command table; splitting commands whose
//! keys lie in several slots.
//! Not here: sockets, typed methods (`command`), commands that wait (`waiting`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::command::{CommandId, CommandSpec, Flags, ResolveError, key_positions, resolve};
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::Reply;

use crate::args::Args;
use crate::copies::ReadFrom;
use crate::error::Error;
use crate::retry::Failure;
use crate::target::{Route, by_slot};
use crate::waiting::longest_wait;

/// A command that is ready to be sent, as often as needed.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The bytes on the wire.
    pub(crate) bytes: Bytes,
    /// How many replies it has: those of a transaction count one by one.
    pub(crate) count: usize,
    /// Where it may run.
    pub(crate) route: Route,
    /// Executing it twice changes nothing: it only reads.
    pub(crate) repeatable: bool,
    /// The command's name, for messages.
    pub(crate) name: Name,
    /// Who may answer it.
    pub(crate) reads: ReadFrom,
    /// For how long the node may let it wait; then it needs a connection of its own.
    pub(crate) waits: Option<Duration>,
}

/// What a call sends: one request, or one for each slot of its keys.
#[derive(Clone, Debug)]
pub(crate) enum Order {
    One(Request),
    Parts(Box<Parts>),
}

/// A command whose keys lie in several slots.
#[derive(Clone, Debug)]
pub(crate) struct Parts {
    pub(crate) requests: Vec<Request>,
    /// Which keys are in which part.
    places: Vec<Vec<usize>>,
    gather: Gather,
    only_reads: bool,
}

/// How the answers of the parts become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Gather {
    /// The sum of their numbers.
    Sum,
    /// The values, in the order of the keys.
    Values,
    /// All say the same.
    First,
}

impl Gather {
    /// How the answers of a command are joined, if it may be split.
    fn of(id: CommandId) -> Option<Self> {
        match id {
            CommandId::MGet => Some(Self::Values),
            CommandId::MSet => Some(Self::First),
            CommandId::Del | CommandId::Unlink | CommandId::Exists | CommandId::Touch => Some(Self::Sum),
            _ => None,
        }
    }
}

/// A command's name, for messages; without an allocation for the common ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Known(&'static str),
    Other(Arc<str>),
}

impl Name {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Known(name) => name,
            Self::Other(name) => name,
        }
    }

    pub(crate) fn to_arc(&self) -> Arc<str> {
        match self {
            Self::Known(name) => (*name).into(),
            Self::Other(name) => name.clone(),
        }
    }
}

/// Commands that change what a connection is, or ask about it (`WAIT`), and what to use instead. Many callers share
/// each connection, so they cannot go there.
fn instead(name: &str) -> Option<&'static str> {
    Some(match name {
        "subscribe" | "psubscribe" | "ssubscribe" | "unsubscribe" | "punsubscribe" | "sunsubscribe" => {
            "use Client::subscribe"
        }
        "multi" | "exec" | "discard" => "use Client::transaction",
        "unwatch" => "use Client::watch",
        "auth" | "hello" => "use ClientBuilder::credentials",
        "client|tracking" | "client|caching" => "use ClientBuilder::near_cache",
        "readonly" | "readwrite" => "use Client::reading",
        "select" => "use ClientBuilder::database",
        "asking" | "client|reply" | "korum|consistency" | "monitor" | "quit" | "reset" | "wait" => {
            "use a plain Redis client at a node's client port"
        }
        _ => return None,
    })
}

impl Order {
    /// Reads the command table for `args`; the first is the command's name.
    ///
    /// # Errors
    /// [`Error::Request`] when nothing sensible can be sent: no argument at all, keys of several slots in a command
    /// that cannot be split, or a command that changes its connection. Unknown commands and wrong arities are left
    /// to the node.
    pub(crate) fn new(args: Args) -> Result<Self, Error> {
        let view = args.view();
        let Some(first) = view.get(0) else {
            return Err(Error::Request("a command needs at least its name".into()));
        };
        let spec = match resolve(&view) {
            // Nothing is asked, so nothing is sent.
            Err(ResolveError::WrongArity(spec)) if view.len() == 1 && Gather::of(spec.id).is_some() => {
                return Parts::new(spec, &args).map(|parts| Self::Parts(Box::new(parts)));
            }
            other => other.ok(),
        };
        let Some(spec) = spec else {
            // The node knows better, or says what is wrong; its client port finds the key's place.
            let name = String::from_utf8_lossy(first).to_ascii_lowercase();
            refuse_private(&name)?;
            return Ok(Self::One(Request {
                bytes: args.into_request(),
                count: 1,
                route: Route::AnyNode,
                repeatable: false,
                name: Name::Other(name.into()),
                reads: ReadFrom::Primary,
                waits: None,
            }));
        };
        // Keys that cannot be found are an error that the node words.
        let mut keys = key_positions(spec, &view).into_iter().flatten();
        let slot = |position| view.get(position).map_or(0, slot_of);
        let route = match keys.next().map(slot) {
            None => {
                refuse_private(spec.full_name)?;
                Route::AnyNode
            }
            Some(_) if spec.id == CommandId::Watch => {
                return Err(private(spec.full_name, "use Client::watch"));
            }
            Some(first) => {
                if !keys.all(|position| slot(position) == first) {
                    return Parts::new(spec, &args).map(|parts| Self::Parts(Box::new(parts)));
                }
                Route::Slot(first)
            }
        };
        let waits = if spec.flags.contains(Flags::BLOCKING) { longest_wait(spec.id, &view) } else { None };
        Ok(Self::One(Request::known(spec, route, waits, args)))
    }
}

impl Order {
    /// The command's name.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::One(request) => request.name.as_str(),
            Self::Parts(parts) => parts.requests.first().map_or("nothing", |request| request.name.as_str()),
        }
    }

    /// Lets others than the primary answer what only reads.
    pub(crate) fn read_from(&mut self, reads: ReadFrom) {
        let requests = match self {
            Self::One(request) => std::slice::from_mut(request),
            Self::Parts(parts) => &mut parts.requests,
        };
        for request in requests {
            // Only primaries run scripts.
            let is_script = matches!(request.name, Name::Known("eval_ro" | "evalsha_ro" | "fcall_ro"));
            if request.repeatable && request.route != Route::AnyNode && !is_script {
                request.reads = reads;
            }
        }
    }
}

impl Request {
    /// What a failure means for it. A script words its own errors: `TRYAGAIN` from one does not mean that nothing was
    /// executed.
    pub(crate) fn meaning(&self, failure: Failure) -> Failure {
        let is_script = matches!(self.name, Name::Known("eval" | "evalsha" | "fcall"));
        if is_script && failure == Failure::Busy { Failure::Final } else { failure }
    }

    fn known(spec: &'static CommandSpec, route: Route, waits: Option<Duration>, args: Args) -> Self {
        let repeatable = spec.flags.contains(Flags::READONLY);
        Self {
            bytes: args.into_request(),
            count: 1,
            route,
            repeatable,
            name: Name::Known(spec.full_name),
            reads: ReadFrom::Primary,
            waits,
        }
    }
}

fn refuse_private(name: &str) -> Result<(), Error> {
    instead(name).map_or(Ok(()), |instead| Err(private(name, instead)))
}

fn private(name: &str, instead: &str) -> Error {
    Error::Request(format!(
        "{name} changes its connection, and this client shares its connections between callers; {instead}"
    ))
}

impl Parts {
    fn new(spec: &'static CommandSpec, args: &Args) -> Result<Self, Error> {
        let Some(gather) = Gather::of(spec.id) else {
            return Err(Error::Request(format!(
                "CROSSSLOT the keys of {} lie in different slots; give them a common {{hash tag}}",
                spec.full_name
            )));
        };
        let view = args.view();
        let keys: Vec<usize> = key_positions(spec, &view).into_iter().flatten().collect();
        // A key, and the value behind it if there is one.
        let step = usize::from(spec.key_step.unsigned_abs()).max(1);
        let (mut requests, mut places) = (Vec::new(), Vec::new());
        for (slot, positions) in by_slot(keys.iter().map(|&key| slot_of(&view[key]))) {
            let mut part = Args::new().with(&view[0]);
            for key in positions.iter().map(|&position| keys[position]) {
                (key..key + step).filter_map(|position| view.get(position)).for_each(|arg| part.push(arg));
            }
            requests.push(Request::known(spec, Route::Slot(slot), None, part));
            places.push(positions);
        }
        Ok(Self { requests, places, gather, only_reads: spec.flags.contains(Flags::READONLY) })
    }

    /// One answer from those of the parts.
    ///
    /// # Errors
    /// That of a part: an unknown outcome before any other, since a caller must hear of it first.
    pub(crate) fn gather(self, answers: Vec<Result<Reply, Error>>) -> Result<Reply, Error> {
        if let Some(Err(unknown)) =
            answers.iter().find(|answer| matches!(answer, Err(error) if error.is_unknown_outcome()))
        {
            return Err(unknown.clone());
        }
        if !self.only_reads && answers.iter().any(Result::is_ok) {
            // What is not done of the whole is; whoever repeats it repeats the rest too.
            for answer in &answers {
                if let Err(Error::Unavailable { command, last, .. }) = answer {
                    return Err(Error::UnknownOutcome { command: command.clone(), last: last.clone() });
                }
            }
        }
        let answers = answers.into_iter().collect::<Result<Vec<Reply>, Error>>()?;
        Ok(match self.gather {
            Gather::First => answers.into_iter().next().unwrap_or(Reply::Null),
            Gather::Sum => Reply::Integer(answers.iter().filter_map(Reply::as_integer).sum()),
            Gather::Values => {
                let mut values = vec![Reply::Null; self.places.iter().map(Vec::len).sum()];
                for (places, answer) in self.places.iter().zip(answers) {
                    let Reply::Array(part) = answer else { return Ok(answer) };
                    places.iter().zip(part).for_each(|(&place, value)| values[place] = value);
                }
                Reply::Array(values)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn one(args: &[&str]) -> Request {
        match Order::new(Args::new().with(args)) {
            Ok(Order::One(request)) => request,
            other => panic!("{args:?}: {other:?}"),
        }
    }

    #[test]
    fn a_command_with_a_key_goes_to_its_slot() {
        let request = one(&["get", "foo"]);
        assert_eq!(request.route, Route::Slot(slot_of(b"foo")));
        assert!(request.repeatable);
        assert_eq!(&request.bytes[..], b"*2\r\n$3\r\nget\r\n$3\r\nfoo\r\n");
        assert!(!one(&["SET", "foo", "1"]).repeatable);
        assert_eq!(one(&["XGROUP", "CREATE", "foo", "g", "$"]).route, Route::Slot(slot_of(b"foo")));
    }

    #[test]
    fn a_command_without_a_key_or_a_new_one_goes_anywhere() {
        assert_eq!(one(&["PING"]).route, Route::AnyNode);
        let request = one(&["NOSUCH", "x"]);
        assert_eq!((request.route, request.repeatable), (Route::AnyNode, false));
        assert_eq!(request.name.as_str(), "nosuch");
        assert_eq!(one(&["GET"]).route, Route::AnyNode, "the node words the wrong arity");
    }

    #[test]
    fn what_a_shared_connection_cannot_carry_is_refused_with_a_way_out() {
        for args in [
            &["SUBSCRIBE", "c"][..],
            &["multi"],
            &["SELECT", "1"],
            &["client", "reply", "off"],
            &["AUTH", "x"],
            &["WAIT", "1", "0"],
            &["WATCH", "k"],
            &["READONLY"],
            &["KORUM", "CONSISTENCY", "async"],
            &[],
        ] {
            assert!(matches!(Order::new(Args::new().with(args)), Err(Error::Request(_))), "{args:?}");
        }
        assert_eq!(one(&["CLIENT", "ID"]).route, Route::AnyNode);
    }

    #[test]
    fn commands_that_wait_are_known() {
        assert_eq!(one(&["BLPOP", "q", "1.5"]).waits, Some(Duration::from_millis(1500)));
        assert_eq!(one(&["XREAD", "STREAMS", "s", "0"]).waits, None);
        assert_eq!(one(&["XREAD", "STREAMS", "block", "0"]).waits, None);
        assert_eq!(one(&["XREAD", "BLOCK", "5", "STREAMS", "s", "0"]).waits, Some(Duration::from_millis(5)));
    }

    #[test]
    fn keys_of_several_slots_are_split_and_gathered() {
        let Ok(Order::Parts(parts)) = Order::new(Args::new().with(["MGET", "a", "b", "{a}c"])) else {
            panic!("one slot")
        };
        assert_eq!(&parts.requests[0].bytes[..], b"*3\r\n$4\r\nMGET\r\n$1\r\na\r\n$4\r\n{a}c\r\n");
        let of = |numbers: &[i64]| Ok(Reply::Array(numbers.iter().copied().map(Reply::Integer).collect()));
        assert_eq!(parts.gather(vec![of(&[1, 3]), of(&[2])]), of(&[1, 2, 3]));
        let Ok(Order::Parts(nothing)) = Order::new(Args::new().with("DEL")) else { panic!("sent") };
        assert!(nothing.requests.is_empty());
        assert_eq!(nothing.gather(Vec::new()), Ok(Reply::Integer(0)));
        assert!(matches!(Order::new(Args::new().with(["RENAME", "a", "b"])), Err(Error::Request(_))));
        one(&["MSET", "{t}a", "1", "{t}b", "2"]);
    }

    proptest! {
        #[test]
        fn no_arguments_can_break_it(args in prop::collection::vec("[A-Za-z0-9 *$|]{0,9}", 0..6)) {
            let _ = Order::new(Args::new().with(&args));
        }
    }
}
