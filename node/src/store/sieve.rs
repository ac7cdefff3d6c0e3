//! Tells of most names that they have not come before.
//!
//! For: building a packed collection of items from another node or a payload, without searching it for each. Pure.

use std::ops::BitOr;

use ahash::RandomState;

/// Of the 512 fields that a packed hash may have, one or two are searched for then.
const WORDS: usize = 128;
/// Bits of a name, all in one word.
const NAME_BITS: u32 = 3;
/// Longer names are not worth their hash: a collection that has one is a table, or has few.
const NAME_BYTES_MAX: usize = 64;
/// Fixed: who chooses names that meet gains no more than the searches that were spared.
const HASHER: RandomState = RandomState::with_seeds(1, 2, 3, 4);

/// Some bits for each name that has come: a Bloom filter.
pub struct Sieve([u64; WORDS]);

impl Sieve {
    /// For a collection that `is_empty`; of any other it can tell nothing.
    #[must_use]
    pub fn new(is_empty: bool) -> Self {
        Self([if is_empty { 0 } else { u64::MAX }; _])
    }

    /// Notes a name. True if it surely has not come before.
    #[inline]
    pub fn is_new(&mut self, name: &[u8]) -> bool {
        if name.len() > NAME_BYTES_MAX {
            return false;
        }
        let hash = HASHER.hash_one(name);
        let bit = |byte| 1_u64 << ((hash >> (byte * u8::BITS)) % u64::from(u64::BITS));
        let (word, bits) = (&mut self.0[hash as usize % WORDS], (1..=NAME_BITS).map(bit).fold(0, u64::bitor));
        std::mem::replace(word, *word | bits) & bits != bits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_knows_each_name_again_and_takes_few_for_others() {
        let mut mistaken = 0;
        for stem in 0..20 {
            let names = || (0..512).map(|number| format!("field:{stem}:{number}"));
            let mut sieve = Sieve::new(true);
            mistaken += names().filter(|name| !sieve.is_new(name.as_bytes())).count();
            assert!(names().all(|name| !sieve.is_new(name.as_bytes())));
        }
        assert!(mistaken < 20 * 4, "{mistaken}");
    }
}
