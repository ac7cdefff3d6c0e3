//! What is usual among the keys that the hand has seen lately.
//!
//! For: telling a large key from a small one, and the age of a key that the hand meets for the first time.
//! Not here: how cold they are (`heat`, `threshold`).
//!
//! The hand rests until a node is full, and never comes to replicas. So at first, and after a failover, it meets keys of
//! all ages, and has only their access marks to tell them by.

use super::ROUND_SHARE;

/// Up to so many keys count.
const SAMPLES: u32 = 4096;
/// Idle times are counted in two bins for each power of two, up to the longest that an access mark tells.
const BINS: usize = 2 * 24;

/// Sums over keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Census {
    keys: u32,
    bytes: usize,
    /// Those that the hand met for the first time, by how long they were idle.
    strangers: [u32; BINS],
}

impl Default for Census {
    fn default() -> Self {
        Self { keys: 0, bytes: 0, strangers: [0; BINS] }
    }
}

impl Census {
    /// Counts keys of so many bytes together.
    pub fn count(&mut self, keys: usize, bytes: usize) {
        self.keys += keys as u32;
        self.bytes += bytes;
    }

    /// One of them was never met before.
    pub fn count_stranger(&mut self, idle_seconds: u32) {
        self.strangers[bin_of(idle_seconds).0] += 1;
    }

    /// What is beyond the last few thousand keys counts less.
    pub fn fade(&mut self) {
        while self.keys > SAMPLES {
            (self.keys, self.bytes) = (self.keys / 2, self.bytes / 2);
            self.strangers = self.strangers.map(|count| count / 2);
        }
    }

    /// Which part of the usual size a byte is.
    pub fn keys_per_byte(&self) -> f32 {
        (self.keys + 1) as f32 / (self.bytes + 1) as f32
    }

    /// Rounds that a stranger would have been passed in, had the hand been going: none, if it has.
    ///
    /// So many would have made room for those that came after it, and for half of those of its own second. How long
    /// that took does not count: after a pause all keys of a scan would be new, and those that were read before it old.
    pub fn missed_rounds(&self, idle_seconds: u32) -> usize {
        let (bin, part) = bin_of(idle_seconds);
        let later = self.strangers[..bin].iter().sum::<u32>() as f32 + part * self.strangers[bin] as f32;
        (later / ((self.keys + 1) as f32 * ROUND_SHARE as f32)) as usize
    }
}

/// The bin of an idle time, and which part of that bin lies before the middle of its second.
fn bin_of(idle_seconds: u32) -> (usize, f32) {
    let shift = idle_seconds.max(2).ilog2() - 1;
    let (bin, width) = (2 * shift + (idle_seconds >> shift), 1_u32 << shift);
    ((bin as usize).min(BINS - 1), ((idle_seconds % width) as f32 + 0.5) / width as f32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_spread_over_the_rounds_of_a_whole_turnover_at_any_pace() {
        for seconds_apart in [1, 7, 100, 16_000] {
            let mut census = Census::default();
            census.count(1000, 0);
            (0..1000).for_each(|rank| census.count_stranger(rank * seconds_apart));
            let rounds: Vec<_> = (0..1000).map(|rank| census.missed_rounds(rank * seconds_apart)).collect();
            assert!(rounds.is_sorted());
            assert_eq!([rounds[0], rounds[280], rounds[530]], [0, 2, 4]);
        }
    }
}
