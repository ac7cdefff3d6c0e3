//! When Lua collects garbage.
//!
//! For: whole collections, and none inside a function of the host that may be at the end of Lua's stack.
//! Not here: the look at time and memory behind a collection (`prelude`, `watch`).
//!
//! A collection calls finalizers, which fails where no call can be nested any more. Lua 5.1 raises that error wherever it
//! is, also where mlua has not protected itself: it would jump over frames of Rust. How deep a script is cannot be asked, so
//! the collector rests in the host whenever it may be that deep.

use std::cell::Cell;

use mlua::state::{GcIncParams, GcMode};
use mlua::{FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue};

/// Half of the calls that Lua nests through C (`LUAI_MAXCCALLS`).
const SHALLOW_CALLS_MAX: usize = 100;
/// The collector does all of its work whenever memory has doubled. Step by step it goes by the number of allocations, not by
/// their size, and leaves a hundred copies of a long string that is appended to.
const WHOLE: i32 = 0;
/// Lua's own pace, in per cent, for a script in which it has rested: each rest ends with a step.
const STEPWISE: i32 = 200;

thread_local! {
    /// The script that runs has resumed a coroutine, whose stack does not show what lies below it.
    static HAS_COROUTINES: Cell<bool> = const { Cell::new(false) };
    static RESTS: Cell<bool> = const { Cell::new(false) };
}

/// A script begins.
pub fn begin(lua: &Lua) {
    HAS_COROUTINES.set(false);
    set_pace(lua, WHOLE);
}

/// It resumes a coroutine.
pub fn note_coroutine() {
    HAS_COROUTINES.set(true);
}

/// A function of the host for scripts that is seldom called, with values that mlua holds; the others are of `stack`.
///
/// # Errors
/// When there is no memory for it.
pub fn function<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    work: impl Fn(&Lua, A) -> mlua::Result<R> + 'static,
) -> mlua::Result<Function> {
    lua.create_function(move |lua, words: MultiValue| {
        // Making a string of a number may collect, too.
        in_host(lua, || work(lua, A::from_lua_args(words, 1, None, lua)?)?.into_lua_multi(lua))
    })
}

/// All that a function of the host does is done in this.
#[inline]
pub fn in_host<R>(lua: &Lua, work: impl FnOnce() -> R) -> R {
    if HAS_COROUTINES.get() || lua.inspect_stack(SHALLOW_CALLS_MAX, |_| ()).is_some() {
        RESTS.set(true);
        lua.gc_stop();
    }
    let outcome = work();
    go_on(lua);
    outcome
}

/// Ends a rest. Where code of the script runs, any function of the host that has called it had stack for that.
pub fn go_on(lua: &Lua) {
    if RESTS.replace(false) {
        set_pace(lua, STEPWISE);
        lua.gc_restart();
    }
}

fn set_pace(lua: &Lua, pace: i32) {
    lua.gc_set_mode(GcMode::Incremental(GcIncParams::default().step_multiplier(pace)));
}
