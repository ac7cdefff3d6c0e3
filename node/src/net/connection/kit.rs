//! The buffers of connections belong to their worker.
//!
//! For: lending them for as long as something is under way, so that they take memory by the number of connections that
//! are served at a moment, and not of those that are open.
//! Not here: how they grow (`large`, `wide`), those of long replies (`roomy`), what waits for a client that does not read (`jam`).

use std::mem::{swap, take};
use std::sync::Mutex;

use korum_protocol::resp::request::{RequestLimits, RequestParser};

use super::roomy::Roomy;
use super::talk::KEPT_BUFFER_BYTES;
use super::{Ahead, Batch, Connection, Input, READ_BYTES, Rope};
use crate::env::random::random;
use crate::executor::{lock, worker_number};

/// Kits that a worker keeps: those of four rounds, for connections that wait for other nodes.
const SPARE_MAX: usize = 256;
/// So much of requests is copied out of a kit, so that a byte does not keep what others have made of it.
const COPIED_BYTES_MAX: usize = 16 << 10;
/// Room for replies that a connection keeps while it waits with more.
const LIGHT_BYTES: usize = 4 << 10;

/// All that grows with what a client sends. While it is lent, it has the empty ones of its connection.
pub(super) struct Kit {
    /// The longest string that its parser takes.
    bulk_bytes: usize,
    parser: RequestParser,
    input: Input,
    ahead: Ahead,
    output: Rope,
    batch: Box<Batch>,
}

/// The kits of each worker that are not lent.
pub struct Kits(Box<[Mutex<Shelf>]>);

#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
struct Shelf {
    /// The last one is lent first: it is still in the processor's caches.
    #[expect(clippy::vec_box, reason = "they are handed on")]
    spare: Vec<Box<Kit>>,
    /// So many of the first were not lent since it was tidied.
    unused: usize,
    roomy: Roomy,
}

impl Kit {
    fn new(bulk_bytes: usize) -> Box<Self> {
        Box::new(Self {
            bulk_bytes,
            parser: RequestParser::new(RequestLimits { bulk_bytes, ..RequestLimits::default() }),
            input: Input::default(),
            ahead: Ahead::default(),
            output: Rope::new(),
            batch: Box::new(Batch::new(random())),
        })
    }
}

impl Kits {
    /// For so many workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        Self((0..workers.max(1)).map(|_| Mutex::default()).collect())
    }

    /// Does something with this worker's buffers for long replies.
    pub(super) fn roomy<T>(&self, act: impl FnOnce(&mut Roomy) -> T) -> T {
        act(&mut lock(&self.0[worker_number()]).roomy)
    }

    /// What those of all workers take that are not lent, bytes.
    #[must_use]
    pub fn roomy_bytes(&self) -> u64 {
        self.0.iter().map(|shelf| lock(shelf).roomy.bytes() as u64).sum()
    }

    /// Frees the kits that were not needed since the last time, and what a large batch has left in the others.
    pub fn tidy(&self) {
        for shelf in &self.0 {
            let _freed_without_the_lock = lock(shelf).tidy();
        }
    }
}

impl Shelf {
    fn lend(&mut self) -> Option<Box<Kit>> {
        self.spare.pop().inspect(|_| self.unused = self.unused.min(self.spare.len()))
    }

    fn take_back(&mut self, kit: Box<Kit>) {
        if self.spare.len() < SPARE_MAX {
            self.spare.push(kit);
        }
    }

    fn tidy(&mut self) -> (Vec<Kit>, Vec<Rope>) {
        let unused = self.spare.drain(..self.unused).map(|kit| *kit).collect();
        self.spare.iter_mut().for_each(|kit| kit.batch.put_away(KEPT_BUFFER_BYTES));
        self.unused = self.spare.len();
        (unused, self.roomy.tidy())
    }
}

impl Connection {
    /// To be done before anything is read or run. What it has held without a kit stays; requests are parsed anew.
    #[inline]
    pub(in crate::net) fn borrow_kit(&mut self) {
        if self.kit.is_some() {
            return;
        }
        let bulk_bytes = self.node.live.proto_max_bulk_len();
        let spare = lock(&self.node.kits.0[worker_number()]).lend();
        let mut kit =
            spare.filter(|kit| kit.bulk_bytes == bulk_bytes).unwrap_or_else(|| Kit::new(bulk_bytes));
        self.exchange(&mut kit);
        if !kit.input.is_empty() {
            self.input.extend_from_slice(&take(&mut kit.input));
        }
        if !kit.output.is_empty() {
            self.output = take(&mut kit.output);
        }
        self.kit = Some(kit);
    }

    /// Has so little come of the next requests that it can wait without a kit?
    pub(super) fn needs_no_kit(&self) -> bool {
        !self.is_midway() && self.input.len() <= COPIED_BYTES_MAX && self.parser.extent().0 <= READ_BYTES
    }

    /// To be done before it may wait for long, with its batch answered and all replies written.
    pub(in crate::net) fn travel_light(&mut self) {
        if self.needs_no_kit() {
            return self.return_kit();
        }
        self.batch.put_away(LIGHT_BYTES);
        if self.output.capacity() > LIGHT_BYTES {
            self.output = Rope::new();
        }
    }

    /// The same where it [needs none](Self::needs_no_kit). Nothing of its client is left in the kit.
    #[inline]
    pub(super) fn return_kit(&mut self) {
        debug_assert!(self.output.is_empty(), "all replies are written");
        let Some(mut kit) = self.kit.take() else { return };
        self.exchange(&mut kit);
        if !kit.input.is_empty() {
            self.input.extend_from_slice(&kit.input);
            kit.input.clear();
        }
        kit.ahead.forget(&mut kit.parser);
        kit.parser.restart();
        kit.output.clear();
        lock(&self.node.kits.0[worker_number()]).take_back(kit);
    }

    fn exchange(&mut self, kit: &mut Kit) {
        swap(&mut self.parser, &mut kit.parser);
        swap(&mut self.input, &mut kit.input);
        swap(&mut self.ahead, &mut kit.ahead);
        swap(&mut self.output, &mut kit.output);
        swap(&mut self.batch, &mut kit.batch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_keeps_as_many_as_were_lent_at_once_since_it_was_tidied() {
        let mut shelf = Shelf::default();
        let kept_after = |at_once| {
            for _ in 0..3 {
                let lent: Vec<_> =
                    (0..at_once).map(|_| shelf.lend().unwrap_or_else(|| Kit::new(1))).collect();
                lent.into_iter().for_each(|kit| shelf.take_back(kit));
            }
            shelf.tidy();
            shelf.spare.len()
        };
        assert_eq!([1000, 5, 9, 0].map(kept_after), [SPARE_MAX, 5, 9, 0]);
    }
}
