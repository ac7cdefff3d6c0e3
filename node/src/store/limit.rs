//! Keeps a node within its memory limit.
//!
//! For: how much memory is used, and whether there is room for a command that writes.
//! Not here: when resident memory is looked at (`watch`), and what waits for it (`brim`, `swell`, `ration`, `answers`), room on this
//! node (`here`) and on those that have copies (`peers`), values on their way (`coming`, `booking`) and copies of them (`scratch`),
//! who gives how much (`shares`), making it (`evictor`, `rounds`), which keys go (`evict`, `pins`), writes that bring more than they tell
//! (`surplus`, `leeway`, `stretch`), what counts beside data (`overhead`), and what does not (`passing`, `shedding`, `vacancy`).
//!
//! Only primaries evict; their copies are told by effects, as of any deletion. A node that is short because of what it has
//! copies of says so to their primaries (`tell`), and they evict for it.

pub mod again;
mod answers;
mod base;
mod booking;
mod brim;
mod coming;
mod evictor;
mod here;
mod leeway;
mod overhead;
mod pages;
mod passing;
mod peers;
mod pins;
mod ration;
mod rounds;
mod scratch;
mod shares;
mod shedding;
mod stretch;
mod surplus;
mod swell;
mod tell;
mod vacancy;
mod watch;

use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{Acquire, Relaxed},
    fence,
};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use korum_protocol::command::CommandId;
use korum_protocol::map::PartitionId;

pub use self::answers::Answering;
use self::answers::Answers;
pub use self::base::Base;
pub use self::booking::Booking;
use self::booking::Bookings;
use self::brim::Brim;
pub use self::brim::{BRIM_LOOK, Inlet};
pub use self::coming::{Arrivals, Coming, LAPSE};
use self::here::Here;
pub use self::leeway::{Denied, Leeway, Want};
use self::overhead::Overhead;
pub use self::overhead::of_buffers;
pub use self::pages::choose_pages;
pub use self::passing::Passing;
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
pub use self::swell::MIDDLING_BYTES_MAX;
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

/// Pause of making room while others have to do something.
const ROUND: Duration = Duration::from_millis(2);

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
    /// What is used beside data.
    pub overhead: Overhead,
    /// Gaps are being closed (`gather`).
    is_gathering: AtomicBool,
    peak: AtomicU64,
    /// Bytes of long values that are [on their way](Coming).
    coming: AtomicU64,
    /// Bytes of frames that are [`Passing`].
    in_transit: AtomicU64,
    answers: Answers,
    brim: Brim,
    bookings: Bookings,
    scratches: Scratches,
    stretches: Stretches,
    swell: Swell,
    /// What may be written while far too much is resident.
    pub ration: Ration,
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
    /// Of a node that has so many bytes of data already: the rest of what is resident is what it needs itself, unless that is
    /// more than was `foreseen` before the data was read.
    #[must_use]
    pub fn new(data: u64, foreseen: Option<Base>) -> Self {
        let base = process::resident_bytes().saturating_sub(data);
        Self {
            overhead: Overhead::new(foreseen.map_or(base, |Base(bytes)| base.min(bytes))),
            is_gathering: AtomicBool::new(false),
            peak: AtomicU64::new(0),
            coming: AtomicU64::new(0),
            in_transit: AtomicU64::new(0),
            answers: Answers::default(),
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

    /// The most that was used at any look.
    #[must_use]
    pub fn peak(&self) -> u64 {
        self.peak.load(Relaxed)
    }

    /// Does a large write wait at the brim?
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.brim.is_awaited()
    }

    /// A round of `gather` begins.
    pub fn note_gathering(&self) {
        self.is_gathering.store(true, Relaxed);
    }
}

impl Node {
    /// A round of `gather` has ended, and has left slabs and pages of so many bytes.
    pub fn note_gathered(&self, bytes: usize) {
        self.limit.is_gathering.store(false, Relaxed);
        self.limit.swell.note_closed(bytes as u64, self.live.maxmemory(), self.clock().now());
    }

    /// Memory that is used, bytes: what `maxmemory` bounds.
    #[must_use]
    pub fn used_memory(&self) -> u64 {
        self.limit.overhead.used(self.store().counted_bytes(), self.live.maxmemory())
    }

    /// Is more than half of the limit taken, by what is used or wasted?
    #[must_use]
    pub fn is_half_full(&self) -> bool {
        let (limit, wasted) =
            (self.live.maxmemory(), self.store().counted_bytes() / 1024 * self.limit.overhead.waste());
        limit > 0 && self.used_memory() + wasted > limit / 2
    }

    /// Bytes that are used, and those that are on their way. A value ceases to be on its way before it is stored, so in
    /// this order it is never seen twice, however long the thread stands still in between.
    fn used_and_coming(&self) -> (u64, u64) {
        let used = self.used_memory();
        fence(Acquire);
        (used, self.limit.coming.load(Relaxed))
    }

    /// What would be too much with the values that are on their way and `more` bytes of data, if anything.
    fn excess(&self, more: usize) -> Option<Excess> {
        let limit = self.live.maxmemory();
        if limit == 0 {
            return None;
        }
        let (used, coming) = self.used_and_coming();
        let coming = match coming {
            0 => 0,
            // Where no key may go, nothing could be done ahead.
            _ if self.policy().is_none() => 0,
            coming => coming.min(self.room_for_data() / STAYING_PART * (STAYING_PART - 1)),
        };
        let bytes = (used + coming + more as u64).saturating_sub(limit);
        (bytes > 0).then_some(Excess { bytes, limit })
    }

    /// Do writes wait since too much is resident? That lasts for 0.5 to 1.5 s at a time.
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.limit.ration.is_on() || self.limit.swell.is_patient(|| self.clock().now())
    }

    /// Is so much resident that long values will soon have to wait?
    #[must_use]
    pub fn is_nearly_swollen(&self) -> bool {
        self.may_evict() && self.limit.swell.is_near(self.live.maxmemory())
    }

    /// Has a write waited for memory that is not there yet?
    #[must_use]
    pub fn puts_writes_off(&self) -> bool {
        self.limit.swell.is_felt() || self.limit.here.expected() > 0
    }

    /// Do keys go when it is full?
    #[must_use]
    pub fn may_evict(&self) -> bool {
        self.live.maxmemory() > 0 && self.policy().is_some()
    }

    /// May keys have to go for a long value that is on its way?
    #[must_use]
    pub fn evicts_ahead(&self) -> bool {
        self.limit.coming.load(Relaxed) > 0 && self.policy().is_some()
    }

    /// What a limit leaves for data, bytes.
    fn room_for_data(&self) -> u64 {
        let limit = self.live.maxmemory();
        limit.saturating_sub(self.limit.overhead.used(0, limit))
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
        if self.live.maxmemory() == 0 {
            Room::Enough
        } else {
            self.limited_room(bytes, resident, bytes <= SHORT_BYTES_MAX)
        }
    }

    /// The same for several writes that bring so many bytes together, and none of them a long value.
    #[inline]
    pub fn room_for_row(&self, bytes: usize) -> Room {
        if self.live.maxmemory() == 0 { Room::Enough } else { self.limited_room(bytes, 0, true) }
    }

    fn limited_room(&self, bytes: usize, resident: usize, is_short: bool) -> Room {
        let (excess, policy) = (self.excess(bytes), self.policy());
        if is_short && policy.is_some() && !self.takes_ration(bytes) {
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
        if !is_short && self.limit.swell.holds_up(bytes, resident, limit, || self.clock().now()) {
            if self.limit.swell.is_look_due() {
                self.limit.here.ask();
            }
            return Room::Later;
        }
        self.limit.here.let_in(self, policy, bytes, excess.is_some());
        Room::Enough
    }

    fn takes_ration(&self, bytes: usize) -> bool {
        if self.limit.ration.stops_at(self.store().counted_bytes()) {
            self.limit.here.ask();
            return false;
        }
        self.limit.ration.take(bytes)
    }

    /// As [`Self::room`] for all other nodes that have copies of this partition, as far as they have said that there is none.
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
        let is_gathering = self.limit.is_gathering.load(Relaxed);
        if is_gathering && self.limit.is_awaited() {
            return Pace::Wait;
        }
        let (policy, rests) =
            (self.policy(), is_gathering && self.limit.swell.is_patient(|| self.clock().now()));
        let pace = if rests { Pace::Wait } else { self.limit.here.make_room(self, policy) };
        policy.map_or(pace, |policy| pace.max(self.limit.peers.make_room(self, policy)))
    }

    fn policy(&self) -> Option<Policy> {
        static ALL: LazyLock<[Option<Policy>; POLICIES.len()]> =
            LazyLock::new(|| std::array::from_fn(|at| Policy::named(POLICIES[at])));
        ALL[self.live.policy()]
    }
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
            let is_due = node.limit.ration.is_look_due() || node.limit.swell.is_look_due();
            if is_due || node.clock().now().since(looked) >= pause {
                break;
            }
        }
    }
}
