//! How long a command will take, told before it runs.
//!
//! For: knowing by its arguments and the size of its keys that a command would hold its thread for milliseconds, alone or
//! with those before it.
//! Not here: how many `items` it is about, its `memory`, running it on another (`dispatch::turn`), answers that are written without the lock (`later`).
//!
//! A command that is wrongly taken for lengthy waits for another thread, and ends its pipeline's batch: some tens of
//! microseconds. Times are nanoseconds, as measured in collections of a million items, to within a factor of two.

use std::ops::Range;
use std::time::Duration;

use korum_protocol::command::{CommandId, CommandSpec, Flags, Group, key_positions};
use korum_protocol::rdb::payload;
use korum_protocol::resp::Args;
use korum_protocol::rope::HELD_BYTES_MIN;

use super::args::is;
use super::growth::end_of;
use super::key::sort;
use super::operand::{Operation, SOON_QUESTIONS};
use super::repeats::repeated_bytes;
use super::unit::Unit;
use super::{Names, bitmap, list, stream};
use crate::replication::effect::Reach;
use crate::script::digest::{digest_again, parse_hex};
use crate::script::reputation::{Name, Reputation};
use crate::store::hash::PACKED_FIELDS_MAX;
use crate::store::{
    Collection, Extent, Keyspace, LARGE_VALUE_BYTES, List, Source, Stream, ValueRef, integer,
};

mod items;
mod memory;
mod walks;

pub use walks::{pop_nanos, search_nanos, trim_nanos};

/// What takes so long is lengthy.
pub const LENGTHY: Duration = Duration::from_millis(2);
/// So many bytes take as long to copy.
pub const LENGTHY_BYTES: usize = LENGTHY.as_nanos() as usize;
/// To compare an item of a list. A byte that is copied into fresh memory takes 1.
const COMPARED: usize = 10;
/// To find, answer, add or remove an item.
const ITEM: usize = 250;
/// So many of them are lengthy: nobody looks at more arguments than these to learn how long a command takes, or how much.
pub const LENGTHY_ITEMS: usize = LENGTHY_BYTES / ITEM;
/// As [`ITEM`], where that changes an order too: of scores, of deadlines, of pending entries.
const ORDERED: usize = 1500;
/// To read the registers in a byte of a HyperLogLog.
const SKETCH_BYTE: usize = 8;
/// How many times as long a change takes where the block of each item has to be copied first.
const SHARED_TIMES: u32 = 40;
/// With fewer arguments no walk through a packed hash for each takes long.
const PASSING_ARGUMENTS_MIN: usize = LENGTHY_BYTES / (PACKED_FIELDS_MAX * COMPARED);
/// Keys of a smaller partition are not looked at, bytes.
const PARTITION_BYTES_MIN: usize = 64 << 10;
/// A pattern with less behind its first `*` is taken for quick, bytes.
const TRIED_BYTES_MIN: usize = 128;

/// What the time of a command grows with; a number is the time for each.
#[derive(Clone, Copy)]
enum Cost {
    /// Its arguments, and their length.
    Arguments(usize),
    /// Its arguments; long ones are held on to (`store::Item`).
    Count,
    /// The fields that it names, and their values.
    Fields(usize),
    /// The keys that it names, and their values.
    Keys,
    /// The whole values of all its keys.
    Values(usize),
    /// What this looks at of the sets that it reads.
    Sets(Operation, usize),
    /// The part of its string that it looks at.
    Bits,
    /// The items that it takes or answers with.
    Items(usize),
    /// The collection that it sorts, for each `GET`.
    Sorting,
    /// What its payload holds, unpacked.
    Payload,
    /// The HyperLogLogs of all its keys.
    Sketches,
    /// Its arguments, and what it frees.
    Trim,
    /// The list that it searches.
    Search,
    /// The collection of its first key, where it is cloned, or copies get it as a whole.
    Carried,
    /// The string that it changes, as far as that has to be copied or made.
    Edit,
    /// The keys of its partition, and a long pattern that may be tried at each place of them.
    Pattern,
    /// The values that it meets in its partition, at worst all.
    Partition,
    /// Its arguments, whatever made it take long before, and large keys until it was quick with such.
    Script,
    /// What its commands' time grows with.
    Unit,
}

impl Cost {
    #[inline]
    fn of(id: CommandId) -> Option<Self> {
        use CommandId::*;
        Some(match id {
            SAdd | SRem | SMIsMember | HDel | PfAdd | ZMScore | HTtl | HPTtl | HExpireTime | HPExpireTime => {
                Self::Arguments(ITEM)
            }
            LTrim | XTrim | XAdd => Self::Trim,
            ZAdd | ZIncrBy | GeoAdd | HSetEx => Self::Arguments(ORDERED / 2),
            ZRem | GeoPos | GeoHash | XAck | XDel | XClaim | HExpire | HPExpire | HExpireAt | HPExpireAt
            | HPersist => Self::Arguments(ORDERED),
            HSet | HMSet | LPush | RPush | LPushX | RPushX | MSet | MSetNx | Del | Unlink | Exists
            | Touch => Self::Count,
            HMGet | HGetDel => Self::Fields(ITEM),
            HGetEx => Self::Fields(ORDERED),
            PfCount | PfMerge => Self::Sketches,
            MGet => Self::Keys,
            Sort | SortRo => Self::Sorting,
            Restore => Self::Payload,
            BitCount | BitPos => Self::Bits,
            Lcs | BitOp | SUnionStore | Debug => Self::Values(ITEM),
            ZUnionStore => Self::Values(ORDERED),
            SDiffStore => Self::Sets(Operation::Difference, ITEM),
            ZDiffStore => Self::Sets(Operation::Difference, ORDERED),
            SInterCard | SInterStore | ZInterCard => Self::Sets(Operation::Intersection, ITEM),
            ZInterStore => Self::Sets(Operation::Intersection, ORDERED),
            SPop | LPop | RPop | LMPop | BlMPop | XRead | XPending | XInfoStream | XInfoGroups
            | XInfoConsumers | XGroupDestroy | XGroupDelConsumer | GeoSearchStore => Self::Items(ITEM),
            ZPopMin | ZPopMax | BzPopMin | BzPopMax | ZMPop | BzMPop | ZRemRangeByRank | ZRemRangeByScore
            | ZRemRangeByLex | ZRangeStore | XReadGroup | XAutoClaim => Self::Items(ORDERED),
            LPos | LRem | LInsert => Self::Search,
            Rename | RenameNx | Move | Copy => Self::Carried,
            Append | SetRange | SetBit | BitField => Self::Edit,
            Eval | EvalRo | EvalSha | EvalShaRo | FCall | FCallRo | KorumEval | KorumEvalRo | KorumFCall
            | KorumFCallRo => Self::Script,
            KorumPart => Self::Pattern,
            KorumExport => Self::Partition,
            KorumExec | KorumExecRo => Self::Unit,
            _ => return None,
        })
    }

    /// Of those that have their answers written later wherever they can.
    fn of_answer(id: CommandId) -> Option<Self> {
        use CommandId::*;
        Some(match id {
            HGetAll | HKeys | HVals | SMembers | SUnion | ZUnion | Dump => Self::Values(ITEM),
            SDiff | ZDiff => Self::Sets(Operation::Difference, ITEM),
            SInter | ZInter => Self::Sets(Operation::Intersection, ITEM),
            GeoSearch | GeoRadius | GeoRadiusRo | GeoRadiusByMember | GeoRadiusByMemberRo | HScan | SScan
            | ZScan | HRandField | SRandMember | ZRandMember | LRange | XRange | XRevRange | ZRange
            | ZRevRange | ZRangeByScore | ZRevRangeByScore | ZRangeByLex | ZRevRangeByLex => {
                Self::Items(ITEM)
            }
            _ => return None,
        })
    }
}

/// Where a command has values that the store keeps as they came: the first place among its arguments, and their distance.
#[must_use]
pub fn kept_places(id: CommandId) -> Option<(usize, usize)> {
    use CommandId::*;
    match id {
        Set | SetNx | GetSet | MSet | MSetNx => Some((2, 2)),
        SetEx | PSetEx | LSet | HSet | HMSet | HSetNx | ZIncrBy => Some((3, 2)),
        LPush | RPush | LPushX | RPushX | SAdd | ZAdd | GeoAdd => Some((2, 1)),
        LInsert => Some((4, 1)),
        _ => None,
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
    /// Which scripts have taken long.
    pub reputation: &'a Reputation,
    /// Unix ms.
    pub now_ms: u64,
    /// The partition has copies, which get its effects.
    pub is_followed: bool,
    /// What those may refer to.
    pub reach: Reach,
}

impl Prospect<'_> {
    /// How long it will have the partition; nothing for those that are always quick. Changes nothing; a command that
    /// will be refused may be given any time. Its arguments may be parts of `source`.
    #[must_use]
    #[inline]
    pub fn time(&self, source: &Source) -> Duration {
        let id = self.spec.id;
        let cost = Cost::of(id).or_else(|| self.answers_under_the_lock().then(|| Cost::of_answer(id))?);
        cost.map_or(Duration::ZERO, |cost| self.time_of(cost)).max(self.time_of_arguments(source))
    }

    /// The same as a part of a transaction or a script, where no answer is written later.
    #[must_use]
    pub fn time_nested(&self) -> Duration {
        let cost = Cost::of(self.spec.id).or_else(|| Cost::of_answer(self.spec.id));
        cost.map_or(Duration::ZERO, |cost| self.time_of(cost))
    }

    /// Whatever else it does: to look at long arguments, or copy them. Values that are held on to take no time.
    #[inline]
    fn time_of_arguments(&self, source: &Source) -> Duration {
        let bytes = self.args.bytes();
        if bytes < LENGTHY_BYTES {
            return Duration::ZERO;
        }
        let held: usize = self.kept_values().filter_map(|value| source.kept(value)).map(|it| it.len()).sum();
        Duration::from_nanos((bytes - held) as u64)
    }

    /// Those of its first arguments that stand where the store [keeps values as they came](kept_places).
    pub fn kept_values(&self) -> impl Iterator<Item = &[u8]> {
        let (first, step) = kept_places(self.spec.id).unwrap_or((self.args.len(), 1));
        self.args.iter().take(LENGTHY_ITEMS).skip(first).step_by(step)
    }

    fn time_of(&self, cost: Cost) -> Duration {
        let repeated = if self.is_followed { repeated_bytes(self.spec.id, self.args) } else { 0 };
        let time =
            Duration::from_nanos(self.nanos(cost).saturating_add(repeated + self.nanos_of_passing()) as u64);
        if time >= LENGTHY / SHARED_TIMES && self.changes_what_is_shared() {
            time * SHARED_TIMES
        } else {
            time
        }
    }

    fn changes_what_is_shared(&self) -> bool {
        self.spec.flags.contains(Flags::WRITE)
            && matches!(self.spec.group, Group::Hash | Group::Set | Group::SortedSet | Group::Geo)
            && self.keys().any(|at| self.value(at).is_some_and(ValueRef::is_shared))
    }

    /// Is this one of those that cannot have their answer written later, though others of its name can?
    #[inline]
    fn answers_under_the_lock(&self) -> bool {
        use CommandId::*;
        match self.spec.id {
            HGetAll | HKeys | HVals | HScan | HRandField | Dump => match self.value(1) {
                Some(ValueRef::Hash(hash)) => hash.deadlines().is_some(),
                Some(ValueRef::Stream(_)) => true,
                _ => false,
            },
            GeoRadius | GeoRadiusByMember => self.keys().nth(1).is_some(),
            _ => false,
        }
    }

    fn nanos(&self, cost: Cost) -> usize {
        let args = self.args;
        let whole = |value: ValueRef<'_>, each| value.items() * each + value.state_bytes();
        let operands = |each| {
            let read = self.keys().filter(|&at| at > 1 || !self.spec.flags.contains(Flags::WRITE));
            read.map(move |at| self.value(at).map_or(0, |value| whole(value, each)))
        };
        match cost {
            Cost::Arguments(each) => args.len() * each + args.bytes(),
            Cost::Trim => args.len() * ITEM + args.bytes() + self.nanos_of_trim().unwrap_or(0),
            Cost::Count => args.len() * ITEM,
            Cost::Fields(each) => args.len() * each + self.value(1).map_or(0, |hash| self.named(hash).bytes),
            Cost::Keys => {
                let may_be_long = args.len() < LENGTHY_ITEMS && self.may_answer_much(args.len());
                args.len() * ITEM + if may_be_long { self.answered_bytes() } else { 0 }
            }
            Cost::Sets(operation, each) => match operation.effort(operands(each)) {
                LENGTHY_BYTES.. if self.counts_to_a_near_limit() => SOON_QUESTIONS * each,
                all => all,
            },
            Cost::Bits => self.sum(|_, value| bitmap::bytes_of(self.spec.id, args, value)),
            Cost::Items(_)
                if args.len() == 2 && matches!(self.spec.id, CommandId::LPop | CommandId::RPop) =>
            {
                ITEM
            }
            Cost::Values(each) => self.sum(|_, value| whole(value, each)),
            Cost::Items(each) => self.sum(|at, value| {
                let records =
                    Stream::of(value).map_or(0, |it| stream::records_of(self.spec.id, args, at, it));
                let Extent { items, bytes } = self.extent(at, value);
                items.saturating_mul(each).saturating_add(bytes).saturating_add(records * ITEM)
            }),
            Cost::Sorting => {
                let gets = args.iter().filter(|word| is(word, "get")).count();
                let unseen = gets * self.keyspace.table_bytes().min(PARTITION_BYTES_MIN);
                let sorted = |value: ValueRef<'_>| match sort::page_of(args, value) {
                    // All of it is shared for that.
                    Some(items) => value.items() + items * (ITEM + value.copied_bytes_each()),
                    None => whole(value, ITEM),
                };
                self.sum(|_, value| sorted(value)).saturating_mul(gets.max(1)).max(unseen)
            }
            Cost::Payload if args[3].len() >= LENGTHY_BYTES => LENGTHY_BYTES,
            Cost::Payload => payload::size(&args[3]).map_or(0, |size| size.strings * ITEM + size.bytes),
            Cost::Sketches => self.sum(|_, value| value.state_bytes() * SKETCH_BYTE),
            Cost::Search => match self.value(1) {
                Some(ValueRef::List(list)) => {
                    let item = &args[if self.spec.id == CommandId::LPos { 2 } else { 3 }];
                    search_nanos(list, item, || list::ends_soon(self.spec.id, args, list))
                }
                _ => 0,
            },
            Cost::Carried
                if self.spec.id != CommandId::Copy
                    && (!self.is_followed || self.reach.covers_other_keys()) =>
            {
                0
            }
            Cost::Carried => match self.value(1) {
                Some(ValueRef::String(_)) | None => 0,
                Some(value) if !self.is_followed && value.state_bytes() >= LARGE_VALUE_BYTES => {
                    value.unshared_bytes()
                }
                Some(value) => whole(value, ITEM),
            },
            Cost::Edit if self.is_small() => args.bytes() + end_of(self.spec.id, args, 0),
            Cost::Edit => {
                args.bytes()
                    + self.keyspace.edit_bytes(self.names.at(args, 1), |len| end_of(self.spec.id, args, len))
            }
            Cost::Pattern if args.get(3) == Some(b"LARGE") => self.keyspace.table_bytes(),
            // Keys of other databases are passed over.
            Cost::Pattern if args.get(3) == Some(b"RANDOM") => {
                let wanted = self.keyspace.count(self.names.room()).keys;
                self.keyspace.len().checked_div(wanted).map_or(0, |passed| passed * 2 * COMPARED)
            }
            Cost::Pattern => {
                let tried =
                    args.iter().filter_map(|word| Some(word.len() - memchr::memchr(b'*', word)?)).max();
                tried
                    .filter(|&tried| tried >= TRIED_BYTES_MIN)
                    .map_or(0, |tried| tried * self.keyspace.table_bytes())
            }
            Cost::Partition => self.keyspace.table_bytes(),
            Cost::Script => {
                let given = args.len() * ITEM + args.bytes();
                let has_large_keys = || {
                    let values = self.keys_of_script().filter_map(|at| self.value(at));
                    values.map(|value| whole(value, ITEM)).sum::<usize>() >= LENGTHY_BYTES
                };
                let may_be =
                    || self.script().is_some_and(|name| self.reputation.is_lengthy(name, has_large_keys));
                if given < LENGTHY_BYTES && may_be() { LENGTHY_BYTES } else { given }
            }
            Cost::Unit => Unit::read(*args).map_or(0, |unit| self.nanos_of(unit)),
        }
    }

    fn nanos_of_trim(&self) -> Option<usize> {
        let (id, args) = (self.spec.id, self.args);
        if id == CommandId::LTrim {
            let list = List::of(self.value(1)?)?;
            let (_, kept) = list::range(integer::parse(&args[2])?, integer::parse(&args[3])?, list.len());
            // What goes as a whole is freed elsewhere.
            return (kept > 0).then(|| pop_nanos(list, list.len() - kept));
        }
        let _first_option = args[2].first().filter(|byte| byte.is_ascii_alphabetic())?;
        let stream = Stream::of(self.value(1)?).filter(|stream| stream.item_bytes() >= LENGTHY_BYTES)?;
        Some(trim_nanos(stream, stream::trim_of(id, args)?))
    }

    /// To pass the other fields of a packed hash for each that it names, however small the partition is.
    fn nanos_of_passing(&self) -> usize {
        if self.args.len() < PASSING_ARGUMENTS_MIN || self.spec.group != Group::Hash {
            return 0;
        }
        match self.keyspace.peek(self.names.at(self.args, 1), 0).map(|entry| entry.value()) {
            Some(ValueRef::Hash(hash)) if !hash.is_table() => self.args.len() * hash.total() * COMPARED,
            _ => 0,
        }
    }

    /// Each command is judged by the keys as they are before the first.
    fn nanos_of(&self, unit: Unit<'_>) -> usize {
        let mut sum = self.args.len() * ITEM + self.args.bytes();
        if sum >= LENGTHY_BYTES {
            return sum;
        }
        let may_answer_much = self.may_answer_much(unit.count());
        unit.foresee(self.names, |spec, args, names| {
            // To tell takes time too.
            if sum >= LENGTHY_BYTES {
                return;
            }
            let part = Prospect { spec, args, names, ..*self };
            let nanos = part.time_nested().as_nanos().try_into().unwrap_or(usize::MAX);
            sum =
                sum.saturating_add(if nanos == 0 && may_answer_much { part.answered_bytes() } else { nanos });
        });
        sum
    }

    /// May it be lengthy to answer with so many strings? The same one may be read again and again.
    fn may_answer_much(&self, count: usize) -> bool {
        count * self.keyspace.table_bytes().min(HELD_BYTES_MIN) >= LENGTHY_BYTES
    }

    /// What is copied to answer with one string of each of its keys, however small the partition is.
    fn answered_bytes(&self) -> usize {
        let entries = self.keys().filter_map(|at| self.keyspace.peek(self.names.at(self.args, at), 0));
        entries.map(|entry| entry.value().copied_bytes_each()).sum()
    }

    /// The script or function that it runs.
    fn script(&self) -> Option<Name> {
        use CommandId::*;
        let known = |at| parse_hex(&self.args[at]).as_ref().map(Name::of_script);
        match self.spec.id {
            Eval | EvalRo => Some(Name::of_script(&digest_again(&self.args[1]))),
            EvalSha | EvalShaRo => known(1),
            KorumEval | KorumEvalRo => known(3),
            FCall | FCallRo => Some(Name::of_function(&self.args[1])),
            _ => Some(Name::of_function(&self.args[3])),
        }
    }

    /// The arguments at which a script's keys stand.
    fn keys_of_script(&self) -> Range<usize> {
        use CommandId::*;
        let at = match self.spec.id {
            KorumEval | KorumEvalRo => 5,
            KorumFCall | KorumFCallRo => 4,
            _ => 2,
        };
        let count = self.args.get(at).and_then(integer::parse).and_then(|count| usize::try_from(count).ok());
        at + 1..(at + 1).saturating_add(count.unwrap_or(0)).min(self.args.len())
    }

    fn keys(&self) -> impl Iterator<Item = usize> {
        // `DEBUG OBJECT` is the one of its kind that meets a partition.
        let of_debug = (self.spec.id == CommandId::Debug).then_some(2);
        key_positions(self.spec, self.args).into_iter().flatten().chain(of_debug)
    }

    /// Over its keys that are there, with the arguments at which they stand.
    fn sum(&self, nanos: impl Fn(usize, ValueRef<'_>) -> usize) -> usize {
        if self.is_small() {
            return 0;
        }
        self.keys().filter_map(|at| Some(nanos(at, self.value(at)?))).fold(0, usize::saturating_add)
    }

    /// The value of the key at an argument, expired or not, unless all of the partition's are small.
    fn value(&self, at: usize) -> Option<ValueRef<'_>> {
        let key = (!self.is_small()).then(|| self.names.at(self.args, at))?;
        self.keyspace.peek(key, 0).map(|entry| entry.value())
    }

    fn is_small(&self) -> bool {
        self.keyspace.table_bytes() < PARTITION_BYTES_MIN
    }
}

#[cfg(test)]
mod tests;
