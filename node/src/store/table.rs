//! Entries in hash order: an extendible hash.
//!
//! For: finding, inserting and removing without ever moving more than about a thousand entries at once.
//! Not here: accounts of rooms (`keyspace`), one segment (`segment`).
//!
//! ```text
//! position 0110…  --top `depth` bits-->  directory [0,0,1,2]  -->  segments: 0 (0…), 1 (10…), 2 (11…)
//! ```
//! A segment that is full, or by chance half full or more, splits in two by the next bit of the position; the directory
//! doubles when that bit is one it does not have yet. Two neighbours that became small merge.
//! An empty table holds no allocation.

use smallvec::SmallVec;

use super::agenda::NEVER;
use super::dues::Dues;
use super::entry::{Draft, EntryRef, Taken};
use super::gather::Mover;
use super::keyspace::{Place, Seen};
use super::near;
use super::position::{HashPosition, HashRange};
use super::segment::{DEPTH_MAX, MERGE_BYTES_MAX, MERGE_ENTRIES_MAX, Segment};
use super::value::Value;
use super::workbench;

/// Where an entry is, until the next insertion or removal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    segment: usize,
    bucket: usize,
}

/// That of a few segments stands in the table itself: one memory access less.
type Directory = SmallVec<[u32; 4]>;

/// All entries of a partition. What finds them stands first.
#[derive(Debug)]
#[repr(C)]
pub struct Table {
    pub(super) segments: Vec<Segment>,
    /// `2^depth` indexes into `segments`; empty while there is nothing.
    pub(super) directory: Directory,
    pub(super) depth: u32,
    /// Allocations of the segments, bytes.
    pub(super) segment_bytes: usize,
    pub(super) seed: u64,
    pub(super) len: usize,
    /// Segments of the directory's own depth: at zero it can be halved.
    pub(super) deepest: usize,
    /// Places in `segments` that are free.
    pub(super) free: Vec<u32>,
    /// How far the search for what is due has come, and what is due first.
    pub(super) dues: Dues,
}

impl Table {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            depth: 0,
            directory: Directory::new(),
            segments: Vec::new(),
            free: Vec::new(),
            deepest: 0,
            len: 0,
            segment_bytes: 0,
            dues: Dues::NONE,
        }
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All allocations, bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.segment_bytes
            + self.segments.capacity() * size_of::<Segment>()
            + if self.directory.spilled() { self.directory.capacity() * size_of::<u32>() } else { 0 }
            + self.free.capacity() * size_of::<u32>()
            + self.dues.heap_bytes()
    }

    /// What the living entries take, bytes, without the room that is kept free beside them.
    pub(super) fn entry_bytes(&self) -> usize {
        self.segments.iter().map(Segment::entry_bytes).sum()
    }

    #[inline]
    pub(super) fn segment_index(&self, position: HashPosition) -> Option<usize> {
        // Not by `depth`, which stands in another line of a cache.
        let depth = self.directory.len().checked_ilog2()?;
        self.directory.get(position.prefix(depth)).map(|&index| index as usize)
    }

    pub(super) fn find(&self, position: HashPosition, key: &[u8]) -> Option<Slot> {
        let segment = self.segment_index(position)?;
        let bucket = self.segments[segment].find(position.table_hash(), key)?;
        Some(Slot { segment, bucket })
    }

    /// The segment of a position; asks for what finds its entries, and for its accounts if it `is_written`.
    #[inline]
    pub(super) fn fetch_segment(&self, position: HashPosition, is_written: bool) -> Option<&Segment> {
        let segment = &self.segments[self.segment_index(position)?];
        if is_written {
            near::fetch(segment, 2 * near::LINE_BYTES)
        } else {
            near::fetch_line(segment)
        }
        Some(segment)
    }

    pub(super) fn get(&self, slot: Slot) -> EntryRef<'_> {
        self.segments[slot.segment].get(slot.bucket)
    }

    /// As [`Segment::read_short`].
    #[inline(always)]
    pub(super) fn read_short(&mut self, position: HashPosition, key: &[u8], now_ms: u64) -> Seen<'_> {
        match self.segment_index(position) {
            Some(segment) => self.segments[segment].read_short(position.table_hash(), key, now_ms),
            None => Seen::Nothing,
        }
    }

    /// Marks an access, and counts it as a use.
    pub(super) fn touch(&mut self, slot: Slot, access: u32) -> EntryRef<'_> {
        self.segments[slot.segment].touch(slot.bucket, access)
    }

    /// Marks an access that is no use.
    pub(super) fn set_access(&mut self, slot: Slot, access: u32) {
        self.segments[slot.segment].set_access(slot.bucket, access);
    }

    /// Works on a segment; the accounts follow.
    #[inline(always)]
    fn on<R>(&mut self, segment: usize, work: impl FnOnce(&mut Segment) -> R) -> R {
        let segment = &mut self.segments[segment];
        let before = segment.heap_bytes();
        let result = work(segment);
        self.segment_bytes = self.segment_bytes + segment.heap_bytes() - before;
        result
    }

    /// Splits the segment of `position` for as long as it `is_due`; its index.
    fn make_room(&mut self, position: HashPosition, is_due: impl Fn(&Segment) -> bool) -> usize {
        loop {
            let index = self.directory[position.prefix(self.depth)] as usize;
            if !is_due(&self.segments[index]) {
                return index;
            }
            self.split(index, position);
        }
    }

    /// Makes room for an entry that is there and is written anew with so many bytes.
    fn make_room_again(&mut self, position: HashPosition, slot: Slot, bytes: usize) -> Slot {
        if !self.segments[slot.segment].is_full(bytes) {
            return slot;
        }
        let key: Box<[u8]> = self.get(slot).key().into();
        self.make_room(position, |segment| segment.is_full(bytes));
        self.find(position, &key).expect("a split keeps all entries")
    }

    /// Makes the first segment, if there is none.
    fn open(&mut self) {
        if self.directory.is_empty() {
            self.segments.reserve_exact(1);
            self.segments.push(Segment::new(0));
            self.directory.push(0);
            self.deepest = 1;
        }
    }

    /// So many entries of a range are about to be inserted, which take about so many bytes. Where there is nothing yet,
    /// they get a segment that need not grow, and that is not split for those of the next range.
    pub(super) fn reserve(&mut self, range: HashRange, entries: usize, bytes: usize) {
        if entries == 0 {
            return;
        }
        self.open();
        let is_worth_its_own = entries > MERGE_ENTRIES_MAX || bytes > MERGE_BYTES_MAX;
        while let Some((own, segment)) = self.segment(range.from)
            && segment.len() == 0
            && let Some(index) = self.segment_index(range.from)
        {
            let middle = own.from.get().midpoint(own.until.get());
            if !is_worth_its_own || range.until.get() > middle || segment.depth == DEPTH_MAX {
                return self.on(index, |segment| segment.reserve(entries, bytes));
            }
            self.split(index, range.from);
        }
    }

    /// Inserts an entry whose key is not there yet.
    pub(super) fn insert(&mut self, position: HashPosition, draft: Draft<'_>) {
        debug_assert!(self.find(position, draft.key).is_none());
        self.open();
        let bytes = draft.packed_len();
        let index = self.make_room(position, |segment| segment.is_ripe(bytes, position.table_hash()));
        let seed = self.seed;
        self.note_due(index, position, draft.first_due());
        self.on(index, |segment| segment.insert(seed, position.table_hash(), draft));
        self.len += 1;
    }

    /// Sets value and deadline of an entry; the old value is returned if it had allocations of its own.
    #[inline(always)]
    pub(super) fn replace(&mut self, position: HashPosition, slot: Slot, draft: Draft<'_>) -> Option<Value> {
        self.rewrite(position, slot, Draft { was_used: true, ..draft })
    }

    /// The same, without a use.
    #[inline(always)]
    fn rewrite(&mut self, position: HashPosition, slot: Slot, draft: Draft<'_>) -> Option<Value> {
        let due = draft.first_due();
        let overwritten = self.on(
            slot.segment,
            #[inline(always)]
            |segment| segment.overwrite(slot.bucket, draft),
        );
        let (slot, old) = match overwritten {
            Ok(old) => (slot, old),
            Err(draft) => {
                let slot = self.make_room_again(position, slot, draft.packed_len());
                (slot, self.on(slot.segment, |segment| segment.replace(slot.bucket, draft)))
            }
        };
        self.note_due(slot.segment, position, due);
        old
    }

    /// `bytes` as a value, in the memory of the string that they are to replace; that has to follow if there is one.
    #[inline(never)]
    pub(super) fn refill(&mut self, place: Place<'_>, bytes: &[u8]) -> Option<Value> {
        let slot = self.find(place.position, place.key)?;
        let number = self.get(slot).wide_number()?;
        let refill = |old: &mut Value| if let Value::String(old) = old { old.refill(bytes) } else { None };
        self.on(slot.segment, |segment| segment.change(number, refill)).map(Value::String)
    }

    /// Sets or takes away a deadline.
    pub(super) fn set_deadline(&mut self, position: HashPosition, mut slot: Slot, deadline_ms: Option<u64>) {
        if !self.segments[slot.segment].set_deadline(slot.bucket, deadline_ms) {
            // A deadline takes less than any header.
            slot = self.make_room_again(position, slot, 2 * self.get(slot).packed_len());
            self.on(slot.segment, |segment| segment.move_deadline(slot.bucket, deadline_ms));
        }
        self.note_due(slot.segment, position, deadline_ms.unwrap_or(NEVER));
    }

    /// Changes a value: in place, or taken out of its entry for that if it is short. `change` also says whether it is to be
    /// written back then: not if it is the same, or about to be removed.
    pub(super) fn change<R>(
        &mut self,
        place: Place<'_>,
        slot: Slot,
        change: impl FnOnce(&mut Value) -> (R, bool),
    ) -> R {
        let entry = self.get(slot);
        if let Some(number) = entry.wide_number() {
            let (result, _) = self.on(slot.segment, |segment| segment.change(number, change));
            self.note_due(slot.segment, place.position, self.get(slot).first_due());
            return result;
        }
        let (mut value, deadline_ms, access) =
            (workbench::lend(entry.value()), entry.deadline_ms(), entry.access());
        let (result, is_to_be_written) = change(&mut value);
        if is_to_be_written {
            Draft::with_lent(place.key, value, deadline_ms, access, |draft| {
                self.rewrite(place.position, slot, Draft { is_roomy: true, ..draft });
            });
        } else {
            workbench::put_back(value);
        }
        result
    }

    /// Splits the segment in which `position` lies by the next bit.
    fn split(&mut self, index: usize, position: HashPosition) {
        let depth = self.segments[index].depth + 1;
        if depth > self.depth {
            self.directory = self.directory.iter().flat_map(|&segment| [segment, segment]).collect();
            self.depth = depth;
            self.deepest = 0;
        }
        let old = std::mem::replace(&mut self.segments[index], Segment::new(depth));
        self.segment_bytes -= old.heap_bytes();
        let [lower, upper] = old.split(self.seed, depth);
        self.segment_bytes += lower.heap_bytes() + upper.heap_bytes();
        self.dues.forget(index);
        // A search that stands in the middle of it does not come back to that half.
        self.dues.note(lower.horizon);
        self.segments[index] = lower;
        let upper_index = match self.free.pop() {
            Some(free) => {
                self.segments[free as usize] = upper;
                free
            }
            None => {
                if self.segments.len() == self.segments.capacity() {
                    self.segments.reserve_exact(self.segments.len() / 8 + 1);
                }
                self.segments.push(upper);
                (self.segments.len() - 1) as u32
            }
        };
        self.point(position.prefix(depth) | 1, depth, upper_index);
        if depth == self.depth {
            self.deepest += 2;
        }
    }

    /// Lets all places of the directory below `prefix` lead to `segment`.
    fn point(&mut self, prefix: usize, depth: u32, segment: u32) {
        let width = self.depth - depth;
        self.directory[prefix << width..(prefix + 1) << width].fill(segment);
    }

    /// Removes an entry; its value is returned if it had allocations of its own.
    pub(super) fn remove(&mut self, position: HashPosition, slot: Slot) -> Option<Value> {
        let seed = self.seed;
        let old = self.on(slot.segment, |segment| segment.remove(seed, position.table_hash(), slot.bucket));
        self.removed(position, slot.segment);
        old
    }

    /// Removes an entry and hands out what it held.
    pub(super) fn take(&mut self, position: HashPosition, slot: Slot) -> Taken {
        let seed = self.seed;
        let taken = self.on(slot.segment, |segment| segment.take(seed, position.table_hash(), slot.bucket));
        self.removed(position, slot.segment);
        taken
    }

    fn removed(&mut self, position: HashPosition, segment: usize) {
        self.len -= 1;
        if self.len == 0 {
            *self = Self::new(self.seed);
        } else {
            self.tidy(segment, position);
        }
    }

    /// After a removal from the segment at `position`: merges it with its neighbour.
    fn tidy(&mut self, index: usize, position: HashPosition) {
        loop {
            let depth = self.segments[index].depth;
            if depth == 0 {
                break;
            }
            let prefix = position.prefix(depth);
            let neighbour = self.directory[(prefix ^ 1) << (self.depth - depth)] as usize;
            let (one, other) = (&self.segments[index], &self.segments[neighbour]);
            if other.depth != depth
                || one.len() + other.len() > MERGE_ENTRIES_MAX
                || one.living_bytes() + other.living_bytes() > MERGE_BYTES_MAX
            {
                break;
            }
            let gone = std::mem::replace(&mut self.segments[neighbour], Segment::new(0));
            let kept = &mut self.segments[index];
            let before = kept.heap_bytes() + gone.heap_bytes();
            kept.absorb(self.seed, gone);
            kept.depth = depth - 1;
            self.segment_bytes = self.segment_bytes + kept.heap_bytes() - before;
            self.dues.forget(neighbour);
            self.free.push(neighbour as u32);
            self.point(prefix >> 1, depth - 1, index as u32);
            if depth == self.depth {
                self.deepest -= 2;
                self.halve();
            }
        }
    }

    /// Halves the directory while no segment needs its last bit.
    fn halve(&mut self) {
        while self.deepest == 0 && self.depth > 0 {
            self.directory = self.directory.iter().copied().step_by(2).collect();
            self.depth -= 1;
            let free: Vec<bool> = self.free_places();
            self.deepest = self
                .segments
                .iter()
                .zip(free)
                .filter(|(segment, free)| !free && segment.depth == self.depth)
                .count();
        }
    }

    fn free_places(&self) -> Vec<bool> {
        let mut places = vec![false; self.segments.len()];
        for &index in &self.free {
            places[index as usize] = true;
        }
        places
    }

    /// The segment in which `position` lies, and which positions are its own; `None` at the end or
    /// where nothing is held.
    pub(super) fn segment(&self, position: HashPosition) -> Option<(HashRange, &Segment)> {
        if position >= HashPosition::END {
            return None;
        }
        let segment = &self.segments[self.segment_index(position)?];
        let prefix = position.prefix(segment.depth);
        let range = HashRange {
            from: HashPosition::of_prefix(prefix, segment.depth),
            until: HashPosition::of_prefix(prefix + 1, segment.depth),
        };
        Some((range, segment))
    }

    /// The entries at exactly `position`.
    pub(super) fn at(&self, position: HashPosition) -> impl Iterator<Item = EntryRef<'_>> {
        let segment = self.segment_index(position).map(|index| &self.segments[index]);
        let seed = self.seed;
        segment
            .into_iter()
            .flat_map(move |segment| segment.iter_hash(position.table_hash()))
            .filter(move |entry| HashPosition::of(seed, entry.key()) == position)
    }

    /// The one whose entries take most. O(N) with some thousand entries each.
    pub(super) fn largest_segment(&self) -> Option<&Segment> {
        self.segments.iter().max_by_key(|segment| segment.entry_bytes())
    }

    /// The segment in which `position` lies, for changes that no account follows.
    pub(super) fn segment_mut(&mut self, position: HashPosition) -> Option<&mut Segment> {
        self.segment_index(position).map(|index| &mut self.segments[index])
    }

    /// As [`Segment::compact_dead`], for the segment of `position`.
    pub(super) fn compact(&mut self, position: HashPosition, part: usize) -> usize {
        self.segment_index(position).map_or(0, |index| self.on(index, |segment| segment.compact_dead(part)))
    }

    /// Moves allocations that are scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        mover.each(&mut self.segments, Segment::gather);
        mover.row(&mut self.segments);
        mover.small_row(&mut self.directory);
        mover.row(&mut self.free);
        self.dues.gather(mover);
    }
}
