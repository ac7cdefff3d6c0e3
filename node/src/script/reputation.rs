//! Which scripts and functions have taken long lately.
//!
//! For: telling before one runs that it is lengthy, which its text does not say.
//! Not here: how its work is reckoned (`watch`), what is done with a lengthy one (`dispatch::turn`).
//!
//! Those that are always quick only read here, so no thread takes a cache line from another.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use super::Digest;
use crate::command::LENGTHY;

/// Scripts that are told apart; the others share a place with one of them.
const PLACES: usize = 4096;
/// Quick runs in a row after which a script is taken for quick again.
const PROBATION: u8 = 8;
/// In place of runs that it owes: it was quick where it was taken for lengthy.
const PROVEN: u8 = u8::MAX;

/// What a script or function is known by.
#[derive(Clone, Copy, Debug)]
pub struct Name(u16);

impl Name {
    /// Of the script with this digest.
    #[must_use]
    pub fn of_script(digest: &Digest) -> Self {
        Self(u16::from_be_bytes([digest[0], digest[1]]))
    }

    /// Of a function, whose name is the same in any case.
    #[must_use]
    pub fn of_function(name: &[u8]) -> Self {
        Self(
            name.iter()
                .fold(0, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.to_ascii_lowercase().into())),
        )
    }
}

/// For each, the quick runs that it still owes.
pub struct Reputation([AtomicU8; PLACES]);

impl Default for Reputation {
    fn default() -> Self {
        Self([const { AtomicU8::new(0) }; PLACES])
    }
}

impl Reputation {
    /// Was one of its last runs lengthy, or has it large keys, and has not shown that it is quick all the same?
    #[must_use]
    pub fn is_lengthy(&self, name: Name, has_large_keys: impl FnOnce() -> bool) -> bool {
        match self.owed(name).load(Relaxed) {
            0 => has_large_keys(),
            owed => owed != PROVEN,
        }
    }

    /// It has run, and worked for so long; `was_feared`: it was taken for lengthy.
    pub fn note(&self, name: Name, work: Duration, was_feared: bool) {
        let owed = self.owed(name);
        match owed.load(Relaxed) {
            _ if work >= LENGTHY => owed.store(PROBATION, Relaxed),
            0 if was_feared => owed.store(PROVEN, Relaxed),
            0 | PROVEN => {}
            runs => owed.store(runs - 1, Relaxed),
        }
    }

    fn owed(&self, name: Name) -> &AtomicU8 {
        &self.0[usize::from(name.0) % PLACES]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_long_run_is_remembered_for_some_quick_ones() {
        let (reputation, name) = (Reputation::default(), Name::of_function(b"Slow"));
        reputation.note(Name::of_function(b"slow"), LENGTHY, false);
        assert!(!reputation.is_lengthy(Name::of_function(b"other"), || false));
        for _ in 0..PROBATION {
            assert!(reputation.is_lengthy(name, || false));
            reputation.note(name, LENGTHY / 2, true);
        }
        assert!(!reputation.is_lengthy(name, || false));
    }

    #[test]
    fn large_keys_count_until_it_was_quick_with_such() {
        let (reputation, name) = (Reputation::default(), Name::of_function(b"f"));
        reputation.note(name, Duration::ZERO, false);
        assert!(reputation.is_lengthy(name, || true));
        reputation.note(name, Duration::ZERO, true);
        reputation.note(name, Duration::ZERO, false);
        assert!(!reputation.is_lengthy(name, || true));
        reputation.note(name, LENGTHY, false);
        assert!(reputation.is_lengthy(name, || false));
    }
}
