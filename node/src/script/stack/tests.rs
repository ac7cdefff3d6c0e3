//! Values come from the stack and go there unchanged, with memory to spare and without.

use mlua::{Function, Lua};

use super::{Item, Stack, function, open};
use crate::script::ceiling;
use crate::script::raise::{self, Kind};

/// Pushes a deep copy. Items are lent only while a table is read, so those that are copied are gathered first.
fn copy(stack: &Stack<'_>, item: Item<'_>) -> mlua::Result<()> {
    let Item::Table(table) = item else { return stack.push(item) };
    let mut fields = Vec::new();
    table.each(|key, value| {
        stack.push(key)?;
        copy(stack, value)?;
        fields.push((stack.pop_held()?, stack.pop_held()?));
        Ok::<_, mlua::Error>(true)
    })?;
    stack.push_table(0, 0)?;
    fields.iter().try_for_each(|(value, key)| {
        stack.push_held(key)?;
        stack.push_held(value)?;
        stack.set_field().map(drop)
    })
}

/// An interpreter whose `copy` gives its arguments back; it says that this takes so many bytes.
fn with_copy(bytes: usize) -> Lua {
    let lua = Lua::new();
    ceiling::set(&lua, 8 << 20).unwrap();
    let all = move |stack: &Stack<'_>| {
        ceiling::make(stack.lua, bytes, || stack.arguments().try_for_each(|item| copy(stack, item)))
    };
    lua.globals().set("copy", function(&lua, all).unwrap()).unwrap();
    lua
}

#[test]
fn values_of_all_kinds_come_back_whether_the_ceiling_is_lifted_or_not() {
    let script = r#"
        local given = {1.5, 'a\0b', false, print, coroutine.create(function() end), x = {y = {''}}}
        local nothing, made, last = copy(nil, given, -0.0)
        assert(nothing == nil and made ~= given and made.x ~= given.x and made.x.y[1] == '' and last == 0)
        for i = 1, 5 do assert(made[i] == given[i]) end
        assert(select('#', copy()) == 0)
        local many = {}
        for i = 1, 3000 do many[i] = 'item ' .. i end
        assert(table.concat({copy(unpack(many))}) == table.concat(many))
        assert(coroutine.wrap(function(...) return copy(...) end)({7})[1] == 7)"#;
    for bytes in [0, usize::MAX] {
        with_copy(bytes).load(script).exec().unwrap();
    }
}

#[test]
fn a_stack_without_room_and_a_ceiling_that_is_met_are_errors_that_a_script_catches() {
    let lua = with_copy(usize::MAX);
    let script =
        "local many = {} for i = 1, 7000 do many[i] = i end return select(2, pcall(copy, unpack(many)))";
    let caught = lua.load(script).eval::<mlua::Error>().unwrap();
    assert_eq!(raise::read(&caught).0, raise::read(&mlua::Error::StackError).0);
    let grow = |stack: &Stack<'_>| {
        stack.push_table(0, 0)?;
        (1..).try_for_each(|number| stack.push(Item::Number(0.0)).and_then(|()| stack.set_item(number)))
    };
    let error = function(&lua, grow).unwrap().call::<()>(()).unwrap_err();
    assert_eq!(raise::read(&error).1, Kind::Memory);
    assert_eq!(lua.load("return copy(3)").eval::<u8>().unwrap(), 3);
}

#[test]
fn nil_and_nan_are_no_keys() {
    open(&Lua::new(), |stack| {
        stack.push_table(0, 0).unwrap();
        for (key, is_key) in [(Item::Nil, false), (Item::Number(f64::NAN), false), (Item::Number(1.0), true)]
        {
            stack.push(key).and_then(|()| stack.push(Item::Null)).unwrap();
            assert_eq!(stack.set_field().unwrap(), is_key);
        }
        assert!(stack.pop(|made| matches!(made, Item::Table(table) if table.length() == 1)));
    });
}

#[test]
fn a_call_gives_its_outcome_or_what_it_has_raised() {
    let lua = Lua::new();
    let called: Function =
        lua.load("return function(ok) assert(ok ~= nil, 'none') return ok, 5 end").eval().unwrap();
    open(&lua, |stack| {
        let call = |argument| {
            stack.push_held(&mlua::Value::Function(called.clone()))?;
            stack.push(argument)?;
            stack.call(1).map(|is_well| (is_well, stack.pop(|value| value.type_name())))
        };
        assert_eq!(call(Item::Boolean(true)).unwrap(), (true, "number"));
        assert!(call(Item::Nil).unwrap_err().to_string().contains("none"));
        assert_eq!(call(Item::Boolean(false)).unwrap(), (false, "number"));
    });
}

#[test]
#[should_panic(expected = "they were pushed")]
fn what_is_lent_cannot_be_taken() {
    open(&Lua::new(), |stack| {
        stack.push(Item::String(b"lent")).unwrap();
        stack.pop(|_| stack.pop(|_| ()));
    });
}

#[test]
#[should_panic(expected = "opened once")]
fn nor_can_a_second_face_of_the_same_stack_take_it() {
    let lua = Lua::new();
    open(&lua, |_| open(&lua, |_| ()));
}
