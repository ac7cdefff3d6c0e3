//! A transaction behind its `EXEC`.
//!
//! For: the requests that are made of what was queued, and leaving its room to the next one.
//! Not here: queueing (`queue`), the form of a unit (`command::unit`).

use std::ops::Range;

use korum_protocol::command::Flags;
use korum_protocol::rope::Rope;

use super::{
    Crossing, Queue, Queued, SPARE_BYTES_MAX, SPARE_QUEUE, SPARE_WATCHED, SPARE_WATCHED_MAX, only_slot,
};
use crate::command::LENGTHY_BYTES;
use crate::command::unit::{Watched, put_front, put_word};

/// To find a command its place in a unit takes as long as to copy so many bytes.
const PLANNED_BYTES: usize = 500;

/// A transaction that is to be executed.
pub struct Taken {
    pub(super) queue: Queue,
    pub(super) watched: Vec<(Watched, u16)>,
}

impl Taken {
    /// A command was refused while it was queued.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.queue.has_failed
    }

    /// It is so much that making requests of it is lengthy.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.queue.bytes + PLANNED_BYTES * self.queue.commands.len() >= LENGTHY_BYTES
    }

    /// The commands, in order.
    #[must_use]
    pub fn commands(&self) -> &[Queued] {
        &self.queue.commands
    }

    /// The slot of all keys, watched ones included; `None` if there are no keys.
    ///
    /// # Errors
    /// When they are in several.
    pub fn slot(&self) -> Result<Option<u16>, Crossing> {
        only_slot(&self.queue.commands, &self.watched)
    }

    /// The watched keys, each with its slot.
    #[must_use]
    pub fn watched(&self) -> &[(Watched, u16)] {
        &self.watched
    }

    /// The request that executes the commands with keys on their partition. What is to be removed everywhere is
    /// removed there in its place, so that it is not removed after what came behind it.
    #[must_use]
    pub fn unit(&self, slot: u16, partition: u16) -> Rope {
        let mut request = Rope::new();
        self.put_unit(slot, partition, &mut request);
        request
    }

    /// Appends that request.
    pub fn put_unit(&self, slot: u16, partition: u16, out: &mut Rope) {
        let writes =
            |it: &Queued| it.flushes() || it.slot.is_some() && !it.spec.flags.contains(Flags::READONLY);
        let watched = self.watched.iter().map(|(watched, _)| watched);
        let counts = self.commands().iter().filter_map(Queued::arguments_in_unit);
        put_front(slot, watched, counts, !self.commands().iter().any(writes), out);
        for row in self.commands().chunk_by(|one, next| one.is_sent() && next.is_sent()) {
            if row[0].is_sent() {
                self.queue.bulks.put(row[0].bulks.start..row[row.len() - 1].bulks.end, out);
            } else if let Some(count) = row[0].arguments_in_unit() {
                let words = ["KORUM", "CLEAR", &partition.to_string(), "DB"];
                words[..count].iter().for_each(|word| put_word(word.as_bytes(), out));
            }
        }
    }

    /// Leaves its room to the next transaction of this thread, unless it is much.
    pub fn recycle(self) {
        let Self { queue: Queue { mut commands, mut bulks, bytes, .. }, mut watched } = self;
        if bytes <= SPARE_BYTES_MAX {
            commands.clear();
            bulks.clear();
            SPARE_QUEUE.set(Queue { commands, bulks, ..Queue::default() });
        }
        if (1..=SPARE_WATCHED_MAX).contains(&watched.len()) {
            watched.clear();
            SPARE_WATCHED.set(watched);
        }
    }

    /// One of the commands as a request of its own.
    #[must_use]
    pub fn request(&self, command: &Queued) -> Rope {
        self.queue.request(command)
    }

    /// Appends the arguments that stand there, among those of all commands as bulk strings.
    pub fn put(&self, bulks: Range<usize>, out: &mut Rope) {
        self.queue.bulks.put(bulks, out);
    }
}
