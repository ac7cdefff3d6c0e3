//! What a write notes about items that are there already.
//!
//! For: room for pending entries of streams and for deadlines of fields. Each takes some hundred bytes, ten times what names it
//! in a request, if anything does; and Redis counts most such commands among those that add nothing.
//! Not here: how room is made (`store::limit::stretch`), the records themselves (`store::xstream`, `store::hash`).

use korum_protocol::command::CommandId;

use super::{Call, Stop};

const NO_ROOM: &str = "OOM there is no room under 'maxmemory' for so many pending entries or deadlines of fields; nothing was changed: ask for fewer at a time";
/// What one takes in its trees, bytes.
pub const RECORD_BYTES: usize = 128;
/// As much again is for its name in the answer, the effect and the frame of that. Where keys have to go for it, copies
/// are asked for half of it all.
const TIMES: usize = 2;

/// May the command make or move records?
#[must_use]
#[inline]
pub fn keeps_records(id: CommandId) -> bool {
    use CommandId::*;
    matches!(
        id,
        XReadGroup | XClaim | XAutoClaim | HExpire | HPExpire | HExpireAt | HPExpireAt | HGetEx | HSetEx
    )
}

impl Call<'_> {
    /// Returns when there is room for so many records. To be called before anything is changed.
    ///
    /// # Errors
    /// With the text of the reply; never for up to 4096.
    pub(super) fn room_for_records(&self, count: usize) -> Result<(), Stop> {
        self.room_for(TIMES * RECORD_BYTES * count).map_err(|_| NO_ROOM.into())
    }

    /// The same for a deadline of these fields, whose names are stored once more for that.
    pub(super) fn room_for_deadlines<'f>(
        &self,
        deadline_ms: Option<u64>,
        fields: impl Iterator<Item = &'f [u8]>,
    ) -> Result<(), Stop> {
        if self.leeway.is_none() || deadline_ms.is_none_or(|deadline| deadline <= self.now_ms) {
            return Ok(());
        }
        self.room_for_records(fields.map(|field| 1 + field.len() / RECORD_BYTES).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::NO_ROOM;
    use crate::command::testing::{Bench, Within};

    const ITEMS: usize = 5000;

    fn items(each: &str) -> String {
        (1..=ITEMS).map(|item| each.replace('#', &item.to_string())).collect()
    }

    #[test]
    fn many_need_room_and_get_what_they_take() {
        let mut bench = Bench::new();
        (1..=ITEMS).for_each(|id| drop(bench.words(&format!("xadd s {id} f v"))));
        bench.expect(&[("xgroup create s g 0", "+OK|"), ("xgroup create s forced 0", "+OK|")]);
        bench.words(&format!("hset h{}", items(" # v")));
        bench.words("copy h got");
        for line in [
            "xreadgroup group g c streams s >".to_owned(),
            "xreadgroup group g c streams s 0".to_owned(),
            format!("xautoclaim s g d 0 0 count {ITEMS} justid"),
            format!("xclaim s forced c 0{} force", items(" #")),
            format!("hexpire h 100 fields {ITEMS}{}", items(" #")),
            format!("hgetex got ex 100 fields {ITEMS}{}", items(" #")),
            format!("hsetex set ex 100 fields {ITEMS}{}", items(" # v")),
        ] {
            let (before, name) = (bench.keyspace.memory_bytes(), &line[..30]);
            bench.leeway = Some(Within::new(before + 500_000));
            assert_eq!((bench.words(&line), bench.count), (format!("-{NO_ROOM}|"), 0), "{name}");
            bench.leeway = Some(Within::new(usize::MAX / 2));
            assert!(!bench.words(&line).starts_with('-'), "{name}");
            let asked = bench.leeway.take().map_or(0, |leeway| leeway.most.get());
            assert!(bench.keyspace.memory_bytes() < asked, "{name}");
        }
    }

    #[test]
    fn what_is_not_there_or_not_recorded_needs_none() {
        let mut bench = Bench::new();
        (1..=ITEMS).for_each(|id| drop(bench.words(&format!("xadd s {id} f v"))));
        bench.words("xgroup create s g 0");
        bench.words(&format!("hset h{}", items(" # v")));
        bench.leeway = Some(Within::new(bench.keyspace.memory_bytes() + 500_000));
        for line in [
            "xreadgroup group g c count 100 streams s >".to_owned(),
            "xreadgroup group g c noack streams s >".to_owned(),
            "xreadgroup group g c count 1000000 streams s >".to_owned(),
            "xautoclaim s g d 0 0 count 1000000".to_owned(),
            format!("xclaim s g d 0{}", items(" #")),
            format!("hexpire none 9 fields {ITEMS}{}", items(" #")),
            format!("hgetex h persist fields {ITEMS}{}", items(" #")),
            format!("hexpire h 0 fields {ITEMS}{}", items(" #")),
        ] {
            assert!(!bench.words(&line).starts_with('-'), "{}", &line[..30]);
        }
    }
}
