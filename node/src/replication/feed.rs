//! What a copy is sent while it is streamed.
//!
//! For: its next chunk or part, and the effects of writes on what it has already.
//! Not here: which places those are (`progress`), when a stream begins and ends (`primary`), its pace (`rebalance`).

use korum_protocol::id::Epoch;
use korum_protocol::map::PartitionId;
use korum_protocol::rope::Rope;

use super::answer::Degree;
use super::effect::Effects;
use super::link::{Lane, Link, Place};
use super::message::{Body, Message, SERVICE_BYTES, USES_SINCE};
use super::primary::{Piece, Sent, told};
use super::progress::Progress;
use super::promise;
use crate::store::parts::{Budget, PartsId};
use crate::store::{HashPosition, HashRange, Keyspace};

/// While so much waits to be written no write takes items along, bytes: far below what fills a lane, so that they alone
/// never keep writes waiting.
const ALONG_PENDING_BYTES: usize = 4 << 20;

/// A stream, under its partition's lock.
pub(super) struct Feed<'a> {
    pub link: &'a Link,
    pub partition: PartitionId,
    pub era: Epoch,
    pub progress: &'a mut Progress,
    /// The large collection that is being sent in parts.
    pub parts: &'a mut Option<PartsId>,
    pub keyspace: &'a mut Keyspace,
}

impl Feed<'_> {
    /// Tells what one command did to what the copy has.
    pub(super) fn pass(&mut self, effects: &Effects) {
        let passing = self.progress.pass(effects, self.keyspace);
        if !passing.is_empty() {
            let body = Body::Passing { bytes: &passing };
            let message = Message { partition: self.partition, era: self.era, body };
            self.link.append_as(&message, effects.may_take_long());
        }
        let fits = |bytes| takes_along(self.link, bytes);
        if let Some(changes) = self.parts.and_then(|id| self.keyspace.take_part_changes(id, fits)) {
            self.send(Body::Part { begins: false, bytes: &changes });
        }
        if self.parts.take_if(|id| !self.keyspace.has_parts(*id)).is_some() {
            // Its parts are dropped there now: the next chunk may wait for their room.
            self.send(Body::Part { begins: true, bytes: &Rope::new() });
        }
    }

    /// Sends the next chunk or part; nothing if `fits` says no to its bytes.
    pub(super) fn send_next(&mut self, budget: Budget, fits: impl FnOnce(usize) -> bool) -> Option<Sent> {
        // What was being sent in parts may be gone, or stand elsewhere.
        if let Some((id, at)) = self.parts.and_then(|id| Some((id, self.keyspace.place_of_parts(id)?))) {
            return self.send_part(id, at, false, budget, fits);
        }
        let is_first = self.progress.is_at_start() && self.parts.is_none();
        let next = self.progress.next()?;
        *self.parts = self.keyspace.begin_parts(next.from, budget);
        let sent = match *self.parts {
            Some(id) => self.send_part(id, next.from, true, budget, fits)?,
            None => {
                let mut entries = Rope::new();
                let chunk = if next.is_place() {
                    self.keyspace.read_place(next.from, None, &mut entries)
                } else {
                    self.keyspace.read_chunk(next.from, budget.chunk_bytes, &mut entries)
                };
                fits(entries.len()).then(|| self.send_chunk(chunk.range, chunk.entries, &entries))?
            }
        };
        Some(if is_first { Sent { what: Piece::FirstChunk, ..sent } } else { sent })
    }

    /// Sends the next part of the collection `at` a place, and behind the last one the chunk of that place.
    fn send_part(
        &mut self,
        id: PartsId,
        at: HashPosition,
        begins: bool,
        budget: Budget,
        fits: impl FnOnce(usize) -> bool,
    ) -> Option<Sent> {
        let (mut part, mut entries) = (Rope::new(), Rope::new());
        let Some(is_last) = self.keyspace.read_part(id, budget.chunk_bytes, &mut part, fits) else {
            if begins {
                self.keyspace.keep_parts(|other| other != id);
                *self.parts = None;
            }
            return None;
        };
        let place = self.send(Body::Part { begins, bytes: &part });
        if !is_last {
            return Some(Sent { what: Piece::Part, bytes: part.len(), keys: 0, place });
        }
        *self.parts = None;
        let chunk = self.keyspace.read_place(at, Some(id), &mut entries);
        let sent = self.send_chunk(chunk.range, chunk.entries, &entries);
        // Its former names go with it: renamed back to one that is missing, it would have to be sent again.
        let vacant: Vec<_> = self.progress.places().filter(|&place| self.keyspace.is_vacant(place)).collect();
        for place in vacant {
            self.send_chunk(HashRange::place(place), 0, &Rope::new());
        }
        Some(Sent { what: Piece::Part, bytes: part.len() + sent.bytes, ..sent })
    }

    fn send_chunk(&mut self, range: HashRange, keys: u32, entries: &Rope) -> Sent {
        let services = told(self.keyspace.served.within(range));
        let bytes = entries.len() + SERVICE_BYTES * services.len();
        let place = self.send(Body::Chunk {
            from: range.from.get(),
            to: range.until.get(),
            services,
            bytes: entries,
        });
        self.progress.note_sent(range);
        let mut report = Rope::new();
        if keys > 0 && self.link.speaks(USES_SINCE) {
            self.keyspace.report_uses(range, report.copied_mut());
        }
        if !report.is_empty() {
            self.send(Body::Uses { bytes: &report });
        }
        Sent { what: Piece::NextChunk, bytes, keys: keys.into(), place }
    }

    fn send(&self, body: Body<&Rope>) -> Place {
        self.link.append(&Message { partition: self.partition, era: self.era, body })
    }
}

/// May a write take so many bytes of a queue's next items along? No window counts those, and nobody asks for their room.
fn takes_along(link: &Link, bytes: usize) -> bool {
    link.pending_in(Lane::Large) < ALONG_PENDING_BYTES
        && !link.is_short(Degree::Pressing)
        && !link.was_paused()
        && !promise::must_ask(link, bytes)
}
