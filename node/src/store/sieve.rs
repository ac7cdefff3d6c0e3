//! Tells of most names that they have not come before.
//!
//! For: building a packed collection of items from another node, without searching it for each. Pure.

use ahash::RandomState;

/// Of the 512 fields that a packed hash may have, one in sixteen is searched for then.
const BITS: usize = 4096;
/// Longer names are not worth their hash: a collection that has one is a table, or has few.
const NAME_BYTES_MAX: usize = 64;
/// Fixed: who chooses names that meet gains no more than the searches that were spared.
const HASHER: RandomState = RandomState::with_seeds(1, 2, 3, 4);

/// A bit for each name that has come.
pub struct Sieve([u64; BITS / u64::BITS as usize]);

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
        let place = HASHER.hash_one(name) as usize % BITS;
        let (word, bit) = (&mut self.0[place / u64::BITS as usize], 1 << (place % u64::BITS as usize));
        std::mem::replace(word, *word | bit) & bit == 0
    }
}
