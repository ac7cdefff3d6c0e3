//! Answers that take long to write.
//!
//! For: reading a large collection as a whole. Under the partition's lock it is only shared, which takes some
//! microseconds; the answer is written from that on a thread where nobody waits for it.
//! Not here: the thread, and putting the answer in its place (`dispatch::finish`).

use std::fmt;

use korum_protocol::resp::{ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use super::{Call, Stop, WRONG_TYPE};
use crate::store::keyspace::Place;
use crate::store::{Collection, Extent, ValueRef};

/// Items from which on an answer is put off: what is shorter is written within a millisecond.
pub(super) const ITEMS_MIN: usize = 4096;
/// The same, bytes that are copied.
const BYTES_MIN: usize = 1 << 20;
/// What an answer has of each item beside its bytes, about.
const ITEM_BYTES: usize = 16;

/// An answer that is still to be written.
pub struct Later {
    /// About what it will take while it is written, bytes.
    pub bytes: usize,
    version: ProtocolVersion,
    write: Box<dyn FnOnce(&mut ReplyWriter<'_>) + Send>,
}

impl fmt::Debug for Later {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an answer that is still to be written")
    }
}

impl Later {
    /// What `write` will answer in this protocol, with about so many bytes.
    pub(super) fn of(
        version: ProtocolVersion,
        bytes: usize,
        write: impl FnOnce(&mut ReplyWriter<'_>) + Send + 'static,
    ) -> Self {
        Self { bytes, version, write: Box::new(write) }
    }

    /// Writes it.
    #[must_use]
    pub fn write(self) -> Rope {
        let mut written = Rope::new();
        (self.write)(&mut ReplyWriter::holding(&mut written, self.version));
        written.into_held()
    }
}

/// The collection of a key, and where the answer goes that is made of it.
pub(super) struct Reading<'c, 'a, C: Collection> {
    /// The collection, if there is one.
    pub found: Option<C::Ref<'c>>,
    value: Option<ValueRef<'c>>,
    pub(super) reply: &'c mut ReplyWriter<'a>,
    later: Option<&'c mut Option<Later>>,
}

impl<'a> Call<'a> {
    /// The living collection of a key, with its access marked, to be answered from.
    pub(super) fn read_whole<C: Collection>(&mut self, place: Place<'_>) -> Result<Reading<'_, 'a, C>, Stop> {
        let entry = self.looks.read(self.keyspace, place, self.now_ms, self.effects);
        let value = entry.map(|entry| entry.value());
        let found = value.map(|value| C::of(value).ok_or(WRONG_TYPE)).transpose()?;
        Ok(Reading { found, value, reply: &mut self.reply, later: self.later.as_deref_mut() })
    }

    /// Is an answer that takes a look at so many items to be put off?
    pub(super) fn is_put_off(&self, items: usize) -> bool {
        items >= ITEMS_MIN && self.later.is_some()
    }

    /// Has the answer written later, if that is possible; about so many bytes are needed for that.
    pub(super) fn put_off(
        &mut self,
        bytes: usize,
        write: impl FnOnce(&mut ReplyWriter<'_>) + Send + 'static,
    ) {
        match &mut self.later {
            Some(later) => **later = Some(Later::of(self.reply.version(), bytes, write)),
            None => write(&mut self.reply),
        }
    }
}

impl<C: Collection + Send + 'static> Reading<'_, '_, C> {
    /// Answers with what `write` makes of the collection: at once if that is about few items, later if they are many
    /// or long.
    pub(super) fn answer(
        self,
        items: usize,
        write: impl FnOnce(Option<C::Ref<'_>>, &mut ReplyWriter<'_>) + Send + 'static,
    ) {
        let extent = self.value.map(|value| value.extent(items)).unwrap_or_default();
        self.answer_from(extent, C::shared, write);
    }

    /// The same, where more is known of them than the average, and a later answer is made of what `share` takes of the
    /// collection.
    pub(super) fn answer_from(
        self,
        Extent { items, bytes }: Extent,
        share: impl FnOnce(C::Ref<'_>) -> Option<C>,
        write: impl FnOnce(Option<C::Ref<'_>>, &mut ReplyWriter<'_>) + Send + 'static,
    ) {
        let is_much = items >= ITEMS_MIN || bytes >= BYTES_MIN;
        let shared = self.found.filter(|_| is_much && self.later.is_some()).and_then(share);
        match (self.later, shared) {
            (Some(later), Some(shared)) => {
                let bytes = items.saturating_mul(ITEM_BYTES).saturating_add(bytes);
                *later = Some(Later::of(self.reply.version(), bytes, move |reply| {
                    write(Some(shared.view()), reply)
                }));
            }
            _ => write(self.found, self.reply),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Bench;

    /// Answers of large collections, which are written later, and of the same ones read by a transaction's rules: now.
    #[test]
    fn an_answer_is_the_same_whenever_it_is_written() {
        let mut bench = Bench::new();
        let items: String = (0..5000).map(|item| format!(" {item}")).collect();
        let twice: String = (0..5000).map(|item| format!(" {item} {item}")).collect();
        for (fill, items) in [
            ("HSET h", &twice),
            ("SADD s", &items),
            ("SADD t", &items),
            ("ZADD z", &twice),
            ("RPUSH l", &items),
        ] {
            bench.words(&format!("{fill}{items}"));
        }
        for entry in 1..=5000 {
            bench.words(&format!("XADD x {entry} f {entry}"));
            bench.words(&format!("GEOADD g 10.{entry} 50 place:{entry}"));
        }
        let long = "v".repeat(50_000);
        for item in 1..=30 {
            bench.words(&format!("HSET wide {item} {long}"));
            bench.words(&format!("XADD wide:x {item} f {long}"));
            bench.words(&format!("APPEND string {long}"));
        }
        for command in [
            "HGETALL h",
            "HKEYS h",
            "HVALS h",
            "SMEMBERS s",
            "LRANGE l 1 -1",
            "ZRANGE z 0 -1 WITHSCORES",
            "ZREVRANGE z 1 -1",
            "ZRANGEBYSCORE z 10 +inf",
            "SUNION s t",
            "SINTER s t",
            "SDIFF s u",
            "XRANGE x - +",
            "XREVRANGE x 4999 150 COUNT 4800",
            "ZUNION 2 z s",
            "ZINTER 2 z s WEIGHTS 2 3 WITHSCORES",
            "ZDIFF 2 z u",
            "HSCAN h 0 COUNT 4500",
            "SSCAN s 0 COUNT 9999 MATCH *",
            "ZSCAN z 4900 COUNT 4500",
            "HRANDFIELD h 5000 WITHVALUES",
            "SRANDMEMBER s 5000",
            "ZRANDMEMBER z 6000",
            "GEOSEARCH g FROMLONLAT 10 50 BYRADIUS 99 km DESC WITHDIST",
            "HGETALL wide",
            "XRANGE wide:x - +",
            "DUMP string",
        ] {
            bench.puts_off = true;
            let later = bench.words(command);
            assert!(bench.has_put_off, "{command}");
            bench.puts_off = false;
            assert!(later == bench.words(command), "{command}");
            assert!(later.len() > 20_000, "{command}: {later}");
        }
        bench.words("SADD few 1 other");
        bench.puts_off = true;
        for command in ["SINTER s few", "SDIFF few s", "ZINTER 2 z few", "ZDIFF 2 few z"] {
            assert!(bench.words(command).starts_with("*1|") && !bench.has_put_off, "{command}");
        }
        assert!(bench.words("HKEYS wide").starts_with("*30|") && !bench.has_put_off);
    }
}
