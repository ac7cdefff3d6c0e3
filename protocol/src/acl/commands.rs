//! Which commands may be run?
//!
//! For: the words `+get`, `-@write`, `+config|get`, `+select|0`, in order; what they come to, as one bit a command.
//! Not here: keys and channels (`patterns`).
//!
//! A later word overrules an earlier one. The words are kept for printing, without those that a later one makes
//! meaningless; the bits follow from them.

use std::fmt;

use super::WordError;
use crate::command::{Categories, CommandId, CommandSpec, table};

const WORDS: usize = CommandId::ALL.len().div_ceil(64);

/// Commands that may be run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Commands {
    /// The words begin with all commands, also those of later versions; else with none.
    starts_with_all: bool,
    /// Each with its sign, in lower case.
    words: Vec<String>,
    allowed: [u64; WORDS],
    /// Commands that may be run with these first arguments only.
    first_arguments: Vec<(CommandId, String)>,
}

impl Commands {
    /// `+@all` and `-@all`.
    pub fn set_all(&mut self, are_allowed: bool) {
        let allowed = [if are_allowed { u64::MAX } else { 0 }; WORDS];
        *self = Self { starts_with_all: are_allowed, allowed, ..Self::default() };
    }

    /// All, and nothing was taken away.
    #[must_use]
    pub fn are_all(&self) -> bool {
        self.starts_with_all && self.words.is_empty()
    }

    /// May this command be run with this first argument?
    #[must_use]
    pub fn allow(&self, command: CommandId, first_argument: Option<&[u8]>) -> bool {
        let (word, bit) = place(command);
        self.allowed[word] & bit != 0
            || first_argument.is_some_and(|given| {
                let is_it = |(id, allowed): &(CommandId, String)| {
                    *id == command && allowed.as_bytes().eq_ignore_ascii_case(given)
                };
                self.first_arguments.iter().any(is_it)
            })
    }

    /// Takes in a word behind its sign: `get`, `@read`, `config|get`, `select|0`.
    ///
    /// # Errors
    /// When it names nothing.
    pub fn change(&mut self, is_allowed: bool, name: &str) -> Result<(), WordError> {
        let name = name.to_ascii_lowercase();
        if name == "@all" {
            self.set_all(is_allowed);
            return Ok(());
        }
        if let Some(category) = name.strip_prefix('@') {
            let category = Categories::named(category.as_bytes()).ok_or(WordError::UnknownCommand)?;
            let all = table::all().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
            all.filter(|spec| spec.categories.contains(category)).for_each(|spec| self.set(spec, is_allowed));
        } else if let Some((container, rest)) = name.split_once('|') {
            let spec = table::lookup(container.as_bytes()).ok_or(WordError::UnknownCommand)?;
            if spec.subcommands.is_empty() {
                if !is_allowed || rest.is_empty() || rest.contains(['|', ' ']) {
                    return Err(WordError::UnknownCommand);
                }
                let allowed = (spec.id, rest.to_owned());
                self.first_arguments.retain(|known| *known != allowed);
                self.first_arguments.push(allowed);
            } else if rest.contains('|') {
                return Err(WordError::ArgumentOfSubcommand);
            } else {
                let sub = table::lookup_in(spec, rest.as_bytes()).ok_or(WordError::UnknownCommand)?;
                self.set(sub, is_allowed);
            }
        } else {
            let spec = table::lookup(name.as_bytes()).ok_or(WordError::UnknownCommand)?;
            self.set(spec, is_allowed);
            spec.subcommands.iter().for_each(|sub| self.set(sub, is_allowed));
        }
        self.note(is_allowed, &name);
        Ok(())
    }

    fn set(&mut self, spec: &CommandSpec, is_allowed: bool) {
        let (word, bit) = place(spec.id);
        if is_allowed {
            self.allowed[word] |= bit;
        } else {
            self.allowed[word] &= !bit;
        }
        self.first_arguments.retain(|(id, _)| *id != spec.id);
    }

    /// Keeps the word, in place of earlier ones about the same command or its subcommands.
    fn note(&mut self, is_allowed: bool, name: &str) {
        let is_meaningless = |word: &str| {
            word[1..].strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.words.retain(|word| !is_meaningless(word));
        self.words.push(format!("{}{name}", if is_allowed { '+' } else { '-' }));
    }
}

/// Where the bit of a command stands.
fn place(id: CommandId) -> (usize, u64) {
    (id as usize / 64, 1 << (id as usize % 64))
}

impl fmt::Display for Commands {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.starts_with_all { "+@all" } else { "-@all" })?;
        self.words.iter().try_for_each(|word| write!(out, " {word}"))
    }
}
