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
    /// Was one of its last runs lengthy?
    #[must_use]
    pub fn is_lengthy(&self, name: Name) -> bool {
        self.owed(name).load(Relaxed) > 0
    }

    /// It has run, and worked for so long.
    pub fn note(&self, name: Name, work: Duration) {
        let owed = self.owed(name);
        if work >= LENGTHY {
            owed.store(PROBATION, Relaxed);
        } else if let Some(less) = owed.load(Relaxed).checked_sub(1) {
            owed.store(less, Relaxed);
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
        reputation.note(Name::of_function(b"slow"), LENGTHY);
        assert!(!reputation.is_lengthy(Name::of_function(b"other")));
        for _ in 0..PROBATION {
            assert!(reputation.is_lengthy(name));
            reputation.note(name, LENGTHY / 2);
        }
        assert!(!reputation.is_lengthy(name));
    }
}
