//! How long an answer may be.
//!
//! For: refusing, before anything is removed, to pop several items whose answer would close its client, and so be lost, or
//! take a full node far over its limit; and giving up an answer that names the same again and again, before it is whole.
//! Not here: closing clients that hold too much (`net::hoard`), how much memory is free (`store::limit`).
//!
//! A single item is never refused: a queue would be stuck behind it.

use korum_protocol::command::CommandId;
use korum_protocol::limits::BULK_BYTES_MAX;
use korum_protocol::resp::{Args, ReplyWriter};
use korum_protocol::rope::Mark;

use super::Stop;
use crate::store::Item;

/// The answer to a pop that is refused.
pub(super) const TOO_MANY: &str = "OOM the answer would take too much memory, so nothing was removed: ask for fewer at a time, or raise 'maxmemory-clients'";

/// This part of `maxmemory-clients` is left to other clients.
const OTHERS_PART: u64 = 8;
/// This part of it may be copied where no memory is free: by default a sixteenth of `maxmemory`.
const COPIED_PART: u64 = 4;
/// This part more is reserved than was counted, which is an estimate. What stays unused is not resident.
const SPARE_PART: usize = 8;
/// About what stands around an item in an answer, bytes.
pub(super) const AROUND_BYTES: usize = 10;
/// For a script an item is there as an answer, decoded, in Lua, and as an effect.
const SCRIPT_TIMES: usize = 4;
/// What it takes in these places beside its bytes.
const SCRIPT_AROUND_BYTES: usize = 96;

/// What an answer may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Allowance {
    bytes: u64,
    /// Of these, new memory: long items are handed on as they are.
    copied_bytes: u64,
    is_for_script: bool,
}

impl Allowance {
    /// Nothing is refused.
    pub const ANY: Self = Self { bytes: u64::MAX, copied_bytes: u64::MAX, is_for_script: false };

    /// Where all `clients` may hold so many bytes, and so many are `free` under the memory limit.
    #[must_use]
    pub fn new(clients: u64, free: u64) -> Self {
        Self {
            bytes: clients - clients / OTHERS_PART,
            copied_bytes: free.saturating_add(clients / COPIED_PART),
            is_for_script: false,
        }
    }

    /// For a command of a script that has not written, so that an error leaves nothing half done.
    #[must_use]
    pub fn in_script(self) -> Self {
        Self { is_for_script: self != Self::ANY, ..self }
    }

    /// Bytes of the longest answer: it has to fit in a frame between nodes, and not to close its client.
    #[must_use]
    pub fn longest(self) -> usize {
        self.bytes.min(BULK_BYTES_MAX as u64) as usize
    }

    /// What is left behind all that was answered since `start`.
    #[must_use]
    pub(super) fn behind(self, reply: &ReplyWriter<'_>, start: Mark) -> Self {
        if self == Self::ANY {
            return self;
        }
        Self {
            bytes: self.bytes.saturating_sub(reply.written_since(start) as u64),
            copied_bytes: self.copied_bytes.saturating_sub(reply.copied_since(start) as u64),
            ..self
        }
    }

    /// Makes room in `reply` for `items`, each with so many bytes `around` it.
    ///
    /// # Errors
    /// When they are several, and too much.
    pub(super) fn admit<'i>(
        self,
        reply: &mut ReplyWriter<'_>,
        items: impl Iterator<Item = Item<'i>>,
        around: usize,
    ) -> Result<(), Stop> {
        if self == Self::ANY {
            return Ok(());
        }
        let (mut copied, mut held) = (0, 0);
        for (before, item) in items.enumerate() {
            copied += around;
            match item {
                Item::Held(bytes) if reply.holds() => held += bytes.len(),
                _ => copied += item.len(),
            }
            let taken = if self.is_for_script {
                SCRIPT_TIMES * copied + SCRIPT_AROUND_BYTES * before
            } else {
                copied
            };
            if before > 0 && (taken as u64 > self.copied_bytes || (copied + held) as u64 > self.bytes) {
                return Err(TOO_MANY.into());
            }
        }
        reply.reserve(copied + copied / SPARE_PART);
        Ok(())
    }
}

/// Does this command ask its [`Allowance`]? That is found anew only for those that do.
#[must_use]
#[inline]
pub fn asks_allowance(id: CommandId, args: &Args<'_>) -> bool {
    use CommandId::*;
    let pops =
        matches!(id, LPop | RPop | LMPop | BlMPop | SPop | ZPopMin | ZPopMax | ZMPop | BzMPop | HGetDel);
    let may_repeat = matches!(
        id,
        MGet | HMGet | SRandMember | HRandField | ZRandMember | Sort | SortRo | XRead | XReadGroup
    );
    args.len() > 2 && (pops || may_repeat)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::Bench;

    /// Forty items of so many bytes in a collection of each kind, and commands that pop `#` of them.
    fn filled(bytes: usize) -> (Bench, Vec<&'static str>) {
        let mut bench = Bench::new();
        for number in 0..40 {
            let item = format!("{number:0>2}") + &".".repeat(bytes - 2);
            for command in
                ["rpush l".to_owned(), "sadd s".to_owned(), "zadd z 1".to_owned(), format!("hset h {number}")]
            {
                bench.words(&format!("{command} {item}"));
            }
        }
        let pops = "lpop l #;rpop l #;lmpop 2 none l left count #;blmpop 1 1 l right count #;spop s #;zpopmin z #;\
            zpopmax z #;zmpop 1 z min count #;bzmpop 1 1 z max count #";
        (bench, pops.split(';').collect())
    }

    fn is_refused(bench: &mut Bench, line: &str, count: usize) -> bool {
        let is_refused = bench.words(&line.replace('#', &count.to_string())) == format!("-{TOO_MANY}|");
        assert_eq!(is_refused, bench.count == 0 && bench.notices.is_empty(), "{line} with {count}");
        is_refused
    }

    #[test]
    fn an_answer_that_repeats_what_is_stored_ends_at_what_clients_may_hold() {
        let (mut bench, _) = filled(1000);
        bench.words(&format!("set k {}", "v".repeat(1000)));
        for line in [
            format!("mget{}", " k".repeat(40)),
            format!("hmget h{}", " 1".repeat(40)),
            "srandmember s -40".to_owned(),
            "zrandmember z -40".to_owned(),
            "hrandfield h -40 withvalues".to_owned(),
            "sort l alpha".to_owned(),
            format!("eval return{{{}}} 0 {}", "ARGV[1],".repeat(40), "v".repeat(1000)),
        ] {
            for (clients, is_refused) in [(40_000, true), (50_000, false)] {
                bench.allowance = Allowance::new(clients, 0);
                assert_eq!(bench.words(&line).contains("too large"), is_refused, "{line:.20} with {clients}");
            }
        }
    }

    #[test]
    fn a_script_may_pop_less_since_it_copies_more() {
        let (mut bench, _) = filled(1000);
        bench.allowance = Allowance::new(100_000, 0);
        let mut pop = |count| bench.words(&format!("eval return#redis.call('lpop','l',{count}) 1 l"));
        assert!(pop(7).starts_with("-OOM the answer"));
        assert_eq!(pop(6), ":6|");
        assert!(bench.words("lpop l 20").starts_with("*20|"));
    }

    #[test]
    fn what_is_copied_has_to_fit_the_node_and_what_is_not_its_client() {
        for (bytes, clients, free) in
            [(1000, 18_000, 0), (1000, 6_000, 3_000), (1000, 5_000, u64::MAX), (70_000, 340_000, 0)]
        {
            let (mut bench, pops) = filled(bytes);
            bench.allowance = Allowance::new(clients, free);
            for line in pops {
                let refused = [999, 5, 4].map(|count| is_refused(&mut bench, line, count));
                assert_eq!(refused, [true, true, false], "{line} of {bytes} bytes, {clients} for clients");
            }
            assert!(is_refused(&mut bench, "hgetdel h fields # 0 1 2 3 4", 5));
            assert!(!is_refused(&mut bench, "hgetdel h fields # 0 1 2 3 none", 5));
        }
    }

    #[test]
    fn one_item_is_never_refused_and_nothing_is_without_a_limit() {
        let (mut bench, pops) = filled(1000);
        for (allowance, count) in [(Allowance::new(1, 0), 1), (Allowance::ANY, 9)] {
            bench.allowance = allowance;
            assert!(pops.iter().all(|line| !is_refused(&mut bench, line, count)));
        }
    }
}
