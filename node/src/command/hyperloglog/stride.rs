//! Several runs of a sparse sketch in one step.
//!
//! For: the walk to a register, which passes up to 3000 bytes; run by run, each step would wait for the one before it.
//! Not here: single runs, and their bytes (`sketch`).

/// The lowest bit of each byte of a word.
const ONES: u64 = u64::from_le_bytes([1; 8]);
/// The six lower ones, in which zeros have their length; a value has it in two of them.
const LOWS: u64 = ONES * 0x3f;
/// Every second byte, from the first on.
const EVEN: u64 = 0x00ff_00ff_00ff_00ff;

/// The runs that lie wholly in eight bytes.
#[derive(PartialEq, Eq, Debug)]
pub struct Stride {
    /// Registers of all of them.
    pub registers: usize,
    /// Bytes of all of them: seven, if the eighth begins a run of two.
    pub bytes: usize,
    /// Where the last of them begins.
    pub last: usize,
}

impl Stride {
    /// Of bytes that begin with a run.
    #[inline]
    pub fn of(bytes: [u8; 8]) -> Self {
        let word = u64::from_le_bytes(bytes);
        let whole = |ones: u64| ones * 0xff;
        let tops = word >> 7 & ONES;
        // A run of two bytes begins with the bits 01, and its second byte may look the same. So in a row of such bytes
        // every second one begins a run. Adding one to a row clears it, which finds the rows that begin at even places.
        let alike = whole(word >> 6 & !tops & ONES);
        let even_rows = alike & !alike.wrapping_add(alike & !(alike << 8) & EVEN & ONES);
        let heads = even_rows & EVEN | alike & !even_rows & !EVEN;
        let (tails, cut) = (heads << 8, heads & 0xff << 56);
        let singles = !(heads | tails);
        let lengths = word & (tails | singles & LOWS & !(tops * 0x3c));
        let long_lengths = word & heads & !cut & LOWS;
        let runs = !(tails | cut) & ONES;
        Self {
            registers: sum(lengths) + (sum(long_lengths) << 8) + sum(runs),
            bytes: 8 - (cut >> 63) as usize,
            last: runs.ilog2() as usize / 8,
        }
    }
}

/// Of the bytes of a word.
#[inline]
fn sum(word: u64) -> usize {
    (((word & EVEN) + (word >> 8 & EVEN)).wrapping_mul(EVEN & ONES) >> 48) as usize
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::sketch::{HEADER_BYTES, written_runs};
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4096))]
        #[test]
        fn it_passes_what_single_steps_pass(bytes in proptest::array::uniform8(prop_oneof![0x40..0x80_u8, any::<u8>()])) {
            let runs = written_runs(&[&[0; HEADER_BYTES][..], &bytes].concat());
            let (registers, all) = runs.iter().fold((0, 0), |sums, run| (sums.0 + run.length, sums.1 + run.bytes));
            let last = all - runs.last().unwrap().bytes;
            prop_assert_eq!(Stride::of(bytes), Stride { registers, bytes: all, last });
        }
    }
}
