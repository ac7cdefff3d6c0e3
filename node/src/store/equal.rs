//! Whether two names are the same.
//!
//! For: keys, fields and members, which are mostly so short that calling `memcmp` takes longer than comparing them.
//! Not here: their order.

/// As `==`. Ends are compared first: the names of one collection mostly begin alike.
#[inline(always)]
pub(super) fn are_equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && match one.len() {
            4..8 => ends_are_equal::<4>(one, other),
            8..=16 => ends_are_equal::<8>(one, other),
            17..=32 => ends_are_equal::<16>(one, other),
            _ => one.last() == other.last() && one == other,
        }
}

#[inline(always)]
fn ends_are_equal<const BYTES: usize>(one: &[u8], other: &[u8]) -> bool {
    one.last_chunk::<BYTES>() == other.last_chunk() && one.first_chunk::<BYTES>() == other.first_chunk()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_and_the_length_count() {
        for length in 0..70 {
            let one = vec![7; length];
            assert!(are_equal(&one, &one.clone()) && !are_equal(&one, &vec![7; length + 1]));
            for at in 0..length {
                let mut other = one.clone();
                other[at] = 8;
                assert!(!are_equal(&one, &other), "byte {at} of {length}");
            }
        }
    }
}
