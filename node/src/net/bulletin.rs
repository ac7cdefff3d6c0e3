//! A list of strings that grows while it waits for its readers.
//!
//! For: one message that names many keys, and is handed to each of many clients once, however many keys come to it.
//! Not here: which keys and clients (`tracking::broadcast`), the queue in which it waits (`outbox`).
//! Rule: it takes a string only while all who were given it still have it unread, so each of them hears of that string.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::{Bytes, BytesMut};
use korum_protocol::resp::{ProtocolVersion, ReplyWriter};
use korum_protocol::rope::Rope;

use crate::executor::lock;

/// About the most that one has, unless it has a single string, bytes.
const FULL_BYTES: usize = 4 << 10;

/// Such a list.
#[derive(Debug)]
pub struct Bulletin {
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
    /// An empty one.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { open: Mutex::new(Some(List::default())), closed: OnceLock::new() })
    }

    /// Appends a string; by how many bytes it has grown, or `None` if it is closed or full.
    pub fn add(&self, string: &[u8]) -> Option<usize> {
        let mut open = lock(&self.open);
        let List { count, strings } = open.as_mut()?;
        let before = strings.len();
        if before > 0 && before + string.len() > FULL_BYTES {
            return None;
        }
        ReplyWriter::new(strings, ProtocolVersion::Resp2).bulk(string);
        *count += 1;
        Some(strings.len() - before)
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

impl Share {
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
        let bulletin = Bulletin::new();
        assert_eq!(bulletin.add(b"a"), Some(7));
        let shares = [bulletin.share(), bulletin.share()];
        assert_eq!(bulletin.add(b"bc"), Some(8));
        for share in shares {
            let mut out = Rope::new();
            share.write(&mut out);
            assert_eq!((out.copied(), bulletin.add(b"late")), (&b"*2\r\n$1\r\na\r\n$2\r\nbc\r\n"[..], None));
        }
    }

    #[test]
    fn it_takes_no_more_when_it_is_full_or_a_reader_is_gone() {
        let (full, left) = (Bulletin::new(), Bulletin::new());
        assert!(full.add(&[0; 2 * FULL_BYTES]).is_some());
        drop(left.share());
        assert_eq!([full.add(b"a"), left.add(b"a")], [None; 2]);
    }
}
