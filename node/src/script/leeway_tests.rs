//! What scripts ask for under a memory limit, and what becomes of those that get nothing.

use crate::command::testing::{Bench, Within};

const MB: usize = 1_000_000;

/// A string `k` of 2 MB and a set `{k}s` with a member of 1 MB, with leeway for 3 MB more.
fn tight() -> Bench {
    let mut bench = Bench::new();
    bench.words(&format!("set k {}", "v".repeat(2 * MB)));
    bench.words(&format!("sadd {{k}}s {}", "v".repeat(MB + MB / 10)));
    bench.leeway = Some(Within::new(bench.keyspace.memory_bytes() + 3 * MB));
    bench
}

fn eval(bench: &mut Bench, source: &str) -> String {
    String::from_utf8_lossy(&bench.run(&[b"eval", source.as_bytes(), b"1", b"k"])).replace("\r\n", "|")
}

const GROWING: [&str; 11] = [
    "for i = 1, 2e4 do redis.call('publish', 'c', i) end",
    "local t, s = {}, '[' .. ('[],'):rep(1e3) .. '1]' for i = 1, 50 do t[i] = cjson.decode(s) end",
    r"local t, s = {}, '\220\4\0' .. ('\144'):rep(1024) for i = 1, 50 do t[i] = cmsgpack.unpack(s) end",
    "local t, s = {}, string.rep('v', 1e4) for i = 1, 200 do t[i] = s end struct.pack(('c0'):rep(200), unpack(t))",
    "local s = 'v' for i = 1, 23 do s = s .. s end s = nil collectgarbage()",
    "local s = string.rep('v', 1e3):gsub('v', string.rep('v', 2e3))",
    "local t, s = {}, string.rep('v', 1e4) for i = 1, 200 do t[i] = s end cjson.encode(t)",
    "local t, s = {}, string.rep('v', 1e4) for i = 1, 200 do t[i] = s end cmsgpack.pack(t)",
    "local s = string.rep('v', 2e6)",
    "local s = redis.call('get', 'k')",
    "local t = {} for i = 1, 1e5 do t[i] = {} end",
];

#[test]
fn one_that_gets_nothing_writes_nothing_whatever_it_catches() {
    let nested = "redis.pcall('sinterstore', '{k}r', '{k}s')";
    let stubborn = "pcall(function() while true do pcall(string.rep, 'v', 2e6) end end)";
    for source in GROWING.into_iter().chain([nested, stubborn]) {
        let mut bench = tight();
        let reply = eval(&mut bench, &format!("{source} return redis.call('del', 'k')"));
        assert!(reply.starts_with("-OOM the script"), "{source}: {reply}");
        assert_eq!(bench.count, 0, "{source}");
        bench.leeway = None;
        assert_eq!(eval(&mut bench, "return 1"), ":1|");
    }
}

#[test]
fn one_goes_on_that_has_written_or_will_not_or_allows_it() {
    for source in GROWING {
        for head in ["redis.call('set', '{k}n', 1)", "#!lua flags=no-writes\n", "#!lua flags=allow-oom\n"] {
            assert_eq!(eval(&mut tight(), &format!("{head} {source} return 1")), ":1|", "{head} {source}");
        }
    }
}

#[test]
fn one_that_has_written_comes_to_its_end_whatever_it_takes() {
    let wide = format!("local s = string.rep('v', 2e5) local t = {}", ["s"; 50].join(" .. "));
    for source in [
        &wide,
        "for i = 1, 1e3 do redis.call('rpush', '{k}l', string.rep('v', 1e4)) end",
        "redis.call('setrange', '{k}r', 9e6, 'v') redis.call('get', '{k}r')",
        "redis.call('bitop', 'not', '{k}r', 'k')",
    ] {
        let source = format!("redis.call('set', '{{k}}n', 1) {source} return redis.call('incr', '{{k}}n')");
        assert_eq!(eval(&mut tight(), &source), ":2|", "{source}");
    }
}

#[test]
fn each_item_of_a_long_reply_counts() {
    let mut bench = tight();
    bench.words(&format!("rpush {{k}}l{}", " item".repeat(20_000)));
    let before = bench.keyspace.memory_bytes();
    assert_eq!(eval(&mut bench, "return #redis.call('lrange', '{k}l', 0, -1)"), ":20000|");
    let asked = bench.leeway.map_or(0, |leeway| leeway.most.get()) - before;
    assert!((2 * MB..5 * MB / 2).contains(&asked), "{asked}");
}

#[test]
fn what_it_has_stored_or_replaced_counts_and_once_more_for_its_replicas() {
    for key in ["'{k}' .. i", "'k'"] {
        let mut bench = tight();
        let before = bench.keyspace.memory_bytes();
        bench.leeway = Some(Within::new(before + 5 * MB));
        eval(
            &mut bench,
            &format!("local s = string.rep('v', 1.2e6) for i = 1, 10 do redis.call('set', {key}, s) end"),
        );
        let asked = bench.leeway.map_or(0, |leeway| leeway.most.get()) - before;
        assert!((24 * MB..28 * MB).contains(&asked), "{key}: {asked}");
    }
}

#[test]
fn garbage_of_long_strings_does_not_add_up() {
    let mut bench = tight();
    let source = "local s, part = '', string.rep('v', 1e3) for i = 1, 200 do s = s .. part end return #s";
    assert_eq!(eval(&mut bench, source), ":200000|");
}

#[test]
fn one_that_doubles_a_string_is_stopped_a_step_behind_its_room() {
    let mut bench = tight();
    let before = bench.keyspace.memory_bytes();
    assert!(eval(&mut bench, "local s = 'v' while true do s = s .. s end").starts_with("-OOM the script"));
    let asked = bench.leeway.map_or(0, |leeway| leeway.most.get()) - before;
    assert!(asked < 8 * MB, "{asked}");
}

#[test]
fn one_instruction_that_multiplies_what_it_holds_fails_at_its_bound_whoever_catches_that() {
    let wide = format!("local s = string.rep('v', 2e5) return #({})", ["s"; 50].join(" .. "));
    let by_callback = format!("('v'):gsub('v', function() {wide} end)");
    for source in [
        wide.clone(),
        format!("pcall(function() {wide} end)"),
        format!("xpcall(function() {wide} end, tostring)"),
        format!("coroutine.resume(coroutine.create(function() {wide} end))"),
        format!("coroutine.wrap(function() {wide} end)()"),
        format!("pcall(function() {by_callback} end)"),
        by_callback,
        format!(
            "local m = {{__lt = function() {wide} end}} table.sort({{setmetatable({{}}, m), setmetatable({{}}, m)}})"
        ),
        "local s, t = string.rep('v', 2e5), {} for i = 1, 50 do t[i] = s end table.concat(t)".to_owned(),
    ] {
        let mut bench = tight();
        let before = bench.keyspace.memory_bytes();
        let reply = eval(&mut bench, &source);
        assert!(reply.starts_with("-OOM the script"), "{source}: {reply}");
        let asked = bench.leeway.take().map_or(0, |leeway| leeway.most.get()) - before;
        assert!(asked < 8 * MB, "{source}: it has held {asked} bytes");
        assert_eq!(eval(&mut bench, &wide), ":10000000|");
    }
    assert_eq!(eval(&mut tight(), &format!("redis.call('set', '{{k}}n', 1) {wide}")), ":10000000|");
}

#[test]
fn what_no_interpreter_could_hold_is_an_error_that_can_be_caught() {
    assert_eq!(eval(&mut tight(), "return select(2, pcall(string.rep, 'v', 1e9))"), "$17|not enough memory|");
}

#[test]
fn the_text_of_a_lack_of_memory_is_an_error_as_others_if_a_script_ends_with_it() {
    for source in ["error('not enough memory', 0)", "error(select(2, pcall(string.rep, 'v', 1e9)), 0)"] {
        let reply = eval(&mut tight(), source);
        assert!(reply.starts_with("-ERR not enough memory script"), "{source}: {reply}");
    }
}
