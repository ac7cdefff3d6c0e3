//! Long replies are written into a few buffers that all connections of a worker use in turn.
//!
//! For: the memory of those who wait for nothing, or no longer, and so need a buffer for a moment only. With one in each kit it would grow
//! with the connections of a round; freed each time, it would be fresh pages, which take longer than sending what is in them.
//! Not here: the buffers of short replies and of batches while they wait (`kit`), how much a batch or a round gathers (`take`,
//! `round`).

use std::mem::{replace, take};

use korum_protocol::rope::Rope;

use super::Connection;
use super::kit::Kits;
use super::talk::KEPT_BUFFER_BYTES;

/// A buffer for replies of up to so many bytes stays in its kit: those of a round take a MiB.
pub(super) const NARROW_BYTES_MAX: usize = 16 << 10;
/// Replies that are written together are long beyond so many bytes: their buffer may outgrow that.
const LONG_BYTES: usize = NARROW_BYTES_MAX / 2;
/// Copied replies after which a round writes, and a batch that waits for nothing takes no more. With a quarter of it a deep
/// pipeline took a quarter more time; more would leave the processor's caches.
pub(super) const GATHERED_BYTES: usize = 256 << 10;
/// What such a batch has at most with its last row or short string.
pub(super) const FLAT_BYTES_MAX: usize = GATHERED_BYTES + KEPT_BUFFER_BYTES;
/// The capacities of such buffers, which grow by doubling.
const CAPACITIES: std::ops::RangeInclusive<usize> = NARROW_BYTES_MAX + 1..=2 * FLAT_BYTES_MAX;
/// What those that are not lent may take, bytes: enough for a round.
const SPARE_BYTES_MAX: usize = 2 << 20;
/// For so many writes behind a long one the next may be long again.
const REMEMBERED_WRITES: u8 = 16;

/// Whether a connection is lent such buffers.
#[derive(Default)]
pub(super) struct Habit {
    /// For so many more writes.
    writes_left: u8,
    /// What it writes next has waited.
    has_waited: bool,
}

impl Habit {
    fn borrows(&self) -> bool {
        self.writes_left > 0
    }

    fn has_written(&mut self, bytes: usize) {
        let is_long = !take(&mut self.has_waited) && bytes > LONG_BYTES;
        self.writes_left = if is_long { REMEMBERED_WRITES } else { self.writes_left.saturating_sub(1) };
    }
}

/// Bytes of long replies that a round holds.
#[derive(Default)]
pub(super) struct Gathered(usize);

impl Gathered {
    /// The replies of one connection have so many.
    pub(super) fn add(&mut self, bytes: usize) {
        self.0 += if bytes > LONG_BYTES { bytes } else { 0 };
    }

    pub(super) fn is_enough(&self) -> bool {
        self.0 >= GATHERED_BYTES
    }
}

/// The empty ones of a worker; the last is lent first.
#[derive(Default)]
pub(super) struct Roomy {
    spare: Vec<Rope>,
    /// Their capacities.
    bytes: usize,
    /// One was lent since it was tidied.
    is_used: bool,
}

impl Roomy {
    fn lend(&mut self) -> Option<Rope> {
        self.is_used = true;
        self.spare.pop().inspect(|buffer| self.bytes -= buffer.capacity())
    }

    fn take_back(&mut self, mut buffer: Rope) {
        if is_roomy(&buffer) && self.bytes + buffer.capacity() <= SPARE_BYTES_MAX {
            buffer.clear();
            self.bytes += buffer.capacity();
            self.spare.push(buffer);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Gives all up, unless one was needed since the last time.
    pub(super) fn tidy(&mut self) -> Vec<Rope> {
        if take(&mut self.is_used) { Vec::new() } else { take(self).spare }
    }
}

fn is_roomy(buffer: &Rope) -> bool {
    CAPACITIES.contains(&buffer.capacity())
}

/// Gives a narrow buffer's place to a roomy one, if there is any.
fn widen(kits: &Kits, buffer: &mut Rope) {
    if buffer.is_empty()
        && buffer.capacity() < *CAPACITIES.start()
        && let Some(lent) = kits.roomy(Roomy::lend)
    {
        *buffer = lent;
    }
}

/// What a buffer holds may wait for any time: it keeps no more room than it would have grown.
fn fit(kits: &Kits, buffer: &mut Rope) {
    if is_roomy(buffer) && buffer.copied().len() < buffer.capacity() / 2 {
        let mut fitted = Rope::new();
        fitted.append(buffer);
        kits.roomy(|roomy| roomy.take_back(replace(buffer, fitted)));
    }
}

impl Connection {
    /// To be done before a batch is run.
    #[inline]
    pub(super) fn widen_batch(&mut self) {
        if self.habit.borrows() {
            widen(&self.node.kits, self.batch.plain_mut());
        }
    }

    /// The same before anything is written straight into the output buffer.
    #[inline]
    pub(in crate::net) fn widen_output(&mut self) {
        if self.habit.borrows() {
            widen(&self.node.kits, &mut self.output);
        }
    }

    /// The same before the replies of a batch are put together there, whose length is known.
    pub(super) fn widen_output_for_batch(&mut self) {
        if self.batch.unfinished_bytes() > LONG_BYTES {
            widen(&self.node.kits, &mut self.output);
        }
    }

    /// Its batch has to wait, or the command behind that may.
    pub(super) fn fit_buffers(&mut self) {
        if self.habit.borrows() {
            fit(&self.node.kits, self.batch.plain_mut());
        }
        self.fit_output();
        self.habit = Habit { writes_left: 0, has_waited: true };
    }

    /// Its output buffer has to wait.
    pub(super) fn fit_output(&mut self) {
        fit(&self.node.kits, &mut self.output);
    }

    /// Only this is left to be written.
    pub(super) fn replace_output(&mut self, rest: Rope) {
        self.node.kits.roomy(|roomy| roomy.take_back(replace(&mut self.output, rest)));
    }

    /// So many bytes have left the output buffer, which is empty now.
    #[inline]
    pub(super) fn narrow_buffers(&mut self, bytes: usize) {
        let has_borrowed = self.habit.borrows();
        if bytes > 0 {
            self.habit.has_written(bytes);
        }
        if has_borrowed || self.habit.borrows() || is_roomy(&self.output) {
            self.give_buffers_back();
        }
        if self.output.capacity() > KEPT_BUFFER_BYTES {
            self.node.discard([take(&mut self.output).into_bytes()].into_iter().collect());
        }
    }

    fn give_buffers_back(&mut self) {
        for buffer in [self.batch.plain_mut(), &mut self.output] {
            if buffer.is_empty() && is_roomy(buffer) {
                self.node.kits.roomy(|roomy| roomy.take_back(take(buffer)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;

    fn buffer(kib: usize) -> Rope {
        let mut buffer = Rope::from(BytesMut::with_capacity(kib << 10));
        buffer.extend_from_slice(b"+another client's\r\n");
        buffer
    }

    #[test]
    fn a_few_of_middle_size_are_kept_and_lent_empty_the_last_first() {
        let mut roomy = Roomy::default();
        [16, 641, 17, 640, 640, 640, 640].into_iter().for_each(|kib| roomy.take_back(buffer(kib)));
        let lent: Vec<_> = std::iter::from_fn(|| roomy.lend()).collect();
        assert_eq!(lent.iter().map(|it| it.capacity() >> 10).collect::<Vec<_>>(), [640, 640, 640, 17]);
        assert!(lent.iter().all(Rope::is_empty) && roomy.bytes == 0);
    }

    #[test]
    fn they_are_freed_when_none_is_needed() {
        let mut roomy = Roomy::default();
        assert!(roomy.lend().is_none());
        roomy.take_back(buffer(100));
        assert_eq!([(); 3].map(|()| roomy.tidy().len()), [0, 1, 0]);
    }

    #[test]
    fn what_has_to_wait_gives_a_buffer_back_that_it_hardly_fills() {
        let (kits, mut waiting) = (Kits::new(1), buffer(600));
        waiting.push(vec![7; 1 << 20].into());
        let before = waiting.clone();
        fit(&kits, &mut waiting);
        assert!(waiting == before && waiting.capacity() < 100);
        assert_eq!(kits.roomy_bytes(), 600 << 10);
    }

    #[test]
    fn one_borrows_for_a_while_behind_a_long_reply_unless_that_has_waited() {
        let mut habit = Habit { writes_left: 0, has_waited: true };
        let mut borrows_behind = |bytes| {
            habit.has_written(bytes);
            habit.borrows()
        };
        assert_eq!([40_000, 100, 40_000].map(&mut borrows_behind), [false, false, true]);
        assert_eq!((0..99).take_while(|_| borrows_behind(100)).count(), usize::from(REMEMBERED_WRITES) - 1);
    }
}
