//! The name of a script.
//!
//! For: its SHA-1, and that as clients write it.
//! Not here: which scripts are known (`cache`).

use std::cell::RefCell;
use std::collections::VecDeque;

use sha1::{Digest as _, Sha1};

/// Sources whose digests a thread remembers, and the bytes of each.
const SEEN_MAX: usize = 8;
const SEEN_BYTES_MAX: usize = 48 << 10;

/// The SHA-1 of a script's source.
pub type Digest = [u8; 20];

/// The digest of a script.
#[must_use]
pub fn digest(source: &[u8]) -> Digest {
    Sha1::digest(source).into()
}

/// The same for one that is likely to come again, as those of `EVAL` and of transactions do: comparing it with one that this
/// thread has seen is far quicker than hashing it.
#[must_use]
pub fn digest_again(source: &[u8]) -> Digest {
    thread_local! {
        /// The latest first.
        static SEEN: RefCell<VecDeque<(Box<[u8]>, Digest)>> = const { RefCell::new(VecDeque::new()) };
    }
    if source.len() > SEEN_BYTES_MAX {
        return digest(source);
    }
    SEEN.with_borrow_mut(|seen| {
        if let Some((_, known)) = seen.iter().find(|(other, _)| **other == *source) {
            return *known;
        }
        seen.truncate(SEEN_MAX - 1);
        seen.push_front((source.into(), digest(source)));
        seen[0].1
    })
}

/// A digest as 40 hexadecimal digits.
#[must_use]
pub fn hex(digest: &Digest) -> String {
    hex_digits(digest).map(char::from).iter().collect()
}

/// The same as bytes.
#[must_use]
pub fn hex_digits(digest: &Digest) -> [u8; 40] {
    let mut digits = [0; 40];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(digest) {
        *pair = [byte >> 4, byte & 15].map(|number| number + if number < 10 { b'0' } else { b'a' - 10 });
    }
    digits
}

/// The digest that 40 hexadecimal digits name, in any case.
#[must_use]
pub fn parse_hex(text: &[u8]) -> Option<Digest> {
    let text: &[u8; 40] = text.try_into().ok()?;
    // Without a branch for each digit, which nobody could guess. Letters have bit 6, and count from 1.
    let is_hex = text.iter().fold(true, |is_hex, byte| is_hex & byte.is_ascii_hexdigit());
    let numbers = text.map(|byte| (byte & 15) + 9 * (byte >> 6));
    is_hex.then(|| std::array::from_fn(|at| numbers[2 * at] << 4 | numbers[2 * at + 1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_same_whatever_was_seen_before() {
        for number in (0..3 * SEEN_MAX).flat_map(|number| [number, number / 2]) {
            let source = format!("return {number}");
            assert_eq!(digest_again(source.as_bytes()), digest(source.as_bytes()));
        }
    }

    #[test]
    fn digits_are_read_in_any_case() {
        let one = digest(b"return 1");
        for byte in 0..=u8::MAX {
            let digit = char::from(byte).to_digit(16);
            assert_eq!(parse_hex(&[byte; 40]), digit.map(|digit| [digit as u8 * 17; 20]));
        }
        assert_eq!(hex(&one), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        assert_eq!(parse_hex(b"E0E1F9FABFC9D4800C877A703B823AC0578FF8DB"), Some(one));
        assert_eq!((parse_hex(b"e0"), parse_hex(&[b'x'; 40])), (None, None));
    }
}
