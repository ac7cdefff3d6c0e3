//! Keeps a node within its memory limit.
//!
//! For: how much memory is used, and whether there is room for a command that writes.
//! Not here: when resident memory is looked at (`watch`), and what waits for it (`brim`, `swell`, `ration`), room on this
//! node (`here`) and on those that have copies (`peers`), values on their way (`coming`, `booking`) and copies of them (`scratch`),
//! who gives how much (`shares`), making it (`evictor`), which keys go (`evict`, `pins`), writes that bring more than they tell
//! (`surplus`, `leeway`, `stretch`).
//!
//! Used memory is what the node needs without data, its data and backlogs, and what the allocator loses on these. Data and
//! backlogs are counted exactly, with every change. The loss is measured: resident memory against what is counted, the
//! least of the last looks, so that buffers that come and go push no data out. They have the tenth above the limit; where
//! that is too little, the rest is reserved below it. Only for a large write that is on its way to the store do keys go
//! ahead. A limit that is too small for the node itself cannot be kept anyway, and leaves room for data.
//!
//! Only primaries evict; their copies are told by effects, as of any deletion. A node that is short because of what it has
//! copies of says so to their primaries (`tell`), and they evict for it.

pub mod again;
mod booking;
mod brim;
mod coming;
mod evictor;
mod here;
mod leeway;
mod pages;
mod peers;
mod pins;
mod ration;
mod scratch;
mod shares;
mod stretch;
mod surplus;
mod swell;
mod tell;
mod watch;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use korum_protocol::command::CommandId;
use korum_protocol::map::PartitionId;
use tokio::sync::Notify;

pub use self::booking::Booking;
use self::booking::Bookings;
use self::brim::Brim;
pub use self::brim::{BRIM_LOOK, Inlet};
pub use self::coming::{Arrivals, Coming, LAPSE};
use self::here::Here;
pub use self::leeway::{Denied, Leeway, Want};
pub use self::pages::choose_pages;
use self::peers::Peers;
pub use self::peers::room_for_copy;
pub use self::pins::Pin;
use self::pins::Pins;
use self::ration::Ration;
pub use self::scratch::Scratch;
use self::scratch::Scratches;
use self::shares::Shares;
use self::stretch::Stretches;
pub use self::stretch::{Attempt, Stretch};
use self::surplus::Surplus;
use self::swell::Swell;
use self::watch::Watch;
use super::allocator::SHORT_BYTES_MAX;
use super::evict::Policy;
use crate::admin::process;
use crate::config::live::POLICIES;
use crate::node::Node;

/// The answer to a command for which there is no room.
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// The same, where the room is missing on another node that has a copy.
pub const OUT_OF_MEMORY_THERE: &str =
    "OOM command not allowed when used memory > 'maxmemory' on another node that has a copy.";

/// So much of any limit is for data, bytes, and a quarter of the rest, whatever the node needs itself.
const ROOM_MIN: u64 = 8 << 20;
/// What is resident above the limit while values of 1 MB are on their way from clients and from two primaries, bytes.
const BUFFER_BYTES: u64 = 9 << 20;
/// Pause of making room while others have to do something.
const ROUND: Duration = Duration::from_millis(2);
/// Looks of which the least counts.
const LOOKS: usize = 30;
/// Less data loses about as much as so many bytes do: pages that are begun, and what the node has come to need.
const DATA_MIN: u64 = 32 << 20;
/// What is wasted from which on what is left is moved together, in 1/1024 of the data.
const WASTE_MIN: u64 = 48;
/// The same with less data than [`DATA_MIN`], in 1/1024 of that: more than a node takes for itself after its start.
const WASTE_MIN_OF_LITTLE: u64 = 256;
/// The most that an allocator is taken to lose, in 1/1024 of the data.
const LOSS_MAX: u64 = 512;
/// By so much of that at most it rises between two looks. What is not counted and stays for half a second pushes data out
/// while too much is resident.
const LOSS_STEP: u64 = 8;

/// Above the limit by this part of it, nothing is written but by those who make room.
const OVER_MAX: u64 = 32;
/// This part of what the limit leaves for data stays, however much is on its way.
const STAYING_PART: u64 = 4;
/// A result is there so many times: as it is made, in the store, and on its way to the copies.
const RESULT_COPIES: usize = 3;
/// For so long other primaries may still make room on a node, though this one cannot.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same where any key may go, so that they surely will: less than a request may take by default.
const PATIENCE_ALL_KEYS: Duration = Duration::from_secs(3);

/// How much memory is used, and how room is made.
pub struct Limit {
    /// What the process needs without data, bytes.
    base: AtomicU64,
    /// What the allocator loses, in 1/1024 of the data, or of [`DATA_MIN`] where there is less.
    loss: AtomicU64,
    /// The same at the last look, without what is kept free for long allocations.
    waste: AtomicU64,
    /// Much was wasted at a look.
    wasteful: Notify,
    /// Gaps are being closed (`gather`).
    is_gathering: AtomicBool,
    peak: AtomicU64,
    /// Bytes of long values that are [on their way](Coming).
    coming: AtomicU64,
    /// Bytes that have come of those from other nodes.
    arrived: AtomicU64,
    brim: Brim,
    bookings: Bookings,
    scratches: Scratches,
    stretches: Stretches,
    swell: Swell,
    ration: Ration,
    shares: ArcSwap<Shares>,
    here: Here,
    /// Nodes that have copies, and too little room for them.
    pub peers: Peers,
    /// Keys that must not go now.
    pub pins: Pins,
    /// What commands write beyond their requests.
    pub surplus: Surplus,
    /// The same of lengthy ones alone.
    pub lengthy_surplus: Surplus,
}

/// Whether there is room for what a command writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Room {
    /// There is, or there will be at once.
    Enough,
    /// There will be.
    Later,
    /// There will not be: the error that says so.
    None(&'static str),
}

/// Bytes that are too many.
#[derive(Clone, Copy)]
struct Excess {
    bytes: u64,
    /// Of the limit that is meant.
    limit: u64,
}

impl Excess {
    fn is_pressing(self) -> bool {
        self.bytes > self.limit / OVER_MAX
    }
}

/// When making room goes on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Pace {
    /// When there is need again.
    Done,
    /// After a pause: others have to do something.
    Wait,
    /// At once.
    Go,
}

impl Limit {
    /// Of a node that has so many bytes of data already: the rest of what is resident is what it needs itself.
    #[must_use]
    pub fn new(data: u64) -> Self {
        Self {
            base: AtomicU64::new(process::resident_bytes().saturating_sub(data)),
            loss: AtomicU64::new(0),
            waste: AtomicU64::new(0),
            wasteful: Notify::new(),
            is_gathering: AtomicBool::new(false),
            peak: AtomicU64::new(0),
            coming: AtomicU64::new(0),
            arrived: AtomicU64::new(0),
            brim: Brim::default(),
            bookings: Bookings::default(),
            scratches: Scratches::default(),
            stretches: Stretches::default(),
            swell: Swell::default(),
            ration: Ration::new(),
            shares: ArcSwap::default(),
            here: Here::new(),
            peers: Peers::default(),
            pins: Pins::default(),
            surplus: Surplus::new(surplus::LIMIT_PART),
            lengthy_surplus: Surplus::new(surplus::LENGTHY_LIMIT_PART),
        }
    }

    /// Memory that is used with so much data, bytes, under a limit of so many; 0 is none.
    #[must_use]
    fn used(&self, data: u64, limit: u64) -> u64 {
        let overhead = self.overhead(data);
        data + if limit == 0 { overhead } else { (overhead + reserve(limit)).min(beside_max(limit)) }
    }

    /// What the node and its allocator need beside so much data, bytes.
    fn overhead(&self, data: u64) -> u64 {
        self.base.load(Relaxed) + data.max(DATA_MIN) * self.loss.load(Relaxed) / 1024
    }

    /// What the allocator has lost on so much data at the last look, and does not count yet, bytes.
    fn unlearned(&self, data: u64) -> u64 {
        data.max(DATA_MIN) * self.waste().saturating_sub(self.loss.load(Relaxed)) / 1024
    }

    /// What counts as used and is kept free for buffers, bytes.
    fn reserved(&self, data: u64, limit: u64) -> u64 {
        reserve(limit).min(beside_max(limit).saturating_sub(self.overhead(data)))
    }

    /// By how much less is used when so many `bytes` of the data go.
    fn freed_by(&self, bytes: u64, data: u64) -> u64 {
        let left = data.saturating_sub(bytes);
        bytes + (data.max(DATA_MIN) - left.max(DATA_MIN)) * self.loss.load(Relaxed) / 1024
    }

    /// The most that was used at any look.
    #[must_use]
    pub fn peak(&self) -> u64 {
        self.peak.load(Relaxed)
    }

    /// What the allocator has lost at the last look, beside what is kept free for long allocations: in 1/1024 of the data,
    /// or of 32 MiB where there is little.
    #[must_use]
    pub fn waste(&self) -> u64 {
        self.waste.load(Relaxed)
    }

    /// Waits until so much is wasted that it is worth while to do something about it.
    pub async fn wasteful(&self) {
        self.wasteful.notified().await;
    }

    /// Does a large write wait at the brim?
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.brim.is_awaited()
    }

    /// A round of `gather` begins, or has ended.
    pub fn note_gathering(&self, is_gathering: bool) {
        self.is_gathering.store(is_gathering, Relaxed);
    }

    /// What is lost of so much resident memory with so much data, in the unit of [`Self::waste`].
    fn lost(&self, resident: u64, data: u64) -> u64 {
        resident.saturating_sub(self.base.load(Relaxed) + data) * 1024 / data.max(DATA_MIN)
    }

    /// So many bytes are resident beside buffers, with so much data.
    fn note_waste(&self, resident: u64, data: u64) {
        let waste = self.lost(resident, data);
        self.waste.store(waste, Relaxed);
        if waste > if data < DATA_MIN { WASTE_MIN_OF_LITTLE } else { WASTE_MIN } {
            self.wasteful.notify_one();
        }
    }

    /// Resident memory was looked at, with so much data; `looks`: the losses of the last looks.
    fn learn(&self, resident: u64, data: u64, looks: &mut VecDeque<u64>) {
        let loss = self.lost(resident, data);
        // With less in memory than there is data, a part of it lies in swap: that tells nothing of the rest.
        if data < DATA_MIN && resident > data {
            self.base.fetch_min(resident - data, Relaxed);
        }
        // No loss pushes data below that. Looks at an empty node would be the least until it is full.
        if data < ROOM_MIN {
            looks.clear();
            return self.loss.store(0, Relaxed);
        }
        if looks.len() == LOOKS {
            looks.pop_front();
        }
        looks.push_back(loss.min(LOSS_MAX));
        let least = looks.iter().copied().min().unwrap_or(0);
        // A step at a time, so that nothing has to go at once.
        self.loss.store(least.min(self.loss.load(Relaxed) + LOSS_STEP), Relaxed);
    }
}

impl Node {
    /// Memory that is used, bytes: what `maxmemory` bounds.
    #[must_use]
    pub fn used_memory(&self) -> u64 {
        self.limit.used(self.store().counted_bytes(), self.live.maxmemory())
    }

    /// Is more than half of the limit taken, by what is used or wasted?
    #[must_use]
    pub fn is_half_full(&self) -> bool {
        let (limit, wasted) =
            (self.live.maxmemory(), self.store().counted_bytes() / 1024 * self.limit.waste());
        limit > 0 && self.used_memory() + wasted > limit / 2
    }

    /// What would be too much with the values that are on their way and `more` bytes of data, if anything.
    fn excess(&self, more: usize) -> Option<Excess> {
        let limit = self.live.maxmemory();
        if limit == 0 {
            return None;
        }
        let coming = match self.limit.coming.load(Relaxed) {
            0 => 0,
            // Where no key may go, nothing could be done ahead.
            _ if self.policy().is_none() => 0,
            coming => coming.min(self.room_for_data() / STAYING_PART * (STAYING_PART - 1)),
        };
        let bytes = (self.used_memory() + coming + more as u64).saturating_sub(limit);
        (bytes > 0).then_some(Excess { bytes, limit })
    }

    /// May keys have to go for a long value that is on its way?
    #[must_use]
    pub fn evicts_ahead(&self) -> bool {
        self.limit.coming.load(Relaxed) > 0 && self.policy().is_some()
    }

    /// What a limit leaves for data, bytes.
    fn room_for_data(&self) -> u64 {
        let limit = self.live.maxmemory();
        limit.saturating_sub(self.limit.used(0, limit))
    }

    /// Bytes for which there is room, or may be made.
    #[must_use]
    pub fn room_at_most(&self) -> u64 {
        match (self.live.maxmemory(), self.policy()) {
            (0, _) => u64::MAX,
            (_, Some(policy)) if !policy.is_volatile => self.room_for_data(),
            (limit, _) => limit.saturating_sub(self.used_memory()).max(limit / OVER_MAX),
        }
    }

    /// Bytes that such a command is taken to bring beyond what is known of it. Where no key may go there are none: it
    /// would be refused for a guess.
    #[must_use]
    pub fn surplus_of(&self, id: CommandId) -> usize {
        let bytes = self.limit.surplus.expected(id, self.live.maxmemory());
        if bytes > 0 && self.policy().is_some() { bytes } else { 0 }
    }

    /// Bytes that such a lengthy command is taken to need for its result, by the last ones. Only where any key may go.
    #[must_use]
    pub fn scratch_of(&self, id: CommandId) -> usize {
        let may_guess = self.policy().is_some_and(|policy| !policy.is_volatile);
        if may_guess {
            RESULT_COPIES * self.limit.lengthy_surplus.expected(id, self.live.maxmemory())
        } else {
            0
        }
    }

    /// Makes room for a command that brings so many bytes, if there is none: for a bounded time. To be called without
    /// any partition's lock. So many of the bytes are `resident` already, in a buffer that is no client's.
    #[inline]
    pub fn room(&self, bytes: usize, resident: usize) -> Room {
        if self.live.maxmemory() == 0 { Room::Enough } else { self.limited_room(bytes, resident) }
    }

    fn limited_room(&self, bytes: usize, resident: usize) -> Room {
        let (excess, policy) = (self.excess(bytes), self.policy());
        if bytes <= SHORT_BYTES_MAX && policy.is_some() && !self.limit.ration.take(bytes) {
            return Room::Later;
        }
        let room = match (excess, policy) {
            (Some(excess), Some(policy)) => self.limit.here.room(self, policy, bytes, excess),
            (Some(_), None) => Room::None(OUT_OF_MEMORY),
            (None, Some(_)) => Room::Enough,
            // What is there stays, so nothing is given back.
            (None, None) => return Room::Enough,
        };
        let limit = self.live.maxmemory();
        if room != Room::Enough {
            return room;
        }
        if self.limit.swell.holds_up(bytes, resident, limit, || self.clock().now()) {
            return Room::Later;
        }
        self.limit.here.let_in(self, policy, bytes, excess.is_some());
        Room::Enough
    }

    /// The same for all other nodes that have copies of this partition, as far as they have said that there is none.
    #[inline]
    pub fn room_on_copies(&self, id: PartitionId, bytes: usize) -> Room {
        if self.limit.peers.is_any_short() {
            self.limit.peers.room(self, id, bytes, self.policy())
        } else {
            Room::Enough
        }
    }

    /// Makes room wherever there is need: one bounded step.
    fn make_room(&self) -> Pace {
        // Evicting short entries leaves more resident than before, until their gaps are closed.
        if self.limit.is_awaited() && self.limit.is_gathering.load(Relaxed) {
            return Pace::Wait;
        }
        let policy = self.policy();
        let pace = self.limit.here.make_room(self, policy);
        policy.map_or(pace, |policy| pace.max(self.limit.peers.make_room(self, policy)))
    }

    fn policy(&self) -> Option<Policy> {
        Policy::named(POLICIES[self.live.policy()])
    }
}

/// What buffers need of a limit, beside the tenth above it, bytes.
fn reserve(limit: u64) -> u64 {
    BUFFER_BYTES.saturating_sub(limit / 10)
}

/// So many tenths of the room that buffers have under a limit, bytes.
fn of_buffers(limit: u64, tenths: u64) -> u64 {
    (limit / 10 + reserve(limit)) / 10 * tenths
}

/// The most that counts against a limit beside data, bytes.
fn beside_max(limit: u64) -> u64 {
    limit.saturating_sub(ROOM_MIN) / 4 * 3
}

fn patience(policy: Policy) -> Duration {
    if policy.is_volatile { PATIENCE } else { PATIENCE_ALL_KEYS }
}

/// Looks at resident memory, and makes room for those that wait, and where nobody writes. Runs until the task is dropped.
pub async fn run(node: Arc<Node>) {
    let mut watch = Watch::new(node.clock().now());
    loop {
        let looked = node.clock().now();
        let pause = watch.look(&node, looked);
        loop {
            let rest = pause.saturating_sub(node.clock().now().since(looked));
            watch.weigh(&node, node.clock().now());
            match node.make_room() {
                Pace::Go => tokio::task::yield_now().await,
                Pace::Wait => tokio::time::sleep(ROUND).await,
                Pace::Done => drop(tokio::time::timeout(rest.max(ROUND), node.limit.here.asked()).await),
            }
            if node.clock().now().since(looked) >= pause {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_limit_leaves_more_for_data_and_from_some_size_on_the_node_counts_in_full() {
        let limit = Limit { base: AtomicU64::new(24 << 20), ..Limit::new(0) };
        let room = |mib: u64| mib - (limit.used(0, mib << 20) >> 20);
        assert_eq!([1, 8, 12, 24, 40, 60, 100].map(room), [1, 8, 9, 12, 16, 33, 76]);
        assert_eq!([0, 40, 44, 60, 100].map(|mib| limit.reserved(0, mib << 20) >> 20), [0, 0, 3, 3, 0]);
    }

    #[test]
    fn what_stays_resident_is_used_unless_the_node_is_nearly_empty_or_its_limit_too_small() {
        let (limit, mut looks) = (Limit { base: AtomicU64::new(16 << 20), ..Limit::new(0) }, VecDeque::new());
        let mut used_at = |data: u64| {
            (0..2 * LOOKS).for_each(|_| limit.learn((16 + data + 4) << 20, data << 20, &mut looks));
            [0, 32].map(|mib| (limit.used(data << 20, mib << 20) >> 20) - data)
        };
        assert_eq!([4, 12, 64, 30, 4].map(&mut used_at), [[16, 18], [20, 18], [20, 18], [20, 18], [16, 18]]);
    }

    #[test]
    fn what_the_node_needs_itself_is_never_nothing() {
        let limit = Limit { base: AtomicU64::new(8 << 20), ..Limit::new(0) };
        let mut looks = VecDeque::new();
        limit.learn(0, 0, &mut looks);
        limit.learn(1 << 20, 2 << 20, &mut looks);
        assert_eq!(limit.used(0, 0), 8 << 20);
        limit.learn(3 << 20, 2 << 20, &mut looks);
        assert_eq!(limit.used(0, 0), 1 << 20);
    }
}
