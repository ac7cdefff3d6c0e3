//! A node that has found itself far above a new limit, and evicts much at once.
//!
//! For: knowing until when its gaps tell nothing of what the allocator loses: they are about to be closed, and no more keys
//! must go for them. Figures in, figures out.
//! Not here: evicting (`here`), closing gaps (`store::gather`), the loss (`overhead`).

use std::time::Duration;

use crate::env::Tick;

/// Gaps are taken to be closed after as long again as evicting took, and this.
const CLOSING: Duration = Duration::from_secs(1);
/// It goes on whenever this part of the data has gone.
const STEP_PART: u64 = 256;

pub(super) struct Shedding {
    began: Tick,
    /// When it last went on, and the bytes of data then.
    last: (Tick, u64),
}

impl Shedding {
    pub(super) fn begin(data: u64, now: Tick) -> Self {
        Self { began: now, last: (now, data) }
    }

    /// Is it over, with so many bytes of data, of which still far too much is there or not?
    pub(super) fn is_over(&mut self, data: u64, is_pressing: bool, now: Tick) -> bool {
        if is_pressing && data < self.last.1 - self.last.1 / STEP_PART {
            self.last = (now, data);
        }
        now.since(self.last.0) > self.last.0.since(self.began) + CLOSING
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_lasts_as_long_again_as_keys_went_for_it() {
        let looks = |looks: [(u32, u64, bool); 3]| {
            let mut shedding = Shedding::begin(9000, Tick(0));
            looks.map(|(at, data, is_pressing)| shedding.is_over(data, is_pressing, Tick(0) + CLOSING * at))
        };
        assert_eq!(looks([(1, 5000, true), (3, 4000, false), (4, 3000, false)]), [false, false, true]);
        assert_eq!(looks([0, 1, 2].map(|at| (at, 9000, true))), [false, false, true], "no key may go");
    }
}
