//! Large writes are read no further while resident memory is at the brim: most of the tenth above the limit is taken.
//!
//! For: a bound that holds whatever takes the memory, and however many values arrive at once. The system is asked before
//! each piece, and what is not read stays with its sender.
//! Not here: making room meanwhile (`coming`, `here`, `gather`), writes that are whole already (`swell`, `ration`).
//!
//! A write goes from its client to its primary and on to the copies, and each node on the way holds it until the next has
//! it. So the further a value has come, the more may be resident for it: what is under way ends before more begins.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::overhead::of_buffers;
use crate::admin::process;
use crate::env::Tick;
use crate::node::Node;

/// Between two looks of whoever waits.
pub const BRIM_LOOK: Duration = Duration::from_millis(2);
/// No inlet is shut for longer at a time: then it is something else that takes the memory, or nothing may go.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);
/// For so long after that it stays open.
pub(super) const EXCUSE: Duration = Duration::from_secs(3);
/// Somebody is taken to wait for so long after looking: several looks, also on a busy machine.
const AWAITED: Duration = Duration::from_millis(30);

/// The way by which a large write comes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Inlet {
    /// From its client.
    Client,
    /// From the node that its client is connected to.
    Forward,
    /// From its primary.
    Copy,
}

impl Inlet {
    const ALL: [Self; 3] = [Self::Client, Self::Forward, Self::Copy];

    /// What may be resident above a limit for this inlet, bytes: tenths of the room that buffers have. The rest is for
    /// the last piece at each inlet, and for what the sockets from primaries still hold when these are told to wait.
    pub(super) fn allowance(self, limit: u64) -> u64 {
        let tenths = match self {
            Self::Client => 5,
            Self::Forward => 6,
            Self::Copy => 7,
        };
        of_buffers(limit, tenths)
    }
}

/// How high resident memory stands, and who waits. All moments are [`Tick`]s, 0 being none.
#[derive(Default)]
pub(super) struct Brim {
    /// What clients hold beside large writes, bytes: that has a bound of its own, and waiting would not make it less.
    excused: AtomicU64,
    /// Until when somebody is taken to wait.
    awaited_until: AtomicU64,
    /// By [`Inlet`].
    gates: [Gate; 3],
}

#[derive(Default)]
struct Gate {
    /// At the last look.
    is_shut: AtomicBool,
    /// When a write first found it so.
    since: AtomicU64,
    /// Until when it stays open, since a wait was in vain.
    open_until: AtomicU64,
}

impl Brim {
    /// Clients hold so many bytes beside large writes.
    pub(super) fn excuse(&self, bytes: u64) {
        self.excused.store(bytes, Relaxed);
    }

    /// So many bytes are resident.
    pub(super) fn note(&self, node: &Node, resident: u64, now: Tick) {
        // Room that is booked for a copy is taken for all others.
        let booked = |inlet| if inlet == Inlet::Copy { 0 } else { node.limit.bookings.outstanding() };
        self.note_over(
            Inlet::ALL.map(|inlet| self.over(node, resident + booked(inlet))),
            node.live.maxmemory(),
            now,
        );
    }

    /// By how much so many resident bytes are above the limit, as far as waiting can mend it.
    fn over(&self, node: &Node, resident: u64) -> u64 {
        let (data, limit) = (node.store().counted_bytes(), node.live.maxmemory());
        let taken = node.limit.overhead.used(data, limit) + resident;
        let explained = node.limit.overhead.used(data, 0) + self.excused.load(Relaxed);
        if node.may_evict() { taken.saturating_sub(explained).saturating_sub(limit) } else { 0 }
    }

    fn note_over(&self, by_inlet: [u64; 3], limit: u64, now: Tick) {
        for ((gate, inlet), bytes) in self.gates.iter().zip(Inlet::ALL).zip(by_inlet) {
            let is_shut = bytes > inlet.allowance(limit) && now.0 >= gate.open_until.load(Relaxed);
            gate.is_shut.store(is_shut, Relaxed);
            if !is_shut {
                gate.since.store(0, Relaxed);
            }
        }
        let _ = self.awaited_until.fetch_update(Relaxed, Relaxed, |until| (until <= now.0).then_some(0));
    }

    /// Does a write wait? Then all that is too much has to go, however little it is.
    pub(super) fn is_awaited(&self) -> bool {
        self.awaited_until.load(Relaxed) != 0
    }

    /// Was the inlet shut at the last look?
    pub(super) fn is_shut(&self, inlet: Inlet) -> bool {
        self.gates[inlet as usize].is_shut.load(Relaxed)
    }

    /// Has a write to wait at the inlet, by the last look?
    fn holds(&self, inlet: Inlet, now: Tick) -> bool {
        let gate = &self.gates[inlet as usize];
        if !gate.is_shut.load(Relaxed) {
            return false;
        }
        let since = gate.since.compare_exchange(0, now.0, Relaxed, Relaxed).map_or_else(Tick, |_| now);
        if now.since(since) >= PATIENCE {
            gate.open_until.store((now + EXCUSE).0, Relaxed);
            gate.is_shut.store(false, Relaxed);
            return false;
        }
        self.awaited_until.store((now + AWAITED).0, Relaxed);
        true
    }
}

impl Node {
    /// Has the next piece of a large write to wait? Then it is to be asked again after [`BRIM_LOOK`], and what is too much
    /// goes meanwhile.
    pub fn holds_back(&self, inlet: Inlet) -> bool {
        if self.live.maxmemory() == 0 {
            return false;
        }
        let now = self.clock().now();
        self.limit.brim.note(self, process::resident_bytes(), now);
        let holds = self.limit.brim.holds(inlet, now);
        if holds {
            self.limit.here.ask();
        }
        holds
    }

    /// Bytes that are missing for so many more to be resident. If there are any, what is too much goes for a moment.
    pub(super) fn ask_for_resident(&self, bytes: usize) -> u64 {
        let taken = process::resident_bytes() + self.limit.bookings.outstanding();
        let over = self.limit.brim.over(self, taken + bytes as u64);
        let missing = over.saturating_sub(Inlet::Forward.allowance(self.live.maxmemory()));
        if missing > 0 {
            self.limit.brim.awaited_until.store((self.clock().now() + AWAITED).0, Relaxed);
            self.limit.here.ask();
        }
        missing
    }

    /// Are primaries to hold back the rest of the large copies that they have begun to send?
    #[must_use]
    pub fn is_at_brim(&self) -> bool {
        self.limit.brim.is_shut(Inlet::Copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 1000 << 20;

    #[test]
    fn what_has_come_further_waits_later_and_all_wait_within_the_tenth() {
        let brim = Brim::default();
        let waits = |over_mib: u64| {
            brim.note_over([over_mib << 20; 3], LIMIT, Tick(1));
            Inlet::ALL.map(|inlet| brim.holds(inlet, Tick(1)))
        };
        let expected = [[false; 3], [true, false, false], [true, true, false], [true; 3]];
        assert_eq!([45, 55, 65, 75].map(waits), expected);
    }

    #[test]
    fn a_wait_in_vain_opens_its_inlet_for_a_while_and_no_other() {
        let brim = Brim::default();
        let holds = |over, after| {
            brim.note_over([over; 3], LIMIT, Tick(1) + after);
            (brim.holds(Inlet::Client, Tick(1) + after), brim.is_awaited())
        };
        assert_eq!(holds(LIMIT, Duration::ZERO), (true, true));
        assert_eq!(holds(0, PATIENCE / 2), (false, false));
        assert_eq!(holds(LIMIT, PATIENCE), (true, true), "patience begins anew when there was room");
        assert_eq!(holds(LIMIT, 2 * PATIENCE), (false, false));
        assert_eq!(holds(LIMIT, PATIENCE + EXCUSE), (false, false));
        assert!(brim.is_shut(Inlet::Copy));
        assert_eq!(holds(LIMIT, 2 * PATIENCE + EXCUSE), (true, true));
    }
}
