//! Scripts that would run for too long, or take too much of their interpreter.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Room;
use crate::script::runs::Kind;

#[test]
fn a_script_that_does_not_end_is_ended_and_keeps_what_it_wrote() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(60));
    for endless in [
        "redis.call('set', KEYS[1], 'there') while true do end",
        "redis.call('set', KEYS[1], 'there') while true do pcall(function() while true do end end) end",
        "redis.call('set', KEYS[1], 'there') while true do pcall(redis.call, 'get', KEYS[1]) end",
        "redis.call('set', KEYS[1], 'there') while true do coroutine.wrap(function() while true do end end)() end",
    ] {
        let began = Instant::now();
        let answer = room.run(endless);
        assert!(answer.starts_with("-ERR Script killed: it ran for more than 60 ms"), "{answer}");
        assert!(began.elapsed() < Duration::from_secs(5));
        assert_eq!(room.effects, 1);
        assert_eq!(room.run("return redis.call('getdel', KEYS[1])"), "$5|there|");
    }
}

#[test]
fn a_script_that_takes_too_much_is_refused() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(20_000));
    let answer = room.run("return #string.rep('x', 500000000)");
    assert!(answer.starts_with("-ERR not enough memory"), "{answer}");
    let answer = room.run("local t = {} for i = 1, 1e9 do t[i] = {i} end");
    assert!(answer.starts_with("-ERR not enough memory"), "{answer}");
    let numbers =
        "local t = {} for i = 1, 20000 do t[i] = i end redis.call('set', KEYS[1], table.concat(t, ' '))";
    room.run(numbers);
    let replies = "local t = {} for i = 1, 16384 do t[i] = false end \
                   for i = 1, 16384 do t[i] = redis.call('getrange', KEYS[1], i, i + 60000) end";
    let answer = room.run(replies);
    assert!(answer.starts_with("-ERR not enough memory"), "{answer}");
    let answer = room.run("return string.find(('a'):rep(300000), ('a?'):rep(300000))");
    assert_eq!(answer, ":1|");
    let answer = room.run("return #string.gsub(('a'):rep(20000), 'a', ('b'):rep(20000))");
    assert!(answer.starts_with("-ERR not enough memory"), "{answer}");
    let answer = room.run("return (('a'):rep(9000)):find(('a'):rep(5000), 1, true)");
    assert_eq!(answer, ":1|");
    let nested = "local function f() return (string.gsub('x', 'x', f)) end return f()";
    assert!(room.run(nested).starts_with("-ERR "), "C functions in each other");
    let nested = "local function f() return coroutine.wrap(f)() end return f()";
    assert!(room.run(nested).starts_with("-ERR "), "coroutines in each other");
    assert_eq!(room.run("return coroutine.wrap(function() return 7 end)()"), ":7|");
    let answer = room.run("local s, t = ('x'):rep(1000000), {} for i = 1, 1000 do t[i] = s end return t");
    assert_eq!(answer, "-ERR the reply of the script is too large|");
    assert_eq!(room.run("return 1"), ":1|");
}

#[test]
fn a_full_interpreter_still_answers() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(20_000));
    let fill = "local held, n = {}, 0 for i = 1, 3000 do held[i] = false end local out = {1, held = held} \
                for _, size in ipairs({2^22, 2^18, 2^14}) do \
                  pcall(function() while true do held[n + 1] = ('x'):rep(size + n) n = n + 1 end end) \
                end \
                pcall(pcall, function() while true do out.last = {out.last} end end) return out";
    assert_eq!(room.run(fill), "*1|:1|");
}

#[test]
fn searches_that_are_garbage_do_not_use_the_interpreter_up() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(20_000));
    // With so much held, no collection comes for a long time.
    let words = "local held, n = ('x'):rep(4e6), 0 \
                 for i = 1, 10000 do for word in ('a b'):gmatch('%a') do n = n + #word end end return n";
    room.expect(&[(words, ":20000|"), ("return 1", ":1|")]);
}

#[test]
fn a_weak_map_has_as_many_pairs_as_it_says_whenever_garbage_is_collected() {
    let mut room = Room::new();
    // The next collection is due so many bytes behind the end of the script.
    let weak = "local weak, held = setmetatable({}, {__mode = 'v'}), {} local out, list = {map = weak}, false \
                for i = 1, 50 do held[i] = {} weak[i] = held[i] end collectgarbage() \
                local goal = collectgarbage('count') * 2048 - ARGV[1] \
                while collectgarbage('count') * 1024 < goal do list = {list} end \
                for i = 1, 50 do held[i] = nil end return out";
    for bytes in (0..2500).step_by(10) {
        let answer = room.run_as(weak, &["{k}", &bytes.to_string()], false);
        let (count, items) = answer.split_once('|').expect("a header");
        assert_eq!(count, format!("*{}", items.matches('|').count()), "{bytes}");
    }
}

#[test]
fn the_format_of_a_verbatim_reply_has_three_bytes_whatever_it_is() {
    let mut room = Room { version: korum_protocol::resp::ProtocolVersion::Resp3, ..Room::new() };
    let reply = |format| format!("return {{verbatim_string = {{format = '{format}', string = 'hi'}}}}");
    room.expect(&[(&reply("ä"), "=6|ä :hi|"), (&reply("ääk"), "=6|ä :hi|"), (&reply("text"), "=6|tex:hi|")]);
}

#[test]
fn no_single_call_outlasts_the_limit() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(60));
    for endless in [
        "return string.find(('a'):rep(40), ('a?'):rep(40) .. ('a'):rep(40) .. 'b')",
        "return pcall(string.match, ('a'):rep(100000), '.-.-.-.-b')",
        "return string.gsub(('a'):rep(40), ('a?'):rep(40) .. ('a'):rep(40) .. 'b', 'x')",
        "for x in string.gmatch(('a'):rep(100000), '.-.-.-.-b') do end",
        "return string.gsub(('a'):rep(1e6), 'a', function() while true do end end)",
        "local t = {} for i = 1, 3000 do t[i] = ('x'):rep(1000000) end table.sort(t)",
        "local s, t = ('x'):rep(10000000), {} for i = 1, 1000 do t[i] = s .. '' end table.sort(t)",
        "local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)",
        "local t = {} for i = 1, 60 do t = {t, t} end return t",
        "while true do collectgarbage() end",
        "return xpcall(function() while true do end end, function() while true do end end)",
        "return xpcall(error, function() while true do end end)",
        "local function f() xpcall(function() collectgarbage() f() end, function() while true do end end) end f()",
        "local s = ('x'):rep(100000) return #string.gsub(s:rep(10), '.', s)",
        "local a, b = ('x'):rep(2e7) .. 'a', ('x'):rep(2e7) .. 'b' while true do local c = a < b end",
    ] {
        let began = Instant::now();
        let answer = room.run(endless);
        assert!(answer.starts_with("-ERR Script killed: it ran for more than 60 ms"), "{endless} {answer}");
        assert!(began.elapsed() < Duration::from_secs(20), "{endless} {:?}", began.elapsed());
    }
    assert_eq!(room.run("return string.rep('', 2000000000)"), "$0||");
}

#[test]
fn a_collection_that_fails_for_lack_of_stack_leaves_the_limit_of_memory() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_secs(60));
    let calls = "for i = 1, 50 do pcall(redis.call, 'echo', s:sub(i)) end";
    let large = "local m = ('x'):rep(1e7) m = m .. m .. m .. m return #(m .. m .. m .. m)";
    for deeper in ["pcall(f)", "pcall(coroutine.wrap(f))"] {
        let source = format!(
            "local s, deepest = ('x'):rep(6e4), 3 \
             local function f() {deeper} if deepest > 0 then deepest = deepest - 1 {calls} end end f() {large}"
        );
        let answer = room.run(&source);
        assert!(answer.contains("not enough memory"), "{deeper}: {answer}");
    }
}

#[test]
fn nor_does_a_loop_of_any_length_that_collects_garbage_in_each_round() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(5));
    for padding in 0..40 {
        let source = format!(
            "local s, n = ('x'):rep(1e6) while true do local t = s .. s {} end",
            "n = 1 ".repeat(padding)
        );
        assert!(room.run(&source).starts_with("-ERR Script killed"), "{padding}");
    }
}

/// Of C functions of Lua 5.1, each of which would end the process or run for minutes.
#[test]
fn numbers_that_c_cannot_count_to_are_refused() {
    let mut room = Room::new();
    for script in [
        "return unpack({}, -2^31, 2^31 - 1)",
        "local x = unpack({}, 0, 2^31 - 1) return 1",
        "return unpack({}, -1, 2^31 - 2)",
        "return unpack({1, 2}, 1, 1e9)",
        "return unpack({1}, 2^31 - 1, 2^31)",
        "return unpack({}, 0/0)",
        "return unpack({}, 2^31)",
        "return unpack({}, 2^40)",
        "return unpack({}, 1, -2^31)",
        "return unpack({}, 1, -2^40)",
        "return unpack({}, -math.huge, -math.huge)",
    ] {
        let answer = room.run(script);
        assert!(
            answer.starts_with("-ERR ") && answer.contains("too many results to unpack"),
            "{script} {answer}"
        );
    }
    room.expect(&[
        ("return {unpack({1, 2, 3})}", "*3|:1|:2|:3|"),
        ("return {unpack({1, 2, 3}, '2', 3.9)}", "*2|:2|:3|"),
        ("return select('#', unpack({1, 2, 3}, 5, 1))", ":0|"),
        ("local t = {} for i = 1, 7000 do t[i] = i end return select('#', unpack(t))", ":7000|"),
        ("return {pcall(unpack, {}, -2^31, 2^31 - 1)}", "*2|$-1|$26|too many results to unpack|"),
        (
            "local t = {1, 3} table.insert(t, 2, 2) table.insert(t, 4) table.insert(t, '1', 0) return t",
            "*5|:0|:1|:2|:3|:4|",
        ),
        ("local t = {} table.insert(t, -3, 1) return t[-3]", ":1|"),
    ]);
    for (script, error) in [
        ("table.insert({}, -2^31, 1)", "bad argument #2 to 'insert' (position out of bounds)"),
        ("table.insert({}, 2^31, 1)", "bad argument #2 to 'insert' (position out of bounds)"),
        ("table.insert({}, 'x', 1)", "bad argument #2 to 'insert' (number expected, got string)"),
        ("table.insert({}, 1, 2, 3)", "wrong number of arguments to 'insert'"),
        ("table.insert()", "bad argument #1 to 'insert' (table expected, got no value)"),
        ("unpack()", "bad argument #1 to 'unpack' (table expected, got no value)"),
        ("unpack({}, {})", "bad argument #2 to 'unpack' (number expected, got table)"),
    ] {
        let answer = room.run(script);
        assert!(answer.starts_with(&format!("-ERR user_script:1: {error}")), "{script} {answer}");
    }
}

#[test]
fn a_script_can_be_killed() {
    let mut room = Room::new();
    room.scripts.set_time_limit(Duration::from_millis(60_000));
    let scripts = Arc::clone(&room.scripts);
    let killer = std::thread::spawn(move || {
        let until = Instant::now() + Duration::from_secs(30);
        while !scripts.runs.kill(Kind::Script) {
            assert!(Instant::now() < until, "the script never ran");
            std::thread::yield_now();
        }
    });
    let answer = room.run("while true do end");
    killer.join().unwrap();
    assert!(answer.starts_with("-ERR Script killed by user with SCRIPT KILL."), "{answer}");
}
