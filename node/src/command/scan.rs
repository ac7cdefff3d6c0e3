//! The walks over a collection.
//!
//! For: `HSCAN SSCAN ZSCAN key cursor [MATCH pattern] [COUNT count]`.
//! Not here: the walk (`store::collection::Scan`), `SCAN` over keys (`partition`).

use compact_str::ToCompactString;
use korum_protocol::command::glob;
use korum_protocol::resp::{Args, ReplyWriter};
use smallvec::SmallVec;

use super::args::{integer, is};
use super::{Call, SYNTAX_ERROR, Stop};
use crate::store::Collection;

/// What one step has found; a usual one takes no allocation.
pub(super) type Found<T> = SmallVec<[T; 32]>;

/// What such a command asks for.
#[derive(Debug)]
pub struct ScanOptions {
    /// Where to go on.
    pub cursor: u64,
    /// About how many items to look at.
    pub count: usize,
    /// `NOVALUES` of `HSCAN`: fields only.
    pub no_values: bool,
    pattern: Option<SmallVec<[u8; 64]>>,
}

/// Reads the cursor, argument 2; no digits are a zero. As in Redis, that comes before the key is looked up, and the
/// options only if it is there.
///
/// # Errors
/// With Redis' text.
fn cursor(args: &Args<'_>) -> Result<u64, Stop> {
    match args.get(2) {
        Some(b"") => Ok(0),
        text => text
            .and_then(|text| std::str::from_utf8(text).ok()?.parse().ok())
            .ok_or("ERR invalid cursor".into()),
    }
}

impl ScanOptions {
    /// Reads cursor and options, from argument 2 on.
    ///
    /// # Errors
    /// With Redis' texts.
    fn parse(args: &Args<'_>) -> Result<Self, Stop> {
        let cursor = cursor(args)?;
        let mut options = Self { cursor, count: 10, no_values: false, pattern: None };
        let is_hash = args.get(0).is_some_and(|name| is(name, "hscan"));
        let mut index = 3;
        while let Some(option) = args.get(index) {
            match args.get(index + 1) {
                Some(pattern) if is(option, "match") => options.pattern = Some(pattern.into()),
                Some(count) if is(option, "count") => {
                    let count = integer(count)?;
                    options.count =
                        usize::try_from(count).ok().filter(|&count| count > 0).ok_or(SYNTAX_ERROR)?;
                }
                _ if is_hash && is(option, "novalues") => {
                    options.no_values = true;
                    index -= 1;
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
            index += 2;
        }
        Ok(options)
    }

    /// Whether an item is asked for.
    #[must_use]
    pub fn wants(&self, item: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, item))
    }
}

/// Runs such a command: `step` answers it from a collection that is there, later if very many items are asked for.
pub(super) fn walk<C: Collection + Send + 'static>(
    call: &mut Call<'_>,
    step: impl FnOnce(C::Ref<'_>, &ScanOptions, &mut ReplyWriter<'_>) + Send + 'static,
) {
    call.answer(|call| {
        cursor(&call.args)?;
        let (place, args) = (call.place(1), call.args);
        let collection = call.read_whole::<C>(place)?;
        let Some(found) = collection.found else {
            reply_head(collection.reply, 0, 0);
            return Ok(());
        };
        let options = ScanOptions::parse(&args)?;
        collection.answer(options.count.min(C::count(found)), move |found, reply| {
            step(found.expect("it was there"), &options, reply);
        });
        Ok(())
    });
}

/// Opens the answer: the cursor, and an array of `items`, which the caller writes next.
pub fn reply_head(reply: &mut ReplyWriter<'_>, next: u64, items: usize) {
    reply.array(2);
    reply.bulk(next.to_compact_string().as_bytes());
    reply.array(items);
}
