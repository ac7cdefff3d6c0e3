//! A list of strings that grows while it waits for its readers.
//!
//! For: one message that names many keys, and is handed to each of many clients once, however many keys come to it.
//! Not here: which keys and clients (`tracking::broadcast`), the queue in which it waits (`outbox`).
//! Rule: it takes a string only while all who were given it still have it unread, so each of them hears of that string.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::{Bytes, BytesMut};
use korum_protocol::resp::reply::encode_header;
use korum_protocol::resp::{ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use crate::executor::lock;

/// The room of a first one, bytes: some keys.
const ROOM_MIN: usize = 128;
/// One that follows a full one has so many times its room,
const GROWTH: usize = 4;
/// and so many bytes at most, unless its first string needs more.
const ROOM_MAX: usize = 8 << 10;
/// What stands around a string, at most, bytes.
const AROUND_BYTES: usize = 14;

/// Such a list.
#[derive(Debug)]
pub struct Bulletin {
    /// What it takes from the beginning on, and so counts for, bytes.
    room: usize,
    /// Until it is closed.
    open: Mutex<Option<List<BytesMut>>>,
    closed: OnceLock<List<Bytes>>,
}

/// So many bulk strings of RESP.
#[derive(Debug, Default)]
struct List<B> {
    count: usize,
    strings: B,
}

/// A bulletin in the hands of one reader. Dropping it closes that.
#[derive(Clone, Debug)]
pub struct Share(Arc<Bulletin>);

impl Bulletin {
    /// One with a string, and room for a few more.
    pub fn of(string: &[u8]) -> Arc<Self> {
        Self::with_room(ROOM_MIN, string)
    }

    fn with_room(room: usize, string: &[u8]) -> Arc<Self> {
        let room = room.max(string.len() + AROUND_BYTES);
        let mut list = List { count: 0, strings: BytesMut::with_capacity(room) };
        list.push(string);
        Arc::new(Self { room, open: Mutex::new(Some(list)), closed: OnceLock::new() })
    }

    /// Appends a string; or, if it is closed or full, gives the next one, which begins with that.
    #[must_use]
    pub fn add(&self, string: &[u8]) -> Option<Arc<Self>> {
        match &mut *lock(&self.open) {
            None => Some(Self::of(string)),
            Some(list) if list.strings.len() + string.len() + AROUND_BYTES > self.room => {
                Some(Self::with_room(ROOM_MAX.min(GROWTH * self.room), string))
            }
            Some(list) => {
                list.push(string);
                None
            }
        }
    }

    /// For one more reader.
    pub fn share(self: &Arc<Self>) -> Share {
        Share(Arc::clone(self))
    }

    /// It takes no more.
    pub fn close(&self) {
        self.whole();
    }

    fn whole(&self) -> &List<Bytes> {
        self.closed.get_or_init(|| {
            let List { count, strings } = lock(&self.open).take().unwrap_or_default();
            List { count, strings: strings.freeze() }
        })
    }
}

impl List<BytesMut> {
    /// Without asking for more room than it takes.
    fn push(&mut self, string: &[u8]) {
        encode_header(b'$', string.len(), &mut self.strings);
        self.strings.extend_from_slice(string);
        self.strings.extend_from_slice(b"\r\n");
        self.count += 1;
    }
}

impl Share {
    /// What its bulletin counts for, bytes.
    pub fn room(&self) -> usize {
        self.0.room
    }

    /// Appends it as an array.
    pub fn write(self, out: &mut Rope) {
        let List { count, strings } = self.0.whole();
        let mut reply = ReplyWriter::holding(out, ProtocolVersion::Resp2);
        reply.array(*count);
        reply.raw_held(strings.clone());
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_readers_get_what_it_has_taken_until_the_first_of_them_reads() {
        let bulletin = Bulletin::of(b"a");
        let shares = [bulletin.share(), bulletin.share()];
        assert!(bulletin.add(b"bc").is_none());
        for share in shares {
            let mut out = Rope::new();
            share.write(&mut out);
            assert_eq!(out.copied(), b"*2\r\n$1\r\na\r\n$2\r\nbc\r\n");
            assert!(bulletin.add(b"late").is_some());
        }
    }

    #[test]
    fn they_get_more_room_while_they_are_filled_unread_and_never_outgrow_it() {
        let mut all = vec![Bulletin::of(b"a")];
        for length in (0..50).cycle().take(500).chain([20_000, 1]) {
            let next = all[all.len() - 1].add(&vec![0; length]);
            all.extend(next);
        }
        assert_eq!(Vec::from_iter(all.iter().map(|it| it.room)), [128, 512, 2048, 8192, 8192, 20_014, 8192]);
        assert!(all.iter().all(|it| lock(&it.open).as_ref().unwrap().strings.capacity() == it.room));
        drop(all[3].share());
        assert_eq!(all[3].add(b"a reader is gone").map(|next| next.room), Some(128));
    }
}
