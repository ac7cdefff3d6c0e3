//! The bytes of a HyperLogLog, as Redis keeps them in a string.
//!
//! For: 16384 registers of 6 bits, sparse while most are zero, else dense; equal in every byte with Redis.
//! Not here: keys (`mod`), hashing and estimating (`estimate`).
//!
//! ```text
//! sketch   = "HYLL" | encoding: 0 dense, 1 sparse | 3 zeros | count, 8 bytes little-endian | registers
//!            the count is a cache; its highest bit says that it is outdated
//! dense    = 6 bits a register, lowest bits first
//! sparse   = 00llllll                  l+1 registers that are zero
//!          | 01llllll llllllll         l+1 registers that are zero
//!          | 1vvvvvll                  l+1 registers that are v+1
//! ```

use std::borrow::Cow;

use smallvec::SmallVec;

use super::marks::{MARK_BYTES, Mark, Marks};
use super::stride::Stride;
use crate::command::widely::widely;
use crate::store::allocator::roomy;

/// Number of registers.
pub const REGISTERS: usize = 1 << 14;
/// Bytes before the registers.
pub const HEADER_BYTES: usize = 16;
/// How a sketch begins.
pub const MAGIC: &[u8; 4] = b"HYLL";
/// Where the count stands, and its last byte with the mark that it is outdated.
pub const COUNT_AT: usize = 8;
const OUTDATED_AT: usize = 15;
const OUTDATED: u8 = 0x80;
/// Bytes of a dense sketch.
pub const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * 6 / 8;
/// Longest sparse sketch, bytes (Redis' default of `hll-sparse-max-bytes`).
pub const SPARSE_BYTES_MAX: usize = 3000;
const SPARSE_VALUE_MAX: u8 = 32;
const SPARSE_VALUE_RUN_MAX: usize = 4;
const SPARSE_ZERO_RUN_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 2;
/// So far runs are joined behind a change, as in Redis: more would be other bytes.
const JOIN_STEPS: usize = 5;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// Values that a register can have.
const VALUES: usize = 1 << 6;

/// Numbers of registers, by their value.
pub type Histogram = [u32; VALUES];

/// The registers of a sketch are not what they should be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Corrupted;

/// One run of equal registers of a sparse sketch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    /// What they are.
    pub value: u8,
    /// How many.
    pub length: usize,
    /// Bytes that it takes.
    pub bytes: usize,
}

/// The bytes of the runs that take the place of one.
type Runs = SmallVec<[u8; 8]>;

impl Run {
    #[inline]
    fn take(bytes: &[u8]) -> Option<Self> {
        let first = *bytes.first()?;
        if first >> 6 == 1 {
            let length = (usize::from(first & 0x3f) << 8 | usize::from(*bytes.get(1)?)) + 1;
            return Some(Self { value: 0, length, bytes: 2 });
        }
        // Without a branch between zeros and a value, which nobody could guess.
        let is_value = first >> 7;
        let length = usize::from(first & (0x3f >> (4 * is_value))) + 1;
        Some(Self { value: is_value * ((first >> 2 & 0x1f) + 1), length, bytes: 1 })
    }

    fn put(out: &mut impl Extend<u8>, value: u8, length: usize) {
        match (value, length) {
            (_, 0) => {}
            (0, ..=SPARSE_ZERO_RUN_MAX) => out.extend([length as u8 - 1]),
            (0, _) => out.extend([0x40 | ((length - 1) >> 8) as u8, (length - 1) as u8]),
            _ => out.extend([0x80 | (value - 1) << 2 | (length as u8 - 1)]),
        }
    }
}

/// A new, empty sketch.
#[must_use]
pub fn empty() -> Vec<u8> {
    let mut sketch = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0".to_vec();
    Run::put(&mut sketch, 0, REGISTERS);
    sketch
}

/// Whether a string looks like a sketch.
#[must_use]
pub fn is_sketch(bytes: &[u8]) -> bool {
    bytes.len() >= HEADER_BYTES
        && bytes.starts_with(MAGIC)
        && (bytes[4] == SPARSE || bytes[4] == DENSE && bytes.len() == DENSE_BYTES)
}

/// Whether a sketch is dense.
#[must_use]
pub fn is_dense(sketch: &[u8]) -> bool {
    sketch[4] == DENSE
}

/// The count that is kept in a sketch, unless it is outdated.
#[must_use]
pub fn kept_count(sketch: &[u8]) -> Option<u64> {
    let count = sketch[COUNT_AT..HEADER_BYTES].try_into().ok().map(u64::from_le_bytes)?;
    (sketch[OUTDATED_AT] & OUTDATED == 0).then_some(count)
}

/// Marks the count as outdated.
pub fn forget_count(sketch: &mut [u8]) {
    sketch[OUTDATED_AT] |= OUTDATED;
}

/// What [`forget_count`] writes, and where.
#[must_use]
pub fn forgotten(sketch: &[u8]) -> (usize, u8) {
    (OUTDATED_AT, sketch[OUTDATED_AT] | OUTDATED)
}

/// A register of a dense sketch.
#[must_use]
pub fn dense_register(sketch: &[u8], index: usize) -> u8 {
    let (at, shift) = dense_place(index);
    let low = sketch[at];
    let high = sketch.get(at + 1).copied().unwrap_or(0);
    (u16::from_le_bytes([low, high]) >> shift) as u8 & 0x3f
}

/// The bytes, and where they stand, of a dense sketch whose register gets this value.
#[must_use]
pub fn with_dense_register(sketch: &[u8], index: usize, value: u8) -> (usize, [u8; 2], usize) {
    let (at, shift) = dense_place(index);
    let high = sketch.get(at + 1).copied().unwrap_or(0);
    let both = u16::from_le_bytes([sketch[at], high]) & !(0x3f << shift) | u16::from(value) << shift;
    let length = if at + 1 < sketch.len() { 2 } else { 1 };
    (at, both.to_le_bytes(), length)
}

fn dense_place(index: usize) -> (usize, usize) {
    (HEADER_BYTES + index * 6 / 8, index * 6 % 8)
}

/// The runs of a sparse sketch; the last one is an error if they are not all registers.
fn runs(sketch: &[u8]) -> impl Iterator<Item = Result<Run, Corrupted>> {
    let (mut at, mut left) = (HEADER_BYTES, REGISTERS);
    std::iter::from_fn(move || {
        if at >= sketch.len() {
            let is_short = std::mem::take(&mut left) > 0;
            return is_short.then_some(Err(Corrupted));
        }
        match Run::take(&sketch[at..]) {
            Some(run) if run.length <= left => {
                at += run.bytes;
                left -= run.length;
                Some(Ok(run))
            }
            _ => {
                (at, left) = (sketch.len(), 0);
                Some(Err(Corrupted))
            }
        }
    })
}

/// The runs of a sparse sketch, whether they make sense or not.
#[must_use]
pub fn written_runs(sketch: &[u8]) -> Vec<Run> {
    let mut at = HEADER_BYTES;
    std::iter::from_fn(|| {
        let run = Run::take(sketch.get(at..)?)?;
        at += run.bytes;
        Some(run)
    })
    .collect()
}

/// The registers of a dense sketch without its header, in which others are merged; none while all are zero.
#[derive(Default)]
pub struct Registers(Option<[Eight; REGISTERS / 8]>);

/// Eight registers of a dense sketch.
type Eight = [u8; 6];

impl Registers {
    /// Each becomes at least what it is in a sketch.
    ///
    /// # Errors
    /// When a sparse one does not have as many registers as it should.
    pub fn absorb(&mut self, sketch: &[u8]) -> Result<(), Corrupted> {
        let is_first = self.0.is_none();
        let all = self.0.get_or_insert([[0; _]; _]);
        match (is_dense(sketch), sketch[HEADER_BYTES..].as_chunks().0) {
            (true, others) if is_first => all.copy_from_slice(others),
            (true, others) => widely(
                #[inline(always)]
                || raise_all(all.as_flattened_mut(), others.as_flattened()),
            ),
            (false, _) => {
                let mut first = 0;
                for run in runs(sketch) {
                    let Run { value, length, .. } = run?;
                    for index in (first..first + length).take_while(|_| value > 0) {
                        let (eight, others) = (&mut all[index / 8], u64::from(value) << (index % 8 * 6));
                        let [bytes @ .., _, _] = higher(word(eight), others, TOPS[0]).to_le_bytes();
                        *eight = bytes;
                    }
                    first += length;
                }
            }
        }
        Ok(())
    }

    fn eights(&self) -> &[Eight; REGISTERS / 8] {
        self.0.as_ref().unwrap_or(&[[0; _]; _])
    }

    /// Index and value of those that are not zero.
    pub fn raised(&self) -> impl Iterator<Item = (usize, u8)> {
        let eights = self.eights().iter().enumerate().filter(|(_, eight)| word(eight) != 0);
        eights.flat_map(|(at, eight)| (8 * at..).zip(unpacked(eight))).filter(|(_, value)| *value > 0)
    }

    /// How many have each value.
    #[must_use]
    pub fn histogram(&self) -> Histogram {
        tally(self.eights())
    }

    /// A dense sketch of them, whose header is otherwise that of `sketch`.
    #[must_use]
    pub fn to_dense(&self, sketch: &[u8]) -> Vec<u8> {
        let mut dense = [&sketch[..HEADER_BYTES], self.eights().as_flattened()].concat();
        dense[4] = DENSE;
        dense
    }
}

/// Eight registers as a number, the first lowest.
#[inline]
fn word(eight: &Eight) -> u64 {
    let mut bytes = [0; 8];
    bytes[..6].copy_from_slice(eight);
    u64::from_le_bytes(bytes)
}

/// Of each word of 64 bits, the highest bits of the registers that lie wholly in it. Every third word begins with a register;
/// sixteen such periods make a loop that is worth wide instructions.
const TOPS: [u64; 3 * 16] = {
    let (mut tops, mut top) = ([0; _], 5);
    while top < 64 * tops.len() {
        tops[top / 64] |= ((top % 64 >= 5) as u64) << (top % 64);
        top += 6;
    }
    tops
};

/// The higher one of each two registers whose highest bits are `tops`; all other bits are `own`.
#[inline(always)]
fn higher(own: u64, others: u64, tops: u64) -> u64 {
    let (differ, lower_bits) = (own ^ others, tops - (tops >> 5));
    // Taking away the lower bits of the others borrows from no neighbour, and leaves the highest where they are not more.
    let give_way = !(differ & own | !differ & ((own | tops) - (others & lower_bits))) & tops;
    own ^ differ & (give_way << 1).wrapping_sub(give_way >> 5)
}

/// Each register becomes at least what it is among others, in loops that the compiler runs on several words at once.
#[inline(always)]
fn raise_all(registers: &mut [u8], others: &[u8]) {
    // One that lies in two words lies in one of those that begin four registers later.
    for first in [0, 3] {
        let (words, others) = (registers[first..].as_chunks_mut().0, others[first..].as_chunks().0);
        for (words, others) in words.chunks_mut(TOPS.len()).zip(others.chunks(TOPS.len())) {
            for ((own, other), tops) in words.iter_mut().zip(others).zip(&TOPS) {
                *own = higher(u64::from_le_bytes(*own), u64::from_le_bytes(*other), *tops).to_le_bytes();
            }
        }
    }
}

/// The halves of eight registers, their quarters and their eighths: bits of each, and where the lower ones of all pairs stand.
const PARTS: [(u32, u64); 3] = [(24, 0xff_ffff), (12, 0x0fff_0000_0fff), (6, 0x003f_003f_003f_003f)];

/// Eight registers, a byte each: their [`PARTS`] are moved apart.
#[inline]
fn unpacked(eight: &Eight) -> [u8; 8] {
    let part = |word: u64, (bits, low): (u32, u64)| (word & low) | ((word & (low << bits)) << (bits / 3));
    PARTS.into_iter().fold(word(eight), part).to_le_bytes()
}

/// Neighbours are counted apart: most are alike, and each would wait for the sum of the one before it.
fn tally(eights: &[Eight]) -> Histogram {
    let mut apart = [[0; VALUES]; 8];
    for values in eights.iter().filter(|eight| word(eight) != 0).map(unpacked) {
        apart.iter_mut().zip(values).for_each(|(counts, value)| counts[usize::from(value) % VALUES] += 1);
    }
    let mut histogram: Histogram =
        std::array::from_fn(|value| apart.iter().map(|counts| counts[value]).sum());
    histogram[0] += (8 * eights.len()) as u32 - histogram.iter().sum::<u32>();
    histogram
}

/// How many registers of a sketch have each value.
///
/// # Errors
/// When a sparse one does not have as many registers as it should.
pub fn histogram(sketch: &[u8]) -> Result<Histogram, Corrupted> {
    if is_dense(sketch) {
        return Ok(tally(sketch[HEADER_BYTES..].as_chunks().0));
    }
    let mut counts = [0; VALUES];
    for run in runs(sketch) {
        let Run { value, length, .. } = run?;
        counts[usize::from(value)] += length as u32;
    }
    Ok(counts)
}

/// Makes a sketch dense.
///
/// # Errors
/// When it is corrupted; then it is as it was.
pub fn make_dense(sketch: &mut Vec<u8>) -> Result<(), Corrupted> {
    if is_dense(sketch) {
        return Ok(());
    }
    let mut registers = Registers::default();
    registers.absorb(sketch)?;
    *sketch = registers.to_dense(sketch);
    Ok(())
}

fn set_dense(sketch: &mut [u8], index: usize, value: u8) {
    let (at, bytes, length) = with_dense_register(sketch, index, value);
    sketch[at..at + length].copy_from_slice(&bytes[..length]);
}

/// Raises a register; whether it was lower. Only then is the sketch copied, and its count outdated.
///
/// # Errors
/// When the sketch is corrupted.
pub fn raise(
    sketch: &mut Cow<'_, [u8]>,
    marks: &mut Marks,
    index: usize,
    value: u8,
) -> Result<bool, Corrupted> {
    let raised = if is_dense(sketch) {
        let is_lower = dense_register(sketch, index) < value;
        if is_lower {
            set_dense(sketch.to_mut(), index, value);
        }
        is_lower
    } else {
        raise_sparse(sketch, marks, index, value)?
    };
    if raised {
        forget_count(sketch.to_mut());
    }
    Ok(raised)
}

fn raise_sparse(
    sketch: &mut Cow<'_, [u8]>,
    marks: &mut Marks,
    index: usize,
    value: u8,
) -> Result<bool, Corrupted> {
    if value > SPARSE_VALUE_MAX {
        make_dense(sketch.to_mut())?;
        set_dense(sketch.to_mut(), index, value);
        return Ok(true);
    }
    let (run, Mark { at, before, first }) = find(sketch, marks, index)?;
    if run.value >= value {
        return Ok(false);
    }
    let mut parts = Runs::new();
    Run::put(&mut parts, run.value, index - first);
    Run::put(&mut parts, value, 1);
    Run::put(&mut parts, run.value, first + run.length - 1 - index);
    if parts.len() > run.bytes && sketch.len() + parts.len() - run.bytes > SPARSE_BYTES_MAX {
        make_dense(sketch.to_mut())?;
        set_dense(sketch.to_mut(), index, value);
        return Ok(true);
    }
    let (len, sketch) = (sketch.len(), sketch.to_mut());
    sketch.reserve_exact(roomy(sketch.len() + parts.len()) - sketch.len());
    sketch.splice(at..at + run.bytes, parts);
    join(sketch, before);
    marks.follow(before..at + RUN_BYTES_MAX * (JOIN_STEPS + 1), sketch.len() as isize - len as isize);
    Ok(true)
}

/// The run that a register is in, and where that begins.
fn find(sketch: &[u8], marks: &mut Marks, index: usize) -> Result<(Run, Mark), Corrupted> {
    let mut mark = marks.nearest(index).unwrap_or(Mark { at: HEADER_BYTES, before: HEADER_BYTES, first: 0 });
    let mut marked = mark.at;
    while let Some(stride) = sketch.get(mark.at..).and_then(<[u8]>::first_chunk).copied().map(Stride::of)
        && mark.first + stride.registers <= index
    {
        mark = Mark {
            at: mark.at + stride.bytes,
            before: mark.at + stride.last,
            first: mark.first + stride.registers,
        };
        if mark.at >= marked + MARK_BYTES {
            marks.add(mark);
            marked = mark.at;
        }
    }
    loop {
        let run = Run::take(sketch.get(mark.at..).unwrap_or_default()).ok_or(Corrupted)?;
        if index < mark.first + run.length {
            return Ok((run, mark));
        }
        mark = Mark { at: mark.at + run.bytes, before: mark.at, first: mark.first + run.length };
    }
}

/// Joins runs of the same value from `at` on.
fn join(sketch: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOIN_STEPS {
        let Some(run) = Run::take(sketch.get(at..).unwrap_or_default()) else { return };
        let next = Run::take(&sketch[at + run.bytes..]);
        match next {
            Some(next)
                if run.value > 0
                    && next.value == run.value
                    && run.length + next.length <= SPARSE_VALUE_RUN_MAX =>
            {
                let mut joined = Runs::new();
                Run::put(&mut joined, run.value, run.length + next.length);
                sketch.splice(at..at + 2, joined);
            }
            _ => at += run.bytes,
        }
    }
}
