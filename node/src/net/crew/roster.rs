//! How many workers serve clients, and which one needs relief.
//!
//! For: deciding that from what became of their time. Pure.
//! Not here: looking, and moving connections (`crew`).
//!
//! ```text
//!        more are busy than have a processor, and fewer could do all that they get done
//! All ─────────────────────────────────────────────────────────────────────────────────► Fewer
//!     ◄─────────────────────────────────────────────────────────────────────────────────
//!        the shift is over; or they are overloaded, and a processor is free or they get less than all did
//! ```

use std::time::Duration;

use crate::env::Tick;

/// So long some are off duty at most; and so long none is after that was ended early. Each change moves their connections.
const SHIFT: Duration = Duration::from_secs(10);
/// Workers that wait beside a free processor are not asked about for so long: a quota holds them up, which lasts.
const LULL: Duration = Duration::from_secs(1);
/// A worker is busy if it wants a processor for this part of the time,
const BUSY: f32 = 0.25;
/// has time for another's connection up to this one,
const AT_EASE: f32 = 0.5;
/// and is overloaded from this one on.
const OVERLOADED: f32 = 0.9;
/// Workers are crowded if they wait for this part of the time that they run.
const CROWDED: f32 = 0.2;
/// Fewer workers do the same in so much less time, in processors: their rounds are fuller, and none is interrupted.
const SAVED: f32 = 0.125;
/// So much of a processor has to be idle to be free.
const FREE: f32 = 0.75;
/// They get less than all did below this part of it.
const LESS: f32 = 0.7;
/// In so many looks in a row they have to be too few: a single one sees whatever else the machine does for a moment.
const LOOKS_TOO_FEW: u8 = 3;

/// What became of the time of a worker between two looks, in parts of it.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Load {
    /// It had a processor.
    pub ran: f32,
    /// It waited for one.
    pub waited: f32,
}

impl Load {
    fn wanted(self) -> f32 {
        self.ran + self.waited
    }

    /// Is it worth a closer look?
    pub fn is_noticeable(self) -> bool {
        self.wanted() >= BUSY / 4.0
    }
}

/// One worker is to hand a connection to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Relief {
    pub source: usize,
    pub target: usize,
}

/// Who is on duty: the first so many.
#[derive(Clone, Copy, Debug)]
pub enum Roster {
    All {
        /// Before this moment that stays so.
        until: Tick,
    },
    Fewer {
        count: usize,
        until: Tick,
        /// Processors that all had before.
        had: f32,
        /// Looks in a row that have found them too few.
        doubts: u8,
    },
}

impl Default for Roster {
    fn default() -> Self {
        Self::All { until: Tick(0) }
    }
}

impl Roster {
    /// How many of all `workers` are.
    pub fn on_duty(self, workers: usize) -> usize {
        match self {
            Self::All { .. } => workers,
            Self::Fewer { count, .. } => count,
        }
    }

    /// Does it matter how many processors are idle, with these loads of all workers?
    pub fn asks_for_idle(self, loads: &[Load], now: Tick) -> bool {
        match self {
            Self::All { until } => now >= until && are_crowded(loads) && enough(loads, 0.0).is_some(),
            Self::Fewer { count, .. } => is_any_overloaded(&loads[..count]),
        }
    }

    /// Behind a look. `idle`: processors, if that was asked for in this look and in the one before.
    #[must_use]
    pub fn next(self, loads: &[Load], idle: Option<f32>, now: Tick) -> Self {
        let idle = idle.filter(|_| self.asks_for_idle(loads, now));
        match self {
            Self::All { .. } => match idle.and_then(|idle| enough(loads, idle)) {
                Some(count) => Self::Fewer { count, until: now + SHIFT, had: ran(loads), doubts: 0 },
                None if idle.is_some_and(|idle| idle >= FREE) => Self::All { until: now + LULL },
                None => self,
            },
            Self::Fewer { until, .. } if now >= until => Self::All { until: now },
            Self::Fewer { count, until, had, doubts } => {
                let are_too_few = idle.is_some_and(|idle| idle >= FREE || ran(loads) < LESS * had);
                match if are_too_few { doubts + 1 } else { 0 } {
                    LOOKS_TOO_FEW => Self::All { until: now + SHIFT },
                    doubts => Self::Fewer { count, until, had, doubts },
                }
            }
        }
    }
}

/// Pairs each overloaded worker with one that is at ease, the busiest with the idlest. `loads`: of those on duty.
pub fn reliefs(loads: &[Load]) -> impl Iterator<Item = Relief> {
    let mut order: Vec<usize> = (0..loads.len()).collect();
    order.sort_by(|&one, &other| loads[one].wanted().total_cmp(&loads[other].wanted()));
    (0..order.len())
        .map(move |rank| Relief { source: order[order.len() - 1 - rank], target: order[rank] })
        .take_while(|it| loads[it.source].wanted() >= OVERLOADED && loads[it.target].wanted() <= AT_EASE)
}

fn ran(loads: &[Load]) -> f32 {
    loads.iter().map(|load| load.ran).sum()
}

fn are_crowded(loads: &[Load]) -> bool {
    loads.iter().map(|load| load.waited).sum::<f32>() >= CROWDED * ran(loads)
}

fn is_any_overloaded(loads: &[Load]) -> bool {
    loads.iter().any(|load| load.wanted() >= OVERLOADED)
}

/// As many workers as there are processors for them, if that is fewer than are busy. Half of all at least, which bounds
/// what a wrong guess costs.
fn enough(loads: &[Load], idle: f32) -> Option<usize> {
    let (needed, at_hand) = ((ran(loads) - SAVED).ceil(), (ran(loads) + idle).round());
    let count = (needed.max(at_hand) as usize).max(loads.len().div_ceil(2));
    (count < loads.iter().filter(|load| load.wanted() >= BUSY).count()).then_some(count)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LOOK: Duration = Duration::from_millis(50);
    const SHARING: Load = Load { ran: 0.5, waited: 0.3 };
    const FULL: Load = Load { ran: 0.97, waited: 0.01 };
    const IDLE: Load = Load { ran: 0.0, waited: 0.0 };

    #[derive(Default)]
    struct Machine {
        roster: Roster,
        now: Tick,
    }

    impl Machine {
        /// Who is on duty after so many looks that all see the same.
        fn after(&mut self, looks: u32, loads: &[Load], idle: f32) -> usize {
            for _ in 0..looks {
                self.now = self.now + LOOK;
                self.roster = self.roster.next(loads, Some(idle), self.now);
            }
            self.roster.on_duty(loads.len())
        }

        fn with_one_of_two() -> Self {
            let mut machine = Self::default();
            assert_eq!(machine.after(1, &[SHARING; 2], 0.1), 1);
            machine
        }
    }

    #[test]
    fn as_many_stay_as_have_a_processor_and_half_at_least() {
        let stay = |loads: &[Load], idle| Machine::default().after(1, loads, idle);
        assert_eq!(stay(&[Load { ran: 0.75, waited: 0.25 }; 16], 0.0), 12);
        assert_eq!(stay(&[SHARING; 16], 2.0), 10);
        assert_eq!(stay(&[Load { ran: 0.1, waited: 0.9 }; 16], 0.0), 8);
    }

    #[test]
    fn all_stay_where_fewer_would_gain_nothing() {
        let stay = |loads: &[Load], idle| Machine::default().after(100, loads, idle);
        assert_eq!(stay(&[FULL; 2], 0.0), 2, "nobody waits");
        assert_eq!(stay(&[Load { ran: 0.67, waited: 0.33 }; 2], 0.0), 2, "one could not do it");
        assert_eq!(stay(&[SHARING; 2], 30.0), 2, "a quota holds them up, not their number");
        assert_eq!(stay(&[SHARING, IDLE], 0.0), 2, "only one is busy");
        assert_eq!(stay(&[Load { ran: 0.05, waited: 0.1 }; 2], 0.0), 2, "there is little to do");
    }

    #[test]
    fn under_a_quota_the_system_is_seldom_asked() {
        let mut machine = Machine::default();
        machine.after(1, &[SHARING; 2], 30.0);
        assert_eq!(
            [LOOK, LULL].map(|time| machine.roster.asks_for_idle(&[SHARING; 2], machine.now + time)),
            [false, true]
        );
    }

    #[test]
    fn all_come_back_after_a_shift_and_may_leave_again_at_once() {
        let mut machine = Machine::with_one_of_two();
        assert_eq!(machine.after(100, &[FULL, IDLE], 0.1), 1);
        assert_eq!(machine.after(99, &[IDLE; 2], 2.0), 1);
        assert_eq!(machine.after(1, &[FULL, IDLE], 0.1), 2);
        assert_eq!(machine.after(1, &[SHARING; 2], 0.1), 1);
    }

    #[test]
    fn all_come_back_for_a_shift_when_a_processor_is_free_or_fewer_get_less() {
        for (load, idle) in [(FULL, 1.0), (Load { ran: 0.5, waited: 0.5 }, 0.0)] {
            let mut machine = Machine::with_one_of_two();
            for _a_moment in 0..5 {
                assert_eq!(machine.after(2, &[load, IDLE], idle), 1);
                assert_eq!(machine.after(1, &[FULL, IDLE], 0.1), 1);
            }
            assert_eq!(machine.after(3, &[load, IDLE], idle), 2);
            assert_eq!(machine.after(199, &[SHARING; 2], 0.1), 2);
            assert_eq!(machine.after(1, &[SHARING; 2], 0.1), 1);
        }
    }

    #[test]
    fn the_busiest_is_relieved_by_the_idlest() {
        let loads = [0.4, 0.95, 0.7, 0.1, 1.0, 0.92].map(|ran| Load { ran, waited: 0.0 });
        let pairs: Vec<_> = reliefs(&loads).map(|it| (it.source, it.target)).collect();
        assert_eq!(pairs, [(4, 3), (1, 0)]);
        assert_eq!(reliefs(&[FULL]).chain(reliefs(&[SHARING, IDLE])).count(), 0);
    }

    proptest! {
        #[test]
        fn half_are_always_on_duty_and_their_number_falls_once_in_a_shift_at_most(
            workers in 1_usize..9,
            looks in prop::collection::vec((prop::array::uniform8((0.0_f32..1.1, 0.0_f32..1.1)), 0.0_f32..3.0), 1..600),
        ) {
            let (mut machine, mut before, mut fell) = (Machine::default(), workers, None);
            for (loads, idle) in looks {
                let count = machine.after(1, &loads.map(|(ran, waited)| Load { ran, waited })[..workers], idle);
                prop_assert!(2 * count >= workers && count <= workers);
                if count < std::mem::replace(&mut before, count) {
                    prop_assert!(fell.replace(machine.now).is_none_or(|then| machine.now.since(then) >= SHIFT));
                }
            }
        }
    }
}
