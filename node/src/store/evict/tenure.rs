//! How much longer a key stays for having been used more than once.
//!
//! For: keys that are wanted a lot for a while and then never again, such as sessions and the entries of a feed. They would
//! stay for long on their uses, while newer ones go that are still wanted. So further uses count less while keys that had few
//! are missed far more often than those that had many, and in full again when they are not.
//! Not here: counting that (`regret`), keys without any use (`trial`), what uses do to coldness (`heat`).

use super::regret::{Regret, Regrets};

/// Further uses count nothing behind so many steps.
const STEPS_MAX: u8 = 12;
/// They count less by so many steps in a round, and more by one.
const STEPS_DOWN: u8 = 2;
/// Keys that were used often are taken to be missed half of the time until some have gone: that none go says nothing against them.
const PRESUMED: Regret = Regret { gone: 1, missed: 1 };

/// What further uses count now; in full at first.
#[derive(Debug, Default)]
pub(super) struct Tenure {
    steps: u8,
    /// Of keys with few uses or none, since it was last weighed.
    few: Regret,
    /// Of the others; also earlier, where few of them go.
    many: Regret,
}

impl Tenure {
    /// What each use behind the first counts, from 1 down to 0.
    pub fn worth(&self) -> f32 {
        1.0 - f32::from(self.steps) / f32::from(STEPS_MAX)
    }

    /// A round has ended with these regrets.
    pub fn weigh(&mut self, round: Regrets) {
        self.few += round.unused + round.seldom;
        self.many += round.often;
        if !self.few.is_telling() {
            return;
        }
        let few = std::mem::take(&mut self.few);
        self.steps = if few.outweighs(self.many + PRESUMED) {
            STEPS_MAX.min(self.steps + STEPS_DOWN)
        } else {
            self.steps.saturating_sub(1)
        };
        self.many = self.many.within(few.gone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The worth behind so many rounds, in each of which so many keys went and were missed: with few uses, and with many.
    fn worth_after(tenure: &mut Tenure, rounds: usize, few: (u32, u32), many: (u32, u32)) -> f32 {
        let [seldom, often] = [few, many].map(|(gone, missed)| Regret { gone, missed });
        (0..rounds).for_each(|_| tenure.weigh(Regrets { seldom, often, ..Regrets::default() }));
        tenure.worth()
    }

    #[test]
    fn uses_count_less_while_keys_with_many_are_not_missed_and_in_full_again_when_they_are() {
        let tenure = &mut Tenure::default();
        assert_eq!(worth_after(tenure, 3, (1000, 500), (1000, 10)), 0.5);
        assert_eq!(worth_after(tenure, 9, (1000, 500), (1000, 10)), 0.0);
        assert_eq!(worth_after(tenure, 15, (1000, 500), (1000, 400)), 1.0);
    }

    #[test]
    fn they_count_in_full_while_no_such_key_goes() {
        assert_eq!(worth_after(&mut Tenure::default(), 100, (1000, 900), (0, 0)), 1.0);
    }
}
