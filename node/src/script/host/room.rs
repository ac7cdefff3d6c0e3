//! What a script that may write asks for under a memory limit.
//!
//! For: telling its leeway what it holds and may take next, keeping its interpreter within that, and ending it without room.
//! Not here: how room is made, and when there is none (`store::limit::stretch`).

use mlua::Lua;

use super::Commands;
use crate::script::vm::MEMORY_MAX;
use crate::store::limit::Want;

const NO_ROOM: &str = "OOM the script would take too much of 'maxmemory', and has written nothing: let it work on less at a time, or give it the flag allow-oom or no-writes";
const KILLED: &str = "OOM Script killed: there is no more room for it under 'maxmemory'. What it had written stays. Let it work on less at a time, or give it the flag allow-oom";

/// To double a string, Lua takes so many times its length more.
const DOUBLING_TIMES: usize = 4;

/// Whether memory that a script asks for may be refused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    Refusable,
    /// It is for a change that is made already, such as for what was popped.
    Owed,
}

impl Commands<'_, '_> {
    /// Sets its bound, before its arguments are made, which take so many bytes.
    ///
    /// # Errors
    /// When it is stopped.
    pub fn begin(&self, lua: &Lua, bytes: usize) -> mlua::Result<()> {
        // What its transaction has taken so far, nobody may have asked for.
        if self.call.effects.count() > 0 { self.ask(lua, 0, bytes, Due::Owed) } else { self.set_bound(lua) }
    }

    /// As `Host::room_for`.
    pub(super) fn ask(&self, lua: &Lua, outside: usize, more: usize, due: Due) -> mlua::Result<()> {
        let Some(leeway) = self.call.leeway.filter(|_| !self.terms.reads_only) else { return Ok(()) };
        let (own, Want { held, has_written, more: next, .. }) =
            (lua.used_memory().saturating_sub(self.lua_bytes), self.call.want(more));
        // Any instruction may copy all that it holds, unseen. What it has written is taken for that copy.
        let copy = own.saturating_sub(held.saturating_sub(self.held_bytes));
        // It is not begun anew for a step that takes more, but killed.
        let may_be_killed = has_written && !self.terms.allows_full;
        let doubling =
            if may_be_killed { DOUBLING_TIMES * copy.saturating_sub(self.argument_bytes) } else { 0 };
        let want = Want {
            held: held + own + outside,
            more: next,
            maybe: copy.max(doubling).saturating_sub(more),
            has_written: has_written || self.terms.allows_full,
        };
        match leeway.grant(want) {
            Ok(waited) => self.watch.excuse(waited),
            Err(_) if self.terms.allows_full || due == Due::Owed && leeway.overdraw(want) => {}
            Err(_) => return Err(self.stop(lua)),
        }
        self.set_bound(lua)
    }

    /// The same for a command with so many bytes of arguments. Its effect counts beforehand, while a refusal costs nothing.
    pub(super) fn room_for_command(&self, lua: &Lua, bytes: usize) -> mlua::Result<()> {
        let effect = if self.call.effects.is_recording() { bytes } else { 0 };
        self.ask(lua, 0, bytes + effect, Due::Refusable)
    }

    /// As `Host::ran_out`.
    pub(super) fn stop_at_bound(&self, lua: &Lua) {
        if let Some(leeway) = self.call.leeway.filter(|_| self.bound() < MEMORY_MAX) {
            if self.call.effects.count() == 0 {
                leeway.overrun();
            }
            self.stop(lua);
        }
    }

    /// What its interpreter may hold, bytes. One instruction may take any multiple of what is there, unseen: it fails at the
    /// bound of the script's leeway.
    fn bound(&self) -> usize {
        let may_stop = !self.terms.reads_only && !self.terms.allows_full;
        self.call.leeway.filter(|_| may_stop).map_or(MEMORY_MAX, |leeway| {
            let Want { held, more, .. } = self.call.want(0);
            let room = leeway.bound().saturating_sub(held + more);
            self.lua_bytes.saturating_add(room).min(MEMORY_MAX)
        })
    }

    /// Ends it for want of room.
    fn stop(&self, lua: &Lua) -> mlua::Error {
        self.watch.stop(lua, if self.call.effects.count() == 0 { NO_ROOM } else { KILLED }.to_owned())
    }

    /// Tells its bound to the interpreter.
    fn set_bound(&self, lua: &Lua) -> mlua::Result<()> {
        self.call.leeway.map_or(Ok(()), |_| lua.set_memory_limit(self.bound()).map(drop))
    }
}
