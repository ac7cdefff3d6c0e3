//! Of a node's clients that watch the same keys, one looks out for all.
//!
//! For: an item costs the same however many workers wait for it. Who came first watches at the partition, and passes what it
//! is told on to as many as there are items.
//! Not here: watching and taking (`several`).
//!
//! No item is overlooked, whatever those do who were told: a line always has a lookout, and a new one begins with a look.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Mutex;

use bytes::Bytes;
use korum_protocol::rope::Rope;
use tokio::sync::oneshot;

use super::super::assemble::integer;
use super::super::caller::{CALLER_BYTES, Caller};
use crate::executor::lock;

/// A request that watches, and the terms on which it runs.
type Sight = (Bytes, [u8; CALLER_BYTES]);

/// The lines of a node.
#[derive(Default)]
pub struct Lookouts(Mutex<Lines>);

#[derive(Default)]
struct Lines {
    by_sight: BTreeMap<Sight, Line>,
    /// The number of the last place that was taken, in any line.
    last: u64,
}

struct Line {
    lookout: u64,
    /// One whose sender is dropped becomes the lookout.
    behind: BTreeMap<u64, oneshot::Sender<Rope>>,
}

/// A place in a line; when the lookout's is dropped, the next one looks out.
pub(super) struct Post<'a> {
    lookouts: &'a Lookouts,
    sight: Sight,
    number: u64,
}

impl Lookouts {
    /// The last place among those who watch by this request. Unless it is the lookout's, it comes with what brings the
    /// lookout's reply, or ends without a word when this one is to look out.
    pub(super) fn join(
        &self,
        request: &Bytes,
        caller: Caller,
    ) -> (Post<'_>, Option<oneshot::Receiver<Rope>>) {
        let sight = (request.clone(), caller.to_bytes());
        let mut lines = lock(&self.0);
        lines.last += 1;
        let number = lines.last;
        let word = match lines.by_sight.entry(sight.clone()) {
            Entry::Vacant(none) => {
                none.insert(Line { lookout: number, behind: BTreeMap::new() });
                None
            }
            Entry::Occupied(mut line) => {
                let (sender, receiver) = oneshot::channel();
                line.get_mut().behind.insert(number, sender);
                Some(receiver)
            }
        };
        (Post { lookouts: self, sight, number }, word)
    }
}

impl Post<'_> {
    /// The lookout leaves with this reply: a number of items, of which it takes one itself, or an error. That nobody
    /// serves the keys holds for all, any other error for it alone.
    pub(super) fn pass_on(self, reply: &Rope) {
        let items = match integer(reply.copied()) {
            // Of an earlier release, which does not count.
            Some(0) => usize::MAX,
            Some(items) => items.try_into().unwrap_or(0),
            None if reply.copied().starts_with(b"-CLUSTERDOWN") => usize::MAX,
            None => 0,
        };
        let mut lines = lock(&self.lookouts.0);
        let Some(line) = lines.by_sight.get_mut(&self.sight) else { return };
        for (_, sender) in std::iter::from_fn(|| line.behind.pop_first()).take(items.saturating_sub(1)) {
            // It may be leaving.
            let _ = sender.send(reply.clone());
        }
    }
}

impl Drop for Post<'_> {
    fn drop(&mut self) {
        let mut lines = lock(&self.lookouts.0);
        let Some(line) = lines.by_sight.get_mut(&self.sight) else { return };
        if line.lookout != self.number {
            line.behind.remove(&self.number);
        } else if let Some((next, _)) = line.behind.pop_first() {
            line.lookout = next;
        } else {
            lines.by_sight.remove(&self.sight);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::dispatch::route::Port;

    const CALLER: Caller = Caller::plain(Port::Client);
    static WATCH: Bytes = Bytes::from_static(b"watch");

    #[test]
    fn as_many_are_told_as_there_are_items_and_all_of_a_cluster_that_is_down() {
        for (reply, outcome) in [
            (":0", "ttt"),
            (":1", "L.."),
            (":3", "ttL"),
            (":9", "ttt"),
            ("-ERR", "L.."),
            ("-CLUSTERDOWN", "ttt"),
        ] {
            let lookouts = Lookouts::default();
            let [(lookout, _), mut behind @ ..] = [(); 4].map(|()| lookouts.join(&WATCH, CALLER));
            lookout.pass_on(&format!("{reply}\r\n").as_bytes().into());
            let found = behind.iter_mut().flat_map(|(_, word)| word).map(|word| match word.try_recv() {
                Ok(_) => 't',
                Err(TryRecvError::Closed) => 'L',
                Err(TryRecvError::Empty) => '.',
            });
            assert_eq!(found.collect::<String>(), outcome, "{reply}");
        }
    }

    #[test]
    fn another_database_has_another_lookout() {
        let lookouts = Lookouts::default();
        let posts = [0, 1, 0].map(|database| lookouts.join(&WATCH, Caller { database, ..CALLER }));
        assert_eq!(posts.each_ref().map(|(_, word)| word.is_none()), [true, true, false]);
    }

    proptest! {
        #[test]
        fn whoever_leaves_the_first_looks_out_and_no_other(steps in prop::collection::vec(0..8_usize, 0..60)) {
            let lookouts = Lookouts::default();
            let mut posts = Vec::new();
            for at in steps {
                if at < posts.len() {
                    drop(posts.remove(at));
                } else {
                    posts.push(lookouts.join(&WATCH, CALLER));
                }
                for (at, (_, word)) in posts.iter_mut().enumerate() {
                    word.take_if(|word| word.try_recv() == Err(TryRecvError::Closed));
                    prop_assert_eq!(word.is_none(), at == 0);
                }
            }
            drop(posts);
            prop_assert!(lock(&lookouts.0).by_sight.is_empty());
        }
    }
}
