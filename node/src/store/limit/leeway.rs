//! Room for what a write finds out only while it runs.
//!
//! For: what scripts make, and results such as an intersection. The command tells before it takes memory.
//! Not here: what is known beforehand (`scratch`) or guessed (`surplus`), what commands tell (`command`, `script::host`).
//!
//! When keys have to go for it the first time, it is given up, and begun anew behind that. Later, or once it has written,
//! it waits under its partition's lock, where only keys of other partitions can go; a worker cannot wait, and evicts itself.
//! One that cannot tell of each step, as Lua, is kept within a bound instead, and begun anew with more if it meets that.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};

use super::coming::SEARCH_WAIT;
use super::scratch::{self, Excuse, FREE_PART, Progress, TURN_WAIT};
use super::{BRIM_LOOK, Coming, Inlet, Room};
use crate::executor::pause;
use crate::node::Node;

/// The longest that one command waits in all: its partition waits too, and a node that has forwarded it gives up.
const WAIT_MAX: Duration = Duration::from_millis(2500);
/// One that was granted this part of what any may take is not refused for what it may need any more, only for what it holds.
const COMMITTED_PART: usize = 8;
/// So much is not worth asking for under any limit, bytes: what a usual script leaves to the collector is less.
const STEP_BYTES_MIN: usize = 1 << 20;
/// So many such steps lie between the room that a command has and its bound.
const BOUND_STEPS: usize = 4;
/// One that has met its bound gets so many times as much: to double a string, Lua holds it five times and has asked for two.
const OVERRUN_TIMES: usize = 3;

/// Where a command that runs gets more memory.
pub trait Leeway {
    /// Returns when it may be taken: how long that took.
    ///
    /// # Errors
    /// When the command has to end without writing; from then on always.
    fn grant(&self, want: Want) -> Result<Duration, Denied>;

    /// The most that it may hold without telling, bytes; as [`Want::held`]. It moves with what is granted.
    fn bound(&self) -> usize;

    /// It has met that bound, and ends without writing: there is a denial from now on.
    fn overrun(&self);

    /// That error, if there was one. Nothing more of the command may run then.
    fn denial(&self) -> Option<Denied>;
}

/// What a command is about to take.
#[derive(Clone, Copy, Debug)]
pub struct Want {
    /// Bytes of its partition, and of what it holds beside that.
    pub held: usize,
    /// Bytes that come next.
    pub more: usize,
    /// It is not to be denied, as when it has changed something already.
    pub goes_on: bool,
}

/// Why it gets nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denied {
    /// It does not fit, or over half of the data would have to go at once.
    NoRoom,
    /// It is to begin anew when so many bytes more have room.
    Later(usize),
}

/// What the commands of a node share that wait under a lock.
#[derive(Default)]
pub(super) struct Stretches {
    /// Two that wait together would both take the room that was made for one.
    turn: Mutex<()>,
    /// Their own: where they wait in vain, others need not.
    excuse: Excuse,
}

/// How a command runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attempt {
    /// On a worker.
    Quick,
    /// On a thread that may wait.
    Lengthy,
    /// The same, behind [`Denied::Later`]: so many bytes were asked for it in all.
    Again(usize),
}

impl Attempt {
    fn asked(self) -> usize {
        if let Self::Again(asked) = self { asked } else { 0 }
    }
}

/// The leeway of one command under a memory limit. What it was granted counts against the limit until this is dropped.
pub struct Stretch<'n> {
    node: &'n Node,
    /// Of what it holds, so many bytes have room without asking.
    foreseen: usize,
    attempt: Attempt,
    denial: Cell<Option<Denied>>,
    granted: RefCell<Granted<'n>>,
}

/// What a command has beyond what was foreseen.
#[derive(Default)]
struct Granted<'n> {
    bytes: usize,
    /// What it could get at most when it first asked.
    most: Option<usize>,
    coming: Option<Coming<&'n Node>>,
    /// Once it has stood in line: its turn, if that has come.
    turn: Option<Option<MutexGuard<'n, ()>>>,
    waited: Duration,
    /// What it may take unseen, once that was asked.
    unseen: Option<usize>,
}

impl<'n> Stretch<'n> {
    /// For a command whose partition has room to grow to `foreseen` bytes.
    #[must_use]
    #[inline]
    pub fn new(node: &'n Node, foreseen: usize, attempt: Attempt) -> Self {
        Self { node, foreseen, attempt, denial: Cell::new(None), granted: RefCell::default() }
    }

    /// So many bytes are not asked for.
    fn step(&self) -> usize {
        ((self.node.live.maxmemory() / FREE_PART) as usize).max(STEP_BYTES_MIN)
    }

    /// Its bound, beyond what was foreseen.
    fn unseen(&self) -> usize {
        let granted = &mut *self.granted.borrow_mut();
        let own = granted.coming.as_ref().map_or(0, Coming::bytes);
        let room = || own.max(self.node.spare_beside(own) as usize) + BOUND_STEPS * self.step();
        *granted.unseen.get_or_insert_with(room)
    }

    /// Grants `all` bytes beyond what was foreseen.
    #[cold]
    fn extend(&self, granted: &mut Granted<'n>, all: usize, want: Want) -> Result<Duration, Denied> {
        let (node, began) = (self.node, self.node.clock().now());
        let patience = WAIT_MAX.saturating_sub(granted.waited);
        let waits_on =
            |longest: Duration| node.clock().now().since(began) < longest.min(patience) && pause(BRIM_LOOK);
        let coming = granted.coming.get_or_insert_with(|| Coming::new(&node, 0));
        let spare = node.spare_beside(coming.bytes());
        let is_tight = all as u64 + Inlet::Client.allowance(node.live.maxmemory()) > spare;
        let evicts = is_tight && node.policy().is_some();
        // What has gone before it was begun anew counts for as long as it can be refused.
        let asked = if want.goes_on { 0 } else { self.attempt.asked() };
        let most = scratch::most(node).saturating_sub(asked).max(spare as usize);
        // Else each key that goes for it would let another one go.
        let most = if want.goes_on { most } else { *granted.most.get_or_insert(most) };
        if is_tight && !want.goes_on {
            if evicts && !matches!(self.attempt, Attempt::Again(_)) {
                return Err(if all > most { Denied::NoRoom } else { Denied::Later(all) });
            }
            // Keys that have gone for it shall not have gone in vain: then it gets what can be had, until it holds that.
            let is_committed = evicts && asked + coming.bytes() >= (asked + most) / COMMITTED_PART;
            let all = if is_committed { all.min(most).max(all.saturating_sub(want.more)) } else { all };
            let room = || node.room_ahead(all, coming.bytes());
            let last_room =
                || std::iter::repeat_with(room).find(|room| *room != Room::Later || !waits_on(SEARCH_WAIT));
            if all > most || matches!(last_room(), Some(Room::None(_))) {
                return Err(Denied::NoRoom);
            }
        }
        coming.set(all.min(most));
        if evicts && self.attempt == Attempt::Quick {
            while node.clock().now().since(began) < patience && node.limit.here.pay_excess(node) {}
        } else if evicts && all <= most {
            let turn = || node.limit.stretches.turn.try_lock().ok();
            granted.turn.get_or_insert_with(|| {
                std::iter::repeat_with(turn).find(|turn| turn.is_some() || !waits_on(TURN_WAIT)).flatten()
            });
            let mut progress = Progress::default();
            while node.limit.stretches.excuse.look(node, want.more, &mut progress).is_none()
                && waits_on(WAIT_MAX)
            {}
        }
        let waited = node.clock().now().since(began);
        (granted.bytes, granted.waited, granted.unseen) = (all, granted.waited + waited, None);
        Ok(waited)
    }
}

impl Leeway for Stretch<'_> {
    fn grant(&self, want: Want) -> Result<Duration, Denied> {
        self.denial().map_or(Ok(()), Err)?;
        let all = (want.held + want.more).saturating_sub(self.foreseen);
        let granted = &mut *self.granted.borrow_mut();
        if all <= granted.bytes + self.step() {
            return Ok(Duration::ZERO);
        }
        self.extend(granted, all, want).inspect_err(|&denial| self.denial.set(Some(denial)))
    }

    fn bound(&self) -> usize {
        self.foreseen.saturating_add(self.unseen())
    }

    fn overrun(&self) {
        let asked = self.attempt.asked();
        let (had, most) = (asked + self.unseen(), scratch::most_evicted(self.node));
        let denial = if self.node.policy().is_some() && had < most {
            Denied::Later((OVERRUN_TIMES * had).min(most) - asked)
        } else {
            Denied::NoRoom
        };
        self.denial.set(self.denial().or(Some(denial)));
    }

    fn denial(&self) -> Option<Denied> {
        self.denial.get()
    }
}
