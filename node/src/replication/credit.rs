//! How much of writes may be under way to a replica.
//!
//! For: what it has granted, against what was sent and is not acknowledged. A replica takes whatever arrives, and its word
//! that it is full comes too late for that: so it says beforehand how much it can take. If that is nothing, long values pause.
//! Not here: how much that is (`store::limit`), writes that are longer (`promise`), chunks of streams (`rebalance::window`).

use std::collections::VecDeque;
use std::time::Duration;

use super::answer::MIDDLING_ONLY;
use crate::env::Tick;
use crate::store::limit::MIDDLING_BYTES_MAX;

/// What may be under way however little is granted, bytes: several of the shortest large writes.
const BYTES_MIN: u64 = 1 << 20;
/// A credit covers a long write if it is so many times that: the replica's own clients may take the room meanwhile.
const COVER_TIMES: u64 = 4;
/// For so long a replica that grants nothing at all is sent no long value, as those of its own clients wait: then
/// it is something else that takes its memory.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How much of a credit is left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Balance {
    /// More than half.
    Good,
    /// Some.
    Low,
    /// Nothing.
    Spent,
}

/// Of one kind of writes on one link.
#[derive(Default)]
pub struct Credit {
    /// The replica's last word, bytes; `None` is no bound.
    granted: Option<u64>,
    /// Positions in their lane, ascending, with the bytes of each.
    under_way: VecDeque<(u64, u64)>,
    bytes: u64,
    /// A write was turned away, and there has been no room since.
    is_awaited: bool,
}

/// Of long values and new copies: none is sent for a moment while too much is resident at the replica.
#[derive(Default)]
pub struct Pause {
    /// Since when it grants nothing.
    middling: Spell,
    /// Since when it grants nothing for what is longer.
    longer: Spell,
}

#[derive(Default)]
struct Spell {
    since: Option<Tick>,
    /// That was not long ago, at the replica's last word.
    was_on: bool,
}

impl Spell {
    fn is_on(&self, now: Tick) -> bool {
        self.since.is_some_and(|since| now.since(since) < PAUSE_MAX)
    }

    /// True if it has just ended.
    fn note(&mut self, lasts: bool, now: Tick) -> bool {
        self.since = lasts.then(|| self.since.unwrap_or(now));
        let is_on = self.is_on(now);
        std::mem::replace(&mut self.was_on, is_on) && !is_on
    }
}

impl Pause {
    /// Does a long write of so many bytes wait? Not for longer if the replica falls silent.
    pub fn holds_up(&self, bytes: usize, now: Tick) -> bool {
        self.middling.is_on(now) || bytes as u64 > MIDDLING_BYTES_MAX && self.longer.is_on(now)
    }

    /// Did any wait at its last word?
    pub fn was_on(&self) -> bool {
        self.middling.was_on || self.longer.was_on
    }

    /// The replica grants so many bytes. True if writes that wait may go on.
    pub fn note(&mut self, granted: Option<u64>, now: Tick) -> bool {
        let granted = granted.unwrap_or(u64::MAX);
        self.middling.note(granted == 0, now) | self.longer.note(granted <= MIDDLING_ONLY, now)
    }
}

impl Credit {
    /// May another write be sent? It may go beyond what is granted.
    pub fn ask(&mut self) -> bool {
        let is_open = self.is_open();
        self.is_awaited |= !is_open;
        is_open
    }

    /// Is a write of so many bytes well within what is granted?
    #[must_use]
    pub fn covers(&self, bytes: u64) -> bool {
        self.balance(COVER_TIMES * bytes) < Balance::Spent
    }

    /// A write of so many bytes was appended at this position.
    pub fn spend(&mut self, position: u64, bytes: u64) {
        self.under_way.push_back((position, bytes));
        self.bytes += bytes;
    }

    /// The replica has acknowledged a position, and grants so many bytes. True if writes that wait may go on.
    pub fn renew(&mut self, acknowledged: u64, granted: Option<u64>) -> bool {
        while let Some((_, bytes)) = self.under_way.pop_front_if(|(position, _)| *position <= acknowledged) {
            self.bytes -= bytes;
        }
        self.granted = granted;
        self.is_open() && std::mem::take(&mut self.is_awaited)
    }

    fn is_open(&self) -> bool {
        self.balance(0) < Balance::Spent
    }

    /// How much is left beside so many bytes that are not spent yet.
    pub fn balance(&self, beside: u64) -> Balance {
        match self.granted.map(|granted| granted.max(BYTES_MIN)) {
            Some(granted) if self.bytes + beside >= granted => Balance::Spent,
            Some(granted) if self.bytes + beside >= granted / 2 => Balance::Low,
            _ => Balance::Good,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_wait_until_enough_is_acknowledged_and_are_told_once() {
        let (mut credit, granted) = (Credit::default(), Some(2 * BYTES_MIN));
        (1..=3).for_each(|position| credit.spend(position, BYTES_MIN));
        assert!(credit.ask(), "no bound was named");
        assert!(!credit.renew(0, granted));
        assert!(!credit.ask());
        assert!(!credit.renew(1, granted));
        assert!(credit.renew(2, granted));
        assert!(credit.ask());
        assert!(!credit.renew(3, granted));
    }

    #[test]
    fn a_long_write_is_covered_by_several_times_its_length_beside_what_is_under_way() {
        let mut credit = Credit::default();
        assert!(credit.covers(1 << 40), "no bound was named");
        credit.renew(0, Some(100 << 20));
        assert_eq!([24, 26].map(|mib| credit.covers(mib << 20)), [true, false]);
        credit.spend(1, 24 << 20);
        assert!(!credit.covers(24 << 20));
    }

    #[test]
    fn a_pause_lasts_while_nothing_is_granted_but_not_for_long() {
        let mut pause = Pause::default();
        let mut note =
            |granted, after| (pause.note(granted, Tick(1) + after), pause.holds_up(10_000, Tick(1) + after));
        assert_eq!(note(None, Duration::ZERO), (false, false));
        assert_eq!(note(Some(0), Duration::ZERO), (false, true));
        assert_eq!(note(Some(100), PAUSE_MAX / 2), (true, false));
        assert_eq!(note(Some(0), PAUSE_MAX), (false, true));
        assert_eq!(note(Some(0), 2 * PAUSE_MAX), (true, false));
        assert_eq!(note(Some(0), 3 * PAUSE_MAX), (false, false));
    }

    #[test]
    fn room_for_middling_values_is_none_for_longer_ones() {
        let mut pause = Pause::default();
        let mut note = |granted, after| {
            let now = Tick(1) + after;
            (pause.note(Some(granted), now), [10_000, 200_000].map(|bytes| pause.holds_up(bytes, now)))
        };
        assert_eq!(note(0, Duration::ZERO), (false, [true, true]));
        assert_eq!(note(MIDDLING_ONLY, PAUSE_MAX / 2), (true, [false, true]));
        assert_eq!(note(MIDDLING_ONLY, PAUSE_MAX), (true, [false, false]));
        assert_eq!(note(0, 2 * PAUSE_MAX), (false, [true, true]));
    }

    #[test]
    fn who_grants_nothing_is_sent_a_little_at_a_time() {
        let mut credit = Credit::default();
        credit.renew(0, Some(0));
        credit.spend(1, BYTES_MIN - 1);
        assert!(credit.ask());
        credit.spend(2, 1);
        assert!(!credit.ask());
    }
}
