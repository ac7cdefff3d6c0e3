//! What a table knows of its deadlines without looking at them.
//!
//! For: finding the entries that are due, at a cost that follows their number and not that of all keys.
//! Not here: removing them (`sweep`), the list of one segment (`agenda`).
//!
//! No entry is due before the *horizon* of its segment, unless it is on that one's agenda. When the horizon has passed, the
//! segment is walked once, which fills the agenda and tells the next horizon. A write behind the horizon, as most are, costs
//! one comparison. Every moment here is Unix ms; it may be too early, after a removal or a later deadline, and is never too
//! late.

use smallvec::SmallVec;

use super::agenda::{Agenda, NEVER};
use super::entry::EntryRef;
use super::gather::Mover;
use super::position::HashPosition;
use super::table::Table;

/// A table gets agendas once something ends in it, if its segments take so many times as much; less is soon walked.
const AGENDA_PART: usize = 32;

/// Of one table.
#[derive(Debug)]
pub(super) struct Dues {
    /// No deadline lies before this moment.
    pub soonest: u64,
    /// Where the search goes on.
    pub at: HashPosition,
    /// What `soonest` becomes when it has come to the end.
    pub ahead: u64,
    /// Of the first so many segments, by their indexes.
    agendas: Vec<Agenda>,
}

/// A search for entries that are due.
pub(super) struct Search {
    pub now_ms: u64,
    /// It takes no more than so many.
    pub most: usize,
    pub found: Vec<Found>,
    /// Entries that it has looked at.
    pub looked: usize,
}

/// An entry that is due.
pub(super) struct Found {
    pub key: SmallVec<[u8; 32]>,
    /// All of it has ended, and not only fields.
    pub is_over: bool,
}

impl Search {
    /// Takes an entry, or tells when it is due.
    fn look(&mut self, entry: EntryRef<'_>) -> u64 {
        self.looked += 1;
        let due = entry.first_due();
        if due >= self.now_ms || self.found.len() >= self.most {
            return due;
        }
        self.found.push(Found { key: entry.key().into(), is_over: entry.is_expired(self.now_ms) });
        NEVER
    }
}

impl Dues {
    pub const NONE: Self =
        Self { soonest: NEVER, at: HashPosition::START, ahead: NEVER, agendas: Vec::new() };

    pub fn note(&mut self, due: u64) {
        self.soonest = self.soonest.min(due);
        // Before it has begun, everything is still to be looked at.
        if self.at > HashPosition::START {
            self.ahead = self.ahead.min(due);
        }
    }

    pub fn agenda(&self, segment: usize) -> &Agenda {
        self.agendas.get(segment).unwrap_or(&Agenda::EMPTY)
    }

    /// Empties the agenda of a segment whose entries are all looked at anew.
    pub fn forget(&mut self, segment: usize) {
        if let Some(agenda) = self.agendas.get_mut(segment) {
            *agenda = Agenda::EMPTY;
        }
    }

    /// As [`Agenda::list`], also for a segment that has none.
    fn list(&mut self, segment: usize, position: HashPosition, due: u64) -> u64 {
        self.agendas.get_mut(segment).map_or(due, |agenda| agenda.list(position, due))
    }

    pub fn heap_bytes(&self) -> usize {
        self.agendas.capacity() * size_of::<Agenda>()
    }

    pub fn gather(&mut self, mover: &mut Mover) {
        mover.row(&mut self.agendas);
    }
}

impl Table {
    /// Nothing of a segment is due before this.
    pub(super) fn soonest(&self, segment: usize) -> u64 {
        self.segments[segment].horizon.min(self.dues.agenda(segment).soonest())
    }

    /// An entry that is written to a segment is due then.
    #[inline(always)]
    pub(super) fn note_due(&mut self, segment: usize, position: HashPosition, due: u64) {
        if due < self.segments[segment].horizon {
            self.note_early(segment, position, due);
        }
    }

    #[inline(never)]
    fn note_early(&mut self, segment: usize, position: HashPosition, due: u64) {
        let horizon = &mut self.segments[segment].horizon;
        *horizon = self.dues.list(segment, position, due).min(*horizon);
        self.dues.note(due);
    }

    /// Finds what is due in a segment, and forgets that it is: each entry found has to be removed or written.
    pub(super) fn search(&mut self, segment: usize, search: &mut Search) {
        if self.segments[segment].horizon < search.now_ms {
            return self.walk(segment, search);
        }
        while search.found.len() < search.most
            && let Some(position) =
                self.dues.agendas.get_mut(segment).and_then(|agenda| agenda.take(search.now_ms))
        {
            // It counts though its entry may have gone.
            search.looked += 1;
            let due = self.at(position).map(|entry| search.look(entry)).fold(NEVER, u64::min);
            self.note_due(segment, position, due);
        }
    }

    fn walk(&mut self, segment: usize, search: &mut Search) {
        let (agendas, count) = (&mut self.dues.agendas, self.segments.capacity());
        if segment >= agendas.len() && self.segment_bytes >= AGENDA_PART * count * size_of::<Agenda>() {
            agendas.reserve_exact(count - agendas.len());
            agendas.resize(count, Agenda::EMPTY);
        }
        self.segments[segment].horizon = self.soonest(segment);
        self.dues.forget(segment);
        self.segments[segment].fetch_entries();
        let mut horizon = NEVER;
        for entry in self.segments[segment].iter() {
            let due = search.look(entry);
            if due < search.now_ms {
                // The search is full, so the next one has to walk anyway.
                return;
            }
            if due < horizon {
                horizon = self.dues.list(segment, HashPosition::of(self.seed, entry.key()), due).min(horizon);
            }
        }
        self.segments[segment].horizon = horizon;
    }
}
