//! Which commands are taken for lengthy, each beside a like one that is not.

use korum_protocol::command::resolve;
use korum_protocol::resp::request::RequestParser;

use super::*;
use crate::command::testing::Bench;
use crate::command::unit::request_of;

/// So many items, and so many bytes, are lengthy.
const MANY: usize = 8192;
const LONG: usize = 2 << 20;

fn is_lengthy(bench: &Bench, line: &str, is_followed: bool) -> bool {
    let source = Source::of(line.to_owned().into());
    let start = |word: &str| word.as_ptr().addr() - line.as_ptr().addr();
    let ranges: Vec<_> = line.split(' ').map(|word| start(word)..start(word) + word.len()).collect();
    let args = &Args::new(source.buffer(), &ranges);
    let (keyspace, spec) = (&bench.keyspace, resolve(args).unwrap());
    let names = &Names::new(&keyspace.databases, bench.database, false);
    let (reputation, now_ms) = (&Reputation::default(), bench.now_ms);
    Prospect { spec, args, names, keyspace, reputation, now_ms, is_followed, reach: bench.reach }
        .time(&source)
        >= LENGTHY
}

/// Of each pair the first is lengthy, and the second is not.
fn assert_pairs(bench: &Bench, pairs: &[(&str, &str)]) {
    for (lengthy, quick) in pairs {
        assert!(is_lengthy(bench, lengthy, true), "{lengthy:.60}");
        assert!(!is_lengthy(bench, quick, true), "{quick:.60}");
    }
}

fn numbers(count: usize, times: usize) -> String {
    (1..=count).map(|item| format!(" {item}").repeat(times)).collect()
}

fn bench() -> Bench {
    let mut bench = Bench::new();
    bench.database = 3;
    bench
}

#[test]
fn long_values_count_among_many_short_ones() {
    let mut bench = bench();
    bench.words(&format!("mset long {}{}", "v".repeat(40_000), numbers(100, 2)));
    assert_pairs(
        &bench,
        &[(&format!("mget{}", " long".repeat(100)), &format!("mget long{}", numbers(100, 1)))],
    );
}

#[test]
fn a_stretch_of_long_items_counts_however_short_the_others_are() {
    let (mut bench, long) = (bench(), "v".repeat(20_000));
    let short = ["rpush l", "zadd z", "hset h"].map(|add| format!("{add}{}", numbers(MANY, 2)));
    let entries = (1..=MANY).map(|at| format!("xadd x {at} f v"));
    let adds = (100_001..=100_256).flat_map(|at| {
        [
            "rpush l ".to_owned(),
            format!("zadd z {at} {at}"),
            format!("hset h {at} "),
            format!("xadd x {at} f "),
        ]
    });
    let groups = ["xgroup create x late 100000", "xgroup create x early 0"].map(String::from);
    bench.fill(short.into_iter().chain(entries).chain(adds.map(|add| add + &long)).chain(groups));
    let named: String = (100_001..=100_256).map(|at| format!(" {at}")).collect();
    assert_pairs(
        &bench,
        &[
            ("rpop l 256", "lpop l 256"),
            ("lmpop 1 l right count 256", "lmpop 1 l left count 256"),
            ("zpopmax z 256", "zpopmin z 256"),
            ("bzmpop 0 1 z max count 256", "bzmpop 0 1 z max"),
            ("zrangestore t z 0 255 rev", "zrangestore t z 0 255"),
            ("xread count 256 streams x 100000", "xread count 256 streams x 0"),
            (
                "xreadgroup group late c count 256 streams x >",
                "xreadgroup group early c count 256 streams x >",
            ),
            (&format!("hmget h{named}"), &format!("hmget h{}", numbers(256, 1))),
        ],
    );
    bench.puts_off = true;
    for (later, now) in [
        ("lrange l -256 -1", "lrange l 0 255"),
        ("zrevrange z 0 255", "zrange z 0 255"),
        ("xrevrange x + - count 256", "xrange x - + count 256"),
    ] {
        assert!(bench.words(later).len() > 256 * long.len() && bench.has_put_off, "{later}");
        assert!(bench.words(now).starts_with("*256|") && !bench.has_put_off, "{now}");
    }
}

#[test]
fn what_multiplies_a_short_request_counts() {
    let mut bench = bench();
    bench.words(&format!("rpush list{}", numbers(1000, 1)));
    let sort = |gets| format!("sort list{}", " get #".repeat(gets));
    let push = |bytes| format!("rpush {}{}", "k".repeat(bytes), numbers(1000, 1));
    assert_pairs(&bench, &[(&sort(1000), &sort(2)), (&push(3000), &push(30))]);
    assert!(!is_lengthy(&bench, &push(3000), false));
}

#[test]
fn it_depends_on_what_a_command_touches_of_a_large_value() {
    let (mut bench, long, pairs) = (bench(), "v".repeat(LONG), numbers(MANY, 2));
    for line in [
        format!("zadd z{pairs}"),
        format!("hset h{pairs}"),
        format!("hset ending{pairs}"),
        format!("rpush l{}", numbers(MANY, 25)),
        format!("sadd long {long}"),
        format!("xadd x 1 f {long}"),
    ] {
        assert!(is_lengthy(&bench, &line, false), "{line:.20}");
        bench.words(&line);
    }
    for line in [
        format!("set s {long}"),
        format!("hset one f {long}"),
        format!("rpush single {long}"),
        "zadd few 1 a".into(),
    ] {
        assert!(!is_lengthy(&bench, &line, true), "{line:.20}");
        bench.words(&line);
    }
    bench.words("hexpire ending 99 fields 1 7");
    assert_pairs(
        &bench,
        &[
            ("rename h other", "rename s other"),
            ("copy z other", "copy few z replace"),
            ("zunionstore to 2 few z", "zunionstore to 2 few none"),
            ("zinterstore few 2 z z", "zinterstore z 2 few z"),
            ("zdiffstore few 2 z few", "zdiffstore z 2 few z"),
            ("zrangestore to z 0 -1", "zrangestore z z 0 10"),
            ("bitcount s", "bitcount none"),
            ("bitcount s 0 -1", "bitcount s -1000 -1"),
            ("spop long", "zpopmin z"),
            ("zpopmax z 2000", "zpopmax few 9999"),
            ("zmpop 2 none z min count 2000", "zmpop 1 z min count 10"),
            ("lpop l 9999", "lpop single"),
            ("lrem l 0 7", "lrem single 0 7"),
            ("lrem l -1 1", "lrem l -2 8192"),
            ("lpos l 1 rank 26", "lpos l 1 rank 25"),
            ("lpos l none", "lpos l none maxlen 100"),
            ("linsert l after 8192 a", "linsert l after 2 a"),
            ("zremrangebyscore z -inf +inf", "zremrangebyscore z -inf 10"),
            ("zremrangebyrank z 0 -1", "zremrangebyrank z wrong -1"),
            ("hgetall ending", "hgetall h"),
            ("hscan ending 0 count 9999", "hscan ending 0"),
            ("hrandfield ending -9223372036854775807", "hrandfield ending"),
            ("dump x", "dump z"),
            ("debug object h", "debug object few"),
            ("georadius z -180 -85 99 km store to", "georadius z -180 -85 99 km"),
            (
                "geosearchstore to z frommember 1 byradius 99 km",
                "geosearchstore z z fromlonlat 9 9 byradius 9 km",
            ),
            (&format!("hmget h{pairs}"), "hmget one f"),
            (&format!("mget{}", " s".repeat(100)), &format!("mget{}", numbers(100, 1))),
        ],
    );
    assert!(!is_lengthy(&bench, "rename h other", false), "without copies only a name changes");
    bench.reach = Reach::Partition;
    assert!(!is_lengthy(&bench, "rename h other", true), "nor more for copies that are in step");
    bench.now_ms += 100_000;
    assert_pairs(&bench, &[("hrandfield ending", "hrandfield h")]);
}

#[test]
fn what_ends_early_is_quick() {
    let mut bench = bench();
    let others = String::from_iter((1..=MANY).map(|item| format!(" -{item}")));
    let places = String::from_iter((0..MANY).map(|place| format!(" 10.{place:04} 50 {place}")));
    bench.words(&format!("zadd z{}", numbers(MANY, 2)));
    bench.words(&format!("sadd s{}", numbers(MANY, 1)));
    bench.words(&format!("sadd others{others}"));
    bench.words(&format!("geoadd g{places}"));
    bench.words(&format!("setbit bits {} 1", 8 * LONG));
    assert_pairs(
        &bench,
        &[
            ("sintercard 2 s others limit 10", "sintercard 2 s s limit 10"),
            ("sintercard 2 s s limit 0", "zintercard 2 z s limit 100"),
            ("zintercard 2 z s limit 5000", "zintercard 2 z s limit 1"),
            ("sort z limit 0 10", "sort z by nosort limit 8000 10"),
            ("sort z by nosort", "sort_ro z by nosort limit 0 10 get # desc"),
            ("sort s by nosort limit 8000 10", "sort s by nosort limit 0 10"),
            ("sort s by nosort limit 0 10 store to", "sort none by nosort store to"),
            ("bitpos bits 1", "bitpos bits 0"),
            ("bitpos bits 1 0 3000000", "bitpos bits 1 0 3000000 bit"),
            ("bitcount bits", "bitpos bits 0 100"),
            (
                "geosearchstore to g fromlonlat 10 50 byradius 900 km count 10",
                "geosearchstore to g fromlonlat 10 50 byradius 900 km count 10 any",
            ),
        ],
    );
}

#[test]
fn a_key_by_chance_is_far_to_seek_among_very_many_of_another_database() {
    let mut bench = bench();
    bench.words(&format!("mset{}", numbers(120_000, 2)));
    let mut is_lengthy_in = |database| {
        bench.database = database;
        is_lengthy(&bench, "KORUM PART 0 RANDOM", true)
    };
    assert!(!is_lengthy_in(3) && !is_lengthy_in(1));
    bench.words("set only 1");
    assert!(is_lengthy(&bench, "KORUM PART 0 RANDOM", true));
}

#[test]
fn a_string_is_changed_quickly_only_where_it_has_room() {
    let (mut bench, long) = (bench(), "v".repeat(LONG));
    assert_pairs(
        &bench,
        &[
            ("setbit none 99000000 1", "setbit none 99 1"),
            ("setrange none 9000000 a", "setrange none -1 a"),
            ("bitfield none set u8 #9000000 1", "bitfield none get u8 #9000000"),
        ],
    );
    for line in [format!("set s {long}"), format!("append edited {long}"), "append edited more".into()] {
        bench.words(&line);
    }
    assert_pairs(
        &bench,
        &[
            ("append s more", "append edited more"),
            ("bitfield s set u8 0 1", "bitfield s get u8 0"),
            ("setrange edited 5000000 a", "setbit edited 16000000 1"),
        ],
    );
}

#[test]
fn of_a_stream_counts_what_is_left_to_be_read_or_pending() {
    let mut bench = bench();
    (1..=MANY).for_each(|entry| drop(bench.words(&format!("xadd x {entry} f {entry}"))));
    for line in ["xgroup create x new 0", "xgroup create x read 0", "xreadgroup group read c streams x >"] {
        bench.words(line);
    }
    assert_pairs(
        &bench,
        &[
            ("xread streams none x 0 0", "xread streams x none 8000 0"),
            ("xread count 9999 streams x 0", "xread count 10 streams x 0"),
            ("xread block 0 streams x 0", "xread block 0 streams x $"),
            ("xreadgroup group new c streams x >", "xreadgroup group read c count 9999 streams x >"),
            ("xreadgroup group read c streams x 0", "xreadgroup group read other streams x 0"),
            ("xgroup destroy x read", "xgroup destroy x new"),
            ("xgroup delconsumer x read c", "xgroup delconsumer x read other"),
            ("xpending x read idle 99 - + 9999", "xpending x read idle 99 - + 10"),
            ("xpending x read - + 9999", "xpending x read"),
            ("xautoclaim x read c 99 0 count 200", "xautoclaim x read c 99 0"),
            ("xautoclaim x read c 0 0 justid count 9999", "xautoclaim x new c 0 0 count 9999"),
            ("xinfo stream x full count 0", "xinfo stream x full"),
        ],
    );
}

#[test]
fn consumers_and_groups_count_whatever_the_entries_are() {
    let mut bench = bench();
    for key in ["consumers", "groups", "few"] {
        bench.words(&format!("xgroup create {key} g 0 mkstream"));
    }
    bench.words(&format!("xadd few 1 f {}", "v".repeat(500_000)));
    (0..20).for_each(|number| drop(bench.words(&format!("xgroup createconsumer few g {number}"))));
    bench.fill((0..50_000).map(|number| format!("xgroup createconsumer consumers g {number}")));
    bench.fill((0..MANY).map(|number| format!("xgroup create groups {number} 0")));
    assert_pairs(
        &bench,
        &[
            ("xinfo consumers consumers g", "xinfo consumers few g"),
            ("xinfo groups groups", "xinfo groups consumers"),
            ("xinfo stream consumers full", "xinfo stream consumers"),
            ("xinfo stream groups full count 1", "xinfo stream few full"),
            ("xpending consumers g", "xpending consumers g - + 10"),
            ("xgroup destroy consumers g", "xgroup delconsumer consumers g 1"),
        ],
    );
    assert!(is_lengthy(&bench, "copy consumers other", false), "groups are not shared");
    assert!(!is_lengthy(&bench, "rename consumers other", false));
}

#[test]
fn a_transaction_is_lengthy_by_all_of_its_commands() {
    let mut bench = bench();
    bench.words(&format!("sadd s a{}", numbers(MANY, 1)));
    bench.words(&format!("zadd z{}", numbers(MANY, 2)));
    bench.words(&format!("set wide {}", "v".repeat(60_000)));
    let reputation = Reputation::default();
    reputation.note(Name::of_script(&digest_again(b"slow()")), LENGTHY, true);
    let is_lengthy = |lines: &[&str]| {
        let commands: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        let (request, mut parser) = (request_of(0, &[], &commands), RequestParser::unlimited());
        let (args, keyspace) = (&parser.whole(&request).unwrap(), &bench.keyspace);
        let names = &Names::new(&keyspace.databases, 0, false);
        let (spec, reputation) = (resolve(args).unwrap(), &reputation);
        Prospect {
            spec,
            args,
            names,
            keyspace,
            reputation,
            now_ms: 0,
            is_followed: true,
            reach: Reach::Nothing,
        }
        .time(&Source::none())
            >= LENGTHY
    };
    assert!(is_lengthy(&["select 3", "sort s alpha", "incr n"]) && is_lengthy(&["select 3", "smembers s"]));
    assert!(is_lengthy(&["incr n"; MANY]));
    assert!(is_lengthy(&["select 3", "sunion none", "sunion none s"]), "each has keys of its own");
    let reads = |count| [&["select 3"][..], &vec!["get wide"; count]].concat();
    assert!(is_lengthy(&reads(40)) && !is_lengthy(&reads(20)));
    let half = "zrangebyscore z 0 4500";
    assert!(is_lengthy(&["select 3", half, half]) && !is_lengthy(&["select 3", half]));
    assert!(!is_lengthy(&["select 3", "scard s", "incr n"]) && !is_lengthy(&["select none", "sort s alpha"]));
    assert!(is_lengthy(&["incr n", "eval slow() 0"]) && !is_lengthy(&["incr n", "eval quick() 0"]));
}

#[test]
fn long_arguments_are_lengthy_unless_they_are_values_that_are_kept_where_they_are() {
    let (mut bench, long) = (bench(), "v".repeat(LONG));
    let lines = |lines: [&str; 2]| lines.map(|line| line.replace('*', &long));
    for pair in [
        ["hset h * v", "hset h f *"],
        ["mset a * b *", "mset a * b v"],
        ["zincrby z 1 *", "setex s 1 *"],
        ["smove a b *", "lset l 0 *"],
    ] {
        let [lengthy, quick] = lines(pair);
        assert_pairs(&bench, &[(&lengthy, &quick)]);
    }
    bench.words(&format!("zadd z 1 {long}"));
    bench.words(&format!("set s {long}"));
    let pattern = format!("korum part 0 scan 0 10 match *{}b", "a".repeat(200));
    assert_pairs(
        &bench,
        &[
            ("bzpopmin none z 0", "bzpopmin none 0"),
            ("eval new() 2 none s", "eval new() 1 none s"),
            ("korum fcall 0 new 1 s", "korum fcall 0 new 1 none"),
            (&pattern, &pattern.replace("*a", "a").replace('b', "*")),
        ],
    );
}

#[test]
fn many_hyperloglogs_are_lengthy() {
    let mut bench = bench();
    (1..=30).for_each(|key| drop(bench.words(&format!("pfadd {key}{}", numbers(5000, 1)))));
    let (all, missing) = (format!("pfcount{}", numbers(30, 1)), format!("pfcount{}", " none".repeat(30)));
    assert_pairs(&bench, &[(&all, "pfcount 1 2 3"), (&all, &missing)]);
}

#[test]
fn few_changes_are_lengthy_while_a_copy_shares_the_collection() {
    let mut bench = bench();
    for (add, times, change) in [("zadd", 2, "zpopmin c 50"), ("sadd", 1, "spop c 400")] {
        bench.words(&format!("{add} c{}", numbers(MANY, times)));
        assert!(!is_lengthy(&bench, change, true), "{change}");
        bench.words("copy c twin");
        assert!(is_lengthy(&bench, change, true), "{change}");
        bench.words("del c twin");
    }
}

#[test]
fn bytes_that_are_freed_or_compared_count() {
    let (mut bench, item) = (bench(), "v".repeat(4000));
    bench.fill((1..5000).flat_map(|id| [format!("rpush l {item}"), format!("xadd x {id} f {item}")]));
    assert_pairs(
        &bench,
        &[
            ("ltrim l 0 9", "ltrim l 0 4900"),
            ("ltrim l -1 -1", "ltrim l 1 0"),
            (&format!("lrem l 0 {item}"), "lrem l 0 none"),
            ("xtrim x maxlen 9", "xtrim x maxlen ~ 9 limit 100"),
            ("xtrim x minid 4000", "xtrim x minid 100"),
            ("xadd x maxlen 9 * f v", "xadd x maxlen 4999 * f v"),
        ],
    );
}

#[test]
fn a_packed_hash_is_walked_for_each_field() {
    let (mut bench, fields) = (bench(), numbers(1000, 1));
    bench.words(&format!("hset packed{}", numbers(500, 2)));
    bench.words(&format!("hset table{}", numbers(600, 2)));
    assert_pairs(&bench, &[(&format!("hdel packed{fields}"), &format!("hdel table{fields}"))]);
}
