//! How much memory an interpreter may have.
//!
//! For: setting that, and lifting it while the host makes values that fit anyway. Under a limit mlua runs each step that
//! allocates in a protected call, which costs several times what the step does.
//! Not here: what it is under `maxmemory` (`host::room`).

use std::cell::Cell;

use mlua::{Lua, LuaString};

/// The highest ceiling, bytes; also the most that a function of the host makes.
pub const MEMORY_MAX: usize = 128 << 20;
/// What a value takes at most beside its bytes, with its place in a table.
pub const VALUE_BYTES: usize = 96;
/// Above so many bytes it is not lifted: the table of all strings may double in any step, which nobody reckons with.
const LIFTED_BYTES_MAX: usize = 32 << 20;

thread_local! {
    /// The ceiling of this thread's interpreter, while it is lifted.
    static LIFTED: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Sets it to so many bytes. One that is lifted stays so: a collection may come here in the middle of a step that is not
/// protected.
///
/// # Errors
/// When the interpreter cannot be limited.
pub fn set(lua: &Lua, bytes: usize) -> mlua::Result<()> {
    if is_lifted() {
        LIFTED.set(Some(bytes));
        return Ok(());
    }
    lua.set_memory_limit(bytes).map(drop)
}

/// Can no allocation fail now?
#[inline]
pub fn is_lifted() -> bool {
    LIFTED.get().is_some()
}

/// Makes values that take at most so many bytes, with all that `work` makes by this. That runs no code of a script.
///
/// # Errors
/// Those of `work`.
#[inline]
pub fn make<R>(lua: &Lua, bytes: usize, work: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
    if is_lifted() {
        return work();
    }
    let ceiling = lua.set_memory_limit(0)?;
    if lua.used_memory().saturating_add(bytes) <= ceiling.min(LIFTED_BYTES_MAX) {
        LIFTED.set(Some(ceiling));
    } else {
        set(lua, ceiling)?;
    }
    let made = work();
    LIFTED.take().map_or(Ok(()), |ceiling| set(lua, ceiling))?;
    made
}

/// Makes a string.
///
/// # Errors
/// When there is no memory for it.
pub fn string(lua: &Lua, text: &[u8]) -> mlua::Result<LuaString> {
    make(lua, VALUE_BYTES + text.len(), || lua.create_string(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_strings_do_not_add_up_beyond_it() -> mlua::Result<()> {
        let lua = Lua::new();
        let ceiling = lua.used_memory() + 100_000;
        set(&lua, ceiling)?;
        let made: Vec<_> = (0..=u8::MAX).map_while(|byte| string(&lua, &[byte; 1000]).ok()).collect();
        assert!((80..120).contains(&made.len()), "{}", made.len());
        Ok(())
    }

    #[test]
    fn one_that_is_set_while_values_are_made_holds_from_their_end_on() -> mlua::Result<()> {
        let lua = Lua::new();
        set(&lua, MEMORY_MAX)?;
        make(&lua, 2000, || set(&lua, 1).and_then(|()| lua.create_string([1; 1000])))?;
        assert!(string(&lua, &[2; 1000]).is_err());
        Ok(())
    }
}
