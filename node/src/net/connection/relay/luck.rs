//! Whether a connection's reads are worth a trip.
//!
//! For: keeping one whose trips fail, such as a reader of long strings, from paying for most of its reads twice; pure.
//! Not here: why they fail (`relay`).

/// Longest pause, in batches: what fails then is rarer than a 99.9th percentile shows.
const PAUSE_MAX: u16 = 1024;
/// A trip that ends well takes this part off the penalty: it shrinks where fewer than one in twelve fail.
const FORGIVEN_PART: u16 = 16;

/// What has become of the last trips of a connection.
#[derive(Default)]
pub struct Luck {
    /// Batches that it runs the general way before its next trip.
    pause: u16,
    /// The pause after a failure, each of which doubles it.
    penalty: u16,
}

impl Luck {
    /// May this batch be a trip?
    pub fn allows(&mut self) -> bool {
        let allows = self.pause == 0;
        self.pause = self.pause.saturating_sub(1);
        allows
    }

    /// A trip has ended.
    pub fn note(&mut self, is_well: bool) {
        if is_well {
            self.penalty -= self.penalty.div_ceil(FORGIVEN_PART);
        } else {
            self.penalty = (2 * self.penalty + 2).min(PAUSE_MAX);
            self.pause = self.penalty;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_trips_are_made_where_many_fail_and_nearly_all_where_few_do_whatever_was_before() {
        for penalty in [0, PAUSE_MAX] {
            let trips = |one_fails_of: usize| {
                let (mut luck, mut trips) = (Luck { pause: penalty, penalty }, 0);
                for _ in 0..100_000 {
                    if luck.allows() {
                        trips += 1;
                        luck.note(trips % one_fails_of != 0);
                    }
                }
                trips
            };
            assert!(trips(1) < 200 && trips(2) < 400 && trips(100) > 95_000, "from {penalty}");
        }
    }
}
