//! The [`Leeway`] that a node under a memory limit gives to one command.
//!
//! For: counting what was granted, having keys go for it, and refusing it.
//! Not here: who asks, and for what (`command::result`, `script::host`).
//!
//! When keys have to go for it the first time, it is given up, and begun anew behind that. Later, or once it has written,
//! it waits under its partition's lock, where only keys of other partitions can go; a worker cannot wait, and evicts itself.
//! One that cannot tell of each step, as Lua, is kept within a bound instead, and begun anew with more if it meets that.
//! One that has written is never refused, since it would be left half done: keys go for it as far as they may.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};

use super::coming::SEARCH_WAIT;
use super::scratch::{self, Excuse, FREE_PART, Progress, TURN_WAIT};
use super::{BRIM_LOOK, Coming, Denied, Inlet, Leeway, Room, Want};
use crate::env::Tick;
use crate::executor::pause;
use crate::node::Node;

/// The longest that one command waits in all: its partition waits too, and a node that has forwarded it gives up.
const WAIT_MAX: Duration = Duration::from_millis(2500);
/// One that was granted this part of what any may take is not refused for what it may need any more, only for what it holds.
const COMMITTED_PART: usize = 8;
/// The allocator rounds the small values of a script up by this part, which else the room for their copy covers.
const ROUNDING_PART: usize = 4;
/// So much is not worth asking for under any limit, bytes: what a usual script leaves to the collector is less.
const STEP_BYTES_MIN: usize = 1 << 20;
/// So many such steps lie between the room that a command has and its bound.
const BOUND_STEPS: usize = 4;
/// This part more is reckoned for one that has written: it may go on to the last key, and gaps of those that went stay resident.
const GAPS_PART: usize = 16;
/// A worker that evicts gives up when it has found nothing so often: partitions may be busy for a moment.
const QUICK_TRIES: usize = 8;
/// One that has met its bound gets so many times as much: to double a string, Lua holds it five times and has asked for two.
const OVERRUN_TIMES: usize = 3;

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
    /// For so many of them there has been room.
    had: usize,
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

    /// Bytes that it holds and is about to take, beyond what was foreseen.
    fn needs(&self, want: Want) -> usize {
        let bytes = (want.held + want.more).saturating_sub(self.foreseen);
        bytes + if want.has_written { bytes / GAPS_PART } else { 0 }
    }

    /// Its bound, beyond what was foreseen.
    fn unseen(&self, granted: &mut Granted<'n>) -> usize {
        let Granted { bytes, had, coming, unseen, .. } = granted;
        *unseen.get_or_insert_with(|| {
            let spare = self.node.spare_beside(coming.as_ref().map_or(0, Coming::bytes)) as usize;
            *had = spare.min(*bytes).max(*had);
            spare.max(*had) + BOUND_STEPS * self.step()
        })
    }

    /// Grants `all` bytes beyond what was foreseen to one that has not written.
    #[cold]
    fn extend(&self, granted: &mut Granted<'n>, all: usize, want: Want) -> Result<(), Denied> {
        let (node, wait, next) = (self.node, Wait::new(self.node, granted), want.more + want.maybe);
        let coming = granted.coming.get_or_insert_with(|| Coming::new(&node, 0));
        let spare = node.spare_beside(coming.bytes());
        let is_tight = all as u64 + Inlet::Client.allowance(node.live.maxmemory()) > spare;
        let evicts = is_tight && node.policy().is_some();
        // What has gone before it was begun anew counts.
        let asked = self.attempt.asked();
        // Once for all: else each key that goes for it would let another one go.
        let most = *granted.most.get_or_insert(scratch::most(node).saturating_sub(asked).max(spare as usize));
        if is_tight {
            if evicts && !matches!(self.attempt, Attempt::Again(_)) {
                return Err(if all > most { Denied::NoRoom } else { Denied::Later(all) });
            }
            // Keys that have gone for it shall not have gone in vain: then it gets what can be had, until it holds that.
            let is_committed = evicts && asked + coming.bytes() >= (asked + most) / COMMITTED_PART;
            let held = (all + want.maybe / ROUNDING_PART).saturating_sub(next);
            let all = if is_committed { all.min(most).max(held) } else { all };
            let room = || node.room_ahead(all, coming.bytes());
            let last_room = || {
                std::iter::repeat_with(room).find(|room| *room != Room::Later || !wait.goes_on(SEARCH_WAIT))
            };
            if all > most || matches!(last_room(), Some(Room::None(_))) {
                return Err(Denied::NoRoom);
            }
        }
        coming.set(all.min(most));
        if evicts && all <= most {
            self.make_room(granted, next, &wait);
        }
        granted.had = granted.had.max(all.min(most));
        wait.end(granted, all);
        Ok(())
    }

    /// The same for one that has, and `needs` so many of them. Any key may go for those; for the rest, half of the data.
    #[cold]
    fn extend_behind_a_write(&self, granted: &mut Granted<'n>, all: usize, needs: usize, want: Want) {
        let (node, wait) = (self.node, Wait::new(self.node, granted));
        let most = scratch::most(node);
        let coming = granted.coming.get_or_insert_with(|| Coming::new(&node, 0));
        // Not every key goes for what would not fit then either.
        let may_fit = !matches!(node.room_ahead(needs, coming.bytes()), Room::None(_));
        let needs = if may_fit { needs } else { needs.min(most) };
        let bytes = all.min(needs.max(most));
        let is_tight =
            bytes as u64 + Inlet::Client.allowance(node.live.maxmemory()) > node.spare_beside(coming.bytes());
        coming.set(bytes);
        if is_tight && node.policy().is_some() {
            self.make_room(granted, want.more + bytes - needs, &wait);
            let is_missing = || may_fit && needs as u64 > node.spare_beside(bytes);
            while self.attempt != Attempt::Quick && is_missing() && wait.goes_on(WAIT_MAX) {
                node.limit.here.ask();
            }
        }
        wait.end(granted, all);
    }

    /// Has keys go for what is coming, until `next` bytes more may be resident.
    fn make_room(&self, granted: &mut Granted<'n>, next: usize, wait: &Wait<'_>) {
        let node = self.node;
        if self.attempt == Attempt::Quick {
            for _ in 0..QUICK_TRIES {
                while wait.lasts(WAIT_MAX) && node.limit.here.pay_excess(node) {}
            }
            return;
        }
        let turn = || node.limit.stretches.turn.try_lock().ok();
        granted.turn.get_or_insert_with(|| {
            std::iter::repeat_with(turn).find(|turn| turn.is_some() || !wait.goes_on(TURN_WAIT)).flatten()
        });
        let mut progress = Progress::default();
        let excuse = &node.limit.stretches.excuse;
        while excuse.look(node, next, &mut progress).is_none() && wait.goes_on(WAIT_MAX) {}
    }
}

/// One wait of a command for room.
struct Wait<'n> {
    node: &'n Node,
    began: Tick,
    /// What its earlier ones have left.
    patience: Duration,
}

impl<'n> Wait<'n> {
    fn new(node: &'n Node, granted: &Granted<'_>) -> Self {
        Self { node, began: node.clock().now(), patience: WAIT_MAX.saturating_sub(granted.waited) }
    }

    fn lasts(&self, longest: Duration) -> bool {
        self.node.clock().now().since(self.began) < longest.min(self.patience)
    }

    /// The same, behind a pause.
    fn goes_on(&self, longest: Duration) -> bool {
        self.lasts(longest) && pause(BRIM_LOOK)
    }

    /// It was for so many bytes in all.
    fn end(self, granted: &mut Granted<'_>, bytes: usize) {
        granted.waited += self.node.clock().now().since(self.began);
        (granted.bytes, granted.unseen) = (bytes, None);
    }
}

impl Leeway for Stretch<'_> {
    fn grant(&self, want: Want) -> Result<Duration, Denied> {
        self.denial().map_or(Ok(()), Err)?;
        let (step, granted) = (self.step(), &mut *self.granted.borrow_mut());
        let (needs, waited) = (self.needs(want), granted.waited);
        // Behind a write, no key goes for the little that it may take within the tenth.
        let maybe = want.maybe.saturating_sub(if want.has_written { BOUND_STEPS * step } else { 0 });
        let all = self.needs(Want { more: want.more + maybe, ..want });
        if all <= granted.bytes + step {
            return Ok(Duration::ZERO);
        }
        if want.has_written {
            self.extend_behind_a_write(granted, all, needs, want);
        } else {
            self.extend(granted, all, want).inspect_err(|&denial| self.denial.set(Some(denial)))?;
        }
        Ok(granted.waited - waited)
    }

    fn bound(&self) -> usize {
        self.foreseen.saturating_add(self.unseen(&mut self.granted.borrow_mut()))
    }

    fn overrun(&self) {
        let asked = self.attempt.asked();
        let (had, most) =
            (asked + self.unseen(&mut self.granted.borrow_mut()), scratch::most_evicted(self.node));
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
