//! Sorting the items of a list, a set or a sorted set.
//!
//! For: `SORT` and `SORT_RO`.
//! Not here: collections. Keys that patterns form are in the slot of the key that is sorted, else they are refused.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::Args;
use korum_protocol::resp::number::float;

use crate::command::args::{integer, is};
use crate::command::string::REPLY_TOO_LARGE;
use crate::command::{Call, SYNTAX_ERROR, Stop, WRONG_TYPE, reply_string};
use crate::store::{Classes, Collection, EntryRef, List, ListChange, StringRef, Value, ValueRef};

/// The pattern that means the item itself.
const ITSELF: &[u8] = b"#";
/// The most that an item takes while it is sorted: where it stands, its weight, and its number.
const ORDER_BYTES: usize = size_of::<(StringRef<'_>, Option<Cow<'_, [u8]>>, usize)>();
/// Beside twice as many as are asked for, so many items are gathered before the worse ones are dropped.
const SPARE_ROWS: usize = 16;
/// Most items of a page: they may be far longer than the others.
const PAGE_ITEMS_MAX: usize = 100;
/// A longer request is not read to see whether it asks for one, bytes: its key is hashed for each pattern.
const PAGE_REQUEST_BYTES_MAX: usize = 4 << 10;

/// What is asked for.
#[derive(Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    limit: Option<(i64, i64)>,
    get: Vec<&'a [u8]>,
    descending: bool,
    alpha: bool,
    target: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: &Args<'a>, may_store: bool) -> Result<Self, Stop> {
        let mut options = Self::default();
        let mut index = 2;
        while let Some(word) = args.get(index) {
            let next = args.get(index + 1);
            match (next, args.get(index + 2)) {
                _ if is(word, "asc") => options.descending = false,
                _ if is(word, "desc") => options.descending = true,
                _ if is(word, "alpha") => options.alpha = true,
                (Some(offset), Some(count)) if is(word, "limit") => {
                    options.limit = Some((integer(offset)?, integer(count)?));
                    index += 2;
                }
                (Some(_), _) if is(word, "store") && may_store => {
                    options.target = Some(index + 1);
                    index += 1;
                }
                (Some(pattern), _) if is(word, "by") => {
                    if pattern.contains(&b'*') {
                        check_slot(pattern, args, "BY")?;
                    }
                    options.by = Some(pattern);
                    index += 1;
                }
                (Some(pattern), _) if is(word, "get") => {
                    if pattern != ITSELF {
                        check_slot(pattern, args, "GET")?;
                    }
                    options.get.push(pattern);
                    index += 1;
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
            index += 1;
        }
        if options.get.is_empty() {
            options.get.push(ITSELF);
        }
        Ok(options)
    }

    /// Each pattern of `GET` with each of these items, as they stand in the result.
    fn wanted<'f>(&'f self, found: &'f [StringRef<'_>]) -> impl Iterator<Item = (&'f [u8], StringRef<'f>)> {
        found.iter().flat_map(|item| self.get.iter().map(|pattern| (*pattern, *item)))
    }

    /// Items stay in their order: there is nothing to sort by.
    fn keeps_order(&self) -> bool {
        self.by.is_some_and(|pattern| !pattern.contains(&b'*'))
    }
}

/// Refuses a pattern that forms keys of other slots: its hash tag must stand before the star, and be that of the key.
fn check_slot(pattern: &[u8], args: &Args<'_>, option: &str) -> Result<(), Stop> {
    let before = pattern.split(|byte| *byte == b'*').next().unwrap_or_default();
    let open = before.iter().position(|byte| *byte == b'{');
    let has_tag = open.is_some_and(|open| before[open + 1..].iter().position(|byte| *byte == b'}') > Some(0));
    if has_tag && slot_of(pattern) == slot_of(&args[1]) {
        return Ok(());
    }
    Err(format!(
        "ERR {option} option of SORT denied in cluster mode when keys formed by the pattern may be in different slots."
    )
    .into())
}

/// The key and the field that a pattern means for an item.
fn formed<'p>(pattern: &'p [u8], item: StringRef<'_>) -> Option<(Vec<u8>, Option<&'p [u8]>)> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, behind) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = behind.windows(2).position(|pair| pair == b"->").filter(|arrow| arrow + 2 < behind.len());
    let (behind, field) = match arrow {
        Some(arrow) => (&behind[..arrow], Some(&behind[arrow + 2..])),
        None => (behind, None),
    };
    Some(([before, item.spelled(&mut itoa::Buffer::new()), behind].concat(), field))
}

/// A string, or this field of a hash.
fn part<'v>(value: ValueRef<'v>, field: Option<&[u8]>) -> Option<Cow<'v, [u8]>> {
    match (value, field) {
        (ValueRef::String(string), None) => Some(string.bytes()),
        (ValueRef::Hash(hash), Some(field)) => hash.get(field).map(Cow::from),
        _ => None,
    }
}

/// What a pattern gives for an item. That is a read of its key, which ends if it has expired.
fn looked_up<'c>(call: &'c mut Call<'_>, pattern: &[u8], item: StringRef<'c>) -> Option<Cow<'c, [u8]>> {
    if pattern == ITSELF {
        return Some(item.bytes());
    }
    let (key, field) = formed(pattern, item)?;
    let key = call.stored(&key);
    let place = call.keyspace.place(&key);
    part(call.looks.read(call.keyspace, place, call.now_ms, call.effects)?.value(), field)
}

/// The same without changing anything, so that many can be had at once.
fn seen<'c>(call: &'c Call<'_>, pattern: &[u8], item: StringRef<'c>) -> Option<Cow<'c, [u8]>> {
    if pattern == ITSELF {
        return Some(item.bytes());
    }
    let (key, field) = formed(pattern, item)?;
    part(call.keyspace.peek(&call.stored(&key), call.now_ms)?.value(), field)
}

/// The items at these places of a list, a set or a sorted set.
fn items(value: ValueRef<'_>, places: Range<usize>) -> Box<dyn Iterator<Item = StringRef<'_>> + '_> {
    match value {
        ValueRef::List(list) => {
            Box::new(list.blocks_of(list.span(places)).flat_map(|block| block.words().map(Into::into)))
        }
        ValueRef::Set(set) => Box::new(set.iter().skip(places.start).take(places.len())),
        ValueRef::SortedSet(set) => match set.walk_packed(places.clone(), false) {
            Some(members) => Box::new(members.map(|(member, _)| member.into())),
            None => Box::new(
                set.walk(places, false)
                    .map(|(it, _)| StringRef::Bytes(it.borrowed().expect("a table keeps texts"))),
            ),
        },
        ValueRef::String(_) | ValueRef::Hash(_) | ValueRef::Stream(_) => unreachable!("those are refused"),
    }
}

/// The items that are asked for, in their order.
fn chosen<'v>(
    call: &mut Call<'_>,
    options: &Options<'_>,
    value: ValueRef<'v>,
) -> Result<Vec<StringRef<'v>>, Stop> {
    let len = value.items();
    let places = limited(options.limit, len);
    if options.keeps_order() {
        let is_reversed = options.descending && !matches!(value, ValueRef::Set(_));
        let places = if is_reversed { len - places.end..len - places.start } else { places };
        let mut found: Vec<_> = items(value, places).collect();
        if is_reversed {
            found.reverse();
        }
        return Ok(found);
    }
    let (all, directed) =
        (|| items(value, 0..len), |order: Ordering| if options.descending { order.reverse() } else { order });
    match (options.by, options.alpha) {
        (None, true) => ordered(all().map(Ok), len, places, |one, other| directed(by_text(*one, *other))),
        (Some(pattern), true) => {
            all().for_each(|item| drop(looked_up(call, pattern, item)));
            // None is copied: one long value may be the weight of all items. Those of equal weight stay in their order.
            let rows = all().enumerate().map(|(index, item)| Ok((seen(call, pattern, item), index, item)));
            let rows = ordered(rows, len, places, |(weight, index, _), (other, other_index, _)| {
                directed(weight.cmp(other)).then(index.cmp(other_index))
            })?;
            Ok(rows.into_iter().map(|(_, _, item)| item).collect())
        }
        (pattern, false) => {
            let rows = all().map(|item| Ok((weight(call, pattern, item)?, item)));
            let rows = ordered(rows, len, places, |(weight, item), (other, other_item)| {
                let by_weight = weight.partial_cmp(other).unwrap_or(Ordering::Equal);
                directed(by_weight.then_with(|| by_text(*item, *other_item)))
            })?;
            Ok(rows.into_iter().map(|(_, item)| item).collect())
        }
    }
}

fn by_text(one: StringRef<'_>, other: StringRef<'_>) -> Ordering {
    one.spelled(&mut itoa::Buffer::new()).cmp(other.spelled(&mut itoa::Buffer::new()))
}

/// The number by which an item is sorted, as `strtod` reads it: nothing is zero, and blanks may stand before it.
fn weight(call: &mut Call<'_>, pattern: Option<&[u8]>, item: StringRef<'_>) -> Result<f64, Stop> {
    if let (None, StringRef::Integer(number)) = (pattern, item) {
        return Ok(number as f64);
    }
    let text = looked_up(call, pattern.unwrap_or(ITSELF), item).filter(|text| !text.is_empty());
    let number = text.map_or(Some(0.0), |text| float(text.trim_ascii_start()));
    Ok(number.ok_or("ERR One or more scores can't be converted into double")?)
}

/// Those of `len` rows that stand at these places when all are in order. A first page takes little memory: of the rows
/// behind it few are kept at a time.
fn ordered<R>(
    rows: impl Iterator<Item = Result<R, Stop>>,
    len: usize,
    places: Range<usize>,
    compare: impl Fn(&R, &R) -> Ordering,
) -> Result<Vec<R>, Stop> {
    let keep_the_first = |rows: &mut Vec<R>| {
        if rows.len() > places.end {
            rows.select_nth_unstable_by(places.end, &compare);
            rows.truncate(places.end);
        }
    };
    let room = len.min(2 * places.end + SPARE_ROWS);
    let mut kept = Vec::with_capacity(room);
    for row in rows {
        if kept.len() == room {
            keep_the_first(&mut kept);
        }
        kept.push(row?);
    }
    keep_the_first(&mut kept);
    kept.sort_unstable_by(&compare);
    kept.drain(..places.start);
    Ok(kept)
}

/// The part of `len` items that a limit leaves.
fn limited(limit: Option<(i64, i64)>, len: usize) -> Range<usize> {
    let Some((offset, count)) = limit else { return 0..len };
    let start = usize::try_from(offset.max(0)).unwrap_or(usize::MAX).min(len);
    let end = usize::try_from(count).map_or(len, |count| start.saturating_add(count).min(len));
    start..end
}

/// How many items of a value one of these commands looks at, if it only answers with a few as they stand.
pub(in crate::command) fn page_of(args: &Args<'_>, value: ValueRef<'_>) -> Option<usize> {
    let options = (args.bytes() <= PAGE_REQUEST_BYTES_MAX).then(|| Options::parse(args, false).ok())?;
    let places = limited(options.filter(Options::keeps_order)?.limit, value.items());
    // A set is passed through up to them.
    let passed = if let ValueRef::Set(_) = value { places.end } else { places.len() };
    (places.len() <= PAGE_ITEMS_MAX).then_some(passed)
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC|DESC] [ALPHA] [STORE destination]`
pub fn sort(call: &mut Call<'_>) {
    call.answer(|call| run(call, true));
}

/// `SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC|DESC] [ALPHA]`
pub fn sort_ro(call: &mut Call<'_>) {
    call.answer(|call| run(call, false));
}

fn run(call: &mut Call<'_>, may_store: bool) -> Result<(), Stop> {
    let mut options = Options::parse(&call.args, may_store)?;
    // It is shared, not copied, unless it is small; the keyspace stays free for the keys that patterns form.
    let source = match call.read(call.place(1)).map(EntryRef::value) {
        Some(found @ (ValueRef::List(_) | ValueRef::Set(_) | ValueRef::SortedSet(_))) => found.to_value(),
        Some(_) => return Err(WRONG_TYPE.into()),
        None => Value::List(Box::default()),
    };
    let Some(target) = options.target else {
        let found = chosen(call, &options, source.as_ref())?;
        return reply(call, &options, &found);
    };
    if options.keeps_order() && matches!(source, Value::Set(_)) {
        // What is stored must not depend on how a set is kept.
        (options.by, options.alpha) = (None, true);
    }
    call.room_for(ORDER_BYTES * source.as_ref().items())?;
    let found = chosen(call, &options, source.as_ref())?;
    let list = listed(call, &options, &found)?;
    // It may be replaced, and is to be freed elsewhere then.
    drop(source);
    store(call, target, list)
}

fn reply(call: &mut Call<'_>, options: &Options<'_>, found: &[StringRef<'_>]) -> Result<(), Stop> {
    let start = call.reply.mark();
    call.reply.array(found.len() * options.get.len());
    let first = call.reply.mark();
    for (pattern, item) in options.wanted(found) {
        if call.reply.written_since(first) > call.allowance.longest() {
            call.reply.take_back(start);
            return Err(REPLY_TOO_LARGE.into());
        }
        if pattern == ITSELF {
            reply_string(&mut call.reply, item);
        } else if let Some(value) = looked_up(call, pattern, item).map(Cow::into_owned) {
            call.reply.bulk(&value);
        } else {
            call.reply.null();
        }
    }
    Ok(())
}

/// The result as a list.
fn listed(call: &mut Call<'_>, options: &Options<'_>, found: &[StringRef<'_>]) -> Result<List, Stop> {
    let length = |(pattern, item)| seen(call, pattern, item).map_or(0, |value| value.len());
    call.room_for_result(options.wanted(found).map(length))?;
    let mut list = List::default();
    for (pattern, item) in options.wanted(found) {
        let value = looked_up(call, pattern, item).unwrap_or_default();
        list.apply(&ListChange::PushBack { item: (&value[..]).into() });
    }
    Ok(list)
}

fn store(call: &mut Call<'_>, target: usize, list: List) -> Result<(), Stop> {
    let (place, len) = (call.place(target), list.view().len());
    if len == 0 {
        if call.delete(place) {
            call.notify(Classes::GENERIC, "del", place);
        }
    } else {
        call.fits(ValueRef::List(list.view()))?;
        call.put_value(place, Value::List(Box::new(list)), None);
        call.notify(Classes::LIST, "sortstore", place);
    }
    call.reply.integer(len as i64);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Bench;

    const DENIED: &str =
        "option of SORT denied in cluster mode when keys formed by the pattern may be in different slots.|";

    #[test]
    fn sorted_sets_keep_their_order_however_large_they_are() {
        for count in [10, 300] {
            let mut bench = Bench::new();
            let members: String =
                (0..count).map(|member| format!(" {} {member}", (member * 7) % count)).collect();
            bench.words(&format!("ZADD z{members}"));
            assert_eq!(bench.words("SORT z BY nosort"), bench.words("ZRANGE z 0 -1"));
            assert_eq!(bench.words("SORT z BY nosort DESC"), bench.words("ZREVRANGE z 0 -1"));
            bench.words("SORT z BY nosort STORE l");
            for first in [0, 3, count - 1, count, count + 1] {
                for (order, range) in [("ASC", "ZRANGE"), ("DESC", "ZREVRANGE")] {
                    let page = bench.words(&format!("{range} z {first} {}", first + 3));
                    for key in ["z", "l"] {
                        assert_eq!(
                            bench.words(&format!("SORT {key} BY nosort LIMIT {first} 4 {order}")),
                            page
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn collections_are_sorted_by_themselves_and_by_what_is_elsewhere() {
        Bench::new().expect(&[
            ("RPUSH {k}l 3 1 10 2", ":4|"),
            ("SORT {k}l", "*4|$1|1|$1|2|$1|3|$2|10|"),
            ("SORT {k}l DESC LIMIT 1 2", "*2|$1|3|$1|2|"),
            ("SORT {k}l ALPHA", "*4|$1|1|$2|10|$1|2|$1|3|"),
            ("SORT {k}l BY nosort DESC LIMIT 0 2", "*2|$1|2|$2|10|"),
            ("MSET {k}w1 9 {k}w2 8 {k}w3 7 {k}w10 6", "+OK|"),
            ("SORT {k}l BY {k}w*", "*4|$2|10|$1|3|$1|2|$1|1|"),
            ("SORT {k}l BY {k}w* ALPHA DESC", "*4|$1|1|$1|2|$1|3|$2|10|"),
            ("SORT {k}l BY {k}none* ALPHA DESC", "*4|$1|3|$1|1|$2|10|$1|2|"),
            ("SORT {k}l BY {k}none* DESC", "*4|$1|3|$1|2|$2|10|$1|1|"),
            ("HSET {k}h1 f one", ":1|"),
            ("SORT {k}l LIMIT 0 1 GET # GET {k}h*->f GET {k}none*", "*3|$1|1|$3|one|$-1|"),
            ("SORT {k}l STORE {k}t", ":4|"),
            ("LRANGE {k}t 0 -1", "*4|$1|1|$1|2|$1|3|$2|10|"),
            ("SORT {k}none STORE {k}t", ":0|"),
            ("EXISTS {k}t", ":0|"),
            ("SORT_RO {k}l STORE {k}t", "-ERR syntax error|"),
            ("SADD {k}s b a", ":2|"),
            ("SORT {k}s", "-ERR One or more scores can't be converted into double|"),
            ("SORT {k}s ALPHA", "*2|$1|a|$1|b|"),
            ("SORT {k}w1", "-WRONGTYPE Operation against a key holding the wrong kind of value|"),
        ]);
    }

    #[test]
    fn a_page_is_that_part_of_the_whole_order() {
        let mut bench = Bench::new();
        // Equal items, equal numbers in two spellings, and few different weights.
        let item = |number: usize| {
            format!("{}{}", number * 37 % 101, if number.is_multiple_of(3) { ".0" } else { "" })
        };
        for number in 0..300 {
            bench.words(&format!("RPUSH {{k}}l {}", item(number)));
            bench.words(&format!("SET {{k}}w{} {}", item(number), number % 7));
        }
        for by in ["", " ALPHA", " BY {k}w*", " BY {k}w* ALPHA"] {
            for order in ["ASC", "DESC"] {
                let sort = format!("SORT {{k}}l{by} {order}");
                bench.words(&format!("{sort} STORE {{k}}all"));
                for (first, count) in [(0, 1), (0, 10), (50, 20), (140, 5), (295, 10)] {
                    let page = bench.words(&format!("LRANGE {{k}}all {first} {}", first + count - 1));
                    assert_eq!(bench.words(&format!("{sort} LIMIT {first} {count}")), page, "{sort} {first}");
                }
                assert_eq!(bench.words(&format!("{sort} LIMIT 0 0")), "*0|");
            }
        }
    }

    #[test]
    fn patterns_stay_in_the_slot_of_the_key() {
        let mut bench = Bench::new();
        for pattern in ["w*", "{other}w*", "w*{k}", "{}*", "{*}"] {
            for option in ["BY", "GET"] {
                assert_eq!(
                    bench.words(&format!("SORT {{k}}l {option} {pattern}")),
                    format!("-ERR {option} {DENIED}")
                );
            }
        }
    }
}
