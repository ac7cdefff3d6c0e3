//! How far a copy has been streamed.
//!
//! For: which places of the partition it has, so which effects it is told, and what is read for it next.
//! Not here: reading and sending (`feed`), how far a large collection was sent (`store::parts`).
//!
//! A stream goes through hash order once. A key that it has passed may be made of one that it has not reached (`RENAME`,
//! `COPY`, `SMOVE`), so that the copy could not follow. Its place is *owed* then: the copy hears nothing more of it until
//! it is sent anew, after all other places, in parts and at the pace of the stream.
//! A collection that is renamed while its parts are sent arrives under its new name, wherever that stands.

use korum_protocol::rope::Rope;

use super::effect::{Effect, Effects, Reach};
use crate::env::mistake::{Mistake, makes};
use crate::store::{HashPosition, HashRange, Keyspace};

/// While so many ranges are missing, values are spelled out instead: each effect is looked for among them.
const MISSING_MAX: usize = 1024;
/// So they are for good when a stream that was through has been prolonged so often: it has to end.
const PROLONGED_MAX: usize = 64;

/// What a copy that is streamed has.
#[derive(Debug)]
pub struct Progress {
    /// All that it has not, in the order in which it is sent.
    missing: Vec<HashRange>,
    /// How many places have come to be owed when only single ones were left.
    prolonged: usize,
}

impl Default for Progress {
    /// Nothing was sent.
    fn default() -> Self {
        Self { missing: vec![HashRange::ALL], prolonged: 0 }
    }
}

impl Progress {
    /// Is the first chunk still to come?
    #[must_use]
    pub fn is_at_start(&self) -> bool {
        self.missing == [HashRange::ALL]
    }

    /// What is to be sent next; `None` when the copy has everything.
    #[must_use]
    pub fn next(&self) -> Option<HashRange> {
        self.missing.first().copied()
    }

    /// The single places that are missing.
    pub fn places(&self) -> impl Iterator<Item = HashPosition> {
        self.missing.iter().filter(|range| range.is_place()).map(|range| range.from)
    }

    /// A chunk of this range was sent.
    pub fn note_sent(&mut self, sent: HashRange) {
        let around = |&HashRange { from, until }: &HashRange| {
            [HashRange { from, until: until.min(sent.from) }, HashRange { from: from.max(sent.until), until }]
        };
        self.missing =
            self.missing.iter().flat_map(around).filter(|range| range.from < range.until).collect();
    }

    /// What effects may refer to, if the copy understands all of them.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let may_owe = self.missing.len() < MISSING_MAX && self.prolonged < PROLONGED_MAX;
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
                    self.prolonged += usize::from(self.missing.iter().all(|range| range.is_place()));
                    self.missing.push(HashRange::place(at));
                    // What it has there would take the room of what is to come.
                    Effect::Delete { key }.encode(passing.copied_mut());
                }
                Some(_) | None => passing.append(&part),
            }
        }
        passing
    }

    fn has(&self, place: HashPosition) -> bool {
        !self.missing.iter().any(|range| range.contains(place))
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
            let mut progress = Progress::default();
            progress.note_sent(HashRange { until: keyspace.hash_position(keys[2]), ..HashRange::ALL });
            Self { keyspace, keys, progress }
        }

        fn send_next(&mut self) -> Option<HashPosition> {
            self.progress.next().inspect(|range| self.progress.note_sent(*range)).map(|range| range.from)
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
        let order = [third, second, first].map(|key| stream.keyspace.hash_position(key));
        assert!(std::iter::from_fn(|| stream.send_next()).eq(order));
    }

    #[test]
    fn a_place_that_was_sent_ahead_is_there() {
        let mut stream = Halfway::new();
        let [third, fourth] = [2, 3].map(|key| stream.keyspace.hash_position(stream.keys[key]));
        stream.progress.note_sent(HashRange::place(fourth));
        stream.expect(stream.copied(3, 0), Some(stream.copied(3, 0)));
        assert!(std::iter::from_fn(|| stream.send_next()).eq([third, fourth.next()]));
    }

    #[test]
    fn a_key_that_is_copied_to_and_fro_for_ever_is_spelled_out_in_the_end() {
        let mut stream = Halfway::new();
        stream.expect(stream.copied(2, 0), Some(Effect::Delete { key: stream.keys[0] }));
        stream.send_next();
        for round in 1..=PROLONGED_MAX {
            assert_eq!(stream.progress.reach(), Reach::LargeValues);
            let (from, to) = (1 - round % 2, round % 2);
            stream.expect(stream.copied(from, to), Some(Effect::Delete { key: stream.keys[to] }));
            stream.send_next();
        }
        assert_eq!(stream.progress.reach(), Reach::Key);
    }
}
