//! What a script that may write asks for under a memory limit.
//!
//! For: telling its leeway what it holds and may take next, keeping its interpreter within that, and ending one without room
//! that has not written.
//! Not here: how room is made, and when there is none (`store::limit::stretch`).

use mlua::Lua;

use super::Commands;
use crate::script::ceiling::{self, MEMORY_MAX};
use crate::store::limit::Want;

const NO_ROOM: &str = "OOM the script would take too much of 'maxmemory', and has written nothing: let it work on less at a time, or give it the flag allow-oom or no-writes";

/// To double a string, Lua takes so many times its length more.
const DOUBLING_TIMES: usize = 4;

impl Commands<'_, '_> {
    /// As `Host::room_for`.
    pub(super) fn ask(&self, lua: &Lua, outside: usize, more: usize) -> mlua::Result<()> {
        let Some(leeway) = self.call.leeway.filter(|_| !self.terms.reads_only) else { return Ok(()) };
        let (own, Want { held, has_written, more: next, .. }) =
            (lua.used_memory().saturating_sub(self.lua_bytes), self.call.want(more));
        // Any instruction may copy all that it holds, unseen. What it has written is taken for that copy.
        let copy = own.saturating_sub(held.saturating_sub(self.held_bytes));
        // It cannot be begun anew for a step that takes more.
        let is_committed = has_written && !self.terms.allows_full;
        let doubling =
            if is_committed { DOUBLING_TIMES * copy.saturating_sub(self.argument_bytes) } else { 0 };
        let want = Want {
            held: held + own + outside,
            more: next,
            maybe: copy.max(doubling).saturating_sub(more),
            has_written: has_written || self.terms.allows_full,
        };
        self.watch.excuse(leeway.grant(want).map_err(|_| self.stop(lua))?);
        self.set_bound(lua)
    }

    /// The same for a command with so many bytes of arguments. Its effect counts beforehand, while a refusal costs nothing.
    pub(super) fn room_for_command(&self, lua: &Lua, bytes: usize) -> mlua::Result<()> {
        let effect = if self.call.effects.is_recording() { bytes } else { 0 };
        self.ask(lua, 0, bytes + effect)
    }

    /// As `Host::ran_out`.
    pub(super) fn stop_at_bound(&self, lua: &Lua) {
        if let Some(leeway) = self.call.leeway.filter(|_| self.bound() < MEMORY_MAX) {
            leeway.overrun();
            self.stop(lua);
        }
    }

    /// What its interpreter may hold, bytes. One instruction may take any multiple of what is there, unseen: it fails at the
    /// bound of the script's leeway, unless that has written.
    fn bound(&self) -> usize {
        let may_stop = !self.terms.reads_only && !self.terms.allows_full && self.call.effects.count() == 0;
        self.call.leeway.filter(|_| may_stop).map_or(MEMORY_MAX, |leeway| {
            let Want { held, more, .. } = self.call.want(0);
            let room = leeway.bound().saturating_sub(held + more);
            self.lua_bytes.saturating_add(room).min(MEMORY_MAX)
        })
    }

    /// Ends it for want of room.
    fn stop(&self, lua: &Lua) -> mlua::Error {
        self.watch.stop(lua, NO_ROOM.to_owned())
    }

    /// Tells its bound to the interpreter.
    ///
    /// # Errors
    /// When that cannot be limited.
    pub fn set_bound(&self, lua: &Lua) -> mlua::Result<()> {
        self.call.leeway.map_or(Ok(()), |_| ceiling::set(lua, self.bound()))
    }
}
