//! A request that means the same later.
//!
//! For: commands that wait: `$` is the last id of the moment in which the command came, not of that in which it is
//! run again.

use bytes::{Bytes, BytesMut};
use korum_protocol::resp::Args;
use korum_protocol::resp::decode::encode_request;

use super::read::Request;
use crate::command::Names;
use crate::command::args::is;
use crate::store::xstream::StreamId;
use crate::store::{Collection, Keyspace, Stream};

/// An `XREAD` with `$` among its ids.
pub struct Unfixed<'a> {
    args: Args<'a>,
    /// Where the keys of those ids stand.
    keys: Vec<usize>,
    streams: usize,
}

impl<'a> Unfixed<'a> {
    /// `None` for a request that can stay as it is.
    #[must_use]
    pub fn of(args: Args<'a>) -> Option<Self> {
        args.get(0).filter(|name| is(name, "xread"))?;
        let Request { first, streams, .. } = Request::parse(&args, false).ok()?;
        let keys: Vec<_> = (first..first + streams).filter(|at| &args[at + streams] == b"$").collect();
        (!keys.is_empty()).then_some(Self { args, keys, streams })
    }

    /// The keys whose id is `$`.
    #[must_use]
    pub fn keys(&self) -> Vec<&[u8]> {
        self.keys.iter().map(|&at| &self.args[at]).collect()
    }

    /// The request with these ids for those keys.
    #[must_use]
    pub fn with<'s>(&'s self, ids: impl Iterator<Item = &'s [u8]>) -> Bytes {
        let (mut words, mut request): (Vec<_>, _) = (self.args.iter().collect(), BytesMut::new());
        self.keys.iter().zip(ids).for_each(|(at, id)| words[at + self.streams] = id);
        encode_request(&words, &mut request);
        request.freeze()
    }

    /// The request with the ids that are the last ones now.
    #[must_use]
    pub fn fixed(&self, names: &Names, keyspace: &Keyspace, now_ms: u64) -> Bytes {
        let ids: Vec<_> =
            self.keys.iter().map(|&at| last_id(keyspace, names.at(&self.args, at), now_ms)).collect();
        self.with(ids.iter().map(String::as_bytes))
    }
}

/// What `$` means for a key.
#[must_use]
pub fn last_id(keyspace: &Keyspace, key: &[u8], now_ms: u64) -> String {
    let stream = keyspace.peek(key, now_ms).and_then(|entry| Stream::of(entry.value()));
    stream.map_or(StreamId::MIN, Stream::last_id).to_string()
}
