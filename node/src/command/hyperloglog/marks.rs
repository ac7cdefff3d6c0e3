//! Where some runs of a sparse sketch begin.
//!
//! For: a command that raises many registers, and would walk to each from the first run.
//! Not here: what runs are (`sketch`).

use std::ops::Range;

use smallvec::SmallVec;

/// A walk leaves a mark after so many bytes: walking takes about as long as moving the marks of the longest sketch.
pub const MARK_BYTES: usize = 96;
/// That one has so many, which take no allocation.
const MARKS: usize = super::SPARSE_BYTES_MAX.div_ceil(MARK_BYTES).next_power_of_two();

/// Those of one sketch, in order, while nothing but [`raise`](super::sketch::raise) changes it.
#[derive(Default)]
pub struct Marks(SmallVec<[Mark; MARKS]>);

/// The beginning of a run.
#[derive(Clone, Copy)]
pub struct Mark {
    /// Its place in the sketch.
    pub at: usize,
    /// That of the run before it; its own if there is none.
    pub before: usize,
    /// Its first register.
    pub first: usize,
}

impl Marks {
    /// The last one from which a walk comes to this register.
    pub fn nearest(&self, register: usize) -> Option<Mark> {
        self.0[..self.0.partition_point(|mark| mark.first <= register)].last().copied()
    }

    pub fn add(&mut self, new: Mark) {
        let later = self.0.iter().rev().take_while(|mark| mark.at > new.at).count();
        self.0.insert(self.0.len() - later, new);
    }

    /// The runs that began in these places may be others now, and the sketch has `grown` by so many bytes.
    pub fn follow(&mut self, changed: Range<usize>, grown: isize) {
        let first = self.0.partition_point(|mark| mark.at < changed.start);
        while self.0.get(first).is_some_and(|mark| mark.before < changed.end) {
            self.0.remove(first);
        }
        for Mark { at, before, .. } in &mut self.0[first..] {
            (*at, *before) = (at.wrapping_add_signed(grown), before.wrapping_add_signed(grown));
        }
    }
}
