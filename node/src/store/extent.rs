//! How much of a collection a command is about.
//!
//! For: telling how long an answer takes before it is written. What was added at the same time lies side by side, so the
//! items of a range may be far longer than the others: lists and streams ask their blocks, the rest takes samples.
//! Not here: what follows from it (`command::later`, `command::lengthy`).

/// One of so many items is looked at: that adds a hundredth to the time of answering with them.
const SAMPLED_EACH: usize = 128;
/// And no more than so many in all.
const SAMPLES_MAX: usize = 32;

/// Some items of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Extent {
    /// How many.
    pub items: usize,
    /// About what is copied to answer with them, bytes.
    pub bytes: usize,
}

impl Extent {
    /// So many items of so many bytes `each`.
    #[must_use]
    pub fn even(items: usize, each: usize) -> Self {
        Self { items, bytes: items.saturating_mul(each) }
    }

    /// With more bytes if some of its items, at even distances, have more on average. `length` is given the place of one
    /// among them, and says what is copied of it, bytes.
    #[must_use]
    pub fn sampled(self, length: impl Fn(usize) -> usize) -> Self {
        let samples = (self.items / SAMPLED_EACH).min(SAMPLES_MAX);
        let Some(distance) = self.items.checked_div(samples) else { return self };
        let seen: usize = (0..samples).map(|sample| length(sample * distance + distance / 2)).sum();
        Self { bytes: self.bytes.max(seen.saturating_mul(distance)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_find_a_stretch_of_long_items_and_never_lessen_what_is_known() {
        let bytes = |items, long: std::ops::Range<usize>| {
            let length = |at| {
                assert!(at < items);
                if long.contains(&at) { 1000 } else { 0 }
            };
            Extent::even(items, 10).sampled(length).bytes
        };
        assert_eq!([bytes(0, 0..0), bytes(127, 0..127), bytes(128, 0..128)], [0, 1270, 128_000]);
        assert_eq!([bytes(6400, 3200..4800), bytes(6400, 0..0)], [1_600_000, 64_000]);
    }
}
