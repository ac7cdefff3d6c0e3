//! What a running script is told and asked: how long it may go on, for whom it runs, its random numbers.
//!
//! Time and memory are looked at after every so many instructions, fewer when there are large values, of which one instruction
//! may compare or copy tens of MB, and whenever memory has doubled. An error that the script catches does not save it: from then
//! on the next instruction fails too, whatever it is. Functions of the host that may take long look at the clock themselves
//! ([`Watch::look`]).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use korum_protocol::acl::User;
use mlua::{HookTriggers, Lua, VmState};

use super::cache::Scripts;
use super::runs::Kind;
use super::{collector, invoke};
use crate::command::LENGTHY;
use crate::env::{Clock, Tick};
use crate::executor::worker;

/// Instructions between two looks at the clock, by the memory that is used: some microseconds each time. What one
/// instruction can do to a value takes at most about 20 ms, since that is all that memory allows.
const INSTRUCTIONS: [(usize, u32); 3] = [(4 << 20, 1000), (32 << 20, 200), (usize::MAX, 40)];
/// What one of them takes, about.
const INSTRUCTION: Duration = Duration::from_nanos(8);
/// A script that has taken so long has not just waited for a processor. What libraries do is told by this alone.
const SURELY_WORKED: Duration = Duration::from_millis(20);
/// How many times its limit a script may take on a thread that gives way: beside a busy worker it gets a quarter of a processor.
const STRETCH_MAX: u32 = 4;

/// What runs.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Running {
    /// A script.
    #[default]
    Script,
    /// A function.
    Function,
    /// The code of a library, which registers its functions.
    Load,
}

impl Running {
    fn kind(self) -> Kind {
        if self == Self::Script { Kind::Script } else { Kind::Function }
    }
}

/// What a running script is told and asked.
#[derive(Default)]
pub struct Watch {
    running: Cell<Running>,
    /// Its instructions are being executed.
    is_under_way: Cell<bool>,
    began: Cell<Tick>,
    until: Cell<Tick>,
    /// On a thread that gives way to others: up to what processor time, and moment, it may go on all the same.
    owed: Cell<Option<(Duration, Tick)>>,
    limit_ms: Cell<u128>,
    /// Instructions between two looks at the clock.
    instructions: Cell<u32>,
    /// The node's scripts, and how often `SCRIPT KILL`, or `FUNCTION KILL`, was said when this one began.
    scripts: RefCell<Option<(Arc<Scripts>, u64)>>,
    /// What it has done so far, as the time that this takes: a clock would also tell how long others had the processor.
    work: Cell<Duration>,
    stopped: RefCell<Option<String>>,
    is_resp3: Cell<bool>,
    /// What its client may do; `None`: everything.
    rights: RefCell<Option<Arc<User>>>,
    random: Cell<u64>,
}

impl Watch {
    /// Begins for what is run next, which has so long from the moment that is returned.
    pub fn begin(
        self: &Rc<Self>,
        lua: &Lua,
        scripts: &Arc<Scripts>,
        running: Running,
        limit: Duration,
    ) -> Tick {
        self.running.set(running);
        self.began.set(Clock::system().now());
        self.until.set(self.began.get() + limit);
        let owed = || (Clock::system().thread_time() + limit, self.began.get() + limit * STRETCH_MAX);
        self.owed.set(worker().is_none().then(owed));
        self.limit_ms.set(limit.as_millis());
        // Not cloned for each run: all threads would write to the same count.
        let held = self.scripts.take().map(|(held, _)| held).filter(|held| Arc::ptr_eq(held, scripts));
        self.scripts
            .replace(Some((held.unwrap_or_else(|| Arc::clone(scripts)), scripts.runs.kills(running.kind()))));
        self.work.take();
        collector::begin(lua);
        self.is_resp3.set(false);
        self.rights.take();
        self.seed(0);
        self.arm(lua);
        self.began.get()
    }

    /// Sets a limit from now on.
    #[cfg(test)]
    pub fn begin_for_test(&self, limit: Duration) {
        self.stopped.replace(None);
        self.owed.take();
        self.until.set(Clock::system().now() + limit);
    }

    /// What is run next is run for somebody who may do this.
    pub fn ask_as(&self, rights: Option<Arc<User>>) {
        self.rights.replace(rights);
    }

    /// What that is; `None`: everything.
    pub fn rights(&self) -> Option<Arc<User>> {
        self.rights.borrow().clone()
    }

    /// The script wants replies of RESP3, or of RESP2.
    pub fn set_resp3(&self, is_resp3: bool) {
        self.is_resp3.set(is_resp3);
    }

    /// Does it?
    pub fn is_resp3(&self) -> bool {
        self.is_resp3.get()
    }

    /// It has done what takes about so long.
    pub fn add_work(&self, time: Duration) {
        self.work.set(self.work.get().saturating_add(time));
    }

    /// It has waited for so long, which does not count against its limit.
    pub fn excuse(&self, time: Duration) {
        if !time.is_zero() {
            self.owed.set(self.owed.get().map(|(owed, latest)| (owed, latest + time)));
            self.until.set(self.until.get() + time);
        }
    }

    /// All of its work since it began, but no more than the time since then; that time, if it is too long to be others'.
    /// One that was stopped counts as lengthy.
    pub fn work(&self) -> Duration {
        let time = Clock::system().now().since(self.began.get());
        let work = if time >= SURELY_WORKED { time } else { self.work.get().min(time) };
        if self.is_stopped() { work.max(LENGTHY) } else { work }
    }

    /// Was the script stopped?
    pub fn is_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    /// Why, if it was; it is forgotten with that.
    pub fn take_stopped(&self) -> Option<String> {
        self.stopped.take()
    }

    /// Has the script the right to go on? Once it has not, it never has again.
    ///
    /// # Errors
    /// When it has to stop: the error ends it.
    pub fn look(&self, lua: &Lua) -> mlua::Result<()> {
        if self.is_stopped() {
            return Err(stopped());
        }
        let running = self.running.get();
        let kind = running.kind();
        let is_killed =
            self.scripts.borrow().as_ref().is_some_and(|(scripts, kills)| scripts.runs.kills(kind) != *kills);
        let text = if is_killed && running != Running::Load {
            let name = if running == Running::Script { "SCRIPT" } else { "FUNCTION" };
            format!("ERR Script killed by user with {name} KILL.")
        } else if self.is_late() {
            match running {
                Running::Load => "ERR Error registering functions: ERR FUNCTION LOAD timeout".to_owned(),
                Running::Script | Running::Function => format!(
                    "ERR Script killed: it ran for more than {} ms (lua-time-limit). What it had written stays.",
                    self.limit_ms.get()
                ),
            }
        } else {
            return invoke::room_for(lua, 0, 0);
        };
        Err(self.stop(lua, text))
    }

    /// Executes what has begun.
    pub fn over<R>(&self, execute: impl FnOnce() -> R) -> R {
        self.is_under_way.set(true);
        let outcome = execute();
        self.is_under_way.set(false);
        outcome
    }

    /// Garbage was collected, during which Lua skips a look that falls due. No error may be raised there: a script that may
    /// not go on gets it by its next instruction.
    pub fn note_collection(&self, lua: &Lua) {
        if self.is_under_way.get() {
            let _ = self.look(lua);
        }
    }

    /// Stops the script, whose reply is an error with this text. Gives the error that ends it.
    pub fn stop(&self, lua: &Lua, text: String) -> mlua::Error {
        self.stopped.replace(Some(text));
        let each = HookTriggers::new().every_nth_instruction(1);
        lua.set_global_hook(each, |_, _| Err(stopped())).err().unwrap_or_else(stopped)
    }

    fn is_late(&self) -> bool {
        let (clock, until) = (Clock::system(), self.until.get());
        let now = clock.now();
        if now <= until {
            return false;
        }
        let Some((time, latest)) = self.owed.get() else { return true };
        let left = time.saturating_sub(clock.thread_time());
        self.until.set(latest.min(now + left));
        left.is_zero() || now > latest
    }

    /// Sees to it that the clock is looked at often enough for the memory that is used now.
    fn arm(self: &Rc<Self>, lua: &Lua) {
        let used = lua.used_memory();
        let instructions = INSTRUCTIONS.iter().find(|(most, _)| used <= *most).map_or(1, |(_, count)| *count);
        let is_same = self.instructions.replace(instructions) == instructions;
        // A coroutine that was there before has the hook of then.
        if is_same && instructions == INSTRUCTIONS[0].1 {
            return;
        }
        let watch = Rc::clone(self);
        let triggers = HookTriggers::new().every_nth_instruction(instructions);
        // It fails for want of memory only, and then the old one goes on.
        let _ = lua.set_global_hook(triggers, move |lua, _| {
            collector::go_on(lua);
            watch.add_work(INSTRUCTION * instructions);
            watch.look(lua)?;
            watch.arm(lua);
            Ok(VmState::Continue)
        });
    }

    /// A number in `0..=1`, from the generator that Redis gives to scripts.
    pub fn random(&self) -> f64 {
        let next = self.random.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & 0xFFFF_FFFF_FFFF;
        self.random.set(next);
        const MOST: u64 = i32::MAX as u64;
        ((next >> 17) % MOST) as f64 / MOST as f64
    }

    /// `math.randomseed(number)`.
    pub fn seed(&self, number: i64) {
        self.random.set((number.cast_unsigned() & 0xFFFF_FFFF) << 16 | 0x330E);
    }
}

fn stopped() -> mlua::Error {
    mlua::Error::RuntimeError("the script was stopped".to_owned())
}
