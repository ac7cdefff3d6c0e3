//! What is kept under the prefixes of a name; pure.
//!
//! For: finding it without a look at all other prefixes, for those that clients track and for patterns of channels.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

/// The values of all prefixes of a name, the longest first; the name itself and the empty one are among them.
pub fn values_along<'a, V>(all: &'a BTreeMap<Bytes, V>, name: &[u8]) -> impl Iterator<Item = &'a V> {
    // No prefix of the name that was not met yet lies above this.
    let mut left = Included(name);
    std::iter::from_fn(move || {
        loop {
            let (prefix, value) = all.range::<[u8], _>((Unbounded, left)).next_back()?;
            let common = prefix.iter().zip(name).take_while(|(one, other)| one == other).count();
            if common == prefix.len() {
                left = Excluded(&name[..common]);
                return Some(value);
            }
            left = Included(&name[..common]);
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn those_are_found_that_a_name_begins_with(
            prefixes in prop::collection::btree_set("[ab]{0,5}", 0..30), name in "[ab]{0,6}",
        ) {
            let all = prefixes.iter().map(|prefix| (Bytes::from(prefix.clone()), prefix)).collect();
            let expected = prefixes.iter().rev().filter(|prefix| name.starts_with(*prefix));
            prop_assert!(values_along(&all, name.as_bytes()).copied().eq(expected));
        }
    }
}
