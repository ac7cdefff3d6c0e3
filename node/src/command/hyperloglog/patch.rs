//! What two sketches differ in.
//!
//! For: telling copies a few bytes where a command has raised a register. Pure.
//! Not here: the effects that tell it (`mod`).

use super::sketch::HEADER_BYTES;

/// So many bytes are compared at a time: two vectors of any x86-64 or ARM, without a call.
const STEP_BYTES: usize = 32;

/// What makes one sketch of another: `length` bytes of its registers from `offset` on give way to `bytes`.
#[derive(PartialEq, Eq, Debug)]
pub struct Patch<'new> {
    pub has_new_header: bool,
    pub offset: usize,
    pub length: usize,
    pub bytes: &'new [u8],
}

impl<'new> Patch<'new> {
    /// From the first register that differs to the last; `None` if that is over half of the new sketch.
    pub fn between(old: &[u8], new: &'new [u8]) -> Option<Self> {
        let ((old_header, old), (header, rest)) = (old.split_at(HEADER_BYTES), new.split_at(HEADER_BYTES));
        let front = common_front(old, rest);
        let (old, rest) = (&old[front..], &rest[front..]);
        let back = common_back(old, rest);
        let (length, bytes) = (old.len() - back, &rest[..rest.len() - back]);
        let patch =
            Self { has_new_header: old_header != header, offset: HEADER_BYTES + front, length, bytes };
        (2 * bytes.len() <= new.len()).then_some(patch)
    }
}

fn common_front(one: &[u8], other: &[u8]) -> usize {
    let [steps, others] = [one, other].map(|bytes| bytes.as_chunks::<STEP_BYTES>().0.iter());
    let whole = STEP_BYTES * common(steps, others);
    whole + common(one[whole..].iter(), other[whole..].iter())
}

fn common_back(one: &[u8], other: &[u8]) -> usize {
    let [steps, others] = [one, other].map(|bytes| bytes.as_rchunks::<STEP_BYTES>().1.iter().rev());
    let whole = STEP_BYTES * common(steps, others);
    whole + common(one.iter().rev().skip(whole), other.iter().rev().skip(whole))
}

/// How many are equal before the first that are not.
fn common<T: PartialEq>(one: impl Iterator<Item = T>, other: impl Iterator<Item = T>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_makes_the_new_sketch_and_is_no_longer_than_what_was_changed(
            front in vec(0..2_u8, HEADER_BYTES..200), back in vec(0..2_u8, 0..200),
            gone in vec(0..2_u8, 0..8), come in vec(0..2_u8, 0..8),
        ) {
            let [mut old, new] = [&gone, &come].map(|part| [&front[..], part, &back].concat());
            let Patch { has_new_header, offset, length, bytes } = Patch::between(&old, &new).unwrap();
            prop_assert!(!has_new_header && bytes.len() <= come.len());
            old.splice(offset..offset + length, bytes.iter().copied());
            prop_assert_eq!(old, new);
        }
    }
}
