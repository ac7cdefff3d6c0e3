//! Which commands take long, told before they run.
//!
//! For: knowing by its arguments and the size of its keys that a command would hold its thread for over a millisecond.
//! Not here: running it on another (`dispatch::turn`), answers that are written without the lock (`later`).
//!
//! A command that is wrongly taken for lengthy waits for another thread, and ends its pipeline's batch. So those that
//! mostly do little with a large value (`LPOS`, `LREM`, `GEOSEARCH`) are not, though they can take long.

use korum_protocol::command::{CommandId, CommandSpec, key_positions, resolve};
use korum_protocol::resp::Args;

use super::Names;
use super::sorted_set::range::removed_by;
use super::unit::Unit;
use crate::store::{Keyspace, StringRef, ValueRef, integer};

/// Items that take a millisecond or two to be added, removed or sorted.
const ITEMS_MIN: usize = 8192;
/// Bytes that take as long to be copied into fresh memory.
const BYTES_MIN: usize = 2 << 20;
/// Keys of a smaller partition are not looked at, bytes.
const PARTITION_BYTES_MIN: usize = 64 << 10;

/// What the time of a command grows with.
#[derive(Clone, Copy)]
enum Cost {
    /// Its arguments: how many, and how long.
    Arguments,
    /// How many they are: long ones are held on to (`store::Item`).
    Count,
    /// The whole values of all its keys.
    Values,
    /// The collection of its first key, which copies get as a whole.
    Carried,
    /// The string that it changes, if that has to be copied first, and its arguments.
    Edit,
    /// The length of the items that it reads.
    Read,
    /// That, and how many it is to take.
    Pop,
    /// How many members stand in its range.
    Range,
    /// A hash whose fields have deadlines, which cannot be shared.
    Fields,
    /// What its commands' time grows with, and how many they are.
    Unit,
}

impl Cost {
    #[inline]
    fn of(id: CommandId) -> Option<Self> {
        use CommandId::*;
        Some(match id {
            SAdd | SRem | ZAdd | ZRem | GeoAdd | XAdd | XDel | HDel | PfAdd | Restore => Self::Arguments,
            HSet | HMSet | LPush | RPush => Self::Count,
            Sort | SortRo | Lcs | BitCount | BitPos | BitOp | SInterCard | SInterStore | SUnionStore
            | SDiffStore | ZInterCard | ZInterStore | ZUnionStore | ZDiffStore | ZRangeStore => Self::Values,
            Rename | RenameNx | Move | Copy => Self::Carried,
            Append | SetRange | SetBit | BitField => Self::Edit,
            SMembers | SRandMember | SScan | ZRange | ZScan | XRange | XRevRange => Self::Read,
            SPop | ZPopMin | ZPopMax => Self::Pop,
            ZRemRangeByRank | ZRemRangeByScore | ZRemRangeByLex => Self::Range,
            HGetAll | HKeys | HVals => Self::Fields,
            KorumExec | KorumExecRo => Self::Unit,
            _ => return None,
        })
    }
}

/// A command and the partition that it is about to run on.
pub struct Prospect<'a> {
    /// Which it is.
    pub spec: &'a CommandSpec,
    /// As many as it takes.
    pub args: &'a Args<'a>,
    /// What its keys mean.
    pub names: &'a Names,
    /// The partition's keys.
    pub keyspace: &'a Keyspace,
    /// The partition has copies, which get its effects.
    pub is_followed: bool,
}

impl Prospect<'_> {
    /// Will it take long? Changes nothing; a command that will be refused may be taken for lengthy.
    #[must_use]
    #[inline]
    pub fn is_lengthy(&self) -> bool {
        Cost::of(self.spec.id).is_some_and(|cost| self.is_much(cost))
    }

    fn is_much(&self, cost: Cost) -> bool {
        let args = self.args;
        let first = |is_much: &dyn Fn(ValueRef<'_>) -> bool| self.value(1).is_some_and(is_much);
        match cost {
            Cost::Arguments => Size { items: args.len(), bytes: args.bytes() }.is_much(),
            Cost::Count => args.len() >= ITEMS_MIN,
            Cost::Values => key_positions(self.spec, args)
                .is_ok_and(|keys| keys.filter_map(|at| self.value(at)).map(Size::of).sum::<Size>().is_much()),
            Cost::Carried => {
                self.is_followed
                    && first(&|value| !matches!(value, ValueRef::String(_)) && Size::of(value).is_much())
            }
            Cost::Edit => {
                args.bytes() >= BYTES_MIN
                    || first(
                        &|value| matches!(value, ValueRef::String(StringRef::Bytes(bytes)) if bytes.len() >= BYTES_MIN),
                    )
            }
            Cost::Read => first(&|value| Size::of(value).has_long_items()),
            Cost::Pop => first(&|value| {
                let count =
                    args.get(2).and_then(integer::parse).and_then(|count| usize::try_from(count).ok());
                let size = Size::of(value);
                size.has_long_items() || size.items.min(count.unwrap_or(1)) >= ITEMS_MIN
            }),
            Cost::Range => first(&|value| {
                matches!(value, ValueRef::SortedSet(set)
                    if set.len() >= ITEMS_MIN && removed_by(self.spec.id, args, set) >= ITEMS_MIN)
            }),
            Cost::Fields => first(
                &|value| matches!(value, ValueRef::Hash(hash) if hash.total() >= ITEMS_MIN && hash.deadlines().is_some()),
            ),
            Cost::Unit => Unit::read(*args).is_some_and(|unit| self.is_much_in(unit)),
        }
    }

    /// Each command is judged by the keys as they are before the first. Scripts need the interpreter of a worker.
    fn is_much_in(&self, unit: Unit<'_>) -> bool {
        use CommandId::*;
        let (mut is_much, mut names) = (self.args.len() >= ITEMS_MIN, self.names.with(self.names.database()));
        for args in unit.commands() {
            let Ok(spec) = resolve(&args) else { continue };
            let cost = match spec.id {
                Eval | EvalRo | EvalSha | EvalShaRo | FCall | FCallRo => return false,
                KorumEval | KorumEvalRo | KorumFCall | KorumFCallRo => return false,
                Select => {
                    if let Ok(database) = names.select(&args[1]) {
                        names = names.with(database);
                    }
                    None
                }
                KorumExec | KorumExecRo => None,
                // Alone, their answers are written later.
                HGetAll | HKeys | HVals | SMembers | SInter | SUnion | SDiff | Dump => Some(Cost::Values),
                id => Cost::of(id),
            };
            let prospect = Prospect { spec, args: &args, names: &names, ..*self };
            is_much = is_much || cost.is_some_and(|cost| prospect.is_much(cost));
        }
        is_much
    }

    /// The value of the key at an argument, expired or not, unless all of the partition's are small.
    fn value(&self, at: usize) -> Option<ValueRef<'_>> {
        if self.keyspace.table_bytes() < PARTITION_BYTES_MIN {
            return None;
        }
        self.keyspace.peek(self.names.at(self.args, at), 0).map(|entry| entry.value())
    }
}

#[derive(Default)]
struct Size {
    items: usize,
    bytes: usize,
}

impl Size {
    fn of(value: ValueRef<'_>) -> Self {
        let items = match value {
            ValueRef::String(_) => 1,
            ValueRef::Hash(hash) => hash.total(),
            ValueRef::List(list) => list.len(),
            ValueRef::Set(set) => set.len(),
            ValueRef::SortedSet(set) => set.len(),
            ValueRef::Stream(stream) => stream.len() as usize,
        };
        Self { items, bytes: value.state_bytes() }
    }

    fn is_much(&self) -> bool {
        self.items >= ITEMS_MIN || self.bytes >= BYTES_MIN
    }

    /// On average.
    fn has_long_items(&self) -> bool {
        self.bytes / self.items.max(1) >= BYTES_MIN
    }
}

impl std::iter::Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, size| Self {
            items: sum.items + size.items,
            bytes: sum.bytes + size.bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::resp::request::RequestParser;

    use super::*;
    use crate::command::testing::Bench;
    use crate::command::unit::UnitWriter;

    fn is_lengthy(bench: &Bench, line: &str, is_followed: bool) -> bool {
        let start = |word: &str| word.as_ptr().addr() - line.as_ptr().addr();
        let ranges: Vec<_> = line.split(' ').map(|word| start(word)..start(word) + word.len()).collect();
        let args = &Args::new(line.as_bytes(), &ranges);
        let (keyspace, spec) = (&bench.keyspace, resolve(args).unwrap());
        let names = &Names::new(&keyspace.databases, bench.database, false);
        Prospect { spec, args, names, keyspace, is_followed }.is_lengthy()
    }

    #[test]
    fn it_depends_on_what_a_command_touches_of_a_large_value() {
        let mut bench = Bench::new();
        bench.database = 3;
        let long = "v".repeat(BYTES_MIN);
        let pairs: String = (0..ITEMS_MIN).map(|item| format!(" {item} {item}")).collect();
        for line in [
            format!("zadd z{pairs}"),
            format!("hset h{pairs}"),
            format!("hset ending{pairs}"),
            format!("sadd long {long}"),
            format!("xadd x 1 f {long}"),
            format!("append edited {long}"),
        ] {
            assert!(is_lengthy(&bench, &line, false), "{line:.20}");
            bench.words(&line);
        }
        for line in [format!("set s {long}"), format!("hset one f {long}"), "zadd few 1 a".into()] {
            assert!(!is_lengthy(&bench, &line, true), "{line:.20}");
            bench.words(&line);
        }
        bench.words("hexpire ending 99 fields 1 7");
        bench.words("append edited more");
        for (lengthy, quick) in [
            ("rename h other", "rename s other"),
            ("copy z other", "copy few z replace"),
            ("zunionstore to 2 few z", "zunionstore to 2 few none"),
            ("bitcount s", "bitcount none"),
            ("append s more", "append edited more"),
            ("smembers long", "zrange z 0 -1"),
            ("xrange x - +", "xlen x"),
            ("spop long", "zpopmin z"),
            ("zpopmax z 9999", "zpopmax few 9999"),
            ("zremrangebyscore z -inf +inf", "zremrangebyscore z -inf 10"),
            ("zremrangebyrank z 0 -1", "zremrangebyrank z wrong -1"),
            ("hgetall ending", "hgetall h"),
        ] {
            assert!(is_lengthy(&bench, lengthy, true), "{lengthy}");
            assert!(!is_lengthy(&bench, quick, true), "{quick}");
        }
        assert!(!is_lengthy(&bench, "rename h other", false), "without copies only a name changes");
    }

    #[test]
    fn a_transaction_is_lengthy_by_any_of_its_commands_unless_it_has_a_script() {
        let mut bench = Bench::new();
        bench.database = 3;
        bench.words(&(0..ITEMS_MIN).fold("sadd s".to_owned(), |line, item| format!("{line} m{item}")));
        let is_lengthy = |lines: &[&str]| {
            let mut unit = UnitWriter::default();
            for line in lines {
                unit.push_words(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            }
            let (request, mut parser) = (unit.finish(0, &[], false), RequestParser::unlimited());
            let (args, keyspace) = (&parser.whole(&request).unwrap(), &bench.keyspace);
            let names = &Names::new(&keyspace.databases, 0, false);
            Prospect { spec: resolve(args).unwrap(), args, names, keyspace, is_followed: true }.is_lengthy()
        };
        assert!(
            is_lengthy(&["select 3", "sort s alpha", "incr n"]) && is_lengthy(&["select 3", "smembers s"])
        );
        assert!(is_lengthy(&["incr n"; ITEMS_MIN]));
        assert!(
            !is_lengthy(&["select 3", "scard s", "incr n"]) && !is_lengthy(&["select none", "sort s alpha"])
        );
        assert!(!is_lengthy(&["select 3", "sort s alpha", "eval return 0"]));
    }
}
