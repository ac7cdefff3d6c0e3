//! Memory for a value that a command makes of what is stored, or unpacks.
//!
//! For: asking for it when the members are found, and before they are copied.
//! Not here: what can be told before the command runs (`lengthy`), how room is made (`store::limit`).

use korum_protocol::rope::HELD_BYTES_MIN;

use super::{Call, Stop};
use crate::store::keyspace::Place;
use crate::store::limit::{OUT_OF_MEMORY, Want};
use crate::store::{Collection, MEMBER_BYTES};

impl Call<'_> {
    /// What is told to its leeway when so many bytes are about to be taken.
    #[must_use]
    pub fn want(&self, more: usize) -> Want {
        let held = self.keyspace.memory_bytes()
            + self.effects.memory_bytes()
            + self.effects.notices.published_bytes();
        // At its end its effects become a frame. Long strings are not copied for that here, but they are at its replicas.
        let more = more + self.effects.rope().len();
        Want { held, more, maybe: 0, has_written: self.effects.count() > 0 }
    }

    /// The collection of a key that the caller has looked at, beside which the call may still be read.
    pub(super) fn seen<C: Collection>(&self, place: Place<'_>) -> Option<C::Ref<'_>> {
        self.keyspace.peek(place.key, self.now_ms).and_then(|entry| C::of(entry.value()))
    }

    /// Returns when there is room for a new collection with members of these lengths.
    pub(super) fn room_for_result(&self, lengths: impl Iterator<Item = usize>) -> Result<(), Stop> {
        if self.leeway.is_none() {
            return Ok(());
        }
        self.room_for_whole(lengths.map(|length| length + MEMBER_BYTES).sum())
    }

    /// The same for so many bytes that are written whole for the copies: as an effect, and as the frame of that.
    pub(super) fn room_for_whole(&self, bytes: usize) -> Result<(), Stop> {
        self.room_for(if self.effects.is_recording() { 3 * bytes } else { bytes })
    }

    /// The same for so many bytes that are there once.
    ///
    /// # Errors
    /// With the text of the reply.
    pub fn room_for(&self, bytes: usize) -> Result<(), Stop> {
        if bytes < HELD_BYTES_MIN { Ok(()) } else { self.room_to_go_on(bytes) }
    }

    /// Returns when there is room for what it has taken so far, and for so many bytes.
    pub(super) fn room_to_go_on(&self, bytes: usize) -> Result<(), Stop> {
        let Some(leeway) = self.leeway else { return Ok(()) };
        leeway.grant(self.want(bytes)).map(drop).map_err(|_| OUT_OF_MEMORY.into())
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::rdb::form::Form;
    use korum_protocol::rdb::payload;
    use korum_protocol::rdb::string::write_length;

    use crate::command::testing::{Bench, Within};
    use crate::store::limit::OUT_OF_MEMORY;

    #[test]
    fn bits_that_are_combined_need_room() {
        let mut bench = Bench::new();
        bench.words("setrange a 1000000 v");
        bench.leeway = Some(Within::new(bench.keyspace.memory_bytes() + 500_000));
        bench.expect(&[("bitop not b a", &format!("-{OUT_OF_MEMORY}|")), ("exists b", ":0|")]);
    }

    /// A payload of this beginning and a compressed string of `1 + 264 * runs` bytes.
    fn compressed(head: &[u8], runs: usize) -> Vec<u8> {
        let (mut out, body) =
            ([head, &[0xc3]].concat(), [&[0, b'v'][..], &[0xe0, 255, 0].repeat(runs)].concat());
        [body.len(), 1 + 264 * runs].into_iter().for_each(|length| write_length(&mut out, length as u64));
        out.extend(body);
        payload::finish(&mut out, 10);
        out
    }

    #[test]
    fn a_payload_needs_room_for_what_it_holds_and_a_collection_for_its_way_to_the_copies() {
        let (string, list) = (&[Form::String.code()][..], &[Form::List.code(), 1][..]);
        for (head, runs, fits) in
            [(string, 3000, true), (string, 4000, false), (list, 1000, true), (list, 2000, false)]
        {
            let mut bench = Bench::new();
            bench.leeway = Some(Within::new(1_000_000));
            let reply = bench.run(&[b"restore", b"k", b"0", &compressed(head, runs)]);
            assert!(reply.starts_with(if fits { b"+OK" } else { b"-OO" }), "{head:?} {runs}");
        }
    }

    #[test]
    fn a_result_is_stored_only_if_there_is_room_for_what_it_really_has() {
        let mut bench = Bench::new();
        for number in 0..40 {
            let member = format!("{number:0>10000}");
            let part = if number < 10 { "few" } else { "many" };
            for add in ["sadd all", "zadd z 1", "geoadd g 1 1", &format!("sadd {part}")] {
                bench.words(&format!("{add} {member}"));
            }
        }
        bench.words(&format!("set {{l}}v {}", "v".repeat(10_000)));
        bench.words(&format!("rpush {{l}}{}", " v".repeat(40)));
        for (command, fits, does_not) in [
            ("sinterstore r all #", "few", "many"),
            ("sdiffstore r all #", "many", "few"),
            ("sunionstore r few #", "few", "many"),
            ("zinterstore r 2 z #", "few", "many"),
            ("zdiffstore r 2 z #", "many", "few"),
            ("zrangestore r z 0 #", "9", "29"),
            ("geosearchstore r g fromlonlat 1 1 byradius 1 km count #", "10", "30"),
            ("sort all alpha limit 0 # store r", "10", "30"),
            ("sort {l} alpha limit 0 # get {l}* store r", "10", "30"),
        ] {
            // Twenty of them, three times.
            bench.leeway = Some(Within::new(bench.keyspace.memory_bytes() + 600_000));
            bench.expect(&[(&command.replace('#', fits), ":10|"), ("del r", ":1|")]);
            assert_eq!(
                bench.words(&command.replace('#', does_not)),
                format!("-{OUT_OF_MEMORY}|"),
                "{command}"
            );
            assert_eq!(bench.count, 0, "{command}");
        }
    }
}
