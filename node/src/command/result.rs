//! Memory for a collection that a command makes of what is stored.
//!
//! For: asking for it when the members are found, and before they are copied.
//! Not here: what can be told before the command runs (`lengthy`), how room is made (`store::limit`).

use korum_protocol::rope::HELD_BYTES_MIN;

use super::lengthy::MEMBER_BYTES;
use super::{Call, Stop};
use crate::store::Collection;
use crate::store::keyspace::Place;
use crate::store::limit::{OUT_OF_MEMORY, Want};

impl Call<'_> {
    /// What is told to its leeway when so many bytes are about to be taken.
    #[must_use]
    pub fn want(&self, more: usize) -> Want {
        let held = self.keyspace.memory_bytes() + self.effects.memory_bytes();
        Want { held, more, goes_on: self.effects.count() > 0 }
    }

    /// The collection of a key that the caller has looked at, beside which the call may still be read.
    pub(super) fn seen<C: Collection>(&self, place: Place<'_>) -> Option<C::Ref<'_>> {
        self.keyspace.peek(place.key, self.now_ms).and_then(|entry| C::of(entry.value()))
    }

    /// Returns when there is room for a new collection with members of these lengths.
    pub(super) fn room_for_result(&self, lengths: impl Iterator<Item = usize>) -> Result<(), Stop> {
        let Some(leeway) = self.leeway else { return Ok(()) };
        let bytes: usize = lengths.map(|length| length + MEMBER_BYTES).sum();
        if bytes < HELD_BYTES_MIN {
            return Ok(());
        }
        // It is written whole for the copies: as an effect, and as the frame of that.
        let times = if self.effects.is_recording() { 3 } else { 1 };
        leeway.grant(self.want(times * bytes)).map(drop).map_err(|_| OUT_OF_MEMORY.into())
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::{Bench, Within};
    use crate::store::limit::OUT_OF_MEMORY;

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
        for (command, fits, does_not) in [
            ("sinterstore r all #", "few", "many"),
            ("sdiffstore r all #", "many", "few"),
            ("sunionstore r few #", "few", "many"),
            ("zinterstore r 2 z #", "few", "many"),
            ("zdiffstore r 2 z #", "many", "few"),
            ("zrangestore r z 0 #", "9", "29"),
            ("geosearchstore r g fromlonlat 1 1 byradius 1 km count #", "10", "30"),
            ("sort all alpha limit 0 # store r", "10", "30"),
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
