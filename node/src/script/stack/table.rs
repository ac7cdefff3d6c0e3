//! Tables that stand on Lua's stack.
//!
//! For: reading them, by the rules of `stack`; and `table.insert` at the end, which scripts call for each item of a list.
//! Not here: making them (`stack`), the rest of `table` (`prelude`).

use std::ffi::c_int;

use mlua::{Error, Function, Lua, ffi};

use super::{Item, Place};

/// Where a table stands.
#[derive(Clone, Copy)]
pub struct Table<'s>(pub(super) Place<'s>);

impl Table<'_> {
    /// What `#` tells.
    #[must_use]
    pub fn length(self) -> usize {
        // SAFETY: it is a table.
        unsafe { ffi::lua_objlen(self.0.stack.state, self.0.at) }
    }

    /// Has it one?
    ///
    /// # Errors
    /// Here and below: those of [`Stack::push`](super::Stack::push), and of who reads.
    pub fn has_metatable(self) -> mlua::Result<bool> {
        let Place { stack, at } = self.0;
        stack.reserve()?;
        // SAFETY: there is room.
        let has_one = unsafe { ffi::lua_getmetatable(stack.state, at) } != 0;
        stack.cut(stack.top.get());
        Ok(has_one)
    }

    /// Shows an item, counted from 1.
    ///
    /// # Errors
    /// See [`Self::has_metatable`].
    #[inline]
    pub fn item<R, E: From<Error>>(
        self,
        number: usize,
        read: impl FnOnce(Item<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let Place { stack, at } = self.0;
        let Ok(number) = number.try_into() else { return self.field(Item::Number(number as f64), read) };
        stack.reserve()?;
        // SAFETY: it is a table, and there is room.
        unsafe { ffi::lua_rawgeti_(stack.state, at, number) };
        stack.moved(1);
        stack.pop(read)
    }

    /// Shows the value of a key.
    ///
    /// # Errors
    /// See [`Self::has_metatable`].
    pub fn field<R, E: From<Error>>(
        self,
        key: Item<'_>,
        read: impl FnOnce(Item<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let Place { stack, at } = self.0;
        stack.push(key)?;
        // SAFETY: it is a table, and the value takes the place of the key.
        unsafe { ffi::lua_rawget_(stack.state, at) };
        stack.pop(read)
    }

    /// Shows keys with their values, in the order of `pairs`, for as long as `read` says true. That must not change the table.
    ///
    /// # Errors
    /// See [`Self::has_metatable`].
    pub fn each<E: From<Error>>(
        self,
        mut read: impl FnMut(Item<'_>, Item<'_>) -> Result<bool, E>,
    ) -> Result<(), E> {
        let Place { stack, at } = self.0;
        stack.push(Item::Nil)?;
        let (key, mut outcome) = (stack.top.get(), Ok(true));
        // SAFETY: it is a table, the key is the last one that it gave, and there is room for both.
        while matches!(outcome, Ok(true)) && unsafe { ffi::lua_next(stack.state, at) } != 0 {
            stack.moved(1);
            outcome = stack.lend(|| read(stack.item(key), stack.item(key + 1)));
            stack.cut(key);
        }
        stack.cut(key - 1);
        outcome.map(drop)
    }
}

/// A function that appends its second and last argument to the first, if that is a table without a metatable, and leaves all
/// other calls to `insert`.
///
/// # Errors
/// When there is no memory for it.
pub fn appending(lua: &Lua, insert: Function) -> mlua::Result<Function> {
    /// As a function of Lua's own library: errors leave it by a jump, so it has nothing to be dropped.
    unsafe extern "C-unwind" fn append(state: *mut ffi::lua_State) -> c_int {
        // SAFETY: a function that Lua calls has room for two more values.
        unsafe {
            let count = ffi::lua_gettop(state);
            if count == 2 && ffi::lua_istable(state, 1) != 0 && ffi::lua_getmetatable(state, 1) == 0 {
                ffi::lua_rawseti_(state, 1, (ffi::lua_objlen(state, 1) as c_int).wrapping_add(1));
                return 0;
            }
            ffi::lua_settop(state, count);
            ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
            ffi::lua_insert(state, 1);
            ffi::lua_call(state, count, 0);
            0
        }
    }
    // SAFETY: the one argument becomes the upvalue; mlua protects this.
    unsafe { lua.exec_raw(insert, |state| ffi::lua_pushcclosure(state, append, 1)) }
}
