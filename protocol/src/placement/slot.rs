//! Which slot is a key in?
//!
//! For: CRC16/XMODEM of the key or of its hash tag, exactly as every Redis Cluster client computes it.
//! Not here: slots to partitions (`View::partition_of_slot`).

/// Number of slots; fixed by the Redis Cluster protocol.
pub const SLOTS: u16 = 16384;

/// The generator polynomial of CRC16/XMODEM.
const POLYNOMIAL: u16 = 0x1021;

/// `TABLES[i][b]`: what byte `b` adds to the checksum when `i` bytes follow it.
/// Eight tables let eight bytes be looked up independently of each other.
static TABLES: [[u16; 256]; 8] = tables();

const fn tables() -> [[u16; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ POLYNOMIAL };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut after = 1;
    while after < 8 {
        let mut byte = 0;
        while byte < 256 {
            let crc: u16 = tables[after - 1][byte];
            tables[after][byte] = (crc << 8) ^ tables[0][(crc >> 8) as usize];
            byte += 1;
        }
        after += 1;
    }
    tables
}

/// CRC16/XMODEM: polynomial 0x1021, initial value 0, nothing reflected.
#[must_use]
pub fn crc16(bytes: &[u8]) -> u16 {
    let (first, words) = words(bytes);
    words.fold(step(0, first), step)
}

/// Bytes as words of eight, the earliest byte lowest: the first word, and the others. Zeros fill the front of the first,
/// which change no checksum that begins at zero.
#[inline(always)]
fn words(bytes: &[u8]) -> (u64, impl Iterator<Item = u64>) {
    let (front, words) = bytes.get(1..).unwrap_or_default().as_rchunks::<8>();
    let first = match bytes.first_chunk() {
        Some(first) => u64::from_le_bytes(*first) << (8 * (7 - front.len())),
        None => bytes.iter().fold(0, |word, &byte| word >> 8 | u64::from(byte) << 56),
    };
    (first, words.iter().map(|word| u64::from_le_bytes(*word)))
}

/// The checksum behind one more word.
#[inline(always)]
fn step(crc: u16, word: u64) -> u16 {
    let bytes = (word ^ u64::from(crc.swap_bytes())).to_be_bytes();
    (0..8).fold(0, |crc, after| crc ^ TABLES[after][usize::from(bytes[after])])
}

/// Is one of its bytes `{`? Only a zero borrows from a top bit that it does not have.
#[inline(always)]
fn has_brace(word: u64) -> bool {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let others = word ^ (ONES * u64::from(b'{'));
    others.wrapping_sub(ONES) & !others & (ONES << 7) != 0
}

/// The part of a key that is hashed: what stands between its first `{` and the first `}` after it,
/// if that is not empty; else the whole key.
#[must_use]
pub fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else { return key };
    let inside = &key[open + 1..];
    match memchr::memchr(b'}', inside) {
        None | Some(0) => key,
        Some(close) => &inside[..close],
    }
}

/// The slot of a key, `0..SLOTS`.
#[must_use]
pub fn slot_of(key: &[u8]) -> u16 {
    // In one pass: a search of its own for the tag, which few keys have, would take as long as the checksum.
    let untagged = |crc, word| (!has_brace(word)).then(|| step(crc, word));
    let (first, mut words) = words(key);
    let crc = untagged(0, first).and_then(|crc| words.try_fold(crc, untagged));
    crc.unwrap_or_else(|| crc16(hash_tag(key))) % SLOTS
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn checksum_and_slot_of_the_published_check_string() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        assert_eq!(slot_of(b"123456789"), 12739);
        assert_eq!(slot_of(b""), 0);
        assert_eq!(slot_of(b"foo"), 12182);
    }

    #[test]
    fn only_a_filled_tag_is_hashed() {
        let tags: [(&[u8], &[u8]); 8] = [
            (b"{user1000}.following", b"user1000"),
            (b"foo{}{bar}", b"foo{}{bar}"),
            (b"foo{{bar}}zap", b"{bar"),
            (b"foo{bar}{zap}", b"bar"),
            (b"foo{bar", b"foo{bar"),
            (b"foo}bar{", b"foo}bar{"),
            (b"}{a}", b"a"),
            (b"{}", b"{}"),
        ];
        for (key, tag) in tags {
            assert_eq!(hash_tag(key), tag);
        }
    }

    proptest! {
        #[test]
        fn a_tag_is_found_wherever_it_stands(
            key in proptest::collection::vec(prop_oneof![8 => any::<u8>(), 1 => Just(b'{'), 1 => Just(b'}')], 0..40)
        ) {
            prop_assert_eq!(slot_of(&key), crc16(hash_tag(&key)) % SLOTS);
        }

        #[test]
        fn checksum_equals_the_bitwise_definition(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let mut crc = 0u16;
            for &byte in &bytes {
                crc ^= u16::from(byte) << 8;
                for _ in 0..8 {
                    crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ POLYNOMIAL };
                }
            }
            prop_assert_eq!(crc16(&bytes), crc);
        }
    }
}
