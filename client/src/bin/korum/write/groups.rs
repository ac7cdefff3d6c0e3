//! The groups of a large stream, as commands that make them.
//!
//! For: what stands behind the entries of a stream: groups, who reads in them, what is pending, and the stream's
//! accounts. There may be millions of pending entries, so commands are made when they are asked for.
//! Not here: entries (`pieces`), sending (`large`).

use std::collections::HashMap;
use std::iter::{from_fn, once};
use std::sync::Arc;

use bytes::Bytes;
use korum_client::Args;
use korum_protocol::rdb::RdbError;
use korum_protocol::rdb::form::Form;
use korum_protocol::rdb::stream::{self, Accounts, Consumer, Group, Id, Pending};

/// Entries of one `XCLAIM`.
const TOGETHER: usize = 1_000;

/// Commands, or why there are no more.
type Commands<'a> = Box<dyn Iterator<Item = Result<Args, RdbError>> + Send + 'a>;

/// What was delivered in a group, by id.
type Delivered = Arc<HashMap<Id, Pending>>;

/// All that stands behind the entries of the stream `key`. After a damaged place nothing of use comes.
pub fn commands<'a>(key: &'a Bytes, form: Form, behind: &'a [u8]) -> Commands<'a> {
    let mut input = behind;
    let (accounts, number) = match stream::accounts(form, &mut input) {
        Ok(both) => both,
        Err(error) => return Box::new(once(Err(error))),
    };
    let groups = (0..number).flat_map(move |_| match stream::group(form, &mut input) {
        Ok(found) => group(key, found),
        Err(error) => Box::new(once(Err(error))),
    });
    Box::new(groups.chain(once(Ok(account(key, &accounts)))))
}

fn group<'a>(key: &'a Bytes, group: Group<'a>) -> Commands<'a> {
    let Group { name, last_id, entries_read, pending, consumers } = group;
    let read = entries_read.map(|read| ("ENTRIESREAD", read));
    let create = Args::new().with(("XGROUP", "CREATE", key)).with((&*name, text(last_id)));
    let delivered: Delivered = Arc::new(pending.into_iter().map(|pending| (pending.id, pending)).collect());
    let readers = consumers.into_iter().flat_map(move |reader| {
        let who = Args::new().with(("XGROUP", "CREATECONSUMER", key)).with((&*name, &*reader.name));
        once(Ok(who)).chain(claims(key, name.to_vec(), reader, delivered.clone()))
    });
    Box::new(once(Ok(create.with("MKSTREAM").with(read))).chain(readers))
}

/// What is pending at one reader; entries that were delivered together are claimed together.
fn claims<'a>(
    key: &'a Bytes,
    group: Vec<u8>,
    reader: Consumer<'a>,
    delivered: Delivered,
) -> impl Iterator<Item = Result<Args, RdbError>> + Send + 'a {
    let mut ids = reader.pending.into_iter().peekable();
    from_fn(move || {
        let first = ids.next()?;
        let Some(&Pending { time_ms, count, .. }) = delivered.get(&first) else {
            return Some(Err(RdbError::Content));
        };
        let is_like_it =
            |id: &Id| delivered.get(id).is_some_and(|other| (other.time_ms, other.count) == (time_ms, count));
        let mut claim = Args::new().with(("XCLAIM", key, &group)).with((&*reader.name, 0u64, text(first)));
        for _ in 1..TOGETHER {
            let Some(next) = ids.next_if(is_like_it) else { break };
            claim.push(text(next).as_bytes());
        }
        Some(Ok(claim.with(("TIME", time_ms)).with(("RETRYCOUNT", count)).with(("JUSTID", "FORCE"))))
    })
}

fn account(key: &Bytes, accounts: &Accounts) -> Args {
    let command = Args::new().with(("XSETID", key, text(accounts.last_id)));
    let command = command.with(("ENTRIESADDED", accounts.entries_added));
    command.with(("MAXDELETEDID", text(accounts.max_deleted)))
}

/// An id as commands spell it.
pub fn text(id: Id) -> String {
    format!("{}-{}", id.ms, id.seq)
}

#[cfg(test)]
mod tests {
    use korum_protocol::rdb::string::{write, write_length};

    use super::*;

    #[test]
    fn entries_that_were_delivered_together_are_claimed_together() {
        let mut behind = Vec::new();
        // Entries, the last id, and one group, which has read up to 4-0.
        [4, 4, 0, 1].into_iter().for_each(|number| write_length(&mut behind, number));
        write(&mut behind, b"g", None);
        [4, 0, 4].into_iter().for_each(|number| write_length(&mut behind, number));
        let id = |ms: u64| (u128::from(ms) << 64).to_be_bytes();
        for (ms, time) in [(1, 70u64), (2, 70), (3, 70), (4, 80)] {
            behind.extend(id(ms));
            behind.extend(time.to_le_bytes());
            write_length(&mut behind, 1);
        }
        write_length(&mut behind, 1);
        write(&mut behind, b"ada", None);
        behind.extend(90u64.to_le_bytes());
        write_length(&mut behind, 4);
        (1..=4).for_each(|ms| behind.extend(id(ms)));

        let words = |args: &Args| args.iter().map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ");
        let key = Bytes::from("k");
        let made: Vec<String> =
            commands(&key, Form::Stream1, &behind).map(|command| words(&command.unwrap())).collect();
        assert_eq!(
            made,
            [
                "XGROUP CREATE k g 4-0 MKSTREAM",
                "XGROUP CREATECONSUMER k g ada",
                "XCLAIM k g ada 0 1-0 2-0 3-0 TIME 70 RETRYCOUNT 1 JUSTID FORCE",
                "XCLAIM k g ada 0 4-0 TIME 80 RETRYCOUNT 1 JUSTID FORCE",
                "XSETID k 4-0 ENTRIESADDED 4 MAXDELETEDID 0-0",
            ]
        );
        assert!(commands(&key, Form::Stream1, &behind[..behind.len() - 1]).any(|command| command.is_err()));
    }
}
