//! Lua's stack, with a safe face.
//!
//! For: reading the arguments of a function of the host where they stand, and making its results there. A value of mlua is
//! moved to a stack of references and back, which takes longer than most of what is done with it.
//! Not here: reading tables (`table`), what arguments have to be (`arguments`), how much memory there may be (`ceiling`).
//!
//! It is sound by three rules, for one interpreter on a thread.
//! - **No error of Lua jumps over a frame of Rust.** Reading raises none. What allocates is done here only while the
//!   `ceiling` is lifted, and else by mlua, which protects it; `collector` sees to it that no finalizer fails. Functions are
//!   called in protected mode, and no key is set that is nil or NaN. One thing is left to those who call: nobody changes a
//!   table while it is walked. [`appending`] is no part of this; it is written as a function of C.
//! - **What is lent stays.** An [`Item`] borrows a place of the stack, and with it its string or table. Such places lie at or
//!   below the *floor*, and nothing is taken from there.
//! - **A frame has one [`Stack`].** A function of the host gets that of its own call, and [`open`] checks it.
//!
//! Lua's state is had through methods that mlua hides from its documentation: `exec_raw_lua`, and those of its conversions.

#![expect(unsafe_code, reason = "Lua's interface is one of C")]

mod item;
mod table;

use std::cell::Cell;
use std::ffi::c_int;

use mlua::state::RawLua;
use mlua::{Error, FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue, Value, ffi};

pub use self::item::Item;
pub use self::table::{Table, appending};
use super::ceiling::{self, VALUE_BYTES};
use super::{collector, raise};

/// Places that are free before anything is pushed: for a key and its value, and the two that mlua takes.
const SPARE: c_int = 4;

/// The values of one call.
pub struct Stack<'l> {
    /// The interpreter.
    pub lua: &'l Lua,
    raw: &'l RawLua,
    state: *mut ffi::lua_State,
    /// The place before the first argument, and their number.
    before: c_int,
    count: c_int,
    /// The last place that is lent, the last that has a value, and the last that there surely is.
    floor: Cell<c_int>,
    top: Cell<c_int>,
    end: Cell<c_int>,
}

/// Where a value stands.
#[derive(Clone, Copy)]
pub struct Place<'s> {
    stack: &'s Stack<'s>,
    at: c_int,
}

/// So many arguments or results, which stay on the stack.
struct Count(c_int);

/// A function of the host for scripts. Its results are what `work` has pushed.
///
/// # Errors
/// When there is no memory for it.
pub fn function(
    lua: &Lua,
    work: impl Fn(&Stack<'_>) -> mlua::Result<()> + 'static,
) -> mlua::Result<Function> {
    lua.create_function(move |lua, Count(count)| enter(lua, count, 0, &work))
}

/// A call with so many arguments. With items that are `kept` in the function's environment, `work` gets those instead.
#[inline]
fn enter(
    lua: &Lua,
    count: c_int,
    kept: c_int,
    work: &impl Fn(&Stack<'_>) -> mlua::Result<()>,
) -> mlua::Result<Count> {
    collector::in_host(lua, || {
        lua.exec_raw_lua(|raw| {
            for number in 1..kept + 1 {
                // SAFETY: a function has a table for its environment, and room for the few that are kept.
                unsafe { ffi::lua_rawgeti_(raw.state(), ffi::LUA_ENVIRONINDEX, number) };
            }
            let stack = Stack::new(lua, raw, if kept > 0 { kept } else { count }, count + ffi::LUA_MINSTACK);
            work(&stack).map(|()| Count(stack.top.get() - stack.floor.get()))
        })
    })
}

/// The stack of the host itself, which is empty before and afterwards.
///
/// # Panics
/// When it is open already, or a function of Lua runs.
pub fn open<R>(lua: &Lua, work: impl FnOnce(&Stack<'_>) -> R) -> R {
    lua.exec_raw_lua(|raw| {
        let state = raw.state();
        // SAFETY: any frame has room for one value, which shows that it is open.
        unsafe {
            assert_eq!(ffi::lua_gettop(state), 0, "the stack is opened once");
            assert_eq!(ffi::lua_getstack(state, 0, &mut std::mem::zeroed()), 0, "no function runs");
            ffi::lua_pushnil(state);
        }
        let stack = Stack::new(lua, raw, 0, ffi::LUA_MINSTACK);
        let outcome = work(&stack);
        stack.cut(0);
        outcome
    })
}

impl<'l> Stack<'l> {
    /// With so many arguments at its top, and so many places.
    fn new(lua: &'l Lua, raw: &'l RawLua, count: c_int, end: c_int) -> Self {
        let state = raw.state();
        // SAFETY: it is the state that runs.
        let top = unsafe { ffi::lua_gettop(state) };
        let (floor, end) = (Cell::new(top), Cell::new(end));
        Self { lua, raw, state, before: top - count, count, floor, top: Cell::new(top), end }
    }

    /// The number of arguments.
    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// An argument, counted from 0.
    #[inline]
    pub fn get(&self, at: usize) -> Option<Item<'_>> {
        self.place_of(at).map(|at| self.item(at))
    }

    /// All of them.
    pub fn arguments(&self) -> impl Iterator<Item = Item<'_>> {
        (1..self.count + 1).map(|at| self.item(self.before + at))
    }

    /// An argument that is a number, or a string that spells one.
    pub fn number(&self, at: usize) -> Option<f64> {
        let at = self.place_of(at)?;
        // SAFETY: there is a value, which stays as it is.
        unsafe { (ffi::lua_isnumber(self.state, at) != 0).then(|| ffi::lua_tonumber(self.state, at)) }
    }

    /// Pushes a value; a string is copied.
    ///
    /// # Errors
    /// Here and below: when the interpreter has no memory left, or its stack no room.
    #[inline]
    pub fn push(&self, item: Item<'_>) -> mlua::Result<()> {
        self.reserve()?;
        let state = self.state;
        // SAFETY: there is room, and none of these allocates.
        unsafe {
            match item {
                Item::Nil => ffi::lua_pushnil(state),
                Item::Null => ffi::lua_pushlightuserdata(state, std::ptr::null_mut()),
                Item::Boolean(value) => ffi::lua_pushboolean(state, value.into()),
                Item::Number(number) => ffi::lua_pushnumber(state, number),
                Item::String(text) => return self.push_string(text),
                Item::Table(Table(place)) | Item::Function(place) | Item::Other(place, _) => {
                    assert!(std::ptr::eq(place.stack, self), "it is of this call");
                    ffi::lua_pushvalue(state, place.at);
                }
            }
        }
        self.moved(1);
        Ok(())
    }

    fn push_string(&self, text: &[u8]) -> mlua::Result<()> {
        ceiling::make(self.lua, VALUE_BYTES + text.len(), || {
            if !ceiling::is_lifted() {
                return self.push_held(&Value::String(self.lua.create_string(text)?));
            }
            let start = if text.is_empty() { c"".as_ptr() } else { text.as_ptr().cast() };
            // SAFETY: there is room, and memory.
            unsafe { ffi::lua_pushlstring_(self.state, start, text.len()) };
            self.moved(1);
            Ok(())
        })
    }

    /// Pushes an empty table with room for so many items and fields.
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn push_table(&self, items: usize, fields: usize) -> mlua::Result<()> {
        let (true, Ok(items), Ok(fields)) = (ceiling::is_lifted(), items.try_into(), fields.try_into())
        else {
            return self.push_held(&Value::Table(self.lua.create_table_with_capacity(items, fields)?));
        };
        self.reserve()?;
        // SAFETY: there is room, and memory.
        unsafe { ffi::lua_createtable(self.state, items, fields) };
        self.moved(1);
        Ok(())
    }

    /// Pushes a value that mlua holds.
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn push_held(&self, value: &Value) -> mlua::Result<()> {
        self.reserve()?;
        // SAFETY: there is room.
        unsafe { self.raw.push_value(value) }.inspect(|()| self.moved(1))
    }

    /// Pushes a [`function`] whose arguments are always these two. Lua keeps them: mlua can hold only some thousand values,
    /// also of functions that are garbage.
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn push_closure(
        &self,
        kept: [Item<'_>; 2],
        work: impl Fn(&Stack<'_>) -> mlua::Result<()> + 'static,
    ) -> mlua::Result<()> {
        let closure = self.lua.create_function(move |lua, Count(count)| enter(lua, count, 2, &work))?;
        self.push_held(&Value::Function(closure))?;
        self.push_table(kept.len(), 0)?;
        (1..)
            .zip(kept)
            .try_for_each(|(number, item)| self.push(item).and_then(|()| self.set_item(number)))?;
        // SAFETY: the table is the last value, and the function stands before it.
        unsafe { ffi::lua_setfenv(self.state, -2) };
        self.moved(-1);
        Ok(())
    }

    /// Takes the last value, and makes it an item of the table before it, counted from 1.
    ///
    /// # Errors
    /// See [`Self::push`].
    #[inline]
    pub fn set_item(&self, number: usize) -> mlua::Result<()> {
        let table = self.table_below(1);
        let (true, Ok(number)) = (ceiling::is_lifted(), number.try_into()) else {
            let value = self.pop_held()?;
            return self.last_table()?.raw_set(number, value);
        };
        // SAFETY: it is a table, and there is memory.
        unsafe { ffi::lua_rawseti_(self.state, table, number) };
        self.moved(-1);
        Ok(())
    }

    /// Takes the last two values, and makes them a field of the table before them; false if the first can be no key.
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn set_field(&self) -> mlua::Result<bool> {
        let table = self.table_below(2);
        let is_key = match self.item(table + 1) {
            Item::Nil => false,
            Item::Number(number) => !number.is_nan(),
            _ => true,
        };
        if !is_key {
            self.cut(table);
        } else if ceiling::is_lifted() {
            // SAFETY: it is a table, that is a key, and there is memory.
            unsafe { ffi::lua_rawset(self.state, table) };
            self.moved(-2);
        } else {
            let (value, key) = (self.pop_held()?, self.pop_held()?);
            self.last_table()?.raw_set(key, value)?;
        }
        Ok(is_key)
    }

    /// Calls the value before the last so many with those. It is one that answers as `pcall` does: its second result takes
    /// their place, and its first is returned.
    ///
    /// # Errors
    /// With what it has raised: an error of the host, or else as a text.
    ///
    /// # Panics
    /// While a value is being made or read. Like all that take values, when fewer were pushed.
    pub fn call(&self, arguments: usize) -> mlua::Result<bool> {
        assert!(!ceiling::is_lifted(), "no value is being made");
        assert_eq!(self.floor.get(), self.before + self.count, "no table is being read");
        let arguments = c_int::try_from(arguments).unwrap_or(c_int::MAX);
        let function = self.below(arguments);
        self.reserve()?;
        // SAFETY: those values are there and not lent, and there is room for the results.
        let status = unsafe { ffi::lua_pcall(self.state, arguments, 2, 0) };
        self.top.set(function);
        if status != ffi::LUA_OK {
            return Err(match self.pop_held()? {
                _ if status == ffi::LUA_ERRMEM => Error::MemoryError(raise::NO_MEMORY.to_owned()),
                Value::Error(error) => *error,
                Value::String(text) => Error::RuntimeError(text.to_string_lossy()),
                other => Error::RuntimeError(other.type_name().to_owned()),
            });
        }
        let is_well = matches!(self.item(function), Item::Boolean(true));
        // SAFETY: both results are there.
        unsafe { ffi::lua_replace(self.state, function) };
        Ok(is_well)
    }

    /// Takes the last value, and shows it.
    #[inline]
    pub fn pop<R>(&self, read: impl FnOnce(Item<'_>) -> R) -> R {
        let at = self.below(0);
        let outcome = self.lend(|| read(self.item(at)));
        self.cut(at - 1);
        outcome
    }

    /// Takes it as one that mlua holds.
    ///
    /// # Errors
    /// When that can hold no more.
    pub fn pop_held(&self) -> mlua::Result<Value> {
        let at = self.below(0);
        self.reserve()?;
        // SAFETY: it is there, and there is room.
        let value = unsafe { self.raw.pop() };
        self.cut(at - 1);
        value
    }

    /// Makes the last value the first of those that were pushed.
    pub fn move_last_to_front(&self) {
        self.below(0);
        // SAFETY: none of the values from there on is lent.
        unsafe { ffi::lua_insert(self.state, self.floor.get() + 1) };
    }

    /// Takes back all that was pushed.
    pub fn clear(&self) {
        self.cut(self.floor.get());
    }

    fn place_of(&self, argument: usize) -> Option<c_int> {
        (argument < self.count()).then(|| self.before + 1 + argument as c_int)
    }

    /// What stands at a place; it must not be used once that may be taken.
    #[inline]
    fn item(&self, at: c_int) -> Item<'_> {
        let (state, place) = (self.state, Place { stack: self, at });
        // SAFETY: there is a value; the bytes of a string stay for as long as it stands there.
        unsafe {
            match ffi::lua_type(state, at) {
                ffi::LUA_TSTRING => {
                    let mut length = 0;
                    let start = ffi::lua_tolstring(state, at, &raw mut length);
                    Item::String(std::slice::from_raw_parts(start.cast(), length))
                }
                ffi::LUA_TNUMBER => Item::Number(ffi::lua_tonumber(state, at)),
                ffi::LUA_TTABLE => Item::Table(Table(place)),
                ffi::LUA_TBOOLEAN => Item::Boolean(ffi::lua_toboolean(state, at) != 0),
                ffi::LUA_TNIL => Item::Nil,
                ffi::LUA_TFUNCTION => Item::Function(place),
                ffi::LUA_TTHREAD => Item::Other(place, "thread"),
                ffi::LUA_TLIGHTUSERDATA if ffi::lua_touserdata(state, at).is_null() => Item::Null,
                _ => Item::Other(place, "userdata"),
            }
        }
    }

    /// All places are lent meanwhile; what is pushed meanwhile is taken back.
    #[inline]
    fn lend<R>(&self, read: impl FnOnce() -> R) -> R {
        let (top, floor) = (self.top.get(), self.floor.replace(self.top.get()));
        let outcome = read();
        if self.top.get() != top {
            self.cut(top);
        }
        self.floor.set(floor);
        outcome
    }

    /// The place before the last so many, which is not lent.
    #[inline]
    fn below(&self, count: c_int) -> c_int {
        assert!(self.top.get() - self.floor.get() > count, "they were pushed");
        self.top.get() - count
    }

    /// The same, where a table stands.
    #[inline]
    fn table_below(&self, count: c_int) -> c_int {
        let at = self.below(count);
        // SAFETY: there is a value.
        assert_eq!(unsafe { ffi::lua_type(self.state, at) }, ffi::LUA_TTABLE, "a table was pushed");
        at
    }

    /// The last value, which is a table, and stays.
    fn last_table(&self) -> mlua::Result<mlua::Table> {
        self.push(self.item(self.table_below(0)))?;
        self.lua.unpack(self.pop_held()?)
    }

    #[inline]
    fn reserve(&self) -> mlua::Result<()> {
        if self.top.get() + SPARE > self.end.get() {
            // SAFETY: Lua as mlua builds it tells here of a lack of memory, and raises nothing.
            if unsafe { ffi::lua_checkstack(self.state, SPARE) } == 0 {
                return Err(Error::StackError);
            }
            self.end.set(self.top.get() + SPARE);
        }
        Ok(())
    }

    #[inline]
    fn moved(&self, by: c_int) {
        self.top.set(self.top.get() + by);
    }

    /// Takes back what stands behind a place, of which nothing is lent.
    #[inline]
    fn cut(&self, top: c_int) {
        // SAFETY: it is not behind the last value.
        unsafe { ffi::lua_settop(self.state, top) };
        self.top.set(top);
    }
}

impl FromLuaMulti for Count {
    fn from_lua_multi(_: MultiValue, _: &Lua) -> mlua::Result<Self> {
        Err(Error::runtime("arguments were taken from the stack"))
    }

    unsafe fn from_stack_multi(count: c_int, _: &RawLua) -> mlua::Result<Self> {
        Ok(Self(count))
    }
}

impl IntoLuaMulti for Count {
    fn into_lua_multi(self, _: &Lua) -> mlua::Result<MultiValue> {
        Err(Error::runtime("results are asked for beside the stack"))
    }

    unsafe fn push_into_stack_multi(self, _: &RawLua) -> mlua::Result<c_int> {
        Ok(self.0)
    }
}

#[cfg(test)]
mod tests;
