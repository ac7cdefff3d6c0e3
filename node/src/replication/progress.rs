//! How far a copy has been streamed.
//!
//! For: which places of the partition it has, so which effects it is told, and what is read for it next.
//! Not here: reading and sending (`primary`), how far a large collection was sent (`store::parts`).
//!
//! A stream goes through hash order once. A key that it has passed may be made of one that it has not reached (`RENAME`,
//! `COPY`, `SMOVE`), so that the copy could not follow. Its place is *owed* then: the copy hears nothing more of it until
//! it is sent anew, after all other places, in parts and at the pace of the stream.

use std::collections::VecDeque;

use korum_protocol::rope::Rope;

use super::effect::{Effect, Effects, Reach};
use crate::env::mistake::{Mistake, makes};
use crate::store::{HashPosition, HashRange, Keyspace};

/// While so many places are owed, values are spelled out instead: each effect is looked for among them.
const OWED_MAX: usize = 1024;
/// So they are for good when a stream that was through has been prolonged so often: that of a key that is renamed again
/// and again has to end too.
const PROLONGED_MAX: usize = 64;

/// What a copy that is streamed has.
#[derive(Debug)]
pub struct Progress {
    /// Places before this one are there, unless they are owed.
    next: HashPosition,
    /// In the order in which they are sent.
    owed: VecDeque<HashPosition>,
    /// How many have come to be owed since nothing else was left.
    prolonged: usize,
}

impl Progress {
    /// Nothing was sent.
    pub const START: Self = Self { next: HashPosition::START, owed: VecDeque::new(), prolonged: 0 };

    /// Is the first chunk still to come?
    #[must_use]
    pub fn is_at_start(&self) -> bool {
        self.next == HashPosition::START
    }

    /// Has it been through hash order, so that only single places that are owed are left?
    #[must_use]
    pub fn is_through(&self) -> bool {
        self.next >= HashPosition::END
    }

    /// Where the next chunk begins, until that is [sent](Self::note_sent); `None` when the copy has everything.
    #[must_use]
    pub fn next(&self) -> Option<HashPosition> {
        if self.is_through() { self.owed.front().copied() } else { Some(self.next) }
    }

    /// The next chunk was sent, and had this range.
    pub fn note_sent(&mut self, range: HashRange) {
        if self.is_through() {
            self.owed.pop_front();
        } else {
            self.next = range.until;
        }
    }

    /// What effects may refer to, if the copy understands all of them.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let may_owe = self.owed.len() < OWED_MAX && self.prolonged < PROLONGED_MAX;
        if may_owe { Reach::LargeValues } else { Reach::Key }
    }

    /// What the copy is told of the effects of one command on `keyspace`.
    pub fn pass(&mut self, effects: &Effects, keyspace: &Keyspace) -> Rope {
        let mut passing = Rope::new();
        for (at, part) in effects.iter() {
            let is_forgotten = makes(Mistake::ForgottenDelete) && Effect::is_delete(part.copied());
            if is_forgotten || at.is_some_and(|at| !self.has(at)) {
                continue;
            }
            match at.zip(Effect::key_and_source(part.copied())) {
                Some((at, (key, source))) if !self.has(keyspace.hash_position(source)) => {
                    self.owed.push_back(at);
                    self.prolonged += usize::from(self.is_through());
                    // What it has there would take the room of what is to come.
                    Effect::Delete { key }.encode(passing.copied_mut());
                }
                Some(_) | None => passing.append(&part),
            }
        }
        passing
    }

    fn has(&self, place: HashPosition) -> bool {
        place < self.next && !self.owed.contains(&place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stream that has passed the first two of four keys.
    struct Halfway {
        keyspace: Keyspace,
        keys: [&'static [u8]; 4],
        progress: Progress,
    }

    impl Halfway {
        fn new() -> Self {
            let (keyspace, mut keys) = (Keyspace::new(7), [&b"a"[..], b"b", b"c", b"d"]);
            keys.sort_by_key(|key| keyspace.hash_position(key));
            let progress = Progress { next: keyspace.hash_position(keys[2]), ..Progress::START };
            Self { keyspace, keys, progress }
        }

        fn copied(&self, from: usize, to: usize) -> Effect<'static> {
            Effect::Carried { key: self.keys[to], from: self.keys[from], stays: true }
        }

        #[track_caller]
        fn expect(&mut self, effect: Effect<'_>, told: Option<Effect<'_>>) {
            let mut effects = Effects::new(true);
            effects.push(effect.key().map(|key| self.keyspace.hash_position(key)), &effect);
            let bytes = self.progress.pass(&effects, &self.keyspace).into_bytes();
            assert_eq!(Effect::decode(&mut &bytes[..]).ok(), told);
        }
    }

    #[test]
    fn what_is_made_of_a_key_that_the_copy_lacks_comes_last() {
        let mut stream = Halfway::new();
        let [first, second, third, _] = stream.keys;
        stream.expect(stream.copied(0, 1), Some(stream.copied(0, 1)));
        stream.expect(stream.copied(0, 2), None);
        stream.expect(stream.copied(2, 3), None);
        stream.expect(stream.copied(3, 1), Some(Effect::Delete { key: second }));
        stream.expect(stream.copied(3, 1), None);
        stream.expect(Effect::Append { key: second, tail: b"x" }, None);
        stream
            .expect(Effect::Lent { key: first, from: second, index: 0 }, Some(Effect::Delete { key: first }));
        stream.expect(Effect::Clear, Some(Effect::Clear));
        let [first, second, third] = [first, second, third].map(|key| stream.keyspace.hash_position(key));
        for next in [third, second, first] {
            assert_eq!(stream.progress.next(), Some(next));
            stream.progress.note_sent(HashRange::ALL);
        }
        assert_eq!(stream.progress.next(), None);
    }

    #[test]
    fn a_key_that_is_renamed_for_ever_is_spelled_out_in_the_end() {
        let mut stream = Halfway::new();
        stream.expect(stream.copied(2, 0), Some(Effect::Delete { key: stream.keys[0] }));
        stream.progress.note_sent(HashRange::ALL);
        for round in 1..=PROLONGED_MAX {
            assert_eq!(stream.progress.reach(), Reach::LargeValues);
            let (from, to) = (1 - round % 2, round % 2);
            stream.expect(stream.copied(from, to), Some(Effect::Delete { key: stream.keys[to] }));
            stream.progress.note_sent(HashRange::ALL);
        }
        assert_eq!(stream.progress.reach(), Reach::Key);
    }
}
