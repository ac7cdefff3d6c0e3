//! What commands write beyond what their requests tell.
//!
//! For: `COPY`, `BITOP`, `SUNIONSTORE`, scripts and kin. If each made room for its few bytes only, they would write faster
//! than keys go; so each is taken to bring as much more as the last ones of its name did.
//! Not here: growth that a request names (`command::growth`), making the room (`here`), what they tell while they run (`leeway`).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use korum_protocol::command::CommandId;

/// The last command counts for this part of the mean: a new block of a list, now and then, makes no write a long one.
const WEIGHT_PART: u64 = 8;
/// None counts for more than this part of the limit, so little goes in vain behind a single large one.
pub(super) const LIMIT_PART: u64 = 128;
/// The same among lengthy commands, where large ones are the rule.
pub(super) const LENGTHY_LIMIT_PART: u64 = 16;
/// Less is nothing, bytes: usual writes change no line of a cache that workers share.
const BYTES_MIN: usize = 512;

/// A moving mean for each command, bytes.
pub struct Surplus {
    means: Box<[AtomicU64]>,
    limit_part: u64,
}

impl Surplus {
    /// In which none counts for more than this part of the limit.
    pub(super) fn new(limit_part: u64) -> Self {
        Self { means: CommandId::ALL.iter().map(|_| AtomicU64::new(0)).collect(), limit_part }
    }

    /// What the next such command is taken to bring beyond what is known of it, under a limit; both are bytes.
    pub(super) fn expected(&self, id: CommandId, limit: u64) -> usize {
        match self.means[id as usize].load(Relaxed) {
            // Every write comes here, and dividing takes long.
            0 => 0,
            mean => mean.min(limit / self.limit_part) as usize,
        }
    }

    /// A command has brought so many bytes more than was known. Of two at once, one may not count.
    pub fn note(&self, id: CommandId, bytes: usize, limit: u64) {
        let mean = &self.means[id as usize];
        let before = mean.load(Relaxed);
        let counted = if bytes < BYTES_MIN { 0 } else { (bytes as u64).min(limit / self.limit_part) };
        let after = (before * (WEIGHT_PART - 1) + counted) / WEIGHT_PART;
        if after != before {
            mean.store(after, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_taken_to_bring_what_the_last_of_its_name_did_but_only_a_part_of_the_limit() {
        let (surplus, limit) = (Surplus::new(LIMIT_PART), 128_000_000);
        let after = |times, bytes| {
            (0..times).for_each(|_| surplus.note(CommandId::Copy, bytes, limit));
            surplus.expected(CommandId::Copy, limit)
        };
        assert_eq!([after(100, 100), after(1, 100_000_000)], [0, 125_000]);
        assert_eq!(after(100, 50_000), 50_000);
        assert_eq!([surplus.expected(CommandId::Set, limit), surplus.expected(CommandId::Copy, 128)], [0, 1]);
        assert_eq!(after(100, 0), 0);
    }
}
