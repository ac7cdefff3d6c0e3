//! Commands without a key that speak for every partition: `SCAN RANDOMKEY`, and the pieces of `FLUSHALL` and
//! `FLUSHDB`; and `KORUM EXPORT`, which names one.
//!
//! For: which partitions are asked what: on the client port all, on the cluster port those of which this node is primary.
//! Not here: asking them (`fan`), what one partition answers (`command::partition`).

use fixedbitset::FixedBitSet;
use korum_protocol::command::{CommandId, CommandSpec};
use korum_protocol::id::Epoch;
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::Args;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::batch::Batch;
use super::caller::Caller;
use super::fan::Fan;
use super::parts::Combine;
use super::route::Port;
use crate::command::partition::ScanOptions;
use crate::node::Node;

/// Most partitions that one `SCAN` asks: enough to pass over a sparse keyspace in few calls.
const SCAN_PARTITIONS_MAX: usize = 1024;
/// Keys that a `SCAN` without `COUNT` looks at. With Redis' ten a walk would spend nearly all its time on round trips.
const SCAN_COUNT: u64 = 100;
/// Most keys that one `SCAN` looks at, whatever its `COUNT`, which is a hint: some milliseconds.
const SCAN_COUNT_MAX: u64 = 10_000;
/// Partitions that `RANDOMKEY` asks when most are not empty.
const RANDOM_PARTITIONS: usize = 16;

/// A scan's cursor: the partition in the high bits, the position in hash order (48 bits) in the low ones.
/// 0 starts and ends a scan.
pub mod scan_cursor {
    use korum_protocol::map::PartitionId;

    const POSITION_BITS: u32 = 48;

    /// The cursor of a position in a partition.
    #[must_use]
    pub fn join(partition: PartitionId, position: u64) -> u64 {
        (u64::from(partition) << POSITION_BITS) | position
    }

    /// The cursor of the next partition's start.
    #[must_use]
    pub fn after(partition: PartitionId) -> u64 {
        (u64::from(partition) + 1) << POSITION_BITS
    }

    /// Partition and position.
    #[must_use]
    pub fn split(cursor: u64) -> (u64, u64) {
        (cursor >> POSITION_BITS, cursor & ((1 << POSITION_BITS) - 1))
    }
}

/// Runs the opened command if it is one of these. False if it is not.
pub fn run(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    caller: Caller,
) -> bool {
    let mut fan = Fan { batch, node, view, caller };
    match spec.id {
        CommandId::RandomKey => fan.random_key(),
        CommandId::Scan => fan.scan(args, &FixedBitSet::new()),
        CommandId::KorumExport => fan.export(args),
        _ => return false,
    }
    true
}

/// Runs the opened `SCAN`, and passes over partitions that were `vacant` at some moment since its walk began.
pub(super) fn scan(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    args: &Args<'_>,
    caller: Caller,
    vacant: &FixedBitSet,
) {
    Fan { batch, node, view, caller }.scan(args, vacant);
}

/// Keys that a `SCAN` looks at, and how many partitions have that many, by what this node holds itself.
pub(super) fn scan_reach(node: &Node, options: &ScanOptions, caller: Caller) -> (u64, usize) {
    let count = options.count.unwrap_or(SCAN_COUNT).min(SCAN_COUNT_MAX);
    let density = node.store().keys_per_partition(Some(caller.database)).max(0.01);
    (count, (count as f64 / density).ceil() as usize)
}

/// Asks some partitions whether they are served, for the opened command: its reply is the number of their keys if all are,
/// and, for a strong caller, if every write there until now is on all copies.
pub(super) fn ask(batch: &mut Batch, node: &Node, view: &View, caller: Caller, partitions: &[PartitionId]) {
    let partitions = partitions.iter().copied();
    Fan { batch, node, view, caller }.ask_each(partitions, &[b"PART", b"COUNT"], Combine::Sum(0));
}

/// Counts those of these partitions that are served with so many swaps of databases, for the opened command.
pub(super) fn ask_swapped(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    caller: Caller,
    partitions: &[PartitionId],
    swaps: u64,
) {
    let (swaps, partitions) = (swaps.to_string(), partitions.iter().copied());
    Fan { batch, node, view, caller }.ask_each(
        partitions,
        &[b"PART", b"SWAPPED", swaps.as_bytes()],
        Combine::Sum(0),
    );
}

/// Asks partitions how large their databases are, for the opened command.
pub(super) fn ask_sizes(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    caller: Caller,
    partitions: &[PartitionId],
) {
    let partitions = partitions.iter().copied();
    Fan { batch, node, view, caller }.ask_each(partitions, &[b"PART", b"SIZES"], Combine::Concat);
}

/// Asks these partitions for their largest keys, for the opened command.
pub(super) fn ask_large(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    caller: Caller,
    partitions: &[PartitionId],
    count: usize,
) {
    let (count, partitions) = (count.to_string(), partitions.iter().copied());
    let words = [&b"PART"[..], b"LARGE", count.as_bytes()];
    Fan { batch, node, view, caller }.ask_each(partitions, &words, Combine::Concat);
}

/// Removes everything, or a piece of a room, in each of these partitions, from a position on, for the opened
/// command: its reply has the partition and the position at which to go on, of those that have more.
pub(super) fn ask_clear(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    caller: Caller,
    pieces: &[(PartitionId, u64)],
    room: Option<u8>,
) {
    let mut fan = Fan { batch, node, view, caller };
    let Some(room) = room.map(|room| room.to_string()) else {
        return fan.ask_each(pieces.iter().map(|(partition, _)| *partition), &[b"CLEAR"], Combine::AllOk);
    };
    // Nearly all are asked from the beginning on.
    for pieces in pieces.chunk_by(|(_, from), (_, next)| from == next) {
        let from = pieces[0].1.to_string();
        let partitions = pieces.iter().map(|(partition, _)| *partition);
        fan.ask_each(partitions, &[b"CLEAR", room.as_bytes(), from.as_bytes()], Combine::Concat);
    }
}

/// The partitions that a caller is answered for.
pub(super) fn partitions(node: &Node, view: &View, caller: Caller) -> Vec<PartitionId> {
    partitions_from(0, node, view, caller).collect()
}

fn partitions_from(
    first: PartitionId,
    node: &Node,
    view: &View,
    caller: Caller,
) -> impl Iterator<Item = PartitionId> {
    let is_asked =
        move |id: &PartitionId| caller.port == Port::Client || view.row(*id).primary == Some(node.id());
    let count = u16::try_from(view.map.partitions).expect("at most 16384 partitions");
    (first..count).filter(is_asked)
}

/// Is it a `FLUSHALL` or `FLUSHDB` as Redis has it?
pub(super) fn is_flush(args: &Args<'_>) -> bool {
    let is_known = |word: &[u8]| word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync");
    args.len() == 1 || args.len() == 2 && is_known(&args[1])
}

impl Fan<'_> {
    fn random_key(&mut self) {
        let density = self.node.store().keys_per_partition(Some(self.caller.database));
        let most = if density >= 1.0 { RANDOM_PARTITIONS } else { usize::MAX };
        let first = match self.caller.port {
            Port::Client => self.batch.means.random.random_range(0..self.view.map.partitions) as PartitionId,
            // Of its own ones, or those behind a gap would be likelier.
            Port::Cluster | Port::Forwarded => *partitions(self.node, self.view, self.caller)
                .choose(&mut self.batch.means.random)
                .unwrap_or(&0),
        };
        let [later, all] = [first, 0].map(|from| partitions_from(from, self.node, self.view, self.caller));
        let around = later.chain(all.take_while(|&id| id < first));
        self.ask_each(around.take(most), &[b"PART", b"RANDOM"], Combine::Any);
    }

    /// A piece of one partition, wherever it is served.
    fn export(&mut self, args: &Args<'_>) {
        let partition = std::str::from_utf8(&args[2]).ok().and_then(|text| text.parse().ok());
        let partition = partition.filter(|&id: &PartitionId| u32::from(id) < self.view.map.partitions);
        // It tells all keys with their values.
        let error = match partition {
            _ if self.caller.user != Epoch(0) => {
                "NOPERM only a user who may do everything can export partitions"
            }
            Some(partition) => {
                let words: Vec<&[u8]> = [&b"EXPORT"[..]].into_iter().chain(args.tail(3).iter()).collect();
                return self.ask_each([partition], &words, Combine::InPlace);
            }
            None => "ERR no such partition",
        };
        self.batch.reply(self.caller.version).error(error);
    }

    /// How many partitions that are not `vacant` have the `keys` that a `window` of any has.
    fn beside(&self, vacant: &FixedBitSet, window: usize, keys: usize) -> usize {
        if vacant.is_clear() {
            return window;
        }
        let all = partitions_from(0, self.node, self.view, self.caller).count();
        let left = all.saturating_sub(vacant.count_ones(..));
        (window * left / all.max(1)).max(keys).min(window)
    }

    fn scan(&mut self, args: &Args<'_>, vacant: &FixedBitSet) {
        let options = match ScanOptions::parse(args) {
            Ok(options) => options,
            Err(text) => return self.batch.reply(self.caller.version).error(&text),
        };
        let (first, position) = scan_cursor::split(options.cursor);
        let next = PartitionId::try_from(first).unwrap_or(PartitionId::MAX);
        let mut partitions = partitions_from(next, self.node, self.view, self.caller)
            .filter(|&id| !vacant.contains(id.into()));
        let (count, window) = scan_reach(self.node, &options, self.caller);
        let window = self.beside(vacant, window, count as usize).clamp(1, SCAN_PARTITIONS_MAX);
        let (first, next) = (PartitionId::try_from(first).ok(), partitions.next());
        let position = if next == first { position } else { 0 }.to_string();
        let (count, combine) = (count.to_string(), Combine::Scan { is_last: false });
        let mut words = vec![&b"PART"[..], b"SCAN", position.as_bytes(), count.as_bytes()];
        words.extend(options.filter_words(args));
        self.ask_each(next, &words, combine);
        words[2] = b"0";
        self.ask_each(partitions.by_ref().take(window - 1), &words, combine);
        self.batch.last().combine = Combine::Scan { is_last: partitions.next().is_none() };
    }
}

#[cfg(test)]
mod tests {
    use super::scan_cursor;

    #[test]
    fn a_cursor_names_a_place_and_only_the_first_place_is_zero() {
        assert_eq!(scan_cursor::split(0), (0, 0));
        for (partition, position) in [(0, 1), (1, 0), (16383, (1 << 48) - 1)] {
            let cursor = scan_cursor::join(partition, position);
            assert_ne!(cursor, 0);
            assert!(cursor < 1 << 62, "clients may keep it in a signed number");
            assert_eq!(scan_cursor::split(cursor), (u64::from(partition), position));
        }
        assert_eq!(scan_cursor::split(scan_cursor::after(7)), (8, 0));
    }
}
