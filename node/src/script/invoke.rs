//! How `redis.call` and the clock's hook find the partition of the script that runs.
//!
//! For: functions that an interpreter keeps, while what they work on is there for one script only.
//! Not here: what a command may do, and does (`host`).

use korum_protocol::rope::HELD_BYTES_MIN;
use mlua::Lua;
use scoped_tls_hkt::scoped_thread_local;

use super::convert::push_field;
use super::raise;
use super::stack::{Item, Stack};

/// What a script asks of its partition.
pub trait Host {
    /// Runs the command of the arguments, and pushes its reply; or else gives the text of its error.
    ///
    /// # Errors
    /// When the interpreter has no memory left, or the script is stopped.
    fn invoke(&mut self, stack: &Stack<'_>) -> mlua::Result<Result<(), String>>;

    /// Returns when there is room for what the script holds, also `outside` its interpreter, and for `more`; both are bytes.
    ///
    /// # Errors
    /// When there is none: the script is stopped.
    fn room_for(&self, lua: &Lua, outside: usize, more: usize) -> mlua::Result<()>;

    /// The interpreter has refused memory. If that was for `maxmemory`, the script is stopped.
    fn ran_out(&self, lua: &Lua);
}

scoped_thread_local! {
    /// That of the script that runs on this thread.
    static mut HOST: for<'r> &'r mut (dyn Host + 'r)
}

/// Runs a script with its host.
pub fn with_host<R>(host: &mut dyn Host, run: impl FnOnce() -> R) -> R {
    HOST.set(host, run)
}

/// As [`Host::room_for`]; where no script runs there is nothing to wait for.
///
/// # Errors
/// The same.
pub fn room_for(lua: &Lua, outside: usize, more: usize) -> mlua::Result<()> {
    if HOST.is_set() { HOST.with(|host| host.room_for(lua, outside, more)) } else { Ok(()) }
}

/// As [`Host::ran_out`].
pub fn ran_out(lua: &Lua) {
    if HOST.is_set() {
        HOST.with(|host| host.ran_out(lua));
    }
}

/// As [`room_for`], for a text that the host is making, and will copy into the interpreter.
///
/// # Errors
/// The same.
#[inline]
pub fn room_for_text(lua: &Lua, text: &[u8]) -> mlua::Result<()> {
    if text.len() < HELD_BYTES_MIN { Ok(()) } else { room_for(lua, text.len(), text.len()) }
}

/// `redis.call`: the reply of a command as a value; an error ends the script, or is caught.
///
/// # Errors
/// With that of the command.
pub fn call(stack: &Stack<'_>) -> mlua::Result<()> {
    invoke(stack)?.map_err(raise::reply)
}

/// `redis.pcall`: the same, with an error as a value too.
///
/// # Errors
/// When the interpreter has no memory left.
pub fn pcall(stack: &Stack<'_>) -> mlua::Result<()> {
    invoke(stack)?.or_else(|text| push_field(stack, "err", Item::String(text.as_bytes())))
}

fn invoke(stack: &Stack<'_>) -> mlua::Result<Result<(), String>> {
    if !HOST.is_set() {
        return Err(mlua::Error::RecursiveMutCallback);
    }
    HOST.with(|host| host.invoke(stack))
}
