//! May this request be run?
//!
//! For: the verdict of a user's rules on a command and its arguments, and the words for a denial.
//! Not here: who asks; commands that nobody may run.

use smallvec::SmallVec;

use super::patterns::Access;
use super::rules::Rules;
use super::selector::Selector;
use crate::command::keys::keys_with_flags;
use crate::command::{CommandId, CommandSpec, Flags, KeyFlags, KeyForm, KeySpec, key_positions};
use crate::resp::{Args, Short};

/// What is forbidden; of several selectors, what the one says that comes nearest to allowing the request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Denial {
    /// The command.
    Command,
    /// The key at this argument.
    Key(usize),
    /// The channel at this argument.
    Channel(usize),
}

impl Denial {
    /// What `ACL LOG` calls the reason.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Key(_) => "key",
            Self::Channel(_) => "channel",
        }
    }

    /// The command, key or channel that is forbidden.
    #[must_use]
    pub fn object<'a>(self, spec: &'a CommandSpec, args: &Args<'a>) -> &'a [u8] {
        match self {
            Self::Command => spec.full_name.as_bytes(),
            Self::Key(at) | Self::Channel(at) => args.get(at).unwrap_or_default(),
        }
    }

    /// The denial in the words of Redis 7.2, without its code. `names_it`: with the key or the channel.
    #[must_use]
    pub fn text(self, user: &str, spec: &CommandSpec, args: &Args<'_>, names_it: bool) -> Vec<u8> {
        let (start, end): (_, &[u8]) = match self {
            Self::Command => (format!("User {user} has no permissions to run the '"), b"' command"),
            Self::Key(_) if !names_it => return b"No permissions to access a key".to_vec(),
            Self::Channel(_) if !names_it => return b"No permissions to access a channel".to_vec(),
            Self::Key(_) => (format!("User {user} has no permissions to access the '"), b"' key"),
            Self::Channel(_) => (format!("User {user} has no permissions to access the '"), b"' channel"),
        };
        [start.as_bytes(), self.object(spec, args), end].concat()
    }
}

impl Rules {
    /// Whether they allow a request. One with too few arguments is asked about as far as they go.
    ///
    /// # Errors
    /// With what is forbidden.
    pub fn check(&self, spec: &CommandSpec, args: &Args<'_>) -> Result<(), Denial> {
        if self.allow_everything() {
            return Ok(());
        }
        // The usual user lacks some commands, and no key.
        if self.root.keys.are_all() && self.root.check(spec, args, &[]).is_ok() {
            return Ok(());
        }
        if has_one_key(spec) && args.len() > 1 && self.root.check(spec, args, &[(1, Access::FULL)]).is_ok() {
            return Ok(());
        }
        let keys = keys(spec, args);
        let mut denial = Denial::Command;
        for selector in std::iter::once(&self.root).chain(&self.selectors) {
            match selector.check(spec, args, &keys) {
                Ok(()) => return Ok(()),
                Err(other) => denial = denial.max(other),
            }
        }
        Err(denial)
    }

    /// Would [`Self::check`] allow this request?
    #[must_use]
    pub fn allow_short(&self, request: &Short<'_>) -> bool {
        let writes = request.writes();
        let access = Access { reads: !writes && request.command != CommandId::Exists, writes };
        std::iter::once(&self.root).chain(&self.selectors).any(|selector| {
            selector.commands.allow(request.command, Some(request.key))
                && selector.keys.allow(request.key, access)
        })
    }

    /// Is the command allowed with any keys at all? For a request of which only the name has come.
    #[must_use]
    pub fn allow_command(&self, spec: &CommandSpec) -> bool {
        std::iter::once(&self.root)
            .chain(&self.selectors)
            .any(|selector| selector.commands.allow(spec.id, None))
    }
}

impl Selector {
    fn check(&self, spec: &CommandSpec, args: &Args<'_>, keys: &[(usize, Access)]) -> Result<(), Denial> {
        // Everybody may say who they are, and leave.
        let is_for_all = spec.flags.contains(Flags::NO_AUTH);
        if !is_for_all && !self.commands.allow(spec.id, args.get(1)) {
            return Err(Denial::Command);
        }
        if let Some((at, _)) = keys.iter().find(|(at, access)| !self.keys.allow(&args[*at], *access)) {
            return Err(Denial::Key(*at));
        }
        if let Some(at) = others_of_sort(spec, args).filter(|_| !self.keys.allow_reading_all()) {
            return Err(Denial::Key(at));
        }
        let Some((mut channels, is_pattern)) = channels(spec, args) else { return Ok(()) };
        match channels.find(|&at| !self.channels.allow(&args[at], is_pattern)) {
            Some(at) => Err(Denial::Channel(at)),
            None => Ok(()),
        }
    }
}

/// Is its first argument a key, and no other, whatever they are?
fn has_one_key(spec: &CommandSpec) -> bool {
    matches!(spec.keys, [KeySpec { form: KeyForm::Range, first: 1, last: 0, .. }]) && spec.find_keys.is_none()
}

/// The keys of a request and what happens to each. Where the specifications do not name one that the command is routed
/// by, anything may happen to it. None where they cannot be found: such a command runs on no keys.
fn keys(spec: &CommandSpec, args: &Args<'_>) -> SmallVec<[(usize, Access); 4]> {
    if spec.flags.contains(Flags::PUBSUB) {
        return SmallVec::new();
    }
    let known = keys_with_flags(spec, args).unwrap_or_default();
    let known = known.into_iter().filter(|(_, flags)| !flags.contains(KeyFlags::NOT_KEY));
    let mut keys: SmallVec<_> = known.map(|(at, flags)| (at, Access::of(flags))).collect();
    let mut named: SmallVec<[usize; 8]> = keys.iter().map(|(at, _)| *at).collect();
    named.sort_unstable();
    let routed = key_positions(spec, args).into_iter().flatten();
    keys.extend(routed.filter(|at| named.binary_search(at).is_err()).map(|at| (at, Access::FULL)));
    keys.retain(|(at, _)| *at < args.len());
    keys
}

/// `SORT … BY pattern` and `GET pattern` read keys that no argument names: where such a pattern stands.
fn others_of_sort(spec: &CommandSpec, args: &Args<'_>) -> Option<usize> {
    if !matches!(spec.id, CommandId::Sort | CommandId::SortRo) {
        return None;
    }
    (3..args.len()).find(|&at| {
        let is_behind = |word: &[u8]| args[at - 1].eq_ignore_ascii_case(word);
        (is_behind(b"by") || is_behind(b"get")) && args[at].contains(&b'*')
    })
}

/// Where the channels of a request stand, and whether they are patterns. Scripts ask about commands without arguments.
fn channels(spec: &CommandSpec, args: &Args<'_>) -> Option<(std::ops::Range<usize>, bool)> {
    match spec.id {
        CommandId::Publish | CommandId::SPublish => Some((1..args.len().min(2), false)),
        CommandId::Subscribe | CommandId::SSubscribe => Some((1..args.len(), false)),
        CommandId::PSubscribe => Some((1..args.len(), true)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;
    use proptest::sample::{select, subsequence};

    use super::*;
    use crate::command::resolve;
    use crate::command::table::all;
    use crate::resp::{RequestParser, encode_request};

    #[test]
    fn who_is_said_to_have_one_key_has_no_other() {
        let (mut bytes, mut parser) = (BytesMut::new(), RequestParser::default());
        encode_request(&["name", "1", "2", "store", "3", "streams", "4", "5"], &mut bytes);
        let args = parser.whole(&bytes).unwrap();
        let with_one: Vec<_> = all().filter(|spec| has_one_key(spec)).collect();
        assert!(with_one.len() > 100);
        for spec in with_one {
            assert!(keys(spec, &args).iter().all(|(at, _)| *at == 1), "{}", spec.full_name);
        }
    }

    proptest! {
        #[test]
        fn short_requests_are_allowed_as_any_others(
            words in subsequence(vec!["%R~a*", "%W~*b", "~c", "+@read", "+set|ab", "+setex", "+psetex", "-mget", "+del", "+unlink", "+mset", "(~* +set)", "(%R~b +get)"], 0..11),
            line in select(vec!["GET k", "MGET k", "SET k get", "SET k v EX 5", "SETEX k 5 v", "PSETEX k 5 v", "DEL k", "UNLINK k", "EXISTS k", "MSET k v"]),
            key in select(vec!["a", "ab", "b", "c", "d"]),
        ) {
            let (mut rules, mut bytes, mut parser) = (Rules::default(), BytesMut::new(), RequestParser::default());
            words.iter().for_each(|word| rules.change(word).unwrap());
            encode_request(&line.replace('k', key).split(' ').collect::<Vec<_>>(), &mut bytes);
            let args = parser.whole(&bytes).unwrap();
            let is_allowed = rules.check(resolve(&args).unwrap(), &args).is_ok();
            prop_assert_eq!(rules.allow_short(&Short::read(&bytes).unwrap()), is_allowed);
        }
    }
}
