//! The arguments of a batch's requests, for who needs them once more.
//!
//! For: parsing a large request only once, and not on a worker if it comes in one piece with very many arguments.
//! Not here: what a client's connection parses while it comes (`net::ahead`).

use std::sync::Arc;

use bytes::Bytes;
use korum_protocol::resp::{Args, Parsed, Request, RequestParser};

use super::assemble::array;
use super::batch::Batch;

/// So many arguments take about a millisecond to find.
pub const LENGTHY_ARGUMENTS: usize = 32 << 10;

/// Does the request at the front of these bytes say that it has more arguments than a worker should parse in one go?
#[must_use]
pub fn is_lengthy(request: &[u8]) -> bool {
    array(request).is_some_and(|(count, _)| count >= LENGTHY_ARGUMENTS)
}

/// The request at the front of these bytes, which another node or this one has checked before; `None` if it is none.
#[must_use]
pub fn parse(bytes: &Bytes) -> Option<Request> {
    let mut parser = RequestParser::unlimited();
    let Ok(Parsed::Request { consumed }) = parser.parse(bytes) else { return None };
    Some(parser.keep(bytes.slice(..consumed)))
}

/// Finds arguments among the requests that a batch keeps, or by parsing.
pub struct Reader {
    kept: Vec<Arc<Request>>,
    parser: RequestParser,
}

impl Reader {
    /// Of the request at the front of these bytes, and its length; `None` if it is not whole, or none.
    pub fn first<'a>(&'a mut self, bytes: &'a [u8]) -> Option<(Args<'a>, usize)> {
        let is_it = |kept: &[u8]| bytes.get(..kept.len()).is_some_and(|front| std::ptr::eq(front, kept));
        if let Some(kept) = self.kept.iter().find(|kept| is_it(kept.buffer())) {
            return Some((kept.args(), kept.buffer().len()));
        }
        self.parser.restart();
        let Ok(Parsed::Request { consumed }) = self.parser.parse(bytes) else { return None };
        Some((self.parser.args(&bytes[..consumed]), consumed))
    }

    /// Of a task's request.
    pub(super) fn of_task<'a>(&'a mut self, request: &'a [u8]) -> Args<'a> {
        self.first(request).expect("a task's request was parsed or encoded before").0
    }
}

impl Batch {
    /// Keeps one of its requests, from [`Self::begin`] to [`Self::let_go`].
    pub fn keep(&mut self, request: Arc<Request>) {
        self.kept.push(request);
    }

    /// For its requests.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader { kept: self.kept.clone(), parser: RequestParser::unlimited() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::random::random;

    #[test]
    fn what_is_kept_is_not_parsed_again_and_what_stands_behind_it_is() {
        let bytes = Bytes::from_static(b"*2\r\n$3\r\nGET\r\n$2\r\nab\r\n*1\r\n$4\r\nPING\r\n*1\r\n");
        let (kept, mut batch) = (Arc::new(parse(&bytes).unwrap()), Batch::new(random()));
        batch.keep(Arc::clone(&kept));
        let mut reader = batch.reader();
        let (args, first) = reader.first(&bytes).unwrap();
        assert!(std::ptr::eq(args.ranges(), kept.args().ranges()));
        assert_eq!((&args[1], args.bytes(), args.tail(1).bytes()), (&b"ab"[..], 5, 2));
        let (args, second) = reader.first(&bytes[first..]).unwrap();
        assert_eq!((&args[0], args.bytes()), (&b"PING"[..], 4));
        assert!(reader.first(&bytes[first + second..]).is_none());
        assert!(is_lengthy(b"*40000\r\n$") && !is_lengthy(&bytes) && !is_lengthy(b"*40000"));
    }
}
