//! Long items of lists, long values of fields and long members are held on to, not copied.

use korum_protocol::rope::HELD_BYTES_MIN;

use super::testing::Bench;

/// Runs lines in which `L` and `M` stand for long strings, as they do in the answers.
fn expect_without_copies(lines: &[(&str, &str)]) {
    let mut bench = Bench::new();
    let longs = [("L", "l".repeat(HELD_BYTES_MIN)), ("M", "m".repeat(2 * HELD_BYTES_MIN))];
    for (line, answer) in lines {
        let whole = longs.iter().fold((*line).to_owned(), |line, (name, long)| line.replace(name, long));
        let short = longs.iter().fold(bench.words(&whole), |answer, (name, long)| {
            answer.replace(&format!("${}|{long}|", long.len()), name)
        });
        assert!(short == *answer, "{line}: {:.100}", short);
        assert!(bench.copied < 200, "{line} has copied {} bytes", bench.copied);
    }
}

#[test]
fn in_hashes() {
    expect_without_copies(&[
        ("hset h a 1 b L", ":2|"),
        ("hget h b", "L"),
        ("hset h b M a L", ":0|"),
        ("hmget h a x b", "*3|L$-1|M"),
        ("hsetnx h c L", ":1|"),
        ("hset h c 3", ":0|"),
        ("hgetall h", "*6|$1|a|L$1|b|M$1|c|$1|3|"),
        ("hvals h", "*3|LM$1|3|"),
        ("hstrlen h a", ":65536|"),
        ("hscan h 0 match a", "*2|$1|0|*2|$1|a|L"),
        ("hgetdel h fields 2 a c", "*2|L$1|3|"),
        ("hrandfield h 1 withvalues", "*2|$1|b|M"),
        ("hsetex h ex 10 fields 1 b L", ":1|"),
        ("hgetex h fields 1 b", "*1|L"),
    ]);
}

#[test]
fn in_lists() {
    expect_without_copies(&[
        ("rpush k a b L", ":3|"),
        ("linsert k before b M", ":4|"),
        ("lpush k L", ":5|"),
        ("lrange k 0 -1", "*5|L$1|a|M$1|b|L"),
        ("lset k 1 M", "+OK|"),
        ("lset k 2 c", "+OK|"),
        ("lindex k 1", "M"),
        ("lmove k o right left", "L"),
        ("lmove k k left right", "L"),
        ("lpop k", "M"),
        ("rpop k 2", "*2|L$1|b|"),
        ("blpop o 0", "*2|$1|o|L"),
        ("lrange k 0 -1", "*1|$1|c|"),
    ]);
}

#[test]
fn in_sets() {
    expect_without_copies(&[
        ("sadd {s}1 L", ":1|"),
        ("sadd {s}1 M L", ":1|"),
        ("smove {s}1 {s}2 M", ":1|"),
        ("srandmember {s}2 -2", "*2|MM"),
        ("spop {s}2", "M"),
        ("sismember {s}1 L", ":1|"),
        ("smembers {s}1", "*1|L"),
        ("srem {s}1 L", ":1|"),
        ("sadd {s}1 L M", ":2|"),
        ("spop {s}1 9", "*2|LM"),
    ]);
}

#[test]
fn in_sorted_sets() {
    expect_without_copies(&[
        ("zadd z 1 L 2 M 3 a", ":3|"),
        ("zincrby z 3 L", "$1|4|"),
        ("zrange z 0 -1", "*3|M$1|a|L"),
        ("zrevrange z 0 0 withscores", "*2|L$1|4|"),
        ("zpopmin z", "*2|M$1|2|"),
        ("zadd z 5 M", ":1|"),
        ("zremrangebyrank z 1 1", ":1|"),
        ("zrem z M", ":1|"),
        ("zadd z 5 L", ":1|"),
        ("zpopmax z 9", "*4|L$1|5|$1|a|$1|3|"),
        ("zadd z 1 M", ":1|"),
        ("zrandmember z", "M"),
    ]);
}
