//! What is usual among the keys that the hand has seen lately.
//!
//! For: telling a large key from a small one, and the age of a key that the hand meets for the first time.
//! Not here: how cold they are (`heat`, `threshold`).
//!
//! The hand rests until a node is full, and never comes to replicas. So at first, and after a failover, it meets keys of
//! all ages, and has only their access marks to tell them by.

use super::ROUND_SHARE;

/// About so many keys count.
const SAMPLES: f32 = 4096.0;

/// Sums over keys.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Census {
    keys: f32,
    bytes: f32,
    /// Those that the hand met for the first time.
    strangers: f32,
    /// Of these.
    idle_seconds: f32,
}

impl Census {
    /// Counts keys of so many bytes together.
    pub fn count(&mut self, keys: usize, bytes: usize) {
        self.keys += keys as f32;
        self.bytes += bytes as f32;
    }

    /// One of them was never met before.
    pub fn count_stranger(&mut self, idle_seconds: u32) {
        self.strangers += 1.0;
        self.idle_seconds += idle_seconds as f32;
    }

    /// What is beyond the last few thousand keys counts less.
    pub fn fade(&mut self) {
        let kept = (SAMPLES / self.keys).min(1.0);
        for sum in [&mut self.keys, &mut self.bytes, &mut self.strangers, &mut self.idle_seconds] {
            *sum *= kept;
        }
    }

    /// Which part of the usual size a byte is.
    pub fn keys_per_byte(&self) -> f32 {
        (self.keys + 1.0) / (self.bytes + 1.0)
    }

    /// Rounds that a stranger would have been passed in, had the hand been going: none, if it has.
    pub fn missed_rounds(&self, idle_seconds: u32) -> usize {
        // So many would have made room for all strangers, the oldest of which is idle for twice the mean.
        let rounds = self.strangers / (self.keys + 1.0) / ROUND_SHARE as f32;
        let longest = 2.0 * self.idle_seconds / (self.strangers + 1.0) + 1.0;
        (rounds * (idle_seconds as f32 / longest).min(1.0)) as usize
    }
}
